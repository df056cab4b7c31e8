//! Cases with six brokers in three racks: how many may fail at once before Tanist leaves the
//! decision to a person.

use std::collections::BTreeSet;

use tanist_lab::{Acks, BrokerId, Cluster, ClusterOptions, Fault, KraftMode, TopicPlan};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::Rack;
use tanist_model::operator::notification::Notification;
use tanist_platform::clock;

use crate::faults::{BEFORE_KAFKA, KILL_WITHIN};
use crate::testbed::{AutoTestbed, LoadedTopic, PARTITIONS, PATIENCE, VICTIM, intents, opened};

/// The topic's replicas. Brokers 3 and 5 stay alive in all cases.
const SPARE: [BrokerId; 3] = [VICTIM, BrokerId(3), BrokerId(5)];

async fn load_topic(testbed: &AutoTestbed, name: &str) -> LoadedTopic {
    testbed
        .load_topic_as_planned(TopicPlan::led_by(
            name,
            VICTIM,
            usize::try_from(PARTITIONS).unwrap(),
            &SPARE,
        ))
        .await
}

async fn heal(testbed: &AutoTestbed, fault: &Fault, brokers: [BrokerId; 2]) {
    testbed.cluster.heal(fault).unwrap();
    for broker in brokers {
        testbed.cluster.await_ready(broker).await.unwrap();
    }
}

pub(crate) async fn two_dead_brokers_in_two_racks_need_a_person(testbed: &AutoTestbed) {
    let loaded = load_topic(testbed, "two-racks").await;
    let status = testbed
        .await_status("a status from the trio leader", |_| true)
        .await;
    let racks: BTreeSet<Rack> = status
        .brokers
        .iter()
        .filter_map(|broker| broker.rack.clone())
        .collect();

    assert_eq!(
        (status.brokers.len(), racks.len()),
        (6, 3),
        "{:?}",
        status.brokers
    );
    let second_cluster = tokio::spawn(Cluster::start(ClusterOptions {
        brokers: 1,
        kraft_mode: KraftMode::Combined,
        ..ClusterOptions::default()
    }));

    // Pause Tanist until it has seen both failures. Otherwise it would rightly handle the first
    // one.
    testbed.says(&["pause", "--reason", "both at once"]).await;
    let fault: Fault = "kill b1,b2".parse().unwrap();
    let at = testbed.cluster.inject(&fault).unwrap();
    testbed
        .await_status("all nodes to see both failures", |status| {
            let dead = status
                .brokers
                .iter()
                .filter(|broker| broker.id == VICTIM || broker.id == BrokerId(2));
            dead.clone().count() == 2
                && dead
                    .flat_map(|broker| broker.observations.values())
                    .all(|observation| observation.reachability.is_unreachable())
        })
        .await;

    let seen_after = at.elapsed();
    testbed.says(&["resume"]).await;
    let took = testbed.serves(&loaded, Acks::All, at).await;
    println!("two-racks: seen after {seen_after:?}");
    assert!(
        seen_after < BEFORE_KAFKA,
        "Tanist must see the failures before Kafka acts: {seen_after:?}"
    );
    assert!(took >= BEFORE_KAFKA, "Tanist must not act: {took:?}");
    let is_about_both = |alert: &Notification| alert.title.contains("b1 and b2 are down");
    testbed
        .await_status("an alert", |status| status.alerts.iter().any(is_about_both))
        .await;
    let records = testbed.records(1, &loaded).await;
    assert!(intents(&records).is_empty(), "{records:#?}");
    assert!(!opened(&records).is_empty(), "{records:#?}");

    second_cluster_is_independent(testbed, second_cluster.await.unwrap().unwrap()).await;
    heal(testbed, &fault, [VICTIM, BrokerId(2)]).await;
    testbed
        .cluster
        .await_in_sync(&loaded.topic.name, PATIENCE)
        .await
        .unwrap();
    testbed.await_calm().await;
    testbed.end(loaded).await;
}

/// Checks that a second cluster on this machine does not notice the faults of the first one.
async fn second_cluster_is_independent(testbed: &AutoTestbed, other: Cluster) {
    assert_ne!(other.cluster_id(), testbed.cluster.cluster_id());
    other.await_ready(VICTIM).await.unwrap();
    assert!(testbed.cluster.broker_pid(VICTIM).is_none() && other.broker_pid(VICTIM).is_some());
    let topic = other
        .create_topic(&TopicPlan::led_by("beside", VICTIM, 1, &[VICTIM]))
        .await
        .unwrap();
    assert_eq!(topic.partitions[0].leader, Some(VICTIM.0));
    let same_name = testbed.cluster.topic("beside").await;
    assert!(
        !same_name.is_ok_and(|other_topic| other_topic.id == topic.id),
        "the clusters must not share topics"
    );
}

pub(crate) async fn dead_rack_is_replaced(testbed: &AutoTestbed) {
    let loaded = crate::gray::spread_load(testbed, "rack").await;
    let fault: Fault = "kill b1,b4".parse().unwrap();
    let began = clock::now();
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(
        took < KILL_WITHIN,
        "two dead brokers in one rack are within the blast radius: {took:?}"
    );

    let records = testbed.records(1, &loaded).await;
    let mut replaced: Vec<Vec<BrokerId>> = intents(&records)
        .iter()
        .map(|intent| {
            intent
                .plan
                .failed_brokers()
                .map(|(broker, _)| broker)
                .collect()
        })
        .collect();
    replaced.sort();

    // A killed process closes its connections only after it has freed its memory, so two brokers
    // can seem to die some tenths of a second apart.
    if replaced == [[VICTIM], [BrokerId(4)]] {
        assert!(
            failure_showed_after_first_plan(&records),
            "one plan must replace all brokers whose failure has shown: {records:#?}"
        );
    } else {
        assert_eq!(replaced, [[VICTIM, BrokerId(4)]]);
    }

    heal(testbed, &fault, [VICTIM, BrokerId(4)]).await;
    testbed.failed_back(&loaded).await;
    println!("rack: finished after {:?}", began.elapsed());
    testbed.end(loaded).await;
}

/// Compares times and not positions: all audit records of one decision round have the same time,
/// but a plan can precede the incident of its second broker.
fn failure_showed_after_first_plan(records: &[AuditEntry]) -> bool {
    let records = || records.iter().map(|entry| &entry.record);
    let first_plan = records()
        .find(|record| matches!(&record.body, Body::Decided(decision) if decision.plan.is_some()))
        .expect("a plan");

    records().any(|record| {
        matches!(record.body, Body::IncidentOpened(_)) && record.wall_ms > first_plan.wall_ms
    })
}

/// Kafka would elect the next replica in the list, which is in the failed broker's rack. Tanist does
/// that only when the broker in the other rack has its share.
pub(crate) async fn new_leader_is_in_another_rack(testbed: &AutoTestbed) {
    let neighbour = BrokerId(4);
    let other_rack = BrokerId(2);
    let replicas = vec![vec![VICTIM, neighbour, other_rack]; usize::try_from(PARTITIONS).unwrap()];
    let plan = TopicPlan {
        name: "other-rack".to_owned(),
        replicas,
        settings: Vec::new(),
    };
    let loaded = testbed.load_topic_as_planned(plan).await;
    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    testbed.serves(&loaded, Acks::All, at).await;
    let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();

    let leaders: Vec<_> = topic
        .partitions
        .iter()
        .map(|partition| partition.leader)
        .collect();
    assert_eq!(leaders[0], Some(other_rack.0), "{topic:?}");
    assert!(leaders.contains(&Some(neighbour.0)), "{topic:?}");

    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}
