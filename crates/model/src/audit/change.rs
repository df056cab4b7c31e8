//! A recorded change: who requested it, who approved it, and how far it is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{Actor, BrokerId, ChangeId, LeaderEpoch, Person, RequestId};
use crate::basics::input::Reason;
use crate::basics::time::LogTime;
use crate::change::effect::{ChangeEffect, Measurement};
use crate::change::plan::{ChangePlan, ChangeStep, SettingChange};
use crate::change::refusal::ChangeRefusal;
use crate::failover::decision::Inaction;
use crate::failover::outcome::StepRefusal;
use crate::failover::replication::{BlockingFollowers, ElectionObstacle};
use crate::failover::review::{HoldReason, Review};
use crate::kafka::metadata::PartitionSet;
use crate::kafka::throttle::ThrottledTraffic;

/// A change as every Tanist node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// Shared, because the plan for a large cluster has megabytes.
    pub plan: Arc<ChangePlan>,
    pub by: Actor,
    /// Why the person wants it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// When the change was requested, in milliseconds since 1970 UTC. Only for display.
    pub requested_wall_ms: u64,
    pub status: ChangeStatus,
    /// Who has approved it, and how many different people have to.
    pub approvals: BTreeSet<Person>,
    pub approvals_needed: u8,
    /// When it last got all its approvals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approved_at: Option<LogTime>,
    /// When the language model's review was recorded. This is the review that the people who
    /// approve the change see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reviewed_at: Option<LogTime>,
    /// The texts of the house rules that the change breaks according to the language model. People
    /// have approved the change in spite of them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub waived_rules: BTreeSet<String>,
    /// The obstacles to elections that a person has accepted. The change may move leaders in spite
    /// of them, for example although followers cannot fetch.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted_obstacles: BTreeSet<ElectionObstacle>,
    /// A lower bound for the records that the elections of this change have deleted.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub deleted_records: u64,
    /// The brokers that were demoted when the change was planned. If the plan makes one of them a
    /// preferred leader, that is on purpose: the change promotes the broker, a person has chosen
    /// it, or there is no other candidate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub known_demotions: BTreeSet<BrokerId>,
    /// How many steps Kafka has accepted.
    pub steps_done: u16,
    /// How many elections of this change Kafka has carried out.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub leaders_moved: u32,
    /// The partitions that this demotion has moved away from its brokers, and those that it has had
    /// to move a second time. A partition leaves both sets if Tanist moves it for another reason.
    #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
    pub moved_away: PartitionSet,
    #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
    pub moved_away_twice: PartitionSet,
    /// The partitions to which this change has added the new replicas without removing the old
    /// ones, because no replica that stays could take over from the leader.
    #[serde(default, skip_serializing_if = "PartitionSet::is_empty")]
    pub added_first: PartitionSet,
    /// The partitions that this change has given another leader last, grouped by their leader epoch
    /// before that election. Metadata that still shows such an epoch is too old to judge the
    /// change. Empty once the change has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_epochs: Vec<(LeaderEpoch, PartitionSet)>,
    /// When the plan with its last elections has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elected_at: Option<LogTime>,
    /// The partitions that had another leader than planned after the change's last step, by that
    /// leader.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_leaders: BTreeMap<BrokerId, PartitionSet>,
    /// Whether something remains to be removed at the end, such as a throttle.
    pub needs_cleanup: bool,
    /// The brokers that still have the change's throttle rates, because they were down when the
    /// throttle was removed. Only a broker itself can change its settings, so the rates stay until
    /// it returns. They limit nothing while no replica is throttled.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rates_left_on: BTreeSet<BrokerId>,
    /// Why the next step is held back. `None` unless the newest decision about the change has held
    /// it back.
    pub held: Option<Inaction>,
    /// How many attempts have failed since the last success.
    pub failed_attempts: u16,
    /// When the first step was planned, and the cluster at that time.
    pub began: Option<(LogTime, Measurement)>,
    /// When the change was last done, or ended otherwise. A demotion that runs again keeps it.
    pub ended_at: Option<LogTime>,
    /// What the change has done to the cluster. Tanist measures it some minutes after the change
    /// has ended.
    pub effect: Option<ChangeEffect>,
    pub measured_at: Option<LogTime>,
    /// The rate at which new replicas catch up, if Tanist has lowered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_s: Option<u64>,
    /// The traffic that the brokers' throttle rates allow for, once Tanist has adjusted them. Until
    /// then, the plan has it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub throttled_traffic: ThrottledTraffic,
    /// The throttles that somebody else had set before this change replaced them. Each entry is the
    /// change of a setting that restores one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_throttles: Vec<SettingChange>,
    /// When Tanist last removed its own throttle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unthrottled_at: Option<LogTime>,
    /// The sum of `Outcome::excess_records` over the plans of this change: how many records its new
    /// leaders lacked beyond the limits of their partitions.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub excess_records: u64,
    /// The earlier change that this one replaces, because the plan of that change was out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<ChangeId>,
    /// Whether an AI assistant has suggested the change in the name of the person in `by`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_assistant: bool,
    /// The language model's review of the change's first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Box<Review>>,
}

