//! Judges each partition: how well it serves clients, which replicas it lacks, and which broker is
//! to blame.
//!
//! Answers, alerts and forecasts all use this judgement, so they cannot contradict each other. Only
//! the guard and the simulator's checks have rules of their own, on purpose.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::readings::{Readings, leaders_without_followers};
use tanist_model::answer::impact::{Availability, BrokerTrouble};
use tanist_model::answer::status::BrokerView;
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::pairs;
use tanist_model::failover::replication::ExhaustedThrottle;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, PartitionSet, PartitionWithTopic};

/// Failures that Tanist has noticed, but that Kafka's metadata may not show yet. The default judges
/// by the metadata alone.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FreshFailures {
    pub troubles: BTreeMap<BrokerId, BrokerTrouble>,
    /// Followers for which writes with `acks=all` wait.
    #[serde(with = "pairs")]
    pub not_fetching: BTreeMap<PartitionId, BTreeSet<BrokerId>>,
    pub culprits: ReplicationCulprits,
    /// The brokers whose follower throttle is too tight for their traffic, or would be if they lost
    /// their leadership. It keeps such a broker from fetching only after an election.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub throttles: BTreeMap<BrokerId, ExhaustedThrottle>,
}

/// The state of a partition now, and when Kafka has noticed all failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outlook {
    pub now: Availability,
    pub settled: Availability,
}

/// A partition that does not serve clients, or will not after one more failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnhealthyPartition {
    pub id: PartitionId,
    pub availability: Availability,
    /// The replicas that are not in sync or do not work.
    pub missing: Vec<BrokerId>,
    /// The brokers with all acknowledged records.
    pub complete_replicas: BTreeSet<BrokerId>,
    pub blame: Blame,
}

/// The brokers that cause a partition to be unhealthy. All fields are empty if the partition's
/// settings are the cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Blame {
    /// The brokers that are down or unusable, and that the partition needs back.
    pub down: BTreeSet<BrokerId>,
    /// The followers that are running, but are not in sync.
    pub followers: BTreeSet<BrokerId>,
    /// The leader, if no broker fetches from it.
    pub leader: Option<BrokerId>,
}

/// The brokers that are to blame if followers do not fetch, although all of them run.
/// `readings/fetching.rs` has the rules.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReplicationCulprits {
    /// Other brokers do not fetch from these leaders.
    pub leaders: BTreeSet<BrokerId>,
    /// These followers do not fetch from other brokers.
    pub followers: BTreeSet<BrokerId>,
    /// Whether no broker fetches from any other. No single one is to blame then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_everywhere: bool,
}

