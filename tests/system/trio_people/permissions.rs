//! Tanist must report missing Kafka permissions before it needs them. The tests use a Kafka cluster
//! with ACLs.

use std::net::SocketAddr;

use serde_json::json;
use tanist_kafka_client::wire::{AccessMode, Connection, Endpoint, Operation, Options};
use tanist_lab::trio::Trio;
use tanist_lab::{
    Authorization, BrokerId, Cluster, ClusterOptions, KraftMode, Listener, NodeId, TopicPlan,
};

use crate::acls::{allow, create_acls};
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

/// Kafka's number for the resource type of topics.
const TOPIC: i8 = 2;
/// Kafka's numbers for operations.
const EVERYTHING: i8 = 2;
const CREATE: i8 = 5;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
/// Kafka's numbers for permission types.
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The operations that failovers need.
const ALL: [Operation; 2] = [Operation::Alter, Operation::Describe];

/// Creates ACLs on the cluster for all users, like `kafka-acls.sh --cluster`.
async fn change_cluster_acls(cluster: &Cluster, permission: i8, operations: &[i8]) {
    let acls = operations.iter().map(|operation| {
        allow("User:ANONYMOUS", 4, "kafka-cluster", *operation).with_permission_type(permission)
    });
    // Ask the controller itself. A broker without CLUSTER_ACTION cannot forward the request.
    create_acls(cluster.controller_addresses()[0], acls.collect()).await;
}

