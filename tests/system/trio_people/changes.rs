//! Requested changes on a real cluster, while clients write and read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;
use tanist_kafka_client::wire::{AccessMode, Configured, Connection, Endpoint, Options};
use tanist_lab::Listener;
use tanist_lab::trio::{CommandOutput, NODE_IDS};
use tanist_platform::clock;

use crate::assistant;
use crate::missing::missing;
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, PeopleTestbed, VICTIM, until, with_testbed};

/// The reassignment takes a few seconds, because the topics are small.
const CHANGED_WITHIN: Duration = Duration::from_secs(60);

/// Brokers show a change within milliseconds after Tanist has confirmed it.
const SHOWN_WITHIN: Duration = Duration::from_secs(5);

/// How people request a change.
#[derive(Debug, Clone, Copy)]
enum Way {
    Command,
    Sentence,
    Assistant,
}

/// What Kafka shows about a topic.
#[derive(Debug, PartialEq)]
struct Shown {
    /// The leader and the replicas of each partition.
    partitions: BTreeMap<i32, (Option<i32>, Vec<i32>)>,
    max_message_bytes: String,
}

/// Returns whether Kafka shows the effect of a change, from what it has shown before and what it
/// shows now.
type Effect = fn(&[Shown], &Shown) -> bool;

/// Each change as a command and as a sentence, where `LAST` is the change before. The topic has
/// three partitions with three replicas, all led by b1.
const CHANGES: [(&str, &str, Effect); 9] = [
    (
        "replicas TOPIC 2",
        "reduce the replicas of TOPIC to 2",
        |_, now| now.has_replicas(2),
    ),
    ("drain b1", "take broker 1 out of service", |_, now| {
        !now.brokers().contains(&VICTIM.0)
    }),
    ("return b1", "bring broker 1 back", is_restored),
    ("replicas TOPIC 3", "TOPIC needs 3 replicas", |_, now| {
        now.has_replicas(3)
    }),
    (
        "balance --leaders",
        "spread the leaders evenly over the brokers",
        |_, now| now.leaders().len() > 1,
    ),
    ("undo LAST", "roll back LAST", is_restored),
    (
        "config TOPIC max.message.bytes=2MB",
        "set max message size of TOPIC to 2 MB",
        |_, now| now.max_message_bytes == "2000000",
    ),
    ("undo LAST", "roll back LAST", is_restored),
    (
        "partitions TOPIC --to 4",
        "scale TOPIC to 4 partitions",
        |_, now| now.partitions.len() == 4,
    ),
];

/// Returns whether everything is as it was before the last change.
fn is_restored(before: &[Shown], now: &Shown) -> bool {
    before.iter().rev().nth(1) == Some(now)
}

impl Shown {
    async fn read(testbed: &PeopleTestbed, topic: &str) -> Self {
        let view = testbed.cluster.topic(topic).await.unwrap();
        let address = testbed
            .cluster
            .broker_address(VICTIM, Listener::Clients)
            .unwrap();
        let endpoint = Endpoint::new(address.ip().to_string(), address.port());
        let broker = Connection::open(&endpoint, &Options::new(AccessMode::ReadOnly))
            .await
            .unwrap();
        let owner = Configured::Topic(topic.to_owned());
        let settings = broker
            .settings(&[owner], &["max.message.bytes"], PATIENCE)
            .await
            .unwrap()
            .body;

        Self {
            partitions: view
                .partitions
                .into_iter()
                .map(|partition| (partition.index, (partition.leader, partition.replicas)))
                .collect(),
            max_message_bytes: settings.found[0].value.clone().unwrap(),
        }
    }

    fn has_replicas(&self, count: usize) -> bool {
        self.partitions
            .values()
            .all(|(_, replicas)| replicas.len() == count)
    }

    fn brokers(&self) -> BTreeSet<i32> {
        self.partitions
            .values()
            .flat_map(|(_, replicas)| replicas.iter().copied())
            .collect()
    }

    fn leaders(&self) -> BTreeSet<i32> {
        self.partitions
            .values()
            .filter_map(|(leader, _)| *leader)
            .collect()
    }
}

