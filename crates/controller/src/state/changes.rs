//! How the audit records about requested changes alter the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tanist_change_planner::{drains, traffic_of_rates};
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::exact::count;
use tanist_model::basics::ids::LeaderEpoch;
use tanist_model::basics::ids::{Actor, BrokerId, ChangeId, IncidentId, PartitionId, Person};
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::{ChangePlan, ChangeStage, ChangeStep};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::outcome::StepOutcome;
use tanist_model::failover::outcome::{NotSentReason, Outcome, OutcomeStatus, StepStatus};
use tanist_model::failover::plan::{Action, Plan};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, has_same_brokers};
use tanist_model::settings::changeable::ChangedSetting;
use tanist_model::settings::people::PersonSetting;

use super::State;

/// How long a change that was carried out is kept, so that people can undo it, and how many there
/// are at most.
const CARRIED_OUT_KEPT_FOR: Duration = Duration::from_hours(30 * 24);
const CARRIED_OUT_MAX: usize = 500;

/// The period in which assistants may suggest at most `SUGGESTIONS_MAX` changes. See
/// [`State::may_suggest`].
const SUGGESTIONS_COUNT_FOR: Duration = Duration::from_hours(1);
const SUGGESTIONS_MAX: usize = 20;

/// How many ended changes are kept that never ran, or are too old to undo. People only want to know
/// what became of them.
const ENDED_CHANGES_MAX: usize = 30;

/// How many partitions the stored plans of ended changes may contain together. The drains and
/// demotions that still apply have a separate budget of the same size. With more, the
/// replicated state of a large cluster would not fit into a Raft snapshot.
const PLANNED_PARTITIONS_MAX: usize = 30_000;

/// How many attempts in a row may fail before a change ends.
const FAILED_ATTEMPTS_MAX: u16 = 4;

/// How many attempts in a row may fail to remove a change's throttle. The limit is high, because a
/// throttle must not stay. The attempts take about an hour.
const CLEANUP_ATTEMPTS_MAX: u16 = 360;

impl State {
    /// Returns the changes that move partitions one after the other. Only the first one runs.
    pub(crate) fn queue(&self) -> Vec<(ChangeId, &Change)> {
        let mut queue: Vec<(ChangeId, &Change)> = self
            .changes
            .iter()
            .filter(|(_, change)| change.is_active() && change.plan.is_queued())
            .map(|(id, change)| (*id, change))
            .collect();
        queue.sort_by_key(|(id, change)| (!change.has_begun(), *id));
        queue
    }

    /// Returns the newer change for the same request, if the plan of this one was out of date.
    pub(crate) fn replacement_of(&self, id: ChangeId) -> Option<ChangeId> {
        self.changes
            .range(id..)
            .find(|(_, newer)| newer.replaces == Some(id))
            .map(|(newer, _)| *newer)
    }

    /// Returns whether Tanist may repeat the request of a change whose plan is out of date.
    ///
    /// A request that has missed its goal gets a second plan, but no third one, because another
    /// tool may be working against it. Demotions, and changes that Tanist itself has requested, are
    /// not repeated here, but by their own rules.
    pub(crate) fn may_plan_again(&self, change: &Change) -> bool {
        let mut earlier = change.replaces;
        while let Some(id) = earlier {
            match self.changes.get(&id) {
                Some(old) if !old.status.is_unfinished() => earlier = old.replaces,
                // An earlier plan has already missed the goal, or may have, if its change is no
                // longer stored.
                _ => return false,
            }
        }

        change.by != Actor::Tanist && change.plan.request.demoted().is_none()
    }

    /// Returns the plans of the running changes in the queue. A new change that moves partitions
    /// runs after all of them.
    pub(crate) fn queued_plans(&self) -> Vec<Arc<ChangePlan>> {
        self.queue()
            .into_iter()
            .filter(|(_, change)| change.status == ChangeStatus::Running)
            .map(|(_, change)| Arc::clone(&change.plan))
            .collect()
    }

    /// Returns the plans of the changes that were carried out, or will be.
    pub(crate) fn past_changes(&self) -> BTreeMap<ChangeId, Arc<ChangePlan>> {
        self.changes
            .iter()
            .filter(|(_, change)| change.steps_done > 0 || change.status == ChangeStatus::Running)
            .map(|(id, change)| (*id, Arc::clone(&change.plan)))
            .collect()
    }

