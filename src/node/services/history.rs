//! Copies every committed record to the audit log, and fetches missing records from the other
//! nodes.
//!
//! This runs in a task of its own, because no decision depends on the audit log or waits for it.

#[cfg(test)]
mod fetch_tests;
mod gaps;
mod report;
pub(crate) mod unstored;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;

use crate::adapters::consensus::{Checkpoint, ConsensusHandle};
use crate::adapters::peers::PeerFrame;
use crate::driver::HistoryUpdate;
use tanist_consensus::wire::{HistoryChunk, HistoryRequest};
use tanist_controller::event::{AuditReport, CommittedRecord};
use tanist_model::audit::gap::AuditGap;
use tanist_model::audit::record::{AuditRecord, decode_new_record};
use tanist_model::basics::chain::{ChainHead, ChainedRecord};
use tanist_model::basics::ids::{NodeId, RaftIndex, RecordIndex};
use tanist_store::audit::{
    AuditError, AuditStore, IndexKeys, NewRecord, OpenError, OpenedStore, PageLimit, StoreCondition,
};

/// How often the audit log is synced to disk. After each sync, Raft can drop the log entries that
/// it covers.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// After this time without a response, the next node is asked.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Size of one response to another node in bytes. It must stay below the limit of a frame.
const SERVED_BYTES_MAX: usize = 256 << 10;

/// Limits one append, so that a long queue does not exceed the time limit of the store.
const APPENDED_RECORDS_MAX: usize = 1000;

/// Why the audit log cannot be written. New records wait in memory, and each round tries once more
/// to store them.
struct Failure {
    why: String,
    needs_reopen: bool,
}

pub(crate) struct History {
    store: AuditStore,
    consensus: ConsensusHandle,
    updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    frames: mpsc::Receiver<(NodeId, PeerFrame)>,
    peers: Vec<NodeId>,
    /// The last record in the store.
    head: ChainHead,
    /// The newest record that is known to be committed. Records between `head` and this one are
    /// missing here.
    committed_head: ChainHead,
    /// The newest record or snapshot that Raft has delivered since the start.
    delivered_head: ChainHead,
    /// The records that are not stored yet, each with the head before it.
    pending_records: VecDeque<(ChainHead, CommittedRecord)>,
    /// The newest Raft entry whose record is stored.
    stored_raft_index: Option<RaftIndex>,
    checkpoint_head: ChainHead,
    open_fetch_id: Option<u64>,
    last_fetch_id: u64,
    rebuilt: mpsc::Sender<()>,
    failure: Option<Failure>,
    /// Whether the current series of failures has been logged already.
    is_failure_logged: bool,
    recorded_gaps: Vec<AuditGap>,
    /// How long audit records are kept. Zero keeps all records.
    retention: Duration,
    /// This record and all records before it are known to have expired.
    expired: Option<ChainHead>,
    report: watch::Sender<AuditReport>,
    /// The newest audit record that each node has stored.
    heads: watch::Receiver<BTreeMap<NodeId, ChainHead>>,
    /// The nodes that lack audit records. Each has its newest record, and the number of rounds in
    /// which it has stored no newer one.
    stalls: BTreeMap<NodeId, (ChainHead, u32)>,
}

