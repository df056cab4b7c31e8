//! How safe a change is, and what a person should know before approving it.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::basics::ids::TopicId;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning, ChangedSince};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

use crate::render::change::recovery::unrecovered_lines;
use crate::render::failover::fast_failover;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, join_and, join_commas, named_partitions,
};
use crate::{Text, text};

pub(crate) const LOWER_LOCAL_RETENTION: &str =
    "To free disks without losing records, lower local.retention.ms or local.retention.bytes.";

/// Returns the replicas, racks and min ISR of the partitions that move.
pub(crate) fn safety(plan: &ChangePlan, names: &ClusterMetadata) -> Option<String> {
    let changes = || {
        plan.steps.iter().flat_map(|step| match step {
            ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                partitions.as_slice()
            }
            _ => &[],
        })
    };
    let now = |before: usize, after: usize| {
        if before == after {
            String::new()
        } else {
            format!(" (now {before})")
        }
    };

    let before = changes().map(|change| change.from.len()).min()?;
    let after = changes().map(|change| change.to.len()).min()?;
    let mut parts = vec![format!(
        "{}{}",
        count_text(after, "replica"),
        now(before, after)
    )];
    if let Some((before, after)) = plan.preview.racks {
        let now = if before == after {
            String::new()
        } else {
            format!(" (now {before})")
        };
        parts.push(format!("in {}{now}", count_text(after, "rack")));
    }

    let topics: BTreeSet<TopicId> = changes().map(|change| change.partition.topic).collect();
    let min_isr: BTreeSet<u16> = topics
        .iter()
        .filter_map(|topic| names.topics.get(topic)?.min_isr)
        .collect();
    let min_isr = match (min_isr.first(), min_isr.last()) {
        (Some(lowest), Some(highest)) if lowest == highest => {
            format!("; min.insync.replicas is {lowest}")
        }
        (Some(lowest), Some(highest)) => format!("; min.insync.replicas is {lowest} to {highest}"),
        _ => String::new(),
    };

    let at_least = if topics.len() > 1 { "at least " } else { "" };
    let leaders = plan.preview.leaders_percent.map(|(before, after)| {
        let now = if before == after {
            "as before".to_owned()
        } else {
            format!("now {before} %")
        };
        format!("; the broker with the most leaders has {after} % of the mean, {now}")
    });
    Some(format!(
        "{at_least}{}{min_isr}{}",
        parts.join(" "),
        leaders.unwrap_or_default()
    ))
}

