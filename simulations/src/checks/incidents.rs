//! Checks incidents: faults are detected in time, partitions are moved rarely, and every plan and
//! incident ends.

use std::time::Duration;

use crate::node::ISOLATE_AFTER;
use tanist_failover::policy::PLAN_VALID_FOR;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ReplicaChange;
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};
use tanist_model::failover::ruling::Objection;
use tanist_model::kafka::metadata::BrokerState;

use super::expected_findings::{TrioLocalHealth, can_cause};
use super::{AFTEREFFECTS_MAX, Checks, ExpectedFinding, Scene, Violation};

/// An open plan must have an outcome after this time.
const INTENT_OPEN_MAX: Duration = Duration::from_secs(60);

/// An open plan that is part of a change must have an outcome after this time. The limit is short,
/// because a failover has to wait for the plan.
const CHANGE_INTENT_OPEN_MAX: Duration = Duration::from_secs(3);

/// How long a failover may be held up by another plan's step that got no response. Tanist needs
/// this time to read the step's partitions back once, and for a commit.
const GIVE_WAY_MAX: Duration = Duration::from_millis(1200);

/// Within this time after a restarted broker begins to read the metadata log, Kafka has unfenced it
/// and the Tanist nodes reach it.
const STARTUP_MAX: Duration = Duration::from_secs(3);

/// For each fault of a broker: how often a partition's leadership may be moved away, and how often
/// it may be given back.
const MOVES_MAX: u32 = 2;
const FAILBACKS_MAX: u32 = 1;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MoveCounts {
    away: u32,
    back: u32,
}

fn fault_count(scene: Scene<'_>, broker: BrokerId) -> u32 {
    scene
        .fault_history
        .counts
        .get(&Some(broker))
        .copied()
        .unwrap_or_default()
}

fn is_active(scene: Scene<'_>, broker: BrokerId) -> bool {
    scene
        .kafka
        .truth()
        .registration(broker)
        .is_some_and(|known| known.state == BrokerState::Active)
}

/// Returns whether the broker, Kafka's controllers and the trio have been healthy for
/// `AFTEREFFECTS_MAX`. A fenced broker is not healthy, even without a recent fault: a controlled
/// shutdown can take very long if another broker's disk is slow.
fn is_broker_healthy(scene: Scene<'_>, broker: BrokerId) -> bool {
    is_active(scene, broker)
        && scene
            .fault_history
            .is_quiet_for(broker, scene.now, AFTEREFFECTS_MAX)
        && scene.trio_healthy_for(AFTEREFFECTS_MAX)
}

fn is_false_alarm(scene: Scene<'_>, finding: &Finding) -> bool {
    // After a slow shutdown, a broker starts long after the command that has ended its fault.
    let is_starting = scene
        .kafka
        .truth()
        .reading_metadata_for(finding.broker)
        .is_some_and(|span| span < STARTUP_MAX);

    match finding.kind {
        // This kind makes no claim about the broker.
        FindingKind::Unknown => false,
        FindingKind::BrokerRecovering if is_starting => false,
        // These two findings only say that writes wait because of the broker. That can be true of a
        // broker without a fault.
        FindingKind::WritesStuck if leads_blocked_partition(scene, finding.broker) => false,
        FindingKind::SlowFollower if holds_writes_back(scene, finding.broker) => false,
        _ => is_broker_healthy(scene, finding.broker),
    }
}

/// Returns whether the audit record starts a failover that replaces a leader without a fault.
fn is_needless_election(scene: Scene<'_>, record: &AuditRecord) -> bool {
    let Body::Decided(decision) = &record.body else {
        return false;
    };
    let (Some(finding), Some(plan)) = (&decision.finding, &decision.plan) else {
        return false;
    };

    matches!(decision.verdict, DecidedAction::Act { .. })
        && plan.choices.iter().any(|choice| choice.chosen.is_some())
        && is_false_alarm(scene, finding)
}

impl Checks {
    pub(crate) fn expect_finding(&mut self, broker: BrokerId, expected: ExpectedFinding) {
        self.expected_findings.insert(broker, expected);
    }

    /// Notes the start of a fault for the statistics. `expected` is `None` if the fault cannot be
    /// detected.
    pub(crate) fn on_fault_started(&mut self, broker: BrokerId, expected: Option<ExpectedFinding>) {
        match expected {
            Some(expected) => self.detection.on_fault_started(broker, expected),
            None => self.detection.forget(broker),
        }
    }

