//! Sums up the incidents of a period.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::scan_back::{BodyKind, Pattern, ScanResult, ScanUntil};
use super::{HistoryReader, RECENT_RECORDS_MAX, decode_entry, oldest_first};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::incident::{
    IncidentReport, IncidentsView, PageReport, PresentLeaders, Totals, summarize,
};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::Body;
use tanist_model::audit::write_outage::WriteOutage;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::basics::moment::Period;
use tanist_model::basics::time::millis;
use tanist_model::operator::notification::LOST_RECORDS;
use tanist_store::audit::{AuditError, AuditQuery, RecordFilter};

/// How many records of an incident are read. A failover has fewer than ten. Later ones mostly
/// repeat why Tanist waits.
const INCIDENT_RECORDS_MAX: usize = 100;

/// How far before a period Tanist searches for the outages and paging alerts that last into it.
const LOOK_BACK: Duration = Duration::from_hours(7 * 24);

impl HistoryReader {
    pub(crate) async fn incidents(
        &self,
        period: Period,
        limit: u32,
        now_wall_ms: u64,
        session_timeout: Duration,
    ) -> Result<OperatorResponse, AuditError> {
        let began = period.from_ms;
        let until_ms = period.to_ms.unwrap_or(now_wall_ms).min(now_wall_ms);
        let first = self
            .first_record_since(began.saturating_sub(millis(LOOK_BACK)))
            .await?;
        let patterns = [
            Pattern::Kind(BodyKind::Alert),
            Pattern::Kind(BodyKind::AlertEnded),
            Pattern::Kind(BodyKind::FailedAgain),
            Pattern::Kind(BodyKind::IncidentClosed),
            Pattern::Kind(BodyKind::IncidentOpened),
            Pattern::Kind(BodyKind::WriteOutage),
            Pattern::RecoveryStep,
        ];
        let scan = self
            .scan_back(RecordIndex(u64::MAX), &patterns, ScanUntil::Before(first))
            .await?;
        let mut pages = PageReport::all_in(scan.entries.iter().rev().map(|entry| &entry.record));
        pages.retain(|page| page.ended_wall_ms.is_none_or(|ended| began <= ended));
        pages.retain(|page| !period.ends_before(page.began_wall_ms));
        let mut ids: BTreeSet<IncidentId> = scan
            .entries
            .iter()
            .filter(|entry| matches!(entry.record.body, Body::IncidentOpened(_)))
            .filter(|entry| period.contains(entry.record.wall_ms))
            .map(|entry| IncidentId(entry.index.0))
            .collect();

        // Also list incidents that were opened earlier, if their broker failed again in the period.
        let again = scan
            .entries
            .iter()
            .filter(|entry| matches!(entry.record.body, Body::FailedAgain(_)));
        ids.extend(
            again
                .filter(|entry| period.contains(entry.record.wall_ms))
                .filter_map(|entry| entry.record.incident),
        );

        let left_out = self.without_opening(&scan.entries, period).await?;
        ids.retain(|id| !left_out.contains(id));

        let mut incidents = self.failures(ids, &scan, session_timeout).await?;
        incidents.retain(|failure| failure.end.is_none_or(|end| began <= end.wall_ms));
        incidents.retain(|failure| !period.ends_before(failure.began_wall_ms));
        incidents.sort_by_key(|failure| Reverse(failure.began_wall_ms));

        let mut unknown = Vec::new();
        for (_, gap) in self.unknown_periods().await? {
            // If incidents are left out because they began in a gap, also leave out the paging
            // alerts that began in this gap. The oldest stored version of such an alert does not
            // show when it was sent.
            if !left_out.is_empty() {
                pages.retain(|page| !gap.contains(page.began_wall_ms));
            }

            let may_hide_end = incidents
                .iter()
                .any(|one| one.end.is_none() && one.began_wall_ms <= gap.from_ms)
                || pages
                    .iter()
                    .any(|one| one.ended_wall_ms.is_none() && one.sent_wall_ms <= gap.from_ms);
            if gap.overlaps(period) || may_hide_end {
                unknown.push(gap);
            }
        }
        // Adjacent gaps lie between the same two stored records, and so have the same period. List
        // it once.
        unknown.dedup();

        let past = Period {
            from_ms: began,
            to_ms: Some(until_ms),
        };
        let unwatched = self.unwatched_periods(past).await?;

        let totals = Totals::of(&incidents, &pages, past);
        let listed_max = usize::try_from(limit).unwrap_or(usize::MAX);
        let has_more = incidents.len() > listed_max || pages.len() > listed_max;
        incidents.truncate(listed_max);
        pages.truncate(listed_max);

        let first_record = self.store.get(RecordIndex(1)).await?.and_then(decode_entry);
        let log_begins_ms = first_record.map(|entry| entry.record.wall_ms);

        let view = IncidentsView {
            now_wall_ms,
            since: Duration::from_millis(now_wall_ms.saturating_sub(began)),
            until_wall_ms: period.to_ms,
            session_timeout,
            incidents,
            writes: WriteOutage::total(
                scan.entries.iter().rev().map(|entry| &entry.record),
                began,
                until_ms,
            ),
            pages,
            has_more,
            totals,
            log_begins_wall_ms: log_begins_ms.filter(|begins| *begins > began),
            unwatched: unwatched.iter().map(|one| one.within(past)).collect(),
            unknown,
            left_out,
        };

        Ok(OperatorResponse::Incidents(Box::new(view)))
    }

