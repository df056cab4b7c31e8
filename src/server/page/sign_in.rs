//! Signing in with a token, or at the company's identity provider. The browser keeps the session in
//! a cookie that no script can read.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Extension, Request, State};
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Redirect, Response};
use maud::{Markup, html};

use super::controls::with_code;
use super::site::{Answer, PageError, parameter};
use super::{forms, frame};
use crate::command_language::people::account_request;
use crate::command_language::respondent::request_id;
use crate::server::access::{
    Access, Account, Denied, SESSION_COOKIE, SESSION_LASTS, SignIn, SignInSecrets, Visitor, cookie,
    cookie_name, session_cookie,
};
use crate::server::http::Client;
use crate::server::people::People;
use tanist_model::basics::ids::Person;
use tanist_model::operator::access::{Login, LoginKind, RefusalCause};
use tanist_model::operator::request::OperatorRequest;
use tanist_model::settings::people::UserRole;

/// Keeps the secrets of a sign-in while the person is at the identity provider.
const SECRETS_COOKIE: &str = "tanist-sign-in";
const SECRETS_KEPT_FOR: Duration = Duration::from_secs(600);

/// How long a first sign-in waits for the trio to record the account. It covers an election.
const BOUND_WITHIN: Duration = Duration::from_secs(5);

/// Slows down programs that guess tokens.
const WRONG_TOKEN_DELAY: Duration = Duration::from_secs(1);

pub(super) async fn page(
    State(access): State<Arc<Access>>,
    ConnectInfo(client): ConnectInfo<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    if !access.accepts_tokens_from(&client) {
        return frame::problem(StatusCode::FORBIDDEN, Denied::PlainText.text());
    }

    // Only the start token of `tanist watch` is accepted in a URL. Browsers keep URLs in their
    // history, and other tokens stay valid for a long time.
    if let Some(visitor) =
        parameter(&uri, "token").and_then(|token| access.owner_of_start_token(&token))
    {
        return begin_session(
            &access,
            &visitor.person,
            LoginKind::PageToken,
            &access.origin(&client, &headers),
            &next_page(&uri),
        );
    }

    if parameter(&uri, "token").is_some() {
        let login = client.login(LoginKind::PageToken);
        access
            .people
            .refusals
            .count(None, login, RefusalCause::WrongToken);
    }

    let start = format!("/sign-in/start?{}", encode(&[("next", &next_page(&uri))]));
    let visitor = access.visitor(&client, &headers).ok();
    let known = html! {
        @if let Some(Visitor { person, role, .. }) = visitor {
            p { "You are " b { (person) } ", with the role " b { (role) } "." }
        }
        @if session_cookie(&headers).is_some() {
            form method="post" action="/sign-out" { button.button { "Sign out" } }
        }
        @if access.provider.is_some() {
            p { a.button.main href=(start) { "Sign in with your company's account" } }
        }
    };

    Html(form(&access, &known, None).into_string()).into_response()
}

fn encode(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs)
        .finish()
}

/// Sends the person to the identity provider.
pub(super) async fn start(
    State(access): State<Arc<Access>>,
    ConnectInfo(client): ConnectInfo<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    if !access.accepts_tokens_from(&client) {
        return PageError::NotFound.into_response();
    }
    let Some(provider) = access.provider.as_ref() else {
        return PageError::NotFound.into_response();
    };

    let origin = access.origin(&client, &headers);
    let SignIn { page, secrets } = match provider.begin(callback(&origin)).await {
        Ok(begun) => begun,
        Err(error) => {
            // Strangers can see this page, so it shows only the outermost error. The log gets the
            // whole chain.
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot use the identity provider"
            );
            return provider_problem(&error.to_string());
        }
    };
    let kept = encode(&[
        ("state", &secrets.state),
        ("nonce", &secrets.nonce),
        ("verifier", &secrets.verifier),
        ("next", &next_page(&uri)),
    ]);

    let cookie = cookie_text(SECRETS_COOKIE, &kept, SECRETS_KEPT_FOR, &origin);
    ([(SET_COOKIE, cookie)], Redirect::to(&page)).into_response()
}

