//! Tests of the readings.

use super::*;
use tanist_failover::fixture::{
    PLAIN, log_dirs_reading, metadata_reading, offsets_reading, parse, partition,
};
use tanist_model::basics::ids::{LeaderEpoch, Offset};
use tanist_model::failover::observation::LogEndOffset;
use tanist_model::failover::replication::StuckRemedy;

fn at(ms: u64) -> Timestamp {
    Timestamp(1000 * ms)
}

fn leader(readings: &Readings) -> (Option<BrokerId>, LeaderEpoch) {
    let partition = &readings
        .metadata
        .as_ref()
        .expect("metadata")
        .metadata
        .partitions[&partition(0)];
    (partition.leader, partition.leader_epoch)
}

const MOVED: &str = "broker b1 rack a\n\
                     broker b2 rack b\n\
                     broker b3 rack c\n\
                     p0..p5 led b2 of 1,2,3 isr 2,3 min 2 e 8\n";

#[test]
fn older_leader_epoch_does_not_undo_an_election() {
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(MOVED, at(1)));
    readings.note_metadata(&metadata_reading(PLAIN, at(2)));
    assert_eq!(leader(&readings), (Some(BrokerId(2)), LeaderEpoch(8)));
}

#[test]
fn metadata_response_older_than_the_last_one_is_ignored() {
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(PLAIN, at(2)));
    let fewer = PLAIN.replace("p0..p5", "p0..p1");
    readings.note_metadata(&metadata_reading(&fewer, at(1)));
    assert_eq!(
        readings
            .metadata
            .expect("metadata")
            .metadata
            .partitions
            .len(),
        6
    );
}

#[test]
fn response_for_some_partitions_keeps_the_other_log_end_offsets() {
    let reading = |sent_at, number, offset| {
        offsets_reading(
            2,
            sent_at,
            [(
                partition(number),
                LogEndOffset {
                    offset: Offset(offset),
                    leader_epoch: None,
                },
            )]
            .into(),
        )
    };

    let mut readings = Readings::default();
    readings.note_offsets(&reading(at(1), 0, 10));
    readings.note_offsets(&reading(at(3), 1, 20));
    readings.note_offsets(&reading(at(2), 1, 19));
    let since = |ms| -> Vec<(i32, u64)> {
        let ends = readings.log_end_offsets[&BrokerId(2)].since(at(ms));
        ends.iter()
            .map(|(id, end)| (id.number, end.offset.0))
            .collect()
    };

    assert_eq!(since(1), [(0, 10), (1, 20)]);
    assert_eq!(since(2), [(1, 20)], "the newer of two readings counts");
    assert_eq!(since(4), []);
}

#[test]
fn log_end_offsets_of_deleted_topics_are_dropped() {
    let end = LogEndOffset {
        offset: Offset(5),
        leader_epoch: None,
    };
    let mut readings = Readings::default();
    let reading_of = |numbers: std::ops::RangeInclusive<i32>| {
        offsets_reading(
            2,
            at(1),
            numbers.map(|number| (partition(number), end)).collect(),
        )
    };

    readings.note_metadata(&metadata_reading(PLAIN, at(1)));
    readings.note_offsets(&reading_of(0..=6));
    let count = |readings: &Readings| readings.log_end_offsets[&BrokerId(2)].since(at(0)).len();
    assert_eq!(count(&readings), 6, "partition 6 does not exist yet");
    readings.note_metadata(&metadata_reading(
        &format!("{PLAIN}p6 led b1 of 1,2,3 isr 1,2,3\n"),
        at(2),
    ));
    readings.note_offsets(&reading_of(6..=6));
    assert_eq!(count(&readings), 7);
}

