//! Tells an incident or a change in a few lines: what happened, its effect, start and end, and what
//! to do.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::answer::incident::{IncidentReport, failures_in};
use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::audit::record::{Body, Record, finding_of};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, RecordIndex};
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::ruling::Objection;

use super::super::cost::{cost_notes, kafka_alone_with_source};
use super::super::first_answers::{FirstAnswers, PresentLeaders};
use super::super::incident::{interventions_text, response_text};
use crate::render::change::requests::request_text;
use crate::render::change::status::{change_record, replacement_text, why_stopped};
use crate::render::failover::review::{hold_reason, review_lines};
use crate::render::formatting::{
    TopicNames, escape, full_sentence, join_and, quoted, reason_suffix, utc_seconds,
};
use crate::render::sentences;
use crate::{Text, actions, text};

/// Returns the story of an incident or a change, or nothing if no record belongs to it. The first
/// line is enough for a list.
pub(super) fn story(
    id: IncidentId,
    records: &[(RecordIndex, Record)],
    present: PresentLeaders<'_>,
    session_timeout: Duration,
) -> Vec<Text> {
    let own: Vec<&Record> = records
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

    match requested {
        Some((at, plan, by)) => change_story(id, at, plan, by, &own),
        None => incident_story(id, &own, records, present, session_timeout),
    }
}

fn time(wall_ms: u64) -> String {
    format!("{} UTC", utc_seconds(wall_ms))
}

