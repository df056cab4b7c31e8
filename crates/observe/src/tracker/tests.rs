//! Tests of the tracker. Times are in milliseconds since the start of the test.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use tanist_failover::fixture::{self, PLAIN, offsets_reading, partition};
use tanist_model::basics::ids::{LeaderEpoch, Offset};
use tanist_model::failover::observation::{
    BrokerObservation, LocalHealthSample, LogEndOffset, MetadataLagState, MetadataReading,
    ProbeError, QuorumReading,
};
use tanist_model::kafka::metadata::{BrokerState, Registration};

/// A tracker, and the probes that it has requested.
struct Story {
    tracker: BrokerTracker,
    probes: Vec<ProbeRequest>,
}

fn at(ms: u64) -> Timestamp {
    Timestamp(1000 * (100_000 + ms))
}

fn path() -> Listener {
    Listener("CLIENTS".into())
}

impl Story {
    /// Three brokers that have responded every 250 ms for five seconds, until time 0.
    fn healthy() -> Self {
        let tracker = BrokerTracker::new(NodeId(1), &Policy::default(), path(), BTreeSet::new());
        let mut story = Self {
            tracker,
            probes: Vec::new(),
        };
        story.tracker.readings.note_metadata(&metadata_reading(0));
        for quarter in 0..20 {
            let now = at(0).minus(Duration::from_millis(250 * (19 - quarter)));
            for broker in 1..=3 {
                story.fact(now, responded(broker, now));
            }
        }

        for broker in (1..=3).map(BrokerId) {
            let end = LogEndOffset {
                offset: Offset(1),
                leader_epoch: Some(LeaderEpoch(1)),
            };
            let log_end_offsets = metadata_reading(0)
                .metadata
                .partitions
                .keys()
                .map(|id| (*id, end))
                .collect();

            story.fact(
                at(0),
                Fact::Offsets(offsets_reading(broker.0, at(0), log_end_offsets)),
            );
        }

        story.probes.clear();
        story
    }

    /// The brokers of `healthy`, after they have fetched the metadata log up to offset 12 at 1000
    /// ms.
    fn caught_up() -> Self {
        let mut story = Self::healthy();
        for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
            story.metadata_lag(ms, [Some(offset); 3]);
        }
        story
    }

    fn fact(&mut self, at: Timestamp, fact: Fact) -> bool {
        let update = self.tracker.note(&Observation { at, fact });
        self.probes.extend(update.probes);
        update.changed
    }

    fn connection_event(&mut self, ms: u64, event: ConnectionEvent) {
        self.fact(
            at(ms),
            Fact::Connection {
                broker: BrokerId(1),
                listener: path(),
                event,
            },
        );
    }

    fn tick(&mut self, ms: u64) -> bool {
        // The other brokers keep responding. Otherwise this node's local health would get worse.
        for broker in 2..=3 {
            self.fact(at(ms), responded(broker, at(ms)));
        }
        let update = self.tracker.tick(at(ms));
        self.probes.extend(update.probes);
        update.changed
    }

    fn responds(&mut self, ms: u64) {
        self.fact(at(ms), responded(1, at(ms)));
    }

    /// The broker responds, is silent for some time, and responds again.
    fn pauses(&mut self, ms: u64, lasts: u64) {
        self.responds(ms);
        for later in (50..lasts).step_by(50) {
            self.tick(ms + later);
        }
        self.responds(ms + lasts);
    }

    fn metadata_lag(&mut self, ms: u64, offsets: [Option<u64>; 3]) {
        self.quorum_reading(9, ms, offsets);
    }

    fn quorum_reading(&mut self, controller: i32, ms: u64, offsets: [Option<u64>; 3]) {
        let brokers = (1..)
            .map(BrokerId)
            .zip(offsets)
            .filter_map(|(id, offset)| Some((id, Offset(offset?))))
            .collect();
        self.fact(
            at(ms + 5),
            Fact::Quorum(QuorumReading::sample(
                controller,
                at(ms),
                Offset(0),
                brokers,
            )),
        );
    }

    fn offsets(&mut self, ms: u64, broker: i32, offset: u64, epoch: i32) -> bool {
        let end = LogEndOffset {
            offset: Offset(offset),
            leader_epoch: Some(LeaderEpoch(epoch)),
        };
        let log_end_offsets = [(partition(0), end)].into();
        self.fact(
            at(ms),
            Fact::Offsets(offsets_reading(broker, at(ms), log_end_offsets)),
        )
    }

    fn sees(&self, ms: u64) -> BrokerObservation {
        self.tracker.report(at(ms)).brokers[&BrokerId(1)].clone()
    }

    fn reachability(&self) -> Reachability {
        self.sees(0).reachability
    }
}

