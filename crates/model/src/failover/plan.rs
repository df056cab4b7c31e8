//! Plans: ordered steps with preconditions, an undo, a risk and a digest.
//!
//! A plan leaves no choice to the code that carries it out.

mod choice;
mod reason;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fast_failover::LeftInIsr;
use super::finding_kind::FindingKind;
use super::replication::ElectionObstacle;
use crate::basics::ids::{
    Actor, BrokerId, ChangeId, Digest, IncidentId, LeaderEpoch, PartitionId, Person,
};
use crate::basics::risk::Risk;
use crate::change::plan::{ChangeStage, ChangeStep};
use crate::kafka::metadata::{ClusterMetadata, Partition, PartitionSet};

pub use choice::{
    Candidate, CandidateResult, FailedRack, Ineligible, Lag, LeaderChoice, LogEndOffsetsAge,
    Promotion, Score,
};
pub use reason::{Drawback, LargestLag, Reasons, WinReason};

/// Ordered steps that change Kafka, with their preconditions, their risk and an undo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// The plan that this plan replaces or follows, if any.
    pub parent: Option<Digest>,
    pub origin: Origin,
    /// The other brokers that a failover replaces, because they have failed together with the one
    /// in `origin`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub also_failed: BTreeMap<BrokerId, FindingKind>,
    pub risk: Risk,
    pub steps: Vec<Step>,
    /// The original assignment of each partition, from before Tanist first changed it.
    pub undo: Vec<OriginalAssignment>,
    /// The records that the new leaders lacked when the plan was made, by topic.
    pub records_at_risk: Vec<RecordsAtRisk>,
    /// The partitions that get no fast failover, by reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_in_isr: Vec<LeftInIsr>,
    /// All candidates for each partition, with their scores or the reason why they are not
    /// eligible.
    pub choices: Vec<LeaderChoice>,
    /// The same for the partitions that keep their silent leader. The plan does not elect these
    /// brokers. It only orders the replicas so that Kafka does, if it fences that leader.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next_leaders: Vec<LeaderChoice>,
}

impl Plan {
    /// Returns the brokers whose findings the plan handles.
    pub fn failed_brokers(&self) -> impl Iterator<Item = (BrokerId, FindingKind)> {
        let first = if let Origin::Finding { broker, kind } = self.origin {
            Some((broker, kind))
        } else {
            None
        };
        first.into_iter().chain(
            self.also_failed
                .iter()
                .map(|(broker, kind)| (*broker, *kind)),
        )
    }

    /// Returns the plan's purpose for each of its brokers. A person's rejection of the plan applies
    /// to these purposes. Returns nothing if a person has asked for the plan, or if the plan never
    /// waits for an approval.
    pub fn purposes(&self) -> impl Iterator<Item = (BrokerId, Purpose)> {
        let against_failure = match self.isolated_broker() {
            Some(_) => Purpose::Isolation,
            None => Purpose::Failover,
        };
        let failback = match self.origin {
            Origin::Failback { broker, .. } => Some((broker, Purpose::Failback)),
            _ => None,
        };

        self.failed_brokers()
            .map(move |(broker, _)| (broker, against_failure))
            .chain(failback)
    }

    /// Returns the moves of all steps. A partition can be in several.
    pub fn moves(&self) -> impl Iterator<Item = &Move> {
        self.steps.iter().flat_map(|step| step.action.moves())
    }

    /// Returns the moves that give partitions another leader.
    pub fn elections(&self) -> impl Iterator<Item = &Move> {
        self.moves()
            .filter(|moved| moved.leader != Some(moved.new_leader))
    }

    /// Returns whether the plan leaves partitions with a silent leader for Kafka to replace, and
    /// elects no leader itself.
    pub fn leaves_election_to_kafka(&self) -> bool {
        !self.next_leaders.is_empty() && self.elections().next().is_none()
    }

    /// Returns the broker that the plan isolates. Such a plan has no other step.
    pub fn isolated_broker(&self) -> Option<BrokerId> {
        match self.steps.first()?.action {
            Action::Isolate { broker } => Some(broker),
            _ => None,
        }
    }

    /// Returns the partitions whose original replica order the plan records.
    pub fn partitions_in_undo(&self) -> impl Iterator<Item = PartitionId> {
        self.undo
            .iter()
            .flat_map(|original| original.partitions.iter())
    }
}

/// Records that the old leader has and the new leaders lack, so that an election deletes them. Only
/// producers with acks=1 have got an acknowledgement for such records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordsAtRisk {
    pub partitions: PartitionSet,
    /// `None` if the old leader's log end offset is unknown.
    pub records: Option<u64>,
}

/// The kinds of plans that Tanist proposes for a broker by itself. If a person rejects a plan, the
/// rejection applies to all plans of that kind for the broker, whatever partitions they contain.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    Failover,
    Isolation,
    Failback,
}

