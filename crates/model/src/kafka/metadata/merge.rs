//! Merges what several sources know about the metadata.
//!
//! Each broker responds from its own copy of the metadata log, which may be outdated. For each
//! partition, the source with the higher leader epoch wins. With equal epochs, the first source
//! wins. The exception is a merge of responses to the same request: there the smaller ISR wins,
//! because a broker with old metadata may still list a replica that has failed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use crate::basics::ids::{BrokerId, PartitionId};

/// What to do with brokers, topics and partitions that only the other source knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Additions {
    Take,
    /// Leave them out, because they may have been deleted since the other source was read.
    Ignore,
}

impl ClusterMetadata {
    /// Merges the responses of several brokers to the same question. Returns `None` if there are
    /// none.
    pub fn merge_responses(responses: impl IntoIterator<Item = Arc<Self>>) -> Option<Arc<Self>> {
        responses
            .into_iter()
            .reduce(|merged, other| merge(&merged, &other, Additions::Take))
    }

    /// Adds brokers that appear in replica lists but are not listed as registered.
    ///
    /// `includes_fenced` says whether Kafka's list of brokers includes fenced ones. If it does not,
    /// an unlisted broker may be fenced or unregistered, and gets the state `Unknown`.
    pub fn add_unlisted_brokers(&mut self, includes_fenced: bool) {
        let state = if includes_fenced {
            BrokerState::Unregistered
        } else {
            BrokerState::Unknown
        };
        let replica_brokers: BTreeSet<BrokerId> = self
            .partitions
            .values()
            .flat_map(|partition| partition.replicas.iter().copied())
            .collect();

        for id in replica_brokers {
            self.brokers
                .entry(id)
                .or_insert(Registration { rack: None, state });
        }
    }

    /// Returns this metadata, completed from an older or less complete source. It takes the
    /// partitions that have a higher leader epoch in `other`, and the fields that are missing here.
    pub fn completed_by(self: &Arc<Self>, other: &Self) -> Arc<Self> {
        merge(self, other, Additions::Ignore)
    }
}

/// Merges `other` into `base`. It copies `base` only if something changes.
fn merge(
    base: &Arc<ClusterMetadata>,
    other: &ClusterMetadata,
    additions: Additions,
) -> Arc<ClusterMetadata> {
    let mut merged = Arc::clone(base);
    if std::ptr::eq(base.as_ref(), other) {
        return merged;
    }

    let newer = newer_partitions(base, other, additions);
    if !newer.is_empty() {
        Arc::make_mut(&mut merged).partitions.extend(newer);
    }

    for (id, registration) in &other.brokers {
        let completed = match base.brokers.get(id) {
            Some(known) => Registration {
                rack: known.rack.clone().or_else(|| registration.rack.clone()),
                state: known.state,
            },
            None if additions == Additions::Take => registration.clone(),
            None => continue,
        };
        if base.brokers.get(id) != Some(&completed) {
            Arc::make_mut(&mut merged).brokers.insert(*id, completed);
        }
    }

    for (id, topic) in base
        .topics
        .iter()
        .filter(|(_, topic)| topic.min_isr.is_none())
    {
        let min_isr = other
            .topics
            .get(id)
            .and_then(|from_other| from_other.min_isr);
        if min_isr.is_some() {
            Arc::make_mut(&mut merged).topics.insert(
                *id,
                Topic {
                    min_isr,
                    ..topic.clone()
                },
            );
        }
    }

    if additions == Additions::Take {
        for (id, topic) in other
            .topics
            .iter()
            .filter(|(id, _)| !base.topics.contains_key(id))
        {
            Arc::make_mut(&mut merged).topics.insert(*id, topic.clone());
        }
    }

    merged
}

