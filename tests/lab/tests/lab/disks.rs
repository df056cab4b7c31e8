//! Tests of disk faults with a real broker. They are skipped if this machine cannot simulate the
//! faults.

use std::time::Duration;

use tanist_lab::client::Probe;
use tanist_lab::{
    Acks, BrokerId, Cluster, ClusterOptions, DiskKind, Fault, KraftMode, LabError, Listener,
    TopicPlan,
};
use tanist_platform::clock;

use crate::alone::alone;
use crate::missing::missing;

const BROKER: BrokerId = BrokerId(1);
/// Time limit until a fault or its end takes effect. Long, for a busy machine.
const SHOWS_WITHIN: Duration = Duration::from_secs(20);

/// Checks that a broker fails during a disk fault and recovers afterwards.
async fn stalls_and_recovers(disk: DiskKind, fault: &str) {
    let _turn = alone();
    let options = ClusterOptions {
        disk,
        brokers: 1,
        kraft_mode: KraftMode::Combined,
        ..ClusterOptions::default()
    };
    let cluster = match Cluster::start(options).await {
        Err(LabError::Skipped(reason)) => missing(&reason),
        started => started.unwrap(),
    };

    // Flush each record. Otherwise the page cache can hide a stalled device for up to half a
    // minute.
    let settings = vec![("flush.messages".to_owned(), "1".to_owned())];
    let plan = TopicPlan {
        settings,
        ..TopicPlan::led_by("orders", BROKER, 1, &[BROKER])
    };
    cluster.create_topic(&plan).await.unwrap();
    let probe = Probe::new(cluster.bootstrap(Listener::Clients), "orders", 1);
    let healthy = probe
        .first_success(Acks::Leader, clock::now(), SHOWS_WITHIN)
        .await;
    assert!(healthy.worst().is_some(), "{healthy:?}");

    let fault: Fault = fault.parse().unwrap();
    let at = cluster.inject(&fault).unwrap();
    let silent = Duration::from_secs(2);
    while probe
        .first_success(Acks::Leader, clock::now(), silent)
        .await
        .worst()
        .is_some()
    {
        assert!(at.elapsed() < SHOWS_WITHIN, "{fault} has no effect");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    println!(
        "{fault}: silent {:?} after the fault",
        at.elapsed().saturating_sub(silent)
    );
    cluster.heal(&fault).unwrap();
    let again = probe
        .first_success(Acks::Leader, clock::now(), SHOWS_WITHIN)
        .await;
    assert!(
        again.worst().is_some(),
        "the broker must recover after {fault} has ended: {again:?}"
    );

    let folder = cluster.folder().to_owned();
    drop(cluster);
    assert!(!folder.exists(), "the cluster has not removed {folder:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn frozen_file_system_stops_the_broker_until_healed() {
    stalls_and_recovers(DiskKind::Freezable, "disk-freeze b1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn stalled_block_device_stops_the_broker_until_healed() {
    stalls_and_recovers(DiskKind::Stallable, "disk-stall b1").await;
}
