//! Checks exports with two verifiers: Tanist's own and `tests/verify_audit.py`, which was written
//! only from the documented format. Both must accept good exports and name the same record in
//! manipulated ones.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;
use std::process::Command;

use tanist_model::audit::export::{ExportHeader, read_lines, to_line, verify_export};
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::{ChainCheck, ChainHead, ChainedRecord};
use tanist_store::audit::{
    AuditQuery, AuditStore, IndexKeys, NewRecord, RecordFilter, StoreCondition, export_folder,
    verify_folder,
};

use crate::audit::fixture::{after, head_of, open, run};

const RECORDS: u64 = 120;

fn export() -> String {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, RECORDS))
            .await
            .expect("appended");
        assert_eq!(
            store.verify().await,
            Ok(ChainCheck::Intact(head_of(RECORDS)))
        );

        let mut export = store.export(ChainHead::GENESIS);
        let mut bytes = Vec::new();
        while let Some(block) = export.next().await.expect("a block") {
            bytes.extend_from_slice(&block);
        }

        assert_eq!(export.head(), head_of(RECORDS));
        String::from_utf8(bytes).expect("utf-8")
    })
}

/// Runs the Python verifier and returns its exit status and output.
fn run_python(file: &Path, head: Option<ChainHead>) -> (Option<i32>, String) {
    let mut verifier = Command::new("python3");
    verifier
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/verify_audit.py"))
        .arg(file);
    if let Some(head) = head {
        verifier.arg("--head").arg(head.to_string());
    }
    let output = verifier.output().expect("python3 is installed");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    (output.status.code(), text)
}

fn check(text: &str, head: Option<ChainHead>, expected: Result<&str, &str>) {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("audit.ndjson");
    fs::write(&file, text).expect("written");
    let lines = read_lines(BufReader::new(File::open(&file).expect("a file")));
    let rust = verify_export(lines, head).expect("readable");
    let (status, python) = run_python(&file, head);
    let (text, code, good) = match expected {
        Ok(text) => (text, 0, true),
        Err(text) => (text, 1, false),
    };

    assert_eq!(
        (status, rust.is_good()),
        (Some(code), good),
        "Python: {python}Rust: {rust}"
    );
    assert!(python.contains(text), "Python: {python}, expected {text}");
    assert!(
        rust.to_string().contains(text),
        "Rust: {rust}, expected {text}"
    );
}

fn edit(text: &str, change: impl FnOnce(&mut Vec<String>)) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    change(&mut lines);
    lines.join("\n") + "\n"
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Python")]
fn good_export_is_accepted_by_both_verifiers() {
    let text = export();
    check(&text, None, Ok("120 records"));
    check(&text, Some(head_of(RECORDS)), Ok("120 records"));
    check(&text, Some(head_of(70)), Ok("120 records"));
    let from_windows = format!("{text}\n").replace('\n', "\r\n");
    check(&from_windows, Some(head_of(RECORDS)), Ok("120 records"));
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Python")]
fn manipulated_record_is_named_by_both_verifiers() {
    let text = export();
    check(
        &edit(&text, |lines| lines[41] = lines[41].replacen("h", "i", 30)),
        None,
        Err("record 41 "),
    );
    check(
        &edit(&text, |lines| {
            lines[41] = lines[41].replace("\"n\":41", "\"n\":14")
        }),
        None,
        Err("record 41 was changed"),
    );

    check(
        &edit(&text, |lines| drop(lines.remove(41))),
        None,
        Err("record 41 was dropped"),
    );
    check(
        &edit(&text, |lines| drop(lines.remove(1))),
        None,
        Err("record 1 was dropped"),
    );

    check(
        &edit(&text, |lines| lines.swap(41, 42)),
        None,
        Err("record 41 was re-ordered"),
    );
    check(
        &edit(&text, |lines| lines.insert(41, lines[30].clone())),
        None,
        Err("record 30 was inserted"),
    );

    let twin =
        |lines: &mut Vec<String>| lines.insert(41, lines[41].replace("\"n\":41", "\"n\":14"));
    check(&edit(&text, twin), None, Err("record 41 was inserted"));
    check(
        &edit(&text, |lines| {
            lines[41] = lines[41].replace(",\"n\"", ", \"n\"")
        }),
        None,
        Err("record 41 "),
    );

    check(
        &edit(&text, |lines| lines[41].truncate(150)),
        None,
        Err("record 41 "),
    );
    check(
        &edit(&text, |lines| {
            lines[0] = lines[0].replace("audit-1", "audit-9")
        }),
        None,
        Err("not an audit export"),
    );
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Python")]
fn missing_tail_is_only_detected_with_a_head() {
    let text = export();
    let truncated = edit(&text, |lines| lines.truncate(113));
    check(&truncated, None, Ok("112 records"));
    check(
        &truncated,
        Some(head_of(RECORDS)),
        Err("record 113 was dropped, the last 8 records are missing"),
    );
    let mut forged = head_of(100);
    forged.hash.0[9] ^= 1;
    check(&text, Some(forged), Err("record 100"));

    // The last line is incomplete.
    check(&text[..text.len() - 40], None, Err("record 120 "));
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Python")]
fn export_can_start_after_any_record() {
    let text = run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, RECORDS))
            .await
            .expect("appended");
        let mut export = store.export(head_of(100));
        let mut bytes = Vec::new();
        while let Some(block) = export.next().await.expect("a block") {
            bytes.extend_from_slice(&block);
        }
        String::from_utf8(bytes).expect("utf-8")
    });

    check(&text, Some(head_of(RECORDS)), Ok("20 records"));
    check(
        &edit(&text, |lines| drop(lines.remove(1))),
        None,
        Err("record 101 was dropped"),
    );
}

