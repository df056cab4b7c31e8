//! Builds snapshots for examples, and for the tests of all crates. Each line states one fact;
//! everything else is healthy.
//!
//! ```text
//! broker b1 rack a            # or: fenced, unregistered, unknown
//! p0..p5 led b1 of 1,2,3 isr 1,2,3      # also: min 2, elr 2, e 7, internal, reassigning
//! n1 sees b1 refused 60ms               # or: timed-out, late, recovering, reachable, denied,
//!                                       # credentials-refused; also: sent 300ms
//! n2 metadata b1 lagging 2 records 1    # or: caught-up, missing, unknown
//! ends p0 1=100 2=90                    # log end offset of each replica
//! fresh p0 2=90 3=100                   # the same, read after the failure
//! grows p0 100 50000                    # records and bytes per second, on every replica
//! load b2 5000000                       # incoming bytes per second of the partitions it leads
//! ```

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "only tests and examples call this, and a wrong line must fail them"
)]

mod show;

pub use self::show::{show, show_choices, show_plan};

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::policy::{Mode, Policy, PromotionRule};
use tanist_model::basics::ids::{
    BrokerId, ControllerId, IncidentId, LeaderEpoch, Listener, NodeId, Offset, PartitionId, Rack,
    TopicId,
};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::broker_status::{BrokerOutage, CoolDown, Phase, Suspicion};
use tanist_model::failover::fast_failover::{KafkaRelease, OpenRequest};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::missing_records::MissingRecords;
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, LogDirState, LogDirsReading, LogEndOffset, MetadataLag,
    MetadataLagState, MetadataReading, OffsetsReading, ProbeError, ProbeKind, Reachability,
    ReadScope, Report,
};
use tanist_model::failover::snapshot::{
    ActiveConstraints, IsolationLimits, MissingData, ReceivedReport, Snapshot, broker_loads,
};
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use tanist_model::kafka::per_replica::PerReplica;

/// Three brokers in three racks and six partitions that b1 leads. Everything is healthy.
pub const PLAIN: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n\
                                p0..p5 led b1 of 1,2,3 isr 1,2,3 min 2\n";

/// b1 has just refused connections from two nodes. The third node does not know yet.
pub const REFUSED: &str = "n1 sees b1 refused 60ms sent 400ms\n\
                                  n2 sees b1 refused 50ms sent 400ms\n\
                                  n3 sees b1 late 20ms sent 400ms\n\
                                  n1 metadata b1 caught-up records 0\n\
                                  n2 metadata b1 caught-up records 0\n";

pub fn topic(number: u8) -> TopicId {
    TopicId([number; 16])
}

pub fn partition(number: i32) -> PartitionId {
    PartitionId {
        topic: topic(1),
        number,
    }
}

/// Returns [`PLAIN`] and [`REFUSED`] with more lines.
pub fn refused(extra: &str) -> String {
    format!("{PLAIN}{REFUSED}{extra}")
}

/// Returns [`PLAIN`] after a crash of b1, with more lines.
pub fn crashed(extra: &str) -> String {
    format!(
        "{PLAIN}n1 sees b1 refused 400ms\nn2 sees b1 refused 400ms\nn3 sees b1 late 100ms\n\
         n1 metadata b1 lagging 1 records 1\nn2 metadata b1 lagging 1 records 1\n{extra}"
    )
}

pub fn metadata_reading(text: &str, sent_at: Timestamp) -> MetadataReading {
    MetadataReading {
        metadata: parse(text).0.metadata,
        sources: BTreeSet::new(),
        sent_at,
        scope: ReadScope::Cluster,
    }
}

/// Returns a reading without high watermarks.
pub fn offsets_reading(
    broker: i32,
    sent_at: Timestamp,
    log_end_offsets: BTreeMap<PartitionId, LogEndOffset>,
) -> OffsetsReading {
    OffsetsReading {
        broker: BrokerId(broker),
        sent_at,
        log_end_offsets,
        high_watermarks: BTreeMap::new(),
        withheld: [].into(),
    }
}

