//! `tanist simulate`: runs a scenario or random faults and reports the result.

mod examples;
mod outage_summary;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::command_language::simulate::{ScenarioOutput, Simulation};
use crate::demo::run_demo;
use tanist_platform::clock;
use tanist_platform::text_file;
use tanist_sim::bug_scan::{
    BugScan, DetectedBug, Reproducer, Scenarios, Uniqueness, parse_page, render_page,
};
use tanist_sim::checks::RATED_CHECKS;
use tanist_sim::injected_bug::InjectedBug;
use tanist_sim::random::{RandomRun, RandomWorld, shrink};
use tanist_sim::scenario::{
    Comparison, RecordedRun, ScenarioResult, replay, replay_measured, text_of,
};

/// A long run reports its progress once per simulated hour.
const SECONDS_PER_HOUR: u64 = 3600;

/// Runs a simulation. Returns [`ExitStatus::No`] if an invariant or an expectation failed.
pub(super) async fn simulate(
    what: Simulation,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    match what {
        Simulation::List => {
            write!(to, "{}", examples::list(output))?;
            Ok(ExitStatus::Yes)
        }
        Simulation::Scenario {
            file,
            output: answers,
        } => scenario(&file, answers, output, to),
        Simulation::Demo(show) => run_demo(show, output, to).await,
        Simulation::InjectedBugs {
            folder,
            seeds,
            span,
            report: page,
        } => {
            let before = page.as_deref().and_then(|page| text_file::read(page).ok());
            let known = before
                .and_then(|page| parse_page(&page))
                .unwrap_or_default();
            let scan = BugScan {
                scenarios: read_scenarios(&folder)?,
                seeds,
                span,
                previous: known,
            };

            run_injected_bugs(&scan, page.as_deref(), output, to)
        }
        Simulation::RandomTimeline(world) => print_random_timeline(&world, output, to),
        Simulation::Random { world, seeds, save } => {
            run_random(&world, seeds, save.as_deref(), output, to)
        }
    }
}

fn scenario(
    file: &Path,
    answers: ScenarioOutput,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    let text = match examples::text_of(file) {
        Some(text) if !file.is_file() && answers != ScenarioOutput::RewriteFile => text.to_owned(),
        _ => text_file::read(file).with_context(|| {
            format!(
                "cannot read {}: name a file, or a scenario that `tanist simulate` lists",
                file.display()
            )
        })?,
    };
    let began = clock::now();
    let (played, course) = match answers {
        ScenarioOutput::WithSummary => replay_measured(&text),
        ScenarioOutput::TimelineOnly | ScenarioOutput::RewriteFile => {
            replay(&text).map(|played| (played, None))
        }
    }
    .map_err(|error| CommandError {
        status: ExitStatus::Usage,
        message: format!("{}: {error}", file.display()),
    })?;

    let took = clock::now().saturating_duration_since(began);
    match (answers, output) {
        (ScenarioOutput::WithSummary | ScenarioOutput::TimelineOnly, OutputFormat::Table) => {
            if let Some(compared) = course.and_then(RecordedRun::compare) {
                writeln!(to, "{}", outage_summary::text(&compared))?;
            }
            write!(to, "{}", played.exact_text)?;
        }
        (ScenarioOutput::WithSummary | ScenarioOutput::TimelineOnly, OutputFormat::Json) => {
            scenario_json(
                file,
                &played,
                took,
                course.and_then(RecordedRun::compare),
                to,
            )?;
        }
        (ScenarioOutput::RewriteFile, OutputFormat::Table | OutputFormat::Json) => {
            text_file::check_letters(&text)
                .and_then(|()| std::fs::write(file, &played.text))
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
    }

    for failure in &played.failures {
        writeln!(std::io::stderr(), "{}: {failure}", file.display())?;
    }

    // A file may hold the exact output, such as that of `--timeline`, instead of the usual masked
    // one. That does not count as a difference.
    let other = if answers == ScenarioOutput::RewriteFile || text == played.exact_text {
        None
    } else {
        first_difference(&text, &played.text)
    };
    if let Some((line, now)) = other {
        writeln!(
            std::io::stderr(),
            "{}: the output differs from line {line} on, which is now {now:?}. To accept it, add \
             --rewrite",
            file.display()
        )?;
    }

    Ok(if played.failures.is_empty() && other.is_none() {
        ExitStatus::Yes
    } else {
        ExitStatus::No
    })
}

/// Returns the first line that differs from the recorded output, or `None` if the file has no
/// output yet.
fn first_difference<'a>(text: &str, played: &'a str) -> Option<(usize, &'a str)> {
    if !text.lines().any(|line| line == "----") {
        return None;
    }

    let end = text.lines().map(Some).chain(std::iter::repeat(None));
    let differs = |((_, now), recorded): &((usize, &str), Option<&str>)| Some(*now) != *recorded;
    let first = (1..)
        .zip(played.lines())
        .zip(end)
        .find(differs)
        .map(|((line, now), _)| (line, now));
    first.or_else(|| {
        (text.lines().count() != played.lines().count()).then(|| (played.lines().count() + 1, ""))
    })
}

