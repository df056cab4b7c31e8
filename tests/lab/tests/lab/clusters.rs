//! Tests of the lab with real clusters: Kafka must fail and recover as expected, and no
//! acknowledged record may be lost.

use std::fs::File;
use std::time::Duration;

use tanist_kafka_client::wire::{AccessMode, Connection, Endpoint, Options, TopicView};
use tanist_lab::client::{LoadReport, Probe, RecordLocation, Recovery, SteadyLoad, final_read};
use tanist_lab::{
    Acks, BrokerId, Cluster, ClusterOptions, Fault, Listener, NodeId, Testbed, TopicPlan,
};
use tanist_platform::clock;

use crate::alone::alone;
use crate::paths;

const VICTIM: BrokerId = BrokerId(1);
const PARTITIONS: usize = 6;

/// A cluster with one topic whose partitions are all led by the victim.
struct TopicTestbed {
    lab: Testbed,
    topic: TopicView,
    /// The last field, so that the next test starts after this cluster has stopped.
    _turn: File,
}

impl TopicTestbed {
    async fn start(options: ClusterOptions) -> Self {
        let turn = alone();
        let lab = Testbed::start(options).await.unwrap();
        let topic = create(&lab, "orders").await;
        Self {
            lab,
            topic,
            _turn: turn,
        }
    }

    fn probe(&self) -> Probe {
        self.lab.probe(&self.topic)
    }

    /// Heals the fault, waits until all replicas are in sync, and creates a new topic.
    async fn recover(&mut self, fault: &Fault, name: &str) {
        self.lab.cluster.heal(fault).unwrap();
        self.lab.cluster.await_ready(VICTIM).await.unwrap();
        self.lab
            .cluster
            .await_in_sync(&self.topic.name, Duration::from_secs(60))
            .await
            .unwrap();
        self.topic = create(&self.lab, name).await;
    }
}

/// Checks that a fault for one Tanist node does not affect the other nodes and clients.
async fn fault_hits_one_listener_only(cluster: &Cluster) {
    let connect = |listener: Listener| {
        let address = cluster.broker_address(VICTIM, listener).unwrap();
        async move {
            let options = Options {
                connect_within: Duration::from_secs(2),
                ..Options::new(AccessMode::ReadOnly)
            };
            Connection::open(
                &Endpoint::new(address.ip().to_string(), address.port()),
                &options,
            )
            .await
            .map(drop)
        }
    };

    for fault in [
        "client-cut b1 from tanist2",
        "client-freeze b1 from tanist2",
    ] {
        let fault: Fault = fault.parse().unwrap();
        cluster.inject(&fault).unwrap();
        assert!(
            connect(Listener::Tanist(NodeId(2))).await.is_err(),
            "{fault}"
        );
        for listener in [
            Listener::Tanist(NodeId(1)),
            Listener::Tanist(NodeId(3)),
            Listener::Clients,
        ] {
            assert!(connect(listener).await.is_ok(), "{fault}: {listener}");
        }

        cluster.heal(&fault).unwrap();
        let deadline = clock::now() + Duration::from_secs(10);
        while connect(Listener::Tanist(NodeId(2))).await.is_err() {
            assert!(clock::now() < deadline, "{fault} has not ended");
        }
    }
}

async fn create(lab: &Testbed, name: &str) -> TopicView {
    let plan = TopicPlan::led_by(name, VICTIM, PARTITIONS, &lab.cluster.brokers());
    lab.create_as_planned(&plan).await.unwrap()
}

