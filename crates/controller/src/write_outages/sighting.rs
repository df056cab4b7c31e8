//! What the trio leader knows about blocked partitions at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::broker_views::{observed_brokers, stalled_for};
use crate::context::StepContext;
use crate::state::State;
use tanist_failover::timing::FENCED_WITHIN;
use tanist_model::answer::impact::{Availability, BrokerTrouble};
use tanist_model::answer::status::BrokerView;
use tanist_model::audit::cost::CostMeter;
use tanist_model::audit::write_outage::{Unseen, WriteOutage, WriteStop};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{
    ClientTraffic, LOG_END_OFFSET_INTERVAL, MetadataLagState, Reachability,
};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionWithTopic};
use tanist_observe::partition_health::FreshFailures;

/// The trio leader's view of the cluster at one moment, from which `blocked` later finds the
/// partitions that accept no writes. Creating it takes no pass over the partitions.
#[derive(Debug, Clone)]
pub(super) struct Sighting {
    pub(super) at: Timestamp,
    metadata: Arc<ClusterMetadata>,
    failures: FreshFailures,
    /// The brokers that have a confirmed `BrokerTrouble`, even if their clients still write to
    /// them.
    troubled: BTreeSet<BrokerId>,
    /// The brokers in `troubled` for which Tanist cannot tell when the failure began. Either they
    /// have never responded to most nodes, or the nodes have just noticed the failure while they
    /// abstain, perhaps seconds late.
    undated: BTreeSet<BrokerId>,
    /// The last sign of life of each broker that has begun to fail since the previous sighting.
    /// Older failures are left out, because earlier sightings show what they have blocked.
    failed_at: BTreeMap<BrokerId, Timestamp>,
    /// For each partition whose writes wait for followers, when that wait began according to the
    /// offsets.
    waits_since: BTreeMap<PartitionId, Timestamp>,
    /// The brokers from or to which most nodes see no replication, with the start of that. It is
    /// `None` once the trio leader's own offsets have shown a wait, which is more exact. A failover
    /// can end the wait before they do.
    reported_waits: BTreeMap<BrokerId, Option<Timestamp>>,
    incidents: BTreeMap<BrokerId, (IncidentId, FindingKind)>,
    /// Leaders whose writes are stuck because of a follower. The leader's incident counts the
    /// blocked partitions, but the outage names the follower as the cause.
    healthy_leaders: BTreeSet<BrokerId>,
    /// Whether a topic is throttled or a reassignment runs. After an election, followers may then
    /// need seconds to fetch again, and the metadata does not show that delay.
    may_be_throttled: bool,
}

/// The blocked partitions of one incident, or those of none.
#[derive(Debug)]
pub(super) struct Blocked {
    pub(super) since: Timestamp,
    /// The partition counts and the brokers of the outage. Its times are not filled in.
    pub(super) outage: WriteOutage,
    /// The blocked partitions, sorted.
    pub(super) partitions: Vec<PartitionId>,
}

