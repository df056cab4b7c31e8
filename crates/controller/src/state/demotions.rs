//! How changes demote and promote brokers in the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tanist_change_planner::{PlannedWork, moved_partitions, unread_settings};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId};
use tanist_model::basics::time::{LogTime, millis};
use tanist_model::change::demotion::{Demotion, DemotionEnd, ReplicaOrders, with_demoted_last};
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::broker_status::Eligibility;
use tanist_model::failover::outcome::Outcome;
use tanist_model::failover::plan::{Origin, Plan};
use tanist_model::kafka::metadata::{ClusterMetadata, has_same_brokers};

use super::State;

impl State {
    /// Returns the facts that limit the plan of a new change, such as which brokers are in
    /// maintenance, demoted, recovering or dead.
    pub(crate) fn planned_work(
        &self,
        now: LogTime,
        metadata: Option<&ClusterMetadata>,
    ) -> PlannedWork {
        // Leave out the partitions whose preferred leader has failed. Only the failback of that
        // broker may make it their leader again.
        let mut orders_before_demotion = self.orders_before_demotion.clone();
        orders_before_demotion.retain(|id, order| !self.awaits_failback(id, order));

        let mut demoted: BTreeSet<BrokerId> = self.demotions.keys().copied().collect();

        // Count the brokers of running demotions as demoted, even before their first step.
        let running = self.changes.values();
        for change in running.filter(|change| change.status == ChangeStatus::Running) {
            demoted.extend(self.brokers_to_relieve(change));
        }

        let lost_replicas = metadata
            .map(|metadata| self.replicas_to_return(metadata))
            .unwrap_or_default();
        let recovering = self
            .brokers
            .iter()
            .filter(|(_, status)| {
                status.outage.is_some() && status.may_lead(now) != Eligibility::Yes
            })
            .map(|(broker, _)| *broker)
            .collect();

        PlannedWork {
            maintenance: self.active_maintenance(now),
            demoted,
            recovering,
            dead: metadata
                .map(|metadata| self.dead_brokers(now, metadata))
                .unwrap_or_default(),
            orders_before_demotion,
            lost_replicas,
            unread_settings: unread_settings(self.changes.values(), now),
            ..PlannedWork::default()
        }
    }

    /// Returns the changes whose goal is that demoted brokers lead nothing: for each such broker, the
    /// newest demotion that has taken effect.
    pub(crate) fn standing_demotions(&self) -> BTreeSet<ChangeId> {
        let newest = |broker: &BrokerId| {
            let (id, _) = self.changes.iter().rfind(|(_, change)| {
                let requested = change.plan.request.demoted();
                let has_demoted = change.began.is_some()
                    || change.has_begun()
                    || change.status == ChangeStatus::Done;
                has_demoted && requested.is_some_and(|brokers| brokers.contains(broker))
            })?;
            Some(*id)
        };
        self.demotions.keys().filter_map(newest).collect()
    }

    /// Returns a demotion of one of these brokers that has not yet reached its goal once, and has not
    /// ended otherwise.
    pub(crate) fn open_demotion(&self, brokers: &BTreeSet<BrokerId>) -> Option<ChangeId> {
        let mut changes = self.changes.iter();
        let (id, _) = changes.find(|(_, change)| {
            change.ended_at.is_none() && change.plan.request.demotes_any(brokers)
        })?;
        Some(*id)
    }

    /// Returns the brokers from which a change takes the leadership. Empty unless it is a demotion.
    /// Once it has been done, this leaves out the brokers whose promotion has started since.
    pub(crate) fn brokers_to_relieve(&self, change: &Change) -> BTreeSet<BrokerId> {
        let mut brokers = change.plan.request.demoted().cloned().unwrap_or_default();
        if change.ended_at.is_none() {
            return brokers;
        }

        brokers.retain(|broker| self.demotions.contains_key(broker));
        for other in self.changes.values() {
            // A later demotion removes its brokers from `known_demotions`.
            if let ChangeRequest::Promote { brokers: promoted } = &other.plan.request
                && (other.status == ChangeStatus::Running || other.has_begun())
            {
                brokers
                    .retain(|own| !(promoted.contains(own) && other.known_demotions.contains(own)));
            }
        }
        brokers
    }

