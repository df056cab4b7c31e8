//! Other releases of Kafka must get a fast failover with Tanist's default settings.

use tanist_lab::ClusterOptions;

use crate::testbed::AutoTestbed;
use crate::{faults, late_requests};

pub(crate) fn cluster(kafka: &str) -> ClusterOptions {
    ClusterOptions {
        kafka: kafka.to_owned(),
        ..ClusterOptions::default()
    }
}

pub(crate) async fn kafka_4_0_gets_fast_failovers(testbed: &AutoTestbed) {
    check_release(testbed, "Kafka 4.0").await;
}

pub(crate) async fn kafka_4_2_gets_fast_failovers(testbed: &AutoTestbed) {
    check_release(testbed, "Kafka 4.2").await;
}

async fn check_release(testbed: &AutoTestbed, name: &str) {
    let status = testbed.trio.run_command(1, &["status"]).await.unwrap();
    assert!(status.stdout.contains(name), "{}", status.stdout);
    assert!(!status.stdout.contains("not tested"), "{}", status.stdout);

    faults::killed_leader_is_replaced_until_it_returns(testbed).await;
    late_requests::cut_off_broker_costs_no_replica(testbed).await;
}
