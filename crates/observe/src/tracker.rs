//! Tracks what one node observes of each broker: reachability, metadata lag, client traffic and
//! gray failures.
//!
//! A node observes brokers only through the listener that clients use in its network. The result is
//! this node's vote, not a finding.

mod change_key;
mod client_traffic;
mod connection;
mod gray_failures;
mod local_health;
mod metadata_lag;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::change_key::{AffectedBrokers, ChangeKey, PreviousState};
use self::client_traffic::ClientTrafficCheck;
use self::connection::BrokerConnection;
use self::gray_failures::{BrokerSigns, GrayFailures};
use self::local_health::LocalHealth;
use self::metadata_lag::MetadataLagTracker;
use super::readings::{CurrentMetadata, Readings};
use tanist_failover::policy::{DetectPolicy, METADATA_LAG_AGE_MAX, Policy};
use tanist_model::answer::status::DetectionView;
use tanist_model::basics::ids::{BrokerId, Listener, NodeId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, ConnectionEvent, Fact, Observation, PingOutcome, ProbeError,
    ProbeKind, ProbeRequest, Reachability, Report,
};
use tanist_model::failover::replication::TriedRemedy;

/// Turns the observations of one node into its [`Report`] about all brokers, and keeps its
/// [`Readings`] of the cluster.
#[derive(Debug, Clone)]
pub struct BrokerTracker {
    me: NodeId,
    policy: DetectPolicy,
    listener: Listener,
    no_vote_on: BTreeSet<BrokerId>,
    connections: BTreeMap<BrokerId, BrokerConnection>,
    metadata_lags: MetadataLagTracker,
    traffic_checks: BTreeMap<BrokerId, ClientTrafficCheck>,
    gray_failures: GrayFailures,
    local_health: LocalHealth,
    readings: Readings,
}

/// What the caller must do after an observation or a tick.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use]
pub struct TrackerUpdate {
    /// Whether the other nodes should get a new report at once.
    pub changed: bool,
    pub probes: Vec<ProbeRequest>,
}

impl BrokerTracker {
    /// Creates a tracker that knows no broker yet. `no_vote_on` are the brokers that share a host
    /// with this node (`node.shares_host_with`).
    pub fn new(
        me: NodeId,
        policy: &Policy,
        listener: Listener,
        no_vote_on: BTreeSet<BrokerId>,
    ) -> Self {
        Self {
            me,
            policy: policy.detect.clone(),
            listener,
            no_vote_on,
            connections: BTreeMap::new(),
            metadata_lags: MetadataLagTracker::default(),
            traffic_checks: BTreeMap::new(),
            gray_failures: GrayFailures::default(),
            local_health: LocalHealth::default(),
            readings: Readings::default(),
        }
    }

    /// Applies new detection settings. Earlier observations are kept.
    pub fn set_policy(&mut self, policy: &Policy) {
        self.policy.clone_from(&policy.detect);
    }

    /// Restarts the probes that check whether clients still write to unreachable brokers. Each
    /// check has a limited number of probes, and only the trio leader really sends them. So a node
    /// that has just become the trio leader has used them up without any response.
    pub fn renew_traffic_probes(&mut self) {
        for check in self.traffic_checks.values_mut() {
            check.renew_probes();
        }
    }

    /// Returns the node whose observations are tracked.
    pub fn node(&self) -> NodeId {
        self.me
    }

