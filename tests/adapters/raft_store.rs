//! Tests the Raft store with killed processes, damaged files, full disks and foreign directories.
//! After each fault, the store must either contain everything that was acknowledged or report an
//! error.

mod damage;
mod kills;
mod room;
mod writer;

use std::fs;

use tanist_consensus::{Members, RecoveredState, SnapshotData, SnapshotWrite, TrioId};
use tanist_model::basics::ids::{ClusterId, NodeId, RaftIndex, Term};
use tanist_store::redb_log::{RaftStore, StoreError, StoreOwner};
use writer::{first, owner, persist, prepared};

#[test]
fn persisted_log_is_read_back() {
    let dir = prepared();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    for index in 2..=30 {
        store.persist(&persist(index)).unwrap();
    }

    // Another leader replaces the last three entries.
    let mut replacing = persist(28);
    replacing.entries[0].term = Term(9);
    replacing.hard_state.as_mut().unwrap().term = Term(9);
    store.persist(&replacing).unwrap();
    drop(store);
    let recovered = RaftStore::open(dir.path(), &owner())
        .unwrap()
        .recover(u64::MAX)
        .unwrap();

    assert_eq!(recovered.check(), Ok(()));
    assert_eq!(recovered.entries.len(), 27);
    assert_eq!(recovered.last_index(), RaftIndex(28));
    assert_eq!(recovered.hard_state.term, Term(9));
    assert_eq!(recovered.entries[26].term, Term(9));
}

#[test]
fn repeated_write_changes_nothing() {
    let dir = prepared();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    store.persist(&persist(2)).unwrap();
    let before = store.recover(u64::MAX).unwrap();
    store.persist(&persist(2)).unwrap();
    assert_eq!(store.recover(u64::MAX).unwrap(), before);
}

#[test]
fn log_stays_consistent_after_snapshot_and_compaction() {
    let dir = prepared();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    for index in 2..=100 {
        store.persist(&persist(index)).unwrap();
    }

    let members = Members::voters([NodeId(1), NodeId(2), NodeId(3)]);
    let own = SnapshotData {
        index: RaftIndex(60),
        term: Term(1),
        members,
        trio: TrioId(7),
        state: vec![5; 300_000].into(),
    };
    let mut snapshot = persist(100);
    snapshot.entries.clear();
    snapshot.snapshot = Some(SnapshotWrite::Own(own.clone()));
    store.persist(&snapshot).unwrap();
    let mut compaction = persist(100);
    compaction.entries = Vec::new();
    compaction.hard_state = None;
    compaction.compact_up_to = Some(RaftIndex(40));
    compaction.must_sync = false;
    store.persist(&compaction).unwrap();
    store.persist(&compaction).unwrap();
    drop(store);

    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    let recovered = store.recover(u64::MAX).unwrap();
    assert_eq!(recovered.check(), Ok(()));
    assert_eq!(
        (recovered.compacted_to.index, recovered.snapshot.clone()),
        (RaftIndex(40), own.clone())
    );

    // With a small limit, entries that the snapshot covers are not loaded.
    let limited = store.recover(0).unwrap();
    assert_eq!(limited.check(), Ok(()));
    assert_eq!(limited.compacted_to.index, RaftIndex(60));
    let read: Vec<_> = store
        .entries(RaftIndex(39)..=RaftIndex(45), 1)
        .unwrap()
        .iter()
        .map(|e| e.index.0)
        .collect();

    assert_eq!(read, [41], "at least one entry must be returned");
    assert_eq!(
        store
            .entries(RaftIndex(39)..=RaftIndex(45), usize::MAX)
            .unwrap()
            .len(),
        5
    );

    let received = SnapshotData {
        index: RaftIndex(500),
        term: Term(7),
        ..own
    };
    let mut install = snapshot;
    install.hard_state.as_mut().unwrap().term = Term(7);
    install.snapshot = Some(SnapshotWrite::Received(received.clone()));
    store.persist(&install).unwrap();
    let recovered = store.recover(u64::MAX).unwrap();
    assert_eq!(recovered.check(), Ok(()));
    assert_eq!((recovered.entries.len(), recovered.snapshot), (0, received));
}

