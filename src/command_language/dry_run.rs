//! The arguments of the dry runs on a real cluster: `tanist whatif`, `tanist snapshot` and
//! `tanist replay`.

use std::path::PathBuf;

use clap::Args;

use super::arguments::{ClusterArguments, Command, Query, RecordSource, Target};
use tanist_model::basics::ids::IncidentId;
use tanist_model::failover::outlook::BrokerFailure;
use tanist_model::operator::audit_search::incident_or_change;
use tanist_model::operator::dry_run::{Replay, TriedSetting, WhatIf};
use tanist_model::operator::query::FailureTarget;
use tanist_model::operator::request::RequestBody;

#[derive(Debug, Args)]
pub(super) struct WhatIfArguments {
    /// The brokers and racks that fail together, for example `b3` or `b1,rack:a`. Without any, each
    /// is tried alone
    #[arg(value_name = "BROKER|rack:NAME", value_delimiter = ',')]
    failed: Vec<FailureTarget>,
    /// Try each broker and each rack alone, and list the worst first
    #[arg(long, conflicts_with = "failed")]
    all: bool,
    /// How they fail: kill, hang, disk-stall, replication-freeze (followers cannot fetch) or
    /// client-cut (clients cannot connect)
    #[arg(long, value_enum, default_value = "kill", hide_possible_values = true)]
    fault: BrokerFailure,
    /// Also show the whole plan, with the reason for each new leader
    #[arg(long, requires = "failed")]
    details: bool,
    /// Let the node's language model review the plan
    #[arg(long, requires = "failed", conflicts_with_all = ["snapshot", "bootstrap_server"])]
    review: bool,
    /// Use a file of `tanist snapshot` instead of a cluster
    #[arg(long, value_name = "FILE", conflicts_with = "bootstrap_server")]
    snapshot: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Debug, Args)]
pub(super) struct SnapshotArguments {
    /// Write this file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Replace the names of topics, racks and the cluster by numbers
    #[arg(long)]
    anonymous: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Debug, Args)]
pub(super) struct ReplayArguments {
    /// ID of the incident, such as inc-17
    #[arg(value_parser = incident_or_change)]
    incident: IncidentId,
    /// Use this value instead of the recorded one, for example guard.blast_radius=0.5 or
    /// detect.timeout=6s
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<TriedSetting>,
    #[command(flatten)]
    source: RecordSource,
}

impl WhatIfArguments {
    pub(super) fn into_command(self, target: Target) -> Command {
        let Self {
            failed,
            all: _,
            fault,
            details,
            review,
            snapshot,
            cluster,
        } = self;

        let question = WhatIf {
            failed: failed.into_iter().collect(),
            fault,
            details,
            review,
        };
        match snapshot {
            Some(file) => Command::WhatIfInFile { file, question },
            None if question.failed.is_empty() => {
                cluster.ask(Query::SingleFailures(question), target)
            }
            None => cluster.ask(Query::Single(RequestBody::WhatIf(question)), target),
        }
    }
}

impl SnapshotArguments {
    pub(super) fn into_command(self, target: Target) -> Command {
        self.cluster.ask(
            Query::Snapshot {
                file: self.out,
                anonymous: self.anonymous,
            },
            target,
        )
    }
}

impl ReplayArguments {
    pub(super) fn into_command(self, target: Target) -> Command {
        let question = Replay {
            incident: self.incident,
            set: self.set,
        };
        self.source
            .ask(Query::Single(RequestBody::Replay(question)), target)
    }
}
