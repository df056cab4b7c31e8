//! The texts of the alerts about log directories that have failed or are nearly full.

use std::collections::BTreeSet;

use tanist_model::basics::ids::BrokerId;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::LogDirState;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

use super::affected::{effect, names_of};
use super::{AffectedPartitions, AlertText, FailedBroker};
use crate::render::answer::risks::free_disk_space;
use crate::render::formatting::{count_text, escape, join_and};
use crate::{Text, actions, text};

/// The fullest log directory of a broker, when it last responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FullDisk<'a> {
    pub path: &'a str,
    pub used_percent: u8,
}

impl FullDisk<'_> {
    /// Says how full the directory was, rounded down to a multiple of 5 %. An exact number would
    /// change often, and each new text of an alert causes an audit record and a notification.
    fn text(self) -> String {
        format!(
            "{} was at least {} % full",
            escape(self.path),
            self.used_percent / 5 * 5
        )
    }
}

/// Describes the disk of a broker that stores these topics with tiered storage.
pub fn disk_nearly_full(
    broker: BrokerId,
    disk: FullDisk<'_>,
    tiered_topics: &BTreeSet<String>,
) -> AlertText {
    let details = vec![
        text!(
            "At the last reading, {}. Kafka stops using a disk that is full, which can stop \
             {broker}.",
            disk.text()
        ),
        free_disk_space(tiered_topics),
        text!("Details: {}", actions::risks()),
    ];
    AlertText::new(format!("the disk of {broker} is nearly full"), details)
}

/// Names a full disk as the possible cause of a broker's failure.
pub(super) fn full_disk_cause(failed: &FailedBroker) -> Option<Text> {
    let broker = failed.broker;
    Some(text!(
        "A full disk may be the cause: when {broker} last responded, {}. Enlarge the disk or \
         remove other files before you start {broker}. Keep Kafka's own files.",
        failed.full_disk?.text()
    ))
}

/// Names the failed ones among a broker's directories, and says how to get their replicas back.
pub fn log_dirs_failed(
    broker: BrokerId,
    dirs: &[LogDirState],
    offline_replicas: &PartitionSet,
    affected: &AffectedPartitions,
    metadata: &ClusterMetadata,
) -> AlertText {
    let mut paths: Vec<_> = dirs
        .iter()
        .filter(|dir| dir.offline)
        .map(|dir| escape(&dir.path))
        .collect();
    paths.sort();
    let cause = match paths.as_slice() {
        [path] => format!("the log directory {path} of {broker} has failed"),
        several => format!(
            "the log directories {} of {broker} have failed",
            join_and(several)
        ),
    };
    let title = match effect(affected, metadata) {
        Some(effect) => format!("{effect}: {cause}"),
        None => cause,
    };

    let mut details = Vec::new();
    if !offline_replicas.is_empty() {
        details.push(text!(
            "Kafka has taken {} of {broker} offline: {}.",
            count_text(offline_replicas.len(), "replica"),
            names_of(offline_replicas, metadata).partitions(offline_replicas)
        ));
    }
    details.push(text!(
        "Repair the disk and keep its files, then restart {broker}: Kafka uses a failed directory \
         again only after a restart. See first what a restart would stop: {}",
        actions::restart_check(broker)
    ));
    details.extend(lost_disk_advice(broker, offline_replicas, metadata));

    AlertText::new(title, details)
}

/// Says what to do if the disk cannot be repaired.
fn lost_disk_advice(
    broker: BrokerId,
    offline_replicas: &PartitionSet,
    metadata: &ClusterMetadata,
) -> Vec<Text> {
    let (only_replicas, recoverable): (Vec<_>, Vec<_>) = offline_replicas
        .iter()
        .filter_map(|id| Some((id, metadata.partitions.get(&id)?)))
        .filter(|(_, partition)| partition.leader.is_none())
        .partition(|(_, partition)| partition.replicas.len() == 1);

    let mut advice = Vec::new();
    if !recoverable.is_empty() {
        advice.push(text!(
            "If the files are lost, recover first (`{}`), and replace the disk only afterwards. \
             If {broker} returns with an empty disk before that, all replicas can be erased.",
            actions::recover_broker(broker)
        ));
    }
    if !only_replicas.is_empty() {
        let partitions: PartitionSet = only_replicas.iter().map(|(id, _)| *id).collect();
        advice.push(text!(
            "No other broker has a replica of {}. If you replace the disk, these records are lost.",
            names_of(&partitions, metadata).partitions(&partitions)
        ));
    }
    if advice.is_empty() {
        advice.push(text!(
            "While all partitions have a leader, you can also replace the disk: {broker} fetches \
             the records back after its restart. Or move all its replicas to other brokers: {}",
            actions::change(&ChangeRequest::Drain { broker })
        ));
    }

    advice
}
