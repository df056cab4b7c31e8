//! The texts of alerts. The reader was perhaps just woken: the title says what happened and to
//! which brokers or partitions. The details say what Tanist does and what the reader should do.

pub mod log_dirs;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cost::{approval_text, writes_text};
use super::recovery::after_other_replica;
use super::risks;
use tanist_model::broker_record::Isolation;
use tanist_model::chain::gap::AuditGap;
use tanist_model::change::effect::ChangeEffect;
use tanist_model::change::{ChangeId, ChangePlan, ChangeRefusal, ChangeRequest, ChangeStatus};
use tanist_model::copying::BlockingFollowers;
use tanist_model::cost::WriteStop;
use tanist_model::demotion::DemotionEnd;
use tanist_model::fast_failover::FAST_FAILOVER;
use tanist_model::finding::FindingKind;
use tanist_model::ids::{BrokerId, ControllerId, IncidentId, NodeId, PartitionId};
use tanist_model::login::LoginFailure;
use tanist_model::lost_records::LostRecords;
use tanist_model::notification::{AlertLevel, Notification};
use tanist_model::observation::ProbeError;
use tanist_model::operator::replication::PartitionProblem;
use tanist_model::operator::risk::TopicCounts;
use tanist_model::operator::view::{Mode, StatusView};
use tanist_model::plan::{PlanDigest, RecordsAtRisk};
use tanist_model::record::{Inaction, NoPlan};
use tanist_model::restart::RestartStop;
use tanist_model::review::{HoldReason, Review};
use tanist_model::ruling::Objection;
use tanist_model::throttle::{THROTTLE_RATES, ThrottledCopies};
use tanist_model::topology::{PartitionSet, Topology};

use super::Style;
use super::change_effect::worse_text;
use super::change_status::why_stopped;
use super::formatting::{
    TopicNames, as_sentence, bytes_text, capitalized, count_text, duration_text, full_sentence,
    join_and, utc_text, wrap,
};
use super::probe_errors::{probe_error_name, remedy};
use super::restart::stop_text;
use super::sentences;
use crate::{Part, Text, actions, text};

/// The key of the alert about lost records.
pub const LOST_RECORDS: &str = "lost-records";

/// A title names at most this many partitions, and counts the rest.
const NAMED_PARTITIONS_MAX: usize = 3;

/// An alert contains commands for at most this many topics.
const NAMED_TOPICS_MAX: usize = 3;

/// An alert refers to at most this many incidents.
const NAMED_INCIDENTS_MAX: usize = 3;

const ENDS_SOON: &str = "This alert ends in a minute unless the problem returns.";

const PAUSE_CAUSES: &str = "Frequent causes are garbage collection with too small a heap, and a \
    disk that hangs. Check the broker's GC log, then the disks and the CPU of its host.";

/// Why followers do not copy from a leader that works.
const NOT_COPYING_CAUSES: &str = "Check the network between these brokers. If the address of the \
    leader has changed, restart the brokers that still use the old one.";

/// The title and the details of an alert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertText {
    pub title: Text,
    pub details: Vec<Text>,
    is_about_partitions: bool,
    is_over: bool,
}

/// Failures that began together, and what follows from them.
#[derive(Debug)]
pub struct Outage<'a> {
    pub brokers: Vec<FailedBroker<'a>>,
    pub partitions: AffectedPartitions,
    pub drains: Vec<DrainOffer>,

    /// Why nodes cannot judge a broker.
    pub errors: BTreeSet<ProbeError>,
    pub topology: &'a Topology,
}

/// What the drain of a broker that stays dead would copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainOffer {
    pub broker: BrokerId,
    pub replicas: usize,
    /// Replicas of unknown size do not count.
    pub bytes_min: u64,
    /// Whether a partition has a replica on every working broker already.
    pub needs_new_broker: bool,
}

/// What an alert needs to know about one failed broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailedBroker<'a> {
    pub broker: BrokerId,
    pub incident: IncidentId,
    pub response: Response<'a>,
    pub kind: FindingKind,
    /// How often it has failed in this way since its alert began.
    pub failures: u16,
    pub recovery: Recovery,
    pub isolation: Option<Isolation>,
    /// If Kafka has shrunk ISRs to this broker: how many records only it has, at least.
    pub unreplicated_records: Option<u64>,
    /// What the end of its failed trial has deleted.
    pub trial_loss: Option<&'a RecordsAtRisk>,
    pub data: BrokerData,
    /// The disk that may have stopped it.
    pub full_disk: Option<log_dirs::FullDisk<'a>>,
    /// Whether only a proof or a person can end its failure, which shows no signs now.
    pub awaits_proof: bool,
    /// Whether Tanist will repeat its failed trial.
    pub gets_another_trial: bool,
    /// When `replica.lag.time.max.ms` has passed, in milliseconds since 1970 UTC. `None` unless a
    /// failover waits for a person, and the followers leave the ISR after this kind of failure.
    pub deadline_wall_ms: Option<u64>,
}

/// Whether records would be lost with the disks of a failed broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerData {
    /// Each of its partitions has a complete copy on a broker that works.
    Copied,
    /// A partition has no such copy, so this broker may have the best one.
    MayBeNeeded,
    /// The broker was the last replica in sync of a partition.
    LastCopy,
}

/// How far a failed broker has recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recovery {
    Down,
    /// The broker works at the moment, but keeps pausing for seconds.
    Pausing,
    /// The broker works again, but some of its replicas are not in sync.
    CatchingUp,
    /// The broker leads one partition as a trial, which has no result yet.
    OnTrial,
    InSync,
}

/// The partitions that suffer, by what they lack.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AffectedPartitions {
    pub offline: PartitionSet,
    /// The brokers with a complete copy of the partitions without a leader.
    pub last_copies: BTreeSet<BrokerId>,
    /// The brokers that answer, although Kafka has fenced them.
    pub fenced_but_running: BTreeSet<BrokerId>,
    pub under_min_isr: PartitionSet,
    /// The stopped brokers of other alerts, without which these partitions refuse writes.
    pub also_needed: BTreeSet<BrokerId>,
    /// The failed brokers that may still have records which an unclean election has lost.
    pub with_lost_records: BTreeSet<BrokerId>,
    pub at_min_isr: PartitionSet,
    /// Kafka moves them, but cannot end that while a broker is down.
    pub reassigning: PartitionSet,
    /// How many partitions have an unreachable leader.
    pub leader_unreachable: usize,
}

/// Followers that work but do not copy from these leaders. If one of the two sets is empty, the
/// other one is the reason.
#[derive(Debug, Default)]
pub struct StuckFollowers {
    pub followers: BTreeSet<BrokerId>,
    pub leaders: BTreeSet<BrokerId>,
}

