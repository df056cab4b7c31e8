//! The export format of the audit log: NDJSON that anyone can verify with a hash function.
//!
//! Every line is canonical JSON and ends in one newline. The first line is the header
//! `{"after":{"hash":H,"index":N},"cluster":ID,"format":"tanist-audit-1","genesis":Z}`. The export
//! begins after record `N` with the hash `H`, which are 0 and `Z` in a complete export. `Z` is 64
//! zeros. An export with `--until` also has `"part":true`.
//!
//! Every other line is `{"hash":H,"index":N,"record":R}`. `R` contains the original bytes of the
//! record: everything between `"record":` and the last `}` of the line. `H` is the hash of the
//! record in the chain (see [`super`]).
//!
//! A line `{"gap":G}` stands for records that are not stored (see [`super::gap`]).

use std::fmt;
use std::io::{self, BufRead, Read};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::chunk::{ENTRY_BYTES_MAX, PIECES_MAX};
use super::gap::{AuditGap, remove_recorded};
use crate::basics::canonical_json::{
    CanonicalError, from_canonical_bytes, require_canonical, to_canonical_bytes,
};
use crate::basics::chain::{
    ChainCheck, ChainHead, ChainedRecord, GENESIS_HASH, HeadComparison, Tampering, compare_heads,
    verify,
};
use crate::basics::ids::{Digest, RecordIndex};

/// The name and version of the format, as the header of an export states it.
pub const FORMAT: &str = "tanist-audit-1";

/// The first line of an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportHeader {
    /// The head before the first exported record. It is [`ChainHead::GENESIS`] in a complete
    /// export.
    pub after: ChainHead,
    pub cluster: String,
    pub format: String,
    pub genesis: Digest,
    /// Whether later records were left out on purpose. No hash covers this field.
    #[serde(rename = "part", default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_early: bool,
}

impl ExportHeader {
    /// Returns the header of an export that begins with the record after `after`.
    pub fn new(cluster: &str, after: ChainHead) -> Self {
        Self {
            after,
            cluster: cluster.to_owned(),
            format: FORMAT.to_owned(),
            genesis: GENESIS_HASH,
            ends_early: false,
        }
    }

    /// Returns whether the export says that it is only a part of the log.
    pub fn is_part(&self) -> bool {
        self.after != ChainHead::GENESIS || self.ends_early
    }

    /// Returns the line without its newline.
    pub fn to_line(&self) -> Result<Vec<u8>, CanonicalError> {
        to_canonical_bytes(self)
    }
}

/// Returns the line of a record without its newline.
pub fn to_line(link: &ChainedRecord) -> Vec<u8> {
    let mut line = format!(
        "{{\"hash\":\"{}\",\"index\":{},\"record\":",
        link.hash, link.index
    )
    .into_bytes();
    line.extend_from_slice(&link.bytes);
    line.push(b'}');
    line
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GapLine {
    gap: AuditGap,
}

/// Returns the line of a gap without its newline.
pub fn gap_to_line(gap: AuditGap) -> Result<Vec<u8>, CanonicalError> {
    to_canonical_bytes(&GapLine { gap })
}

/// Parses the line of a gap. Returns `None` for any other line.
pub fn gap_from_line(line: &[u8]) -> Option<AuditGap> {
    if !line.starts_with(b"{\"gap\":") {
        return None;
    }

    let GapLine { gap } = from_canonical_bytes::<GapLine>(line).ok()?;
    (gap.records() > 0).then_some(gap)
}

/// Parses the line of one record, without verifying its hash.
///
/// Errors: [`LineError`] if the line does not have the export format.
pub fn from_line(line: &[u8]) -> Result<ChainedRecord, LineError> {
    let (head, bytes) = split_line(line)?;
    if require_canonical(bytes).is_err() {
        return Err(LineError("its record is not canonical JSON"));
    }

    let link = ChainedRecord {
        index: head.index,
        bytes: bytes.to_vec(),
        hash: head.hash,
    };

    // Leading zeros and upper-case digits parse to the same values, but only one form is allowed.
    if to_line(&link) == line {
        Ok(link)
    } else {
        Err(LineError("its hash or index is not in the standard form"))
    }
}

/// Returns the index, the hash and the bytes of the record in a line. It does not parse the record,
/// so it is much faster than [`from_line`], and is enough for an export that has been verified.
pub fn split_line(line: &[u8]) -> Result<(ChainHead, &[u8]), LineError> {
    if line.trim_ascii().is_empty() {
        return Err(LineError("that line is empty"));
    }

    let rest = line
        .strip_prefix(b"{\"hash\":\"")
        .ok_or(LineError("it does not open with a hash"))?;
    let (hash, rest) = rest
        .split_at_checked(64)
        .ok_or(LineError("its hash is cut off"))?;
    let hash = std::str::from_utf8(hash)
        .ok()
        .and_then(|hash| hash.parse().ok())
        .ok_or(LineError("its hash is no hash"))?;

    let rest = rest
        .strip_prefix(b"\",\"index\":")
        .ok_or(LineError("it has no index after the hash"))?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (index, rest) = rest
        .split_at_checked(digits)
        .ok_or(LineError("its index is cut off"))?;
    let index: u64 = std::str::from_utf8(index)
        .ok()
        .and_then(|index| index.parse().ok())
        .ok_or(LineError("its index is no number"))?;

    let rest = rest
        .strip_prefix(b",\"record\":")
        .ok_or(LineError("it has no record after the index"))?;
    let bytes = rest.strip_suffix(b"}").ok_or(LineError("it is cut off"))?;
    let index = RecordIndex(index);
    Ok((ChainHead { index, hash }, bytes))
}

/// Why a line of an export is not a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct LineError(&'static str);

/// The result of verifying an export: its head, or what is wrong with it.
#[must_use]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExportCheck {
    Good {
        header: ExportHeader,
        head: ChainHead,
        gaps: Vec<AuditGap>,
    },
    /// The head to compare with lies in a gap or before the first record of the export, so it
    /// proves nothing.
    HeadNotStored(RecordIndex),
    BadHeader(String),
    Broken(ChainCheck),
    BadLine {
        /// The number of the record that should be in this line.
        at: RecordIndex,
        /// The number of the line in the file, from 1.
        line: u64,
        why: LineError,
    },
    /// The chain is intact but does not contain the requested head.
    HeadMismatch {
        head: ChainHead,
        comparison: HeadComparison,
    },
}

