//! What each case needs: a cluster, a trio, and a topic under load whose partitions are led by the
//! victim.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::time::{Duration, Instant};

use tanist_kafka_client::wire::TopicView;
use tanist_lab::client::{LoadReport, SteadyLoad};
use tanist_lab::trio::{NODE_IDS, Trio, TrioOptions};
use tanist_lab::{Acks, BrokerId, Testbed, TopicPlan};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::status::StatusView;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{IncidentId, NodeId};
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::outcome::Outcome;
use tanist_model::failover::plan::Plan;
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::kafka::timeouts::REPLACE_SILENT_AFTER;
use tanist_platform::clock;

pub(crate) const VICTIM: BrokerId = BrokerId(1);
pub(crate) const PARTITIONS: i32 = 6;
/// Longer than any step takes on a busy machine. Steps that must be fast have their own time
/// limits.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(150);
pub(crate) const RECORDS_PER_S: u32 = 200;

/// Returns the options of a trio that moves leaders by itself.
pub(crate) fn mode_auto() -> TrioOptions {
    TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"))
}

/// Returns the options of a trio that does not leave a silent leader to Kafka, as Tanist recommends
/// for clients with short timeouts.
pub(crate) fn short_timeouts() -> TrioOptions {
    mode_auto().with_setting("act.replace_silent_after", REPLACE_SILENT_AFTER)
}

/// Returns the options of [`mode_auto`] with a throttle, so that reassignments take several seconds.
pub(crate) fn slow_reassignments() -> TrioOptions {
    mode_auto().with_setting("change.throttle", "\"10MB\"")
}

/// A cluster, and a trio whose nodes can reach all brokers.
pub(crate) struct AutoTestbed {
    lab: Testbed,
    pub(crate) trio: Trio,
    /// The last field, so that it is removed after the processes that write to it.
    _folder: tempfile::TempDir,
}

/// The topic of one case, with a steady load.
pub(crate) struct LoadedTopic {
    pub(crate) topic: TopicView,
    pub(crate) load: SteadyLoad,
    /// The last audit record before the case.
    since: u64,
}

impl Deref for AutoTestbed {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        &self.lab
    }
}

impl AutoTestbed {
    pub(crate) async fn start(lab: Testbed, options: TrioOptions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let began = clock::now();
        let trio = Trio::start(&lab.cluster, folder.path(), options)
            .await
            .unwrap();
        let leader = trio.await_leader(PATIENCE).await.unwrap();
        println!("trio led by n{leader} after {:?}", began.elapsed());
        let testbed = Self {
            lab,
            trio,
            _folder: folder,
        };
        testbed.await_calm().await;
        testbed
    }

    /// Creates a topic that the victim leads, and starts a load on it. Waits until the trio knows
    /// the topic.
    pub(crate) async fn load_topic(&self, name: &str) -> LoadedTopic {
        let partitions = usize::try_from(PARTITIONS).unwrap();
        self.load_topic_as_planned(TopicPlan::led_by(
            name,
            VICTIM,
            partitions,
            &self.cluster.brokers(),
        ))
        .await
    }

    pub(crate) async fn load_topic_as_planned(&self, plan: TopicPlan) -> LoadedTopic {
        let topic = self.create_as_planned(&plan).await.unwrap();

        let led = u32::try_from(
            plan.replicas
                .iter()
                .filter(|replicas| replicas[0] == VICTIM)
                .count(),
        )
        .unwrap();
        self.await_status(
            "the trio to know the topic, with no open incident",
            |status| {
                self.is_calm(status)
                    && status
                        .brokers
                        .iter()
                        .any(|broker| broker.id == VICTIM && led <= broker.partitions_led)
            },
        )
        .await;

        let steady = self.load(&topic);
        let since = self.status(1).await.unwrap().audit.index.0;
        until("the load to start", async || {
            (steady.acknowledged_count() > 100).then_some(())
        })
        .await;
        LoadedTopic {
            topic,
            load: steady,
            since,
        }
    }

    pub(crate) fn load(&self, topic: &TopicView) -> SteadyLoad {
        self.start_load(topic, RECORDS_PER_S).unwrap()
    }

    /// Waits until every partition accepts records again. Returns the time of the slowest one.
    pub(crate) async fn serves(&self, loaded: &LoadedTopic, acks: Acks, from: Instant) -> Duration {
        self.await_recovery(&loaded.topic, acks, from, Duration::from_secs(30))
            .await
            .unwrap()
    }

