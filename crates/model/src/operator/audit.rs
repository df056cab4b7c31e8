//! Searches in the audit log: what people ask for, and which records match.

use jiff::civil::DateTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::incident::finding_of;
use super::moment::{Day, Moment, Period};
use super::{AuditEntry, TopicName};
use crate::broker_record::Transition;
use crate::change::recovery::RecoveryScope;
use crate::change::{ChangeId, ChangeRecord, ChangeRequest, ChangeStatus, ChangeStep};
use crate::ids::{BrokerId, IdError, IncidentId, Person, RecordIndex};
use crate::notification::AlertLevel;
use crate::plan::Action;
use crate::record::{Body, DecidedAction, Decision, Inaction, NoPlan};
use crate::restart::{KafkaProcess, RestartEvent};

/// How many records a list has, unless the search names a limit.
const LISTED_RECORDS: u32 = 50;

/// One answer has at most this many records.
const LISTED_RECORDS_MAX: u32 = 1000;

/// Which records of the audit log to list. Every field that is set must match.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct AuditSearch {
    /// List only this day (UTC), for example yesterday, tuesday or 2026-11-22
    #[arg(long, value_name = "DAY", conflicts_with_all = ["since", "until"])]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Day>,
    /// Go back this far, for example 7d, tuesday or 2026-11-22T03:12 (UTC)
    #[arg(long, value_name = "TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Moment>,
    /// End at this time, or with this day (UTC)
    #[arg(long, value_name = "TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Moment>,
    /// List only what this person did
    #[arg(long, value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// List only the incidents, changes and maintenance that involve this broker
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerId>,
    /// List only the incidents and changes that involve this topic
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<TopicName>,
    /// List only the records of this incident or change, such as inc-17 or chg-31
    #[arg(long, value_name = "ID", value_parser = incident_or_change)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incident: Option<IncidentId>,
    /// List only this kind of record, such as opened, decided, approved, outcome or alert
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// List only records that contain this text, in upper or lower case
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Also list routine records, such as elections of Tanist's leader
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// List at most this many records instead of 50
    #[arg(long = "last", value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=200))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Begin with this record instead of listing the newest
    #[arg(long, value_name = "NUMBER")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<RecordIndex>,
    /// End with this record
    #[arg(long, value_name = "NUMBER")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<RecordIndex>,
}

/// The records that a search has found, and what it has left out.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordList {
    /// Oldest first.
    pub entries: Vec<AuditEntry>,
    /// How the node understood the times of the search.
    pub period: Option<Period>,
    /// The times before restores and recoveries that touch the period. Their records are lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<Period>,
    /// How many routine records match too.
    pub hidden: u64,
    /// How many records the node could not read. They may match too.
    pub unreadable: u64,
    /// If no searched record has the requested kind: the kinds that they have.
    pub other_kinds: Vec<String>,
    /// The search that continues this one. `None` if this one is complete.
    pub next: Option<AuditSearch>,
}

/// Parses `inc-17` or `chg-31`. Incidents and changes share their numbers.
pub fn incident_or_change(text: &str) -> Result<IncidentId, IdError> {
    text.parse()
        .or_else(|error| text.parse().map(|ChangeId(id)| id).map_err(|_| error))
}

impl AuditSearch {
    /// Returns a search for the newest records, including routine ones.
    pub fn newest(limit: u32) -> Self {
        Self {
            limit: Some(limit),
            all: true,
            ..Self::default()
        }
    }

    /// Returns the first search of an export, which goes from the oldest match to the newest.
    pub fn for_export(self) -> Self {
        Self {
            limit: Some(LISTED_RECORDS_MAX),
            from: self.from.or(Some(RecordIndex(1))),
            ..self
        }
    }

    /// Returns the search for the rest, if this one has stopped just before `index`.
    pub fn continued_at(&self, index: RecordIndex) -> Self {
        let mut next = self.clone();
        if self.from.is_some() {
            next.from = Some(index);
        } else {
            next.to = Some(index);
        }
        next
    }

    /// Returns how many records the answer may have.
    pub fn records_max(&self) -> usize {
        let limit = self
            .limit
            .unwrap_or(LISTED_RECORDS)
            .clamp(1, LISTED_RECORDS_MAX);
        usize::try_from(limit).unwrap_or(usize::MAX)
    }

    /// Returns the period, or `None` if the search names no time.
    pub fn period(&self, now_ms: u64) -> Option<Period> {
        let day = self.on.map(Moment::WholeDay);
        let since = self.since.or(day);
        let until = self.until.or(day);
        (since.is_some() || until.is_some()).then(|| Period::between(since, until, now_ms))
    }

    /// Returns whether the node may have to read far more records than it lists.
    pub fn can_be_slow(&self) -> bool {
        let fast = Self {
            incident: self.incident,
            all: self.all,
            limit: self.limit,
            from: self.from,
            to: self.to,
            ..Self::default()
        };
        *self != fast
    }

    /// Replaces "7d" and "yesterday", so that the period stays the same when the search continues.
    pub(super) fn fix_times(&mut self, now: DateTime) {
        self.on = self.on.map(|day| Day::Date(day.date(now.date())));
        self.since = self.since.map(|since| since.at(now));
        self.until = self.until.map(|until| until.at(now));
    }
}

impl Body {
    /// Returns whether lists hide this record by default. A kind that is not named here is shown.
    pub fn is_routine(&self) -> bool {
        match self {
            Self::LeaderElected
            | Self::IntentExtended { .. }
            | Self::RequestEnded { .. }
            | Self::AlertEnded { .. }
            | Self::Change(ChangeRecord::Began { .. }) => true,
            Self::Alert { alert } => alert.level == AlertLevel::Information,
            Self::Review(review) => !review.is_doubt(),
            Self::BrokerChanged { transition, .. } => !matches!(
                transition,
                Transition::TrialFailed | Transition::TrialFailedWithAcksOne
            ),
            // Without a duration, this is the first record with this reason.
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
            | Self::LeaderElected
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
            // For example, a broker has failed, or a file has changed.
            _ => return None,
        };

        Some(person.map_or("Tanist", |person| person.0.as_str()))
    }

    /// Returns whether this person did it, or is among those whose requests were refused.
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

    /// Returns whether the broker has failed, gains or loses something, or is worked on.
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
                // For a finding, the snapshot also has an unrelated partition that the guard needs.
                let failed = decision.finding.as_ref().map(|finding| finding.broker);
                let topology = &decision.snapshot.topology;
                let moved = actions(decision)
                    .flat_map(Action::moves)
                    .flat_map(|moved| moved.partitions.iter());

                topology
                    .partitions
                    .iter()
                    .filter(|(_, partition)| {
                        failed.is_none_or(|broker| partition.replicas.contains(&broker))
                    })
                    .map(|(id, _)| *id)
                    .chain(moved)
                    .filter_map(|id| topology.topics.get(&id.topic))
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
                ChangeRequest::Reassign { replicas } => replicas.contains_key(wanted),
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
        Inaction::NothingToDo(_) | Inaction::NoPlan(NoPlan::NothingAffected | NoPlan::NotStableYet)
    )
}