    /// Processes the result of a probe. Returns whether a report is due at once, and which extra
    /// probes are needed.
    pub fn note(&mut self, observation: &Observation) -> TrackerUpdate {
        let at = observation.at;
        let affected = AffectedBrokers::from_fact(&observation.fact);
        let before = self.current_state(at, affected);

        let reached_controller = self.reaches_controller(at);

        self.readings.note(observation);
        self.gray_failures.note(observation, &self.readings);

        let mut report_now = false;
        let mut probes = Vec::new();
        match &observation.fact {
            Fact::Ping {
                broker,
                sent_at,
                outcome,
                ..
            } => self.note_ping(at, *broker, *sent_at, *outcome),
            Fact::Connection { broker, event, .. } => {
                self.note_connection_event(at, *broker, *event)
            }
            Fact::NewConnection { broker, error } => {
                self.connection(*broker, at).note_new_connection(*error)
            }
            Fact::Unavailable {
                broker: Some(broker),
                probe: ProbeKind::Connection | ProbeKind::Ping,
                error,
            } => self.note_probe_error(at, *broker, *error),
            Fact::ClusterMetadata(_) => {
                self.apply_metadata(at);
                // If a broker is unreachable, report at once. This metadata may show that the
                // broker has shut down, and a decision may be waiting only for that fact.
                report_now |= !self.traffic_checks.is_empty();
            }
            Fact::Quorum(reading) => {
                self.metadata_lags.note(at, reading);
                // Report at once if the active controller can be reached again. The failover of an
                // unreachable broker may be waiting only for that.
                report_now |= !reached_controller && !self.traffic_checks.is_empty();
            }
            Fact::Offsets(reading) => {
                probes.extend(self.readings.epoch_probe_after(reading));
                for check in self.traffic_checks.values_mut() {
                    check.note(reading);
                    check.note_busy_logs(self.readings.replicas_of(reading.broker));
                }
                // If a broker is unreachable, report at once. The decision about it may be waiting
                // only for the log end offset of a candidate for leader.
                report_now |= !self.traffic_checks.is_empty();
            }
            Fact::LocalHealth(sample) => {
                self.local_health.note(at, *sample);
                for connection in self.connections.values_mut() {
                    connection.node_paused(at, sample.timer_lag);
                }
            }
            Fact::LogDirs(_)
            | Fact::Sample(_)
            | Fact::FreshLogEndOffsets(_)
            | Fact::SurvivingReplicas(_)
            | Fact::Forwarded { .. }
            | Fact::Reassignments { .. }
            | Fact::TopicSettings { .. }
            | Fact::BrokerSettings { .. }
            | Fact::LeaderEpochEnds(_)
            | Fact::Release { .. }
            | Fact::LateResponse(_)
            | Fact::Unavailable { .. } => {}
        }

        let update = self.apply_reachability(at, affected, &before, probes);
        TrackerUpdate {
            changed: update.changed || report_now,
            ..update
        }
    }

    /// Takes in the remedies for stuck partitions that the replicated state has. Each comes with the
    /// broker that it has taken out of an ISR, or has replaced as leader.
    pub fn note_remedies<'a>(
        &mut self,
        now: Timestamp,
        tried: impl Iterator<Item = (BrokerId, &'a TriedRemedy)>,
    ) {
        self.readings.trials.note_remedies(now, tried);
    }

    /// Checks the timeouts, and returns the probes that are due. Must be called regularly, because
    /// a silent broker causes no observation.
    pub fn tick(&mut self, now: Timestamp) -> TrackerUpdate {
        let before = self.current_state(now, AffectedBrokers::All);
        let metadata = self.readings.metadata();
        for (broker, connection) in &mut self.connections {
            connection.tick(now, &self.policy);
            if metadata.is_some_and(|metadata| metadata.is_active(*broker)) {
                connection.note_active(now);
            }
        }

        let (unreachable, all) = self.count_unreachable();
        self.local_health.tick(now, unreachable, all);

        let mut probes = self.probe_client_traffic(now);
        let signs = self.connections.iter().map(|(broker, connection)| {
            let signs = BrokerSigns {
                responding_since: connection.steady_since(now),
                metadata_lag: self.metadata_lags.lag_of(*broker, now).state,
            };
            (*broker, signs)
        });
        let gray = self.gray_failures.tick(now, signs, &self.readings);
        probes.extend(gray.probes);

        let update = self.apply_reachability(now, AffectedBrokers::All, &before, probes);
        TrackerUpdate {
            changed: update.changed || gray.changed,
            ..update
        }
    }

    /// Returns the probes that check whether clients still write to an unreachable broker. They
    /// read the log end offsets of its partitions from the other brokers. No probe is sent if the
    /// broker lags in the metadata log: it is then taken to have no client traffic.
    fn probe_client_traffic(&mut self, now: Timestamp) -> Vec<ProbeRequest> {
        let mut due = Vec::new();
        for (broker, check) in &mut self.traffic_checks {
            if !self.metadata_lags.lag_of(*broker, now).state.is_lagging()
                && check.start_probe_if_due(now)
            {
                due.push((*broker, check.led_partitions().clone()));
            }
        }

        due.into_iter()
            .map(|(broker, partitions)| ProbeRequest::Offsets {
                excluded: self.brokers_to_skip(broker),
                partitions,
            })
            .collect()
    }

