//! Arithmetic that never wraps around.

/// For a difference that only a bug could make negative. If a negative difference is possible and
/// means "none", as between two readings of different age, use `saturating_sub`.
pub trait Minus {
    /// Panics in tests and in the simulator if `smaller` is larger. A release returns zero then,
    /// because a node must not stop during an outage.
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

/// Converts a number of things for audit records and answers, which use 32 bits.
pub fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a profile switches the assertions off.
    #[test]
    #[should_panic(expected = "1 - 2 is negative")]
    fn negative_difference_fails_in_tests() {
        1_u64.minus(2);
    }
}
