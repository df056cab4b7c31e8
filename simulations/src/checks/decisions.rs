//! Checks each decision: it can be replayed, it was allowed, a majority saw the failure, and the
//! new leaders are in sync.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kafka::fault::FaultKind;
use tanist_controller::event::PeerReport;
use tanist_dry_run::replay::{ReplayResult, replay};
use tanist_failover::policy::{Mode, Policy};
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{BrokerId, IncidentId, NodeId, PartitionId, Rack};
use tanist_model::basics::risk::Risk;
use tanist_model::basics::time::LogTime;
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::BrokerObservation;
use tanist_model::failover::plan::{ExpectedState, Origin, Plan};
use tanist_model::failover::review::{self, ProceedReason, Review, ReviewOutcome};
use tanist_model::failover::ruling::GuardRuling;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::BrokerState;

use super::{AFTEREFFECTS_MAX, Checks, Scene, Violation};

/// After this time, a broker that Kafka has fenced no longer counts towards the blast radius.
const IGNORE_FENCED_AFTER: Duration = Duration::from_secs(30);

/// A decision that took longer to commit may be about a fault that is over.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(10);

/// A vote in a decision must match a report that the node has sent within this time. It covers the
/// age of the report, its delivery and a commit.
const VOTE_AGE_MAX: Duration = Duration::from_secs(3);

impl Checks {
    /// Notes what a node really reported, to compare it with the reports in decisions.
    pub(crate) fn on_report(&mut self, scene: Scene<'_>, node: NodeId, report: &PeerReport) {
        for (broker, _) in report
            .report
            .brokers
            .iter()
            .filter(|(_, observation)| observation.reachability.is_unreachable())
        {
            self.failure_reports
                .insert((node, *broker, None), scene.now);
        }

        for (broker, observation) in &report.report.brokers {
            self.failure_reports.extend(
                observation
                    .gray_failure
                    .map(|seen| ((node, *broker, Some(seen.kind)), scene.now)),
            );
        }
    }

    pub(crate) fn check_prompt(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        prompt: &str,
    ) -> Result<(), Violation> {
        self.count_check("13");
        let truth = scene.kafka.truth();
        let name = truth
            .topics()
            .map(|(_, name)| name)
            .find(|name| prompt.contains(name));
        name.map_or(Ok(()), |name| {
            scene.fail(
                "13",
                Some(node),
                format!("the prompt contains the topic name {name:?}"),
            )
        })
    }

    /// Notes what the reviewer really answered, to compare it with recorded reviews.
    pub(crate) fn on_review(&mut self, incident: IncidentId, review: &Review) {
        self.reviews
            .entry(incident)
            .or_default()
            .push(review.answer.clone());
        if review.checked_as() == Some(review::CheckedPlan::Change) {
            self.changes_under_rules.insert(incident);
        }
    }

    /// Returns all answers about an incident. There can be several: a trio leader that was replaced
    /// without knowing it may ask about the same plan as its successor.
    fn reviews_of(
        &self,
        incident: Option<IncidentId>,
    ) -> impl Iterator<Item = &review::ReviewAnswer> {
        incident
            .and_then(|incident_id| self.reviews.get(&incident_id))
            .into_iter()
            .flatten()
    }

    pub(super) fn check_recorded_review(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        review: &Review,
    ) -> Result<(), Violation> {
        self.count_check("4");
        if self
            .reviews_of(record.incident)
            .any(|outcome| *outcome == review.answer)
        {
            return Ok(());
        }
        scene.fail(
            "4",
            Some(record.written_by),
            "a review is recorded that no reviewer gave".to_owned(),
        )
    }

