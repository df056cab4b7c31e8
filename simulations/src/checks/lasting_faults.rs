//! Checks against the true state of the cluster that Tanist does not forget a fault, and does not
//! harm a broker that works.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{AFTEREFFECTS_MAX, Checks, FaultHistory, Scene, Violation, gray_deadlines};
use crate::kafka::fault::{AffectedListeners, FaultKind, Listener};
use tanist_failover::policy::PLAN_VALID_FOR;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Action, Origin, PlanDigest, Step};

/// How long a partition with producers may refuse writes while Tanist neither runs a plan for it
/// nor pages a person. Tanist gives a planned restart 50 s.
const UNATTENDED_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct LastingFaults {
    /// Since when each written partition has refused writes without a plan or a paging alert.
    unattended_since: BTreeMap<PartitionId, Timestamp>,
    /// The sum of all leader epochs, and when it last changed.
    leader_epochs: i64,
    leaders_changed_at: Option<Timestamp>,
}

impl FaultHistory {
    /// Marks the broker's ongoing faults that this finding reports.
    pub(crate) fn note_finding(&mut self, finding: &Finding, now: Timestamp) {
        for fault in &mut self.of_brokers {
            if fault.broker == finding.broker
                && fault.ended_at.is_none()
                && is_named(fault.kind, finding.kind)
            {
                fault.reported_at.get_or_insert(now);
            }
        }
    }
}

fn is_named(fault: FaultKind, finding: FindingKind) -> bool {
    finding.needs_failover()
        && gray_deadlines(fault)
            .iter()
            .any(|deadline| deadline.kinds.contains(&finding))
}

impl Checks {
    /// Checks a step when the actuator receives it. The step must not elect a broker whose reported
    /// fault lasts (S14), or isolate a broker that still fetches (S15).
    pub(super) fn check_step_against_faults(
        &mut self,
        scene: Scene<'_>,
        digest: PlanDigest,
        step: &Step,
    ) -> Result<(), Violation> {
        let Some((_, plan)) = self.plans.get(&digest) else {
            return Ok(());
        };

        let is_approved = self.approvals.contains_key(&digest);
        let returns_leadership = match &plan.origin {
            Origin::Failback { .. } => true,
            Origin::Undo { .. } => true,
            Origin::UnwantedRemoval { .. } => false,
            Origin::Finding { .. } | Origin::Isolation { .. } | Origin::Change { .. } => false,
        };

        if let Action::Isolate { broker } = step.action {
            self.count_check("S15");
            // A broker can recover while the plan is being committed, too late for Tanist to
            // notice.
            let has_just_changed = scene
                .fault_history
                .last_changes
                .get(&Some(broker))
                .is_some_and(|at| scene.now.since(*at) < PLAN_VALID_FOR);
            if scene.kafka.truth().keeps_up(broker) && !is_approved && !has_just_changed {
                return scene.fail(
                    "S15",
                    None,
                    format!("{broker} is isolated although it is in an ISR and fetches"),
                );
            }
        }

        // The first step of a failback may elect a faulty broker: it moves only the canary
        // partition, to find out whether the fault lasts.
        if returns_leadership && step.number == 1 {
            return Ok(());
        }

        let truth = scene.kafka.truth();
        for moved in step
            .action
            .moves()
            .iter()
            .filter(|moved| moved.leader != Some(moved.new_leader))
        {
            self.count_check("S14");
            let elected = moved.new_leader;
            if !cannot_lead(scene, elected) {
                continue;
            }

            for id in moved.partitions.iter().filter(|id| truth.is_written(*id)) {
                let isr = truth.isr(id).unwrap_or_default();
                if let Some(healthy) = isr
                    .iter()
                    .find(|broker| self.is_beyond_doubt(scene, **broker))
                {
                    let what = format!(
                        "elects {elected} for {id} although its reported fault lasts, and \
                         {healthy} is healthy"
                    );
                    return scene.fail("S14", None, what);
                }
            }
        }

        Ok(())
    }

    /// Returns whether a broker is healthy, and Tanist has no reason to think otherwise.
    fn is_beyond_doubt(&self, scene: Scene<'_>, broker: BrokerId) -> bool {
        let states = scene
            .machines
            .keys()
            .filter_map(|node| scene.state_of(*node));
        let mut incidents = states.flat_map(|state| state.incidents.values());

        scene
            .fault_history
            .is_quiet_for(broker, scene.now, AFTEREFFECTS_MAX)
            && !self.maintenance.contains_key(&broker)
            && !incidents.any(|incident| incident.broker == broker)
    }

