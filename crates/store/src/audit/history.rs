//! The records in an open store: checks them all when the store is opened, appends and finds them.
//!
//! All records up to the expected head must exist, form a chain and be in every index. Otherwise
//! the store counts as damaged. Records after the expected head may exist or not. The only repair
//! is to remove the rest of an unfinished append.

mod gaps;

use std::path::Path;

use sha2::{Digest as _, Sha256};
use sled::{Batch, Tree};

use super::engine::{Engine, EngineError};
use super::layout::{self, Prefix};
use super::query::{AuditQuery, RecordFilter, Records, SortOrder};
use super::{AuditError, NewRecord};
use gaps::{gap_at, read_gaps, stored_ranges};
use tanist_model::audit::gap::AuditGap;
use tanist_model::basics::chain::{ChainHead, ChainedRecord, HeadComparison, compare_heads};
use tanist_model::basics::ids::RecordIndex;

/// A sled batch is written once it has this many bytes. It is kept small, because a batch blocks
/// all other sled databases in the process.
const BATCH_BYTES: usize = 256 * 1024;

#[derive(Debug)]
pub(super) enum HistoryError {
    /// The store cannot be used any more.
    Engine(EngineError),
    /// The request was refused, and the store has not changed.
    Refused(AuditError),
}

impl From<EngineError> for HistoryError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

pub(super) struct History {
    engine: Engine,
    head: ChainHead,
    /// Oldest first. Records in a gap count as deleted, even if they are still in the tree.
    gaps: Vec<AuditGap>,
}

impl History {
    pub(super) fn open(folder: &Path, expected: ChainHead) -> Result<Self, EngineError> {
        let engine = Engine::open(folder)?;
        let scan = engine
            .with("read the history", scan)?
            .map_err(EngineError::Damaged)?;
        let hash_at = |index| {
            if let Some(gap) = gap_at(&scan.gaps, index) {
                return (gap.end.index == index).then_some(gap.end.hash);
            }

            engine
                .with("get", |tree| read(tree, index))
                .ok()
                .flatten()?
                .ok()
                .map(|(link, _)| link.hash)
        };

        match compare_heads(scan.head, expected, hash_at) {
            HeadComparison::Contains { .. } => {}
            comparison @ (HeadComparison::RecordsMissing { .. }
            | HeadComparison::Differs { .. }) => {
                let problem = format!(
                    "it ends with record {}, but record {} was expected: {comparison}",
                    scan.head.index, expected.index
                );
                return Err(EngineError::Damaged(problem));
            }
        }

        for keys in scan.orphans.chunks(1024) {
            let mut batch = Batch::default();
            keys.iter().for_each(|key| batch.remove(key.as_slice()));
            engine.with("remove the rest of an unfinished append", |tree| {
                tree.apply_batch(batch)
            })?;
        }

        Ok(Self {
            engine,
            head: scan.head,
            gaps: scan.gaps,
        })
    }

    /// Appends records in order and skips those that are already stored.
    pub(super) fn append(&mut self, records: &[NewRecord]) -> Result<ChainHead, HistoryError> {
        let mut head = self.head;
        let mut new = Vec::new();
        for NewRecord { link, keys } in records {
            if link.index <= head.index {
                self.require_same(link, head)?;
                continue;
            }

            if head.next_index() < link.index {
                return Err(HistoryError::Refused(AuditError::Gap {
                    head,
                    got: link.index,
                }));
            }

            let next = head.extend(&link.bytes);
            if next.hash != link.hash {
                return Err(HistoryError::Refused(AuditError::WrongHash {
                    at: link.index,
                }));
            }

            let prefixes = keys.prefixes();
            let value = layout::write_value(link, &prefixes).ok_or(HistoryError::Refused(
                AuditError::TooLong {
                    at: link.index,
                    bytes: link.bytes.len(),
                },
            ))?;
            new.push((link.index, value, prefixes));
            head = next;
        }

        let mut writer = BatchWriter {
            engine: &self.engine,
            batch: Batch::default(),
            batch_bytes: 0,
        };

        // Write the index entries in the order of their keys. Record by record, sled would read and
        // write one page for each partition of each failover.
        let mut entries = Vec::new();
        for (index, _, prefixes) in &new {
            entries.extend(prefixes.iter().map(|one| layout::entry_key(one, *index)));
        }
        entries.sort_unstable();
        for key in entries {
            writer.insert(key, &[])?;
        }

        for (index, value, _) in &new {
            writer.put(*index, value)?;
        }
        writer.write()?;
        self.head = head;
        Ok(head)
    }

    /// Refuses a record that differs from the stored one with the same index. `head` includes
    /// earlier records of the request.
    fn require_same(&self, link: &ChainedRecord, head: ChainHead) -> Result<(), HistoryError> {
        let stored_hash = if link.index == head.index {
            Some(head.hash)
        } else {
            self.get(link.index)?.map(|stored| stored.hash)
        };
        match stored_hash {
            Some(hash) if hash == link.hash => Ok(()),
            // This also refuses records that occur twice in one request.
            Some(_) | None => Err(HistoryError::Refused(AuditError::Conflict {
                at: link.index,
            })),
        }
    }