/// The failure, recovery or request that has led to a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    Finding {
        kind: FindingKind,
        broker: BrokerId,
    },
    /// Restores the original replica order after the broker has recovered.
    Failback {
        broker: BrokerId,
        incident: IncidentId,
    },
    /// Restores the original replica order because an operator asked for it.
    Undo {
        incident: IncidentId,
        by: Person,
    },
    /// Cancels a removal of replicas that the request of a fast failover has started by accident.
    UnwantedRemoval {
        incident: IncidentId,
    },
    /// Isolates a failed broker because an operator asked for it.
    Isolation {
        broker: BrokerId,
        by: Person,
    },
    /// One step of a change that somebody requested.
    Change {
        change: ChangeId,
        stage: ChangeStage,
        by: Actor,
        /// See [`Change::accepted_obstacles`](crate::audit::change::Change::accepted_obstacles).
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        despite: BTreeSet<ElectionObstacle>,
        /// How many records the new leaders of the change's earlier plans lacked beyond the limits
        /// of their partitions: the sum of `Outcome::excess_records`.
        #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
        excess_records: u64,
    },
}

/// One action of a plan, with the conditions under which it is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    pub number: u16,
    pub when: StepCondition,
    pub action: Action,
    /// The guard and the actuator check these again just before the step is sent.
    pub preconditions: Vec<Precondition>,
}

/// A partition that gets another leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Election<'a> {
    pub partition: PartitionId,
    pub old_leader: Option<BrokerId>,
    pub new_leader: BrokerId,
    pub new_replicas: &'a [BrokerId],
}

impl Step {
    /// Returns the elections that the step causes at once.
    pub fn elections(&self) -> Vec<Election<'_>> {
        let mut elections = Vec::new();
        for moved in self.action.moves() {
            if moved.leader != Some(moved.new_leader) {
                elections.extend(moved.partitions.iter().map(|partition| Election {
                    partition,
                    old_leader: moved.leader,
                    new_leader: moved.new_leader,
                    new_replicas: &moved.new_replicas,
                }));
            }
        }
        elections
    }
}

impl Election<'_> {
    /// Returns the old leader, if it still leads.
    pub fn present_leader(&self, metadata: &ClusterMetadata) -> Option<BrokerId> {
        let leader = metadata.partitions.get(&self.partition)?.leader;
        leader.filter(|leader| self.old_leader == Some(*leader))
    }
}

/// When a step of a plan may be sent.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum StepCondition {
    /// As soon as the intent is committed.
    Immediately,
    /// After the previous step was verified. Used for the batches of a failback.
    AfterPreviousStep,
    /// [`HEAD_START`] after Kafka has responded to the previous step, even if that is not verified
    /// yet.
    AfterHeadStart,
}

/// In a large failover, the busiest partitions move first, and the others this much later. Brokers
/// apply a whole batch of changes before its first partition works, and need about half of this
/// time for a hundred partitions.
pub const HEAD_START: Duration = Duration::from_secs(1);

/// What one step of a plan does to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Removes a failed broker from the ISR of these partitions, elects their new leaders and
    /// reorders their replicas, all with one `AlterPartitionReassignments` request. The broker
    /// stays a replica and rejoins the ISR when it returns.
    RemoveFromIsr { broker: BrokerId, moves: Vec<Move> },
    /// Changes the order of the replicas (`AlterPartitionReassignments`), then elects the preferred
    /// leaders (`ElectLeaders`). A partition that keeps its leader gets no election.
    ReorderAndElect { moves: Vec<Move> },
    /// Elects the preferred leaders (`ElectLeaders`). The order is already right.
    ElectPreferred { moves: Vec<Move> },
    /// Unregisters the broker (`UnregisterBroker`). If it is alive, it becomes
    /// `UnregisteredButRunning`.
    Unregister { broker: BrokerId },
    /// Runs `isolate.command`, the operator's program that resets the broker's connections or ends
    /// its process. This frees the clients that wait for the broker. It is the only step that is no
    /// request to Kafka, and it cannot be undone.
    Isolate { broker: BrokerId },
    /// Carries out a step of a requested change. It is never part of a failover.
    Change(ChangeStep),
}

/// A new replica order for partitions that have the same leader, leader epoch and replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Move {
    pub partitions: PartitionSet,
    /// The leader when the plan was made. The epoch and the old replicas are from the same time.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub old_replicas: Vec<BrokerId>,
    /// The same brokers in the new order.
    pub new_replicas: Vec<BrokerId>,
    /// The leader after the step. It can be the present one.
    pub new_leader: BrokerId,
}

impl Move {
    /// Returns whether the partition's metadata in `current` is at least as new as the metadata
    /// from which this move was planned.
    ///
    /// A broker that was stopped or cut off from the controllers can return old metadata for
    /// minutes. A failback wants the old leader back, so old metadata would look as if it had
    /// succeeded.
    pub fn is_not_newer_than(&self, current: &Partition) -> bool {
        self.leader_epoch <= current.leader_epoch
    }

