//! Helpers for the store tests, and a process that writes to a store until it is killed.

use std::io::{Read as _, Write as _};
use std::path::Path;

use bytes::Bytes;
use tanist_consensus::wire::EntryKind;
use tanist_consensus::{HardState, LogEntry, Members, Persist, PersistToken, RecoveredState};
use tanist_model::basics::ids::{ClusterId, NodeId, RaftIndex, Term};
use tanist_store::redb_log::{RaftStore, StoreError, StoreOwner};

pub(crate) struct First {
    pub(crate) recovered: RecoveredState,
}

pub(crate) fn first() -> First {
    First {
        recovered: RecoveredState::bootstrap(Members::voters([NodeId(1), NodeId(2), NodeId(3)])),
    }
}

pub(crate) fn owner() -> StoreOwner {
    StoreOwner {
        cluster: ClusterId("the-cluster".into()),
        node: NodeId(1),
    }
}

pub(crate) fn prepared() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    RaftStore::init(dir.path(), &owner(), [1; 16], &first().recovered).unwrap();
    dir
}

/// Returns the record at this index. Records have different lengths and contents.
pub(crate) fn body(index: u64) -> Bytes {
    let length = usize::try_from(index * 37 % 900).unwrap();
    Bytes::from(
        format!("record {index} ")
            .into_bytes()
            .into_iter()
            .cycle()
            .take(20 + length)
            .collect::<Vec<_>>(),
    )
}

/// Returns a write with one record and a new hard state.
pub(crate) fn persist(index: u64) -> Persist {
    let entry = LogEntry {
        index: RaftIndex(index),
        term: Term(1),
        kind: EntryKind::Record,
        bytes: body(index),
    };
    Persist {
        token: PersistToken(index),
        hard_state: Some(HardState {
            term: Term(1),
            vote: Some(NodeId(1)),
            commit: RaftIndex(index - 1),
        }),
        entries: vec![entry],
        snapshot: None,
        compact_up_to: None,
        must_sync: true,
    }
}

/// Opens the store and checks that it contains everything that was acknowledged. Returns the last
/// index of its log.
pub(crate) fn holds(dir: &Path, acknowledged: u64) -> Result<u64, StoreError> {
    let recovered = RaftStore::open(dir, &owner())?.recover(u64::MAX)?;
    assert_eq!(
        recovered.check(),
        Ok(()),
        "a store that opens must have a consistent state"
    );
    let last = recovered.last_index().0;
    assert!(
        acknowledged <= last,
        "entries up to {acknowledged} were acknowledged, but the log ends at {last}"
    );

    assert!(
        acknowledged <= recovered.hard_state.commit.0 + 1,
        "the hard state is too old"
    );
    for entry in recovered.entries {
        assert_eq!(
            entry.bytes,
            body(entry.index.0),
            "entry {} has changed",
            entry.index
        );
    }

    Ok(last)
}

/// The arguments with which the test binary runs [`writes_until_it_is_killed`].
pub(crate) const WRITER: [&str; 4] = [
    "--exact",
    "raft_store::writer::writes_until_it_is_killed",
    "--ignored",
    "--nocapture",
];
pub(crate) const WRITER_DIR: &str = "TANIST_TEST_STORE";

/// The process that other tests start and kill. It prints each index after syncing it, and ends
/// with its parent.
#[test]
#[ignore = "other tests start this as a separate process"]
fn writes_until_it_is_killed() {
    let Some((_, dir)) = std::env::vars().find(|(name, _)| name == WRITER_DIR) else {
        return;
    };
    std::thread::spawn(|| {
        // Standard input closes when the parent process ends.
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(3);
    });
    let result = write_on(Path::new(&dir));
    let mut out = std::io::stdout();
    writeln!(out, "\nfailed {}", result.unwrap_err()).unwrap();
    out.flush().unwrap();
}

fn write_on(dir: &Path) -> Result<(), StoreError> {
    let mut store = RaftStore::open(dir, &owner())?;
    let mut index = store.recover(u64::MAX)?.last_index().0;
    let mut out = std::io::stdout();
    loop {
        index += 1;
        store.persist(&persist(index))?;
        writeln!(out, "\nkept {index}").unwrap();
        out.flush().unwrap();
    }
}
