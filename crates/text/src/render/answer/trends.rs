//! The words and numbers beside the charts of the last hour.

use std::time::Duration;

use tanist_model::answer::trend::{Measure, Trend};

use super::groups::coarse_time;
use crate::render::formatting::{bytes_text, escape, precise_duration_text, utc_minute_text};

/// Returns the heading of a measure's chart.
pub fn title(measure: Measure) -> &'static str {
    match measure {
        Measure::LagSeconds => "Lag",
        Measure::UnreadRecords => "Unread records",
        Measure::BytesPerSecond => "Traffic from producers",
        Measure::ResponseMicroseconds => "Response time",
        Measure::Leaders => "Partitions that it leads",
        Measure::ReplicaLagSeconds => "Lag of its slowest replica",
    }
}

/// Returns a value with its unit.
pub fn value_text(measure: Measure, value: Option<u32>) -> String {
    let Some(value) = value.map(u64::from) else {
        return "not known".to_owned();
    };
    match measure {
        Measure::LagSeconds | Measure::ReplicaLagSeconds => coarse_time(Duration::from_secs(value)),
        Measure::UnreadRecords | Measure::Leaders => value.to_string(),
        Measure::BytesPerSecond if value < 1000 => format!("{value} B/s"),
        Measure::BytesPerSecond => format!("{}/s", bytes_text(value)),
        Measure::ResponseMicroseconds => precise_duration_text(Duration::from_micros(value)),
    }
}

/// Says in one sentence what a chart shows.
pub fn summary(trend: &Trend) -> String {
    let [now, highest] =
        [trend.now(), trend.highest()].map(|value| value_text(trend.measure, value));
    format!(
        "{}, {}: now {now}, highest {highest}.",
        title(trend.measure),
        escape(&trend.of)
    )
}

/// Returns the hour and the minute in UTC.
pub fn minute_text(wall_ms: u64) -> String {
    utc_minute_text(wall_ms)
        .rsplit(' ')
        .next()
        .unwrap_or_default()
        .to_owned()
}
