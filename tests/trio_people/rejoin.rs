//! A node that has lost its data directory cannot return under its old ID. With a new ID, it must
//! catch up before it votes.

use std::fs;

use nix::sys::signal::Signal;
use tanist::adapters::clock;
use tanist_lab::trio::NODE_IDS;

use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

/// The new ID of the lost node. No node has used it before.
const NEW: u64 = 4;

/// Replaces the ID of the lost node in the settings of all three nodes.
fn rename(nodes: &TestTrio, lost: u8) {
    for id in NODE_IDS {
        let config = nodes.trio.config(id).unwrap();
        let text = fs::read_to_string(config).unwrap();
        let renamed = text.replace(&format!("id = {lost}"), &format!("id = {NEW}"));
        assert_ne!(renamed, text);
        fs::write(config, renamed).unwrap();
    }
}

/// Creates the certificate for the new ID, as docs/install.md says.
async fn replace_certificate(nodes: &TestTrio, lost: u8) {
    let config = nodes.trio.config(lost).unwrap();
    let folder = config.parent().unwrap().with_file_name("certificates");
    let hosts = ["localhost"; 4].join(",");
    nodes
        .run_expecting(
            lost,
            &[
                "node",
                "certificates",
                "--for",
                &hosts,
                "--folder",
                folder.to_str().unwrap(),
            ],
            0,
        )
        .await;

    let text = fs::read_to_string(config).unwrap();
    fs::write(
        config,
        text.replace(&format!("node-{lost}."), &format!("node-{NEW}.")),
    )
    .unwrap();
}

async fn problems(nodes: &TestTrio, id: u8) -> Option<String> {
    Some(nodes.status(id).await?["problems"].to_string())
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn wiped_node_can_only_return_under_a_new_id() {
    with_testbed(async |testbed| {
        testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, lost) = nodes.await_ready().await;
        let other = NODE_IDS
            .into_iter()
            .find(|id| ![leader, lost].contains(id))
            .unwrap();
        nodes
            .run_expecting(leader, &["pause", "--reason", "something to remember"], 0)
            .await;
        nodes.trio.kill_node(lost).unwrap();
        fs::remove_dir_all(nodes.trio.data_dir(lost).unwrap()).unwrap();

        let refused = nodes.run_expecting(lost, &["run"], 2).await;
        assert!(refused.stderr.contains("node rejoin"), "{}", refused.stderr);
        let refused = nodes.run_expecting(lost, &["node", "init"], 1).await;
        assert!(
            refused.stderr.contains("new id") && refused.stderr.contains("node rejoin"),
            "{}",
            refused.stderr
        );
        assert!(
            !nodes.trio.data_dir(lost).unwrap().exists(),
            "a refused init must not leave a data directory"
        );

        rename(&nodes, lost);
        replace_certificate(&nodes, lost).await;
        let refused = nodes.run_expecting(lost, &["node", "init"], 1).await;
        assert!(refused.stderr.contains("node rejoin"), "{}", refused.stderr);
        let ready = nodes.run_expecting(lost, &["node", "rejoin"], 0).await;
        assert!(ready.stdout.contains("learner"), "{}", ready.stdout);
        nodes.trio.start_node(lost).unwrap();
        let waits = until(
            "the new node to wait for its admission",
            PATIENCE,
            async || {
                problems(&nodes, lost)
                    .await
                    .filter(|text| text.contains("have not admitted this node"))
            },
        )
        .await;

        println!("before its admission: {waits}");
        // Restart one node after the other, as an operator would, so that a majority of the nodes
        // always has the data.
        for id in [other, leader] {
            nodes.trio.kill_node(id).unwrap();
            nodes.trio.start_node(id).unwrap();
        }

        let learns = until("the new node to be a learner", PATIENCE, async || {
            problems(&nodes, other)
                .await
                .filter(|text| text.contains("is a learner"))
        })
        .await;
        println!("then: {learns}");
        until(
            "the new node to replace the lost one as a voter",
            PATIENCE,
            async || {
                let on_old_node = problems(&nodes, other).await?;
                let on_new_node = problems(&nodes, lost).await?;
                ([on_old_node, on_new_node].iter().all(|text| text == "[]")).then_some(())
            },
        )
        .await;

        nodes.await_same_head(lost, other).await;
        let records = nodes.records(lost).await;
        let has_old_record = records
            .iter()
            .any(|entry| entry["record"]["body"]["paused"]["reason"] == "something to remember");
        assert!(has_old_record, "an earlier record is missing: {records:#?}");

        // Without one of the old nodes, the new node's vote is needed for a majority. A leader
        // transfers its leadership when it gets SIGTERM.
        let stopped = clock::now();
        nodes.trio.signal(leader, Signal::SIGTERM).unwrap();
        let led_by = until(
            "both remaining nodes to follow a new leader",
            PATIENCE,
            async || {
                let old = nodes.status(other).await?["leader"].as_u64()?;
                let new = nodes.status(lost).await?["leader"].as_u64()?;
                (old == new && old != u64::from(leader)).then_some(old)
            },
        )
        .await;

        println!(
            "n{leader} stopped: n{led_by} leads, seen after {:?}",
            stopped.elapsed()
        );
        nodes.run_expecting(lost, &["resume"], 0).await;
    });
}
