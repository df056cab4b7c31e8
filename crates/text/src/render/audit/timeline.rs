//! The records of an incident with their times, and for each failover why it chose these leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::audit::record::{AuditRecord, Body, finding_of};
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::failover::decision::Decision;
use tanist_model::failover::outcome::{FailoverStage, Outcome, OutcomeStatus};

use super::history::{outcome_lines, summary};
use crate::render::failover::choices::{ChoicesText, SUMMARY_LINES_MAX};
use crate::render::formatting::{TopicNames, precise_duration_text, utc_text};
use crate::render::sentences;
use crate::{Text, text};

/// Returns the audit records of an incident as a timeline, or nothing if it has none. Leaves out
/// the records that only extend an intent, or update an alert without changing its level.
pub(crate) fn incident_timeline(
    incident: IncidentId,
    records: &[(RecordIndex, AuditRecord)],
) -> Vec<Text> {
    let own = records
        .iter()
        .filter(|(_, record)| record.incident == Some(incident));
    let names = TopicNames::from_records(own.clone().map(|(_, record)| record)).brief();

    let mut lines = Vec::new();
    let mut decisions = BTreeMap::new();
    let mut levels = BTreeMap::new();
    for (index, record) in own {
        let is_repeated = match &record.body {
            Body::IntentExtended { .. } => true,
            Body::Alert { alert } => levels.insert(&alert.key, alert.level) == Some(alert.level),
            _ => false,
        };
        if is_repeated {
            continue;
        }

        lines.push(text!(
            "  {} {} (record {index})",
            utc_text(record.wall_ms),
            summary(record, &names)
        ));
        lines.extend(
            finding_of(&record.body).map(|finding| text!("    {}", sentences::evidence(finding))),
        );
        match &record.body {
            Body::Decided(decision) => {
                decisions.insert(decision.plan_digest, decision.as_ref());
            }
            Body::AlertEnded { key } => {
                levels.remove(key);
            }
            Body::Outcome(outcome) => {
                let decision = decisions.get(&Some(outcome.plan)).copied();
                lines.extend(
                    plan_lines(outcome, decision, &names)
                        .into_iter()
                        .map(Text::from),
                );
            }
            _ => {}
        }
    }

    lines
}

/// Returns the stages and the choices of a failover, and the steps of any plan that has not worked.
fn plan_lines(outcome: &Outcome, decision: Option<&Decision>, names: &TopicNames) -> Vec<String> {
    let mut lines = Vec::new();
    if outcome.status != OutcomeStatus::Done {
        lines.extend(
            outcome_lines(outcome, names)
                .iter()
                .map(|line| format!("  {line}")),
        );
    }

    if let Some(Decision {
        finding: Some(_),
        plan: Some(plan),
        ..
    }) = decision
        && !outcome.changed_nothing()
    {
        lines.extend(stage_lines(outcome, decision));
        let choices = ChoicesText::new(&plan.choices, names, SUMMARY_LINES_MAX);
        lines.extend(
            choices
                .lines_with_scores()
                .iter()
                .map(|line| format!("    {line}")),
        );
    }
    lines
}

/// Returns the stages of one plan with the time since the trio leader first failed to reach the
/// broker.
fn stage_lines(outcome: &Outcome, decision: Option<&Decision>) -> Vec<String> {
    let mut entries = outcome.timeline.clone();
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
        FailoverStage::Suspected => "the trio leader cannot reach the broker".to_owned(),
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
        FailoverStage::Responded(_) if isolates => "the command has ended".to_owned(),
        FailoverStage::Responded(number) => format!("Kafka responded to step {number}"),
        FailoverStage::Verified => "two brokers show the result".to_owned(),
        FailoverStage::VerifiedByOne => {
            "one broker shows the result; no second broker responded in time".to_owned()
        }
    }
}
