//! The command line: clap parses the arguments, and [`Command`] says what they mean. The module
//! `cli` runs the command.

mod approvals;
mod audit;
mod command;
mod config;
mod listings;
mod maintenance;
mod node;
mod people;
mod period;
mod sources;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::input::{Reason, TopicName};
use tanist_model::basics::moment::Moment;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::change::restart::Interruption;
use tanist_model::operator::query::{
    EventFilter, GroupQuery, PartitionPage, PartitionQuery, PastPartition, RestartCheck, Traffic,
};
use tanist_model::operator::question::{Detail, NamedPartition, WhyQuestion};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::actions::LISTED_PARTITIONS;

use super::address::{ApiAddress, TlsFiles};
use super::change::{ChangeArguments, size};
use super::demotion::{DemoteArguments, PromoteArguments};
use super::dry_run::{ReplayArguments, SnapshotArguments, WhatIfArguments};
use super::output::OutputFormat;
use super::recovery::RecoverArguments;
use super::restart::RestartArguments;
use super::simulate::{DemoArguments, SimulateArguments, Simulation};
use approvals::{ApprovalId, PlanArguments};
use audit::AuditArguments;
use command::config_for;
use config::ConfigArguments;
use listings::{PartitionArguments, WatchArguments};
use maintenance::MaintenanceArguments;
use node::NodeArguments;
use people::PeopleArguments;
use period::{PeriodArguments, exact_time};
use sources::kafka_source;
use tanist_model::basics::units::parse_duration;

pub(super) use self::command::WaitArguments;
pub use command::{
    Command, ExistingFiles, ExportPart, KafkaSource, ListAmount, Listing, Query, SetupArguments,
    Target, UsageError, WatchClusterArguments,
};

pub(super) use sources::{ClusterArguments, RecordSource};

/// A report has at most this many incidents.
const REPORTED_INCIDENTS_MAX: u32 = 200;

/// Move Kafka leadership away from failed brokers, and explain every decision
#[derive(Debug, Parser)]
#[command(name = "tanist", version = env!("TANIST_VERSION"), after_help = CLOSING_HELP)]
pub struct Arguments {
    #[command(flatten)]
    common: CommonArguments,
    #[command(subcommand)]
    command: CommandArguments,
}

const CLOSING_HELP: &str = "\
Modes:
  act.mode=observe  Record what Tanist would do, and change nothing in Kafka (default)
  act.mode=approve  Wait until a person approves each plan
  act.mode=auto     Fail over by itself, and ask a person only about risky plans

An optional language model (LLM) reviews plans, and checks them against your house rules.
To see a review, set OPENAI_API_KEY and run `tanist demo --llm-model NAME`.

New to Tanist? Begin with `tanist demo`.
Is something wrong? `tanist status` says what it is, and which command to run.

Exit status:
  0  success
  1  the answer is no, or a check failed
  2  wrong arguments or settings
  3  the node did not respond
  4  the plan needs approval, or the guard stops it
  5  Tanist has no majority or no trio leader";

