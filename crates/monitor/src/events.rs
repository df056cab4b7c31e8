//! Finds out what has changed in the cluster, and who led a partition at a time in the past.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Monitor;
use super::changes::partitions_in_both;
use tanist_model::answer::event::{ClusterChange, ClusterEvent, PastState, RangesByTopic};
use tanist_model::basics::ids::{BrokerId, ControllerId, PartitionId, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{ConnectionEvent, TopicSettings};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, PartitionRange};
use tanist_model::kafka::timeouts::METADATA_DELAY_MAX;
use tanist_model::operator::query::EventFilter;
use tanist_model::operator::question::NamedPartition;
use tanist_observe::readings::Readings;

/// How long a deleted topic is remembered, so that it is not reported as new again. A broker that
/// is cut off from the controllers can show a deleted topic for a long time.
const DELETED_KEPT_FOR: Duration = Duration::from_hours(1);

/// The parts of the cluster whose changes are recorded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterState {
    metadata: Arc<ClusterMetadata>,
    topic_settings: TopicSettings,
    controller: Option<ControllerId>,
    /// How often the process of each broker has ended. The count begins when this node starts, so
    /// it is not saved with the state.
    #[serde(skip)]
    ended_processes: BTreeMap<BrokerId, u64>,
    /// The brokers that have sent the metadata.
    #[serde(skip)]
    sources: BTreeSet<BrokerId>,
    #[serde(skip)]
    read_at: Timestamp,
}

/// Corrects readings of the metadata, so that a broker with old metadata cannot undo a change that
/// other brokers have already shown.
///
/// Each reading asks different brokers, and brokers learn of a change at different times. So a new
/// topic can be missing in the next reading, and a deleted one can appear again. The correction
/// relies on three facts: the metadata of a single broker never goes back, Kafka never reuses the
/// ID of a topic, and Kafka cannot remove partitions.
#[derive(Debug, Default)]
pub struct LateReadings {
    missing: BTreeMap<TopicId, MissingTopic>,
    /// The deleted topics, each with the time of its deletion and the brokers whose metadata has
    /// lacked it since.
    deleted: BTreeMap<TopicId, (Timestamp, BTreeSet<BrokerId>)>,
}

#[derive(Debug)]
struct MissingTopic {
    since: Timestamp,
    /// The brokers that sent the last reading that contained the topic, and have not been asked
    /// again. At least one of that reading's brokers knew the topic, so it is certainly deleted
    /// once this set is empty.
    not_asked_again: BTreeSet<BrokerId>,
}

impl LateReadings {
    /// Corrects the new reading in `state`. Adds the topics and partitions of `last` that it lacks,
    /// unless they are certainly deleted. Removes topics that are known to be deleted.
    pub fn correct(&mut self, state: &mut ClusterState, last: &ClusterState) {
        let now = state.read_at;
        let topics = &state.metadata.topics;
        self.deleted.retain(|id, (at, lacking)| {
            if !topics.contains_key(id) {
                lacking.extend(&state.sources);
            }
            // If the same brokers that lacked the topic show it again, it was not deleted. They had
            // only hidden it, because Tanist lacked the permission to describe it.
            let is_back = topics.contains_key(id) && state.sources.is_subset(lacking);
            !is_back && now.since(*at) < DELETED_KEPT_FOR
        });

        self.missing.retain(|id, _| !topics.contains_key(id));
        let is_new =
            |id: &TopicId| !last.metadata.topics.contains_key(id) && !self.deleted.contains_key(id);
        let new_names: BTreeSet<&String> = topics
            .iter()
            .filter(|(id, _)| is_new(id))
            .map(|(_, topic)| &topic.name)
            .collect();
        for (id, topic) in last
            .metadata
            .topics
            .iter()
            .filter(|(id, _)| !topics.contains_key(id))
        {
            let new = || MissingTopic {
                since: now,
                not_asked_again: last.sources.clone(),
            };
            let missing = self.missing.entry(*id).or_insert_with(new);
            missing
                .not_asked_again
                .retain(|broker| !state.sources.contains(broker));

            // The topic also counts as deleted after a time limit. In a large cluster, it takes
            // minutes until the brokers that knew the topic are asked again.
            let is_certain = missing.not_asked_again.is_empty()
                || now.since(missing.since) >= METADATA_DELAY_MAX;
            if is_certain || new_names.contains(&topic.name) {
                self.missing.remove(id);
                self.deleted.insert(*id, (now, state.sources.clone()));
            }
        }

        if self
            .deleted
            .keys()
            .any(|id| state.metadata.topics.contains_key(id))
        {
            let metadata = Arc::make_mut(&mut state.metadata);
            metadata
                .topics
                .retain(|id, _| !self.deleted.contains_key(id));
            metadata
                .partitions
                .retain(|id, _| !self.deleted.contains_key(&id.topic));
        }

        if !Arc::ptr_eq(&state.metadata, &last.metadata) {
            self.add_lacking(&mut state.metadata, &last.metadata);
        }
    }

