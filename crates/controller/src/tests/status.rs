//! Answers to `status`.

use std::time::Duration;

use super::fixtures::{FOLLOWER, auto, failing_over, in_mode, policy, record_of_n2};
use super::world::World;
use crate::event::{AuditReport, Event};
use tanist_failover::policy::Mode;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::{IncidentState, PlanState, StatusView};
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::audit::record::Body;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};
use tanist_model::basics::time::LogTime;
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::operator::request::RequestBody;

fn status(world: &mut World) -> StatusView {
    world.request_body(99, RequestBody::Status);
    match world.answers.last() {
        Some((_, OperatorResponse::Status(view))) => (**view).clone(),
        other => panic!("{other:?}"),
    }
}

fn last(world: &mut World) -> Option<IncidentState> {
    status(world)
        .incidents
        .into_iter()
        .next()
        .and_then(|incident| incident.state)
}

#[test]
fn status_shows_the_running_plan_and_its_outcome() {
    let mut world = failing_over();
    let Some(IncidentState::InFlight(plan)) = last(&mut world) else {
        panic!("{:?}", last(&mut world))
    };

    for _ in 0..20 {
        world.live(Duration::from_millis(500));
        if let Some(IncidentState::Executed {
            plan: acted,
            status: end,
        }) = last(&mut world)
        {
            assert_eq!((acted, end), (plan, OutcomeStatus::Done));
            return;
        }
    }

    panic!("{:?}", last(&mut world));
}

#[test]
fn status_shows_the_plan_that_waits_for_approval() {
    let mut world = in_mode(Mode::Approve);
    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(1));
    let offered = status(&mut world).plans.first().map(|plan| plan.digest);
    assert!(offered.is_some());
    assert_eq!(
        last(&mut world),
        offered.map(IncidentState::PendingApproval)
    );
}

#[test]
fn time_to_approve_also_passes_on_a_follower() {
    let left = |world: &mut World| match &status(world).plans[0].state {
        PlanState::PendingApproval { expires_in, .. } => *expires_in,
        other => panic!("{other:?}"),
    };
    let mut world = in_mode(Mode::Approve);
    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(1));
    world.event(Event::Role(FOLLOWER));

    let before = left(&mut world);
    world.skip(Duration::from_secs(20));
    assert_eq!(left(&mut world) + Duration::from_secs(20), before);
}

#[test]
fn status_shows_what_observe_mode_would_do() {
    let mut world = in_mode(Mode::Observe);
    world.kill_and_commit();
    assert!(
        matches!(last(&mut world), Some(IncidentState::WouldAct(_))),
        "{:?}",
        last(&mut world)
    );
}

#[test]
fn status_shows_the_leaders_policy_and_that_of_each_node() {
    let mut world = in_mode(Mode::Approve);
    let view = status(&mut world);
    assert_eq!(
        (view.mode, Some(view.policy)),
        (Mode::Approve, world.controller.state().policy)
    );

    // Another trio leader brings its own settings.
    let other = policy(Mode::Auto);
    let record = record_of_n2(
        LogTime(1),
        1,
        Term(4),
        other.digest(),
        Body::PolicyChanged {
            settings: other.settings(),
        },
    );

    let entry = to_canonical_bytes(&record).unwrap();
    world.event(Event::Committed {
        index: RaftIndex(1000),
        entry,
    });
    let view = status(&mut world);
    assert_eq!((view.mode, view.policy), (Mode::Auto, other.digest()));
    let own = policy(Mode::Approve).digest();
    assert!(
        view.nodes.iter().all(|node| node.policy == Some(own)),
        "{:?}",
        view.nodes
    );
}

#[test]
fn status_shows_the_timeout_of_each_broker() {
    let view = status(&mut in_mode(Mode::Observe));
    assert!(view.brokers.iter().all(|broker| {
        broker
            .detection
            .is_some_and(|judged| judged.response_gap < judged.timeout)
    }));
}

#[test]
fn rebuilt_audit_log_is_recorded_once() {
    let records = |world: &World, node| {
        let rebuilt = Body::AuditLogRebuilt { node: NodeId(node) };
        world
            .records
            .iter()
            .filter(|record| record.body == rebuilt)
            .count()
    };
    let mut world = auto();
    world.event(Event::HistoryRebuilt);
    world.live(Duration::from_secs(2));
    assert_eq!(records(&world, 1), 1);
    world.rebuilt.insert(NodeId(2));
    world.live(Duration::from_secs(2));
    assert_eq!((records(&world, 1), records(&world, 2)), (1, 1));
    world.live(Duration::from_secs(9));
    world.event(Event::HistoryRebuilt);
    world.live(Duration::from_secs(2));
    assert_eq!(records(&world, 1), 2, "it was damaged again");
}

/// Returns the report of a node that lacks its first `count` audit records.
fn lacks(count: u8) -> AuditReport {
    let after = ChainHead::GENESIS;
    let end = (0..count).fold(after, |head, n| head.extend(&[n]));
    let reason = AuditGapReason::Lost;
    AuditReport {
        proposed_gap: Some(AuditGap { after, end, reason }),
        ..AuditReport::default()
    }
}

fn has_alert(world: &World, key: &str) -> bool {
    world
        .records
        .iter()
        .any(|record| matches!(&record.body, Body::Alert { alert } if alert.key == key))
}

#[test]
fn gap_is_recorded_once_when_all_nodes_lack_records() {
    let gaps = |world: &World| -> Vec<u64> {
        world
            .records
            .iter()
            .filter_map(|record| match &record.body {
                Body::AuditGap { gap, .. } => Some(gap.records()),
                _ => None,
            })
            .collect()
    };

    let mut world = auto();
    world.event(Event::AuditReport(Box::new(lacks(3))));
    world.audit.insert(NodeId(2), lacks(2));
    world.live(Duration::from_secs(3));
    assert!(gaps(&world).is_empty(), "n3 may have the records");

    world.audit.insert(NodeId(3), lacks(3));
    world.live(Duration::from_secs(5));
    assert_eq!(gaps(&world), [2_u64]);
    assert!(has_alert(&world, "audit-log-gap"));
}

#[test]
fn lasting_problem_of_an_audit_log_raises_an_alert() {
    let mut world = auto();
    world.audit.entry(NodeId(2)).or_default().problems = vec!["The disk is full.".to_owned()];
    world.live(Duration::from_secs(5));
    assert!(!has_alert(&world, "audit-log-copies"));

    world.live(Duration::from_secs(10));
    assert!(has_alert(&world, "audit-log-copies"));
}
