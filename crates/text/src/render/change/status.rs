//! Requested changes for people: how far they are, and which command is next.

use std::time::Duration;

use tanist_model::answer::change::{
    ChangeProgress, ChangeSummary, ChangeView, ChangeWait, WAIT_AFTER_FAILURE,
};
use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::{ChangeRefusal, Remainder};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::review::HoldReason;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::query::PartitionProblem;

use super::effect::{effect_table, worse_text};
use super::plan::{difference, plan_text, refusal_text};
use super::recovery::after_other_replica;
use super::requests::request_text;
use crate::render::failover::review::{hold_reason, review_lines};
use crate::render::formatting::{
    TopicNames, bytes_text, count_text, duration_text, escape, join_and, quoted, reason_suffix,
    table, table_text, utc_minute_text, wrap,
};
use crate::render::{Style, sentences};
use crate::{Text, actions, text};

/// A list shows this many changes.
const LISTED_MAX: usize = 30;

/// What to do about a demotion that has stopped because its brokers keep getting leadership.
pub(crate) const MOVED_BACK: &str = "Another tool has moved the leadership back twice. Stop that \
    tool, then request the failover again";

/// Returns one line for each change.
pub(crate) fn changes(summaries: &[ChangeSummary], style: Style) -> Text {
    if summaries.is_empty() {
        return "no changes: see `tanist change --help`\n".into();
    }

    let mut table = table(
        style,
        &["change", "requested (UTC)", "by", "request", "status"],
    );
    for summary in summaries.iter().take(LISTED_MAX) {
        table.add_row([
            name(summary.id),
            utc_minute_text(summary.requested_wall_ms),
            requester(summary),
            request_text(&summary.request),
            change_status(summary).plain(),
        ]);
    }

    let older = match summaries.len().saturating_sub(LISTED_MAX) {
        0 => String::new(),
        older => format!(
            "and {} (all of them: -o json)\n",
            count_text(older, "older change")
        ),
    };
    text!(
        "{}{older}\nDetails of a change: {}\n",
        table_text(&table),
        actions::command("tanist change show CHANGE")
    )
}

/// Names who has requested a change.
pub fn requester(summary: &ChangeSummary) -> String {
    let by = escape(summary.by.name());
    if summary.by_assistant {
        format!("an assistant for {by}")
    } else {
        by
    }
}

/// Returns the plan of a change, how far it is, and what to do next.
pub(crate) fn change(view: &ChangeView, style: Style) -> Text {
    let mut lines: Vec<Text> = Vec::new();
    if view.plan.is_about_person() && view.summary.id.is_some() {
        return wrap(
            &text!(
                "{}: {}",
                change_line(&view.summary),
                request_text(&view.summary.request)
            ),
            style,
        );
    }

    match view.summary.id {
        Some(id) => lines.push(text!(
            "{id}, requested by {}, {}",
            requester(&view.summary),
            change_status(&view.summary)
        )),
        None => lines.push("This is only a preview. Nothing was recorded.".into()),
    }

    if view.summary.id.is_none() && view.summary.waits == Some(ChangeWait::ObserveOnly) {
        lines.push(sentences::observe_only());
    }
    if let Some((old, _)) = &view.replaces {
        lines.push(replacement_text(*old, &view.plan, view.summary.approvals_needed).into());
    }
    lines.extend(overlap_text(view));

    if let Some(effect) = view
        .effect
        .as_ref()
        .filter(|effect| !effect.worse.is_empty())
    {
        lines.push(text!("It has made things worse: {}.", worse_text(effect)));
    }

    lines.extend(
        view.summary
            .reason
            .iter()
            .map(|reason| text!("Reason: {}", quoted(reason.text()))),
    );
    lines.extend(
        view.review
            .iter()
            .flat_map(|review| review_lines(review))
            .map(Text::from),
    );

    if view.summary.id.is_none()
        && view
            .review
            .as_ref()
            .is_some_and(|review| review.outcome().holds())
    {
        lines.push("So the change would wait for a person.".into());
    }

    let names = ClusterMetadata {
        topics: view.topics.clone(),
        ..ClusterMetadata::default()
    };
    let mut text: Text = lines.iter().map(|line| wrap(line, style)).collect();
    if let Some((_, old)) = &view.replaces {
        text.push(&difference(old, &view.plan, &names, style));
    }

    text.push("\n");
    text.push(&plan_text(&view.plan, view.summary.id, &names, style));
    match &view.effect {
        Some(effect) => text.push(&format!(
            "\n{}",
            effect_table(&view.plan.preview, effect, style)
        )),
        None if view.plan.request.demotes_or_promotes() || view.plan.request.is_recovery() => {}
        None if view.summary.status == ChangeStatus::Done
            && view.plan.tanist_setting().is_none() =>
        {
            let line = "Tanist measures the effect some minutes after the end, if nothing else \
                happens meanwhile.";
            text.push(&text!("\n{}", wrap(line, style)));
        }
        None => {}
    }

    let next = view
        .summary
        .id
        .map(|id| next_commands(id, view))
        .unwrap_or_default();
    if !next.is_empty() {
        text.push("\n");
        text.extend(next.iter().map(|line| wrap(line, style)));
    }

    text
}

