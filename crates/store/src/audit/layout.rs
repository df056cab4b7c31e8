//! The keys and values of the audit log in sled.
//!
//! There is one tree. Each key begins with a letter, and numbers are big-endian, so that sled keeps
//! records in order:
//!
//! ```text
//! r | record index (8) | piece (4)            -> piece of the record's value
//! c | incident (8)                 | index (8) -> nothing
//! b | broker (4)                   | index (8) -> nothing
//! p | topic ID (16) | partition (4)| index (8) -> nothing
//! t | log time in ms (8)           | index (8) -> nothing
//! w | wall-clock time in ms (8)    | index (8) -> nothing
//! v                                | index (8) -> nothing (see `IndexKeys::ends_blind_time`)
//! g                                           -> all gaps, as JSON
//! ```
//!
//! The value of a record is `total length (4) | hash (32) | number of index entries (4) | for each
//! entry its length (1) and its key without the record index | canonical
//! JSON`. It is split into pieces of [`PIECE_BYTES`]. Piece 0 is written last, so a record exists
//! only if its piece 0 exists.
//!
//! The value contains the index keys so that the indexes can be checked when the store is opened.

use std::collections::BTreeSet;

use tanist_model::basics::chain::ChainedRecord;
use tanist_model::basics::ids::{BrokerId, Digest, IncidentId, PartitionId, RecordIndex};
use tanist_model::basics::time::LogTime;

/// The length of a piece in bytes.
///
/// sled splits a leaf with more than 16 entries, and stores a leaf of more than 128 KiB in a file
/// under `blobs/` that it never syncs. 17 pieces of this length stay below that limit.
pub(super) const PIECE_BYTES: usize = 4096;

/// The values by which queries can find a record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IndexKeys {
    pub incident: Option<IncidentId>,
    pub brokers: BTreeSet<BrokerId>,
    pub partitions: BTreeSet<PartitionId>,
    pub at: LogTime,
    /// The wall-clock time of the record, in milliseconds since 1970-01-01 UTC.
    pub wall_ms: u64,
    /// See [`RecordFilter::BlindTimes`](super::RecordFilter::BlindTimes).
    pub ends_blind_time: bool,
}

/// The key of an index entry without the record index.
pub(super) type Prefix = Vec<u8>;

pub(super) fn incident_prefix(incident: IncidentId) -> Prefix {
    tagged(b'c', &incident.0.to_be_bytes())
}

pub(super) fn broker_prefix(broker: BrokerId) -> Prefix {
    tagged(b'b', &broker.0.to_be_bytes())
}

pub(super) fn partition_prefix(partition: PartitionId) -> Prefix {
    let mut prefix = tagged(b'p', &partition.topic.0);
    prefix.extend_from_slice(&partition.number.to_be_bytes());
    prefix
}

pub(super) fn log_time_prefix(at: LogTime) -> Prefix {
    tagged(b't', &at.0.to_be_bytes())
}

pub(super) fn wall_time_prefix(wall_ms: u64) -> Prefix {
    tagged(b'w', &wall_ms.to_be_bytes())
}

pub(super) fn blind_time_prefix() -> Prefix {
    tagged(b'v', &[])
}

fn tagged(tag: u8, rest: &[u8]) -> Prefix {
    let mut key = vec![tag];
    key.extend_from_slice(rest);
    key
}

impl IndexKeys {
    pub(super) fn prefixes(&self) -> Vec<Prefix> {
        let incident = self.incident.into_iter().map(incident_prefix);
        let brokers = self.brokers.iter().copied().map(broker_prefix);
        let partitions = self.partitions.iter().copied().map(partition_prefix);
        let times = [log_time_prefix(self.at), wall_time_prefix(self.wall_ms)];
        incident
            .chain(brokers)
            .chain(partitions)
            .chain(times)
            .chain(self.ends_blind_time.then(blind_time_prefix))
            .collect()
    }
}

pub(super) fn entry_key(prefix: &[u8], index: RecordIndex) -> Vec<u8> {
    let mut key = prefix.to_vec();
    key.extend_from_slice(&index.0.to_be_bytes());
    key
}

/// Returns the record index from the key of an index entry, or `None` if the key is invalid.
pub(super) fn entry_index(key: &[u8]) -> Option<RecordIndex> {
    let (head, index) = key.split_last_chunk::<8>()?;
    let expected_length = match head.first()? {
        b'b' => 5,
        b'c' | b't' | b'w' => 9,
        b'p' => 21,
        b'v' => 1,
        _ => return None,
    };
    (head.len() == expected_length).then(|| RecordIndex(u64::from_be_bytes(*index)))
}

/// The key of the list of gaps.
pub(super) const GAPS_KEY: &[u8] = b"g";

/// The first byte of the keys that contain records.
pub(super) const RECORD_TAG: u8 = b'r';

