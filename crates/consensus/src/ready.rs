//! Carries out what raft-rs has ready, in the order that Raft requires.
//!
//! The order is: messages of a leader, entries that are already committed, the disk write, messages
//! that depend on the write, and entries that the write has committed.

use raft::{Ready, StateRole, eraftpb};

use super::io::{CommittedEntries, DropReason, Output, Persist, PersistToken, SnapshotWrite};
use super::peer::{LogGrowth, Peer};
use super::start::SnapshotData;
use super::wire::EntryKind;
use super::{convert, log, members};
use tanist_model::basics::ids::{RaftIndex, Term};

/// A disk write that is not finished, and what follows it.
pub(super) struct PendingWrite {
    token: PersistToken,
    /// `None` for a write that raft-rs did not ask for, such as a snapshot or a compaction.
    ready_batch: Option<ReadyBatch>,
}

/// The part of a raft-rs `Ready` that waits for its disk write.
pub(super) struct ReadyBatch {
    ready: Ready,
    messages: Vec<eraftpb::Message>,
    committed: Vec<eraftpb::Entry>,
    installed: Option<SnapshotData>,
}

impl Peer {
    /// Handles the next `Ready` of raft-rs, up to its disk write if it has one.
    pub(super) fn handle_ready(&mut self) {
        let mut ready = self.raw.ready();
        let messages = ready.take_messages();
        self.send(messages);
        let mut committed = ready.take_committed_entries();

        // Hold back the committed entries from the first member change on, until the disk write is
        // reported. raft-rs updates its progress table at that report, so the members must not
        // change before.
        let first_change = committed
            .iter()
            .position(|entry| entry.get_entry_type() != eraftpb::EntryType::EntryNormal);
        let after_write = committed.split_off(first_change.unwrap_or(committed.len()));
        self.output_committed(committed);
        self.report_leadership();

        let hard_state = ready.hs().map(convert::hard_state_from_raft);
        let entries = ready.take_entries();
        let installed = (!ready.snapshot().is_empty())
            .then(|| convert::snapshot_from_raft(ready.snapshot(), self.trio));
        if let Some(snapshot) = &installed {
            self.raw.mut_store().install(snapshot.clone());
        }
        if let Some(state) = hard_state {
            self.raw.mut_store().set_hard_state(state);
        }

        self.raw.mut_store().append(&entries);

        let must_sync = ready.must_sync();
        let messages = ready.take_persisted_messages();
        let nothing_to_write = hard_state.is_none() && entries.is_empty() && installed.is_none();
        let batch = ReadyBatch {
            ready,
            messages,
            committed: after_write,
            installed: installed.clone(),
        };

        if nothing_to_write {
            self.finish_ready(batch);
            return;
        }

        let entries = entries.iter().map(convert::entry_from_raft).collect();
        let snapshot = installed.map(SnapshotWrite::Received);
        self.begin_write(
            Persist {
                hard_state,
                entries,
                snapshot,
                must_sync,
                ..Persist::default()
            },
            Some(batch),
        );
    }

    /// Gives a disk write the next token and outputs it. Other inputs wait until it has finished.
    pub(super) fn begin_write(&mut self, write: Persist, ready_batch: Option<ReadyBatch>) {
        self.last_token = self.last_token.saturating_add(1);
        let token = PersistToken(self.last_token);
        self.outputs
            .push(Output::Persist(Persist { token, ..write }));
        self.pending_write = Some(PendingWrite { token, ready_batch });
    }

    /// Continues after a disk write. Ignores the token of a write that is no longer pending.
    pub(super) fn persisted(&mut self, token: PersistToken) {
        if let Some(PendingWrite { ready_batch, .. }) =
            self.pending_write.take_if(|pending| pending.token == token)
            && let Some(batch) = ready_batch
        {
            self.finish_ready(batch);
        }
    }

    fn finish_ready(&mut self, batch: ReadyBatch) {
        let ReadyBatch {
            ready,
            messages,
            mut committed,
            installed,
        } = batch;
        self.send(messages);
        if let Some(snapshot) = installed {
            self.install(snapshot);
        }

        let mut light_ready = self.raw.advance_append(ready);
        self.send(light_ready.take_messages());
        committed.extend(light_ready.take_committed_entries());
        self.output_committed(committed);
        self.raw.advance_apply();
    }

    pub(super) fn install(&mut self, snapshot: SnapshotData) {
        self.applied = snapshot.index;
        self.members_since.clear();
        self.log_growth = LogGrowth::default();
        for (_, (_, token)) in self.proposals.extract_if(..=snapshot.index, |_, _| true) {
            self.outputs.push(Output::Dropped {
                token,
                why: DropReason::OutcomeUnknown,
            });
        }

        self.outputs.push(Output::InstallSnapshot {
            index: snapshot.index,
            state: snapshot.state,
        });
        self.outputs.push(Output::MembersChanged(snapshot.members));
    }

    fn output_committed(&mut self, entries: Vec<eraftpb::Entry>) {
        let Some(up_to) = entries.last().map(|entry| RaftIndex(entry.index)) else {
            return;
        };

        let mut records = Vec::new();
        let mut changed = false;
        for entry in &entries {
            self.log_growth.entries = self.log_growth.entries.saturating_add(1);
            self.log_growth.bytes = self
                .log_growth
                .bytes
                .saturating_add(log::size_of_entry(entry));
            let index = RaftIndex(entry.index);
            if let Some((term, token)) = self.proposals.remove(&index)
                && term != Term(entry.term)
            {
                self.outputs.push(Output::Dropped {
                    token,
                    why: DropReason::Superseded,
                });
            }

            let entry = convert::entry_from_raft(entry);
            match entry.kind {
                EntryKind::Record if entry.bytes.is_empty() => {}
                EntryKind::Record => records.push(entry),
                EntryKind::Members => changed |= self.apply_member_change(index, &entry.bytes),
                EntryKind::Unspecified => {}
            }
        }

        self.applied = up_to;
        self.outputs
            .push(Output::Committed(CommittedEntries { records, up_to }));
        if changed {
            let members = self.members();
            self.outputs.push(Output::MembersChanged(members));
        }

        let grown = self.options.snapshot_each_entries <= self.log_growth.entries
            || self.options.snapshot_each_bytes <= self.log_growth.bytes;
        if grown {
            self.request_snapshot();
        }
    }

    /// Applies a member change and returns whether it had an effect. An invalid change is ignored,
    /// on every node alike. Only a faulty leader can propose one.
    fn apply_member_change(&mut self, index: RaftIndex, body: &[u8]) -> bool {
        let Some(change) = members::decode(body) else {
            return false;
        };
        let Ok(state) = self.raw.apply_conf_change(&change) else {
            return false;
        };

        self.members_since
            .insert(index, convert::members_from_raft(&state));
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && !raft.prs().conf().voters().contains(raft.id) {
            // This leader has applied its own removal, which an earlier leader proposed. raft-rs
            // would panic at its next write.
            let term = raft.term;
            raft.become_follower(term, raft::INVALID_ID);
        }

        true
    }
}
