//! Tests the probe with a real cluster: what it reports while the cluster is healthy, and how fast
//! it reports faults.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tanist_kafka_client::wire::{
    AccessMode, Configured, Connection, ElectionKind, Endpoint, Options, Order,
    ReplicationFactorChange, ResponseError, TopicPartition,
};
use tanist_kafka_client::{KafkaOptions, KafkaProbe};
use tanist_kafka_operations::{Network, Peer, Purpose, Reply, Request};
use tanist_lab::{self, Acks, Cluster, ClusterOptions, Fault, LabRequests, Listener, NodeId};
use tanist_model::basics::ids::{BrokerId, ClusterId, LeaderEpoch, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::TopicToCreate;
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, Observation, PingOutcome, ProbeError, ProbeRequest,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};
use tanist_platform::clock;

use crate::alone;

/// For requests that must succeed. Their speed is not tested.
const WITHIN: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(30);
const TOPIC: &str = "probe-check";

/// A cluster with its probe and the observations so far.
struct Watch {
    cluster: Cluster,
    probe: KafkaProbe,
    observations: Vec<Observation>,
}

impl Watch {
    /// Reads observations until `matches` returns a value.
    async fn until<T>(
        &mut self,
        event: &str,
        mut matches: impl FnMut(&Observation) -> Option<T>,
    ) -> T {
        let deadline = clock::now() + PATIENCE;
        loop {
            let remaining = deadline.saturating_duration_since(clock::now());
            let next = tokio::time::timeout(remaining, self.probe.next()).await;
            let observation = next
                .unwrap_or_else(|_| panic!("{event}: not within {PATIENCE:?}"))
                .unwrap();
            let result = matches(&observation);
            self.observations.push(observation);
            if let Some(result) = result {
                return result;
            }
        }
    }

    /// Drops all observations up to now.
    async fn skip_to_now(&mut self) -> Timestamp {
        let now = clock::timestamp();
        self.observations.clear();
        self.until("a new observation", |observation| {
            (now <= observation.at).then_some(())
        })
        .await;
        self.observations.clear();
        now
    }

    async fn admin(&self) -> Connection {
        let address = self
            .cluster
            .direct_broker_address(BrokerId(1), Listener::Clients)
            .unwrap();
        Connection::open(&endpoint(address), &Options::new(AccessMode::ReadWrite))
            .await
            .unwrap()
    }

    /// Returns the longest time between two ping responses of a broker.
    fn longest_gap(&self, broker: i32) -> Duration {
        let responded_at = |observation: &Observation| {
            let Fact::Ping {
                broker: id,
                outcome: PingOutcome::Responded { .. },
                ..
            } = &observation.fact
            else {
                return None;
            };
            (id.0 == broker).then_some(observation.at)
        };

        let times: Vec<_> = self.observations.iter().filter_map(responded_at).collect();
        assert!(
            times.len() >= 2,
            "broker {broker} was pinged {} times",
            times.len()
        );
        times
            .windows(2)
            .map(|pair| pair[1].since(pair[0]))
            .max()
            .unwrap()
    }
}

fn endpoint(address: SocketAddr) -> Endpoint {
    Endpoint::new(address.ip().to_string(), address.port())
}

fn connection_event(observation: &Observation, broker: i32) -> Option<ConnectionEvent> {
    let Fact::Connection {
        broker: id, event, ..
    } = &observation.fact
    else {
        return None;
    };
    (id.0 == broker).then_some(*event)
}

fn metadata(observation: &Observation) -> Option<&ClusterMetadata> {
    let Fact::ClusterMetadata(reading) = &observation.fact else {
        return None;
    };
    Some(&reading.metadata)
}

