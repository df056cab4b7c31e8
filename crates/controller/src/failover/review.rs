//! Asks the language model for reviews. A plan that is not urgent waits some seconds for its
//! review, and is left to a person if the model has a doubt. A failover waits only if the operator
//! has set `llm.failover_waits`.

use std::time::Duration;

use super::memory::{FailoverChoice, IncidentMemories, ReviewRequest};
use super::story::write_stop;
use crate::context::{LlmReview, StepContext};
use crate::event::Effect;
use crate::timing::TICK_INTERVAL;
use crate::unreviewed::UnreviewedPlan;
use tanist_failover::timing::ROUND_INTERVAL;
use tanist_model::audit::change::Change;
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::IncidentId;
use tanist_model::failover::broker_status::BrokerOutage;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::plan::{Action, Plan, PlanDigest};
use tanist_model::failover::review::{
    NoReview, PlanStage, ProceedReason, Review, ReviewBrief, ReviewOutcome,
};
use tanist_model::failover::snapshot::Snapshot;
use tanist_review::{
    about_candidates, build_brief, build_change_brief, change_checked_as, hindsight, new_leaders,
    plan_checked_as,
};

/// How many review requests are remembered for one incident. In mode `observe`, the best leaders
/// can change all the time, and with them the plan.
const REVIEWS_MAX: usize = 64;

/// If a plan has not been seen waiting for its review for this long, its wait begins anew. A
/// waiting plan is checked several times a second.
const WAIT_GAP_MAX: Duration = Duration::from_secs(5);

/// If a plan has not waited for its review, the review is requested this long after the decision.
/// By then, the metadata log shows whether the broker has crashed.
const HINDSIGHT_AFTER: Duration = Duration::from_secs(3);

/// How long the review of a plan is put off at most, while the plan still runs or writes are still
/// stopped. It takes two readings of the log end offsets to see that writes work again.
const HINDSIGHT_AFTER_MAX: Duration = LOG_END_OFFSET_INTERVAL.saturating_mul(2);

/// A plan and the facts behind it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlanContext<'a> {
    /// The plan's incident. `None` while the incident is being opened.
    pub(crate) incident: Option<IncidentId>,
    /// The finding that the plan handles, if any.
    pub(crate) finding: Option<&'a Finding>,
    pub(crate) plan: &'a Plan,
    pub(crate) digest: PlanDigest,
    /// The snapshot on which the plan is based.
    pub(crate) snapshot: &'a Snapshot,
    /// The change whose first step this plan carries out, if any.
    pub(crate) change: Option<&'a Change>,
}

/// How far a plan is with the wait for its review.
pub(super) enum ReviewWait {
    /// A failover is about to wait for its review. An audit record must say so first.
    Begins,
    Continues,
    Ended(ReviewOutcome),
}

/// Asks for a review of a plan that has not begun, unless this trio leader has asked already.
pub(crate) fn request_review_once(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,
    subject: PlanContext<'_>,
) {
    if !needs_request(context, memories, subject) {
        return;
    }

    let brief = match subject.change {
        Some(change) => {
            let mut brief = change_brief(context, change);
            brief
                .statements
                .extend(about_candidates(subject.plan, subject.snapshot));
            brief
        }
        None if failover_choice(context, subject).is_some() => plan_brief(
            context,
            subject,
            PlanStage::FailoverWaits,
            context.now.wall_ms,
        ),
        None => plan_brief(context, subject, PlanStage::CanWait, context.now.wall_ms),
    };
    request_review(context, memories, subject, brief);
}

/// Requests the reviews that are due for recorded plans that did not wait for one. That includes
/// the plans of earlier trio leaders.
pub(crate) fn request_due_reviews(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,

    now: &Snapshot,
) {
    let mut plans = std::mem::take(&mut context.observations.unreviewed.plans);
    for unreviewed in &mut plans {
        if !unreviewed.is_asked && is_due(context, unreviewed) {
            unreviewed.is_asked = true;
            request_recorded(context, memories, unreviewed, now);
        }
    }
    context.observations.unreviewed.plans = plans;
}

