//! Names, Raft IDs and trios, and which nodes may talk to each other.
//!
//! People, certificates and the controller know a node by its name, such as `n3`. Raft knows it by
//! an ID that also depends on its store. A node that has lost its store is therefore a stranger to
//! Raft, and cannot contradict a vote or an acknowledgement that it has forgotten.

use std::collections::BTreeSet;

use super::members::Members;
use tanist_model::basics::chain::sha256;
use tanist_model::basics::ids::{NodeId, RaftIndex};

/// How many of the lowest bits of a Raft ID hold the node's name. The other 48 bits are a hash of
/// its store's ID.
const NAME_BITS: u32 = 16;

/// The highest value of `node.id`.
pub const NAME_MAX: u64 = (1 << NAME_BITS) - 1;

/// Returns the Raft ID of a node with this store. It always differs from the name.
pub fn raft_id(name: NodeId, store_id: &[u8]) -> NodeId {
    let store = (hash(store_id) >> NAME_BITS).max(1);
    NodeId((store << NAME_BITS) | name.0)
}

/// Returns the name in a Raft ID.
pub fn name_of(id: NodeId) -> NodeId {
    NodeId(id.0 & NAME_MAX)
}

/// Returns the part of a Raft ID that identifies the node's store, in hexadecimal, as the audit log
/// shows it. `None` if the ID is only a name.
pub(super) fn store_of(id: NodeId) -> Option<String> {
    (id != name_of(id)).then(|| format!("{:012x}", id.0 >> NAME_BITS))
}

/// Returns the Raft ID that has the same name as `node`.
pub(super) fn with_name_of(node: NodeId, ids: &BTreeSet<NodeId>) -> Option<NodeId> {
    ids.iter().copied().find(|id| name_of(*id) == name_of(node))
}

fn hash(bytes: &[u8]) -> u64 {
    let digest = sha256(bytes);
    u64::from_be_bytes(digest.0.first_chunk::<8>().copied().unwrap_or_default())
}

/// Identifies a trio. A trio gets a new ID when it is founded, or recovered from one node's data. A
/// single node has the default ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TrioId(pub u64);

impl TrioId {
    /// Returns the ID of the trio that begins with these Raft IDs.
    pub fn founded_by(voters: &BTreeSet<NodeId>) -> Self {
        let bytes: Vec<u8> = voters.iter().flat_map(|id| id.0.to_be_bytes()).collect();
        Self(hash(&bytes).max(1))
    }
}

/// What a node tells others about its place in a trio.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Standing {
    pub raft_id: NodeId,
    pub trio: TrioId,
    /// The last entry that the node has applied, or 0 if it is empty. The node had joined the trio
    /// at or before this index.
    pub applied: RaftIndex,
}

/// What a node needs to know to accept or refuse a connection. The default is an empty node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    pub own: Standing,
    /// The trio's members, as of the index `own.applied` or a later one.
    pub members: Members,
}

/// Why a node with data does not belong to this trio.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotAdmitted {
    #[error("the two nodes have data of different trios, for example from before a recovery")]
    OtherTrio,
    #[error("the trio has replaced the data directory of {0}")]
    Replaced(NodeId),
}

impl Admission {
    /// Checks whether another node may connect. An empty one may, because it cannot vote.
    pub fn check(&self, other: Standing) -> Result<(), NotAdmitted> {
        if self.own.applied == RaftIndex(0) || other.applied == RaftIndex(0) {
            return Ok(());
        }
        if other.trio != self.own.trio {
            return Err(NotAdmitted::OtherTrio);
        }

        // A node that is not among the members has been replaced, unless it has applied more
        // entries than this node. It may then have joined with an entry that this node still lacks.
        if other.applied <= self.own.applied && !self.members.all().contains(&other.raft_id) {
            return Err(NotAdmitted::Replaced(name_of(other.raft_id)));
        }

        Ok(())
    }
}
