//! Checks requested changes: each one ends, leaves no throttle, and takes away only the replicas
//! that somebody wanted to remove.

use std::collections::BTreeSet;

use crate::kafka::fast_failover::cancelled_partitions;
use crate::kafka::truth::RemovedReplica;
use tanist_controller::event::CommittedRecord;
use tanist_controller::state::State;
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{
    BrokerId, ChangeId, IncidentId, NodeId, PartitionId, Person, TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::{
    ChangeStage, ChangeStep, ChangeWarning, ReplicaChange, SettingOwner,
};
use tanist_model::change::recovery::PartitionRecovery;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::plan::{Action, Move, Origin, Plan};
use tanist_model::kafka::metadata::has_same_brokers;

use super::kafka_requests::SentRequest;
use super::recovery::{is_planned_order, may_remove};
use super::{Checks, Scene, Violation};

/// What the audit records say about a change.
#[derive(Debug)]
pub(super) struct RequestedChange {
    request: ChangeRequest,
    pub(super) approvals_needed: u8,
    pub(super) approvals: BTreeSet<Person>,
    partition_total: Option<(TopicId, usize)>,
    warnings: Vec<ChangeWarning>,
    /// The partitions from which this change removes replicas. A later failback must not restore
    /// the longer replica list that they had before a failover.
    pub(super) reduced: BTreeSet<PartitionId>,
    /// The partitions that this change moves to other brokers. Once it is done, a failback must not
    /// restore their replica list from before a failover, unless that list has the same brokers.
    moved: Vec<ReplicaChange>,
    pub(super) recoveries: Vec<PartitionRecovery>,
    pub(super) ended_at: Option<Timestamp>,
    /// Whether the change has run its last step without reaching its goal.
    is_unfinished: bool,
}

impl Checks {
    pub(super) fn note_change(
        &mut self,
        kept: &CommittedRecord,
        change: &ChangeRecord,
        now: Timestamp,
    ) {
        if let ChangeRecord::StatusChanged { status, .. } = change
            && status.is_final()
            && let Some(id) = kept.record.incident
            && let Some(change) = self.changes.get_mut(&ChangeId(id))
        {
            change.ended_at = Some(now);
            change.is_unfinished = status.is_unfinished();
        }

        match (change, kept.record.incident) {
            (
                ChangeRecord::Requested {
                    plan,
                    approvals_needed,
                    replaces,
                    ..
                },
                _,
            ) => {
                let request = plan.request.clone();
                // A change that replaces an older one needs a new approval. It inherits the old
                // approvals only if both add partitions up to the same total, and the new plan has
                // no new warning.
                let partition_total = plan.partition_total();
                let approvals = replaces
                    .and_then(|old| self.changes.get(&old))
                    .filter(|old| {
                        partition_total.is_some() && old.partition_total == partition_total
                    })
                    .filter(|old| {
                        *approvals_needed == 0
                            && plan.warnings.iter().all(|new| old.warnings.contains(new))
                    })
                    .map(|old| old.approvals.clone())
                    .unwrap_or_default();
                // Exception: the old change ran all its steps but left some leaders unmoved, and
                // the new plan only moves leaders. It then needs no more approvals than a new
                // request would.
                let moves_leaders_left = plan.only_moves_leaders_from(0)
                    && replaces
                        .and_then(|old| self.changes.get(&old))
                        .is_some_and(|old| old.is_unfinished);
                let approvals_min = u8::from(replaces.is_some() && !moves_leaders_left);
                let approvals_needed = (*approvals_needed).max(approvals_min);
                let reduced = plan
                    .replica_changes()
                    .filter(|moved| moved.to.len() < moved.from.len());
                let reduced = reduced.map(|moved| moved.partition).collect();
                let moved = plan
                    .replica_changes()
                    .filter(|moved| !has_same_brokers(&moved.from, &moved.to));
                let moved = moved.cloned().collect();

                let change = RequestedChange {
                    request,
                    approvals_needed,
                    approvals,
                    partition_total,
                    warnings: plan.warnings.clone(),
                    reduced,
                    moved,
                    recoveries: plan.recoveries().cloned().collect(),
                    ended_at: None,
                    is_unfinished: false,
                };
                self.changes
                    .insert(ChangeId(IncidentId(kept.head.index.0)), change);
            }
            (ChangeRecord::Approved { by, .. }, Some(id)) => {
                if let Some(change) = self.changes.get_mut(&ChangeId(id)) {
                    change.approvals.insert(by.clone());
                }
            }
            (
                ChangeRecord::StatusChanged {
                    status: ChangeStatus::Done,
                    ..
                },
                Some(id),
            ) => {
                if let Some(change) = self.changes.get(&ChangeId(id)) {
                    self.pending_undos.retain(|id, (_, before)| {
                        change.moved.iter().all(|moved| {
                            moved.partition != *id || has_same_brokers(before, &moved.to)
                        })
                    });
                }
            }
            _ => {}
        }
    }

    /// Checks the order of changes. Only a demotion may overtake a change that has begun. The
    /// overtaken change must not elect the demoted broker afterwards, unless it removes the
    /// leader's replica, and no other replica that stays could lead.
    pub(super) fn check_passing(
        &self,
        scene: Scene<'_>,
        record: &AuditRecord,
        decision: &Decision,
    ) -> Result<(), Violation> {
        let node = record.written_by;
        let (DecidedAction::Act { .. }, Some(plan), Some(state)) =
            (&decision.verdict, &decision.plan, scene.state_of(node))
        else {
            return Ok(());
        };
        let Origin::Change {
            change: id,
            stage: ChangeStage::Step(_),
            ..
        } = plan.origin
        else {
            return Ok(());
        };
        let moves_partitions = |change: &&Change| change.plan.partition_count() > 0;
        let Some(change) = state.changes.get(&id).filter(moves_partitions) else {
            return Ok(());
        };

        let is_demotion =
            |change: &Change| matches!(change.plan.request, ChangeRequest::Demote { .. });
        let snapshot = &decision.snapshot;
        let could_lead = |id: &PartitionId, broker: &BrokerId| {
            let partition = snapshot.metadata.partitions.get(id);
            partition.is_some_and(|partition| partition.isr.contains(broker))
                && !snapshot.constraints.demoted.contains(broker)
                && snapshot.outage(*broker).is_none()
                && scene.kafka.truth().is_operational(*broker)
        };
        let has_no_other_leader = |moved: &&Move| {
            moved.partitions.iter().all(|id| {
                let mut planned = change.plan.replica_changes();
                planned.find(|own| own.partition == id).is_some_and(|own| {
                    moved.leader.is_some_and(|old| !own.to.contains(&old))
                        && !own.to.iter().any(|other| could_lead(&id, other))
                })
            })
        };
        let elections = plan.elections().filter(|moved| !has_no_other_leader(moved));
        let elected = elections.map(|moved| moved.new_leader).collect();
        let demoted = &snapshot.constraints.demoted & &elected;
        for (other_id, other) in state.changes.iter().filter(|(other, _)| **other != id) {
            let has_demoted = other.began.is_some() || other.status == ChangeStatus::Done;
            if *other_id > id && has_demoted && other.plan.request.demotes_any(&demoted) {
                let what = format!("{id} elects a broker that {other_id} has demoted");
                scene.fail("S14", Some(node), what)?;
            }

            // A running demotion never counts as overtaken: the change that it overtook may
            // continue before the demotion has ended.
            let is_passed = other.status == ChangeStatus::Running
                && other.has_begun()
                && moves_partitions(&other)
                && !is_demotion(other);
            if is_passed && !is_demotion(change) {
                scene.fail("9", Some(node), format!("{id} passes {other_id}"))?;
            }
        }

        Ok(())
    }

    /// Checks that partitions keep as many replicas as before unless somebody asked for fewer, and
    /// that they do not lose the last replica that works.
    pub(super) fn check_replicas_kept(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
        step: &ChangeStep,
    ) -> Result<(), Violation> {
        self.count_check("S9");
        let lost = match step {
            ChangeStep::Reassign { partitions } if !self.may_remove_replicas(&sent.permit.plan) => {
                // A change may add the new replicas first, and remove the old ones later.
                let planned = self.change_of(&sent.permit.plan).map(|own| &own.moved);
                let is_shorter = |change: &&ReplicaChange| {
                    let mut planned = planned.into_iter().flatten();
                    let own = planned.find(|own| own.partition == change.partition);
                    change.to.len() < own.unwrap_or(change).from.len()
                };
                let lost = partitions.iter().find(is_shorter);
                lost.map(|change| {
                    format!(
                        "removes a replica of {} without a request for that",
                        change.partition
                    )
                })
            }
            ChangeStep::CancelReassignments { .. } => {
                let lost = cancelled_partitions(sent.request)
                    .find(|id| loses_last_replica(scene, node, *id));
                lost.map(|id| format!("removes the only replica of {id} that works"))
            }
            _ => None,
        };

        lost.map_or(Ok(()), |what| scene.fail("S9", Some(node), what))
    }

    pub(crate) fn note_reassignment_by_others(&mut self, partition: PartitionId) {
        self.reassigned_by_others.insert(partition);
    }

    /// Checks that somebody wanted to remove each replica that Kafka has removed.
    pub(super) fn check_removed_replicas(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let removed = truth.removed_replicas();
        let new = removed
            .get(self.removed_replicas_checked..)
            .unwrap_or_default();
        self.removed_replicas_checked = removed.len();
        let plans = || {
            self.plans
                .values()
                .map(|(_, plan)| plan)
                .filter(|plan| matches!(plan.origin, Origin::Change { .. }))
        };

        let is_wanted = |id: &PartitionId, broker: &BrokerId| {
            let removes = |step: &ChangeStep| match step {
                ChangeStep::Reassign { partitions } => partitions
                    .iter()
                    .any(|change| change.partition == *id && !change.to.contains(broker)),
                ChangeStep::Recover { partitions } => partitions
                    .iter()
                    .any(|recovery| recovery.partition == *id && may_remove(recovery, *broker)),
                _ => false,
            };
            let steps = || plans().flat_map(|plan| &plan.steps);
            self.reassigned_by_others.contains(id)
                || steps()
                    .any(|step| matches!(&step.action, Action::Change(change) if removes(change)))
        };

        let unwanted: Vec<&RemovedReplica> = new
            .iter()
            .filter(|it| !is_wanted(&it.partition, &it.broker))
            .collect();
        unwanted
            .into_iter()
            .try_for_each(|removed| self.on_replica_lost(scene, removed))
    }

    fn change_of(&self, plan: &Plan) -> Option<&RequestedChange> {
        let Origin::Change { change, .. } = &plan.origin else {
            return None;
        };
        self.changes.get(change)
    }

    fn may_remove_replicas(&self, plan: &Plan) -> bool {
        let request = self.change_of(plan).map(|change| &change.request);
        matches!(
            request,
            Some(ChangeRequest::Replicas { .. } | ChangeRequest::Undo { .. })
        )
    }

    /// Returns whether `replicas` are the partition's initial replicas, or those that a requested
    /// change has assigned to it. After a cancelled reassignment their order may differ, because
    /// Kafka changes it.
    pub(crate) fn has_wanted_replicas(
        &self,
        id: PartitionId,
        initial: &[BrokerId],
        replicas: &[BrokerId],
    ) -> bool {
        if replicas == initial {
            return true;
        }

        let plans = self.plans.values().map(|(_, plan)| plan);
        let mut wanted = vec![initial];
        let mut was_cancelled = false;
        let mut was_recovered = false;
        for step in plans
            .filter(|plan| matches!(plan.origin, Origin::Change { .. }))
            .flat_map(|plan| &plan.steps)
        {
            match &step.action {
                Action::Change(ChangeStep::Reassign { partitions }) => {
                    let changes = partitions.iter().filter(|change| change.partition == id);
                    wanted.extend(changes.map(|change| change.to.as_slice()));
                }
                Action::Change(ChangeStep::CancelReassignments { partitions }) => {
                    was_cancelled |= partitions.contains(&id);
                }
                Action::Change(ChangeStep::Recover { partitions }) => {
                    was_recovered |= partitions.iter().any(|recovery| {
                        recovery.partition == id && is_planned_order(recovery, replicas)
                    });
                }
                action => {
                    let moves = action
                        .moves()
                        .iter()
                        .filter(|moved| moved.partitions.contains(&id));
                    wanted.extend(moves.map(|moved| moved.new_replicas.as_slice()));
                }
            }
        }

        was_recovered
            || wanted.iter().any(|wanted| {
                *wanted == replicas || was_cancelled && has_same_brokers(wanted, replicas)
            })
    }

    /// Returns a change that still runs, or a throttle that is left although no change runs.
    pub(super) fn unfinished_change(scene: Scene<'_>, state: &State) -> Option<Violation> {
        let running = state
            .changes
            .iter()
            .find(|(_, change)| change.status == ChangeStatus::Running);
        if let Some((id, change)) = running {
            return scene.violation(
                "L9",
                format!("{id} still runs after {} steps", change.steps_done),
            );
        }

        let truth = scene.kafka.truth();
        // A throttle that somebody else had set is no leftover: a change restores it when it ends.
        let foreign = || {
            state
                .changes
                .values()
                .flat_map(|change| &change.foreign_throttles)
        };
        let is_left = |(owner, name): &(SettingOwner, &str)| {
            name.contains(".throttled.")
                && !foreign().any(|setting| setting.owner == *owner && setting.name == *name)
        };

        let (owner, name) = truth.changed_settings().find(is_left)?;
        scene.violation(
            "L9",
            format!("{name} of {owner:?} stays although no change runs"),
        )
    }
}

/// Returns whether a partition depends on a replica that a reassignment is still adding. That is so
/// if the new replica is in sync and works, and `node` knows that the brokers of all old in-sync
/// replicas have failed.
fn loses_last_replica(scene: Scene<'_>, node: NodeId, id: PartitionId) -> bool {
    let truth = scene.kafka.truth();
    let Some(partition) = truth.partition(id) else {
        return false;
    };
    let Some(State { incidents, .. }) = scene.state_of(node) else {
        return false;
    };

    let has_failed = |broker: &BrokerId| {
        !truth.is_operational(*broker)
            && incidents
                .values()
                .any(|incident| incident.broker == *broker)
    };
    let (new, old): (Vec<BrokerId>, Vec<BrokerId>) = partition
        .isr
        .iter()
        .partition(|broker| partition.adding.contains(broker));

    new.iter().any(|broker| truth.is_operational(*broker)) && old.iter().all(has_failed)
}
