//! The audit log: the newest records, or those that match a search.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::stream::{once, unfold};
use futures::{StreamExt, future};
use maud::{Markup, html};

use super::frame::Tab;
use super::parts::{self, Sign};
use super::site::{Page, PageError, Site, parameter};
use tanist_model::answer::audit::RecordList;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::RecordIndex;
use tanist_model::operator::audit_search::{AuditSearch, incident_or_change};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::audit::audit_list::{CSV_HEADER, csv_missing_rows, csv_page, notes};
use tanist_text::render::{self, RecordText, count_text};

const RECORDS_MAX: u32 = 100;

/// The text fields of the form: parameter, label and example.
const FIELDS: [(&str, &str, &str); 8] = [
    ("on", "Day (UTC)", "tuesday"),
    ("since", "From (UTC)", "7d or 03:12"),
    ("until", "Until (UTC)", "2026-12-22"),
    ("person", "Who", "alice"),
    (
        "about",
        "Broker, incident or change",
        "b3, inc-17 or chg-31",
    ),
    ("topic", "Topic", "orders"),
    ("kind", "Kind", "approved"),
    ("text", "Text", "any words"),
];

/// The parameters of a search that are not empty, as typed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Search(BTreeMap<&'static str, String>);

impl Search {
    pub(super) fn at(uri: &Uri) -> Self {
        let names = FIELDS.iter().map(|field| field.0).chain(["all", "to"]);
        let values = names.filter_map(|name| Some((name, parameter(uri, name)?.trim().to_owned())));
        Self(values.filter(|(_, value)| !value.is_empty()).collect())
    }

    fn field<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, String> {
        let parsed = self.0.get(name).map(|text| text.parse::<T>());
        parsed.transpose().map_err(|error| format!("{error}."))
    }

    /// Returns the request for the node, or says what is wrong with the input.
    fn parse(&self) -> Result<AuditSearch, String> {
        let incident = self
            .0
            .get("about")
            .and_then(|text| incident_or_change(text).ok());
        let broker = match incident {
            Some(_) => None,
            None => self
                .field("about")
                .map_err(|_| "Write a broker, incident or change as b3, inc-17 or chg-31.")?,
        };

        Ok(AuditSearch {
            on: self.field("on")?,
            since: self.field("since")?,
            until: self.field("until")?,
            person: self.field("person")?,
            broker,
            topic: self.field("topic")?,
            incident,
            kind: self.field("kind")?,
            text: self.field("text")?,
            all: self.0.contains_key("all"),
            limit: Some(RECORDS_MAX),
            from: None,
            to: self.field("to")?,
        })
    }

    /// Returns an address with the same filters, beginning at the newest record.
    fn address(&self, path: &str) -> String {
        let filters = self.0.iter().filter(|(name, _)| **name != "to");
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(filters)
            .finish();
        format!("{path}?{query}")
    }
}

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    search: &Search,
) -> Result<Page, PageError> {
    let (list, mistake) = match search.parse() {
        Ok(request) => (find(site, request).await?, None),
        Err(mistake) => (RecordList::default(), Some(mistake)),
    };
    let mut records = render::record_texts(&list.entries, status.now_wall_ms);
    records.reverse();
    let older = list.next.as_ref().and_then(|next| next.to);

    let sign = if mistake.is_some() || list.unreadable > 0 || !list.unknown.is_empty() {
        Sign::Warning
    } else {
        Sign::Good
    };
    let headline = mistake.unwrap_or_else(|| match search.0.get("about") {
        _ if records.is_empty() && older.is_some() => {
            "Nothing matches so far. Choose “Older” to continue the search.".to_owned()
        }
        _ if records.is_empty() => "There are no such records.".to_owned(),
        Some(about) => format!("This is what Tanist recorded about {about}."),
        None => format!("The audit log has {} records.", status.audit.index),
    });

    let more = html! {
        "Tanist records every decision, also the decision to do nothing. "
        code { "tanist audit verify" } " detects changed records."
    };
    let verify = RequestBody::AuditVerify { head: None };
    let buttons = html! {
        (parts::button(&site.visitor, &verify, "Check it now", false)) " "
        a.button href="/audit/export" download { "Export all" }
    };
    let found = html! {
        section.part id="records" {
            (form(search))
            h2.visually-hidden { "Records" }
            @for note in notes(&list) { p.soft { (note) } }
            (self::records(&records))
            @if list.hidden > 0 {
                p.soft { "Not shown: " (count_text(list.hidden, "routine record")) "." }
            }
            p.actions {
                @if let Some(to) = older {
                    a.button href={ (search.address("/audit")) "&to=" (to.0) } { "Older" } " "
                }
                @if search.0.contains_key("to") {
                    a.button href=(search.address("/audit")) { "Newest" } " "
                }
                a.button href=(search.address("/audit/export.csv")) download { "Save as CSV" }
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

fn form(search: &Search) -> Markup {
    html! {
        form.filters action="/audit" role="search" {
            @for (name, label, example) in FIELDS {
                label.field {
                    (label) " "
                    input name=(name) value=[search.0.get(name)] placeholder=(example) size="12";
                }
            }
            label.field {
                "Routine records "
                select name="all" {
                    option value="" { "Hide" }
                    option value="yes" selected[search.0.contains_key("all")] { "Show" }
                }
            }
            button.button.main { "Search" }
        }
    }
}

async fn find(site: &Site, search: AuditSearch) -> Result<RecordList, PageError> {
    match site.ask(RequestBody::AuditList(Box::new(search))).await {
        OperatorResponse::Records(list) => Ok(*list),
        other => Err(PageError::Unanswered(Box::new(other))),
    }
}

/// Sends all records that match as CSV. The last rows name the records that are not stored.
pub(super) fn export_csv(site: Site, search: &Search) -> Response {
    let first = match search.parse() {
        Ok(search) => search.for_export(),
        Err(mistake) => return (StatusCode::BAD_REQUEST, mistake).into_response(),
    };
    let rows = unfold((site, Some(first)), |(site, next)| async move {
        let (rows, next) = match find(&site, next?).await {
            Ok(list) if list.unreadable == 0 => {
                let mut rows = csv_page(&list);
                if list.next.is_none()
                    && let Some(missing) = site.missing.get()
                {
                    rows.push_str(&csv_missing_rows(missing));
                }
                (Ok(rows), list.next)
            }
            _ => (Err("the node cannot read its audit log"), None),
        };
        Some((rows, (site, next)))
    });

    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (
            CONTENT_DISPOSITION,
            "attachment; filename=\"tanist-audit.csv\"",
        ),
    ];
    let lines = once(future::ready(Ok(CSV_HEADER.to_owned()))).chain(rows);
    (headers, Body::from_stream(lines)).into_response()
}

/// Sends the whole audit log as `tanist audit export` prints it. If the download ends without an
/// error, the export is complete.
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
                .map_err(|_| "the node no longer responds"),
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
    match site
        .ask(RequestBody::AuditExport {
            from,
            with_header: false,
        })
        .await
    {
        OperatorResponse::ExportPage { lines, next, .. } => {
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
                span { "Who" } " "
                span { "What happened" }
            }
            @for record in records {
                details.record id={ "r" (record.index) } {
                    summary {
                        span { (record.index) } " " span { (record.at) } " "
                        span { (record.about.as_deref().unwrap_or("–")) } " "
                        span { (record.who.as_deref().unwrap_or("–")) } " "
                        span { (record.summary) }
                    }
                    div.evidence { (parts::text(&record.details)) }
                }
            }
        }
    }
}
