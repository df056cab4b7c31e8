//! The arguments of `tanist audit`.

use std::path::PathBuf;

use clap::Subcommand;

use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::RecordIndex;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::request::RequestBody;

use super::command::{Command, ExportPart, Query, Target};
use super::sources::RecordSource;

#[derive(Debug, Subcommand)]
pub(super) enum AuditArguments {
    /// List failures, decisions, outcomes and what people did
    ///
    /// For example: tanist audit list --on tuesday
    List {
        #[command(flatten)]
        search: Box<AuditSearch>,
        /// Print all matching records as CSV, for a spreadsheet
        #[arg(long, conflicts_with = "limit")]
        csv: bool,
        #[command(flatten)]
        source: RecordSource,
    },
    /// Show a complete record
    Show {
        /// Number of the record
        #[arg(value_name = "NUMBER")]
        index: RecordIndex,
        #[command(flatten)]
        source: RecordSource,
    },
    /// Check that no record was changed, removed or inserted
    Verify {
        /// Check this export, backup, or data directory of a stopped node, instead of asking a node
        #[arg(value_name = "PATH")]
        path: Option<PathBuf>,
        /// The same as PATH, and as in the other commands
        #[arg(long, value_name = "FILE", conflicts_with = "path")]
        export: Option<PathBuf>,
        /// Also check that the log contains this record, which you have kept elsewhere
        #[arg(long, value_name = "NUMBER:HASH")]
        head: Option<ChainHead>,
    },
    /// Print all records or those of a period, each as one line of JSON
    Export {
        /// Read this export, or data directory of a stopped node, instead of asking a node
        #[arg(value_name = "PATH")]
        path: Option<PathBuf>,
        /// The same as PATH, and as in the other commands
        #[arg(long, value_name = "FILE", conflicts_with = "path")]
        export: Option<PathBuf>,
        #[command(flatten)]
        part: ExportPart,
    },
}

impl AuditArguments {
    pub(super) fn into_command(self, target: Target) -> Command {
        match self {
            Self::List {
                search,
                csv,
                source,
            } => {
                let query = if csv {
                    Query::Csv(search)
                } else {
                    Query::Single(RequestBody::AuditList(search))
                };
                source.ask(query, target)
            }
            Self::Show { index, source } => {
                source.ask(Query::Single(RequestBody::AuditShow { index }), target)
            }
            Self::Verify { path, export, head } => match path.or(export) {
                Some(path) => Command::VerifyAudit { path, head },
                None => Command::Ask {
                    query: Query::Single(RequestBody::AuditVerify { head }),
                    target,
                },
            },
            Self::Export { path, export, part } => match path.or(export) {
                Some(path) => Command::ExportAudit { path, part },
                None => Command::Ask {
                    query: Query::Export { part },
                    target,
                },
            },
        }
    }
}
