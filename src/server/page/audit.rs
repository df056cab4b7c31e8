//! The audit log: the newest records, or those about a broker, an incident or a change, or from a
//! time on.

use std::collections::BTreeMap;

use axum::body::{Body, Bytes};
use axum::http::Uri;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures::stream::{once, unfold};
use futures::{StreamExt, future};
use maud::{Markup, html};

use super::frame::Tab;
use super::incident::list as list_incidents;
use super::parts::{self, Sign};
use super::site::{Page, PageError, Site, parameter};
use crate::command_language::arguments::incident_or_change;
use tanist_model::ids::{BrokerId, IncidentId, RecordIndex};
use tanist_model::operator::moment::Moment;
use tanist_model::operator::view::StatusView;
use tanist_model::operator::{AuditEntry, OperatorResponse, RequestBody};
use tanist_text::render::{self, RecordText};

const RECORDS_MAX: u32 = 100;

/// What somebody looks for, as typed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Search {
    about: String,
    /// The time of the first record.
    from: String,
    /// The number of the first record. Links to older and newer records contain it.
    first: String,
}

#[derive(Debug, Clone, Copy)]
enum Subject {
    Everything,
    Broker(BrokerId),
    IncidentOrChange(IncidentId),
}

impl Search {
    pub(super) fn at(uri: &Uri) -> Self {
        let field = |name| parameter(uri, name).unwrap_or_default().trim().to_owned();
        Self {
            about: field("about"),
            from: field("from"),
            first: field("first"),
        }
    }

    fn subject(&self) -> Option<Subject> {
        let text = self.about.as_str();
        if text.is_empty() {
            return Some(Subject::Everything);
        }
        incident_or_change(text)
            .map(Subject::IncidentOrChange)
            .ok()
            .or_else(|| text.parse().ok().map(Subject::Broker))
    }

    /// Says what is wrong with the input.
    fn mistake(&self) -> Option<String> {
        if self.subject().is_none() {
            return Some(format!(
                "“{}” is no broker, incident or change: write b3, inc-17 or chg-31.",
                self.about
            ));
        }

        let is_time = self.from.is_empty() || self.from.parse::<Moment>().is_ok();
        (!is_time).then(|| {
            format!(
                "“{}” is no time: write 03:12, 2d or 2026-12-22T03:12.",
                self.from
            )
        })
    }
}

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    search: &Search,
) -> Result<Page, PageError> {
    let mistake = search.mistake();
    let subject = if mistake.is_none() {
        search.subject()
    } else {
        None
    };
    let entries = match subject {
        Some(subject) => find(site, subject, first_record(site, status, search).await?).await?,
        None => Vec::new(),
    };
    let mut records = render::record_texts(&entries, status.now_wall_ms);
    if !search.from.is_empty() {
        // People want to read on from this time.
        records.reverse();
    }

    let sign = if mistake.is_some() {
        Sign::Warning
    } else {
        Sign::Good
    };
    let headline = mistake.unwrap_or_else(|| match subject {
        _ if records.is_empty() => "There are no such records.".to_owned(),
        None | Some(Subject::Everything) => {
            format!("The audit log has {} records.", status.audit.index)
        }
        Some(_) => format!("This is what Tanist recorded about {}.", search.about),
    });

    let more = html! {
        "Tanist records every decision, also the decision to do nothing. "
        code { "tanist audit verify" } " detects changed records."
    };
    let buttons = html! {
        (parts::button(&site.visitor, &RequestBody::AuditVerify, "Check it now", false)) " "
        a.button href="/audit/export" download { "Export all" }
    };
    let found = html! {
        section.part id="records" {
            form.filters action="/audit" role="search" {
                label.field {
                    "Broker, incident or change "
                    input name="about" value=(search.about) placeholder="b3, inc-17 or chg-31"
                        size="20";
                }
                label.field {
                    "From (UTC) "
                    input name="from" value=(search.from) placeholder="03:12 or 2d" size="16";
                }
                button.button.main { "Search" }
            }
            h2.visually-hidden { "Records" }
            (self::records(&records))
            @if let (Some(Subject::Everything), [newest, .., oldest]) =
                (subject, entries.as_slice())
            {
                (neighbours(oldest.index, newest.index, status.audit.index))
            }
        }
    };

    let verdict = parts::verdict_with(sign, &headline, &more, &buttons);
    Ok(Page {
        title: "Audit log".to_owned(),
        tab: Tab::Audit,
        parts: vec![verdict, found],
    })
}

