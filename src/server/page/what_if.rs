//! The page of dry runs: what one failure would do, or all single failures with the worst first.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Uri;
use clap::ValueEnum as _;
use maud::{Markup, html};

use super::controls::with_controls;
use super::frame::Tab;
use super::parts::{self, Sign, broker_link};
use super::site::{Page, PageError, Site, parameter};
use crate::server::access::Visitor;
use tanist_model::answer::dry_run::{BrokerFate, BrokerForecast, SingleFailuresView, WhatIfView};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::Rack;
use tanist_model::failover::outlook::BrokerFailure;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::FailureTarget;
use tanist_model::operator::request::RequestBody;
use tanist_text::render::answer::what_if as text;
use tanist_text::{Text, render};

/// A table has at most this many rows.
const ROWS_MAX: usize = 30;

/// Reads an address such as `/whatif?what=b1,rack:a&how=hang`.
pub(super) fn question_at(uri: &Uri) -> Option<WhatIf> {
    let what = parameter(uri, "what").unwrap_or_default();
    let failed = what
        .split_terminator(',')
        .map(|target| target.parse().ok())
        .collect::<Option<_>>()?;
    let fault = parameter(uri, "how")
        .map_or(Ok(BrokerFailure::Crash), |how| {
            BrokerFailure::from_str(&how, true)
        })
        .ok()?;

    Some(WhatIf {
        failed,
        fault,
        ..WhatIf::default()
    })
}

pub(super) fn address(question: &WhatIf) -> String {
    let what: String =
        form_urlencoded::byte_serialize(targets_value(&question.failed).as_bytes()).collect();
    format!("/whatif?what={what}&how={}", question.fault.word())
}

/// A link to the forecast for a crash.
pub(super) fn link(failed: &BTreeSet<FailureTarget>, label: &str) -> Markup {
    html! { a href=(address(&WhatIf { failed: failed.clone(), ..WhatIf::default() })) { (label) } }
}

fn targets_value(failed: &BTreeSet<FailureTarget>) -> String {
    failed
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    question: &WhatIf,
) -> Result<Page, PageError> {
    let (title, mut parts) = match site.ask(RequestBody::WhatIf(question.clone())).await {
        OperatorResponse::WhatIf(view) => (
            format!(
                "What if {}?",
                text::failure_text(&view.expected().failed, view.fault)
            ),
            forecast(&view, &site.visitor),
        ),
        OperatorResponse::SingleFailures(view) => {
            ("What if".to_owned(), single_failures(&view, &site.visitor))
        }
        other => return Err(PageError::Unanswered(Box::new(other))),
    };

    parts.insert(0, form(question, status));
    Ok(Page {
        title,
        tab: Tab::WhatIf,
        parts,
    })
}

/// The form in which people choose a failure. It reads as a sentence that begins with "What if".
fn form(question: &WhatIf, status: &StatusView) -> Markup {
    let racks = status
        .brokers
        .iter()
        .filter_map(|broker| broker.rack.clone())
        .map(FailureTarget::Rack);
    let brokers = status
        .brokers
        .iter()
        .map(|broker| FailureTarget::Broker(broker.id));

    let singles = racks
        .collect::<BTreeSet<_>>()
        .into_iter()
        .chain(brokers)
        .map(|target| BTreeSet::from([target]));
    let mut choices: Vec<BTreeSet<FailureTarget>> = singles.collect();
    if !question.failed.is_empty() && !choices.contains(&question.failed) {
        choices.insert(0, question.failed.clone());
    }

    html! {
        form.question id="question" action="/whatif" {
            label for="what" { "What if" }
            select id="what" name="what" {
                option value="" { "any one broker or rack" }
                @for failed in &choices {
                    option value=(targets_value(failed)) selected[*failed == question.failed] {
                        (render::targets_text(failed))
                    }
                }
            }
            select name="how" aria-label="How it fails" {
                @for fault in BrokerFailure::value_variants() {
                    option value=(fault.word()) selected[*fault == question.fault] {
                        (text::fault_text(*fault))
                    }
                }
            }
            button.button.main { "Show" }
        }
    }
}

