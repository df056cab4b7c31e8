//! The topic settings that people can change through Tanist, with their valid values (Kafka's
//! `TopicConfig`).

use crate::basics::units::{SizeError, parse_duration, parse_size};

/// A setting of a topic or a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KafkaSetting {
    pub name: &'static str,
    pub values: ValidValues,
    /// What the setting decides.
    pub effect: &'static str,
    danger: Danger,
}

/// The type and the range of a Kafka setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidValues {
    /// In milliseconds. People can also write `7d`. If the smallest value is -1, it means
    /// "unlimited".
    Time {
        min_ms: i64,
    },
    /// People can also write `10GB`. If the smallest value is -1, it means "unlimited".
    Bytes {
        min: i64,
        max: i64,
    },
    Count {
        min: i64,
        max: i64,
    },
    /// A decimal number from 0 to 1.
    Share,
    OneOf(&'static [&'static str]),
}

/// Which changes of a setting can harm clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Danger {
    None,
    LowerDeletes,
    LowerRefusesBatches,
    LowerMeansFewerAcks,
    AnotherPolicyDeletes,
    TrueAllowsUncleanElections,
    LowerRefusesTimestamps,
    /// The value `CreateTime` can make Kafka refuse records, because Kafka checks only the
    /// timestamps that producers have set.
    CreateTimeRefusesTimestamps,
    /// Below this value, Kafka writes many small files.
    LowMeansManyFiles(i64),
}

/// How a new value can harm clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// Kafka deletes records.
    Deletion,
    /// Kafka may elect a leader that lacks records.
    UncleanElection,
    /// Kafka refuses batches of records that it has accepted before.
    RefusedBatches,
    /// Kafka acknowledges a write when fewer replicas have it.
    FewerAcks,
    /// Kafka writes so many files that brokers can run out of file descriptors.
    ManyFiles,
    /// Kafka refuses records with timestamps that it has accepted before.
    RefusedTimestamps,
}

/// The setting for how long Kafka keeps records. -1 means without limit.
pub const RETENTION_MS: &str = "retention.ms";
/// The setting for how much Kafka keeps of each partition. -1 means without limit.
pub const RETENTION_BYTES: &str = "retention.bytes";
/// The setting that lets Kafka move old records of a topic to tiered storage (KIP-405).
pub const REMOTE_STORAGE: &str = "remote.storage.enable";
/// The setting for how long brokers keep records that tiered storage has too.
pub const LOCAL_RETENTION_MS: &str = "local.retention.ms";
/// The setting for how much brokers keep of each partition with tiered storage.
pub const LOCAL_RETENTION_BYTES: &str = "local.retention.bytes";
/// The setting for whether Kafka deletes old records, or keeps the newest one of each key.
pub const CLEANUP_POLICY: &str = "cleanup.policy";
/// The setting for how many replicas must be in sync for writes with `acks=all`.
pub const MIN_ISR: &str = "min.insync.replicas";
/// The setting for the largest record batch that Kafka accepts.
pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
/// The setting for the size at which Kafka begins a new log file.
pub const SEGMENT_BYTES: &str = "segment.bytes";
/// The setting that lets Kafka elect a replica outside the ISR, which can lose records.
pub const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";
const UNLIMITED: i64 = -1;
/// The special value of a local retention setting that means "the same as the topic's total
/// retention". Brokers then keep all records that the topic has.
pub const SAME_AS_RETENTION: i64 = -2;
pub(super) const INT_MAX: i64 = i32::MAX as i64;
pub(super) const BOOLEAN: ValidValues = ValidValues::OneOf(&["true", "false"]);

pub(super) const fn setting(
    name: &'static str,
    values: ValidValues,
    danger: Danger,
    effect: &'static str,
) -> KafkaSetting {
    KafkaSetting {
        name,
        values,
        effect,
        danger,
    }
}