    /// Sums up each failure of these incidents, newest incident first.
    async fn failures(
        &self,
        ids: BTreeSet<IncidentId>,
        scan: &ScanResult,
        session_timeout: Duration,
    ) -> Result<Vec<IncidentReport>, AuditError> {
        let losses = self.records_about_losses(&scan.entries).await?;
        let mut incidents = Vec::new();
        for id in ids.into_iter().rev() {
            let own = self.all_entries(RecordFilter::Incident(id)).await?;
            let others = self.unscanned_records(&own, scan.read_from).await?;
            let records: BTreeMap<_, _> = own
                .iter()
                .chain(&others)
                .chain(while_open(&own, &losses))
                .map(|entry| (entry.index, &entry.record))
                .collect();
            let records = Vec::from_iter(records);
            let failures = summarize(id, &records, PresentLeaders::Unknown, session_timeout);
            incidents.extend(failures.map(|failure| failure.report));
        }
        Ok(incidents)
    }

    /// Returns the incidents that go on in a period, but whose first record is in a gap.
    async fn without_opening(
        &self,
        scanned: &[AuditEntry],
        period: Period,
    ) -> Result<BTreeSet<IncidentId>, AuditError> {
        let gaps = self.store.gaps().await?;

        // An incident's ID is the index of its first record. Changes use the same kind of ID, so
        // look only at the kinds of records that changes never have.
        Ok(scanned
            .iter()
            .map(|entry| &entry.record)
            .filter(|record| record.wall_ms >= period.from_ms)
            .filter(|record| {
                matches!(
                    record.body,
                    Body::FailedAgain(_) | Body::WriteOutage(_) | Body::IncidentClosed { .. }
                )
            })
            .filter_map(|record| record.incident)
            .filter(|id| {
                gaps.iter()
                    .any(|gap| id.0 > gap.after.index.0 && id.0 <= gap.end.index.0)
            })
            .collect())
    }

    /// Returns the alerts about lost Kafka records, and all audit records of partition recoveries,
    /// oldest first. These are not part of a broker's incident, but are needed to tell how many
    /// records the incident has lost.
    async fn records_about_losses(
        &self,
        scanned: &[AuditEntry],
    ) -> Result<Vec<AuditEntry>, AuditError> {
        let mut entries = Vec::new();
        let mut recoveries = BTreeSet::new();
        for entry in scanned {
            match &entry.record.body {
                Body::Alert { alert } if alert.key == LOST_RECORDS => entries.push(entry.clone()),
                Body::Decided(_) => recoveries.extend(entry.record.incident),
                _ => {}
            }
        }

        for recovery in recoveries {
            entries.extend(self.incident_records(recovery).await?);
        }
        entries.sort_by_key(|entry| entry.index);
        Ok(entries)
    }

    /// Returns the audit records that an incident's summary needs besides its `own` ones. If its
    /// broker was failed over by another incident's plan, these are the records of that incident.
    /// If the incident began before `scanned_from`, they are also the records that were written
    /// while it lasted.
    async fn unscanned_records(
        &self,
        own: &[AuditEntry],
        scanned_from: RecordIndex,
    ) -> Result<Vec<AuditEntry>, AuditError> {
        let mut entries = Vec::new();
        for entry in own {
            if let Body::FailedOverTogether(joint) = &entry.record.body {
                entries.extend(self.incident_records(joint.incident).await?);
            }
        }

        if let (Some(first), Some(last)) = (own.first(), own.last())
            && first.index < scanned_from
        {
            let query = AuditQuery {
                from: first.index,
                to: last.index,
                ..oldest_first(RecordFilter::All, RECENT_RECORDS_MAX)
            };
            entries.extend(self.entries(query).await?);
        }
        Ok(entries)
    }

    /// Returns the index below which all records are older than this time. Clocks can jump, so
    /// later records can be older too.
    async fn first_record_since(&self, from_ms: u64) -> Result<RecordIndex, AuditError> {
        let filter = RecordFilter::WallTimeEnds {
            from_ms,
            to_ms: u64::MAX,
        };
        let ends = self.store.find(oldest_first(filter, 2)).await?.links;
        Ok(ends
            .first()
            .map_or(RecordIndex(u64::MAX), |link| link.index))
    }

    /// Returns the first records of an incident and the newest ones, which contain its last failure
    /// and its end.
    pub(crate) async fn incident_records(
        &self,
        incident: IncidentId,
    ) -> Result<Vec<AuditEntry>, AuditError> {
        let filter = RecordFilter::Incident(incident);
        let mut page = self
            .store
            .find(oldest_first(filter, INCIDENT_RECORDS_MAX))
            .await?;
        if page.more {
            let from = page
                .links
                .last()
                .map(|link| RecordIndex(link.index.0.saturating_add(1)))
                .unwrap_or_default();
            let newest = AuditQuery {
                from,
                ..AuditQuery::newest_first(filter, INCIDENT_RECORDS_MAX)
            };
            page.links
                .extend(self.store.find(newest).await?.links.into_iter().rev());
        }

        Ok(page.links.into_iter().filter_map(decode_entry).collect())
    }
}

/// Returns those of the sorted `entries` that were written while the incident with the records
/// `own` was open.
fn while_open<'a>(own: &[AuditEntry], entries: &'a [AuditEntry]) -> &'a [AuditEntry] {
    let position = |own: &AuditEntry| entries.partition_point(|entry| entry.index < own.index);
    let closing = own
        .iter()
        .rfind(|entry| matches!(entry.record.body, Body::IncidentClosed { .. }));

    let start = own.first().map_or(0, position);
    let end = closing.map_or(entries.len(), position);
    entries.get(start..end).unwrap_or_default()
}
