//! One value per replica, as the brokers reported it.
//!
//! Each broker has one sorted list behind an `Arc`, so that a snapshot of 200,000 partitions does
//! not copy it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::per_partition::PerPartition;
use crate::basics::ids::{BrokerId, PartitionId};

/// The values that one broker reported for its own replicas.
pub type BrokerValues<T> = Arc<PerPartition<T>>;

/// A map from partition and broker to a value. Clones share the lists of values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PerReplica<T>(BTreeMap<BrokerId, BrokerValues<T>>);

impl<T> Default for PerReplica<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Copy> PerReplica<T> {
    /// Replaces the values of one broker. An empty list removes the broker.
    pub fn set_broker(&mut self, broker: BrokerId, own: BrokerValues<T>) {
        if own.is_empty() {
            self.0.remove(&broker);
        } else {
            self.0.insert(broker, own);
        }
    }

    /// Returns whether there is no list for any broker.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value of one replica, or `None` if its broker has reported none.
    pub fn get(&self, partition: &PartitionId, broker: BrokerId) -> Option<T> {
        find(self.0.get(&broker)?, partition)
    }

    /// Returns the values of all replicas of a partition, in the order of broker IDs.
    pub fn replica_values(
        &self,
        partition: PartitionId,
    ) -> impl Iterator<Item = (BrokerId, T)> + '_ {
        self.0
            .iter()
            .filter_map(move |(broker, own)| Some((*broker, find(own, &partition)?)))
    }

    /// Returns the values of all replicas on a broker.
    pub fn broker_values(&self, broker: BrokerId) -> impl Iterator<Item = T> + '_ {
        let own = self.0.get(&broker).into_iter().flat_map(|own| own.iter());
        own.map(|(_, value)| *value)
    }

    /// Returns the brokers that have values.
    pub fn brokers(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.0.keys().copied()
    }

    /// Returns a copy that has only the values of these partitions.
    pub fn for_partitions(&self, partitions: &BTreeSet<PartitionId>) -> Self {
        let mut kept = Self::default();
        for (broker, own) in &self.0 {
            // Both lists are sorted, so one pass over each is enough.
            let mut rest: &[(PartitionId, T)] = own;
            let these = partitions
                .iter()
                .filter_map(|id| Some((*id, skip_to(&mut rest, id)?)));
            kept.set_broker(*broker, Arc::new(these.collect()));
        }
        kept
    }

    /// Returns a faster lookup for callers that go through the partitions in ascending order.
    pub fn sorted_lookup(&self) -> SortedLookup<'_, T> {
        SortedLookup(
            self.0
                .iter()
                .map(|(broker, own)| (*broker, &***own))
                .collect(),
        )
    }
}

fn find<T: Copy>(own: &[(PartitionId, T)], partition: &PartitionId) -> Option<T> {
    let index = own.binary_search_by_key(partition, |(id, _)| *id).ok()?;
    own.get(index).map(|(_, value)| *value)
}

/// Looks up partitions in ascending order and passes over each list only once.
#[derive(Debug, Clone)]
pub struct SortedLookup<'a, T>(BTreeMap<BrokerId, &'a [(PartitionId, T)]>);

impl<T: Copy> SortedLookup<'_, T> {
    /// Returns the value of one replica. `partition` must not be lower than in the previous call
    /// for the same broker.
    pub fn get(&mut self, partition: &PartitionId, broker: BrokerId) -> Option<T> {
        skip_to(self.0.get_mut(&broker)?, partition)
    }
}

/// Drops all partitions before `partition` and returns its value.
fn skip_to<T: Copy>(rest: &mut &[(PartitionId, T)], partition: &PartitionId) -> Option<T> {
    // Double the search range until it contains the partition: this is fast for near and for
    // distant partitions.
    let mut range_len = 1;
    while rest.get(range_len).is_some_and(|(id, _)| id <= partition) {
        range_len *= 2;
    }
    let range = rest.get(..range_len).unwrap_or(rest);
    let skipped = range.partition_point(|(id, _)| id < partition);
    *rest = rest.get(skipped..).unwrap_or_default();
    rest.first()
        .filter(|(id, _)| id == partition)
        .map(|(_, value)| *value)
}

