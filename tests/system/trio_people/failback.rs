//! `tanist failover` and `tanist failback` on a real cluster, while clients write and read.

use crate::test_trio::{TestTrio, is_done, options};
use crate::testbed::{PATIENCE, PeopleTestbed, VICTIM, until, with_testbed};

async fn await_victim_leads(testbed: &PeopleTestbed, topic: &str, wanted: usize) {
    until(
        &format!("{VICTIM} to lead {wanted} partitions"),
        PATIENCE,
        async || {
            let topic = testbed.cluster.topic(topic).await.ok()?;
            let led = topic
                .partitions
                .iter()
                .filter(|partition| partition.leader == Some(VICTIM.0));
            (led.count() == wanted).then_some(())
        },
    )
    .await;
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn person_moves_the_leaders_away_and_back() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (_, follower) = nodes.await_ready().await;

        for (command, led) in [("failover", 0), ("failback", topic.partitions.len())] {
            println!(
                "{}",
                nodes
                    .run_expecting(follower, &[command, "b1"], 0)
                    .await
                    .stdout
            );
            await_victim_leads(testbed, &topic.name, led).await;
        }
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn failback_after_a_failure_undoes_the_incident() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let options = options("auto").with_setting("act.failback_after", "\"1h\"");
        let nodes = TestTrio::open(testbed, options).await;
        let (leader, _) = nodes.await_ready().await;

        testbed.freeze_victim();
        nodes.await_record(leader, "an outcome", is_done).await;
        testbed.heal().await;
        testbed
            .cluster
            .await_in_sync(&topic.name, PATIENCE)
            .await
            .unwrap();
        await_victim_leads(testbed, &topic.name, 0).await;

        // The nodes need a moment to see that the broker is back.
        until("Tanist to accept the failback", PATIENCE, async || {
            let output = nodes.run_command(leader, &["failback", "b1"]).await;
            println!("{}", output.stdout);
            (output.exit_code == 0).then_some(())
        })
        .await;
        await_victim_leads(testbed, &topic.name, topic.partitions.len()).await;
    });
}
