//! Tests requests about the audit log, with a real Raft log and a real store.

use std::sync::Arc;

use super::*;
use crate::adapters::consensus::{Checkpoint, RaftConsensus};
use crate::command_language::exit::ExitStatus;
use crate::node::test_parts::{
    chained, cluster, links, record, start_consensus, start_consensus_from, store,
};
use tanist_consensus::RecoveredState;

use tanist_model::audit::gap::{AuditGap, AuditGapReason};

use tanist_model::answer::incident::IncidentsView;
use tanist_model::answer::status::{IncidentState, IncidentView, PlanState};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::audit::write_outage::{WriteOutage, WriteStop};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::ids::{IncidentId, Person, RaftIndex, RequestId};
use tanist_model::basics::input::DigestPrefix;
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::fixture::PLAN;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_store::audit::{ExportFile, Identity};
use tanist_text::render::Style;

const ME: NodeId = NodeId(1);

/// A node that answers requests about its audit log. The other two nodes send nothing.
struct TestNode {
    _folder: tempfile::TempDir,
    reader: Arc<HistoryReader>,
    consensus_handle: ConsensusHandle,
    heads: watch::Sender<BTreeMap<NodeId, ChainHead>>,
    head: ChainHead,
    _consensus: RaftConsensus,
}

impl TestNode {
    async fn with(records: &[AuditRecord]) -> Self {
        Self::with_links(records, BTreeMap::new()).await
    }

    async fn with_links(records: &[AuditRecord], addresses: BTreeMap<NodeId, String>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let started = start_consensus(folder.path(), ME.0, 3, links(ME.0, addresses).await);
        let (store, _created) = store(folder.path(), ME.0, ChainHead::GENESIS).await;
        let head = store.append(chained(records)).await.unwrap();
        let (heads, heads_receiver) = watch::channel(BTreeMap::from([(ME, head)]));
        let reader = HistoryReader::new(
            ME,
            vec![NodeId(2), NodeId(3)],
            cluster(),
            store,
            heads_receiver,
        );

        let reader = HistoryReader {
            consensus: Some(started.handle.clone()),
            ..reader
        };
        let reader = Arc::new(reader);
        Self {
            _folder: folder,
            reader,
            consensus_handle: started.handle,
            heads,
            head,
            _consensus: started.consensus,
        }
    }

    /// Returns what the command line would print. The answer reaches it as JSON.
    async fn ask(&self, body: RequestBody) -> (ExitStatus, String) {
        let answer = self
            .reader
            .answer(&body, None, DEFAULT_SESSION_TIMEOUT, 0)
            .await;
        let answer = serde_json::from_str(&serde_json::to_string(&answer).unwrap()).unwrap();
        (
            ExitStatus::of_answer(&answer),
            tanist_text::render::answer(&answer, Style::plain(200)),
        )
    }

    fn set_head(&self, node: NodeId, head: ChainHead) {
        self.heads.send_modify(|heads| {
            heads.insert(node, head);
        });
    }

    async fn verification_fails(&self, reason: &str) {
        let (status, text) = self.ask(RequestBody::AuditVerify { head: None }).await;
        assert_eq!(status, ExitStatus::No, "{text}");
        assert!(
            text.contains("the audit log of n1 is DAMAGED (1 fault)") && text.contains(reason),
            "{text}"
        );
    }
}

fn five_records() -> Vec<AuditRecord> {
    (0..5).map(|n| record(n, Body::TrioLeaderElected)).collect()
}

/// Returns the head after `records` further records.
fn beyond(head: ChainHead, records: u8) -> ChainHead {
    (0..records).fold(head, |head, n| head.extend(&[n]))
}

#[tokio::test]
async fn node_that_awaits_admission_is_not_called_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let empty = RecoveredState::awaiting_admission();
    let links = links(ME.0, BTreeMap::new()).await;
    let started = start_consensus_from(&empty, folder.path(), ME.0, 3, links);
    let (store, _created) = store(folder.path(), ME.0, ChainHead::GENESIS).await;
    let heads = BTreeMap::from([(NodeId(2), beyond(ChainHead::GENESIS, 5))]);
    let (_sender, heads) = watch::channel(heads);
    let mut reader = HistoryReader::new(ME, vec![NodeId(2)], cluster(), store, heads);
    reader.consensus = Some(started.handle.clone());

    let answer = reader.verify(None).await.unwrap();
    assert!(matches!(
        answer,
        OperatorResponse::Refused(RequestRefusal::NotAdmitted)
    ));
}

