//! Checks recoveries: a person has approved each unclean election (7), and what the plan has said
//! about the replicas is true (S18).

use std::collections::BTreeMap;

use crate::consumers::ConsumerLoss;
use crate::kafka::protocol::{Reassignment, Request};
use crate::kafka::truth::{LostRange, UncleanElection};
use tanist_controller::event::OperationId;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, NodeId, PartitionId};
use tanist_model::change::plan::ChangeStep;
use tanist_model::change::recovery::{Loss, MissingReplica, PartitionRecovery};
use tanist_model::failover::plan::{Action, Origin};

use super::{Checks, Scene, Violation};

#[derive(Debug, Default)]
pub(super) struct Recoveries {
    /// The approved recoveries whose unclean elections were sent, by the partition and the leader
    /// epoch in which it had no leader.
    sent: BTreeMap<(PartitionId, LeaderEpoch), PartitionRecovery>,
    /// The unclean elections that Kafka has carried out for approved recoveries.
    elections: Vec<UncleanElection>,
    /// How many of Kafka's unclean elections have been checked, including those that other tools
    /// asked for.
    elections_checked: usize,
}

impl Recoveries {
    /// Returns whether an approved recovery explains these lost records: its new leader lacked
    /// exactly this range.
    pub(super) fn explain_range(&self, lost: &LostRange) -> bool {
        self.elections.iter().any(|election| {
            lost.partition == election.partition
                && lost.from == election.kept_by(election.leader)
                && lost.to == election.acknowledged_end
        })
    }

    /// Returns whether an approved recovery has lost the record that a consumer misses.
    pub(super) fn explain_consumer_loss(&self, loss: &ConsumerLoss) -> bool {
        self.elections
            .iter()
            .any(|election| loss.is_caused_by(election))
    }
}

impl Checks {
    /// Returns the recoveries in an operation's step. `None` unless a person has approved all of
    /// them, with these replicas and these losses.
    pub(super) fn approved_recoveries(
        &self,
        node: NodeId,
        operation: OperationId,
    ) -> Option<Vec<PartitionRecovery>> {
        let (record, number, _) = self.operations.get(&(node, operation))?;
        let permits = self.permits.get(&node)?;
        let plan = &permits.iter().find(|permit| permit.record == *record)?.plan;
        let step = plan.steps.iter().find(|step| step.number == *number)?;
        let Action::Change(ChangeStep::Recover { partitions }) = &step.action else {
            return None;
        };
        let Origin::Change { change, .. } = &plan.origin else {
            return None;
        };

        let change = self.changes.get(change)?;
        let is_approved = !change.approvals.is_empty()
            && partitions
                .iter()
                .all(|recovery| change.recoveries.contains(recovery));
        is_approved.then(|| partitions.clone())
    }

    /// Checks that an unclean election names only partitions of an approved recovery.
    pub(super) fn check_unclean_election(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        partitions: &[PartitionId],
        approved: &[PartitionRecovery],
    ) -> Result<(), Violation> {
        if partitions.is_empty() {
            let what = "asks for an unclean election that names no partition".to_owned();
            return scene.fail("7", Some(node), what);
        }

        for id in partitions {
            let Some(recovery) = approved.iter().find(|recovery| recovery.partition == *id) else {
                let what = format!("asks for an unclean election of {id} without an approval");
                return scene.fail("7", Some(node), what);
            };
            self.recoveries
                .sent
                .insert((*id, recovery.leader_epoch), recovery.clone());
        }

        Ok(())
    }

    /// Compares the new elections of recoveries with their plans.
    pub(super) fn check_stated_losses(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let checked = self.recoveries.elections_checked;
        for election in truth.unclean_elections().iter().skip(checked) {
            self.recoveries.elections_checked += 1;
            let key = (election.partition, election.leaderless_epoch);
            let Some(recovery) = self.recoveries.sent.remove(&key) else {
                continue;
            };

            self.count_check("S18");
            self.recoveries.elections.push(election.clone());
            if let Some(what) = wrong_statement(&recovery, election) {
                scene.fail("S18", None, what)?;
            }
        }

        Ok(())
    }
}