fn sign(is_safe: bool, stops_writes: bool) -> Sign {
    match (is_safe, stops_writes) {
        (true, _) => Sign::Good,
        (false, true) => Sign::Warning,
        (false, false) => Sign::Unknown,
    }
}

fn forecast(view: &WhatIfView, visitor: &Visitor) -> Vec<Markup> {
    let more = with_controls(&Text::join(text::explanation(view), " "), visitor);
    let verdict = parts::verdict(
        sign(view.is_safe(), view.expected().stops_writes()),
        &text::headline(view),
        &more,
    );
    if view.decisions.is_empty() {
        return vec![verdict];
    }

    let stopped = text::stopped_rows(view.expected());
    let all = address(&WhatIf {
        fault: view.fault,
        ..WhatIf::default()
    });
    vec![
        verdict,
        levels(view),
        html! { div.halves id="comparison" {
            section.part {
                h2 { "With and without Tanist" }
                (table(
                    &text::COMPARISON_HEAD,
                    text::comparison_rows(view),
                    |name| html! { (name) },
                ))
            }
            section.part {
                h2 { "What Tanist decides" }
                ul.points {
                    @for line in text::decision_lines(view) {
                        li { (with_controls(&line, visitor)) }
                    }
                }
            }
        } },
        html! { section.part id="stopped" { @if !stopped.is_empty() {
            h2 { "Topics that stop" }
            (table(
                &text::STOPPED_HEAD,
                stopped,
                |topic| html! { a href={ "/topics/" (topic) } { (topic) } },
            ))
        } } },
        html! { section.part id="leaders" { @if !view.leaders.is_empty() {
            h2 { "New leaders" }
            (table(
                &text::LEADERS_HEAD,
                text::leader_rows(view),
                |partitions| html! { (partitions) },
            ))
        } } },
        html! {
            p.soft id="basis" {
                (text::basis_text(&view.basis)) " " a href=(all) { "Compare all single failures" }
            }
        },
    ]
}

fn single_failures(view: &SingleFailuresView, visitor: &Visitor) -> Vec<Markup> {
    let stops_writes = view.failures.iter().any(|failure| failure.stops_writes());
    let warnings = with_controls(&Text::join(text::basis_warnings(&view.basis), " "), visitor);
    vec![
        parts::verdict(
            sign(view.is_safe(), stops_writes),
            &text::failures_headline(view),
            &warnings,
        ),
        html! { section.part id="failures" {
            (parts::heading(
                "Every single failure, the worst first",
                text::FAILURES_NOTE,
            ))
            table.table {
                (head(&text::FAILURES_HEAD))
                tbody { @for failure in &view.failures {
                    @let question = WhatIf {
                        failed: [failure.failed.clone()].into(),
                        fault: view.fault,
                        ..WhatIf::default()
                    };
                    (row(
                        &text::failure_row(failure),
                        |name| html! { a href=(address(&question)) { (name) } },
                    ))
                } }
            }
        } },
        html! { p.soft id="basis" { (text::basis_text(&view.basis)) } },
    ]
}

/// Renders a table with the column headings `names`. The function `name` renders the first cell of
/// each row.
fn table<const COLUMNS: usize>(
    names: &[&str; COLUMNS],
    rows: Vec<[String; COLUMNS]>,
    name: impl Fn(&str) -> Markup,
) -> Markup {
    html! {
        table.table {
            (head(names)) tbody { @for cells in rows.iter().take(ROWS_MAX) { (row(cells, &name)) } }
        }
        @if rows.len() > ROWS_MAX { p.soft { "And " (rows.len() - ROWS_MAX) " more." } }
    }
}

/// A phone has room for this many columns.
const NARROW_COLUMNS: usize = 4;