impl History {
    #[expect(
        clippy::too_many_arguments,
        reason = "it takes each channel that connects the history to the node"
    )]
    pub(crate) fn new(
        store: AuditStore,
        consensus: ConsensusHandle,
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
            consensus,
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
            delivered_head: ChainHead::GENESIS,
            failure: None,
            is_failure_logged: false,
            recorded_gaps: Vec::new(),
            retention: Duration::ZERO,
            expired: None,
            report: watch::Sender::default(),
            heads: watch::channel(BTreeMap::new()).1,
            stalls: BTreeMap::new(),
        }
    }

    /// Makes this task compare the node's audit log with the `heads` of the other nodes. The task
    /// sends to `report` what is wrong with these logs, and which records are older than
    /// `retention`.
    pub(crate) fn reporting(
        self,
        report: watch::Sender<AuditReport>,
        heads: watch::Receiver<BTreeMap<NodeId, ChainHead>>,
        retention: Duration,
    ) -> Self {
        Self {
            retention,
            report,
            heads,
            ..self
        }
    }

    /// Runs until the driver ends, then writes the remaining records.
    pub(crate) async fn run(mut self) {
        let mut checkpoints = tokio::time::interval(CHECKPOINT_INTERVAL);
        checkpoints.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut fetches = tokio::time::interval(FETCH_TIMEOUT);
        loop {
            tokio::select! {
                update = self.updates.recv() => match update {
                    Some(update) => self.receive(update).await,
                    None => break,
                },
                Some((from, frame)) = self.frames.recv() => self.handle_frame(from, frame).await,
                _ = checkpoints.tick() => self.run_round().await,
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
        match update {
            HistoryUpdate::Record(record) => {
                let before = std::mem::replace(&mut self.delivered_head, record.head);
                self.pending_records.push_back((before, *record));
            }
            HistoryUpdate::FetchUpTo(head) => self.delivered_head = head,
            HistoryUpdate::Gaps(gaps) => self.recorded_gaps = gaps,
        }
        if self.committed_head.index < self.delivered_head.index {
            self.committed_head = self.delivered_head;
        }
    }

    /// Tries again after a failure, syncs the store and reports its condition.
    async fn run_round(&mut self) {
        if self
            .failure
            .take()
            .is_some_and(|failure| failure.needs_reopen)
        {
            let opened = self.store.reopen(self.checkpoint_head).await;
            self.use_opened(opened);
        }

        if self.failure.is_none()
            && let Err(error) = self.apply_gaps().await
        {
            self.fail(&error);
        }
        self.store_pending().await;
        self.checkpoint().await;
        self.publish_report().await;

        if self.failure.is_none() && std::mem::take(&mut self.is_failure_logged) {
            tracing::info!("the audit log can be written again");
        }
    }

    /// Stores the pending records that directly follow the last stored one.
    async fn store_pending(&mut self) {
        while self.failure.is_none() {
            // Skip the pending records that are already stored. Raft delivers them again when it
            // replays its log after a start.
            while let Some((_, stored)) = self.pending_records.front()
                && stored.head.index <= self.head.index
            {
                self.stored_raft_index = Some(stored.raft_index);
                self.pending_records.pop_front();
            }

            let Some(batch) = self.next_batch() else {
                let reason = "its last record does not match the next record in the Raft log";
                return self.quarantine(reason).await;
            };
            if batch.is_empty() {
                return;
            }
            self.store(batch).await;
        }
    }

    /// Returns the pending records that can be stored now, or `None` if they do not continue the
    /// stored hash chain.
    fn next_batch(&self) -> Option<Vec<NewRecord>> {
        let mut batch = Vec::new();
        let mut head = self.head;
        for (_, next) in self.pending_records.iter().take(APPENDED_RECORDS_MAX) {
            if next.head.index != head.next_index() {
                break;
            }
            head = head.extend(&next.bytes);
            if head != next.head {
                return None;
            }
            batch.push(new_record(head, next.bytes.clone(), &next.record));
        }
        Some(batch)
    }

    async fn store(&mut self, batch: Vec<NewRecord>) {
        match self.store.append(batch).await {
            Ok(head) => self.head = head,
            Err(error) => self.fail(&error),
        }
    }

    fn fail(&mut self, error: &AuditError) {
        self.note_failure(match error {
            // Leave out the number of free bytes, so that the text of the alert does not keep
            // changing.
            AuditError::DiskFull { .. } => Failure {
                why: "the disk of node.data_dir is almost full: free some space".to_owned(),
                needs_reopen: false,
            },
            // Do not reopen the store after a timeout. It may only be busy, and each request can
            // safely be repeated.
            AuditError::NoResponse { .. } => Failure {
                why: format!("{error}: check the disk"),
                needs_reopen: false,
            },
            _ => Failure {
                why: error.to_string(),
                needs_reopen: true,
            },
        });
    }

    fn note_failure(&mut self, failure: Failure) {
        if !std::mem::replace(&mut self.is_failure_logged, true) {
            tracing::error!(
                error = %failure.why,
                "cannot write to the audit log; the Raft log grows until this works again"
            );
        }
        self.failure = Some(failure);
    }

    async fn quarantine(&mut self, reason: &str) {
        let opened = self
            .store
            .quarantine(reason.to_owned(), self.committed_head)
            .await;
        self.use_opened(opened);
    }

    fn use_opened(&mut self, opened: Result<OpenedStore, OpenError>) {
        match opened {
            Ok(opened) => {
                tracing::warn!("{opened}");
                notify_if_quarantined(&self.rebuilt, &opened);
                self.head = opened.head;
                self.stored_raft_index = None;
                self.expired = None;
                if opened.condition != StoreCondition::Intact {
                    self.checkpoint_head = opened.head;
                }
            }
            Err(error) => self.note_failure(Failure {
                why: error.to_string(),
                needs_reopen: true,
            }),
        }
    }

    async fn checkpoint(&mut self) {
        let Some(raft_index) = self.stored_raft_index else {
            return;
        };
        if self.head == self.checkpoint_head || self.failure.is_some() {
            return;
        }

        match self.store.checkpoint().await {
            Ok(head) => {
                self.checkpoint_head = head;
                self.consensus
                    .set_checkpoint(Checkpoint { raft_index, head });
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Asks another node for the missing audit records. Keeps asking the same node while it
    /// delivers them, and otherwise asks the next one.
    fn fetch_missing(&mut self) {
        let next = self.head.next_index();
        let gap_end = self
            .pending_records
            .front()
            .map_or(self.committed_head.index, |(_, record)| {
                RecordIndex(record.head.index.0.saturating_sub(1))
            });

        // Fetch only up to the next recorded gap. The next round skips that gap.
        let recorded = self.recorded_gaps.iter().find(|gap| gap.end.index >= next);
        let gap_end = recorded.map_or(gap_end, |gap| gap_end.min(gap.after.index));
        if gap_end < next || self.peers.is_empty() || self.failure.is_some() {
            self.open_fetch_id = None;
            return;
        }

        self.last_fetch_id = self.last_fetch_id.wrapping_add(1);
        if self.open_fetch_id.is_some() {
            self.peers.rotate_left(1);
        }
        if let Some(peer) = self.peers.last() {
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
            self.consensus
                .send(*peer, PeerFrame::HistoryRequest(request));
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
        let Ok(page) = self.store.part(from, limit).await else {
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

        self.consensus.send(to, PeerFrame::HistoryChunk(chunk));
    }

    /// Stores audit records that another node has sent. When they reach the index of
    /// `committed_head`, their hash must match it, or the audit log is quarantined.
    async fn accept_records(&mut self, from: NodeId, chunk: HistoryChunk) {
        if chunk.first_record_index != self.head.next_index().0 || chunk.records.is_empty() {
            return;
        }

        let mut batch = Vec::new();
        let mut head = self.head;
        for bytes in chunk.records {
            let Ok(record) = decode_new_record(&bytes) else {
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

        self.open_fetch_id = None;
        self.store(batch).await;
        self.store_pending().await;
        self.fetch_missing();
    }
}

/// Opens and checks the audit log. Tries again after an error, because the node works without it.
pub(crate) async fn open_audit_log(
    store: &AuditStore,
    checkpoint: ChainHead,
    retry_interval: Duration,
    report: &watch::Sender<AuditReport>,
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
                let problem = format!("{} cannot open its audit log: {error}.", store.node());
                report.send_modify(|report| report.problems = vec![problem]);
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
pub(crate) fn new_record(head: ChainHead, bytes: Vec<u8>, record: &AuditRecord) -> NewRecord {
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
