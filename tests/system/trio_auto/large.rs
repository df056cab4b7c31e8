//! A cluster that is too large to be read whole at a failure.

use std::time::Duration;

use tanist_failover::policy::Policy;
use tanist_kafka_client::wire::TopicView;
use tanist_lab::{Acks, BrokerId, Fault, TopicPlan, readers};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::TopicId;
use tanist_model::failover::observation::ReadScope;

use crate::faults::KILL_WITHIN;
use crate::gray::SEEN_TO_GROW;
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, intents};

pub(crate) async fn failover_beside_ten_thousand_partitions(testbed: &AutoTestbed) {
    testbed.cluster.add_idle_topics(0..400).await.unwrap();
    testbed.await_calm().await;
    let loaded = testbed.load_topic("large").await;

    readers_cost_no_vote(testbed).await;

    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(took < KILL_WITHIN, "acks=all after {took:?}");

    let records = testbed.records(1, &loaded).await;
    assert_eq!(
        scope_of_first_plan(&records),
        Some(&ReadScope::Brokers([VICTIM].into()))
    );

    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

pub(crate) async fn busy_topic_gets_its_plan_before_idle_ones(testbed: &AutoTestbed) {
    let brokers = testbed.cluster.brokers();
    let quiet = TopicPlan::led_by("quiet", VICTIM, 6, &brokers);
    let quiet = testbed.create_as_planned(&quiet).await.unwrap();

    // With this topic, those of the victim no longer fit into one response of a broker.
    let mut replicas = vec![vec![BrokerId(4)]; 2_000];
    replicas.push(vec![VICTIM]);
    let wide = TopicPlan {
        name: "wide".to_owned(),
        replicas,
        settings: vec![("min.insync.replicas".to_owned(), "1".to_owned())],
    };
    testbed.cluster.create_topic(&wide).await.unwrap();

    let loaded = testbed.load_topic("busy").await;
    tokio::time::sleep(SEEN_TO_GROW).await;

    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    assert!(took < KILL_WITHIN, "acks=all after {took:?}");

    let took = testbed
        .await_recovery(&quiet, Acks::All, at, PATIENCE)
        .await
        .unwrap();
    assert!(took < KILL_WITHIN, "the idle topic worked after {took:?}");

    let records = testbed.records(1, &loaded).await;
    let scope = scope_of_first_plan(&records);
    assert!(scope.unwrap().has_only_busy_topics(), "{scope:?}");
    assert_eq!(partitions_in_each_plan(&loaded.topic, &records), [6, 0]);
    assert_eq!(partitions_in_each_plan(&quiet, &records), [0, 6]);

    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
    for topic in [quiet.name, wide.name] {
        testbed.cluster.delete_topic(&topic).await.unwrap();
    }
}

fn partitions_in_each_plan(topic: &TopicView, records: &[AuditEntry]) -> Vec<usize> {
    let topic = TopicId(topic.id.into_bytes());
    intents(records)
        .iter()
        .map(|intent| {
            let partitions = intent.plan.partitions_in_undo();
            partitions.filter(|id| id.topic == topic).count()
        })
        .collect()
}

fn scope_of_first_plan(records: &[AuditEntry]) -> Option<&ReadScope> {
    records.iter().find_map(|entry| match &entry.record.body {
        Body::Decided(decision) if decision.plan.is_some() => {
            Some(&decision.snapshot.metadata_scope)
        }
        _ => None,
    })
}

async fn readers_cost_no_vote(testbed: &AutoTestbed) {
    let leader = testbed.trio.await_leader(PATIENCE).await.unwrap();
    let crowd = readers::crowd(&testbed.trio, leader, Duration::from_secs(15))
        .await
        .unwrap();

    println!("{crowd:?}");
    assert!(crowd.restart_checks > 0 && crowd.previews > 0);
    let abstain_at = Policy::default().limits.abstain_at_health_score;
    assert!(crowd.health_score_max < abstain_at.into());
}