impl ExportCheck {
    /// Returns whether the export has passed every check.
    pub fn is_good(&self) -> bool {
        matches!(self, Self::Good { .. })
    }
}

impl fmt::Display for ExportCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Good { header, head, gaps } => {
                let left_out: u64 = gaps.iter().map(AuditGap::records).sum();
                let all = head.index.0.saturating_sub(header.after.index.0);
                let records = all.saturating_sub(left_out);
                write!(
                    f,
                    "intact: {records} records of cluster {}, head {head}",
                    header.cluster
                )?;
                if header.is_part() {
                    let first = header.after.next_index();
                    write!(f, "; this part of the log starts at record {first}")?;
                }
                if header.ends_early {
                    write!(f, " and ends at record {}", head.index)?;
                }
                gaps.iter().try_for_each(|gap| write!(f, "; {gap}"))
            }
            Self::HeadNotStored(index) => write!(
                f,
                "not verified: record {index} is not in this log, so use a newer head"
            ),
            Self::BadHeader(error) => write!(f, "not an audit export: {error}"),
            Self::Broken(verdict) => write!(f, "{verdict}"),
            Self::BadLine { at, line, why } => write!(
                f,
                "broken: record {at} should stand in line {line}, but {why}"
            ),
            Self::HeadMismatch {
                head,
                comparison: HeadComparison::RecordsMissing { records },
            } => {
                write!(
                    f,
                    "broken: record {} was dropped, the last {records} records are missing",
                    head.next_index()
                )
            }
            Self::HeadMismatch { head, comparison } => {
                write!(f, "broken: the chain ends in {head}, which {comparison}")
            }
        }
    }
}

const LINE_BYTES_MAX: usize = PIECES_MAX as usize * ENTRY_BYTES_MAX + 256;

/// Splits input into lines without their line ends, which may be those of Windows. It leaves out
/// empty lines at the end. It cuts lines that are longer than any record; the parser then rejects
/// them.
pub fn read_lines(from: impl BufRead) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    read_lines_with_offsets(from).map(|line| Ok(line?.1))
}

/// Like [`read_lines`], with the offset at which each line begins.
pub fn read_lines_with_offsets(
    mut from: impl BufRead,
) -> impl Iterator<Item = io::Result<(u64, Vec<u8>)>> {
    let mut offset = 0;
    let mut next_line = move || {
        let start = offset;
        loop {
            let mut line = Vec::new();
            let limit = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX);
            let length = from.by_ref().take(limit).read_until(b'\n', &mut line)?;
            if length == 0 {
                return Ok(None);
            }

            offset += length as u64;
            line.pop_if(|byte| *byte == b'\n');
            line.pop_if(|byte| *byte == b'\r');
            let next = from.fill_buf()?.first();
            if !line.is_empty() || next.is_some_and(|byte| !b"\r\n".contains(byte)) {
                return Ok(Some((start, line)));
            }
        }
    };
    std::iter::from_fn(move || next_line().transpose())
}