fn responded(broker: i32, sent_at: Timestamp) -> Fact {
    let outcome = PingOutcome::Responded {
        rtt: Duration::from_millis(1),
    };
    Fact::Ping {
        broker: BrokerId(broker),
        listener: path(),
        sent_at,
        outcome,
    }
}

fn metadata_reading(ms: u64) -> MetadataReading {
    fixture::metadata_reading(PLAIN, at(ms))
}

fn refused_twice(story: &mut Story) {
    refused_twice_after(story, 0);
}

fn refused_twice_after(story: &mut Story, ms: u64) {
    story.connection_event(ms + 10, ConnectionEvent::Closed);
    story.connection_event(ms + 30, ConnectionEvent::Refused);
    story.connection_event(ms + 50, ConnectionEvent::Refused);
}

#[test]
fn two_refused_connections_make_a_broker_unreachable() {
    let mut story = Story::healthy();
    story.connection_event(10, ConnectionEvent::Closed);
    assert_eq!(story.reachability(), Reachability::Late);
    assert!(
        matches!(story.probes[..], [ProbeRequest::Ping(_)]),
        "{:?}",
        story.probes
    );
    story.connection_event(30, ConnectionEvent::Refused);
    assert_eq!(story.reachability(), Reachability::Late);
    story.probes.clear();
    story.connection_event(50, ConnectionEvent::Refused);
    assert_eq!(story.reachability(), Reachability::Refused);
    let excluded = || [BrokerId(1)].into();

    assert_eq!(
        story.probes,
        [
            ProbeRequest::Quorum {
                excluded: excluded()
            },
            ProbeRequest::ClusterMetadata {
                excluded: excluded(),
                attempt: 0
            }
        ]
    );

    assert_eq!(story.sees(80).unchanged_for, Duration::from_millis(30));
}

#[test]
fn silent_broker_is_late_and_then_times_out() {
    let mut story = Story::healthy();
    assert!(!story.tick(375));
    assert_eq!(story.reachability(), Reachability::Reachable);
    assert!(story.tick(376), "a change is reported at once");
    assert_eq!(
        (story.reachability(), &story.probes[..]),
        (Reachability::Late, &[ProbeRequest::Ping(BrokerId(1))][..])
    );
    story.tick(3000);
    assert_eq!(story.reachability(), Reachability::Late);
    story.tick(3001);
    assert_eq!(story.reachability(), Reachability::TimedOut);
    assert_eq!(
        story.sees(3001).silent_for,
        Some(Duration::from_millis(3001))
    );
}

#[test]
fn broker_is_healthy_after_responding_for_ten_seconds() {
    let mut story = Story::healthy();
    refused_twice(&mut story);
    story.connection_event(2000, ConnectionEvent::Opened);
    assert_eq!(story.reachability(), Reachability::Recovering);
    for ms in (2250..12_000).step_by(250) {
        story.responds(ms);
        story.tick(ms);
        assert_eq!(story.reachability(), Reachability::Recovering, "at {ms}");
    }

    // This response shows the other nodes that the broker works again, although it is still
    // recovering.
    assert_eq!(
        story.sees(11_800).last_success_sent_ago,
        Some(Duration::from_millis(50))
    );
    story.responds(12_000);
    assert_eq!(story.reachability(), Reachability::Reachable);
}

#[test]
fn gap_in_the_responses_restarts_the_recovery_time() {
    let mut story = Story::healthy();
    refused_twice(&mut story);
    for ms in (2000..11_000).step_by(250) {
        story.responds(ms);
    }
    story.tick(11_500);
    story.responds(12_100);
    assert_eq!(story.reachability(), Reachability::Recovering);
}

#[test]
fn broker_with_a_failed_probe_is_unknown_not_unreachable() {
    for error in [ProbeError::Denied, ProbeError::Local] {
        let mut story = Story::healthy();
        story.fact(
            at(100),
            Fact::Unavailable {
                broker: Some(BrokerId(1)),
                probe: ProbeKind::Ping,
                error,
            },
        );
        story.tick(60_000);
        assert_eq!(story.reachability(), Reachability::Unknown(error));
    }
}

fn closed_early() -> Fact {
    Fact::Unavailable {
        broker: Some(BrokerId(1)),
        probe: ProbeKind::Connection,
        error: ProbeError::ClosedEarly,
    }
}

