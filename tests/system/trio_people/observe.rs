//! Mode `observe`, the default: Tanist sends nothing to Kafka, and every node answers every
//! command.

use std::path::Path;
use std::process::Command;

use crate::test_trio::{TestTrio, kind, options, verdict};
use crate::testbed::{BEFORE_KAFKA, VICTIM, until, with_testbed};

/// Commands and their exit status. They change nothing, except for `pause`, which the next command
/// ends.
const COMMANDS: &[(&[&str], i32)] = &[
    (&["status"], 0),
    (&["plan", "list"], 0),
    (&["plan", "show", "abcdef012345"], 1),
    (&["approve", "abcdef012345"], 1),
    (&["audit", "list"], 0),
    (&["audit", "show", "1"], 0),
    (&["audit", "show", "999999"], 1),
    (&["audit", "verify"], 0),
    (&["pause", "--reason", "a look at the brokers"], 0),
    (&["resume"], 0),
    (&["undo", "inc-1"], 1),
];

async fn commands_are_answered(nodes: &TestTrio, id: u8) {
    for (command, status) in COMMANDS {
        let table = nodes.run_expecting(id, command, *status).await;
        assert!(
            !table.stdout.trim().is_empty(),
            "n{id} {command:?} has no output"
        );
        let json = [*command, &["-o", "json"]].concat();
        let answer = nodes
            .run_expecting(id, &json, *status)
            .await
            .json()
            .unwrap();

        assert_eq!(answer["version"], 1, "n{id} {command:?}");
        let kind = answer["kind"].as_str().unwrap_or_default().to_owned();
        assert!(answer.get(&kind).is_some(), "n{id} {command:?}: {answer}");
    }

    let preview = nodes
        .run_expecting(id, &["change", "create", "payments"], 1)
        .await;
    assert!(
        preview.stdout.starts_with("This is only a preview."),
        "{}",
        preview.stdout
    );
    let file = nodes.trio.config(id).unwrap().display().to_string();
    let checked = nodes
        .run_expecting(id, &["config", "check", &file], 0)
        .await;
    assert!(checked.stdout.contains("good"), "{}", checked.stdout);
    let printed = nodes.run_expecting(id, &["config", "print"], 0).await;
    assert!(
        printed.stdout.contains(&format!("id = {id}\n")),
        "{}",
        printed.stdout
    );
}

/// Runs the second verifier, which shares no code with Tanist. Returns whether the export is valid,
/// and the verifier's output.
fn second_verifier(export: &Path, text: &str) -> (bool, String) {
    std::fs::write(export, text).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../verify_audit.py");
    let result = Command::new("python3")
        .arg(script)
        .arg(export)
        .output()
        .unwrap();
    let output = [result.stdout, result.stderr].concat();
    (
        result.status.success(),
        String::from_utf8_lossy(&output).into_owned(),
    )
}

async fn only_the_original_export_is_valid(nodes: &TestTrio, id: u8) {
    let export = nodes
        .run_expecting(id, &["audit", "export"], 0)
        .await
        .stdout;
    let file = nodes.trio.folder().join("export.ndjson");
    let (valid, output) = second_verifier(&file, &export);
    assert!(valid, "{output}");
    println!("second verifier: {output}");
    let lines: Vec<&str> = export.lines().collect();

    let joined = |lines: &[&str]| {
        lines
            .iter()
            .map(|line| format!("{line}\n"))
            .collect::<String>()
    };
    let changed = export.replacen("would_act", "would_ask", 1);
    assert_ne!(changed, export);
    let dropped = joined(&[&lines[..3], &lines[4..]].concat());
    let mut swapped = lines.clone();
    swapped.swap(2, 3);

    for (change, export) in [
        ("changed", changed),
        ("dropped", dropped),
        ("re-ordered", joined(&swapped)),
    ] {
        let (valid, output) = second_verifier(&file, &export);
        assert!(
            !valid && output.contains("broken: record"),
            "{change}: {output}"
        );
        println!("{change}: {output}");
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn observe_mode_answers_all_commands_and_sends_nothing() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("observe")).await;
        let (leader, follower) = nodes.await_ready().await;
        for id in [leader, follower] {
            commands_are_answered(&nodes, id).await;
        }

        let before = testbed.cluster.topic(&topic.name).await.unwrap();
        let fault = testbed.kill_victim();
        let took = testbed.recovered(&topic, fault).await;
        println!("observe: acks=all after {took:?}");
        assert!(
            took >= BEFORE_KAFKA,
            "leadership moved before Kafka could fence the broker: {took:?}"
        );
        let after = testbed.cluster.topic(&topic.name).await.unwrap();

        for (old, new) in before.partitions.iter().zip(&after.partitions) {
            assert_eq!(old.replicas, new.replicas, "partition {}", new.index);
            assert_eq!(
                old.leader_epoch.map(|epoch| epoch + 1),
                new.leader_epoch,
                "partition {} must move once",
                new.index
            );
        }

        for id in [leader, follower] {
            let records = nodes.records(id).await;
            assert!(
                records
                    .iter()
                    .any(|entry| verdict(entry) == Some("would_act")),
                "n{id}: {records:#?}"
            );
            let actions = records
                .iter()
                .filter(|entry| verdict(entry) == Some("act") || kind(entry) == "outcome");
            assert_eq!(actions.count(), 0, "n{id}");
            let why = nodes
                .run_expecting(id, &["why", &format!("b{}", VICTIM.0)], 0)
                .await;

            assert!(
                why.stdout
                    .contains("only observed; mode auto would have needed"),
                "n{id}: {}",
                why.stdout
            );
            let listed = nodes.run_expecting(id, &["audit", "list"], 0).await;
            assert!(
                listed.stdout.contains("would start"),
                "n{id}: {}",
                listed.stdout
            );

            let answer = nodes
                .run_expecting(id, &["why", &format!("{}-0", topic.name), "-o", "json"], 0)
                .await
                .json()
                .unwrap();
            assert_eq!(answer["explained"]["found"], "yes", "{answer}");
            until("a valid audit log", crate::testbed::PATIENCE, async || {
                (nodes.run_command(id, &["audit", "verify"]).await.exit_code == 0).then_some(())
            })
            .await;
        }

        only_the_original_export_is_valid(&nodes, follower).await;
    });
}