fn is_due(context: &StepContext<'_>, unreviewed: &UnreviewedPlan) -> bool {
    let decision = &unreviewed.decision;
    if unreviewed.stage == PlanStage::AwaitsApproval {
        let pending = &context.state.pending_approvals;
        return decision
            .plan_digest
            .is_some_and(|digest| pending.contains_key(&digest));
    }

    let lacks_result = unreviewed.outcome.is_none()
        || matches!(
            write_stop(context.state, unreviewed.incident),
            WriteStop::Ongoing(_)
        );
    let delay = if unreviewed.stage == PlanStage::HasRun && lacks_result {
        HINDSIGHT_AFTER_MAX
    } else {
        HINDSIGHT_AFTER
    };
    context.log_time.since(decision.snapshot.taken_at) >= delay
}

fn request_recorded(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,
    unreviewed: &UnreviewedPlan,
    now: &Snapshot,
) {
    let decision = &unreviewed.decision;
    let (Some(plan), Some(digest)) = (&decision.plan, decision.plan_digest) else {
        return;
    };
    let subject = PlanContext {
        incident: Some(unreviewed.incident),
        finding: decision.finding.as_ref(),
        plan,
        digest,
        snapshot: &decision.snapshot,
        change: None,
    };
    if !needs_request(context, memories, subject) {
        return;
    }

    let mut brief = plan_brief(context, subject, unreviewed.stage, unreviewed.wall_ms);
    if now.taken_at.since(decision.snapshot.taken_at) >= HINDSIGHT_AFTER {
        let writes = write_stop(context.state, unreviewed.incident);
        let policy = &context.options.policy;
        brief.hindsight = hindsight(decision, unreviewed.outcome, writes, now, policy);
    }
    request_review(context, memories, subject, brief);
}

fn needs_request(
    context: &StepContext<'_>,
    memories: &IncidentMemories,
    subject: PlanContext<'_>,
) -> bool {
    // A plan that only cancels the removal of a replica gets no review, because the language model
    // would have nothing to judge.
    let only_cancels = subject.change.is_none()
        && subject
            .plan
            .steps
            .iter()
            .all(|step| matches!(step.action, Action::Change(_)));

    context.options.llm_review != LlmReview::Off
        && !only_cancels
        && request_for(context, memories, subject).is_none()
}

fn plan_brief(
    context: &StepContext<'_>,
    subject: PlanContext<'_>,
    stage: PlanStage,
    wall_ms: u64,
) -> ReviewBrief {
    let policy = &context.options.policy;
    build_brief(
        subject.finding,
        subject.plan,
        stage,
        subject.snapshot,
        policy,
        wall_ms,
    )
}

fn request_review(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,
    subject: PlanContext<'_>,
    brief: ReviewBrief,
) {
    let Some(incident) = subject.incident else {
        return;
    };

    let reviews = &mut memories.entry(incident).or_default().reviews;
    if reviews.len() >= REVIEWS_MAX
        && let Some(oldest) = reviews
            .iter()
            .min_by_key(|(plan, request)| (request.requested_at, **plan))
            .map(|(plan, _)| *plan)
    {
        reviews.remove(&oldest);
    }

    reviews.insert(
        subject.digest,
        ReviewRequest {
            requested_at: context.now.at,
            failover: failover_choice(context, subject),
            review: None,
        },
    );
    context.effects.push(Effect::RequestReview {
        incident,
        plan: subject.digest,
        brief: Box::new(brief),
    });
}

/// Returns what the language model is asked about a change.
pub(crate) fn change_brief(context: &StepContext<'_>, change: &Change) -> ReviewBrief {
    let policy = &context.options.policy;
    let wall_ms = context.now.wall_ms;
    build_change_brief(
        change,
        context.metadata(),
        &context.state.brokers,
        policy,
        wall_ms,
    )
}

