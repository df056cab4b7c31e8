//! One Raft peer: takes an input, runs raft-rs and returns the outputs.
//!
//! Only one disk write is pending at a time, and other inputs wait for it. A node with a stalled
//! disk therefore sends no heartbeats and loses its leadership, instead of leading without being
//! able to store anything.

use std::collections::{BTreeMap, VecDeque};

use raft::{RawNode, StateRole, eraftpb};

use super::check::{self, Rejected};
use super::convert;
use super::election::ElectionTimer;
use super::identity::{TrioId, name_of, with_name_of};
use super::io::{DropReason, Input, Leadership, Output, PeerFault, RaftProposal, RaftRole};
use super::joining::Contact;
use super::log::MemLog;
use super::members::{MemberChange, Members, plan_change};
use super::ready::PendingWrite;
use super::start::{PeerOptions, RecoveredState, StartError};
use super::wire::{MessageKind, RaftPeerMessage};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// This node's part in Raft. It does no I/O: the caller sends its messages and stores its writes.
pub struct Peer {
    pub(super) options: PeerOptions,
    pub(super) raw: RawNode<MemLog>,
    /// Kept because an empty node starts raft-rs again when it founds a trio.
    pub(super) logger: slog::Logger,
    /// The trio that this node belongs to. On an empty node, the trio of the leader that it has
    /// heard from last.
    pub(super) trio: TrioId,
    /// The newest request to join, or response to one, from each other node, by its name.
    pub(super) contacts: BTreeMap<NodeId, Contact>,
    /// The nodes that have recently sent a message, by name. Each has its Raft ID and the number of
    /// ticks since that message.
    ///
    /// `recent_active` of raft-rs cannot replace this. It is cleared at each election timeout, so a
    /// caller with the same period may never see it set.
    pub(super) recent_senders: BTreeMap<NodeId, (NodeId, usize)>,
    pub(super) timer: ElectionTimer,
    pub(super) inbox: VecDeque<Input>,
    pub(super) pending_write: Option<PendingWrite>,
    pub(super) outputs: Vec<Output>,
    /// The last committed index that was output.
    pub(super) applied: RaftIndex,
    /// The term and the token of this node's proposals, by log index, until that index is
    /// committed.
    pub(super) proposals: BTreeMap<RaftIndex, (Term, u64)>,
    /// The members after each change since the newest snapshot, by the change's index. A snapshot
    /// must list the members as of its own index, which can be older than the last change.
    pub(super) members_since: BTreeMap<RaftIndex, Members>,
    /// For each node that is receiving a snapshot, the ticks since it was sent.
    pub(super) snapshots_in_flight: BTreeMap<NodeId, usize>,
    pub(super) log_growth: LogGrowth,
    leadership: Leadership,
    pub(super) last_token: u64,
    /// Up to where this peer has asked the store to delete the log.
    pub(super) compaction_requested: RaftIndex,
    fault: Option<PeerFault>,
}

/// Growth of the log since the newest snapshot.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LogGrowth {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) snapshot_requested: bool,
}

/// A peer's role and its positions in the log at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    /// This node's name.
    pub id: NodeId,
    pub leadership: Leadership,
    /// The members at `applied`.
    pub members: Members,
    pub commit: RaftIndex,
    pub applied: RaftIndex,
    pub last_index: RaftIndex,
    pub snapshot: RaftIndex,
    /// On the leader: the last entry that each member is known to have, by Raft ID.
    pub matched: BTreeMap<NodeId, RaftIndex>,
    pub queued_inputs: usize,
    pub fault: Option<PeerFault>,
}

impl Peer {
    /// Starts a peer from the state that its store recovered. The first outputs install this state
    /// and the members, and apply the records that were committed after it.
    pub fn start(
        options: PeerOptions,
        recovered: RecoveredState,
    ) -> Result<(Self, Vec<Output>), StartError> {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Self::start_with_logger(options, recovered, &logger)
    }

