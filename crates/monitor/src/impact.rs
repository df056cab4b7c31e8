//! Finds the partitions that do not serve clients now, since when, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Monitor;
use tanist_model::answer::impact::{Availability, BrokerTrouble, Impact, PartitionsAtRisk};
use tanist_model::answer::status::{BrokerView, StatusView};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::{Timestamp, millis};
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::kafka::lost_records::brokers_with_lost_records;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_observe::partition_health::{Blame, FreshFailures, UnhealthyPartition};
use tanist_observe::readings::Readings;
use tanist_observe::tight_throttles::throttle_in_outage;

/// For this long after clients last noticed a failure, the status says that the cluster has only
/// just recovered. A broker that is merely slow fails and recovers several times a minute.
const CALM_AFTER: Duration = Duration::from_secs(30);

/// Kafka notices within this time that a broker or a follower has failed. Clients notice it at
/// once.
const KAFKA_NOTICES_WITHIN: Duration = Duration::from_secs(60);

/// When partitions stopped accepting writes, according to Kafka's metadata and to the log end
/// offsets of the followers.
#[derive(Debug, Default)]
pub(super) struct StoppedPartitions {
    /// Since when each partition has not accepted writes. `None` if it had stopped before this node
    /// read anything.
    since: BTreeMap<PartitionId, Option<Timestamp>>,
    checked: Option<Arc<ClusterMetadata>>,
    /// The partitions whose `acks=all` writes waited for a follower at the last check, although
    /// Kafka's metadata showed no problem.
    waiting: BTreeSet<PartitionId>,
    /// The last time at which this node saw a failure that affects clients.
    noticed_at: Option<Timestamp>,
}

impl StoppedPartitions {
    pub(super) fn note(&mut self, readings: &Readings, now: Timestamp) {
        let Some(metadata) = readings.metadata.as_ref().map(|current| &current.metadata) else {
            return;
        };
        if !self.since.is_empty() {
            self.noticed_at = Some(now);
        }

        let waiting: BTreeMap<PartitionId, Timestamp> = readings
            .partitions_that_wait()
            .map(|waiting| (waiting.id, waiting.since))
            .collect();
        let is_same = self
            .checked
            .as_ref()
            .is_some_and(|checked| Arc::ptr_eq(checked, metadata));
        if is_same && waiting.keys().eq(&self.waiting) {
            return;
        }

        self.waiting = waiting.keys().copied().collect();
        let began = self.checked.is_some().then_some(now);
        let failures = FreshFailures::of([], readings);
        let stopped = metadata
            .partitions_with_topics()
            .filter(|row| !failures.outlook(metadata, *row).now.accepts_writes());
        let stopped = stopped.map(|(id, ..)| *id);
        let since = |id: PartitionId| {
            let began = waiting.get(&id).copied().or(began);
            (id, self.since.get(&id).copied().unwrap_or(began))
        };

        self.since = stopped.map(since).collect();
        self.checked = Some(Arc::clone(metadata));
    }
}

impl Monitor {
    /// Adds two things to the controller's status: the failures that affect clients now, and the
    /// partitions that one more failure would stop. `trio_leaders_impacts` replaces this node's own
    /// list of failures, because only the trio leader knows whether followers still fetch.
    pub fn complete_status(
        &mut self,
        status: &mut StatusView,
        trio_leaders_impacts: Option<Vec<Impact>>,
        now: Timestamp,
    ) {
        status.impacts = trio_leaders_impacts.unwrap_or_else(|| self.impacts(status, now));
        status.at_risk = self.partitions_at_risk(status);
        if status.impacts.is_empty() {
            status.works_again_for = self
                .stopped
                .noticed_at
                .map(|at| now.since(at))
                .filter(|calm| *calm < CALM_AFTER);
        } else {
            self.stopped.noticed_at = Some(now);
        }
    }

