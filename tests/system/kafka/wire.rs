//! Tests every request of the Kafka protocol code with a real cluster.
//!
//! All checks use the same cluster, and each one leaves it healthy for the next. The last checks
//! remove a broker.

use std::collections::BTreeSet;
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use strum::IntoEnumIterator as _;
use tanist_kafka_client::wire::{
    AccessMode, Api, CloseReason, Configured, Connection, ElectionKind, Endpoint, Operation,
    Options, Order, PartitionView, ReplicaSide, ReplicationFactorChange, Response, ResponseError,
    TopicFilter, TopicPartition, TopicView, WireError,
};
use tanist_lab::requests::{FetchFrom, METADATA_TOPIC_ID};
use tanist_lab::{Acks, BrokerId, Cluster, ClusterOptions, Fault, LabRequests, Listener, NodeId};
use tanist_model::change::plan::TopicToCreate;
use tanist_model::settings::topic::TOPIC_SETTINGS;
use tanist_platform::clock;

use crate::alone;

/// For requests that must succeed. Their speed is not tested.
const WITHIN: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(20);
const TOPIC: &str = "wire-check";

async fn connect(address: SocketAddr, access_mode: AccessMode) -> Connection {
    let endpoint = Endpoint::new(address.ip().to_string(), address.port());
    let options = Options {
        connect_within: WITHIN,
        ..Options::new(access_mode)
    };
    Connection::open(&endpoint, &options).await.unwrap()
}

struct KafkaConnections {
    brokers: Vec<Connection>,
    controllers: Vec<Connection>,
}

impl KafkaConnections {
    async fn to(cluster: &Cluster) -> Self {
        let mut kafka = Self {
            brokers: Vec::new(),
            controllers: Vec::new(),
        };
        for id in cluster.brokers() {
            let address = cluster
                .broker_address(id, Listener::Tanist(NodeId(1)))
                .unwrap();
            kafka
                .brokers
                .push(connect(address, AccessMode::ReadWrite).await);
        }

        for address in cluster.controller_addresses() {
            kafka
                .controllers
                .push(connect(address, AccessMode::ReadWrite).await);
        }

        kafka
    }

    fn any(&self) -> &Connection {
        &self.brokers[0]
    }

    async fn active_controller(&self) -> &Connection {
        eventually("a controller is active", || async {
            for controller in &self.controllers {
                if controller.quorum(WITHIN).await.is_ok() {
                    return Some(controller);
                }
            }
            None
        })
        .await
    }

    async fn topic(&self) -> TopicView {
        let names = [TOPIC.to_owned()];
        let response = self
            .any()
            .metadata(TopicFilter::Named(&names), WITHIN)
            .await
            .unwrap();
        response.body.topics.into_iter().next().unwrap()
    }

    async fn partition(&self, index: i32) -> PartitionView {
        self.topic()
            .await
            .partitions
            .into_iter()
            .find(|partition| partition.index == index)
            .unwrap()
    }
}