#[derive(Debug, Args)]
#[command(next_help_heading = "Options for all commands")]
struct CommonArguments {
    /// Use the node that has this settings file [env: TANIST_CONFIG]
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Use the node at this address [env: TANIST_SERVER]
    #[arg(long, global = true, value_name = "unix:PATH|HOST:PORT")]
    server: Option<ApiAddress>,
    /// Show this certificate to the node at HOST:PORT (PEM)
    #[arg(long, global = true, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of this certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", requires = "tls_ca")]
    tls_key: Option<PathBuf>,
    /// Certificate of the authority that signed the node's certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert")]
    tls_ca: Option<PathBuf>,
    /// Act as the owner of the token in this file, or on standard input with - [env: TANIST_TOKEN
    /// for the token itself]
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Print text for people, or one line of JSON for programs
    #[arg(short, long, global = true, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

#[derive(Debug, Subcommand)]
enum CommandArguments {
    /// Open the web page for a Kafka cluster: read-only, and without any settings
    ///
    /// It needs only the Describe permission, and writes only into a temporary folder. Without
    /// --bootstrap-server, it reads the variables of kafka-ui, such as
    /// KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS.
    Watch(WatchClusterArguments),
    /// Run the node that is described in --config FILE
    Run,
    /// Show what is wrong, what happens next, and the state of all brokers
    Status,
    /// Show how far the replicas of each broker are behind
    Brokers {
        #[command(flatten)]
        watch: WatchArguments,
    },
    /// List partitions, the worst first
    Partitions(PartitionArguments),
    /// Show how far consumer groups are behind, in records and in time, and why
    Groups {
        /// Show the members and partitions of this group
        name: Option<String>,
        /// Show only the groups that read this topic
        #[arg(long, conflicts_with = "name")]
        topic: Option<TopicName>,
    },
    /// Check whether a broker may be restarted now (exit status 0 means yes)
    ///
    /// The answer is no while another broker is down or still catches up, while another one may
    /// hang, and if partitions would stop. Do not restart the broker after any other exit status
    /// than 0.
    RestartCheck {
        /// The broker to restart, for example b3
        broker: BrokerId,
        /// Wait up to this long for a yes, for example 10m
        #[arg(
            long,
            value_name = "TIME",
            value_parser = parse_duration,
            default_value = "0s"
        )]
        wait: Duration,
        /// Accept that partitions stop which need all their replicas, such as topics with one
        /// replica
        #[arg(long)]
        accept_interruption: bool,
    },
    /// Restart brokers and controllers one after the other, with a command of yours
    ///
    /// For example: tanist restart --all --command 'ssh kafka-{broker} sudo systemctl restart
    /// kafka'
    ///
    /// Tanist moves the leaders away first, and goes on only when all replicas are in sync. It
    /// stops at the first surprise. The command runs here, with your permissions. The nodes never
    /// see it.
    Restart(RestartArguments),
    /// Approve a plan or a change, so that it can run
    Approve {
        /// Its ID, for example 50a4345521fd or chg-31
        id: ApprovalId,
        /// Say why, for the audit log
        #[arg(long)]
        reason: Option<Reason>,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Reject a plan or a change, or end a running change (moved partitions stay where they are)
    Reject {
        /// Its ID, for example 50a4345521fd or chg-31
        id: ApprovalId,
        /// Tell your colleagues why
        #[arg(long)]
        reason: Reason,
    },
    /// Show plans
    #[command(subcommand)]
    Plan(PlanArguments),
    /// Show and verify the audit log, which contains every decision
    #[command(subcommand)]
    Audit(AuditArguments),
    /// Check what Tanist can do on your cluster, and how long clients would wait after a failure
    ///
    /// It only asks Kafka, changes nothing, and needs no running node. Name the cluster with
    /// --bootstrap-server, or use the settings of a node (--config FILE). If these name a language
    /// model, it gets an exam.
    Doctor {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// Print the commands that grant the permissions that Tanist needs
        #[arg(long)]
        acls: bool,
    },
    /// Explain a decision: name a partition, a broker, an incident or a time
    Why {
        /// An incident (`inc-17`), a broker (`b2`), a partition (`orders-7`), a time in UTC
        /// (`03:12`), a partition at a time (`orders-7 5 min ago`), or `not b3 orders-7`: why b3
        /// does not lead orders-7
        #[arg(required = true, value_name = "QUESTION")]
        question: Vec<String>,
        /// Also show votes, steps, scores and audit records
        #[arg(long)]
        details: bool,
        #[command(flatten)]
        source: RecordSource,
    },
    /// Ask a question or request a change in plain English, for example: tanist ask "can I restart
    /// b2?"
    ///
    /// A request becomes a plan, as with `tanist change`. Tanist repeats it in fixed words.
    Ask {
        /// The question or request
        #[arg(required = true, value_name = "SENTENCE")]
        sentence: Vec<String>,
    },
    /// Ask several questions one after the other, in plain English
    Chat,
    /// Let an AI assistant, such as Claude Code, ask questions and suggest changes (MCP)
    ///
    /// The assistant starts this command itself. A change that it suggests waits until a person
    /// approves it.
    Mcp,
    /// Show what would hurt next, the worst first, and how to prevent it
    Risks,
    /// Try a failure of brokers or racks in a dry run on your cluster: what stops, who leads then,
    /// and how long clients wait
    ///
    /// It runs Tanist's real detection, scoring and guard on the cluster as it is now, and changes
    /// nothing. Exit status 1 means that partitions would stop, or that this is not known.
    #[command(name = "whatif")]
    WhatIf(WhatIfArguments),
    /// Save the cluster as Tanist sees it, for `tanist whatif --snapshot FILE`
    Snapshot(SnapshotArguments),
    /// Make the decisions of an incident again from the audit log, also with other settings
    Replay(ReplayArguments),
    /// Show how large the topics are, how much arrives, their own settings, and when disks are full
    Capacity {
        /// Forecast for this many times the present traffic
        #[arg(
            long,
            value_name = "FACTOR",
            default_value_t = 1,
            value_parser = clap::value_parser!(u32).range(1..=1000)
        )]
        times: u32,
        /// Add a new topic that receives this much per second, for example 50MB (three replicas,
        /// kept for 7 days)
        #[arg(long, value_name = "SIZE", value_parser = size, default_value = "0")]
        new_topic: u64,
    },
    /// Show what has changed in the cluster: brokers, leaders, in-sync replicas, topics and
    /// settings
    Events {
        /// Go back this far, for example 30m, 2d or 02:44 (UTC)
        #[arg(long, value_name = "TIME", default_value = "1h")]
        since: Moment,
        #[command(flatten)]
        period: PeriodArguments,
        /// Show only changes of this topic
        #[arg(long)]
        topic: Option<TopicName>,
        /// Show only changes of this partition, for example orders-7
        #[arg(long)]
        partition: Option<NamedPartition>,
        /// Show only changes of this broker
        #[arg(long)]
        broker: Option<BrokerId>,
        /// Show who led the partition at this time (UTC), for example 03:12, 2026-11-22T03:12 or
        /// "5 min ago"
        #[arg(
            long,
            value_name = "TIME",
            requires = "partition",
            conflicts_with_all = ["since", "until", "on", "topic", "broker"],
            value_parser = exact_time
        )]
        at: Option<Moment>,
    },
    /// Sum up what failed, what Tanist did, and how long clients waited with and without it
    Report {
        /// Go back this far, for example 30d or 12h
        #[arg(long, value_name = "TIME", default_value = "30d")]
        since: Moment,
        #[command(flatten)]
        period: PeriodArguments,
        #[command(flatten)]
        source: RecordSource,
    },
    /// Show the few changes that would help most, each with its effect, its cost and its command
    Advise,
    /// Change topics, replicas and leaders (--dry-run shows only the plan)
    Change(ChangeArguments),
    /// Move the leadership away from brokers, and keep it away (moves no data)
    ///
    /// The failover lasts until you run `tanist failback`, or until the time given with --until.
    ///
    /// To see only the plan: tanist change failover b2 --dry-run
    #[command(name = "failover", alias = "demote")]
    Demote {
        #[command(flatten)]
        arguments: DemoteArguments,
        /// Tell your colleagues why. With house rules, the language model compares the plan with it
        #[arg(long)]
        reason: Option<Reason>,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Fail back several brokers at once, after `tanist failover`
    #[command(hide = true)]
    Promote {
        #[command(flatten)]
        arguments: PromoteArguments,
        /// Tell your colleagues why. With house rules, the language model compares the plan with it
        #[arg(long)]
        reason: Option<Reason>,
    },
    /// Give a broker its leadership back, after `tanist failover` or a failure
    ///
    /// After a failure, this is `tanist undo` for the broker's incident, with the usual canary
    /// partition.
    ///
    /// For several brokers after `tanist failover`: tanist change failback b2 b3
    Failback {
        /// The broker, for example b3
        broker: BrokerId,
    },
    /// Elect the best surviving replica of partitions without a leader (can lose records)
    ///
    /// Start the failed broker with its old disks instead if you can. Otherwise, keep it stopped
    /// until the recovery is done.
    ///
    /// This command shows each replica, and what its election loses. Kafka changes only after
    /// `tanist approve`, in every mode. That cannot be undone.
    Recover {
        #[command(flatten)]
        arguments: RecoverArguments,
        /// Only show the plan
        #[arg(long)]
        dry_run: bool,
        /// Tell your colleagues why. With house rules, the language model compares the plan with it
        #[arg(long)]
        reason: Option<Reason>,
    },
    /// Restore the leaders and the replica order from before an incident
    Undo {
        /// ID of the incident, such as inc-17
        incident: IncidentId,
    },
    /// Run isolate.command for a failed broker, to free the clients that wait for it
    Isolate {
        /// The broker, for example b3
        broker: BrokerId,
    },
    /// Stop all automatic changes
    #[command(
        after_help = "Kafka finishes reassignments that a change has begun. To stop them, run \
             `tanist change pause` first. If Tanist has no majority, use `tanist node pause` \
             instead."
    )]
    Pause {
        /// Tell your colleagues why
        #[arg(long)]
        reason: Reason,
    },
    /// Allow automatic changes again
    Resume,
    /// Tell Tanist about planned work on a broker, so that it raises no alerts
    #[command(subcommand)]
    Maintenance(MaintenanceArguments),
    /// List the open alerts, or test who receives them
    Alerts {
        #[command(subcommand)]
        command: Option<AlertsArguments>,
    },
    /// Try a failure in a dry run on a simulated Kafka cluster, from a scenario or at random
    Simulate(SimulateArguments),
    /// Play a failover on a simulated cluster, and compare Tanist with Kafka alone
    Demo(DemoArguments),
    /// Check or print settings
    #[command(subcommand)]
    Config(ConfigArguments),
    /// Set up a trio, list its nodes, or prepare, save and restore their data
    #[command(subcommand)]
    Node(NodeArguments),
    /// Print the completions for a shell
    Completions { shell: clap_complete::Shell },
    /// Write man pages
    #[command(hide = true)]
    ManPages { folder: PathBuf },
    /// Decide what people and programs may do, and create their tokens
    #[command(subcommand)]
    People(PeopleArguments),
}

