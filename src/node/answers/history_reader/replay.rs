//! Finds the records that `tanist replay` needs: those of the incident, and those with its
//! settings.

use std::collections::BTreeMap;

use super::HistoryReader;
use super::scan_back::{BodyKind, Pattern, ScanUntil};
use tanist_dry_run::replay;
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{Digest, RecordIndex};
use tanist_model::operator::dry_run::Replay;
use tanist_store::audit::AuditError;

impl HistoryReader {
    pub(super) async fn replay(&self, question: &Replay) -> Result<OperatorResponse, AuditError> {
        let mut entries = self.incident_records(question.incident).await?;
        let policies: BTreeMap<Digest, RecordIndex> = entries
            .iter()
            .map(|entry| (entry.record.policy, entry.index))
            .collect();
        for (policy, index) in policies {
            entries.extend(self.settings_record(policy, index).await?);
        }

        // Replay on another thread. A decision about thousands of partitions takes many
        // milliseconds, and must not delay the probes.
        let question = question.clone();
        let answer = tokio::task::spawn_blocking(move || replay::answer(&question, &entries)).await;
        Ok(answer.unwrap_or(OperatorResponse::OutcomeUnknown))
    }

    /// Returns the newest record up to `to` that contains the settings with this digest. It can be
    /// as old as the audit log.
    async fn settings_record(
        &self,
        policy: Digest,
        mut to: RecordIndex,
    ) -> Result<Option<AuditEntry>, AuditError> {
        let has_settings = |entry: &AuditEntry| {
            entry.record.policy == policy && matches!(entry.record.body, Body::PolicyChanged { .. })
        };
        loop {
            let scanned = self
                .scan_back(
                    to,
                    &[Pattern::Kind(BodyKind::PolicyChanged)],
                    ScanUntil::FirstMatch,
                )
                .await?;
            let found = scanned.entries.into_iter().find(has_settings);
            if found.is_some() || to < scanned.read_from {
                return Ok(found);
            }
            to = RecordIndex(scanned.read_from.0.saturating_sub(1));
        }
    }
}
