//! Random numbers from a seed. Each purpose has its own stream, so that an extra number in one
//! place does not change the others.

use std::ops::RangeInclusive;
use std::time::Duration;

/// A deterministic stream of random numbers. It is not suitable for secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimRng {
    state: u64,
}

impl SimRng {
    /// Starts the stream of this seed. [`Self::for_purpose`] derives separate streams from one
    /// seed.
    pub fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    /// Returns the stream for a purpose. It depends only on the seed and the name of the purpose.
    pub fn for_purpose(seed: u64, purpose: &str) -> Self {
        // FNV-1a hash of the name.
        let name = purpose
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
            });
        let mut parent = Self { state: seed ^ name };
        Self {
            state: parent.next_u64(),
        }
    }

    /// Returns the next number of the `SplitMix64` generator (Steele, Lea, Flood 2014).
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `limit`, or 0 if the limit is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.next_u64().checked_rem(limit).unwrap_or(0)
    }

    /// Draws a small number, such as a count of brokers.
    pub fn number_in(&mut self, range: RangeInclusive<u16>) -> u16 {
        let numbers: Vec<u16> = range.collect();
        self.choose(&numbers).copied().unwrap_or_default()
    }

    /// Draws a duration in whole microseconds. Both ends of the range are included.
    pub fn duration_in(&mut self, range: (Duration, Duration)) -> Duration {
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        let least = micros(range.0);
        let most = micros(range.1);
        let width = most.saturating_sub(least).saturating_add(1);
        Duration::from_micros(least.saturating_add(self.below(width)))
    }

    /// Returns true with this probability in permille.
    pub fn true_with_permille(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }

    /// Returns a random element, or `None` if there is none.
    pub fn choose<'a, T>(&mut self, things: &'a [T]) -> Option<&'a T> {
        let count = u64::try_from(things.len()).unwrap_or(u64::MAX);
        things.get(usize::try_from(self.below(count)).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_numbers_depend_on_seed_and_purpose() {
        let draws = |seed, purpose| {
            let mut rng = SimRng::for_purpose(seed, purpose);
            (0..8).map(|_| rng.next_u64()).collect::<Vec<_>>()
        };
        assert_eq!(draws(7, "disk"), draws(7, "disk"));
        assert_ne!(draws(7, "disk"), draws(7, "network"));
        assert_ne!(draws(7, "disk"), draws(8, "disk"));
    }

    #[test]
    fn durations_include_both_ends_of_the_range() {
        let mut rng = SimRng::new(3);
        let range = (Duration::from_micros(5), Duration::from_micros(8));
        let drawn: std::collections::BTreeSet<_> = (0..200)
            .map(|_| rng.duration_in(range).as_micros())
            .collect();
        assert_eq!(drawn, (5..=8).collect());
    }
}
