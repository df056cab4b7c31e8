//! House rules on a real cluster, with a scripted language model.

use serde_json::{Value, json};
use tanist_lab::trio::CommandOutput;

use crate::changes::await_end;
use crate::mock::{Manner, Mock, said, status};
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

const RULE: &str = "No topic may accept records above 1 MB.";
const HELD_BY_GUARD: &str = ", waits: ";

/// Objects to large records if it has been told the rule, and fails for gzip.
fn model(request: &Value) -> Manner {
    let asked = request["messages"][1]["content"]
        .as_str()
        .unwrap_or_default();
    if asked.contains("gzip") {
        return status("500 Internal Server Error", "");
    }

    let reply = match asked.contains(RULE) && asked.contains("max.message.bytes") {
        true => {
            json!({
                "assessment": "2 MB is above 1 MB.",
                "because": [],
                "breaks": ["R1"],
                "verdict": "veto",
            })
        }
        false => json!({"because": ["S1"], "breaks": [], "verdict": "approve"}),
    };
    said(&reply.to_string())
}

/// Runs a command that must end with this status and print these parts. Returns the change that it
/// names.
async fn run(
    nodes: &TestTrio,
    node: u8,
    command: &[&str],
    exit_code: i32,
    parts: &[&str],
) -> String {
    let mut output = nodes.run_command(node, command).await;
    let requests_change = matches!(command, ["change" | "ask", ..]);
    if requests_change && in_one_line(&output.stdout).contains(HELD_BY_GUARD) {
        output = await_review(nodes, node, &named_change(&output.stdout)).await;
    }

    let printed = output.stdout;
    println!("$ tanist {}\n{printed}{}", command.join(" "), output.stderr);
    assert_eq!(output.exit_code, exit_code, "{command:?}");
    let words = in_one_line(&printed);
    assert!(
        parts.iter().all(|part| words.contains(part)),
        "{parts:?} are not all in {printed}"
    );
    named_change(&printed)
}

/// Shows a change as soon as the model has been asked about it. If a broker's metadata comes late,
/// the guard holds a new change for a moment, and the request then answers without the review.
async fn await_review(nodes: &TestTrio, node: u8, change: &str) -> CommandOutput {
    until("the review of a held change", PATIENCE, async || {
        let shown = nodes.run_command(node, &["change", "show", change]).await;
        let words = in_one_line(&shown.stdout);
        let is_reviewed = words.contains("requested by")
            && !words.contains(HELD_BY_GUARD)
            && !words.contains("waits until the language model");
        is_reviewed.then_some(shown)
    })
    .await
}

fn in_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn named_change(printed: &str) -> String {
    printed
        .split([' ', ',', '\n'])
        .find(|word| word.starts_with("chg-"))
        .unwrap_or_default()
        .to_owned()
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn change_that_breaks_a_rule_waits_for_a_person() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await.name;
        let model = Mock::start(model).await;
        let options = options("auto").with_setting("llm.url", &format!("{:?}", model.base_url));
        let nodes =
            TestTrio::open(testbed, options.with_setting("llm.model", "\"scripted\"")).await;
        let (leader, follower) = nodes.await_ready().await;

        let rules = run(
            &nodes,
            leader,
            &["change", "setting", &format!("llm.rules=[{RULE:?}]")],
            4,
            &[],
        )
        .await;
        nodes.run_expecting(leader, &["approve", &rules], 0).await;

        let large = [
            "change",
            "config",
            &topic,
            "max.message.bytes=2MB",
            "--reason",
            "for the new PDF export",
        ];
        let preview = [&large[..], &["--dry-run"]].concat();

        until(
            "another node to know the rule and the topic",
            PATIENCE,
            async || {
                nodes
                    .run_command(follower, &preview)
                    .await
                    .stdout
                    .contains("Language model")
                    .then_some(())
            },
        )
        .await;

        let objection = [RULE, "2 MB is above 1 MB.", "for the new PDF export"];
        run(
            &nodes,
            follower,
            &preview,
            0,
            &[&objection[..], &["would wait for a person"]].concat(),
        )
        .await;

        let held = run(&nodes, follower, &large, 4, &objection).await;
        nodes.run_expecting(leader, &["approve", &held], 0).await;
        await_end(&nodes, leader, &held).await;
        let story = [
            "had to wait for a person",
            "against the language model's objection",
            "done",
        ];
        run(
            &nodes,
            leader,
            &["why", &held],
            0,
            &[&objection[..], &story].concat(),
        )
        .await;

        let sentence = format!("set compression.type of {topic} to uncompressed");
        let fine = run(
            &nodes,
            leader,
            &["ask", &sentence],
            0,
            &["no broken house rule", &format!("Reason: {sentence:?}")],
        )
        .await;

        await_end(&nodes, leader, &fine).await;
        let gzip = ["change", "config", &topic, "compression.type=gzip"];
        run(
            &nodes,
            leader,
            &gzip,
            4,
            &["the house rules could not be checked", "HTTP 500"],
        )
        .await;

        run(
            &nodes,
            leader,
            &["whatif", "b1", "--review"],
            0,
            &["no broken house rule"],
        )
        .await;
        run(
            &nodes,
            leader,
            &["doctor"],
            1,
            &["scripted is not good enough", "Do not set llm.rules"],
        )
        .await;
    });
}
