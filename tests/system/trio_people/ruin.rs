//! Damaged nodes: the audit log is lost, the disk is full, or the settings name another Kafka
//! cluster.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tanist_lab::trio::Trio;

use crate::missing::missing;
use crate::test_trio::{TestTrio, is_done, options, verdict};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, until, with_testbed};

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn lost_audit_log_is_restored_from_other_nodes() {
    with_testbed(async |testbed| {
        let nodes = TestTrio::open(testbed, options("observe")).await;
        let (leader, follower) = nodes.await_ready_without_topic().await;
        for reason in ["one", "two", "three"] {
            nodes
                .run_expecting(leader, &["pause", "--reason", reason], 0)
                .await;
            nodes.run_expecting(leader, &["resume"], 0).await;
        }

        nodes.await_same_head(follower, leader).await;
        nodes.trio.kill_node(follower).unwrap();
        let audit = nodes.trio.data_dir(follower).unwrap().join("audit");
        assert!(audit.is_dir(), "{audit:?}");
        fs::remove_dir_all(&audit).unwrap();
        nodes.trio.start_node(follower).unwrap();
        nodes.await_same_head(follower, leader).await;
        let original = nodes
            .run_expecting(leader, &["audit", "export"], 0)
            .await
            .stdout;

        let restored = nodes
            .run_expecting(follower, &["audit", "export"], 0)
            .await
            .stdout;
        assert_eq!(original, restored, "the restored audit log differs");
    });
}

/// A small file system, which is unmounted when dropped.
struct Small {
    mount: PathBuf,
    ballast: PathBuf,
}

impl Small {
    /// Mounts the file system. The error says why this machine cannot do it.
    fn mount(at: &Path) -> Result<Self, String> {
        fs::create_dir_all(at).unwrap();
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=96m", "tanist-test"])
            .arg(at)
            .output();
        let output = output.map_err(|error| format!("cannot run mount: {error}"))?;
        if !output.status.success() {
            return Err(format!(
                "cannot mount a small tmpfs: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            ));
        }

        Ok(Self {
            mount: at.to_owned(),
            ballast: at.join("ballast"),
        })
    }

    fn fill(&self) {
        let mut file = File::create(&self.ballast).unwrap();
        for size in [1 << 20, 4 << 10, 1] {
            let block = vec![7; size];
            loop {
                match file.write_all(&block) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }

    fn make_room(&self) {
        fs::remove_file(&self.ballast).unwrap();
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        // Unmount lazily, because a node may still write until the trio is dropped.
        let _ = Command::new("umount").arg("-l").arg(&self.mount).status();
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn full_disk_is_reported_and_the_other_nodes_act() {
    with_testbed(async |testbed| {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&testbed.cluster, folder.path(), options("auto")).unwrap();
        let small = match Small::mount(&trio.data_dir(3).unwrap()) {
            Ok(small) => small,
            Err(reason) => missing(&reason),
        };
        let topic = testbed.topic().await;
        let nodes = TestTrio::begin(trio, folder).await;
        let (leader, _) = nodes.await_ready().await;
        small.fill();
        let fault = testbed.freeze_victim();
        let took = testbed.recovered(&topic, fault).await;
        println!("one disk of three full: acks=all after {took:?}");
        assert!(
            took < BEFORE_KAFKA,
            "the other two nodes must act: {took:?}"
        );

        // If n3 leads the trio, it can stop between two steps. Its successor records how far it got.
        let has_ended = |entry: &Value| {
            let record = &entry["record"];
            let is_taken_over = leader == 3 && record["written_by"] != 3;
            is_done(entry) || (is_taken_over && record["body"]["outcome"]["status"] == "partial")
        };
        nodes.await_record(1, "an outcome", has_ended).await;
        until("the node to report its full disk", PATIENCE, async || {
            let log = log_without_records(&nodes.trio, 3);
            log.contains("make room").then_some(())
        })
        .await;
        let log = log_without_records(&nodes.trio, 3);
        println!("log of n3:\n{}", nodes.trio.log_tail(3));
        assert!(log.contains("no room left on the disk"), "{log}");
        assert!(!log.contains("panicked"), "{log}");
        small.make_room();

        // Do what the message says: make room and start the node again.
        nodes.trio.kill_node(3).unwrap();
        nodes.trio.start_node(3).unwrap();
        nodes.await_same_head(3, 1).await;
        nodes.run_expecting(3, &["status"], 0).await;
        for id in [1, 2, 3] {
            nodes.trio.kill_node(id).unwrap();
        }
    });
}

/// Returns what a node has logged about itself. Records can quote the alerts of other nodes.
fn log_without_records(trio: &Trio, id: u8) -> String {
    let log = fs::read_to_string(trio.log_file(id).unwrap()).unwrap();
    log.split_inclusive('\n')
        .filter(|line| !line.contains(" tanist::audit: "))
        .collect()
}

/// The valid ID of a cluster that does not exist.
const ANOTHER: &str = "AAAAAAAAAAAAAAAAAAAAAA";

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn tanist_reports_a_wrong_cluster_and_decides_nothing() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let mut options = options("auto");
        options.cluster_id = Some(ANOTHER.to_owned());
        let nodes = TestTrio::open(testbed, options).await;
        let leader = nodes.trio.await_leader(PATIENCE).await.unwrap();
        let real = testbed.cluster.cluster_id();
        let problem = until(
            "a problem that names both clusters and the setting",
            PATIENCE,
            async || {
                let problems = nodes.status(leader).await?["problems"].as_array()?.clone();
                let named = |problem: &&str| {
                    [ANOTHER, real, "bootstrap.servers"]
                        .iter()
                        .all(|word| problem.contains(word))
                };
                problems
                    .iter()
                    .filter_map(|problem| problem.as_str())
                    .find(named)
                    .map(ToOwned::to_owned)
            },
        )
        .await;

        println!("another cluster: {problem}");
        let before = testbed.cluster.topic(&topic.name).await.unwrap();
        let fault = testbed.freeze_victim();
        let took = testbed.recovered(&topic, fault).await;
        assert!(took >= BEFORE_KAFKA, "Tanist must not act: {took:?}");
        let after = testbed.cluster.topic(&topic.name).await.unwrap();
        assert!(
            before
                .partitions
                .iter()
                .zip(&after.partitions)
                .all(|(old, new)| old.replicas == new.replicas)
        );

        let records = nodes.records(leader).await;
        assert!(
            records.iter().all(|entry| verdict(entry).is_none()),
            "Tanist must not decide anything: {records:#?}"
        );
    });
}
