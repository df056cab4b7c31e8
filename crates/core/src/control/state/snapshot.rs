//! Encodes the state for Raft snapshots, and decodes it.

use serde::{Deserialize, Serialize};

use tanist_model::canonical_json::{CanonicalError, to_canonical_bytes};
use tanist_model::record::RECORD_VERSION;

use super::State;

/// The content of a Raft snapshot.
#[derive(Serialize, Deserialize)]
struct StateSnapshot {
    state: State,
    /// The entries of a record that is not complete yet, in hex.
    partial_record: Vec<String>,
}

/// The bytes are not a valid state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot read the state snapshot: {0}; if another node has a newer version of Tanist, upgrade this node")]
pub struct SnapshotError(String);

impl State {
    /// Encodes the state. An error is a bug: the state contains a value without a canonical form.
    pub fn encode_snapshot(&self) -> Result<Vec<u8>, CanonicalError> {
        let partial_record = self.partial_record.to_entries().iter().map(hex::encode).collect();
        to_canonical_bytes(&StateSnapshot { state: self.clone(), partial_record })
    }

    /// Decodes a state from the bytes of [`State::encode_snapshot`].
    ///
    /// During an upgrade, another version of Tanist may have written it. Fields may then be missing or unknown. This does
    /// no harm, because only records of a newer version change new fields.
    pub fn decode_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let snapshot: StateSnapshot =
            serde_json::from_slice(bytes).map_err(|error| SnapshotError(error.to_string()))?;
        let mut state = snapshot.state;
        if RECORD_VERSION < state.record_version {
            return Err(SnapshotError(format!("it contains records of version {}", state.record_version)));
        }
        for entry in snapshot.partial_record {
            let entry = hex::decode(entry).map_err(|error| SnapshotError(error.to_string()))?;
            state.partial_record.push_entry(&entry).map_err(|error| SnapshotError(error.to_string()))?;
        }
        Ok(state)
    }
}
