//! Makes the reassignments that remove replicas safe.
//!
//! Kafka ends a reassignment by itself. If that removes the leader's replica, it elects the
//! first follower in the list, even one that lacks many records. So the leadership moves before, to
//! a replica that the scorer chooses and under the guard's limit. If no replica that stays can take
//! it, the new replicas are added first, and the old ones are removed after the election. Both
//! need a list that names the old replicas, so they wait while one is on a cordoned broker.
//!
//! Kafka also does not ask how many replicas are left in sync. A reassignment that would leave too
//! few waits, and is cancelled if it runs already.

use std::collections::BTreeSet;

use super::next_part::{NextPart, elections_max, refused_order};
use super::stop::{cancel, leaves_too_few};
use crate::failover::decision::DecisionContext;
use tanist_failover::plan::{kafka_accepts, moves_before_removal};
use tanist_failover::score::ineligible_broker;
use tanist_failover::votes::gray_failure;
use tanist_model::audit::change::Change;
use tanist_model::change::plan::{ChangeStage, ChangeStep, ReplicaChange};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::plan::Ineligible;
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::Snapshot;

/// Returns what to do next about a batch of reassignments that Kafka has not begun.
pub(super) fn next_part(
    stage: ChangeStage,
    batch: Vec<ReplicaChange>,
    round: &DecisionContext<'_, '_>,
) -> NextPart {
    let snapshot = round.snapshot;
    let (led, mut ready): (Vec<_>, Vec<_>) = batch
        .into_iter()
        .partition(|change| needs_other_leader(change, snapshot));
    let (led, refused): (Vec<_>, Vec<_>) = led
        .into_iter()
        .partition(|change| kafka_accepts(&change.from, snapshot));
    let mut chosen = moves_before_removal(&led, snapshot, &round.step.options.policy);

    let mut without_successor = Vec::new();
    for change in led {
        if chosen.kept.binary_search(&change.partition).is_err() {
            continue;
        }

        if change.adds_replicas() {
            let to = change.halfway();
            ready.push(ReplicaChange { to, ..change });
        } else if let Some(moved) = to_unwanted_leader(&change, round) {
            chosen.moves.push(moved);
        } else {
            without_successor.push(change.partition);
        }
    }
    if !chosen.moves.is_empty() {
        chosen
            .moves
            .truncate(elections_max(&round.step.options.policy));
        return NextPart::Elect(stage, chosen);
    }

    let (too_few, partitions): (Vec<_>, Vec<_>) = ready
        .into_iter()
        .partition(|change| leaves_too_few(change, round));
    if !partitions.is_empty() {
        NextPart::Send(stage, ChangeStep::Reassign { partitions })
    } else if !too_few.is_empty() {
        let ids = too_few.iter().map(|change| change.partition).collect();
        NextPart::Held(Inaction::Held(vec![Objection::MinIsr(ids)]))
    } else if let Some(why) = refused_order(&refused, snapshot) {
        NextPart::Held(Inaction::NoPlan(why))
    } else {
        let ids = without_successor.into_iter().collect();
        NextPart::Held(Inaction::NoPlan(NoPlan::NoEligibleReplica(ids)))
    }
}

/// Returns the step that cancels the running reassignments which must not end as things are now.
/// They are sent again once they may.
pub(super) fn cancel_unsafe(change: &Change, round: &DecisionContext<'_, '_>) -> Option<NextPart> {
    let snapshot = round.snapshot;
    let is_unsafe = |moved: &ReplicaChange| {
        let partition = snapshot.metadata.partitions.get(&moved.partition);
        let is_own = partition.is_some_and(|partition| moved.is_halfway(&partition.replicas));

        is_own
            && !change.added_first.contains(&moved.partition)
            && (needs_other_leader(moved, snapshot) || leaves_too_few(moved, round))
    };
    cancel(change, is_unsafe, round)
}

fn needs_other_leader(change: &ReplicaChange, snapshot: &Snapshot) -> bool {
    let partition = snapshot.metadata.partitions.get(&change.partition);
    partition.is_some_and(|partition| change.removes_leader_of(partition))
}

/// Returns the move to a replica that stays, and that the scorer leaves out only because it is
/// demoted or has the rule `never`. People have approved a plan that leaves the partition no other.
fn to_unwanted_leader(
    change: &ReplicaChange,
    round: &DecisionContext<'_, '_>,
) -> Option<ReplicaChange> {
    let snapshot = round.snapshot;
    let partition = snapshot.metadata.partitions.get(&change.partition)?;
    let policy = &round.step.options.policy;
    let can_lead = |broker| {
        let why = ineligible_broker(broker, &BTreeSet::new(), snapshot, policy);
        // The rule `never` hides the reasons that are checked after it.
        matches!(why, None | Some(Ineligible::ExcludedBySetting))
            && !snapshot.may_lead(broker).is_suspected()
            && gray_failure(broker, snapshot, policy).is_none()
    };
    let mut staying = change.to.iter().copied();
    let leader = staying.find(|own| partition.isr.contains(own) && can_lead(*own))?;

    let mut to = change.from.clone();
    to.sort_by_key(|replica| *replica != leader);
    Some(ReplicaChange {
        to,
        ..change.clone()
    })
}
