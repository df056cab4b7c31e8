//! Brokers that shut down properly or restart by themselves. Tanist must leave them alone.

use std::time::Duration;

use tanist_kafka_client::wire::PartitionView;
use tanist_lab::trio::NODE_IDS;
use tanist_lab::{Acks, Fault, FaultKind};
use tanist_model::audit::record::Body;
use tanist_model::failover::finding_kind::FindingKind;

use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, intents, until};

pub(crate) async fn controlled_shutdown_is_left_to_kafka(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("terminate").await;
    let fault = Fault::at(FaultKind::Terminate, VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    testbed.cluster.await_exit(VICTIM).await.unwrap();
    testbed.serves(&loaded, Acks::All, at).await;
    testbed
        .await_status("all nodes to see that the broker is down", |status| {
            let victim = status.brokers.iter().find(|broker| broker.id == VICTIM);
            victim.is_some_and(|broker| {
                broker.observations.len() == 3
                    && broker
                        .observations
                        .values()
                        .all(|observation| observation.reachability.is_unreachable())
            })
        })
        .await;

    testbed
        .await_records(1, &loaded, "an incident about the shutdown", |records| {
            records
                .iter()
                .any(|entry| matches!(entry.record.body, Body::IncidentOpened(_)))
                .then_some(())
        })
        .await;
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed
        .cluster
        .await_in_sync(&loaded.topic.name, PATIENCE)
        .await
        .unwrap();

    testbed.await_calm().await;
    let records = testbed.records(1, &loaded).await;
    for entry in &records {
        if let Body::IncidentOpened(finding) | Body::IncidentReclassified { to: finding, .. } =
            &entry.record.body
        {
            let harmless = matches!(
                finding.kind,
                FindingKind::BrokerShutDown | FindingKind::BrokerRecovering
            );
            assert!(harmless, "{}: {:?}", entry.index, finding);
        }
    }

    assert!(
        intents(&records).is_empty(),
        "Tanist must not act on a controlled shutdown: {records:?}"
    );
    testbed.end(loaded).await;
}

/// The gate for rolling restarts, `tanist restart-check`, must be closed until all replicas are in
/// sync again.
pub(crate) async fn next_restart_waits_until_the_last_broker_is_in_sync(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("next-restart").await;
    let ask =
        async |node, arguments: &[&str]| testbed.trio.run_command(node, arguments).await.unwrap();
    for node in NODE_IDS {
        let output = ask(node, &["restart-check", "b2"]).await;
        assert_eq!(
            (output.exit_code, output.stdout.as_str()),
            (0, "yes, b2 may be restarted now\n"),
            "{output:?}"
        );
    }

    let fault = Fault::at(FaultKind::Terminate, VICTIM);
    testbed.cluster.inject(&fault).unwrap();
    testbed.cluster.await_exit(VICTIM).await.unwrap();
    for node in NODE_IDS {
        let output = ask(node, &["restart-check", "b2"]).await;
        assert_eq!(output.exit_code, 1, "{output:?}");
        assert!(
            output.stdout.contains("b1 is not in sync with"),
            "{}",
            output.stdout
        );
    }

    testbed.cluster.heal(&fault).unwrap();
    until("a yes", async || {
        (ask(1, &["restart-check", "b2", "--wait", "10s"])
            .await
            .exit_code
            == 0)
            .then_some(())
    })
    .await;

    let behind = ask(2, &["partitions", "--under-replicated"]).await;
    assert_eq!(behind.stdout, "all replicas are in sync\n");
    testbed.await_calm().await;
    testbed.end(loaded).await;
}

/// Tanist may take the broker out of the ISR just before or after its restart. It must keep its
/// place and its data.
pub(crate) async fn restarted_broker_keeps_its_replicas(testbed: &AutoTestbed) {
    for pause in [200, 1_500, 3_000].map(Duration::from_millis) {
        let loaded = testbed
            .load_topic(&format!("reborn-{}", pause.as_millis()))
            .await;
        let old_epoch = testbed.cluster.broker_epoch(VICTIM).unwrap();
        let fault = Fault::kill(VICTIM);
        let at = testbed.cluster.inject(&fault).unwrap();
        testbed.cluster.await_exit(VICTIM).await.unwrap();

        // This is not a wait for a condition: a supervisor restarts the broker after this time.
        tokio::time::sleep_until((at + pause).into()).await;
        testbed.cluster.heal(&fault).unwrap();
        testbed.serves(&loaded, Acks::All, at).await;
        testbed.cluster.await_ready(VICTIM).await.unwrap();
        let new_epoch = testbed.cluster.broker_epoch(VICTIM).unwrap();
        assert!(
            old_epoch < new_epoch,
            "{new_epoch:?} must be a new registration"
        );

        println!(
            "{}: serves again {:?} after the kill",
            loaded.topic.name,
            at.elapsed()
        );
        let topic = testbed
            .cluster
            .await_in_sync(&loaded.topic.name, PATIENCE)
            .await
            .unwrap();

        let is_complete = |partition: &PartitionView| partition.replicas.contains(&VICTIM.0);
        assert!(topic.partitions.iter().all(is_complete), "{topic:?}");
        testbed.await_calm().await;
        assert_eq!(
            testbed.cluster.broker_epoch(VICTIM).unwrap(),
            new_epoch,
            "the broker has registered again"
        );
        testbed.end(loaded).await;
    }
}
