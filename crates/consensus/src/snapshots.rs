//! Snapshots and log compaction: requests snapshots, stores them, and retries those that were lost
//! on the way to a follower.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::{ProgressState, SnapshotStatus};

use super::convert;
use super::io::{Output, Persist, SnapshotWrite};
use super::peer::{LogGrowth, Peer};
use super::start::SnapshotData;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// After this many election timeouts without progress, a snapshot counts as lost. raft-rs would
/// wait forever.
const SNAPSHOT_TIMEOUT_ELECTIONS: usize = 4;

impl Peer {
    /// Stores the encoded state as the newest snapshot.
    pub(super) fn store_snapshot(&mut self, index: RaftIndex, state: Bytes) {
        self.log_growth.snapshot_requested = false;
        let newest = self.raw.store().newest_snapshot();
        let bytes = state.len();
        if bytes > self.options.snapshot_bytes_max {
            self.outputs.push(Output::SnapshotTooLarge {
                bytes,
                bytes_max: self.options.snapshot_bytes_max,
            });
            return;
        }

        // Ignore a state that is older than the newest snapshot, or newer than the last applied
        // entry.
        if index <= newest.index || index > self.applied {
            return;
        }
        let Some(term) = self.raw.store().term_at(index.0) else {
            return;
        };

        let members = self
            .members_since
            .range(..=index)
            .next_back()
            .map_or(&newest.members, |(_, members)| members);
        let snapshot = SnapshotData {
            index,
            term: Term(term),
            members: members.clone(),
            trio: self.trio,
            state,
        };

        self.members_since.retain(|since, _| index < *since);
        self.log_growth = LogGrowth {
            entries: self.applied.0.minus(index.0),
            ..LogGrowth::default()
        };
        self.raw
            .mut_store()
            .set_snapshot(snapshot.clone(), self.options.keep_bytes);

        // Store the hard state with the snapshot, because the commit index on the disk may be older
        // than the snapshot's index.
        let hard_state = Some(convert::hard_state_from_raft(&self.raw.raft.hard_state()));
        let snapshot = Some(SnapshotWrite::Own(snapshot));
        self.begin_write(
            Persist {
                hard_state,
                snapshot,
                must_sync: true,
                ..Persist::default()
            },
            None,
        );
    }

    /// Deletes log entries from the disk, if the newest snapshot covers them and they are not after
    /// `up_to`. Keeps the last `keep_entries` of them for slow followers.
    pub(super) fn compact(&mut self, up_to: RaftIndex) {
        let covered = up_to.min(self.raw.store().newest_snapshot().index);
        let cut = RaftIndex(covered.0.saturating_sub(self.options.keep_entries));
        // Each compaction costs a write, so wait until at least a tenth of `keep_entries` can be
        // deleted.
        let step = (self.options.keep_entries / 10).max(1);
        if cut.0 < self.compaction_requested.0.saturating_add(step) {
            return;
        }

        self.compaction_requested = cut;
        self.begin_write(
            Persist {
                compact_up_to: Some(cut),
                must_sync: false,
                ..Persist::default()
            },
            None,
        );
    }

    pub(super) fn request_snapshot(&mut self) {
        if !self.log_growth.snapshot_requested {
            self.log_growth.snapshot_requested = true;
            self.outputs.push(Output::NeedSnapshot {
                applied: self.applied,
            });
        }
    }

    /// Reports snapshots without progress as lost, so that raft-rs sends them again. Until then,
    /// raft-rs sends nothing else to the follower, and a connection can lose a snapshot unnoticed.
    pub(super) fn retry_lost_snapshots(&mut self) {
        let waiting = self
            .raw
            .raft
            .prs()
            .iter()
            .filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        let receivers: BTreeSet<NodeId> = waiting.map(|(id, _)| NodeId(*id)).collect();
        self.snapshots_in_flight
            .retain(|node, _| receivers.contains(node));
        let ticks_max = self
            .options
            .election_ticks
            .saturating_mul(SNAPSHOT_TIMEOUT_ELECTIONS);

        for node in receivers {
            let ticks = self.snapshots_in_flight.entry(node).or_insert(0);
            *ticks = ticks.saturating_add(1);
            if *ticks > ticks_max {
                self.report_lost_snapshot(node);
            }
        }
    }

    /// Tells raft-rs that the snapshot for this node was lost, if one was on its way.
    pub(super) fn report_lost_snapshot(&mut self, to: NodeId) {
        if self.snapshots_in_flight.remove(&to).is_some() {
            self.raw.report_snapshot(to.0, SnapshotStatus::Failure);
        }
    }
}
