//! Which brokers look unhealthy from this node.

use std::collections::BTreeSet;

use super::BrokerTracker;
use tanist_model::ids::BrokerId;
use tanist_model::time::Timestamp;

impl BrokerTracker {
    /// Returns the number of unreachable brokers and the number of all brokers.
    ///
    /// Leaves out unreachable brokers that Kafka does not use either, or that have left the cluster. They do not suggest
    /// that this node is at fault.
    pub(super) fn count_unreachable(&self) -> (usize, usize) {
        let topology = self.readings.topology.as_ref();
        let out_of_service = |broker: &BrokerId| {
            let registration = topology.map(|current| current.topology.brokers.get(broker));
            registration.is_some_and(|known| known.is_none_or(|known| known.state.is_out_of_service()))
        };
        let unreachable = self.connections.iter().filter(|(_, connection)| connection.reachability().is_unreachable());
        let (ignored, counted): (Vec<_>, Vec<_>) = unreachable.partition(|(broker, _)| out_of_service(broker));
        (counted.len(), self.connections.len() - ignored.len())
    }

    /// Returns the brokers that are unreachable or lag in the metadata log. Their metadata may be old.
    pub fn unhealthy_brokers(&self, now: Timestamp) -> BTreeSet<BrokerId> {
        let lagging = |broker: &BrokerId| self.metadata_lags.lag_of(*broker, now).state.is_lagging();
        let unhealthy = self
            .connections
            .iter()
            .filter(|(broker, connection)| connection.reachability().is_unreachable() || lagging(broker));
        unhealthy.map(|(broker, _)| *broker).collect()
    }

    pub fn unreachable_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let unreachable = self.connections.iter().filter(|(_, connection)| connection.reachability().is_unreachable());
        unreachable.map(|(broker, _)| *broker)
    }

    pub(super) fn brokers_to_skip(&self, broker: BrokerId) -> BTreeSet<BrokerId> {
        self.unreachable_brokers().chain([broker]).collect()
    }
}