fn head(names: &[&str]) -> Markup {
    html! { thead { tr { @for (column, name) in names.iter().enumerate() {
        th.num[column > 0].wide[column >= NARROW_COLUMNS] scope="col" {
            @if name.is_empty() { span.visually-hidden { "Measure" } } @else { (name) }
        }
    } } } }
}

fn row(cells: &[String], name: impl Fn(&str) -> Markup) -> Markup {
    html! { tr { @for (column, cell) in cells.iter().enumerate() {
        @if column == 0 {
            td { (name(cell)) }
        } @else {
            td.num.wide[column >= NARROW_COLUMNS] { (cell) }
        }
    } } }
}

/// Shows how many partitions each broker leads now, and how many it takes over.
fn levels(view: &WhatIfView) -> Markup {
    let mut racks: BTreeMap<Option<&Rack>, Vec<&BrokerForecast>> = BTreeMap::new();
    for broker in &view.brokers {
        racks.entry(broker.rack.as_ref()).or_default().push(broker);
    }

    let most = view
        .brokers
        .iter()
        .map(|broker| broker.now.partitions.max(broker.with_tanist.partitions))
        .max();
    let key = |class: &str, label: &str| {
        html! {
            li {
                svg.bar.thick aria-hidden="true" {
                    rect class=(class) width="100%" height="100%" {}
                }
                " " (label)
            }
        }
    };
    html! { section.part id="levels" {
        header {
            h2 { "Leaders on each broker, with Tanist" }
            ul.legend { (key("used", "now")) (key("did", "takes over")) (key("lost", "fails")) }
        }
        div.racks.levels { @for (rack, brokers) in &racks {
            section.rack {
                header {
                    h3 { @match rack { Some(rack) => { "Rack " (rack.0) }, None => { "No rack" } } }
                    p { (rack_change(brokers)) }
                }
                ul { @for broker in brokers { (level(broker, most.unwrap_or_default())) } }
            }
        } }
    } }
}

fn rack_change(brokers: &[&BrokerForecast]) -> String {
    let now: u64 = brokers
        .iter()
        .map(|broker| u64::from(broker.now.partitions))
        .sum();
    let then: u64 = brokers
        .iter()
        .map(|broker| u64::from(broker.with_tanist.partitions))
        .sum();
    let leaders = render::count_text(now.abs_diff(then), "leader");
    match then.cmp(&now) {
        std::cmp::Ordering::Less => format!("loses {leaders}"),
        std::cmp::Ordering::Equal => "keeps as many leaders".to_owned(),
        std::cmp::Ordering::Greater => format!("takes over {leaders}"),
    }
}

/// A full bar stands for `most` partitions.
fn level(broker: &BrokerForecast, most: u32) -> Markup {
    let percent = |partitions: u32| {
        format!(
            "{}%",
            (u64::from(partitions) * 100)
                .checked_div(most.into())
                .unwrap_or(0)
        )
    };
    let now = broker.now.partitions;
    let then = broker.with_tanist.partitions;

    html! { li {
        b { (broker_link(broker.broker)) }
        svg.bar.thick aria-hidden="true" {
            @if broker.fate == BrokerFate::Works {
                rect.all width="100%" height="100%" {}
                rect.did width=(percent(then)) height="100%" {}
                rect.used width=(percent(now)) height="100%" {}
            } @else {
                rect.lost width=(percent(now)) height="100%" {}
            }
        }
        span { @match broker.fate {
            BrokerFate::IsDownAlready => "is down",
            BrokerFate::Fails if then == 0 => "fails",
            BrokerFate::Fails | BrokerFate::Works => (then),
        } }
        @if let (Some(now), Some(then)) =
            (broker.now.bytes_in_per_s, broker.with_tanist.bytes_in_per_s)
        {
            small.soft {
                (render::bytes(now)) "/s in"
                @if now != then { ", then " (render::bytes(then)) "/s" }
            }
        }
    } }
}
