//! The texts of the alerts about partitions that do not work, have no replica to spare, or have
//! lost replicas or records, and about a cluster that Tanist cannot read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tanist_model::answer::impact::TopicCounts;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::ProbeError;
use tanist_model::kafka::lost_records::LostRecords;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use tanist_model::operator::query::PartitionProblem;
use tanist_model::settings::changeable::FAST_FAILOVER;
use tanist_model::settings::mode::Mode;

use super::AlertText;
use super::affected::{
    AffectedPartitions, NAMED_PARTITIONS_MAX, effect, few_or_count, names_of, partition_details,
    start_also_needed, throttle_text, with_throttle,
};
use crate::render::answer::risks;
use crate::render::formatting::{TopicNames, count_text, full_sentence, join_and};
use crate::render::kafka::probe_errors::{probe_error_name, remedy};
use crate::render::sentences;
use crate::{Text, actions, text};

/// An alert contains commands for at most this many topics.
const NAMED_TOPICS_MAX: usize = 3;

/// What to check if followers do not fetch from a leader that works.
pub(super) const NOT_FETCHING_CAUSES: &str = "Check the network between these brokers. If the \
    address of the leader has changed, restart the brokers that still use the old one.";

/// Followers that run but do not fetch, and the leaders from which they should fetch. If Tanist
/// knows which side is at fault, only that side's set is filled.
#[derive(Debug, Default)]
pub struct StuckFollowers {
    pub followers: BTreeSet<BrokerId>,
    pub leaders: BTreeSet<BrokerId>,
    /// Whether no broker fetches from any other.
    pub is_everywhere: bool,
}

/// Says why nodes cannot check something, and how to fix it.
pub(super) fn error_text(error: ProbeError) -> String {
    full_sentence(&format!(
        "{}: {}",
        probe_error_name(error),
        remedy(error, None)
    ))
}

/// Describes partitions that do not work although no broker has an incident. `error` says why
/// Tanist cannot read the metadata.
pub fn cluster(
    partitions: &AffectedPartitions,
    stuck: &StuckFollowers,
    error: Option<ProbeError>,
    metadata: &ClusterMetadata,
) -> AlertText {
    let effect = effect(partitions, metadata);
    // Find the brokers that run, although they have a partition's last in-sync replica. That
    // replica can still be offline, for example if its log directory has failed.
    let mut running = partitions.last_replicas.clone();
    running.retain(|broker| error.is_none() && metadata.is_active(*broker));
    let mut details = partition_details(partitions, &running);
    details.extend(throttle_text(partitions));
    details.extend(start_also_needed(partitions));
    let is_about_partitions = effect.is_some();
    let cause = if partitions.offline.is_empty() {
        stuck_title(stuck)
    } else {
        None
    };
    let title = match (effect, error) {
        (Some(effect), Some(ProbeError::NoResponse)) => format!("{effect}, and no broker responds"),
        (None, Some(ProbeError::NoResponse)) => "no Kafka broker responds".to_owned(),
        (None, Some(error)) => {
            format!(
                "Tanist cannot read the metadata of the Kafka cluster ({})",
                probe_error_name(error)
            )
        }
        (Some(effect), _) => cause
            .iter()
            .fold(effect, |effect, cause| format!("{effect}: {cause}")),
        (None, None) => "all partitions work again".to_owned(),
    };

    match error {
        Some(ProbeError::NoResponse) => details.push(text!(
            "Check whether the brokers run, and whether the Tanist nodes can reach them: {}",
            actions::status()
        )),
        Some(error) => details.push(error_text(error).into()),
        None if partitions.throttle.is_some() => details.push(text!(
            "If writes still fail without the throttle, check the brokers that have these \
             partitions: {}",
            actions::status()
        )),
        None if cause.is_some() && stuck.is_everywhere => details.push(
            "Check the inter-broker listener (inter.broker.listener.name): its port in firewalls \
             and network policies, its certificates and its credentials. No election can help, so \
             Tanist makes none."
                .into(),
        ),
        None if cause.is_some() => details.push(text!(
            "The cause is not known. After a large failover, brokers can need some time to apply it. \
             {NOT_FETCHING_CAUSES} A replication throttle can also be the reason."
        )),
        None => details.push(text!(
            "Check the brokers that have these partitions: {}",
            actions::status()
        )),
    }

    AlertText {
        is_about_partitions,
        ..AlertText::new(with_throttle(title, partitions), details)
    }
}

/// What to do if the brokers have another cluster ID than the data of a node.
pub const OTHER_CLUSTER_REMEDY: &str = "If kafka.bootstrap.servers is wrong, correct it. If Kafka \
    was recreated, all nodes need empty data directories: follow \"Kafka was recreated\" in \
    docs/guides/troubleshooting.md.";

