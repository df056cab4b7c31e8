//! The page of one topic: its partitions, how to change it, and who led it.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use super::broker::{HISTORY, history};
use super::frame::Tab;
use super::parts::{self, Sign, broker_link};
use super::site::{Page, Problem, Site};
use crate::api::access::Visitor;
use tanist_model::change::{ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::ids::{BrokerId, Rack};
use tanist_model::operator::capacity::{TopicSize, Traffic};
use tanist_model::operator::event::EventFilter;
use tanist_model::operator::replication::{PartitionPage, PartitionQuery, PartitionsView, ReplicaView};
use tanist_model::operator::view::StatusView;
use tanist_model::operator::{OperatorResponse, RequestBody, TopicName};
use tanist_text::render;

/// The worst partitions come first, so the others are healthy.
const PARTITIONS_MAX: u32 = 200;

const RETENTION_DAYS: [u64; 5] = [1, 3, 7, 14, 30];

pub(super) async fn page(site: &Site, status: &StatusView, name: &TopicName) -> Result<Page, Problem> {
    let page = PartitionPage::Worst { limit: PARTITIONS_MAX };
    let query = PartitionQuery { topic: Some(name.clone()), problem: None, filter: Default::default(), page };
    let filter = EventFilter { since: HISTORY, topic: Some(name.clone()), partition: None, broker: None };
    let (view, changes, capacity) = tokio::join!(
        site.ask(RequestBody::Partitions(query)),
        site.ask(RequestBody::Events(filter)),
        site.ask(RequestBody::Capacity(Traffic::PRESENT)),
    );
    // The largest topics are listed.
    let topics = if let OperatorResponse::Capacity(view) = capacity { view.topics } else { Vec::new() };
    let size = topics.iter().find(|topic| topic.name == name.text());
    let view = match view {
        OperatorResponse::Partitions(view) => view,
        other => return Err(Problem::Unanswered(Box::new(other))),
    };
    let (sign, headline, more) = verdict(name, &view, status);
    let parts = vec![
        parts::verdict(sign, &headline, more),
        html! { section.part id="partitions" { (partitions(&view, status)) } },
        html! { section.part id="size" { @if let Some(size) = size { (facts(size)) } } },
        change(name, &view, &site.visitor),
        history("Leaders, replicas and settings in the last 7 days.", &changes),
    ];
    Ok(Page { title: headline.trim_end_matches('.').to_owned(), tab: Tab::Cluster, parts })
}

/// Returns `orders` for `orders-7`, which alerts name.
pub(super) fn of_partition(name: &TopicName) -> Option<TopicName> {
    let (topic, number) = name.text().rsplit_once('-')?;
    number.parse::<u32>().ok()?;
    topic.parse().ok()
}

fn verdict(name: &TopicName, view: &PartitionsView, status: &StatusView) -> (Sign, String, &'static str) {
    let counts = view.counts;
    let stopped: u32 = status.impacts.iter().filter_map(|impact| impact.topics.get(name.text())).sum();
    if 0 < stopped {
        let headline = format!("{name} refuses writes on {stopped} of {} partitions.", counts.partitions);
        return (Sign::Bad, headline, "See the first rows below, and the cluster page for the cause.");
    }
    let headline = match counts.partitions {
        1 => format!("{name} accepts writes on its only partition."),
        all => format!("{name} accepts writes on all {all} partitions."),
    };
    let is_known = view.partitions.iter().all(|partition| partition.min_isr.is_some());
    match counts.at_min_isr {
        0 if !is_known => {
            (Sign::Good, headline, "Tanist may not read min.insync.replicas, so it cannot say what comes next.")
        }
        0 => (Sign::Good, headline, "It survives the loss of any single broker."),
        _ => (Sign::Warning, headline, "If one more replica fails, some partitions refuse writes with acks=all."),
    }
}

/// The replicas of each partition, with racks as columns.
fn partitions(view: &PartitionsView, status: &StatusView) -> Markup {
    let racks: BTreeMap<BrokerId, Option<&Rack>> =
        status.brokers.iter().map(|broker| (broker.id, broker.rack.as_ref())).collect();
    let columns: BTreeSet<Option<&Rack>> = racks.values().copied().collect();
    let shown = view.partitions.len();
    let replica = |replica: &ReplicaView, leader: Option<BrokerId>| {
        html! {
            @if Some(replica.broker) == leader {
                b.tile { (replica.broker) span.visually-hidden { " leads" } }
            } @else if replica.in_sync { (broker_link(replica.broker)) } @else {
                span.bad { (replica.broker) " out of sync" }
            }
            " "
        }
    };
    html! {
        header {
            div { h2 { "Partitions" } " " p { "The marked broker leads." } }
            form.actions action="/topics" {
                label.actions.soft { "Topic " input name="name" placeholder="orders or orders-7" required size="14"; } button.button { "Show" }
            }
        }
        table.table {
            thead { tr {
                th scope="col" { "Partition" }
                @for rack in &columns { th scope="col" { @match rack { Some(rack) => { "Rack " (rack) }, None => "Replicas" } } }
                th.num.wide scope="col" { "In sync" }
                th.num.wide scope="col" { "Furthest behind" }
            } }
            tbody { @for one in &view.partitions { tr id={ "p" (one.partition) } {
                th scope="row" { (one.topic) "-" (one.partition) }
                @for rack in &columns { td {
                    @for other in one.replicas.iter().filter(|other| racks.get(&other.broker).copied().flatten() == *rack) {
                        (replica(other, one.leader))
                    }
                } }
                td.num.wide { (one.replicas.iter().filter(|replica| replica.in_sync).count()) " of " (one.replicas.len()) }
                td.num.wide { @match one.worst_lag().records { 0 => "–", 1 => "1 record", records => { (records) " records" } } }
            } } }
        }
        @if shown < usize::try_from(view.counts.partitions).unwrap_or(usize::MAX) {
            p.soft { "These are the " (shown) " partitions that are most in trouble, of " (view.counts.partitions) "." }
        }
    }
}

fn facts(topic: &TopicSize) -> Markup {
    html! {
        h2 { "Data and settings" }
        dl.facts {
            dt { "Size, with all replicas" } dd { (render::bytes(topic.bytes)) }
            dt { "Arrives" } dd { (render::bytes(topic.bytes_in_per_s)) "/s" }
            dt { "Kept for" } dd { (render::kept_for(topic)) }
            @for (name, value) in &topic.settings { dt { code { (name) } } dd { (value) } }
        }
    }
}

/// Forms that plan the usual changes.
fn change(name: &TopicName, view: &PartitionsView, visitor: &Visitor) -> Markup {
    let replicas = view.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1);
    let replicas = u16::try_from(replicas).unwrap_or(u16::MAX);
    let plan = |request| RequestBody::Change(ChangeCommand::Preview { request });
    let factor = plan(ChangeRequest::Replicas { topic: name.clone(), count: replicas, internal: false });
    let total = PartitionCount::To(view.counts.partitions);
    let partitions = plan(ChangeRequest::Partitions { topic: name.clone(), count: total });
    let retention = plan(ChangeRequest::Setting {
        topic: name.clone(),
        name: "retention.ms".to_owned(),
        value: Some("604800000".to_owned()),
        internal: false,
    });
    if visitor.role < factor.rule().role {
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
            header { div { h2 { "Change " (name) } " "
                p { "Tanist first shows what a change does and costs. Nothing is sent before that." }
            } }
            (row("Replicas", "How many brokers have a copy of each record.", &factor, &html! {
                input name="/change/preview/request/replicas/count" aria-label="Replicas" value=(replicas) inputmode="numeric" size="4";
            }))
            (row("Partitions", "Kafka can add partitions, but cannot remove them. Records with the same key may then go to another one.",
                &partitions, &html! {
                input name="/change/preview/request/partitions/count/to" aria-label="Partitions in total" value=(view.counts.partitions)
                    inputmode="numeric" size="4";
            }))
            (row("Retention", "How long Kafka keeps records. A shorter time deletes records.", &retention, &html! {
                select name="/change/preview/request/setting/value" aria-label="Keep records for" required {
                    option value="" { "Choose" }
                    @for days in RETENTION_DAYS {
                        option value=(days * 86_400_000) { (days) @if days == 1 { " day" } @else { " days" } }
                    }
                }
            }))
        }
    }
}
