//! Reads the log ends and the log directories of each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::error_of;
use crate::rate_limiter::DEFERRED_RETRY_AFTER;
use crate::{Client, Network, Purpose, Reply, Request};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::observation::{
    Fact, FreshLogEndsReading, OffsetsReading, ProbeError, ProbeKind,
};
use tanist_model::kafka::lost_records::{EpochEndsReading, EpochQuery};
use tanist_model::kafka::topology::Partition;

const TOPOLOGY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl<N: Network> Client<N> {
    async fn wait_for_topology(&self) {
        while self.known.topology().is_none() {
            self.network.sleep(TOPOLOGY_CHECK_INTERVAL).await;
        }
    }

    /// Reads the log ends of all replicas of a broker regularly.
    pub(super) async fn watch_log_ends(self: Arc<Self>, broker: BrokerId) {
        self.wait_for_topology().await;
        let mut unreadable_before = 0;
        let mut copies = Arc::default();
        loop {
            self.wait_for_takeover().await;
            let due_at = self.network.now();
            while !self.known.may_ask(broker, due_at, self.network.now()) {
                let takeover = self.known.takeover_remaining(self.network.now());
                self.network.sleep(DEFERRED_RETRY_AFTER.max(takeover)).await;
            }

            let began = self.network.now();
            let hosted = self.partitions_where(|partition| partition.replicas.contains(&broker));
            let led = self.partitions_where(|partition| partition.leader == Some(broker));
            let replicas = hosted.len();
            let reading = self.request_offsets(broker, hosted, led).await;
            let leaderless = self.leaderless_logs(broker, reading.as_ref());

            if let Some(reading) = reading {
                let unreadable = replicas.saturating_sub(reading.log_ends.len());
                self.network.report(Fact::Offsets(reading)).await;

                // Replicas in a failed log directory have no log end. The regular reading of the
                // directories would show the failure or the repair up to 30 s later.
                let is_repaired = unreadable == 0 && unreadable_before > 0;
                if unreadable > unreadable_before || is_repaired {
                    self.known.count_request(broker, self.network.now());
                    self.spawn(async move |client| client.read_log_dirs(broker).await);
                }
                unreadable_before = unreadable;
            }

            if let Some(leaderless) = leaderless {
                copies = self.read_copies(broker, began, leaderless, &copies).await;
            }

            self.wait_for_next(began, self.intervals.offsets).await;
        }
    }

    fn partitions_where(&self, matches: impl Fn(&Partition) -> bool) -> Vec<PartitionId> {
        let topology = self.known.topology().unwrap_or_default();
        topology
            .partitions
            .iter()
            .filter(|(_, partition)| matches(partition))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Reads the log ends of these partitions once, from all brokers that are not excluded. Reads
    /// all partitions if `partitions` is empty.
    pub(super) fn probe_log_ends(
        self: &Arc<Self>,
        excluded: &BTreeSet<BrokerId>,
        partitions: &BTreeSet<PartitionId>,
    ) {
        let mut hosted = self
            .known
            .topology()
            .unwrap_or_default()
            .partitions_by_broker(partitions);

        for broker in self.known.candidate_brokers(0, excluded) {
            let Some(partitions) = hosted.remove(&broker) else {
                continue;
            };
            self.known.count_request(broker, self.network.now());
            self.spawn(async move |client| {
                if let Some(reading) = client.request_offsets(broker, partitions, Vec::new()).await
                {
                    client.network.report(Fact::Offsets(reading)).await;
                }
            });
        }
    }

    /// Reads the log ends of these partitions from one broker, and the high watermarks of those
    /// that it leads.
    pub(super) async fn probe_sample(&self, broker: BrokerId, partitions: BTreeSet<PartitionId>) {
        let topology = self.known.topology().unwrap_or_default();
        let mut led = Vec::new();
        for id in &partitions {
            if let Some(partition) = topology.partitions.get(id)
                && partition.leader == Some(broker)
            {
                led.push(*id);
            }
        }
        let hosted = partitions.into_iter().collect();

        // The regular probes give way to it, so the broker gets no more requests than otherwise.
        self.known.count_request(broker, self.network.now());
        if let Some(reading) = self.request_offsets(broker, hosted, led).await {
            self.network.report(Fact::Sample(reading)).await;
        }
    }

    /// Reads log ends for a failover. Errors give an empty reading, so that it waits no longer.
    pub(super) async fn probe_fresh_log_ends(
        &self,
        read: u64,
        follower: BrokerId,
        requests: Vec<Vec<PartitionId>>,
    ) {
        for partitions in requests {
            self.known.count_request(follower, self.network.now());
            let mut answer = self
                .request_offsets(follower, partitions.clone(), Vec::new())
                .await;
            if answer.is_none() {
                // One broken connection must not hide a lag.
                answer = self.request_offsets(follower, partitions, Vec::new()).await;
            }

            let log_ends = answer.map(|answer| answer.log_ends).unwrap_or_default();
            let reading = FreshLogEndsReading {
                read,
                follower,
                log_ends,
            };
            self.network.report(Fact::FreshLogEnds(reading)).await;
        }
    }

    /// Asks a leader where earlier epochs end in its logs.
    pub(super) async fn probe_leader_epoch_ends(
        &self,
        leader: BrokerId,
        queries: BTreeMap<PartitionId, EpochQuery>,
    ) {
        self.known.count_request(leader, self.network.now());
        let request = Request::LeaderEpochEnds(queries.clone());

        // After an error, the next reading of the leader's offsets repeats the queries.
        if let Ok(Reply::LeaderEpochEnds(ends)) =
            self.probe(leader, Purpose::Offsets, request).await
        {
            let reading = EpochEndsReading { queries, ends };
            self.network.report(Fact::LeaderEpochEnds(reading)).await;
        }
    }

    /// Returns the broker's answer, or reports why there is none.
    async fn request_offsets(
        &self,
        broker: BrokerId,
        hosted: Vec<PartitionId>,
        led: Vec<PartitionId>,
    ) -> Option<OffsetsReading> {
        let request = Request::Offsets { hosted, led };
        match self.probe(broker, Purpose::Offsets, request).await {
            Ok(Reply::Offsets(reading)) => Some(reading),
            other => {
                self.report_error(Some(broker), ProbeKind::Offsets, error_of(other))
                    .await;
                None
            }
        }
    }

    /// Reads the log directories and the settings of a broker regularly.
    pub(super) async fn watch_log_dirs(self: Arc<Self>, broker: BrokerId) {
        self.wait_for_topology().await;
        loop {
            self.wait_for_takeover().await;
            let due_at = self.network.now();
            while !self.known.may_ask(broker, due_at, self.network.now()) {
                self.network.sleep(self.intervals.offsets).await;
                self.wait_for_takeover().await;
            }

            let mut error = self.read_log_dirs(broker).await;
            if error.is_none_or(ProbeError::is_refusal) {
                error = self.read_broker_settings(broker).await;
            }

            self.network
                .sleep(self.intervals.next_background(error))
                .await;
        }
    }

    /// Returns the error that it has reported, if any.
    pub(super) async fn read_broker_settings(&self, broker: BrokerId) -> Option<ProbeError> {
        let reply = self
            .probe(broker, Purpose::LogDirs, Request::BrokerSettings)
            .await;
        let Ok(Reply::BrokerSettings(settings)) = reply else {
            let error = error_of(reply);
            self.report_error(Some(broker), ProbeKind::BrokerSettings, error)
                .await;
            return Some(error);
        };

        let settings = Arc::new(settings);
        self.network
            .report(Fact::BrokerSettings { broker, settings })
            .await;
        None
    }

    /// Returns the error that it has reported, if any.
    async fn read_log_dirs(&self, broker: BrokerId) -> Option<ProbeError> {
        let error = match self.probe(broker, Purpose::LogDirs, Request::LogDirs).await {
            Ok(Reply::LogDirs(reading)) => {
                self.network.report(Fact::LogDirs(reading)).await;
                return None;
            }
            other => error_of(other),
        };
        self.report_error(Some(broker), ProbeKind::LogDirs, error)
            .await;
        Some(error)
    }
}
