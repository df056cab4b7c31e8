//! Tests the audit store without faults: appending, finding, reopening and refusing.

use std::fs;
use std::path::PathBuf;

use tanist_model::basics::chain::{ChainCheck, ChainHead, ChainedRecord};
use tanist_model::basics::ids::{
    BrokerId, ClusterId, IncidentId, NodeId, PartitionId, RecordIndex, TopicId,
};
use tanist_model::basics::time::LogTime;
use tanist_store::audit::{
    AuditError, AuditQuery, AuditStore, OpenError, PageLimit, RecordFilter, SortOrder,
    StoreCondition,
};

use crate::audit::fixture::{after, all, files, head_of, keys, make, open, options, run};

fn links(last: u64) -> Vec<ChainedRecord> {
    after(ChainHead::GENESIS, last)
        .into_iter()
        .map(|record| record.link)
        .collect()
}

#[test]
fn appended_records_are_there_after_reopening() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, opened) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        assert_eq!(
            (opened.condition, opened.head, opened.missing_audit_records),
            (StoreCondition::Created, ChainHead::GENESIS, 0)
        );
        for last in [1, 2, 50, 200] {
            let head = store.head().await.expect("a head");
            assert_eq!(store.append(after(head, last)).await, Ok(head_of(last)));
        }

        assert_eq!(store.checkpoint().await, Ok(head_of(200)));
        assert_eq!(store.verify().await, Ok(ChainCheck::Intact(head_of(200))));
        store.close().await.expect("closed");

        let (store, opened) = open(dir.path(), head_of(150)).await.expect("opened");
        assert_eq!(
            (opened.condition, opened.head, opened.missing_audit_records),
            (StoreCondition::Intact, head_of(200), 0)
        );
        assert_eq!(all(&store).await, links(200));
        assert_eq!(
            store.get(RecordIndex(97)).await,
            Ok(Some(links(97)[96].clone()))
        );

        assert_eq!(store.get(RecordIndex(201)).await, Ok(None));
        assert_eq!(store.get(RecordIndex(0)).await, Ok(None));
    });
}

#[test]
fn large_records_are_not_written_to_unsynced_blob_files() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        make(dir.path(), 400).await;
        assert_eq!(
            files(&dir.path().join("store/blobs"), |_| true),
            Vec::<PathBuf>::new()
        );
    });
}

#[test]
fn repeated_append_is_skipped_and_wrong_one_is_refused() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, 20))
            .await
            .expect("appended");
        assert_eq!(
            store.append(after(ChainHead::GENESIS, 25)).await,
            Ok(head_of(25))
        );

        assert_eq!(
            store.append(after(head_of(30), 31)).await,
            Err(AuditError::Gap {
                head: head_of(25),
                got: RecordIndex(31)
            })
        );
        let mut wrong = after(head_of(25), 26);
        wrong[0].link.bytes.push(b' ');

        assert_eq!(
            store.append(wrong).await,
            Err(AuditError::WrongHash {
                at: RecordIndex(26)
            })
        );
        let mut other = after(head_of(9), 10);
        other[0].link.hash.0[0] ^= 1;
        assert_eq!(
            store.append(other).await,
            Err(AuditError::Conflict {
                at: RecordIndex(10)
            })
        );

        assert_eq!(all(&store).await, links(25));
    });
}

async fn find_indexes(store: &AuditStore, query: AuditQuery) -> Vec<u64> {
    store
        .find(query)
        .await
        .expect("a page")
        .links
        .iter()
        .map(|link| link.index.0)
        .collect()
}

#[test]
fn records_are_found_by_incident_broker_partition_and_time() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, 300))
            .await
            .expect("appended");
        let expected =
            |matches: &dyn Fn(u64) -> bool| (1..=300).filter(|n| matches(*n)).collect::<Vec<u64>>();
        let oldest = |filter| find_indexes(&store, AuditQuery::oldest_first(filter));
        let incident = IncidentId(7);
        assert_eq!(
            oldest(RecordFilter::Incident(incident)).await,
            expected(&|n| keys(n).incident == Some(incident))
        );

        let broker = BrokerId(2);
        assert_eq!(
            oldest(RecordFilter::Broker(broker)).await,
            expected(&|n| keys(n).brokers.contains(&broker))
        );
        let id = PartitionId {
            topic: TopicId([1; 16]),
            number: 3,
        };

        assert_eq!(
            oldest(RecordFilter::Partition(id)).await,
            expected(&|n| keys(n).partitions.contains(&id))
        );
        let unknown = PartitionId {
            topic: TopicId([2; 16]),
            number: 3,
        };
        assert_eq!(
            oldest(RecordFilter::Partition(unknown)).await,
            Vec::<u64>::new()
        );

        let from = LogTime(10_000);
        let to = LogTime(10_400);
        assert_eq!(
            oldest(RecordFilter::LogTime { from, to }).await,
            [100, 101, 102, 103, 104]
        );
        let from_ms = keys(100).wall_ms;
        let to_ms = keys(104).wall_ms;
        assert_eq!(
            oldest(RecordFilter::WallTime { from_ms, to_ms }).await,
            [100, 101, 102, 103, 104]
        );

        assert_eq!(
            oldest(RecordFilter::WallTime {
                from_ms: to_ms,
                to_ms: from_ms
            })
            .await,
            Vec::<u64>::new()
        );
        assert_eq!(
            find_indexes(&store, AuditQuery::newest_first(RecordFilter::All, 3)).await,
            [300, 299, 298]
        );

        let mut newest = expected(&|n| keys(n).brokers.contains(&broker));
        newest.reverse();
        assert_eq!(
            find_indexes(
                &store,
                AuditQuery::newest_first(RecordFilter::Broker(broker), 4)
            )
            .await,
            newest[..4]
        );
    });
}

