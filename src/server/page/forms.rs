//! Forms send requests to the node, in the JSON format that all clients use.

use axum::Extension;
use axum::extract::State;
use axum::http::header::{HOST, ORIGIN, REFERER};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::site::Site;
use super::{Sender, Server, answer, frame, parts};
use crate::command_language::change::setting_value;
use tanist_model::answer::change::ChangeView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::input::Reason;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;

/// What a form has sent. The page with the answer can send it again.
#[derive(Debug, Clone)]
pub(super) struct Attempt {
    /// The request that the form has sent. `None` if it must not be repeated.
    pub(super) request: Option<RequestBody>,
    /// The [`fingerprint`] of the plan that the person has seen, and approves together with the
    /// request.
    pub(super) seen_plan: Option<String>,
    /// Why the person approves, if they have said so.
    pub(super) approval_reason: Option<Reason>,
    /// The address of the page on which the person began.
    pub(super) back: String,
}

impl Attempt {
    /// A button that sends the next request of this attempt.
    pub(super) fn form(&self, request: &RequestBody, label: &str) -> Markup {
        let fields = html! {
            input type="hidden" name="back" value=(self.back);
            @if let Some(plan) = &self.seen_plan {
                input type="hidden" name="seen_plan" value=(plan);
                (parts::approval_reason(self.approval_reason.as_ref()))
            }
        };
        let class = match request {
            RequestBody::Change(ChangeCommand::Propose { request, .. })
                if request.is_recovery() =>
            {
                "button danger"
            }
            _ => "button main",
        };
        parts::form(
            request,
            &fields,
            &html! { button class=(class) { (label) } },
        )
    }
}

/// Identifies what a plan does and risks. Leaves out the estimates of bytes and time, which change
/// with each reading.
///
/// The fingerprint includes the house rules that the plan breaks. So a person can approve a plan
/// that breaks a rule only after they have seen that.
pub(super) fn fingerprint(ChangeView { plan, review, .. }: &ChangeView) -> String {
    let broken: Vec<_> = review.iter().flat_map(|review| review.broken()).collect();
    let json =
        serde_json::to_vec(&(plan.risk, &plan.steps, &plan.warnings, broken)).unwrap_or_default();
    hex::encode(Sha256::digest(json))
}

