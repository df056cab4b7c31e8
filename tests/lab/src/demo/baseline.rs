//! The time that Kafka alone needs for a failover, which the demo shows beside that of Tanist.

use std::time::Duration;

use serde::Deserialize;

use crate::options::KAFKA_DEFAULT;

/// Failovers that were recorded on real clusters. Like the demo, they use new connections.
const STORED_RUNS: &str = include_str!("../../../fixtures/kafka_behaviour/failovers.ndjson");

#[derive(Deserialize)]
struct StoredRun {
    kafka: String,
    arm: String,
    fault: String,
    partitions: i32,
    /// `None` if Kafka did not recover.
    all_worst_ms: Option<u64>,
}

/// Returns how long Kafka alone refuses acks=all after the leader of this many partitions was
/// killed: the median of the stored runs. Returns `None` if there are no such runs, or if Kafka did
/// not recover.
pub(super) fn kafka_baseline(partitions: i32) -> Option<Duration> {
    let mut times_ms = Vec::new();
    for line in STORED_RUNS.lines() {
        let run: StoredRun = serde_json::from_str(line).ok()?;
        if run.kafka == KAFKA_DEFAULT
            && run.arm == "stock"
            && run.fault == "kill"
            && run.partitions == partitions
        {
            times_ms.push(run.all_worst_ms);
        }
    }

    times_ms.sort_by_key(|ms| ms.unwrap_or(u64::MAX));
    let median_ms = times_ms.get(times_ms.len().checked_sub(1)? / 2)?;
    median_ms.map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_results_contain_runs_of_kafka_alone() {
        let baseline = kafka_baseline(6).unwrap();
        assert!(baseline > Duration::from_secs(5), "{baseline:?}");
        assert_eq!(kafka_baseline(7), None);
    }
}
