//! The failures that Tanist forecasts, and how long clients wait after each.

use std::time::Duration;

use clap::ValueEnum as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding_kind::FindingKind;
use crate::basics::time::Millis;
use crate::kafka::timeouts::{CLIENT_TIMEOUT, DEFAULT_SESSION_TIMEOUT};

/// A way in which one broker can fail. On the command line, each variant has the name that the same
/// fault has in scenarios.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Default,
    Serialize,
    Deserialize,
    JsonSchema,
    clap::ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub enum BrokerFailure {
    #[default]
    #[value(name = "kill")]
    Crash,
    Hang,
    #[value(name = "client-cut")]
    ClientsCutOff,
    #[value(name = "disk-stall")]
    DiskStalled,
    #[value(name = "replication-freeze")]
    FollowersCutOff,
}

/// How long clients wait after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outage {
    #[serde(with = "Millis")]
    About(Duration),
    #[serde(with = "Millis")]
    Measured(Duration),
    UntilRepaired,
}

impl Outage {
    /// Returns how long clients wait, or `None` if they wait until somebody repairs the broker.
    pub fn time(self) -> Option<Duration> {
        match self {
            Self::About(time) | Self::Measured(time) => Some(time),
            Self::UntilRepaired => None,
        }
    }
}

/// How long clients would wait after one kind of failure, with Tanist and without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outlook {
    pub failure: BrokerFailure,
    /// For writes with acks=all, if Tanist's mode is `auto`.
    pub acks_all: Outage,
    /// For reads, and for writes with acks=1, if Tanist's mode is `auto`.
    pub others: Outage,
    /// For producers that were connected to the broker before it failed, with the default timeout
    /// of librdkafka.
    pub connected: Outage,
    /// For all clients, if Kafka is left alone.
    pub without_tanist: Outage,
}

impl Outlook {
    /// Returns how long producers that were connected to the broker wait if Kafka is left alone.
    pub fn connected_without_tanist(&self) -> Outage {
        match (self.failure, self.without_tanist) {
            (BrokerFailure::Hang, Outage::About(time)) => Outage::About(time.max(CLIENT_TIMEOUT)),
            (_, outage) => outage,
        }
    }
}

impl BrokerFailure {
    /// Returns the failure that a finding stands for, or `None` if the broker can still lead.
    pub fn from_finding(kind: FindingKind) -> Option<Self> {
        match kind {
            FindingKind::BrokerCrashed | FindingKind::LeaderUnreachable => Some(Self::Crash),
            FindingKind::BrokerUnresponsive => Some(Self::Hang),
            FindingKind::ClientListenerUnreachable => Some(Self::ClientsCutOff),
            FindingKind::DiskStalled => Some(Self::DiskStalled),
            FindingKind::FollowersCutOff => Some(Self::FollowersCutOff),
            FindingKind::SlowFollower
            | FindingKind::WritesStuck
            | FindingKind::BrokerRecovering
            | FindingKind::BrokerShutDown
            | FindingKind::MetadataLagging
            | FindingKind::UnregisteredButRunning
            | FindingKind::ConflictingViews
            | FindingKind::Unknown => None,
        }
    }

    /// Returns its name on the command line.
    pub fn word(self) -> String {
        self.to_possible_value()
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }

    /// Returns whether the process no longer works at all. Only then does Kafka itself replace the
    /// broker.
    pub fn stops_process(self) -> bool {
        matches!(self, Self::Crash | Self::Hang)
    }

    /// Returns whether the broker no longer fetches from other leaders.
    pub fn stops_fetching(self) -> bool {
        self.stops_process() || self == Self::DiskStalled
    }

    /// Estimates how long writes with acks=all wait after a crash, if Tanist's mode is `auto` and
    /// it has all permissions.
    pub fn crash_with_tanist(partitions: u64) -> Duration {
        Duration::from_millis(CrashOutage::of(partitions).acks_all_ms)
    }

    /// Estimates how long clients wait if Kafka is left alone. `partitions` are those of the
    /// broker, as leader or follower. `session_timeout` is Kafka's `broker.session.timeout.ms`.
    pub fn outage_without_tanist(self, partitions: u64, session_timeout: Duration) -> Outage {
        match self {
            Self::Crash | Self::Hang => {
                Outage::About(CrashOutage::of(partitions).kafka_alone(session_timeout))
            }
            Self::ClientsCutOff | Self::DiskStalled | Self::FollowersCutOff => {
                Outage::UntilRepaired
            }
        }
    }
}

/// How long clients wait after the process of a broker has died.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CrashOutage {
    /// How many partitions the dead broker has, as leader or follower.
    partitions: u64,
    pub acks_all_ms: u64,
    /// How long reads and writes with acks=1 wait.
    pub others_ms: u64,
    kafka_alone_ms: u64,
}

impl CrashOutage {
    /// The measured outages: medians of trials on two cores. The arguments are in the order of the
    /// fields. The trials for the first two rows are in
    /// `tests/fixtures/kafka_behaviour/failovers.ndjson`.
    ///
    /// With 2,000 partitions, only writes with acks=all were measured. That time is also used for
    /// other requests, which never wait longer.
    const MEASURED: [Self; 3] = [
        Self::new(6, 230, 180, 8_930),
        Self::new(500, 610, 370, 9_950),
        Self::new(2_000, 9_000, 9_000, 17_000),
    ];

    const fn new(partitions: u64, acks_all_ms: u64, others_ms: u64, kafka_alone_ms: u64) -> Self {
        Self {
            partitions,
            acks_all_ms,
            others_ms,
            kafka_alone_ms,
        }
    }

    /// Returns how long clients wait if Kafka is left alone, with this `broker.session.timeout.ms`.
    /// The measured time is for the default. With a shorter timeout, Kafka notices a dead broker
    /// that much sooner.
    pub fn kafka_alone(self, session_timeout: Duration) -> Duration {
        (Duration::from_millis(self.kafka_alone_ms) + session_timeout)
            .saturating_sub(DEFAULT_SESSION_TIMEOUT)
    }

    /// Estimates the times for another number of partitions: on a straight line between two
    /// measurements, rounded to 100 ms. Beyond the last measurement, they stay the same.
    pub fn of(partitions: u64) -> Self {
        let [small, medium, large] = Self::MEASURED;
        let (below, above) = if partitions < medium.partitions {
            (small, medium)
        } else {
            (medium, large)
        };
        let partitions = partitions.clamp(below.partitions, above.partitions);
        let estimate = |ms: fn(Self) -> u64| {
            let growth = (ms(above) - ms(below)) * (partitions - below.partitions);
            (ms(below) + growth / (above.partitions - below.partitions) + 50) / 100 * 100
        };

        Self::new(
            partitions,
            estimate(|times| times.acks_all_ms),
            estimate(|times| times.others_ms),
            estimate(|times| times.kafka_alone_ms),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_with_the_partitions_of_a_broker() {
        let waits = [0, 6, 253, 500, 1_250, 2_000, 90_000].map(|partitions| {
            let times = CrashOutage::of(partitions);
            (times.acks_all_ms, times.kafka_alone_ms)
        });
        let small = (200, 8_900);
        let large = (9_000, 17_000);
        assert_eq!(
            waits,
            [
                small,
                small,
                (400, 9_400),
                (600, 10_000),
                (4_800, 13_500),
                large,
                large
            ]
        );
    }
}
