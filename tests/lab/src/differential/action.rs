//! The columns of the table: the admin requests sent to Kafka.
//!
//! Read-only requests and produce requests are not listed here, because each cell sends them after
//! every stage.

use serde::{Deserialize, Serialize};

use super::request::{HeartbeatEpoch, ScriptRequest};
use super::state::InitialState;
use tanist_kafka_operations::{ElectionKind, ReplicationFactorChange};
use tanist_model::basics::ids::BrokerId;

/// A column of the table: what is done to Kafka once the initial state is reached.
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
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Action {
    /// Nothing, to see what Kafka does by itself.
    None,
    /// A preferred election without a reorder.
    Preferred,
    Unclean,
    Reorder,
    /// A reorder, then a preferred election.
    Move,
    ReorderUnclean,
    /// Removes broker 1 from the replica list.
    RemoveOnly,
    /// Removes all replicas except broker 2.
    RemoveToOne,
    /// Takes broker 1 out of the ISR: the request names the partition without the broker, and twice
    /// with it.
    RemoveFromIsr,
    /// The same request again, as if Tanist had read outdated metadata.
    RemoveFromIsrAgain,
    /// The same request while another replica is not in sync. It starts a reassignment, which is
    /// then cancelled.
    RemoveFromIsrCancel,
    /// Removes broker 1 although the request forbids another replication factor.
    RemoveGuarded,
    /// Adds broker 3 to two replicas.
    AddReplica,
    /// Replaces broker 1 with broker 3.
    Replace,
    UnknownTarget,
    Cancel,
    CreateTopic,
    DeleteTopic,
    /// Fences broker 1 with an outdated broker epoch.
    FenceStale,
    /// Fences broker 1 with a broker epoch that does not exist yet.
    FenceFuture,
    UnregisterUnknown,
    Fence,
    ReorderFence,
    Unregister,
    ReorderUnregister,
    /// Kills broker 1 and starts it again at once.
    Restart,
}

/// Which actions can share one cluster at the same time. Those that affect only their own topic
/// can; those that affect a whole broker need their own run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionGroup {
    /// Actions on their own topic, and those that change nothing.
    Topics,
    /// Those that take broker 1 out of the ISR.
    Removals,
    Fences,
    Unregisters,
    Restarts,
}

impl ActionGroup {
    /// Every group, in the order of a row's batches.
    pub const ALL: [Self; 5] = [
        Self::Topics,
        Self::Removals,
        Self::Fences,
        Self::Unregisters,
        Self::Restarts,
    ];
}

const UNKNOWN_BROKER: BrokerId = BrokerId(9);

impl Action {
    /// In the order in which a batch runs them.
    pub const ALL: &[Self] = &[
        Self::None,
        Self::Preferred,
        Self::Unclean,
        Self::Reorder,
        Self::Move,
        Self::ReorderUnclean,
        Self::RemoveOnly,
        Self::RemoveToOne,
        Self::RemoveFromIsr,
        Self::RemoveFromIsrAgain,
        Self::RemoveFromIsrCancel,
        Self::RemoveGuarded,
        Self::AddReplica,
        Self::Replace,
        Self::UnknownTarget,
        Self::Cancel,
        Self::CreateTopic,
        Self::DeleteTopic,
        Self::FenceStale,
        Self::FenceFuture,
        Self::UnregisterUnknown,
        Self::ReorderFence,
        Self::Fence,
        Self::ReorderUnregister,
        Self::Unregister,
        Self::Restart,
    ];

    /// Returns the group of actions with which this one shares a batch.
    pub fn group(self) -> ActionGroup {
        match self {
            Self::Fence | Self::ReorderFence => ActionGroup::Fences,
            Self::Unregister | Self::ReorderUnregister => ActionGroup::Unregisters,
            Self::Restart => ActionGroup::Restarts,
            Self::RemoveFromIsr | Self::RemoveFromIsrAgain | Self::RemoveFromIsrCancel => {
                ActionGroup::Removals
            }
            _ => ActionGroup::Topics,
        }
    }

