//! The usual jobs of an SRE, each asked in plain English and through the tools of an assistant.

use serde_json::{Value, json};
use tanist_lab::client::Probe;
use tanist_lab::{Acks, Listener};

use crate::assistant::use_tools;
use crate::groups::{commit_as, groups};
use crate::missing::missing;
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, PeopleTestbed, followers_cut_off, until, with_testbed};

/// A question, the tool that answers the same, and what both answers contain.
type Job<'a> = (String, (&'a str, Value), &'a [&'a str]);

async fn do_jobs(nodes: &TestTrio, id: u8, jobs: &[Job<'_>]) {
    let mut mistakes = Vec::new();
    let mut check = |asked: &str, answer: &str, words: &[&str]| {
        println!("$ {asked}\n{answer}");
        let answer = Vec::from_iter(answer.split_whitespace()).join(" ");
        let missing = words.iter().filter(|word| !answer.contains(**word));
        mistakes
            .extend(missing.map(|word| format!("{word:?} is missing in the answer to {asked}")));
    };
    for (question, _, words) in jobs {
        let answer = nodes.run_command(id, &["ask", question]).await;
        check(question, &(answer.stdout + &answer.stderr), words);
    }

    let config = nodes.trio.config(id).unwrap().display().to_string();
    let calls = json!(
        jobs.iter()
            .map(|(_, (tool, arguments), _)| json!([tool, arguments]))
            .collect::<Vec<_>>()
    );
    match use_tools(
        &[
            env!("CARGO_BIN_EXE_tanist-under-test"),
            "mcp",
            "--config",
            &config,
        ],
        &calls,
    )
    .await
    {
        Ok(used) => {
            for ((_, call, words), answer) in jobs.iter().zip(used["answers"].as_array().unwrap()) {
                check(
                    &format!("{call:?}"),
                    answer["text"].as_str().unwrap(),
                    words,
                );
            }
        }
        Err(reason) => missing(&reason),
    }

    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
}

/// On a healthy cluster.
async fn ask_while_healthy(nodes: &TestTrio, follower: u8, name: &str) {
    let ask = |question: &str| question.replace("TOPIC", name);
    do_jobs(
        nodes,
        follower,
        &[
            (
                ask("is everything all right?"),
                ("status", json!({})),
                &["clients can use all partitions"],
            ),
            (
                ask("may I restart b2?"),
                ("restart_check", json!({ "broker": "2" })),
                &["yes, b2 may be restarted now"],
            ),
            (
                ask("why does b1 lead so much?"),
                ("why", json!({ "question": "b1" })),
                &["b1 leads "],
            ),
            (
                ask("what if b3 fails?"),
                ("whatif", json!({ "failed": "b3" })),
                &["no topic stops"],
            ),
            (
                ask("which settings are dangerous?"),
                ("advise", json!({})),
                &["would help most"],
            ),
            (
                ask("how full are the disks?"),
                ("capacity", json!({})),
                &[name, "present traffic"],
            ),
            (
                ask("when are the disks full with 3 times the traffic?"),
                ("capacity", json!({ "times": "3" })),
                &["3 times the present traffic"],
            ),
            (
                ask("who led TOPIC-77 5 minutes ago?"),
                ("why", json!({ "question": ask("TOPIC-77") })),
                &["3 partitions"],
            ),
        ],
    )
    .await;

    // The chat's request is carried out, so the assistant asks for another value.
    let weeks = ask("config TOPIC retention.ms=21d");
    do_jobs(
        nodes,
        follower,
        &[
            (
                ask("keep TOPIC for two weeks without filling a disk"),
                ("suggest_change", json!({ "change": weeks })),
                &["grows from", "arrive"],
            ),
            (
                ask("take b3 out of service"),
                ("suggest_change", json!({ "change": "drain b3" })),
                &["Add brokers"],
            ),
            (
                ask("is peeple-1 healthy?"),
                ("partitions", json!({ "topic": "peeple-1" })),
                &[name],
            ),
        ],
    )
    .await;

    for (question, word) in [
        (
            "protect TOPIC against the loss of a zone",
            "With three replicas",
        ),
        (
            "three times the traffic on Monday",
            "tanist capacity --times 3",
        ),
        ("delete topic TOPIC", "kafka-topics.sh"),
    ] {
        let answer = nodes
            .run_command(follower, &["ask", &ask(question)])
            .await
            .stdout;
        println!("{question}\n{answer}");
        assert!(answer.contains(word), "{question}: {answer}");
    }
}

/// While no follower can fetch from b1, which leads all partitions of the topic.
async fn ask_while_followers_are_cut_off(
    testbed: &PeopleTestbed,
    nodes: &TestTrio,
    follower: u8,
    name: &str,
) {
    let ask = |question: &str| question.replace("TOPIC", name);
    // Otherwise, Tanist ends the outage after 15 s, perhaps before the last question.
    nodes
        .run_expecting(follower, &["pause", "--reason", "questions"], 0)
        .await;

    let at = testbed.cluster.inject(&followers_cut_off()).unwrap();
    // The last record of the load may have reached one follower, which would then not be behind.
    let probe = Probe::new(testbed.cluster.bootstrap(Listener::Clients), name, 3);
    assert!(
        probe
            .first_success(Acks::Leader, at, PATIENCE)
            .await
            .worst()
            .is_some(),
        "b1 must accept records"
    );

    // Each node reads the log end offsets at its own time. The impact in `status` comes from the
    // trio leader's readings, and `whatif` uses those of the node that is asked. The first reading
    // can also come before these records, and then shows only one of the followers.
    until(
        "the impact and its cause on both nodes",
        PATIENCE,
        async || {
            let status = nodes.run_command(follower, &["status"]).await.stdout;
            let status = Vec::from_iter(status.split_whitespace()).join(" ");
            let forecast = nodes.run_command(follower, &["whatif", "b1"]).await.stdout;

            (status.contains("because b2 and b3 have not caught up with b1")
                && forecast.contains("no writes already"))
            .then_some(())
        },
    )
    .await;

    do_jobs(
        nodes,
        follower,
        &[
            (
                ask("is everything all right?"),
                ("status", json!({})),
                &["NOW: ", name, "not caught up with b1"],
            ),
            (
                ask("may I restart b1?"),
                ("restart_check", json!({ "broker": "b1" })),
                &["yes, b1 may be restarted now"],
            ),
            (
                ask("what if b1 fails?"),
                ("whatif", json!({ "failed": "b1" })),
                &["writes again then"],
            ),
        ],
    )
    .await;

    testbed.cluster.heal(&followers_cut_off()).unwrap();
    until("the end of the impact", PATIENCE, async || {
        let text = nodes.run_command(follower, &["status"]).await.stdout;
        text.contains("clients can use all partitions")
            .then_some(())
    })
    .await;
    nodes.run_expecting(follower, &["resume"], 0).await;
}

/// After b1 was killed.
async fn ask_after_a_crash(testbed: &PeopleTestbed, nodes: &TestTrio, follower: u8, name: &str) {
    let ask = |question: &str| question.replace("TOPIC", name);
    until("the group billing", PATIENCE, async || {
        groups(nodes, follower)
            .await?
            .groups
            .iter()
            .any(|group| group.topics.contains(name))
            .then_some(())
    })
    .await;

    testbed.kill_victim();
    until("the failover and its events", PATIENCE, async || {
        let status = nodes.run_command(follower, &["status"]).await.stdout;
        let events = nodes.run_command(follower, &["events"]).await.stdout;
        (status.contains("other brokers lead") && events.contains("has fenced b1")).then_some(())
    })
    .await;
    let report = nodes
        .run_expecting(follower, &["report", "--since", "10m", "-o", "json"], 0)
        .await
        .json()
        .unwrap();

    let incident = format!("inc-{}", report["incidents"]["incidents"][0]["id"]);
    do_jobs(
        nodes,
        follower,
        &[
            (
                ask("is everything all right?"),
                ("status", json!({})),
                &["b1 has crashed", "2 of 3 brokers reachable"],
            ),
            (
                ask("may I restart b2?"),
                ("restart_check", json!({ "broker": "b2" })),
                &["NO, do not restart b2 now"],
            ),
            (
                ask("why b1?"),
                ("why", json!({ "question": "b1" })),
                &["How long down? ", " took over "],
            ),
            (
                ask("what happened in the last 10 minutes?"),
                ("events", json!({ "since": "10 min ago" })),
                &["has fenced b1"],
            ),
            (
                ask("who reads TOPIC?"),
                ("groups", json!({ "topic": name })),
                &["billing"],
            ),
            (
                format!("why {incident}?"),
                ("why", json!({ "question": incident })),
                &["consumer groups: billing"],
            ),
            (
                ask("who led TOPIC-0 1 second ago?"),
                ("why", json!({ "question": ask("TOPIC-0 1 s ago") })),
                &["was led by"],
            ),
        ],
    )
    .await;
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes a minute")]
fn jobs_of_an_sre_are_answered() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        commit_as("billing", &testbed.cluster, &topic.name).await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (_, follower) = nodes.await_ready().await;
        ask_while_healthy(&nodes, follower, &topic.name).await;
        ask_while_followers_are_cut_off(testbed, &nodes, follower, &topic.name).await;
        ask_after_a_crash(testbed, &nodes, follower, &topic.name).await;
    });
}
