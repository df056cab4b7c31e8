//! The options with which a command asks a Kafka cluster or an exported audit log instead of a
//! node.

use std::path::PathBuf;

use clap::Args;

use super::command::{Command, KafkaSource, Query, Target, UsageError};

/// Names a Kafka cluster, for commands that also work without a node.
#[derive(Debug, Args)]
pub(in crate::command_language) struct ClusterArguments {
    /// Addresses of brokers, as in Kafka's own tools
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["config", "server"])]
    bootstrap_server: Option<String>,
    /// Properties with the credentials, as in Kafka's own tools
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    command_config: Option<PathBuf>,
}

impl ClusterArguments {
    /// Sends the query to a node of its own if the arguments name a cluster, and otherwise to
    /// `target`.
    pub(in crate::command_language) fn ask(self, query: Query, target: Target) -> Command {
        match self.bootstrap_server {
            Some(servers) => Command::AskOwnNode {
                query,
                servers,
                properties: self.command_config,
            },
            None => Command::Ask { query, target },
        }
    }
}

/// Where a command reads the audit log.
#[derive(Debug, Args)]
pub(in crate::command_language) struct RecordSource {
    /// Use a file of `tanist audit export` instead of a node
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
}

impl RecordSource {
    pub(in crate::command_language) fn ask(self, query: Query, target: Target) -> Command {
        match self.export {
            Some(file) => Command::AskExport { query, file },
            None => Command::Ask { query, target },
        }
    }
}

pub(super) fn kafka_source(
    cluster: ClusterArguments,
    config: Option<PathBuf>,
) -> Result<KafkaSource, UsageError> {
    match (cluster.bootstrap_server, config) {
        (Some(servers), _) => Ok(KafkaSource::Servers {
            servers,
            properties: cluster.command_config,
        }),
        (None, Some(config)) => Ok(KafkaSource::Settings(config)),
        (None, None) => Err(UsageError::NoCluster),
    }
}
