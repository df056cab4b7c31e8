//! Measures what clients notice in a simulation: how long partitions refused writes, and how many
//! acknowledged records were lost.
//!
//! It reads the true state of the simulated cluster between events, so it does not influence the
//! simulation.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;

use super::kafka::Kafka;
use super::kafka::protocol::Acks;
use super::kafka::truth::WriteOutage;

/// The smallest step of simulated time.
const CLOCK_STEP: Duration = Duration::from_micros(1);

/// How long partitions refused writes in one run, and how many records were lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutageSummary {
    /// Partitions without a leader that works. Not even acks=1 writes succeed.
    pub leaderless: Outage,
    /// Partitions that refuse acks=all writes, because of their leader or because too few replicas
    /// are in sync.
    pub acks_all_unavailable: Outage,
    /// Records that all in-sync replicas had when a write with `acks=all` was acknowledged. They
    /// include the `acks=1` records before that write.
    pub committed_records: u64,
    /// Records that were acknowledged with `acks=all`, and that no leader has any more.
    pub lost_records: u64,
    /// Records that were acknowledged with `acks=1`, and that no leader has any more.
    pub lost_acks_one_records: u64,
    /// Precision of the durations. Shorter outages may be missing.
    pub resolution: Duration,
}

/// How many partitions had one kind of outage, such as being leaderless, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Outage {
    pub partitions: u64,
    /// The longest total duration of a single partition.
    pub longest: Duration,
    pub total: Duration,
    /// Number of partitions that are still affected at the end.
    pub ongoing: u64,
}

impl Outage {
    fn add_partition(&mut self, span: Duration, is_ongoing: bool) {
        self.partitions += 1;
        self.longest = self.longest.max(span);
        self.total = self.total.saturating_add(span);
        self.ongoing += u64::from(is_ongoing);
    }
}

/// The outages of one topic, as in [`OutageSummary`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TopicOutages {
    pub leaderless: Outage,
    pub acks_all_unavailable: Outage,
}

#[derive(Debug, Clone)]
pub(crate) struct OutageMeter {
    resolution: Duration,
    /// [`Kafka::availability_version`] at the last sample.
    changes_seen: u64,
    /// When a partition becomes available again without a further event.
    recovers_at: Option<Timestamp>,
    leaderless: OutageTimes,
    acks_all_unavailable: OutageTimes,
    history: PartitionHistory,
    producers: Producers,
    /// Includes the topics that were deleted.
    topic_names: BTreeMap<TopicId, String>,
    /// Whether any partition has had several writes a second.
    has_busy_partitions: bool,
    refusals: Refusals,
    /// The spans in which at least one partition refused writes, including idle partitions. The end
    /// is `None` while a span lasts.
    outages: Vec<(Timestamp, Option<Timestamp>)>,
    /// The ISR of each partition that refuses writes, at the moment when it began to.
    first_isrs: BTreeMap<PartitionId, Vec<BrokerId>>,
}

/// When each partition has refused `acks=all` writes, oldest first. If clients write to some
/// partitions, the idle ones are left out.
pub(crate) type Refusals = BTreeMap<PartitionId, Vec<Refusal>>;

/// A time in which a partition has refused writes under one leader, and for one reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) from: Timestamp,
    pub(crate) until: Option<Timestamp>,
    pub(crate) leader: Option<BrokerId>,
    /// Whether the leader itself does not work.
    pub(crate) has_no_leader: bool,
    pub(crate) is_throttled: bool,
    /// The replicas of the partition at the time `from`.
    pub(crate) replicas: Vec<BrokerId>,
}

/// The partitions that clients have written to, with their `acks`. A partition that has had both
/// kinds is listed with `acks=all`.
pub(crate) type Producers = BTreeMap<PartitionId, Acks>;

/// For each partition, its states in the order of time.
pub(crate) type PartitionHistory = BTreeMap<PartitionId, Vec<(Timestamp, PartitionService)>>;

/// How a partition serves its producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionService {
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) refuses_acks_all: bool,
    pub(crate) refuses_acks_one: bool,
}

/// Since when each unavailable partition has been so, and how long each partition's earlier outages
/// lasted.
#[derive(Debug, Clone, Default)]
struct OutageTimes {
    since: BTreeMap<PartitionId, Timestamp>,
    durations: BTreeMap<PartitionId, Duration>,
}

