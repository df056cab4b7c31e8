//! What a change does in one decision round.

use tanist_failover::plan::LeaderMoves;
use tanist_failover::policy::Policy;
use tanist_model::change::plan::{ChangeStage, ChangeStep};
use tanist_model::failover::decision::Inaction;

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
