//! Requests that move the leadership away from brokers and back. Only the order of the replicas
//! changes.

use std::collections::BTreeSet;

use super::Planner;
use super::reassignment::check_size;
use tanist_failover::plan::preview_moves_away_from;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::risk::Risk;
use tanist_model::change::demotion::with_demoted_last;
use tanist_model::change::plan::{ChangePlan, ChangeWarning, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::kafka::metadata::has_same_brokers;

impl Planner<'_> {
    /// Plans to move the leadership away from these brokers. The plan shows what would happen now.
    /// When it runs, each step chooses its leaders again.
    pub(super) fn demote(&self, brokers: &BTreeSet<BrokerId>) -> Result<ChangePlan, ChangeRefusal> {
        self.check_brokers(brokers)?;
        let snapshot = self.cluster.work.snapshot.as_ref();
        let snapshot = snapshot.ok_or(ChangeRefusal::ClusterUnknown)?;
        let chosen = preview_moves_away_from(brokers, snapshot, self.policy);

        let mut plan = self.move_leaders(chosen.moves)?;
        if !chosen.kept.is_empty() {
            plan.warnings.push(ChangeWarning::KeepsLeading {
                partitions: self.named(chosen.kept),
            });
        }

        Ok(plan)
    }

    /// Restores the replica orders from before the demotion. Brokers that stay demoted stay at the
    /// end.
    pub(super) fn promote(
        &self,
        brokers: &BTreeSet<BrokerId>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        self.check_brokers(brokers)?;
        let metadata = self.cluster.metadata;
        let work = &self.cluster.work;
        if let Some(broker) = brokers.first()
            && brokers.is_disjoint(&work.demoted)
        {
            return Err(ChangeRefusal::NotDemoted { broker: *broker });
        }
        if let Some(broker) = brokers.intersection(&work.maintenance).next() {
            return Err(ChangeRefusal::InMaintenance { broker: *broker });
        }

        let still_demoted: BTreeSet<BrokerId> = work.demoted.difference(brokers).copied().collect();
        let mut changes = Vec::new();
        let mut not_in_sync = Vec::new();
        for (id, order) in &work.orders_before_demotion {
            let Some(partition) = metadata.partitions.get(id) else {
                continue;
            };
            let Some(first) = order.first() else {
                continue;
            };

            // Restore only partitions that have a replica on a promoted broker, and that nobody has
            // moved to other brokers since the demotion.
            let is_theirs = has_same_brokers(&partition.replicas, order)
                && order.iter().any(|broker| brokers.contains(broker));
            if !is_theirs || still_demoted.contains(first) || work.maintenance.contains(first) {
                continue;
            }

            let to = with_demoted_last(order, |broker| still_demoted.contains(broker));
            if brokers.contains(first) && !partition.isr.contains(first) {
                not_in_sync.push(*id);
            } else if to != partition.replicas {
                changes.push(ReplicaChange {
                    partition: *id,
                    from: partition.replicas.clone(),
                    to,
                });
            }
        }

        if !not_in_sync.is_empty() {
            return Err(ChangeRefusal::Unhealthy {
                partitions: self.named(not_in_sync),
            });
        }

        self.move_leaders(changes)
    }

    fn check_brokers(&self, brokers: &BTreeSet<BrokerId>) -> Result<(), ChangeRefusal> {
        if brokers.is_empty() {
            return Err(ChangeRefusal::NothingToChange);
        }

        for broker in brokers {
            self.cluster.check_broker(*broker)?;
        }
        Ok(())
    }

    /// Returns the plan that reorders these replicas. There is a plan even if no leader moves,
    /// because a demotion or promotion also decides whether the brokers may get leadership later.
    fn move_leaders(&self, changes: Vec<ReplicaChange>) -> Result<ChangePlan, ChangeRefusal> {
        check_size(&changes)?;
        let steps = self.leader_steps(changes);
        Ok(self.plan(Risk::Reversible, steps, Vec::new()))
    }
}
