//! What all pages have in common: the head, the symbols, the header and the footer.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::controls::with_code;
use super::page_load::PageLoad;
use super::parts;
use super::sign_in;
use super::site::{Page, Site};
use crate::server::access::Visitor;
use tanist_model::answer::status::{PauseView, PlanState, StatusView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::input::Reason;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::UserRole;

/// The shapes that all pages use. Each state has its own shape, because not everybody sees its
/// colour.
const SYMBOLS: PreEscaped<&str> = PreEscaped(include_str!("symbols.svg"));

/// The entry of the navigation that a page belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Cluster,
    Groups,
    Alerts,
    Incidents,
    Audit,
    Changes,
    WhatIf,
    Chat,
    /// `Topics` and `Settings` are linked in the footer of each page.
    Topics,
    Settings,
}

pub(super) fn html(
    page: &Page,
    status: &StatusView,
    site: &Site,
    address: Option<&str>,
    load: PageLoad,
) -> Markup {
    let link = |tab, address: &str, name: &str| {
        html! { a href=(address) aria-current=[(page.tab == tab).then_some("page")] { (name) } }
    };
    let content = html! {
        div.notice id="notice" role="status" tabindex="-1" hidden { div {
            b { "This page was last updated " span id="age" { "0\u{a0}s" } " ago." }
            span id="unreachable" {
                " It cannot reach " (status.node) " and keeps trying."
                @for (node, page) in &site.options.nodes {
                    " " a href={ (page) (address.unwrap_or("/")) } { "Open " (node) }
                }
            }
            span id="signed-out" hidden {
                " Your session has ended. "
                a href=(sign_in::address(address.unwrap_or("/"))) { "Sign in again" }
            }
        } }
        (unsent())
        script src="/tanist.js" defer {}
        (header(page.tab, status, site))
        main.page id="main" data-live=[address.map(|address| load.mark(address))] {
            @for part in &page.parts { (part) }
        }
        // Buttons inside sentences submit this hidden form, because HTML allows no form there.
        form id="do" method="post" action="/do" hidden {}
        footer.foot {
            p {
                @if let Some(cluster) = &status.cluster { "Cluster " (cluster.0) ". " }
                "Tanist " (env!("CARGO_PKG_VERSION")) ", node " (status.node) "."
            }
            nav aria-label="More pages" {
                (link(Tab::Topics, "/topics", "Topics")) " "
                (link(Tab::Settings, "/settings", "Settings"))
                " " a href="/sign-in" { "Sign in or out" }
            }
        }
    };

    document(&title(&page.title, status, site), &content)
}

/// The place where the page's script says that it has not sent a form.
pub(crate) fn unsent() -> Markup {
    html! { div.notice id="unsent" role="alert" tabindex="-1" hidden { div {} } }
}

/// Puts the head and the symbols around the content of a page.
pub(crate) fn document(title: &Markup, content: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                (title)
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/tanist.css";
            }
            body {
                a.skip href="#main" { "Skip to the content" }
                (SYMBOLS)
                (content)
            }
        }
    }
}

/// An error page that says why the requested page cannot be shown.
pub(crate) fn problem(status: StatusCode, why: &str) -> Response {
    let again = html! { @if status == StatusCode::SERVICE_UNAVAILABLE {
        p { a.button.main href="" { "Try again" } }
    } };
    problem_with(status, why, &again)
}

/// An error page with a link to what helps.
pub(super) fn problem_with(status: StatusCode, why: &str, remedy: &Markup) -> Response {
    let (first, more) = why.trim_end().split_once('\n').unwrap_or((why, ""));
    let content = html! {
        header.top {
            a.brand href="/" { svg.mark aria-hidden="true" { use href="#mark" {} } b { "Tanist" } }
        }
        main.page id="main" {
            (parts::verdict(parts::Sign::Unknown, first, &with_code(more)))
            (remedy)
            p { a href="/" { "Open the cluster page" } }
        }
    };

    (
        status,
        Html(document(&html! { title { "Tanist" } }, &content).into_string()),
    )
        .into_response()
}

/// Returns the title of a page. The state comes before the cluster's name, because a browser tab
/// shows only the beginning.
pub(super) fn title(state: &str, status: &StatusView, site: &Site) -> Markup {
    html! { title { (state) " | " (cluster_name(status, site)) } }
}