#[test]
fn early_closes_count_once_the_open_connection_has_closed() {
    let mut story = Story::healthy();
    story.fact(at(50), closed_early());
    assert_eq!(story.reachability(), Reachability::Reachable);

    story.connection_event(100, ConnectionEvent::Closed);
    story.fact(at(150), closed_early());
    assert_eq!(story.reachability(), Reachability::Closed);
}

#[test]
fn early_closes_do_not_hide_a_silent_connection() {
    let mut story = Story::healthy();
    for ms in (500..4000).step_by(250) {
        story.tick(ms);
        story.fact(at(ms), closed_early());
    }
    assert_eq!(story.reachability(), Reachability::TimedOut);
}

#[test]
fn silence_begins_when_a_throttle_ends() {
    let mut story = Story::healthy();
    let throttled = Fact::Ping {
        broker: BrokerId(1),
        listener: path(),
        sent_at: at(0),
        outcome: PingOutcome::Throttled {
            rtt: Duration::ZERO,
            muted_for: Duration::from_secs(4),
        },
    };
    story.fact(at(0), throttled);

    story.tick(4100);
    assert_eq!(story.reachability(), Reachability::Reachable);
    assert!(story.sees(4100).healthy_for.is_some());

    story.tick(7100);
    assert_eq!(story.reachability(), Reachability::TimedOut);
}

#[test]
fn first_response_of_the_next_controller_is_reported_at_once() {
    let mut story = Story::caught_up();
    story.tick(4000);
    assert_eq!(story.reachability(), Reachability::TimedOut);

    let reading = |ms| Fact::Quorum(QuorumReading::sample(8, at(ms), Offset(0), [].into()));
    assert!(story.fact(at(4105), reading(4100)));
    assert!(!story.fact(at(4115), reading(4110)));
}

fn no_route() -> Fact {
    Fact::Unavailable {
        broker: Some(BrokerId(1)),
        probe: ProbeKind::Connection,
        error: ProbeError::NoRoute,
    }
}

#[test]
fn lost_route_to_one_broker_counts_as_silence() {
    let mut story = Story::healthy();
    for ms in (500..=3000).step_by(250) {
        story.tick(ms);
        story.fact(at(ms), no_route());
        assert_eq!(story.reachability(), Reachability::Late);
    }

    story.fact(at(3250), no_route());
    story.tick(3250);
    assert_eq!(story.reachability(), Reachability::TimedOut);
}

#[test]
fn lost_route_while_no_broker_responds_is_unknown() {
    let mut story = Story::healthy();
    story.fact(at(1500), no_route());
    story.tick(60_000);
    assert_eq!(
        story.reachability(),
        Reachability::Unknown(ProbeError::NoRoute)
    );
}

#[test]
fn broker_that_never_had_a_route_is_unknown() {
    let mut story = Story::healthy();
    story.tracker.connections.remove(&BrokerId(1));
    story.fact(at(100), no_route());
    story.tick(60_000);
    assert_eq!(
        story.reachability(),
        Reachability::Unknown(ProbeError::NoRoute)
    );
}

#[test]
fn broker_that_was_never_probed_stays_unknown() {
    let mut story = Story::healthy();
    story
        .tracker
        .connections
        .insert(BrokerId(1), BrokerConnection::new(at(0)));
    story.tick(60_000);
    assert_eq!(
        story.reachability(),
        Reachability::Unknown(ProbeError::NotTried)
    );

    story.connection_event(60_100, ConnectionEvent::TimedOut);
    story.tick(60_150);
    assert_eq!(
        story.reachability(),
        Reachability::TimedOut,
        "silent since the tracker started"
    );
}

#[test]
fn fenced_and_removed_brokers_do_not_worsen_the_local_health() {
    let local_health = |state: Option<BrokerState>| {
        let mut story = Story::healthy();
        let mut reading = metadata_reading(1);
        let metadata = Arc::make_mut(&mut reading.metadata);
        for broker in [1, 2].map(BrokerId) {
            let registration = metadata.brokers.remove(&broker).unwrap();
            metadata.brokers.extend(state.map(|state| {
                (
                    broker,
                    Registration {
                        state,
                        ..registration
                    },
                )
            }));
        }

        story.tracker.readings.note_metadata(&reading);
        for ms in (250..9000).step_by(250) {
            story.fact(at(ms), responded(3, at(ms)));
            let _ = story.tracker.tick(at(ms));
        }

        story.tracker.local_health()
    };

    let active = local_health(Some(BrokerState::Active));
    assert!(
        active >= 4,
        "two of three brokers are silent, but Kafka has not fenced them"
    );
    assert_eq!(local_health(Some(BrokerState::Fenced)), 0);
    assert_eq!(local_health(None), 0);
}

