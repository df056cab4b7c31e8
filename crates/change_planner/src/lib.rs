//! Plans the changes that people request, and says what a running change does next.
//!
//! Each kind of request has a file that finds the wanted state: replicas for each partition, or
//! values of settings. [`reassignment`] turns new replicas into steps and calculates what they
//! cost.

mod advice;
mod cluster;
mod demotion;
mod effect;
mod ownership;
mod progress;
mod queue;
mod reassignment;
mod reassignment_file;
mod recent_lags;
mod recovery;
mod replicas;
mod retention;
mod settings;
pub mod tanist_settings;
#[cfg(test)]
mod tests;
mod throttle;
mod time_left;
mod topics;
mod traffic;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::advice::advise;
use self::cluster::Cluster;
pub use self::effect::{change_effect, may_undo_itself, measure};
pub use self::progress::{NextStep, Progress, next_step};
pub use self::queue::{
    basis_holds, expected_replicas, missed_partitions, plan_after, readings_after, start_refusal,
};
pub use self::reassignment_file::{ReassignmentFileError, read_reassignment, write_reassignment};
pub use self::recent_lags::RecentLags;
pub use self::recovery::recovery_stop;
pub use self::settings::unread_settings;
pub(crate) use self::settings::{invalid_value, unknown_setting};
pub use self::throttle::{ThrottleWatch, foreign_throttles};
pub use self::time_left::seconds_left;
pub use self::traffic::{adjust_throttle, traffic_of_rates};
pub use self::undo::{check_undo, drains};
use tanist_balance::{Balance, Placement, PlacementRefusal, place_replicas};
use tanist_failover::policy::Policy;
use tanist_model::basics::exact::count;
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId, TopicId};
use tanist_model::basics::risk::Risk;
use tanist_model::change::demotion::ReplicaOrders;
use tanist_model::change::plan::{
    ChangePlan, ChangePreview, ChangeStep, ChangeWarning, ReplicaChange, SettingChange,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{NamedPartitions, PartitionSet, Topic};
use tanist_observe::applications::TopicsByGroup;
use tanist_observe::readings::Readings;

/// Above this share of used space, a disk is too full for more replicas.
const DISK_PERCENT_MAX: u8 = 85;

/// A plan for this many partitions has 3 MB. Every node keeps the plans of the last changes in its
/// replicated state, which must fit into a Raft snapshot of 16 MiB.
const MOVED_PARTITIONS_MAX: usize = 20_000;

/// A reassignment may add this many bytes even to a disk that counts as too full, if the disk has
/// ten times as many bytes free.
const SMALL_MOVE_BYTES: u64 = 100_000_000;

/// The circumstances that plans must respect: brokers that are out of service or unwell, and the
/// consumer groups that a change could disturb.
#[derive(Debug, Clone, Default)]
pub struct PlannedWork {
    /// Brokers in maintenance. They get no replicas unless the request names them.
    pub maintenance: BTreeSet<BrokerId>,
    /// Demoted brokers. They get no leadership unless the request names them.
    pub demoted: BTreeSet<BrokerId>,
    /// Brokers that are recovering from a failure. They get no leadership
    /// (`BrokerStatus::may_lead`).
    pub recovering: BTreeSet<BrokerId>,
    /// The present cluster, as the scorer of new leaders needs it. A demotion is planned for this
    /// cluster, because it does not wait for other changes.
    pub snapshot: Option<Arc<Snapshot>>,
    /// Brokers that are down and may never return. Tanist advises to drain them.
    pub dead: BTreeSet<BrokerId>,
    /// Brokers that respond, although Kafka has fenced them. Tanist does not recover a partition
    /// that has a replica on one of them, because that replica may be the best.
    pub fenced_but_running: BTreeSet<BrokerId>,
    /// The replica orders from before brokers were demoted. A promotion restores them.
    pub orders_before_demotion: ReplicaOrders,
    /// For each broker, the partitions that have lost their replica on it during an open incident.
    pub lost_replicas: BTreeMap<BrokerId, PartitionSet>,
    /// The settings that Tanist has changed so recently that the readings may not show it, oldest
    /// first.
    pub unread_settings: Vec<SettingChange>,
    /// The topics of each consumer group. Only the trio leader knows groups, and only those that it
    /// has the permission to describe.
    pub topics_by_group: Arc<TopicsByGroup>,
}

/// Plans a request, or returns why that is not possible.
///
/// `past` has the changes that were carried out. `Return` and `Undo` requests reverse such a
/// change. All other requests only learn from `past` which brokers are drained.
pub fn plan_change(
    request: &ChangeRequest,
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    work: &PlannedWork,
    policy: &Policy,
) -> Result<ChangePlan, ChangeRefusal> {
    let planner = Planner {
        request,
        cluster: Cluster::new(readings, past)?.during(work),
        past,
        policy,
    };

    match request {
        ChangeRequest::Replicas {
            topic,
            count,
            internal,
        } => planner.set_replication_factor(topic, *count, *internal),
        ChangeRequest::Partitions { topic, count } => planner.add_partitions(topic, *count),
        ChangeRequest::Setting {
            topic,
            name,
            value,
            internal,
        } => planner.change_setting(topic, name, value.as_deref(), *internal),
        ChangeRequest::Drain { broker } => planner.drain(*broker),
        ChangeRequest::Return { broker } => planner.return_replicas(*broker),
        ChangeRequest::Demote { brokers, .. } => planner.demote(brokers),
        ChangeRequest::Promote { brokers } => planner.promote(brokers),
        ChangeRequest::Balance { what, bytes_max } => planner.balance(*what, *bytes_max),
        ChangeRequest::Create {
            topic,
            partitions,
            profile,
        } => planner.create_topic(topic, *partitions, *profile),
        ChangeRequest::Reassign { replicas, log_dirs } => {
            planner.check_log_dirs(log_dirs)?;
            planner.reassign(replicas)
        }
        ChangeRequest::Undo { change } => planner.undo(*change),
        ChangeRequest::Recover { scope } => planner.recover(scope),
        ChangeRequest::BrokerSetting {
            broker,
            name,
            value,
        } => planner.change_broker_setting(*broker, name, value.as_deref()),
        // `plan_tanist_change` plans the changes of Tanist's own settings.
        ChangeRequest::TanistSetting { .. } => Err(ChangeRefusal::NothingToChange),
    }
}

/// What is needed to plan a request.
struct Planner<'a> {
    request: &'a ChangeRequest,
    cluster: Cluster<'a>,
    past: &'a BTreeMap<ChangeId, Arc<ChangePlan>>,
    policy: &'a Policy,
}

