//! Fills the disk. The store must report it, lose nothing, and accept the same write once there is
//! room.

use std::process::Command;

use tanist_store::redb_log::RaftStore;

use crate::raft_store::kills::{listen, start_writer};
use crate::raft_store::writer::{holds, owner, persist, prepared};

/// A file size limit has the same effect on redb as a full disk, and needs no special privileges.
#[test]
fn full_disk_is_reported_and_loses_nothing() {
    let dir = prepared();
    let mut shell = Command::new("sh");
    // Ignore the signal, so that the write fails with an error instead of ending the process.
    shell.args(["-c", r#"trap '' XFSZ; ulimit -f 2048; exec "$0" "$@""#]);
    shell.arg(std::env::current_exe().unwrap());
    let mut child = start_writer(dir.path(), shell);
    let (acknowledged, error) = listen(&mut child, |_| false);
    child.kill().ok();
    child.wait().unwrap();
    let error = error.expect("the writer must reach the limit");
    assert!(
        error.contains("no room left on the disk") && error.contains("make room"),
        "{error}"
    );

    assert!(
        acknowledged > 50,
        "only {acknowledged} writes before the limit"
    );

    let last = holds(dir.path(), acknowledged).unwrap();
    let mut store = RaftStore::open(dir.path(), &owner()).unwrap();
    for index in last..last + 20 {
        store.persist(&persist(index)).unwrap();
    }

    drop(store);
    assert_eq!(holds(dir.path(), last + 19).unwrap(), last + 19);
}
