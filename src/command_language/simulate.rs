//! The arguments of `tanist demo` and `tanist simulate`: a scenario file, or a cluster with random
//! faults.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use tanist_sim::injected_bug::InjectedBug;
use tanist_sim::random::RandomWorld;

/// The longest time for which random faults are injected. A failed run is saved as a scenario,
/// which may last 1000 days. This limit leaves time before and after the faults.
const SIMULATED_HOURS_MAX: u64 = 23_990;

/// The heading of the options that only `--help` shows.
const DEVELOPERS: &str = "Options for developers of Tanist";

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct DemoArguments {
    /// Also print the whole record of the failover, and the audit log
    #[arg(long, conflicts_with_all = ["browser", "port"])]
    pub details: bool,
    /// Break the cluster yourself, in a browser or by typing commands
    #[arg(long)]
    pub browser: bool,
    /// Serve the page on this port of localhost, and the nodes on the next three (implies
    /// --browser) [default: free ports]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65532))]
    pub port: Option<u16>,
    /// Seed of the random numbers; the same seed gives the same simulation
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Speed in the browser as a multiple of real time, if the machine is fast enough
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub speed: u32,
    /// Simulate this many partitions
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(4..=2000))]
    pub partitions: u32,
    /// Use this language model for reviews and the chat; needs `OPENAI_API_KEY` or an address
    #[arg(long, value_name = "NAME")]
    pub llm_model: Option<String>,
    /// Ask the model at this address, for example `http://localhost:11434/v1` (Ollama) [default:
    /// `OPENAI_BASE_URL`, or OpenAI]
    #[arg(long, value_name = "URL", requires = "llm_model")]
    pub llm_url: Option<String>,
    /// Read the API key for --llm-url from this file; only the default address gets
    /// `OPENAI_API_KEY`
    #[arg(long, value_name = "FILE", requires = "llm_url")]
    pub llm_key_file: Option<PathBuf>,
}

/// The options of `tanist simulate`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct SimulateArguments {
    /// Run this built-in scenario or file [default: list the built-in ones]
    #[arg(
        value_name = "SCENARIO",
        conflicts_with_all = ["random", "injected_bugs"]
    )]
    file: Option<PathBuf>,
    /// Write the output into the scenario file, below its commands
    #[arg(long, requires = "file", conflicts_with_all = ["random", "injected_bugs"])]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    rewrite: bool,
    /// Leave out the outage summary, which needs a second run without Tanist
    #[arg(long, requires = "file", conflicts_with_all = ["rewrite", "random", "injected_bugs"])]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    no_summary: bool,
    /// Inject random faults into a random cluster instead of running a scenario file
    #[arg(long)]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    random: bool,
    /// Seed of the first random run; the same seed gives the same run
    #[arg(
        long,
        default_value_t = 1,
        requires = "random",
        conflicts_with = "file"
    )]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    seed: u64,
    /// Number of random runs; stops at the first failure
    #[arg(
        long,
        default_value_t = 1,
        conflicts_with = "file",
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    seeds: u64,
    /// Inject faults for this many simulated minutes
    #[arg(
        long,
        default_value_t = 10,
        conflicts_with_all = ["hours", "file"],
        value_parser = clap::value_parser!(u64).range(..=SIMULATED_HOURS_MAX * 60)
    )]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    minutes: u64,
    /// Inject faults for this many simulated hours
    #[arg(
        long,
        requires = "random",
        conflicts_with = "file",
        value_parser = clap::value_parser!(u64).range(..=SIMULATED_HOURS_MAX)
    )]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    hours: Option<u64>,
    /// Add this deliberate bug to Tanist, to see whether the checks find it
    #[arg(
        long,
        default_value = "none",
        requires = "random",
        conflicts_with = "file",
        value_parser = parse_injected_bug
    )]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    injected_bug: InjectedBug,
    /// Report which check finds which deliberate bug, in the scenarios of this folder and in random
    /// runs
    #[arg(long, value_name = "FOLDER", conflicts_with = "random")]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    injected_bugs: Option<PathBuf>,
    /// Write this report to a file
    #[arg(long, value_name = "FILE", requires = "injected_bugs")]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    report: Option<PathBuf>,
    /// If a run fails, write its shortest form to this scenario file
    #[arg(long, requires = "random", value_name = "FILE")]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    save: Option<PathBuf>,
    /// Print the whole random run as a scenario
    #[arg(long, requires = "random", conflicts_with_all = ["seeds", "save"])]
    #[arg(hide_short_help = true, help_heading = DEVELOPERS)]
    timeline: bool,
}

