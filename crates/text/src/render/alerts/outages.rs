//! The text of the alert about failed brokers: what has happened, what Tanist does, and what the
//! reader should do next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::incident::{AcksOneLoss, Takeovers};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::broker_status::Isolation;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::plan::PlanDigest;
use tanist_model::failover::replication::BlockingFollowers;
use tanist_model::failover::review::HoldReason;
use tanist_model::failover::ruling::Objection;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

use super::affected::{
    AffectedPartitions, effect, few_or_count, is_throttle_too_low, names_of, partition_details,
    start_also_needed, throttle_text, with_throttle,
};
use super::brokers::{PAUSE_CAUSES, in_sync_title, pauses};
use super::partitions::{NOT_FETCHING_CAUSES, error_text};
use super::{AlertText, log_dirs};
use crate::render::answer::risks::{LOWER_MIN_ISR, lower_min_isr};
use crate::render::audit::cost::{approval_text, writes_text};
use crate::render::audit::takeovers::{acks_one_text, takeover_sentences};
use crate::render::formatting::{
    TopicNames, as_sentence, bytes_text, capitalized, count_text, duration_text, join_and,
};
use crate::render::sentences;
use crate::{Text, actions, text};

/// An alert refers to at most this many incidents.
const NAMED_INCIDENTS_MAX: usize = 3;
/// An alert offers a command for at most this many topics.
const OFFERED_TOPICS_MAX: usize = 3;

/// Failures that began together, and what follows from them.
#[derive(Debug)]
pub struct Outage<'a> {
    pub brokers: Vec<FailedBroker<'a>>,
    pub partitions: AffectedPartitions,
    /// The partitions whose failover waits until their replication throttle is lifted.
    pub throttled: PartitionSet,
    pub drains: Vec<DrainOffer>,
    /// For each failed broker, the brokers that now lead the partitions that Tanist took from it.
    pub successors: BTreeMap<BrokerId, BTreeSet<BrokerId>>,
    /// Whether Tanist has lately seen a partition lose acknowledged records.
    pub has_lost_records: bool,

    /// The errors that keep Tanist's nodes from checking whether a broker works.
    pub errors: BTreeSet<ProbeError>,
    pub metadata: &'a ClusterMetadata,
}

/// What the drain of a broker that stays dead would move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainOffer {
    pub broker: BrokerId,
    pub replicas: usize,
    /// A lower bound for the size of the replicas to move. Replicas of unknown size are left out.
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
    /// How often the broker has had this kind of failure since its alert began.
    pub failures: u16,
    pub recovery: Recovery,
    pub isolation: Option<Isolation>,
    /// A lower bound for the number of records that only this broker has. `None` unless Kafka has
    /// shrunk ISRs to this broker alone.
    pub unreplicated_records: Option<u64>,
    pub data: BrokerData,
    /// A nearly full log directory that may have caused the broker's failure.
    pub full_disk: Option<log_dirs::FullDisk<'a>>,
    /// Whether the broker is still suspected, although it shows no signs of its failure now. It
    /// stays suspected until it has proven that it works, or a person says so.
    pub awaits_proof: bool,
    /// If writes to this broker are stuck: the follower that probably causes it, because it does
    /// not fetch from other leaders either.
    pub follower_to_blame: Option<BrokerId>,
    pub failback: Failback,
    /// Which brokers took over which partitions, and why. `None` unless this node has run the
    /// failover as the present trio leader.
    pub takeovers: Option<&'a Takeovers>,
    pub loss: &'a AcksOneLoss,
    /// When the incident will have lasted `replica.lag.time.max.ms`, in milliseconds since 1970
    /// UTC. The followers then leave the ISR, so a person must approve the failover before that.
    /// `None` unless the broker's first failover plan waits for an approval, and this kind of
    /// failure makes the followers leave the ISR.
    pub deadline_wall_ms: Option<u64>,
}

const FAILED_CANARY: &str = "Its canary partition has failed: the followers did not fetch \
    a new record, or no client wrote one.";

/// What Tanist does by itself to return the leadership to a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failback {
    /// The failback has not begun, and no canary partition is planned.
    Waits,
    CanaryPlanned,
    /// A plan of the failback runs, or the canary partition has no result yet.
    Runs,
}

/// Whether records would be lost with the disks of a failed broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerData {
    /// Each of its partitions has a complete replica on a broker that works.
    Replicated,
    /// One of its partitions has no complete replica on a broker that works, so the failed broker
    /// may have the best replica.
    MayBeNeeded,
    /// The broker was the last replica in sync of a partition.
    LastReplica,
}

