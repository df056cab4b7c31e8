//! Tells an incident or a change in a few lines: what happened, its effect, start and end, and what
//! to do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::incident::{
    ExplainedIncident, IncidentResponse, IncidentSummary, PresentLeaders, Wait, summarize,
};
use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{ChangeId, IncidentId, RecordIndex};
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::recovery::RecoveryLoss;
use tanist_model::change::refusal::ChangeRefusal;

use super::super::cost::{cost_notes, kafka_alone_with_source};
use super::super::first_answers::FirstAnswers;
use super::super::incident::{interventions_text, response_text};
use crate::render::change::recovery::elected_text;
use crate::render::change::requests::request_text;
use crate::render::change::status::{change_record, replacement_text, why_stopped};
use crate::render::failover::review::{hold_reason, review_lines};
use crate::render::formatting::{
    TopicNames, escape, full_sentence, join_and, quoted, reason_suffix, utc_seconds,
};
use crate::render::sentences;
use crate::{Text, actions, text};

/// Returns the story of an incident or a change as lines, or no lines if no audit record belongs to
/// it. The first line can stand alone in a list. For an incident, also returns its facts as data.
pub(super) fn story(
    id: IncidentId,
    records: &[(RecordIndex, AuditRecord)],
    present: PresentLeaders<'_>,
    session_timeout: Duration,
) -> (Vec<Text>, Option<ExplainedIncident>) {
    let own: Vec<&AuditRecord> = records
        .iter()
        .filter(|(_, record)| record.incident == Some(id))
        .map(|(_, record)| record)
        .collect();
    let requested = own.iter().find_map(|record| match &record.body {
        Body::Change(ChangeRecord::Requested {
            plan,
            by,
            by_assistant,
            ..
        }) => {
            let by = escape(by.name());
            let by = if *by_assistant {
                format!("an assistant for {by}")
            } else {
                by
            };
            Some((record.wall_ms, plan.as_ref(), by))
        }
        _ => None,
    });

    if let Some((at, plan, by)) = requested {
        return (change_story(id, at, plan, by, &own), None);
    }

    let all: Vec<_> = records
        .iter()
        .map(|(index, record)| (*index, record))
        .collect();
    let Some(summary) = &summarize(id, &all, present, session_timeout).next() else {
        return (Vec::new(), None);
    };
    (incident_story(summary, records), Some(summary.into()))
}

fn time(wall_ms: u64) -> String {
    format!("{} UTC", utc_seconds(wall_ms))
}

/// Says how a change has ended. `end` is its last status, with the time.
fn change_ending(end: Option<(u64, &ChangeStatus)>) -> Text {
    match end {
        Some((at, ChangeStatus::Done)) => text!("  done at {}", time(at)),
        Some((at, ChangeStatus::Rejected { by, reason })) => {
            text!(
                "  rejected by {} at {}: {}",
                escape(&by.0),
                time(at),
                quoted(reason)
            )
        }
        None | Some((_, ChangeStatus::Running | ChangeStatus::AwaitingApproval { .. })) => {
            "  not ended yet".into()
        }
        Some((_, ChangeStatus::Paused { by, reason })) => {
            text!("  paused by {}: {}", escape(&by.0), quoted(reason))
        }
        Some((at, ChangeStatus::Expired)) => text!(
            "  expired at {}, because too few people approved it",
            time(at)
        ),
        Some((at, status)) => text!("  stopped at {}: {}", time(at), why_stopped(status)),
    }
}

fn change_story(
    id: IncidentId,
    at: u64,
    plan: &ChangePlan,
    by: String,
    own: &[&AuditRecord],
) -> Vec<Text> {
    let id = ChangeId(id);
    let mut lines = vec![text!(
        "{id}, requested by {by} at {}: {}",
        time(at),
        request_text(&plan.request)
    )];
    let mut approved = BTreeSet::new();
    let mut needed = usize::MAX;
    let mut end = None;
    let mut deleted: u64 = 0;
    let mut plans = BTreeMap::new();
    let mut recovered = Vec::new();
    for record in own {
        match &record.body {
            Body::Decided(decision) => {
                plans.extend(decision.plan_digest.zip(decision.plan.as_ref()));
            }
            Body::Outcome(outcome) => {
                deleted = deleted.saturating_add(outcome.deleted_records());
                if let Some(plan) = plans.get(&outcome.plan) {
                    recovered.extend(outcome.recovered(plan));
                }
            }
            Body::Change(ChangeRecord::Requested {
                plan,
                reason,
                replaces,
                approvals_needed,
                ..
            }) => {
                needed = usize::from(*approvals_needed);
                if let Some(reason) = reason {
                    lines.push(text!("  reason: {}", quoted(reason.text())));
                }
                if let Some(old) = replaces {
                    lines.push(text!(
                        "  {}",
                        replacement_text(*old, plan, *approvals_needed)
                    ));
                }
            }
            Body::Review(review) => {
                lines.extend(review_lines(review).iter().map(|line| text!("  {line}")))
            }
            Body::Change(
                approval @ ChangeRecord::Approved {
                    despite: Some(_), ..
                },
            ) => lines.push(text!("  {}", change_record(approval))),
            Body::Change(ChangeRecord::Approved {
                by,
                against_rule,
                reason,
                ..
            }) => {
                let against = if *against_rule {
                    " (against the language model's objection)"
                } else {
                    ""
                };
                approved.insert(escape(&by.0) + against + &reason_suffix(reason.as_ref()));
            }
            Body::Change(ChangeRecord::StatusChanged { status, .. }) => {
                if let ChangeStatus::AwaitingApproval {
                    doubt: Some(why), ..
                } = status
                {
                    lines.push(text!(
                        "  it had to wait for a person, because {}",
                        hold_reason(*why)
                    ));
                }
                end = Some((record.wall_ms, status));
            }
            _ => {}
        }

        // A change that sends nothing to Kafka is done as soon as it has its last approval. No
        // separate audit record says so.
        if end.is_none() && !plan.needs_kafka() && approved.len() >= needed {
            end = Some((record.wall_ms, &ChangeStatus::Done));
        }
    }

    // A loss follows the headline, so that a short answer never leaves it out.
    if let Some(loss) = RecoveryLoss::of(&recovered) {
        lines.insert(1, text!("  recovery in {id}: {}", elected_text(&loss)));
    }
    if !approved.is_empty() {
        lines.push(text!("  approved by {}", join_and(approved)));
    }

    lines.push(text!(
        "{}{}",
        change_ending(end),
        sentences::deleted_suffix(deleted)
    ));

    lines.push(link_to_change(id, end.map(|(_, status)| status)));
    lines
}

