//! Tanist must report missing Kafka rights before it needs them. The tests use a Kafka cluster with
//! ACLs.

use std::net::SocketAddr;

use tanist::adapters::kafka::wire::{Connection, Endpoint, Operation, Options, Rights};
use tanist_lab::trio::Trio;
use tanist_lab::{Authorization, Cluster, ClusterOptions, KraftMode, Listener, NodeId};

use crate::acls::{allow, create_acls};
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

/// Kafka's numbers for operations on a cluster.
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
    let connection = Connection::open(&peer, &Options::new(Rights::ReadOnly))
        .await
        .unwrap();
    let allowed = connection.allowed(PATIENCE).await.unwrap().body;
    ALL.into_iter()
        .filter(|operation| allowed.may(*operation))
        .collect()
}

/// Restarts node 1 and waits until a problem in its status contains `part`. Returns all problems.
async fn read_rights_problem(nodes: &TestTrio, part: &str) -> String {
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
fn missing_rights_are_reported_before_they_are_needed() {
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

        // The cluster has no topics yet, so two abilities are unknown, but no right is missing.
        println!("{}", nodes.run_expecting(1, &["doctor"], 0).await.stdout);

        change_cluster_acls(&cluster, ALLOW, &[ALTER, DESCRIBE, CREATE]).await;
        change_cluster_acls(&cluster, DENY, &[ALTER]).await;
        until("the ACLs to take effect", PATIENCE, async || {
            (allowed(broker).await == [Operation::Describe]).then_some(())
        })
        .await;
        let problem = read_rights_problem(&nodes, "elections").await;
        println!("without ALTER: {problem}");
        let checkup = nodes.run_expecting(1, &["doctor"], 1).await.stdout;
        assert!(checkup.contains("Grant Alter on the cluster"), "{checkup}");
        assert!(
            problem.contains("ALTER") && problem.contains("act.mode"),
            "{problem}"
        );
    });
}