/// Finishes a sign-in when the identity provider sends the person back to this node.
pub(super) async fn finish(
    State(access): State<Arc<Access>>,
    answer: Option<Extension<Answer>>,
    ConnectInfo(client): ConnectInfo<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let kept = cookie(&headers, SECRETS_COOKIE).unwrap_or_default();
    let kept = |name| forms::field(&kept, name).unwrap_or_default();
    let secrets = SignInSecrets {
        state: kept("state"),
        nonce: kept("nonce"),
        verifier: kept("verifier"),
    };
    let (Some(provider), Some(Extension(answer))) = (&access.provider, answer) else {
        return PageError::NotFound.into_response();
    };

    let refusals = &access.people.refusals;
    let login = client.login(LoginKind::IdentityProvider);
    let code = match (parameter(&uri, "code"), parameter(&uri, "error")) {
        (Some(code), _)
            if !secrets.state.is_empty()
                && parameter(&uri, "state").as_ref() == Some(&secrets.state) =>
        {
            code
        }
        (_, Some(why)) => {
            refusals.count(None, login, RefusalCause::NotConfirmed);
            return provider_problem(&format!("it refuses: {why}"));
        }
        _ => {
            refusals.count(None, login, RefusalCause::NotConfirmed);
            let why = "You are not signed in.\n\
                 This took longer than ten minutes, or began in another browser. Sign in again.";
            return frame::problem(StatusCode::BAD_REQUEST, why);
        }
    };

    let origin = access.origin(&client, &headers);
    let Account { person, digest } = match provider.finish(callback(&origin), code, secrets).await {
        Ok(account) => account,
        Err(error) => {
            refusals.count(None, login, RefusalCause::NotConfirmed);
            return provider_problem(&format!("{error:#}"));
        }
    };
    if access
        .people
        .role_of(&person)
        .is_none_or(|role| role == UserRole::Excluded)
    {
        let why = format!(
            "You are not signed in.\n\
             {person} has no role. An admin can give one on the page Settings, or with `tanist \
             people`."
        );
        refusals.count(Some(person), login, RefusalCause::NoRole);
        return frame::problem(StatusCode::FORBIDDEN, &why);
    }

    match bind(&access.people, &answer, &person, &digest, &login).await {
        Some(bound) if bound == digest => {}
        Some(_) => {
            // The name is not proven, so the audit log does not get it.
            refusals.count(None, login, RefusalCause::NotConfirmed);
            tracing::warn!(%person, "another account has tried to sign in with this name");
            let why = format!(
                "You are not signed in.\n\
                 The name {person} belongs to another account. If you have a new account, ask an \
                 admin to free the name with `tanist people revoke`."
            );
            return frame::problem(StatusCode::FORBIDDEN, &why);
        }
        None => {
            let why = "You are not signed in.\n\
                 Tanist must record your account at your first sign-in, and could not. Try again \
                 when the trio has a leader and all nodes are upgraded, or sign in with a token.";
            return frame::problem(StatusCode::SERVICE_UNAVAILABLE, why);
        }
    }

    tracing::info!(%person, "signed in at the identity provider");
    let next = Some(kept("next"))
        .filter(|next| is_own_page(next))
        .unwrap_or_else(|| "/".to_owned());
    begin_session(
        &access,
        &person,
        LoginKind::IdentityProvider,
        &origin,
        &next,
    )
}

/// Binds a name to the account with this digest, if it has none. Returns the digest of the name's
/// account, or `None` if the trio could not record one.
async fn bind(
    people: &People,
    answer: &Answer,
    person: &Person,
    digest: &str,
    login: &Login,
) -> Option<String> {
    if people.account_of(person).is_none() {
        // This is the only change of a setting that needs no admin. Its result shows in the
        // replicated settings, also if another account has been faster.
        let request = OperatorRequest {
            id: request_id(),
            by: person.clone(),
            login: Some(Box::new(login.clone())),
            body: account_request(person.clone(), digest.to_owned()),
        };
        let recorded = async {
            answer(request).await;
            people.wait_for_account(person).await;
        };
        tokio::time::timeout(BOUND_WITHIN, recorded).await.ok()?;
    }
    people.account_of(person)
}

fn begin_session(
    access: &Access,
    person: &Person,
    kind: LoginKind,
    origin: &str,
    next: &str,
) -> Response {
    match access.open_session(person, kind) {
        Some(session) => with_cookie(&session, SESSION_LASTS, origin, next),
        None => frame::problem(
            StatusCode::INTERNAL_SERVER_ERROR,
            "The system has no random numbers.",
        ),
    }
}

/// Returns the URL to which the identity provider sends people back. The provider must be
/// configured to allow this URL.
fn callback(origin: &str) -> String {
    format!("{origin}/sign-in/callback")
}

fn provider_problem(why: &str) -> Response {
    tracing::warn!(why, "somebody could not sign in at the identity provider");
    let text = format!(
        "You are not signed in.\nThe identity provider did not confirm who you are: {why}."
    );
    frame::problem(StatusCode::BAD_GATEWAY, &text)
}

