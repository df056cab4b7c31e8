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
    /// An estimate from the sizes of the partitions and the reassignment throttle, if there is one.
    pub seconds_left: Option<u64>,
    /// How many partitions still have to be reassigned, and how many there are in all steps.
    pub reassigning: Option<(u32, u32)>,
    /// Why Tanist cannot do now what the status says, such as stop the reassignments of a paused
    /// change.
    pub waits: Option<ChangeWait>,
    /// The reassignment throttle, if Tanist has lowered it because other replicas had fallen
    /// behind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_s: Option<u64>,
    /// Whether an AI assistant has suggested it in the name of this person.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_assistant: bool,
    /// The newer change for the same request, if the plan of this one was out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<ChangeId>,
    /// How many records its elections have deleted at least.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub deleted_records: u64,
}

/// Why an open change makes no progress at the moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeWait {
    /// The mode is `observe`.
    ObserveOnly,
    /// Somebody has paused Tanist.
    TanistPaused,
    /// Only one change moves partitions at a time. A topic also gets more partitions and another
    /// replication factor one after the other.
    OtherChange(ChangeId),
    /// Kafka is moving replicas of the topic that gets more partitions.
    Reassignment,
    /// These brokers have just failed, and their failover may not be over.
    RecentFailure(BTreeSet<BrokerId>),
    /// The guard holds the next step back.
    Held(Inaction),
    /// The language model holds the change against the house rules.
    Review,
}

impl ChangeSummary {
    /// The brokers because of which the running change may move no leader.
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
    /// After the last step, it has the real leaders instead of the planned ones.
    pub plan: Arc<ChangePlan>,
    /// The change whose plan was out of date, with this plan. This one replaces it.
    pub replaces: Option<(ChangeId, Arc<ChangePlan>)>,
    /// The other open changes that concern a topic of this one. Empty once this one has begun.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overlaps: Vec<ChangeId>,
    /// The topics that the plans mention.
    pub topics: BTreeMap<TopicId, Topic>,
    /// What the change has done. Tanist measures it some minutes after the end.
    pub effect: Option<ChangeEffect>,
    /// What the language model says about its first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Box<Review>>,
}
