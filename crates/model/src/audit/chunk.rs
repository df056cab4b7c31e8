//! Splits audit records that are too large for one Raft entry into chunks, and joins them again.
//!
//! A record of at most [`ENTRY_BYTES_MAX`] bytes is one entry that contains its canonical JSON, so
//! it begins with `{`. A longer record becomes several entries. Each contains the byte 0x01, the
//! SHA-256 of the whole record, the number of the chunk (from 1), the number of chunks (both as two
//! big-endian bytes) and up to [`ENTRY_BYTES_MAX`] bytes of the record. The record gets its number
//! in the audit log when its last chunk is committed.
//!
//! One trio leader proposes all chunks of a record in a row. If another record begins before the
//! last chunk has arrived, the trio leader has changed and the rest will never come. So the
//! assembler keeps at most one unfinished record.

use thiserror::Error;

use crate::basics::chain::sha256;
use crate::basics::ids::Digest;

/// The most bytes of a record in one Raft entry. 48 KiB keeps a message between nodes below 64 KiB.
pub const ENTRY_BYTES_MAX: usize = 48 * 1024;

/// The most chunks of one record.
///
/// 512 chunks are 24 MiB. A plan for 200,000 partitions takes 6 to 10 MiB.
pub const PIECES_MAX: u16 = 512;

const CHUNK_TAG: u8 = 0x01;
const FRAME_BYTES: usize = 1 + 32 + 2 + 2;

/// One piece of a record that is too large for a single Raft entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The digest of the whole record. It identifies the record and shows whether the joined chunks
    /// are right.
    pub record_digest: Digest,
    pub number: u16,
    pub total: u16,
    pub bytes: Vec<u8>,
}

/// Why a record cannot be split into chunks, or joined from them.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChunkError {
    #[error(
        "the record is too large ({bytes} bytes, limit {max}): record less, or use several records",
        max = usize::from(PIECES_MAX) * ENTRY_BYTES_MAX
    )]
    TooLong { bytes: usize },
    #[error("the entry is neither a record nor a chunk: {0}")]
    Malformed(&'static str),
    #[error("received chunk {got} of {total} instead of chunk {wanted}")]
    OutOfOrder { got: u16, wanted: u16, total: u16 },
    /// The chunk belongs to another record, or its record has no first chunk.
    #[error("received a chunk of record {got}, which does not continue the unfinished record")]
    AnotherRecord { got: Digest },
    #[error("the joined chunks do not match the digest of record {record_digest}")]
    WrongDigest { record_digest: Digest },
}

/// Splits a record into Raft entries. Returns [`ChunkError::TooLong`] if it is too large.
pub fn to_entries(record: Vec<u8>) -> Result<Vec<Vec<u8>>, ChunkError> {
    if record.len() <= ENTRY_BYTES_MAX {
        return Ok(vec![record]);
    }
    Ok(to_chunks(&record)?.iter().map(Chunk::encode).collect())
}

/// Splits a record into chunks; a short record becomes one chunk. Returns [`ChunkError::TooLong`]
/// if it is too large.
fn to_chunks(record: &[u8]) -> Result<Vec<Chunk>, ChunkError> {
    let too_long = ChunkError::TooLong {
        bytes: record.len(),
    };
    let total = u16::try_from(record.len().div_ceil(ENTRY_BYTES_MAX).max(1))
        .map_err(|_| too_long.clone())?;
    if total > PIECES_MAX {
        return Err(too_long);
    }

    let record_digest = sha256(record);
    let pieces: Vec<&[u8]> = if record.is_empty() {
        vec![record]
    } else {
        record.chunks(ENTRY_BYTES_MAX).collect()
    };
    Ok((1..=total)
        .zip(pieces)
        .map(|(number, piece)| Chunk {
            record_digest,
            number,
            total,
            bytes: piece.to_vec(),
        })
        .collect())
}

impl Chunk {
    /// Returns the Raft entry: a tag, the digest, `number` and `total` (big-endian), then the
    /// bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FRAME_BYTES + self.bytes.len());
        out.push(CHUNK_TAG);
        out.extend_from_slice(&self.record_digest.0);
        out.extend_from_slice(&self.number.to_be_bytes());
        out.extend_from_slice(&self.total.to_be_bytes());
        out.extend_from_slice(&self.bytes);
        out
    }

    /// Parses a Raft entry. Returns [`ChunkError::Malformed`] for input that [`Self::encode`]
    /// cannot have written.
    pub fn decode(entry: &[u8]) -> Result<Self, ChunkError> {
        let short = ChunkError::Malformed("shorter than the header of a chunk");
        let (tag, rest) = entry.split_first().ok_or(short.clone())?;
        let (record_digest, rest) = rest.split_first_chunk::<32>().ok_or(short.clone())?;
        let (number, rest) = rest.split_first_chunk::<2>().ok_or(short.clone())?;
        let (total, bytes) = rest.split_first_chunk::<2>().ok_or(short)?;
        let chunk = Self {
            record_digest: Digest(*record_digest),
            number: u16::from_be_bytes(*number),
            total: u16::from_be_bytes(*total),
            bytes: bytes.to_vec(),
        };

        let last = chunk.number == chunk.total;
        match () {
            () if *tag != CHUNK_TAG => Err(ChunkError::Malformed("unknown first byte")),
            () if chunk.number == 0 || chunk.total < chunk.number => Err(ChunkError::Malformed(
                "the chunk number is 0 or above the number of chunks",
            )),
            () if chunk.total > PIECES_MAX => Err(ChunkError::Malformed("too many chunks")),
            () if bytes.len() > ENTRY_BYTES_MAX => {
                Err(ChunkError::Malformed("the chunk is too long"))
            }
            () if !last && bytes.len() != ENTRY_BYTES_MAX => Err(ChunkError::Malformed(
                "a chunk before the last one is too short",
            )),
            () => Ok(chunk),
        }
    }
}

