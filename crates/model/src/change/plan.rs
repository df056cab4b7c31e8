//! The plan of a requested change: its steps, its cost and its warnings.
//!
//! The planner turns each request into a [`ChangePlan`]. Tanist carries out each of its steps like
//! a failover.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::request::ChangeRequest;
use crate::basics::ids::{BrokerId, PartitionId, TopicId};
use crate::basics::input::TopicName;
use crate::basics::risk::Risk;
use crate::change::recovery::{PartitionRecovery, Unrecovered};
use crate::kafka::metadata::{NamedPartitions, Partition, PartitionSet, has_same_brokers};
use crate::settings::people::PersonSetting;

/// What a change does, step by step, and what it costs.
///
/// The digest of the plan covers everything here, so that people approve exactly what they have
/// seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangePlan {
    pub request: ChangeRequest,
    pub risk: Risk,
    pub steps: Vec<ChangeStep>,
    /// Runs at the end, also if the change is stopped: removes the throttle.
    pub finally: Option<ChangeStep>,
    pub preview: ChangePreview,
    pub warnings: Vec<ChangeWarning>,
}

impl ChangePlan {
    /// Returns the topics that have other settings afterwards. A throttle, which the change removes
    /// again, does not count.
    pub fn topics_with_new_settings(&self) -> BTreeSet<TopicId> {
        let lasting = self.steps.iter().filter_map(|step| match step {
            ChangeStep::ChangeSettings { settings } if self.finally.is_none() => Some(settings),
            _ => None,
        });
        lasting
            .flatten()
            .filter_map(|setting| setting.owner.topic())
            .collect()
    }

    /// Returns how many partitions get other replicas or leaders. Those that get both count twice.
    /// The partitions of a recovery are not counted, because a recovery never waits for other
    /// changes.
    pub fn partition_count(&self) -> usize {
        let count = |step: &ChangeStep| match step {
            ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                partitions.len()
            }
            _ => 0,
        };
        self.steps.iter().map(count).sum()
    }

    /// Returns whether the change waits for its turn, because only one moves partitions at a time. A
    /// demotion does not: it runs between the steps of the others.
    pub fn is_queued(&self) -> bool {
        self.request.demoted().is_none() && self.partition_count() > 0
    }

    /// Returns how much room the plan takes in the replicated state. The unit is the size of one
    /// moved partition. A recovered partition counts four times, because the plan also describes
    /// its surviving replicas.
    pub fn stored_size(&self) -> usize {
        self.partition_count() + 4 * self.recoveries().count()
    }

    /// Returns the partitions without a leader that the plan recovers.
    pub fn recoveries(&self) -> impl Iterator<Item = &PartitionRecovery> {
        self.steps.iter().flat_map(ChangeStep::recoveries)
    }

    /// Returns the new replicas of all partitions whose data the plan may move.
    pub fn replica_changes(&self) -> impl Iterator<Item = &ReplicaChange> {
        let steps = self.steps.iter().filter_map(|step| match step {
            ChangeStep::Reassign { partitions } => Some(partitions),
            _ => None,
        });
        steps.flatten()
    }

    /// Returns whether the plan gives partitions other leaders.
    pub fn moves_leaders(&self) -> bool {
        self.steps.iter().any(|step| match step {
            ChangeStep::MoveLeaders { .. } => true,
            step => step.moved_partitions().iter().any(|moved| {
                let preferred = moved.from.first();
                preferred.is_some_and(|leader| !moved.to.contains(leader))
            }),
        })
    }

    /// Returns whether the steps from this index on only move leaders.
    pub fn only_moves_leaders_from(&self, index: usize) -> bool {
        let mut remaining = self.steps.iter().skip(index);
        remaining.all(|step| matches!(step, ChangeStep::MoveLeaders { .. }))
    }

    /// Returns the topic that gets more partitions, and how many it then has.
    pub fn partition_total(&self) -> Option<(TopicId, usize)> {
        let [
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            },
        ] = self.steps.as_slice()
        else {
            return None;
        };
        let existing = usize::try_from(*existing).ok()?;
        Some((*topic, existing.saturating_add(replicas.len())))
    }

    /// Returns whether any step goes to Kafka. Otherwise, the change is done as soon as it starts.
    pub fn needs_kafka(&self) -> bool {
        self.steps
            .iter()
            .any(|step| !matches!(step, ChangeStep::ChangeTanist { .. }))
    }

    /// Returns whether Tanist can restore the replicas, leaders and settings from before. Deleted
    /// records stay deleted.
    pub fn can_undo(&self) -> bool {
        let adds = |step| {
            matches!(
                step,
                &ChangeStep::AddPartitions { .. } | &ChangeStep::CreateTopic(_)
            )
        };
        !self.steps.iter().any(adds)
            && self.tanist_setting().is_none()
            && !self.request.is_recovery()
    }

    /// Returns whether the plan changes the role or the token of a person.
    pub fn is_about_person(&self) -> bool {
        self.tanist_setting()
            .is_some_and(|(name, ..)| PersonSetting::from_name(name).is_some())
    }

    /// Returns the name, the old value and the new value if the plan changes a setting of Tanist
    /// itself.
    pub fn tanist_setting(&self) -> Option<(&String, &Option<String>, &Option<String>)> {
        match self.steps.as_slice() {
            [ChangeStep::ChangeTanist { name, from, to }] => Some((name, from, to)),
            _ => None,
        }
    }
}

