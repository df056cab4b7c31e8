//! Searches a real store with the arguments of the command line.

use tempfile::TempDir;
use tokio::sync::watch;

use super::*;
use crate::command_language::arguments::read_request;
use crate::node::services::history::new_record;
use crate::node::test_parts::{cluster, record, store};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{NodeId, Person, RequestId};
use tanist_model::fixture::{PLAN, history};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::request::RequestBody;
use tanist_platform::clock;
use tanist_text::render::audit::audit_list::csv_rows;
use tanist_text::render::{self, Style};

const DAY_MS: u64 = 86_400_000;

/// Tuesday, 2026-11-24. The records of the fixture are from the Sunday before.
const NOW_MS: u64 = 20_781 * DAY_MS;

async fn reader_of(records: impl IntoIterator<Item = AuditRecord>) -> (HistoryReader, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let mut head = ChainHead::GENESIS;
    let (store, _) = store(folder.path(), 1, head).await;

    let mut batch = Vec::new();
    for record in records {
        let bytes = to_canonical_bytes(&record).unwrap();
        head = head.extend(&bytes);
        batch.push(new_record(head, bytes, &record));
        if batch.len() == 1000 {
            store.append(std::mem::take(&mut batch)).await.unwrap();
        }
    }
    store.append(batch).await.unwrap();

    let heads = watch::channel(BTreeMap::new()).1;
    (
        HistoryReader::new(NodeId(1), Vec::new(), cluster(), store, heads),
        folder,
    )
}

fn approval() -> Body {
    Body::Approved {
        plan: PLAN,
        by: Person("alice".to_owned()),
        reason: Some("OPS-7".parse().unwrap()),
        request: RequestId(1),
    }
}

/// Returns the fixture, with an approval as record 6.
fn approved_failover() -> Vec<AuditRecord> {
    let mut records: Vec<AuditRecord> = history().into_iter().map(|(_, record)| record).collect();
    records[5].body = approval();
    records
}

async fn list(reader: &HistoryReader, options: &str) -> RecordList {
    let request = read_request(&format!("tanist audit list {options}")).unwrap();
    let json = serde_json::to_string(&request).unwrap();
    let RequestBody::AuditList(search) = serde_json::from_str(&json).unwrap() else {
        panic!("{json}")
    };
    reader.search(&search, NOW_MS).await.unwrap()
}

fn numbers(list: &RecordList) -> Vec<u64> {
    list.entries.iter().map(|entry| entry.index.0).collect()
}

#[tokio::test]
async fn each_filter_finds_its_records() {
    let (reader, _folder) = reader_of(approved_failover()).await;
    for (options, expected) in [
        ("--on sunday", vec![1, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 14]),
        ("--since 7d --all", (1..=14).collect()),
        ("--on yesterday", vec![]),
        ("--until 2026-11-22T04:11:00+01:00", vec![1, 3]),
        ("--person Olga", vec![9, 14]),
        ("--broker b1", vec![4, 5, 6, 7, 8]),
        ("--topic orders --kind approved", vec![6]),
        ("--topic payments", vec![]),
        ("--incident inc-10 --last 2", vec![11, 13]),
        ("--kind trio-leader-elected", vec![2]),
        ("--text ops-7", vec![6]),
        ("--text became --to 3", vec![2]),
    ] {
        assert_eq!(
            numbers(&list(&reader, options).await),
            expected,
            "{options}"
        );
    }

    assert_eq!(list(&reader, "").await.hidden, 2);
    let mistyped = list(&reader, "--kind approval").await;
    assert!(mistyped.other_kinds.contains(&"approved".to_owned()));
}

#[tokio::test]
async fn continued_search_loses_nothing_if_the_clock_jumped() {
    let times = [5, DAY_MS, 9, 0, DAY_MS - 1, 2 * DAY_MS, 1];
    let (reader, _folder) = reader_of(times.map(|ms| record(ms, approval()))).await;
    for direction in ["", "--from 1"] {
        let mut part = list(&reader, &format!("--on 1970-01-01 --last 2 {direction}")).await;
        let mut found = numbers(&part);
        while let Some(next) = part.next.take() {
            part = reader.search(&next, NOW_MS).await.unwrap();
            found.extend(numbers(&part));
        }

        found.sort_unstable();
        assert_eq!(found, [1, 3, 4, 5, 7], "{direction}");
    }
}

#[tokio::test]
async fn why_report_and_csv_name_who_approved() {
    let (reader, _folder) = reader_of(approved_failover()).await;
    let why = read_request("tanist why inc-4").unwrap();
    let why = reader
        .answer(&why, None, DEFAULT_SESSION_TIMEOUT, NOW_MS)
        .await;
    let period = Period::between(None, "2026-11-22T03:25".parse().ok(), NOW_MS);
    let report = reader
        .incidents(period, 10, NOW_MS, DEFAULT_SESSION_TIMEOUT)
        .await
        .unwrap();
    for answer in [why, report] {
        let text = render::answer(&answer, Style::plain(400));
        assert!(
            text.contains("alice approved Tanist's plan: \"OPS-7\""),
            "{text}"
        );
        assert!(!text.contains("inc-10"), "{text}");
    }

    let csv = csv_rows(&list(&reader, "--person alice").await.entries);
    let start = r#""6","2026-11-22T03:12:07.300Z","inc-4","alice","approved","alice approved"#;
    assert!(csv.starts_with(start), "{csv}");
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn one_day_of_a_million_records_needs_one_request() {
    let records = (0..1_000_000_u64).map(|number| {
        let body = if number.is_multiple_of(10) {
            approval()
        } else {
            Body::TrioLeaderElected
        };
        record(number * DAY_MS / 1000, body)
    });
    let (reader, _folder) = reader_of(records).await;

    let began = clock::now();
    let day = list(&reader, "--on 1971-06-01 --last 200").await;
    let took = clock::now().duration_since(began);

    println!("one day (1,000 records) of 1,000,000 was listed in {took:?}");
    // Without the index of times, the search would stop at `SEARCHED_PAGES_MAX`, far from this day.
    assert_eq!((day.entries.len(), day.hidden, day.next), (100, 900, None));
}