async fn text_of(store: &AuditStore) -> String {
    let mut export = store.export(ChainHead::GENESIS);
    let mut bytes = Vec::new();
    while let Some(block) = export.next().await.expect("a block") {
        bytes.extend_from_slice(&block);
    }
    String::from_utf8(bytes).expect("utf-8")
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Python")]
fn gaps_are_valid_only_with_their_record() {
    let expired = AuditGap {
        after: ChainHead::GENESIS,
        end: head_of(4),
        reason: AuditGapReason::Expired,
    };
    let lost = AuditGap {
        after: head_of(10),
        end: head_of(20),
        reason: AuditGapReason::Lost,
    };
    let body = serde_json::json!({ "audit_gap": { "gap": lost, "earlier": [expired] } });
    let bytes = to_canonical_bytes(&serde_json::json!({ "body": body })).expect("canonical");
    let head = lost.end.extend(&bytes);
    let record = NewRecord {
        link: ChainedRecord {
            index: head.index,
            bytes,
            hash: head.hash,
        },
        keys: IndexKeys::default(),
    };

    let text = run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, 10))
            .await
            .expect("appended");
        assert_eq!(store.add_gap(expired).await, Ok(head_of(10)));
        assert_eq!(store.add_gap(lost).await, Ok(lost.end));
        assert!(matches!(
            store.verify().await,
            Ok(ChainCheck::Broken { .. })
        ));
        check(&text_of(&store).await, None, Err("record 1 was dropped"));

        store.append(vec![record]).await.expect("appended");
        store.checkpoint().await.expect("synced");
        // The store opens before and after the expired records are deleted.
        for left in [4, 0] {
            let opened = store.reopen(head).await.expect("opened");
            assert_eq!(opened.condition, StoreCondition::Intact);
            assert_eq!(store.verify().await, Ok(ChainCheck::Intact(head)));
            let page = store
                .find(AuditQuery::newest_first(RecordFilter::All, 100))
                .await;
            assert_eq!(page.expect("found").links.len(), 7);
            assert_eq!(store.sweep().await, Ok(left));
        }

        let text = text_of(&store).await;
        let copy = dir.path().join("copy");
        assert!(verify_folder(dir.path(), &copy, None).is_err(), "in use");
        store.close().await.expect("closed");
        // sled releases its lock a moment later.
        File::open(dir.path().join("store/db"))
            .and_then(|file| file.lock_shared())
            .expect("locked");
        assert!(
            verify_folder(dir.path(), &copy, Some(head))
                .expect("read")
                .is_good()
        );

        let copy = dir.path().join("second-copy");
        let lines = export_folder(dir.path(), &copy, head_of(7).index).expect("read");
        let part = verify_export(lines, Some(head)).expect("read").to_string();
        assert!(part.contains("starts at record 7; records 11"), "{part}");
        text
    });

    check(&text, None, Ok("records 11 to 20 were lost"));
    check(&text, Some(lost.end), Err("record 20 is not in this log"));
    check(
        &text,
        Some(head_of(15)),
        Err("record 15 is not in this log"),
    );
    check(
        &text.replacen("\"lost\"", "\"expired\"", 1),
        None,
        Err("record 11 was dropped"),
    );
    check(
        &edit(&text, |lines| drop(lines.remove(7))),
        None,
        Err("the gap there follows another record"),
    );
}

#[test]
fn part_that_only_continues_from_the_head_is_refused() {
    let header = ExportHeader {
        ends_early: true,
        ..ExportHeader::new("c", head_of(4))
    };
    let forged = head_of(4).extend(b"{}");
    let record = ChainedRecord {
        index: forged.index,
        bytes: b"{}".to_vec(),
        hash: forged.hash,
    };
    let lines = [header.to_line().expect("canonical"), to_line(&record)];
    let text = String::from_utf8(lines.join(&b'\n')).expect("utf-8");

    check(&text, None, Ok("starts at record 5 and ends at record 5"));
    check(&text, Some(head_of(4)), Err("record 4 is not in this log"));
}
