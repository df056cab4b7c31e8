//! Tanist must report missing Kafka rights before it needs them. The tests use a Kafka cluster with ACLs.

use std::net::SocketAddr;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::protocol::StrBytes;
use tanist::adapters::kafka::wire::{Connection, Endpoint, Endpoints, Operation, Options, Rights, WireError};
use tanist_lab::trio::Trio;
use tanist_lab::{Authorization, Cluster, ClusterOptions, KraftMode, Listener, NodeId};

use crate::acls::create_acls;
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, until, with_testbed};

/// Kafka's numbers for operations on a cluster.
const CREATE: i8 = 5;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
/// Kafka's numbers for permission types.
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// All operations that Tanist checks.
const ALL: [Operation; 3] = [Operation::Alter, Operation::Describe, Operation::ClusterAction];

/// Creates ACLs on the cluster for all users, like `kafka-acls.sh --cluster`.
async fn change_cluster_acls(cluster: &Cluster, permission: i8, operations: &[i8]) {
    let acls = operations.iter().map(|operation| {
        AclCreation::default()
            .with_resource_type(4)
            .with_resource_name(StrBytes::from_static_str("kafka-cluster"))
            .with_resource_pattern_type(3)
            .with_principal(StrBytes::from_static_str("User:ANONYMOUS"))
            .with_host(StrBytes::from_static_str("*"))
            .with_operation(*operation)
            .with_permission_type(permission)
    });
    // Ask the controller itself. A broker without CLUSTER_ACTION cannot forward the request.
    create_acls(cluster.controller_addresses()[0], acls.collect()).await;
}

/// Returns the operations that this Kafka node allows to node 1, or `None` if it refuses to tell.
async fn allowed(addresses: &[SocketAddr], endpoints: Endpoints) -> Option<Vec<Operation>> {
    let peer = Endpoint::new(addresses[0].ip().to_string(), addresses[0].port());
    let connection = Connection::open(&peer, &Options::new(Rights::ReadOnly)).await.unwrap();
    match connection.allowed(endpoints, PATIENCE).await {
        Ok(answer) => Some(ALL.into_iter().filter(|operation| answer.body.may(*operation)).collect()),
        Err(WireError::Denied { .. }) => None,
        Err(error) => panic!("{error}"),
    }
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
        let (brokers, controllers) = (cluster.bootstrap(Listener::Tanist(NodeId(1))), cluster.controller_addresses());
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&cluster, folder.path(), options("auto")).unwrap();
        let nodes = TestTrio::begin(trio, folder).await;
        assert_eq!(allowed(&brokers, Endpoints::Brokers).await, Some(ALL.to_vec()));
        assert_eq!(allowed(&controllers, Endpoints::Controllers).await, Some(ALL.to_vec()));
        // The cluster has no topics yet, so two abilities are unknown, but no right is missing.
        println!("{}", nodes.run_expecting(1, &["doctor"], 0).await.stdout);

        change_cluster_acls(&cluster, ALLOW, &[ALTER, DESCRIBE, CREATE]).await;
        let without_cluster_action = Some(vec![Operation::Alter, Operation::Describe]);
        until("the ACLs to take effect", PATIENCE, async || {
            (allowed(&controllers, Endpoints::Controllers).await == without_cluster_action).then_some(())
        })
        .await;
        // Failovers work without this right.
        let checkup = nodes.run_expecting(1, &["doctor"], 0).await.stdout;
        assert!(
            checkup.contains("Grant ClusterAction on the cluster") && !checkup.contains("Grant Alter"),
            "{checkup}"
        );

        change_cluster_acls(&cluster, DENY, &[ALTER]).await;
        until("the ACLs to take effect", PATIENCE, async || {
            allowed(&controllers, Endpoints::Controllers).await.is_none().then_some(())
        })
        .await;
        assert_eq!(allowed(&brokers, Endpoints::Brokers).await, Some(vec![Operation::Describe]));
        let problem = read_rights_problem(&nodes, "elections").await;
        println!("without ALTER: {problem}");
        let checkup = nodes.run_expecting(1, &["doctor"], 1).await.stdout;
        assert!(checkup.contains("Grant Alter on the cluster"), "{checkup}");
        assert!(problem.contains("ALTER") && problem.contains("act.mode"), "{problem}");
    });
}
