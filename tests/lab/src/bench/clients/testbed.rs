//! A cluster for several runs of `bench-clients`, and the steps of one run.
//!
//! Each run has new clients and a new trio, which starts only after the cluster is restored. A trio
//! that has seen a broker start would not judge it by its high watermarks for a minute.

use std::time::{Duration, Instant};

use futures::future::OptionFuture;
use serde::Deserialize;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time;

use super::applications::{Applications, JAVA_TOPIC, LIBRDKAFKA_TOPIC, PARTITIONS};
use super::measurement::{Loss, Measurement, NewConnections};
use super::plan::{BrokerFault, ClusterKind, OtherPartitions, PlannedRun, Row};
use super::zone::{self, ZoneProducer};
use crate::admin::{IDLE_TOPIC_PARTITIONS, is_fully_in_sync};
use crate::bench::environment::{BenchEnvironment, WARM_UP_TIMEOUT};
use crate::bench::other_work::CpuTicks;
use crate::bench::request_times::request_times;
use crate::client::{Background, BatchLoad, RawProducer, Traffic};
use crate::folder::Folder;
use crate::trio::Trio;
use crate::wait::Wait;
use crate::{
    BrokerId, ClusterOptions, DiskKind, Fault, Host, KafkaTimeouts, KraftMode, LabError, Listener,
    NetworkKind, Testbed, TopicPlan, audit_records,
};
use tanist_kafka_client::wire::{TopicPartition, TopicView};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::kafka::timeouts;
use tanist_platform::clock;

/// The broker that fails, unless the fault depends on the active controller.
pub(super) const VICTIM: BrokerId = BrokerId(1);
/// The brokers with the partitions of the clients.
pub(super) const BROKERS: [BrokerId; 3] = [VICTIM, BrokerId(2), BrokerId(3)];
/// The topic for new connections. The victim leads all of its partitions.
const PROBED_TOPIC: &str = "probed";

/// Kafka's topics for groups and transactions, and the settings for their size. Each broker leads
/// one partition, so that each fault hits a coordinator.
const INTERNAL_TOPICS: [(&str, &str); 2] = [
    ("__consumer_offsets", "offsets.topic.num.partitions"),
    (
        "__transaction_state",
        "transaction.state.log.num.partitions",
    ),
];

/// A new cluster is faster than a longer wait.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(20);
/// Enough for many elections.
const TRIO_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const LAB_BUILD: &str = if cfg!(debug_assertions) {
    "debug"
} else {
    "release"
};

#[derive(Debug)]
pub(super) struct BenchTestbed {
    kind: ClusterKind,
    _background: Option<Background>,
    pub(super) lab: Testbed,
    /// The original state of the topics.
    topics: Vec<TopicView>,
    runs: u32,
    /// The faults that the last run has left. `None` if healing them would not restore the cluster.
    to_heal: Option<Vec<Fault>>,
}

impl BenchTestbed {
    pub(super) async fn start(
        kind: ClusterKind,
        environment: &BenchEnvironment,
    ) -> Result<Self, LabError> {
        let lab = Testbed::start(cluster_options(kind, environment)).await?;

        let mut plans = Vec::new();
        for name in [LIBRDKAFKA_TOPIC, JAVA_TOPIC] {
            plans.push(TopicPlan::spread(name, PARTITIONS.into(), &BROKERS));
        }
        for (name, _) in INTERNAL_TOPICS {
            plans.push(TopicPlan::spread(name, BROKERS.len(), &BROKERS));
        }

        let mut topics = Vec::new();
        let mut background = None;
        match kind.other_partitions {
            Some(OtherPartitions::LedByVictim(count)) => {
                plans.push(TopicPlan::led_by("idle", VICTIM, count, &BROKERS))
            }
            Some(OtherPartitions::Replicated(count)) => {
                for number in 0..count / IDLE_TOPIC_PARTITIONS {
                    let name = format!("idle-{number}");
                    plans.push(TopicPlan::spread(
                        &name,
                        IDLE_TOPIC_PARTITIONS as usize,
                        &BROKERS,
                    ));
                }
            }
            Some(OtherPartitions::OnOtherBrokers(count)) => {
                lab.cluster
                    .add_idle_topics(0..count / IDLE_TOPIC_PARTITIONS)
                    .await?
            }
            Some(OtherPartitions::InUse) => {
                let (started, quiet) = Background::start(&lab.cluster).await?;
                background = Some(started);
                topics.extend(quiet);
            }
            None => {}
        }
        if let Some(partitions) = kind.probed_partitions {
            plans.push(TopicPlan::led_by(
                PROBED_TOPIC,
                VICTIM,
                partitions,
                &BROKERS,
            ));
        }

        for plan in &plans {
            topics.push(lab.cluster.create_topic(plan).await?);
        }

        Ok(Self {
            kind,
            _background: background,
            lab,
            topics,
            runs: 0,
            to_heal: None,
        })
    }

