//! The folders of the audit store: who owns it, how it is created, and where it goes if it is
//! damaged.
//!
//! ```text
//! <dir>/store/          the store in use: sled's files and `identity`
//! <dir>/store.new/      a store that is being created; it is renamed to `store` when complete
//! <dir>/quarantined-1/  a damaged store, with the reason in `WHY`
//! ```
//!
//! Only `store.new` is ever deleted. An operator decides about damaged stores.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::engine::{Engine, EngineError};
use super::{Identity, OpenError};
use tanist_model::basics::canonical_json::{from_canonical_bytes, to_canonical_bytes};
use tanist_model::basics::chain::sha256;

/// Increase this when the data in sled changes. A store with another number is refused.
const FORMAT: u32 = 1;

/// Free space in bytes that is needed before anything is written. sled must never see a full disk
/// itself. It grows by segments of 512 KiB and writes a snapshot when it is opened.
pub(super) const RESERVE_BYTES: u64 = 8 * 1024 * 1024;

#[derive(Debug, Clone)]
pub(super) struct Folder {
    dir: PathBuf,
}

pub(super) enum FolderState {
    Absent,
    /// A store of this node.
    Valid,
    /// A store without a readable identity file.
    Unreadable(String),
}

#[derive(Serialize, Deserialize)]
struct IdentityFile {
    cluster: String,
    format: u32,
    node: u64,
}

impl Folder {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Creates the folder if it does not exist.
    pub(super) fn prepare(&self) -> Result<(), OpenError> {
        fs::create_dir_all(&self.dir).map_err(|error| self.refused("create the folder", &error))
    }

    pub(super) fn store(&self) -> PathBuf {
        self.dir.join("store")
    }

    pub(super) fn has_store(&self) -> bool {
        self.store().symlink_metadata().is_ok()
    }

    /// Returns the Kafka cluster of the store. `None` if its identity file is missing, damaged or
    /// has another format.
    pub(super) fn cluster(&self) -> Option<String> {
        let found = read_identity(&fs::read(self.store().join("identity")).ok()?)?;
        (found.format == FORMAT).then_some(found.cluster)
    }

    /// Returns an error if less than `wanted_bytes` is free.
    pub(super) fn require_space(&self, wanted_bytes: u64) -> Result<(), SpaceShortage> {
        match free_bytes(&self.dir) {
            Ok(free_bytes) if free_bytes < wanted_bytes => Err(SpaceShortage {
                free_bytes,
                wanted_bytes,
            }),
            // If the free space is unknown, try to write anyway.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(super) fn disk_usage(&self) -> io::Result<DiskUsage> {
        let mut store_bytes = 0_u64;
        for entry in fs::read_dir(self.store())? {
            // sled deletes its old snapshots at any time.
            let bytes = entry?.metadata().map_or(0, |file| file.len());
            store_bytes = store_bytes.saturating_add(bytes);
        }

        let disk = rustix::fs::statvfs(&self.dir)?;
        Ok(DiskUsage {
            store_bytes,
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            disk_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        })
    }

    /// Checks the `store` folder. Returns an error if it belongs to another node, cluster or
    /// version.
    pub(super) fn inspect(&self, owner: &Identity) -> Result<FolderState, OpenError> {
        let path = self.store();
        match fs::metadata(&path) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FolderState::Absent);
            }
            Err(error) => return Err(self.refused("read the folder", &error)),
        }

        let bytes = match fs::read(path.join("identity")) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FolderState::Unreadable(
                    "the identity file is missing".to_owned(),
                ));
            }
            Err(error) => return Err(self.refused("read the identity file", &error)),
        };

        let Some(found) = read_identity(&bytes) else {
            return Ok(FolderState::Unreadable(
                "the identity file is damaged".to_owned(),
            ));
        };

        if found.format != FORMAT {
            return Err(OpenError::OtherVersion {
                path,
                found: found.format,
                wanted: FORMAT,
            });
        }

        if found.node != owner.node.0 || found.cluster != owner.cluster.0 {
            let found = format!("node {} of cluster {}", found.node, found.cluster);
            let wanted = format!("node {} of cluster {}", owner.node.0, owner.cluster);
            return Err(OpenError::OtherOwner {
                path,
                found,
                wanted,
            });
        }

        Ok(FolderState::Valid)
    }

    pub(super) fn create(&self, identity: &Identity) -> Result<(), OpenError> {
        let new_store = self.dir.join("store.new");
        let created = (|| {
            match fs::remove_dir_all(&new_store) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
            fs::create_dir(&new_store)?;
            write_synced(&new_store.join("identity"), &identity_bytes(identity))
        })();

        created.map_err(|error| self.refused("create the store", &error))?;
        let engine = Engine::open(&new_store).and_then(|engine| engine.sync());
        engine.map_err(|error| self.engine_refused(error))?;
        let published = sync_files(&new_store)
            .and_then(|()| fs::rename(&new_store, self.store()))
            .and_then(|()| sync_dir(&self.dir));
        published.map_err(|error| self.refused("rename the new store", &error))
    }

    pub(super) fn quarantine(&self, why: &str) -> Result<PathBuf, OpenError> {
        let names = (1_u32..).map(|n| self.dir.join(format!("quarantined-{n}")));
        let mut unused = names.skip_while(|path| path.symlink_metadata().is_ok());
        let moved_to = unused
            .next()
            .unwrap_or_else(|| self.dir.join("quarantined"));
        let moved = fs::rename(self.store(), &moved_to).and_then(|()| sync_dir(&self.dir));
        moved.map_err(|error| self.refused("move the damaged store away", &error))?;
        // Ignore an error, for example because of a full disk. The reason is also logged.
        let _ = fs::write(moved_to.join("WHY"), format!("{why}\n"));
        Ok(moved_to)
    }

    /// Converts an error of sled to an `OpenError`. Use it only where the error is no reason to
    /// move the store away and replace it.
    pub(super) fn engine_refused(&self, error: EngineError) -> OpenError {
        match error {
            EngineError::Locked => OpenError::Locked { path: self.store() },
            EngineError::Io {
                what,
                kind,
                message,
            } => self.refused(what, &io::Error::new(kind, message)),
            EngineError::Damaged(why)
            | EngineError::SyncFailed(why)
            | EngineError::SledStopped(why) => OpenError::Unusable {
                path: self.store(),
                why,
            },
        }
    }

    fn refused(&self, what: &'static str, error: &io::Error) -> OpenError {
        use io::ErrorKind::{PermissionDenied, QuotaExceeded, StorageFull};
        let path = self.dir.clone();
        if error.kind() == PermissionDenied {
            return OpenError::Denied { path, what };
        }

        if matches!(error.kind(), StorageFull | QuotaExceeded) {
            return OpenError::DiskFull {
                path,
                free_bytes: 0,
                wanted_bytes: RESERVE_BYTES,
            };
        }

        OpenError::Io {
            path,
            what,
            message: error.to_string(),
        }
    }
}

