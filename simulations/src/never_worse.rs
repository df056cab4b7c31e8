//! Check S16: compares what producers experience in a world with Tanist, and in the same world with Kafka alone.
//!
//! It needs no list of mistakes. Each written partition is compared with itself, so a gain on one partition never excuses harm
//! to another. Check S10 covers replicas, because Kafka alone never removes one.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::checks::{AFTEREFFECTS_MAX, BrokerFault};
use crate::kafka::fault::FaultKind;
use crate::outage_meter::{PartitionHistory, PartitionService};
use tanist_model::ids::{BrokerId, PartitionId, Person};
use tanist_model::plan::{Origin, Risk};
use tanist_model::record::{Body, DecisionVerdict, Record};
use tanist_model::ruling::Ruling;
use tanist_model::time::Timestamp;

/// The allowance for each new leader epoch of a partition. A follower that asks its leader too early waits for this long
/// (`replica.fetch.backoff.ms`). While brokers apply metadata late, their delay is added.
const LEADER_CHANGE_PAUSE: Duration = Duration::from_secs(1);

/// Smaller differences are not clear. The two runs draw other random numbers, so a broker is fenced or started some seconds
/// sooner or later.
const CLEAR_DIFFERENCE: Duration = Duration::from_secs(5);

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
    pub(crate) lost_acks_one: u64,
}

/// What people have had Tanist do. The run with Kafka alone has nothing like it.
#[derive(Debug, Default)]
pub(crate) struct Interventions {
    /// When a person first changed the cluster, or approved a step that cannot be undone. From then on, the two runs have
    /// different clusters.
    cluster_changed_at: Option<Timestamp>,
    has_approved_failover: bool,
}

