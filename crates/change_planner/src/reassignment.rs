//! Turns new replicas into steps: reassignments in batches, with a throttle, and calculates what
//! they cost.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::cluster::takes_small_move;
use super::traffic::{rate_settings, traffic_of};
use super::{
    Cluster, DISK_PERCENT_MAX, MOVED_PARTITIONS_MAX, Planner, SMALL_MOVE_BYTES, count, factor,
    min_isr,
};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{
    ChangePlan, ChangePreview, ChangeStep, ChangeWarning, DiskForecast, ReplicaChange,
    SettingChange, SettingOwner,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS, ThrottledTraffic};
use tanist_observe::readings::Disks;

/// The most partitions in one batch of reassignments that add replicas. Such batches are small,
/// because stopping a change in the middle of a batch discards the data that the batch has
/// replicated.
const BATCH_PARTITIONS_MAX: usize = 50;
const BATCH_BYTES_MAX: u64 = 10_000_000_000;

/// A change gets a throttle if it moves at least this many bytes, or if the size of a moved
/// partition is unknown. Moving less disturbs no client.
const THROTTLED_FROM_BYTES: u64 = 100_000_000;

/// A list of throttled replicas takes no more batches once it is longer than this. Kafka refuses
/// settings with more than 32,767 characters, and the difference leaves room for the last batch.
const SETTING_CHARS_MAX: usize = 20_000;

/// At most this many topics get their throttle in one step. A failover waits until such a step has
/// ended.
const THROTTLED_TOPICS_MAX: usize = 500;

/// Returns whether a setting belongs to a throttle.
pub(super) fn is_throttle(name: &str) -> bool {
    THROTTLE_RATES.contains(&name) || THROTTLED_REPLICAS.contains(&name)
}

