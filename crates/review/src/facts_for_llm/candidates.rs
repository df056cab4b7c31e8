//! Tells the language model who could lead, who was chosen, and whom Kafka would choose.
//!
//! The ISR and the lag come from the snapshot and not from the scores, so that the model can notice
//! a mistake of the scorer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::lists::{BROKERS_NAMED_MAX, broker_list, records_per_s};
use tanist_failover::score::{ReplicaEnds, noise_records};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::plan::{
    CandidateResult, FailedRack, Ineligible, LeaderChoice, LogEndOffsetsAge, Plan, Promotion,
};
use tanist_model::failover::snapshot::{BrokerLoad, Snapshot};
use tanist_text::render::formatting::{bytes_text, count_text, duration_text};
use tanist_text::render::sentences;

/// How many groups of partitions the model sees, and how many candidates in each.
const GROUPS_MAX: usize = 10;
const CANDIDATES_MAX: usize = 4;

/// Partitions with the same candidates and the same choice. Displays as one statement.
struct Group {
    partitions: usize,
    chosen: Option<BrokerId>,
    kafka_choice: Option<BrokerId>,
    /// The candidates for leader, beginning with the one that the plan has chosen.
    candidates: Vec<CandidateFacts>,
}

#[derive(Clone)]
struct CandidateFacts {
    broker: BrokerId,
    replica: ReplicaState,
    rack: RackRelation,
    /// `None` if it is not known.
    partitions_led: Option<u32>,
    has_outage: bool,
    /// How many outages it has had in 24 h, and how long ago the last one began. `None` without any.
    earlier_outages: Option<(usize, Duration)>,
    /// Its score, or why it is not eligible. A failback has no such result.
    result: Option<String>,
}

/// How complete a replica is, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaState {
    /// In the ISR, and this many records behind the longest surviving log.
    Behind(u64),
    LagUnknown,
    NotInSync,
}

#[derive(Clone, Copy)]
enum RackRelation {
    SameAs(BrokerId),
    Other,
    Unknown,
    NoFailedBroker,
}

/// Describes the plan's choices of leaders to the model. The groups of partitions whose new leader
/// is furthest behind get one statement each, and all other groups share one. So a bad choice
/// cannot hide behind many good ones.
pub fn about_candidates(plan: &Plan, snapshot: &Snapshot) -> Vec<String> {
    let mut choices = [plan.choices.as_slice(), &plan.next_leaders].concat();

    // Leave out the partitions that keep their leader. The plan of a failback lists those too.
    let partitions = &snapshot.metadata.partitions;
    for choice in choices.iter_mut().filter(|choice| choice.chosen.is_some()) {
        choice.partitions = choice
            .partitions
            .iter()
            .filter(|id| {
                partitions
                    .get(id)
                    .is_none_or(|known| known.leader != choice.chosen)
            })
            .collect();
    }
    choices.retain(|choice| !choice.partitions.is_empty());

    choices.sort_by_cached_key(|choice| {
        let replica = match choice.chosen {
            Some(chosen) => worst_replica(chosen, choice, snapshot),
            None => ReplicaState::NotInSync,
        };
        Reverse((replica, choice.partitions.len()))
    });
    let (shown, others) = choices.split_at(choices.len().min(GROUPS_MAX));

    let mut statements: Vec<String> = shown
        .iter()
        .map(|choice| group(choice, plan, snapshot).to_string())
        .collect();

    let leaders: BTreeSet<BrokerId> = others.iter().filter_map(|choice| choice.chosen).collect();
    if !leaders.is_empty() {
        let moved = others.iter().filter(|choice| choice.chosen.is_some());
        let partitions: usize = moved.map(|choice| choice.partitions.len()).sum();
        statements.push(format!(
            "For {}, the plan chooses {}. None of them is further behind than the choices above.",
            count_text(partitions, "more partition"),
            broker_list(&leaders)
        ));
    }

    for age in [LogEndOffsetsAge::Fresh, LogEndOffsetsAge::Old] {
        statements.extend(about_noise(age, shown, snapshot));
    }
    statements
}