/// What Tanist did or does about an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response<'a> {
    /// Nothing yet, or nothing was needed.
    None,
    /// Other brokers lead the partitions.
    FailedOver {
        writes: WriteStop,
        /// How long writes have waited for a person.
        approval: Duration,
    },
    /// With the number of acks=1 records that the plan is known to delete.
    AwaitsApproval(PlanDigest, u64),
    /// The plan waits for an approval, because these followers would block writes.
    WouldBlockWrites(PlanDigest, &'a BlockingFollowers),
    /// The failback waits for an approval, because producers write with acks=1.
    TrialMayDeleteRecords(PlanDigest),
    /// The failover waits for an approval because of the language model.
    Doubted {
        plan: PlanDigest,
        doubt: HoldReason,
    },
    DoesNotAct(&'a Inaction),
    PlanFailed,
    /// The other brokers did not copy from the recovered broker, so others lead its partitions.
    FailbackFailed,
    /// Tanist returns the leadership when the broker has been healthy for this long.
    WillFailBack {
        stable_time: Duration,
    },
}

impl AlertText {
    /// Returns the text for a problem that still lasts and is not about partitions.
    pub fn new(title: impl Into<Text>, details: Vec<Text>) -> Self {
        Self {
            title: title.into(),
            details,
            is_about_partitions: false,
            is_over: false,
        }
    }

    fn about_partitions(self) -> Self {
        Self {
            is_about_partitions: true,
            ..self
        }
    }

    /// Returns the text of an alert that was sent.
    pub fn of(alert: &Notification) -> Self {
        let mut lines = Text::from_lines(
            [&alert.title].into_iter().chain(&alert.details),
            &alert.actions,
        )
        .into_iter();
        let title = lines.next().unwrap_or_default();
        Self {
            title,
            details: lines.collect(),
            is_about_partitions: alert.is_about_partitions,
            is_over: alert.is_over,
        }
    }

    /// Returns the alert with this text.
    pub fn written_into(self, alert: Notification) -> Notification {
        let Self {
            title,
            details,
            is_about_partitions,
            is_over,
        } = self;
        let (lines, actions) = Text::to_lines(&[vec![title], details].concat());
        let mut lines = lines.into_iter();
        let title = lines.next().unwrap_or_default();

        Notification {
            title,
            details: lines.collect(),
            actions,
            is_about_partitions,
            is_over,
            ..alert
        }
    }
}

/// Describes a change after which something is worse. `undo` is the change with which Tanist undoes
/// it.
pub fn harmful_change(
    change: ChangeId,
    plan: &ChangePlan,
    effect: &ChangeEffect,
    undo: Option<ChangeId>,
) -> AlertText {
    let next: Text = match undo {
        Some(undo) => text!("Tanist undoes it with {undo}, because that copies no data."),
        None if plan.can_undo() => {
            text!(
                "To restore what it has replaced: {}",
                actions::change(&ChangeRequest::Undo { change })
            )
        }
        None => text!(
            "It cannot be undone. To see which partitions are in trouble: {}",
            actions::partitions(None)
        ),
    };

    let details = vec![next, text!("Details: {}", actions::show_change(change))];
    AlertText::new(
        format!("{change} has made things worse: {}", worse_text(effect)),
        details,
    )
}

/// Describes a change that may move no leader, because followers cannot copy.
pub fn held_change(change: ChangeId, followers: &BlockingFollowers) -> AlertText {
    let details = vec![
        text!(
            "{}. The change continues by itself when the cause is gone.",
            capitalized(&sentences::blocking_followers(followers))
        ),
        text!(
            "To end it, or to move the leaders anyway: {}",
            actions::show_change(change)
        ),
    ];
    AlertText::new(
        text!("{change} waits, because new leaders could stop writes"),
        details,
    )
}

/// Describes an approved change that has ended too early.
pub fn stopped_change(
    change: ChangeId,
    status: &ChangeStatus,
    request: &ChangeRequest,
) -> AlertText {
    let is_refused = matches!(
        status,
        ChangeStatus::Failed {
            refusal: Some(_),
            ..
        }
    );
    let next = if is_refused {
        "Correct this, then request it again"
    } else {
        "Request it again"
    };

    let mut details = match status {
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::OtherReplicaElected { .. },
        } => after_other_replica(request),
        _ => vec![text!("{next}: {}", actions::change(request))],
    };
    details.push(text!("Details: {}", actions::show_change(change)));

    AlertText::new(
        text!("{change} has stopped: {}", why_stopped(status)),
        details,
    )
}

/// Describes a failover that has broken a house rule. `broker` is the one that has failed.
pub fn broken_rule(incident: IncidentId, broker: BrokerId, review: &Review) -> AlertText {
    let mut details: Vec<Text> = super::review_lines(review)
        .into_iter()
        .map(Text::from)
        .collect();
    details.push(text!(
        "The leadership returns when {broker} is healthy. To \
         keep a broker from ever taking over, use the setting score.promotion."
    ));
    details.push(text!("Details: {}", actions::why(incident)));
    AlertText::new(
        format!("the failover of {broker} has broken a house rule"),
        details,
    )
}

/// Says why a rolling restart has stopped, and where to see how to go on.
pub fn stopped_restart(why: &RestartStop) -> AlertText {
    let next = text!(
        "To see which brokers are left, and how to go on or give up: {}",
        actions::command("tanist restart status")
    );
    AlertText::new(
        "the rolling restart has stopped".to_owned(),
        vec![stop_text(why).map_start(capitalized), next],
    )
}

/// Describes copies that a throttle delays too much.
pub fn slow_copies(copies: &ThrottledCopies, topology: &Topology) -> AlertText {
    const DAY: u64 = 86_400;
    let partitions = few_or_count(&copies.partitions, topology);
    let takes = match copies.takes.map(|takes| takes.as_secs() / DAY) {
        None => "will never end".to_owned(),
        Some(days) if days < 2 * 365 => format!("will take {days} days"),
        Some(days) => format!("will take {} years", days / 365),
    };
    let limit = match copies.bytes_per_s {
        bytes @ 0..1_000_000 => format!("{bytes} bytes/s"),
        bytes => format!("{}/s", bytes_text(bytes)),
    };

    let rates = THROTTLE_RATES
        .map(|name| format!("{name}=50000000"))
        .join(",");
    let set_rates = format!(
        "kafka-configs.sh --bootstrap-server KAFKA:9092 --alter --entity-type brokers \
         --entity-name BROKER --add-config {rates}"
    );
    AlertText::new(
        format!("copying {partitions} {takes}, because replication is limited to {limit}"),
        vec![
            text!(
                "Somebody has set this limit on {}.",
                join_and(&copies.brokers)
            ),
            text!(
                "Set a higher one in bytes per second, such as 50 MB/s, on each of them: {}",
                actions::command(set_rates)
            ),
        ],
    )
    .about_partitions()
}

/// Describes failed brokers: first what clients notice, then the cause.
pub fn outage(outage: &Outage<'_>) -> AlertText {
    let down: Vec<&FailedBroker> = outage
        .brokers
        .iter()
        .filter(|broker| broker.recovery == Recovery::Down)
        .collect();
    let has_failed_over = down.iter().all(|failed| match failed.response {
        Response::FailedOver { writes, .. } => !matches!(writes, WriteStop::Ongoing(_)),
        _ => false,
    });
    let effect = effect(&outage.partitions, outage.topology);
    let hung = down
        .iter()
        .filter(|failed| failed.kind == FindingKind::BrokerUnresponsive);
    let hung: BTreeSet<BrokerId> = hung.map(|failed| failed.broker).collect();
    let mut details = partition_details(&outage.partitions, &hung);
    details.extend(responses(outage, effect.is_some()));
    details.extend(deadline_text(&outage.brokers));
    for failed in &outage.brokers {
        if failed.gets_another_trial {
            details.push(text!(
                "Tanist will repeat the trial of {} after a longer pause.",
                failed.broker
            ));
        }
        if let Some(loss) = failed.trial_loss {
            let names = names_of(&loss.partitions, outage.topology);
            details.push(text!(
                "{}.",
                capitalized(&sentences::election_loss(failed.broker, loss, &names))
            ));
        }
    }

    let cause = cause_or_recovery(outage, &down, effect.is_some());
    let stuck = &outage.partitions.reassigning;
    let is_about_partitions = effect.is_some() || !stuck.is_empty();
    let title = match effect {
        Some(effect) => match broker_with_clients(&down, &outage.partitions) {
            Some(broker) => format!("Tanist cannot reach {broker}, but clients still write to it"),
            None => format!("{effect}: {cause}"),
        },
        None if !stuck.is_empty() => {
            let them = if down.len() == 1 { "it" } else { "them" };
            format!(
                "{cause}, and the reassignment of {} waits for {them}",
                few_or_count(stuck, outage.topology)
            )
        }
        None if has_failed_over && !down.is_empty() => {
            let result = match down.as_slice() {
                [
                    FailedBroker {
                        kind: FindingKind::SlowFollower,
                        ..
                    },
                ] => "writes no longer wait for it",
                [
                    FailedBroker {
                        kind: FindingKind::FollowersCutOff,
                        ..
                    },
                ] => "they have taken over",

                _ => "other brokers have taken over",
            };

            format!("{cause}, and {result}")
        }
        None => cause,
    };

    details.extend(outage.errors.iter().map(|error| error_text(*error).into()));
    details.extend(down.iter().copied().filter_map(log_dirs::full_disk_cause));
    details.extend(next_step(&down, &hung, outage));
    details.extend(outage.drains.iter().map(drain_text));
    let subjects = if down.is_empty() {
        outage.brokers.iter().collect()
    } else {
        down
    };
    let links = subjects
        .iter()
        .take(NAMED_INCIDENTS_MAX)
        .map(|failed| text!("{}", actions::why(failed.incident)));

    details.push(text!("Details: {}", Text::join(links, "; ")));
    AlertText {
        is_about_partitions,
        ..AlertText::new(title, details)
    }
}

