//! Tests how nodes fetch missing records, with real connections, Raft logs and stores.

use std::collections::BTreeMap;
use std::path::Path;

use tokio::task::JoinHandle;

use super::*;
use crate::adapters::ledger::{self, LedgerOptions, RaftLedger};
use crate::adapters::peers::{LinkEvent, LinkOptions, PeerIdentity, PeerLinks};
use crate::adapters::store::audit::{AuditOptions, Identity};
use crate::adapters::store::redb_log::{RaftStore, StoreOwner};
use crate::app::certificates::test_certificates;
use tanist_core::consensus::{Members, PeerOptions, RecoveredState};
use tanist_model::canonical_json::to_canonical_bytes;
use tanist_model::chain::ChainCheck;
use tanist_model::ids::{ClusterId, Digest, Term};
use tanist_model::record::{Body, RECORD_VERSION};
use tanist_model::time::LogTime;

/// Enough to ask the other node several times.
const TIMEOUT: Duration = Duration::from_secs(20);

fn cluster() -> ClusterId {
    ClusterId("cluster-1".to_owned())
}

/// Returns `count` records. Each `seed` gives a different history.
fn records(seed: u64, count: u64) -> Vec<NewRecord> {
    let mut head = ChainHead::GENESIS;
    let record_at = |n: u64| {
        let record = Record {
            version: RECORD_VERSION,
            at: LogTime(n),
            wall_ms: seed + n,
            written_by: NodeId(1),
            term: Term(1),
            policy: Digest([3; 32]),
            incident: None,
            body: Body::LeaderElected,
        };
        let bytes = to_canonical_bytes(&record).unwrap();
        head = head.extend(&bytes);
        new_record(ChainedRecord { index: head.index, bytes, hash: head.hash }, &record)
    };
    (0..count).map(record_at).collect()
}

fn head_of(records: &[NewRecord]) -> ChainHead {
    records.iter().fold(ChainHead::GENESIS, |head, record| head.extend(&record.link.bytes))
}

async fn links(node: u64, peers: BTreeMap<NodeId, String>) -> (PeerLinks, mpsc::Receiver<LinkEvent>) {
    let (events, inbound) = mpsc::channel(64);
    let options = LinkOptions {
        identity: PeerIdentity {
            cluster: cluster(),
            node: NodeId(node),
            store_id: [u8::try_from(node).unwrap(); 16],
            config_fingerprint: [0; 32],
        },
        listen: ([127, 0, 0, 1], 0).into(),
        peers,
        tls: test_certificates(NodeId(node)),
        known_store_ids: BTreeMap::new(),
    };
    (PeerLinks::start(options, events).await.unwrap(), inbound)
}

async fn store(dir: &Path, node: u64, expected: ChainHead) -> (AuditStore, OpenedStore) {
    let options = AuditOptions {
        dir: dir.join("audit"),
        identity: Identity { node: NodeId(node), cluster: cluster() },
        answer_within: Duration::from_secs(60),
    };
    AuditStore::open(options, expected).await.unwrap()
}

struct Running {
    store: AuditStore,
    rebuilt: mpsc::Receiver<()>,
    _kept: mpsc::UnboundedSender<HistoryUpdate>,
    _ledger: RaftLedger,
    _task: JoinHandle<()>,
}

