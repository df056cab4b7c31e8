//! Reads the log end offsets of a failed leader's followers, so that lag can decide who takes over.
//!
//! On the path of a crash, the trio leader asks all in-sync followers as soon as any node reports a
//! sign of the failure, while the nodes still vote (decision 4). The failover waits up to 1 s for
//! the responses. They enter the snapshot, and `score.rs` in the crate `failover` compares them.
//!
//! The regular readings of log end offsets are not enough for that. They are up to 5 s old, and
//! each broker is read at another moment, so a follower that has just fallen behind looks healthy.
//!
//! A leader with a gray failure still responds, so it is asked too, for all its partitions. Since
//! its last regular reading, producers with `acks=1` may have added records that a failover would
//! delete.
//!
//! The followers' responses are kept apart from the regular readings, and stay as they are while
//! the failure lasts. Otherwise each regular reading could change a plan that waits for an
//! approval.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::tracker::BrokerTracker;
use crate::readings::Readings;
use tanist_failover::detect::ClusterHealth;
use tanist_failover::plan::failover_kind;
use tanist_failover::policy::Policy;
use tanist_failover::score::ineligible_broker;
use tanist_failover::timing::NOTICED_TOGETHER_WITHIN;
use tanist_failover::votes::broker_observations;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{
    FreshLogEndOffsetsReading, LOG_END_OFFSET_INTERVAL, LogEndOffset, ProbeRequest,
};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};
use tanist_model::kafka::per_replica::PerReplica;

/// A failover waits for a follower's log end offsets for this many times the follower's usual
/// response time, plus [`RESPONSE_MARGIN`] or [`NEEDED_RESPONSE_MARGIN`].
const ROUND_TRIPS_MAX: u32 = 3;

/// The extra time that a follower gets to send its log end offsets. A broker is busier than usual
/// when another one has just died.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);

/// Replaces [`RESPONSE_MARGIN`] if the failover cannot fall back on an older log end offset. A
/// follower that has none, as in a new topic, cannot be elected at all. The older offset of a
/// failing leader may lack a burst of records. In this time, a broker can respond for about 20,000
/// partitions.
const NEEDED_RESPONSE_MARGIN: Duration = Duration::from_millis(400);

/// The longest time that a failover waits for log end offsets, however slow the followers are, and
/// however many reads follow each other.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The log end offsets that the trio leader has requested because partition leaders seem to fail,
/// and the responses so far. A read is one numbered round of requests to the followers.
#[derive(Debug, Default)]
pub struct FreshLogEndOffsets {
    /// The leaders that show signs of a failure, and whose followers were asked.
    leaders: BTreeMap<BrokerId, FailingLeader>,
    /// When the followers of each failing leader were last asked, if that was less than
    /// [`LOG_END_OFFSET_INTERVAL`] ago. An unconfirmed failure causes no new read in that time.
    /// Otherwise, a connection that closes again and again would cause more reads than the regular
    /// probe makes.
    recent_reads: BTreeMap<BrokerId, Timestamp>,
    partitions: BTreeMap<PartitionId, AskedPartition>,
    /// The metadata that was last searched for partitions of failing leaders that have not been
    /// read yet.
    metadata: Arc<ClusterMetadata>,
    /// Until when a failover waits for each outstanding response, by the number of the read and the
    /// broker that was asked.
    deadlines: BTreeMap<(u64, BrokerId), Timestamp>,
    /// Since when a failover has waited for responses. `None` if none waits.
    waiting_since: Option<Timestamp>,
    /// The number of the newest read. Each response carries the number of its read.
    last_read: u64,
    /// The cached result of [`Self::responses`]. `None` if it must be built again.
    responses: Option<PerReplica<LogEndOffset>>,
}

#[derive(Debug, Clone, Copy)]
struct FailingLeader {
    read_at: Timestamp,
    /// The kind of the leader's failure. `None` until a majority of the nodes has confirmed one
    /// that needs new leaders.
    finding: Option<FindingKind>,
}

/// A partition whose followers were asked for their log end offsets, with their responses.
#[derive(Debug)]
struct AskedPartition {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    /// The oldest epoch since which there has been no election. It is at most `leader_epoch`.
    leads_since: LeaderEpoch,
    read: u64,
    ends: BTreeMap<BrokerId, LogEndOffset>,
}

