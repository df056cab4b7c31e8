//! Keeps a plan that waits for an approval valid while topics are created and deleted.
//!
//! Each decision round plans anew, and each new or deleted partition changes the plan's digest. On
//! a cluster in use, every approval would then name a plan that is already replaced. So the waiting
//! plan stays valid for its partitions that still exist, and new partitions get a later plan.

use std::collections::{BTreeMap, BTreeSet};

use crate::state::PendingApproval;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::plan::{Action, Origin, Plan};
use tanist_model::failover::snapshot::Snapshot;

/// Returns whether a new plan does the same as the one that waits for an approval. They may differ
/// in partitions that were created or deleted since, and in new leaders that are equally good apart
/// from their load.
pub(super) fn does_the_same(pending: &PendingApproval, new: &Plan, snapshot: &Snapshot) -> bool {
    let old = &pending.plan;
    if old.origin != new.origin || old.also_failed != new.also_failed || old.risk != new.risk {
        return false;
    }
    if old.leaves_election_to_kafka() != new.leaves_election_to_kafka() {
        return false;
    }

    let mut old_effects = effects(old);
    old_effects.retain(|(id, _)| snapshot.metadata.partitions.contains_key(id));
    let mut new_effects = effects(new);
    if let Origin::Finding { .. } = old.origin {
        new_effects.retain(|(id, _)| pending.known_partitions.contains(id));
    }
    !old_effects.is_empty() && old_effects == new_effects && are_leaders_as_good(old, new)
}

/// Returns the effects of a plan: `(partition, None)` for each partition that it changes, and
/// `(partition, Some(broker))` for each broker that it takes out of an ISR.
fn effects(plan: &Plan) -> BTreeSet<(PartitionId, Option<BrokerId>)> {
    let mut effects = BTreeSet::new();
    for step in &plan.steps {
        for id in step
            .action
            .moves()
            .iter()
            .flat_map(|moved| moved.partitions.iter())
        {
            effects.insert((id, None));
            if let Action::RemoveFromIsr { broker, .. } = step.action {
                effects.insert((id, Some(broker)));
            }
        }
    }
    effects
}

fn are_leaders_as_good(old: &Plan, new: &Plan) -> bool {
    let elected = old
        .elections()
        .flat_map(|moved| moved.partitions.iter().map(|id| (id, moved.new_leader)));
    let next = old.next_leaders.iter().flat_map(|choice| {
        let partitions = choice.partitions.iter();
        partitions.filter_map(|id| Some((id, choice.chosen?)))
    });
    let old_leaders: BTreeMap<PartitionId, BrokerId> = elected.chain(next).collect();

    new.choices.iter().chain(&new.next_leaders).all(|choice| {
        let rank = |broker: BrokerId| Some(choice.candidate(broker)?.score()?.without_load());
        let best = choice.chosen.and_then(rank);
        choice
            .partitions
            .iter()
            .filter_map(|id| old_leaders.get(&id).copied())
            .all(|leader| choice.chosen == Some(leader) || (best.is_some() && rank(leader) == best))
    })
}
