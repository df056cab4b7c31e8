//! Measures how well and how fast the optimiser balances generated clusters, and prints a table.
//!
//! It shows the fullest broker in percent of the mean. The aim is 110 %, and 1 s for a plan.
//!
//! The table compares it with the placement rule of `kafka-reassign-partitions --generate`. It
//! contains CPU times, so that a busy machine does not change the result: for the search, and for
//! the whole plan from the readings of a node.

mod clusters;
mod kafka_rule;
mod readings;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{bail, ensure};
use nix::time::{ClockId, clock_gettime};
use tanist_balance::{
    Balance, BalanceInput, BalanceLimits, Goal, PlacedPartition, balance_leaders, balance_replicas,
};
use tanist_change_planner::{PlannedWork, advise, plan_change};
use tanist_failover::policy::Policy;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{BalanceGoal, ChangeRequest};

use self::clusters::{ClusterSpec, Layout, Traffic, generate};
use self::readings::readings;

/// The default of `risks.replicas_min`.
const REPLICAS_MIN: u32 = 3;

/// The sizes in the middle are those that Cruise Control publishes for its tests.
const CLUSTERS: [(&str, ClusterSpec); 6] = [
    (
        "heavy-tailed traffic, some brokers have too many partitions",
        large(Layout::Uneven),
    ),
    (
        "heavy-tailed traffic, half of the brokers were added later",
        large(Layout::Grown),
    ),
    (
        "uniform traffic, random placement",
        medium(Traffic::Uniform),
    ),
    ("linear traffic, random placement", medium(Traffic::Linear)),
    (
        "exponential traffic, random placement",
        medium(Traffic::Exponential),
    ),
    (
        "heavy-tailed traffic, half of the brokers were added later",
        ClusterSpec {
            brokers: 12,
            partitions: 1000,
            ..large(Layout::Grown)
        },
    ),
];

const fn large(layout: Layout) -> ClusterSpec {
    ClusterSpec {
        brokers: 198,
        racks: 3,
        partitions: 200_000,
        replication_factor: 3,
        traffic: Traffic::HeavyTail,
        layout,
    }
}

const fn medium(traffic: Traffic) -> ClusterSpec {
    let layout = Layout::Random;
    ClusterSpec {
        brokers: 40,
        racks: 10,
        partitions: 16_667,
        replication_factor: 3,
        traffic,
        layout,
    }
}

fn main() -> anyhow::Result<()> {
    let mut rows = String::from(
        "| cluster | placement | bytes in | bytes out | disk | leaders | changed partitions | \
         moved | CPU time of the search | and of the whole plan |\n\
         | --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n",
    );
    let limits = BalanceLimits::default();
    for (name, spec) in &CLUSTERS {
        let cluster = generate(spec, 1);
        let (leaders, leaders_time) = measure(|| balance_leaders(&cluster, &limits))?;
        let (replicas, replicas_time) = measure(|| balance_replicas(&cluster, &limits))?;
        let known = readings(&cluster);
        let plan = |what| {
            let request = ChangeRequest::Balance {
                what,
                bytes_max: None,
            };
            match measure(|| {
                plan_change(
                    &request,
                    &known,
                    &BTreeMap::new(),
                    &PlannedWork::default(),
                    &Policy::default(),
                )
            })? {
                (Ok(_) | Err(ChangeRefusal::NothingToChange), time) => Ok(time),
                (Err(why), _) => {
                    bail!("Tanist refuses to balance the cluster with {name}: {why:?}")
                }
            }
        };

        let leaders_plan = plan(BalanceGoal::Leaders)?;
        let replicas_plan = plan(BalanceGoal::Replicas)?;
        let (advice, advice_time) = measure(|| {
            advise(
                &known,
                &BTreeMap::new(),
                &PlannedWork::default(),
                &Policy::default(),
                REPLICAS_MIN,
            )
        })?;

        ensure!(
            advice.is_ok(),
            "there is no advice for the cluster with {name}: {advice:?}"
        );
        let name = format!(
            "{} brokers, {} partitions, {name}",
            spec.brokers, spec.partitions
        );
        writeln!(
            rows,
            "| {name} | before | {} | | | | |",
            percents(&leaders, false)
        )?;

        row(
            &mut rows,
            "leaders balanced",
            &cluster,
            &leaders,
            Some((leaders_time, leaders_plan)),
        )?;
        row(
            &mut rows,
            "replicas balanced",
            &cluster,
            &replicas,
            Some((replicas_time, replicas_plan)),
        )?;

        row(
            &mut rows,
            "`--generate`",
            &cluster,
            &kafka_rule::place(&cluster),
            None,
        )?;
        writeln!(
            rows,
            "| | `tanist advise` | | | | | | | | {} ms |",
            advice_time.as_millis()
        )?;
    }

    print!("{rows}");
    Ok(())
}

fn measure<T>(run: impl Fn() -> T) -> anyhow::Result<(T, Duration)> {
    let start = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?;
    let result = run();
    Ok((
        result,
        Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)? - start),
    ))
}

fn row(
    rows: &mut String,
    placement: &str,
    cluster: &BalanceInput,
    balance: &Balance,
    times: Option<(Duration, Duration)>,
) -> anyhow::Result<()> {
    let size = |partition: &PlacedPartition| {
        u128::from(partition.bytes) * u128::try_from(partition.replicas.len()).unwrap_or(u128::MAX)
    };
    let permille = u128::from(balance.bytes_to_move()) * 1000
        / cluster.partitions.iter().map(size).sum::<u128>().max(1);
    let percents = percents(balance, true);
    let changed = balance.moves.len();
    let moved_share = format!("{}.{} %", permille / 10, permille % 10);
    let text = |(search, plan): (Duration, Duration)| {
        format!(" {} ms | {} ms", search.as_millis(), plan.as_millis())
    };
    let times = times.map_or(" |".to_owned(), text);
    writeln!(
        rows,
        "| | {placement} | {percents} | {changed} | {moved_share} |{times} |"
    )?;

    Ok(())
}

/// Returns the load of the fullest broker in percent of the mean.
fn percents(balance: &Balance, after: bool) -> String {
    let of_goal = |goal: Goal| {
        let found = balance.goals.iter().find(|progress| progress.goal == goal);
        found.map_or(String::new(), |found| {
            format!(
                "{} %",
                if after {
                    found.after_percent
                } else {
                    found.before_percent
                }
            )
        })
    };

    Goal::ALL.map(of_goal).join(" | ")
}
