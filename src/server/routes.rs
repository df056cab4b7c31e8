//! Everything that a node serves over HTTP apart from monitoring: the web page, the API, the server
//! for assistants, and commands from other machines.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{
    CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response};
use axum::response::Response;
use axum::{Extension, Router};
use futures::StreamExt as _;

use super::access::{Access, Denied, Visitor};
use super::http::{Client, with_whole_body};
use super::page::site::{Answer, Site};
use super::{command_line, mcp, page, rest};

/// The usual size limit of a request body from somebody who has not signed in. It is enough for the
/// sign-in form with its token.
const BODY_BYTES_MAX: usize = 4 * 1024;

/// The size limit of a request to the chat, to MCP or from the command line, if its sender has not
/// signed in. It is larger, because a chat sends the whole conversation each time, with the results
/// of the tools and the model's thoughts.
pub(super) const CONVERSATION_BYTES_MAX: usize = 512 * 1024;
const KNOWN_BODY_BYTES_MAX: usize = 1024 * 1024;

/// How often Tanist checks that the reader of a streamed response still has the same permissions.
const PERMISSIONS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the HTTP routes of a node. The command line's requests go to `answer`, because it must
/// not get the cached answers that web pages share through `site`.
pub fn routes(site: Site, answer: Answer, access: Access) -> Router {
    let pages = page::router(site.clone())
        .merge(rest::router(site.clone()))
        .merge(mcp::router(site));
    let commands = command_line::router(Arc::clone(&answer));

    // A first sign-in at the identity provider sends a request too.
    secure(pages.merge(commands), access).layer(axum::Extension(answer))
}

/// Refuses requests from unknown people, and adds the page where they sign in.
pub(crate) fn secure(routes: Router, access: Access) -> Router {
    let access = Arc::new(access);
    let known = routes.layer(from_fn_with_state(Arc::clone(&access), identify));
    let public = page::public(access).layer(from_fn(|request, next: Next| async {
        match with_whole_body(request, BODY_BYTES_MAX).await {
            Ok(request) => next.run(request).await,
            Err(refused) => refused,
        }
    }));
    known.merge(public).layer(map_response(protect))
}

fn body_bytes_max(access: &Access, visitor: &Visitor, path: &str) -> usize {
    match path {
        _ if access.has_signed_in(visitor) => KNOWN_BODY_BYTES_MAX,
        "/chat" | "/api/v1/converse" | "/mcp" | command_line::PATH => CONVERSATION_BYTES_MAX,
        _ => BODY_BYTES_MAX,
    }
}

/// Identifies the sender of a request. If the sender is unknown, a program gets an error, and a
/// person is sent to the sign-in page.
async fn identify(
    State(access): State<Arc<Access>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path().to_owned();
    let is_program = ["/api/", "/mcp"]
        .iter()
        .any(|start| path.starts_with(start));

    let visitor = access.visitor(&client, request.headers());
    if let Err(denied) = visitor {
        // Do not count an anonymous visit to a page as a refusal. Everybody opens a page before
        // signing in.
        let is_about_to_sign_in = denied == Denied::Anonymous
            && !is_program
            && client.person.is_none()
            && request.method().is_safe();
        if !is_about_to_sign_in {
            access.count_denied(&client, request.headers(), denied);
        }
    }

    match visitor {
        Ok(visitor) => {
            let bytes_max = body_bytes_max(&access, &visitor, &path);
            match with_whole_body(request, bytes_max).await {
                Ok(mut request) => {
                    request.extensions_mut().insert(visitor.clone());
                    let headers = request.headers().clone();
                    let is_unchanged =
                        move || access.visitor(&client, &headers).as_ref() == Ok(&visitor);
                    next.run(request)
                        .await
                        .map(|body| while_allowed(body, is_unchanged))
                }
                Err(refused) if is_program => {
                    let detail =
                        format!("Send the whole request at once, with at most {bytes_max} bytes.");
                    rest::problem(refused.status(), &detail, None)
                }
                Err(refused) => refused,
            }
        }
        Err(Denied::PlainText) if !is_program => {
            page::problem(StatusCode::FORBIDDEN, Denied::PlainText.text())
        }
        Err(Denied::Anonymous | Denied::WrongToken) if !is_program => {
            page::ask_to_sign_in(&request)
        }
        Err(denied) => {
            let status = if denied == Denied::PlainText {
                StatusCode::FORBIDDEN
            } else {
                StatusCode::UNAUTHORIZED
            };
            rest::problem(status, denied.text(), None)
        }
    }
}

/// Wraps a streamed response, such as that of new audit records, so that it ends when the visitor's
/// permissions change.
fn while_allowed(body: Body, is_allowed: impl Fn() -> bool + Send + 'static) -> Body {
    if body.size_hint().exact().is_some() {
        return body;
    }
    let changed = async move {
        while is_allowed() {
            tokio::time::sleep(PERMISSIONS_CHECK_INTERVAL).await;
        }
    };
    Body::from_stream(body.into_data_stream().take_until(Box::pin(changed)))
}

/// Adds headers that protect readers: browsers run only the page's own script, and no other site
/// can embed the page.
async fn protect(mut response: Response) -> Response {
    let headers = response.headers_mut();
    let policy = "default-src 'self'; script-src 'self'; base-uri 'none'; form-action 'self'; \
                  frame-ancestors 'none'";
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    response
}

/// The person who sent a request, as [`identify`] found out.
pub(super) type Sender = Extension<super::access::Visitor>;

#[cfg(test)]
mod tests;