/// Says that a change replaces `old`, whose plan was out of date. The approval of `old` can carry
/// over only to a change that adds partitions.
pub(crate) fn replacement_text(old: ChangeId, plan: &ChangePlan, approvals_needed: u8) -> String {
    let kept = if approvals_needed == 0 && plan.partition_total().is_some() {
        ", and keeps its approval"
    } else {
        ""
    };
    format!("It replaces {old}, whose plan was out of date{kept}.")
}

/// Says which other open changes concern a topic of this one.
pub(crate) fn overlap_text(view: &ChangeView) -> Option<Text> {
    if view.overlaps.is_empty() {
        return None;
    }
    Some(text!(
        "Also open for the same topic: {}.",
        join_and(&view.overlaps)
    ))
}

/// Says how far a change is, and how to see more.
pub(crate) fn open_change(summary: &ChangeSummary) -> Text {
    let details = summary
        .id
        .map(|id| text!(" Details: {}", actions::show_change(id)))
        .unwrap_or_default();
    text!(
        "{}: {}{}",
        change_line(summary),
        request_text(&summary.request),
        details
    )
}

/// Returns how far a change is, in one line.
pub fn change_line(summary: &ChangeSummary) -> Text {
    text!("{} {}", name(summary.id), change_status(summary))
}

fn name(id: Option<ChangeId>) -> String {
    id.map_or_else(|| "preview".to_owned(), |id| id.to_string())
}

/// Says how far a change is: "is running; 3 of 12 partitions are reassigned".
pub fn change_status(change: &ChangeSummary) -> Text {
    text!(
        "{}{}",
        progress(change),
        sentences::deleted_suffix(change.deleted_records)
    )
}

fn progress(change: &ChangeSummary) -> Text {
    let reassigned = change.reassigning.map(|(left, total)| {
        format!(
            "; {} of {total} partitions are reassigned",
            total - left.min(total)
        )
    });
    let reassigned = reassigned.unwrap_or_default();
    let so_far = change
        .progress
        .map(|progress| how_far(progress, &reassigned))
        .unwrap_or_default();
    let still_reassigning: Text = match &change.waits {
        None => "".into(),
        Some(ChangeWait::ObserveOnly) => {
            ", but the reassignment continues, because Tanist only observes".into()
        }
        Some(_) => text!(
            ", but the reassignment continues until somebody runs `{}`",
            actions::resume()
        ),
    };

    let newer = change
        .replaced_by
        .map(|newer| format!(" {newer} replaces it."))
        .unwrap_or_default();
    match &change.status {
        ChangeStatus::AwaitingApproval { doubt, .. } => awaited_approval(change, *doubt),
        ChangeStatus::Running => running(change, &reassigned),
        ChangeStatus::Paused { by, reason } => {
            text!(
                "is paused by {} ({}){}{}",
                escape(&by.0),
                quoted(reason),
                still_reassigning,
                if so_far.is_empty() {
                    reassigned
                } else {
                    so_far
                }
            )
        }
        ChangeStatus::Done => "is done".into(),
        ChangeStatus::Rejected { by, reason } => {
            text!(
                "was rejected by {} ({}){}{so_far}",
                escape(&by.0),
                quoted(reason),
                still_reassigning
            )
        }
        ChangeStatus::Expired => {
            text!("has expired, because too few people approved it in time{newer}")
        }
        status if status.is_fulfilled() => text!("was not needed: {}", why_stopped(status)),
        status @ (ChangeStatus::OutOfDate { .. } | ChangeStatus::Failed { .. }) => {
            let so_far = so_far
                .strip_prefix("; ")
                .map(|so_far| format!(" ({so_far})"));
            text!(
                "has stopped{}: {}{newer}",
                so_far.unwrap_or_default(),
                why_stopped(status)
            )
        }
    }
}

