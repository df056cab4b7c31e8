//! A cluster that is too large to be read whole at a failure.

use std::time::Duration;

use tanist_failover::policy::Policy;
use tanist_lab::{Acks, Fault, readers};
use tanist_model::audit::record::Body;
use tanist_model::failover::observation::ReadScope;

use crate::faults::KILL_WITHIN;
use crate::testbed::{AutoTestbed, PATIENCE, VICTIM};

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
    let scope = records.iter().find_map(|entry| match &entry.record.body {
        Body::Decided(decision) if decision.plan.is_some() => {
            Some(&decision.snapshot.topology_scope)
        }
        _ => None,
    });
    assert_eq!(scope, Some(&ReadScope::Brokers([VICTIM].into())));

    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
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
