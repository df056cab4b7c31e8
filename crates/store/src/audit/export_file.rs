//! Answers queries from the file of an export, without a store. One pass over the file verifies it
//! and builds an index in memory, of some hundred bytes for each record.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::mpsc;
use std::{io, thread};

use super::AuditError;
use super::history::HistoryError;
use super::layout::IndexKeys;
use super::query::{AuditQuery, RecordFilter, Records, SortOrder};
use tanist_model::audit::export::{ExportCheck, split_line, verify_export};
use tanist_model::audit::gap::{AuditGap, AuditGapReason};
use tanist_model::audit::record::{UnreadableRecord, decode_record};
use tanist_model::basics::chain::{ChainHead, ChainedRecord, sha256};
use tanist_model::basics::ids::{BrokerId, Digest, IncidentId, RecordIndex};
use tanist_model::basics::time::LogTime;
use tanist_model::kafka::metadata::PartitionSet;

/// How far the check of an export may be ahead of its index.
const QUEUED_LINES_MAX: usize = 256;

/// An export with its index.
#[derive(Debug)]
pub struct ExportFile {
    file: File,
    entries: BTreeMap<RecordIndex, Entry>,
    by_incident: BTreeMap<IncidentId, Vec<RecordIndex>>,
    head: ChainHead,
    gaps: Vec<AuditGap>,
}

/// Where a record lies in the file, and the keys by which queries find it.
#[derive(Debug)]
struct Entry {
    offset: u64,
    length: usize,
    hash: Digest,
    /// The digest of the record's bytes alone, to notice a change of the file after its check.
    checksum: Digest,
    brokers: BTreeSet<BrokerId>,
    partitions: PartitionSet,
    at: LogTime,
    wall_ms: u64,
    ends_blind_time: bool,
}

/// Why an export cannot answer queries.
#[derive(Debug, thiserror::Error)]
pub enum ExportFileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("cannot read record {0}: use the version of Tanist that wrote it")]
    Unreadable(RecordIndex, #[source] UnreadableRecord),
}

impl ExportFile {
    /// Verifies `lines`, which must be all lines of `file` with their offsets, and returns the index with the result.
    /// The index is of no use unless the result is good.
    ///
    /// If the export begins after record 1, the records before it count as its first gap.
    pub fn read(
        file: File,
        lines: impl Iterator<Item = io::Result<(u64, Vec<u8>)>>,
    ) -> Result<(Self, ExportCheck), ExportFileError> {
        let mut export = Self {
            file,
            entries: BTreeMap::new(),
            by_incident: BTreeMap::new(),
            head: ChainHead::GENESIS,
            gaps: Vec::new(),
        };

        // A second thread builds the index, so that it adds little to the time of the check.
        let (sender, receiver) = mpsc::sync_channel(QUEUED_LINES_MAX);
        let mut indexed = Ok(());
        let check = thread::scope(|scope| {
            scope.spawn(|| indexed = export.add_all(receiver));
            let lines = lines.inspect(move |line| {
                if let Ok(line) = line {
                    // The thread ends at an unreadable record, and the check goes on without it.
                    drop(sender.send(line.clone()));
                }
            });
            verify_export(lines.map(|line| Ok(line?.1)), None)
        })?;
        let ExportCheck::Good { header, head, gaps } = &check else {
            return Ok((export, check));
        };
        indexed?;

        let left_out = Self::left_out(header.after);
        export.head = *head;
        export
            .gaps
            .extend((left_out.records() > 0).then_some(left_out));
        export.gaps.extend(gaps);
        Ok((export, check))
    }

    /// Returns the gap that stands for the records up to `after`, with which an export begins.
    pub fn left_out(after: ChainHead) -> AuditGap {
        AuditGap {
            after: ChainHead::GENESIS,
            end: after,
            reason: AuditGapReason::Expired,
        }
    }

    fn add_all(&mut self, lines: mpsc::Receiver<(u64, Vec<u8>)>) -> Result<(), ExportFileError> {
        for (start, line) in lines {
            self.add(&line, start + line.len() as u64)?;
        }
        Ok(())
    }

