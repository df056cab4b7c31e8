//! Simulated consumers that follow a few partitions and check that no acknowledged record is lost.
//!
//! They do not influence the rest of the simulation: they have their own random numbers, and their
//! requests change nothing. They do not use consumer groups.

mod consumed_log;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::event_queue::EventQueue;
use super::kafka::Kafka;
use super::kafka::protocol::{
    CallId, Client, ClientEvent, ClusterRequest, ConnectionId, Delivery, Endpoint, FetchRequest,
    Response,
};
use super::kafka::spec::{ClusterSpec, WriteRate};
use super::kafka::truth::UncleanElection;
use super::sim_rng::SimRng;
use consumed_log::{ConsumedLog, RecordLoss};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;

const CONSUMERS_MAX: usize = 4;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a consumer waits for a broker before it asks another one for the leader. Kafka clients
/// wait for 30 s (`request.timeout.ms`), but the first seconds after a fault matter most here.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Consumers {
    consumers: Vec<Consumer>,
    event_queue: EventQueue<(usize, ConsumerEvent)>,
    brokers: Vec<BrokerId>,
    losses: Vec<ConsumerLoss>,
    fetches: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConsumerLoss {
    pub(crate) partition: PartitionId,
    loss: RecordLoss,
}

#[derive(Debug)]
enum ConsumerEvent {
    Poll,
    KafkaEvent(Box<Delivery>),
}

#[derive(Debug)]
struct Consumer {
    number: u32,
    partition: PartitionId,
    next_broker: usize,
    /// The newest leader epoch that the consumer knows. `leader` is that epoch's leader, as long as
    /// it responds.
    epoch: Option<LeaderEpoch>,
    leader: Option<BrokerId>,
    pending: Option<PendingRequest>,
    throttled_until: Timestamp,
    log: ConsumedLog,
}

#[derive(Debug, Clone, Copy)]
struct PendingRequest {
    call: CallId,
    line: ConnectionId,
    since: Timestamp,
}

impl Consumers {
    /// Returns consumers for a few of the partitions that have producers, evenly spread.
    pub(crate) fn new(seed: u64, plan: &ClusterSpec, kafka: &Kafka) -> Self {
        let written = plan
            .topics
            .iter()
            .filter(|topic| topic.write_rate != WriteRate::default());
        let written: BTreeSet<TopicId> = written.map(|topic| topic.id).collect();
        let truth = kafka.truth();
        let partitions: Vec<PartitionId> = truth
            .partitions()
            .filter(|id| written.contains(&id.topic))
            .collect();

        let step = partitions.len().div_ceil(CONSUMERS_MAX).max(1);
        let brokers: Vec<BrokerId> = plan.brokers.iter().map(|broker| broker.id).collect();
        let mut rng = SimRng::for_purpose(seed, "readers");
        let mut all = Self {
            brokers,
            ..Self::default()
        };
        for (number, partition) in (0..).zip(partitions.into_iter().step_by(step)) {
            let first = plan
                .start
                .plus(rng.duration_in((Duration::ZERO, POLL_INTERVAL)));
            all.event_queue
                .push(first, (all.consumers.len(), ConsumerEvent::Poll));
            all.consumers.push(Consumer::new(number, partition));
        }

        all
    }

    pub(crate) fn next_at(&self) -> Option<Timestamp> {
        self.event_queue.next_at()
    }

    pub(crate) fn run_next(&mut self, kafka: &mut Kafka) {
        let Some((now, (place, due))) = self.event_queue.pop() else {
            return;
        };
        let Some(consumer) = self.consumers.get_mut(place) else {
            return;
        };

        let losses = match due {
            ConsumerEvent::Poll => {
                self.event_queue
                    .push(now.plus(POLL_INTERVAL), (place, ConsumerEvent::Poll));
                consumer.poll(now, kafka, &self.brokers);
                Vec::new()
            }
            ConsumerEvent::KafkaEvent(delivery) => {
                self.fetches = self
                    .fetches
                    .saturating_add(u64::from(has_records(&delivery.event)));
                consumer.on_event(now, &delivery, kafka, &self.brokers)
            }
        };

        let partition = consumer.partition;
        self.losses
            .extend(losses.into_iter().map(|lack| ConsumerLoss {
                partition,
                loss: lack,
            }));
    }

    /// Schedules an event for a consumer at the time when it arrives. Ignores events for other
    /// clients.
    pub(crate) fn schedule_event(&mut self, delivery: Delivery) {
        let Client::Consumer(number) = delivery.connection.client else {
            return;
        };
        let place = usize::try_from(number).unwrap_or(usize::MAX);
        self.event_queue.push(
            delivery.at,
            (place, ConsumerEvent::KafkaEvent(Box::new(delivery))),
        );
    }

    pub(crate) fn losses(&self) -> &[ConsumerLoss] {
        &self.losses
    }

    pub(crate) fn fetches(&self) -> u64 {
        self.fetches
    }
}

impl Consumer {
    fn new(number: u32, partition: PartitionId) -> Self {
        Self {
            number,
            partition,
            next_broker: usize::try_from(number).unwrap_or(0),
            epoch: None,
            leader: None,
            pending: None,
            throttled_until: Timestamp(0),
            log: ConsumedLog::default(),
        }
    }

