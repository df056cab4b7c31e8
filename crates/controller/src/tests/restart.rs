//! The progress of a rolling restart: calls that compete or die, and surprises.

use std::time::Duration;

use super::fixtures::{GONE, auto, fence, in_mode, pause, recover};
use super::world::{VICTIM, World};
use tanist_failover::policy::Mode;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::restart::RestartRefusal;
use tanist_model::basics::ids::{BrokerId, Person, RequestId};
use tanist_model::change::request::ChangeCommand;
use tanist_model::change::restart::{
    GOES_DOWN_WITHIN, KafkaProcess, Restart, RestartCommand, RestartOptions, RestartPhase,
    RestartStatus, RestartStep, RestartStop,
};
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::operator::request::RequestBody;

const B1: KafkaProcess = KafkaProcess::Broker(VICTIM);
const B2: KafkaProcess = KafkaProcess::Broker(BrokerId(2));

fn options() -> RestartOptions {
    RestartOptions {
        timeout: Duration::from_secs(40),
        ..Restart::sample("").options
    }
}

fn begin() -> RestartCommand {
    RestartCommand::Begin {
        call: RequestId(1),
        processes: None,
        options: options(),
    }
}

fn resume() -> RestartCommand {
    RestartCommand::Resume {
        call: RequestId(2),
        options: options(),
    }
}

fn refused(why: RestartRefusal) -> Result<(), RequestRefusal> {
    Err(RequestRefusal::Restart(why))
}

impl World {
    fn send_restart(&mut self, command: RestartCommand) -> Result<(), RequestRefusal> {
        let id = u64::try_from(self.answers.len()).unwrap() + 100;
        self.request_and_commit(id, RequestBody::Restart(command));
        match self.answers.last().unwrap() {
            (ticket, OperatorResponse::Done { .. }) if *ticket == id => Ok(()),
            (ticket, OperatorResponse::Refused(why)) if *ticket == id => Err(why.clone()),
            other => panic!("{other:?}"),
        }
    }

    fn restart(&self) -> &Restart {
        self.controller.state().restart.as_ref().unwrap()
    }

    fn advance(&mut self, step: RestartStep) {
        self.send_restart(RestartCommand::Advance {
            seen: self.restart().last_record,
            step,
        })
        .unwrap();
    }

    fn victim_leads(&self) -> bool {
        self.metadata
            .partitions
            .values()
            .any(|partition| partition.leader == Some(VICTIM))
    }

    fn shut_victim_down(&mut self) {
        fence(self);
        self.kill_and_commit();
        self.peers_say(GONE);
        self.live(Duration::from_secs(2));
    }
}

/// Returns a restart whose command for this process runs.
fn command_runs(process: KafkaProcess) -> World {
    let mut world = auto();
    world.send_restart(begin()).unwrap();
    world.advance(RestartStep::Choose([process].into()));
    world.live(Duration::from_secs(5));
    world.advance(RestartStep::RunCommands([process].into()));
    world
}

#[test]
fn second_call_is_refused_or_takes_over() {
    let mut world = auto();
    world.send_restart(begin()).unwrap();
    assert_eq!(
        world.send_restart(begin()),
        refused(RestartRefusal::NotEnded {
            by: Person("ada".to_owned()).into()
        })
    );
    let seen = world.restart().last_record;
    world.send_restart(resume()).unwrap();
    let late = RestartCommand::Advance {
        seen,
        step: RestartStep::RunCommands([B1].into()),
    };

    assert_eq!(world.send_restart(late), refused(RestartRefusal::OutOfDate));
}

#[test]
fn check_from_before_a_newer_plan_runs_no_command() {
    let mut world = auto();
    world.send_restart(begin()).unwrap();
    let choose = RestartCommand::Advance {
        seen: world.restart().last_record,
        step: RestartStep::Choose([B1].into()),
    };
    world.request_body(50, RequestBody::Restart(choose));
    world.commit_once();
    let seen = world.restart().last_record;
    assert_eq!(world.restart().processes[&B1], RestartPhase::Chosen);

    world.commit();
    world.live(Duration::from_secs(5));
    assert!(!world.victim_leads());
    let step = RestartStep::RunCommands([B1].into());

    let late = world.send_restart(RestartCommand::Advance { seen, step });
    assert_eq!(late, refused(RestartRefusal::OutOfDate));
}