    pub(super) fn check_decision(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        decision: &Decision,
    ) -> Result<(), Violation> {
        let DecidedAction::Act { .. } = decision.verdict else {
            return self.check_replay(scene, record, decision);
        };

        let node = Some(record.written_by);
        self.count_check("14");
        let (Some(plan), Some(_), Some(_)) =
            (&decision.plan, decision.plan_digest, record.incident)
        else {
            return scene.fail(
                "14",
                node,
                "a change to Kafka without a plan or an incident".to_owned(),
            );
        };

        if decision.snapshot.reports.is_empty() || decision.review.is_none() {
            scene.fail(
                "14",
                node,
                "a change to Kafka without evidence or without a review outcome".to_owned(),
            )?;
        }

        self.check_permission(scene, record, decision, plan)?;
        self.check_new_leaders_in_sync(scene, record.written_by, &decision.snapshot, plan)?;
        let digest = decision.plan_digest.unwrap_or_default();
        self.note_chosen_logs(scene, digest, &decision.snapshot, plan);
        for (broker, kind) in plan.failed_brokers() {
            // Tanist may try a remedy on a healthy broker, if the writes really are
            // blocked. In all other cases, the broker must have had a fault.
            let ends_stuck_writes = is_remedy_for_stuck_writes(kind, broker, &decision.snapshot)
                && moves_only_blocked_partitions(scene, plan);
            if !ends_stuck_writes {
                self.check_broker_had_fault(scene, record, broker)?;
            }
            self.check_majority(
                scene,
                record.written_by,
                &decision.snapshot,
                broker,
                kind.is_gray().then_some(kind),
            )?;
            self.check_blast_radius(scene, record.written_by, &decision.snapshot)?;
        }

        self.check_replay(scene, record, decision)
    }

    /// Checks that replaying a decision from its audit record gives the same result.
    fn check_replay(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        decision: &Decision,
    ) -> Result<(), Violation> {
        self.count_check("1");
        let Some(policy) = self.policies.get(&record.policy) else {
            return scene.fail(
                "1",
                Some(record.written_by),
                "the decision uses a policy that was never recorded".to_owned(),
            );
        };

        match replay(decision, policy) {
            ReplayResult::Same => Ok(()),
            ReplayResult::Differs { what } => scene.fail(
                "1",
                Some(record.written_by),
                format!("a replay of the decision differs: {what}"),
            ),
        }
    }

    pub(super) fn on_policy(
        &mut self,
        record: &AuditRecord,
        settings: &std::collections::BTreeMap<String, String>,
    ) {
        if let Ok(policy) = Policy::from_settings(settings) {
            self.mode = Some(policy.mode);
            self.policies.insert(record.policy, policy);
        }
    }

    /// Returns the mode that applies now. People can change it.
    pub(super) fn mode(&self, scene: Scene<'_>) -> Mode {
        self.mode.unwrap_or(scene.policy.mode)
    }

    /// Checks that the guard allowed the plan, that the needed approvals exist, and that the review
    /// was really given.
    fn check_permission(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        decision: &Decision,
        plan: &Plan,
    ) -> Result<(), Violation> {
        let node = Some(record.written_by);
        self.count_check("3");
        if !matches!(
            decision.ruling,
            Some(GuardRuling::Allowed | GuardRuling::NeedsApproval { .. })
        ) {
            scene.fail(
                "3",
                node,
                format!("acts although the guard answered {:?}", decision.ruling),
            )?;
        }

        self.count_check("S6");
        if let Origin::Change { change, .. } = &plan.origin {
            let known = self.changes.get(change);
            let (needed, have) = known.map_or((u8::MAX, 0), |known| {
                (known.approvals_needed, known.approvals.len())
            });
            if have < usize::from(needed) {
                scene.fail(
                    "S6",
                    node,
                    format!("{change} runs with {have} of {needed} approvals"),
                )?;
            }
        }

        let digest = decision.plan_digest.unwrap_or_default();
        let have = self.approvals.get(&digest).map_or(0, BTreeSet::len);
        let needs_no_approval = matches!(
            plan.origin,
            Origin::Undo { .. }
                | Origin::UnwantedRemoval { .. }
                | Origin::Isolation { .. }
                | Origin::Change { .. }
        );
        let allowed = match &decision.ruling {
            // The check for invariant 11 covers observe mode.
            Some(GuardRuling::Allowed) => {
                !matches!(self.mode(scene), Mode::Approve) || have > 0 || needs_no_approval
            }
            Some(GuardRuling::NeedsApproval {
                approvals_needed: people,
                ..
            }) => usize::from(*people) <= have,
            Some(GuardRuling::Held(_)) | None => true,
        };

        if !allowed {
            let what = format!(
                "{} runs with {have} approval(s), ruling {:?}",
                digest.short(),
                decision.ruling
            );
            scene.fail("S6", node, what)?;
        }

        self.count_check("4");
        let not_given = |verdict| {
            !self
                .reviews_of(record.incident)
                .any(|answer| has_verdict(answer, verdict))
        };
        let invalid = match decision.review {
            Some(ReviewOutcome::Hold(_)) => have == 0 && !needs_no_approval,
            Some(ReviewOutcome::Proceed(ProceedReason::Approved)) => {
                not_given(review::ReviewVerdict::Approve)
            }
            Some(ReviewOutcome::Proceed(ProceedReason::RequestedByPerson)) => {
                let Origin::Change { change, .. } = plan.origin else {
                    return scene.fail(
                        "4",
                        node,
                        "a plan that belongs to no change skips its review".to_owned(),
                    );
                };

                let is_approved = self
                    .changes
                    .get(&change)
                    .is_some_and(|known| !known.approvals.is_empty());
                self.changes_under_rules.contains(&change.0)
                    && !is_approved
                    && not_given(review::ReviewVerdict::Approve)
            }
            Some(ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview)) => {
                let takes_back_own_step = matches!(&plan.origin, Origin::UnwantedRemoval { .. });
                plan.risk > Risk::Reversible && !takes_back_own_step
            }
            Some(ReviewOutcome::Proceed(_)) | None => false,
        };

