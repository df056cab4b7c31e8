//! Tests connections, controller failures and constant writes, and that a seed always gives the
//! same run.
#![cfg(test)]

use kafka_protocol::ResponseError;
use std::collections::BTreeSet;

use super::lab::{Lab, secs, usual};
use crate::kafka::fault::Listener;
use crate::kafka::protocol::{
    Acks, Client, ClientEvent, ClusterRequest, ConnectionId, ElectionKind, Endpoint, RecordId,
    Request, Response,
};
use crate::kafka::spec::Version;
use tanist_kafka_operations::{Reassignment, ReplicationFactorChange};
use tanist_model::basics::ids::{BrokerId, ControllerId, NodeId};
use tanist_model::kafka::metadata::BrokerState;

#[test]
fn kill_closes_connections_but_stop_does_not() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 1);
    let connection_id = |connection| ConnectionId {
        client: Client::Node(NodeId(1)),
        endpoint: Endpoint::Broker(BrokerId(1)),
        index: connection,
    };
    let open = lab.kafka.connect(lab.now, connection_id(0));
    lab.run(secs(0.1));
    assert_eq!(lab.events[&open].1, ClientEvent::Opened);
    lab.inject("hang b1");
    lab.run(secs(5.0));
    assert_eq!(lab.events[&open].1, ClientEvent::Opened);
    let second = lab.kafka.connect(lab.now, connection_id(1));
    let asked = lab
        .kafka
        .send_request(lab.now, connection_id(1), ClusterRequest::ApiVersions);
    lab.run(secs(0.1));
    assert_eq!(
        lab.events[&second].1,
        ClientEvent::Opened,
        "the kernel accepts"
    );

    assert!(!lab.events.contains_key(&asked));
    let killed = lab.now;
    lab.inject("kill b1");
    lab.run(secs(0.1));
    let (at, event) = lab.events[&open].clone();
    assert_eq!(event, ClientEvent::Closed);
    assert!(at.since(killed) <= secs(0.02));
    let refused = lab.kafka.connect(lab.now, connection_id(0));
    lab.run(secs(0.1));
    assert_eq!(lab.events[&refused].1, ClientEvent::Refused);
}

#[test]
fn request_takes_effect_even_if_response_is_lost() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 1);
    let partition = lab.partitions()[0];
    let reorder = |lab: &mut Lab, replicas: [i32; 3]| {
        let reassignments = vec![Reassignment {
            partition,
            replicas: Some(replicas.map(BrokerId).into()),
        }];
        let request = Request::Reassign {
            reassignments,
            factor_change: ReplicationFactorChange::Allowed,
        };
        let call = lab.send(
            Client::Node(NodeId(1)),
            Endpoint::Broker(BrokerId(3)),
            request,
        );

        lab.wait(call, lab.now.plus(secs(5.0)))
    };

    assert!(
        reorder(&mut lab, [1, 3, 2]).is_some(),
        "opens the connection"
    );
    lab.inject("client-freeze b3 outbound");
    assert_eq!(reorder(&mut lab, [2, 3, 1]), None, "the response is lost");
    assert_eq!(
        lab.kafka.truth().partition(partition).unwrap().replicas[0],
        BrokerId(2)
    );

    lab.heal("client-freeze b3");
    lab.inject("client-freeze b3 inbound");
    assert_eq!(reorder(&mut lab, [3, 2, 1]), None, "the request is lost");
    assert_eq!(
        lab.kafka.truth().partition(partition).unwrap().replicas[0],
        BrokerId(2),
        "a lost request has no effect"
    );
}

#[test]
fn cut_listener_blocks_only_the_node_that_uses_it() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 1);
    let partition = lab.partitions()[0];
    lab.inject("client-cut b1 from tanist1");
    let accepts_writes = |lab: &Lab, listener| {
        lab.kafka
            .truth()
            .accepts_writes(partition, Acks::All, listener)
    };
    assert!(!accepts_writes(&lab, Listener::Tanist(NodeId(1))));
    assert!(
        accepts_writes(&lab, Listener::Tanist(NodeId(2)))
            && accepts_writes(&lab, Listener::Clients)
    );

    let ping = |lab: &mut Lab, node| {
        let call = lab.send(
            Client::Node(NodeId(node)),
            Endpoint::Broker(BrokerId(1)),
            ClusterRequest::ApiVersions,
        );
        lab.run(secs(0.2));
        lab.events[&call].1.clone()
    };

    assert_eq!(ping(&mut lab, 1), ClientEvent::Refused);
    assert!(matches!(ping(&mut lab, 2), ClientEvent::Responded { .. }));
}

#[test]
fn clients_see_denials_throttles_and_connection_limits() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 1);
    lab.inject("client-deny b1");
    let response = lab.request(
        Endpoint::Broker(BrokerId(1)),
        Request::Metadata(BTreeSet::new()),
        secs(0.1),
    );
    assert!(
        matches!(response, Some(Response::Error(code)) if code.code() == 31),
        "{response:?}"
    );

    lab.heal("client-deny b1");
    lab.inject("client-throttle b1 400ms");
    let call = lab.send(
        Client::Node(NodeId(1)),
        Endpoint::Broker(BrokerId(1)),
        ClusterRequest::ApiVersions,
    );
    lab.run(secs(0.1));
    assert!(matches!(
        &lab.events[&call].1,
        ClientEvent::Responded { throttle_time: Some(span), .. } if *span == secs(0.4)
    ));
    lab.heal("client-throttle b1 400ms");
    lab.inject("client-cap b1");
    let connection_id = ConnectionId::new(Client::Node(NodeId(3)), Endpoint::Broker(BrokerId(1)));
    let call = lab.kafka.connect(lab.now, connection_id);
    lab.run(secs(0.1));
    assert_eq!(lab.events[&call].1, ClientEvent::Closed);
}