/// Returns a reading that does not say which directory contains a replica.
pub fn log_dirs_reading(
    broker: i32,
    sent_at: Timestamp,
    dirs: Vec<LogDirState>,
    replica_bytes: BTreeMap<PartitionId, u64>,
) -> LogDirsReading {
    LogDirsReading {
        broker: BrokerId(broker),
        sent_at,
        dirs,
        replica_bytes,
        replica_dirs: BTreeMap::new(),
        hidden: BTreeMap::new(),
    }
}

/// Returns a reading that shows two partitions of the topic "payroll", which an ACL hides.
pub fn hidden_payroll_on(broker: i32, sent_at: Timestamp) -> LogDirsReading {
    LogDirsReading {
        hidden: [("payroll".to_owned(), [0, 1].into())].into(),
        ..log_dirs_reading(broker, sent_at, vec![log_dir("/data", None)], [].into())
    }
}

/// Returns a directory that works, with the total and the free bytes of its volume.
pub fn log_dir(path: &str, volume_bytes: Option<(u64, u64)>) -> LogDirState {
    LogDirState {
        path: path.to_owned(),
        offline: false,
        volume_bytes,
        cordoned: Some(false),
    }
}

/// Builds a snapshot and a policy from the lines of a fixture. Panics if a line cannot be parsed,
/// and shows that line.
pub fn parse(text: &str) -> (Snapshot, Policy) {
    let mut builder = SnapshotBuilder::new();
    let lines: Vec<&str> = text
        .lines()
        .map(|line| line.split('#').next().unwrap_or("").trim())
        .collect();

    // Parse brokers and partitions first, because the default reports and log end offsets depend on
    // them.
    for pass in [0, 1] {
        for line in lines.iter().filter(|line| !line.is_empty()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let metadata = words[0] == "broker"
                || words[0].starts_with('p') && words[0] != "policy" && words[0] != "paused";
            if metadata == (pass == 0) {
                builder
                    .line(&words)
                    .unwrap_or_else(|| panic!("unreadable line: {line}"));
            }
        }

        if pass == 0 {
            builder.add_defaults();
        }
    }

    builder.finish()
}

struct SnapshotBuilder {
    snapshot: Snapshot,
    metadata: ClusterMetadata,
    policy: Policy,
    ends: BTreeMap<PartitionId, BTreeMap<BrokerId, LogEndOffset>>,
    grows: BTreeMap<PartitionId, (u64, u64)>,
    bytes_in: BTreeMap<BrokerId, u64>,
}

impl SnapshotBuilder {
    fn new() -> Self {
        let voters: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
        let snapshot = Snapshot {
            taken_at: LogTime(1_000_000),
            taken_by: NodeId(1),
            controller: Some(ControllerId(9)),
            reports: BTreeMap::new(),
            voters,
            metadata: Arc::new(ClusterMetadata::default()),
            metadata_age: Duration::ZERO,
            metadata_sources: [].into(),
            metadata_scope: ReadScope::Cluster,
            loads: BTreeMap::new(),
            log_end_offsets: PerReplica::default(),
            fresh_log_end_offsets: PerReplica::default(),
            missing_records: PerReplica::default(),
            missing_records_unknown: Default::default(),
            records_in_per_sec: PerReplica::default(),
            bytes_in_per_sec: PerReplica::default(),
            reassigning: BTreeSet::new(),
            cordoned: BTreeSet::new(),
            transaction_log_bytes: PerReplica::default(),
            known_directories: BTreeMap::new(),
            untested_releases: BTreeSet::new(),
            just_unfenced: BTreeSet::new(),
            throttled_topics: BTreeSet::new(),
            exhausted_throttles: BTreeMap::new(),
            stalled_followers: BTreeMap::new(),
            late_followers: BTreeSet::new(),
            stuck: Vec::new(),
            not_fetching: BTreeMap::new(),
            constraints: ActiveConstraints::default(),
            missing: BTreeSet::new(),
        };

        let policy = Policy {
            mode: Mode::Auto,
            ..Policy::default()
        };
        let ends = BTreeMap::new();
        let grows = BTreeMap::new();
        let bytes_in = BTreeMap::new();
        Self {
            snapshot,
            metadata: ClusterMetadata::default(),
            policy,
            ends,
            grows,
            bytes_in,
        }
    }

