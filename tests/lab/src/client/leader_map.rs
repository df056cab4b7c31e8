//! Tracks the leader of each partition by polling all brokers. The highest leader epoch wins.
//!
//! Each broker has its own task, so that a silent broker does not delay the others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time;

use crate::admin;
use tanist_kafka_client::wire::{Connection, MetadataView, TopicFilter};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PartitionLeader {
    epoch: i32,
    leader: Option<i32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LeaderMap {
    leaders: BTreeMap<i32, PartitionLeader>,
    addresses: BTreeMap<i32, SocketAddr>,
}

impl LeaderMap {
    pub(super) fn leader_address(&self, partition: i32) -> Option<SocketAddr> {
        let leader = self.leaders.get(&partition)?.leader?;
        self.addresses.get(&leader).copied()
    }

    /// Adds a broker's response. Returns whether anything has changed.
    fn update(&mut self, response: &MetadataView) -> bool {
        let before = self.clone();
        for broker in &response.brokers {
            if let Ok(ip) = broker.endpoint.host.parse() {
                self.addresses
                    .insert(broker.id, SocketAddr::new(ip, broker.endpoint.port));
            }
        }

        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            // Kafka reports no epoch for a partition without a leader. Keep the last known leader.
            let Some(epoch) = partition.leader_epoch else {
                continue;
            };

            let known = self.leaders.get(&partition.index);
            if known.is_none_or(|known| known.epoch < epoch) {
                self.leaders.insert(
                    partition.index,
                    PartitionLeader {
                        epoch,
                        leader: partition.leader,
                    },
                );
            }
        }

        before != *self
    }
}

/// Polls all brokers at this interval until the returned tasks are dropped. The brokers are polled
/// at different times, so that a change is noticed sooner.
pub(super) fn watch_leaders(
    brokers: &[SocketAddr],
    topic: &str,
    every: Duration,
) -> (watch::Receiver<LeaderMap>, JoinSet<()>) {
    let (updates, map) = watch::channel(LeaderMap::default());
    let mut tasks = JoinSet::new();
    let count = u32::try_from(brokers.len()).unwrap_or(1).max(1);
    for (broker, index) in brokers.iter().zip(0_u32..) {
        let delay = every
            .saturating_mul(index)
            .checked_div(count)
            .unwrap_or_default();
        tasks.spawn(poll_broker(
            *broker,
            topic.to_owned(),
            delay,
            every,
            updates.clone(),
        ));
    }

    (map, tasks)
}

/// A healthy broker responds within milliseconds, or within some tens of milliseconds for 500
/// partitions under load.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

async fn poll_broker(
    broker: SocketAddr,
    topic: String,
    delay: Duration,
    every: Duration,
    updates: watch::Sender<LeaderMap>,
) {
    time::sleep(delay).await;
    let names = [topic];
    let mut open: Option<Connection> = None;
    loop {
        let connection = match open.take() {
            Some(connection) => Some(connection),
            None => admin::connect(broker).await.ok(),
        };
        if let Some(connection) = connection
            && let Ok(response) = connection
                .metadata(TopicFilter::Named(&names), RESPONSE_TIMEOUT)
                .await
        {
            updates.send_if_modified(|map| map.update(&response.body));
            open = Some(connection);
        }

        time::sleep(every).await;
    }
}
