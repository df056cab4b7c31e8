//! The cluster, the Tanist nodes and the clients of the demo, and each part of its story.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::{task, time};

use super::baseline::kafka_baseline;
use super::failover_report::{self, CompletedPlan, ObservedFailover, failover_lines, timed};
use super::{DemoArgs, Llm, PARTITIONS};
use crate::admin::TopicPlan;
use crate::audit_records::{self, parse_entries};
use crate::client::{FinalRead, LoadOptions, Probe, SteadyLoad, final_read};
use crate::cluster::Cluster;
use crate::options::{Authentication, ClusterOptions};
use crate::trio::{CommandOutput, Trio, TrioOptions};
use crate::wait::Wait;
use crate::{BrokerId, Fault, LabError, Listener, ModelServer, TANIST_NODES};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{IncidentId, TopicId};
use tanist_model::failover::plan::Origin;
use tanist_model::failover::review::ReviewAnswer;
use tanist_model::kafka::authentication::SaslMechanism;
use tanist_platform::clock;
use tanist_text::render::review_lines;

/// Long enough for JVMs on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// Kafka alone needs about 9 s, so partitions that refuse writes for longer than this are a failure
/// of the demo.
const WATCH_TIME: Duration = Duration::from_secs(30);
/// Longer than Tanist waits for the model, so that the demo can show Tanist's own reason if there
/// is no review.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RECORDS_PER_S: u32 = 50;
/// The demo runs with the settings that people see in this file.
const SETTINGS: &str = include_str!("../../../../config/demo.toml");

/// Everything that runs.
#[derive(Debug)]
pub(super) struct DemoTestbed {
    trio: Trio,
    loads: BTreeMap<String, SteadyLoad>,
    topic_ids: BTreeMap<String, TopicId>,
    model: Option<ModelServer>,
    killed_node: Option<u8>,
    killed_broker: Option<BrokerId>,
    // The last field, because the nodes must stop before the cluster that they watch.
    cluster: Cluster,
}

impl DemoTestbed {
    /// Starts everything and waits until Tanist sees all brokers.
    pub(super) async fn start(program: &Path, args: &DemoArgs) -> Result<Self, LabError> {
        let begun = clock::now();
        println!("Starting a Kafka cluster (3 brokers) and 3 Tanist nodes. This takes about 30 s.");
        let start_model = async {
            if args.llm == Llm::On {
                Some(ModelServer::start().await)
            } else {
                None
            }
        };

        let secured = TANIST_NODES.into_iter().filter(|_| args.secure);
        let authentications = secured
            .map(|node| (node, Authentication::Sasl(SaslMechanism::ScramSha512)))
            .collect();
        let start_cluster = Cluster::start(ClusterOptions {
            authentications,
            ..ClusterOptions::default()
        });
        let (model, cluster) = tokio::join!(start_model, start_cluster);
        let cluster = cluster?;
        let settings = SETTINGS
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .map(str::to_owned);

        let mut options = TrioOptions {
            program: program.to_owned(),
            settings: settings.collect(),
            cluster_id: None,
        };
        let (model, model_text) = match model {
            Some(Ok(Some(model))) => {
                options = options.with_setting("llm.url", &format!("{:?}", model.url));
                options = options.with_setting("llm.model", "\"smollm2\"");
                options = options.with_setting("llm.doubts", "\"advise\"");
                let extra = format!("{:?}", ModelServer::REQUEST_EXTRA);
                options = options.with_setting("llm.request_extra", &extra);
                let tokens_max = ModelServer::ANSWER_TOKENS_MAX.to_string();
                options = options.with_setting("llm.answer_tokens_max", &tokens_max);
                let text = "A tiny language model reviews each decision. It is a toy for tests.\n\
                            To use a real model, set llm.url and llm.model in the settings.";
                (Some(model), text.to_owned())
            }
            Some(Ok(None)) => (
                None,
                "No language model reviews the plans, because llama-server is missing.".to_owned(),
            ),
            Some(Err(why)) => (None, format!("No language model reviews the plans: {why}")),
            None => (
                None,
                "No language model reviews the plans (--llm off).".to_owned(),
            ),
        };

        let folder = cluster.folder().join("trio");
        let trio = Trio::start(&cluster, &folder, options).await?;
        let loads = BTreeMap::new();
        let topic_ids = BTreeMap::new();
        let mut testbed = Self {
            trio,
            loads,
            topic_ids,
            model,
            killed_node: None,
            killed_broker: None,
            cluster,
        };

        for (broker, topic) in [super::FIRST_FAILURE, super::SECOND_FAILURE] {
            testbed.start_load(broker, topic).await?;
        }

        testbed.trio.await_leader(STEP_TIMEOUT).await?;
        testbed.await_trio_ready().await?;
        println!(
            "Ready after {} s. Clients write {} records/s with acks=all to {} partitions.",
            begun.elapsed().as_secs(),
            2 * RECORDS_PER_S,
            2 * PARTITIONS
        );
        if args.secure {
            println!(
                "Tanist authenticates to all brokers over SASL_SSL with SCRAM-SHA-512.\n\
                 The demo's own clients, and the brokers among themselves, use plain text on this \
                 machine."
            );
        }

        println!("{model_text}");
        Ok(testbed)
    }

