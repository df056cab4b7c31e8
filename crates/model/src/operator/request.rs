//! Requests from operators. The controller, the servers and the command line share these types.
//!
//! All input from people is validated while it is parsed, so the controller gets only valid values.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::civil::DateTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::Login;
use super::audit_search::AuditSearch;
use super::chat::{ChatMessage, Focus, Sentence};
use super::dry_run::{Replay, WhatIf};
use super::query::{
    EventFilter, GroupQuery, PartitionQuery, PastPartition, RestartCheck, Traffic, TrendQuery,
};
use super::question::WhyQuestion;
use crate::basics::chain::ChainHead;
use crate::basics::ids::{BrokerId, IncidentId, Person, RecordIndex, RequestId};
use crate::basics::input::{DigestPrefix, Reason};
use crate::basics::moment::Moment;
use crate::basics::time::Millis;
use crate::change::request::{ChangeCommand, ChangeRequest};
use crate::change::restart::RestartCommand;
use crate::settings::alert_level::AlertLevel;
use crate::settings::people::UserRole;

/// The version of requests and responses. A server refuses newer ones.
pub const OPERATOR_VERSION: u32 = 1;

/// A question or a command, with the person who has sent it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorRequest {
    /// Repeated requests have the same ID.
    pub id: RequestId,
    /// The operator's name from the socket or the client certificate. The request itself cannot set
    /// it.
    pub by: Person,
    /// How the person has logged in. The server sets this, and the request itself cannot. `None` if
    /// the request does not come from outside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Box<Login>>,
    pub body: RequestBody,
}

/// What an operator asks Tanist to show or to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RequestBody {
    Status,
    /// What clients feel now. A part of the status that only the trio leader knows exactly.
    Impacts,
    Brokers,
    Partitions(PartitionQuery),
    RestartCheck(RestartCheck),
    /// Returns how far the newest rolling restart is, and what comes next.
    RestartStatus,
    /// Records the progress of a rolling restart. The nodes restart nothing: the sender does.
    Restart(RestartCommand),
    PlanList,
    PlanShow {
        digest: DigestPrefix,
    },
    Approve {
        digest: DigestPrefix,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    Reject {
        digest: DigestPrefix,
        reason: Reason,
    },
    /// Returns the newest audit records that match, oldest first.
    AuditList(Box<AuditSearch>),
    AuditShow {
        index: RecordIndex,
    },
    /// Verifies this node's hash chain, and compares its head with redb and the other nodes.
    AuditVerify {
        /// A head that was kept elsewhere. The chain must contain it.
        #[serde(default)]
        head: Option<ChainHead>,
    },
    AuditExport {
        from: RecordIndex,
        /// Whether the page begins with a header although `from` is not the first audit record.
        #[serde(default)]
        with_header: bool,
    },
    /// Returns the replicated state for a backup, as the only line of an export page.
    StateExport,
    /// Returns the incidents that began in this period, newest first.
    Incidents {
        since: Moment,
        until: Option<Moment>,
        limit: u32,
    },
    Why {
        question: WhyQuestion,
    },
    /// Returns how far consumer groups are behind, and why.
    Groups(GroupQuery),
    /// Returns the consumer groups that read the topics of an incident.
    ConsumerGroups {
        incident: IncidentId,
    },
    Risks,
    /// Tries a failure on the cluster as it is now. This changes nothing.
    WhatIf(WhatIf),
    /// Returns the cluster as Tanist sees it, as the content of a file for
    /// `tanist whatif --snapshot`.
    Snapshot {
        /// Whether to replace the names of topics, racks, listeners and the cluster.
        #[serde(default)]
        anonymous: bool,
    },
    /// Makes the decisions of an incident again from their audit records. This changes nothing.
    Replay(Replay),
    /// Returns sizes and free space, with a forecast for this traffic.
    Capacity(Traffic),
    /// Returns how a broker, a topic or groups have developed in the last hour.
    Trends(TrendQuery),
    Events(EventFilter),
    PastPartition(PastPartition),
    /// Restores the replica order that was recorded for an incident. This creates a new plan.
    Undo {
        incident: IncidentId,
    },
    /// Runs `isolate.command` for a broker that has an open incident. This creates a new plan.
    Isolate {
        broker: BrokerId,
    },
    Pause {
        reason: Reason,
    },
    Resume,
    /// Demotes brokers and ignores them while somebody works on them. If one is in maintenance
    /// already, this replaces the end.
    BeginMaintenance {
        brokers: BTreeSet<BrokerId>,
        #[serde(with = "Millis", rename = "lasts_ms")]
        lasts: Duration,
        reason: Reason,
    },
    EndMaintenance {
        brokers: BTreeSet<BrokerId>,
    },
    Maintenance,
    /// Returns who has a role or a token.
    People,
    /// Finds out what Tanist can do on this Kafka cluster. This asks Kafka.
    Checkup,
    /// Sends a sample to each receiver of alerts.
    TestAlerts {
        level: AlertLevel,
    },
    /// Finds out what a sentence means. This changes nothing.
    Interpret {
        sentence: Sentence,
        /// What the previous sentence was about.
        focus: Focus,
    },
    /// Asks the language model for the next message of a conversation. The sender carries out its
    /// tool calls. While the model is writing, the answer is the text so far, and the sender
    /// repeats the request.
    Converse {
        messages: Vec<ChatMessage>,
        /// Whether the model has used up its calls, and must answer now.
        #[serde(default)]
        without_tools: bool,
    },
    Change(ChangeCommand),
}

