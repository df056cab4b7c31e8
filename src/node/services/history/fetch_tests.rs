//! Tests how nodes fetch missing records, with channels in place of the network.

use std::collections::BTreeMap;

use tempfile::TempDir;

use super::*;
use crate::adapters::consensus::SentFrames;
use crate::node::test_parts::{audit_options, record};
use tanist_model::audit::gap::AuditGapReason;
use tanist_model::audit::record::Body;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainCheck;
use tanist_model::basics::ids::{Person, RequestId};

const TIMEOUT: Duration = Duration::from_secs(30);

struct TestNetwork {
    folder: TempDir,
    inboxes: BTreeMap<NodeId, mpsc::Sender<(NodeId, PeerFrame)>>,
}

struct TestNode {
    store: AuditStore,
    kept: mpsc::UnboundedSender<HistoryUpdate>,
}

/// Returns the first `last` records of the history `name`.
fn history(name: &str, last: u64) -> Vec<CommittedRecord> {
    let mut head = ChainHead::GENESIS;
    let kept = |n| {
        let body = Body::Paused {
            by: Person("olga".to_owned()),
            reason: format!("{name} {n}"),
            request: RequestId(7),
        };
        let record = record(n, body);
        let bytes = to_canonical_bytes(&record).unwrap();
        head = head.extend(&bytes);
        CommittedRecord {
            raft_index: RaftIndex(n + 10),
            head,
            bytes,
            record,
        }
    };

    (1..=last).map(kept).collect()
}

impl TestNetwork {
    fn open() -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
            inboxes: BTreeMap::new(),
        }
    }

    /// Starts a node that has stored `stored` and knows that the records up to `committed` exist.
    async fn start(
        &mut self,
        node: u64,
        peers: &[u64],
        stored: &[CommittedRecord],
        committed: ChainHead,
    ) -> (TestNode, Courier) {
        let dir = self.folder.path().join(node.to_string());
        let (store, opened) = AuditStore::open(audit_options(&dir, node), ChainHead::GENESIS)
            .await
            .unwrap();
        assert_eq!(opened.condition, StoreCondition::Created);
        let append =
            |kept: &CommittedRecord| new_record(kept.head, kept.bytes.clone(), &kept.record);
        let head = store
            .append(stored.iter().map(append).collect())
            .await
            .unwrap();

        let (outbox, consensus) = SentFrames::with_handle();
        let (kept, updates) = mpsc::unbounded_channel();
        let (inbox, frames) = mpsc::channel(16);
        self.inboxes.insert(NodeId(node), inbox);
        let peers = peers.iter().copied().map(NodeId).collect();
        let opened = OpenedStore {
            head,
            missing_audit_records: 0,
            condition: StoreCondition::Intact,
        };

        let history = History::new(
            store.clone(),
            consensus,
            updates,
            frames,
            peers,
            mpsc::channel(1).0,
            opened,
            committed,
        );

        tokio::spawn(history.run());
        (
            TestNode { store, kept },
            Courier {
                from: NodeId(node),
                outbox,
            },
        )
    }

    /// Delivers the messages between the nodes until `awaited` completes.
    async fn deliver<T>(&self, couriers: Vec<Courier>, awaited: impl Future<Output = T>) -> T {
        let deliveries = couriers
            .into_iter()
            .map(|courier| courier.run(self.inboxes.clone()));
        let deliveries = futures::future::join_all(deliveries);
        tokio::select! {
            _ = deliveries => panic!("every node stopped"),
            awaited = tokio::time::timeout(TIMEOUT, awaited) => {
                awaited.expect("the condition was not met in time")
            }
        }
    }
}

/// Delivers the messages of one node.
struct Courier {
    from: NodeId,
    outbox: SentFrames,
}

impl Courier {
    async fn run(mut self, inboxes: BTreeMap<NodeId, mpsc::Sender<(NodeId, PeerFrame)>>) {
        while let Some((to, frame)) = self.outbox.next().await {
            if let Some(inbox) = inboxes.get(&to) {
                inbox.send((self.from, frame)).await.unwrap();
            }
        }
    }
}

impl TestNode {
    fn receives(&self, update: HistoryUpdate) {
        self.kept.send(update).unwrap();
    }