#[test]
fn new_active_controller_restarts_the_sessions_of_brokers() {
    let mut lab = Lab::new(&usual(Version::V4_3, 6), 3);
    lab.inject("kill b1");
    lab.run(secs(5.0));
    lab.inject("kill k101");
    let since = lab.now;
    lab.run(secs(8.0));
    assert!(lab.kafka.truth().active_controller().is_some());
    assert_eq!(
        lab.kafka.truth().registrations()[&BrokerId(1)].state,
        BrokerState::Active
    );

    while lab.kafka.truth().registrations()[&BrokerId(1)].state == BrokerState::Active {
        lab.run(secs(0.1));
    }

    let after = lab.now.since(since).as_secs_f64();
    assert!((11.0..14.0).contains(&after), "{after}");
    let call = lab.send(
        Client::Node(NodeId(2)),
        Endpoint::Controller(ControllerId(101)),
        ClusterRequest::DescribeQuorum,
    );
    lab.run(secs(0.1));
    assert_eq!(lab.events[&call].1, ClientEvent::Refused);
    lab.heal("kill k101");
    lab.run(secs(5.0));
    let call = lab.send(
        Client::Node(NodeId(2)),
        Endpoint::Controller(ControllerId(101)),
        ClusterRequest::DescribeQuorum,
    );

    lab.run(secs(0.1));
    let ClientEvent::Responded { response, .. } = lab.events[&call].1.clone() else {
        panic!("no response")
    };

    assert_eq!(
        *response,
        Response::Error(ResponseError::NotLeaderOrFollower),
        "the restarted controller is a standby"
    );
}

#[test]
fn requests_wait_while_controllers_lack_majority() {
    let mut lab = Lab::new(&usual(Version::V4_3, 6), 3);
    lab.inject("kill k101,k102");
    lab.run(secs(20.0));
    assert_eq!(lab.kafka.truth().active_controller(), None);
    let end = lab.kafka.truth().metadata_log_end_offset();
    let partitions = lab.partitions();
    let call = lab.send(
        Client::Operator(1),
        Endpoint::Broker(BrokerId(2)),
        Request::ElectLeaders {
            kind: ElectionKind::Preferred,
            partitions: partitions.clone(),
        },
    );

    lab.run(secs(5.0));
    assert!(!lab.events.contains_key(&call));
    assert_eq!(lab.kafka.truth().metadata_log_end_offset(), end);
    assert!(
        lab.kafka
            .truth()
            .accepts_writes(partitions[0], Acks::All, Listener::Clients),
        "the data path needs no controller"
    );

    lab.heal("kill k101");
    lab.run(secs(8.0));
    assert!(
        lab.events.contains_key(&call),
        "the request gets a response when a controller is active again"
    );
}

#[test]
fn stopped_broker_executes_request_when_it_continues() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 2);
    let partition = lab.partitions()[0];
    lab.inject("hang b1");
    let connection_id = ConnectionId::new(Client::Application(9), Endpoint::Broker(BrokerId(1)));
    let record = RecordId(77);
    lab.kafka.send_request(
        lab.now,
        connection_id,
        ClusterRequest::Produce {
            partition,
            acks: Acks::Leader,
            record,
            preceding_records: 0,
            timeout: secs(1.0),
        },
    );

    lab.run(secs(3.0));
    lab.kafka.close(lab.now, connection_id);
    assert_eq!(lab.kafka.truth().records(partition), []);
    lab.heal("hang b1");
    lab.run(secs(0.5));
    assert_eq!(lab.kafka.truth().records(partition).len(), 1);
}

#[test]
fn writes_at_a_constant_rate_need_no_event_per_record() {
    let mut spec = usual(Version::V4_3, 1);
    spec.topics[0].write_rate.acks_all_per_s = 1_000;
    let mut lab = Lab::new(&spec, 2);
    let partition = lab.partitions()[0];
    let end = |lab: &mut Lab, id: i32| {
        let response = lab.request(
            Endpoint::Broker(BrokerId(id)),
            ClusterRequest::ListOffsets(vec![partition]),
            secs(0.1),
        );
        let Some(Response::Offsets {
            log_end_offsets: ends,
            ..
        }) = response
        else {
            panic!("no log end offsets")
        };

        ends.iter()
            .find(|(id_of_end, _)| *id_of_end == partition)
            .unwrap()
            .1
            .unwrap()
            .offset
            .0
    };

    let before = end(&mut lab, 3);
    lab.run(secs(10.0));
    let after = end(&mut lab, 3);
    assert!(
        (10_000..10_100).contains(&(after - before)),
        "{}",
        after - before
    );
    lab.inject("kill b1");
    let at_death = end(&mut lab, 3);
    lab.run(secs(5.0));
    assert_eq!(
        end(&mut lab, 3),
        at_death,
        "without a leader, nothing is written"
    );

    lab.perform("fence");
    lab.run(secs(1.0));
    assert!(end(&mut lab, 3) > at_death + 500);
    assert_eq!(lab.kafka.truth().lost_ranges(), []);
}

#[test]
fn same_seed_gives_same_events() {
    let play = |seed| {
        let mut lab = Lab::new(&usual(Version::V4_3, 20), seed);
        lab.inject("hang b1");
        lab.first_writes(lab.now, lab.now.plus(secs(12.0)));
        lab.heal("hang b1");
        lab.run(secs(20.0));
        format!("{:?}", lab.events)
    };
    assert_eq!(play(1), play(1));
    assert_ne!(play(1), play(2));
}
