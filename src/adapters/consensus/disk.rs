//! The thread that writes to the disk. It finishes one write before it starts the next.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::{CHECKPOINT_NOTE, Checkpoint};
use tanist_consensus::{Persist, PersistToken};
use tanist_platform::clock;
use tanist_platform::critical_task::ExitOnPanic;
use tanist_store::redb_log::{RaftStore, StoreError};

#[derive(Debug)]
pub(super) enum DiskResult {
    /// The write is done. The duration tells how long the sync took, if there was one.
    Persisted(PersistToken, Option<Duration>),
    Checkpointed(Checkpoint),
    Noted,
    /// A write failed. The store cannot be used any more.
    Failed(StoreError),
}

#[derive(Debug)]
enum DiskRequest {
    Persist(Box<Persist>),
    Checkpoint(Checkpoint),
    Note(String, Vec<u8>),
    ReadCheckpoint(oneshot::Sender<Option<Checkpoint>>),
}

#[derive(Debug)]
pub(super) struct Disk {
    requests: mpsc::UnboundedSender<DiskRequest>,
    pub(super) results: mpsc::UnboundedReceiver<DiskResult>,
}

impl Disk {
    pub(super) fn start(store: RaftStore) -> std::io::Result<Self> {
        let (requests, request_receiver) = mpsc::unbounded_channel();
        let (result_sender, results) = mpsc::unbounded_channel();
        std::thread::Builder::new()
            .name("raft-disk".to_owned())
            .spawn(move || {
                let _guard = ExitOnPanic;
                run(store, request_receiver, &result_sender);
            })?;
        Ok(Self { requests, results })
    }

    pub(super) fn persist(&self, persist: Persist) {
        // Sending fails only if the disk's thread has ended, and the thread reports its failure
        // before it ends.
        let _ = self.requests.send(DiskRequest::Persist(Box::new(persist)));
    }

    pub(super) fn put_note(&self, name: String, bytes: Vec<u8>) {
        let _ = self.requests.send(DiskRequest::Note(name, bytes));
    }

    pub(super) fn checkpoint(&self, checkpoint: Checkpoint) {
        let _ = self.requests.send(DiskRequest::Checkpoint(checkpoint));
    }

    /// Reads the checkpoint back from redb. Drops `reply` if that fails.
    pub(super) fn read_checkpoint(&self, reply: oneshot::Sender<Option<Checkpoint>>) {
        let _ = self.requests.send(DiskRequest::ReadCheckpoint(reply));
    }
}

fn run(
    mut store: RaftStore,
    mut requests: mpsc::UnboundedReceiver<DiskRequest>,
    results: &mpsc::UnboundedSender<DiskResult>,
) {
    while let Some(request) = requests.blocking_recv() {
        let result = match request {
            DiskRequest::Persist(persist) => {
                let start = clock::now();
                store.persist(&persist).map(|()| {
                    let took = clock::now().saturating_duration_since(start);
                    DiskResult::Persisted(persist.token, persist.must_sync.then_some(took))
                })
            }
            DiskRequest::Note(name, bytes) => {
                store.put_note(&name, &bytes).map(|()| DiskResult::Noted)
            }
            DiskRequest::ReadCheckpoint(reply) => {
                match super::read_checkpoint(&store) {
                    // The receiver may have stopped waiting.
                    Ok(checkpoint) => drop(reply.send(checkpoint)),
                    Err(error) => {
                        tracing::error!(%error, "cannot read the checkpoint of the audit log")
                    }
                }
                continue;
            }
            DiskRequest::Checkpoint(checkpoint) => write_checkpoint(&mut store, checkpoint)
                .map(|()| DiskResult::Checkpointed(checkpoint)),
        };

        let failed = result.is_err();
        if results
            .send(result.unwrap_or_else(DiskResult::Failed))
            .is_err()
            || failed
        {
            return;
        }
    }
}

fn write_checkpoint(store: &mut RaftStore, checkpoint: Checkpoint) -> Result<(), StoreError> {
    // This cannot fail, because a checkpoint contains only plain data. The next start would refuse
    // an empty note.
    let bytes = serde_json::to_vec(&checkpoint).unwrap_or_default();
    store.put_note(CHECKPOINT_NOTE, &bytes)
}
