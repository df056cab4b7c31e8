//! Empty nodes: they found a trio, join one, or wait.

use tanist_consensus::{
    Admission, Input, MemberChange, Members, NotAdmitted, RecoveredState, raft_id,
};
use tanist_model::basics::ids::NodeId;

use crate::consensus::disk::Honesty;
use crate::consensus::world::{Chaos, Event, World, millis};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejoin {
    NotNeeded,
    /// A disk was wiped, and its node has started with this Raft ID.
    Wanted {
        new: NodeId,
    },
    /// The world wipes no further disk.
    Done,
}

impl Rejoin {
    pub(crate) fn is_done(self) -> bool {
        self == Self::Done
    }

    pub(crate) fn update(&mut self, members: &Members) {
        if let Self::Wanted { new } = *self
            && members.voters.contains(&new)
            && members.voters_outgoing.is_empty()
        {
            assert_eq!(
                members.all().len(),
                3,
                "the replacement must be a single step"
            );
            *self = Self::Done;
        }
    }
}

/// Returns a world without faults, in which the leader admits empty nodes.
fn calm_world(seed: u64) -> World {
    let mut world = World::new(seed, Chaos::None, Honesty::Honest);
    world.rejoin = Rejoin::Done;
    world.at(millis(300), Event::Operator);
    world
}

fn admission(world: &World, name: u64) -> Admission {
    world.nodes[&NodeId(name)]
        .peer
        .as_ref()
        .unwrap()
        .admission()
}

fn assert_all_vote_soon(world: &mut World) {
    world.run_for(millis(8_000)).unwrap();
    assert!(world.leading_with_quorum().is_some());

    let all = Members::voters(world.nodes.values().map(|node| node.raft_id));
    for node in world.nodes.values() {
        assert_eq!(node.members, all);
    }
}

#[test]
fn new_trio_needs_all_three_nodes() {
    for seed in 0..10 {
        let mut world = calm_world(seed);
        for name in 1..=3 {
            world.wipe(NodeId(name));
        }
        world.cut_off(NodeId(3));
        world.run_for(millis(3_000)).unwrap();
        assert_eq!(admission(&world, 1).members, Members::default());

        world.cut.clear();
        assert_all_vote_soon(&mut world);
    }
}

#[test]
fn two_empty_nodes_neither_found_a_trio_nor_vote() {
    for seed in 0..10 {
        let mut world = calm_world(seed);
        world.run_for(millis(3_000)).unwrap();
        world.wipe(NodeId(2));
        world.wipe(NodeId(3));
        world.run_for(millis(5_000)).unwrap();

        assert_eq!(world.leading(), None);
        assert_eq!(admission(&world, 2).members, Members::default());
    }
}

#[test]
fn replaced_store_is_refused_but_its_successor_is_not() {
    let mut world = calm_world(0);
    world.run_for(millis(3_000)).unwrap();
    let lagging = admission(&world, 2);
    let old = admission(&world, 3).own;
    world.wipe(NodeId(3));
    assert_all_vote_soon(&mut world);

    assert_eq!(
        admission(&world, 1).check(old),
        Err(NotAdmitted::Replaced(NodeId(3)))
    );
    assert_eq!(lagging.check(admission(&world, 3).own), Ok(()));
}

#[test]
fn trio_that_one_node_begins_grows_to_three() {
    let mut world = calm_world(0);
    let id = raft_id(NodeId(1), b"first");
    world.add(id, RecoveredState::new_trio([id].into()));
    world.wipe(NodeId(2));
    world.wipe(NodeId(3));
    assert_all_vote_soon(&mut world);
}

/// Lets time pass, and returns the change that n1 would then propose.
fn later_change(world: &mut World) -> Option<MemberChange> {
    world.run_for(millis(3_000)).unwrap();
    let leader = world.nodes[&NodeId(1)].peer.as_ref().unwrap();
    leader.next_member_change()
}

#[test]
fn silent_learner_gets_no_vote_and_blocks_no_other_node() {
    let mut world = World::new(0, Chaos::None, Honesty::Honest);
    let first = raft_id(NodeId(1), b"first");
    world.add(first, RecoveredState::new_trio([first].into()));
    let n2 = world.wipe(NodeId(2));
    world.crash(NodeId(3));

    let change = later_change(&mut world).unwrap();
    let token = u64::MAX;
    let admit = Input::ChangeMembers { token, change };
    world.input(NodeId(1), admit).unwrap();
    assert_eq!(later_change(&mut world), Some(MemberChange::Promote(n2)));

    world.cut_off(NodeId(2));
    assert_eq!(later_change(&mut world), None);
    let n3 = world.wipe(NodeId(3));
    assert_eq!(later_change(&mut world), Some(MemberChange::AddLearner(n3)));

    world.rejoin = Rejoin::Done;
    world.at(millis(300), Event::Operator);
    assert_eq!(later_change(&mut world), None);
    assert_eq!(admission(&world, 1).members.voters, [first, n3].into());

    world.cut.clear();
    assert_all_vote_soon(&mut world);
}