/// Sends the request of a form. If the answer only confirms the request, the browser returns to the
/// page with the form. If it is about a requested change, the browser usually goes to the page
/// `Changes`. Otherwise, it shows the answer.
pub(super) async fn send(
    State(server): State<Server>,
    Extension(visitor): Sender,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Response {
    let site = server.site.for_form(visitor, &uri);
    if !is_own(&headers) {
        return foreign();
    }

    let mut attempt = Attempt {
        request: None,
        seen_plan: field(&body, "seen_plan"),
        approval_reason: None,
        back: page_of(&headers, &body),
    };
    let reason = field(&body, "approval_reason").filter(|text| !text.is_empty());
    match reason.map(|text| text.parse::<Reason>()).transpose() {
        Ok(reason) => attempt.approval_reason = reason,
        Err(why) => return answer::show_mistake(&site, &format!("Reason: {why}."), &attempt).await,
    }

    match read_request(&body) {
        Ok(request) => carry_out(&site, request, attempt).await,
        Err(why) => answer::show_mistake(&site, &why, &attempt).await,
    }
}

pub(super) async fn carry_out(
    site: &Site,
    mut request: RequestBody,
    mut attempt: Attempt,
) -> Response {
    if let RequestBody::Approve { reason, .. }
    | RequestBody::Change(ChangeCommand::Approve { reason, .. }) = &mut request
        && reason.is_none()
    {
        reason.clone_from(&attempt.approval_reason);
    }

    attempt.request = Some(request.clone());
    let mut answer = site.ask_or_preview(request).await;
    if let (OperatorResponse::Change(view), Some(seen_plan)) = (&answer, &attempt.seen_plan)
        && let (Some(change), ChangeStatus::AwaitingApproval { .. }) =
            (view.summary.id, &view.summary.status)
    {
        // Tanist has planned the change again. If the new plan differs from the one that the person
        // has seen, show it instead of approving it.
        if fingerprint(view) != *seen_plan {
            return answer::show(site, &answer, &attempt).await;
        }
        let approve = RequestBody::Change(ChangeCommand::Approve {
            change,
            reason: attempt.approval_reason.clone(),
        });
        attempt.request = Some(approve.clone());
        attempt.seen_plan = None;
        answer = site.ask(approve).await;
    }

    match answer {
        OperatorResponse::Done { .. } | OperatorResponse::Maintenance(_) => {
            Redirect::to(&attempt.back).into_response()
        }
        OperatorResponse::Change(view) if view.summary.id.is_some() => {
            let id = view.summary.id.map(|id| id.to_string()).unwrap_or_default();
            Redirect::to(&format!("/changes#{id}")).into_response()
        }
        other => answer::show(site, &other, &attempt).await,
    }
}

/// Returns whether a form was sent from a page of this node. Without this check, any web site could
/// send requests in the name of its visitors (cross-site request forgery).
pub(crate) fn is_own(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let origin = text(ORIGIN)
        .and_then(|origin| origin.split_once("://"))
        .map(|(_, host)| host);
    origin.is_some() && origin == text(HOST)
}

pub(crate) fn foreign() -> Response {
    let why = "Tanist did nothing.\nThe request did not come from a page of this node.";
    frame::problem(StatusCode::FORBIDDEN, why)
}

/// Returns a field of a form, or a parameter of an address.
pub(crate) fn field(text: &str, name: &str) -> Option<String> {
    let mut fields = form_urlencoded::parse(text.as_bytes());
    fields
        .find(|(own, _)| own == name)
        .map(|(_, value)| value.trim().to_owned())
}

/// Returns the address to which the browser goes back after a form, usually the `Referer`. A page
/// that shows an answer cannot be opened again, so its forms name the page before it in the field
/// `back`.
pub(super) fn page_of(headers: &HeaderMap, body: &str) -> String {
    let page =
        field(body, "back").or_else(|| Some(headers.get(REFERER)?.to_str().ok()?.to_owned()));
    let page = page.and_then(|page| Some(page.parse::<Uri>().ok()?.path_and_query()?.to_string()));
    // Browsers read `//host` and `/\host` as the address of another host.
    let is_page = |page: &String| {
        page.strip_prefix('/').is_some_and(|rest| {
            let is_answer = matches!(rest.split('?').next(), Some("do" | "people"));
            !rest.starts_with(['/', '\\']) && !is_answer
        })
    };
    page.filter(is_page).unwrap_or_else(|| "/".to_owned())
}

/// Reads the field `request`. Fields such as `/pause/reason` fill in parts of it (JSON pointers,
/// RFC 6901).
fn read_request(body: &str) -> Result<RequestBody, String> {
    let fields: Vec<_> = form_urlencoded::parse(body.as_bytes()).collect();
    let request = fields
        .iter()
        .find(|(name, _)| name == "request")
        .ok_or("The form has no request.")?;
    let mut request: Value = serde_json::from_str(&request.1).map_err(|error| error.to_string())?;
    let mut largest = None;
    for (name, text) in fields.iter().filter(|(name, _)| name.starts_with('/')) {
        let part = request
            .pointer_mut(name)
            .ok_or_else(|| format!("The request has no part {name}."))?;
        *part = if part.is_number() {
            let number = text.trim().parse::<u64>();
            let number = number.map_err(|_| format!("{text:?} is not a whole number."))?;
            largest = largest.max(Some(number));
            number.into()
        } else if name.ends_with("setting/value") {
            setting_value(text).into()
        } else {
            text.trim().into()
        };
    }

    serde_json::from_value(request).map_err(|error| match largest {
        Some(number) if error.to_string().starts_with("invalid value: integer") => {
            format!("{number} is too large.")
        }
        _ => format!("The form is not valid: {error}."),
    })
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
        assert!(is_own(&headers(
            "localhost:7403",
            Some("http://localhost:7403")
        )));
        for origin in [
            None,
            Some("null"),
            Some("http://evil.example"),
            Some("http://localhost:9999"),
        ] {
            assert!(!is_own(&headers("localhost:7403", origin)), "{origin:?}");
        }
    }

    #[test]
    fn fields_fill_in_parts_of_the_request() {
        let pause = read_request(
            "request=%7B%22pause%22%3A%7B%22reason%22%3A%22%22%7D%7D&/pause/reason=new+disks",
        );
        assert_eq!(
            pause,
            Ok(RequestBody::Pause {
                reason: "new disks".parse().unwrap()
            })
        );

        let incidents = "request={\"incidents\":{\"since\":\"7d\",\"limit\":2}}";
        let read = read_request(&format!("{incidents}&/incidents/limit=7"));
        assert_eq!(
            read,
            Ok(RequestBody::Incidents {
                since: "7d".parse().unwrap(),
                until: None,
                limit: 7
            })
        );

        for (body, why) in [
            (
                format!("{incidents}&/incidents/limit=many"),
                "not a whole number",
            ),
            (
                format!("{incidents}&/incidents/days=7"),
                "no part /incidents/days",
            ),
            (
                format!("{incidents}&/incidents/limit=5000000000"),
                "5000000000 is too large.",
            ),
            ("x=1".to_owned(), "no request"),
        ] {
            let error = read_request(&body).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn default_resets_a_setting() {
        let request = r#"{"change":{"propose":{"request":{"tanist_setting":{"name":"act.mode","value":"auto"}}}}}"#;
        let value = "/change/propose/request/tanist_setting/value";
        let read = read_request(&format!("request={request}&{value}=default")).unwrap();
        let reset = read_request(&format!("request={}", request.replace("\"auto\"", "null")));
        assert_eq!(Ok(read), reset);
    }

    #[test]
    fn way_back_stays_on_this_node() {
        for (back, page) in [
            ("/topics/orders", "/topics/orders"),
            ("//evil.example", "/"),
            ("/do", "/"),
            ("/do?load=7", "/"),
            ("x", "/"),
        ] {
            assert_eq!(page_of(&HeaderMap::new(), &format!("back={back}")), page);
        }
    }
}