    /// Waits until the victim leads again, all replicas are in sync, and the replica lists are as
    /// before.
    pub(crate) async fn failed_back(&self, loaded: &LoadedTopic) {
        let order = |topic: &TopicView| -> Vec<(Option<i32>, Vec<i32>)> {
            topic
                .partitions
                .iter()
                .map(|partition| (partition.leader, partition.replicas.clone()))
                .collect()
        };
        let before = order(&loaded.topic);
        let began = clock::now();

        until("leaders and replicas to be as before", async || {
            let topic = self
                .cluster
                .await_in_sync(&loaded.topic.name, PATIENCE)
                .await
                .unwrap();
            (order(&topic) == before).then_some(())
        })
        .await;

        println!(
            "{}: failed back {:?} after its return",
            loaded.topic.name,
            began.elapsed()
        );
        self.await_calm().await;
    }

    /// Stops the load and checks that all acknowledged records can be read.
    pub(crate) async fn nothing_is_lost(&self, name: &str, steady: SteadyLoad) -> LoadReport {
        let report = self.stop_load_without_loss(name, steady).await.unwrap();
        assert!(report.acknowledged.len() > 100, "the load was too small");

        self.cluster.delete_topic(name).await.unwrap();
        report
    }

    /// Ends a case. Checks that no record was lost, and that all nodes have the same valid audit
    /// log.
    pub(crate) async fn end(&self, loaded: LoadedTopic) {
        let name = loaded.topic.name.clone();
        self.decisions_are_repeatable(&loaded).await;
        self.nothing_is_lost(&name, loaded.load).await;
        self.verified().await;
    }

    /// Replays the incidents of this case from the audit log. Each decision must give the same
    /// result.
    async fn decisions_are_repeatable(&self, loaded: &LoadedTopic) {
        let records = self.records(1, loaded).await;
        let decided: Vec<_> = records
            .iter()
            .filter(|entry| matches!(entry.record.body, Body::Decided(_)))
            .collect();
        for incident in decided
            .iter()
            .filter_map(|entry| entry.record.incident)
            .collect::<BTreeSet<_>>()
        {
            self.says(&["replay", &incident.to_string()]).await;
        }

        println!(
            "{}: {} decisions give the same result again",
            loaded.topic.name,
            decided.len()
        );
    }

    /// Ends all incidents with `tanist undo`, as soon as that is possible.
    pub(crate) async fn undo_all(&self) {
        until("the end of all incidents", async || {
            let incidents = self.status(1).await?.incidents;
            for incident in &incidents {
                self.trio
                    .run_command(1, &["undo", &incident.id.to_string()])
                    .await
                    .unwrap();
            }
            incidents.is_empty().then_some(())
        })
        .await;
    }

    /// Exports the audit log for tests/fixtures (see CONTRIBUTING.md).
    pub(crate) async fn keep_history(&self, name: &str) {
        let output = self
            .trio
            .run_command(1, &["audit", "export"])
            .await
            .unwrap();
        let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        std::fs::write(&file, output.stdout).unwrap();
        println!("audit log exported to {}", file.display());
    }

    /// Waits until all nodes have the same last audit record, and verifies their audit logs.
    pub(crate) async fn verified(&self) {
        until("the same last record on all nodes", async || {
            let mut heads = BTreeSet::new();
            for id in NODE_IDS {
                let audit = self.status(id).await?.audit;
                heads.insert((audit.index, audit.hash?));
            }
            (heads.len() == 1).then_some(())
        })
        .await;

        for id in NODE_IDS {
            let output = self
                .trio
                .run_command(id, &["audit", "verify"])
                .await
                .unwrap();
            assert_eq!(
                output.exit_code, 0,
                "n{id}: {}{}",
                output.stdout, output.stderr
            );
        }
    }

    /// Runs a command that must succeed.
    pub(crate) async fn says(&self, command: &[&str]) {
        let output = self.trio.run_command(1, command).await.unwrap();
        assert_eq!(
            output.exit_code, 0,
            "{command:?}: {}{}",
            output.stdout, output.stderr
        );
    }

    /// Repeats a command on each node until its answer has these words. Prints the last answer, and
    /// returns it as one line.
    pub(crate) async fn await_words(&self, command: &[&str], words: &str) -> String {
        let mut shown = String::new();
        let mut line = String::new();
        for node in NODE_IDS {
            until(
                &format!("{words:?} in {command:?} on n{node}"),
                async || {
                    let output = self.trio.run_command(node, command).await.ok()?;
                    shown = output.stdout + &output.stderr;
                    line = shown.split_whitespace().collect::<Vec<_>>().join(" ");
                    line.contains(words).then_some(())
                },
            )
            .await;
        }

        println!("$ tanist {}\n{shown}", command.join(" "));
        line
    }

    /// Returns the address of a broker for clients.
    pub(crate) fn bootstrap(&self) -> String {
        self.cluster.bootstrap(tanist_lab::Listener::Clients)[0].to_string()
    }

