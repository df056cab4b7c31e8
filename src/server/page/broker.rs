//! The page of one broker: may it be restarted, how do others see it, and how loaded is it?

use std::time::Duration;

use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::partitions::{count_link, offer_recovery, only, partition_link};
use super::parts::{self, Sign, dot, view};
use super::site::{Page, PageError, Site};
use super::{chart, topics, what_if};
use crate::server::access::Visitor;
use tanist_model::answer::impact::Availability;
use tanist_model::answer::replication::{BrokerReplicasView, BrokersView};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::restart_check::RestartCheckView;
use tanist_model::answer::status::{BrokerView, StatusView};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::Reason;
use tanist_model::basics::moment::Moment;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::recovery::RecoveryScope;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::change::restart::Interruption;
use tanist_model::operator::query::{
    EventFilter, FailureTarget, PartitionQuery, RestartCheck, Traffic, TrendQuery,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::Text;
use tanist_text::render::{self, BrokerOverview};

/// How far back the history goes.
pub(super) const HISTORY: Duration = Duration::from_secs(7 * 86_400);
const HISTORY_ROWS_MAX: usize = 15;

/// The lengths of a maintenance, in hours, that the page offers.
const MAINTENANCE_HOURS: [u64; 3] = [2, 8, 24];

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    id: BrokerId,
) -> Result<Page, PageError> {
    let Some(broker) = status.brokers.iter().find(|broker| broker.id == id) else {
        return Err(PageError::NotFound);
    };

    let check = RestartCheck {
        broker: id,
        interruption: Interruption::Forbidden,
    };
    let filter = EventFilter {
        since: Moment::Ago(HISTORY),
        until: None,
        topic: None,
        partition: None,
        broker: Some(id),
    };

    let (check, brokers, capacity, events, last_hour) = tokio::join!(
        site.ask(RequestBody::RestartCheck(check)),
        site.ask(RequestBody::Brokers),
        site.ask(RequestBody::Capacity(Traffic::PRESENT)),
        site.ask(RequestBody::Events(filter)),
        chart::last_hour(site, TrendQuery::Broker(id)),
    );
    let overview = render::broker_overview(broker, status);
    let rack = broker
        .rack
        .as_ref()
        .map(|rack| format!(" and in rack {rack}"))
        .unwrap_or_default();

    let more = format!("For Kafka, it is {}{rack}.", broker.state);
    let mut disks = if let OperatorResponse::Capacity(view) = capacity {
        view.disks
    } else {
        Vec::new()
    };
    disks.retain(|disk| disk.broker == id);

    let is_awaited = status
        .impacts
        .iter()
        .any(|impact| impact.effect == Availability::NoLeader && impact.down.contains(&id));
    let parts = vec![
        parts::verdict(
            overview.urgency.map_or(Sign::Waiting, Sign::from),
            &overview.headline,
            &html! {
                (more) " " (what_if::link(&[FailureTarget::Broker(id)].into(), "What if it fails?"))
                @if is_awaited { " " (offer_recovery(RecoveryScope::Broker(id), &site.visitor)) }
            },
        ),
        answers(
            &overview,
            if let OperatorResponse::RestartCheck(view) = &check {
                Some(view)
            } else {
                None
            },
            &site.visitor,
        ),
        last_hour,
        html! { div.halves id="state" {
            (seen(broker, status))
            (load(
                id,
                if let OperatorResponse::Brokers(view) = &brokers { Some(view) } else { None },
            ))
        } },
        topics::disks(&disks),
        service(id, status, &site.visitor),
        history("What this node has seen in the last 7 days.", &events),
    ];

    Ok(Page {
        title: overview.headline.trim_end_matches('.').to_owned(),
        tab: Tab::Cluster,
        parts,
    })
}