#[test]
fn notes_do_not_change_the_log() {
    let dir = prepared();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    assert_eq!(store.note("audit.head").unwrap(), None);
    store.put_note("audit.head", b"17 abc").unwrap();
    store.put_note("audit.head", b"18 def").unwrap();
    drop(store);
    let store = RaftStore::open(dir.path(), &owner()).unwrap();
    assert_eq!(
        store.note("audit.head").unwrap().as_deref(),
        Some(&b"18 def"[..])
    );
    assert_eq!(store.recover(u64::MAX).unwrap(), first().recovered);
}

#[test]
fn unprepared_directory_error_names_init() {
    let dir = tempfile::tempdir().unwrap();
    for dir in [dir.path().to_owned(), dir.path().join("missing")] {
        let error = RaftStore::open(&dir, &owner()).unwrap_err();
        assert!(
            matches!(error, StoreError::NotInitialised { .. }),
            "{error}"
        );
        let message = error.to_string();
        assert!(message.contains("tanist node init"), "{message}");
    }
}

#[test]
fn init_refuses_a_directory_that_is_not_empty() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("notes.txt"), "mine").unwrap();
    let result = RaftStore::init(dir.path(), &owner(), [1; 16], &first().recovered);
    assert!(matches!(result, Err(StoreError::NotEmpty { .. })));
    assert_eq!(
        fs::read_dir(dir.path()).unwrap().count(),
        1,
        "init must not change the directory"
    );

    let dir = prepared();
    let result = RaftStore::init(dir.path(), &owner(), [2; 16], &first().recovered);
    assert!(matches!(result, Err(StoreError::NotEmpty { .. })));
    assert!(RaftStore::open(dir.path(), &owner()).is_ok());
}

#[test]
fn init_succeeds_after_an_interrupted_init() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("raft.redb.unfinished"), "half").unwrap();
    RaftStore::init(dir.path(), &owner(), [1; 16], &first().recovered).unwrap();
    fs::remove_file(dir.path().join("raft.writes")).unwrap();
    assert!(
        RaftStore::open(dir.path(), &owner()).is_ok(),
        "an unused store must create its write counter again"
    );
}

#[test]
fn directory_of_another_node_or_cluster_is_refused() {
    let dir = prepared();
    let other = StoreOwner {
        node: NodeId(2),
        ..owner()
    };
    let error = RaftStore::open(dir.path(), &other).unwrap_err();
    assert!(
        matches!(
            &error,
            StoreError::OtherNode {
                found: NodeId(1),
                ..
            }
        ),
        "{error}"
    );

    let other = StoreOwner {
        cluster: ClusterId("another".into()),
        ..owner()
    };
    let error = RaftStore::open(dir.path(), &other).unwrap_err();
    assert!(
        matches!(&error, StoreError::OtherCluster { .. }) && error.to_string().contains("another"),
        "{error}"
    );
}

#[test]
fn store_in_use_is_refused() {
    let dir = prepared();
    let _open = RaftStore::open(dir.path(), &owner()).unwrap();
    let error = RaftStore::open(dir.path(), &owner()).unwrap_err();
    assert!(matches!(error, StoreError::InUse { .. }), "{error}");
}

#[test]
fn node_that_waits_to_join_is_recovered() {
    let dir = tempfile::tempdir().unwrap();
    RaftStore::init(
        dir.path(),
        &owner(),
        [1; 16],
        &RecoveredState::awaiting_admission(),
    )
    .unwrap();
    let recovered = RaftStore::open(dir.path(), &owner())
        .unwrap()
        .recover(u64::MAX)
        .unwrap();

    assert_eq!(recovered, RecoveredState::awaiting_admission());
}
