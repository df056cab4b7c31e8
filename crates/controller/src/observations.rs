//! What this node knows apart from the replicated state: its own view of the brokers, the other
//! nodes' reports, and the pause files.
//!
//! After a crash, the tracker (`crates/observe`) finds the broker unreachable. This file puts that
//! vote into the report for the other two nodes, and keeps their reports. The trio leader
//! (`trio_leader.rs`) then decides on a snapshot of all reports and the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::event::{AuditReport, Changed, GroupSummary, PauseFile, PeerReport};
use super::node_records::NodeRecords;
use super::state::State;
use super::unreviewed::UnreviewedPlans;
use tanist_failover::timing::ROUND_INTERVAL;
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::audit::record::ChangesDenied;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{Digest, NodeId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::observation::{ProbeKind, Report};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_observe::fresh_log_end_offsets::FreshLogEndOffsets;
use tanist_observe::tracker::BrokerTracker;
use tanist_text::render::probe_error_line;

/// How long a node's last report is kept, so that `tanist status` can show it. As a vote, it counts
/// only for the shorter `report_age_max` of the policy.
const REPORT_KEPT_FOR: Duration = Duration::from_secs(10);

/// A node logs a warning after it has failed to read Kafka's metadata for this long. A restart of a
/// broker or of this node takes less time.
const MISSING_METADATA_AFTER: Duration = Duration::from_secs(5);

/// If a node's last report is this old, the condition of its audit log counts as unknown. The node
/// has then missed eight reports.
const AUDIT_REPORT_AGE_MAX: Duration = Duration::from_secs(2);

/// After Kafka has denied a change for lack of a permission, this node reports for this long that
/// it cannot change Kafka. The time is limited, because an operator may grant the permission.
const DENIED_FOR: Duration = Duration::from_mins(10);

/// A node that announces a fault in its Raft log may send reports for this long while it stops. A
/// later report shows that the node was repaired.
const FAULTED_NODE_STOPS_WITHIN: Duration = Duration::from_secs(5);

/// How many characters of another node's reason for stopping are kept for the alert.
const FAULT_CHARS_MAX: usize = 500;

/// Everything that this node has observed or received in reports.
#[derive(Debug)]
pub(super) struct Observations {
    me: NodeId,
    voters: BTreeSet<NodeId>,
    /// This node's own view of the brokers.
    pub(super) tracker: BrokerTracker,
    /// The followers' log end offsets that the trio leader reads as soon as a broker seems to fail,
    /// to choose the new leaders. Empty on other nodes.
    pub(super) fresh_log_end_offsets: FreshLogEndOffsets,
    /// The newest report of each node, including this one, and when it arrived.
    pub(super) reports: BTreeMap<NodeId, (Timestamp, PeerReport)>,
    pub(super) pause_file: PauseFile,
    /// The data directory of each Raft voter.
    pub(super) member_stores: BTreeMap<NodeId, String>,
    /// Whether Raft has only one voter, although the settings name a trio. A new or recovered trio
    /// begins like that. Tanist is paused meanwhile.
    ///
    /// A single voter commits by itself, while the other two nodes may have formed a trio of their
    /// own that it cannot reach. Both could then change Kafka. With more voters, each commit needs
    /// two of the three nodes, so only one trio can act.
    pub(super) votes_alone: bool,
    /// The nodes that run with the data of another trio, and when a connection last showed that.
    /// Only alerts depend on this.
    pub(super) in_other_trio: BTreeMap<NodeId, Timestamp>,
    /// The node IDs that two processes use, and when this node last refused the second process.
    /// Only alerts depend on this.
    pub(super) duplicates: BTreeMap<NodeId, Timestamp>,
    /// When and why other nodes have stopped with a faulty Raft log.
    pub(super) faults: BTreeMap<NodeId, (Timestamp, String)>,
    /// Whether this node's audit log was damaged, and no audit record says so yet.
    pub(super) history_rebuilt: bool,
    /// Whether this node was the trio leader at its last tick, and its commits were not stuck.
    pub(super) leads: bool,
    /// How old the last committed audit record was when this node applied it, by the wall clock.
    /// After a restart, that can be hours. `None` before the first record.
    pub(super) last_record_delay: Option<Duration>,
    pub(super) audit: Box<AuditReport>,
    pub(super) authentication_problems: AuthenticationProblems,
    pub(super) groups: GroupSummary,
    pub(super) node_records: NodeRecords,
    pub(super) unreviewed: UnreviewedPlans,
    /// When Kafka last refused a change from this node because of a missing permission. `None` if a
    /// step has succeeded since.
    denied_at: Option<Timestamp>,
    report_due_at: Timestamp,
    missing_metadata_logged: bool,
}

impl Observations {
    pub(super) fn new(
        voters: BTreeSet<NodeId>,
        tracker: BrokerTracker,
        pause_file: PauseFile,
    ) -> Self {
        Self {
            me: tracker.node(),
            voters,
            tracker,
            fresh_log_end_offsets: FreshLogEndOffsets::default(),
            reports: BTreeMap::new(),
            member_stores: BTreeMap::new(),
            votes_alone: false,
            in_other_trio: BTreeMap::new(),
            duplicates: BTreeMap::new(),
            faults: BTreeMap::new(),
            pause_file,
            history_rebuilt: false,
            leads: false,
            last_record_delay: None,
            audit: Box::default(),
            authentication_problems: AuthenticationProblems::default(),
            groups: GroupSummary::default(),
            node_records: NodeRecords::default(),
            unreviewed: UnreviewedPlans::default(),
            denied_at: None,
            report_due_at: Timestamp(0),
            missing_metadata_logged: false,
        }
    }

    pub(super) fn report_is_due(&self, now: Timestamp) -> bool {
        now >= self.report_due_at
    }

    /// Builds this node's report for the other nodes, and sets when the next one is due. Also drops
    /// the reports that are older than [`REPORT_KEPT_FOR`].
    pub(super) fn next_report(
        &mut self,
        now: Timestamp,
        head: ChainHead,
        policy: Digest,
    ) -> PeerReport {
        self.report_due_at = now.plus(ROUND_INTERVAL);
        self.reports
            .retain(|_, (at, _)| now.since(*at) < REPORT_KEPT_FOR);

        let report = self.own_report(now, head, policy);
        self.reports.insert(self.me, (now, report.clone()));
        report
    }

    /// Refreshes this node's entry in `reports` without sending it, so that a snapshot contains the
    /// node's current view.
    pub(super) fn update_own_report(&mut self, now: Timestamp, head: ChainHead, policy: Digest) {
        self.reports
            .insert(self.me, (now, self.own_report(now, head, policy)));
    }

    fn own_report(&self, now: Timestamp, head: ChainHead, policy: Digest) -> PeerReport {
        PeerReport {
            report: self.tracker.report(now),
            controller_ok_ago: self.tracker.readings().controller_ok_ago(now),
            changes_denied: self.changes_denied(now),
            authentication_problems: self.authentication_problems.clone(),
            pause_file: self.pause_file,
            unrecorded: self.node_records.unrecorded(),
            head,
            policy,
            history_rebuilt: self.history_rebuilt,
            leads: self.leads,
            audit: self.audit.clone(),
            setting_digests: self.node_records.setting_digests(),
        }
    }

    /// Returns whether any node has got Kafka's late response to the request of a fast failover.
    /// Only the node that sent the request gets the response, and it may no longer be the trio
    /// leader.
    ///
    /// Another node's report counts only if that node has the same last audit record as this one,
    /// `head`. A node that lacks audit records may mean an equal request of an earlier failover.
    pub(super) fn has_response(&self, request: &OpenRequest, head: ChainHead) -> bool {
        if self.node_records.late_responses().contains(request) {
            return true;
        }

        self.reports
            .values()
            .filter(|(_, report)| report.head == head)
            .filter_map(|(_, report)| report.unrecorded.as_ref())
            .any(|unrecorded| unrecorded.late_responses.contains(request))
    }

    fn audit_report(&self, node: NodeId, now: Timestamp) -> Option<&AuditReport> {
        let (at, report) = self.reports.get(&node)?;
        (now.since(*at) < AUDIT_REPORT_AGE_MAX).then_some(&*report.audit)
    }

    /// Returns the last audit record that each node has stored on disk. Nodes without a recent
    /// report, or whose audit log is not open yet, are left out.
    pub(super) fn stored_heads(&self, now: Timestamp) -> BTreeMap<NodeId, ChainHead> {
        self.voters
            .iter()
            .filter_map(|node| Some((*node, self.audit_report(*node, now)?.stored?)))
            .collect()
    }

    /// Returns the range of audit records that every node reports as lost, or every node as
    /// expired. The trio leader records it as a gap in the audit log. `None` if the nodes do not
    /// agree, or if the gaps in `recorded` make the range outdated.
    ///
    /// A majority is not enough: a silent node may be the only one that still has the records. And
    /// a wrong clock or retention setting on one node must not delete records.
    pub(super) fn agreed_gap(&self, now: Timestamp, recorded: &[AuditGap]) -> Option<AuditGap> {
        let mut gap = self.audit.proposed_gap?;
        for node in &self.voters {
            let other = self.audit_report(*node, now)?.proposed_gap?;
            if other.after != gap.after || other.reason != gap.reason {
                return None;
            }
            if other.end.index < gap.end.index {
                gap = other;
            }
        }

        // A node keeps proposing a gap until it has applied the audit record that names the gap. Do
        // not record such a proposal again.
        let is_outdated = recorded.iter().any(|old| {
            old.covers(&gap)
                || (gap.overlaps(old) && !gap.covers(old))
                || (gap.reason == AuditGapReason::Lost && old.after == gap.after)
        });
        (!is_outdated).then_some(gap)
    }

    /// Learns from the result of a plan's step whether Kafka denies this node's changes for lack of
    /// a permission. If that has changed, returns `Changed::OwnView`, so that the other nodes get a
    /// report at once. They could otherwise make this node the trio leader again, although it
    /// cannot act.
    pub(super) fn note_step(&mut self, now: Timestamp, status: &StepStatus) -> Changed {
        let before = self.changes_denied(now);
        match status {
            StepStatus::Refused(StepRefusal::Denied) => self.denied_at = Some(now),
            StepStatus::Done { .. } => self.denied_at = None,
            _ => {}
        }

        if self.changes_denied(now) == before {
            Changed::RunningPlan
        } else {
            Changed::OwnView
        }
    }

    fn changes_denied(&self, now: Timestamp) -> ChangesDenied {
        let is_denied = self.authentication_problems.lacks_permissions
            || self.denied_at.is_some_and(|at| now.since(at) < DENIED_FOR);
        if is_denied {
            ChangesDenied::Yes
        } else {
            ChangesDenied::No
        }
    }

    /// Remembers the fault in its Raft log with which another node stops. `receive_report` forgets
    /// it when that node is back.
    pub(super) fn receive_fault(&mut self, now: Timestamp, from: NodeId, reason: &str) {
        let printable = reason.chars().filter(|c| !c.is_control());
        let reason = printable.take(FAULT_CHARS_MAX).collect();
        self.faults.insert(from, (now, reason));
    }

    /// Stores another node's report. Returns `Changed::Decision` if it differs from the last one in
    /// a way that can change a decision.
    ///
    /// Reports do not go through Raft (decision 1), and their age counts from their arrival,
    /// because the nodes do not compare clocks (invariant 12). A report that was delayed therefore
    /// looks newer than it is, and may call a broker unreachable that responds again. One such
    /// report cannot start a failover, which needs the votes of two nodes. If a node falls silent,
    /// its last report stops counting as a vote after `report_age_max`.
    pub(super) fn receive_report(
        &mut self,
        now: Timestamp,
        from: NodeId,
        report: PeerReport,
    ) -> Changed {
        if from == self.me || !self.voters.contains(&from) {
            return Changed::Nothing;
        }

        let changes_decision = self.reports.get(&from).is_none_or(|(_, old)| {
            old.pause_file != report.pause_file || can_change_decision(&old.report, &report.report)
        });
        self.reports.insert(from, (now, report));
        self.faults
            .retain(|node, (at, _)| *node != from || now.since(*at) < FAULTED_NODE_STOPS_WITHIN);

        if changes_decision {
            Changed::Decision
        } else {
            Changed::Nothing
        }
    }

    /// Returns whether Tanist is paused by a node's pause file, or because Raft has only one voter.
    /// `tanist resume` cannot end these pauses.
    pub(super) fn is_paused_by_nodes(&self, state: &State) -> bool {
        self.votes_alone || self.paused_by_file(state).is_some()
    }

    /// Returns a node whose pause file pauses the trio, with the state of that file. If there are
    /// several, this node comes first.
    ///
    /// If a node is silent, the last recorded state of its pause file counts, so a pause does not
    /// end because a node fails. An operator may have removed that file since, and Tanist then
    /// stays paused for too long. That is the smaller harm: Kafka still fails over by itself, while
    /// a pause that ends by mistake lets Tanist change a cluster on which people are working. For
    /// the same reason, an unreadable file counts as a pause (invariant 6).
    pub(super) fn paused_by_file(&self, state: &State) -> Option<(NodeId, PauseFile)> {
        let others = self.voters.iter().filter(|node| **node != self.me);
        std::iter::once(&self.me)
            .chain(others)
            .filter_map(|node| {
                let file = self
                    .reported_pause_file(*node)
                    .or_else(|| state.pause_files.get(node).copied())?;
                Some((*node, file))
            })
            .find(|(_, file)| file.pauses())
    }

    /// Returns the nodes whose pause file is in another state than the replicated state says, each
    /// with the new state. The trio leader records these changes.
    pub(super) fn changed_pause_files(&self, state: &State) -> Vec<(NodeId, PauseFile)> {
        self.voters
            .iter()
            .filter_map(|node| Some((*node, self.reported_pause_file(*node)?)))
            .filter(|(node, file)| {
                *file != state.pause_files.get(node).copied().unwrap_or_default()
            })
            .collect()
    }

    fn reported_pause_file(&self, node: NodeId) -> Option<PauseFile> {
        if node == self.me {
            return Some(self.pause_file);
        }
        self.reports.get(&node).map(|(_, report)| report.pause_file)
    }

    /// Returns a log line when this node has failed to read Kafka's metadata for
    /// `MISSING_METADATA_AFTER`, and another when it succeeds again. Each is returned only once per
    /// outage.
    pub(super) fn metadata_log_line(&mut self, now: Timestamp) -> Option<String> {
        let readings = self.tracker.readings();
        let metadata = readings.metadata.as_ref();
        if metadata
            .is_some_and(|metadata| now.since(metadata.confirmed_at) < MISSING_METADATA_AFTER)
        {
            let was_missing = std::mem::take(&mut self.missing_metadata_logged);
            return was_missing.then(|| "the cluster's metadata is available again".to_owned());
        }

        let (since, error) = readings.probe_errors.get(&ProbeKind::Metadata)?;
        if self.missing_metadata_logged || now.since(*since) < MISSING_METADATA_AFTER {
            return None;
        }

        self.missing_metadata_logged = true;
        Some(probe_error_line(ProbeKind::Metadata, *error))
    }
}

/// Returns whether two reports of a node differ in a field that can change a decision.
fn can_change_decision(old: &Report, new: &Report) -> bool {
    if old.reaches_controller != new.reaches_controller
        || old.local_health != new.local_health
        || !old.brokers.keys().eq(new.brokers.keys())
    {
        return true;
    }

    std::iter::zip(old.brokers.values(), new.brokers.values()).any(|(old, new)| {
        let old_lag = &old.metadata_lag;
        let new_lag = &new.metadata_lag;
        old.reachability != new.reachability
            || old.client_traffic != new.client_traffic
            || old_lag.state != new_lag.state
            || old_lag.records_since_unreachable != new_lag.records_since_unreachable
            || old_lag.lagged_since_unreachable != new_lag.lagged_since_unreachable
    })
}
