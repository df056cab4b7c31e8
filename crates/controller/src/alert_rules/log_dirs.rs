//! Alerts about log directories that have failed or are nearly full. Their broker keeps running, so
//! it has no incident.

use std::collections::BTreeMap;

use super::partitions::affected_partitions;
use super::problem::{AlertProblem, REPORTED_AFTER, Situation};
use tanist_model::answer::impact::Availability;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::disk_growth::{NEARLY_FULL_PERCENT, tiered_topics};
use tanist_observe::partition_health::{FreshFailures, UnhealthyPartition};
use tanist_observe::readings::{BrokerLogDirs, Readings};
use tanist_text::render::alerts::log_dirs::{FullDisk, disk_nearly_full, log_dirs_failed};

/// The ticket about a nearly full disk ends only when the used space is below this percentage. It
/// is lower than the limit that raises the ticket, because Kafka deletes whole segments, and the
/// used space would cross a single limit again and again.
const FREED_PERCENT: u8 = NEARLY_FULL_PERCENT - 5;

/// Returns a broker's fullest directory, if it had at least this share of used space.
pub(super) fn full_disk(
    readings: &Readings,
    broker: BrokerId,
    percent_min: u8,
) -> Option<FullDisk<'_>> {
    let dirs = readings.log_dirs.get(&broker)?.dirs();
    let (used_percent, path) = dirs
        .iter()
        .filter_map(|dir| Some((dir.used_percent()?, dir.path.as_str())))
        .max()?;
    (used_percent >= percent_min).then_some(FullDisk { path, used_percent })
}

/// Returns a ticket for each broker with a disk that is nearly full.
pub(super) fn full_disk_problems(situation: Situation<'_>) -> Vec<AlertProblem> {
    let Situation {
        snapshot,
        state,
        readings,
        ..
    } = situation;

    let mut problems = Vec::new();
    for (&broker, load) in snapshot.loads.iter() {
        // Skip a broker that was drained and stopped. Its last disk reading would never change, so
        // its ticket would never end.
        if load.replicas == 0 && !snapshot.metadata.is_active(broker) {
            continue;
        }

        let key = format!("disk-{broker}");
        let is_open = state.alerts.get(&key).is_some_and(|alert| !alert.is_over);
        let percent_min = if is_open {
            FREED_PERCENT
        } else {
            NEARLY_FULL_PERCENT
        };
        if let Some(disk) = full_disk(readings, broker, percent_min) {
            let text = disk_nearly_full(broker, disk, &tiered_topics(readings, broker));
            problems.push(AlertProblem::ticket(key, text, REPORTED_AFTER));
        }
    }
    problems
}

/// The brokers that had a failed log directory when they last responded.
pub(super) struct FailedLogDirs<'a> {
    brokers: BTreeMap<BrokerId, &'a BrokerLogDirs>,
    metadata: &'a ClusterMetadata,
    failures: &'a FreshFailures,
}

impl<'a> FailedLogDirs<'a> {
    pub(super) fn new(
        readings: &'a Readings,
        metadata: &'a ClusterMetadata,
        failures: &'a FreshFailures,
    ) -> Self {
        let brokers = readings
            .log_dirs
            .iter()
            .filter(|(_, dirs)| dirs.failed_dirs() > 0)
            .map(|(broker, dirs)| (*broker, dirs.as_ref()))
            .collect();
        Self {
            brokers,
            metadata,
            failures,
        }
    }

    /// Returns whether failed directories of running brokers are the reason why a partition is
    /// unhealthy. No other alert covers it then.
    pub(super) fn explain(&self, partition: &UnhealthyPartition) -> bool {
        let has_failed =
            |broker: &BrokerId| self.is_offline(&partition.id, *broker) && self.runs(*broker);

        match partition.availability {
            Availability::NoLeader => partition.complete_replicas.iter().any(has_failed),
            Availability::RefusesWrites | Availability::AtMinIsr => {
                !partition.missing.is_empty() && partition.missing.iter().all(has_failed)
            }
            Availability::LeaderUnreachable | Availability::Full => false,
        }
    }

