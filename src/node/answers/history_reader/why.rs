//! Selects the records that answer a `tanist why` question. `render` writes the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::scan_back::{BodyKind, Pattern, ScanUntil};
use super::{HistoryReader, RECENT_RECORDS_MAX, decode_entry, oldest_first};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{IncidentId, PartitionId, RecordIndex};
use tanist_model::basics::moment::{Moment, Period};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::question::{NamedPartition, WhyQuestion};
use tanist_store::audit::{AuditError, AuditQuery, RecordFilter};
use tanist_text::render::{self, ReadFrom};

/// How many incidents of a broker are read.
const BROKER_INCIDENTS_MAX: usize = 20;

/// How many records after the time in question are read. They show what was still going on.
const LATER_RECORDS_MAX: usize = 50;

/// Kinds of records that show the state at a given time: pauses, settings and open incidents.
const STATE_RECORD_KINDS: [BodyKind; 7] = [
    BodyKind::Paused,
    BodyKind::Resumed,
    BodyKind::TrioRecovered,
    BodyKind::PauseFileChanged,
    BodyKind::PolicyChanged,
    BodyKind::IncidentOpened,
    BodyKind::IncidentClosed,
];

type RecordsByIndex = BTreeMap<RecordIndex, AuditRecord>;

impl HistoryReader {
    pub(super) async fn why(
        &self,
        question: &WhyQuestion,
        metadata: Option<&ClusterMetadata>,
        session_timeout: Duration,
    ) -> Result<OperatorResponse, AuditError> {
        let mut found = RecordsByIndex::new();
        self.read_records(&mut found, recent_records(RecordFilter::All))
            .await?;
        let mut read_from = ReadFrom::from(found.keys().next().copied());

        let unknown = self.unknown_periods().await?;
        let newest_ms = found.values().map(|record| record.wall_ms).max();
        let mut earlier_gap = None;
        let mut unwatched = Vec::new();
        if let Some(moment) = question.moment {
            let at = render::moment_ms(moment, newest_ms.unwrap_or(0));
            let minute = Period {
                from_ms: at,
                to_ms: Some(at.saturating_add(render::MINUTE_MS - 1)),
            };
            unwatched = self.unwatched_periods(minute).await?;
            for (missing, gap) in &unknown {
                if gap.overlaps(minute) {
                    let explanation = render::why_unknown(question, *gap);
                    return Ok(OperatorResponse::Explained(Box::new(explanation)));
                }
                if gap.ends_before(at) {
                    earlier_gap = Some(*missing);
                }
            }
        }

        let mut incidents: BTreeSet<IncidentId> = question.incident.into_iter().collect();
        if let Some(broker) = question.broker {
            incidents.extend(self.find_incidents(RecordFilter::Broker(broker)).await?);
        }

        if let Some(partition) = &question.partition {
            for id in self.find_partition_ids(partition, &found).await? {
                incidents.extend(self.find_incidents(RecordFilter::Partition(id)).await?);
            }
        }

        // Also read the records that follow the start of the incident in question, because other
        // incidents and recoveries can have moved its partitions. An incident's ID is the index of
        // its first record.
        if let Some(told) = question.incident.or(incidents.last().copied())
            && !found.contains_key(&RecordIndex(told.0))
        {
            let since = AuditQuery {
                from: RecordIndex(told.0),
                ..oldest_first(RecordFilter::All, RECENT_RECORDS_MAX)
            };
            self.read_records(&mut found, since).await?;
        }

        for incident in incidents {
            self.read_records(&mut found, recent_records(RecordFilter::Incident(incident)))
                .await?;
        }

        // Read the records around the given time only if the question names nothing else. With an
        // incident, a broker or a partition, the time only limits the answer.
        let only_moment = question.incident.is_none()
            && question.broker.is_none()
            && question.partition.is_none();
        if let Some(moment) = question.moment
            && only_moment
        {
            read_from = self.read_around(moment, &mut found).await?;

            // Ignore the records before an earlier gap. A pause or an incident that they show as
            // open may have ended within the gap.
            if let Some(missing) = earlier_gap {
                let first = RecordIndex(missing.0.saturating_add(1));
                found.retain(|index, _| *index >= first);
                read_from = read_from.max(ReadFrom::from(Some(first)));
            }
        }

        let records: Vec<(RecordIndex, AuditRecord)> = found.into_iter().collect();
        let mut explanation = render::why(question, &records, read_from, metadata, session_timeout);

        // Mention each gap after the first cited record. If the explanation cites no record,
        // mention all gaps, because the answer can be in any of them.
        let first = explanation.cites.first().copied().unwrap_or_default();
        for (_, gap) in unknown.iter().filter(|(missing, _)| *missing >= first) {
            explanation.lines.push(render::unknown_period(*gap));
        }
        explanation.lines.extend(render::unwatched_text(&unwatched));
        Ok(OperatorResponse::Explained(Box::new(explanation)))
    }