fn answers(
    overview: &BrokerOverview,
    check: Option<&RestartCheckView>,
    visitor: &Visitor,
) -> Markup {
    let lines = |lines: &[Text], otherwise: &str| {
        html! {
            @for line in lines { dd { (with_controls(line, visitor)) } }
            @if lines.is_empty() { dd { (otherwise) } }
        }
    };
    html! {
        dl.answers id="answers" {
            div { dt { "May it be restarted now?" } " " dd { @match check {
                Some(view) if view.may_restart => {
                    b { "Yes." }
                    @if let Some(first) = render::before_restart(view) {
                        " " (with_controls(&first, visitor))
                    }
                },
                Some(view) => {
                    b { "No." } " "
                    (with_controls(&render::restart_objections(view), visitor))
                },
                None => "Unknown, because Tanist has no trio leader or no current metadata.",
            } } }
            div {
                dt { "What happened" } " "
                (lines(&overview.happened, "Nothing. No incident of this broker is open."))
                @if let Some(id) = overview.incident {
                    dd { a href={ "/incidents/" (id) } { "Open " (id) } }
                }
            }
            div { dt { "What you need to do" } " " (lines(&overview.to_do, "Nothing.")) }
        }
    }
}

fn seen(broker: &BrokerView, status: &StatusView) -> Markup {
    html! {
        section.part {
            (parts::heading(
                "As Tanist sees it",
                if status.is_single_node() { "" } else { "Two of three nodes decide." },
            ))
            table.table {
                thead {
                    tr {
                        th scope="col" { "Node" }
                        th scope="col" { "Sees" }
                        th.num scope="col" { "For" }
                    }
                }
                tbody { @for node in &status.nodes {
                    @let seen = broker.observations.get(&node.id);
                    @let reachability = seen.map(|seen| seen.reachability);
                    tr {
                        th scope="row" { (node.id) }
                        td { (dot(reachability)) " " (view(reachability).1) }
                        td.num {
                            @if let Some(seen) = seen {
                                (render::duration(in_seconds(seen.unchanged_for)))
                            } @else {
                                "–"
                            }
                        }
                    }
                } }
            }
            @if let Some(detection) = &broker.detection {
                dl.facts {
                    dt { "Counts as down after a silence of" }
                    dd { (render::duration(detection.timeout)) }
                    dt { "Longest pause in the last day" }
                    dd { (render::duration(detection.longest_pause)) }
                }
            }
        }
    }
}

/// Rounds a time down to whole seconds. The page refreshes once a second, so more digits would only
/// flicker.
fn in_seconds(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs())
}

/// Compares the broker with the mean of all brokers.
fn load(id: BrokerId, view: Option<&BrokersView>) -> Markup {
    let Some(view) = view else { return html! {} };
    let Some(own) = view.brokers.iter().find(|broker| broker.id == id) else {
        return html! {};
    };

    let count = u64::try_from(view.brokers.len()).unwrap_or(1).max(1);
    let sum = |value: fn(&BrokerReplicasView) -> u64| view.brokers.iter().map(value).sum::<u64>();
    // Small numbers need a decimal.
    let mean = |value| match sum(value) * 10 / count {
        tenths @ 0..100 => format!("{}.{}", tenths / 10, tenths % 10),
        tenths => (tenths / 10).to_string(),
    };
    let row = |name: &str, own: u32, query: PartitionQuery, mean: String| {
        html! { tr { td { (name) } td.num { b { (count_link(own, &query)) } } td.num { (mean) } } }
    };

    html! {
        section.part {
            (parts::heading("Load", "Beside the mean of all brokers."))
            table.table {
                thead {
                    tr {
                        th scope="col" { "What" }
                        th.num scope="col" { (id) }
                        th.num scope="col" { "Mean" }
                    }
                }
                tbody {
                    (row(
                        "Partitions that it leads",
                        own.partitions_led,
                        only(|filter| filter.leader = Some(id)),
                        mean(|broker| broker.partitions_led.into()),
                    ))
                    (row(
                        "Replicas",
                        own.replicas,
                        only(|filter| filter.broker = Some(id)),
                        mean(|broker| broker.replicas.into()),
                    ))
                    (row(
                        "Replicas that are not in sync",
                        own.replicas_out_of_sync,
                        only(|filter| filter.out_of_sync = Some(id)),
                        mean(|broker| broker.replicas_out_of_sync.into()),
                    ))
                    @if let Some(bytes) = own.log_bytes {
                        @let all = sum(|broker| broker.log_bytes.unwrap_or_default()) / count;
                        tr {
                            td { "Data" }
                            td.num { b { (render::bytes(bytes)) } }
                            td.num { (render::bytes(all)) }
                        }
                    }
                    @if let Some(slowest) = &own.slowest_partition {
                        tr {
                            td { "Furthest behind" }
                            td.num colspan="2" { (partition_link(slowest)) }
                        }
                    }
                }
            }
        }
    }
}

