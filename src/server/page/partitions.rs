//! The page `Partitions`: the partitions that match a filter or a search, the worst first. The
//! counts on other pages link to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use axum::http::Uri;
use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::parts::{self, Sign, broker_link};
use super::site::{Page, PageError, Site, parameter};
use super::topic;
use crate::server::access::Visitor;
use tanist_model::answer::replication::{
    PartitionCounts, PartitionView, PartitionsView, ReplicaView,
};
use tanist_model::answer::response::{NotFound, OperatorResponse};
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::basics::input::TopicName;
use tanist_model::change::recovery::RecoveryScope;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::operator::query::{
    PartitionFilter, PartitionPage, PartitionProblem, PartitionQuery,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::formatting::join_and;
use tanist_text::render::{self, count_text};
use tanist_text::{actions, text};

/// How many partitions a list shows: at first, and after each "Show more". A node sends at most
/// 2,000.
const ROWS: u32 = tanist_text::actions::LISTED_PARTITIONS;
const MORE_ROWS: [u32; 2] = [200, 2000];

/// Each problem with its name in addresses, and its label beside a number.
pub(super) const PROBLEMS: [(PartitionProblem, &str, &str); 5] = [
    (
        PartitionProblem::Offline,
        "offline",
        "Without a leader that responds",
    ),
    (
        PartitionProblem::UnderMinIsr,
        "under_min_isr",
        "Refusing writes with acks=all",
    ),
    (
        PartitionProblem::AtMinIsr,
        "at_min_isr",
        "At min ISR: one more loss stops writes",
    ),
    (
        PartitionProblem::UnderReplicated,
        "under_replicated",
        "With a replica that is not in sync",
    ),
    (
        PartitionProblem::Lagging,
        "lagging",
        "With a replica that lags",
    ),
];

/// Returns the query for the worst partitions of the cluster.
pub(super) fn all() -> PartitionQuery {
    only(|_| {})
}

/// Returns the query with one condition, which `set` fills in.
pub(super) fn only(set: impl FnOnce(&mut PartitionFilter)) -> PartitionQuery {
    let mut filter = PartitionFilter::default();
    set(&mut filter);
    PartitionQuery {
        topic: None,
        problem: None,
        filter,
        page: PartitionPage::Worst { limit: ROWS },
    }
}

/// Returns the address of the page for a query. [`query_at`] reads it.
pub(super) fn address(
    PartitionQuery {
        topic,
        problem,
        filter,
        page,
    }: &PartitionQuery,
) -> String {
    let problem = PROBLEMS
        .iter()
        .find(|(known, ..)| Some(*known) == *problem)
        .map(|(_, name, _)| (*name).to_owned());
    let rows = match page {
        PartitionPage::Worst { limit } if *limit != ROWS => Some(limit.to_string()),
        _ => None,
    };
    let parameters = [
        ("topic", topic.as_ref().map(ToString::to_string)),
        ("problem", problem),
        ("search", filter.search.as_ref().map(ToString::to_string)),
        ("broker", filter.broker.as_ref().map(ToString::to_string)),
        ("leader", filter.leader.as_ref().map(ToString::to_string)),
        (
            "out_of_sync",
            filter.out_of_sync.as_ref().map(ToString::to_string),
        ),
        (
            "stops_without",
            filter.stops_without.as_ref().map(ToString::to_string),
        ),
        ("reassigning", filter.reassigning.then(|| "yes".to_owned())),
        ("rows", rows),
    ];

    let given = parameters
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    let parameters = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(given)
        .finish();
    if parameters.is_empty() {
        "/partitions".to_owned()
    } else {
        format!("/partitions?{parameters}")
    }
}

/// Reads the query from an address. Returns `None` if a parameter is invalid.
pub(super) fn query_at(uri: &Uri) -> Option<PartitionQuery> {
    fn read<T: std::str::FromStr>(uri: &Uri, name: &str) -> Option<Option<T>> {
        parameter(uri, name)
            .map(|text| text.parse())
            .transpose()
            .ok()
    }
    let problem = match parameter(uri, "problem") {
        Some(text) => Some(PROBLEMS.iter().find(|(_, name, _)| *name == text)?.0),
        None => None,
    };

    // People type "orders 7" or "order*", and names of topics contain neither spaces nor stars.
    let search = parameter(uri, "search").and_then(|text| {
        let words =
            text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter));
        words
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join("-")
            .parse()
            .ok()
    });

    let filter = PartitionFilter {
        search,
        broker: read(uri, "broker")?,
        leader: read(uri, "leader")?,
        out_of_sync: read(uri, "out_of_sync")?,
        stops_without: read(uri, "stops_without")?,
        reassigning: parameter(uri, "reassigning").is_some(),
    };
    let page = PartitionPage::Worst {
        limit: read(uri, "rows")?.unwrap_or(ROWS),
    };

    Some(PartitionQuery {
        topic: read(uri, "topic")?,
        problem,
        filter,
        page,
    })
}