    /// Returns the lost replicas that Tanist should give back to each broker. A broker that was
    /// drained during the present outages is left out, because the drain may have removed its
    /// replicas on purpose. An earlier drain does not matter, because Tanist remembers only the
    /// replicas that the broker had after it.
    pub(crate) fn replicas_to_return(
        &self,
        metadata: &ClusterMetadata,
    ) -> BTreeMap<BrokerId, PartitionSet> {
        let mut lost = self.lost_replicas(metadata);
        let since = self
            .outages()
            .filter_map(|(broker, _)| self.repair(broker))
            .map(|repair| repair.began_at)
            .min();

        for (broker, drain) in drains(self.past_changes().iter().map(|(id, plan)| (*id, plan))) {
            let Some(drain) = self.changes.get(&drain) else {
                continue;
            };

            let ended_before_outages = match (drain.ended_at, since) {
                (Some(ended_at), Some(since)) => ended_at < since,
                // The drain still runs, or no broker has an outage.
                (None, _) | (_, None) => false,
            };
            if !ended_before_outages {
                lost.remove(&broker);
            }
        }

        lost
    }

    /// Returns whether assistants may suggest another change now. A plan can take a megabyte of the
    /// audit log, and an assistant in a loop would fill the disk.
    pub(crate) fn may_suggest(&self, now: LogTime) -> bool {
        let recent = self
            .suggested_at
            .iter()
            .filter(|at| now.since(**at) < SUGGESTIONS_COUNT_FOR)
            .count();
        recent < SUGGESTIONS_MAX
    }

    pub(super) fn apply_change(&mut self, record: &AuditRecord, change: &ChangeRecord) {
        let id = record.incident.map(ChangeId);
        let was_done = self.is_change_done(id);
        // A demotion that runs again does not demote its brokers anew.
        let had_ended = id
            .and_then(|id| self.changes.get(&id))
            .is_some_and(|change| change.ended_at.is_some());
        let was_demoting = !self.approved_demotion(id).is_empty();
        self.update_changes(record, change);
        if !was_demoting {
            self.take_back_rejections(&self.approved_demotion(id));
        }

        let has_begun = matches!(change, ChangeRecord::Began { .. });
        let has_finished = !was_done && self.is_change_done(id);
        if let Some(id) = id
            && (has_begun || has_finished)
            && !had_ended
        {
            self.update_demotions(id, record);
            self.forget_replaced_orders(id);
        }
    }

    /// Returns the brokers of this change, if it is a demotion that is running or done. `Done` is
    /// included, because a demotion that has nothing to move is done at once.
    fn approved_demotion(&self, id: Option<ChangeId>) -> BTreeSet<BrokerId> {
        if let Some(change) = id.and_then(|id| self.changes.get(&id))
            && matches!(change.status, ChangeStatus::Running | ChangeStatus::Done)
            && let ChangeRequest::Demote { brokers, .. } = &change.plan.request
        {
            return brokers.clone();
        }
        BTreeSet::new()
    }

    fn is_change_done(&self, id: Option<ChangeId>) -> bool {
        id.and_then(|id| self.changes.get(&id))
            .is_some_and(|change| change.status == ChangeStatus::Done)
    }

    /// When a change has moved partitions to other brokers, forgets their saved replica orders from
    /// before a failover. If the partitions return to the old brokers one day, a failback must not
    /// take back what people have requested since.
    fn forget_replaced_orders(&mut self, id: ChangeId) {
        let Some(change) = self.changes.get(&id) else {
            return;
        };
        if change.status != ChangeStatus::Done {
            return;
        }

        for moved in change
            .plan
            .replica_changes()
            .filter(|moved| !has_same_brokers(&moved.from, &moved.to))
        {
            let original = self.original_orders.get(&moved.partition);
            if original.is_some_and(|original| !has_same_brokers(&original.replicas, &moved.to)) {
                self.original_orders.remove(&moved.partition);
            }
        }
    }

