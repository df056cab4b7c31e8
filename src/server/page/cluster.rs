//! The page `Cluster`: does it work, what happened, what did Tanist do, and what should the reader
//! do?

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::partitions::{self, count_link, only};
use super::parts::{self, Sign, broker_link, dot, view};
use super::site::{Page, Site};
use super::{decisions, single_node, what_if};
use crate::server::access::Visitor;
use tanist_model::answer::impact::Availability;
use tanist_model::answer::replication::{
    BrokerReplicasView, BrokersView, PartitionCounts, PartitionsView,
};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::risk::RisksView;
use tanist_model::answer::status::{BrokerView, NodeView, PlanView, Quorum, StatusView};
use tanist_model::basics::ids::{NodeId, Rack};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::Reachability;
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::operator::query::{
    FailureTarget, PartitionPage, PartitionProblem, PartitionQuery,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::Text;
use tanist_text::render::formatting::join_commas;
use tanist_text::render::sentences::finding_label;
use tanist_text::render::{self, Overview, Urgency};

/// With more brokers than this, the page shows a smaller card for each.
const FULL_CARDS_MAX: usize = 12;

/// What the page shows. A part that the node does not know is `None`.
struct ClusterData<'a> {
    status: &'a StatusView,
    partitions: Option<PartitionCounts>,
    brokers: Option<BrokersView>,
    risks: Option<Box<RisksView>>,
    waiting_plans: Vec<PlanView>,
}

pub(super) async fn page(site: &Site, status: &StatusView) -> Page {
    let (counted, brokers, risks) = tokio::join!(
        partition_counts(site),
        site.ask(RequestBody::Brokers),
        risks(site)
    );
    let partitions = counted.as_ref().map(|view| view.counts);
    let brokers = if let OperatorResponse::Brokers(view) = brokers {
        Some(view)
    } else {
        None
    };

    let data = ClusterData {
        status,
        partitions,
        brokers,
        risks,
        waiting_plans: decisions::waiting_plans(site, status).await,
    };
    let failures = data.risks.as_ref().map_or(&[][..], |risks| &risks.failures);
    let overview = render::overview(status, partitions.map(|counts| counts.partitions), failures);
    let mut parts = vec![
        verdict(&overview, status),
        answers(&overview, &data, &site.visitor),
        html! {
            section.part id="brokers" aria-label="Racks and brokers" {
                (racks(&data)) (legend(&status.nodes))
            }
        },
        html! { div.halves id="more" {
            section.part {
                h2 { "Partitions" }
                (partition_facts(data.partitions))
                @if let Some(view) = &counted { (partitions::age_note(view, &site.visitor)) }
                (partitions::search_form())
            }
            section.part { h2 { "Nodes" } (nodes(status)) }
        } },
    ];

    if status.is_single_node() {
        // Show near the top what Kafka hides from this node. People must know that before they
        // trust the rest of the page.
        parts.insert(
            1,
            single_node::hidden(site, status, partitions.map(|counts| counts.partitions)),
        );
        parts.push(single_node::next_steps(site));
    }

    Page {
        title: overview.headline.trim_end_matches('.').to_owned(),
        tab: Tab::Cluster,
        parts,
    }
}

async fn partition_counts(site: &Site) -> Option<PartitionsView> {
    let query = PartitionQuery {
        page: PartitionPage::Worst { limit: 0 },
        ..partitions::all()
    };
    partitions::ask(site, &query).await.ok()
}

pub(super) async fn risks(site: &Site) -> Option<Box<RisksView>> {
    if let OperatorResponse::Risks(view) = site.ask(RequestBody::Risks).await {
        Some(view)
    } else {
        None
    }
}

fn verdict(overview: &Overview, status: &StatusView) -> Markup {
    let show = html! { @if let Some(worst) = status.impacts.first() {
        @let refuses = worst.effect == Availability::RefusesWrites;
        @let problem = Some(
            if refuses { PartitionProblem::UnderMinIsr } else { PartitionProblem::Offline },
        );
        a.button href=(partitions::address(&PartitionQuery { problem, ..partitions::all() })) {
            "Show the partitions"
        }
    } };

    parts::verdict_with(
        overview.urgency.into(),
        &overview.headline,
        &parts::linked(&overview.more),
        &show,
    )
}