#[derive(Debug, Subcommand)]
enum AlertsArguments {
    /// Send a sample to each receiver in the settings, and report whether it arrived
    Test {
        /// Choose how urgent the sample is
        #[arg(long, value_enum, default_value_t = AlertLevel::Information)]
        level: AlertLevel,
    },
}

impl Arguments {
    /// Returns the format that `--output` selects for all commands.
    pub fn output(&self) -> OutputFormat {
        self.common.output
    }

    /// Takes the node from `TANIST_CONFIG` and `TANIST_SERVER`, unless an option names one.
    ///
    /// clap would read each variable by itself. A forgotten `TANIST_SERVER` would then win over
    /// `--config`, and send the command to another cluster.
    pub fn with_variables(
        mut self,
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Self, UsageError> {
        if self.common.config.is_some() || self.common.server.is_some() {
            return Ok(self);
        }

        for (name, value) in variables {
            if value.is_empty() {
                continue;
            }
            if name == "TANIST_CONFIG" {
                self.common.config = Some(value.into());
            } else if name == "TANIST_SERVER" {
                let address = value
                    .to_string_lossy()
                    .parse::<ApiAddress>()
                    .map_err(|error| UsageError::ServerVariable(error.to_string()))?;
                self.common.server = Some(address);
            }
        }
        Ok(self)
    }

    /// Returns what the command line means.
    pub fn into_command(self) -> Result<Command, UsageError> {
        let CommonArguments {
            config,
            server,
            tls_cert,
            tls_key,
            tls_ca,
            token_file,
            output: _,
        } = self.common;
        let tls = tls_cert
            .zip(tls_key)
            .zip(tls_ca)
            .map(|((cert, key), ca)| TlsFiles { cert, key, ca });

        self.command.into_command(Target {
            server,
            config,
            tls,
            token_file,
        })
    }
}

impl CommandArguments {
    #[expect(
        clippy::too_many_lines,
        reason = "one flat match with an arm for each command"
    )]
    fn into_command(self, target: Target) -> Result<Command, UsageError> {
        let query = match self {
            Self::Watch(arguments) => return Ok(Command::Watch(arguments)),
            Self::Run => return config_for(target, "run").map(Command::Run),
            Self::Node(arguments) => return arguments.into_command(target),
            Self::Completions { shell } => return Ok(Command::Completions(shell)),
            Self::ManPages { folder } => return Ok(Command::ManPages(folder)),
            Self::Alerts { command: None } => Query::Alerts,
            Self::Alerts {
                command: Some(AlertsArguments::Test { level }),
            } => {
                return Ok(Command::TestAlerts {
                    config: config_for(target, "alerts test")?,
                    level,
                });
            }
            Self::Config(arguments) => return Ok(arguments.into_command(target)),
            Self::Doctor { cluster, acls } => {
                let kafka = kafka_source(cluster, target.config)?;
                return Ok(Command::Doctor { kafka, acls });
            }
            Self::Demo(arguments) => {
                return Ok(Command::Simulate(Simulation::Demo(arguments)));
            }
            Self::Simulate(arguments) => {
                return Ok(Command::Simulate(arguments.into_simulation()));
            }
            Self::Audit(arguments) => return Ok(arguments.into_command(target)),
            Self::Approve { id, reason, wait } => wait.after(Query::Single(id.approve(reason)))?,
            Self::Reject { id, reason } => Query::Single(id.reject(reason)),
            Self::Plan(PlanArguments::List) => Query::Single(RequestBody::PlanList),
            Self::Plan(PlanArguments::Show { digest }) => {
                Query::Single(RequestBody::PlanShow { digest })
            }
            Self::Status => Query::Single(RequestBody::Status),
            Self::Brokers { watch } => watch.query(Listing::Brokers),
            Self::Partitions(arguments) => arguments.into_query(),
            Self::Groups { name, topic } => {
                let topics = topic.iter().map(|topic| topic.text().to_owned()).collect();
                Query::Single(RequestBody::Groups(GroupQuery { name, topics }))
            }
            Self::RestartCheck {
                broker,
                wait,
                accept_interruption,
            } => {
                let interruption = if accept_interruption {
                    Interruption::Accepted
                } else {
                    Interruption::Forbidden
                };
                Query::RestartCheck {
                    check: RestartCheck {
                        broker,
                        interruption,
                    },
                    wait,
                }
            }
            Self::Restart(arguments) => arguments.into_query(),
            Self::Why {
                question,
                details,
                source,
            } => {
                let mut question: WhyQuestion = question.join(" ").parse()?;
                if details {
                    question.detail = Detail::Full;
                }
                return Ok(source.ask(Query::Single(RequestBody::Why { question }), target));
            }
            Self::Ask { sentence } => Query::Ask(sentence.join(" ").parse()?),
            Self::Chat => Query::Chat,
            Self::Mcp => Query::Mcp,
            Self::Risks => Query::Single(RequestBody::Risks),
            Self::WhatIf(arguments) => return Ok(arguments.into_command(target)),
            Self::Snapshot(arguments) => return Ok(arguments.into_command(target)),
            Self::Replay(arguments) => return Ok(arguments.into_command(target)),
            Self::Capacity { times, new_topic } => Query::Single(RequestBody::Capacity(Traffic {
                times,
                new_topic_bytes_per_s: new_topic,
            })),
            Self::Events {
                at: Some(at),
                partition: Some(partition),
                ..
            } => Query::Single(RequestBody::PastPartition(PastPartition { partition, at })),
            Self::Report {
                since,
                period,
                source,
            } => {
                let body = RequestBody::Incidents {
                    since: period.start().unwrap_or(since),
                    until: period.end(),
                    limit: REPORTED_INCIDENTS_MAX,
                };
                return Ok(source.ask(Query::Single(body), target));
            }
            Self::Events {
                since,
                period,
                topic,
                partition,
                broker,
                at: _,
            } => Query::Single(RequestBody::Events(EventFilter {
                since: period.start().unwrap_or(since),
                until: period.end(),
                topic,
                partition,
                broker,
            })),
            Self::Advise => Query::Single(RequestBody::Change(ChangeCommand::Advise)),
            Self::Change(arguments) => arguments.into_query()?,
            Self::Demote {
                arguments,
                reason,
                wait,
            } => wait.after(propose(arguments.into(), reason))?,
            Self::Promote { arguments, reason } => propose(arguments.into(), reason),
            Self::Recover {
                arguments,
                dry_run: true,
                reason,
            } => Query::Single(RequestBody::Change(ChangeCommand::Preview {
                request: arguments.into(),
                reason,
            })),
            Self::Recover {
                arguments, reason, ..
            } => propose(arguments.into(), reason),
            Self::Failback { broker } => Query::Failback(broker),
            Self::Undo { incident } => Query::Single(RequestBody::Undo { incident }),
            Self::Isolate { broker } => Query::Single(RequestBody::Isolate { broker }),
            Self::Pause { reason } => Query::Single(RequestBody::Pause { reason }),
            Self::Resume => Query::Single(RequestBody::Resume),
            Self::Maintenance(command) => Query::Single(command.request_body()),
            Self::People(command) => command.into_query(),
        };

        Ok(Command::Ask { query, target })
    }
}

