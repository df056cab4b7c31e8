//! The replicated state. Every node derives it from the committed audit records, and gets the same
//! state.
//!
//! It uses neither a clock nor settings: everything that a rule needs, such as an expiry, is in the
//! record.

mod brokers;
mod changes;
mod demotions;
mod incidents;
mod parts;
mod recovery;
mod remedies;
mod restart;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tanist_failover::timing::PERSISTENT_AFTER;
use tanist_model::audit::change::Change;
use tanist_model::audit::chunk::Assembler;
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::demotion::{Demotions, ReplicaOrders};
use tanist_model::failover::broker_status::BrokerStatus;
use tanist_model::settings::node::NodeSettings;
use tanist_observe::partition_health::lost_replicas_by_broker;

use tanist_model::audit::record::{
    AuditRecord, Body, NodeVersion, PauseFile, Resolution, UnreadableRecord, Withdrawal,
    decode_new_record, decode_record,
};
use tanist_model::audit::write_outage::WriteOutage;
use tanist_model::basics::ids::{
    Actor, BrokerId, ClusterId, Digest, IncidentId, NodeId, PartitionId, Person, RaftIndex,
    RequestId,
};
use tanist_model::basics::time::LogTime;
use tanist_model::change::restart::Restart;
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::maintenance::{Maintenance, Maintenances};
use tanist_model::failover::outcome::{NotSentReason, Outcome, StepStatus};
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_model::failover::review::{CheckedPlan, Review};
use tanist_model::failover::snapshot::{ActiveConstraints, Snapshot};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use tanist_model::operator::notification::Notification;
use tanist_model::settings::changeable::ChangedSettings;
use tanist_model::settings::mode::Mode;

use super::event::CommittedRecord;
use brokers::ImpossibleTransition;
pub(super) use brokers::{is_attempt, returns_leadership};
pub(crate) use changes::replaced_epochs;
pub use incidents::{FailbackLoss, Incident, Symptoms};
pub use parts::{
    Intent, OperatorPause, OriginalPartitionOrder, PendingApproval, UnappliedEntry, WithdrawnPlan,
};
pub use snapshot::{SnapshotError, decode_state};

/// How many operator requests are remembered to recognise a repeated one. A request is repeated
/// within seconds, if its response was lost.
const REQUESTS_MAX: usize = 1024;

/// How many withdrawn plans are remembered, to tell an operator who approves one what replaced it.
const WITHDRAWN_PLANS_MAX: usize = 16;