/// Returns whether a plan proceeds or is held if the language model gives no answer about it.
fn without_answer(
    context: &StepContext<'_>,
    subject: PlanContext<'_>,
    why: NoReview,
) -> ReviewOutcome {
    let policy = &context.options.policy;
    let checked_as = match subject.change {
        Some(change) => change_checked_as(change, policy),
        None => plan_checked_as(subject.plan, policy),
    };
    ReviewOutcome::without_answer(checked_as, why).under(policy.llm.doubts)
}

fn failover_choice(context: &StepContext<'_>, subject: PlanContext<'_>) -> Option<FailoverChoice> {
    let plan = subject.plan;
    if plan.isolated_broker().is_some() {
        return None;
    }

    Some(FailoverChoice {
        failed_at: context.state.outage(subject.finding?.broker)?.failed_at,
        failed: plan.failed_brokers().map(|(broker, _)| broker).collect(),
        new_leaders: new_leaders(plan),
        risk: plan.risk,
        has_only_busy_topics: subject.snapshot.metadata_scope.has_only_busy_topics(),
    })
}

fn request_for<'a>(
    context: &StepContext<'_>,
    memories: &'a IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<&'a ReviewRequest> {
    let reviews = &memories.get(&subject.incident?)?.reviews;
    match failover_choice(context, subject) {
        Some(failover) => reviews
            .values()
            .find(|request| request.failover.as_ref() == Some(&failover)),
        None => reviews.get(&subject.digest),
    }
}

fn arrived_review<'a>(
    context: &StepContext<'_>,
    memories: &'a IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<&'a Review> {
    request_for(context, memories, subject)?.review.as_ref()
}

/// Returns what the review says about a plan, if it has arrived.
pub(crate) fn review_outcome(
    context: &StepContext<'_>,
    memories: &IncidentMemories,
    subject: PlanContext<'_>,
) -> ReviewOutcome {
    if context.options.llm_review == LlmReview::Off {
        return without_answer(context, subject, NoReview::Off);
    }

    match arrived_review(context, memories, subject) {
        Some(review) => review.outcome(),
        None => ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview),
    }
}

