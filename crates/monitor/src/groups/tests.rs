//! Simulates causes of lag in one consumer group, and checks that no reading names a wrong cause.

use std::fmt::Write;

use expect_test::expect;

use super::cause::offsets_partition;
use super::*;
use tanist_failover::fixture::{metadata_reading, partition, topic};
use tanist_model::answer::group::{GroupView, LagCause, Standing};
use tanist_model::kafka::metadata::Topic;
use tanist_model::operator::query::GroupQuery;
use tanist_text::Text;
use tanist_text::render::answer::groups as text;
use tanist_text::render::{Style, answer};

/// 14:00:00 UTC.
const START_WALL_MS: u64 = 1_795_356_000_000;

/// The group `billing` with two members, which read two partitions each. b1 leads the first two,
/// and is the coordinator.
struct World {
    second: u64,
    /// Records per second for each partition: what producers write, and the most that the group can
    /// read.
    writes: [u64; 4],
    reads: [u64; 4],
    /// The ends of the logs after each second.
    ends: Vec<[u64; 4]>,
    positions: [u64; 4],
    commits: [u64; 4],
    commit_every_s: u64,
    log_start: u64,
    open_transaction: Option<u64>,
    state: GroupState,
    subscribes: bool,
    /// The number of each member, and its partitions. The partitions from 2 on belong to the topic
    /// t2 if the cluster has that topic.
    members: Vec<(u64, Vec<i32>)>,
    uncommitted: BTreeSet<i32>,
    commits_have_epochs: bool,
    is_deleted: bool,
    ping_ms: [u64; 2],
    dead: Option<BrokerId>,
    context: GroupContext,
    monitor: GroupMonitor,
    questions: usize,
}