impl FreshLogEndOffsets {
    /// Returns the requests for log end offsets that this snapshot calls for: those for partitions
    /// of failing leaders that have not been read yet, or must be read again. Also forgets the
    /// responses about leaders that work again or lead nothing.
    pub fn probe_missing_log_end_offsets(
        &mut self,
        now: Timestamp,
        health: &ClusterHealth,
        snapshot: &Snapshot,
        policy: &Policy,
        tracker: &BrokerTracker,
    ) -> Vec<ProbeRequest> {
        let leaders_before = self.leaders.len();
        let to_read = self.update_leaders(now, health, snapshot, policy);
        let is_unchanged = to_read.is_empty()
            && self.leaders.len() == leaders_before
            && (self.leaders.is_empty() || Arc::ptr_eq(&self.metadata, &snapshot.metadata));
        if is_unchanged {
            return Vec::new();
        }

        self.metadata = Arc::clone(&snapshot.metadata);
        self.responses = None;
        self.partitions.retain(|_, asked| {
            self.leaders.contains_key(&asked.leader) && !to_read.contains(&asked.leader)
        });

        let unreachable: BTreeSet<BrokerId> = tracker.unreachable_brokers().collect();
        let mut probes = Vec::new();
        let responding = self.responding_leaders(snapshot, policy);
        for (follower, partitions) in self.add_missing_partitions(&responding, tracker.readings()) {
            if unreachable.contains(&follower) {
                continue;
            }

            let has_older_ends = partitions
                .iter()
                .all(|id| snapshot.log_end_offsets.get(id, follower).is_some());
            let margin = if has_older_ends && !responding.contains(&follower) {
                RESPONSE_MARGIN
            } else {
                NEEDED_RESPONSE_MARGIN
            };
            let timeout = tracker.usual_response_time(follower) * ROUND_TRIPS_MAX + margin;
            self.deadlines
                .insert((self.last_read, follower), now.plus(timeout));

            // If a failing leader still responds, the failover must wait for idle partitions too,
            // because the guard compares all its logs with those of its followers. So the
            // partitions are not split into two requests then.
            let requests = if responding.is_empty() {
                busy_partitions_first(partitions, follower, snapshot, policy)
            } else {
                vec![partitions]
            };
            probes.push(ProbeRequest::FreshLogEndOffsets {
                read: self.last_read,
                follower,
                requests,
            });
        }
        probes
    }

    /// Returns the failing leaders in which any node sees a gray failure. They still respond, so
    /// they can be asked for their own log end offsets.
    fn responding_leaders(&self, snapshot: &Snapshot, policy: &Policy) -> BTreeSet<BrokerId> {
        let mut leaders: BTreeSet<BrokerId> = self.leaders.keys().copied().collect();
        leaders.retain(|leader| {
            broker_observations(*leader, snapshot, policy).any(|seen| seen.gray_failure.is_some())
        });
        leaders
    }

    /// Updates which partition leaders show signs of a failure. Returns those whose followers must
    /// be asked for their log end offsets now.
    fn update_leaders(
        &mut self,
        now: Timestamp,
        health: &ClusterHealth,
        snapshot: &Snapshot,
        policy: &Policy,
    ) -> BTreeSet<BrokerId> {
        let failing = failing_leaders(health, snapshot, policy);
        self.leaders
            .retain(|broker, _| failing.contains_key(broker));
        self.recent_reads
            .retain(|_, at| now.since(*at) < LOG_END_OFFSET_INTERVAL);

        let mut to_read = BTreeSet::new();
        for (broker, finding) in failing {
            let is_due = match self.leaders.get_mut(&broker) {
                Some(known) => {
                    let is_outdated = known.is_outdated_by(finding, now);
                    known.finding = finding;
                    is_outdated
                }
                None => finding.is_some() || !self.recent_reads.contains_key(&broker),
            };

            if is_due {
                let read_at = now;
                self.leaders
                    .insert(broker, FailingLeader { read_at, finding });
                self.recent_reads.insert(broker, now);
                to_read.insert(broker);
            }
        }
        to_read
    }

