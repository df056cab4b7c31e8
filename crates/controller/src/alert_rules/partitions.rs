//! Alerts about partitions: those that do not work, have no replica to spare, or have lost replicas
//! or records.

use std::collections::BTreeSet;
use std::time::Duration;

use super::problem::{
    AlertProblem, OUT_OF_SYNC_MAX, Outages, PLANNED_UNDER_MIN_ISR_MAX, REPORTED_AFTER, Situation,
    has_authentication_failures,
};
use crate::broker_views::fenced_but_running;
use crate::state::State;
use tanist_failover::timing::{FENCED_WITHIN, PERSISTENT_AFTER};
use tanist_model::answer::impact::Availability;
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId, TopicId};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ProbeError, ProbeKind};
use tanist_model::failover::snapshot::MissingData;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionSet};
use tanist_model::operator::notification::{LOST_RECORDS, Notification};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::forecast::topic_counts;
use tanist_observe::partition_health::{
    FreshFailures, UnhealthyPartition, partitions_with_lost_replicas,
};
use tanist_observe::tight_throttles::throttle_in_outage;
use tanist_text::render::alerts::{
    AffectedPartitions, ReplicaLoss, StuckFollowers, cluster, lost_records, lost_replicas,
    no_replica_to_spare, other_cluster, replica_loss, wrong_advertised_address,
};

/// The key of the alert about partitions that do not work although no broker has an incident.
const CLUSTER: &str = "cluster";

/// How long a leader must lack acknowledged records before a person is paged. By then, Tanist has
/// read the metadata again, and knows whether somebody has only deleted the topic and created it
/// anew.
const LOST_RECORDS_CONFIRMED_AFTER: Duration = Duration::from_secs(10);

/// How long a partition may have only one replica, although the others of its topic have more,
/// before a person is paged. Another tool may be changing the topic.
const ONE_REPLICA_LEFT_MAX: Duration = Duration::from_mins(1);

/// How long Tanist waits before it alerts that a failed broker has lost replicas. By then, a second
/// reading of the metadata has confirmed the loss.
const LOSS_CONFIRMED_AFTER: Duration = Duration::from_secs(2);

/// How long a partition may have fewer replicas than the others of its topic before that is a
/// ticket. Another tool may be changing the topic step by step.
const FEWER_REPLICAS_MAX: Duration = Duration::from_mins(2);

/// Returns the brokers that keep a partition from being healthy.
fn lacking(partition: &UnhealthyPartition) -> impl Iterator<Item = &BrokerId> {
    partition.missing.iter().chain(&partition.blame.down)
}

/// Returns whether a partition is unhealthy only because of brokers that are in maintenance.
pub(super) fn lacks_only(partition: &UnhealthyPartition, maintenance: &BTreeSet<BrokerId>) -> bool {
    // At least one broker must be lacking. If all replicas are in sync, the topic's settings are
    // the cause, and not the maintenance.
    let mut lacking = lacking(partition).peekable();
    lacking.peek().is_some() && lacking.all(|broker| maintenance.contains(broker))
}