        if invalid {
            scene.fail(
                "4",
                node,
                format!("acts on a review that was not given: {:?}", decision.review),
            )?;
        }

        self.check_pause_and_metadata_age(scene, record, &decision.snapshot)
    }

    fn check_pause_and_metadata_age(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        snapshot: &Snapshot,
    ) -> Result<(), Violation> {
        let node = Some(record.written_by);
        self.count_check("S4");
        if snapshot.constraints.paused || self.paused.is_some_and(|since| since < record.at) {
            scene.fail(
                "S4",
                node,
                "an intent is decided while automation is paused".to_owned(),
            )?;
        }

        if snapshot.metadata_age > scene.policy.limits.metadata_age_max {
            let what = format!("acts on metadata that is {:?} old", snapshot.metadata_age);
            scene.fail("S4", node, what)?;
        }

        Ok(())
    }

    fn check_majority(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        snapshot: &Snapshot,
        broker: BrokerId,
        gray: Option<FindingKind>,
    ) -> Result<(), Violation> {
        self.count_check("S4");
        let votes = failure_votes(scene, snapshot, broker, gray);
        if votes < 2 {
            scene.fail(
                "S4",
                Some(node),
                format!("acts on {broker} with {votes} recent vote(s) for its failure"),
            )?;
        }

        if self.is_in_maintenance(broker, snapshot.taken_at) {
            scene.fail(
                "S4",
                Some(node),
                format!("acts on {broker}, which is in maintenance"),
            )?;
        }

        // If all nodes have been healthy for long enough, each vote must match a report that its
        // node really sent.
        if scene.machines.values().all(super::Machine::is_healthy)
            && scene.now.since(scene.fault_history.trio_changed_at) >= VOTE_AGE_MAX
        {
            let recent = |node: &NodeId| {
                self.failure_reports
                    .get(&(*node, broker, gray))
                    .is_some_and(|at| scene.now.since(*at) <= VOTE_AGE_MAX)
            };
            let reporters = scene.machines.keys().filter(|node| recent(node)).count();
            if reporters < 2 {
                scene.fail(
                    "S4",
                    Some(node),
                    format!("acts on {broker}, which {reporters} node(s) reported as failed"),
                )?;
            }
        }

        Ok(())
    }

    pub(super) fn is_in_maintenance(&self, broker: BrokerId, at: LogTime) -> bool {
        self.maintenance
            .get(&broker)
            .is_some_and(|(began, ends)| *began < at && at < *ends)
    }

    /// Checks that not too many brokers were unreachable when Tanist acted.
    fn check_blast_radius(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        snapshot: &Snapshot,
    ) -> Result<(), Violation> {
        self.count_check("5");
        // A broker without replicas that was shut down, as in a scale-in, has not failed.
        let is_retired = |id: &BrokerId| {
            let mut faults = scene.fault_history.recent(*id, scene.now, AFTEREFFECTS_MAX);
            faults.any(|fault| fault.kind == FaultKind::Terminate)
                && !snapshot.metadata.is_active(*id)
                && snapshot.loads.get(id).is_none_or(|load| load.replicas == 0)
        };

        // The snapshot holds only the brokers that matter for the decision, so count the registered
        // ones.
        let all = scene
            .kafka
            .truth()
            .registered_count()
            .max(snapshot.metadata.brokers.len());
        let ids = snapshot
            .metadata
            .brokers
            .keys()
            .filter(|id| !self.is_in_maintenance(**id, snapshot.taken_at) && !is_retired(id));

        // Brokers that have been gone for long do not count, if Kafka has fenced them or they lead
        // nothing any more.
        let gone = |id: &BrokerId| {
            let state = snapshot.metadata.brokers.get(id).map(|known| known.state);
            let observations = snapshot
                .reports
                .values()
                .filter_map(|received| received.report.brokers.get(id));
            let is_long_gone = |observation: &&BrokerObservation| {
                observation.unchanged_for + VOTE_AGE_MAX >= IGNORE_FENCED_AFTER
            };
            let is_replaced = snapshot
                .outage(*id)
                .is_some_and(|outage| outage.has_had_plan())
                && snapshot
                    .loads
                    .get(id)
                    .is_some_and(|load| load.partitions_led == 0);

            (state.is_some_and(BrokerState::is_out_of_service) || is_replaced)
                && observations
                    .filter(|observation| observation.reachability.is_unreachable())
                    .filter(is_long_gone)
                    .count()
                    >= 2
        };

        let unreachable: Vec<Option<&Rack>> = ids
            .filter(|id| failure_votes(scene, snapshot, **id, None) >= 2 && !gone(id))
            .map(|id| snapshot.metadata.brokers.get(id)?.rack.as_ref())
            .collect();

        if !is_within_blast_radius(&unreachable, all, scene.policy.guard.blast_radius.0) {
            return scene.fail(
                "5",
                Some(node),
                format!("acts while {} brokers are unreachable", unreachable.len()),
            );
        }

        Ok(())
    }

    /// Checks that something was wrong with the broker. A decision that took long to commit is
    /// skipped: its fault may be over, and the actuator checks again before it sends anything.
    fn check_broker_had_fault(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        broker: BrokerId,
    ) -> Result<(), Violation> {
        self.count_check("5");
        let faults = scene.fault_history;
        let now = scene.now;
        let node = record.written_by;
        let wall_ms = scene
            .machines
            .get(&node)
            .map(|machine| machine.clock.wall_ms(now))
            .unwrap_or_default();

        if Duration::from_millis(wall_ms.saturating_sub(record.wall_ms)) > COMMIT_TIME_MAX {
            return Ok(());
        }

        let is_healthy = faults.is_quiet_for(broker, now, AFTEREFFECTS_MAX)
            || faults.had_only_blip(broker, now, AFTEREFFECTS_MAX);
        if is_healthy && scene.kafka.truth().is_operational(broker) {
            let what = format!("acts on {broker}, which has been healthy for {AFTEREFFECTS_MAX:?}");
            scene.fail("5", Some(node), what)?;
        }

        Ok(())
    }

    fn check_new_leaders_in_sync(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        snapshot: &Snapshot,
        plan: &Plan,
    ) -> Result<(), Violation> {
        for step in plan
            .steps
            .iter()
            .filter(|step| step.action.expected_state() == ExpectedState::ReplicaOrderAndLeader)
        {
            for (one, id) in step
                .action
                .moves()
                .iter()
                .flat_map(|moved| moved.partitions.iter().map(move |id| (moved, id)))
            {
                // A topic can be deleted while its plan waits for a person.
                let is_listed = snapshot.metadata.partitions.contains_key(&id);
                if !is_listed && scene.kafka.truth().partition(id).is_none() {
                    continue;
                }

                self.count_check("7");
                let target = &one.new_leader;
                let is_eligible = snapshot
                    .metadata
                    .partitions
                    .get(&id)
                    .is_some_and(|partition| {
                        let clean = partition.isr.is_empty() && partition.elr.contains(target);
                        // A failback checks the ISR in a precondition of its step.
                        partition.isr.contains(target) || clean
                    });

                let mut from = one.old_replicas.clone();
                let mut to = one.new_replicas.clone();
                from.sort_unstable();
                to.sort_unstable();
                if !is_eligible || from != to {
                    let what =
                        format!("moves {id} to {target:?}, which must not become its leader");
                    scene.fail("7", Some(node), what)?;
                }
            }
        }

        Ok(())
    }
}

