//! Tests that consumers read on after a failover and notice lost records.
#![cfg(test)]

use std::time::Duration;

use super::Consumers;
use crate::kafka::Kafka;
use crate::kafka::protocol::{Client, ClusterRequest, ConnectionId, Endpoint};
use crate::kafka::spec::{ClusterSpec, Settings, Version};
use tanist_model::basics::ids::{BrokerId, NodeId, Offset};
use tanist_model::basics::time::Timestamp;

/// One partition on three brokers with 20 records a second, and its consumer.
struct TestCluster {
    kafka: Kafka,
    readers: Consumers,
    now: Timestamp,
}

fn test_cluster(version: Version, set: impl Fn(&mut Settings)) -> TestCluster {
    let mut plan = ClusterSpec::usual(version, 3).with_topic("orders", 1, 3);
    plan.settings = Settings::tuned(version);
    set(&mut plan.settings);
    plan.topics[0].write_rate.acks_all_per_s = 20;
    let kafka = Kafka::new(&plan, 5);
    let readers = Consumers::new(5, &plan, &kafka);
    TestCluster {
        kafka,
        readers,
        now: plan.start,
    }
}

impl TestCluster {
    /// Lets time pass. The simulated cluster computes its log end offsets only when they are read,
    /// so read them once a second.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            for broker in [1, 2, 3].map(BrokerId) {
                let line = ConnectionId::new(Client::Node(NodeId(1)), Endpoint::Broker(broker));
                self.kafka
                    .send_request(self.now, line, ClusterRequest::ListOffsets(Vec::new()));
            }
            self.run_until(self.now.plus(Duration::from_secs(1)));
        }
    }

    fn run_until(&mut self, end: Timestamp) {
        loop {
            let kafka_due = self.kafka.next_due();
            let consumer_due = self.readers.next_at();
            let Some(next) = kafka_due
                .into_iter()
                .chain(consumer_due)
                .min()
                .filter(|next| *next <= end)
            else {
                break;
            };

            if kafka_due == Some(next) {
                self.kafka.advance(next);
            } else {
                self.readers.run_next(&mut self.kafka);
            }

            self.kafka
                .take_deliveries()
                .into_iter()
                .for_each(|delivery| self.readers.schedule_event(delivery));
        }

        self.now = end;
        self.kafka.advance(end);
    }

    fn inflict(&mut self, fault: &str) {
        self.kafka
            .inject(self.now, &fault.parse().unwrap())
            .unwrap();
    }

    fn heal(&mut self, fault: &str) {
        self.kafka.heal(self.now, &fault.parse().unwrap()).unwrap();
    }

    fn read_to(&self) -> Offset {
        self.readers.consumers[0].log.fetch_offset()
    }

    fn missed(&self) -> Vec<String> {
        self.readers
            .losses()
            .iter()
            .map(|loss| loss.describe("p0"))
            .collect()
    }
}

#[test]
fn written_records_are_read() {
    let mut cluster = test_cluster(Version::V4_3, |_| {});
    cluster.run(20);
    assert!(Offset(300) < cluster.read_to(), "{}", cluster.read_to());
    assert!(
        cluster.readers.fetches() > 30,
        "{}",
        cluster.readers.fetches()
    );
    assert_eq!(cluster.missed(), Vec::<String>::new());
}

#[test]
fn topic_without_producers_has_no_consumers() {
    let plan = ClusterSpec::usual(Version::V4_3, 3).with_topic("orders", 6, 3);
    let kafka = Kafka::new(&plan, 5);
    assert_eq!(Consumers::new(5, &plan, &kafka).next_at(), None);
}

#[test]
fn consumers_follow_new_leaders_without_losses() {
    for version in [Version::V4_3, Version::V3_9] {
        let mut cluster = test_cluster(version, |_| {});
        cluster.run(10);
        for fault in [
            "kill b1",
            "client-freeze b2",
            "hang b3",
            "client-cut b2",
            "client-throttle b1 2000ms",
        ] {
            cluster.inflict(fault);
            cluster.run(15);
            cluster.heal(fault);
            let before = cluster.read_to().0;
            cluster.run(30);
            let read = cluster.read_to().0 - before;
            assert!(
                read > 200,
                "{version:?}: {read} records were read after {fault}"
            );
        }

        assert_eq!(cluster.missed(), Vec::<String>::new());
    }
}

#[test]
fn unclean_election_loses_read_records() {
    let mut cluster = test_cluster(Version::V3_9, |settings| {
        settings.min_isr = 1;
        settings.unclean_election = true;
    });
    cluster.run(10);
    cluster.inflict("replication-freeze b1");
    cluster.run(30);
    assert_eq!(cluster.missed(), Vec::<String>::new());
    assert!(
        Offset(400) < cluster.read_to(),
        "the leader alone is in sync and commits: {}",
        cluster.read_to()
    );

    cluster.inflict("kill b1");
    cluster.run(20);
    assert!(
        cluster
            .missed()
            .first()
            .is_some_and(|first| first.ends_with("is gone")),
        "{:?}",
        cluster.missed()
    );
}