/// Makes a plan wait for its review, if it is not urgent and no person has seen it. Returns `None`
/// while it waits, and then whether it proceeds or is held. A doubt about an earlier plan of the
/// incident holds it too: after a doubtful failover, a person decides about the failback.
pub(crate) fn awaited_outcome(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<ReviewOutcome> {
    let (LlmReview::On { timeout }, Some(incident)) =
        (context.options.llm_review, subject.incident)
    else {
        return Some(review_outcome(context, memories, subject));
    };

    request_review_once(context, memories, subject);

    let of_change = subject.change.and_then(|change| change.review.as_deref());
    let of_plan = arrived_review(context, memories, subject);
    for review in [of_change, of_plan].into_iter().flatten() {
        let outcome = review.outcome();
        if outcome.holds() {
            return Some(outcome);
        }
    }

    if let Some(broker) = context.state.broker_of(incident)
        && let Some(outage) = context.state.outage(broker)
        && let Some(doubt) = outage.reviews.doubt
    {
        return Some(ReviewOutcome::Hold(doubt).under(context.options.policy.llm.doubts));
    }

    // If the plan has not come up for a while, for example because it was not possible, its wait
    // for the review begins anew.
    let now = context.now.at;
    let memory = memories.entry(incident).or_default();
    let since = match memory.awaits_review {
        Some((since, last)) if now.since(last) < WAIT_GAP_MAX => since,
        _ => now,
    };
    memory.awaits_review = Some((since, now));

    // Also wait for the review of the incident's failover, which can still be missing after a short
    // fault.
    let waits = context.observations.unreviewed.has_unasked(incident)
        || memory.reviews.iter().any(|(plan, request)| {
            request.review.is_none() && (*plan == subject.digest || request.failover.is_some())
        });
    if !waits {
        Some(review_outcome(context, memories, subject))
    } else if now.since(since) >= timeout {
        Some(without_answer(context, subject, NoReview::Deadline))
    } else {
        None
    }
}

/// Returns whether failovers wait for the language model's review (`llm.failover_waits`).
pub(super) fn failovers_wait(context: &StepContext<'_>) -> bool {
    let options = &context.options;
    options.llm_review != LlmReview::Off && !options.policy.llm.failover_waits.is_zero()
}

/// Lets the first failover of a failure wait for its review, if the operator wants that.
///
/// Clients cannot write meanwhile, so the wait has two limits. `llm.failover_waits` counts from a
/// committed audit record, so neither a new plan nor a new trio leader prolongs it. And it ends
/// when the failure has lasted for half of `replica.lag.time.max.ms`: after the whole time, a
/// leader that is cut off has dropped its followers from the ISR, so they cannot be elected any
/// more.
///
/// If brokers share a plan, a doubt about any of them holds it, and the oldest failure sets the
/// limits.
///
/// All other urgent plans run whatever the model says. The guard has allowed them, and safety does
/// not depend on the model (invariant 4). A doubt holds back the failback instead.
pub(super) fn urgent_plan_wait(
    context: &mut StepContext<'_>,
    memories: &mut IncidentMemories,
    subject: PlanContext<'_>,
) -> ReviewWait {
    let state = context.state;
    let waiting: Vec<&BrokerOutage> = subject
        .plan
        .failed_brokers()
        .filter_map(|(broker, _)| state.outage(broker))
        .filter(|outage| outage.is_first_failover(subject.plan))
        .collect();
    let is_being_opened = subject.incident.is_none();
    if !failovers_wait(context) || (waiting.is_empty() && !is_being_opened) {
        return ReviewWait::Ended(match review_outcome(context, memories, subject) {
            ReviewOutcome::Hold(_) => ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview),
            proceed @ ReviewOutcome::Proceed(_) => proceed,
        });
    }

    if is_being_opened
        || waiting
            .iter()
            .any(|outage| outage.reviews.awaited_since.is_none())
    {
        return ReviewWait::Begins;
    }
    if let Some(doubt) = waiting
        .iter()
        .find_map(|outage| outage.reviews.failover_doubt())
    {
        return ReviewWait::Ended(
            ReviewOutcome::Hold(doubt).under(context.options.policy.llm.doubts),
        );
    }

    request_review_once(context, memories, subject);
    if let Some(review) = arrived_review(context, memories, subject) {
        return ReviewWait::Ended(review.outcome());
    }

    if waiting
        .iter()
        .any(|outage| must_stop_waiting(context, outage))
    {
        return ReviewWait::Ended(without_answer(context, subject, NoReview::Deadline));
    }
    ReviewWait::Continues
}

/// Returns whether a failover must stop waiting for its review now, because the next decision round
/// would be past a time limit.
fn must_stop_waiting(context: &StepContext<'_>, outage: &BrokerOutage) -> bool {
    // Stop if the wait began under an earlier trio leader. Log time stands still from one trio
    // leader's last audit record until the next one's election. So the new one does not know how
    // long clients have already waited.
    let since = match outage.reviews.awaited_since {
        Some(since) if since > context.state.trio_leader_elected_at => since,
        _ => return true,
    };

    // Add one tick, because a decision round begins with the first tick after it is due.
    let next_round = context.log_time.plus(ROUND_INTERVAL + TICK_INTERVAL);
    let waited = next_round.since(since);

    // Add the time that the detection took, because the failure began before Tanist recorded it.
    let lasted = next_round
        .since(outage.failed_at)
        .saturating_add(outage.found_after);
    let readings = context.observations.tracker.readings();

    waited >= context.options.policy.llm.failover_waits
        || lasted >= readings.replica_lag_time_max() / 2
}