    /// Checks L10: no partition with producers refuses writes for long without a plan or a paging
    /// alert. Unlike L7, this asks whether writes really work, whatever Kafka's metadata shows.
    pub(super) fn check_refused_writes(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let before = std::mem::take(&mut self.lasting_faults.unattended_since);
        if !self.quorum_healthy_for(scene, Duration::ZERO) {
            return Ok(());
        }

        for id in truth
            .write_outages(scene.now)
            .map(|outage| outage.partition)
        {
            let is_planned_work = truth
                .replicas(id)
                .unwrap_or_default()
                .iter()
                .any(|broker| self.maintenance.contains_key(broker));
            // Producers may write in bursts. A partition that refused writes at the last check
            // still counts during a pause, because the last burst's records still wait.
            let has_writes = truth.is_written(id) || before.contains_key(&id);
            if !has_writes
                || is_planned_work
                || self.has_running_plan(id)
                || is_paged(scene, id)
                || is_hidden(scene, id)
            {
                continue;
            }

            self.count_check("L10");
            let since = before.get(&id).copied().unwrap_or(scene.now);
            self.lasting_faults.unattended_since.insert(id, since);
            if scene.now.since(since) > UNATTENDED_MAX {
                return scene.fail(
                    "L10",
                    None,
                    format!(
                        "{id} has refused writes for {UNATTENDED_MAX:?} without a plan or a paging \
                         alert"
                    ),
                );
            }
        }

        Ok(())
    }

    fn has_running_plan(&self, id: PartitionId) -> bool {
        let mut running = self
            .open_intents
            .keys()
            .filter_map(|digest| self.plans.get(digest));
        running.any(|(_, plan)| plan.partitions_in_undo().any(|planned| planned == id))
    }

    pub(super) fn note_leader_changes(&mut self, scene: Scene<'_>) {
        let truth = scene.kafka.truth();
        let epochs = truth
            .partitions()
            .filter_map(|id| truth.leader_epoch(id))
            .map(|epoch| i64::from(epoch.0))
            .sum();
        if std::mem::replace(&mut self.lasting_faults.leader_epochs, epochs) != epochs {
            self.lasting_faults.leaders_changed_at = Some(scene.now);
        }
    }

    /// Returns whether any partition has changed its leader, or a change was still open, at or
    /// after `since`. Both can cause the signs of a gray failure on a healthy broker.
    pub(crate) fn is_disturbed_since(&self, since: Timestamp) -> bool {
        self.changes
            .values()
            .any(|change| change.ended_at.is_none_or(|at| at >= since))
            || self
                .lasting_faults
                .leaders_changed_at
                .is_some_and(|at| at >= since)
    }
}

/// Returns whether a broker must not be elected, because it still has a fault that Tanist reported
/// before it made the plan. A broker that only fails to fetch from others can lead.
fn cannot_lead(scene: Scene<'_>, broker: BrokerId) -> bool {
    scene
        .fault_history
        .recent(broker, scene.now, Duration::ZERO)
        .any(|fault| {
            fault.kind != FaultKind::FetchFreeze
                && fault
                    .reported_at
                    .is_some_and(|at| scene.now.since(at) > PLAN_VALID_FOR)
        })
}

/// Returns whether a partition's leader is cut off from clients, but not from Tanist. Tanist misses
/// such a fault (`docs/limits.md`).
fn is_hidden(scene: Scene<'_>, id: PartitionId) -> bool {
    let Some(leader) = scene.kafka.truth().leader(id) else {
        return false;
    };
    let mut faults = scene
        .fault_history
        .recent(leader, scene.now, Duration::ZERO);
    faults.any(|fault| {
        matches!(
            fault.kind,
            FaultKind::ClientCut(AffectedListeners::Only(Listener::Clients))
                | FaultKind::ClientFreeze(AffectedListeners::Only(Listener::Clients), _)
        )
    })
}

/// Returns whether an active paging alert covers this partition. That is an alert about partitions,
/// about a broker with a replica of this one, or about all brokers being down.
fn is_paged(scene: Scene<'_>, id: PartitionId) -> bool {
    let truth = scene.kafka.truth();
    let replicas = truth.replicas(id).unwrap_or_default();
    let names: Vec<String> = replicas.iter().map(ToString::to_string).collect();
    // The alert that no broker responds counts only if it is true. While a broker works, it would
    // mislead people.
    let are_all_down = !truth
        .registrations()
        .keys()
        .any(|broker| truth.is_operational(*broker));

    let mut pages = scene.inbox.active().filter(|alert| alert.is_ongoing_page());
    pages.any(|page| {
        let mut words = page.title.split(|c: char| !c.is_alphanumeric());
        page.is_about_partitions
            || (are_all_down && page.title == "no Kafka broker responds")
            || words.any(|word| names.iter().any(|name| name == word))
    })
}