impl<T: Copy> Extend<(PartitionId, BrokerId, T)> for PerReplica<T> {
    /// If a replica has several values, the last one counts.
    fn extend<I: IntoIterator<Item = (PartitionId, BrokerId, T)>>(&mut self, values: I) {
        let mut changed: BTreeMap<BrokerId, BTreeMap<PartitionId, T>> = BTreeMap::new();
        for (partition, broker, value) in values {
            let present = || {
                self.0
                    .get(&broker)
                    .iter()
                    .flat_map(|own| own.iter().copied())
                    .collect()
            };
            changed
                .entry(broker)
                .or_insert_with(present)
                .insert(partition, value);
        }

        self.0.extend(
            changed
                .into_iter()
                .map(|(broker, own)| (broker, Arc::new(own.into_iter().collect()))),
        );
    }
}

impl<T: Copy> FromIterator<(PartitionId, BrokerId, T)> for PerReplica<T> {
    fn from_iter<I: IntoIterator<Item = (PartitionId, BrokerId, T)>>(values: I) -> Self {
        let mut all = Self::default();
        all.extend(values);
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::basics::ids::TopicId;

    fn id(number: i32) -> PartitionId {
        PartitionId {
            topic: TopicId([1; 16]),
            number,
        }
    }

    #[test]
    fn json_has_one_object_per_broker() {
        let values: PerReplica<u64> = [
            (id(1), BrokerId(2), 20),
            (id(0), BrokerId(3), 7),
            (id(0), BrokerId(2), 5),
        ]
        .into_iter()
        .collect();
        let topic = TopicId([1; 16]);
        let text =
            format!("{{\"2\":{{\"{topic}\":[[0,[5,20]]]}},\"3\":{{\"{topic}\":[[0,[7]]]}}}}");
        assert_eq!(serde_json::to_string(&values).unwrap(), text);
        assert_eq!(
            serde_json::from_str::<PerReplica<u64>>(&text).unwrap(),
            values
        );

        assert_eq!(
            values.replica_values(id(0)).collect::<Vec<_>>(),
            [(BrokerId(2), 5), (BrokerId(3), 7)]
        );
        assert_eq!(
            (
                values.get(&id(1), BrokerId(2)),
                values.get(&id(1), BrokerId(3))
            ),
            (Some(20), None)
        );
    }

    #[test]
    fn broker_without_values_is_removed() {
        let mut values: PerReplica<u64> = std::iter::once((id(0), BrokerId(2), 5)).collect();
        assert_eq!(
            values.for_partitions(&BTreeSet::from([id(1)])),
            PerReplica::default()
        );
        assert_eq!(
            values.for_partitions(&BTreeSet::from([id(-1), id(0), id(1)])),
            values
        );
        values.set_broker(BrokerId(2), Arc::default());
        assert_eq!(values.brokers().count(), 0);
    }

    proptest! {
        #[test]
        fn sorted_lookup_finds_the_same_values_as_get(
            replicas in prop::collection::btree_set((0_i32..60, 1_i32..4), 0..90),
            numbers in prop::collection::btree_set(0_i32..60, 0..60),
        ) {
            let values: PerReplica<i32> =
                replicas
                    .iter()
                    .map(|(number, broker)| (id(*number), BrokerId(*broker), number * 10 + broker))
                    .collect();
            let mut lookup = values.sorted_lookup();
            for number in numbers {
                for broker in (1..5).map(BrokerId) {
                    let found = lookup.get(&id(number), broker);
                    prop_assert_eq!(found, values.get(&id(number), broker));
                    prop_assert_eq!(lookup.get(&id(number), broker), found);
                }
            }
        }
    }
}