    fn update_changes(&mut self, record: &AuditRecord, change: &ChangeRecord) {
        match change {
            ChangeRecord::Requested {
                plan,
                approvals_needed,
                expires_at,
                by,
                request,
                replaces,
                by_assistant,
                reason,
            } => {
                let mut change = Change::new(
                    Arc::clone(plan),
                    by.clone(),
                    record.wall_ms,
                    *approvals_needed,
                    *expires_at,
                );
                change.known_demotions = self.demotions.keys().copied().collect();
                change.replaces = *replaces;
                change.by_assistant = *by_assistant;
                change.reason = reason.clone();
                change.ended_at = change.has_ended().then_some(record.at);
                if let Some(old) = replaces.and_then(|old| self.changes.get(&old)) {
                    inherit(&mut change, old);
                }
                if *by_assistant {
                    self.suggested_at
                        .retain(|at| record.at.since(*at) < SUGGESTIONS_COUNT_FOR);
                    self.suggested_at.push_back(record.at);
                }

                // The index of this audit record is the ID.
                let id = ChangeId(IncidentId(self.head.index.0));
                self.changes.insert(id, change);
                self.use_tanist_setting(id, record.wall_ms);
                self.forget_old_changes();
                self.remember_request(&Person(by.name().to_owned()), *request);
            }
            ChangeRecord::Approved {
                by,
                request,
                despite: Some(followers),
                ..
            } => {
                self.update_change(record, |change| {
                    change.accepted_obstacles.insert(followers.cause);
                    change.held = None;
                });
                self.remember_request(by, *request);
            }
            ChangeRecord::Approved { by, request, .. } => {
                self.count_approval(record, by);
                self.remember_request(by, *request);
            }
            ChangeRecord::StatusChanged {
                status,
                by,
                request,
            } => {
                self.update_change(record, |change| set_status(change, status, record.at));
                self.forget_old_changes();
                if let (Some(by), Some(request)) = (by, request) {
                    self.remember_request(by, *request);
                }
            }
            ChangeRecord::Began { cluster, throttles } => {
                self.update_change(record, |change| {
                    change.began.get_or_insert((record.at, cluster.clone()));
                    change.foreign_throttles.clone_from(throttles);
                });
            }
            ChangeRecord::OtherLeaders { leaders } => {
                self.update_change(record, |change| change.other_leaders.clone_from(leaders));
            }
            ChangeRecord::Measured { effect } => {
                self.update_change(record, |change| {
                    change.effect = Some((**effect).clone());
                    change.measured_at = Some(record.at);
                });
            }
        }
    }

    /// Notes an approval, and starts the change if it was the last one that is needed.
    fn count_approval(&mut self, record: &AuditRecord, by: &Person) {
        let mut has_started = false;
        self.update_change(record, |change| {
            change.approvals.insert(by.clone());
            if let Some(review) = &change.review {
                let broken = review.broken().map(|(_, rule)| rule.to_owned());
                change.waived_rules.extend(broken);
            }

            let is_waiting = matches!(change.status, ChangeStatus::AwaitingApproval { .. });
            if is_waiting && change.approvals.len() >= usize::from(change.approvals_needed) {
                change.start();
                change.approved_at = Some(record.at);
                change.ended_at = change.has_ended().then_some(record.at);
                has_started = true;
            }
        });

        if has_started && let Some(id) = record.incident {
            self.use_tanist_setting(ChangeId(id), record.wall_ms);
        }
    }

    /// Uses the new value of a setting of Tanist, if the change is about one and has started.
    fn use_tanist_setting(&mut self, id: ChangeId, wall_ms: u64) {
        let Some(change) = self.changes.get(&id) else {
            return;
        };
        if change.status != ChangeStatus::Done {
            return;
        }

        let Some((name, _, to)) = change.plan.tanist_setting() else {
            return;
        };
        let Some(value) = to else {
            // Tanist itself revokes tokens after a restore. That must not free the names for other
            // accounts.
            if change.by.person().is_some()
                && let Some(setting) = PersonSetting::from_name(name)
                && let Some(other) = setting.ends_with_reset()
            {
                self.settings.remove(&other);
            }
            self.settings.remove(name);
            return;
        };

        let reason = match &change.plan.request {
            ChangeRequest::TanistSetting { reason, .. } => reason.clone(),
            _ => None,
        };
        let setting = ChangedSetting {
            value: value.clone(),
            change: id,
            by: change.by.clone(),
            reason,
            wall_ms,
        };

        self.settings.insert(name.clone(), setting);
    }

    fn update_change(&mut self, record: &AuditRecord, update: impl FnOnce(&mut Change)) {
        if let Some(change) = record
            .incident
            .and_then(|id| self.changes.get_mut(&ChangeId(id)))
        {
            update(change);
        }
    }

    /// Notes why the next step of a change is held back, or that it runs.
    pub(super) fn hold_change(&mut self, id: Option<IncidentId>, why: Option<&Inaction>) {
        if let Some(change) = id.and_then(|id| self.changes.get_mut(&ChangeId(id))) {
            change.held = why.cloned();
        }
    }