    /// Notes what a plan means for the demotions. If it is a step of one, its moves are counted, and
    /// a promotion must restore their replica orders. If it is any other plan, Tanist itself may have
    /// given its partitions to a demoted broker, so earlier moves of them no longer count.
    pub(super) fn note_moves_for_demotions(&mut self, plan: &Plan, outcome: &Outcome) {
        let own = match plan.origin {
            Origin::Change { change, .. } => self.changes.get_mut(&change),
            _ => None,
        };
        let Some(demotion) = own.filter(|change| change.plan.request.demoted().is_some()) else {
            return self.forget_moves_away(plan);
        };

        // Only a tool makes a broker the preferred leader. If the broker was not first in the list,
        // Kafka has elected it for lack of others.
        let brokers = demotion.plan.request.demoted().cloned().unwrap_or_default();
        let moved: Vec<PartitionId> = outcome
            .applied_moves(plan)
            .filter(|moved| {
                moved
                    .old_replicas
                    .first()
                    .is_some_and(|own| brokers.contains(own))
            })
            .flat_map(|moved| moved.partitions.iter())
            .filter(|id| !outcome.has_refused(*id))
            .collect();
        let again = moved.iter().filter(|id| demotion.moved_away.contains(id));
        demotion.moved_away_twice = demotion
            .moved_away_twice
            .iter()
            .chain(again.copied())
            .collect();
        demotion.moved_away = demotion.moved_away.iter().chain(moved).collect();

        for moved in plan.moves() {
            for id in moved.partitions.iter() {
                let before_failover = self.original_orders.get(&id);
                let order = before_failover.map_or(&moved.old_replicas, |own| &own.replicas);
                remember_order(&mut self.orders_before_demotion, id, order);
            }
        }
    }

    fn forget_moves_away(&mut self, plan: &Plan) {
        let mut touched: Option<BTreeSet<PartitionId>> = None;
        for change in self.changes.values_mut() {
            for moved in [&mut change.moved_away, &mut change.moved_away_twice] {
                if !moved.is_empty() {
                    let touched =
                        touched.get_or_insert_with(|| plan.partitions_in_undo().collect());
                    *moved = moved.iter().filter(|id| !touched.contains(id)).collect();
                }
            }
        }
    }

    fn awaits_failback(&self, id: &PartitionId, order: &[BrokerId]) -> bool {
        self.original_orders.contains_key(id)
            && !order
                .first()
                .is_some_and(|first| self.demotions.contains_key(first))
    }

    /// Returns the partitions whose preferred leader was one of `brokers` before its demotion, and
    /// is still another broker. If the demotion ended now, nothing would give these partitions
    /// back. Leaves out those that wait for a failback, or that now have other replicas.
    ///
    /// A promotion can leave such partitions behind. It skips those in which the broker is not in
    /// sync, and its plan lacks those that a failback has moved since the plan was made.
    pub(crate) fn partitions_to_promote(
        &self,
        brokers: &BTreeSet<BrokerId>,
        metadata: &ClusterMetadata,
    ) -> Vec<PartitionId> {
        let mut left = Vec::new();
        for (id, order) in &self.orders_before_demotion {
            let Some(partition) = metadata.partitions.get(id) else {
                continue;
            };

            let is_theirs = order.first().is_some_and(|first| brokers.contains(first))
                && has_same_brokers(&partition.replicas, order);
            let is_left_to_failback = self.original_orders.contains_key(id);
            if is_theirs && !is_left_to_failback && partition.replicas.first() != order.first() {
                left.push(*id);
            }
        }
        left
    }

    /// Updates the demoted brokers when a change begins or is done. A broker counts as demoted from
    /// the first step of its demotion until after the last step of its promotion.
    pub(super) fn update_demotions(&mut self, id: ChangeId, record: &AuditRecord) {
        let Some(change) = self.changes.get(&id) else {
            return;
        };

        let plan = Arc::clone(&change.plan);
        let by = change.by.clone();
        let reason = change.reason.clone();
        let is_done = change.status == ChangeStatus::Done;
        match &plan.request {
            ChangeRequest::Demote { brokers, end } => {
                let lasts = match end {
                    DemotionEnd::OnRequest => None,
                    DemotionEnd::After { lasts } => Some(*lasts),
                    DemotionEnd::AfterWork => Some(Duration::ZERO),
                };
                let until_wall_ms = lasts.map(|lasts| record.wall_ms.saturating_add(millis(lasts)));
                let demotion = Demotion {
                    by,
                    reason,
                    until: lasts.map(|lasts| record.at.plus(lasts)),
                    until_wall_ms,
                };

                for broker in brokers {
                    if *end != DemotionEnd::AfterWork || !self.demotions.contains_key(broker) {
                        self.demotions.insert(*broker, demotion.clone());
                    }
                }

                // This demotion takes precedence over earlier changes, even those that were planned
                // while the broker was already demoted. So those changes must treat the broker as
                // newly demoted.
                for (_, older) in self.changes.range_mut(..id) {
                    older
                        .known_demotions
                        .retain(|known| !brokers.contains(known));
                }

                self.keep_out_of_failbacks();
            }
            ChangeRequest::Promote { brokers } if is_done => self.end_demotions(brokers),
            ChangeRequest::Promote { .. } => {}
            _ => self.replace_outdated_orders(&plan),
        }
    }

