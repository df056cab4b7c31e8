//! What this node knows without the log: its own view of the brokers, the other nodes' reports and
//! the pause files.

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

/// How long `status` shows a report. For decisions, the policy sets a shorter limit.
const REPORT_KEPT_FOR: Duration = Duration::from_secs(10);

/// After how long without metadata a node logs a warning. Restarts of a broker or of this node take
/// less.
const MISSING_METADATA_AFTER: Duration = Duration::from_secs(5);

/// After this time without a report, the audit log of a node is unknown. That is eight reports.
const AUDIT_REPORT_AGE_MAX: Duration = Duration::from_secs(2);

/// How long a refused change counts. An operator may have granted the permission since.
const DENIED_FOR: Duration = Duration::from_mins(10);

/// A faulted node still reports while it stops. A later report shows that it was repaired.
const FAULTED_NODE_STOPS_WITHIN: Duration = Duration::from_secs(5);

/// Limits how much of another node's text an alert shows.
const FAULT_CHARS_MAX: usize = 500;

/// Everything that this node has observed or received in reports.
#[derive(Debug)]
pub(super) struct Observations {
    me: NodeId,
    voters: BTreeSet<NodeId>,
    /// This node's own view of the brokers.
    pub(super) tracker: BrokerTracker,
    /// Empty unless this node leads.
    pub(super) fresh_log_end_offsets: FreshLogEndOffsets,
    /// The newest report of each node and when it arrived.
    pub(super) reports: BTreeMap<NodeId, (Timestamp, PeerReport)>,
    pub(super) pause_file: PauseFile,
    /// The data directory of each Raft voter.
    pub(super) member_stores: BTreeMap<NodeId, String>,
    /// Whether only one node of the trio votes in Raft. This pauses Tanist.
    ///
    /// Such a node commits by itself, while the other two may be a trio of their own that it cannot
    /// reach. Any other trio needs two of the three nodes for an intent, so only one can act.
    pub(super) votes_alone: bool,
    /// When each node last responded as a member of another trio. Only alerts depend on this.
    pub(super) in_other_trio: BTreeMap<NodeId, Timestamp>,
    /// When a second node with this name was last refused. Only alerts depend on this.
    pub(super) duplicates: BTreeMap<NodeId, Timestamp>,
    /// When and why other nodes have stopped with a faulty Raft log.
    pub(super) faults: BTreeMap<NodeId, (Timestamp, String)>,
    /// Whether this node's audit log was damaged, and no audit record says so yet.
    pub(super) history_rebuilt: bool,
    /// Whether this node led the trio and could commit audit records at its last tick.
    pub(super) leads: bool,
    /// How old the last audit record was when it arrived. After a restart, that can be hours.
    /// `None` before the first one.
    pub(super) last_record_delay: Option<Duration>,
    pub(super) audit: Box<AuditReport>,
    pub(super) authentication_problems: AuthenticationProblems,
    pub(super) groups: GroupSummary,
    pub(super) node_records: NodeRecords,
    pub(super) unreviewed: UnreviewedPlans,
    /// When Kafka last refused a change because of a missing permission.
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

    /// Returns this node's report for the other nodes, and drops the reports of nodes that are
    /// silent.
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
        }
    }

    /// Returns whether any node has got Kafka's response to this request.
    ///
    /// Only reports with this node's last audit record, `head`, count. A node that lacks records
    /// may mean an equal request of an earlier failover.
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

    /// Returns the last stored audit record of each node that reports one.
    pub(super) fn stored_heads(&self, now: Timestamp) -> BTreeMap<NodeId, ChainHead> {
        self.voters
            .iter()
            .filter_map(|node| Some((*node, self.audit_report(*node, now)?.stored?)))
            .collect()
    }

    /// Returns the audit records that every node proposes as a gap, unless `recorded` has them
    /// already.
    ///
    /// A majority is not enough: a silent node may have the only copy. And a wrong clock or setting
    /// on one node must not delete records.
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

        // The nodes repeat their proposals until they have applied the audit record.
        let is_outdated = recorded.iter().any(|old| {
            old.covers(&gap)
                || (gap.overlaps(old) && !gap.covers(old))
                || (gap.reason == AuditGapReason::Lost && old.after == gap.after)
        });
        (!is_outdated).then_some(gap)
    }

    /// Learns from a step whether Kafka accepts this node's changes. The other nodes must know it
    /// at once. Otherwise, they may give the leadership back to this node.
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

    /// Remembers why another node stops, until that node is back.
    pub(super) fn receive_fault(&mut self, now: Timestamp, from: NodeId, reason: &str) {
        let printable = reason.chars().filter(|c| !c.is_control());
        let reason = printable.take(FAULT_CHARS_MAX).collect();
        self.faults.insert(from, (now, reason));
    }

    /// Stores another node's report.
    ///
    /// Reports do not go through Raft (decision 1), and their age counts from their arrival,
    /// because the nodes do not compare clocks (invariant 12). A report that was delayed therefore
    /// looks newer than it is, and may accuse a broker that responds again. One such report cannot
    /// start a failover, which needs the votes of two nodes. If a node falls silent, its last
    /// report stops counting as a vote after `report_age_max`.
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

    /// Returns whether a pause applies that `tanist resume` cannot end.
    pub(super) fn is_paused_by_nodes(&self, state: &State) -> bool {
        self.votes_alone || self.paused_by_file(state).is_some()
    }

    /// Returns a node whose pause file pauses the trio, this node first.
    ///
    /// If a node is silent, its last recorded pause file counts, so a pause does not end because a
    /// node fails. An operator may have removed that file since, and Tanist then stays paused for
    /// too long. That is the smaller harm: Kafka still fails over by itself, while a pause that
    /// ends by mistake lets Tanist change a cluster on which people are working. For the same
    /// reason, an unreadable file counts as a pause (invariant 6).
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

    /// Returns the pause files that differ from the recorded ones.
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

    /// Returns a log line if this node has had no metadata for `MISSING_METADATA_AFTER`, or has it
    /// again.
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