impl Sighting {
    pub(super) fn new(
        context: &StepContext<'_>,
        snapshot: &Snapshot,
        previous: Option<&Self>,
    ) -> Self {
        let now = context.now.at;
        let readings = context.observations.tracker.readings();
        let mut waits_since: BTreeMap<_, _> = readings
            .partitions_that_wait()
            .map(|waiting| (waiting.id, waiting.since))
            .collect();

        // The offset readings show up to one interval late that writes wait for followers. In a
        // canary partition, the wait has probably begun with the election, so date it back.
        for status in snapshot.constraints.brokers.values() {
            if let Some(canary) = status.unpassed_canary()
                && let Some(since) = waits_since.get_mut(&canary.partition)
            {
                let elected_at = now.minus(snapshot.taken_at.since(canary.began_at));
                *since = elected_at.clamp(since.minus(LOG_END_OFFSET_INTERVAL), *since);
            }
        }

        // Consider only the brokers that have an incident. Without that filter, old metadata would
        // make each controlled shutdown look like a crash.
        let mut brokers = Vec::new();
        let mut troubled = BTreeSet::new();
        let mut failed_at = BTreeMap::new();
        let mut incidents = BTreeMap::new();
        for mut broker in observed_brokers(snapshot) {
            let Some((id, incident)) = context.state.incident_of(broker.id) else {
                continue;
            };

            let kind = context.state.cause_of(incident);
            let trouble = confirmed_trouble(&broker, kind, context, snapshot);
            let is_new = previous.is_none_or(|previous| !previous.troubled.contains(&broker.id));
            if trouble.is_some() {
                troubled.insert(broker.id);
            }

            // If a broker seems cut off but its partitions still gain records, only Tanist cannot
            // reach it. It then blocks no writes.
            let mut seen = snapshot
                .reports
                .values()
                .filter_map(|received| received.report.brokers.get(&broker.id));
            let has_clients = trouble == Some(BrokerTrouble::CutOff)
                && seen.any(|own| matches!(own.client_traffic, ClientTraffic::Active(_)));
            broker.trouble = if has_clients { None } else { trouble };

            let has_begun = previous
                .is_none_or(|previous| !previous.failures.troubles.contains_key(&broker.id));
            if broker.trouble.is_some() && has_begun {
                // In its first sighting, a new trio leader does not date back a failure that an
                // earlier trio leader has evaluated. That failure may have blocked no writes until
                // a moment ago.
                let was_judged = incident
                    .cost
                    .cost(readings.session_timeout())
                    .is_none_or(|cost| cost.writes != WriteStop::Unknown);
                let lasts = if previous.is_none() && was_judged {
                    Duration::ZERO
                } else if is_new {
                    age_of_trouble(&broker, &incident.cost, context, snapshot)
                } else {
                    stalled_for(broker.id, snapshot)
                };
                failed_at.insert(broker.id, now.minus(lasts));
            }
            incidents.insert(broker.id, (id, kind));
            brokers.push(broker);
        }

        let mut undated = troubled.clone();
        undated.retain(|broker| {
            let do_nodes_abstain = matches!(incidents.get(broker), Some((_, FindingKind::Unknown)));
            (do_nodes_abstain && failed_at.contains_key(broker))
                || !has_responded_to_most_nodes(*broker, snapshot)
        });

        Self {
            at: now,
            metadata: Arc::clone(&snapshot.metadata),
            failures: FreshFailures::of(&brokers, readings),
            undated,
            troubled,
            failed_at,
            waits_since,
            reported_waits: reported_waits(&incidents, context, snapshot, previous),
            healthy_leaders: incidents
                .iter()
                .filter(|(_, (_, kind))| *kind == FindingKind::WritesStuck)
                .map(|(leader, _)| *leader)
                .filter(|leader| readings.follower_to_blame(*leader).is_some())
                .collect(),
            incidents,
            may_be_throttled: !snapshot.throttled_topics.is_empty()
                || !snapshot.reassigning.is_empty(),
        }
    }