    pub(crate) fn on_fault_ended(&mut self, broker: BrokerId, now: Timestamp) {
        self.detection.on_fault_ended(broker, now);
    }

    pub(super) fn forget_fenced_brokers(&mut self, scene: Scene<'_>) {
        self.detection
            .retain_active(|broker| is_active(scene, broker));
    }

    /// Drops all deadlines, because another fault has started or ended.
    pub(crate) fn clear_expected_findings(&mut self) {
        self.expected_findings.clear();
    }

    pub(super) fn on_finding(&mut self, scene: Scene<'_>, record: &AuditRecord) {
        if is_needless_election(scene, record) {
            self.detection.count_needless_election();
        }

        let (Body::IncidentOpened(finding)
        | Body::FailedAgain(finding)
        | Body::IncidentReclassified { to: finding, .. }) = &record.body
        else {
            return;
        };

        if let (Body::IncidentOpened(_), Some(incident)) = (&record.body, record.incident) {
            self.incident_faults.insert(
                incident,
                (finding.broker, fault_count(scene, finding.broker)),
            );
        }

        self.detection
            .on_finding(finding.broker, finding.kind, scene.now);
        if is_false_alarm(scene, finding) {
            self.detection.count_false_alarm();
        }
        let Some(expected) = self.expected_findings.get_mut(&finding.broker) else {
            return;
        };

        // The deadlines are in order. A finding that meets a later deadline also meets the earlier
        // ones.
        let found = expected
            .deadlines
            .iter()
            .rposition(|deadline| deadline.kinds.contains(&finding.kind));
        let left = found.and_then(|place| expected.deadlines.get(place.saturating_add(1)..));
        expected.deadlines = left.unwrap_or(expected.deadlines);
        if expected.deadlines.is_empty() {
            self.expected_findings.remove(&finding.broker);
        }
        if left.is_some() {
            self.count_check("L2");
        }
    }

    /// Checks S12: if Tanist is certain of a broker's gray failure, that broker must have a fault
    /// that can cause this kind of failure.
    pub(super) fn check_gray_finding(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
    ) -> Result<(), Violation> {
        let (Body::IncidentOpened(finding)
        | Body::FailedAgain(finding)
        | Body::IncidentReclassified { to: finding, .. }) = &record.body
        else {
            return Ok(());
        };

        let votes = finding.votes.values().filter_map(|vote| vote.gray_failure);
        if votes
            .filter(|seen| seen.kind == finding.kind && seen.is_certain)
            .count()
            < 2
        {
            return Ok(());
        }

        self.count_check("S12");
        let Finding { kind, broker, .. } = *finding;
        if scene
            .fault_history
            .recent(broker, scene.now, AFTEREFFECTS_MAX)
            .any(|fault| can_cause(fault.kind, kind))
        {
            return Ok(());
        }

        scene.fail(
            "S12",
            Some(record.written_by),
            format!("{broker} is reported as {kind}, but has no such fault"),
        )
    }

    pub(super) fn check_isolation(
        &mut self,
        scene: Scene<'_>,
        broker: BrokerId,
    ) -> Result<(), Violation> {
        self.count_check("S13");
        // Tanist counts the silence from the broker's last response, which can be one ping older
        // than the fault. So allow half a second.
        let began_before = scene
            .now
            .minus(ISOLATE_AFTER)
            .plus(Duration::from_millis(500));

        // Any fault counts at either time: the broker can hang through several faults in a row, and
        // can recover while the plan is being committed.
        let is_faulty_at = |at| {
            scene
                .fault_history
                .recent(broker, at, PLAN_VALID_FOR)
                .next()
                .is_some()
        };
        if !is_faulty_at(began_before) || !is_faulty_at(scene.now) {
            return scene.fail(
                "S13",
                None,
                format!("{broker} is isolated after less than {ISOLATE_AFTER:?}"),
            );
        }

        let faults = fault_count(scene, broker);
        if self.isolated_at_fault.insert(broker, faults) == Some(faults) {
            return scene.fail(
                "S13",
                None,
                format!("{broker} is isolated twice for one fault"),
            );
        }

        Ok(())
    }

