//! Describes the partitions that a problem affects. All kinds of alerts share this wording.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::replication::TightThrottle;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

use crate::render::formatting::{TopicNames, count_text, full_sentence, join_and};
use crate::render::sentences;
use crate::{Text, text};

/// A title names at most this many partitions, and counts the rest.
pub(super) const NAMED_PARTITIONS_MAX: usize = 3;

/// The partitions that a problem affects, grouped by how it affects them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AffectedPartitions {
    pub offline: PartitionSet,
    /// The brokers with a complete replica of the partitions without a leader.
    pub last_replicas: BTreeSet<BrokerId>,
    /// The brokers that respond, although Kafka has fenced them.
    pub fenced_but_running: BTreeSet<BrokerId>,
    pub under_min_isr: PartitionSet,
    /// Stopped brokers that have their own alerts. The affected partitions also need them back
    /// before they accept writes again.
    pub also_needed: BTreeSet<BrokerId>,
    /// The failed brokers whose disks may still hold records that were lost in an unclean election.
    pub with_lost_records: BTreeSet<BrokerId>,
    pub at_min_isr: PartitionSet,
    /// The partitions whose reassignment cannot complete while a broker is down.
    pub reassigning: PartitionSet,
    /// How many partitions have an unreachable leader.
    pub leader_unreachable: usize,
    /// The replication throttle that keeps replicas of the affected partitions from fetching, or
    /// keeps their failover from running.
    pub throttle: Option<TightThrottle>,
}

/// Says what clients notice, if they notice anything.
pub(super) fn effect(
    partitions: &AffectedPartitions,
    metadata: &ClusterMetadata,
) -> Option<String> {
    let verb =
        |set: &PartitionSet, one: &'static str, several| if set.len() == 1 { one } else { several };
    if !partitions.offline.is_empty() {
        let set = &partitions.offline;
        return Some(format!(
            "{} {} no leader",
            few_or_count(set, metadata),
            verb(set, "has", "have")
        ));
    }

    let led = partitions.leader_unreachable;
    let set = &partitions.under_min_isr;
    let unreachable = (led > 0).then(|| {
        format!(
            "clients cannot reach the leader of {}",
            count_text(led, "partition")
        )
    });
    let refusing = (!set.is_empty()).then(|| {
        format!(
            "{} {} acks=all writes",
            few_or_count(set, metadata),
            verb(set, "refuses", "refuse")
        )
    });

    unreachable
        .into_iter()
        .chain(refusing)
        .reduce(|unreachable, refusing| format!("{unreachable}, and {refusing}"))
}

/// Names the partitions if there are only a few.
pub(super) fn few_or_count(partitions: &PartitionSet, metadata: &ClusterMetadata) -> String {
    if partitions.len() > NAMED_PARTITIONS_MAX {
        return count_text(partitions.len(), "partition");
    }
    let names = names_of(partitions, metadata);
    join_and(
        partitions
            .iter()
            .map(|partition| names.partition(&partition)),
    )
}

pub(super) fn names_of(partitions: &PartitionSet, metadata: &ClusterMetadata) -> TopicNames {
    let topics: BTreeSet<_> = partitions.iter().map(|partition| partition.topic).collect();
    let named = topics
        .iter()
        .filter_map(|id| Some((*id, metadata.topics.get(id)?.name.clone())));
    TopicNames::from_map(&named.collect::<BTreeMap<_, _>>())
}

pub(super) fn partition_details(
    partitions: &AffectedPartitions,
    hung: &BTreeSet<BrokerId>,
) -> Vec<Text> {
    let mut details = Vec::from_iter(sentences::save_logs_first(&partitions.with_lost_records));
    if !partitions.offline.is_empty() {
        let brokers = join_and(&partitions.last_replicas);
        details.push(match partitions.last_replicas.len() {
            0 => "Kafka knows no broker with a complete replica.".into(),
            1 => text!(
                "Kafka waits for {brokers}, because it knows no other complete replica. If \
                 {brokers} starts with empty disks, all replicas can be erased."
            ),
            _ => text!(
                "Kafka waits for {brokers}, because it knows no other complete replicas. If they \
                 start with empty disks, all replicas can be erased."
            ),
        });
        details.push(sentences::bring_back_or_recover(
            &partitions.last_replicas,
            hung,
            &partitions.fenced_but_running,
        ));
    }

    if !partitions.under_min_isr.is_empty() {
        details.push(
            "Writes with acks=all need a leader that works, and enough followers that keep up."
                .into(),
        );
    }

    details
}

/// Adds a throttle to a title, if it is known to be too low.
pub(super) fn with_throttle(title: String, partitions: &AffectedPartitions) -> String {
    if is_throttle_too_low(partitions) {
        format!("{title}, and a replication throttle is too low")
    } else {
        title
    }
}

/// Returns whether a replication throttle is known to be below the traffic. Returns `false` while
/// the traffic is not measured yet.
pub(super) fn is_throttle_too_low(partitions: &AffectedPartitions) -> bool {
    let throttle = partitions.throttle.as_ref();
    throttle.is_some_and(|throttle| !throttle.brokers.is_empty())
}

/// Names the throttle, and says how to lift it.
pub(super) fn throttle_text(partitions: &AffectedPartitions) -> Option<Text> {
    let throttle = partitions.throttle.as_ref()?;
    Some(text!(
        "{} {}",
        full_sentence(&sentences::tight_throttle(throttle)),
        sentences::lift_throttle(&throttle.topics)
    ))
}

pub(super) fn start_also_needed(partitions: &AffectedPartitions) -> Option<Text> {
    let brokers = &partitions.also_needed;
    (!brokers.is_empty()).then(|| {
        text!(
            "Start {}, which these partitions also need.",
            join_and(brokers)
        )
    })
}