    /// Creates the topic of a further client.
    pub(super) async fn add_topic(&mut self, name: &str) -> Result<(), LabError> {
        let plan = TopicPlan::spread(name, PARTITIONS.into(), &BROKERS);
        self.topics
            .push(self.lab.cluster.create_topic(&plan).await?);
        Ok(())
    }

    pub(super) fn is_reusable_for(&self, run: PlannedRun) -> bool {
        self.to_heal.is_some() && self.kind == run.cluster_kind()
    }

    /// Heals the broker, and restores the replica orders and the leaders.
    pub(super) async fn restore(&mut self) -> Result<(), LabError> {
        for fault in self.to_heal.take().unwrap_or_default() {
            self.lab.cluster.heal(&fault)?;
        }
        for broker in BROKERS {
            self.lab.cluster.await_ready(broker).await?;
        }

        let admin = self.lab.cluster.admin_client().await?;
        for topic in &self.topics {
            self.lab
                .cluster
                .await_in_sync(&topic.name, RESTORE_TIMEOUT)
                .await?;
            admin.assign_replicas(topic).await?;
            // The loop below repeats an election that fails.
            let _elected = admin.elect_preferred(topic).await;
        }

        let wait = Wait::begin("the original leaders and ISRs", RESTORE_TIMEOUT);
        while let Some(topic) = self.changed_topic().await {
            // Kafka refuses the election until the first replica is in sync.
            let elected = admin.elect_preferred(topic).await;
            wait.pause(POLL_INTERVAL, || format!("{}: {elected:?}", topic.name))
                .await?;
        }

        self.lab
            .cluster
            .await_all_brokers_listed(RESTORE_TIMEOUT)
            .await
    }

    /// Returns a topic that some broker does not report in its original state.
    async fn changed_topic(&self) -> Option<&TopicView> {
        for original in &self.topics {
            let views = self.lab.cluster.topic_views(&original.name).await;
            let unchanged = views.iter().filter(|view| is_unchanged(view, original));
            if unchanged.count() < self.lab.cluster.brokers().len() {
                return Some(original);
            }
        }
        None
    }

    /// Measures one run. The fault is not healed afterwards.
    pub(super) async fn measure(
        &mut self,
        run: PlannedRun,
        environment: &BenchEnvironment,
    ) -> Result<Measurement, LabError> {
        // The first write to a partition is slower than later ones.
        let warm_up = self.probe(clock::now(), WARM_UP_TIMEOUT).await;
        if warm_up.is_some_and(|pauses| !pauses.acks_all.has_ended) {
            return Err(LabError::Usage(
                "new connections cannot write before the fault; use an idle machine".to_owned(),
            ));
        }

        // On a real disk, as in production. It must outlive the processes that write to it.
        let folder = Folder::make(None, None)?;
        let _crowd = self.start_crowd(run.fault);
        let batch_load = self.start_batch_load(run.fault).await?;
        let zone_producer = self.start_zone_producer(run.fault).await?;
        let (mut applications, trio) = futures::future::try_join(
            Applications::start(&self.lab.cluster, run),
            self.start_trio(run, &folder, environment),
        )
        .await?;

        let started = clock::now();
        applications.await_warm().await?;
        time::sleep(run.lead_time().saturating_sub(started.elapsed()) + run.phase()).await;

        let victim = self.victim(run.fault).await?;
        let host = Host::of_broker(victim);
        let lost_trio_leader = match &trio {
            Some(trio) if run.fault.loses_host() => {
                Some(trio.await_leader(TRIO_TIMEOUT).await? == host.0)
            }
            _ => None,
        };
        let misses_leader =
            run.fault == BrokerFault::ControllerHostLost && lost_trio_leader == Some(false);
        if misses_leader || self.changed_topic().await.is_some() {
            return Err(LabError::Usage(
                "a leader or an ISR has changed before the fault; use an idle machine".to_owned(),
            ));
        }

        let conditions = environment.conditions(trio.is_some());
        let ticks = CpuTicks::read()?;
        applications.reset();
        if let Some(load) = &batch_load {
            load.kill_leader_ahead_of(&self.lab.cluster, run.slow_follower())
                .await?;
            self.to_heal = Some(vec![Fault::kill(BatchLoad::LEADER)]);
        } else if zone_producer.is_some() {
            self.to_heal = Some(Vec::new());
        } else {
            self.inject(run, victim)?;
        }

        let cut = zone_producer
            .as_ref()
            .map(|_| zone::cut_for_a_while(&self.lab.cluster));
        let (cut, new_connections, pauses) = tokio::join!(
            OptionFuture::from(cut),
            self.probe(clock::now(), environment.watch_time),
            applications.watch(environment.watch_time)
        );
        cut.transpose()?;
        let pauses = pauses?;
        let other_work_percent = CpuTicks::read()?.other_work_percent_since(ticks);

        // A run in which Tanist no longer responds must count too.
        let records = match &trio {
            Some(trio) => audit_records::list_since(trio, next_host(host).0, 0)
                .await
                .ok(),
            None => None,
        };
        let loss = match (batch_load, zone_producer) {
            (Some(load), _) => Some(Loss::of(
                &load.finish(&self.lab.cluster).await?,
                run.slow_follower(),
            )),
            (None, Some(producer)) => Some(producer.finish(&self.lab.cluster).await?),
            (None, None) => None,
        };

        let runs_before = self.runs;
        self.runs += 1;
        Ok(Measurement {
            key: run.key(),
            run,
            conditions,
            tanist_sha256: environment.program_sha256.clone(),
            lab_build: LAB_BUILD.to_owned(),
            other_work_percent,
            runs_before,
            victim,
            lost_trio_leader,
            pauses,
            new_connections,
            findings: records.as_deref().map(findings),
            request: records.iter().flatten().find_map(request_times),
            loss,
        })
    }