    pub(super) fn check_expected_findings(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        if self.expected_findings.is_empty() && self.detection.is_empty() {
            return Ok(());
        }

        let local_health = scene.local_health();
        self.detection.update_local_health(local_health);
        self.update_expected_findings(scene, local_health);
        let late = self
            .expected_findings
            .iter()
            .find_map(|(broker, expected)| {
                let deadline = expected.deadlines.first()?;
                let within = expected.deadline(deadline);
                (expected.started_at.plus(within) < scene.now).then_some((broker, deadline, within))
            });

        let Some((broker, deadline, within)) = late else {
            return Ok(());
        };

        let names = || {
            deadline
                .kinds
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(" or ")
        };
        scene.fail(
            "L2",
            None,
            format!(
                "{broker} was not reported as {} within {:?}",
                names(),
                within
            ),
        )
    }

    /// Updates the local health scores, and drops findings that have no deadline any more.
    fn update_expected_findings(&mut self, scene: Scene<'_>, local_health: TrioLocalHealth) {
        let first_fault_at = self
            .expected_findings
            .values()
            .map(|expected| expected.started_at)
            .min();
        let is_disturbed = first_fault_at.is_some_and(|at| self.is_disturbed_since(at));
        self.expected_findings.retain(|broker, expected| {
            expected.update_local_health(local_health);
            let next = |kind: FindingKind| {
                expected
                    .deadlines
                    .first()
                    .is_some_and(|deadline| deadline.kinds.contains(&kind))
            };

            // If the trio itself has had a fault since the broker's fault began, the deadline is
            // dropped. Check L1 sets the time limits then.
            let undisturbed = scene.fault_history.trio_changed_at < expected.started_at;
            // Once Kafka has fenced the broker, a warning about its lag is no longer needed.
            let needs_no_warning = next(FindingKind::MetadataLagging) && !is_active(scene, *broker);
            let may_go_unreported =
                next(FindingKind::ConflictingViews) && !local_health.all_nodes_vote();

            // Tanist reports nothing about a broker in maintenance.
            let is_ignored = self.maintenance.contains_key(broker);
            // A change of leaders can cause the signs of a gray failure too, so Tanist need not
            // report one in time after such a change.
            let is_gray = expected
                .deadlines
                .iter()
                .flat_map(|deadline| deadline.kinds)
                .all(|kind| kind.is_gray());
            let undisturbed = undisturbed && !(is_gray && is_disturbed);
            if next(FindingKind::FollowersCutOff) && has_lost_all_followers(scene, *broker) {
                return false;
            }
            if next(FindingKind::SlowFollower) && was_dropped_by_kafka_first(scene, *broker) {
                return false;
            }

            undisturbed
                && !is_ignored
                && local_health.quorum_votes()
                && !needs_no_warning
                && !may_go_unreported
        });
    }

    /// Checks that a step of a change or a failback that gets no response gives way to a failover.
    fn check_gives_way(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let lacks_a_response = |node| {
            let mut permits = self.permits.get(node).into_iter().flatten();
            permits.any(|permit| permit.without_response.is_some() && permit.plan.origin.can_wait())
        };
        let truth = scene.kafka.truth();
        let waiting = self
            .leading
            .keys()
            .filter(|node| lacks_a_response(*node))
            .filter_map(|node| scene.state_of(*node))
            .flat_map(|state| state.incidents.values())
            .find(|incident| {
                let Some(Inaction::Held(objections)) = &incident.inaction else {
                    return false;
                };
                matches!(objections.as_slice(), [Objection::PlanInFlight(_)])
                    && !truth.is_operational(incident.broker)
            });
        let Some(broker) = waiting.map(|incident| incident.broker) else {
            self.failover_waits_since = None;
            return Ok(());
        };

        let since = *self.failover_waits_since.get_or_insert(scene.now);
        let waited = scene.now.since(since);
        let waited_max = GIVE_WAY_MAX.saturating_add(3 * truth.round_trip_delay_max());
        if waited <= waited_max || !self.quorum_healthy_for(scene, waited) {
            return Ok(());
        }

        let what =
            format!("the failover of {broker} has waited {waited:?} for a step without a response");
        scene.fail("L4", None, what)
    }

