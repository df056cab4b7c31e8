//! Tests what consumers can read, and which records are lost with a leader.
#![cfg(test)]

use expect_test::expect;
use std::collections::BTreeSet;

use super::lab::{Lab, secs, usual};
use super::script::check;
use crate::kafka::protocol::{
    Client, ClientEvent, ClusterRequest, ConnectionId, Endpoint, FetchRequest, Request,
};
use crate::kafka::spec::{Version, WriteRate};
use tanist_model::basics::ids::{BrokerId, NodeId, Offset};
use tanist_model::basics::time::Timestamp;

#[test]
fn consumer_reads_up_to_high_watermark() {
    check(
        Version::V4_3,
        "fetch b1 0; produce all b1; fetch b1 0; replication-freeze b1; produce one b1; fetch b1 \
         0; fetch b1 1; fetch b1 2; fetch b1 3",
        expect![[r#"
            fetch b1 0            0 below 0
            produce all b1        at 0 in e0
            fetch b1 0            1 below 1, from 0 in e0
            replication-freeze b1
            produce one b1        at 1 in e0
            fetch b1 0            1 below 1, from 0 in e0
            fetch b1 1            0 below 1
            fetch b1 2            0 below 1
            fetch b1 3            OffsetOutOfRange
        "#]],
    );
}

#[test]
fn fetch_checks_epoch_before_leadership() {
    check(
        Version::V4_3,
        "fetch b2 0; fetch b1 0 e0; fetch b1 0 e1; reorder 2,3,1; prefer; run 1s; fetch b1 0 e0; \
         fetch b1 0 e1; fetch b1 0; fetch b2 0 e0; fetch b2 0 e1; delete; run 1s; fetch b2 0 e1",
        expect![[r#"
            fetch b2 0            NotLeaderOrFollower
            fetch b1 0 e0         0 below 0
            fetch b1 0 e1         UnknownLeaderEpoch
            reorder 2,3,1         done
            prefer                done
            run 1s
            fetch b1 0 e0         FencedLeaderEpoch
            fetch b1 0 e1         NotLeaderOrFollower
            fetch b1 0            NotLeaderOrFollower
            fetch b2 0 e0         FencedLeaderEpoch
            fetch b2 0 e1         0 below 0
            delete                done
            run 1s
            fetch b2 0 e1         UnknownTopicOrPartition
        "#]],
    );
}

#[test]
fn acks_one_records_are_lost_if_new_leader_lacks_them() {
    check(
        Version::V4_3,
        "produce all b1; replication-freeze b1; produce one b1; produce one b1; fetch b1 3; \
         fence b1; run 1s; fetch b2 3 e1; fetch b2 0 e1; lost; lost-acks-one",
        expect![[r#"
            produce all b1        at 0 in e0
            replication-freeze b1
            produce one b1        at 1 in e0
            produce one b1        at 2 in e0
            fetch b1 3            0 below 1
            fence b1              done
            run 1s
            fetch b2 3 e1         OffsetOutOfRange
            fetch b2 0 e1         1 below 1, from 0 in e0
            lost                  []
            lost-acks-one         2
        "#]],
    );
}

#[test]
fn replicated_acks_one_record_survives_leader_crash() {
    check(
        Version::V4_3,
        "produce one b1; run 1s; kill b1; fence b1; run 1s; records; lost-acks-one",
        expect![[r#"
            produce one b1        at 0 in e0
            run 1s
            kill b1
            fence b1              done
            run 1s
            records               1
            lost-acks-one         0
        "#]],
    );
}

#[test]
fn acks_one_write_to_deposed_leader_is_lost() {
    check(
        Version::V4_3,
        "controller-freeze b1; fence b1; run 1s; produce one b1; fetch b1 0 e0; fetch b1 0 e1; \
         lost-acks-one",
        expect![[r#"
            controller-freeze b1
            fence b1              done
            run 1s
            produce one b1        at 0 in e0
            fetch b1 0 e0         0 below 0
            fetch b1 0 e1         UnknownLeaderEpoch
            lost-acks-one         1
        "#]],
    );
}

#[test]
fn broker_reports_leader_from_its_own_metadata() {
    check(
        Version::V4_3,
        "find-leader b1; reorder 2,3,1; prefer; run 1s; find-leader b1; controller-cut b3; kill \
         b2; fence b2; run 1s; find-leader b1; find-leader b3",
        expect![[r#"
            find-leader b1        b1 leads in e0
            reorder 2,3,1         done
            prefer                done
            run 1s
            find-leader b1        b2 leads in e1
            controller-cut b3
            kill b2
            fence b2              done
            run 1s
            find-leader b1        b3 leads in e2
            find-leader b3        b2 leads in e1
        "#]],
    );
}

/// A cluster whose clients write at a constant rate. Broker 1 leads all partitions.
fn cluster_with_writes(partitions: usize, acks_all_per_s: u32, acks_one_per_s: u32) -> Lab {
    let mut spec = usual(Version::V4_3, partitions);
    spec.topics[0].write_rate = WriteRate {
        acks_all_per_s,
        acks_one_per_s,
    };
    Lab::new(&spec, 2)
}

/// Kills and fences broker 1. Returns the number of lost records that only broker 1 had
/// acknowledged.
fn lost_with_broker_one(lab: &mut Lab) -> u64 {
    lab.inject("kill b1");
    lab.perform("fence");
    lab.run(secs(1.0));
    assert_eq!(
        lab.kafka.truth().lost_ranges(),
        [],
        "no acks=all record may be lost"
    );
    lab.kafka.truth().lost_unreplicated()
}

#[test]
fn killed_leader_loses_its_last_acks_one_records() {
    let mut lab = cluster_with_writes(2, 100, 10_000);
    lab.run(secs(5.0));
    assert_eq!(lab.kafka.truth().lost_unreplicated(), 0);
    // The kill loses the records of the last 2.5 ms, in each of two partitions.
    assert_eq!(lost_with_broker_one(&mut lab), 50);
}

#[test]
fn elected_follower_loses_the_records_of_its_lag() {
    // Kafka elects b2, the next replica, so the records of b2's lag are lost. The time between two
    // fetches may add 50 lost records, and the kill adds 2.
    for (fault, lost) in [("lag b2 2s", 2_000..=2_052), ("lag b3 2s", 2..=2)] {
        let mut lab = cluster_with_writes(1, 0, 1_000);
        lab.inject(fault);
        lab.run(secs(45.0));
        let found = lost_with_broker_one(&mut lab);
        assert!(lost.contains(&found), "{fault}: {found}");
    }
}

#[test]
fn lagging_follower_delays_acks_all_writes_and_loses_none() {
    let mut lab = cluster_with_writes(1, 100, 0);
    let before = lab.kafka.truth().committed_records();
    lab.inject("lag b2 2s");
    lab.run(secs(45.0));

    let partition = lab.partitions()[0];
    let truth = lab.kafka.truth();
    assert_eq!(truth.isr(partition).unwrap().len(), 3);
    assert!((4_290..=4_300).contains(&(truth.committed_records() - before)));
    assert_eq!(lost_with_broker_one(&mut lab), 0);
}

#[test]
fn follower_catches_up_when_its_lag_ends() {
    let mut lab = cluster_with_writes(1, 0, 1_000);
    lab.inject("lag b2 2s");
    lab.run(secs(5.0));
    lab.heal("lag b2 2s");
    lab.run(secs(0.1));
    assert_eq!(lost_with_broker_one(&mut lab), 2);
}

#[test]
fn acks_one_writes_are_lost_unless_replicated() {
    let mut lab = cluster_with_writes(1, 20, 1_000);
    lab.inject("replication-freeze b1");
    lab.run(secs(5.0));
    let lost = lost_with_broker_one(&mut lab);
    assert!((5_000..5_010).contains(&lost), "{lost}");
    let mut lab = cluster_with_writes(1, 20, 1_000);
    lab.inject("replication-freeze b1");
    lab.run(secs(5.0));
    lab.heal("replication-freeze b1");
    lab.run(secs(5.0));
    assert_eq!(
        lost_with_broker_one(&mut lab),
        2,
        "only the records of its last moment"
    );
}

#[test]
fn new_leader_removes_followers_that_never_reach_it() {
    let mut lab = cluster_with_writes(1, 20, 0);
    lab.inject("replication-freeze b2");
    lab.perform("reorder+prefer");
    let isr = |lab: &Lab| lab.kafka.truth().isr(lab.partitions()[0]).unwrap().to_vec();
    // The leader looks for lagging followers every half of `replica.lag.time.max.ms`, so it removes
    // one after 30 to 45 s.
    lab.run(secs(29.0));
    assert_eq!(isr(&lab).len(), 3);
    lab.run(secs(17.0));
    assert_eq!(isr(&lab), [BrokerId(2)]);
}

/// Each fault lasts 2.5 s and is followed by 2.5 s without a fault.
const FAULTS: [&str; 10] = [
    "hang b1",
    "client-freeze b1",
    "client-cut b2",
    "client-delay b1 50ms",
    "client-cap b1",
    "client-deny b3",
    "client-throttle b2 100ms",
    "controller-freeze b3",
    "kill b1",
    "terminate b2",
];

/// Returns what a Tanist node receives during these faults while consumers read.
fn events_with_consumers(
    consumers: u32,
    version: Version,
) -> Vec<Option<(Timestamp, ClientEvent)>> {
    let mut spec = usual(version, 6);
    spec.topics[0].write_rate = WriteRate {
        acks_all_per_s: 100,
        acks_one_per_s: 100,
    };
    let mut lab = Lab::new(&spec, 3);
    let partitions = lab.partitions();
    let mut calls = Vec::new();
    for (fault, round) in FAULTS
        .iter()
        .flat_map(|fault| (0..20).map(move |round| (fault, round)))
    {
        match round {
            0 => lab.inject(fault),
            10 => lab.heal(fault),
            _ => {}
        }

        for broker in [1, 2, 3].map(|id| Endpoint::Broker(BrokerId(id))) {
            for (consumer, partition) in (0..consumers).zip(partitions.iter().copied()) {
                let connection_id = ConnectionId::new(Client::Consumer(consumer), broker);
                if round % 4 == 3 {
                    // Close the connection even if a request on it has no response yet.
                    lab.kafka.close(lab.now, connection_id);
                }

                let fetch_request = FetchRequest {
                    partition,
                    offset: Offset(0),
                    leader_epoch: None,
                };
                let request = if round % 2 == 0 {
                    ClusterRequest::Fetch(fetch_request)
                } else {
                    ClusterRequest::FindLeader(partition)
                };

                lab.kafka.send_request(lab.now, connection_id, request);
            }

            for request in [
                ClusterRequest::ListOffsets(Vec::new()),
                Request::Metadata(BTreeSet::new()).into(),
            ] {
                calls.push(lab.send(Client::Node(NodeId(1)), broker, request));
            }
        }

        lab.run(secs(0.25));
    }

    calls
        .iter()
        .map(|call| lab.events.get(call).cloned())
        .collect()
}

#[test]
fn consumers_do_not_affect_other_clients() {
    for version in [Version::V4_3, Version::V3_9] {
        let without_consumers = events_with_consumers(0, version);
        assert!(
            without_consumers.iter().flatten().count() < without_consumers.len(),
            "some requests must get no response"
        );
        assert!(
            without_consumers == events_with_consumers(3, version),
            "{version:?}"
        );
    }
}