/// Repeats `body` until it returns a value. Panics with `condition` after a timeout.
async fn eventually<T, F: Future<Output = Option<T>>>(
    condition: &str,
    mut body: impl FnMut() -> F,
) -> T {
    let deadline = clock::now() + PATIENCE;
    loop {
        if let Some(result) = body().await {
            return result;
        }
        assert!(
            clock::now() < deadline,
            "not true within {PATIENCE:?}: {condition}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new(TOPIC, partition)
}

fn body<T>(response: Result<Response<T>, WireError>) -> T {
    let response = response.unwrap();
    assert_eq!(response.throttled_for, None);
    response.body
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
async fn all_requests_work_on_a_real_cluster() {
    let _turn = alone::alone();
    let cluster = Cluster::start(ClusterOptions::default()).await.unwrap();
    let kafka = KafkaConnections::to(&cluster).await;

    all_required_requests_are_supported(&kafka);
    brokers_and_racks_are_listed(&cluster, &kafka).await;
    topic_is_created_with_given_replicas(&kafka).await;
    topic_settings_can_be_read(&kafka).await;
    broker_describes_only_its_own_settings(&kafka).await;
    only_active_controller_describes_the_quorum(&kafka).await;
    quorum_log_end_offset_advances_twice_a_second(&kafka).await;
    every_replica_returns_its_log_end_offset(&kafka).await;
    produced_records_can_be_fetched(&kafka).await;
    log_dirs_contain_replica_sizes(&kafka).await;
    consumer_groups_name_their_topics(&cluster, &kafka).await;
    reorder_and_election_move_the_leader(&kafka).await;
    reorder_that_drops_a_replica_is_refused(&kafka).await;
    broker_accepts_only_its_own_settings(&kafka).await;
    throttle_slows_replication_but_not_elections(&kafka).await;
    observer_can_read_the_metadata_log(&cluster, &kafka).await;
    killed_broker_is_noticed_at_once(&cluster, &kafka).await;
    dead_broker_leaves_every_isr_with_one_request(&kafka).await;
    dead_broker_can_be_unregistered(&cluster, &kafka).await;
    topic_can_be_deleted(&kafka).await;
}

fn all_required_requests_are_supported(kafka: &KafkaConnections) {
    let controllers_only = BTreeSet::from([Api::BrokerHeartbeat]);
    for api in Api::iter().filter(|api| !controllers_only.contains(api)) {
        assert!(
            kafka.any().features().agreed(api).is_some(),
            "brokers do not support {api}"
        );
    }

    for api in [
        Api::BrokerHeartbeat,
        Api::Fetch,
        Api::DescribeQuorum,
        Api::UnregisterBroker,
    ] {
        assert!(
            kafka.controllers[0].features().agreed(api).is_some(),
            "controllers do not support {api}"
        );
    }

    let finalized = &kafka.any().features().finalized;
    assert_eq!(
        finalized.get("eligible.leader.replicas.version"),
        Some(&1),
        "{finalized:?}"
    );
}

async fn consumer_groups_name_their_topics(cluster: &Cluster, kafka: &KafkaConnections) {
    let bootstrap: Vec<String> = cluster
        .bootstrap(Listener::Clients)
        .iter()
        .map(ToString::to_string)
        .collect();
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap.join(","))
        .set("group.id", "billing")
        .create()
        .unwrap();

    let mut position = TopicPartitionList::new();
    position
        .add_partition_offset(TOPIC, 0, Offset::Offset(0))
        .unwrap();
    eventually("the group has a position", || async {
        consumer.commit(&position, CommitMode::Sync).ok()
    })
    .await;
    let mut found = Vec::new();

    for broker in &kafka.brokers {
        let groups: Vec<String> = body(broker.groups(WITHIN).await)
            .into_iter()
            .map(|group| group.name)
            .collect();
        found.extend(body(broker.commits(&groups, WITHIN).await));
    }

    assert_eq!(found, [("billing".to_owned(), Ok(vec![(at(0), 0, None)]))]);
}

async fn brokers_and_racks_are_listed(cluster: &Cluster, kafka: &KafkaConnections) {
    let metadata = body(kafka.any().metadata(TopicFilter::Brokers, WITHIN).await);
    assert_eq!(metadata.cluster_id.as_deref(), Some(cluster.cluster_id()));
    let mut racks: Vec<_> = metadata
        .brokers
        .iter()
        .map(|broker| (broker.id, broker.rack.as_deref()))
        .collect();
    racks.sort_unstable();
    assert_eq!(racks, [(1, Some("a")), (2, Some("b")), (3, Some("c"))]);
    let registered = body(kafka.any().cluster(WITHIN).await);
    assert_eq!(registered.cluster_id, cluster.cluster_id());
    assert!(registered.includes_fenced);
    assert_eq!(
        registered.nodes.iter().filter(|node| !node.fenced).count(),
        3
    );

    // This cluster has no authorizer, so everything is allowed.
    let allowed = body(kafka.any().allowed(WITHIN).await);
    assert!(
        allowed.may(Operation::Alter) && allowed.may(Operation::Describe),
        "{allowed:?}"
    );
}

async fn topic_is_created_with_given_replicas(kafka: &KafkaConnections) {
    let topic = new_topic(
        TOPIC,
        &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]],
        &[("min.insync.replicas", "2")],
    );
    let created = body(kafka.any().create_topics(&[topic], WITHIN).await);
    assert_eq!(created[0].error, None, "{:?}", created[0].message);
    eventually("the new topic has a leader on every broker", || async {
        for broker in &kafka.brokers {
            let metadata = body(broker.metadata(TopicFilter::All, WITHIN).await);
            let topic = metadata
                .topics
                .into_iter()
                .find(|topic| topic.name == TOPIC)?;
            let leaders: Vec<_> = topic.partitions.iter().map(|p| p.leader).collect();
            let mut sorted = leaders.clone();
            sorted.sort_unstable();
            (sorted == [Some(1), Some(2), Some(3)]).then_some(())?;
        }
        Some(())
    })
    .await;

    let eligible = body(kafka.any().eligibility(&[TOPIC.to_owned()], WITHIN).await);
    assert_eq!(eligible[0].partitions.len(), 3);
    assert!(
        eligible[0]
            .partitions
            .iter()
            .all(|p| p.isr.len() == 3 && p.elr.is_empty())
    );
    let repeated = body(
        kafka
            .any()
            .create_topics(&[new_topic(TOPIC, &[&[1]], &[])], WITHIN)
            .await,
    );

    assert_eq!(repeated[0].error, Some(ResponseError::TopicAlreadyExists));
}

