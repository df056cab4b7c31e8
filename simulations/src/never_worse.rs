//! Check S16: compares what producers experience in a world with Tanist, and in the same world with
//! Kafka alone.
//!
//! It needs no list of mistakes. Each written partition is compared with itself, so a gain on one
//! partition never excuses harm to another. Check S10 covers replicas, because Kafka alone never
//! removes one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::checks::{AFTEREFFECTS_MAX, BrokerFault, finding_deadlines};
use crate::kafka::Kafka;
use crate::kafka::fault::FaultKind;
use crate::outage_meter::{PartitionHistory, PartitionService};
use tanist_model::ids::{Actor, BrokerId, PartitionId};
use tanist_model::plan::{Origin, Risk};
use tanist_model::record::{Body, DecidedAction, Record};
use tanist_model::ruling::GuardRuling;
use tanist_model::time::Timestamp;

/// A partition may refuse writes for this long after each new leader epoch. A follower that asks
/// its leader too early waits for this long (`replica.fetch.backoff.ms`). While brokers apply
/// metadata late, their delay is added.
const LEADER_CHANGE_PAUSE: Duration = Duration::from_secs(1);

/// Smaller differences are not clear. The two runs draw other random numbers, so a broker is fenced
/// or started some seconds sooner or later.
const CLEAR_DIFFERENCE: Duration = Duration::from_secs(5);

/// Tanist reads the settings and the growth of the logs every 30 s, and needs both to judge a
/// throttle.
const THROTTLE_KNOWN_AFTER: Duration = Duration::from_secs(60);

/// For how long a plan is held responsible for partitions that it does not name.
const SIDE_EFFECTS_MAX: Duration = Duration::from_secs(90);

/// The guard lets a plan lose this many acks=1 records of a topic.
const ACKS_ONE_LOSS_MAX: u64 = 10_000;

/// What producers have experienced in one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Experience<'a> {
    pub(crate) history: &'a PartitionHistory,
    pub(crate) ended_at: Timestamp,
    pub(crate) faults: &'a [BrokerFault],
    pub(crate) interventions: &'a Interventions,
    pub(crate) lost_acks_all: u64,
    pub(crate) kafka: &'a Kafka,
}

/// What Tanist has done. The run with Kafka alone has nothing like it.
#[derive(Debug, Default)]
pub(crate) struct Interventions {
    /// When plans have begun that name each partition, oldest first.
    planned_at: BTreeMap<PartitionId, Vec<Timestamp>>,
    /// When each plan has begun, except for those that changed nothing. Before the first, the two
    /// runs differ only by chance.
    effective_plans: Vec<Timestamp>,
    /// When a broker with a replica of each partition was isolated.
    isolations: BTreeMap<PartitionId, Vec<(BrokerId, Timestamp)>>,
    /// When other tools have set replication throttles.
    pub(crate) throttled_at: Vec<Timestamp>,
    /// When a person first changed the cluster, or approved a step that cannot be undone. From then
    /// on, the two runs have different clusters.
    cluster_changed_at: Option<Timestamp>,
    /// The acks=1 records that approved failovers have announced as lost.
    approved_loss: u64,
}

impl Interventions {
    pub(crate) fn note(&mut self, record: &Record, kafka: &Kafka, now: Timestamp) {
        if matches!(&record.body, Body::Outcome(outcome) if outcome.changed_nothing()) {
            self.effective_plans.pop();
        }
        let Body::Decided(decision) = &record.body else {
            return;
        };
        let (DecidedAction::Act { .. }, Some(plan)) = (&decision.verdict, &decision.plan) else {
            return;
        };

        self.effective_plans.push(now);
        if let Some(broker) = plan.isolated_broker() {
            let truth = kafka.truth();
            for id in truth.partitions() {
                if truth.replicas(id).unwrap_or_default().contains(&broker) {
                    self.isolations.entry(id).or_default().push((broker, now));
                }
            }
        }
        for id in plan.partitions_in_undo() {
            self.planned_at.entry(id).or_default().push(now);
        }

        let is_approved = matches!(decision.ruling, Some(GuardRuling::NeedsApproval { .. }));
        let is_requested =
            matches!(&plan.origin, Origin::Change { by, .. } if *by != Actor::Tanist);
        if is_requested || is_approved && plan.risk > Risk::Reversible {
            self.cluster_changed_at.get_or_insert(now);
        }

        if is_approved {
            for at_risk in &plan.records_at_risk {
                // Who approves a loss of unknown size approves any.
                let records = at_risk.records.unwrap_or(u64::MAX);
                self.approved_loss = self.approved_loss.saturating_add(records);
            }
        }
    }