impl OutageMeter {
    pub(crate) fn new(kafka: &Kafka, now: Timestamp) -> Self {
        let resolution = resolution(kafka.truth().partitions().count());
        let leaderless = OutageTimes::default();
        let refusing = OutageTimes::default();
        let mut meter = Self {
            resolution,
            changes_seen: kafka.availability_version(),
            recovers_at: None,
            leaderless,
            acks_all_unavailable: refusing,
            history: PartitionHistory::new(),
            producers: Producers::new(),
            topic_names: BTreeMap::new(),
            has_busy_partitions: false,
            refusals: Refusals::new(),
            outages: Vec::new(),
            first_isrs: BTreeMap::new(),
        };

        meter.sample(kafka, now);
        meter
    }

    /// Takes the samples between two events. Nothing changes from `now` until just before `until`.
    pub(crate) fn measure_until(&mut self, kafka: &Kafka, now: Timestamp, until: Timestamp) {
        while let Some(at) = self.next_sample(kafka, now).filter(|at| *at < until) {
            self.sample(kafka, at);
        }
    }

    pub(crate) fn summary(&self, kafka: &Kafka, now: Timestamp) -> OutageSummary {
        // Take a last sample in a copy, so that this call does not influence later results.
        let mut last = self.clone();
        last.sample(kafka, now);
        let truth = kafka.truth();
        OutageSummary {
            leaderless: last.leaderless.outage(now),
            acks_all_unavailable: last.acks_all_unavailable.outage(now),
            committed_records: truth.committed_records(),
            lost_records: truth.lost_records(),
            lost_acks_one_records: truth.lost_unreplicated_by_now(),
            resolution: self.resolution,
        }
    }

    /// Returns the outages of each topic, by its name. A topic that was created again counts as one.
    pub(crate) fn by_topic(&self, kafka: &Kafka, now: Timestamp) -> BTreeMap<String, TopicOutages> {
        let mut last = self.clone();
        last.sample(kafka, now);
        let leaderless = last.leaderless.spans(now);
        let refusing = last.acks_all_unavailable.spans(now);

        let mut topics: BTreeMap<String, TopicOutages> = BTreeMap::new();
        for id in last.history.keys() {
            let name = last.topic_names.get(&id.topic).cloned().unwrap_or_default();
            let topic = topics.entry(name).or_default();
            if let Some(span) = leaderless.get(id) {
                let is_ongoing = last.leaderless.since.contains_key(id);
                topic.leaderless.add_partition(*span, is_ongoing);
            }
            if let Some(span) = refusing.get(id) {
                let is_ongoing = last.acks_all_unavailable.since.contains_key(id);
                topic.acks_all_unavailable.add_partition(*span, is_ongoing);
            }
        }
        topics
    }

    /// Returns when to take the next sample: after a change in the cluster, or when an outage ends
    /// without an event. Samples are only taken at multiples of `resolution`, which limits their
    /// number.
    fn next_sample(&self, kafka: &Kafka, now: Timestamp) -> Option<Timestamp> {
        let from = if self.changes_seen == kafka.availability_version() {
            self.recovers_at?.max(now)
        } else {
            now
        };
        let step = u64::try_from(self.resolution.as_micros())
            .unwrap_or(u64::MAX)
            .max(1);
        Some(Timestamp(from.0.div_ceil(step).saturating_mul(step)))
    }

    pub(crate) fn history(&self) -> &PartitionHistory {
        &self.history
    }

