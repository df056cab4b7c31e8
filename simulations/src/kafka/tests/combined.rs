//! Tests combined nodes: a fault of the process or disk affects both roles, and a fault of one
//! listener affects only one.
#![cfg(test)]

use std::time::Duration;

use kafka_protocol::ResponseError;

use super::lab::{Lab, secs, usual};
use crate::kafka::fault::Listener;
use crate::kafka::protocol::{
    Acks, Client, ClientEvent, ClusterRequest, Endpoint, Quorum, Response,
};
use crate::kafka::spec::{ClusterSpec, Version, isolated_controllers};
use crate::kafka::timing;
use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};
use tanist_model::kafka::metadata::BrokerState;

/// Creates three combined nodes. Broker 1 leads all partitions, and its controller is the active
/// one.
fn lab() -> Lab {
    let lab = Lab::new(&usual(Version::V4_3, 6).with_combined_nodes(), 3);
    assert_eq!(active(&lab), Some(ControllerId(1)));
    lab
}

fn active(lab: &Lab) -> Option<ControllerId> {
    lab.kafka.truth().active_controller()
}

fn another_is_active(lab: &Lab) -> bool {
    active(lab).is_some_and(|id| id != ControllerId(1))
}

/// Sends `DescribeQuorum` to a controller and returns what arrives within 0.1 s.
fn describe_quorum(lab: &mut Lab, id: i32) -> Option<ClientEvent> {
    let call = lab.send(
        Client::Node(NodeId(2)),
        Endpoint::Controller(ControllerId(id)),
        ClusterRequest::DescribeQuorum,
    );
    lab.run(secs(0.1));
    lab.events.get(&call).map(|(_, event)| event.clone())
}

fn is_standby(event: Option<ClientEvent>) -> bool {
    matches!(
        event,
        Some(ClientEvent::Responded { response, .. })
            if *response == Response::Error(ResponseError::NotLeaderOrFollower)
    )
}

fn quorum(lab: &mut Lab) -> Quorum {
    let Some(Response::Quorum(quorum)) = lab.admin(ClusterRequest::DescribeQuorum) else {
        panic!("no quorum")
    };
    quorum
}

/// Returns how many metadata records a standby controller lacks.
fn metadata_lag(lab: &mut Lab, id: i32) -> u64 {
    let quorum = quorum(lab);
    quorum.log_end_offset.0 - quorum.voters[&ControllerId(id)].log_end_offset.0
}

fn is_back(lab: &mut Lab) -> bool {
    let partition = lab.partitions()[0];
    let in_sync = lab
        .kafka
        .truth()
        .partition(partition)
        .unwrap()
        .isr
        .contains(&BrokerId(1));
    in_sync && is_standby(describe_quorum(lab, 1))
}

#[test]
fn broker_and_controller_in_one_process_die_together() {
    for fault in ["kill b1", "kill k1", "disk-fail b1"] {
        let mut lab = lab();
        lab.inject(fault);
        assert_eq!(active(&lab), None, "{fault}");
        assert!(!lab.kafka.truth().has_process(BrokerId(1)), "{fault}");
        lab.run(secs(4.0));
        assert!(another_is_active(&lab), "{fault}");
        assert_eq!(
            describe_quorum(&mut lab, 1),
            Some(ClientEvent::Refused),
            "{fault}"
        );

        assert_eq!(
            quorum(&mut lab).voters.get(&ControllerId(1)),
            None,
            "{fault}: it has not fetched since the election"
        );
        lab.heal(fault);
        lab.run(secs(25.0));
        assert!(is_back(&mut lab), "{fault}");
    }
}

#[test]
fn quick_restart_of_the_active_controller_needs_an_election() {
    // Try several seeds, because the seed decides whether the restarted process is back before the
    // controllers elect.
    for seed in 1..=5 {
        let mut lab = Lab::new(&usual(Version::V4_3, 6).with_combined_nodes(), seed);
        let before = quorum(&mut lab).epoch;

        lab.inject("kill b1");
        lab.heal("kill b1");
        lab.run(secs(4.0));

        assert_ne!(quorum(&mut lab).epoch, before, "seed {seed}");
    }
}

#[test]
fn broker_and_controller_in_one_process_stop_together() {
    for fault in ["hang b1", "hang k1"] {
        let mut lab = lab();
        lab.inject(fault);
        assert_eq!(active(&lab), None, "{fault}");
        lab.run(secs(4.0));
        assert!(another_is_active(&lab), "{fault}");
        assert_eq!(
            describe_quorum(&mut lab, 1),
            None,
            "the kernel accepts the connection, but the process does not respond"
        );

        lab.heal(fault);
        lab.run(secs(1.0));
        assert!(is_back(&mut lab), "{fault}");
    }
}

#[test]
fn controlled_shutdown_ends_broker_before_controller() {
    let mut lab = lab();
    lab.inject("terminate b1");
    lab.run(secs(0.3));
    assert_eq!(
        active(&lab),
        Some(ControllerId(1)),
        "the controller first lets its own broker exit"
    );
    assert!(!lab.kafka.truth().leads(BrokerId(1)));

    // The broker may exit after its next heartbeat.
    lab.run(secs(2.0) + timing::PROCESS_EXIT.1 + timing::QUORUM_RESIGNATION.1);
    assert!(!lab.kafka.truth().has_process(BrokerId(1)));
    assert!(another_is_active(&lab));
    lab.heal("terminate b1");
    lab.run(secs(20.0));
    assert!(is_back(&mut lab));
}

