//! The numbers of partitions above which Tanist splits its work into pages, rounds and batches. A
//! scenario can lower them, so that a few partitions exercise the code for large clusters.
//! FoundationDB's simulations do the same with their knobs.

use std::fmt;

use super::settings::within;
use crate::world::WorldSetup;
use tanist_failover::policy::Limits;
use tanist_kafka_operations::ReadSizes;

pub(super) const THRESHOLD_KEYS: [&str; 5] = [
    "page-size",
    "idle-round",
    "request-size",
    "batch-size",
    "epochs-per-second",
];

/// The fields of [`ReadSizes`] and [`Limits`] that count partitions. The defaults are Tanist's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Thresholds {
    pub partitions_per_page: usize,
    pub idle_replicas_per_round: usize,
    pub partitions_per_request: u32,
    pub partitions_per_batch: u32,
    pub epochs_per_second: usize,
}

impl Default for Thresholds {
    fn default() -> Self {
        let sizes = ReadSizes::default();
        let limits = Limits::default();
        Self {
            partitions_per_page: sizes.partitions_per_page,
            idle_replicas_per_round: sizes.idle_replicas_per_round,
            partitions_per_request: limits.partitions_per_request,
            partitions_per_batch: limits.partitions_per_batch,
            epochs_per_second: limits.epochs_per_second,
        }
    }
}

impl Thresholds {
    /// Parses one `key=value`. Errors: what was expected instead.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        const MOST: u64 = 2_000;

        match key {
            "page-size" => self.partitions_per_page = within(value, 1, MOST)?,
            "idle-round" => self.idle_replicas_per_round = within(value, 1, MOST)?,
            "request-size" => self.partitions_per_request = within(value, 1, MOST)?,
            "batch-size" => self.partitions_per_batch = within(value, 1, MOST)?,
            "epochs-per-second" => self.epochs_per_second = within(value, 1, MOST)?,
            _ => return Err(format!("one of {}", THRESHOLD_KEYS.join(", "))),
        }

        Ok(())
    }

    pub(super) fn apply_to(self, setup: &mut WorldSetup) {
        setup.read_sizes = ReadSizes {
            partitions_per_page: self.partitions_per_page,
            idle_replicas_per_round: self.idle_replicas_per_round,
        };

        let limits = &mut setup.policy.limits;
        limits.partitions_per_request = self.partitions_per_request;
        limits.partitions_per_batch = self.partitions_per_batch;
        limits.epochs_per_second = self.epochs_per_second;
    }

    /// Returns the values in the order of [`THRESHOLD_KEYS`].
    fn values(self) -> [String; 5] {
        [
            self.partitions_per_page.to_string(),
            self.idle_replicas_per_round.to_string(),
            self.partitions_per_request.to_string(),
            self.partitions_per_batch.to_string(),
            self.epochs_per_second.to_string(),
        ]
    }
}

/// Writes the keys that differ from their defaults, each after a space.
impl fmt::Display for Thresholds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = self.values().into_iter().zip(Self::default().values());
        for (key, (value, default)) in THRESHOLD_KEYS.into_iter().zip(values) {
            if value != default {
                write!(f, " {key}={value}")?;
            }
        }

        Ok(())
    }
}