fn scenario_json(
    file: &Path,
    played: &ScenarioResult,
    took: Duration,
    compared: Option<Comparison>,
    to: &mut dyn Write,
) -> anyhow::Result<()> {
    let value = serde_json::json!({
        "version": 1,
        "kind": "scenario",
        "file": file.display().to_string(),
        "simulated_s": played.span.as_secs(),
        "node_steps": played.statistics.node_steps,
        "node_steps_per_s": per_second(played.statistics.node_steps, took),
        "times_real_time": per_second(played.span.as_secs(), took),
        "trace": played.trace.to_string(),
        "failures": played.failures,
        "violation": played.violation.as_ref().map(ToString::to_string),
        "summary": compared.as_ref().map(outage_summary::json),
    });

    writeln!(to, "{value}")?;
    Ok(())
}

/// Runs every injected bug. Returns [`ExitStatus::No`] if the checks miss one.
fn run_injected_bugs(
    scan: &BugScan,
    file: Option<&Path>,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    let mut rows = Vec::new();
    let mut missed = 0_u32;
    for bug in InjectedBug::ALL {
        let row = scan.detect(*bug);
        match output {
            OutputFormat::Table => writeln!(to, "{bug}: {}", detection_text(row.as_ref()))?,
            OutputFormat::Json => {
                let value = serde_json::json!({
                    "version": 1,
                    "kind": "injected_bug",
                    "injected_bug": bug.name(),
                    "found_by": row.as_ref().map(|row| row.invariant.clone()),
                    "in": row.as_ref().map(|row| witness_text(&row.reproducer)),
                    "alone": row.as_ref().map(|row| row.uniqueness == Uniqueness::Unique),
                    "first_seed": row
                        .as_ref()
                        .and_then(|row| row.first_random_seed.as_ref())
                        .map(|(seed, _)| *seed),
                });
                writeln!(to, "{value}")?;
            }
        }

        missed = missed.saturating_add(u32::from(row.is_none()));
        rows.extend(row);
    }

    if let Some(file) = file {
        std::fs::write(file, render_page(&rows))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }

    Ok(if missed == 0 {
        ExitStatus::Yes
    } else {
        ExitStatus::No
    })
}

fn detection_text(row: Option<&DetectedBug>) -> String {
    let Some(row) = row else {
        return "NOT FOUND by any check".to_owned();
    };

    let alone = if row.uniqueness == Uniqueness::Unique {
        ", and it is the only check that can"
    } else {
        ""
    };
    let random = row.first_random_seed.as_ref().map_or_else(
        || "no random run shows it".to_owned(),
        |(seed, invariant)| {
            format!("the first random run that shows it has seed {seed} ({invariant})")
        },
    );

    format!(
        "check {} finds it in {}{alone}; {random}",
        row.invariant,
        witness_text(&row.reproducer)
    )
}

