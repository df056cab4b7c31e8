//! A cluster that is too large to be read whole at a failure.

use tanist_lab::{Acks, Fault};
use tanist_model::audit::record::Body;
use tanist_model::failover::observation::ReadScope;

use crate::faults::KILL_WITHIN;
use crate::testbed::AutoTestbed;
use crate::testbed::VICTIM;

pub(crate) async fn failover_beside_ten_thousand_partitions(testbed: &AutoTestbed) {
    testbed.cluster.add_idle_topics(0..400).await.unwrap();
    testbed.await_calm().await;
    let loaded = testbed.load_topic("large").await;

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