    pub(crate) fn producers(&self) -> &Producers {
        &self.producers
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// Returns how many partitions have refused writes, also idle ones.
    pub(crate) fn affected_partitions(&self, now: Timestamp) -> u64 {
        self.acks_all_unavailable.outage(now).partitions
    }

    /// Returns the times in which any partition refused writes.
    pub(crate) fn outages(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, Timestamp)> {
        self.outages
            .iter()
            .map(move |(from, until)| (*from, until.unwrap_or(now)))
    }

    /// Returns for each partition that refuses writes since when it does, and its ISR of that time.
    pub(crate) fn still_out(&self) -> impl Iterator<Item = (Timestamp, &[BrokerId])> {
        let since = self.acks_all_unavailable.since.values().copied();
        since.zip(self.first_isrs.values().map(Vec::as_slice))
    }

    fn extend_refusals(&mut self, kafka: &Kafka, found: &[WriteOutage], at: Timestamp) {
        for last in self.refusals.values_mut().filter_map(|all| all.last_mut()) {
            last.until.get_or_insert(at);
        }

        let truth = kafka.truth();
        for outage in found {
            let id = outage.partition;
            let last = self.refusals.get(&id).and_then(|all| all.last());
            let continues = last.is_some_and(|last| last.until == Some(at));
            if !continues && self.has_busy_partitions && !truth.is_busy(id) {
                continue;
            }

            let has_no_leader = !outage.has_leader;
            let new = Refusal {
                from: at,
                until: None,
                leader: truth.leader(id),
                has_no_leader,
                is_throttled: !has_no_leader
                    && (truth.waits_for_throttled_replica(id) || truth.waits_only_for_throttle(id)),
                replicas: truth.replicas(id).unwrap_or_default().to_vec(),
            };
            let all = self.refusals.entry(id).or_default();
            match all.last_mut() {
                Some(last)
                    if *last
                        == (Refusal {
                            from: last.from,
                            until: Some(at),
                            replicas: last.replicas.clone(),
                            ..new
                        }) =>
                {
                    last.until = None
                }
                _ => all.push(new),
            }
        }
    }

    fn extend_history(
        &mut self,
        kafka: &Kafka,
        refusing: &BTreeSet<PartitionId>,
        leaderless: &BTreeSet<PartitionId>,
        at: Timestamp,
    ) {
        let truth = kafka.truth();
        for id in truth.partitions() {
            if let Entry::Vacant(new) = self.history.entry(id) {
                new.insert(Vec::new());
                let name = truth.topic_name(id.topic).unwrap_or_default();
                self.topic_names.insert(id.topic, name.to_owned());
            }
            self.has_busy_partitions = self.has_busy_partitions || truth.is_busy(id);

            let rate = truth.write_rate(id);
            if rate.acks_all_per_s > 0 {
                self.producers.insert(id, Acks::All);
            } else if rate.acks_one_per_s > 0 {
                self.producers.entry(id).or_insert(Acks::Leader);
            }
        }

        for (id, states) in &mut self.history {
            let last = states.last().map(|(_, service)| *service);
            let service = PartitionService {
                leader_epoch: truth.leader_epoch(*id),
                refuses_acks_all: refusing.contains(id),
                refuses_acks_one: leaderless.contains(id),
            };
            if last != Some(service) {
                states.push((at, service));
            }
        }
    }

    fn sample(&mut self, kafka: &Kafka, at: Timestamp) {
        let found: Vec<WriteOutage> = kafka.truth().write_outages(at).collect();
        let refusing: BTreeSet<PartitionId> =
            found.iter().map(|refusal| refusal.partition).collect();
        let leaderless: BTreeSet<PartitionId> = found
            .iter()
            .filter(|refusal| !refusal.has_leader)
            .map(|refusal| refusal.partition)
            .collect();
        self.leaderless.update(&leaderless, at);
        self.acks_all_unavailable.update(&refusing, at);
        self.extend_history(kafka, &refusing, &leaderless, at);
        self.extend_refusals(kafka, &found, at);
        self.first_isrs.retain(|id, _| refusing.contains(id));
        for id in &refusing {
            self.first_isrs
                .entry(*id)
                .or_insert_with(|| kafka.truth().isr(*id).unwrap_or_default().to_vec());
        }
        match self.outages.last_mut() {
            Some((_, end @ None)) => *end = refusing.is_empty().then_some(at),
            _ if !refusing.is_empty() => self.outages.push((at, None)),
            _ => {}
        }

        self.changes_seen = kafka.availability_version();
        self.recovers_at = found
            .iter()
            .filter_map(|refusal| refusal.until)
            .min()
            .map(|last| last.plus(CLOCK_STEP));
    }
}

/// Returns the shortest time between two samples. It grows with the cluster, because each sample
/// visits all partitions.
fn resolution(partitions: usize) -> Duration {
    match partitions {
        0..=2_000 => Duration::from_millis(1),
        2_001..=20_000 => Duration::from_millis(10),
        _ => Duration::from_millis(100),
    }
}

impl OutageTimes {
    fn update(&mut self, without: &BTreeSet<PartitionId>, at: Timestamp) {
        let spans = &mut self.durations;
        self.since.retain(|id, began| {
            let lasts = without.contains(id);
            if !lasts {
                add(spans, *id, at.since(*began));
            }
            lasts
        });
        for id in without {
            self.since.entry(*id).or_insert(at);
        }
    }

    /// Returns for how long each affected partition has been unavailable in all.
    fn spans(&self, now: Timestamp) -> BTreeMap<PartitionId, Duration> {
        let mut spans = self.durations.clone();
        for (id, since) in &self.since {
            add(&mut spans, *id, now.since(*since));
        }
        spans
    }