/// Verifies an export. If `wanted` is given, the chain must contain this head.
///
/// Without a head from another place, missing records at the end go unnoticed. Returns an error if
/// a line cannot be read.
pub fn verify_export(
    lines: impl IntoIterator<Item = io::Result<Vec<u8>>>,
    wanted: Option<ChainHead>,
) -> io::Result<ExportCheck> {
    let mut lines = lines.into_iter();
    let header = match lines.next().transpose()?.map(|line| read_header(&line)) {
        None => return Ok(ExportCheck::BadHeader("it is empty".to_owned())),
        Some(Err(error)) => return Ok(ExportCheck::BadHeader(error)),
        Some(Ok(header)) => header,
    };

    let mut lines = (2_u64..).zip(lines);
    let mut head = header.after;
    let mut gaps = Vec::new();
    let mut unrecorded: Vec<AuditGap> = Vec::new();

    // Take the hash for the wanted head only from a verified record. Anybody could copy that hash
    // into the header or into a gap, and continue a forged chain from there.
    let mut hash_at_wanted = None;
    let mut note_head = |seen: ChainHead| {
        if wanted.is_some_and(|wanted| wanted.index == seen.index) {
            hash_at_wanted = Some(seen.hash);
        }
    };

    // Each round verifies the records up to the next line that is not a record.
    loop {
        let mut stop = Ok(None);
        let links = lines.by_ref().map_while(|(line, bytes)| {
            match bytes.map(|bytes| (from_line(&bytes), bytes)) {
                Ok((Ok(link), _)) => {
                    note_head(link.head());
                    remove_recorded(&mut unrecorded, &link.bytes);
                    return Some(link);
                }
                Ok((Err(why), bytes)) => stop = Ok(Some((line, why, gap_from_line(&bytes)))),
                Err(error) => stop = Err(error),
            }

            None
        });

        let verdict = verify(head, links);
        let stop = stop?;
        let ChainCheck::Intact(last) = verdict else {
            return Ok(ExportCheck::Broken(verdict));
        };
        head = last;

        let (line, why) = match stop {
            None => break,
            Some((_, _, Some(gap))) if gap.after == head => {
                head = gap.end;
                gaps.push(gap);
                unrecorded.push(gap);
                continue;
            }
            Some((line, _, Some(_))) => (line, LineError("the gap there follows another record")),
            Some((line, why, None)) => (line, why),
        };
        let at = head.next_index();
        return Ok(ExportCheck::BadLine { at, line, why });
    }

    if let Some(gap) = unrecorded.first() {
        return Ok(ExportCheck::Broken(ChainCheck::Broken {
            at: gap.after.next_index(),
            tampering: Tampering::Dropped,
        }));
    }

    if let Some(wanted) = wanted
        && wanted.index <= head.index
        && hash_at_wanted.is_none()
    {
        return Ok(ExportCheck::HeadNotStored(wanted.index));
    }

    let comparison = wanted.map(|wanted| compare_heads(head, wanted, |_| hash_at_wanted));
    Ok(match comparison {
        None | Some(HeadComparison::Contains { .. }) => ExportCheck::Good { header, head, gaps },
        Some(comparison) => ExportCheck::HeadMismatch { head, comparison },
    })
}

