//! The arguments of `tanist change`.

use std::path::Path;

use clap::{Args, Parser, Subcommand, ValueEnum};

use super::arguments::{Query, UsageError, WaitArguments};
use super::demotion::{DemoteArguments, PromoteArguments};
use super::recovery::RecoverArguments;
use tanist_change_planner::read_reassignment;
use tanist_model::basics::ids::{BrokerId, ChangeId};
use tanist_model::basics::input::{Reason, TopicName};
use tanist_model::basics::units::parse_size;
use tanist_model::change::request::{BalanceGoal, ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::changeable::TANIST_SETTINGS;
use tanist_platform::text_file;

#[derive(Debug, Args)]
pub(super) struct ChangeArguments {
    /// Only show the plan, or print its new replicas as a file for kafka-reassign-partitions
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        value_enum,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "plan"
    )]
    dry_run: Option<DryRun>,
    /// Tell your colleagues why. With house rules, the language model compares the plan with it
    #[arg(long, global = true)]
    reason: Option<Reason>,
    #[command(flatten)]
    wait: WaitArguments,
    #[command(subcommand)]
    command: ChangeSubcommand,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DryRun {
    Plan,
    Reassignment,
}

#[derive(Debug, Subcommand)]
enum ChangeSubcommand {
    #[command(flatten)]
    Request(RequestSubcommand),
    /// Move partitions to the brokers in a file of kafka-reassign-partitions
    Reassign {
        /// The JSON file
        #[arg(value_name = "FILE", value_parser = reassignment)]
        request: ChangeRequest,
    },
    /// List changes, the newest first
    List,
    /// Show the plan and the progress of a change
    Show { change: ChangeId },
    /// Print the new replicas of a change as a file for kafka-reassign-partitions
    Export { change: ChangeId },
    /// Stop moving data until the change is resumed (unfinished reassignments start again)
    Pause {
        change: ChangeId,
        /// Tell your colleagues why
        #[arg(long)]
        reason: Reason,
    },
    /// Continue a paused change
    Resume { change: ChangeId },
}

