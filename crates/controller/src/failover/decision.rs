//! One decision round: from a finding to a verdict, and to the audit records that follow from it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::memory::{InactionLog, InactionUpdate, IncidentMemories};
use super::review::{
    PlanContext, ReviewWait, awaited_outcome, failovers_wait, review_outcome, urgent_plan_wait,
};
use super::story::{count_inaction, is_would_act_recorded, parent_plan};
use super::waiting_plan;
use crate::context::StepContext;
use crate::event::Effect;
use crate::records::{IncidentRef, RecordWriter};
use crate::state::{PendingApproval, State};
use tanist_failover::detect::ClusterHealth;
use tanist_failover::evaluate::{EvaluatedFinding, GuardedPlan, prune, prune_to_plan};
use tanist_failover::guard::guard;
use tanist_failover::plan::plan_digest;
use tanist_failover::policy::{ATTEMPTS_MAX, Mode, PLAN_VALID_FOR, Policy};

use tanist_model::audit::record::{Body, Resolution, Withdrawal};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::plan::{ChangeStep, ReplicaChange};
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ProbeRequest, Reachability, ReadScope};
use tanist_model::failover::plan::{
    Action, Origin, OriginalAssignment, Plan, PlanDigest, Step, StepCondition,
};
use tanist_model::failover::review::ReviewOutcome;
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::{MissingData, Snapshot};
use tanist_model::kafka::metadata::BrokerState;

/// How long an `Unknown` or `ConflictingViews` finding must last to open an incident. At startup,
/// and while a broker flaps, they take less.
const TRANSIENT_FINDING_GRACE: Duration = Duration::from_secs(2);

/// The same for a broker that responds but lags in the metadata log. A burst of records, or a
/// search for the new active controller, takes a quarter of a second. A broker session takes at
/// least 3 s.
const METADATA_LAG_GRACE: Duration = Duration::from_millis(500);

/// How often `observe` mode records what it would do. The scores change a little in each round.
const WOULD_ACT_INTERVAL: Duration = Duration::from_secs(10);

/// How long a request for approval waits until the failure is classified. Kafka writes two metadata
/// records per second, so that it takes longer only if the controllers are electing or unreachable.
const CLASSIFICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A plan that could run, with the guard's ruling.
#[derive(Debug, Clone)]
pub(crate) enum Proposal {
    /// The plan that handles a finding, or the reason why there is none.
    FromFinding(EvaluatedFinding),
    /// A failback, a step of a change, or a plan that a person has asked for.
    Other(GuardedPlan),
    /// A plan that waits for a person, and stands in for the newest one (`waiting_plan.rs`).
    Earlier {
        waiting: GuardedPlan,
        newest: Box<Proposal>,
    },
}

impl Proposal {
    /// Lets the guard check a plan that handles no finding.
    pub(crate) fn guarded(plan: Plan, snapshot: &Snapshot, policy: &Policy) -> Self {
        let ruling = guard(&plan, None, snapshot, policy);
        Self::Other(GuardedPlan {
            digest: plan_digest(&plan),
            plan,
            ruling,
        })
    }

    /// Returns the waiting plan with a new ruling, if it differs from this one but can stand in.
    pub(crate) fn earlier(
        &self,
        digest: PlanDigest,
        pending: &PendingApproval,
        snapshot: &Snapshot,
        policy: &Policy,
    ) -> Option<Self> {
        let (new_plan, new_digest) = self.plan()?;
        if new_digest == digest || !waiting_plan::does_the_same(pending, new_plan, snapshot) {
            return None;
        }

        // An objection to both plans, such as a pause, is no reason to ask again.
        let ruling = guard(&pending.plan, self.finding(), snapshot, policy);
        if matches!(ruling, GuardRuling::Held(_)) && self.ruling() != Some(&ruling) {
            return None;
        }

        let plan = pending.plan.clone();
        Some(Self::Earlier {
            waiting: GuardedPlan {
                plan,
                digest,
                ruling,
            },
            newest: Box::new(self.clone()),
        })
    }

    pub(crate) fn finding(&self) -> Option<&Finding> {
        match self {
            Self::FromFinding(evaluated) => Some(&evaluated.finding),
            Self::Other(_) => None,
            Self::Earlier { newest, .. } => newest.finding(),
        }
    }