    /// Returns whether `other` shows the same blocked partitions as this sighting.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.metadata, &other.metadata)
            && self.failures == other.failures
            && self.troubled == other.troubled
            && self.waits_since == other.waits_since
            && self.reported_waits == other.reported_waits
            && self.incidents == other.incidents
    }

    /// Returns the brokers that had just become unreachable, each with its diagnosis in `state`.
    fn undiagnosed<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (BrokerId, FindingKind)> + 'a {
        self.troubled
            .iter()
            .filter(|broker| {
                matches!(
                    self.incidents.get(broker),
                    Some((_, FindingKind::LeaderUnreachable))
                )
            })
            .filter_map(|broker| Some((*broker, state.outage(*broker)?.cause)))
    }

    /// Returns whether it is still open if an unreachable broker fetches from other leaders.
    pub(super) fn awaits_diagnosis(&self, state: &State) -> bool {
        self.undiagnosed(state)
            .any(|(_, kind)| kind == FindingKind::LeaderUnreachable)
    }

    /// Notes which unreachable brokers have turned out to have lost only their clients. They have
    /// not stalled the partitions that they follow.
    pub(super) fn apply_diagnoses(&mut self, state: &State) {
        for (broker, kind) in Vec::from_iter(self.undiagnosed(state)) {
            if kind == FindingKind::ClientListenerUnreachable
                && let Some(trouble) = self.failures.troubles.get_mut(&broker)
            {
                *trouble = BrokerTrouble::CutOff;
            }
        }
    }

    /// Returns whether clients still write to a broker that Tanist cannot reach.
    pub(super) fn still_serves_clients(&self, broker: BrokerId) -> bool {
        self.troubled.contains(&broker) && !self.failures.troubles.contains_key(&broker)
    }

    /// Returns whether a broker outside of `brokers` lags in the metadata log, and is not fenced
    /// yet. Such a broker does not learn of an election, so writes can wait for it afterwards.
    pub(super) fn has_lagging_broker_beside(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        self.incidents.iter().any(|(broker, (_, kind))| {
            *kind == FindingKind::MetadataLagging
                && self.metadata.is_active(*broker)
                && !brokers.contains(broker)
        })
    }

    /// Returns the partitions that accept no writes, grouped by incident. A partition that waits
    /// for several brokers counts in the incident of each broker.
    ///
    /// A partition stays in an incident until it accepts writes again, even if the blame moves to
    /// another broker or the incident is closed. `counted_in` returns the incidents in which a
    /// partition is counted so far.
    pub(super) fn blocked(
        &self,
        counted_in: impl Fn(&PartitionId) -> Vec<IncidentId>,
    ) -> BTreeMap<Option<IncidentId>, Blocked> {
        let mut all = BTreeMap::new();
        for row @ (id, partition, _) in self.metadata.partitions_with_topics() {
            let Some((brokers, is_beyond_help)) = self.awaited_brokers(row) else {
                continue;
            };

            let reported = self.reported_waits_in(partition).map(|(_, since)| since);
            let waits_since = self.waits_since.get(id).copied().or(reported.min());
            let since = partition
                .isr
                .iter()
                .filter(|member| brokers.contains(member))
                .filter_map(|member| self.failed_at.get(member).copied())
                .chain(waits_since)
                .fold(self.at, Ord::min);

            let mut incidents: BTreeSet<_> = brokers
                .iter()
                .filter_map(|broker| self.incidents.get(broker))
                .map(|(incident, _)| *incident)
                .chain(counted_in(id))
                .map(Some)
                .collect();
            if incidents.is_empty() {
                incidents.insert(None);
            }

            let is_rough = self.may_be_throttled
                || brokers
                    .iter()
                    .any(|broker| self.has_only_rough_signs(*broker, waits_since.is_some()));
            for incident in incidents {
                let blocked = all.entry(incident).or_insert_with(|| Blocked {
                    since,
                    outage: WriteOutage::default(),
                    partitions: Vec::new(),
                });
                blocked.since = blocked.since.min(since);
                blocked.outage.partitions += 1;
                blocked.outage.beyond_help += u32::from(is_beyond_help);
                blocked
                    .outage
                    .brokers
                    .extend(brokers.iter().filter(|broker| {
                        partition.leader != Some(**broker) || !self.healthy_leaders.contains(broker)
                    }));
                blocked.partitions.push(*id);
                if !brokers.is_disjoint(&self.undated) {
                    blocked.outage.unseen.insert(Unseen::Beginning);
                }
                if is_rough {
                    blocked.outage.unseen.insert(Unseen::BetweenReadings);
                }
            }
        }
        all
    }

    /// Returns the brokers for which a partition's writes wait according to the other nodes alone.
    fn reported_waits_in(
        &self,
        partition: &Partition,
    ) -> impl Iterator<Item = (BrokerId, Timestamp)> {
        self.reported_waits.iter().filter_map(|(broker, since)| {
            let (_, kind) = self.incidents.get(broker)?;
            let is_awaited = partition.isr.len() > 1
                && partition.isr.contains(broker)
                && kind.lacks_followers() == (partition.leader == Some(*broker));
            is_awaited.then_some((*broker, (*since)?))
        })
    }

    fn has_only_rough_signs(&self, broker: BrokerId, writes_wait: bool) -> bool {
        let is_found_late = matches!(
            self.incidents.get(&broker),
            Some((_, FindingKind::MetadataLagging | FindingKind::SlowFollower))
        );
        is_found_late || (writes_wait && !self.failures.troubles.contains_key(&broker))
    }

    /// Returns the brokers that keep a partition from accepting writes, or `None` if it accepts
    /// them. The flag says that no failover can help: the partition is left without a leader, or
    /// fewer than `min.insync.replicas` of its replicas run.
    fn awaited_brokers(&self, row: PartitionWithTopic<'_>) -> Option<(BTreeSet<BrokerId>, bool)> {
        let (id, partition, topic) = row;
        let failures = &self.failures;
        let outlook = failures.outlook(&self.metadata, row);

        // `outlook` ignores a crashed follower, because Kafka drops it from the ISR within seconds.
        // But writes wait for that follower until then, so check for it here.
        let has_dead_member = partition.isr.iter().any(|member| failures.is_down(*member));
        let reported = Vec::from_iter(self.reported_waits_in(partition).map(|(broker, _)| broker));
        let writes_wait = self.waits_since.contains_key(id) || !reported.is_empty();
        if outlook.now.accepts_writes() && !has_dead_member && !writes_wait {
            return None;
        }

        // Blame a replica outside of the ISR only if the remaining ones are too few to accept
        // writes.
        let mut brokers: BTreeSet<BrokerId> = partition
            .replicas
            .iter()
            .copied()
            .filter(|replica| !failures.is_in_sync(id, partition, *replica))
            .filter(|replica| partition.isr.contains(replica) || !outlook.settled.accepts_writes())
            .collect();
        brokers.extend(failures.not_fetching.get(id).into_iter().flatten());
        brokers.extend(reported);

        let runs =
            |broker: &BrokerId| self.metadata.is_active(*broker) && !failures.is_down(*broker);
        if let Some(leader) = partition.leader {
            let lacks_followers = self
                .incidents
                .get(&leader)
                .is_some_and(|(_, kind)| kind.lacks_followers());
            if failures.culprits.leaders.contains(&leader) {
                brokers.retain(|broker| !runs(broker));
                brokers.insert(leader);
            } else if failures.troubles.contains_key(&leader)
                || lacks_followers
                || brokers.is_empty()
            {
                brokers.insert(leader);
            }
        }

        let running = partition
            .replicas
            .iter()
            .filter(|replica| runs(replica))
            .count();
        let is_beyond_help = outlook.settled == Availability::NoLeader
            || running < partition.min_isr(topic).unwrap_or(1);
        Some((brokers, is_beyond_help))
    }
}

