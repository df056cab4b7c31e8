//! Reads the log end offsets of a failed leader's followers, so that lag can decide who takes over.
//!
//! The regular readings are up to 5 s old, and each broker is read at another moment. A follower
//! that has just fallen behind looks healthy in them. So the trio leader asks all followers at once
//! at the first sign of a failure, while the nodes still vote (decision 4).
//!
//! A leader that still responds is asked too, for all its partitions. Since its last regular
//! reading, producers with acks=1 may have added records that a failover would delete.
//!
//! The responses are kept apart from the regular readings, and stay as they are while the failure
//! lasts. Otherwise each regular reading could change a plan that waits for an approval.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::tracker::BrokerTracker;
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

/// A failover waits for a follower for this many of its usual round trips, and for
/// [`RESPONSE_MARGIN`].
const ROUND_TRIPS_MAX: u32 = 3;

/// A broker is busier than usual when another one has just died.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);

/// The margin if no older log end offset can stand in. A follower without one, as in a new topic,
/// cannot lead at all. A leader's older log end offset may lack a burst. In this time, a broker can
/// respond for about 20,000 partitions.
const NEEDED_RESPONSE_MARGIN: Duration = Duration::from_millis(400);

/// No failover waits longer, however slow the followers are, and however many reads follow each
/// other.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The reads of one trio leader.
#[derive(Debug, Default)]
pub struct FreshLogEndOffsets {
    /// The leaders that show signs of a failure, and whose followers were asked.
    leaders: BTreeMap<BrokerId, FailingLeader>,
    /// When the followers of each broker were last asked. A connection that closes again and again
    /// must not cause more reads than the regular probe makes.
    recent_reads: BTreeMap<BrokerId, Timestamp>,
    partitions: BTreeMap<PartitionId, AskedPartition>,
    /// The metadata in which the last search for missing partitions has looked.
    metadata: Arc<ClusterMetadata>,
    /// Until when a failover waits for each read and follower.
    deadlines: BTreeMap<(u64, BrokerId), Timestamp>,
    waiting_since: Option<Timestamp>,
    last_read: u64,
    /// All responses in the form of a snapshot. `None` if they have changed since the last one.
    responses: Option<PerReplica<LogEndOffset>>,
}

#[derive(Debug, Clone, Copy)]
struct FailingLeader {
    read_at: Timestamp,
    /// `None` until a majority has confirmed the failure.
    finding: Option<FindingKind>,
}

#[derive(Debug)]
struct AskedPartition {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    /// The epoch at the time of the read. There has been no election since.
    epoch_at_read: LeaderEpoch,
    read: u64,
    ends: BTreeMap<BrokerId, LogEndOffset>,
}

impl FreshLogEndOffsets {
    /// Returns the reads that this snapshot makes necessary, and forgets the responses about
    /// brokers that work again or lead nothing.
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
        for (follower, partitions) in self.add_missing_partitions(&responding) {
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

            // The guard compares all logs of a leader that responds with those of its followers.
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

    /// Returns the failing leaders with a gray failure.
    fn responding_leaders(&self, snapshot: &Snapshot, policy: &Policy) -> BTreeSet<BrokerId> {
        let mut leaders: BTreeSet<BrokerId> = self.leaders.keys().copied().collect();
        leaders.retain(|leader| {
            broker_observations(*leader, snapshot, policy).any(|seen| seen.gray_failure.is_some())
        });
        leaders
    }

    /// Notes which leaders are failing. Returns those whose followers must be asked now.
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

    /// Begins a read of the partitions that failing brokers lead, and that were not asked for yet.
    /// Returns them by in-sync follower, and by leader if that is `responding`.
    fn add_missing_partitions(
        &mut self,
        responding: &BTreeSet<BrokerId>,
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
                epoch_at_read: partition.leader_epoch,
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

    /// Stores a response. Returns whether a failover has waited for it.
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

    /// Returns whether a failure is confirmed, and a follower that could lead is about to respond.
    /// Call it after [`Self::probe_missing_log_end_offsets`], with the same snapshot.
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

    /// Forgets all reads. Responses that are still on their way belong to none.
    pub fn clear(&mut self) {
        *self = Self {
            last_read: self.last_read,
            ..Self::default()
        };
    }

    /// Returns the value for [`Snapshot::fresh_log_end_offsets`], for a snapshot with this
    /// metadata.
    ///
    /// The responses must fit the very first snapshot that shows a new epoch, because that one can
    /// already get a plan. With responses of the old epoch, no follower would seem to lag.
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
    /// Notes the partition's present epoch. Returns `false` if its followers must be asked again.
    ///
    /// Kafka also raises the epoch when it removes a replica, as for a cancelled reassignment. A
    /// new read could then reach the followers before that epoch does, so recent and complete
    /// responses are kept. Older ones are not: the regular readings that show whether the logs have
    /// grown belong to the old epoch.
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

    /// Counts all epochs since the read as the present one. Logs only diverge in an election.
    fn in_present_epoch(&self, mut end: LogEndOffset) -> LogEndOffset {
        if let Some(epoch) = &mut end.leader_epoch
            && (self.epoch_at_read..self.leader_epoch).contains(&*epoch)
        {
            *epoch = self.leader_epoch;
        }
        end
    }
}

impl FailingLeader {
    /// Returns whether this finding is about a failure that may have begun after the read. One node
    /// can miss a broker for hours before that broker really dies.
    fn is_outdated_by(&self, finding: Option<FindingKind>, now: Timestamp) -> bool {
        let only_names_the_cause = self.finding == Some(FindingKind::LeaderUnreachable);
        let is_new_failure = finding.is_some() && finding != self.finding && !only_names_the_cause;

        is_new_failure && now.since(self.read_at) >= NOTICED_TOGETHER_WITHIN
    }
}

/// Returns the leaders that any node sees fail, each with its finding if that needs new leaders.
///
/// A late ping is no such sign. Late pings are common, and a silent broker is replaced only seconds
/// later.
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

/// Splits a follower's partitions into the request that the failover waits for, and one for the
/// idle rest.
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