#[test]
fn growing_logs_show_client_traffic() {
    let mut story = Story::healthy();
    story.offsets(40, 2, 90, 7);
    refused_twice(&mut story);
    story.offsets(60, 2, 100, 7);
    assert_eq!(
        story.sees(60).client_traffic,
        ClientTraffic::Unknown,
        "growth before the failure does not count"
    );

    story.offsets(100, 2, 100, 7);
    assert_eq!(
        story.sees(100).client_traffic,
        ClientTraffic::Unknown,
        "the readings are too close together"
    );
    story.offsets(320, 2, 100, 7);
    assert_eq!(story.sees(320).client_traffic, ClientTraffic::None);
    story.offsets(400, 2, 101, 7);
    assert_eq!(story.sees(400).client_traffic, ClientTraffic::Active(1));
    story.offsets(700, 2, 101, 7);
    assert_eq!(story.sees(700).client_traffic, ClientTraffic::None);
}

#[test]
fn log_end_offsets_are_requested_unless_the_broker_lags() {
    let offsets = |probes: &[ProbeRequest]| {
        probes
            .iter()
            .filter(|probe| matches!(probe, ProbeRequest::Offsets { .. }))
            .count()
    };
    let mut story = Story::healthy();
    refused_twice(&mut story);
    for (ms, expected) in [(199, 0), (200, 1), (499, 1), (500, 2)] {
        story.tick(ms);
        assert_eq!(offsets(&story.probes), expected, "{ms}");
    }

    for ms in (600..60_000).step_by(100) {
        story.tick(ms);
    }

    assert_eq!(
        offsets(&story.probes),
        10,
        "the number of requests is limited"
    );
    let mut lagging = Story::healthy();
    for (ms, offset) in [(0, 10), (500, 11), (1000, 12)] {
        lagging.metadata_lag(ms, [Some(10), Some(offset), Some(offset)]);
    }

    refused_twice_after(&mut lagging, 1000);
    lagging.tick(1400);
    assert_eq!(offsets(&lagging.probes), 0);
}

#[test]
fn growth_under_a_new_leader_is_no_client_traffic() {
    let mut story = Story::healthy();
    refused_twice(&mut story);
    story.offsets(60, 2, 100, 7);
    story.offsets(400, 2, 150, 8);
    assert_eq!(story.sees(400).client_traffic, ClientTraffic::Unknown);
    let reading = fixture::metadata_reading(&PLAIN.replace("led b1", "led b2"), at(500));
    story.fact(at(500), Fact::ClusterMetadata(reading));
    story.offsets(800, 2, 200, 8);
    story.offsets(1200, 2, 300, 8);
    assert_eq!(story.sees(1200).client_traffic, ClientTraffic::Unknown);
}

#[test]
fn long_pause_extends_the_timeout_for_a_day() {
    let mut story = Story::healthy();
    let timeout_ms = |story: &Story, ms| story.sees(ms).timeout.as_millis();
    story.pauses(10_000, 1900);
    assert_eq!(
        timeout_ms(&story, 20_000),
        3000,
        "the usual timeout is long enough"
    );
    story.pauses(20_000, 2200);
    assert_eq!(timeout_ms(&story, 30_000), 3300);
    story.pauses(30_000, 2100);
    assert_eq!(timeout_ms(&story, 40_000), 3300, "the longest pause counts");
    story.pauses(40_000, 5000);
    assert_eq!(timeout_ms(&story, 50_000), 6000, "there is an upper limit");
    let day = 24 * 3_600_000;
    assert_eq!(
        (timeout_ms(&story, day), timeout_ms(&story, day + 50_000)),
        (6000, 3000)
    );
}

#[test]
fn restart_ends_the_long_pauses() {
    let mut story = Story::healthy();
    story.pauses(20_000, 2200);
    assert_eq!(story.sees(25_000).long_pauses, 1);

    refused_twice_after(&mut story, 25_000);
    story.responds(40_000);
    assert_eq!(story.sees(40_000).long_pauses, 0);
}

#[test]
fn long_pauses_count_for_ten_minutes() {
    let mut story = Story::healthy();
    story.pauses(10_000, 1900);
    assert_eq!(story.sees(20_000).long_pauses, 0);
    story.pauses(20_000, 2200);
    story.pauses(30_000, 7000);
    assert_eq!(story.sees(40_000).long_pauses, 2);
    assert_eq!(story.sees(630_000).long_pauses, 1);
    assert_eq!(story.sees(640_000).long_pauses, 0);
}