/// See [`Sighting::reported_waits`].
fn reported_waits(
    incidents: &BTreeMap<BrokerId, (IncidentId, FindingKind)>,
    context: &StepContext<'_>,
    snapshot: &Snapshot,
    previous: Option<&Sighting>,
) -> BTreeMap<BrokerId, Option<Timestamp>> {
    let mut waits = BTreeMap::new();
    for (broker, (_, kind)) in incidents {
        if !matches!(
            kind,
            FindingKind::FollowersCutOff | FindingKind::SlowFollower
        ) {
            continue;
        }

        let mut ages = Vec::from_iter(snapshot.reports.values().filter_map(|received| {
            let gray = received.report.brokers.get(broker)?.gray_failure?;
            (gray.kind == *kind).then(|| gray.lasts.saturating_add(received.age))
        }));
        ages.sort_unstable_by(|one, other| other.cmp(one));
        let Some(age) = ages.get(snapshot.voters.len() / 2) else {
            continue;
        };

        let readings = context.observations.tracker.readings();
        let is_seen = readings
            .partitions_that_wait()
            .any(|waiting| waiting.leader == *broker || waiting.followers.contains(broker));
        // A new trio leader leaves a wait to the account of the earlier one.
        let since = previous.filter(|_| !is_seen).and_then(|previous| {
            let known = previous.reported_waits.get(broker).copied();
            known.unwrap_or(Some(context.now.at.minus(*age)))
        });
        waits.insert(*broker, since);
    }
    waits
}

