//! Forms send requests to the node, in the JSON format that all clients use.

use axum::Extension;
use axum::extract::State;
use axum::http::header::{HOST, ORIGIN, REFERER};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Redirect, Response};
use maud::html;
use serde_json::Value;

use super::frame::{self, Tab};
use super::parts::{self, Sign};
use super::site::{Page, Site};
use super::{Sender, Server};
use crate::api::exit::ExitStatus;
use tanist_model::change::{ChangeCommand, ChangeWait};
use tanist_model::operator::{OperatorResponse, RequestBody};
use tanist_text::render::{self, Style};

/// The width of text from the command line.
const TEXT_COLUMNS: u16 = 100;

/// Sends the request of a form. Then the browser returns to the page with the form, unless the answer says more.
pub(super) async fn send(
    State(server): State<Server>,
    Extension(visitor): Sender,
    headers: HeaderMap,
    body: String,
) -> Response {
    let site = server.site.seen_by(visitor);
    if !is_own(&headers) {
        return foreign();
    }
    let request = match read_request(&body) {
        Ok(request) => request,
        Err(why) => return frame::problem(StatusCode::BAD_REQUEST, &format!("Tanist did nothing.\n{why}")),
    };
    match site.ask_or_preview(request.clone()).await {
        OperatorResponse::Done { .. } | OperatorResponse::Maintenance(_) => {
            Redirect::to(&page_of(&headers)).into_response()
        }
        OperatorResponse::Change(view) if view.summary.id.is_some() => {
            let id = view.summary.id.map(|id| id.to_string()).unwrap_or_default();
            Redirect::to(&format!("/changes#{id}")).into_response()
        }
        other => show_answer(&site, &other).await,
    }
}

/// Returns whether a form stands on a page of this node. Otherwise, any web site could send requests in the name of its
/// visitors.
pub(super) fn is_own(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let origin = text(ORIGIN).and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    origin.is_some() && origin == text(HOST)
}

pub(super) fn foreign() -> Response {
    let why = "Tanist did nothing.\nThe request did not come from a page of this node.";
    frame::problem(StatusCode::FORBIDDEN, why)
}

/// Returns a field of a form, or a parameter of an address.
pub(super) fn field(text: &str, name: &str) -> Option<String> {
    let mut fields = form_urlencoded::parse(text.as_bytes());
    fields.find(|(own, _)| own == name).map(|(_, value)| value.trim().to_owned())
}

/// Returns the address of the page with the form.
fn page_of(headers: &HeaderMap) -> String {
    let page = headers.get(REFERER).and_then(|page| page.to_str().ok()).and_then(|page| page.parse::<Uri>().ok());
    page.and_then(|page| page.path_and_query().map(ToString::to_string)).unwrap_or_else(|| "/".to_owned())
}

/// Reads the field `request`. Fields such as `/pause/reason` fill in parts of it (JSON pointers, RFC 6901).
fn read_request(body: &str) -> Result<RequestBody, String> {
    let fields: Vec<_> = form_urlencoded::parse(body.as_bytes()).collect();
    let request = fields.iter().find(|(name, _)| name == "request").ok_or("The form has no request.")?;
    let mut request: Value = serde_json::from_str(&request.1).map_err(|error| error.to_string())?;
    for (name, text) in fields.iter().filter(|(name, _)| name.starts_with('/')) {
        let part = request.pointer_mut(name).ok_or_else(|| format!("The request has no part {name}."))?;
        *part = match part {
            Value::Number(_) => {
                text.trim().parse::<u64>().map_err(|_| format!("{text:?} is not a whole number."))?.into()
            }
            _ => text.trim().into(),
        };
    }
    serde_json::from_value(request).map_err(|error| format!("The form contains an invalid value: {error}."))
}

/// Shows the answer to a form, if it says more than that the request was carried out.
pub(super) async fn show_answer(site: &Site, answer: &OperatorResponse) -> Response {
    // Only plans are tables. The browser itself wraps everything else.
    let columns = if matches!(answer, OperatorResponse::Change(_)) { TEXT_COLUMNS } else { u16::MAX };
    let text = render::answer(answer, Style::plain(columns));
    let OperatorResponse::Status(status) = site.ask(RequestBody::Status).await else {
        return frame::problem(StatusCode::OK, &text);
    };
    Html(site.frame(answer_page(site, answer, &text), status).html(None)).into_response()
}

fn answer_page(site: &Site, answer: &OperatorResponse, text: &str) -> Page {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(host: &'static str, origin: Option<&'static str>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        headers.extend(origin.map(|origin| (ORIGIN, origin.parse().unwrap())));
        headers
    }

    #[test]
    fn only_forms_of_this_page_are_accepted() {
        assert!(is_own(&headers("localhost:7403", Some("http://localhost:7403"))));
        for origin in [None, Some("null"), Some("http://evil.example"), Some("http://localhost:9999")] {
            assert!(!is_own(&headers("localhost:7403", origin)), "{origin:?}");
        }
    }

    #[test]
    fn fields_fill_in_parts_of_the_request() {
        let pause = read_request("request=%7B%22pause%22%3A%7B%22reason%22%3A%22%22%7D%7D&/pause/reason=new+disks");
        assert_eq!(pause, Ok(RequestBody::Pause { reason: "new disks".parse().unwrap() }));
        let incidents = "request={\"incidents\":{\"since_ms\":1,\"limit\":2}}";
        let read = read_request(&format!("{incidents}&/incidents/limit=7"));
        assert_eq!(read, Ok(RequestBody::Incidents { since: std::time::Duration::from_millis(1), limit: 7 }));
        for (body, why) in [
            (format!("{incidents}&/incidents/limit=many"), "not a whole number"),
            (format!("{incidents}&/incidents/days=7"), "no part /incidents/days"),
            ("x=1".to_owned(), "no request"),
        ] {
            let error = read_request(&body).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