fn answers(overview: &Overview, data: &ClusterData, visitor: &Visitor) -> Markup {
    let silent = data.status.silent_brokers();
    let (happened, did) = match overview.urgency {
        _ if data.status.brokers.is_empty() => (
            "Not known: this node has no current metadata from Kafka.".to_owned(),
            "Nothing yet.",
        ),
        // Without a trio leader, Tanist opens no incidents. So name the brokers that this node
        // cannot reach.
        _ if data.status.quorum == Quorum::Lost && !silent.is_empty() => (
            format!(
                "{} cannot reach {}.",
                data.status.node,
                join_commas(&silent)
            ),
            "Nothing on this node. Kafka itself replaces leaders that it cannot reach.",
        ),
        _ if data.status.quorum == Quorum::Lost => (
            "All brokers respond.".to_owned(),
            "Nothing on this node, which has no trio leader.",
        ),
        Urgency::Outage => (overview.headline.clone(), "It watches all brokers."),
        Urgency::Fine | Urgency::AtRisk | Urgency::Unknown => (
            "Nothing. No incident is open.".to_owned(),
            "It watches all brokers.",
        ),
    };

    let of_incidents = overview
        .incidents
        .iter()
        .filter_map(|incident| incident.to_do.as_ref());
    let mut to_do: Vec<Text> = of_incidents
        .map(Text::from)
        .chain(overview.to_do.iter().cloned())
        .collect();
    to_do.dedup();

    html! {
        dl.answers id="answers" {
            div { dt { "What happened" } " "
                @for incident in &overview.incidents {
                    dd {
                        (incident.happened) " "
                        a href={ "/incidents/" (incident.id) } { "Open " (incident.id) }
                    }
                }
                @if overview.incidents.is_empty() {
                    dd { (happened) " " a href="/incidents" { "Earlier incidents" } }
                }
            }
            div { dt { "What Tanist did" } " "
                @for incident in &overview.incidents { dd {
                    @if overview.incidents.len() > 1 { b { (incident.broker) ": " } }
                    (with_controls(&incident.done, visitor))
                } }
                @if overview.incidents.is_empty() { dd { (did) } }
            }
            div { dt { "What you need to do" } " "
                @if to_do.is_empty() && overview.alerts.is_empty() { dd { "Nothing." } }
                @for text in &to_do { dd { (with_controls(text, visitor)) } }
                @for (key, title) in &overview.alerts {
                    dd { a.wraps href={ "/alerts#alert-" (key) } { "Alert: " (title) } }
                }
                @for plan in &data.waiting_plans {
                    dd id={ "decide-" (plan.digest.short()) } {
                        a href={ "/changes#plan-" (plan.digest.short()) } { "Show the plan" } " "
                        (decisions::forms(visitor, plan))
                    }
                }
            }
        }
    }
}

fn racks(data: &ClusterData) -> Markup {
    let mut racks: BTreeMap<Option<&Rack>, Vec<&BrokerView>> = BTreeMap::new();
    for broker in &data.status.brokers {
        racks.entry(broker.rack.as_ref()).or_default().push(broker);
    }

    let class = if data.status.brokers.len() > FULL_CARDS_MAX {
        "racks many"
    } else {
        "racks"
    };
    html! {
        div class=(class) id="racks" {
            @for (number, (rack, brokers)) in racks.iter().enumerate() {
                section.rack aria-labelledby={ "rack-" (number) } {
                    header {
                        h2 id={ "rack-" (number) } {
                            @match rack {
                                Some(rack) => { "Rack " (rack.0) },
                                None => { "No rack" },
                            }
                        }
                        p {
                            (rack_risk(data, *rack, brokers))
                            @if let Some(rack) = rack {
                                " "
                                (what_if::link(
                                    &[FailureTarget::Rack((*rack).clone())].into(),
                                    "What if?",
                                ))
                            }
                        }
                    }
                    ul.brokers { @for broker in brokers { li { (broker_card(broker, data)) } } }
                }
            }
        }
    }
}

/// Says what the loss of a rack would stop. Returns nothing if that is not known.
fn rack_risk(data: &ClusterData, rack: Option<&Rack>, brokers: &[&BrokerView]) -> Markup {
    if brokers.iter().all(|broker| broker.is_unreachable()) {
        return html! { (parts::sign(Sign::Bad)) " No broker responds" };
    }

    // If all brokers are in one rack, nothing is left without it.
    if brokers.len() == data.status.brokers.len() {
        return html! {};
    }
    let Some((rack, risks)) = rack.zip(data.risks.as_ref()) else {
        return html! {};
    };

    let is_here = |target: &FailureTarget| match target {
        FailureTarget::Rack(other) => other == rack,
        FailureTarget::Broker(id) => brokers.iter().any(|broker| broker.id == *id),
    };
    let here = risks
        .failures
        .iter()
        .filter(|forecast| forecast.failed.iter().all(is_here));
    let topics: BTreeSet<&String> = here
        .flat_map(|forecast| forecast.offline.keys().chain(forecast.under_min_isr.keys()))
        .collect();

    match topics.len() {
        0 if lacks_racks(data.status) => html! {
            (parts::sign(Sign::Unknown)) " Risk not known: some brokers have no rack"
        },
        0 if risks.more_failures == 0 => html! { "Safe to lose" },
        0 => html! {},
        count => html! {
            (parts::sign(Sign::Warning))
            @let stopping =
                only(|filter| filter.stops_without = Some(FailureTarget::Rack(rack.clone())));
            " " a href=(partitions::address(&stopping)) {
                (count) @if count == 1 { " topic depends on it" } @else { " topics depend on it" }
            }
        },
    }
}

