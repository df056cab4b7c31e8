//! Carries out what operators request: approve, reject, undo, pause, resume.
//!
//! The API has already checked the operator's role. The answer follows once the audit record is
//! committed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::status::{differences, maintenance};
use crate::changes::views::reassigning_change;
use crate::context::StepContext;
use crate::failover::decision::{Proposal, act_verdict};
use crate::failover::memory::IncidentMemories;
use crate::failover::review::{PlanContext, review_outcome};
use crate::failover::story::parent_plan;
use crate::planning::{NewPlan, RequestSender};
use crate::records::{IncidentRef, RecordWriter};
use crate::state::{PendingApproval, new_maintenance};
use tanist_failover::detect::BrokerHealth;
use tanist_failover::evaluate::evaluate_broker;
use tanist_failover::plan::{plan_failback, plan_isolation, plan_undo};
use tanist_failover::policy::Mode;
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::audit::record::{Body, Withdrawal};
use tanist_model::basics::ids::{Actor, BrokerId, IncidentId};
use tanist_model::basics::input::{DigestPrefix, Reason};
use tanist_model::basics::risk::Risk;
use tanist_model::failover::broker_status::{Isolation, Phase, Proof, Transition};
use tanist_model::failover::decision::{DecidedAction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::maintenance::MAINTENANCE_MAX;
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_model::failover::review::{NoReview, ProceedReason, ReviewOutcome};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::operator::query::FailureTarget;
use tanist_model::operator::request::{AnsweredBy, OperatorRequest, RequestBody};

/// An operator's request, and what it reads and changes.
pub(crate) struct RequestContext<'a, 'b> {
    pub(crate) step: &'a mut StepContext<'b>,
    pub(crate) records: &'a mut RecordWriter,
    pub(crate) memories: &'a IncidentMemories,
    pub(crate) sender: RequestSender,
    pub(crate) request: &'a OperatorRequest,
    /// The plan of a requested change, once it is made.
    pub(crate) plan: Option<NewPlan>,
}

/// Returns whether a request must wait until earlier audit records are committed, because it
/// depends on the state after them.
///
/// Without that wait, one of two simultaneous approvals could be lost.
pub(crate) fn needs_committed_records(body: &RequestBody) -> bool {
    matches!(
        body,
        RequestBody::Approve { .. }
            | RequestBody::Undo { .. }
            | RequestBody::Isolate { .. }
            | RequestBody::Change(_)
            | RequestBody::Restart(_)
    )
}

/// When the sender of a request gets the answer.
#[derive(Debug)]
pub(crate) enum Answered {
    Now(OperatorResponse),
    /// The [`RecordWriter`] sends it when the audit records of the request are committed.
    AfterCommit,
    /// Another thread makes a plan first. The request is then carried out again, with that plan.
    AfterPlanning,
}

fn refused(why: RequestRefusal) -> Answered {
    Answered::Now(OperatorResponse::Refused(why))
}

impl<'b> RequestContext<'_, 'b> {
    /// Carries out the request.
    pub(crate) fn carry_out(&mut self) -> Answered {
        let by = self.request.by.clone();
        let request = self.request.id;
        match &self.request.body {
            RequestBody::Approve { digest, reason } => self.approve(digest, reason.clone()),
            RequestBody::Reject { digest, reason } => self.reject(digest, reason.text()),
            RequestBody::Undo { incident } => self.undo(*incident),
            RequestBody::Isolate { broker } => self.isolate(*broker),
            RequestBody::Pause { reason } => {
                let body = Body::Paused {
                    by,
                    reason: reason.text().to_owned(),
                    request,
                };
                let answer = OperatorResponse::Done {
                    record: None,
                    plan: None,
                    reassigning: reassigning_change(self.step),
                };
                self.record_and_answer(IncidentRef::None, body, answer)
            }
            RequestBody::Resume => self.resume(),
            RequestBody::BeginMaintenance {
                brokers,
                lasts,
                reason,
            } => self.begin_maintenance(brokers, *lasts, reason.text()),
            RequestBody::EndMaintenance { brokers } => self.end_maintenance(brokers),
            RequestBody::Change(command) => self.carry_out_change(command),
            RequestBody::Restart(command) => match self.record_restart(command) {
                Ok(()) => Answered::AfterCommit,
                Err(why) => refused(why),
            },
            // All other requests change nothing, and other parts of Tanist answer them. They should
            // not arrive here.
            other => {
                let answered_by = other.rule().answered_by;
                debug_assert_ne!(
                    answered_by,
                    AnsweredBy::TrioLeadersController,
                    "{other:?} is not carried out"
                );
                refused(RequestRefusal::Unanswered)
            }
        }
    }

    /// Returns who has made the request. A request from outside never counts as Tanist's own,
    /// whatever name it carries.
    pub(super) fn actor(&self) -> Actor {
        match self.sender {
            RequestSender::Tanist => Actor::Tanist,
            _ => Actor::Person(self.request.by.clone()),
        }
    }

    /// Writes an audit record, and answers "done" once it is committed.
    fn record(&mut self, incident: IncidentRef, body: Body, plan: Option<PlanDigest>) -> Answered {
        self.record_and_answer(
            incident,
            body,
            OperatorResponse::Done {
                record: None,
                plan,
                reassigning: None,
            },
        )
    }

    pub(super) fn record_and_answer(
        &mut self,
        incident: IncidentRef,
        body: Body,
        answer: OperatorResponse,
    ) -> Answered {
        self.records.write_for(self.sender, incident, body, answer);
        Answered::AfterCommit
    }

    fn resume(&mut self) -> Answered {
        if self.step.observations.votes_alone {
            return Answered::Now(OperatorResponse::Refused(RequestRefusal::NoSecondNode));
        }

        if self.step.state.operator_pause.is_some() {
            let body = Body::Resumed {
                by: self.request.by.clone(),
                request: self.request.id,
            };
            return self.record(IncidentRef::None, body, None);
        }

        Answered::Now(
            match self.step.observations.paused_by_file(self.step.state) {
                Some((node, _)) => OperatorResponse::Refused(RequestRefusal::PausedByFile { node }),
                None => OperatorResponse::Done {
                    record: None,
                    plan: None,
                    reassigning: None,
                },
            },
        )
    }

    /// Begins the maintenance of brokers and demotes them. Answers with all brokers that are then
    /// in maintenance.
    fn begin_maintenance(
        &mut self,
        brokers: &BTreeSet<BrokerId>,
        lasts: Duration,
        reason: &str,
    ) -> Answered {
        if let Some(unknown) = self.unknown_broker(brokers) {
            return unknown;
        }

        let by = self.request.by.clone();
        let reason = reason.to_owned();
        let lasts = lasts.min(MAINTENANCE_MAX);
        let new = new_maintenance(
            &by,
            &reason,
            lasts,
            self.step.log_time,
            self.step.now.wall_ms,
        );

        let mut all = maintenance(self.step);
        all.extend(brokers.iter().map(|broker| (*broker, new.clone())));
        let body = Body::MaintenanceBegan {
            brokers: brokers.clone(),
            lasts,
            by,
            reason,
            request: self.request.id,
        };

        self.records.write_for(
            self.sender,
            IncidentRef::None,
            body,
            OperatorResponse::Maintenance(all),
        );

        // The maintenance begins even if the demotion cannot be planned. `tanist status` then shows
        // that the brokers are not demoted.
        if self.step.options.policy.mode != Mode::Observe
            && let Ok(demotion) = self.demotion_for_work(brokers.clone())
        {
            self.records.write(IncidentRef::New, demotion);
        }

        Answered::AfterCommit
    }

    /// Returns a "not found" answer if one of these brokers is not in the cluster.
    fn unknown_broker(&self, brokers: &BTreeSet<BrokerId>) -> Option<Answered> {
        // If the metadata is not known yet, trust the operator.
        let known = &self.step.metadata()?.brokers;
        if known.is_empty() {
            return None;
        }

        let unknown = brokers.iter().find(|broker| !known.contains_key(broker))?;
        let target = FailureTarget::Broker(*unknown);
        let known = known.keys().copied().map(FailureTarget::Broker).collect();
        Some(Answered::Now(OperatorResponse::NotFound(
            NotFound::FailureTarget { target, known },
        )))
    }

    fn end_maintenance(&mut self, brokers: &BTreeSet<BrokerId>) -> Answered {
        let mut all = maintenance(self.step);
        if let Some(other) = brokers.iter().find(|broker| !all.contains_key(broker)) {
            return Answered::Now(OperatorResponse::NotFound(NotFound::Maintenance(*other)));
        }

        all.retain(|broker, _| !brokers.contains(broker));
        let body = Body::MaintenanceEnded {
            brokers: brokers.clone(),
            by: self.request.by.clone(),
            request: self.request.id,
        };
        self.record_and_answer(IncidentRef::None, body, OperatorResponse::Maintenance(all))
    }

    fn reject(&mut self, prefix: &DigestPrefix, reason: &str) -> Answered {
        let (plan, pending) = match self.find_pending_approval(prefix) {
            Ok(found) => found,
            Err(answer) => return Answered::Now(answer),
        };

        let body = Body::Rejected {
            plan,
            by: self.request.by.clone(),
            reason: reason.to_owned(),
            request: self.request.id,
        };

        self.record(IncidentRef::Open(pending.incident), body, Some(plan))
    }

    /// Approves a plan. If enough people have approved it, records the intent to run it.
    fn approve(&mut self, prefix: &DigestPrefix, reason: Option<Reason>) -> Answered {
        let policy = &self.step.options.policy;
        let by = &self.request.by;
        if policy.mode == Mode::Observe {
            return refused(RequestRefusal::ObserveOnly);
        }

        let (plan, pending) = match self.find_pending_approval(prefix) {
            Ok(found) => found,
            Err(answer) => return Answered::Now(answer),
        };
        if self.step.log_time >= pending.expires_at {
            return refused(RequestRefusal::Expired { plan });
        }
        if pending.approvals.contains(by) {
            return refused(RequestRefusal::AlreadyApproved { by: by.clone() });
        }

        let is_own = pending.plan.origin.requester() == Some(by);
        if policy.approval.second_person && is_own {
            return refused(RequestRefusal::OwnRequest { by: by.clone() });
        }

        let snapshot = self.step.assemble();
        let new = self
            .plan_again(pending, &snapshot)
            .map(|new| new.earlier(plan, pending, &snapshot, policy).unwrap_or(new));
        let Some(proposal) = new
            .as_ref()
            .filter(|new| new.plan().is_some_and(|(_, digest)| digest == plan))
        else {
            return self.answer_superseded(plan, pending, new.as_ref());
        };

        if let Some(GuardRuling::Held(objections)) = proposal.ruling() {
            return refused(RequestRefusal::Held(objections.clone()));
        }

        // Refuse the approval if followers now block the plan for a reason that people were not
        // shown. An approval accepts only the reasons that were shown. People see the new one when
        // they request the undo again, or, for a failover, after the next decision round.
        if let Some(followers) = proposal
            .ruling()
            .and_then(|new| pending.unseen_followers(new))
        {
            let objection = Objection::WouldStallOrTruncate(followers.clone());
            return refused(RequestRefusal::Held(vec![objection]));
        }

        let incident = IncidentRef::Open(pending.incident);
        let approved = Body::Approved {
            plan,
            by: by.clone(),
            reason,
            request: self.request.id,
        };

        let approvals = u8::try_from(pending.approvals.len())
            .unwrap_or(u8::MAX)
            .saturating_add(1);
        let missing = pending.approvals_required.saturating_sub(approvals);
        if missing > 0 {
            let answer = OperatorResponse::MoreApprovalsNeeded { plan, missing };
            return self.record_and_answer(incident, approved, answer);
        }

        let _ = self.record(incident, approved, Some(plan));
        let decision = self.decision(
            pending.incident,
            proposal,
            &snapshot,
            act_verdict(policy, snapshot.taken_at),
        );
        self.record(incident, decision, Some(plan))
    }

    /// Returns the plan that Tanist would propose now. If its digest is still the same, nothing
    /// relevant has changed.
    fn plan_again(&self, pending: &PendingApproval, snapshot: &Snapshot) -> Option<Proposal> {
        let policy = &self.step.options.policy;
        let state = self.step.state;
        let original = state.original_orders_of(state.broker_of(pending.incident)?);

        let plan = match &pending.plan.origin {
            Origin::Finding { broker, .. } => {
                return evaluate_broker(*broker, snapshot, policy).map(Proposal::FromFinding);
            }
            Origin::Failback { broker, incident } => {
                plan_failback(*broker, *incident, &original, snapshot, policy)
            }
            Origin::Undo { incident, by } => plan_undo(*incident, by, &original, snapshot, policy),
            Origin::Isolation { broker, .. } => {
                // A broker that has recovered needs no isolation.
                self.ongoing_incident(*broker, snapshot)?;
                Ok(pending.plan.clone())
            }
            // A change is approved as a whole, before its first step.
            Origin::Change { .. } => return None,
            // The cancellation of an unwanted replica removal never waits for an approval.
            Origin::UnwantedRemoval { .. } => return None,
        };

        plan.ok()
            .map(|plan| Proposal::guarded(plan, snapshot, policy))
    }

    fn answer_superseded(
        &mut self,
        plan: PlanDigest,
        pending: &PendingApproval,
        new: Option<&Proposal>,
    ) -> Answered {
        let new = new.and_then(Proposal::plan);
        let by = new.map(|(_, digest)| digest);
        let difference = differences(&pending.plan, new.map(|(plan, _)| plan));
        let body = Body::Withdrawn {
            plan,
            why: Withdrawal::Superseded { by },
        };
        let answer = OperatorResponse::Superseded {
            plan,
            by,
            difference,
        };

        self.record_and_answer(IncidentRef::Open(pending.incident), body, answer)
    }

    /// Restores the replica orders from before an incident, after an approval if the guard asks for
    /// one.
    ///
    /// If the broker is suspected and has no leadership to get back, no canary partition can prove
    /// that it works. The person's request then clears the suspicion.
    fn undo(&mut self, id: IncidentId) -> Answered {
        let policy = &self.step.options.policy;
        let snapshot = self.step.assemble();
        let broker = self.step.state.broker_of(id);
        let original = broker
            .map(|broker| self.step.state.original_orders_of(broker))
            .unwrap_or_default();
        let planned = plan_undo(id, &self.request.by, &original, &snapshot, policy);

        if let Some(broker) = broker
            && snapshot.may_lead(broker).is_suspected()
            && planned == Err(NoPlan::NothingToRestore)
            && self.ongoing_incident(broker, &snapshot).is_none()
        {
            let transition = Transition::Cleared(Proof::PersonAgrees(self.request.by.clone()));
            return self.record(
                IncidentRef::Open(id),
                Body::BrokerChanged { broker, transition },
                None,
            );
        }

        if policy.mode == Mode::Observe {
            return refused(RequestRefusal::ObserveOnly);
        }
        if original.is_empty() {
            return Answered::Now(OperatorResponse::NotFound(NotFound::Incident(id)));
        }

        let proposal = match planned {
            Ok(plan) => Proposal::guarded(plan, &snapshot, policy),
            Err(why) => return refused(RequestRefusal::NoPlan(why)),
        };
        self.run_or_await_approval(id, &proposal, &snapshot)
    }

    /// Runs `isolate.command` for a broker that has failed, after an approval if the guard asks for
    /// one.
    fn isolate(&mut self, broker: BrokerId) -> Answered {
        if let Some(unknown) = self.unknown_broker(&[broker].into()) {
            return unknown;
        }

        let options = self.step.options;
        if options.policy.mode == Mode::Observe {
            return refused(RequestRefusal::ObserveOnly);
        }
        if options.isolate_after.is_none() {
            return refused(RequestRefusal::NoIsolateCommand { node: options.me });
        }

        let snapshot = self.step.assemble();
        let Some(id) = self.ongoing_incident(broker, &snapshot) else {
            return refused(RequestRefusal::NotFailed(broker));
        };

        let status = snapshot.constraints.brokers.get(&broker);
        if status.is_some_and(|status| {
            status.phase() == Some(&Phase::Isolated) && status.isolation == Some(Isolation::Done)
        }) {
            return refused(RequestRefusal::AlreadyIsolated(broker));
        }

        let origin = Origin::Isolation {
            broker,
            by: self.request.by.clone(),
        };
        let plan = plan_isolation(origin, broker, Vec::new());
        let proposal = Proposal::guarded(plan, &snapshot, &options.policy);
        self.run_or_await_approval(id, &proposal, &snapshot)
    }

    /// Returns the incident of a broker that is still failing. `None` if the broker has recovered,
    /// although its incident then stays open until the failback.
    fn ongoing_incident(&self, broker: BrokerId, snapshot: &Snapshot) -> Option<IncidentId> {
        let id = snapshot.outage(broker)?.incident;
        let health = BrokerHealth::judge(broker, snapshot, &self.step.options.policy);

        // Count a lag in the metadata log as a failure too. It is the only sign of a hung disk
        // while no client writes.
        let has_finding = health.finding.is_some_and(|found| {
            found.kind.needs_failover() || found.kind == FindingKind::MetadataLagging
        });
        (has_finding || health.has_lost_followers).then_some(id)
    }

    /// Records the intent to run a plan that a person has asked for, or that it waits for an
    /// approval.
    fn run_or_await_approval(
        &mut self,
        id: IncidentId,
        proposal: &Proposal,
        snapshot: &Snapshot,
    ) -> Answered {
        let policy = &self.step.options.policy;
        let Ok((_, plan, ruling)) = proposal.executable_plan() else {
            return Answered::Now(OperatorResponse::NotFound(NotFound::Incident(id)));
        };

        let (action, answer) = match *ruling {
            GuardRuling::Held(ref objections) => {
                return refused(RequestRefusal::Held(objections.clone()));
            }
            GuardRuling::Allowed => (
                act_verdict(policy, snapshot.taken_at),
                OperatorResponse::Done {
                    record: None,
                    plan: Some(plan),
                    reassigning: None,
                },
            ),
            GuardRuling::NeedsApproval {
                approvals_needed,
                expires_in,
                ..
            } => (
                DecidedAction::AwaitApproval {
                    expires_at: snapshot.taken_at.plus(expires_in),
                    approvals_needed,
                },
                OperatorResponse::PendingApproval {
                    plan,
                    approvals_needed,
                    blocking_followers: ruling.blocking_followers().cloned(),
                },
            ),
        };

        let decision = self.decision(id, proposal, snapshot, action);
        self.record_and_answer(IncidentRef::Open(id), decision, answer)
    }

    /// Returns the audit record of a decision that an operator has made.
    fn decision(
        &self,
        id: IncidentId,
        proposal: &Proposal,
        snapshot: &Snapshot,
        action: DecidedAction,
    ) -> Body {
        let mut review = None;
        let mut parent = None;
        if let Some((plan, digest)) = proposal.plan() {
            let subject = PlanContext {
                incident: Some(id),
                finding: proposal.finding(),
                plan,
                digest,
                snapshot,
                change: None,
            };
            review = Some(match review_outcome(self.step, self.memories, subject) {
                // A plan with this risk normally waits for its review, but the person has decided
                // before it arrived. Record that the model did not answer in time.
                ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview)
                    if plan.risk > Risk::Reversible =>
                {
                    ReviewOutcome::Proceed(ProceedReason::NoAnswer(NoReview::Deadline))
                }
                outcome => outcome,
            });

            parent = parent_plan(self.step.state, Some(id), digest);
        }

        Body::Decided(Box::new(
            proposal.decision(snapshot, action, review, parent),
        ))
    }

    /// Finds the plan that waits for approval and whose digest has this prefix.
    fn find_pending_approval(
        &self,
        prefix: &DigestPrefix,
    ) -> Result<(PlanDigest, &'b PendingApproval), OperatorResponse> {
        let state = self.step.state;
        let found: Vec<_> = state
            .pending_approvals
            .iter()
            .filter(|(plan, _)| prefix.matches(plan))
            .collect();

        match found.as_slice() {
            [] => Err(self.explain_missing(prefix)),
            [(plan, pending)] => Ok((**plan, pending)),
            plans => {
                let plans = plans.iter().map(|(plan, _)| **plan).collect();
                Err(OperatorResponse::NotFound(NotFound::Ambiguous(plans)))
            }
        }
    }

    /// Tells why a plan does not wait for approval: it was replaced, has expired, or never existed.
    fn explain_missing(&self, prefix: &DigestPrefix) -> OperatorResponse {
        let state = self.step.state;
        let Some(withdrawn) = state
            .withdrawn_plans
            .iter()
            .rev()
            .find(|plan| prefix.matches(&plan.digest))
        else {
            return OperatorResponse::NotFound(NotFound::Plan(prefix.clone()));
        };

        let plan = withdrawn.digest;
        if withdrawn.reason == Withdrawal::Expired {
            return OperatorResponse::Refused(RequestRefusal::Expired { plan });
        }

        let new = state
            .pending_approvals
            .iter()
            .find(|(_, pending)| pending.incident == withdrawn.incident);
        let difference = differences(&withdrawn.plan, new.map(|(_, pending)| &pending.plan));
        OperatorResponse::Superseded {
            plan,
            by: new.map(|(digest, _)| *digest),
            difference,
        }
    }
}