impl Planner<'_> {
    /// Plans the steps that give partitions new replica lists. Changes that only reorder replicas
    /// come first. The reassignments follow in batches.
    pub(super) fn change_replicas(
        &self,
        changes: impl IntoIterator<Item = ReplicaChange>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let changes: Vec<ReplicaChange> = changes
            .into_iter()
            .filter(|change| change.from != change.to)
            .collect();
        if changes.is_empty() {
            return Err(ChangeRefusal::NothingToChange);
        }

        check_size(&changes)?;
        self.check_safety(&changes)?;

        let new_leaders: Vec<ReplicaChange> = changes
            .iter()
            .filter(|change| has_new_leader(change))
            .cloned()
            .collect();
        let warnings = self.warnings(&changes);
        let racks = self.fewest_racks(&changes);
        let leaders_percent = if new_leaders.is_empty() {
            None
        } else {
            self.leaders_percent(&new_leaders)
        };

        let (moved, reordered): (Vec<_>, Vec<_>) = changes
            .into_iter()
            .partition(|change| change.moves_replicas());
        let risk = if moved.is_empty() {
            Risk::Reversible
        } else {
            Risk::Costly
        };

        let batches = self.batches(moved);
        let mut preview = Costs::new(&self.cluster).of(
            batches.iter().map(Vec::as_slice),
            self.policy.change.throttle.0,
        )?;
        preview.racks = racks;
        preview.leaders_percent = leaders_percent;

        let mut steps = self.leader_steps(reordered);
        let throttle = preview.throttle_bytes_per_s;
        let brokers = throttled_brokers(&batches, &self.cluster.active_brokers());
        let rates = throttle.map(|catch_up| {
            let traffic = traffic_of(additions(&batches), self.cluster.readings);
            preview.traffic_bytes_per_s = traffic.values().flatten().copied().max().unwrap_or(0);
            rate_settings(&brokers, &traffic, Some(catch_up))
        });

        // The final step removes the throttle. Without a throttle, the plan still gets an empty
        // final step, which keeps a stopped change active until its reassignments are cancelled.
        let finally = (!batches.is_empty()).then(|| match throttle {
            Some(_) => remove_throttle(&batches, &brokers),
            None => ChangeStep::ChangeSettings {
                settings: Vec::new(),
            },
        });
        steps.extend(reassignment_steps(batches, rates));

        // A reassignment never moves the leadership: if it removes the leader's replica, another
        // one takes over before it is sent. So elect the new preferred leaders afterwards.
        let late: Vec<ReplicaChange> = new_leaders
            .into_iter()
            .filter(|change| change.moves_replicas())
            .collect();
        steps.extend(self.leader_steps(late));

        Ok(ChangePlan {
            request: self.request.clone(),
            risk,
            steps,
            finally,
            preview,
            warnings,
        })
    }

    /// Returns the steps that reorder these replicas and elect the first ones.
    pub(super) fn leader_steps(&self, changes: Vec<ReplicaChange>) -> Vec<ChangeStep> {
        let mut rest = changes.into_iter();
        let mut steps = Vec::new();
        while rest.len() > 0 {
            let partitions = rest.by_ref().take(self.partitions_per_step()).collect();
            steps.push(ChangeStep::MoveLeaders { partitions });
        }
        steps
    }

    /// Refuses changes that would make a partition less safe.
    fn check_safety(&self, changes: &[ReplicaChange]) -> Result<(), ChangeRefusal> {
        let too_low = changes.iter().filter_map(|change| {
            self.partition_min_isr(change)
                .filter(|lowest| change.to.len() < *lowest)
        });
        if let Some(lowest) = too_low.max() {
            return Err(ChangeRefusal::FactorTooLow {
                lowest: factor(lowest),
                nearest: None,
            });
        }

        // A return or an undo may reduce the number of racks. It restores an earlier placement, and
        // a drain may have spread the replicas over more racks than that.
        let restores = matches!(
            self.request,
            ChangeRequest::Return { .. } | ChangeRequest::Undo { .. }
        );
        let mut unhealthy = Vec::new();
        let mut fewer_racks = Vec::new();
        for change in changes {
            let Some(partition) = self.cluster.metadata.partitions.get(&change.partition) else {
                continue;
            };
            let is_cordoned = |broker: &&BrokerId| {
                let log_dirs = self.cluster.readings.log_dirs.get(broker);
                log_dirs.is_some_and(|dirs| dirs.all_cordoned())
            };
            if change.removes_leader_of(partition)
                && let Some(&cordoned) = partition.replicas.iter().find(is_cordoned)
            {
                return Err(ChangeRefusal::LeadersCannotMove { cordoned });
            }

            let needed = self
                .partition_min_isr(change)
                .unwrap_or(1)
                .min(partition.isr.len());
            // Count the new replicas as in sync, because Kafka removes the old ones only when all
            // new ones are.
            let in_sync: Vec<BrokerId> = change
                .to
                .iter()
                .copied()
                .filter(|id| partition.isr.contains(id) || !change.from.contains(id))
                .collect();
            let racks_before = self.cluster.racks(partition.isr.iter().copied());

            if self.cluster.is_busy(&change.partition, partition) || in_sync.len() < needed {
                unhealthy.push(change.partition);
            } else if !restores && self.cluster.racks(in_sync) < racks_before.min(change.to.len()) {
                fewer_racks.push(change.partition);
            }
        }

        if !unhealthy.is_empty() {
            return Err(ChangeRefusal::Unhealthy {
                partitions: self.named(unhealthy),
            });
        }

        let waiting: Vec<(BrokerId, PartitionId)> = changes
            .iter()
            .filter_map(|change| Some((self.awaited_broker(change)?, change.partition)))
            .collect();
        if let Some((broker, _)) = waiting.first().copied() {
            // The refusal below advises to drain the broker. If one of its partitions has no
            // leader, a recovery must come first, so report that instead.
            self.check_leaders_for_drain(broker)?;

            let partitions = self.named(
                waiting
                    .into_iter()
                    .filter(|(other, _)| *other == broker)
                    .map(|(_, id)| id),
            );

            // If this request already drains a dead broker, do not suggest draining the second one.
            // If both have a replica of one partition, each drain would wait for the other broker.
            let drains_dead_broker = match &self.request {
                ChangeRequest::Drain { broker: drained } => {
                    !self.cluster.metadata.is_active(*drained)
                }
                _ => false,
            };
            let nearest = (!drains_dead_broker).then(|| Box::new(ChangeRequest::Drain { broker }));
            return Err(ChangeRefusal::ReplicaDown {
                broker,
                partitions,
                nearest,
            });
        }

        if !fewer_racks.is_empty() {
            let partitions = self.named(fewer_racks);
            let excluded = self.cluster.excluded.clone();
            return Err(ChangeRefusal::FewerRacks {
                partitions,
                excluded,
            });
        }

        Ok(())
    }

    fn partition_min_isr(&self, change: &ReplicaChange) -> Option<usize> {
        let metadata = self.cluster.metadata;
        let partition = metadata.partitions.get(&change.partition)?;
        partition.min_isr(metadata.topics.get(&change.partition.topic))
    }

    /// Returns a broker that would block this reassignment: it is down, keeps its replica, and must
    /// catch up before Kafka completes the move. Kafka 4.3 waits for such a broker only if the
    /// partition gets fewer replicas (KAFKA-19975).
    pub(super) fn awaited_broker(&self, change: &ReplicaChange) -> Option<BrokerId> {
        let partition = self.cluster.metadata.partitions.get(&change.partition)?;
        let must_wait = change.to.len() < change.from.len()
            || (change.adds_replicas()
                && !self.cluster.readings.moves_end_without_other_replicas());
        if !must_wait {
            return None;
        }

        change.to.iter().copied().find(|broker| {
            change.from.contains(broker)
                && !partition.isr.contains(broker)
                && !self.cluster.metadata.is_active(*broker)
        })
    }

    fn warnings(&self, changes: &[ReplicaChange]) -> Vec<ChangeWarning> {
        let mut warnings = Vec::new();

        let usable_racks = self.cluster.racks(self.cluster.usable_brokers());
        let shared = changes
            .iter()
            .filter(|change| {
                self.cluster.racks(change.to.iter().copied()) < usable_racks.min(change.to.len())
            })
            .count();
        if shared > 0 {
            warnings.push(ChangeWarning::SharedRacks {
                partitions: count(shared),
            });
        }

        let has_unknown_size = changes.iter().any(|change| {
            change.adds_replicas() && self.cluster.bytes(&change.partition).is_none()
        });
        if has_unknown_size {
            warnings.push(ChangeWarning::SizesUnknown);
        }

        let no_spare = changes
            .iter()
            .filter_map(|change| self.lost_spare_replica(change))
            .min();
        if let Some((replicas, min_isr)) = no_spare {
            warnings.push(ChangeWarning::NoReplicaToSpare { replicas, min_isr });
        }

        warnings
    }

    /// Returns the new number of replicas and `min.insync.replicas` if the partition has no replica
    /// to spare afterwards.
    fn lost_spare_replica(&self, change: &ReplicaChange) -> Option<(u16, u16)> {
        let min_isr = min_isr(self.cluster.metadata.topics.get(&change.partition.topic)?);
        let replicas = factor(change.to.len());
        (change.to.len() != change.from.len() && replicas <= min_isr).then_some((replicas, min_isr))
    }

    fn fewest_racks(&self, changes: &[ReplicaChange]) -> Option<(u32, u32)> {
        if !self.cluster.has_racks() {
            return None;
        }

        let before = changes
            .iter()
            .map(|change| self.cluster.racks(change.from.iter().copied()))
            .min()?;
        let after = changes
            .iter()
            .map(|change| self.cluster.racks(change.to.iter().copied()))
            .min()?;
        Some((count(before), count(after)))
    }

    /// Returns the highest number of preferred leaders on one broker, in percent of the mean,
    /// before and after these changes.
    fn leaders_percent(&self, new_leaders: &[ReplicaChange]) -> Option<(u32, u32)> {
        let metadata = self.cluster.metadata;
        let mut leaders: BTreeMap<BrokerId, usize> = BTreeMap::new();
        for partition in metadata.partitions.values() {
            if let Some(first) = partition.replicas.first() {
                *leaders.entry(*first).or_default() += 1;
            }
        }
        let before = self.most_leaders_percent(&leaders)?;

        for change in new_leaders {
            if let (Some(old), Some(new)) = (change.from.first(), change.to.first()) {
                *leaders.entry(*new).or_default() += 1;
                leaders
                    .entry(*old)
                    .and_modify(|count| *count = count.saturating_sub(1));
            }
        }

        Some((before, self.most_leaders_percent(&leaders)?))
    }

    fn most_leaders_percent(&self, leaders: &BTreeMap<BrokerId, usize>) -> Option<u32> {
        let brokers = self.cluster.usable_brokers().count();
        let most = leaders.values().max()?;
        most.saturating_mul(100)
            .saturating_mul(brokers)
            .checked_div(self.cluster.metadata.partitions.len())
            .map(count)
    }

    fn partitions_per_step(&self) -> usize {
        usize::try_from(self.policy.limits.partitions_per_batch)
            .unwrap_or(1)
            .max(1)
    }

    /// Splits the reassignments into batches that each end soon. Those that only remove replicas
    /// move no data, so they come last, in batches of their own.
    fn batches(&self, changes: Vec<ReplicaChange>) -> Vec<Vec<ReplicaChange>> {
        let (additions, removals): (Vec<_>, Vec<_>) = changes
            .into_iter()
            .partition(|change| change.adds_replicas());

        let mut batches: Vec<Vec<ReplicaChange>> = Vec::new();
        let mut batch_bytes = 0_u64;
        for change in additions {
            let replicas = u64::try_from(change.added().count()).unwrap_or(u64::MAX);
            let bytes = self
                .cluster
                .bytes(&change.partition)
                .unwrap_or(0)
                .saturating_mul(replicas);
            batch_bytes = batch_bytes.saturating_add(bytes);

            match batches.last_mut() {
                Some(batch)
                    if batch.len() < BATCH_PARTITIONS_MAX && batch_bytes <= BATCH_BYTES_MAX =>
                {
                    batch.push(change);
                }
                _ => {
                    batch_bytes = bytes;
                    batches.push(vec![change]);
                }
            }
        }

        batches.extend(
            removals
                .chunks(self.partitions_per_step())
                .map(<[ReplicaChange]>::to_vec),
        );
        batches
    }
}

