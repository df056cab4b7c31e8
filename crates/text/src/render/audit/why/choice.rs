//! Explains why a broker was or was not chosen to lead a partition.

use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, PartitionId, RecordIndex};
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::outcome::{Outcome, OutcomeStatus};
use tanist_model::failover::plan::{CandidateResult, LeaderChoice, Origin};
use tanist_model::operator::question::{Detail, NamedPartition, Negated, WhyQuestion};

use super::super::history::decision_text;
use super::ExplanationDraft;
use super::recovery::find_recovery;
use crate::render::failover::choices::{ChoicesText, lag_notes, passed_over_text, winner_text};
use crate::render::failover::plans::ruling_lines;
use crate::render::formatting::{TopicNames, escape, join_and, utc_seconds, utc_text};
use crate::render::sentences;
use crate::text;

/// A decision about the leader of a partition.
struct RecordedChoice<'a> {
    index: RecordIndex,
    record: &'a AuditRecord,
    decision: &'a Decision,
    choice: &'a LeaderChoice,
    partition: PartitionId,
    /// Whether the plan has kept a silent leader, and the choice is about who follows it.
    is_next_leader: bool,
}

/// Explains the newest matching decision about a partition.
pub(super) fn explain(
    asked: &NamedPartition,
    question: &WhyQuestion,
    records: &[(RecordIndex, AuditRecord)],
    reply: &mut ExplanationDraft,
) {
    let all: Vec<RecordedChoice<'_>> = records
        .iter()
        .rev()
        .filter_map(|(index, record)| find_choice(*index, record, asked))
        .collect();
    let of_incident = |recorded: &&RecordedChoice<'_>| {
        question
            .incident
            .is_none_or(|incident| recorded.record.incident == Some(incident))
    };

    let matching = |recorded: &&RecordedChoice<'_>| {
        of_incident(recorded)
            && match (question.broker, question.negated) {
                (Some(broker), Negated::No) => recorded.choice.chosen == Some(broker),
                (Some(broker), Negated::Yes) => {
                    recorded.choice.chosen != Some(broker)
                        && recorded.choice.candidate(broker).is_some()
                }
                (None, _) => true,
            }
    };

    let newest = all.iter().find(matching);
    if let Some(recovery) = find_recovery(asked, question.incident, records)
        && newest.is_none_or(|choice| choice.index < recovery.index)
    {
        recovery.explain(asked, records, reply);

        // The recovery is the whole answer, unless the question asks why a certain broker was
        // chosen. That broker may have led before the recovery, so explain that decision too.
        let names_a_leader = question.broker.is_some() && question.negated == Negated::No;
        if newest.is_none() || !names_a_leader {
            return;
        }
    }

    let Some(newest) = newest else {
        return explain_no_match(asked, question, &all, reply);
    };

    explain_decision(newest, asked, records, reply);
    match (question.broker, question.negated) {
        (Some(broker), Negated::Yes) => reply.add_line(passed_over_text(newest.choice, broker)),
        _ => reply
            .add_line(restored_order_text(newest).unwrap_or_else(|| winner_text(newest.choice))),
    }

    let names = TopicNames::from_metadata(&newest.decision.snapshot.metadata);
    let choice = std::slice::from_ref(newest.choice);
    if question.detail == Detail::Short {
        let eligible = eligible_text(newest.choice);
        for line in eligible.into_iter().chain(lag_notes(choice, &names)) {
            reply.add_line(line);
        }
    }

    for line in ChoicesText::new(choice, &names, usize::MAX).lines_with_scores() {
        reply.add_detail(format!("  {line}"));
    }
    let older = all.iter().filter(matching).count().saturating_sub(1);
    if older > 0 {
        reply.add_detail(format!(
            "older decisions about this partition: {older} (add an incident or a time to the \
             question)"
        ));
    }
}