    fn add_defaults(&mut self) {
        for node in self.snapshot.voters.clone() {
            let brokers = self
                .metadata
                .brokers
                .keys()
                .map(|broker| (*broker, healthy_observation()))
                .collect();
            let report = Report {
                local_health: 0,
                reaches_controller: true,
                brokers,
                no_vote_on: BTreeSet::new(),
            };

            self.snapshot.reports.insert(
                node,
                ReceivedReport {
                    node,
                    age: Duration::ZERO,
                    report,
                },
            );
        }

        for (id, partition) in &self.metadata.partitions {
            let end = LogEndOffset {
                offset: Offset(1000),
                leader_epoch: Some(partition.leader_epoch),
            };
            let ends = partition
                .replicas
                .iter()
                .map(|broker| (*broker, end))
                .collect();
            self.ends.insert(*id, ends);
        }
    }

    fn finish(mut self) -> (Snapshot, Policy) {
        let replicas = |(id, ends): (PartitionId, BTreeMap<BrokerId, LogEndOffset>)| {
            ends.into_iter().map(move |(broker, end)| (id, broker, end))
        };
        self.snapshot.log_end_offsets = self.ends.into_iter().flat_map(replicas).collect();
        self.snapshot.loads = broker_loads(&self.metadata);
        for (broker, load) in &mut self.snapshot.loads {
            load.bytes_in_per_sec = self.bytes_in.get(broker).copied();
        }

        let per_replica = |select: fn(&(u64, u64)) -> u64| -> PerReplica<u64> {
            let replica_rates = |(id, grows): (&PartitionId, &(u64, u64))| {
                let replicas = self.metadata.partitions[id].replicas.iter();
                replicas
                    .map(move |broker| (*id, *broker, select(grows)))
                    .collect::<Vec<_>>()
            };
            self.grows.iter().flat_map(replica_rates).collect()
        };

        self.snapshot.records_in_per_sec = per_replica(|grows| grows.0);
        self.snapshot.bytes_in_per_sec = per_replica(|grows| grows.1);
        self.snapshot.metadata = Arc::new(self.metadata);
        (self.snapshot, self.policy)
    }