fn new_topic(name: &str, replicas: &[&[i32]], settings: &[(&str, &str)]) -> TopicToCreate {
    TopicToCreate {
        name: name.parse().unwrap(),
        replicas: replicas
            .iter()
            .map(|ids| ids.iter().copied().map(BrokerId).collect())
            .collect(),
        settings: settings
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    }
}

/// `tanist doctor` relies on this to notice that an address leads to another broker.
async fn broker_describes_only_its_own_settings(kafka: &KafkaConnections) {
    let both = [Configured::Broker(1), Configured::Broker(2)];
    let names = ["broker.session.timeout.ms"];
    let settings = body(kafka.brokers[0].settings(&both, &names, WITHIN).await);

    let described: Vec<_> = settings.found.into_iter().map(|found| found.of).collect();
    assert_eq!(described, [Configured::Broker(1)]);
    assert_eq!(
        settings.refused,
        [(Configured::Broker(2), ResponseError::InvalidRequest)]
    );
}

/// Kafka knows all settings that people can change through Tanist, and its defaults are valid
/// values.
async fn topic_settings_can_be_read(kafka: &KafkaConnections) {
    let resources = [Configured::Topic(TOPIC.to_owned())];
    let names = TOPIC_SETTINGS.map(|setting| setting.name);
    let settings = body(kafka.any().settings(&resources, &names, WITHIN).await).found;
    for setting in TOPIC_SETTINGS {
        let found = settings
            .iter()
            .find(|found| found.name == setting.name)
            .expect(setting.name);
        let value = found.value.as_deref().unwrap();
        assert_eq!(
            setting.parse(value).as_deref(),
            Ok(value),
            "{}",
            setting.name
        );

        let is_own = setting.name == "min.insync.replicas";
        assert_eq!(
            (found.is_own, value == "2"),
            (is_own, is_own),
            "{}={value}",
            setting.name
        );
    }
}

async fn only_active_controller_describes_the_quorum(kafka: &KafkaConnections) {
    let active = kafka.active_controller().await;
    for controller in &kafka.controllers {
        match controller.quorum(WITHIN).await {
            Ok(_) => assert_eq!(controller.peer(), active.peer()),
            Err(error) => assert_eq!(
                error.code(),
                Some(ResponseError::NotLeaderOrFollower),
                "{error}"
            ),
        }
    }

    let quorum = body(kafka.any().quorum(WITHIN).await);
    let observers: BTreeSet<i32> = quorum.observers.iter().map(|replica| replica.id).collect();
    assert_eq!(observers, BTreeSet::from([1, 2, 3]));
    assert_eq!(quorum.voters.len(), 3);
    assert!(quorum.leader.is_some());
    assert_eq!(quorum.nodes.len(), 3);
}

