//! Proposals of records and member changes. Only the leader accepts them, and each gets an answer with its token.

use bytes::Bytes;
use raft::{StateRole, eraftpb};

use super::io::{DropReason, Output, RaftProposal};
use super::members::{self, MemberChange};
use super::peer::{Peer, leader_id};
use tanist_model::ids::{RaftIndex, Term};

impl Peer {
    /// Appends a record to the log, or reports why not.
    pub(super) fn propose(&mut self, proposal: RaftProposal) {
        let RaftProposal { token, bytes } = proposal;
        let dropped = if bytes.is_empty() {
            Some(DropReason::Empty)
        } else if self.options.record_bytes_max < bytes.len() {
            Some(DropReason::TooLarge)
        } else {
            self.refuse_proposal()
        };
        if let Some(reason) = dropped {
            self.outputs.push(Output::Dropped { token, why: reason });
            return;
        }
        let proposed = self.raw.propose(Vec::new(), bytes.to_vec());
        self.finish_proposal(token, proposed.is_ok());
    }

    /// Appends a member change to the log, or reports why not.
    pub(super) fn change_members(&mut self, token: u64, change: MemberChange) {
        let planned = match self.refuse_proposal() {
            Some(reason) => Err(reason),
            None => members::plan_change(&self.raw.raft, change),
        };
        match planned {
            Err(reason) => self.outputs.push(Output::Dropped { token, why: reason }),
            Ok(body) => {
                let mut entry = eraftpb::Entry::default();
                entry.set_entry_type(eraftpb::EntryType::EntryConfChangeV2);
                entry.data = Bytes::from(body);
                let mut request = eraftpb::Message::default();
                request.set_msg_type(eraftpb::MessageType::MsgPropose);
                request.from = self.options.id.0;
                request.set_entries(vec![entry].into());
                let proposed = self.raw.raft.step(request);
                self.finish_proposal(token, proposed.is_ok());
            }
        }
    }

    /// Returns why this node cannot accept a proposal. On a follower, raft-rs would forward it without reporting the
    /// outcome.
    fn refuse_proposal(&self) -> Option<DropReason> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return Some(DropReason::NotLeader(leader_id(raft.leader_id)));
        }
        raft.lead_transferee.map(|_| DropReason::LeadershipTransferring)
    }

    fn finish_proposal(&mut self, token: u64, accepted: bool) {
        if !accepted {
            self.outputs.push(Output::Dropped { token, why: DropReason::Overloaded });
            return;
        }
        let index = RaftIndex(self.raw.raft.raft_log.last_index());
        let term = Term(self.raw.raft.term);
        self.proposals.insert(index, (term, token));
        self.outputs.push(Output::Proposed { token, index, term });
    }
}