fn witness_text(witness: &Reproducer) -> String {
    match witness {
        Reproducer::Scenario(name) => name.clone(),
        Reproducer::Seed(seed) => format!("seed {seed}"),
    }
}

/// Reads all scenarios in a folder and its subfolders.
fn read_scenarios(folder: &Path) -> anyhow::Result<Scenarios> {
    let mut found = Scenarios::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(next) = folders.pop() {
        for entry in
            std::fs::read_dir(&next).with_context(|| format!("cannot read {}", next.display()))?
        {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "scn") {
                let text = text_file::read(&path)
                    .with_context(|| format!("cannot read {}", path.display()))?;
                let name = path
                    .strip_prefix(folder)
                    .unwrap_or(&path)
                    .to_string_lossy()
                    .into_owned();
                found.insert(name, text);
            }
        }
    }

    anyhow::ensure!(
        !found.is_empty(),
        "{} contains no scenarios (*.scn)",
        folder.display()
    );
    Ok(found)
}

fn print_random_timeline(
    plan: &RandomWorld,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    if output == OutputFormat::Json {
        let what =
            "--timeline prints a scenario, not JSON: remove --timeline or `-o json`".to_owned();
        return Err(CommandError {
            status: ExitStatus::Usage,
            message: what,
        }
        .into());
    }

    let played = replay(&plan.full_scenario())?;
    write!(to, "{}", played.exact_text)?;
    Ok(if played.failures.is_empty() {
        ExitStatus::Yes
    } else {
        ExitStatus::No
    })
}

fn run_random(
    plan: &RandomWorld,
    seeds: u64,
    save: Option<&Path>,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    for seed in (0..seeds).map(|more| plan.seed.wrapping_add(more)) {
        let plan = RandomWorld {
            seed,
            ..plan.clone()
        };
        let episodes = plan.episodes();
        let began = clock::now();
        let took = || clock::now().saturating_duration_since(began);
        let mut hours = 0;
        let ran = plan.play_with_progress(&episodes, &mut |now| {
            let passed = now.as_secs() / SECONDS_PER_HOUR;
            if hours < passed && now < plan.span {
                hours = passed;
                let [whole, took] = [plan.span, Duration::from_secs(took().as_secs())]
                    .map(humantime::format_duration);
                // Progress is not important enough to stop the run if standard error is closed.
                let _ = writeln!(
                    std::io::stderr(),
                    "seed {seed}: {passed}h of {whole} simulated in {took}"
                );
            }
        });

        let took = took();
        match output {
            OutputFormat::Table => {
                match &ran.violation {
                    None => writeln!(to, "seed {seed}: passed")?,
                    Some(violation) => writeln!(to, "seed {seed} FAILED: {violation}")?,
                }
                table(&ran, took, to)?;
            }
            OutputFormat::Json => json(seed, &ran, took, to)?,
        }

        if let Some(violation) = ran.violation {
            // The search for the shortest schedule takes minutes, and JSON does not show it.
            if output == OutputFormat::Json && save.is_none() {
                return Ok(ExitStatus::No);
            }

            if output == OutputFormat::Table {
                // Shortening the schedule can take long. Show the failure before it.
                writeln!(
                    to,
                    "Looking for the shortest schedule that shows this failure."
                )?;
                to.flush()?;
            }

            let shrunk = shrink(&plan, episodes, violation);
            let text = plan.failing_scenario(&shrunk.episodes, &shrunk.violation);
            let recorded =
                replay(&text).map_or_else(|_| text_of("unreadable", &[]), |played| played.text);
            match save {
                Some(file) => {
                    std::fs::write(file, recorded)
                        .with_context(|| format!("cannot write {}", file.display()))?;
                }
                None => write!(to, "\n{recorded}\n")?,
            }

            if output == OutputFormat::Table {
                let left = shrunk.episodes.len();
                let runs = shrunk.runs;
                writeln!(
                    to,
                    "seed {seed} FAILED: {} ({left} faults are enough, found in {runs} runs)",
                    shrunk.violation
                )?;
            }

            return Ok(ExitStatus::No);
        }
    }

    Ok(ExitStatus::Yes)
}