    fn add_lacking(&self, metadata: &mut Arc<ClusterMetadata>, last: &ClusterMetadata) {
        for (id, topic) in last
            .topics
            .iter()
            .filter(|(id, _)| !self.deleted.contains_key(id))
        {
            let partitions = || last.partitions.range(PartitionId::all_of(*id));
            if partitions()
                .next_back()
                .is_some_and(|(newest, _)| !metadata.partitions.contains_key(newest))
            {
                let metadata = Arc::make_mut(metadata);
                metadata.topics.entry(*id).or_insert_with(|| topic.clone());
                for (id, partition) in partitions() {
                    metadata
                        .partitions
                        .entry(*id)
                        .or_insert_with(|| partition.clone());
                }
            }
        }
    }
}

/// Counts how often the process of each broker has ended. Tanist concludes this if a fenced broker
/// refuses connections. A broker that only pauses does not refuse them.
#[derive(Debug, Default)]
pub(super) struct EndedProcesses {
    /// The brokers whose process has ended, and that have accepted no connection since.
    ended: BTreeSet<BrokerId>,
    counts: BTreeMap<BrokerId, u64>,
}

impl EndedProcesses {
    pub(super) fn note(&mut self, broker: BrokerId, event: ConnectionEvent, readings: &Readings) {
        let is_fenced = readings
            .metadata()
            .is_some_and(|metadata| !metadata.is_active(broker));
        if event == ConnectionEvent::Refused && is_fenced && self.ended.insert(broker) {
            *self.counts.entry(broker).or_default() += 1;
        } else if event == ConnectionEvent::Opened {
            self.ended.remove(&broker);
        }
    }
}

impl ClusterState {
    /// Copies the topic settings and the active controller from an older state, if this node has
    /// not read them since its start.
    pub fn keep_unread_from(&mut self, older: &Self) {
        if self.topic_settings.is_empty() {
            self.topic_settings = Arc::clone(&older.topic_settings);
        }
        self.controller = self.controller.or(older.controller);
    }
}

impl Monitor {
    /// Returns `None` if the metadata is not known yet.
    pub fn cluster_state(&self) -> Option<ClusterState> {
        let current = self.readings.metadata.as_ref()?;
        Some(ClusterState {
            metadata: Arc::clone(&current.metadata),
            sources: current.sources.clone(),
            read_at: current.confirmed_at,
            topic_settings: Arc::clone(&self.readings.topic_settings),
            controller: self.readings.controller.map(|(id, _)| id),
            ended_processes: self.ended_processes.counts.clone(),
        })
    }

    /// Returns the current state of a partition.
    pub fn partition(&self, name: &NamedPartition) -> Option<&Partition> {
        let metadata = self.readings.metadata()?;
        let (topic, _) = metadata
            .topics
            .iter()
            .find(|(_, topic)| topic.name == name.topic)?;
        metadata.partitions.get(&PartitionId {
            topic: *topic,
            number: name.number,
        })
    }
}

/// Returns what has changed, causes before effects.
pub fn changes(before: &ClusterState, after: &ClusterState) -> Vec<ClusterChange> {
    let mut found = Vec::new();
    if let (Some(from), Some(to)) = (before.controller, after.controller)
        && from != to
    {
        found.push(ClusterChange::Controller { from, to });
    }

    if !Arc::ptr_eq(&before.metadata, &after.metadata) {
        found.extend(broker_changes(&before.metadata, &after.metadata));
    }

    for (broker, count) in after.ended_processes.iter() {
        let count_before = before.ended_processes.get(broker);
        if count_before.is_none_or(|earlier| count > earlier) {
            found.push(ClusterChange::BrokerEnded { broker: *broker });
        }
    }

    if !Arc::ptr_eq(&before.metadata, &after.metadata) {
        found.extend(topic_changes(&before.metadata, &after.metadata));
        found.extend(partition_changes(&before.metadata, &after.metadata));
    }
    if !Arc::ptr_eq(&before.topic_settings, &after.topic_settings) {
        found.extend(setting_changes(before, after));
    }

    found
}