/// One step of a change. Kafka responds to it within a second, and then moves data if it has to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
pub enum ChangeStep {
    /// Gives partitions other replicas (`AlterPartitionReassignments`). The step ends when all new
    /// replicas are in sync.
    Reassign { partitions: Vec<ReplicaChange> },
    /// Cancels reassignments (`AlterPartitionReassignments`). The partitions keep the replicas that
    /// they had before.
    CancelReassignments { partitions: PartitionSet },
    /// Reorders replicas, so that the first one leads, and elects it. Moves no data.
    MoveLeaders { partitions: Vec<ReplicaChange> },
    /// Puts the best replicas of partitions without a leader first (`AlterPartitionReassignments`),
    /// reads that order back, and elects them (`ElectLeaders`, unclean).
    Recover { partitions: Vec<PartitionRecovery> },
    /// Changes settings of topics and brokers (`IncrementalAlterConfigs`).
    ChangeSettings { settings: Vec<SettingChange> },
    /// Adds partitions to a topic that has `existing` ones (`CreatePartitions`).
    AddPartitions {
        topic: TopicId,
        existing: u32,
        replicas: Vec<Vec<BrokerId>>,
    },
    /// Creates a topic with these replicas for each partition (`CreateTopics`).
    CreateTopic(TopicToCreate),
    /// Changes a setting of Tanist itself, without Kafka. `None` is the value in the settings
    /// files.
    ChangeTanist {
        name: String,
        from: Option<String>,
        to: Option<String>,
    },
}

/// A new topic, with one list of replicas for each partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct TopicToCreate {
    #[serde(rename = "topic")]
    pub name: TopicName,
    pub replicas: Vec<Vec<BrokerId>>,
    pub settings: BTreeMap<String, String>,
}

/// The replica list of one partition before and after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaChange {
    pub partition: PartitionId,
    /// The replicas before the whole change. An undo restores them.
    pub from: Vec<BrokerId>,
    /// The first one is the preferred leader.
    pub to: Vec<BrokerId>,
}

/// The value of one Kafka setting before and after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingChange {
    pub owner: SettingOwner,
    pub name: String,
    /// The value before the whole change. `None` if the setting had its default.
    pub from: Option<String>,
    /// The new value. `None` returns the setting to its default.
    pub to: Option<String>,
}