/// Returns the end of the metadata log and the position of each broker.
async fn metadata_log(kafka: &KafkaConnections) -> (i64, Vec<i64>) {
    let quorum = body(kafka.any().quorum(WITHIN).await);
    let leader = quorum.leader.unwrap();
    let end = quorum
        .voters
        .iter()
        .find(|voter| voter.id == leader)
        .unwrap()
        .log_end_offset
        .unwrap();

    (
        end,
        quorum
            .observers
            .iter()
            .filter_map(|broker| broker.log_end_offset)
            .collect(),
    )
}

async fn quorum_log_end_offset_advances_twice_a_second(kafka: &KafkaConnections) {
    let started_at = clock::now();
    let (first, _) = metadata_log(kafka).await;
    eventually("the metadata log has four more records", || async {
        (metadata_log(kafka).await.0 >= first + 4).then_some(())
    })
    .await;
    let took = started_at.elapsed();
    println!("four metadata records took {took:?}");
    assert!(
        (Duration::from_millis(1_400)..Duration::from_secs(4)).contains(&took),
        "{took:?}"
    );
}

async fn every_replica_returns_its_log_end_offset(kafka: &KafkaConnections) {
    for number in 0..5 {
        let record = (at(0), Bytes::from(format!("record {number}")));
        let appended = body(kafka.brokers[0].produce(&[record], Acks::All, WITHIN).await);
        assert_eq!(appended[0].offset, Ok(number));
    }

    for broker in &kafka.brokers {
        let ends = body(
            broker
                .end_offsets(&[at(0), at(1)], ReplicaSide::OwnLog, WITHIN)
                .await,
        );
        assert_eq!(ends.len(), 2);
        assert_eq!(
            ends.iter()
                .find(|end| end.partition == at(0))
                .unwrap()
                .end_offset,
            Ok(5),
            "{}",
            broker.peer()
        );
    }

    let offsets = body(
        kafka.brokers[1]
            .end_offsets(&[at(0)], ReplicaSide::HighWatermark, WITHIN)
            .await,
    );
    assert_eq!(
        offsets[0].end_offset,
        Err(ResponseError::NotLeaderOrFollower),
        "only the leader returns a high watermark"
    );
}

async fn produced_records_can_be_fetched(kafka: &KafkaConnections) {
    let from = FetchFrom {
        cluster_id: None,
        topic_id: kafka.topic().await.id,
        partition: 0,
        offset: 1,
        leader_epoch: None,
        last_fetched_epoch: None,
        bytes_max: 1 << 20,
        wait: Duration::from_millis(100),
    };

    let fetched = body(kafka.brokers[0].fetch(&from, WITHIN).await);
    assert_eq!((fetched.error, fetched.high_watermark), (None, Some(5)));
    let records: Vec<_> = fetched
        .batches
        .into_iter()
        .flat_map(|batch| batch.records)
        .collect();
    let values: Vec<_> = records
        .iter()
        .map(|record| (record.offset, record.value.as_deref().unwrap()))
        .collect();

    assert_eq!(values[0], (1, b"record 1".as_slice()));
    assert_eq!(values.len(), 4);
}

async fn log_dirs_contain_replica_sizes(kafka: &KafkaConnections) {
    let dirs = body(kafka.brokers[2].log_dirs(WITHIN).await);
    assert!(
        dirs.iter().all(|dir| dir.cordoned != Some(true)),
        "{dirs:?}"
    );
    assert!(dirs.iter().all(|dir| dir.error.is_none()));
    let replica = dirs
        .iter()
        .flat_map(|dir| &dir.replicas)
        .find(|replica| replica.partition == at(0))
        .unwrap();
    assert!(replica.size_bytes > 0);
}