    /// Like [`Self::start`], but raft-rs writes its messages to `logger`. They change no output.
    pub fn start_with_logger(
        options: PeerOptions,
        recovered: RecoveredState,
        logger: &slog::Logger,
    ) -> Result<(Self, Vec<Output>), StartError> {
        options.check()?;
        let recovered = recovered.with_commit_raised();
        recovered.check()?;
        let snapshot = recovered.snapshot.clone();
        let compacted_to = recovered.compacted_to;

        let applied = snapshot.index;
        let raw = start_raft(&options, recovered, logger)?;
        let seed = options.seed ^ options.id.0.rotate_left(32);
        let timer = ElectionTimer::new(
            seed,
            options.election_ticks,
            options.election_ticks.saturating_mul(2),
        );

        let mut peer = Self {
            options,
            raw,
            logger: logger.clone(),
            trio: snapshot.trio,
            contacts: BTreeMap::new(),
            recent_senders: BTreeMap::new(),
            timer,
            inbox: VecDeque::new(),
            pending_write: None,
            outputs: Vec::new(),
            applied,
            proposals: BTreeMap::new(),
            members_since: BTreeMap::new(),
            snapshots_in_flight: BTreeMap::new(),
            log_growth: LogGrowth::default(),
            leadership: Leadership::default(),
            last_token: 0,
            compaction_requested: compacted_to.index,
            fault: None,
        };

        if RaftIndex(0) < applied {
            peer.outputs.push(Output::InstallSnapshot {
                index: applied,
                state: snapshot.state,
            });
        }

        peer.outputs.push(Output::MembersChanged(snapshot.members));
        let outputs = peer.run();
        Ok((peer, outputs))
    }

    /// Processes one input and returns the outputs in order. Equal inputs after an equal start give
    /// equal outputs.
    pub fn step(&mut self, input: Input) -> Vec<Output> {
        if self.fault.is_some() {
            return Vec::new();
        }
        if let Input::Persisted(token) = input {
            self.persisted(token);
        } else {
            self.enqueue(input);
        }
        self.run()
    }

    /// Proposes several records in this order. A leader writes them to its disk together.
    pub fn propose_all(
        &mut self,
        proposals: impl IntoIterator<Item = RaftProposal>,
    ) -> Vec<Output> {
        if self.fault.is_some() {
            return Vec::new();
        }
        for proposal in proposals {
            self.enqueue(Input::Propose(proposal));
        }
        self.run()
    }

    /// Returns the current role and log positions. Only a leader knows those of other members.
    pub fn status(&self) -> PeerStatus {
        let raft = &self.raw.raft;
        let matched = if raft.state == StateRole::Leader {
            raft.prs()
                .iter()
                .map(|(id, progress)| (NodeId(*id), RaftIndex(progress.matched)))
                .collect()
        } else {
            BTreeMap::new()
        };

        PeerStatus {
            id: name_of(self.options.id),
            leadership: self.leadership,
            members: self.members(),
            commit: RaftIndex(raft.raft_log.committed),
            applied: self.applied,
            last_index: RaftIndex(raft.raft_log.last_index()),
            snapshot: self.raw.store().newest_snapshot().index,
            matched,
            queued_inputs: self.inbox.len(),
            fault: self.fault,
        }
    }

    /// Returns the members after all applied changes.
    pub fn members(&self) -> Members {
        convert::members_from_raft(&self.raw.raft.prs().conf().to_conf_state())
    }

    /// Runs until there is nothing left to do or a disk write is pending. Returns the outputs.
    fn run(&mut self) -> Vec<Output> {
        while self.pending_write.is_none() && self.fault.is_none() {
            self.timer.apply(&mut self.raw.raft);
            self.report_leadership();
            if self.raw.store().take_newer_snapshot_wanted() {
                self.request_snapshot();
            }
            if self.raw.has_ready() {
                self.handle_ready();
            } else if let Some(input) = self.inbox.pop_front() {
                self.handle_input(input);
            } else {
                break;
            }
        }

        std::mem::take(&mut self.outputs)
    }

    fn enqueue(&mut self, input: Input) {
        if let Some(newest) = heartbeat_from(&input) {
            // Keep only the newest queued heartbeat of each node. If the disk stalls for minutes,
            // hundreds would otherwise queue up, and then all get a response at once.
            self.inbox
                .retain(|queued| heartbeat_from(queued) != Some(newest));
        }

        if self.inbox.len() < self.options.queue_inputs_max {
            self.inbox.push_back(input);
            return;
        }

        // The queue is full, so drop the input. Raft tolerates lost messages and ticks, but a
        // proposal must always get a response.
        match input {
            Input::Propose(RaftProposal { token, .. }) | Input::ChangeMembers { token, .. } => {
                self.outputs.push(Output::Dropped {
                    token,
                    why: DropReason::Overloaded,
                });
            }
            Input::Message { from, .. } => self.outputs.push(Output::Rejected {
                from,
                why: Rejected::Overloaded,
            }),
            Input::SnapshotTaken { .. } => self.log_growth.snapshot_requested = false,
            Input::Tick
            | Input::Persisted(_)
            | Input::Compact { .. }
            | Input::PeerUnreachable(_)
            | Input::TransferLeadership { .. } => {}
        }
    }

