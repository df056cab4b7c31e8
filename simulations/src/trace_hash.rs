//! A hash of everything that happened in a simulation. The same seed gives the same hash in every
//! process and build.

use std::fmt;
use std::hash::Hasher;

/// A 128-bit hash of a run's events, which shows whether two runs were the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceHash {
    high: u64,
    low: u64,
}

impl Default for TraceHash {
    fn default() -> Self {
        Self {
            high: 0x243f_6a88_85a3_08d3,
            low: 0x1319_8a2e_0370_7344,
        }
    }
}

impl TraceHash {
    pub(crate) fn fold(&mut self, word: u64) {
        // Two multiply-rotate lanes. The hash does not need to resist attacks.
        self.high = (self.high ^ word)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29);
        self.low = self
            .low
            .wrapping_add(word ^ self.high)
            .wrapping_mul(0xff51_afd7_ed55_8ccd)
            .rotate_left(31);
    }

    pub(crate) fn fold_bytes(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            for (to, from) in word.iter_mut().zip(chunk) {
                *to = *from;
            }
            self.fold(u64::from_le_bytes(word));
        }
    }
}

/// The simulator derives delays from hashes. It cannot use the standard library's hasher, because
/// any version of Rust may change that one, which would change all delays.
impl Hasher for TraceHash {
    fn write(&mut self, bytes: &[u8]) {
        self.fold_bytes(bytes);
    }

    fn write_u64(&mut self, word: u64) {
        self.fold(word);
    }

    fn finish(&self) -> u64 {
        self.low
    }
}

impl fmt::Display for TraceHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.high, self.low)
    }
}
