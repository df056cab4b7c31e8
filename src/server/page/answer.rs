//! The page after a form: the plan of a change with the button that starts it, or why Tanist did
//! nothing.

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use maud::{Markup, html};

use super::changes;
use super::controls::with_controls;
use super::forms::Attempt;
use super::frame::{self, Tab};
use super::parts::{self, Sign};
use super::site::{Page, Site};
use crate::command_language::exit::ExitStatus;
use tanist_model::answer::change::{ChangeView, ChangeWait};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::UserRole;
use tanist_text::render::{self, RefusalParts, Style};
use tanist_text::{Text, text};

const DID_NOTHING: &str = "Tanist did nothing.";

/// Shows the answer to a form, if it says more than that the request was carried out.
pub(super) async fn show(site: &Site, answer: &OperatorResponse, attempt: &Attempt) -> Response {
    // The browser wraps the lines.
    let text = render::answer_text(answer, Style::plain(u16::MAX));
    let parts = match answer {
        OperatorResponse::Change(view) => plan(site, view, attempt),
        OperatorResponse::Refused(RequestRefusal::MissingRole { needed, .. }) => {
            let sign_in =
                html! { a.button.main href="/sign-in" { "Sign in" } " " (back(attempt, "Back")) };
            let why = html! { "This needs the role " (needed) "." };
            vec![parts::verdict_with(
                Sign::Warning,
                DID_NOTHING,
                &why,
                &sign_in,
            )]
        }
        OperatorResponse::Refused(RequestRefusal::Change(why)) => {
            let RefusalParts {
                why: mut text,
                instead,
                patch,
            } = render::refusal_parts(why);
            text.extend(instead.map(|instead| text!(" Instead: {}", instead)));
            let patch = html! {
                section.part id="answer" { @if let Some(patch) = patch { (parts::text(&patch)) } }
            };
            vec![refusal(site, &text, attempt, is_temporary(why)), patch]
        }
        OperatorResponse::NotFound(_)
        | OperatorResponse::Refused(
            RequestRefusal::AlreadyApproved { .. }
            | RequestRefusal::OwnRequest { .. }
            | RequestRefusal::ChangeRejected { .. },
        ) => {
            vec![refusal(site, &parts::full_sentence(&text), attempt, false)]
        }
        OperatorResponse::Refused(_)
        | OperatorResponse::NotTrioLeader { .. }
        | OperatorResponse::NoQuorum { .. } => {
            vec![refusal(site, &parts::full_sentence(&text), attempt, true)]
        }
        _ => other(site, answer, &text, attempt),
    };

    framed(site, StatusCode::OK, parts, &text.plain()).await
}

/// Shows why a form is not valid.
pub(super) async fn show_mistake(site: &Site, why: &str, attempt: &Attempt) -> Response {
    let parts = vec![refusal(site, &why.into(), attempt, false)];
    framed(
        site,
        StatusCode::BAD_REQUEST,
        parts,
        &format!("{DID_NOTHING}\n{why}"),
    )
    .await
}

/// Puts the header around the parts. If the node does not respond, shows only the text.
async fn framed(site: &Site, code: StatusCode, parts: Vec<Markup>, text: &str) -> Response {
    let OperatorResponse::Status(status) = site.ask(RequestBody::Status).await else {
        return frame::problem(code, text);
    };
    let page = Page {
        title: "Answer".to_owned(),
        tab: Tab::Changes,
        parts,
    };
    (code, Html(site.frame(page, status).html(None))).into_response()
}

fn back(attempt: &Attempt, label: &str) -> Markup {
    html! { a.button href=(attempt.back) { (label) } }
}

/// Shows why a request was refused. If the reason is temporary (`can_pass`), the button "Try again"
/// repeats the request. Otherwise, the button leads back to the form.
fn refusal(site: &Site, why: &Text, attempt: &Attempt, can_pass: bool) -> Markup {
    let actions = match &attempt.request {
        Some(request) if can_pass => {
            html! { (attempt.form(request, "Try again")) (back(attempt, "Back")) }
        }
        _ => back(attempt, "Try again"),
    };
    parts::verdict_with(
        Sign::Warning,
        DID_NOTHING,
        &with_controls(why, &site.visitor),
        &actions,
    )
}

