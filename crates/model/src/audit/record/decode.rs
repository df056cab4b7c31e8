//! Reads the bytes of an audit record, in any format that Tanist has ever written.

use serde::Deserialize;
use serde_json::Value;

use super::format::RECORD_VERSION;
use super::{AuditRecord, Body, format_12};
use crate::basics::canonical_json::{CanonicalError, from_canonical_bytes};

/// Why bytes are not an audit record that this build can read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableRecord {
    #[error("it has record format {0}, but this program reads only up to {RECORD_VERSION}")]
    NewerVersion(u16),
    #[error(transparent)]
    Malformed(#[from] CanonicalError),
}

/// Decodes a record of the audit log, of an export or of a backup.
///
/// The result is for reading. Only the bytes have the record's hash: a record of format 12 is
/// returned in format 1, and digests of secrets are left out.
pub fn decode_record(bytes: &[u8]) -> Result<AuditRecord, UnreadableRecord> {
    decode(bytes, parse)
}

/// Like [`decode_record`], for a record that is not in this node's audit log yet. It also refuses
/// bytes that are not canonical, or that have an unknown field, and takes several times as long.
pub fn decode_new_record(bytes: &[u8]) -> Result<AuditRecord, UnreadableRecord> {
    decode(bytes, from_canonical_bytes)
}

fn decode(
    bytes: &[u8],
    parse_known: fn(&[u8]) -> Result<AuditRecord, CanonicalError>,
) -> Result<AuditRecord, UnreadableRecord> {
    let parsed = parse_known(bytes);
    let version = match &parsed {
        Ok(record) => record.version,
        Err(_) => version_of(bytes),
    };

    let mut record = match version {
        format_12::OLDEST_VERSION..=format_12::VERSION => {
            let mut tree: Value = parse(bytes)?;
            format_12::rewrite_record(&mut tree);
            serde_json::from_value(tree).map_err(unreadable)?
        }
        newer if newer > RECORD_VERSION => return Err(UnreadableRecord::NewerVersion(newer)),
        _ => parsed?,
    };

    if let Body::NodeSettingsChanged { settings, .. } = &mut record.body {
        *settings = settings.without_secrets();
    }
    Ok(record)
}

fn parse<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, CanonicalError> {
    serde_json::from_slice(bytes).map_err(unreadable)
}

fn unreadable(error: serde_json::Error) -> CanonicalError {
    CanonicalError::Unreadable(error.to_string())
}

/// Reads only the format version, which works even if this build cannot decode the rest. Returns 0
/// if the record has no version.
fn version_of(record: &[u8]) -> u16 {
    #[derive(Deserialize)]
    struct Versioned {
        version: u16,
    }
    parse(record).map_or(0, |Versioned { version }| version)
}
