//! Nodes lose their data directories. After each kind of recovery, a real failover must work.

use std::fs;

use nix::sys::signal::Signal;
use tanist_lab::trio::NODE_IDS;

use crate::test_trio::{TestTrio, is_done, options};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, until, with_testbed};

const REASON: &str = "something to remember";

/// Pauses a trio and runs `recover`. Then checks the records of node 3, and a failover that needs
/// its vote.
fn check(recover: impl AsyncFnOnce(&TestTrio)) {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, _) = nodes.await_ready().await;
        nodes
            .run_expecting(leader, &["pause", "--reason", REASON], 0)
            .await;
        nodes.await_same_head(1, leader).await;

        recover(&nodes).await;
        for id in NODE_IDS.into_iter().rev() {
            await_problems(&nodes, id, "[]").await;
        }
        nodes.await_same_head(3, 1).await;
        nodes
            .await_record(3, "the old pause", |entry| {
                entry["record"]["body"]["paused"]["reason"] == REASON
            })
            .await;
        until("a second record that n3 has joined", PATIENCE, async || {
            let mut records = nodes.records(3).await;
            records.retain(|entry| entry["record"]["body"]["member_joined"]["node"] == 3);
            (records.len() == 2).then_some(())
        })
        .await;
        assert!(!nodes.status(3).await.unwrap()["paused"].is_null());

        nodes.await_ready().await;
        nodes.trio.kill_node(1).unwrap();
        let leader = nodes.another_leads(3, 1).await;
        nodes.run_expecting(3, &["resume"], 0).await;

        let fault = testbed.freeze_victim();
        let took = testbed.recovered(&topic, fault).await;
        assert!(took < BEFORE_KAFKA, "{took:?}");
        nodes.await_record(leader, "an outcome", is_done).await;
    });
}

async fn await_problems(nodes: &TestTrio, id: u8, part: &str) {
    until(
        &format!("the problems {part} on n{id}"),
        PATIENCE,
        async || {
            let problems = nodes.status(id).await?["problems"].to_string();
            problems.contains(part).then_some(())
        },
    )
    .await;
}

fn lose_disk(nodes: &TestTrio, id: u8) {
    nodes.trio.kill_node(id).unwrap();
    fs::remove_dir_all(nodes.trio.data_dir(id).unwrap()).unwrap();
}

/// Starts a node as the Helm chart does.
async fn start(nodes: &TestTrio, id: u8) {
    nodes
        .run_expecting(id, &["node", "init", "--if-needed"], 0)
        .await;
    nodes.trio.start_node(id).unwrap();
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn wiped_node_joins_again_by_itself() {
    check(async |nodes| {
        lose_disk(nodes, 3);
        nodes
            .run_expecting(3, &["node", "init", "--new-trio"], 1)
            .await;
        start(nodes, 3).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn trio_goes_on_from_one_survivor() {
    check(async |nodes| {
        let recover = ["node", "recover", "--old-nodes-stopped"];
        nodes.trio.kill_node(1).unwrap();
        nodes.run_expecting(1, &recover, 1).await;

        for id in [2, 3] {
            lose_disk(nodes, id);
            start(nodes, id).await;
        }
        await_problems(nodes, 3, "have not admitted this node").await;

        nodes.run_expecting(1, &recover, 0).await;
        start(nodes, 1).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn trio_is_restored_from_a_backup() {
    check(async |nodes| {
        let file = nodes.trio.folder().join("backup").display().to_string();
        nodes.run_expecting(1, &["node", "backup", &file], 0).await;
        nodes.run_expecting(1, &["node", "backup", &file], 2).await;
        let restore = ["node", "restore", &file, "--old-nodes-stopped"];
        nodes.run_expecting(1, &restore, 2).await;

        for id in NODE_IDS {
            lose_disk(nodes, id);
        }

        // Unlike a file, a pipe can be read only once.
        let pipe = format!("{file}.pipe");
        let mkfifo = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(mkfifo.unwrap().success());
        let written = pipe.clone();
        std::thread::spawn(move || fs::write(written, fs::read(file)?));

        let restore = ["node", "restore", &pipe, "--old-nodes-stopped"];
        nodes.run_expecting(1, &restore, 0).await;
        for id in NODE_IDS {
            start(nodes, id).await;
        }
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn two_recovered_nodes_page_and_stay_paused() {
    check(async |nodes| {
        let recover = ["node", "recover", "--old-nodes-stopped"];
        lose_disk(nodes, 3);
        nodes.trio.kill_node(1).unwrap();
        nodes.trio.kill_node(2).unwrap();
        nodes.run_expecting(1, &recover, 0).await;
        nodes.run_expecting(2, &recover, 0).await;
        start(nodes, 1).await;
        start(nodes, 2).await;

        for id in [1, 2] {
            until("a paging alert about two trios", PATIENCE, async || {
                let alerts = nodes.status(id).await?["alerts"].to_string();
                alerts.contains("two-trios").then_some(())
            })
            .await;
            let status = nodes.status(id).await.unwrap();
            assert_eq!(status["paused"], "until_second_node");
        }

        lose_disk(nodes, 2);
        start(nodes, 2).await;
        start(nodes, 3).await;
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn leader_hands_over_on_sigterm() {
    with_testbed(async |testbed| {
        let nodes = TestTrio::open(testbed, options("auto")).await;
        let (leader, follower) = nodes.await_ready_without_topic().await;
        nodes.trio.signal(leader, Signal::SIGTERM).unwrap();
        let next = nodes.another_leads(follower, leader).await;

        // An election also gives a new trio leader, but the old one does not live to follow it.
        let transfer = format!("transferring the trio leadership to n{next}");
        until("the old trio leader to follow", PATIENCE, async || {
            let log = fs::read_to_string(nodes.trio.log_file(leader).unwrap()).unwrap();
            let (_, later) = log.split_once(&transfer)?;
            later
                .contains("this node follows the trio leader")
                .then_some(())
        })
        .await;
        nodes
            .run_expecting(follower, &["pause", "--reason", REASON], 0)
            .await;
    });
}
