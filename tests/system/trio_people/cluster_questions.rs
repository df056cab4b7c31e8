//! Questions about the cluster before, during and after the failure of a broker.

use jiff::Timestamp;
use tanist_platform::clock;

use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, VICTIM, until, with_testbed};

/// Repeats a command until its output contains all `words`, and returns the output.
async fn await_output(nodes: &TestTrio, id: u8, command: &[&str], words: &[&str]) -> String {
    let awaited = format!("{words:?} in the output of {command:?}");
    let found = until(&awaited, PATIENCE, async || {
        let text = nodes.run_command(id, command).await.stdout;
        words.iter().all(|word| text.contains(word)).then_some(text)
    });
    let text = found.await;
    println!("tanist {}\n{text}", command.join(" "));
    text
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn failed_broker_appears_in_risks_and_events() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (_, follower) = nodes.await_ready().await;
        let broker = VICTIM.to_string();
        let partition = format!("{}-0", topic.name);
        let forecast = ["whatif", &broker];
        await_output(&nodes, follower, &forecast, &["no topic stops"]).await;
        nodes.run_expecting(follower, &["whatif", "b77"], 2).await;
        let question = format!("which topics stop if {broker} fails?");
        let command = format!("> tanist whatif {broker}");

        await_output(
            &nodes,
            follower,
            &["ask", &question],
            &[&command, "no topic stops"],
        )
        .await;

        // The recorder compares the cluster once a second.
        await_output(&nodes, follower, &["events"], &["began to record"]).await;
        let before = Timestamp::from_millisecond(i64::try_from(clock::wall_ms()).unwrap()).unwrap();

        testbed.freeze_victim();
        let lagging = format!("{broker} is out of sync");
        await_output(
            &nodes,
            follower,
            &["risks"],
            &[&lagging, "refuse writes with acks=all"],
        )
        .await;

        nodes.run_expecting(follower, &["risks"], 1).await;
        let fenced = format!("Kafka has fenced {broker}");
        let moved = format!("(before: {broker})");
        await_output(&nodes, follower, &["events"], &[&fenced, &moved, &lagging]).await;
        let answer = nodes
            .run_expecting(
                follower,
                &["events", "--partition", &partition, "-o", "json"],
                0,
            )
            .await;

        assert!(
            answer.json().unwrap()["events"]["events"]
                .as_array()
                .is_some_and(|events| !events.is_empty())
        );
        let at = before.strftime("%Y-%m-%dT%H:%M:%S").to_string();
        let led = format!("{partition} was led by {broker}");
        await_output(
            &nodes,
            follower,
            &["events", "--partition", &partition, "--at", &at],
            &[&led],
        )
        .await;

        testbed.heal().await;
        await_output(
            &nodes,
            follower,
            &["events", "--broker", &broker],
            &[&format!("{broker} is back")],
        )
        .await;

        // A node that starts again compares the cluster with what it knew.
        nodes.trio.kill_node(follower).unwrap();
        nodes.trio.start_node(follower).unwrap();
        await_output(
            &nodes,
            follower,
            &["events"],
            &["this node started", &fenced],
        )
        .await;
    });
}
