//! Decides what happens with a plan: Tanist runs it, asks a person, or only records it.
//!
//! On the path of a crash, the trio leader passes in each finding (the diagnosis of one broker)
//! with its plan and the guard's ruling. This file opens or updates the broker's incident, and
//! derives a verdict from the ruling, the mode and the language model's review. The verdict becomes
//! an audit record, which `records.rs` proposes to Raft next. A verdict to act is called an intent:
//! its plan runs once the audit record is committed.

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

/// How long an `Unknown` or `ConflictingViews` finding must last before it opens an incident. Such
/// findings also appear at startup and while a broker flaps, but then end sooner.
const TRANSIENT_FINDING_GRACE: Duration = Duration::from_secs(2);

/// How long a broker that responds must lag in the metadata log before that opens an incident. A
/// healthy broker lags for a quarter of a second after a burst of metadata records, or while it
/// looks for a new active controller. A broker's session lasts at least 3 s.
const METADATA_LAG_GRACE: Duration = Duration::from_millis(500);

/// The shortest time between two audit records in which mode `observe` says what it would do about
/// an incident. The candidates' scores change a little in each round, and the plan can change too.
const WOULD_ACT_INTERVAL: Duration = Duration::from_secs(10);

/// How long Tanist waits for the diagnosis of an unreachable leader before it asks for an approval
/// without one. The diagnosis depends on whether the broker fetches new metadata records. Kafka
/// writes two per second, so it takes longer only if the controllers are electing or unreachable.
const CLASSIFICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// What the trio leader decides about: a plan with the guard's ruling, or a finding without a plan.
#[derive(Debug, Clone)]
pub(crate) enum Proposal {
    /// The plan that handles a finding, or the reason why there is none.
    FromFinding(EvaluatedFinding),
    /// A failback, a step of a change, or a plan that a person has asked for.
    Other(GuardedPlan),
    /// An earlier plan that already waits for an approval, and does the same as the newest plan. It
    /// is kept so that people are not asked again (`waiting_plan.rs`).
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

    /// Returns a proposal that keeps the plan in `pending`, which waits for an approval, in place
    /// of this newer plan. The guard checks the waiting plan again.
    ///
    /// Returns `None` if the two plans are identical or have different effects, or if the guard
    /// holds the waiting plan and rules differently on the new one.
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

        // If the guard holds both plans for the same reasons, such as a pause, keep the waiting
        // plan. Replacing it would only ask people a second time.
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

/// For each broker, the kind of a finding that opens an incident only if it lasts, and the time at
/// which it began.
pub(crate) type TransientFindings = BTreeMap<BrokerId, (FindingKind, Timestamp)>;

/// What one decision round reads and changes.
pub(crate) struct DecisionContext<'a, 'b> {
    pub(crate) step: &'a mut StepContext<'b>,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) health: &'a ClusterHealth,
    pub(crate) records: &'a mut RecordWriter,
    pub(crate) memories: &'a mut IncidentMemories,
    pub(crate) transient_findings: &'a mut TransientFindings,
    /// When the last plan that this trio leader ran has ended. `None` if none has.
    pub(crate) plan_ended_at: Option<Timestamp>,
}

impl DecisionContext<'_, '_> {
    /// Handles the finding about one broker: opens or updates the broker's incident, and decides
    /// about the finding's plan. Closes the incident if the broker has left the cluster.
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

        // A person may have rejected this broker's failover, or been asked about the records that
        // it would delete. The audit record of a new finding can end that rejection or question,
        // but the guard has ruled before that record exists. So after writing such a record, leave
        // the decision to a later round.
        let is_left_to_person = state
            .repair(finding.broker)
            .is_some_and(|repair| repair.fault_left_to_person.is_some());

        if !has_intent && self.health.of(finding.broker).has_failed_again {
            self.records
                .write(IncidentRef::Open(id), Body::FailedAgain(finding.clone()));
            if is_left_to_person {
                return self.withdraw_waiting_plans(id);
            }

            // The new failure gets its own count of attempts and its own review, but only once its
            // audit record is committed. Until then, the planner also mistakes a broker that leads
            // nothing for one that has returned to its ISRs. So decide in this round only if none
            // of that matters.
            if outage.attempts < ATTEMPTS_MAX
                && !failovers_wait(self.step)
                && finding.leaders_to_replace() > 0
                && !self.predates_last_plan()
            {
                self.decide_on_finding(IncidentRef::Open(id), evaluated);
            }
            return;
        }

