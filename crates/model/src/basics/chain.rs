//! The hash chain of the audit log, which shows whether a record was changed, dropped, inserted or
//! reordered.
//!
//! The complete rules, for a second verifier: records are numbered 1, 2, 3 and so on without gaps.
//! The hash of record `n` is the SHA-256 of three parts without separators: the hash of record
//! `n-1` (32 bytes), `n` as eight bytes in big-endian order, and the record as canonical JSON. The
//! hash before record 1 is 32 zero bytes. The *head* is the number and the hash of the last record.
//!
//! A chain from which the last records were removed is still valid by itself. To notice the loss,
//! compare the head with the heads in redb and on the other two nodes.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use super::exact::Minus;
use super::ids::{Digest, RecordIndex};

/// The hash before record 1.
pub const GENESIS_HASH: Digest = Digest([0; 32]);

/// Returns the SHA-256 hash of these bytes alone. [`ChainHead::extend`] hashes a record of a chain.
pub fn sha256(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// The number and hash of the last record of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChainHead {
    /// 0 if the chain has no records.
    pub index: RecordIndex,
    /// 32 zero bytes if the chain has no records.
    pub hash: Digest,
}

impl Default for ChainHead {
    fn default() -> Self {
        Self::GENESIS
    }
}

impl ChainHead {
    /// The head of a chain without records.
    pub const GENESIS: Self = Self {
        index: RecordIndex(0),
        hash: GENESIS_HASH,
    };

    /// Returns the number that the next record gets. The first record has number 1.
    pub fn next_index(&self) -> RecordIndex {
        RecordIndex(self.index.0.saturating_add(1))
    }

    /// Returns the head after a record with these canonical bytes was appended.
    pub fn extend(&self, bytes: &[u8]) -> Self {
        let index = self.next_index();
        let hash = Sha256::new()
            .chain_update(self.hash.0)
            .chain_update(index.0.to_be_bytes())
            .chain_update(bytes)
            .finalize();
        Self {
            index,
            hash: Digest(hash.into()),
        }
    }
}

impl fmt::Display for ChainHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.index, self.hash)
    }
}

/// The text of a chain head does not have the form `INDEX:HASH`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a head is written INDEX:HASH, a decimal number and 64 lower-case hex digits")]
pub struct ParseHeadError;

impl FromStr for ChainHead {
    type Err = ParseHeadError;

    fn from_str(text: &str) -> Result<Self, ParseHeadError> {
        let (index, hash) = text.split_once(':').ok_or(ParseHeadError)?;
        Ok(Self {
            index: RecordIndex(index.parse().map_err(|_| ParseHeadError)?),
            hash: hash.parse().map_err(|_| ParseHeadError)?,
        })
    }
}

/// A record as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainedRecord {
    pub index: RecordIndex,
    /// The record as canonical JSON.
    pub bytes: Vec<u8>,
    /// The hash that was stored with the record. It may be wrong.
    pub hash: Digest,
}

impl ChainedRecord {
    /// Returns the head of a chain that ends with this record.
    pub fn head(&self) -> ChainHead {
        ChainHead {
            index: self.index,
            hash: self.hash,
        }
    }
}

/// How the first wrong record of a chain was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Tampering {
    /// The record or its hash was changed. It is not possible to tell which.
    Changed,
    Dropped,
    /// An extra record stands at this position.
    Inserted,
    /// The record comes later than it should.
    #[strum(to_string = "re-ordered")]
    Reordered,
}

/// The result of computing the hashes of a chain again.
#[must_use]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChainCheck {
    /// All hashes are right.
    Intact(ChainHead),
    /// All records before `at` are right.
    Broken {
        at: RecordIndex,
        tampering: Tampering,
    },
}

impl fmt::Display for ChainCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Intact(head) => write!(f, "intact, {} records, head {head}", head.index),
            Self::Broken { at, tampering } => write!(f, "broken: record {at} was {tampering}"),
        }
    }
}

/// Checks records that should follow `after`, in the order in which they are stored. Stops at the
/// first wrong one.
pub fn verify(after: ChainHead, links: impl IntoIterator<Item = ChainedRecord>) -> ChainCheck {
    let mut head = after;
    let mut links = links.into_iter();
    while let Some(link) = links.next() {
        let wanted = head.next_index();
        let fresh = head.extend(&link.bytes);
        if link.index == wanted && link.hash == fresh.hash {
            head = fresh;
            continue;
        }

        if link.index < wanted {
            return ChainCheck::Broken {
                at: link.index,
                tampering: Tampering::Inserted,
            };
        }

        // Find out whether the expected record comes later. Only its original bytes match this
        // number and hash.
        let mut later = links;
        let comes_later = later
            .any(|other| other.index == wanted && other.hash == head.extend(&other.bytes).hash);
        let tampering = match (link.index == wanted, comes_later) {
            (true, true) => Tampering::Inserted,
            (true, false) => Tampering::Changed,
            (false, true) => Tampering::Reordered,
            (false, false) => Tampering::Dropped,
        };

        return ChainCheck::Broken {
            at: wanted,
            tampering,
        };
    }

    ChainCheck::Intact(head)
}

/// The result of comparing this node's chain with a head that is stored elsewhere.
#[must_use]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadComparison {
    /// This node's chain contains the other head, and `newer_records` records after it.
    Contains { newer_records: u64 },
    /// This node lacks the last records up to the other head. If that head is from this node's Raft
    /// database (redb), the records were lost. If it is from another node, this node may still be
    /// catching up: compare again after a committed read.
    RecordsMissing { records: u64 },
    /// The same record has two hashes: one of the chains was changed at this record or before it.
    Differs { at: RecordIndex },
}

impl fmt::Display for HeadComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Contains { newer_records: 0 } => f.write_str("equal"),
            Self::Contains { newer_records } => {
                write!(f, "agrees, and has {newer_records} fewer records")
            }
            Self::RecordsMissing { records } => {
                write!(f, "the last {records} records are missing here")
            }
            Self::Differs { at } => write!(f, "differs at or before record {at}"),
        }
    }
}

/// Compares this node's head with a head from elsewhere. `hash_at` returns the hash of a record of
/// this node.
pub fn compare_heads(
    own: ChainHead,
    other: ChainHead,
    hash_at: impl FnOnce(RecordIndex) -> Option<Digest>,
) -> HeadComparison {
    if own.index < other.index {
        return HeadComparison::RecordsMissing {
            records: other.index.0.minus(own.index.0),
        };
    }

    let own_hash = match other.index {
        RecordIndex(0) => Some(GENESIS_HASH),
        index if index == own.index => Some(own.hash),
        index => hash_at(index),
    };
    if own_hash == Some(other.hash) {
        HeadComparison::Contains {
            newer_records: own.index.0.minus(other.index.0),
        }
    } else {
        HeadComparison::Differs { at: other.index }
    }
}

#[cfg(test)]
mod tests;