    /// Writes on new connections until that works. Returns `None` without probed partitions.
    async fn probe(&self, since: Instant, limit: Duration) -> Option<NewConnections> {
        let topic = self
            .topics
            .iter()
            .find(|topic| topic.name == PROBED_TOPIC)?;
        let probe = self.lab.probe(topic);
        let (acks_all, acks_one) = probe.measure_both_acks(since, limit).await;
        Some(NewConnections {
            acks_all: acks_all.into(),
            acks_one: acks_one.into(),
        })
    }

    async fn victim(&self, fault: BrokerFault) -> Result<BrokerId, LabError> {
        if !self.kind.has_combined_nodes {
            return Ok(VICTIM);
        }

        let mut host = Host::of_controller(self.lab.cluster.active_controller().await?);
        if fault == BrokerFault::HostLost {
            host = next_host(host);
        }
        Ok(BrokerId(host.0.into()))
    }

    pub(super) fn inject(&mut self, run: PlannedRun, victim: BrokerId) -> Result<(), LabError> {
        let Some(kind) = run.fault.injected_kind() else {
            // This ends the use of the cluster. After a repair, TCP would deliver old requests
            // during the next run.
            return self
                .lab
                .cluster
                .lose_host(Host::of_broker(victim))
                .map(|_| ());
        };

        let text = match run.fault {
            BrokerFault::ClientDelay => format!("{kind} {victim} 300ms"),
            _ => format!("{kind} {victim}"),
        };
        let fault = parse_fault(&text)?;
        self.lab.cluster.inject(&fault)?;

        // The command may kill the broker, which healing the fault does not undo.
        self.to_heal = (run.row != Row::Isolate).then(|| vec![fault]);
        Ok(())
    }

    /// Returns `None` if the fault needs no acks=1 traffic.
    async fn start_batch_load(&self, fault: BrokerFault) -> Result<Option<BatchLoad>, LabError> {
        if fault != BrokerFault::KillWithLag {
            return Ok(None);
        }

        let topic = format!("acks-1-run-{}", self.runs);
        BatchLoad::start(&self.lab.cluster, &topic, Traffic::FOR_LAG)
            .await
            .map(Some)
    }

    /// Returns `None` unless the zone is cut off.
    async fn start_zone_producer(
        &self,
        fault: BrokerFault,
    ) -> Result<Option<ZoneProducer>, LabError> {
        if fault != BrokerFault::ZoneCut {
            return Ok(None);
        }

        let topic = format!("zone-run-{}", self.runs);
        ZoneProducer::start(&self.lab.cluster, topic)
            .await
            .map(Some)
    }

    fn start_crowd(&self, fault: BrokerFault) -> JoinSet<()> {
        let mut crowd = JoinSet::new();
        if fault == BrokerFault::DiskFreezeCrowded
            && let Some(address) = self.lab.cluster.broker_address(VICTIM, Listener::Clients)
        {
            for _ in 0..16 {
                crowd.spawn(RawProducer::LIGHT.run(address, TopicPartition::new(JAVA_TOPIC, 0)));
            }
        }
        crowd
    }