    /// Waits until the store ends with `head`, then verifies it.
    async fn reaches(&self, head: ChainHead) {
        while self.store.head().await.ok() != Some(head) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(self.store.verify().await.unwrap(), ChainCheck::Intact(head));
    }
}

fn end(records: &[CommittedRecord]) -> ChainHead {
    records.last().map_or(ChainHead::GENESIS, |last| last.head)
}

#[tokio::test]
async fn lost_history_is_fetched_in_several_responses() {
    // More than fits into one response.
    let records = history("true", 3_000);
    let mut network = TestNetwork::open();
    let (_whole, first) = network.start(1, &[2], &records, end(&records)).await;
    let (lost, second) = network.start(2, &[1], &[], end(&records)).await;
    network
        .deliver(vec![first, second], lost.reaches(end(&records)))
        .await;
}

#[tokio::test]
async fn new_records_wait_for_missing_audit_records() {
    let records = history("true", 60);
    let (old, new) = records.split_at(50);
    let mut network = TestNetwork::open();
    let (_whole, first) = network.start(1, &[2], old, end(old)).await;
    // This node learns about the gap only from the records that follow it.
    let (lost, second) = network.start(2, &[1], &old[..20], end(&old[..20])).await;
    new.iter()
        .for_each(|kept| lost.receives(HistoryUpdate::Record(Box::new(kept.clone()))));
    network
        .deliver(vec![first, second], lost.reaches(end(&records)))
        .await;
}

#[tokio::test]
async fn snapshot_receiver_fetches_records_before_snapshot() {
    let records = history("true", 50);
    let mut network = TestNetwork::open();
    let (_whole, first) = network.start(1, &[2], &records, end(&records)).await;
    let (new, second) = network.start(2, &[1], &[], ChainHead::GENESIS).await;
    new.receives(HistoryUpdate::FetchUpTo(end(&records)));
    network
        .deliver(vec![first, second], new.reaches(end(&records)))
        .await;
}

#[tokio::test]
async fn wrong_records_from_one_node_are_replaced_from_another() {
    let records = history("true", 40);
    let mut network = TestNetwork::open();
    // Node 2 is asked first.
    let (_right_node, first) = network.start(1, &[3], &records, end(&records)).await;
    let wrong = history("false", 40);
    let (_wrong_node, second) = network.start(2, &[3], &wrong, end(&wrong)).await;
    let (lost, third) = network.start(3, &[1, 2], &[], end(&records)).await;
    network
        .deliver(vec![first, second, third], lost.reaches(end(&records)))
        .await;
    let quarantined = network.folder.path().join("3").join("quarantined-1");
    let reason = std::fs::read_to_string(quarantined.join("WHY")).unwrap();
    assert!(
        reason.contains("n2") && reason.contains("another history"),
        "{reason}"
    );
}

#[tokio::test]
async fn store_that_contradicts_raft_log_is_quarantined() {
    let records = history("true", 30);
    let mut network = TestNetwork::open();
    let (_whole, first) = network.start(1, &[2], &records, end(&records)).await;
    let wrong = history("false", 20);
    let (repaired, second) = network.start(2, &[1], &wrong, end(&wrong)).await;
    records[20..]
        .iter()
        .for_each(|kept| repaired.receives(HistoryUpdate::Record(Box::new(kept.clone()))));
    network
        .deliver(vec![first, second], repaired.reaches(end(&records)))
        .await;

    assert!(
        network
            .folder
            .path()
            .join("2")
            .join("quarantined-1")
            .exists(),
        "the wrong history was deleted"
    );
}

#[tokio::test]
async fn audit_log_opens_once_its_folder_is_usable() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("audit");
    std::fs::write(&dir, "in the way").unwrap();
    let store = AuditStore::new(audit_options(&dir, 1));
    assert!(store.reopen(ChainHead::GENESIS).await.is_err());
    let report = watch::Sender::default();
    let opening = super::open_audit_log(
        &store,
        ChainHead::GENESIS,
        Duration::from_millis(1),
        &report,
    );
    let clear = async { std::fs::remove_file(&dir).unwrap() };
    let (opened, ()) = tokio::join!(opening, clear);
    assert_eq!(opened.condition, StoreCondition::Created);
}

