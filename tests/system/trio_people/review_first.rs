//! `llm.failover_waits` on a real cluster, with a scripted language model.

use std::time::Duration;

use serde_json::Value;

use crate::mock::{Manner, Mock, said};
use crate::test_trio::{TestTrio, is_done, kind, options, verdict};
use crate::testbed::{BEFORE_KAFKA, PeopleTestbed, with_testbed};

const WAITS: Duration = Duration::from_secs(2);
const WORDS: &str = "The broker is gone, and its followers are complete.";

/// Lets a leader hang, and returns the trio and its records after the failover.
async fn fail_over(testbed: &PeopleTestbed, model: &Mock) -> (TestTrio, Vec<Value>) {
    let topic = testbed.topic().await;
    let options = options("auto")
        .with_setting("llm.url", &format!("{:?}", model.base_url))
        .with_setting("llm.model", "\"scripted\"")
        .with_setting("llm.failover_waits", &format!("\"{WAITS:?}\""));
    let nodes = TestTrio::open(testbed, options).await;
    nodes.await_ready().await;

    let fault = testbed.freeze_victim();
    let took = testbed.recovered(&topic, fault).await;
    println!("acks=all after {took:?}");
    assert!(took < BEFORE_KAFKA + WAITS, "{took:?}");

    nodes.await_record(1, "an outcome", is_done).await;
    let records = nodes.records(1).await;
    (nodes, records)
}

fn is_intent(entry: &Value) -> bool {
    verdict(entry) == Some("act")
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn review_is_recorded_before_the_plan() {
    with_testbed(async |testbed| {
        let reply = format!(r#"{{"assessment":"{WORDS}","because":["S1"],"verdict":"approve"}}"#);
        let model = Mock::start(move |_: &Value| said(&reply)).await;
        let (nodes, records) = fail_over(testbed, &model).await;

        let review = records
            .iter()
            .position(|entry| kind(entry) == "review")
            .unwrap();
        assert!(review < records.iter().position(is_intent).unwrap());

        let incident = format!("inc-{}", records[review]["record"]["incident"]);
        let why = nodes.run_expecting(1, &["why", &incident], 0).await.stdout;
        println!("{why}");
        assert!(
            why.contains(WORDS) && why.contains("scripted: approves"),
            "{why}"
        );

        let (_, number) = why.split_once("audit show ").unwrap();
        let (number, _) = number.split_once(')').unwrap();
        let prompt = nodes
            .run_expecting(1, &["audit", "show", number], 0)
            .await
            .stdout;
        println!("{prompt}");
        assert!(prompt.contains("the plan chooses"), "{prompt}");
        nodes.run_expecting(1, &["replay", &incident], 0).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs a quiet machine")]
fn dead_model_delays_the_failover_by_no_more_than_the_setting() {
    with_testbed(async |testbed| {
        let model = Mock::start(|_: &Value| Manner::Hangs).await;
        let (_nodes, records) = fail_over(testbed, &model).await;

        let waits = records.iter().find(|entry| {
            entry["record"]["body"]["decided"]["verdict"]["do_nothing"] == "awaits_review"
        });
        let acts = records.iter().find(|entry| is_intent(entry));
        let [from, until] =
            [waits, acts].map(|entry| entry.unwrap()["record"]["at"].as_u64().unwrap());

        let waited = Duration::from_millis(until - from);
        println!("waited {waited:?}");
        assert!((WAITS / 2..=WAITS).contains(&waited), "{waited:?}");
    });
}
