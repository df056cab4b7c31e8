//! Tells one failover in three lines, from the audit log and from what a client measured.
//!
//! Records contain the wall-clock time of the trio leader. The demo runs on the same machine, so
//! these times and the time of the fault are comparable to a millisecond.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::Recovery;
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, TopicId};
use tanist_model::failover::decision::Decision;
use tanist_model::failover::finding::Ballot;
use tanist_model::failover::outcome::{FailoverStage, Outcome, OutcomeStatus};
use tanist_model::failover::plan::{Action, Origin, Plan};

/// A plan that Tanist has carried out completely.
#[derive(Debug, Clone)]
pub(super) struct CompletedPlan {
    pub(super) incident: IncidentId,
    pub(super) decision: Decision,
    /// Wall-clock time of the decision.
    pub(super) decided_wall_ms: u64,
    pub(super) outcome: Outcome,
}

/// Returns the first completed plan with such an origin.
pub(super) fn find_completed_plan(
    entries: &[AuditEntry],
    wanted: impl Fn(&Origin) -> bool,
) -> Option<CompletedPlan> {
    entries.iter().find_map(|entry| {
        let Body::Outcome(outcome) = &entry.record.body else {
            return None;
        };

        let (decided_wall_ms, decision) =
            entries.iter().find_map(|other| match &other.record.body {
                Body::Decided(decision) if decision.plan_digest == Some(outcome.plan) => {
                    Some((other.record.wall_ms, decision))
                }
                _ => None,
            })?;
        let done = wanted(&decision.plan.as_ref()?.origin) && outcome.status == OutcomeStatus::Done;
        done.then_some(CompletedPlan {
            incident: entry.record.incident?,
            decision: (**decision).clone(),
            decided_wall_ms,
            outcome: outcome.clone(),
        })
    })
}

/// What a client measured during a failover.
#[derive(Debug)]
pub(super) struct ObservedFailover<'a> {
    /// Wall-clock time of the fault.
    pub(super) fault_wall_ms: u64,
    pub(super) broker: BrokerId,
    pub(super) topic: TopicId,
    /// When each partition accepted acks=all writes again.
    pub(super) recovery: &'a Recovery,
    /// How long the same takes without Tanist, if it has been measured.
    pub(super) kafka_alone: Option<Duration>,
}

/// Says when the nodes noticed the failure, when Tanist decided what, and when writes worked again.
pub(super) fn failover_lines(
    completed: &CompletedPlan,
    observed: &ObservedFailover<'_>,
) -> Vec<String> {
    let ObservedFailover {
        fault_wall_ms,
        broker,
        topic,
        recovery,
        kafka_alone,
    } = observed;
    let decision = &completed.decision;
    let confirmed = Duration::from_millis(completed.decided_wall_ms.saturating_sub(*fault_wall_ms));
    let mut lines = Vec::new();

    if let Some(finding) = &decision.finding {
        let unreachable = || {
            finding
                .votes
                .values()
                .filter(|vote| vote.ballot == Ballot::Unreachable)
        };

        // The last of these nodes lost its connection at this time before the decision.
        let last = unreachable()
            .map(|vote| vote.unchanged_for.saturating_add(vote.age))
            .min()
            .unwrap_or_default();
        let nodes = if unreachable().count() == finding.votes.len() {
            "all"
        } else {
            "two of"
        };

        lines.push(timed(
            confirmed.saturating_sub(last),
            &format!("{nodes} three nodes lose their connection to {broker}"),
        ));
    }

    if let Some(plan) = &decision.plan {
        let (sent, action) = deciding_step(plan, &completed.outcome);
        let leaders = new_leaders(plan, *topic);
        lines.push(timed(
            confirmed.saturating_add(sent),
            &format!("decision: {action}; {leaders}"),
        ));
    }

    lines.push(match recovery.worst() {
        Some(after) => {
            let alone = kafka_alone
                .map(|alone| format!("Kafka alone: {}", seconds(alone)))
                .unwrap_or_default();
            timed(
                after,
                &format!("{:<46}{alone}", "every partition accepts writes again"),
            )
            .trim_end()
            .to_owned()
        }
        None => timed(recovery.watched, "some partitions still refuse writes"),
    });

    lines
}

