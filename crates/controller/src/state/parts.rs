//! The types that the replicated state consists of. The module `state` changes their values.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tanist_model::audit::chunk::ChunkError;
use tanist_model::basics::canonical_json::CanonicalError;
use tanist_model::failover::replication::BlockingFollowers;
use tanist_model::failover::ruling::GuardRuling;
use tanist_model::kafka::metadata::PartitionSet;

use tanist_model::audit::record::{RECORD_VERSION, Withdrawal};
use tanist_model::basics::ids::{
    BrokerId, IncidentId, NodeId, Person, RaftIndex, RecordIndex, Term,
};
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};

use tanist_model::basics::time::LogTime;

/// A pause that an operator requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorPause {
    pub by: Person,
    pub reason: String,
    /// When it began.
    pub since: LogTime,
    /// The same as wall-clock time, for display.
    pub wall_ms: u64,
}

/// A plan that waits for approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingApproval {
    pub incident: IncidentId,
    pub plan: Plan,
    /// The partitions that were in the snapshot from which the plan was made.
    #[serde(default)]
    pub known_partitions: PartitionSet,
    /// When the request for approval expires.
    pub expires_at: LogTime,
    /// How many different people have to approve it.
    pub approvals_required: u8,
    /// The brokers that would block writes as followers, according to the guard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocking_followers: Option<BlockingFollowers>,
    /// Who has approved it.
    pub approvals: BTreeSet<Person>,
    /// The audit record of the decision.
    pub record: RecordIndex,
}

/// A plan that no longer waits for approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WithdrawnPlan {
    pub digest: PlanDigest,
    pub plan: Plan,
    pub incident: IncidentId,
    pub reason: Withdrawal,
}

/// A plan that runs, or whose outcome is not recorded yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Intent {
    pub incident: IncidentId,
    pub plan: Plan,
    /// The term in which it was committed.
    pub term: Term,
    /// The node that runs it.
    pub node: NodeId,
    /// The audit record of the intent.
    pub record: RecordIndex,
}

/// A partition's replica order from before Tanist changed it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct OriginalPartitionOrder {
    /// The brokers whose failovers have changed this partition's replica order. The original order
    /// is kept until the outages of all these brokers have ended.
    pub moved_for: BTreeSet<BrokerId>,
    /// The replica list before Tanist changed it.
    pub replicas: Vec<BrokerId>,
    /// The partition's leader before Tanist changed the replica list.
    pub leader: Option<BrokerId>,
}

impl OriginalPartitionOrder {
    /// Returns whether the failback of `broker` restores this order. If the preferred leader is
    /// among the failed brokers, only its own failback does. Otherwise, that of any of them does.
    pub(super) fn is_restored_by(&self, broker: BrokerId) -> bool {
        match self.replicas.first() {
            Some(preferred) if self.moved_for.contains(preferred) => *preferred == broker,
            _ => self.moved_for.contains(&broker),
        }
    }
}

/// Why a committed entry was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnappliedEntry {
    /// The entry holds a chunk that does not continue the audit record that is being assembled.
    #[error("entry {0} does not continue the current audit record")]
    UnexpectedChunk(RaftIndex, #[source] ChunkError),
    /// Its bytes are not a canonical audit record.
    #[error(
        "entry {0} is not an audit record that this node can read: run the same release of Tanist \
         on all nodes"
    )]
    Unreadable(RaftIndex, #[source] CanonicalError),
    /// A later version of Tanist wrote it. This node must stop.
    #[error(
        "entry {0} has an audit record of version {1}, but this node reads only up to \
         {RECORD_VERSION}: upgrade Tanist"
    )]
    UnsupportedVersion(RaftIndex, u16),
}

impl PendingApproval {
    /// Returns the blocking followers that a later `ruling` names, if the people who were asked for
    /// this approval were not shown them.
    ///
    /// Followers that may lack records are returned for every plan. Followers that only cannot
    /// fetch are returned only for an undo, because they must not delay a failover.
    pub(crate) fn unseen_followers<'a>(
        &self,
        ruling: &'a GuardRuling,
    ) -> Option<&'a BlockingFollowers> {
        let followers = ruling.blocking_followers()?;
        let shown = self.blocking_followers.as_ref();
        let is_unseen = if followers.may_lack_records() {
            // An approval that was given with the number of lost records covers any later ruling
            // about missing records. An approval without a number covers only the same cause.
            shown.is_none_or(|shown| shown.records.is_none() && shown.cause != followers.cause)
        } else {
            matches!(self.plan.origin, Origin::Undo { .. }) && shown != Some(followers)
        };
        is_unseen.then_some(followers)
    }
}
