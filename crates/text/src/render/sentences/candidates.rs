//! Sentences about the choice of a leader: why a replica may not lead, and what its election would
//! lose.

use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::failover::plan::{Ineligible, RecordsAtRisk};

use crate::render::formatting::{TopicNames, count_text, escape, join_and};

/// Tanist's failovers elect only replicas that have all acknowledged acks=all records.
pub(in crate::render) const NO_ACKS_ALL_LOSS: &str = "acks=all: none in this failover.";

/// Says that an unknown number of acks=1 records may be lost. The other brokers cannot tell the log
/// end offset of a dead leader.
pub(in crate::render) fn unknown_acks_one_loss(broker: impl std::fmt::Display) -> String {
    format!("acks=1: any that only {broker} had; the exact number is not known.")
}

/// Names a few brokers, and counts more.
pub(in crate::render) fn few_brokers<'a>(
    brokers: impl IntoIterator<Item = &'a BrokerId>,
) -> String {
    const NAMED_MAX: usize = 5;

    let brokers: Vec<_> = brokers.into_iter().collect();
    if brokers.len() > NAMED_MAX {
        count_text(brokers.len(), "broker")
    } else {
        join_and(brokers)
    }
}

/// Says how many records the election of other leaders has deleted, and in which partitions. Has no
/// final full stop.
pub(in crate::render) fn deleted_records(loss: &RecordsAtRisk, names: &TopicNames) -> String {
    let amount = match loss.records {
        Some(records) => format!("at least {}", count_text(records, "record")),
        None => "an unknown number of records".to_owned(),
    };
    format!(
        "electing another leader for {} deleted {amount}",
        names.partitions(&loss.partitions)
    )
}

/// Returns a clause about the loss of a plan or a change, or nothing if none was counted.
pub(in crate::render) fn deleted_suffix(records: u64) -> String {
    if records == 0 {
        return String::new();
    }
    format!(
        "; its elections deleted at least {}, which Kafka may have acknowledged with acks=1",
        count_text(records, "record")
    )
}

pub fn ineligible(why: Ineligible) -> &'static str {
    match why {
        Ineligible::FailedBroker => "it is the failed broker",
        Ineligible::NotInIsr => "it was not in the ISR",
        Ineligible::LogEndOffsetUnknown => "its log end offset was unknown",
        Ineligible::MissingRecordsUnknown => {
            "the old leader may still be running, and may have many records that a follower lacks"
        }
        Ineligible::KeepsReturning => {
            "another tool had moved the partition back to the failed broker twice"
        }
        Ineligible::MayOnlyPause => {
            "the silent leader could have been pausing, so only its busiest partitions moved at once"
        }
        Ineligible::Unreachable => {
            "most Tanist nodes could not reach it, or it had only just returned"
        }
        Ineligible::MetadataLagging => "it lagged in the metadata log",
        Ineligible::GrayFailure => "it responded, but did not do its work",
        Ineligible::Suspected => {
            "it had failed as a leader, and nothing had shown that it was repaired"
        }
        Ineligible::NotActive => "it was fenced, shutting down or unregistered",
        Ineligible::ExcludedBySetting => "the settings exclude it from leadership",
        Ineligible::Maintenance => "it was in maintenance",
        Ineligible::Cordoned => "its log directories were cordoned",
        Ineligible::FollowerStalled => {
            "an election would have restarted the wait for a follower that did not fetch"
        }
        Ineligible::FollowerThrottled => {
            "a replication throttle would have kept a follower from fetching after an election"
        }
        Ineligible::Reassigning => "a reassignment of the partition was in progress",
        Ineligible::StaleMetadata => "the metadata of the partition was too old",
    }
}

/// Says how far a replica lags in a group of this many partitions.
fn records_behind(lag_records_max: u64, partitions: usize) -> String {
    let records = count_text(lag_records_max, "record");
    if partitions > 1 && lag_records_max > 0 {
        format!("up to {records} behind")
    } else {
        format!("{records} behind")
    }
}

/// Names a candidate for this many partitions, with its rack and lag if they are known:
/// "b2 (rack b, 40 records behind)".
pub(in crate::render) fn candidate(
    broker: BrokerId,
    rack: Option<&Rack>,
    lag_records_max: Option<u64>,
    partitions: usize,
) -> String {
    let mut facts: Vec<String> = Vec::new();
    facts.extend(rack.map(|rack| format!("rack {}", escape(&rack.0))));
    facts.extend(lag_records_max.map(|lag| records_behind(lag, partitions)));

    if facts.is_empty() {
        broker.to_string()
    } else {
        format!("{broker} ({})", facts.join(", "))
    }
}
