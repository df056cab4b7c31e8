//! The answer to a form, if it says more than that the request was carried out.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use maud::html;

use super::frame::{self, Tab};
use super::parts::{self, Sign};
use super::site::{Page, Site};
use crate::api::exit::ExitStatus;
use tanist_model::change::{ChangeCommand, ChangeWait};
use tanist_model::operator::view::StatusView;
use tanist_model::operator::{OperatorResponse, RequestBody};
use tanist_text::render::{self, Style};

/// The width of text from the command line.
const TEXT_COLUMNS: u16 = 100;

pub(super) async fn show(site: &Site, answer: &OperatorResponse) -> Response {
    // Only plans are tables. The browser itself wraps everything else.
    let columns = if matches!(answer, OperatorResponse::Change(_)) { TEXT_COLUMNS } else { u16::MAX };
    let text = render::answer(answer, Style::plain(columns));
    let OperatorResponse::Status(status) = site.ask(RequestBody::Status).await else {
        return frame::problem(StatusCode::OK, &text);
    };
    let framed = site.frame(page(site, answer, &text), Arc::<StatusView>::from(status));
    Html(framed.html(None)).into_response()
}

fn page(site: &Site, answer: &OperatorResponse, text: &str) -> Page {
    let (headline, more) = match answer {
        // The plan itself is more important than the words above it.
        OperatorResponse::Change(_) => ("Nothing has been sent yet. This is what the change does.", text),
        _ => text.split_once('\n').unwrap_or((text, "")),
    };
    let sign = match answer {
        OperatorResponse::Refused(_) | OperatorResponse::NotFound(_) => Sign::Warning,
        OperatorResponse::Change(_) | OperatorResponse::PendingApproval { .. } => Sign::Waiting,
        OperatorResponse::OutcomeUnknown | OperatorResponse::NoQuorum { .. } => Sign::Unknown,
        _ if ExitStatus::of_answer(answer) == ExitStatus::Yes => Sign::Good,
        _ => Sign::Warning,
    };
    let request = match answer {
        // In mode `observe`, the text says what to do first.
        OperatorResponse::Change(view) if view.summary.waits != Some(ChangeWait::ObserveOnly) => {
            Some(RequestBody::Change(ChangeCommand::Propose { request: view.summary.request.clone() }))
        }
        _ => None,
    };
    let send = html! { @if let Some(request) = &request {
        @if site.visitor.role < request.rule().role { a.button.main href="/sign-in" { "Sign in to request this change" } }
        (parts::button(&site.visitor, request, "Request this change", true))
    } };
    let verdict = parts::verdict_with(sign, headline, &html! {}, &send);
    let more = html! { section.part id="answer" { @if !more.trim().is_empty() { (parts::text(more)) } } };
    Page { title: "Answer".to_owned(), tab: Tab::Changes, parts: vec![verdict, more] }
}