/// The topic or the brokers to which a Kafka setting applies.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SettingOwner {
    Topic(TopicId),
    Broker(BrokerId),
    /// The cluster-wide default, which applies to all brokers that have no value of their own.
    AllBrokers,
}

impl SettingOwner {
    /// Returns the broker, or `None` for a topic and for the default of all brokers.
    pub fn broker(self) -> Option<BrokerId> {
        if let Self::Broker(broker) = self {
            Some(broker)
        } else {
            None
        }
    }

    /// Returns the topic, or `None` for a broker setting.
    pub fn topic(self) -> Option<TopicId> {
        match self {
            Self::Topic(topic) => Some(topic),
            Self::Broker(_) | Self::AllBrokers => None,
        }
    }
}

impl ReplicaChange {
    /// Returns whether the broker gains or loses its replica, or becomes or stops being the
    /// preferred leader.
    pub fn involves(&self, broker: BrokerId) -> bool {
        self.from.contains(&broker) != self.to.contains(&broker)
            || self.from.starts_with(&[broker]) != self.to.starts_with(&[broker])
    }

    /// Returns whether a broker gets a replica that it did not have.
    pub fn adds_replicas(&self) -> bool {
        self.added().next().is_some()
    }

    /// Returns `false` if only the order of the replicas changes.
    pub fn moves_replicas(&self) -> bool {
        self.adds_replicas() || self.removed().next().is_some()
    }

    /// Returns the old replicas, followed by the new ones.
    pub fn halfway(&self) -> Vec<BrokerId> {
        self.from.iter().copied().chain(self.added()).collect()
    }

    /// Returns whether the change removes the replica that leads the partition now.
    pub fn removes_leader_of(&self, partition: &Partition) -> bool {
        partition
            .leader
            .is_some_and(|leader| !self.to.contains(&leader))
    }

    /// Returns whether these are the old and the new replicas together, in any order.
    pub fn is_halfway(&self, replicas: &[BrokerId]) -> bool {
        has_same_brokers(replicas, &self.halfway())
    }

    /// Returns the brokers that get a new replica.
    pub fn added(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.to
            .iter()
            .copied()
            .filter(|broker| !self.from.contains(broker))
    }

    /// Returns the brokers that lose their replica.
    pub fn removed(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.from
            .iter()
            .copied()
            .filter(|broker| !self.to.contains(broker))
    }
}

impl ChangeStep {
    /// Returns the partitions that get other replicas or another leader.
    pub fn moved_partitions(&self) -> &[ReplicaChange] {
        match self {
            Self::Reassign { partitions } | Self::MoveLeaders { partitions } => partitions,
            _ => &[],
        }
    }

    /// Returns the partitions without a leader that this step recovers.
    pub fn recoveries(&self) -> &[PartitionRecovery] {
        match self {
            Self::Recover { partitions } => partitions,
            _ => &[],
        }
    }

    /// Returns the brokers whose own settings this step changes.
    pub fn configured_brokers(&self) -> BTreeSet<BrokerId> {
        let Self::ChangeSettings { settings } = self else {
            return BTreeSet::new();
        };
        settings
            .iter()
            .filter_map(|setting| setting.owner.broker())
            .collect()
    }

    /// Returns `false` only for a change of settings that lists no setting.
    pub fn is_not_empty(&self) -> bool {
        !matches!(self, Self::ChangeSettings { settings } if settings.is_empty())
    }

    /// Returns the kind of the step as one word, without its data.
    pub fn name(&self) -> &'static str {
        self.into()
    }
}

