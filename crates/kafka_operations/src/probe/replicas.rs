//! Reads the log end offsets and the log directories of each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::error_of;
use crate::rate_limiter::DEFERRED_RETRY_AFTER;
use crate::read_schedule::log_dirs_interval;
use crate::{Client, Network, Purpose, Reply, Request};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    Fact, FreshLogEndOffsetsReading, LogEndOffset, OffsetsReading, ProbeError, ProbeKind,
};
use tanist_model::kafka::lost_records::{EpochEndsReading, EpochQuery};

const METADATA_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// What the regular readings have last shown of each replica of one broker.
type LastLogEndOffsets = BTreeMap<PartitionId, LastLogEndOffset>;

#[derive(Debug, Clone, Copy)]
struct LastLogEndOffset {
    end: LogEndOffset,
    /// Whether the previous reading had the same log end offset and leader epoch.
    is_unchanged: bool,
}

impl<N: Network> Client<N> {
    async fn wait_for_metadata(&self) {
        while self.known.metadata().is_none() {
            self.network.sleep(METADATA_CHECK_INTERVAL).await;
        }
    }

    /// Reads the log end offsets of a broker regularly. If the broker has many replicas, each round
    /// reads only some of the idle ones.
    pub(super) async fn watch_log_end_offsets(self: Arc<Self>, broker: BrokerId) {
        self.wait_for_metadata().await;
        let mut unreadable_before = 0;
        let mut surviving_replicas = Arc::default();
        let mut round: usize = 0;
        let mut last_ends = LastLogEndOffsets::new();
        loop {
            self.wait_for_takeover().await;
            let due_at = self.network.now();
            while !self.known.may_ask(broker, due_at, self.network.now()) {
                let takeover = self.known.takeover_remaining(self.network.now());
                self.network.sleep(DEFERRED_RETRY_AFTER.max(takeover)).await;
            }

            let began = self.network.now();
            let asked = self.replicas_to_read(broker, round, &mut last_ends);
            let led = self.led_by(broker, &asked);
            let reading = self.request_offsets(broker, asked.clone(), led).await;
            let leaderless = self.leaderless_logs(broker, &asked, reading.as_ref());

            if let Some(reading) = reading {
                // Advance the round only after a response. If the broker does not respond, the next
                // request asks for the same idle replicas again.
                round = round.wrapping_add(1);
                self.note_log_end_offsets(&asked, &reading, &mut last_ends);
                let unreadable = asked.len().saturating_sub(reading.log_end_offsets.len());
                self.network.report(Fact::Offsets(reading)).await;

                // Replicas in a failed log directory have no log end offset. So read the log
                // directories now if more replicas lack one than before, or if all have one again.
                // The regular reading of the directories would show the failure or the repair much
                // later.
                let is_repaired = unreadable == 0 && unreadable_before > 0;
                if unreadable > unreadable_before || is_repaired {
                    self.known.count_request(broker, self.network.now());
                    self.spawn(async move |client| client.read_log_dirs(broker).await);
                }
                unreadable_before = unreadable;
            }

            if let Some(leaderless) = leaderless {
                surviving_replicas = self
                    .read_surviving_replicas(broker, began, leaderless, &surviving_replicas)
                    .await;
            }

            self.wait_for_next(began, self.intervals.offsets).await;
        }
    }

    /// Returns the replicas whose log end offsets this round reads. A replica may skip a round only
    /// if it is known to be idle and healthy, and no plan needs it.
    fn replicas_to_read(
        &self,
        broker: BrokerId,
        round: usize,
        last_ends: &mut LastLogEndOffsets,
    ) -> Vec<PartitionId> {
        let now = self.network.now();
        let metadata = self.known.metadata().unwrap_or_default();
        let hosted = self.known.hosted(broker);
        if last_ends.len() > hosted.len() {
            last_ends.retain(|id, _| hosted.binary_search(id).is_ok());
        }

        let mut schedule = self.schedule();
        let watched = schedule.watched_brokers(now);
        let mut wanted = Vec::new();
        for (position, id) in hosted.iter().enumerate() {
            let Some(partition) = metadata.partitions.get(id) else {
                continue;
            };

            let is_idle = last_ends.get(id).is_some_and(|last| {
                let epoch = last.end.leader_epoch;
                last.is_unchanged && epoch.is_none_or(|epoch| epoch == partition.leader_epoch)
            });
            let is_healthy = partition.leader.is_some()
                && partition.isr.contains(&broker)
                && !partition.reassigning;
            let may_wait = is_idle
                && is_healthy
                && !schedule.may_have_traffic(id, now)
                && partition.isr.is_disjoint(&watched);

            if !may_wait || self.sizes.has_turn(position, hosted.len(), round) {
                wanted.push(*id);
            }
        }
        wanted
    }

    /// Notes which partitions have traffic, so that the next rounds read all their replicas.
    fn note_log_end_offsets(
        &self,
        asked: &[PartitionId],
        reading: &OffsetsReading,
        last_ends: &mut LastLogEndOffsets,
    ) {
        let mut schedule = self.schedule();
        for id in asked {
            let Some(&end) = reading.log_end_offsets.get(id) else {
                last_ends.remove(id);
                continue;
            };

            let before = last_ends.get(id).map(|last| last.end);
            let is_unchanged = before == Some(end);
            last_ends.insert(*id, LastLogEndOffset { end, is_unchanged });

            let high_watermark = reading.high_watermarks.get(id);
            if before.is_some_and(|before| before.offset != end.offset)
                || high_watermark.is_some_and(|replicated| *replicated != end.offset)
                || reading.withheld.contains(id)
            {
                schedule.note_traffic(*id, reading.sent_at);
            }
        }
    }

