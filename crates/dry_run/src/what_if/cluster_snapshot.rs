//! Everything that a forecast depends on, and the file that `tanist snapshot` writes.
//!
//! The file has two lines of JSON. The first is a header with the name of the format and the
//! SHA-256 of the second line, which holds the snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::hosts::forwarding_timeout;
use tanist_failover::policy::Policy;
use tanist_model::audit::record::{OLDEST_RECORD_VERSION, RECORD_VERSION};
use tanist_model::basics::chain::sha256;
use tanist_model::basics::ids::{ClusterId, ControllerId, Digest, Listener, Rack};
use tanist_model::basics::time::Millis;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::hidden::HiddenPartitions;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::readings::Readings;

const FORMAT: &str = "tanist-snapshot";

/// The state of the cluster and Tanist's settings at one moment. A forecast needs nothing else, so
/// it also works from a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSnapshot {
    /// When it was taken, in milliseconds since 1970 UTC.
    pub(super) wall_ms: u64,
    pub(super) policy: Policy,
    /// Kafka's `broker.session.timeout.ms`.
    #[serde(with = "Millis", rename = "session_timeout_ms")]
    pub(super) session_timeout: Duration,
    /// How long brokers wait for a silent controller.
    #[serde(with = "Millis", rename = "forwarding_timeout_ms")]
    pub(super) forwarding_timeout: Duration,
    /// The controllers of the KRaft quorum. Empty if they are not known.
    pub(super) controllers: BTreeSet<ControllerId>,
    pub(super) silent_controllers: BTreeSet<ControllerId>,
    pub(super) failures: FreshFailures,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) hidden_partitions: Option<HiddenPartitions>,
    pub(super) snapshot: Snapshot,
}

#[derive(Serialize, Deserialize)]
struct Header {
    format: String,
    /// The version of the format. It is the version of audit records, which contain snapshots too.
    version: u16,
    sha256: Digest,
}

/// Why a snapshot file cannot be read. In the messages, "it" is the file, which the caller must
/// name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotFileError {
    #[error("it is not a file of `tanist snapshot`")]
    OtherFormat,
    #[error(
        "it has version {0}, but this program reads only up to {RECORD_VERSION}: use the Tanist \
         that wrote it, or take a new one"
    )]
    OtherVersion(u16),
    #[error(
        "it is cut off or was changed, because its checksum is wrong: copy it again, or take a \
         new one"
    )]
    Damaged,
    #[error(
        "this version of Tanist cannot read it ({0}): use the Tanist that wrote it, or take a \
         new one"
    )]
    Unreadable(String),
}

impl ClusterSnapshot {
    /// Completes a snapshot with the session timeout and the controllers from `readings`. `wall_ms`
    /// is in milliseconds since 1970 UTC.
    pub fn new(
        snapshot: Snapshot,
        failures: FreshFailures,
        readings: &Readings,
        policy: &Policy,
        wall_ms: u64,
    ) -> Self {
        Self {
            wall_ms,
            policy: policy.clone(),
            session_timeout: readings.session_timeout(),
            forwarding_timeout: forwarding_timeout(readings, &snapshot.metadata),
            controllers: readings.voters.keys().copied().collect(),
            silent_controllers: readings.silent_controllers().into_iter().collect(),
            failures,
            hidden_partitions: readings.hidden_partitions(),
            snapshot,
        }
    }

    /// Replaces all names that people have chosen. No decision depends on them. A snapshot contains
    /// no addresses.
    #[must_use]
    pub fn anonymous(mut self) -> Self {
        let metadata = Arc::make_mut(&mut self.snapshot.metadata);
        metadata.cluster = ClusterId("anonymous".to_owned());
        for (number, topic) in (1_u64..).zip(metadata.topics.values_mut()) {
            topic.name = format!("topic{number}");
        }

        if let Some(hidden) = &mut self.hidden_partitions {
            hidden.topics = (1_u64..)
                .zip(hidden.topics.values())
                .map(|(number, count)| (format!("hidden{number}"), *count))
                .collect();
        }

        let racks: BTreeSet<Rack> = metadata
            .brokers
            .values()
            .filter_map(|broker| broker.rack.clone())
            .collect();
        let numbers: BTreeMap<Rack, u64> = racks.into_iter().zip(1..).collect();
        for broker in metadata.brokers.values_mut() {
            broker.rack = broker
                .rack
                .as_ref()
                .and_then(|rack| numbers.get(rack))
                .map(|number| Rack(format!("r{number}")));
        }

        for received in self.snapshot.reports.values_mut() {
            for observation in received.report.brokers.values_mut() {
                observation.listener = Listener("listener".into());
            }
        }

        self.policy.change.owners.clear();
        self.policy.llm.rules.clear();
        self
    }

    /// Returns the content of the file. Errors: those of the serializer.
    pub fn to_text(&self) -> serde_json::Result<String> {
        let body = serde_json::to_string(self)?;
        let header = Header {
            format: FORMAT.to_owned(),
            version: RECORD_VERSION,
            sha256: sha256(body.as_bytes()),
        };
        Ok(format!("{}\n{body}\n", serde_json::to_string(&header)?))
    }

    /// Reads what [`Self::to_text`] has written. Fails if the format, the version or the checksum
    /// is wrong, or if the second line is not a snapshot.
    pub fn from_file_content(content: &[u8]) -> Result<Self, SnapshotFileError> {
        let mut lines = content.splitn(2, |byte| *byte == b'\n');
        let header = lines
            .next()
            .and_then(|line| serde_json::from_slice::<Header>(line).ok())
            .filter(|header| header.format == FORMAT)
            .ok_or(SnapshotFileError::OtherFormat)?;
        if !(OLDEST_RECORD_VERSION..=RECORD_VERSION).contains(&header.version) {
            return Err(SnapshotFileError::OtherVersion(header.version));
        }

        let body = lines.next().unwrap_or_default().trim_ascii_end();
        if sha256(body) != header.sha256 {
            return Err(SnapshotFileError::Damaged);
        }

        serde_json::from_slice(body)
            .map_err(|error| SnapshotFileError::Unreadable(error.to_string()))
    }
}