        // A failover changes the signs that a broker shows, so a later finding does not replace the
        // outage's cause. The exception is `LeaderUnreachable`, which is only a first diagnosis.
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

    /// Returns whether the metadata was read before the last plan ended. A plan made from that
    /// metadata would repeat the last one, so the caller waits.
    ///
    /// Such metadata may still show the failed broker as the leader, and the needless plan could
    /// use up one of the failover's few attempts (decision 6). The wait is short, because the trio
    /// leader requests new metadata when the last plan's outcome is committed. It ends after
    /// `metadata_age_max` at the latest: the guard then says that the metadata is too old for any
    /// plan.
    pub(crate) fn predates_last_plan(&self) -> bool {
        let Some(ended_at) = self.plan_ended_at else {
            return false;
        };

        let ended_ago = self.step.now.at.since(ended_at);
        let metadata_age_max = self.step.options.policy.limits.metadata_age_max;
        self.snapshot.metadata_age > ended_ago && ended_ago < metadata_age_max
    }

    /// Returns whether a failover should wait until the metadata of the failed broker's partitions
    /// has been read. In a large cluster, a reading covers only some partitions.
    ///
    /// The wait ends if Tanist has no recent metadata at all, so that the audit log can say why
    /// Tanist does not act.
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

    /// Returns whether the failover of one unreachable broker can begin with its busy topics,
    /// before the metadata of its other topics has been read. A second plan then covers these.
    ///
    /// A failover is not split if a person or the language model must judge it first, or in mode
    /// `observe`, because they should see the whole plan. Nor is it split if the broker still runs.
    /// Only the busy partitions prove the failure of such a broker, so it might get no second plan.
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
        // Operators expect a broker in maintenance to be down, so it gets no incident. If it is
        // still down when the maintenance ends, the incident opens then.
        let in_maintenance = &self.snapshot.constraints.maintenance;
        if in_maintenance.contains(&finding.broker) {
            return false;
        }