impl Planner<'_> {
    /// Returns a plan for steps that move no data. It needs no cost preview and no final cleanup.
    fn plan(&self, risk: Risk, steps: Vec<ChangeStep>, warnings: Vec<ChangeWarning>) -> ChangePlan {
        ChangePlan {
            request: self.request.clone(),
            risk,
            steps,
            finally: None,
            preview: ChangePreview::default(),
            warnings,
        }
    }

    /// Chooses brokers for replicas.
    fn place(&self, placement: &Placement) -> Result<Balance, PlacementRefusal> {
        place_replicas(
            &self.cluster.balance_input(self.policy),
            placement,
            &Cluster::limits(u64::MAX),
        )
    }

    /// Turns the optimiser's refusal to place replicas into a refusal for people. If there are too
    /// few brokers, `nearest` can suggest another request. It gets the topic and the highest
    /// possible replication factor.
    fn no_place(
        &self,
        why: PlacementRefusal,
        nearest: impl FnOnce(TopicId, u16) -> Option<ChangeRequest>,
    ) -> ChangeRefusal {
        let excluded = self.cluster.excluded.clone();
        match why {
            PlacementRefusal::TooFewBrokers {
                partition: PartitionId { topic, .. },
                replication_factor,
                brokers,
            } => {
                let available = factor(brokers);
                ChangeRefusal::TooFewBrokers {
                    topic: self.topic_name(topic),
                    needed: factor(replication_factor),
                    available,
                    excluded,
                    nearest: nearest(topic, available).map(Box::new),
                }
            }
            PlacementRefusal::TooLittleDisk(partitions) => ChangeRefusal::TooLittleDisk {
                partitions: self.named(partitions),
                excluded,
            },
            PlacementRefusal::FewerRacks(partitions) => ChangeRefusal::FewerRacks {
                partitions: self.named(partitions),
                excluded,
            },
            PlacementRefusal::NotMovable(partitions) => ChangeRefusal::Unhealthy {
                partitions: self.named(partitions),
            },
        }
    }

    /// Returns the partitions by the names of their topics.
    fn named(&self, partitions: impl IntoIterator<Item = PartitionId>) -> NamedPartitions {
        let mut named = NamedPartitions::new();
        for partition in partitions {
            named
                .entry(self.topic_name(partition.topic))
                .or_default()
                .insert(partition.number);
        }
        named
    }

    fn topic_name(&self, id: TopicId) -> String {
        match self.request {
            // The topic is about to be created, so its name is not in the metadata yet.
            ChangeRequest::Create { topic, .. } => topic.text().to_owned(),
            _ => self
                .cluster
                .metadata
                .topics
                .get(&id)
                .map_or_else(|| id.to_string(), |topic| topic.name.clone()),
        }
    }
}

/// Returns the settings that these steps change.
fn setting_changes<'a>(
    steps: impl IntoIterator<Item = &'a ChangeStep>,
) -> impl Iterator<Item = &'a SettingChange> {
    steps.into_iter().flat_map(|step| match step {
        ChangeStep::ChangeSettings { settings } => settings.as_slice(),
        _ => &[],
    })
}

/// Returns the replica changes of all steps that reassign partitions or move leaders. A partition
/// can appear twice, once in each kind of step.
pub fn moved_partitions(plan: &ChangePlan) -> impl Iterator<Item = &ReplicaChange> {
    plan.steps.iter().flat_map(|step| match step {
        ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
            partitions.as_slice()
        }
        _ => &[],
    })
}

/// Returns `min.insync.replicas` of a topic, or 1 if it is unknown.
fn min_isr(topic: &Topic) -> u16 {
    topic.min_isr.unwrap_or(1).max(1)
}

/// Converts a number of replicas to the type of a replication factor.
fn factor(replicas: usize) -> u16 {
    u16::try_from(replicas).unwrap_or(u16::MAX)
}
