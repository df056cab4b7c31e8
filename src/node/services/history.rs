//! Copies every committed record to the audit log, and fetches missing records from the other
//! nodes.
//!
//! This runs in a task of its own, because no decision depends on the audit log or waits for it.

#[cfg(test)]
mod fetch_tests;

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::adapters::ledger::{Checkpoint, LedgerHandle};
use crate::adapters::peers::PeerFrame;
use crate::adapters::store::audit::{
    AuditQuery, AuditStore, IndexKeys, NewRecord, OpenedStore, PageLimit, StoreCondition,
};
use crate::driver::HistoryUpdate;
use tanist_core::consensus::wire::{HistoryChunk, HistoryRequest};
use tanist_core::control::event::CommittedRecord;
use tanist_model::canonical_json::from_canonical_bytes;
use tanist_model::chain::{ChainHead, ChainedRecord};
use tanist_model::ids::{NodeId, RaftIndex, RecordIndex};
use tanist_model::record::Record;

/// How often the audit log is synced to disk. After each sync, Raft can drop the log entries that
/// it covers.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// After this time without an answer, the next node is asked.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Size of one answer to another node in bytes. It must stay below the limit of a frame.
const SERVED_BYTES_MAX: usize = 256 << 10;

pub(crate) struct History {
    store: AuditStore,
    ledger: LedgerHandle,
    updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    frames: mpsc::Receiver<(NodeId, PeerFrame)>,
    peers: Vec<NodeId>,
    /// The last record in the store.
    head: ChainHead,
    /// The newest record that is known to be committed. Records between `head` and this one are
    /// missing here.
    committed_head: ChainHead,
    pending_records: VecDeque<CommittedRecord>,
    /// The newest Raft entry whose record is stored.
    stored_raft_index: Option<RaftIndex>,
    checkpoint_head: ChainHead,
    open_fetch_id: Option<u64>,
    last_fetch_id: u64,
    rebuilt: mpsc::Sender<()>,
}