        let grace = match finding.kind {
            FindingKind::MetadataLagging => METADATA_LAG_GRACE,
            // The broker responds, and is `Unknown` only because nodes abstain from voting. That is
            // a problem of the Tanist nodes, which has an alert of its own.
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

    /// Returns whether any node gets responses from the broker, even late ones. Nodes that abstain
    /// from voting count too.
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

        // The plan affects partitions that the last reading of the metadata did not cover, so read
        // the whole cluster first. For example, a failback can restore a partition that no longer
        // has a replica on the recovered broker.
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
        // Withdraw the incident's older plans that wait for an approval. If this broker is covered
        // by another broker's plan, `record_waiting` withdraws them instead.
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
            // The wait for the review is timed from this audit record. So write it at once, and not
            // through `record_inaction`, which can delay or skip audit records.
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

    /// Returns what Tanist does with a plan, given the guard's ruling and the mode. Also returns
    /// the outcome of the language model's review, if the verdict has one.
    ///
    /// Returns `None` if the plan has to wait, or if the same verdict is already recorded.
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
                if is_recorded || !self.may_record_would_act(subject) {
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

    /// Returns the verdict and the outcome of the review for a plan that the guard allows, in a
    /// mode other than `observe`. Returns `None` if the plan has to wait, or if people were already
    /// asked to approve it.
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

    /// Returns whether exactly this plan has just run for the incident or change `id`. The brokers'
    /// metadata may not show its result yet, so it must not run again now.
    pub(crate) fn has_just_run(&self, id: IncidentId, plan: PlanDigest) -> bool {
        self.memories
            .get(&id)
            .is_some_and(|memory| memory.has_just_run(plan, self.step.now.at))
    }

    /// Returns the verdict that asks people to approve a plan. Returns `None` if the plan already
    /// waits for an approval, and the ruling has no new obstacle that people must see.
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

    /// Returns whether mode `observe` may record this plan now. The first plan that replaces a silent
    /// leader is recorded at once, because the estimate for mode `auto` depends on its time.
    fn may_record_would_act(&mut self, subject: PlanContext<'_>) -> bool {
        let Some(id) = subject.incident else {
            return true;
        };

        let now = self.step.now.at;
        let is_left_to_kafka = subject.plan.leaves_election_to_kafka();
        let last = &mut self.memories.entry(id).or_default().would_act_at;
        if last.is_some_and(|(at, was_left_to_kafka)| {
            now.since(at) < WOULD_ACT_INTERVAL && (is_left_to_kafka || !was_left_to_kafka)
        }) {
            return false;
        }

        *last = Some((now, is_left_to_kafka));
        true
    }

    /// Writes an audit record that says why Tanist does not act. While the reason stays the same,
    /// only a short audit record repeats it from time to time.
    fn record_inaction(&mut self, incident: IncidentRef, proposal: &Proposal, why: Inaction) {
        // This broker has failed together with another one, whose plan covers both. The audit
        // record of that plan has the evidence. Repeating it for each broker of a rack would take
        // megabytes.
        if let Inaction::InPlanFor(other) = why {
            // If a plan for the other broker is already running, it was made without this broker.
            // The audit log must then not say that it covers this broker.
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

        // Record nothing about a broker that seems to have been removed from the cluster. Each node
        // forgets such a broker when it reads the metadata, perhaps before the trio leader does.
        // The nodes then stop voting on the broker, and the audit record would wrongly say that
        // Tanist waits for it.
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

    /// Closes an incident, unless a request of its failover got no response and may still reach
    /// Kafka. Such a late request can remove replicas, and Tanist must remember where they were.
    ///
    /// The failed broker can be healthy again while another broker still holds that request
    /// (decision 5). If the incident were closed, the trio leader would stop watching the request,
    /// and the guard would no longer hold back changes of its partitions. The incident can close
    /// once `open_requests.rs` has recorded the end of the request.
    pub(super) fn close_incident(
        &mut self,
        id: IncidentId,
        broker: BrokerId,
        resolution: Resolution,
    ) {
        // If the brokers that respond belong to another Kafka cluster, the failed broker has not
        // recovered. A broker of a recreated cluster only has the same ID and address.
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
        // Failover and failback share one counter. Twice the limit leaves attempts for the
        // failback, even if the failover has used all of its own.
        Origin::Failback { broker, .. } => (broker, 2 * ATTEMPTS_MAX),
        // These plans have no limit of attempts. In particular, Tanist never gives up cancelling an
        // unwanted removal of replicas.
        Origin::Undo { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => return false,
    };
    state
        .outage(broker)
        .is_some_and(|outage| outage.attempts >= attempts_max)
}

/// Returns whether a failover could start soon if the running plan stopped: the guard holds it only
/// for reasons that pass by themselves, it waits for no approval, and it has attempts left.
pub(crate) fn waits_for_running_plan(evaluated: &EvaluatedFinding, state: &State) -> bool {
    let (Some((plan, digest)), Some(GuardRuling::Held(objections))) =
        (evaluated.planned.plan(), evaluated.planned.ruling())
    else {
        return false;
    };

    // `OpenRequest` (an earlier failover request got no response) is temporary too. But it can last
    // for half an hour, and stopping the running plan does not shorten it.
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
/// Returns `false` if the broker's process is still running. Somebody has to restart or stop it, so
/// its incident must stay open.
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

/// Returns whether a leader has only just become unreachable, so that Tanist will soon know the
/// cause. The plan changes with that diagnosis, and an approval of the present plan would be lost.
fn awaits_classification(subject: PlanContext<'_>, health: &ClusterHealth) -> bool {
    let Some(finding) = subject.finding else {
        return false;
    };

    finding.kind == FindingKind::LeaderUnreachable
        && health.of(finding.broker).unreachable_for < CLASSIFICATION_TIMEOUT
}

/// Returns whether at least one node abstains from voting, and no node votes that the broker is
/// unreachable.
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

/// Returns a plan that consists of one step of a change. Only a reassignment gets an undo.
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
        next_leaders: Vec::new(),
    }
}

/// Writes an audit record that says why the incident or change `id` has to wait, and repeats it
/// from time to time while the reason lasts. Also withdraws the plans that Tanist has offered for
/// approval there.
pub(crate) fn record_waiting(round: &mut DecisionContext<'_, '_>, id: IncidentId, why: Inaction) {
    let state = round.step.state;
    let now = round.step.now.at;
    let incident_ref = IncidentRef::Open(id);
    round.records.withdraw_superseded(state, incident_ref, None);

    let memory = round.memories.entry(id).or_default();
    let log = memory
        .inaction
        .get_or_insert_with(|| InactionLog::new(now, &why));
    // A change forgets why it was held when one of its steps runs, or when a person overrides the
    // reason. The same reason must then be recorded again.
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
