//! The rows of the table: the state of the cluster before the action.
//!
//! Broker 1 is always the faulty broker, and leads the partitions. `script` says how each state is
//! created and healed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A row of the table: the state of the cluster before the action.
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
    strum::Display,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum InitialState {
    Healthy,
    /// The leader was killed, and the controllers have not noticed it yet.
    Killed,
    /// The leader's process is stopped, and the controllers have not noticed it yet.
    Stopped,
    Terminated,
    ClientCut,
    /// The leader does not respond to clients.
    ClientFrozen,
    /// Followers cannot fetch from the leader, but are still in the ISR.
    ReplicationFrozen,
    /// The same, after the leader has removed its followers from the ISR.
    Shrunk,
    /// Writes to the leader's log directory block without an error.
    DiskStalled,
    /// The block device of the leader's log directory has stalled for so long that the page cache
    /// no longer hides it.
    DeviceStalled,
    /// The leader cannot reach any controller, and they have not noticed it yet.
    ControllerCut,
    /// The leader's process is stopped, and the broker is fenced.
    Fenced,
    /// The leader was unregistered, but its process is running.
    Unregistered,
    /// The only ISR member is dead. The other replicas are alive.
    Leaderless,
    /// A replica is being added but cannot catch up. Another one would then be removed.
    Reassigning,
    /// Only the leader is in the ISR, but the minimum is 2.
    UnderMinIsr,
    SoleReplica,
    Deleted,
    /// Broker 3 is alive but lags, and a throttle prevents it from catching up.
    Throttled,
    /// Broker 2 leads although broker 1 is the first replica and healthy. Kafka returns leadership
    /// by itself.
    Imbalanced,
    /// The leader was killed together with the active controller. Another controller is active, but
    /// has not noticed yet that the broker is dead.
    CombinedKilled,
    /// The same process is stopped instead of killed.
    CombinedStopped,
    /// The same process has completed a controlled shutdown.
    CombinedTerminated,
    /// The leader was killed together with a standby controller. The active controller has not
    /// noticed it yet.
    CombinedStandbyKilled,
    /// Writes block on the disk that the leader shared with the active controller. Another
    /// controller is active.
    CombinedDiskStalled,
    /// The process of the leader and the active controller cannot reach the other controllers, but
    /// they can reach it.
    CombinedCut,
}

impl InitialState {
    /// Every row of the table, in the order of declaration.
    pub const ALL: &[Self] = <Self as strum::VariantArray>::VARIANTS;

    /// Returns the kind of cluster that this state needs.
    ///
    /// Some tests must finish before Kafka reacts, so they use Kafka's default timeouts. All others
    /// use short ones to save time. The states with combined nodes share one kind.
    pub fn cluster_kind(self) -> ClusterKind {
        match self {
            Self::Killed | Self::Stopped | Self::ControllerCut | Self::Throttled => {
                ClusterKind::Stock
            }
            Self::DiskStalled => ClusterKind::TunedFreezable,
            Self::DeviceStalled => ClusterKind::TunedStallable,
            Self::Imbalanced => ClusterKind::TunedBalancing,
            Self::CombinedKilled
            | Self::CombinedStopped
            | Self::CombinedTerminated
            | Self::CombinedStandbyKilled
            | Self::CombinedDiskStalled
            | Self::CombinedCut => ClusterKind::Combined,
            _ => ClusterKind::Tuned,
        }
    }

    /// Returns the name of this row of the table.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// `leader.imbalance.check.interval.seconds`, which is 300 by default. Long enough for the requests
/// between two checks.
pub const REBALANCE_INTERVAL: Duration = Duration::from_secs(15);

/// The kinds of clusters. Each has three brokers and, except for `Combined`, three separate
/// controllers. `min.insync.replicas` is 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterKind {
    /// Session timeout 3 s, heartbeat interval 0.5 s, replica lag limit 5 s.
    Tuned,
    TunedFreezable,
    TunedStallable,
    TunedBalancing,
    /// Kafka's defaults: session timeout 9 s, heartbeat interval 2 s, replica lag limit 30 s.
    Stock,
    /// Like `Stock`, but with combined nodes on file systems that can be frozen.
    Combined,
}

impl ClusterKind {
    /// Every kind of cluster on which rows of the table are played.
    pub const ALL: [Self; 6] = [
        Self::Tuned,
        Self::TunedFreezable,
        Self::TunedStallable,
        Self::TunedBalancing,
        Self::Stock,
        Self::Combined,
    ];
}