impl FreshFailures {
    /// Collects the troubles of these brokers, and what the log end offsets show about replication.
    pub fn of<'a>(brokers: impl IntoIterator<Item = &'a BrokerView>, readings: &Readings) -> Self {
        let troubles = brokers
            .into_iter()
            .filter_map(|broker| Some((broker.id, broker.trouble?)))
            .collect();
        let mut failures = Self {
            troubles,
            throttles: readings.exhausted_throttles(),
            ..Self::default()
        };

        // If it is unclear for which follower the writes wait, and one of the candidates is down,
        // blame only that one and excuse those that run.
        let mut excused = BTreeSet::new();
        let all = Vec::from_iter(readings.partitions_that_wait());
        for waiting in &all {
            let followers = waiting.followers.iter().copied();
            let (mut stuck, running): (BTreeSet<_>, BTreeSet<_>) =
                followers.partition(|follower| failures.is_down(*follower));
            if stuck.is_empty() || waiting.is_cause_known() {
                stuck.extend(running);
            } else {
                excused.extend(running.into_iter().map(|follower| (waiting.id, follower)));
            }
            failures.not_fetching.insert(waiting.id, stuck);
        }

        let blamed = readings.fetch_table.blame(|pair, id| {
            !failures.is_down(pair.leader)
                && !failures.is_down(pair.follower)
                && !excused.contains(&(*id, pair.follower))
        });
        failures.culprits.is_everywhere =
            failures.troubles.is_empty() && readings.fetch_table.has_stopped_everywhere();
        for (broker, evidence) in blamed {
            if evidence.kind.lacks_followers() {
                failures.culprits.leaders.insert(broker);
            } else {
                failures.culprits.followers.insert(broker);
            }
        }

        // A broker that fetches from no leader, and from which no follower fetches, is cut off in
        // both directions. That explains all waits, so its followers are not suspected.
        for leader in leaders_without_followers(&all) {
            if failures.culprits.followers.contains(&leader) {
                failures.culprits.leaders.insert(leader);
            }
        }
        failures
    }

    /// Returns whether a broker has failed so that it no longer replicates. A broker that is only
    /// cut off from its clients still replicates.
    pub fn is_down(&self, broker: BrokerId) -> bool {
        self.troubles
            .get(&broker)
            .is_some_and(|trouble| *trouble != BrokerTrouble::CutOff)
    }

    /// Returns whether clients cannot write to the partitions that a broker leads.
    pub(super) fn is_unusable(&self, leader: BrokerId) -> bool {
        self.troubles.contains_key(&leader)
    }

    /// Returns whether a replica is in sync and works.
    pub fn is_in_sync(&self, id: &PartitionId, partition: &Partition, replica: BrokerId) -> bool {
        partition.isr.contains(&replica) && !self.is_down(replica) && !self.is_stuck(id, replica)
    }

    fn is_stuck(&self, id: &PartitionId, follower: BrokerId) -> bool {
        self.not_fetching
            .get(id)
            .is_some_and(|stuck| stuck.contains(&follower))
    }

    /// Returns all unhealthy partitions. A single replica is healthy as long as it works.
    pub fn unhealthy_partitions(&self, metadata: &ClusterMetadata) -> Vec<UnhealthyPartition> {
        metadata
            .partitions_with_topics()
            .filter_map(|row| self.unhealthy_partition(metadata, row))
            .collect()
    }

    /// Returns `None` if the partition is healthy.
    fn unhealthy_partition(
        &self,
        metadata: &ClusterMetadata,
        row: PartitionWithTopic<'_>,
    ) -> Option<UnhealthyPartition> {
        let (id, partition, _) = row;
        let availability = self.outlook(metadata, row).now;
        let has_one_replica = partition.replicas.len() == 1;
        if availability == Availability::Full
            || (availability == Availability::AtMinIsr && has_one_replica)
        {
            return None;
        }

        let missing: Vec<BrokerId> = partition
            .replicas
            .iter()
            .copied()
            .filter(|broker| !self.is_in_sync(id, partition, *broker))
            .collect();
        let blame = self.blame(metadata, partition, &missing);
        Some(UnhealthyPartition {
            id: *id,
            availability,
            missing,
            complete_replicas: partition.complete_replicas().clone(),
            blame,
        })
    }

    /// Returns how well a partition serves clients now, and how well it will when Kafka has noticed
    /// these failures and has elected another leader where it can.
    pub fn outlook(&self, metadata: &ClusterMetadata, row: PartitionWithTopic<'_>) -> Outlook {
        let settled = self.settled(metadata, row, |_| false);
        let now = match row.1.leader.map(|leader| self.troubles.get(&leader)) {
            None => Availability::NoLeader,
            Some(Some(
                BrokerTrouble::Down | BrokerTrouble::Unresponsive | BrokerTrouble::CutOff,
            )) => Availability::LeaderUnreachable,
            // A leader whose disk hangs still serves reads.
            Some(Some(BrokerTrouble::DiskHangs)) => Availability::RefusesWrites,
            Some(None) if !settled.accepts_writes() || self.writes_wait(row, |_| false) => {
                Availability::RefusesWrites
            }
            Some(None) => settled,
        };

        Outlook { now, settled }
    }

    /// Returns the state that a partition will have once Kafka has noticed the failures in `self`.
    /// The brokers for which `fails` is true are assumed to fail as well.
    pub(super) fn settled(
        &self,
        metadata: &ClusterMetadata,
        (id, partition, topic): PartitionWithTopic<'_>,
        fails: impl Fn(BrokerId) -> bool,
    ) -> Availability {
        let Some(leader) = partition.leader else {
            return Availability::NoLeader;
        };

        let works = |broker: &&BrokerId| !fails(**broker) && !self.is_down(**broker);
        let left = partition.isr.iter().filter(works);
        let fetching = left.clone().filter(|broker| !self.is_stuck(id, **broker));
        let eligible = partition
            .elr
            .iter()
            .filter(works)
            .filter(|broker| metadata.is_active(**broker));
        let mut successors = partition
            .replicas
            .iter()
            .filter(works)
            .filter(|broker| partition.isr.contains(broker));
        let mut followers = partition.isr.iter().filter(|broker| **broker != leader);

        let in_sync = if works(&&leader) {
            fetching.count()
        } else if let Some(successor) = successors.next()
            && self.culprits.leaders.contains(successor)
        {
            1
        } else if self.culprits.leaders.contains(&leader) {
            left.chain(eligible.clone()).collect::<BTreeSet<_>>().len()
        } else if followers.any(|follower| self.is_in_sync(id, partition, *follower)) {
            fetching.count()
        } else {
            // No follower fetches, so the leader is the reason. They can fetch again when another
            // broker leads.
            left.count()
        };

        // If the ISR is empty, Kafka elects an eligible replica, which is then the only one in the
        // ISR.
        let in_sync = if in_sync == 0 {
            eligible.take(1).count()
        } else {
            in_sync
        };
        if in_sync == 0 {
            return Availability::NoLeader;
        }

        availability_with(in_sync, (id, partition, topic))
    }

    /// Returns whether writes with `acks=all` wait for an in-sync follower that hangs or does not
    /// fetch. The brokers for which `fails` is true are assumed to be gone. If such a follower
    /// still sends heartbeats, Kafka removes it from the ISR only after 30 to 45 s.
    ///
    /// A leader also waits for a follower that is about to join the ISR. Under a replication
    /// throttle, that can last for `replica.lag.time.max.ms`.
    pub(super) fn writes_wait(
        &self,
        (id, partition, _): PartitionWithTopic<'_>,
        fails: impl Fn(BrokerId) -> bool,
    ) -> bool {
        if self.troubles.is_empty() && self.not_fetching.is_empty() {
            return false;
        }

        let has_working_leader = partition
            .leader
            .is_some_and(|leader| !fails(leader) && !self.is_down(leader));
        if !has_working_leader {
            return false;
        }

        partition.replicas.iter().any(|follower| {
            let is_awaited = partition.isr.contains(follower) || self.is_stuck(id, *follower);

            // Writes do not wait long for a crashed follower, because it leaves the ISR within
            // seconds. If it is in the ISR later, it has restarted, and Tanist's nodes have not
            // noticed that yet.
            let is_gone =
                fails(*follower) || self.troubles.get(follower) == Some(&BrokerTrouble::Down);
            is_awaited && !is_gone && !self.is_in_sync(id, partition, *follower)
        })
    }

    fn blame(
        &self,
        metadata: &ClusterMetadata,
        partition: &Partition,
        missing: &[BrokerId],
    ) -> Blame {
        let is_down = |broker: &BrokerId| self.is_down(*broker) || !metadata.is_active(*broker);
        let mut blame = Blame::default();
        match partition.leader {
            // The partition needs a broker with all acknowledged records to lead it again, so blame
            // those that are down. If Kafka knows none, blame every replica that is down.
            None => {
                blame.down = partition
                    .complete_replicas()
                    .iter()
                    .copied()
                    .filter(is_down)
                    .collect();
                if blame.down.is_empty() {
                    blame.down = partition.replicas.iter().copied().filter(is_down).collect();
                }
            }
            Some(leader) if self.is_unusable(leader) => blame.down = [leader].into(),
            // No follower can fetch from this leader. Blame only the leader, because the missing
            // replicas could not catch up even if they came back.
            Some(leader) if self.culprits.leaders.contains(&leader) => blame.leader = Some(leader),
            Some(_) => {
                for broker in missing {
                    if is_down(broker) {
                        blame.down.insert(*broker);
                    } else {
                        blame.followers.insert(*broker);
                    }
                }
                if !blame.followers.is_disjoint(&self.culprits.followers) {
                    blame
                        .followers
                        .retain(|broker| self.culprits.followers.contains(broker));
                }
            }
        }

        blame
    }
}

