//! Changes that people request in some of the random simulations, often with a fault while Kafka
//! moves data.
//!
//! They use their own stream of random numbers, so that the other episodes of a seed stay the same.

use std::time::Duration;

use crate::scenario::{ChangeAction, Command, ExternalChange, OperatorAction};
use crate::sim_rng::SimRng;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::basics::time::truncate_to_ms;
use tanist_model::change::request::BalanceGoal;

use super::RandomWorld;
use super::episodes::{Episode, kafka_fault, node_fault};

const CHANGES_PERMILLE: u64 = 400;

/// acks=all records per second for each partition. With `MANY_WRITES`, there is so much data that
/// Tanist throttles the reassignments, but the simulation takes several times as long.
const WRITES: u32 = 20;
const MANY_WRITES: u32 = 2_000;
const MANY_WRITES_PERMILLE: u64 = 100;

/// In simulations with few writes, another tool throttles replication to this rate, so that
/// reassignments still take some seconds.
const THROTTLE_BYTES_PER_S: u64 = 100_000;

/// Time from one request to the next.
const REQUEST_GAP: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// How long people think before they approve a change.
const APPROVAL_TIME: (Duration, Duration) = (Duration::from_millis(300), Duration::from_secs(10));

/// How long after a change's approval a fault or a further request interrupts it. Most
/// reassignments are not complete by then.
const INTERRUPTED_AFTER: (Duration, Duration) = (Duration::ZERO, Duration::from_secs(6));
const INTERRUPTION: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));

/// How long a broker is demoted. Many faults begin or end within this time.
pub(super) const DEMOTION: Duration = Duration::from_secs(45);

const FAULT_PERMILLE: u64 = 600;
const FOLLOW_UP_PERMILLE: u64 = 400;

/// Returns how many records producers write per second.
pub(super) fn draw_writes(seed: u64) -> u32 {
    let mut rng = SimRng::for_purpose(seed, "written data");
    if has_changes(seed) && rng.true_with_permille(MANY_WRITES_PERMILLE) {
        MANY_WRITES
    } else {
        WRITES
    }
}

fn has_changes(seed: u64) -> bool {
    SimRng::for_purpose(seed, "whether people request changes").true_with_permille(CHANGES_PERMILLE)
}

pub(super) fn draw_changes(plan: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "changes");
    let mut episodes = Vec::new();
    let mut drained = None;
    if !has_changes(plan.seed) {
        return episodes;
    }

    if draw_writes(plan.seed) == WRITES {
        let throttle = |limit| Command::ExternalChange(ExternalChange::Throttle(limit));
        let begin = throttle(Some(THROTTLE_BYTES_PER_S));
        episodes.push(Episode {
            at: Duration::ZERO,
            begin,
            end: Some((plan.span, vec![throttle(None)])),
        });
    }

    let mut at = Duration::ZERO;
    loop {
        at = at.saturating_add(truncate_to_ms(rng.duration_in(REQUEST_GAP)));
        let approved_at = at.saturating_add(truncate_to_ms(rng.duration_in(APPROVAL_TIME)));
        if plan.span <= approved_at {
            return episodes;
        }

        let request = draw_request(&mut rng, plan, &mut drained);
        episodes.push(pair(
            &mut rng,
            at,
            approved_at,
            [request, ChangeAction::Approve],
        ));
        if rng.true_with_permille(FAULT_PERMILLE)
            && let Some((begin, lasts)) = draw_interruption(&mut rng, plan, approved_at)
        {
            let hits_kafka = rng.true_with_permille(600);
            episodes.push(if hits_kafka {
                kafka_fault(&mut rng, plan, begin, lasts)
            } else {
                node_fault(&mut rng, begin, lasts)
            });
        }

        if rng.true_with_permille(FOLLOW_UP_PERMILLE)
            && let Some((begin, lasts)) = draw_interruption(&mut rng, plan, approved_at)
        {
            let actions = match rng.below(4) {
                0 | 1 => [ChangeAction::Pause, ChangeAction::Resume],
                2 => [ChangeAction::Undo, ChangeAction::Approve],
                _ => [ChangeAction::Reject, ChangeAction::Reject],
            };
            episodes.push(pair(&mut rng, begin, begin.saturating_add(lasts), actions));
        }
    }
}

/// Returns the start and the length of a fault or request that interrupts a change soon after its
/// approval. `None` if it would start after the run's time for faults.
fn draw_interruption(
    rng: &mut SimRng,
    plan: &RandomWorld,
    approved_at: Duration,
) -> Option<(Duration, Duration)> {
    let begin = approved_at.saturating_add(truncate_to_ms(rng.duration_in(INTERRUPTED_AFTER)));
    let lasts = truncate_to_ms(rng.duration_in(INTERRUPTION)).min(plan.span.saturating_sub(begin));
    (!lasts.is_zero()).then_some((begin, lasts))
}

/// Returns an episode with two requests of a person: the first at `at`, and the second at
/// `ends_at`.
fn pair(rng: &mut SimRng, at: Duration, ends_at: Duration, actions: [ChangeAction; 2]) -> Episode {
    let via = NodeId(rng.below(3).saturating_add(1));
    let [begin, end] = actions.map(|action| Command::Operator {
        by: "alice".to_owned(),
        via,
        action: OperatorAction::Change(action),
    });
    Episode {
        at,
        begin,
        end: Some((ends_at.saturating_sub(at), vec![end])),
    }
}

fn draw_request(
    rng: &mut SimRng,
    plan: &RandomWorld,
    drained: &mut Option<BrokerId>,
) -> ChangeAction {
    let cluster = plan.cluster();
    let broker = cluster.choose_broker(rng);
    let topic = cluster.choose_topic(rng);
    let more = rng.number_in(1..=4);

    match rng.number_in(1..=10) {
        1..=3 => {
            *drained = Some(broker);
            ChangeAction::Drain(broker)
        }
        4 | 5 => ChangeAction::Return(drained.take().unwrap_or(broker)),
        6 if more > 2 => ChangeAction::Demote(broker, Some(DEMOTION)),
        6 => ChangeAction::Balance(BalanceGoal::Leaders),
        7 => ChangeAction::Balance(BalanceGoal::Replicas),
        8 => ChangeAction::Replicas(topic.choice(), more.min(cluster.brokers)),
        9 => ChangeAction::Partitions(topic.choice(), topic.partitions.saturating_add(more.into())),
        _ => ChangeAction::MinIsr(topic.choice(), more.min(3)),
    }
}
