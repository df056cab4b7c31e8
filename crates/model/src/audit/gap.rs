//! Ranges of records that the audit log does not store, because they have expired or were lost.
//!
//! A gap keeps the hashes at both of its ends, so the records around it can still be verified. It
//! is valid only if a later record of the chain names it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::chain::ChainHead;
use crate::basics::ids::RecordIndex;

/// A range of records that is not stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditGap {
    /// The last record before the gap.
    pub after: ChainHead,
    /// The last record in the gap.
    pub end: ChainHead,
    pub reason: AuditGapReason,
}

/// Why records are not stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditGapReason {
    /// The records were older than `audit.retention`. Such a gap begins with record 1.
    Expired,
    /// Every node has reported that it lacks the records.
    Lost,
}

impl AuditGap {
    /// Returns whether this record is in the gap.
    pub fn contains(&self, index: RecordIndex) -> bool {
        index > self.after.index && index <= self.end.index
    }

    /// Returns whether all records of `other` are in this gap.
    pub fn covers(&self, other: &Self) -> bool {
        self.after.index <= other.after.index && self.end.index >= other.end.index
    }

    /// Returns whether a record is in both gaps.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.after.index < other.end.index && self.end.index > other.after.index
    }

    /// Returns the number of records in the gap.
    pub fn records(&self) -> u64 {
        self.end.index.0.saturating_sub(self.after.index.0)
    }

    /// Returns this gap and those of `others` that it does not cover, oldest first.
    pub fn added_to(self, others: &[Self]) -> Vec<Self> {
        let mut gaps = others.to_vec();
        gaps.retain(|other| !self.covers(other));
        gaps.push(self);
        gaps.sort_by_key(|gap| gap.after.index);
        gaps
    }
}

impl fmt::Display for AuditGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            AuditGapReason::Expired => "were deleted because of audit.retention",
            AuditGapReason::Lost => "were lost on all nodes",
        };
        write!(
            f,
            "records {} to {} {reason}",
            self.after.next_index(),
            self.end.index
        )
    }
}

/// Removes from `gaps` the gaps that this audit record names. The function reads only the fields
/// that it needs, so it works with every version of the record format.
pub fn remove_recorded(gaps: &mut Vec<AuditGap>, record: &[u8]) {
    #[derive(Deserialize)]
    struct GapRecord {
        body: GapBody,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum GapBody {
        AuditGap {
            gap: AuditGap,
            earlier: Vec<AuditGap>,
        },
    }

    if !gaps.is_empty()
        && let Ok(record) = serde_json::from_slice::<GapRecord>(record)
    {
        let GapBody::AuditGap { gap, earlier } = record.body;
        gaps.retain(|other| *other != gap && !earlier.contains(other));
    }
}
