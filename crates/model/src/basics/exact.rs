//! Arithmetic that never wraps around.

/// Subtraction whose result only a bug could make negative. If a negative result is possible and
/// should count as zero, as between two readings of different age, use `saturating_sub`.
pub trait Minus {
    /// Returns `self - smaller`. If `smaller` is larger, it panics in tests and in the simulator. A
    /// release build returns zero instead, because a node must not stop during an outage.
    fn minus(self, smaller: Self) -> Self;
}

macro_rules! impl_minus {
    ($($number:ty),*) => {$(
        impl Minus for $number {
            #[track_caller]
            fn minus(self, smaller: Self) -> Self {
                debug_assert!(smaller <= self, "{self:?} - {smaller:?} is negative");
                self.saturating_sub(smaller)
            }
        }
    )*};
}

impl_minus!(u8, u16, u32, u64, usize, std::time::Duration);

/// Converts a count to the 32 bits that audit records and answers use. A larger count becomes
/// `u32::MAX`.
pub fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test also fails if a Cargo profile switches debug assertions off.
    #[test]
    #[should_panic(expected = "1 - 2 is negative")]
    fn negative_difference_fails_in_tests() {
        1_u64.minus(2);
    }
}