pub(super) fn piece_key(index: RecordIndex, piece: u32) -> Vec<u8> {
    let mut key = tagged(RECORD_TAG, &index.0.to_be_bytes());
    key.extend_from_slice(&piece.to_be_bytes());
    key
}

/// Returns the record index and piece number from a key, or `None` if the key is invalid.
pub(super) fn read_piece_key(key: &[u8]) -> Option<(RecordIndex, u32)> {
    let (tag, rest) = key.split_first()?;
    let (index, piece) = rest.split_first_chunk::<8>()?;
    let piece: &[u8; 4] = piece.try_into().ok()?;
    (*tag == RECORD_TAG).then(|| {
        (
            RecordIndex(u64::from_be_bytes(*index)),
            u32::from_be_bytes(*piece),
        )
    })
}

pub(super) fn write_value(link: &ChainedRecord, prefixes: &[Prefix]) -> Option<Vec<u8>> {
    let keys_bytes: usize = prefixes.iter().map(|prefix| prefix.len() + 1).sum();
    let total = 4 + 32 + 4 + keys_bytes + link.bytes.len();
    let mut value = Vec::with_capacity(total);
    value.extend_from_slice(&u32::try_from(total).ok()?.to_be_bytes());
    value.extend_from_slice(&link.hash.0);
    value.extend_from_slice(&u32::try_from(prefixes.len()).ok()?.to_be_bytes());
    for prefix in prefixes {
        value.push(u8::try_from(prefix.len()).ok()?);
        value.extend_from_slice(prefix);
    }
    value.extend_from_slice(&link.bytes);
    Some(value)
}

/// Returns the length of a record's value, which its piece 0 contains.
pub(super) fn value_length(piece_0: &[u8]) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(*piece_0.first_chunk::<4>()?)).ok()
}

pub(super) fn piece_count(value_bytes: usize) -> u32 {
    // The length field limits a value to 4 GiB, so this always fits.
    u32::try_from(value_bytes.div_ceil(PIECE_BYTES)).unwrap_or(u32::MAX)
}

/// Decodes a record and the prefixes of its index entries. Returns `None` if the value is invalid.
pub(super) fn read_value(index: RecordIndex, value: &[u8]) -> Option<(ChainedRecord, Vec<Prefix>)> {
    if value_length(value)? != value.len() {
        return None;
    }

    let (hash, rest) = value.get(4..)?.split_first_chunk::<32>()?;
    let (entries, mut rest) = rest.split_first_chunk::<4>()?;
    let mut prefixes = Vec::new();
    for _ in 0..u32::from_be_bytes(*entries) {
        let (length, tail) = rest.split_first()?;
        let (prefix, tail) = tail.split_at_checked(usize::from(*length))?;
        prefixes.push(prefix.to_vec());
        rest = tail;
    }

    Some((
        ChainedRecord {
            index,
            bytes: rest.to_vec(),
            hash: Digest(*hash),
        },
        prefixes,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tanist_model::basics::ids::TopicId;

    fn keys() -> IndexKeys {
        IndexKeys {
            ends_blind_time: false,
            incident: Some(IncidentId(7)),
            brokers: BTreeSet::from([BrokerId(2), BrokerId(3)]),
            partitions: BTreeSet::from([PartitionId {
                topic: TopicId([9; 16]),
                number: 4,
            }]),
            at: LogTime(1000),
            wall_ms: 5,
        }
    }

    #[test]
    fn complete_value_is_decoded_and_truncated_one_is_refused() {
        let link = ChainedRecord {
            index: RecordIndex(3),
            bytes: b"{\"a\":1}".to_vec(),
            hash: Digest([7; 32]),
        };
        let value = write_value(&link, &keys().prefixes()).expect("short");
        assert_eq!(
            read_value(RecordIndex(3), &value),
            Some((link, keys().prefixes()))
        );

        assert!(
            (0..value.len()).all(|length| read_value(RecordIndex(3), &value[..length]).is_none())
        );
    }

    #[test]
    fn index_entry_key_contains_the_record_index() {
        assert_eq!(keys().prefixes().len(), 6);
        for prefix in keys().prefixes() {
            assert_eq!(
                entry_index(&entry_key(&prefix, RecordIndex(300))),
                Some(RecordIndex(300))
            );
        }

        assert_eq!(entry_index(b"x12345678"), None);
        assert_eq!(entry_index(&entry_key(b"c1", RecordIndex(1))), None);
        assert_eq!(
            read_piece_key(&piece_key(RecordIndex(300), 2)),
            Some((RecordIndex(300), 2))
        );
    }

    proptest! {
        #[test]
        fn decoding_random_values_never_panics(
            value in prop::collection::vec(any::<u8>(), 0..256)
        ) {
            let _ = read_value(RecordIndex(1), &value);
            let _ = (entry_index(&value), read_piece_key(&value));
        }
    }
}
