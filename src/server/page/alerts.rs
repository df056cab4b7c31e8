//! The page `Alerts`: what needs a person now, what would hurt next, and what stops if a broker or
//! a rack fails.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::partitions::{self, count_link, only, topic_links};
use super::parts::{self, Sign};
use super::site::{Page, Site};
use super::{cluster, what_if};
use crate::server::access::Visitor;
use tanist_model::answer::advice::{AdviceView, Remedy};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::risk::{FailureForecast, Risk, RisksView};
use tanist_model::answer::status::{Quorum, StatusView};
use tanist_model::audit::record::Body;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::query::FailureTarget;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::render::alerts::AlertText;
use tanist_text::{Text, actions, render};

/// The list of ended alerts is built from this many of the newest audit records.
const RECORDS_MAX: u32 = 200;

const TIMEOUTS_COLUMNS: u16 = 100;

pub(super) async fn page(site: &Site, status: &StatusView) -> Page {
    let advise = site.ask(RequestBody::Change(ChangeCommand::Advise));
    let (risks, advice) = tokio::join!(cluster::risks(site), advise);
    let advice = match advice {
        // Show advice only while no incident is open. During an incident, people should not move
        // other leaders.
        OperatorResponse::Advice(view) if status.incidents.is_empty() => Some(view),
        _ => None,
    };
    let mut alerts: Vec<&Notification> = status.alerts.iter().collect();
    alerts.sort_by_key(|alert| std::cmp::Reverse(alert.level));
    let (sign, headline, more) = verdict(&alerts, status);

    let parts = vec![
        parts::verdict(sign, &headline, more),
        html! { section.part id="open" { (open(&alerts, status.now_wall_ms, &site.visitor)) } },
        html! { section.part id="risks" { (self::risks(risks.as_deref(), &site.visitor)) } },
        html! { section.part id="advice" { (self::advice(advice.as_deref(), &site.visitor)) } },
        html! { section.part id="losses" { (losses(risks.as_deref(), status)) } },
        html! { section.part id="ended" { (ended(site, status).await) } },
    ];
    Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Alerts,
        parts,
    }
}

fn verdict(alerts: &[&Notification], status: &StatusView) -> (Sign, String, &'static str) {
    if status.quorum == Quorum::Lost {
        let headline = "These alerts may be out of date.".to_owned();
        return (
            Sign::Unknown,
            headline,
            "Tanist's nodes have no leader: the page Cluster shows what this node sees.",
        );
    }

    let count = |level| {
        alerts
            .iter()
            .filter(|alert| alert.level == level && alert.needs_person())
            .count()
    };
    match (count(AlertLevel::Page), count(AlertLevel::Ticket)) {
        // Clients are affected, but there is no alert yet. An alert begins only after some seconds,
        // because most failures end by themselves.
        (0, _) if !status.impacts.is_empty() => (
            Sign::Bad,
            "Clients notice a failure.".to_owned(),
            "The page Cluster shows it, and there will be an alert if it lasts.",
        ),
        (0, 0) if alerts.is_empty() => (Sign::Good, "No alert needs you now.".to_owned(), ""),
        (0, 0) => (
            Sign::Good,
            "No alert needs you now.".to_owned(),
            "What is open can wait.",
        ),
        (0, 1) => (
            Sign::Good,
            "No alert needs you now.".to_owned(),
            "One ticket can wait until the morning.",
        ),
        (0, _) => (
            Sign::Good,
            "No alert needs you now.".to_owned(),
            "The tickets can wait until the morning.",
        ),
        (1, _) => (Sign::Bad, "One alert needs you now.".to_owned(), ""),
        (pages, _) => (Sign::Bad, format!("{pages} alerts need you now."), ""),
    }
}