/// Returns the only broker of an outage if clients still write to it, and nothing worse is known.
fn broker_with_clients(
    down: &[&FailedBroker],
    partitions: &AffectedPartitions,
) -> Option<BrokerId> {
    let [failed] = down else {
        return None;
    };
    let Response::DoesNotAct(Inaction::Held(objections)) = failed.response else {
        return None;
    };

    let has_clients = failed.kind == FindingKind::ClientListenerUnreachable
        && objections
            .iter()
            .any(|objection| matches!(objection, Objection::ClientTraffic { .. }));
    let accepts_writes = partitions.offline.is_empty() && partitions.under_min_isr.is_empty();
    (has_clients && accepts_writes).then_some(failed.broker)
}

/// Says which brokers are down and why. If none is down, says how far they have recovered.
fn cause_or_recovery(outage: &Outage<'_>, down: &[&FailedBroker], affects_clients: bool) -> String {
    let failed_trial = outage
        .brokers
        .iter()
        .find(|failed| failed.response == Response::FailbackFailed);

    let awaits_approval = outage.brokers.iter().any(|failed| {
        matches!(
            failed.response,
            Response::AwaitsApproval(..)
                | Response::WouldBlockWrites(..)
                | Response::TrialMayDeleteRecords(_)
        )
    });
    let pausing: Vec<&FailedBroker> = outage
        .brokers
        .iter()
        .filter(|broker| broker.recovery == Recovery::Pausing)
        .collect();

    match (down, pausing.as_slice()) {
        ([], []) => match failed_trial {
            Some(FailedBroker { broker, .. }) => {
                format!(
                    "{broker} cannot lead its partitions again, because other brokers do not \
                     copy from it"
                )
            }
            _ if awaits_approval && !affects_clients => {
                format!(
                    "{}, and a plan waits for approval",
                    recovery_title(&outage.brokers)
                )
            }
            _ if affects_clients
                && outage
                    .brokers
                    .iter()
                    .all(|broker| broker.recovery == Recovery::InSync) =>
            {
                format!(
                    "{} had failed until a moment ago",
                    join_and(outage.brokers.iter().map(|failed| failed.broker))
                )
            }
            _ => recovery_title(&outage.brokers),
        },
        ([], pausing) => pauses(pausing.iter().map(|broker| broker.broker))
            .title
            .plain(),
        (down, _) => cause(down, outage.topology.brokers.len()),
    }
}

/// Says what clients notice, if they notice anything.
fn effect(partitions: &AffectedPartitions, topology: &Topology) -> Option<String> {
    let verb =
        |set: &PartitionSet, one: &'static str, several| if set.len() == 1 { one } else { several };
    if !partitions.offline.is_empty() {
        let set = &partitions.offline;
        return Some(format!(
            "{} {} no leader",
            few_or_count(set, topology),
            verb(set, "has", "have")
        ));
    }

    let led = partitions.leader_unreachable;
    let set = &partitions.under_min_isr;
    let unreachable = (led > 0).then(|| {
        format!(
            "clients cannot reach the leader of {}",
            count_text(led, "partition")
        )
    });
    let refusing = (!set.is_empty()).then(|| {
        format!(
            "{} {} acks=all writes",
            few_or_count(set, topology),
            verb(set, "refuses", "refuse")
        )
    });

    unreachable
        .into_iter()
        .chain(refusing)
        .reduce(|unreachable, refusing| format!("{unreachable}, and {refusing}"))
}

/// Names the partitions if there are only a few.
fn few_or_count(partitions: &PartitionSet, topology: &Topology) -> String {
    if partitions.len() > NAMED_PARTITIONS_MAX {
        return count_text(partitions.len(), "partition");
    }
    let names = names_of(partitions, topology);
    join_and(
        partitions
            .iter()
            .map(|partition| names.partition(&partition)),
    )
}

fn names_of(partitions: &PartitionSet, topology: &Topology) -> TopicNames {
    let topics: BTreeSet<_> = partitions.iter().map(|partition| partition.topic).collect();
    let named = topics
        .iter()
        .filter_map(|id| Some((*id, topology.topics.get(id)?.name.clone())));
    TopicNames::from_map(&named.collect::<BTreeMap<_, _>>())
}

/// Says what happened to the brokers. The worst problem counts, but it never hides a gray failure,
/// which no other tool shows.
fn cause(failed: &[&FailedBroker], brokers_total: usize) -> String {
    if let [broker] = failed {
        return match (broker.kind, broker.failures) {
            (FindingKind::BrokerCrashed, 2..) => {
                format!("{} has crashed {} times", broker.broker, broker.failures)
            }
            (FindingKind::BrokerUnresponsive | FindingKind::LeaderUnreachable, 2..) => {
                format!(
                    "{} has stopped responding {} times",
                    broker.broker, broker.failures
                )
            }
            (FindingKind::WritesStuck, _) if broker.awaits_proof => {
                format!("writes to {} were stuck", broker.broker)
            }
            _ => sentences::problem(broker.kind, broker.broker),
        };
    }

    let names = |matches: &dyn Fn(FindingKind) -> bool| {
        join_and(
            failed
                .iter()
                .filter(|broker| matches(broker.kind))
                .map(|broker| broker.broker),
        )
    };
    let down = failed.iter().filter(|broker| is_down(broker.kind)).count();
    let (gray, others): (Vec<&FailedBroker>, Vec<&FailedBroker>) = failed
        .iter()
        .copied()
        .partition(|broker| broker.kind.is_gray());

    match failed.first() {
        _ if down == brokers_total => format!("all {brokers_total} brokers are down"),
        // The sentences of these kinds end with the broker, so they can name several.
        Some(first)
            if matches!(
                first.kind,
                FindingKind::ClientWritesStopped | FindingKind::FollowersCutOff
            ) && failed.iter().all(|broker| broker.kind == first.kind) =>
        {
            first.kind.problem(&names(&|_| true))
        }
        // "Down" would be wrong for a broker that runs, and "problems" says too little.
        _ if failed.len() == 2 && !gray.is_empty() => {
            let problems: Vec<String> = failed
                .iter()
                .map(|broker| sentences::problem(broker.kind, broker.broker))
                .collect();
            problems.join(", and ")
        }
        _ if !gray.is_empty() && !others.is_empty() => format!(
            "{}, and {}",
            cause(&others, brokers_total),
            cause(&gray, brokers_total)
        ),
        _ if down > 1 => format!("{} are down", names(&is_down)),
        _ if down > 0 => format!("{} is down", names(&is_down)),
        Some(first) if first.kind == FindingKind::Unknown => {
            format!(
                "the Tanist nodes cannot judge {}",
                names(&|kind| kind == FindingKind::Unknown)
            )
        }
        Some(_)
            if failed
                .iter()
                .all(|broker| broker.kind == FindingKind::MetadataLagging) =>
        {
            format!("{} lag in the metadata log", names(&|_| true))
        }
        Some(_) | None => format!("{} have problems", names(&|_| true)),
    }
}