/// The simulation that the arguments of `tanist demo` or `tanist simulate` ask for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Simulation {
    /// List the built-in scenarios.
    List,
    /// Run a scenario. `file` can be the name of a built-in one.
    Scenario {
        file: PathBuf,
        output: ScenarioOutput,
    },
    /// Let a person break the cluster in real time.
    Demo(DemoArguments),
    /// Run every injected bug until a check finds it: in the scenarios of `folder`, and in `seeds`
    /// random runs.
    InjectedBugs {
        folder: PathBuf,
        seeds: u64,
        span: Duration,
        report: Option<PathBuf>,
    },
    /// Print one complete random run.
    RandomTimeline(RandomWorld),
    /// Inject random faults, beginning with the seed of `world`. `save` is the scenario file for a
    /// failed run.
    Random {
        world: RandomWorld,
        seeds: u64,
        save: Option<PathBuf>,
    },
}

/// What to do with the output of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScenarioOutput {
    /// Print the output, and compare the outages with those of a run without Tanist.
    WithSummary,
    /// Only print the output.
    TimelineOnly,
    /// Write the output into the scenario file.
    RewriteFile,
}

impl SimulateArguments {
    /// Returns the simulation that the arguments ask for.
    pub fn into_simulation(self) -> Simulation {
        if let Some(file) = self.file {
            let output = match (self.rewrite, self.no_summary) {
                (true, _) => ScenarioOutput::RewriteFile,
                (false, true) => ScenarioOutput::TimelineOnly,
                (false, false) => ScenarioOutput::WithSummary,
            };
            return Simulation::Scenario { file, output };
        }

        let minutes = self
            .hours
            .map_or(self.minutes, |hours| hours.saturating_mul(60));
        let span = Duration::from_secs(minutes.saturating_mul(60));
        if let Some(folder) = self.injected_bugs {
            return Simulation::InjectedBugs {
                folder,
                seeds: self.seeds,
                span,
                report: self.report,
            };
        }

        if !self.random {
            return Simulation::List;
        }

        let world = RandomWorld {
            seed: self.seed,
            span,
            bug: self.injected_bug,
        };
        if self.timeline {
            return Simulation::RandomTimeline(world);
        }

        Simulation::Random {
            world,
            seeds: self.seeds,
            save: self.save,
        }
    }
}

fn parse_injected_bug(text: &str) -> Result<InjectedBug, String> {
    if text == "none" {
        Ok(InjectedBug::None)
    } else {
        text.parse().map_err(|error| format!("{error}"))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::SimulateArguments;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        arguments: SimulateArguments,
    }

    fn error(words: &str) -> String {
        let line = Line::try_parse_from(words.split(' '));
        line.map(|line| format!("{line:?}"))
            .expect_err("it is refused")
            .to_string()
    }

    #[test]
    fn options_of_random_runs_are_refused_with_a_scenario_file() {
        for option in [
            "--seed 3",
            "--seeds 3",
            "--hours 1",
            "--minutes 3",
            "--injected-bug single-node-raft",
        ] {
            let said = error(&format!("simulate {option} x.scn"));
            assert!(said.contains("cannot be used with"), "{option}: {said}");
        }

        Line::try_parse_from([
            "simulate",
            "--random",
            "--seed",
            "3",
            "--injected-bug",
            "single-node-raft",
        ])
        .expect("a random world");

        Line::try_parse_from(["simulate", "x.scn"]).expect("a scenario");
        Line::try_parse_from(["simulate", "x.scn", "--no-summary"]).expect("its timeline alone");
        assert!(error("simulate x.scn --rewrite --no-summary").contains("cannot be used with"));
    }

    #[test]
    fn random_run_of_more_than_1000_days_is_refused() {
        for longest in ["--hours 23990", "--minutes 1439400"] {
            let words = format!("simulate --random {longest}");
            Line::try_parse_from(words.split(' ')).expect("a long world");
            let said = error(&format!("{words}0"));
            assert!(said.contains("is not in"), "{longest}: {said}");
        }
    }
}