    fn reaches_controller(&self, now: Timestamp) -> bool {
        self.readings
            .controller_ok_ago(now)
            .is_some_and(|ago| ago <= METADATA_LAG_AGE_MAX)
    }

    fn note_ping(
        &mut self,
        at: Timestamp,
        broker: BrokerId,
        sent_at: Timestamp,
        outcome: PingOutcome,
    ) {
        let local_health = self.local_health.score();
        let connection = connection_entry(&mut self.connections, broker, at);
        match outcome {
            PingOutcome::Responded { .. } => {
                connection.responded(at, Some(sent_at), local_health, &self.policy)
            }
            PingOutcome::Throttled { muted_for, .. } => {
                connection.responded(at, Some(sent_at), local_health, &self.policy);
                connection.throttled(muted_for);
            }
            PingOutcome::TimedOut { .. } => connection.got_no_response(at),
        }
    }

    fn note_connection_event(&mut self, at: Timestamp, broker: BrokerId, event: ConnectionEvent) {
        let local_health = self.local_health.score();
        let connection = connection_entry(&mut self.connections, broker, at);
        match event {
            ConnectionEvent::Opened => {
                connection.note_new_connection(None);
                connection.responded(at, None, local_health, &self.policy);
            }
            ConnectionEvent::Closed => connection.closed(at),
            ConnectionEvent::Refused => connection.refused(at),
            ConnectionEvent::TimedOut => connection.got_no_response(at),
        }
    }

    /// Handles a failed attempt to reach a broker. The broker's state becomes unknown, except for
    /// two errors: one that suggests a lost host, and an early close, which may come from a proxy.
    ///
    /// A host's DNS name or route can vanish when the host fails. Such an error is treated like a
    /// silent broker if this node has reached the broker before, and still reaches another one. If
    /// not, the address may be wrong, or this node may have lost its own network (invariant 5).
    fn note_probe_error(&mut self, at: Timestamp, broker: BrokerId, error: ProbeError) {
        let reaches_others = self
            .connections
            .iter()
            .any(|(id, other)| *id != broker && other.steady_since(at).is_some());

        let connection = connection_entry(&mut self.connections, broker, at);
        if error == ProbeError::NoRoute && reaches_others && connection.has_ever_responded() {
            connection.got_no_response(at);
        } else if error == ProbeError::ClosedEarly {
            connection.closed_early(at, self.metadata_lags.lag_of(broker, at).state);
        } else {
            connection.probe_failed(at, error);
        }
    }

    fn connection(&mut self, broker: BrokerId, at: Timestamp) -> &mut BrokerConnection {
        connection_entry(&mut self.connections, broker, at)
    }

    fn apply_metadata(&mut self, at: Timestamp) {
        let Some(CurrentMetadata {
            metadata, loads, ..
        }) = &self.readings.metadata
        else {
            return;
        };

        for broker in metadata.brokers.keys() {
            let connection = connection_entry(&mut self.connections, *broker, at);
            let load = loads.get(broker).copied().unwrap_or_default();
            if load.partitions_led > 0 || load.shared_isrs > 0 {
                connection.takes_part();
            }
            self.metadata_lags
                .note_shared_isrs(*broker, load.shared_isrs);
        }

        // Forget brokers that are neither registered nor in any replica list, unless they still
        // respond.
        self.connections.retain(|broker, connection| {
            metadata.brokers.contains_key(broker)
                || connection.reachability() == Reachability::Reachable
        });

        for (broker, check) in &mut self.traffic_checks {
            check.update_led(*broker, metadata);
        }
    }