fn read_header(line: &[u8]) -> Result<ExportHeader, String> {
    let header = from_canonical_bytes::<ExportHeader>(line).map_err(|error| error.to_string())?;
    if header.format != FORMAT {
        return Err(format!("its format is {:?}, not {FORMAT:?}", header.format));
    }
    if header.genesis != GENESIS_HASH {
        return Err("its genesis is not 64 zeros".to_owned());
    }
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::chain::sha256;

    fn export(records: u64) -> (Vec<Vec<u8>>, Vec<ChainHead>) {
        let mut heads = vec![ChainHead::GENESIS];
        let mut lines = vec![
            ExportHeader::new("cluster-1", ChainHead::GENESIS)
                .to_line()
                .expect("canonical"),
        ];
        for n in 1..=records {
            let bytes = format!("{{\"n\":{n},\"what\":\"élan}}\"}}").into_bytes();
            let head = heads[heads.len() - 1].extend(&bytes);
            heads.push(head);
            lines.push(to_line(&ChainedRecord {
                index: head.index,
                bytes,
                hash: head.hash,
            }));
        }

        (lines, heads)
    }

    /// Joins the lines into the bytes of a file, and verifies that file as an export.
    fn judge(lines: Vec<Vec<u8>>, wanted: Option<ChainHead>) -> ExportCheck {
        let file: Vec<u8> = lines
            .into_iter()
            .flat_map(|line| [line, b"\n".to_vec()].concat())
            .collect();
        verify_export(read_lines(file.as_slice()), wanted).expect("memory reads")
    }

    fn check(edit: impl FnOnce(&mut Vec<Vec<u8>>), wanted: Option<usize>, expected: &str) {
        let (mut lines, heads) = export(7);
        let wanted = wanted.map(|index| heads[index]);
        edit(&mut lines);
        let text = judge(lines, wanted).to_string();
        assert!(text.starts_with(expected), "{text}, expected {expected}");
    }

    fn replace(line: &mut Vec<u8>, from: &str, to: &str) {
        *line = String::from_utf8(line.clone())
            .expect("utf-8")
            .replace(from, to)
            .into_bytes();
    }

    #[test]
    fn intact_export_is_accepted() {
        check(
            |_| {},
            None,
            "intact: 7 records of cluster cluster-1, head 7:",
        );
        check(|_| {}, Some(7), "intact: 7 records");
        check(|_| {}, Some(3), "intact: 7 records");
        check(|lines| lines.truncate(1), None, "intact: 0 records");
    }

    #[test]
    fn line_ends_and_empty_last_lines_change_nothing() {
        check(
            |lines| lines.iter_mut().for_each(|line| line.push(b'\r')),
            None,
            "intact: 7 records",
        );
        check(
            |lines| lines.extend([Vec::new(), vec![b'\r']]),
            None,
            "intact: 7 records",
        );
        check(
            |lines| lines.insert(3, Vec::new()),
            None,
            "broken: record 3 should stand in line 4, but that line is empty",
        );
    }

    #[test]
    fn export_may_begin_after_any_record() {
        let (lines, heads) = export(7);
        let mut part = vec![
            ExportHeader::new("cluster-1", heads[4])
                .to_line()
                .expect("canonical"),
        ];
        part.extend_from_slice(&lines[5..]);
        assert!(judge(part.clone(), Some(heads[7])).is_good());
        assert_eq!(
            judge(part.clone(), Some(heads[4])),
            ExportCheck::HeadNotStored(heads[4].index)
        );
        part[0] = lines[0].clone();
        assert_eq!(
            judge(part, None).to_string(),
            "broken: record 1 was dropped"
        );
    }

    #[test]
    fn tampering_is_reported_with_the_record_number() {
        check(
            |lines| replace(&mut lines[4], "élan", "elan"),
            None,
            "broken: record 4 was changed",
        );
        check(
            |lines| drop(lines.remove(4)),
            None,
            "broken: record 4 was dropped",
        );

        check(
            |lines| lines.insert(4, lines[6].clone()),
            None,
            "broken: record 4 was re-ordered",
        );
        check(
            |lines| lines.insert(6, lines[2].clone()),
            None,
            "broken: record 2 was inserted",
        );

        check(
            |lines| lines.swap(4, 5),
            None,
            "broken: record 4 was re-ordered",
        );
    }

    #[test]
    fn missing_last_records_are_found_only_with_a_known_head() {
        check(|lines| lines.truncate(6), None, "intact: 5 records");
        check(
            |lines| lines.truncate(6),
            Some(7),
            "broken: record 6 was dropped, the last 2 records are missing",
        );
        check(|lines| lines.truncate(6), Some(5), "intact: 5 records");
    }

    #[test]
    fn export_without_the_requested_head_is_rejected() {
        let (lines, _) = export(7);
        let forged = ChainHead {
            index: RecordIndex(3),
            hash: sha256(b"forged"),
        };
        let text = judge(lines, Some(forged)).to_string();
        assert!(text.contains("differs at or before record 3"), "{text}");
    }

    #[test]
    fn invalid_lines_are_reported() {
        check(
            |lines| replace(&mut lines[4], "{\"n\":4,", "{\"n\":4, "),
            None,
            "broken: record 4 should stand in line 5, but its record is not canonical",
        );
        check(
            |lines| lines[4].truncate(90),
            None,
            "broken: record 4 should stand in line 5",
        );

        check(
            |lines| lines[7].truncate(100),
            None,
            "broken: record 7 should stand in line 8",
        );
        check(
            |lines| replace(&mut lines[4], "\"index\":4", "\"index\":04"),
            None,
            "broken: record 4 should stand in line 5, but its hash or index is not in the \
             standard form",
        );

        check(
            |lines| lines.insert(3, Vec::new()),
            None,
            "broken: record 3 should stand in line 4",
        );
    }

    #[test]
    fn unknown_format_is_rejected() {
        check(
            |lines| replace(&mut lines[0], "audit-1", "audit-2"),
            None,
            "not an audit export: its format is",
        );
        check(|lines| drop(lines.remove(0)), None, "not an audit export");
        check(
            |lines| lines.clear(),
            None,
            "not an audit export: it is empty",
        );
    }
}
