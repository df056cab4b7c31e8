//! The only code that reads a clock. The pure crates must not call it, and receive the time as an
//! argument.

use std::time::{Duration, Instant};

use nix::time::{ClockId, clock_gettime};

use tanist_model::basics::time::Timestamp;

/// The monotonic clock that keeps running while the machine is suspended. On macOS,
/// `CLOCK_MONOTONIC` already does that.
#[cfg(target_os = "linux")]
const CLOCK_WITH_SUSPEND: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(target_os = "macos")]
const CLOCK_WITH_SUSPEND: ClockId = ClockId::CLOCK_MONOTONIC;

/// Returns the current time of the process's monotonic clock.
#[expect(
    clippy::disallowed_methods,
    reason = "one function has to read the clock; all other code calls this one"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns the wall-clock time in milliseconds since 1970-01-01 UTC. Use it only for display.
#[expect(
    clippy::disallowed_methods,
    reason = "one function has to read the clock; all other code calls this one"
)]
pub fn wall_ms() -> u64 {
    let since = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the wall-clock time in UTC. Use it only for display and for questions such as "who led
/// it yesterday?".
pub fn utc() -> jiff::civil::DateTime {
    utc_of(wall_ms())
}

/// Converts milliseconds since 1970 to a time in UTC.
pub fn utc_of(wall_ms: u64) -> jiff::civil::DateTime {
    wall_time(wall_ms)
        .to_zoned_datetime(jiff::tz::TimeZone::UTC)
        .datetime()
}

pub fn wall_time(wall_ms: u64) -> jiff::Timestamp {
    i64::try_from(wall_ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
        .unwrap_or_default()
}

/// Returns the time since the machine booted, including time in suspend.
///
/// Decisions use this clock, because a machine that wakes up must not treat old observations and
/// intents as current. Returns 0 if the clock does not exist, which happens only before Linux
/// 2.6.39.
pub fn timestamp() -> Timestamp {
    let since_boot = clock_gettime(CLOCK_WITH_SUSPEND).map_or(Duration::ZERO, Duration::from);
    Timestamp::default().plus(since_boot)
}

/// Converts an `Instant` of the process's clock to a `Timestamp`, the time since the machine
/// booted.
pub fn timestamp_of(instant: Instant) -> Timestamp {
    let age = now().saturating_duration_since(instant);
    timestamp().minus(age)
}