    async fn read_records(
        &self,
        found: &mut RecordsByIndex,
        query: AuditQuery,
    ) -> Result<(), AuditError> {
        found.extend(
            self.entries(query)
                .await?
                .map(|entry| (entry.index, entry.record)),
        );
        Ok(())
    }

    async fn find_incidents(&self, filter: RecordFilter) -> Result<Vec<IncidentId>, AuditError> {
        let mut incidents = Vec::new();
        for incident in self
            .entries(recent_records(filter))
            .await?
            .filter_map(|entry| entry.record.incident)
        {
            if !incidents.contains(&incident) && incidents.len() < BROKER_INCIDENTS_MAX {
                incidents.push(incident);
            }
        }
        Ok(incidents)
    }

    /// Reads the records around a time, and those that show the state at that time. Returns the
    /// oldest record that was searched.
    async fn read_around(
        &self,
        moment: Moment,
        found: &mut RecordsByIndex,
    ) -> Result<ReadFrom, AuditError> {
        let newest = found.values().map(|record| record.wall_ms).max();
        let Some(at) = newest.map(|newest| render::moment_ms(moment, newest)) else {
            return Ok(ReadFrom::START);
        };

        // Drop the records found so far, because they belong to another time. Together with those
        // around `moment`, they would look like one continuous history.
        let last = found.keys().next_back().copied().unwrap_or_default();
        found.clear();
        for index in [RecordIndex(1), last] {
            found.extend(
                self.store
                    .get(index)
                    .await?
                    .and_then(decode_entry)
                    .map(|entry| (entry.index, entry.record)),
            );
        }

        let minute = RecordFilter::WallTime {
            from_ms: at,
            to_ms: at.saturating_add(render::MINUTE_MS).saturating_sub(1),
        };
        self.read_records(found, oldest_first(minute, RECENT_RECORDS_MAX))
            .await?;
        let after = RecordFilter::WallTime {
            from_ms: at.saturating_add(render::MINUTE_MS),
            to_ms: u64::MAX,
        };

        self.read_records(found, oldest_first(after, LATER_RECORDS_MAX))
            .await?;
        let before = RecordFilter::WallTime {
            from_ms: 0,
            to_ms: at.saturating_sub(1),
        };
        let page = self.store.find(recent_records(before)).await?;
        let Some(oldest) = page.links.iter().map(|link| link.index).min() else {
            return Ok(ReadFrom::START);
        };

        found.extend(
            page.links
                .into_iter()
                .filter_map(decode_entry)
                .map(|entry| (entry.index, entry.record)),
        );
        let patterns = STATE_RECORD_KINDS.map(Pattern::Kind);
        let scan = self
            .scan_back(
                RecordIndex(oldest.0.saturating_sub(1)),
                &patterns,
                ScanUntil::FirstRecord,
            )
            .await?;

        let mut open: BTreeSet<IncidentId> = scan
            .entries
            .iter()
            .filter_map(|entry| entry.record.incident)
            .collect();
        found.extend(
            scan.entries
                .into_iter()
                .map(|entry| (entry.index, entry.record)),
        );

        for record in found.values().filter(|record| record.wall_ms < at) {
            if let (Body::IncidentClosed { .. }, Some(closed)) = (&record.body, record.incident) {
                open.remove(&closed);
            }
        }

        for incident in open {
            let query = AuditQuery {
                to: oldest,
                ..recent_records(RecordFilter::Incident(incident))
            };
            self.read_records(found, query).await?;
        }

        Ok(ReadFrom::from(Some(scan.read_from)))
    }

    /// Returns the partitions that have had this name. A topic that was deleted and created again
    /// has a new ID.
    async fn find_partition_ids(
        &self,
        name: &NamedPartition,
        found: &RecordsByIndex,
    ) -> Result<BTreeSet<PartitionId>, AuditError> {
        let mut topics = topics_named(&name.topic, found.values());
        if topics.is_empty() {
            let oldest = found.keys().next().map_or(RecordIndex(u64::MAX), |index| {
                RecordIndex(index.0.saturating_sub(1))
            });
            let pattern = Pattern::Topic(&name.topic);
            let scan = self
                .scan_back(oldest, &[pattern], ScanUntil::FirstMatch)
                .await?;
            topics = topics_named(&name.topic, scan.entries.iter().map(|entry| &entry.record));
        }

        Ok(topics
            .into_iter()
            .map(|topic| PartitionId {
                topic,
                number: name.number,
            })
            .collect())
    }
}

fn recent_records(filter: RecordFilter) -> AuditQuery {
    AuditQuery::newest_first(filter, RECENT_RECORDS_MAX)
}

fn topics_named<'a>(
    name: &str,
    records: impl Iterator<Item = &'a AuditRecord>,
) -> BTreeSet<tanist_model::basics::ids::TopicId> {
    let named = records.filter_map(|record| {
        let Body::Decided(decision) = &record.body else {
            return None;
        };
        Some(&decision.snapshot.metadata.topics)
    });
    named
        .flat_map(|topics| {
            topics
                .iter()
                .filter(|(_, topic)| topic.name == name)
                .map(|(id, _)| *id)
        })
        .collect()
}
