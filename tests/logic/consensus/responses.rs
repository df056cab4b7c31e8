//! How a single peer responds to proposals, member changes and other requests.

use bytes::Bytes;
use tanist_consensus::wire::{MessageKind, RaftPeerMessage};
use tanist_consensus::{
    DropReason, Input, MemberChange, Output, Peer, PeerOptions, RaftProposal, RaftRole,
    RecoveredState,
};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

use crate::consensus::single_peer::{
    SinglePeer, asks_for_vote, follower, from_node_2, leader, message, record, sent_message, trio,
};

const TOKEN: u64 = 77;

fn proposal(bytes: &'static [u8]) -> Input {
    Input::Propose(RaftProposal {
        token: TOKEN,
        bytes: Bytes::from_static(bytes),
    })
}

fn change(change: MemberChange) -> Input {
    Input::ChangeMembers {
        token: TOKEN,
        change,
    }
}

/// Passes the input to the peer and returns what became of its token.
fn response_to(single: &mut SinglePeer, input: Input) -> Result<(RaftIndex, Term), DropReason> {
    single.outputs.clear();
    single.input(input);
    let responses = single.outputs.iter().filter_map(|output| {
        if let Output::Proposed {
            token: TOKEN,
            index,
            term,
        } = output
        {
            return Some(Ok((*index, *term)));
        }

        if let Output::Dropped { token: TOKEN, why } = output {
            Some(Err(*why))
        } else {
            None
        }
    });

    let responses: Vec<_> = responses.collect();
    assert_eq!(responses.len(), 1, "one response: {:?}", single.outputs);
    responses[0]
}

/// Lets the other two nodes acknowledge the leader's whole log.
fn acknowledge(single: &mut SinglePeer) {
    let status = single.peer.status();
    for from in [2, 3] {
        let acknowledged = RaftPeerMessage {
            from,
            ..message(2, status.leadership.term.0, status.last_index.0, 0)
        };
        single.input(Input::Message {
            from: NodeId(from),
            message: Box::new(acknowledged),
        });
    }
}

/// Returns after how many ticks the peer asks the others for their votes.
fn ticks_until_vote_request(single: &mut SinglePeer) -> usize {
    single.outputs.clear();
    let requests_vote = |output: &Output| sent_message(output).is_some_and(asks_for_vote);
    let mut ticks = 0;
    while !single.outputs.iter().any(requests_vote) {
        single.input(Input::Tick);
        ticks += 1;
    }
    ticks
}

#[test]
fn candidate_without_majority_retries_sooner() {
    let mut single = follower();
    let timeout_ticks = PeerOptions::new(NodeId(1), 0).election_ticks;
    assert!(
        timeout_ticks <= ticks_until_vote_request(&mut single),
        "the first election must wait for the whole timeout"
    );
    for _ in 0..50 {
        let again = ticks_until_vote_request(&mut single);
        assert!(
            (2..timeout_ticks).contains(&again),
            "asked again after {again} ticks"
        );
    }
}

#[test]
fn follower_refuses_proposals_and_names_the_leader() {
    let mut single = follower();
    assert_eq!(
        response_to(&mut single, proposal(b"x")),
        Err(DropReason::NotLeader(Some(NodeId(2))))
    );
    let learner = change(MemberChange::AddLearner(NodeId(4)));
    assert_eq!(
        response_to(&mut single, learner),
        Err(DropReason::NotLeader(Some(NodeId(2))))
    );

    single.outputs.clear();
    single.input(Input::TransferLeadership { to: NodeId(1) });
    assert!(
        single.outputs.is_empty(),
        "a request for another leader must not be forwarded"
    );
}

#[test]
fn empty_or_too_large_record_is_dropped() {
    let mut single = leader();
    assert_eq!(
        response_to(&mut single, proposal(b"")),
        Err(DropReason::Empty)
    );
    let limit = PeerOptions::new(NodeId(1), 0).record_bytes_max;
    let large = Input::Propose(RaftProposal {
        token: TOKEN,
        bytes: Bytes::from(vec![1; limit + 1]),
    });
    assert_eq!(response_to(&mut single, large), Err(DropReason::TooLarge));
}

#[test]
fn proposal_during_leadership_transfer_is_dropped() {
    let mut single = leader();
    single.input(Input::TransferLeadership { to: NodeId(2) });
    assert_eq!(
        response_to(&mut single, proposal(b"x")),
        Err(DropReason::LeadershipTransferring)
    );
}

#[test]
fn proposal_above_uncommitted_limit_is_dropped() {
    let mut single = leader();
    let limit = PeerOptions::new(NodeId(1), 0).record_bytes_max;
    let outcome = (0..200).find_map(|_| {
        let large = Input::Propose(RaftProposal {
            token: TOKEN,
            bytes: Bytes::from(vec![1; limit]),
        });
        response_to(&mut single, large).err()
    });
    assert_eq!(outcome, Some(DropReason::Overloaded));
}

#[test]
fn leader_role_is_reported_after_its_first_entry() {
    let mut single = leader();
    let roles = |single: &SinglePeer| {
        let role_of = |output: &Output| {
            if let Output::LeadershipChanged(role) = output {
                Some(role.role)
            } else {
                None
            }
        };
        single
            .outputs
            .iter()
            .filter_map(role_of)
            .collect::<Vec<_>>()
    };

    assert!(roles(&single).contains(&RaftRole::Elected));
    assert!(!roles(&single).contains(&RaftRole::Leading));
    acknowledge(&mut single);
    assert_eq!(roles(&single).last(), Some(&RaftRole::Leading));
    let position = |matches: fn(&Output) -> bool| single.outputs.iter().position(matches).unwrap();
    let leading = position(
        |o| matches!(o, Output::LeadershipChanged(role) if role.role == RaftRole::Leading),
    );
    assert!(
        position(|o| matches!(o, Output::Committed(_))) < leading,
        "committed records must come first"
    );
}