    /// Returns whether the partition's last plan came before Tanist could know of a throttle.
    fn has_missed_throttle(&self, id: &PartitionId, at: Timestamp) -> bool {
        self.last_plan_for(id, at).is_some_and(|planned_at| {
            self.throttled_at
                .iter()
                .any(|set_at| *set_at <= at && planned_at < set_at.plus(THROTTLE_KNOWN_AFTER))
        })
    }

    /// Returns `false` if the two runs can differ for a partition only by chance: no plan has
    /// touched
    /// it, the two clusters are the same, and the side effects of other plans are over.
    fn may_affect(&self, id: &PartitionId, at: Timestamp) -> bool {
        let Some(last) = self.effective_plans.iter().rfind(|began| **began <= at) else {
            return false;
        };

        at.since(*last) < SIDE_EFFECTS_MAX
            || self.last_plan_for(id, at).is_some()
            || self.isolations.contains_key(id)
            || self.cluster_changed_at.is_some_and(|changed| changed <= at)
    }

    fn last_plan_for(&self, id: &PartitionId, until: Timestamp) -> Option<Timestamp> {
        self.planned_at
            .get(id)?
            .iter()
            .copied()
            .rfind(|at| *at <= until)
    }
}

/// How a world with Tanist compares with Kafka alone. The worst partition decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum Verdict {
    #[default]
    Equal,
    Better,
    /// Worse only because a fault has hit a broker after it was rightly elected.
    WorseByLaterFault,
    /// Worse only because an elected broker had a fault that shows only while it leads.
    WorseByHiddenFault,
    /// Worse only because an isolated broker had to start again, while with Kafka alone it just
    /// went on.
    WorseByIsolation,
    /// Worse only while a throttled replica was joining the ISR. Which partitions that hits is
    /// chance, also with Kafka alone. Or a throttle that was too new for Tanist to know has held a
    /// follower back.
    WorseByThrottle,
    /// Worse only after a person has changed the cluster.
    WorseAfterPerson,
    /// The check fails.
    Worse,
}

/// The result of check S16: how producers fared with Tanist, compared with Kafka alone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OutageComparison {
    pub verdict: Verdict,
    /// Why the verdict is [`Verdict::Worse`].
    pub harm: Option<String>,
    /// For how long all written partitions together have refused writes.
    pub refused_with_tanist: Duration,
    pub refused_with_kafka_alone: Duration,
    /// The acks=1 records that only the run with Tanist has lost. More than the guard's limit need
    /// a later fault, or a person who has approved that loss or has changed the cluster.
    pub acks_one_lost_within_limit: u64,
    pub acks_one_lost_beyond_limit: u64,
}

/// For how long one partition has refused writes.
#[derive(Debug, Default)]
struct RefusedTimes {
    with_tanist: Duration,
    kafka_alone: Duration,
    allowance: Duration,
    /// The parts of `with_tanist` that are counted apart. Kafka alone accepted writes in these
    /// times.
    later_fault: Duration,
    hidden_fault: Duration,
    isolation: Duration,
    throttle: Duration,
    after_person: Duration,
    /// Whether a later fault has hit it, even if it refused writes with Kafka alone too.
    had_later_fault: bool,
    /// The refusals that only the run with Tanist has, and that nothing explains.
    unexplained: Vec<String>,
}