    pub(crate) fn plan(&self) -> Option<(&Plan, PlanDigest)> {
        match self {
            Self::FromFinding(evaluated) => evaluated.planned.plan(),
            Self::Other(guarded)
            | Self::Earlier {
                waiting: guarded, ..
            } => Some((&guarded.plan, guarded.digest)),
        }
    }

    pub(crate) fn ruling(&self) -> Option<&GuardRuling> {
        match self {
            Self::FromFinding(evaluated) => evaluated.planned.ruling(),
            Self::Other(guarded)
            | Self::Earlier {
                waiting: guarded, ..
            } => Some(&guarded.ruling),
        }
    }

    /// Returns the plan with the guard's ruling, or the reason why there is no plan to run.
    pub(crate) fn executable_plan(&self) -> Result<(&Plan, PlanDigest, &GuardRuling), Inaction> {
        if let Self::FromFinding(evaluated) = self
            && let Some(why) = evaluated.planned.inaction()
        {
            return Err(why);
        }

        match (self.plan(), self.ruling()) {
            (Some((plan, digest)), Some(ruling)) => Ok((plan, digest, ruling)),
            _ => Err(Inaction::NoPlan(NoPlan::MetadataUnknown)),
        }
    }

    fn pruned(&self, snapshot: &Snapshot) -> Snapshot {
        match self {
            Self::FromFinding(evaluated) => prune(snapshot, evaluated),
            Self::Other(guarded) => prune_to_plan(snapshot, &guarded.plan),
            Self::Earlier { newest, .. } => newest.pruned(snapshot),
        }
    }

    /// Returns the decision for the audit log, with the part of the snapshot that it depends on.
    ///
    /// `parent` is the earlier plan of the same incident.
    pub(crate) fn decision(
        &self,
        snapshot: &Snapshot,
        verdict: DecidedAction,
        review: Option<ReviewOutcome>,
        parent: Option<PlanDigest>,
    ) -> Decision {
        Decision {
            finding: self.finding().cloned(),
            snapshot: Box::new(self.pruned(snapshot)),
            is_earlier_plan: matches!(self, Self::Earlier { .. }),
            plan: self.plan().map(|(plan, _)| Plan {
                parent,
                ..plan.clone()
            }),
            plan_digest: self.plan().map(|(_, digest)| digest),
            ruling: self.ruling().cloned(),
            review,
            verdict,
        }
    }
}

/// For each broker, a finding that opens an incident only if it lasts, and when it began.
pub(crate) type TransientFindings = BTreeMap<BrokerId, (FindingKind, Timestamp)>;

/// What one decision round reads and changes.
pub(crate) struct DecisionContext<'a, 'b> {
    pub(crate) step: &'a mut StepContext<'b>,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) health: &'a ClusterHealth,
    pub(crate) records: &'a mut RecordWriter,
    pub(crate) memories: &'a mut IncidentMemories,
    pub(crate) transient_findings: &'a mut TransientFindings,
    /// When the last plan of this trio leader ended.
    pub(crate) plan_ended_at: Option<Timestamp>,
}

impl DecisionContext<'_, '_> {
    /// Opens an incident for a finding, or decides what to do about the open one.
    pub(crate) fn handle_finding(&mut self, evaluated: &EvaluatedFinding) {
        let finding = &evaluated.finding;
        let state = self.step.state;

        let Some(outage) = state.outage(finding.broker) else {
            if self.opens_incident(finding) {
                self.records
                    .write(IncidentRef::New, Body::IncidentOpened(finding.clone()));
                self.decide_on_finding(IncidentRef::New, evaluated);
            }
            return;
        };

        let id = outage.incident;
        let has_intent = state.has_intent(id);
        if has_left_cluster(finding, self.snapshot) {
            if !has_intent {
                self.close_incident(id, finding.broker, Resolution::BrokerRemoved);
            }
            return;
        }

        // The audit record of a new finding can end a rejection or a question about missing
        // records. The guard has not seen that yet, so the decision is left to the round after that
        // record.
        let is_left_to_person = state
            .repair(finding.broker)
            .is_some_and(|repair| repair.fault_left_to_person.is_some());

        if !has_intent && self.health.of(finding.broker).has_failed_again {
            self.records
                .write(IncidentRef::Open(id), Body::FailedAgain(finding.clone()));
            if is_left_to_person {
                return self.withdraw_waiting_plans(id);
            }

            // The new failure has attempts and a review of its own, but only once it is recorded.
            // Before that, the planner also takes a broker that leads nothing for one that has
            // returned to its ISRs.
            if outage.attempts < ATTEMPTS_MAX
                && !failovers_wait(self.step)
                && finding.leaders_to_replace() > 0
                && !self.predates_last_plan()
            {
                self.decide_on_finding(IncidentRef::Open(id), evaluated);
            }
            return;
        }

        // After a plan, the broker looks different because of the plan, so the outage keeps its
        // cause.
        let can_change = !outage.has_had_plan() || outage.cause == FindingKind::LeaderUnreachable;
        if outage.cause != finding.kind && can_change {
            let body = Body::IncidentReclassified {
                from: outage.cause,
                to: finding.clone(),
            };
            self.records.write(IncidentRef::Open(id), body);
            if is_left_to_person {
                return self.withdraw_waiting_plans(id);
            }
        }

        if !has_intent && !self.predates_last_plan() {
            self.decide_on_finding(IncidentRef::Open(id), evaluated);
        }
    }