fn service(id: BrokerId, status: &StatusView, visitor: &Visitor) -> Markup {
    let begin = RequestBody::BeginMaintenance {
        brokers: [id].into(),
        lasts: Duration::from_secs(3600),
        reason: Reason::to_fill_in(),
    };
    let drain = RequestBody::Change(ChangeCommand::preview(ChangeRequest::Drain { broker: id }));
    if !parts::may(visitor, &begin) {
        return html! { section.part id="service" {} };
    }

    let brokers = [id].into();
    let (request, label) = match status.demotions.contains_key(&id) {
        true => (ChangeRequest::Promote { brokers }, "Plan the failback"),
        false => (
            ChangeRequest::Demote {
                brokers,
                end: DemotionEnd::OnRequest,
            },
            "Plan the failover",
        ),
    };

    let hours = html! {
        select name="/begin_maintenance/lasts_ms" aria-label="How long" {
            @for hours in MAINTENANCE_HOURS { option value=(hours * 3_600_000) { (hours) " h" } }
        }
        (parts::reason("/begin_maintenance/reason", 14))
    };
    html! {
        section.part id="service" {
            h2 { "Take " (id) " out of service" }
            article.change.brief id="demotion" {
                div { h3 { "Only as a leader" } " "
                    p.soft {
                        "Other brokers lead its partitions until the failback. Kafka moves no \
                         data." }
                }
                (parts::button(
                    visitor,
                    &RequestBody::Change(ChangeCommand::preview(request)),
                    label,
                    false,
                ))
            }
            article.change.brief id="maintenance" {
                div { h3 { "For a few hours" } " "
                    p.soft {
                        "Tanist moves the leadership away from " (id)
                        " and raises no alerts about it. This ends by itself."
                    }
                }
                @if status.maintenance.contains_key(&id) {
                    (parts::button(
                        visitor,
                        &RequestBody::EndMaintenance { brokers: [id].into() },
                        "End maintenance",
                        true,
                    ))
                } @else {
                    (parts::form(&begin, &hours, &html! { button.button { "Begin maintenance" } }))
                }
            }
            article.change.brief id="drain" {
                div { h3 { "For good, or for new disks" } " "
                    p.soft {
                        "A drain moves all replicas to other brokers. Tanist first shows what it \
                         costs." }
                }
                (parts::button(visitor, &drain, "Plan the drain", false))
            }
        }
    }
}

/// Lists the answer to a request for events, the newest first.
pub(super) fn history(note: &str, events: &OperatorResponse) -> Markup {
    let rows = if let OperatorResponse::Events(view) = events {
        render::event_rows(view)
    } else {
        Vec::new()
    };
    html! {
        section.part id="history" {
            (parts::heading("History", note))
            @if rows.is_empty() { p.soft { "Nothing has changed." } } @else {
                table.table {
                    thead {
                        tr { th scope="col" { "Time (UTC)" } th scope="col" { "What changed" } }
                    }
                    tbody { @for (time, what) in rows.iter().rev().take(HISTORY_ROWS_MAX) {
                        tr { td.nowrap { (time) } td.name { (what) } }
                    } }
                }
            }
        }
    }
}