    /// Returns `None` for Kafka alone.
    pub(super) async fn start_trio(
        &self,
        run: PlannedRun,
        folder: &Folder,
        environment: &BenchEnvironment,
    ) -> Result<Option<Trio>, LabError> {
        if !run.row.has_trio() {
            return Ok(None);
        }

        let mut options = environment.trio_options();
        if run.row.has_recommended_timeouts() {
            options =
                options.with_setting("act.replace_silent_after", timeouts::REPLACE_SILENT_AFTER);
        }
        if run.row == Row::Isolate {
            options = options.with_setting("isolate.command", &self.isolate_command()?);
        }

        let trio = Trio::start(&self.lab.cluster, folder.path(), options).await?;
        trio.await_leader(TRIO_TIMEOUT).await?;
        if run.fault == BrokerFault::ControllerHostLost {
            let host = Host::of_broker(self.victim(run.fault).await?);
            make_leader(&trio, host.0).await?;
        }

        trio.await_ready(self.lab.cluster.brokers().len(), TRIO_TIMEOUT)
            .await?;
        Ok(Some(trio))
    }

    /// A process that waits for its disk keeps its connections after SIGKILL, so the command resets
    /// them too.
    fn isolate_command(&self) -> Result<String, LabError> {
        let address = self
            .lab
            .cluster
            .direct_broker_address(VICTIM, Listener::Clients);
        let Some((pid, address)) = self.lab.cluster.broker_pid(VICTIM).zip(address) else {
            return Err(LabError::Usage(format!("{VICTIM} does not run")));
        };

        let script = format!(
            "test {{broker}} = {} && kill -KILL {pid} && ss -K state established sport = :{}",
            VICTIM.0,
            address.port()
        );
        Ok(format!("{:?}", ["sh", "-c", &script]))
    }
}

pub(super) fn parse_fault(text: &str) -> Result<Fault, LabError> {
    text.parse()
        .map_err(|error| LabError::Usage(format!("{text}: {error}")))
}

fn cluster_options(kind: ClusterKind, environment: &BenchEnvironment) -> ClusterOptions {
    let sized = match kind.other_partitions {
        Some(OtherPartitions::OnOtherBrokers(_)) => ClusterOptions::large(),
        Some(OtherPartitions::Replicated(_) | OtherPartitions::InUse) => ClusterOptions {
            brokers: 3,
            ..ClusterOptions::large()
        },
        Some(OtherPartitions::LedByVictim(_)) | None => ClusterOptions::default(),
    };
    let mut options = ClusterOptions {
        kafka: environment.kafka.clone(),
        temporary_parent: Some("/dev/shm".into()),
        ..sized
    };
    for (_, setting) in INTERNAL_TOPICS {
        options
            .settings
            .push(format!("{setting}={}", BROKERS.len()));
    }

    if kind.has_hosts {
        options.network = NetworkKind::Hosts;
    }
    if kind.has_combined_nodes {
        options.kraft_mode = KraftMode::Combined;
    } else if kind.other_partitions.is_none() && kind.probed_partitions.is_none() {
        options.disk = DiskKind::Freezable;
    }

    if kind.has_short_sessions {
        options.timeouts = KafkaTimeouts::Tuned;
    }
    if kind.has_recommended_timeouts {
        for (name, ms) in timeouts::BROKER {
            options.settings.push(format!("{name}={ms}"));
        }
    }

    options
}

fn is_unchanged(view: &TopicView, original: &TopicView) -> bool {
    original.partitions.iter().all(|then| {
        view.partitions.iter().any(|now| {
            now.index == then.index
                && now.leader == then.leader
                && now.replicas == then.replicas
                && is_fully_in_sync(now)
        })
    })
}

fn next_host(host: Host) -> Host {
    Host(host.0 % 3 + 1)
}

/// Restarts the trio leader until the `wanted` node wins the election.
async fn make_leader(trio: &Trio, wanted: u8) -> Result<(), LabError> {
    let wait = Wait::begin(format!("n{wanted} to lead the trio"), TRIO_TIMEOUT);
    loop {
        let leader = trio.await_leader(TRIO_TIMEOUT).await?;
        if leader == wanted {
            return Ok(());
        }

        trio.kill_node(leader)?;
        while trio.await_leader(TRIO_TIMEOUT).await? == leader {
            wait.pause(POLL_INTERVAL, || trio.log_tails()).await?;
        }
        trio.start_node(leader)?;
        wait.pause(POLL_INTERVAL, || trio.log_tails()).await?;
    }
}

fn findings(entries: &[Value]) -> Vec<(BrokerId, FindingKind)> {
    entries
        .iter()
        .filter_map(|entry| {
            let found = [
                "incident_opened",
                "failed_again",
                "incident_reclassified/to",
            ]
            .iter()
            .find_map(|path| entry.pointer(&format!("/record/body/{path}")))?;
            let broker = BrokerId::deserialize(found.get("broker")?).ok()?;
            let kind = FindingKind::deserialize(found.get("kind")?).ok()?;
            Some((broker, kind))
        })
        .collect()
}
