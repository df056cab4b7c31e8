//! Damages the files of the store. It must then have either the same history or none, and report
//! the damage.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use tanist_model::basics::chain::{ChainCheck, ChainHead};
use tanist_store::audit::{AuditError, OpenedStore, StoreCondition};

use crate::audit::fixture::{TestRng, after, all, copy, files, head_of, make, open, run};

const RECORDS: u64 = 600;
const FLIPS: u64 = if cfg!(feature = "soak") { 60 } else { 24 };

/// Opens a damaged store. It must be complete or quarantined, and must be complete again after its
/// records are restored.
async fn open_and_restore(dir: &Path, expected: ChainHead, damage: &str) -> OpenedStore {
    let (store, opened) = open(dir, expected)
        .await
        .unwrap_or_else(|error| panic!("{damage}: {error}"));
    match &opened.condition {
        StoreCondition::Intact => assert_eq!(
            (opened.head, opened.missing_audit_records),
            (expected, 0),
            "{damage}"
        ),
        StoreCondition::Quarantined { moved_to, why } => {
            assert!(
                moved_to.join("WHY").is_file() && !why.is_empty(),
                "{damage}"
            );
            assert_eq!(
                (opened.head, opened.missing_audit_records),
                (ChainHead::GENESIS, expected.index.0),
                "{damage}"
            );

            store
                .append(after(ChainHead::GENESIS, expected.index.0))
                .await
                .expect("restored");
        }
        StoreCondition::Created => {
            assert_eq!(
                (opened.head, opened.missing_audit_records),
                (ChainHead::GENESIS, expected.index.0),
                "{damage}"
            )
        }
    }

    if opened.condition == StoreCondition::Created {
        store
            .append(after(ChainHead::GENESIS, expected.index.0))
            .await
            .expect("restored");
    }

    assert_eq!(
        store.verify().await,
        Ok(ChainCheck::Intact(expected)),
        "{damage}"
    );
    let records: Vec<_> = after(ChainHead::GENESIS, expected.index.0)
        .into_iter()
        .map(|record| record.link)
        .collect();

    assert_eq!(all(&store).await, records, "{damage}");
    store.close().await.expect("closed");
    opened
}

fn flip(path: &Path, at: u64, bit: u64) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[usize::try_from(at).expect("small")] ^= 1 << bit;
    fs::write(path, bytes).expect("written");
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn flipped_bit_is_harmless_or_store_is_quarantined() {
    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), RECORDS).await;
        let mut rng = TestRng(0x7a61_6e69_7374);
        let mut quarantined = 0;
        for flip_number in 0..FLIPS {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            // Damage mostly the data file, and sometimes one of the small files.
            let small = files(&dir.path().join("store"), |name| name != "db");
            let target = match flip_number % 6 {
                5 => small[usize::try_from(flip_number / 6).expect("small") % small.len()].clone(),
                _ => dir.path().join("store/db"),
            };
            let at = rng.below(fs::metadata(&target).expect("a file").len());
            let bit = rng.below(8);
            flip(&target, at, bit);
            let damage = format!(
                "flip {flip_number}: bit {bit} of byte {at} of {:?}",
                target.file_name()
            );

            let opened = open_and_restore(dir.path(), expected, &damage).await;
            if opened.condition != StoreCondition::Intact {
                quarantined += 1;
            }
        }

        println!("{FLIPS} flipped bits, {quarantined} stores quarantined, no effect on the others");
        assert!(
            quarantined > 0,
            "the flipped bits have not damaged any store"
        );
    });
}