fn propose(request: ChangeRequest, reason: Option<Reason>) -> Query {
    Query::Single(RequestBody::Change(ChangeCommand::Propose {
        request,
        reason,
    }))
}

/// Reads a command of the chat, such as `tanist restart-check b2`.
pub(crate) fn read_request(command: &str) -> anyhow::Result<RequestBody> {
    read_words(command.split_whitespace())
}

/// Reads a command that has one answer. The first word is the name of the program.
pub(super) fn read_words<'a>(
    words: impl Iterator<Item = &'a str> + Clone,
) -> anyhow::Result<RequestBody> {
    match Arguments::try_parse_from(words.clone())?.into_command()? {
        Command::Ask {
            query: Query::Single(request),
            ..
        } => Ok(request),
        Command::Ask {
            query: Query::SingleFailures(question),
            ..
        } => Ok(RequestBody::WhatIf(question)),
        Command::Ask {
            query: Query::RestartCheck { check, .. },
            ..
        } => Ok(RequestBody::RestartCheck(check)),
        Command::Ask {
            query: Query::List(Listing::Brokers),
            ..
        } => Ok(RequestBody::Brokers),
        Command::Ask {
            query:
                Query::List(Listing::Partitions {
                    topic,
                    problem,
                    filter,
                    ..
                }),
            ..
        } => {
            let page = PartitionPage::Worst {
                limit: LISTED_PARTITIONS,
            };
            Ok(RequestBody::Partitions(PartitionQuery {
                topic,
                problem,
                filter,
                page,
            }))
        }
        _ => anyhow::bail!(
            "the chat cannot run this. Run it in a terminal: {}",
            words.collect::<Vec<_>>().join(" ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{ChangeId, RecordIndex};
    use tanist_model::basics::input::DigestPrefix;
    use tanist_model::operator::audit_search::AuditSearch;
    use tanist_model::operator::dry_run::WhatIf;
    use tanist_model::operator::query::{PartitionFilter, PartitionProblem};

    #[test]
    fn arguments_are_valid_for_clap() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn commands_for_a_node_become_api_requests() {
        assert_eq!(request("status"), RequestBody::Status);
        assert_eq!(request("plan list -o json"), RequestBody::PlanList);
        let digest: DigestPrefix = "0123456789ab".parse().unwrap();
        assert_eq!(
            request("approve 0123456789ab"),
            RequestBody::Approve {
                digest: digest.clone(),
                reason: None
            }
        );

        let change = ChangeId(IncidentId(31));
        assert_eq!(
            request("approve chg-31 --reason OPS-7"),
            RequestBody::Change(ChangeCommand::Approve {
                change,
                reason: Some("OPS-7".parse().unwrap())
            })
        );
        let reason: Reason = "not-now".parse().unwrap();
        assert_eq!(
            request("reject 0123456789ab --reason not-now"),
            RequestBody::Reject { digest, reason }
        );

        let list = RequestBody::AuditList(Box::new(AuditSearch {
            limit: Some(5),
            incident: Some(IncidentId(17)),
            from: Some(RecordIndex(3)),
            ..AuditSearch::default()
        }));
        assert_eq!(
            request("audit list --last 5 --incident inc-17 --from 3"),
            list
        );

        let question = "why not b3 partition orders-7".parse().unwrap();
        assert_eq!(
            request("why not broker 3 orders-7"),
            RequestBody::Why { question }
        );
        let brokers = [2, 3].map(BrokerId).into();
        let lasts = Duration::from_secs(7200);
        let begin = RequestBody::BeginMaintenance {
            brokers,
            lasts,
            reason: "disks".parse().unwrap(),
        };

        assert_eq!(
            request("maintenance begin --broker 2,b3 --for 2h --reason disks"),
            begin
        );
        assert_eq!(request("risks"), RequestBody::Risks);
        assert_eq!(
            request("advise"),
            RequestBody::Change(ChangeCommand::Advise)
        );

        let failed = ["b3", "rack:a"]
            .map(|target| target.parse().unwrap())
            .into();
        assert_eq!(
            request("whatif 3 rack:a"),
            RequestBody::WhatIf(WhatIf {
                failed,
                ..WhatIf::default()
            })
        );

        let filter = EventFilter {
            since: Moment::Ago(Duration::from_secs(7200)),
            until: None,
            topic: None,
            partition: Some("orders-7".parse().unwrap()),
            broker: Some(BrokerId(3)),
        };
        assert_eq!(
            request("events --since 2h --partition orders-7 --broker b3"),
            RequestBody::Events(filter)
        );

        let past = PastPartition {
            partition: "orders-7".parse().unwrap(),
            at: "03:12".parse().unwrap(),
        };
        assert_eq!(
            request("events --partition orders-7 --at 03:12"),
            RequestBody::PastPartition(past)
        );
        assert_eq!(
            request("undo inc-17"),
            RequestBody::Undo {
                incident: IncidentId(17)
            }
        );
    }

    #[test]
    fn options_win_over_both_variables() {
        let with_variables = |line: &str| {
            let variables = [("TANIST_CONFIG", "v.toml"), ("TANIST_SERVER", "unix:/v")];
            Arguments::parse_from(format!("tanist {line}").split(' '))
                .with_variables(variables.map(|(name, value)| (name.into(), value.into())))
                .and_then(Arguments::into_command)
                .unwrap()
        };

        assert_eq!(
            with_variables("status"),
            meant("status --config v.toml --server unix:/v").unwrap()
        );
        for line in [
            "status --config n.toml",
            "status --server unix:/n",
            "doctor --bootstrap-server k:1",
        ] {
            assert_eq!(with_variables(line), meant(line).unwrap());
        }
    }

    #[test]
    fn one_day_is_both_ends_of_a_period() {
        for command in ["report", "events"] {
            assert_eq!(
                request(&format!("{command} --on tuesday")),
                request(&format!("{command} --since tuesday --until tuesday"))
            );
        }
    }

    #[test]
    fn changes_and_previews_can_become_files() {
        let preview = ChangeCommand::preview(ChangeRequest::Drain {
            broker: BrokerId(4),
        });
        assert_eq!(
            asks("change drain b4 --dry-run"),
            Query::Single(RequestBody::Change(preview.clone()))
        );
        assert_eq!(
            asks("change --dry-run drain b4"),
            Query::Single(RequestBody::Change(preview.clone()))
        );

        assert_eq!(
            asks("change drain b4 --dry-run=reassignment"),
            Query::Reassignment(preview)
        );
        let show = ChangeCommand::Show {
            change: ChangeId(IncidentId(31)),
        };
        assert_eq!(asks("change export chg-31"), Query::Reassignment(show));
    }

    #[test]
    fn chat_and_assistants_cannot_run_a_restart_command() {
        for line in [
            "restart --all --command {broker}",
            "restart b1 k101 --command {broker}",
            "restart resume --command {broker}",
        ] {
            assert!(matches!(asks(line), Query::Restart(_)), "{line}");
            assert!(read_request(&format!("tanist {line}")).is_err(), "{line}");
        }
        assert_eq!(
            request("restart status --config n.toml"),
            RequestBody::RestartStatus
        );
    }

    #[test]
    fn words_of_a_sentence_need_no_quotes() {
        assert_eq!(
            asks("ask can I restart b2?"),
            Query::Ask("can I restart b2?".parse().unwrap())
        );
        assert!(meant("ask").is_err());
    }

    #[test]
    fn questions_about_the_cluster_have_options() {
        let topic = Some("orders.v1".parse().unwrap());
        let problem = Some(PartitionProblem::AtMinIsr);
        let fitting = Listing::Partitions {
            topic,
            problem,
            filter: PartitionFilter::default(),
            amount: ListAmount::Fitting,
        };
        assert_eq!(
            asks("partitions --topic orders.v1 --at-min-isr"),
            Query::List(fitting)
        );

        let all = Listing::Partitions {
            topic: None,
            problem: None,
            filter: PartitionFilter::default(),
            amount: ListAmount::All,
        };
        assert_eq!(asks("partitions --all"), Query::List(all.clone()));
        assert_eq!(asks("partitions --watch --all"), Query::Watch(all));
        let check = RestartCheck {
            broker: BrokerId(3),
            interruption: Interruption::Forbidden,
        };

        assert_eq!(
            asks("restart-check 3 --wait 10m"),
            Query::RestartCheck {
                check,
                wait: Duration::from_secs(600)
            }
        );
    }

    #[test]
    fn node_and_config_commands_send_no_request() {
        let config = PathBuf::from("n.toml");
        assert_eq!(
            meant("run --config n.toml").unwrap(),
            Command::Run(config.clone())
        );
        assert!(matches!(
            meant("-o json node init --new-trio --config n").unwrap(),
            Command::InitNewTrio(_)
        ));

        assert_eq!(
            meant("config check n.toml").unwrap(),
            Command::CheckConfig(config.clone())
        );
        let test = meant("alerts test --level page --config n.toml").unwrap();
        assert_eq!(
            test,
            Command::TestAlerts {
                config,
                level: AlertLevel::Page
            }
        );

        assert_eq!(meant("config print").unwrap(), Command::PrintConfig(None));
        let file = PathBuf::from("c.properties");
        let secrets = PathBuf::from(".");
        let import = Command::ImportConfig {
            file,
            secrets,
            existing: ExistingFiles::Keep,
        };
        assert_eq!(meant("config import c.properties").unwrap(), import);
    }

    #[test]
    fn tls_options_are_parsed_with_the_server_address() {
        let whom = |line: &str| {
            let Command::Ask { target: whom, .. } = meant(line).unwrap() else {
                panic!("{line} is not sent to a node")
            };
            whom
        };
        let plain = Target {
            server: Some(ApiAddress::Unix("/s".into())),
            config: None,
            tls: None,
            token_file: None,
        };

        assert_eq!(whom("status --server unix:/s"), plain);
        let secured = whom("status --server n:1 --tls-cert c --tls-key k --tls-ca a");
        assert_eq!(
            secured.tls,
            Some(TlsFiles {
                cert: "c".into(),
                key: "k".into(),
                ca: "a".into()
            })
        );
    }

    #[test]
    fn invalid_command_lines_are_rejected() {
        let refused = [
            "",
            "run",
            "node init",
            "alerts test",
            "doctor",
            "why",
            "why b1 b2",
            "plan show xyz",
            "approve 012345678 extra",
            "approve inc-17",
            "audit list --last 0",
            "audit list --last 201",
            "undo seventeen",
            "maintenance begin --broker 2 --reason disks",
            "maintenance begin --broker 2 --for 31d --reason disks",
            "maintenance begin --broker two --for 2h --reason disks",
            "maintenance end",
            "partitions --topic a/b",
            "partitions --offline --lagging",
            "restart --all",
            "restart --command {broker}",
            "restart b1 --all --command {broker}",
            "restart --all --command reboot",
            "restart resume",
            "restart-check",
            "restart-check b2 --wait 10",
            "whatif rack:",
            "whatif b1 --all",
            "whatif b1 --fault fire",
            "replay inc-4 --set detect.timeout",
            "events --at 03:12",
            "events --partition orders-7 --at yesterday",
            "events --since soon",
            "pause",
            "pause --reason ",
            "status --server nowhere",
            "status --tls-cert c",
            "status -o xml",
        ];

        for line in refused {
            assert!(meant(line).is_err(), "{line}");
        }
    }

    fn asks(line: &str) -> Query {
        let Command::Ask { query, .. } = meant(line).unwrap() else {
            panic!("{line} asks nothing")
        };
        query
    }

    fn request(line: &str) -> RequestBody {
        let Query::Single(body) = asks(line) else {
            panic!("{line} is not a single request")
        };
        body
    }

    fn meant(line: &str) -> anyhow::Result<Command> {
        let words = std::iter::once("tanist").chain(
            line.split(' ')
                .filter(|word| !line.is_empty() || !word.is_empty()),
        );
        Ok(Arguments::try_parse_from(words)?.into_command()?)
    }

    #[test]
    fn command_of_each_action_makes_its_request() {
        use tanist_text::actions as offer;
        let broker = BrokerId(2);
        let incident = IncidentId(17);
        let plan = tanist_model::basics::ids::Digest([7; 32]);
        let change = tanist_model::basics::ids::ChangeId(incident);
        let changes = [
            "replicas orders 3",
            "partitions orders --by 2",
            "config orders retention.ms=5m",
            "drain 2",
            "recover --all",
            "recover --broker b2",
        ];

        let changes =
            changes.map(|words| crate::command_language::change::parse_request(words).unwrap());
        let problems = [
            PartitionProblem::Offline,
            PartitionProblem::UnderMinIsr,
            PartitionProblem::AtMinIsr,
            PartitionProblem::UnderReplicated,
            PartitionProblem::Lagging,
        ];

        let without_argument = [
            offer::status,
            offer::risks,
            offer::advise,
            offer::audit_list,
            offer::resume,
            offer::list_plans,
            offer::list_changes,
            offer::balance_leaders,
        ];

        let of_change = [
            offer::show_change,
            offer::approve_change,
            offer::reject_change,
            offer::pause_change,
            offer::resume_change,
            offer::records_of,
        ];
        let mut all: tanist_text::Text = without_argument.iter().map(|make| make()).collect();
        all.extend(of_change.map(|make| make(change)));
        all.extend(
            [offer::show_plan, offer::approve_plan, offer::reject_plan].map(|make| make(&plan)),
        );
        all.extend(
            [offer::restart_check, offer::end_maintenance, offer::promote].map(|make| make(broker)),
        );

        all.extend([
            offer::why(incident),
            offer::undo(incident),
            offer::ask_why("b2"),
            offer::more_details("why b2"),
        ]);
        all.extend([
            offer::group("billing"),
            offer::group("a; b"),
            offer::partitions(None),
        ]);

        all.extend([
            offer::set("act.mode", Some("auto")),
            offer::set("act.mode", None),
        ]);
        all.extend(problems.map(|problem| offer::partitions(Some(problem))));
        all.extend(changes.iter().map(offer::change));
        all.extend(changes.map(offer::preview));
        for action in all.actions() {
            let reason = Reason::to_fill_in();
            // For a demoted broker, `tanist failback` sends the same request as `tanist change
            // failback`.
            let command = action
                .command
                .replace("tanist failback", "tanist change failback");
            let words = command
                .split(' ')
                .map(|word| if word == "TEXT" { reason.text() } else { word });
            assert_eq!(
                Some(read_words(words).unwrap()),
                action.request,
                "{}",
                action.command
            );
        }
    }
}