/// Requests a change, approves it if it asks for that, and waits until it is done. Returns its ID.
async fn change(nodes: &TestTrio, id: u8, command: &[&str]) -> String {
    let output = nodes
        .run_command(id, &[command, &["-o", "json"]].concat())
        .await;

    // 4: the change waits for approval.
    assert!(
        [0, 4].contains(&output.exit_code),
        "{command:?}: {}{}",
        output.stdout,
        output.stderr
    );
    let answer = output.json().unwrap()["change"].clone();
    let change = format!("chg-{}", answer["summary"]["id"]);

    if answer["summary"]["status"]
        .get("awaiting_approval")
        .is_some()
    {
        nodes.run_expecting(id, &["approve", &change], 0).await;
    }

    await_end(nodes, id, &change).await;
    change
}

/// Requests a change in one of the ways, and waits until it is done. Returns its ID, or why this
/// machine cannot run the client of an AI assistant.
async fn change_by(
    way: Way,
    nodes: &TestTrio,
    id: u8,
    command: &str,
    sentence: &str,
) -> Result<String, String> {
    println!("{way:?}: {command}");
    Ok(match way {
        Way::Command => {
            change(
                nodes,
                id,
                &["change"]
                    .into_iter()
                    .chain(command.split(' '))
                    .collect::<Vec<_>>(),
            )
            .await
        }
        Way::Sentence => change(nodes, id, &["ask", sentence]).await,
        Way::Assistant => {
            let suggested = assistant::suggest(nodes, id, command).await?;
            nodes.run_expecting(id, &["approve", &suggested], 0).await;
            await_end(nodes, id, &suggested).await;
            suggested
        }
    })
}

/// Requests all changes in one of the ways, and checks their effects in Kafka.
async fn make_all_changes(
    way: Way,
    testbed: &PeopleTestbed,
    nodes: &TestTrio,
    id: u8,
) -> Result<(), String> {
    let topic = testbed.topic().await.name;
    let preview = ["change", "replicas", &topic, "2", "--dry-run"];
    until("the trio to know the topic", PATIENCE, async || {
        (nodes.run_command(id, &preview).await.exit_code == 0).then_some(())
    })
    .await;
    let mut before = vec![Shown::read(testbed, &topic).await];
    let mut last = String::new();
    for (command, sentence, has_effect) in CHANGES {
        let [command, sentence] =
            [command, sentence].map(|text| text.replace("TOPIC", &topic).replace("LAST", &last));
        last = change_by(way, nodes, id, &command, &sentence).await?;
        let end = clock::now() + SHOWN_WITHIN;
        let mut now = Shown::read(testbed, &topic).await;
        while !has_effect(&before, &now) {
            assert!(
                clock::now() < end,
                "{way:?}, {command}: Kafka shows {now:#?} after {before:#?}"
            );
            now = Shown::read(testbed, &topic).await;
        }

        before.push(now);
    }

    Ok(())
}

pub(crate) async fn await_end(nodes: &TestTrio, id: u8, change: &str) {
    let awaited = format!("{change} to end");
    let done = until(&awaited, CHANGED_WITHIN, async || {
        let shown = nodes.run_command(id, &["change", "show", change]).await;
        assert!(!shown.stdout.contains("has stopped"), "{}", shown.stdout);
        shown.stdout.contains("is done").then_some(shown)
    });
    println!("{}", done.await.stdout);
}

async fn same_sentence_gives_the_same_plan(nodes: &TestTrio, sentence: &str) {
    let mut plans = BTreeSet::new();
    for node in NODE_IDS.into_iter().cycle().take(20) {
        let answer = nodes
            .run_expecting(node, &["ask", sentence, "-o", "json"], 4)
            .await
            .json()
            .unwrap();
        plans.insert(answer["change"]["plan"].to_string());
    }
    assert_eq!(plans.len(), 1, "{plans:#?}");
}

async fn replicas_and_partitions(testbed: &PeopleTestbed, topic: &str) -> (Vec<usize>, usize) {
    let found = testbed.cluster.topic(topic).await.unwrap();
    let replicas = found
        .partitions
        .iter()
        .map(|partition| partition.replicas.len())
        .collect();
    (replicas, found.partitions.len())
}

