//! Compares the optimiser's plans for small clusters with the best possible ones, which the exact
//! solver HiGHS finds.

#[path = "../../benches/balance/clusters.rs"]
mod clusters;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tanist_balance::{
    Balance, BalanceInput, BalanceLimits, Goal, PlacedPartition, balance_leaders, balance_replicas,
};
use tanist_model::basics::ids::BrokerId;

use self::clusters::{ClusterSpec, Layout, Traffic, generate};

use crate::missing;

/// The mean load of a broker in the equations.
const MEAN: u128 = 1_000_000;

const CLUSTERS: [ClusterSpec; 5] = [
    spec(4, 2, 30, 2, Traffic::HeavyTail, Layout::Grown),
    spec(5, 5, 40, 2, Traffic::Linear, Layout::Uneven),
    spec(6, 3, 60, 3, Traffic::Exponential, Layout::Uneven),
    spec(6, 3, 60, 2, Traffic::HeavyTail, Layout::Grown),
    spec(9, 3, 100, 3, Traffic::Uniform, Layout::Random),
];

const fn spec(
    brokers: u64,
    racks: u64,
    partitions: usize,
    replication_factor: usize,
    traffic: Traffic,
    layout: Layout,
) -> ClusterSpec {
    ClusterSpec {
        brokers,
        racks,
        partitions,
        replication_factor,
        traffic,
        layout,
    }
}

/// How many nodes of its search tree the solver may visit for a plan. If it needs more, its lower
/// bound counts. A limit in seconds would give a different bound on each machine.
const NODES_MAX: u32 = 20;

/// A cluster without a known solution compares nothing.
const COMPARED_PERCENT_MIN: usize = 60;

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs PyPI")]
fn plans_are_close_to_the_best_possible_ones() {
    let Some(solver) = solver() else {
        missing::missing("HiGHS is missing; run `make setup`");
    };

    let seed_count = if cfg!(feature = "soak") { 5 } else { 1 };
    let mut fullest_percents = Vec::new();
    for (spec, seed) in (1..)
        .take(seed_count)
        .flat_map(|seed| CLUSTERS.iter().map(move |spec| (spec, seed)))
    {
        let cluster = generate(spec, seed);
        let name = format!(
            "{} brokers, {} partitions, seed {seed}",
            spec.brokers, spec.partitions
        );

        let fullest = fullest_percent(
            &balance_leaders(&cluster, &BalanceLimits::default()),
            &[Goal::BytesOut, Goal::Leaders],
        );
        let best = solve(&solver, &fairest_leaders(&cluster))
            .expect("there is always a solution")
            .lower_bound
            / 10_000;
        println!("{name}: the fullest leader has {fullest} % of the mean, at best {best} %");
        assert!(fullest <= best + best / 10, "{name}");

        let plan = balance_replicas(&cluster, &BalanceLimits::default());
        let fullest = fullest_percent(&plan, &Goal::ALL);
        // Without a solution, the solver may only have stopped too early.
        let solved =
            solve(&solver, &fewest_moved_bytes(&cluster)).filter(|solved| solved.has_solution);
        let Some(Solved {
            lower_bound: best, ..
        }) = solved
        else {
            println!(
                "{name}: no known plan brings all brokers within 10 % of the mean; this one \
                 reaches {fullest} %"
            );
            continue;
        };

        let moved_mib = plan.bytes_to_move() >> 20;
        println!(
            "{name}: all brokers are below {fullest} %, {moved_mib} MiB moved, at best {best} MiB"
        );

        // The solver reaches 110 %. The optimiser can get stuck above that, but rarely, and by at
        // most a tenth.
        assert!(fullest <= 121, "{name}");
        fullest_percents.push(fullest);
        let replicas = cluster
            .partitions
            .iter()
            .flat_map(|partition| partition.replicas.iter().map(|_| partition.bytes));
        let all = replicas.sum::<u64>() >> 20;
        assert!(moved_mib <= best + all / 8, "{name}: of {all} MiB");
    }

    let compared = fullest_percents.len();
    let all = CLUSTERS.len() * seed_count;
    assert!(
        COMPARED_PERCENT_MIN * all <= 100 * compared,
        "the solver has solved only {compared} of {all} clusters"
    );
    assert!(
        fullest_percents
            .iter()
            .filter(|percent| **percent > 112)
            .count()
            <= fullest_percents.len() / 10,
        "{fullest_percents:?}"
    );
}