fn is_down(kind: FindingKind) -> bool {
    kind.is_failure()
        || matches!(
            kind,
            FindingKind::BrokerShutDown | FindingKind::BrokerRecovering
        )
}

/// Describes brokers that work at the moment, but keep pausing.
pub fn pauses(brokers: impl IntoIterator<Item = BrokerId>) -> AlertText {
    let names: Vec<BrokerId> = brokers.into_iter().collect();
    let keep = if names.len() == 1 { "keeps" } else { "keep" };
    AlertText::new(
        format!("{} {keep} pausing for seconds", join_and(names)),
        vec![PAUSE_CAUSES.into()],
    )
}

/// Describes brokers that answer, but slowly. The slowest takes this long. Faster brokers could
/// lead for `to_demote`.
pub fn slow_brokers<'a>(
    brokers: impl IntoIterator<Item = &'a BrokerId>,
    response_time: Duration,
    to_demote: BTreeSet<BrokerId>,
) -> AlertText {
    let title = format!(
        "requests to {} take about {}",
        join_and(brokers),
        duration_text(response_time)
    );
    let mut response = text!("Tanist does not replace them as leaders, because they still work.");
    if !to_demote.is_empty() {
        let demote = actions::change(&ChangeRequest::Demote {
            brokers: to_demote,
            end: DemotionEnd::default(),
        });
        response += &text!(" To let faster brokers lead: {}", demote);
    }

    let details = vec![
        response,
        "Check the CPUs and disks of their hosts, and the network between them and their clients."
            .into(),
    ];
    AlertText::new(title, details)
}

fn recovery_title(brokers: &[FailedBroker]) -> String {
    if let Some(tried) = brokers
        .iter()
        .find(|failed| failed.recovery == Recovery::OnTrial)
    {
        return format!(
            "Tanist tests with one partition whether {} can lead again",
            tried.broker
        );
    }

    let names: Vec<BrokerId> = brokers.iter().map(|broker| broker.broker).collect();
    if brokers
        .iter()
        .any(|broker| broker.recovery == Recovery::CatchingUp)
    {
        let (is, its) = if brokers.len() == 1 {
            ("is", "its")
        } else {
            ("are", "their")
        };
        format!(
            "{} {is} back, but not all of {its} replicas are in sync yet",
            join_and(names)
        )
    } else {
        in_sync_title(&names)
    }
}

fn partition_details(partitions: &AffectedPartitions, hung: &BTreeSet<BrokerId>) -> Vec<Text> {
    let mut details = Vec::from_iter(sentences::save_logs_first(&partitions.with_lost_records));
    if !partitions.offline.is_empty() {
        let copies = join_and(&partitions.last_copies);
        details.push(match partitions.last_copies.len() {
            0 => "Kafka knows no broker with a complete copy.".into(),
            1 => text!(
                "Kafka waits for {copies}, because it knows no other complete copy. If {copies} \
                 starts with empty disks, all copies can be erased."
            ),
            _ => text!(
                "Kafka waits for {copies}, because it knows no other complete copies. If they \
                 start with empty disks, all copies can be erased."
            ),
        });
        details.push(sentences::bring_back_or_recover(
            &partitions.last_copies,
            hung,
            &partitions.fenced_but_running,
        ));
    }

    if !partitions.under_min_isr.is_empty() {
        details.push(
            "More replicas must copy their records before writes with acks=all work again.".into(),
        );
    }

    details
}

/// Says for each broker what Tanist does about it. If there are several, each sentence begins with
/// those that it is about.
fn responses(outage: &Outage<'_>, clients_suffer: bool) -> Vec<Text> {
    let mut sentences: Vec<(Text, Vec<BrokerId>)> = Vec::new();
    for failed in &outage.brokers {
        let is_old_news = matches!(failed.response, Response::FailedOver { .. })
            && (clients_suffer || failed.recovery != Recovery::Down);
        if is_old_news {
            continue;
        }
        let Some(sentence) = response(failed, outage.topology) else {
            continue;
        };

        match sentences.iter_mut().find(|(known, _)| *known == sentence) {
            Some((_, brokers)) => brokers.push(failed.broker),
            None => sentences.push((sentence, vec![failed.broker])),
        }
    }

    sentences
        .into_iter()
        .map(|(sentence, brokers)| {
            if outage.brokers.len() == 1 {
                sentence
            } else {
                text!("{}: {}", join_and(brokers), sentence)
            }
        })
        .collect()
}

/// Says until when a person can still approve a failover.
fn deadline_text(brokers: &[FailedBroker]) -> Option<Text> {
    let deadline_wall_ms = brokers
        .iter()
        .filter_map(|failed| failed.deadline_wall_ms)
        .min()?;
    let may_run = brokers
        .iter()
        .any(|failed| matches!(failed.response, Response::AwaitsApproval(_, 0)));
    let unless_rejected = if may_run {
        " In mode auto, Tanist may act after half of that time, unless you reject the plan."
    } else {
        ""
    };

    Some(text!(
        "The deadline is {} UTC (replica.lag.time.max.ms): followers that cannot copy then leave \
         the ISR, and can no longer take over.{unless_rejected}",
        super::formatting::utc_seconds(deadline_wall_ms)
    ))
}

fn response(failed: &FailedBroker, topology: &Topology) -> Option<Text> {
    Some(match &failed.response {
        Response::None => return None,
        Response::FailedOver { writes, approval } => {
            let writes = capitalized(&writes_text(*writes));
            match approval_text(*approval) {
                Some(approval) => text!("{writes}; {approval}."),
                None => text!("{writes}."),
            }
        }
        Response::AwaitsApproval(plan, records @ 1..) => text!(
            "Producers with acks=1 still write to {}. Another leader would delete at least {}, \
             and more every second. A plan waits for your approval: {}",
            failed.broker,
            count_text(*records, "acknowledged record"),
            actions::show_plan(plan)
        ),
        Response::Doubted { plan, doubt } => text!(
            "The failover waits for your approval, because {}. Read its reasons: {}",
            super::review::hold_reason(*doubt),
            actions::show_plan(plan)
        ),
        Response::WouldBlockWrites(plan, followers) => text!(
            "{}. A plan waits for your approval: {}",
            capitalized(&sentences::blocking_followers(followers)),
            actions::show_plan(plan)
        ),
        Response::TrialMayDeleteRecords(plan) => text!(
            "Producers seem to write with acks=1. If followers still cannot copy from {}, its \
             trial deletes some seconds of their records. A plan waits for your approval: {}",
            failed.broker,
            actions::show_plan(plan)
        ),
        Response::AwaitsApproval(plan, _) => {
            text!(
                "A plan waits for your approval: {}",
                actions::show_plan(plan)
            )
        }
        Response::DoesNotAct(why) => {
            let names = match why {
                Inaction::NoPlan(
                    NoPlan::NoEligibleReplica(set)
                    | NoPlan::ElectionPostponed(_, set)
                    | NoPlan::NotReadyToRestore(set)
                    | NoPlan::ReplicaUnregistered(_, set),
                ) => names_of(set, topology),
                _ => TopicNames::default(),
            };
            let why_text = sentences::inaction(why, &names);
            match why {
                Inaction::NothingToDo(_) | Inaction::WarningOnly(_) => as_sentence(&why_text),
                _ if why.blocking_followers().is_some() => text!(
                    "Tanist does not act: {}. To return the leadership anyway: {}",
                    why_text,
                    actions::undo(failed.incident)
                ),
                _ => text!("Tanist does not act: {}.", why_text),
            }
        }
        // The undo would return the leadership to brokers that are down.
        Response::PlanFailed if failed.recovery == Recovery::Down => {
            text!(
                "Tanist's last plan failed in part, or its result is unknown: {}",
                actions::why(failed.incident)
            )
        }
        Response::PlanFailed => text!(
            "Tanist's last plan failed, or its result is unknown. To restore the replica order: {}",
            actions::undo(failed.incident)
        ),
        Response::FailbackFailed if failed.recovery == Recovery::Down => {
            "It has failed its trial with one partition.".into()
        }
        Response::FailbackFailed => text!(
            "It has failed its trial with one partition. {NOT_COPYING_CAUSES} Then run: {}",
            actions::undo(failed.incident)
        ),
        Response::WillFailBack { stable_time } => text!(
            "It leads its partitions again when it has been healthy for {}. To do this now: {}",
            duration_text(*stable_time),
            actions::undo(failed.incident)
        ),
    })
}

