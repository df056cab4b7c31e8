//! The CPU time that brokers need for Tanist's regular readings. The simulator charges it, and
//! `tanist doctor` estimates a trio's load from it.
//!
//! The times were measured on Kafka 4.4.0, on slow cores and without the JVM's optimising compiler.

use std::time::Duration;

use crate::read_schedule::{ReadSizes, log_dirs_interval, quiet_time};
use crate::timing::{BROKERS_PER_QUERY, PollIntervals};
use tanist_model::answer::checkup::ReadingLoad;

/// For each partition of `DescribeTopicPartitions`: 59 ms for 30,000.
pub const DESCRIBE_PARTITION_WORK: Duration = Duration::from_micros(2);
/// For each partition of `Metadata`: 41 ms for 30,000.
pub const METADATA_WORK: Duration = Duration::from_nanos(1_400);
/// For each log end offset or high watermark: 126 ms for 15,000.
pub const OFFSET_WORK: Duration = Duration::from_nanos(8_400);
/// For each replica of `DescribeLogDirs`: 301 ms for 15,000.
pub const REPLICA_SIZE_WORK: Duration = Duration::from_micros(20);
/// For each topic of `DescribeConfigs`: 348 ms for all keys of 1,200.
pub const TOPIC_SETTINGS_WORK: Duration = Duration::from_micros(290);

/// For a node's pings and other small requests: a trio cost five brokers 31 ms in each second.
const BASE_WORK_PER_SECOND: Duration = Duration::from_millis(2);

const NODES: u32 = 3;

/// All figures are those of the whole cluster.
#[derive(Debug, Clone, Copy)]
pub struct ClusterSize {
    pub brokers: usize,
    pub topics: usize,
    pub partitions: usize,
    pub replicas: usize,
}

/// Estimates what a trio costs an average broker in an idle cluster, and in one that is in use.
pub fn estimate(size: ClusterSize) -> ReadingLoad {
    let intervals = PollIntervals::default();
    let read_sizes = ReadSizes::default();
    let [topics, partitions, replicas] =
        [size.topics, size.partitions, size.replicas].map(|all| all.div_ceil(size.brokers.max(1)));

    let settings = per_second(TOPIC_SETTINGS_WORK, topics, intervals.background);
    let log_dirs = per_second(
        REPLICA_SIZE_WORK,
        replicas,
        log_dirs_interval(replicas).max(intervals.background),
    );

    let permille_with = |metadata_interval: Duration, offsets: usize| {
        let described = partitions * BROKERS_PER_QUERY;
        let metadata = per_second(DESCRIBE_PARTITION_WORK, described, metadata_interval);
        let log_end_offsets = per_second(OFFSET_WORK, offsets, intervals.offsets);
        let work =
            (BASE_WORK_PER_SECOND + metadata + settings + log_dirs + log_end_offsets) * NODES;
        u32::try_from(work.as_millis()).unwrap_or(u32::MAX)
    };

    // Leaders also tell their high watermarks.
    let offsets = replicas + partitions;
    ReadingLoad {
        idle_permille: permille_with(
            quiet_time(read_sizes.pages(size.partitions)).max(intervals.metadata),
            offsets / read_sizes.rounds_for_idle_replicas(replicas),
        ),
        // Each new or deleted topic is a sign of a change, after which all topics are read.
        busy_permille: permille_with(intervals.next_metadata(size.partitions), offsets),
    }
}

fn per_second(work: Duration, count: usize, interval: Duration) -> Duration {
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    let interval_ms = u32::try_from(interval.as_millis()).unwrap_or(u32::MAX);
    work.saturating_mul(count).saturating_mul(1_000) / interval_ms.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `make bench-node` has measured 147 thousandths of a core for this cluster.
    #[test]
    fn estimate_is_close_to_the_benchmark() {
        let load = estimate(ClusterSize {
            brokers: 5,
            topics: 1_200,
            partitions: 30_000,
            replicas: 30_300,
        });
        assert!((110..=185).contains(&(5 * load.idle_permille)), "{load:?}");
        assert!(load.busy_permille > 2 * load.idle_permille, "{load:?}");
    }
}