    /// Creates a topic that `broker` leads, and starts its clients.
    async fn start_load(&mut self, broker: BrokerId, topic: &str) -> Result<(), LabError> {
        let partitions = usize::try_from(PARTITIONS).unwrap_or_default();
        let plan = TopicPlan::led_by(topic, broker, partitions, &self.cluster.brokers());
        let made = self.cluster.create_topic(&plan).await?;
        self.topic_ids
            .insert(topic.to_owned(), TopicId(made.id.into_bytes()));
        let load = SteadyLoad::start(&LoadOptions {
            brokers: self.cluster.bootstrap(Listener::Clients),
            topic: topic.to_owned(),
            partitions: PARTITIONS,
            records_per_s: RECORDS_PER_S,
        })?;

        self.loads.insert(topic.to_owned(), load);
        Ok(())
    }

    /// Kills a broker and tells what happened until its partitions accepted writes again.
    pub(super) async fn failover(
        &mut self,
        (broker, topic): (BrokerId, &str),
    ) -> Result<IncidentId, LabError> {
        self.await_trio_ready().await?;
        let since = audit_records::last_index(&self.trio, self.running_node()).await?;
        let probe = Probe::new(self.cluster.bootstrap(Listener::Clients), topic, PARTITIONS);
        let fault = self.cluster.inject(&Fault::kill(broker))?;
        let fault_wall_ms = clock::wall_ms();
        self.killed_broker = Some(broker);
        let (recovery, _) = probe.measure_both_acks(fault, WATCH_TIME).await;
        let ours = |origin: &Origin| -> bool {
            matches!(origin, Origin::Finding { broker: found, .. } if *found == broker)
        };
        let completed = self
            .await_completed_plan(since, &format!("Tanist to act on {broker}"), ours)
            .await?;

        let observed = ObservedFailover {
            fault_wall_ms,
            broker,
            topic: self
                .topic_ids
                .get(topic)
                .copied()
                .unwrap_or(TopicId([0; 16])),
            recovery: &recovery,
            kafka_alone: kafka_baseline(PARTITIONS),
        };

        failover_lines(&completed, &observed)
            .iter()
            .for_each(|line| println!("{line}"));
        Ok(completed.incident)
    }

    /// Starts a broker again and waits until it leads its partitions.
    pub(super) async fn failback(
        &mut self,
        (broker, topic): (BrokerId, &str),
    ) -> Result<(), LabError> {
        let stable = failback_after()?.as_secs();
        println!(
            "   It must catch up and be stable for {stable} s (5 min by default). This takes \
             about 15 s."
        );
        let since = audit_records::last_index(&self.trio, self.running_node()).await?;
        let begun = clock::now();
        self.cluster.heal(&Fault::kill(broker))?;
        self.cluster.await_ready(broker).await?;
        self.killed_broker = None;
        println!(
            "{}",
            timed(begun.elapsed(), &format!("{broker} accepts connections"))
        );

        self.cluster.await_in_sync(topic, STEP_TIMEOUT).await?;
        println!("{}", timed(begun.elapsed(), "all its replicas are in sync"));
        let ours = |origin: &Origin| -> bool {
            matches!(origin, Origin::Failback { broker: back, .. } if *back == broker)
        };
        self.await_completed_plan(since, &format!("{broker} to lead again"), ours)
            .await?;
        let view = self.cluster.topic(topic).await?;
        let leads = view
            .partitions
            .iter()
            .filter(|partition| partition.leader == Some(broker.0))
            .count();

        println!(
            "{}",
            timed(
                begun.elapsed(),
                &format!("{broker} leads {leads} partitions again")
            )
        );
        Ok(())
    }

