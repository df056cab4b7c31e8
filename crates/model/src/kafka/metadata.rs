//! The cluster's metadata: registered brokers, partitions, leaders and ISRs. It says nothing about
//! the brokers' health.

mod merge;
mod partition_groups;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::basics::ids::{BrokerId, ClusterId, LeaderEpoch, PartitionId, Rack, TopicId};
use crate::basics::json::schema_as;
use crate::basics::similar::similar;

/// How many similar names Tanist suggests when somebody types a name that does not exist.
const SIMILAR_MAX: usize = 3;

/// The internal topic in which Kafka stores the committed offsets of consumer groups. Kafka creates
/// it at its first use.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The internal topic in which Kafka's transaction coordinators keep their state (KIP-98).
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The brokers, topics and partitions of a cluster, according to Kafka's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterMetadata {
    pub cluster: ClusterId,
    /// The registered brokers, and all others that a list of replicas names.
    pub brokers: BTreeMap<BrokerId, Registration>,
    pub topics: BTreeMap<TopicId, Topic>,
    #[serde(with = "partition_groups")]
    #[schemars(with = "Vec<partition_groups::PartitionGroup<'static>>")]
    pub partitions: BTreeMap<PartitionId, Partition>,
}

/// What Kafka's metadata says about one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Registration {
    #[serde(default, deserialize_with = "deserialize_rack")]
    pub rack: Option<Rack>,
    pub state: BrokerState,
}

fn deserialize_rack<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Rack>, D::Error> {
    Option::deserialize(deserializer).map(Rack::from_setting)
}

/// The state of a broker's registration. A dead broker stays active until Kafka fences it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum BrokerState {
    Active,
    /// Leads nothing, and shares no ISR with other brokers.
    Fenced,
    /// Only the controllers know this state. Brokers report `Active` instead.
    #[strum(to_string = "shutting down")]
    ShuttingDown,
    /// Some replica lists name the broker, but it is not registered.
    Unregistered,
    Unknown,
}

impl BrokerState {
    /// Returns `true` if Kafka does not use the broker. Kafka 3.9 lists only unfenced brokers, so
    /// `Unknown` counts as well.
    pub fn is_out_of_service(self) -> bool {
        matches!(self, Self::Fenced | Self::Unregistered | Self::Unknown)
    }
}

/// The properties that all partitions of a topic share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Topic {
    /// Only for display. It must not change decisions or appear in prompts.
    pub name: String,
    /// Kafka's internal topics, such as `__consumer_offsets`.
    pub internal: bool,
    /// The effective `min.insync.replicas`, if known. Kafka also limits it to the replication
    /// factor.
    pub min_isr: Option<u16>,
}

/// The leader and the replicas of one partition, according to Kafka's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Partition {
    /// `None` if the partition has no leader.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    /// The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
    pub isr: BTreeSet<BrokerId>,
    /// The eligible leader replicas (KIP-966). Empty if the feature is off.
    pub elr: BTreeSet<BrokerId>,
    pub reassigning: bool,
}

impl Partition {
    /// Returns how many replicas must be in sync for acks=all writes, if `min.insync.replicas` is
    /// known. Kafka limits it to the replication factor.
    pub fn min_isr(&self, topic: Option<&Topic>) -> Option<usize> {
        Some(usize::from(topic?.min_isr?).min(self.replicas.len()))
    }

    /// Returns whether the partition accepts writes without one of its replicas, if all others are
    /// in sync.
    pub fn has_spare_replica(&self, topic: Option<&Topic>) -> bool {
        self.min_isr(topic).unwrap_or(1) < self.replicas.len()
    }

    /// Returns whether the ISR has at least `min.insync.replicas` members. If the partition has
    /// several replicas, the ISR must also contain a follower. If `min.insync.replicas` is unknown,
    /// all replicas must be in sync.
    pub fn has_enough_in_sync(&self, topic: Option<&Topic>) -> bool {
        let all = self.replicas.len();
        let needed = self.min_isr(topic).unwrap_or(all).max(2).min(all);
        self.isr.len() >= needed
    }

    /// Returns whether every replica is in the ISR.
    pub fn is_fully_in_sync(&self) -> bool {
        self.replicas
            .iter()
            .all(|replica| self.isr.contains(replica))
    }