/// The state after all committed audit records.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct State {
    /// The index and hash of the newest audit record.
    pub head: ChainHead,
    /// The newest applied entry of the Raft log.
    pub applied: RaftIndex,
    /// The log time of the newest audit record.
    pub last_record_at: LogTime,
    /// When the present trio leader recorded its election.
    #[serde(default)]
    pub trio_leader_elected_at: LogTime,
    /// The highest format version among the audit records so far.
    pub record_version: u16,
    /// The Kafka cluster that the trio watches.
    pub cluster_id: Option<ClusterId>,
    /// The digest of the trio leader's policy.
    pub policy: Option<Digest>,
    /// The trio leader's mode.
    pub mode: Option<Mode>,
    /// The settings of Tanist that people have changed.
    pub settings: ChangedSettings,
    /// The pause that an operator requested.
    pub operator_pause: Option<OperatorPause>,
    /// The brokers in maintenance. An expired maintenance stays in here until the next audit record
    /// is applied.
    pub maintenance: Maintenances,
    /// The demoted brokers, until they are promoted.
    pub demotions: Demotions,
    /// The replica orders that a promotion restores.
    pub orders_before_demotion: ReplicaOrders,
    /// The newest rolling restart.
    pub restart: Option<Restart>,
    /// The nodes with a pause file, according to their last reports.
    pub pause_files: BTreeMap<NodeId, PauseFile>,
    /// The build with which each node has last started.
    #[serde(default)]
    pub node_versions: BTreeMap<NodeId, NodeVersion>,
    /// The settings with which each node has last started.
    #[serde(default)]
    pub node_settings: BTreeMap<NodeId, NodeSettings>,
    /// For each node, the wall-clock time at which its last recorded batch of refused requests
    /// ends.
    #[serde(default)]
    pub refusals_until_wall_ms: BTreeMap<NodeId, u64>,
    /// The data directory with which each node has last joined.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub member_stores: BTreeMap<NodeId, String>,
    /// The open incidents, with the facts that people are told about each outage. Decisions read
    /// `brokers` instead.
    pub incidents: BTreeMap<IncidentId, Incident>,
    /// Plans that wait for approval.
    pub pending_approvals: BTreeMap<PlanDigest, PendingApproval>,
    /// Plans that no longer wait for approval, oldest first.
    pub withdrawn_plans: VecDeque<WithdrawnPlan>,
    /// The plans that Tanist has decided to run, and whose outcome is not recorded yet.
    pub intents: BTreeMap<PlanDigest, Intent>,
    /// When a plan was last stopped because Raft commits were too slow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_commit_at: Option<LogTime>,
    /// The replica orders from before Tanist changed them, until they are restored.
    pub original_orders: BTreeMap<PartitionId, OriginalPartitionOrder>,
    /// What Tanist remembers about brokers that have failed.
    pub brokers: BTreeMap<BrokerId, BrokerStatus>,
    /// For each ongoing interruption of writes: its incident, and the time and the content of its
    /// last audit record.
    pub write_outages: Vec<(Option<IncidentId>, LogTime, WriteOutage)>,
    /// The active alerts by their keys.
    pub alerts: BTreeMap<String, Notification>,
    /// For each broker whose incident is closed, the alert about it that has not ended yet. If the
    /// broker fails again, that alert continues, and people get no new one.
    pub alerts_of_recovered: BTreeMap<BrokerId, IncidentId>,
    /// The Kafka records that recent failbacks have deleted. An entry stays after its incident is
    /// closed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failback_losses: BTreeMap<IncidentId, FailbackLoss>,
    /// The nodes whose audit log was damaged, and when they rebuilt it.
    pub rebuilt_audit_logs: BTreeMap<NodeId, LogTime>,
    /// The ranges of records that the audit log does not store, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub audit_gaps: Vec<AuditGap>,
    /// The newest loss of audit records, and when it was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_loss: Option<(LogTime, AuditGap)>,
    /// The requested changes: all open ones, and the newest of those that have ended.
    pub changes: BTreeMap<ChangeId, Change>,
    /// When assistants have suggested changes, oldest first.
    pub suggested_at: VecDeque<LogTime>,
    /// The latest operator requests, oldest first.
    pub recent_requests: VecDeque<(Person, RequestId)>,
    /// The entries of an audit record that is not complete yet.
    #[serde(skip)]
    partial_record: Assembler,
}

impl State {
    /// Applies a committed entry. Returns the audit record that it completes.
    ///
    /// A node that cannot read a record must stop, because the other nodes may have applied it.
    pub fn apply(
        &mut self,
        index: RaftIndex,
        entry: &[u8],
    ) -> Result<Option<CommittedRecord>, UnappliedEntry> {
        let applied = self.apply_predecoded(index, entry, |_| None)?;
        Ok(applied.map(|(committed, _)| committed))
    }

    /// Applies a whole audit record from a verified audit log, as the Raft entry `index`.
    pub fn apply_stored(&mut self, index: RaftIndex, bytes: &[u8]) -> Result<(), UnappliedEntry> {
        self.applied = index;
        self.apply_decoded(index, bytes.to_vec(), decode_record(bytes))?;
        Ok(())
    }

    /// Applies a committed entry like `apply`, but takes the audit record from `decoded` if its
    /// bytes were decoded before. If the record has a broker transition that is impossible in the
    /// broker's phase, returns that too.
    pub(super) fn apply_predecoded(
        &mut self,
        index: RaftIndex,
        entry: &[u8],
        decoded: impl FnOnce(&[u8]) -> Option<AuditRecord>,
    ) -> Result<Option<(CommittedRecord, Option<ImpossibleTransition>)>, UnappliedEntry> {
        self.applied = index;
        if entry.is_empty() {
            return Ok(None);
        }

        let complete = self
            .partial_record
            .push_entry(entry)
            .map_err(|error| UnappliedEntry::UnexpectedChunk(index, error))?;
        let Some(bytes) = complete else {
            return Ok(None);
        };

        let record = decoded(&bytes).map_or_else(|| decode_new_record(&bytes), Ok);
        self.apply_decoded(index, bytes, record).map(Some)
    }