    /// Returns the replicas of the cell's topic, leader first, or `None` if the action creates the
    /// topic.
    pub fn replicas(self, state: InitialState) -> Option<Vec<BrokerId>> {
        let two_replicas =
            matches!(self, Self::AddReplica | Self::Replace) || state == InitialState::Reassigning;
        match (self, state) {
            (Self::CreateTopic, _) => None,
            (_, InitialState::SoleReplica) => Some(ids(&[1])),
            _ if two_replicas => Some(ids(&[1, 2])),
            _ => Some(ids(&[1, 2, 3])),
        }
    }

    /// Returns the requests to send, in order. Their replica lists depend on the initial state.
    pub fn requests(self, state: InitialState) -> Vec<ScriptRequest> {
        let reorder = |replicas: &[i32]| ScriptRequest::Reassign {
            replicas: Some(ids(replicas)),
            factor_change: ReplicationFactorChange::Forbidden,
        };
        let resize = |replicas: &[i32]| ScriptRequest::Reassign {
            replicas: Some(ids(replicas)),
            factor_change: ReplicationFactorChange::Allowed,
        };
        let faulty_broker = BrokerId(1);
        let two_replicas = state == InitialState::Reassigning;
        let removal =
            ScriptRequest::ReassignTogether([ids(&[2, 3]), ids(&[3, 1, 2]), ids(&[2, 3, 1])]);
        let cancel = ScriptRequest::Reassign {
            replicas: None,
            factor_change: ReplicationFactorChange::Allowed,
        };

        let standard_reorder = if two_replicas {
            reorder(&[3, 1])
        } else {
            reorder(&[2, 3, 1])
        };
        match self {
            Self::None | Self::Restart => vec![],
            Self::Preferred => vec![ScriptRequest::Elect(ElectionKind::Preferred)],
            Self::Unclean => vec![ScriptRequest::Elect(ElectionKind::Unclean)],
            Self::Reorder => vec![standard_reorder],
            Self::Move => vec![
                standard_reorder,
                ScriptRequest::Elect(ElectionKind::Preferred),
            ],
            Self::ReorderUnclean => vec![
                reorder(&[3, 2, 1]),
                ScriptRequest::Elect(ElectionKind::Unclean),
            ],
            Self::RemoveOnly if two_replicas => vec![resize(&[2])],
            Self::RemoveOnly => vec![resize(&[2, 3])],
            Self::RemoveToOne => vec![resize(&[2])],
            Self::RemoveFromIsr => vec![removal],
            Self::RemoveFromIsrAgain => vec![removal.clone(), removal],
            Self::RemoveFromIsrCancel => vec![removal, cancel],
            Self::RemoveGuarded => vec![reorder(&[2, 3])],
            Self::AddReplica if state == InitialState::SoleReplica => vec![resize(&[1, 2])],
            Self::AddReplica => vec![resize(&[1, 2, 3])],
            Self::Replace if state == InitialState::SoleReplica => vec![reorder(&[2])],
            Self::Replace => vec![reorder(&[3, 2])],
            Self::UnknownTarget => vec![resize(&[2, 3, UNKNOWN_BROKER.0])],
            Self::Cancel => vec![cancel],
            Self::CreateTopic => vec![ScriptRequest::CreateTopic(ids(&[2, 3, 1]))],
            Self::DeleteTopic => vec![ScriptRequest::DeleteTopic],
            Self::FenceStale => vec![ScriptRequest::Fence(faulty_broker, HeartbeatEpoch::Older)],
            Self::FenceFuture => vec![ScriptRequest::Fence(faulty_broker, HeartbeatEpoch::Newer)],
            Self::UnregisterUnknown => vec![ScriptRequest::Unregister(UNKNOWN_BROKER)],
            Self::Fence => vec![ScriptRequest::Fence(faulty_broker, HeartbeatEpoch::Current)],
            Self::ReorderFence => vec![
                standard_reorder,
                ScriptRequest::Fence(faulty_broker, HeartbeatEpoch::Current),
            ],
            Self::Unregister => vec![ScriptRequest::Unregister(faulty_broker)],
            Self::ReorderUnregister => {
                vec![standard_reorder, ScriptRequest::Unregister(faulty_broker)]
            }
        }
    }

    /// Returns the name of this column of the table.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}
