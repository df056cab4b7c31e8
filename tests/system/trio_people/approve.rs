//! Mode `approve`: plans wait for people, who may lack the role, answer late or refuse.

use std::time::Duration;

use serde_json::Value;

use crate::test_trio::{TestTrio, is_done, kind, options};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, VICTIM, until, with_testbed};

/// Waits for a plan that needs approval. Returns the beginning of its digest.
async fn await_pending_approval(nodes: &TestTrio, id: u8) -> String {
    until("a plan that needs approval", PATIENCE, async || {
        let answer = nodes
            .run_command(id, &["plan", "list", "-o", "json"])
            .await
            .json()
            .ok()?;
        let plans = answer["plans"].as_array()?.clone();
        let plan = plans
            .iter()
            .find(|plan| plan["state"].get("pending_approval").is_some())?;
        Some(plan["digest"].as_str()?.get(..12)?.to_owned())
    })
    .await
}

async fn newest(nodes: &TestTrio, id: u8, wanted: &str) -> Option<Value> {
    let records = nodes.records(id).await;
    records
        .into_iter()
        .rev()
        .find(|entry| kind(entry) == wanted)
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn approved_plan_runs_and_rejected_plan_does_not() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let user = nix::unistd::User::from_uid(nix::unistd::Uid::effective())
            .unwrap()
            .unwrap()
            .name;
        let roles = format!("api.roles = {{ {user:?} = \"reader\" }}");
        let nodes = TestTrio::open_with_third(testbed, options("approve"), &roles).await;
        nodes.await_ready().await;
        let fault = testbed.freeze_victim();
        let plan = await_pending_approval(&nodes, 2).await;
        let pending_after = fault.elapsed();
        let role = nodes.run_expecting(3, &["approve", &plan], 1).await;
        assert!(
            role.stdout.contains("needs the role approver"),
            "{}",
            role.stdout
        );

        // A later decision can replace the plan, because it has better data. Then approve the new
        // plan.
        let plan = until("the approval of the current plan", PATIENCE, async || {
            let plan = await_pending_approval(&nodes, 2).await;
            let output = nodes.run_command(1, &["approve", &plan]).await;
            assert!(
                output.exit_code == 0 || output.exit_code == 1,
                "{}{}",
                output.stdout,
                output.stderr
            );
            (output.exit_code == 0).then_some(plan)
        })
        .await;

        let took = testbed.recovered(&topic, fault).await;
        println!("approve: pending after {pending_after:?}, acks=all after {took:?}");
        assert!(took < BEFORE_KAFKA, "{took:?}");
        let done = nodes.await_record(2, "an outcome", is_done).await;
        assert!(
            done["record"]["body"]["outcome"]["plan"]
                .as_str()
                .is_some_and(|digest| digest.starts_with(&plan))
        );

        let approved = newest(&nodes, 2, "approved").await.unwrap();
        assert_eq!(approved["record"]["body"]["approved"]["by"], user.as_str());
        nodes.run_expecting(1, &["approve", &plan], 1).await;

        testbed.heal().await;
        let failback = await_pending_approval(&nodes, 2).await;
        let shown = nodes
            .run_expecting(3, &["plan", "show", &failback], 0)
            .await;
        assert!(
            shown.stdout.contains(&format!("b{}", VICTIM.0)),
            "{}",
            shown.stdout
        );

        nodes
            .run_expecting(3, &["plan", "show", &failback, "-o", "json"], 0)
            .await
            .json()
            .unwrap();
        nodes.run_expecting(3, &["plan", "list"], 0).await;
        nodes
            .run_expecting(3, &["reject", &failback, "--reason", "after lunch"], 1)
            .await;

        // Newer data can replace the plan at any time.
        let failback = until("the rejection of the current plan", PATIENCE, async || {
            let plan = await_pending_approval(&nodes, 2).await;
            let output = nodes
                .run_command(2, &["reject", &plan, "--reason", "after lunch"])
                .await;
            (output.exit_code == 0).then_some(plan)
        })
        .await;

        let rejected = newest(&nodes, 2, "rejected").await.unwrap();
        assert_eq!(
            rejected["record"]["body"]["rejected"]["reason"],
            "after lunch"
        );
        nodes.run_expecting(1, &["approve", &failback], 1).await;
        let topic = testbed.cluster.topic(&topic.name).await.unwrap();
        assert!(
            topic
                .partitions
                .iter()
                .all(|partition| partition.leader != Some(VICTIM.0)),
            "{topic:?}"
        );
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn expired_and_superseded_plans_do_not_run() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        // The first plan expires before Kafka fences the broker, which takes 7 to 9 s. The second
        // plan is pending at that time.
        let nodes = TestTrio::open(
            testbed,
            options("approve").with_setting("act.approval_expires", "\"5s\""),
        )
        .await;
        let (leader, follower) = nodes.await_ready().await;
        let fault = testbed.kill_victim();
        await_pending_approval(&nodes, follower).await;
        let pending_after = fault.elapsed();
        let reason = |entry: &Value| entry["record"]["body"]["withdrawn"]["why"].clone();
        nodes
            .await_record(leader, "an expired plan", |entry| {
                reason(entry) == "expired"
            })
            .await;

        let expired_after = fault.elapsed();
        println!("pending after {pending_after:?}, expired after {expired_after:?}");
        assert!(
            expired_after >= Duration::from_secs(5),
            "the plan has expired too early"
        );
        println!(
            "without Tanist: acks=all after {:?}",
            testbed.recovered(&topic, fault).await
        );

        // Until Tanist sees that Kafka has elected, it offers the plan again, and an approval would
        // be valid.
        let superseded = |entry: &Value| reason(entry).get("superseded").is_some();
        let withdrawn = nodes
            .await_record(leader, "a superseded plan", superseded)
            .await;
        let digest = withdrawn["record"]["body"]["withdrawn"]["plan"]
            .as_str()
            .unwrap();
        let answer = nodes.run_expecting(follower, &["approve", digest], 1).await;
        println!("superseded plan: {}", answer.stdout);
        assert_eq!(nodes.intents(leader).await, 0);
    });
}
