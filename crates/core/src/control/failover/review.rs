//! Asks the language model for reviews. A failover never waits for its review. Plans that can wait
//! do so for some seconds, and a doubt leaves them to a person.

use std::time::Duration;

use super::incident::{IncidentMemories, ReviewRequest};
use crate::control::context::{LlmReview, StepContext};
use crate::control::event::Effect;
use crate::decide::review::{build_brief, build_change_brief, change_checked_as, plan_checked_as};
use tanist_model::change::Change;
use tanist_model::finding::Finding;
use tanist_model::ids::IncidentId;
use tanist_model::plan::{Plan, PlanDigest};
use tanist_model::review::{NoReview, ProceedReason, Review, ReviewBrief, ReviewOutcome};
use tanist_model::snapshot::Snapshot;

/// How many questions are remembered. In observe mode, a long incident leads to a new one every ten
/// seconds.
const REVIEWS_MAX: usize = 64;

/// A plan that waits is checked several times a second.
const WAIT_GAP_MAX: Duration = Duration::from_secs(5);

/// A plan and the facts behind it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlanContext<'a> {
    /// Its incident; `None` while the incident is being opened.
    pub(crate) incident: Option<IncidentId>,
    /// The finding that the plan answers, if any.
    pub(crate) finding: Option<&'a Finding>,
    pub(crate) plan: &'a Plan,
    pub(crate) digest: PlanDigest,
    /// The snapshot on which it is based.
    pub(crate) snapshot: &'a Snapshot,
    /// The change of which it is the first step.
    pub(crate) change: Option<&'a Change>,
}

/// Asks for a review of a plan, unless this leader has asked already.
pub(crate) fn request_review_once(
    context: &mut StepContext<'_>,
    incidents: &mut IncidentMemories,
    subject: PlanContext<'_>,
) {
    let Some(incident) = subject.incident else {
        return;
    };
    if context.options.llm_review == LlmReview::Off || request_for(incidents, subject).is_some() {
        return;
    }

    let PlanContext {
        finding,
        plan,
        snapshot,
        ..
    } = subject;
    let brief = match subject.change {
        Some(change) => change_brief(context, change),
        None => build_brief(
            finding,
            plan,
            snapshot,
            &context.options.policy,
            context.now.wall_ms,
        ),
    };

    // The cancel of a removal, for example, has nothing that a model could judge.
    if brief.statements.is_empty() {
        return;
    }

    let reviews = &mut incidents.entry(incident).or_default().reviews;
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
    build_change_brief(change, context.topology(), policy, wall_ms)
}

/// Returns what follows if the model gives no answer about a plan.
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

fn request_for<'a>(
    incidents: &'a IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<&'a ReviewRequest> {
    incidents
        .get(&subject.incident?)?
        .reviews
        .get(&subject.digest)
}

fn arrived_review<'a>(
    incidents: &'a IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<&'a Review> {
    request_for(incidents, subject)?.review.as_ref()
}

/// Returns what the review says about a plan, if it has arrived.
pub(crate) fn review_outcome(
    context: &StepContext<'_>,
    incidents: &IncidentMemories,
    subject: PlanContext<'_>,
) -> ReviewOutcome {
    if context.options.llm_review == LlmReview::Off {
        return without_answer(context, subject, NoReview::Off);
    }

    match arrived_review(incidents, subject) {
        Some(review) => review.outcome(),
        None => ReviewOutcome::Proceed(ProceedReason::RiskNeedsNoReview),
    }
}

/// Lets a plan that is not urgent, and that no person has seen, wait for its review. Returns `None`
/// while it waits, and then what follows. A doubt about an earlier plan of the incident counts,
/// too: after a doubtful failover, a person decides about the failback.
pub(crate) fn awaited_outcome(
    context: &mut StepContext<'_>,
    incidents: &mut IncidentMemories,
    subject: PlanContext<'_>,
) -> Option<ReviewOutcome> {
    let (LlmReview::On { timeout }, Some(incident)) =
        (context.options.llm_review, subject.incident)
    else {
        return Some(review_outcome(context, incidents, subject));
    };

    request_review_once(context, incidents, subject);

    let of_change = subject.change.and_then(|change| change.review.as_deref());
    let of_plan = arrived_review(incidents, subject);
    for review in [of_change, of_plan].into_iter().flatten() {
        let outcome = review.outcome();
        if outcome.holds() {
            return Some(outcome);
        }
    }

    let open = context.state.incidents.get(&incident);
    if let Some(doubt) = open.and_then(|open| open.doubt) {
        return Some(ReviewOutcome::Hold(doubt).under(context.options.policy.llm.doubts));
    }

    // If the plan was not possible for a while, it waits again.
    let now = context.now.at;
    let memory = incidents.entry(incident).or_default();
    let since = match memory.awaits_review {
        Some((since, last)) if now.since(last) < WAIT_GAP_MAX => since,
        _ => now,
    };
    memory.awaits_review = Some((since, now));

    let waits = memory
        .reviews
        .get(&subject.digest)
        .is_some_and(|request| request.review.is_none());
    if !waits {
        Some(review_outcome(context, incidents, subject))
    } else if now.since(since) >= timeout {
        Some(without_answer(context, subject, NoReview::Deadline))
    } else {
        None
    }
}