/// Returns the state of a partition that has a leader, and this many replicas in sync.
pub(super) fn availability_with(
    in_sync: usize,
    (_, partition, topic): PartitionWithTopic<'_>,
) -> Availability {
    match in_sync.cmp(&partition.min_isr(topic).unwrap_or(1)) {
        Ordering::Less => Availability::RefusesWrites,
        Ordering::Equal => Availability::AtMinIsr,
        Ordering::Greater => Availability::Full,
    }
}

/// Returns the partitions that have fewer replicas than most of their topic.
///
/// Kafka gives all partitions of a topic the same number of replicas, so these have lost some.
/// Leaves out topics that somebody is reassigning, because that takes one partition after the
/// other.
pub fn partitions_with_lost_replicas(metadata: &ClusterMetadata) -> BTreeSet<PartitionId> {
    let mut lost = partitions_with_fewer_replicas(metadata);
    if !lost.is_empty() {
        let reassigning: BTreeSet<TopicId> = metadata
            .partitions
            .iter()
            .filter(|(_, partition)| partition.reassigning)
            .map(|(id, _)| id.topic)
            .collect();
        lost.retain(|id| !reassigning.contains(&id.topic));
    }
    lost
}

/// Returns, for each broker, the partitions that had a replica on it and have lost that replica
/// without a replacement. `before` has each partition's replicas from before an incident.
pub fn lost_replicas_by_broker<'a>(
    metadata: &ClusterMetadata,
    before: impl IntoIterator<Item = (&'a PartitionId, &'a [BrokerId])>,
) -> BTreeMap<BrokerId, PartitionSet> {
    let mut lost: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for (id, before) in before {
        if !has_only_some_of(before, id, metadata) {
            continue;
        }

        let now = metadata
            .partitions
            .get(id)
            .map(|partition| partition.replicas.as_slice())
            .unwrap_or_default();
        for broker in before.iter().filter(|broker| !now.contains(broker)) {
            lost.entry(*broker).or_default().push(*id);
        }
    }

    lost.into_iter()
        .map(|(broker, partitions)| (broker, partitions.into_iter().collect()))
        .collect()
}

