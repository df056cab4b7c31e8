//! Reads requests without ignoring any part of them.
//!
//! serde skips unknown fields. A misspelt or newer option that limits a change would then vanish,
//! and Tanist would make the wider change.

use serde::de::{DeserializeOwned, Error as _};
use serde_json::Value;

/// Works like [`serde_json::from_value`], but an unknown field is an error.
pub(crate) fn from_value<T: DeserializeOwned>(value: Value) -> serde_json::Result<T> {
    let mut unknown = None;
    let read = serde_ignored::deserialize(value, |path| unknown = Some(path.to_string()))?;
    match unknown {
        Some(path) => Err(serde_json::Error::custom(format!("unknown field `{path}`"))),
        None => Ok(read),
    }
}
