//! Plays a cluster that no test machine can run, and prints its table for BENCHMARKS.md. A release
//! build needs some minutes. `make bench-sim` runs it.

use std::error::Error;
use std::time::Duration;

use tanist_sim::kafka::fault::Listener;
use tanist_sim::kafka::protocol::Acks;
use tanist_sim::scenario::{Command, commands_of};
use tanist_sim::world::World;

const CLUSTER: &str = "\
world brokers=100

topic busy partitions=25 count=800 writes=10

topic idle partitions=25 count=7200
";

/// A node reads everything twice after its start.
const SETTLE_TIME: Duration = Duration::from_secs(40);
/// The rarest readings come once in this time.
const WATCH_SECONDS: u32 = 60;
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let Some(Command::World(settings)) = commands_of(CLUSTER)?.pop() else {
        return Err("the cluster has no world".into());
    };
    let mut world = World::new(&settings.world_setup());
    run(&mut world, SETTLE_TIME)?;

    println!("| measurement | result |\n| --- | ---: |");
    print_reading_work(&mut world)?;
    print_failover(&mut world)
}

fn print_reading_work(world: &mut World) -> Result<(), Box<dyn Error>> {
    let before = world.kafka().reading_work();
    run(world, Duration::from_secs(WATCH_SECONDS.into()))?;
    let mut permille: Vec<u128> = std::iter::zip(before, world.kafka().reading_work())
        .map(|(before, after)| {
            ((after - before) / WATCH_SECONDS)
                .as_micros()
                .div_ceil(1_000)
        })
        .collect();
    permille.sort_unstable();

    for (broker, load) in [
        ("median", permille.get(permille.len() / 2)),
        ("busiest", permille.last()),
    ] {
        let load = load.ok_or("the cluster has no brokers")?;
        println!(
            "| readings on the {broker} broker, in one minute | {}.{} % of a core |",
            load / 10,
            load % 10
        );
    }
    Ok(())
}

fn print_failover(world: &mut World) -> Result<(), Box<dyn Error>> {
    let killed_at = world.now();
    world.inflict(&"kill b1".parse()?)?;

    let mut print_time_until =
        |event: &str, has_happened: fn(&World) -> bool| -> Result<(), Box<dyn Error>> {
            while !has_happened(world) {
                if world.now().since(killed_at) > RECOVERY_TIME_MAX {
                    return Err(format!("waited in vain until {event}").into());
                }
                run(world, Duration::from_millis(10))?;
            }
            println!(
                "| from a crash until {event} | {} ms |",
                world.now().since(killed_at).as_millis()
            );
            Ok(())
        };

    print_time_until("Tanist sends its first request", |world| {
        world.statistics().change_requests > 0
    })?;
    print_time_until("all busy partitions accept writes", |world| {
        let truth = world.kafka().truth();
        truth.partitions().all(|id| {
            !truth.is_written(id) || truth.accepts_writes(id, Acks::All, Listener::Clients)
        })
    })?;
    print_time_until("all partitions do", |world| {
        let truth = world.kafka().truth();
        truth
            .partitions()
            .all(|id| truth.accepts_writes(id, Acks::All, Listener::Clients))
    })
}

fn run(world: &mut World, span: Duration) -> Result<(), String> {
    world
        .run_for(span)
        .map_err(|violation| violation.to_string())
}
