//! Requests that restore what earlier changes have replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::reassignment::is_throttle;
use super::{MOVED_PARTITIONS_MAX, Planner, moved_partitions, plan_change, setting_changes};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{
    ChangePlan, ChangeWarning, ChangedSince, ReplicaChange, SettingChange, SettingOwner,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, has_same_brokers};

/// Returns the brokers that are still drained. A drain ends when a later change returns the broker
/// or undoes the drain, or when the broker has replicas again.
pub(super) fn drained_brokers(
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    metadata: &ClusterMetadata,
) -> BTreeSet<BrokerId> {
    let drained: BTreeSet<BrokerId> = drains(past.iter().map(|(id, plan)| (*id, plan)))
        .into_keys()
        .collect();
    if drained.is_empty() {
        return drained;
    }

    let in_use: BTreeSet<BrokerId> = metadata
        .partitions
        .values()
        .flat_map(|partition| partition.replicas.iter().copied())
        .collect();
    drained.difference(&in_use).copied().collect()
}

/// Returns the newest drain of each broker, unless a later change has returned the broker or undone
/// the drain. `past` has the changes that were carried out.
pub fn drains<'a>(
    past: impl IntoIterator<Item = (ChangeId, &'a Arc<ChangePlan>)>,
) -> BTreeMap<BrokerId, ChangeId> {
    let mut drains = BTreeMap::new();
    for (id, plan) in past {
        match &plan.request {
            ChangeRequest::Drain { broker } => {
                drains.insert(*broker, id);
            }
            ChangeRequest::Return { broker } => {
                drains.remove(broker);
            }
            ChangeRequest::Undo { change } => drains.retain(|_, drain| drain != change),
            ChangeRequest::Replicas { .. }
            | ChangeRequest::Partitions { .. }
            | ChangeRequest::Setting { .. }
            | ChangeRequest::BrokerSetting { .. }
            | ChangeRequest::TanistSetting { .. }
            | ChangeRequest::Demote { .. }
            | ChangeRequest::Promote { .. }
            | ChangeRequest::Balance { .. }
            | ChangeRequest::Create { .. }
            | ChangeRequest::Recover { .. }
            | ChangeRequest::Reassign { .. } => {}
        }
    }

    drains
}

/// Refuses to undo a change that has not ended. Kafka would move everything, and then move it back.
pub fn check_undo(
    request: &ChangeRequest,
    changes: &BTreeMap<ChangeId, Change>,
) -> Result<(), ChangeRefusal> {
    for (id, change) in changes {
        let has_started = matches!(
            change.status,
            ChangeStatus::Running | ChangeStatus::Paused { .. }
        );
        if has_started && undoes(request, *id, change) {
            return Err(ChangeRefusal::NotEnded { change: *id });
        }
    }
    Ok(())
}

fn undoes(request: &ChangeRequest, id: ChangeId, change: &Change) -> bool {
    match request {
        ChangeRequest::Undo { change: undone } => *undone == id,
        ChangeRequest::Return { broker } => {
            change.plan.request == ChangeRequest::Drain { broker: *broker }
        }
        _ => false,
    }
}

