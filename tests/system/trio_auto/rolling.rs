//! `tanist demote` and `tanist restart` on real brokers under load.

use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Instant;

use tanist_lab::client::SteadyLoad;
use tanist_lab::{
    BrokerId, ClusterOptions, ControllerId, Fault, FaultKind, KraftMode, Testbed, TopicPlan,
};
use tanist_platform::clock;
use tokio::process::{Child, Command};

use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, mode_auto, until};

/// Stands in for `ssh`: the command creates a file with the ID, and ends when the test has
/// restarted that process.
struct Machines<'a> {
    testbed: &'a AutoTestbed,
    folder: tempfile::TempDir,
    /// The IDs of the restarted processes, in order.
    restarted: Vec<i32>,
    first_controller_at: Option<Instant>,
}

impl<'a> Machines<'a> {
    fn new(testbed: &'a AutoTestbed) -> Self {
        Self {
            testbed,
            folder: tempfile::tempdir().unwrap(),
            restarted: Vec::new(),
            first_controller_at: None,
        }
    }

    /// Starts `tanist restart` at a node.
    fn call(&self, node: u8, arguments: &str) -> Child {
        let file = self.folder.path().join("{broker}").display().to_string();
        let command = format!("touch {file}; while [ -e {file} ]; do sleep 0.1; done");
        let mut tanist = Command::new(self.testbed.trio.program());
        tanist.arg("restart").args(arguments.split(' ')).args([
            "--command",
            &command,
            "--timeout",
            "2m",
            "--config",
        ]);

        tanist
            .arg(self.testbed.trio.config(node).unwrap())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    fn requested(&self) -> Vec<PathBuf> {
        std::fs::read_dir(self.folder.path())
            .unwrap()
            .map(|file| file.unwrap().path())
            .collect()
    }

    /// Restarts a process in the background, as systemd does: SIGTERM, and a new start after its
    /// exit.
    fn restart(&mut self, file: PathBuf) {
        let id: i32 = file.file_name().unwrap().to_str().unwrap().parse().unwrap();
        if self.restarted.contains(&id) {
            return;
        }

        self.restarted.push(id);
        let cluster = Arc::clone(&self.testbed.cluster);
        let fault = match cluster.brokers().contains(&BrokerId(id)) {
            true => Fault::at(FaultKind::Terminate, BrokerId(id)),
            false => {
                self.first_controller_at.get_or_insert_with(clock::now);
                Fault::at(FaultKind::Terminate, ControllerId(id))
            }
        };

        tokio::task::spawn_blocking(move || {
            cluster.inject(&fault).unwrap();
            cluster.heal(&fault).unwrap();
            std::fs::remove_file(file).unwrap();
        });
    }

    /// Restarts what the call asks for, until it ends. A second request for a process is never
    /// served.
    async fn serve(&mut self, mut call: Child) -> ExitStatus {
        loop {
            let count = self.restarted.len();
            let ended = until("the next command, or the end of the call", async || {
                self.requested()
                    .into_iter()
                    .for_each(|file| self.restart(file));
                let ended = call.try_wait().unwrap();
                (ended.is_some() || count < self.restarted.len()).then_some(ended)
            });
            if let Some(status) = ended.await {
                return status;
            }
        }
    }
}

/// Returns a cluster with the setting that `docs/guides/install.md` recommends. Without it, a
/// follower waits for a second if it asks a new leader too early.
fn recommended() -> ClusterOptions {
    ClusterOptions {
        settings: vec!["replica.fetch.backoff.ms=100".to_owned()],
        ..ClusterOptions::default()
    }
}

/// Stops the load, and checks that each write has succeeded and can be read.
async fn no_write_failed(testbed: &AutoTestbed, topic: &str, load: SteadyLoad) {
    assert_eq!(testbed.nothing_is_lost(topic, load).await.failed, 0);
}

pub(crate) async fn demoted_broker_leads_nothing_until_it_is_promoted(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("demote").await;
    let leads = async || {
        let topic = testbed.cluster.topic("demote").await.unwrap();
        topic
            .partitions
            .iter()
            .any(|partition| partition.leader == Some(VICTIM.0))
    };
    let began = clock::now();
    testbed.says(&["demote", "b1"]).await;
    println!("demote: the command has ended after {:?}", began.elapsed());

    // Kafka's own rebalance elects the first replica.
    let topic = testbed.cluster.topic("demote").await.unwrap();
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.replicas.last() == Some(&VICTIM.0)),
        "{topic:?}"
    );

    assert!(!leads().await);
    testbed.says(&["promote", "b1"]).await;
    testbed.failed_back(&loaded).await;

    // The active controller comes last.
    let active = testbed.status(1).await.unwrap().controller.unwrap();
    let first = if active.0 == 1 { 2 } else { 1 };
    let failed = testbed
        .trio
        .run_command(2, &["restart", "b1", "b2", "--command", "exit 4{broker}"])
        .await
        .unwrap();
    println!("{}{}", failed.stdout, failed.stderr);
    assert!(
        failed.exit_code == 1
            && failed.stdout.contains(&format!(
                "the command for b{first} has failed with exit status 4{first}"
            ))
    );

    assert!(
        failed
            .stdout
            .contains("To go on: tanist restart resume --command 'exit 4{broker}'\n")
    );
    testbed.failed_back(&loaded).await;
    testbed.says(&["restart", "cancel"]).await;
    let audit_log = testbed
        .trio
        .run_command(1, &["audit", "export"])
        .await
        .unwrap()
        .stdout;

    assert!(audit_log.contains("command_failed") && !audit_log.contains("exit 4"));
    no_write_failed(testbed, "demote", loaded.load).await;
}

