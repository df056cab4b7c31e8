//! Kills processes that write to the audit store. No synced record may be lost, and the history
//! must stay the same.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use tanist_model::basics::chain::{ChainCheck, ChainHead};
use tanist_store::audit::StoreCondition;

use crate::audit::fixture::{TestRng, after, all, open, run};

const KILLS: u64 = if cfg!(feature = "soak") { 48 } else { 24 };
const CHILD_DIR: &str = "TANIST_TEST_AUDIT_DIR";

/// The file with the last synced head. It takes the place of redb and is replaced by a rename.
fn synced_head_file(dir: &Path) -> PathBuf {
    dir.join("synced_head")
}

fn synced_head(dir: &Path) -> ChainHead {
    fs::read_to_string(synced_head_file(dir))
        .map_or(ChainHead::GENESIS, |text| text.parse().expect("a head"))
}

/// The process that the test below starts and kills.
#[test]
#[ignore = "the child of killed_writer_loses_no_synced_record"]
fn writes_until_it_is_killed() {
    let Some(dir) = std::env::var_os(CHILD_DIR).map(PathBuf::from) else {
        return;
    };

    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::SIGKILL).expect("dies with its parent");
    run(async {
        let (store, opened) = open(&dir.join("audit"), synced_head(&dir))
            .await
            .expect("opened");
        let mut head = opened.head;
        for round in 0..=u64::MAX {
            head = store
                .append(after(head, head.index.0 + 1 + round % 13))
                .await
                .expect("appended");
            if round % 3 == 0 {
                let synced = store.checkpoint().await.expect("synced");
                fs::write(dir.join("synced_head.new"), synced.to_string()).expect("written");
                fs::rename(dir.join("synced_head.new"), synced_head_file(&dir)).expect("replaced");
            }
        }
    });
}

fn start_child(dir: &Path) -> Child {
    let mut child = Command::new(std::env::current_exe().expect("this program"));
    child
        .args([
            "--exact",
            "audit::kill::writes_until_it_is_killed",
            "--ignored",
            "--nocapture",
        ])
        .env(CHILD_DIR, dir);

    child
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    child.spawn().expect("a child")
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn killed_writer_loses_no_synced_record() {
    let mut rng = TestRng(20_261_122);
    let mut quarantined = 0_u64;
    let mut appended = 0_u64;
    let mut unsynced = 0_u64;
    let mut dir = tempfile::tempdir().expect("a folder");
    for kill in 0..KILLS {
        if kill % 12 == 0 {
            dir = tempfile::tempdir().expect("a folder");
        }

        let before = synced_head(dir.path());
        let mut child = start_child(dir.path());
        // Every third kill hits the opening or the creation of the store. The others wait until the
        // child writes.
        if kill % 3 == 0 {
            sleep(Duration::from_millis(rng.below(40)));
        } else {
            while synced_head(dir.path()) == before && child.try_wait().expect("a status").is_none()
            {
                sleep(Duration::from_millis(5));
            }
            sleep(Duration::from_millis(rng.below(250)));
        }

        child.kill().expect("killed");
        let status = child.wait().expect("gone");
        assert!(
            !status.success() && status.code().is_none(),
            "the child ended by itself: {status}"
        );
        run(async {
            let synced = synced_head(dir.path());
            let (store, opened) = open(&dir.path().join("audit"), synced)
                .await
                .expect("opened");
            if matches!(opened.condition, StoreCondition::Quarantined { .. }) {
                println!("kill {kill}: {opened}");
                quarantined += 1;
                store
                    .append(after(ChainHead::GENESIS, synced.index.0))
                    .await
                    .expect("restored");
            }

            let head = store.head().await.expect("a head");
            assert!(
                synced.index <= head.index,
                "kill {kill}: {synced} was synced, but the store ends with {head}"
            );
            assert_eq!(
                store.verify().await,
                Ok(ChainCheck::Intact(head)),
                "kill {kill}"
            );

            let expected: Vec<_> = after(ChainHead::GENESIS, head.index.0)
                .into_iter()
                .map(|record| record.link)
                .collect();
            assert!(
                all(&store).await == expected,
                "kill {kill}: the history has changed"
            );
            appended = appended.max(head.index.0);
            unsynced += head.index.0 - synced.index.0;
            store.close().await.expect("closed");
        });
    }

    println!(
        "{KILLS} kills, {appended} records at most, {unsynced} unsynced ones survived, \
         {quarantined} stores quarantined"
    );
    assert!(
        appended > 0 && unsynced > 0,
        "the killed processes have not written enough"
    );
    assert!(quarantined * 8 < KILLS, "too many stores were damaged");
}