pub(crate) fn judge(with_tanist: Experience<'_>, kafka_alone: Experience<'_>) -> OutageComparison {
    let mut judgement = OutageComparison::default();
    let mut lost_by_later_faults = 0;
    for id in with_tanist
        .history
        .keys()
        .filter(|id| kafka_alone.history.contains_key(id))
    {
        let times = refused_times(id, with_tanist, kafka_alone);
        judgement.refused_with_tanist += times.with_tanist;
        judgement.refused_with_kafka_alone += times.kafka_alone;
        judgement.verdict = judgement.verdict.max(times.verdict());
        if times.had_later_fault {
            let [own, other] =
                [with_tanist, kafka_alone].map(|run| run.kafka.truth().lost_unreplicated_of(*id));
            lost_by_later_faults += own.saturating_sub(other);
        }
        if times.verdict() == Verdict::Worse {
            let RefusedTimes {
                with_tanist,
                kafka_alone,
                allowance,
                unexplained,
                ..
            } = times;
            judgement.harm = Some(format!(
                "p{} refused writes for {with_tanist:?}, and for {kafka_alone:?} with Kafka \
                 alone (allowance: {allowance:?}). Only with Tanist: {}",
                id.number,
                unexplained.join("; ")
            ));
        }
    }

    let [own, other] = [with_tanist, kafka_alone].map(|run| run.kafka.truth().lost_unreplicated());
    let acks_one = own.saturating_sub(other);
    let interventions = with_tanist.interventions;
    if acks_one <= ACKS_ONE_LOSS_MAX {
        judgement.acks_one_lost_within_limit = acks_one;
    } else if acks_one <= ACKS_ONE_LOSS_MAX.saturating_add(interventions.approved_loss) {
        judgement.acks_one_lost_beyond_limit = acks_one;
    } else if acks_one <= ACKS_ONE_LOSS_MAX + lost_by_later_faults {
        judgement.acks_one_lost_beyond_limit = acks_one;
        judgement.verdict = judgement.verdict.max(Verdict::WorseByLaterFault);
    } else if interventions.cluster_changed_at.is_some() {
        judgement.acks_one_lost_beyond_limit = acks_one;
        judgement.verdict = judgement.verdict.max(Verdict::WorseAfterPerson);
    } else {
        judgement.harm = Some(format!(
            "{acks_one} more acks=1 records are lost than with Kafka alone"
        ));
    }

    if with_tanist.lost_acks_all > kafka_alone.lost_acks_all {
        judgement.harm = Some("more acks=all records are lost than with Kafka alone".to_owned());
    }

    if judgement.harm.is_some() {
        judgement.verdict = Verdict::Worse;
    }

    judgement
}

impl RefusedTimes {
    fn verdict(&self) -> Verdict {
        if self.with_tanist + CLEAR_DIFFERENCE < self.kafka_alone {
            return Verdict::Better;
        }

        let mut excess = self.with_tanist.saturating_sub(self.kafka_alone);
        for (explained, verdict) in [
            (CLEAR_DIFFERENCE + self.allowance, Verdict::Equal),
            (self.later_fault, Verdict::WorseByLaterFault),
            (self.hidden_fault, Verdict::WorseByHiddenFault),
            (self.isolation, Verdict::WorseByIsolation),
            (self.throttle, Verdict::WorseByThrottle),
            (self.after_person, Verdict::WorseAfterPerson),
        ] {
            excess = excess.saturating_sub(explained);
            if excess.is_zero() {
                return verdict;
            }
        }

        Verdict::Worse
    }
}