    /// Returns the brokers with all acknowledged records.
    pub fn complete_replicas(&self) -> &BTreeSet<BrokerId> {
        if self.isr.is_empty() {
            &self.elr
        } else {
            &self.isr
        }
    }
}

/// A partition with its ID, and with its topic if that is known.
pub type PartitionWithTopic<'a> = (&'a PartitionId, &'a Partition, Option<&'a Topic>);

/// Returns whether both lists contain the same brokers, in any order.
pub fn has_same_brokers(these: &[BrokerId], those: &[BrokerId]) -> bool {
    these.len() == those.len() && these.iter().all(|broker| those.contains(broker))
}

/// How Kafka moves a partition to other brokers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OngoingReassignment {
    /// All current replicas, including those that are being added or removed.
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
}

impl OngoingReassignment {
    /// Returns whether the partition loses replicas and gets none. A failover can start this by
    /// mistake.
    ///
    /// A replica that is being both added and removed does not count as added. Kafka shows that if
    /// somebody else's reassignment began just before the failover.
    pub fn only_removes(&self) -> bool {
        !self.removing.is_empty()
            && self
                .adding
                .iter()
                .all(|broker| self.removing.contains(broker))
    }
}

/// A set of partitions. In JSON, each topic has a list of number ranges.
///
/// In memory, all ranges are in one sorted list, because a plan can contain tens of thousands of
/// partitions.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct PartitionSet(Vec<(TopicId, PartitionRange)>);

/// Partition numbers from the first to the last, both included.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct PartitionRange(pub i32, pub i32);

impl ClusterMetadata {
    /// Returns whether a partition belongs to one of Kafka's own topics. Only Kafka's coordinators
    /// write to those, and always with acks=all.
    pub fn is_internal(&self, id: &PartitionId) -> bool {
        self.topics
            .get(&id.topic)
            .is_some_and(|topic| topic.internal)
    }

    /// Returns these partitions by the names of their topics. A topic that is not known is named by
    /// its ID.
    pub fn named(&self, partitions: impl IntoIterator<Item = PartitionId>) -> NamedPartitions {
        let mut named = NamedPartitions::new();
        for id in partitions {
            let topic = self.topics.get(&id.topic);
            let name = topic.map_or_else(|| id.topic.to_string(), |topic| topic.name.clone());
            named.entry(name).or_default().insert(id.number);
        }
        named
    }

    /// Returns the topics that somebody may have meant by a name that does not exist. The best one
    /// comes first.
    pub fn topics_like(&self, name: &str) -> Vec<String> {
        let names = self
            .topics
            .values()
            .filter(|topic| !topic.internal)
            .map(|topic| topic.name.as_str());
        similar(name, names, SIMILAR_MAX)
            .into_iter()
            .map(str::to_owned)
            .collect()
    }

    /// Returns whether a broker is registered, and neither fenced nor shutting down.
    pub fn is_active(&self, broker: BrokerId) -> bool {
        self.brokers
            .get(&broker)
            .is_some_and(|known| known.state == BrokerState::Active)
    }

    /// Returns all partitions in order, each with its topic.
    pub fn partitions_with_topics(&self) -> impl Iterator<Item = PartitionWithTopic<'_>> {
        let mut topics = self.topics.iter().peekable();
        self.partitions.iter().map(move |(id, partition)| {
            while topics.next_if(|(topic, _)| **topic < id.topic).is_some() {}
            let topic = topics
                .peek()
                .filter(|(topic, _)| **topic == id.topic)
                .map(|(_, topic)| *topic);
            (id, partition, topic)
        })
    }

    /// Returns the partitions of a topic in order.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.partitions
            .range(PartitionId::all_of(topic))
            .map(|(id, partition)| (*id, partition))
    }

    /// Returns a topic's number of replicas, or `None` if it differs between its partitions. During
    /// a reassignment it is not known, because the replicas include the old and the new ones.
    pub fn replication_factor(&self, topic: TopicId) -> Option<usize> {
        let mut counts = self
            .partitions_of(topic)
            .map(|(_, partition)| (!partition.reassigning).then_some(partition.replicas.len()));
        let first = counts.next()?;
        first.filter(|_| counts.all(|count| count == first))
    }

    /// Returns the partitions of each broker. If `only` is not empty, returns only those
    /// partitions.
    pub fn partitions_by_broker(
        &self,
        only: &BTreeSet<PartitionId>,
    ) -> BTreeMap<BrokerId, Vec<PartitionId>> {
        let mut hosted: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
        let mut take = |id: &PartitionId, partition: &Partition| {
            partition
                .replicas
                .iter()
                .for_each(|broker| hosted.entry(*broker).or_default().push(*id));
        };
        if only.is_empty() {
            self.partitions
                .iter()
                .for_each(|(id, partition)| take(id, partition));
        } else {
            only.iter()
                .filter_map(|id| Some((id, self.partitions.get(id)?)))
                .for_each(|(id, found)| take(id, found));
        }

        hosted
    }
}