fn broker_changes(before: &ClusterMetadata, after: &ClusterMetadata) -> Vec<ClusterChange> {
    let mut found = Vec::new();
    let brokers: BTreeSet<BrokerId> = before
        .brokers
        .keys()
        .chain(after.brokers.keys())
        .copied()
        .collect();
    for broker in brokers {
        let old = before.brokers.get(&broker);
        let new = after.brokers.get(&broker);
        // Kafka 3.9 does not list fenced brokers, so their state is unknown.
        let state = |state| {
            if state == BrokerState::Unknown {
                BrokerState::Fenced
            } else {
                state
            }
        };

        let from = old.map(|old| state(old.state));
        let to = new.map(|new| state(new.state));
        if from != to {
            found.push(ClusterChange::Broker { broker, from, to });
        }
    }

    found
}

fn topic_changes(before: &ClusterMetadata, after: &ClusterMetadata) -> Vec<ClusterChange> {
    let counts = |metadata: &ClusterMetadata| {
        let mut counts: BTreeMap<TopicId, u32> = BTreeMap::new();
        metadata
            .partitions
            .keys()
            .for_each(|id| *counts.entry(id.topic).or_default() += 1);
        counts
    };
    let old_counts = counts(before);
    let new_counts = counts(after);
    let deleted = before
        .topics
        .iter()
        .filter(|(id, _)| !after.topics.contains_key(id));

    let mut found: Vec<_> = deleted
        .map(|(_, topic)| ClusterChange::TopicDeleted {
            topic: topic.name.clone(),
        })
        .collect();
    for (id, topic) in &after.topics {
        let to = new_counts.get(id).copied().unwrap_or_default();
        let topic = topic.name.clone();
        match old_counts.get(id).copied() {
            None if !before.topics.contains_key(id) => found.push(ClusterChange::TopicCreated {
                topic,
                partitions: to,
            }),
            Some(from) if from < to => {
                found.push(ClusterChange::PartitionsAdded { topic, from, to })
            }
            Some(_) | None => {}
        }
    }

    found
}

/// Partitions that changed in the same way.
type Groups<K> = BTreeMap<K, Vec<PartitionId>>;

fn partition_changes(before: &ClusterMetadata, after: &ClusterMetadata) -> Vec<ClusterChange> {
    let mut leaders: Groups<(Option<BrokerId>, Option<BrokerId>)> = Groups::new();
    let [mut left_isr, mut joined_isr, mut removed, mut added]: [Groups<BrokerId>; 4] =
        Default::default();
    for (id, old, new) in partitions_in_both(before, after) {
        if old.leader != new.leader {
            leaders
                .entry((old.leader, new.leader))
                .or_default()
                .push(*id);
        }

        if old.isr != new.isr {
            old.isr
                .difference(&new.isr)
                .for_each(|broker| left_isr.entry(*broker).or_default().push(*id));
            new.isr
                .difference(&old.isr)
                .for_each(|broker| joined_isr.entry(*broker).or_default().push(*id));
        }

        if old.replicas != new.replicas {
            let only_in = |one: &[BrokerId], other: &[BrokerId]| -> Vec<BrokerId> {
                one.iter()
                    .filter(|broker| !other.contains(broker))
                    .copied()
                    .collect()
            };
            let gone = only_in(&old.replicas, &new.replicas);
            let new = only_in(&new.replicas, &old.replicas);
            gone.into_iter()
                .for_each(|broker| removed.entry(broker).or_default().push(*id));
            new.into_iter()
                .for_each(|broker| added.entry(broker).or_default().push(*id));
        }
    }

    let named = |partitions: Vec<PartitionId>| with_names(after, &partitions);
    let leaders = leaders
        .into_iter()
        .map(|((from, to), ids)| ClusterChange::Leaders {
            from,
            to,
            partitions: named(ids),
        });
    let mut found: Vec<ClusterChange> = leaders.collect();

    let mut add = |groups: Groups<BrokerId>,
                   change: fn(BrokerId, RangesByTopic) -> ClusterChange| {
        found.extend(
            groups
                .into_iter()
                .map(|(broker, ids)| change(broker, named(ids))),
        );
    };
    add(left_isr, |broker, partitions| ClusterChange::LeftIsr {
        broker,
        partitions,
    });

    add(joined_isr, |broker, partitions| ClusterChange::JoinedIsr {
        broker,
        partitions,
    });
    add(added, |broker, partitions| ClusterChange::ReplicasAdded {
        broker,
        partitions,
    });
    add(removed, |broker, partitions| {
        ClusterChange::ReplicasRemoved { broker, partitions }
    });
    found
}