    /// Kills the trio leader and waits for the next one.
    pub(super) async fn kill_trio_leader(&mut self) -> Result<(), LabError> {
        let leader = self.trio.await_leader(STEP_TIMEOUT).await?;
        let begun = clock::now();
        self.trio.kill_node(leader)?;
        self.killed_node = Some(leader);
        let wait = Wait::begin("another Tanist node to become trio leader", STEP_TIMEOUT);
        loop {
            let next = self
                .trio
                .first_status()
                .await
                .and_then(|status| status.trio_leader);
            if let Some(next) = next.filter(|next| next.0 != u64::from(leader)) {
                println!(
                    "{}",
                    timed(
                        begun.elapsed(),
                        &format!("{next} replaces n{leader} as the trio leader")
                    )
                );
                println!("   Now broker {} is killed.", super::SECOND_FAILURE.0);
                return Ok(());
            }

            wait.pause(POLL_INTERVAL, || self.trio.log_tails()).await?;
        }
    }

    /// Shows what the language model thinks of a failover. Returns an error if there is no review.
    ///
    /// The demo waits for the answer, because a small model misses its deadline if a broker starts
    /// at the same time.
    pub(super) async fn show_review(&self, incident: IncidentId) -> Result<(), LabError> {
        if self.model.is_none() {
            return Ok(());
        }

        println!("   Tanist did not wait for the language model, whose answer can take a minute.");
        let deadline = clock::now() + REVIEW_TIMEOUT;
        let incident = incident.to_string();
        while clock::now() < deadline {
            let output = self
                .run_command(&[
                    "audit",
                    "list",
                    "--all",
                    "--incident",
                    &incident,
                    "-o",
                    "json",
                ])
                .await?;
            let entries = parse_entries(&output)?;
            let review = entries.iter().find_map(|entry| match &entry.record.body {
                Body::Review(review) => Some(review),
                _ => None,
            });
            if let Some(review) = review {
                let lines = review_lines(review);
                return match review.answer {
                    ReviewAnswer::Valid(_) => {
                        lines.iter().for_each(|line| println!("   {line}"));
                        Ok(())
                    }
                    ReviewAnswer::NoReview(_) => Err(missing_review(&lines.join(" "))),
                };
            }

            time::sleep(POLL_INTERVAL * 5).await;
        }

        Err(missing_review(&format!(
            "Tanist recorded no review within {} s.",
            REVIEW_TIMEOUT.as_secs()
        )))
    }

    /// Starts everything that is down, reads every topic to its end, and verifies the audit log.
    pub(super) async fn verify_no_loss(&mut self) -> Result<(), LabError> {
        println!(
            "   Starting the killed broker and node again and reading all records. This takes \
             about 10 s."
        );
        if let Some(node) = self.killed_node.take() {
            self.trio.start_node(node)?;
        }
        if let Some(broker) = self.killed_broker.take() {
            self.cluster.heal(&Fault::kill(broker))?;
            self.cluster.await_ready(broker).await?;
        }

        let loads = std::mem::take(&mut self.loads);
        let cluster = &self.cluster;
        let results = try_join_all(
            loads
                .into_iter()
                .map(|(topic, load)| read_back(cluster, topic, load)),
        )
        .await?;
        let acknowledged: usize = results.iter().map(|(acknowledged, _)| acknowledged).sum();
        let lost: usize = results.iter().map(|(_, read)| read.lost.len()).sum();
        println!("   {lost} of {acknowledged} acknowledged records were lost.");

        if lost != 0 {
            let reports: Vec<String> = results
                .into_iter()
                .flat_map(|(_, read)| read.replica_report)
                .collect();
            return Err(LabError::Kafka {
                action: "keep every record".to_owned(),
                response: reports.join("; "),
            });
        }

        let output = self.run_command(&["audit", "verify"]).await?;
        println!(
            "   `tanist audit verify`: {}",
            output.stdout.lines().next().unwrap_or_default()
        );
        if output.exit_code == 0 {
            Ok(())
        } else {
            Err(command_error("audit verify", &output))
        }
    }

