//! The forms that approve or reject a plan. Each plan has one pair, which names the plan's kind and
//! all its brokers.

use maud::{Markup, html};

use super::parts;
use super::site::Site;
use crate::server::access::Visitor;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::{PlanState, PlanView, StatusView};
use tanist_model::basics::input::{DigestPrefix, Reason};
use tanist_model::operator::request::RequestBody;
use tanist_text::render;

/// Returns the plans that wait for a person.
pub(super) async fn waiting_plans(site: &Site, status: &StatusView) -> Vec<PlanView> {
    let waits = |state: &PlanState| matches!(state, PlanState::PendingApproval { .. });
    if status.plans.iter().any(|plan| waits(&plan.state))
        && let OperatorResponse::Plans(mut plans) = site.ask(RequestBody::PlanList).await
    {
        plans.retain(|plan| waits(&plan.state));
        return plans;
    }
    Vec::new()
}

/// The forms for a plan that waits for a person.
pub(super) fn forms(visitor: &Visitor, view: &PlanView) -> Markup {
    let short = view.digest.short();
    let Ok(digest) = short.parse::<DigestPrefix>() else {
        return html! {};
    };

    let subject = render::plan_subject(&view.plan);
    let reject = RequestBody::Reject {
        digest: digest.clone(),
        reason: Reason::to_fill_in(),
    };
    if !parts::may(visitor, &reject) {
        return html! {
            "To approve " (subject) ", "
            a href="/sign-in" { "sign in" }
            " or type " code { "tanist approve " (short) }
        };
    }

    let approve = RequestBody::Approve {
        digest,
        reason: None,
    };
    let button = html! { button.button.main { "Approve " (subject) } };
    html! {
        @if parts::may(visitor, &approve) {
            (parts::form(&approve, &parts::approval_reason(None), &button))
        }
        (parts::with_reason(visitor, &reject, "/reject/reason", &format!("Reject {subject}")))
    }
}
