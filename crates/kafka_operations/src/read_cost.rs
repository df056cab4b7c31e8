//! The CPU time that brokers need for Tanist's regular readings. The simulator charges it, and
//! `tanist doctor` estimates a trio's load from it.
//!
//! The times were measured on Kafka 4.4.0, on slow cores and without the JVM's optimising compiler.

use std::time::Duration;

use crate::read_schedule::{ReadSizes, log_dirs_interval, quiet_time};
use crate::timing::{BROKERS_PER_QUERY, PollIntervals};
use tanist_model::answer::checkup::ReadingLoad;

/// A broker's CPU time for each partition in a `DescribeTopicPartitions` response. Measured: 59 ms
/// for 30,000 partitions.
pub const DESCRIBE_PARTITION_WORK: Duration = Duration::from_micros(2);
/// A broker's CPU time for each partition in a `Metadata` response. Measured: 41 ms for 30,000
/// partitions.
pub const METADATA_WORK: Duration = Duration::from_nanos(1_400);
/// A broker's CPU time for each log end offset or high watermark that it reports. Measured: 126 ms
/// for 15,000 offsets.
pub const OFFSET_WORK: Duration = Duration::from_nanos(8_400);
/// A broker's CPU time for each replica in a `DescribeLogDirs` response. Measured: 301 ms for
/// 15,000 replicas.
pub const REPLICA_SIZE_WORK: Duration = Duration::from_micros(20);
/// A broker's CPU time for each topic in a `DescribeConfigs` response. Measured: 348 ms for all
/// settings of 1,200 topics.
pub const TOPIC_SETTINGS_WORK: Duration = Duration::from_micros(290);

/// A broker's CPU time per second for the pings and other small requests of one Tanist node.
/// Measured: three nodes cost five brokers 31 ms per second in total.
const BASE_WORK_PER_SECOND: Duration = Duration::from_millis(2);

const NODES: u32 = 3;

/// The size of a cluster. Each figure is a total over all brokers.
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

    // Each replica reports its log end offset, and each partition's leader also reports the high
    // watermark.
    let offsets = replicas + partitions;
    ReadingLoad {
        idle_permille: permille_with(
            quiet_time(read_sizes.pages(size.partitions)).max(intervals.metadata),
            offsets / read_sizes.rounds_for_idle_replicas(replicas),
        ),
        // Assume that topics are created and deleted all the time. Each such change makes Tanist
        // read all topics again, so the metadata is read at the full rate.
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