    pub(super) fn sync(&self) -> Result<ChainHead, HistoryError> {
        self.engine.sync()?;
        Ok(self.head)
    }
}

impl Records for History {
    fn head(&self) -> ChainHead {
        self.head
    }

    fn gaps(&self) -> &[AuditGap] {
        &self.gaps
    }

    fn get(&self, index: RecordIndex) -> Result<Option<ChainedRecord>, HistoryError> {
        if gap_at(&self.gaps, index).is_some() {
            return Ok(None);
        }

        match self.engine.with("get", |tree| read(tree, index))? {
            None => Ok(None),
            Some(Ok((link, _))) => Ok(Some(link)),
            Some(Err(problem)) => Err(HistoryError::Engine(EngineError::Damaged(problem))),
        }
    }

    fn indexes(&self, query: &AuditQuery, max: usize) -> Result<Vec<RecordIndex>, HistoryError> {
        let find = |tree: &Tree| indexes(tree, query, self.head, &self.gaps, max);
        Ok(self.engine.with("find", find)?)
    }
}

/// Collects writes to sled in batches. An audit record is stored in pieces, and its piece 0 is
/// written last, after its index entries. A record without piece 0 is not regarded as stored, so a crash cannot leave half a
/// record.
struct BatchWriter<'a> {
    engine: &'a Engine,
    batch: Batch,
    batch_bytes: usize,
}

impl BatchWriter<'_> {
    fn put(&mut self, index: RecordIndex, value: &[u8]) -> Result<(), HistoryError> {
        let mut pieces = (0_u32..).zip(value.chunks(layout::PIECE_BYTES));
        let first = pieces.next();
        for (number, piece) in pieces.chain(first) {
            self.insert(layout::piece_key(index, number), piece)?;
        }
        Ok(())
    }

    fn insert(&mut self, key: Vec<u8>, value: &[u8]) -> Result<(), HistoryError> {
        self.batch_bytes = self.batch_bytes.saturating_add(key.len() + value.len());
        self.batch.insert(key, value);
        if self.batch_bytes >= BATCH_BYTES {
            self.write()
        } else {
            Ok(())
        }
    }

    fn write(&mut self) -> Result<(), HistoryError> {
        if self.batch_bytes == 0 {
            return Ok(());
        }
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        Ok(self.engine.with("append", |tree| tree.apply_batch(batch))?)
    }
}

type ReadResult = Option<Result<(ChainedRecord, Vec<Prefix>), String>>;

/// Reads a record. Returns `None` if its piece 0 is missing.
fn read(tree: &Tree, index: RecordIndex) -> sled::Result<ReadResult> {
    let Some(first) = tree.get(layout::piece_key(index, 0))? else {
        return Ok(None);
    };

    let incomplete = || Some(Err(format!("record {index} is incomplete")));
    let Some(total_bytes) = layout::value_length(&first) else {
        return Ok(incomplete());
    };

    let mut value = first.to_vec();
    for piece in 1..layout::piece_count(total_bytes) {
        let Some(bytes) = tree.get(layout::piece_key(index, piece))? else {
            return Ok(incomplete());
        };
        value.extend_from_slice(&bytes);
    }

    Ok(Some(layout::read_value(index, &value).ok_or_else(|| {
        format!("record {index} cannot be decoded")
    })))
}

struct Scan {
    head: ChainHead,
    gaps: Vec<AuditGap>,
    orphans: Vec<Vec<u8>>,
}

