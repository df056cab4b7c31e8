//! Tests the probe with fake brokers that hang, refuse or close connections, throttle, or belong to
//! another cluster.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use tokio::sync::watch;

use crate::wire::fake_broker::{FakeBroker, Peer, all_versions};
use crate::wire::{AccessMode, Api, Endpoint, Options};
use crate::{KafkaOptions, KafkaProbe};
use tanist_model::basics::ids::{BrokerId, ClusterId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, Observation, PingOutcome, ProbeError, ProbeKind, ProbeRequest,
};

const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Serve,
    /// Reads requests, but does not respond.
    Hang,
    /// Old connections hang, new ones are served.
    HangOld,
    /// Accepts connections and closes them.
    Cap,
    /// Responds to pings with a throttle time.
    Throttle,
    /// All connections are closed.
    Dead,
}

struct Fakes {
    brokers: Vec<Fake>,
    addresses: Arc<Mutex<Vec<Endpoint>>>,
}

struct Fake {
    mode: watch::Sender<Mode>,
    requests: Arc<AtomicU32>,
    listening: Option<FakeBroker>,
}

impl Fakes {
    async fn start(count: usize) -> Self {
        let addresses = Arc::new(Mutex::new(Vec::new()));
        let mut brokers = Vec::new();
        for _ in 0..count {
            let (mode, modes) = watch::channel(Mode::Serve);
            let requests = Arc::new(AtomicU32::new(0));
            let endpoints = Arc::clone(&addresses);
            let request_count = Arc::clone(&requests);
            let listening = FakeBroker::start(move |peer| {
                serve(
                    peer,
                    modes.clone(),
                    Arc::clone(&endpoints),
                    Arc::clone(&request_count),
                )
            })
            .await;

            addresses.lock().unwrap().push(listening.endpoint.clone());
            brokers.push(Fake {
                mode,
                requests,
                listening: Some(listening),
            });
        }

        Self { brokers, addresses }
    }

    fn probe(&self) -> Watch {
        let bootstrap = self.addresses.lock().unwrap().clone();
        Watch::start(KafkaOptions::new(
            bootstrap,
            Options::new(AccessMode::ReadOnly),
        ))
    }

    fn set(&self, broker: usize, mode: Mode) {
        self.brokers[broker - 1].mode.send_replace(mode);
    }

    fn kill(&mut self, broker: usize) {
        self.brokers[broker - 1].listening = None;
        self.set(broker, Mode::Dead);
    }
}

async fn serve(
    mut peer: Peer,
    mut modes: watch::Receiver<Mode>,
    endpoints: Arc<Mutex<Vec<Endpoint>>>,
    requests: Arc<AtomicU32>,
) {
    let mode_at_start = *modes.borrow_and_update();
    if mode_at_start == Mode::Cap {
        return;
    }

    loop {
        let request = tokio::select! {
            request = peer.request() => request,
            _ = modes.wait_for(|mode| *mode == Mode::Dead || *mode == Mode::Cap) => None,
        };
        let Some(request) = request else { return };
        let mode = *modes.borrow();
        if mode == Mode::Hang || (mode == Mode::HangOld && mode_at_start != Mode::HangOld) {
            // Keep the connection open until the broker dies.
            let _ = modes.wait_for(|mode| *mode == Mode::Dead).await;
            return;
        }

        requests.fetch_add(1, Ordering::Relaxed);
        let body = body(request.key, mode, &endpoints.lock().unwrap());
        peer.respond(request.correlation, &body).await;
    }
}

/// Returns the body of a response with as little data as the probe needs.
fn body(key: i16, mode: Mode, brokers: &[Endpoint]) -> Vec<u8> {
    let mut body = BytesMut::new();
    if key == Api::ApiVersions.key() {
        let mut versions = all_versions();
        if mode == Mode::Throttle {
            let end = versions.len();
            versions[end - 2] = 9;
        }
        return versions;
    }

    // Header tags, and the throttle time if the response has one.
    body.put_u8(0);
    if key != Api::DescribeQuorum.key() {
        body.put_i32(0);
    }

    if key == Api::DescribeCluster.key() {
        describe_cluster(&mut body, brokers);
    } else if key == Api::DescribeTopicPartitions.key() {
        // No topics, no cursor.
        body.put_slice(&[1, 0xff, 0]);
    } else if key == Api::Metadata.key() {
        // No brokers, no cluster ID, no controller, no topics.
        body.put_slice(&[1, 0, 0xff, 0xff, 0xff, 0xff, 1, 0]);
    } else if key == Api::DescribeQuorum.key() {
        describe_quorum(&mut body, brokers.len());
    } else if key == Api::DescribeLogDirs.key() {
        body.put_slice(&[0, 0, 1, 0]);
    } else if key == Api::ListPartitionReassignments.key() {
        body.put_slice(&[0, 0, 0, 1, 0]);
    } else {
        // Empty responses to ListOffsets and DescribeConfigs.
        body.put_slice(&[1, 0]);
    }

    body.to_vec()
}

