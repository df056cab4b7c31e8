//! `bench-clients`: measures how long ordinary producers cannot write if they were connected before
//! a fault.
//!
//! `bench-failover` opens new connections, which work as soon as there is a new leader. Real
//! producers may wait much longer. Each run has a cluster of its own, because a broker is not
//! judged by its high watermarks in the minute after a restart.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time;

use super::environment::{BenchEnvironment, WARM_UP_TIMEOUT, millis, start_load};
use super::page;
use super::results::{self, BenchArgs, Results, RunConditions};
use crate::client::{ClientStats, JavaProducer, LoadOptions, RawProducer};
use crate::folder::Folder;
use crate::options::DiskKind;
use crate::trio::{NODE_IDS, Trio};
use crate::wait::Wait;
use crate::{
    BrokerId, Cluster, ClusterOptions, Fault, LabError, Listener, TopicPlan, audit_records,
};
use tanist::adapters::clock;
use tanist::adapters::kafka::wire::TopicPartition;
use tanist_model::finding::FindingKind;
use tanist_model::notification::Notification;
use tanist_model::record::{Body, DecidedAction};

const VICTIM: BrokerId = BrokerId(1);
const TOPIC: &str = "load";
const PARTITIONS: i32 = 6;

/// Longer than the timeouts of both clients. A producer that still waits then counts as "never".
const WATCH_TIME: Duration = Duration::from_secs(75);

/// A run ends early if both producers have written to all partitions for this long.
const WORKS_AGAIN_AFTER: Duration = Duration::from_secs(12);

/// A shorter time without an acknowledgement is no outage.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct ClientsArgs {
    /// Faults to measure [default: all]
    #[arg(long, value_delimiter = ',')]
    fault: Vec<BrokerFault>,
    /// Who reacts to the fault [default: both]
    #[arg(long)]
    arm: Option<Arm>,
    #[command(flatten)]
    common: BenchArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Arm {
    /// Kafka alone, with its default settings
    Stock,
    /// Tanist in mode `auto`, with an `isolate.command`
    Tanist,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
enum BrokerFault {
    #[strum(to_string = "its process hangs")]
    Hang,
    #[strum(to_string = "its disk hangs")]
    #[value(name = "disk-freeze")]
    Disk,
    #[strum(to_string = "its disk hangs under 16 more producers")]
    #[value(name = "disk-freeze-crowded")]
    CrowdedDisk,
    #[strum(to_string = "followers cannot copy from it")]
    #[value(name = "replication-freeze")]
    Followers,
    #[strum(to_string = "it does not copy from others")]
    #[value(name = "fetch-freeze")]
    SlowFollower,
    #[strum(to_string = "only clients cannot reach it")]
    #[value(name = "client-freeze")]
    Clients,
    #[strum(to_string = "its answers take 0.6 s")]
    #[value(name = "client-delay")]
    Slow,
    #[strum(to_string = "it dies")]
    Kill,
    #[strum(to_string = "it dies with 2,000 idle partitions")]
    KillLarge,
}

impl BrokerFault {
    fn injected(self) -> Result<Fault, LabError> {
        let text = match self {
            Self::Hang => "hang b1",
            Self::Disk | Self::CrowdedDisk => "disk-freeze b1",
            Self::Followers => "replication-freeze b1",
            Self::SlowFollower => "fetch-freeze b1",
            Self::Clients => "client-freeze b1 from clients",
            Self::Slow => "client-delay b1 300ms",
            Self::Kill | Self::KillLarge => "kill b1",
        };
        text.parse()
            .map_err(|error| LabError::Usage(format!("{text}: {error}")))
    }

    /// Returns how long the nodes see the traffic before the fault. They need three readings of the
    /// log ends, and six to know that it is steady.
    fn lead_time(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Clients | Self::KillLarge) {
            32
        } else {
            16
        })
    }
}

/// All times count from the fault. `None` means never.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Measurement {
    key: String,
    #[serde(flatten)]
    conditions: RunConditions,
    arm: Arm,
    fault: BrokerFault,
    librdkafka_ms: Option<u64>,
    java_ms: Option<u64>,
    /// What Tanist has found, in this order.
    findings: Vec<(BrokerId, FindingKind)>,
    first_plan_ms: Option<u64>,
    needed_approval: bool,
}

impl results::Measurement for Measurement {
    fn key(&self) -> &str {
        &self.key
    }

    fn conditions(&self) -> &RunConditions {
        &self.conditions
    }
}