/// Describes a false statement in a recovery's plan, if there is one. Either another replica has
/// more acknowledged records than the chosen one, or the stated loss of the elected replica is
/// wrong.
fn wrong_statement(recovery: &PartitionRecovery, election: &UncleanElection) -> Option<String> {
    let id = recovery.partition;
    let chosen = recovery.best.replica.broker;
    for other in &recovery.others {
        let other = other.replica.broker;
        if election.kept_by(other) > election.kept_by(chosen) {
            return Some(format!(
                "{chosen} is chosen for {id}, but {other} has more acknowledged records"
            ));
        }
    }

    // The plan states no loss for a replica that has not responded.
    let leader = election.leader;
    let stated = recovery
        .survivors()
        .find(|known| known.replica.broker == leader)?
        .loss;
    let kept = election.kept_by(leader);
    let lost = election.acknowledged_end.saturating_sub(kept);
    let holds = match stated {
        Loss::Nothing => lost == 0,
        // The plan counts offsets below the high watermark, whatever their producers' `acks` were.
        Loss::AtLeast(records) => records <= lost.max(election.high_watermark.saturating_sub(kept)),
        Loss::Unknown => true,
    };

    (!holds)
        .then(|| format!("{leader} lacks {lost} records of {id}, but the plan states {stated:?}"))
}

/// Returns whether the plan says that the recovery may remove this broker's replica.
pub(super) fn may_remove(recovery: &PartitionRecovery, broker: BrokerId) -> bool {
    matches!(
        recovery.missing.get(&broker),
        Some(MissingReplica::Unregistered | MissingReplica::DownOrUnregistered)
    )
}

/// Returns whether a list has the surviving replicas by rank, and then the other replicas that must
/// stay.
pub(super) fn is_planned_order(recovery: &PartitionRecovery, order: &[BrokerId]) -> bool {
    let ranked: Vec<BrokerId> = recovery
        .survivors()
        .map(|known| known.replica.broker)
        .collect();
    order.starts_with(&ranked)
        && order
            .iter()
            .all(|broker| recovery.replicas.contains(broker))
        && recovery
            .replicas
            .iter()
            .all(|broker| order.contains(broker) || may_remove(recovery, *broker))
}

/// Returns the recovery that an entry of a request belongs to, and the entry's list of replicas.
pub(super) fn recovery_and_order<'a>(
    recoveries: &'a [PartitionRecovery],
    sent: &'a Reassignment,
) -> Option<(&'a PartitionRecovery, &'a [BrokerId])> {
    let recovery = recoveries
        .iter()
        .find(|recovery| recovery.partition == sent.partition)?;
    Some((recovery, sent.replicas.as_deref()?))
}

/// Returns whether each list in a request leaves out a broker that may be unregistered. A recovery
/// sends such a request after Kafka 3.9 has refused the full lists.
pub(super) fn is_shortened_order(recoveries: &[PartitionRecovery], request: &Request) -> bool {
    let Request::Reassign { reassignments, .. } = request else {
        return false;
    };

    !reassignments.is_empty()
        && reassignments.iter().all(|sent| {
            recovery_and_order(recoveries, sent).is_some_and(|(recovery, order)| {
                recovery
                    .missing_because(MissingReplica::DownOrUnregistered)
                    .any(|broker| !order.contains(&broker))
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{Offset, TopicId};
    use tanist_model::change::recovery::{ElectableReplica, SurvivingReplica};

    fn replica(broker: i32, loss: Loss) -> ElectableReplica {
        let replica = SurvivingReplica {
            broker: BrokerId(broker),
            last_epoch: None,
            last_epoch_start: Offset(0),
            log_end_offset: Offset(0),
            high_watermark: Offset(0),
            open_transactions: None,
        };
        ElectableReplica { replica, loss }
    }

    /// Returns whether S18 holds if the chosen replica and the other one have this many of 100
    /// records.
    fn holds(stated: Loss, chosen: u64, other: u64) -> bool {
        let partition = PartitionId {
            topic: TopicId([1; 16]),
            number: 0,
        };
        let recovery = PartitionRecovery {
            partition,
            leader_epoch: LeaderEpoch(1),
            replicas: [1, 2, 3].map(BrokerId).to_vec(),
            awaited: [BrokerId(1)].into(),
            best: replica(3, stated),
            others: vec![replica(2, Loss::Unknown)],
            missing: [(BrokerId(1), MissingReplica::Down)].into(),
        };
        let election = UncleanElection {
            partition,
            leaderless_epoch: LeaderEpoch(1),
            leader: BrokerId(3),
            acknowledged_end: 100,
            high_watermark: 100,
            kept_records: [(BrokerId(3), chosen), (BrokerId(2), other)].into(),
        };
        wrong_statement(&recovery, &election).is_none()
    }

    #[test]
    fn statement_that_is_wrong_by_one_record_is_a_violation() {
        assert!(holds(Loss::Nothing, 100, 50));
        assert!(!holds(Loss::Nothing, 99, 50));
        assert!(holds(Loss::AtLeast(10), 90, 50));
        assert!(!holds(Loss::AtLeast(11), 90, 50));
        assert!(holds(Loss::Unknown, 50, 50));
        assert!(!holds(Loss::Unknown, 50, 51));
    }
}