#[test]
fn frozen_disk_keeps_controller_out_of_quorum() {
    let mut lab = lab();
    lab.inject("disk-freeze b1");
    assert_eq!(active(&lab), None);
    lab.run(secs(4.0));
    assert!(another_is_active(&lab));
    let ping = lab.request(
        Endpoint::Broker(BrokerId(1)),
        ClusterRequest::ApiVersions,
        Duration::from_millis(100),
    );

    assert!(ping.is_some(), "ApiVersions does not need the disk");
    assert_eq!(describe_quorum(&mut lab, 1), None, "its Raft thread hangs");
    assert_eq!(
        quorum(&mut lab).voters.get(&ControllerId(1)),
        None,
        "it has not fetched since the election"
    );
    lab.heal("disk-freeze b1");
    lab.run(secs(1.0));
    assert!(is_standby(describe_quorum(&mut lab, 1)));
    assert!(
        metadata_lag(&mut lab, 1) <= 1,
        "it lags by at most one new record"
    );
}

#[test]
fn broker_with_frozen_disk_misses_election_and_is_fenced() {
    let state = |lab: &Lab| lab.kafka.truth().registrations()[&BrokerId(1)].state;
    let mut lab = lab();
    lab.inject("disk-freeze b1");
    lab.run(secs(8.0));
    assert_eq!(
        state(&lab),
        BrokerState::Active,
        "the new active controller has restarted the session"
    );

    lab.run(secs(7.0));
    assert_eq!(state(&lab), BrokerState::Fenced);
    lab.heal("disk-freeze b1");
    lab.run(secs(1.0));
    assert_eq!(state(&lab), BrokerState::Active);
    lab.inject("disk-freeze b1");
    lab.run(secs(15.0));
    assert_eq!(
        state(&lab),
        BrokerState::Active,
        "the active controller has not changed"
    );
}

#[test]
fn stalled_disk_stops_the_controller_before_client_writes() {
    let mut lab = lab();
    let partition = lab.partitions()[0];
    lab.inject("disk-stall b1");
    lab.run(secs(3.5));
    assert!(another_is_active(&lab));
    assert!(
        lab.kafka
            .truth()
            .accepts_writes(partition, Acks::All, Listener::Clients),
        "the page cache hides it"
    );

    lab.run(secs(3.0));
    assert!(
        !lab.kafka
            .truth()
            .accepts_writes(partition, Acks::Leader, Listener::Clients)
    );
}

#[test]
fn controller_cut_isolates_a_standby_but_not_the_active_one() {
    let mut lab = lab();
    lab.inject("controller-cut b1");
    lab.run(secs(15.0));
    assert_eq!(active(&lab), Some(ControllerId(1)));
    assert_eq!(
        lab.kafka.truth().registrations()[&BrokerId(1)].state,
        BrokerState::Active
    );
    lab.heal("controller-cut b1");
    lab.inject("controller-cut b2");
    lab.run(secs(3.0));
    assert_eq!(active(&lab), Some(ControllerId(1)));
    assert!(metadata_lag(&mut lab, 2) >= 4);
    lab.inject("kill b3");
    assert_eq!(
        active(&lab),
        None,
        "only one of three controllers has read the log"
    );

    lab.heal("controller-cut b2");
    lab.run(secs(1.0));
    assert_eq!(active(&lab), Some(ControllerId(1)));
}

#[test]
fn combined_node_is_voter_and_not_observer() {
    let spec = ClusterSpec::usual(Version::V4_3, 4)
        .with_topic("orders", 6, 3)
        .with_combined_nodes();
    let mut lab = Lab::new(&spec, 1);
    let quorum = quorum(&mut lab);
    assert_eq!(quorum.leader, ControllerId(1));
    assert!(
        quorum.observers.keys().eq(&[BrokerId(4)]),
        "{:?}",
        quorum.observers
    );

    assert!(
        quorum.voters.keys().eq(&[2, 3].map(ControllerId)),
        "{:?}",
        quorum.voters
    );
}

#[test]
fn each_role_has_its_own_listener() {
    let mut lab = lab();
    let ping = |lab: &mut Lab| {
        let call = lab.send(
            Client::Node(NodeId(2)),
            Endpoint::Broker(BrokerId(1)),
            ClusterRequest::ApiVersions,
        );
        lab.run(secs(0.1));
        lab.events[&call].1.clone()
    };

    lab.inject("client-cut b1");
    assert_eq!(ping(&mut lab), ClientEvent::Refused);
    assert!(matches!(
        describe_quorum(&mut lab, 1),
        Some(ClientEvent::Responded { .. })
    ));
    lab.heal("client-cut b1");
    assert!(matches!(ping(&mut lab), ClientEvent::Responded { .. }));
}

#[test]
fn controller_ids_do_not_collide_with_broker_ids() {
    assert_eq!(isolated_controllers(3), [101, 102, 103].map(ControllerId));
    assert_eq!(isolated_controllers(100), [101, 102, 103].map(ControllerId));
    assert_eq!(isolated_controllers(200), [201, 202, 203].map(ControllerId));
}