    fn partitions_at_risk(&self, status: &StatusView) -> PartitionsAtRisk {
        let mut at_risk = PartitionsAtRisk::default();
        let Some(metadata) = self.readings.metadata() else {
            return at_risk;
        };

        let failures = FreshFailures::of(&status.brokers, &self.readings);
        for row in metadata.partitions_with_topics() {
            match (failures.outlook(metadata, row).now, row.1.replicas.len()) {
                (Availability::AtMinIsr, 1) => at_risk.one_replica += 1,
                (Availability::AtMinIsr, _) => at_risk.no_replica_to_spare += 1,
                _ => {}
            }
        }

        at_risk
    }

    /// Returns the failures that affect clients now, the worst first. `status` says which brokers
    /// do not respond, and since when.
    pub fn impacts(&self, status: &StatusView, now: Timestamp) -> Vec<Impact> {
        let Some(metadata) = self.readings.metadata() else {
            return Vec::new();
        };

        let failures = FreshFailures::of(&status.brokers, &self.readings);
        let failed_at =
            |broker: &BrokerView| Some((broker.id, now.minus(trouble_time(broker, status)?)));
        let failed_since: BTreeMap<BrokerId, Timestamp> =
            status.brokers.iter().filter_map(failed_at).collect();
        let hung = status
            .incidents
            .iter()
            .filter(|incident| incident.kind.hangs());

        let hung: BTreeSet<BrokerId> = hung.map(|incident| incident.broker).collect();
        let fenced_but_running: BTreeSet<BrokerId> = status
            .brokers
            .iter()
            .filter(|broker| broker.is_fenced_but_running())
            .map(|broker| broker.id)
            .collect();
        let stalled_disks: BTreeSet<BrokerId> = status
            .brokers
            .iter()
            .filter(|broker| broker.trouble == Some(BrokerTrouble::DiskHangs))
            .map(|broker| broker.id)
            .collect();
        let with_lost_records = brokers_with_lost_records(&self.readings.lost_records);

        let mut impacts: BTreeMap<(Availability, Blame), Impact> = BTreeMap::new();
        let unhealthy = failures.unhealthy_partitions(metadata);
        let throttle_of = |effect: Availability, blame: &Blame| {
            let alike = unhealthy
                .iter()
                .filter(|other| other.availability == effect && other.blame == *blame);
            throttle_in_outage(&failures.throttles, metadata, alike)
        };
        for UnhealthyPartition {
            id,
            availability,
            blame,
            ..
        } in unhealthy.iter().cloned()
        {
            if availability.accepts_writes() {
                continue;
            }

            let since = self.stopped_since(&id, &blame.down, &failed_since);
            let since_wall_ms = since.map(|since| wall_ms_of(since, now, status.now_wall_ms));
            let impact =
                impacts
                    .entry((availability, blame))
                    .or_insert_with_key(|(effect, blame)| Impact {
                        effect: *effect,
                        down: blame.down.clone(),
                        hung: &blame.down & &hung,
                        fenced_but_running: &blame.down & &fenced_but_running,
                        stalled_disks: &blame.down & &stalled_disks,
                        with_lost_records: &blame.down & &with_lost_records,
                        trouble: shared_trouble(&blame.down, &failures),
                        followers: blame.followers.clone(),
                        leaders: BTreeSet::new(),
                        throttle: throttle_of(*effect, blame),
                        topics: BTreeMap::new(),
                        since_wall_ms,
                    });

            // Keep the earliest time. `None` means before this node started, and `min` sorts it
            // first.
            impact.since_wall_ms = impact.since_wall_ms.min(since_wall_ms);
            // Name the leader too, unless a follower is known to be at fault because it has stopped
            // fetching from several leaders.
            if impact.followers.is_disjoint(&failures.culprits.followers) {
                impact.leaders.extend(
                    metadata
                        .partitions
                        .get(&id)
                        .and_then(|partition| partition.leader),
                );
            }

            let name = metadata
                .topics
                .get(&id.topic)
                .map_or_else(|| id.topic.to_string(), |topic| topic.name.clone());
            *impact.topics.entry(name).or_default() += 1;
        }

        // Use the start of the outage from the audit log, unless this node saw these partitions
        // stop clearly later.
        for ((_, blame), impact) in &mut impacts {
            let mut blamed = &blame.down | &blame.followers;
            blamed.extend(blame.leader);
            if let Some(began_ms) = self.write_outages.began_wall_ms(&blamed)
                && impact
                    .since_wall_ms
                    .is_none_or(|own_ms| own_ms < began_ms + millis(LOG_END_OFFSET_INTERVAL))
            {
                impact.since_wall_ms = Some(began_ms);
            }
        }

        impacts.into_values().collect()
    }