    fn handle_input(&mut self, input: Input) {
        match input {
            Input::Tick => self.tick(),
            Input::Message { from, message } => self.handle_message(from, *message),
            Input::Propose(proposal) => {
                self.propose(proposal);
                // Append all proposals that wait at the front of the queue, so that they share one
                // disk write.
                while let Some(Input::Propose(_)) = self.inbox.front() {
                    if let Some(Input::Propose(proposal)) = self.inbox.pop_front() {
                        self.propose(proposal);
                    }
                }
            }
            Input::Persisted(_) => {}
            Input::SnapshotTaken { index, state } => self.store_snapshot(index, state),
            Input::Compact { up_to } => self.compact(up_to),
            Input::PeerUnreachable(node) => {
                for id in self.members().all() {
                    if name_of(id) == node {
                        self.raw.report_unreachable(id.0);
                        self.report_lost_snapshot(id);
                    }
                }
            }
            Input::ChangeMembers { token, change } => {
                let appended = self.append_member_change(change);
                self.respond_to_proposal(token, appended);
            }
            Input::TransferLeadership { to } => {
                // Only the leader handles this request. On a follower, raft-rs would forward it to
                // the leader.
                if self.raw.raft.state == StateRole::Leader
                    && let Some(voter) = with_name_of(to, &self.members().voters)
                {
                    self.raw.transfer_leader(voter.0);
                }
            }
        }
    }

    fn tick(&mut self) {
        self.tick_joining();
        self.retry_lost_snapshots();
        let fired = self.raw.tick();
        if fired && self.raw.raft.state != StateRole::Leader {
            self.timer.election_started();
        } else if self.timer.vote_timed_out(&self.raw.raft) && self.raw.campaign().is_ok() {
            // raft-rs does not reset its counter when it starts a pre-vote.
            self.raw.raft.election_elapsed = 0;
            self.timer.election_started();
        }
    }

    fn handle_message(&mut self, from: NodeId, message: RaftPeerMessage) {
        self.recent_senders.insert(from, (NodeId(message.from), 0));

        if matches!(
            message.kind(),
            MessageKind::Join | MessageKind::JoinResponse
        ) {
            return self.handle_joining(from, &message);
        }

        if let Err(reason) = check::check(&self.raw.raft, from, &message) {
            self.outputs.push(Output::Rejected { from, why: reason });
            let fault = match reason {
                // A leader tells a follower to commit only entries that the follower has
                // acknowledged. If this node lacks them, its disk has lost data.
                Rejected::CommitBeyondLog { commit, last } => PeerFault::LostAcknowledged {
                    acknowledged: commit,
                    held: last,
                },
                Rejected::ContradictsCommitted { index } => PeerFault::Forked { index },
                _ => return,
            };
            self.fault = Some(fault);
            self.outputs.push(Output::Faulted(fault));
            return;
        }

        if self.awaits_admission() {
            // An empty node adopts the sender's trio for now. It is bound to that trio only once it
            // has stored its first snapshot.
            self.trio = TrioId(message.trio);
        }

        let result = convert::message_to_raft(message).map(|message| self.raw.step(message));
        match result {
            None => self.outputs.push(Output::Rejected {
                from,
                why: Rejected::Kind,
            }),
            Some(Err(raft::Error::StepPeerNotFound)) => {
                self.outputs.push(Output::Rejected {
                    from,
                    why: Rejected::NotAMember,
                });
            }
            // Other errors concern proposals and snapshots, which messages of the accepted kinds
            // cannot cause.
            Some(Ok(()) | Err(_)) => {}
        }
    }

    fn propose(&mut self, RaftProposal { token, bytes }: RaftProposal) {
        let appended = self.append_record(&bytes);
        self.respond_to_proposal(token, appended);
    }

    fn append_record(&mut self, bytes: &[u8]) -> Result<(), DropReason> {
        if bytes.is_empty() {
            return Err(DropReason::Empty);
        }
        if bytes.len() > self.options.record_bytes_max {
            return Err(DropReason::TooLarge);
        }
        self.check_leads()?;
        self.raw
            .propose(Vec::new(), bytes.to_vec())
            .map_err(|_| DropReason::Overloaded)
    }

