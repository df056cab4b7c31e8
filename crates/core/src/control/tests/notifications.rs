//! Which alerts the driver sends to people, and when another node sends them.

use std::time::Duration;

use super::world::World;
use crate::control::event::{Event, NodeRole};
use crate::decide::policy::{Mode, Policy};
use tanist_model::ids::{NodeId, Term};

fn world() -> World {
    World::leading(Policy { mode: Mode::Auto, ..Policy::default() })
}

#[test]
fn leader_publishes_each_change_of_its_alerts_once() {
    let mut world = world();
    world.live(Duration::from_secs(1));
    assert_eq!(world.notified, [Some(vec![])]);
    world.peers_say("n2 sees b1 denied 60s\nn3 sees b1 denied 60s\n");
    world.live(Duration::from_secs(30));
    let keys: Vec<_> = world.notified.iter().flatten().flatten().map(|alert| alert.key.as_str()).collect();
    assert_eq!((world.notified.len(), keys.len()), (2, 1), "{keys:?}");
}

#[test]
fn follower_leaves_the_alerts_to_the_leader() {
    let mut world = world();
    world.live(Duration::from_secs(1));
    world.event(Event::Role(NodeRole::Follower { leader: NodeId(2), term: Term(4) }));
    world.pass(Duration::from_secs(20));
    assert_eq!(world.notified, [Some(vec![]), None]);
}

#[test]
fn node_with_the_lowest_id_sends_alerts_without_a_majority() {
    let mut world = world();
    world.live(Duration::from_secs(1));
    world.silent.insert(NodeId(3));
    world.event(Event::Role(NodeRole::Leaderless(Term(4))));
    world.pass(Duration::from_secs(4));
    assert_eq!(world.notified, [Some(vec![]), None], "an election takes less than this");
    world.pass(Duration::from_secs(2));
    assert_eq!(world.notified, [Some(vec![]), None, Some(vec![])]);
}
