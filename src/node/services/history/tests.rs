//! Tests how nodes fetch missing records, with real connections, Raft logs and stores.

use std::collections::BTreeMap;
use std::path::Path;

use tokio::task::JoinHandle;

use super::*;
use crate::adapters::consensus::RaftConsensus;
use crate::node::test_parts::{Links, chained, links, record, start_consensus, store};
use tanist_model::audit::record::Body;
use tanist_model::basics::chain::ChainCheck;

/// Long enough for a node to ask the other node several times.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns `count` records. Each `seed` gives a different history.
fn records(seed: u64, count: u64) -> Vec<NewRecord> {
    chained(
        &(0..count)
            .map(|n| record(seed + n, Body::TrioLeaderElected))
            .collect::<Vec<_>>(),
    )
}

fn head_of(records: &[NewRecord]) -> ChainHead {
    records.iter().fold(ChainHead::GENESIS, |head, record| {
        head.extend(&record.link.bytes)
    })
}

struct Running {
    store: AuditStore,
    rebuilt: mpsc::Receiver<()>,
    _kept: mpsc::UnboundedSender<HistoryUpdate>,
    _consensus: RaftConsensus,
    _task: JoinHandle<()>,
}

/// Starts the history of a node that knows about the records up to `committed`.
fn run(
    dir: &Path,
    node: u64,
    links: Links,
    store: AuditStore,
    opened: OpenedStore,
    committed: ChainHead,
) -> Running {
    let started = start_consensus(dir, node, 2, links);
    let (keep, kept) = mpsc::unbounded_channel();
    let (tell, rebuilt) = mpsc::channel(1);
    let peers = vec![NodeId(3 - node)];
    let history = History::new(
        store.clone(),
        started.handle,
        kept,
        started.history,
        peers,
        tell,
        opened,
        committed,
    );

    let task = tokio::spawn(history.run());
    Running {
        store,
        rebuilt,
        _kept: keep,
        _consensus: started.consensus,
        _task: task,
    }
}

/// Starts two nodes. Node 1 has stored `stored`. Node 2 uses the store `second` and knows about the
/// records up to `committed`.
async fn two(
    dirs: [&Path; 2],
    stored: Vec<NewRecord>,
    second: (AuditStore, OpenedStore),
    committed: ChainHead,
) -> [Running; 2] {
    let (one, one_inbound) = links(1, BTreeMap::new()).await;
    let (two, two_inbound) =
        links(2, BTreeMap::from([(NodeId(1), one.address().to_string())])).await;
    one.set_peers(&BTreeMap::from([(NodeId(2), two.address().to_string())]));
    let (first, opened) = store(dirs[0], 1, ChainHead::GENESIS).await;
    let head = first.append(stored).await.unwrap();
    let opened = OpenedStore { head, ..opened };
    let (second, second_opened) = second;
    [
        run(dirs[0], 1, (one, one_inbound), first, opened, head),
        run(
            dirs[1],
            2,
            (two, two_inbound),
            second,
            second_opened,
            committed,
        ),
    ]
}

async fn reaches(store: &AuditStore, head: ChainHead) {
    let reached = async {
        while store.head().await.unwrap() != head {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reached)
        .await
        .expect("the missing records did not arrive in time");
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
    assert!(
        matches!(opened.1.condition, StoreCondition::Quarantined { .. }),
        "{:?}",
        opened.1
    );
    let [_one, mut two] = two([dirs[0].path(), dirs[1].path()], stored, opened, head).await;
    reaches(&two.store, head).await;
    assert!(
        two.rebuilt.try_recv().is_ok(),
        "the quarantine was not reported"
    );
}

#[tokio::test]
async fn wrong_history_from_peer_is_quarantined_and_reported() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let committed = head_of(&records(0, 30));
    let empty = store(dirs[1].path(), 2, ChainHead::GENESIS).await;
    let [_one, mut two] = two(
        [dirs[0].path(), dirs[1].path()],
        records(9, 30),
        empty,
        committed,
    )
    .await;

    tokio::time::timeout(TIMEOUT, two.rebuilt.recv())
        .await
        .expect("the quarantine was not reported");
    assert!(two.store.head().await.unwrap().index < committed.index);
}
