//! Checks the audit log: records follow each other without gaps, log time never goes back, and a
//! new trio leader forgets nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_controller::event::CommittedRecord;
use tanist_controller::incident_state;
use tanist_controller::state::State;
use tanist_model::answer::status::IncidentState;
use tanist_model::audit::record::{AuditRecord, Body, Resolution};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::plan::{ChangeStep, ReplicaChange};
use tanist_model::failover::decision::{DecidedAction, Inaction, NoPlan};
use tanist_model::failover::outcome::{FailoverStage, Outcome, OutcomeStatus, StepStatus};
use tanist_model::failover::plan::{Action, ExpectedState, Origin, Plan, StepCondition};
use tanist_model::failover::ruling::Objection;
use tanist_model::kafka::metadata::has_same_brokers;

use super::{Checks, Scene, Violation};

/// Allowed lead of log time over the simulated time, for rounding and for clocks that run fast.
const LOG_TIME_AHEAD_MAX: Duration = Duration::from_secs(1);
const CLOCK_RATE_MAX_PERMILLE: u32 = 1100;

impl Checks {
    pub(super) fn on_record(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        kept: &CommittedRecord,
    ) -> Result<(), Violation> {
        let first = self.check_same_chain(scene, node, kept)?;
        self.update_permits(scene, node, kept);
        if !first {
            return Ok(());
        }

        self.check_chain(scene, kept)?;
        self.check_log_time(scene, &kept.record)?;
        self.on_finding(scene, &kept.record);
        self.check_gray_finding(scene, &kept.record)?;
        self.check_rejections(scene, &kept.record)?;
        self.track_record(scene.now, &kept.record);
        self.deleted_records.note_record(&kept.record);
        if kept.record.body == Body::TrioLeaderElected {
            // Check a new trio leader before it decides anything: it must know what its
            // predecessors left.
            self.check_replicated_state(scene, &scene.node_ids())?;
        }

        match &kept.record.body {
            Body::PolicyChanged { settings } => {
                self.on_policy(&kept.record, settings);
                Ok(())
            }
            Body::Decided(decision) => {
                self.check_decision(scene, &kept.record, decision)?;
                self.check_passing(scene, &kept.record, decision)?;
                self.on_plan_started(scene, &kept.record)
            }
            Body::Review(review) => self.check_recorded_review(scene, &kept.record, review),
            Body::Approved { plan, by, .. } => {
                self.approvals.entry(*plan).or_default().insert(by.clone());
                Ok(())
            }
            Body::Outcome(outcome) => self.on_outcome(scene, &kept.record, outcome),
            Body::Change(change) => {
                self.note_change(kept, change, scene.now);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks that a record has the next index and the hash of the record before it.
    fn check_chain(&mut self, scene: Scene<'_>, kept: &CommittedRecord) -> Result<(), Violation> {
        self.count_check("14");
        let before = self.head.replace(kept.head).unwrap_or(ChainHead::GENESIS);
        if before.extend(&kept.bytes) == kept.head {
            return Ok(());
        }
        let what = format!(
            "audit record {} does not follow the one before it",
            kept.head.index
        );
        scene.fail("14", Some(kept.record.written_by), what)
    }

    /// Checks that log time never goes back and never runs ahead of the simulated time, whatever
    /// the wall clocks show.
    fn check_log_time(&mut self, scene: Scene<'_>, record: &AuditRecord) -> Result<(), Violation> {
        self.count_check("12");
        let (began, first) = *self.log_started.get_or_insert((scene.now, record.at));
        let passed = scene
            .now
            .since(began)
            .saturating_mul(CLOCK_RATE_MAX_PERMILLE)
            / 1000;
        let elapsed = record.at.since(first);
        if passed.saturating_add(LOG_TIME_AHEAD_MAX) < elapsed {
            let what = format!("log time advanced by {elapsed:?} in {passed:?}");
            scene.fail("12", Some(record.written_by), what)?;
        }

        let newest = self.newest_at.max(record.at);
        let before = std::mem::replace(&mut self.newest_at, newest);
        if record.at < before {
            return scene.fail(
                "12",
                Some(record.written_by),
                format!("log time goes back from {before} to {}", record.at),
            );
        }

        Ok(())
    }

    /// Keeps a second copy of the state that must survive a change of trio leader.
    fn track_record(&mut self, now: Timestamp, record: &AuditRecord) {
        match &record.body {
            Body::Paused { .. } => self.paused = Some(record.at),
            Body::Resumed { .. } => self.paused = None,
            Body::MaintenanceBegan { brokers, lasts, .. } => {
                self.maintenance.extend(
                    brokers
                        .iter()
                        .map(|broker| (*broker, (record.at, record.at.plus(*lasts)))),
                );
            }
            Body::MaintenanceEnded { brokers, .. } => self
                .maintenance
                .retain(|broker, _| !brokers.contains(broker)),
            Body::IncidentClosed { resolution } => {
                if *resolution == Resolution::FailedBack {
                    let broker = record
                        .incident
                        .and_then(|id| self.incident_faults.get(&id))
                        .map(|(broker, _)| *broker);
                    self.cool_downs
                        .retain(|cooling, _| Some(*cooling) != broker);
                }
                self.pending_undos
                    .retain(|_, (incident, _)| Some(*incident) != record.incident)
            }
            Body::Decided(decision) => {
                // Forget a replica order that a failback should restore, if it is only the
                // temporary replica list of another tool's running reassignment.
                let snapshot = &decision.snapshot;
                self.pending_undos.retain(|id, (_, order)| {
                    let partition = snapshot.metadata.partitions.get(id);
                    let is_temporary = self.reassigned_by_others.contains(id)
                        && snapshot.reassigning.contains(id)
                        && partition.is_some_and(|known| known.replicas == *order);
                    !is_temporary
                });

                let (
                    DecidedAction::Act {
                        cool_down_until, ..
                    },
                    Some(plan),
                    Some(incident_id),
                ) = (&decision.verdict, &decision.plan, record.incident)
                else {
                    return;
                };

                if plan.isolated_broker().is_some() {
                    return;
                }

                for (broker, _) in plan.failed_brokers() {
                    let newest = self
                        .incident_faults
                        .iter()
                        .rfind(|(_, (failed, _))| *failed == broker);
                    let incident_id = newest.map_or(incident_id, |(id, _)| *id);
                    self.cool_downs.insert(broker, *cool_down_until);
                    self.alerts.failed_over_at.insert(broker, now);
                    for order in plan
                        .undo
                        .iter()
                        .filter(|order| order.replicas.contains(&broker))
                    {
                        for id in order.partitions.iter() {
                            let fresh = || (incident_id, order.replicas.clone());
                            let known = self.pending_undos.entry(id).or_insert_with(fresh);
                            // If somebody has moved the partition to other brokers since its last
                            // failover, the remembered order is obsolete. Replace it.
                            if !has_same_brokers(&known.1, &order.replicas) {
                                *known = fresh();
                            }
                        }
                    }
                }
            }
            _ => {}
        }
    }

    /// Checks the outcome of a plan: every step has a result, and a finished plan was verified.
    fn on_outcome(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
        outcome: &Outcome,
    ) -> Result<(), Violation> {
        self.count_check("14");
        let node = Some(record.written_by);
        self.open_intents.remove(&outcome.plan);
        let Some((incident, plan)) = self.plans.get(&outcome.plan).cloned() else {
            return scene.fail(
                "14",
                node,
                format!("{} has an outcome but no intent", outcome.plan.short()),
            );
        };

        let reported_steps: BTreeSet<u16> =
            outcome.steps.iter().map(|result| result.step).collect();
        if plan
            .steps
            .iter()
            .any(|step| !reported_steps.contains(&step.number))
        {
            scene.fail(
                "14",
                node,
                format!(
                    "the outcome of {} lacks the result of a step",
                    outcome.plan.short()
                ),
            )?;
        }

        // A trio leader that takes over its predecessor's plan reads the state back first and has
        // no timeline.
        let own = self.decided_by.get(&outcome.plan) == Some(&(record.written_by, record.term));
        let verified = outcome.timeline.iter().any(|mark| {
            matches!(
                mark.stage,
                FailoverStage::Verified | FailoverStage::VerifiedByOne
            )
        });

        // An isolation needs no verification, because Kafka's metadata does not show what
        // `isolate.command` has done.
        if own
            && outcome.status == OutcomeStatus::Done
            && !verified
            && plan.isolated_broker().is_none()
        {
            let what = format!(
                "{} is recorded as done but was not verified",
                outcome.plan.short()
            );
            scene.fail("14", node, what)?;
        }

        if let Origin::Change { change, .. } = &plan.origin
            && let Some(change) = self.changes.get(change)
            && matches!(outcome.status, OutcomeStatus::Done | OutcomeStatus::Partial)
        {
            self.pending_undos
                .retain(|id, _| !change.reduced.contains(id));
        }

        let gives_back = match &plan.origin {
            Origin::Failback { .. } | Origin::Undo { .. } => true,
            // This plan only cancels a removal of replicas. A failback must still restore the
            // original replica order.
            Origin::UnwantedRemoval { .. } => false,
            Origin::Finding { .. } | Origin::Isolation { .. } | Origin::Change { .. } => false,
        };
        let done = done_partitions(outcome, &plan);
        for change in reassignments(&plan).filter(|change| done.contains_key(&change.partition)) {
            self.excuse_reorder_after(scene, change);
        }
        for (id, step) in done {
            if step == ExpectedState::ReplicaOrderAndLeader {
                self.count_move(scene, incident, &plan, id)?;
            }
            if gives_back && matches!(outcome.status, OutcomeStatus::Done | OutcomeStatus::Partial)
            {
                self.pending_undos.remove(&id);
            }
        }

        Ok(())
    }

    /// Checks that these nodes still know open plans, cool-downs and original replica orders. Nodes
    /// that lack records are skipped.
    pub(super) fn check_replicated_state(
        &mut self,
        scene: Scene<'_>,
        nodes: &[NodeId],
    ) -> Result<(), Violation> {
        for id in scene.machines.keys().filter(|id| nodes.contains(id)) {
            let Some(state) = scene
                .state_of(*id)
                .filter(|state| Some(state.head) == self.head)
            else {
                continue;
            };
            self.count_check("10");
            if let Some(what) = self
                .missing_state(state)
                .or_else(|| self.false_plan_state(state))
            {
                return scene.fail("10", Some(*id), what);
            }
        }

        Ok(())
    }

    /// Looks for an incident whose state in `tanist status` disagrees with the plans that really
    /// run or wait for an approval. Returns a description of the first one.
    fn false_plan_state(&self, state: &State) -> Option<String> {
        let running: BTreeSet<_> = self
            .open_intents
            .keys()
            .filter_map(|digest| self.plans.get(digest))
            .map(|(incident, _)| *incident)
            .collect();
        let names_ended_plan = |objection: &Objection| match objection {
            Objection::PlanInFlight(other) => !running.contains(other),
            _ => false,
        };

        state.incidents.keys().find_map(|id| {
            let waits = state
                .pending_approvals
                .values()
                .any(|pending| pending.incident == *id);
            let shown = incident_state(state, *id);
            let is_true = match &shown {
                Some(IncidentState::InFlight(plan)) => self.open_intents.contains_key(plan),
                _ if running.contains(id) => false,
                Some(IncidentState::PendingApproval(plan)) => {
                    state.pending_approvals.contains_key(plan)
                }
                // This state is correct even if a plan waits: the broker can still block writes
                // while its isolation waits for an approval.
                Some(IncidentState::NoAction(Inaction::NoPlan(NoPlan::LeftInIsr(_)))) => true,
                Some(IncidentState::NoAction(Inaction::Held(objections))) => {
                    !waits && !objections.iter().any(names_ended_plan)
                }
                _ => !waits,
            };
            (!is_true).then(|| format!("the status of {id} wrongly shows {shown:?}"))
        })
    }

    fn missing_state(&self, state: &State) -> Option<String> {
        let lost = self
            .open_intents
            .keys()
            .find(|digest| !state.intents.contains_key(digest));
        if let Some(digest) = lost {
            return Some(format!("the intent {} is forgotten", digest.short()));
        }

        let runs = |(_, until): &(&BrokerId, &LogTime)| state.last_record_at < **until;
        let missing = self.cool_downs.iter().filter(runs).find(|(broker, _)| {
            state
                .brokers
                .get(broker)
                .is_none_or(|status| status.cool_down.is_none())
        });
        if let Some((broker, _)) = missing {
            return Some(format!("the cool-down of {broker} is forgotten"));
        }

        let forgotten = self
            .pending_undos
            .keys()
            .find(|id| !state.original_orders.contains_key(id));
        forgotten.map(|id| format!("the original replica order of {id} is forgotten"))
    }

    pub(super) fn note_decider(&mut self, kept: &CommittedRecord) {
        if let Body::Decided(decision) = &kept.record.body
            && let (DecidedAction::Act { .. }, Some(digest)) =
                (&decision.verdict, decision.plan_digest)
        {
            self.decided_by
                .insert(digest, (kept.record.written_by, kept.record.term));
        }
    }
}

fn reassignments(plan: &Plan) -> impl Iterator<Item = &ReplicaChange> {
    plan.steps.iter().flat_map(|step| match &step.action {
        Action::Change(ChangeStep::Reassign { partitions }) => partitions.as_slice(),
        _ => &[],
    })
}

/// Returns the partitions that were changed according to the outcome, each with the expected state
/// of its last step.
fn done_partitions(outcome: &Outcome, plan: &Plan) -> BTreeMap<PartitionId, ExpectedState> {
    let mut done = BTreeMap::new();
    for result in &outcome.steps {
        let step = plan.steps.iter().find(|step| step.number == result.step);
        if let (StepStatus::Done { applied, .. }, Some(step)) = (&result.status, step) {
            // Skip the last steps of a failover. They only undo the temporary replica order that
            // was needed to take the broker out of the ISRs. A partition that the earlier steps
            // left out has the final order already, so it is reported as done although nothing was
            // sent.
            let is_failover = matches!(plan.origin, Origin::Finding { .. });
            if is_failover && step.when == StepCondition::AfterPreviousStep {
                continue;
            }

            done.extend(applied.iter().map(|id| (id, step.action.expected_state())));
        }
    }
    done
}
