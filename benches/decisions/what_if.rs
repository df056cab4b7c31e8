//! Prints the time and the memory of dry runs with 200 brokers in three racks, and 200,000
//! partitions. The goal for one failure is 2 s.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tanist_dry_run::what_if::{ClusterSnapshot, answer};
use tanist_failover::policy::{Mode, Policy};
use tanist_model::answer::dry_run::ActionSummary;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{BrokerId, Offset, Rack};
use tanist_model::failover::observation::{
    Fact, LogDirState, LogDirsReading, LogEndOffset, Observation, OffsetsReading,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Registration};
use tanist_model::operator::dry_run::WhatIf;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::tracker::BrokerTracker;

use super::{NOW, ReplicaLayout, cpu_time, metadata, report, snapshot, tracker};

const BROKERS: i32 = 200;
const PARTITIONS: i32 = 200_000;

/// Each partition has one replica in each rack, and nearly every one has a list of its own.
fn large_metadata() -> ClusterMetadata {
    let mut metadata = metadata(PARTITIONS, ReplicaLayout::EvenLeaders);
    let registration = |id: i32| Registration {
        rack: Some(Rack(format!("r{}", (id - 1) % 3))),
        state: BrokerState::Active,
    };
    metadata.brokers = (1..=BROKERS)
        .map(|id| (BrokerId(id), registration(id)))
        .collect();
    for (number, partition) in (0..).zip(metadata.partitions.values_mut()) {
        let in_rack = |place: i32| {
            let rack = (number + place) % 3;
            let brokers_in_rack = (BROKERS - rack + 2) / 3;
            BrokerId(1 + rack + 3 * ((number / 3 + place * (number / 199)) % brokers_in_rack))
        };
        partition.replicas = (0..3).map(in_rack).collect();
        partition.leader = partition.replicas.first().copied();
        partition.isr = partition.replicas.iter().copied().collect();
    }

    metadata
}

/// Adds two readings of each broker's log end offsets and log directory, between which every
/// replica has grown.
fn add_traffic(tracker: &mut BrokerTracker, metadata: &ClusterMetadata) {
    for (broker, hosted) in metadata.partitions_by_broker(&BTreeSet::new()) {
        for (seconds_later, size) in [(5, 2_000), (40, 900_000)] {
            let sent_at = NOW.plus(Duration::from_secs(seconds_later));
            let end = |id| LogEndOffset {
                offset: Offset(size),
                leader_epoch: metadata.partitions.get(id).map(|it| it.leader_epoch),
            };
            let log_end_offsets = hosted.iter().map(|id| (*id, end(id))).collect();
            let dirs = vec![LogDirState {
                path: String::new(),
                offline: false,
                volume_bytes: None,
                cordoned: None,
            }];

            let replica_bytes = hosted.iter().map(|id| (*id, size * 1000)).collect();
            let facts = [
                Fact::Offsets(OffsetsReading {
                    broker,
                    sent_at,
                    log_end_offsets,
                    high_watermarks: BTreeMap::new(),
                    withheld: [].into(),
                }),
                Fact::LogDirs(LogDirsReading {
                    broker,
                    sent_at,
                    dirs,
                    replica_bytes,
                    replica_dirs: BTreeMap::new(),
                    hidden: BTreeMap::new(),
                }),
            ];

            for fact in facts {
                let _ = tracker.note(&Observation { at: NOW, fact });
            }
        }
    }
}

/// Reads a line of `/proc/self/status`, in MB.
pub(super) fn memory_mb(name: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let kb = status.lines().find_map(|line| {
        line.strip_prefix(name)?
            .trim()
            .strip_suffix(" kB")?
            .parse::<u64>()
            .ok()
    });
    Ok(kb.with_context(|| format!("Linux does not report {name}"))? / 1000)
}

pub(super) fn print() -> anyhow::Result<()> {
    let policy = Policy {
        mode: Mode::Auto,
        ..Policy::default()
    };
    let metadata = Arc::new(large_metadata());
    let mut tracker = tracker(&metadata, &policy);
    add_traffic(&mut tracker, &metadata);
    let take = || {
        let snapshot = snapshot(&tracker, &report(BROKERS, None), &policy);
        ClusterSnapshot::new(
            snapshot,
            FreshFailures::of([], tracker.readings()),
            tracker.readings(),
            &policy,
            0,
        )
    };

    let cluster = take();
    let mut rows =
        "| | CPU time | peak memory of the process |\n| --- | ---: | ---: |\n".to_owned();
    let mut measure = |name: &str, work: &dyn Fn() -> anyhow::Result<()>| -> anyhow::Result<()> {
        // This resets the peak.
        fs::write("/proc/self/clear_refs", "5")?;
        let start = cpu_time()?;
        work()?;
        let took = cpu_time()?.saturating_sub(start);
        Ok(writeln!(
            rows,
            "| {name} | {:.3} s | {} MB |",
            took.as_secs_f32(),
            memory_mb("VmHWM:")?
        )?)
    };

    let what_if = |failed: &[&str]| -> anyhow::Result<()> {
        let failed = failed
            .iter()
            .map(|target| target.parse())
            .collect::<Result<_, _>>()?;
        match answer(
            &cluster,
            &WhatIf {
                failed,
                ..WhatIf::default()
            },
            |_, _| (),
        ) {
            OperatorResponse::WhatIf(view) => {
                assert_eq!(view.reaction(), Some(&ActionSummary::Acts));
                assert!(
                    view.decisions
                        .iter()
                        .all(|decision| decision.left_in_isr.is_empty()),
                    "a failover is not fast"
                );
                assert!(
                    view.brokers
                        .iter()
                        .all(|broker| broker.now.bytes_in_per_s.is_some_and(|bytes| bytes > 0)),
                    "a broker is idle"
                );
            }
            other => assert!(matches!(other, OperatorResponse::SingleFailures(_))),
        }

        Ok(())
    };

    measure("the controller takes the snapshot", &|| {
        black_box(take());
        Ok(())
    })?;
    measure("`whatif b7`", &|| what_if(&["b7"]))?;
    measure("`whatif rack:r1`, with 67 brokers", &|| {
        what_if(&["rack:r1"])
    })?;
    measure("`whatif --all`", &|| what_if(&[]))?;
    measure("`snapshot`", &|| {
        black_box(cluster.to_text()?);
        Ok(())
    })?;

    println!("{rows}");
    Ok(())
}