    /// Begins a new read, for the partitions of failing leaders that no read covers yet. Returns
    /// these partitions by the broker to ask: each in-sync follower, and also the leader if it is
    /// in `responding`.
    fn add_missing_partitions(
        &mut self,
        responding: &BTreeSet<BrokerId>,
        readings: &Readings,
    ) -> BTreeMap<BrokerId, Vec<PartitionId>> {
        self.last_read += 1;

        let mut by_follower: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
        for (id, partition) in &self.metadata.partitions {
            let Some(leader) = partition.leader else {
                continue;
            };
            if !self.leaders.contains_key(&leader) || self.partitions.contains_key(id) {
                continue;
            }

            let asked = AskedPartition {
                leader,
                leader_epoch: partition.leader_epoch,
                leads_since: readings.unchanged_leaders.leads_since(id, partition),
                read: self.last_read,
                ends: BTreeMap::new(),
            };
            self.partitions.insert(*id, asked);
            for &member in &partition.isr {
                if member != leader || responding.contains(&leader) {
                    by_follower.entry(member).or_default().push(*id);
                }
            }
        }
        by_follower
    }

    /// Stores the log end offsets from a follower's response. Returns `true` if a failover is
    /// waiting and no response is outstanding any more, so that the trio leader should decide now.
    pub fn note(&mut self, reading: &FreshLogEndOffsetsReading) -> bool {
        for (id, end) in &reading.log_end_offsets {
            if let Some(asked) = self.partitions.get_mut(id)
                && asked.read == reading.read
                && asked.leader != reading.follower
            {
                asked.ends.insert(reading.follower, *end);
                self.responses = None;
            }
        }

        self.deadlines.remove(&(reading.read, reading.follower));
        self.waiting_since.is_some() && self.deadlines.is_empty()
    }

    /// Returns whether the trio leader should wait for log end offsets before it plans a failover.
    ///
    /// It waits if a failure is confirmed, and a response is outstanding from a follower that could
    /// lead or from a failing leader that still responds. The wait ends at the deadlines of these
    /// responses, and after `WAIT_MAX` at the latest. Call this function after
    /// [`Self::probe_missing_log_end_offsets`], with the same snapshot.
    pub fn awaits_log_end_offsets(
        &mut self,
        now: Timestamp,
        snapshot: &Snapshot,
        policy: &Policy,
    ) -> bool {
        let failed: BTreeSet<BrokerId> = self
            .leaders
            .iter()
            .filter(|(_, leader)| leader.finding.is_some())
            .map(|(broker, _)| *broker)
            .collect();
        let responding = self.responding_leaders(snapshot, policy);
        self.deadlines.retain(|(_, asked), deadline| {
            let could_lead = ineligible_broker(*asked, &failed, snapshot, policy).is_none();
            now < *deadline && (could_lead || responding.contains(asked))
        });

        let since = self.waiting_since.take().unwrap_or(now);
        if now.since(since) >= WAIT_MAX {
            self.deadlines.clear();
        }
        if !failed.is_empty() && !self.deadlines.is_empty() {
            self.waiting_since = Some(since);
        }
        self.waiting_since.is_some()
    }

    /// Forgets all reads and responses. The numbering of reads continues, so that a late response
    /// is not mistaken for that of a new read.
    pub fn clear(&mut self) {
        *self = Self {
            last_read: self.last_read,
            ..Self::default()
        };
    }

    /// Returns the followers' log end offsets for [`Snapshot::fresh_log_end_offsets`], in a
    /// snapshot with this metadata.
    ///
    /// If the metadata shows a new leader epoch for a partition, its offsets are carried over to
    /// that epoch or dropped. That must happen here, because the very first snapshot with the new
    /// epoch can already get a plan. Scoring does not compare offsets of an old epoch, so no
    /// follower would seem to lag.
    pub fn responses(&mut self, metadata: &Arc<ClusterMetadata>) -> PerReplica<LogEndOffset> {
        if !self.partitions.is_empty() && !Arc::ptr_eq(&self.metadata, metadata) {
            self.responses = None;
            self.partitions.retain(|id, asked| {
                let is_recent = self.recent_reads.contains_key(&asked.leader);
                let partition = metadata.partitions.get(id);
                partition.is_some_and(|known| asked.follow_epoch(known, is_recent))
            });
        }

        let responses = self.responses.get_or_insert_with(|| {
            let mut replicas = Vec::new();
            for (id, asked) in &self.partitions {
                for (broker, end) in &asked.ends {
                    replicas.push((*id, *broker, asked.in_present_epoch(*end)));
                }
            }
            replicas.into_iter().collect()
        });
        responses.clone()
    }
}