    /// Returns those of these partitions that the broker leads.
    fn led_by(&self, broker: BrokerId, partitions: &[PartitionId]) -> Vec<PartitionId> {
        let metadata = self.known.metadata().unwrap_or_default();
        let mut led = partitions.to_vec();
        led.retain(|id| {
            let partition = metadata.partitions.get(id);
            partition.is_some_and(|partition| partition.leader == Some(broker))
        });
        led.sort_unstable();
        led
    }

    /// Reads the log end offsets of these partitions once, from all brokers that are not excluded.
    pub(super) fn probe_log_end_offsets(
        self: &Arc<Self>,
        excluded: &BTreeSet<BrokerId>,
        partitions: &BTreeSet<PartitionId>,
    ) {
        let mut hosted = self
            .known
            .metadata()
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

    /// Reads the log end offsets of these partitions from one broker, and the high watermarks of
    /// those that it leads.
    pub(super) async fn probe_sample(&self, broker: BrokerId, partitions: BTreeSet<PartitionId>) {
        let hosted: Vec<PartitionId> = partitions.into_iter().collect();
        let led = self.led_by(broker, &hosted);

        // Count this request in the broker's rate limit. The regular probes then wait, so the
        // broker gets no more requests in total.
        self.known.count_request(broker, self.network.now());
        if let Some(reading) = self.request_offsets(broker, hosted, led).await {
            self.network.report(Fact::Sample(reading)).await;
        }
    }

    /// Reads the log end offsets of a follower for a failover. If a request fails, reports an empty
    /// reading, so that the failover stops waiting for it.
    pub(super) async fn probe_fresh_log_end_offsets(
        &self,
        read: u64,
        follower: BrokerId,
        requests: Vec<Vec<PartitionId>>,
    ) {
        for partitions in requests {
            self.known.count_request(follower, self.network.now());
            let led = self.led_by(follower, &partitions);
            let mut response = self
                .request_offsets(follower, partitions.clone(), led.clone())
                .await;
            if response.is_none() {
                // Try once more. Otherwise, one broken connection could hide that this follower
                // lags.
                response = self
                    .request_offsets(follower, partitions, led.clone())
                    .await;
            }

            // If the broker leads some of these partitions, report its offsets as a sample first.
            // The records that only the leader has must be counted before the failover goes on.
            if let Some(response) = &response
                && !led.is_empty()
            {
                self.network.report(Fact::Sample(response.clone())).await;
            }

            let log_end_offsets = response
                .map(|response| response.log_end_offsets)
                .unwrap_or_default();
            let reading = FreshLogEndOffsetsReading {
                read,
                follower,
                log_end_offsets,
            };
            self.network.report(Fact::FreshLogEndOffsets(reading)).await;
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

    /// Requests log end offsets and high watermarks from a broker. If that fails, reports the error
    /// and returns `None`.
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
        self.wait_for_metadata().await;
        let mut dirs_due_at = Timestamp(0);
        let mut has_read_dirs = false;
        loop {
            self.wait_for_takeover().await;
            let due_at = self.network.now();
            while !self.known.may_ask(broker, due_at, self.network.now()) {
                self.network.sleep(self.intervals.offsets).await;
                self.wait_for_takeover().await;
            }

            let mut error = None;
            if self.network.now() >= dirs_due_at {
                error = self.read_log_dirs(broker).await;

                // Start the long interval only after two successful readings in a row. The growth
                // rate of a replica needs two readings, so the second one should come soon.
                if error.is_none() && has_read_dirs {
                    dirs_due_at = due_at.plus(log_dirs_interval(self.known.hosted(broker).len()));
                }
                has_read_dirs = error.is_none();
            }
            if error.is_none_or(ProbeError::is_refusal) {
                error = self.read_broker_settings(broker).await;
            }

            self.network
                .sleep(self.intervals.next_background(error))
                .await;
        }
    }

    /// Reads and reports the settings of a broker. If that fails, reports the error and returns it.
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

        self.known.learn_follower_throttle(broker, &settings);
        let settings = Arc::new(settings);
        self.network
            .report(Fact::BrokerSettings { broker, settings })
            .await;
        None
    }

    /// Reads a broker's settings for a step of a plan. Returns whether the broker's follower
    /// replication throttle is lower than at the last reading. Returns `false` if the broker does
    /// not respond.
    pub(crate) async fn has_lowered_throttle(self: &Arc<Self>, broker: BrokerId) -> bool {
        let reply = self
            .probe(broker, Purpose::LogDirs, Request::BrokerSettings)
            .await;
        let Ok(Reply::BrokerSettings(settings)) = reply else {
            return false;
        };

        let is_lower = self.known.learn_follower_throttle(broker, &settings);
        // Report the settings from another task. The queue of observations may be full, and a step
        // of a plan must not wait for it.
        let settings = Arc::new(settings);
        let fact = Fact::BrokerSettings { broker, settings };
        self.spawn(async move |client| client.network.report(fact).await);
        is_lower
    }

    /// Reads and reports the log directories of a broker. If that fails, reports the error and
    /// returns it.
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
