//! Tests how brokers return after a fault, and how metadata lag shows which brokers are alive.
#![cfg(test)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::lab::{Lab, secs, usual};
use crate::kafka::fault::Listener;
use crate::kafka::protocol::{Acks, ClusterRequest, Endpoint, Reply, Request, Response};
use crate::kafka::spec::Version;
use crate::kafka::timing;
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::BrokerState;

#[test]
fn time_until_a_broker_rejoins_the_isrs_matches_measurements() {
    // Columns: fault | action after 1 s | seconds until the broker is in every ISR again, as
    // measured and as a range. They count from the broker's return, 5 s after the fault.
    let rows = "kill b1        | unregister | 3 1.8-3.9
                kill b1        | fence      | 8 5.2-9.9
                hang b1        | fence      | 1 0-1.2
                hang b1        | unregister | never
                hang b1        | evict      | gone
                disk-freeze b1 | evict      | gone
                disk-freeze b1 | fence      | 1 0-1.2
                client-cut b1  | fence      | 0 0-0.1";

    let mut wrong = Vec::new();
    for row in rows.lines() {
        for seed in 1..7 {
            let result = return_after(Version::V4_3, seed, row);
            let expected = row.split('|').nth(2).unwrap().trim();
            let fits = match (expected.split_once(' '), result) {
                (Some((_, range)), Return::InSync(after)) => {
                    let (least, most) = range.split_once('-').unwrap();
                    (least.parse().unwrap()..=most.parse().unwrap()).contains(&after)
                }
                (None, Return::Never) => expected == "never",
                (None, Return::Gone) => expected == "gone",
                (Some(_), Return::Never | Return::Gone) | (None, Return::InSync(_)) => false,
            };

            if !fits {
                wrong.push(format!("{} seed {seed}: {result:?}", row.trim()));
            }
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn fenced_broker_registers_again_at_once_on_3_9() {
    let Return::InSync(after) = return_after(Version::V3_9, 3, "kill b1 | fence |") else {
        panic!("the broker did not return")
    };
    assert!(after < 4.0, "{after}");
}

/// The controller returns leadership to the first replica at its next check, at most 5 min later,
/// if it is in the ISR then.
#[test]
fn leadership_returns_only_with_auto_rebalance() {
    for auto_rebalance in [true, false] {
        let mut spec = usual(Version::V4_3, 6);
        spec.settings.auto_rebalance = auto_rebalance;
        let interval = spec.settings.rebalance_interval;
        let mut lab = Lab::new(&spec, 3);
        let led_by_first = |lab: &Lab| {
            let leads = |id| lab.kafka.truth().partition(id).unwrap().leader == Some(BrokerId(1));
            lab.partitions().into_iter().filter(|id| leads(*id)).count()
        };
        assert_eq!(led_by_first(&lab), 6);
        lab.inject("kill b1");
        lab.run(interval);
        assert_eq!(
            led_by_first(&lab),
            0,
            "the broker was dead during the check"
        );

        lab.heal("kill b1");
        lab.run(secs(25.0));
        assert_eq!(
            led_by_first(&lab),
            0,
            "the broker is in the ISR, but the next check is not due yet"
        );
        lab.run(interval);
        assert_eq!(
            led_by_first(&lab),
            if auto_rebalance { 6 } else { 0 },
            "{auto_rebalance}"
        );
    }
}

#[derive(Debug, Clone, Copy)]
enum Return {
    InSync(f64),
    Never,
    Gone,
}

fn return_after(version: Version, seed: u64, row: &str) -> Return {
    let mut words = row.split('|').map(str::trim);
    let fault = words.next().unwrap();
    let action = words.next().unwrap();
    let mut lab = Lab::new(&usual(version, 6), seed);
    lab.inject(fault);
    let since = lab.now;
    lab.run(secs(1.0));
    lab.perform(action);
    lab.run_until(since.plus(secs(5.0)));
    lab.heal(fault);
    let back = lab.now;

    let truths = |lab: &Lab| {
        lab.partitions()
            .iter()
            .map(|id| lab.kafka.truth().partition(*id).unwrap())
            .collect::<Vec<_>>()
    };
    while lab.now < back.plus(secs(22.0)) {
        let all = truths(&lab);
        if all
            .iter()
            .all(|partition| partition.isr.contains(&BrokerId(1)))
        {
            assert!(
                all.iter()
                    .all(|partition| partition.leader != Some(BrokerId(1))),
                "leadership does not move back by itself"
            );
            return Return::InSync(lab.now.since(back).as_secs_f64());
        }

        lab.run(secs(0.02));
    }

    if truths(&lab)
        .iter()
        .any(|partition| partition.replicas.contains(&BrokerId(1)))
    {
        Return::Never
    } else {
        Return::Gone
    }
}

#[test]
fn kafka_returns_leadership_within_five_minutes() {
    let mut lab = Lab::new(&usual(Version::V4_3, 6), 2);
    lab.perform("fence");
    lab.run(secs(5.0));
    let led = |lab: &Lab| {
        lab.partitions()
            .iter()
            .filter(|id| lab.kafka.truth().partition(**id).unwrap().leader == Some(BrokerId(1)))
            .count()
    };
    assert_eq!(led(&lab), 0);
    lab.run(secs(300.0));
    assert_eq!(led(&lab), 6);
}

fn metadata_lag(lab: &mut Lab) -> BTreeMap<i32, u64> {
    let Some(Response::Quorum(quorum)) = lab.admin(ClusterRequest::DescribeQuorum) else {
        panic!("no quorum")
    };
    quorum
        .observers
        .iter()
        .map(|(id, observer)| (id.0, quorum.log_end_offset.0 - observer.log_end_offset.0))
        .collect()
}

#[test]
fn metadata_lag_grows_only_if_process_or_disk_hangs() {
    for (fault, after, least, most) in [
        ("kill b1", 1.1, 2, 3),
        ("hang b1", 1.1, 2, 3),
        ("disk-freeze b1", 3.1, 6, 7),
        ("controller-freeze b1", 3.1, 6, 7),
        ("client-cut b1", 3.1, 0, 0),
        ("replication-freeze b1", 3.1, 0, 0),
        ("disk-stall b1", 4.2, 0, 0),
        ("disk-stall b1", 7.6, 4, 7),
    ] {
        let mut lab = Lab::new(&usual(Version::V4_3, 6), 4);
        lab.inject(fault);
        lab.run(secs(after));
        // Wait until the other brokers have read the newest record.
        let mut lag = metadata_lag(&mut lab);
        while lag[&2] != 0 || lag[&3] != 0 {
            lab.run(secs(0.02));
            lag = metadata_lag(&mut lab);
        }
        assert!((least..=most).contains(&lag[&1]), "{fault}: {lag:?}");
    }
}

#[test]
fn acknowledged_reorder_shows_which_broker_lags() {
    for (fault, least, most) in [
        ("kill b1", 1, 8),
        ("hang b1", 1, 8),
        ("disk-freeze b1", 1, 8),
        ("client-cut b1", 0, 0),
    ] {
        for seed in 1..5 {
            let mut lab = Lab::new(&usual(Version::V4_3, 6), seed);
            lab.inject(fault);
            lab.perform("reorder");

            // The controller can respond before the brokers have fetched its records.
            lab.run(timing::METADATA_DELAY.1 - timing::ADMIN_RESPONSE.0);
            let mut lag = metadata_lag(&mut lab);
            assert!(
                lag[&2] <= 1 && lag[&3] <= 1,
                "other brokers lag by at most one new record: {fault}"
            );
            while lag[&2] != 0 || lag[&3] != 0 {
                lab.run(secs(0.02));
                lag = metadata_lag(&mut lab);
            }

            assert!((least..=most).contains(&lag[&1]), "{fault}: {lag:?}");
        }
    }
}

#[test]
fn frozen_disk_blocks_only_requests_that_use_it() {
    let mut lab = Lab::new(&usual(Version::V4_3, 6), 1);
    let partition = lab.partitions()[0];
    lab.inject("disk-freeze b1");
    let endpoint = Endpoint::Broker(BrokerId(1));
    let soon = Duration::from_millis(100);
    assert!(
        lab.request(endpoint, ClusterRequest::ApiVersions, soon)
            .is_some()
    );

    assert!(
        lab.request(endpoint, ClusterRequest::ListOffsets(vec![]), soon)
            .is_some()
    );
    assert!(
        lab.request(endpoint, ClusterRequest::DescribeLogDirs, soon)
            .is_none()
    );
    lab.perform("unregister");
    let Some(Response::Reply(Reply::Metadata(stale))) =
        lab.request(endpoint, Request::Metadata(BTreeSet::new()), soon)
    else {
        panic!("no metadata")
    };

    let Some(Response::Reply(Reply::Metadata(fresh))) = lab.request(
        Endpoint::Broker(BrokerId(2)),
        Request::Metadata(BTreeSet::new()),
        soon,
    ) else {
        panic!("no metadata")
    };

    assert_eq!(
        stale.partitions[&partition].leader,
        Some(BrokerId(1)),
        "broker 1 has outdated metadata"
    );
    assert_eq!(fresh.partitions[&partition].leader, Some(BrokerId(2)));
    assert_eq!(fresh.brokers[&BrokerId(1)].state, BrokerState::Unregistered);
    lab.run(secs(20.0));
    assert_eq!(lab.kafka.truth().registrations().len(), 2);
}

#[test]
fn stalled_device_accepts_writes_for_some_seconds() {
    let mut lab = Lab::new(&usual(Version::V4_3, 6), 1);
    let partition = lab.partitions()[0];
    lab.inject("disk-stall b1");
    lab.run(secs(4.0));
    assert!(
        lab.kafka
            .truth()
            .accepts_writes(partition, Acks::All, Listener::Clients)
    );

    lab.run(secs(2.0));
    assert!(
        !lab.kafka
            .truth()
            .accepts_writes(partition, Acks::Leader, Listener::Clients)
    );
    lab.run(secs(40.0));
    assert!(
        !lab.kafka
            .truth()
            .accepts_writes(partition, Acks::Leader, Listener::Clients),
        "Kafka does not react"
    );

    assert_eq!(
        lab.kafka.truth().registrations()[&BrokerId(1)].state,
        BrokerState::Active
    );
}