impl World {
    fn new() -> Self {
        let cluster = "broker b1\n\
                       broker b2\n\
                       p0..p1 led b1 of 1,2 isr 1,2 min 2\n\
                       p2..p3 led b2 of 2,1 isr 1,2 min 2";
        Self {
            second: 0,
            writes: [100; 4],
            reads: [150; 4],
            ends: vec![[0; 4]],
            positions: [0; 4],
            commits: [0; 4],
            commit_every_s: 7,
            log_start: 0,
            open_transaction: None,
            state: GroupState::Stable,
            subscribes: true,
            members: vec![(1, vec![0, 1]), (2, vec![2, 3])],
            uncommitted: BTreeSet::new(),
            commits_have_epochs: true,
            is_deleted: false,
            ping_ms: [3; 2],
            dead: None,
            context: GroupContext {
                metadata: metadata_reading(cluster, Timestamp(0)).metadata,
                ..GroupContext::default()
            },
            monitor: GroupMonitor::default(),
            questions: 0,
        }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            let ends: [u64; 4] =
                std::array::from_fn(|p| self.ends.last().unwrap()[p] + self.writes[p]);
            let readable = |p: usize| {
                if p == 0 {
                    self.open_transaction.unwrap_or(ends[p])
                } else {
                    ends[p]
                }
            };

            self.positions =
                std::array::from_fn(|p| (self.positions[p] + self.reads[p]).min(readable(p)));
            self.ends.push(ends);
            if self.second.is_multiple_of(self.commit_every_s) {
                self.commits = self.positions;
            }
        }
    }

    /// Lets time pass, and returns the report of each reading.
    fn watch(&mut self, minutes: u64) -> Vec<GroupReport> {
        let next = |_| {
            self.pass(10);
            self.read()
        };
        (0..minutes * 6).map(next).collect()
    }

    fn read(&mut self) -> GroupReport {
        for (broker, ms) in [BrokerId(1), BrokerId(2)]
            .into_iter()
            .zip(self.ping_ms)
            .filter(|(id, _)| Some(*id) != self.dead)
        {
            self.context
                .response_times
                .entry(broker)
                .or_default()
                .add(Duration::from_millis(ms));
        }

        let member = |(number, own): &(u64, Vec<i32>)| {
            let name = format!("app-{number}");
            let member = Member {
                id: name.clone(),
                name,
                host: format!("10.0.0.{number}"),
            };
            (member, own.iter().map(|p| self.partition(*p)).collect())
        };

        let members = if self.state == GroupState::Empty {
            &[][..]
        } else {
            &self.members
        };
        let commits = (0..)
            .zip(self.commits)
            .filter(|(p, _)| !self.uncommitted.contains(p));
        let commit = |offset| Commit {
            offset: Offset(offset),
            has_epoch: self.commits_have_epochs,
        };

        let group = DescribedGroup {
            coordinator: BrokerId(1),
            state: self.state,
            members: Some(members.iter().map(member).collect()),
            subscribes: self.subscribes,
            commits: commits
                .map(|(p, offset)| (self.partition(p), commit(offset)))
                .collect(),
        };

        let mut reading = GroupsReading {
            wall_ms: START_WALL_MS + 1000 * self.second,
            ..GroupsReading::default()
        };
        reading.silent_brokers.extend(self.dead);
        if !self.is_deleted && self.dead != Some(BrokerId(1)) {
            reading.groups.insert("billing".to_owned(), group);
        }

        for (p, end) in (0..)
            .zip(*self.ends.last().unwrap())
            .filter(|(p, _)| self.dead != Some(BrokerId(1 + p / 2)))
        {
            let last_stable = Offset(if p == 0 {
                self.open_transaction.unwrap_or(end)
            } else {
                end
            });
            reading.logs.insert(
                self.partition(p),
                LogRange {
                    start: Offset(self.log_start),
                    last_stable,
                    end: Offset(end),
                },
            );
        }

        let mut questions = self.monitor.note_logs(&reading, &self.context);
        while !questions.is_empty() {
            self.questions += questions.len();
            let responses = questions
                .iter()
                .map(|(id, wall_ms)| (*id, self.first_record(id, *wall_ms)))
                .collect();
            questions = self.monitor.note_past(&responses);
        }

        self.monitor
            .report(reading, &self.context, ReadingCost::default())
    }

    fn partition(&self, number: i32) -> PartitionId {
        let moved = PartitionId {
            topic: topic(2),
            number,
        };
        if self.context.metadata.partitions.contains_key(&moved) {
            moved
        } else {
            partition(number)
        }
    }

    fn add_topic(&mut self, number: u8, name: &str) {
        let topics = &mut Arc::make_mut(&mut self.context.metadata).topics;
        topics.insert(
            topic(number),
            Topic {
                name: name.to_owned(),
                internal: false,
                min_isr: None,
            },
        );
    }

    /// Moves the last two partitions into the topic t2.
    fn split_topic(&mut self) {
        self.add_topic(2, "t2");
        let partitions = &mut Arc::make_mut(&mut self.context.metadata).partitions;
        for number in 2..4 {
            let moved = partitions.remove(&partition(number));
            partitions.extend(moved.map(|moved| {
                (
                    PartitionId {
                        topic: topic(2),
                        number,
                    },
                    moved,
                )
            }));
        }
    }

    /// Writes this many records to each partition at once.
    fn write(&mut self, records: u64) {
        let usual = std::mem::replace(&mut self.writes, [records; 4]);
        self.pass(1);
        self.writes = usual;
    }

    fn first_record(&self, id: &PartitionId, from_wall_ms: u64) -> Option<(Offset, u64)> {
        let p = usize::try_from(id.number).unwrap();
        let mut seconds = self
            .ends
            .windows(2)
            .zip((1..).map(|second| START_WALL_MS + 1000 * second));
        let found = seconds
            .find(|(ends, at)| from_wall_ms <= *at && ends[0][p].max(self.log_start) < ends[1][p]);
        found.map(|(ends, at)| (Offset(ends[0][p].max(self.log_start)), at))
    }

    fn stop_consumers(&mut self) {
        self.state = GroupState::Empty;
        self.reads = [0; 4];
        self.commits = self.positions;
    }

    fn break_offsets_topic(&mut self) {
        let metadata = Arc::make_mut(&mut self.context.metadata);
        let mut only = metadata.partitions[&partition(0)].clone();
        only.isr.remove(&BrokerId(2));
        metadata.topics.insert(
            topic(9),
            Topic {
                name: "__consumer_offsets".to_owned(),
                internal: true,
                min_isr: Some(2),
            },
        );

        metadata.partitions.insert(
            PartitionId {
                topic: topic(9),
                number: 0,
            },
            only,
        );
        self.commit_every_s = u64::MAX;
    }
}

fn billing(report: &GroupReport) -> &GroupView {
    &report.all.groups[0]
}

fn sentences(report: &GroupReport) -> String {
    let group = billing(report);
    let now = report.all.read_wall_ms;
    format!(
        "{} {}",
        text::verdict(group, now),
        Text::join(text::explanation(group, now), " ").plain()
    )
    .trim_end()
    .to_owned()
}

/// Returns the causes that Tanist has named one after the other.
fn named_causes(reports: &[GroupReport]) -> Vec<LagCause> {
    let causes = reports
        .iter()
        .filter_map(|report| Some(billing(report).diagnosis.as_ref()?.cause));
    let mut named: Vec<LagCause> = causes
        .filter(|cause| !matches!(cause, LagCause::Unknown(_)))
        .collect();
    named.dedup();
    named
}