/// Turns a sorted list of partitions into ranges of partition numbers, by topic name.
fn with_names(metadata: &ClusterMetadata, partitions: &[PartitionId]) -> RangesByTopic {
    let mut named = RangesByTopic::new();
    for of_topic in partitions.chunk_by(|one, next| one.topic == next.topic) {
        let topic = of_topic
            .first()
            .and_then(|id| metadata.topics.get(&id.topic));
        let Some(topic) = topic else { continue };
        let runs = of_topic.chunk_by(|one, next| one.number.checked_add(1) == Some(next.number));
        let ranges =
            runs.filter_map(|run| Some(PartitionRange(run.first()?.number, run.last()?.number)));
        named.insert(topic.name.clone(), ranges.collect());
    }
    named
}

/// Returns the changes of topic settings. It compares only settings whose value is known both
/// before and after.
fn setting_changes(before: &ClusterState, after: &ClusterState) -> Vec<ClusterChange> {
    let mut found = Vec::new();
    for (id, settings) in after.topic_settings.iter() {
        let (Some(old), Some(topic)) =
            (before.topic_settings.get(id), after.metadata.topics.get(id))
        else {
            continue;
        };

        let changed = settings
            .iter()
            .filter_map(|(name, to)| Some((name, old.get(name).filter(|from| *from != to)?, to)));
        found.extend(changed.map(|(name, from, to)| ClusterChange::TopicSetting {
            topic: topic.name.clone(),
            name: name.clone(),
            from: from.clone(),
            to: to.clone(),
        }));
    }

    found
}

/// Returns the event if it matches, with only the partitions that match.
pub fn select(mut event: ClusterEvent, filter: &EventFilter) -> Option<ClusterEvent> {
    let EventFilter {
        since: _,
        until: _,
        topic,
        partition,
        broker,
    } = filter;
    let is_broker = |candidate: BrokerId| broker.is_none_or(|wanted| wanted == candidate);
    let is_topic = |candidate: &str| {
        let partition = partition.as_ref().map(|partition| partition.topic.as_str());
        [topic.as_ref().map(TopicName::text), partition]
            .into_iter()
            .flatten()
            .all(|wanted| wanted == candidate)
    };

    let is_about_topics = topic.is_some() || partition.is_some();
    let keep = |partitions: &mut RangesByTopic| {
        partitions.retain(|name, ranges| {
            if let Some(NamedPartition { number, .. }) = partition {
                ranges.retain_mut(|range| {
                    let contains = range.0 <= *number && *number <= range.1;
                    *range = PartitionRange(*number, *number);
                    contains
                });
            }
            is_topic(name) && !ranges.is_empty()
        });
        !partitions.is_empty()
    };

    let matches = match &mut event.change {
        ClusterChange::Started { .. } | ClusterChange::Controller { .. } => {
            !is_about_topics && broker.is_none()
        }
        ClusterChange::Broker { broker, .. } | ClusterChange::BrokerEnded { broker } => {
            !is_about_topics && is_broker(*broker)
        }
        ClusterChange::Leaders {
            from,
            to,
            partitions,
        } => (broker.is_none() || *from == *broker || *to == *broker) && keep(partitions),
        ClusterChange::LeftIsr { broker, partitions }
        | ClusterChange::JoinedIsr { broker, partitions }
        | ClusterChange::ReplicasAdded { broker, partitions }
        | ClusterChange::ReplicasRemoved { broker, partitions } => {
            is_broker(*broker) && keep(partitions)
        }
        ClusterChange::TopicCreated { topic, .. }
        | ClusterChange::TopicDeleted { topic }
        | ClusterChange::PartitionsAdded { topic, .. }
        | ClusterChange::TopicSetting { topic, .. } => broker.is_none() && is_topic(topic),
    };

    matches.then_some(event)
}