/// Returns whether Tanist may act while brokers with these racks are unreachable, out of `all`.
fn is_within_blast_radius(unreachable: &[Option<&Rack>], all: usize, share_permille: u32) -> bool {
    let racks: BTreeSet<&Rack> = unreachable.iter().copied().flatten().collect();
    if racks.len() > 1 {
        return false;
    }

    let count = unreachable.len();
    let share = all.saturating_mul(usize::try_from(share_permille).unwrap_or(0));
    // A whole rack may have slightly more brokers than the share allows, but never a majority.
    let is_small_rack = !unreachable.contains(&None) && count <= all / 2;
    let limit = if is_small_rack {
        share.div_ceil(1000)
    } else {
        share / 1000
    };
    count <= limit.max(1)
}

/// Returns whether Tanist acts on a broker only because writes have been stuck for too long, without
/// a certain cause. It then replaces the leader, or takes a follower out of the ISR.
fn is_remedy_for_stuck_writes(kind: FindingKind, broker: BrokerId, snapshot: &Snapshot) -> bool {
    let overdue_votes = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker)?.gray_failure)
        .filter(|seen| seen.kind == kind && seen.is_overdue && !seen.is_certain)
        .count();

    kind == FindingKind::WritesStuck || (kind == FindingKind::SlowFollower && overdue_votes >= 2)
}

