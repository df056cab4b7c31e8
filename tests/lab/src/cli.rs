//! The command line of `tanist-lab`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use strum::VariantNames;

use crate::admin::error_chain;
use crate::bench::clients::lag::{self, LagArgs};
use crate::bench::clients::libraries::{self, LibrariesArgs};
use crate::bench::clients::{self, ClientsArgs};
use crate::bench::node::{self, NodeArgs};
use crate::bench::noise::{self, NoiseArgs};
use crate::cluster::Cluster;
use crate::control::{self, ControlServer, Description, Reply, Request};
use crate::demo::{self, DemoArgs};
use crate::differential::real_kafka::{self, DifferentialArgs};
use crate::options::{ClusterOptions, DiskKind, KAFKA_DEFAULT, KafkaTimeouts, KraftMode};
use crate::{BrokerId, Fault, FaultKind, LabError, Listener};

/// Run real Kafka clusters and inject faults, for tests and benchmarks
#[derive(Debug, Parser)]
#[command(name = "tanist-lab", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a Kafka cluster and keep it running until Ctrl-C or `tanist-lab down`
    Up(UpArgs),
    /// Inject a fault into a running cluster, such as "kill b1" or "client-freeze b1 from tanist2"
    Fault {
        /// Folder of the cluster
        dir: PathBuf,
        /// Fault to inject
        #[arg(
            value_parser = Fault::from_str,
            long_help = format!(
                "One of: {}. Some of them exist only in simulations",
                FaultKind::VARIANTS.join(", "),
            )
        )]
        fault: Fault,
        /// Delay before the fault begins
        #[arg(long, value_parser = humantime::parse_duration, default_value = "0s")]
        after: Duration,
        /// How long the fault lasts [default: until `tanist-lab heal`]
        #[arg(long, value_parser = humantime::parse_duration)]
        duration: Option<Duration>,
    },
    /// End one fault or all faults
    Heal {
        /// Folder of the cluster
        dir: PathBuf,
        /// Fault to end [default: all]
        #[arg(value_parser = Fault::from_str)]
        fault: Option<Fault>,
    },
    /// Create a topic whose partitions are all led by one broker
    Topic {
        /// Folder of the cluster
        dir: PathBuf,
        /// Name of the topic
        name: String,
        /// Number of partitions
        #[arg(long, default_value_t = 6)]
        partitions: usize,
        /// Broker that leads all partitions
        #[arg(long, default_value = "b1")]
        leader: BrokerId,
    },
    /// Show nodes, addresses and active faults
    Status {
        /// Folder of the cluster
        dir: PathBuf,
    },
    /// Stop a cluster
    Down {
        /// Folder of the cluster
        dir: PathBuf,
    },
    /// Measure how long producers cannot write after a broker fails, with and without Tanist (needs
    /// root)
    BenchClients(ClientsArgs),
    /// Measure how long applications with eight client libraries wait (needs root)
    BenchApplications(LibrariesArgs),
    /// Measure how many acks=1 records are lost if a follower lags (needs root)
    BenchLag(LagArgs),
    /// Measure how far the log end offsets of healthy followers differ (needs root)
    BenchNoise(NoiseArgs),
    /// Measure how much memory, CPU time and requests a Tanist node needs
    BenchNode(NodeArgs),
    /// Show two failovers by a real trio on a real cluster, and check that no record was lost
    Demo(DemoArgs),
    /// Record how real Kafka behaves, for comparison with the simulator's model of Kafka
    Differential(DifferentialArgs),
}

