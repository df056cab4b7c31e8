//! What a change does in one decision round.

use tanist_failover::plan::{LeaderMoves, refused_replica};
use tanist_failover::policy::Policy;
use tanist_model::change::plan::{ChangeStage, ChangeStep, ReplicaChange};
use tanist_model::failover::decision::{Inaction, NoPlan, RestoreObstacle};
use tanist_model::failover::snapshot::Snapshot;

#[derive(Debug)]
pub(super) enum NextPart {
    Send(ChangeStage, ChangeStep),
    /// Elect the leaders that the scorer has chosen.
    Elect(ChangeStage, LeaderMoves),
    /// Kafka moves data.
    Reassigning,
    /// Wait for a reason that people should know.
    Held(Inaction),
    Wait,
    End,
}

/// Returns how many leaders one plan of a change may move. Its plans must be short, because a
/// failover may have to wait for them.
pub(super) fn elections_max(policy: &Policy) -> usize {
    usize::try_from(policy.limits.partitions_per_batch).map_or(1, |batch| batch.max(1))
}

/// Says for which broker Kafka accepts no new order of these partitions' replicas, if there is one.
pub(super) fn refused_order(changes: &[ReplicaChange], snapshot: &Snapshot) -> Option<NoPlan> {
    let broker = changes
        .iter()
        .find_map(|change| refused_replica(&change.from, snapshot))?;
    let named = changes.iter().filter(|own| own.from.contains(&broker));
    let ids = named.map(|change| change.partition).collect();
    let obstacle = RestoreObstacle::ReplicaRefused(broker);
    Some(NoPlan::NotReadyToRestore(obstacle, ids))
}
