//! The account of a time in which partitions took no writes with `acks=all`.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;
use crate::basics::time::{Millis, OptionalMillis, millis};

/// An unbroken time in which at least one partition was blocked, as the trio leader has seen it.
///
/// It is recorded in the incident of each broker that has a part in it, or in none. An audit record
/// of an outage that goes on is replaced by the next one of the same incident.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct WriteOutage {
    /// Until its end, or until this audit record.
    #[serde(with = "Millis", rename = "lasted_ms")]
    pub lasted: Duration,
    /// From its end until this audit record. `None` while it goes on.
    #[serde(with = "OptionalMillis", rename = "ended_ago_ms")]
    pub ended_ago: Option<Duration>,
    /// The most partitions that were blocked at once.
    pub partitions: u32,
    /// The same for those with too few running replicas, which no new leader could help.
    pub beyond_help: u32,
    /// All brokers for which these partitions have waited.
    pub brokers: BTreeSet<BrokerId>,
    pub unseen: BTreeSet<Unseen>,
}

/// A part of an outage that Tanist could not see.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Unseen {
    /// Only offsets show a wait for followers, and they are read every 5 s. So the outage may have
    /// been that much shorter or longer.
    BetweenReadings,
    /// It had begun before the trio leader watched the cluster.
    Beginning,
    /// The trio leader has changed, and the time without one is left out.
    WithoutTrioLeader,
    /// Brokers show new metadata before they have applied it, which takes 2 ms for each partition.
    ManyPartitions,
}

impl WriteOutage {
    /// Returns its length, and how sure that is.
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

    /// Returns its beginning and its end so far, given the time of its audit record. All are
    /// milliseconds since 1970 UTC.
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