/// Runs `bench-clients`. Skips runs that have a result already, and all runs with `--report`.
pub async fn run(args: ClientsArgs) -> Result<(), LabError> {
    let mut results: Results<Measurement> = args.common.open("clients")?;
    if !args.common.report {
        let environment = BenchEnvironment::new(&args.common, Vec::new(), WATCH_TIME)?;
        let faults = if args.fault.is_empty() {
            BrokerFault::value_variants()
        } else {
            &args.fault
        };
        let arms = Arm::value_variants()
            .iter()
            .filter(|arm| args.arm.is_none_or(|only| only == **arm));
        let runs = arms
            .flat_map(|arm| faults.iter().map(|fault| (*arm, *fault)))
            .collect();

        for (arm, fault) in results.unmeasured(runs, |(arm, fault)| key(*arm, *fault, &environment))
        {
            match measure(arm, fault, &environment).await {
                Err(skipped @ LabError::Skipped { .. }) => eprintln!("{fault}: {skipped}"),
                measured => {
                    results.append(measured.inspect(|measured| eprintln!("{measured:?}"))?)?
                }
            }
        }
    }

    args.common.write("clients", &results, section)
}

fn key(arm: Arm, fault: BrokerFault, environment: &BenchEnvironment) -> String {
    format!("{} {arm:?} {fault:?}", environment.kafka)
}

async fn measure(
    arm: Arm,
    fault: BrokerFault,
    environment: &BenchEnvironment,
) -> Result<Measurement, LabError> {
    let cluster = start_cluster(fault, environment).await?;
    let java = JavaProducer::start(&cluster, TOPIC, PARTITIONS)?;
    let brokers = cluster.bootstrap(Listener::Clients);
    let topic = TOPIC.to_owned();
    let options = LoadOptions {
        brokers,
        topic,
        partitions: PARTITIONS,
        consumed_partitions: 0,
        records_per_s: 100,
    };

    let mut crowd = JoinSet::new();
    if let (BrokerFault::CrowdedDisk, Some(address)) =
        (fault, cluster.broker_address(VICTIM, Listener::Clients))
    {
        (0..16).for_each(|_| {
            drop(crowd.spawn(RawProducer::LIGHT.run(address, TopicPartition::new(TOPIC, 0))))
        });
    }

    // The folder must outlive the processes that write to it.
    let folder = Folder::make(None, None)?;
    let trio = if arm == Arm::Tanist {
        Some(start_trio(&cluster, &folder, environment).await?)
    } else {
        None
    };
    let ready_at = clock::now()
        + if trio.is_some() {
            fault.lead_time()
        } else {
            Duration::ZERO
        };

    let load = start_load(options).await?;
    let wait = Wait::begin("the Java producer to write".to_owned(), WARM_UP_TIMEOUT);
    while java.stats(0)?.records < 200 || clock::now() < ready_at {
        wait.pause(OUTAGE_MIN, || {
            "`java` must be able to compile a source file".to_owned()
        })
        .await?;
    }

    let conditions = environment.conditions(trio.is_some());
    load.reset_stats();
    let began = cluster.inject(&fault.injected()?)?;
    let began_wall_ms = clock::wall_ms();
    let mut waited_at = began;
    let stats = loop {
        time::sleep(OUTAGE_MIN / 2).await;
        if let (BrokerFault::Clients, Some(trio)) = (fault, &trio) {
            trio.approve_pending().await?;
        }

        let stats = [load.stats(), java.stats(began_wall_ms)?];
        if stats.iter().any(|stats| stats.silent_for >= OUTAGE_MIN) {
            waited_at = clock::now();
        }

        // A slow broker stops no producer, and its ticket comes after a minute.
        let is_over = waited_at.elapsed() >= WORKS_AGAIN_AFTER && fault != BrokerFault::Slow;
        if is_over || environment.watch_time <= began.elapsed() {
            break stats;
        }
    };

    // Dropping librdkafka can hang while a broker does.
    std::thread::spawn(move || drop(load.stop()));

    let outage =
        |stats: ClientStats| (stats.silent_for < OUTAGE_MIN).then_some(millis(stats.gap_max));
    let [librdkafka_ms, java_ms] = stats.map(outage);
    let key = key(arm, fault, environment);
    let findings = Vec::new();
    let first_plan_ms = None;
    let needed_approval = false;
    let mut measured = Measurement {
        key,
        conditions,
        arm,
        fault,
        librdkafka_ms,
        java_ms,
        findings,
        first_plan_ms,
        needed_approval,
    };

    if let Some(trio) = &trio {
        add_decisions(&mut measured, trio, began_wall_ms).await?;
        eprint!(
            "{}",
            trio.run_command(NODE_IDS[0], &["audit", "list", "--all", "--last", "40"])
                .await?
                .stdout
        );
    }

    Ok(measured)
}

