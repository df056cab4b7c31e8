//! What the language model is asked about a plan: the plan in one sentence, and short statements
//! that are true by construction.
//!
//! Without house rules, only numbers and broker IDs are stored, so that no text from the cluster
//! can reach the model.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::Display;

use super::RuleCheck;
use crate::finding::FindingKind;
use crate::ids::BrokerId;

/// A longer list makes small models slow and inattentive.
pub const STATEMENTS_MAX: usize = 12;

/// How many brokers a statement names before it only counts them.
const BROKERS_NAMED_MAX: usize = 3;

/// What the language model is asked about a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewBrief {
    /// What the plan does.
    pub changes: Vec<PlannedChange>,
    /// What was measured, at most [`STATEMENTS_MAX`] statements. The first one is S1.
    pub statements: Vec<Statement>,
    /// The brokers that the prompt calls B1, B2 and so on, in this order.
    pub brokers: Vec<BrokerId>,
    /// With this, the prompt calls brokers by their real names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_check: Option<Box<RuleCheck>>,
}

/// One thing that a plan does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlannedChange {
    /// Other brokers lead the partitions of `from`.
    ReplaceLeader { from: BrokerId, to: Vec<BrokerId> },
    /// Brokers lead the partitions that they led before.
    RestoreLeaders { to: Vec<BrokerId> },
    /// Writes with acks=all no longer wait for the broker.
    RemoveFromIsr { broker: BrokerId },
    /// Kafka forgets the broker until it restarts.
    Unregister { broker: BrokerId },
    /// The clients that wait for the broker are disconnected from it.
    Isolate { broker: BrokerId },
    /// What a person or an assistant has requested.
    Requested(RequestedChange),
}

/// What a requested change does, without names.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display,
)]
#[serde(rename_all = "snake_case")]
pub enum RequestedChange {
    #[strum(to_string = "change how many replicas a topic has")]
    Replicas,
    #[strum(to_string = "add partitions to a topic")]
    Partitions,
    #[strum(to_string = "change a setting")]
    Setting,
    #[strum(to_string = "move all replicas away from a broker")]
    Drain,
    #[strum(to_string = "move replicas back to a broker")]
    Return,
    #[strum(to_string = "move the leadership away from brokers")]
    Demote,
    #[strum(to_string = "move the leadership back to brokers")]
    Promote,
    #[strum(to_string = "spread the load over the brokers")]
    Balance,
    #[strum(to_string = "create a topic")]
    Create,
    #[strum(to_string = "move partitions to other brokers")]
    Reassign,
    #[strum(to_string = "undo an earlier change")]
    Undo,
}

/// What can go wrong with a requested change.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display,
)]
#[serde(rename_all = "snake_case")]
pub enum Concern {
    #[strum(to_string = "Kafka deletes records that cannot be restored")]
    Deletes,
    #[strum(to_string = "records can be lost when a leader fails")]
    LosesRecords,
    #[strum(to_string = "writes fail as soon as one replica is lost")]
    NoSpareCopy,
    #[strum(to_string = "fewer replicas have each acknowledged record")]
    FewerCopies,
    #[strum(to_string = "a disk fills up")]
    FullDisk,
    #[strum(to_string = "some producers get errors")]
    RefusedRecords,
    #[strum(to_string = "brokers can run out of open files")]
    ManyFiles,
    #[strum(to_string = "records with the same key go to another partition")]
    MovedKeys,
    #[strum(to_string = "failed leaders are no longer replaced")]
    NoFailover,
}

/// Whether a statement supports the plan. The model does not see this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// The statement is a reason to run the plan.
    For,
    /// The statement is no reason either way.
    Neutral,
    /// The statement is a reason not to run the plan.
    Against,
}