/// Returns the alert that covers an unhealthy partition. That is the alert of the newest failure
/// among the brokers of its missing replicas. If the partition has no leader, a broker whose return
/// Kafka waits for is preferred.
///
/// `slow_followers` are the brokers whose own alert says that they do not fetch.
pub(super) fn responsible_alert(
    partition: &UnhealthyPartition,
    slow_followers: &BTreeSet<BrokerId>,
    situation: Situation<'_>,
) -> Option<IncidentId> {
    let Situation {
        state, snapshot, ..
    } = situation;

    // If the `cluster` alert already asks people to act, a partition that refuses writes stays in
    // that alert, and does not move to an incident's. Once its cause is gone, that alert only
    // informs, and no longer keeps partitions.
    let is_known = state
        .alerts
        .get(CLUSTER)
        .is_some_and(Notification::needs_person);
    if is_known
        && matches!(
            partition.availability,
            Availability::NoLeader | Availability::RefusesWrites
        )
    {
        return None;
    }

    // If no follower fetches, the leader is the reason.
    if let Some((_, incident)) = partition
        .blame
        .leader
        .and_then(|leader| state.incident_of(leader))
        && state.cause_of(incident).lacks_followers()
    {
        return Some(incident.alert);
    }

    // The leader is also to blame if this partition has failed as its canary partition. That holds
    // even if only one follower looks stuck, because the followers are read at different times.
    let Partition { leader, isr, .. } = snapshot.metadata.partitions.get(&partition.id)?;
    let maintenance = &snapshot.constraints.maintenance;
    if let Some(leader) = *leader
        && !maintenance.contains(&leader)
        && let Some(canary) = state
            .repair(leader)
            .and_then(|repair| repair.failed_canary.as_ref())
        && canary.partition == partition.id
        && partition.blame.down.is_empty()
        && let Some((_, incident)) = state.incident_of(leader)
    {
        return Some(incident.alert);
    }

    // No incident covers the partition if a working broker does not fetch from its leader, because
    // other brokers' failures do not explain that. The exception is a slow follower that is still
    // in this ISR: the leaders drop it one after the other, and its own alert covers that time.
    if partition.availability == Availability::RefusesWrites
        && stuck_followers_of(partition, situation)
            .filter(|broker| !(slow_followers.contains(broker) && isr.contains(broker)))
            .any(|broker| snapshot.metadata.is_active(broker))
    {
        return None;
    }

    let failed: BTreeSet<&BrokerId> = lacking(partition)
        .filter(|broker| !maintenance.contains(broker))
        .collect();
    state
        .incidents
        .iter()
        .filter(|(_, incident)| failed.contains(&incident.broker))
        .max_by_key(|(id, incident)| {
            let is_awaited = partition.availability == Availability::NoLeader
                && partition.blame.down.contains(&incident.broker);
            // Prefer the alert of a failure to that of a planned restart. The alert of a restart
            // pages a person late, and would delay the page for this partition.
            let pages_late = partition.availability == Availability::RefusesWrites
                && matches!(
                    state.cause_of(incident),
                    FindingKind::BrokerShutDown | FindingKind::BrokerRecovering
                );
            (is_awaited, !pages_late, **id)
        })
        .map(|(_, incident)| incident.alert)
}

pub(super) fn affected_partitions(unhealthy: &[&UnhealthyPartition]) -> AffectedPartitions {
    let offline = unhealthy
        .iter()
        .filter(|partition| partition.availability == Availability::NoLeader);

    AffectedPartitions {
        offline: ids_with(unhealthy, Availability::NoLeader).collect(),
        last_replicas: offline
            .flat_map(|partition| partition.complete_replicas.iter().copied())
            .collect(),
        under_min_isr: ids_with(unhealthy, Availability::RefusesWrites).collect(),
        at_min_isr: ids_with(unhealthy, Availability::AtMinIsr).collect(),
        leader_unreachable: ids_with(unhealthy, Availability::LeaderUnreachable).count(),
        ..AffectedPartitions::default()
    }
}

/// Returns the stopped brokers that these partitions need to accept writes, but that belong to
/// another alert than `alert`. `tanist status` tells people to start those brokers, so this alert
/// names them too.
pub(super) fn stopped_in_other_alerts(
    alert: Option<IncidentId>,
    unhealthy: &[&UnhealthyPartition],
    situation: Situation<'_>,
) -> BTreeSet<BrokerId> {
    let mut needed: BTreeSet<BrokerId> = unhealthy
        .iter()
        .filter(|partition| partition.availability == Availability::RefusesWrites)
        .flat_map(|partition| partition.blame.down.iter().copied())
        .collect();

    needed.retain(|broker| {
        let Some((_, incident)) = situation.state.incident_of(*broker) else {
            return false;
        };
        Some(incident.alert) != alert
            && matches!(
                situation.state.cause_of(incident),
                FindingKind::BrokerCrashed | FindingKind::BrokerShutDown
            )
            && !situation.health.of(*broker).responds()
    });
    needed
}

fn ids_with(
    unhealthy: &[&UnhealthyPartition],
    availability: Availability,
) -> impl Iterator<Item = PartitionId> {
    unhealthy
        .iter()
        .filter(move |partition| partition.availability == availability)
        .map(|partition| partition.id)
}

