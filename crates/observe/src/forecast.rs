//! Forecasts what stops if brokers fail.
//!
//! Kafka fences a failed broker, removes it from every ISR and elects a leader from what is left.
//! The forecast applies these rules to the metadata, and it ignores the automatic unclean elections
//! that a topic may allow.

use std::collections::{BTreeMap, BTreeSet};

use super::partition_health::{FreshFailures, Outlook, availability_with};
use tanist_model::answer::impact::{Availability, BrokerTrouble, TopicCounts};
use tanist_model::answer::response::NotFound;
use tanist_model::answer::risk::FailureForecast;
use tanist_model::basics::exact::count;
use tanist_model::basics::ids::{BrokerId, PartitionId, Rack};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, PartitionWithTopic};
use tanist_model::operator::query::FailureTarget;

/// What a failure changes. Partitions whose state stays the same are not included.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Forecast {
    /// The partitions that would have no leader until a failed broker returns.
    pub offline: Vec<PartitionId>,
    pub under_min_isr: Vec<PartitionId>,
    pub at_min_isr: Vec<PartitionId>,
    /// The partitions that the failure would help. Their writes have already stopped because of the
    /// failing broker, and would work again without it.
    pub relieved: Vec<PartitionId>,
}

/// What the failure of some brokers means for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consequence {
    Worse(Availability),
    /// The partition's writes have already stopped because of the failing brokers, and would work
    /// again without them.
    Relief,
    /// The failure changes nothing: the partition is in this state already, or will reach it
    /// anyway.
    Same(Availability),
}

impl FreshFailures {
    /// Returns what happens to a partition if some brokers fail. `fails` says which ones. `present`
    /// is the partition's [`Self::outlook`] without that failure. Replication throttles are ignored
    /// here: pass the result to [`Self::under_throttles`] for them.
    pub fn consequence(
        &self,
        metadata: &ClusterMetadata,
        row: PartitionWithTopic<'_>,
        present: Outlook,
        fails: impl Fn(BrokerId) -> bool + Copy,
    ) -> Consequence {
        let (_, partition, _) = row;
        let Some(leader) = partition.leader else {
            return Consequence::Same(Availability::NoLeader);
        };

        let then = self.settled(metadata, row, fails);
        let has_leader = fails(leader) || !self.is_unusable(leader);
        if !present.now.accepts_writes()
            && then.accepts_writes()
            && has_leader
            && !self.writes_wait(row, fails)
        {
            return Consequence::Relief;
        }

        let before = match self.troubles.get(&leader) {
            Some(BrokerTrouble::CutOff) if fails(leader) => Availability::NoLeader,
            // Clients can still read from a leader whose disk hangs, so compare with the state that
            // they see now.
            Some(BrokerTrouble::DiskHangs) if fails(leader) => present.now,
            _ => present.settled,
        };
        if then < before {
            Consequence::Worse(then)
        } else {
            Consequence::Same(then)
        }
    }

    /// Adds the effect of replication throttles to `consequence`, for the case that `leader`
    /// becomes the new leader. A throttle can keep followers from fetching from it, and Kafka then
    /// removes them from the ISR.
    ///
    /// A throttle is ignored while its traffic is not measured. The caller must tell the user that
    /// the effect of such a throttle is unknown.
    pub fn under_throttles(
        &self,
        consequence: Consequence,
        row: PartitionWithTopic<'_>,
        leader: Option<BrokerId>,
        fails: impl Fn(BrokerId) -> bool,
    ) -> Consequence {
        let (id, partition, _) = row;
        if self.throttles.is_empty() || leader.is_none() || leader == partition.leader {
            return consequence;
        }

        let is_held_back = |member: &BrokerId| {
            Some(*member) != leader
                && self.throttles.get(member).is_some_and(|throttle| {
                    !throttle.is_unmeasured && throttle.holds_back(*member, id, partition)
                })
        };
        let (held_back, fetching): (Vec<BrokerId>, Vec<BrokerId>) = partition
            .isr
            .iter()
            .copied()
            .filter(|member| !fails(*member) && !self.is_down(*member))
            .partition(is_held_back);
        if held_back.is_empty() {
            return consequence;
        }

        let then = availability_with(fetching.len(), row);
        match consequence {
            Consequence::Worse(other) | Consequence::Same(other) if then < other => {
                Consequence::Worse(then)
            }
            Consequence::Relief if !then.accepts_writes() => Consequence::Same(then),
            _ => consequence,
        }
    }

    /// Returns the leader that Kafka keeps or elects from the ISR.
    fn leader_without(
        &self,
        partition: &Partition,
        fails: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let leader = partition.leader?;
        if !fails(leader) {
            return Some(leader);
        }

        partition.replicas.iter().copied().find(|broker| {
            partition.isr.contains(broker) && !fails(*broker) && !self.is_down(*broker)
        })
    }

