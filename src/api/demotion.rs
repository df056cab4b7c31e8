//! `tanist demote` and `tanist promote`. These commands and `tanist maintenance begin` end when the leaders have moved,
//! so that a script can stop the broker next.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use jiff::civil::Time;
use jiff::tz::TimeZone;

use super::chat::Respondent as _;
use super::cli::OutputFormat;
use super::exit::ExitStatus;
use super::query::{ApiEndpoint, OutputStyle};
use tanist_model::change::{ChangeCommand, ChangeRequest, ChangeStatus, ChangeSummary, ChangeView, ChangeWait};
use tanist_model::demotion::DemotionEnd;
use tanist_model::ids::BrokerId;
use tanist_model::maintenance::MAINTENANCE_MAX;
use tanist_model::operator::view::{Mode, StatusView};
use tanist_model::operator::{OperatorResponse, RequestBody};
use tanist_model::time::truncate_to_ms;
use tanist_text::render;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Two minutes. That is enough for thousands of partitions.
const POLLS_MAX: u32 = 600;

/// Three seconds. The metadata of a node can show the old leaders for a moment after a demotion has ended.
const METADATA_POLLS_MAX: u32 = 15;

#[derive(Debug, Args)]
pub(super) struct DemoteArguments {
    /// The brokers, for example b3
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<BrokerId>,
    /// Give the leadership back after this time, for example 2h, or at this time in UTC, for example 14:30
    #[arg(long, value_name = "TIME", value_parser = time_until)]
    until: Option<Duration>,
}

#[derive(Debug, Args)]
pub(super) struct PromoteArguments {
    /// The brokers, for example b3
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<BrokerId>,
}

impl From<DemoteArguments> for ChangeRequest {
    fn from(DemoteArguments { brokers, until }: DemoteArguments) -> Self {
        let end = until.map_or(DemotionEnd::OnRequest, |lasts| DemotionEnd::After { lasts });
        Self::Demote { brokers: brokers.into_iter().collect(), end }
    }
}

impl From<PromoteArguments> for ChangeRequest {
    fn from(PromoteArguments { brokers }: PromoteArguments) -> Self {
        Self::Promote { brokers: brokers.into_iter().collect() }
    }
}

fn time_until(text: &str) -> Result<Duration, String> {
    let now = jiff::Timestamp::now().to_zoned_datetime(TimeZone::UTC).datetime().time();
    let lasts = humantime::parse_duration(text).ok().or_else(|| until_time_of_day(text, now));
    let lasts = lasts.filter(|lasts| *lasts <= MAINTENANCE_MAX).map(truncate_to_ms);
    lasts.ok_or_else(|| "write a time of up to 30 days such as 2h, or a time in UTC such as 14:30".to_owned())
}

/// Returns how long it is until the clock next shows this time.
fn until_time_of_day(text: &str, now: Time) -> Option<Duration> {
    // Without a colon, 14 could also mean 14 hours.
    let time: Time = text.contains(':').then(|| text.parse().ok())??;
    Some(Duration::from_secs(now.duration_until(time).as_secs().rem_euclid(86_400).unsigned_abs()))
}

/// Waits until a demotion or promotion has ended or waits for something else, and writes how far it is.
pub(super) async fn follow_change(
    node: &mut ApiEndpoint,
    view: &ChangeView,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    await_leaders(node).await?;
    let change = view.summary.id.context("the node has not named the change: see `tanist change list`")?;
    let answer = node.ask(&RequestBody::Change(ChangeCommand::Show { change })).await?;
    let status = style.print(&answer, out)?;
    let is_open = matches!(&answer, OperatorResponse::Change(view) if view.summary.status != ChangeStatus::Done);
    // Scripts must notice that the leaders have not moved.
    Ok(if status == ExitStatus::Yes && is_open { ExitStatus::Held } else { status })
}

/// Waits until the leaders have left brokers whose maintenance has begun, and says whether they have.
pub(super) async fn await_maintenance(
    node: &mut ApiEndpoint,
    brokers: &BTreeSet<BrokerId>,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let is_demotion = |change: &ChangeSummary| match &change.request {
        ChangeRequest::Demote { brokers: demoted, .. } => !demoted.is_disjoint(brokers),
        _ => false,
    };
    // The status has only changes that have not ended.
    let waits = |status: &StatusView| status.changes.iter().any(is_demotion);
    let still_lead = |status: &StatusView| {
        let mut chosen = status.brokers.iter().filter(|broker| brokers.contains(&broker.id));
        status.mode != Mode::Observe && chosen.any(|broker| 0 < broker.partitions_led)
    };
    let mut status = await_leaders(node).await?;
    for _ in 0..METADATA_POLLS_MAX {
        if waits(&status) || !still_lead(&status) {
            break;
        }
        status = await_leaders(node).await?;
    }
    if style.format == OutputFormat::Table {
        for text in brokers.iter().filter_map(|broker| render::demotion_text(&status, *broker)) {
            writeln!(out, "{text}")?;
        }
    }
    // Scripts must notice that the leaders have not moved.
    Ok(if waits(&status) || still_lead(&status) { ExitStatus::Held } else { ExitStatus::Yes })
}

async fn await_leaders(node: &mut ApiEndpoint) -> anyhow::Result<Box<StatusView>> {
    let moves_leaders = |change: &ChangeSummary| {
        // The guard often holds a step back for a moment.
        let goes_on = matches!(change.waits, None | Some(ChangeWait::Held(_)));
        change.request.demotes_or_promotes() && change.status == ChangeStatus::Running && goes_on
    };
    let mut last = None;
    for _ in 0..POLLS_MAX {
        // A node that does not lead learns of the change a moment after the answer.
        tokio::time::sleep(POLL_INTERVAL).await;
        let OperatorResponse::Status(status) = node.ask(&RequestBody::Status).await? else { break };
        if !last.insert(status).changes.iter().any(moves_leaders) {
            break;
        }
    }
    last.context("the node has not said whether the leaders have moved: see `tanist status`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_is_a_span_or_the_next_such_time_of_day() {
        assert_eq!(time_until("2h"), Ok(Duration::from_hours(2)));
        assert!(time_until("31d").is_err() && time_until("14").is_err());
        let until = |text| until_time_of_day(text, jiff::civil::time(14, 0, 0, 0));
        assert_eq!((until("14:30"), until("13:00")), (Some(Duration::from_mins(30)), Some(Duration::from_hours(23))));
    }
}
