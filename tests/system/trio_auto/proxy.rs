//! Brokers behind haproxy, which accepts a connection before it knows whether its broker does.

use std::time::Duration;

use tanist_kafka_client::wire::{AccessMode, Configured, Connection, Endpoint, Options};
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{Acks, ClusterOptions, Fault, HaproxyOptions, Listener};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::plan::{Action, Origin};
use tokio::time::sleep;

use crate::faults::{BEFORE_KAFKA, KILL_WITHIN, await_done, killed_leader_is_replaced};
use crate::gray::SEEN_AS_STEADY;
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, intents, until};

/// The partitions must stand still for 5 s. Kafka alone never replaces this leader.
const OLD_TARGET_WITHIN: Duration = Duration::from_secs(15);

pub(crate) fn cluster() -> ClusterOptions {
    ClusterOptions {
        haproxy: Some(HaproxyOptions::default()),
        ..ClusterOptions::default()
    }
}

pub(crate) async fn crash_is_found(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("proxy-kill").await;
    let intent = killed_leader_is_replaced(testbed, &loaded, KILL_WITHIN).await;

    let crash = Origin::Finding {
        kind: FindingKind::BrokerCrashed,
        broker: VICTIM,
    };
    assert_eq!(intent.plan.origin, crash);

    testbed.cluster.restart(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

pub(crate) async fn crash_is_found_while_the_proxy_retries(testbed: &AutoTestbed) {
    let usual = HaproxyOptions::default();
    let patient = HaproxyOptions {
        retries: 3,
        ..usual
    };
    testbed.cluster.reload_haproxy(patient).unwrap();

    let loaded = testbed.load_topic("proxy-retries").await;
    killed_leader_is_replaced(testbed, &loaded, BEFORE_KAFKA).await;

    testbed.cluster.reload_haproxy(usual).unwrap();
    testbed.cluster.restart(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

pub(crate) async fn old_target_gets_only_an_election(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("old-target").await;
    sleep(SEEN_AS_STEADY).await;

    let fault = Fault::client_cut(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(took < OLD_TARGET_WITHIN, "acks=all after {took:?}");

    await_done(testbed, &loaded, 1).await;
    testbed.cluster.heal(&fault).unwrap();
    testbed.failed_back(&loaded).await;

    let plans = intents(&testbed.records(1, &loaded).await);
    for step in plans.iter().flat_map(|intent| &intent.plan.steps) {
        let removes = matches!(step.action, Action::RemoveFromIsr { .. });
        assert!(!removes, "{step:?}");
    }
    testbed.end(loaded).await;
}

pub(crate) async fn reloads_move_nothing(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("reloads").await;
    let cluster = &testbed.cluster;
    for _ in 0..10 {
        cluster.reload_haproxy(HaproxyOptions::default()).unwrap();
        // Nothing happens that the test could wait for.
        sleep(Duration::from_secs(2)).await;
    }

    testbed.await_calm().await;
    let plans = intents(&testbed.records(1, &loaded).await);
    assert!(plans.is_empty(), "{plans:?}");
    testbed.end(loaded).await;
}

/// Tanist loses its connections while the broker takes no new ones. The clients keep theirs.
pub(crate) async fn connection_limit_moves_nothing(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("limit").await;
    sleep(SEEN_AS_STEADY).await;

    let cluster = &testbed.cluster;
    let address = cluster
        .direct_broker_address(VICTIM, Listener::Clients)
        .unwrap();
    let endpoint = Endpoint::new(address.ip().to_string(), address.port());
    let options = Options::new(AccessMode::ReadWrite);
    let admin = Connection::open(&endpoint, &options).await.unwrap();
    limit_connections(&admin, Some("1")).await;
    until("the limit to apply", async || {
        Connection::open(&endpoint, &options).await.err()
    })
    .await;

    for node in NODE_IDS {
        let cut: Fault = format!("client-cut {VICTIM} from tanist{node}")
            .parse()
            .unwrap();
        cluster.inject(&cut).unwrap();
        await_closed(testbed, usize::from(node)).await;
        cluster.heal(&cut).unwrap();
    }

    sleep(OLD_TARGET_WITHIN).await;
    await_closed(testbed, NODE_IDS.len()).await;
    testbed
        .await_status("an alert", |status| {
            status.alerts.iter().any(|alert| alert.needs_person())
        })
        .await;

    limit_connections(&admin, None).await;
    testbed.await_calm().await;
    let plans = intents(&testbed.records(1, &loaded).await);
    assert!(plans.is_empty(), "{plans:?}");
    testbed.end(loaded).await;
}

async fn limit_connections(admin: &Connection, limit: Option<&str>) {
    let setting = [("max.connections.per.ip", limit)];
    let changed = admin
        .alter(&Configured::Broker(VICTIM.0), &setting, PATIENCE)
        .await
        .unwrap();
    assert_eq!(changed.body[0].error, None);
}

/// Waits until the victim's connections are accepted and closed for this many nodes.
async fn await_closed(testbed: &AutoTestbed, nodes: usize) {
    testbed
        .await_status("closed connections", |status| {
            let closed = status
                .brokers
                .iter()
                .filter(|broker| broker.id == VICTIM)
                .flat_map(|broker| broker.observations.values())
                .filter(|seen| seen.reachability == Reachability::Closed);
            closed.count() == nodes
        })
        .await;
}