    /// Notes how a plan ended that carried out a part of a change.
    pub(super) fn finish_change_step(
        &mut self,
        at: LogTime,
        id: ChangeId,
        stage: ChangeStage,
        plan: &Plan,
        outcome: &Outcome,
    ) {
        let Some(change) = self.changes.get_mut(&id) else {
            return;
        };

        change.deleted_records = change
            .deleted_records
            .saturating_add(outcome.deleted_records());
        change.excess_records = change.excess_records.saturating_add(outcome.excess_records);
        note_elections(change, at, plan, outcome);
        match stage {
            ChangeStage::Throttle { bytes_per_s } => {
                // A failed adjustment of the throttle is no reason to end the change. The trio
                // leader tries again.
                note_throttle(change, bytes_per_s, plan, outcome.status);
                return;
            }
            ChangeStage::Step(index) => {
                if matches!(outcome.status, OutcomeStatus::Done | OutcomeStatus::Partial) {
                    change.steps_done = change.steps_done.max(index.saturating_add(1));
                    // Forget the saved replica orders of partitions from which the change removes
                    // replicas. Otherwise, Tanist would take these replicas for lost, and add them
                    // again after an incident.
                    for moved in change
                        .plan
                        .replica_changes()
                        .filter(|moved| moved.to.len() < moved.from.len())
                    {
                        let original = self.original_orders.get(&moved.partition);
                        if original.is_some_and(|original| {
                            !has_same_brokers(&original.replicas, &moved.to)
                        }) {
                            self.original_orders.remove(&moved.partition);
                        }
                    }
                }

                // The change needs its final cleanup unless the step has certainly not run. If the
                // outcome is unknown, Kafka may have carried the step out.
                if outcome.status != OutcomeStatus::NotDone {
                    let index = usize::from(index);
                    change.needs_cleanup |= change.plan.finally.is_some()
                        && !change.plan.only_moves_leaders_from(index);
                    note_added_first(change, index, plan);
                }

                // A step that was cut short by a pause or a rejection has not failed.
                if change.status != ChangeStatus::Running {
                    return;
                }
            }
            ChangeStage::StopReassigning => {}
            ChangeStage::Cleanup => {
                if outcome.status == OutcomeStatus::Done {
                    note_cleanup(change, plan);
                }
                change.unthrottled_at = Some(at);
            }
        }

        if outcome.status == OutcomeStatus::Done {
            change.failed_attempts = 0;
        } else {
            note_failed_attempt(change, at, stage, outcome);
        }
    }

    fn forget_old_changes(&mut self) {
        // Keep the drain of each broker that is still drained, and the demotion of each that is still
        // demoted. Without these changes in the state, the broker would get replicas or keep
        // leadership.
        let carried_out = self
            .changes
            .iter()
            .filter(|(_, change)| change.steps_done > 0);
        let mut standing = self.standing_demotions();
        standing.extend(drains(carried_out.map(|(id, change)| (*id, &change.plan))).into_values());

        let mut standing_partitions = 0;
        let now = self.last_record_at;
        let mut carried_out = Vec::new();
        let mut others = Vec::new();
        for (id, change) in self.changes.iter_mut().rev() {
            if !change.has_ended() || change.is_active() {
                continue;
            }

            let partitions = change.plan.stored_size();
            let is_recent = change
                .ended_at
                .is_some_and(|ended_at| now.since(ended_at) < CARRIED_OUT_KEPT_FOR);
            if !standing.contains(id) {
                let list = if change.has_begun() && is_recent {
                    &mut carried_out
                } else {
                    &mut others
                };
                list.push((*id, partitions));
            } else if standing_partitions + partitions <= PLANNED_PARTITIONS_MAX {
                standing_partitions += partitions;
            } else {
                // There is no room for the steps, so keep only the request. A drained broker stays
                // drained, but its replicas can no longer be moved back.
                forget_steps(change);
            }
        }

        let mut ended_partitions = 0;
        let mut forgotten = Vec::new();
        for (list, max) in [(carried_out, CARRIED_OUT_MAX), (others, ENDED_CHANGES_MAX)] {
            let mut kept = 0;
            for (id, partitions) in list {
                if kept < max && ended_partitions + partitions <= PLANNED_PARTITIONS_MAX {
                    kept += 1;
                    ended_partitions += partitions;
                } else if kept < max
                    && let Some(change) = self.changes.get_mut(&id)
                    && matches!(change.status, ChangeStatus::OutOfDate { .. })
                    && !change.has_begun()
                {
                    // Keep an outdated change without its steps. Planning it again and alerting
                    // about it need only its request.
                    kept += 1;
                    forget_steps(change);
                } else {
                    forgotten.push(id);
                }
            }
        }

        for id in forgotten {
            self.changes.remove(&id);
        }
    }
}