    fn withdraw_waiting_plans(&mut self, id: IncidentId) {
        self.records
            .withdraw_superseded(self.step.state, IncidentRef::Open(id), None);
    }

    fn decide_on_finding(&mut self, incident: IncidentRef, evaluated: &EvaluatedFinding) {
        self.decide(incident, &Proposal::FromFinding(evaluated.clone()));
    }

    /// Returns whether the metadata was read before the last plan ended. A new plan would repeat
    /// the last one.
    ///
    /// Such metadata may still show the failed broker as the leader, and the needless plan could
    /// use up an attempt (decision 6). The wait is short, because the trio leader requests a new
    /// metadata when the outcome is committed. It ends after `metadata_age_max` at the latest: the
    /// guard then says that the metadata is too old for any plan.
    pub(crate) fn predates_last_plan(&self) -> bool {
        let Some(ended_at) = self.plan_ended_at else {
            return false;
        };

        let ended_ago = self.step.now.at.since(ended_at);
        let metadata_age_max = self.step.options.policy.limits.metadata_age_max;
        self.snapshot.metadata_age > ended_ago && ended_ago < metadata_age_max
    }

    /// Returns whether the partitions of a failed broker are about to be read. Without metadata,
    /// the wait ends, so that the audit log says why Tanist does not act.
    pub(crate) fn awaits_partitions(&self, evaluated: &EvaluatedFinding) -> bool {
        let finding = &evaluated.finding;
        let is_unread = !self.snapshot.metadata_scope.covers_broker(finding.broker)
            || evaluated
                .planned
                .ruling()
                .is_some_and(names_unread_partitions);

        finding.kind.needs_failover()
            && is_unread
            && !self.may_begin_with_busy_topics(evaluated)
            && !self
                .snapshot
                .missing
                .contains(&MissingData::ClusterMetadata)
    }

    /// Returns whether a plan for the busy topics of one unreachable broker can run at once.
    ///
    /// People and the language model should judge a whole failover, and mode `observe` should show
    /// one. A broker that still runs might get no second plan, because only its busy partitions
    /// prove its failure.
    fn may_begin_with_busy_topics(&self, evaluated: &EvaluatedFinding) -> bool {
        let planned = &evaluated.planned;
        let kind = evaluated.finding.kind;
        let is_known_to_run = kind.is_gray() || kind == FindingKind::ClientListenerUnreachable;

        self.snapshot.metadata_scope.has_only_busy_topics()
            && self.step.options.policy.mode == Mode::Auto
            && !failovers_wait(self.step)
            && !is_known_to_run
            && planned.ruling() == Some(&GuardRuling::Allowed)
            && planned
                .plan()
                .is_some_and(|(plan, _)| plan.also_failed.is_empty())
    }

    fn opens_incident(&mut self, finding: &Finding) -> bool {
        // Operators know that a broker in maintenance is down. If it still is when the maintenance
        // ends, they must know.
        let in_maintenance = &self.snapshot.constraints.maintenance;
        if in_maintenance.contains(&finding.broker) {
            return false;
        }

        let grace = match finding.kind {
            FindingKind::MetadataLagging => METADATA_LAG_GRACE,
            // The nodes have a problem, and not this broker. They get one alert of their own.
            FindingKind::Unknown
                if has_only_abstentions(finding) && self.responds_to_any_node(finding.broker) =>
            {
                self.transient_findings.remove(&finding.broker);
                return false;
            }
            FindingKind::Unknown | FindingKind::ConflictingViews => TRANSIENT_FINDING_GRACE,
            _ => return true,
        };

        let now = self.step.now.at;
        let (kind, since) = self
            .transient_findings
            .entry(finding.broker)
            .or_insert((finding.kind, now));
        if *kind != finding.kind {
            *kind = finding.kind;
            *since = now;
        }

        now.since(*since) >= grace
    }