/// Says how a running change gets on, or what it waits for.
fn running(change: &ChangeSummary, reassigned: &str) -> Text {
    let slower = change
        .throttle_bytes_per_s
        .map_or_else(String::new, |rate| {
            format!(
                ", at only {}/s per broker because other replicas have fallen behind",
                bytes_text(rate)
            )
        });

    let left = change
        .seconds_left
        .map(|seconds| duration_text(Duration::from_secs(seconds)));
    let left = left
        .map(|left| format!(", about {left} left"))
        .unwrap_or_default();
    match &change.waits {
        None => text!("is running{reassigned}{left}{slower}"),
        Some(ChangeWait::ObserveOnly) => {
            text!("waits, because Tanist only observes{reassigned}")
        }
        Some(ChangeWait::TanistPaused) => {
            text!(
                "waits until somebody runs `{}`{reassigned}",
                actions::resume()
            )
        }
        Some(ChangeWait::RecentFailure(brokers)) => text!(
            "takes its next step {} after the failure of {}{reassigned}",
            duration_text(WAIT_AFTER_FAILURE),
            join_and(brokers)
        ),
        Some(ChangeWait::OtherChange(other)) => text!("waits until {other} has ended"),
        Some(ChangeWait::Reassignment) => {
            text!("waits until Kafka has moved the replicas of the topic")
        }
        Some(ChangeWait::Review) => {
            text!("waits until the language model has checked the house rules")
        }
        Some(ChangeWait::Held(why)) => {
            text!(
                "waits: {}{reassigned}",
                sentences::inaction(why, &TopicNames::default())
            )
        }
    }
}

/// Says in clauses what Kafka has carried out of a change that is not done. `reassigned` is the
/// clause about its reassignments, if it has any.
fn how_far(progress: ChangeProgress, reassigned: &str) -> String {
    let done = match progress.leaders_moved {
        Some(0) if !reassigned.is_empty() => String::new(),
        Some(leaders) => format!("; it has moved {}", count_text(leaders, "leader")),
        None if !reassigned.is_empty() || progress.is_sending => String::new(),
        None if progress.steps_done == 0 => "; Kafka has confirmed none of its steps".to_owned(),
        None => format!(
            "; Kafka has carried out {}",
            count_text(progress.steps_done, "step")
        ),
    };
    let sending = if progress.is_sending {
        "; a step is under way, and can still take effect"
    } else {
        ""
    };
    format!("{reassigned}{done}{sending}")
}

/// Returns whether a demotion has stopped because its brokers keep getting leadership.
pub(crate) fn is_moved_back(status: &ChangeStatus) -> bool {
    matches!(
        status,
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::Unfinished(Remainder::Leaders { .. })
        }
    )
}

fn awaited_approval(change: &ChangeSummary, doubt: Option<HoldReason>) -> Text {
    let because = match (doubt, &change.waits) {
        (Some(why), _) => format!(", because {}", hold_reason(why)),
        (None, Some(ChangeWait::Review)) => {
            "; the language model has not checked the house rules yet".to_owned()
        }
        (None, _) => String::new(),
    };
    let approved = match change.approvals.len() {
        0 => String::new(),
        _ => format!(
            "; {} approved it",
            join_and(change.approvals.iter().map(|person| escape(&person.0)))
        ),
    };

    text!(
        "waits for the approval of {}{approved}{because}",
        sentences::people(change.approvals_needed)
    )
}