/// Returns the time since the last sign of life of a broker that has just begun to fail.
///
/// The broker's incident has the most exact start time, but that time can belong to an earlier
/// failure. So it is limited to the age of the signs that a majority of the nodes sees now.
fn age_of_trouble(
    broker: &BrokerView,
    cost: &CostMeter,
    context: &StepContext<'_>,
    snapshot: &Snapshot,
) -> Duration {
    let mut signs_of_nodes = Vec::new();
    for received in snapshot.reports.values() {
        if let Some(seen) = received.report.brokers.get(&broker.id) {
            let silent_for = seen.silent_for.unwrap_or(seen.unchanged_for);
            let gray_for = seen.gray_failure.map_or(Duration::ZERO, |gray| gray.lasts);
            let oldest = silent_for.max(gray_for).max(seen.metadata_lag.stalled_for);
            signs_of_nodes.push(oldest.saturating_add(received.age));
        }
    }
    signs_of_nodes.sort_unstable_by(|one, other| other.cmp(one));
    signs_of_nodes.truncate(snapshot.voters.len() / 2 + 1);
    let oldest_sign = signs_of_nodes.pop().unwrap_or_default();

    let age = if cost.writes() == WriteStop::Unknown {
        cost.time_until(context.log_time).min(oldest_sign)
    } else if broker.is_unreachable() {
        broker.unreachable_for()
    } else {
        oldest_sign
    };

    // If all disks hang, the incident opens seconds after the broker last fetched metadata. So
    // count from that last fetch.
    if broker.trouble == Some(BrokerTrouble::DiskHangs) {
        age.max(stalled_for(broker.id, snapshot))
    } else {
        age.max(silent_for(broker.id, snapshot))
    }
}

fn has_responded_to_most_nodes(broker: BrokerId, snapshot: &Snapshot) -> bool {
    let responded = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker)?.silent_for)
        .count();
    responded > snapshot.voters.len() / 2
}

/// Returns the time since the last response of a broker that has timed out, and otherwise zero.
fn silent_for(broker: BrokerId, snapshot: &Snapshot) -> Duration {
    snapshot
        .reports
        .values()
        .filter_map(|received| {
            let seen = received.report.brokers.get(&broker)?;
            let silent_for = seen.silent_for?.saturating_add(received.age);
            (seen.reachability == Reachability::TimedOut).then_some(silent_for)
        })
        .min()
        .unwrap_or_default()
}

/// Returns why a broker does not serve its clients, given that its outage was diagnosed as `kind`.
/// Returns `None` if the diagnosis does not confirm a trouble.
fn confirmed_trouble(
    broker: &BrokerView,
    kind: FindingKind,
    context: &StepContext<'_>,
    snapshot: &Snapshot,
) -> Option<BrokerTrouble> {
    // When a broker reaches the controllers again, Kafka unfences it a moment before the nodes see
    // its metadata lag end. That remaining lag is no sign of a disk that hangs.
    let unfenced_at = context
        .observations
        .tracker
        .readings()
        .unfenced_at
        .get(&broker.id);
    let is_just_unfenced = unfenced_at.is_some_and(|at| context.now.at.since(*at) < FENCED_WITHIN);

    // Treat a slow follower as having a disk that hangs if it stopped storing records and metadata
    // at the same time. It then cannot store records as a leader either. The offsets do not show
    // that writes to it wait, because its log end offsets stand still.
    let failed_ago = context.log_time.since(context.state.failed_at(broker.id));
    if kind == FindingKind::SlowFollower
        && broker.trouble.is_none()
        && broker.is_lagging()
        && snapshot.metadata.is_active(broker.id)
        && !is_just_unfenced
        && stalled_for(broker.id, snapshot).abs_diff(failed_ago) <= LOG_END_OFFSET_INTERVAL
    {
        return Some(BrokerTrouble::DiskHangs);
    }

    match broker.trouble? {
        BrokerTrouble::DiskHangs if kind == FindingKind::MetadataLagging && is_just_unfenced => {
            None
        }
        BrokerTrouble::DiskHangs => Some(BrokerTrouble::DiskHangs),
        // The nodes abstain, but the broker responds to none of them, and its clients wait.
        BrokerTrouble::Down if kind == FindingKind::Unknown => Some(BrokerTrouble::Down),
        _ if !kind.needs_failover() => None,
        // The broker keeps up with the metadata log, so its process runs and fetches from other
        // leaders. It is only cut off from its clients.
        _ if kind != FindingKind::LeaderUnreachable
            && broker
                .observations
                .values()
                .all(|seen| seen.metadata_lag == MetadataLagState::CaughtUp) =>
        {
            Some(BrokerTrouble::CutOff)
        }
        trouble => Some(trouble),
    }
}