/// Says that a failover does not free the clients of these silent brokers.
pub(super) fn own_timeouts(brokers: &[BrokerId]) -> String {
    format!(
        "Clients with open connections to {} may wait for their own timeouts, even after a \
         failover: by default 30 s in Java and 60 s in librdkafka, and longer in consumer groups. \
         To shorten that, see docs/guides/lost-host.md.",
        join_and(brokers)
    )
}

fn waiting_clients(down: &[&FailedBroker]) -> Option<Text> {
    let silent: Vec<BrokerId> = down
        .iter()
        .filter(|failed| {
            failed.kind.hangs() || failed.kind == FindingKind::ClientListenerUnreachable
        })
        .map(|failed| failed.broker)
        .collect();
    (!silent.is_empty()).then(|| own_timeouts(&silent).into())
}

fn isolation_text(
    FailedBroker {
        broker, isolation, ..
    }: &FailedBroker,
) -> Option<Text> {
    Some(match (*isolation)? {
        Isolation::Started => {
            text!("Tanist has started isolate.command for {broker}, and does not know its result.")
        }
        Isolation::Done => {
            text!(
                "Tanist has run isolate.command for {broker}, to free the clients that waited \
                 for it."
            )
        }
        Isolation::Failed => text!(
            "isolate.command has failed for {broker}. To try again: {}",
            actions::isolate(*broker)
        ),
    })
}

/// Says what the end of a leader without followers would cost. The number is rounded down to a
/// power of ten, because each new text of an alert is a record and a notification.
fn unreplicated_text(
    FailedBroker {
        broker,
        unreplicated_records,
        ..
    }: &FailedBroker,
) -> Option<Text> {
    let records = match (*unreplicated_records)?.checked_ilog10() {
        Some(digits @ 1..) => format!(
            "At least {} exist",
            count_text(10_u64.pow(digits), "record")
        ),
        Some(0) | None => "The newest records may exist".to_owned(),
    };
    Some(text!(
        "{records} only on {broker}. If you stop it, another replica can lead only without them."
    ))
}

/// Warns of an empty replacement. If Kafka elects it, the other replicas delete their records to
/// match it.
fn keep_disks_text(FailedBroker { broker, data, .. }: &FailedBroker) -> Option<Text> {
    match data {
        BrokerData::Copied => None,
        BrokerData::MayBeNeeded => Some(text!(
            "Keep the disks of {broker}: some of its partitions may have no complete copy on a \
             broker that works."
        )),
        BrokerData::LastCopy => Some(text!(
            "Keep the disks of {broker}: it was the last replica in sync. If it starts with \
             empty disks, all copies can be erased. If its disks are lost, recover first (`{}`), \
             and replace them only afterwards.",
            actions::recover_broker(*broker)
        )),
    }
}

/// Offers a drain. Its size is rounded down to a power of ten, because each new text of an alert is
/// a record and a notification.
fn drain_text(offer: &DrainOffer) -> Text {
    let broker = offer.broker;
    let size = match offer.bytes_min.checked_ilog10() {
        Some(digits @ 6..) => format!(" (at least {})", bytes_text(10_u64.pow(digits))),
        _ => String::new(),
    };
    let first = if offer.needs_new_broker {
        "add a broker, and then "
    } else {
        ""
    };

    text!(
        "If {broker} is gone for good, {first}copy its {}{size} from the leaders to other \
         brokers: {}",
        count_text(offer.replicas, "replica"),
        actions::change(&ChangeRequest::Drain { broker })
    )
}

fn start_also_needed(partitions: &AffectedPartitions) -> Option<Text> {
    let brokers = &partitions.also_needed;
    (!brokers.is_empty()).then(|| {
        text!(
            "Start {}, which these partitions also need.",
            join_and(brokers)
        )
    })
}

/// Says what the reader should do with the brokers.
fn next_step(down: &[&FailedBroker], hung: &BTreeSet<BrokerId>, outage: &Outage<'_>) -> Vec<Text> {
    let mut steps: Vec<Text> = Vec::new();
    let stops_often = |broker: &FailedBroker| {
        broker.failures > 2 && broker.kind == FindingKind::BrokerUnresponsive
    };
    let must_start = |broker: &&&FailedBroker| {
        is_down(broker.kind)
            && !stops_often(broker)
            && !matches!(
                broker.kind,
                FindingKind::ClientListenerUnreachable | FindingKind::BrokerRecovering
            )
    };

    let dead: Vec<BrokerId> = down
        .iter()
        .filter(must_start)
        .map(|broker| broker.broker)
        .collect();
    steps.extend(start_also_needed(&outage.partitions));

    let keeps_disks = !outage.partitions.with_lost_records.is_empty()
        || down.iter().any(|failed| failed.data != BrokerData::Copied);
    match dead.as_slice() {
        // The alert already says which broker to start first.
        _ if !outage.partitions.offline.is_empty() => {}
        [] => {}
        _ if keeps_disks => {
            steps.push(text!(
                "{}.",
                sentences::start_or_restart(&dead.iter().copied().collect(), hung)
            ));
        }
        [one] if hung.contains(one) => steps.push(text!("Restart {one}, or replace it.")),
        [one] => steps.push(text!("Start {one} again, or replace it.")),
        [..] if dead.iter().any(|broker| hung.contains(broker)) => {
            let start = sentences::start_or_restart(&dead.iter().copied().collect(), hung);
            steps.push(text!("{start}, or replace them."));
        }
        [..] => steps.push("Start these brokers again, or replace them.".into()),
    }

    let is_named = |failed: &FailedBroker| outage.partitions.last_copies.contains(&failed.broker);
    steps.extend(
        down.iter()
            .filter(|failed| !is_named(failed))
            .filter_map(|failed| keep_disks_text(failed)),
    );
    let remedies = down
        .iter()
        .filter_map(|failed| sentences::gray_remedy(failed.kind, failed.broker));
    steps.extend(remedies.map(|remedy| text!("{}.", remedy)));

    for FailedBroker {
        broker, incident, ..
    } in down.iter().filter(|failed| failed.awaits_proof)
    {
        steps.push(text!(
            "Tanist has seen no proof that {broker} can lead again. When it is repaired, run: {}",
            actions::undo(*incident)
        ));
    }

    steps.extend(down.iter().filter_map(|failed| unreplicated_text(failed)));
    steps.extend(down.iter().filter_map(|failed| isolation_text(failed)));
    steps.extend(waiting_clients(down));
    let keeps_pausing = |broker: &FailedBroker| {
        broker.recovery == Recovery::Pausing
            || broker.recovery == Recovery::Down && stops_often(broker)
    };
    if outage.brokers.iter().any(keeps_pausing) {
        steps.push(PAUSE_CAUSES.into());
    }

    let stuck = &outage.partitions.reassigning;
    if !stuck.is_empty() {
        steps.push(text!(
            "Until then, the reassignment of {} cannot finish. To use another broker instead: {}",
            few_or_count(stuck, outage.topology),
            actions::reassign_by_hand()
        ));
    }

    let at_min_isr = outage.partitions.at_min_isr.len();
    if at_min_isr > 0 {
        let has = if at_min_isr == 1 { "has" } else { "have" };
        steps.push(text!(
            "{} {has} no copy to spare. Do not stop another broker until this alert ends.",
            count_text(at_min_isr, "partition")
        ));
    } else if outage
        .brokers
        .iter()
        .any(|broker| broker.recovery == Recovery::CatchingUp)
    {
        steps.push("Do not stop another broker until this alert ends.".into());
    }

    steps
}