/// Returns whether each partition that a plan moves is really blocked, or is idle and shares its
/// leader and a follower with a blocked one. Idle partitions are excused, because Tanist cannot
/// tell them from partitions whose producers wait behind a blocked request.
fn moves_only_blocked_partitions(scene: Scene<'_>, plan: &Plan) -> bool {
    let truth = scene.kafka.truth();
    let blocked: BTreeSet<_> = truth
        .write_outages(scene.now)
        .map(|outage| outage.partition)
        .collect();
    let moved: BTreeSet<_> = plan.partitions_in_undo().collect();
    let may_wait_behind = |id: PartitionId, stuck: PartitionId| {
        let leader = truth.leader(stuck);
        let isr = truth.isr(stuck).unwrap_or_default();
        let follows_stuck = |member: &BrokerId| Some(*member) != leader && isr.contains(member);

        truth.records_per_s(id) == 0
            && truth.leader(id) == leader
            && truth.isr(id).unwrap_or_default().iter().any(follows_stuck)
    };

    !moved.is_empty()
        && moved.difference(&blocked).all(|id| {
            moved
                .intersection(&blocked)
                .any(|stuck| may_wait_behind(*id, *stuck))
        })
}

/// Counts the valid votes in a snapshot that see this gray failure of a broker, or call it
/// unreachable (`None`).
fn failure_votes(
    scene: Scene<'_>,
    snapshot: &Snapshot,
    broker: BrokerId,
    gray: Option<FindingKind>,
) -> usize {
    let sees_it = |observation: &BrokerObservation| match gray {
        Some(kind) => observation
            .gray_failure
            .is_some_and(|seen| seen.kind == kind),
        None => observation.reachability.is_unreachable(),
    };
    let limits = &scene.policy.limits;
    snapshot
        .reports
        .values()
        .filter(|received| {
            received.age <= limits.report_age_max
                && received.report.local_health < limits.abstain_at_health_score
        })
        .filter(|received| !received.report.no_vote_on.contains(&broker))
        .filter(|received| received.report.brokers.get(&broker).is_some_and(sees_it))
        .count()
}

fn has_verdict(answer: &review::ReviewAnswer, verdict: review::ReviewVerdict) -> bool {
    matches!(answer, review::ReviewAnswer::Valid(said) if said.verdict == verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blast_radius_is_one_rack_and_never_a_majority() {
        let share = Policy::default().guard.blast_radius.0;
        // Each letter is the rack of an unreachable broker, and `-` is no rack.
        for (unreachable, all, is_allowed) in [
            ("a", 2, true),
            ("aa", 3, false),
            ("--", 3, false),
            ("aa", 4, true),
            ("--", 4, false),
            ("--", 6, true),
            ("ab", 6, false),
            ("aaa", 8, true),
            ("aaaa", 8, false),
        ] {
            let rack = |letter: char| (letter != '-').then(|| Rack(letter.to_string()));
            let racks: Vec<Option<Rack>> = unreachable.chars().map(rack).collect();
            let racks: Vec<Option<&Rack>> = racks.iter().map(Option::as_ref).collect();
            assert_eq!(
                is_within_blast_radius(&racks, all, share),
                is_allowed,
                "{unreachable} of {all}"
            );
        }
    }
}
