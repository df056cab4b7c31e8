//! Finds out whether the whole ISR has applied the elections of a change. Its next step waits for
//! that.
//!
//! A broker can fetch the metadata log in time and still apply it late. It then neither hands over
//! its partitions nor fetches from their new leaders, so each further election would stop more
//! writes. Each replica reports the leader epoch that it has applied with its log end offset.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::StepContext;
use crate::event::Effect;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{ProbeKind, ProbeRequest};
use tanist_model::kafka::metadata::PartitionSet;

/// Returns the brokers that have not applied these elections, and reads their offsets again if
/// `read_due_at` has come. Kafka removes such a broker from the ISR after a while, so a replica
/// outside of the ISR counts too, if it reports the old leader epoch.
///
/// There is no wait for a broker that cannot be read or has an incident. The guard judges those
/// before the next step.
pub(crate) fn await_isr(
    replaced_epochs: &[(LeaderEpoch, PartitionSet)],
    read_due_at: &mut Timestamp,
    read_interval: Duration,
    context: &mut StepContext<'_>,
) -> BTreeSet<BrokerId> {
    let tracker = &context.observations.tracker;
    let readings = tracker.readings();
    let with_incident = context.state.outages().map(|(broker, _)| broker);
    let failed: BTreeSet<BrokerId> = tracker.unreachable_brokers().chain(with_incident).collect();
    let can_be_read = |broker: &BrokerId| {
        let errors = &readings.broker_probe_errors;
        !failed.contains(broker) && !errors.contains_key(&(ProbeKind::Offsets, *broker))
    };

    let mut awaited: BTreeMap<BrokerId, BTreeSet<PartitionId>> = BTreeMap::new();
    for (old_epoch, partitions) in replaced_epochs {
        for id in partitions.iter() {
            let Some(partition) = readings.metadata().and_then(|all| all.partitions.get(&id))
            else {
                continue;
            };

            for broker in partition.replicas.iter().filter(|own| can_be_read(own)) {
                let logs = readings.log_end_offsets.get(broker);
                let is_awaited = match logs.and_then(|logs| logs.get(&id)) {
                    Some((end, _)) => end.leader_epoch.is_some_and(|own| own <= *old_epoch),
                    None => partition.isr.contains(broker),
                };
                if is_awaited {
                    awaited.entry(*broker).or_default().insert(id);
                }
            }
        }
    }

    let brokers = awaited.keys().copied().collect();
    let now = context.now.at;
    if !awaited.is_empty() && now >= *read_due_at {
        *read_due_at = now.plus(read_interval);
        let probe = ProbeRequest::Sample(awaited);
        context.effects.push(Effect::Probe(probe));
    }
    brokers
}
