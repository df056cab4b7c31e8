//! Each broker as the nodes see it, for `status` and for the alerts.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_failover::timing::FENCED_WITHIN;
use tanist_model::answer::impact::BrokerTrouble;
use tanist_model::answer::status::{BrokerView, ObservationView};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::broker_status::Phase;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::BrokerState;

/// Returns each broker as the nodes see it.
pub(super) fn observed_brokers(snapshot: &Snapshot) -> Vec<BrokerView> {
    let mut ids: BTreeSet<BrokerId> = snapshot.metadata.brokers.keys().copied().collect();
    ids.extend(
        snapshot
            .reports
            .values()
            .flat_map(|received| received.report.brokers.keys().copied()),
    );

    ids.into_iter()
        .map(|id| observed_broker(id, snapshot))
        .collect()
}

/// Returns the brokers that respond, although Kafka has fenced or unregistered them.
pub(super) fn fenced_but_running(snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    observed_brokers(snapshot)
        .into_iter()
        .filter(BrokerView::is_fenced_but_running)
        .map(|broker| broker.id)
        .collect()
}

fn observed_broker(id: BrokerId, snapshot: &Snapshot) -> BrokerView {
    let registration = snapshot.metadata.brokers.get(&id);
    let load = snapshot.loads.get(&id).copied().unwrap_or_default();
    let observations = snapshot.reports.iter().filter_map(|(node, received)| {
        let observation = received.report.brokers.get(&id)?;
        let view = ObservationView {
            reachability: observation.reachability,
            unchanged_for: observation.unchanged_for.saturating_add(received.age),
            metadata_lag: observation.metadata_lag.state,
        };
        Some((*node, view))
    });

    let view = BrokerView {
        id,
        rack: registration.and_then(|registration| registration.rack.clone()),
        state: registration.map_or(BrokerState::Unregistered, |registration| registration.state),
        partitions_led: load.partitions_led,
        replicas: load.replicas,
        trouble: None,
        finding: None,
        observations: observations.collect(),
        failed_log_dirs: None,
        detection: None,
    };

    BrokerView {
        trouble: trouble(&view, snapshot),
        ..view
    }
}

fn trouble(broker: &BrokerView, snapshot: &Snapshot) -> Option<BrokerTrouble> {
    let outage = snapshot.outage(broker.id);

    // A broker's outage stays open until the failback. If the broker has recovered meanwhile, a lag
    // in the metadata log is new, and need not come from the disk that had stalled.
    let has_recovered = outage
        .is_some_and(|outage| matches!(outage.phase, Phase::Recovering | Phase::LeadsCanary(_)));
    let lags = broker.state == BrokerState::Active && broker.is_lagging();

    // The disk hangs if the broker stays active, but has stored no Kafka metadata for this long. If
    // it were only cut off from the controllers, Kafka would have fenced it by now.
    let lasts = outage
        .map(|outage| snapshot.taken_at.since(outage.failed_at))
        .unwrap_or_default();
    let hangs = lags && lasts.min(stalled_for(broker.id, snapshot)) > FENCED_WITHIN;
    match outage.map(|outage| outage.cause) {
        Some(FindingKind::MetadataLagging | FindingKind::DiskStalled) if hangs => {
            Some(BrokerTrouble::DiskHangs)
        }
        Some(FindingKind::DiskStalled) if lags && !has_recovered => Some(BrokerTrouble::DiskHangs),
        _ if !broker.is_unreachable() => None,
        Some(FindingKind::ClientListenerUnreachable) => Some(BrokerTrouble::CutOff),
        Some(FindingKind::BrokerUnresponsive) if broker.state == BrokerState::Active => {
            Some(BrokerTrouble::Unresponsive)
        }
        _ => Some(BrokerTrouble::Down),
    }
}

/// Returns for how long a broker has fetched no metadata record. If the nodes report different
/// times, returns the longest.
pub(super) fn stalled_for(broker: BrokerId, snapshot: &Snapshot) -> Duration {
    snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker))
        .map(|seen| seen.metadata_lag.stalled_for)
        .max()
        .unwrap_or_default()
}
