//! The life of an incident: first the result, then each record with its time, and for each
//! plan why it chose these leaders.

use std::time::Duration;

use tanist_model::audit::cost::CostMeter;
use tanist_model::audit::record::{Body, Record, finding_of};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::outcome::{FailoverStage, Outcome, OutcomeStatus};

use super::history::{outcome_lines, summary};
use super::incident::measured_text;
use crate::render::failover::choices::{ChoicesText, SUMMARY_LINES_MAX};
use crate::render::formatting::{TopicNames, join_sentences, precise_duration_text, utc_text};
use crate::render::sentences;
use crate::{Text, text};

/// Returns the life of an incident line by line, or nothing if no record belongs to it.
pub(crate) fn incident_timeline(
    incident: IncidentId,
    records: &[(RecordIndex, Record)],
) -> Vec<Text> {
    let own: Vec<&(RecordIndex, Record)> = records
        .iter()
        .filter(|(_, record)| record.incident == Some(incident))
        .collect();
    if own.is_empty() {
        return Vec::new();
    }

    let names = TopicNames::from_records(own.iter().map(|(_, record)| record));
    let mut lines = vec![text!("{incident}: {}", result(&own, &names))];
    let mut decision: Option<&Decision> = None;
    for (index, record) in &own {
        lines.push(text!(
            "  {} {} (record {index})",
            utc_text(record.wall_ms),
            summary(record, &names)
        ));
        lines.extend(
            finding_of(&record.body).map(|finding| text!("    {}", sentences::evidence(finding))),
        );
        match &record.body {
            Body::Decided(decided) => decision = Some(decided),
            Body::Outcome(outcome) => {
                lines.extend(stage_lines(outcome, decision).into_iter().map(Text::from));
                lines.extend(
                    outcome_lines(outcome, &names)
                        .into_iter()
                        .map(|line| text!("  {line}")),
                );
                if let Some(plan) = decision.and_then(|decision| decision.plan.as_ref()) {
                    let choices = ChoicesText::new(&plan.choices, &names, SUMMARY_LINES_MAX);
                    lines.extend(choices.lines().iter().map(|line| text!("    {line}")));
                }
            }
            _ => {}
        }
    }

    lines
}

/// Says what was wrong, what Tanist did and how it ended.
fn result(own: &[&(RecordIndex, Record)], names: &TopicNames) -> String {
    let bodies = || own.iter().rev().map(|(_, record)| &record.body);
    let problem = bodies()
        .find_map(finding_of)
        .map(|finding| sentences::problem(finding.kind, finding.broker));

    // The first plan that worked is the failover. Later plans complete it or return the leadership.
    let outcomes = own.iter().filter_map(|(_, record)| {
        if let Body::Outcome(one) = &record.body {
            Some(one)
        } else {
            None
        }
    });
    let outcome = outcomes
        .clone()
        .find(|outcome| outcome.status == OutcomeStatus::Done)
        .or_else(|| outcomes.clone().next_back());

    let decision = || {
        bodies().find_map(|body| {
            if let Body::Decided(one) = body {
                Some(verdict_text(one, names))
            } else {
                None
            }
        })
    };

    let end = bodies().find_map(|body| match body {
        Body::IncidentClosed { resolution } => Some(sentences::resolution(*resolution)),
        _ => None,
    });
    let joint = own
        .iter()
        .find(|(_, record)| matches!(record.body, Body::FailedOverTogether(_)));
    let joint = joint.map(|(_, record)| summary(record, names).plain());

    let records: Vec<&Record> = own.iter().map(|(_, record)| record).collect();
    let mut meter = CostMeter::default();
    for record in &records {
        meter.note(record);
    }
    let writes = meter.writes();

    let parts = [
        problem,
        joint.or(outcome.map(outcome_text)).or_else(decision),
        (writes != WriteStop::Unknown).then(|| measured_text(&records, writes)),
        Some(end.unwrap_or("the incident is still open").to_owned()),
    ];

    join_sentences(parts.into_iter().flatten())
}

fn verdict_text(decision: &Decision, names: &TopicNames) -> String {
    match &decision.verdict {
        DecidedAction::Act { .. } => "Tanist is acting".to_owned(),
        DecidedAction::WouldAct => "Tanist did not act because the mode is observe".to_owned(),
        DecidedAction::AwaitApproval { .. } => "Tanist's plan needed approval".to_owned(),
        DecidedAction::DoNothing(why) => format!(
            "Tanist did not act: {}",
            sentences::inaction(why, names).plain()
        ),
    }
}

fn outcome_text(outcome: &Outcome) -> String {
    match outcome.status {
        OutcomeStatus::Done => "Tanist's plan was carried out".to_owned(),
        status => format!("Tanist's plan: {}", sentences::outcome(status)),
    }
}

/// Returns the stages of one plan with the time since the leader first failed to reach the broker.
fn stage_lines(outcome: &Outcome, decision: Option<&Decision>) -> Vec<String> {
    let mut entries = outcome.timeline.clone();
    // No failure precedes a failback, or a plan that a person has asked for.
    if decision.is_some_and(|decision| decision.finding.is_none()) {
        entries.retain(|entry| {
            !matches!(
                entry.stage,
                FailoverStage::Suspected | FailoverStage::Confirmed
            )
        });
    }

    entries.sort_by_key(|entry| (entry.after_us, entry.stage));
    let line = |entry: &tanist_model::failover::outcome::TimelineEntry| {
        let after = format!(
            "+{}",
            precise_duration_text(Duration::from_micros(entry.after_us))
        );
        format!("    {after:>9}  {}", stage_text(entry.stage, decision))
    };
    entries.iter().map(line).collect()
}

fn stage_text(stage: FailoverStage, decision: Option<&Decision>) -> String {
    let action = |number: u16| {
        let steps = decision
            .and_then(|decision| decision.plan.as_ref())
            .map(|plan| &plan.steps);
        let step = steps.and_then(|steps| steps.iter().find(|step| step.number == number));
        step.map(|step| format!(" ({})", sentences::action(&step.action)))
            .unwrap_or_default()
    };
    let is_gray = decision
        .and_then(|decision| decision.finding.as_ref())
        .is_some_and(|finding| finding.kind.is_gray());
    let isolates = decision
        .and_then(|decision| decision.plan.as_ref()?.isolated_broker())
        .is_some();

    match stage {
        FailoverStage::Suspected if is_gray => "the first signs of the failure appear".to_owned(),
        FailoverStage::Suspected => "Tanist's leader cannot reach the broker".to_owned(),
        FailoverStage::Confirmed => {
            let nodes = decision
                .and_then(|decision| decision.finding.as_ref())
                .map(sentences::unreachable_votes);
            let nodes = nodes
                .filter(|nodes| !nodes.is_empty())
                .unwrap_or_else(|| "a majority".to_owned());
            format!("{nodes} confirm the failure; the plan is ready")
        }
        FailoverStage::Committed => "two nodes have stored the plan".to_owned(),
        FailoverStage::Sent(number) => format!("step {number} sent{}", action(number)),
        FailoverStage::Answered(_) if isolates => "the command has ended".to_owned(),
        FailoverStage::Answered(number) => format!("step {number} answered by Kafka"),
        FailoverStage::Verified => "two brokers show the result".to_owned(),
        FailoverStage::VerifiedByOne => {
            "one broker shows the result; no second broker answered in time".to_owned()
        }
    }
}