    /// Adds a line that ends at this offset to the index, if it has a record.
    fn add(&mut self, line: &[u8], line_end: u64) -> Result<(), ExportFileError> {
        let Ok((head, bytes)) = split_line(line) else {
            return Ok(());
        };
        let record =
            decode_record(bytes).map_err(|why| ExportFileError::Unreadable(head.index, why))?;
        let keys = IndexKeys::from_record(head.index, &record);

        if let Some(incident) = keys.incident {
            let indexes = self.by_incident.entry(incident).or_default();
            indexes.push(head.index);
        }
        let entry = Entry {
            // Only the closing brace of the line follows the record.
            offset: line_end.saturating_sub(bytes.len() as u64 + 1),
            length: bytes.len(),
            hash: head.hash,
            checksum: sha256(bytes),
            brokers: keys.brokers,
            partitions: keys.partitions.into_iter().collect(),
            at: keys.at,
            wall_ms: keys.wall_ms,
            ends_blind_time: keys.ends_blind_time,
        };
        self.entries.insert(head.index, entry);
        Ok(())
    }

    /// Returns the indexes of the matching records, in the order of [`SortOrder::OldestFirst`].
    fn matching<'a>(
        &'a self,
        query: &'a AuditQuery,
    ) -> Box<dyn DoubleEndedIterator<Item = RecordIndex> + 'a> {
        let within = query.from..=query.to;
        let entries = self.entries.range(within.clone());
        let filter = query.filter;

        let by_time = |from: u64, to: u64, time: fn(&Entry) -> u64| {
            let mut found: Vec<_> = entries
                .clone()
                .map(|(index, entry)| (time(entry), *index))
                .filter(|(time, _)| (from..=to).contains(time))
                .collect();
            found.sort_unstable();
            found.into_iter().map(|(_, index)| index)
        };

        match filter {
            RecordFilter::Incident(incident) => {
                let indexes = self.by_incident.get(&incident).into_iter().flatten();
                Box::new(indexes.copied().filter(move |index| within.contains(index)))
            }
            RecordFilter::LogTime { from, to } => {
                Box::new(by_time(from.0, to.0, |entry| entry.at.0))
            }
            RecordFilter::WallTime { from_ms, to_ms }
            | RecordFilter::WallTimeEnds { from_ms, to_ms } => {
                Box::new(by_time(from_ms, to_ms, |entry| entry.wall_ms))
            }
            _ => Box::new(
                entries
                    .filter(move |(_, entry)| match filter {
                        RecordFilter::BlindTimes => entry.ends_blind_time,
                        RecordFilter::Broker(broker) => entry.brokers.contains(&broker),
                        RecordFilter::Partition(id) => entry.partitions.contains(&id),
                        _ => true,
                    })
                    .map(|(index, _)| *index),
            ),
        }
    }
}

impl Records for ExportFile {
    fn head(&self) -> ChainHead {
        self.head
    }

    fn gaps(&self) -> &[AuditGap] {
        &self.gaps
    }

    fn get(&self, index: RecordIndex) -> Result<Option<ChainedRecord>, HistoryError> {
        let Some(entry) = self.entries.get(&index) else {
            return Ok(None);
        };

        let mut bytes = vec![0; entry.length];
        let read = self.file.read_exact_at(&mut bytes, entry.offset);
        if read.is_err() || sha256(&bytes) != entry.checksum {
            let why = format!("record {index} has changed since the file was checked");
            return Err(HistoryError::Refused(AuditError::Down { why }));
        }

        let hash = entry.hash;
        Ok(Some(ChainedRecord { index, bytes, hash }))
    }

    fn indexes(&self, query: &AuditQuery, max: usize) -> Result<Vec<RecordIndex>, HistoryError> {
        if query.from > query.to {
            return Ok(Vec::new());
        }

        let matching = self.matching(query);
        Ok(match (query.filter, query.order) {
            (RecordFilter::WallTimeEnds { .. }, _) => {
                let all = BTreeSet::from_iter(matching);
                all.first().into_iter().chain(all.last()).copied().collect()
            }
            (_, SortOrder::NewestFirst) => matching.rev().take(max).collect(),
            (_, SortOrder::OldestFirst) => matching.take(max).collect(),
        })
    }
}
