//! The recorded plans about which the language model has not answered yet.
//!
//! A failover runs within milliseconds, when little is known about the failure. So the model is
//! asked some seconds later. Every node keeps this list, so that a new trio leader can ask again.
//! It is no part of the replicated state, because one decision can have megabytes. A node that has
//! caught up through a Raft snapshot therefore lacks the earlier entries.

use std::time::Duration;

use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::IncidentId;
use tanist_model::basics::time::LogTime;
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::plan::Origin;
use tanist_model::failover::review::{NoReview, PlanStage, ProceedReason, ReviewOutcome};
use tanist_review::new_leaders;

/// The most plans that the list keeps, to limit its memory. If more plans wait for the language
/// model at once, the oldest is dropped and may get no review.
const PLANS_MAX: usize = 16;

/// A plan is dropped from the list after this time, because some plans never get a review of their
/// own, such as withdrawn ones. A review takes far less time.
const KEPT_FOR: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub(super) struct UnreviewedPlans {
    /// Oldest first.
    pub(super) plans: Vec<UnreviewedPlan>,
}

#[derive(Debug)]
pub(super) struct UnreviewedPlan {
    pub(super) incident: IncidentId,
    pub(super) decision: Box<Decision>,
    pub(super) stage: PlanStage,
    /// When it was recorded, in milliseconds since 1970 UTC.
    pub(super) wall_ms: u64,
    /// `None` until the plan has ended.
    pub(super) outcome: Option<OutcomeStatus>,
    /// Whether this node has asked the language model about the plan since it became the trio
    /// leader.
    pub(super) is_asked: bool,
}

impl UnreviewedPlans {
    /// Updates the list with the next committed audit record.
    pub(super) fn note(&mut self, record: &AuditRecord) {
        self.plans
            .retain(|plan| record.at.since(plan.decision.snapshot.taken_at) < KEPT_FOR);
        if matches!(record.body, Body::TrioLeaderElected) {
            for plan in &mut self.plans {
                plan.is_asked = false;
            }
        }
        let Some(incident) = record.incident else {
            return;
        };

        match &record.body {
            Body::Decided(decision) => {
                let Some(stage) = stage_if_unreviewed(decision) else {
                    return;
                };
                if self.plans.len() >= PLANS_MAX {
                    self.plans.remove(0);
                }
                self.plans.push(UnreviewedPlan {
                    incident,
                    decision: decision.clone(),
                    stage,
                    wall_ms: record.wall_ms,
                    outcome: None,
                    is_asked: false,
                });
            }
            // This plan has changed nothing, so it needs no review. The next attempt gets one
            // instead.
            Body::Outcome(outcome) if outcome.changed_nothing() => {
                self.plans
                    .retain(|plan| plan.decision.plan_digest != Some(outcome.plan));
            }
            Body::Outcome(outcome) => {
                for plan in &mut self.plans {
                    if plan.decision.plan_digest == Some(outcome.plan) {
                        plan.outcome.get_or_insert(outcome.status);
                    }
                }
            }
            Body::Review(review) => self.forget_answered(incident, review.brief.planned_at),
            _ => {}
        }
    }

    /// Returns whether a plan of this incident has run, and the trio leader has not yet asked the
    /// language model about it.
    pub(super) fn has_unasked(&self, incident: IncidentId) -> bool {
        self.plans.iter().any(|plan| {
            plan.incident == incident && plan.stage == PlanStage::HasRun && !plan.is_asked
        })
    }

    /// Drops the plan that a review is about, which is the first one made at or after `planned_at`.
    /// Also drops later plans with the same new leaders, such as a second attempt.
    fn forget_answered(&mut self, incident: IncidentId, planned_at: Option<LogTime>) {
        let Some(planned_at) = planned_at else {
            return;
        };
        let mut answered = None;
        self.plans.retain(|plan| {
            if plan.incident != incident || plan.decision.snapshot.taken_at < planned_at {
                return true;
            }

            let leaders = plan.decision.plan.as_ref().map(new_leaders);
            *answered.get_or_insert_with(|| leaders.clone()) != leaders
        });
    }
}

fn stage_if_unreviewed(decision: &Decision) -> Option<PlanStage> {
    let origin = &decision.plan.as_ref()?.origin;
    let lacks_answer = match decision.review? {
        ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview) => true,
        // The model has missed the deadline, but may still answer. A failback is the exception: it
        // has already waited for as long as an answer can take.
        ReviewOutcome::Proceed(ProceedReason::NoAnswer(NoReview::Deadline)) => {
            !matches!(origin, Origin::Failback { .. })
        }
        ReviewOutcome::Proceed(_) => false,
        // The model's doubt can be about an earlier plan. If a person must approve the present
        // plan, it needs a review of its own for that person to read.
        ReviewOutcome::Hold(_) => matches!(decision.verdict, DecidedAction::AwaitApproval { .. }),
    };
    if !lacks_answer {
        return None;
    }

    match decision.verdict {
        DecidedAction::Act { .. } => Some(PlanStage::HasRun),
        DecidedAction::WouldAct => Some(PlanStage::DryRun),
        DecidedAction::AwaitApproval { .. } => Some(PlanStage::AwaitsApproval),
        DecidedAction::DoNothing(_) => None,
    }
}
