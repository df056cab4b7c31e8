//! Measures when each partition accepts records again after a fault, over connections that are
//! opened after the fault.
//!
//! Several workers share the partitions. Each has its own connections, because Kafka serves one
//! request per connection at a time and responds to a batch only when its slowest partition is
//! done. A worker retries as soon as a request was refused or a leader has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time;

use crate::admin;
use crate::client::leader_map::{self, LeaderMap};
use crate::{Acks, LabRequests};
use tanist_kafka_client::wire::{Connection, TopicPartition};
use tanist_platform::clock;

/// Writes to each partition of a topic to find out when it accepts records again.
#[derive(Debug, Clone)]
pub struct Probe {
    /// All brokers, on the listener of ordinary clients.
    brokers: Vec<SocketAddr>,
    topic: String,
    partitions: Vec<i32>,
}

/// How long each partition has refused the records of a [`Probe`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// Time from the fault until each partition recovered. `None` if it did not recover within
    /// `watched`.
    pub recovered_after: BTreeMap<i32, Option<Duration>>,
    pub watched: Duration,
}

impl Recovery {
    /// Returns the time of the slowest partition, or `None` if a partition did not recover.
    pub fn worst(&self) -> Option<Duration> {
        self.recovered_after
            .values()
            .copied()
            .max_by_key(|after| after.unwrap_or(Duration::MAX))
            .flatten()
    }

    /// Returns the median recovery time, or `None` if fewer than half of the partitions recovered.
    pub fn median(&self) -> Option<Duration> {
        let mut sorted: Vec<Option<Duration>> = self.recovered_after.values().copied().collect();
        sorted.sort_by_key(|after| after.unwrap_or(Duration::MAX));
        sorted
            .get(sorted.len().saturating_sub(1) / 2)
            .copied()
            .flatten()
    }
}

impl Probe {
    /// Returns a probe for the partitions `0..partitions`. It does not connect yet.
    pub fn new(brokers: Vec<SocketAddr>, topic: &str, partitions: i32) -> Self {
        Self {
            brokers,
            topic: topic.to_owned(),
            partitions: (0..partitions).collect(),
        }
    }

    /// Waits until every partition has accepted a record, but not longer than `time_limit`.
    pub async fn first_success(
        &self,
        acks: Acks,
        fault: Instant,
        time_limit: Duration,
    ) -> Recovery {
        let [recovery] = self.measure([acks], fault, time_limit).await;
        recovery
    }

    /// Measures acks=all and acks=1, and returns them in this order.
    ///
    /// Each partition must accept a record with acks=1 first. Before that it would also refuse
    /// acks=all, and each refused request costs the brokers time.
    pub async fn measure_both_acks(
        &self,
        fault: Instant,
        time_limit: Duration,
    ) -> (Recovery, Recovery) {
        let [one, all] = self
            .measure([Acks::Leader, Acks::All], fault, time_limit)
            .await;
        (all, one)
    }

    /// Tracks the leaders. With many partitions it asks less often, because the requests would slow
    /// down the brokers.
    fn watch_leaders(&self) -> (watch::Receiver<LeaderMap>, JoinSet<()>) {
        let large = u32::try_from(self.partitions.len() / 250).unwrap_or(u32::MAX);
        leader_map::watch_leaders(
            &self.brokers,
            &self.topic,
            POLL_INTERVAL.saturating_mul(large.saturating_add(1)),
        )
    }

    /// Measures the settings in `acks_sequence` one after the other for each partition.
    async fn measure<const N: usize>(
        &self,
        acks_sequence: [Acks; N],
        fault: Instant,
        time_limit: Duration,
    ) -> [Recovery; N] {
        let (leaders, _following) = self.watch_leaders();
        let context = ProbeContext {
            topic: self.topic.as_str().into(),
            fault,
            end: fault + time_limit,
            leaders,
        };
        let workers = self.partitions.len().min(WORKERS_MAX);
        let mut running = JoinSet::new();

        for worker in 0..workers {
            let share = self.partitions.iter().skip(worker).step_by(workers);
            let worker = ProbeWorker {
                context: context.clone(),
                acks_sequence: acks_sequence.to_vec(),
                pending: share.map(|partition| (*partition, 0)).collect(),
                in_flight: BTreeSet::new(),
                idle: BTreeMap::new(),
            };
            running.spawn(worker.run());
        }

        let never: BTreeMap<i32, Option<Duration>> = self
            .partitions
            .iter()
            .map(|partition| (*partition, None))
            .collect();
        let mut recoveries = acks_sequence.map(|_| Recovery {
            recovered_after: never.clone(),
            watched: time_limit,
        });

        while let Some(worker) = running.join_next().await {
            // If a worker panics, its partitions count as never recovered.
            for ((partition, turn), after) in worker.unwrap_or_default() {
                if let Some(recovery) = recoveries.get_mut(turn) {
                    recovery.recovered_after.insert(partition, Some(after));
                }
            }
        }

        recoveries
    }
}

/// The pause after a refused request and between metadata requests, which limits the accuracy of
/// the result.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Enough that a batch has about 30 of 500 partitions, and few enough for a small machine.
const WORKERS_MAX: usize = 16;
/// Longer than successful replication takes. If the leader changes, the worker does not wait for
/// the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures some of the partitions.
#[derive(Debug)]
struct ProbeWorker {
    context: ProbeContext,
    acks_sequence: Vec<Acks>,
    /// Partitions that are not finished, with their position in `acks_sequence`.
    pending: BTreeMap<i32, usize>,
    /// Partitions with a request in flight.
    in_flight: BTreeSet<i32>,
    /// Unused connections. All were opened after the fault.
    idle: BTreeMap<SocketAddr, Connection>,
}