#[derive(Debug, Args)]
struct UpArgs {
    /// Kafka release
    #[arg(long, default_value = KAFKA_DEFAULT)]
    kafka: String,
    /// Number of brokers, spread over the racks a, b and c
    #[arg(long, default_value_t = 3)]
    brokers: i32,
    /// Let Kafka detect failures sooner: session timeout 3 s, heartbeat 0.5 s, replica lag 5 s
    #[arg(long)]
    tuned: bool,
    /// Run brokers and controllers in the same processes
    #[arg(long)]
    combined: bool,
    /// Allow the fault `disk-freeze` (needs root)
    #[arg(long, conflicts_with = "stallable_disks")]
    freezable_disks: bool,
    /// Allow the fault `disk-stall` (needs root)
    #[arg(long)]
    stallable_disks: bool,
    /// Kafka setting for all nodes, as KEY=VALUE; can be repeated
    #[arg(long = "set")]
    settings: Vec<String>,
    /// Folder of the cluster, kept when it stops [default: a temporary folder]
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl UpArgs {
    fn options(self) -> ClusterOptions {
        let disk = match (self.freezable_disks, self.stallable_disks) {
            (true, _) => DiskKind::Freezable,
            (false, true) => DiskKind::Stallable,
            (false, false) => DiskKind::Folder,
        };
        ClusterOptions {
            kafka: self.kafka,
            brokers: self.brokers,
            kraft_mode: if self.combined {
                KraftMode::Combined
            } else {
                KraftMode::Isolated
            },
            timeouts: if self.tuned {
                KafkaTimeouts::Tuned
            } else {
                KafkaTimeouts::Stock
            },
            disk,
            settings: self.settings,
            dir: self.dir,
            ..ClusterOptions::default()
        }
    }
}

/// Runs the command line. Returns 0 if the command succeeded, 1 if it failed, and 2 for wrong
/// usage.
pub fn run() -> ExitCode {
    let command = Cli::parse().command;
    let runtime = tokio::runtime::Runtime::new().map_err(LabError::socket("start"));
    let Err(error) = runtime.and_then(|runtime| runtime.block_on(execute(command))) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("tanist-lab: {}", error_chain(&error));
    if matches!(error, LabError::Usage(_)) {
        ExitCode::from(2)
    } else {
        ExitCode::FAILURE
    }
}

async fn execute(command: Command) -> Result<(), LabError> {
    match command {
        Command::Up(args) => up(args.options()).await,
        Command::Fault {
            dir,
            fault,
            after,
            duration,
        } => {
            send_and_print(
                &dir,
                Request::Inject {
                    fault,
                    after,
                    duration,
                },
            )
            .await
        }
        Command::Heal { dir, fault } => send_and_print(&dir, Request::Heal(fault)).await,
        Command::Topic {
            dir,
            name,
            partitions,
            leader,
        } => {
            send_and_print(
                &dir,
                Request::Topic {
                    name,
                    partitions,
                    leader,
                },
            )
            .await
        }
        Command::Status { dir } => {
            println!("{}", description_table(&Description::read(&dir)?));
            send_and_print(&dir, Request::Status).await
        }
        Command::Down { dir } => send_and_print(&dir, Request::Down).await,
        Command::BenchClients(args) => clients::run(args).await,
        Command::BenchApplications(args) => libraries::run(&args),
        Command::BenchLag(args) => lag::run(&args),
        Command::BenchNoise(args) => noise::run(&args),
        Command::BenchNode(args) => node::run(args).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Differential(args) => real_kafka::run(args).await,
    }
}

async fn send_and_print(dir: &Path, request: Request) -> Result<(), LabError> {
    match control::send_request(dir, &request).await? {
        Reply::Done(text) => {
            println!("{text}");
            Ok(())
        }
        Reply::Refused(reason) => Err(LabError::Kafka {
            action: "change the cluster".to_owned(),
            response: reason,
        }),
    }
}

async fn up(options: ClusterOptions) -> Result<(), LabError> {
    eprintln!("starting Kafka {} ...", options.kafka);
    let control = ControlServer::open(Cluster::start(options).await?)?;
    println!("{}", description_table(&Description::of(control.cluster())));
    println!("folder {}", control.cluster().folder().display());
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
        .map_err(LabError::socket("wait for SIGTERM"))?;
    tokio::select! {
        served = control.serve() => served,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.map_err(LabError::socket("wait for Ctrl-C"))
        }
        _ = terminate.recv() => Ok(()),
    }
}

fn description_table(description: &Description) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING);
    let listeners: Vec<String> = Listener::all()
        .map(|listener| listener.to_string())
        .collect();
    let head = ["node", "rack", "pid"]
        .map(str::to_owned)
        .into_iter()
        .chain(listeners.iter().cloned());

    table.set_header(head);
    let pid = |pid: Option<u32>| pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
    let brokers = description.brokers.iter().map(|broker| {
        (
            broker.id.to_string(),
            broker.rack.to_string(),
            pid(broker.pid),
            &broker.listeners,
        )
    });

    let controllers = description.controllers.iter().map(|controller| {
        (
            controller.id.to_string(),
            "-".to_owned(),
            pid(controller.pid),
            &controller.listeners,
        )
    });
    for (id, rack, pid, addresses) in brokers.chain(controllers) {
        let address = |listener: &String| {
            addresses
                .get(listener)
                .map_or_else(|| "-".to_owned(), ToString::to_string)
        };
        table.add_row(
            [id, rack, pid]
                .into_iter()
                .chain(listeners.iter().map(address)),
        );
    }

    table
}
