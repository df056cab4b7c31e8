//! One of two log directories fails, and its broker keeps running.

use std::fs;

use tanist_lab::{Fault, TopicPlan};
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;

use crate::testbed::{AutoTestbed, PATIENCE, VICTIM};

/// The directory has partitions with replicas on other brokers, and partitions without.
pub(crate) async fn failed_directory_is_named_until_it_is_repaired(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let plans = [
        TopicPlan::led_by("copied", VICTIM, 6, &cluster.brokers()),
        TopicPlan {
            name: "single".to_owned(),
            replicas: vec![vec![VICTIM]; 6],
            settings: vec![("min.insync.replicas".to_owned(), "1".to_owned())],
        },
    ];
    for plan in &plans {
        cluster.create_topic(plan).await.unwrap();
    }
    testbed.await_calm().await;

    // Permissions do not stop root. Without the directory, the broker fails to write its next
    // checkpoint of high watermarks. The first directory has the metadata log, and must stay.
    let dir = cluster
        .folder()
        .join(format!("node-{}/disk/data-2", VICTIM.0));
    let moved = dir.with_extension("moved");
    fs::rename(&dir, &moved).unwrap();
    fs::write(&dir, "").unwrap();
    let failed_at = clock::now();

    let key = format!("log-dir-{VICTIM}");
    let is_open = |alert: &Notification| alert.key == key && !alert.is_over;
    let is_page = |alert: &Notification| is_open(alert) && alert.level == AlertLevel::Page;
    let status = testbed
        .await_status("the paging alert about the directory", |status| {
            status.alerts.iter().any(is_page)
        })
        .await;
    println!("log-dirs: page after {:?}", failed_at.elapsed());

    assert!(cluster.broker_pid(VICTIM).is_some(), "{VICTIM} has ended");
    let alerts = format!("{:?}", status.alerts);
    for part in [
        "data-2 of b1 has failed",
        "copied-",
        "then restart b1",
        "No other broker has a replica of single-",
    ] {
        assert!(alerts.contains(part), "{alerts}");
    }
    assert!(!alerts.contains("Start b1"), "{alerts}");

    // Follow the alert's advice.
    let stop: Fault = format!("terminate {VICTIM}").parse().unwrap();
    cluster.inject(&stop).unwrap();
    cluster.await_exit(VICTIM).await.unwrap();
    fs::remove_file(&dir).unwrap();
    fs::rename(&moved, &dir).unwrap();
    cluster.heal(&stop).unwrap();
    cluster.await_ready(VICTIM).await.unwrap();
    for plan in &plans {
        cluster.await_in_sync(&plan.name, PATIENCE).await.unwrap();
    }

    testbed
        .await_status("the end of the alert", |status| {
            !status.alerts.iter().any(is_open)
        })
        .await;
    testbed.await_calm().await;
}
