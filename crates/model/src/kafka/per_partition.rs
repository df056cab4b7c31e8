//! One value per partition, in a compact JSON form.
//!
//! For each topic, the JSON contains runs of consecutive partitions: the first partition number and
//! then the values. For example, `{"TOPIC":[[0,[5,5,7]],[9,[5]]]}` has values for the partitions 0,
//! 1, 2 and 9. The size matters: the audit record of a decision contains several values for each
//! partition of a broker, and Tanist can act only after the nodes have stored that record.

use std::collections::BTreeMap;
use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::basics::ids::{PartitionId, TopicId};

/// Values sorted by partition.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct PerPartition<T>(
    #[schemars(with = "BTreeMap<TopicId, Vec<(i32, Vec<T>)>>")] Vec<(PartitionId, T)>,
);

impl<T> Default for PerPartition<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Deref for PerPartition<T> {
    type Target = [(PartitionId, T)];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// The input must not contain a partition twice.
impl<T> FromIterator<(PartitionId, T)> for PerPartition<T> {
    fn from_iter<I: IntoIterator<Item = (PartitionId, T)>>(values: I) -> Self {
        let mut values: Vec<(PartitionId, T)> = values.into_iter().collect();
        if !values.is_sorted_by_key(|(id, _)| *id) {
            values.sort_by_key(|(id, _)| *id);
        }
        Self(values)
    }
}

impl<T: Serialize> Serialize for PerPartition<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let topics = self.chunk_by(|(id, _), (next, _)| id.topic == next.topic);
        serializer.collect_map(
            topics.filter_map(|of_topic| Some((of_topic.first()?.0.topic, runs(of_topic)))),
        )
    }
}

fn runs<T>(of_topic: &[(PartitionId, T)]) -> Vec<(i32, Vec<&T>)> {
    let runs =
        of_topic.chunk_by(|(id, _), (next, _)| id.number.checked_add(1) == Some(next.number));
    runs.filter_map(|run| {
        Some((
            run.first()?.0.number,
            run.iter().map(|(_, value)| value).collect(),
        ))
    })
    .collect()
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for PerPartition<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let topics = BTreeMap::<TopicId, Vec<(i32, Vec<T>)>>::deserialize(deserializer)?;
        let values = topics.into_iter().flat_map(|(topic, runs)| {
            let numbered = runs
                .into_iter()
                .flat_map(|(first, values)| (first..=i32::MAX).zip(values));
            numbered.map(move |(number, value)| (PartitionId { topic, number }, value))
        });
        Ok(values.collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::basics::canonical_json::{CanonicalError, from_canonical_bytes, to_canonical_bytes};

    fn id(topic: u8, number: i32) -> PartitionId {
        PartitionId {
            topic: TopicId([topic; 16]),
            number,
        }
    }

    #[test]
    fn consecutive_partitions_share_one_json_entry() {
        let column: PerPartition<u8> = [(id(2, 9), 5), (id(1, 4), 1), (id(2, 0), 5), (id(2, 1), 7)]
            .into_iter()
            .collect();
        let one = TopicId([1; 16]);
        let two = TopicId([2; 16]);
        let text = format!("{{\"{one}\":[[4,[1]]],\"{two}\":[[0,[5,7]],[9,[5]]]}}");
        assert_eq!(to_canonical_bytes(&column), Ok(text.into_bytes()));
    }

    #[test]
    fn non_canonical_runs_are_rejected() {
        let topic = TopicId([1; 16]);
        for runs in [
            "[[0,[5]],[1,[5]]]",
            "[[3,[5]],[0,[5]]]",
            "[[0,[]]]",
            "[[2147483647,[5,5]]]",
            "[]",
        ] {
            let read = from_canonical_bytes::<PerPartition<u8>>(
                format!("{{\"{topic}\":{runs}}}").as_bytes(),
            );
            assert!(
                matches!(read, Err(CanonicalError::NotCanonical { .. })),
                "{runs}: {read:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn values_survive_a_round_trip(
            values in prop::collection::btree_map((0_u8..3, 0_i32..40), any::<i64>(), 0..60)
        ) {
            let column: PerPartition<i64> =
                values
                    .into_iter()
                    .map(|((topic, number), value)| (id(topic, number), value))
                    .collect();
            let bytes = to_canonical_bytes(&column).expect("canonical");
            prop_assert_eq!(from_canonical_bytes::<PerPartition<i64>>(&bytes), Ok(column));
        }
    }
}