async fn settings_change_and_return(nodes: &TestTrio, leader: u8, follower: u8, topic: &str) {
    let request = format!("config {topic} max.message.bytes=2000000");
    let setting = assistant::suggest(nodes, leader, &request)
        .await
        .unwrap_or_else(|reason| missing(&reason));
    assistant::read_over_http(nodes, leader, &setting).await;
    nodes.run_expecting(leader, &["approve", &setting], 0).await;
    await_end(nodes, leader, &setting).await;

    change(nodes, leader, &["change", "undo", &setting]).await;
    let setting = change(
        nodes,
        leader,
        &["change", "config", "--all-brokers", "message.max.bytes=2MB"],
    )
    .await;
    change(nodes, leader, &["change", "undo", &setting]).await;
    change(
        nodes,
        leader,
        &["change", "setting", "act.failback_after=10m"],
    )
    .await;

    until(
        "the new setting on another node",
        CHANGED_WITHIN,
        async || {
            nodes
                .run_command(follower, &["status"])
                .await
                .stdout
                .contains("act.failback_after is 10m")
                .then_some(())
        },
    )
    .await;
}

async fn balance_has_a_measured_effect(nodes: &TestTrio, leader: u8, follower: u8) {
    let balance = change(nodes, leader, &["change", "balance", "--leaders"]).await;
    let effect = until(
        "the effect of the new leaders",
        CHANGED_WITHIN,
        async || {
            let shown = nodes
                .run_command(follower, &["change", "show", &balance, "-o", "json"])
                .await;
            let effect = shown.json().ok()?["change"]["effect"].clone();
            (!effect.is_null()).then_some(effect)
        },
    )
    .await;

    println!("{effect}");
    assert_eq!(
        (&effect["after"]["refusing_writes"], &effect["worse"]),
        (&json!(0), &json!([])),
        "{effect}"
    );
    let before = effect["before"]["leaders_percent"].as_u64().unwrap();
    let after = effect["after"]["leaders_percent"].as_u64().unwrap();
    assert!(after < before, "{effect}");
}

async fn change_survives_the_trio_leader(nodes: &TestTrio, leader: u8, follower: u8, topic: &str) {
    // The node that leads the trio dies as soon as the change is approved. Another node carries
    // it out.
    let output = nodes
        .run_expecting(leader, &["change", "replicas", topic, "2", "-o", "json"], 4)
        .await;

    let id = format!("chg-{}", output.json().unwrap()["change"]["summary"]["id"]);
    nodes.run_expecting(leader, &["approve", &id], 0).await;
    nodes.trio.kill_node(leader).unwrap();
    until(
        "another node to end the change",
        CHANGED_WITHIN,
        async || {
            nodes
                .run_command(follower, &["change", "show", &id])
                .await
                .stdout
                .contains("is done")
                .then_some(())
        },
    )
    .await;
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka and PyPI")]
fn people_change_topics_while_clients_use_them() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await.name;
        let nodes = TestTrio::open(
            testbed,
            options("auto").with_setting("change.measure_after", "\"1s\""),
        )
        .await;
        let (leader, follower) = nodes.await_ready().await;

        let preview = nodes
            .run_expecting(
                follower,
                &["change", "replicas", &topic, "2", "--dry-run"],
                0,
            )
            .await;
        assert!(
            preview.stdout.contains("Nothing was recorded"),
            "{}",
            preview.stdout
        );

        let sentence = format!("set the replicas of {topic} to 2");
        same_sentence_gives_the_same_plan(&nodes, &sentence).await;
        change(&nodes, leader, &["ask", &sentence]).await;
        assert_eq!(
            replicas_and_partitions(testbed, &topic).await,
            (vec![2; 3], 3)
        );
        let advice = nodes.run_expecting(follower, &["advise"], 0).await;
        println!("{}", advice.stdout);
        let doctor = nodes.run_expecting(follower, &["doctor"], 0).await.stdout;
        for (name, _) in tanist_model::kafka::timeouts::BROKER {
            assert!(
                doctor.contains(&format!("{name} is too long on b1")),
                "{doctor}"
            );
        }
        assert!(
            advice.stdout.contains("tanist change "),
            "{}",
            advice.stdout
        );

        change(&nodes, leader, &["change", "replicas", &topic, "3"]).await;
        assert_eq!(
            replicas_and_partitions(testbed, &topic).await,
            (vec![3; 3], 3)
        );

        settings_change_and_return(&nodes, leader, follower, &topic).await;
        balance_has_a_measured_effect(&nodes, leader, follower).await;

        let leaders = testbed.cluster.topic(&topic).await.unwrap().partitions;
        assert!(
            leaders
                .iter()
                .any(|partition| partition.leader != leaders[0].leader),
            "{leaders:?}"
        );
        change(
            &nodes,
            leader,
            &["change", "partitions", &topic, "--to", "4"],
        )
        .await;

        assert_eq!(
            replicas_and_partitions(testbed, &topic).await,
            (vec![3; 4], 4)
        );

        change_survives_the_trio_leader(&nodes, leader, follower, &topic).await;
        assert_eq!(
            replicas_and_partitions(testbed, &topic).await,
            (vec![2; 4], 4)
        );

        let refused: CommandOutput = nodes
            .run_expecting(
                follower,
                &["change", "partitions", &topic, "--to", "2", "--dry-run"],
                1,
            )
            .await;
        assert!(
            refused.stdout.contains("cannot remove any"),
            "{}",
            refused.stdout
        );
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn each_change_works_by_command_sentence_and_assistant() {
    with_testbed(async |testbed| {
        testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, _) = nodes.await_ready().await;

        // While one of the three brokers is drained, Kafka's own topic can have only two replicas
        // too.
        let offsets = ["change", "replicas", "__consumer_offsets", "--internal"];
        change(&nodes, leader, &[&offsets[..], &["2"]].concat()).await;
        for way in [Way::Command, Way::Sentence, Way::Assistant] {
            if let Err(reason) = make_all_changes(way, testbed, &nodes, leader).await {
                missing(&reason);
            }
        }

        change(&nodes, leader, &[&offsets[..], &["3"]].concat()).await;
    });
}