#[test]
fn page_is_limited_and_tells_whether_there_is_more() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, 100))
            .await
            .expect("appended");
        let page = |from: u64, records_max, bytes_max| {
            store.find(AuditQuery::range(
                RecordIndex(from),
                PageLimit {
                    records_max,
                    bytes_max,
                },
            ))
        };

        let all = page(1, 1000, usize::MAX).await.expect("a page");
        assert_eq!((all.links.len(), all.more), (100, false));
        let some = page(91, 9, usize::MAX).await.expect("a page");
        assert_eq!((some.links.len(), some.more), (9, true));
        let rest = page(91, 10, usize::MAX).await.expect("a page");
        assert_eq!((rest.links.len(), rest.more), (10, false));

        // Record 97 is larger than the limit, but a page always has at least one record.
        let large = page(97, 10, 100).await.expect("a page");
        assert_eq!((large.links.len(), large.more), (1, true));
        let last = AuditQuery {
            order: SortOrder::NewestFirst,
            to: RecordIndex(50),
            ..AuditQuery::newest_first(RecordFilter::All, 2)
        };
        assert_eq!(find_indexes(&store, last).await, [50, 49]);
        assert_eq!(
            find_indexes(&store, AuditQuery::range(RecordIndex(101), PageLimit::MAX)).await,
            Vec::<u64>::new()
        );
    });
}

#[test]
fn foreign_store_is_refused_and_not_changed() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        make(dir.path(), 5).await;
        let mut other = options(dir.path());
        other.identity.node = NodeId(2);
        let error = AuditStore::open(other, ChainHead::GENESIS)
            .await
            .expect_err("another node");
        assert!(
            error
                .to_string()
                .contains("node 1 of cluster cluster-1, not of node 2 of cluster cluster-1"),
            "{error}"
        );

        let mut other = options(dir.path());
        other.identity.cluster = ClusterId("cluster-2".to_owned());
        let error = AuditStore::open(other, ChainHead::GENESIS)
            .await
            .expect_err("another cluster");
        assert!(matches!(error, OpenError::OtherOwner { .. }), "{error}");

        // The version must be checked before the head, which this store does not have.
        let line = r#"{"cluster":"cluster-1","format":2,"node":1}"#;
        let text = format!(
            "{line}\n{}\n",
            tanist_model::basics::chain::sha256(line.as_bytes())
        );
        fs::write(dir.path().join("store/identity"), text).expect("written");
        let error = open(dir.path(), head_of(9))
            .await
            .expect_err("another version");
        assert!(
            matches!(
                error,
                OpenError::OtherVersion {
                    found: 2,
                    wanted: 1,
                    ..
                }
            ),
            "{error}"
        );

        assert_eq!(fs::read_dir(dir.path()).expect("a folder").count(), 1);
    });
}

#[test]
fn store_in_use_is_refused_until_it_is_closed() {
    run(async {
        let dir = tempfile::tempdir().expect("a folder");
        let (store, _) = open(dir.path(), ChainHead::GENESIS).await.expect("opened");
        let error = open(dir.path(), ChainHead::GENESIS)
            .await
            .expect_err("in use");
        assert!(matches!(error, OpenError::Locked { .. }), "{error}");
        let other_handle = store.clone();
        store.close().await.expect("closed");
        assert_eq!(other_handle.head().await, Err(AuditError::Stopped));
        let (_store, opened) = open(dir.path(), ChainHead::GENESIS)
            .await
            .expect("free again");
        assert_eq!(opened.condition, StoreCondition::Intact);
    });
}

#[test]
fn wrong_history_is_replaced_from_another_node() {
    run(async {
        let here = tempfile::tempdir().expect("a folder");
        let there = tempfile::tempdir().expect("a folder");
        let (store, _) = open(here.path(), ChainHead::GENESIS).await.expect("opened");
        store
            .append(after(ChainHead::GENESIS, 10))
            .await
            .expect("appended");
        let expected = make(there.path(), 250).await;
        let (peer, _) = open(there.path(), expected).await.expect("opened");

        let opened = store
            .quarantine("other nodes have a different history".to_owned(), expected)
            .await
            .expect("reopened");
        assert_eq!(
            (opened.head, opened.missing_audit_records),
            (ChainHead::GENESIS, 250)
        );
        let StoreCondition::Quarantined { moved_to, why } = opened.condition else {
            panic!("not quarantined: {:?}", opened.condition)
        };

        assert_eq!(
            fs::read_to_string(moved_to.join("WHY")).expect("a reason"),
            format!("{why}\n")
        );
        while store.head().await.expect("a head") != expected {
            let next = store.head().await.expect("a head").next_index();
            let page = peer
                .find(AuditQuery::range(
                    next,
                    PageLimit {
                        records_max: 60,
                        bytes_max: 100_000,
                    },
                ))
                .await
                .expect("a page");

            let records = page
                .links
                .into_iter()
                .map(|link| tanist_store::audit::NewRecord {
                    keys: keys(link.index.0),
                    link,
                });
            store.append(records.collect()).await.expect("appended");
        }

        assert_eq!(all(&store).await, all(&peer).await);
        assert_eq!(
            store.reopen(expected).await.map(|opened| opened.condition),
            Ok(StoreCondition::Intact)
        );
        assert_eq!(all(&store).await, links(250));
    });
}