/// Returns who led a partition at a time, by undoing the later changes.
///
/// `events` are all recorded changes of this partition, in their order, and `now` is its current
/// state.
pub fn past_state(
    number: i32,
    at_wall_ms: u64,
    events: &[ClusterEvent],
    now: Option<&Partition>,
) -> PastState {
    let mut leader = now.map(|partition| partition.leader);
    let mut isr = now.map(|partition| partition.isr.clone());
    let mut since_wall_ms = None;
    let mut until_wall_ms = None;
    for ClusterEvent { wall_ms, change } in events.iter().rev() {
        let creates = match change {
            ClusterChange::TopicCreated { .. } => true,
            ClusterChange::PartitionsAdded { from, .. } => i64::from(*from) <= i64::from(number),
            _ => false,
        };
        if at_wall_ms < *wall_ms {
            match change {
                _ if creates => {
                    return PastState::NotCreated {
                        created_wall_ms: *wall_ms,
                    };
                }
                ClusterChange::Leaders { from, .. } => {
                    leader = Some(*from);
                    until_wall_ms = Some(*wall_ms);
                }
                ClusterChange::TopicDeleted { .. } => {
                    leader = None;
                    isr = None;
                    until_wall_ms = Some(*wall_ms);
                }
                ClusterChange::LeftIsr { broker, .. } => {
                    isr.iter_mut().for_each(|isr| _ = isr.insert(*broker));
                }
                ClusterChange::JoinedIsr { broker, .. } => {
                    isr.iter_mut().for_each(|isr| _ = isr.remove(broker))
                }
                _ => {}
            }
        } else if let ClusterChange::Leaders { to, .. } = change {
            leader = leader.or(Some(*to));
            since_wall_ms = Some(*wall_ms);
            break;
        } else if creates {
            since_wall_ms = Some(*wall_ms);
            break;
        }
    }

    leader.map_or(PastState::Unknown, |leader| PastState::Known {
        leader,
        isr,
        since_wall_ms,
        until_wall_ms,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use tanist_failover::fixture::{parse, topic};

    const BROKERS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n";

    fn state(text: &str) -> ClusterState {
        let settings = BTreeMap::from([("retention.ms".to_owned(), text.len().to_string())]);
        ClusterState {
            metadata: Arc::clone(&parse(text).0.metadata),
            topic_settings: Arc::new([(topic(1), settings)].into()),
            controller: Some(ControllerId(9)),
            ended_processes: BTreeMap::new(),
            sources: BTreeSet::new(),
            read_at: Timestamp(0),
        }
    }

    /// Compares the changes, one a line, with `expected`.
    fn check(before: &str, after: &str, expected: &[&str]) {
        let mut after = state(&format!("{BROKERS}{after}"));
        let before = state(&format!("{BROKERS}{before}"));
        after.topic_settings = Arc::clone(&before.topic_settings);
        let changes: Vec<String> = changes(&before, &after)
            .iter()
            .map(|change| serde_json::to_string(change).unwrap())
            .collect();
        assert_eq!(changes, expected);
    }

    #[test]
    fn partitions_with_the_same_change_share_an_event() {
        check(
            "p0..p9 led b1 of 1,2,3 isr 1,2,3\n",
            "broker b1 fenced\n\
             p0..p4 led b2 of 1,2,3 isr 2,3\n\
             p5 led b3 of 1,2,3 isr 2,3\n\
             p6..p9 led b2 of 1,2,3 isr 2,3\n",
            &[
                r#"{"broker":{"broker":1,"from":"active","to":"fenced"}}"#,
                r#"{"leaders":{"from":1,"to":2,"partitions":{"t1":[[0,4],[6,9]]}}}"#,
                r#"{"leaders":{"from":1,"to":3,"partitions":{"t1":[[5,5]]}}}"#,
                r#"{"left_isr":{"broker":1,"partitions":{"t1":[[0,9]]}}}"#,
            ],
        );

        let same = "p0..p9 led b1 of 1,2,3 isr 1,2,3\n";
        check(same, same, &[]);
    }

    #[test]
    fn new_and_deleted_topics_are_not_listed_by_partition() {
        check(
            "p0..p3 led b1 of 1,2 isr 1,2\np0..p1 led b1 of 1 isr 1 internal\n",
            "p0..p5 led b1 of 1,3 isr 1\n",
            &[
                r#"{"topic_deleted":{"topic":"t9"}}"#,
                r#"{"partitions_added":{"topic":"t1","from":4,"to":6}}"#,
                r#"{"left_isr":{"broker":2,"partitions":{"t1":[[0,3]]}}}"#,
                r#"{"replicas_added":{"broker":3,"partitions":{"t1":[[0,3]]}}}"#,
                r#"{"replicas_removed":{"broker":2,"partitions":{"t1":[[0,3]]}}}"#,
            ],
        );

        check(
            "",
            "p0..p3 led b1 of 1,2 isr 1,2\n",
            &[r#"{"topic_created":{"topic":"t1","partitions":4}}"#],
        );
    }

    /// Plays readings of the metadata, each given as the ID of the responding broker and the
    /// partitions of the topic t1. Returns the resulting events, each with the number of its
    /// reading.
    fn events_of(readings: &[(i32, &str)], seconds_between: u64) -> Vec<String> {
        let mut late = LateReadings::default();
        let mut last = state(BROKERS);
        let mut told = Vec::new();
        for (number, (source, partitions)) in (0..).zip(readings) {
            let text = if partitions.is_empty() {
                String::new()
            } else {
                format!("{partitions} led b1 of 1 isr 1")
            };
            let sources = [BrokerId(*source)].into();
            let topic_settings = Arc::clone(&last.topic_settings);
            let read_at = Timestamp(0).plus(Duration::from_secs(number * seconds_between));
            let mut next = ClusterState {
                sources,
                read_at,
                topic_settings,
                ..state(&format!("{BROKERS}{text}"))
            };

            late.correct(&mut next, &last);
            let kind = |change| {
                serde_json::to_string(&change)
                    .unwrap()
                    .split('"')
                    .nth(1)
                    .unwrap()
                    .to_owned()
            };

            told.extend(
                changes(&last, &next)
                    .into_iter()
                    .map(|change| format!("{number} {}", kind(change))),
            );
            last = next;
        }

        told
    }

    #[test]
    fn brokers_with_old_metadata_cause_no_events() {
        let created = [
            (1, "p0"),
            (2, ""),
            (3, ""),
            (1, "p0..p1"),
            (2, "p0"),
            (3, "p0..p1"),
        ];
        assert_eq!(
            events_of(&created, 1),
            ["0 topic_created", "3 partitions_added"]
        );

        let deleted = [(1, "p0"), (2, ""), (1, ""), (3, "p0"), (2, "")];
        assert_eq!(
            events_of(&deleted, 1),
            ["0 topic_created", "2 topic_deleted"]
        );
        let hidden = [(1, "p0"), (1, ""), (2, ""), (2, "p0")];
        assert_eq!(
            events_of(&hidden, 1),
            ["0 topic_created", "1 topic_deleted", "3 topic_created"]
        );

        let never_asked_again = [(1, "p0"), (2, ""), (3, ""), (2, "")];
        assert_eq!(
            events_of(&never_asked_again, 20),
            ["0 topic_created", "3 topic_deleted"]
        );
    }

    #[test]
    fn changed_settings_have_their_old_and_new_value() {
        let text = format!("{BROKERS}p0 led b1 of 1 isr 1\n");
        let mut after = state(&text);
        after.topic_settings = state(BROKERS).topic_settings;
        let changes = changes(&state(&text), &after);
        let [
            ClusterChange::TopicSetting {
                topic,
                name,
                from,
                to,
            },
        ] = &changes[..]
        else {
            panic!("{changes:?}")
        };

        assert_eq!(
            [topic, name, from, to].map(String::as_str),
            ["t1", "retention.ms", "72", "51"]
        );
    }

    #[test]
    fn filter_keeps_only_the_partitions_that_match() {
        let event = |change| ClusterEvent { wall_ms: 5, change };
        let partitions: RangesByTopic = [
            (
                "a".to_owned(),
                vec![PartitionRange(0, 4), PartitionRange(7, 9)],
            ),
            ("b".to_owned(), vec![PartitionRange(0, 0)]),
        ]
        .into();

        let moved = event(ClusterChange::Leaders {
            from: Some(BrokerId(1)),
            to: Some(BrokerId(2)),
            partitions,
        });
        let all = EventFilter {
            since: "1h".parse().unwrap(),
            until: None,
            topic: None,
            partition: None,
            broker: None,
        };

        let kept = |filter: EventFilter| match select(moved.clone(), &filter)?.change {
            ClusterChange::Leaders { partitions, .. } => {
                Some(serde_json::to_string(&partitions).unwrap())
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(
            kept(all.clone()).unwrap(),
            r#"{"a":[[0,4],[7,9]],"b":[[0,0]]}"#
        );

        assert_eq!(
            kept(EventFilter {
                topic: Some("b".parse().unwrap()),
                ..all.clone()
            })
            .unwrap(),
            r#"{"b":[[0,0]]}"#
        );
        let of = |text: &str| EventFilter {
            partition: Some(text.parse().unwrap()),
            ..all.clone()
        };

        assert_eq!(kept(of("a-8")).unwrap(), r#"{"a":[[8,8]]}"#);
        assert_eq!(kept(of("a-5")), None);
        let by = |id| EventFilter {
            broker: Some(BrokerId(id)),
            ..all.clone()
        };
        assert!(kept(by(2)).is_some() && kept(by(3)).is_none());
        let started = event(ClusterChange::Started {
            last_seen_wall_ms: None,
        });
        assert!(select(started.clone(), &all).is_some() && select(started, &by(2)).is_none());
    }

    prop_compose! {
        /// Metadata of up to four partitions. All partitions have replicas on all three brokers.
        fn partitions()(
            states in prop::collection::vec(
                (0..4_i32, prop::sample::subsequence(vec![1, 2, 3], 1..4)),
                1..5,
            )
        ) -> String {
            let line = |(number, (leader, isr)): (usize, (i32, Vec<i32>))| {
                let leader = if leader == 0 { "none".to_owned() } else { format!("b{leader}") };
                let isr: Vec<String> = isr.iter().map(ToString::to_string).collect();
                format!("p{number} led {leader} of 1,2,3 isr {}\n", isr.join(","))
            };
            states.into_iter().enumerate().map(line).collect()
        }
    }

    proptest! {
        #[test]
        fn past_state_is_reconstructed_from_events(
            mut history in prop::collection::vec(partitions(), 1..12)
        ) {
            // Sort the states by their number of partitions, because Kafka cannot remove
            // partitions.
            history.sort_by_key(|text| text.lines().count());
            let states: Vec<ClusterState> =
                history.iter().map(|text| state(&format!("{BROKERS}{text}"))).collect();
            let mut events = Vec::new();
            for (step, pair) in (1_u64..).zip(states.windows(2)) {
                for change in changes(&pair[0], &pair[1]) {
                    events.push(ClusterEvent { wall_ms: 10 * step, change });
                }
            }
            let partition = |state: &ClusterState, number| {
                state.metadata.partitions.get(&PartitionId { topic: topic(1), number }).cloned()
            };
            for number in 0..4 {
                let name = format!("t1-{number}").parse().unwrap();
                let filter = EventFilter {
                    since: "1h".parse().unwrap(), until: None,
                    topic: None,
                    partition: Some(name),
                    broker: None,
                };
                let own: Vec<ClusterEvent> =
                    events.iter().filter_map(|event| select(event.clone(), &filter)).collect();
                let now = partition(states.last().unwrap(), number);
                for (step, then) in (0_u64..).zip(&states) {
                    let found = past_state(number, 10 * step + 5, &own, now.as_ref());
                    match (found, partition(then, number)) {
                        (PastState::Known { leader, isr, .. }, Some(then)) => {
                            prop_assert_eq!((leader, isr), (then.leader, Some(then.isr)));
                        }
                        (PastState::NotCreated { .. } | PastState::Unknown, None) => {}
                        (found, then) => prop_assert!(false, "{:?} instead of {:?}", found, then),
                    }
                }
            }
        }
    }
}
