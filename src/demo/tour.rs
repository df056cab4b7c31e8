//! `tanist demo` without options: kills one broker, tells the failover on one screen, and leaves
//! the audit log in a file.

use std::fs;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::builder::styling::{AnsiColor, Style as TextStyle};

use super::DemoOutput;
use super::model::DemoModel;
use super::nodes::SimulatedNodes;
use crate::command_language::arguments::read_request;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::command_language::simulate::DemoArguments;
use crate::command_language::terminal::{self, program};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::export::{ExportCheck, read_lines, verify_export};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::RecordIndex;
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::review::Review;
use tanist_model::operator::request::RequestBody;
use tanist_sim::demo::{Demo, DemoView, WritePause};
use tanist_text::render::formatting::{join_and, wrap};
use tanist_text::render::{self, Colour, IncidentStory, Style, count_text};

/// The demo leaves its audit log in this file of the current folder.
const EXPORT_FILE: &str = "tanist-demo.ndjson";

/// Columns for the name of each part of the story.
const LABEL_WIDTH: u16 = 11;

const FAILURE: TextStyle = AnsiColor::Red.on_default().bold();
const RESPONSE: TextStyle = AnsiColor::Cyan.on_default().bold();
const RESULT: TextStyle = AnsiColor::Green.on_default().bold();

/// The demo advances the simulation in steps of this length. The nodes get the new audit records
/// between steps.
const STEP: Duration = Duration::from_millis(100);

/// How long the simulation runs after the broker is killed. In a small cluster, the audit log has
/// the failover and its outage by then.
const RECORDED_WITHIN: Duration = Duration::from_secs(2);

/// Tanist asks the model a few seconds after a failover. After this simulated time without an open
/// question or a recorded review, something is wrong.
const REVIEW_IDLE_MAX: Duration = Duration::from_secs(30);

/// The text that the demo prints instead of a review if no language model is set up.
const WITHOUT_MODEL: &str = "\
No model is set up. It would be asked whether this failover was right and kept your house rules.
To ask one, set OPENAI_API_KEY and add --llm-model NAME. For your own server, add --llm-url URL.";

/// The longest simulated time that the demo waits for a failover or for writes to work again. Kafka
/// alone needs about 9 s, so a longer wait means a bug.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// How many records with `acks=1` each partition gets per second. The demo needs them to let a
/// follower fall far behind, because writes with `acks=all` would wait for the follower.
pub(super) const ACKS_ONE_PER_S: u32 = 500;

/// How long the follower stops fetching before the leader is killed. This is too short for Tanist
/// to take it out of the ISR.
const FALLS_BEHIND_FOR: Duration = Duration::from_secs(2);

/// The demo shows a lagging follower only up to this many partitions. With more, the follower's
/// time to catch up would hide the time of the failover.
const LAGGING_PARTITIONS_MAX: u32 = 12;

/// Returns whether a follower falls behind before the leader is killed.
pub(super) fn shows_lag(show: &DemoArguments) -> bool {
    show.partitions <= LAGGING_PARTITIONS_MAX
}

/// Plays the failover. Fails if Tanist does not handle it, or if the audit log is not valid.
pub(super) async fn play(
    show: &DemoArguments,
    model: Option<&DemoModel>,
    demo: &mut Demo,
    nodes: &mut SimulatedNodes,
    out: &mut DemoOutput<'_>,
) -> anyhow::Result<()> {
    out.write_part("Crash", FAILURE, &crash(show, demo))?;
    nodes.exchange(demo).await?;
    let story = demo
        .view()
        .story
        .context("Tanist has not noticed the dead broker: please report this bug")?;

    out.write_part("Vote", RESPONSE, &vote(&story))?;
    let scores = story.choices.table() + &story.choices.sentences.join("\n");
    out.write_part("Scores", RESPONSE, &scores)?;

    let no_failover = "Tanist has not moved the leaders: please report this bug";
    let plan = story.plan.as_ref().context(no_failover)?;
    out.write_part("Check", RESPONSE, &format!("The guard {}.", plan.guard))?;
    out.write_part(
        "Election",
        RESPONSE,
        &election(&story).context(no_failover)?,
    )?;

    match model {
        Some(model) => {
            let question = format!(
                "{}\nBy default, a failover does not wait for the model. Asking it now ...",
                model.introduction.join("\n")
            );
            out.write_part("LLM review", RESPONSE, &question)?;
            let review = await_review(demo, nodes).await?;
            out.write_part("", RESPONSE, &review_text(&review))?;
        }
        None => out.write_part("LLM review", RESPONSE, WITHOUT_MODEL)?,
    }

    let why = format!("why {} --details", story.report.id);
    let export = export(demo, nodes).await?;
    out.write_part("Audit log", RESPONSE, &save(&export, &why)?)?;
    if show.details {
        for command in [why.as_str(), "audit list", "audit verify"] {
            show_answer(&format!("tanist {command}"), demo, nodes, out).await?;
        }
    }

    out.write_part("Result", RESULT, &result(show, demo)?)?;
    let next = format!("Break it yourself:\n$ {} demo --browser", program());
    out.write_part("Next", RESPONSE, &next)
}