impl Planner<'_> {
    /// Plans to give a broker the replicas back that it has lost through a drain or a failure. A
    /// return also lets a drained broker get new replicas again, so there is a plan even if nothing
    /// moves.
    pub(super) fn return_replicas(&self, broker: BrokerId) -> Result<ChangePlan, ChangeRefusal> {
        self.cluster.check_broker(broker)?;
        if let Some(lost) = self.cluster.work.lost_replicas.get(&broker) {
            return self.add_lost_replicas(broker, lost);
        }

        let Some(drain) = drains(self.past.iter().map(|(id, plan)| (*id, plan))).remove(&broker)
        else {
            return self.return_again(broker);
        };
        match self.undo(drain) {
            Err(
                ChangeRefusal::NothingToChange
                | ChangeRefusal::ChangedSince(_)
                | ChangeRefusal::DiskWouldFill { .. },
            ) => Ok(self.plan(Risk::Reversible, Vec::new(), Vec::new())),
            plan => plan,
        }
    }

    /// Plans the return of a broker that is no longer drained: whatever an earlier return has left,
    /// for example because it was stopped.
    fn return_again(&self, broker: BrokerId) -> Result<ChangePlan, ChangeRefusal> {
        let drain = ChangeRequest::Drain { broker };
        let mut past = self.past.iter();
        let Some((drain, _)) = past.rfind(|(_, plan)| plan.request == drain) else {
            return Err(ChangeRefusal::NotDrained { broker });
        };

        match self.undo(*drain) {
            Err(ChangeRefusal::ChangedSince(_)) => Err(ChangeRefusal::NothingToChange),
            plan => plan,
        }
    }

    /// Adds the broker to these partitions as their last replica, so that no leader changes. A
    /// failback restores the order.
    fn add_lost_replicas(
        &self,
        broker: BrokerId,
        lost: &PartitionSet,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let mut waiting = Vec::new();
        let mut possible = Vec::new();
        for id in lost.iter() {
            let Some(partition) = self.cluster.metadata.partitions.get(&id) else {
                continue;
            };
            if partition.replicas.contains(&broker) {
                continue;
            }

            let change = ReplicaChange {
                partition: id,
                from: partition.replicas.clone(),
                to: [partition.replicas.as_slice(), &[broker]].concat(),
            };
            if self.cluster.is_busy(&id, partition) || self.awaited_broker(&change).is_some() {
                waiting.push(change);
            } else {
                possible.push(change);
            }
        }

        // Leave out the partitions that cannot be moved now, because they would block the others.
        // If none can be moved, plan them anyway, so that the refusal says why.
        let changes = if possible.is_empty() {
            waiting
        } else {
            possible
        };
        self.change_replicas(changes.into_iter().take(MOVED_PARTITIONS_MAX))
    }

    pub(super) fn undo(&self, change: ChangeId) -> Result<ChangePlan, ChangeRefusal> {
        let past = self
            .past
            .get(&change)
            .ok_or(ChangeRefusal::UnknownChange { change })?;
        if !past.can_undo() {
            return Err(ChangeRefusal::CannotUndo { change });
        }

        // Undo a demotion or a promotion with the opposite request. Restoring the old replica order
        // alone would leave the broker marked as demoted.
        if let Some(request) = past.request.opposite() {
            return plan_change(
                &request,
                self.cluster.readings,
                self.past,
                &self.cluster.work,
                self.policy,
            );
        }

        let mut since = ChangedSince::default();
        let settings = self.old_settings(past, &mut since);
        let plan = if settings.is_empty() {
            let mut changes = self.old_replicas(past, &mut since);
            changes.extend(self.old_factor_of_new_partitions(past)?);
            self.change_replicas(changes)
        } else {
            Ok(self.change_settings(settings, Vec::new()))
        };

        match plan {
            Err(ChangeRefusal::NothingToChange) if since != ChangedSince::default() => {
                Err(ChangeRefusal::ChangedSince(since))
            }
            Ok(mut plan) if since != ChangedSince::default() => {
                plan.warnings.push(ChangeWarning::ChangedSince(since));
                Ok(plan)
            }
            plan => plan,
        }
    }

    /// Returns the changes that give the old replication factor to the partitions which a topic has
    /// got since `past` set another one.
    fn old_factor_of_new_partitions(
        &self,
        past: &ChangePlan,
    ) -> Result<Vec<ReplicaChange>, ChangeRefusal> {
        let last = past.replica_changes().max_by_key(|moved| moved.partition);
        let (Some(factor), Some(last)) = (past.preview.old_factor, last) else {
            return Ok(Vec::new());
        };

        let partitions = self.cluster.partitions_of(last.partition.topic);
        let new = partitions
            .filter(|(id, own)| *id > last.partition && own.replicas.len() == last.to.len());
        self.factor_changes(new.collect(), usize::from(factor), |_, _| None)
    }

    /// Returns the changes that restore the old values of the settings. Settings that somebody has
    /// changed again are left out, and noted in `since`. A setting that still shows its old value
    /// is restored too, because the readings can be older than the change.
    fn old_settings(&self, past: &ChangePlan, since: &mut ChangedSince) -> Vec<SettingChange> {
        let mut old = Vec::new();
        for change in setting_changes(&past.steps).filter(|change| !is_throttle(&change.name)) {
            // The topic may have been deleted.
            let Some(owner) = self.owner_name(change.owner) else {
                continue;
            };

            let current = self.own_value(change.owner, &change.name);
            if current.is_none_or(|current| current == change.to || current == change.from) {
                old.push(SettingChange {
                    from: change.to.clone(),
                    to: change.from.clone(),
                    ..change.clone()
                });
            } else {
                since.settings.push(format!("{} of {owner}", change.name));
            }
        }

        old
    }

    /// Returns the name of the topic or broker that a setting belongs to, or `None` if it does not
    /// exist.
    fn owner_name(&self, owner: SettingOwner) -> Option<String> {
        let metadata = self.cluster.metadata;
        match owner {
            SettingOwner::Topic(topic) => Some(metadata.topics.get(&topic)?.name.clone()),
            SettingOwner::Broker(broker) => metadata
                .brokers
                .contains_key(&broker)
                .then(|| broker.to_string()),
            SettingOwner::AllBrokers => Some("all brokers".to_owned()),
        }
    }

    /// Returns the changes that move partitions back to their replicas from before `past`.
    /// Partitions that somebody has moved elsewhere since are left out, and noted in `since`.
    fn old_replicas(&self, past: &ChangePlan, since: &mut ChangedSince) -> Vec<ReplicaChange> {
        let changes: BTreeMap<PartitionId, _> = moved_partitions(past)
            .map(|change| (change.partition, change))
            .collect();

        let mut old = Vec::new();
        let mut moved_since = Vec::new();
        for (id, change) in changes {
            let Some(partition) = self.cluster.metadata.partitions.get(&id) else {
                continue;
            };

            // While Kafka reassigns a partition, it lists both the old and the new replicas.
            // Include such a partition, so that the safety check refuses the plan.
            let is_moved = has_same_brokers(&partition.replicas, &change.to);
            // The change may have stopped after it had moved only the leadership.
            let has_other_leader = has_same_brokers(&partition.replicas, &change.from)
                && partition.replicas.first() != change.from.first()
                && change
                    .from
                    .first()
                    .is_some_and(|own| !change.to.contains(own));
            if is_moved || has_other_leader || partition.reassigning {
                old.push(ReplicaChange {
                    partition: id,
                    from: partition.replicas.clone(),
                    to: change.from.clone(),
                });
            } else if !has_same_brokers(&partition.replicas, &change.from) {
                moved_since.push(id);
            }
        }

        since.partitions = self.named(moved_since);
        old
    }
}
