//! Measures what a change has done, and judges whether it has made things worse.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Cluster, count, moved_partitions};
use tanist_balance::NEGLIGIBLE_BYTES_PER_SEC;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId};
use tanist_model::change::effect::{ChangeEffect, Measurement, Worsening};
use tanist_model::change::plan::{ChangePlan, ChangeStep};
use tanist_model::change::request::ChangeRequest;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::readings::Readings;

/// A change has made things worse if the busiest broker's traffic grows by this many percent of the
/// brokers' mean, and the change has given that broker leadership. The threshold is high, because
/// the traffic of single partitions changes all the time.
const BUSIER_BY_PERCENT: u32 = 50;

/// Measures the properties of the cluster that a change can make better or worse, such as the
/// balance of the leaders. Returns `None` if Tanist has no metadata.
///
/// `past` has the changes that were carried out, as for [`plan_change`](super::plan_change).
pub fn measure(
    plan: &ChangePlan,
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
) -> Option<Measurement> {
    let cluster = Cluster::new(readings, past).ok()?;
    let metadata = cluster.metadata;
    let leaders = readings
        .metadata
        .as_ref()?
        .loads
        .iter()
        .map(|(id, load)| (*id, u64::from(load.partitions_led)));
    let traffic = readings
        .disk_usage
        .iter()
        .filter_map(|(id, (_, bytes_per_s))| Some((*id, (*bytes_per_s)?)));

    let fullest_disk_percent = metadata
        .brokers
        .keys()
        .filter_map(|broker| u8::try_from(cluster.disks(*broker)?.percent()).ok())
        .max();
    let racks = if cluster.has_racks() {
        moved_partitions(plan)
            .filter_map(|change| metadata.partitions.get(&change.partition))
            .map(|partition| count(cluster.racks(partition.replicas.iter().copied())))
            .min()
    } else {
        None
    };

    let mut measurement = Measurement {
        leaders_percent: cluster
            .highest_share(leaders, 0)
            .map(|(_, percent)| percent),
        busiest_broker: cluster.highest_share(traffic, NEGLIGIBLE_BYTES_PER_SEC),
        fullest_disk_percent,
        racks,
        ..Measurement::default()
    };

    for row @ (_, partition, _) in metadata.partitions_with_topics() {
        let is_refusing = !FreshFailures::default()
            .outlook(metadata, row)
            .now
            .accepts_writes();
        let lacks_replica =
            partition.isr.len() < partition.replicas.len() && !partition.reassigning;
        measurement.refusing_writes += u32::from(is_refusing);
        measurement.under_replicated += u32::from(lacks_replica);
    }

    Some(measurement)
}

impl Cluster<'_> {
    /// Returns the broker with the highest load, and its share of the mean in percent. `None` if
    /// the mean is negligible.
    fn highest_share(
        &self,
        loads: impl Iterator<Item = (BrokerId, u64)>,
        negligible_mean: u64,
    ) -> Option<(BrokerId, u32)> {
        let brokers = u64::try_from(self.usable_brokers().count()).unwrap_or(u64::MAX);
        let loads: Vec<(BrokerId, u64)> = loads.collect();
        let total = loads
            .iter()
            .map(|(_, load)| *load)
            .fold(0, u64::saturating_add);
        if total <= negligible_mean.saturating_mul(brokers) {
            return None;
        }

        let (broker, load) = loads
            .into_iter()
            .max_by_key(|(broker, load)| (*load, Reverse(*broker)))?;
        let percent = load
            .saturating_mul(100)
            .saturating_mul(brokers)
            .checked_div(total)?;
        Some((broker, u32::try_from(percent).unwrap_or(u32::MAX)))
    }
}

/// Compares the cluster before and after a change.
pub fn change_effect(
    plan: &ChangePlan,
    before: &Measurement,
    after: Measurement,
    took: Duration,
    readings: &Readings,
) -> ChangeEffect {
    let is_busier = match (before.busiest_broker, after.busiest_broker) {
        (Some((_, before)), Some((broker, after))) => {
            after >= before.saturating_add(BUSIER_BY_PERCENT) && gets_leadership(plan, broker)
        }
        _ => false,
    };

    let mut worse = Vec::new();
    if after.refusing_writes > before.refusing_writes {
        worse.push(Worsening::RefusingWrites);
    }
    if after.under_replicated > before.under_replicated {
        worse.push(Worsening::UnderReplicated);
    }
    if is_busier {
        worse.push(Worsening::BusierBroker);
    }

    ChangeEffect {
        before: before.clone(),
        after,
        took,
        moved_bytes: moved_bytes(plan, readings),
        worse,
    }
}

fn gets_leadership(plan: &ChangePlan, broker: BrokerId) -> bool {
    moved_partitions(plan)
        .any(|change| change.to.first() == Some(&broker) && change.from.first() != Some(&broker))
}

/// Returns whether Tanist may undo the change without being asked. That holds only for a rebalance
/// that moves no data, because there Tanist has chosen the new leaders itself.
pub fn may_undo_itself(plan: &ChangePlan) -> bool {
    matches!(plan.request, ChangeRequest::Balance { .. })
        && plan
            .steps
            .iter()
            .all(|step| matches!(step, ChangeStep::MoveLeaders { .. }))
}

/// Returns the size of the new replicas, or `None` if there are none or a size is unknown.
fn moved_bytes(plan: &ChangePlan, readings: &Readings) -> Option<u64> {
    let new_replicas: BTreeSet<(BrokerId, PartitionId)> = moved_partitions(plan)
        .flat_map(|change| change.added().map(|broker| (broker, change.partition)))
        .collect();
    if new_replicas.is_empty() {
        return None;
    }

    let mut total = 0_u64;
    for (broker, partition) in &new_replicas {
        let bytes = readings.log_dirs.get(broker)?.replica_bytes(partition)?;
        total = total.saturating_add(bytes);
    }
    Some(total)
}
