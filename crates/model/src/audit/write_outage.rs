//! Write outages: periods in which partitions accepted no writes with `acks=all`.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::basics::time::{Millis, OptionalMillis, millis};

/// An unbroken time in which at least one partition was blocked, as the trio leader has seen it.
///
/// The outage is recorded in the incident of each broker that has contributed to it, or without an
/// incident. If the outage still lasts, the next such audit record of the same incident replaces
/// this one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct WriteOutage {
    /// How long the outage lasted. If it still lasts, the time until this audit record.
    #[serde(with = "Millis", rename = "lasted_ms")]
    pub lasted: Duration,
    /// The time from the end of the outage until this audit record. `None` while the outage lasts.
    #[serde(with = "OptionalMillis", rename = "ended_ago_ms")]
    pub ended_ago: Option<Duration>,
    /// The most partitions that were blocked at once.
    pub partitions: u32,
    /// The most partitions at once that had too few running replicas, so that no new leader could
    /// help them.
    pub beyond_help: u32,
    /// All brokers that have blocked writes to a partition during this outage.
    pub brokers: BTreeSet<BrokerId>,
    pub unseen: BTreeSet<Unseen>,
}

/// A part of an outage that Tanist could not see.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Unseen {
    /// Writes waited for followers. Only offsets show that, and Tanist reads them every 5 s. So the
    /// outage may have been up to 5 s shorter or longer.
    BetweenReadings,
    /// The outage had begun before the trio leader watched the cluster.
    Beginning,
    /// The trio leader has changed during the outage. The time without a trio leader is not
    /// counted.
    WithoutTrioLeader,
    /// The outage concerned so many partitions that it lasted noticeably longer than the metadata
    /// shows. Brokers show new metadata before they have applied it, which takes 2 ms for each
    /// partition.
    ManyPartitions,
}

impl WriteOutage {
    /// Returns the length of the outage. The variant says how certain that length is.
    pub fn length(&self) -> WriteStop {
        if self.ended_ago.is_none() {
            WriteStop::Ongoing(self.lasted)
        } else if self.unseen.is_empty() {
            WriteStop::Lasted(self.lasted)
        } else if self.unseen.iter().eq([&Unseen::BetweenReadings]) {
            WriteStop::About(self.lasted)
        } else {
            WriteStop::AtLeast(self.lasted)
        }
    }

    /// Returns when the outage began and when it ended. If it still lasts, the end is
    /// `recorded_ms`, the time of its audit record. All times are milliseconds since 1970 UTC.
    pub fn span_ms(&self, recorded_ms: u64) -> (u64, u64) {
        let end = recorded_ms.saturating_sub(self.ended_ago.map_or(0, millis));
        (end.saturating_sub(millis(self.lasted)), end)
    }
}

/// For how long at least one partition refused writes with `acks=all`, in milliseconds. The most
/// certain kind comes first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum WriteStop {
    #[serde(with = "Millis")]
    Lasted(Duration),
    /// See [`Unseen::BetweenReadings`].
    #[serde(with = "Millis")]
    About(Duration),
    /// Tanist has not seen the whole time.
    #[serde(with = "Millis")]
    AtLeast(Duration),
    /// The newest audit record shows no end.
    #[serde(with = "Millis")]
    Ongoing(Duration),
    Unknown,
}

impl WriteStop {
    /// Returns the time if it is definite.
    pub fn definite(self) -> Option<Duration> {
        match self {
            Self::Lasted(time) => Some(time),
            Self::About(_) | Self::AtLeast(_) | Self::Ongoing(_) | Self::Unknown => None,
        }
    }

    /// Returns the part of the time that the audit records show.
    pub fn recorded(self) -> Duration {
        match self {
            Self::Lasted(time) | Self::About(time) | Self::AtLeast(time) | Self::Ongoing(time) => {
                time
            }
            Self::Unknown => Duration::ZERO,
        }
    }

    /// Returns the sum, which is only as certain as the less certain part.
    pub(crate) fn plus(self, other: Self) -> Self {
        self.max(other)
            .with_time(self.recorded().saturating_add(other.recorded()))
    }

    pub(crate) fn with_time(self, time: Duration) -> Self {
        match self {
            Self::Lasted(_) => Self::Lasted(time),
            Self::About(_) => Self::About(time),
            Self::AtLeast(_) | Self::Unknown => Self::AtLeast(time),
            Self::Ongoing(_) => Self::Ongoing(time),
        }
    }
}
