//! What fails together with a broker: Kafka's controllers and Tanist's nodes on the same host.

use std::collections::BTreeSet;
use std::time::Duration;

use super::DryRun;
use tanist_model::answer::dry_run::ControllersAfter;
use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};
use tanist_model::failover::outlook::{BrokerFailure, Outage, Outlook};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::kafka::timeouts;
use tanist_observe::readings::Readings;

/// The controllers begin an election after this time (`controller.quorum.fetch.timeout.ms`).
const ELECTION_TIME: Duration = Duration::from_secs(2);

/// How long Tanist needs to reach a new active controller. In experiments that ended the active
/// controller too, Tanist's failover took 4.1 to 4.3 s at best.
const NEW_CONTROLLER_REACHED_AFTER: Duration = Duration::from_secs(4);

/// A broker turns to another controller after these timeouts. The values are Kafka's defaults.
const FORWARDING_TIMEOUTS: [(&str, Duration); 2] = [
    (timeouts::CONTROLLER_REQUEST, Duration::from_secs(30)),
    (timeouts::CONNECTION_SETUP, Duration::from_secs(10)),
];

/// Returns how long the slowest broker waits for a silent controller. A setting that Tanist has not
/// read counts with its default.
pub(super) fn forwarding_timeout(readings: &Readings, metadata: &ClusterMetadata) -> Duration {
    let mut longest = Duration::ZERO;
    for (name, default) in FORWARDING_TIMEOUTS {
        let values = metadata.brokers.keys().map(|broker| {
            let settings = readings.broker_settings.get(broker);
            let ms = settings.and_then(|known| known.effective.get(name)?.parse().ok());
            ms.map_or(default, Duration::from_millis)
        });
        longest = longest.max(values.max().unwrap_or(default));
    }
    longest
}

impl DryRun<'_> {
    /// Returns the nodes that share a host with one of these brokers.
    pub(super) fn nodes_beside(&self, brokers: &BTreeSet<BrokerId>) -> BTreeSet<NodeId> {
        self.cluster
            .snapshot
            .reports
            .iter()
            .filter(|(_, received)| !received.report.no_vote_on.is_disjoint(brokers))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Returns what happens to Kafka's controller quorum if `brokers` fail. A broker that is also a
    /// controller is recognized by having the same ID in both roles.
    pub(super) fn controllers_after(
        &self,
        fault: BrokerFailure,
        brokers: &BTreeSet<BrokerId>,
        hosts_fail: bool,
    ) -> ControllersAfter {
        if !fault.stops_process() {
            return ControllersAfter::KeepMajority;
        }

        let cluster = self.cluster;
        let controllers = &cluster.controllers;
        let fails = |id: &ControllerId| brokers.contains(&BrokerId(id.0));
        let left = controllers
            .difference(&cluster.silent_controllers)
            .filter(|id| !fails(id))
            .count();
        let are_brokers = controllers
            .iter()
            .all(|id| self.metadata.brokers.contains_key(&BrokerId(id.0)));

        let active_fails = cluster.snapshot.controller.as_ref().is_some_and(fails);
        let kafka_is_first =
            fault == BrokerFailure::Hang && cluster.forwarding_timeout >= cluster.session_timeout;

        if controllers.iter().any(fails) && left <= controllers.len() / 2 {
            ControllersAfter::LoseMajority
        } else if active_fails && kafka_is_first {
            ControllersAfter::ForwardingBlocked
        } else if active_fails {
            ControllersAfter::ElectAnother
        } else if controllers.is_empty() || (hosts_fail && !are_brokers) {
            ControllersAfter::Unknown
        } else {
            ControllersAfter::KeepMajority
        }
    }

    /// Adds the time that Kafka and Tanist lose if the active controller fails too.
    pub(super) fn after_election(&self, usual: Outlook) -> Outlook {
        let Some(usual_alone) = usual.without_tanist.time() else {
            return usual;
        };
        let alone = usual_alone + ELECTION_TIME;

        // If the broker hangs, the controllers elect while Tanist still waits for it. The two
        // times overlap, so subtract that wait.
        let delay = if usual.failure == BrokerFailure::Hang {
            NEW_CONTROLLER_REACHED_AFTER
                .max(ELECTION_TIME + self.cluster.forwarding_timeout)
                .saturating_sub(self.cluster.policy.silence_before_election())
        } else {
            NEW_CONTROLLER_REACHED_AFTER
        };
        let [acks_all, others] = [usual.acks_all, usual.others].map(|wait| match wait.time() {
            Some(time) if time < usual_alone => alone.min(time + delay),
            _ => alone,
        });
        let connected = usual.connected.time().map(|time| time.max(acks_all));

        Outlook {
            acks_all: Outage::About(acks_all),
            others: Outage::About(others),
            connected: connected.map_or(Outage::UntilRepaired, Outage::About),
            without_tanist: Outage::About(alone),
            ..usual
        }
    }
}
