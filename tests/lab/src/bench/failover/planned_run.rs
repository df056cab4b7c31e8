//! One run of `bench-failover`: starts a trio and a load, injects the fault and measures the
//! recovery.

use std::thread;
use std::time::Duration;

use super::measurement::FailoverMeasurement;
use super::testbed::{Requirements, TOPIC, Testbed, VICTIM};
use super::{Arm, LeaderFault};
use crate::audit_records;
use crate::bench::environment::{BenchEnvironment, WARM_UP_TIMEOUT, millis, start_load};
use crate::client::{LoadOptions, Probe, SteadyLoad};
use crate::cluster::Cluster;
use crate::folder::Folder;
use crate::trio::{NODE_IDS, Trio};
use crate::{Fault, LabError, Listener};
use tanist_model::operator::AuditEntry;
use tanist_model::record::{Body, TimelineEntry};

/// Enough that each of 500 partitions regularly gets records, and few enough for a small machine.
const RECORDS_PER_S: u32 = 200;

/// Tanist verifies a plan before it records the outcome. This is longer than the verification can
/// take.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlannedRun {
    pub(super) arm: Arm,
    pub(super) fault: LeaderFault,
    pub(super) partitions: i32,
    pub(super) run: u32,
}

impl PlannedRun {
    pub(super) fn key(&self, kafka: &str, settings: &[String]) -> String {
        let Self {
            arm,
            fault,
            partitions,
            run,
        } = self;
        let set: String = settings.iter().map(|line| format!(" {line}")).collect();
        format!("{kafka}{set} {arm} {} x{partitions} #{run}", fault.kind())
    }

    pub(super) fn requirements(&self) -> Requirements {
        Requirements {
            timeouts: self.arm.kafka_timeouts(),
            partitions: self.partitions,
        }
    }

    /// Measures one run. The broker is not healed afterwards.
    ///
    /// The trio is new, so that it knows no incidents and pauses from earlier runs.
    pub(super) async fn measure(
        self,
        testbed: &Testbed,
        environment: &BenchEnvironment,
    ) -> Result<FailoverMeasurement, LabError> {
        let cluster = &testbed.cluster;
        let has_trio = self.arm == Arm::Tanist;
        let conditions = environment.conditions(has_trio);

        // The folder must outlive the processes that write to it.
        let (trio, _folder) = if has_trio {
            Some(start_trio(cluster, environment).await?)
        } else {
            None
        }
        .unzip();
        let load = start_load(LoadOptions {
            brokers: cluster.bootstrap(Listener::Clients),
            topic: TOPIC.to_owned(),
            partitions: self.partitions,
            consumed_partitions: 0,
            records_per_s: RECORDS_PER_S,
        })
        .await?;

        if let Some(trio) = &trio {
            trio.await_ready(cluster.brokers().len(), WARM_UP_TIMEOUT)
                .await?;
        }

        let probe = Probe::new(cluster.bootstrap(Listener::Clients), TOPIC, self.partitions);
        let at = cluster.inject(&self.fault_on_leader())?;
        let (acks_all, acks_one) = probe.measure_both_acks(at, environment.watch_time).await;
        let stages = match &trio {
            Some(trio) => first_plan_timeline(trio).await?,
            None => Vec::new(),
        };
        drop(trio);
        stop_load(load);

        Ok(FailoverMeasurement {
            key: self.key(&environment.kafka, &environment.settings),
            conditions,
            settings: environment.settings.clone(),
            data: testbed.data,
            arm: self.arm,
            fault: self.fault,
            partitions: self.partitions,
            run: self.run,
            runs_before: testbed.runs,
            watched_ms: millis(environment.watch_time),
            all_worst_ms: acks_all.worst().map(millis),
            all_median_ms: acks_all.median().map(millis),
            one_worst_ms: acks_one.worst().map(millis),
            one_median_ms: acks_one.median().map(millis),
            stages,
        })
    }

    pub(super) fn fault_on_leader(&self) -> Fault {
        Fault::at(self.fault.kind(), VICTIM)
    }
}

async fn start_trio(
    cluster: &Cluster,
    environment: &BenchEnvironment,
) -> Result<(Trio, Folder), LabError> {
    // Not in the cluster's folder, which may be in memory. Tanist must write to a real disk, as in
    // production.
    let folder = Folder::make(None, None)?;
    let trio = Trio::start(cluster, folder.path(), environment.trio_options()).await?;
    trio.await_leader(WARM_UP_TIMEOUT).await?;
    Ok((trio, folder))
}

/// Returns when the trio's first plan reached each stage, or nothing if no outcome is recorded in
/// time.
async fn first_plan_timeline(trio: &Trio) -> Result<Vec<TimelineEntry>, LabError> {
    let stages = |entries: &[AuditEntry]| {
        entries.iter().find_map(|entry| {
            let Body::Outcome(outcome) = &entry.record.body else {
                return None;
            };
            Some(outcome.timeline.clone())
        })
    };
    Ok(
        audit_records::await_record(trio, NODE_IDS[0], 0, OUTCOME_TIMEOUT, stages)
            .await?
            .unwrap_or_default(),
    )
}

/// Stops the clients without waiting for them, because one may hang until the broker is healed.
fn stop_load(load: SteadyLoad) {
    thread::spawn(move || {
        let _report = load.stop();
    });
}