/// Explains the newest decision that considered a broker and chose another one.
pub(super) fn explain_passed_over(
    broker: BrokerId,
    records: &[(RecordIndex, AuditRecord)],
    reply: &mut ExplanationDraft,
) {
    let newest = records.iter().rev().find_map(|(index, record)| {
        let Body::Decided(decision) = &record.body else {
            return None;
        };
        let passed: Vec<&LeaderChoice> = decision
            .plan
            .iter()
            .flat_map(|plan| plan.choices.iter().chain(&plan.next_leaders))
            .filter(|choice| choice.chosen != Some(broker) && choice.candidate(broker).is_some())
            .collect();
        (!passed.is_empty()).then_some((index, record, decision, passed))
    });

    let Some((index, record, decision, passed)) = newest else {
        return reply.add_line(format!(
            "no record shows that {broker} was a candidate and was not chosen"
        ));
    };

    let names = TopicNames::from_metadata(&decision.snapshot.metadata);
    let incident = part_of(record, decision);
    reply.add_cited(
        *index,
        text!(
            "{} UTC{incident}: {}",
            utc_text(record.wall_ms),
            decision_text(decision, &names)
        ),
    );

    for choice in passed {
        reply.add_line(format!(
            "  {}: {}",
            names.partitions(&choice.partitions),
            passed_over_text(choice, broker)
        ));
    }
}

/// Returns the words that name the incident or the change of a decision, such as " in inc-4".
fn part_of(record: &AuditRecord, decision: &Decision) -> String {
    let origin = decision.plan.as_ref().map(|plan| &plan.origin);
    match (origin, record.incident) {
        (Some(Origin::Change { change, .. }), _) => format!(" in {change}"),
        (_, Some(incident)) => format!(" in {incident}"),
        (_, None) => String::new(),
    }
}

/// Finds the choice for a partition in an audit record. The topic name is resolved with the
/// metadata of the same record.
fn find_choice<'a>(
    index: RecordIndex,
    record: &'a AuditRecord,
    asked: &NamedPartition,
) -> Option<RecordedChoice<'a>> {
    let Body::Decided(decision) = &record.body else {
        return None;
    };

    let ids = TopicNames::from_metadata(&decision.snapshot.metadata).topic_ids(&asked.topic);
    let plan = decision.plan.as_ref()?;
    let elected = plan.choices.iter().map(|choice| (choice, false));
    let next = plan.next_leaders.iter().map(|choice| (choice, true));
    elected.chain(next).find_map(|(choice, is_next_leader)| {
        let wanted = ids.iter().map(|topic| PartitionId {
            topic: *topic,
            number: asked.number,
        });
        let partition = wanted
            .into_iter()
            .find(|partition| choice.partitions.contains(partition))?;
        Some(RecordedChoice {
            index,
            record,
            decision,
            choice,
            partition,
            is_next_leader,
        })
    })
}