/// Reads and checks the whole store: first the hash chain, then any leftovers of an unfinished
/// append after its end, then the indexes.
fn scan(tree: &Tree) -> sled::Result<Result<Scan, String>> {
    let Some(gaps) = read_gaps(tree)? else {
        return Ok(Err("the list of gaps is damaged".to_owned()));
    };

    let mut gaps_ahead = gaps.iter().peekable();
    let mut head = ChainHead::GENESIS;
    let mut expected_entries = IndexChecksum::default();
    loop {
        while let Some(gap) = gaps_ahead.next_if(|gap| gap.after == head) {
            head = gap.end;
        }
        let Some(record) = read(tree, head.next_index())? else {
            break;
        };

        let (link, prefixes) = match record {
            Ok(record) => record,
            Err(problem) => return Ok(Err(problem)),
        };
        let next = head.extend(&link.bytes);
        if next.hash != link.hash {
            return Ok(Err(format!("record {} was changed", link.index)));
        }
        prefixes
            .iter()
            .for_each(|prefix| expected_entries.add(&layout::entry_key(prefix, link.index)));
        head = next;
    }

    if let Some(gap) = gaps_ahead.next() {
        return Ok(Err(format!(
            "the records do not lead to the gap after record {}",
            gap.after.index
        )));
    }

    let mut orphans = Vec::new();
    for pair in tree.range(layout::piece_key(head.next_index(), 0)..vec![layout::RECORD_TAG + 1]) {
        let (key, _) = pair?;
        match layout::read_piece_key(&key) {
            Some((index, piece)) if index == head.next_index() && piece != 0 => {
                orphans.push(key.to_vec())
            }
            Some(_) => return Ok(Err(format!("record {} was dropped", head.next_index()))),
            None => return Ok(Err("the store contains an unknown key".to_owned())),
        }
    }

    let mut actual_entries = IndexChecksum::default();
    let before = tree.range(..vec![layout::RECORD_TAG]);
    let after = tree.range(vec![layout::RECORD_TAG + 1]..);
    for pair in before.chain(after) {
        let (key, _) = pair?;
        match layout::entry_index(&key) {
            Some(index) if head.index < index => orphans.push(key.to_vec()),
            Some(index) if gap_at(&gaps, index).is_some() => {}
            Some(_) => actual_entries.add(&key),
            None if *key == *layout::GAPS_KEY => {}
            None => return Ok(Err("the store contains an unknown key".to_owned())),
        }
    }

    if actual_entries != expected_entries {
        return Ok(Err(format!(
            "the indexes have {} entries that do not match the {} expected ones",
            actual_entries.count, expected_entries.count
        )));
    }

    Ok(Ok(Scan {
        head,
        gaps,
        orphans,
    }))
}

/// The number of index entries, and the sum of their hashes. With it, two sets of entries of any
/// size can be compared without sorting them.
#[derive(Default, PartialEq, Eq)]
struct IndexChecksum {
    count: u64,
    sum: u128,
}

impl IndexChecksum {
    fn add(&mut self, key: &[u8]) {
        let hash: [u8; 32] = Sha256::digest(key).into();
        let half = hash.first_chunk::<16>().copied().unwrap_or_default();
        self.count = self.count.saturating_add(1);
        self.sum = self.sum.wrapping_add(u128::from_be_bytes(half));
    }
}

/// Returns the indexes of at most `max` records that match a query, in the requested order.
fn indexes(
    tree: &Tree,
    query: &AuditQuery,
    head: ChainHead,
    gaps: &[AuditGap],
    max: usize,
) -> sled::Result<Vec<RecordIndex>> {
    let within = query.from.max(RecordIndex(1))..=query.to.min(head.index);
    let from = *within.start();
    let to = *within.end();
    let key_range = |first: &[u8], last: &[u8], from, to| {
        layout::entry_key(first, from)..=layout::entry_key(last, to)
    };
    let with_prefix = |prefix: &[u8]| key_range(prefix, prefix, from, to);
    let between =
        |first: &[u8], last: &[u8]| key_range(first, last, RecordIndex(0), RecordIndex(u64::MAX));

    let keys = match query.filter {
        RecordFilter::All => {
            let all = stored_ranges(gaps, from, to).into_iter().flatten();
            return Ok(match query.order {
                SortOrder::OldestFirst => all.take(max).map(RecordIndex).collect(),
                SortOrder::NewestFirst => all.rev().take(max).map(RecordIndex).collect(),
            });
        }
        RecordFilter::BlindTimes => with_prefix(&layout::blind_time_prefix()),
        RecordFilter::Incident(incident) => with_prefix(&layout::incident_prefix(incident)),
        RecordFilter::Broker(broker) => with_prefix(&layout::broker_prefix(broker)),
        RecordFilter::Partition(id) => with_prefix(&layout::partition_prefix(id)),
        RecordFilter::LogTime {
            from: first,
            to: last,
        } => between(
            &layout::log_time_prefix(first),
            &layout::log_time_prefix(last),
        ),
        RecordFilter::WallTime { from_ms, to_ms }
        | RecordFilter::WallTimeEnds { from_ms, to_ms } => between(
            &layout::wall_time_prefix(from_ms),
            &layout::wall_time_prefix(to_ms),
        ),
    };

    if keys.is_empty() {
        return Ok(Vec::new());
    }

    let pairs = tree.range(keys);
    let pairs: Box<dyn Iterator<Item = _>> = match query.order {
        SortOrder::OldestFirst => Box::new(pairs),
        SortOrder::NewestFirst => Box::new(pairs.rev()),
    };
    let indexes = pairs.map(|pair| pair.map(|(key, _)| layout::entry_index(&key)));
    let indexes = indexes.filter_map(Result::transpose).filter(|index| {
        index.as_ref().map_or(true, |index| {
            within.contains(index) && gap_at(gaps, *index).is_none()
        })
    });
    if matches!(query.filter, RecordFilter::WallTimeEnds { .. }) {
        let all = indexes.collect::<sled::Result<Vec<RecordIndex>>>()?;
        let ends = [all.iter().min(), all.iter().max()];
        return Ok(ends.into_iter().flatten().copied().collect());
    }

    indexes.take(max).collect()
}
