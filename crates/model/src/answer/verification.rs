//! The result of verifying a node's audit log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::gap::AuditGap;
use crate::basics::ids::{Digest, NodeId, RecordIndex};

/// The result of checking a node's hash chain, and of comparing its head with other copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditVerification {
    pub node: NodeId,
    pub last: RecordIndex,
    /// The hash of the chain, computed from the records.
    pub head: Digest,
    /// Empty if the chain is intact and all heads agree.
    pub faults: Vec<ChainFault>,
    pub other_heads: Vec<HeadCopy>,
    pub gaps: Vec<AuditGap>,
}

/// The audit records that were missing when Tanist answered a question from the audit log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingAuditRecords {
    pub gaps: Vec<AuditGap>,
    /// The first committed record that this node has not stored. `None` if it keeps up.
    pub unstored_from: Option<RecordIndex>,
    /// Whether the audit log failed or was too slow, so that the answer uses no record at all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unreadable: bool,
}

/// A copy of the audit log's head (the number and hash of its last record) that is stored outside
/// this node's audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeadCopy {
    pub source: HeadSource,
    /// `None` if the head could not be read.
    pub head: Option<(RecordIndex, Digest)>,
}

/// Where a copy of the audit log's head is kept.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HeadSource {
    /// This node's Raft database (redb), which stores the last audit record that was synced to
    /// disk.
    Checkpoint,
    /// This node's replicated state, which has the newest audit record that the node knows to be
    /// committed.
    Committed,
    Peer(NodeId),
    /// The person who asks for the verification has kept this head outside of Tanist.
    Given,
}

/// A defect that the verification of an audit log has found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChainFault {
    /// The record was changed, inserted or reordered.
    Broken {
        index: RecordIndex,
    },
    /// The record is missing, although later ones exist.
    Missing {
        index: RecordIndex,
    },
    Unreadable {
        index: RecordIndex,
    },
    /// The chain ends before a head that is stored elsewhere, and the missing records did not
    /// arrive within some seconds.
    Truncated {
        last: RecordIndex,
        source: HeadSource,
        source_last: RecordIndex,
    },
    /// The head that `source` has kept names a record in a gap of the audit log. That record is not
    /// stored, so the head proves nothing.
    NotStored {
        index: RecordIndex,
        source: HeadSource,
    },
    /// `source` has another hash for this record.
    Differs {
        index: RecordIndex,
        source: HeadSource,
    },
}
