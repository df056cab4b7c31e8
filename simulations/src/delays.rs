//! The random delays of networks, disks and Kafka's servers.
//!
//! A delay is not taken from a stream of random numbers, because one more request would then shift
//! all later delays, and change the output of nearly every scenario. It is derived from the seed,
//! from its subject (such as a link and a kind of message), and from the present second. So the
//! delays of a link vary during a run, but no message changes the delay of another one.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use tanist_model::basics::time::Timestamp;

use super::sim_rng::SimRng;
use super::trace_hash::TraceHash;

/// The delays of one simulation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delays {
    seed: u64,
}

impl Delays {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Returns a delay within `range`, which includes both ends.
    ///
    /// `subject` says what takes the time, such as a link and a kind of message. Different subjects
    /// or ranges have independent delays.
    pub(crate) fn draw(
        self,
        now: Timestamp,
        subject: impl Hash,
        range: (Duration, Duration),
    ) -> Duration {
        let second = now.since(Timestamp(0)).as_secs();
        let mut hasher = TraceHash::default();
        (self.seed, second, subject, range).hash(&mut hasher);

        SimRng::new(hasher.finish()).duration_in(range)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn delay(seed: u64, at_ms: u64, subject: &str) -> Duration {
        let range = (Duration::ZERO, Duration::from_secs(1));
        Delays::new(seed).draw(Timestamp(at_ms * 1000), subject, range)
    }

    #[test]
    fn delay_depends_on_seed_subject_and_second() {
        let delays = BTreeSet::from([
            delay(1, 0, "ping"),
            delay(2, 0, "ping"),
            delay(1, 1000, "ping"),
            delay(1, 0, "fetch"),
        ]);
        assert_eq!(delays.len(), 4);
    }

    #[test]
    fn message_that_is_a_little_later_keeps_its_delay() {
        assert_eq!(delay(1, 30_000, "ping"), delay(1, 30_004, "ping"));
    }
}