/// Describes partitions that do not work although no broker has an incident.
///
/// This also covers a cluster in which no broker has responded since Tanist started. Tanist then
/// does not know the brokers' addresses, and opens no incidents.
pub(super) fn cluster_problem(
    situation: Situation<'_>,
    unexplained: &[&UnhealthyPartition],
    failures: &FreshFailures,
    outages: &Outages<'_>,
) -> Option<AlertProblem> {
    let snapshot = situation.snapshot;
    let error = metadata_error(situation);
    let wrong_address = situation
        .reports
        .values()
        .find_map(|(_, report)| report.authentication_problems.wrong_address.as_ref());

    if error.is_some()
        && let Some(problem) = wrong_address
    {
        return Some(AlertProblem::new(
            CLUSTER,
            wrong_advertised_address(problem),
            AlertLevel::Page,
            Duration::ZERO,
        ));
    }

    let mut partitions = affected_partitions(unexplained);
    partitions.also_needed = stopped_in_other_alerts(None, unexplained, situation);
    partitions.throttle = throttle_in_outage(
        &snapshot.exhausted_throttles,
        &snapshot.metadata,
        unexplained.iter().copied(),
    );
    let stuck = stuck_followers(unexplained, failures, situation);
    let mut levels = Vec::new();
    if !partitions.offline.is_empty() {
        partitions.fenced_but_running = fenced_but_running(snapshot);
        levels.push((AlertLevel::Page, FENCED_WITHIN));
    }

    if !partitions.under_min_isr.is_empty() {
        // A missing follower that is not active is probably shutting down, and has no incident yet.
        // Treat that as a planned restart, which pages later.
        let is_planned = !stuck
            .followers
            .iter()
            .all(|broker| snapshot.metadata.is_active(*broker));

        let after = if is_planned {
            PLANNED_UNDER_MIN_ISR_MAX
        } else if unexplained.iter().any(|partition| {
            failures.not_fetching.contains_key(&partition.id)
                || has_missing_replica_in_isr(partition, &snapshot.metadata)
        }) {
            // The leader still waits for followers that do not fetch, so writes have been waiting
            // for seconds already. Page soon.
            REPORTED_AFTER
        } else {
            FENCED_WITHIN
        };
        levels.push((AlertLevel::Page, after));
    }

    // The incidents of a deleted cluster never end, and must not hide that there is a new one.
    let is_other_cluster = error == Some(ProbeError::WrongCluster);
    // Open incidents normally make an alert about unreadable metadata needless, because they page a
    // person for their partitions. They cannot if this node has never read the metadata, and so
    // knows no partitions.
    let is_cluster_unknown = snapshot.metadata.brokers.is_empty();
    if (outages.is_empty() || is_other_cluster || is_cluster_unknown)
        && let Some(error) = error
    {
        let level = if error == ProbeError::NoResponse {
            AlertLevel::Page
        } else {
            AlertLevel::Ticket
        };
        levels.push((level, FENCED_WITHIN));
    }

    if levels.is_empty() {
        return None;
    }

    let text = if is_other_cluster {
        other_cluster()
    } else {
        cluster(&partitions, &stuck, error, &snapshot.metadata)
    };
    Some(AlertProblem {
        key: CLUSTER.to_owned(),
        incident: None,
        text,
        since_wall_ms: None,
        levels,
    })
}

/// Returns why this node cannot read the metadata, if the cluster's alert should say so.
fn metadata_error(situation: Situation<'_>) -> Option<ProbeError> {
    let missing = &situation.snapshot.missing;
    let error = missing.iter().find_map(|missing| match missing {
        MissingData::Probe(ProbeKind::Metadata, error) => Some(*error),
        _ => None,
    })?;

    // While the last metadata is recent enough, a failed request matters only if no broker has
    // responded.
    if !missing.contains(&MissingData::ClusterMetadata) && error != ProbeError::NoResponse {
        return None;
    }
    if matches!(error, ProbeError::AuthenticationFailed(_))
        && has_authentication_failures(situation)
    {
        return None;
    }

    Some(error)
}

fn has_missing_replica_in_isr(partition: &UnhealthyPartition, metadata: &ClusterMetadata) -> bool {
    let Some(known) = metadata.partitions.get(&partition.id) else {
        return false;
    };
    partition
        .missing
        .iter()
        .any(|broker| known.isr.contains(broker))
}