fn explain_no_match(
    asked: &NamedPartition,
    question: &WhyQuestion,
    all: &[RecordedChoice<'_>],
    reply: &mut ExplanationDraft,
) {
    let name = escape(&asked.to_string());
    let Some(newest) = all.first() else {
        return reply.add_line(format!("no record is about the leader of {name}"));
    };

    let leads = newest
        .choice
        .chosen
        .map_or_else(|| "no broker".to_owned(), |broker| broker.to_string());
    let asked = question
        .broker
        .map(|broker| broker.to_string())
        .unwrap_or_default();
    let did = if question.negated == Negated::Yes {
        "rejected"
    } else {
        "chose"
    };

    reply.add_line(format!(
        "no record {did} {asked} for {name}; record {} chose {leads}",
        newest.index
    ));
    reply.cite(newest.index);
}

/// Says what Tanist decided, why, and with which result.
fn explain_decision(
    one: &RecordedChoice<'_>,
    asked: &NamedPartition,
    records: &[(RecordIndex, AuditRecord)],
    reply: &mut ExplanationDraft,
) {
    let name = escape(&asked.to_string());
    let leads = one
        .choice
        .chosen
        .map_or_else(|| "no broker".to_owned(), |broker| broker.to_string());
    let incident = part_of(one.record, one.decision);

    let outcome = outcome_of(one.index, one.record, one.decision, records);
    let is_applied = outcome.iter().flat_map(|(_, outcome)| &outcome.steps).any(|step| {
        matches!(&step.status, StepStatus::Done { applied, .. } if applied.contains(&one.partition))
    });
    let chosen = "was chosen as";
    let (verb, but) = match &one.decision.verdict {
        DecidedAction::Act { .. } if one.is_next_leader => {
            ("was chosen as next", ", and the election was left to Kafka")
        }
        DecidedAction::Act { .. } => {
            match outcome.map(|(_, outcome)| (outcome.status, outcome.has_refused(one.partition))) {
                None => (chosen, ""),
                Some((OutcomeStatus::Partial, false)) if !is_applied => {
                    (chosen, ", but its election is not confirmed")
                }
                Some((OutcomeStatus::Done | OutcomeStatus::Partial, false)) => ("became", ""),
                Some((OutcomeStatus::Unknown, _)) => (chosen, ", but the result is unknown"),
                Some(_) => (chosen, ", but did not become leader"),
            }
        }
        DecidedAction::WouldAct => (chosen, ", but the mode was observe"),
        DecidedAction::AwaitApproval { .. } => (chosen, ", but the plan needed approval"),
        DecidedAction::DoNothing(_) => (chosen, ", but the plan was stopped"),
    };

    let at = utc_seconds(one.record.wall_ms);
    reply.add_cited(
        one.index,
        format!("{leads} {verb} leader of {name}{incident} at {at} UTC{but}"),
    );
    if let Some(finding) = &one.decision.finding {
        reply.add_line(format!("  {}", sentences::finding(finding)));
        reply.add_detail(format!("    {}", sentences::evidence(finding)));
    }

    let names = TopicNames::from_metadata(&one.decision.snapshot.metadata);
    if let Some(ruling) = &one.decision.ruling {
        ruling_lines(ruling, &names)
            .into_iter()
            .for_each(|line| reply.add_detail(format!("  {line}")));
    }

    if let Some((index, outcome)) = outcome {
        reply.add_detail(format!(
            "  Result: {} (record {index})",
            sentences::outcome(outcome.status)
        ));
        reply.cite(index);
    }
}

pub(super) fn outcome_of<'a>(
    decided_at: RecordIndex,
    decided: &AuditRecord,
    decision: &Decision,
    records: &'a [(RecordIndex, AuditRecord)],
) -> Option<(RecordIndex, &'a Outcome)> {
    let mut later = records
        .iter()
        .filter(|(index, record)| *index > decided_at && record.incident == decided.incident);
    later.find_map(|(index, record)| match &record.body {
        Body::Outcome(outcome) if Some(outcome.plan) == decision.plan_digest => {
            Some((*index, outcome))
        }
        _ => None,
    })
}

/// Lists the eligible replicas with rack and lag. `None` if the audit record contains no lag.
fn eligible_text(choice: &LeaderChoice) -> Option<String> {
    if choice
        .candidates
        .iter()
        .all(|one| one.lag_records_max.is_none())
    {
        return None;
    }

    let partitions = choice.partitions.len();
    let eligible = choice
        .candidates
        .iter()
        .filter(|one| matches!(one.result, CandidateResult::Score(_)))
        .map(|one| {
            sentences::candidate(
                one.broker,
                one.rack.as_ref(),
                one.lag_records_max,
                partitions,
            )
        });
    Some(format!("  eligible: {}", join_and(eligible)))
}

/// Explains a leader that comes from the restored replica order, not from a score.
fn restored_order_text(one: &RecordedChoice<'_>) -> Option<String> {
    let chosen = one.choice.chosen?;
    match &one.decision.plan.as_ref()?.origin {
        Origin::Finding { .. } | Origin::Isolation { .. } | Origin::UnwantedRemoval { .. } => None,
        Origin::Failback { incident: of, .. } => Some(format!(
            "{chosen} is first in the replica order from before {of}, which Tanist restored"
        )),
        Origin::Undo { incident: of, by } => Some(format!(
            "{chosen} is first in the replica order from before {of}, which Tanist restored for {}",
            escape(&by.0)
        )),
        // The scorer has chosen this leader, as in a failover.
        Origin::Change { .. } if !one.choice.candidates.is_empty() => None,
        Origin::Change { change, by, .. } => Some(format!(
            "{chosen} is first in the replica order of {change}, which {} requested",
            escape(by.name())
        )),
    }
}