fn table(ran: &RandomRun, took: Duration, to: &mut dyn Write) -> anyhow::Result<()> {
    let list = |sums: &BTreeMap<String, u64>| {
        sums.iter()
            .map(|(what, count)| format!("{what} {count}"))
            .collect::<Vec<_>>()
            .join(", ")
    };
    writeln!(to, "injected faults: {}", list(&ran.faults))?;
    writeln!(to, "audit records: {}", list(&ran.records))?;
    let found = detection_counts(ran)
        .map(|(what, count)| format!("{what} {count}"))
        .join(", ");
    writeln!(to, "detected faults: {found}")?;
    writeln!(
        to,
        "failovers that cost replicas in a race: {}",
        ran.statistics.unavoidable_losses
    )?;

    writeln!(
        to,
        "needless elections: {}",
        ran.detection.needless_elections
    )?;
    for failure in ran.rated_failures.values() {
        writeln!(to, "counts as a rate: {failure}")?;
    }

    let steps = ran.statistics.node_steps;
    writeln!(
        to,
        "{} simulated seconds with {steps} steps in {:.1?} ({} steps per second, {} times real \
         time)",
        ran.span.as_secs(),
        took,
        per_second(steps, took),
        per_second(ran.span.as_secs(), took)
    )?;

    writeln!(to, "trace {}", ran.trace)?;
    Ok(())
}

/// Counts faults that Tanist detected in time, late or not at all, and findings about healthy
/// brokers.
fn detection_counts(ran: &RandomRun) -> [(&'static str, u64); 4] {
    let found = ran.detection;
    [
        ("right", found.in_time),
        ("late", found.late),
        ("missed", found.missed),
        ("wrong", found.false_alarms),
    ]
}

fn json(seed: u64, ran: &RandomRun, took: Duration, to: &mut dyn Write) -> anyhow::Result<()> {
    let rated_checks = BTreeMap::from(RATED_CHECKS.map(|number| {
        let first_failure = ran.rated_failures.get(number);
        (number, first_failure.map(ToString::to_string))
    }));
    let value = serde_json::json!({
        "version": 1,
        "kind": "simulation",
        "seed": seed,
        "simulated_s": ran.span.as_secs(),
        "node_steps": ran.statistics.node_steps,
        "node_steps_per_s": per_second(ran.statistics.node_steps, took),
        "times_real_time": per_second(ran.span.as_secs(), took),
        "trace": ran.trace.to_string(),
        "faults": ran.faults,
        "records": ran.records,
        "found": detection_counts(ran).into_iter().collect::<BTreeMap<_, _>>(),
        "needless_elections": ran.detection.needless_elections,
        "refused_partition_s": ran.outages.map(|all| all.acks_all_unavailable.total.as_secs()),
        "lost_acks_one_records": ran.outages.map(|all| all.lost_acks_one_records),
        "rated_checks": rated_checks,
        "unavoidable_losses": ran.statistics.unavoidable_losses,
        "probes": ran.check_counts,
        "violation": ran.violation.as_ref().map(ToString::to_string),
    });

    writeln!(to, "{value}")?;
    Ok(())
}

/// Returns the rate per second, rounded down.
fn per_second(count: u64, took: Duration) -> u64 {
    let micros = took.as_micros().max(1);
    u64::try_from(u128::from(count).saturating_mul(1_000_000) / micros).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::first_difference;

    #[test]
    fn first_different_line_is_found() {
        let played = "run 1s\n----\n one\n";
        assert_eq!(first_difference("run 1s\n", played), None);
        assert_eq!(first_difference(played, played), None);
        assert_eq!(
            first_difference("run 1s\n----\n two\n", played),
            Some((3, " one"))
        );
        assert_eq!(
            first_difference("run 1s\n----\n", played),
            Some((3, " one"))
        );

        assert_eq!(
            first_difference("run 1s\n----\n one\n two\n", played),
            Some((4, ""))
        );
    }
}