pub(crate) async fn six_brokers_are_restarted_without_a_failed_write() {
    let six = Testbed::start(ClusterOptions {
        brokers: 6,
        ..recommended()
    })
    .await
    .unwrap();
    let testbed = AutoTestbed::start(six, mode_auto()).await;
    for (topic, arguments) in [
        ("one-by-one", "--all"),
        ("by-racks", "b1 b2 b3 b4 b5 b6 --at-once 2"),
    ] {
        // One replica in each rack, in all combinations. b1 and b4 are in the same rack, and so on.
        let replicas = |number: i32| {
            (0..3)
                .map(|place| (number + place) % 3)
                .map(|rack| BrokerId(1 + rack + 3 * ((number >> rack) & 1)))
                .collect()
        };
        let plan = TopicPlan {
            name: topic.to_owned(),
            replicas: (0..24).map(replicas).collect(),
            settings: Vec::new(),
        };

        let load = testbed.load(&testbed.cluster.create_topic(&plan).await.unwrap());
        until("the load to start", async || {
            (load.acknowledged_count() > 100).then_some(())
        })
        .await;

        // The producer pauses until each partition of the new topic has accepted a record. The
        // restart is not the reason.
        load.reset_stats();
        let active = testbed.status(1).await.unwrap().controller.unwrap();
        let mut machines = Machines::new(&testbed);
        let began = clock::now();
        assert!(machines.serve(machines.call(1, arguments)).await.success());

        // Controllers come last, so both runs compare the same six brokers.
        let brokers_took = machines
            .first_controller_at
            .unwrap_or_else(clock::now)
            .duration_since(began);
        println!(
            "{topic}: six brokers in {brokers_took:?}, all of {:?} in {:?}",
            machines.restarted,
            began.elapsed()
        );

        if arguments == "--all" {
            assert_eq!(
                (machines.restarted.len(), machines.restarted.last()),
                (9, Some(&active.0))
            );
        }

        let after = testbed
            .cluster
            .await_in_sync(topic, PATIENCE)
            .await
            .unwrap();
        for (partition, replicas) in after.partitions.iter().zip(&plan.replicas) {
            assert_eq!(partition.leader, Some(replicas[0].0), "{after:?}");
        }

        no_write_failed(&testbed, topic, load).await;
    }
}

pub(crate) async fn restart_goes_on_after_its_call_and_a_node_have_died() {
    let combined = Testbed::start(ClusterOptions {
        kraft_mode: KraftMode::Combined,
        ..recommended()
    })
    .await
    .unwrap();
    let testbed = AutoTestbed::start(combined, mode_auto()).await;
    demoted_broker_leads_nothing_until_it_is_promoted(&testbed).await;
    let loaded = testbed.load_topic("resumed").await;
    loaded.load.reset_stats();
    let mut machines = Machines::new(&testbed);
    let mut first = machines.call(1, "--all");
    until("the first command", async || machines.requested().pop()).await;
    assert!(
        !machines.call(2, "--all").wait().await.unwrap().success(),
        "only one restart runs at a time"
    );

    // The command survives its call, and restarts the broker only after the resume.
    first.kill().await.unwrap();
    let leader = testbed.trio.await_leader(PATIENCE).await.unwrap();
    testbed.trio.kill_node(leader).unwrap();
    let new_leader = async || {
        testbed
            .trio
            .await_leader(PATIENCE)
            .await
            .ok()
            .filter(|new| *new != leader)
    };

    let other = until("another node to lead", new_leader).await;
    let call_of = async || Some(testbed.status(other).await?.restart?.call);
    let old_call = call_of().await;
    let second = machines.call(other, "resume");
    until("the resume", async || {
        (call_of().await != old_call).then_some(())
    })
    .await;
    assert!(machines.serve(second).await.success());
    assert_eq!(
        (machines.restarted.len(), machines.requested().len()),
        (3, 0)
    );

    testbed.trio.start_node(leader).unwrap();
    testbed.failed_back(&loaded).await;
    no_write_failed(&testbed, "resumed", loaded.load).await;
}
