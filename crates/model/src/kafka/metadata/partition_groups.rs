//! The JSON form of the partitions. Partitions with the same leader, replicas and ISR share one
//! entry.
//!
//! For 500 partitions of one broker, this takes 2 kB instead of 70 kB.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Partition;
use crate::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use crate::kafka::per_partition::PerPartition;

/// Partitions that differ only in their leader epochs.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct PartitionGroup<'p> {
    shared: SharedState<'p>,
    leader_epochs: PerPartition<LeaderEpoch>,
}

/// All fields of [`Partition`] except the leader epoch.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
struct SharedState<'p> {
    leader: Option<BrokerId>,
    replicas: Cow<'p, [BrokerId]>,
    isr: Cow<'p, BTreeSet<BrokerId>>,
    elr: Cow<'p, BTreeSet<BrokerId>>,
    reassigning: bool,
}

impl<'p> SharedState<'p> {
    fn from_partition(partition: &'p Partition) -> Self {
        let Partition {
            leader,
            leader_epoch: _,
            replicas,
            isr,
            elr,
            reassigning,
        } = partition;
        Self {
            leader: *leader,
            replicas: Cow::Borrowed(replicas),
            isr: Cow::Borrowed(isr),
            elr: Cow::Borrowed(elr),
            reassigning: *reassigning,
        }
    }

    fn to_partition(&self, leader_epoch: LeaderEpoch) -> Partition {
        Partition {
            leader: self.leader,
            leader_epoch,
            replicas: self.replicas.to_vec(),
            isr: self.isr.as_ref().clone(),
            elr: self.elr.as_ref().clone(),
            reassigning: self.reassigning,
        }
    }
}

pub(super) fn serialize<S: Serializer>(
    partitions: &BTreeMap<PartitionId, Partition>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut groups: BTreeMap<SharedState<'_>, Vec<(PartitionId, LeaderEpoch)>> = BTreeMap::new();
    for (id, partition) in partitions {
        groups
            .entry(SharedState::from_partition(partition))
            .or_default()
            .push((*id, partition.leader_epoch));
    }
    let to_group = |(shared, epochs): (_, Vec<_>)| PartitionGroup {
        shared,
        leader_epochs: epochs.into_iter().collect(),
    };
    serializer.collect_seq(groups.into_iter().map(to_group))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<PartitionId, Partition>, D::Error> {
    let groups = Vec::<PartitionGroup<'static>>::deserialize(deserializer)?;
    let partitions = groups.iter().flat_map(
        |PartitionGroup {
             shared,
             leader_epochs,
         }| {
            leader_epochs
                .iter()
                .map(|(id, leader_epoch)| (*id, shared.to_partition(*leader_epoch)))
        },
    );
    Ok(partitions.collect())
}

#[cfg(test)]
mod tests {
    use crate::basics::canonical_json::{from_canonical_bytes, to_canonical_bytes};
    use crate::basics::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
    use crate::kafka::metadata::{ClusterMetadata, Partition};

    #[test]
    fn similar_partitions_share_one_entry() {
        let topic = TopicId([1; 16]);
        let partition = |number: i32, leader: i32| {
            let replicas = vec![BrokerId(leader), BrokerId(3)];
            let partition = Partition {
                leader: Some(BrokerId(leader)),
                leader_epoch: LeaderEpoch(number + 7),
                isr: replicas.iter().copied().collect(),
                replicas,
                elr: [].into(),
                reassigning: false,
            };
            (PartitionId { topic, number }, partition)
        };

        let partitions = [
            partition(0, 1),
            partition(1, 1),
            partition(2, 2),
            partition(3, 1),
        ]
        .into();
        let metadata = ClusterMetadata {
            partitions,
            ..ClusterMetadata::default()
        };

        let bytes = to_canonical_bytes(&metadata).unwrap();
        let group = |leader: i32, epochs: &str| {
            let shared = format!(
                "{{\"elr\":[],\"isr\":[{leader},3],\"leader\":{leader},\"reassigning\":false,\
                 \"replicas\":[{leader},3]}}"
            );
            format!("{{\"leader_epochs\":{{\"{topic}\":{epochs}}},\"shared\":{shared}}}")
        };
        let groups = format!(
            "\"partitions\":[{},{}]",
            group(1, "[[0,[7,8]],[3,[10]]]"),
            group(2, "[[2,[9]]]")
        );

        assert!(str::from_utf8(&bytes).unwrap().contains(&groups));
        assert_eq!(
            from_canonical_bytes::<ClusterMetadata>(&bytes),
            Ok(metadata)
        );
    }
}