/// Shows a count of partitions as a link to their list. Zero is not a link.
pub(super) fn count_link(count: u32, query: &PartitionQuery) -> Markup {
    html! { @if count == 0 { "0" } @else { a.counted href=(address(query)) { (count) } } }
}

/// A partition such as `orders-7`, which leads to its row.
pub(super) fn partition_link(name: &str) -> Markup {
    html! { a href=(address(&only(|filter| filter.search = name.parse().ok()))) { (name) } }
}

pub(super) async fn ask(site: &Site, query: &PartitionQuery) -> Result<PartitionsView, PageError> {
    match site.ask(RequestBody::Partitions(query.clone())).await {
        OperatorResponse::Partitions(view) => Ok(*view),
        other => Err(PageError::Unanswered(Box::new(other))),
    }
}

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    query: &PartitionQuery,
) -> Result<Page, PageError> {
    let view = ask(site, query).await?;
    let mut found = html! {};
    if let Some(search) = &query.filter.search {
        let is_plain_search = *query == only(|filter| filter.search = Some(search.clone()));
        if is_plain_search && view.found_topics.keys().eq([search.text()]) {
            return topic::page(site, status, search).await;
        }
        found = match view.found_topics.len() {
            0 => topic_links("Similar topics:", &similar(site, search).await),
            1 => topic_links("Topic:", view.found_topics.keys()),
            _ => topic_links("Topics:", view.found_topics.keys()),
        };
    }

    let sign = match view.partitions.first() {
        None if query.filter.search.is_some() => Sign::Unknown,
        Some(worst) if has_stopped(worst) => Sign::Bad,
        Some(worst) if !worst.problems.is_empty() || query.filter.stops_without.is_some() => {
            Sign::Warning
        }
        _ => Sign::Good,
    };
    let headline = headline(query, view.counts.matching(query.problem));
    let parts = vec![
        parts::verdict(sign, &headline, &found),
        list(query, &view, status, &site.visitor),
    ];

    Ok(Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Topics,
        parts,
    })
}

/// Returns the names of topics that are similar to a name that does not exist.
async fn similar(site: &Site, name: &TopicName) -> Vec<String> {
    match site
        .ask(RequestBody::Partitions(PartitionQuery {
            topic: Some(name.clone()),
            ..all()
        }))
        .await
    {
        OperatorResponse::NotFound(NotFound::Topic { similar, .. }) => similar,
        _ => Vec::new(),
    }
}

/// Links to the pages of topics, after a label. Returns nothing without topics.
pub(super) fn topic_links<T: Display>(label: &str, names: impl IntoIterator<Item = T>) -> Markup {
    html! { @for (place, name) in names.into_iter().enumerate() {
        (if place == 0 { label } else { "," }) " " a href={ "/topics/" (name) } { (name) }
    } }
}