/// Joins Raft entries into records. It is part of the replicated state, so all nodes get the same
/// records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assembler {
    unfinished: Option<Unfinished>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Unfinished {
    record_digest: Digest,
    total: u16,
    next_number: u16,
    bytes: Vec<u8>,
}

impl Assembler {
    /// Adds the next Raft entry. Returns a record if the entry completes it.
    ///
    /// If the entry is malformed or is not the expected chunk, returns an error and keeps the
    /// unfinished record. So a repeated chunk does no harm. If the joined record does not match its
    /// digest, drops the record.
    pub fn push_entry(&mut self, entry: &[u8]) -> Result<Option<Vec<u8>>, ChunkError> {
        if entry.first() != Some(&b'{') {
            return self.push(Chunk::decode(entry)?);
        }
        if entry.len() > ENTRY_BYTES_MAX {
            return Err(ChunkError::Malformed(
                "the record is too long for one entry",
            ));
        }
        // Drop any unfinished record. A complete record between two chunks can only come from a new
        // trio leader, so the remaining chunks will never arrive.
        self.unfinished = None;
        Ok(Some(entry.to_vec()))
    }

    /// Adds the next chunk, as [`Self::push_entry`] does.
    pub fn push(&mut self, chunk: Chunk) -> Result<Option<Vec<u8>>, ChunkError> {
        if chunk.number == 1 {
            let Chunk {
                record_digest,
                total,
                bytes,
                ..
            } = chunk;
            self.unfinished = Some(Unfinished {
                record_digest,
                total,
                next_number: 2,
                bytes,
            });
        } else {
            let unfinished = self.unfinished.as_mut().filter(|unfinished| {
                unfinished.record_digest == chunk.record_digest && unfinished.total == chunk.total
            });
            let unfinished = unfinished.ok_or(ChunkError::AnotherRecord {
                got: chunk.record_digest,
            })?;
            if chunk.number != unfinished.next_number {
                let got = chunk.number;
                let wanted = unfinished.next_number;
                let total = unfinished.total;
                return Err(ChunkError::OutOfOrder { got, wanted, total });
            }

            unfinished.bytes.extend_from_slice(&chunk.bytes);
            unfinished.next_number = unfinished.next_number.saturating_add(1);
        }

        let done = self
            .unfinished
            .take_if(|unfinished| unfinished.total < unfinished.next_number);
        match done {
            Some(done) if sha256(&done.bytes) == done.record_digest => Ok(Some(done.bytes)),
            Some(done) => Err(ChunkError::WrongDigest {
                record_digest: done.record_digest,
            }),
            None => Ok(None),
        }
    }

    /// Returns whether this Raft entry is the last chunk of a record. It does not check whether the
    /// earlier chunks have arrived.
    pub fn is_last_chunk(entry: &[u8]) -> bool {
        Chunk::decode(entry).is_ok_and(|chunk| chunk.number == chunk.total)
    }

    #[cfg(test)]
    fn held_bytes(&self) -> usize {
        self.unfinished
            .as_ref()
            .map_or(0, |unfinished| unfinished.bytes.len())
    }