    /// Returns `true` if no replica keeps its place in the list.
    pub fn changes_every_place(&self) -> bool {
        self.old_replicas
            .iter()
            .zip(&self.new_replicas)
            .all(|(old, new)| old != new)
    }

    /// Returns `true` if `current` shows the new leader. If the leader had to change, its epoch
    /// must be higher than in the plan.
    pub fn is_elected_in(&self, current: &Partition) -> bool {
        let is_recent = if self.leader == Some(self.new_leader) {
            self.is_not_newer_than(current)
        } else {
            self.leader_epoch < current.leader_epoch
        };
        current.leader == Some(self.new_leader) && is_recent
    }
}

/// Something that must still be true when a step is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Precondition {
    /// The partitions still have the same replicas, and the new leader is in the ISR (or in the
    /// ELR, if the ISR is empty).
    ///
    /// A partition that no longer meets this condition is left out of the step, and reported. If no
    /// partition remains, the step is `Stale`.
    MovesStillValid,
    /// A majority still reports the broker as unreachable.
    StillUnreachable(BrokerId),
    /// A majority still sees this gray failure of the broker.
    StillFailing(BrokerId, FindingKind),
    Reachable(BrokerId),
    /// The ISR has `min.insync.replicas` members, and at least two.
    EnoughInSync,
    NotReassigning,
}

/// The replicas and the leader of partitions before Tanist first changed them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OriginalAssignment {
    pub partitions: PartitionSet,
    pub replicas: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
}

/// The digest that identifies a plan. An approval is valid for one digest.
pub type PlanDigest = Digest;

/// The state that a step should produce, which is checked afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedState {
    ReplicaOrderAndLeader,
    /// The broker leads nothing and shares no ISR with other brokers.
    BrokerOutOfIsrs,
    /// The step counts as done when it gets a successful response. Tanist does not check the
    /// metadata.
    Accepted,
}

impl Action {
    /// Returns what Tanist must see before the action counts as done.
    pub fn expected_state(&self) -> ExpectedState {
        match self {
            Self::RemoveFromIsr { .. }
            | Self::ReorderAndElect { .. }
            | Self::ElectPreferred { .. } => ExpectedState::ReplicaOrderAndLeader,
            Self::Unregister { .. } => ExpectedState::BrokerOutOfIsrs,
            Self::Isolate { .. } | Self::Change(_) => ExpectedState::Accepted,
        }
    }

    /// Returns the risk of this kind of action. Only moves of leadership count as reversible.
    pub fn risk(&self) -> Risk {
        match self {
            Self::RemoveFromIsr { .. }
            | Self::ReorderAndElect { .. }
            | Self::ElectPreferred { .. } => Risk::Reversible,
            Self::Change(ChangeStep::Recover { .. }) => Risk::DataLoss,
            Self::Unregister { .. } | Self::Isolate { .. } | Self::Change(_) => Risk::Costly,
        }
    }

    /// Returns the moves of leadership. Empty for all other actions, including requested changes.
    pub fn moves(&self) -> &[Move] {
        match self {
            Self::RemoveFromIsr { moves, .. }
            | Self::ReorderAndElect { moves }
            | Self::ElectPreferred { moves } => moves,
            Self::Unregister { .. } | Self::Isolate { .. } | Self::Change(_) => &[],
        }
    }

    /// Returns the name of the variant, or that of the step for a requested change.
    pub fn name(&self) -> &'static str {
        match self {
            Self::RemoveFromIsr { .. } => "RemoveFromIsr",
            Self::ReorderAndElect { .. } => "ReorderAndElect",
            Self::ElectPreferred { .. } => "ElectPreferred",
            Self::Unregister { .. } => "Unregister",
            Self::Isolate { .. } => "Isolate",
            Self::Change(step) => step.name(),
        }
    }
}

impl Origin {
    /// Returns whether a plan of this origin can wait, because no client is blocked until it runs.
    /// Such a plan gives way to a failover.
    pub fn can_wait(&self) -> bool {
        match self {
            Self::Failback { .. } | Self::Undo { .. } | Self::Change { .. } => true,
            Self::Finding { .. } | Self::Isolation { .. } | Self::UnwantedRemoval { .. } => false,
        }
    }

    /// Returns the person who has asked for this plan. Returns `None` for a step of a change,
    /// because a person requests only the change, and Tanist plans its steps.
    pub fn requester(&self) -> Option<&Person> {
        match self {
            Self::Undo { by, .. } | Self::Isolation { by, .. } => Some(by),
            Self::Finding { .. }
            | Self::Failback { .. }
            | Self::UnwantedRemoval { .. }
            | Self::Change { .. } => None,
        }
    }
}
