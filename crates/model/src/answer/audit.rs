//! Entries of the audit log, and which records match a search.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::change::{ChangeRecord, ChangeStatus};
use crate::audit::record::{AuditRecord, Body, finding_of};
use crate::basics::ids::{BrokerId, Digest, Person, RecordIndex, TopicId};
use crate::basics::input::TopicName;
use crate::basics::moment::Period;
use crate::change::plan::ChangeStep;
use crate::change::recovery::RecoveryScope;
use crate::change::request::ChangeRequest;
use crate::change::restart::{KafkaProcess, RestartEvent};
use crate::failover::broker_status::Transition;
use crate::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use crate::failover::plan::Action;
use crate::operator::audit_search::AuditSearch;
use crate::settings::alert_level::AlertLevel;

/// The records that a search has found, and what it has left out.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordList {
    /// Oldest first.
    pub entries: Vec<AuditEntry>,
    /// How the node understood the times of the search.
    pub period: Option<Period>,
    /// The parts of the searched period whose audit records are lost, because the trio was restored
    /// from a backup or recovered afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<Period>,
    /// How many routine records also match the search, but are not listed.
    pub hidden: u64,
    /// How many records the node could not read. They may match too.
    pub unreadable: u64,
    /// The kinds of the searched records. It is filled only if none of them has the requested kind.
    pub other_kinds: Vec<String>,
    /// The search that returns the next page of results. `None` if there are no more results.
    pub next: Option<AuditSearch>,
}

impl Body {
    /// Returns whether lists hide this record by default. A kind that is not named here is shown.
    pub fn is_routine(&self) -> bool {
        match self {
            Self::TrioLeaderElected
            | Self::IntentExtended { .. }
            | Self::RequestEnded { .. }
            | Self::AlertEnded { .. }
            | Self::Change(ChangeRecord::Began { .. }) => true,
            Self::Alert { alert } => alert.level == AlertLevel::Information,
            Self::Review(review) => !review.is_doubt(),
            Self::BrokerChanged { transition, .. } => *transition != Transition::CanaryFailed,
            // A duration of zero marks the first record with this reason. Show that record, unless
            // the reason needs no action.
            Self::InactionRepeated { why, duration, .. } => {
                !duration.is_zero() || needs_no_action(why)
            }
            Self::Decided(decision) => {
                matches!(&decision.verdict, DecidedAction::DoNothing(why) if needs_no_action(why))
            }
            _ => false,
        }
    }

    /// Returns the kind as one word, for searches. Plans and changes share "approved" and
    /// "rejected".
    pub fn listed_kind(&self) -> String {
        let kind = match self {
            Self::Change(ChangeRecord::Approved { .. }) => "approved",
            Self::Change(ChangeRecord::StatusChanged {
                status: ChangeStatus::Rejected { .. },
                ..
            }) => "rejected",
            _ => self.kind(),
        };
        kind.replace(' ', "-")
    }

    /// Returns who did this: a person or "Tanist". Returns `None` if the record does not say.
    pub fn who(&self) -> Option<&str> {
        let person: Option<&Person> = match self {
            Self::Approved { by, .. }
            | Self::Rejected { by, .. }
            | Self::Paused { by, .. }
            | Self::Resumed { by, .. }
            | Self::MaintenanceBegan { by, .. }
            | Self::MaintenanceEnded { by, .. }
            | Self::TrioRecovered { by, .. }
            | Self::Change(ChangeRecord::Approved { by, .. }) => Some(by),
            Self::Restart { by, .. } | Self::Change(ChangeRecord::Requested { by, .. }) => {
                by.person()
            }
            Self::Change(ChangeRecord::StatusChanged { by, .. }) => by.as_ref(),
            Self::Decided(decision) => decision
                .plan
                .as_ref()
                .and_then(|plan| plan.origin.requester()),
            Self::Initialized { .. }
            | Self::TrioLeaderElected
            | Self::LeadershipTransferred { .. }
            | Self::InactionRepeated { .. }
            | Self::IntentExtended { .. }
            | Self::Outcome(_)
            | Self::FailedOverTogether(_)
            | Self::WriteOutage(_)
            | Self::Withdrawn { .. }
            | Self::Alert { .. }
            | Self::AlertEnded { .. }
            | Self::IncidentClosed { .. }
            | Self::Change(_) => None,
            // Neither a person nor Tanist is known to have caused the other records. For example, a
            // broker has failed, or a file has changed.
            _ => return None,
        };

        Some(person.map_or("Tanist", |person| person.0.as_str()))
    }