#[test]
fn slow_responses_are_reported_in_steps_of_half_a_second() {
    let mut story = Story::healthy();
    let mut delay_after = |responses: u64, took: u64| {
        (0..responses).for_each(|_| {
            story.fact(at(10_000), responded(1, at(10_000 - took)));
        });
        story
            .sees(10_000)
            .slow_responses
            .map(|delay| delay.as_millis())
    };

    assert_eq!(delay_after(50, 300), None);
    assert_eq!(
        delay_after(1, 1400),
        None,
        "one slow response is not enough"
    );
    assert_eq!(delay_after(50, 1400), Some(1000));
    assert_eq!(delay_after(50, 1), None);
}

#[test]
fn broker_that_needs_seconds_for_each_response_is_slow() {
    let mut story = Story::healthy();
    let took = 7000;
    for sent in (0..10).map(|response| response * took) {
        for later in (50..took).step_by(50) {
            story.tick(sent + later);
        }
        story.fact(at(sent + took), responded(1, at(sent)));
    }
    assert_eq!(story.sees(70_000).long_pauses, 1, "only the first response");

    story.tick(73_500);
    assert_eq!(story.reachability(), Reachability::TimedOut);
    assert!(story.sees(76_000).slow_responses.is_some());
    assert_eq!(story.sees(90_000).slow_responses, None, "now it hangs");
}

#[test]
fn broker_that_accepts_no_new_connections_still_counts_as_reachable() {
    let mut story = Story::healthy();
    let new_connection = |error: Option<ProbeError>| Fact::NewConnection {
        broker: BrokerId(1),
        error,
    };
    story.fact(at(10), new_connection(Some(ProbeError::ClosedEarly)));
    assert_eq!(
        story.sees(20).new_connection_error,
        Some(ProbeError::ClosedEarly)
    );

    assert_eq!(story.reachability(), Reachability::Reachable);
    story.fact(at(30), new_connection(None));
    assert_eq!(story.sees(40).new_connection_error, None);
}

#[test]
fn outage_does_not_count_as_a_pause() {
    let mut story = Story::healthy();
    story.pauses(10_000, 6001);
    assert_eq!(story.sees(20_000).timeout, Duration::from_secs(3));
}

#[test]
fn pause_of_this_node_does_not_count_as_a_pause_of_the_broker() {
    // The responses arrive before the first late tick, or after it.
    let mut story = Story::healthy();
    story.responds(5000);
    assert_eq!(story.sees(5000).timeout, Duration::from_secs(3));
    let late = LocalHealthSample {
        timer_lag: Duration::from_secs(5),
        slowest_fsync: Duration::ZERO,
    };
    story.fact(at(10_000), Fact::LocalHealth(late));
    story.tick(10_000);
    story.responds(10_001);
    assert_eq!(story.sees(10_001).timeout, Duration::from_secs(3));
}

#[test]
fn closed_connection_shortens_the_timeout() {
    let mut story = Story::healthy();
    story.connection_event(10, ConnectionEvent::Closed);
    story.tick(1000);
    assert_eq!(story.reachability(), Reachability::Late);
    story.tick(1001);
    assert_eq!(story.reachability(), Reachability::TimedOut);
}

#[test]
fn status_shows_pause_and_timeout() {
    let mut story = Story::healthy();
    story.pauses(10_000, 2200);
    let view = story
        .tracker
        .detection(BrokerId(1), at(20_000))
        .expect("known");
    assert_eq!(
        (view.longest_pause.as_millis(), view.timeout.as_millis()),
        (2200, 3300)
    );
    assert_eq!(story.tracker.detection(BrokerId(9), at(0)), None);
}

#[test]
fn log_end_offsets_are_reported_at_once_while_a_broker_is_unreachable() {
    let mut story = Story::healthy();
    assert!(!story.offsets(5, 2, 5, 7));
    refused_twice(&mut story);
    assert!(story.offsets(80, 2, 5, 7));
}

#[test]
fn crash_causes_one_metadata_request_to_brokers() {
    let mut story = Story::healthy();
    story.tracker.readings = Readings::default();
    story.tracker.readings.note_metadata(&metadata_reading(0));
    let requests = |story: &Story| {
        story
            .probes
            .iter()
            .filter(|probe| matches!(probe, ProbeRequest::ClusterMetadata { .. }))
            .count()
    };

    story.connection_event(10, ConnectionEvent::Closed);
    assert_eq!(requests(&story), 0, "the broker may still be reachable");
    refused_twice(&mut story);
    assert_eq!(requests(&story), 1);
}