    fn outage(&self, now: Timestamp) -> Outage {
        let mut outage = Outage::default();
        for (id, span) in self.spans(now) {
            outage.add_partition(span, self.since.contains_key(&id));
        }
        outage
    }
}

fn add(spans: &mut BTreeMap<PartitionId, Duration>, id: PartitionId, more: Duration) {
    let span = spans.entry(id).or_default();
    *span = span.saturating_add(more);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::fault::Fault;
    use crate::kafka::protocol::{
        Client, ClusterRequest, ConnectionId, Endpoint, ReplicaSelection, ThrottleRates,
        ThrottledReplicas,
    };
    use crate::kafka::spec::{ClusterSpec, Version, WriteRate};

    fn set(numbers: &[i32]) -> BTreeSet<PartitionId> {
        numbers
            .iter()
            .map(|&number| PartitionId {
                topic: TopicId([1; 16]),
                number,
            })
            .collect()
    }

    #[test]
    fn outages_of_a_partition_are_added_up() {
        let mut times = OutageTimes::default();
        let samples: [(u64, &[i32]); 5] = [
            (0, &[]),
            (100, &[0, 1]),
            (150, &[0]),
            (200, &[]),
            (300, &[1, 2]),
        ];
        for (at_ms, without) in samples {
            times.update(&set(without), Timestamp(at_ms * 1000));
        }

        let ms = Duration::from_millis;
        let outage = times.outage(Timestamp(400_000));
        assert_eq!(
            outage,
            Outage {
                partitions: 3,
                longest: ms(150),
                total: ms(350),
                ongoing: 2
            }
        );
    }

    /// Runs the cluster. The first meter samples when needed, as in a simulation, and the second
    /// one every millisecond.
    fn run(
        kafka: &mut Kafka,
        meters: &mut [OutageMeter; 2],
        mut now: Timestamp,
        seconds: u64,
    ) -> Timestamp {
        let [needed, always] = meters;
        let end = now.plus(Duration::from_secs(seconds));
        loop {
            let next = kafka.next_due().filter(|due| *due <= end);
            let until = next.unwrap_or(end.plus(CLOCK_STEP));
            needed.measure_until(kafka, now, until);
            for ms in now.0.div_ceil(1000)..until.0.div_ceil(1000) {
                always.sample(kafka, Timestamp(ms * 1000));
            }
            let Some(due) = next else { return end };
            kafka.advance(due);
            now = due;
        }
    }

    /// A broker returns, but a throttle keeps it from catching up. Its leaders hold back their high
    /// watermarks for it for 30 s.
    #[test]
    fn recovery_without_an_event_is_measured() {
        let mut plan = ClusterSpec::usual(Version::V4_3, 3).with_topic("orders", 3, 3);
        plan.topics[0].write_rate = WriteRate {
            acks_all_per_s: 500,
            acks_one_per_s: 0,
        };
        let mut kafka = Kafka::new(&plan, 1);
        let mut meters = [(); 2].map(|()| OutageMeter::new(&kafka, Timestamp(0)));
        let mut now = run(&mut kafka, &mut meters, Timestamp(0), 20);
        let line = ConnectionId::new(
            Client::Operator(1),
            Endpoint::Controller(plan.controllers[0]),
        );

        let throttled = ThrottledReplicas {
            leader: ReplicaSelection::All,
            follower: ReplicaSelection::All,
        };
        let _ = kafka.send_request(
            now,
            line,
            ClusterRequest::SetThrottledReplicas {
                topic: plan.topics[0].id,
                throttled,
            },
        );

        for broker in [1, 2, 3].map(BrokerId) {
            let rates = ThrottleRates {
                leader_bytes_per_s: Some(1),
                follower_bytes_per_s: None,
            };
            let _ = kafka.send_request(
                now,
                line,
                ClusterRequest::SetThrottleRates { broker, rates },
            );
        }

        now = run(&mut kafka, &mut meters, now, 1);
        let stop: Fault = "hang b1".parse().unwrap();
        kafka.inject(now, &stop).unwrap();
        now = run(&mut kafka, &mut meters, now, 15);
        kafka.heal(now, &stop).unwrap();
        now = run(&mut kafka, &mut meters, now, 45);
        let [needed, always] = meters.map(|meter| meter.summary(&kafka, now));
        assert_eq!(needed, always);

        // The session of 9 s, and what is left of the 30 s after the broker has returned.
        assert!(
            needed.acks_all_unavailable.longest > Duration::from_secs(20)
                && needed.acks_all_unavailable.ongoing == 0,
            "{needed:?}"
        );
    }

    #[test]
    fn large_clusters_are_sampled_less_often() {
        let ms = |partitions| resolution(partitions).as_millis();
        assert_eq!([ms(6), ms(10_000), ms(200_000)], [1, 10, 100]);
    }
}
