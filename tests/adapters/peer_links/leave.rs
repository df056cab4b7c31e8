//! Tests what the other nodes do when a node stops. The nodes are complete except for Kafka.

use std::collections::BTreeMap;

use tanist::adapters::consensus::transfer_leadership;
use tanist_consensus::{Members, RaftRole, RecoveredState};
use tanist_controller::event::NodeRole;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::NodeId;
use tanist_model::operator::request::RequestBody;

use crate::peer_links::nodes::{Homes, Node, Settings, leader, until};
use crate::peer_links::trio::free_address;

/// With this election timeout, a node never starts an election by itself. It can only become leader
/// through a transfer.
const NEVER_TICKS: usize = 100_000;

#[tokio::test]
async fn stopping_leader_transfers_its_leadership() {
    let homes = Homes::new();
    let settings: Settings = [1, 2, 3].map(|id| (NodeId(id), free_address())).into();
    let first = RecoveredState::bootstrap(Members::voters(settings.keys().copied()));
    let mut nodes = BTreeMap::new();
    for me in settings.keys() {
        homes.init(*me, &first);
        // Only node 1 can start an election by itself.
        let election_ticks = if *me == NodeId(1) { 20 } else { NEVER_TICKS };
        nodes.insert(
            *me,
            Node::start(*me, &homes, &settings, election_ticks).await,
        );
    }

    let old_leader = nodes.remove(&NodeId(1)).unwrap();
    let others: Vec<&Node> = nodes.values().collect();
    assert_eq!(leader(&[&old_leader]).await, 0);
    until("both other nodes follow", async || {
        let mut all_follow = true;
        for other in &others {
            all_follow &= other.peer().await.leadership.leader == Some(NodeId(1));
        }
        all_follow.then_some(())
    })
    .await;

    let term = old_leader.peer().await.leadership.term;

    transfer_leadership(&old_leader.consensus, NodeId(1), old_leader.role.clone()).await;
    old_leader.stop().await;
    let target = others[leader(&others).await].peer().await;
    assert_eq!(
        target.leadership.term.0,
        term.0 + 1,
        "there must be only one election"
    );
}

#[tokio::test]
async fn stopping_follower_does_not_transfer_leadership() {
    let homes = Homes::new();
    let settings: Settings = [1, 2, 3].map(|id| (NodeId(id), free_address())).into();
    homes.init(
        NodeId(1),
        &RecoveredState::bootstrap(Members::voters(settings.keys().copied())),
    );
    let alone = Node::start(NodeId(1), &homes, &settings, 20).await;
    assert_ne!(
        alone.peer().await.leadership.role,
        RaftRole::Leading,
        "one node of three has no majority"
    );

    transfer_leadership(&alone.consensus, NodeId(1), alone.role.clone()).await;
    alone.stop().await;
}

#[tokio::test]
async fn request_to_a_stopped_leader_is_answered() {
    let homes = Homes::new();
    let settings: Settings = [1, 2, 3].map(|id| (NodeId(id), free_address())).into();
    let first = RecoveredState::bootstrap(Members::voters(settings.keys().copied()));
    let mut nodes = Vec::new();
    for me in settings.keys() {
        homes.init(*me, &first);
        nodes.push(Node::start(*me, &homes, &settings, 20).await);
    }

    let leader_index = leader(&nodes.iter().collect::<Vec<_>>()).await;
    let old_leader = nodes.remove(leader_index);
    let follower = &nodes[0];
    until("the other node follows", async || {
        matches!(*follower.role.borrow(), NodeRole::Follower { .. }).then_some(())
    })
    .await;
    old_leader.stop().await;

    // The follower does not know yet that the leader has stopped.
    let answer = follower
        .ask(RequestBody::Pause {
            reason: "a drill".parse().unwrap(),
        })
        .await;
    assert!(
        matches!(
            answer,
            OperatorResponse::Done {
                record: Some(_),
                ..
            }
        ),
        "{answer:?}"
    );
}
