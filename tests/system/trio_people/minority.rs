//! Nodes without a majority must not act, and must say why.

use tanist_lab::link::Gate;
use tanist_lab::trio::NODE_IDS;

use crate::test_trio::{TestTrio, is_done, options};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, until, with_testbed};

async fn await_no_quorum(nodes: &TestTrio, id: u8) -> String {
    until(
        "the node to report that it has no quorum",
        PATIENCE,
        async || {
            let output = nodes.run_command(id, &["status"]).await;
            (output.exit_code == 5).then_some(output.stdout)
        },
    )
    .await
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn leader_without_peers_does_not_act_and_catches_up_later() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (cut, other) = nodes.await_ready().await;
        nodes.trio.set_peer_links(cut, Gate::Cut);
        println!("cut off:\n{}", await_no_quorum(&nodes, cut).await);
        nodes
            .run_expecting(cut, &["pause", "--reason", "no quorum"], 5)
            .await;
        let next = nodes.another_leads(other, cut).await;
        let known = nodes.records(cut).await.len();
        let fault = testbed.freeze_victim();
        let took = testbed.recovered(&topic, fault).await;
        println!("one of three cut off: acks=all after {took:?}");
        assert!(
            took < BEFORE_KAFKA,
            "the other two nodes must act: {took:?}"
        );

        let done = nodes.await_record(next, "an outcome", is_done).await;
        assert_ne!(done["record"]["written_by"], cut, "{done:#}");
        assert_eq!(
            nodes.records(cut).await.len(),
            known,
            "a node without peers must not record anything"
        );
        nodes.trio.set_peer_links(cut, Gate::Open);
        nodes.await_same_head(cut, next).await;
        nodes.run_expecting(cut, &["status"], 0).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn last_node_does_not_act_and_says_why() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, _) = nodes.await_ready().await;
        for id in NODE_IDS.into_iter().filter(|id| *id != leader) {
            nodes.trio.kill_node(id).unwrap();
        }

        let status = await_no_quorum(&nodes, leader).await;
        println!("alone:\n{status}");
        assert!(status.contains("TANIST CANNOT ACT"), "{status}");
        let before = testbed.cluster.topic(&topic.name).await.unwrap();
        let known = nodes.records(leader).await.len();
        let fault = testbed.kill_victim();
        let took = testbed.recovered(&topic, fault).await;
        println!("two of three dead: acks=all after {took:?}");
        assert!(took >= BEFORE_KAFKA, "Tanist must not act: {took:?}");
        let after = testbed.cluster.topic(&topic.name).await.unwrap();

        assert!(
            before
                .partitions
                .iter()
                .zip(&after.partitions)
                .all(|(old, new)| old.replicas == new.replicas)
        );
        assert_eq!(nodes.records(leader).await.len(), known);
        nodes
            .run_expecting(leader, &["status", "-o", "json"], 5)
            .await;
        nodes
            .run_expecting(leader, &["pause", "--reason", "no quorum"], 5)
            .await;
        nodes.run_expecting(leader, &["audit", "verify"], 0).await;
        std::fs::write(nodes.trio.data_dir(leader).unwrap().join("PAUSE"), "").unwrap();
        until("the file to pause the node", PATIENCE, async || {
            let status = nodes.status(leader).await?;
            status["paused"]["by_file"].is_object().then_some(())
        })
        .await;
    });
}