    pub(super) fn check_open_intents(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        self.check_gives_way(scene)?;
        if self.open_intents.is_empty() {
            self.metadata_delay_of_open_intents = Duration::ZERO;
            return Ok(());
        }

        self.count_check("L4");
        // A plan stays open until the brokers show its result, so the limit grows with their
        // metadata delay. Keep the longest delay seen: a change that was written during the delay
        // still arrives late after the fault has ended.
        let late = self
            .metadata_delay_of_open_intents
            .max(scene.kafka.truth().metadata_delay_max());
        self.metadata_delay_of_open_intents = late;

        let open_max = |digest: &PlanDigest| match self.plans.get(digest) {
            Some((_, plan)) if matches!(plan.origin, Origin::Change { .. }) => {
                // Tanist reads the result of an election back from the brokers, so a slow
                // connection extends the limit too.
                let elects = plan
                    .steps
                    .iter()
                    .any(|step| !step.action.moves().is_empty());
                let late = if elects {
                    late.max(scene.kafka.truth().round_trip_delay_max())
                } else {
                    late
                };
                CHANGE_INTENT_OPEN_MAX.saturating_add(3 * late)
            }
            _ => INTENT_OPEN_MAX,
        };

        let old = self
            .open_intents
            .iter()
            .find(|(digest, since)| open_max(digest) < scene.now.since(**since));
        let Some((digest, since)) = old else {
            return Ok(());
        };

        // This limit does not depend on Kafka's health: a plan that cannot be read back ends with
        // an unknown outcome.
        if !self.quorum_healthy_for(scene, open_max(digest)) {
            return Ok(());
        }

        let what = format!(
            "{} has been open for {:?}",
            digest.short(),
            scene.now.since(*since)
        );
        scene.fail("L4", None, what)
    }

    pub(super) fn check_lost_records(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        // This call comes first, because it notes the unclean elections that may explain lost
        // records below.
        self.check_stated_losses(scene)?;

        let truth = scene.kafka.truth();
        for loss in truth.lost_ranges().iter().skip(self.lost_ranges_checked) {
            self.lost_ranges_checked += 1;
            if !self.recoveries.explain_range(loss) {
                let what = format!("acknowledged acks=all records are lost: {loss:?}");
                scene.fail("S3", None, what)?;
            }
        }

        let unread = scene.consumers.losses();
        for loss in unread.iter().skip(self.consumer_losses_checked) {
            self.consumer_losses_checked += 1;
            if !self.recoveries.explain_consumer_loss(loss) {
                let what = loss.describe(&truth.partition_name(loss.partition));
                scene.fail("S3", None, what)?;
            }
        }

        Ok(())
    }

    pub(super) fn count_move(
        &mut self,
        scene: Scene<'_>,
        incident: IncidentId,
        plan: &Plan,
        partition: PartitionId,
    ) -> Result<(), Violation> {
        self.count_check("L6");
        let faults = self.incident_fault_count(scene, incident);
        let moved = self.move_counts.entry((incident, partition)).or_default();
        let (count, most) = match plan.origin {
            Origin::Finding { .. } => (&mut moved.away, MOVES_MAX),
            Origin::Failback { .. } => (&mut moved.back, FAILBACKS_MAX),
            // This plan moves no leader.
            Origin::UnwantedRemoval { .. } => return Ok(()),
            // Operators may undo and change as often as they like.
            Origin::Undo { .. } | Origin::Isolation { .. } | Origin::Change { .. } => return Ok(()),
        };

        *count = count.saturating_add(1);
        let count = *count;
        let most = most.saturating_mul(faults);
        if count > most {
            return scene.fail(
                "L6",
                None,
                format!(
                    "incident {incident} moved {partition} {count} times, but at most {most} are \
                     allowed"
                ),
            );
        }

        Ok(())
    }

    /// A person's reassignment can make a failed broker the first replica again. Its incident may
    /// then reorder that partition once more.
    pub(super) fn excuse_reorder_after(&mut self, scene: Scene<'_>, change: &ReplicaChange) {
        for (incident, (broker, _)) in &self.incident_faults {
            if change.to.first() == Some(broker)
                && !scene.kafka.truth().is_operational(*broker)
                && let Some(moved) = self.move_counts.get_mut(&(*incident, change.partition))
            {
                moved.away = moved.away.saturating_sub(1);
            }
        }
    }

