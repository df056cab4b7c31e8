//! The web page of a node. The server renders HTML, and `tanist.js` refreshes the parts that
//! change.
//!
//! Without JavaScript, everything works except the refresh. The page loads nothing from other
//! hosts. It asks the node the same requests as the command line, and renders the same answers.

mod alerts;
mod answer;
mod audit;
mod broker;
mod changes;
mod chart;
mod chat;
mod cluster;
mod controls;
mod decisions;
pub(crate) mod forms;
pub(crate) mod frame;
mod groups;
pub(crate) mod incident;
mod page_load;
mod partitions;
pub(crate) mod parts;
mod people;
mod settings;
mod sign_in;
mod single_node;
pub mod site;
#[cfg(test)]
mod tests;
mod topic;
mod topics;
mod what_if;

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac::{HMAC_SHA256, Key};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use axum::extract::{Path, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use futures::stream::unfold;
use tokio::sync::Semaphore;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::access::Access;
use super::routes::Sender;
use page_load::PageLoad;
use site::{PageError, Screen, Site};

pub(super) use frame::problem;
pub(super) use sign_in::ask_to_sign_in;

/// An open page receives at most one update in this time. The page shows itself as out of date
/// after 5 s without an update.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// If a connection breaks, browsers wait this long before they open another one.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);

/// The limit of pages that get live updates. Each needs one of the HTTP port's 256 connections, and
/// streams of the API use up to 8 more. The rest stays free for Prometheus and health checks.
pub(crate) const OPEN_PAGES_MAX: usize = 128;

#[derive(Clone)]
struct Server {
    site: Site,
    /// Limits the number of open pages.
    free: Arc<Semaphore>,
    /// The key that signs the chat's conversation in a form, so that a browser can only send back
    /// what this node has written.
    seal: Arc<Key>,
}

/// Returns the routes of the page, for people who are known.
pub(super) fn router(site: Site) -> Router {
    // Ignore an error here. A system without random numbers cannot encrypt anything either.
    let mut secret = [0; 32];
    let _ = SystemRandom::new().fill(&mut secret);
    let seal = Arc::new(Key::new(HMAC_SHA256, &secret));
    let server = Server {
        site,
        free: Arc::new(Semaphore::new(OPEN_PAGES_MAX)),
        seal,
    };

    Router::new()
        .route("/incidents/{id}/report.md", get(report))
        .route("/audit/export", get(export))
        .route("/audit/export.csv", get(export_csv))
        .route("/do", post(forms::send))
        .route("/people", post(people::send))
        .route("/chat", get(show).post(chat::say))
        .fallback(get(show))
        .with_state(server)
}

/// Returns the routes that need no sign-in: the sign-in page and static files. They reveal nothing
/// about the cluster.
pub(super) fn public(access: Arc<Access>) -> Router {
    let asset = |content_type: &'static str, body: &'static str| {
        get(move || async move {
            (
                [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-cache")],
                body,
            )
        })
    };
    Router::new()
        .route("/sign-in", get(sign_in::page).post(sign_in::sign_in))
        .route("/sign-in/start", get(sign_in::start))
        .route("/sign-in/callback", get(sign_in::finish))
        .route("/sign-out", post(sign_in::sign_out))
        .with_state(access)
        .route(
            "/tanist.css",
            asset("text/css; charset=utf-8", include_str!("page/tanist.css")),
        )
        .route(
            "/tanist.js",
            asset(
                "text/javascript; charset=utf-8",
                include_str!("page/tanist.js"),
            ),
        )
        .route(
            "/icon.svg",
            asset("image/svg+xml", include_str!("page/icon.svg")),
        )
        // Browsers ask for this address if a response, such as plain text, names no icon.
        .route(
            "/favicon.ico",
            asset("image/svg+xml", include_str!("page/icon.svg")),
        )
}

/// Returns a page, or the stream that keeps an open page up to date.
async fn show(
    State(Server { site, free, .. }): State<Server>,
    Extension(visitor): Sender,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let site = site.seen_by(visitor);
    let Some(screen) = Screen::at(&uri) else {
        return PageError::NotFound.into_response();
    };

    if wants_updates(&headers) {
        let load = PageLoad::at(&uri);
        return updates(free, REFRESH_INTERVAL, move || {
            let site = site.clone();
            let screen = screen.clone();
            async move { Some(site.show(&screen).await.ok()?.fragments(load)) }
        });
    }

    // A what-if page gets no live updates. Its forecast is for one moment, and an update would reset
    // the choices in its form.
    let address = match screen {
        Screen::WhatIf(_) => None,
        _ => uri.path_and_query().map(|path| path.as_str()),
    };
    match site.show(&screen).await {
        // A page from the browser's cache would have forms that were sent already.
        Ok(page) => ([(CACHE_CONTROL, "no-store")], Html(page.html(address))).into_response(),
        Err(problem) => problem.into_response(),
    }
}

/// Returns whether the request comes from the script of an open page, which asks for a stream of
/// updates.
pub(crate) fn wants_updates(headers: &HeaderMap) -> bool {
    headers
        .get(ACCEPT)
        .is_some_and(|accept| accept.as_bytes().starts_with(b"text/event-stream"))
}

/// Returns a report about an incident as Markdown.
async fn report(
    State(server): State<Server>,
    Extension(visitor): Sender,
    Path(id): Path<String>,
    uri: Uri,
) -> Response {
    let Some(failure) = incident::Failure::at(&id, &uri) else {
        return PageError::NotFound.into_response();
    };
    match incident::markdown(&server.site.seen_by(visitor), failure).await {
        Ok(text) => ([(CONTENT_TYPE, "text/markdown; charset=utf-8")], text).into_response(),
        Err(problem) => problem.into_response(),
    }
}

async fn export(State(server): State<Server>, Extension(visitor): Sender) -> Response {
    audit::export(server.site.seen_by(visitor)).await
}

async fn export_csv(
    State(server): State<Server>,
    Extension(visitor): Sender,
    uri: Uri,
) -> Response {
    audit::export_csv(server.site.seen_by(visitor), &audit::Search::at(&uri))
}

/// Keeps an open page up to date: after each pause, sends the parts that have changed. `read`
/// returns all parts, or `None` if the node does not respond.
pub(crate) fn updates<R, A>(free: Arc<Semaphore>, pause: Duration, read: R) -> Response
where
    R: Fn() -> A + Send + 'static,
    A: Future<Output = Option<Vec<String>>> + Send + 'static,
{
    let Ok(permit) = free.try_acquire_owned() else {
        let why = "Too many pages are open. Reload this one to see news.\n";
        return (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    };

    // The first tick is due at once.
    let mut ticks = interval(pause);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let changes = unfold(
        (read, ticks, Vec::new(), permit),
        |(read, mut ticks, sent, permit): (R, Interval, Vec<String>, _)| async move {
            let now = loop {
                ticks.tick().await;
                // If the node does not respond, send nothing. The page's script then shows how old
                // the page is.
                if let Some(parts) = read().await {
                    break parts;
                }
            };
            let mut message: String = now
                .iter()
                .filter(|part| !sent.contains(part))
                .map(String::as_str)
                .collect();

            if message.is_empty() {
                // Nothing has changed, but the page's script would consider a silent server dead.
                // So send the title again, which is short.
                message.extend(now.first().map(String::as_str));
            }

            let event = Event::default().retry(RECONNECT_AFTER).data(message);
            Some((Ok::<_, Infallible>(event), (read, ticks, now, permit)))
        },
    );

    Sse::new(changes).into_response()
}
