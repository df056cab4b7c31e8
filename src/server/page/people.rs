//! The part `People` of the page `Settings`: who may do what, and new tokens.

use axum::Extension;
use axum::extract::State;
use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Redirect, Response};
use maud::{Markup, html};
use strum::VariantNames as _;

use super::frame::{self, Tab};
use super::parts::{self, Sign};
use super::site::{Page, Site};
use super::{Sender, Server, answer, forms};
use crate::command_language::people::{PersonName, create_token, role_request, token_request};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::Person;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::{PeopleView, PersonView, UserRole};
use tanist_text::render;

/// What a form does, in its field `do`.
const ADD: &str = "add";
const ROLE: &str = "role";
const TOKEN: &str = "token";
const REVOKE: &str = "revoke";

pub(super) async fn part(site: &Site) -> Markup {
    let OperatorResponse::People(PeopleView { people }) = site.ask(RequestBody::People).await
    else {
        return html! {};
    };

    let may_change = site.visitor.role == UserRole::Admin;
    html! {
        section.part id="people" {
            (parts::heading("People and programs",
                "Everybody else may read, but only on the machines of the nodes or with a \
                 certificate."))
            @if !people.is_empty() {
                table.table {
                    thead { tr {
                        th scope="col" { "Name" } th scope="col" { "Role" }
                        th.wide scope="col" { "Given by" } th scope="col" { "Token" }
                    } }
                    tbody { @for (person, known) in &people { (row(person, known, may_change)) } }
                }
            }
            @if may_change {
                form.actions method="post" action="/people" {
                    input name="name" aria-label="Name" placeholder="Name, such as deploy-bot"
                        required size="22";
                    " " (roles(UserRole::Reader))
                    " " button.button name="do" value=(ADD) { "Add" }
                }
            }
        }
    }
}

fn row(person: &Person, known: &PersonView, may_change: bool) -> Markup {
    let name = html! { input type="hidden" name="name" value=(person); };
    let button = |action, label: &str| {
        html! {
            button.button name="do" value=(action) {
                (label) span.visually-hidden { " for " (person) }
            }
        }
    };
    html! {
        tr id={ "person-" (person) } {
            th scope="row" { (person) }
            @if may_change {
                td {
                    form.actions method="post" action="/people" {
                        (name) (roles(known.role)) " " (button(ROLE, "Change"))
                    }
                }
            } @else {
                td { (known.role) }
            }
            td.wide { (render::role_source(&known.role_source)) }
            td { form.actions method="post" action="/people" {
                (name)
                @if may_change {
                    (button(TOKEN, if known.has_token { "Replace" } else { "Create" })) " "
                }
                @if may_change && (known.has_token || known.has_account) { (button(REVOKE, "Revoke")) }
                @if !may_change { (if known.has_token { "yes" } else { "no" }) }
                @if known.has_account { " (bound to a sign-in account)" }
            } }
        }
    }
}

fn roles(current: UserRole) -> Markup {
    let current = current.to_string();
    html! {
        select name="role" aria-label="Role" {
            @for role in UserRole::VARIANTS { option selected[*role == current] { (role) } }
        }
    }
}

/// Carries out a form of [`part`]. Shows a new token once.
pub(super) async fn send(
    State(server): State<Server>,
    Extension(visitor): Sender,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Response {
    if !forms::is_own(&headers) {
        return forms::foreign();
    }

    let field = |name| forms::field(&body, name).unwrap_or_default();
    let site = server.site.for_form(visitor, &uri);
    let attempt = forms::Attempt {
        request: None,
        seen_plan: None,
        approval_reason: None,
        back: "/settings#people".to_owned(),
    };
    let person = match field("name").parse() {
        Ok(PersonName(person)) => person,
        Err(why) => return answer::show_mistake(&site, &format!("Name: {why}."), &attempt).await,
    };

    if field("do") == ADD
        && let OperatorResponse::People(known) = site.ask(RequestBody::People).await
        && let Some(known) = known.people.get(&person)
    {
        if field("role").parse() == Ok(known.role) {
            return Redirect::to(&attempt.back).into_response();
        }
        let why =
            format!("Tanist did nothing.\n{person} is in the list already. Change the role there.");
        return frame::problem(StatusCode::CONFLICT, &why);
    }

    let token = if field("do") == TOKEN {
        create_token()
    } else {
        None
    };
    let request = match (field("do").as_str(), field("role").parse(), &token) {
        (ADD | ROLE, Ok(role), _) => role_request(person.clone(), role),
        (REVOKE, ..) => token_request(person.clone(), None),
        (TOKEN, _, Some(token)) => token_request(person.clone(), Some(token)),
        _ => {
            return frame::problem(
                StatusCode::BAD_REQUEST,
                "Tanist did nothing.\nThe form is not complete.",
            );
        }
    };

    // Each new token makes the request another one, so the ID comes from the form.
    let id = site.request_id(body.as_bytes());
    match (site.ask_once(request, Some(id)).await, token) {
        (OperatorResponse::Change(view), token) if view.summary.status == ChangeStatus::Done => {
            match token {
                Some(token) => show_token(&site, &person, &token).await,
                None => Redirect::to(&attempt.back).into_response(),
            }
        }
        // The trio has carried out this form before, with another token.
        (OperatorResponse::Done { .. }, Some(_)) => frame::problem_with(
            StatusCode::OK,
            &format!(
                "The new token of {person} was created.\n\
                 Tanist shows a token only once. If you have not copied it, replace it."
            ),
            &html! { p { a href=(attempt.back) { "Back to the settings" } } },
        ),
        (other, _) => answer::show(&site, &other, &attempt).await,
    }
}

async fn show_token(site: &Site, person: &Person, token: &str) -> Response {
    let OperatorResponse::Status(status) = site.ask(RequestBody::Status).await else {
        return frame::problem(
            StatusCode::OK,
            &format!("The new token of {person}:\n{token}"),
        );
    };

    let more = html! {
        p { code { (token) } }
        p {
            "Tanist does not show it again. " (person)
            " signs in with it on every node, and programs send it as "
            code { "Authorization: Bearer TOKEN" } "."
        }
        p { a href="/settings#people" { "Back to the settings" } }
    };
    let parts = vec![
        parts::verdict(
            Sign::Good,
            &format!("{person} has a new token."),
            "Copy it now.",
        ),
        html! { section.part id="token" { (more) } },
    ];

    let page = Page {
        title: "New token".to_owned(),
        tab: Tab::Settings,
        parts,
    };
    let page = site.frame(page, status).html(None);
    ([(CACHE_CONTROL, "no-store")], Html(page)).into_response()
}