    fn apply_decoded(
        &mut self,
        index: RaftIndex,
        bytes: Vec<u8>,
        record: Result<AuditRecord, UnreadableRecord>,
    ) -> Result<(CommittedRecord, Option<ImpossibleTransition>), UnappliedEntry> {
        let record = match record {
            Ok(record) => record,
            Err(UnreadableRecord::NewerVersion(version)) => {
                return Err(UnappliedEntry::UnsupportedVersion(index, version));
            }
            Err(UnreadableRecord::Malformed(error)) => {
                return Err(UnappliedEntry::Unreadable(index, error));
            }
        };
        self.record_version = self.record_version.max(record.version);
        self.head = self.head.extend(&bytes);

        // Log time never goes back.
        self.last_record_at = self.last_record_at.max(record.at);
        self.drop_expired();
        let impossible = self.impossible_transition(&record);
        self.apply_record(&record);
        self.outdate_restart_check(&record);
        self.update_incident(record.incident, |incident| incident.cost.note(&record));
        if let Some((by, request)) = operator_request(&record.body) {
            self.remember_request(by, request);
        }

        let committed = CommittedRecord {
            raft_index: index,
            head: self.head,
            bytes,
            record,
        };
        Ok((committed, impossible))
    }

    /// Returns a function that decodes the audit record which this entry completes, if the record
    /// has several chunks.
    ///
    /// A plan for 30,000 partitions has about 3 MB, which takes too long for the event loop.
    pub(super) fn large_record(
        &self,
        entry: &[u8],
    ) -> Option<impl FnOnce() -> Option<AuditRecord> + Send + use<>> {
        if !Assembler::is_last_chunk(entry) {
            return None;
        }

        let mut chunks = self.partial_record.clone();
        let last = entry.to_vec();
        // Errors are reported when the entry is applied.
        Some(move || decode_new_record(&chunks.push_entry(&last).ok()??).ok())
    }

    /// Returns the pauses and the status of each broker, which limit decisions.
    pub(super) fn active_constraints(
        &self,
        is_paused_by_nodes: bool,
        now: LogTime,
    ) -> ActiveConstraints {
        let active = self.changes.values().filter(|change| change.is_active());
        ActiveConstraints {
            paused: self.operator_pause.is_some() || is_paused_by_nodes,
            maintenance: self.active_maintenance(now),
            demoted: self.demotions.keys().copied().collect(),
            added_first: active
                .flat_map(|change| change.added_first.iter())
                .collect(),
            have_elected: self
                .changes
                .iter()
                .filter(|(_, change)| {
                    change
                        .elected_at
                        .is_some_and(|at| now.since(at) < PERSISTENT_AFTER)
                })
                .map(|(id, _)| *id)
                .collect(),
            in_flight: self.intents.values().map(|intent| intent.incident).next(),
            brokers: self.brokers.clone(),
            isolation: None,
        }
    }