    /// Returns a problem for each broker. It is a paging alert if clients notice it.
    pub(super) fn problems(&self, unhealthy: &[UnhealthyPartition]) -> Vec<AlertProblem> {
        let mut problems = Vec::new();
        for (&broker, dirs) in &self.brokers {
            let offline: PartitionSet = self
                .metadata
                .partitions
                .keys()
                .filter(|id| self.is_offline(id, broker))
                .copied()
                .collect();
            // Stopping a broker repairs nothing, so its alert stays until the replicas have moved.
            if offline.is_empty() && !self.runs(broker) {
                continue;
            }

            let explained: Vec<&UnhealthyPartition> = unhealthy
                .iter()
                .filter(|partition| offline.contains(&partition.id) && self.explain(partition))
                .collect();
            let affected = affected_partitions(&explained);
            let text = log_dirs_failed(broker, dirs.dirs(), &offline, &affected, self.metadata);

            let mut problem =
                AlertProblem::ticket(format!("log-dir-{broker}"), text, REPORTED_AFTER);
            if !affected.offline.is_empty() || !affected.under_min_isr.is_empty() {
                problem.levels.push((AlertLevel::Page, REPORTED_AFTER));
            }
            problems.push(problem);
        }

        problems
    }

    fn runs(&self, broker: BrokerId) -> bool {
        self.metadata.is_active(broker) && !self.failures.is_down(broker)
    }

    /// Returns whether a replica is in a failed directory. Kafka lists only the contents of the
    /// other directories.
    fn is_offline(&self, id: &PartitionId, broker: BrokerId) -> bool {
        let Some(dirs) = self.brokers.get(&broker) else {
            return false;
        };
        let Some(partition) = self.metadata.partitions.get(id) else {
            return false;
        };

        // A replica that was created after the reading is missing from the list too. So do not
        // count a replica that is in sync.
        let works = partition.leader.is_some() && partition.isr.contains(&broker);
        partition.replicas.contains(&broker) && !works && dirs.replica_bytes(id).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{log_dir, log_dirs_reading, metadata_reading, partition};
    use tanist_model::basics::time::Timestamp;
    use tanist_model::failover::observation::{Fact, Observation};

    const LAST_REPLICA: &str = "p0 led none of 1,2 isr 1 min 1";

    /// Returns the level and the text of the alert about b1, whose working directory has only p1.
    fn alert(cluster: &str) -> Option<(AlertLevel, String)> {
        let at = Timestamp(1);
        let mut dirs = vec![log_dir("/good", None), log_dir("/bad", None)];
        dirs[1].offline = true;
        let fact = Fact::LogDirs(log_dirs_reading(1, at, dirs, [(partition(1), 10)].into()));
        let mut readings = Readings::default();
        readings.note(&Observation { at, fact });

        let metadata = metadata_reading(&format!("broker b2\n{cluster}\n"), at).metadata;
        let failures = FreshFailures::default();
        let unhealthy = failures.unhealthy_partitions(&metadata);
        let problem = FailedLogDirs::new(&readings, &metadata, &failures)
            .problems(&unhealthy)
            .pop()?;

        let mut lines = vec![problem.text.title.plain()];
        for line in problem.text.details {
            lines.push(line.plain());
        }
        Some((problem.levels.last()?.0, lines.join("\n")))
    }

    #[test]
    fn failed_directory_is_a_ticket_that_names_it() {
        let (level, text) = alert("broker b1\np0..p1 led b2 of 1,2 isr 2 min 1").unwrap();
        assert_eq!(level, AlertLevel::Ticket);
        for part in [
            "the log directory /bad of b1",
            "1 replica ",
            "restart b1",
            "change drain",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn last_replica_is_a_page_that_names_the_recovery() {
        let (level, text) = alert(&format!("broker b1\n{LAST_REPLICA}")).unwrap();
        assert_eq!(level, AlertLevel::Page);
        assert!(text.contains("recover --broker b1"), "{text}");
        assert!(
            !text.contains("Start b1") && !text.contains("drain"),
            "{text}"
        );
    }

    #[test]
    fn refused_writes_page_only_if_the_directory_is_the_reason() {
        for (name, expected) in [("p0", AlertLevel::Page), ("p1", AlertLevel::Ticket)] {
            let cluster = format!("broker b1\n{name} led b2 of 1,2 isr 2 min 2");
            assert_eq!(alert(&cluster).unwrap().0, expected);
        }
    }

    #[test]
    fn stopped_broker_keeps_a_ticket_until_it_is_drained() {
        let (level, text) = alert(&format!("broker b1 fenced\n{LAST_REPLICA}")).unwrap();
        assert_eq!(level, AlertLevel::Ticket);
        assert!(text.contains("recover first"), "{text}");

        assert_eq!(alert("broker b1 fenced\np0 led b2 of 2 isr 2 min 1"), None);
    }
}