/// One measured fact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Statement {
    /// This many Tanist nodes cannot reach the broker.
    Unreachable {
        broker: BrokerId,
        nodes: u32,
        voters: u32,
    },
    /// This many Tanist nodes see that the broker does not do its work, although it answers.
    GrayFailure {
        broker: BrokerId,
        kind: FindingKind,
        nodes: u32,
        voters: u32,
    },
    /// The signs of a gray failure can also have a harmless cause.
    UncertainCause,
    /// This many Tanist nodes reach a broker that is to be replaced.
    StillReachable {
        broker: BrokerId,
        nodes: u32,
        voters: u32,
    },
    /// This many Tanist nodes reach a broker that is to lead again.
    ReachableAgain {
        broker: BrokerId,
        nodes: u32,
        voters: u32,
    },
    /// The broker does not fetch new records of the metadata log.
    LagsInMetadata {
        broker: BrokerId,
    },
    /// The broker fetches new records of the metadata log.
    FollowsMetadata {
        broker: BrokerId,
    },
    /// The broker's position in the metadata log could not be read.
    MetadataLagUnknown {
        broker: BrokerId,
    },
    /// Followers of the broker still receive new records.
    ClientsWrite {
        broker: BrokerId,
    },
    /// Followers of the broker receive no new records.
    NoClientWrites {
        broker: BrokerId,
    },
    /// The log ends of the followers could not be read twice yet.
    ClientWritesUnknown {
        broker: BrokerId,
    },
    /// The failed broker is in the ISR of partitions, so that writes with acks=all wait for it.
    WritesWait {
        broker: BrokerId,
        partitions: u32,
    },
    /// The new leaders are in the ISR of every partition that they will lead.
    InSync {
        brokers: Vec<BrokerId>,
        records_behind_max: u64,
    },
    /// The new leaders are missing from the ISR of a partition that they will lead.
    NotInSync {
        brokers: Vec<BrokerId>,
    },
    /// The ISR or a log end of the new leaders could not be read.
    LagUnknown {
        brokers: Vec<BrokerId>,
    },
    /// The new leaders may fail together with the broker that they replace.
    SameRack {
        brokers: Vec<BrokerId>,
        failed: BrokerId,
    },
    /// Several brokers are unreachable at once, which may be a network failure.
    SeveralUnreachable {
        brokers: u32,
    },
    /// The plan unregisters the broker, which Kafka accepts again only after a restart.
    NeedsRestart {
        broker: BrokerId,
    },
    /// A partition reassignment is in progress.
    Reassigning {
        partitions: u32,
    },
    /// Records that were written with acks=1 and may be missing on the new leaders.
    RecordsAtRisk {
        records: u64,
    },
    /// How many partitions get a new leader.
    MovesPartitions {
        partitions: u32,
    },
    /// A requested change can be undone.
    CanBeUndone,
    CannotBeUndone,
    /// How much data a requested change copies.
    CopiesData {
        gigabytes: u64,
    },
    Concern(Concern),
}

impl PlannedChange {
    /// Returns the change as the rest of a sentence such as "The plan will ...".
    pub fn text(&self, name: &dyn Fn(BrokerId) -> String) -> String {
        match self {
            Self::ReplaceLeader { from, to } => {
                format!("replace leader {} with {}", name(*from), list(to, name))
            }
            Self::RestoreLeaders { to } => format!("make {} lead again", list(to, name)),
            Self::RemoveFromIsr { broker } => format!("remove {} from the ISR", name(*broker)),
            Self::Unregister { broker } => format!("unregister {}", name(*broker)),
            Self::Isolate { broker } => {
                format!("disconnect the clients that wait for {}", name(*broker))
            }
            Self::Requested(change) => change.to_string(),
        }
    }
}

impl Statement {
    /// Returns whether the statement supports the plan.
    pub fn sign(&self) -> Sign {
        match self {
            Self::Unreachable { nodes, voters, .. }
            | Self::GrayFailure { nodes, voters, .. }
            | Self::ReachableAgain { nodes, voters, .. }
                if *nodes <= voters / 2 =>
            {
                Sign::Neutral
            }
            // In-sync replicas always lag a little under load. Only a lag of 0 proves that nothing
            // can be lost.
            Self::InSync {
                records_behind_max, ..
            } if *records_behind_max > 0 => Sign::Neutral,
            Self::Unreachable { .. }
            | Self::ReachableAgain { .. }
            | Self::GrayFailure { .. }
            | Self::LagsInMetadata { .. }
            | Self::NoClientWrites { .. }
            | Self::WritesWait { .. }
            | Self::InSync { .. }
            | Self::CanBeUndone => Sign::For,
            Self::MetadataLagUnknown { .. }
            | Self::ClientWritesUnknown { .. }
            | Self::LagUnknown { .. }
            | Self::Reassigning { .. }
            | Self::MovesPartitions { .. }
            | Self::CopiesData { .. } => Sign::Neutral,
            Self::StillReachable { .. }
            | Self::UncertainCause
            | Self::FollowsMetadata { .. }
            | Self::ClientsWrite { .. }
            | Self::NotInSync { .. }
            | Self::SameRack { .. }
            | Self::SeveralUnreachable { .. }
            | Self::NeedsRestart { .. }
            | Self::RecordsAtRisk { .. }
            | Self::CannotBeUndone
            | Self::Concern(_) => Sign::Against,
        }
    }

