//! The page `Changes`: what waits for approval, what is under way, and what has ended.

use axum::http::Uri;
use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::parts::{self, Sign, with_reason};
use super::site::{Page, PageError, Site, parameter};
use super::{decisions, partitions};
use crate::server::access::Visitor;
use tanist_model::answer::change::{ChangeSummary, ChangeView};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::{PlanView, StatusView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::ChangeId;
use tanist_model::basics::input::Reason;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::people::UserRole;
use tanist_text::render::{self, Style};
use tanist_text::text;

/// The list of ended changes has this many rows, unless the reader asks for all.
const ENDED_MAX: usize = 20;

/// The width of a plan's text.
const PLAN_COLUMNS: u16 = 90;

/// Which of the ended changes the page lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    Newest,
    All,
}

impl Ended {
    pub(super) fn at(uri: &Uri) -> Self {
        parameter(uri, "all").map_or(Self::Newest, |_| Self::All)
    }
}

/// Returns the changes that the trio still keeps, the newest first.
pub(super) async fn list(site: &Site) -> Vec<ChangeSummary> {
    match site.ask(RequestBody::Change(ChangeCommand::List)).await {
        OperatorResponse::Changes(changes) => changes,
        _ => Vec::new(),
    }
}

pub(super) async fn page(site: &Site, status: &StatusView, listed: Ended) -> Page {
    let (changes, plans) = tokio::join!(list(site), decisions::waiting_plans(site, status));

    let is_waiting =
        |change: &&ChangeSummary| matches!(change.status, ChangeStatus::AwaitingApproval { .. });
    let is_active = |change: &&ChangeSummary| {
        matches!(
            change.status,
            ChangeStatus::Running | ChangeStatus::Paused { .. }
        )
    };
    let mut waiting = Vec::new();

    for id in changes
        .iter()
        .filter(is_waiting)
        .filter_map(|change| change.id)
    {
        if let OperatorResponse::Change(view) = site
            .ask(RequestBody::Change(ChangeCommand::Show { change: id }))
            .await
        {
            waiting.push(view);
        }
    }

    let active: Vec<&ChangeSummary> = changes.iter().filter(is_active).collect();
    let ended: Vec<&ChangeSummary> = changes
        .iter()
        .filter(|change| !is_waiting(change) && !is_active(change))
        .collect();
    let (sign, headline) = match (waiting.len() + plans.len(), active.len()) {
        (0, 0) => (Sign::Good, "No change is waiting or running.".to_owned()),
        (0, 1) => (Sign::Waiting, "One change is running.".to_owned()),
        (0, running) => (Sign::Waiting, format!("{running} changes are running.")),
        (1, _) => (Sign::Waiting, "One plan waits for approval.".to_owned()),
        (several, _) => (Sign::Waiting, format!("{several} plans wait for approval.")),
    };

    let visitor = &site.visitor;
    let more = if visitor.role < UserRole::Operator {
        "Requesting a change needs the role operator."
    } else {
        "Request changes in the chat, on the page of a topic or broker, or on the page Alerts."
    };
    let parts = vec![
        parts::verdict(sign, &headline, more),
        html! { div id="waiting" {
            @for plan in &plans { (self::plan(plan, visitor)) }
            @for view in &waiting { (change(view, site)) }
        } },
        html! { section.part id="active" { @if !active.is_empty() {
            h2 { "Under way" }
            @for one in active { (running(one, site)) }
        } } },
        html! { section.part id="ended" { (self::ended(&ended, listed, &changes, status, site)) } },
    ];

    Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Changes,
        parts,
    }
}