/// All topic settings that Tanist can change.
pub const TOPIC_SETTINGS: [KafkaSetting; 18] = [
    setting(
        RETENTION_MS,
        ValidValues::Time { min_ms: UNLIMITED },
        Danger::LowerDeletes,
        "how long Kafka keeps records",
    ),
    setting(
        RETENTION_BYTES,
        ValidValues::Bytes {
            min: UNLIMITED,
            max: i64::MAX,
        },
        Danger::LowerDeletes,
        "how many bytes Kafka keeps of each partition",
    ),
    // A lower local retention is harmless: brokers delete a segment only after tiered storage has
    // it, so no record is lost.
    setting(
        LOCAL_RETENTION_MS,
        ValidValues::Time {
            min_ms: SAME_AS_RETENTION,
        },
        Danger::None,
        "how long brokers keep records that tiered storage has too",
    ),
    setting(
        LOCAL_RETENTION_BYTES,
        ValidValues::Bytes {
            min: SAME_AS_RETENTION,
            max: i64::MAX,
        },
        Danger::None,
        "how many bytes brokers keep of each partition; tiered storage has the rest",
    ),
    setting(
        CLEANUP_POLICY,
        ValidValues::OneOf(&["delete", "compact", "compact,delete"]),
        Danger::AnotherPolicyDeletes,
        "whether Kafka deletes old records (delete) or keeps the newest record of each key \
         (compact)",
    ),
    setting(
        MIN_ISR,
        ValidValues::Count {
            min: 1,
            max: INT_MAX,
        },
        Danger::LowerMeansFewerAcks,
        "how many replicas must have a record before a write with acks=all succeeds",
    ),
    setting(
        UNCLEAN_ELECTIONS,
        BOOLEAN,
        Danger::TrueAllowsUncleanElections,
        "whether a replica that lacks records may lead if no other one is left",
    ),
    setting(
        MAX_MESSAGE_BYTES,
        ValidValues::Bytes {
            min: 0,
            max: INT_MAX,
        },
        Danger::LowerRefusesBatches,
        "how large a batch of records may be; larger ones are refused",
    ),
    setting(
        "compression.type",
        ValidValues::OneOf(&["producer", "uncompressed", "zstd", "lz4", "snappy", "gzip"]),
        Danger::None,
        "how brokers compress records",
    ),
    setting(
        "segment.ms",
        ValidValues::Time { min_ms: 1 },
        Danger::LowMeansManyFiles(600_000),
        "after how long Kafka begins a new file; it deletes and compacts only complete files",
    ),
    setting(
        SEGMENT_BYTES,
        ValidValues::Bytes {
            min: 1_048_576,
            max: INT_MAX,
        },
        Danger::LowMeansManyFiles(16 << 20),
        "at which size Kafka begins a new file; it deletes and compacts only complete files",
    ),
    setting(
        "delete.retention.ms",
        ValidValues::Time { min_ms: 0 },
        Danger::LowerDeletes,
        "how long a compacted topic shows that a key was deleted",
    ),
    setting(
        "min.compaction.lag.ms",
        ValidValues::Time { min_ms: 0 },
        Danger::LowerDeletes,
        "how long each record stays before compaction may remove it",
    ),
    setting(
        "max.compaction.lag.ms",
        ValidValues::Time { min_ms: 1 },
        Danger::LowMeansManyFiles(600_000),
        "after how long Kafka compacts new records at the latest",
    ),
    setting(
        "min.cleanable.dirty.ratio",
        ValidValues::Share,
        Danger::None,
        "which share of a partition may wait for compaction",
    ),
    setting(
        "message.timestamp.type",
        ValidValues::OneOf(&["CreateTime", "LogAppendTime"]),
        Danger::CreateTimeRefusesTimestamps,
        "whether the producer or the broker sets the timestamp of a record",
    ),
    setting(
        "message.timestamp.before.max.ms",
        ValidValues::Time { min_ms: 0 },
        Danger::LowerRefusesTimestamps,
        "how old the timestamp of a new record may be; older ones are refused",
    ),
    setting(
        "message.timestamp.after.max.ms",
        ValidValues::Time { min_ms: 0 },
        Danger::LowerRefusesTimestamps,
        "how far in the future the timestamp of a new record may be; later ones are refused",
    ),
];

/// Looks a setting up by Kafka's name. Returns `None` if Tanist cannot change it.
pub fn topic_setting(name: &str) -> Option<&'static KafkaSetting> {
    TOPIC_SETTINGS.iter().find(|setting| setting.name == name)
}