/// Returns the step that moves the leaders, and when Tanist sent it after the failure was
/// confirmed.
fn deciding_step(plan: &Plan, outcome: &Outcome) -> (Duration, String) {
    let at = |stage| {
        outcome
            .timeline
            .iter()
            .find(|entry| entry.stage == stage)
            .map(|entry| entry.after_us)
    };
    let confirmed = at(FailoverStage::Confirmed).unwrap_or_default();
    let sent = plan
        .steps
        .iter()
        .filter_map(|step| Some((at(FailoverStage::Sent(step.number))?, &step.action)));

    let moving = sent.min_by_key(|(after, _)| *after);
    let (after, action) = moving.map_or(
        (confirmed, "move the leaders".to_owned()),
        |(after, action)| {
            let text = match action {
                Action::RemoveFromIsr { broker, .. } => format!("take {broker} out of the ISR"),
                _ => "move the leaders".to_owned(),
            };
            (after, text)
        },
    );

    (
        Duration::from_micros(after.saturating_sub(confirmed)),
        action,
    )
}

/// Says how many partitions of a topic each broker takes over: "b2 leads 3 partitions, b3 leads 3".
fn new_leaders(plan: &Plan, topic: TopicId) -> String {
    let mut leads: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for choice in &plan.choices {
        let partitions = choice
            .partitions
            .iter()
            .filter(|partition| partition.topic == topic)
            .count();
        if let Some(chosen) = choice.chosen
            && partitions > 0
        {
            *leads.entry(chosen).or_default() += partitions;
        }
    }

    let mut text = String::new();
    for (broker, partitions) in leads {
        // Only the first number needs its noun.
        let next = match (text.is_empty(), partitions) {
            (true, 1) => " partition",
            (true, _) => " partitions",
            (false, _) => "",
        };
        text.push_str(&format!(
            "{}{broker} leads {partitions}{next}",
            if text.is_empty() { "" } else { ", " }
        ));
    }

    text
}

/// Returns one line with the time since the fault.
pub(super) fn timed(after: Duration, text: &str) -> String {
    format!("  {:>9}  {text}", seconds(after))
}

/// Returns a duration with two decimals below 10 s, and with one above.
fn seconds(after: Duration) -> String {
    let s = after.as_secs();
    let ms = after.subsec_millis();
    if s < 10 {
        format!("{s}.{:02} s", ms / 10)
    } else {
        format!("{s}.{} s", ms / 100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::fixture::history;

    #[test]
    fn demo_reports_a_failover_in_three_lines() {
        let entries: Vec<AuditEntry> = history()
            .into_iter()
            .map(|(index, record)| AuditEntry {
                topics: BTreeMap::new(),
                index,
                hash: None,
                record,
            })
            .collect();
        let completed =
            find_completed_plan(&entries, |origin| matches!(origin, Origin::Finding { .. }))
                .unwrap();
        let partitions = &completed.decision.plan.as_ref().unwrap().choices[0].partitions;

        let observed = ObservedFailover {
            fault_wall_ms: completed.decided_wall_ms - 130,
            broker: BrokerId(1),
            topic: partitions.iter().next().unwrap().topic,
            recovery: &Recovery {
                recovered_after: [(0, Some(Duration::from_millis(900)))].into(),
                watched: Duration::from_secs(30),
            },
            kafka_alone: Some(Duration::from_millis(8_900)),
        };

        let expected = [
            "     0.08 s  two of three nodes lose their connection to b1",
            "     0.13 s  decision: take b1 out of the ISR; b2 leads 1 partition, b3 leads 3",
            "     0.90 s  every partition accepts writes again          Kafka alone: 8.90 s",
        ];
        assert_eq!(failover_lines(&completed, &observed), expected);
    }
}
