//! Searches the audit log backwards for text, for questions that the indexes cannot answer.

use super::{HistoryReader, decode_entry};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::basics::ids::RecordIndex;
use tanist_model::basics::input::DigestPrefix;
use tanist_store::audit::{AuditError, AuditQuery, RecordFilter};

/// The kind of a record stands within this many bytes of its start, after the log time.
const KIND_WITHIN_BYTES: usize = 96;

/// What a search looks for.
///
/// Searching for text is much faster than parsing up to 48 KiB of JSON for each record. But if a
/// field is renamed, the compiler does not notice, and the search finds nothing. So all search
/// texts are in [`Pattern::text`], and the tests below check them against real records.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pattern<'a> {
    Kind(BodyKind),
    /// A step of `tanist recover`.
    RecoveryStep,
    /// A decision whose record contains a topic with this name.
    Topic(&'a str),
    /// A decision about the plan with this digest.
    Plan(&'a DigestPrefix),
}

/// The variants of [`Body`](tanist_model::audit::record::Body) that a search can look for.
#[derive(Debug, Clone, Copy, strum::Display, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub(super) enum BodyKind {
    Alert,
    AlertEnded,
    FailedAgain,
    IncidentClosed,
    IncidentOpened,
    PauseFileChanged,
    Paused,
    PolicyChanged,
    Resumed,
    TrioRecovered,
    WriteOutage,
}

impl Pattern<'_> {
    /// Returns the text that a matching record contains in its canonical JSON.
    fn text(&self) -> String {
        match self {
            Self::Kind(kind) => format!(r#""body":{{"{kind}":"#),
            Self::RecoveryStep => r#"{"recover":{"partitions":"#.to_owned(),
            Self::Topic(name) => format!(r#""name":"{name}""#),
            Self::Plan(prefix) => format!(r#""plan_digest":"{prefix}"#),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanUntil {
    /// Stop after the page with the first match.
    FirstMatch,
    /// Search back to the first record.
    FirstRecord,
    /// Stop after the first page that contains a record older than this index.
    Before(RecordIndex),
}

/// The matching records, newest first, and the oldest record that was searched.
pub(super) struct ScanResult {
    pub(super) entries: Vec<AuditEntry>,
    pub(super) read_from: RecordIndex,
}

impl HistoryReader {
    /// Returns the records up to `to` that match one of `patterns`.
    pub(super) async fn scan_back(
        &self,
        to: RecordIndex,
        patterns: &[Pattern<'_>],
        until: ScanUntil,
    ) -> Result<ScanResult, AuditError> {
        let mut result = ScanResult {
            entries: Vec::new(),
            read_from: RecordIndex(to.0.saturating_add(1)),
        };
        let mut query = AuditQuery {
            to,
            ..AuditQuery::newest_first(RecordFilter::All, 1000)
        };
        if to == RecordIndex(0) {
            return Ok(result);
        }

        let texts: Vec<String> = patterns.iter().map(Pattern::text).collect();
        let matches = |bytes: &[u8]| {
            patterns.iter().zip(&texts).any(|(pattern, text)| {
                let searched = match pattern {
                    Pattern::Kind(_) => bytes.get(..KIND_WITHIN_BYTES).unwrap_or(bytes),
                    _ => bytes,
                };
                String::from_utf8_lossy(searched).contains(text)
            })
        };

        loop {
            let page = self.store.find(query).await?;
            let Some(last) = page.links.last().map(|link| link.index) else {
                break;
            };

            result.read_from = last;

            let matching = page.links.into_iter().filter(|link| matches(&link.bytes));
            result.entries.extend(matching.filter_map(decode_entry));
            let found = match until {
                ScanUntil::FirstMatch => !result.entries.is_empty(),
                ScanUntil::FirstRecord => false,
                ScanUntil::Before(first) => last < first,
            };

            if !page.more || found {
                break;
            }

            query.to = RecordIndex(last.0.saturating_sub(1));
        }

        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize;
    use serde_json::json;
    use strum::VariantArray as _;
    use tanist_model::audit::record::{RECORD_VERSION, frozen_schema};
    use tanist_model::basics::canonical_json::to_canonical_bytes;
    use tanist_model::change::plan::ChangeStep;
    use tanist_model::fixture;

    use super::*;

    fn matches(pattern: Pattern<'_>, value: &impl Serialize) -> bool {
        let json = String::from_utf8(to_canonical_bytes(value).unwrap()).unwrap();
        json.contains(&pattern.text())
    }

    /// Returns the indexes of the sample records that match.
    fn found(pattern: Pattern<'_>) -> Vec<u64> {
        fixture::history()
            .into_iter()
            .filter(|(_, record)| matches(pattern, record))
            .map(|(index, _)| index.0)
            .collect()
    }

    #[test]
    fn each_kind_is_a_variant_with_fields_in_the_format() {
        let schema = frozen_schema(RECORD_VERSION).unwrap();
        let variants = schema["$defs"]["Body"]["oneOf"].as_array().unwrap();

        for kind in BodyKind::VARIANTS {
            let name = json!([kind.to_string()]);
            assert!(variants.iter().any(|one| one["required"] == name), "{kind}");
        }
    }

    #[test]
    fn kind_finds_only_its_records() {
        assert_eq!(found(Pattern::Kind(BodyKind::IncidentOpened)), [4, 10]);
    }

    #[test]
    fn topic_and_plan_find_their_decisions() {
        let prefix = fixture::PLAN.to_string()[..8].parse().unwrap();

        assert_eq!(found(Pattern::Topic("orders")), [5, 11]);
        assert_eq!(found(Pattern::Plan(&prefix)), [5]);
    }

    #[test]
    fn recovery_step_is_found() {
        let partitions = Vec::new();
        let step = ChangeStep::Recover { partitions };

        assert!(matches(Pattern::RecoveryStep, &step));
    }
}