/// Returns why a change has ended too early.
pub(crate) fn why_stopped(status: &ChangeStatus) -> Text {
    match status {
        // Do not use the usual text of this refusal. It advises a new request, but Tanist may
        // already have made a new plan by itself.
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::ClusterChanged,
        } => "The cluster has changed meanwhile.".into(),
        ChangeStatus::OutOfDate { why } => refusal_text(why),
        ChangeStatus::Expired => "it needed a new approval under the house rules".into(),
        ChangeStatus::Failed {
            step,
            kafka_message: Some(message),
            ..
        } => {
            text!("Kafka refused step {step}: {}", escape(message))
        }
        ChangeStatus::Failed { step, refusal, .. } => {
            let why =
                refusal.map_or_else(|| "Kafka did not respond".to_owned(), sentences::refusal);
            text!("step {step} failed: {why}")
        }
        _ => Text::default(),
    }
}

fn next_commands(id: ChangeId, view: &ChangeView) -> Vec<Text> {
    let summary = &view.summary;
    let end = || text!("End it: {}", actions::reject_change(id));
    let mut commands = match &summary.status {
        _ if let Some(new) = summary.replaced_by => {
            vec![text!("The new plan: {}", actions::show_change(new))]
        }
        ChangeStatus::AwaitingApproval { .. } => {
            vec![
                text!("Start it: {}", actions::approve_change(id)),
                text!("Reject it: {}", actions::reject_change(id)),
            ]
        }
        ChangeStatus::Running if summary.blocking_followers().is_some() => vec![
            text!(
                "It continues by itself when the cause is gone: {}",
                actions::show_change(id)
            ),
            text!("Move the leaders anyway: {}", actions::override_guard(id)),
            end(),
        ],
        ChangeStatus::Running => {
            let mut commands = vec![text!("Progress: {}", actions::show_change(id))];
            if summary.is_reassigning() {
                commands.push(text!(
                    "Stop the reassignment for a while: {}",
                    actions::pause_change(id)
                ));
            }
            commands.push(end());
            commands
        }
        ChangeStatus::Paused { .. } => {
            vec![text!("Continue: {}", actions::resume_change(id)), end()]
        }
        ChangeStatus::Failed { .. } => vec![text!("What happened: {}", actions::records_of(id))],
        ChangeStatus::Done => after_success(&view.plan.request),
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::OtherReplicaElected { .. },
        } => after_other_replica(&view.plan.request),
        status if status.is_fulfilled() => Vec::new(),
        status @ (ChangeStatus::Expired | ChangeStatus::OutOfDate { .. }) => {
            let next = if is_moved_back(status) {
                MOVED_BACK
            } else {
                "Request it again"
            };
            vec![text!("{next}: {}", actions::change(&view.plan.request))]
        }
        ChangeStatus::Rejected { .. } => Vec::new(),
    };

    if summary.status.is_final() && summary.has_had_effect() && view.plan.can_undo() {
        let undo = actions::change(&ChangeRequest::Undo { change: id });
        commands.push(text!("Undo it: {}", undo));
    }
    commands
}

fn after_success(request: &ChangeRequest) -> Vec<Text> {
    match request {
        ChangeRequest::Recover { .. } => vec![text!(
            "Before you replace brokers or disks, check that all partitions have a leader: {}",
            actions::partitions(Some(PartitionProblem::Offline))
        )],
        ChangeRequest::Drain { broker } => vec![text!(
            "To remove {broker} for good, stop it, and then unregister it: {}",
            actions::unregister(*broker)
        )],
        _ => Vec::new(),
    }
}

