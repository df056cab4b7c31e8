//! A trio with the commands and checks that all tests need.

use std::time::Duration;

use serde_json::Value;
use tanist_lab::trio::{CommandOutput, NODE_IDS, Trio, TrioOptions};
use tanist_platform::clock;
use tempfile::TempDir;

use crate::testbed::{PATIENCE, PeopleTestbed, VICTIM, until};

/// Long, because three unoptimised nodes and six JVMs share two cores.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

pub(crate) struct TestTrio {
    pub(crate) trio: Trio,
    _folder: TempDir,
}

pub(crate) fn options(mode: &str) -> TrioOptions {
    // Most tests freeze a broker. Short timeouts leave them time to act before Kafka does.
    TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"))
        .with_setting("act.mode", &format!("{mode:?}"))
        .with_setting("detect.timeout", "\"1s\"")
        .with_setting("act.replace_silent_after", "\"1s\"")
}

impl TestTrio {
    pub(crate) async fn open(testbed: &PeopleTestbed, options: TrioOptions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::start(&testbed.cluster, folder.path(), options)
            .await
            .unwrap();
        Self {
            trio,
            _folder: folder,
        }
    }

    /// Starts a trio whose third node has one more line in its settings.
    pub(crate) async fn open_with_third(
        testbed: &PeopleTestbed,
        options: TrioOptions,
        line: &str,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&testbed.cluster, folder.path(), options).unwrap();
        let config = trio.config(3).unwrap();
        let text = std::fs::read_to_string(config).unwrap();
        std::fs::write(config, format!("{text}{line}\n")).unwrap();
        Self::begin(trio, folder).await
    }

    /// Initialises and starts the nodes of a prepared trio.
    pub(crate) async fn begin(trio: Trio, folder: TempDir) -> Self {
        let nodes = Self {
            trio,
            _folder: folder,
        };
        for id in NODE_IDS {
            nodes.run_expecting(id, &["node", "init"], 0).await;
            nodes.trio.start_node(id).unwrap();
        }
        nodes
    }

    pub(crate) async fn run_command(&self, id: u8, command: &[&str]) -> CommandOutput {
        let output = self.trio.run_command(id, command).await.unwrap();
        assert!(
            !output.stderr.contains("panicked"),
            "{command:?}: {}",
            output.stderr
        );
        output
    }

    /// Runs a command that must exit with this status.
    pub(crate) async fn run_expecting(
        &self,
        id: u8,
        command: &[&str],
        status: i32,
    ) -> CommandOutput {
        let output = self.run_command(id, command).await;
        assert_eq!(
            output.exit_code, status,
            "n{id} {command:?}: {}{}",
            output.stdout, output.stderr
        );
        output
    }

    pub(crate) async fn status(&self, id: u8) -> Option<Value> {
        self.trio
            .status(id)
            .await
            .map(|answer| answer["status"].clone())
    }

    /// Waits until the trio has a leader, all nodes can reach all brokers, and the victim leads
    /// partitions. Returns the leader and a follower.
    pub(crate) async fn await_ready(&self) -> (u8, u8) {
        self.await_ready_with(1).await
    }

    /// Like `await_ready`, but does not wait for a topic.
    pub(crate) async fn await_ready_without_topic(&self) -> (u8, u8) {
        self.await_ready_with(0).await
    }

    async fn await_ready_with(&self, partitions_led_min: u64) -> (u8, u8) {
        let reachable_from_all = |broker: &Value| {
            let observations = broker["observations"].as_object();
            observations.is_some_and(|observations| {
                observations.len() == NODE_IDS.len()
                    && observations
                        .values()
                        .all(|observation| observation["reachability"] == "reachable")
            })
        };

        let mut last = Value::Null;
        let end = clock::now() + SETTLED_WITHIN;
        loop {
            let leader = self.trio.await_leader(SETTLED_WITHIN).await.unwrap();
            if let Some(status) = self.status(leader).await {
                let brokers = status["brokers"].as_array().cloned().unwrap_or_default();
                let leads = brokers.iter().any(|broker| {
                    broker["id"] == VICTIM.0
                        && broker["partitions_led"]
                            .as_u64()
                            .is_some_and(|led| led >= partitions_led_min)
                });
                if brokers.len() == 3 && leads && brokers.iter().all(reachable_from_all) {
                    return (
                        leader,
                        NODE_IDS.into_iter().find(|id| *id != leader).unwrap(),
                    );
                }
                last = status;
            }

            assert!(clock::now() < end, "the trio is not ready: {last:#}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns a node's newest records, oldest first.
    pub(crate) async fn records(&self, id: u8) -> Vec<Value> {
        let output = self
            .run_expecting(
                id,
                &["audit", "list", "--all", "--last", "200", "-o", "json"],
                0,
            )
            .await;
        output.json().unwrap()["records"]["entries"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    /// Waits for a record. If it does not come, panics with the node's audit log.
    pub(crate) async fn await_record(
        &self,
        id: u8,
        awaited: &str,
        matches: impl Fn(&Value) -> bool,
    ) -> Value {
        let find = async || {
            self.records(id)
                .await
                .into_iter()
                .find(|entry| matches(entry))
        };
        let Ok(record) = tokio::time::timeout(PATIENCE, until(awaited, SETTLED_WITHIN, find)).await
        else {
            let log = self
                .run_command(id, &["audit", "list", "--all", "--last", "200"])
                .await
                .stdout;
            panic!("waited {PATIENCE:?} for {awaited}:\n{log}");
        };

        record
    }

    pub(crate) async fn intents(&self, id: u8) -> usize {
        self.records(id)
            .await
            .iter()
            .filter(|entry| verdict(entry) == Some("act"))
            .count()
    }

    /// Waits until the node `asked` follows another trio leader than `before`. Returns the new
    /// leader.
    pub(crate) async fn another_leads(&self, asked: u8, before: u8) -> u8 {
        until("another node to lead", PATIENCE, async || {
            let leader = self.status(asked).await?["trio_leader"].as_u64()?;
            (leader != u64::from(before)).then(|| u8::try_from(leader).unwrap())
        })
        .await
    }

    /// Waits until two nodes have the same last record, and verifies the audit log.
    pub(crate) async fn await_same_head(&self, id: u8, other: u8) {
        until("the same last record on both nodes", PATIENCE, async || {
            let this = self.status(id).await?;
            let that = self.status(other).await?;
            let equal =
                this["audit"]["hash"].is_string() && this["audit"]["hash"] == that["audit"]["hash"];
            (equal && self.run_command(id, &["audit", "verify"]).await.exit_code == 0).then_some(())
        })
        .await;
    }
}

pub(crate) fn kind(entry: &Value) -> &str {
    let body = &entry["record"]["body"];
    body.as_str()
        .or_else(|| body.as_object()?.keys().next().map(String::as_str))
        .unwrap_or_default()
}

pub(crate) fn verdict(entry: &Value) -> Option<&str> {
    let verdict = entry["record"]["body"].get("decided")?.get("verdict")?;
    verdict
        .as_str()
        .or_else(|| verdict.as_object()?.keys().next().map(String::as_str))
}

pub(crate) fn is_done(entry: &Value) -> bool {
    entry["record"]["body"]["outcome"]["status"] == "done"
}

pub(crate) fn is_held_by_pause(entry: &Value) -> bool {
    verdict(entry) == Some("do_nothing")
        && entry["record"]["body"]["decided"]["verdict"]
            .to_string()
            .contains("paused")
}
