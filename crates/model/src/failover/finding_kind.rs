//! The kinds of failures that Tanist tells apart.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::basics::json::is_default;
use crate::basics::time::Millis;

/// The failure kinds. `docs/guides/failures.md` describes how each is handled.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    VariantArray,
    strum::Display,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The broker is starting. Tanist leaves it alone.
    BrokerRecovering,
    /// The broker has completed a controlled shutdown.
    BrokerShutDown,
    /// A leader does not respond, and it is not yet known whether it still follows the metadata
    /// log.
    LeaderUnreachable,
    /// The broker refuses connections and lags in the metadata log: its process has ended.
    BrokerCrashed,
    /// The broker does not respond and lags in the metadata log: the process is frozen, or the host
    /// is down or cut off.
    BrokerUnresponsive,
    /// The broker is unreachable for clients but still follows the metadata log.
    ClientListenerUnreachable,
    /// The broker responds and reaches the controllers, but stores neither the metadata log nor
    /// records.
    DiskStalled,
    /// The broker leads and responds, but no follower fetches from it.
    FollowersCutOff,
    /// The broker responds and is in sync according to Kafka, but does not fetch from several
    /// leaders.
    SlowFollower,
    /// Writes to partitions of this leader have waited for followers for half of
    /// `replica.lag.time.max.ms`. The leader or these followers can be the cause.
    WritesStuck,
    /// The broker responds but lags in the metadata log: it is cut off from the controllers, or its
    /// disk has stalled while clients write nothing.
    MetadataLagging,
    /// The broker responds but is unregistered, so it needs a restart.
    UnregisteredButRunning,
    ConflictingViews,
    /// Too few nodes can judge the broker.
    Unknown,
}

/// What one node has seen of a broker that responds, but does not do its work. Kafka does not
/// notice such a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrayFailure {
    /// A kind for which [`FindingKind::is_gray`] holds.
    pub kind: FindingKind,
    /// Time since its first sign.
    #[serde(with = "Millis", rename = "lasts_ms")]
    pub lasts: Duration,
    /// How many partitions show the failure. It can affect more, because Tanist reads only some
    /// partitions every second.
    pub partitions: u32,
    /// Whether the failure is certain. It is `false` if stuck partitions are its only sign. A person
    /// then decides, unless it is overdue.
    pub is_certain: bool,
    /// Whether writes have stood still for half of `replica.lag.time.max.ms`. Doubts about the cause
    /// then no longer delay a failover, because Kafka is about to shrink the ISRs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_overdue: bool,
}

impl FindingKind {
    /// Returns a sentence that says what is wrong with a broker. The caller passes the broker's
    /// name, because prompts for the language model use other names than texts for people.
    pub fn problem(self, broker: &str) -> String {
        match self {
            Self::BrokerRecovering => format!("{broker} is starting"),
            Self::BrokerShutDown => format!("{broker} was shut down"),
            Self::LeaderUnreachable => format!("{broker} is unreachable"),
            Self::BrokerCrashed => format!("{broker} has crashed"),
            Self::BrokerUnresponsive => format!("{broker} does not respond"),
            Self::ClientListenerUnreachable => format!("clients cannot connect to {broker}"),
            Self::DiskStalled => format!("the disk of {broker} hangs"),
            Self::FollowersCutOff => format!("other brokers do not fetch from {broker}"),
            Self::SlowFollower => format!("{broker} does not fetch from other brokers"),
            Self::WritesStuck => format!("writes to {broker} are stuck"),
            Self::MetadataLagging => format!("{broker} lags in the metadata log"),
            Self::UnregisteredButRunning => {
                format!("{broker} runs but is not registered with Kafka")
            }
            Self::ConflictingViews => format!("the Tanist nodes disagree about {broker}"),
            Self::Unknown => format!("the Tanist nodes cannot judge {broker}"),
        }
    }

    /// Returns `true` if clients cannot reach the broker, and it was not shut down.
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::LeaderUnreachable
                | Self::BrokerCrashed
                | Self::BrokerUnresponsive
                | Self::ClientListenerUnreachable
        )
    }

    /// Returns `true` if the broker responds to Tanist, but writes do not work because of it.
    pub fn is_gray(self) -> bool {
        matches!(
            self,
            Self::DiskStalled | Self::FollowersCutOff | Self::SlowFollower | Self::WritesStuck
        )
    }

    /// Returns `true` if the broker leads partitions that its followers do not fetch.
    pub fn lacks_followers(self) -> bool {
        matches!(self, Self::FollowersCutOff | Self::WritesStuck)
    }

    /// Returns `true` if the broker works, but records are not replicated from it or to it.
    pub fn stops_replication(self) -> bool {
        self.lacks_followers() || self == Self::SlowFollower
    }

    /// Returns `true` if the broker keeps connections open, but does not respond to the writes on
    /// them.
    pub fn hangs(self) -> bool {
        matches!(self, Self::BrokerUnresponsive | Self::DiskStalled)
    }

    /// Returns `true` if Tanist responds to this kind with a failover.
    pub fn needs_failover(self) -> bool {
        self.is_failure() || self.is_gray()
    }

    /// Returns `true` if the broker's process does not serve clients, for whatever reason.
    pub fn has_stopped(self) -> bool {
        self.is_failure() || matches!(self, Self::BrokerShutDown | Self::BrokerRecovering)
    }

    /// Returns `true` if this kind needs a failover, and is a different fault than `earlier`.
    /// Returns `false` if both kinds can be diagnoses of the same fault.
    pub fn is_other_fault_than(self, earlier: Self) -> bool {
        let can_be_renamed = |from: Self, to: Self| match from {
            Self::LeaderUnreachable => to.is_failure() || to.hangs(),
            // A broker whose disk hangs soon stops responding, too.
            Self::DiskStalled => to.hangs(),
            // A broker that is cut off from the others fails both as a leader and as a follower.
            Self::FollowersCutOff | Self::WritesStuck | Self::SlowFollower => {
                to.stops_replication()
            }
            _ => to == from,
        };

        self.needs_failover() && !can_be_renamed(earlier, self) && !can_be_renamed(self, earlier)
    }

    /// Returns the kind as one word, such as `LeaderUnreachable`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

#[cfg(test)]
mod tests {
    use super::FindingKind::*;

    #[test]
    fn new_name_is_no_other_fault() {
        for (earlier, now) in [
            (FollowersCutOff, WritesStuck),
            (SlowFollower, FollowersCutOff),
            (DiskStalled, BrokerUnresponsive),
            (BrokerUnresponsive, DiskStalled),
            (LeaderUnreachable, BrokerCrashed),
            (BrokerCrashed, BrokerCrashed),
            (FollowersCutOff, MetadataLagging),
            (DiskStalled, Unknown),
        ] {
            assert!(!now.is_other_fault_than(earlier), "{earlier} {now}");
        }
    }

    #[test]
    fn failure_of_another_part_is_another_fault() {
        for (earlier, now) in [
            (FollowersCutOff, DiskStalled),
            (WritesStuck, LeaderUnreachable),
            (DiskStalled, BrokerCrashed),
            (DiskStalled, FollowersCutOff),
            (ClientListenerUnreachable, BrokerUnresponsive),
        ] {
            assert!(now.is_other_fault_than(earlier), "{earlier} {now}");
        }
    }
}