type Case = (&'static str, fn(&mut World));

#[test]
fn planted_causes_are_named_and_no_others() {
    let cases: [Case; 16] = [
        ("consumers stop", World::stop_consumers),
        ("member hangs", |world| world.reads[2..].fill(0)),
        ("record fails", |world| world.reads[3] = 0),
        ("member is slow", |world| world.reads[2..].fill(20)),
        ("database is slow", |world| world.reads = [20; 4]),
        ("traffic rises", |world| world.writes = [600; 4]),
        ("one key is hot", |world| {
            world.writes[1] = 900;
            world.reads[0] = 15;
        }),
        ("rebalances", |world| {
            world.state = GroupState::Rebalancing;
            world.reads = [0; 4];
        }),
        ("offsets are reset", |world| world.positions = [0; 4]),
        ("transaction hangs", |world| {
            world.open_transaction = Some(world.positions[0])
        }),
        ("leader dies", |world| {
            world.dead = Some(BrokerId(2));
            world.reads = [150, 150, 0, 0];
        }),
        ("coordinator dies", |world| {
            world.dead = Some(BrokerId(1));
            world.reads = [0; 4];
        }),
        ("commits fail", World::break_offsets_topic),
        ("broker is slow", |world| {
            world.ping_ms[1] = 800;
            world.reads = [150, 150, 20, 20];
        }),
        ("all brokers seem slow", |world| {
            world.ping_ms = [800; 2];
            world.reads = [20; 4];
        }),
        ("only Tanist is cut off", |world| {
            world.dead = Some(BrokerId(2));
            world.commit_every_s = 50;
        }),
    ];

    let mut told = String::new();
    for (name, plant) in cases {
        let mut world = World::new();
        world.watch(5);
        plant(&mut world);
        let reports = world.watch(4);
        let named = named_causes(&reports);
        assert!(named.len() <= 1, "{name}: {named:?}");
        writeln!(told, "{name}: {}", sentences(reports.last().unwrap())).unwrap();
    }

    expect![[r#"
        consumers stop: billing is 4 min behind since 14:06:00 UTC. Kafka responds in 3.0 ms; the group has had no members since 14:05:10 UTC. Start its consumers.
        member hangs: billing is 4 min behind since 14:06:00 UTC. Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 has not committed since 14:05:10 UTC. Read the consumer's log.
        record fails: billing is 4 min behind since 14:06:00 UTC. Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 commits for other partitions, but not for t1-3 since 14:05:10 UTC. Check whether the consumer has paused the partition, or fails on a record.
        member is slow: billing is 3 min behind since 14:06:20 UTC. Kafka responds in 3.0 ms; the other members keep up, but member app-2 at 10.0.0.2 reads 20 records/s from t1-3, and the producers write 100 records/s. Check this consumer's host, its log and its quota.
        database is slow: billing is 3 min behind since 14:06:20 UTC. Kafka responds in 3.0 ms; the group reads 20 records/s from t1-3, and the producers write 100 records/s. Check what the consumers wait for and their quota, or add consumers.
        traffic rises: billing is 3 min behind since 14:06:20 UTC. Kafka responds in 3.0 ms; the producers write 600 records/s to t1-3 instead of 100 records/s, and member app-2 at 10.0.0.2 reads 152 records/s. If this lasts, add consumers.
        one key is hot: billing is 3 min behind since 14:06:10 UTC. Kafka responds in 3.0 ms; t1-1 receives far more than the other partitions: 900 records/s, of which member app-1 at 10.0.0.1 reads 152 records/s. Check the keys that the producers use.
        rebalances: billing is 4 min behind since 14:06:00 UTC. Kafka responds in 3.0 ms; the group keeps rebalancing. Check whether its consumers restart, or need longer than max.poll.interval.ms.
        offsets are reset: billing is 3 min behind since 14:05:10 UTC. Kafka responds in 3.0 ms; the group's offsets were reset. At 14:05:10 UTC, its offsets went back, to read 112800 records of t1 again.
        transaction hangs: billing is 3 min behind since 14:06:10 UTC. Kafka responds in 3.0 ms; the group waits for a producer's open transaction in t1-0. Kafka's tool kafka-transactions.sh finds the producer.
        leader dies: Tanist cannot tell how far billing is behind. b2 leads t1-3 and does not respond. See `tanist status`.
        coordinator dies: Tanist cannot tell how far billing is behind. Its coordinator b1 does not respond. See `tanist status`.
        commits fail: billing is 4 min behind since 14:06:00 UTC. Kafka refuses its commits, because __consumer_offsets lacks in-sync replicas. See `tanist status`.
        broker is slow: billing is 3 min behind since 14:06:20 UTC. b2 responds in 800 ms; only the partitions of this broker are behind. Check the broker's CPU, disks and network.
        all brokers seem slow: billing is 3 min behind since 14:06:20 UTC. Kafka responds in 800 ms; the cause is not known, because Tanist cannot rule out Kafka or the network.
        only Tanist is cut off: Tanist cannot tell how far billing is behind. The lag is not known, because Tanist cannot rule out Kafka or the network.
    "#]].assert_eq(&told);
}

#[test]
fn healthy_groups_are_never_accused() {
    let cases: [Case; 5] = [
        ("steady", |_| {}),
        ("commits once a minute", |world| world.commit_every_s = 60),
        ("assigns partitions itself", |world| {
            world.state = GroupState::Empty;
            world.subscribes = false;
            world.commit_every_s = 300;
        }),
        ("no records", |world| world.writes = [0; 4]),
        ("stops at the markers of transactions", |world| {
            world.writes = [0; 4];
            world.reads = [0; 4];
            for _ in 0..3 {
                world.write(2);
                world.positions = world.ends.last().unwrap().map(|end| end - 1);
                world.watch(5);
            }
        }),
    ];

    for (name, prepare) in cases {
        let mut world = World::new();
        prepare(&mut world);
        let reports = world.watch(30);
        assert!(
            named_causes(&reports).is_empty(),
            "{name}: {:?}",
            named_causes(&reports)
        );
        assert!(
            reports
                .iter()
                .all(|report| report.alerts(&BTreeSet::new()).is_empty()),
            "{name}"
        );

        let has_members = world.state != GroupState::Empty;
        let expected = if has_members {
            "billing keeps up."
        } else {
            "billing has no members, and no records wait for it."
        };
        assert_eq!(sentences(reports.last().unwrap()), expected, "{name}");
    }
}

#[test]
fn group_is_not_accused_after_a_fault_of_others() {
    let cases: [Case; 3] = [
        ("coordinator dies", |world| {
            world.dead = Some(BrokerId(1));
            world.reads = [0; 4];
        }),
        ("broker is slow", |world| {
            world.ping_ms[1] = 800;
            world.reads = [150, 150, 20, 20];
        }),
        ("transaction hangs", |world| {
            world.open_transaction = Some(world.positions[0]);
            world.reads[0] = 0;
        }),
    ];

    for (name, plant) in cases {
        let mut world = World::new();
        world.watch(5);
        plant(&mut world);
        world.watch(5);
        world.dead = None;
        world.ping_ms = [3; 2];
        world.open_transaction = None;

        // The consumers need a moment to notice it.
        world.pass(10);
        let mut reports = vec![world.read()];
        world.reads = [150; 4];
        reports.extend(world.watch(4));
        assert_eq!(named_causes(&reports), [LagCause::CatchingUp], "{name}");
    }
}

#[test]
fn lag_from_before_the_start_is_known_at_the_first_reading() {
    let mut world = World::new();
    world.pass(3600);
    world.stop_consumers();

    // The traffic is uneven, so the number of records does not tell the time.
    for (writes, seconds) in [(1, 2 * 3600), (0, 3600), (5000, 600)] {
        world.writes = [writes; 4];
        world.pass(seconds);
    }

    let report = world.read();
    let error = billing(&report)
        .progress
        .lag
        .time
        .abs_diff(Duration::from_mins(190));
    assert!(error < Duration::from_mins(19), "{}", sentences(&report));
    let questions = world.questions;
    assert!(questions <= 4 * 10, "{questions}");
    world.watch(3);
    assert_eq!(world.questions, questions);
}

#[test]
fn stopped_group_raises_alerts_whose_texts_do_not_change() {
    let mut world = World::new();
    world.context.topic_settings = Arc::new(
        [(
            topic(1),
            [("retention.ms".to_owned(), "1200000".to_owned())].into(),
        )]
        .into(),
    );
    world.watch(5);
    world.stop_consumers();
    let mut reports = world.watch(20);
    world.log_start = world.commits[0] + 500;
    reports.extend(world.watch(1));
    let mut changes: Vec<_> = reports
        .iter()
        .map(|report| (report.all.read_wall_ms, report.alerts(&[].into())))
        .collect();

    changes.dedup_by(|(_, later), (_, earlier)| later == earlier);
    let mut told = String::new();
    for (wall_ms, alerts) in changes {
        for alert in alerts.values() {
            writeln!(
                told,
                "minute {}: {}. {}",
                (wall_ms - START_WALL_MS) / 60_000,
                alert.title.plain(),
                Text::join(alert.details.clone(), " ").plain()
            )
            .unwrap();
        }
    }

    expect![[r#"
        minute 15: the consumer group billing has stopped. billing: the group has had no members since 14:05:10 UTC. Details: tanist groups billing
        minute 20: Kafka will soon delete records that the consumer group billing has not read. Raise the retention of t1 until billing has caught up. Details: tanist groups billing
        minute 20: the consumer group billing has stopped. billing: the group has had no members since 14:05:10 UTC. Details: tanist groups billing
        minute 25: Kafka deletes records that the consumer group billing has not read. Raise the retention of t1 until billing has caught up. Details: tanist groups billing
        minute 25: the consumer group billing has stopped. billing: the group has had no members since 14:05:10 UTC. Details: tanist groups billing
    "#]].assert_eq(&told);
    assert_eq!(
        reports.last().unwrap().alerts(&["bill*".to_owned()].into()),
        [].into()
    );
}

#[test]
fn start_of_the_log_warns_if_the_retention_is_not_known() {
    let mut world = World::new();
    world.watch(10);
    world.stop_consumers();
    assert_eq!(billing(&world.watch(4).pop().unwrap()).retention, None);
    world.log_start = world.commits[0] - 1000;
    assert!(sentences(&world.watch(1).pop().unwrap()).contains("will soon delete records of t1"));
}

fn show(report: &GroupReport, name: Option<&str>) -> String {
    answer(
        &report.answer(&GroupQuery {
            name: name.map(str::to_owned),
            topics: [].into(),
        }),
        Style::plain(110),
    )
}

#[test]
fn answers_show_members_and_partitions_until_the_group_is_deleted() {
    let mut world = World::new();
    world.watch(5);
    world.reads[2..].fill(0);
    let mut report = world.watch(4).pop().unwrap();
    report.all.denied = 2;

    let before = show(&report, None) + "\n" + &show(&report, Some("billing"));
    world.is_deleted = true;
    let after = world.watch(1).pop().unwrap();
    expect![[r#"
        The only consumer group does not keep up.
          billing is 4 min behind since 14:06:00 UTC. Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 has not
            committed since 14:05:10 UTC. Read the consumer's log. Details: tanist groups billing
        Kafka hides 2 groups from Tanist. `tanist doctor --acls` shows how to grant the Describe permission on them.

        GROUP    MEMBERS  TOPICS  LAG    RECORDS  BEHIND SINCE  PACE
        billing  2        t1      4 min  48200    14:06:00 UTC  slower than producers

        billing is 4 min behind since 14:06:00 UTC.
        Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 has not committed since 14:05:10 UTC.
        Read the consumer's log.

        MEMBER  HOST      PARTITIONS  LAG    RECORDS  BEHIND SINCE  PACE
        app-2   10.0.0.2  2           4 min  48000    14:06:00 UTC  stands still
        app-1   10.0.0.1  2           1 s    200      -             as fast as producers

        PARTITION  MEMBER  LAG    RECORDS  BEHIND SINCE  PACE
        t1-2       app-2   4 min  24000    14:06:00 UTC  stands still
        t1-3       app-2   4 min  24000    14:06:00 UTC  stands still
        t1-0       app-1   1 s    100      -             as fast as producers
        t1-1       app-1   1 s    100      -             as fast as producers

        Tanist sees no consumer group billing. It may have been deleted, or Tanist may lack the Describe permission on
          it.
        Tanist sees no consumer groups.
        Kafka hides groups from users that lack the Describe permission on them.
    "#]]
    .assert_eq(&(before + "\n" + &show(&after, Some("billing")) + &show(&after, None)));
}

/// Runs each case on a new `World`, and lets `minutes` more pass. Returns the text of each case's
/// last answer and alerts.
fn outcomes(cases: &[Case], minutes: u64) -> String {
    let mut told = String::new();
    for (name, play) in cases {
        let mut world = World::new();
        play(&mut world);
        let report = world.watch(minutes).pop().unwrap();
        let [lag, records, ..] = text::progress_cells(billing(&report).progress, 0);
        let standing = billing(&report).standing();
        let alerts = report.alerts(&[].into());
        writeln!(
            told,
            "{name}: {standing:?}, {lag}, {records}, {:?}\n  {}",
            alerts.keys(),
            sentences(&report)
        )
        .unwrap();
    }

    told
}

/// Lets the group read a few records of a quiet topic.
fn quiet_start(world: &mut World) {
    world.writes = [0; 4];
    world.write(3);
    world.watch(2);
}

#[test]
fn every_relation_of_commit_and_log_gets_its_answer() {
    let cases: [Case; 6] = [
        ("no commit at all", |world| {
            world.uncommitted = (0..4).collect()
        }),
        ("no commit for one partition", |world| {
            world.uncommitted = [1].into()
        }),
        ("no commit for an empty partition", |world| {
            world.uncommitted = [1].into();
            world.writes[1] = 0;
        }),
        ("no commit and no members", |world| {
            world.uncommitted = [1].into();
            quiet_start(world);
            world.stop_consumers();
        }),
        ("commit before the start", |world| {
            world.writes = [0; 4];
            world.reads = [0; 4];
            world.positions = [1000; 4];
            world.write(5000);
            world.log_start = 5000;
        }),
        ("commit after the end", |world| {
            quiet_start(world);
            world.commit_every_s = u64::MAX;
            world.commits[2] = 900;
        }),
    ];

    expect![[r#"
        no commit at all: NotKnown, unknown, unknown, []
          Tanist cannot tell how far billing is behind. Member app-1 at 10.0.0.1 has never committed for t1-0, which has records. Check whether the consumer fails on its first record, or stores its offsets outside Kafka.
        no commit for one partition: NotKnown, unknown, at least 1800, []
          Tanist cannot tell how far billing is behind. Member app-1 at 10.0.0.1 has never committed for t1-1, which has records. Check whether the consumer fails on its first record, or stores its offsets outside Kafka.
        no commit for an empty partition: KeepsUp, 6 s, 1800, []
          billing keeps up.
        no commit and no members: NotKnown, unknown, unknown, []
          Tanist cannot tell how far billing is behind. The group has never committed for t1-1, which has records. Check whether the consumer fails on its first record, or stores its offsets outside Kafka.
        commit before the start: KeepsUp, 0 s, 0, []
          billing keeps up. Kafka has deleted 16000 records of t1 that the group had not read.
        commit after the end: NotKnown, unknown, unknown, []
          Tanist cannot tell how far billing is behind. Its commit for t1-2 lies after the end of the log. Reset its offsets. Otherwise, its consumers can skip records or read them again.
    "#]].assert_eq(&outcomes(&cases, 12));
}

#[test]
fn few_records_count_unless_they_may_be_transactions() {
    fn one_offset_waits(world: &mut World) {
        world.writes = [0; 4];
        world.reads = [0; 4];
        world.write(1);
    }
    let cases: [Case; 6] = [
        ("consumers end", |world| {
            quiet_start(world);
            world.stop_consumers();
            world.write(2);
        }),
        ("member hangs after it has read to the end", |world| {
            quiet_start(world);
            one_offset_waits(world);
        }),
        ("one offset, and the cluster has no transactions", |world| {
            world.add_topic(9, OFFSETS_TOPIC);
            world.stop_consumers();
            one_offset_waits(world);
        }),
        ("one offset that may be a marker", one_offset_waits),
        ("offsets that may be an aborted transaction", |world| {
            one_offset_waits(world);
            world.write(5000);
        }),
        ("records keep coming", |world| {
            for _ in 0..4 {
                one_offset_waits(world);
                world.watch(1);
            }
        }),
    ];

    expect![[r#"
        consumers end: InTrouble, 12 min, 8, ["groups-stopped"]
          billing is 12 min behind since 14:04:02 UTC. Kafka responds in 3.0 ms; the group has had no members since 14:02:12 UTC. Start its consumers.
        member hangs after it has read to the end: InTrouble, 12 min, 4, ["groups-stopped"]
          billing is 12 min behind since 14:04:02 UTC. Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 has not committed since 14:00:11 UTC. Read the consumer's log.
        one offset, and the cluster has no transactions: InTrouble, 12 min, 4, ["groups-stopped"]
          billing is 12 min behind since 14:02:01 UTC. Kafka responds in 3.0 ms; the group has no members. Check whether its consumers run. Those that assign partitions themselves, as in Flink, are never members.
        one offset that may be a marker: NotKnown, unknown, at least 4, []
          Tanist cannot tell how far billing is behind. The lag is not known, because the offsets that remain in t1-0 can be records, or markers and aborted records of transactions.
        offsets that may be an aborted transaction: NotKnown, unknown, at least 20004, []
          Tanist cannot tell how far billing is behind. The lag is not known, because the offsets that remain in t1-0 can be records, or markers and aborted records of transactions.
        records keep coming: InTrouble, 15 min, 16, ["groups-stopped"]
          billing is 15 min behind since 14:03:14 UTC. Kafka responds in 3.0 ms; member app-2 at 10.0.0.2 has not committed since 14:00:11 UTC. Read the consumer's log.
    "#]].assert_eq(&outcomes(&cases, 12));
}

#[test]
fn group_without_members_never_keeps_up_while_a_record_waits() {
    let mut world = World::new();
    quiet_start(&mut world);
    world.stop_consumers();
    assert_eq!(
        sentences(&world.watch(1)[0]),
        "billing has no members, and no records wait for it."
    );
    world.write(1);
    assert!(
        world
            .watch(3)
            .iter()
            .all(|report| billing(report).standing() != Standing::KeepsUp)
    );
}

#[test]
fn topic_without_a_reader_counts_unless_the_group_has_left_it() {
    fn change_members(world: &mut World, before: &[(u64, Vec<i32>)], remaining: u64) {
        world.split_topic();
        world.members = before.to_vec();
        world.watch(2);
        world.members = vec![(remaining, vec![0, 1])];
        world.reads = [150, 150, 0, 0];
    }
    fn reader_ends(world: &mut World) {
        change_members(world, &[(1, vec![0, 1]), (2, vec![2, 3])], 1);
    }

    let cases: [Case; 8] = [
        ("its only reader ends", reader_ends),
        ("that reader has never committed", |world| {
            world.uncommitted = [2, 3].into();
            reader_ends(world);
        }),
        ("all members are replaced", |world| {
            change_members(world, &[(1, vec![0, 1]), (2, vec![2, 3])], 3)
        }),
        ("the last old member had only this topic", |world| {
            world.split_topic();
            world.members = vec![(2, vec![0, 1, 2, 3])];
            world.watch(1);
            reader_ends(world);
        }),
        ("a day later", |world| {
            reader_ends(world);
            world.writes = [0; 4];
            world.watch(24 * 60);
        }),
        ("the member unsubscribes", |world| {
            change_members(world, &[(1, vec![0, 1, 2, 3])], 1)
        }),
        ("a new member reads fewer topics", |world| {
            change_members(world, &[(1, vec![0, 1, 2, 3])], 2)
        }),
        ("before Tanist's start", |world| {
            reader_ends(world);
            world.monitor = GroupMonitor::default();
        }),
    ];

    expect![[r#"
        its only reader ends: InTrouble, 12 min, 144000, ["groups-stopped"]
          billing is 12 min behind since 14:03:00 UTC. Kafka responds in 3.0 ms; no member has read t2 since 14:02:10 UTC. Start the consumer of this topic, which has 144000 records to read. If the group has left the topic on purpose, delete its offsets with `kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group billing --topic t2`.
        that reader has never committed: NotKnown, unknown, unknown, []
          Tanist cannot tell how far billing is behind. The group has never committed for t2-2, which has records. Check whether the consumer fails on its first record, or stores its offsets outside Kafka.
        all members are replaced: NotKnown, unknown, at least 144000, []
          Tanist cannot tell how far billing is behind. No member reads t2, where the group has not read 144000 records. If the group has left the topic on purpose, delete its offsets with `kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group billing --topic t2`.
        the last old member had only this topic: NotKnown, unknown, at least 144800, []
          Tanist cannot tell how far billing is behind. No member reads t2, where the group has not read 144000 records. If the group has left the topic on purpose, delete its offsets with `kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group billing --topic t2`.
        a day later: KeepsUp, 0 s, 0, []
          billing keeps up.
        the member unsubscribes: KeepsUp, 0 s, 0, []
          billing keeps up. It no longer reads t2, so the records there do not count.
        a new member reads fewer topics: NotKnown, unknown, at least 144000, []
          Tanist cannot tell how far billing is behind. No member reads t2, where the group has not read 144000 records. If the group has left the topic on purpose, delete its offsets with `kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group billing --topic t2`.
        before Tanist's start: NotKnown, unknown, at least 144000, []
          Tanist cannot tell how far billing is behind. No member reads t2, where the group has not read 144000 records. If the group has left the topic on purpose, delete its offsets with `kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group billing --topic t2`.
    "#]].assert_eq(&outcomes(&cases, 12));
}

#[test]
fn no_topic_keeps_up_while_the_coordinator_is_down() {
    let mut world = World::new();
    world.split_topic();
    world.watch(3);
    world.dead = Some(BrokerId(1));
    let report = world.watch(1).pop().unwrap();
    for topic in ["t1", "t2"] {
        let answer = answer(
            &report.answer(&GroupQuery {
                name: None,
                topics: [topic.to_owned()].into(),
            }),
            Style::plain(200),
        );
        assert!(
            answer.contains("coordinator b1 does not respond") && answer.contains("unknown"),
            "{answer}"
        );
    }
}

#[test]
fn one_long_outage_does_not_become_the_usual_wait() {
    let mut world = World::new();
    world.writes = [0; 4];
    world.watch(1);
    world.write(1);
    world.watch(1);
    for minutes in [60, 12] {
        world.reads = [0; 4];
        world.write(1);
        assert!(
            billing(&world.watch(minutes).pop().unwrap()).has_stopped,
            "{minutes}"
        );
        world.reads = [150; 4];
        world.watch(1);
    }
}

#[test]
fn jumps_are_told_after_the_lag_is_gone() {
    fn set_offsets(world: &mut World, has_epochs: bool) {
        world.watch(1);
        world.stop_consumers();
        world.watch(1);
        world.positions = [10_000; 4];
        world.commits = [10_000; 4];
        world.commits_have_epochs = has_epochs;
        world.read();
        world.state = GroupState::Stable;
        world.reads = [150; 4];
        world.commits_have_epochs = true;
    }

    let cases: [Case; 5] = [
        ("deleted under a slow consumer", |world| {
            world.reads = [10; 4];
            world.watch(4);
            world.log_start = 20_000;
            world.positions = [20_000; 4];
            world.reads = [150; 4];
        }),
        ("set forward", |world| set_offsets(world, false)),
        ("a consumer ran between two readings", |world| {
            set_offsets(world, true)
        }),
        ("set back", |world| {
            world.watch(1);
            world.positions = [5000; 4];
            world.commits = [5000; 4];
            world.read();
        }),
        ("deleted unread", |world| {
            world.reads = [0; 4];
            world.watch(1);
            world.log_start = 4000;
            world.read();
            world.positions = [4000; 4];
            world.reads = [150; 4];
        }),
    ];

    expect![[r#"
        deleted under a slow consumer: KeepsUp, 1 s, 400, []
          billing keeps up. At 14:04:10 UTC, it went on after 70480 records of t1 that Kafka had deleted unread.
        set forward: KeepsUp, 0 s, 0, []
          billing keeps up. At 14:02:00 UTC, it skipped 16000 records of t1: its offsets moved while it had no members.
        a consumer ran between two readings: KeepsUp, 0 s, 0, []
          billing keeps up.
        set back: KeepsUp, 3 s, 1200, []
          billing keeps up. At 14:01:00 UTC, its offsets went back, to read 2400 records of t1 again.
        deleted unread: KeepsUp, 3 s, 1200, []
          billing keeps up. At 14:01:10 UTC, it went on after 16000 records of t1 that Kafka had deleted unread.
    "#]]
    .assert_eq(&outcomes(&cases, 12));
}

#[test]
fn crash_loop_is_named_in_every_reading_until_it_ends() {
    // Kubernetes doubles the pause up to five minutes.
    for pauses_s in [[20; 8], [10, 20, 40, 80, 160, 300, 300, 300]] {
        let mut world = World::new();
        world.watch(1);
        let mut reports = Vec::new();
        for (number, pause_s) in (3..).zip(pauses_s) {
            world.members = vec![(number, vec![0, 1, 2, 3])];
            world.reads = [0; 4];
            for (state, seconds) in [(GroupState::Stable, 20), (GroupState::Empty, pause_s)] {
                world.state = state;
                for _ in 0..seconds / 10 {
                    world.pass(10);
                    reports.push(world.read());
                }
            }
        }

        assert_eq!(named_causes(&reports), [LagCause::CrashLoop]);
        assert!(
            reports[12..]
                .iter()
                .all(|report| sentences(report).contains("keep restarting")),
            "{pauses_s:?}"
        );
        world.state = GroupState::Stable;
        world.members[0].0 = 99;
        world.reads = [150; 4];
        assert_eq!(named_causes(&world.watch(3)), [LagCause::CatchingUp]);
    }
}

#[test]
fn offsets_partition_follows_the_hash_code_of_java() {
    // The hash codes are 99162322 and the smallest integer, which Kafka counts as 0.
    assert_eq!(
        ["hello", "polygenelubricants"].map(|name| offsets_partition(name, 50)),
        [Some(22), Some(0)]
    );
}

#[test]
fn other_kinds_of_groups_are_not_called_deleted() {
    let reading = GroupsReading {
        unwatched: [
            ("workers".to_owned(), UnwatchedGroup::Share),
            ("connect".to_owned(), UnwatchedGroup::NoConsumers),
        ]
        .into(),
        ..GroupsReading::default()
    };
    let context = GroupContext::default();
    let report = GroupMonitor::default().report(reading, &context, ReadingCost::default());

    let answers = [Some("workers"), Some("connect"), None].map(|name| show(&report, name));
    expect![[r#"
        workers is a share group, so Tanist does not know its lag. Ask Kafka:
          kafka-share-groups.sh --bootstrap-server KAFKA:9092 --describe --group workers
        connect is not a consumer group, so it has no lag. Kafka Connect and Schema Registry use such groups to
          coordinate their workers.
        Tanist sees no consumer groups.
        Kafka hides groups from users that lack the Describe permission on them.
        The cluster has 1 share group, whose lag Tanist does not know.
    "#]].assert_eq(&answers.concat());
}

#[test]
fn leader_gets_few_lookups_in_tiered_storage() {
    let mut cluster = World::new().context.metadata.as_ref().clone();
    cluster
        .partitions
        .values_mut()
        .for_each(|found| found.leader = Some(BrokerId(1)));
    let ids: Vec<PartitionId> = cluster.partitions.keys().copied().collect();

    let range = LogRange {
        start: Offset(0),
        last_stable: Offset(1000),
        end: Offset(1000),
    };
    let group = DescribedGroup {
        coordinator: BrokerId(1),
        state: GroupState::Empty,
        members: None,
        subscribes: true,
        commits: ids.iter().map(|id| (*id, Commit::default())).collect(),
    };
    let reading = GroupsReading {
        wall_ms: START_WALL_MS,
        groups: [("billing".to_owned(), group)].into(),
        logs: ids.iter().map(|id| (*id, range)).collect(),
        ..GroupsReading::default()
    };

    for (is_tiered, lookups) in [(Some(false), ids.len()), (Some(true), 2), (None, 2)] {
        let settings = |id: &PartitionId| {
            let value = is_tiered?.to_string();
            Some((
                id.topic,
                [("remote.storage.enable".to_owned(), value)].into(),
            ))
        };
        let context = GroupContext {
            metadata: Arc::new(cluster.clone()),
            topic_settings: Arc::new(ids.iter().filter_map(settings).collect()),
            ..GroupContext::default()
        };
        let mut monitor = GroupMonitor::default();
        let mut questions = monitor.note_logs(&reading, &context);
        assert_eq!(questions.len(), lookups, "{is_tiered:?}");

        // Kafka has not responded, and the others get their turn.
        questions.extend(monitor.note_logs(&reading, &context));
        assert_eq!(questions.len(), ids.len(), "{is_tiered:?}");
    }
}