pub(super) fn check_size(changes: &[ReplicaChange]) -> Result<(), ChangeRefusal> {
    if changes.len() > MOVED_PARTITIONS_MAX {
        let partitions = count(changes.len());
        let limit = count(MOVED_PARTITIONS_MAX);
        return Err(ChangeRefusal::PlanTooLarge { partitions, limit });
    }
    Ok(())
}

fn has_new_leader(change: &ReplicaChange) -> bool {
    change.from.first() != change.to.first()
}

/// Returns the batches as steps. With a throttle, the first step sets its `rates`.
fn reassignment_steps(
    batches: Vec<Vec<ReplicaChange>>,
    rates: Option<Vec<SettingChange>>,
) -> Vec<ChangeStep> {
    let Some(mut settings) = rates else {
        return batches
            .into_iter()
            .map(|partitions| ChangeStep::Reassign { partitions })
            .collect();
    };

    let mut steps = Vec::new();
    let mut batches = batches.into_iter().peekable();
    while batches.peek().is_some() {
        let mut throttled = BTreeMap::<TopicId, [String; 2]>::new();
        let mut reassign_steps = Vec::new();
        for batch in batches.by_ref() {
            let is_full = name_throttled(&mut throttled, &batch);
            reassign_steps.push(ChangeStep::Reassign { partitions: batch });
            if is_full {
                break;
            }
        }

        for (topic, replicas) in throttled {
            for (name, replicas) in THROTTLED_REPLICAS.into_iter().zip(replicas) {
                settings.push(topic_setting(topic, name, Some(replicas)));
            }
        }
        if !settings.is_empty() {
            steps.push(ChangeStep::ChangeSettings {
                settings: std::mem::take(&mut settings),
            });
        }

        steps.append(&mut reassign_steps);
    }

    steps
}

