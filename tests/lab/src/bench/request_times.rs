//! Reads from the audit log how soon Tanist has sent its first request.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use tanist_model::failover::outcome::{FailoverStage, TimelineEntry};

/// The times of Tanist's first successful request, since its first sign of the failure.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct RequestTimes {
    pub(super) sent_ms: u64,
    pub(super) responded_ms: u64,
}

/// Returns `None` unless the entry is the outcome of a plan whose first step was done.
pub(super) fn request_times(entry: &Value) -> Option<RequestTimes> {
    let outcome = entry.pointer("/record/body/outcome")?;
    outcome.pointer("/steps/0/status/done")?;

    let timeline = Vec::<TimelineEntry>::deserialize(outcome.get("timeline")?).ok()?;
    let [sent, responded] = [FailoverStage::Sent(1), FailoverStage::Responded(1)]
        .map(|stage| timeline.iter().rfind(|mark| mark.stage == stage));
    Some(RequestTimes {
        sent_ms: sent?.after_us / 1_000,
        responded_ms: responded?.after_us / 1_000,
    })
}
