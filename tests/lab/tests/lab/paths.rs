//! Tests of network faults around a real broker.

use std::time::{Duration, Instant};

use tanist_kafka_client::wire::{
    AccessMode, Connection, Endpoint, Options, TopicFilter, TopicView,
};
use tanist_lab::client::Probe;
use tanist_lab::{Acks, BrokerId, Cluster, Fault, Listener};
use tanist_platform::clock;

const FAULTY: BrokerId = BrokerId(1);
const HEALTHY: BrokerId = BrokerId(2);
/// Longer than any step takes.
const SOON: Duration = Duration::from_secs(20);
/// How long all writes must fail. Shorter than the replica lag limit, after which the ISR shrinks
/// and writes succeed again.
const SILENCE: Duration = Duration::from_millis(1_500);

/// Needs a cluster with shorter timeouts. Afterwards the cluster is healthy, but other brokers lead
/// the topic.
pub(crate) async fn network_faults_take_effect_and_heal(cluster: &Cluster, topic: &TopicView) {
    delay_slows_down_responses(cluster).await;
    bandwidth_limit_slows_down_responses(cluster).await;
    leader_without_followers_fails_acks_all(cluster, topic).await;
    broker_without_controllers_loses_leadership(cluster, topic).await;
}

async fn open(cluster: &Cluster, broker: BrokerId) -> Connection {
    let address = cluster.broker_address(broker, Listener::Clients).unwrap();
    let options = Options {
        connect_within: SOON,
        ..Options::new(AccessMode::ReadOnly)
    };
    Connection::open(
        &Endpoint::new(address.ip().to_string(), address.port()),
        &options,
    )
    .await
    .unwrap()
}

/// Sends two requests over one connection. Returns how long both responses took.
async fn two_responses(connection: &Connection) -> Duration {
    let began = clock::now();
    for _ in 0..2 {
        connection.metadata(TopicFilter::All, SOON).await.unwrap();
    }
    began.elapsed()
}

/// Checks that the fault makes two responses take at least this long, and that healing ends it.
async fn check_slowdown(cluster: &Cluster, fault: &str, at_least: Duration) {
    let fault: Fault = fault.parse().unwrap();
    let connection = open(cluster, FAULTY).await;
    let healthy = two_responses(&connection).await;
    cluster.inject(&fault).unwrap();
    let slow = two_responses(&connection).await;
    cluster.heal(&fault).unwrap();
    println!("{fault}: two responses in {slow:?} instead of {healthy:?}");
    assert!(at_least <= slow, "{fault}: {slow:?}");
    let end = clock::now() + SOON;

    // Use new connections, because the old one may still be delayed.
    while at_least <= two_responses(&open(cluster, FAULTY).await).await {
        assert!(clock::now() < end, "{fault} does not heal");
    }
}

async fn delay_slows_down_responses(cluster: &Cluster) {
    // Both responses are delayed in both directions.
    check_slowdown(
        cluster,
        "client-delay b1 from clients 300ms",
        4 * Duration::from_millis(300),
    )
    .await;
}

async fn bandwidth_limit_slows_down_responses(cluster: &Cluster) {
    // The first response has some hundred bytes, and the second one has to wait for them.
    check_slowdown(
        cluster,
        "client-limit b1 from clients 200B/s",
        Duration::from_secs(1),
    )
    .await;
}

async fn recovery_time(
    cluster: &Cluster,
    topic: &TopicView,
    acks: Acks,
    from: Instant,
    watch: Duration,
) -> Option<Duration> {
    let partitions = i32::try_from(topic.partitions.len()).unwrap();
    Probe::new(
        cluster.bootstrap(Listener::Clients),
        &topic.name,
        partitions,
    )
    .first_success(acks, from, watch)
    .await
    .worst()
}

async fn leader_without_followers_fails_acks_all(cluster: &Cluster, topic: &TopicView) {
    let fault: Fault = "replication-freeze b1".parse().unwrap();
    let at = cluster.inject(&fault).unwrap();
    assert!(
        recovery_time(cluster, topic, Acks::Leader, at, SOON)
            .await
            .is_some(),
        "clients must reach the leader"
    );

    // Do not measure from the fault on, because followers may have fetched some records just before
    // it.
    let later = clock::now();
    assert_eq!(
        recovery_time(cluster, topic, Acks::All, later, SILENCE).await,
        None,
        "acks=all must fail without followers"
    );
    cluster.heal(&fault).unwrap();
    let healed = clock::now();
    let took = recovery_time(cluster, topic, Acks::All, healed, SOON).await;
    println!("{fault}: acks=all {took:?} after it was healed");
    assert!(
        took.is_some(),
        "acks=all must succeed after {fault} has ended"
    );

    cluster.await_in_sync(&topic.name, SOON).await.unwrap();
}

async fn broker_without_controllers_loses_leadership(cluster: &Cluster, topic: &TopicView) {
    let fault: Fault = "controller-freeze b1".parse().unwrap();
    let at = cluster.inject(&fault).unwrap();
    let partitions = topic.partitions.len();
    assert_eq!(
        led_partitions(cluster, topic).await,
        partitions,
        "{FAULTY} must lead all partitions before the fault"
    );
    while led_partitions(cluster, topic).await > 0 {
        assert!(at.elapsed() < SOON, "{fault} has no effect");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    println!("{fault}: led by others after {:?}", at.elapsed());
    cluster.heal(&fault).unwrap();
    cluster.await_in_sync(&topic.name, SOON).await.unwrap();
    println!("{fault}: in sync again {:?} after the fault", at.elapsed());
}

/// Returns how many partitions the faulty broker leads, according to a healthy one. The metadata of
/// the faulty broker is outdated.
async fn led_partitions(cluster: &Cluster, topic: &TopicView) -> usize {
    let names = [topic.name.clone()];
    let metadata = open(cluster, HEALTHY)
        .await
        .metadata(TopicFilter::Named(&names), SOON)
        .await
        .unwrap()
        .body;
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter(|partition| partition.leader == Some(FAULTY.0))
        .count()
}