/// Returns the followers that run but do not fetch, so that partitions refuse writes, together with
/// the leaders of those partitions. If the failures point to only the leaders or only the
/// followers, returns just that side.
fn stuck_followers(
    unexplained: &[&UnhealthyPartition],
    failures: &FreshFailures,
    situation: Situation<'_>,
) -> StuckFollowers {
    let mut stuck = StuckFollowers::default();
    let mut all_leaders: BTreeSet<BrokerId> = BTreeSet::new();
    for partition in unexplained
        .iter()
        .filter(|partition| partition.availability == Availability::RefusesWrites)
    {
        let known = situation.snapshot.metadata.partitions.get(&partition.id);
        let leader = known.and_then(|known| known.leader);
        all_leaders.extend(leader);

        // Name the leader only if a running follower does not fetch from it. A partition that only
        // waits for a failed broker says nothing about its leader.
        for follower in stuck_followers_of(partition, situation) {
            stuck.followers.insert(follower);
            stuck.leaders.extend(leader);
        }
    }

    let culprits = failures.culprits.clone();
    if culprits.is_everywhere && !stuck.followers.is_empty() {
        StuckFollowers {
            is_everywhere: true,
            ..stuck
        }
    } else if !all_leaders.is_disjoint(&culprits.leaders) {
        StuckFollowers {
            leaders: culprits.leaders,
            ..StuckFollowers::default()
        }
    } else if !stuck.followers.is_disjoint(&culprits.followers) {
        StuckFollowers {
            followers: culprits.followers,
            ..StuckFollowers::default()
        }
    } else {
        stuck
    }
}

/// Returns the followers of the partition that are missing although they run. Leaves out brokers in
/// maintenance, and those whose own incident explains their absence.
fn stuck_followers_of<'a>(
    partition: &'a UnhealthyPartition,
    situation: Situation<'a>,
) -> impl Iterator<Item = BrokerId> + 'a {
    let Situation {
        snapshot,
        health,
        readings,
        ..
    } = situation;
    let maintenance = &snapshot.constraints.maintenance;

    partition.missing.iter().copied().filter(move |broker| {
        if maintenance.contains(broker) {
            return false;
        }
        if snapshot.outage(*broker).is_none() {
            return true;
        }

        // An incident stays open for minutes after its broker has recovered. So it does not explain
        // a follower that has no finding any more, but is stuck in this partition.
        readings.is_stuck(&partition.id, *broker) && health.of(*broker).finding.is_none()
    })
}

/// Adds to `unexplained` the partitions whose `min.insync.replicas` needs all their replicas. They
/// keep their alert about that setting even while a broker's failure affects them too.
pub(super) fn add_those_that_need_all_replicas<'a>(
    unexplained: &mut Vec<&'a UnhealthyPartition>,
    unhealthy: &'a [UnhealthyPartition],
    situation: Situation<'_>,
) {
    let metadata = &situation.snapshot.metadata;
    let maintenance = &situation.snapshot.constraints.maintenance;
    unexplained.retain(|partition| !needs_all_replicas(partition, metadata));
    unexplained.extend(
        unhealthy
            .iter()
            .filter(|partition| !lacks_only(partition, maintenance))
            .filter(|partition| needs_all_replicas(partition, metadata)),
    );
}

/// Returns whether a partition has several replicas, and `min.insync.replicas` needs all of them.
fn needs_all_replicas(unhealthy: &UnhealthyPartition, metadata: &ClusterMetadata) -> bool {
    let topic = metadata.topics.get(&unhealthy.id.topic);
    metadata
        .partitions
        .get(&unhealthy.id)
        .is_some_and(|partition| {
            partition.replicas.len() > 1 && !partition.has_spare_replica(topic)
        })
}

/// Describes partitions that have no in-sync replica to spare, unless a broker's failure explains
/// that.
pub(super) fn spare_replica_problem(
    unexplained: &[&UnhealthyPartition],
    metadata: &ClusterMetadata,
) -> Option<AlertProblem> {
    let at_min_isr: Vec<&UnhealthyPartition> = unexplained
        .iter()
        .copied()
        .filter(|partition| {
            partition.availability == Availability::AtMinIsr
                || needs_all_replicas(partition, metadata)
        })
        .collect();
    if at_min_isr.is_empty() {
        return None;
    }

    // If `min.insync.replicas` needs all replicas of a partition, raise the ticket sooner, because
    // waiting for replicas to catch up cannot help.
    let by_setting: Vec<PartitionId> = at_min_isr
        .iter()
        .filter(|partition| needs_all_replicas(partition, metadata))
        .map(|partition| partition.id)
        .collect();
    let after = if by_setting.is_empty() {
        OUT_OF_SYNC_MAX
    } else {
        PERSISTENT_AFTER
    };

    let all: Vec<PartitionId> = at_min_isr.iter().map(|partition| partition.id).collect();
    let out_of_sync = at_min_isr
        .iter()
        .filter(|partition| !needs_all_replicas(partition, metadata))
        .flat_map(|partition| &partition.missing)
        .copied()
        .collect();
    let topics = topic_counts(metadata, &all);
    let by_setting = topic_counts(metadata, &by_setting);
    let text = no_replica_to_spare(
        &all.iter().copied().collect(),
        &topics,
        &out_of_sync,
        &by_setting,
        metadata,
    );

    Some(AlertProblem::ticket("no-replica-to-spare", text, after))
}

