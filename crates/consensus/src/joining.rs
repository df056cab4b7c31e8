//! How an empty node becomes a member.
//!
//! An empty node keeps asking the other nodes to admit it, and never votes meanwhile. If they have
//! a leader, that leader adds it as a learner. If all three nodes are empty, each writes the same
//! first snapshot. Two empty nodes wait, because the third may have the only copy of the data.

use std::collections::BTreeSet;

use super::identity::{Admission, Standing, TrioId, name_of, with_name_of};
use super::io::{Output, Persist, RaftRole, SnapshotWrite};
use super::members::{MemberChange, TRIO_SIZE, next_change};
use super::peer::{Peer, start_raft};
use super::start::RecoveredState;
use super::wire::{MessageKind, RaftPeerMessage};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// A learner that has been silent for more than this many heartbeats is not promoted to a voter. If
/// it were dead and became the second voter, the trio would have no majority.
const MISSED_HEARTBEATS_MAX: usize = 4;

/// The newest request to join that a node has sent, or its response to one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Contact {
    raft_id: NodeId,
    /// `None` if the node is empty.
    trio: Option<TrioId>,
    age_ticks: usize,
}

impl Peer {
    /// Returns this node's trio and members, which decide whether another node may connect to it.
    pub fn admission(&self) -> Admission {
        Admission {
            own: Standing {
                raft_id: self.options.id,
                trio: self.trio,
                applied: self.applied,
            },
            members: self.members(),
        }
    }

    /// Returns the change of members that this node should propose now, if it leads.
    pub fn next_member_change(&self) -> Option<MemberChange> {
        let status = self.status();
        if status.leadership.role != RaftRole::Leading {
            return None;
        }

        let mut wanted = BTreeSet::new();
        for name in &self.options.names {
            let voter = with_name_of(*name, &status.members.voters);
            let learner = with_name_of(*name, &status.members.learners);
            let empty = self
                .contacts
                .get(name)
                .filter(|contact| contact.trio.is_none())
                .map(|contact| contact.raft_id);

            // The learner was added to replace a voter whose store seemed lost. If that voter has
            // since stored all applied entries, including the learner's admission, it is back. Keep
            // the voter.
            let is_voter_back = learner.is_some()
                && voter
                    .and_then(|id| status.matched.get(&id))
                    .is_some_and(|matched| *matched >= status.applied);
            if is_voter_back {
                wanted.extend(voter);
            } else {
                wanted.extend(empty.or(learner).or(voter));
            }
        }

        // Neither promote nor remove a learner that has gone silent. It stays a member, because a
        // removed learner could not return.
        let mut present = status.members.clone();
        for learner in &status.members.learners {
            let is_silent = !self.recent_senders.values().any(|(id, _)| id == learner);
            if is_silent && wanted.remove(learner) {
                present.learners.remove(learner);
                wanted.extend(with_name_of(*learner, &present.voters));
            }
        }

        next_change(&present, &wanted)
    }

    /// Returns whether this node is empty: it has no Raft snapshot yet, and waits to join a trio.
    pub(super) fn awaits_admission(&self) -> bool {
        self.raw.store().newest_snapshot().index == RaftIndex(0)
    }

    /// Forgets old contacts. An empty node also asks the others to admit it.
    pub(super) fn tick_joining(&mut self) {
        let age_ticks_max = self.options.election_ticks;
        self.contacts.retain(|_, contact| {
            contact.age_ticks = contact.age_ticks.saturating_add(1);
            contact.age_ticks <= age_ticks_max
        });

        let silent_ticks_max = MISSED_HEARTBEATS_MAX.saturating_mul(self.options.heartbeat_ticks);
        self.recent_senders.retain(|_, (_, age_ticks)| {
            *age_ticks = age_ticks.saturating_add(1);
            *age_ticks <= silent_ticks_max
        });

        if self.awaits_admission() {
            for name in self.other_names() {
                self.send_about_joining(name, MessageKind::Join);
            }
        }
    }

    /// Handles a request to join, or the response to one.
    pub(super) fn handle_joining(&mut self, from: NodeId, message: &RaftPeerMessage) {
        let raft_id = NodeId(message.from);
        if name_of(raft_id) != from || !self.other_names().contains(&from) {
            return;
        }

        let is_request = message.kind() == MessageKind::Join;
        let contact = Contact {
            raft_id,
            trio: (!is_request).then_some(TrioId(message.trio)),
            age_ticks: 0,
        };
        self.contacts.insert(from, contact);

        if self.awaits_admission() {
            self.found_if_all_agree();
        } else if is_request {
            self.send_about_joining(from, MessageKind::JoinResponse);
        }
    }

    /// Founds a trio if both other nodes are empty, or have founded this very trio already.
    fn found_if_all_agree(&mut self) {
        let others = self.contacts.values().map(|contact| contact.raft_id);
        let voters: BTreeSet<NodeId> = others.chain([self.options.id]).collect();
        let trio = TrioId::founded_by(&voters);
        let all_agree = self
            .contacts
            .values()
            .all(|contact| contact.trio.is_none_or(|theirs| theirs == trio));
        if voters.len() < TRIO_SIZE || !all_agree {
            return;
        }

        let mut first = RecoveredState::new_trio(voters);
        // The other two nodes may already have elected a leader. Keep the newer term if this node
        // has seen it.
        first.hard_state.term = first.hard_state.term.max(Term(self.raw.raft.term));
        // raft-rs only refuses invalid options, and it has accepted these at the start.
        let Ok(raw) = start_raft(&self.options, first.clone(), &self.logger) else {
            return;
        };

        self.raw = raw;
        self.trio = trio;
        self.install(first.snapshot.clone());

        // All inputs wait until this write is finished, so this node cannot vote before the trio's
        // ID is on its disk.
        let write = Persist {
            hard_state: Some(first.hard_state),
            snapshot: Some(SnapshotWrite::Received(first.snapshot)),
            must_sync: true,
            ..Persist::default()
        };
        self.begin_write(write, None);
    }

    fn other_names(&self) -> BTreeSet<NodeId> {
        let mut names = self.options.names.clone();
        names.remove(&name_of(self.options.id));
        names
    }

    fn send_about_joining(&mut self, to: NodeId, kind: MessageKind) {
        let message = RaftPeerMessage {
            kind: i32::from(kind),
            from: self.options.id.0,
            trio: self.trio.0,
            ..RaftPeerMessage::default()
        };
        self.outputs.push(Output::Send { to, message });
    }
}
