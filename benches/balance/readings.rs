//! What a Tanist node would know about a generated cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tanist_balance::{BalanceInput, BrokerCapacity};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    Fact, LogDirsReading, MetadataReading, Observation, ReadScope,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use tanist_observe::readings::Readings;

const SECOND: Timestamp = Timestamp(1_000_000);

pub(crate) fn readings(cluster: &BalanceInput) -> Readings {
    let broker = |(id, capacity): (&BrokerId, &BrokerCapacity)| {
        (
            *id,
            Registration {
                state: BrokerState::Active,
                rack: capacity.rack.clone(),
            },
        )
    };

    let partitions = cluster.partitions.iter().map(|source| {
        let partition = Partition {
            leader: source.replicas.first().copied(),
            leader_epoch: LeaderEpoch(1),
            replicas: source.replicas.clone(),
            isr: source.replicas.iter().copied().collect(),
            elr: BTreeSet::new(),
            reassigning: false,
        };
        (source.id, partition)
    });

    let topic = |id: &PartitionId| {
        (
            id.topic,
            Topic {
                name: id.topic.to_string(),
                internal: false,
                min_isr: Some(1),
            },
        )
    };

    let metadata = ClusterMetadata {
        brokers: cluster.brokers.iter().map(broker).collect(),
        partitions: partitions.collect(),
        topics: cluster
            .partitions
            .iter()
            .map(|source| topic(&source.id))
            .collect(),
        ..ClusterMetadata::default()
    };

    let mut readings = Readings::default();
    let mut note = |fact| readings.note(&Observation { at: SECOND, fact });
    note(Fact::ClusterMetadata(MetadataReading {
        metadata: Arc::new(metadata),
        sources: [].into(),
        sent_at: SECOND,
        scope: ReadScope::Cluster,
    }));

    // The second reading shows how fast the replicas grow.
    for second in [1, 2] {
        let mut replica_bytes: BTreeMap<BrokerId, BTreeMap<PartitionId, u64>> = BTreeMap::new();
        for one in &cluster.partitions {
            for broker in &one.replicas {
                let bytes = one.bytes + second * one.bytes_in_per_sec;
                replica_bytes
                    .entry(*broker)
                    .or_default()
                    .insert(one.id, bytes);
            }
        }

        for (broker, replica_bytes) in replica_bytes {
            let sent_at = Timestamp(second * SECOND.0);
            let dirs = Vec::new();
            note(Fact::LogDirs(LogDirsReading {
                broker,
                sent_at,
                dirs,
                replica_bytes,
                replica_dirs: BTreeMap::new(),
                hidden: BTreeMap::new(),
            }));
        }
    }

    readings
}
