//! The arguments of `tanist config`.

use std::path::PathBuf;

use clap::Subcommand;

use super::command::{Command, ExistingFiles, Target};

#[derive(Debug, Subcommand)]
pub(super) enum ConfigArguments {
    /// Report all errors in a settings file
    Check {
        /// Settings file
        file: PathBuf,
    },
    /// Print all settings with explanations: the defaults, or the values in --config FILE
    Print,
    /// Print Tanist's settings for the client.properties of a Kafka client
    Import {
        /// The client.properties, for Java or librdkafka
        file: PathBuf,
        /// Write passwords, certificates and keys into this folder
        #[arg(long, value_name = "DIR", default_value = ".")]
        secrets: PathBuf,
        /// Replace existing files in this folder
        #[arg(long)]
        force: bool,
    },
}

impl ConfigArguments {
    pub(super) fn into_command(self, target: Target) -> Command {
        match self {
            Self::Check { file } => Command::CheckConfig(file),
            Self::Print => Command::PrintConfig(target.config),
            Self::Import {
                file,
                secrets,
                force,
            } => {
                let existing = if force {
                    ExistingFiles::Replace
                } else {
                    ExistingFiles::Keep
                };
                Command::ImportConfig {
                    file,
                    secrets,
                    existing,
                }
            }
        }
    }
}