    /// Nodes that abstain count too, and so do late responses.
    fn responds_to_any_node(&self, broker: BrokerId) -> bool {
        let report_age_max = self.step.options.policy.limits.report_age_max;
        self.snapshot
            .reports
            .values()
            .filter(|received| received.age <= report_age_max)
            .filter_map(|received| received.report.brokers.get(&broker))
            .any(|seen| seen.reachability.responds())
    }

    /// Decides about a plan and records the result, unless the same decision is already recorded.
    pub(crate) fn decide(&mut self, incident: IncidentRef, proposal: &Proposal) {
        let state = self.step.state;
        let snapshot = self.snapshot;

        // For example, a failback can restore a partition that has lost its replica on that broker.
        if proposal.ruling().is_some_and(names_unread_partitions)
            && !snapshot.missing.contains(&MissingData::ClusterMetadata)
        {
            let watch = ProbeRequest::Watch(ReadScope::Cluster);
            return self.step.effects.push(Effect::Probe(watch));
        }

        let policy = &self.step.options.policy;
        let earlier = state
            .pending_approvals
            .iter()
            .find_map(|(digest, pending)| proposal.earlier(*digest, pending, snapshot, policy));
        let proposal = earlier.as_ref().unwrap_or(proposal);

        let proposed = proposal.plan().map(|(_, digest)| digest);
        let executable = proposal.executable_plan();
        // For a part of a joint plan, `record_waiting` does this.
        if !matches!(executable, Err(Inaction::InPlanFor(_))) {
            self.records.withdraw_superseded(state, incident, proposed);
        }

        let (plan, digest, ruling) = match executable {
            Ok(executable) => executable,
            Err(why) => return self.record_inaction(incident, proposal, why),
        };

        let subject = PlanContext {
            incident: incident.id(),
            finding: proposal.finding(),
            plan,
            digest,
            snapshot,
            change: None,
        };
        let Some((verdict, review)) = self.verdict(subject, ruling) else {
            return;
        };
        match verdict {
            // The wait counts from this audit record, so no limit on records may delay it.
            DecidedAction::DoNothing(why @ Inaction::AwaitsReview) => {
                return self.write_inaction(incident, proposal, why);
            }
            DecidedAction::DoNothing(why) => return self.record_inaction(incident, proposal, why),
            _ => {}
        }

        let parent = parent_plan(state, incident.id(), digest);
        let decision = proposal.decision(snapshot, verdict, review, parent);
        self.records
            .write(incident, Body::Decided(Box::new(decision)));
    }

    /// Returns the verdict and the outcome of the review.
    ///
    /// Returns nothing if the plan has to wait, or if the same verdict is already recorded.
    fn verdict(
        &mut self,
        subject: PlanContext<'_>,
        ruling: &GuardRuling,
    ) -> Option<(DecidedAction, Option<ReviewOutcome>)> {
        let policy = &self.step.options.policy;

        match ruling {
            GuardRuling::Held(objections) => {
                let why = Inaction::Held(objections.clone());
                Some((DecidedAction::DoNothing(why), None))
            }
            GuardRuling::Allowed | GuardRuling::NeedsApproval { .. }
                if policy.mode == Mode::Observe =>
            {
                let is_recorded =
                    is_would_act_recorded(self.step.state, subject.incident, subject.digest);
                if is_recorded || !self.may_record_would_act(subject.incident) {
                    return None;
                }

                let outcome = review_outcome(self.step, self.memories, subject);
                Some((DecidedAction::WouldAct, Some(outcome)))
            }
            GuardRuling::NeedsApproval {
                approvals_needed,
                expires_in,
                ..
            } => {
                if awaits_classification(subject, self.health) {
                    return None;
                }

                let action =
                    self.approval_verdict(subject, ruling, *approvals_needed, *expires_in)?;
                let outcome = review_outcome(self.step, self.memories, subject);
                Some((action, Some(outcome)))
            }
            GuardRuling::Allowed => self.allowed_verdict(subject),
        }
    }

