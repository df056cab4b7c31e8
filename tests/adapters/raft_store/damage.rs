//! Damages the files of the store. Every damage must either be reported or do no harm.

use std::fs;
use std::path::Path;

use tanist_store::redb_log::{RaftStore, StoreError};

use crate::raft_store::writer::{holds, owner, persist, prepared};

const WRITES: u64 = 120;
const FILES: [&str; 2] = ["raft.redb", "raft.writes"];

/// Copies the files of an open store, as a crash would leave them.
fn copy_as_after_crash(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for name in FILES {
        fs::copy(dir.join(name), copy.path().join(name)).unwrap();
    }
    copy
}

/// Returns whether the damage was reported. Panics if data was lost without an error.
fn is_reported(dir: &Path, acknowledged: u64) -> bool {
    match holds(dir, acknowledged) {
        Ok(_) => false,
        Err(StoreError::Damaged { .. } | StoreError::LostWrites { .. } | StoreError::Io { .. }) => {
            true
        }
        Err(other) => panic!("the error does not report damage: {other}"),
    }
}

/// Returns positions that are spread over a file.
fn places(length: usize, count: usize) -> impl Iterator<Item = usize> {
    (1..=count).map(move |n| n.wrapping_mul(2_654_435_761) % length)
}

fn written() -> (tempfile::TempDir, RaftStore) {
    let dir = prepared();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    for index in 2..=WRITES {
        store.persist(&persist(index)).unwrap();
    }
    (dir, store)
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn flipped_bit_is_reported_or_harmless() {
    let (dir, store) = written();
    let mut reported = 0;
    for crashed in [true, false] {
        let base = copy_as_after_crash(dir.path());
        if !crashed {
            // Opening and closing the store once removes the traces of the crash.
            assert_eq!(holds(base.path(), WRITES).unwrap(), WRITES);
        }

        for name in FILES {
            let intact = fs::read(base.path().join(name)).unwrap();
            let used = intact.iter().rposition(|byte| *byte != 0).unwrap() + 1;
            for at in places(used, 60) {
                let copy = copy_as_after_crash(base.path());
                let mut bytes = intact.clone();
                bytes[at] ^= 1 << (at % 8);
                fs::write(copy.path().join(name), bytes).unwrap();
                reported += u32::from(is_reported(copy.path(), WRITES));
            }
        }
    }

    assert!(
        reported > 25,
        "only {reported} of 240 flipped bits were reported, so most hit unused space"
    );
    drop(store);
}

#[test]
fn truncated_file_is_reported_or_harmless() {
    let (dir, store) = written();
    for name in FILES {
        let intact = fs::read(dir.path().join(name)).unwrap();
        for length in [
            0,
            1,
            100,
            511,
            512,
            600,
            1023,
            4096,
            8192,
            intact.len() / 2,
            intact.len().saturating_sub(4096),
            intact.len() - 1,
        ] {
            if intact.len() <= length {
                continue;
            }

            let copy = copy_as_after_crash(dir.path());
            fs::write(copy.path().join(name), &intact[..length]).unwrap();
            let reported = is_reported(copy.path(), WRITES);

            // One complete slot of the write counter is enough, and the last pages of the database
            // may be unused.
            let harmless = if name == "raft.writes" {
                length >= 64
            } else {
                length > 8192
            };
            assert!(reported || harmless, "{name} with {length} bytes");
        }
    }

    drop(store);
}

#[test]
fn database_older_than_write_counter_is_reported() {
    let (dir, mut store) = written();
    let old = copy_as_after_crash(dir.path());
    store.persist(&persist(WRITES + 1)).unwrap();
    let newer = copy_as_after_crash(dir.path());
    fs::copy(old.path().join("raft.redb"), newer.path().join("raft.redb")).unwrap();
    let error = RaftStore::open(newer.path(), &owner()).unwrap_err();
    assert!(matches!(error, StoreError::LostWrites { .. }), "{error}");
    assert!(error.to_string().contains("tanist node init"), "{error}");
    assert!(
        is_reported(newer.path(), WRITES + 1),
        "the damage must be reported each time"
    );
}

#[test]
fn missing_store_file_is_reported() {
    let (dir, store) = written();
    drop(store);
    fs::remove_file(dir.path().join("raft.writes")).unwrap();
    assert!(is_reported(dir.path(), WRITES));
    fs::rename(dir.path().join("raft.redb"), dir.path().join("elsewhere")).unwrap();
    assert!(
        is_reported(dir.path(), WRITES),
        "a directory without its database is not an empty directory"
    );
}