impl History {
    #[expect(
        clippy::too_many_arguments,
        reason = "it takes each channel that connects the history to the node"
    )]
    pub(crate) fn new(
        store: AuditStore,
        ledger: LedgerHandle,
        updates: mpsc::UnboundedReceiver<HistoryUpdate>,
        frames: mpsc::Receiver<(NodeId, PeerFrame)>,
        peers: Vec<NodeId>,
        rebuilt: mpsc::Sender<()>,
        opened: OpenedStore,
        committed: ChainHead,
    ) -> Self {
        notify_if_quarantined(&rebuilt, &opened);
        Self {
            rebuilt,
            store,
            ledger,
            updates,
            frames,
            peers,
            head: opened.head,
            committed_head: if committed.index < opened.head.index {
                opened.head
            } else {
                committed
            },
            pending_records: VecDeque::new(),
            stored_raft_index: None,
            checkpoint_head: opened.head,
            open_fetch_id: None,
            last_fetch_id: 0,
        }
    }

    /// Runs until the driver ends, then writes the remaining records.
    pub(crate) async fn run(mut self) {
        let mut checkpoints = tokio::time::interval(CHECKPOINT_INTERVAL);
        let mut fetches = tokio::time::interval(FETCH_TIMEOUT);
        loop {
            tokio::select! {
                update = self.updates.recv() => match update {
                    Some(update) => self.receive(update).await,
                    None => break,
                },
                Some((from, frame)) = self.frames.recv() => self.handle_frame(from, frame).await,
                _ = checkpoints.tick() => self.checkpoint().await,
                _ = fetches.tick() => self.fetch_missing(),
            }
        }

        self.checkpoint().await;
        if let Err(error) = self.store.close().await {
            tracing::warn!(%error, "the audit log was not closed cleanly");
        }
    }

    async fn receive(&mut self, update: HistoryUpdate) {
        self.enqueue(update);
        while let Ok(update) = self.updates.try_recv() {
            self.enqueue(update);
        }
        self.store_pending().await;
    }

    fn enqueue(&mut self, update: HistoryUpdate) {
        let head = match update {
            HistoryUpdate::Record(record) => {
                let head = record.head;
                self.pending_records.push_back(*record);
                head
            }
            HistoryUpdate::FetchUpTo(head) => head,
        };
        if self.committed_head.index < head.index {
            self.committed_head = head;
        }
    }

    /// Stores the pending records that directly follow the last stored one.
    async fn store_pending(&mut self) {
        let mut batch = Vec::new();
        let mut head = self.head;
        let mut raft_index = self.stored_raft_index;
        while let Some(next) = self.pending_records.front() {
            if next.head.index <= head.index {
                // Raft replays its log after a start, so the store may have this record already.
                raft_index = Some(next.raft_index);
            } else if next.head.index == head.next_index() {
                if head.extend(&next.bytes) != next.head {
                    return self
                        .quarantine(
                            "its last record does not match the next record in the Raft log",
                        )
                        .await;
                }
                batch.push(new_record(next.head, next.bytes.clone(), &next.record));
                head = next.head;
                raft_index = Some(next.raft_index);
            } else {
                break;
            }

            self.pending_records.pop_front();
        }

        self.store(batch, head, raft_index).await;
    }

    async fn store(
        &mut self,
        batch: Vec<NewRecord>,
        head: ChainHead,
        raft_index: Option<RaftIndex>,
    ) {
        if batch.is_empty() {
            self.stored_raft_index = raft_index;
            return;
        }
        match self.store.append(batch).await {
            Ok(_) => (self.head, self.stored_raft_index) = (head, raft_index),
            Err(error) => {
                tracing::error!(%error, "cannot write to the audit log; opening it again");
                self.reopen().await;
            }
        }
    }

    async fn reopen(&mut self) {
        match self.store.reopen(self.checkpoint_head).await {
            Ok(opened) => {
                tracing::warn!("{opened}");
                notify_if_quarantined(&self.rebuilt, &opened);
                self.head = opened.head;
                self.stored_raft_index = None;
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot reopen the audit log; the next record starts another attempt"
                )
            }
        }
    }

    async fn quarantine(&mut self, reason: &str) {
        match self
            .store
            .quarantine(reason.to_owned(), self.committed_head)
            .await
        {
            Ok(opened) => {
                tracing::error!("{opened}");
                notify_if_quarantined(&self.rebuilt, &opened);
                self.head = opened.head;
                self.checkpoint_head = opened.head;
                self.stored_raft_index = None;
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot quarantine the damaged audit log; check the disk of node.data_dir"
                )
            }
        }
    }

    async fn checkpoint(&mut self) {
        let Some(raft_index) = self.stored_raft_index else {
            return;
        };
        if self.head == self.checkpoint_head {
            return;
        }

        match self.store.checkpoint().await {
            Ok(head) => {
                self.checkpoint_head = head;
                self.ledger.set_checkpoint(Checkpoint { raft_index, head });
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot sync the audit log to disk; the Raft log grows until this works again"
                )
            }
        }
    }

    /// Asks another node for the missing records, a different one each time.
    fn fetch_missing(&mut self) {
        let next = self.head.next_index();
        let gap_end = self
            .pending_records
            .front()
            .map_or(self.committed_head.index, |record| {
                RecordIndex(record.head.index.0.saturating_sub(1))
            });
        if gap_end < next || self.peers.is_empty() {
            self.open_fetch_id = None;
            return;
        }

        self.last_fetch_id = self.last_fetch_id.wrapping_add(1);
        let position = usize::try_from(self.last_fetch_id).unwrap_or_default() % self.peers.len();
        if let Some(peer) = self.peers.get(position) {
            tracing::warn!(
                "records {next} to {gap_end} are missing from the audit log; requesting them \
                 from {peer}"
            );
            self.open_fetch_id = Some(self.last_fetch_id);
            let request = HistoryRequest {
                request_id: self.last_fetch_id,
                first_record_index: next.0,
                last_record_index: gap_end.0,
            };
            self.ledger.send(*peer, PeerFrame::HistoryRequest(request));
        }
    }

    async fn handle_frame(&mut self, from: NodeId, frame: PeerFrame) {
        match frame {
            PeerFrame::HistoryRequest(request) => self.serve_records(from, &request).await,
            PeerFrame::HistoryChunk(chunk) if self.open_fetch_id == Some(chunk.request_id) => {
                self.accept_records(from, chunk).await
            }
            PeerFrame::HistoryChunk(_) | PeerFrame::Raft(_) | PeerFrame::Message(_) => {}
        }
    }

    async fn serve_records(&self, to: NodeId, request: &HistoryRequest) {
        let limit = PageLimit {
            records_max: PageLimit::MAX.records_max,
            bytes_max: SERVED_BYTES_MAX,
        };
        let from = RecordIndex(request.first_record_index);
        let Ok(page) = self.store.find(AuditQuery::range(from, limit)).await else {
            return;
        };

        let records = page
            .links
            .into_iter()
            .filter(|link| link.index.0 <= request.last_record_index);
        let chunk = HistoryChunk {
            request_id: request.request_id,
            first_record_index: request.first_record_index,
            records: records.map(|link| link.bytes.into()).collect(),
            last: !page.more,
            head_record_index: self.head.index.0,
        };

        self.ledger.send(to, PeerFrame::HistoryChunk(chunk));
    }

    /// Stores records from another node. Their hashes are compared once they reach
    /// `committed_head`.
    async fn accept_records(&mut self, from: NodeId, chunk: HistoryChunk) {
        if chunk.first_record_index != self.head.next_index().0 || chunk.records.is_empty() {
            return;
        }

        let mut batch = Vec::new();
        let mut head = self.head;
        for bytes in chunk.records {
            let Ok(record) = from_canonical_bytes::<Record>(&bytes) else {
                return tracing::warn!(
                    "{from} sent an invalid record; requesting it from another node"
                );
            };

            head = head.extend(&bytes);
            if head.index == self.committed_head.index && head != self.committed_head {
                return self
                    .quarantine(&format!(
                        "the missing records that {from} sent belong to another history"
                    ))
                    .await;
            }

            batch.push(new_record(head, bytes.to_vec(), &record));
        }

        let raft_index = self.stored_raft_index;
        self.store(batch, head, raft_index).await;
        self.store_pending().await;
        self.fetch_missing();
    }
}

/// Opens and checks the audit log. Tries again after an error, because the node works without it.
pub(crate) async fn open_audit_log(
    store: &AuditStore,
    checkpoint: ChainHead,
    retry_interval: Duration,
) -> OpenedStore {
    loop {
        match store.reopen(checkpoint).await {
            Ok(opened) => {
                tracing::info!("{opened}");
                return opened;
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot open the audit log; trying again in {retry_interval:?}"
                );
            }
        }
        tokio::time::sleep(retry_interval).await;
    }
}

/// Reports that the audit log was quarantined. If the channel is full, a report is waiting already.
fn notify_if_quarantined(rebuilt: &mpsc::Sender<()>, opened: &OpenedStore) {
    if matches!(opened.condition, StoreCondition::Quarantined { .. }) {
        let _ = rebuilt.try_send(());
    }
}

/// Returns a record as the audit log stores it. `head` is the head of the chain after this record.
pub(crate) fn new_record(head: ChainHead, bytes: Vec<u8>, record: &Record) -> NewRecord {
    let link = ChainedRecord {
        index: head.index,
        bytes,
        hash: head.hash,
    };
    NewRecord {
        link,
        keys: IndexKeys::from_record(head.index, record),
    }
}

#[cfg(test)]
mod tests;