pub(super) fn describe_cluster(body: &mut BytesMut, brokers: &[Endpoint]) {
    // No error, no message, brokers' endpoints, cluster "c", no controller.
    body.put_slice(&[0, 0, 0, 1, 2, b'c']);
    body.put_i32(-1);
    body.put_u8(u8::try_from(brokers.len() + 1).unwrap());
    for (id, endpoint) in (1..).zip(brokers) {
        body.put_i32(id);
        body.put_u8(u8::try_from(endpoint.host.len() + 1).unwrap());
        body.put_slice(endpoint.host.as_bytes());
        body.put_i32(i32::from(endpoint.port));
        // No rack, not fenced.
        body.put_slice(&[0, 0, 0]);
    }

    body.put_i32(0);
    body.put_u8(0);
}

fn describe_quorum(body: &mut BytesMut, brokers: usize) {
    let replica = |body: &mut BytesMut, id: i32| {
        body.put_i32(id);
        body.put_u128(0);
        body.put_i64(50);
        body.put_i64(1);
        body.put_i64(1);
        body.put_u8(0);
    };

    // No error, no message, one topic "m" with one partition.
    body.put_slice(&[0, 0, 0, 2, 2, b'm', 2, 0, 0, 0, 0, 0, 0, 0]);
    body.put_i32(101);
    body.put_i32(7);
    body.put_i64(49);
    body.put_u8(2);
    replica(body, 101);
    body.put_u8(u8::try_from(brokers + 1).unwrap());
    (1..).take(brokers).for_each(|id| replica(body, id));

    // Tags of partition and topic, no nodes, tags.
    body.put_slice(&[0, 0, 1, 0]);
}

struct Watch {
    probe: KafkaProbe,
    observations: Vec<Observation>,
}

impl Watch {
    fn start(options: KafkaOptions) -> Self {
        Self {
            probe: KafkaProbe::start(options),
            observations: Vec::new(),
        }
    }

    async fn until<T>(&mut self, mut matches: impl FnMut(&Observation) -> Option<T>) -> T {
        loop {
            let next = tokio::time::timeout(PATIENCE, self.probe.next()).await;
            let observation = next.expect("the probe must report something").unwrap();
            let result = matches(&observation);
            self.observations.push(observation);
            if let Some(result) = result {
                return result;
            }
            assert!(
                self.observations.len() < 2_000,
                "no match; last observation: {:?}",
                self.observations.last()
            );
        }
    }

    /// Waits until all brokers have responded to a ping, and drops the observations so far.
    async fn warm_up(&mut self, brokers: i32) {
        let mut waiting: Vec<i32> = (1..=brokers).collect();
        self.until(|observation| {
            waiting.retain(|broker| responded(observation, *broker).is_none());
            waiting.is_empty().then_some(())
        })
        .await;
        self.observations.clear();
    }

    fn any<T>(&self, matches: impl Fn(&Observation) -> Option<T>) -> bool {
        self.observations
            .iter()
            .any(|observation| matches(observation).is_some())
    }
}

fn responded(observation: &Observation, id: i32) -> Option<Timestamp> {
    let Fact::Ping {
        broker,
        outcome: PingOutcome::Responded { .. },
        sent_at,
        ..
    } = &observation.fact
    else {
        return None;
    };
    (broker.0 == id).then_some(*sent_at)
}

fn timed_out(observation: &Observation, id: i32) -> Option<Timestamp> {
    let Fact::Ping {
        broker,
        outcome: PingOutcome::TimedOut { .. },
        ..
    } = &observation.fact
    else {
        return None;
    };
    (broker.0 == id).then_some(observation.at)
}