#[test]
fn last_growth_rate_is_kept_when_a_log_stops_growing() {
    let mut readings = Readings::default();
    let mut rate = |ms, offset| {
        let log_end_offsets = [(
            partition(0),
            LogEndOffset {
                offset: Offset(offset),
                leader_epoch: None,
            },
        )]
        .into();
        readings.note_offsets(&offsets_reading(2, at(ms), log_end_offsets));
        readings.log_end_offsets[&BrokerId(2)]
            .rates()
            .first()
            .map(|(_, rate)| *rate)
    };

    assert_eq!(rate(1000, 10), None);
    assert_eq!(rate(6000, 5010), Some(1000));
    assert_eq!(rate(6300, 5011), Some(1000), "the interval is too short");
    assert_eq!(rate(8300, 5012), Some(1), "slow growth is not zero");
    assert_eq!(rate(10_300, 7012), Some(1000));
    assert_eq!(
        rate(15_300, 7012),
        Some(1000),
        "no growth, as after a leader failure"
    );

    assert_eq!(rate(20_300, 5), Some(1000), "the log was truncated");
}

#[test]
fn incoming_bytes_need_two_log_dir_readings() {
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(
        &format!("{PLAIN}p6 led b2 of 1,2,3 isr 1,2,3\n"),
        at(1),
    ));
    let mut usage = |ms, broker, sizes: [u64; 2]| {
        let bytes = [(partition(0), sizes[0]), (partition(6), sizes[1])].into();
        readings.note_log_dirs(&log_dirs_reading(broker, at(ms), Vec::new(), bytes));
        readings.disk_usage[&BrokerId(broker)]
    };

    assert_eq!(usage(1000, 1, [100, 1000]), (1100, None));
    assert_eq!(usage(11_000, 1, [50_100, 2000]), (52_100, Some(5000)));
    assert_eq!(
        usage(21_000, 1, [10, 2000]),
        (2010, Some(5000)),
        "a deleted segment hides the growth"
    );
    assert_eq!(usage(31_000, 1, [10, 2000]), (2010, Some(0)));
    usage(1000, 2, [100, 1000]);
    assert_eq!(usage(11_000, 2, [100, 41_000]), (41_100, Some(4000)));
}

#[test]
fn loads_count_leaders_replicas_and_shared_isrs() {
    let loads = broker_loads(&parse(&format!("{PLAIN}p6 led b1 of 1 isr 1\n")).0.metadata);
    let of = |broker| loads[&BrokerId(broker)];
    assert_eq!(
        (of(1).partitions_led, of(1).replicas, of(1).shared_isrs),
        (7, 7, 6)
    );
    assert_eq!(
        [1, 2, 3].map(|broker| of(broker).internal_partitions_led),
        [0; 3]
    );

    let own = broker_loads(
        &parse(&format!(
            "{PLAIN}p0..p3 led b2 of 1,2,3 isr 1,2,3 internal\n"
        ))
        .0
        .metadata,
    );
    assert_eq!(
        (
            own[&BrokerId(2)].partitions_led,
            own[&BrokerId(2)].internal_partitions_led
        ),
        (4, 4)
    );

    assert_eq!(
        (of(2).partitions_led, of(2).replicas, of(2).shared_isrs),
        (0, 6, 6)
    );
}

#[test]
fn newer_metadata_shows_which_moves_have_ended() {
    let cluster = PLAIN.replace("p0..p5 ", "p0 ") + "p1 led b1 of 1,2,3 isr 1,2 min 2\n";
    let moving = |read_at: Timestamp| {
        let mut readings = Readings::default();
        readings.note_reassignments(
            at(2),
            &[0, 1, 9]
                .map(|number| (partition(number), OngoingReassignment::default()))
                .into(),
        );
        readings.note_metadata(&metadata_reading(&cluster, read_at));
        readings
            .moving_partitions()
            .into_iter()
            .map(|id| id.number)
            .collect::<Vec<_>>()
    };

    assert_eq!(moving(at(1)), [0, 1, 9]);
    assert_eq!(moving(at(3)), [1], "a replica is not in sync yet");
}

