//! Tests of the metadata lag.

use super::*;

#[test]
fn killed_broker_lags_after_the_grace_period() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12), (1250, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    assert_eq!(story.sees(1300).metadata_lag.state, MetadataLagState::CaughtUp);
    story.connection_event(1310, ConnectionEvent::Closed);
    story.connection_event(1330, ConnectionEvent::Refused);
    story.connection_event(1350, ConnectionEvent::Refused);
    story.metadata_lag(1360, [Some(12); 3]);
    assert_eq!(story.sees(1400).metadata_lag.records_since_unreachable, 0, "there is no new record yet");
    story.metadata_lag(1500, [Some(12), Some(13), Some(13)]);
    assert_eq!(story.sees(1510).metadata_lag.state, MetadataLagState::CaughtUp, "still within the grace period");
    story.metadata_lag(1544, [Some(12), Some(13), Some(13)]);
    assert_eq!(story.sees(1550).metadata_lag.records_since_unreachable, 0);
    story.metadata_lag(1545, [Some(12), Some(13), Some(13)]);
    let quorum = story.sees(1600).metadata_lag;
    assert_eq!(
        (quorum.state, quorum.records_since_unreachable, quorum.lagged_since_unreachable),
        (MetadataLagState::Lagging(1), 1, true)
    );
}

#[test]
fn broker_cut_off_from_clients_catches_up() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    story.connection_event(1310, ConnectionEvent::Closed);
    story.connection_event(1330, ConnectionEvent::Refused);
    story.connection_event(1350, ConnectionEvent::Refused);
    story.metadata_lag(1360, [Some(12); 3]);
    story.metadata_lag(1400, [Some(13); 3]);
    let quorum = story.sees(1410).metadata_lag;
    assert_eq!(
        (quorum.state, quorum.records_since_unreachable, quorum.lagged_since_unreachable),
        (MetadataLagState::CaughtUp, 1, false)
    );
}

#[test]
fn offset_reached_before_the_failure_does_not_count() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    // All brokers reached offset 13 at 1100 ms, and b1 died at 1300 ms. The first reading after the failure shows 13.
    story.connection_event(1310, ConnectionEvent::Closed);
    story.connection_event(1330, ConnectionEvent::Refused);
    story.connection_event(1350, ConnectionEvent::Refused);
    story.metadata_lag(1360, [Some(13); 3]);
    assert_eq!(story.sees(1370).metadata_lag.records_since_unreachable, 0);
}

#[test]
fn broker_missing_in_the_answer_lags() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12), (1250, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    story.metadata_lag(1500, [None, Some(13), Some(13)]);
    assert!(story.sees(1510).metadata_lag.state.is_lagging());
}

#[test]
fn lag_is_unknown_for_two_records_after_a_controller_change() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    assert_eq!(story.sees(1010).metadata_lag.state, MetadataLagState::CaughtUp);
    story.quorum_reading(8, 1250, [None, Some(12), Some(12)]);
    assert_eq!(story.sees(1260).metadata_lag.state, MetadataLagState::Unknown);
    story.quorum_reading(8, 1500, [None, Some(13), Some(13)]);
    assert_eq!(story.sees(1510).metadata_lag.state, MetadataLagState::Unknown);
    story.quorum_reading(8, 2000, [None, Some(14), Some(14)]);
    assert_eq!(story.sees(2010).metadata_lag.state, MetadataLagState::Missing);
}

#[test]
fn old_reading_makes_lag_and_controller_unknown() {
    let mut story = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
        story.metadata_lag(ms, [Some(offset); 3]);
    }
    assert!(story.tracker.report(at(3000)).reaches_controller);
    assert_eq!(story.sees(3005).metadata_lag.state, MetadataLagState::CaughtUp);
    assert!(!story.tracker.report(at(3006)).reaches_controller);
    assert_eq!(story.sees(3006).metadata_lag.state, MetadataLagState::Unknown);
}