pub(super) struct SpaceShortage {
    pub(super) free_bytes: u64,
    pub(super) wanted_bytes: u64,
}

/// How much of its disk the audit store takes, and how much is left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    pub store_bytes: u64,
    pub free_bytes: u64,
    pub disk_bytes: u64,
}

impl DiskUsage {
    /// Returns whether less than 15 % of the disk and less than 2 GiB are free. On a disk of 10 GiB,
    /// that leaves a month even if a broker with 2,000 partitions fails every hour.
    pub fn is_tight(&self) -> bool {
        self.free_bytes < (self.disk_bytes / 100 * 15).min(2 << 30)
    }
}

fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn identity_bytes(identity: &Identity) -> Vec<u8> {
    let file = IdentityFile {
        cluster: identity.cluster.0.clone(),
        format: FORMAT,
        node: identity.node.0,
    };
    // Plain text and integers can always be encoded. An empty file would be read as damaged.
    let mut bytes = to_canonical_bytes(&file).unwrap_or_default();
    let checksum = sha256(&bytes);
    bytes.extend_from_slice(format!("\n{checksum}\n").as_bytes());
    bytes
}

/// Parses the identity file. Returns `None` if its checksum is wrong, so that a damaged file is not
/// mistaken for that of another node.
fn read_identity(bytes: &[u8]) -> Option<IdentityFile> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (line, checksum) = text.split_once('\n')?;
    let intact = checksum.strip_suffix('\n')? == sha256(line.as_bytes()).to_string();
    intact
        .then(|| from_canonical_bytes(line.as_bytes()).ok())
        .flatten()
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        File::open(entry?.path())?.sync_all()?;
    }
    sync_dir(dir)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_tight_if_both_its_share_and_its_bytes_are_low() {
        let is_tight = |free_mib: u64, disk_mib: u64| {
            let usage = DiskUsage {
                store_bytes: 0,
                free_bytes: free_mib << 20,
                disk_bytes: disk_mib << 20,
            };
            usage.is_tight()
        };

        assert!(is_tight(1_400, 10_240) && is_tight(2_000, 1_000_000));
        assert!(!is_tight(1_600, 10_240) && !is_tight(50_000, 1_000_000));
        assert!(!is_tight(900, 1_024));
    }
}