fn refused_times(
    id: &PartitionId,
    with_tanist: Experience<'_>,
    kafka_alone: Experience<'_>,
) -> RefusedTimes {
    let [own_states, other_states] = [with_tanist, kafka_alone]
        .map(|run| run.history.get(id).map(Vec::as_slice).unwrap_or_default());
    let mut moments: BTreeSet<Timestamp> = own_states
        .iter()
        .chain(other_states)
        .map(|(at, _)| *at)
        .collect();
    moments.insert(with_tanist.ended_at);

    // A fault can also hit the leader of a partition that refuses writes already.
    moments.extend(with_tanist.faults.iter().map(|fault| fault.began_at));

    let mut times = RefusedTimes::default();
    let mut previous = own_states.first().map(|(_, service)| *service);
    let mut elected_at = Timestamp(0);
    let mut led_since = Timestamp(0);
    let mut may_pause_until = Timestamp(0);
    let mut bad_luck = None;
    for (&at, &until) in moments.iter().zip(moments.iter().skip(1)) {
        let (Some(own), Some(other)) = (state_at(own_states, at), state_at(other_states, at))
        else {
            continue;
        };

        if previous.is_some_and(|previous| previous.leader != own.leader) {
            led_since = at;
            // If Kafka elects by itself, it follows the order of replicas that the last plan has
            // left.
            elected_at = with_tanist
                .interventions
                .last_plan_for(id, at)
                .unwrap_or(at);
        }

        if previous.is_some_and(|previous| previous.leader_epoch != own.leader_epoch) {
            may_pause_until = at.plus(LEADER_CHANGE_PAUSE + metadata_delay(with_tanist.faults, at));
        }

        previous = Some(own);

        // What Tanist cannot have caused gives it neither credit nor blame.
        let may_be_caused = with_tanist.interventions.may_affect(id, at);
        let other = if may_be_caused { other } else { own };

        let span = until.since(at);
        if own.refuses_writes {
            times.with_tanist += span;
            times.allowance += may_pause_until.since(at).min(span);
        }
        if other.refuses_writes {
            times.kafka_alone += span;
        }
        if !own.refuses_writes {
            bad_luck = None;
            continue;
        }

        // An outage keeps its cause until the partition works again.
        let mut faults = with_tanist.faults.iter().filter(|fault| {
            let alone = state_at(other_states, fault.began_at.max(led_since));
            fault.is_recent_at(at, AFTEREFFECTS_MAX)
                && alone.is_some_and(|alone| hits_only_with_tanist(fault, own, alone))
        });

        let is_cured_by_chance = with_tanist.faults.iter().any(|fault| {
            fault.is_recent_at(at, Duration::ZERO)
                && hits_only_with_tanist(fault, own, other)
                && is_lucky_election(fault, other, other_states, elected_at)
        });

        if is_cured_by_chance || faults.clone().any(|fault| fault.began_at >= elected_at) {
            bad_luck = Some(Verdict::WorseByLaterFault);
            times.had_later_fault = true;
        } else if faults.any(|fault| was_hidden_at(fault, elected_at)) {
            bad_luck = bad_luck.or(Some(Verdict::WorseByHiddenFault));
        } else if !other.refuses_writes && restarts_isolated_replica(id, with_tanist, at) {
            bad_luck = bad_luck.or(Some(Verdict::WorseByIsolation));
        }

        let is_changed = with_tanist
            .interventions
            .cluster_changed_at
            .is_some_and(|changed_at| changed_at <= at);
        // Kafka elects by itself whatever the throttles are.
        let is_elected_by_kafka = led_since.since(elected_at) > AFTEREFFECTS_MAX;
        match bad_luck {
            _ if other.refuses_writes => {}
            Some(Verdict::WorseByLaterFault) => times.later_fault += span,
            Some(Verdict::WorseByIsolation) => times.isolation += span,
            Some(_) => times.hidden_fault += span,
            None if is_changed => times.after_person += span,
            None if own.waits_for_throttled_replica => times.throttle += span,
            None if own.has_throttled_follower
                && (is_elected_by_kafka
                    || with_tanist.interventions.has_missed_throttle(id, at)) =>
            {
                times.throttle += span
            }
            None if span < LEADER_CHANGE_PAUSE => {}
            None => times
                .unexplained
                .push(describe_refusal(at, span, own, other)),
        }
    }

    times
}

