//! The clocks of a simulated machine: a monotonic clock that may run fast or slow, and a wall clock
//! that may jump.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;

/// Wall-clock time at the start: 2026-01-01 00:00 UTC. Milliseconds since 1970.
pub(crate) const WALL_START_MS: u64 = 1_767_225_600_000;

/// The rate of an accurate clock, in its own microseconds per simulated second.
pub const TRUE_RATE: u64 = 1_000_000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    rate: u64,
    /// A point in simulated time, and what the monotonic clock showed then.
    anchor: (Timestamp, u64),
    wall_shift_ms: i64,
}

impl Clock {
    /// Returns an accurate clock that shows `local` at the start of the simulation.
    pub(crate) fn new(local: u64) -> Self {
        Self {
            rate: TRUE_RATE,
            anchor: (Timestamp(0), local),
            wall_shift_ms: 0,
        }
    }

    /// Returns what the monotonic clock shows at a point in simulated time.
    pub(crate) fn local(&self, world: Timestamp) -> Timestamp {
        let passed = world.0.saturating_sub(self.anchor.0.0);
        Timestamp(
            self.anchor
                .1
                .saturating_add(scaled(passed, self.rate, TRUE_RATE)),
        )
    }

    /// Returns how much simulated time passes while this clock counts `span`. At least one
    /// microsecond.
    pub(crate) fn world_duration(&self, span: Duration) -> Duration {
        let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(scaled(micros, TRUE_RATE, self.rate).max(1))
    }

    pub(crate) fn wall_ms(&self, world: Timestamp) -> u64 {
        WALL_START_MS
            .saturating_add(world.0 / 1000)
            .saturating_add_signed(self.wall_shift_ms)
    }

    /// Changes the rate of the monotonic clock, in its own microseconds per simulated second.
    pub(crate) fn set_rate(&mut self, world: Timestamp, rate: u64) {
        self.anchor = (world, self.local(world).0);
        self.rate = rate.clamp(TRUE_RATE / 2, TRUE_RATE * 2);
    }

    pub(crate) fn shift_wall_clock(&mut self, by_ms: i64) {
        self.wall_shift_ms = self.wall_shift_ms.saturating_add(by_ms);
    }
}

fn scaled(value: u64, by: u64, over: u64) -> u64 {
    if by == over {
        return value;
    }
    let wide = u128::from(value).saturating_mul(u128::from(by));
    u64::try_from(wide.checked_div(u128::from(over)).unwrap_or(0)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_clock_ends_a_wait_early() {
        let mut clock = Clock::new(100);
        clock.set_rate(Timestamp(1_000_000), 1_100_000);
        assert_eq!(
            clock.local(Timestamp(2_000_000)),
            Timestamp(100 + 1_000_000 + 1_100_000)
        );
        assert_eq!(
            clock.world_duration(Duration::from_millis(110)),
            Duration::from_millis(100)
        );
    }

    #[test]
    fn wall_clock_jump_does_not_change_the_monotonic_clock() {
        let mut clock = Clock::new(0);
        let before = clock.local(Timestamp(5));
        clock.shift_wall_clock(-86_400_000);
        assert_eq!(clock.local(Timestamp(5)), before);
        assert_eq!(clock.wall_ms(Timestamp(0)), WALL_START_MS - 86_400_000);
    }
}
