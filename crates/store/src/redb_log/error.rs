//! Errors of the Raft store. Each message says what to do.

use std::io;
use std::path::{Path, PathBuf};

use tanist_model::basics::ids::{ClusterId, NodeId};

/// Why the Raft store cannot be prepared, opened, read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{} has not been prepared: run `tanist node init`", .dir.display())]
    NotInitialised { dir: PathBuf },
    #[error(
        "{} is not empty, so nothing was changed: choose another directory or move it away",
        .dir.display()
    )]
    NotEmpty { dir: PathBuf },
    #[error(
        "{} belongs to node {found}, but the settings say {wanted}: correct `node.id` or \
         `node.data_dir`, and never use a copied directory for a second node", .dir.display()
    )]
    OtherNode {
        dir: PathBuf,
        found: NodeId,
        wanted: NodeId,
    },
    #[error(
        "{} belongs to the trio of Kafka cluster {found}, but the settings say {wanted}: correct \
         `node.cluster` or `node.data_dir`", .dir.display()
    )]
    OtherCluster {
        dir: PathBuf,
        found: ClusterId,
        wanted: ClusterId,
    },
    #[error(
        "{} has format {found}, but this version reads {wanted}: run the version that wrote it",
        .dir.display()
    )]
    OtherVersion {
        dir: PathBuf,
        found: u32,
        wanted: u32,
    },
    #[error("{} is in use by another process: stop that process first", .dir.display())]
    InUse { dir: PathBuf },
    #[error(
        "no room left on the disk while {doing}: make room and start the node again; no \
         acknowledged data is lost"
    )]
    DiskFull { doing: &'static str },
    #[error(
        "{} has only {found} of the {promised} writes that were synced, so the disk lost data: \
         {REJOIN}", .dir.display()
    )]
    LostWrites {
        dir: PathBuf,
        found: u64,
        promised: u64,
    },
    #[error("{} is damaged ({what}): {REJOIN}", .dir.display())]
    Damaged { dir: PathBuf, what: String },
    #[error(
        "an I/O error occurred while {doing}: check that the user of this node can read and \
         write `node.data_dir`"
    )]
    Io {
        doing: &'static str,
        #[source]
        source: io::Error,
    },
    /// After a failed write, the state in memory may be newer than the disk.
    #[error("an earlier write to the disk failed: start the node again")]
    Stopped,
}

/// The advice in the errors about a damaged data directory. Such a directory may have lost a Raft
/// vote of this node, so it must not be used again.
const REJOIN: &str = "move the directory away and run `tanist node init`";

impl StoreError {
    pub(super) fn io(doing: &'static str, source: io::Error) -> Self {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        if [FileTooLarge, QuotaExceeded, StorageFull].contains(&source.kind()) {
            Self::DiskFull { doing }
        } else {
            Self::Io { doing, source }
        }
    }

    pub(super) fn damaged(dir: &Path, what: impl Into<String>) -> Self {
        Self::Damaged {
            dir: dir.to_owned(),
            what: what.into(),
        }
    }

    pub(super) fn redb(dir: &Path, doing: &'static str, error: impl Into<redb::Error>) -> Self {
        let error = error.into();
        if matches!(error, redb::Error::DatabaseAlreadyOpen) {
            return Self::InUse {
                dir: dir.to_owned(),
            };
        }

        if matches!(error, redb::Error::PreviousIo) {
            return Self::Stopped;
        }
        if let redb::Error::Io(source) = error {
            return Self::io(doing, source);
        }

        // redb may add new errors. All other errors mean that the file is not as it was written.
        Self::damaged(dir, format!("{error} ({doing})"))
    }
}
