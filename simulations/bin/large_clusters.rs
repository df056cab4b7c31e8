//! Plays clusters that no test machine can run, and prints a table for BENCHMARKS.md. The argument
//! names the table: `hundred-brokers` or `in-use`. A release build needs some minutes for each.
//! `make bench-sim` runs both.

use std::error::Error;
use std::time::Duration;

use tanist_kafka_operations::read_cost::{self, ClusterSize};
use tanist_model::basics::time::Timestamp;
use tanist_sim::kafka::fault::Listener;
use tanist_sim::kafka::protocol::Acks;
use tanist_sim::scenario::{Command, CommandParser, Player, commands_of};
use tanist_sim::world::World;

const HUNDRED_BROKERS: &str = "\
world brokers=100

topic busy partitions=25 count=800 writes=10

topic idle partitions=25 count=7200
";

const IDLE: &str = "world brokers=12\n\ntopic quiet partitions=25 count=1200\n";
const IN_USE: &str =
    "world brokers=12\n\ntopic quiet partitions=25 count=1200 writes=1 bursts=1s/40s\n";
const IN_USE_SIZE: ClusterSize = ClusterSize {
    brokers: 12,
    topics: 1_200,
    partitions: 30_000,
    replicas: 90_000,
};

/// In a cluster in use, a topic is created and another one deleted this often.
const TOPIC_INTERVAL: Duration = Duration::from_secs(4);
/// A node reads everything twice after its start, and needs a minute to see all idle partitions.
const SETTLE_TIME: Duration = Duration::from_secs(100);
/// The rarest readings come once in this time.
const WATCH_SECONDS: u32 = 120;
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(30);
const STEADY_WRITES_WORK: &str = "all partitions with steady writes accept them";

type Outcome<T> = Result<T, Box<dyn Error>>;
type Condition = fn(&World) -> bool;

/// What was measured, and the result.
type Figure = (String, String);

fn main() -> Outcome<()> {
    match std::env::args().nth(1).as_deref() {
        Some("hundred-brokers") => {
            println!("| measurement | result |\n| --- | ---: |");
            for (what, result) in Simulation::start(HUNDRED_BROKERS, false)?.measure()? {
                println!("| {what} | {result} |");
            }
        }
        Some("in-use") => {
            let in_use = Simulation::start(IN_USE, true)?.measure()?;
            let idle = Simulation::start(IDLE, false)?.measure()?;
            println!("| measurement | idle | in use |\n| --- | ---: | ---: |");
            for ((what, idle), (_, in_use)) in std::iter::zip(idle, in_use) {
                // Neither cluster has such partitions.
                if !what.ends_with(STEADY_WRITES_WORK) {
                    println!("| {what} | {idle} | {in_use} |");
                }
            }

            let estimate = read_cost::estimate(IN_USE_SIZE);
            println!(
                "| the estimate of `tanist doctor` for the average broker | {} | {} |",
                share_of_core(estimate.idle_permille.into()),
                share_of_core(estimate.busy_permille.into())
            );
        }
        _ => return Err("name the table: hundred-brokers or in-use".into()),
    }
    Ok(())
}

struct Simulation {
    player: Player,
    parser: CommandParser,
    has_passing_topics: bool,
    created_topics: u32,
}

impl Simulation {
    fn start(cluster: &str, has_passing_topics: bool) -> Outcome<Self> {
        let commands = commands_of(cluster)?;
        let [world @ Command::World(settings)] = commands.as_slice() else {
            return Err("a cluster must consist of `world` and its topics".into());
        };

        let mut simulation = Self {
            player: Player::default(),
            parser: CommandParser::for_world(settings),
            has_passing_topics,
            created_topics: 0,
        };
        simulation.run_command(world)?;
        Ok(simulation)
    }

    fn measure(mut self) -> Outcome<Vec<Figure>> {
        self.run(SETTLE_TIME)?;
        let mut figures = self.reading_work()?;
        figures.extend(self.failover()?);
        Ok(figures)
    }

