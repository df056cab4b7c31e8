//! Median and maximum of several runs.

use crate::bench::page::seconds;

/// Median and maximum in milliseconds. `None` means never.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Spread {
    pub(super) median: Option<u64>,
    pub(super) max: Option<u64>,
}

impl Spread {
    /// Returns `None` if there are no runs.
    pub(super) fn of(worst: impl Iterator<Item = Option<u64>>) -> Option<Self> {
        let mut sorted: Vec<Option<u64>> = worst.collect();
        sorted.sort_by_key(|ms| ms.unwrap_or(u64::MAX));
        let median = *sorted.get(sorted.len().checked_sub(1)? / 2)?;
        Some(Self { median, max: *sorted.last()? })
    }

    /// Returns how many times longer this median is than the other, in tenths. Returns `None` if one of them is "never"
    /// or the other is 0.
    pub(super) fn factor_tenths(&self, short: &Self) -> Option<u64> {
        let (long, short) = self.median.zip(short.median)?;
        long.saturating_mul(10).checked_div(short)
    }
}

impl std::fmt::Display for Spread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} / {}", seconds(self.median), seconds(self.max))
    }
}