#[test]
fn command_that_restarts_nothing_stops_the_restart() {
    let mut world = command_runs(B1);
    world.advance(RestartStep::CommandSucceeded(B1));
    world.live(Duration::from_secs(35));
    assert!(world.restart().status == RestartStatus::Running && !world.victim_leads());
    world.live(Duration::from_secs(10));
    assert_eq!(
        world.restart().status,
        RestartStatus::Stopped(RestartStop::NotRestarted(B1))
    );
    assert!(world.restart().processes[&B1] == RestartPhase::Waiting && world.victim_leads());
}

#[test]
fn stopped_restart_raises_a_ticket_until_it_is_cancelled() {
    let mut world = auto();
    let has_alert_after = |world: &mut World, minutes| {
        world.live(Duration::from_mins(minutes));
        world.controller.state().alerts.contains_key("restart")
    };
    world.send_restart(begin()).unwrap();
    world.advance(RestartStep::Stop(RestartStop::CallEnded));
    assert!(!has_alert_after(&mut world, 4));
    assert!(has_alert_after(&mut world, 2));
    world.send_restart(RestartCommand::Cancel).unwrap();
    assert!(!has_alert_after(&mut world, 2));
}

#[test]
fn restart_by_a_call_that_died_counts_after_the_resume() {
    let mut world = command_runs(B1);
    world.shut_victim_down();
    world.send_restart(resume()).unwrap();
    assert_eq!(
        world.restart().processes[&B1],
        RestartPhase::CommandEnded { went_down: true }
    );
    world.metadata.brokers.get_mut(&VICTIM).unwrap().state = BrokerState::Active;
    world.revive();
    world.live(Duration::from_secs(20));
    assert!(world.restart().processes[&B1] == RestartPhase::Restarted && world.victim_leads());
}

#[test]
fn other_broker_that_goes_down_stops_the_restart() {
    let mut world = command_runs(B2);
    world.shut_victim_down();
    let status = &world.restart().status;
    assert!(
        matches!(
            status,
            RestartStatus::Stopped(RestartStop::OtherBrokerDown { broker: VICTIM, .. })
        ),
        "{status:?}"
    );
}

#[test]
fn new_restart_waits_for_the_command_of_a_cancelled_one() {
    let mut world = auto();
    // The timeout of these options is longer than this test.
    let options = Restart::sample("").options;
    world
        .send_restart(RestartCommand::Begin {
            call: RequestId(1),
            processes: None,
            options,
        })
        .unwrap();

    world.advance(RestartStep::RunCommands([B1].into()));
    world.send_restart(RestartCommand::Cancel).unwrap();
    world.live(GOES_DOWN_WITHIN + Duration::from_secs(5));
    assert_eq!(
        world.send_restart(begin()),
        refused(RestartRefusal::CommandMayRun(B1))
    );
    world.advance(RestartStep::CommandSucceeded(B1));
    assert_eq!(
        world.send_restart(begin()),
        refused(RestartRefusal::CommandMayRun(B1))
    );

    world.live(GOES_DOWN_WITHIN + Duration::from_secs(5));
    assert_eq!(world.send_restart(begin()), Ok(()));
}

#[test]
fn restart_needs_a_tanist_that_may_move_leaders() {
    assert_eq!(
        in_mode(Mode::Observe).send_restart(begin()),
        Err(RequestRefusal::ObserveOnly)
    );
    let mut world = command_runs(B1);
    world.request_and_commit(1, pause());
    assert_eq!(
        world.restart().status,
        RestartStatus::Stopped(RestartStop::MayNotAct)
    );

    assert_eq!(
        world.send_restart(resume()),
        refused(RestartRefusal::Paused)
    );
}

#[test]
fn rejected_demotion_stops_the_restart() {
    let mut world = in_mode(Mode::Approve);
    world.send_restart(begin()).unwrap();
    world.advance(RestartStep::Choose([B1].into()));
    let change = *world.controller.state().changes.keys().next().unwrap();
    world.request_and_commit(
        1,
        RequestBody::Change(ChangeCommand::Reject {
            change,
            reason: "no".parse().unwrap(),
        }),
    );

    assert_eq!(
        world.restart().status,
        RestartStatus::Stopped(RestartStop::NotDemoted(change))
    );
}

#[test]
fn recovery_stops_a_running_restart() {
    let mut world = auto();
    world.send_restart(begin()).unwrap();
    let seen = world.restart().last_record;
    recover(&mut world);

    let stopped = RestartStatus::Stopped(RestartStop::TrioRecovered);
    assert_eq!(world.restart().status, stopped);
    assert_ne!(world.restart().last_record, seen);
}
