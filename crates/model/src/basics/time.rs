//! Types for points in time, and serde helpers for durations. Nothing here reads a clock.

use super::json::schema_as;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A point in time on this machine's monotonic clock, in microseconds since an arbitrary start.
///
/// Never send it to another node: send the age instead.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Returns the time `span` later, in whole microseconds. Saturates instead of overflowing.
    pub fn plus(self, span: Duration) -> Self {
        Self(self.0.saturating_add(micros(span)))
    }

    /// Returns the time `span` earlier, but not earlier than the start of the clock.
    pub fn minus(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(micros(span)))
    }

    /// Returns the time that has passed since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

/// Log time in milliseconds, which decides when something expires.
///
/// The trio leader writes it into each audit record: the last record's time plus the time that has
/// passed since. It never goes back.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct LogTime(pub u64);

impl LogTime {
    /// Returns the time `span` later, in whole milliseconds. Saturates instead of overflowing.
    pub fn plus(self, span: Duration) -> Self {
        Self(self.0.saturating_add(millis(span)))
    }

    /// Returns the time that has passed since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for LogTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}s", self.0 / 1000, self.0 % 1000)
    }
}

/// Rounds down to whole milliseconds, the precision of audit records.
pub fn truncate_to_ms(span: Duration) -> Duration {
    Duration::from_millis(millis(span))
}

/// Returns a duration in whole milliseconds.
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// Writes a `Duration` as whole milliseconds. Use it with
/// `#[serde(with = "Millis", rename = "..._ms")]`.
#[derive(Debug)]
pub struct Millis;

/// Writes an `Option<Duration>` as whole milliseconds or null. Use it with `#[serde(with =
/// "OptionalMillis")]`.
#[derive(Debug)]
pub struct OptionalMillis;

impl Millis {
    /// Writes a duration as whole milliseconds.
    pub fn serialize<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(millis(*span))
    }

    /// Reads a duration from whole milliseconds.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_millis)
    }
}

impl OptionalMillis {
    /// Writes a duration as whole milliseconds, and `None` as null.
    pub fn serialize<S: Serializer>(
        span: &Option<Duration>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        span.map(millis).serialize(serializer)
    }

    /// Reads a duration from whole milliseconds, and null as `None`.
    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<u64>::deserialize(deserializer)?.map(Duration::from_millis))
    }
}

schema_as!(u64: Millis);
schema_as!(Option<u64>: OptionalMillis);