/// Runs a command after which a change waits for an approval, and returns the ID of that change.
async fn waiting_change(nodes: &TestTrio, id: u8, command: &[&str]) -> String {
    let output = nodes
        .run_expecting(id, &[command, &["-o", "json"]].concat(), 4)
        .await;
    format!("chg-{}", output.json().unwrap()["change"]["summary"]["id"])
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn replicas_and_partitions_change_in_both_orders() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await.name;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, _) = nodes.await_ready().await;
        let await_shape = async |replicas: usize, partitions: usize| {
            let wanted = (vec![replicas; partitions], partitions);
            until(
                "the new replicas and partitions",
                CHANGED_WITHIN,
                async || (replicas_and_partitions(testbed, &topic).await == wanted).then_some(()),
            )
            .await;
        };
        change(&nodes, leader, &["change", "replicas", &topic, "2"]).await;

        // The replicas are approved first. Each change needs only its own approval.
        let replicas = waiting_change(&nodes, leader, &["change", "replicas", &topic, "3"]).await;
        let partitions = waiting_change(
            &nodes,
            leader,
            &["change", "partitions", &topic, "--to", "6"],
        )
        .await;
        let shown = nodes
            .run_command(leader, &["change", "show", &partitions])
            .await
            .stdout;
        assert!(
            shown.contains(&format!("same topic: {replicas}")),
            "{shown}"
        );
        nodes
            .run_expecting(leader, &["approve", &replicas], 0)
            .await;
        // The second change is held unless the first one has ended already.
        let approved = nodes.run_command(leader, &["approve", &partitions]).await;
        let is_held = approved
            .stdout
            .contains(&format!("until {replicas} has ended"));
        let expected = if is_held { 4 } else { 0 };
        assert_eq!(approved.exit_code, expected, "{approved:?}");
        await_shape(3, 6).await;

        let why = nodes
            .run_command(leader, &["why", &partitions])
            .await
            .stdout;
        assert!(why.contains("stopped at"), "{why}");
        let old = nodes
            .run_command(leader, &["change", "show", &partitions, "-o", "json"])
            .await;
        let new = format!(
            "chg-{}",
            old.json().unwrap()["change"]["summary"]["replaced_by"]
        );
        await_end(&nodes, leader, &new).await;
        change(&nodes, leader, &["change", "replicas", &topic, "2"]).await;

        // The partitions come first. The plan for the replicas grows, and needs a new approval.
        let replicas = waiting_change(&nodes, leader, &["change", "replicas", &topic, "3"]).await;
        change(
            &nodes,
            leader,
            &["change", "partitions", &topic, "--to", "9"],
        )
        .await;
        let new = waiting_change(&nodes, leader, &["approve", &replicas]).await;
        nodes.run_expecting(leader, &["approve", &new], 0).await;
        await_end(&nodes, leader, &new).await;
        await_shape(3, 9).await;
    });
}
