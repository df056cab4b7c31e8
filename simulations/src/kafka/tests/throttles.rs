//! Tests replication throttles: which fetches they slow down, and by how much.
#![cfg(test)]

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::lab::{Lab, secs, usual};
use crate::kafka::protocol::{
    Acks, ClusterRequest, Endpoint, Reassignment, RecordId, ReplicaAssignment, ReplicaSelection,
    ReplicationFactorChange, Reply, Request, Response, ThrottleRates, ThrottledReplicas,
};
use crate::kafka::spec::{ClusterSpec, Version};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};

const ONE: BrokerId = BrokerId(1);
const TWO: BrokerId = BrokerId(2);
/// 900 kB of simulated records.
const CHUNK: u32 = 9_000;

/// Creates a topic with one partition on broker 1 only, and writes six chunks of records to it.
fn filled(version: Version) -> (Lab, PartitionId) {
    let mut spec = usual(version, 1);
    spec.topics[0].assignment = ReplicaAssignment::Explicit(vec![vec![ONE]]);
    spec.topics[0].min_isr = Some(1);
    let mut lab = Lab::new(&spec, 5);
    let partition = lab.partitions()[0];
    for number in 0..6 {
        let acks = Acks::All;
        let preceding_records = CHUNK - 1;
        let timeout = secs(1.0);
        let record = RecordId(number);
        let produce = ClusterRequest::Produce {
            partition,
            acks,
            record,
            preceding_records,
            timeout,
        };

        let response = lab.request(Endpoint::Broker(ONE), produce, secs(1.0));
        let expected = Offset(u64::from(CHUNK) * (number + 1) - 1);
        assert!(
            matches!(response, Some(Response::Produced { offset, .. }) if offset == expected),
            "{response:?}"
        );
    }

    (lab, partition)
}

fn all() -> ThrottledReplicas {
    ThrottledReplicas {
        leader: ReplicaSelection::All,
        follower: ReplicaSelection::All,
    }
}

fn throttle(
    lab: &mut Lab,
    topic: PartitionId,
    throttled: ThrottledReplicas,
    broker: BrokerId,
    rates: ThrottleRates,
) {
    let done = lab.admin(ClusterRequest::SetThrottledReplicas {
        topic: topic.topic,
        throttled,
    });
    assert_eq!(done, Some(Response::Reply(Reply::Done)));
    assert_eq!(
        lab.admin(ClusterRequest::SetThrottleRates { broker, rates }),
        Some(Response::Reply(Reply::Done))
    );
}

fn add_broker_two(lab: &mut Lab, partition: PartitionId) {
    let reassignments = vec![Reassignment {
        partition,
        replicas: Some(vec![ONE, TWO]),
    }];
    lab.admin(Request::Reassign {
        reassignments,
        factor_change: ReplicationFactorChange::Allowed,
    });
}

/// Waits until broker 2 has joined the ISR. Returns when its log grew, and when it joined or
/// `None`.
fn joined(
    lab: &mut Lab,
    partition: PartitionId,
    timeout_s: f64,
) -> (Vec<Duration>, Option<Duration>) {
    let began = lab.now;
    let mut grew = Vec::new();
    let mut last = Offset(0);
    while lab.now.since(began) < secs(timeout_s) {
        lab.run(Duration::from_millis(50));
        let took = lab.now.since(began);
        if lab
            .kafka
            .truth()
            .partition(partition)
            .unwrap()
            .isr
            .contains(&TWO)
        {
            return (grew, Some(took));
        }

        let response = lab.request(
            Endpoint::Broker(TWO),
            ClusterRequest::ListOffsets(vec![partition]),
            secs(1.0),
        );
        let Some(Response::Offsets {
            log_end_offsets: ends,
            ..
        }) = response
        else {
            panic!("{response:?}")
        };

        let end = ends[0].1.map_or(last, |end| end.offset);
        if end != last {
            grew.push(took);
            last = end;
        }
    }

    (grew, None)
}

/// Measured on Kafka 4.3.1 with six records of 900 kB. `tests/system/kafka/wire.rs` repeats the
/// first measurement.
#[test]
fn replication_times_under_a_throttle_match_measurements() {
    for (rate, within, least, most) in [
        (None, 5.0, 0.0, 1.0),
        (Some(1_000_000), 10.0, 2.7, 4.2),
        (Some(100_000), 60.0, 29.0, 33.0),
        (Some(20_000), 90.0, 54.0, 58.0),
    ] {
        for both in [
            ThrottleRates {
                leader_bytes_per_s: rate,
                follower_bytes_per_s: None,
            },
            ThrottleRates {
                leader_bytes_per_s: None,
                follower_bytes_per_s: rate,
            },
        ] {
            let (mut lab, partition) = filled(Version::V4_3);
            let broker = if both.leader_bytes_per_s.is_some() {
                ONE
            } else {
                TWO
            };
            throttle(&mut lab, partition, all(), broker, both);
            add_broker_two(&mut lab, partition);
            let (grew, took) = joined(&mut lab, partition, within);
            assert!(
                took.is_some_and(|took| (secs(least)..=secs(most)).contains(&took)),
                "{both:?}: joined after {took:?}, grew at {grew:?}"
            );
        }
    }
}

