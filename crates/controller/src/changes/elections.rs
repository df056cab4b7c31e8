//! What a change waits for before and after its elections, beyond the guard's rules.

use super::next_part::NextPart;
use crate::execution::VERIFY_INTERVAL;
use crate::failover::decision::DecisionContext;
use crate::isr_wait::await_isr;
use tanist_failover::timing::REPLICATED_WITHIN;
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::plan::{ChangeStage, ChangeStep};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::Objection;

/// Leaves out of `next` the elections after a reassignment that must wait for a lagging broker.
pub(super) fn without_lagging_leaders(
    next: NextPart,
    id: ChangeId,
    change: &Change,
    round: &mut DecisionContext<'_, '_>,
) -> NextPart {
    let is_overridden = change
        .accepted_obstacles
        .contains(&ElectionObstacle::MissingRecords);
    if is_overridden || change.plan.replica_changes().next().is_none() {
        return next;
    }

    let lags = &mut round.memories.entry(id.0).or_default().recent_lags;
    lags.update(round.snapshot);
    match next {
        NextPart::Send(stage, ChangeStep::MoveLeaders { partitions }) => {
            match lags.ready(partitions, round.snapshot) {
                Ok(partitions) => NextPart::Send(stage, ChangeStep::MoveLeaders { partitions }),
                Err(lagging) => held_by(lagging),
            }
        }
        next => next,
    }
}

/// Delays the next step or the end of a change until the ISRs have applied its last elections. If
/// that takes long, the change is held, so that people learn for whom it waits.
pub(super) fn after_isr(
    next: NextPart,
    id: ChangeId,
    change: &Change,
    round: &mut DecisionContext<'_, '_>,
) -> NextPart {
    let cause = ElectionObstacle::LeaderLacksMetadata;
    let goes_on = matches!(
        next,
        NextPart::Send(ChangeStage::Step(_), _) | NextPart::Elect(..) | NextPart::End
    );
    if !goes_on || change.accepted_obstacles.contains(&cause) {
        return next;
    }

    let is_recent = round.snapshot.constraints.have_elected.contains(&id);
    let interval = if is_recent {
        VERIFY_INTERVAL
    } else {
        REPLICATED_WITHIN
    };
    let read_due_at = &mut round.memories.entry(id.0).or_default().probe_due_at;
    let brokers = await_isr(&change.replaced_epochs, read_due_at, interval, round.step);
    if brokers.is_empty() {
        next
    } else if is_recent {
        NextPart::Wait
    } else {
        held_by(BlockingFollowers {
            cause,
            brokers,
            records: None,
        })
    }
}

fn held_by(brokers: BlockingFollowers) -> NextPart {
    NextPart::Held(Inaction::Held(vec![Objection::WouldStallOrTruncate(
        brokers,
    )]))
}
