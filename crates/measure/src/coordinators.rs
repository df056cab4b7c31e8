//! Chooses group IDs and transactional IDs so that each broker coordinates one of them.
//!
//! With a single ID, a measurement would mostly miss the pause that a failed coordinator causes.

use std::collections::{BTreeMap, BTreeSet};

use rdkafka::metadata::Metadata;

/// The most consumer groups, or transactional producers, of a measurement. Each client needs a
/// thread and a connection for every broker.
const CLIENTS_MAX: usize = 12;
/// How many clients to start if the coordinators are not known: one for each broker of a small
/// cluster.
const GUESSED_CLIENTS: usize = 3;
/// How many IDs to try in the search for one ID per coordinator. This is far more than the 50
/// partitions that an internal topic has by default.
const CANDIDATES: usize = 10_000;

pub(crate) struct ClientIds {
    pub(crate) ids: Vec<String>,
    /// Whether each coordinator is known to coordinate one of `ids`.
    pub(crate) is_complete: bool,
}

/// Returns the partition of `__consumer_offsets` or `__transaction_state` whose leader coordinates
/// an ID, or `None` without partitions. Kafka uses Java's `String.hashCode` for that.
pub fn coordinator_partition(id: &str, partitions: usize) -> Option<i32> {
    let hash = id.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    hash.checked_abs()
        .unwrap_or(0)
        .checked_rem(i32::try_from(partitions).ok()?)
}

pub(crate) fn ids_for_each_coordinator(
    metadata: &Metadata,
    internal_topic: &str,
    run: &str,
) -> ClientIds {
    let leaders: BTreeMap<i32, i32> = metadata
        .topics()
        .iter()
        .filter(|topic| topic.name() == internal_topic)
        .flat_map(|topic| topic.partitions())
        .map(|partition| (partition.id(), partition.leader()))
        .collect();
    let candidates = (0..CANDIDATES).map(|number| format!("{run}-{number}"));

    // The internal topic does not exist yet, or this user may not see it. So guess: consecutive IDs
    // belong to consecutive partitions, which mostly have different leaders.
    if leaders.is_empty() {
        return ClientIds {
            ids: candidates.take(GUESSED_CLIENTS).collect(),
            is_complete: false,
        };
    }

    let mut unused: BTreeSet<i32> = leaders.values().copied().collect();
    let mut ids = Vec::new();
    for id in candidates {
        let leader =
            coordinator_partition(&id, leaders.len()).and_then(|index| leaders.get(&index));
        if ids.len() < CLIENTS_MAX && leader.is_some_and(|leader| unused.remove(leader)) {
            ids.push(id);
        }
    }

    ClientIds {
        ids,
        is_complete: unused.is_empty(),
    }
}