fn set_status(change: &mut Change, status: &ChangeStatus, at: LogTime) {
    if matches!(change.status, ChangeStatus::Paused { .. })
        && *status == ChangeStatus::Running
        && !change.plan.request.is_recovery()
    {
        // A resumed change begins again at its first step, because the pause has
        // removed its throttle. It skips the moves that are done.
        change.steps_done = 0;
        change.failed_attempts = 0;
        change.throttle_bytes_per_s = None;
        change.throttled_traffic.clear();
    }

    // A person who has overridden the guard has accepted the risk of that moment,
    // and not that of the later moves of a demotion.
    if change.status == ChangeStatus::Done {
        change.accepted_obstacles.clear();
    }
    if *status == ChangeStatus::Running {
        change.held = None;
    } else if !change.added_first.is_empty() {
        // A step that has failed says nothing about taking the additions back.
        change.failed_attempts = 0;
    }

    // A change that is done has no throttle left to remove.
    change.needs_cleanup &= *status != ChangeStatus::Done;
    // If a change goes back to waiting for an approval, the language model has
    // doubts that no person has seen. So earlier approvals no longer count.
    if matches!(status, ChangeStatus::AwaitingApproval { .. }) {
        change.approvals_needed = change.approvals_needed.max(1);
        change.reviewed_at = Some(at);
        change.approvals.clear();
    }

    change.status = status.clone();
    if change.has_ended() {
        change.ended_at = Some(at);
        change.replaced_epochs.clear();
    }
}

fn forget_steps(change: &mut Change) {
    let plan = Arc::make_mut(&mut change.plan);
    plan.steps = Vec::new();
    plan.finally = None;
}

/// Copies to a new change what still applies from the change that it replaces: the count of records
/// that new leaders lacked beyond their partitions' limits, and the approvals if they still hold.
fn inherit(change: &mut Change, old: &Change) {
    // Keep the count, because the limit for deleted records holds for the whole request, and not
    // for each plan.
    change.excess_records = old.excess_records;

    if change.approvals_needed == 0 && !old.status.is_unfinished() {
        change.approvals.clone_from(&old.approvals);
        change.approved_at = old.approved_at;
        change.waived_rules.clone_from(&old.waived_rules);
    }
}

/// Counts the confirmed elections of a plan, and notes the leader epochs that they have replaced.
/// The change can go on only once the metadata shows newer epochs.
fn note_elections(change: &mut Change, at: LogTime, plan: &Plan, outcome: &Outcome) {
    let replaced = replaced_epochs(plan, &outcome.steps);
    let elected = replaced.iter().map(|(_, partitions)| partitions.len());
    change.leaders_moved = change.leaders_moved.saturating_add(count(elected.sum()));
    if !replaced.is_empty() && !change.has_ended() {
        change.replaced_epochs = replaced;
        change.elected_at = Some(at);
    }
}

/// Returns the partitions that these steps of a plan have given another leader, grouped by their
/// leader epoch before that election.
pub(crate) fn replaced_epochs(
    plan: &Plan,
    results: &[StepOutcome],
) -> Vec<(LeaderEpoch, PartitionSet)> {
    let mut replaced = Vec::new();
    for result in results {
        let StepStatus::Done { applied, .. } = &result.status else {
            continue;
        };

        let step = plan.steps.iter().filter(|step| step.number == result.step);
        let moves = step.flat_map(|step| step.action.moves());
        for moved in moves.filter(|moved| moved.leader != Some(moved.new_leader)) {
            let partitions = moved.partitions.iter();
            let elected: PartitionSet = partitions.filter(|id| applied.contains(id)).collect();
            if !elected.is_empty() {
                replaced.push((moved.leader_epoch, elected));
            }
        }
    }
    replaced
}