    /// Returns whether this person has caused the audit record, or whether the record lists a
    /// refused request of theirs.
    pub fn involves_person(&self, wanted: &str) -> bool {
        if let Self::RequestsRefused { batch, .. } = self {
            return batch
                .refusals
                .listed
                .iter()
                .filter_map(|refused| refused.by.as_ref())
                .any(|person| wanted.eq_ignore_ascii_case(&person.0));
        }

        self.who()
            .is_some_and(|who| wanted.eq_ignore_ascii_case(who))
    }

    /// Returns whether this audit record concerns the broker: the broker has failed, gains or loses
    /// replicas or leadership, or somebody works on it.
    pub fn involves_broker(&self, wanted: BrokerId) -> bool {
        match self {
            Self::MaintenanceBegan { brokers, .. } | Self::MaintenanceEnded { brokers, .. } => {
                brokers.contains(&wanted)
            }
            Self::BrokerChanged { broker, .. } => *broker == wanted,
            Self::Restart {
                event: RestartEvent::Began { processes, .. },
                ..
            } => processes.contains(&KafkaProcess::Broker(wanted)),
            Self::Decided(decision) => actions(decision)
                .flat_map(Action::moves)
                .any(|moved| (moved.leader == Some(wanted)) != (moved.new_leader == wanted)),
            Self::Change(ChangeRecord::Requested { plan, .. }) => {
                let is_named = match &plan.request {
                    ChangeRequest::Demote { brokers, .. } | ChangeRequest::Promote { brokers } => {
                        brokers.contains(&wanted)
                    }
                    ChangeRequest::Recover { .. } => plan
                        .recoveries()
                        .any(|recovery| recovery.replicas.contains(&wanted)),
                    ChangeRequest::BrokerSetting { broker, .. } => {
                        broker.is_none_or(|broker| broker == wanted)
                    }
                    _ => false,
                };
                let mut changes = plan.steps.iter().flat_map(ChangeStep::moved_partitions);
                is_named || changes.any(|change| change.involves(wanted))
            }
            _ => finding_of(self).is_some_and(|finding| finding.broker == wanted),
        }
    }

    /// Returns whether a request names the topic, or a decision is about its partitions.
    pub fn involves_topic(&self, wanted: &TopicName) -> bool {
        match self {
            Self::Decided(decision) => {
                // If the decision is about a failed broker, skip the partitions without a replica
                // on that broker. The snapshot also contains an unrelated partition, which only the
                // guard needs.
                let failed = decision.finding.as_ref().map(|finding| finding.broker);
                let metadata = &decision.snapshot.metadata;
                let moved = actions(decision)
                    .flat_map(Action::moves)
                    .flat_map(|moved| moved.partitions.iter());

                metadata
                    .partitions
                    .iter()
                    .filter(|(_, partition)| {
                        failed.is_none_or(|broker| partition.replicas.contains(&broker))
                    })
                    .map(|(id, _)| *id)
                    .chain(moved)
                    .filter_map(|id| metadata.topics.get(&id.topic))
                    .any(|topic| topic.name == wanted.text())
            }
            Self::Change(ChangeRecord::Requested { plan, .. }) => match &plan.request {
                ChangeRequest::Replicas { topic, .. }
                | ChangeRequest::Partitions { topic, .. }
                | ChangeRequest::Setting { topic, .. }
                | ChangeRequest::Create { topic, .. }
                | ChangeRequest::Recover {
                    scope: RecoveryScope::Topic(topic) | RecoveryScope::Partition { topic, .. },
                } => topic == wanted,
                ChangeRequest::Reassign { replicas, .. } => replicas.contains_key(wanted),
                _ => false,
            },
            _ => false,
        }
    }
}

fn actions(decision: &Decision) -> impl Iterator<Item = &Action> {
    decision
        .plan
        .iter()
        .flat_map(|plan| &plan.steps)
        .map(|step| &step.action)
}

fn needs_no_action(why: &Inaction) -> bool {
    matches!(
        why,
        Inaction::NothingToDo(_)
            | Inaction::NoPlan(NoPlan::NothingAffected | NoPlan::NotStableYet | NoPlan::Slow)
    )
}

/// A record with its position in the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    pub index: RecordIndex,
    /// The chain's hash after this record, if the answering node has it.
    pub hash: Option<Digest>,
    pub record: AuditRecord,
    /// The names of topics, if the record has only their IDs. Only `audit show` looks them up.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub topics: BTreeMap<TopicId, String>,
}