fn fullest_percent(balance: &Balance, goals: &[Goal]) -> u64 {
    let of_goals = balance
        .goals
        .iter()
        .filter(|progress| goals.contains(&progress.goal));
    of_goals
        .map(|progress| progress.after_percent)
        .max()
        .unwrap()
}

/// Equations in the LP format. Variable `l3_1` is 1 if broker 1 leads partition 3, and `r3_1` if it
/// has a replica.
#[derive(Default)]
struct Equations {
    constraints: String,
    variables: String,
}

impl Equations {
    fn add(&mut self, terms: &[(u128, String)], relation: &str) {
        let sum: String = terms
            .iter()
            .map(|(factor, variable)| format!(" + {factor} {variable}"))
            .collect();
        writeln!(self.constraints, "{sum} {relation}").unwrap();
    }

    fn variable(&mut self, name: String) -> String {
        writeln!(self.variables, " {name}").unwrap();
        name
    }

    fn minimise(&self, objective: &str) -> String {
        format!(
            "Minimize\n{objective}\nSubject To\n{}Binaries\n{}End\n",
            self.constraints, self.variables
        )
    }
}

/// What a partition adds to its leader and to each replica, relative to the mean load of a broker.
fn relative(cluster: &BalanceInput, value: impl Fn(&PlacedPartition) -> u64) -> Vec<u128> {
    let values: Vec<u128> = cluster
        .partitions
        .iter()
        .map(|partition| value(partition).into())
        .collect();
    let total = values.iter().sum::<u128>();
    let brokers = cluster.brokers.len() as u128;
    values
        .into_iter()
        .map(|value| value * MEAN * brokers / total)
        .collect()
}

fn bytes_out(partition: &PlacedPartition) -> u64 {
    partition.bytes_out_per_sec.unwrap()
        + partition.bytes_in_per_sec * (partition.replicas.len() as u64 - 1)
}

/// Minimises the load of the fullest leader. Only the order of replicas may change.
fn fairest_leaders(cluster: &BalanceInput) -> String {
    let mut equations = Equations::default();
    let loads = [relative(cluster, bytes_out), relative(cluster, |_| 1)];
    let mut led: Vec<Vec<(usize, String)>> = vec![Vec::new(); cluster.brokers.len()];
    for (number, partition) in cluster.partitions.iter().enumerate() {
        let mut one_leader = Vec::new();
        for BrokerId(broker) in &partition.replicas {
            let variable = equations.variable(format!("l{number}_{broker}"));
            led[usize::try_from(*broker).unwrap()].push((number, variable.clone()));
            one_leader.push((1, variable));
        }
        equations.add(&one_leader, "= 1");
    }

    for (load, led) in loads
        .iter()
        .flat_map(|load| led.iter().map(move |led| (load, led)))
        .filter(|(_, led)| !led.is_empty())
    {
        let terms: Vec<_> = led
            .iter()
            .map(|(number, variable)| (load[*number], variable.clone()))
            .collect();
        equations.add(&terms, "- fullest <= 0");
    }

    // Less than 10 % above the mean is no goal, and the search for it takes long.
    equations.add(
        &[(1, "fullest".to_owned())],
        &format!(">= {}", MEAN * 110 / 100),
    );
    equations.minimise(" fullest")
}