    /// Returns when clients noticed that a partition had stopped. `None` if this was before the
    /// node started.
    fn stopped_since(
        &self,
        id: &PartitionId,
        down: &BTreeSet<BrokerId>,
        failed_since: &BTreeMap<BrokerId, Timestamp>,
    ) -> Option<Timestamp> {
        // The latest broker failure has stopped the partition. The earlier failures left it enough
        // replicas.
        let failed = down
            .iter()
            .filter_map(|broker| failed_since.get(broker))
            .max()
            .copied();
        match self.stopped.since.get(id) {
            None => failed,
            Some(None) => None,
            Some(Some(noticed)) => {
                let is_the_reason = |failed: &Timestamp| {
                    *failed <= *noticed && noticed.since(*failed) < KAFKA_NOTICES_WITHIN
                };
                Some(failed.filter(is_the_reason).unwrap_or(*noticed))
            }
        }
    }
}

/// Returns for how long a broker has not served clients. A disk that hangs stops writes before the
/// broker stops responding.
fn trouble_time(broker: &BrokerView, status: &StatusView) -> Option<Duration> {
    let incident = status
        .incidents
        .iter()
        .find(|incident| incident.broker == broker.id);
    let open_for = incident.map(|incident| incident.open_for);
    match broker.trouble? {
        BrokerTrouble::Down | BrokerTrouble::CutOff => Some(broker.unreachable_for()),
        BrokerTrouble::Unresponsive => open_for.max(Some(broker.unreachable_for())),
        BrokerTrouble::DiskHangs => open_for,
    }
}

/// Returns the kind of trouble that all of `brokers` have, or `Down` if they have different kinds.
fn shared_trouble(brokers: &BTreeSet<BrokerId>, failures: &FreshFailures) -> BrokerTrouble {
    let troubles = brokers
        .iter()
        .map(|broker| failures.troubles.get(broker).copied().unwrap_or_default());
    troubles
        .reduce(|shared, next| {
            if shared == next {
                shared
            } else {
                BrokerTrouble::Down
            }
        })
        .unwrap_or_default()
}

