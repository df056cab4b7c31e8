//! Failback and undo, and how an incident is closed.

use std::time::Duration;

use super::fixtures::{UNSTABLE, approve, failed_over, quick_failback};
use super::world::{VICTIM, World};
use tanist_failover::policy::{ApprovalPolicy, Mode, Policy};
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::audit::record::{Body, Resolution};
use tanist_model::basics::ids::{BrokerId, IncidentId, Person};
use tanist_model::failover::broker_status::Suspicion;
use tanist_model::failover::decision::RestoreObstacle;
use tanist_model::failover::decision::{DecidedAction, Inaction, NoPlan};
use tanist_model::failover::plan::Origin;
use tanist_model::operator::request::RequestBody;

fn endings(world: &World) -> Vec<Resolution> {
    world.find(|body| {
        if let Body::IncidentClosed { resolution } = body {
            Some(*resolution)
        } else {
            None
        }
    })
}

#[test]
fn failback_closes_the_incident() {
    let mut world = failed_over(quick_failback(Mode::Auto));
    world.revive();
    world.live(Duration::from_secs(15));
    let plans: Vec<_> = world
        .decisions()
        .iter()
        .filter_map(|decision| Some((decision.plan.clone()?, decision.plan_digest?)))
        .collect();
    let [(first, first_digest), (back, _)] = plans.as_slice() else {
        panic!("{:?}", world.kinds())
    };

    assert!(
        matches!(back.origin, Origin::Failback { .. }),
        "{:?}",
        back.origin
    );
    assert_eq!((first.parent, back.parent), (None, Some(*first_digest)));
    assert_eq!(endings(&world), [Resolution::FailedBack]);
    assert!(world.controller.state().original_orders.is_empty());
    assert!(
        world
            .controller
            .state()
            .brokers
            .values()
            .all(|status| status.cool_down.is_none()),
        "a recovered broker is no longer the last choice"
    );
}

/// Returns a world in which a failback has failed. The broker has returned with a new address, and
/// the other brokers still use the old one.
fn failback_has_failed() -> World {
    let mut world = failed_over(quick_failback(Mode::Auto));
    world.growing = [2, 3].map(BrokerId).into();
    world.live(Duration::from_secs(2));
    world.growing = [VICTIM].into();
    world.revive();
    world.live(Duration::from_secs(30));
    world
}

#[test]
fn person_ends_a_failed_canary_whose_partitions_have_moved_to_other_brokers() {
    let mut world = failback_has_failed();
    assert_eq!(endings(&world), []);
    for partition in world.metadata.partitions.values_mut() {
        partition.replicas.retain(|replica| *replica != VICTIM);
        partition.replicas.push(BrokerId(4));
        partition.isr.remove(&VICTIM);
    }

    world.live(Duration::from_secs(15));
    assert_eq!(
        endings(&world),
        [],
        "nothing has shown that the broker is repaired"
    );

    world.request_body(
        1,
        RequestBody::Undo {
            incident: world.first_incident(),
        },
    );
    world.live(Duration::from_secs(15));
    assert_eq!(endings(&world).len(), 1, "{:?}", world.kinds());
}

#[test]
fn failed_canary_keeps_its_leader_and_gets_a_ticket() {
    let mut world = failback_has_failed();
    let all = [1, 2, 3].map(BrokerId);
    let incident = world.first_incident();
    let sent = world
        .decisions()
        .into_iter()
        .filter(|decision| matches!(decision.verdict, DecidedAction::Act { .. }));
    let origins: Vec<Origin> = sent
        .filter_map(|decision| Some(decision.plan.as_ref()?.origin.clone()))
        .skip(1)
        .collect();

    let failback = Origin::Failback {
        broker: VICTIM,
        incident,
    };
    assert_eq!(origins, [failback], "there is one attempt");

    let moved = &world.sent.last().unwrap().step.action.moves()[0];
    assert_eq!((moved.new_leader, moved.partitions.len()), (VICTIM, 1));
    assert_eq!(waits(&world).last(), Some(&"not replicated"));
    let alert = &world.controller.state().alerts[&incident.to_string()];
    assert_eq!(
        alert.title,
        "b1 cannot lead its partitions again, because other brokers do not fetch from it"
    );

    // An operator has corrected the address.
    world.growing = all.into();
    world.request_body(1, RequestBody::Undo { incident });
    world.live(Duration::from_secs(15));
    assert_eq!(endings(&world), [Resolution::Undone]);
}

#[test]
fn cut_off_leader_must_show_that_followers_fetch() {
    let failback_without_writes = |suspicion: Option<Suspicion>| {
        let mut world = failed_over(quick_failback(Mode::Auto));
        world.growing = [2, 3].map(BrokerId).into();
        world.live(Duration::from_secs(2));
        world.growing.clear();
        world.revive();
        let state = world.controller.state_mut();
        let at = state.last_record_at;
        state
            .brokers
            .get_mut(&VICTIM)
            .unwrap()
            .suspicions
            .extend(suspicion.map(|suspicion| (suspicion, at)));

        world.live(Duration::from_secs(30));
        (endings(&world), waits(&world).contains(&"not replicated"))
    };

    assert_eq!(
        failback_without_writes(None),
        (vec![Resolution::FailedBack], false)
    );
    assert_eq!(
        failback_without_writes(Some(Suspicion::FollowersCutOff)),
        (vec![], true)
    );
}

