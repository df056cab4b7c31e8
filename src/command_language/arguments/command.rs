//! What a command line means, after its arguments are parsed.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{BrokerId, IdError, Person, RecordIndex};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::moment::Moment;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::chat::Sentence;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::{PartitionFilter, PartitionProblem, RestartCheck};
use tanist_model::operator::question::QuestionError;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::alert_level::AlertLevel;

use crate::command_language::address::{ApiAddress, TlsFiles};
use crate::command_language::restart::RestartCall;
use crate::command_language::simulate::Simulation;
use tanist_model::basics::units::parse_duration;

/// The arguments of `tanist watch`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct WatchClusterArguments {
    /// Addresses of brokers, as in Kafka's own tools
    #[arg(long, value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,
    /// Properties with the credentials, as in Kafka's own tools
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    pub command_config: Option<PathBuf>,
    /// Accept visitors at this address of the machine; 0.0.0.0 means all of them
    #[arg(
        long,
        value_name = "IP",
        env = "TANIST_WATCH_BIND",
        default_value = "127.0.0.1"
    )]
    pub bind: IpAddr,
    /// Port of the page [default: 7403; with the variables of kafka-ui, its port]
    #[arg(long)]
    pub port: Option<u16>,
}

/// The arguments of `tanist node setup`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct SetupArguments {
    /// The machines of nodes 1, 2 and 3 [default: all three on this machine, to try Tanist]
    #[arg(
        long = "for",
        value_name = "HOST,HOST,HOST",
        value_delimiter = ',',
        requires = "bootstrap_server"
    )]
    pub hosts: Vec<String>,
    /// Addresses of brokers, as in Kafka's own tools [default: a trio without Kafka]
    #[arg(long, value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,
    /// Create this folder for the files
    #[arg(long, value_name = "FOLDER", default_value = "tanist-trio")]
    pub folder: PathBuf,
}

/// Which records `tanist audit export` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Args)]
pub struct ExportPart {
    /// Begin with this record
    #[arg(long, value_name = "NUMBER", default_value = "1", conflicts_with_all = ["since", "until"])]
    pub from: RecordIndex,
    /// Go back this far, for example 7d, tuesday or 2026-11-22T03:12 (UTC)
    #[arg(long, value_name = "TIME")]
    pub since: Option<Moment>,
    /// End at this time, or with this day (UTC)
    #[arg(long, value_name = "TIME")]
    pub until: Option<Moment>,
}

/// What a command line means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Run a single node that keeps nothing.
    Watch(WatchClusterArguments),
    /// Run the node that has this settings file.
    Run(PathBuf),
    /// Prepare an empty data directory. With `if_needed`, accept one that is prepared already.
    Init { config: PathBuf, if_needed: bool },
    /// Prepare the data directory of a node that begins a trio alone.
    InitNewTrio(PathBuf),
    /// Save the state and the audit log of a running node.
    Backup { file: PathBuf, target: Target },
    /// Begin a new trio from a backup, or without one from the node's own data.
    Recover {
        config: PathBuf,
        from: Option<PathBuf>,
        if_needed: bool,
    },
    /// Check a settings file.
    CheckConfig(PathBuf),
    /// Print the settings of a file, or the defaults.
    PrintConfig(Option<PathBuf>),
    /// Convert the client.properties of a Kafka client. `secrets` is the folder for passwords,
    /// certificates and keys.
    ImportConfig {
        file: PathBuf,
        secrets: PathBuf,
        existing: ExistingFiles,
    },
    /// Send a sample to each receiver of alerts.
    TestAlerts { config: PathBuf, level: AlertLevel },
    /// Check a Kafka cluster. With `acls`, print the permissions that Tanist needs there instead.
    Doctor { kafka: KafkaSource, acls: bool },
    /// Write the files of a new trio.
    SetUpTrio(SetupArguments),
    /// Create or renew the certificates of the nodes.
    CreateCertificates { hosts: Vec<String>, folder: PathBuf },
    /// Create the pause file of the node that has this settings file.
    PauseNode(PathBuf),
    /// Delete the pause file of the node that has this settings file.
    ResumeNode(PathBuf),
    /// Print the completions for a shell.
    Completions(clap_complete::Shell),
    /// Write man pages into a folder.
    ManPages(PathBuf),
    /// Run a simulation.
    Simulate(Simulation),
    /// Send a request to a node.
    Ask { query: Query, target: Target },
    /// Start a node for these brokers, send it a request, and end it. `properties` is the file of a
    /// Kafka client.
    AskOwnNode {
        query: Query,
        servers: String,
        properties: Option<PathBuf>,
    },
    /// Try a failure on the snapshot in this file.
    WhatIfInFile { file: PathBuf, question: WhatIf },
    /// Answer a request about the audit log from this export.
    AskExport { query: Query, file: PathBuf },
    /// Verify this export of the audit log, or the audit log in this folder.
    VerifyAudit {
        path: PathBuf,
        head: Option<ChainHead>,
    },
    /// Export the audit log in this folder, or a part of this export.
    ExportAudit { path: PathBuf, part: ExportPart },
}