fn open(alerts: &[&Notification], now_wall_ms: u64, visitor: &Visitor) -> Markup {
    html! {
        h2 { "Open" }
        @if alerts.is_empty() { p.soft { "There are no open alerts." } }
        @for alert in alerts {
            @let (sign, level) = match alert.level {
                AlertLevel::Page => (Sign::Bad, "Page"),
                AlertLevel::Ticket => (Sign::Warning, "Ticket"),
                AlertLevel::Information => (Sign::Waiting, "Information"),
            };
            article.change.brief.ranked id={ "alert-" (alert.key) } {
                (parts::sign(sign))
                div {
                    h3 { (level) ": " (alert.title) }
                    p.soft { "Since " (render::time_text(alert.since_wall_ms, now_wall_ms)) }
                    @for line in &details(alert) { p { (with_controls(line, visitor)) } }
                    @if alert.is_about_partitions {
                        p { a href="/partitions" { "Show the partitions" } }
                    }
                }
                @if let Some(incident) = alert.incident {
                    a.button href={ "/incidents/" (incident) } { "Open " (incident) }
                }
            }
        }
    }
}

/// Returns the details of an alert. Leaves out the last line if it only points to the incident,
/// because the page shows a button for that.
fn details(alert: &Notification) -> Vec<Text> {
    let mut details = AlertText::of(alert).details;
    let incident = alert.incident.map(actions::why);
    details.pop_if(|last| incident.is_some_and(|incident| last.actions().eq(incident.actions())));
    details
}

/// The alerts that have ended according to the newest audit records, the newest first.
async fn ended(site: &Site, status: &StatusView) -> Markup {
    let newest = RequestBody::AuditList(Box::new(AuditSearch::newest(RECORDS_MAX)));
    let OperatorResponse::Records(list) = site.ask(newest).await else {
        return html! {};
    };
    let entries = list.entries;

    let mut last: BTreeMap<&str, &Notification> = BTreeMap::new();
    let mut ended: Vec<(u64, &Notification)> = Vec::new();
    for entry in &entries {
        match &entry.record.body {
            // Keep the first version of each alert that has its highest level. The last version
            // only says that the cause is gone.
            Body::Alert { alert } => {
                let known = last.entry(&alert.key).or_insert(alert);
                *known = if known.level < alert.level {
                    alert
                } else {
                    known
                };
            }
            Body::AlertEnded { key } => ended.extend(
                last.remove(key.as_str())
                    .map(|alert| (entry.record.wall_ms, alert)),
            ),
            _ => {}
        }
    }

    let time = |wall_ms| render::time_text(wall_ms, status.now_wall_ms);
    html! { @if !ended.is_empty() {
        header {
            div {
                h2 { "Ended" } " "
                p { "Earlier ones are in the " a href="/audit" { "audit log" } "." }
            }
        }
        table.table {
            thead {
                tr {
                    th scope="col" { "Began" }
                    th scope="col" { "Ended" }
                    th scope="col" { "Alert" }
                }
            }
            tbody { @for (end, alert) in ended.iter().rev() { tr {
                td.nowrap { (time(alert.since_wall_ms)) } td.nowrap { (time(*end)) }
                td {
                    (alert.title)
                    @if let Some(incident) = alert.incident {
                        " " a href={ "/incidents/" (incident) } { (incident) }
                    }
                }
            } } }
        }
    } }
}

fn risks(view: Option<&RisksView>, visitor: &Visitor) -> Markup {
    html! {
        (parts::heading("What would hurt next", "The worst first, each with what prevents it."))
        @match view {
            None => p.soft { "This node has no current metadata, so it cannot tell." },
            Some(view) if view.risks.is_empty() && !view.impacts.is_empty() => p.soft {
                "Nothing apart from what has stopped already."
            },
            Some(view) if view.risks.is_empty() => p.soft { (render::no_risks_text(view)) },
            Some(view) => ol { @for (rank, risk) in (1..).zip(&view.risks) {
                li.change.brief.ranked id={ "risk-" (rank) } {
                    b.soft { (rank) }
                    div {
                        p { (with_controls(&render::listed_risk_text(risk, view), visitor)) }
                        (counted(risk))
                    }
                }
            } },
        }
    }
}