/// Says how many partitions meet the conditions of a query.
fn headline(
    PartitionQuery {
        topic,
        problem,
        filter,
        ..
    }: &PartitionQuery,
    count: u32,
) -> String {
    let (has, is, refuses, matches) = if count <= 1 {
        ("has", "is", "refuses", "matches")
    } else {
        ("have", "are", "refuse", "match")
    };
    let conditions = [
        filter
            .search
            .as_ref()
            .map(|text| format!("{matches} “{text}”")),
        filter
            .broker
            .map(|broker| format!("{has} a replica on {broker}")),
        filter.leader.map(|broker| format!("{is} led by {broker}")),
        filter
            .out_of_sync
            .map(|broker| format!("{is} not in sync on {broker}")),
        filter
            .stops_without
            .as_ref()
            .map(|target| format!("would stop without {target}").replace(':', " ")),
        filter.reassigning.then(|| format!("{is} being reassigned")),
        problem.map(|problem| match problem {
            PartitionProblem::Offline => format!("{has} no leader that responds"),
            PartitionProblem::UnderMinIsr => format!("{refuses} writes with acks=all"),
            PartitionProblem::AtMinIsr => format!("{is} at min ISR"),
            PartitionProblem::UnderReplicated => format!("{has} a replica that is not in sync"),
            PartitionProblem::Lagging => format!("{has} a replica that lags"),
        }),
    ];

    let conditions = join_and(conditions.into_iter().flatten());
    let partitions = count_text(count, "partition");
    if conditions.is_empty() {
        return format!(
            "{} has {partitions}.",
            topic.as_ref().map_or("The cluster", TopicName::text)
        );
    }

    let of_topic = topic
        .as_ref()
        .map(|topic| format!(" of {topic}"))
        .unwrap_or_default();
    format!(
        "{}{of_topic} {conditions}.",
        if count == 0 {
            "No partition"
        } else {
            &partitions
        }
    )
}

pub(super) fn search_form() -> Markup {
    html! {
        form.actions action="/partitions" role="search" {
            input type="search" name="search" aria-label="Topic or partition"
                placeholder="Topic or partition" required size="20";
            button.button { "Search" }
        }
    }
}

/// The answer to a query, with links to its problems and to more rows.
pub(super) fn list(
    query: &PartitionQuery,
    view: &PartitionsView,
    status: &StatusView,
    visitor: &Visitor,
) -> Markup {
    let shown = u32::try_from(view.partitions.len()).unwrap_or(u32::MAX);
    let count = view.counts.matching(query.problem);
    html! {
        section.part id="partitions" {
            header {
                div {
                    h2 { "Partitions" } " "
                    p { "The worst come first. The marked broker leads." }
                }
                (search_form())
            }
            (problem_links(query, view.counts))
            (age_note(view, visitor))
            @if view.partitions.iter().any(|partition| partition.leader.is_none()) {
                p { (offer_recovery(recovery_scope(query), visitor)) }
            }
            @if shown > 0 { (table(&view.partitions, status)) }
            @if shown < count { p.soft {
                "These are " (shown) " of " (count) ". "
                @if let Some(limit) = MORE_ROWS.into_iter().find(|limit| shown < *limit) {
                    @let page = PartitionPage::Worst { limit };
                    a href=(address(&PartitionQuery { page, ..query.clone() })) {
                        "Show " (limit.min(count))
                    }
                }
            } }
        }
    }
}

/// Says how old the figures are, unless they are fresh.
pub(super) fn age_note(view: &PartitionsView, visitor: &Visitor) -> Markup {
    html! {
        @if let Some(note) = render::age_note(view.metadata_age, view.partitions_age) {
            p.soft { (with_controls(&note, visitor)) }
        }
    }
}

/// Says how partitions get a leader again. The button only shows the plan.
pub(super) fn offer_recovery(scope: RecoveryScope, visitor: &Visitor) -> Markup {
    let advice = text!(
        "Some partitions have no leader. Start their brokers with the old disks if you can. \
         Otherwise, recover first, and replace brokers or disks only afterwards: {}",
        actions::change(&ChangeRequest::Recover { scope })
    );
    with_controls(&advice, visitor)
}

