//! Combines the nodes' reports and the trio leader's own readings into one snapshot.
//!
//! All durations are rounded to milliseconds, so that an audit record contains exactly what the
//! decision was based on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::readings::{BrokerLogEndOffsets, Readings, per_replica};
use tanist_failover::detect::BrokerHealth;
use tanist_failover::policy::{METADATA_LAG_AGE_MAX, Policy};
use tanist_failover::timing::REPLICATED_WITHIN;
use tanist_failover::votes;
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::basics::time::{LogTime, Timestamp, truncate_to_ms};
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::missing_records::{EXCESS_RECORDS_MAX, MissingRecords};
use tanist_model::failover::observation::{
    BrokerObservation, LOG_END_OFFSET_INTERVAL, LogEndOffset, ProbeError, ProbeKind, Report,
};
use tanist_model::failover::replication::{ElectionObstacle, StuckRemedy};
use tanist_model::failover::snapshot::{
    ActiveConstraints, BrokerLoad, MissingData, ReceivedReport, Snapshot,
};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, TRANSACTIONS_TOPIC};
use tanist_model::kafka::per_replica::PerReplica;

/// How long after Kafka has unfenced a broker its client ports may still be closed. A broker opens
/// them at once, so this is only a margin for a busy machine.
const PORTS_OPEN_WITHIN: Duration = Duration::from_secs(10);

/// What the node that takes a snapshot knows at that moment.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotInputs<'a> {
    pub now: Timestamp,
    pub log_time: LogTime,
    pub taken_by: NodeId,
    pub voters: &'a BTreeSet<NodeId>,
    /// The latest report of each node, with the time of its arrival.
    pub reports: &'a BTreeMap<NodeId, (Timestamp, &'a Report)>,
    pub readings: &'a Readings,
    /// See [`Snapshot::fresh_log_end_offsets`]. Only the trio leader has any.
    pub fresh_log_end_offsets: &'a PerReplica<LogEndOffset>,
    pub constraints: &'a ActiveConstraints,
}

/// Takes the snapshot on which decisions are based.
///
/// Leaves out the reports of nodes that are not voters, and log end offsets that are too old.
/// Absent or stale data is no error: [`Snapshot::missing`] lists it.
pub fn assemble(inputs: &SnapshotInputs<'_>, policy: &Policy) -> Snapshot {
    let reports: BTreeMap<NodeId, ReceivedReport> = inputs
        .reports
        .iter()
        .filter(|(node, _)| inputs.voters.contains(node))
        .map(|(node, (arrived, report))| {
            let age = inputs.now.since(*arrived);
            (*node, received_report(*node, age, report))
        })
        .collect();

    let readings = inputs.readings;
    let metadata = readings.metadata.as_ref();
    let controller = readings
        .controller
        .filter(|(_, at)| inputs.now.since(*at) <= METADATA_LAG_AGE_MAX);

    let mut snapshot = Snapshot {
        taken_at: inputs.log_time,
        taken_by: inputs.taken_by,
        controller: controller.map(|(id, _)| id),
        reports,
        voters: inputs.voters.clone(),
        metadata: metadata.map_or_else(
            || Arc::new(ClusterMetadata::default()),
            |current| Arc::clone(&current.metadata),
        ),
        metadata_age: truncate_to_ms(metadata.map_or(Duration::MAX, |current| {
            inputs.now.since(current.confirmed_at)
        })),
        metadata_sources: metadata
            .map(|current| current.sources.clone())
            .unwrap_or_default(),
        metadata_scope: metadata
            .map(|current| current.scope.clone())
            .unwrap_or_default(),
        loads: loads(readings),
        log_end_offsets: readings
            .log_end_offsets_since(inputs.now.minus(policy.limits.log_end_offset_age_max)),
        fresh_log_end_offsets: inputs.fresh_log_end_offsets.clone(),
        missing_records: readings.missing_records(inputs.fresh_log_end_offsets),
        missing_records_unknown: PartitionSet::default(),
        records_in_per_sec: per_replica(&readings.log_end_offsets, BrokerLogEndOffsets::rates),
        bytes_in_per_sec: per_replica(&readings.log_dirs, |dirs| dirs.rates()),
        transaction_log_bytes: transaction_log_bytes(readings),
        reassigning: readings.moving_partitions(),
        cordoned: cordoned(readings),
        just_unfenced: BTreeSet::new(),
        throttled_topics: readings.tightly_throttled_topics(),
        exhausted_throttles: readings.exhausted_throttles(),
        stalled_followers: stalled_followers(readings),
        late_followers: readings.late_followers(inputs.now),
        stuck: stuck_by_remedy(readings),
        not_fetching: BTreeMap::new(),
        known_directories: known_directories(readings),
        untested_releases: untested_releases(readings),
        constraints: inputs.constraints.clone(),
        missing: BTreeSet::new(),
    };

    snapshot.just_unfenced = just_unfenced(&snapshot, readings, inputs.now, policy);
    snapshot.missing = missing(&snapshot, inputs, policy);
    snapshot.missing_records_unknown = missing_records_unknown(&snapshot, inputs, policy);
    let without_logs = missing_records_without_logs(&snapshot, inputs, policy);
    snapshot.missing_records.extend(without_logs);
    snapshot.not_fetching = not_fetching(&snapshot, policy);
    snapshot
}

