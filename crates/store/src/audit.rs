//! The audit store: a copy of all records in sled, which can always be rebuilt from the Raft log or
//! from another node.
//!
//! The store is checked completely when it is opened. It is replaced by an empty store if it is
//! damaged, or if it ends before the last head that was written to redb (the Raft store). The old
//! folder is moved away. [`OpenedStore`] reports this, and the caller appends the records again.
//!
//! A record counts as stored only after [`AuditStore::checkpoint`] has returned a head at or after
//! it *and* the caller has written this head to redb. Only then may the record be deleted from the
//! Raft log.

mod engine;
mod error;
mod export;
mod export_file;
mod folder;
mod history;
mod keys;
mod layout;
mod offline;
mod query;
mod service;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

pub use error::{AuditError, OpenError};
pub use export::{ChainPart, Export};
pub use export_file::{ExportFile, ExportFileError};
pub use folder::DiskUsage;
pub use layout::IndexKeys;
pub use offline::{export_folder, verify_folder};
pub use query::{AuditQuery, PageLimit, RecordFilter, RecordsPage, SortOrder};
use service::{Job, Service};
use tanist_model::audit::gap::{AuditGap, remove_recorded};
use tanist_model::basics::chain::{ChainCheck, ChainHead, ChainedRecord, Tampering, verify};
use tanist_model::basics::ids::{ClusterId, NodeId, RecordIndex};

/// Limits the queue of requests. If it is full, callers wait.
const JOBS_MAX: usize = 64;

/// The owner of the store. A store of another node or cluster is not opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub node: NodeId,
    pub cluster: ClusterId,
}

/// Where the audit store lies, whose it is, and how long callers wait for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditOptions {
    /// A folder that nothing else uses. It is created if it does not exist.
    pub dir: PathBuf,
    pub identity: Identity,
    pub respond_within: Duration,
}

/// A record to append, with its entries for the indexes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRecord {
    pub link: ChainedRecord,
    /// The keys for finding the record. Derive them from its bytes; do not accept them from another
    /// node.
    pub keys: IndexKeys,
}

/// The result of the check that runs when the store is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreCondition {
    /// There was no store, so an empty one was created.
    Created,
    /// The store is complete.
    Intact,
    /// The store was damaged. It was moved away, and an empty one was created. An operator must be
    /// told.
    Quarantined { moved_to: PathBuf, why: String },
}

/// Where the chain of a newly opened store ends, and what it lacks.
#[must_use]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedStore {
    pub head: ChainHead,
    /// Number of records that the caller must append again.
    pub missing_audit_records: u64,
    pub condition: StoreCondition,
}

impl OpenedStore {
    fn new(head: ChainHead, expected: ChainHead, condition: StoreCondition) -> Self {
        Self {
            head,
            missing_audit_records: expected.index.0.saturating_sub(head.index.0),
            condition,
        }
    }
}

impl fmt::Display for OpenedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.condition {
            StoreCondition::Created => write!(f, "created an audit log")?,
            StoreCondition::Intact => write!(
                f,
                "the audit log is complete with {} records",
                self.head.index
            )?,
            StoreCondition::Quarantined { moved_to, why } => {
                write!(
                    f,
                    "the audit log was DAMAGED ({why}), moved to {} and started again",
                    moved_to.display()
                )?;
            }
        }

        match self.missing_audit_records {
            0 => Ok(()),
            missing => write!(
                f,
                "; {missing} records must be restored from the Raft log or another node"
            ),
        }
    }
}

/// A handle to the thread that owns the store. Clones share the thread.
#[derive(Debug, Clone)]
pub struct AuditStore {
    jobs: mpsc::Sender<Job>,
    options: AuditOptions,
    records_read: Arc<AtomicU64>,
}

impl AuditStore {
    /// Starts the thread of the store. Call [`Self::reopen`] next.
    pub fn new(options: AuditOptions) -> Self {
        let service = Service::new(options.dir.clone(), options.identity.clone());
        Self::start(service, options)
    }