/// Says why nodes cannot check something, and how to fix it.
fn error_text(error: ProbeError) -> String {
    full_sentence(&format!(
        "{}: {}",
        probe_error_name(error),
        remedy(error, None)
    ))
}

/// Describes a problem that has just disappeared.
pub fn over(alert: &Notification) -> AlertText {
    let before = AlertText::of(alert);
    let title = if alert.is_over {
        before.title
    } else {
        text!("over: {}", before.title)
    };
    AlertText {
        title,
        details: vec![ENDS_SOON.into()],
        is_over: true,
        ..before
    }
}

/// Describes brokers whose incidents have ended.
pub fn recovered(brokers: &[BrokerId]) -> AlertText {
    AlertText::new(in_sync_title(brokers), vec![ENDS_SOON.into()])
}

fn in_sync_title(brokers: &[BrokerId]) -> String {
    let is = if brokers.len() == 1 { "is" } else { "are" };
    format!("{} {is} back and in sync", join_and(brokers))
}

/// Describes partitions that do not work although no broker has an incident. `error` says why
/// Tanist cannot read the metadata.
pub fn cluster(
    partitions: &AffectedPartitions,
    stuck: &StuckFollowers,
    error: Option<ProbeError>,
    topology: &Topology,
) -> AlertText {
    let effect = effect(partitions, topology);
    // A broker can run without its copy, for example if a log directory has failed.
    let mut running = partitions.last_copies.clone();
    running.retain(|broker| error.is_none() && topology.is_active(*broker));
    let mut details = partition_details(partitions, &running);
    details.extend(start_also_needed(partitions));
    let is_about_partitions = effect.is_some();
    let cause = if partitions.offline.is_empty() {
        stuck_title(stuck)
    } else {
        None
    };
    let title = match (effect, error) {
        (Some(effect), Some(ProbeError::NoAnswer)) => format!("{effect}, and no broker answers"),
        (None, Some(ProbeError::NoAnswer)) => "no Kafka broker answers".to_owned(),
        (None, Some(error)) => {
            format!(
                "Tanist cannot read the metadata of the Kafka cluster ({})",
                probe_error_name(error)
            )
        }
        (Some(effect), _) => cause
            .iter()
            .fold(effect, |effect, cause| format!("{effect}: {cause}")),
        (None, None) => "all partitions work again".to_owned(),
    };

    match error {
        Some(ProbeError::NoAnswer) => details.push(text!(
            "Check whether the brokers run, and whether the Tanist nodes can reach them: {}",
            actions::status()
        )),
        Some(error) => details.push(error_text(error).into()),
        None if cause.is_some() => details.push(text!(
            "{NOT_COPYING_CAUSES} A replication throttle can also be the reason."
        )),
        None => details.push(text!(
            "Check the brokers that have these partitions: {}",
            actions::status()
        )),
    }

    AlertText {
        is_about_partitions,
        ..AlertText::new(title, details)
    }
}

/// What to do if the brokers have another cluster ID than the data of a node.
pub const OTHER_CLUSTER_REMEDY: &str = "If kafka.bootstrap.servers is wrong, correct it. If Kafka \
    was recreated, all nodes need empty data directories: follow \"Kafka was recreated\" in \
    docs/guides/troubleshooting.md.";

/// Describes brokers that have another cluster ID than the data of the nodes.
pub fn other_cluster() -> AlertText {
    AlertText::new(
        "the brokers belong to another Kafka cluster, so Tanist does not protect them",
        vec![
            "Other alerts about brokers and partitions describe the old cluster.".into(),
            OTHER_CLUSTER_REMEDY.into(),
        ],
    )
}

/// `problem` names both addresses, and says what to do.
pub fn wrong_advertised_address(problem: &str) -> AlertText {
    AlertText::new(
        "Kafka advertises an address that Tanist cannot reach".to_owned(),
        vec![problem.into()],
    )
}

/// Names the followers and the leader, if there is only one of either.
fn stuck_title(stuck: &StuckFollowers) -> Option<String> {
    let followers = join_and(&stuck.followers);
    match (stuck.followers.len(), stuck.leaders.len()) {
        (0, 0) => None,
        (0, _) => Some(format!(
            "other brokers do not copy from {}",
            join_and(&stuck.leaders)
        )),
        (1, 0) => Some(format!("{followers} does not copy from other brokers")),
        (_, 0) => Some(format!("{followers} do not copy from other brokers")),
        (1, _) => Some(format!(
            "{followers} does not copy from {}",
            join_and(&stuck.leaders)
        )),
        (_, 1) => Some(format!(
            "{followers} do not copy from {}",
            join_and(&stuck.leaders)
        )),
        _ => None,
    }
}

/// `topics` counts the `partitions`. `out_of_sync` are the brokers whose replicas of them are not
/// in sync. In `by_setting`, all replicas are.
pub fn no_copy_to_spare(
    partitions: &PartitionSet,
    topics: &TopicCounts,
    out_of_sync: &BTreeSet<BrokerId>,
    by_setting: &TopicCounts,
    topology: &Topology,
) -> AlertText {
    let mut details =
        vec!["When one of their brokers fails or restarts, acks=all writes are refused.".into()];
    if !out_of_sync.is_empty() {
        let problem = Some(PartitionProblem::AtMinIsr);
        details.push(text!(
            "Check why the replicas on {} are not in sync: {}",
            join_and(out_of_sync),
            actions::partitions(problem)
        ));
    }

    if !by_setting.is_empty() {
        details.push(text!(
            "In {}, all replicas are in sync, but min.insync.replicas needs all of them. To add \
             a replica: {}",
            risks::partitions(by_setting),
            actions::risks()
        ));
    }

    let is_many = partitions.len() > NAMED_PARTITIONS_MAX;
    let subject = if is_many {
        risks::partitions(topics)
    } else {
        few_or_count(partitions, topology)
    };
    AlertText::new(
        format!("{subject} {} no copy to spare", risks::have(topics)),
        details,
    )
    .about_partitions()
}

/// Describes partitions that have fewer replicas than the others of their topics. `last` are those
/// with a single one. Both lists of requests would add the lost replicas. Those in `more_than_lost`
/// would also add others.
pub fn lost_replicas<'a>(
    partitions: &PartitionSet,
    last: &PartitionSet,
    only_lost: impl Iterator<Item = &'a ChangeRequest>,
    more_than_lost: impl Iterator<Item = &'a ChangeRequest>,
    topology: &Topology,
) -> AlertText {
    let has = |set: &PartitionSet| if set.len() == 1 { "has" } else { "have" };
    let title = match last.is_empty() {
        true => format!(
            "{} {} lost replicas",
            few_or_count(partitions, topology),
            has(partitions)
        ),
        false => format!(
            "{} {} only one replica left",
            few_or_count(last, topology),
            has(last)
        ),
    };

    let risk = "If the disk of its broker fails, all records of the partition are lost.";
    let mut details: Vec<Text> = (!last.is_empty())
        .then_some(risk.into())
        .into_iter()
        .collect();
    let mut advise = |remedy: &str, action: &str, requests: Vec<&ChangeRequest>| {
        details.extend((!requests.is_empty()).then(|| remedy.into()));
        let named = requests.into_iter().take(NAMED_TOPICS_MAX);
        details.extend(named.map(|request| text!("{action}: {}", actions::change(request))));
    };

    let remedy =
        "In mode auto, Tanist adds the missing replicas after two minutes if all brokers work.";
    advise(remedy, "Add them now", only_lost.collect());
    let remedy = "Tanist adds none to a topic whose partitions had different numbers of replicas.";
    advise(
        remedy,
        "To give each partition as many replicas as any of them had",
        more_than_lost.collect(),
    );

    AlertText::new(title, details).about_partitions()
}