/// Whether a change waits, runs or has ended, and how it ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeStatus {
    AwaitingApproval {
        expires_at: LogTime,
        /// Why the language model's review holds the change back. It is set only if the change
        /// would otherwise have started without an approval.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        doubt: Option<HoldReason>,
    },
    Running,
    /// The reassignment has stopped. It begins again when somebody resumes the change.
    Paused {
        by: Person,
        reason: String,
    },
    /// The goal was reached. A demotion runs again whenever its brokers get leadership.
    Done,
    Rejected {
        by: Person,
        reason: String,
    },
    /// Too few people approved it in time.
    Expired,
    /// The cluster has changed since the plan was made. As a result, the change cannot start any
    /// more, or has not reached its goal.
    OutOfDate {
        why: ChangeRefusal,
    },
    /// Kafka refused a step several times.
    Failed {
        step: u16,
        refusal: Option<StepRefusal>,
        /// Kafka's own words.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kafka_message: Option<String>,
    },
}

impl ChangeStatus {
    /// Returns whether a recovery has stopped because Kafka has elected another replica than the
    /// best one.
    pub fn has_elected_other_replica(&self) -> bool {
        matches!(
            self,
            Self::OutOfDate {
                why: ChangeRefusal::OtherReplicaElected { .. }
            }
        )
    }

    /// Returns whether a change has stopped after its last step without reaching its goal.
    pub fn is_unfinished(&self) -> bool {
        matches!(
            self,
            Self::OutOfDate {
                why: ChangeRefusal::Unfinished(_)
            }
        )
    }

    /// Returns whether a change has ended because its goal held already.
    pub fn is_fulfilled(&self) -> bool {
        matches!(self, Self::OutOfDate { why } if why.is_fulfilled())
    }

    /// Returns whether a change with this status has ended. A paused one has not.
    pub fn is_final(&self) -> bool {
        match self {
            Self::AwaitingApproval { .. } | Self::Running | Self::Paused { .. } => false,
            Self::Done
            | Self::Rejected { .. }
            | Self::Expired
            | Self::OutOfDate { .. }
            | Self::Failed { .. } => true,
        }
    }
}

/// What an audit record says about a change. The record belongs to the change by its incident ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeRecord {
    Requested {
        plan: Arc<ChangePlan>,
        approvals_needed: u8,
        expires_at: LogTime,
        by: Actor,
        request: RequestId,
        /// See [`Change::replaces`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        replaces: Option<ChangeId>,
        /// See [`Change::by_assistant`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_assistant: bool,
        /// See [`Change::reason`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    Approved {
        by: Person,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
        request: RequestId,
        /// Whether the language model had said that the change breaks a house rule.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        against_rule: bool,
        /// The followers because of which the guard has objected to the change's elections. This
        /// approval overrides that objection.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        despite: Option<BlockingFollowers>,
    },
    /// `by` and `request` are missing if Tanist changed the status itself.
    StatusChanged {
        status: ChangeStatus,
        by: Option<Person>,
        request: Option<RequestId>,
    },
    /// The change is about to run its first step. `cluster` is a measurement of the cluster at this
    /// moment.
    Began {
        cluster: Measurement,
        /// See [`Change::foreign_throttles`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        throttles: Vec<SettingChange>,
    },
    /// Some partitions have other leaders than planned. The record with the change's final status
    /// comes next. See [`Change::other_leaders`].
    OtherLeaders {
        leaders: BTreeMap<BrokerId, PartitionSet>,
    },
    /// What the change has done.
    Measured { effect: Box<ChangeEffect> },
}

impl Change {
    /// Returns a new change. It runs at once if it needs no approval.
    pub fn new(
        plan: Arc<ChangePlan>,
        by: Actor,
        requested_wall_ms: u64,
        approvals_needed: u8,
        expires_at: LogTime,
    ) -> Self {
        let mut change = Self {
            plan,
            by,
            reason: None,
            requested_wall_ms,
            status: ChangeStatus::AwaitingApproval {
                expires_at,
                doubt: None,
            },
            approvals: BTreeSet::new(),
            approvals_needed,
            approved_at: None,
            reviewed_at: None,
            waived_rules: BTreeSet::new(),
            accepted_obstacles: BTreeSet::new(),
            deleted_records: 0,
            known_demotions: BTreeSet::new(),
            steps_done: 0,
            leaders_moved: 0,
            moved_away: PartitionSet::default(),
            moved_away_twice: PartitionSet::default(),
            added_first: PartitionSet::default(),
            replaced_epochs: Vec::new(),
            elected_at: None,
            other_leaders: BTreeMap::new(),
            needs_cleanup: false,
            rates_left_on: BTreeSet::new(),
            held: None,
            failed_attempts: 0,
            began: None,
            ended_at: None,
            effect: None,
            measured_at: None,
            throttle_bytes_per_s: None,
            throttled_traffic: ThrottledTraffic::new(),
            foreign_throttles: Vec::new(),
            unthrottled_at: None,
            excess_records: 0,
            replaces: None,
            by_assistant: false,
            review: None,
        };

        if approvals_needed == 0 {
            change.start();
        }

        change
    }

