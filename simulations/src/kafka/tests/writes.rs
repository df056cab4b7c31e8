//! Tests which writes each fault stops. A write with `acks=1` needs only its leader, and one with
//! `acks=all` its follower too.
#![cfg(test)]

use std::time::Duration;

use expect_test::{Expect, expect};

use super::lab::{Lab, secs};
use crate::kafka::protocol::{
    Acks, CallId, Client, ClientEvent, ClusterRequest, Endpoint, RecordId, ReplicaAssignment,
    Response,
};
use crate::kafka::spec::{ClusterSpec, Version};
use tanist_model::basics::ids::{BrokerId, PartitionId};

/// Long enough for a stalled device to block writers despite the page cache.
const WRITE_DELAY: Duration = Duration::from_secs(7);

const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the first leader and the follower of a partition. The six partitions cover each pair of
/// three brokers.
fn pair(number: i32) -> (i32, i32) {
    let leader = number / 2;
    (leader + 1, (leader + 1 + number % 2) % 3 + 1)
}

fn produce(lab: &mut Lab, partition: PartitionId, acks: Acks) -> CallId {
    let record = RecordId(lab.now.0);
    let request = ClusterRequest::Produce {
        partition,
        acks,
        record,
        preceding_records: 0,
        timeout: WRITE_TIMEOUT,
    };
    let client =
        u32::try_from(partition.number).unwrap() + if acks == Acks::All { 1_000 } else { 2_000 };
    lab.send(
        Client::Application(client),
        Endpoint::Broker(BrokerId(pair(partition.number).0)),
        request,
    )
}

fn failed_writes(lab: &mut Lab) -> String {
    let partitions = lab.partitions();
    let calls: Vec<(i32, CallId, CallId)> = partitions
        .iter()
        .map(|id| {
            (
                id.number,
                produce(lab, *id, Acks::Leader),
                produce(lab, *id, Acks::All),
            )
        })
        .collect();

    lab.run(WRITE_TIMEOUT);
    let succeeded = |call: &CallId| {
        let received = lab.events.get(call);
        received.is_some_and(|(_, event)| {
            matches!(
                event,
                ClientEvent::Responded { response, .. }
                    if matches!(**response, Response::Produced { .. })
            )
        })
    };
    let mut failed_leaders: Vec<String> = calls
        .iter()
        .filter(|(number, acks_one, _)| number % 2 == 0 && !succeeded(acks_one))
        .map(|(n, _, _)| format!("b{}", pair(*n).0))
        .collect();

    if failed_leaders.is_empty() {
        failed_leaders.push("none".to_owned());
    }

    let mut failed_pairs: Vec<String> = calls
        .iter()
        .filter(|(_, acks_one, acks_all)| succeeded(acks_one) && !succeeded(acks_all))
        .map(|(n, _, _)| format!("b{}>b{}", pair(*n).0, pair(*n).1))
        .collect();
    if failed_pairs.is_empty() {
        failed_pairs.push("none".to_owned());
    }

    format!(
        "acks=1 fails: {}; only acks=all fails: {}",
        failed_leaders.join(" "),
        failed_pairs.join(" ")
    )
}

fn cluster_of_pairs(version: Version) -> ClusterSpec {
    let mut spec = ClusterSpec::usual(version, 3).with_topic("pairs", 6, 2);
    let pairs = (0..6)
        .map(pair)
        .map(|(leader, follower)| vec![BrokerId(leader), BrokerId(follower)]);
    spec.topics[0].assignment = ReplicaAssignment::Explicit(pairs.collect());
    spec.topics[0].min_isr = Some(2);
    spec
}

fn check(version: Version, expected: &Expect) {
    let mut table = String::new();
    for fault in [
        "nothing",
        "kill b2",
        "hang b2",
        "client-cut b2",
        "client-freeze b2",
        "client-delay b2 200ms",
        "disk-freeze b2",
        "disk-stall b2",
        "disk-fail b2",
        "replication-freeze b2 inbound",
        "replication-freeze b2 outbound",
        "replication-freeze b2",
        "controller-freeze b2",
        "controller-cut b2",
    ] {
        let mut lab = Lab::new(&cluster_of_pairs(version), 5);
        let before = failed_writes(&mut lab);
        assert_eq!(
            before, "acks=1 fails: none; only acks=all fails: none",
            "{fault}"
        );
        lab.run(secs(1.0));
        if fault != "nothing" {
            lab.inject(fault);
        }
        lab.run(WRITE_DELAY);
        table.push_str(&format!("{fault:<31} {}\n", failed_writes(&mut lab)));
    }

    expected.assert_eq(&table);
}

#[test]
fn fault_stops_only_the_writes_that_need_its_broker() {
    check(
        Version::V4_3,
        &expect![[r#"
        nothing                         acks=1 fails: none; only acks=all fails: none
        kill b2                         acks=1 fails: b2; only acks=all fails: b1>b2 b3>b2
        hang b2                         acks=1 fails: b2; only acks=all fails: b1>b2 b3>b2
        client-cut b2                   acks=1 fails: b2; only acks=all fails: none
        client-freeze b2                acks=1 fails: b2; only acks=all fails: none
        client-delay b2 200ms           acks=1 fails: none; only acks=all fails: none
        disk-freeze b2                  acks=1 fails: b2; only acks=all fails: b1>b2 b3>b2
        disk-stall b2                   acks=1 fails: b2; only acks=all fails: b1>b2 b3>b2
        disk-fail b2                    acks=1 fails: b2; only acks=all fails: b1>b2 b3>b2
        replication-freeze b2 inbound   acks=1 fails: none; only acks=all fails: b2>b3 b2>b1
        replication-freeze b2 outbound  acks=1 fails: none; only acks=all fails: b2>b3 b2>b1
        replication-freeze b2           acks=1 fails: none; only acks=all fails: b2>b3 b2>b1
        controller-freeze b2            acks=1 fails: none; only acks=all fails: none
        controller-cut b2               acks=1 fails: none; only acks=all fails: none
    "#]],
    );
}
