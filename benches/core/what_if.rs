//! Writes the table about dry runs in BENCHMARKS.md: 200 brokers in three racks, and 200,000 partitions.

use std::fmt::Write as _;
use std::fs;
use std::hint::black_box;
use std::sync::Arc;

use anyhow::Context as _;
use tanist_core::decide::partition_health::FreshFailures;
use tanist_core::decide::policy::{Mode, Policy};
use tanist_core::decide::what_if::{ClusterSnapshot, answer};
use tanist_model::ids::{BrokerId, Rack};
use tanist_model::operator::OperatorResponse;
use tanist_model::operator::dry_run::{Reaction, WhatIf};
use tanist_model::topology::{BrokerState, Registration, Topology};

use super::table::replace_table;
use super::{ReplicaLayout, cpu_time, report, snapshot, topology, tracker};

const BROKERS: i32 = 200;
const PARTITIONS: i32 = 200_000;

/// Each partition has one replica in each rack, and nearly every one has a list of its own.
fn large_topology() -> Topology {
    let mut topology = topology(PARTITIONS, ReplicaLayout::EvenLeaders);
    let registration =
        |id: i32| Registration { rack: Some(Rack(format!("r{}", (id - 1) % 3))), state: BrokerState::Active };
    topology.brokers = (1..=BROKERS).map(|id| (BrokerId(id), registration(id))).collect();
    for (number, partition) in (0..).zip(topology.partitions.values_mut()) {
        let in_rack = |place: i32| {
            let rack = (number + place) % 3;
            let brokers_in_rack = (BROKERS - rack + 2) / 3;
            BrokerId(1 + rack + 3 * ((number / 3 + place * (number / 199)) % brokers_in_rack))
        };
        partition.replicas = (0..3).map(in_rack).collect();
        (partition.leader, partition.isr) =
            (partition.replicas.first().copied(), partition.replicas.iter().copied().collect());
    }
    topology
}

/// Reads a line of `/proc/self/status`, in MB.
fn memory_mb(name: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let kb = status.lines().find_map(|line| line.strip_prefix(name)?.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    Ok(kb.with_context(|| format!("Linux does not report {name}"))? / 1000)
}

pub(super) fn write() -> anyhow::Result<()> {
    let policy = Policy { mode: Mode::Auto, ..Policy::default() };
    let tracker = tracker(&Arc::new(large_topology()), &policy);
    let take = || {
        let snapshot = snapshot(&tracker, &report(BROKERS, None), &policy);
        ClusterSnapshot::new(snapshot, FreshFailures::of([], tracker.readings()), tracker.readings(), &policy, 0)
    };
    let (cluster, mut rows) =
        (take(), "| | CPU time | peak memory of the process |\n| --- | ---: | ---: |\n".to_owned());
    let mut measure = |name: &str, work: &dyn Fn() -> anyhow::Result<()>| -> anyhow::Result<()> {
        // This resets the peak.
        fs::write("/proc/self/clear_refs", "5")?;
        let start = cpu_time()?;
        work()?;
        let took = cpu_time()?.saturating_sub(start);
        Ok(writeln!(rows, "| {name} | {:.3} s | {} MB |", took.as_secs_f32(), memory_mb("VmHWM:")?)?)
    };
    let what_if = |failed: &[&str]| -> anyhow::Result<()> {
        let failed = failed.iter().map(|target| target.parse()).collect::<Result<_, _>>()?;
        match answer(&cluster, &WhatIf { failed, ..WhatIf::default() }, |_, _| ()) {
            OperatorResponse::WhatIf(view) => assert_eq!(view.reaction(), Some(&Reaction::Acts)),
            other => assert!(matches!(other, OperatorResponse::SingleFailures(_))),
        }
        Ok(())
    };
    measure("the controller takes the snapshot", &|| {
        black_box(take());
        Ok(())
    })?;
    measure("`whatif b7`", &|| what_if(&["b7"]))?;
    measure("`whatif rack:r1`, with plans for 67 brokers", &|| what_if(&["rack:r1"]))?;
    measure("`whatif --all`", &|| what_if(&[]))?;
    measure("`snapshot`", &|| {
        black_box(cluster.to_text()?);
        Ok(())
    })?;
    replace_table("whatif", &rows)
}