/// Returns whether a partition lacks some of these replicas, and has no others instead.
fn has_only_some_of(replicas: &[BrokerId], id: &PartitionId, metadata: &ClusterMetadata) -> bool {
    metadata.partitions.get(id).is_some_and(|partition| {
        partition.replicas.len() < replicas.len()
            && partition
                .replicas
                .iter()
                .all(|broker| replicas.contains(broker))
    })
}

/// Returns the partitions with fewer replicas than most of their topic.
fn partitions_with_fewer_replicas(metadata: &ClusterMetadata) -> BTreeSet<PartitionId> {
    let mut counts: BTreeMap<TopicId, BTreeMap<usize, u32>> = BTreeMap::new();
    for (id, partition) in &metadata.partitions {
        let partitions = counts
            .entry(id.topic)
            .or_default()
            .entry(partition.replicas.len())
            .or_default();
        *partitions = partitions.saturating_add(1);
    }

    counts.retain(|_, counts| counts.len() > 1);
    if counts.is_empty() {
        return BTreeSet::new();
    }

    let mut fewer = BTreeSet::new();
    for (id, partition) in &metadata.partitions {
        if let Some(usual) = counts.get(&id.topic).and_then(usual_replica_count)
            && partition.replicas.len() < usual
        {
            fewer.insert(*id);
        }
    }
    fewer
}