/// The page of one change: its plan, and what it has done beside the forecast.
pub(super) async fn one(site: &Site, status: &StatusView, id: ChangeId) -> Result<Page, PageError> {
    let view = match site
        .ask(RequestBody::Change(ChangeCommand::Show { change: id }))
        .await
    {
        OperatorResponse::Change(view) => view,
        other => return Err(PageError::Unanswered(Box::new(other))),
    };
    let requested = render::time_text(view.summary.requested_wall_ms, status.now_wall_ms);
    let more = text!(
        "{id}, from {} at {requested}. Now: {}.",
        render::requester(&view.summary),
        render::change_status(&view.summary)
    );

    let headline = render::request_text(&view.summary.request);
    let sign = match view.summary.status {
        ChangeStatus::AwaitingApproval { .. }
        | ChangeStatus::Running
        | ChangeStatus::Paused { .. } => Sign::Waiting,
        ChangeStatus::Done => Sign::Good,
        _ => Sign::Warning,
    };
    let undo = undo(&view.summary, &list(site).await, status, &site.visitor);
    let actions = html! {
        (buttons(&view.summary, site)) (undo) " " a.button href={ "/audit?about=" (id) } { "Audit records" }
    };

    let plan = html! {
        section.part id="plan" { h2 { "Plan" } (facts(&view, &site.visitor)) }
        section.part id="effect" {
            @if let Some(effect) = &view.effect {
                h2 { "Result" }
                (parts::text(&render::effect_table(
                    &view.plan.preview,
                    effect,
                    Style::plain(PLAN_COLUMNS),
                )))
            }
        }
    };
    let parts = vec![
        parts::verdict_with(
            sign,
            &headline,
            &with_controls(&more, &site.visitor),
            &actions,
        ),
        plan,
    ];

    Ok(Page {
        title: id.to_string(),
        tab: Tab::Changes,
        parts,
    })
}

/// A failover or failback that waits for a person.
fn plan(view: &PlanView, visitor: &Visitor) -> Markup {
    let text = render::plan_without_actions(view, Style::plain(PLAN_COLUMNS));
    html! {
        article.change id={ "plan-" (view.digest.short()) } {
            div.part {
                header {
                    div {
                        h2 { "Plan for " (render::plan_subject(&view.plan)) } " "
                        p { "Plan " (view.digest.short()) ", " (parts::linked(&view.incident.to_string())) }
                    }
                }
                (parts::text(&text))
            }
            aside.part { (decisions::forms(visitor, view)) }
        }
    }
}

/// A change that waits for a person, with its whole plan.
fn change(view: &ChangeView, site: &Site) -> Markup {
    let Some(id) = view.summary.id else {
        return html! {};
    };

    html! {
        article.change id=(id) {
            div.part {
                (parts::heading(
                    &render::request_text(&view.summary.request),
                    &format!("{id}, from {}", render::requester(&view.summary)),
                ))
                (facts(view, &site.visitor))
            }
            aside.part {
                p.soft { (with_controls(&render::change_status(&view.summary), &site.visitor)) }
                (buttons(&view.summary, site))
            }
        }
    }
}

/// What a change does and costs. The heading and the buttons say the rest.
pub(super) fn facts(view: &ChangeView, visitor: &Visitor) -> Markup {
    let facts = render::change_facts(view);
    let labels = std::iter::once("").chain(facts.iter().map(|(label, _)| *label));
    html! {
        dl.facts.plan {
            @for ((label, line), before) in facts.iter().zip(labels) {
                dt { @if *label != before { (label) } } dd { (with_controls(line, visitor)) }
            }
        }
    }
}

fn running(summary: &ChangeSummary, site: &Site) -> Markup {
    let Some(id) = summary.id else {
        return html! {};
    };

    let percent = summary
        .reassigning
        .map(|(left, all)| 100 - u64::from(left) * 100 / u64::from(all.max(1)));
    html! {
        article.change.brief id=(id) {
            div.part {
                header { div {
                    h3 { (render::request_text(&summary.request)) } " "
                    p {
                        a href={ "/changes/" (id) } { (id) }
                        ", from " (render::requester(summary)) ", "
                        (with_controls(
                            &text!("{}.", render::change_status(summary)),
                            &site.visitor,
                        ))
                        @if percent.is_some() {
                            @let moving = partitions::only(|filter| filter.reassigning = true);
                            " " a href=(partitions::address(&moving)) { "Show the partitions" }
                        }
                    }
                } }
                @if let Some(percent) = percent {
                    svg.bar role="img" aria-label={ (percent) " % reassigned" } {
                        rect.all width="100%" height="100%" {}
                        rect.did width={ (percent) "%" } height="100%" {}
                    }
                }
            }
            div.actions { (buttons(summary, site)) }
        }
    }
}