#[test]
fn metadata_is_reported_at_once_while_a_broker_is_unreachable() {
    let mut story = Story::healthy();
    assert!(!story.fact(at(6), Fact::ClusterMetadata(metadata_reading(5))));
    refused_twice(&mut story);
    assert!(story.fact(at(65), Fact::ClusterMetadata(metadata_reading(60))));
}

#[test]
fn killed_broker_lags_after_the_grace_period() {
    let mut story = Story::caught_up();
    story.metadata_lag(1250, [Some(12); 3]);
    assert_eq!(
        story.sees(1300).metadata_lag.state,
        MetadataLagState::CaughtUp
    );
    refused_twice_after(&mut story, 1300);
    story.metadata_lag(1360, [Some(12); 3]);
    assert_eq!(
        story.sees(1400).metadata_lag.records_since_unreachable,
        0,
        "there is no new record yet"
    );

    story.metadata_lag(1500, [Some(12), Some(13), Some(13)]);
    assert_eq!(
        story.sees(1510).metadata_lag.state,
        MetadataLagState::CaughtUp,
        "still within the grace period"
    );
    story.metadata_lag(1544, [Some(12), Some(13), Some(13)]);
    assert_eq!(story.sees(1550).metadata_lag.records_since_unreachable, 0);
    story.metadata_lag(1545, [Some(12), Some(13), Some(13)]);
    let quorum = story.sees(1600).metadata_lag;

    assert_eq!(
        (
            quorum.state,
            quorum.records_since_unreachable,
            quorum.lagged_since_unreachable
        ),
        (MetadataLagState::Lagging(1), 1, true)
    );
}

#[test]
fn broker_cut_off_from_clients_catches_up() {
    let mut story = Story::caught_up();
    refused_twice_after(&mut story, 1300);
    story.metadata_lag(1360, [Some(12); 3]);
    story.metadata_lag(1400, [Some(13); 3]);
    let quorum = story.sees(1410).metadata_lag;
    assert_eq!(
        (
            quorum.state,
            quorum.records_since_unreachable,
            quorum.lagged_since_unreachable
        ),
        (MetadataLagState::CaughtUp, 1, false)
    );
}

#[test]
fn offset_reached_before_the_failure_does_not_count() {
    let mut story = Story::caught_up();
    // All brokers reached offset 13 at 1100 ms, and b1 died at 1300 ms. The first reading after the
    // failure shows 13.
    refused_twice_after(&mut story, 1300);
    story.metadata_lag(1360, [Some(13); 3]);
    assert_eq!(story.sees(1370).metadata_lag.records_since_unreachable, 0);
}

#[test]
fn broker_missing_in_the_response_lags() {
    let mut story = Story::caught_up();
    story.metadata_lag(1250, [Some(12); 3]);
    story.metadata_lag(1500, [None, Some(13), Some(13)]);
    assert!(story.sees(1510).metadata_lag.state.is_lagging());
}

#[test]
fn lag_is_unknown_for_two_records_after_a_controller_change() {
    let mut story = Story::caught_up();
    assert_eq!(
        story.sees(1010).metadata_lag.state,
        MetadataLagState::CaughtUp
    );
    story.quorum_reading(8, 1250, [None, Some(12), Some(12)]);
    assert_eq!(
        story.sees(1260).metadata_lag.state,
        MetadataLagState::Unknown
    );

    story.quorum_reading(8, 1500, [None, Some(13), Some(13)]);
    assert_eq!(
        story.sees(1510).metadata_lag.state,
        MetadataLagState::Unknown
    );
    story.quorum_reading(8, 2000, [None, Some(14), Some(14)]);
    assert_eq!(
        story.sees(2010).metadata_lag.state,
        MetadataLagState::Missing
    );
}

#[test]
fn old_reading_makes_lag_and_controller_unknown() {
    let story = Story::caught_up();
    assert!(story.tracker.report(at(3000)).reaches_controller);
    assert_eq!(
        story.sees(3005).metadata_lag.state,
        MetadataLagState::CaughtUp
    );
    assert!(!story.tracker.report(at(3006)).reaches_controller);
    assert_eq!(
        story.sees(3006).metadata_lag.state,
        MetadataLagState::Unknown
    );
}
