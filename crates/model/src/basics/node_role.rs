//! The Raft role of this node.

use super::ids::{NodeId, Term};

/// Whether this node leads the trio, follows a leader or knows none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    /// This node leads and has applied all audit records of earlier terms.
    Leader(Term),
    Follower {
        leader: NodeId,
        term: Term,
    },
    /// This node knows no trio leader.
    Leaderless(Term),
}