    fn line(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["broker", name, ref rest @ ..] => self.broker(name, rest),
            ["policy", key, ref value @ ..] => self.policy(key, value),
            ["ends", range, ref ends @ ..] => self.ends(range, ends),
            ["fresh", range, ref ends @ ..] => self.fresh_ends(range, ends),
            ["grows", range, records, bytes] => {
                let rates = (records.parse().ok()?, bytes.parse().ok()?);
                self.grows
                    .extend(numbers(range).map(|number| (partition(number), rates)));
                Some(())
            }
            // The broker has several log directories, and Kafka's metadata names those of no
            // replica yet.
            ["unknown-dirs", broker] => self
                .snapshot
                .known_directories
                .insert(broker.parse().ok()?, Arc::default())
                .is_none()
                .then_some(()),
            ["untested-release"] => self
                .snapshot
                .untested_releases
                .insert(KafkaRelease(99))
                .then_some(()),
            ["cordoned", broker] => self
                .snapshot
                .cordoned
                .insert(broker.parse().ok()?)
                .then_some(()),
            ["load", broker, bytes_in] => {
                self.bytes_in
                    .insert(broker.parse().ok()?, bytes_in.parse().ok()?);
                Some(())
            }
            [node, "sees", broker, reachability, ref rest @ ..] => {
                self.sees(node, broker, reachability, rest)
            }
            [node, "metadata", broker, state, ref rest @ ..] => {
                self.metadata_lag(node, broker, state, rest)
            }
            [node, "progress", broker, count] => self.progress(node, broker, count),
            [node, "pauses", broker, count] => self.observation(node, broker, |observation| {
                observation.long_pauses = count.parse().unwrap()
            }),
            ["missing-records", range, broker, records, "lag", lag] => {
                self.missing_records(range, broker, records, lag)
            }
            [node, "slow-responses", broker, delay] => {
                self.observation(node, broker, |observation| {
                    observation.slow_responses = Some(span(delay))
                })
            }
            [node, "cannot-connect", broker] => self.observation(node, broker, |observation| {
                observation.new_connection_error = Some(ProbeError::ClosedEarly);
            }),
            [node, "age", age] => self.report(node, |received| received.age = span(age)),
            [node, "local-health", level] => self.report(node, |received| {
                received.report.local_health = level.parse().unwrap()
            }),
            [node, "no-vote", broker] => self.report(node, |received| {
                received.report.no_vote_on.insert(broker.parse().unwrap());
            }),
            [node, "no-controller"] => {
                self.report(node, |received| received.report.reaches_controller = false)
            }
            [node, "unheard"] => self
                .snapshot
                .reports
                .remove(&node.parse().ok()?)
                .map(|_| ()),
            ["single-source"] => {
                self.snapshot.metadata_sources = [BrokerId(2)].into();
                Some(())
            }
            ["only-brokers-read"] => {
                self.snapshot.metadata_scope = ReadScope::Brokers([].into());
                Some(())
            }
            ["metadata-age", age] => {
                self.snapshot.metadata_age = span(age);
                Some(())
            }
            ["missing", "metadata"] => {
                let no_response = MissingData::Probe(ProbeKind::Quorum, ProbeError::NoResponse);
                self.snapshot.missing.insert(no_response).then_some(())
            }
            ["reassigning", range] => {
                self.snapshot
                    .reassigning
                    .extend(numbers(range).map(partition));
                Some(())
            }
            [range, "led", leader, "of", list, "isr", isr, ref rest @ ..] => {
                self.partitions(range, leader, list, isr, rest)
            }
            ref constraint => self.constraints(constraint),
        }
    }

    fn constraints(&mut self, words: &[&str]) -> Option<()> {
        let constraints = &mut self.snapshot.constraints;
        let now = self.snapshot.taken_at;
        match *words {
            ["paused"] => constraints.paused = true,
            ["demoted", broker, _incident, until] => {
                let cool_down = CoolDown {
                    cause: FindingKind::BrokerCrashed,
                    until: now.plus(span(until)),
                };
                constraints
                    .brokers
                    .entry(broker.parse().ok()?)
                    .or_default()
                    .cool_down = Some(cool_down);
            }
            ["suspected", broker] => {
                constraints
                    .brokers
                    .entry(broker.parse().ok()?)
                    .or_default()
                    .suspicions
                    .insert(Suspicion::FollowersCutOff, now);
            }
            ["maintenance", broker] => {
                constraints.maintenance.insert(broker.parse().ok()?);
            }
            // In a fixture, this line must come after the `incident` line of the same broker.
            ["open-request", broker, range, holder] => {
                let partitions = numbers(range).map(partition).collect();
                let request = OpenRequest {
                    partitions,
                    held_by: brokers(holder).collect(),
                };
                constraints
                    .brokers
                    .get_mut(&broker.parse().ok()?)?
                    .open_requests
                    .push(request);
            }
            // `dispensable` lists the brokers that Kafka's controller quorum does not need.
            ["isolate", after, dispensable] => {
                let after = Duration::from_millis(ms(after));
                let dispensable = brokers(dispensable).collect();
                constraints.isolation = Some(IsolationLimits { after, dispensable });
            }
            ["in-flight", incident] => constraints.in_flight = Some(incident.parse().ok()?),
            ["incident", broker, id, kind, acted] => {
                let outage = BrokerOutage {
                    phase: if ["acted", "no_response"].contains(&acted) {
                        Phase::Evacuated
                    } else {
                        Phase::Confirmed
                    },
                    removed_from_isr: (0..if acted == "idle" { 0 } else { 6 })
                        .map(partition)
                        .collect(),
                    has_failover_without_response: acted == "no_response",
                    ..BrokerOutage::new(id.parse::<IncidentId>().ok()?, kind_named(kind)?, now)
                };

                constraints
                    .brokers
                    .entry(broker.parse().ok()?)
                    .or_default()
                    .outage = Some(outage);
            }
            _ => return None,
        }

        Some(())
    }

    fn broker(&mut self, name: &str, rest: &[&str]) -> Option<()> {
        let mut registration = Registration {
            rack: None,
            state: BrokerState::Active,
        };
        let mut rest = rest.iter();
        while let Some(word) = rest.next() {
            match *word {
                "rack" => registration.rack = Some(Rack((*rest.next()?).to_owned())),
                "fenced" => registration.state = BrokerState::Fenced,
                "unregistered" => registration.state = BrokerState::Unregistered,
                "unknown" => registration.state = BrokerState::Unknown,
                _ => return None,
            }
        }

        self.metadata
            .brokers
            .insert(name.parse().ok()?, registration);
        Some(())
    }

    fn partitions(
        &mut self,
        range: &str,
        leader: &str,
        list: &str,
        isr: &str,
        rest: &[&str],
    ) -> Option<()> {
        let mut partition_state = Partition {
            leader: (leader != "none").then(|| leader.parse().unwrap()),
            leader_epoch: LeaderEpoch(7),
            replicas: brokers(list).collect(),
            isr: brokers(isr).collect(),
            elr: BTreeSet::new(),
            reassigning: false,
        };
        let mut min_isr = None;
        let mut internal = false;
        let mut rest = rest.iter();

        while let Some(word) = rest.next() {
            match *word {
                "min" => min_isr = rest.next()?.parse().ok(),
                "elr" => partition_state.elr = brokers(rest.next()?).collect(),
                "e" => partition_state.leader_epoch = LeaderEpoch(rest.next()?.parse().ok()?),
                "internal" => internal = true,
                "reassigning" => partition_state.reassigning = true,
                _ => return None,
            }
        }

        for number in numbers(range) {
            // Internal partitions belong to topic t9, all others to t1. The last `min` applies to
            // the whole topic.
            let number_of_topic = if internal { 9 } else { 1 };
            let id = PartitionId {
                topic: topic(number_of_topic),
                number,
            };
            let known_min = self
                .metadata
                .topics
                .get(&id.topic)
                .and_then(|topic| topic.min_isr);

            let min_isr = min_isr.or(known_min).or(Some(1));
            self.metadata.topics.insert(
                id.topic,
                Topic {
                    name: format!("t{number_of_topic}"),
                    internal,
                    min_isr,
                },
            );

            let partition_state = partition_state
                .clone()
                .with_epoch_after(self.metadata.partitions.get(&id));
            self.metadata.partitions.insert(id, partition_state);
        }

        Some(())
    }

    fn ends(&mut self, range: &str, ends: &[&str]) -> Option<()> {
        for number in numbers(range) {
            self.ends.insert(partition(number), parse_ends(ends)?);
        }

        Some(())
    }

    fn fresh_ends(&mut self, range: &str, ends: &[&str]) -> Option<()> {
        let ends = parse_ends(ends)?;
        for id in numbers(range).map(partition) {
            let replicas = ends.iter().map(|(broker, end)| (id, *broker, *end));
            self.snapshot.fresh_log_end_offsets.extend(replicas);
        }
        Some(())
    }

    /// Sets how many records a broker lacks in a range of partitions. The limit for each partition
    /// is 100 records.
    fn missing_records(
        &mut self,
        range: &str,
        broker: &str,
        records: &str,
        lag: &str,
    ) -> Option<()> {
        let broker = broker.parse().ok()?;
        let missing = MissingRecords {
            records: records.parse().ok()?,
            lag_records: lag.parse().ok()?,
            limit_records: 100,
        };
        self.snapshot
            .missing_records
            .extend(numbers(range).map(|number| (partition(number), broker, missing)));
        Some(())
    }

    fn report(&mut self, node: &str, change: impl FnOnce(&mut ReceivedReport)) -> Option<()> {
        self.snapshot
            .reports
            .get_mut(&node.parse().ok()?)
            .map(change)
    }

    fn observation(
        &mut self,
        node: &str,
        broker: &str,
        change: impl FnOnce(&mut BrokerObservation),
    ) -> Option<()> {
        let broker: BrokerId = broker.parse().ok()?;
        self.report(node, |received| {
            change(
                received
                    .report
                    .brokers
                    .entry(broker)
                    .or_insert_with(healthy_observation),
            )
        })
    }

    fn sees(&mut self, node: &str, broker: &str, reachability: &str, rest: &[&str]) -> Option<()> {
        let parsed = match reachability {
            "reachable" => Reachability::Reachable,
            "late" => Reachability::Late,
            "refused" => Reachability::Refused,
            "closed" => Reachability::Closed,
            "timed-out" => Reachability::TimedOut,
            "recovering" => Reachability::Recovering,
            "denied" => Reachability::Unknown(ProbeError::Denied),
            "credentials-refused" => Reachability::Unknown(ProbeError::AuthenticationFailed(
                AuthenticationFailure::CredentialsRefused,
            )),
            _ => return None,
        };

        let (unchanged_for, sent) = match rest {
            [unchanged_for, "sent", sent] => (span(unchanged_for), span(sent)),
            [unchanged_for] => (span(unchanged_for), span("1500ms")),
            _ => return None,
        };
        self.observation(node, broker, |observation| {
            observation.reachability = parsed;
            observation.unchanged_for = unchanged_for;
            if parsed.is_unreachable() {
                observation.client_traffic = observation.client_traffic.max(ClientTraffic::None);
            }
            observation.healthy_for = (parsed == Reachability::Reachable).then_some(unchanged_for);
            observation.last_success_sent_ago = Some(sent);
            observation.silent_for = Some(sent);
        })
    }

    fn metadata_lag(&mut self, node: &str, broker: &str, state: &str, rest: &[&str]) -> Option<()> {
        let (state, rest) = match (state, rest) {
            ("lagging", [records, rest @ ..]) => {
                (MetadataLagState::Lagging(records.parse().ok()?), rest)
            }
            ("caught-up", rest) => (MetadataLagState::CaughtUp, rest),
            ("missing", rest) => (MetadataLagState::Missing, rest),
            ("unknown", rest) => (MetadataLagState::Unknown, rest),
            _ => return None,
        };

        let records = if let ["records", records, ..] = rest {
            records.parse().ok()?
        } else {
            0
        };
        let lagged = rest.last() == Some(&"once-lagging") || state.is_lagging();

        // Kafka writes two metadata records a second.
        let stalled_for = if let MetadataLagState::Lagging(behind) = state {
            Duration::from_millis(500 * behind)
        } else {
            Duration::ZERO
        };
        let metadata_lag = MetadataLag {
            state,
            stalled_for,
            records_since_unreachable: records,
            lagged_since_unreachable: lagged,
            caught_up_records: if state == MetadataLagState::CaughtUp {
                records
            } else {
                0
            },
        };

        self.observation(node, broker, |observation| {
            observation.metadata_lag = metadata_lag
        })
    }

    fn progress(&mut self, node: &str, broker: &str, count: &str) -> Option<()> {
        let count: u32 = count.parse().ok()?;
        let progress = if count == 0 {
            ClientTraffic::None
        } else {
            ClientTraffic::Active(count)
        };
        self.observation(node, broker, |observation| {
            observation.client_traffic = progress
        })
    }

    fn policy(&mut self, key: &str, value: &[&str]) -> Option<()> {
        let policy = &mut self.policy;
        match (key, value) {
            ("approve", []) => policy.mode = Mode::Approve,
            ("observe", []) => policy.mode = Mode::Observe,
            ("fast-failover", [setting]) => policy.act.fast_failover = setting.parse().ok()?,
            ("replace-silent-after", [time]) => policy.act.replace_silent_after = span(time),
            ("request-max", [limit]) => {
                policy.limits.partitions_per_request = limit.parse().ok()?
            }
            ("batch", [limit]) => policy.limits.partitions_per_batch = limit.parse().ok()?,
            ("never", [broker]) => {
                policy
                    .score
                    .promotion
                    .insert(broker.parse().ok()?, PromotionRule::Never);
            }
            ("prefer", [broker]) => {
                policy
                    .score
                    .promotion
                    .insert(broker.parse().ok()?, PromotionRule::Prefer);
            }
            _ => return None,
        }

        Some(())
    }
}

