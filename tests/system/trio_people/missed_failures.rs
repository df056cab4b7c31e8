//! A broker dies while Tanist nodes are down. The incident must not claim more than Tanist has seen.

use serde_json::Value;
use tanist_lab::trio::NODE_IDS;

use crate::test_trio::{TestTrio, kind, options};
use crate::testbed::{PATIENCE, PeopleTestbed, VICTIM, until, with_testbed};

/// Returns the report's entry for the newest failure of the victim, once `is_complete` holds for it.
async fn await_incident(nodes: &TestTrio, id: u8, is_complete: impl Fn(&Value) -> bool) -> Value {
    until("the incident in the report", PATIENCE, async || {
        let output = nodes.run_command(id, &["report", "-o", "json"]).await;
        let report = output.json().ok()?;
        let all = report["incidents"]["incidents"].as_array()?;
        let newest = all.iter().find(|one| one["broker"] == VICTIM.0)?;
        is_complete(newest).then(|| newest.clone())
    })
    .await
}

/// Kills all but `survivors` nodes and then the victim, and starts the nodes after Kafka's own
/// failover. Returns the finding.
async fn kill_unwatched(testbed: &PeopleTestbed, survivors: usize) -> Value {
    let topic = testbed.topic().await;
    let nodes = TestTrio::open(testbed, options("auto")).await;
    let (leader, _) = nodes.await_ready().await;

    let stopped = Vec::from_iter(NODE_IDS.into_iter().skip(survivors));
    for id in &stopped {
        nodes.trio.kill_node(*id).unwrap();
    }
    let fault = testbed.kill_victim();
    testbed.recovered(&topic, fault).await;
    for id in NODE_IDS.into_iter().take(survivors) {
        let report = nodes.run_command(id, &["report"]).await.stdout;
        assert!(report.contains("had no majority"), "{report}");
    }
    for id in &stopped {
        nodes.trio.start_node(*id).unwrap();
    }

    let incident = await_incident(&nodes, leader, |one| one["cost"].is_object()).await;
    assert_eq!(incident["cost"]["writes"], "unknown", "{incident:#}");
    nodes
        .await_record(leader, "the unwatched time", |entry| {
            kind(entry) == "unwatched"
        })
        .await;

    let report = nodes.run_command(leader, &["report"]).await.stdout;
    println!("{report}");
    assert!(report.contains("had no majority"), "{report}");
    assert!(!report.contains("shut down"), "{report}");
    incident["kind"].clone()
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn crash_without_a_majority_is_no_shutdown() {
    with_testbed(async |testbed| assert_eq!(kill_unwatched(testbed, 1).await, "broker_crashed"));
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn crash_that_no_node_has_seen_gets_no_cause() {
    with_testbed(async |testbed| {
        assert_eq!(kill_unwatched(testbed, 0).await, "leader_unreachable");
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn outage_includes_the_election_of_a_trio_leader() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, other) = nodes.await_ready().await;

        nodes.trio.kill_node(leader).unwrap();
        let killed_ms = tanist_platform::clock::wall_ms();
        let fault = testbed.kill_victim();
        let took = testbed.recovered(&topic, fault).await;

        let has_time = |one: &Value| one["cost"]["writes"]["lasted"].is_u64();
        let incident = await_incident(&nodes, other, has_time).await;
        let told_ms = incident["cost"]["writes"]["lasted"].as_u64().unwrap();

        // No plan can have run before the election.
        let records = nodes.records(other).await;
        let election = records
            .iter()
            .rfind(|entry| entry["record"]["body"] == "trio_leader_elected");
        let elected_ms = election.unwrap()["record"]["wall_ms"].as_u64().unwrap() - killed_ms;
        println!("elected after {elected_ms} ms, told {told_ms} ms, a client waited {took:?}");
        assert!(told_ms >= elected_ms, "{incident:#}");
    });
}
