//! Starts and stops the writes of clients, also in bursts.

use std::time::Duration;

use super::Kafka;
use super::events::ModelEvent;
use super::replication::whole_records;
use super::spec::{Traffic, WriteRate};
use super::state::Partition;
use tanist_model::basics::ids::TopicId;
use tanist_model::basics::time::Timestamp;

/// How many changes of its rate a partition remembers. With a burst each second, that is 8 minutes.
const WRITE_RATES_MAX: usize = 1_000;

impl Partition {
    fn note_write_rate(&mut self, now: Timestamp) {
        let last = self.write_rates.last().map(|(_, rate)| *rate);
        if last.unwrap_or_default() == self.write_rate {
            return;
        }

        if self.write_rates.len() == WRITE_RATES_MAX {
            self.write_rates.remove(0);
        }
        self.write_rates.push((now, self.write_rate));
    }

    /// Returns how many records clients have tried to write between two times, with any `acks`.
    pub(super) fn records_offered(&self, from: Timestamp, to: Timestamp) -> u64 {
        let mut records = 0;
        let mut until = to;
        for &(since, rate) in self.write_rates.iter().rev() {
            let span = until.since(since.max(from));
            records += whole_records(&mut 0, rate.acks_all_per_s + rate.acks_one_per_s, span);
            until = until.min(since);
        }
        records
    }
}

impl Kafka {
    /// Replaces the traffic of a topic. If the new traffic comes in bursts, the first burst begins
    /// now. Does nothing if there is no such topic.
    pub fn set_traffic(&mut self, now: Timestamp, id: TopicId, traffic: Traffic) {
        self.advance(now);
        self.start_traffic(id, traffic);
    }

    pub(super) fn start_traffic(&mut self, id: TopicId, traffic: Traffic) {
        let Some(topic) = self.catalogue.topics.get_mut(&id) else {
            return;
        };

        topic.traffic = traffic;
        topic.traffic_since = self.now;
        self.update_write_rates(id, self.now);
    }

    /// Gives the partitions of a topic the rate that its traffic has now, and schedules the next
    /// change. Does nothing if the traffic that began at `since` has been replaced.
    pub(super) fn update_write_rates(&mut self, id: TopicId, since: Timestamp) {
        let topic = self.catalogue.topics.get(&id);
        let Some(topic) = topic.filter(|topic| topic.traffic_since == since) else {
            return;
        };
        let traffic = topic.traffic;
        let indexes = topic.partitions.clone();

        let mut rate = traffic.rate;
        if let Some(bursts) = traffic.bursts {
            let micros = self.now.since(since).as_micros() % bursts.period.as_micros().max(1);
            let into_period = Duration::from_micros(u64::try_from(micros).unwrap_or(0));
            let next = if into_period < bursts.length {
                bursts.length
            } else {
                rate = WriteRate::default();
                bursts.period
            };

            let at = self.now.plus(next.saturating_sub(into_period));
            self.schedule_at(at, ModelEvent::BurstBeginsOrEnds(id, since));
        }

        self.append_all_writes_until_now(&indexes);
        let busy = traffic.busy.and_then(|count| usize::try_from(count).ok());
        let idle = busy.map_or(0, |busy| indexes.len().saturating_sub(busy));
        for (number, index) in indexes.iter().enumerate() {
            if let Some(partition) = self.partitions.get_mut(index.0) {
                partition.write_rate = if number < idle {
                    WriteRate::default()
                } else {
                    rate
                };
                partition.written_until = self.now;
                partition.note_write_rate(self.now);
            }
        }

        self.bump_availability_version();
    }
}