    /// Forecasts what changes if all these brokers fail.
    pub fn forecast(&self, metadata: &ClusterMetadata, failed: &BTreeSet<BrokerId>) -> Forecast {
        let together = failed.iter().map(|broker| (*broker, ())).collect();
        self.forecast_each(metadata, &together)
            .remove(&())
            .unwrap_or_default()
    }

    /// Forecasts the failure of each group of brokers, such as each rack. `groups` contains the
    /// group of each broker.
    ///
    /// For 20,000 partitions on 30 brokers, this takes about 10 ms, because it examines a partition
    /// only for the groups in its ISR, and for those of followers that its leader waits for.
    pub fn forecast_each<G: Ord + Clone>(
        &self,
        metadata: &ClusterMetadata,
        groups: &BTreeMap<BrokerId, G>,
    ) -> BTreeMap<G, Forecast> {
        // Number the groups, because the loop below compares numbers faster than names.
        let names: BTreeSet<&G> = groups.values().collect();
        let numbers: BTreeMap<&G, usize> = names
            .iter()
            .enumerate()
            .map(|(number, name)| (*name, number))
            .collect();
        let group_of: BTreeMap<BrokerId, usize> = groups
            .iter()
            .filter_map(|(broker, group)| Some((*broker, *numbers.get(group)?)))
            .collect();

        let mut forecasts = vec![Forecast::default(); names.len()];
        let mut involved: Vec<usize> = Vec::new();
        for row in metadata.partitions_with_topics() {
            let (id, partition, _) = row;
            let awaited = self.not_fetching.get(id).into_iter().flatten();
            involved.clear();
            involved.extend(
                partition
                    .isr
                    .iter()
                    .chain(awaited)
                    .filter_map(|broker| group_of.get(broker).copied()),
            );
            involved.sort_unstable();
            involved.dedup();

            let present = self.outlook(metadata, row);
            for group in &involved {
                let Some(forecast) = forecasts.get_mut(*group) else {
                    continue;
                };
                let fails = |broker: BrokerId| group_of.get(&broker) == Some(group);
                let consequence = self.consequence(metadata, row, present, fails);
                let leader = self.leader_without(partition, fails);
                forecast.add(*id, self.under_throttles(consequence, row, leader, fails));
            }
        }

        names.into_iter().cloned().zip(forecasts).collect()
    }
}

/// Returns each broker as a group of its own, for [`FreshFailures::forecast_each`].
pub fn single_brokers(metadata: &ClusterMetadata) -> BTreeMap<BrokerId, BrokerId> {
    metadata
        .brokers
        .keys()
        .map(|broker| (*broker, *broker))
        .collect()
}

/// Returns the rack of each broker that has one, for [`FreshFailures::forecast_each`].
pub fn racks(metadata: &ClusterMetadata) -> BTreeMap<BrokerId, Rack> {
    metadata
        .brokers
        .iter()
        .filter_map(|(broker, registration)| Some((*broker, registration.rack.clone()?)))
        .collect()
}

/// Returns the active brokers that lack a rack although others have one. They can fail together
/// with any rack. Returns `None` if there are none, also in a cluster that uses no racks.
pub fn brokers_without_rack(metadata: &ClusterMetadata) -> Option<BTreeSet<BrokerId>> {
    let uses_racks = metadata
        .brokers
        .values()
        .any(|broker| broker.rack.is_some());
    // Look only at active brokers, because Kafka does not always report the rack of a broker that
    // is down.
    let without: BTreeSet<BrokerId> = metadata
        .brokers
        .iter()
        .filter(|(_, broker)| broker.rack.is_none() && broker.state == BrokerState::Active)
        .map(|(id, _)| *id)
        .collect();
    (uses_racks && !without.is_empty()).then_some(without)
}

/// Returns the brokers that `targets` name, directly or by their rack. Fails if a target does not
/// exist.
pub fn brokers_of(
    targets: &BTreeSet<FailureTarget>,
    metadata: &ClusterMetadata,
) -> Result<BTreeSet<BrokerId>, NotFound> {
    let mut members: BTreeMap<FailureTarget, Vec<BrokerId>> = BTreeMap::new();
    for (broker, registration) in &metadata.brokers {
        members.insert(FailureTarget::Broker(*broker), vec![*broker]);
        if let Some(rack) = &registration.rack {
            members
                .entry(FailureTarget::Rack(rack.clone()))
                .or_default()
                .push(*broker);
        }
    }

    if let Some(unknown) = targets.iter().find(|target| !members.contains_key(*target)) {
        return Err(NotFound::FailureTarget {
            target: unknown.clone(),
            known: members.into_keys().collect(),
        });
    }

    Ok(targets
        .iter()
        .filter_map(|target| members.get(target))
        .flatten()
        .copied()
        .collect())
}