/// Says what an audit record tells about a change.
pub fn change_record(record: &ChangeRecord) -> Text {
    match record {
        ChangeRecord::Requested {
            plan,
            replaces: Some(old),
            approvals_needed,
            ..
        } => text!(
            "Tanist planned again: {} {}",
            request_text(&plan.request),
            replacement_text(*old, plan, *approvals_needed)
        ),
        ChangeRecord::Requested {
            plan, by, reason, ..
        } => {
            let reason = reason
                .as_ref()
                .map(|reason| format!(" Reason: {}", quoted(reason.text())))
                .unwrap_or_default();
            text!(
                "{} requested a change: {}{reason}",
                escape(by.name()),
                request_text(&plan.request)
            )
        }
        ChangeRecord::Approved {
            by,
            reason,
            despite: Some(followers),
            ..
        } => text!(
            "{} let the change move leaders although {}{}",
            escape(&by.0),
            sentences::election_obstacle(followers),
            reason_suffix(reason.as_ref())
        ),
        ChangeRecord::Approved {
            by,
            reason,
            against_rule: true,
            ..
        } => {
            text!(
                "{} approved the change against the language model's objection{}",
                escape(&by.0),
                reason_suffix(reason.as_ref())
            )
        }
        ChangeRecord::Approved { by, reason, .. } => text!(
            "{} approved the change{}",
            escape(&by.0),
            reason_suffix(reason.as_ref())
        ),
        ChangeRecord::StatusChanged { status, by, .. } => match (status, by) {
            (ChangeStatus::Running, Some(by)) => text!("{} resumed the change", escape(&by.0)),
            (ChangeStatus::Running, _) => "the change continues".into(),
            (ChangeStatus::AwaitingApproval { doubt, .. }, _) => {
                text!(
                    "the change waits for a person, because {}",
                    hold_reason(doubt.unwrap_or(HoldReason::Vetoed))
                )
            }
            (ChangeStatus::Paused { by, reason }, _) => {
                text!("{} paused the change: {}", escape(&by.0), quoted(reason))
            }
            (ChangeStatus::Rejected { by, reason }, _) => {
                text!("{} rejected the change: {}", escape(&by.0), quoted(reason))
            }
            (ChangeStatus::Done, _) => "the change is done".into(),
            (ChangeStatus::Expired, _) => "the change has expired".into(),
            (ChangeStatus::OutOfDate { .. } | ChangeStatus::Failed { .. }, _) => {
                text!("the change has stopped: {}", why_stopped(status))
            }
        },
        ChangeRecord::Began { .. } => "the change begins".into(),
        ChangeRecord::OtherLeaders { leaders } if leaders.is_empty() => {
            "all partitions have the planned leaders".into()
        }
        ChangeRecord::OtherLeaders { leaders } => {
            let led = leaders.iter().map(|(leader, partitions)| {
                format!(
                    "{leader} leads {}",
                    count_text(partitions.len(), "partition")
                )
            });
            text!("unlike in the plan, {}", join_and(led))
        }
        ChangeRecord::Measured { effect } if effect.worse.is_empty() => {
            "the change has made nothing worse".into()
        }
        ChangeRecord::Measured { effect } => {
            text!("the change has made things worse: {}", worse_text(effect))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::Person;
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::ChangePreview;
    use tanist_model::change::request::{BalanceGoal, ChangeRequest};

    fn view(status: ChangeStatus, waits: Option<ChangeWait>) -> ChangeView {
        let request = ChangeRequest::Balance {
            what: BalanceGoal::Replicas,
            bytes_max: None,
        };
        let plan = ChangePlan {
            request: request.clone(),
            risk: Risk::Costly,
            steps: Vec::new(),
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };

        let summary = ChangeSummary {
            status,
            seconds_left: Some(60),
            reassigning: Some((9, 12)),
            waits,
            ..ChangeSummary::sample(request)
        };
        ChangeView {
            summary,
            plan: Arc::new(plan),
            replaces: None,
            overlaps: Vec::new(),
            topics: BTreeMap::new(),
            effect: None,
            review: None,
        }
    }

    #[test]
    fn change_shows_how_to_pause_continue_and_end_it() {
        let paused = ChangeStatus::Paused {
            by: Person("ada".to_owned()),
            reason: "too slow".to_owned(),
        };
        let views = [
            view(ChangeStatus::Running, None),
            view(paused, Some(ChangeWait::TanistPaused)),
        ];
        expect![[r#"
            chg-31, requested by ada, is running; 3 of 12 partitions are reassigned, about 1 min left

            Balance the replicas.

              costs   moves no data
              undo    tanist change undo chg-31

            Progress: tanist change show chg-31
            Stop the reassignment for a while: tanist change pause chg-31 --reason TEXT
            End it: tanist reject chg-31 --reason TEXT

            chg-31, requested by ada, is paused by ada ("too slow"), but the reassignment continues until
              somebody runs `tanist resume`; 3 of 12 partitions are reassigned

            Balance the replicas.

              costs   moves no data
              undo    tanist change undo chg-31

            Continue: tanist change resume chg-31
            End it: tanist reject chg-31 --reason TEXT
        "#]]
        .assert_eq(&views.map(|view| change(&view, Style::plain(100)).plain()).join("\n"));
    }
}
