//! Keeps the remedies that Tanist has tried for stuck partitions, so that every node knows which one
//! comes next.

use super::State;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::outcome::{Outcome, StepStatus};
use tanist_model::failover::plan::{Action, Plan};
use tanist_model::failover::replication::{StuckRemedy, TriedRemedy};
use tanist_model::kafka::metadata::PartitionSet;

impl State {
    /// Returns all tried remedies, each with the broker that it has taken out of an ISR or has
    /// replaced as leader.
    pub(crate) fn tried_remedies(&self) -> impl Iterator<Item = (BrokerId, &TriedRemedy)> {
        self.brokers.iter().flat_map(|(broker, status)| {
            let remedies = status.repair.tried_remedies.iter();
            remedies.map(|remedy| (*broker, remedy))
        })
    }
}

/// Adds to `tried` what a plan has done to `broker`, if it was a plan against stopped replication.
pub(super) fn note_remedies(
    tried: &mut Vec<TriedRemedy>,
    broker: BrokerId,
    plan: &Plan,
    outcome: &Outcome,
) {
    let mut failed = plan.failed_brokers();
    if !failed.any(|(failed, kind)| failed == broker && kind.stops_replication()) {
        return;
    }

    for (step, result) in plan.steps.iter().zip(&outcome.steps) {
        let StepStatus::Done { applied, .. } = &result.status else {
            continue;
        };

        for moved in step.action.moves() {
            let remedy = match step.action {
                Action::RemoveFromIsr {
                    broker: removed, ..
                } if removed == broker => StuckRemedy::RemoveFromIsr(broker),
                _ if moved.leader == Some(broker) && moved.new_leader != broker => {
                    StuckRemedy::Elect(moved.new_leader)
                }
                _ => continue,
            };
            let partitions: PartitionSet = moved
                .partitions
                .iter()
                .filter(|id| applied.contains(id))
                .collect();

            forget_earlier(tried, remedy, &partitions);
            tried.push(TriedRemedy {
                remedy,
                partitions,
                leader_epoch: moved.leader_epoch,
            });
        }
    }
    tried.retain(|known| !known.partitions.is_empty());
}

/// Takes these partitions out of the earlier remedies of the same kind, so that the list cannot
/// grow with the number of plans.
fn forget_earlier(tried: &mut [TriedRemedy], remedy: StuckRemedy, partitions: &PartitionSet) {
    for earlier in tried {
        if std::mem::discriminant(&earlier.remedy) == std::mem::discriminant(&remedy) {
            let others = earlier
                .partitions
                .iter()
                .filter(|id| !partitions.contains(id));
            earlier.partitions = others.collect();
        }
    }
}