    /// Like [`Self::verdict`], for a plan that the guard allows, outside of `observe` mode.
    fn allowed_verdict(
        &mut self,
        subject: PlanContext<'_>,
    ) -> Option<(DecidedAction, Option<ReviewOutcome>)> {
        if subject
            .incident
            .is_some_and(|id| self.has_just_run(id, subject.digest))
        {
            return None;
        }

        let memory = subject.incident.and_then(|id| self.memories.get(&id));
        if memory.is_some_and(|memory| memory.delays(&subject.plan.origin, self.step.now.at)) {
            return None;
        }

        let isolates = subject.plan.isolated_broker().is_some();
        if !isolates && has_no_attempts_left(self.step.state, subject.plan) {
            return Some((DecidedAction::DoNothing(Inaction::RetriesExhausted), None));
        }

        let can_wait = isolates || matches!(subject.plan.origin, Origin::Failback { .. });
        let outcome = if can_wait {
            awaited_outcome(self.step, self.memories, subject)?
        } else {
            match urgent_plan_wait(self.step, self.memories, subject) {
                ReviewWait::Begins => {
                    return Some((DecidedAction::DoNothing(Inaction::AwaitsReview), None));
                }
                ReviewWait::Continues => return None,
                ReviewWait::Ended(outcome) => outcome,
            }
        };

        // A person decides about a plan that the language model doubts.
        let policy = &self.step.options.policy;
        let action = match outcome {
            ReviewOutcome::Hold(_) if awaits_classification(subject, self.health) => return None,
            ReviewOutcome::Hold(_) => self.approval_verdict(
                subject,
                &GuardRuling::Allowed,
                1,
                policy.act.approval_expires,
            )?,
            ReviewOutcome::Proceed(_) => act_verdict(policy, self.snapshot.taken_at),
        };
        Some((action, Some(outcome)))
    }

    /// Returns whether this plan would repeat the last one of its incident or change too soon.
    pub(crate) fn has_just_run(&self, id: IncidentId, plan: PlanDigest) -> bool {
        self.memories
            .get(&id)
            .is_some_and(|memory| memory.has_just_run(plan, self.step.now.at))
    }

    /// Returns the verdict that asks for approval, unless people were already asked the same.
    fn approval_verdict(
        &self,
        subject: PlanContext<'_>,
        ruling: &GuardRuling,
        needed: u8,
        expires_in: Duration,
    ) -> Option<DecidedAction> {
        let pending = self.step.state.pending_approvals.get(&subject.digest);
        if pending.is_some_and(|pending| pending.unseen_followers(ruling).is_none()) {
            return None;
        }

        let expires_at = self.snapshot.taken_at.plus(expires_in);
        Some(DecidedAction::AwaitApproval {
            expires_at,
            approvals_needed: needed,
        })
    }

    fn may_record_would_act(&mut self, incident: Option<IncidentId>) -> bool {
        let Some(id) = incident else { return true };

        let now = self.step.now.at;
        let last = &mut self.memories.entry(id).or_default().would_act_at;
        if last.is_some_and(|last| now.since(last) < WOULD_ACT_INTERVAL) {
            return false;
        }

        *last = Some(now);
        true
    }

    /// Records why Tanist does not act, at first and then now and then.
    fn record_inaction(&mut self, incident: IncidentRef, proposal: &Proposal, why: Inaction) {
        // The evidence is in the audit record of that plan. A copy for each broker of a rack would
        // take megabytes.
        if let Inaction::InPlanFor(other) = why {
            // A plan that already runs for the other broker was made without this one.
            let state = self.step.state;
            let has_missed_plan = state
                .outage(other)
                .is_some_and(|outage| state.has_intent(outage.incident));
            if !has_missed_plan && let Some(id) = incident.id() {
                record_waiting(self, id, why);
            }
            return;
        }

        let state = self.step.state;
        let now = self.step.now.at;
        let Some(id) = incident.id() else {
            return self.write_inaction(incident, proposal, why);
        };
        let Some(broker) = state.broker_of(id) else {
            return self.write_inaction(incident, proposal, why);
        };

        // Each node forgets a removed broker when it reads the metadata, perhaps before the trio
        // leader does. The votes then end, but the audit record would say that Tanist waits for the
        // broker.
        if matches!(&why, Inaction::NothingToDo(kind) if kind.is_failure())
            && is_unlisted_and_silent(broker, self.snapshot)
        {
            return;
        }

        let memory = self.memories.entry(id).or_default();
        match count_inaction(state, memory, id, &why, now) {
            InactionUpdate::New => self.write_inaction(incident, proposal, why),
            InactionUpdate::Ongoing { rounds, lasted } => {
                let body = Body::InactionRepeated {
                    why,
                    rounds,
                    duration: lasted,
                };
                self.records.write(incident, body);
            }
            InactionUpdate::Nothing => {}
        }
    }