fn connection_event(
    observation: &Observation,
    id: i32,
    expected: ConnectionEvent,
) -> Option<Timestamp> {
    let Fact::Connection { broker, event, .. } = &observation.fact else {
        return None;
    };
    (broker.0 == id && *event == expected).then_some(observation.at)
}

fn probe_error(observation: &Observation, expected: ProbeError) -> Option<ProbeKind> {
    let Fact::Unavailable { probe, error, .. } = &observation.fact else {
        return None;
    };
    (*error == expected).then_some(*probe)
}

#[tokio::test]
async fn killed_broker_is_reported_as_closed_then_refused_twice() {
    let mut fakes = Fakes::start(2).await;
    let mut watch = fakes.probe();
    watch.warm_up(2).await;
    fakes.kill(2);
    let closed = watch
        .until(|observation| connection_event(observation, 2, ConnectionEvent::Closed))
        .await;
    watch
        .until(|observation| connection_event(observation, 2, ConnectionEvent::Refused))
        .await;
    let refused_twice = watch
        .until(|observation| connection_event(observation, 2, ConnectionEvent::Refused))
        .await;
    assert!(
        refused_twice.since(closed) < Duration::from_millis(200),
        "{:?}",
        refused_twice.since(closed)
    );

    assert!(!watch.any(|observation| connection_event(observation, 1, ConnectionEvent::Closed)));
}

#[tokio::test]
async fn broker_that_has_left_the_cluster_is_forgotten() {
    let mut fakes = Fakes::start(3).await;
    let mut watch = fakes.probe();
    watch.warm_up(3).await;

    // The broker that is removed here counts as unregistered, but its process is still running.
    let running = fakes.addresses.lock().unwrap().pop().unwrap();
    watch
        .until(|observation| matches!(observation.fact, Fact::ClusterMetadata(_)).then_some(()))
        .await;
    watch
        .until(|observation| matches!(observation.fact, Fact::ClusterMetadata(_)).then_some(()))
        .await;
    assert_eq!(
        watch.probe.client.network.addresses()[&BrokerId(3)],
        running
    );

    fakes.kill(3);
    let client = Arc::clone(&watch.probe.client);
    watch
        .until(|_| (client.brokers().len() == 2).then_some(()))
        .await;
    watch.observations.clear();
    let now = tanist_platform::clock::timestamp();
    watch
        .until(|observation| (observation.at.since(now) >= Duration::from_secs(1)).then_some(()))
        .await;

    let last = watch.observations.iter().rposition(|observation| {
        matches!(
            observation.fact,
            Fact::Connection {
                broker: BrokerId(3),
                ..
            }
        )
    });

    // Observations from before may still wait in the queue.
    assert!(
        last.is_none_or(|last| watch.observations[last].at <= now),
        "it is still being pinged"
    );
}

#[tokio::test]
async fn hanging_broker_does_not_delay_probes_of_others() {
    let fakes = Fakes::start(2).await;
    let mut watch = fakes.probe();
    watch.warm_up(2).await;
    fakes.set(2, Mode::Hang);
    watch.until(|observation| timed_out(observation, 2)).await;
    watch.until(|observation| timed_out(observation, 2)).await;
    let times: Vec<_> = watch
        .observations
        .iter()
        .filter_map(|observation| responded(observation, 1))
        .collect();

    assert!(times.len() > 4, "{times:?}");
    assert!(
        times
            .windows(2)
            .all(|pair| pair[1].since(pair[0]) < Duration::from_millis(600)),
        "{times:?}"
    );
    assert!(
        watch
            .any(|observation| matches!(&observation.fact, Fact::ClusterMetadata(_)).then_some(()))
    );
    assert!(watch.any(|observation| matches!(&observation.fact, Fact::Quorum(_)).then_some(())));
}

#[tokio::test]
async fn single_hanging_connection_is_replaced_before_timeout() {
    let fakes = Fakes::start(1).await;
    let mut watch = fakes.probe();
    watch.warm_up(1).await;
    fakes.set(1, Mode::HangOld);
    watch
        .until(|observation| connection_event(observation, 1, ConnectionEvent::Opened))
        .await;
    watch.until(|observation| responded(observation, 1)).await;
    assert!(!watch.any(|observation| timed_out(observation, 1)));
}