fn check_recovery(name: &str, recovery: &Recovery, seconds: std::ops::RangeInclusive<f64>) {
    let worst = recovery.worst();
    println!("{name}: worst {worst:?}, median {:?}", recovery.median());
    let worst = worst
        .unwrap_or_else(|| panic!("{name}: not recovered within {:?}", recovery.watched))
        .as_secs_f64();
    assert!(
        seconds.contains(&worst),
        "{name}: {worst} s is not in {seconds:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn kafka_recovers_from_a_kill_but_not_from_cut_clients() {
    let mut testbed = TopicTestbed::start(ClusterOptions::default()).await;
    let steady = testbed.lab.start_load(&testbed.topic, 200).unwrap();

    let loaded = testbed.topic.name.clone();
    let deadline = clock::now() + Duration::from_secs(30);
    while steady.acknowledged_count() < 200 {
        assert!(clock::now() < deadline, "the load has not started");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    fault_hits_one_listener_only(&testbed.lab.cluster).await;

    let kill = Fault::kill(VICTIM);
    let at = testbed.lab.cluster.inject(&kill).unwrap();
    let (acks_all, acks_one) = testbed
        .probe()
        .measure_both_acks(at, Duration::from_secs(30))
        .await;
    check_recovery("stock, kill, acks=all", &acks_all, 6.0..=12.5);
    check_recovery("stock, kill, acks=1", &acks_one, 6.0..=12.5);
    testbed.recover(&kill, "cut").await;

    let cut = Fault::client_cut(VICTIM);
    let admin = testbed.lab.cluster.admin_client().await.unwrap();
    let at = testbed.lab.cluster.inject(&cut).unwrap();
    let recovery = testbed
        .probe()
        .first_success(Acks::All, at, Duration::from_secs(12))
        .await;
    assert!(
        recovery.recovered_after.values().all(Option::is_none),
        "Kafka must not recover by itself: {recovery:?}"
    );

    let action = clock::now();
    admin
        .reorder_and_elect(VICTIM, &testbed.topic)
        .await
        .unwrap();
    println!("elect took {:?}", action.elapsed());
    let acks_all = testbed
        .probe()
        .first_success(Acks::All, action, Duration::from_secs(10))
        .await;

    check_recovery("client cut, acks=all after elect", &acks_all, 0.0..=3.0);
    testbed.recover(&cut, "stop").await;

    let stop = Fault::hang(VICTIM);
    let epoch = testbed.lab.cluster.broker_epoch(VICTIM).unwrap();
    let admin = testbed.lab.cluster.admin_client().await.unwrap();
    let at = testbed.lab.cluster.inject(&stop).unwrap();
    let probe = testbed.probe();
    let (acks_all, fenced) = tokio::join!(
        probe.first_success(Acks::All, at, Duration::from_secs(20)),
        async {
            tokio::time::sleep_until((at + Duration::from_secs(1)).into()).await;
            admin.fence(VICTIM, epoch).await
        }
    );

    fenced.unwrap();
    check_recovery("stop, acks=all after fence at 1 s", &acks_all, 1.0..=4.0);
    testbed.lab.cluster.heal(&stop).unwrap();
    testbed
        .lab
        .cluster
        .await_in_sync(&testbed.topic.name, Duration::from_secs(60))
        .await
        .unwrap();

    load_has_lost_no_records(&testbed.lab, &loaded, steady).await;
}

/// Stops the load, and checks that it has noticed the kill but lost no acknowledged record.
async fn load_has_lost_no_records(lab: &Testbed, topic: &str, steady: SteadyLoad) {
    let report = lab.stop_load_without_loss(topic, steady).await.unwrap();

    let gap = report.worst_produce_gap();
    assert!(
        gap > Duration::from_secs(6),
        "clients must notice the kill for more than 6 s, not {gap:?}"
    );
    assert!(report.acknowledged.len() > 1_000, "the load was too small");
    lost_records_are_detected(&lab.cluster, topic, report).await;
}

/// Checks that `final_read` reports a record that was never written, and one that is not at its
/// acknowledged offset.
async fn lost_records_are_detected(cluster: &Cluster, topic: &str, report: LoadReport) {
    let mut acknowledged = report.acknowledged;
    let (moved, offset) = acknowledged
        .iter()
        .find_map(|(id, location)| Some((*id, location.offset?)))
        .unwrap();
    acknowledged.get_mut(&moved).unwrap().offset = Some(offset + 1);
    acknowledged.insert(
        u64::MAX,
        RecordLocation {
            partition: 0,
            offset: None,
        },
    );

    let read = final_read(cluster, topic, &acknowledged).await.unwrap();
    assert_eq!(read.lost, [moved, u64::MAX]);
    let report_text = read.replica_report.join("\n");
    println!("{report_text}");
    assert!(
        report_text.contains(&u64::MAX.to_string()),
        "the report must name the missing records: {report_text}"
    );
    for broker in cluster.brokers() {
        assert!(
            report_text.contains(&format!("on {broker}:")),
            "the report must contain all replicas: {report_text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn short_timeouts_speed_up_recovery_from_a_kill() {
    let mut testbed = TopicTestbed::start(ClusterOptions::tuned()).await;
    paths::network_faults_take_effect_and_heal(&testbed.lab.cluster, &testbed.topic).await;
    // Other brokers lead the old topic after the network faults.
    testbed.topic = create(&testbed.lab, "kill").await;
    let at = testbed.lab.cluster.inject(&Fault::kill(VICTIM)).unwrap();
    let acks_all = testbed
        .probe()
        .first_success(Acks::All, at, Duration::from_secs(20))
        .await;
    check_recovery("tuned, kill, acks=all", &acks_all, 2.0..=6.5);
}
