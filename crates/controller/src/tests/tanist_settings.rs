//! Changes of Tanist's own settings while it runs.

use std::time::Duration;

use super::fixtures::{auto, failing_over, in_mode};
use super::world::World;
use tanist_failover::policy::{ApprovalPolicy, Mode, Policy};
use tanist_model::answer::change::ChangeView;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{ChangeId, Person};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::request::RequestBody;

fn set(name: &str, value: &str) -> ChangeCommand {
    let reason = Some("the permissions are granted".parse().unwrap());
    ChangeCommand::propose(ChangeRequest::TanistSetting {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        reason,
    })
}

/// Sends a request and returns the last answer.
fn ask(world: &mut World, command: ChangeCommand) -> OperatorResponse {
    let ticket = u64::try_from(world.answers.len()).unwrap() + 1;
    world.request_and_commit(ticket, RequestBody::Change(command));
    assert_eq!(world.answers.len(), usize::try_from(ticket).unwrap());
    world.answers.last().unwrap().1.clone()
}

fn change(answer: OperatorResponse) -> (ChangeId, ChangeView) {
    let OperatorResponse::Change(view) = answer else {
        panic!("{answer:?}")
    };
    (view.summary.id.unwrap(), *view)
}

#[test]
fn observing_trio_acts_after_an_approved_change_of_the_mode() {
    let mut world = in_mode(Mode::Observe);
    let (id, view) = change(ask(&mut world, set("act.mode", "auto")));
    assert!(
        matches!(view.summary.status, ChangeStatus::AwaitingApproval { .. }),
        "{view:?}"
    );
    assert_eq!(world.controller.mode(), Mode::Observe);
    let (_, view) = change(ask(
        &mut world,
        ChangeCommand::Approve {
            change: id,
            reason: None,
        },
    ));
    assert_eq!(view.summary.status, ChangeStatus::Done);
    assert_eq!(world.controller.mode(), Mode::Auto);

    let policy = world
        .records
        .iter()
        .rev()
        .find_map(|record| match &record.body {
            Body::PolicyChanged { settings } => {
                Some((Policy::from_settings(settings).unwrap(), record.policy))
            }
            _ => None,
        });

    let (policy, digest) = policy.unwrap();
    assert_eq!(
        (policy.mode, policy.digest()),
        (Mode::Auto, digest),
        "decisions can be replayed"
    );

    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(1));
    assert!(!world.sent.is_empty(), "{:?}", world.kinds());
}

#[test]
fn changed_settings_survive_a_restart_and_only_admins_change_them() {
    let mut old = auto();
    let (id, view) = change(ask(&mut old, set("act.mode", "observe")));
    assert_eq!(
        view.summary.status,
        ChangeStatus::Done,
        "Tanist may do less without an approval"
    );
    let mut new = auto();
    drop(new.controller.install_state(old.controller.state().clone()));
    assert_eq!(new.controller.mode(), Mode::Observe);

    // The role of operator is enough to request an undo. But this undo would change a setting of
    // Tanist, so it needs an admin.
    let undo = ChangeCommand::propose(ChangeRequest::Undo { change: id });
    let refusal = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::OnlyForAdmins));
    assert_eq!(ask(&mut old, undo), refusal);
}

#[test]
fn assistants_cannot_suggest_what_people_may_do() {
    let mut world = auto();
    let name = "api.roles.bob".to_owned();
    let value = Some("admin".to_owned());
    let suggestion = ChangeCommand::Suggest {
        request: ChangeRequest::TanistSetting {
            name,
            value,
            reason: None,
        },
        reason: None,
    };

    let refusal = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::OnlyForAdmins));
    assert_eq!(ask(&mut world, suggestion), refusal);
}

#[test]
fn settings_change_only_between_plans() {
    let mut world = failing_over();
    assert_eq!(
        world.controller.state().intents.len(),
        1,
        "{:?}",
        world.kinds()
    );
    let busy = OperatorResponse::Refused(RequestRefusal::Busy);
    assert_eq!(ask(&mut world, set("act.mode", "observe")), busy);
    let nothing = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::NothingToChange));
    assert_eq!(ask(&mut world, set("act.mode", "auto")), nothing);
}

#[test]
fn settings_can_ask_for_the_approval_of_a_second_person() {
    let approval = ApprovalPolicy {
        second_person: true,
    };
    let mut world = World::leading(Policy {
        approval,
        ..Policy::default()
    });
    let (id, _) = change(ask(&mut world, set("act.mode", "auto")));
    let refusal = RequestRefusal::OwnRequest {
        by: Person("ada".to_owned()),
    };
    assert_eq!(
        ask(
            &mut world,
            ChangeCommand::Approve {
                change: id,
                reason: None
            }
        ),
        OperatorResponse::Refused(refusal)
    );

    world.ask_as(
        "bob",
        9,
        RequestBody::Change(ChangeCommand::Approve {
            change: id,
            reason: None,
        }),
    );
    world.commit();
    assert_eq!(world.controller.mode(), Mode::Auto);
}

#[test]
fn two_people_approve_what_an_assistant_suggests_if_the_settings_ask_for_a_second_person() {
    let approval = ApprovalPolicy {
        second_person: true,
    };
    let mut world = World::leading(Policy {
        approval,
        ..Policy::default()
    });
    let ChangeCommand::Propose { request, .. } = set("act.mode", "auto") else {
        panic!("not a request")
    };

    let (id, _) = change(ask(
        &mut world,
        ChangeCommand::Suggest {
            request,
            reason: None,
        },
    ));
    for (number, person) in [(8, "ada"), (9, "bob")] {
        assert_eq!(world.controller.mode(), Mode::Observe);
        world.ask_as(
            person,
            number,
            RequestBody::Change(ChangeCommand::Approve {
                change: id,
                reason: None,
            }),
        );
        world.commit();
    }

    assert_eq!(world.controller.mode(), Mode::Auto);
}
