//! Lowers the rate at which new replicas catch up while other replicas fall out of sync, and stops
//! the reassignment if that does not help. Also finds the throttles that somebody else has set, before
//! a change replaces them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::setting_changes;
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::plan::{ChangePlan, ChangeStep, SettingChange, SettingOwner};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_observe::readings::Readings;

/// How long other replicas must be out of sync before the throttle rate of a reassignment is
/// halved. Kafka needs 30 s to notice that a replica lags. The same time must pass before the rate
/// is halved again.
const SLOWER_AFTER: Duration = Duration::from_secs(30);

/// How long a reassignment must disturb no other replicas before its lowered throttle rate is
/// doubled, or before it begins again after a stop.
const FASTER_AFTER: Duration = Duration::from_mins(5);

/// The rate is never lowered below the planned rate divided by this number. If so slow a
/// reassignment still disturbs other replicas, it stops.
const LOWEST_SHARE: u64 = 8;

/// How long the readings may still show a throttle after a change has removed it. Settings are read
/// every 30 s, and later if a broker is busy. In that time, the throttle must not be mistaken for
/// one that somebody else has set.
pub(super) const READ_WITHIN: Duration = Duration::from_mins(2);

/// Whether other replicas have fallen behind since a reassignment began.
#[derive(Debug, Clone)]
pub struct ThrottleWatch {
    /// The smallest number of partitions with replicas out of sync since the watch began. The
    /// reassignment is not blamed for that many.
    fewest_behind: usize,
    is_worse: bool,
    /// When `is_worse` last changed, or when the throttle rate was last adjusted.
    since: Timestamp,
    is_stopped: bool,
}

impl ThrottleWatch {
    /// Begins to watch. A reassignment that has just begun cannot have disturbed other replicas
    /// yet. Replicas on `unstable` brokers do not count.
    pub fn new(
        now: Timestamp,
        plan: &ChangePlan,
        metadata: &ClusterMetadata,
        unstable: &BTreeSet<BrokerId>,
    ) -> Self {
        Self {
            fewest_behind: partitions_behind(plan, metadata, unstable),
            is_worse: false,
            since: now,
            is_stopped: false,
        }
    }

    /// Returns the rate at which new replicas should catch up now, or `None` if the reassignment
    /// should stop. `current` is the present rate.
    pub fn next_rate(
        &mut self,
        now: Timestamp,
        plan: &ChangePlan,
        metadata: &ClusterMetadata,
        unstable: &BTreeSet<BrokerId>,
        current: u64,
    ) -> Option<u64> {
        let planned = plan.preview.throttle_bytes_per_s.unwrap_or(current);
        let behind = partitions_behind(plan, metadata, unstable);
        self.fewest_behind = self.fewest_behind.min(behind);
        let is_worse = behind > self.fewest_behind;
        if is_worse != self.is_worse {
            self.is_worse = is_worse;
            self.since = now;
        }

        let mut rate = current;
        let wait = if is_worse { SLOWER_AFTER } else { FASTER_AFTER };
        if now.since(self.since) >= wait {
            self.since = now;
            let lowest = planned / LOWEST_SHARE;
            if is_worse && current > lowest {
                rate = (current / 2).max(lowest);
            } else if is_worse {
                self.is_stopped = true;
            } else if self.is_stopped {
                self.is_stopped = false;
            } else {
                rate = current.saturating_mul(2).min(planned);
            }
        }

        (!self.is_stopped).then_some(rate)
    }

    /// Returns whether the next batch should wait, because other replicas are behind.
    pub fn is_worse(&self) -> bool {
        self.is_worse
    }
}

/// Counts the partitions with a replica out of sync although its broker runs. Replicas that the
/// plan adds or removes do not count.
fn partitions_behind(
    plan: &ChangePlan,
    metadata: &ClusterMetadata,
    unstable: &BTreeSet<BrokerId>,
) -> usize {
    let mut behind: BTreeMap<PartitionId, Vec<BrokerId>> = BTreeMap::new();
    for (id, partition) in &metadata.partitions {
        if partition.isr.len() >= partition.replicas.len() || partition.leader.is_none() {
            continue;
        }

        let missing = partition
            .replicas
            .iter()
            .copied()
            .filter(|broker| !partition.isr.contains(broker))
            .filter(|broker| !unstable.contains(broker) && metadata.is_active(*broker))
            .collect();
        behind.insert(*id, missing);
    }
    if behind.is_empty() {
        return 0;
    }

    for change in plan.replica_changes() {
        if let Some(brokers) = behind.get_mut(&change.partition) {
            brokers.retain(|broker| change.from.contains(broker) && change.to.contains(broker));
        }
    }

    behind
        .values()
        .filter(|brokers| !brokers.is_empty())
        .count()
}