#[test]
fn writes_wait_for_followers_that_stop_fetching() {
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(PLAIN, at(0)));
    let waits = |readings: &mut Readings, seconds: u64, ends: [u64; 3], high_watermark: u64| {
        let sent_at = at(1000 * seconds);
        for (broker, offset) in [1, 2, 3].map(BrokerId).into_iter().zip(ends) {
            let end = LogEndOffset {
                offset: Offset(offset),
                leader_epoch: None,
            };
            let led = (broker == BrokerId(1)).then_some((partition(0), Offset(high_watermark)));
            let log_end_offsets = [(partition(0), end)].into();
            let high_watermarks = led.into_iter().collect();
            readings.note_offsets(&OffsetsReading {
                broker,
                sent_at,
                log_end_offsets,
                high_watermarks,
                withheld: [].into(),
            });
        }

        readings
            .partitions_that_wait()
            .flat_map(|waiting| waiting.followers)
            .collect::<Vec<_>>()
    };

    assert_eq!(waits(&mut readings, 0, [100, 100, 100], 100), []);
    // The leader has just got a record. The followers may fetch it in a moment.
    assert_eq!(waits(&mut readings, 5, [101, 100, 100], 100), []);
    assert_eq!(
        waits(&mut readings, 10, [200, 100, 150], 100),
        [BrokerId(2)]
    );
    assert_eq!(
        waits(&mut readings, 15, [300, 250, 150], 150),
        [],
        "the high watermark moves"
    );

    assert_eq!(
        waits(&mut readings, 20, [300, 280, 150], 150),
        [BrokerId(3)]
    );
    assert_eq!(waits(&mut readings, 25, [300, 300, 300], 299), []);

    // Both followers have the last record, but the leader does not learn that.
    assert_eq!(
        waits(&mut readings, 30, [300, 300, 300], 299),
        [BrokerId(2), BrokerId(3)]
    );
    assert_eq!(waits(&mut readings, 35, [300, 300, 300], 300), []);

    // Both followers are cut off, but b3 has got one more record. The next record shows that b3 has
    // stopped too.
    assert_eq!(waits(&mut readings, 40, [301, 300, 301], 300), []);
    assert_eq!(
        waits(&mut readings, 45, [302, 300, 301], 300),
        [BrokerId(2)]
    );
    assert_eq!(
        waits(&mut readings, 46, [302, 300, 301], 300),
        [BrokerId(2), BrokerId(3)]
    );

    // Both logs end after the high watermark, but only b2 has stopped fetching.
    assert_eq!(waits(&mut readings, 50, [402, 401, 402], 400), []);
    assert_eq!(
        waits(&mut readings, 55, [402, 401, 402], 400),
        [BrokerId(2)]
    );
}

/// Reads p0 from its leader b1 and from both followers. `None` is a withheld high watermark.
fn read_p0(readings: &mut Readings, seconds: u64, ends: [u64; 3], high_watermark: Option<u64>) {
    let id = partition(0);
    let known = readings.metadata().unwrap().partitions[&id].clone();
    for (broker, offset) in [1, 2, 3].map(BrokerId).into_iter().zip(ends) {
        let end = LogEndOffset {
            offset: Offset(offset),
            leader_epoch: Some(known.leader_epoch),
        };
        let mut reading = OffsetsReading {
            broker,
            sent_at: at(1000 * seconds),
            log_end_offsets: [(id, end)].into(),
            high_watermarks: [].into(),
            withheld: [].into(),
        };
        match high_watermark {
            _ if known.leader != Some(broker) => {}
            Some(offset) => reading.high_watermarks = [(id, Offset(offset))].into(),
            None => reading.withheld = [id].into(),
        }
        readings.note_offsets(&reading);
    }
}

/// Returns the remedies after one reading every 5 s, with these high watermarks.
fn remedies_after(
    min_isr: u8,
    ends: [u64; 3],
    high_watermarks: &[Option<u64>],
) -> Vec<StuckRemedy> {
    let cluster = PLAIN.replace("min 2", &format!("min {min_isr}"));
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(&cluster, at(0)));
    for (turn, high_watermark) in (0..).zip(high_watermarks) {
        read_p0(&mut readings, 5 * turn, ends, *high_watermark);
    }

    readings
        .stuck_partitions()
        .flat_map(|(_, remedies)| remedies)
        .collect()
}

#[test]
fn stuck_partition_gets_the_remedy_that_its_logs_show() {
    let [b2, b3] = [2, 3].map(BrokerId);
    let still = [Some(100); 4];

    assert_eq!(
        remedies_after(2, [110, 100, 100], &still),
        [StuckRemedy::Elect(b2), StuckRemedy::Elect(b3)]
    );
    assert_eq!(
        remedies_after(2, [110, 110, 100], &still),
        [StuckRemedy::RemoveFromIsr(b3)]
    );
    assert_eq!(
        remedies_after(3, [110, 110, 100], &still),
        [StuckRemedy::Elect(b3)]
    );
}

