//! Tiered storage, a disk that fills up, and a broker that returns with an empty disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use tanist_lab::{ClusterOptions, Fault, TopicPlan};
use tanist_platform::clock;

use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, until};

const ARCHIVE: &str = "archive";

/// Kafka's order of the two entries depends on the random ID of the new directory.
const EMPTY_DISKS: usize = 3;

pub(crate) fn tiered_cluster() -> ClusterOptions {
    let remote = Path::new(env!("CARGO_TARGET_TMPDIR")).join("tiered-storage");
    // It exists only after an earlier run.
    let _ = fs::remove_dir_all(&remote);

    let settings = [
        "remote.log.storage.system.enable=true",
        "remote.log.storage.manager.class.name=\
         org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        &format!("rsm.config.dir={}", remote.display()),
        "remote.log.metadata.manager.listener.name=REPLICATION",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "remote.log.manager.task.interval.ms=1000",
        "log.retention.check.interval.ms=1000",
    ];
    ClusterOptions {
        // The lab has `LocalTieredStorage` only for this release.
        kafka: "4.4.0".to_owned(),
        settings: settings.map(str::to_owned).into(),
        ..ClusterOptions::default()
    }
}

pub(crate) async fn only_the_local_retention_keeps_remote_records(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let mut plan = TopicPlan::led_by(ARCHIVE, VICTIM, 1, &cluster.brokers());
    for (name, value) in [
        ("remote.storage.enable", "true"),
        ("segment.bytes", "1048576"),
    ] {
        plan.settings.push((name.to_owned(), value.to_owned()));
    }
    cluster.create_topic(&plan).await.unwrap();

    let producer: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", testbed.bootstrap())
        .create()
        .unwrap();
    let payload = "x".repeat(100_000);
    for hours_ago in (0..100).rev() {
        let written_ms = i64::try_from(clock::wall_ms()).unwrap() - hours_ago * 3_600_000;
        let record = FutureRecord::<str, str>::to(ARCHIVE)
            .payload(&payload)
            .timestamp(written_ms);
        let delivery = producer.send_result(record).unwrap();
        delivery.await.unwrap().unwrap();
    }

    let preview = |setting| ["change", "config", ARCHIVE, setting, "--dry-run"];
    testbed
        .await_words(&preview("local.retention.ms=1h"), "frees up to")
        .await;
    testbed
        .says(&["change", "config", ARCHIVE, "local.retention.ms=1h"])
        .await;
    let first_segment = log_dir(testbed).join("archive-0/00000000000000000000.log");
    until("the first segment to leave the disk", async || {
        (!first_segment.exists()).then_some(())
    })
    .await;
    let offsets = producer.client().fetch_watermarks(ARCHIVE, 0, PATIENCE);
    assert_eq!(offsets.unwrap(), (0, 100));

    let text = testbed
        .await_words(&preview("retention.ms=1d"), "frees no space")
        .await;
    assert!(text.contains("also from tiered storage"), "{text}");
    assert!(!text.contains("deletes nothing"), "{text}");
    testbed
        .await_words(&preview("retention.ms=1m"), "Lower that setting first")
        .await;
    testbed
        .await_words(&preview("cleanup.policy=compact"), "cannot compact")
        .await;
}

pub(crate) async fn full_disk_is_named_before_and_after_the_crash(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let plan = TopicPlan::led_by("filled", VICTIM, 3, &cluster.brokers());
    cluster.create_topic(&plan).await.unwrap();

    // The broker has a volume of its own, with 2 GiB.
    let filler = log_dir(testbed).with_file_name("filler");
    let fill = |size| {
        Command::new("fallocate")
            .args(["-l", size])
            .arg(&filler)
            .output()
            .unwrap()
    };
    assert!(fill("1750M").status.success());
    testbed
        .await_words(&["alerts"], "disk of b1 is nearly full")
        .await;

    // This takes all that is left, and the broker fails to write its next checkpoint.
    assert!(!fill("3G").status.success());
    testbed
        .await_words(&["alerts"], "A full disk may be the cause")
        .await;

    cluster.await_exit(VICTIM).await.unwrap();
    fs::remove_file(&filler).unwrap();
    cluster.restart(VICTIM).await.unwrap();
    testbed
        .await_status("the end of the ticket", |status| {
            let mut alerts = status.alerts.iter();
            !alerts.any(|alert| alert.key == "disk-b1" && !alert.is_over)
        })
        .await;
    testbed.await_calm().await;
}

/// Kafka lists each old disk for five minutes, which is longer than this case waits.
pub(crate) async fn broker_with_an_empty_disk_is_healthy_once_in_sync(testbed: &AutoTestbed) {
    let cluster = &testbed.cluster;
    let loaded = testbed.load_topic("emptied").await;
    let dir = log_dir(testbed);

    for _ in 0..EMPTY_DISKS {
        cluster.inject(&Fault::kill(VICTIM)).unwrap();
        cluster.await_exit(VICTIM).await.unwrap();
        fs::remove_dir_all(&dir).unwrap();
        fs::create_dir(&dir).unwrap();
        let identity = format!(
            "version=1\ncluster.id={}\nnode.id={}\n",
            cluster.cluster_id(),
            VICTIM.0
        );
        fs::write(dir.join("meta.properties"), identity).unwrap();
        cluster.restart(VICTIM).await.unwrap();
    }

    let returned_at = clock::now();
    testbed.failed_back(&loaded).await;
    println!("empty disk: healthy after {:.1?}", returned_at.elapsed());

    let mut tool = cluster.tool("MetadataQuorumCommand");
    tool.args([
        "--bootstrap-server",
        &testbed.bootstrap(),
        "describe",
        "--replication",
    ]);
    let table = String::from_utf8(tool.output().await.unwrap().stdout).unwrap();
    println!("{table}");
    let entries = table.lines().filter(|row| row.starts_with("1 "));
    assert!(entries.count() > 1, "Kafka no longer lists an old disk");
    testbed.nothing_is_lost("emptied", loaded.load).await;
}

fn log_dir(testbed: &AutoTestbed) -> PathBuf {
    testbed
        .cluster
        .folder()
        .join(format!("node-{}/disk/data-1", VICTIM.0))
}
