//! Situations that several tests share.

use super::world::{VICTIM, World};
use tanist_model::topology::{BrokerState, Partition};

/// The broker has been down for seconds, and does not fetch metadata records.
pub(super) const GONE: &str = "n2 sees b1 refused 2s sent 9s\nn3 sees b1 refused 2s sent 9s\n\
    n2 metadata b1 missing\nn3 metadata b1 missing\n";

/// Kafka fences the broker.
pub(super) fn fence(world: &mut World) {
    world.topology.brokers.get_mut(&VICTIM).unwrap().state = BrokerState::Fenced;
    for partition in world.topology.partitions.values_mut() {
        partition.isr.retain(|broker| *broker != VICTIM || partition.replicas.len() == 1);
        if partition.leader == Some(VICTIM) {
            let led = Partition { leader: partition.isr.iter().next().copied(), ..partition.clone() };
            *partition = led.with_epoch_after(Some(&*partition));
        }
    }
}