    /// Returns the brokers in maintenance.
    pub fn active_maintenance(&self, now: LogTime) -> BTreeSet<BrokerId> {
        self.maintenance
            .iter()
            .filter(|(_, work)| now < work.until)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns for each broker the partitions that have lost their replica on it, if the request of
    /// its fast failover can be the cause.
    pub(super) fn lost_replicas(
        &self,
        metadata: &ClusterMetadata,
    ) -> BTreeMap<BrokerId, PartitionSet> {
        self.brokers
            .keys()
            .filter_map(|broker| {
                lost_replicas_by_broker(metadata, self.orders_at_risk(*broker)).remove_entry(broker)
            })
            .collect()
    }

    /// Returns whether a broker has lost a replica during an outage, or is still replicating it
    /// again.
    pub(super) fn lacks_replicas(&self, broker: BrokerId, metadata: &ClusterMetadata) -> bool {
        self.orders_at_risk(broker).any(|(id, replicas)| {
            metadata.partitions.get(id).is_some_and(|now| {
                !now.isr.contains(&broker)
                    && now
                        .replicas
                        .iter()
                        .all(|replica| replicas.contains(replica))
            })
        })
    }

    /// Returns whether a plan of this incident runs, or has no recorded outcome yet.
    pub(super) fn has_intent(&self, incident: IncidentId) -> bool {
        self.intents
            .values()
            .any(|intent| self.incidents_of(intent).contains(&incident))
    }

    /// Returns the incident of a plan, and the incidents of the other failed brokers that the plan
    /// covers.
    fn incidents_of(&self, intent: &Intent) -> Vec<IncidentId> {
        intent
            .plan
            .also_failed
            .keys()
            .filter_map(|broker| self.outage(*broker))
            .map(|outage| outage.incident)
            .chain([intent.incident])
            .collect()
    }

    /// Returns whether a request was already carried out.
    pub fn has_seen_request(&self, by: &Person, request: RequestId) -> bool {
        self.recent_requests
            .iter()
            .any(|(person, id)| person == by && *id == request)
    }

    fn apply_record(&mut self, record: &AuditRecord) {
        match &record.body {
            Body::Initialized { cluster } => self.cluster_id = Some(cluster.clone()),
            Body::PolicyChanged { settings } => {
                let mode = settings
                    .get("mode")
                    .and_then(|mode| mode.trim_matches('"').parse().ok());
                self.policy = Some(record.policy);
                self.mode = mode;
            }
            Body::IncidentOpened(finding) => self.note_first_failure(record, finding),
            Body::FailedAgain(finding) => self.note_next_failure(record, finding),
            Body::IncidentReclassified { to, .. } => {
                self.update_incident(record.incident, |incident| {
                    incident.symptoms = Symptoms::of(to)
                });
                self.reclassify_outage(to, record.at);
            }
            Body::BrokerChanged { broker, transition } => {
                self.apply_transition(*broker, transition, record.at)
            }
            Body::Decided(decision) => self.apply_decision(record, decision),
            Body::Outcome(outcome) => self.close_intent(record.at, outcome),
            Body::RequestEnded {
                request, intact, ..
            } => self.end_request(record.incident, request, intact),
            Body::Approved { plan, by, .. } => {
                if let Some(pending) = self.pending_approvals.get_mut(plan) {
                    pending.approvals.insert(by.clone());
                }
            }
            Body::Rejected { plan, .. } => self.reject_plan(*plan),
            Body::Withdrawn { plan, why } => self.withdraw_plan(plan, why),
            Body::Paused { by, reason, .. } => {
                self.operator_pause = Some(OperatorPause {
                    by: by.clone(),
                    reason: reason.clone(),
                    since: record.at,
                    wall_ms: record.wall_ms,
                });
            }
            Body::Resumed { .. } => self.operator_pause = None,
            Body::MaintenanceBegan {
                brokers,
                lasts,
                by,
                reason,
                ..
            } => {
                let maintenance = new_maintenance(by, reason, *lasts, record.at, record.wall_ms);
                self.maintenance
                    .extend(brokers.iter().map(|broker| (*broker, maintenance.clone())));
            }
            Body::MaintenanceEnded { brokers, .. } => {
                self.maintenance
                    .retain(|broker, _| !brokers.contains(broker));
            }
            Body::PauseFileChanged { node, file } if file.pauses() => {
                self.pause_files.insert(*node, *file);
            }
            Body::PauseFileChanged { node, .. } => {
                self.pause_files.remove(node);
            }
            Body::NodeSettingsChanged { node, settings, .. } => {
                self.node_settings.insert(*node, settings.clone());
            }
            Body::NodeVersionChanged { node, version } => {
                self.node_versions.insert(*node, version.clone());
            }
            Body::RequestsRefused { node, batch } => {
                self.refusals_until_wall_ms
                    .insert(*node, batch.until_wall_ms);
            }
            Body::Alert { alert } => {
                self.alerts.insert(alert.key.clone(), alert.clone());
            }
            Body::AlertEnded { key } => self.end_alert(key),
            Body::AuditGap { gap, .. } => self.apply_gap(record.at, *gap),
            Body::AuditLogRebuilt { node } => {
                self.rebuilt_audit_logs.insert(*node, record.at);
            }
            Body::Review(review) => self.apply_review(record, review),
            Body::IncidentClosed { resolution } => {
                self.note_resolution(record.incident, *resolution)
            }
            Body::InactionRepeated { why, .. } => self.note_waiting(record.incident, why),
            Body::Change(change) => self.apply_change(record, change),
            Body::Restart { event, by, .. } => self.apply_restart(record, event, by),
            Body::MemberJoined { node, store } => {
                self.member_stores.insert(*node, store.clone());
            }
            Body::TrioRecovered { by, .. } => self.apply_recovery(record, by),
            Body::WriteOutage(outage) => self.note_write_outage(record, outage),
            Body::TrioLeaderElected => self.trio_leader_elected_at = record.at,
            Body::Unwatched { .. }
            | Body::LeadershipTransferred { .. }
            | Body::IntentExtended { .. }
            | Body::FailedOverTogether(_) => {}
        }
    }

    fn note_first_failure(&mut self, record: &AuditRecord, finding: &Finding) {
        // The index of this audit record is the incident ID.
        let id = IncidentId(self.head.index.0);
        self.open_incident(id, record, finding);

        // The broker can already have an outage. After Raft has dropped a batch of audit records, a
        // part of it can still be committed before the batch that replaces it. The records of both
        // batches then belong to the first incident.
        if self.outage(finding.broker).is_none() {
            self.begin_outage(id, finding, record.at);
        }
    }

    fn note_next_failure(&mut self, record: &AuditRecord, finding: &Finding) {
        if let Some(id) = record.incident.filter(|id| self.broker_of(*id).is_some()) {
            self.update_incident(Some(id), |incident| {
                *incident = Incident {
                    loss: std::mem::take(&mut incident.loss),
                    ..Incident::new(record, finding, incident.alert)
                };
            });
            self.begin_outage(id, finding, record.at);
        }
    }

    fn end_alert(&mut self, key: &str) {
        self.alerts.remove(key);
        self.alerts_of_recovered
            .retain(|_, alert| alert.to_string() != key);
        self.forget_settled_failures();
    }

    fn note_write_outage(&mut self, record: &AuditRecord, outage: &WriteOutage) {
        self.write_outages
            .retain(|(incident, ..)| *incident != record.incident);
        if outage.ended_ago.is_none() {
            self.write_outages
                .push((record.incident, record.at, outage.clone()));
        }
    }

    fn apply_gap(&mut self, at: LogTime, gap: AuditGap) {
        self.audit_gaps = gap.added_to(&self.audit_gaps);
        if gap.reason == AuditGapReason::Lost {
            self.audit_loss = Some((at, gap));
        }
    }

    /// Drops what has expired. Otherwise the state grows with every broker that has ever failed.
    fn drop_expired(&mut self) {
        let now = self.last_record_at;
        self.maintenance
            .retain(|_, maintenance| now < maintenance.until);
        self.failback_losses.retain(|_, loss| now < loss.told_until);
        self.drop_empty_broker_statuses(now);
    }

    fn apply_review(&mut self, record: &AuditRecord, review: &Review) {
        let incident = record.incident;
        let change = incident.and_then(|id| self.changes.get_mut(&ChangeId(id)));
        if let Some(change) = change
            && change.steps_done == 0
        {
            change.review = Some(Box::new(review.clone()));
            if change.approved_at.is_none() {
                change.reviewed_at = Some(record.at);
            }
        }

        let failover_breaks_rule =
            review.breaks_rule() && review.checked_as() == Some(CheckedPlan::Failover);
        self.note_review(incident, review.outcome(), failover_breaks_rule);
        if failover_breaks_rule {
            self.update_incident(incident, |incident| {
                incident.broken_rule = Some(Box::new(review.clone()));
            });
        }
    }

    /// Notes why Tanist does not act. `None` if its last decision was a plan.
    fn note_inaction(&mut self, id: Option<IncidentId>, why: Option<&Inaction>) {
        self.note_objections(id, why);
        self.update_incident(id, |incident| incident.inaction = why.cloned());
    }

    /// Notes what a change or a failback waits for. This needs its own path, because neither gets a
    /// decision record while it has no plan.
    fn note_waiting(&mut self, id: Option<IncidentId>, why: &Inaction) {
        self.hold_change(id, Some(why));

        // A reason to wait is noted in the incident only if it is an obstacle to the failback, or
        // if it replaces one. An obstacle would otherwise still be shown after it is gone.
        self.update_incident(id, |incident| {
            let is_about_obstacle = incident
                .inaction
                .iter()
                .chain([why])
                .any(Inaction::is_obstacle_to_failback);
            if is_about_obstacle {
                incident.inaction = Some(why.clone());
            }
        });
    }

    fn apply_decision(&mut self, record: &AuditRecord, decision: &Decision) {
        self.note_finding_of(decision, record.at);
        self.note_loss_left_to_person(decision, record.at);
        self.forget_temporary_orders(&decision.snapshot);
        self.note_review_wait(decision, record.at);
        if matches!(
            decision.verdict,
            DecidedAction::Act { .. } | DecidedAction::AwaitApproval { .. }
        ) {
            self.withdrawn_plans
                .retain(|withdrawn| Some(withdrawn.digest) != decision.plan_digest);
        }

        // Tanist never decides to act or to ask for approval without a plan and an incident.
        let plan = decision.plan.as_ref().zip(decision.plan_digest);
        match &decision.verdict {
            DecidedAction::Act {
                cool_down_until, ..
            } => {
                let Some(((plan, digest), incident)) = plan.zip(record.incident) else {
                    return;
                };

                let intent = Intent {
                    incident,
                    plan: plan.clone(),
                    term: record.term,
                    node: record.written_by,
                    record: self.head.index,
                };
                self.apply_intent(intent, digest, &decision.snapshot, *cool_down_until);
            }
            DecidedAction::AwaitApproval {
                expires_at,
                approvals_needed,
            } => {
                let Some(((plan, digest), incident)) = plan.zip(record.incident) else {
                    return;
                };

                let pending = PendingApproval {
                    incident,
                    plan: plan.clone(),
                    known_partitions: decision
                        .snapshot
                        .metadata
                        .partitions
                        .keys()
                        .copied()
                        .collect(),
                    expires_at: *expires_at,
                    approvals_required: *approvals_needed,
                    blocking_followers: decision.blocking_followers().cloned(),
                    approvals: BTreeSet::new(),
                    record: self.head.index,
                };
                self.pending_approvals.insert(digest, pending);
                self.note_proposed_canary(incident, plan, &decision.snapshot);
                self.note_inaction(Some(incident), None);
            }
            DecidedAction::WouldAct => {
                self.update_incident(record.incident, |incident| {
                    incident.would_act = decision.plan_digest;
                });
                self.note_inaction(record.incident, None);
            }
            DecidedAction::DoNothing(why) => self.note_inaction(record.incident, Some(why)),
        }
    }

    fn apply_intent(
        &mut self,
        intent: Intent,
        digest: PlanDigest,
        snapshot: &Snapshot,
        cool_down_until: LogTime,
    ) {
        self.hold_change(Some(intent.incident), None);
        self.pending_approvals.remove(&digest);

        for id in self.incidents_of(&intent) {
            if let Some(broker) = self.broker_of(id) {
                self.begin_plan(broker, &intent.plan, snapshot, cool_down_until);
            }
            if intent.plan.isolated_broker().is_none() {
                self.update_incident(Some(id), |incident| {
                    incident.last_plan = Some((digest, None));
                    incident.has_plan_failed = false;
                });
                self.note_inaction(Some(id), None);
            }
        }

        self.intents.insert(digest, intent);
    }

    fn close_intent(&mut self, at: LogTime, outcome: &Outcome) {
        let Some(intent) = self.intents.remove(&outcome.plan) else {
            return;
        };

        let too_slow = StepStatus::NotSent(NotSentReason::SlowCommit);
        if outcome.steps.iter().any(|step| step.status == too_slow) {
            self.slow_commit_at = Some(at);
        }

        let plan = &intent.plan;
        self.note_moves_for_demotions(plan, outcome);
        if let Origin::Change { change, stage, .. } = plan.origin {
            return self.finish_change_step(at, change, stage, plan, outcome);
        }

        if returns_leadership(&plan.origin) {
            self.note_failback_loss(intent.incident, outcome.deleted_records(), at);
        }

        for id in self.incidents_of(&intent) {
            if let Some(broker) = self.broker_of(id) {
                self.end_plan(broker, plan, outcome);
            }
            if plan.isolated_broker().is_none() {
                self.update_incident(Some(id), |incident| {
                    incident.note_outcome(plan, outcome, id == intent.incident, at);
                });
            }
        }
    }

    fn note_resolution(&mut self, id: Option<IncidentId>, resolution: Resolution) {
        let Some(broker) = id.and_then(|id| self.broker_of(id)) else {
            return;
        };

        self.pending_approvals
            .retain(|_, pending| Some(pending.incident) != id);
        self.close_incident(broker);
        self.end_outage(broker, resolution);
        self.forget_settled_failures();
    }

    /// Returns the plan that waits for an approval and covers this incident's broker. It can be a
    /// joint plan for several brokers, such as a whole rack.
    pub(super) fn pending_plan_for(
        &self,
        id: IncidentId,
    ) -> Option<(&PlanDigest, &PendingApproval)> {
        let broker = self.broker_of(id);
        self.pending_approvals.iter().find(|(_, pending)| {
            pending.incident == id
                || pending
                    .plan
                    .failed_brokers()
                    .any(|(failed, _)| Some(failed) == broker)
        })
    }

    fn reject_plan(&mut self, digest: PlanDigest) {
        let Some(PendingApproval { plan, .. }) = self.pending_approvals.remove(&digest) else {
            return;
        };

        self.note_rejection(&plan);
    }

    fn withdraw_plan(&mut self, digest: &PlanDigest, why: &Withdrawal) {
        let Some(PendingApproval { plan, incident, .. }) = self.pending_approvals.remove(digest)
        else {
            return;
        };

        self.withdrawn_plans.push_back(WithdrawnPlan {
            digest: *digest,
            plan,
            incident,
            reason: why.clone(),
        });
        while self.withdrawn_plans.len() > WITHDRAWN_PLANS_MAX {
            self.withdrawn_plans.pop_front();
        }
    }

    fn remember_request(&mut self, by: &Person, request: RequestId) {
        self.recent_requests.push_back((by.clone(), request));
        while self.recent_requests.len() > REQUESTS_MAX {
            self.recent_requests.pop_front();
        }
    }
}

/// Returns the request that an audit record carries out, and who made it. `apply_change` itself
/// remembers the requests about changes.
fn operator_request(body: &Body) -> Option<(&Person, RequestId)> {
    match body {
        Body::Approved { by, request, .. }
        | Body::Rejected { by, request, .. }
        | Body::Paused { by, request, .. }
        | Body::Resumed { by, request }
        | Body::MaintenanceBegan { by, request, .. }
        | Body::MaintenanceEnded { by, request, .. }
        | Body::Restart {
            by: Actor::Person(by),
            request: Some(request),
            ..
        } => Some((by, *request)),
        _ => None,
    }
}

/// Returns a maintenance that begins at this time.
pub(super) fn new_maintenance(
    by: &Person,
    reason: &str,
    lasts: Duration,
    at: LogTime,
    wall_ms: u64,
) -> Maintenance {
    let until_wall_ms =
        wall_ms.saturating_add(u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
    Maintenance {
        by: by.clone(),
        reason: reason.to_owned(),
        until: at.plus(lasts),
        until_wall_ms,
    }
}