/// How far a failed broker has recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recovery {
    Down,
    /// The broker works at the moment, but keeps pausing for seconds.
    Pausing,
    /// The broker works again, but some of its replicas are not in sync.
    CatchingUp,
    /// The broker leads a canary partition, which has no result yet.
    LeadsCanary,
    InSync,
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
    /// The plan waits for an approval. The number says how many acks=1 records it is known to
    /// delete.
    AwaitsApproval(PlanDigest, u64),
    /// The plan waits for an approval, because these followers would block writes.
    WouldBlockWrites(PlanDigest, &'a BlockingFollowers),
    /// The failback waits for an approval, because producers write with acks=1.
    CanaryMayDeleteRecords(PlanDigest),
    /// The failover waits for an approval because of the language model.
    Doubted {
        plan: PlanDigest,
        doubt: HoldReason,
    },
    DoesNotAct(&'a Inaction),
    PlanFailed,
    /// The failback has failed: the followers did not fetch from the recovered broker. So other
    /// brokers lead its partitions.
    FailbackFailed,
    /// Tanist returns the leadership when the broker has been healthy for this long.
    WillFailBack {
        stable_time: Duration,
        /// Why the failback still waits, if the broker has been healthy for `stable_time` already.
        waits_for: Option<&'a Inaction>,
    },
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
    let effect = effect(&outage.partitions, outage.metadata);
    let hung = down
        .iter()
        .filter(|failed| failed.kind == FindingKind::BrokerUnresponsive);
    let hung: BTreeSet<BrokerId> = hung.map(|failed| failed.broker).collect();
    let mut details = partition_details(&outage.partitions, &hung);
    details.extend(takeover_text(outage, &down));
    details.extend(responses(outage, effect.is_some()));
    if !outage.throttled.is_empty() {
        details.push(text!(
            "The failover of {} waits for a replication throttle.",
            few_or_count(&outage.throttled, outage.metadata)
        ));
    }
    details.extend(throttle_text(&outage.partitions));
    details.extend(deadline_text(&outage.brokers));
    for failed in &outage.brokers {
        details.extend(failback_and_loss(failed, outage.metadata));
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
                few_or_count(stuck, outage.metadata)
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
    let title = with_throttle(title, &outage.partitions);

    details.extend(outage.errors.iter().map(|error| error_text(*error).into()));
    details.extend(down.iter().copied().filter_map(log_dirs::full_disk_cause));
    details.extend(next_step(&down, &hung, outage));
    details.extend(lower_min_isr_text(&down, outage));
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

/// Says whether a broker's failback is planned or running, and which records its failover has
/// deleted.
fn failback_and_loss(failed: &FailedBroker, metadata: &ClusterMetadata) -> Vec<Text> {
    let mut details = Vec::new();
    match failed.failback {
        Failback::Waits => {}
        Failback::CanaryPlanned => details.push(text!(
            "Tanist will later plan a canary partition for {}.",
            failed.broker
        )),
        Failback::Runs => details.push(text!("The failback of {} is running.", failed.broker)),
    }

    // While the broker is down, `takeover_text` reports the deleted records. Do not repeat them.
    if let Some(loss) = &failed.loss.deleted
        && failed.recovery != Recovery::Down
    {
        let names = names_of(&loss.partitions, metadata);
        details.push(text!(
            "{}. Records with acks=1 among them are lost; those with acks=all were not \
                 acknowledged.",
            capitalized(&sentences::deleted_records(loss, &names))
        ));
    }
    details
}

/// Says which brokers have taken over from the failed ones, and which records that has lost.
fn takeover_text(outage: &Outage<'_>, down: &[&FailedBroker]) -> Vec<Text> {
    let mut replaced = Vec::new();
    let mut others = Vec::new();
    let mut leaders = BTreeSet::new();
    for failed in down {
        if matches!(failed.response, Response::FailedOver { .. })
            && let Some(successors) = outage.successors.get(&failed.broker)
        {
            replaced.push(*failed);
            leaders.extend(successors);
        } else {
            others.push(&failed.broker);
        }
    }
    if replaced.is_empty() {
        return Vec::new();
    }

    let brokers = sentences::few_brokers(replaced.iter().map(|failed| &failed.broker));
    let mut who = format!(
        "The leadership of {brokers} is now with {}.",
        sentences::few_brokers(leaders)
    );
    let names = |failed: &FailedBroker| {
        let taken = failed.takeovers.iter().flat_map(|own| own.chosen.keys());
        let named = taken.copied().chain(failed.loss.partitions()).collect();
        names_of(&named, outage.metadata).brief()
    };
    let mut acks_one = format!("acks=1: at least those that only {brokers} had.");
    if let [failed] = replaced.as_slice() {
        let names = names(failed);
        if let Some(takeovers) = failed.takeovers
            && takeovers.are_current(outage.metadata)
        {
            who = takeover_sentences(takeovers, failed.broker, &names).join(" ");
        }
        acks_one = acks_one_text(failed.loss, failed.broker, &names);
    } else {
        for failed in &replaced {
            if let Some(deleted) = &failed.loss.deleted {
                let deleted = sentences::deleted_records(deleted, &names(failed));
                acks_one.push_str(&format!(" For {}, {deleted}.", failed.broker));
            }
        }
    }
    if !others.is_empty() {
        let others = sentences::few_brokers(others);
        acks_one.push_str(&format!(" Any that only {others} had are at risk too."));
    }

    let losses = if outage.has_lost_records {
        "See the alert about lost records.".to_owned()
    } else {
        format!("{} {acks_one}", sentences::NO_ACKS_ALL_LOSS)
    };
    vec![who.into(), text!("Records lost? {losses}")]
}

/// Returns the failed broker if the guard holds its failover back because clients still write to
/// it, although Tanist cannot reach its client listener. Returns `None` if several brokers are
/// down, or if a partition is offline or below `min.insync.replicas`.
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
    let failed_canary = outage
        .brokers
        .iter()
        .find(|failed| failed.response == Response::FailbackFailed);

    let awaits_approval = outage.brokers.iter().any(|failed| {
        matches!(
            failed.response,
            Response::AwaitsApproval(..)
                | Response::WouldBlockWrites(..)
                | Response::CanaryMayDeleteRecords(_)
        )
    });
    let pausing: Vec<&FailedBroker> = outage
        .brokers
        .iter()
        .filter(|broker| broker.recovery == Recovery::Pausing)
        .collect();

    match (down, pausing.as_slice()) {
        ([], []) => match failed_canary {
            Some(FailedBroker { broker, .. }) => {
                format!(
                    "{broker} cannot lead its partitions again, because other brokers do not \
                     fetch from it"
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
        (down, _) => cause(down, outage.metadata.brokers.len()),
    }
}

/// Says what happened to the brokers. If they have different problems, the text names the worst
/// one. It always mentions a gray failure too, because no other tool shows those.
fn cause(failed: &[&FailedBroker], brokers_total: usize) -> String {
    if let Some(follower) = failed.first().and_then(|first| first.follower_to_blame)
        && failed
            .iter()
            .all(|leader| leader.follower_to_blame == Some(follower))
    {
        let leaders = join_and(failed.iter().map(|leader| leader.broker));
        return format!("writes to {leaders} are stuck, because {follower} does not fetch");
    }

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
        _ if down > 0 && down == brokers_total => format!("all {brokers_total} brokers are down"),
        // The sentence for `FollowersCutOff` ends with the broker's name, so a list of names fits
        // there too.
        Some(first)
            if failed
                .iter()
                .all(|broker| broker.kind == FindingKind::FollowersCutOff) =>
        {
            first.kind.problem(&names(&|_| true))
        }
        // Name the problem of each broker. A broker with a gray failure still runs, so "are down"
        // would be wrong, and "have problems" would say too little.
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

fn recovery_title(brokers: &[FailedBroker]) -> String {
    if let Some(tried) = brokers
        .iter()
        .find(|failed| failed.recovery == Recovery::LeadsCanary)
    {
        return format!(
            "Tanist tests with a canary partition whether {} can lead again",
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

/// Says what Tanist does about each failed broker. If there are several, each sentence begins with
/// the names of the brokers that it is about.
fn responses(outage: &Outage<'_>, clients_suffer: bool) -> Vec<Text> {
    let mut sentences: Vec<(Text, Vec<BrokerId>)> = Vec::new();
    for failed in &outage.brokers {
        let is_old_news = matches!(failed.response, Response::FailedOver { .. })
            && (clients_suffer || failed.recovery != Recovery::Down);
        if is_old_news {
            continue;
        }
        let Some(sentence) = response(failed, outage.metadata) else {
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
        "The deadline is {} UTC (replica.lag.time.max.ms): followers that cannot fetch then leave \
         the ISR, and can no longer take over.{unless_rejected}",
        crate::render::formatting::utc_seconds(deadline_wall_ms)
    ))
}

fn response(failed: &FailedBroker, metadata: &ClusterMetadata) -> Option<Text> {
    Some(match &failed.response {
        Response::None => return None,
        Response::WillFailBack { .. } if failed.failback == Failback::Runs => return None,
        Response::FailedOver { writes, approval } => {
            let writes = capitalized(&writes_text(*writes));
            match approval_text(*approval) {
                Some(approval) => text!("{writes}; {approval}."),
                None => text!("{writes}."),
            }
        }
        Response::AwaitsApproval(plan, records @ 1..) => text!(
            "Another leader would delete at least {} that followers have not replicated. Producers \
             with acks=1 do not send them again. The number {}. A plan waits for your approval: {}",
            count_text(*records, "record"),
            sentences::MISSING_RECORDS_GROW,
            actions::show_plan(plan)
        ),
        Response::Doubted { plan, doubt } => text!(
            "The failover waits for your approval, because {}. Read its reasons: {}",
            crate::render::failover::review::hold_reason(*doubt),
            actions::show_plan(plan)
        ),
        Response::WouldBlockWrites(plan, followers) => text!(
            "{}. A plan waits for your approval: {}",
            capitalized(&sentences::reason_for_approval(followers)),
            actions::show_plan(plan)
        ),
        Response::CanaryMayDeleteRecords(plan) => text!(
            "Producers seem to write with acks=1. If followers still cannot fetch from {}, its \
             canary partition needs another failover, which deletes some of their records. A plan \
             waits for your approval: {}",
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
            let why_text = inaction_text(why, metadata);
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
        // Do not offer the undo while the broker is down: it would return the leadership to that
        // broker.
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
        // Add no advice while the broker counts as down. Another part of the alert then says what
        // to check and which command to run.
        Response::FailbackFailed if failed.recovery == Recovery::Down => FAILED_CANARY.into(),
        Response::FailbackFailed => text!(
            "{FAILED_CANARY} {NOT_FETCHING_CAUSES} Then run: {}",
            actions::undo(failed.incident)
        ),
        Response::WillFailBack {
            waits_for: Some(why),
            ..
        } => text!(
            "Tanist does not return its leadership yet: {}.",
            inaction_text(why, metadata)
        ),
        Response::WillFailBack { stable_time, .. } => text!(
            "Its failback is due once it has been healthy for {}. To skip that wait: {}",
            duration_text(*stable_time),
            actions::undo(failed.incident)
        ),
    })
}

fn inaction_text(why: &Inaction, metadata: &ClusterMetadata) -> Text {
    let names = match why {
        Inaction::NoPlan(
            NoPlan::NoEligibleReplica(set)
            | NoPlan::ElectionPostponed(_, set)
            | NoPlan::NotReadyToRestore(_, set)
            | NoPlan::ReplicaUnregistered(_, set),
        ) => names_of(set, metadata),
        _ => TopicNames::default(),
    };
    sentences::inaction(why, &names)
}

/// Warns that clients with open connections to these silent brokers may keep waiting after a
/// failover, until their own timeouts expire.
pub(in crate::render) fn own_timeouts(brokers: &[BrokerId]) -> String {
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

/// Warns that stopping this broker can lose records, because it is the only replica in some ISRs.
/// Their number is rounded down to a power of ten, so that it rarely changes: each new text of an
/// alert causes an audit record and a notification.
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

/// Tells the reader to keep the disks of a failed broker that may have the only complete replica of
/// a partition. If the broker starts with empty disks and Kafka elects it, the other replicas
/// delete their records to match it.
fn keep_disks_text(FailedBroker { broker, data, .. }: &FailedBroker) -> Option<Text> {
    match data {
        BrokerData::Replicated => None,
        BrokerData::MayBeNeeded => Some(text!(
            "Keep the disks of {broker}: some of its partitions may have no complete replica on a \
             broker that works."
        )),
        BrokerData::LastReplica => Some(text!(
            "Keep the disks of {broker}: it was the last replica in sync. If it starts with \
             empty disks, all replicas can be erased. If its disks are lost, recover first (`{}`), \
             and replace them only afterwards.",
            actions::recover_broker(*broker)
        )),
    }
}

/// Offers a lower `min.insync.replicas` for topics that refuse writes because of one stopped broker.
fn lower_min_isr_text(down: &[&FailedBroker], outage: &Outage<'_>) -> Option<Text> {
    let [failed] = down else {
        return None;
    };
    let affected = &outage.partitions;
    // Offer nothing while a partition lacks a working leader. A change of `min.insync.replicas`
    // makes Kafka clear the eligible leader replicas (ELR), which such a partition needs to get a
    // new leader.
    let lacks_leaders = !affected.offline.is_empty() || affected.leader_unreachable > 0;
    if lacks_leaders || !failed.kind.has_stopped() || !affected.also_needed.is_empty() {
        return None;
    }

    let mut replica_counts = BTreeMap::new();
    for id in affected.under_min_isr.iter() {
        let partition = outage.metadata.partitions.get(&id)?;
        let topic = outage.metadata.topics.get(&id.topic)?;
        let are_others_in_sync = partition
            .replicas
            .iter()
            .all(|broker| *broker == failed.broker || partition.isr.contains(broker));
        if are_others_in_sync && !partition.has_spare_replica(Some(topic)) {
            replica_counts.insert(
                topic.name.as_str(),
                u32::try_from(partition.replicas.len()).ok()?,
            );
        }
    }

    let mut commands: Vec<Text> = replica_counts
        .iter()
        .take(OFFERED_TOPICS_MAX)
        .filter_map(|(name, count)| Some(lower_min_isr(name.parse().ok()?, *count)))
        .collect();
    if commands.is_empty() {
        return None;
    }
    if replica_counts.len() > OFFERED_TOPICS_MAX {
        commands.push(text!("more topics: {}", actions::risks()));
    }

    Some(text!(
        "If writes cannot wait, {LOWER_MIN_ISR}: {}",
        Text::join(commands, "; ")
    ))
}

/// Offers to drain a dead broker. The amount of data is rounded down to a power of ten, so that it
/// rarely changes: each new text of an alert causes an audit record and a notification.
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
        "If {broker} is gone for good, {first}move its {}{size} to other \
         brokers: {}",
        count_text(offer.replicas, "replica"),
        actions::change(&ChangeRequest::Drain { broker })
    )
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
        || down
            .iter()
            .any(|failed| failed.data != BrokerData::Replicated);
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

    let is_named = |failed: &FailedBroker| outage.partitions.last_replicas.contains(&failed.broker);
    steps.extend(
        down.iter()
            .filter(|failed| !is_named(failed))
            .filter_map(|failed| keep_disks_text(failed)),
    );
    let causes: BTreeSet<_> = down
        .iter()
        .map(|failed| match failed.follower_to_blame {
            Some(follower) => (follower, FindingKind::SlowFollower),
            None => (failed.broker, failed.kind),
        })
        .collect();
    // `WritesStuck` has no known cause, so its remedy is only a guess. Leave that remedy out if a
    // replication throttle is too low, because the throttle is the likelier cause.
    let is_throttled = is_throttle_too_low(&outage.partitions);
    let remedies = causes
        .into_iter()
        .filter(|(_, kind)| !is_throttled || *kind != FindingKind::WritesStuck)
        .filter_map(|(broker, kind)| sentences::gray_remedy(kind, broker));
    steps.extend(remedies.map(|remedy| text!("{}.", remedy)));

    for FailedBroker {
        broker, incident, ..
    } in down
        .iter()
        .filter(|failed| failed.awaits_proof && failed.failback == Failback::Waits)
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
            few_or_count(stuck, outage.metadata),
            actions::reassign_by_hand()
        ));
    }

    steps.extend(until_in_sync(down, outage));
    steps
}

/// Says what to do and what to avoid until all replicas are in sync again.
fn until_in_sync(down: &[&FailedBroker], outage: &Outage<'_>) -> Vec<Text> {
    let mut steps = Vec::new();
    let catching_up: Vec<BrokerId> = outage
        .brokers
        .iter()
        .filter(|failed| failed.recovery == Recovery::CatchingUp)
        .map(|failed| failed.broker)
        .collect();
    if !catching_up.is_empty() && down.is_empty() {
        steps.push(text!(
            "If the lag of {} does not shrink, check the broker's log, its disks, and its \
             connections to the other brokers.",
            join_and(&catching_up)
        ));
    }

    // Do not say how many partitions have no replica to spare. Other alerts can cover more of them,
    // so this alert's number could contradict `tanist status`.
    if !outage.partitions.at_min_isr.is_empty() {
        steps.push(
            "Some partitions have no replica to spare. Do not stop another broker until this alert \
             ends."
                .into(),
        );
    } else if !catching_up.is_empty() {
        steps.push("Do not stop another broker until this alert ends.".into());
    }

    steps
}
