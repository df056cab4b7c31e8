//! Prints the time of the plans that take a broker's leadership or its replicas away, in a cluster
//! of 20,000 partitions.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use tanist_change_planner::{PlannedWork, plan_change};
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::request::ChangeRequest;
use tanist_observe::tracker::BrokerTracker;

use super::table::RUNS;
use super::{BROKERS, ReplicaLayout, cpu_time, metadata, report, snapshot, tracker};

const PARTITIONS: i32 = 20_000;

pub(super) fn print() -> anyhow::Result<()> {
    let policy = Policy::default();
    let metadata = Arc::new(metadata(PARTITIONS, ReplicaLayout::EvenLeaders));
    let tracker = tracker(&metadata, &policy);

    let broker = BrokerId(1);
    let demotion = ChangeRequest::Demote {
        brokers: [broker].into(),
        end: DemotionEnd::OnRequest,
    };
    let requests = [
        ("failover b1", demotion),
        ("change drain b1", ChangeRequest::Drain { broker }),
    ];

    let mut rows = "| | CPU time |\n| --- | ---: |\n".to_owned();
    for (command, request) in requests {
        let tenths = median_time(&request, &tracker, &policy)?.as_micros() / 100;
        writeln!(rows, "| `{command}` | {}.{} ms |", tenths / 10, tenths % 10)?;
    }

    println!("{rows}");
    Ok(())
}

fn median_time(
    request: &ChangeRequest,
    tracker: &BrokerTracker,
    policy: &Policy,
) -> anyhow::Result<Duration> {
    let healthy = report(BROKERS, None);
    let mut runs = Vec::new();
    for _ in 0..RUNS {
        let start = cpu_time()?;
        let take_snapshot = |_| Arc::new(snapshot(tracker, &healthy, policy));
        let work = PlannedWork {
            snapshot: request.demoted().map(take_snapshot),
            ..PlannedWork::default()
        };
        let plan = plan_change(request, tracker.readings(), &BTreeMap::new(), &work, policy)
            .map_err(|why| anyhow!("the change was refused: {why:?}"))?;
        runs.push(cpu_time()?.saturating_sub(start));

        assert!(!plan.steps.is_empty(), "the plan must move something");
    }

    runs.sort_unstable();
    runs.get(RUNS / 2).copied().context("nothing was measured")
}