fn remove_throttle(batches: &[Vec<ReplicaChange>], brokers: &BTreeSet<BrokerId>) -> ChangeStep {
    let mut settings = rate_settings(brokers, &ThrottledTraffic::new(), None);
    let topics: BTreeSet<TopicId> = additions(batches)
        .map(|change| change.partition.topic)
        .collect();
    for topic in topics {
        settings.extend(THROTTLED_REPLICAS.map(|name| topic_setting(topic, name, None)));
    }
    ChangeStep::ChangeSettings { settings }
}

fn additions(batches: &[Vec<ReplicaChange>]) -> impl Iterator<Item = &ReplicaChange> {
    batches
        .iter()
        .flatten()
        .filter(|change| change.adds_replicas())
}

/// Returns the brokers that get throttle rates for these reassignments. Brokers that are not active
/// are left out: they replicate nothing, and may not accept settings.
fn throttled_brokers(
    batches: &[Vec<ReplicaChange>],
    active: &BTreeSet<BrokerId>,
) -> BTreeSet<BrokerId> {
    additions(batches)
        .flat_map(|change| change.from.iter().copied().chain(change.added()))
        .filter(|broker| active.contains(broker))
        .collect()
}

/// Adds the replicas of a batch to each topic's two lists of throttled replicas: those that may
/// send data, and those that receive it (KIP-73). Returns `true` if the lists have no room for
/// another batch.
fn name_throttled(throttled: &mut BTreeMap<TopicId, [String; 2]>, batch: &[ReplicaChange]) -> bool {
    let mut is_full = false;
    for change in batch.iter().filter(|change| change.adds_replicas()) {
        let [leaders, followers] = throttled.entry(change.partition.topic).or_default();
        name_replicas(leaders, change.partition, change.from.iter().copied());
        name_replicas(followers, change.partition, change.added());
        is_full |= leaders.len().max(followers.len()) > SETTING_CHARS_MAX;
    }
    is_full || throttled.len() > THROTTLED_TOPICS_MAX
}

