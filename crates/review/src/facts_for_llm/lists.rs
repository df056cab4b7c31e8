//! Short lists and figures for the statements of a question.

use std::collections::BTreeSet;

use tanist_failover::plan::write_rate;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::snapshot::Snapshot;
use tanist_text::render::formatting::{count_text, join_and};

/// How many brokers a list names before it only counts them.
pub(crate) const BROKERS_NAMED_MAX: usize = 5;

/// Returns "b1, b2 and b3", or "b1, b2, b3, b4, b5 and 35 other brokers".
pub(crate) fn broker_list(brokers: &BTreeSet<BrokerId>) -> String {
    let mut items: Vec<String> = brokers
        .iter()
        .take(BROKERS_NAMED_MAX)
        .map(ToString::to_string)
        .collect();
    if brokers.len() > BROKERS_NAMED_MAX {
        items.push(count_text(
            brokers.len() - BROKERS_NAMED_MAX,
            "other broker",
        ));
    }
    join_and(items)
}

/// Returns how many records a partition got per second when it last grew. 0 if it is idle.
pub(crate) fn records_per_s(id: PartitionId, snapshot: &Snapshot) -> u64 {
    let partition = snapshot.metadata.partitions.get(&id);
    write_rate(
        &id,
        partition.and_then(|partition| partition.leader),
        snapshot,
    )
}

/// Returns "4 partitions (about 80 records a second)".
pub(crate) fn partitions_with_traffic(partitions: &[PartitionId], snapshot: &Snapshot) -> String {
    let count = count_text(partitions.len(), "partition");
    let rates = partitions.iter().map(|id| records_per_s(*id, snapshot));
    match rates.fold(0, u64::saturating_add) {
        0 => format!("{count} (no known traffic)"),
        records => format!("{count} (about {} a second)", count_text(records, "record")),
    }
}
