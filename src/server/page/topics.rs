//! The page `Topics`: how large they are, how much arrives, and when disks are full.

use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::partitions;
use super::parts::{self, Sign, broker_link};
use super::site::{Page, PageError, Site};
use tanist_model::answer::capacity::{CapacityView, DiskView, TopicSize};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::query::{PartitionQuery, Traffic};
use tanist_model::operator::request::RequestBody;
use tanist_text::{Text, render};

pub(super) async fn page(site: &Site) -> Result<Page, PageError> {
    let view = match site.ask(RequestBody::Capacity(Traffic::PRESENT)).await {
        OperatorResponse::Capacity(view) => view,
        other => return Err(PageError::Unanswered(Box::new(other))),
    };
    let (headline, more) = if view.disks.is_empty() {
        let count = view
            .topics
            .len()
            .saturating_add(usize::try_from(view.more_topics).unwrap_or_default());
        (
            format!("The cluster has {}.", render::count_text(count, "topic")),
            Text::default(),
        )
    } else {
        parts::first_sentence(&render::capacity_headline(&view))
    };

    let sign = match view.disks.first().map(|first| first.forecast) {
        Some(None) => Sign::Waiting,
        Some(Some(forecast)) if forecast.full_after.is_some() => Sign::Warning,
        _ => Sign::Good,
    };
    let parts = vec![
        parts::verdict(sign, &headline, &with_controls(&more, &site.visitor)),
        html! { section.part id="topics" { (topics(&view)) } },
        disks(&view.disks),
    ];

    Ok(Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Topics,
        parts,
    })
}

fn topics(view: &CapacityView) -> Markup {
    html! {
        header {
            div { h2 { "Topics" } " " p { "The largest first, with all replicas." } }
            (partitions::search_form())
        }
        table.table {
            thead { tr {
                th scope="col" { "Topic" }
                th.num scope="col" { "Partitions" }
                th.num scope="col" { "Size" }
                th.num.wide scope="col" { "Arrives" } th.num.wide scope="col" { "Kept for" }
            } }
            tbody { @for topic in &view.topics { (row(topic)) } }
        }
        @if view.more_topics > 0 {
            p.soft {
                "and " (render::count_text(view.more_topics, "smaller topic"))
                ", which the search finds"
            }
        }
    }
}

fn row(topic: &TopicSize) -> Markup {
    html! {
        tr id={ "topic-" (topic.name) } {
            th.name scope="row" { a href={ "/topics/" (topic.name) } { (topic.name) } }
            td.num {
                (partitions::count_link(
                    topic.partitions,
                    &PartitionQuery { topic: topic.name.parse().ok(), ..partitions::all() },
                ))
            }
            td.num { (render::bytes(topic.bytes)) }
            td.num.wide { (render::bytes(topic.bytes_in_per_s)) "/s" }
            td.num.wide { (render::kept_for(topic)) }
        }
    }
}

pub(super) fn disks(disks: &[DiskView]) -> Markup {
    html! { section.part id="disks" { @if !disks.is_empty() {
        (parts::heading("Disks", "Kafka stops using a disk that is full."))
        table.table {
            thead { tr {
                th scope="col" { "Broker" } th scope="col" { "Used" }
                th.num scope="col" { "Free" } th.num scope="col" { "Full in" }
            } }
            tbody { @for disk in disks {
                @let used = disk.used_percent();
                tr {
                    th scope="row" { (broker_link(disk.broker)) }
                    td { svg.bar.thick role="img" aria-label={ (used) " % used" } {
                        rect.all width="100%" height="100%" {}
                        rect.used width={ (used) "%" } height="100%" {}
                    } }
                    td.num {
                        (render::bytes(disk.free_bytes)) " of " (render::bytes(disk.total_bytes))
                    }
                    td.num { (render::full_in(disk)) }
                }
            } }
        }
    } } }
}