fn name_replicas(
    names: &mut String,
    partition: PartitionId,
    brokers: impl Iterator<Item = BrokerId>,
) {
    for broker in brokers {
        let comma = if names.is_empty() { "" } else { "," };
        names.push_str(&format!("{comma}{}:{}", partition.number, broker.0));
    }
}

fn topic_setting(topic: TopicId, name: &str, to: Option<String>) -> SettingChange {
    SettingChange {
        owner: SettingOwner::Topic(topic),
        name: name.to_owned(),
        from: None,
        to,
    }
}

/// Calculates what reassignments cost. It tracks the disk usage and the traffic of each broker from
/// batch to batch.
pub(super) struct Costs<'a> {
    cluster: &'a Cluster<'a>,
    /// The disks of the brokers that get or lose replicas, after the batches so far.
    disks: BTreeMap<BrokerId, Disks>,
    sent: BTreeMap<BrokerId, u64>,
    received: BTreeMap<BrokerId, u64>,
    /// The bytes that the busiest broker of a batch sends or receives, summed over all batches.
    /// They determine how long the change takes.
    critical_path_bytes: u64,
    are_sizes_known: bool,
}

impl<'a> Costs<'a> {
    pub(super) fn new(cluster: &'a Cluster<'a>) -> Self {
        Self {
            cluster,
            disks: BTreeMap::new(),
            sent: BTreeMap::new(),
            received: BTreeMap::new(),
            critical_path_bytes: 0,
            are_sizes_known: true,
        }
    }

