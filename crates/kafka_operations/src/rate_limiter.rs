//! Limits how many requests this node sends to one broker, with a token bucket.
//!
//! Pings and extra probes are always sent, and use up tokens. Regular probes wait if few tokens are
//! left, but at most for `DEFERRED_MAX`.

use std::time::Duration;

use tanist_model::basics::time::Timestamp;

/// How many requests per second a node sends to one broker. The bucket also holds this many tokens.
const REQUESTS_PER_SECOND: u32 = 8;
/// Regular probes leave two tokens in the bucket for urgent requests. The bucket counts time
/// instead of tokens.
const RESERVED: Duration = TOKEN.saturating_mul(2);
/// The time after which the bucket gets one more token.
const TOKEN: Duration = Duration::from_millis(1_000 / REQUESTS_PER_SECOND as u64);
/// How soon a regular probe tries again after it has found too few tokens. If it waited for its
/// whole interval, probes with shorter intervals would use up the tokens first.
pub(super) const DEFERRED_RETRY_AFTER: Duration = Duration::from_millis(50);
/// After waiting this long, a regular probe is sent without a token. With few or slow brokers,
/// other requests can use up all tokens forever. The limit keeps log end offsets usable: they are
/// read every 5 s, the readings may pause for 3 s, and an offset is too old after 12 s.
const DEFERRED_MAX: Duration = Duration::from_secs(2);
const FULL: Duration = TOKEN.saturating_mul(REQUESTS_PER_SECOND);

/// The token bucket of one broker. It counts time instead of tokens.
#[derive(Debug, Clone, Copy)]
pub(super) struct RateLimiter {
    saved_time: Duration,
    refilled_at: Timestamp,
}

impl RateLimiter {
    /// Starts with a full bucket.
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            saved_time: FULL,
            refilled_at: now,
        }
    }

    /// Counts a request that is sent in any case.
    pub(super) fn take_urgent(&mut self, now: Timestamp) {
        self.refill(now);
        self.saved_time = self.saved_time.saturating_sub(TOKEN);
    }

    /// Returns whether a regular probe may be sent now.
    pub(super) fn has_room(&mut self, now: Timestamp) -> bool {
        self.refill(now);
        self.saved_time >= RESERVED.saturating_add(TOKEN)
    }

    /// Returns whether a regular probe that was due at `due_at` may be sent now, and counts it if
    /// so.
    pub(super) fn try_take_routine(&mut self, due_at: Timestamp, now: Timestamp) -> bool {
        let is_allowed = self.has_room(now) || now.since(due_at) >= DEFERRED_MAX;
        if is_allowed {
            self.take_urgent(now);
        }
        is_allowed
    }

    fn refill(&mut self, now: Timestamp) {
        self.saved_time = self
            .saved_time
            .saturating_add(now.since(self.refilled_at))
            .min(FULL);
        self.refilled_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_stay_below_eight_per_second() {
        let start = Timestamp(1_000_000);
        let mut limiter = RateLimiter::new(start);
        let mut sent = 0;
        let mut held = 0;

        // Four pings and ten regular probes per second, for 20 s.
        for tick in 0..400_u32 {
            let now = start.plus(Duration::from_millis(50) * tick);
            if tick % 5 == 0 {
                limiter.take_urgent(now);
                sent += 1;
            }
            if tick % 2 == 0 {
                if limiter.try_take_routine(now, now) {
                    sent += 1
                } else {
                    held += 1
                }
            }
        }

        assert!(
            (150..=20 * 8 + 8).contains(&sent),
            "{sent} sent, {held} held"
        );
        assert!(held > 0);
    }

    #[test]
    fn urgent_requests_delay_regular_probes() {
        let now = Timestamp(1_000_000);
        let mut limiter = RateLimiter::new(now);
        for _ in 0..20 {
            limiter.take_urgent(now);
        }
        assert!(!limiter.try_take_routine(now, now));
        assert!(!limiter.try_take_routine(now, now.plus(Duration::from_millis(200))));
        assert!(limiter.try_take_routine(now, now.plus(Duration::from_millis(400))));
    }

    #[test]
    fn urgent_requests_cannot_delay_a_probe_for_good() {
        let due_at = Timestamp(1_000_000);
        let mut limiter = RateLimiter::new(due_at);
        let sent_after = (0..100).map(|turn| TOKEN * turn).find(|waited| {
            let now = due_at.plus(*waited);
            for _ in 0..REQUESTS_PER_SECOND {
                limiter.take_urgent(now);
            }
            limiter.try_take_routine(due_at, now)
        });
        assert_eq!(sent_after, Some(DEFERRED_MAX));
    }
}
