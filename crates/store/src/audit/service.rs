//! The thread that owns the audit store. It keeps sled off the async runtime, because sled blocks.

use std::path::PathBuf;

use tokio::sync::{mpsc, oneshot};

use super::engine::EngineError;
use super::export_file::ExportFile;
use super::folder::{DiskUsage, Folder, FolderState, RESERVE_BYTES, SpaceShortage};
use super::history::{History, HistoryError};
use super::query::Records;
use super::{AuditError, Identity, NewRecord, OpenError, OpenedStore, StoreCondition};
use tanist_model::basics::chain::ChainHead;
use tanist_platform::thread_priority::lower_priority;

pub(super) type Job = Box<dyn FnOnce(&mut Service) + Send>;

type Opened = Result<(History, OpenedStore), OpenError>;

pub(super) struct Service {
    folder: Folder,
    identity: Identity,
    state: State,
    closed: Option<oneshot::Sender<()>>,
}

enum State {
    Open(History),
    /// There is no store, and queries read an export.
    Export(ExportFile),
    /// The store cannot be used until it is reopened.
    Down {
        why: String,
        /// The data on the disk must not be trusted, even if it can be read.
        distrusted: bool,
    },
}

/// Runs requests until all handles are dropped or the store is closed.
pub(super) fn run(mut service: Service, mut jobs: mpsc::Receiver<Job>) {
    lower_priority();
    while let Some(job) = jobs.blocking_recv() {
        job(&mut service);
        if service.closed.is_some() {
            break;
        }
    }

    let closed = service.closed.take();
    drop(service);
    if let Some(closed) = closed {
        // The caller may have stopped waiting.
        let _ = closed.send(());
    }
}

impl Service {
    /// Returns a store that is not open yet.
    pub(super) fn new(dir: PathBuf, identity: Identity) -> Self {
        let state = State::Down {
            why: "it is not open yet".to_owned(),
            distrusted: false,
        };
        Self {
            folder: Folder::new(dir),
            identity,
            state,
            closed: None,
        }
    }

    pub(super) fn with_export(self, export: ExportFile) -> Self {
        Self {
            state: State::Export(export),
            ..self
        }
    }

    pub(super) fn disk_usage(&self) -> std::io::Result<DiskUsage> {
        self.folder.disk_usage()
    }

    pub(super) fn close(&mut self, closed: oneshot::Sender<()>) {
        self.closed = Some(closed);
    }

    pub(super) fn append(&mut self, records: &[NewRecord]) -> Result<ChainHead, AuditError> {
        let bytes: u64 = records
            .iter()
            .map(|record| u64::try_from(record.link.bytes.len()).unwrap_or(u64::MAX))
            .sum();

        self.write(bytes, |history| history.append(records))
    }

    /// Runs an operation that writes this many bytes of records, if the disk has room for it.
    pub(super) fn write<T>(
        &mut self,
        bytes: u64,
        operation: impl FnOnce(&mut History) -> Result<T, HistoryError>,
    ) -> Result<T, AuditError> {
        // sled writes about twice the size of the records, and the index entries need space too.
        let needed_bytes = RESERVE_BYTES.saturating_add(bytes.saturating_mul(3));
        if let Err(SpaceShortage {
            free_bytes,
            wanted_bytes,
        }) = self.folder.require_space(needed_bytes)
        {
            return Err(AuditError::DiskFull {
                path: self.folder.store(),
                free_bytes,
                wanted_bytes,
            });
        }

        self.with(operation)
    }

    /// Runs a query.
    pub(super) fn read<T>(
        &mut self,
        query: impl FnOnce(&dyn Records) -> Result<T, HistoryError>,
    ) -> Result<T, AuditError> {
        let State::Export(export) = &self.state else {
            return self.with(|history| query(history));
        };
        query(export).map_err(|error| match error {
            HistoryError::Refused(error) => error,
            HistoryError::Engine(error) => AuditError::Down {
                why: error.to_string(),
            },
        })
    }