/// Returns links to the topics or partitions that a risk is about.
fn counted(risk: &Risk) -> Markup {
    let link = |query| html! { a href=(partitions::address(&query)) { "Show the partitions" } };
    let links = match risk {
        Risk::InternalTopicOneReplica { topics }
        | Risk::OneReplica { topics }
        | Risk::NoSpareReplica { topics, .. }
        | Risk::FewReplicas { topics, .. } => topic_links(
            "Open",
            render::largest_topics(topics)
                .into_iter()
                .map(|(name, _)| name),
        ),
        Risk::OneRack { rack, .. } | Risk::UnevenRacks { rack, .. } => link(only(|filter| {
            filter.stops_without = Some(FailureTarget::Rack(rack.clone()))
        })),
        Risk::StalledReassignment { .. } => link(only(|filter| filter.reassigning = true)),
        Risk::UnevenLeaders { broker, .. } => link(only(|filter| filter.leader = Some(*broker))),
        _ => return html! {},
    };

    html! { p.soft { (links) } }
}

/// The changes that help most, each with a button that plans it.
fn advice(view: Option<&AdviceView>, visitor: &Visitor) -> Markup {
    html! { @if let Some(view) = view.filter(|view| !view.advice.is_empty()) {
        (parts::heading("What would help most", "Tanist first shows what a change does and costs."))
        ol { @for (rank, one) in (1..).zip(&view.advice) {
            li.change.brief.ranked id={ "advice-" (rank) } {
                b.soft { (rank) }
                div {
                    p { (with_controls(&render::advice_text(one), visitor)) }
                    @if let Remedy::Change { request, .. } = &one.remedy {
                        p { (with_controls(&actions::change(request), visitor)) }
                    }
                }
            }
        } }
    } @if let Some(view) = view {
        details id="timeouts" {
            summary { "Timeouts that help if a whole host is lost" }
            @let style = render::Style::plain(TIMEOUTS_COLUMNS);
            (parts::text(&render::timeout_advice(&view.broker_timeouts, style).plain()))
        }
    } }
}

fn losses(view: Option<&RisksView>, status: &StatusView) -> Markup {
    let Some(view) = view else { return html! {} };
    let sees_all = status.hidden_partitions.is_none() && view.unchecked_brokers().is_empty();
    html! {
        header { div { h2 { "What stops if one broker or rack fails now" } } }
        @if let Some(hidden) = &status.hidden_partitions {
            p {
                "This is not known for " (render::formatting::join_and(&hidden.brokers))
                ", because an ACL hides partitions there from Tanist."
            }
        }
        @if view.failures.is_empty() && !sees_all {
            p { "Nothing that Tanist can see stops if one broker fails." }
        } @else if view.failures.is_empty() && cluster::lacks_racks(status) {
            p {
                "Nothing stops if one broker fails. For a rack, this is not known, because not all \
                 brokers have one."
            }
        } @else if view.failures.is_empty() {
            p { "Nothing: the other brokers have all partitions in sync." }
        } @else {
            table.table {
                thead { tr {
                    th scope="col" { "If this fails" }
                    th.num scope="col" { "Partitions" }
                    th scope="col" { "What stops" }
                    th.wide scope="col" { "Topics" }
                } }
                tbody { @for forecast in &view.failures { tr {
                    th scope="row" {
                        (what_if::link(&forecast.failed, &render::targets_text(&forecast.failed)))
                    }
                    @let stopping = only(
                        |filter| filter.stops_without = forecast.failed.first().cloned(),
                    );
                    td.num {
                        (count_link(
                            forecast.offline.values().chain(forecast.under_min_isr.values()).sum(),
                            &stopping,
                        ))
                    }
                    td { @match (forecast.offline.is_empty(), forecast.under_min_isr.is_empty()) {
                        (true, _) => "writes with acks=all",
                        (false, true) => "reads and writes",
                        (false, false) => "writes with acks=all; some also lose their leader",
                    } }
                    td.wide { (topics(forecast)) }
                } } }
            }
            @if view.more_failures > 0 {
                p.soft { (view.more_failures) " more failures would stop writes." }
            }
        }
    }
}

/// Names some of the topics that would be offline or below `min.insync.replicas` after this
/// failure.
fn topics(forecast: &FailureForecast) -> Markup {
    const NAMED_MAX: usize = 5;
    let names: BTreeSet<&String> = forecast
        .offline
        .keys()
        .chain(forecast.under_min_isr.keys())
        .collect();
    html! {
        @for name in names.iter().take(NAMED_MAX) { a href={ "/topics/" (name) } { (name) } " " }
        @if names.len() > NAMED_MAX { "and " (names.len() - NAMED_MAX) " more" }
    }
}
