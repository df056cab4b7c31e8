//! What people can ask Tanist to change.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::demotion::DemotionEnd;
use super::recovery::RecoveryScope;
use crate::basics::ids::{BrokerId, ChangeId};
use crate::basics::input::{Reason, TopicName};

// clap skips some variants. The command line has a syntax of its own for them, and
// `src/command_language/change.rs` converts it into these variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::Subcommand)]
#[serde(rename_all = "snake_case")]
pub enum ChangeRequest {
    /// Sets the replication factor of a topic.
    #[command(about = "Set how many replicas a topic has", display_order = 0)]
    Replicas {
        topic: TopicName,
        #[arg(value_parser = clap::value_parser!(u16).range(1..=100))]
        count: u16,
        /// Must be `true` for topics that belong to Kafka itself.
        #[serde(default)]
        #[arg(
            long,
            help = "Allow changes to Kafka's internal topics, such as __consumer_offsets"
        )]
        internal: bool,
    },
    /// Adds partitions to a topic. Kafka cannot remove any.
    #[command(skip)]
    Partitions {
        topic: TopicName,
        count: PartitionCount,
    },
    /// Sets a topic's setting, or returns it to the default of the brokers.
    #[command(skip)]
    Setting {
        topic: TopicName,
        name: String,
        value: Option<String>,
        /// Must be `true` for topics that belong to Kafka itself.
        #[serde(default)]
        internal: bool,
    },
    /// Changes a setting of a broker or of all brokers, or returns it to its default.
    #[command(skip)]
    BrokerSetting {
        broker: Option<BrokerId>,
        name: String,
        value: Option<String>,
    },
    /// Changes a setting of Tanist itself, or returns it to the value in the settings files.
    #[command(skip)]
    TanistSetting {
        name: String,
        value: Option<String>,
        reason: Option<Reason>,
    },
    /// Moves all replicas away from a broker.
    #[command(about = "Move all replicas away from a broker", display_order = 4)]
    Drain { broker: BrokerId },
    /// Moves the replicas back that left a broker when it was drained, or that it has lost during
    /// an incident.
    #[command(
        about = "Move the replicas back to a broker that was drained or has lost them",
        display_order = 5
    )]
    Return { broker: BrokerId },
    /// Moves the leadership away from brokers, and keeps it away. Moves no data.
    #[command(skip)]
    Demote {
        brokers: BTreeSet<BrokerId>,
        #[serde(default)]
        end: DemotionEnd,
    },
    /// Gives demoted brokers their leadership back.
    #[command(skip)]
    Promote { brokers: BTreeSet<BrokerId> },
    /// Spreads the load evenly.
    #[command(skip)]
    Balance {
        what: BalanceGoal,
        bytes_max: Option<u64>,
    },
    #[command(about = "Create a topic", display_order = 7)]
    Create {
        topic: TopicName,
        #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        partitions: u32,
        #[arg(
            long,
            value_enum,
            default_value_t = TopicProfile::Standard,
            help = "How safe its records are"
        )]
        profile: TopicProfile,
    },
    /// Moves partitions to the brokers that somebody has chosen, such as in the JSON file of
    /// `kafka-reassign-partitions`.
    #[command(skip)]
    Reassign {
        replicas: BTreeMap<TopicName, BTreeMap<i32, Vec<BrokerId>>>,
        /// The log directories that the file names on each broker. Tanist cannot choose one, so
        /// each must be the only one of its broker.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        log_dirs: BTreeSet<(BrokerId, String)>,
    },
    /// Restores what a change has replaced.
    #[command(about = "Restore what a change has replaced", display_order = 8)]
    Undo { change: ChangeId },
    /// Elects the best surviving replica of partitions without a leader. This can lose records, and
    /// cannot be undone.
    #[command(skip)]
    Recover { scope: RecoveryScope },
}

impl ChangeRequest {
    /// Returns whether the request elects replicas that are not in sync.
    pub fn is_recovery(&self) -> bool {
        matches!(self, Self::Recover { .. })
    }

    /// Returns whether the request begins or ends a demotion of brokers.
    pub fn demotes_or_promotes(&self) -> bool {
        matches!(self, Self::Demote { .. } | Self::Promote { .. })
    }

    /// Returns the brokers that the request demotes, or `None` if it is no demotion.
    pub fn demoted(&self) -> Option<&BTreeSet<BrokerId>> {
        match self {
            Self::Demote { brokers, .. } => Some(brokers),
            _ => None,
        }
    }

    /// Returns whether this request demotes one of these brokers.
    pub fn demotes_any(&self, of: &BTreeSet<BrokerId>) -> bool {
        self.demoted()
            .is_some_and(|brokers| !brokers.is_disjoint(of))
    }