    /// Returns entries that give another assembler the same state. Raft snapshots contain them.
    pub fn to_entries(&self) -> Vec<Vec<u8>> {
        let Some(Unfinished {
            record_digest,
            total,
            bytes: joined,
            ..
        }) = &self.unfinished
        else {
            return Vec::new();
        };

        let pieces = (1..).zip(joined.chunks(ENTRY_BYTES_MAX));
        pieces
            .map(|(number, piece)| {
                Chunk {
                    record_digest: *record_digest,
                    number,
                    total: *total,
                    bytes: piece.to_vec(),
                }
                .encode()
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record(bytes: usize, salt: u8) -> Vec<u8> {
        let mut record: Vec<u8> = (0..bytes)
            .map(|n| u8::try_from(n % 251).unwrap_or(0) ^ salt)
            .collect();
        record[0] = b'{';
        record
    }

    fn join(entries: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ChunkError> {
        let mut assembler = Assembler::default();
        entries
            .iter()
            .filter_map(|entry| assembler.push_entry(entry).transpose())
            .collect()
    }

    #[test]
    fn record_above_the_size_limit_becomes_two_entries() {
        let whole = record(ENTRY_BYTES_MAX, 0);
        assert_eq!(to_entries(whole.clone()), Ok(vec![whole]));
        let entries = to_entries(record(ENTRY_BYTES_MAX + 1, 0)).expect("cut");
        assert_eq!(
            entries.iter().map(Vec::len).collect::<Vec<_>>(),
            [ENTRY_BYTES_MAX + FRAME_BYTES, 1 + FRAME_BYTES]
        );
    }

    #[test]
    fn too_long_record_is_rejected() {
        let max = usize::from(PIECES_MAX) * ENTRY_BYTES_MAX;
        assert_eq!(
            to_chunks(&vec![b'{'; max]).map(|chunks| chunks.len()),
            Ok(usize::from(PIECES_MAX))
        );
        assert_eq!(
            to_chunks(&vec![b'{'; max + 1]),
            Err(ChunkError::TooLong { bytes: max + 1 })
        );
    }

    #[test]
    fn rejected_chunk_does_not_prevent_joining_the_record() {
        let whole = record(3 * ENTRY_BYTES_MAX, 1);
        let chunks = to_chunks(&whole).expect("cut");
        let other = to_chunks(&record(3 * ENTRY_BYTES_MAX, 2)).expect("cut");
        let mut assembler = Assembler::default();
        assert_eq!(
            assembler.push(chunks[1].clone()),
            Err(ChunkError::AnotherRecord {
                got: chunks[1].record_digest
            })
        );

        assert_eq!(assembler.push(chunks[0].clone()), Ok(None));
        assert_eq!(
            assembler.push(chunks[2].clone()),
            Err(ChunkError::OutOfOrder {
                got: 3,
                wanted: 2,
                total: 3
            })
        );

        assert_eq!(
            assembler.push(other[1].clone()),
            Err(ChunkError::AnotherRecord {
                got: other[1].record_digest
            })
        );
        assert_eq!(assembler.push(chunks[1].clone()), Ok(None));
        assert_eq!(
            assembler.push(chunks[1].clone()),
            Err(ChunkError::OutOfOrder {
                got: 2,
                wanted: 3,
                total: 3
            })
        );

        assert_eq!(assembler.push(chunks[2].clone()), Ok(Some(whole)));
        assert_eq!(assembler.held_bytes(), 0);
    }

    #[test]
    fn new_record_replaces_the_unfinished_one() {
        let lost = to_entries(record(3 * ENTRY_BYTES_MAX, 1)).expect("cut");
        let next = record(2 * ENTRY_BYTES_MAX, 2);
        let small = record(100, 3);
        let mut entries = vec![lost[0].clone(), lost[1].clone()];
        entries.extend(to_entries(next.clone()).expect("cut"));
        assert_eq!(join(&entries), Ok(vec![next]));
        assert_eq!(join(&[lost[0].clone(), small.clone()]), Ok(vec![small]));
    }

    #[test]
    fn record_with_wrong_digest_is_dropped() {
        let mut chunks = to_chunks(&record(2 * ENTRY_BYTES_MAX, 1)).expect("cut");
        chunks[1].bytes[7] ^= 1;
        let mut assembler = Assembler::default();
        assert_eq!(assembler.push(chunks[0].clone()), Ok(None));
        assert_eq!(
            assembler.push(chunks[1].clone()),
            Err(ChunkError::WrongDigest {
                record_digest: chunks[1].record_digest
            })
        );
        assert_eq!(assembler, Assembler::default());
    }

    #[test]
    fn unfinished_record_is_completed_after_a_snapshot() {
        let whole = record(3 * ENTRY_BYTES_MAX, 1);
        let entries = to_entries(whole.clone()).expect("cut");
        let mut original = Assembler::default();
        assert_eq!(
            original
                .push_entry(&entries[0])
                .and(original.push_entry(&entries[1])),
            Ok(None)
        );

        let mut restored = Assembler::default();
        for entry in original.to_entries() {
            assert_eq!(restored.push_entry(&entry), Ok(None));
        }

        assert_eq!(restored, original);
        assert_eq!(restored.push_entry(&entries[2]), Ok(Some(whole)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn split_records_are_joined_again(bytes in 1_usize..200_000, salt in any::<u8>()) {
            let whole = record(bytes, salt);
            prop_assert_eq!(join(&to_entries(whole.clone()).expect("cut")), Ok(vec![whole]));
        }

        #[test]
        fn arbitrary_entries_stay_within_the_size_limit(
            entries in prop::collection::vec(prop::collection::vec(0_u8..4, 0..64), 0..32)
        ) {
            let mut assembler = Assembler::default();
            for entry in &entries {
                let _ignored = assembler.push_entry(entry);
                prop_assert!(assembler.held_bytes() <= usize::from(PIECES_MAX) * ENTRY_BYTES_MAX);
            }
        }
    }
}