#[derive(Debug, Clone)]
struct ProbeContext {
    topic: Arc<str>,
    fault: Instant,
    end: Instant,
    leaders: watch::Receiver<LeaderMap>,
}

#[derive(Debug)]
struct AttemptResult {
    partitions: Vec<i32>,
    recovered: Vec<(i32, Duration)>,
    connection: Option<(SocketAddr, Connection)>,
}

impl ProbeWorker {
    /// Returns when each partition recovered, by partition and position in `acks_sequence`.
    async fn run(mut self) -> BTreeMap<(i32, usize), Duration> {
        let mut recovered = BTreeMap::new();
        let mut attempts = JoinSet::new();
        while !self.pending.is_empty() && clock::now() < self.context.end {
            self.start_attempts(&mut attempts);
            let Some(result) = self.next_result(&mut attempts).await else {
                continue;
            };
            for partition in &result.partitions {
                self.in_flight.remove(partition);
            }

            for (partition, after) in result.recovered {
                let Some(turn) = self.pending.remove(&partition) else {
                    continue;
                };
                recovered.insert((partition, turn), after);
                if turn + 1 < self.acks_sequence.len() {
                    self.pending.insert(partition, turn + 1);
                }
            }

            self.idle.extend(result.connection);
        }

        recovered
    }

    /// Sends one request for each leader and acks setting, with all partitions that have no request
    /// in flight.
    fn start_attempts(&mut self, attempts: &mut JoinSet<AttemptResult>) {
        let mut led: BTreeMap<(SocketAddr, usize), Vec<i32>> = BTreeMap::new();
        let leaders = self.context.leaders.borrow();
        for (partition, turn) in self
            .pending
            .iter()
            .filter(|(partition, _)| !self.in_flight.contains(partition))
        {
            if let Some(address) = leaders.leader_address(*partition) {
                led.entry((address, *turn)).or_default().push(*partition);
            }
        }

        drop(leaders);
        for ((address, turn), partitions) in led {
            let Some(acks) = self.acks_sequence.get(turn) else {
                continue;
            };
            self.in_flight.extend(&partitions);
            let connection = self.idle.remove(&address);
            attempts.spawn(
                self.context
                    .clone()
                    .attempt(address, *acks, partitions, connection),
            );
        }
    }

    /// Waits for the next result, but only for one interval, because a new leader may be known by
    /// then.
    async fn next_result(&self, attempts: &mut JoinSet<AttemptResult>) -> Option<AttemptResult> {
        tokio::select! {
            Some(result) = attempts.join_next() => result.ok(),
            () = time::sleep(POLL_INTERVAL) => None,
        }
    }
}

impl ProbeContext {
    /// Sends one record to each partition. If a partition refuses it, pauses before returning.
    async fn attempt(
        self,
        address: SocketAddr,
        acks: Acks,
        partitions: Vec<i32>,
        connection: Option<Connection>,
    ) -> AttemptResult {
        let sent = tokio::select! {
            sent = self.clone().send(address, acks, &partitions, connection) => sent,
            () = await_other_leader(self.leaders.clone(), address, &partitions) => None,
            () = time::sleep_until(self.end.into()) => None,
        };
        let (recovered, connection) = sent.unzip();
        let recovered = recovered.unwrap_or_default();
        if recovered.len() < partitions.len() {
            time::sleep(POLL_INTERVAL).await;
        }

        AttemptResult {
            partitions,
            recovered,
            connection: connection.map(|connection| (address, connection)),
        }
    }

    async fn send(
        self,
        address: SocketAddr,
        acks: Acks,
        partitions: &[i32],
        connection: Option<Connection>,
    ) -> Option<(Vec<(i32, Duration)>, Connection)> {
        let connection = match connection {
            Some(connection) => connection,
            None => admin::connect(address).await.ok()?,
        };
        let named = |partition: &i32| {
            (
                TopicPartition::new(&*self.topic, *partition),
                Bytes::from_static(b"probe"),
            )
        };

        let records: Vec<_> = partitions.iter().map(named).collect();
        let response = connection
            .produce(&records, acks, RESPONSE_TIMEOUT)
            .await
            .ok()?;
        let after = clock::now().saturating_duration_since(self.fault);
        let recovered = response
            .body
            .iter()
            .filter(|result| result.offset.is_ok())
            .map(|result| (result.partition.partition, after))
            .collect();

        Some((recovered, connection))
    }
}

/// Waits until one of the partitions has another leader. The current request may never get a
/// response.
async fn await_other_leader(
    mut leaders: watch::Receiver<LeaderMap>,
    address: SocketAddr,
    partitions: &[i32],
) {
    let elsewhere = |leaders: &LeaderMap| {
        let moved = |partition: &i32| {
            leaders
                .leader_address(*partition)
                .is_some_and(|leads| leads != address)
        };
        partitions.iter().any(moved)
    };
    if leaders.wait_for(elsewhere).await.is_err() {
        // No more news will come, so nothing can replace the request.
        std::future::pending::<()>().await;
    }
}