    /// Starts and ends client traffic checks after the reachability of a broker has changed, and
    /// returns the probes that are now needed.
    fn apply_reachability(
        &mut self,
        at: Timestamp,
        affected: AffectedBrokers,
        before: &PreviousState,
        mut probes: Vec<ProbeRequest>,
    ) -> TrackerUpdate {
        if self.traffic_checks.is_empty() && self.is_unchanged(at, affected, before) {
            // The common case: nothing has changed.
            return TrackerUpdate {
                changed: false,
                probes,
            };
        }

        let reachabilities: Vec<(BrokerId, Reachability)> = self
            .affected_connections(affected)
            .map(|(broker, connection)| (*broker, connection.reachability()))
            .collect();
        for (broker, reachability) in reachabilities {
            let previous = before.reachability_of(broker);
            if reachability.is_unreachable() && !previous.is_some_and(Reachability::is_unreachable)
            {
                probes.extend(self.start_traffic_check(broker, at));
            } else if !reachability.is_unreachable()
                && self.traffic_checks.remove(&broker).is_some()
            {
                self.metadata_lags.became_reachable(broker);
            } else if reachability == Reachability::Late && previous != Some(Reachability::Late) {
                probes.push(ProbeRequest::Ping(broker));
            }

            if let Some(check) = self.traffic_checks.get_mut(&broker) {
                check.note_reachability(reachability);
            }
        }

        TrackerUpdate {
            changed: !self.is_unchanged(at, affected, before),
            probes,
        }
    }

    fn start_traffic_check(&mut self, broker: BrokerId, at: Timestamp) -> Vec<ProbeRequest> {
        let mut check = ClientTrafficCheck::new(broker, at, self.readings.metadata());
        check.note_lags(&self.readings.missing_records(&Default::default()));
        self.metadata_lags.became_unreachable(broker, at);
        let excluded = self.brokers_to_skip(broker);
        let mut probes = vec![ProbeRequest::Quorum {
            excluded: excluded.clone(),
        }];

        self.traffic_checks.insert(broker, check);

        // Only metadata that is requested from now on shows whether the broker has shut down or
        // crashed.
        probes.push(ProbeRequest::ClusterMetadata {
            excluded,
            attempt: 0,
        });
        probes
    }

    /// Returns this node's vote on each broker. All ages in it count back from `now`.
    pub fn report(&self, now: Timestamp) -> Report {
        let brokers = self
            .connections
            .iter()
            .map(|(broker, connection)| (*broker, self.observation(*broker, connection, now)))
            .collect();

        Report {
            local_health: self.local_health.score(),
            reaches_controller: self.reaches_controller(now),
            brokers,
            no_vote_on: self.no_vote_on.clone(),
        }
    }

    fn observation(
        &self,
        broker: BrokerId,
        connection: &BrokerConnection,
        now: Timestamp,
    ) -> BrokerObservation {
        let lag = self.metadata_lags.lag_of(broker, now);
        let traffic = self.client_traffic(broker);
        let seen = connection.observation(now, &self.policy, self.listener.clone(), lag, traffic);

        let gray_failure = self.gray_failures.of(broker, now);
        let healthy_for = match (gray_failure, self.gray_failures.ago(broker, now)) {
            (Some(_), _) => None,
            (None, Some(ago)) => seen.healthy_for.map(|healthy_for| healthy_for.min(ago)),
            (None, None) => seen.healthy_for,
        };

        BrokerObservation {
            gray_failure,
            healthy_for,
            ..seen
        }
    }

    fn client_traffic(&self, broker: BrokerId) -> ClientTraffic {
        self.traffic_checks
            .get(&broker)
            .map_or(ClientTraffic::Unknown, ClientTrafficCheck::progress)
    }

    fn affected_connections(
        &self,
        affected: AffectedBrokers,
    ) -> impl Iterator<Item = (&BrokerId, &BrokerConnection)> {
        match affected {
            AffectedBrokers::NoBroker => self.connections.range(..).take(0),
            AffectedBrokers::One(broker) => self.connections.range(broker..=broker).take(1),
            AffectedBrokers::All => self.connections.range(..).take(usize::MAX),
        }
    }

    fn change_keys(
        &self,
        now: Timestamp,
        affected: AffectedBrokers,
    ) -> impl Iterator<Item = ChangeKey> {
        self.affected_connections(affected)
            .map(move |(broker, connection)| {
                let metadata_lag = self.metadata_lags.lag_of(*broker, now);
                ChangeKey::new(
                    *broker,
                    connection.reachability(),
                    metadata_lag,
                    self.client_traffic(*broker),
                )
            })
    }