/// Returns a `History` that has received `records`. It has no task: the test runs each round
/// itself.
async fn stepped(folder: &TempDir, records: &[CommittedRecord]) -> History {
    let (store, opened) = AuditStore::open(audit_options(folder.path(), 1), ChainHead::GENESIS)
        .await
        .unwrap();
    let mut node = History::new(
        store,
        SentFrames::with_handle().1,
        mpsc::unbounded_channel().1,
        mpsc::channel(1).1,
        Vec::new(),
        mpsc::channel(1).0,
        opened,
        ChainHead::GENESIS,
    );
    for record in records {
        node.enqueue(HistoryUpdate::Record(Box::new(record.clone())));
    }
    node
}

async fn next_report(node: &mut History) -> AuditReport {
    node.run_round().await;
    node.report.borrow().clone()
}

/// Commits the record of a gap, and checks that the node ends with it and has a valid chain.
async fn commit_gap(node: &mut History, gap: AuditGap) {
    let earlier = Vec::new();
    let record = record(
        tanist_platform::clock::wall_ms(),
        Body::AuditGap { gap, earlier },
    );
    let bytes = to_canonical_bytes(&record).unwrap();
    let head = node.delivered_head.extend(&bytes);
    node.enqueue(HistoryUpdate::Record(Box::new(CommittedRecord {
        raft_index: RaftIndex(99),
        head,
        bytes,
        record,
    })));
    node.enqueue(HistoryUpdate::Gaps(vec![gap]));

    let healthy = AuditReport {
        stored: Some(head),
        ..AuditReport::default()
    };
    let mut report = next_report(node).await;
    assert!(report.store_bytes.take() > Some(0));
    assert_eq!(report, healthy);
    assert_eq!(node.store.verify().await, Ok(ChainCheck::Intact(head)));
    assert_eq!(node.store.get(gap.end.index).await, Ok(None));
}

#[tokio::test]
async fn lost_records_are_skipped_only_after_their_record() {
    let folder = tempfile::tempdir().unwrap();
    let records = history("true", 9);
    let mut node = stepped(&folder, &records[..3]).await;
    node.committed_head = end(&records);
    assert_eq!(
        next_report(&mut node).await.proposed_gap,
        None,
        "Raft may still replay them"
    );

    node.enqueue(HistoryUpdate::FetchUpTo(end(&records[..8])));
    node.enqueue(HistoryUpdate::Record(Box::new(records[8].clone())));
    let gap = next_report(&mut node).await.proposed_gap.unwrap();
    assert_eq!(gap.to_string(), "records 4 to 8 were lost on all nodes");

    for _ in 0..20 {
        node.run_round().await;
    }
    let report = next_report(&mut node).await;
    assert!(report.problems[0].starts_with("n1 has not stored the records from 4 on"));
    commit_gap(&mut node, gap).await;
}

#[tokio::test]
async fn old_records_expire_only_with_a_retention() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = stepped(&folder, &history("true", 5)).await;
    assert_eq!(next_report(&mut node).await.proposed_gap, None);

    node.retention = Duration::from_hours(24);
    let gap = next_report(&mut node).await.proposed_gap.unwrap();
    assert_eq!((gap.reason, gap.records()), (AuditGapReason::Expired, 5));
    commit_gap(&mut node, gap).await;
}

#[tokio::test]
async fn other_history_on_another_node_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = stepped(&folder, &history("true", 5)).await;
    let heads = [
        (NodeId(2), end(&history("true", 4))),
        (NodeId(3), end(&history("false", 4))),
    ];
    node.heads = watch::channel(BTreeMap::from(heads)).1;

    let problems = next_report(&mut node).await.problems;
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("n1 and n3 have stored different histories"));
}

#[tokio::test]
async fn records_wait_for_a_store_that_has_failed() {
    let folder = tempfile::tempdir().unwrap();
    let records = history("true", 5);
    let mut node = stepped(&folder, &records).await;
    // This store refuses everything until it is opened.
    node.store = AuditStore::new(audit_options(&folder.path().join("closed"), 1));
    node.store_pending().await;
    node.publish_report().await;
    assert!(node.report.borrow().problems[0].starts_with("n1 cannot store records"));

    let report = next_report(&mut node).await;
    assert_eq!(report.stored, Some(end(&records)));
    assert!(report.problems.is_empty());
}
