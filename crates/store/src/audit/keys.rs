//! Extracts the keys by which a record can be found.
//!
//! Only records that introduce brokers or partitions, such as decisions, are indexed by them. Later
//! records such as outcomes and approvals are indexed by incident only. Otherwise, an incident with
//! 10,000 partitions would add that many index entries per record.

use std::collections::BTreeSet;

use super::layout::IndexKeys;
use tanist_model::audit::change::ChangeRecord;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId, RecordIndex};
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::decision::Decision;
use tanist_model::failover::plan::{Action, Move, Origin, Plan};

impl IndexKeys {
    /// Derives the keys from a record. If the record opens an incident or a change, `index` becomes
    /// the ID of that incident or change.
    pub fn from_record(index: RecordIndex, record: &AuditRecord) -> Self {
        let mut mentioned = MentionedIds::default();
        mentioned.add_body(&record.body);
        // An incident has the index of its first record as ID.
        let opened = matches!(
            record.body,
            Body::IncidentOpened(_) | Body::Change(ChangeRecord::Requested { .. })
        )
        .then_some(IncidentId(index.0));
        Self {
            incident: record.incident.or(opened),
            brokers: mentioned.brokers,
            partitions: mentioned.partitions,
            at: record.at,
            wall_ms: record.wall_ms,
            ends_blind_time: matches!(
                record.body,
                Body::TrioRecovered { .. } | Body::Unwatched { .. }
            ),
        }
    }
}

#[derive(Default)]
struct MentionedIds {
    brokers: BTreeSet<BrokerId>,
    partitions: BTreeSet<PartitionId>,
}

impl MentionedIds {
    fn add_body(&mut self, body: &Body) {
        match body {
            Body::IncidentOpened(finding)
            | Body::FailedAgain(finding)
            | Body::IncidentReclassified { to: finding, .. } => {
                self.brokers.extend([finding.broker])
            }
            Body::Decided(decision) => self.add_decision(decision),
            Body::BrokerChanged { broker, .. } => self.brokers.extend([*broker]),
            Body::MaintenanceBegan { brokers, .. } | Body::MaintenanceEnded { brokers, .. } => {
                self.brokers.extend(brokers);
            }
            Body::Alert { .. }
            | Body::AlertEnded { .. }
            | Body::AuditLogRebuilt { .. }
            | Body::AuditGap { .. }
            | Body::Initialized { .. }
            | Body::TrioLeaderElected
            | Body::Unwatched { .. }
            | Body::TrioRecovered { .. }
            | Body::MemberJoined { .. }
            | Body::LeadershipTransferred { .. }
            | Body::PolicyChanged { .. }
            | Body::InactionRepeated { .. }
            | Body::IntentExtended { .. }
            | Body::Outcome(_)
            | Body::FailedOverTogether(_)
            | Body::WriteOutage(_)
            | Body::RequestEnded { .. }
            | Body::Review(_)
            | Body::Approved { .. }
            | Body::Rejected { .. }
            | Body::Withdrawn { .. }
            | Body::Paused { .. }
            | Body::Resumed { .. }
            | Body::PauseFileChanged { .. }
            | Body::RequestsRefused { .. }
            | Body::NodeSettingsChanged { .. }
            | Body::NodeVersionChanged { .. }
            | Body::IncidentClosed { .. }
            | Body::Restart { .. }
            | Body::Change(_) => {}
        }
    }

    fn add_decision(&mut self, decision: &Decision) {
        self.brokers
            .extend(decision.finding.iter().map(|finding| finding.broker));
        if let Some(plan) = &decision.plan {
            self.add_plan(plan);
        }
    }

