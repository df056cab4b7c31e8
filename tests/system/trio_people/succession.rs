//! The trio leader dies while it handles a failure. Another node must finish the work.

use std::time::{Duration, Instant};

use serde_json::Value;
use tanist_kafka_client::wire::TopicView;
use tanist_lab::NodeId;
use tanist_lab::link::Gate;
use tanist_lab::trio::NODE_IDS;
use tanist_platform::clock;

use crate::test_trio::{TestTrio, kind, options, verdict};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, PeopleTestbed, VICTIM, until, with_testbed};

const ANOTHER_LEADS_WITHIN: Duration = Duration::from_secs(3);
const NOTHING_OPEN_WITHIN: Duration = Duration::from_secs(15);

/// When the trio leader is killed.
#[derive(Debug, Clone, Copy)]
enum Moment {
    /// This long after the broker: before or during the decision.
    After(Duration),
    /// After the intent is committed, but before Kafka gets the request. It waits in a proxy.
    Intended,
    /// After Kafka has executed the request, but before the other nodes know the outcome. The
    /// trio leader is cut off from them.
    Moved,
}

/// The state before the failure.
struct InitialState {
    leader: u8,
    /// A node that stays alive.
    other: u8,
    /// The index of the last record.
    index: u64,
    topic: TopicView,
}

impl InitialState {
    /// Returns the records that a node has received since then.
    async fn records(&self, nodes: &TestTrio, id: u8) -> Vec<Value> {
        let mut records = nodes.records(id).await;
        records.retain(|entry| {
            entry["index"]
                .as_u64()
                .is_some_and(|index| index > self.index)
        });
        records
    }

    /// Waits until it is time to kill the leader. Returns the digest of the plan that is in flight
    /// at that time.
    async fn await_moment(
        &self,
        testbed: &PeopleTestbed,
        nodes: &TestTrio,
        moment: Moment,
        fault: Instant,
    ) -> Option<Value> {
        if let Moment::After(later) = moment {
            // This is not a wait for a condition: the test varies when the trio leader dies.
            tokio::time::sleep_until((fault + later).into()).await;
            return None;
        }

        let intent = until("an intent", PATIENCE, async || {
            self.records(nodes, self.other)
                .await
                .into_iter()
                .find(|entry| verdict(entry) == Some("act"))
        })
        .await;
        if matches!(moment, Moment::Moved) {
            nodes.trio.set_peer_links(self.leader, Gate::Cut);
            testbed
                .cluster
                .hold_reassignments(NodeId(self.leader.into()), false);
            until("another leader of every partition", PATIENCE, async || {
                let topic = testbed.cluster.topic(&self.topic.name).await.ok()?;
                topic
                    .partitions
                    .iter()
                    .all(|partition| partition.leader.is_some_and(|id| id != VICTIM.0))
                    .then_some(())
            })
            .await;

            let moved = fault.elapsed();
            assert!(
                moved < BEFORE_KAFKA,
                "Tanist must have moved the leaders, not Kafka: {moved:?}"
            );
        }

        Some(intent["record"]["body"]["decided"]["plan_digest"].clone())
    }
}

fn is_in_flight(plan: &Value) -> bool {
    plan["state"] == "in_flight"
}

/// Waits until another node leads and no plan is in flight. Returns the new trio leader, and how
/// long the change took.
async fn await_new_leader(
    nodes: &TestTrio,
    dead: u8,
    other: u8,
    killed: Instant,
) -> (u8, Duration) {
    let next = nodes.another_leads(other, dead).await;
    let took = killed.elapsed();
    until(
        "all plans to be finished",
        NOTHING_OPEN_WITHIN,
        async || {
            let status = nodes.status(next).await?;
            (!status["plans"].as_array()?.iter().any(is_in_flight)).then_some(())
        },
    )
    .await;
    (next, took)
}

fn intents_and_outcomes(records: &[Value]) -> (usize, usize) {
    let intents = records
        .iter()
        .filter(|entry| verdict(entry) == Some("act"))
        .count();
    (
        intents,
        records
            .iter()
            .filter(|entry| kind(entry) == "outcome")
            .count(),
    )
}