impl Interventions {
    pub(crate) fn note(&mut self, record: &Record, now: Timestamp) {
        let Body::Decided(decision) = &record.body else { return };
        let (DecisionVerdict::Act { .. }, Some(plan)) = (&decision.verdict, &decision.plan) else { return };

        let is_approved = matches!(decision.ruling, Some(Ruling::NeedsApproval { .. }));
        let is_requested = matches!(&plan.origin, Origin::Change { by, .. } if *by != Person::tanist());
        if is_requested || is_approved && plan.risk > Risk::Reversible {
            self.cluster_changed_at.get_or_insert(now);
        }
        self.has_approved_failover |= is_approved && matches!(plan.origin, Origin::Finding { .. });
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
    /// Worse only after a person has changed the cluster.
    WorseAfterPerson,
    /// The check fails.
    Worse,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Judgement {
    pub verdict: Verdict,
    /// Why the verdict is [`Verdict::Worse`].
    pub harm: Option<String>,
    /// For how long all written partitions together have refused writes.
    pub refused_with_tanist: Duration,
    pub refused_with_kafka_alone: Duration,
    /// The acks=1 records that only the run with Tanist has lost, by whether a person had approved a failover.
    pub acks_one_lost_within_limit: u64,
    pub acks_one_lost_with_approval: u64,
}

/// For how long one partition has refused writes.
#[derive(Debug, Default)]
struct RefusedTimes {
    with_tanist: Duration,
    kafka_alone: Duration,
    allowance: Duration,
    /// The parts of `with_tanist` that are counted apart. Kafka alone accepted writes in these times.
    later_fault: Duration,
    hidden_fault: Duration,
    after_person: Duration,
}

pub(crate) fn judge(with_tanist: Experience<'_>, kafka_alone: Experience<'_>) -> Judgement {
    let mut judgement = Judgement::default();
    for id in with_tanist.history.keys().filter(|id| kafka_alone.history.contains_key(id)) {
        let times = refused_times(id, with_tanist, kafka_alone);
        judgement.refused_with_tanist += times.with_tanist;
        judgement.refused_with_kafka_alone += times.kafka_alone;
        judgement.verdict = judgement.verdict.max(times.verdict());
        if times.verdict() == Verdict::Worse {
            let RefusedTimes { with_tanist, kafka_alone, allowance, .. } = times;
            judgement.harm = Some(format!(
                "p{} refused writes for {with_tanist:?}, and for {kafka_alone:?} with Kafka alone (allowance: {allowance:?})",
                id.number
            ));
        }
    }

    let acks_one = with_tanist.lost_acks_one.saturating_sub(kafka_alone.lost_acks_one);
    if with_tanist.interventions.has_approved_failover {
        judgement.acks_one_lost_with_approval = acks_one;
    } else if acks_one <= ACKS_ONE_LOSS_MAX {
        judgement.acks_one_lost_within_limit = acks_one;
    } else {
        judgement.harm = Some(format!("{acks_one} more acks=1 records are lost than with Kafka alone"));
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

fn refused_times(id: &PartitionId, with_tanist: Experience<'_>, kafka_alone: Experience<'_>) -> RefusedTimes {
    let [own_states, other_states] =
        [with_tanist, kafka_alone].map(|run| run.history.get(id).map(Vec::as_slice).unwrap_or_default());
    let mut moments: BTreeSet<Timestamp> = own_states.iter().chain(other_states).map(|(at, _)| *at).collect();
    moments.insert(with_tanist.ended_at);

    let mut times = RefusedTimes::default();
    let mut previous = own_states.first().map(|(_, service)| *service);
    let mut elected_at = Timestamp(0);
    for (&at, &until) in moments.iter().zip(moments.iter().skip(1)) {
        let (Some(own), Some(other)) = (state_at(own_states, at), state_at(other_states, at)) else { continue };
        if previous.is_some_and(|previous| previous.leader != own.leader) {
            elected_at = at;
        }
        if previous.is_some_and(|previous| previous.leader_epoch != own.leader_epoch) {
            times.allowance += LEADER_CHANGE_PAUSE + metadata_delay(with_tanist.faults, at);
        }
        previous = Some(own);

        let span = until.since(at);
        if own.refuses_writes {
            times.with_tanist += span;
        }
        if other.refuses_writes {
            times.kafka_alone += span;
        }
        if !own.refuses_writes || other.refuses_writes {
            continue;
        }

        // A fault is bad luck only if another broker led the partition in the run with Kafka alone.
        let mut faults = faults_of(own.leader, with_tanist.faults, at).filter(|fault| {
            state_at(other_states, fault.began_at.max(elected_at)).is_some_and(|then| then.leader != own.leader)
        });
        if faults.clone().any(|fault| fault.began_at >= elected_at) {
            times.later_fault += span;
        } else if faults.any(|fault| was_hidden_at(fault, elected_at)) {
            times.hidden_fault += span;
        } else if with_tanist.interventions.cluster_changed_at.is_some_and(|changed_at| changed_at <= at) {
            times.after_person += span;
        }
    }
    times
}

fn state_at(states: &[(Timestamp, PartitionService)], at: Timestamp) -> Option<PartitionService> {
    let known = states.partition_point(|(since, _)| *since <= at);
    states.get(known.checked_sub(1)?).map(|(_, service)| *service)
}

/// Returns the faults that can keep a leader from taking writes at this time.
fn faults_of(
    leader: Option<BrokerId>,
    faults: &[BrokerFault],
    at: Timestamp,
) -> impl Iterator<Item = &BrokerFault> + Clone {
    faults.iter().filter(move |fault| Some(fault.broker) == leader && fault.is_recent_at(at, AFTEREFFECTS_MAX))
}

/// Returns whether a broker had this fault when it was elected, and Tanist had not found it yet.
fn was_hidden_at(fault: &BrokerFault, elected_at: Timestamp) -> bool {
    fault.is_recent_at(elected_at, Duration::ZERO)
        && fault.reported_at.is_none_or(|reported_at| reported_at > elected_at)
}

fn metadata_delay(faults: &[BrokerFault], at: Timestamp) -> Duration {
    let delays = faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::MetadataDelay(delay) if fault.is_recent_at(at, delay) => Some(delay),
        _ => None,
    });
    delays.max().unwrap_or_default()
}