/// Kills the broker, lets Tanist respond, and returns what was done.
fn crash(show: &DemoArguments, demo: &mut Demo) -> String {
    let mut text = String::new();
    if shows_lag(show) {
        demo.execute("fetch-freeze b2");
        demo.advance(FALLS_BEHIND_FOR);
        demo.execute("heal b2");
        text = format!(
            "Follower b2 falls {} behind, but Kafka counts it as in sync.\n",
            render::duration(FALLS_BEHIND_FOR)
        );
    }

    demo.execute("kill b1");
    demo.advance(RECORDED_WITHIN);
    // With thousands of partitions, the failover takes longer, so wait for it. If it never ends,
    // the caller reports that.
    advance_until(demo, |view| {
        let story = view.story.as_ref();
        story.is_some_and(|story| !story.stages.is_empty())
    });
    text + "Leader b1 is killed."
}

fn vote(story: &IncidentStory) -> String {
    let nodes = story
        .votes
        .iter()
        .filter(|vote| vote.reachability == Some(Reachability::Refused))
        .map(|vote| vote.node);
    format!(
        "Nodes {} cannot connect to {}. That is a majority.",
        join_and(nodes),
        story.report.broker
    )
}

fn review_text(review: &Review) -> String {
    let mut lines = render::review_lines(review);

    // The error of a failed review names settings of a node. The demo has options instead, so point
    // to those.
    if review.failure().is_some() {
        lines.push(
            "The demo has no settings file. Check its --llm-* options, OPENAI_API_KEY and \
             OPENAI_BASE_URL.\nAnother server at --llm-url gets a key only from --llm-key-file."
                .to_owned(),
        );
    }
    lines.join("\n")
}

fn election(story: &IncidentStory) -> Option<String> {
    (!story.stages.is_empty()).then(|| {
        format!(
            "The nodes stored the plan through Raft, and {}.",
            render::response_text(&story.report)
        )
    })
}

/// Returns what `tanist audit export` would print.
async fn export(demo: &mut Demo, nodes: &mut SimulatedNodes) -> anyhow::Result<String> {
    let mut text = String::new();
    let mut page = Some(RecordIndex(1));
    while let Some(from) = page {
        let request = RequestBody::AuditExport {
            from,
            with_header: text.is_empty(),
        };
        let OperatorResponse::ExportPage { lines, next, .. } = nodes.ask(request, demo).await?
        else {
            bail!("cannot export the audit log: please report this bug");
        };
        text.extend(lines.into_iter().map(|line| line + "\n"));
        page = next;
    }
    Ok(text)
}

/// Verifies and saves the export, and returns how to read it. In a folder that is not writable, as
/// in a container, the demo goes on without the file.
fn save(export: &str, why: &str) -> anyhow::Result<String> {
    let check = verify_export(read_lines(export.as_bytes()), None)?;
    let ExportCheck::Good { head, .. } = check else {
        bail!("the audit log is not valid ({check}): please report this bug");
    };

    let records = count_text(head.index.0, "record");
    let reading = match fs::write(EXPORT_FILE, export) {
        Ok(()) => format!("Read them:\n$ {} {why} --export {EXPORT_FILE}", program()),
        Err(error) => format!("Cannot write {EXPORT_FILE} ({error}): use another folder."),
    };
    Ok(format!(
        "The hash chain of its {records} is intact. {reading}"
    ))
}