    /// Notes what producers have written meanwhile, and sends the next request unless one is
    /// pending.
    fn poll(&mut self, now: Timestamp, kafka: &mut Kafka, brokers: &[BrokerId]) {
        if let Some((at, by)) = kafka.truth().newest_acknowledged(self.partition) {
            self.log.acknowledged(at, by);
        }

        if let Some(pending) = self.pending {
            if now.since(pending.since) < RESPONSE_TIMEOUT {
                return;
            }
            kafka.close(now, pending.line);
            self.pending = None;
            self.forget_leader();
        }

        if self.throttled_until <= now {
            self.send_request(now, kafka, brokers);
        }
    }

    fn send_request(&mut self, now: Timestamp, kafka: &mut Kafka, brokers: &[BrokerId]) {
        let partition = self.partition;
        let (broker, request) = if let (Some(leader), Some(epoch)) = (self.leader, self.epoch) {
            let from = FetchRequest {
                partition,
                offset: self.log.fetch_offset(),
                leader_epoch: Some(epoch),
            };
            (leader, ClusterRequest::Fetch(from))
        } else {
            let next = self
                .next_broker
                .checked_rem(brokers.len())
                .and_then(|place| brokers.get(place));
            let Some(broker) = next else { return };
            (*broker, ClusterRequest::FindLeader(partition))
        };

        let line = ConnectionId::new(Client::Consumer(self.number), Endpoint::Broker(broker));
        let call = kafka.send_request(now, line, request);
        self.pending = Some(PendingRequest {
            call,
            line,
            since: now,
        });
    }

    fn on_event(
        &mut self,
        now: Timestamp,
        delivery: &Delivery,
        kafka: &mut Kafka,
        brokers: &[BrokerId],
    ) -> Vec<RecordLoss> {
        let Some(pending) = self.pending else {
            return Vec::new();
        };

        match &delivery.event {
            ClientEvent::Responded {
                response,
                throttle_time,
            } if delivery.call == pending.call => {
                self.pending = None;
                self.throttled_until = now.plus(throttle_time.unwrap_or_default());
                let losses = self.on_response(response);
                // Read from the new leader at once.
                if matches!(**response, Response::PartitionLeader { .. })
                    && self.leader.is_some()
                    && self.throttled_until <= now
                {
                    self.send_request(now, kafka, brokers);
                }
                losses
            }
            ClientEvent::Refused | ClientEvent::Closed if delivery.connection == pending.line => {
                self.pending = None;
                self.forget_leader();
                Vec::new()
            }
            ClientEvent::Opened
            | ClientEvent::Refused
            | ClientEvent::Responded { .. }
            | ClientEvent::Closed => Vec::new(),
        }
    }

    fn on_response(&mut self, response: &Response) -> Vec<RecordLoss> {
        match (response, self.epoch) {
            (Response::Fetched(fetched), Some(epoch)) => self.log.add_fetched(epoch, fetched),
            (Response::Error(ResponseError::OffsetOutOfRange), _) => {
                self.log.truncate().into_iter().collect()
            }
            // Ignore metadata with an older leader epoch (KIP-320).
            (
                Response::PartitionLeader {
                    leader: Some(leader),
                    leader_epoch,
                },
                known,
            ) if known.is_none_or(|known| *leader_epoch >= known) => {
                self.leader = Some(*leader);
                self.epoch = Some(*leader_epoch);
                Vec::new()
            }
            // Another broker may know the leader.
            _ => {
                self.forget_leader();
                Vec::new()
            }
        }
    }

    fn forget_leader(&mut self) {
        self.leader = None;
        self.next_broker = self.next_broker.wrapping_add(1);
    }
}

fn has_records(news: &ClientEvent) -> bool {
    matches!(news, ClientEvent::Responded { response, .. } if matches!(**response, Response::Fetched(_)))
}

impl ConsumerLoss {
    /// Returns whether an unclean election explains this lost record: the record is older than the
    /// election, and the new leader did not have it.
    pub(crate) fn is_caused_by(&self, election: &UncleanElection) -> bool {
        match self.loss {
            RecordLoss::Acknowledged { at, epoch } | RecordLoss::Read { at, epoch } => {
                self.partition == election.partition
                    && epoch < election.leaderless_epoch
                    && at.0 >= election.kept_by(election.leader)
            }
            RecordLoss::HighWatermarkWentBack { .. } => false,
        }
    }
}

impl ConsumerLoss {
    /// Describes the loss. `partition` is the name of its partition.
    pub(crate) fn describe(&self, partition: &str) -> String {
        match self.loss {
            RecordLoss::Acknowledged { at, epoch: by } => {
                format!(
                    "a consumer of {partition} misses the record at {at}, acknowledged with \
                     acks=all in {by}"
                )
            }
            RecordLoss::Read { at, epoch: by } => {
                format!("the record of {partition} at {at} that a consumer got in {by} is gone")
            }
            RecordLoss::HighWatermarkWentBack { epoch: by, was, is } => {
                format!(
                    "a consumer of {partition} sees the high watermark of {by} go back from {was} \
                     to {is}"
                )
            }
        }
    }
}
