//! How groups, topics and brokers have developed in the last hour, for the charts of the web page.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The time that one point stands for, in milliseconds. Tanist reads the sizes of the logs this
/// often.
pub const STEP_MS: u64 = 30_000;

/// How many points a trend has at most.
pub const POINTS: usize = 120;

/// How far back trends go. Longer history is the job of Prometheus.
pub const KEPT_FOR: Duration = Duration::from_millis(STEP_MS * POINTS as u64);

/// The series that answer one query. All of them end at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct TrendsView {
    /// The start of the 30 s interval that the newest points stand for, in milliseconds since 1970
    /// UTC.
    pub newest_wall_ms: u64,
    pub trends: Vec<Trend>,
}

/// The values of one measure during the last hour.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trend {
    /// The name of the broker, topic or group.
    pub of: String,
    pub measure: Measure,
    /// One for each 30 s, the newest first. `None` where the value is not known. The list ends with
    /// the oldest known value.
    pub points: Vec<Option<u32>>,
}

/// The quantity that a trend shows, and its unit. A point has the highest value of its 30 s
/// interval. Only for `Leaders`, it has the last value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    LagSeconds,
    UnreadRecords,
    /// What producers send to a topic.
    BytesPerSecond,
    /// How long a broker needs for pings, as the mean of 15 s.
    ResponseMicroseconds,
    Leaders,
    /// The lag of the replica that is farthest behind.
    ReplicaLagSeconds,
}

impl Trend {
    /// Returns the newest known value of the first two points. The first point can be empty,
    /// because its 30 s interval may only just have begun.
    pub fn now(&self) -> Option<u32> {
        self.points.iter().take(2).find_map(|point| *point)
    }

    /// Returns the largest point, or `None` if no point is known.
    pub fn highest(&self) -> Option<u32> {
        self.points.iter().flatten().copied().max()
    }
}