#[test]
fn slow_or_briefly_waiting_partition_is_not_stuck() {
    assert_eq!(remedies_after(2, [110, 100, 100], &[Some(100); 3]), []);
    assert_eq!(
        remedies_after(
            2,
            [110, 100, 100],
            &[98, 98, 99, 99, 99, 100, 100].map(Some)
        ),
        []
    );
}

#[test]
fn withheld_high_watermark_counts_as_standing_still() {
    assert_eq!(remedies_after(2, [110, 100, 100], &[None; 4]).len(), 2);
}

/// Returns the readings after one round every 5 s. Each has the log end offsets of b1, b2 and b3,
/// and the high watermark is the lowest of them.
fn after_rounds(logs: &[[u64; 3]]) -> Readings {
    let mut readings = Readings::default();
    readings.note_metadata(&metadata_reading(PLAIN, at(0)));
    for (turn, ends) in (0..).zip(logs) {
        read_p0(&mut readings, 5 * turn, *ends, ends.iter().copied().min());
    }
    readings
}

fn missing_records_of(follower: i32, readings: &Readings) -> MissingRecords {
    let missing_records = readings.missing_records(&PerReplica::default());
    missing_records
        .get(&partition(0), BrokerId(follower))
        .unwrap_or_default()
}

fn reading_of_p0(broker: i32, ms: u64, offset: u64) -> OffsetsReading {
    let end = LogEndOffset {
        offset: Offset(offset),
        leader_epoch: None,
    };
    offsets_reading(broker, at(ms), [(partition(0), end)].into())
}

#[test]
fn burst_counts_for_each_follower_until_it_is_fetched() {
    let mut logs = vec![[0; 3], [9000, 0, 0], [9000, 0, 0]];
    assert_eq!(missing_records_of(2, &after_rounds(&logs)).records, 9000);

    logs.push([9000, 2000, 9000]);
    assert_eq!(missing_records_of(2, &after_rounds(&logs)).records, 7000);
    assert_eq!(
        missing_records_of(3, &after_rounds(&logs)),
        MissingRecords::default()
    );
}

#[test]
fn limit_is_the_traffic_from_before_the_lag() {
    for (records_per_s, limit) in [(0, 10), (8000, 8000)] {
        let fetched = 5 * records_per_s;
        let burst = [fetched + 900_000, fetched, fetched];
        let readings = after_rounds(&[[0; 3], [fetched; 3], burst, burst]);
        assert_eq!(missing_records_of(2, &readings).limit_records, limit);
    }
}

#[test]
fn later_reading_of_a_follower_hides_no_lag() {
    let mut readings = after_rounds(&[[0; 3], [9000, 6000, 9000]]);
    readings.note_offsets(&reading_of_p0(2, 9000, 10_000));

    let missing = missing_records_of(2, &readings);
    assert_eq!((missing.records, missing.lag_records), (0, 3000));
}

#[test]
fn older_reading_of_a_follower_shows_no_lag() {
    let mut readings = after_rounds(&[[0; 3], [9000, 6000, 9000]]);
    let mut leader = reading_of_p0(1, 10_000, 14_000);
    leader.high_watermarks = [(partition(0), Offset(11_000))].into();
    readings.note_offsets(&leader);

    assert_eq!(missing_records_of(2, &readings).lag_records, 3000);
    assert_eq!(missing_records_of(3, &readings).lag_records, 0);
}

#[test]
fn withheld_high_watermark_hides_no_missing_records() {
    let mut readings = after_rounds(&[]);
    read_p0(&mut readings, 0, [9000, 0, 0], None);
    assert_eq!(missing_records_of(2, &readings).records, 9000);
}

#[test]
fn missing_records_stay_if_a_reading_lacks_the_partition() {
    let mut readings = after_rounds(&[[9000, 0, 0]]);
    let mut without_p0 = offsets_reading(1, at(10_000), [].into());
    without_p0.high_watermarks = [(partition(1), Offset(0))].into();
    readings.note_offsets(&without_p0);
    assert_eq!(missing_records_of(2, &readings).records, 9000);
}
