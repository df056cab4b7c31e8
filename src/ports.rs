//! The four ports through which the controller reaches Kafka, the other nodes and the language
//! model.
//!
//! `Probe` only reads and `Actuator` only writes, so `observe` mode needs no special code.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

pub use tanist_controller::event::PeerMessage;
use tanist_controller::event::{NodeRole, ReadBackResult};
pub use tanist_kafka_operations::Applied;
use tanist_model::basics::ids::{BrokerId, NodeId, RaftIndex, Term, TopicId};
use tanist_model::failover::observation::{Observation, ProbeRequest};
use tanist_model::failover::plan::Step;
use tanist_model::failover::review::{Review, ReviewBrief};

/// Reads from Kafka and never changes anything.
///
/// Sends each observation as soon as it is known. A broker that hangs must not delay observations
/// of other brokers.
pub trait Probe: Send + Sync {
    /// Sends an extra query outside the normal polling. Does not block.
    fn request(&self, request: ProbeRequest);

    /// Returns the next observation, or `None` once the probe has stopped.
    fn next(&mut self) -> impl Future<Output = Option<Observation>> + Send;
}

/// Sends changes to Kafka. No other code does.
///
/// Applying a step twice has the same effect as applying it once. The actuator checks each
/// partition again just before it sends the request. It leaves out partitions that have changed
/// since, and reports them.
pub trait Actuator: Send + Sync {
    /// Applies one step for the trio leader of `term`. Sends nothing after `within` has passed or
    /// after the term has ended.
    fn apply(
        &self,
        step: &Step,
        term: Term,
        within: Duration,
    ) -> impl Future<Output = Applied> + Send;

    /// Reads the metadata from two brokers outside `excluded`, to verify a plan. Returns each
    /// broker's metadata separately, so that a broker with stale metadata is noticed.
    ///
    /// If only one broker is left, its response is enough. If too few brokers respond within the
    /// time limit, the result is delayed a little. The controller repeats such a read-back at once,
    /// and would otherwise spin.
    fn read_back(
        &self,
        excluded: &BTreeSet<BrokerId>,
        topics: &BTreeSet<TopicId>,
    ) -> impl Future<Output = ReadBackResult> + Send;
}

/// Replicates audit records through Raft, reports the trio leader, and carries messages between the
/// nodes.
///
/// Returns committed entries in log order, each once. Reports a role before the first entry that is
/// committed under it.
pub trait Consensus: Send {
    /// Proposes entries in this order. Does not block.
    fn propose(&mut self, entries: Vec<Vec<u8>>);

    /// Sends a message to another node. The message may be lost.
    fn send(&mut self, to: NodeId, message: PeerMessage);

    /// Transfers the trio leadership to another node, if this node leads. If the transfer fails,
    /// the nodes elect a trio leader.
    fn transfer_leadership(&mut self, to: NodeId);

    /// Stores the state that [`ConsensusEvent::SnapshotWanted`] asked for.
    fn save_snapshot(&mut self, index: RaftIndex, state: Vec<u8>);

    /// Returns the next event, or `None` once the Raft task has stopped.
    fn next(&mut self) -> impl Future<Output = Option<ConsensusEvent>> + Send;
}

/// What the Raft log and the other nodes report to the driver.
#[derive(Debug, Clone)]
pub enum ConsensusEvent {
    Role(NodeRole),
    /// The data directory of each voter.
    MemberStores(BTreeMap<NodeId, String>),
    /// The number of voters in Raft. A new or recovered trio begins with one.
    RaftVoters(usize),
    /// The named node runs with the data of another trio. This event is repeated at each attempt to
    /// connect.
    OtherTrio(NodeId),
    /// This node has refused a second process that uses this node ID. This event is repeated at
    /// each attempt to connect.
    DuplicateNode(NodeId),
    Committed {
        index: RaftIndex,
        entry: Vec<u8>,
    },
    /// A proposal of this node will not be committed, or its outcome is unknown.
    ProposalDropped,
    /// Replace the whole state, because this node was too far behind the trio leader.
    InstallSnapshot {
        index: RaftIndex,
        state: Vec<u8>,
    },
    /// Call [`Consensus::save_snapshot`] with the state as it is after all earlier events.
    SnapshotWanted {
        /// The log index of this state. It can be higher than the last committed audit record,
        /// because member changes are entries too. A snapshot with a lower index would lack a new
        /// member.
        index: RaftIndex,
    },
    MessageReceived {
        from: NodeId,
        message: PeerMessage,
    },
    /// A disk write was synced, and took this long.
    Synced(Duration),
    /// This node must leave the trio, for this reason. The process ends.
    Faulted(String),
}

/// Asks the language model about a plan.
pub trait Reviewer: Send + Sync {
    /// Asks once. If there is no answer in time, the review says why.
    fn review(
        &self,
        brief: &ReviewBrief,
        deadline: Duration,
    ) -> impl Future<Output = Review> + Send;
}