/// Links to the records before and after these.
fn neighbours(oldest: RecordIndex, newest: RecordIndex, last: RecordIndex) -> Markup {
    let older = oldest.0.saturating_sub(u64::from(RECORDS_MAX)).max(1);
    html! {
        p.actions {
            @if oldest.0 > 1 { a.button href={ "/audit?first=" (older) } { "Older" } " " }
            @if newest < last {
                a.button href={ "/audit?first=" (newest.0.saturating_add(1)) } { "Newer" }
            }
        }
    }
}

/// Returns the first record to show, if somebody asks for a time or a number.
async fn first_record(
    site: &Site,
    status: &StatusView,
    search: &Search,
) -> Result<Option<RecordIndex>, PageError> {
    let moment = search.from.parse::<Moment>().ok();
    let Some(from_ms) = moment.map(|moment| moment.first_ms(status.now_wall_ms)) else {
        return Ok(search.first.parse().ok().map(RecordIndex));
    };

    let mut low = 1;
    let mut high = status.audit.index.0.saturating_add(1);
    while low < high {
        let middle = low.midpoint(high);
        match site
            .ask(RequestBody::AuditShow {
                index: RecordIndex(middle),
            })
            .await
        {
            OperatorResponse::Record(entry) if entry.record.wall_ms < from_ms => {
                low = middle.saturating_add(1)
            }
            OperatorResponse::Record(_) => high = middle,
            other => return Err(PageError::Unanswered(Box::new(other))),
        }
    }

    Ok(Some(RecordIndex(low)))
}

/// Returns records, newest first: the first ones from `first` on, or else the newest ones.
async fn find(
    site: &Site,
    subject: Subject,
    first: Option<RecordIndex>,
) -> Result<Vec<AuditEntry>, PageError> {
    let incidents = match subject {
        Subject::Everything => vec![None],
        Subject::IncidentOrChange(id) => vec![Some(id)],
        Subject::Broker(broker) => {
            let all = list_incidents(site).await?.incidents;
            all.iter()
                .filter(|incident| incident.broker == broker)
                .map(|incident| Some(incident.id))
                .collect()
        }
    };

    let mut found = BTreeMap::new();
    for incident in incidents {
        let list = RequestBody::AuditList {
            limit: RECORDS_MAX,
            incident,
            since: first,
        };
        match site.ask(list).await {
            OperatorResponse::Records(entries) => {
                found.extend(entries.into_iter().map(|entry| (entry.index, entry)))
            }
            other => return Err(PageError::Unanswered(Box::new(other))),
        }
    }

    let limit = usize::try_from(RECORDS_MAX).unwrap_or(usize::MAX);
    let surplus = if first.is_some() {
        0
    } else {
        found.len().saturating_sub(limit)
    };
    let mut entries: Vec<AuditEntry> = found.into_values().skip(surplus).take(limit).collect();
    entries.reverse();
    Ok(entries)
}

/// Sends the whole audit log as `tanist audit export` prints it. Without an error, it is complete.
pub(super) async fn export(site: Site) -> Response {
    let (lines, next) = match read_on(&site, RecordIndex(1)).await {
        Ok(first) => first,
        Err(problem) => return problem.into_response(),
    };
    let others = unfold((site, next), |(site, next)| async move {
        let read = read_on(&site, next?).await;
        let next = read.as_ref().ok().and_then(|(_, next)| *next);
        Some((
            read.map(|(lines, _)| lines)
                .map_err(|_| "the node no longer answers"),
            (site, next),
        ))
    });

    let headers = [
        (CONTENT_TYPE, "application/x-ndjson"),
        (
            CONTENT_DISPOSITION,
            "attachment; filename=\"tanist-audit.ndjson\"",
        ),
    ];
    (
        headers,
        Body::from_stream(once(future::ready(Ok(lines))).chain(others)),
    )
        .into_response()
}

async fn read_on(
    site: &Site,
    from: RecordIndex,
) -> Result<(Bytes, Option<RecordIndex>), PageError> {
    match site.ask(RequestBody::AuditExport { from }).await {
        OperatorResponse::ExportPage { lines, next } => {
            let text: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
            Ok((Bytes::from(text), next.filter(|next| from < *next)))
        }
        other => Err(PageError::Unanswered(Box::new(other))),
    }
}

/// Rows that open in place and show the complete record.
pub(super) fn records(records: &[RecordText]) -> Markup {
    html! {
        div.records {
            p.heads {
                span { "Record" } " "
                span { "Time (UTC)" } " "
                span { "About" } " "
                span { "What happened" }
            }
            @for record in records {
                details.record id={ "r" (record.index) } {
                    summary {
                        span { (record.index) } " " span { (record.at) } " "
                        span { (record.about.as_deref().unwrap_or("–")) } " "
                        span { (record.summary) }
                    }
                    div.evidence { (parts::text(&record.details)) }
                }
            }
        }
    }
}
