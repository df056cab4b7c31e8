//! Reads sizes, rates and durations, as people type them and as Tanist and Kafka print them.

use std::time::Duration;

use bytesize::ByteSize;
use humantime::DurationError;

/// Why a text is no size. Its text names what is expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    #[error("a size such as 50MB")]
    NoSize,
    /// The unit is one such as `Mb` or `Mbit`.
    #[error("a size in bytes, such as 50MB with a capital B (do you mean bits? Then divide by 8)")]
    MaybeBits,
}

/// Returns a number of bytes: `1000`, `1.5GB`, `512 MiB`, `10Gi` or `7 bytes`. `10G` is decimal.
pub fn parse_size(text: &str) -> Result<u64, SizeError> {
    let text = text.trim();
    let small = text.to_lowercase();
    // In `400Mb`, the small b may mean bits. In `10gb`, all letters are small, so it says nothing.
    let has_capitals = text != small;
    let has_chosen_small_b = has_capitals && text.ends_with('b');
    let without_small_b = small.strip_suffix('b').filter(|_| has_chosen_small_b);
    let without_bits = ["bit", "bits", "bps"].map(|unit| small.strip_suffix(unit));
    let mut amounts = without_bits.into_iter().chain([without_small_b]).flatten();
    if amounts.any(|amount| amount.trim().parse::<ByteSize>().is_ok()) {
        return Err(SizeError::MaybeBits);
    }

    let small = small.replace("bytes", "b").replace("byte", "b");
    // In `1.5` or `500.000`, a unit is missing, or the dot separates thousands.
    if small.contains('.') && !small.trim_end_matches('b').ends_with(char::is_alphabetic) {
        return Err(SizeError::NoSize);
    }

    match small.parse() {
        // Kafka's sizes are signed, and the crate turns an overflow into the largest size.
        Ok(ByteSize(bytes)) if i64::try_from(bytes).is_ok() => Ok(bytes),
        _ => Err(SizeError::NoSize),
    }
}

/// Returns bytes per second: `50 MB/s`, or any size.
pub fn parse_rate(text: &str) -> Result<u64, SizeError> {
    parse_size(text.trim().trim_end_matches("/sec").trim_end_matches("/s"))
}

/// Reads a duration such as `7d`, `7D`, `1.5 s` or `2 min 25 s`.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    humantime::parse_duration(text).or_else(|error| {
        // `M` means months and `m` minutes, so that unit must be written exactly.
        let mut units = text.split(|letter: char| !letter.is_alphabetic());
        if units.any(|unit| unit == "M") {
            return Err(error);
        }

        let small = text.to_lowercase();
        humantime::parse_duration(
            &small
                .replace("milliseconds", "ms")
                .replace("millisecond", "ms"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_rates_are_read_in_all_usual_forms() {
        for (text, bytes) in [
            ("1.5GB", 1_500_000_000),
            ("10Gi", 10_737_418_240),
            ("10G", 10_000_000_000),
            ("10gb", 10_000_000_000),
            (" 512 MiB", 512 << 20),
            ("1 byte", 1),
            ("9223372036854775807", i64::MAX.unsigned_abs()),
            ("50MB/s", 50_000_000),
            ("50000000 B/s", 50_000_000),
        ] {
            assert_eq!(parse_rate(text), Ok(bytes), "{text}");
        }

        for text in [
            "",
            "GB",
            "-1MB",
            "1,5GB",
            "1.5",
            "500.000 B",
            "99999999999TB",
            "50MB/s",
        ] {
            assert_eq!(parse_size(text), Err(SizeError::NoSize), "{text}");
        }
    }

    #[test]
    fn bits_are_not_taken_for_bytes() {
        for text in ["400Mb", "400 Mb/s", "1Gib", "400Mbit/s", "400mbps"] {
            assert_eq!(parse_rate(text), Err(SizeError::MaybeBits), "{text}");
        }
        for word in ["inhibit", "Web", "3Bob"] {
            assert_eq!(parse_rate(word), Err(SizeError::NoSize), "{word}");
        }
    }

    #[test]
    fn capital_units_are_read_unless_they_may_mean_months() {
        for (text, ms) in [
            ("7D", 604_800_000),
            ("2 Hours", 7_200_000),
            ("1 millisecond", 1),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_millis(ms)),
                "{text}"
            );
        }
        assert!(parse_duration("2D 30M").is_err());
    }
}