fn leader(metadata: &ClusterMetadata, number: i32) -> Option<i32> {
    let topic = metadata
        .topics
        .iter()
        .find(|(_, topic)| topic.name == TOPIC)?
        .0;
    let partition = PartitionId {
        topic: *topic,
        number,
    };

    metadata
        .partitions
        .get(&partition)?
        .leader
        .map(|leader| leader.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn probe_reports_healthy_cluster_and_faults() {
    let _turn = alone::alone();
    let cluster = Cluster::start(ClusterOptions::tuned()).await.unwrap();
    let mut options = KafkaOptions::new(
        cluster
            .bootstrap(Listener::Tanist(NodeId(1)))
            .into_iter()
            .map(endpoint)
            .collect(),
        Options::new(AccessMode::ReadOnly),
    );

    options.cluster = Some(ClusterId(cluster.cluster_id().to_owned()));
    options.intervals.new_connection = Duration::from_secs(1);
    let mut watch = Watch {
        cluster,
        probe: KafkaProbe::start(options),
        observations: Vec::new(),
    };
    create_topic(&watch).await;

    healthy_cluster_is_reported_completely(&mut watch).await;
    leader_move_passes_catch_up_check(&mut watch).await;
    follower_describes_its_replica(&watch).await;
    refused_new_connections_are_reported(&mut watch).await;
    killed_broker_is_reported_as_refused(&mut watch).await;
    restarted_broker_is_reported_as_back(&mut watch).await;
    stopped_broker_does_not_delay_others(&mut watch).await;
    killed_controller_is_replaced(&mut watch).await;
}

async fn create_topic(watch: &Watch) {
    let topic = TopicToCreate {
        name: TOPIC.parse().unwrap(),
        replicas: vec![[3, 1, 2].map(BrokerId).to_vec(); 6],
        settings: [("min.insync.replicas".to_owned(), "2".to_owned())].into(),
    };
    let created = watch
        .admin()
        .await
        .create_topics(&[topic], WITHIN)
        .await
        .unwrap();
    assert_eq!(created.body[0].error, None);
}

async fn healthy_cluster_is_reported_completely(watch: &mut Watch) {
    let mut missing: BTreeSet<String> = BTreeSet::new();
    for broker in 1..=3 {
        for kind in ["opened", "pinged", "offsets", "dirs", "release"] {
            missing.insert(format!("{kind} {broker}"));
        }
    }

    missing.extend(["quorum", "reassignments", "metadata"].map(str::to_owned));
    let started_at = clock::now();
    watch
        .until("every kind of fact", |observation| {
            match &observation.fact {
                Fact::Connection {
                    broker,
                    event: ConnectionEvent::Opened,
                    ..
                } => missing.remove(&format!("opened {}", broker.0)),
                Fact::Ping {
                    broker,
                    outcome: PingOutcome::Responded { .. },
                    ..
                } => missing.remove(&format!("pinged {}", broker.0)),
                // Broker 3 leads all partitions.
                Fact::Offsets(reading)
                    if reading.log_end_offsets.len() == 6
                        && reading.high_watermarks.len()
                            == if reading.broker.0 == 3 { 6 } else { 0 } =>
                {
                    missing.remove(&format!("offsets {}", reading.broker.0))
                }
                Fact::LogDirs(reading)
                    if reading
                        .dirs
                        .iter()
                        .all(|dir| !dir.offline && dir.volume_bytes.is_some()) =>
                {
                    missing.remove(&format!("dirs {}", reading.broker.0))
                }
                Fact::Release { broker, release } => {
                    assert!(
                        release.is_tested(),
                        "the tests run on {release}: add it to KafkaRelease::TESTED"
                    );
                    missing.remove(&format!("release {}", broker.0))
                }
                Fact::Quorum(reading) if reading.log_end_offsets.len() == 3 => {
                    missing.remove("quorum")
                }
                Fact::Reassignments { partitions, .. } if partitions.is_empty() => {
                    missing.remove("reassignments")
                }
                Fact::ClusterMetadata(reading) if complete(&reading.metadata) => {
                    reading.sources.len() == 2 && missing.remove("metadata")
                }
                Fact::Ping { .. }
                | Fact::Connection { .. }
                | Fact::NewConnection { .. }
                | Fact::TopicSettings { .. }
                | Fact::BrokerSettings { .. }
                | Fact::LocalHealth(_)
                | Fact::Sample(_)
                | Fact::SurvivingReplicas(_)
                | Fact::Forwarded { .. }
                | Fact::LateResponse(_)
                | Fact::LeaderEpochEnds(_)
                | Fact::Unavailable { .. }
                | Fact::LogDirs(_)
                | Fact::Offsets(_)
                | Fact::FreshLogEndOffsets(_)
                | Fact::Quorum(_)
                | Fact::Reassignments { .. }
                | Fact::ClusterMetadata(_) => false,
            };
            missing.is_empty().then_some(())
        })
        .await;

    println!(
        "all observations {:?} after the start of the probe",
        started_at.elapsed()
    );
    assert!(watch.observations.iter().all(|observation| !matches!(
        &observation.fact,
        Fact::Ping {
            outcome: PingOutcome::TimedOut { .. },
            ..
        }
    )));
}

fn complete(metadata: &ClusterMetadata) -> bool {
    let min_isr = metadata
        .topics
        .values()
        .find(|topic| topic.name == TOPIC)
        .and_then(|topic| topic.min_isr);
    metadata.brokers.len() == 3
        && metadata
            .brokers
            .values()
            .all(|broker| broker.state == BrokerState::Active)
        && (0..6).all(|number| leader(metadata, number).is_some())
        && min_isr == Some(2)
}

async fn leader_move_passes_catch_up_check(watch: &mut Watch) {
    watch.skip_to_now().await;
    let admin = watch.admin().await;
    let partition = TopicPartition::new(TOPIC, 0);
    let order = Order {
        partition: partition.clone(),
        replicas: Some(vec![1, 3, 2]),
    };
    admin
        .reassign(&[order], ReplicationFactorChange::Forbidden, WITHIN)
        .await
        .unwrap();

    let requested_at = clock::timestamp();
    watch.probe.request(ProbeRequest::Quorum {
        excluded: BTreeSet::from([BrokerId(3)]),
    });
    let (checked_at, reading) = watch
        .until("the catch-up check", |observation| {
            let Fact::Quorum(reading) = &observation.fact else {
                return None;
            };
            (requested_at <= reading.sent_at).then(|| (observation.at, reading.clone()))
        })
        .await;

    let lag: BTreeMap<_, _> = reading
        .log_end_offsets
        .iter()
        .map(|(id, end)| {
            (
                id.0,
                reading.controller_log_end_offset.0.saturating_sub(end.0),
            )
        })
        .collect();
    println!(
        "catch-up check after {:?}; lag by broker: {lag:?}",
        checked_at.since(requested_at)
    );

    assert!(checked_at.since(requested_at) < Duration::from_secs(1));

    let sent = clock::timestamp();
    let elected = tokio::spawn(async move {
        admin
            .elect(ElectionKind::Preferred, &[partition], WITHIN)
            .await
    });
    let seen_at = watch
        .until("broker 1 leads", |observation| {
            (leader(metadata(observation)?, 0) == Some(1)).then_some(observation.at)
        })
        .await;

    println!(
        "the new leader was seen {:?} after the election was sent",
        seen_at.since(sent)
    );
    assert!(seen_at.since(sent) < Duration::from_secs(3));
    assert_eq!(elected.await.unwrap().unwrap().body[0].error, None);
}

/// Broker 1 has just taken over partition 0, so its first record begins a new epoch.
async fn follower_describes_its_replica(watch: &Watch) {
    let leader = watch.admin().await;
    let record = [(TopicPartition::new(TOPIC, 0), Bytes::from_static(b"first"))];
    let deadline = clock::now() + PATIENCE;
    loop {
        let response = leader.produce(&record, Acks::All, WITHIN).await.unwrap();
        if response.body[0].offset.is_ok() {
            break;
        }
        assert!(clock::now() < deadline, "{response:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let topic = watch.cluster.await_in_sync(TOPIC, PATIENCE).await.unwrap();
    let partition = topic.partitions.iter().find(|view| view.index == 0);
    let epoch = partition.unwrap().leader_epoch.unwrap();
    let id = PartitionId {
        topic: TopicId(*topic.id.as_bytes()),
        number: 0,
    };
    let network = &watch.probe.client.network;
    let (follower, _) = network
        .connect(Peer::Broker(BrokerId(2)), Purpose::Offsets, WITHIN)
        .await
        .unwrap();

    for (asked, expected) in [
        (epoch - 1, Ok(Offset(0))),
        (epoch, Ok(Offset(1))),
        (epoch + 1, Err(ResponseError::OffsetOutOfRange)),
    ] {
        let request = Request::FetchEpochEnds([(id, LeaderEpoch(asked))].into());
        let reply = network.call(&follower, request, WITHIN).await.unwrap();
        let Reply::FetchedEpochEnds(ends) = reply else {
            panic!("{reply:?}")
        };
        let end = ends[&id].map(|fetched| fetched.end);
        assert_eq!(end, expected, "end of epoch {asked}, in epoch {epoch}");
    }

    let request = Request::OpenTransactions(vec![id]);
    let reply = network.call(&follower, request, WITHIN).await.unwrap();
    let Reply::OpenTransactions(open) = reply else {
        panic!("{reply:?}")
    };
    assert_eq!(open, BTreeMap::from([(id, BTreeSet::new())]));
}

async fn refused_new_connections_are_reported(watch: &mut Watch) {
    let admin = watch.admin().await;
    let broker = Configured::Broker(1);
    let limit = "max.connections.per.ip";
    watch.skip_to_now().await;

    // More connections are open already. Kafka accepts 0 only with exceptions.
    let changed = admin
        .alter(&broker, &[(limit, Some("1"))], WITHIN)
        .await
        .unwrap();
    assert_eq!(changed.body[0].error, None);
    let new_connection = |observation: &Observation| {
        let Fact::NewConnection {
            broker: BrokerId(1),
            error,
        } = observation.fact
        else {
            return None;
        };
        Some((observation.at, error))
    };

    let (refused_at, error) = watch.until("a refused connection", new_connection).await;
    assert_eq!(error, Some(ProbeError::ClosedEarly));
    watch
        .until("a response on the open connection", |observation| {
            let Fact::Ping {
                broker: BrokerId(1),
                sent_at,
                outcome: PingOutcome::Responded { .. },
                ..
            } = &observation.fact
            else {
                return None;
            };
            (refused_at <= *sent_at).then_some(())
        })
        .await;

    assert!(
        watch
            .observations
            .iter()
            .all(|observation| connection_event(observation, 1).is_none())
    );
    admin
        .alter(&broker, &[(limit, None)], WITHIN)
        .await
        .unwrap();

    watch
        .until("a new connection", |observation| {
            new_connection(observation).filter(|(_, error)| error.is_none())
        })
        .await;
}

async fn killed_broker_is_reported_as_refused(watch: &mut Watch) {
    watch.skip_to_now().await;
    watch.cluster.inject(&Fault::kill(BrokerId(3))).unwrap();
    let killed = clock::timestamp();
    let closed = watch
        .until("the connection closes", |observation| {
            (connection_event(observation, 3)? == ConnectionEvent::Closed).then_some(observation.at)
        })
        .await;
    let mut refused = 0;

    let refused_twice = watch
        .until("two refused connections", |observation| {
            refused += usize::from(connection_event(observation, 3)? == ConnectionEvent::Refused);
            (refused == 2).then_some(observation.at)
        })
        .await;
    println!(
        "kill: closed after {:?}, refused twice after {:?}",
        closed.since(killed),
        refused_twice.since(killed)
    );

    // Measure from the close, because the kernel decides when that is visible.
    assert!(
        refused_twice.since(closed) < Duration::from_millis(500),
        "{:?}",
        refused_twice.since(closed)
    );
    watch
        .until("broker 3 leads nothing", |observation| {
            (leader(metadata(observation)?, 1)? != 3).then_some(())
        })
        .await;

    for other in [1, 2] {
        let gap = watch.longest_gap(other);
        println!("longest gap between ping responses of broker {other}: {gap:?}");
        assert!(gap < Duration::from_secs(1), "broker {other}: {gap:?}");
    }
}

async fn restarted_broker_is_reported_as_back(watch: &mut Watch) {
    watch.cluster.heal(&Fault::kill(BrokerId(3))).unwrap();
    watch
        .until("a connection", |observation| {
            (connection_event(observation, 3)? == ConnectionEvent::Opened).then_some(())
        })
        .await;
    watch
        .until("broker 3 is back in every ISR", |observation| {
            metadata(observation)?
                .partitions
                .values()
                .all(|partition| partition.isr.contains(&BrokerId(3)))
                .then_some(())
        })
        .await;
}

async fn stopped_broker_does_not_delay_others(watch: &mut Watch) {
    watch.skip_to_now().await;
    let stop = Fault::hang(BrokerId(2));
    watch.cluster.inject(&stop).unwrap();
    let stopped = clock::timestamp();
    let timed_out = watch
        .until("a ping times out", |observation| {
            matches!(
                &observation.fact,
                Fact::Ping {
                    broker: BrokerId(2),
                    outcome: PingOutcome::TimedOut { .. },
                    ..
                }
            )
            .then_some(observation.at)
        })
        .await;

    println!(
        "stop: the first ping timed out after {:?}",
        timed_out.since(stopped)
    );
    assert!(timed_out.since(stopped) < Duration::from_secs(4));
    watch
        .until("broker 2 lags in the metadata log", |observation| {
            let Fact::Quorum(reading) = &observation.fact else {
                return None;
            };
            (reading.log_end_offsets.get(&BrokerId(2))?.0 + 2
                <= reading.log_end_offsets.get(&BrokerId(1))?.0)
                .then_some(())
        })
        .await;

    watch.cluster.heal(&stop).unwrap();
    let resumed = clock::timestamp();
    watch
        .until(
            "broker 2 responds to a ping that was sent after it resumed",
            |observation| {
                let Fact::Ping {
                    broker: BrokerId(2),
                    sent_at,
                    outcome: PingOutcome::Responded { .. },
                    ..
                } = &observation.fact
                else {
                    return None;
                };
                (resumed <= *sent_at).then_some(())
            },
        )
        .await;

    for other in [1, 3] {
        let gap = watch.longest_gap(other);
        println!("longest gap between ping responses of broker {other}: {gap:?}");
        assert!(gap < Duration::from_secs(1), "broker {other}: {gap:?}");
    }
}

async fn killed_controller_is_replaced(watch: &mut Watch) {
    watch.skip_to_now().await;
    let (active, epoch) = watch
        .until("the active controller is known", |observation| {
            let Fact::Quorum(reading) = &observation.fact else {
                return None;
            };
            Some((reading.controller, reading.controller_epoch))
        })
        .await;

    watch
        .cluster
        .inject(&Fault::at(tanist_lab::FaultKind::Kill, active))
        .unwrap();
    let killed = clock::timestamp();
    let next = watch
        .until("another controller is active", |observation| {
            let Fact::Quorum(quorum) = &observation.fact else {
                return None;
            };
            (epoch < quorum.controller_epoch).then_some(observation.at)
        })
        .await;

    println!(
        "the next controller responded {:?} after the kill",
        next.since(killed)
    );
    let admin = watch.admin().await;
    let order = Order {
        partition: TopicPartition::new(TOPIC, 5),
        replicas: Some(vec![2, 1, 3]),
    };

    admin
        .reassign(&[order], ReplicationFactorChange::Forbidden, WITHIN)
        .await
        .unwrap();
    watch
        .until("a change by the new controller", |observation| {
            let metadata = metadata(observation)?;
            let replicas = metadata
                .partitions
                .iter()
                .find(|(id, _)| id.number == 5)
                .map(|(_, p)| p.replicas.clone())?;
            (replicas == [BrokerId(2), BrokerId(1), BrokerId(3)]).then_some(())
        })
        .await;
}
