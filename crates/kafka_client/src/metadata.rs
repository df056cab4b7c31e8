//! Converts the responses of brokers into the metadata of `tanist_model`.

use std::collections::BTreeMap;

use super::wire::{ClusterView, PartitionView, TopicView};
use tanist_model::basics::ids::{BrokerId, ClusterId, LeaderEpoch, PartitionId, Rack, TopicId};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};

/// Converts a broker's responses about the cluster and its topics. No partition is marked as being
/// reassigned, because the responses do not show that. Without `cluster`, the result has no
/// brokers.
pub(super) fn to_model(cluster: Option<&ClusterView>, topics: Vec<TopicView>) -> ClusterMetadata {
    let mut metadata = ClusterMetadata::default();
    let mut partitions =
        Vec::with_capacity(topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in topics.into_iter().filter(|topic| topic.error.is_none()) {
        let id = TopicId(*topic.id.as_bytes());
        metadata.topics.insert(
            id,
            Topic {
                name: topic.name,
                internal: topic.internal,
                min_isr: None,
            },
        );

        for partition in topic.partitions {
            partitions.push((
                PartitionId {
                    topic: id,
                    number: partition.index,
                },
                to_partition(partition),
            ));
        }
    }
    // Build the map in one go. A `BTreeMap` then has full nodes, and needs half the memory.
    metadata.partitions = partitions.into_iter().collect();

    if let Some(cluster) = cluster {
        metadata.cluster = ClusterId(cluster.cluster_id.clone());
        metadata.brokers = registrations(cluster);
        metadata.add_unlisted_brokers(cluster.includes_fenced);
    }

    metadata
}

fn to_partition(view: PartitionView) -> Partition {
    let set = |ids: Vec<i32>| ids.into_iter().map(BrokerId).collect();
    Partition {
        leader: view.leader.map(BrokerId),
        leader_epoch: LeaderEpoch(view.leader_epoch.unwrap_or_default()),
        replicas: view.replicas.into_iter().map(BrokerId).collect(),
        isr: set(view.isr),
        elr: set(view.elr),
        reassigning: false,
    }
}

pub(super) fn registrations(cluster: &ClusterView) -> BTreeMap<BrokerId, Registration> {
    let registration = |fenced, rack: &Option<String>| Registration {
        rack: Rack::from_setting(rack.clone()),
        // Before Kafka 4.0, the list contains only unfenced brokers.
        state: if fenced {
            BrokerState::Fenced
        } else {
            BrokerState::Active
        },
    };

    cluster
        .nodes
        .iter()
        .map(|node| (BrokerId(node.id), registration(node.fenced, &node.rack)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Endpoint, RegisteredBroker};
    use uuid::Uuid;

    /// Returns the state of each broker, given a response that lists `nodes` as registered, and a
    /// partition with the replicas 1, 2 and 3.
    fn states(nodes: &[(i32, bool)], includes_fenced: bool) -> Vec<(i32, BrokerState)> {
        let endpoint = Endpoint::new("h", 1);
        let node = |&(id, fenced): &(i32, bool)| RegisteredBroker {
            id,
            endpoint: endpoint.clone(),
            rack: None,
            fenced,
        };
        let nodes = nodes.iter().map(node).collect();
        let cluster = ClusterView {
            cluster_id: "c".to_owned(),
            controller: None,
            nodes,
            includes_fenced,
        };

        let partition = PartitionView {
            index: 0,
            error: None,
            leader: Some(1),
            leader_epoch: Some(4),
            replicas: vec![1, 2, 3],
            isr: vec![1],
            elr: vec![],
            offline: vec![],
        };

        let topic = TopicView {
            name: "t".to_owned(),
            id: Uuid::from_u128(1),
            internal: false,
            error: None,
            partitions: vec![partition],
        };
        let metadata = to_model(Some(&cluster), vec![topic]);
        metadata
            .brokers
            .iter()
            .map(|(id, registration)| (id.0, registration.state))
            .collect()
    }

    #[test]
    fn unlisted_broker_with_replicas_is_unregistered() {
        let expected = [
            (1, BrokerState::Active),
            (2, BrokerState::Fenced),
            (3, BrokerState::Unregistered),
        ];
        assert_eq!(states(&[(1, false), (2, true)], true), expected);
    }

    #[test]
    fn missing_broker_in_incomplete_list_is_unknown() {
        assert_eq!(
            states(&[(1, false), (2, false)], false)[2],
            (3, BrokerState::Unknown)
        );
    }

    #[test]
    fn empty_rack_is_no_rack() {
        let cluster = ClusterView {
            cluster_id: "c".to_owned(),
            controller: None,
            nodes: vec![RegisteredBroker {
                id: 1,
                endpoint: Endpoint::new("h", 1),
                rack: Some(String::new()),
                fenced: false,
            }],
            includes_fenced: true,
        };
        assert_eq!(registrations(&cluster)[&BrokerId(1)].rack, None);

        let in_file = r#"{"rack": "", "state": "active"}"#;
        let read: Registration = serde_json::from_str(in_file).unwrap();
        assert_eq!(read.rack, None);
    }
}
