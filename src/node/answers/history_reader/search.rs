//! Answers `tanist audit list`. The indexes find a period or an incident. For all other filters,
//! the node reads the records.

use std::collections::{BTreeMap, BTreeSet};

use super::{HistoryReader, decode_entry};
use tanist_model::answer::audit::{AuditEntry, RecordList};
use tanist_model::audit::record::Body;
use tanist_model::basics::chain::ChainedRecord;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::basics::moment::Period;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_store::audit::{AuditError, AuditQuery, PageLimit, RecordFilter, SortOrder};
use tanist_text::render::audit::audit_list::contains_text;

/// A search reads at most this many pages for one request. If it stops early, the answer says where
/// to continue.
const SEARCHED_PAGES_MAX: usize = 25;

/// The result of filtering one page of the audit log for a search.
#[derive(Default)]
struct FilteredPage {
    /// The records that match all filters except those for broker and topic, which are applied
    /// later. Each comes with its size in bytes.
    candidates: Vec<(AuditEntry, usize)>,
    kinds: BTreeSet<String>,
    unreadable: u64,
}

impl HistoryReader {
    /// Returns the newest records that match. If the search names a record to begin with, returns
    /// the oldest matches from there on.
    pub(crate) async fn search(
        &self,
        search: &AuditSearch,
        now_ms: u64,
    ) -> Result<RecordList, AuditError> {
        let period = search.period(now_ms);
        let mut list = RecordList {
            period,
            ..RecordList::default()
        };
        if let Some(period) = period {
            for (_, lost) in self.periods_before_recoveries().await? {
                if lost.overlaps(period) {
                    list.unknown.push(lost);
                }
            }
        }

        let Some(mut query) = self.first_query(search, period).await? else {
            return Ok(list);
        };

        let lists_routine = search.all || search.kind.is_some() || search.text.is_some();
        let mut involved = BTreeMap::new();
        let mut kinds = BTreeSet::new();
        let mut listed_bytes = 0;
        let mut next = None;
        'pages: for _ in 0..SEARCHED_PAGES_MAX {
            let page = self.store.find(query).await?;
            next = match page.links.last() {
                Some(last) if page.more => Some(advance(&mut query, last.index)),
                _ => None,
            };

            // Parse the page on another thread. It can have megabytes, and must not delay the tasks
            // of a failover.
            let wanted = search.clone();
            let filtered = tokio::task::spawn_blocking(move || filter(page.links, &wanted, period))
                .await
                .map_err(|error| AuditError::Down {
                    why: error.to_string(),
                })?;
            kinds.extend(filtered.kinds);
            list.unreadable += filtered.unreadable;

            for (entry, bytes) in filtered.candidates {
                if !self.is_involved(&entry, search, &mut involved).await? {
                    continue;
                }
                if !lists_routine && entry.record.body.is_routine() {
                    list.hidden += 1;
                    continue;
                }
                if list.entries.len() >= search.records_max()
                    || listed_bytes >= PageLimit::MAX.bytes_max
                {
                    next = Some(entry.index);
                    break 'pages;
                }

                listed_bytes += bytes;
                list.entries.push(entry);
            }

            if next.is_none() {
                break;
            }
        }

        if search
            .kind
            .as_ref()
            .is_some_and(|kind| !kinds.contains(kind))
        {
            list.other_kinds = kinds.into_iter().collect();
        }
        list.next = next.map(|index| search.continued_at(index));
        list.entries.sort_by_key(|entry| entry.index);
        Ok(list)
    }

    /// Returns the query for the first page, or `None` if the period has no records.
    async fn first_query(
        &self,
        search: &AuditSearch,
        period: Option<Period>,
    ) -> Result<Option<AuditQuery>, AuditError> {
        let filter = search
            .incident
            .map_or(RecordFilter::All, RecordFilter::Incident);
        let mut query = AuditQuery::newest_first(filter, search.records_max() + 1);
        query.to = search.to.unwrap_or(query.to);
        if let Some(from) = search.from {
            query.from = from;
            query.order = SortOrder::OldestFirst;
        }
        let Some(period) = period else {
            return Ok(Some(query));
        };

        let filter = RecordFilter::WallTimeEnds {
            from_ms: period.from_ms,
            to_ms: period.to_ms.unwrap_or(u64::MAX),
        };
        let ends = self.store.find(AuditQuery { filter, ..query }).await?.links;
        let Some(first) = ends.first() else {
            return Ok(None);
        };

        query.from = first.index;
        // `ends` should hold the first and the last record of the period. If the first is so large
        // that it fills the page, the last is missing, and the query keeps its end.
        query.to = ends.get(1).map_or(query.to, |last| last.index);
        Ok(Some(query))
    }

    /// Returns whether a record or its incident involves the broker and the topic of the search.
    /// The incident is checked too, because approvals and outcomes name no broker or topic. `known`
    /// caches the result for each incident.
    async fn is_involved(
        &self,
        entry: &AuditEntry,
        search: &AuditSearch,
        known: &mut BTreeMap<IncidentId, bool>,
    ) -> Result<bool, AuditError> {
        if involves(&[&entry.record.body], search) {
            return Ok(true);
        }
        let Some(incident) = entry.record.incident else {
            return Ok(false);
        };
        if let Some(is_involved) = known.get(&incident) {
            return Ok(*is_involved);
        }

        let entries = self.incident_records(incident).await?;
        let bodies: Vec<&Body> = entries.iter().map(|entry| &entry.record.body).collect();
        let is_involved = involves(&bodies, search);
        known.insert(incident, is_involved);
        Ok(is_involved)
    }
}

fn involves(bodies: &[&Body], search: &AuditSearch) -> bool {
    let has_broker = search
        .broker
        .is_none_or(|broker| bodies.iter().any(|body| body.involves_broker(broker)));
    let has_topic = search
        .topic
        .as_ref()
        .is_none_or(|topic| bodies.iter().any(|body| body.involves_topic(topic)));
    has_broker && has_topic
}

/// Moves the query to the page after the record `last`, and returns where that page begins.
fn advance(query: &mut AuditQuery, last: RecordIndex) -> RecordIndex {
    // Most searches end early, so the pages begin small.
    query.limit.records_max = query.limit.records_max.saturating_mul(2);
    match query.order {
        SortOrder::OldestFirst => {
            query.from = RecordIndex(last.0.saturating_add(1));
            query.from
        }
        SortOrder::NewestFirst => {
            query.to = RecordIndex(last.0.saturating_sub(1));
            query.to
        }
    }
}

fn filter(links: Vec<ChainedRecord>, search: &AuditSearch, period: Option<Period>) -> FilteredPage {
    let mut page = FilteredPage::default();
    for link in links {
        let bytes = link.bytes.len();
        let Some(entry) = decode_entry(link) else {
            page.unreadable += 1;
            continue;
        };

        let kind = entry.record.body.listed_kind();
        let is_match = period.is_none_or(|period| period.contains(entry.record.wall_ms))
            && search.kind.as_ref().is_none_or(|wanted| *wanted == kind)
            && search
                .person
                .as_ref()
                .is_none_or(|wanted| entry.record.body.involves_person(wanted))
            && search
                .text
                .as_ref()
                .is_none_or(|wanted| contains_text(&entry, wanted));

        page.kinds.insert(kind);
        if is_match {
            page.candidates.push((entry, bytes));
        }
    }

    page
}

#[cfg(test)]
mod tests;
