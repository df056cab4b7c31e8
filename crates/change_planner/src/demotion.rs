//! Requests that move the leadership away from brokers and back. Only the order of the replicas
//! changes.
//!
//! An election alone would not last: every five minutes, Kafka elects the first replica of each
//! partition (`auto.leader.rebalance.enable`). So a demoted broker becomes the last replica.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use super::reassignment::check_size;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::risk::Risk;
use tanist_model::change::demotion::with_demoted_last;
use tanist_model::change::plan::{ChangePlan, ChangeWarning, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::kafka::metadata::has_same_brokers;

impl Planner<'_> {
    /// Plans to move the leadership away from these brokers. Each partition goes to another in-sync
    /// replica. Replicas that do not lag are preferred, and among them the one whose broker leads
    /// the fewest partitions.
    pub(super) fn demote(&self, brokers: &BTreeSet<BrokerId>) -> Result<ChangePlan, ChangeRefusal> {
        self.check_brokers(brokers)?;
        let metadata = self.cluster.metadata;
        let work = &self.cluster.work;

        let mut led: BTreeMap<BrokerId, usize> = BTreeMap::new();
        for partition in metadata.partitions.values() {
            if let Some(leader) = partition.leader {
                *led.entry(leader).or_default() += 1;
            }
        }

        let missing_records = self.cluster.readings.missing_records(&Default::default());
        let mut changes = Vec::new();
        let mut kept = Vec::new();
        for (id, partition) in &metadata.partitions {
            let preferred = partition.replicas.first().copied();
            let is_led = partition
                .leader
                .is_some_and(|leader| brokers.contains(&leader));
            if !is_led && !preferred.is_some_and(|preferred| brokers.contains(&preferred)) {
                continue;
            }

            let successor = partition
                .isr
                .iter()
                .copied()
                .filter(|broker| !brokers.contains(broker) && self.can_take_over(*broker))
                .min_by_key(|broker| {
                    let is_leader = partition.leader == Some(*broker);
                    let is_preferred = preferred == Some(*broker);
                    let partitions_led = led.get(broker).copied().unwrap_or(0);
                    // A broker that neither leads nor was chosen before wins a tie.
                    let is_counted = led.contains_key(broker);
                    (
                        !is_leader,
                        missing_records
                            .get(id, *broker)
                            .is_some_and(MissingRecords::lags_beyond_limit),
                        work.slow.contains(broker),
                        !is_preferred,
                        partitions_led,
                        is_counted,
                        *broker,
                    )
                });

            match successor {
                Some(successor) if !self.cluster.is_busy(id, partition) => {
                    *led.entry(successor).or_default() += usize::from(is_led);
                    let mut to = with_demoted_last(&partition.replicas, |broker| {
                        brokers.contains(broker) || work.demoted.contains(broker)
                    });
                    to.sort_by_key(|broker| *broker != successor);
                    changes.push(ReplicaChange {
                        partition: *id,
                        from: partition.replicas.clone(),
                        to,
                    });
                }
                _ if is_led => kept.push(*id),
                _ => {}
            }
        }

        let mut plan = self.move_leaders(&changes)?;
        if !kept.is_empty() {
            plan.warnings.push(ChangeWarning::KeepsLeading {
                partitions: self.named(kept),
            });
        }

        Ok(plan)
    }

    fn can_take_over(&self, broker: BrokerId) -> bool {
        !self.cluster.work.maintenance.contains(&broker)
            && self.cluster.metadata.is_active(broker)
            && self.cluster.may_lead(broker, self.policy)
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
        if let Some(broker) = brokers.difference(&work.demoted).next() {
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

        self.move_leaders(&changes)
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
    fn move_leaders(&self, changes: &[ReplicaChange]) -> Result<ChangePlan, ChangeRefusal> {
        check_size(changes)?;
        let steps = self.leader_steps(changes).collect();
        Ok(self.plan(Risk::Reversible, steps, Vec::new()))
    }
}