    fn current_state(&self, now: Timestamp, affected: AffectedBrokers) -> PreviousState {
        PreviousState::new(self.change_keys(now, affected), self.local_health.score())
    }

    fn is_unchanged(
        &self,
        now: Timestamp,
        affected: AffectedBrokers,
        before: &PreviousState,
    ) -> bool {
        self.local_health.score() == before.local_health
            && self.change_keys(now, affected).eq(before.change_keys())
    }

    /// Returns the number of unreachable brokers and the number of all brokers.
    ///
    /// Leaves out unreachable brokers that Kafka does not use either, or that have left the
    /// cluster. They do not suggest that this node is at fault.
    fn count_unreachable(&self) -> (usize, usize) {
        let (ignored, counted): (Vec<_>, Vec<_>) = self
            .unreachable_brokers()
            .partition(|broker| self.is_out_of_service(*broker));
        (counted.len(), self.connections.len() - ignored.len())
    }

    fn is_out_of_service(&self, broker: BrokerId) -> bool {
        let Some(metadata) = self.readings.metadata() else {
            return false;
        };

        metadata
            .brokers
            .get(&broker)
            .is_none_or(|known| known.state.is_out_of_service())
    }

    /// Returns the brokers that are unreachable or lag in the metadata log. Their metadata may be
    /// old.
    pub fn unhealthy_brokers(&self, now: Timestamp) -> BTreeSet<BrokerId> {
        self.connections
            .iter()
            .filter(|(broker, connection)| {
                connection.reachability().is_unreachable()
                    || self.metadata_lags.lag_of(**broker, now).state.is_lagging()
            })
            .map(|(broker, _)| *broker)
            .collect()
    }

    /// Returns the brokers that refuse this node's connections or have timed out, by ascending ID.
    pub fn unreachable_brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.connections
            .iter()
            .filter(|(_, connection)| connection.reachability().is_unreachable())
            .map(|(broker, _)| *broker)
    }

    fn brokers_to_skip(&self, broker: BrokerId) -> BTreeSet<BrokerId> {
        self.unreachable_brokers().chain([broker]).collect()
    }

    /// Returns this node's health score about itself: 0 is healthy, 8 is worst.
    pub fn local_health(&self) -> u8 {
        self.local_health.score()
    }

    /// Returns how many readings of the metadata quorum are in memory. Simulations check this
    /// number.
    pub fn quorum_reading_count(&self) -> usize {
        self.metadata_lags.reading_count()
    }

    /// Returns whether the broker's metadata lag covers all records that were written before `time`.
    pub fn knows_metadata_lag_at(&self, broker: BrokerId, time: Timestamp) -> bool {
        self.metadata_lags
            .judged_until(broker)
            .is_some_and(|until| until >= time)
    }

    /// Returns the newest metadata, log end offsets and settings that this node has read.
    pub fn readings(&self) -> &Readings {
        &self.readings
    }

    /// Returns how long this node tolerates the silence of a broker, and why.
    pub fn detection(&self, broker: BrokerId, now: Timestamp) -> Option<DetectionView> {
        Some(self.connections.get(&broker)?.detection(now, &self.policy))
    }

    /// Returns how long the broker's responses to pings take at the moment. Zero if it has given
    /// none.
    pub(super) fn usual_response_time(&self, broker: BrokerId) -> Duration {
        self.connections
            .get(&broker)
            .map_or(Duration::ZERO, BrokerConnection::usual_response_time)
    }

    /// Returns whether a broker's most recent problem was only a long pause, and not a failure.
    pub fn was_late(&self, broker: BrokerId) -> bool {
        self.connections
            .get(&broker)
            .is_some_and(BrokerConnection::was_late)
    }
}

fn connection_entry(
    connections: &mut BTreeMap<BrokerId, BrokerConnection>,
    broker: BrokerId,
    at: Timestamp,
) -> &mut BrokerConnection {
    connections
        .entry(broker)
        .or_insert_with(|| BrokerConnection::new(at))
}
