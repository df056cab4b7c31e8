//! The arguments of `tanist node`.

use std::path::PathBuf;

use clap::Subcommand;

use super::command::{Command, Query, SetupArguments, Target, UsageError, config_for};

#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub(super) enum NodeArguments {
    /// Show the version, the role and the last stored audit record of each node
    List,
    /// Write the settings and certificates of a new trio, and show how to start it
    Setup(SetupArguments),
    /// Prepare an empty data directory for a node that is new or has lost its data
    Init {
        /// Do nothing if it is prepared already
        #[arg(long)]
        if_needed: bool,
        /// Begin a new trio without waiting for the other two nodes. Use it on one node only
        #[arg(long, conflicts_with = "if_needed")]
        new_trio: bool,
    },
    /// Save the state and the audit log of a running node
    Backup {
        /// The file to create, or - for standard output
        file: PathBuf,
    },
    /// Begin a new trio from a backup, after all three nodes have lost their data
    Restore {
        /// A file from `tanist node backup`, or - for standard input
        file: PathBuf,
        /// Confirm that all nodes with old data are stopped, and will not start again
        #[arg(long, required = true)]
        old_nodes_stopped: bool,
        /// Do nothing if this node has begun a new trio already, and still waits for the others
        #[arg(long)]
        if_needed: bool,
    },
    /// Begin a new trio from this stopped node, after the other two have lost their data
    Recover {
        /// Confirm that all nodes with old data are stopped, and that the other two will not start
        /// with it again
        #[arg(long, required = true)]
        old_nodes_stopped: bool,
        /// Do nothing if this node has begun a new trio already, and still waits for the others
        #[arg(long)]
        if_needed: bool,
    },
    /// Create the certificates with which the nodes recognise each other, or renew them
    Certificates {
        /// The machines of nodes 1, 2 and 3, for example tanist-1,tanist-2,tanist-3
        #[arg(
            long = "for",
            value_name = "HOST,HOST,HOST",
            required = true,
            value_delimiter = ','
        )]
        hosts: Vec<String>,
        /// The folder for the files. If it has an authority already, that one signs the new
        /// certificates
        #[arg(long, value_name = "FOLDER", default_value = "tanist-certificates")]
        folder: PathBuf,
    },
    /// Pause Tanist without a majority: create the file PAUSE in this node's data directory
    Pause,
    /// Delete the file PAUSE from this node's data directory
    Resume,
}

impl NodeArguments {
    pub(super) fn into_command(self, target: Target) -> Result<Command, UsageError> {
        Ok(match self {
            Self::Setup(arguments) => Command::SetUpTrio(arguments),
            Self::Init { new_trio: true, .. } => {
                Command::InitNewTrio(config_for(target, "node init")?)
            }
            Self::Init { if_needed, .. } => Command::Init {
                config: config_for(target, "node init")?,
                if_needed,
            },
            Self::Backup { file } => Command::Backup { file, target },
            Self::Restore {
                file, if_needed, ..
            } => Command::Recover {
                config: config_for(target, "node restore")?,
                from: Some(file),
                if_needed,
            },
            Self::Recover { if_needed, .. } => Command::Recover {
                config: config_for(target, "node recover")?,
                from: None,
                if_needed,
            },
            Self::Certificates { hosts, folder } => Command::CreateCertificates { hosts, folder },
            Self::List => Command::Ask {
                query: Query::Nodes,
                target,
            },
            Self::Pause => Command::PauseNode(config_for(target, "node pause")?),
            Self::Resume => Command::ResumeNode(config_for(target, "node resume")?),
        })
    }
}
