//! A single peer with a perfect disk that receives handwritten messages.

use bytes::Bytes;
use tanist_consensus::wire::{LogEntry, MessageKind, RaftPeerMessage};
use tanist_consensus::{
    Input, Members, Output, Peer, PeerOptions, RaftProposal, RaftRole, RecoveredState,
};
use tanist_model::basics::ids::{NodeId, RaftIndex};

pub(crate) struct SinglePeer {
    pub(crate) peer: Peer,
    pub(crate) outputs: Vec<Output>,
}

impl SinglePeer {
    pub(crate) fn new(members: Members) -> Self {
        let (peer, outputs) = Peer::start(
            PeerOptions::new(NodeId(1), 5),
            RecoveredState::bootstrap(members),
        )
        .unwrap();
        Self { peer, outputs }
    }

    pub(crate) fn input(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            for output in self.peer.step(input) {
                if let Output::Persist(persist) = &output {
                    inputs.push(Input::Persisted(persist.token));
                }
                self.outputs.push(output);
            }
        }
    }

    pub(crate) fn rejected_count(&self) -> usize {
        self.outputs
            .iter()
            .filter(|output| matches!(output, Output::Rejected { .. }))
            .count()
    }
}

pub(crate) fn trio() -> Members {
    Members::voters([NodeId(1), NodeId(2), NodeId(3)])
}

/// Creates a follower that has committed half of its log.
pub(crate) fn follower() -> SinglePeer {
    let mut single = SinglePeer::new(trio());
    let entries = (2..=9).map(|index| record(index, 2)).collect();
    let append = RaftPeerMessage {
        commit: 5,
        entries,
        ..message(1, 2, 1, 1)
    };
    single.input(from_node_2(append));
    assert_eq!(
        single.peer.status().applied,
        RaftIndex(5),
        "the follower must accept the entries"
    );

    single
}

/// Creates a leader whose last records no other node has acknowledged.
pub(crate) fn leader() -> SinglePeer {
    let mut single = SinglePeer::new(trio());
    while single.peer.status().leadership.role != RaftRole::Elected {
        single.input(Input::Tick);
        let mut sent = single.outputs.iter().rev().filter_map(sent_message);
        let vote_request = sent
            .find(|sent| sent.to == 2 && asks_for_vote(sent))
            .cloned();
        if let Some(vote_request) = vote_request {
            let granted = RaftPeerMessage {
                kind: vote_request.kind + 1,
                term: vote_request.term,
                ..message(4, 1, 0, 0)
            };
            single.input(from_node_2(granted));
        }
    }

    for token in 0..5 {
        single.input(Input::Propose(RaftProposal {
            token,
            bytes: Bytes::from_static(b"record"),
        }));
    }

    single
}

pub(crate) fn sent_message(output: &Output) -> Option<&RaftPeerMessage> {
    if let Output::Send { message, .. } = output {
        Some(message)
    } else {
        None
    }
}

pub(crate) fn asks_for_vote(message: &RaftPeerMessage) -> bool {
    matches!(
        message.kind(),
        MessageKind::RequestVote | MessageKind::RequestPreVote
    )
}

pub(crate) fn from_node_2(message: RaftPeerMessage) -> Input {
    Input::Message {
        from: NodeId(2),
        message: Box::new(message),
    }
}

pub(crate) fn message(kind: i32, term: u64, index: u64, log_term: u64) -> RaftPeerMessage {
    RaftPeerMessage {
        kind,
        from: 2,
        to: 1,
        term,
        index,
        log_term,
        ..RaftPeerMessage::default()
    }
}

pub(crate) fn record(index: u64, term: u64) -> LogEntry {
    LogEntry {
        kind: 1,
        term,
        index,
        data: Bytes::from_static(b"record"),
    }
}