    /// Returns the followers for which the guard holds back the elections of this running change.
    /// `None` if the change does not wait for such followers.
    pub fn blocking_followers(&self) -> Option<&BlockingFollowers> {
        if self.status != ChangeStatus::Running {
            return None;
        }
        self.held.as_ref()?.blocking_followers()
    }

    /// Starts the change. It is done at once if Kafka has nothing to do.
    pub fn start(&mut self) {
        self.status = ChangeStatus::Running;
        if !self.plan.needs_kafka() {
            self.status = ChangeStatus::Done;
            self.steps_done = 1;
        }
    }

    /// Returns the plan with the leaders that its partitions really had after the last step.
    pub fn plan_as_carried_out(&self) -> Arc<ChangePlan> {
        let mut plan = Arc::clone(&self.plan);
        if self.other_leaders.is_empty() {
            return plan;
        }

        for step in &mut Arc::make_mut(&mut plan).steps {
            let ChangeStep::MoveLeaders { partitions } = step else {
                continue;
            };

            partitions.retain_mut(|moved| {
                let mut others = self.other_leaders.iter();
                let Some((leader, _)) = others.find(|(_, led)| led.contains(&moved.partition))
                else {
                    return true;
                };

                moved.to.sort_by_key(|replica| replica != leader);
                // Drop the partition from the plan if its real leader is not among the planned
                // replicas. Somebody else has then moved it to other brokers.
                moved.to.contains(leader)
            });
        }

        plan
    }

    /// Returns the last step of the plan. This step removes the change's throttle, and restores any
    /// throttle that somebody else had set before.
    pub fn cleanup(&self) -> Option<ChangeStep> {
        let mut step = self.plan.finally.clone()?;
        if let ChangeStep::ChangeSettings { settings } = &mut step {
            let key = |change: &SettingChange| (change.owner, change.name.clone());
            let before: BTreeMap<_, _> = self
                .foreign_throttles
                .iter()
                .map(|setting| (key(setting), &setting.to))
                .collect();
            for setting in settings {
                if let Some(value) = before.get(&key(setting)) {
                    setting.to.clone_from(value);
                }
            }
        }

        Some(step)
    }

    /// Returns whether Kafka has accepted a step, or may have.
    pub fn has_begun(&self) -> bool {
        self.steps_done > 0 || self.needs_cleanup
    }

    /// Returns whether Tanist still has to do something for the change without being asked.
    pub fn is_active(&self) -> bool {
        self.status == ChangeStatus::Running || self.needs_cleanup
    }

    /// Returns whether the status is final.
    pub fn has_ended(&self) -> bool {
        self.status.is_final()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::PartitionId;
    use crate::basics::risk::Risk;
    use crate::change::demotion::DemotionEnd;
    use crate::change::plan::{ChangePreview, ReplicaChange};
    use crate::change::request::ChangeRequest;
    use crate::fixture::{ORDERS, orders};

    #[test]
    fn result_has_the_real_leaders() {
        let moved = |number| ReplicaChange {
            partition: PartitionId {
                topic: ORDERS,
                number,
            },
            from: [1, 2, 3].map(BrokerId).to_vec(),
            to: [2, 3, 1].map(BrokerId).to_vec(),
        };
        let plan = ChangePlan {
            request: ChangeRequest::Demote {
                brokers: [BrokerId(1)].into(),
                end: DemotionEnd::OnRequest,
            },
            risk: Risk::Reversible,
            steps: vec![ChangeStep::MoveLeaders {
                partitions: (0..3).map(moved).collect(),
            }],
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };
        let mut change = Change::new(Arc::new(plan), Actor::Tanist, 0, 0, LogTime::default());
        change.other_leaders = [(BrokerId(3), orders([1])), (BrokerId(4), orders([2]))].into();

        let result = change.plan_as_carried_out();

        let moves = result.steps.iter().flat_map(ChangeStep::moved_partitions);
        let leaders: Vec<_> = moves
            .map(|moved| (moved.partition.number, moved.to[0].0))
            .collect();
        assert_eq!(leaders, [(0, 2), (1, 3)]);
    }
}