/// Counts sorted partitions by the names of their topics.
pub fn topic_counts(metadata: &ClusterMetadata, partitions: &[PartitionId]) -> TopicCounts {
    partitions
        .chunk_by(|one, next| one.topic == next.topic)
        .filter_map(|of_topic| {
            let topic = metadata.topics.get(&of_topic.first()?.topic)?;
            Some((topic.name.clone(), count(of_topic.len())))
        })
        .collect()
}

impl Forecast {
    /// Returns the forecast as counts per topic, for showing to people. `failed` are the brokers
    /// and racks whose failure it assumes.
    pub fn by_topic(
        &self,
        failed: BTreeSet<FailureTarget>,
        metadata: &ClusterMetadata,
    ) -> FailureForecast {
        FailureForecast {
            failed,
            offline: topic_counts(metadata, &self.offline),
            under_min_isr: topic_counts(metadata, &self.under_min_isr),
            at_min_isr: topic_counts(metadata, &self.at_min_isr),
            relieved: topic_counts(metadata, &self.relieved),
        }
    }

    pub fn add(&mut self, partition: PartitionId, consequence: Consequence) {
        match consequence {
            Consequence::Worse(Availability::NoLeader | Availability::LeaderUnreachable) => {
                self.offline.push(partition)
            }
            Consequence::Worse(Availability::RefusesWrites) => self.under_min_isr.push(partition),
            Consequence::Worse(Availability::AtMinIsr) => self.at_min_isr.push(partition),
            Consequence::Relief => self.relieved.push(partition),
            Consequence::Worse(Availability::Full) | Consequence::Same(_) => {}
        }
    }