/// Starts the history of a node that knows about the records up to `committed`.
fn run(
    dir: &Path,
    node: u64,
    (links, inbound): (PeerLinks, mpsc::Receiver<LinkEvent>),
    (store, opened): (AuditStore, OpenedStore),
    committed: ChainHead,
) -> Running {
    let owner = StoreOwner { cluster: cluster(), node: NodeId(node) };
    let raft = dir.join("raft");
    let first = RecoveredState::bootstrap(Members::voters([1, 2].map(NodeId)));
    RaftStore::init(&raft, &owner, [u8::try_from(node).unwrap(); 16], &first).unwrap();
    let log = RaftStore::open(&raft, &owner).unwrap();
    let wanted = [1, 2].map(NodeId).into();
    let options = LedgerOptions {
        peer: PeerOptions::new(NodeId(node), node),
        recover_bytes_max: 1 << 20,
        configured_members: wanted,
    };
    let started = ledger::start(options, log, links, inbound).unwrap();
    let (keep, kept) = mpsc::unbounded_channel();
    let (tell, rebuilt) = mpsc::channel(1);
    let peers = vec![NodeId(3 - node)];
    let history =
        History::new(store.clone(), started.handle, (kept, started.history), (peers, tell), (opened, committed));
    let task = tokio::spawn(history.run());
    Running { store, rebuilt, _kept: keep, _ledger: started.ledger, _task: task }
}

/// Starts two nodes. Node 1 has stored `held`. Node 2 uses the store `second` and knows about the records up to
/// `committed`.
async fn two(
    dirs: [&Path; 2],
    stored: Vec<NewRecord>,
    second: (AuditStore, OpenedStore),
    committed: ChainHead,
) -> [Running; 2] {
    let (one, one_inbound) = links(1, BTreeMap::new()).await;
    let (two, two_inbound) = links(2, BTreeMap::from([(NodeId(1), one.address().to_string())])).await;
    one.set_peers(&BTreeMap::from([(NodeId(2), two.address().to_string())]));
    let (first, opened) = store(dirs[0], 1, ChainHead::GENESIS).await;
    let head = first.append(stored).await.unwrap();
    let opened = OpenedStore { head, ..opened };
    [run(dirs[0], 1, (one, one_inbound), (first, opened), head), run(dirs[1], 2, (two, two_inbound), second, committed)]
}

async fn reaches(store: &AuditStore, head: ChainHead) {
    let reached = async {
        while store.head().await.unwrap() != head {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reached).await.expect("the missing records did not arrive in time");
    assert_eq!(store.verify().await, Ok(ChainCheck::Intact(head)));
}

#[tokio::test]
async fn lost_history_is_fetched_from_other_node() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let stored = records(0, 700);
    let head = head_of(&stored);
    let empty = store(dirs[1].path(), 2, ChainHead::GENESIS).await;
    let [_one, mut two] = two([dirs[0].path(), dirs[1].path()], stored, empty, head).await;
    reaches(&two.store, head).await;
    // An empty directory is not damage, so there is no alert.
    assert!(two.rebuilt.try_recv().is_err());
}

#[tokio::test]
async fn damaged_history_is_quarantined_refetched_and_reported() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let stored = records(0, 50);
    let head = head_of(&stored);
    let (damaged, _) = store(dirs[1].path(), 2, ChainHead::GENESIS).await;
    damaged.append(records(0, 20)).await.unwrap();
    damaged.checkpoint().await.unwrap();
    damaged.close().await.unwrap();
    // The store now ends before the checkpoint.
    let opened = store(dirs[1].path(), 2, head).await;
    assert!(matches!(opened.1.condition, StoreCondition::Quarantined { .. }), "{:?}", opened.1);
    let [_one, mut two] = two([dirs[0].path(), dirs[1].path()], stored, opened, head).await;
    reaches(&two.store, head).await;
    assert!(two.rebuilt.try_recv().is_ok(), "the quarantine was not reported");
}

#[tokio::test]
async fn wrong_history_from_peer_is_quarantined_and_reported() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let committed = head_of(&records(0, 30));
    let empty = store(dirs[1].path(), 2, ChainHead::GENESIS).await;
    let [_one, mut two] = two([dirs[0].path(), dirs[1].path()], records(9, 30), empty, committed).await;
    tokio::time::timeout(TIMEOUT, two.rebuilt.recv()).await.expect("the quarantine was not reported");
    assert!(two.store.head().await.unwrap().index < committed.index);
}