impl KafkaSetting {
    /// Parses a value that a person has typed, and returns it in the form that Kafka expects. The
    /// error describes the allowed values.
    pub fn parse(&self, text: &str) -> Result<String, String> {
        let text = text.trim();
        let whole = |min: i64, max: i64, value: Option<i64>| {
            value.filter(|value| (min..=max).contains(value))
        };
        let value = match self.values {
            ValidValues::Time { min_ms } => {
                whole(min_ms, i64::MAX, parse_ms(text)).map(|ms| ms.to_string())
            }
            ValidValues::Bytes { min, max } => {
                let bytes = match parse_size(text) {
                    Ok(bytes) => i64::try_from(bytes).ok(),
                    Err(SizeError::NoSize) => text.parse().ok(),
                    Err(doubt @ SizeError::MaybeBits) => return Err(doubt.to_string()),
                };
                whole(min, max, bytes).map(|bytes| bytes.to_string())
            }
            ValidValues::Count { min, max } => {
                whole(min, max, text.parse().ok()).map(|count| count.to_string())
            }
            ValidValues::Share => is_share(text).then(|| text.to_owned()),
            ValidValues::OneOf(words) => {
                let mut parts: Vec<&str> = text.split(',').map(str::trim).collect();
                parts.sort_unstable();
                let wanted = parts.join(",");
                words
                    .iter()
                    .find(|word| word.eq_ignore_ascii_case(&wanted))
                    .map(|word| (*word).to_owned())
            }
        };

        value.ok_or_else(|| self.allowed())
    }

    /// Returns the valid values as text.
    pub fn allowed(&self) -> String {
        match self.values {
            ValidValues::Time { min_ms: UNLIMITED } => {
                "a time such as 7d or 12h, or -1 for no limit".to_owned()
            }
            ValidValues::Time {
                min_ms: SAME_AS_RETENTION,
            } => "a time such as 7d or 12h, or -2 for the value of retention.ms".to_owned(),
            ValidValues::Bytes {
                min: SAME_AS_RETENTION,
                ..
            } => "a size such as 10GB, or -2 for the value of retention.bytes".to_owned(),
            ValidValues::Time { min_ms } => {
                format!("a time such as 7d or 12h, at least {min_ms} ms")
            }
            ValidValues::Bytes { min: UNLIMITED, .. } => {
                "a size such as 10GB, or -1 for no limit".to_owned()
            }
            ValidValues::Bytes { min, max } => {
                format!("a size such as 10MB, from {min} to {max} bytes")
            }
            ValidValues::Count { min, .. } => format!("a whole number from {min}"),
            ValidValues::Share => "a number from 0 to 1, such as 0.5".to_owned(),
            ValidValues::OneOf(words) => words.join(" or "),
        }
    }

    /// Returns how clients can suffer if the value changes. `None` is an unknown value.
    pub fn harm(&self, from: Option<&str>, to: Option<&str>) -> Option<Harm> {
        let amount = |text: &str| {
            text.parse()
                .ok()
                .map(|value: i64| if value < 0 { i64::MAX } else { value })
        };
        let is_lower = to.and_then(amount).unwrap_or(0) < from.and_then(amount).unwrap_or(i64::MAX);
        match self.danger {
            Danger::None => None,
            Danger::LowerDeletes => is_lower.then_some(Harm::Deletion),
            Danger::LowerRefusesBatches => is_lower.then_some(Harm::RefusedBatches),
            Danger::LowerMeansFewerAcks => is_lower.then_some(Harm::FewerAcks),
            Danger::LowerRefusesTimestamps => is_lower.then_some(Harm::RefusedTimestamps),
            Danger::CreateTimeRefusesTimestamps => {
                (to != Some("LogAppendTime")).then_some(Harm::RefusedTimestamps)
            }
            Danger::LowMeansManyFiles(least) => (is_lower
                && to.and_then(amount).is_some_and(|to| to < least))
            .then_some(Harm::ManyFiles),
            Danger::AnotherPolicyDeletes => {
                let had = |policy: &str| {
                    from.is_some_and(|from| from.split(',').any(|known| known.trim() == policy))
                };
                let is_safe = to.is_some_and(|to| to.split(',').all(had));
                (!is_safe).then_some(Harm::Deletion)
            }
            Danger::TrueAllowsUncleanElections => {
                (to != Some("false")).then_some(Harm::UncleanElection)
            }
        }
    }
}