/// Whether `tanist config import` may overwrite files with secrets (`--force`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExistingFiles {
    Keep,
    Replace,
}

/// Where `tanist doctor` finds the addresses and the credentials of a Kafka cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KafkaSource {
    /// The settings file of a node.
    Settings(PathBuf),
    /// Bootstrap servers from the command line. `properties` is the properties file of a Kafka
    /// client, with the credentials.
    Servers {
        servers: String,
        properties: Option<PathBuf>,
    },
}

/// A request to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// A request with one answer.
    Single(RequestBody),
    /// Send a command about a change, and wait up to `wait` until the goal of the change holds.
    AwaitChange {
        command: ChangeCommand,
        wait: Duration,
    },
    /// Promote this broker, or undo its incident.
    Failback(BrokerId),
    /// Print the open alerts.
    Alerts,
    /// Print the members of the trio.
    Nodes,
    /// Print a list once.
    List(Listing),
    /// Print a list again and again until Ctrl+C.
    Watch(Listing),
    /// Ask whether a broker may be restarted, and wait up to `wait` for a yes.
    RestartCheck { check: RestartCheck, wait: Duration },
    /// Run the commands of a rolling restart. Only the command line does this.
    Restart(RestartCall),
    /// Print the new replicas of the change or preview that this command shows, for
    /// `kafka-reassign-partitions`.
    Reassignment(ChangeCommand),
    /// Print all records that match as CSV.
    Csv(Box<AuditSearch>),
    /// Answer a sentence.
    Ask(Sentence),
    /// Answer sentences from standard input.
    Chat,
    /// Serve an AI assistant.
    Mcp,
    /// Create the only token of a person.
    NewToken(Person),
    /// Export all records page by page.
    Export { part: ExportPart },
    /// Get a snapshot, and try each single failure on it.
    SingleFailures(WhatIf),
    /// Write a snapshot into this file.
    Snapshot { file: PathBuf, anonymous: bool },
}

/// The option with which a script waits for a change.
#[derive(Debug, Clone, Copy, Args)]
pub(in crate::command_language) struct WaitArguments {
    /// Wait up to this long until the change is done, for example 2h (exit status 0 means that its
    /// goal holds)
    #[arg(long, global = true, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
}

impl WaitArguments {
    /// Returns the query, with the wait if there is one.
    pub(in crate::command_language) fn after(self, query: Query) -> Result<Query, UsageError> {
        match (self.wait, query) {
            (None, query) => Ok(query),
            (
                Some(wait),
                Query::Single(RequestBody::Change(
                    command @ (ChangeCommand::Propose { .. }
                    | ChangeCommand::Approve { .. }
                    | ChangeCommand::Resume { .. }
                    | ChangeCommand::Show { .. }),
                )),
            ) => Ok(Query::AwaitChange { command, wait }),
            (Some(_), _) => Err(UsageError::NothingToWaitFor),
        }
    }
}

/// A list that changes all the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Listing {
    Brokers,
    Partitions {
        topic: Option<TopicName>,
        problem: Option<PartitionProblem>,
        filter: PartitionFilter,
        amount: ListAmount,
    },
}

/// How much of a long list to print.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListAmount {
    /// As much as fits the terminal. Everything if the output is not a terminal.
    Fitting,
    All,
}

/// The node that receives a request. It is at the address `server` if that is set. Otherwise it is
/// the node with the settings file `config`, and without both the node at the default socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub server: Option<ApiAddress>,
    pub config: Option<PathBuf>,
    /// Certificates for connections over TCP.
    pub tls: Option<TlsFiles>,
    pub token_file: Option<PathBuf>,
}

/// A command line that clap accepts but that makes no sense.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    #[error("`tanist {0}` needs the settings of the node: add --config FILE")]
    NoConfig(&'static str),
    #[error(
        "name the Kafka cluster: add --bootstrap-server HOST:PORT, or --config FILE with the \
         settings of a node"
    )]
    NoCluster,
    #[error("correct or unset the environment variable TANIST_SERVER: {0}")]
    ServerVariable(String),
    #[error("--wait needs a change to wait for: use it to request, approve, resume or show one")]
    NothingToWaitFor,
    /// The question of `tanist why` is not clear.
    #[error(transparent)]
    Question(#[from] QuestionError),
    /// The sentence of `tanist ask` is empty or too long.
    #[error(transparent)]
    Sentence(#[from] IdError),
}

/// Returns the settings file for a command that needs one.
pub(super) fn config_for(target: Target, command: &'static str) -> Result<PathBuf, UsageError> {
    target.config.ok_or(UsageError::NoConfig(command))
}