async fn reorder_and_election_move_the_leader(kafka: &KafkaConnections) {
    let order = Order {
        partition: at(0),
        replicas: Some(vec![2, 1, 3]),
    };
    let ordered = body(
        kafka
            .any()
            .reassign(&[order], ReplicationFactorChange::Forbidden, WITHIN)
            .await,
    );

    assert_eq!(ordered[0].error, None, "{:?}", ordered[0].message);
    assert_eq!(body(kafka.any().reassignments(WITHIN).await), vec![]);
    let elected = body(
        kafka
            .any()
            .elect(ElectionKind::Preferred, &[at(0)], WITHIN)
            .await,
    );
    assert_eq!(elected[0].error, None, "{:?}", elected[0].message);
    let moved = eventually("broker 2 leads partition 0", || async {
        Some(kafka.partition(0).await).filter(|partition| partition.leader == Some(2))
    })
    .await;

    assert_eq!(moved.replicas, [2, 1, 3]);
    let repeated = body(
        kafka
            .any()
            .elect(ElectionKind::Preferred, &[at(0)], WITHIN)
            .await,
    );
    assert_eq!(repeated[0].error, Some(ResponseError::ElectionNotNeeded));
}

async fn reorder_that_drops_a_replica_is_refused(kafka: &KafkaConnections) {
    let order = Order {
        partition: at(0),
        replicas: Some(vec![2, 1]),
    };
    let result = kafka
        .any()
        .reassign(&[order], ReplicationFactorChange::Forbidden, WITHIN)
        .await;
    let code = match result {
        Ok(response) => response.body[0].error,
        Err(error) => error.code(),
    };

    assert_eq!(code, Some(ResponseError::InvalidReplicationFactor));
}

async fn broker_accepts_only_its_own_settings(kafka: &KafkaConnections) {
    let rate = [("leader.replication.throttled.rate", Some("1000"))];
    let alter = async |peer: &Connection, id| {
        body(peer.alter(&Configured::Broker(id), &rate, WITHIN).await).remove(0)
    };
    let other = alter(&kafka.brokers[1], 1).await;
    assert_eq!(
        (other.of, other.error),
        (Configured::Broker(1), Some(ResponseError::InvalidRequest)),
        "{:?}",
        other.message
    );

    let unknown = alter(kafka.active_controller().await, 9).await;
    assert_eq!(
        unknown.error,
        Some(ResponseError::BrokerIdNotRegistered),
        "{:?}",
        unknown.message
    );
    throttle(kafka, Some("1000")).await;
    let current_rate = async || {
        let settings = body(
            kafka.brokers[0]
                .settings(&[Configured::Broker(1)], &[rate[0].0], WITHIN)
                .await,
        );
        settings.found.into_iter().find_map(|setting| setting.value)
    };

    eventually("broker 1 has the new rate", || async {
        current_rate().await.filter(|rate| rate == "1000")
    })
    .await;
    throttle(kafka, None).await;
    eventually("the rate is removed", || async {
        current_rate().await.is_none().then_some(())
    })
    .await;
}

/// Sets or removes the replication throttle of broker 1 as leader. Only this broker accepts the
/// setting.
async fn throttle(kafka: &KafkaConnections, rate: Option<&str>) {
    let settings = [("leader.replication.throttled.rate", rate)];
    let altered = body(
        kafka.brokers[0]
            .alter(&Configured::Broker(1), &settings, WITHIN)
            .await,
    );
    assert_eq!(altered[0].error, None, "{:?}", altered[0].message);
}

