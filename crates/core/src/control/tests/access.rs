//! Records about logins, refused requests and the settings files of the nodes.

use super::fixtures::{auto, pause};
use crate::control::event::Event;
use tanist_model::access::Login;
use tanist_model::ids::{Person, RequestId};
use tanist_model::operator::{OperatorRequest, RequestBody};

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