impl PartitionSet {
    /// Returns the partitions one by one, expanding the stored ranges.
    pub fn iter(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.0.iter().flat_map(|(topic, range)| {
            (range.0..=range.1).map(move |number| PartitionId {
                topic: *topic,
                number,
            })
        })
    }

    /// Returns the number of partitions. The time grows with the number of stored ranges.
    pub fn len(&self) -> usize {
        self.0
            .iter()
            .map(|(_, range)| {
                usize::try_from(i64::from(range.1) - i64::from(range.0) + 1).unwrap_or(0)
            })
            .sum()
    }

    /// Returns whether the set has no partition.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns whether the partition is in the set, by a binary search of the ranges.
    pub fn contains(&self, partition: &PartitionId) -> bool {
        let index = self.0.partition_point(|(topic, range)| {
            (*topic, range.1) < (partition.topic, partition.number)
        });

        self.0
            .get(index)
            .is_some_and(|(topic, range)| *topic == partition.topic && range.0 <= partition.number)
    }

    fn topics(&self) -> impl Iterator<Item = (&TopicId, TopicRanges<'_>)> {
        let topics = self.0.chunk_by(|(topic, _), (next, _)| topic == next);
        topics.filter_map(|of_topic| {
            of_topic
                .first()
                .map(|(topic, _)| (topic, TopicRanges(of_topic)))
        })
    }
}

impl FromIterator<PartitionId> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> Self {
        // Use a sorted list instead of a set. Each plan needs sets of tens of thousands, and the
        // input is mostly sorted.
        let mut sorted: Vec<PartitionId> = partitions.into_iter().collect();
        if !sorted.is_sorted() {
            sorted.sort_unstable();
        }

        let mut ranges: Vec<(TopicId, PartitionRange)> = Vec::with_capacity(sorted.len());
        for PartitionId { topic, number } in sorted {
            match ranges.last_mut() {
                Some((last, range))
                    if *last == topic && i64::from(number) <= i64::from(range.1) + 1 =>
                {
                    range.1 = number
                }
                Some(_) | None => ranges.push((topic, PartitionRange(number, number))),
            }
        }

        ranges.shrink_to_fit();
        Self(ranges)
    }
}

/// Orders sets topic by topic. Within a topic, the set with fewer ranges comes first.
impl Ord for PartitionSet {
    fn cmp(&self, other: &Self) -> Ordering {
        self.topics()
            .map(|(_, ranges)| ranges.0)
            .cmp(other.topics().map(|(_, ranges)| ranges.0))
    }
}

impl PartialOrd for PartitionSet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for PartitionSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.topics())
    }
}

impl<'de> Deserialize<'de> for PartitionSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let topics = BTreeMap::<TopicId, Vec<PartitionRange>>::deserialize(deserializer)?;
        Ok(Self(
            topics
                .into_iter()
                .flat_map(|(topic, ranges)| ranges.into_iter().map(move |range| (topic, range)))
                .collect(),
        ))
    }
}

schema_as!(BTreeMap<TopicId, Vec<PartitionRange>>: PartitionSet);

impl fmt::Debug for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topics: BTreeMap<_, _> = self.topics().collect();
        f.debug_tuple("PartitionSet").field(&topics).finish()
    }
}