/// Replicates six records of 900 kB with a limit of 1 MB/s. Some arrive at once, the others one per
/// second. The simulated cluster must behave in the same way.
async fn throttle_slows_replication_but_not_elections(kafka: &KafkaConnections) {
    let name = "wire-throttled";
    let throttled_partition = TopicPartition::new(name, 0);
    let lists = [
        "leader.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
    ];
    let topic = new_topic(
        name,
        &[&[1, 2], &[1, 2]],
        &lists.map(|setting| (setting, "*")),
    );

    assert_eq!(
        body(kafka.any().create_topics(&[topic], WITHIN).await)[0].error,
        None
    );
    eventually("broker 1 has six records of 900 kB", || async {
        let record = [(
            throttled_partition.clone(),
            Bytes::from(vec![b'x'; 900_000]),
        )];
        let appended = body(kafka.brokers[0].produce(&record, Acks::All, WITHIN).await);
        appended[0]
            .offset
            .is_ok_and(|offset| offset == 5)
            .then_some(())
    })
    .await;

    throttle(kafka, Some("1000000")).await;
    let started_at = clock::now();
    let order = |partition: i32, list: &[i32]| Order {
        partition: TopicPartition::new(name, partition),
        replicas: Some(list.to_vec()),
    };
    let ordered = body(
        kafka
            .any()
            .reassign(
                &[order(0, &[1, 2, 3])],
                ReplicationFactorChange::Allowed,
                WITHIN,
            )
            .await,
    );

    assert_eq!(ordered[0].error, None, "{:?}", ordered[0].message);

    let ordered = body(
        kafka
            .any()
            .reassign(
                &[order(1, &[2, 1])],
                ReplicationFactorChange::Forbidden,
                WITHIN,
            )
            .await,
    );

    assert_eq!(ordered[0].error, None, "{:?}", ordered[0].message);
    let elected = body(
        kafka
            .any()
            .elect(
                ElectionKind::Preferred,
                &[TopicPartition::new(name, 1)],
                WITHIN,
            )
            .await,
    );

    assert_eq!(
        elected[0].error, None,
        "a throttle must not delay elections: {:?}",
        elected[0].message
    );
    let in_progress = body(kafka.any().reassignments(WITHIN).await);
    assert_eq!(
        in_progress
            .iter()
            .map(|reassigning| &reassigning.partition)
            .collect::<Vec<_>>(),
        [&throttled_partition]
    );

    eventually("broker 3 has a complete replica", || async {
        body(kafka.any().reassignments(WITHIN).await)
            .is_empty()
            .then_some(())
    })
    .await;
    let took = started_at.elapsed();
    println!("replicating 5.4 MB with a limit of 1 MB/s took {took:?}");
    assert!(
        took > Duration::from_secs(2),
        "the throttle had no effect: {took:?}"
    );

    throttle(kafka, None).await;
    assert_eq!(
        body(kafka.any().delete_topics(&[name.to_owned()], WITHIN).await),
        None
    );
}

async fn observer_can_read_the_metadata_log(cluster: &Cluster, kafka: &KafkaConnections) {
    let active = kafka.active_controller().await;
    let quorum = body(active.quorum(WITHIN).await);
    let mut from = FetchFrom {
        cluster_id: Some(cluster.cluster_id().to_owned()),
        topic_id: METADATA_TOPIC_ID,
        partition: 0,
        offset: 0,
        leader_epoch: Some(quorum.leader_epoch),
        last_fetched_epoch: Some(0),
        bytes_max: 1 << 20,
        wait: Duration::from_millis(200),
    };

    let high_watermark = quorum.high_watermark.unwrap();
    let mut records = 0;
    let mut control = 0;
    while from.offset < high_watermark {
        let fetched = body(active.fetch(&from, WITHIN).await);
        assert_eq!(
            (fetched.error, fetched.snapshot, fetched.diverging),
            (None, None, None)
        );
        for batch in fetched.batches {
            assert_eq!(batch.base_offset, from.offset);
            from.offset = batch.next_offset;
            from.last_fetched_epoch = Some(batch.leader_epoch);
            if batch.control {
                control += 1
            } else {
                records += batch.records.len()
            }
        }
    }

    println!("read {records} records and {control} control batches of the metadata log");
    assert!(records > 20 && control > 0);
}

async fn killed_broker_is_noticed_at_once(cluster: &Cluster, kafka: &KafkaConnections) {
    let closed = tokio::spawn(kafka.brokers[2].closed());
    let killed_at = cluster.inject(&Fault::kill(BrokerId(3))).unwrap();
    let end = closed.await.unwrap();
    let delay = end.at.saturating_duration_since(killed_at);
    println!(
        "connection closed ({}) {delay:?} after the kill",
        end.reason
    );
    assert!(matches!(
        end.reason,
        CloseReason::Finished | CloseReason::Reset
    ));

    let error = kafka.brokers[2].ping(WITHIN).await.unwrap_err();
    assert!(matches!(error, WireError::Closed { .. }), "{error}");
    let Endpoint { host, port } = kafka.brokers[2].peer();
    eventually("the port is closed", || async {
        tokio::net::TcpStream::connect((host.as_str(), *port))
            .await
            .err()
    })
    .await;
}