#[test]
fn truncated_file_is_harmless_or_store_is_quarantined() {
    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), RECORDS).await;
        let full_length = fs::metadata(base.path().join("store/db"))
            .expect("a file")
            .len();
        for missing in [
            1,
            512,
            65_536,
            600_000,
            full_length / 2,
            full_length - 7,
            full_length,
        ] {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            let data = fs::OpenOptions::new()
                .write(true)
                .open(dir.path().join("store/db"))
                .expect("a file");
            data.set_len(full_length.saturating_sub(missing))
                .expect("missing");
            let opened = open_and_restore(
                dir.path(),
                expected,
                &format!("last {missing} bytes missing"),
            )
            .await;

            assert!(
                missing < 65_536 || matches!(opened.condition, StoreCondition::Quarantined { .. }),
                "last {missing} bytes missing: {opened}"
            );
        }
    });
}

#[test]
fn zeroed_page_is_harmless_or_store_is_quarantined() {
    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), RECORDS).await;
        let mut rng = TestRng(42);
        for _ in 0..8 {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            let path = dir.path().join("store/db");
            let mut bytes = fs::read(&path).expect("a file");
            let page = rng.below(u64::try_from(bytes.len()).expect("small") / 4096);
            let from = usize::try_from(page * 4096).expect("small");
            bytes[from..from + 4096].fill(0);
            fs::write(&path, bytes).expect("written");
            let _opened =
                open_and_restore(dir.path(), expected, &format!("page {page} zeroed")).await;
        }
    });
}

#[test]
fn store_damaged_while_open_is_out_of_use_until_reopened() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let expected = make(dir.path(), 3000).await;
        let (store, _) = open(dir.path(), expected).await.expect("opened");
        let data = fs::OpenOptions::new()
            .write(true)
            .open(dir.path().join("store/db"))
            .expect("a file");
        let length = data.metadata().expect("a file").len();
        data.write_all_at(&vec![0x5a; usize::try_from(length).expect("small")], 0)
            .expect("overwritten");
        let error = store
            .verify()
            .await
            .expect_err("the damaged pages are read again");

        assert!(matches!(error, AuditError::Down { .. }), "{error}");
        let again = store.append(after(expected, expected.index.0 + 1)).await;
        assert_eq!(again, Err(error), "the store must stay out of use");
        let opened = store.reopen(expected).await.expect("reopened");
        assert!(
            matches!(opened.condition, StoreCondition::Quarantined { .. })
                && opened.missing_audit_records == 3000,
            "{opened}"
        );

        assert_eq!(
            store.append(after(ChainHead::GENESIS, 3000)).await,
            Ok(expected)
        );
        assert_eq!(store.checkpoint().await, Ok(expected));
    });
}

#[test]
fn audit_log_is_restored_if_store_files_are_missing() {
    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), 50).await;
        for missing in ["db", "conf", "identity"] {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            fs::remove_file(dir.path().join("store").join(missing)).expect("removed");
            let _opened =
                open_and_restore(dir.path(), expected, &format!("{missing} missing")).await;
        }

        // An interrupted opening leaves this file. sled cannot open the store while it exists.
        let dir = tempfile::tempdir().expect("a folder");
        copy(base.path(), dir.path());
        fs::write(
            dir.path().join("store/snap.0000000000000FFF.generating"),
            b"half",
        )
        .expect("written");
        assert_eq!(
            open_and_restore(dir.path(), expected, "unfinished snapshot")
                .await
                .condition,
            StoreCondition::Intact
        );

        // An interrupted creation leaves these files.
        let dir = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(dir.path().join("store.new/blobs")).expect("a folder");
        fs::write(dir.path().join("store.new/conf"), b"half").expect("written");
        assert_eq!(
            open_and_restore(dir.path(), ChainHead::GENESIS, "unfinished creation")
                .await
                .condition,
            StoreCondition::Created
        );
    });
}

#[test]
fn missing_folder_is_reported_with_number_of_records() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (_store, opened) = open(dir.path(), head_of(30)).await.expect("opened");
        assert_eq!(
            opened.to_string(),
            "created an audit log; 30 records must be restored from the Raft log or another node"
        );
    });
}

