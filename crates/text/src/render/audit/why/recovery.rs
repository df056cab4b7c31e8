//! Explains a partition that has no leader, or that got its leader from `tanist recover`.

use tanist_model::answer::response::{AnswerFound, Explanation};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{ChangeId, IncidentId, RecordIndex};
use tanist_model::change::recovery::PartitionRecovery;
use tanist_model::failover::decision::Decision;
use tanist_model::failover::plan::Action;
use tanist_model::operator::question::NamedPartition;

use super::ExplanationDraft;
use super::choice::outcome_of;
use crate::render::answer::impact::begin_with;
use crate::render::change::recovery::replica_lines;
use crate::render::formatting::{TopicNames, escape, utc_seconds};
use crate::{actions, text};

/// A decision to elect the best replica of a partition.
pub(super) struct RecordedRecovery<'a> {
    pub(super) index: RecordIndex,
    record: &'a AuditRecord,
    decision: &'a Decision,
    change: ChangeId,
    recovery: &'a PartitionRecovery,
}

/// Finds the newest recovery of a partition. With an `incident`, only its audit records count.
pub(super) fn find_recovery<'a>(
    asked: &NamedPartition,
    incident: Option<IncidentId>,
    records: &'a [(RecordIndex, AuditRecord)],
) -> Option<RecordedRecovery<'a>> {
    records.iter().rev().find_map(|(index, record)| {
        let Body::Decided(decision) = &record.body else {
            return None;
        };
        if incident.is_some() && record.incident != incident {
            return None;
        }

        let Action::Change(step) = &decision.plan.as_ref()?.steps.first()?.action else {
            return None;
        };
        let topics = TopicNames::from_metadata(&decision.snapshot.metadata).topic_ids(&asked.topic);
        let recovery = step.recoveries().iter().find(|recovery| {
            recovery.partition.number == asked.number && topics.contains(&recovery.partition.topic)
        })?;

        Some(RecordedRecovery {
            index: *index,
            record,
            decision,
            change: ChangeId(record.incident?),
            recovery,
        })
    })
}

impl RecordedRecovery<'_> {
    /// Names the new leader, and compares its replica with the others.
    pub(super) fn explain(
        &self,
        asked: &NamedPartition,
        records: &[(RecordIndex, AuditRecord)],
        reply: &mut ExplanationDraft,
    ) {
        let outcome = outcome_of(self.index, self.record, self.decision, records);
        let is_confirmed = outcome.is_some_and(|(_, outcome)| {
            outcome.has_worked() && !outcome.has_refused(self.recovery.partition)
        });
        let (verb, but) = if is_confirmed {
            ("became", "")
        } else {
            ("was chosen as", ", but its election is not confirmed")
        };

        let leader = self.recovery.new_leader();
        let name = escape(&asked.to_string());
        let change = self.change;
        let at = utc_seconds(self.record.wall_ms);
        reply.add_cited(
            self.index,
            format!("{leader} {verb} leader of {name} in {change} at {at} UTC{but}"),
        );
        if let Some((index, _)) = outcome {
            reply.cite(index);
        }

        reply.add_line(text!(
            "  the partition had no leader, and a person approved its recovery: {}",
            actions::records_of(change)
        ));
        let names = TopicNames::from_metadata(&self.decision.snapshot.metadata);
        for line in replica_lines(&[self.recovery], &names) {
            reply.add_line(line);
        }
    }
}

/// Begins an answer by saying that a partition has no leader, and what to do. This fact comes from
/// Kafka's metadata, because the audit log does not record that a partition has lost its leader.
pub fn add_missing_leader(explanation: &mut Explanation, partition: &NamedPartition) {
    let first = text!(
        "{} has no leader, according to the last metadata from Kafka. Start its brokers with the \
         old disks if you can. Otherwise, recover first (`{}`), and replace brokers or disks only \
         afterwards.",
        escape(&partition.to_string()),
        actions::recover_all()
    );
    if explanation.found == AnswerFound::No {
        explanation.lines.clear();
        explanation.actions.clear();
    }
    begin_with(explanation, first);
}
