//! Takes a failed broker out of the ISR, so that writes with `acks=all` no longer wait for it.
//!
//! The request names each partition three times: first with only the replicas that are in sync, then with all of them in two
//! orders. In the last list, **every replica must have another place than now.** Otherwise Kafka's controllers can halt.
//! `docs/kafka-behaviour.md` explains the request.

use std::borrow::Cow;

use super::choose::{Target, kafka_accepts, kind_of_topic, reorder};
use super::steps::PartitionMove;
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::snapshot::Snapshot;
use tanist_model::topology::{BrokerState, Partition, PartitionWithTopic};

/// The changes of one partition.
pub(super) struct Removal<'a> {
    /// Takes the broker out of the ISR.
    pub(super) first: PartitionMove<'a>,
    /// Makes the leader the preferred one, if the first change could not. Otherwise Kafka would soon elect another leader.
    pub(super) then: Option<PartitionMove<'a>>,
}

/// Returns the change of a partition that the broker leads. `None` if Kafka might refuse it.
pub(super) fn from_led_partition<'a>(
    broker: BrokerId,
    target: &Target<'a>,
    snapshot: &Snapshot,
) -> Option<Removal<'a>> {
    let Target { id, partition, leader, topic_kind, .. } = *target;
    let order = reorder(&partition.replicas, leader, broker);
    (partition.isr.contains(&leader) && may_change(id, partition, snapshot)).then(|| {
        let turned = Cow::Owned(turn(&partition.replicas, leader, broker));
        Removal::new(PartitionMove::new(id, topic_kind, partition, turned, leader), order)
    })
}

/// Returns the changes of partitions that the broker only follows. Leaves out those that would still refuse writes,
/// because too few other replicas are in sync.
pub(super) fn from_followed_partitions<'a>(
    broker: BrokerId,
    snapshot: &'a Snapshot,
) -> impl Iterator<Item = Removal<'a>> {
    shared_isrs(broker, snapshot).filter_map(move |(id, partition, topic)| {
        let leader = partition.leader.filter(|leader| *leader != broker && partition.isr.contains(leader))?;
        let accepts_writes = partition.min_isr(topic).is_none_or(|min_isr| min_isr < partition.isr.len());
        let is_idle = !partition.reassigning && !snapshot.reassigning.contains(id);
        (accepts_writes && is_idle && may_change(*id, partition, snapshot)).then(|| {
            let order = Cow::Owned(turn(&partition.replicas, leader, broker));
            let first = PartitionMove::new(*id, kind_of_topic(topic), partition, order, leader);
            // Electing the first replica must not change the leader.
            let is_preferred = partition.replicas.first() == Some(&leader);
            let old = || partition.replicas.clone();
            Removal::new(first, if is_preferred { old() } else { reorder(&partition.replicas, leader, broker) })
        })
    })
}

impl<'a> Removal<'a> {
    /// `order` is the order that the replicas should have in the end.
    fn new(first: PartitionMove<'a>, order: Vec<BrokerId>) -> Self {
        let is_preferred = first.to.first() == Some(&first.new_leader);
        let then = (!is_preferred).then(|| PartitionMove {
            leader: Some(first.new_leader),
            from: first.to.clone(),
            to: Cow::Owned(order),
            ..first.clone()
        });
        Self { first, then }
    }
}

/// Returns the partitions whose ISR contains the broker and others.
pub(super) fn shared_isrs(broker: BrokerId, snapshot: &Snapshot) -> impl Iterator<Item = PartitionWithTopic<'_>> {
    snapshot
        .topology
        .partitions_with_topics()
        .filter(move |(_, partition, _)| 1 < partition.isr.len() && partition.isr.contains(&broker))
}

/// Turns the list of replicas, so that each has another place. The list then begins with the leader or, if that is not
/// possible, with another healthy replica.
fn turn(replicas: &[BrokerId], leader: BrokerId, failed: BrokerId) -> Vec<BrokerId> {
    let mut order = replicas.to_vec();
    let count = order.len();
    let to_leader = order.iter().position(|replica| *replica == leader).unwrap_or(0);
    // If some replicas only traded places with each other, Kafka's controllers could halt.
    let moves_all_in_one_circle =
        |by: &usize| (2..=count).all(|part| !by.is_multiple_of(part) || !count.is_multiple_of(part));
    let turns = || [to_leader, 1, count.saturating_sub(1)].into_iter().filter(moves_all_in_one_circle);
    let begins_with_failed = |by: &usize| order.get(*by) == Some(&failed);
    let by = turns().find(|by| !begins_with_failed(by)).or_else(|| turns().next());
    order.rotate_left(by.unwrap_or(0));
    order
}

/// Returns `true` if Kafka certainly accepts a list of these replicas.
///
/// If it refused only the second list, the broker would no longer be a replica. Before Kafka 4.0, brokers do not say
/// whether a missing broker is fenced or unregistered, so partitions with such a replica are left out.
fn may_change(id: PartitionId, partition: &Partition, snapshot: &Snapshot) -> bool {
    let is_known = |broker: &BrokerId| {
        let known = snapshot.topology.brokers.get(broker);
        known.is_some_and(|registration| registration.state != BrokerState::Unknown)
    };
    partition.replicas.iter().all(is_known)
        && kafka_accepts(&partition.replicas, snapshot)
        && snapshot.knows_directory(&id, partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_replica_gets_another_place() {
        for count in 2..=6 {
            let replicas: Vec<BrokerId> = (1..=count).map(BrokerId).collect();
            for (leader, failed) in
                replicas.iter().flat_map(|leader| replicas.iter().map(move |failed| (*leader, *failed)))
            {
                let order = turn(&replicas, leader, failed);
                assert!(order.iter().zip(&replicas).all(|(new, old)| new != old), "{order:?}");
                assert!(count == 2 || order[0] != failed || leader == failed, "{failed} comes first in {order:?}");
            }
        }
    }
}
