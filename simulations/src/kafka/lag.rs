//! Followers that stay in the ISR, but replicate each record late.
//!
//! The high watermark waits for such a follower. So `acks=all` writes are slow but succeed, and the
//! follower lacks the newest `acks=1` records.
//!
//! A follower outside the ISR, or with a new leader, catches up without the delay. Kafka would hold
//! the high watermark back until the follower has caught up, so it never joins the ISR without all
//! committed records.

use super::events::{BrokerTask, ModelEvent};
use super::state::{FetchState, Partition, PartitionIndex, Replica};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch};
use tanist_model::basics::time::Timestamp;

/// One partition's part of the response to a lagging follower's fetch.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetchedRecords {
    index: PartitionIndex,
    epoch: LeaderEpoch,
    /// The leader's log end offset at the time of the fetch.
    end: u64,
}

impl Partition {
    /// Returns the leader's replica, if this follower keeps fetching from it.
    fn leader_followed_by(&self, id: BrokerId) -> Option<&Replica> {
        let follower = self.replica(id)?;
        self.fetch_source(follower)
            .filter(|source| follower.is_caught_up_with(source.broker, source))
    }
}

impl Kafka {
    /// Returns the followers in the leader's ISR that replicate late.
    pub(super) fn late_followers(&self, partition: &Partition, leader: BrokerId) -> Vec<BrokerId> {
        let lags = |id: BrokerId| {
            self.brokers
                .get(&id)
                .is_some_and(|broker| !broker.lag.is_zero())
        };
        partition
            .replicas
            .iter()
            .map(|replica| replica.broker)
            .filter(|id| *id != leader && lags(*id) && partition.has_in_isr(leader, *id))
            .collect()
    }

    /// Returns until when a leader acknowledges no `acks=all` write because a follower has just
    /// begun to lag. That follower had all records, and now waits for its first delayed fetch
    /// response. `None` if no such pause lasts until `at`.
    pub(super) fn stalled_by_lag_until(
        &self,
        partition: &Partition,
        leader: BrokerId,
        at: Timestamp,
    ) -> Option<Timestamp> {
        self.late_followers(partition, leader)
            .into_iter()
            .filter_map(|id| {
                let caught_up_at = partition.replica(id)?.caught_up_at?;
                Some(caught_up_at.plus(self.brokers.get(&id)?.lag))
            })
            .filter(|end| at <= *end)
            .max()
    }

    /// Starts the fault `lag`: from now on, the broker's followers fall behind their leaders.
    pub(super) fn begin_lag(&mut self, id: BrokerId) {
        let now = self.now;
        for index in self.hosted(id) {
            if let Some(replica) = self.replica_mut(index, id)
                && replica.fetch_state == FetchState::CaughtUp
            {
                replica.caught_up_at = Some(now);
            }
        }

        self.send_late_fetch(id);
    }

    /// Sends a lagging broker's fetch, whose response has the leaders' present records and arrives
    /// after the lag. Schedules the next fetch too. Once the fault has ended, one last fetch gets
    /// its response at once.
    pub(super) fn send_late_fetch(&mut self, id: BrokerId) {
        let Some(lag) = self.brokers.get(&id).map(|broker| broker.lag) else {
            return;
        };

        let indexes = self.hosted(id);
        self.append_all_writes_until_now(&indexes);
        let fetched = indexes.into_iter().filter_map(|index| {
            let source = self.partition(index)?.leader_followed_by(id)?;
            Some(FetchedRecords {
                index,
                epoch: source.applied_state.leader_epoch,
                end: source.log.end(),
            })
        });
        let task = BrokerTask::ReceiveLateFetch(fetched.collect());
        self.schedule_broker_task(self.now.plus(lag), id, task);

        if !lag.is_zero() {
            let next = self.now.plus(timing::LATE_FETCH_INTERVAL);
            self.schedule_at(next, ModelEvent::SendLateFetch(id));
        }
    }

    pub(super) fn receive_late_fetch(&mut self, id: BrokerId, fetched: &[FetchedRecords]) {
        for records in fetched {
            let Some(partition) = self.partition_mut(records.index) else {
                continue;
            };
            let source = partition
                .leader_followed_by(id)
                .filter(|source| source.applied_state.leader_epoch == records.epoch);
            let Some(source) = source else {
                continue;
            };

            let leader = source.broker;
            let log = source.log.truncated(records.end);
            let high_watermark = source.high_watermark.min(records.end);
            if let Some(follower) = partition.replica_mut(id)
                && follower.log.end() <= log.end()
            {
                follower.log.copy_from(&log);
                follower.high_watermark = high_watermark;
            }

            self.advance_high_watermark(records.index, leader);
        }
    }
}