/// Tanist's failover names each partition three times, which Kafka does not document. A release
/// that refuses this, or that drops a replica when the request is repeated, fails here.
async fn dead_broker_leaves_every_isr_with_one_request(kafka: &KafkaConnections) {
    let topic = kafka.topic().await;
    let shared = topic
        .partitions
        .iter()
        .filter(|partition| partition.isr.contains(&3) && partition.isr.len() > 1);
    let orders: Vec<Order> = shared
        .flat_map(|partition| {
            let left: Vec<i32> = partition
                .isr
                .iter()
                .copied()
                .filter(|broker| *broker != 3)
                .collect();
            let turned = |by: usize| {
                let mut replicas = partition.replicas.clone();
                replicas.rotate_left(by % partition.replicas.len());
                replicas
            };

            [left, turned(1), turned(2)].map(|list| Order {
                partition: at(partition.index),
                replicas: Some(list),
            })
        })
        .collect();

    assert!(!orders.is_empty(), "{topic:?}");
    for time in 1..=3 {
        let sent_at = clock::now();
        for response in body(
            kafka
                .any()
                .reassign(&orders, ReplicationFactorChange::Allowed, WITHIN)
                .await,
        ) {
            assert_eq!(response.error, None, "{response:?}");
        }

        let after = eventually("broker 3 is in no ISR", || async {
            let topic = kafka.topic().await;
            topic
                .partitions
                .iter()
                .all(|partition| !partition.isr.contains(&3))
                .then_some(topic)
        })
        .await;

        println!(
            "request {time}: broker 3 has left every ISR after {:?}",
            sent_at.elapsed()
        );
        assert!(
            sent_at.elapsed() < Duration::from_secs(3),
            "Kafka did this by itself: {:?}",
            sent_at.elapsed()
        );

        for (before, after) in topic.partitions.iter().zip(&after.partitions) {
            let sorted = |replicas: &[i32]| replicas.iter().copied().collect::<BTreeSet<i32>>();
            assert_eq!(
                sorted(&before.replicas),
                sorted(&after.replicas),
                "request {time}: {after:?}"
            );
            assert!(after.leader.is_some_and(|leader| leader != 3), "{after:?}");
        }
    }
}

async fn dead_broker_can_be_unregistered(cluster: &Cluster, kafka: &KafkaConnections) {
    let error = kafka.any().unregister(77, WITHIN).await.unwrap_err();
    assert_eq!(
        error.code(),
        Some(ResponseError::BrokerIdNotRegistered),
        "{error}"
    );
    body(kafka.any().unregister(3, WITHIN).await);
    let remaining = eventually("broker 3 is not registered any more", || async {
        let nodes = body(kafka.any().cluster(WITHIN).await).nodes;
        (nodes.len() == 2).then_some(nodes)
    })
    .await;

    assert!(remaining.iter().all(|node| node.id != 3));
    assert_eq!(cluster.brokers().len(), 3);
    let eligible = eventually("broker 3 is in no ISR", || async {
        let eligible = body(kafka.any().eligibility(&[TOPIC.to_owned()], WITHIN).await);
        eligible[0]
            .partitions
            .iter()
            .all(|p| !p.isr.contains(&3))
            .then_some(eligible)
    })
    .await;

    assert!(
        eligible[0]
            .partitions
            .iter()
            .all(|p| p.offline.contains(&3))
    );
}

async fn topic_can_be_deleted(kafka: &KafkaConnections) {
    let deleted = body(kafka.any().delete_topics(&[TOPIC.to_owned()], WITHIN).await);
    assert_eq!(deleted, None);
    eventually("the topic is deleted", || async {
        (kafka.topic().await.error == Some(ResponseError::UnknownTopicOrPartition)).then_some(())
    })
    .await;
}