fn recovery_scope(query: &PartitionQuery) -> RecoveryScope {
    match (&query.topic, query.filter.broker) {
        (Some(topic), _) => RecoveryScope::Topic(topic.clone()),
        (None, Some(broker)) => RecoveryScope::Broker(broker),
        (None, None) => RecoveryScope::All,
    }
}

/// The problems that some of these partitions have.
fn problem_links(query: &PartitionQuery, counts: PartitionCounts) -> Markup {
    html! { ul.counts { @for (problem, _, label) in PROBLEMS {
        @let (problem, count) = (Some(problem), counts.matching(Some(problem)));
        @if count > 0 && problem != query.problem {
            li { (label) " " (count_link(count, &PartitionQuery { problem, ..query.clone() })) }
        }
    } } }
}

fn has_stopped(partition: &PartitionView) -> bool {
    partition.problems.iter().any(|problem| {
        matches!(
            problem,
            PartitionProblem::Offline | PartitionProblem::UnderMinIsr
        )
    })
}

/// The replicas of each partition, with racks as columns.
fn table(partitions: &[PartitionView], status: &StatusView) -> Markup {
    let racks: BTreeMap<BrokerId, Option<&Rack>> = status
        .brokers
        .iter()
        .map(|broker| (broker.id, broker.rack.as_ref()))
        .collect();
    let columns: BTreeSet<Option<&Rack>> = racks.values().copied().collect();
    let silent = status.silent_brokers();
    let findings: BTreeMap<BrokerId, FindingKind> = status
        .brokers
        .iter()
        .filter_map(|broker| Some((broker.id, broker.finding?)))
        .collect();
    let replica = |replica: &ReplicaView, leader: Option<BrokerId>| {
        let broker = replica.broker;
        let is_silent = silent.contains(&replica.broker);
        html! { span.replica {
            @if Some(broker) == leader {
                b.tile.stopped[is_silent] { (broker) span.visually-hidden { " leads" } }
            } @else { (broker_link(broker)) }
            @if is_silent {
                " " span.bad { "no response" }
            } @else if let Some(kind) = findings.get(&broker) {
                " " span.bad {
                    (render::sentences::finding_label(*kind))
                    @if !replica.in_sync { ", out of sync" }
                }
            } @else if !replica.in_sync {
                " " span.bad { "out of sync" }
            }
        } " " }
    };

    html! {
        table.table {
            thead { tr {
                th scope="col" { "Partition" }
                @for rack in &columns {
                    th scope="col" {
                        @match rack { Some(rack) => { "Rack " (rack) }, None => "Replicas" }
                    }
                }
                th.num.wide scope="col" { "In sync" }
                th.num.wide scope="col" { "Furthest behind" }
            } }
            tbody {
                @for one in partitions {
                    tr id={ "partition-" (one.topic) "-" (one.partition) } {
                        th.name scope="row" {
                            (one.topic) "-" (one.partition)
                            @if let Some(problem) = render::problem_text(one) {
                                " "
                                span class=(if has_stopped(one) { "bad" } else { "warn" }) {
                                    (problem)
                                }
                            }
                        }
                        @for rack in &columns {
                            td {
                                @for other in one.replicas.iter().filter(|other|
                                    racks.get(&other.broker).copied().flatten() == *rack
                                ) {
                                    (replica(other, one.leader))
                                }
                            }
                        }
                        td.num.wide {
                            (one.replicas.iter().filter(|replica| replica.in_sync).count()) " of "
                            (one.replicas.len())
                        }
                        td.num.wide {
                            @match one.worst_lag().records {
                                0 => "–",
                                records => (count_text(records, "record")),
                            }
                        }
                    }
                }
            }
        }
    }
}
