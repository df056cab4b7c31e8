//! Reads the log end offsets of a step's partitions just before the step replaces leaders that
//! still accept writes. A follower can have fallen behind since the regular readings. Before a
//! planned move, such as a failback, the read also checks whether the old leaders have the newest
//! metadata.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::StepContext;
use crate::event::Effect;
use tanist_failover::guard::LossBudget;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{LOG_END_OFFSET_INTERVAL, ProbeKind, ProbeRequest};
use tanist_model::failover::plan::{Plan, Step};

#[derive(Debug)]
pub(super) struct LagRead {
    pub(super) began_at: Timestamp,
    /// Each partition with its old and its new leader.
    elections: Vec<(PartitionId, BrokerId, BrokerId)>,
    /// All ISR members of the partitions, if a person has accepted a loss of records. They are read
    /// too, because another follower may have caught up since the approval.
    rivals: Vec<(PartitionId, BrokerId)>,
    /// The old leaders whose metadata lag is read too.
    lag_wanted: BTreeSet<BrokerId>,
}

impl LagRead {
    /// Asks the ISR members of the step's partitions for their log end offsets. Returns `None` if
    /// the step replaces no leader that still accepts writes.
    pub(super) fn begin(
        context: &mut StepContext<'_>,
        plan: &Plan,
        step: &Step,
        budget: &LossBudget,
    ) -> Option<Self> {
        let lacks_followers = plan
            .failed_brokers()
            .any(|(_, kind)| kind.lacks_followers());
        if !plan.origin.can_wait() && !lacks_followers {
            return None;
        }

        let metadata = context.metadata()?;
        let mut elections = Vec::new();
        let mut rivals = Vec::new();
        let mut sample: BTreeMap<BrokerId, BTreeSet<PartitionId>> = BTreeMap::new();
        for election in step.elections() {
            let id = election.partition;
            if let Some(leader) = election.present_leader(metadata)
                && let Some(partition) = metadata.partitions.get(&id)
            {
                elections.push((id, leader, election.new_leader));
                for member in &partition.isr {
                    sample.entry(*member).or_default().insert(id);
                    if lacks_followers && budget.is_loss_approved() {
                        rivals.push((id, *member));
                    }
                }
            }
        }
        if elections.is_empty() {
            return None;
        }

        context
            .effects
            .push(Effect::Probe(ProbeRequest::Sample(sample)));

        let mut lag_wanted = BTreeSet::new();
        if plan.origin.can_wait() {
            lag_wanted.extend(elections.iter().map(|(_, old_leader, _)| *old_leader));
            let excluded = context
                .observations
                .tracker
                .unhealthy_brokers(context.now.at);
            context
                .effects
                .push(Effect::Probe(ProbeRequest::Quorum { excluded }));
        }

        Some(Self {
            began_at: context.now.at,
            elections,
            rivals,
            lag_wanted,
        })
    }

    /// Returns whether the read is over: each broker that matters has responded or cannot be
    /// reached, or the time is up. Slow brokers get some seconds, because they are the ones from
    /// which people move leadership away.
    pub(super) fn has_ended(&self, context: &StepContext<'_>) -> bool {
        if context.now.at.since(self.began_at) >= LOG_END_OFFSET_INTERVAL {
            return true;
        }

        let tracker = &context.observations.tracker;
        let knows_lag = |broker: &BrokerId| tracker.knows_metadata_lag_at(*broker, self.began_at);
        if !self.lag_wanted.iter().all(knows_lag) {
            return false;
        }

        let errors = &tracker.readings().broker_probe_errors;
        let unreachable: BTreeSet<BrokerId> = tracker.unreachable_brokers().collect();
        self.elections
            .iter()
            .flat_map(|&(id, old_leader, new_leader)| [(id, old_leader), (id, new_leader)])
            .chain(self.rivals.iter().copied())
            .all(|(id, broker)| {
                self.has_response(context, &id, broker)
                    || unreachable.contains(&broker)
                    || errors.contains_key(&(ProbeKind::Offsets, broker))
            })
    }

    /// Returns the partitions whose leaders have not responded.
    pub(super) fn without_response(&self, context: &StepContext<'_>) -> Vec<PartitionId> {
        self.elections
            .iter()
            .filter(|(id, leader, _)| !self.has_response(context, id, *leader))
            .map(|(id, ..)| *id)
            .collect()
    }

    fn has_response(&self, context: &StepContext<'_>, id: &PartitionId, broker: BrokerId) -> bool {
        // A response must also be recent, because this node may have been suspended since it
        // arrived.
        let oldest = self
            .began_at
            .max(context.now.at.minus(LOG_END_OFFSET_INTERVAL));
        let logs = context
            .observations
            .tracker
            .readings()
            .log_end_offsets
            .get(&broker);
        logs.is_some_and(|logs| logs.counted_until(id) >= oldest)
    }
}
