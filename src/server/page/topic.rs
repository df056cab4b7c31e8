//! The page of one topic: its partitions, how to change it, and who led it.

use maud::{Markup, html};

use super::broker::{HISTORY, history};
use super::frame::Tab;
use super::parts::{self, Sign};
use super::site::{Page, PageError, Site};
use super::{chart, partitions};
use crate::server::access::Visitor;
use tanist_model::answer::capacity::TopicSize;
use tanist_model::answer::replication::PartitionsView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::input::TopicName;
use tanist_model::basics::moment::Moment;
use tanist_model::change::request::{ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::operator::query::{EventFilter, PartitionQuery, Traffic, TrendQuery};
use tanist_model::operator::request::RequestBody;
use tanist_text::render;

const RETENTION_DAYS: [u64; 5] = [1, 3, 7, 14, 30];

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    name: &TopicName,
) -> Result<Page, PageError> {
    let query = PartitionQuery {
        topic: Some(name.clone()),
        ..partitions::all()
    };
    let filter = EventFilter {
        since: Moment::Ago(HISTORY),
        until: None,
        topic: Some(name.clone()),
        partition: None,
        broker: None,
    };

    let (view, changes, capacity, last_hour) = tokio::join!(
        partitions::ask(site, &query),
        site.ask(RequestBody::Events(filter)),
        site.ask(RequestBody::Capacity(Traffic::PRESENT)),
        chart::last_hour(site, TrendQuery::Topic(name.clone())),
    );

    // The capacity answer lists only the largest topics, so this topic's size may be unknown.
    let topics = if let OperatorResponse::Capacity(view) = capacity {
        view.topics
    } else {
        Vec::new()
    };
    let size = topics.iter().find(|topic| topic.name == name.text());
    let view = view?;
    let (sign, headline, more) = verdict(name, &view, status);
    let show =
        html! { @if sign == Sign::Bad { a.button href="#partitions" { "Show the partitions" } } };

    let parts = vec![
        parts::verdict_with(sign, &headline, &html! { (more) }, &show),
        last_hour,
        super::groups::of_topic(site, name).await,
        change(name, &view, &site.visitor),
        partitions::list(&query, &view, status, &site.visitor),
        facts(size, &view),
        history(
            "Leaders, replicas and settings in the last 7 days.",
            &changes,
        ),
    ];

    Ok(Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Cluster,
        parts,
    })
}

/// Returns the page of the topic `name`. If there is no such topic, searches for the name instead,
/// because it may be a partition or a part of a topic's name.
pub(super) async fn page_or_search(
    site: &Site,
    status: &StatusView,
    name: &TopicName,
) -> Result<Page, PageError> {
    match page(site, status, name).await {
        Err(PageError::Unanswered(answer)) if matches!(*answer, OperatorResponse::NotFound(_)) => {
            partitions::page(
                site,
                status,
                &partitions::only(|filter| filter.search = Some(name.clone())),
            )
            .await
        }
        page => page,
    }
}

fn verdict(
    name: &TopicName,
    view: &PartitionsView,
    status: &StatusView,
) -> (Sign, String, &'static str) {
    let counts = view.counts;
    let stopped: u32 = status
        .impacts
        .iter()
        .filter_map(|impact| impact.topics.get(name.text()))
        .sum();
    if stopped > 0 {
        let headline = format!(
            "{name} refuses writes on {stopped} of {} partitions.",
            counts.partitions
        );
        return (Sign::Bad, headline, "The page Cluster names the cause.");
    }

    let headline = match counts.partitions {
        1 => format!("{name} accepts writes on its only partition."),
        all => format!("{name} accepts writes on all {all} partitions."),
    };
    let is_known = view
        .partitions
        .iter()
        .all(|partition| partition.min_isr.is_some());
    match counts.at_min_isr {
        0 if !is_known => (
            Sign::Good,
            headline,
            "Tanist may not read min.insync.replicas, so it cannot say what comes next.",
        ),
        0 => (
            Sign::Good,
            headline,
            "It survives the loss of any single broker.",
        ),
        _ => (
            Sign::Warning,
            headline,
            "If one more replica fails, some partitions refuse writes with acks=all.",
        ),
    }
}

fn facts(size: Option<&TopicSize>, view: &PartitionsView) -> Markup {
    html! {
        section.part id="size" {
            @if size.is_some() || !view.settings.is_empty() {
                h2 { "Data and settings" }
                dl.facts {
                    @if let Some(topic) = size {
                        dt { "Size, with all replicas" } dd { (render::bytes(topic.bytes)) }
                        dt { "Arrives" } dd { (render::bytes(topic.bytes_in_per_s)) "/s" }
                    }
                    @for setting in &view.settings {
                        dt { code { (setting.name) } } dd { (render::effective_value(setting)) }
                    }
                }
            }
        }
    }
}

/// Forms that plan the usual changes.
fn change(name: &TopicName, view: &PartitionsView, visitor: &Visitor) -> Markup {
    let replicas = view
        .partitions
        .iter()
        .map(|partition| partition.replicas.len())
        .min()
        .unwrap_or(1);
    let replicas = u16::try_from(replicas).unwrap_or(u16::MAX);

    // Allow the change for an internal topic too. Its plan warns that the topic belongs to Kafka.
    let internal = name.looks_internal();
    let plan = |request| RequestBody::Change(ChangeCommand::preview(request));
    let factor = plan(ChangeRequest::Replicas {
        topic: name.clone(),
        count: replicas,
        internal,
    });
    let total = PartitionCount::To(view.counts.partitions);
    let partitions = plan(ChangeRequest::Partitions {
        topic: name.clone(),
        count: total,
    });

    let retention = plan(ChangeRequest::Setting {
        topic: name.clone(),
        name: "retention.ms".to_owned(),
        value: Some("604800000".to_owned()),
        internal,
    });
    if !parts::may(visitor, &factor) {
        return html! { section.part id="change" {} };
    }

    let row = |title: &str, note: &str, request: &RequestBody, field: &Markup| {
        html! {
            article.change.brief {
                div { h3 { (title) } " " p.soft { (note) } }
                (parts::form(request, field, &html! { button.button { "Plan" } }))
            }
        }
    };
    html! {
        section.part id="change" {
            (parts::heading(
                &format!("Change {name}"),
                "Tanist first shows what a change does and costs. Nothing is sent before that.",
            ))
            (row("Replicas", "How many brokers have a copy of each record.", &factor, &html! {
                input name="/change/preview/request/replicas/count" aria-label="Replicas"
                    value=(replicas) inputmode="numeric" size="4";
            }))
            @if !internal { (row("Partitions",
                "Kafka can add partitions, but cannot remove them. Records with the same key may \
                 then go to another one.",
                &partitions, &html! {
                input name="/change/preview/request/partitions/count/to"
                    aria-label="Partitions in total" value=(view.counts.partitions)
                    inputmode="numeric" size="4";
            })) }
            (row(
                "Retention",
                "How long Kafka keeps records. A shorter time deletes records.",
                &retention,
                &html! {
                    select name="/change/preview/request/setting/value"
                        aria-label="Keep records for" required
                    {
                        option value="" { "Choose" }
                        @for days in RETENTION_DAYS {
                            option value=(days * 86_400_000) {
                                (days) @if days == 1 { " day" } @else { " days" }
                            }
                        }
                    }
                },
            ))
        }
    }
}