#[test]
fn history_that_lacks_the_expected_head_is_quarantined() {
    run(async {
        let base = tempfile::tempdir().expect("a folder");
        make(base.path(), 50).await;
        let mut different = head_of(30);
        different.hash.0[0] ^= 1;
        for (expected, reason) in [
            (
                head_of(53),
                "it ends with record 50, but record 53 was expected: ",
            ),
            (
                different,
                "it ends with record 50, but record 30 was expected: ",
            ),
        ] {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            let (_store, opened) = open(dir.path(), expected).await.expect("opened");
            let StoreCondition::Quarantined { why, .. } = &opened.condition else {
                panic!("not quarantined: {opened}")
            };

            assert!(why.starts_with(reason), "{why}");
            assert!(
                opened
                    .to_string()
                    .starts_with("the audit log was DAMAGED (it ends with record 50"),
                "{opened}"
            );
        }
    });
}

/// The edits go through sled, so all of sled's own checksums are correct.
#[test]
fn edit_through_sled_is_detected() {
    type Edit = fn(&sled::Db);
    let edits: [(Edit, &str); 5] = [
        (|db| overwrite(db, 20), "record 20 was changed"),
        (
            |db| drop(db.remove(record_key(20))),
            "record 20 was dropped",
        ),
        (
            |db| {
                drop(db.remove(
                    [b"c".as_slice(), &2_u64.to_be_bytes(), &21_u64.to_be_bytes()].concat(),
                ))
            },
            "the indexes have",
        ),
        (
            |db| drop(db.insert(record_key(60), b"x")),
            "record 51 was dropped",
        ),
        (
            |db| drop(db.insert(b"z", b"x")),
            "the store contains an unknown key",
        ),
    ];

    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), 50).await;
        for (edit, reason) in edits {
            let dir = tempfile::tempdir().expect("a folder");
            copy(base.path(), dir.path());
            {
                let db = sled::open(dir.path().join("store")).expect("sled opens it");
                edit(&db);
                db.flush().expect("flushed");
            }
            let opened = open_and_restore(dir.path(), expected, reason).await;
            let StoreCondition::Quarantined { why, .. } = &opened.condition else {
                panic!("not quarantined: {opened}")
            };
            assert!(why.starts_with(reason), "{why}, expected {reason}");
        }
    });
}

#[test]
fn rest_of_unfinished_append_is_removed() {
    let rest = [
        [b"r".as_slice(), &51_u64.to_be_bytes(), &3_u32.to_be_bytes()].concat(),
        [b"c".as_slice(), &2_u64.to_be_bytes(), &51_u64.to_be_bytes()].concat(),
    ];

    // Use a new copy each time, because sled keeps a closed store locked for a moment.
    let edit = |from: &Path, edit_key: &dyn Fn(&sled::Db, &[u8])| {
        let dir = tempfile::tempdir().expect("a folder");
        copy(from, dir.path());
        let db = sled::open(dir.path().join("store")).expect("sled opens it");
        rest.iter().for_each(|key| edit_key(&db, key));
        db.flush().expect("flushed");
        dir
    };

    run(async {
        let base = tempfile::tempdir().expect("a folder");
        let expected = make(base.path(), 50).await;
        let written = edit(base.path(), &|db, key| drop(db.insert(key, b"")));
        let dir = tempfile::tempdir().expect("a folder");
        copy(written.path(), dir.path());
        assert_eq!(
            open_and_restore(dir.path(), expected, "unfinished append")
                .await
                .condition,
            StoreCondition::Intact
        );

        edit(dir.path(), &|db, key| {
            assert_eq!(db.get(key), Ok(None), "{key:?} is still there")
        });
    });
}

fn record_key(index: u64) -> Vec<u8> {
    [b"r".as_slice(), &index.to_be_bytes(), &0_u32.to_be_bytes()].concat()
}

fn overwrite(db: &sled::Db, index: u64) {
    let mut value = db
        .get(record_key(index))
        .expect("read")
        .expect("there")
        .to_vec();
    let last = value.len() - 1;
    value[last - 5] ^= 1;
    db.insert(record_key(index), value).expect("written");
}