fn newer_partitions(
    base: &ClusterMetadata,
    other: &ClusterMetadata,
    additions: Additions,
) -> Vec<(PartitionId, Partition)> {
    // Both maps are sorted, so one pass over each is enough. That is several times faster than
    // lookups.
    let mut known = base.partitions.iter().peekable();
    let is_newer = |(id, partition): &(&PartitionId, &Partition)| {
        while known.next_if(|(before, _)| before < id).is_some() {}
        match known.peek().filter(|(same, _)| same == id) {
            Some((_, current))
                if additions == Additions::Take
                    && current.leader_epoch == partition.leader_epoch =>
            {
                partition.isr.len() < current.isr.len()
            }
            Some((_, current)) => current.leader_epoch < partition.leader_epoch,
            None => additions == Additions::Take,
        }
    };

    other
        .partitions
        .iter()
        .filter(is_newer)
        .map(|(id, partition)| (*id, partition.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::{LeaderEpoch, Rack, TopicId};

    const TOPIC: TopicId = TopicId([1; 16]);

    /// Returns metadata with one topic, whose partitions have these numbers, leaders and leader
    /// epochs.
    fn metadata(partitions: &[(i32, i32, i32)]) -> ClusterMetadata {
        let partition = |leader, epoch| Partition {
            leader: Some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(epoch),
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: [BrokerId(leader)].into(),
            elr: [].into(),
            reassigning: false,
        };
        let mut metadata = ClusterMetadata::default();

        metadata.topics.insert(
            TOPIC,
            Topic {
                name: "orders".to_owned(),
                internal: false,
                min_isr: None,
            },
        );
        for (number, leader, epoch) in partitions {
            metadata.partitions.insert(
                PartitionId {
                    topic: TOPIC,
                    number: *number,
                },
                partition(*leader, *epoch),
            );
        }

        metadata
    }

    fn leaders(metadata: &ClusterMetadata) -> Vec<(i32, i32)> {
        metadata
            .partitions
            .iter()
            .map(|(id, partition)| (id.number, partition.leader.unwrap().0))
            .collect()
    }

    #[test]
    fn higher_leader_epoch_wins_in_any_order() {
        let [old, new] =
            [&[(0, 1, 4), (1, 1, 4)], &[(0, 2, 5), (1, 2, 4)]].map(|list| Arc::new(metadata(list)));
        let merged = |responses: [&Arc<ClusterMetadata>; 2]| {
            ClusterMetadata::merge_responses(responses.into_iter().cloned()).unwrap()
        };
        assert_eq!(leaders(&merged([&old, &new])), [(0, 2), (1, 1)]);
        assert_eq!(
            leaders(&merged([&new, &old])),
            [(0, 2), (1, 2)],
            "the first response wins a tie"
        );

        assert_eq!(leaders(&old.completed_by(&new)), [(0, 2), (1, 1)]);
        assert!(
            Arc::ptr_eq(&new, &new.completed_by(&old)),
            "nothing is copied if nothing changes"
        );
    }

    #[test]
    fn smaller_isr_wins_among_responses_with_the_same_epoch() {
        let small = Arc::new(metadata(&[(0, 1, 4)]));
        let mut large = ClusterMetadata::clone(&small);
        large
            .partitions
            .values_mut()
            .for_each(|partition| partition.isr = [1, 2].map(BrokerId).into());
        let large = Arc::new(large);
        for responses in [[&small, &large], [&large, &small]] {
            assert_eq!(
                ClusterMetadata::merge_responses(responses.into_iter().cloned()).as_ref(),
                Some(&small)
            );
        }

        assert_eq!(
            large.completed_by(&small),
            large,
            "an older source changes nothing"
        );
    }

    #[test]
    fn only_responses_of_the_same_time_add_partitions() {
        let [small, large] = [&[(1, 1, 4)][..], &[(0, 1, 4), (1, 1, 4), (2, 1, 4)]]
            .map(|list| Arc::new(metadata(list)));
        assert_eq!(
            ClusterMetadata::merge_responses([Arc::clone(&small), Arc::clone(&large)]),
            Some(Arc::clone(&large))
        );
        assert_eq!(
            small.completed_by(&large),
            small,
            "the other partitions may have been deleted"
        );
        assert_eq!(ClusterMetadata::merge_responses([]), None);
    }

    #[test]
    fn missing_fields_come_from_the_other_source() {
        let mut base = metadata(&[]);
        let mut other = metadata(&[]);
        let registration = |rack: Option<&str>, state| Registration {
            rack: rack.map(|rack| Rack(rack.to_owned())),
            state,
        };
        base.brokers
            .insert(BrokerId(1), registration(None, BrokerState::Active));
        other
            .brokers
            .insert(BrokerId(1), registration(Some("a"), BrokerState::Fenced));
        other
            .brokers
            .insert(BrokerId(2), registration(None, BrokerState::Active));
        other.topics.get_mut(&TOPIC).unwrap().min_isr = Some(2);
        let completed = Arc::new(base).completed_by(&other);
        assert_eq!(
            completed.brokers,
            [(BrokerId(1), registration(Some("a"), BrokerState::Active))].into()
        );

        assert_eq!(completed.topics[&TOPIC].min_isr, Some(2));
    }
}
