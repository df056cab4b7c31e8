//! Extra probes that a decision waits for.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fixtures::{FOLLOWER, auto};
use super::world::{VICTIM, World};
use crate::event::{Event, NodeRole};
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::observation::ProbeRequest;

/// Both other nodes see a crash that the trio leader has not noticed yet.
const SEEN_BY_OTHERS: &str = "n2 sees b1 refused 50ms sent 5s\nn3 sees b1 refused 50ms sent 5s\n\
    n2 metadata b1 caught-up records 0\nn3 metadata b1 caught-up records 0\n";

/// Like `SEEN_BY_OTHERS`, but the crash is older than the time for which detection waits for
/// metadata.
const SEEN_FOR_LONG: &str = "n2 sees b1 refused 1100ms sent 5s\nn3 sees b1 refused 1100ms sent 5s\n\
    n2 metadata b1 caught-up records 0\nn3 metadata b1 caught-up records 0\n";

/// A second broker fails a moment after the first.
const TWO_SEEN_BY_OTHERS: &str = "n2 sees b1 refused 110ms sent 5s\n\
                                  n3 sees b1 refused 110ms sent 5s\n\
                                  n2 sees b2 refused 50ms sent 5s\n\
                                  n3 sees b2 refused 50ms sent 5s\n";

/// A trio leader that read the metadata 300 ms ago.
fn metadata_from_brokers() -> World {
    let mut world = auto();
    world.poll();
    world.skip(Duration::from_millis(300));
    world
}

/// The attempt number of each metadata request.
fn attempts(world: &World) -> Vec<usize> {
    world
        .metadata_requests
        .iter()
        .map(|(attempt, _)| *attempt)
        .collect()
}

#[test]
fn only_the_trio_leader_requests_log_end_offsets() {
    let asked = |role: Option<NodeRole>| {
        let mut world = auto();
        role.into_iter()
            .for_each(|role| world.event(Event::Role(role)));
        world.lose(VICTIM);
        world.tick_after(Duration::from_millis(200));
        world
            .probes
            .iter()
            .filter(|probe| matches!(probe, ProbeRequest::Offsets { .. }))
            .count()
    };

    assert_eq!(asked(None), 1);
    assert_eq!(asked(Some(FOLLOWER)), 0);
}

#[test]
fn conflicting_views_make_all_nodes_ping_every_second() {
    let mut world = auto();
    world.pinged.clear();
    world.peers_say("n2 sees b1 timed-out 900ms sent 5s\n");
    let all: Vec<_> = (1..=3).map(|node| (NodeId(node), VICTIM)).collect();
    assert_eq!(world.pinged, all);
    world.pass(Duration::from_millis(750));
    assert_eq!(world.pinged, all);
    world.pass(Duration::from_millis(500));
    assert_eq!(world.pinged.len(), 6);
    world.peers_say("");
    world.read_back_for(Duration::from_secs(3));
    assert_eq!(world.pinged.len(), 6);
}

#[test]
fn failure_seen_by_other_nodes_requests_metadata_at_once() {
    let mut world = metadata_from_brokers();
    world.peers_say(SEEN_BY_OTHERS);
    assert_eq!(world.metadata_requests, [(0, BTreeSet::from([VICTIM]))]);
    world.commit();
    assert!(!world.kinds().contains(&"opened"));
    world.skip(Duration::from_millis(5));
    world.report_metadata();
    world.commit();
    assert!(
        world.kinds().contains(&"opened") && !world.sent.is_empty(),
        "{:?}",
        world.kinds()
    );
}

#[test]
fn metadata_request_without_response_is_repeated_for_a_second() {
    let mut world = metadata_from_brokers();
    world.peers_say(SEEN_BY_OTHERS);
    world.tick_after(Duration::from_millis(150));
    assert_eq!(world.metadata_requests.len(), 1);
    world.tick_after(Duration::from_millis(250));
    assert_eq!(
        attempts(&world),
        [0, 1],
        "the second request goes to other brokers"
    );

    world.tick_after(Duration::from_millis(600));
    let asked = world.metadata_requests.len();
    world.peers_say(SEEN_FOR_LONG);
    world.tick_after(Duration::from_millis(250));
    assert_eq!(world.metadata_requests.len(), asked);
    world.commit();
    assert!(world.kinds().contains(&"opened"), "{:?}", world.kinds());
}

#[test]
fn second_failure_requests_metadata_again() {
    let mut world = metadata_from_brokers();
    world.peers_say(SEEN_BY_OTHERS);
    world.skip(Duration::from_millis(60));
    world.peers_say(TWO_SEEN_BY_OTHERS);
    let asked = [
        (0, BTreeSet::from([VICTIM])),
        (1, BTreeSet::from([VICTIM, BrokerId(2)])),
    ];
    assert_eq!(world.metadata_requests, asked);
}

#[test]
fn metadata_request_without_response_goes_to_other_brokers() {
    let mut world = metadata_from_brokers();
    world.lose(VICTIM);
    assert_eq!(attempts(&world), [0], "after the second refused connection");
    world.peers_say(SEEN_BY_OTHERS);
    assert_eq!(attempts(&world), [0]);
    world.tick_after(Duration::from_millis(300));
    assert_eq!(
        attempts(&world),
        [0, 1],
        "the trio leader continues with the next brokers"
    );
}
