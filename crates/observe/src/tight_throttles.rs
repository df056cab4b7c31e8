//! Chooses the exhausted replication throttles that an answer or an alert has to name.

use std::collections::BTreeMap;

use super::partition_health::UnhealthyPartition;
use tanist_model::answer::impact::Availability;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::replication::{ExhaustedThrottle, TightThrottle};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};

/// Returns the replication throttles that would keep in-sync followers from fetching after an
/// election. `matters` selects the ISR members to check.
pub fn throttle_after_election(
    throttles: &BTreeMap<BrokerId, ExhaustedThrottle>,
    metadata: &ClusterMetadata,
    matters: impl Fn(&PartitionId, &Partition, BrokerId) -> bool,
) -> Option<TightThrottle> {
    let mut found = None;
    for (&broker, throttle) in throttles {
        for id in throttle.partitions.iter() {
            if let Some(partition) = metadata.partitions.get(&id)
                && partition.isr.len() > 1
                && partition.isr.contains(&broker)
                && throttle.holds_back(broker, &id, partition)
                && matters(&id, partition, broker)
            {
                add(&mut found, broker, throttle, &id, metadata);
            }
        }
    }

    found
}

/// Returns the replication throttles that may prolong an outage. A partition in `unhealthy` refuses
/// writes until its missing replicas have caught up, and a throttle on such a replica can prevent
/// that.
///
/// A throttle is returned even if it is not used up at this moment. The outage itself has lowered
/// the traffic, and the replicas also have to fetch the records that they have missed.
pub fn throttle_in_outage<'a>(
    throttles: &BTreeMap<BrokerId, ExhaustedThrottle>,
    metadata: &ClusterMetadata,
    unhealthy: impl IntoIterator<Item = &'a UnhealthyPartition>,
) -> Option<TightThrottle> {
    if throttles.is_empty() {
        return None;
    }

    let mut found = None;
    for stopped in unhealthy {
        let Some(partition) = metadata.partitions.get(&stopped.id) else {
            continue;
        };
        let down = &stopped.blame.down;
        let has_working_leader = partition
            .leader
            .is_some_and(|leader| !down.contains(&leader));
        if stopped.availability != Availability::RefusesWrites || !has_working_leader {
            continue;
        }

        for broker in &stopped.missing {
            // A broker that recovers while it is in the ISR is not throttled.
            let may_stay_in_sync = down.contains(broker) && partition.isr.contains(broker);
            if let Some(throttle) = throttles.get(broker)
                && throttle.partitions.contains(&stopped.id)
                && !may_stay_in_sync
            {
                add(&mut found, *broker, throttle, &stopped.id, metadata);
            }
        }
    }

    found
}

fn add(
    found: &mut Option<TightThrottle>,
    broker: BrokerId,
    throttle: &ExhaustedThrottle,
    id: &PartitionId,
    metadata: &ClusterMetadata,
) {
    let Some(topic) = metadata.topics.get(&id.topic) else {
        return;
    };

    let found = found.get_or_insert_default();
    if throttle.is_unmeasured {
        found.unmeasured.insert(broker);
    } else {
        found.brokers.insert(broker);
    }
    if !found.topics.contains(&topic.name) {
        found.topics.insert(topic.name.clone());
    }
}