    /// Returns the statement as a sentence. The prompt names brokers by token, people see their
    /// IDs.
    #[expect(clippy::too_many_lines, reason = "one sentence for each statement")]
    pub fn text(&self, name: &dyn Fn(BrokerId) -> String) -> String {
        let text = match self {
            Self::Unreachable {
                broker,
                nodes,
                voters,
            } => {
                format!("{nodes} of {voters} nodes cannot reach {}", name(*broker))
            }
            Self::GrayFailure {
                broker,
                kind,
                nodes,
                voters,
            } => {
                format!(
                    "{nodes} of {voters} nodes see that {}",
                    kind.problem(&name(*broker))
                )
            }
            Self::UncertainCause => "The same signs can have another cause".to_owned(),
            Self::StillReachable {
                broker,
                nodes,
                voters,
            } => {
                format!(
                    "{nodes} of {voters} nodes can still reach {}",
                    name(*broker)
                )
            }
            Self::ReachableAgain {
                broker,
                nodes,
                voters,
            } => {
                format!(
                    "{nodes} of {voters} nodes can reach {} again",
                    name(*broker)
                )
            }
            Self::LagsInMetadata { broker } => format!(
                "{} has stopped following Kafka's metadata log",
                name(*broker)
            ),
            Self::FollowsMetadata { broker } => {
                format!("{} still follows Kafka's metadata log", name(*broker))
            }
            Self::MetadataLagUnknown { broker } => {
                format!(
                    "It is not known whether {} follows Kafka's metadata log",
                    name(*broker)
                )
            }
            Self::ClientsWrite { broker } => format!("Clients still write to {}", name(*broker)),
            Self::NoClientWrites { broker } => format!("No client writes to {}", name(*broker)),
            Self::ClientWritesUnknown { broker } => {
                format!("It is not known whether clients write to {}", name(*broker))
            }
            Self::WritesWait { broker, partitions } => {
                format!(
                    "Writes to {} wait for {}",
                    count(*partitions, "partition"),
                    name(*broker)
                )
            }
            Self::InSync {
                brokers,
                records_behind_max,
            } => {
                let most = if brokers.len() == 1 { "" } else { "at most " };
                let lag = count(*records_behind_max, "record");
                format!(
                    "{} {} in sync and {most}{lag} behind",
                    list(brokers, name),
                    is(brokers)
                )
            }
            Self::NotInSync { brokers } => {
                format!("{} {} not in sync", list(brokers, name), is(brokers))
            }
            Self::LagUnknown { brokers } => {
                format!(
                    "It is not known how far {} {} behind",
                    list(brokers, name),
                    is(brokers)
                )
            }
            Self::SameRack { brokers, failed } => {
                format!(
                    "{} {} in the same rack as {}",
                    list(brokers, name),
                    is(brokers),
                    name(*failed)
                )
            }
            Self::SeveralUnreachable { brokers } => {
                format!(
                    "{} are unreachable at the same time",
                    count(*brokers, "broker")
                )
            }
            Self::NeedsRestart { broker } => {
                format!("{} must restart before it can serve again", name(*broker))
            }
            Self::Reassigning { partitions } => {
                format!(
                    "A reassignment of {} is in progress",
                    count(*partitions, "partition")
                )
            }
            Self::RecordsAtRisk { records } => {
                format!(
                    "Up to {} written with acks=1 can be lost",
                    count(*records, "record")
                )
            }
            Self::MovesPartitions { partitions } => {
                format!("The plan moves {}", count(*partitions, "partition"))
            }
            Self::CanBeUndone => "The change can be undone".to_owned(),
            Self::CannotBeUndone => "The change cannot be undone".to_owned(),
            Self::CopiesData { gigabytes } => format!("Kafka copies about {gigabytes} GB"),
            Self::Concern(concern) => format!("After the change, {concern}"),
        };

        format!("{text}.")
    }
}

fn count(number: impl Into<u64>, noun: &str) -> String {
    match number.into() {
        1 => format!("1 {noun}"),
        several => format!("{several} {noun}s"),
    }
}

fn is(brokers: &[BrokerId]) -> &'static str {
    if brokers.len() == 1 { "is" } else { "are" }
}

/// Returns "B1, B2 and B3", or "B1, B2, B3 and 36 other brokers".
fn list(brokers: &[BrokerId], name: &dyn Fn(BrokerId) -> String) -> String {
    let mut items: Vec<String> = brokers
        .iter()
        .take(BROKERS_NAMED_MAX)
        .map(|broker| name(*broker))
        .collect();
    match u64::try_from(brokers.len().saturating_sub(BROKERS_NAMED_MAX)) {
        Ok(0) => {}
        others => items.push(count(others.unwrap_or(u64::MAX), "other broker")),
    }

    match items.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => items.concat(),
    }
}

/// The name of a statement in the prompt and in the reply: S1 to S12.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(into = "String", try_from = "String")]
pub struct StatementId(u8);

/// The text is not one of S1 to S12.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a statement from S1 to S{STATEMENTS_MAX}")]
pub struct StatementIdError;

impl StatementId {
    /// Returns the names of the first `statements` statements.
    pub fn first(statements: usize) -> impl Iterator<Item = Self> {
        (1..).take(statements.min(STATEMENTS_MAX)).map(Self)
    }

    /// Returns the statement of this name.
    pub fn find(self, statements: &[Statement]) -> Option<&Statement> {
        statements.get(usize::from(self.0).checked_sub(1)?)
    }
}

impl fmt::Display for StatementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{}", self.0)
    }
}

impl FromStr for StatementId {
    type Err = StatementIdError;

    fn from_str(text: &str) -> Result<Self, StatementIdError> {
        Self::first(STATEMENTS_MAX)
            .find(|id| id.to_string() == text)
            .ok_or(StatementIdError)
    }
}

impl From<StatementId> for String {
    fn from(id: StatementId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for StatementId {
    type Error = StatementIdError;

    fn try_from(text: String) -> Result<Self, StatementIdError> {
        text.parse()
    }
}