fn wall_ms_of(at: Timestamp, now: Timestamp, now_wall_ms: u64) -> u64 {
    let ago = u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
    now_wall_ms.saturating_sub(ago)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::note_metadata;
    use tanist_text::render::impact_text;

    const BROKERS: &str = "broker b1\nbroker b2\nbroker b3\n";
    /// 02:46:40 UTC.
    const START_WALL_MS: u64 = 1_795_315_600_000;

    fn at(seconds: u64) -> Timestamp {
        Timestamp(1_000_000 * seconds)
    }

    /// Passes the versions of the metadata to a monitor, 10 s apart, and returns the impacts 5 s
    /// after the last one. `silent` lists brokers with the seconds for which they have not
    /// responded.
    fn impacts(metadata_views: &[&str], silent: &[(i32, u64)]) -> Vec<String> {
        let mut monitor = Monitor::default();
        let mut now = at(0);
        for text in metadata_views {
            note_metadata(&mut monitor, now, &format!("{BROKERS}{text}"));
            now = now.plus(Duration::from_secs(10));
        }

        let now = now.minus(Duration::from_secs(5));
        let brokers = silent
            .iter()
            .map(|(id, seconds)| BrokerView::silent(BrokerId(*id), Duration::from_secs(*seconds)));
        let status = StatusView {
            brokers: brokers.collect(),
            now_wall_ms: START_WALL_MS + now.0 / 1000,
            ..StatusView::empty()
        };

        monitor
            .impacts(&status, now)
            .iter()
            .map(|impact| impact_text(impact, status.now_wall_ms).plain())
            .collect()
    }

    #[test]
    fn impact_begins_when_the_broker_failed() {
        let healthy = "p0..p3 led b1 of 1,2 isr 1,2 min 2";
        assert!(impacts(&[healthy], &[]).is_empty());
        let refused = "4 partitions of t1 refuse writes with acks=all since 02:46:42 UTC, \
            because b2 is down. Start b2.";

        // The metadata still looks healthy, because Kafka needs some seconds to notice a silent
        // broker.
        assert_eq!(impacts(&[healthy], &[(2, 3)]), [refused]);
        assert_eq!(
            impacts(
                &[
                    healthy,
                    "broker b2 fenced\np0..p3 led b1 of 1,2 isr 1 min 2"
                ],
                &[(2, 13)]
            ),
            [refused]
        );
    }

    #[test]
    fn status_counts_what_the_next_failure_stops_and_calms_down_slowly() {
        let mut monitor = Monitor::default();
        let mut status_after = |seconds, partitions: &str| {
            note_metadata(
                &mut monitor,
                at(seconds),
                &format!("{BROKERS}{partitions}\np9 led b1 of 1 isr 1"),
            );
            let mut status = StatusView::empty();
            if seconds > 0 {
                monitor.complete_status(&mut status, None, at(seconds + 1));
            }

            (
                status.at_risk,
                status.works_again_for.map(|calm| calm.as_secs()),
            )
        };

        let at_risk = |no_replica_to_spare| PartitionsAtRisk {
            no_replica_to_spare,
            one_replica: 1,
        };

        // No one asks during the outage.
        status_after(0, "p0..p2 led b1 of 1,2,3 isr 1 min 2");
        assert_eq!(
            status_after(10, "p0..p2 led b1 of 1,2,3 isr 1,2 min 2"),
            (at_risk(3), Some(1))
        );
        assert_eq!(
            status_after(40, "p0..p2 led b1 of 1,2,3 isr 1,2,3 min 2"),
            (at_risk(0), None)
        );
    }

    #[test]
    fn last_failure_has_stopped_the_writes() {
        let one_down = "broker b3 fenced\np0 led b1 of 1,2,3 isr 1,2 min 2";
        let two_down = "broker b2 fenced\nbroker b3 fenced\np0 led b1 of 1,2,3 isr 1 min 2";
        let expected = "1 partition of t1 refuses writes with acks=all since 02:46:45 UTC, \
            because b2 and b3 are down. Start b2 and b3.";
        assert_eq!(
            impacts(&[one_down, two_down], &[(3, 3600), (2, 10)]),
            [expected]
        );
    }

    #[test]
    fn partition_without_leader_needs_its_last_replica() {
        let last_replica = "broker b2 fenced\nbroker b3 fenced\np0 led none of 2,3 isr 3";
        let expected = "1 partition of t1 has no leader, so clients can neither write nor read, \
            because b3 is down. Start b3 with its disks if you can. Otherwise, recover first \
            (`tanist recover --broker b3`), and replace brokers or disks only afterwards.";
        assert_eq!(impacts(&[last_replica], &[]), [expected]);
    }

    #[test]
    fn followers_that_run_but_are_not_in_sync_are_named() {
        let expected = "1 partition of t1 refuses writes with acks=all since 02:46:50 UTC, \
            because b2 and b3 have not caught up with b1. If this lasts, check their disks and the \
            network between them.";
        let metadata_views = [
            "p0 led b1 of 1,2,3 isr 1,2,3 min 2",
            "p0 led b1 of 1,2,3 isr 1 min 2",
        ];
        assert_eq!(impacts(&metadata_views, &[]), [expected]);
    }
}