/// Returns whether an active broker has no rack, so that it may fail together with any other one.
pub(super) fn lacks_racks(status: &StatusView) -> bool {
    let mut brokers = status.brokers.iter();
    brokers.any(|broker| broker.rack.is_none() && broker.state == BrokerState::Active)
}

fn broker_card(broker: &BrokerView, data: &ClusterData) -> Markup {
    let replicas = data
        .brokers
        .as_ref()
        .and_then(|view| view.brokers.iter().find(|listed| listed.id == broker.id));
    let mut incidents = data.status.incidents.iter();
    let has_incident = incidents.any(|incident| incident.broker == broker.id);
    let state = if data.status.maintenance.contains_key(&broker.id) {
        "in maintenance".to_owned()
    } else if broker.is_unreachable() {
        "does not respond".to_owned()
    } else if let Some(kind) = broker.finding {
        finding_label(kind).to_owned()
    } else if data.status.demotions.contains_key(&broker.id) {
        "failed over".to_owned()
    } else if has_incident && broker.state == BrokerState::Active {
        "open incident".to_owned()
    } else {
        broker.state.to_string()
    };

    let is_down =
        broker.is_unreachable() || broker.finding.is_some_and(FindingKind::needs_failover);
    let is_doubted = !is_down && (broker.finding.is_some() || has_incident);
    let led = (u64::from(broker.partitions_led) * 100)
        .checked_div(broker.replicas.into())
        .unwrap_or(0);
    html! {
        details.broker.down[is_down].doubted[is_doubted] id=(broker.id) {
            summary {
                span.head {
                    b { (broker.id) } " "
                    span.soft { span.bad[is_down].warn[is_doubted] { (state) } }
                    " "
                    (views(broker, &data.status.nodes))
                }
                span.pair {
                    span {
                        b { (broker.partitions_led) }
                        @if broker.partitions_led == 1 { " leader" } @else { " leaders" }
                    }
                    span { b { (broker.replicas) } " replicas" }
                }
                (bar(led, "bar thick"))
                @if let Some(replicas) = replicas { (load(replicas, data)) }
            }
            div.more { (broker_facts(broker, replicas)) }
        }
    }
}

fn bar(percent: u64, class: &str) -> Markup {
    html! { svg class=(class) aria-hidden="true" {
        rect.all width="100%" height="100%" {} rect.used width={ (percent) "%" } height="100%" {}
    } }
}

/// Shows the traffic, compared with that of the busiest broker, and the fullest disk.
fn load(broker: &BrokerReplicasView, data: &ClusterData) -> Markup {
    let brokers = data.brokers.iter().flat_map(|view| &view.brokers);
    let most = brokers
        .filter_map(|broker| broker.bytes_in_per_s)
        .max()
        .unwrap_or_default();

    // Hide the traffic of a broker that is unreachable or has a stalled disk. Its last reading is
    // from before the failure.
    let is_stale = broker.unreachable || broker.finding == Some(FindingKind::DiskStalled);
    let current_bytes_per_s = if is_stale {
        None
    } else {
        broker.bytes_in_per_s
    };
    html! {
        @if broker.bytes_in_per_s.is_some() || broker.disk_percent.is_some() { span.pair {
            @if let Some(bytes) = current_bytes_per_s {
                span.load {
                    (render::bytes(bytes)) "/s in "
                    (bar(bytes.saturating_mul(100).checked_div(most).unwrap_or(0), "bar"))
                }
            }
            @if let Some(percent) = broker.disk_percent {
                " " span.load { (percent) "\u{a0}% of disk " (bar(percent.into(), "bar")) }
            }
        } }
    }
}