/// Describes brokers that have another cluster ID than the data of the nodes.
pub fn other_cluster() -> AlertText {
    AlertText::new(
        "the brokers belong to another Kafka cluster, so Tanist does not protect them",
        vec![
            "Other alerts about brokers and partitions describe the old cluster.".into(),
            OTHER_CLUSTER_REMEDY.into(),
        ],
    )
}

/// Describes a broker whose advertised address Tanist cannot reach. `problem` is the complete
/// explanation, with the addresses and what to do.
pub fn wrong_advertised_address(problem: &str) -> AlertText {
    AlertText::new(
        "Kafka advertises an address that Tanist cannot reach".to_owned(),
        vec![problem.into()],
    )
}

/// Says for an alert's title which leaders' writes wait for which followers. Returns `None` if
/// there are several of both, or none at all.
///
/// The title names no cause, because log end offsets show none: a follower may be cut off,
/// throttled, or busy with new metadata.
fn stuck_title(stuck: &StuckFollowers) -> Option<String> {
    let followers = join_and(&stuck.followers);
    let leaders = join_and(&stuck.leaders);
    match (stuck.followers.len(), stuck.leaders.len()) {
        _ if stuck.is_everywhere => Some("no broker fetches from any other".to_owned()),
        (0, 0) => None,
        (0, _) => Some(format!("writes to {leaders} wait for the followers")),
        (_, 0) => Some(format!("writes wait for {followers}")),
        (1, _) | (_, 1) => Some(format!("writes to {leaders} wait for {followers}")),
        _ => None,
    }
}

/// Describes partitions that would refuse acks=all writes if one more replica left the ISR.
///
/// `topics` has their number per topic. `out_of_sync` are the brokers whose replicas are missing
/// from the ISRs. `by_setting` counts the partitions whose replicas are all in sync, but whose
/// `min.insync.replicas` needs all of them.
pub fn no_replica_to_spare(
    partitions: &PartitionSet,
    topics: &TopicCounts,
    out_of_sync: &BTreeSet<BrokerId>,
    by_setting: &TopicCounts,
    metadata: &ClusterMetadata,
) -> AlertText {
    let mut details = vec![
        "When a broker with an in-sync replica fails or restarts, acks=all writes are refused."
            .into(),
    ];
    if !out_of_sync.is_empty() {
        let problem = Some(PartitionProblem::AtMinIsr);
        details.push(text!(
            "Check why the replicas on {} are not in sync: {}",
            join_and(out_of_sync),
            actions::partitions(problem)
        ));
    }

    if !by_setting.is_empty() {
        details.push(text!(
            "In {}, min.insync.replicas needs all replicas. To add one or lower the minimum: {}",
            risks::partitions(by_setting),
            actions::risks()
        ));
    }

    let is_many = partitions.len() > NAMED_PARTITIONS_MAX;
    let subject = if is_many {
        risks::partitions(topics)
    } else {
        few_or_count(partitions, metadata)
    };
    AlertText::new(
        format!("{subject} {} no replica to spare", risks::have(topics)),
        details,
    )
    .about_partitions()
}

/// Describes partitions that have fewer replicas than the other partitions of their topics. `last`
/// are the partitions with only one replica left. Each of the `requests` would add the missing
/// replicas of one topic.
pub fn lost_replicas(
    partitions: &PartitionSet,
    last: &PartitionSet,
    requests: impl Iterator<Item = ChangeRequest>,
    metadata: &ClusterMetadata,
) -> AlertText {
    let has = |set: &PartitionSet| if set.len() == 1 { "has" } else { "have" };
    let title = match last.is_empty() {
        true => format!(
            "{} {} lost replicas",
            few_or_count(partitions, metadata),
            has(partitions)
        ),
        false => format!(
            "{} {} only one replica left",
            few_or_count(last, metadata),
            has(last)
        ),
    };

    let risk = "If the disk of its broker fails, all records of the partition are lost.";
    let mut details: Vec<Text> = (!last.is_empty())
        .then_some(risk.into())
        .into_iter()
        .collect();
    details.push(
        "Tanist does not add replicas by itself here, because another tool may have removed them \
         on purpose."
            .into(),
    );
    for request in requests.take(NAMED_TOPICS_MAX) {
        details.push(text!("To add them: {}", actions::change(&request)));
    }

    AlertText::new(title, details).about_partitions()
}

/// Replicas that a broker has lost during an incident.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaLoss<'a> {
    pub broker: BrokerId,
    pub partitions: &'a PartitionSet,
    /// How many of the partitions have no other replica.
    pub with_one_replica: usize,
    /// Whether Tanist has switched off fast failovers because of this loss.
    pub switched_off: bool,
    pub mode: Mode,
}