/// Notes the partitions to which a plan has only added replicas, although the change's step with
/// this index also removes some.
fn note_added_first(change: &mut Change, index: usize, plan: &Plan) {
    let Some(planned) = change.plan.steps.get(index) else {
        return;
    };

    let only_adds: BTreeMap<PartitionId, bool> = change_steps(plan)
        .flat_map(ChangeStep::moved_partitions)
        .filter(|sent| sent.adds_replicas())
        .map(|sent| (sent.partition, sent.removed().next().is_none()))
        .collect();
    let added_first = planned
        .moved_partitions()
        .iter()
        .filter(|moved| moved.removed().next().is_some())
        .map(|moved| moved.partition)
        .filter(|id| only_adds.get(id) == Some(&true));

    // After a stop, a partition can get its new replicas in the usual way.
    let earlier = change
        .added_first
        .iter()
        .filter(|id| !only_adds.contains_key(id));
    change.added_first = earlier.chain(added_first).collect();
}

fn change_steps(plan: &Plan) -> impl Iterator<Item = &ChangeStep> {
    plan.steps.iter().filter_map(|step| match &step.action {
        Action::Change(step) => Some(step),
        _ => None,
    })
}

/// Notes which throttle rates apply after an attempt to adjust the throttle of a change.
fn note_throttle(change: &mut Change, bytes_per_s: u64, plan: &Plan, status: OutcomeStatus) {
    let planned = change
        .plan
        .preview
        .throttle_bytes_per_s
        .unwrap_or(bytes_per_s);
    let before = change.throttle_bytes_per_s.unwrap_or(planned);

    let now = match status {
        OutcomeStatus::Done => bytes_per_s,
        OutcomeStatus::NotDone => before,
        // If the result is partial or unknown, assume the lower rate, because some brokers may have
        // it.
        _ => before.min(bytes_per_s),
    };
    change.throttle_bytes_per_s = (now < planned).then_some(now);

    if status == OutcomeStatus::Done {
        // The plan leaves out the brokers that are down. They keep their earlier rates.
        if change.throttled_traffic.is_empty() {
            change.throttled_traffic = traffic_of_rates(&change.plan.steps, planned);
        }
        let traffic = traffic_of_rates(change_steps(plan), bytes_per_s);
        change.throttled_traffic.extend(traffic);
    }
}

/// Counts a failed attempt, and gives up the step or the cleanup after too many in a row.
fn note_failed_attempt(change: &mut Change, at: LogTime, stage: ChangeStage, outcome: &Outcome) {
    // A step that was not sent because a follower lacks records must be repeated. But it does not
    // add to the failed attempts, because a follower that lags now and then must not end the
    // change.
    let waits = StepStatus::NotSent(NotSentReason::MissingRecords);
    if outcome.steps.iter().any(|step| step.status == waits) {
        change.failed_attempts = change.failed_attempts.max(1);
        return;
    }

    change.failed_attempts = change.failed_attempts.saturating_add(1);
    let attempts_max = if stage == ChangeStage::Cleanup {
        CLEANUP_ATTEMPTS_MAX
    } else {
        FAILED_ATTEMPTS_MAX
    };
    if change.failed_attempts < attempts_max {
        return;
    }

    change.failed_attempts = 0;
    match stage {
        ChangeStage::Step(step) if change.status == ChangeStatus::Running => {
            let refusal = outcome.steps.iter().find_map(|step| match &step.status {
                StepStatus::Refused(refusal) => Some(*refusal),
                StepStatus::Done { refused, .. } => refused.first().map(|(refusal, _)| *refusal),
                _ => None,
            });
            let kafka_message = outcome
                .steps
                .iter()
                .find_map(|step| step.kafka_message.clone());

            change.status = ChangeStatus::Failed {
                step: step.saturating_add(1),
                refusal,
                kafka_message,
            };
            change.ended_at = Some(at);
            change.replaced_epochs.clear();
        }
        // Give up on removing the throttle. From now on, `tanist risks` reports it.
        ChangeStage::Cleanup => {
            change.needs_cleanup = false;
            change.rates_left_on.clear();
        }
        ChangeStage::Step(_) | ChangeStage::StopReassigning | ChangeStage::Throttle { .. } => {}
    }
}

