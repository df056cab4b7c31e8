//! Makes a small random world behave like a large cluster that is in use: with small thresholds,
//! topics that come and go, and traffic that moves between partitions.
//!
//! Each uses its own stream of random numbers, so that the other choices for a seed stay the same.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::RandomWorld;
use super::episodes::Episode;
use crate::kafka::spec::{Traffic, WriteRate};
use crate::scenario::{Command, ExternalChange, Thresholds, TopicSettings};
use crate::sim_rng::SimRng;
use tanist_model::basics::time::truncate_to_ms;

const SMALL_THRESHOLDS_PERMILLE: u64 = 400;

/// In a world with small thresholds, the chance that each single threshold is small. So small and
/// usual thresholds occur together.
const EACH_THRESHOLD_PERMILLE: u64 = 600;

const NEW_TOPICS_PERMILLE: u64 = 300;

/// The time between two new topics. It is short enough for some to appear between the crash of a
/// broker and its fence.
const NEW_TOPIC_GAP: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
const NEW_TOPIC_LASTS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(90));

const MOVING_TRAFFIC_PERMILLE: u64 = 300;
const TRAFFIC_MOVE_GAP: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(150));

/// How long a topic's traffic stays on a few partitions. The range goes from less than one interval
/// between regular readings of the log end offsets to many.
const TRAFFIC_MOVE_LASTS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// What clients write to a new topic, or to one that was idle.
const NEW_WRITES: WriteRate = WriteRate {
    acks_all_per_s: 20,
    acks_one_per_s: 0,
};

/// Draws Tanist's size thresholds, such as the partitions per request. Some seeds get small ones,
/// because a world has at most 48 partitions, and mostly about 20.
pub(super) fn draw_thresholds(seed: u64) -> Thresholds {
    let mut rng = SimRng::for_purpose(seed, "thresholds");
    let usual = Thresholds::default();
    if !rng.true_with_permille(SMALL_THRESHOLDS_PERMILLE) {
        return usual;
    }

    Thresholds {
        partitions_per_page: maybe_small(&mut rng, 3..=12, usual.partitions_per_page),
        idle_replicas_per_round: maybe_small(&mut rng, 1..=6, usual.idle_replicas_per_round),
        partitions_per_request: maybe_small(&mut rng, 2..=8, usual.partitions_per_request),
        partitions_per_batch: maybe_small(&mut rng, 1..=4, usual.partitions_per_batch),
        epochs_per_second: maybe_small(&mut rng, 3..=12, usual.epochs_per_second),
    }
}

fn maybe_small<T: From<u16>>(rng: &mut SimRng, small: RangeInclusive<u16>, usual: T) -> T {
    if rng.true_with_permille(EACH_THRESHOLD_PERMILLE) {
        rng.number_in(small).into()
    } else {
        usual
    }
}

/// Returns episodes that each create a topic and later delete it. A topic stays if the run's time
/// for faults ends first.
pub(super) fn draw_new_topics(world: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(world.seed, "new topics");
    let mut episodes = Vec::new();
    if !rng.true_with_permille(NEW_TOPICS_PERMILLE) {
        return episodes;
    }

    let brokers = world.cluster().brokers;
    let mut at = Duration::ZERO;
    loop {
        at += truncate_to_ms(rng.duration_in(NEW_TOPIC_GAP));
        if at >= world.span {
            return episodes;
        }

        let mut topic = TopicSettings {
            name: format!("refunds{}", episodes.len() + 1),
            partitions: rng.number_in(1..=4).into(),
            replication: rng.number_in(2..=3).min(brokers),
            ..TopicSettings::default()
        };
        topic.min_isr = Some(topic.replication - 1);
        if rng.true_with_permille(500) {
            topic.traffic.rate = NEW_WRITES;
        }

        let lasts = truncate_to_ms(rng.duration_in(NEW_TOPIC_LASTS));
        let deletion = Command::ExternalChange(ExternalChange::Delete(topic.choice()));
        episodes.push(Episode {
            at,
            begin: Command::ExternalChange(ExternalChange::Create(topic)),
            end: (at + lasts < world.span).then(|| (lasts, vec![deletion])),
        });
    }
}

/// Returns episodes in which all records of a topic go to one or two partitions, as after a change
/// of the records' key.
pub(super) fn draw_moving_traffic(world: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(world.seed, "moving traffic");
    let mut episodes = Vec::new();
    if !rng.true_with_permille(MOVING_TRAFFIC_PERMILLE) {
        return episodes;
    }

    let cluster = world.cluster();
    let mut at = Duration::ZERO;
    loop {
        at += truncate_to_ms(rng.duration_in(TRAFFIC_MOVE_GAP));
        let lasts = truncate_to_ms(rng.duration_in(TRAFFIC_MOVE_LASTS));
        if at + lasts >= world.span {
            return episodes;
        }

        let topic = cluster.choose_topic(&mut rng);
        let moved = traffic_on(rng.number_in(1..=2).into(), &topic);
        let set_traffic = |traffic| Command::Traffic(Some(topic.choice()), traffic);
        episodes.push(Episode {
            at,
            begin: set_traffic(moved),
            end: Some((lasts, vec![set_traffic(topic.traffic)])),
        });
        at += lasts;
    }
}

/// Returns the traffic of a topic if all its records go to this many partitions. An idle topic gets
/// some traffic too.
fn traffic_on(partitions: u32, topic: &TopicSettings) -> Traffic {
    let usual = topic.traffic;
    let partitions = partitions.min(topic.partitions);
    let factor = usual.busy.unwrap_or(topic.partitions).div_ceil(partitions);

    let rate = if usual.rate == WriteRate::default() {
        NEW_WRITES
    } else {
        WriteRate {
            acks_all_per_s: usual.rate.acks_all_per_s * factor,
            acks_one_per_s: usual.rate.acks_one_per_s * factor,
        }
    };
    Traffic {
        rate,
        busy: Some(partitions),
        ..usual
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::injected_bug::InjectedBug;

    #[test]
    fn about_a_third_of_the_worlds_has_each_draw() {
        let mut counts = [0; 3];
        for seed in 1..=100 {
            let world = RandomWorld {
                seed,
                span: Duration::from_mins(10),
                bug: InjectedBug::None,
            };
            let commands = world.commands(&world.episodes());

            counts[0] += u32::from(world.settings().thresholds != Thresholds::default());
            counts[1] += u32::from(commands.iter().any(|command| {
                matches!(command, Command::ExternalChange(ExternalChange::Create(_)))
            }));
            counts[2] += u32::from(
                commands
                    .iter()
                    .any(|command| matches!(command, Command::Traffic(..))),
            );
        }

        assert!(
            counts.iter().all(|count| (15..55).contains(count)),
            "{counts:?}"
        );
    }
}