#[tokio::test]
async fn verification_names_the_nodes_that_were_not_compared() {
    let node = TestNode::with(&five_records()).await;
    node.set_head(NodeId(3), node.head);
    node.consensus_handle.set_checkpoint(Checkpoint {
        raft_index: RaftIndex(9),
        head: node.head,
    });
    let (status, text) = node.ask(RequestBody::AuditVerify { head: None }).await;
    assert_eq!(status, ExitStatus::Yes, "{text}");
    let short = node.head.hash.short();

    for part in [
        "the audit log of n1 is complete and unchanged (5 records)\n".to_owned(),
        format!("the last checkpoint on disk: record 5, hash {short}\n"),
        format!("the records that Raft has committed: record 5, hash {short}\n"),
        "n2: NOT compared, because it is unreachable or its audit log is closed\n".to_owned(),
        format!("n3: record 5, hash {short}\n"),
    ] {
        assert!(text.contains(&part), "{part:?} is not in\n{text}");
    }
}

#[tokio::test]
async fn history_shorter_than_checkpoint_fails_verification() {
    let node = TestNode::with(&five_records()).await;
    node.consensus_handle.set_checkpoint(Checkpoint {
        raft_index: RaftIndex(9),
        head: beyond(node.head, 2),
    });
    node.verification_fails(
        "record 5 is the last one here, but 7 according to the last checkpoint on disk",
    )
    .await;
}

#[tokio::test]
async fn history_without_committed_record_fails_verification() {
    let node = TestNode::with(&five_records()).await;
    node.set_head(ME, beyond(node.head, 1));
    node.verification_fails(
        "record 5 is the last one here, but 6 according to the records that Raft has committed",
    )
    .await;
}

#[tokio::test]
async fn history_shorter_than_on_other_node_fails_verification() {
    let node = TestNode::with(&five_records()).await;
    node.set_head(NodeId(2), beyond(node.head, 3));
    node.verification_fails("record 5 is the last one here, but 8 according to n2")
        .await;
}

#[tokio::test]
async fn history_that_differs_from_other_node_fails_verification() {
    let node = TestNode::with(&five_records()).await;
    node.set_head(NodeId(3), beyond(ChainHead::GENESIS, 4));
    node.verification_fails("record 4 differs from n3").await;
}

#[tokio::test]
async fn given_head_must_be_in_the_history() {
    let node = TestNode::with(&five_records()).await;
    for (head, expected) in [
        (node.head, ExitStatus::Yes),
        (beyond(ChainHead::GENESIS, 4), ExitStatus::No),
    ] {
        let (status, text) = node
            .ask(RequestBody::AuditVerify { head: Some(head) })
            .await;
        assert_eq!(status, expected, "{text}");
    }
}