/// Says that partitions have lost their replica on a broker, and warns if only one is left.
pub fn replica_loss(loss: &ReplicaLoss<'_>, metadata: &ClusterMetadata) -> AlertText {
    let ReplicaLoss {
        broker,
        partitions,
        with_one_replica,
        switched_off,
        mode,
    } = *loss;
    let mut details: Vec<Text> = Vec::new();
    if with_one_replica > 0 {
        let last = count_text(with_one_replica, "partition");
        details.push(text!(
            "Only one replica is left of {last}. If its disk fails, all their records are lost."
        ));
    }

    if switched_off {
        details.push(text!(
            "Tanist's failover has removed them although Kafka responded in time, so Tanist has \
             set {FAST_FAILOVER} to \"never\". Please report this with your Kafka release."
        ));
    }

    details.push(match mode {
        Mode::Auto => text!("Unless it is paused, Tanist tries to add them again when {broker} is healthy."),
        Mode::Approve => text!(
            "Unless it is paused or was refused, Tanist asks to add them again when {broker} is healthy."
        ),
        Mode::Observe => "In mode observe, Tanist does not add them again.".into(),
    });
    details.push(text!(
        "To add them yourself: {}",
        actions::change(&ChangeRequest::Return { broker })
    ));
    details.push(text!(
        "If {broker} starts without them, it keeps their old files in its log.dirs, in folders \
         whose names end in -stray. Kafka replicates everything again, so check the free space. \
         Delete these folders when the replicas are in sync again."
    ));

    AlertText::new(
        format!(
            "{broker} has lost its replica of {}",
            few_or_count(partitions, metadata)
        ),
        details,
    )
    .about_partitions()
}

/// Describes partitions whose leader lacks acknowledged records.
pub fn lost_records(
    lost: &BTreeMap<PartitionId, LostRecords>,
    metadata: &ClusterMetadata,
) -> AlertText {
    let records = lost
        .values()
        .fold(0_u64, |sum, loss| sum.saturating_add(loss.records));
    let partitions: PartitionSet = lost.keys().copied().collect();
    let verb = if partitions.len() == 1 { "has" } else { "have" };
    let title = format!(
        "{} {verb} lost at least {} that Kafka had acknowledged",
        few_or_count(&partitions, metadata),
        count_text(records, "record")
    );

    let mut details = losses_by_partition(lost, &names_of(&partitions, metadata));
    let returned_empty: BTreeSet<BrokerId> = lost
        .values()
        .filter(|loss| loss.old_leader == loss.new_leader)
        .map(|loss| loss.new_leader)
        .collect();
    if !returned_empty.is_empty() {
        details.push(text!(
            "{} no longer has records that it had before: check its disks.",
            join_and(&returned_empty)
        ));
    }

    let changed = || {
        lost.values()
            .filter(|loss| loss.old_leader != loss.new_leader)
    };
    let (old, new): (BTreeSet<_>, BTreeSet<_>) = changed()
        .map(|loss| (loss.old_leader, loss.new_leader))
        .unzip();
    if !old.is_empty() {
        details.push(text!(
            "{} became leader without these records: in an unclean election, or because its disk \
             had lost them.",
            join_and(&new)
        ));
        let mut stopped = old;
        stopped.retain(|broker| !metadata.is_active(*broker));
        details.extend(sentences::save_logs_first(&stopped));
    }

    details.push(
        "Ask the owners of the topics whether their producers can send the records again.".into(),
    );
    AlertText::new(title, details).about_partitions()
}

/// Names the partitions that have lost records, the largest losses first.
fn losses_by_partition(lost: &BTreeMap<PartitionId, LostRecords>, names: &TopicNames) -> Vec<Text> {
    // If only one partition has lost records, the alert's title names it already.
    if lost.len() == 1 {
        return Vec::new();
    }

    let mut losses: Vec<(PartitionId, u64)> =
        lost.iter().map(|(id, loss)| (*id, loss.records)).collect();
    losses.sort_by_key(|(id, records)| (Reverse(*records), *id));

    let mut lines = Vec::new();
    for (id, records) in losses.iter().take(NAMED_PARTITIONS_MAX) {
        lines.push(text!(
            "{} has lost at least {}.",
            names.partition(id),
            count_text(*records, "record")
        ));
    }

    let others: PartitionSet = losses
        .iter()
        .skip(NAMED_PARTITIONS_MAX)
        .map(|(id, _)| *id)
        .collect();
    if !others.is_empty() {
        lines.push(text!(
            "Records are also lost in {}.",
            names.partitions(&others)
        ));
    }
    lines
}