fn waits(world: &World) -> Vec<&'static str> {
    world.find(|body| match body {
        Body::InactionRepeated {
            why: Inaction::NoPlan(NoPlan::NotStableYet),
            ..
        } => Some("not stable"),
        Body::InactionRepeated {
            why: Inaction::NoPlan(NoPlan::NotReadyToRestore(..)),
            ..
        } => Some("no eligible replica"),
        Body::InactionRepeated {
            why: Inaction::NoPlan(NoPlan::NotReplicated),
            ..
        } => Some("not replicated"),
        _ => None,
    })
}

#[test]
fn late_failback_is_recorded_now_and_then() {
    let mut world = failed_over(quick_failback(Mode::Auto));
    world.revive_as(UNSTABLE);
    for partition in world.metadata.partitions.values_mut() {
        partition.isr.remove(&VICTIM);
    }

    world.live(Duration::from_secs(1));
    assert_eq!(waits(&world), ["not stable"]);
    // The broker is stable, but has not caught up.
    world.peers_say("");
    world.live(Duration::from_secs(1));
    assert_eq!(waits(&world), ["not stable", "no eligible replica"]);
    world.live(Duration::from_secs(66));
    assert_eq!(
        waits(&world),
        ["not stable", "no eligible replica", "no eligible replica"]
    );

    assert_eq!(
        world
            .decisions()
            .iter()
            .filter(|decision| decision.finding.is_none())
            .count(),
        0
    );
}

#[test]
fn undo_closes_the_incident_once_the_broker_is_healthy() {
    let mut world = failed_over(quick_failback(Mode::Auto));
    let incident = world.first_incident();
    // The broker is in sync again, but not stable yet.
    world.revive_as(UNSTABLE);
    world.request_and_commit(1, RequestBody::Undo { incident });
    assert!(
        matches!(world.answers[..], [(1, OperatorResponse::Done { .. })]),
        "{:?}",
        world.answers
    );
    world.live(Duration::from_secs(15));
    assert_eq!(endings(&world), [Resolution::Undone]);
}

#[test]
fn undo_waits_for_a_second_person_if_the_settings_ask_for_one() {
    let approval = ApprovalPolicy {
        second_person: true,
    };
    let mut world = failed_over(Policy {
        approval,
        ..quick_failback(Mode::Auto)
    });
    let incident = world.first_incident();
    world.revive_as(UNSTABLE);
    world.request_and_commit(1, RequestBody::Undo { incident });

    let plan = *world
        .controller
        .state()
        .pending_approvals
        .keys()
        .next()
        .unwrap();
    world.request_body(2, approve(plan));
    world.ask_as("bob", 3, approve(plan));
    world.commit();
    let refusal = RequestRefusal::OwnRequest {
        by: Person("ada".to_owned()),
    };

    let [
        _,
        (2, OperatorResponse::Refused(refused)),
        (3, OperatorResponse::Done { .. }),
    ] = &world.answers[..]
    else {
        panic!("{:?}", world.answers)
    };

    assert_eq!(*refused, refusal);
}

#[test]
fn incident_closes_as_recovered_if_tanist_changed_nothing() {
    let mut world = World::leading(Policy::default());
    world.kill_and_commit();
    world.revive();
    world.live(Duration::from_secs(15));
    assert_eq!(endings(&world), [Resolution::Recovered]);
}

#[test]
fn incident_closes_if_its_broker_leaves_the_cluster() {
    let mut world = failed_over(quick_failback(Mode::Auto));
    for partition in world.metadata.partitions.values_mut() {
        partition.isr.remove(&VICTIM);
        partition.replicas.retain(|replica| *replica != VICTIM);
    }

    world.live(Duration::from_secs(2));
    assert_eq!(endings(&world), []);
    world.metadata.brokers.remove(&VICTIM);
    world.live(Duration::from_secs(2));
    assert_eq!(endings(&world), [Resolution::BrokerRemoved]);
    assert!(world.controller.state().incidents.is_empty());
    world.live(Duration::from_secs(5));
    assert_eq!(world.count("opened"), 1, "{:?}", world.kinds());
}

#[test]
fn undo_is_refused_while_the_broker_is_out_of_sync() {
    let mut world = failed_over(quick_failback(Mode::Auto));
    let incident = world.first_incident();
    for partition in world.metadata.partitions.values_mut() {
        partition.isr.remove(&VICTIM);
    }

    world.live(Duration::from_secs(1));
    world.request_body(1, RequestBody::Undo { incident });
    world.request_body(
        2,
        RequestBody::Undo {
            incident: IncidentId(99),
        },
    );
    let all = world.metadata.partitions.keys().copied().collect();
    let why = NoPlan::NotReadyToRestore(RestoreObstacle::NotInSync(VICTIM), all);
    let refused = OperatorResponse::Refused(RequestRefusal::NoPlan(why));

    assert_eq!(
        world.answers,
        [
            (1, refused),
            (
                2,
                OperatorResponse::NotFound(NotFound::Incident(IncidentId(99)))
            )
        ]
    );
}
