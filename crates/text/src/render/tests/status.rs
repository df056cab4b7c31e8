//! Checks the output of `tanist status`.

use std::collections::BTreeSet;
use std::time::Duration;

use expect_test::expect;

use super::shows;
use crate::render::{Colour, Style, answer, overview};
use tanist_model::answer::impact::BrokerTrouble;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::risk::UnavailableProbe;
use tanist_model::answer::status::{
    AuditHead, BrokerView, FailbackView, FailoverObstacle, IncidentState, IncidentView, NodeView,
    ObservationView, PauseView, PlanState, PlanSummary, Quorum, StatusView,
};
use tanist_model::basics::ids::{
    ClusterId, ControllerId, Digest, IncidentId, NodeId, Rack, RecordIndex, Term,
};
use tanist_model::basics::time::LogTime;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{MetadataLagState, ProbeError, ProbeKind, Reachability};
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::MissingData;
use tanist_model::fixture::{PLAN, alert, b};
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::settings::mode::Mode;

#[test]
fn status_shows_incidents_before_tables() {
    shows(
        &OperatorResponse::Status(Box::new(status())),
        expect![[r#"
            it is unknown whether clients can use the partitions of b1; 2 of 3 brokers reachable, 1 open incident, 1 alert
              (03:32:00 UTC)

            Open incidents
              inc-4: b1 has crashed; Tanist has only recorded a plan, because the mode is observe:
                tanist plan show 5e5e5e5e5e5e (open for 1 min 1 s; details: tanist why inc-4)

            Alerts
              page: clients cannot reach the leader of 4 partitions: b3 does not respond. Tanist does not act: Tanist is
                paused. Start b3 again, or replace it.

            Plans
              5e5e5e5e5e5e for inc-4 is running (details: tanist plan show 5e5e5e5e5e5e)

            BROKER  RACK          STATE        LEADS  REPLICAS  REACHED BY
            b1      r1            unreachable  4      12        n3: no report; n1 and n2: refused for 1.40 s
            b2      r2\u{1b}[31m  active       4      12        n3: no report; n1 and n2: reachable for 1.40 s
            b3      r3            active       4      12        n2: lagging, and late for 1.40 s; n3: no report; n1:
                                                                reachable for 1.40 s

            NODE  ROLE      LAST REPORT  HEALTH SCORE         KAFKA CONTROLLER
            n1    leader    this node    0 (0 best, 8 worst)  reachable
            n2    follower  120 ms ago   5 (0 best, 8 worst)  NOT reachable
            n3    unknown   none         unknown              unknown

            cluster MkU3OEVBNTcwNTJENDM2Qg, active controller k101, mode auto, led by n1, policy 0c0c0c0c0c0c, term 7, 12
              records in the audit log

            Data that this node lacks
              the report of n3, the log end offsets of b1
        "#]],
    );
}

#[test]
fn status_says_what_happens_next_for_each_incident() {
    let check =
        |state: Option<IncidentState>, failed_over, failback: Option<u64>, expected: &str| {
            let mut view = status();
            if !expected.contains("still leads") {
                view.brokers[0].partitions_led = 0;
            }
            let stable_time = Duration::from_secs(300);
            let failback = failback.map(|left| FailbackView {
                stable_time,
                remaining: Duration::from_secs(left),
                delay: None,
            });
            view.incidents = vec![IncidentView {
                state,
                failed_over,
                failback,
                ..view.incidents.remove(0)
            }];

            let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(200));
            assert!(
                text.contains(&format!("  inc-4: {expected} (open for 1 min 1 s")),
                "{expected:?} is not in\n{text}"
            );
        };

    let no_action = |why| Some(IncidentState::NoAction(why));
    let crashed = Inaction::NothingToDo(FindingKind::BrokerCrashed);
    check(
        None,
        false,
        None,
        "b1 has crashed; Tanist has not decided yet",
    );
    let moving = "b1 has crashed; Tanist is moving the leadership of its partitions";
    check(Some(IncidentState::InFlight(PLAN)), true, None, moving);

    check(
        Some(IncidentState::PendingApproval(PLAN)),
        false,
        None,
        "b1 has crashed; a plan waits for your approval: tanist plan show 5e5e5e5e5e5e",
    );
    for leaders in [
        "other brokers lead its partitions",
        "it still leads partitions after its failover",
    ] {
        let done = IncidentState::Executed {
            plan: PLAN,
            status: OutcomeStatus::Done,
        };
        check(
            Some(done),
            true,
            None,
            &format!("b1 has crashed; {leaders}. Start b1 again"),
        );
    }

    check(
        no_action(Inaction::Held(vec![Objection::Paused])),
        false,
        None,
        "b1 has crashed; Tanist does not act: Tanist is paused",
    );
    let waits = "b1 is back; Tanist returns its leadership in 3 min 20 s, when it has been \
        healthy for 5 min";
    check(no_action(crashed), true, Some(200), waits);
    let catches_up = "b1 is back; Tanist returns its leadership as soon as it can";

    check(
        no_action(Inaction::NoPlan(NoPlan::NotStableYet)),
        true,
        Some(0),
        catches_up,
    );
}

#[test]
fn status_begins_with_a_lost_majority_and_a_pause() {
    let view = StatusView {
        trio_leader: None,
        quorum: Quorum::Lost,
        paused: Some(PauseView::ByFile { node: NodeId(1) }),
        cluster: None,
        controller: None,
        nodes: vec![],
        brokers: vec![],
        incidents: vec![],
        plans: vec![],
        alerts: vec![],
        missing: BTreeSet::new(),
        problems: vec!["Kafka responds with another cluster's id: set node.cluster".to_owned()],
        ..status()
    };

    shows(
        &OperatorResponse::Status(Box::new(view)),
        expect![[r#"
            no broker is known yet, no open incidents, no alerts (03:32:00 UTC)
            TANIST CANNOT ACT: it has no trio leader, because two of its three nodes must reach each other. Start the
              nodes that are down and check the network between them. If nodes have lost their data, see "Lost disks" in
              docs/guides/backups.md.
            PAUSED by the file PAUSE in the data directory of n1. To continue, delete this file:
              `tanist node resume --config FILE` does this.

            Problems of this node
              Kafka responds with another cluster's id: set node.cluster

            cluster unknown, active controller unknown, mode auto, policy 0c0c0c0c0c0c, term 7, 12 records in the audit
              log
        "#]],
    );
}

#[test]
fn status_says_if_leaders_and_isrs_are_old() {
    let view = StatusView {
        partitions_age: Duration::from_secs(25),
        missing: BTreeSet::new(),
        unavailable_probes: BTreeSet::new(),
        hidden_partitions: None,
        ..status()
    };

    let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(110));
    assert!(text.contains("ISRs were read 25 s ago"), "{text}");
}

#[test]
fn status_says_how_to_get_missing_data() {
    let one = |why, probe, broker: Option<i32>| UnavailableProbe {
        error: why,
        probe,
        broker: broker.map(b),
    };
    let view = StatusView {
        unavailable_probes: BTreeSet::from([
            one(ProbeError::Denied, ProbeKind::Offsets, Some(1)),
            one(ProbeError::Denied, ProbeKind::LogDirs, Some(2)),
            one(ProbeError::WrongCluster, ProbeKind::Metadata, None),
            one(ProbeError::NoResponse, ProbeKind::Quorum, None),
        ]),
        missing: BTreeSet::from([MissingData::Probe(
            ProbeKind::Quorum,
            ProbeError::NoResponse,
        )]),
        incidents: vec![],
        plans: vec![],
        alerts: vec![],
        ..status()
    };

    let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(110));
    let told = &text[text.find("\nThis node cannot check").unwrap()..];
    expect![[r#"

        This node cannot check
          the log directories, the log end offsets of b1 and b2 (access denied): run
            `tanist doctor --acls --config FILE` to see how to give this node's user the missing permissions
          the cluster metadata (different cluster): this node belongs to cluster MkU3OEVBNTcwNTJENDM2Qg: correct its
            bootstrap servers, or follow "Kafka was recreated" in docs/guides/troubleshooting.md
          the active controller and the metadata lag (no response): check that Kafka is running, and that this node
            can reach its addresses

        Data that this node lacks
          the active controller and the metadata lag (no response)
    "#]]
    .assert_eq(told);
}

#[test]
fn hidden_controllers_are_a_task_only_if_tanist_should_act() {
    for (mode, is_task) in [(Mode::Observe, false), (Mode::Auto, true)] {
        let view = StatusView {
            mode,
            failover_obstacle: Some(FailoverObstacle::ControllersHidden),
            ..status()
        };

        let to_do = overview(&view, None, &[]).to_do;
        let says = |words: &str| to_do.iter().any(|line| line.plain().contains(words));
        assert_eq!(says("does not show its controllers"), is_task, "{mode}");
        assert!(!says("check the controllers"), "{mode}");
    }
}

#[test]
fn status_and_page_name_the_clients_of_a_silent_broker() {
    for (reachability, seconds, expected) in [
        (Reachability::TimedOut, 5, true),
        (Reachability::TimedOut, 100, true),
        (Reachability::TimedOut, 600, false),
        (Reachability::Refused, 5, false),
    ] {
        let mut view = status();
        view.alerts.clear();
        view.incidents[0].kind = FindingKind::LeaderUnreachable;
        view.incidents[0].open_for = Duration::from_secs(seconds);
        view.brokers[0].trouble = Some(BrokerTrouble::Down);
        view.brokers[0].partitions_led = 0;
        for seen in view.brokers[0].observations.values_mut() {
            seen.reachability = reachability;
        }

        let page = overview(&view, Some(6), &[]).headline;
        let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(200));
        assert_eq!(page.contains("may still wait for b1"), expected, "{page}");
        assert_eq!(text.contains("their own timeouts"), expected, "{text}");
    }
}

#[test]
fn leader_that_no_node_reaches_is_not_called_usable() {
    for (reachability, is_old, is_usable) in [
        (Reachability::Reachable, false, true),
        (Reachability::Reachable, true, false),
        (Reachability::Late, false, false),
        (Reachability::Closed, false, false),
        (Reachability::Refused, false, false),
        (Reachability::Unknown(ProbeError::ClosedEarly), false, false),
    ] {
        let mut view = status();
        view.alerts.clear();
        view.incidents.clear();
        view.brokers.truncate(1);
        for (node, seen) in &mut view.brokers[0].observations {
            seen.reachability = reachability;
            if is_old {
                view.missing.insert(MissingData::Report(*node));
            }
        }

        let page = overview(&view, Some(6), &[]).headline;
        let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(200));
        assert_eq!(page.contains("are served"), is_usable, "{page}");
        assert_eq!(text.contains("can use all"), is_usable, "{text}");
        assert_eq!(text.starts_with("it is unknown"), !is_usable, "{text}");
    }
}

#[test]
fn broker_with_failed_log_dir_is_named() {
    let mut view = status();
    view.brokers[1].failed_log_dirs = Some(1);
    let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(110));
    assert!(
        text.contains("\nDisks\n  b2 has 1 failed log dir: check its disks\n"),
        "{text}"
    );
}

#[test]
fn node_with_different_settings_is_named() {
    let mut view = status();
    view.nodes[1].policy = Some(Digest([0x0d; 32]));
    let text = answer(&OperatorResponse::Status(Box::new(view)), Style::plain(200));
    let wanted =
        "Settings\n  n2 has different settings (policy 0d0d0d0d0d0d, but 0c0c0c0c0c0c is in force)";
    assert!(text.contains(wanted), "{text}");
}

#[test]
fn output_has_colours_only_on_a_terminal() {
    let answer_with = |colour| {
        answer(
            &OperatorResponse::Status(Box::new(status())),
            Style { width: 110, colour },
        )
    };
    assert!(answer_with(Colour::Ansi).contains("\u{1b}["));
    assert!(
        !answer_with(Colour::Plain).contains('\u{1b}'),
        "a rack's name steers the terminal"
    );
}

fn status() -> StatusView {
    let seen = |reachability, metadata_lag| ObservationView {
        reachability,
        unchanged_for: Duration::from_millis(1_400),
        metadata_lag,
    };
    let green = seen(Reachability::Reachable, MetadataLagState::CaughtUp);
    let node = |id, heard, local_health| NodeView {
        last_record: None,
        stored_record: None,
        version: None,
        id: NodeId(id),
        heard_ago: heard,
        local_health,
        reaches_controller: local_health.map(|score| score < 4),
        policy: local_health.map(|_| Digest([0x0c; 32])),
    };

    let broker = |id, rack: &str, seen: Vec<(u64, ObservationView)>| BrokerView {
        id: b(id),
        rack: Some(Rack(rack.to_owned())),
        state: BrokerState::Active,
        partitions_led: 4,
        replicas: 12,
        trouble: None,
        finding: None,
        observations: seen
            .into_iter()
            .map(|(node, seen)| (NodeId(node), seen))
            .collect(),
        failed_log_dirs: Some(0),
        detection: None,
    };

    let dead = seen(Reachability::Refused, MetadataLagState::Missing);
    StatusView {
        now_wall_ms: 1_795_318_320_000,
        node: NodeId(1),
        cluster: Some(ClusterId("MkU3OEVBNTcwNTJENDM2Qg".to_owned())),
        trio_leader: Some(NodeId(1)),
        term: Term(7),
        mode: Mode::Auto,
        policy: Digest([0x0c; 32]),
        nodes: vec![
            node(1, Some(Duration::ZERO), Some(0)),
            node(2, Some(Duration::from_millis(120)), Some(5)),
            node(3, None, None),
        ],
        controller: Some(ControllerId(101)),
        brokers: vec![
            broker(1, "r1", vec![(1, dead), (2, dead)]),
            broker(2, "r2\u{1b}[31m", vec![(1, green), (2, green)]),
            broker(
                3,
                "r3",
                vec![
                    (1, green),
                    (2, seen(Reachability::Late, MetadataLagState::Lagging(2))),
                ],
            ),
        ],
        incidents: vec![IncidentView {
            id: IncidentId(4),
            kind: FindingKind::BrokerCrashed,
            broker: b(1),
            open_for: Duration::from_secs(61),
            state: Some(IncidentState::WouldAct(PLAN)),
            failed_over: false,
            seems_recovered: false,
            failback: None,
            lost_replicas: 0,
            open_requests: Vec::new(),
        }],
        plans: vec![PlanSummary {
            digest: PLAN,
            incident: IncidentId(4),
            state: PlanState::InFlight,
        }],
        alerts: vec![alert()],
        audit: AuditHead {
            index: RecordIndex(12),
            hash: None,
            at: LogTime(127_041),
        },
        missing: BTreeSet::from([
            MissingData::Report(NodeId(3)),
            MissingData::LogEndOffsets(b(1)),
        ]),
        ..StatusView::empty()
    }
}