/// Minimises the moved MiB. All brokers must be within 10 % of the mean, and replicas in different
/// racks.
fn fewest_moved_bytes(cluster: &BalanceInput) -> String {
    let mut equations = Equations::default();
    let replica_loads = [
        relative(cluster, |partition| partition.bytes),
        relative(cluster, |partition| partition.bytes_in_per_sec),
    ];
    let leader_loads = [relative(cluster, bytes_out), relative(cluster, |_| 1)];
    let mut moved_mib = String::new();
    for (number, partition) in cluster.partitions.iter().enumerate() {
        let replicas = cluster
            .brokers
            .keys()
            .map(|id| (1, equations.variable(format!("r{number}_{}", id.0))));
        let replicas: Vec<_> = replicas.collect();
        equations.add(&replicas, &format!("= {}", partition.replicas.len()));
        let leaders = cluster
            .brokers
            .keys()
            .map(|id| (1, equations.variable(format!("l{number}_{}", id.0))));

        let leaders: Vec<_> = leaders.collect();
        equations.add(&leaders, "= 1");
        for ((_, replica), leader) in replicas.iter().zip(&leaders) {
            equations.add(std::slice::from_ref(leader), &format!("- {replica} <= 0"));
        }

        let racks: std::collections::BTreeSet<_> = cluster
            .brokers
            .values()
            .map(|broker| &broker.rack)
            .collect();
        for rack in racks {
            let in_rack = cluster
                .brokers
                .values()
                .zip(&replicas)
                .filter(|(broker, _)| broker.rack == *rack);
            equations.add(
                &in_rack
                    .map(|(_, replica)| replica.clone())
                    .collect::<Vec<_>>(),
                "<= 1",
            );
        }

        for id in cluster
            .brokers
            .keys()
            .filter(|id| !partition.replicas.contains(id))
        {
            write!(moved_mib, " + {} r{number}_{}", partition.bytes >> 20, id.0).unwrap();
        }
    }

    for BrokerId(id) in cluster.brokers.keys() {
        for (kind, loads, replicas) in [
            ("r", &replica_loads, cluster.partitions[0].replicas.len()),
            ("l", &leader_loads, 1),
        ] {
            for load in loads {
                let terms = load
                    .iter()
                    .enumerate()
                    .map(|(number, load)| (*load, format!("{kind}{number}_{id}")));
                equations.add(
                    &terms.collect::<Vec<_>>(),
                    &format!("<= {}", MEAN * 110 / 100 * replicas as u128),
                );
            }
        }
    }

    equations.minimise(&moved_mib)
}

struct Solved {
    /// No solution is better than this.
    lower_bound: u64,
    has_solution: bool,
}

/// Returns `None` if the solver proves that there is no solution.
fn solve(solver: &Path, equations: &str) -> Option<Solved> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("equations.lp");
    std::fs::write(&file, equations).unwrap();
    let options = folder.path().join("options");
    std::fs::write(
        &options,
        format!("mip_max_nodes = {NODES_MAX}\nmip_rel_gap = 0.05\nthreads = 1\n"),
    )
    .unwrap();

    let mut command = Command::new(solver.join("bin/highs"));
    // It writes a log into the current folder.
    command
        .current_dir(folder.path())
        .env("LD_LIBRARY_PATH", solver.join("lib"));
    command.arg("--options_file").args([&options, &file]);
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    let value = |name: &str| {
        let line = output
            .lines()
            .find_map(|line| line.trim().strip_prefix(name));
        line.unwrap_or_else(|| panic!("HiGHS reports no {name}: {output}"))
            .trim()
            .to_owned()
    };

    let bound = value("Dual bound");
    // HiGHS prints large numbers such as 1.25e+06.
    let digits = |number: &str| {
        number
            .split('.')
            .next()
            .and_then(|whole| whole.parse().ok())
    };
    match value("Status").as_str() {
        "Infeasible" => None,
        "Optimal" | "Solution limit reached" => Some(Solved {
            lower_bound: digits(&bound).unwrap_or_else(|| panic!("{bound} is no number")),
            has_solution: value("Primal bound") != "inf",
        }),
        other => panic!("HiGHS says {other}"),
    }
}

/// Returns the folder of the solver that `tests/setup/setup.sh` installs.
#[expect(
    clippy::disallowed_methods,
    reason = "the path of the cache depends on environment variables"
)]
fn solver() -> Option<PathBuf> {
    let set = |name: &str| {
        std::env::var(name)
            .ok()
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")))?;
    let mut versions = std::fs::read_dir(cache.join("tanist/python/lib"))
        .ok()?
        .filter_map(Result::ok);
    versions.find_map(|version| {
        let folder = version.path().join("site-packages/highsbox/highs_dist");
        folder.join("bin/highs").exists().then_some(folder)
    })
}