/// Notes that this plan has removed the throttle of a change, except from the brokers that it
/// leaves out.
fn note_cleanup(change: &mut Change, plan: &Plan) {
    if std::mem::take(&mut change.needs_cleanup) {
        change.rates_left_on = change
            .plan
            .finally
            .iter()
            .flat_map(ChangeStep::configured_brokers)
            .collect();
    }

    for step in change_steps(plan) {
        change.rates_left_on = &change.rates_left_on - &step.configured_brokers();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::TopicId;
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::{ChangePlan, ChangePreview, ChangeStep, ReplicaChange};

    /// The largest snapshot that the nodes send each other. See `PeerOptions`.
    const SNAPSHOT_BYTES_MAX: usize = 16 << 20;

    fn change(request: ChangeRequest, partitions: i32, status: ChangeStatus) -> Change {
        let moved = |number| ReplicaChange {
            partition: PartitionId {
                topic: TopicId([7; 16]),
                number,
            },
            from: [101, 102, 103].map(BrokerId).to_vec(),
            to: [104, 102, 103].map(BrokerId).to_vec(),
        };
        let steps = vec![ChangeStep::Reassign {
            partitions: (0..partitions).map(moved).collect(),
        }];
        let preview = ChangePreview::default();
        let warnings = Vec::new();

        let plan = ChangePlan {
            request,
            risk: Risk::Costly,
            steps,
            finally: None,
            preview,
            warnings,
        };
        let change = Change::new(
            Arc::new(plan),
            Person("ada".to_owned()).into(),
            0,
            1,
            LogTime::default(),
        );

        let ended_at = Some(LogTime::default());
        Change {
            status,
            steps_done: 1,
            ended_at,
            ..change
        }
    }

    fn state_with(changes: impl IntoIterator<Item = Change>) -> State {
        State {
            changes: (1..)
                .map(|id| ChangeId(IncidentId(id)))
                .zip(changes)
                .collect(),
            ..State::default()
        }
    }

    fn reassign() -> ChangeRequest {
        ChangeRequest::Reassign {
            replicas: BTreeMap::new(),
            log_dirs: [].into(),
        }
    }

    #[test]
    fn change_that_was_carried_out_is_kept_for_30_days() {
        let rejected = ChangeStatus::Rejected {
            by: Person("ada".to_owned()),
            reason: "too late".to_owned(),
        };
        let others = (0..100).map(|_| Change {
            steps_done: 0,
            ..change(reassign(), 1, rejected.clone())
        });
        let changes = std::iter::once(change(reassign(), 1, ChangeStatus::Done)).chain(others);
        let mut state = state_with(changes);
        let mut first_after = |days: u64| {
            state.last_record_at = LogTime::default().plus(Duration::from_hours(24 * days));
            state.forget_old_changes();
            state.changes.keys().next().map(|id| id.0.0)
        };

        assert_eq!((first_after(29), first_after(31)), (Some(1), Some(72)));
    }

    #[test]
    fn large_old_plans_are_forgotten() {
        let drain = |broker| ChangeRequest::Drain {
            broker: BrokerId(broker),
        };
        let done = ChangeStatus::Done;
        let changes = [
            change(drain(1), 20_000, done.clone()),
            change(reassign(), 10, done.clone()),
            change(reassign(), 20_000, done.clone()),
            change(drain(2), 20_000, done.clone()),
            change(reassign(), 20_000, done),
            change(reassign(), 20_000, ChangeStatus::Running),
        ];

        let mut state = state_with(changes);
        state.forget_old_changes();
        let left: Vec<(u64, usize)> = state
            .changes
            .iter()
            .map(|(id, change)| (id.0.0, change.plan.partition_count()))
            .collect();
        assert_eq!(
            left,
            [(1, 0), (2, 10), (4, 20_000), (5, 20_000), (6, 20_000)]
        );

        let bytes = state.encode_snapshot().unwrap().len();
        assert!(bytes < SNAPSHOT_BYTES_MAX / 2, "{bytes} bytes");
    }

    #[test]
    fn drain_is_forgotten_after_the_broker_is_returned() {
        let broker = BrokerId(1);
        let requests = [
            ChangeRequest::Drain { broker },
            ChangeRequest::Return { broker },
            ChangeRequest::Drain {
                broker: BrokerId(2),
            },
        ];
        let later = (0..CARRIED_OUT_MAX).map(|_| reassign());
        let changes = requests
            .into_iter()
            .chain(later)
            .map(|request| change(request, 1, ChangeStatus::Done));

        let mut state = state_with(changes);
        state.forget_old_changes();
        let left: Vec<u64> = state.changes.keys().map(|id| id.0.0).take(2).collect();
        assert_eq!(left, [3, 4]);
    }
}
