//! A lasting fault, and a second event at a moment when Tanist still deals with the first. Chance
//! alone rarely brings the two together.
//!
//! They use their own stream of random numbers, so that the other episodes of a seed stay the same.

use std::time::Duration;

use super::RandomWorld;
use super::episodes::{Episode, node_fault};
use crate::kafka::fault::{AffectedListeners, Direction, Fault, FaultKind, FaultTarget, Listener};

use crate::scenario::{Command, Moment};
use crate::sim_rng::SimRng;
use tanist_failover::policy::Mode;
use tanist_model::basics::time::truncate_to_ms;

const SECOND_FAULTS_PERMILLE: u64 = 700;
const WHOLE_RACK_PERMILLE: u64 = 200;

/// The kinds of fault to draw from. Those that outlast a failback are listed most often.
const KINDS: [FaultKind; 10] = [
    FaultKind::ReplicationFreeze(Direction::Both),
    FaultKind::ReplicationFreeze(Direction::Both),
    FaultKind::ReplicationFreeze(Direction::Both),
    FaultKind::ClientFreeze(AffectedListeners::Only(Listener::Clients), Direction::Both),
    FaultKind::ClientFreeze(AffectedListeners::All, Direction::Both),
    FaultKind::FetchFreeze,
    FaultKind::DiskFreeze,
    FaultKind::Hang,
    FaultKind::Kill,
    FaultKind::Kill,
];

const FIRST_LASTS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(300));
const SECOND_LASTS: (Duration, Duration) = (Duration::from_millis(400), Duration::from_secs(90));

/// How long after the commit of a plan the second event begins. A plan takes half a second, and a
/// canary partition up to 5 s.
const AFTER_PLAN: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(300),
    Duration::from_secs(2),
];

pub(super) fn draw(world: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(world.seed, "second faults");
    if !rng.true_with_permille(SECOND_FAULTS_PERMILLE) {
        return Vec::new();
    }

    let first = draw_fault(&mut rng, world);
    let first_at = truncate_to_ms(rng.duration_in((Duration::ZERO, world.span / 3)));
    let first_lasts = truncate_to_ms(rng.duration_in(FIRST_LASTS)).min(world.span - first_at);
    let mut episodes = vec![episode(first.clone(), first_at, first_lasts)];

    // A leader that is cut off from its followers looks healthy once it leads nothing. So Tanist
    // starts its failback, with the canary partition, while the fault still lasts.
    let settings = world.settings();
    let looks_healthy_at = if matches!(first.kind, FaultKind::ReplicationFreeze(_)) {
        first_at
    } else {
        first_at + first_lasts
    };
    let failback_at = looks_healthy_at + settings.failback_after;
    let plan_comes_after = match rng.below(3) {
        0 => Some(first_at),
        1 if failback_at < world.span => Some(failback_at),
        _ => None,
    };

    let second_at = match plan_comes_after {
        Some(at) if settings.mode == Mode::Auto => {
            episodes.push(Episode {
                at,
                begin: Command::UntilNext(Moment::Plan),
                end: None,
            });
            at + rng.choose(&AFTER_PLAN).copied().unwrap_or_default()
        }
        _ => first_at + truncate_to_ms(rng.duration_in((Duration::ZERO, first_lasts))),
    };

    let second_lasts = truncate_to_ms(rng.duration_in(SECOND_LASTS));
    let mut second = draw_fault(&mut rng, world);
    if rng.true_with_permille(300) {
        second.targets.clone_from(&first.targets);
    }

    if rng.true_with_permille(200) || !can_have_both(&first, &second) {
        episodes.push(node_fault(&mut rng, second_at, second_lasts));
    } else {
        episodes.push(episode(second, second_at, second_lasts));
    }

    episodes
}

fn draw_fault(rng: &mut SimRng, world: &RandomWorld) -> Fault {
    let cluster = world.cluster();
    let chosen = cluster.choose_broker(rng);
    let hit = if rng.true_with_permille(WHOLE_RACK_PERMILLE) {
        cluster.whole_rack_of(chosen)
    } else {
        vec![chosen]
    };

    Fault {
        kind: rng.choose(&KINDS).copied().unwrap_or(FaultKind::Kill),
        targets: hit.into_iter().map(FaultTarget::Broker).collect(),
    }
}

/// Returns `false` if the end of one fault would end the other too.
fn can_have_both(first: &Fault, second: &Fault) -> bool {
    let both_hit_process = first.kind.needs_live_process() && second.kind.needs_live_process();
    first.targets.is_disjoint(&second.targets)
        || !(both_hit_process || first.kind.overlaps(second.kind))
}

fn episode(fault: Fault, at: Duration, lasts: Duration) -> Episode {
    Episode {
        at,
        begin: Command::Inflict(fault.clone()),
        end: Some((lasts, vec![Command::Heal(fault)])),
    }
}