struct TopicRanges<'a>(&'a [(TopicId, PartitionRange)]);

impl Serialize for TopicRanges<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|(_, range)| range))
    }
}

impl fmt::Debug for TopicRanges<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|(_, range)| range))
            .finish()
    }
}

/// Partition numbers by topic name.
pub type NamedPartitions = BTreeMap<String, BTreeSet<i32>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_set_survives_a_round_trip() {
        let topic = TopicId([1; 16]);
        let numbers = [5, 0, 1, 2, 9, 6];
        let set: PartitionSet = numbers
            .iter()
            .map(|&number| PartitionId { topic, number })
            .collect();
        assert_eq!(
            serde_json::to_string(&set).unwrap(),
            format!("{{\"{topic}\":[[0,2],[5,6],[9,9]]}}")
        );

        assert_eq!(
            set.iter().map(|p| p.number).collect::<Vec<_>>(),
            [0, 1, 2, 5, 6, 9]
        );
        assert_eq!(set.len(), 6);
        assert!(set.contains(&PartitionId { topic, number: 6 }));
        assert!(!set.contains(&PartitionId { topic, number: 7 }));
        let again: PartitionSet =
            serde_json::from_str(&serde_json::to_string(&set).unwrap()).unwrap();
        assert_eq!(again, set);
    }

    #[test]
    fn partition_set_contains_only_its_partitions() {
        let id = |topic, number| PartitionId {
            topic: TopicId([topic; 16]),
            number,
        };
        let members = [id(1, 1), id(1, 2), id(1, 3), id(1, 5), id(3, 0), id(3, 4)];
        let set: PartitionSet = members.into_iter().collect();

        for topic in 0..5 {
            for number in 0..7 {
                let partition = id(topic, number);
                assert_eq!(set.contains(&partition), members.contains(&partition));
            }
        }
    }

    #[test]
    fn partition_sets_are_compared_topic_by_topic() {
        let set = |partitions: &[(u8, i32)]| -> PartitionSet {
            partitions
                .iter()
                .map(|(topic, number)| PartitionId {
                    topic: TopicId([*topic; 16]),
                    number: *number,
                })
                .collect()
        };

        let sets = [
            set(&[]),
            set(&[(1, 0)]),
            set(&[(1, 0), (2, 0)]),
            set(&[(1, 0), (1, 5)]),
            set(&[(1, 1)]),
            set(&[(2, 0)]),
        ];
        for (index, set) in sets.iter().enumerate() {
            for (other_index, other) in sets.iter().enumerate() {
                assert_eq!(
                    set.cmp(other),
                    index.cmp(&other_index),
                    "{set:?} against {other:?}"
                );
            }
        }
    }

    #[test]
    fn partitions_by_broker_contain_only_the_given_ones() {
        let topic = TopicId([1; 16]);
        let id = |number| PartitionId { topic, number };
        let list = |brokers: &[i32]| Partition {
            leader: None,
            leader_epoch: LeaderEpoch(0),
            replicas: brokers.iter().map(|id| BrokerId(*id)).collect(),
            isr: BTreeSet::new(),
            elr: BTreeSet::new(),
            reassigning: false,
        };

        let partitions = [
            (id(0), list(&[2, 1])),
            (id(1), list(&[3])),
            (id(2), list(&[1, 3])),
        ];
        let metadata = ClusterMetadata {
            partitions: partitions.into_iter().collect(),
            ..ClusterMetadata::default()
        };

        let hosted = |only: &[PartitionId]| {
            format!(
                "{:?}",
                metadata.partitions_by_broker(&only.iter().copied().collect())
            )
        };
        let all = BTreeMap::from([
            (BrokerId(1), vec![id(0), id(2)]),
            (BrokerId(2), vec![id(0)]),
            (BrokerId(3), vec![id(1), id(2)]),
        ]);

        assert_eq!(hosted(&[]), format!("{all:?}"));
        let named = BTreeMap::from([(BrokerId(1), vec![id(2)]), (BrokerId(3), vec![id(2)])]);
        assert_eq!(
            hosted(&[id(2), id(7)]),
            format!("{named:?}"),
            "unknown partitions are ignored"
        );
    }
}