fn link_to_change(id: ChangeId, status: Option<&ChangeStatus>) -> Text {
    let purpose = match status {
        Some(ChangeStatus::OutOfDate {
            why: ChangeRefusal::ClusterChanged | ChangeRefusal::Unfinished(_),
        }) => "before you request it again, see whether it has a new plan",
        _ => "all about it",
    };
    text!("  {purpose}: {}", actions::show_change(id))
}

fn incident_story(
    summary: &IncidentSummary<'_>,
    records: &[(RecordIndex, AuditRecord)],
) -> Vec<Text> {
    let report = &summary.report;
    let id = report.id;
    let names = TopicNames::from_records(records.iter().map(|(_, record)| record)).brief();
    let answers = FirstAnswers::new(summary, &names);
    let mut cause = sentences::problem(report.kind, report.broker);
    if let Some(later) = summary.later_kind {
        let later = sentences::problem(later, report.broker);
        cause.push_str(&format!("; later finding: {later}"));
    }

    let mut lines = vec![text!("{id}, since {}: {cause}", time(report.began_wall_ms))];
    lines.extend(answers.doubt.iter().map(|doubt| text!("  {doubt}")));
    for (question, answer) in answers.with_questions() {
        lines.push(text!("  {question} {answer}"));
    }
    if let Some(downtime) = lines.last_mut() {
        for note in cost_notes(report) {
            downtime.push(&format!(" {}", full_sentence(&note)));
        }
    }

    if summary.number > 1 {
        lines.push(text!("  this is its last failure of {}", summary.number));
    }
    lines.extend(interventions_text(report).map(|people| text!("  people: {people}")));
    let has_unused_plan = report.cost.is_some_and(|cost| {
        cost.in_mode_auto.is_some() || report.response == IncidentResponse::AwaitedApproval
    });
    if has_unused_plan {
        lines.push(text!("  Tanist: {}", response_text(report)));
    }
    if report.cost.is_some() {
        lines.push(text!(
            "  Kafka alone: {}",
            kafka_alone_with_source(report.cost)
        ));
    }
    lines.push(present_state(summary, &names));

    for (index, review) in &summary.reviews {
        lines.push(text!(
            "  review of the plan to {} (prompt: {})",
            escape(&review.brief.plan),
            actions::command(format!("tanist audit show {}", index.0))
        ));

        // Leave out the language model's first doubt, because it is already shown beside the
        // headline.
        let mut said = review_lines(review);
        said.retain(|line| Some(line) != answers.doubt.as_ref());
        lines.extend(said.iter().map(|line| text!("    {line}")));
    }
    lines
}

/// Says how an incident has ended, or what it waits for.
fn present_state(summary: &IncidentSummary<'_>, names: &TopicNames) -> Text {
    if let Some(end) = summary.report.end {
        let resolution = sentences::resolution(end.resolution);
        return text!("  ended at {}: {resolution}", time(end.wall_ms));
    }

    let wait = match summary.waits_for {
        Some(Wait::Obstacle(why)) => sentences::inaction(why, names),
        Some(Wait::ModeIsObserve) => "Tanist did not act, because the mode is observe".into(),
        Some(Wait::Approval(decision)) => match decision.blocking_followers() {
            Some(followers) => text!(
                "{}. A plan waits for approval: {}",
                sentences::reason_for_approval(followers),
                actions::list_plans()
            ),
            None => text!("a plan waits for approval: {}", actions::list_plans()),
        },
        // The audit records do not show whether the broker responds at this moment.
        None => {
            return text!(
                "  not ended yet; to see how {} is now: {}",
                summary.report.broker,
                actions::status()
            );
        }
    };
    text!("  not ended yet: {}", wait)
}