    /// Starts a thread that answers queries from an export. It cannot append or verify records.
    pub fn of_export(export: ExportFile, identity: Identity, respond_within: Duration) -> Self {
        let service = Service::new(PathBuf::new(), identity.clone()).with_export(export);
        let options = AuditOptions {
            dir: PathBuf::new(),
            identity,
            respond_within,
        };
        Self::start(service, options)
    }

    fn start(service: Service, options: AuditOptions) -> Self {
        let (jobs, receiver) = mpsc::channel(JOBS_MAX);
        // If the thread cannot start, it drops the receiver, and every request returns `Stopped`.
        let _ = thread::Builder::new()
            .name("audit-store".to_owned())
            .spawn(move || service::run(service, receiver));
        Self {
            jobs,
            options,
            records_read: Arc::default(),
        }
    }

    /// Returns a handle that adds the records of each page that it reads to `records_read`.
    pub fn counting(self, records_read: Arc<AtomicU64>) -> Self {
        Self {
            records_read,
            ..self
        }
    }

    fn count(&self, links: &[ChainedRecord]) {
        let records = u64::try_from(links.len()).unwrap_or_default();
        self.records_read.fetch_add(records, Ordering::Relaxed);
    }

    /// Returns `None` if the disk or the store does not respond.
    pub async fn disk_usage(&self) -> Option<DiskUsage> {
        self.call(|service| Ok(service.disk_usage().ok()))
            .await
            .ok()?
    }

    /// Starts the thread of the store and opens the store.
    pub async fn open(
        options: AuditOptions,
        expected: ChainHead,
    ) -> Result<(Self, OpenedStore), OpenError> {
        let store = Self::new(options);
        let opened = store.reopen(expected).await?;
        Ok((store, opened))
    }

    /// Returns the last record in the store, even if it is not synced yet.
    pub async fn head(&self) -> Result<ChainHead, AuditError> {
        self.call(|service| service.read(|records| Ok(records.head())))
            .await
    }

    /// Appends records in order and returns the new head. Skips records that are already stored, so
    /// a request can be repeated.
    ///
    /// If a record is refused, none is appended.
    pub async fn append(&self, records: Vec<NewRecord>) -> Result<ChainHead, AuditError> {
        self.call(move |service| service.append(&records)).await
    }

    /// Syncs everything that was appended and returns the head that may now be written to redb.
    pub async fn checkpoint(&self) -> Result<ChainHead, AuditError> {
        self.call(|service| service.with(|history| history.sync()))
            .await
    }

    /// Reads one record. Returns `None` if the store does not have it.
    pub async fn get(&self, index: RecordIndex) -> Result<Option<ChainedRecord>, AuditError> {
        self.call(move |service| service.read(|records| records.get(index)))
            .await
    }

    /// Returns one page of the records that match a query.
    pub async fn find(&self, query: AuditQuery) -> Result<RecordsPage, AuditError> {
        self.call(move |service| service.read(|records| records.find(&query)))
            .await
            .inspect(|page| self.count(&page.links))
    }

    /// Returns the node that owns the store.
    pub fn node(&self) -> NodeId {
        self.options.identity.node
    }

    /// Returns the head that the chain had after the record `index`: that index with its hash.
    /// Returns `None` if the store does not know the hash.
    pub async fn head_at(&self, index: RecordIndex) -> Result<Option<ChainHead>, AuditError> {
        self.call(move |service| service.with(|history| history.head_at(index)))
            .await
    }

    /// Returns the gap that contains `from`, or the records from there up to the next gap.
    pub async fn part(&self, from: RecordIndex, limit: PageLimit) -> Result<ChainPart, AuditError> {
        self.call(move |service| service.with(|history| ChainPart::read(history, from, limit)))
            .await
            .inspect(|part| self.count(&part.links))
    }

    /// Returns the ranges that are not stored, oldest first. Queries pass over them.
    pub async fn gaps(&self) -> Result<Vec<AuditGap>, AuditError> {
        self.call(|service| service.read(|records| Ok(records.gaps().to_vec())))
            .await
    }