/// What people need to know before they approve.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangePreview {
    /// Bytes to move between brokers. `None` if the sizes of some replicas are unknown.
    pub bytes: Option<u64>,
    /// How fast new replicas may catch up, for each broker. Its throttle rate is this plus the
    /// traffic of the moved partitions.
    pub throttle_bytes_per_s: Option<u64>,
    /// The most that a broker sends or fetches to keep up with the producers of the moved
    /// partitions. 0 without a throttle.
    #[serde(default, skip_serializing_if = "crate::basics::json::is_default")]
    pub traffic_bytes_per_s: u64,
    /// The replication factor that the whole topic had, if the change sets another one. An undo
    /// also gives it to partitions that were added since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_factor: Option<u16>,
    /// The value that a topic has got from the brokers, if the change gives it one of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_default: Option<String>,
    /// How long the reassignment takes at the rate in `throttle_bytes_per_s`.
    pub seconds: Option<u64>,
    /// The fullest disk of the cluster after the change.
    pub fullest_disk: Option<DiskForecast>,
    /// The broker that sends or receives the most bytes of this change.
    pub busiest_broker: Option<(BrokerId, u64)>,
    /// The highest number of partitions that have the same broker as their preferred leader, before
    /// and after the change, in percent of the mean.
    pub leaders_percent: Option<(u32, u32)>,
    /// The fewest racks over which the replicas of any partition of the change are spread, before
    /// and after it. `None` if Kafka knows no racks.
    pub racks: Option<(u32, u32)>,
    /// What another retention means for the disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionForecast>,
}

/// How large a topic becomes if Kafka keeps its records for longer or shorter, at the present
/// traffic. Sizes include all replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetentionForecast {
    pub bytes_now: u64,
    /// `None` if the topic then grows forever.
    pub bytes_then: Option<u64>,
    /// How fast the topic grows, summed over all its replicas.
    pub bytes_per_s: u64,
    /// An estimate of the bytes that a shorter retention deletes. Tanist knows neither the age of
    /// the records nor the size of the segments. So it assumes that the records are spread evenly
    /// over the old retention time, and that segments are small. `None` if Kafka keeps more than
    /// before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_bytes_max: Option<u64>,
    /// Whether tiered storage has more records, which these sizes do not include.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tiered: bool,
}

/// How full a broker's disk is before a change, and is expected to be after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskForecast {
    pub broker: BrokerId,
    pub percent_before: u8,
    pub percent_after: u8,
}

/// A consequence that people may not expect.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeWarning {
    /// Records with the same key go to another partition afterwards.
    KeysMoveToOtherPartitions,
    /// Consumers that start at the end of a new partition miss the records that arrive there before
    /// they notice the partition.
    ConsumersMissRecords,
    /// Kafka Streams or Kafka Connect seems to own the topic, and may not accept other partitions.
    OwnedByApplication { application: String },
    /// These Kafka Streams applications read the topic, and their internal topics then have too few
    /// partitions.
    StopsStreams { applications: BTreeSet<String> },
    /// Kafka Streams applications own these internal topics, and it is not known whether they read
    /// the changed topic. If they do, the change can stop them.
    MayStopStreams { internal_topics: BTreeSet<String> },
    /// Partitions stop accepting acks=all writes as soon as one replica fails.
    NoReplicaToSpare { replicas: u16, min_isr: u16 },
    /// The cluster has too few brokers for the replicas that the profile asks for.
    FewerReplicas { wanted: u16, replicas: u16 },
    /// Several replicas of a partition are in the same rack.
    SharedRacks { partitions: u32 },
    /// Kafka deletes records that the new setting no longer keeps, such as those beyond a shorter
    /// retention.
    DeletesRecords,
    /// Kafka also deletes records from tiered storage that the new setting no longer keeps. Their
    /// number is not known.
    DeletesRemoteRecords,
    /// Kafka may elect a leader that lacks records. It does so at once for partitions without a
    /// leader.
    UncleanElections,
    /// Each of these partitions has more load than a broker's fair share, so moving it cannot
    /// balance the brokers. Only the producers can spread that load.
    HotPartitions { partitions: Vec<PartitionId> },
    /// The optimiser has found more moves than one change can make. The most useful ones come
    /// first.
    MoreMoves { partitions: u32 },
    /// The sizes of some replicas are unknown, so Tanist cannot tell how much data the change
    /// moves.
    SizesUnknown,
    /// The topic belongs to Kafka itself.
    InternalTopic,
    /// Tanist has not read the setting, so an undo returns it to its default.
    OldValueUnknown,
    /// Producers that send larger batches of records get errors.
    RefusesLargeBatches,
    /// Kafka acknowledges a write when fewer replicas have it.
    FewerAcks,
    /// Kafka writes many small files, and brokers can run out of file descriptors.
    ManyFiles,
    /// Producers that send records with older or later timestamps get errors.
    RefusesTimestamps,
    /// These partitions have no leader. If `min.insync.replicas` changes, Kafka forgets which of
    /// their replicas have all acknowledged records. Those replicas are on `brokers`.
    ForgetsCompleteReplicas {
        partitions: NamedPartitions,
        brokers: BTreeSet<BrokerId>,
    },
    /// At the present traffic, this broker's disk fills up within this time. `fits_ms` is the
    /// longest retention that leaves enough space.
    DiskFills {
        broker: BrokerId,
        within_s: u64,
        fits_ms: Option<u64>,
    },
    /// Tanist no longer replaces leaders that fail.
    EndsFailover,
    /// Tanist may then send the request for a fast failover, which Kafka does not document.
    AllowsFastFailover,
    /// A demoted broker continues to lead these partitions, because no other replica can.
    KeepsLeading { partitions: NamedPartitions },
    /// A recovery leaves these partitions without a leader.
    NotRecovered(Unrecovered),
    /// Somebody has changed these settings or partitions since the original change. The undo leaves
    /// them alone, and restores only the rest.
    ChangedSince(ChangedSince),
}

