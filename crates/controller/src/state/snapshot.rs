//! The replicated state as bytes, for Raft snapshots and backups.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::State;
use tanist_model::audit::record::{RECORD_VERSION, format_12};
use tanist_model::basics::canonical_json::{CanonicalError, to_canonical_bytes};

/// The content of a Raft snapshot.
#[derive(Serialize, Deserialize)]
struct StateSnapshot<S> {
    /// The `RECORD_VERSION` of the node that has written it. `None` stands for format 1.
    #[serde(default)]
    format: Option<u16>,
    state: S,
    /// The entries of an audit record that is not complete yet, in hex.
    partial_record: Vec<String>,
}

/// The only field that can be read in a state of any format.
#[derive(Deserialize)]
struct Versioned {
    record_version: u16,
}

/// The bytes are not a valid state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot read the state snapshot: {0}; if another node has a newer version of Tanist, upgrade \
     this node"
)]
pub struct SnapshotError(String);

impl SnapshotError {
    fn of(error: impl ToString) -> Self {
        Self(error.to_string())
    }
}

impl State {
    /// Encodes the state. An error is a bug: the state contains a value without a canonical form.
    pub fn encode_snapshot(&self) -> Result<Vec<u8>, CanonicalError> {
        let entries = self.partial_record.to_entries();
        to_canonical_bytes(&StateSnapshot {
            format: Some(RECORD_VERSION),
            state: self,
            partial_record: entries.iter().map(hex::encode).collect(),
        })
    }
}

/// Decodes a state from the bytes of [`State::encode_snapshot`], of this or any earlier version.
///
/// During an upgrade, a newer version of Tanist may have written it. Its unknown fields are left
/// out. This node then decides as it would with a state of its own.
pub fn decode_state(bytes: &[u8]) -> Result<State, SnapshotError> {
    let snapshot: StateSnapshot<Versioned> = parse(bytes)?;
    let mut state: State = match snapshot.state.record_version {
        format_12::VERSION => {
            let mut tree = parse::<Value>(bytes)?.state;
            format_12::rewrite_state(&mut tree);
            serde_json::from_value(tree).map_err(SnapshotError::of)?
        }
        newer if newer > RECORD_VERSION => {
            let why = format!("it contains audit records of version {newer}");
            return Err(SnapshotError(why));
        }
        _ => parse(bytes)?.state,
    };

    if snapshot.format.is_none() {
        state.put_moved_replicas_at_risk();
    }
    for settings in state.node_settings.values_mut() {
        *settings = settings.without_secrets();
    }
    for entry in snapshot.partial_record {
        let entry = hex::decode(entry).map_err(SnapshotError::of)?;
        let pushed = state.partial_record.push_entry(&entry);
        pushed.map_err(SnapshotError::of)?;
    }

    Ok(state)
}

fn parse<S: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<StateSnapshot<S>, SnapshotError> {
    serde_json::from_slice(bytes).map_err(SnapshotError::of)
}