    /// Writes the decision not to act, with its evidence.
    fn write_inaction(&mut self, incident: IncidentRef, proposal: &Proposal, why: Inaction) {
        let parent = proposal
            .plan()
            .and_then(|(_, digest)| parent_plan(self.step.state, incident.id(), digest));
        let action = DecidedAction::DoNothing(why);
        let decision = proposal.decision(self.snapshot, action, None, parent);

        self.records
            .write(incident, Body::Decided(Box::new(decision)));
    }

    /// Closes an incident, unless a late request can still cost replicas. Tanist would forget where
    /// they were.
    ///
    /// The failed broker can be healthy again while another broker still holds the request of its
    /// failover (decision 5). Without the outage, the trio leader would stop watching that request,
    /// and the guard would no longer hold back changes of its partitions. The incident can close
    /// once `open_requests.rs` has recorded the end of the request.
    pub(super) fn close_incident(
        &mut self,
        id: IncidentId,
        broker: BrokerId,
        resolution: Resolution,
    ) {
        // A broker of a recreated cluster has only the ID and the address of the failed one.
        if self.snapshot.reaches_other_cluster() {
            return;
        }

        let state = self.step.state;
        let status = state.brokers.get(&broker);
        if status.is_some_and(|status| !status.open_requests.is_empty()) {
            return;
        }

        let incident = IncidentRef::Open(id);
        let inaction = self
            .memories
            .get_mut(&id)
            .and_then(|memory| memory.inaction.take());
        if let Some(body) = inaction.and_then(InactionLog::last_record) {
            self.records.write(incident, body);
        }

        for (plan, pending) in &state.pending_approvals {
            if pending.incident == id {
                let body = Body::Withdrawn {
                    plan: *plan,
                    why: Withdrawal::IncidentClosed,
                };
                self.records.write(incident, body);
            }
        }

        self.records
            .write(incident, Body::IncidentClosed { resolution });
    }
}

fn names_unread_partitions(ruling: &GuardRuling) -> bool {
    matches!(ruling, GuardRuling::Held(why) if why.contains(&Objection::PartitionsNotRead))
}

fn has_no_attempts_left(state: &State, plan: &Plan) -> bool {
    let (broker, attempts_max) = match plan.origin {
        Origin::Finding { broker, .. } => (broker, ATTEMPTS_MAX),
        // A failback has its own attempts.
        Origin::Failback { broker, .. } => (broker, 2 * ATTEMPTS_MAX),
        // Tanist never gives up cancelling a removal.
        Origin::Undo { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => return false,
    };
    state
        .outage(broker)
        .is_some_and(|outage| outage.attempts >= attempts_max)
}

/// Returns whether a failover could run if the running plan gave way.
pub(crate) fn waits_for_running_plan(evaluated: &EvaluatedFinding, state: &State) -> bool {
    let (Some((plan, digest)), Some(GuardRuling::Held(objections))) =
        (evaluated.planned.plan(), evaluated.planned.ruling())
    else {
        return false;
    };

    // An open request can last for half an hour, and ends no sooner if the running plan does.
    let ends_soon = |objection: &Objection| {
        objection.is_temporary() && !matches!(objection, Objection::OpenRequest { .. })
    };
    objections.iter().all(ends_soon)
        && !state.pending_approvals.contains_key(&digest)
        && !has_no_attempts_left(state, plan)
}

/// Returns the verdict that lets a plan run.
pub(crate) fn act_verdict(policy: &Policy, taken_at: LogTime) -> DecidedAction {
    let until = taken_at.plus(policy.cool_down());
    DecidedAction::Act {
        valid_for: PLAN_VALID_FOR,
        cool_down_until: until,
    }
}

/// Returns whether a broker was removed: it is not registered, and no partition has a replica on
/// it.
///
/// If its process is still running, somebody has to restart or stop it, so the incident stays open.
fn has_left_cluster(finding: &Finding, snapshot: &Snapshot) -> bool {
    let metadata = &snapshot.metadata;
    let is_known = !snapshot.missing.contains(&MissingData::ClusterMetadata)
        && !metadata.partitions.is_empty();
    let broker = metadata.brokers.get(&finding.broker);
    let is_registered = broker.is_some_and(|broker| broker.state != BrokerState::Unregistered);
    let has_replicas = snapshot
        .loads
        .get(&finding.broker)
        .is_some_and(|load| load.replicas > 0);

    is_known
        && !is_registered
        && !has_replicas
        && finding.kind != FindingKind::UnregisteredButRunning
}

/// Returns whether Kafka names a broker only in lists of replicas, and no node gets its responses.
fn is_unlisted_and_silent(broker: BrokerId, snapshot: &Snapshot) -> bool {
    let state = snapshot
        .metadata
        .brokers
        .get(&broker)
        .map(|known| known.state);
    let is_unlisted = matches!(
        state,
        Some(BrokerState::Unregistered | BrokerState::Unknown)
    );
    let responds = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker))
        .any(|seen| {
            matches!(
                seen.reachability,
                Reachability::Reachable | Reachability::Recovering
            )
        });

    is_unlisted && !responds
}

