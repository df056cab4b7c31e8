//! Extra probes that the trio leader requests because a decision waits for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::StepContext;
use crate::event::{Effect, PeerMessage};
use tanist_failover::detect::{ClusterHealth, Contact};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ProbeRequest, ReadScope};
use tanist_model::failover::snapshot::Snapshot;

/// How often all nodes ping a broker about which they disagree. The regular pings come four times
/// as often.
const CONFLICT_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the trio leader waits for requested metadata before it asks other brokers. A healthy
/// broker has responded by then.
const METADATA_REQUEST_INTERVAL: Duration = Duration::from_millis(250);

/// In a large cluster, the trio leader waits this long per partition for requested metadata before
/// it asks again. Requests would pile up otherwise.
const METADATA_WAIT_PER_PARTITION: Duration = Duration::from_micros(10);

/// The extra probes that the trio leader requested last.
#[derive(Debug, Default)]
pub(crate) struct ProbeRequests {
    /// When all nodes were asked to ping a broker about which they disagree.
    conflict_probed_at: BTreeMap<BrokerId, Timestamp>,
    /// When metadata was requested that shows whether a broker has crashed or was shut down.
    metadata_requested_at: BTreeMap<BrokerId, Timestamp>,
    /// How many requests for that metadata were sent before the last one.
    metadata_retries: usize,
    /// Whether the newest metadata lacks partitions that a plan may need.
    awaits_partitions: bool,
}

impl ProbeRequests {
    /// Requests the extra probes that a decision on this snapshot needs.
    pub(crate) fn send(
        &mut self,
        context: &mut StepContext<'_>,
        health: &ClusterHealth,
        snapshot: &Snapshot,
    ) {
        request_log_end_offsets(context, health, snapshot);
        self.probe_conflicting_views(context, health);
        self.request_metadata(context, health, snapshot);
        self.watch_partitions(context, health, snapshot);
    }

    pub(crate) fn awaits_metadata(&self) -> bool {
        !self.metadata_requested_at.is_empty() || self.awaits_partitions
    }

    /// Keeps the readings fresh that the next plans need. These are the partitions of a failed
    /// broker until its failback, and those of the whole cluster during a change.
    fn watch_partitions(
        &mut self,
        context: &mut StepContext<'_>,
        health: &ClusterHealth,
        snapshot: &Snapshot,
    ) {
        let state = context.state;
        let mut brokers = health.brokers_where(|broker| {
            broker
                .finding
                .as_ref()
                .is_some_and(|found| found.kind.needs_failover())
        });
        for (broker, outage) in state.outages() {
            // A broker that only lags in the metadata log can get a plan too, because a person can
            // have it isolated.
            let may_get_plan = outage.cause.needs_failover()
                || outage.cause == FindingKind::MetadataLagging
                || outage.has_had_plan();
            if may_get_plan {
                brokers.insert(broker);
            }
        }

        self.awaits_partitions = brokers
            .iter()
            .any(|broker| !snapshot.metadata_scope.covers_broker(*broker));
        if !brokers.is_empty() {
            context
                .effects
                .push(Effect::Probe(ProbeRequest::Watch(ReadScope::Brokers(
                    brokers,
                ))));
        }
        if state.changes.values().any(|change| change.is_active()) {
            context
                .effects
                .push(Effect::Probe(ProbeRequest::Watch(ReadScope::Cluster)));
        }
    }

    /// Lets all nodes ping the brokers about which they disagree.
    fn probe_conflicting_views(&mut self, context: &mut StepContext<'_>, health: &ClusterHealth) {
        let now = context.now.at;
        let options = context.options;
        let brokers = health.brokers_where(|broker| broker.is_disputed);
        self.conflict_probed_at.retain(|broker, at| {
            brokers.contains(broker) && now.since(*at) < CONFLICT_PROBE_INTERVAL
        });

        for broker in brokers {
            if self.conflict_probed_at.contains_key(&broker) {
                continue;
            }

            self.conflict_probed_at.insert(broker, now);
            context
                .effects
                .push(Effect::Probe(ProbeRequest::Ping(broker)));
            for to in options.voters.iter().filter(|node| **node != options.me) {
                context.effects.push(Effect::Send {
                    to: *to,
                    message: PeerMessage::Ping(broker),
                });
            }
        }
    }