/// Returns whether the same request can succeed later, because the reason is the state of the
/// cluster.
fn is_temporary(why: &ChangeRefusal) -> bool {
    matches!(
        why,
        ChangeRefusal::Unhealthy { .. }
            | ChangeRefusal::NoLeaderToFetchFrom { .. }
            | ChangeRefusal::HiddenPartitions(_)
            | ChangeRefusal::ReplicaDown { .. }
            | ChangeRefusal::BrokerDown { .. }
            | ChangeRefusal::LeadersCannotMove { .. }
            | ChangeRefusal::TooFewBrokers { .. }
            | ChangeRefusal::FewerRacks { .. }
            | ChangeRefusal::DiskWouldFill { .. }
            | ChangeRefusal::TooLittleDisk { .. }
            | ChangeRefusal::NotEnded { .. }
            | ChangeRefusal::ChangeIsRunning { .. }
            | ChangeRefusal::TooManyOpenChanges
            | ChangeRefusal::CannotRecover(_)
            | ChangeRefusal::SurvivingReplicasChanged
            | ChangeRefusal::ClusterChanged
            | ChangeRefusal::ClusterUnknown
    )
}

/// Shows a plan before its approval: a preview, or a recorded change that differs from its preview.
fn plan(site: &Site, view: &ChangeView, attempt: &Attempt) -> Vec<Markup> {
    let summary = &view.summary;
    let (more, actions) = match (summary.id, &summary.waits) {
        (Some(id), _) if attempt.seen_plan.is_some() => (
            text!("The plan has changed since you saw it, so {id} has not started."),
            changes::buttons(summary, site),
        ),
        (Some(_), _) => (
            text!("{}.", render::change_line(summary)),
            changes::buttons(summary, site),
        ),
        (None, Some(ChangeWait::ObserveOnly)) => (render::sentences::observe_only(), html! {}),
        (None, _) => (
            "Nothing has been sent yet.".into(),
            start(site, view, attempt),
        ),
    };

    let more = with_controls(&more, &site.visitor);
    let actions = html! { (actions) (back(attempt, "Back")) };
    vec![
        parts::verdict(
            Sign::Waiting,
            &render::request_text(&summary.request),
            &more,
        ),
        html! {
            section.part id="plan" {
                (changes::facts(view, &site.visitor)) div.actions { (actions) }
            }
        },
    ]
}

/// The button that requests a change. It also approves it, if this person may.
fn start(site: &Site, view: &ChangeView, attempt: &Attempt) -> Markup {
    let request = RequestBody::Change(ChangeCommand::propose(view.summary.request.clone()))
        .with_reason(view.summary.reason.clone());
    if !parts::may(&site.visitor, &request) {
        return html! {};
    }

    let may_approve =
        site.visitor.role >= UserRole::Approver && !changes::needs_second_person(site);
    let (label, approves) = match view.summary.approvals_needed {
        0 => ("Start this change", false),
        1 if may_approve && view.plan.request.is_recovery() => {
            ("Approve and recover (cannot be undone)", true)
        }
        1 if may_approve => ("Approve and start", true),
        _ if may_approve => ("Approve, and wait for a second person", true),
        _ => ("Request approval", false),
    };
    let seen_plan = approves.then(|| super::forms::fingerprint(view));
    Attempt {
        seen_plan,
        ..attempt.clone()
    }
    .form(&request, label)
}

fn other(site: &Site, answer: &OperatorResponse, text: &Text, attempt: &Attempt) -> Vec<Markup> {
    let sign = match answer {
        OperatorResponse::PendingApproval { .. } | OperatorResponse::MoreApprovalsNeeded { .. } => {
            Sign::Waiting
        }
        OperatorResponse::OutcomeUnknown => Sign::Unknown,
        _ if ExitStatus::of_answer(answer) == ExitStatus::Yes => Sign::Good,
        _ => Sign::Warning,
    };
    let ((headline, more), lines) = match answer {
        OperatorResponse::AlertsTested(_) => (
            (
                "Tanist has sent a test to each receiver.".to_owned(),
                Text::default(),
            ),
            text.plain(),
        ),
        _ => {
            let (first, lines) = text
                .split_once(&["\n"])
                .unwrap_or_else(|| (text.clone(), Text::default()));
            (parts::first_sentence(&first), lines.plain())
        }
    };

    vec![
        parts::verdict_with(
            sign,
            &headline,
            &with_controls(&more, &site.visitor),
            &back(attempt, "Back"),
        ),
        html! {
            section.part id="answer" { @if !lines.trim().is_empty() { (parts::text(&lines)) } }
        },
    ]
}