/// How long a node waits for the answer to a request that needs a plan. Tanist needs up to 10 s to
/// plan the replicas of a large cluster, and other plans may come first.
const PLANNING_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a node waits for the answer to a request that needs no plan. This is long enough for
/// the election of a trio leader, which takes seconds. A Raft commit takes only milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);

/// Which part of Tanist answers a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnsweredBy {
    /// Tanist's controller on whichever node receives the request. Such a request changes nothing.
    AnyController,
    /// Tanist's controller on the trio leader. Such a request can change something.
    TrioLeadersController,
    /// The monitor on the trio leader. No other node has recent log end offsets and the consumer
    /// groups.
    TrioLeadersMonitor,
    /// This node's copy of the audit log.
    AuditLog,
    /// This node's record of the changes in the Kafka cluster.
    RecordedEvents,
    /// The known sentences of the chat, or the language model.
    Chat,
}

impl AnsweredBy {
    /// Returns whether other nodes pass the request on to the trio leader.
    pub fn needs_trio_leader(self) -> bool {
        matches!(self, Self::TrioLeadersController | Self::TrioLeadersMonitor)
    }
}

/// How Tanist treats a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestRule {
    pub answered_by: AnsweredBy,
    /// The lowest role that may send it.
    pub role: UserRole,
    /// How long a node waits for the trio to answer the request. Servers and clients wait a little
    /// longer, so that they get the node's answer before their own timeout.
    pub within: Duration,
}

impl RequestBody {
    /// Returns the kind of request without its arguments, such as `pause` or `change approve`.
    pub fn name(&self) -> String {
        match self {
            Self::Change(command) => format!("change {}", <&str>::from(command)),
            other => <&str>::from(other).to_owned(),
        }
    }

    /// Returns whether the answer comes from a thread that makes plans, which can take long.
    pub fn needs_plan(&self) -> bool {
        match self {
            Self::Change(command) => command.needs_plan(),
            other => matches!(other, Self::WhatIf(_) | Self::Snapshot { .. }),
        }
    }

    /// Returns whether the request changes nothing, neither in Kafka nor in Tanist.
    pub fn only_reads(&self) -> bool {
        self.rule().role == UserRole::Reader
    }

    /// Turns relative times such as "5 min ago" into absolute ones in UTC. A `why` question about a
    /// whole day, such as "why tuesday", becomes a request for the audit records of that day.
    pub fn fix_times(&mut self, now: DateTime) {
        if let Self::Why { question } = self
            && let Some(day) = question.only_day()
        {
            *self = Self::AuditList(Box::new(AuditSearch {
                on: Some(day),
                ..AuditSearch::default()
            }));
        }

        let moment = match self {
            Self::Why { question } => question.moment.as_mut(),
            Self::PastPartition(past) => Some(&mut past.at),
            Self::AuditList(search) => return search.fix_times(now),
            _ => None,
        };
        if let Some(moment) = moment {
            *moment = moment.at(now);
        }
    }