    fn reading_work(&mut self) -> Outcome<Vec<Figure>> {
        let before = self.world()?.kafka().reading_work();
        self.run(Duration::from_secs(WATCH_SECONDS.into()))?;
        let after = self.world()?.kafka().reading_work();
        let permille: Vec<u128> = std::iter::zip(before, after)
            .map(|(before, after)| ((after - before) / WATCH_SECONDS).as_micros() / 1_000)
            .collect();

        let average = permille.iter().sum::<u128>() / u128::try_from(permille.len())?;
        let busiest = permille.into_iter().max().unwrap_or_default();
        Ok([("average", average), ("busiest", busiest)]
            .map(|(broker, load)| {
                (
                    format!("readings on the {broker} broker"),
                    share_of_core(load),
                )
            })
            .into())
    }

    fn failover(&mut self) -> Outcome<Vec<Figure>> {
        let killed_at = self.world()?.now();
        self.play("kill b1")?;

        let events: [(&str, Condition); 3] = [
            ("Tanist sends its first request", |world| {
                world.statistics().change_requests > 0
            }),
            (STEADY_WRITES_WORK, |world| {
                let truth = world.kafka().truth();
                truth.partitions().all(|id| {
                    !truth.is_written(id) || truth.accepts_writes(id, Acks::All, Listener::Clients)
                })
            }),
            ("all partitions accept writes", |world| {
                let truth = world.kafka().truth();
                truth
                    .partitions()
                    .all(|id| truth.accepts_writes(id, Acks::All, Listener::Clients))
            }),
        ];

        let mut figures = Vec::new();
        for (event, has_happened) in events {
            while !has_happened(self.world()?) {
                if self.world()?.now().since(killed_at) > RECOVERY_TIME_MAX {
                    return Err(format!("waited in vain until {event}").into());
                }
                self.run(Duration::from_millis(10))?;
            }
            let took = self.world()?.now().since(killed_at);
            figures.push((
                format!("from a crash until {event}"),
                format!("{} ms", took.as_millis()),
            ));
        }
        Ok(figures)
    }

    /// Lets about this much time pass, and creates and deletes the topics that are due.
    fn run(&mut self, span: Duration) -> Outcome<()> {
        let end = self.world()?.now().plus(span);
        while self.world()?.now() < end {
            let now = self.world()?.now();
            let next_topic_at = Timestamp(0).plus(TOPIC_INTERVAL * self.created_topics);
            if self.has_passing_topics && now >= next_topic_at {
                self.replace_topic()?;
            } else {
                self.run_command(&Command::Run(
                    end.since(now).min(Duration::from_millis(100)),
                ))?;
            }
        }
        Ok(())
    }

    fn replace_topic(&mut self) -> Outcome<()> {
        self.play(&format!(
            "create-topic job-{} partitions=3",
            self.created_topics
        ))?;
        if let Some(oldest) = self.created_topics.checked_sub(10) {
            self.play(&format!("delete-topic job-{oldest}"))?;
        }
        self.created_topics += 1;
        Ok(())
    }

    fn play(&mut self, line: &str) -> Outcome<()> {
        let command = self.parser.read(1, line)?;
        self.run_command(&command)
    }

    fn run_command(&mut self, command: &Command) -> Outcome<()> {
        self.player.run(command);
        match (self.player.violation(), self.player.failures()) {
            (Some(violation), _) => Err(violation.to_string().into()),
            (None, [failure, ..]) => Err(failure.clone().into()),
            (None, []) => Ok(()),
        }
    }

    fn world(&self) -> Outcome<&World> {
        Ok(self.player.world().ok_or("the cluster has no world")?)
    }
}

fn share_of_core(permille: u128) -> String {
    format!("{}.{} % of a core", permille / 10, permille % 10)
}