impl ChangeWarning {
    /// Returns whether this warning makes the change need a person's approval, even if the change
    /// can be undone. That is so if writes can fail or records can be lost before anybody undoes
    /// it.
    pub fn needs_approval(&self) -> bool {
        match self {
            Self::NoReplicaToSpare { .. }
            | Self::DeletesRecords
            | Self::DeletesRemoteRecords
            | Self::StopsStreams { .. }
            | Self::MayStopStreams { .. }
            | Self::UncleanElections
            | Self::DiskFills { .. }
            | Self::RefusesLargeBatches
            | Self::ManyFiles
            | Self::RefusesTimestamps
            | Self::ForgetsCompleteReplicas { .. }
            | Self::FewerAcks => true,
            Self::KeysMoveToOtherPartitions
            | Self::ConsumersMissRecords
            | Self::OwnedByApplication { .. }
            | Self::FewerReplicas { .. }
            | Self::SharedRacks { .. }
            | Self::HotPartitions { .. }
            | Self::MoreMoves { .. }
            | Self::SizesUnknown
            | Self::KeepsLeading { .. }
            | Self::NotRecovered(_)
            | Self::InternalTopic
            | Self::OldValueUnknown
            | Self::AllowsFastFailover
            // Ending failovers needs no approval, because people must be able to stop Tanist at
            // once.
            | Self::EndsFailover
            | Self::ChangedSince(_) => false,
        }
    }
}

/// The settings and partitions that an undo leaves alone, because somebody has changed them again
/// since the original change.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub struct ChangedSince {
    /// The name of each setting with its topic or broker, such as "retention.ms of orders".
    pub settings: Vec<String>,
    /// Partitions that have other replicas now.
    pub partitions: NamedPartitions,
}

/// Which part of a change a plan carries out.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ChangeStage {
    /// The step with this index.
    Step(u16),
    /// Adjusts the throttle: the traffic of the moved partitions has risen, or other replicas have
    /// fallen behind or caught up. `bytes_per_s` is the part of the rates that is for catching up.
    Throttle {
        bytes_per_s: u64,
    },
    /// Cancels reassignments, because the change is paused or they must not end now. If the change
    /// has stopped, then restores the replica lists.
    StopReassigning,
    Cleanup,
}