/// Returns the partitions for which Tanist cannot tell how many records an election would delete.
/// Their leader is unreachable, and may have taken writes that its last reading does not show. Only
/// partitions with an in-sync follower are included.
fn missing_records_unknown(
    snapshot: &Snapshot,
    inputs: &SnapshotInputs<'_>,
    policy: &Policy,
) -> PartitionSet {
    let readings = inputs.readings;
    let mut unknown = Vec::new();
    for (&leader, load) in &snapshot.loads {
        let votes = votes::count_votes(leader, snapshot, policy);
        if load.partitions_led == 0 || !votes.is_unreachable_for_majority() {
            continue;
        }

        // Use the leader's last response to this node. The offsets are this node's own readings,
        // and it may have lost contact with the leader before the other nodes did.
        let own_report = snapshot.reports.get(&snapshot.taken_by);
        let responded_at = own_report
            .and_then(|own| own.report.brokers.get(&leader)?.last_success_sent_ago)
            .map(|ago| inputs.now.minus(ago))
            .unwrap_or_default();
        let has_unread_writes = readings.has_unread_writes(leader, responded_at);

        // On a broker with many partitions, each round reads only some of the idle ones. If the
        // leader only pauses, a partition that the last round skipped may have received a burst of
        // records unseen.
        let may_only_pause = votes::may_only_pause(leader, snapshot, policy);
        let silent_for = votes::last_success_sent_ago(leader, snapshot, policy).unwrap_or_default();
        let oldest = inputs
            .now
            .minus(silent_for + LOG_END_OFFSET_INTERVAL + REPLICATED_WITHIN);
        let log_end_offsets = readings.log_end_offsets.get(&leader);

        let mut behind = Vec::new();
        let mut excess_records: u64 = 0;
        for (id, partition) in &snapshot.metadata.partitions {
            if partition.leader != Some(leader) || partition.isr.len() < 2 {
                continue;
            }

            // There may be no reading at all, if this node restarted after the leader became
            // unreachable.
            let lacks_reading = log_end_offsets
                .is_none_or(|known| may_only_pause && known.counted_until(id) < oldest);
            if has_unread_writes || lacks_reading {
                unknown.push(*id);
                continue;
            }

            let followers = partition.isr.iter().filter(|member| **member != leader);
            let excess_of_best = followers
                .map(|&follower| {
                    let missing = snapshot
                        .missing_records
                        .get(id, follower)
                        .unwrap_or_default();
                    readings.likely_excess_records(id, leader, follower, missing, responded_at)
                })
                .min()
                .unwrap_or(0);
            if excess_of_best > 0 {
                behind.push(*id);
                excess_records = excess_records.saturating_add(excess_of_best);
            }
        }

        if excess_records > EXCESS_RECORDS_MAX {
            unknown.extend(behind);
        }
    }
    unknown.into_iter().collect()
}

/// Reports zero missing records for each partition whose leader has a gray failure and no log for
/// that partition. For example, a broker with a stalled disk cannot create the logs of a new topic.
/// Its failover must not wait for the offsets of logs that do not exist.
fn missing_records_without_logs(
    snapshot: &Snapshot,
    inputs: &SnapshotInputs<'_>,
    policy: &Policy,
) -> Vec<(PartitionId, BrokerId, MissingRecords)> {
    let oldest = inputs.now.minus(policy.limits.log_end_offset_age_max);
    let mut missing_records = Vec::new();
    for (&leader, logs) in &inputs.readings.log_end_offsets {
        if votes::gray_failure(leader, snapshot, policy).is_none() {
            continue;
        }

        for (id, partition) in &snapshot.metadata.partitions {
            if partition.leader == Some(leader)
                && logs.get(id).is_none()
                && logs.counted_until(id) >= oldest
            {
                let followers = partition.isr.iter().filter(|member| **member != leader);
                missing_records
                    .extend(followers.map(|follower| (*id, *follower, MissingRecords::default())));
            }
        }
    }
    missing_records
}