#[tokio::test]
async fn closed_new_connections_are_not_reported_as_refused() {
    let fakes = Fakes::start(1).await;
    let mut watch = fakes.probe();
    watch.warm_up(1).await;
    fakes.set(1, Mode::Cap);
    watch
        .until(|observation| {
            probe_error(observation, ProbeError::ClosedEarly)
                .filter(|probe| *probe == ProbeKind::Connection)
        })
        .await;
    assert!(!watch.any(|observation| connection_event(observation, 1, ConnectionEvent::Refused)));
    assert!(!watch.any(|observation| timed_out(observation, 1)));
}

#[tokio::test]
async fn throttled_ping_is_reported_with_its_throttle_time() {
    let fakes = Fakes::start(1).await;
    let mut watch = fakes.probe();
    watch.warm_up(1).await;
    fakes.set(1, Mode::Throttle);
    let muted_for = watch
        .until(|observation| match observation.fact {
            Fact::Ping {
                outcome: PingOutcome::Throttled { muted_for, .. },
                ..
            } => Some(muted_for),
            _ => None,
        })
        .await;

    assert!(!muted_for.is_zero());
}

#[tokio::test]
async fn metadata_of_another_cluster_is_ignored() {
    let fakes = Fakes::start(1).await;
    let bootstrap = fakes.addresses.lock().unwrap().clone();
    let mut options = KafkaOptions::new(bootstrap, Options::new(AccessMode::ReadOnly));
    options.cluster = Some(ClusterId("another".to_owned()));
    let mut watch = Watch::start(options);
    for _ in 0..2 {
        assert_eq!(
            watch
                .until(|observation| probe_error(observation, ProbeError::WrongCluster))
                .await,
            ProbeKind::Metadata
        );
    }

    assert!(
        !watch
            .any(|observation| matches!(&observation.fact, Fact::ClusterMetadata(_)).then_some(()))
    );
}

#[tokio::test]
async fn requested_probe_is_sent_at_once() {
    let fakes = Fakes::start(1).await;
    let mut options = KafkaOptions::new(
        fakes.addresses.lock().unwrap().clone(),
        Options::new(AccessMode::ReadOnly),
    );
    options.intervals.quorum = PATIENCE;
    options.intervals.ping = Duration::from_secs(5);
    let mut watch = Watch::start(options);
    watch.warm_up(1).await;
    watch
        .until(|observation| matches!(&observation.fact, Fact::Offsets(_)).then_some(()))
        .await;
    let requested_at = tanist_platform::clock::timestamp();
    watch.probe.request(ProbeRequest::Quorum {
        excluded: [].into(),
    });
    watch.probe.request(ProbeRequest::Ping(BrokerId(1)));

    let pinged = watch
        .until(|observation| {
            responded(observation, 1)
                .filter(|sent| requested_at <= *sent)
                .map(|_| observation.at)
        })
        .await;
    assert!(
        pinged.since(requested_at) < Duration::from_secs(1),
        "{:?}",
        pinged.since(requested_at)
    );

    let is_quorum_reading = |observation: &Observation| {
        matches!(&observation.fact, Fact::Quorum(p) if requested_at <= p.sent_at).then_some(())
    };
    if !watch.any(is_quorum_reading) {
        watch.until(is_quorum_reading).await;
    }
}

#[tokio::test]
async fn healthy_broker_gets_at_most_eight_requests_a_second() {
    let fakes = Fakes::start(2).await;
    let mut watch = fakes.probe();
    watch.warm_up(2).await;
    let started_at = tanist_platform::clock::timestamp();
    let before: Vec<u32> = fakes
        .brokers
        .iter()
        .map(|broker| broker.requests.load(Ordering::Relaxed))
        .collect();

    let duration = Duration::from_secs(4);
    watch
        .until(|observation| (duration <= observation.at.since(started_at)).then_some(()))
        .await;
    for (broker, before) in fakes.brokers.iter().zip(before) {
        let requests = broker.requests.load(Ordering::Relaxed) - before;
        // The rate limiter may have saved up the requests of one second.
        assert!(
            (16..=8 * 4 + 8).contains(&requests),
            "{requests} requests in {duration:?}"
        );
    }
}