    /// Forgets the replica orders from before a demotion for the partitions that `plan` moves. A
    /// later promotion would otherwise restore the old order, and undo this change.
    ///
    /// A saved order stays if the change requests exactly that order, as when the broker was
    /// demoted during a long drain. It also stays if the partition waits for a failback, which
    /// would otherwise leave the demoted broker last in the list for good.
    ///
    /// If the change wants a demoted broker as a leader, the promotion of that broker elects it.
    fn replace_outdated_orders(&mut self, plan: &ChangePlan) {
        // If two steps move the same partition, the map keeps the replicas of the later step.
        let requested: BTreeMap<PartitionId, &Vec<BrokerId>> = moved_partitions(plan)
            .map(|moved| (moved.partition, &moved.to))
            .collect();

        self.orders_before_demotion.retain(|id, order| {
            self.original_orders.contains_key(id) || requested.get(id).is_none_or(|to| *to == order)
        });
        for (id, order) in requested {
            if order
                .first()
                .is_some_and(|first| self.demotions.contains_key(first))
            {
                self.orders_before_demotion.insert(id, order.clone());
            }
        }
    }

    /// Keeps failbacks from electing a demoted broker. Its promotion restores those replica orders.
    fn keep_out_of_failbacks(&mut self) {
        let is_demoted = |broker: &BrokerId| self.demotions.contains_key(broker);
        let orders = &mut self.orders_before_demotion;

        for (id, original) in &mut self.original_orders {
            if original.replicas.first().is_some_and(is_demoted) {
                remember_order(orders, *id, &original.replicas);
                original.replicas = with_demoted_last(&original.replicas, is_demoted);
            }
        }
    }

    /// Forgets the demotions of these brokers. Later failbacks restore the replica orders from
    /// before.
    fn end_demotions(&mut self, brokers: &BTreeSet<BrokerId>) {
        self.demotions.retain(|broker, _| !brokers.contains(broker));

        let is_demoted = |broker: &BrokerId| self.demotions.contains_key(broker);
        for (id, original) in &mut self.original_orders {
            if let Some(order) = self.orders_before_demotion.get(id)
                && has_same_brokers(order, &original.replicas)
            {
                original.replicas = with_demoted_last(order, is_demoted);
            }
        }

        self.orders_before_demotion
            .retain(|_, order| order.iter().any(is_demoted));
    }
}

/// Remembers a replica order, unless an earlier order of the same brokers is known.
fn remember_order(orders: &mut ReplicaOrders, id: PartitionId, order: &[BrokerId]) {
    let is_known = orders
        .get(&id)
        .is_some_and(|known| has_same_brokers(known, order));
    if !is_known {
        orders.insert(id, order.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::TopicId;
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::{ChangePreview, ChangeStep, ReplicaChange};

    #[test]
    fn drain_keeps_only_the_remembered_order_that_it_wants() {
        let order = |brokers: [i32; 2]| brokers.map(BrokerId).to_vec();
        let [same, different] = [0, 1].map(|number| PartitionId {
            topic: TopicId([7; 16]),
            number,
        });
        let moved = [same, different].map(|partition| ReplicaChange {
            partition,
            from: order([3, 2]),
            to: order([1, 2]),
        });
        let drain = ChangePlan {
            request: ChangeRequest::Drain {
                broker: BrokerId(3),
            },
            risk: Risk::Costly,
            steps: vec![ChangeStep::Reassign {
                partitions: moved.to_vec(),
            }],
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };
        let mut state = State::default();
        state
            .orders_before_demotion
            .extend([(same, order([1, 2])), (different, order([2, 1]))]);

        state.replace_outdated_orders(&drain);

        let kept: Vec<_> = state.orders_before_demotion.keys().collect();
        assert_eq!(kept, [&same]);
    }
}