fn received_report(node: NodeId, age: Duration, report: &Report) -> ReceivedReport {
    let mut report = report.clone();
    for observation in report.brokers.values_mut() {
        round_to_ms(observation);
    }
    ReceivedReport {
        node,
        age: truncate_to_ms(age),
        report,
    }
}

fn round_to_ms(observation: &mut BrokerObservation) {
    observation.unchanged_for = truncate_to_ms(observation.unchanged_for);
    observation.timeout = truncate_to_ms(observation.timeout);
    observation.last_success_sent_ago = observation.last_success_sent_ago.map(truncate_to_ms);
    observation.silent_for = observation.silent_for.map(truncate_to_ms);
}

fn stalled_followers(readings: &Readings) -> BTreeMap<BrokerId, PartitionSet> {
    let mut stalled: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for waiting in readings.partitions_that_wait() {
        if !waiting.are_behind {
            continue;
        }
        for follower in waiting.followers {
            stalled.entry(follower).or_default().push(waiting.id);
        }
    }

    stalled
        .into_iter()
        .map(|(follower, ids)| (follower, ids.into_iter().collect()))
        .collect()
}

fn stuck_by_remedy(readings: &Readings) -> Vec<(StuckRemedy, PartitionSet)> {
    let mut stuck: BTreeMap<StuckRemedy, Vec<PartitionId>> = BTreeMap::new();
    for (id, remedies) in readings.remedies_by_partition() {
        for remedy in remedies {
            stuck.entry(remedy).or_default().push(id);
        }
    }

    stuck
        .into_iter()
        .map(|(remedy, ids)| (remedy, ids.into_iter().collect()))
        .collect()
}

/// Returns the brokers that seem unable to fetch as followers, each with the signs of that. The
/// result is stored in the snapshot, because it is derived from all partitions, and the snapshot in
/// an audit record keeps only some.
fn not_fetching(
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeMap<BrokerId, BTreeSet<ElectionObstacle>> {
    let mut brokers = BTreeMap::new();
    for (&broker, load) in &snapshot.loads {
        let mut causes = BTreeSet::new();
        if let Some(kind) = failure_as_follower(broker, snapshot, policy) {
            causes.insert(ElectionObstacle::Finding(kind));
        }

        let gets_writes =
            load.partitions_led > 0 && load.bytes_in_per_sec.is_some_and(|rate| rate > 0);
        if gets_writes && has_left_isrs(broker, load, snapshot) {
            causes.insert(ElectionObstacle::LeftIsrs);
        }

        if !causes.is_empty() {
            brokers.insert(broker, causes);
        }
    }
    brokers
}

fn failure_as_follower(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<FindingKind> {
    // Skip the full diagnosis of a broker that shows no sign of a failure, because this runs for
    // every snapshot.
    let has_sign = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker))
        .any(|seen| seen.gray_failure.is_some() || seen.metadata_lag.state.is_lagging());
    if !has_sign {
        return None;
    }

    let kind = BrokerHealth::judge(broker, snapshot, policy).finding?.kind;
    matches!(
        kind,
        FindingKind::MetadataLagging | FindingKind::DiskStalled | FindingKind::SlowFollower
    )
    .then_some(kind)
}

/// Returns whether a broker has dropped out of some ISRs, and is still an in-sync follower only of
/// idle partitions. Those do not show that it can fetch, because Kafka never drops a follower from
/// the ISR of an idle partition.
fn has_left_isrs(broker: BrokerId, load: &BrokerLoad, snapshot: &Snapshot) -> bool {
    // If Tanist itself has removed the broker from ISRs, and not for being a slow follower, the
    // ISRs do not show whether the broker can fetch.
    let was_taken_out = snapshot.outage(broker).is_some_and(|outage| {
        outage.cause != FindingKind::SlowFollower && !outage.removed_from_isr.is_empty()
    });
    if was_taken_out || load.shared_isrs == load.replicas {
        return false;
    }

    let mut in_sync: u32 = 0;
    for (id, partition) in &snapshot.metadata.partitions {
        if !partition.isr.contains(&broker) {
            continue;
        }
        if let Some(leader) = partition.leader
            && leader != broker
            && snapshot.records_in_per_sec.get(id, leader).is_some()
        {
            return false;
        }
        in_sync = in_sync.saturating_add(1);
    }

    in_sync < load.replicas
}

fn loads(readings: &Readings) -> BTreeMap<BrokerId, BrokerLoad> {
    let mut loads = readings
        .metadata
        .as_ref()
        .map(|metadata| (*metadata.loads).clone())
        .unwrap_or_default();
    for (broker, (bytes, bytes_in)) in &readings.disk_usage {
        if let Some(load) = loads.get_mut(broker) {
            load.bytes = Some(*bytes);
            load.bytes_in_per_sec = *bytes_in;
        }
    }
    loads
}