    fn append_member_change(&mut self, change: MemberChange) -> Result<(), DropReason> {
        self.check_leads()?;
        let mut entry = eraftpb::Entry::default();
        entry.set_entry_type(eraftpb::EntryType::EntryConfChangeV2);
        entry.data = plan_change(&self.raw.raft, change)?.into();
        let mut request = eraftpb::Message::default();
        request.set_msg_type(eraftpb::MessageType::MsgPropose);
        request.from = self.options.id.0;
        request.set_entries(vec![entry].into());
        self.raw
            .raft
            .step(request)
            .map_err(|_| DropReason::Overloaded)
    }

    /// Only the leader accepts proposals. On a follower, raft-rs would forward them without
    /// reporting the outcome.
    fn check_leads(&self) -> Result<(), DropReason> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return Err(DropReason::NotLeader(
                convert::node_from_raft(raft.leader_id).map(name_of),
            ));
        }
        if raft.lead_transferee.is_some() {
            Err(DropReason::LeadershipTransferring)
        } else {
            Ok(())
        }
    }

    /// Reports that the proposal with this token is the last entry of the log now, or why it was
    /// dropped.
    fn respond_to_proposal(&mut self, token: u64, appended: Result<(), DropReason>) {
        if let Err(why) = appended {
            return self.outputs.push(Output::Dropped { token, why });
        }
        let index = RaftIndex(self.raw.raft.raft_log.last_index());
        let term = Term(self.raw.raft.term);
        self.proposals.insert(index, (term, token));
        self.outputs.push(Output::Proposed { token, index, term });
    }

    pub(super) fn send(&mut self, messages: Vec<eraftpb::Message>) {
        for message in messages {
            let to = name_of(NodeId(message.to));
            // Send nothing to this node's own name. After this node has lost its store, Raft still
            // counts the old Raft ID as a voter until it is replaced.
            if to == name_of(self.options.id) {
                continue;
            }

            // Messages that must not leave a node have no wire format. raft-rs creates none,
            // because nothing is forwarded.
            if let Some(message) = convert::message_from_raft(message, self.trio) {
                self.outputs.push(Output::Send { to, message });
            }
        }
    }

    pub(super) fn report_leadership(&mut self) {
        let raft = &self.raw.raft;
        let applied_in_term = raft
            .raft_log
            .term(self.applied.0)
            .is_ok_and(|term| term == raft.term);
        let role = match raft.state {
            StateRole::Leader if applied_in_term => RaftRole::Leading,
            StateRole::Leader => RaftRole::Elected,
            StateRole::Candidate | StateRole::PreCandidate => RaftRole::Candidate,
            StateRole::Follower => RaftRole::Follower,
        };

        let leadership = Leadership {
            term: Term(raft.term),
            leader: convert::node_from_raft(raft.leader_id).map(name_of),
            role,
        };
        if leadership != self.leadership {
            self.leadership = leadership;
            self.outputs.push(Output::LeadershipChanged(leadership));
        }
    }
}

/// Returns the sender and kind if the input is a heartbeat or the response to one.
fn heartbeat_from(input: &Input) -> Option<(NodeId, MessageKind)> {
    let Input::Message { from, message } = input else {
        return None;
    };
    let kind = message.kind();
    matches!(
        kind,
        MessageKind::Heartbeat | MessageKind::HeartbeatResponse
    )
    .then_some((*from, kind))
}

/// Starts raft-rs with a state that has passed [`RecoveredState::check`].
pub(super) fn start_raft(
    options: &PeerOptions,
    recovered: RecoveredState,
    logger: &slog::Logger,
) -> Result<RawNode<MemLog>, StartError> {
    let RecoveredState {
        hard_state,
        snapshot,
        compacted_to,
        entries,
    } = recovered;

    let applied = snapshot.index;
    // `RecoveredState::check` refuses entries of an unspecified kind, so this filter drops nothing.
    let entries = entries
        .into_iter()
        .filter_map(convert::entry_to_raft)
        .collect();
    let log = MemLog::new(hard_state, snapshot, compacted_to, entries);
    RawNode::new(&options.to_raft(applied), log, logger)
        .map_err(|error| StartError::Raft(error.to_string()))
}