fn describe_refusal(
    at: Timestamp,
    span: Duration,
    with_tanist: PartitionService,
    kafka_alone: PartitionService,
) -> String {
    let [own, other] = [with_tanist, kafka_alone].map(|service| match service.leader {
        Some(leader) => leader.to_string(),
        None => "no leader".to_owned(),
    });

    format!(
        "{span:?} from {:?} under {own} (Kafka alone: {other})",
        at.since(Timestamp(0))
    )
}

/// Returns whether Kafka alone has happened to elect a leader that ends the effect of this fault.
fn is_lucky_election(
    fault: &BrokerFault,
    kafka_alone: PartitionService,
    states: &[(Timestamp, PartitionService)],
    elected_at: Timestamp,
) -> bool {
    let leader = kafka_alone.leader;
    let is_lucky = match fault.kind {
        // A broker that cannot fetch does no harm once it leads.
        FaultKind::FetchFreeze => true,
        // A later fault cuts off the substitute, and the original leader returns.
        FaultKind::ReplicationFreeze(_) => {
            let original = states.first().and_then(|(_, first)| first.leader);
            fault.began_at >= elected_at && leader == original
        }
        _ => false,
    };

    is_lucky && state_at(states, fault.began_at).is_some_and(|then| then.leader != leader)
}

fn state_at(states: &[(Timestamp, PartitionService)], at: Timestamp) -> Option<PartitionService> {
    let known = states.partition_point(|(since, _)| *since <= at);
    states
        .get(known.checked_sub(1)?)
        .map(|(_, service)| *service)
}

/// Returns whether a fault stops a partition only because it has another leader than with Kafka
/// alone.
fn hits_only_with_tanist(
    fault: &BrokerFault,
    with_tanist: PartitionService,
    kafka_alone: PartitionService,
) -> bool {
    // A broker that cannot fetch does no harm to the partitions that it leads.
    let leads_in = if fault.kind == FaultKind::FetchFreeze {
        kafka_alone
    } else {
        with_tanist
    };
    with_tanist.leader != kafka_alone.leader && leads_in.leader == Some(fault.broker)
}

/// Returns whether a broker had this fault when it was elected, and Tanist could not know it: only
/// the traffic of a leader shows it, or the time in which Tanist must find it had not passed.
fn was_hidden_at(fault: &BrokerFault, elected_at: Timestamp) -> bool {
    let was_reported = fault.reported_at.is_some_and(|at| at <= elected_at);
    let was_overdue = finding_deadlines(fault.kind).iter().any(|deadline| {
        deadline.kinds.iter().all(|kind| kind.needs_failover())
            && elected_at.since(fault.began_at) > deadline.within
    });

    fault.is_recent_at(elected_at, Duration::ZERO) && !was_reported && !was_overdue
}

/// Returns whether the hang of an isolated broker with a replica of this partition has just ended.
fn restarts_isolated_replica(id: &PartitionId, run: Experience<'_>, at: Timestamp) -> bool {
    let Some(isolations) = run.interventions.isolations.get(id) else {
        return false;
    };

    let mut just_ended = run.faults.iter().filter(|fault| {
        fault.ended_at.is_some_and(|ended_at| ended_at <= at)
            && fault.is_recent_at(at, AFTEREFFECTS_MAX)
    });
    just_ended.any(|fault| {
        isolations.iter().any(|(broker, isolated_at)| {
            *broker == fault.broker && fault.is_recent_at(*isolated_at, Duration::ZERO)
        })
    })
}

fn metadata_delay(faults: &[BrokerFault], at: Timestamp) -> Duration {
    let delays = faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::MetadataDelay(delay) if fault.is_recent_at(at, delay) => Some(delay),
        _ => None,
    });
    delays.max().unwrap_or_default()
}