    /// Marks a range of records as a gap, so that the store no longer has or expects them. Syncs
    /// the store and returns its head.
    ///
    /// Errors: [`AuditError::Conflict`] if the ends of the gap do not fit the stored records.
    pub async fn add_gap(&self, gap: AuditGap) -> Result<ChainHead, AuditError> {
        self.call(move |service| service.write(0, |history| history.add_gap(gap)))
            .await
    }

    /// Deletes a limited number of records that lie in gaps but are still on the disk. Returns how
    /// many it has deleted.
    pub async fn sweep(&self) -> Result<usize, AuditError> {
        self.call(|service| service.write(0, |history| history.sweep()))
            .await
    }

    /// Reads the whole audit log and checks its hash chain. Each gap must also be declared by an
    /// audit record. If a check fails, the result names the first wrong record.
    pub async fn verify(&self) -> Result<ChainCheck, AuditError> {
        let mut head = ChainHead::GENESIS;
        let mut unrecorded = Vec::new();
        loop {
            let part = self.part(head.next_index(), PageLimit::MAX).await?;
            if let Some(gap) = part.gap {
                unrecorded.push(gap);
                head = gap.end;
            }
            for link in &part.links {
                remove_recorded(&mut unrecorded, &link.bytes);
            }

            match verify(head, part.links) {
                ChainCheck::Intact(next) => head = next,
                broken @ ChainCheck::Broken { .. } => return Ok(broken),
            }
            if !part.more {
                break;
            }
        }

        Ok(match unrecorded.first() {
            Some(gap) => ChainCheck::Broken {
                at: gap.after.next_index(),
                tampering: Tampering::Dropped,
            },
            None => ChainCheck::Intact(head),
        })
    }

    /// Begins an export of the records that follow `after`. Nothing is read yet.
    pub fn export(&self, after: ChainHead) -> Export {
        Export::new(self.clone(), &self.options.identity.cluster, after)
    }

    /// Opens the store and checks it against the head that redb has stored, or
    /// [`ChainHead::GENESIS`] if there is none. Closes it first if it is open.
    ///
    /// This reads the whole history, about 50,000 records of 1 KiB per second. Other requests wait
    /// meanwhile. A damaged store is not an error: see [`StoreCondition::Quarantined`]. After an
    /// error, or after [`AuditError::Down`], this can be repeated.
    pub async fn reopen(&self, expected: ChainHead) -> Result<OpenedStore, OpenError> {
        self.run(move |service| service.reopen(expected))
            .await
            .unwrap_or(Err(OpenError::Stopped))
    }

    /// Moves the store away although it can be opened, because its history is wrong, and creates an
    /// empty one.
    pub async fn quarantine(
        &self,
        why: String,
        expected: ChainHead,
    ) -> Result<OpenedStore, OpenError> {
        self.run(move |service| service.start_empty(&why, expected))
            .await
            .unwrap_or(Err(OpenError::Stopped))
    }

    /// Stops the thread and waits until the folder can be used again. Other handles then return
    /// [`AuditError::Stopped`].
    pub async fn close(self) -> Result<(), AuditError> {
        let within = self.options.respond_within;
        let (closed, confirmation) = oneshot::channel();
        let job: Job = Box::new(move |service| service.close(closed));
        self.jobs.send(job).await.map_err(|_| AuditError::Stopped)?;
        timeout(within, confirmation)
            .await
            .map_err(|_| AuditError::NoResponse { within })?
            .map_err(|_| AuditError::Stopped)
    }

    async fn call<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Service) -> Result<T, AuditError> + Send + 'static,
    ) -> Result<T, AuditError> {
        let within = self.options.respond_within;
        match timeout(within, self.run(operation)).await {
            Ok(response) => response.unwrap_or(Err(AuditError::Stopped)),
            Err(_) => Err(AuditError::NoResponse { within }),
        }
    }

    /// Runs an operation on the thread of the store. Returns `None` if the thread has ended.
    async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Service) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, response) = oneshot::channel();
        let job: Job = Box::new(move |service| {
            // The caller may have stopped waiting.
            let _ = reply.send(operation(service));
        });
        self.jobs.send(job).await.ok()?;
        response.await.ok()
    }
}