/// Replicas that a broker has lost during an incident.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaLoss<'a> {
    pub broker: BrokerId,
    pub partitions: &'a PartitionSet,
    /// How many of the partitions have no other copy.
    pub with_one_replica: usize,
    /// Whether Tanist has switched off fast failovers because of this loss.
    pub switched_off: bool,
    pub mode: Mode,
}

/// Says that partitions have lost their replica on a broker, and warns if only one is left.
pub fn replica_loss(loss: &ReplicaLoss<'_>, topology: &Topology) -> AlertText {
    let ReplicaLoss {
        broker,
        partitions,
        with_one_replica,
        switched_off,
        mode,
    } = *loss;
    let mut details: Vec<Text> = Vec::new();
    if with_one_replica > 0 {
        let last = count_text(with_one_replica, "partition");
        details.push(text!(
            "Only one replica is left of {last}. If its disk fails, all their records are lost."
        ));
    }

    if switched_off {
        details.push(text!(
            "Tanist's failover has removed them although Kafka answered in time, so Tanist has \
             set {FAST_FAILOVER} to \"never\". Please report this with your Kafka release."
        ));
    }

    details.push(match mode {
        Mode::Auto => text!("Tanist adds them again as soon as {broker} is healthy."),
        Mode::Approve => text!(
            "As soon as {broker} is healthy, Tanist asks for your approval to add them again."
        ),
        Mode::Observe => "In mode observe, Tanist does not add them again.".into(),
    });
    details.push(text!(
        "To add them yourself: {}",
        actions::change(&ChangeRequest::Return { broker })
    ));
    details.push(text!(
        "If {broker} starts without them, it keeps their old files in its log.dirs, in folders \
         whose names end in -stray. Kafka copies everything again, so check the free space. \
         Delete these folders when the replicas are in sync again."
    ));

    AlertText::new(
        format!(
            "{broker} has lost its replica of {}",
            few_or_count(partitions, topology)
        ),
        details,
    )
    .about_partitions()
}

/// Describes partitions whose leader lacks acknowledged records.
pub fn lost_records(lost: &BTreeMap<PartitionId, LostRecords>, topology: &Topology) -> AlertText {
    let records = lost
        .values()
        .fold(0_u64, |sum, loss| sum.saturating_add(loss.records));
    let partitions: PartitionSet = lost.keys().copied().collect();
    let verb = if partitions.len() == 1 { "has" } else { "have" };
    let title = format!(
        "{} {verb} lost at least {} that Kafka had acknowledged",
        few_or_count(&partitions, topology),
        count_text(records, "record")
    );

    let mut details = losses_by_partition(lost, &names_of(&partitions, topology));
    let returned_empty: BTreeSet<BrokerId> = lost
        .values()
        .filter(|loss| loss.old_leader == loss.new_leader)
        .map(|loss| loss.new_leader)
        .collect();
    if !returned_empty.is_empty() {
        details.push(text!(
            "{} no longer has records that it had before: check its disks.",
            join_and(&returned_empty)
        ));
    }

    let changed = || {
        lost.values()
            .filter(|loss| loss.old_leader != loss.new_leader)
    };
    let (old, new): (BTreeSet<_>, BTreeSet<_>) = changed()
        .map(|loss| (loss.old_leader, loss.new_leader))
        .unzip();
    if !old.is_empty() {
        details.push(text!(
            "{} became leader without being in sync (an unclean election).",
            join_and(&new)
        ));
        let mut stopped = old;
        stopped.retain(|broker| !topology.is_active(*broker));
        details.extend(sentences::save_logs_first(&stopped));
    }

    details.push(
        "Ask the owners of the topics whether their producers can send the records again.".into(),
    );
    AlertText::new(title, details).about_partitions()
}

/// Names the partitions that have lost records, the largest losses first.
fn losses_by_partition(lost: &BTreeMap<PartitionId, LostRecords>, names: &TopicNames) -> Vec<Text> {
    // The title says all about a single partition.
    if lost.len() == 1 {
        return Vec::new();
    }

    let mut losses: Vec<(PartitionId, u64)> =
        lost.iter().map(|(id, loss)| (*id, loss.records)).collect();
    losses.sort_by_key(|(id, records)| (Reverse(*records), *id));

    let mut lines = Vec::new();
    for (id, records) in losses.iter().take(NAMED_PARTITIONS_MAX) {
        lines.push(text!(
            "{} has lost at least {}.",
            names.partition(id),
            count_text(*records, "record")
        ));
    }

    let others: PartitionSet = losses
        .iter()
        .skip(NAMED_PARTITIONS_MAX)
        .map(|(id, _)| *id)
        .collect();
    if !others.is_empty() {
        lines.push(text!(
            "Records are also lost in {}.",
            names.partitions(&others)
        ));
    }
    lines
}

/// Warns that forwarded requests get no answer. Tanist talks only to brokers, so it cannot tell
/// whether Kafka has an active controller.
pub fn controller_unreachable() -> AlertText {
    AlertText::new(
        "Kafka's controller does not answer through any broker, so Tanist cannot fail over"
            .to_owned(),
        vec![
            "If the active controller hangs or has lost its host, brokers keep forwarding to it \
             for controller.socket.timeout.ms (30 s by default). The next controller replaces \
             failed leaders meanwhile. See docs/guides/lost-host.md."
                .into(),
            "If this lasts longer, Kafka may have no active controller, and then no partition can \
             get a new leader. Start the Kafka controllers that are down, and check the network \
             to them. A majority must run."
                .into(),
        ],
    )
}

/// Describes controllers that are down. `has_spare` says whether another one may fail.
pub fn controllers_down(down: &[ControllerId], has_spare: bool) -> AlertText {
    let names = join_and(down);
    let title = match down {
        [_] => format!("the Kafka controller {names} is down"),
        _ => format!("the Kafka controllers {names} are down"),
    };
    let risk = "If one more controller fails, no partition can get a new leader.".to_owned();
    let next = format!("Start or restart {names}, or check the network between the controllers.");
    AlertText::new(
        title,
        (!has_spare)
            .then_some(risk)
            .into_iter()
            .chain([next])
            .map(Text::from)
            .collect(),
    )
}

/// Describes brokers to which new connections fail, with the reasons. `concerns_all` says whether
/// no other broker works. `login_failures` are the texts about this from [`login_failed`].
pub fn new_connections_fail(
    brokers: &BTreeMap<BrokerId, ProbeError>,
    concerns_all: bool,
    login_failures: BTreeSet<String>,
) -> AlertText {
    let title = match concerns_all {
        true => "new connections to all brokers fail".to_owned(),
        false => format!("new connections to {} fail", join_and(brokers.keys())),
    };
    let has_expired =
        |error: &ProbeError| *error == ProbeError::LoginFailed(LoginFailure::CertificateExpired);
    let next_step = if brokers.values().any(has_expired) {
        "The certificates of the brokers have expired. Renew them now."
    } else {
        "The log of the broker says why. Check whether its certificate has expired, whether it \
         has too many open files, and its settings max.connections and max.connections.per.ip. \
         If a proxy is in front of it, check that proxy's target."
    };

    let consequence = "Open connections still work, so clients fail only when they connect \
        again. Until this is fixed, restart neither brokers nor clients.";
    let details = [consequence, next_step]
        .map(str::to_owned)
        .into_iter()
        .chain(login_failures)
        .map(Text::from)
        .collect();
    AlertText::new(title, details)
}