/// Checks that the new trio leader has recorded one outcome for the open plan. Returns its status.
fn closed_once_by(records: &[Value], digest: &Value, next: u8) -> Value {
    let outcomes: Vec<&Value> = records
        .iter()
        .filter(|entry| {
            kind(entry) == "outcome" && entry["record"]["body"]["outcome"]["plan"] == *digest
        })
        .collect();
    assert_eq!(
        outcomes.len(),
        1,
        "there must be one outcome for the open plan: {records:#?}"
    );

    assert_eq!(
        outcomes[0]["record"]["written_by"], next,
        "{:#}",
        outcomes[0]
    );
    let outcome = &outcomes[0]["record"]["body"]["outcome"];
    println!("closed as {}: {}", outcome["status"], outcome["steps"]);
    outcome["status"].clone()
}

/// Kills the broker and then the trio leader. Another node must become leader and finish all
/// plans.
async fn lose_the_trio_leader(
    testbed: &PeopleTestbed,
    nodes: &TestTrio,
    topic: TopicView,
    moment: Moment,
) {
    let (leader, other) = nodes.await_ready().await;
    let index = nodes
        .records(other)
        .await
        .last()
        .and_then(|entry| entry["index"].as_u64())
        .unwrap_or_default();
    let before = InitialState {
        leader,
        other,
        index,
        topic,
    };

    testbed
        .cluster
        .hold_reassignments(NodeId(leader.into()), !matches!(moment, Moment::After(_)));
    let fault = testbed.kill_victim();
    let open_plan = before.await_moment(testbed, nodes, moment, fault).await;
    nodes.trio.kill_node(leader).unwrap();
    let killed = clock::now();
    if open_plan.is_some() {
        let records = before.records(nodes, other).await;
        assert_eq!(
            intents_and_outcomes(&records),
            (1, 0),
            "one plan must be open when the trio leader dies: {records:#?}"
        );
    }

    nodes.trio.set_peer_links(leader, Gate::Open);
    let (took, (next, led_after)) = tokio::join!(
        testbed.recovered(&before.topic, fault),
        await_new_leader(nodes, leader, other, killed)
    );
    let records = before.records(nodes, next).await;
    let by = |wanted: &dyn Fn(&Value) -> bool| -> Vec<Value> {
        records
            .iter()
            .filter(|entry| wanted(entry))
            .map(|entry| entry["record"]["written_by"].clone())
            .collect()
    };

    println!(
        "n{leader} killed {:?} after the broker ({moment:?}): n{next} leads after {led_after:?}, \
         acks=all after {took:?}, intents by {:?}, outcomes by {:?}",
        killed.saturating_duration_since(fault),
        by(&|entry| verdict(entry) == Some("act")),
        by(&|entry| kind(entry) == "outcome")
    );
    assert!(
        led_after < ANOTHER_LEADS_WITHIN,
        "n{next} leads only after {led_after:?}"
    );

    if let Some(digest) = open_plan {
        let end = closed_once_by(&records, &digest, next);
        // The request still waits in the proxy.
        assert!(
            !matches!(moment, Moment::Intended) || end == "not_done",
            "the request must not reach Kafka: {end}"
        );
    }

    moved_once(testbed, &before.topic).await;
    for id in NODE_IDS.into_iter().filter(|id| *id != before.leader) {
        nodes.run_expecting(id, &["audit", "verify"], 0).await;
    }

    testbed
        .cluster
        .hold_reassignments(NodeId(leader.into()), false);
    nodes.trio.start_node(leader).unwrap();
    nodes.await_same_head(leader, next).await;
}

/// Checks that the leader of each partition has changed exactly once, so that no request was
/// repeated.
async fn moved_once(testbed: &PeopleTestbed, before: &TopicView) {
    let current = testbed.cluster.topic(&before.name).await.unwrap();
    for (old, new) in before.partitions.iter().zip(&current.partitions) {
        assert_ne!(new.leader, Some(VICTIM.0), "partition {}", new.index);
        assert_eq!(
            old.leader_epoch.map(|epoch| epoch + 1),
            new.leader_epoch,
            "partition {} must move once",
            new.index
        );
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn new_leader_finishes_the_plan_of_a_killed_leader() {
    with_testbed(async |testbed| {
        for moment in [
            Moment::After(Duration::from_millis(150)),
            Moment::Intended,
            Moment::Moved,
        ] {
            let topic = testbed.topic().await;
            let trio = TestTrio::open(testbed, options("auto")).await;
            lose_the_trio_leader(testbed, &trio, topic, moment).await;
            testbed.heal().await;
        }
    });
}
