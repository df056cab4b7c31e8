//! Simulates the Raft trio in one thread, with a virtual clock, a bad network and disks that lose
//! writes. At most one node may lead in a term, all nodes must apply the same records in the same
//! order, and no committed record may be lost.
//!
//! A failure prints its seed. `CONSENSUS_SEED=n cargo test --test logic
//! invariants_hold_for_the_seed_from_the_environment` repeats it.

mod checks;
mod disk;
mod faults;
mod hostile;
mod random;
mod rejoin;
mod responses;
mod single_peer;
mod world;

use std::time::Duration;

use checks::Violation;
use disk::{Honesty, Torn};
use world::{Chaos, World};

/// Number of seeds that a test tries. Set `CONSENSUS_SEEDS=n` to try more.
fn seeds() -> u64 {
    setting("CONSENSUS_SEEDS").unwrap_or(400)
}

fn setting(name: &str) -> Option<u64> {
    std::env::vars()
        .find(|(key, _)| key == name)
        .and_then(|(_, value)| value.parse().ok())
}

fn run(seed: u64, chaos: Chaos, honesty: Honesty) -> Result<World, Violation> {
    play(World::new(seed, chaos, honesty))
}

fn play(mut world: World) -> Result<World, Violation> {
    world.run_for(Duration::from_secs(20))?;
    world.calm_down()?;
    Ok(world)
}

/// Runs one seed and panics with its number if a check fails or the code panics.
fn must_hold(seed: u64, chaos: Chaos) -> World {
    match std::panic::catch_unwind(|| run(seed, chaos, Honesty::Honest)) {
        Ok(Ok(world)) => world,
        Ok(Err(violation)) => panic!("seed {seed} ({chaos:?}): {violation}"),
        Err(_) => panic!("seed {seed} ({chaos:?}): panic, see the message above"),
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn invariants_hold_under_network_and_disk_faults() {
    let mut committed = 0;
    let mut snapshots = 0;
    let mut torn = Torn::default();
    for seed in 0..seeds() {
        let world = must_hold(seed, Chaos::Full);
        committed += world.checks.committed_records();
        snapshots += world.snapshots_installed_by_leader;
        torn = Torn {
            taken: torn.taken + world.torn().taken,
            refused: torn.refused + world.torn().refused,
        };
    }

    println!("torn writes: {torn:?}");
    // Make sure that the simulations have tested something.
    assert!(
        committed > seeds() * 50,
        "only {committed} records committed in {} seeds",
        seeds()
    );
    assert!(
        torn.taken > seeds() && torn.refused > 0,
        "too few torn writes in {} seeds: {torn:?}",
        seeds()
    );

    assert!(
        snapshots > seeds() / 4,
        "only {snapshots} snapshots sent in {} seeds",
        seeds()
    );
}

#[test]
fn wiped_node_joins_again_under_its_name() {
    let mut replaced = 0;
    for seed in 0..seeds() / 4 {
        replaced += u64::from(must_hold(seed, Chaos::FullWithWipe).rejoin.is_done());
    }
    assert!(
        replaced > seeds() / 5,
        "only {replaced} of {} wiped nodes were replaced",
        seeds() / 4
    );
}

#[test]
fn crashed_leader_is_replaced_within_three_seconds() {
    for seed in 0..200 {
        let mut world = World::new(seed, Chaos::None, Honesty::Honest);
        world
            .run_for(Duration::from_secs(5))
            .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
        let leader = world
            .leading()
            .unwrap_or_else(|| panic!("seed {seed}: no leader after five seconds without faults"));
        world.crash(leader);
        let mut waited = Duration::ZERO;

        while world.leading().is_none() {
            let step = Duration::from_millis(10);
            world
                .run_for(step)
                .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
            waited += step;
            assert!(
                waited < Duration::from_secs(3),
                "seed {seed}: no new leader within three seconds after {leader} crashed"
            );
        }
    }
}

#[test]
fn isolated_leader_steps_down() {
    for seed in 0..50 {
        let mut world = World::new(seed, Chaos::None, Honesty::Honest);
        world
            .run_for(Duration::from_secs(5))
            .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
        let leader = world
            .leading()
            .unwrap_or_else(|| panic!("seed {seed}: no leader"));
        world.cut_off(leader);
        world
            .run_for(Duration::from_millis(1_100))
            .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
        assert_ne!(
            world.leading_by_own_account(leader),
            Some(true),
            "seed {seed}: {leader} still leads although it is isolated"
        );
    }
}

#[test]
fn leader_with_stalled_disk_is_replaced() {
    for seed in 0..50 {
        let mut world = World::new(seed, Chaos::None, Honesty::Honest);
        world
            .run_for(Duration::from_secs(5))
            .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
        let leader = world
            .leading()
            .unwrap_or_else(|| panic!("seed {seed}: no leader"));
        world.stall_disk(leader, Duration::from_secs(5));
        world
            .run_for(Duration::from_secs(3))
            .unwrap_or_else(|v| panic!("seed {seed}: {v}"));
        let newest = world
            .leading_with_quorum()
            .unwrap_or_else(|| panic!("seed {seed}: no leader"));
        assert_ne!(
            newest, leader,
            "seed {seed}: {leader} still leads although its disk has stalled"
        );
    }
}

#[test]
fn equal_seeds_give_equal_traces() {
    let trace = |seed, chaos| {
        play(World::new(seed, chaos, Honesty::Honest).with_trace())
            .unwrap()
            .trace()
    };
    for seed in 0..20 {
        let same_trace = || trace(seed, Chaos::FullWithWipe);
        assert_eq!(
            same_trace(),
            same_trace(),
            "seed {seed} ran differently the second time"
        );
    }

    let traces: std::collections::BTreeSet<_> =
        (0..20).map(|seed| trace(seed, Chaos::Full)).collect();
    assert_eq!(
        traces.len(),
        20,
        "different seeds must give different traces"
    );
}

#[test]
fn disk_that_does_not_sync_is_detected() {
    let detected = (0..100).filter(|seed| {
        let honesty = Honesty::AcknowledgesBeforeSyncing;
        std::panic::catch_unwind(|| run(*seed, Chaos::Full, honesty))
            .is_ok_and(|outcome| outcome.is_err())
    });
    assert!(
        detected.count() > 10,
        "the checks must notice that a crash undoes acknowledged writes"
    );
}

#[test]
fn invariants_hold_for_the_seed_from_the_environment() {
    let seed = setting("CONSENSUS_SEED").unwrap_or(0);
    must_hold(seed, Chaos::Full);
    must_hold(seed, Chaos::FullWithWipe);
}