async fn start_cluster(
    fault: BrokerFault,
    environment: &BenchEnvironment,
) -> Result<Cluster, LabError> {
    let freezes_disk = matches!(fault, BrokerFault::Disk | BrokerFault::CrowdedDisk);
    let cluster = Cluster::start(ClusterOptions {
        kafka: environment.kafka.clone(),
        disk: if freezes_disk {
            DiskKind::Freezable
        } else {
            DiskKind::Folder
        },
        temporary_parent: (!freezes_disk).then(|| "/dev/shm".into()),
        ..ClusterOptions::default()
    })
    .await?;

    if fault == BrokerFault::KillLarge {
        cluster
            .create_topic(&TopicPlan::led_by(
                "idle",
                VICTIM,
                2_000,
                &cluster.brokers(),
            ))
            .await?;
    }

    let partitions = usize::try_from(PARTITIONS).unwrap_or_default();
    cluster
        .create_topic(&TopicPlan::spread(TOPIC, partitions, &cluster.brokers()))
        .await?;
    Ok(cluster)
}

async fn start_trio(
    cluster: &Cluster,
    folder: &Folder,
    environment: &BenchEnvironment,
) -> Result<Trio, LabError> {
    // A process that waits for its disk keeps its connections after SIGKILL, so the command resets
    // them too.
    let port = cluster
        .direct_broker_address(VICTIM, Listener::Clients)
        .map_or(0, |address| address.port());
    let pid = cluster
        .broker_pid(VICTIM)
        .ok_or_else(|| LabError::Usage(format!("{VICTIM} does not run")))?;
    let script = format!(
        "test {{broker}} = {} && kill -KILL {pid} && ss -K state established sport = :{port}",
        VICTIM.0
    );

    let options = environment
        .trio_options()
        .with_setting("isolate.command", &format!("{:?}", ["sh", "-c", &script]));
    let trio = Trio::start(cluster, folder.path(), options).await?;
    trio.await_leader(WARM_UP_TIMEOUT).await?;
    trio.await_ready(cluster.brokers().len(), WARM_UP_TIMEOUT)
        .await?;
    Ok(trio)
}

async fn add_decisions(
    measured: &mut Measurement,
    trio: &Trio,
    began_wall_ms: u64,
) -> Result<(), LabError> {
    for entry in audit_records::read_since(trio, NODE_IDS[0], 0).await? {
        match entry.record.body {
            Body::IncidentOpened(found)
            | Body::FailedAgain(found)
            | Body::IncidentReclassified { to: found, .. } => {
                measured.findings.push((found.broker, found.kind));
            }
            Body::Decided(decision) if measured.first_plan_ms.is_none() => {
                measured.needed_approval =
                    matches!(decision.verdict, DecidedAction::AwaitApproval { .. });
                if measured.needed_approval || matches!(decision.verdict, DecidedAction::Act { .. })
                {
                    measured.first_plan_ms =
                        Some(entry.record.wall_ms.saturating_sub(began_wall_ms));
                }
            }
            Body::Alert { alert }
                if measured.first_plan_ms.is_none() && offers_demotion(&alert) =>
            {
                measured.needed_approval = true;
                measured.first_plan_ms = Some(entry.record.wall_ms.saturating_sub(began_wall_ms));
            }
            _ => {}
        }
    }

    Ok(())
}

fn offers_demotion(alert: &Notification) -> bool {
    alert
        .actions
        .iter()
        .any(|placed| placed.action.command.starts_with("tanist demote"))
}

fn section(measurements: &[&Measurement]) -> String {
    let mut table = page::table([
        "fault of a broker",
        "Kafka alone",
        "Tanist",
        "its plan after",
        "its findings",
    ]);
    for fault in BrokerFault::value_variants() {
        let of = |arm: Arm| {
            measurements
                .iter()
                .find(|run| (run.arm, run.fault) == (arm, *fault))
        };
        let outages = |arm: Arm| match of(arm) {
            Some(run) => format!(
                "{} / {}",
                page::seconds(run.librdkafka_ms),
                page::seconds(run.java_ms)
            ),
            None => "not measured".to_owned(),
        };

        let plan = of(Arm::Tanist).map(|run| {
            format!(
                "{}{}",
                page::seconds(run.first_plan_ms),
                if run.needed_approval {
                    ", to approve"
                } else {
                    ""
                }
            )
        });

        let findings = of(Arm::Tanist)
            .into_iter()
            .flat_map(|run| &run.findings)
            .map(|(broker, kind)| {
                if *broker == VICTIM {
                    kind.to_string()
                } else {
                    format!("{kind} of {broker}")
                }
            });

        let findings = findings.collect::<Vec<_>>().join(", ");
        table.add_row([
            fault.to_string(),
            outages(Arm::Stock),
            outages(Arm::Tanist),
            plan.unwrap_or_default(),
            findings,
        ]);
    }

    format!("{table}\n\n{}", page::describe_conditions(measurements))
}