    /// Returns the request that previews the change which this request asks for. Returns `None` if
    /// it asks for no change.
    pub fn to_preview(&self) -> Option<Self> {
        if let Self::Change(command) = self {
            command.to_preview().map(Self::Change)
        } else {
            None
        }
    }

    /// Adds why the person wants a change. Other requests stay as they are.
    pub fn with_reason(mut self, reason: Option<Reason>) -> Self {
        if let Self::Change(command) = &mut self {
            command.give_reason(reason);
        }
        self
    }

    /// Returns who answers this request, who may send it and how long the answer may take. This is
    /// the only list of all requests.
    pub fn rule(&self) -> RequestRule {
        let (answered_by, role) = match self {
            Self::Status
            | Self::PlanList
            | Self::PlanShow { .. }
            | Self::Maintenance
            | Self::People
            | Self::WhatIf(_)
            | Self::Snapshot { .. }
            | Self::Checkup => (AnsweredBy::AnyController, UserRole::Reader),
            Self::Impacts
            | Self::Brokers
            | Self::Partitions(_)
            | Self::Groups(_)
            | Self::RestartCheck(_)
            | Self::RestartStatus
            | Self::Risks
            | Self::Trends(_)
            | Self::Capacity(_) => (AnsweredBy::TrioLeadersMonitor, UserRole::Reader),
            Self::AuditList { .. }
            | Self::AuditShow { .. }
            | Self::AuditVerify { .. }
            | Self::AuditExport { .. }
            | Self::Incidents { .. }
            | Self::ConsumerGroups { .. }
            | Self::Replay(_)
            | Self::Why { .. } => (AnsweredBy::AuditLog, UserRole::Reader),
            Self::Events(_) | Self::PastPartition(_) => {
                (AnsweredBy::RecordedEvents, UserRole::Reader)
            }
            Self::Interpret { .. } | Self::Converse { .. } => (AnsweredBy::Chat, UserRole::Reader),
            Self::StateExport => (AnsweredBy::AnyController, UserRole::Admin),
            Self::TestAlerts { .. } => (AnsweredBy::AnyController, UserRole::Operator),
            Self::Undo { .. }
            | Self::Isolate { .. }
            | Self::Pause { .. }
            | Self::Resume
            | Self::Restart(_)
            | Self::BeginMaintenance { .. }
            | Self::EndMaintenance { .. } => {
                (AnsweredBy::TrioLeadersController, UserRole::Operator)
            }
            Self::Approve { .. } | Self::Reject { .. } => {
                (AnsweredBy::TrioLeadersController, UserRole::Approver)
            }
            Self::Change(command) => match command {
                // The trio leader must answer a preview of more partitions, because only it knows
                // which applications read the topic.
                ChangeCommand::Preview {
                    request: ChangeRequest::Partitions { .. },
                    ..
                } => (AnsweredBy::TrioLeadersController, UserRole::Reader),
                ChangeCommand::Advise
                | ChangeCommand::List
                | ChangeCommand::Show { .. }
                | ChangeCommand::Preview { .. } => (AnsweredBy::AnyController, UserRole::Reader),
                ChangeCommand::Propose {
                    request: ChangeRequest::TanistSetting { .. },
                    ..
                }
                | ChangeCommand::Suggest {
                    request: ChangeRequest::TanistSetting { .. },
                    ..
                } => (AnsweredBy::TrioLeadersController, UserRole::Admin),
                ChangeCommand::Suggest { .. } | ChangeCommand::Withdraw { .. } => {
                    (AnsweredBy::TrioLeadersController, UserRole::Assistant)
                }
                ChangeCommand::Propose { .. }
                | ChangeCommand::Pause { .. }
                | ChangeCommand::Resume { .. } => {
                    (AnsweredBy::TrioLeadersController, UserRole::Operator)
                }
                ChangeCommand::Approve { .. } | ChangeCommand::Reject { .. } => {
                    (AnsweredBy::TrioLeadersController, UserRole::Approver)
                }
            },
        };

        let within = if self.needs_plan() {
            PLANNING_TIMEOUT
        } else {
            ANSWER_TIMEOUT
        };
        RequestRule {
            answered_by,
            role,
            within,
        }
    }
}
