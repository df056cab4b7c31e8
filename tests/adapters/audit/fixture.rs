//! Generates the same history each time, so that stores can be compared with it.

use std::collections::BTreeSet;
use std::fs;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tanist_model::basics::chain::{ChainHead, ChainedRecord};
use tanist_model::basics::ids::{
    BrokerId, ClusterId, IncidentId, NodeId, PartitionId, RecordIndex, TopicId,
};
use tanist_model::basics::time::LogTime;
use tanist_store::audit::{
    AuditOptions, AuditQuery, AuditStore, Identity, IndexKeys, NewRecord, OpenError, OpenedStore,
    PageLimit,
};

pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime")
        .block_on(test)
}

pub(crate) fn options(dir: &Path) -> AuditOptions {
    AuditOptions {
        dir: dir.to_owned(),
        identity: Identity {
            node: NodeId(1),
            cluster: ClusterId("cluster-1".to_owned()),
        },
        respond_within: Duration::from_secs(60),
    }
}

pub(crate) async fn open(
    dir: &Path,
    expected: ChainHead,
) -> Result<(AuditStore, OpenedStore), OpenError> {
    AuditStore::open(options(dir), expected).await
}

/// Returns the bytes of record `n`. Most have about 1 KiB. Every 40th is longer than one piece,
/// every 97th longer than one Raft entry, and record 389 longer than one batch.
pub(crate) fn bytes(n: u64) -> Vec<u8> {
    let length = match n {
        389 => 700_000,
        n if n % 97 == 0 => 70_000,
        n if n % 40 == 0 => 9_000,
        n => 200 + usize::try_from(n * 37 % 1500).expect("small"),
    };
    let text = "the same text again and again ";
    let fill = &text.repeat(length / text.len() + 1)[..length];
    format!("{{\"fill\":\"{fill}\",\"n\":{n}}}").into_bytes()
}

pub(crate) fn keys(n: u64) -> IndexKeys {
    let broker = |n: u64| BrokerId(i32::try_from(n % 3).expect("small"));
    IndexKeys {
        incident: (!n.is_multiple_of(5)).then_some(IncidentId(n / 10)),
        ends_blind_time: false,
        brokers: BTreeSet::from([broker(n), broker(n / 2)]),
        partitions: BTreeSet::from([PartitionId {
            topic: TopicId([1; 16]),
            number: i32::try_from(n % 7).expect("small"),
        }]),
        at: LogTime(n * 100),
        wall_ms: 1_700_000_000_000 + n * 100,
    }
}

/// Returns the records after `head`, up to and including number `last`.
pub(crate) fn after(head: ChainHead, last: u64) -> Vec<NewRecord> {
    let mut head = head;
    (head.index.0 + 1..=last)
        .map(|n| {
            let bytes = bytes(n);
            head = head.extend(&bytes);
            NewRecord {
                link: ChainedRecord {
                    index: head.index,
                    bytes,
                    hash: head.hash,
                },
                keys: keys(n),
            }
        })
        .collect()
}

pub(crate) fn head_of(records: u64) -> ChainHead {
    (1..=records).fold(ChainHead::GENESIS, |head, n| head.extend(&bytes(n)))
}

pub(crate) async fn all(store: &AuditStore) -> Vec<ChainedRecord> {
    let mut links: Vec<ChainedRecord> = Vec::new();
    loop {
        let from = RecordIndex(u64::try_from(links.len()).expect("few") + 1);
        let page = store
            .find(AuditQuery::range(from, PageLimit::MAX))
            .await
            .expect("a page");
        links.extend(page.links);
        if !page.more {
            return links;
        }
    }
}

/// Creates a store with records 1 to `records`, syncs and closes it.
pub(crate) async fn make(dir: &Path, records: u64) -> ChainHead {
    let (store, _) = open(dir, ChainHead::GENESIS).await.expect("a new store");
    store
        .append(after(ChainHead::GENESIS, records))
        .await
        .expect("appended");
    let head = store.checkpoint().await.expect("on the disk");
    store.close().await.expect("closed");
    head
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}

pub(crate) fn files(dir: &Path, matches: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir)
        .expect("a folder")
        .map(|entry| entry.expect("an entry").path());
    let name = |path: &PathBuf| {
        path.file_name()
            .expect("a name")
            .to_string_lossy()
            .into_owned()
    };

    let mut paths: Vec<PathBuf> = entries
        .filter(|path| path.is_file() && matches(&name(path)))
        .collect();
    paths.sort();
    paths
}

pub(crate) struct TestRng(pub(crate) u64);

impl TestRng {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit.max(1)
    }
}