#[test]
fn replaced_proposal_is_reported_as_superseded() {
    let mut single = leader();
    acknowledge(&mut single);
    let (index, term) = response_to(&mut single, proposal(b"x")).unwrap();
    single.outputs.clear();
    let newer = RaftPeerMessage {
        commit: index.0,
        entries: vec![record(index.0, term.0 + 1)],
        ..message(1, term.0 + 1, index.0 - 1, term.0)
    };

    single.input(from_node_2(newer));
    let lost = Output::Dropped {
        token: TOKEN,
        why: DropReason::Superseded,
    };
    assert!(single.outputs.contains(&lost), "{:?}", single.outputs);
    assert!(matches!(
        single.outputs.first(),
        Some(Output::LeadershipChanged(role)) if role.role == RaftRole::Follower
    ));
}

#[test]
fn impossible_member_changes_are_refused() {
    let mut single = leader();
    let learner = change(MemberChange::AddLearner(NodeId(4)));
    acknowledge(&mut single);
    for (request, reason) in [
        (
            MemberChange::AddLearner(NodeId(2)),
            DropReason::ImpossibleChange,
        ),
        (
            MemberChange::AddLearner(NodeId(0)),
            DropReason::ImpossibleChange,
        ),
        (
            MemberChange::Remove(NodeId(1)),
            DropReason::WouldRemoveLeader,
        ),
        (
            MemberChange::Remove(NodeId(9)),
            DropReason::ImpossibleChange,
        ),
        (
            MemberChange::Replace {
                learner: NodeId(4),
                replaced: NodeId(3),
            },
            DropReason::ImpossibleChange,
        ),
        (
            MemberChange::Replace {
                learner: NodeId(4),
                replaced: NodeId(1),
            },
            DropReason::WouldRemoveLeader,
        ),
    ] {
        assert_eq!(
            response_to(&mut single, change(request)),
            Err(reason),
            "{request:?}"
        );
    }

    assert!(response_to(&mut single, learner).is_ok());
    assert_eq!(
        response_to(&mut single, change(MemberChange::AddLearner(NodeId(5)))),
        Err(DropReason::ChangePending)
    );
    acknowledge(&mut single);
    assert!(single.peer.status().members.learners.contains(&NodeId(4)));
    let replace = change(MemberChange::Replace {
        learner: NodeId(4),
        replaced: NodeId(3),
    });

    assert_eq!(
        response_to(&mut single, replace),
        Err(DropReason::LearnerBehind),
        "the learner has not acknowledged anything"
    );
}

#[test]
fn inputs_wait_for_disk_and_excess_ones_are_dropped() {
    let options = PeerOptions {
        queue_inputs_max: 3,
        ..PeerOptions::new(NodeId(1), 5)
    };
    let (mut peer, _) = Peer::start(options, RecoveredState::bootstrap(trio())).unwrap();
    let append = RaftPeerMessage {
        entries: vec![record(2, 2)],
        ..message(1, 2, 1, 1)
    };

    let outputs = peer.step(from_node_2(append));
    let token = outputs
        .iter()
        .find_map(|o| {
            if let Output::Persist(p) = o {
                Some(p.token)
            } else {
                None
            }
        })
        .unwrap();

    assert!(
        outputs.iter().filter_map(sent_message).next().is_none(),
        "a peer must sync before it acknowledges"
    );
    for _ in 0..3 {
        assert_eq!(peer.step(Input::Tick), []);
    }

    assert_eq!(
        peer.step(proposal(b"x")),
        [Output::Dropped {
            token: TOKEN,
            why: DropReason::Overloaded
        }]
    );
    let outputs = peer.step(Input::Persisted(token));
    let acknowledged = outputs
        .iter()
        .filter_map(sent_message)
        .next()
        .expect("an acknowledgement");

    assert_eq!((acknowledged.kind, acknowledged.index), (2, 2));
    assert_eq!(peer.status().queued_inputs, 0);
}

#[test]
fn only_newest_waiting_heartbeat_gets_a_response() {
    let (mut peer, _) = Peer::start(
        PeerOptions::new(NodeId(1), 5),
        RecoveredState::bootstrap(trio()),
    )
    .unwrap();
    let append = RaftPeerMessage {
        entries: vec![record(2, 2)],
        ..message(1, 2, 1, 1)
    };

    let outputs = peer.step(from_node_2(append));
    let token = outputs
        .iter()
        .find_map(|o| {
            if let Output::Persist(p) = o {
                Some(p.token)
            } else {
                None
            }
        })
        .unwrap();

    let heartbeat = i32::from(MessageKind::Heartbeat);
    for commit in [1, 1, 2] {
        assert_eq!(
            peer.step(from_node_2(RaftPeerMessage {
                commit,
                ..message(heartbeat, 2, 0, 0)
            })),
            []
        );
        assert_eq!(peer.status().queued_inputs, 1);
    }

    let mut single = SinglePeer {
        peer,
        outputs: Vec::new(),
    };
    single.input(Input::Persisted(token));
    let response = i32::from(MessageKind::HeartbeatResponse);
    assert_eq!(
        single
            .outputs
            .iter()
            .filter_map(sent_message)
            .filter(|sent| sent.kind == response)
            .count(),
        1
    );

    assert_eq!(
        single.peer.status().commit,
        RaftIndex(2),
        "the newest heartbeat counts"
    );
}
