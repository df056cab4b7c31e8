//! `tanist demo` without options: kills one broker, shows what `why` and `audit` say about it, and
//! ends.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::DemoOutput;
use super::nodes::SimulatedNodes;
use crate::command_language::arguments::read_request;
use crate::command_language::exit::ExitStatus;
use crate::command_language::simulate::DemoArguments;
use crate::command_language::terminal::{self, program};
use tanist_sim::demo::{Demo, WritePause};
use tanist_text::render;

/// How far the simulation runs before the nodes get its new records.
const STEP: Duration = Duration::from_millis(100);

/// Simulated time in which a failover is recorded and its review has begun.
const RECORDED_WITHIN: Duration = Duration::from_secs(2);

/// Kafka alone needs about 9 s. After this simulated time, something is wrong.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Records per second for each partition. A follower can only fall far behind records with
/// `acks=1`, because all other writes wait for it.
pub(super) const ACKS_ONE_PER_S: u32 = 500;

/// Too short for Tanist to take the follower out of the ISR.
const FALLS_BEHIND_FOR: Duration = Duration::from_secs(2);

/// With more partitions, the follower's time to catch up would hide the time of the failover.
const LAGGING_PARTITIONS_MAX: u32 = 12;

/// Returns whether a follower falls behind before the leader is killed.
pub(super) fn shows_lag(show: &DemoArguments) -> bool {
    show.partitions <= LAGGING_PARTITIONS_MAX
}

/// Plays the failover. Fails if Tanist does not handle it, or if the audit log is not valid.
pub(super) async fn play(
    show: &DemoArguments,
    demo: &mut Demo,
    nodes: &mut SimulatedNodes,
    out: &mut DemoOutput<'_>,
) -> anyhow::Result<()> {
    if shows_lag(show) {
        out.write_line(&format!(
            "Follower b2 copies nothing for {}. It falls behind, but Kafka keeps it in the ISR.",
            render::duration(FALLS_BEHIND_FOR)
        ))?;
        demo.execute("fetch-freeze b2");
        demo.advance(FALLS_BEHIND_FOR);
        demo.execute("heal b2");
    }

    out.write_line(
        "Broker b1 is killed. The nodes run Tanist's real code: they vote, score and elect.",
    )?;
    demo.execute("kill b1");
    demo.advance(RECORDED_WITHIN);
    nodes.exchange(demo).await?;

    if let Some(model) = &show.llm_model {
        out.write_line(&format!(
            "The leaders have moved. Waiting for the review of {model} ..."
        ))?;
        await_review(demo, nodes).await?;
    }

    let story = demo
        .view()
        .story
        .context("Tanist has not noticed the dead broker: please report this bug")?;
    let why = format!("tanist why {} --details", story.report.id);
    for command in [why.as_str(), "tanist audit list", "tanist audit verify"] {
        show_answer(command, demo, nodes, out).await?;
    }

    let [with_tanist, kafka_alone] = write_pauses(demo)
        .context("writes have not come back: please report this bug")?
        .map(render::duration);
    out.write_line("")?;
    out.write_line(&format!(
        "After the crash, writes stopped for {with_tanist} with Tanist, and for {kafka_alone} with \
         Kafka alone."
    ))?;
    out.write_line("Clients can use the new leaders before Tanist has confirmed them.")?;
    out.write_line(
        "These times are simulated. Real brokers and clients need longer: see BENCHMARKS.md.",
    )?;
    out.write_line(&demo.summary())?;

    let program = program();
    out.write_line("")?;
    if show.llm_model.is_none() {
        out.write_line(&format!(
            "Let an LLM review it:  {program} demo --llm-url http://localhost:11434/v1 \
             --llm-model qwen3:8b"
        ))?;
    }
    out.write_line(&format!("Break it in a browser: {program} demo --browser"))?;
    out.write_line("See it on real Kafka:  make demo")
}

/// Runs the simulation in real time while the model thinks, so that the audit log shows how long
/// that took.
async fn await_review(demo: &mut Demo, nodes: &mut SimulatedNodes) -> anyhow::Result<()> {
    let mut ticks = tokio::time::interval(STEP);
    while nodes.awaits_review() {
        ticks.tick().await;
        demo.advance(STEP);
        nodes.exchange(demo).await?;
    }

    demo.advance(RECORDED_WITHIN);
    nodes.exchange(demo).await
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

/// Runs until both clusters accept writes again. Returns for how long they did not, with Tanist and
/// without.
fn write_pauses(demo: &mut Demo) -> Option<[Duration; 2]> {
    let mut waited = Duration::ZERO;
    while waited < OUTAGE_MAX {
        if let [WritePause::Over(with), WritePause::Over(alone)] = demo.view().race?.pauses {
            return Some([with, alone]);
        }
        demo.advance(STEP);
        waited += STEP;
    }

    None
}
