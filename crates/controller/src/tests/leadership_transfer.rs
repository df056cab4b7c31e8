//! When the trio leader transfers its leadership, and to which node.

use std::time::Duration;

use super::fixtures::{auto, failing_over};
use super::world::World;
use tanist_model::audit::record::{Body, UnfitToLead};
use tanist_model::basics::ids::NodeId;
use tanist_model::failover::observation::{Fact, LocalHealthSample};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};

const SECOND_UNREACHABLE_TOO: &str = "n2 no-controller\n";

const ALL_UNREACHABLE: &str = "n2 no-controller\nn3 no-controller\n";

fn why(world: &World) -> Vec<(NodeId, UnfitToLead)> {
    world.find(|body| {
        if let Body::LeadershipTransferred { to, why, .. } = body {
            Some((*to, *why))
        } else {
            None
        }
    })
}

#[test]
fn leader_without_controller_access_transfers_leadership() {
    let mut world = auto();
    world.read_back_for(Duration::from_secs(5));
    world.controller_reachable = false;
    world.read_back_for(Duration::from_secs(1));
    assert!(
        world.transfers.is_empty(),
        "the last response is recent enough"
    );
    world.read_back_for(Duration::from_secs(2));
    assert_eq!(world.transfers, [NodeId(2)]);
    assert_eq!(
        why(&world),
        [(NodeId(2), UnfitToLead::ControllerUnreachable)]
    );

    world.read_back_for(Duration::from_secs(8));
    assert_eq!(
        world.transfers.len(),
        1,
        "the other node has time to take over"
    );
    world.read_back_for(Duration::from_secs(3));
    assert_eq!(world.transfers.len(), 2, "no node took over");
}

#[test]
fn leader_without_permission_transfers_leadership_at_once() {
    let mut world = failing_over();
    world.respond(StepStatus::Refused(StepRefusal::Denied));
    world.commit();
    assert_eq!(world.transfers, [NodeId(2)]);
    assert_eq!(why(&world), [(NodeId(2), UnfitToLead::ChangesDenied)]);
}

#[test]
fn leadership_is_not_transferred_to_an_unfit_node() {
    for (peers, expected) in [
        (SECOND_UNREACHABLE_TOO, vec![NodeId(3)]),
        (ALL_UNREACHABLE, Vec::new()),
    ] {
        let mut world = auto();
        world.peers_say(peers);
        world.controller_reachable = false;
        world.read_back_for(Duration::from_secs(5));
        assert_eq!(world.transfers, expected, "{peers}");
    }
}

#[test]
fn node_that_recovers_first_does_not_get_the_leadership() {
    let stay_unhealthy = |world: &mut World, seconds: u32| {
        for _ in 0..seconds * 4 {
            world.fact(Fact::LocalHealth(LocalHealthSample {
                timer_lag: Duration::from_secs(1),
                slowest_fsync: Duration::ZERO,
            }));
            world.read_back_for(Duration::from_millis(250));
        }
    };

    let mut world = auto();
    world.peers_say("n2 local-health 4\nn3 local-health 4\n");
    stay_unhealthy(&mut world, 20);
    world.peers_say("n3 local-health 4\n");
    stay_unhealthy(&mut world, 5);
    assert!(
        world.transfers.is_empty(),
        "the trio leader may recover too"
    );
    stay_unhealthy(&mut world, 2);
    assert_eq!(why(&world), [(NodeId(2), UnfitToLead::Unhealthy)]);
}

#[test]
fn leader_waits_for_its_own_response_when_forwarding_resumes() {
    let mut world = auto();
    world.peers_say(ALL_UNREACHABLE);
    world.controller_reachable = false;
    world.read_back_for(Duration::from_secs(5));

    world.peers_say(SECOND_UNREACHABLE_TOO);
    world.read_back_for(Duration::from_millis(250));
    assert!(world.transfers.is_empty(), "its response may be on the way");

    world.read_back_for(Duration::from_secs(2));
    assert_eq!(world.transfers, [NodeId(3)]);
}

#[test]
fn no_plan_is_made_during_a_leadership_transfer() {
    let mut world = auto();
    world.controller_reachable = false;
    while world.transfers.is_empty() {
        world.read_back_for(Duration::from_secs(1));
    }
    world.kill();
    let records = world.records.len();
    world.pass(Duration::from_secs(1));
    assert!(world.proposed.is_empty());
    assert_eq!(world.records.len(), records);
}

#[test]
fn leadership_is_not_transferred_while_a_plan_runs() {
    let mut world = failing_over();
    assert_eq!(world.sent.len(), 1);
    world.controller_reachable = false;
    world.read_back_for(Duration::from_secs(6));
    assert!(world.transfers.is_empty());
    world.live(Duration::from_secs(2));
    assert_eq!(world.transfers, [NodeId(2)]);
}