/// The changes that people and their AI assistants can request.
#[derive(Debug, Subcommand)]
enum RequestSubcommand {
    #[command(flatten)]
    Direct(ChangeRequest),
    /// Add partitions to a topic (Kafka cannot remove any)
    #[command(display_order = 1)]
    Partitions {
        topic: TopicName,
        #[command(flatten)]
        count: PartitionCountArguments,
    },
    /// Change a setting of a topic or of brokers, such as retention.ms=7d
    #[command(allow_missing_positional = true, display_order = 2)]
    Config {
        #[command(flatten)]
        owner: OwnerArguments,
        /// retention.ms=default returns to the default of the brokers
        #[arg(value_name = "NAME=VALUE", value_parser = setting)]
        setting: (String, Option<String>),
        /// Allow changes to Kafka's internal topics, such as __consumer_offsets
        #[arg(long)]
        internal: bool,
    },
    /// Change a setting of Tanist without a restart, such as act.mode=auto
    #[command(after_help = changeable_settings(), display_order = 3)]
    Setting {
        /// act.mode=default returns to the value in the settings files
        #[arg(value_name = "NAME=VALUE", value_parser = setting)]
        setting: (String, Option<String>),
    },
    /// Move the leadership away from brokers (the same as `tanist failover`)
    #[command(name = "failover", alias = "demote", display_order = 5)]
    Demote(DemoteArguments),
    /// Move the leadership back to brokers after `tanist failover`
    #[command(name = "failback", alias = "promote", display_order = 5)]
    Promote(PromoteArguments),
    /// Spread the load evenly over the brokers
    #[command(display_order = 6)]
    Balance(BalanceArguments),
    /// Elect the best surviving replica of partitions without a leader (the same as `tanist
    /// recover`)
    #[command(display_order = 9)]
    Recover(RecoverArguments),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct OwnerArguments {
    topic: Option<TopicName>,
    /// Change the setting of this broker
    #[arg(long)]
    broker: Option<BrokerId>,
    /// Change the setting of all brokers
    #[arg(long)]
    all_brokers: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct PartitionCountArguments {
    /// The new total
    #[arg(long, value_name = "COUNT")]
    to: Option<u32>,
    /// How many to add
    #[arg(long, value_name = "COUNT")]
    by: Option<u32>,
}

#[derive(Debug, Args)]
struct BalanceArguments {
    /// Move only leadership, and no data (the default)
    #[arg(long, conflicts_with = "replicas")]
    leaders: bool,
    /// Also move replicas
    #[arg(long)]
    replicas: bool,
    /// Move at most this much data, for example 50GB
    #[arg(long, value_name = "SIZE", value_parser = size, requires = "replicas")]
    max_bytes: Option<u64>,
}

impl ChangeArguments {
    pub(super) fn into_query(self) -> Result<Query, UsageError> {
        let wait = self.wait;
        let is_file = matches!(self.command, ChangeSubcommand::Export { .. })
            || self.dry_run == Some(DryRun::Reassignment);
        let command = self.into_command();
        wait.after(if is_file {
            Query::Reassignment(command)
        } else {
            Query::Single(RequestBody::Change(command))
        })
    }

    fn into_command(self) -> ChangeCommand {
        let request = match self.command {
            ChangeSubcommand::Request(request) => request.into_request(),
            ChangeSubcommand::Pause { change, .. } | ChangeSubcommand::Resume { change }
                if self.dry_run.is_some() =>
            {
                return ChangeCommand::Show { change };
            }
            ChangeSubcommand::List => return ChangeCommand::List,
            ChangeSubcommand::Reassign { request } => request,
            ChangeSubcommand::Show { change } | ChangeSubcommand::Export { change } => {
                return ChangeCommand::Show { change };
            }
            ChangeSubcommand::Pause { change, reason } => {
                return ChangeCommand::Pause { change, reason };
            }
            ChangeSubcommand::Resume { change } => return ChangeCommand::Resume { change },
        };

        let mut command = if self.dry_run.is_some() {
            ChangeCommand::preview(request)
        } else {
            ChangeCommand::propose(request)
        };
        command.give_reason(self.reason);
        command
    }
}

impl RequestSubcommand {
    fn into_request(self) -> ChangeRequest {
        match self {
            Self::Direct(request) => request,
            Self::Demote(arguments) => arguments.into(),
            Self::Promote(arguments) => arguments.into(),
            Self::Recover(arguments) => arguments.into(),
            Self::Partitions {
                topic,
                count: PartitionCountArguments { to, by },
            } => {
                let count = match (to, by) {
                    (Some(to), _) => PartitionCount::To(to),
                    (None, by) => PartitionCount::By(by.unwrap_or_default()),
                };
                ChangeRequest::Partitions { topic, count }
            }
            Self::Config {
                owner,
                setting: (name, value),
                internal,
            } => match owner.topic {
                Some(topic) => ChangeRequest::Setting {
                    topic,
                    name,
                    value,
                    internal,
                },
                None => ChangeRequest::BrokerSetting {
                    broker: owner.broker,
                    name,
                    value,
                },
            },
            Self::Setting {
                setting: (name, value),
            } => ChangeRequest::TanistSetting {
                name,
                value,
                reason: None,
            },
            Self::Balance(BalanceArguments {
                replicas,
                max_bytes,
                leaders: _,
            }) => {
                let what = if replicas {
                    BalanceGoal::Replicas
                } else {
                    BalanceGoal::Leaders
                };
                ChangeRequest::Balance {
                    what,
                    bytes_max: max_bytes,
                }
            }
        }
    }
}

/// A change as an assistant writes it, such as `replicas orders 3`.
#[derive(Debug, Parser)]
#[command(name = "tanist change", no_binary_name = true)]
struct SuggestedChange {
    #[command(subcommand)]
    request: RequestSubcommand,
}

/// Reads a `tanist change` command that requests a change. Others, such as `approve`, are errors.
pub(super) fn parse_request(text: &str) -> Result<ChangeRequest, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let words = words.strip_prefix(&["tanist"]).unwrap_or(&words);
    let words = words.strip_prefix(&["change"]).unwrap_or(words);
    match SuggestedChange::try_parse_from(words) {
        Ok(SuggestedChange { request }) => Ok(request.into_request()),
        Err(error) => Err(error.render().to_string()),
    }
}

fn changeable_settings() -> String {
    let names: Vec<&str> = TANIST_SETTINGS.iter().map(|setting| setting.name).collect();
    format!("These settings can change: {}", names.join(", "))
}

fn setting(text: &str) -> Result<(String, Option<String>), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or("write NAME=VALUE, for example retention.ms=7d")?;
    Ok((name.trim().to_owned(), setting_value(value)))
}

/// Returns the value of a setting as somebody has typed it. `None` stands for the default.
pub(crate) fn setting_value(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|value| !matches!(value.as_str(), "" | "default"))
}

/// Enough for the largest change, in a file with indentation and log directories.
const REASSIGNMENT_MIB_MAX: u64 = 64;

fn reassignment(path: &str) -> Result<ChangeRequest, String> {
    let text = text_file::read_up_to(Path::new(path), REASSIGNMENT_MIB_MAX)
        .map_err(|error| error.to_string())?;
    read_reassignment(&text).map_err(|error| error.to_string())
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    parse_size(text).map_err(|wanted| format!("write {wanted}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        assert_eq!(size("50GB"), Ok(50_000_000_000));
        assert_eq!(size("7"), Ok(7));
        assert!(size("GB").is_err());
        assert!(size("5 apples").is_err());
    }

    #[test]
    fn settings_belong_to_a_topic_or_to_brokers() {
        for line in [
            "config orders retention.ms=7d",
            "config --broker b2 num.io.threads=16",
            "config --all-brokers message.max.bytes=default",
            "setting act.mode=auto",
            "failover b2 b3 --until 7200s",
            "failback b2",
        ] {
            assert_eq!(
                tanist_text::actions::change(&parse_request(line).unwrap()).plain(),
                format!("tanist change {line}")
            );
        }

        assert!(parse_request("config num.io.threads=16").is_err());
        assert!(parse_request("config --broker 2 orders num.io.threads=16").is_err());
    }

    #[test]
    fn setting_can_return_to_its_default() {
        assert_eq!(
            setting("retention.ms=7d"),
            Ok(("retention.ms".to_owned(), Some("7d".to_owned())))
        );
        assert_eq!(
            setting("retention.ms=default"),
            Ok(("retention.ms".to_owned(), None))
        );
        assert!(setting("retention.ms").is_err());
    }
}