    /// Returns the cost of these batches if new replicas catch up at `rate` bytes per second. Refuses if a
    /// disk would become too full.
    pub(super) fn of<'b>(
        mut self,
        batches: impl Iterator<Item = &'b [ReplicaChange]>,
        rate: u64,
    ) -> Result<ChangePreview, ChangeRefusal> {
        for batch in batches {
            self.add_traffic(batch);
            self.add_to_disks(batch)?;
        }

        let total = self
            .received
            .values()
            .fold(0, |sum: u64, bytes| sum.saturating_add(*bytes));
        let is_throttled = total >= THROTTLED_FROM_BYTES || !self.are_sizes_known;
        let busiest = self
            .sent
            .iter()
            .chain(&self.received)
            .max_by_key(|(broker, bytes)| (**bytes, **broker));

        Ok(ChangePreview {
            bytes: self.are_sizes_known.then_some(total),
            throttle_bytes_per_s: is_throttled.then_some(rate),
            seconds: (is_throttled && self.are_sizes_known)
                .then(|| self.critical_path_bytes.div_ceil(rate.max(1))),
            busiest_broker: busiest
                .filter(|(_, bytes)| **bytes > 0)
                .map(|(broker, bytes)| (*broker, *bytes)),
            fullest_disk: if self.received.is_empty() {
                None
            } else {
                self.fullest_disk()
            },
            ..ChangePreview::default()
        })
    }

    fn add_traffic(&mut self, batch: &[ReplicaChange]) {
        let mut sent: BTreeMap<BrokerId, u64> = BTreeMap::new();
        let mut received: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for change in batch.iter().filter(|change| change.adds_replicas()) {
            let known = self.cluster.bytes(&change.partition);
            self.are_sizes_known &= known.is_some();
            let bytes = known.unwrap_or(0);
            let leader = self
                .cluster
                .metadata
                .partitions
                .get(&change.partition)
                .and_then(|partition| partition.leader);

            for broker in change.added() {
                if let Some(leader) = leader {
                    add_bytes(&mut sent, leader, bytes);
                }
                add_bytes(&mut received, broker, bytes);
            }
        }

        let busiest = sent
            .values()
            .chain(received.values())
            .max()
            .copied()
            .unwrap_or(0);
        self.critical_path_bytes = self.critical_path_bytes.saturating_add(busiest);

        for (broker, bytes) in sent {
            add_bytes(&mut self.sent, broker, bytes);
        }
        for (broker, bytes) in received {
            add_bytes(&mut self.received, broker, bytes);
        }
    }

    fn add_to_disks(&mut self, batch: &[ReplicaChange]) -> Result<(), ChangeRefusal> {
        for change in batch {
            let bytes = self.cluster.bytes(&change.partition).unwrap_or(0);
            for broker in change.added() {
                self.change_disks(broker, |disks| {
                    disks.add(bytes);
                });
            }
        }

        let receivers: BTreeSet<BrokerId> = batch.iter().flat_map(ReplicaChange::added).collect();
        for broker in receivers {
            self.check_disks(broker)?;
        }

        // Subtract the old replicas only after the check, because Kafka deletes them only when the
        // new ones are in sync.
        for change in batch {
            for broker in change.removed() {
                let Some(known) = self.cluster.readings.log_dirs.get(&broker) else {
                    continue;
                };
                let bytes = known.replica_bytes(&change.partition).unwrap_or(0);
                self.change_disks(broker, |disks| {
                    disks.remove(known.dir_of(&change.partition), bytes)
                });
            }
        }

        Ok(())
    }

    fn change_disks(&mut self, broker: BrokerId, change: impl FnOnce(&mut Disks)) {
        if let Entry::Vacant(entry) = self.disks.entry(broker)
            && let Some(disks) = self.cluster.disks(broker)
        {
            entry.insert(disks);
        }
        if let Some(disks) = self.disks.get_mut(&broker) {
            change(disks);
        }
    }

    /// Refuses if the reassignments fill a disk of the broker above the limit. A small addition is
    /// still allowed if that disk has plenty of free bytes.
    fn check_disks(&self, broker: BrokerId) -> Result<(), ChangeRefusal> {
        let Some(before) = self.cluster.disks(broker) else {
            return Ok(());
        };
        let Some(after) = self.disks.get(&broker) else {
            return Ok(());
        };

        for (before, after) in before.volumes().iter().zip(after.volumes()) {
            let added = after.used.saturating_sub(before.used);
            let is_small = added <= SMALL_MOVE_BYTES && takes_small_move(*before);
            if after.percent() > u16::from(DISK_PERCENT_MAX) && added > 0 && !is_small {
                return Err(ChangeRefusal::DiskWouldFill {
                    broker,
                    percent: after.percent(),
                });
            }
        }

        Ok(())
    }

    /// Returns the forecast for the broker whose disks will be fullest. It includes brokers that
    /// the change does not touch, as [`measure`](super::measure) does after the change.
    fn fullest_disk(&self) -> Option<DiskForecast> {
        self.cluster
            .metadata
            .brokers
            .keys()
            .filter_map(|broker| self.disk_forecast(*broker))
            .max_by_key(|disk| (disk.percent_after, Reverse(disk.broker)))
    }

    fn disk_forecast(&self, broker: BrokerId) -> Option<DiskForecast> {
        let before = self.cluster.disks(broker)?;
        let after = self.disks.get(&broker).unwrap_or(&before);
        Some(DiskForecast {
            broker,
            percent_before: u8::try_from(before.percent()).unwrap_or(u8::MAX),
            percent_after: u8::try_from(after.percent()).unwrap_or(u8::MAX),
        })
    }
}

fn add_bytes(sums: &mut BTreeMap<BrokerId, u64>, broker: BrokerId, bytes: u64) {
    let sum = sums.entry(broker).or_default();
    *sum = sum.saturating_add(bytes);
}