/// Returns the throttle settings that somebody else has set and that the plan would overwrite. Each
/// comes as the setting change that restores it.
pub fn foreign_throttles<'a>(
    plan: &ChangePlan,
    readings: &Readings,
    changes: impl Iterator<Item = &'a Change>,
    now: LogTime,
) -> Vec<SettingChange> {
    let cleanups: Vec<ChangeStep> = changes
        .filter(|change| may_still_show(change, now))
        .filter_map(Change::cleanup)
        .collect();
    let removed: BTreeMap<(SettingOwner, &str), &Option<String>> = setting_changes(&cleanups)
        .map(|setting| ((setting.owner, setting.name.as_str()), &setting.to))
        .collect();

    let mut foreign = Vec::new();
    for setting in setting_changes(&plan.finally) {
        let current = match removed.get(&(setting.owner, setting.name.as_str())) {
            Some(restored) => (*restored).clone(),
            None => read_setting(readings, setting).filter(|value| !value.is_empty()),
        };
        if current.is_some() {
            foreign.push(SettingChange {
                from: None,
                to: current,
                ..setting.clone()
            });
        }
    }

    foreign
}

/// Returns whether the readings may still show the throttle that a change has set.
fn may_still_show(change: &Change, now: LogTime) -> bool {
    !change.rates_left_on.is_empty()
        || change
            .unthrottled_at
            .is_some_and(|at| now.since(at) < READ_WITHIN)
}

fn read_setting(readings: &Readings, setting: &SettingChange) -> Option<String> {
    let values = match setting.owner {
        SettingOwner::Topic(topic) => readings.topic_settings.get(&topic)?,
        SettingOwner::Broker(broker) => &readings.broker_settings.get(&broker)?.own,
        SettingOwner::AllBrokers => return None,
    };
    values.get(&setting.name).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{parse, partition};
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::{ChangePreview, ReplicaChange};
    use tanist_model::change::request::{BalanceGoal, ChangeRequest};

    const CLUSTER: &str = "broker b1\nbroker b2\nbroker b3 fenced\np0 led b1 of 1,2 isr 1\n";

    fn metadata(partitions: &str) -> ClusterMetadata {
        (*parse(&format!("{CLUSTER}{partitions}")).0.metadata).clone()
    }

    fn plan() -> ChangePlan {
        let moved = ReplicaChange {
            partition: partition(0),
            from: vec![BrokerId(1)],
            to: vec![BrokerId(2)],
        };
        ChangePlan {
            request: ChangeRequest::Balance {
                what: BalanceGoal::Replicas,
                bytes_max: None,
            },
            risk: Risk::Costly,
            steps: vec![ChangeStep::Reassign {
                partitions: vec![moved],
            }],
            finally: None,
            preview: ChangePreview {
                throttle_bytes_per_s: Some(800),
                ..ChangePreview::default()
            },
            warnings: Vec::new(),
        }
    }

    /// Returns the changes of the limit with their times in seconds, and 0 if the reassignment
    /// stops. Each state of the cluster lasts 400 s.
    fn rates(states: &[&str]) -> Vec<(u64, u64)> {
        let plan = plan();
        let at = |second: u64| Timestamp(0).plus(Duration::from_secs(second));
        let mut watch = ThrottleWatch::new(at(0), &plan, &metadata(states[0]), &BTreeSet::new());
        let mut current = 800;
        let mut changes = vec![(0, 800)];
        for (begin, state) in (0..).step_by(400).zip(states) {
            let metadata = metadata(state);
            for second in begin..begin + 400 {
                let rate = watch.next_rate(at(second), &plan, &metadata, &BTreeSet::new(), current);
                current = rate.unwrap_or(current);
                if changes
                    .last()
                    .is_some_and(|(_, last)| *last != rate.unwrap_or(0))
                {
                    changes.push((second, rate.unwrap_or(0)));
                }
            }
        }

        changes.split_off(1)
    }

    #[test]
    fn reassignments_slow_down_and_stop_while_other_replicas_lag() {
        let well = "p1 led b1 of 1,2 isr 1,2\n";
        let behind = "p1 led b1 of 1,2 isr 1\n";
        assert_eq!(
            rates(&[well, behind]),
            [(430, 400), (460, 200), (490, 100), (520, 0)]
        );
        assert_eq!(
            rates(&[well, behind, well, well])[4..],
            [(1100, 100), (1400, 200)]
        );
    }

    #[test]
    fn replicas_that_were_behind_before_do_not_count() {
        let one = "p1 led b1 of 1,2 isr 1\np2 led b1 of 1,2 isr 1,2\n";
        let two = "p1 led b1 of 1,2 isr 1\np2 led b1 of 1,2 isr 1\n";
        assert_eq!(rates(&[one, one]), []);
        assert_eq!(rates(&[one, two])[0], (430, 400));
    }

    #[test]
    fn replicas_that_stay_count_even_if_their_partition_moves() {
        let moved = ReplicaChange {
            partition: partition(0),
            from: vec![BrokerId(1), BrokerId(2)],
            to: vec![BrokerId(2)],
        };
        let plan = |change| ChangePlan {
            steps: vec![ChangeStep::Reassign {
                partitions: vec![change],
            }],
            ..plan()
        };

        let behind = |moved| partitions_behind(&plan(moved), &metadata(""), &BTreeSet::new());
        assert_eq!(behind(moved.clone()), 1);
        assert_eq!(
            behind(ReplicaChange {
                to: vec![BrokerId(1)],
                ..moved
            }),
            0
        );
    }

    #[test]
    fn replicas_on_fenced_brokers_do_not_count() {
        assert_eq!(
            rates(&["p1 led b1 of 1,3 isr 1,3\n", "p1 led b1 of 1,3 isr 1\n"]),
            []
        );
    }
}