fn transaction_log_bytes(readings: &Readings) -> PerReplica<u64> {
    let Some(current) = &readings.metadata else {
        return PerReplica::default();
    };
    let mut topics = current.metadata.topics.iter();
    let Some((topic, _)) = topics.find(|(_, topic)| topic.name == TRANSACTIONS_TOPIC) else {
        return PerReplica::default();
    };

    let mut sizes = Vec::new();
    for (id, partition) in current.metadata.partitions_of(*topic) {
        for broker in &partition.replicas {
            let dirs = readings.log_dirs.get(broker);
            if let Some(bytes) = dirs.and_then(|dirs| dirs.replica_bytes(&id)) {
                sizes.push((id, *broker, bytes));
            }
        }
    }
    sizes.into_iter().collect()
}

fn known_directories(readings: &Readings) -> BTreeMap<BrokerId, Arc<PartitionSet>> {
    let registered = readings
        .metadata
        .iter()
        .flat_map(|metadata| metadata.metadata.brokers.keys());
    registered
        .filter_map(|broker| match readings.log_dirs.get(broker) {
            Some(dirs) => Some((*broker, Arc::clone(dirs.certain_replicas()?))),
            None => Some((*broker, Arc::default())),
        })
        .collect()
}

fn untested_releases(readings: &Readings) -> BTreeSet<KafkaRelease> {
    readings
        .broker_releases()
        .filter(|release| !release.is_tested())
        .collect()
}

/// Returns the brokers that may not have opened their client ports yet. A broker that has responded
/// has opened them: if it refuses connections now, it has stopped again.
fn just_unfenced(
    snapshot: &Snapshot,
    readings: &Readings,
    now: Timestamp,
    policy: &Policy,
) -> BTreeSet<BrokerId> {
    let mut brokers = BTreeSet::new();
    for (&broker, &at) in &readings.unfenced_at {
        let unfenced_ago = now.since(at);
        if unfenced_ago >= PORTS_OPEN_WITHIN {
            continue;
        }

        let last_response = votes::last_success_sent_ago(broker, snapshot, policy);
        if last_response.is_none_or(|ago| ago > unfenced_ago) {
            brokers.insert(broker);
        }
    }

    brokers
}

fn cordoned(readings: &Readings) -> BTreeSet<BrokerId> {
    readings
        .log_dirs
        .iter()
        .filter(|(_, dirs)| dirs.all_cordoned())
        .map(|(broker, _)| *broker)
        .collect()
}

fn missing(
    snapshot: &Snapshot,
    inputs: &SnapshotInputs<'_>,
    policy: &Policy,
) -> BTreeSet<MissingData> {
    let mut missing = BTreeSet::new();
    for node in &snapshot.voters {
        let recent = snapshot
            .reports
            .get(node)
            .is_some_and(|received| received.age <= policy.limits.report_age_max);
        if !recent {
            missing.insert(MissingData::Report(*node));
        }
    }

    if inputs.readings.metadata.is_none() || snapshot.metadata_age > policy.limits.metadata_age_max
    {
        missing.insert(MissingData::ClusterMetadata);
    }

    let responded: BTreeSet<BrokerId> = snapshot.log_end_offsets.brokers().collect();
    for broker in snapshot.metadata.brokers.keys() {
        let holds = snapshot
            .loads
            .get(broker)
            .is_some_and(|load| load.replicas > 0);
        let awaits_first_round = inputs
            .readings
            .log_end_offsets
            .get(broker)
            .is_some_and(|known| {
                known.was_empty_since(
                    inputs
                        .now
                        .minus(LOG_END_OFFSET_INTERVAL + REPLICATED_WITHIN),
                )
            });
        if holds && !responded.contains(broker) && !awaits_first_round {
            missing.insert(MissingData::LogEndOffsets(*broker));
        }
    }

    let topics = &snapshot.metadata.topics;
    if topics.values().any(|topic| topic.min_isr.is_none()) {
        missing.insert(MissingData::MinIsr);
    }

    let probe_errors = &inputs.readings.probe_errors;
    if snapshot.controller.is_none() {
        missing.insert(MissingData::Controller);
        // DescribeQuorum names the active controller. If no response does, this node cannot read
        // the metadata lag either.
        if !probe_errors.contains_key(&ProbeKind::Quorum) {
            missing.insert(MissingData::Probe(
                ProbeKind::Quorum,
                ProbeError::NoResponse,
            ));
        }
    }

    for (probe, (_, error)) in probe_errors {
        missing.insert(MissingData::Probe(*probe, *error));
    }

    missing
}