    /// Returns how many faults an incident is about: the first one, and each new fault of the
    /// broker until it is closed.
    fn incident_fault_count(&self, scene: Scene<'_>, incident: IncidentId) -> u32 {
        let Some((broker, before)) = self.incident_faults.get(&incident) else {
            return 1;
        };
        fault_count(scene, *broker)
            .saturating_sub(*before)
            .saturating_add(1)
    }

    /// Returns a plan, incident or change that is still open although everything has been healthy
    /// for a while.
    pub(crate) fn unfinished(&self, scene: Scene<'_>) -> Option<Violation> {
        let open = self.open_intents.iter().next().and_then(|(digest, since)| {
            scene.violation(
                "L4",
                format!(
                    "{} has been open for {:?}",
                    digest.short(),
                    scene.now.since(*since)
                ),
            )
        });

        if open.is_some() {
            return open;
        }

        let core = scene.reachable_nodes();
        let leader = self
            .leading
            .iter()
            .filter(|(id, _)| core.contains(id))
            .max_by_key(|(_, term)| **term)
            .map(|(id, _)| id);
        let Some(state) = leader.and_then(|id| scene.state_of(*id)) else {
            return scene.violation("L1", "no Tanist node leads".to_owned());
        };

        let mut open = state
            .incidents
            .iter()
            .filter(|(_, incident)| !needs_unclean_election(scene, incident.broker));
        let incident = open.next().and_then(|(id, incident)| {
            let what = format!(
                "incident {id} ({} of {}) stays open",
                state.cause_of(incident),
                incident.broker
            );
            scene.violation("L3", what)
        });

        incident
            .or_else(|| Self::unfinished_change(scene, state))
            .or_else(|| self.missing_replica(scene))
    }
}

/// Returns whether Kafka has shrunk an ISR to this leader. With `replica.lag.time.max.ms=5000`,
/// that can happen before Tanist knows the cause. No failover is possible then, and people get the
/// paging alert about the partitions.
fn has_lost_all_followers(scene: Scene<'_>, leader: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    truth.replica_lag_max() <= Duration::from_secs(5)
        && truth
            .partitions()
            .any(|id| truth.isr(id) == Some(&[leader]))
}

/// Returns whether a leader with `replica.lag.time.max.ms=5000` has removed this follower from the
/// ISR by itself. With that setting, Kafka is as fast as Tanist's detection.
fn was_dropped_by_kafka_first(scene: Scene<'_>, follower: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    let mut partitions = truth.partitions().filter_map(|id| truth.partition(id));
    truth.replica_lag_max() <= Duration::from_secs(5)
        && partitions.any(|partition| {
            partition.replicas.contains(&follower) && !partition.isr.contains(&follower)
        })
}

/// Returns whether a partition of this broker has no leader, and only former replicas in its ELR.
/// Kafka then never elects one by itself (`docs/internals/kafka-behaviour.md`), so the broker
/// cannot get in sync.
pub(crate) fn needs_unclean_election(scene: Scene<'_>, broker: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    truth
        .partitions()
        .filter_map(|id| truth.partition(id))
        .any(|partition| {
            let is_stuck = !partition.elr.is_empty()
                && !partition
                    .elr
                    .iter()
                    .any(|member| partition.replicas.contains(member));
            partition.leader.is_none() && is_stuck && partition.replicas.contains(&broker)
        })
}

/// Returns whether the broker leads a partition whose writes are blocked, although its ISR has at
/// least `min.insync.replicas` members.
fn leads_blocked_partition(scene: Scene<'_>, broker: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    truth.write_outages(scene.now).any(|outage| {
        let id = outage.partition;
        let has_enough = truth.isr(id).unwrap_or_default().len() >= truth.min_isr(id).unwrap_or(1);
        truth.leader(id) == Some(broker) && truth.records_per_s(id) > 0 && has_enough
    })
}

/// Returns whether this broker holds up a partition's `acks=all` writes: it is in the ISR, and
/// lacks records that another in-sync follower has.
fn holds_writes_back(scene: Scene<'_>, broker: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    truth.write_outages(scene.now).any(|outage| {
        let id = outage.partition;
        let isr = truth.isr(id).unwrap_or_default();
        let mut followers = isr
            .iter()
            .filter(|member| truth.leader(id) != Some(**member));
        isr.contains(&broker)
            && followers.any(|other| truth.records_lacking(id, broker, *other) > 0)
    })
}