    /// Returns the promotion that undoes a demotion, and the other way round. `None` for other
    /// requests.
    pub fn opposite(&self) -> Option<Self> {
        match self {
            Self::Demote { brokers, .. } => Some(Self::Promote {
                brokers: brokers.clone(),
            }),
            Self::Promote { brokers } => Some(Self::Demote {
                brokers: brokers.clone(),
                end: DemotionEnd::OnRequest,
            }),
            _ => None,
        }
    }
}

/// How many partitions a topic should get, as a total or as an increase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PartitionCount {
    /// The new total.
    To(u32),
    /// How many to add.
    By(u32),
}

/// What Tanist may move to even out the load of the brokers.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum BalanceGoal {
    /// Moves only leadership, and no data.
    Leaders,
    /// Also moves replicas.
    Replicas,
}

/// A tool that manages topics from its own descriptions of them, and so would undo Tanist's
/// changes.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TopicOwner {
    /// The topic operator of Strimzi, with a `KafkaTopic` for each topic.
    Strimzi,
    /// Terraform, with a `kafka_topic` resource for each topic.
    Terraform,
}

/// How safe a new topic is.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    clap::ValueEnum,
    strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum TopicProfile {
    /// Three replicas, and a write with acks=all needs two. It survives one failure without
    /// interruption.
    Standard,
    /// The same, and Kafka never elects a leader that lacks records.
    Critical,
    /// One replica, for data that can be produced again.
    Scratch,
}

/// What people can do with changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ChangeCommand {
    /// Shows the plan of a request, and records nothing.
    Preview {
        request: ChangeRequest,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    /// Records the plan of a request. It runs once enough people have approved it.
    Propose {
        request: ChangeRequest,
        /// Why the person wants it. With house rules, the language model compares the plan with it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    /// The same for programs with a language model: a person has to approve the change, whatever
    /// its risk.
    Suggest {
        request: ChangeRequest,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    /// Ends a suggestion that the same person's assistant has made, while it still waits.
    Withdraw {
        change: ChangeId,
    },
    /// Returns the few changes that would help most.
    Advise,
    /// Returns all changes that are not forgotten yet, the newest first.
    List,
    Show {
        change: ChangeId,
    },
    Approve {
        change: ChangeId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    /// Also stops a change that is running.
    Reject {
        change: ChangeId,
        reason: Reason,
    },
    Pause {
        change: ChangeId,
        reason: Reason,
    },
    Resume {
        change: ChangeId,
    },
}

impl ChangeCommand {
    /// Returns the command that only shows the plan for a request. It gives no reason.
    pub fn preview(request: ChangeRequest) -> Self {
        Self::Preview {
            request,
            reason: None,
        }
    }

    /// Returns the command that requests a change. It gives no reason.
    pub fn propose(request: ChangeRequest) -> Self {
        Self::Propose {
            request,
            reason: None,
        }
    }

    /// Returns the command that previews the change which this command requests. Returns `None` if
    /// this command requests no change.
    pub fn to_preview(&self) -> Option<Self> {
        let (Self::Propose { request, reason } | Self::Suggest { request, reason }) = self else {
            return None;
        };
        Some(Self::Preview {
            request: request.clone(),
            reason: reason.clone(),
        })
    }

    /// Returns why the person wants the change.
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Self::Preview { reason, .. }
            | Self::Propose { reason, .. }
            | Self::Suggest { reason, .. } => reason.as_ref(),
            _ => None,
        }
    }

    /// Adds the person's reason for the change, unless the command has one already. For a setting
    /// of Tanist itself, the reason goes into the request, because it is later shown with the
    /// setting's value.
    pub fn give_reason(&mut self, given: Option<Reason>) {
        if let Self::Preview { request, reason }
        | Self::Propose { request, reason }
        | Self::Suggest { request, reason } = self
        {
            let kept = if let ChangeRequest::TanistSetting { reason, .. } = request {
                reason
            } else {
                reason
            };
            *kept = kept.take().or(given);
        }
    }

    /// Returns whether Tanist has to make a plan before it can answer. In a large cluster, this
    /// takes seconds.
    pub fn needs_plan(&self) -> bool {
        match self {
            Self::Preview { request, .. }
            | Self::Propose { request, .. }
            | Self::Suggest { request, .. } => {
                !matches!(request, ChangeRequest::TanistSetting { .. })
            }
            Self::Advise | Self::Approve { .. } | Self::Resume { .. } => true,
            Self::List
            | Self::Show { .. }
            | Self::Withdraw { .. }
            | Self::Reject { .. }
            | Self::Pause { .. } => false,
        }
    }
}
