//! Tests how much CPU time the brokers of a large cluster spend on Tanist's regular requests.

use std::time::Duration;

use super::run;
use crate::scenario::{Command, commands_of};
use crate::world::World;

/// Returns each broker's CPU time in a second, after the first readings.
fn work_per_second(cluster: &str, seconds: u32) -> Vec<Duration> {
    let Some(Command::World(settings)) = commands_of(cluster).unwrap().pop() else {
        panic!("no world in {cluster}");
    };
    let mut world = World::new(&settings.world_setup());
    run(&mut world, 40);

    let before = world.kafka().reading_work();
    run(&mut world, seconds.into());
    let after = world.kafka().reading_work();

    let work = std::iter::zip(before, after).map(|(before, after)| (after - before) / seconds);
    work.collect()
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn thirty_thousand_idle_partitions_cost_a_tenth_of_a_core() {
    let cluster = "world brokers=2 replication=1\n\ntopic idle partitions=25 count=1200\n";
    let all_brokers: Duration = work_per_second(cluster, 120).into_iter().sum();
    println!("all brokers work {all_brokers:?} in a second");
    assert!(!all_brokers.is_zero() && all_brokers < Duration::from_millis(100));
}