/// Returns the partitions that have fewer replicas than most others of their topic. Leaves out a
/// topic if an incident already records on which broker it has lost replicas, or if a change has
/// given some of its partitions their old and their new replicas together.
pub(super) fn unexplained_losses(
    state: &State,
    metadata: &ClusterMetadata,
) -> BTreeSet<PartitionId> {
    let mut lost = partitions_with_lost_replicas(metadata);
    let active = state.changes.values().filter(|change| change.is_active());
    let known: BTreeSet<TopicId> = state
        .lost_replicas(metadata)
        .values()
        .chain(active.map(|change| &change.added_first))
        .flat_map(PartitionSet::iter)
        .map(|id| id.topic)
        .collect();
    lost.retain(|id| !known.contains(&id.topic));
    lost
}

/// Describes partitions that have fewer replicas than the others of their topic. Only a person adds
/// replicas to them.
pub(super) fn lost_replicas_problem(
    lost: &BTreeSet<PartitionId>,
    metadata: &ClusterMetadata,
) -> Option<AlertProblem> {
    if lost.is_empty() {
        return None;
    }

    let last: PartitionSet = lost
        .iter()
        .filter(|id| has_one_replica(id, metadata))
        .copied()
        .collect();

    let all: PartitionSet = lost.iter().copied().collect();
    let topics: BTreeSet<TopicId> = lost.iter().map(|id| id.topic).collect();
    let requests = topics
        .into_iter()
        .filter_map(|topic| replica_request(topic, metadata));
    let text = lost_replicas(&all, &last, requests, metadata);

    let mut problem = AlertProblem::ticket("lost-replicas", text, FEWER_REPLICAS_MAX);
    if !last.is_empty() {
        problem
            .levels
            .push((AlertLevel::Page, ONE_REPLICA_LEFT_MAX));
    }

    Some(problem)
}

/// Returns the request that gives all partitions of a topic as many replicas as any of them has.
fn replica_request(topic: TopicId, metadata: &ClusterMetadata) -> Option<ChangeRequest> {
    let count = metadata
        .partitions_of(topic)
        .map(|(_, partition)| partition.replicas.len())
        .max()?;

    let topic = metadata.topics.get(&topic)?;
    Some(ChangeRequest::Replicas {
        topic: topic.name.parse().ok()?,
        count: u16::try_from(count).ok()?,
        internal: topic.internal,
    })
}

fn has_one_replica(id: &PartitionId, metadata: &ClusterMetadata) -> bool {
    metadata
        .partitions
        .get(id)
        .is_some_and(|partition| partition.replicas.len() == 1)
}

/// Describes partitions that have lost their replica on a broker during an incident.
pub(super) fn broker_lost_replicas_problem(
    situation: Situation<'_>,
    broker: BrokerId,
    lost: &PartitionSet,
) -> AlertProblem {
    let Situation {
        snapshot,
        state,
        policy,
        ..
    } = situation;

    let loss = ReplicaLoss {
        broker,
        partitions: lost,
        with_one_replica: lost
            .iter()
            .filter(|id| has_one_replica(id, &snapshot.metadata))
            .count(),
        switched_off: state
            .repair(broker)
            .is_some_and(|repair| repair.removed_replicas_at_once),
        mode: policy.mode,
    };

    let text = replica_loss(&loss, &snapshot.metadata);
    let mut problem = AlertProblem::ticket(
        format!("lost-replicas-{broker}"),
        text,
        LOSS_CONFIRMED_AFTER,
    );
    if loss.switched_off || loss.with_one_replica > 0 {
        problem
            .levels
            .push((AlertLevel::Page, LOSS_CONFIRMED_AFTER));
    }

    problem
}

/// Describes partitions whose leader lacks acknowledged records.
pub(super) fn lost_records_problem(situation: Situation<'_>) -> Option<AlertProblem> {
    let lost = &situation.readings.lost_records;
    if lost.is_empty() {
        return None;
    }

    let text = lost_records(lost, &situation.snapshot.metadata);
    Some(AlertProblem::new(
        LOST_RECORDS,
        text,
        AlertLevel::Page,
        LOST_RECORDS_CONFIRMED_AFTER,
    ))
}
