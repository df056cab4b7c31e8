//! `--wait`: asks again until the answer is final or the time is over, so that a script can go on.

use std::io::Write;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::client::{ApiEndpoint, is_unavailable};
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::{Respondent as _, print};
use tanist_model::answer::change::ChangeSummary;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::request::RequestBody;
use tanist_text::render;

/// How often a command that waits for a change asks about it.
const CHANGE_INTERVAL: Duration = Duration::from_millis(500);

/// How often a waiting command says what it waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// How long a change that has ended without its goal is still watched. Tanist may replace it with a
/// new plan, or the node's metadata may not yet show its last step.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// Paces the questions of a command that waits, and writes its progress.
pub(super) struct Wait {
    ticks: Interval,
    began_at: Instant,
    limit: Duration,
    waited: Duration,
    progress_due: Duration,
    format: OutputFormat,
}

impl Wait {
    pub(super) async fn begin(limit: Duration, interval: Duration, format: OutputFormat) -> Self {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            began_at: ticks.tick().await,
            ticks,
            limit,
            waited: Duration::ZERO,
            progress_due: Duration::ZERO,
            format,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.limit <= self.waited
    }

    /// Waits until the next question is due. From time to time, writes `progress` first, but not to
    /// JSON output.
    pub(super) async fn pause(
        &mut self,
        progress: &str,
        out: &mut impl Write,
    ) -> std::io::Result<()> {
        if self.format == OutputFormat::Table && self.progress_due <= self.waited {
            self.progress_due = self.waited.saturating_add(PROGRESS_INTERVAL);
            let left = render::duration(self.limit.saturating_sub(self.waited));
            write!(out, "{progress}waiting for up to {left} more\n\n")?;
            out.flush()?;
        }

        self.waited = self.ticks.tick().await.duration_since(self.began_at);
        Ok(())
    }
}

/// Waits until the goal of a change holds, the change has ended otherwise, or the time is over. It
/// follows the change through approvals, pauses and new plans, and through a restart of the node.
pub(super) async fn await_change(
    node: &mut ApiEndpoint,
    mut id: ChangeId,
    limit: Duration,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut wait = Wait::begin(limit, CHANGE_INTERVAL, style.format).await;
    let mut ended_at = None;
    let mut lost;
    loop {
        // The list lacks the plans, which can have megabytes.
        let answer = node.ask(&RequestBody::Change(ChangeCommand::List)).await;
        let change = match &answer {
            Ok(OperatorResponse::Changes(all)) => all.iter().find(|change| change.id == Some(id)),
            _ if is_unavailable(&answer) => None,
            _ => return style.print(&answer?, out),
        };

        lost = None;
        let progress = match change {
            // A node that is not the trio leader learns of a new change a moment later.
            None => format!("{id}: no answer yet\n"),
            Some(change) if let Some(new) = change.replaced_by => {
                id = new;
                ended_at = None;
                continue;
            }
            Some(change) => {
                lost = lost_goal(node, id, change).await?;
                let may_settle = (lost.is_some() || may_be_replaced(&change.status))
                    && wait.waited < *ended_at.get_or_insert(wait.waited) + SETTLES_WITHIN;
                if change.status.is_final() && !may_settle {
                    break;
                }
                format!("{}\n", render::change_line(change).plain())
            }
        };
        if wait.is_over() {
            break;
        }
        wait.pause(&progress, out).await?;
    }

    let answer = node
        .ask(&RequestBody::Change(ChangeCommand::Show { change: id }))
        .await?;
    let status = print(node, &answer, style, out).await?;
    if let Some(why) = lost {
        write!(std::io::stderr(), "{why}")?;
        return Ok(ExitStatus::No);
    }

    Ok(match &answer {
        OperatorResponse::Change(view) => status_of_goal(&view.summary.status),
        _ => status,
    })
}

/// Returns the exit status that says whether a change with this status has reached its goal.
pub(super) fn status_of_goal(status: &ChangeStatus) -> ExitStatus {
    if *status == ChangeStatus::Done || status.is_fulfilled() {
        ExitStatus::Yes
    } else if status.is_final() {
        ExitStatus::No
    } else {
        ExitStatus::Held
    }
}

fn may_be_replaced(status: &ChangeStatus) -> bool {
    matches!(
        status,
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::ClusterChanged | ChangeRefusal::Unfinished(_)
        }
    )
}

/// Says why the goal of a change that is done does not hold now, if that is so. Kafka can have given
/// a drained broker the replicas of a new topic, and a demotion ends with its failback.
async fn lost_goal(
    node: &mut ApiEndpoint,
    id: ChangeId,
    change: &ChangeSummary,
) -> anyhow::Result<Option<String>> {
    if change.status != ChangeStatus::Done {
        return Ok(None);
    }
    let OperatorResponse::Status(status) = node.ask(&RequestBody::Status).await? else {
        return Ok(Some(format!("{id} is done, but the node has no status\n")));
    };

    Ok(match &change.request {
        ChangeRequest::Drain { broker } => {
            let mut brokers = status.brokers.iter();
            let has_replicas = brokers.any(|own| own.id == *broker && own.replicas > 0);
            (has_replicas || status.brokers.is_empty()).then(|| {
                format!(
                    "{id} is done, but {broker} has replicas. To move them: tanist change drain \
                     {broker}\n"
                )
            })
        }
        ChangeRequest::Demote { brokers, .. } => {
            let promoted = brokers
                .iter()
                .find(|own| !status.demotions.contains_key(own));
            promoted.map(|broker| {
                format!(
                    "{id} is done, but {broker} has been failed back. To repeat it: tanist \
                     failover {broker}\n"
                )
            })
        }
        _ => None,
    })
}