/// Returns whether people may not approve their own requests.
pub(super) fn needs_second_person(site: &Site) -> bool {
    site.options
        .settings
        .get("approval.second_person")
        .is_some_and(|value| value == "true")
}

/// What people can do with a change now.
pub(super) fn buttons(summary: &ChangeSummary, site: &Site) -> Markup {
    let visitor = &site.visitor;
    let is_own = summary.by.person() == Some(&visitor.person)
        && !summary.by_assistant
        && needs_second_person(site);
    let Some(change) = summary.id else {
        return html! {};
    };

    let approve = RequestBody::Change(ChangeCommand::Approve {
        change,
        reason: None,
    });
    let button = |command, label, is_main| {
        parts::button(visitor, &RequestBody::Change(command), label, is_main)
    };
    match &summary.status {
        ChangeStatus::AwaitingApproval { .. } => html! {
            @if !is_own && !summary.approvals.contains(&visitor.person) {
                (parts::approve(visitor, &approve, &summary.request))
            }
            (reject(visitor, change, "Reject"))
            @if visitor.role < UserRole::Approver {
                a href="/sign-in" { "Sign in" } " as an approver to start it."
            }
        },
        ChangeStatus::Running if summary.blocking_followers().is_some() => {
            let anyway = RequestBody::Change(ChangeCommand::Approve {
                change,
                reason: Some(Reason::to_fill_in()),
            });
            html! {
                @if !is_own {
                    (with_reason(visitor, &anyway, "/change/approve/reason", "Move leaders anyway"))
                }
                (reject(visitor, change, "End"))
            }
        }
        ChangeStatus::Running => {
            let pause = RequestBody::Change(ChangeCommand::Pause {
                change,
                reason: Reason::to_fill_in(),
            });
            html! {
                @if summary.is_reassigning() {
                    (with_reason(visitor, &pause, "/change/pause/reason", "Pause"))
                }
                (reject(visitor, change, "End"))
            }
        }
        ChangeStatus::Paused { .. } => html! {
            (button(ChangeCommand::Resume { change }, "Continue", true))
            (reject(visitor, change, "End"))
        },
        status => {
            let has_stopped = matches!(
                status,
                ChangeStatus::Expired
                    | ChangeStatus::OutOfDate { .. }
                    | ChangeStatus::Failed { .. }
            );
            html! {
                @if has_stopped && !status.is_fulfilled() && summary.replaced_by.is_none() {
                    (button(ChangeCommand::preview(summary.request.clone()), "Try again", false))
                }
            }
        }
    }
}

fn reject(visitor: &Visitor, change: ChangeId, label: &str) -> Markup {
    let request = RequestBody::Change(ChangeCommand::Reject {
        change,
        reason: Reason::to_fill_in(),
    });
    with_reason(visitor, &request, "/change/reject/reason", label)
}

/// The button that undoes a change, if that has ended and its effect still holds.
fn undo(
    summary: &ChangeSummary,
    all: &[ChangeSummary],
    status: &StatusView,
    visitor: &Visitor,
) -> Markup {
    let Some(change) = summary.id else {
        return html! {};
    };
    let request = ChangeRequest::Undo { change };
    let later = || {
        let newer = all.iter().take_while(|other| other.id != summary.id);
        newer
            .filter(|other| matches!(other.status, ChangeStatus::Running | ChangeStatus::Done))
            .map(|other| &other.request)
    };
    let is_followed_by = |opposite: &ChangeRequest| later().any(|other| other == opposite);
    let is_demoted = |broker| status.demotions.contains_key(broker);

    let still_holds = match &summary.request {
        // Kafka cannot remove added partitions, and deleting a created topic would lose records.
        // Tanist's own settings are reset on their own page, and a recovery is final.
        ChangeRequest::Partitions { .. }
        | ChangeRequest::Create { .. }
        | ChangeRequest::Recover { .. }
        | ChangeRequest::TanistSetting { .. } => false,
        ChangeRequest::Demote { brokers, .. } => brokers.iter().any(is_demoted),
        ChangeRequest::Promote { brokers } => !brokers.iter().all(is_demoted),
        ChangeRequest::Drain { broker } => {
            !is_followed_by(&ChangeRequest::Return { broker: *broker })
        }
        own => !later().any(|other| sets_the_same(own, other)),
    };
    html! {
        @if summary.status.is_final() && summary.has_had_effect() && still_holds
            && !is_followed_by(&request)
        {
            @let preview = RequestBody::Change(ChangeCommand::preview(request.clone()));
            (parts::button(visitor, &preview, "Undo", false))
        }
    }
}