    /// Prints how to look at everything that keeps running.
    pub(super) fn print_next_commands(&self, incident: IncidentId) {
        let program = shell_path(self.trio.program());
        let config = self
            .trio
            .config(self.running_node())
            .map(|path| path.display().to_string())
            .unwrap_or_default();
        println!("\nEverything keeps running until you press Ctrl-C. In another terminal, try:");
        println!("  alias tanist='{program} --config {config}'");
        if let Ok(address) = self.trio.http_address(self.running_node()) {
            println!("  open http://{address}/   see it in a browser");
        }

        println!("  tanist status            what is wrong now, and what happens next");
        println!(
            "  tanist why {:<14}how Tanist decided",
            incident.to_string()
        );
        println!("  tanist why orders-0      why this broker leads the partition");
        println!("  tanist audit list        everything that happened");
    }

    /// Waits until Tanist sees every broker and has no open incident.
    async fn await_trio_ready(&self) -> Result<(), LabError> {
        self.trio
            .await_ready(self.cluster.brokers().len(), STEP_TIMEOUT)
            .await
    }

    /// Waits for a plan that was completed after record `since`.
    async fn await_completed_plan(
        &self,
        since: u64,
        awaited: &str,
        ours: impl Fn(&Origin) -> bool,
    ) -> Result<CompletedPlan, LabError> {
        let completed =
            |entries: &[AuditEntry]| failover_report::find_completed_plan(entries, &ours);
        match audit_records::await_record(
            &self.trio,
            self.running_node(),
            since,
            STEP_TIMEOUT,
            completed,
        )
        .await?
        {
            Some(completed) => Ok(completed),
            None => Err(self.missing_plan_error(awaited).await),
        }
    }

    /// Returns the error for a plan that Tanist did not complete, with its own explanation.
    async fn missing_plan_error(&self, awaited: &str) -> LabError {
        let mut last_seen = "Tanist says:\n".to_owned();
        for arguments in [&["audit", "list", "--all"][..], &["status"]] {
            last_seen += &match self.run_command(arguments).await {
                Ok(output) => format!(
                    "$ tanist {}\n{}{}\n",
                    arguments.join(" "),
                    output.stdout,
                    output.stderr
                ),
                Err(error) => format!("{error}\n"),
            };
        }

        last_seen.push_str(
            "(if the health score of the nodes is high, this machine is too busy for the demo)",
        );
        LabError::TimedOut {
            awaited: awaited.to_owned(),
            within: STEP_TIMEOUT,
            last_seen,
        }
    }

    /// Sends a command to the first node that runs.
    async fn run_command(&self, arguments: &[&str]) -> Result<CommandOutput, LabError> {
        self.trio.run_command(self.running_node(), arguments).await
    }

    fn running_node(&self) -> u8 {
        self.trio.running_nodes().next().unwrap_or(1)
    }
}

/// Stops the clients of a topic and reads it to its end. Returns how many records were
/// acknowledged, and what was read.
async fn read_back(
    cluster: &Cluster,
    topic: String,
    load: SteadyLoad,
) -> Result<(usize, FinalRead), LabError> {
    let stopped = task::spawn_blocking(move || load.stop()).await;
    let report = stopped.map_err(|error| {
        LabError::Usage(format!("the thread of a client has failed: {error}"))
    })??;
    Ok((
        report.acknowledged.len(),
        final_read(cluster, &topic, &report.acknowledged).await?,
    ))
}

fn failback_after() -> Result<Duration, LabError> {
    let text = SETTINGS
        .lines()
        .find_map(|line| line.strip_prefix("act.failback_after = "));
    text.and_then(|text| humantime::parse_duration(text.trim_matches('"')).ok())
        .ok_or_else(|| LabError::Usage("config/demo.toml has no act.failback_after".to_owned()))
}

fn missing_review(why: &str) -> LabError {
    LabError::Usage(format!(
        "the demo cannot show the language model's review. {why}\n\
         Stop other programs that keep this machine busy and run `make demo` again, or leave out \
         the language model: make demo LLM=off"
    ))
}

fn command_error(command: &str, output: &CommandOutput) -> LabError {
    LabError::Command {
        command: format!("tanist {command}"),
        output: format!("{}{}", output.stdout, output.stderr),
    }
}

/// Returns the path of a program relative to the current folder, if that is possible.
fn shell_path(program: &Path) -> String {
    let here = std::env::current_dir().ok();
    let short = here.and_then(|here| program.strip_prefix(here).map(Path::to_owned).ok());
    short
        .unwrap_or_else(|| program.to_owned())
        .display()
        .to_string()
}
