//! Partitions that Tanist has no permission to see.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::metadata::NamedPartitions;
use crate::basics::ids::BrokerId;

/// Partitions that an ACL hides from Tanist. Kafka leaves them out of its metadata without an
/// error, but the log directories of the brokers name them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct HiddenPartitions {
    /// The number of partitions of each topic.
    pub topics: BTreeMap<String, u32>,
    /// The brokers that have replicas of them.
    pub brokers: BTreeSet<BrokerId>,
}

impl HiddenPartitions {
    /// Sums up the hidden replicas of these brokers. Returns `None` if there are none.
    pub fn sum<'a>(
        replicas: impl IntoIterator<Item = (&'a BrokerId, &'a NamedPartitions)>,
    ) -> Option<Self> {
        let mut partitions = NamedPartitions::new();
        let mut brokers = BTreeSet::new();
        for (broker, hidden) in replicas {
            for (topic, numbers) in hidden {
                partitions.entry(topic.clone()).or_default().extend(numbers);
                brokers.insert(*broker);
            }
        }

        let topics = partitions
            .into_iter()
            .map(|(topic, numbers)| (topic, u32::try_from(numbers.len()).unwrap_or(u32::MAX)))
            .collect();
        (!brokers.is_empty()).then_some(Self { topics, brokers })
    }
}