    /// Requests the metadata that shows whether a broker has crashed or was shut down.
    ///
    /// Each node requests that metadata by itself when a broker refuses its connection. The trio
    /// leader requests it here if the other nodes saw the failure first, or if the response was
    /// lost. Each request goes to other brokers than the last one.
    fn request_metadata(
        &mut self,
        context: &mut StepContext<'_>,
        health: &ClusterHealth,
        snapshot: &Snapshot,
    ) {
        let now = context.now.at;
        let awaited = health.brokers_where(|broker| broker.awaits_metadata);
        self.metadata_requested_at
            .retain(|broker, _| awaited.contains(broker));

        let is_requested = awaited.iter().all(|broker| {
            tracker_has_requested(*broker, context, health, snapshot)
                || self.has_requested_recently(*broker, now, snapshot)
        });
        if is_requested {
            return;
        }

        self.metadata_retries = if self.metadata_requested_at.is_empty() {
            // If this node saw the failure itself, it has already sent one request, so this is a
            // retry.
            let saw_failure = awaited
                .iter()
                .any(|broker| unreachable_for_me(*broker, context, snapshot).is_some());
            usize::from(saw_failure)
        } else {
            self.metadata_retries.saturating_add(1)
        };

        let excluded: BTreeSet<BrokerId> = snapshot
            .metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| health.of(*broker).contact == Contact::Unreachable)
            .collect();
        self.metadata_requested_at = awaited.into_iter().map(|broker| (broker, now)).collect();
        context
            .effects
            .push(Effect::Probe(ProbeRequest::ClusterMetadata {
                excluded,
                attempt: self.metadata_retries,
            }));
    }

    fn has_requested_recently(
        &self,
        broker: BrokerId,
        now: Timestamp,
        snapshot: &Snapshot,
    ) -> bool {
        self.metadata_requested_at
            .get(&broker)
            .is_some_and(|at| now.since(*at) < metadata_request_interval(snapshot))
    }
}

fn metadata_request_interval(snapshot: &Snapshot) -> Duration {
    let partitions = u32::try_from(snapshot.metadata.partitions.len()).unwrap_or(u32::MAX);
    METADATA_REQUEST_INTERVAL.max(METADATA_WAIT_PER_PARTITION.saturating_mul(partitions))
}

/// Asks the followers of failing leaders for their log end offsets.
fn request_log_end_offsets(
    context: &mut StepContext<'_>,
    health: &ClusterHealth,
    snapshot: &Snapshot,
) {
    let observations = &mut *context.observations;
    let probes = observations
        .fresh_log_end_offsets
        .probe_missing_log_end_offsets(
            context.now.at,
            health,
            snapshot,
            &context.options.policy,
            &observations.tracker,
        );
    context
        .effects
        .extend(probes.into_iter().map(Effect::Probe));
}

/// Returns whether this node has just requested metadata by itself, because it saw the broker fail.
fn tracker_has_requested(
    broker: BrokerId,
    context: &StepContext<'_>,
    health: &ClusterHealth,
    snapshot: &Snapshot,
) -> bool {
    let Some(requested_ago) = unreachable_for_me(broker, context, snapshot) else {
        return false;
    };

    // A request that was sent before the broker became unreachable does not count, because its
    // metadata cannot show the failure.
    requested_ago < metadata_request_interval(snapshot)
        && requested_ago <= health.of(broker).unreachable_for
}

/// Returns how long ago this node's own view of the broker last changed, if this node sees the
/// broker as unreachable.
fn unreachable_for_me(
    broker: BrokerId,
    context: &StepContext<'_>,
    snapshot: &Snapshot,
) -> Option<Duration> {
    let own_report = &snapshot.reports.get(&context.options.me)?.report;
    let observation = own_report.brokers.get(&broker)?;
    observation
        .reachability
        .is_unreachable()
        .then_some(observation.unchanged_for)
}