/// Returns whether the failure will soon be classified. The plan then changes, and an approval of
/// this one would be lost.
fn awaits_classification(subject: PlanContext<'_>, health: &ClusterHealth) -> bool {
    let Some(finding) = subject.finding else {
        return false;
    };

    finding.kind == FindingKind::LeaderUnreachable
        && health.of(finding.broker).unreachable_for < CLASSIFICATION_TIMEOUT
}

/// Returns whether nodes abstain, and no node calls the broker unreachable.
fn has_only_abstentions(finding: &Finding) -> bool {
    has_ballot(finding, Ballot::Abstained) && !has_ballot(finding, Ballot::Unreachable)
}

fn has_ballot(finding: &Finding, ballot: Ballot) -> bool {
    finding.votes.values().any(|vote| vote.ballot == ballot)
}

fn assignment_before(change: &ReplicaChange) -> OriginalAssignment {
    OriginalAssignment {
        partitions: [change.partition].into_iter().collect(),
        replicas: change.from.clone(),
        leader: None,
    }
}

/// Returns a plan with only this step. Only a reassignment gets an undo.
pub(crate) fn single_step(origin: Origin, step: ChangeStep) -> Plan {
    let undo = match &step {
        ChangeStep::Reassign { partitions } => partitions.iter().map(assignment_before).collect(),
        _ => Vec::new(),
    };

    let action = Action::Change(step);
    Plan {
        parent: None,
        also_failed: [].into(),
        origin,
        risk: action.risk(),
        steps: vec![Step {
            number: 1,
            when: StepCondition::Immediately,
            action,
            preconditions: Vec::new(),
        }],
        undo,
        records_at_risk: Vec::new(),
        left_in_isr: Vec::new(),
        choices: Vec::new(),
    }
}

/// Records why a broker or a change has to wait, at first and then now and then.
pub(crate) fn record_waiting(round: &mut DecisionContext<'_, '_>, id: IncidentId, why: Inaction) {
    let state = round.step.state;
    let now = round.step.now.at;
    let incident_ref = IncidentRef::Open(id);
    round.records.withdraw_superseded(state, incident_ref, None);

    let memory = round.memories.entry(id).or_default();
    let log = memory
        .inaction
        .get_or_insert_with(|| InactionLog::new(now, &why));
    // A step of a change has run since, or a person has overridden the reason.
    let change = state.changes.get(&ChangeId(id));
    let is_outdated = change.is_some_and(|change| change.held.is_none());
    let is_recorded = log.last_wrote(&why) && !is_outdated;
    let (rounds, duration) = match log.record_round(now, &why, is_recorded) {
        InactionUpdate::New => (1, Duration::ZERO),
        InactionUpdate::Ongoing { rounds, lasted } => (rounds, lasted),
        InactionUpdate::Nothing => return,
    };

    round.records.write(
        incident_ref,
        Body::InactionRepeated {
            why,
            rounds,
            duration,
        },
    );
}
