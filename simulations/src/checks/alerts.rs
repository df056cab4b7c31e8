//! Checks that people learn about outages in time, and that alerts end.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;

use super::{Checks, Scene, Violation};

/// How long partitions may have no leader, or refuse acks=all writes, until somebody must be paged.
const OFFLINE_MAX: Duration = Duration::from_secs(30);
const UNDER_MIN_ISR_MAX: Duration = Duration::from_secs(60);

/// If an alert begins again within this time after its end, it should not have ended.
const REPEATED_WITHIN: Duration = Duration::from_secs(5);

/// A node that is cut off sends alerts by itself, with what it knew last, because a repeated alert
/// is better than a missing one. After this time with a healthy trio, only the trio leader sends.
const ONE_SENDER_AFTER: Duration = Duration::from_secs(5);

/// How long alerts may stay when everything is healthy again.
const ALERT_LEFT_MAX: Duration = Duration::from_mins(5);

/// Alerts of these kinds do not depend on the health of the cluster.
const INDEPENDENT_ALERTS: [&str; 9] = [
    "paused",
    "audit-log",
    "no-replica-to-spare",
    "lost-replicas",
    "permissions",
    "slow-commits",
    "chg-",
    "loss-",
    "failures-",
];

#[derive(Debug, Default)]
pub(super) struct AlertChecks {
    offline_since: BTreeMap<PartitionId, Timestamp>,
    under_min_isr_since: BTreeMap<PartitionId, Timestamp>,
    healthy_since: Option<Timestamp>,
    /// When Tanist last decided to fail each broker over.
    pub(super) failed_over_at: BTreeMap<BrokerId, Timestamp>,
    /// The last repetition of an alert that is no violation, because several nodes could send
    /// alerts at that time, or because the broker had just failed again.
    excused_repetition: Option<(String, Duration)>,
}

impl Checks {
    pub(super) fn check_alerts(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        self.check_pages(scene)?;
        self.check_alert_ends(scene)?;
        if !scene.trio_healthy_for(ONE_SENDER_AFTER) || self.repeats_for_new_fault(scene) {
            self.alerts
                .excused_repetition
                .clone_from(&scene.inbox.repeated);
        }

        if scene.inbox.repeated == self.alerts.excused_repetition {
            return Ok(());
        }

        let repeated = scene.inbox.repeated.as_ref();
        let Some((key, after)) = repeated.filter(|(_, after)| *after < REPEATED_WITHIN) else {
            return Ok(());
        };

        scene.fail(
            "L8",
            None,
            format!("alert {key} began again after {after:?}"),
        )
    }

    /// Returns whether the alert that was sent again could not wait: it tells of a new failover, or
    /// it is a paging alert about a broker's new fault, which can need an approval at once.
    fn repeats_for_new_fault(&self, scene: Scene<'_>) -> bool {
        let Some((key, _)) = &scene.inbox.repeated else {
            return false;
        };

        let Some(alert) = scene.inbox.active().find(|alert| alert.key == *key) else {
            return false;
        };
        let Some((broker, _)) = alert.incident.and_then(|id| self.incident_faults.get(&id)) else {
            return false;
        };

        let is_recent = |at: Timestamp| scene.now.since(at) < REPEATED_WITHIN;
        let failed_over_at = self.alerts.failed_over_at.get(broker);
        let mut faults = scene.fault_history.of_brokers.iter();
        failed_over_at.copied().is_some_and(is_recent)
            || (alert.is_ongoing_page()
                && faults.any(|fault| fault.broker == *broker && is_recent(fault.began_at)))
    }

    /// Checks that somebody is paged while partitions do not work.
    fn check_pages(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let now = scene.now;
        let alerts = &mut self.alerts;
        let maintenance = &self.maintenance;
        let mut offline = BTreeMap::new();
        let mut under_min_isr = BTreeMap::new();
        for id in truth.partitions() {
            let is_planned = || {
                truth
                    .replicas(id)
                    .unwrap_or_default()
                    .iter()
                    .any(|id| maintenance.contains_key(id))
            };
            if truth.leader(id).is_none() && !is_planned() {
                offline.insert(id, alerts.offline_since.get(&id).copied().unwrap_or(now));
            }

            let has_too_few = truth
                .isr(id)
                .zip(truth.min_isr(id))
                .is_some_and(|(isr, min)| isr.len() < min);
            if has_too_few && !is_planned() {
                under_min_isr.insert(
                    id,
                    alerts.under_min_isr_since.get(&id).copied().unwrap_or(now),
                );
            }
        }

        alerts.offline_since = offline;
        alerts.under_min_isr_since = under_min_isr;
        if alerts.offline_since.is_empty() && alerts.under_min_isr_since.is_empty() {
            return Ok(());
        }

        self.count_check("L7");
        // Start the deadline no earlier than the last change in the trio, such as a restart. A node
        // must watch the outage for the whole time before it pages.
        let trio_since = scene.fault_history.trio_changed_at;
        let is_late =
            |since: &Timestamp, most: Duration| now.since((*since).max(trio_since)) > most;
        let alerts = &self.alerts;
        let late = alerts
            .offline_since
            .iter()
            .find(|(_, since)| is_late(since, OFFLINE_MAX));

        let late = late.or_else(|| {
            alerts
                .under_min_isr_since
                .iter()
                .find(|(_, since)| is_late(since, UNDER_MIN_ISR_MAX))
        });
        let can_page = scene.machines.values().any(super::Machine::is_healthy);
        let is_paged = scene.inbox.active().any(|alert| alert.is_ongoing_page());

        if !can_page || is_paged {
            return Ok(());
        }
        let Some((partition, since)) = late else {
            return Ok(());
        };

        let what = format!(
            "{partition} has not worked for {:?}, and no alert has the level page",
            now.since(*since)
        );
        scene.fail("L7", None, what)
    }

    /// Checks that alerts end after everything has recovered.
    fn check_alert_ends(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let is_left = |key: &str| {
            !INDEPENDENT_ALERTS
                .iter()
                .any(|independent| key.starts_with(independent))
        };
        let Some(left) = scene.inbox.active().find(|alert| is_left(&alert.key)) else {
            self.alerts.healthy_since = None;
            return Ok(());
        };

        if !self.is_all_healthy(scene) {
            self.alerts.healthy_since = None;
            return Ok(());
        }

        self.count_check("L8");
        let since = *self.alerts.healthy_since.get_or_insert(scene.now);
        if scene.now.since(since) <= ALERT_LEFT_MAX {
            return Ok(());
        }

        scene.fail(
            "L8",
            None,
            format!(
                "alert {} stays although everything is healthy: {}",
                left.key, left.title
            ),
        )
    }

    /// Returns whether there is no fault, all replicas are in sync and no incident is open.
    fn is_all_healthy(&self, scene: Scene<'_>) -> bool {
        let truth = scene.kafka.truth();
        let mut partitions = truth.partitions();
        scene.fault_history.all_quiet_for(scene.now, Duration::ZERO)
            && scene.trio_healthy_for(Duration::ZERO)
            && scene
                .machines
                .keys()
                .filter_map(|id| scene.state_of(*id))
                .all(|state| state.incidents.is_empty())
            && partitions.all(|id| {
                truth
                    .isr(id)
                    .zip(truth.replicas(id))
                    .is_some_and(|(isr, replicas)| isr.len() == replicas.len())
            })
    }
}
