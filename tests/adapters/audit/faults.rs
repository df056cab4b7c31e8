//! Tests the audit store on a full disk and without permissions. It must report what to do and lose
//! nothing.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread;

use nix::unistd::{Uid, setfsuid};
use tanist_model::basics::chain::{ChainCheck, ChainHead};
use tanist_store::audit::{AuditError, OpenError, StoreCondition};

use crate::audit::fixture::{after, head_of, make, open, run};
use crate::missing::missing;

/// A small disk. It is unmounted when this is dropped.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(options: &str) -> Option<Self> {
        let dir = tempfile::tempdir().expect("a folder");
        let mut mount = Command::new("mount");
        mount
            .args(["-t", "tmpfs", "-o", options, "tanist-test"])
            .arg(dir.path());
        let mounted = mount.output().is_ok_and(|output| output.status.success());
        mounted.then_some(Self(dir))
    }

    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a thread of the store may still have open files.
        let unmounted = Command::new("umount")
            .arg("--lazy")
            .arg(self.path())
            .status();
        assert!(
            unmounted.is_ok_and(|status| status.success()),
            "cannot unmount the small disk"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs mount")]
fn full_disk_is_reported_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount("size=24m") else {
        missing("no permission to mount a small disk");
    };

    run(async {
        let dir = disk.path().join("audit");
        let (store, _) = open(&dir, ChainHead::GENESIS).await.expect("opened");
        let mut head = ChainHead::GENESIS;
        let error = loop {
            match store.append(after(head, head.index.0 + 20)).await {
                Ok(next) => head = next,
                Err(error) => break error,
            }
        };

        assert!(matches!(error, AuditError::DiskFull { .. }), "{error}");
        assert!(error.to_string().ends_with(": free some space"), "{error}");
        // Appended records can still be synced and read.
        assert_eq!(store.checkpoint().await, Ok(head));
        assert_eq!(store.verify().await, Ok(ChainCheck::Intact(head)));
        let filler = disk.path().join("filler");
        fs::write(&filler, vec![1; 4 * 1024 * 1024]).expect("filled");
        assert!(matches!(
            store.append(after(head, head.index.0 + 1)).await,
            Err(AuditError::DiskFull { .. })
        ));

        store.close().await.expect("closed");
        // While the disk is full, the store is not opened, moved or changed.
        let error = open(&dir, head).await.expect_err("no room");
        assert!(matches!(error, OpenError::DiskFull { .. }), "{error}");
        fs::remove_file(&filler).expect("freed");
        let mut mount = Command::new("mount");
        let larger = mount
            .args(["-o", "remount,size=64m"])
            .arg(disk.path())
            .status()
            .expect("mount runs");

        assert!(larger.success());
        let (store, opened) = open(&dir, head).await.expect("room again");
        assert_eq!(
            (opened.condition, opened.head),
            (StoreCondition::Intact, head)
        );
        let last = head.index.0 + 20;
        assert_eq!(store.append(after(head, last)).await, Ok(head_of(last)));
        assert_eq!(store.verify().await, Ok(ChainCheck::Intact(head_of(last))));
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs mount")]
fn disk_error_while_sled_opens_damages_nothing() {
    // The disk has free bytes but no free inodes. The store's own check passes, and sled gets the
    // error.
    let Some(disk) = SmallDisk::mount("size=64m,nr_inodes=40") else {
        missing("no permission to mount a small disk");
    };

    run(async {
        let dir = disk.path().join("audit");
        let expected = make(&dir, 60).await;
        // As after a crash: without a snapshot, sled must write one when it opens the store.
        for snapshot in
            crate::audit::fixture::files(&dir.join("store"), |name| name.starts_with("snap."))
        {
            fs::remove_file(snapshot).expect("removed");
        }

        let mut fillers = (0..100).map(|n| disk.path().join(format!("filler-{n}")));
        let full = fillers
            .by_ref()
            .find(|filler| fs::write(filler, b"").is_err());
        assert!(full.is_some(), "the disk must run out of inodes");
        let error = open(&dir, expected).await.expect_err("no room");
        assert!(matches!(error, OpenError::DiskFull { .. }), "{error}");
        (0..100).for_each(|n| drop(fs::remove_file(disk.path().join(format!("filler-{n}")))));
        let (store, opened) = open(&dir, expected).await.expect("room again");
        assert_eq!(
            (opened.condition, opened.head),
            (StoreCondition::Intact, expected)
        );

        assert_eq!(store.verify().await, Ok(ChainCheck::Intact(expected)));
    });
}

#[test]
fn missing_permissions_are_reported_and_nothing_changes() {
    let parent = tempfile::tempdir().expect("a folder");
    let dir = parent.path().join("audit");
    let expected = run(make(&dir, 30));
    for (file, what) in [
        (dir.join("store/db"), "open"),
        (dir.join("store/identity"), "read the identity file"),
    ] {
        let before = fs::metadata(&file).expect("a file").permissions();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o000)).expect("changed");
        let error = without_root_privileges(|| {
            run(open(&dir, expected))
                .map(|(_, opened)| opened)
                .expect_err("no permission")
        });
        assert!(matches!(error, OpenError::Denied { .. }), "{error}");
        assert!(
            error
                .to_string()
                .contains(&format!("no permission to {what} in ")),
            "{error}"
        );

        fs::set_permissions(&file, before).expect("opened");
    }

    fs::set_permissions(parent.path(), fs::Permissions::from_mode(0o555)).expect("closed");
    let elsewhere = parent.path().join("elsewhere");
    let error = without_root_privileges(|| {
        run(open(&elsewhere, ChainHead::GENESIS))
            .map(|(_, opened)| opened)
            .expect_err("no permission")
    });
    assert!(
        error
            .to_string()
            .contains("no permission to create the folder in "),
        "{error}"
    );

    fs::set_permissions(parent.path(), fs::Permissions::from_mode(0o755)).expect("opened");
    let (_store, opened) = run(open(&dir, expected)).expect("all permissions again");
    assert_eq!(
        (opened.condition, opened.head),
        (StoreCondition::Intact, expected)
    );
}

/// Runs a task on a thread that does not have root's access to files. Threads that it starts
/// inherit this.
fn without_root_privileges<T: Send>(task: impl FnOnce() -> T + Send) -> T {
    let body = || {
        if Uid::effective().is_root() {
            setfsuid(Uid::from_raw(65_534));
        }
        task()
    };
    thread::scope(|scope| scope.spawn(body).join().expect("the task ends"))
}
