//! What `tanist change` shows of a change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::change::ChangeStatus;
use crate::basics::ids::{Actor, BrokerId, ChangeId, Person, TopicId};
use crate::basics::input::Reason;
use crate::change::effect::ChangeEffect;
use crate::change::plan::ChangePlan;
use crate::change::request::ChangeRequest;
use crate::failover::decision::Inaction;
use crate::failover::replication::BlockingFollowers;
use crate::failover::review::Review;
use crate::kafka::metadata::Topic;

/// How long a change waits after a broker has failed. By then, other brokers lead its partitions.
pub const WAIT_AFTER_FAILURE: Duration = Duration::from_secs(30);

/// How far a change is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeSummary {
    /// `None` for a preview.
    pub id: Option<ChangeId>,
    pub request: ChangeRequest,
    pub by: Actor,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    pub requested_wall_ms: u64,
    pub status: ChangeStatus,
    pub approvals: BTreeSet<Person>,
    pub approvals_needed: u8,
    /// How long Kafka still moves data, from the measured growth of the new replicas. Until that is
    /// measured, it comes from the throttle. `None` if they do not catch up.
    pub seconds_left: Option<u64>,
    /// How many partitions still have to be reassigned, and how many there are in all steps.
    pub reassigning: Option<(u32, u32)>,
    /// What Kafka has carried out so far. `None` until the change has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<ChangeProgress>,
    /// Why Tanist cannot act on the change's status at the moment. For example, it cannot yet stop
    /// the reassignments of a paused change.
    pub waits: Option<ChangeWait>,
    /// The rate at which new replicas catch up, if Tanist has lowered it because other replicas had
    /// fallen behind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_s: Option<u64>,
    /// Whether an AI assistant has suggested the change in the name of the person in `by`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_assistant: bool,
    /// The newer change for the same request, if the plan of this one was out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<ChangeId>,
    /// A lower bound for the records that the elections of this change have deleted.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub deleted_records: u64,
}

/// What Kafka has carried out of a change that has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeProgress {
    pub steps_done: u16,
    /// How many elections the change has made. `None` if its plan moves no leaders.
    pub leaders_moved: Option<u32>,
    /// Whether a step is under way. It can take effect even after the change has ended.
    pub is_sending: bool,
}

/// Why an open change makes no progress at the moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeWait {
    /// The mode is `observe`.
    ObserveOnly,
    /// Somebody has paused Tanist.
    TanistPaused,
    /// The change waits for this other change. Only one change moves partitions at a time. Changes
    /// of a topic's partition count and of its replication factor also run one after the other.
    OtherChange(ChangeId),
    /// The change adds partitions to a topic, and waits until Kafka has finished moving that
    /// topic's replicas.
    Reassignment,
    /// These brokers have just failed, and their failover may not be over.
    RecentFailure(BTreeSet<BrokerId>),
    /// The guard holds the next step back.
    Held(Inaction),
    /// The change waits until the language model has checked it against the house rules.
    Review,
}

impl ChangeSummary {
    /// Returns whether the change may run, but cannot go on at the moment.
    pub fn is_held(&self) -> bool {
        self.id.is_some() && self.status == ChangeStatus::Running && self.waits.is_some()
    }

    /// Returns whether the change has replicas left to move, and does not wait for its turn.
    pub fn is_reassigning(&self) -> bool {
        let is_queued = matches!(self.waits, Some(ChangeWait::OtherChange(_)));
        self.status == ChangeStatus::Running
            && self.reassigning.is_some_and(|(left, _)| left > 0)
            && (!is_queued || self.progress.is_some())
    }

    /// Returns whether Kafka has carried out any of the change.
    pub fn has_had_effect(&self) -> bool {
        self.status == ChangeStatus::Done
            || self
                .progress
                .is_some_and(|progress| progress.steps_done > 0)
    }

    /// Returns the followers for which the guard holds back the elections of this running change.
    /// `None` if the change does not wait for such followers.
    pub fn blocking_followers(&self) -> Option<&BlockingFollowers> {
        match &self.waits {
            Some(ChangeWait::Held(why)) => why.blocking_followers(),
            _ => None,
        }
    }
}

/// One change with its plan, as `tanist change show` prints it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeView {
    pub summary: ChangeSummary,
    /// The plan of the change. After the last step, it shows the real leaders instead of the
    /// planned ones.
    pub plan: Arc<ChangePlan>,
    /// The earlier change that this one replaces because its plan was out of date, together with
    /// that old plan.
    pub replaces: Option<(ChangeId, Arc<ChangePlan>)>,
    /// The other open changes that concern one of this change's topics. Empty once this change has
    /// begun.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overlaps: Vec<ChangeId>,
    /// The topics that the plans mention.
    pub topics: BTreeMap<TopicId, Topic>,
    /// What the change has done. Tanist measures it some minutes after the end.
    pub effect: Option<ChangeEffect>,
    /// The language model's review of the change's first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Box<Review>>,
}