/// `end` is the last status of a change, with its time.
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
    own: &[&Record],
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
    for record in own {
        match &record.body {
            Body::Outcome(outcome) => deleted = deleted.saturating_add(outcome.deleted_records()),
            Body::Change(ChangeRecord::Requested {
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
                    lines.push(text!("  {}", replacement_text(*old, *approvals_needed)));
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

        // Such a change is done with its last approval, and gets no record about that.
        if end.is_none() && !plan.needs_kafka() && approved.len() >= needed {
            end = Some((record.wall_ms, &ChangeStatus::Done));
        }
    }

    if !approved.is_empty() {
        lines.push(text!("  approved by {}", join_and(approved)));
    }

    lines.push(text!(
        "{}{}",
        change_ending(end),
        sentences::deleted_suffix(deleted)
    ));

    let more = match end {
        Some((
            _,
            ChangeStatus::OutOfDate {
                why: ChangeRefusal::ClusterChanged,
            },
        )) => "before you request it again, see whether it has a new plan",
        _ => "all about it",
    };
    lines.push(text!("  {more}: {}", actions::show_change(id)));
    lines
}

/// Returns what the language model has said since the last failure: its first review, which is
/// about the failover, and the first doubt or else the newest review. `shown` is the verdict
/// that stands beside the headline already.
fn incident_reviews(
    id: IncidentId,
    records: &[(RecordIndex, Record)],
    shown: Option<&String>,
) -> Vec<Text> {
    let mut reviews = Vec::new();
    for (index, record) in records
        .iter()
        .filter(|(_, record)| record.incident == Some(id))
    {
        match &record.body {
            Body::FailedAgain(_) => reviews.clear(),
            Body::Review(review) => reviews.push((index, review)),
            _ => {}
        }
    }
    let Some((first, later)) = reviews.split_first() else {
        return Vec::new();
    };
    let doubt = later.iter().find(|(_, review)| review.is_doubt());

    let mut lines = Vec::new();
    for (index, review) in [first].into_iter().chain(doubt.or(later.last())) {
        lines.push(text!(
            "  review of the plan to {} (prompt: {})",
            escape(&review.brief.plan),
            actions::command(format!("tanist audit show {}", index.0))
        ));
        lines.extend(
            review_lines(review)
                .iter()
                .filter(|line| Some(*line) != shown)
                .map(|line| text!("    {line}")),
        );
    }
    lines
}

fn incident_story(
    id: IncidentId,
    own: &[&Record],
    records: &[(RecordIndex, Record)],
    present: PresentLeaders<'_>,
    session_timeout: Duration,
) -> Vec<Text> {
    let names = TopicNames::from_records(own.iter().copied()).brief();
    let failures = failures_in(own).count();
    let Some(own) = failures_in(own).next_back() else {
        return Vec::new();
    };

    let Some(report) = IncidentReport::from_records(own, session_timeout) else {
        return Vec::new();
    };

    let all: Vec<&Record> = records.iter().map(|(_, record)| record).collect();
    let answers = FirstAnswers::new(&report, &all, present);
    let mut lines = vec![text!(
        "{id}, since {}: {}",
        time(report.began_wall_ms),
        cause_text(&report, own)
    )];
    lines.extend(answers.doubt.iter().map(|doubt| text!("  {doubt}")));
    for (question, answer) in answers.with_questions() {
        lines.push(text!("  {question} {answer}"));
    }
    if let Some(downtime) = lines.last_mut() {
        for note in cost_notes(&report) {
            downtime.push(&format!(" {}", full_sentence(&note)));
        }
    }

    if failures > 1 {
        lines.push(text!("  this is its last failure of {failures}"));
    }
    lines.extend(interventions_text(&report).map(|people| text!("  people: {people}")));
    if report.cost.is_some_and(|cost| cost.in_mode_auto.is_some()) {
        lines.push(text!("  Tanist: {}", response_text(&report)));
    }
    if report.cost.is_some() {
        lines.push(text!(
            "  Kafka alone: {}",
            kafka_alone_with_source(report.cost)
        ));
    }
    lines.push(present_state(report.broker, own, records, &names));
    lines.extend(incident_reviews(id, records, answers.doubt.as_ref()));
    lines
}

/// Names the cause of an incident. A slow follower is often the first sign of another failure, which
/// the alert then names.
fn cause_text(report: &IncidentReport, own: &[&Record]) -> String {
    let first = sentences::problem(report.kind, report.broker);
    let latest = own.iter().rev().find_map(|record| match &record.body {
        Body::Decided(decision) => decision.finding.as_ref(),
        body => finding_of(body),
    });

    match latest {
        Some(latest) if report.kind == FindingKind::SlowFollower && latest.kind != report.kind => {
            let later = sentences::problem(latest.kind, latest.broker);
            format!("{first}; later finding: {later}")
        }
        _ => first,
    }
}

/// Says how an incident has ended, or what it waits for.
fn present_state(
    broker: BrokerId,
    own: &[&Record],
    records: &[(RecordIndex, Record)],
    names: &TopicNames,
) -> Text {
    let closed = own.iter().rev().find_map(|record| match &record.body {
        Body::IncidentClosed { resolution } => Some((record.wall_ms, *resolution)),
        _ => None,
    });
    if let Some((at, resolution)) = closed {
        return text!(
            "  ended at {}: {}",
            time(at),
            sentences::resolution(resolution)
        );
    }

    if let Some(waits) = pending_failback(own).and_then(|decision| now(decision, names)) {
        return text!("  not ended yet: {}", waits);
    }

    let latest = own.iter().rev().find_map(|record| match &record.body {
        Body::Decided(decision) if waited_for_ended_plan(decision, records) => None,
        Body::Decided(decision) => Some(now(decision, names)),
        Body::InactionRepeated {
            why: Inaction::NoPlan(NoPlan::NothingAffected),
            ..
        } => Some(None),
        // A failback that waits has no plan to decide about.
        Body::InactionRepeated {
            why: why @ Inaction::NoPlan(_),
            ..
        } => Some(Some(sentences::inaction(why, names))),
        _ => None,
    });

    match latest.flatten() {
        Some(now) => text!("  not ended yet: {}", now),
        // The records do not show whether the broker answers at this moment.
        None => text!(
            "  not ended yet; to see how {broker} is now: {}",
            actions::status()
        ),
    }
}

/// Returns the failback or undo that waits for a person. Obstacles that were recorded after it can
/// have ended without a record.
fn pending_failback<'a>(own: &[&'a Record]) -> Option<&'a Decision> {
    let mut pending: Option<&Decision> = None;
    for &record in own {
        match &record.body {
            Body::Decided(decision) => match decision.verdict {
                DecidedAction::AwaitApproval { .. } => pending = Some(decision),
                DecidedAction::Act { .. } => pending = None,
                DecidedAction::WouldAct | DecidedAction::DoNothing(_) => {}
            },
            Body::Withdrawn { plan, .. } | Body::Rejected { plan, .. } => {
                pending = pending.filter(|decision| decision.plan_digest != Some(*plan));
            }
            _ => {}
        }
    }
    pending.filter(|decision| decision.finding.is_none())
}

/// Returns whether only another plan held a decision back, and has ended since. The decision before
/// it then applies again, without a new record.
fn waited_for_ended_plan(decision: &Decision, records: &[(RecordIndex, Record)]) -> bool {
    let DecidedAction::DoNothing(Inaction::Held(objections)) = &decision.verdict else {
        return false;
    };

    matches!(objections.as_slice(), [Objection::PlanInFlight(_)])
        && records.iter().any(|(_, record)| {
            matches!(record.body, Body::Outcome(_)) && record.at >= decision.snapshot.taken_at
        })
}

/// Says what Tanist last decided, if that still matters.
fn now(decision: &Decision, names: &TopicNames) -> Option<Text> {
    match &decision.verdict {
        DecidedAction::Act { .. }
        | DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::NothingAffected)) => None,
        DecidedAction::DoNothing(why) => Some(sentences::inaction(why, names)),
        DecidedAction::WouldAct => Some("Tanist did not act, because the mode is observe".into()),
        DecidedAction::AwaitApproval { .. } => Some(match decision.blocking_followers() {
            Some(followers) => text!(
                "{}. A plan waits for approval: {}",
                sentences::blocking_followers(followers),
                actions::list_plans()
            ),
            None => text!("a plan waits for approval: {}", actions::list_plans()),
        }),
    }
}
