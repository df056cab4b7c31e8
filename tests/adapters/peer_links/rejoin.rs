//! Tests the replacement of a lost node. The nodes are complete except for Kafka.

use tanist_consensus::{Members, RecoveredState};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::input::Reason;
use tanist_model::operator::request::RequestBody;

use crate::peer_links::nodes::{Homes, Node, Settings, leader, until};
use crate::peer_links::trio::free_address;

/// As in production: an election starts after 1 to 2 s without a leader.
const ELECTION_TICKS: usize = 20;

#[tokio::test]
async fn replacement_of_lost_node_gets_the_state_and_votes() {
    let homes = Homes::new();
    let lost = NodeId(3);
    let new = NodeId(4);
    let mut settings: Settings = [1, 2, 3].map(|id| (NodeId(id), free_address())).into();
    let first = RecoveredState::bootstrap(Members::voters(settings.keys().copied()));
    let mut nodes = Vec::new();
    for me in settings.keys() {
        homes.init(*me, &first);
        nodes.push(Node::start(*me, &homes, &settings, ELECTION_TICKS).await);
    }

    let leader_index = leader(&nodes.iter().collect::<Vec<_>>()).await;
    let reason = "this must reach the new node".parse::<Reason>().unwrap();
    let answer = nodes[leader_index].ask(RequestBody::Pause { reason }).await;
    assert!(
        matches!(answer, OperatorResponse::Done { .. }),
        "{answer:?}"
    );

    nodes.pop().unwrap().stop().await;
    settings.remove(&lost);
    settings.insert(new, free_address());
    homes.init(new, &RecoveredState::awaiting_admission());
    let new_node = Node::start(new, &homes, &settings, ELECTION_TICKS).await;
    for node in nodes {
        node.stop().await;
    }

    let first = Node::start(NodeId(1), &homes, &settings, ELECTION_TICKS).await;
    let second = Node::start(NodeId(2), &homes, &settings, ELECTION_TICKS).await;

    let wanted = Members::voters(settings.keys().copied());
    until("the new node votes instead of the lost one", async || {
        let views = [first.peer().await.members, new_node.peer().await.members];
        views.iter().all(|members| *members == wanted).then_some(())
    })
    .await;
    until("the new node knows the earlier records", async || {
        let before = first.status().await;
        let after = new_node.status().await;
        let equal = (&after.paused, after.audit) == (&before.paused, before.audit);
        (equal && before.paused.is_some()).then_some(())
    })
    .await;

    // With one of the two old nodes stopped, a leader needs the vote of the new node.
    let (stopped, running) = match leader(&[&first, &second]).await {
        0 => (first, second),
        _ => (second, first),
    };
    stopped.stop().await;
    leader(&[&running, &new_node]).await;
}