#[test]
fn throttle_of_one_byte_per_second_stops_replication() {
    let (mut lab, partition) = filled(Version::V4_3);
    throttle(
        &mut lab,
        partition,
        all(),
        ONE,
        ThrottleRates {
            leader_bytes_per_s: Some(1),
            follower_bytes_per_s: None,
        },
    );

    add_broker_two(&mut lab, partition);
    assert_eq!(joined(&mut lab, partition, 120.0), (vec![], None));
    throttle(&mut lab, partition, all(), ONE, ThrottleRates::default());
    let (_, took) = joined(&mut lab, partition, 5.0);
    assert!(
        took.is_some_and(|took| took < secs(1.0)),
        "without a throttle, replication continues at once: {took:?}"
    );
}

#[test]
fn only_listed_replicas_are_throttled() {
    let listed = |partition: i32| ReplicaSelection::Listed(BTreeSet::from([(partition, ONE)]));
    for (leader, blocked) in [
        (listed(0), true),
        (listed(1), false),
        (ReplicaSelection::None, false),
    ] {
        let (mut lab, partition) = filled(Version::V4_3);
        let throttled = ThrottledReplicas {
            leader,
            follower: ReplicaSelection::None,
        };
        throttle(
            &mut lab,
            partition,
            throttled.clone(),
            ONE,
            ThrottleRates {
                leader_bytes_per_s: Some(1),
                follower_bytes_per_s: None,
            },
        );

        add_broker_two(&mut lab, partition);
        assert_eq!(
            joined(&mut lab, partition, 20.0).1.is_none(),
            blocked,
            "{throttled:?}"
        );
    }
}

/// Traffic to ISR members is not throttled, but uses up the quota.
#[test]
fn replica_never_catches_up_if_writes_exceed_the_throttle() {
    let spec = |writes: u32| {
        let mut spec: ClusterSpec = usual(Version::V4_3, 1);
        spec.topics[0].assignment = ReplicaAssignment::Explicit(vec![vec![ONE, BrokerId(3)]]);
        spec.topics[0].write_rate.acks_all_per_s = writes;
        spec
    };
    for (writes, ends) in [(200, true), (20_000, false)] {
        let mut lab = Lab::new(&spec(writes), 5);
        let partition = lab.partitions()[0];
        throttle(
            &mut lab,
            partition,
            all(),
            ONE,
            ThrottleRates {
                leader_bytes_per_s: Some(1_000_000),
                follower_bytes_per_s: None,
            },
        );

        let reassignments = vec![Reassignment {
            partition,
            replicas: Some(vec![ONE, BrokerId(3), TWO]),
        }];
        lab.admin(Request::Reassign {
            reassignments,
            factor_change: ReplicationFactorChange::Allowed,
        });
        assert_eq!(
            joined(&mut lab, partition, 300.0).1.is_some(),
            ends,
            "{writes} records per second"
        );

        assert!(
            lab.kafka
                .truth()
                .partition(partition)
                .unwrap()
                .isr
                .contains(&BrokerId(3)),
            "broker 3 stays in the ISR"
        );
    }
}

#[test]
fn throttle_does_not_delay_reorder_and_election() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 5);
    let partition = lab.partitions()[0];
    for broker in [1, 2, 3].map(BrokerId) {
        throttle(
            &mut lab,
            partition,
            all(),
            broker,
            ThrottleRates {
                leader_bytes_per_s: Some(1),
                follower_bytes_per_s: Some(1),
            },
        );
    }

    lab.reorder(&[2, 1, 3]);
    lab.prefer();
    lab.run(secs(0.2));
    assert_eq!(
        lab.kafka.truth().partition(partition).unwrap().leader,
        Some(TWO)
    );
}

#[test]
fn broker_refuses_settings_of_other_brokers() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 5);
    let rates = ThrottleRates {
        leader_bytes_per_s: Some(5),
        follower_bytes_per_s: None,
    };
    let set_rates = |lab: &mut Lab, endpoint, broker| {
        lab.request(
            endpoint,
            ClusterRequest::SetThrottleRates { broker, rates },
            secs(2.0),
        )
    };

    assert_eq!(
        set_rates(&mut lab, Endpoint::Broker(ONE), ONE),
        Some(Response::Reply(Reply::Done))
    );
    assert_eq!(
        set_rates(&mut lab, Endpoint::Broker(TWO), ONE),
        Some(Response::Error(ResponseError::InvalidRequest))
    );
    let unregistered = lab.admin(ClusterRequest::SetThrottleRates {
        broker: BrokerId(9),
        rates,
    });

    assert_eq!(
        unregistered,
        Some(Response::Error(ResponseError::BrokerIdNotRegistered))
    );
    let unknown = ClusterRequest::SetThrottledReplicas {
        topic: tanist_model::basics::ids::TopicId([9; 16]),
        throttled: all(),
    };
    assert_eq!(
        lab.admin(unknown),
        Some(Response::Error(ResponseError::UnknownTopicOrPartition))
    );
}
