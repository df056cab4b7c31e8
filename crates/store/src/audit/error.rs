//! Errors of the audit store. A damaged store is not an error: it is moved away and replaced.

use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::RecordIndex;

/// Why the audit store cannot be opened. Damage is no such reason: a damaged store is replaced.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OpenError {
    #[error(
        "{path:?} contains the audit log of {found}, not of {wanted}: give this node its own \
         data directory"
    )]
    OtherOwner {
        path: PathBuf,
        found: String,
        wanted: String,
    },
    #[error(
        "{path:?} has audit format {found}, but this version reads {wanted}: run the version \
         that wrote it"
    )]
    OtherVersion {
        path: PathBuf,
        found: u32,
        wanted: u32,
    },
    #[error(
        "{path:?} is open in another process: stop the other Tanist node that uses this directory"
    )]
    Locked { path: PathBuf },
    #[error(
        "the disk of {path:?} has {free_bytes} bytes free, but the audit log needs \
         {wanted_bytes}: free space or inodes"
    )]
    DiskFull {
        path: PathBuf,
        free_bytes: u64,
        wanted_bytes: u64,
    },
    #[error(
        "no permission to {what} in {path:?}: give the user of this node read and write access"
    )]
    Denied { path: PathBuf, what: &'static str },
    #[error("cannot {what} in {path:?}: {message}: check the disk, then restart this node")]
    Io {
        path: PathBuf,
        what: &'static str,
        message: String,
    },
    /// Even a new, empty store does not work.
    #[error("cannot use the audit log in {path:?}: {why}: check the disk, then restart this node")]
    Unusable { path: PathBuf, why: String },
    /// The thread has ended or could not be started.
    #[error("the thread of the audit log has stopped: restart this node")]
    Stopped,
}

/// Why a request failed. The stored records have not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AuditError {
    /// Append the missing records first, from the Raft log or from another node.
    #[error(
        "record {got} does not follow record {}: append the records between them first",
        head.index
    )]
    Gap { head: ChainHead, got: RecordIndex },
    /// The hash does not fit the previous record, so the sender has a different history.
    #[error("record {at} does not fit the record before it: it comes from a different history")]
    WrongHash { at: RecordIndex },
    /// Call `AuditStore::quarantine` and restore the records.
    #[error(
        "a different record {at} is already stored: this copy of the audit log is wrong and must \
         be restored"
    )]
    Conflict { at: RecordIndex },
    #[error("record {at} is too long for the audit log ({bytes} bytes)")]
    TooLong { at: RecordIndex, bytes: usize },
    /// Nothing was written. Repeat the request when there is space.
    #[error(
        "the disk of {path:?} has {free_bytes} bytes free, but {wanted_bytes} are needed: free \
         some space"
    )]
    DiskFull {
        path: PathBuf,
        free_bytes: u64,
        wanted_bytes: u64,
    },
    /// The store has failed. Call `AuditStore::reopen`.
    #[error("the audit log is out of use: {why}")]
    Down { why: String },
    /// The time limit has passed. An append may still succeed, and can be repeated.
    #[error("the audit log did not respond within {within:?}")]
    NoResponse { within: Duration },
    #[error("the thread of the audit log has stopped: restart this node")]
    Stopped,
}