#[expect(clippy::too_many_lines, reason = "one text for each warning")]
pub(super) fn warning_text(warning: &ChangeWarning, names: &ClusterMetadata) -> Text {
    match warning {
        ChangeWarning::KeysMoveToOtherPartitions => {
            "If the records have keys, new records of a key can go to another partition than the \
             old ones. Consumers then read them in a different order."
                .into()
        }
        ChangeWarning::KeepsLeading { partitions } => text!(
            "The leadership of {} stays where it is: no other replica is in sync and may lead.",
            named_partitions(partitions)
        ),
        ChangeWarning::NotRecovered(unrecovered) => Text::join(unrecovered_lines(unrecovered), " "),
        ChangeWarning::ConsumersMissRecords => {
            "Consumers with auto.offset.reset=latest, which is the default, miss the first \
             records of the new partitions: they notice them only after up to 5 minutes \
             (metadata.max.age.ms). Before this change, restart them with \
             auto.offset.reset=earliest. This does not affect partitions with a committed offset."
                .into()
        }
        ChangeWarning::OwnedByApplication { application } => {
            text!(
                "This topic seems to belong to {}, which may not accept more partitions.",
                escape(application)
            )
        }
        ChangeWarning::StopsStreams { applications } => text!(
            "This will probably stop {}. A Kafka Streams application fails if its input gets more \
             partitions than its internal topics have. It runs again only after a reset, which \
             deletes its state. Ask its owners first, or create a new topic instead.",
            join_and(applications.iter().map(|name| escape(name)))
        ),
        ChangeWarning::MayStopStreams { internal_topics } => text!(
            "Kafka Streams seems to own {}, but Tanist does not know which topics that application \
             reads. If it reads this one, more partitions stop it. Ask its owners first.",
            crate::render::answer::risks::names(internal_topics)
        ),
        ChangeWarning::NoReplicaToSpare { replicas, min_isr } => text!(
            "With {} and min.insync.replicas={min_isr}, writes with acks=all stop whenever one \
             broker fails or restarts.",
            count_text(*replicas, "replica")
        ),
        ChangeWarning::FewerReplicas { wanted, replicas } => text!(
            "The profile asks for {}, but there are only enough brokers for {replicas}.",
            count_text(*wanted, "replica")
        ),
        ChangeWarning::SharedRacks { partitions } => text!(
            "{} will have several replicas in the same rack, although other racks exist.",
            count_text(*partitions, "partition")
        ),
        ChangeWarning::DeletesRecords => {
            "Kafka deletes records that the new value no longer keeps. They cannot be restored."
                .into()
        }
        ChangeWarning::DeletesRemoteRecords => text!(
            "Kafka deletes records that the new value no longer keeps, also from tiered storage. \
             Their number is not known, and can be nearly all of the topic. They cannot be \
             restored. {LOWER_LOCAL_RETENTION}"
        ),
        ChangeWarning::UncleanElections => {
            "If no replica in sync is left, Kafka elects one that lacks records. These records \
             are then lost. It does so at once for partitions without a leader."
                .into()
        }
        ChangeWarning::HotPartitions { partitions } => {
            let set: PartitionSet = partitions.iter().copied().collect();
            text!(
                "Moving does not help {}: each has more load than a broker's fair share. Use \
                 more partitions or other keys.",
                TopicNames::from_metadata(names).partitions(&set)
            )
        }
        ChangeWarning::OldValueUnknown => {
            "Tanist cannot read the current value, so an undo returns the setting to its default."
                .into()
        }
        ChangeWarning::MoreMoves { partitions } => text!(
            "This change makes only the most useful moves. {} more should move: request the \
             change again when this one is done.",
            count_text(*partitions, "partition")
        ),
        ChangeWarning::ManyFiles => text!(
            "Kafka begins a new file for each segment and keeps all of them open, so a busy \
             broker can run out of file descriptors and stop. Use at least 10 minutes \
             (segment.ms) and 16 MB (segment.bytes)."
        ),
        ChangeWarning::RefusesTimestamps => {
            text!(
                "Producers get errors for records that are older or later than that, for example \
                 when they repeat old records."
            )
        }
        ChangeWarning::ForgetsCompleteReplicas {
            partitions,
            brokers,
        } => text!(
            "Kafka then forgets which replicas of {} are complete, and these partitions have no \
             leader. Start {} before any other broker, or acknowledged records can be lost.",
            named_partitions(partitions),
            join_and(brokers)
        ),
        ChangeWarning::SizesUnknown => "Tanist does not know how large some replicas are.".into(),
        ChangeWarning::RefusesLargeBatches => {
            "Producers get errors for batches above the new limit. Make sure that all of them \
             send smaller ones."
                .into()
        }
        ChangeWarning::FewerAcks => {
            "Kafka then acknowledges writes with acks=all when fewer replicas have them. If \
             their brokers fail, these records can be lost."
                .into()
        }
        ChangeWarning::DiskFills {
            broker,
            within_s,
            fits_ms,
        } => {
            let fits = fits_ms.map_or_else(
                || "Limit retention.bytes, or add disks.".to_owned(),
                |fits| {
                    format!(
                        "The longest time that leaves enough space is {}. Or limit \
                         retention.bytes, or add disks.",
                        duration_text(Duration::from_millis(fits))
                    )
                },
            );

            text!(
                "If as much continues to arrive as now, the disk of {broker} is full in {}. {fits}",
                duration_text(Duration::from_secs(*within_s))
            )
        }
        ChangeWarning::AllowsFastFailover => text!(
            "{} {}",
            fast_failover::EXPLANATION,
            fast_failover::switch_off()
        ),
        ChangeWarning::EndsFailover => {
            "Tanist then only watches. If a broker dies, clients wait until Kafka replaces its \
             leaders, which takes about 9 s or more. If only its disk hangs or clients cannot \
             reach it, Kafka does nothing."
                .into()
        }
        ChangeWarning::ChangedSince(since) => {
            text!(
                "Somebody has changed this since, so it stays as it is: {}.",
                changed_since(since)
            )
        }
        ChangeWarning::InternalTopic => {
            "This topic belongs to Kafka, which keeps its own state in it.".into()
        }
    }
}

pub(super) fn changed_since(since: &ChangedSince) -> String {
    let partitions = (!since.partitions.is_empty())
        .then(|| format!("the replicas of {}", named_partitions(&since.partitions)));
    join_commas(
        since
            .settings
            .iter()
            .map(|setting| escape(setting))
            .chain(partitions),
    )
}
