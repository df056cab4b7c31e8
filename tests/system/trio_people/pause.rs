//! Pausing Tanist with a command or a file, and undoing a failover.

use crate::test_trio::{TestTrio, is_done, is_held_by_pause, options};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, VICTIM, until, with_testbed};

async fn await_paused(nodes: &TestTrio, id: u8, paused: bool) {
    until("the status to show the change", PATIENCE, async || {
        (nodes.status(id).await?["paused"].is_null() != paused).then_some(())
    })
    .await;
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn paused_trio_acts_only_after_resume() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, follower) = nodes.await_ready().await;
        nodes
            .run_expecting(follower, &["pause", "--reason", "a change of cables"], 0)
            .await;
        let fault = testbed.freeze_victim();
        nodes
            .await_record(
                leader,
                "a decision that the pause holds back",
                is_held_by_pause,
            )
            .await;

        assert_eq!(nodes.intents(leader).await, 0);
        let held = fault.elapsed();
        nodes.run_expecting(follower, &["resume"], 0).await;
        let took = testbed.recovered(&topic, fault).await;
        println!("paused: held at {held:?}, resumed, acks=all after {took:?}");
        assert!(took < BEFORE_KAFKA, "{took:?}");
        nodes.await_record(leader, "an outcome", is_done).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn pause_file_on_one_node_pauses_the_trio() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, follower) = nodes.await_ready().await;
        let file = nodes.trio.data_dir(follower).unwrap().join("PAUSE");
        std::fs::write(&file, "").unwrap();
        await_paused(&nodes, leader, true).await;
        let fault = testbed.freeze_victim();
        nodes
            .await_record(
                leader,
                "a decision that the pause holds back",
                is_held_by_pause,
            )
            .await;

        let refused = nodes.run_expecting(leader, &["resume"], 4).await;
        assert!(refused.stdout.contains("PAUSE"), "{}", refused.stdout);
        assert_eq!(nodes.intents(leader).await, 0);
        std::fs::remove_file(&file).unwrap();
        let took = testbed.recovered(&topic, fault).await;
        println!("pause file: removed, acks=all after {took:?}");
        assert!(took < BEFORE_KAFKA, "{took:?}");
        await_paused(&nodes, leader, false).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn undo_restores_the_recorded_replica_order() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(
            testbed,
            options("auto").with_setting("act.failback_after", "\"1h\""),
        )
        .await;
        let (leader, follower) = nodes.await_ready().await;
        let fault = testbed.freeze_victim();
        println!(
            "undo: acks=all after {:?}",
            testbed.recovered(&topic, fault).await
        );

        let done = nodes.await_record(leader, "an outcome", is_done).await;
        let incident = format!(
            "inc-{}",
            done["record"]["incident"]
                .as_u64()
                .unwrap_or_else(|| panic!("{done:#}"))
        );
        testbed.heal().await;
        testbed
            .cluster
            .await_in_sync(&topic.name, PATIENCE)
            .await
            .unwrap();

        let moved = testbed.cluster.topic(&topic.name).await.unwrap();
        assert!(
            moved
                .partitions
                .iter()
                .all(|partition| partition.leader != Some(VICTIM.0)),
            "{moved:?}"
        );
        let output = until("the undo to succeed", PATIENCE, async || {
            let output = nodes.run_command(follower, &["undo", &incident]).await;
            (output.exit_code == 0).then_some(output)
        })
        .await;

        println!("undo {incident}: {}", output.stdout);
        until(
            "the recorded replica order and leaders",
            PATIENCE,
            async || {
                let current = testbed.cluster.topic(&topic.name).await.ok()?;
                let restored = current
                    .partitions
                    .iter()
                    .zip(&topic.partitions)
                    .all(|(new, old)| new.replicas == old.replicas && new.leader == old.leader);
                restored.then_some(())
            },
        )
        .await;
    });
}