/// Names the working brokers that a planned move takes leadership from, with their load.
pub(crate) fn about_present_leaders(
    leaders: &BTreeSet<BrokerId>,
    loads: &BTreeMap<BrokerId, BrokerLoad>,
) -> Option<String> {
    let all: u32 = loads.values().map(|load| load.partitions_led).sum();
    let load_of = |broker: &BrokerId| {
        let load = loads.get(broker)?;
        let traffic = load
            .bytes_in_per_sec
            .map(|bytes| format!(" with {}/s", bytes_text(bytes)));
        Some(format!(
            "{broker} leads {} of the cluster's {}{}.",
            load.partitions_led,
            count_text(all, "partition"),
            traffic.unwrap_or_default()
        ))
    };

    let named: Vec<String> = leaders
        .iter()
        .take(BROKERS_NAMED_MAX)
        .filter_map(load_of)
        .collect();
    (!leaders.is_empty()).then(|| {
        format!(
            "Leadership leaves {}. {}",
            broker_list(leaders),
            named.join(" ")
        )
    })
}

/// Returns a statement that tells the model how much apparent lag is only measurement noise. It
/// covers the choices whose log end offsets have the given `age`. Returns `None` if there are no
/// such choices.
fn about_noise(
    age: LogEndOffsetsAge,
    choices: &[LeaderChoice],
    snapshot: &Snapshot,
) -> Option<String> {
    let rates: Vec<u64> = choices
        .iter()
        .filter(|choice| choice.log_end_offsets.unwrap_or(LogEndOffsetsAge::Old) == age)
        .flat_map(|choice| choice.partitions.iter())
        .map(|id| records_per_s(id, snapshot))
        .collect();
    let busiest = *rates.iter().max()?;

    let partitions = count_text(rates.len(), "partition");
    Some(match age {
        LogEndOffsetsAge::Fresh => format!(
            "The logs of {partitions} were read together after the failure. Healthy followers differ \
             by up to {} in such a reading.",
            count_text(noise_records(age, busiest), "record")
        ),
        LogEndOffsetsAge::Old => format!(
            "The logs of {partitions} were read up to {0} apart, so the traffic of {0} can look \
             like lag.",
            duration_text(LOG_END_OFFSET_INTERVAL)
        ),
    })
}

fn group(choice: &LeaderChoice, plan: &Plan, snapshot: &Snapshot) -> Group {
    let mut brokers: Vec<BrokerId> = choice.chosen.into_iter().collect();
    let working = choice
        .candidates
        .iter()
        .filter(|candidate| {
            candidate.result != CandidateResult::Ineligible(Ineligible::FailedBroker)
        })
        .map(|candidate| candidate.broker);

    // A failback or an undo has no scored candidates. As the alternatives, show the brokers that
    // are in the ISR of all these partitions.
    let mut in_sync = BTreeSet::new();
    if plan.failed_brokers().next().is_none() {
        let partitions = choice
            .partitions
            .iter()
            .filter_map(|id| snapshot.metadata.partitions.get(&id));
        let isrs = partitions.map(|partition| partition.isr.clone());
        in_sync = isrs.reduce(|one, other| &one & &other).unwrap_or_default();
    }

    for broker in choice
        .kafka_choice
        .into_iter()
        .chain(working)
        .chain(in_sync)
    {
        if !brokers.contains(&broker) && brokers.len() < CANDIDATES_MAX {
            brokers.push(broker);
        }
    }

    let mut candidates = Vec::new();
    for broker in brokers {
        let scored = choice.candidate(broker);
        let outages = snapshot.earlier_outages(broker);
        candidates.push(CandidateFacts {
            broker,
            replica: worst_replica(broker, choice, snapshot),
            rack: rack_relation(broker, plan, snapshot),
            partitions_led: snapshot.loads.get(&broker).map(|load| load.partitions_led),
            has_outage: snapshot.outage(broker).is_some(),
            earlier_outages: outages
                .last()
                .map(|last| (outages.len(), snapshot.taken_at.since(*last))),
            result: scored.map(|candidate| result_text(&candidate.result)),
        });
    }

    Group {
        partitions: choice.partitions.len(),
        chosen: choice.chosen,
        kafka_choice: choice.kafka_choice,
        candidates,
    }
}

fn result_text(result: &CandidateResult) -> String {
    let score = match result {
        CandidateResult::Score(score) => score,
        CandidateResult::Ineligible(why) => {
            return format!("not eligible because {}", sentences::ineligible(*why));
        }
    };

    // Tanist ranks candidates by the facts below before it compares their scores. They tell the
    // model why a candidate with a worse score can win.
    let promotion = match score.promotion {
        Promotion::Prefer => ", preferred by the operators",
        Promotion::Neutral => "",
        Promotion::PreferNot => ", to be avoided according to the operators",
        Promotion::LastResort => ", has failed as a leader and may not be repaired",
    };
    let mut text = format!("score {}{promotion}", score.weighted_permille);
    if score.shares_failed_rack == FailedRack::Failing {
        text.push_str(", several brokers of its rack are failing");
    }
    if score.is_slow {
        text.push_str(", responds slowly");
    }
    if score.has_failed_recently {
        text.push_str(", has failed recently");
    }
    text
}