fn result(show: &DemoArguments, demo: &mut Demo) -> anyhow::Result<String> {
    // Wait until writes work again in both clusters. The cluster without Tanist loses records only
    // when Kafka elects a new leader, so its losses are not known earlier.
    let are_writes_back = advance_until(demo, |view| {
        let pauses = view.race.as_ref().map(|race| race.pauses);
        matches!(pauses, Some([WritePause::Over(..), WritePause::Over(..)]))
    });
    ensure!(
        are_writes_back,
        "writes have not come back: please report this bug"
    );
    let cost = demo.view().story.and_then(|story| story.report.cost);
    let mut rows = vec![
        (
            "Simulated cluster",
            ["with Tanist", "Kafka alone"].map(str::to_owned),
        ),
        (
            "writes stopped for",
            [render::outage_text(cost), render::kafka_alone_text(cost)],
        ),
    ];
    let mut sources = "The times are those of `why`.".to_owned();
    if shows_lag(show) {
        sources.push_str(" The simulator has counted the records.");
        rows.push((
            "lost acks=1 records",
            demo.lost_acks_one().map(|lost| lost.to_string()),
        ));
    }

    let mut text = String::new();
    for (name, [with_tanist, kafka_alone]) in rows {
        text.push_str(&format!("{name:<20}{with_tanist:>13}{kafka_alone:>15}\n"));
    }
    Ok(text + &sources + "\nReal clients need longer. `make demo` shows that on real Kafka.")
}

impl DemoOutput<'_> {
    /// Writes one part of the story beside its label. Lines that begin with `$` are commands, and
    /// are never broken.
    fn write_part(&mut self, label: &str, colour: TextStyle, text: &str) -> anyhow::Result<()> {
        let terminal = terminal::stdout_style();
        let colour = match (self.output, terminal.colour) {
            (OutputFormat::Table, Colour::Ansi) => colour,
            _ => TextStyle::new(),
        };
        let beside_label = Style::plain(terminal.width.saturating_sub(LABEL_WIDTH));
        let width = usize::from(LABEL_WIDTH);

        self.write_line("")?;
        let mut margin = format!("{colour}{label:width$}{colour:#}");
        for paragraph in text.lines() {
            let lines = match paragraph.strip_prefix("$ ") {
                Some(command) => command.to_owned(),
                None => wrap(paragraph, beside_label).plain(),
            };
            for line in lines.lines() {
                self.write_line(&format!("{margin}{line}"))?;
                margin = " ".repeat(width);
            }
        }
        Ok(())
    }
}

/// Runs the simulation until the audit log has the model's answer, or the reason why there is none.
async fn await_review(demo: &mut Demo, nodes: &mut SimulatedNodes) -> anyhow::Result<Review> {
    let mut ticks = tokio::time::interval(STEP);
    let mut idle_for = Duration::ZERO;
    while idle_for < REVIEW_IDLE_MAX {
        for record in demo.records_after(RecordIndex(0)) {
            if let Body::Review(review) = &record.body {
                return Ok(Review::clone(review));
            }
        }

        if nodes.awaits_review() {
            // Keep to real time, so that the audit log shows how long the model took.
            ticks.tick().await;
        } else {
            ticks.reset();
            idle_for += STEP;
        }
        demo.advance(STEP);
        nodes.exchange(demo).await?;
    }

    bail!("Tanist has not recorded a review: please report this bug")
}

/// Prints a command and a node's answer to it.
async fn show_answer(
    command: &str,
    demo: &mut Demo,
    nodes: &mut SimulatedNodes,
    out: &mut DemoOutput<'_>,
) -> anyhow::Result<()> {
    let answer = nodes.ask(read_request(command)?, demo).await?;

    out.write_line("")?;
    out.write_line(&format!("$ {command}"))?;
    for line in render::answer(&answer, terminal::stdout_style()).lines() {
        out.write_line(line)?;
    }

    ensure!(
        ExitStatus::of_answer(&answer) == ExitStatus::Yes,
        "`{command}` has failed: please report this bug"
    );
    Ok(())
}

/// Runs until the condition holds. Returns `false` if that takes too long.
fn advance_until(demo: &mut Demo, is_reached: impl Fn(&DemoView) -> bool) -> bool {
    let mut waited = Duration::ZERO;
    while waited < OUTAGE_MAX {
        if is_reached(&demo.view()) {
            return true;
        }
        demo.advance(STEP);
        waited += STEP;
    }

    false
}