/// Parses words such as `2=90`, or `2=90@6` with a leader epoch.
fn parse_ends(words: &[&str]) -> Option<BTreeMap<BrokerId, LogEndOffset>> {
    let mut ends = BTreeMap::new();
    for word in words {
        let (broker, offset) = word.split_once('=')?;
        let (offset, epoch) = offset.split_once('@').unwrap_or((offset, "7"));
        let end = LogEndOffset {
            offset: Offset(offset.parse().ok()?),
            leader_epoch: Some(LeaderEpoch(epoch.parse().ok()?)),
        };
        ends.insert(broker.parse().ok()?, end);
    }
    Some(ends)
}

fn healthy_observation() -> BrokerObservation {
    BrokerObservation {
        was_closed: false,
        gray_failure: None,
        healthy_for: Some(span("60s")),
        listener: Listener("CLIENTS".into()),
        reachability: Reachability::Reachable,
        unchanged_for: span("60s"),
        last_success_sent_ago: Some(span("100ms")),
        silent_for: Some(span("100ms")),
        timeout: span("1s"),
        metadata_lag: MetadataLag {
            state: MetadataLagState::CaughtUp,
            records_since_unreachable: 50,
            lagged_since_unreachable: false,
            caught_up_records: 50,
            stalled_for: Duration::ZERO,
        },
        client_traffic: ClientTraffic::Unknown,
        new_connection_error: None,
        long_pauses: 0,
        slow_responses: None,
        is_too_slow_for_plans: false,
        is_catching_up: false,
        failed_while_active: false,
    }
}

fn kind_named(name: &str) -> Option<FindingKind> {
    serde_json::from_value(serde_json::Value::String(name.to_owned())).ok()
}

fn numbers(range: &str) -> RangeInclusive<i32> {
    let parse_number = |text: &str| text.trim_start_matches('p').parse::<i32>().unwrap();
    range.split_once("..").map_or_else(
        || parse_number(range)..=parse_number(range),
        |(first, last)| parse_number(first)..=parse_number(last),
    )
}

fn brokers(list: &str) -> impl Iterator<Item = BrokerId> + '_ {
    list.split(',')
        .filter(|id| *id != "-")
        .map(|id| id.parse().unwrap())
}

fn ms(text: &str) -> u64 {
    match text.strip_suffix("ms") {
        Some(digits) => digits.parse().unwrap(),
        None => 1000 * text.trim_end_matches('s').parse::<u64>().unwrap(),
    }
}

fn span(text: &str) -> Duration {
    Duration::from_millis(ms(text))
}