    /// Returns `true` if clients notice the failure.
    pub fn stops_writes(&self) -> bool {
        !self.offline.is_empty() || !self.under_min_isr.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition_health::ReplicationCulprits;
    use tanist_failover::fixture::parse;

    const RACKS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack b\n";

    /// Compares the partitions that are offline, under and at min ISR after the failure with
    /// `expected`.
    fn check(partitions: &str, failed: &[i32], expected: [&[i32]; 3]) {
        let metadata = parse(&format!("{RACKS}{partitions}")).0.metadata;
        let forecast = FreshFailures::default()
            .forecast(&metadata, &failed.iter().copied().map(BrokerId).collect());
        assert_eq!(
            numbers(&forecast),
            expected.map(<[i32]>::to_vec),
            "{partitions} without {failed:?}"
        );
    }

    fn numbers(forecast: &Forecast) -> [Vec<i32>; 3] {
        [
            &forecast.offline,
            &forecast.under_min_isr,
            &forecast.at_min_isr,
        ]
        .map(|list| list.iter().map(|id| id.number).collect())
    }

    #[test]
    fn failure_leaves_partitions_at_under_or_without_isr() {
        let partitions = "p0 led b1 of 1,2,3 isr 1,2,3 min 2\n\
                          p1 led b1 of 1,2,3 isr 1,2\n\
                          p2 led b1 of 1 isr 1\n";
        check(partitions, &[], [&[], &[], &[]]);
        check(partitions, &[1], [&[2], &[1], &[0]]);
        check(partitions, &[3], [&[], &[], &[0]]);
        check(partitions, &[2, 3], [&[], &[0, 1], &[]]);
        check(partitions, &[1, 2, 3], [&[0, 1, 2], &[], &[]]);
    }

    #[test]
    fn partition_that_is_already_worse_is_not_counted_again() {
        check(
            "p0 led b1 of 1,2,3 isr 1 min 2\np1 led none of 2,3 isr 3\n",
            &[3],
            [&[], &[], &[]],
        );
        check(
            "p0 led b1 of 1,2,3 isr 1 min 2\np1 led none of 2,3 isr 3\n",
            &[1, 3],
            [&[0], &[], &[]],
        );
    }

    #[test]
    fn active_eligible_replica_leads_if_the_isr_is_lost() {
        check(
            "p0 led b1 of 1,2,3 isr 1 elr 2 min 2\n",
            &[1],
            [&[], &[], &[]],
        );
        check(
            "p0 led b1 of 1,2,3 isr 1 elr 2 min 2\n",
            &[1, 2],
            [&[0], &[], &[]],
        );

        check(
            "broker b2 fenced\np0 led b1 of 1,2,3 isr 1 elr 2 min 2\n",
            &[1],
            [&[0], &[], &[]],
        );
    }

    #[test]
    fn groups_are_forecast_as_if_each_failed_alone() {
        let metadata = parse(&format!(
            "{RACKS}p0 led b1 of 1,2,3 isr 1,2,3 min 2\np1 led b2 of 2,3 isr 2,3\n"
        ))
        .0
        .metadata;
        let nothing = FreshFailures::default();
        let by_rack = nothing.forecast_each(&metadata, &racks(&metadata));
        let by_rack: Vec<_> = by_rack
            .iter()
            .map(|(rack, forecast)| (rack.0.as_str(), numbers(forecast)))
            .collect();

        assert_eq!(
            by_rack,
            [
                ("a", [vec![], vec![], vec![0]]),
                ("b", [vec![1], vec![0], vec![]])
            ]
        );
        for (broker, alone) in nothing.forecast_each(&metadata, &single_brokers(&metadata)) {
            assert_eq!(
                alone,
                nothing.forecast(&metadata, &[broker].into()),
                "{broker}"
            );
        }
    }

    /// Forecasts the failure of b1 while b2 is down, and while these followers do not fetch
    /// partition 0.
    fn check_fresh(partition: &str, down: &[i32], not_fetching: &[i32], expected: [usize; 4]) {
        let metadata = parse(&format!("{RACKS}p0 {partition}")).0.metadata;
        let brokers = |ids: &[i32]| {
            ids.iter()
                .copied()
                .map(BrokerId)
                .collect::<BTreeSet<BrokerId>>()
        };
        let id = *metadata.partitions.keys().next().unwrap();
        let stuck = [(id, brokers(not_fetching))].into();
        let troubles = down
            .iter()
            .map(|id| (BrokerId(*id), BrokerTrouble::Down))
            .collect();

        let fresh = FreshFailures {
            troubles,
            not_fetching: stuck,
            ..FreshFailures::default()
        };
        let Forecast {
            offline,
            under_min_isr,
            at_min_isr,
            relieved,
        } = fresh.forecast(&metadata, &brokers(&[1]));

        let counts = [offline, under_min_isr, at_min_isr, relieved].map(|list| list.len());
        assert_eq!(
            counts, expected,
            "{partition}, {down:?} down, {not_fetching:?} do not fetch"
        );
    }

    #[test]
    fn leader_from_which_nobody_fetches_stops_each_partition_that_it_gets() {
        let lines = "p0 led b2 of 2,1,3 isr 1,2,3 min 2\np1 led b1 of 1,2,3 isr 1 elr 2,3 min 2\n";
        let metadata = parse(&format!("{RACKS}{lines}")).0.metadata;
        let culprits = ReplicationCulprits {
            leaders: [BrokerId(1)].into(),
            ..ReplicationCulprits::default()
        };
        let fresh = FreshFailures {
            culprits,
            ..FreshFailures::default()
        };

        let without = |broker| fresh.forecast(&metadata, &[BrokerId(broker)].into());
        assert_eq!(
            numbers(&without(2)),
            [vec![], vec![0], vec![]],
            "b1 is next in the list"
        );
        assert_eq!(
            without(1).relieved.len(),
            1,
            "b2 or b3 can lead p1, and the other one fetches from it"
        );
    }

    #[test]
    fn failures_that_kafka_has_not_noticed_count() {
        let healthy = "led b1 of 1,2,3 isr 1,2,3 min 2";
        check_fresh(healthy, &[], &[], [0, 0, 1, 0]);
        check_fresh(healthy, &[2], &[], [0, 1, 0, 0]);
        check_fresh(healthy, &[2, 3], &[], [1, 0, 0, 0]);
        check_fresh(healthy, &[], &[3], [0, 1, 0, 0]);
        check_fresh(healthy, &[1], &[], [0, 0, 0, 1]);
    }

    #[test]
    fn failure_of_a_follower_that_does_not_fetch_is_a_relief() {
        check_fresh("led b2 of 1,2,3 isr 1,2,3 min 2", &[], &[1], [0, 0, 0, 1]);
        check_fresh("led b2 of 1,2,3 isr 1,2,3 min 2", &[], &[3], [0, 1, 0, 0]);
    }

    #[test]
    fn failure_of_an_awaited_follower_outside_the_isr_is_a_relief() {
        check_fresh("led b2 of 1,2,3 isr 2,3 min 2", &[], &[1], [0, 0, 0, 1]);
    }

    #[test]
    fn failure_of_a_leader_without_followers_is_a_relief() {
        check_fresh(
            "led b1 of 1,2,3 isr 1,2,3 min 2",
            &[],
            &[2, 3],
            [0, 0, 0, 1],
        );
        check_fresh("led b1 of 1,2,3 isr 1,2,3 min 2", &[2], &[3], [0, 0, 0, 0]);
        check_fresh(
            "led b3 of 1,2,3 isr 1,2,3 min 2",
            &[],
            &[1, 2],
            [0, 0, 0, 0],
        );
    }
}
