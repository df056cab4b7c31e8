//! `tanist demote` and `tanist promote`. These commands and `tanist maintenance begin` end when the
//! leaders have moved, so that a script can stop the broker next.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use anyhow::Context as _;

use super::client::ApiEndpoint;
use super::wait::status_of_goal;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::{Respondent as _, print};
use tanist_model::answer::change::{ChangeSummary, ChangeView, ChangeWait};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{BrokerId, ChangeId};
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::mode::Mode;
use tanist_text::render;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How many times a command polls the status while leaders move. That makes two minutes, which is
/// enough for thousands of partitions.
const POLLS_MAX: u32 = 600;

/// How many more times a command polls after the leaders seem to have stopped moving. That makes
/// three seconds. A node's metadata can show the old leaders for a moment after a demotion has
/// ended. If Tanist plans a promotion again, that takes a moment too.
const METADATA_POLLS_MAX: u32 = 15;

/// Waits until a demotion or promotion has ended or waits for something else, and writes how far it
/// is.
pub(super) async fn follow_change(
    node: &mut ApiEndpoint,
    view: &ChangeView,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let change = view
        .summary
        .id
        .context("the node has not named the change: see `tanist change list`")?;
    if style.format == OutputFormat::Table && view.summary.status == ChangeStatus::Running {
        writeln!(
            std::io::stderr(),
            "Waiting for {change}. It goes on after Ctrl+C."
        )?;
    }

    let answer = await_result(node, change).await?;
    let status = print(node, &answer, style, out).await?;

    // Scripts must notice if the leaders have not moved.
    Ok(match &answer {
        OperatorResponse::Change(view) => status_of_goal(&view.summary.status),
        _ => status,
    })
}

/// Waits for a change, and returns it. If Tanist plans it again, returns the new one instead.
async fn await_result(
    node: &mut ApiEndpoint,
    mut change: ChangeId,
) -> anyhow::Result<OperatorResponse> {
    let mut polls = 0;
    loop {
        await_leaders(node).await?;
        let answer = node
            .ask(&RequestBody::Change(ChangeCommand::Show { change }))
            .await?;
        let OperatorResponse::Change(view) = &answer else {
            return Ok(answer);
        };

        polls += 1;
        match view.summary.replaced_by {
            Some(new) => change = new,
            None if view.summary.status.is_unfinished() && polls < METADATA_POLLS_MAX => {}
            None => return Ok(answer),
        }
    }
}

/// Waits until the leaders have left brokers whose maintenance has begun, and says whether they
/// have.
pub(super) async fn await_maintenance(
    node: &mut ApiEndpoint,
    brokers: &BTreeSet<BrokerId>,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let is_demotion = |change: &ChangeSummary| change.request.demotes_any(brokers);
    // The status has only changes that have not ended.
    let waits = |status: &StatusView| status.changes.iter().any(is_demotion);
    let still_lead = |status: &StatusView| {
        let mut chosen = status
            .brokers
            .iter()
            .filter(|broker| brokers.contains(&broker.id));
        status.mode != Mode::Observe && chosen.any(|broker| broker.partitions_led > 0)
    };

    let mut status = await_leaders(node).await?;
    for _ in 0..METADATA_POLLS_MAX {
        if waits(&status) || !still_lead(&status) {
            break;
        }
        status = await_leaders(node).await?;
    }

    if style.format == OutputFormat::Table {
        for text in brokers
            .iter()
            .filter_map(|broker| render::demotion_text(&status, *broker))
        {
            writeln!(out, "{}", text.plain())?;
        }
        for change in &status.changes {
            if is_demotion(change) && change.blocking_followers().is_some() {
                writeln!(out, "{}", render::change_line(change).plain())?;
            }
        }
    }

    // Scripts must notice that the leaders have not moved.
    Ok(if waits(&status) || still_lead(&status) {
        ExitStatus::Held
    } else {
        ExitStatus::Yes
    })
}

async fn await_leaders(node: &mut ApiEndpoint) -> anyhow::Result<Box<StatusView>> {
    let moves_leaders = |change: &ChangeSummary| {
        if change.blocking_followers().is_some() {
            return false;
        }

        // Keep waiting if the change is only delayed. The guard, for example, often holds a step
        // back for a moment.
        let goes_on = matches!(
            change.waits,
            None | Some(ChangeWait::Held(_) | ChangeWait::RecentFailure(_) | ChangeWait::Review)
        );
        change.request.demotes_or_promotes() && change.status == ChangeStatus::Running && goes_on
    };
    let mut last = None;

    for _ in 0..POLLS_MAX {
        // Sleep first. A node that is not the trio leader learns of the change only a moment after
        // the request was answered.
        tokio::time::sleep(POLL_INTERVAL).await;
        let OperatorResponse::Status(status) = node.ask(&RequestBody::Status).await? else {
            break;
        };
        if !last.insert(status).changes.iter().any(moves_leaders) {
            break;
        }
    }

    last.context("the node has not said whether the leaders have moved: see `tanist status`")
}