fn cluster_name<'a>(status: &'a StatusView, site: &'a Site) -> &'a str {
    site.options
        .name
        .as_deref()
        .unwrap_or_else(|| cluster_id(status))
}

fn cluster_id(status: &StatusView) -> &str {
    status
        .cluster
        .as_ref()
        .map_or("unknown cluster", |cluster| cluster.0.as_str())
}

pub(super) fn header(current: Tab, status: &StatusView, site: &Site) -> Markup {
    let alerts = status
        .alerts
        .iter()
        .filter(|alert| alert.needs_person())
        .count();
    let has_page = status.alerts.iter().any(Notification::is_ongoing_page);
    let changes = status
        .changes
        .iter()
        .filter(|change| matches!(change.status, ChangeStatus::AwaitingApproval { .. }));

    let plans = status
        .plans
        .iter()
        .filter(|plan| matches!(plan.state, PlanState::PendingApproval { .. }));
    let waiting = changes.count() + plans.count();
    let entry = |tab, address: &str, name: &str, count: Markup| {
        html! {
            a href=(address) aria-current=[(current == tab).then_some("page")] { (name) (count) }
        }
    };
    html! {
        header.top id="top" {
            a.brand href="/" {
                svg.mark aria-hidden="true" { use href="#mark" {} }
                span.visually-hidden { "Tanist: " }
                b { (cluster_name(status, site)) }
            }
            (other_clusters(&site.options.clusters))
            nav aria-label="Pages" {
                (entry(Tab::Cluster, "/", "Cluster", html! {}))
                (entry(Tab::Groups, "/groups", "Groups", html! {}))
                (entry(Tab::Alerts, "/alerts", "Alerts", html! { @if alerts > 0 {
                    " " span.count.bad[has_page] {
                        (alerts) span.visually-hidden { " need you" @if has_page { " now" } }
                    }
                } }))
                (entry(Tab::Incidents, "/incidents", "Incidents", html! {}))
                (entry(Tab::Audit, "/audit", "Audit log", html! {}))
                (entry(Tab::Changes, "/changes", "Changes", html! { @if waiting > 0 {
                    " " span.count { (waiting) span.visually-hidden { " wait for approval" } }
                } }))
                (entry(Tab::WhatIf, "/whatif", "What if", html! {}))
                (entry(Tab::Chat, "/chat", "Chat", html! {}))
            }
            (trio(status))
            (pause(status, &site.visitor))
            @if site.visitor.was_signed_in {
                a.button href="/sign-in" { "Your session has ended" }
            }
        }
    }
}

fn other_clusters(clusters: &BTreeMap<String, String>) -> Markup {
    html! { @if !clusters.is_empty() {
        button.button popovertarget="clusters" aria-label="Other clusters" { "▾" }
        nav.menu.left id="clusters" popover aria-label="Other clusters" {
            @for (name, address) in clusters { a href=(address) { (name) } }
        }
    } }
}

/// Says what Tanist may do, how many of its nodes work, and when the page was rendered.
fn trio(status: &StatusView) -> Markup {
    let heard = status.nodes.iter().filter(|node| node.is_heard()).count();
    html! {
        p.trio {
            a href="/settings" {
                @if status.paused.is_some() {
                    b { "paused" }
                } @else {
                    "mode " b { (status.mode.name()) }
                }
            }
            " "
            a href="/#nodes" {
                @if status.is_single_node() {
                    b { "1" } " node"
                } @else {
                    b { (heard) " of " (status.nodes.len()) } " nodes"
                }
            }
            " " time { (tanist_text::render::time_text(status.now_wall_ms, status.now_wall_ms)) }
        }
    }
}

/// Lets operators stop and resume all automatic changes.
fn pause(status: &StatusView, visitor: &Visitor) -> Markup {
    if visitor.role < UserRole::Operator {
        return html! {};
    }

    if let Some(PauseView::ByPerson { .. }) = status.paused {
        return parts::form(
            &RequestBody::Resume,
            &html! {},
            &html! { button.button.main { "Resume" } },
        );
    }

    html! {
        button.button popovertarget="pause" { "Pause" }
        form.menu id="pause" popover method="post" action="/do" {
            (parts::request(&RequestBody::Pause { reason: Reason::to_fill_in() }))
            p { "Tanist stops changing Kafka until you resume it. It keeps watching." }
            label.field { "Reason, for the audit log " input name="/pause/reason" required; }
            button.button.main { "Pause Tanist" }
        }
    }
}
