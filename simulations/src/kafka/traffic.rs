//! Starts and stops the writes of clients, also in bursts.

use std::time::Duration;

use super::Kafka;
use super::events::ModelEvent;
use super::spec::{Traffic, WriteRate};
use tanist_model::basics::ids::TopicId;
use tanist_model::basics::time::Timestamp;

impl Kafka {
    /// Replaces the traffic of a topic. Traffic in bursts begins with one. Does nothing if there is
    /// no such topic.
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
            }
        }

        self.bump_availability_version();
    }
}