    pub(crate) async fn status(&self, id: u8) -> Option<StatusView> {
        let answer = self.trio.status(id).await?;
        Some(serde_json::from_value(answer.get("status")?.clone()).expect("can parse the status"))
    }

    /// Waits until the status of the trio leader meets a condition, and returns it.
    pub(crate) async fn await_status(
        &self,
        awaited: &str,
        holds: impl Fn(&StatusView) -> bool,
    ) -> StatusView {
        until(awaited, async || {
            let leader = self.status(1).await?.trio_leader?;
            let status = self.status(u8::try_from(leader.0).ok()?).await?;
            (status.trio_leader == Some(status.node) && holds(&status)).then_some(status)
        })
        .await
    }

    /// Waits until all nodes can reach all brokers and no incident is open.
    pub(crate) async fn await_calm(&self) {
        self.await_status(
            "all nodes to reach all brokers, with no open incident",
            |status| self.is_calm(status),
        )
        .await;
    }

    fn is_calm(&self, status: &StatusView) -> bool {
        status.incidents.is_empty()
            && status.brokers.len() == self.cluster.brokers().len()
            && status.brokers.iter().all(|broker| {
                matches!(broker.state, BrokerState::Active | BrokerState::Unknown)
                    && broker.observations.len() == NODE_IDS.len()
                    && broker
                        .observations
                        .values()
                        .all(|observation| observation.reachability == Reachability::Reachable)
            })
    }

    /// Returns what a node has recorded since the beginning of the case.
    pub(crate) async fn records(&self, id: u8, loaded: &LoadedTopic) -> Vec<AuditEntry> {
        let since = (loaded.since + 1).to_string();
        let output = self
            .trio
            .run_command(
                id,
                &[
                    "audit", "list", "--all", "--last", "200", "--from", &since, "-o", "json",
                ],
            )
            .await
            .unwrap();

        let mut answer = output.json().unwrap();
        serde_json::from_value(answer["records"]["entries"].take())
            .unwrap_or_else(|error| panic!("{error}: {}", output.stdout))
    }

    pub(crate) async fn await_records<T>(
        &self,
        id: u8,
        loaded: &LoadedTopic,
        awaited: &str,
        shown: impl Fn(&[AuditEntry]) -> Option<T>,
    ) -> T {
        until(awaited, async || shown(&self.records(id, loaded).await)).await
    }

    /// Heals all faults that a case may have left, and waits until all brokers are healthy.
    pub(crate) async fn heal_all(&self) {
        self.heal_brokers(PATIENCE).await.unwrap();
        self.await_calm().await;
    }

    pub(crate) async fn print_diagnosis(&self) {
        for id in NODE_IDS {
            println!("n{id}:\n{}", self.trio.log_tail(id));
        }
        for question in [&["status"][..], &["audit", "list", "--all", "--last", "60"]] {
            if let Ok(output) = self.trio.run_command(1, question).await {
                println!("{}{}", output.stdout, output.stderr);
            }
        }
    }
}

/// Calls `look` until it returns a value. Panics after `PATIENCE`.
pub(crate) async fn until<T>(awaited: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let end = clock::now() + PATIENCE;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(clock::now() < end, "waited {PATIENCE:?} for {awaited}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A committed plan, with its outcome if that is recorded.
#[derive(Debug, Clone)]
pub(crate) struct Intent {
    pub(crate) incident: IncidentId,
    pub(crate) plan: Plan,
    pub(crate) outcome: Option<Outcome>,
    pub(crate) by: NodeId,
}

pub(crate) fn intents(records: &[AuditEntry]) -> Vec<Intent> {
    let outcome = |incident: Option<IncidentId>, digest| {
        records.iter().find_map(|entry| {
            let Body::Outcome(outcome) = &entry.record.body else {
                return None;
            };
            (entry.record.incident == incident && Some(outcome.plan) == digest)
                .then(|| outcome.clone())
        })
    };

    let decided = records.iter().filter_map(|entry| {
        let Body::Decided(decision) = &entry.record.body else {
            return None;
        };
        matches!(decision.verdict, DecidedAction::Act { .. }).then_some(())?;
        Some(Intent {
            incident: entry.record.incident?,
            plan: decision.plan.clone()?,
            outcome: outcome(entry.record.incident, decision.plan_digest),
            by: entry.record.written_by,
        })
    });

    decided.collect()
}

pub(crate) fn opened(records: &[AuditEntry]) -> Vec<IncidentId> {
    let opens = records
        .iter()
        .filter(|entry| matches!(entry.record.body, Body::IncidentOpened(_)));
    opens
        .filter_map(|entry| entry.record.incident.or(Some(IncidentId(entry.index.0))))
        .collect()
}