/// Returns whether two requests set the same value, so that the later one overwrites the other.
fn sets_the_same(one: &ChangeRequest, other: &ChangeRequest) -> bool {
    use ChangeRequest::{BrokerSetting, Replicas, Setting};
    match (one, other) {
        (Replicas { topic, .. }, Replicas { topic: same, .. }) => topic == same,
        (
            Setting { topic, name, .. },
            Setting {
                topic: owner,
                name: same,
                ..
            },
        ) => (topic, name) == (owner, same),
        (
            BrokerSetting { broker, name, .. },
            BrokerSetting {
                broker: owner,
                name: same,
                ..
            },
        ) => (broker, name) == (owner, same),
        _ => false,
    }
}

fn ended(
    changes: &[&ChangeSummary],
    listed: Ended,
    all: &[ChangeSummary],
    status: &StatusView,
    site: &Site,
) -> Markup {
    let rows_max = match listed {
        Ended::Newest => ENDED_MAX,
        Ended::All => usize::MAX,
    };
    let time = |wall_ms| render::time_text(wall_ms, status.now_wall_ms);
    html! {
        h2 { "Ended" }
        @if changes.is_empty() { p.soft { "No change has ended yet." } } @else {
            table.table {
                thead { tr {
                    th scope="col" { "Change" }
                    th scope="col" { "Request" }
                    th.wide scope="col" { "From" }
                    th.wider scope="col" { "Requested" }
                    th scope="col" { "Result" }
                    th.num scope="col" { span.visually-hidden { "Actions" } }
                } }
                tbody {
                    @for one in changes.iter().take(rows_max) {
                        @if let Some(id) = one.id {
                            tr id=(id) {
                                th scope="row" { a href={ "/changes/" (id) } { (id) } }
                                td.name { (render::request_text(&one.request)) }
                                td.wide { (render::requester(one)) }
                                td.wider { (time(one.requested_wall_ms)) }
                                td { (with_controls(&render::change_status(one), &site.visitor)) }
                                td.num { (buttons(one, site)) (undo(one, all, status, &site.visitor)) }
                            }
                        }
                    }
                }
            }
            @if changes.len() > rows_max {
                p { a href="/changes?all#ended" { "Show all " (changes.len()) } }
            } @else if changes.len() > ENDED_MAX {
                p.soft { "Older changes are in " a href="/audit" { "the audit log" } "." }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::server::page::site::SiteOptions;
    use tanist_model::basics::ids::{IncidentId, Person};
    use tanist_model::settings::people::UserRole;

    #[test]
    fn all_ended_changes_show_and_only_the_last_value_can_be_undone() {
        let set_retention = |number: usize| ChangeSummary {
            id: Some(ChangeId(IncidentId(number.try_into().unwrap()))),
            status: ChangeStatus::Done,
            ..ChangeSummary::sample(ChangeRequest::Setting {
                topic: "orders".parse().unwrap(),
                name: "retention.ms".to_owned(),
                value: Some(format!("{number}000000")),
                internal: false,
            })
        };
        let all: Vec<_> = (1..=ENDED_MAX + 1).rev().map(set_retention).collect();
        let site = Site::new(
            Arc::new(|_| Box::pin(std::future::pending())),
            Visitor::new(Person("olga".to_owned()), UserRole::Admin),
            SiteOptions::default(),
        );

        let shown = |listed| {
            let rows = Vec::from_iter(&all);
            let html = ended(&rows, listed, &all, &StatusView::empty(), &site).into_string();
            ["<tr id=", ">Undo<", "/changes?all"].map(|part| html.matches(part).count())
        };
        assert_eq!(shown(Ended::Newest), [ENDED_MAX, 1, 1]);
        assert_eq!(shown(Ended::All), [ENDED_MAX + 1, 1, 0]);
    }
}