/// Returns the number of replicas that most partitions have, and the higher one in a tie.
fn usual_replica_count(partitions_by_count: &BTreeMap<usize, u32>) -> Option<usize> {
    partitions_by_count
        .iter()
        .max_by_key(|(_, partitions)| **partitions)
        .map(|(count, _)| *count)
}

/// Returns whether all replicas on a broker are in sync.
pub fn is_in_sync(broker: BrokerId, metadata: &ClusterMetadata) -> bool {
    !metadata.partitions.values().any(|partition| {
        partition.replicas.contains(&broker)
            && !partition.isr.contains(&broker)
            && !partition.reassigning
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::parse;

    #[test]
    fn partition_health_depends_on_leader_and_isr() {
        let health = |line: &str| {
            let (snapshot, _) = parse(&format!("broker b1\nbroker b2\nbroker b3\n{line}\n"));
            FreshFailures::default()
                .unhealthy_partitions(&snapshot.metadata)
                .first()
                .map(|found| (found.availability, found.missing.clone()))
        };
        let b = BrokerId;
        assert_eq!(health("p0 led b1 of 1,2,3 isr 1,2,3 min 2"), None);
        assert_eq!(
            health("p0 led b1 of 1,2,3 isr 1,2 min 2"),
            Some((Availability::AtMinIsr, vec![b(3)]))
        );

        assert_eq!(
            health("p0 led b1 of 1,2 isr 1,2 min 2"),
            Some((Availability::AtMinIsr, vec![]))
        );
        assert_eq!(
            health("p0 led b1 of 1,2,3 isr 1 min 2"),
            Some((Availability::RefusesWrites, vec![b(2), b(3)]))
        );
        assert_eq!(
            health("p0 led none of 1,2 isr 2 min 1"),
            Some((Availability::NoLeader, vec![b(1)]))
        );

        assert_eq!(
            health("p0 led b1 of 1 isr 1 min 2"),
            None,
            "Kafka limits min.insync.replicas"
        );
    }

    #[test]
    fn partition_with_fewer_replicas_than_others_of_its_topic_has_lost_some() {
        let lost = |lines: &str| {
            let (snapshot, _) = parse(&format!("broker b1\nbroker b2\nbroker b3\n{lines}\n"));
            let lost = partitions_with_lost_replicas(&snapshot.metadata);
            lost.into_iter().map(|id| id.number).collect::<Vec<_>>()
        };
        let three = "p0..p1 led b1 of 1,2,3 isr 1,2,3\n";
        assert_eq!(
            lost(&format!(
                "{three}p2 led b1 of 1 isr 1\np3 led b1 of 1,2 isr 1"
            )),
            [2, 3]
        );

        assert_eq!(
            lost("p0 led b1 of 1,2,3 isr 1,2,3\np1 led b1 of 1 isr 1"),
            [1]
        );
        assert_eq!(
            lost("p0 led b1 of 1,2,3 isr 1,2,3\np1..p3 led b1 of 1,2 isr 1,2"),
            [0; 0],
            "p0 has one more than usual"
        );

        assert_eq!(lost("p0 led b1 of 1 isr 1\np1 led b2 of 2 isr 2"), [0; 0]);
    }

    #[test]
    fn partition_with_only_some_of_its_earlier_replicas_has_lost_the_others() {
        let (snapshot, _) = parse("broker b1\nbroker b2\nbroker b3\np0 led b2 of 2,3 isr 2,3\n");
        let id = snapshot.metadata.partitions.keys().next().unwrap();
        let lost = |before: &[i32]| {
            let before: Vec<BrokerId> = before.iter().copied().map(BrokerId).collect();
            lost_replicas_by_broker(&snapshot.metadata, [(id, before.as_slice())])
                .into_keys()
                .next()
        };
        assert_eq!(lost(&[1, 2, 3]), Some(BrokerId(1)));
        assert_eq!(lost(&[3, 2]), None);
        assert_eq!(lost(&[1, 2, 4]), None, "somebody has moved it");
    }
}
