//! Records about logins, refused requests and the settings files of the nodes.

use std::time::Duration;

use super::fixtures::{auto, failing_over, pause};
use super::world::World;
use crate::control::event::{Event, Unrecorded};
use tanist_model::access::{Login, RefusalBatch, Refusals};
use tanist_model::ids::{NodeId, Person, RequestId};
use tanist_model::operator::{OperatorRequest, RequestBody};
use tanist_model::record::Body;

#[test]
fn only_the_records_of_a_request_have_its_login() {
    let mut world = auto();
    // The second record waits in the queue while the first one is being committed.
    world.request_body(1, pause());
    world.request_body(2, pause());
    let request = OperatorRequest {
        id: RequestId(3),
        by: Person("olga".to_owned()),
        login: Some(Box::new(Login::SOCKET)),
        body: pause(),
    };
    world.event(Event::OperatorAsked { ticket: 3, request });
    world.commit();
    world.request_and_commit(4, RequestBody::Resume);

    let logins: Vec<_> = world
        .records
        .iter()
        .filter_map(|record| Some((record.body.kind(), record.login.as_deref()?)))
        .collect();
    assert_eq!(logins, [("paused", &Login::SOCKET)]);
}

fn refusals(unlisted: u64) -> Refusals {
    Refusals {
        listed: Vec::new(),
        unlisted,
    }
}

fn recorded_refusals(world: &World) -> Vec<(NodeId, u64)> {
    world.find(|body| match body {
        Body::RequestsRefused { node, batch } => Some((*node, batch.refusals.total())),
        _ => None,
    })
}

#[test]
fn refusals_survive_a_dropped_proposal() {
    let mut world = auto();
    for count in [1, 20, 300] {
        world.event(Event::Refused(refusals(count)));
        world.pass(Duration::from_millis(500));
    }
    world.proposed.clear();
    world.event(Event::ProposalDropped);

    world.commit_for_seconds(3);
    assert_eq!(
        recorded_refusals(&world),
        [(NodeId(1), 1), (NodeId(1), 320)]
    );
}

#[test]
fn repeated_refusals_are_recorded_once_after_the_failover() {
    let mut world = failing_over();
    let reported: &mut Unrecorded = world.unrecorded.entry(NodeId(2)).or_default();
    reported.refusals = Some(RefusalBatch {
        until_wall_ms: 7,
        refusals: refusals(5),
    });
    world.pass_and_commit(Duration::from_millis(250));
    assert!(recorded_refusals(&world).is_empty());

    world.live(Duration::from_secs(5));
    assert_eq!(recorded_refusals(&world), [(NodeId(2), 5)]);
}