/// Describes a node that reaches a majority, but gets no record committed.
pub fn nothing_recorded(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} cannot record anything"),
        vec![
"Unless another node has taken over, Tanist cannot act. Kafka then replaces failed leaders \
 itself, after about 10 s.".into(),
text!("Check the disk of {node}, and start the Tanist nodes that are down."),
],
    )
}

/// Describes a node that knows no leader. `reachable` are the nodes that it reaches, including
/// itself. It cannot know whether the others still reach each other.
pub fn no_majority(reachable: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!(
            "{} cannot reach the other Tanist nodes",
            join_and(reachable)
        ),
        vec![
            "If they do not reach each other either, Tanist cannot act. Kafka then replaces \
             failed leaders itself, after about 10 s."
                .into(),
            "Start the Tanist nodes that are down, and check the network between them.".into(),
        ],
    )
}

/// Says that nodes without data cannot join, because the trio has no leader.
pub fn empty_nodes_wait(empty: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!("Tanist has no majority, and no data on {}", join_and(empty)),
        vec![
            "Tanist cannot act. An empty node can only join while both other nodes run.".into(),
            "Start the Tanist nodes that are down. If two have lost their data, follow \"Lost \
             disks\" in docs/guides/backups.md."
                .into(),
        ],
    )
}

/// Says that `others` run with the data of another trio than the node `me`.
pub fn two_trios(me: NodeId, others: &BTreeSet<NodeId>) -> AlertText {
    let others = join_and(others);
    AlertText::new(
        format!("the Tanist node {me} is not in the same trio as {others}"),
        vec![
            "Each trio has its own pause, roles and audit log. Only a trio with two running nodes \
             can change Kafka."
                .into(),
            "Choose the trio to keep, and let the other nodes join it with empty data \
             directories. Follow \"Two trios\" in docs/guides/backups.md."
                .into(),
        ],
    )
}

/// Says that a node has stopped for good. `reason` is its own message, which says what to do.
pub fn faulted_node(node: NodeId, reason: &str) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} has stopped, because a node has lost records"),
        vec![
            format!("{node} reports: {reason}.").into(),
            "If one more Tanist node fails, Tanist cannot act.".into(),
        ],
    )
}

/// Warns that a Tanist node does not report, so that no further one may fail.
pub fn silent_node(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the Tanist node {node} does not report"),
        vec![
            "If one more Tanist node fails, Tanist cannot act.".into(),
            text!("Start or restart {node}, or replace it."),
        ],
    )
}

/// Describes nodes whose changes Kafka refuses.
pub fn changes_denied(nodes: &BTreeSet<NodeId>) -> AlertText {
    AlertText::new(
        format!("Kafka refuses changes from {}", join_and(nodes)),
        vec![
            "Tanist can only act while a node with the rights leads it.".into(),
            text!(
                "Give their Kafka user Alter on the cluster. This prints the command: {}",
                actions::command("tanist doctor --acls --config FILE")
            ),
        ],
    )
}

/// Describes nodes that cannot log in to Kafka. Each reason also says what to do.
pub fn login_failed(nodes: &BTreeSet<NodeId>, reasons: BTreeSet<String>) -> AlertText {
    let consequence = "Until then, Tanist may not notice that a broker fails.".to_owned();
    AlertText::new(
        format!("{} cannot log in to Kafka", join_and(nodes)),
        reasons
            .into_iter()
            .chain([consequence])
            .map(Text::from)
            .collect(),
    )
}

/// Describes certificates that nodes need to connect to Kafka. Each text names one and says what to
/// do.
pub fn certificate_expires(nodes: &BTreeSet<NodeId>, certificates: BTreeSet<String>) -> AlertText {
    let subject = if certificates.len() == 1 {
        "a certificate expires"
    } else {
        "certificates expire"
    };
    let title = format!(
        "{subject} soon, and {} cannot connect then",
        join_and(nodes)
    );
    AlertText::new(title, certificates.into_iter().map(Text::from).collect())
}

/// Like [`certificate_expires`], if at least one of the certificates has expired already.
pub fn certificate_expired(nodes: &BTreeSet<NodeId>, certificates: BTreeSet<String>) -> AlertText {
    let title = format!(
        "a certificate has expired, and new connections of {} can fail",
        join_and(nodes)
    );
    AlertText::new(title, certificates.into_iter().map(Text::from).collect())
}

/// Reminds the reader that Tanist has been paused for more than 4 hours.
pub fn paused_for_long() -> AlertText {
    AlertText::new(
        "Tanist has been paused for more than 4 hours".to_owned(),
        vec![text!(
            "If a broker fails now, Tanist does not act. To continue: {}",
            actions::resume()
        )],
    )
}

/// Says that a node's audit log was damaged, and asks the reader to check its disk.
pub fn audit_log_rebuilt(node: NodeId) -> AlertText {
    AlertText::new(
        format!("the audit log of {node} was damaged, and Tanist rebuilt it"),
        vec![text!(
            "Check the disk of {node}, and who can change its files. This alert ends after a day."
        )],
    )
}

/// Says that a node does not store records, or that the nodes store different ones.
pub fn audit_copies_differ(problems: BTreeSet<String>) -> AlertText {
    AlertText::new(
        "the audit log is not stored correctly on every node".to_owned(),
        problems.into_iter().map(Text::from).collect(),
    )
}

/// Says that no node has some records any more.
pub fn audit_records_lost(gap: AuditGap) -> AlertText {
    let advice = "Tanist stores new records again. Keep your earlier exports, and find out what \
                  happened to the folder audit in node.data_dir. This alert ends after a day.";
    AlertText::new(
        format!("the audit log has a gap: {gap}"),
        vec![advice.into()],
    )
}

/// Returns the line about an alert for the log of a node.
pub fn alert_log_line(alert: &Notification) -> String {
    format!(
        "alert {} ({}): {}",
        alert.key,
        level_name(alert.level),
        alert_text(alert).plain()
    )
}

/// Returns an alert as text for a list.
pub(super) fn alert_line(alert: &Notification) -> Text {
    text!(
        "{} since {} UTC: {}",
        level_name(alert.level),
        utc_text(alert.since_wall_ms),
        alert_text(alert)
    )
}

/// Returns the open alerts, the most urgent first.
pub fn open_alerts(view: &StatusView, style: Style) -> Text {
    if view.alerts.is_empty() && view.leader.is_some() {
        return "There are no open alerts.\n".into();
    }

    let mut alerts: Vec<&Notification> = view.alerts.iter().collect();
    alerts.sort_by_key(|alert| std::cmp::Reverse(alert.level));
    let mut lines: Vec<Text> = alerts.into_iter().map(alert_line).collect();
    if view.leader.is_none() {
        lines.push(text!(
            "This node knows no leader of Tanist, so alerts may be missing. To see why: {}",
            actions::command("tanist status")
        ));
    }

    lines.iter().map(|line| wrap(line, style)).collect()
}

/// Returns the title and the details as one text.
pub(super) fn alert_text(alert: &Notification) -> Text {
    let AlertText {
        title: mut text,
        details,
        ..
    } = AlertText::of(alert);
    for detail in &details {
        text = quote_final_command(text);
        text += if text.plain().ends_with('.') {
            " "
        } else {
            ". "
        };
        text += detail;
    }

    text
}

/// Puts a command at the end of a text into backticks, so that a full stop is not copied with it.
fn quote_final_command(text: Text) -> Text {
    let [before @ .., command @ Part::Action(_)] = text.parts() else {
        return text;
    };

    let mut quoted = Text::default();
    for part in before {
        quoted.push_part(part.clone());
    }
    quoted.push("`");
    quoted.push_part(command.clone());
    quoted.push("`");
    quoted
}

pub(super) fn level_name(level: AlertLevel) -> &'static str {
    match level {
        AlertLevel::Information => "information",
        AlertLevel::Ticket => "ticket",
        AlertLevel::Page => "page",
    }
}