fn worst_replica(broker: BrokerId, choice: &LeaderChoice, snapshot: &Snapshot) -> ReplicaState {
    let states = choice
        .partitions
        .iter()
        .map(|id| replica_state(broker, id, choice, snapshot));
    states.max().unwrap_or(ReplicaState::LagUnknown)
}

fn replica_state(
    broker: BrokerId,
    id: PartitionId,
    choice: &LeaderChoice,
    snapshot: &Snapshot,
) -> ReplicaState {
    let Some(partition) = snapshot.metadata.partitions.get(&id) else {
        return ReplicaState::LagUnknown;
    };
    if !partition.isr.contains(&broker) {
        return ReplicaState::NotInSync;
    }

    let age = choice.log_end_offsets.unwrap_or(LogEndOffsetsAge::Old);
    let failed = CandidateResult::Ineligible(Ineligible::FailedBroker);
    let mut own = None;
    let mut others = Vec::new();
    for &replica in &partition.isr {
        let ends = ReplicaEnds {
            broker: replica,
            regular: snapshot.log_end_offsets.get(&id, replica),
            fresh: snapshot.fresh_log_end_offsets.get(&id, replica),
        };
        if replica == broker {
            own = ends.offset(age, partition);
        } else if choice
            .candidate(replica)
            .is_none_or(|other| other.result != failed)
        {
            others.push(ends.offset(age, partition));
        }
    }

    match (own, others.iter().flatten().max()) {
        (Some(own), Some(longest)) => ReplicaState::Behind(longest.saturating_sub(own)),
        (Some(_), None) if others.is_empty() => ReplicaState::Behind(0),
        _ => ReplicaState::LagUnknown,
    }
}

fn rack_relation(broker: BrokerId, plan: &Plan, snapshot: &Snapshot) -> RackRelation {
    let brokers = &snapshot.metadata.brokers;
    let own = brokers.get(&broker).and_then(|known| known.rack.as_ref());

    let mut relation = RackRelation::NoFailedBroker;
    for (failed, _) in plan.failed_brokers() {
        match (
            own,
            brokers.get(&failed).and_then(|known| known.rack.as_ref()),
        ) {
            (Some(own), Some(other)) if own == other => return RackRelation::SameAs(failed),
            (Some(_), Some(_)) => relation = RackRelation::Other,
            _ => return RackRelation::Unknown,
        }
    }
    relation
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "For {}, ", count_text(self.partitions, "partition"))?;
        match self.chosen {
            Some(chosen) => write!(f, "the plan chooses {chosen}")?,
            None => write!(f, "the plan finds no new leader")?,
        }
        match self.kafka_choice {
            Some(choice) => write!(f, "; Kafka's first choice is {choice}.")?,
            None => write!(f, ".")?,
        }

        for candidate in &self.candidates {
            write!(f, " {candidate}.")?;
        }

        Ok(())
    }
}

impl fmt::Display for CandidateFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.broker)?;
        match self.replica {
            ReplicaState::Behind(0) => write!(f, "in sync, 0 records behind")?,
            ReplicaState::Behind(records) => {
                write!(f, "in sync, up to {} behind", count_text(records, "record"))?
            }
            ReplicaState::LagUnknown => write!(f, "in sync, lag not known")?,
            ReplicaState::NotInSync => write!(f, "not in sync")?,
        }
        match self.rack {
            RackRelation::SameAs(failed) => write!(f, ", in the same rack as {failed}")?,
            RackRelation::Other => write!(f, ", in another rack")?,
            RackRelation::Unknown => write!(f, ", rack not known")?,
            RackRelation::NoFailedBroker => {}
        }

        if let Some(led) = self.partitions_led {
            write!(f, ", leads {}", count_text(led, "partition"))?;
        }
        match self.earlier_outages {
            Some((count, ago)) => write!(
                f,
                ", {} in 24 h (the last {} ago)",
                count_text(count, "earlier outage"),
                duration_text(ago)
            )?,
            None if self.has_outage => write!(f, ", no outage before this one")?,
            None => write!(f, ", no earlier outage")?,
        }
        if let Some(result) = &self.result {
            write!(f, ", {result}")?;
        }
        Ok(())
    }
}