    /// Runs an operation. After an engine failure, the store is out of use.
    pub(super) fn with<T>(
        &mut self,
        operation: impl FnOnce(&mut History) -> Result<T, HistoryError>,
    ) -> Result<T, AuditError> {
        let history = match &mut self.state {
            State::Open(history) => history,
            State::Export(_) => {
                let why = "an export can only be searched".to_owned();
                return Err(AuditError::Down { why });
            }
            State::Down { why, .. } => return Err(AuditError::Down { why: why.clone() }),
        };
        match operation(history) {
            Ok(value) => Ok(value),
            Err(HistoryError::Refused(error)) => Err(error),
            Err(HistoryError::Engine(error)) => {
                let why = error.to_string();
                tracing::error!(
                    path = %self.folder.store().display(),
                    %why,
                    "the audit log is out of use"
                );
                let distrusted = matches!(error, EngineError::SyncFailed(_));
                self.state = State::Down {
                    why: why.clone(),
                    distrusted,
                };
                Err(AuditError::Down { why })
            }
        }
    }

    pub(super) fn reopen(&mut self, expected: ChainHead) -> Result<OpenedStore, OpenError> {
        let previous = std::mem::replace(
            &mut self.state,
            State::Down {
                why: "it is being reopened".to_owned(),
                distrusted: false,
            },
        );
        if let State::Down {
            why,
            distrusted: true,
        } = &previous
        {
            // After a failed sync, the page cache may show data that is not on the disk.
            return self.start_empty(why, expected);
        }

        drop(previous);
        self.use_opened(open(&self.folder, &self.identity, expected), false)
    }

    pub(super) fn start_empty(
        &mut self,
        why: &str,
        expected: ChainHead,
    ) -> Result<OpenedStore, OpenError> {
        self.state = State::Down {
            why: why.to_owned(),
            distrusted: true,
        };
        let result = require_space(&self.folder)
            .and_then(|()| quarantine(&self.folder, &self.identity, expected, why.to_owned()));
        // After an error, keep distrusting the store only if its folder is still there. If it has
        // been moved away, the next attempt only needs to create an empty store.
        self.use_opened(result, self.folder.has_store())
    }

    /// Puts the store into use if `result` is a success. After an error, the store stays down, and
    /// `distrusted` says whether the next attempt must replace its data.
    fn use_opened(&mut self, result: Opened, distrusted: bool) -> Result<OpenedStore, OpenError> {
        let (history, opened) = result.inspect_err(|error| {
            self.state = State::Down {
                why: error.to_string(),
                distrusted,
            }
        })?;
        self.state = State::Open(history);
        Ok(opened)
    }
}

fn open(folder: &Folder, identity: &Identity, expected: ChainHead) -> Opened {
    folder.prepare()?;
    require_space(folder)?;
    match folder.inspect(identity)? {
        FolderState::Absent => create(folder, identity, expected, StoreCondition::Created),
        FolderState::Unreadable(why) => quarantine(folder, identity, expected, why),
        FolderState::Valid => match History::open(&folder.store(), expected) {
            Ok(history) => {
                let opened = OpenedStore::new(history.head(), expected, StoreCondition::Intact);
                Ok((history, opened))
            }
            Err(EngineError::Damaged(why)) => quarantine(folder, identity, expected, why),
            Err(error) => Err(folder.engine_refused(error)),
        },
    }
}

fn quarantine(folder: &Folder, identity: &Identity, expected: ChainHead, why: String) -> Opened {
    let moved_to = folder.quarantine(&why)?;
    tracing::error!(
        moved_to = %moved_to.display(),
        %why,
        "moved the damaged audit log away; it will be restored"
    );
    create(
        folder,
        identity,
        expected,
        StoreCondition::Quarantined { moved_to, why },
    )
}

fn create(
    folder: &Folder,
    identity: &Identity,
    expected: ChainHead,
    condition: StoreCondition,
) -> Opened {
    folder.create(identity)?;
    let history = History::open(&folder.store(), ChainHead::GENESIS)
        .map_err(|error| folder.engine_refused(error))?;
    let opened = OpenedStore::new(history.head(), expected, condition);
    Ok((history, opened))
}

fn require_space(folder: &Folder) -> Result<(), OpenError> {
    let disk_full = |SpaceShortage {
                         free_bytes,
                         wanted_bytes,
                     }| {
        let path = folder.store();
        OpenError::DiskFull {
            path,
            free_bytes,
            wanted_bytes,
        }
    };
    folder.require_space(RESERVE_BYTES).map_err(disk_full)
}
