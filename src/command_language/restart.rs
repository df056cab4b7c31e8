//! The arguments of `tanist restart`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::arguments::Query;
use tanist_model::basics::units::parse_duration;
use tanist_model::change::restart::{Interruption, KafkaProcess, RestartCommand, RestartOptions};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::formatting::shell_word;

const TIMEOUT_DEFAULT: &str = "30m";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct RestartArguments {
    #[command(subcommand)]
    subcommand: Option<RestartSubcommand>,
    /// Restart only these brokers and controllers, for example b1 b2 k101
    #[arg(value_name = "BROKER", required_unless_present = "all")]
    processes: Vec<KafkaProcess>,
    /// Restart all brokers and controllers
    #[arg(long, conflicts_with = "processes")]
    all: bool,
    #[command(flatten)]
    call: CallArguments,
}

#[derive(Debug, Subcommand)]
enum RestartSubcommand {
    /// Go on with a restart that has stopped, or whose call has died (give the command and the
    /// options again)
    Resume(CallArguments),
    /// Show how far the newest restart is
    Status,
    /// End a restart before all brokers are restarted
    Cancel,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub(crate) struct CallArguments {
    /// Run this shell command for each broker. {broker} stands for its node.id
    #[arg(long, required = true, value_parser = |text: &str| with_placeholder(text, "{broker}"))]
    pub(crate) command: Option<String>,
    /// Run this one instead for controllers that are no brokers. {controller} stands for their
    /// node.id
    #[arg(
        long,
        value_name = "COMMAND",
        value_parser = |text: &str| with_placeholder(text, "{controller}")
    )]
    pub(crate) controller_command: Option<String>,
    /// Restart up to this many brokers together, if they share no partition
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub(crate) at_once: u16,
    /// Stop if there is no progress for this long, for example while a broker catches up
    #[arg(
        long,
        value_name = "TIME",
        value_parser = parse_duration,
        default_value = TIMEOUT_DEFAULT
    )]
    pub(crate) timeout: Duration,
    /// Accept that partitions stop which need all their replicas, such as topics with one replica
    #[arg(long)]
    pub(crate) accept_interruption: bool,
}

/// Checks that a restart command contains `placeholder`, which stands for a node ID. Without it,
/// the command would restart the same machine each time.
fn with_placeholder(command: &str, placeholder: &str) -> Result<String, String> {
    if command.contains(placeholder) {
        return Ok(command.to_owned());
    }
    Err(format!(
        "write {placeholder} where the ID belongs: 'ssh kafka-{placeholder} sudo systemctl \
         restart kafka'"
    ))
}

impl RestartArguments {
    pub(super) fn into_query(self) -> Query {
        let (start, arguments) = match self.subcommand {
            Some(RestartSubcommand::Status) => return Query::Single(RequestBody::RestartStatus),
            Some(RestartSubcommand::Cancel) => {
                return Query::Single(RequestBody::Restart(RestartCommand::Cancel));
            }
            Some(RestartSubcommand::Resume(arguments)) => (Start::Resume, arguments),
            None if self.all => (Start::Begin(None), self.call),
            None => (
                Start::Begin(Some(self.processes.into_iter().collect())),
                self.call,
            ),
        };

        Query::Restart(RestartCall { start, arguments })
    }
}

impl CallArguments {
    pub(crate) fn options(&self) -> RestartOptions {
        let interruption = if self.accept_interruption {
            Interruption::Accepted
        } else {
            Interruption::Forbidden
        };
        RestartOptions {
            at_once_max: self.at_once,
            timeout: self.timeout,
            interruption,
        }
    }

    pub(crate) fn command_for(&self, process: KafkaProcess) -> String {
        let id = process.id().to_string();
        match (process, &self.controller_command) {
            (KafkaProcess::Controller(_), Some(command)) => command.replace("{controller}", &id),
            _ => self
                .command
                .as_deref()
                .unwrap_or_default()
                .replace("{broker}", &id),
        }
    }

    /// Returns the command line that resumes this restart with the same options.
    pub(crate) fn resume_command(&self) -> String {
        let timeout = humantime::format_duration(self.timeout).to_string();
        let options = [
            self.command
                .as_deref()
                .map(|command| format!(" --command {}", shell_word(command))),
            self.controller_command
                .as_deref()
                .map(|command| format!(" --controller-command {}", shell_word(command))),
            (self.at_once > 1).then(|| format!(" --at-once {}", self.at_once)),
            (timeout != TIMEOUT_DEFAULT).then(|| format!(" --timeout {}", shell_word(&timeout))),
            self.accept_interruption
                .then(|| " --accept-interruption".to_owned()),
        ];

        format!(
            "tanist restart resume{}",
            options.into_iter().flatten().collect::<String>()
        )
    }
}

/// A call of `tanist restart` that runs commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestartCall {
    pub(crate) start: Start,
    pub(crate) arguments: CallArguments,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Start {
    /// `None` means all processes.
    Begin(Option<BTreeSet<KafkaProcess>>),
    Resume,
}