fn broker_facts(broker: &BrokerView, replicas: Option<&BrokerReplicasView>) -> Markup {
    html! {
        dl.facts {
            dt { "Restart, load and history" } dd { (broker_link(broker.id)) }
            dt { "If it fails" }
            dd { (what_if::link(&[FailureTarget::Broker(broker.id)].into(), "What if?")) }
            dt { "Leaders" }
            dd {
                (count_link(broker.partitions_led, &only(|filter| filter.leader = Some(broker.id))))
            }
            dt { "Replicas" }
            dd { (count_link(broker.replicas, &only(|filter| filter.broker = Some(broker.id)))) }
            @if let Some(replicas) = replicas {
                dt { "Not in sync" }
                dd {
                    (count_link(
                        replicas.replicas_out_of_sync,
                        &only(|filter| filter.out_of_sync = Some(broker.id)),
                    ))
                }
                @if let Some(partition) = &replicas.slowest_partition {
                    dt { "Furthest behind" } dd { (partitions::partition_link(partition)) }
                }
            }
            @if let Some(detection) = &broker.detection {
                dt { "Longest pause today" } dd { (render::duration(detection.longest_pause)) }
                dt { "Counts as down after" } dd { (render::duration(detection.timeout)) }
            }
            @if let Some(failed) = broker.failed_log_dirs.filter(|failed| 0 < *failed) {
                dt { "Failed log dirs" } dd { a.bad.counted href="/alerts#risks" { (failed) } }
            }
        }
    }
}

/// Shows how each node sees a broker, always in the order of the nodes.
fn views(broker: &BrokerView, nodes: &[NodeView]) -> Markup {
    // Ignore a node that no longer sends reports, because its last view of the broker may be wrong
    // by now.
    let seen = |node: &NodeView| {
        if !node.is_heard() {
            return None;
        }
        broker
            .observations
            .get(&node.id)
            .map(|seen| seen.reachability)
    };
    let label = join_commas(
        nodes
            .iter()
            .map(|node| format!("{}: {}", node.id, view(seen(node)).1)),
    );

    html! {
        span.views role="img" aria-label=(label) title=(label) {
            @for node in nodes { (dot(seen(node))) }
        }
    }
}

fn legend(nodes: &[NodeView]) -> Markup {
    html! {
        ul.legend aria-label="Legend" {
            li {
                svg.bar.thick aria-hidden="true" { rect.used width="100%" height="100%" {} }
                " leads"
            }
            li {
                svg.bar.thick aria-hidden="true" { rect.all width="100%" height="100%" {} }
                " follows"
            }
            li {
                "As " (join_commas(nodes.iter().map(|node| node.id)))
                @if nodes.len() == 1 { " sees it:" } @else { " see it:" }
            }
            @for seen in [
                Reachability::Reachable,
                Reachability::Late,
                Reachability::Refused,
                Reachability::TimedOut,
            ] {
                li { (dot(Some(seen))) " " (view(Some(seen)).1) }
            }
        }
    }
}

fn partition_facts(counts: Option<PartitionCounts>) -> Markup {
    html! {
        dl.facts id="partitions" {
            @match counts {
                Some(counts) => {
                    dt { "All" } dd { (count_link(counts.partitions, &partitions::all())) }
                    @for (problem, _, label) in partitions::PROBLEMS {
                        @let query = PartitionQuery { problem: Some(problem), ..partitions::all() };
                        dt { (label) } dd { (count_link(counts.matching(query.problem), &query)) }
                    }
                    dt { "Being reassigned" }
                    dd {
                        (count_link(counts.reassigning, &only(|filter| filter.reassigning = true)))
                    }
                },
                None => { dt { "Not known" } dd { "This node has no current metadata." } },
            }
        }
    }
}

fn nodes(status: &StatusView) -> Markup {
    html! {
        table.table id="nodes" {
            thead { tr {
                th scope="col" { "Node" }
                th scope="col" { "Role" }
                th.wide scope="col" { "Last heard" }
                th scope="col" { "Health" }
                th scope="col" { "Controller" }
            } }
            tbody {
                @for node in &status.nodes {
                    tr {
                        th scope="row" { (node.id) }
                        td { (render::node_role(node, status.trio_leader)) }
                        td.wide { (heard(node, status.node)) }
                        td { (health(node)) }
                        td { @match node.reaches_controller {
                            Some(true) => "reachable",
                            Some(false) => span.bad { "not reachable" },
                            None => "unknown",
                        } }
                    }
                }
            }
        }
    }
}

fn heard(node: &NodeView, me: NodeId) -> String {
    match node.heard_ago {
        Some(_) if node.id == me => "this node".to_owned(),
        // The page refreshes once a second, so more digits would only flicker.
        Some(ago) if ago.as_secs() < 2 => "just now".to_owned(),
        Some(ago) => format!("{} s ago", ago.as_secs()),
        None => "no report".to_owned(),
    }
}

fn health(node: &NodeView) -> Markup {
    html! { @match node.local_health {
        Some(0) => "healthy",
        Some(score) => span.warn { "slow (" (score) " of 8)" },
        None => "unknown",
    } }
}