/// Returns the operations that this broker allows to node 1.
async fn allowed(broker: SocketAddr) -> Vec<Operation> {
    let peer = Endpoint::new(broker.ip().to_string(), broker.port());
    let connection = Connection::open(&peer, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap();
    let allowed = connection.allowed(PATIENCE).await.unwrap().body;
    ALL.into_iter()
        .filter(|operation| allowed.may(*operation))
        .collect()
}

/// Restarts node 1 and waits until a problem in its status contains `part`. Returns all problems.
async fn read_permissions_problem(nodes: &TestTrio, part: &str) -> String {
    nodes.trio.kill_node(1).unwrap();
    nodes.trio.start_node(1).unwrap();
    until(part, PATIENCE, async || {
        let problems = nodes.status(1).await?["problems"].to_string();
        problems.contains(part).then_some(problems)
    })
    .await
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn missing_permissions_are_reported_before_they_are_needed() {
    with_testbed(async |_testbed| {
        let with_acls = ClusterOptions {
            brokers: 1,
            kraft_mode: KraftMode::Combined,
            authorization: Authorization::Acls,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(with_acls).await.unwrap();
        let broker = cluster.bootstrap(Listener::Tanist(NodeId(1)))[0];
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&cluster, folder.path(), options("auto")).unwrap();
        let nodes = TestTrio::begin(trio, folder).await;
        assert_eq!(allowed(broker).await, ALL);

        // The cluster has no topics yet, so two abilities are unknown, but no permission is
        // missing.
        println!("{}", nodes.run_expecting(1, &["doctor"], 0).await.stdout);

        change_cluster_acls(&cluster, ALLOW, &[ALTER, DESCRIBE, CREATE]).await;
        change_cluster_acls(&cluster, DENY, &[ALTER]).await;
        until("the ACLs to take effect", PATIENCE, async || {
            (allowed(broker).await == [Operation::Describe]).then_some(())
        })
        .await;
        let problem = read_permissions_problem(&nodes, "elections").await;
        println!("without ALTER: {problem}");
        let checkup = nodes.run_expecting(1, &["doctor"], 1).await.stdout;
        assert!(checkup.contains("Grant Alter on the cluster"), "{checkup}");
        assert!(
            problem.contains("ALTER") && problem.contains("act.mode"),
            "{problem}"
        );
    });
}

/// Gives a user all permissions on the topic "payroll". The first ACL of a topic locks out all
/// others.
async fn allow_payroll_to(cluster: &Cluster, user: &'static str) {
    let acl = allow(user, TOPIC, "payroll", EVERYTHING);
    create_acls(cluster.bootstrap(Listener::Clients)[0], vec![acl]).await;
}

/// Returns a topic with two partitions on these brokers.
fn topic_on(name: &str, brokers: &[i32]) -> TopicPlan {
    TopicPlan {
        name: name.to_owned(),
        replicas: vec![brokers.iter().copied().map(BrokerId).collect(); 2],
        settings: vec![("min.insync.replicas".to_owned(), "1".to_owned())],
    }
}

/// Runs a command until its output has all these parts. Returns its exit code.
async fn await_output(nodes: &TestTrio, id: u8, command: &str, parts: &[&str]) -> i32 {
    let words: Vec<&str> = command.split(' ').collect();
    let awaited = format!("`{command}` to say {parts:?}");
    let output = until(&awaited, 2 * PATIENCE, async || {
        let output = nodes.run_command(id, &words).await;
        let printed = format!("{} {}", output.stdout, output.stderr);
        let unwrapped = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        let has_all = parts.iter().all(|part| unwrapped.contains(part));
        has_all.then_some(output)
    })
    .await;

    println!("$ tanist {command}\n{}{}", output.stdout, output.stderr);
    output.exit_code
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn topic_that_an_acl_hides_is_said_to_be_unknown() {
    const HIDDEN: &str = "Tanist cannot see 2 partitions of payroll on b3, because its Kafka user \
                          lacks Describe on that topic";

    with_testbed(async |_testbed| {
        let with_acls = ClusterOptions {
            authorization: Authorization::Acls,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(with_acls).await.unwrap();
        for plan in [topic_on("orders", &[1, 3]), topic_on("payroll", &[3])] {
            cluster.create_topic(&plan).await.unwrap();
        }
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&cluster, folder.path(), options("auto")).unwrap();
        let nodes = TestTrio::begin(trio, folder).await;
        let (leader, _) = nodes.await_ready().await;

        // Topics come and go across a reading of the log directories, and must not count as hidden.
        allow_payroll_to(&cluster, "User:payroll").await;
        let mut jobs = 0..;
        let hidden = until("a hidden topic", 2 * PATIENCE, async || {
            let job = topic_on(&format!("job-{}", jobs.next()?), &[3, 2]);
            cluster.create_topic(&job).await.unwrap();
            cluster.delete_topic(&job.name).await.unwrap();
            nodes
                .status(leader)
                .await?
                .get("hidden_partitions")
                .cloned()
        })
        .await;
        assert_eq!(hidden, json!({"topics": {"payroll": 2}, "brokers": [3]}));

        let says =
            async |command, parts: &[&str]| await_output(&nodes, leader, command, parts).await;
        says("status", &["ticket since", HIDDEN]).await;
        assert_eq!(says("doctor", &[HIDDEN]).await, 1);
        for command in ["risks", "whatif", "whatif b3", "restart-check b3"] {
            assert_eq!(says(command, &["not known", HIDDEN]).await, 1, "{command}");
        }
        says("whatif", &["b3 0 or more"]).await;
        assert_eq!(says("restart-check b1", &["yes"]).await, 0);

        // The drain moves what Tanist can see, but does not call the broker empty.
        let drain = nodes
            .run_command(leader, &["change", "drain", "b3", "-o", "json"])
            .await;
        let change = format!("chg-{}", drain.json().unwrap()["change"]["summary"]["id"]);
        nodes.run_expecting(leader, &["approve", &change], 0).await;
        let show = format!("change show {change}");
        await_output(&nodes, leader, &show, &["has stopped", HIDDEN]).await;
        let orders = cluster.topic("orders").await.unwrap();
        assert!(
            orders
                .partitions
                .iter()
                .all(|partition| !partition.replicas.contains(&3))
        );
        says("change drain b3", &["not empty", HIDDEN]).await;

        allow_payroll_to(&cluster, "User:ANONYMOUS").await;
        says("restart-check b3", &["payroll-0"]).await;
        until("the ticket to end", 3 * PATIENCE, async || {
            let status = nodes.status(leader).await?.to_string();
            (!status.contains("hidden")).then_some(())
        })
        .await;
    });
}