#[tokio::test]
async fn unstored_records_fail_the_export_and_get_a_notice() {
    let node = TestNode::with(&five_records()).await;
    let export = |from| RequestBody::AuditExport {
        from: RecordIndex(from),
        with_header: true,
    };
    let (_, text) = node.ask(export(3)).await;
    let lines = text.lines().map(|line| Ok(line.as_bytes().to_vec()));
    let check = tanist_model::audit::export::verify_export(lines, Some(node.head)).unwrap();
    assert!(
        check.to_string().starts_with("intact: 3 records"),
        "{check}"
    );
    assert!(check.to_string().ends_with("starts at record 3"), "{check}");

    node.set_head(ME, beyond(node.head, 1));
    assert_eq!(node.ask(export(6)).await.0, ExitStatus::No);

    let missing = node.reader.missing_audit_records().await.unwrap();
    let answer = node
        .reader
        .show(RecordIndex(1))
        .await
        .unwrap()
        .with_notice(missing);
    let text = tanist_text::render::answer(&answer, Style::plain(200));
    assert!(text.starts_with("This node has not stored the records from 6 on"));
    let json = tanist_text::render::answer::json::answer(&answer).unwrap();
    assert!(json.contains(r#""kind":"record""#) && json.contains(r#""unstored_from":6"#));
}

#[test]
fn changed_and_missing_records_are_distinguished() {
    use tanist_model::basics::chain::{ChainCheck, verify as chain};
    let links = || {
        chained(&five_records())
            .into_iter()
            .map(|append| append.link)
            .collect::<Vec<_>>()
    };
    let fault = |links: Vec<ChainedRecord>| match chain(ChainHead::GENESIS, links) {
        ChainCheck::Intact(_) => None,
        ChainCheck::Broken { at, tampering } => Some(verify::chain_fault(at, tampering)),
    };

    let mut changed = links();
    changed[2].bytes = b"{}".to_vec();
    let mut dropped = links();
    dropped.remove(2);
    assert_eq!(fault(links()), None);
    assert_eq!(
        fault(changed),
        Some(tanist_model::answer::verification::ChainFault::Broken {
            index: RecordIndex(3)
        })
    );

    assert_eq!(
        fault(dropped),
        Some(tanist_model::answer::verification::ChainFault::Missing {
            index: RecordIndex(3)
        })
    );
}

#[tokio::test]
async fn unknown_record_is_reported_with_last_index() {
    let node = TestNode::with(&five_records()).await;
    let (status, text) = node
        .ask(RequestBody::AuditShow {
            index: RecordIndex(9),
        })
        .await;
    assert_eq!(
        (status, text.as_str()),
        (ExitStatus::No, "no record 9: the last record is 5\n")
    );
}

/// Returns records without relevant content, one per second.
fn filler(from_ms: u64, records: u64) -> Vec<AuditRecord> {
    (0..records)
        .map(|n| record(from_ms + 1000 * n, Body::TrioLeaderElected))
        .collect()
}

/// A decision with a plan for partition `orders-7` in inc-2.
fn decision(wall_ms: u64, verdict: DecidedAction) -> AuditRecord {
    let (index, mut record) = tanist_model::fixture::history().swap_remove(4);
    assert_eq!(index, RecordIndex(5));
    let Body::Decided(decision) = &mut record.body else {
        panic!("{record:?}")
    };
    if let DecidedAction::DoNothing(Inaction::Held(objections)) = &verdict {
        decision.ruling = Some(GuardRuling::Held(objections.clone()));
    }

    decision.verdict = verdict;
    AuditRecord {
        wall_ms,
        incident: Some(IncidentId(2)),
        ..record
    }
}

fn held() -> DecidedAction {
    DecidedAction::DoNothing(Inaction::Held(vec![Objection::Paused]))
}

fn incident(last: IncidentState) -> IncidentView {
    IncidentView {
        id: IncidentId(2),
        kind: tanist_model::failover::finding_kind::FindingKind::BrokerCrashed,
        broker: tanist_model::basics::ids::BrokerId(1),
        open_for: Duration::ZERO,
        state: Some(last),
        failed_over: false,
        seems_recovered: false,
        failback: None,
        lost_replicas: 0,
        open_requests: Vec::new(),
    }
}

#[tokio::test]
async fn plan_list_shows_the_guards_ruling_in_observe_mode() {
    let node = TestNode::with(&[
        record(0, Body::TrioLeaderElected),
        decision(1, DecidedAction::WouldAct),
    ])
    .await;
    let plans = node
        .reader
        .plans(Vec::new(), &[incident(IncidentState::WouldAct(PLAN))])
        .await
        .unwrap();

    assert_eq!(plans.len(), 1);
    let plan = &plans[0];
    assert_eq!(
        (plan.digest, plan.decision_record, &plan.state),
        (PLAN, RecordIndex(2), &PlanState::WouldAct)
    );
    assert_eq!(plan.ruling, Some(GuardRuling::Allowed));
    assert!(plan.topics.values().any(|name| name == "orders"));
}

#[tokio::test]
async fn plan_list_shows_why_the_guard_stopped_a_plan() {
    let node = TestNode::with(&[record(0, Body::TrioLeaderElected), decision(1, held())]).await;
    let last = IncidentState::NoAction(Inaction::Held(vec![Objection::Paused]));
    let plans = node
        .reader
        .plans(Vec::new(), &[incident(last)])
        .await
        .unwrap();
    assert_eq!(plans.len(), 1);
    assert_eq!(
        (&plans[0].state, &plans[0].ruling),
        (
            &PlanState::Held,
            &Some(GuardRuling::Held(vec![Objection::Paused]))
        )
    );
}

#[tokio::test]
async fn plan_that_ran_is_not_stopped_by_a_later_objection() {
    let act = DecidedAction::Act {
        valid_for: Duration::from_secs(1),
        cool_down_until: tanist_model::basics::time::LogTime(0),
    };
    let node = TestNode::with(&[record(0, Body::TrioLeaderElected), decision(1, act)]).await;
    let last = IncidentState::NoAction(Inaction::Held(vec![Objection::Paused]));
    let plans = node
        .reader
        .plans(Vec::new(), &[incident(last)])
        .await
        .unwrap();
    assert!(plans.is_empty(), "{plans:?}");
}

#[tokio::test]
async fn finished_plan_is_found_by_digest() {
    let mut records = vec![
        record(0, Body::TrioLeaderElected),
        decision(1, DecidedAction::WouldAct),
    ];
    records.extend(filler(1000, 1200));
    let node = TestNode::with(&records).await;
    let show = |digest: &str| {
        let digest = digest.parse().unwrap();
        async move { node.reader.plan(Vec::new(), &digest).await.unwrap() }
    };

    let answer = show("5e5e5e").await;
    let OperatorResponse::Plan(view) = answer else {
        panic!("{answer:?}")
    };

    assert_eq!((view.digest, &view.state), (PLAN, &PlanState::Finished));
}

#[tokio::test]
async fn partition_is_found_by_name_in_old_records() {
    let mut records = vec![
        record(0, Body::TrioLeaderElected),
        decision(1, DecidedAction::WouldAct),
    ];
    records.extend(filler(1000, 1200));
    let node = TestNode::with(&records).await;
    let (status, text) = node
        .ask(RequestBody::Why {
            question: "orders-7".parse().unwrap(),
        })
        .await;

    assert_eq!(status, ExitStatus::Yes, "{text}");
    assert!(
        text.starts_with("b2 was chosen as leader of orders-7 in inc-2 at "),
        "{text}"
    );
    assert!(text.contains(" UTC, but "), "{text}");
}

#[tokio::test]
async fn question_about_old_time_shows_state_at_that_time() {
    // Tanist is paused an hour before 1970-01-02 00:00. More records follow than one query reads.
    let day = 86_400_000;
    let paused = Body::Paused {
        by: Person("olga".to_owned()),
        reason: "a drill".to_owned(),
        request: RequestId(1),
    };
    let mut records = vec![record(day - 3_600_000, paused)];
    records.extend(filler(day - 3_000_000, 2500));
    records.extend(filler(day + 3_600_000, 1500));
    let node = TestNode::with(&records).await;
    let (_, text) = node
        .ask(RequestBody::Why {
            question: "1970-01-02T00:00".parse().unwrap(),
        })
        .await;

    assert!(text.contains("olga had paused Tanist since"), "{text}");
    assert!(text.contains("UTC, no incident was open"), "{text}");
    assert!(text.contains("Tanist recorded nothing"), "{text}");
    assert!(
        text.contains("after record 2501, Tanist wrote nothing for"),
        "{text}"
    );
}

#[test]
fn node_replacement_is_reported_at_every_stage() {
    let ids = |ids: &[u64]| -> BTreeSet<NodeId> { ids.iter().copied().map(NodeId).collect() };
    let problems = |voters: &[u64], learners: &[u64]| {
        let members = Members {
            voters: ids(voters),
            learners: ids(learners),
            ..Members::default()
        };
        membership_problems(&members, &ids(&[1, 2, 4]))
    };

    assert_eq!(problems(&[1, 2, 4], &[]), Vec::<String>::new());
    assert!(
        matches!(&problems(&[], &[])[..], [alone] if alone.contains("have not admitted this node"))
    );
    let before = problems(&[1, 2, 3], &[]);
    assert!(matches!(
        &before[..],
        [new, old] if new.contains("is not a member") && old.contains("still votes")
    ));
    let during = problems(&[1, 2, 3], &[4]);
    assert!(matches!(
        &during[..],
        [new, old] if new.contains("is a learner") && old.contains("still votes")
    ));
}

const HOUR_MS: u64 = 3_600_000;

/// Returns a node with six records, of which record N was written at N o'clock. Record 1 has
/// expired, record 2 is a pause, and record 4 is lost.
async fn node_with_gaps() -> TestNode {
    let mut records: Vec<AuditRecord> = (1..=6)
        .map(|hour| record(hour * HOUR_MS, Body::TrioLeaderElected))
        .collect();
    records[1].body = Body::Paused {
        by: Person("olga".to_owned()),
        reason: "a drill".to_owned(),
        request: RequestId(1),
    };
    let heads: Vec<ChainHead> = chained(&records)
        .iter()
        .map(|new| new.link.head())
        .collect();

    let node = TestNode::with(&records).await;
    for (after, end, reason) in [
        (ChainHead::GENESIS, heads[0], AuditGapReason::Expired),
        (heads[2], heads[3], AuditGapReason::Lost),
    ] {
        let gap = AuditGap { after, end, reason };
        node.reader.store.add_gap(gap).await.unwrap();
    }
    node
}

#[tokio::test]
async fn why_claims_nothing_that_a_gap_can_hide() {
    let node = node_with_gaps().await;
    for (time, said, not_said) in [
        ("01:00", "before 1970-01-01 02:00:00 UTC", "no record is"),
        ("02:30", "olga had paused", "no incident was open"),
        ("04:00", "03:00:00 to 1970-01-01 05:00:00", "nothing"),
        ("05:30", "records before 5 were not read", "olga"),
    ] {
        let question = format!("1970-01-01T{time}").parse().unwrap();
        let (_, text) = node.ask(RequestBody::Why { question }).await;
        assert!(text.contains(said), "{time}: {text}");
        assert!(!text.contains(not_said), "{time}: {text}");
    }
}

#[tokio::test]
async fn clock_that_was_set_back_hides_no_earlier_incident() {
    let (_, opening) = tanist_model::fixture::history()
        .into_iter()
        .find(|(_, record)| matches!(record.body, Body::IncidentOpened(_)))
        .unwrap();
    let records = [(1, 5), (2, 3)].map(|(id, hour)| AuditRecord {
        wall_ms: hour * HOUR_MS,
        incident: Some(IncidentId(id)),
        ..opening.clone()
    });
    let node = TestNode::with(&records).await;

    let period = Period {
        from_ms: 4 * HOUR_MS,
        to_ms: None,
    };
    let answer = node
        .reader
        .incidents(period, 10, 6 * HOUR_MS, DEFAULT_SESSION_TIMEOUT)
        .await
        .unwrap();
    let OperatorResponse::Incidents(view) = answer else {
        panic!("{answer:?}")
    };
    assert_eq!(view.incidents.len(), 1);
}

#[tokio::test]
async fn report_names_the_gaps_in_its_period() {
    let node = node_with_gaps().await;
    for (hour, gaps) in [(0, 2), (4, 1), (6, 0)] {
        let period = Period {
            from_ms: hour * HOUR_MS,
            to_ms: None,
        };
        let answer = node
            .reader
            .incidents(period, 10, 7 * HOUR_MS, DEFAULT_SESSION_TIMEOUT)
            .await
            .unwrap();
        let OperatorResponse::Incidents(view) = answer else {
            panic!("{answer:?}")
        };
        let text = tanist_text::render::totals(&view);
        assert_eq!(text.matches("is not known").count(), gaps, "{text}");
    }
}

#[tokio::test]
async fn empty_node_refuses_to_export_what_the_others_have() {
    let node = TestNode::with(&[]).await;
    node.set_head(NodeId(2), beyond(ChainHead::GENESIS, 3));
    assert_eq!(
        node.reader.export(RecordIndex(1), true).await.unwrap(),
        OperatorResponse::Refused(RequestRefusal::AuditRebuilding)
    );
}

#[tokio::test]
async fn last_report_of_a_killed_node_confirms_nothing() {
    let closed = BTreeMap::from([(NodeId(2), "127.0.0.1:1".to_owned())]);
    let node = TestNode::with_links(&five_records(), closed).await;
    node.set_head(NodeId(2), node.head);
    let (_, text) = node.ask(RequestBody::AuditVerify { head: None }).await;
    assert!(text.contains("n2: NOT compared"), "{text}");
}

/// The backup ends at 01:00 on 1 January, and is restored at 01:00 on 3 January.
async fn restored_node() -> TestNode {
    let recovery = Body::TrioRecovered {
        by: Person("olga".to_owned()),
        backup: Some(tanist_model::basics::chain::sha256(b"backup")),
    };
    let mut records = vec![
        record(HOUR_MS, Body::TrioLeaderElected),
        record(49 * HOUR_MS, recovery),
    ];
    // The recovery is not among the recent records.
    records.extend((0..510).map(|n| record(50 * HOUR_MS + n, Body::TrioLeaderElected)));
    records.push(record(53 * HOUR_MS, Body::TrioLeaderElected));
    TestNode::with(&records).await
}

#[tokio::test]
async fn time_before_a_recovery_is_unknown_and_a_pause_follows() {
    let node = restored_node().await;
    let lost = "from 1970-01-01 01:00:00 to 1970-01-03 01:00:00 UTC is not known";
    for (time, said) in [("02T12:00", lost), ("03T04:00", "when olga recovered it")] {
        let question = format!("1970-01-{time}").parse().unwrap();
        let (_, text) = node.ask(RequestBody::Why { question }).await;
        assert!(text.contains(said), "{time}: {text}");
    }

    let now_ms = 100 * HOUR_MS;
    for (day, is_lost) in [("1970-01-02", true), ("1970-01-04", false)] {
        let search = AuditSearch {
            on: Some(day.parse().unwrap()),
            ..AuditSearch::default()
        };
        let list = node.reader.search(&search, now_ms).await.unwrap();
        let csv = tanist_text::render::audit::audit_list::csv_page(&list);
        assert_eq!(csv.contains(lost), is_lost, "{csv}");

        let report = node
            .reader
            .incidents(list.period.unwrap(), 10, now_ms, DEFAULT_SESSION_TIMEOUT)
            .await
            .unwrap();
        for answer in [report, OperatorResponse::Records(Box::new(list))] {
            let text = tanist_text::render::answer(&answer, Style::plain(200));
            assert_eq!(text.contains(lost), is_lost, "{text}");
        }
    }
}

#[tokio::test]
async fn unreadable_audit_log_does_not_hide_active_plans() {
    let node = TestNode::with(&[
        record(0, Body::TrioLeaderElected),
        decision(1, DecidedAction::WouldAct),
    ])
    .await;
    let incidents = [incident(IncidentState::WouldAct(PLAN))];
    let active = node.reader.plans(Vec::new(), &incidents).await.unwrap();
    node.reader.store.clone().close().await.unwrap();

    let prefix: DigestPrefix = PLAN.short().parse().unwrap();
    for wanted in [None, Some(&prefix)] {
        let answer = node
            .reader
            .answer_about_plans(active.clone(), &[], wanted)
            .await;
        let text = tanist_text::render::answer(&answer, Style::plain(200));
        assert!(text.contains("cannot read its audit log"), "{text}");
        assert!(text.contains(&PLAN.short()), "{text}");
    }
}

async fn report(reader: &HistoryReader, limit: u32) -> IncidentsView {
    let all = Period {
        from_ms: 0,
        to_ms: None,
    };
    let now_ms = 1_000_000 * HOUR_MS;
    let answer = reader.incidents(all, limit, now_ms, DEFAULT_SESSION_TIMEOUT);
    match answer.await.unwrap() {
        OperatorResponse::Incidents(view) => *view,
        other => panic!("{other:?}"),
    }
}

fn sample_history() -> Vec<AuditRecord> {
    let history = tanist_model::fixture::history().into_iter();
    history.map(|(_, record)| record).collect()
}

#[tokio::test]
async fn report_sums_outages_before_many_other_records() {
    let outage = Body::WriteOutage(WriteOutage {
        lasted: Duration::from_millis(580),
        ended_ago: Some(Duration::ZERO),
        ..WriteOutage::default()
    });
    let mut records = vec![record(HOUR_MS, outage.clone())];
    records.extend((0..20_100).map(|n| record(2 * HOUR_MS + n, Body::TrioLeaderElected)));
    records.push(record(3 * HOUR_MS, outage));

    let node = TestNode::with(&[]).await;
    for batch in chained(&records).chunks(1000) {
        node.reader.store.append(batch.to_vec()).await.unwrap();
    }
    let total = WriteStop::Lasted(Duration::from_millis(1160));
    assert_eq!(report(&node.reader, 10).await.writes, Some(total));
}

#[tokio::test]
async fn report_counts_each_failure_of_a_long_incident() {
    let opening = sample_history().remove(3);
    let Body::IncidentOpened(finding) = opening.body.clone() else {
        panic!("{opening:?}")
    };
    let of_incident = |n: u64, body| AuditRecord {
        incident: Some(IncidentId(1)),
        ..record(HOUR_MS + n * 1000, body)
    };
    let mut records = vec![of_incident(0, opening.body)];
    records.extend((1..300).map(|n| of_incident(n, Body::FailedAgain(finding.clone()))));

    let node = TestNode::with(&records).await;
    assert_eq!(report(&node.reader, 1000).await.incidents.len(), 300);
}

#[tokio::test]
async fn totals_cover_the_incidents_that_are_not_listed() {
    let node = TestNode::with(&sample_history()).await;
    let whole = report(&node.reader, 10).await;
    let short = report(&node.reader, 1).await;

    assert_eq!((whole.incidents.len(), short.incidents.len()), (2, 1));
    assert!(short.has_more && short.totals.failures > 0);
    assert_eq!(short.totals, whole.totals);
    assert_eq!(
        tanist_text::render::totals(&short),
        tanist_text::render::totals(&whole)
    );
}

#[tokio::test]
async fn times_that_tanist_has_not_watched_are_named() {
    let lasted = Some(Duration::from_secs(90));
    let node = TestNode::with(&[
        record(HOUR_MS, Body::TrioLeaderElected),
        record(3 * HOUR_MS, Body::Unwatched { lasted: None }),
        record(5 * HOUR_MS, Body::Unwatched { lasted }),
    ])
    .await;

    // The third time still lasts, because the test node has no majority.
    let text = tanist_text::render::totals(&report(&node.reader, 10).await);
    expect_test::expect!["Tanist was down or had no majority 3 times, for up to 41666 d 13 h in total, most recently between 1970-01-01 05:00:00 and 2084-01-29 16:00:00 UTC. It has no record of a failure that began and ended in such a time. Since 1970-01-01 01:00 UTC (the start of the audit log), as far as Tanist has watched, no leader has failed."].assert_eq(&text);

    for (time, is_named) in [("02:00", true), ("04:00", false), ("04:59", true)] {
        let question = format!("1970-01-01T{time}").parse().unwrap();
        let (_, text) = node.ask(RequestBody::Why { question }).await;
        assert_eq!(text.contains("had no majority"), is_named, "{text}");
    }
}

#[tokio::test]
async fn export_file_finds_the_same_records_as_the_store() {
    let node = TestNode::with(&sample_history()).await;
    let store = &node.reader.store;
    let mut file = tempfile::tempfile().unwrap();
    let bytes = store.export(ChainHead::GENESIS).next().await.unwrap();
    let bytes = bytes.unwrap();
    std::io::Write::write_all(&mut file, &bytes).unwrap();

    let lines = tanist_model::audit::export::read_lines_with_offsets(bytes.as_slice());
    let (export, check) = ExportFile::read(file, lines).unwrap();
    assert!(check.is_good());
    let identity = Identity {
        node: ME,
        cluster: cluster(),
    };
    let export = AuditStore::of_export(export, identity, Duration::from_secs(60));

    let from_ms = sample_history()[4].wall_ms;
    let to_ms = u64::MAX;
    let filters = [
        RecordFilter::All,
        RecordFilter::Incident(IncidentId(4)),
        RecordFilter::Broker(BrokerId(1)),
        RecordFilter::WallTime { from_ms, to_ms },
        RecordFilter::WallTimeEnds { from_ms, to_ms },
    ];
    for filter in filters {
        let part = AuditQuery {
            from: RecordIndex(5),
            to: RecordIndex(9),
            ..AuditQuery::oldest_first(filter)
        };
        for query in [AuditQuery::newest_first(filter, 2), part] {
            let found = store.find(query).await.unwrap();
            assert!(!found.links.is_empty(), "{query:?}");
            assert_eq!(export.find(query).await.unwrap(), found, "{query:?}");
        }
    }
}