    fn add_plan(&mut self, plan: &Plan) {
        match &plan.origin {
            Origin::Finding { broker, .. }
            | Origin::Failback { broker, .. }
            | Origin::Isolation { broker, .. } => self.brokers.extend([*broker]),
            Origin::Undo { .. } | Origin::UnwantedRemoval { .. } | Origin::Change { .. } => {}
        }

        for step in &plan.steps {
            match &step.action {
                Action::RemoveFromIsr { moves, .. }
                | Action::ReorderAndElect { moves }
                | Action::ElectPreferred { moves } => {
                    moves.iter().for_each(|change| self.add_move(change));
                }
                Action::Unregister { broker } | Action::Isolate { broker } => {
                    self.brokers.extend([*broker])
                }
                Action::Change(
                    ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions },
                ) => self
                    .partitions
                    .extend(partitions.iter().map(|change| change.partition)),
                Action::Change(ChangeStep::Recover { partitions }) => {
                    for recovery in partitions {
                        self.partitions.insert(recovery.partition);
                        self.brokers.extend(&recovery.replicas);
                    }
                }
                Action::Change(_) => {}
            }
        }

        for choice in plan.choices.iter().chain(&plan.next_leaders) {
            // Include the candidates that were not chosen, so that `tanist why` can explain them.
            self.brokers
                .extend(choice.candidates.iter().map(|candidate| candidate.broker));
            self.partitions.extend(choice.partitions.iter());
        }

        for order in &plan.undo {
            self.partitions.extend(order.partitions.iter());
        }
    }

    fn add_move(&mut self, partition_move: &Move) {
        self.brokers.extend(partition_move.leader);
        self.brokers.insert(partition_move.new_leader);
        self.partitions.extend(partition_move.partitions.iter());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::audit::record::RECORD_VERSION;
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::basics::ids::{Digest, LeaderEpoch, NodeId, Term, TopicId};
    use tanist_model::basics::risk::Risk;
    use tanist_model::basics::time::LogTime;
    use tanist_model::failover::plan::{Step, StepCondition};

    fn record(incident: Option<IncidentId>, body: Body) -> AuditRecord {
        let by = NodeId(1);
        let term = Term(2);
        let policy = Digest([3; 32]);
        AuditRecord {
            version: RECORD_VERSION,
            at: LogTime(4),
            wall_ms: 5,
            written_by: by,
            term,
            policy,
            incident,
            login: None,
            body,
        }
    }

    #[test]
    fn record_without_a_plan_is_indexed_by_incident_and_time() {
        let keys = IndexKeys::from_record(
            RecordIndex(9),
            &record(Some(IncidentId(7)), Body::TrioLeaderElected),
        );
        let expected = IndexKeys {
            incident: Some(IncidentId(7)),
            at: LogTime(4),
            wall_ms: 5,
            ..IndexKeys::default()
        };
        assert_eq!(keys, expected);
    }

    #[test]
    fn plan_is_indexed_by_its_brokers_and_partitions() {
        let topic = TopicId([1; 16]);
        let partitions: BTreeSet<PartitionId> =
            [4, 5, 9].map(|number| PartitionId { topic, number }).into();
        let elect = Move {
            partitions: partitions.iter().copied().collect(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(3),
            old_replicas: vec![BrokerId(1), BrokerId(2), BrokerId(4)],
            new_replicas: vec![BrokerId(2), BrokerId(1), BrokerId(4)],
            new_leader: BrokerId(2),
        };

        let step = Step {
            number: 1,
            when: StepCondition::Immediately,
            action: Action::ReorderAndElect { moves: vec![elect] },
            preconditions: Vec::new(),
        };
        let plan = Plan {
            parent: None,
            also_failed: [].into(),
            origin: Origin::Failback {
                broker: BrokerId(7),
                incident: IncidentId(3),
            },
            risk: Risk::Reversible,
            steps: vec![step],
            undo: Vec::new(),
            records_at_risk: Vec::new(),
            left_in_isr: Vec::new(),
            choices: Vec::new(),
            next_leaders: Vec::new(),
        };

        assert!(to_canonical_bytes(&plan).is_ok());
        let mut mentioned = MentionedIds::default();
        mentioned.add_plan(&plan);
        assert_eq!(
            mentioned.brokers,
            BTreeSet::from([BrokerId(1), BrokerId(2), BrokerId(7)])
        );
        assert_eq!(mentioned.partitions, partitions);
    }
}