/// Returns a time in milliseconds: `7d`, `1500` (milliseconds) or `-1`.
fn parse_ms(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| {
        let span = parse_duration(text).ok()?;
        i64::try_from(span.as_millis()).ok()
    })
}

fn is_share(text: &str) -> bool {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    let is_number =
        |digits: &str| !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit());
    let is_zero = |digits: &str| digits.bytes().all(|digit| digit == b'0');
    is_number(decimals) && (whole == "0" || whole == "1" && is_zero(decimals))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_converted_for_kafka() {
        let cases = [
            ("retention.ms", "7d", Some("604800000")),
            ("retention.ms", "-1", Some("-1")),
            ("retention.ms", "-2", None),
            ("retention.ms", "soon", None),
            ("retention.bytes", "10GB", Some("10000000000")),
            ("retention.bytes", "1.5GB", Some("1500000000")),
            ("retention.bytes", "-1", Some("-1")),
            ("retention.bytes", "400Mb", None),
            ("retention.ms", "7D", Some("604800000")),
            ("segment.bytes", "1 MiB", Some("1048576")),
            ("segment.bytes", "1kb", None),
            ("retention.bytes", "99999999999TB", None),
            ("cleanup.policy", "delete, compact", Some("compact,delete")),
            ("cleanup.policy", "delete,delete", None),
            ("compression.type", "ZSTD", Some("zstd")),
            (
                "message.timestamp.type",
                "logappendtime",
                Some("LogAppendTime"),
            ),
            ("min.insync.replicas", "0", None),
            ("min.cleanable.dirty.ratio", "0.5", Some("0.5")),
            ("min.cleanable.dirty.ratio", "1.0", Some("1.0")),
            ("min.cleanable.dirty.ratio", "1.1", None),
            ("min.cleanable.dirty.ratio", "0.", None),
        ];

        for (name, text, value) in cases {
            assert_eq!(
                topic_setting(name).unwrap().parse(text).ok().as_deref(),
                value,
                "{name}={text}"
            );
        }
    }

    #[test]
    fn harmful_values_are_recognised() {
        let deletion = Some(Harm::Deletion);
        let cases = [
            ("retention.ms", Some("1000"), Some("999"), deletion),
            ("retention.ms", Some("1000"), Some("1001"), None),
            ("retention.ms", Some("1000"), Some("-1"), None),
            ("retention.ms", Some("-1"), Some("1000"), deletion),
            ("retention.ms", None, Some("1000"), deletion),
            ("retention.ms", Some("1000"), None, deletion),
            (
                "cleanup.policy",
                Some("compact,delete"),
                Some("compact"),
                None,
            ),
            ("cleanup.policy", Some("delete"), Some("compact"), deletion),
            ("cleanup.policy", Some("compact"), None, deletion),
            (
                "unclean.leader.election.enable",
                Some("false"),
                Some("true"),
                Some(Harm::UncleanElection),
            ),
            (
                "unclean.leader.election.enable",
                Some("true"),
                Some("false"),
                None,
            ),
            ("compression.type", None, Some("zstd"), None),
            (
                "max.message.bytes",
                Some("1048588"),
                Some("5"),
                Some(Harm::RefusedBatches),
            ),
            ("max.message.bytes", Some("1048588"), Some("5000000"), None),
            (
                "min.insync.replicas",
                Some("2"),
                Some("1"),
                Some(Harm::FewerAcks),
            ),
            ("min.insync.replicas", Some("1"), Some("2"), None),
            (
                "segment.ms",
                Some("604800000"),
                Some("1"),
                Some(Harm::ManyFiles),
            ),
            ("segment.ms", Some("604800000"), Some("3600000"), None),
            (
                "message.timestamp.before.max.ms",
                Some("9223372036854775807"),
                Some("5"),
                Some(Harm::RefusedTimestamps),
            ),
        ];

        for (name, from, to, harm) in cases {
            assert_eq!(
                topic_setting(name).unwrap().harm(from, to),
                harm,
                "{name}: {from:?} to {to:?}"
            );
        }
    }
}