pub(super) async fn sign_in(
    State(access): State<Arc<Access>>,
    ConnectInfo(client): ConnectInfo<Client>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Response {
    if !forms::is_own(&headers) {
        return forms::foreign();
    }

    let refusals = &access.people.refusals;
    let login = client.login(LoginKind::PageToken);
    if !access.accepts_tokens_from(&client) {
        refusals.count(None, login, RefusalCause::PlainText);
        return frame::problem(StatusCode::FORBIDDEN, Denied::PlainText.text());
    }

    let Some(visitor) = forms::field(&body, "token").and_then(|token| access.owner(&token)) else {
        refusals.count(None, login, RefusalCause::WrongToken);
        tokio::time::sleep(WRONG_TOKEN_DELAY).await;
        return (
            StatusCode::UNAUTHORIZED,
            Html(form(&access, &html! {}, Some(Denied::WrongToken)).into_string()),
        )
            .into_response();
    };

    begin_session(
        &access,
        &visitor.person,
        LoginKind::PageToken,
        &access.origin(&client, &headers),
        &next_page(&uri),
    )
}

pub(super) async fn sign_out(
    State(access): State<Arc<Access>>,
    ConnectInfo(client): ConnectInfo<Client>,
    headers: HeaderMap,
) -> Response {
    if !forms::is_own(&headers) {
        return forms::foreign();
    }
    if let Some(session) = session_cookie(&headers) {
        access.close_session(&session);
    }
    with_cookie("", Duration::ZERO, &access.origin(&client, &headers), "/")
}

/// Answers a person who is not signed in. A form is not kept until after the sign-in, because the
/// cluster may have changed by then.
pub(crate) fn ask_to_sign_in(request: &Request) -> Response {
    if request.method().is_safe() {
        let next = request.uri().path_and_query();
        return Redirect::to(&address(next.map_or("/", |path| path.as_str()))).into_response();
    }

    let sign_in = address(&forms::page_of(request.headers(), ""));
    frame::problem_with(
        StatusCode::UNAUTHORIZED,
        "Tanist did nothing.\nYour session has ended. Sign in, and then send the form again.",
        &html! { p { a.button.main href=(sign_in) { "Sign in again" } } },
    )
}

/// Returns the address of the sign-in page. After signing in, the person is sent on to `next`.
pub(super) fn address(next: &str) -> String {
    format!("/sign-in?{}", encode(&[("next", next)]))
}

/// Returns the page that somebody wanted to see before signing in.
fn next_page(uri: &Uri) -> String {
    parameter(uri, "next")
        .filter(|next| is_own_page(next))
        .unwrap_or_else(|| "/".to_owned())
}

/// Returns whether an address stays on this node. Browsers read `//` and `/\` as the beginning of
/// another host, and leave out tabs.
fn is_own_page(address: &str) -> bool {
    let is_odd = |letter: char| letter == '\\' || letter.is_ascii_control();
    address.starts_with('/') && !address.starts_with("//") && !address.contains(is_odd)
}

fn with_cookie(session: &str, lasts: Duration, origin: &str, next: &str) -> Response {
    (
        [(
            SET_COOKIE,
            cookie_text(SESSION_COOKIE, session, lasts, origin),
        )],
        Redirect::to(next),
    )
        .into_response()
}

/// Returns the value of a `Set-Cookie` header. With `SameSite=Lax`, a person who follows a link in
/// an alert stays signed in. Forms of other sites are refused by [`forms::is_own`].
fn cookie_text(name: &str, value: &str, lasts: Duration, origin: &str) -> String {
    let secure = if origin.starts_with("https:") {
        "; Secure"
    } else {
        ""
    };
    format!(
        "{}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
        cookie_name(name, origin),
        lasts.as_secs()
    )
}

fn form(access: &Access, known: &Markup, problem: Option<Denied>) -> Markup {
    let content = html! {
        main.page.sign-in id="main" {
            svg.mark aria-hidden="true" { use href="#mark" {} }
            h1 { "Sign in to Tanist" }
            (known)
            // The form has no `action`, so it posts to the address of this page and keeps the
            // parameter `next`.
            form.part method="post" {
                label.field { "Token "
                    input name="token" type="password" autocomplete="current-password" required
                        autofocus;
                }
                @if let Some(problem) = problem {
                    p.bad role="alert" {
                        @if access.start_token.is_some() {
                            "This token is not valid."
                        } @else {
                            (with_code(problem.text()))
                        }
                    }
                }
                button.button.main { "Sign in" }
            }
            @if access.start_token.is_some() {
                p.soft {
                    "Open the address that " code { "tanist watch" }
                    " has printed. Each start has a new token. In Docker, " code { "docker logs" }
                    " shows it."
                }
            } @else {
                p.soft {
                    "No token? On a machine that runs Tanist, type "
                    code { "tanist people token NAME" } "."
                }
            }
        }
    };

    frame::document(&html! { title { "Sign in | Tanist" } }, &content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signing_in_never_leads_to_another_site() {
        assert!(is_own_page("/incidents/inc-17"));
        for other in [
            "https://evil.example",
            "//evil.example",
            "/\\evil.example",
            "/\t/evil.example",
            "",
        ] {
            assert!(!is_own_page(other), "{other}");
        }
    }
}