impl AskedPartition {
    /// Notes the partition's current leader epoch. Returns `false` if the stored log end offsets
    /// are no longer valid, so that the followers must be asked again.
    ///
    /// Kafka raises the epoch in an election, but also when it removes a replica, as for a
    /// cancelled reassignment. In the second case, a new read could reach the followers before the
    /// new epoch does. So the stored offsets are kept if they are recent and all in-sync followers
    /// have responded. Older offsets are dropped: only the regular readings could show whether the
    /// logs have grown since, and those belong to the old epoch.
    fn follow_epoch(&mut self, partition: &Partition, is_recent: bool) -> bool {
        let rise = partition.leader_epoch.0.saturating_sub(self.leader_epoch.0);
        self.leader_epoch = partition.leader_epoch;
        if rise == 0 {
            return true;
        }

        let had_no_election = rise == 1 && partition.leader == Some(self.leader);
        let is_complete = partition
            .isr
            .iter()
            .all(|member| *member == self.leader || self.ends.contains_key(member));
        had_no_election && is_recent && is_complete
    }

    /// Returns `end` with the partition's current leader epoch, if there has been no election since
    /// its own epoch. The offset is still valid then, because logs diverge only in an election.
    fn in_present_epoch(&self, mut end: LogEndOffset) -> LogEndOffset {
        if let Some(epoch) = &mut end.leader_epoch
            && (self.leads_since..self.leader_epoch).contains(&*epoch)
        {
            *epoch = self.leader_epoch;
        }
        end
    }
}

impl FailingLeader {
    /// Returns whether the followers must be asked again, because `finding` is about a failure that
    /// may have begun after the last read. For example, one node can be unable to reach a broker
    /// for hours before that broker really dies.
    fn is_outdated_by(&self, finding: Option<FindingKind>, now: Timestamp) -> bool {
        let only_names_the_cause = self.finding == Some(FindingKind::LeaderUnreachable);
        let is_new_failure = finding.is_some() && finding != self.finding && !only_names_the_cause;

        is_new_failure && now.since(self.read_at) >= NOTICED_TOGETHER_WITHIN
    }
}

/// Returns the partition leaders in which any node sees a sign of a failure. Each comes with the
/// kind of its finding, if a majority has confirmed a failure that needs new leaders.
///
/// A late response to a ping does not count as a sign. Late responses are common, and a silent
/// broker is replaced only seconds later.
fn failing_leaders(
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeMap<BrokerId, Option<FindingKind>> {
    let mut failing = BTreeMap::new();
    for (broker, load) in &snapshot.loads {
        let has_sign = broker_observations(*broker, snapshot, policy).any(|seen| {
            seen.was_closed
                || seen.reachability.is_unreachable()
                || seen
                    .gray_failure
                    .is_some_and(|gray| needs_new_leaders(gray.kind))
        });
        if has_sign && load.partitions_led > 0 {
            failing.insert(*broker, None);
        }
    }
    if failing.is_empty() {
        return failing;
    }

    for finding in health.findings() {
        if let Some(confirmed) = failing.get_mut(&finding.broker)
            && needs_new_leaders(finding.kind)
            && health.of(finding.broker).fails_as(finding.kind)
        {
            *confirmed = Some(finding.kind);
        }
    }
    failing
}

fn needs_new_leaders(kind: FindingKind) -> bool {
    failover_kind(kind).is_some() && kind != FindingKind::SlowFollower
}

/// Splits a follower's partitions into at most two requests. The failover waits only for the first,
/// which has all partitions that may have traffic. The second has the remaining idle ones.
fn busy_partitions_first(
    mut partitions: Vec<PartitionId>,
    follower: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<Vec<PartitionId>> {
    partitions.sort_by_cached_key(|id| Reverse(may_have_traffic(id, follower, snapshot)));
    let busy = partitions.partition_point(|id| may_have_traffic(id, follower, snapshot));

    // Some idle partitions fill up the first request. They cost little, and their traffic may have
    // begun since the last regular reading.
    let first_len = busy.max(policy.limits.epochs_per_second.div_ceil(3));
    if first_len >= partitions.len() {
        return vec![partitions];
    }

    let idle = partitions.split_off(first_len);
    vec![partitions, idle]
}

fn may_have_traffic(id: &PartitionId, follower: BrokerId, snapshot: &Snapshot) -> bool {
    let Some(partition) = snapshot.metadata.partitions.get(id) else {
        return false;
    };

    let has_rate = partition
        .replicas
        .iter()
        .any(|replica| snapshot.records_in_per_sec.get(id, *replica).is_some());
    has_rate || snapshot.log_end_offsets.get(id, follower).is_none()
}
