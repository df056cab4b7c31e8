//! Waits until the whole ISR has applied the elections of a change, before its next step.
//!
//! A broker can fetch the metadata log in time and still apply it late. It then neither hands over
//! its partitions nor fetches from their new leaders, so each further election would stop more
//! writes. Each replica reports the leader epoch that it has applied with its log end offset.

use std::collections::{BTreeMap, BTreeSet};

use super::VERIFY_INTERVAL;
use crate::context::StepContext;
use crate::event::Effect;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{ProbeKind, ProbeRequest};
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::Step;

#[derive(Debug)]
pub(super) struct IsrWait {
    pub(super) began_at: Timestamp,
    read_due_at: Timestamp,
    /// The replicas that have not yet left the leader epoch from before the election.
    awaited: Vec<(PartitionId, BrokerId, LeaderEpoch)>,
}

impl IsrWait {
    /// Returns `None` if Kafka has made no election for these steps.
    pub(super) fn begin<'a>(
        context: &StepContext<'_>,
        sent: impl Iterator<Item = (&'a Step, &'a StepStatus)>,
    ) -> Option<Self> {
        let metadata = context.metadata()?;
        let mut awaited = Vec::new();
        for (step, status) in sent {
            let StepStatus::Done { applied, .. } = status else {
                continue;
            };

            let moves = step.action.moves().iter();
            for moved in moves.filter(|moved| moved.leader != Some(moved.new_leader)) {
                for id in moved.partitions.iter().filter(|id| applied.contains(id)) {
                    let isr = metadata
                        .partitions
                        .get(&id)
                        .into_iter()
                        .flat_map(|own| &own.isr);
                    awaited.extend(isr.map(|member| (id, *member, moved.leader_epoch)));
                }
            }
        }

        (!awaited.is_empty()).then_some(Self {
            began_at: context.now.at,
            read_due_at: context.now.at,
            awaited,
        })
    }

    /// Returns whether all replicas have applied the elections. If not, reads them again in time.
    ///
    /// There is no wait for a broker that has left the ISR, cannot be read, or has an incident. The
    /// guard judges those before the next step.
    pub(super) fn has_ended(&mut self, context: &mut StepContext<'_>) -> bool {
        let tracker = &context.observations.tracker;
        let readings = tracker.readings();
        let with_incident = context.state.outages().map(|(broker, _)| broker);
        let failed: BTreeSet<BrokerId> =
            tracker.unreachable_brokers().chain(with_incident).collect();
        self.awaited.retain(|(id, broker, old_epoch)| {
            let partition = readings.metadata().and_then(|all| all.partitions.get(id));
            let reading = readings
                .log_end_offsets
                .get(broker)
                .and_then(|logs| logs.get(id));
            let has_applied =
                reading.is_some_and(|(end, _)| end.leader_epoch.is_none_or(|own| own > *old_epoch));

            !has_applied
                && partition.is_some_and(|partition| partition.isr.contains(broker))
                && !failed.contains(broker)
                && !readings
                    .broker_probe_errors
                    .contains_key(&(ProbeKind::Offsets, *broker))
        });

        let now = context.now.at;
        if !self.awaited.is_empty() && now >= self.read_due_at {
            let mut sample: BTreeMap<BrokerId, BTreeSet<PartitionId>> = BTreeMap::new();
            for (id, broker, _) in &self.awaited {
                sample.entry(*broker).or_default().insert(*id);
            }
            context
                .effects
                .push(Effect::Probe(ProbeRequest::Sample(sample)));
            self.read_due_at = now.plus(VERIFY_INTERVAL);
        }

        self.awaited.is_empty()
    }
}
