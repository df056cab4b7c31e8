//! Tests what the model remembers about former ISRs, outdated brokers and waiting requests.
#![cfg(test)]

use std::collections::BTreeSet;
use std::time::Duration;

use super::lab::{Lab, secs, usual};
use crate::kafka::protocol::{Client, Endpoint, Request};
use crate::kafka::spec::Version;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::basics::time::Timestamp;

const ONE: BrokerId = BrokerId(1);

/// Kills and fences broker 1. Returns the times before and after.
fn fenced(lab: &mut Lab) -> (Timestamp, Timestamp) {
    let before = lab.now;
    lab.inject("kill b1");
    lab.perform("fence");
    (before, lab.now)
}

fn was_in_sync(lab: &Lab, since: Timestamp) -> bool {
    lab.kafka
        .truth()
        .was_in_sync(lab.partitions()[0], ONE, since)
}

#[test]
fn removed_isr_member_was_in_sync_until_removal() {
    for version in [Version::V4_3, Version::V3_9] {
        let mut lab = Lab::new(&usual(version, 1), 1);
        assert!(was_in_sync(&lab, lab.now));
        let (before, _) = fenced(&mut lab);
        assert!(was_in_sync(&lab, before), "{version:?}");

        // Brokers of 3.9 may need half a second to apply the change.
        lab.run(secs(2.0));
        assert!(!was_in_sync(&lab, lab.now), "{version:?}");
        assert!(was_in_sync(&lab, before), "{version:?}");
        lab.run(secs(11.0));
        assert!(
            was_in_sync(&lab, before),
            "{version:?}: the history does not go back that far"
        );

        assert!(!was_in_sync(&lab, lab.now), "{version:?}");
    }
}

#[test]
fn outdated_broker_still_reports_old_isr() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 2);
    lab.inject("controller-freeze b3");
    let (_, after) = fenced(&mut lab);
    assert!(
        was_in_sync(&lab, after),
        "broker 3 still reports the old ISR"
    );
    lab.heal("controller-freeze b3");
    lab.run(secs(2.0));
    assert!(
        was_in_sync(&lab, after),
        "broker 3 may have reported the old ISR until it was healed"
    );

    assert!(!was_in_sync(&lab, lab.now));
}

#[test]
fn fault_resets_how_long_a_broker_has_read_metadata() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 3);
    assert!(
        lab.kafka
            .truth()
            .reading_metadata_for(ONE)
            .is_some_and(|span| secs(20.0) <= span)
    );
    for fault in ["hang b1", "controller-cut b1", "disk-freeze b1"] {
        lab.inject(fault);
        assert_eq!(lab.kafka.truth().reading_metadata_for(ONE), None, "{fault}");
        lab.heal(fault);
        lab.run(secs(1.0));
        assert!(
            lab.kafka
                .truth()
                .reading_metadata_for(ONE)
                .is_some_and(|span| span < secs(1.0)),
            "{fault}"
        );
    }

    lab.inject("client-cut b1");
    lab.run(secs(1.0));
    assert!(
        lab.kafka
            .truth()
            .reading_metadata_for(ONE)
            .is_some_and(|span| secs(1.0) <= span)
    );
}

#[test]
fn requests_on_a_frozen_connection_wait_in_a_queue() {
    let mut lab = Lab::new(&usual(Version::V4_3, 1), 4);
    let client = Client::Node(NodeId(1));
    let queued = |lab: &Lab| lab.kafka.truth().longest_queues().get(&client).copied();
    lab.inject("client-freeze b1");
    for _ in 0..3 {
        lab.send(
            client,
            Endpoint::Broker(ONE),
            Request::Metadata(BTreeSet::new()),
        );
    }

    lab.run(Duration::from_millis(100));
    assert_eq!(queued(&lab), Some(3));
    assert_eq!(
        lab.kafka
            .truth()
            .longest_queues()
            .get(&Client::Node(NodeId(2))),
        None
    );

    lab.heal("client-freeze b1");
    lab.run(secs(1.0));
    assert_eq!(queued(&lab), Some(0));
}
