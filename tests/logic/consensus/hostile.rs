//! Sends invalid messages to a peer in every role. It must refuse or ignore them, and never panic.

use bytes::Bytes;
use tanist_consensus::wire::{LogEntry, Members as WireMembers, RaftPeerMessage, Snapshot};
use tanist_consensus::{Input, Members, Output, PeerFault, Rejected};
use tanist_model::basics::ids::{NodeId, RaftIndex};

use crate::consensus::random::Random;
use crate::consensus::single_peer::{
    SinglePeer, follower, from_node_2, leader, message, record, trio,
};

/// Returns mostly small numbers, because almost valid messages find more bugs than random ones.
fn number(random: &mut Random) -> u64 {
    match random.below(12) {
        0 => u64::MAX,
        1 => 1 << 52,
        2 => random.next(),
        _ => random.below(14),
    }
}

fn entry(random: &mut Random, index: u64) -> LogEntry {
    let data = match random.below(4) {
        0 => Bytes::new(),
        1 => Bytes::from(vec![0xff; 3]),
        // A member change that adds or removes node 3.
        2 => Bytes::from(vec![
            0x12,
            4,
            8,
            u8::try_from(random.below(3)).unwrap(),
            16,
            3,
        ]),
        _ => Bytes::from_static(b"record"),
    };

    let index = if random.chance(900) {
        index
    } else {
        number(random)
    };
    LogEntry {
        kind: i32::try_from(random.below(4)).unwrap(),
        term: number(random),
        index,
        data,
    }
}

fn any_message(random: &mut Random) -> RaftPeerMessage {
    let index = number(random);
    let count = random.below(4);
    let ids = |random: &mut Random| {
        (0..random.below(4))
            .map(|_| random.below(6))
            .collect::<Vec<_>>()
    };
    let members = WireMembers {
        voters: ids(random),
        learners: ids(random),
        voters_outgoing: ids(random),
        learners_next: ids(random),
        auto_leave: random.chance(500),
    };

    let snapshot = Snapshot {
        index: number(random),
        term: number(random),
        members: Some(members),
        trio: 0,
        state: Bytes::from_static(b"s"),
    };
    RaftPeerMessage {
        kind: i32::try_from(random.below(13)).unwrap() - 1,
        to: if random.chance(950) {
            1
        } else {
            number(random)
        },
        from: 2 + random.below(2),
        term: number(random),
        log_term: number(random),
        index,
        entries: (1..=count)
            .map(|n| entry(random, index.saturating_add(n)))
            .collect(),
        commit: number(random),
        commit_term: number(random),
        snapshot: random.chance(150).then_some(snapshot),
        reject: random.chance(300),
        reject_hint: number(random),
        transfer: random.chance(100),
        trio: 0,
    }
}

#[test]
fn invalid_messages_never_cause_a_panic() {
    let mut refused = 0;
    let mut accepted = 0;
    for seed in 0..crate::consensus::seeds() * 4 {
        let mut random = Random(seed);
        let mut single = match seed % 4 {
            0 => follower(),
            1 => leader(),
            2 => SinglePeer::new(trio()),
            _ => SinglePeer::new(Members::voters([NodeId(1)])),
        };
        for _ in 0..60 {
            let message = any_message(&mut random);
            let before = single.rejected_count();
            single.input(Input::Message {
                from: NodeId(message.from),
                message: Box::new(message),
            });
            if random.chance(200) {
                single.input(Input::Tick);
            }

            if single.rejected_count() > before {
                refused += 1;
            } else {
                accepted += 1;
            }

            if single.peer.status().fault.is_some() {
                break;
            }
        }
    }

    assert!(
        refused > 1_000 && accepted > 1_000,
        "too few messages of one kind: {refused} refused, {accepted} accepted"
    );
}

#[test]
fn heartbeat_that_commits_lost_entries_stops_the_node() {
    let mut single = follower();
    single.input(from_node_2(RaftPeerMessage {
        commit: 40,
        ..message(6, 2, 0, 0)
    }));
    let fault = single.peer.status().fault.expect("a fault");
    assert!(
        single.outputs.contains(&Output::Faulted(fault)),
        "the fault must be an output"
    );

    let error = fault.to_string();
    assert!(
        error.contains("up to 40") && error.contains("only 9") && error.contains("node init"),
        "{error}"
    );
    assert_eq!(
        single.peer.step(Input::Tick),
        [],
        "a stopped peer must have no further outputs"
    );
}

#[test]
fn leader_without_a_committed_entry_stops_the_node() {
    let forked = PeerFault::Forked {
        index: RaftIndex(5),
    };
    // Entry 5 is the last committed one.
    for (index, expected) in [(5, Some(forked)), (6, None)] {
        let mut single = follower();
        single.input(from_node_2(RaftPeerMessage {
            entries: vec![record(index, 3)],
            ..message(1, 3, index - 1, 2)
        }));
        assert_eq!(single.peer.status().fault, expected);
    }
}

#[test]
fn leader_of_another_trio_is_ignored() {
    let mut single = follower();
    single.outputs.clear();
    single.input(from_node_2(RaftPeerMessage {
        trio: 7,
        ..message(6, 9, 0, 0)
    }));

    let rejected = Output::Rejected {
        from: NodeId(2),
        why: Rejected::OtherTrio,
    };
    assert_eq!(single.outputs, [rejected]);
}
