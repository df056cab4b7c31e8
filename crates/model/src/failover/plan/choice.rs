//! The candidates for the leadership of a partition, with their scores or the reason why they are
//! not eligible.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, Rack};
use crate::basics::json::is_default;
use crate::kafka::metadata::PartitionSet;

/// The candidates of partitions for which the result is the same.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeaderChoice {
    pub partitions: PartitionSet,
    /// `None` if no replica is eligible.
    pub chosen: Option<BrokerId>,
    /// The broker that Kafka would elect: the first in-sync replica in the list that is not on the
    /// failed broker.
    pub kafka_choice: Option<BrokerId>,
    pub candidates: Vec<Candidate>,
    /// Which log end offsets the lags come from. `None` if no candidate has a score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end_offsets: Option<LogEndOffsetsAge>,
    /// The records that the chosen broker lacks although another follower has them, in all
    /// partitions where that is more than the noise.
    #[serde(default, skip_serializing_if = "is_default")]
    pub records_given_up: u64,
}

impl LeaderChoice {
    /// Returns `None` if the broker has no replica of these partitions.
    pub fn candidate(&self, broker: BrokerId) -> Option<&Candidate> {
        self.candidates
            .iter()
            .find(|candidate| candidate.broker == broker)
    }

    /// Returns the best eligible broker that was not chosen.
    pub fn next_best(&self) -> Option<BrokerId> {
        let mut scores = Vec::new();
        for other in &self.candidates {
            if Some(other.broker) != self.chosen {
                scores.extend(other.score().map(|score| (other.broker, score)));
            }
        }
        let best = scores
            .iter()
            .min_by_key(|(broker, score)| score.key(*broker));
        best.map(|(broker, _)| *broker)
    }
}

/// When the log end offsets of a partition's followers were read.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LogEndOffsetsAge {
    /// At the same moment, after the leader had failed.
    Fresh,
    /// In the regular readings, up to some seconds ago and apart.
    Old,
}

/// A replica that was considered as the next leader of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Candidate {
    pub broker: BrokerId,
    pub result: CandidateResult,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<Rack>,
    /// How many partitions the broker led before the plan.
    pub partitions_led: u32,
    /// How many records the replica is behind the longest surviving log, in the partition of the
    /// choice where it lags most. `None` if it is not eligible, or if one of its lags is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_records_max: Option<u64>,
}

impl Candidate {
    /// Returns `None` if the candidate is not eligible.
    pub fn score(&self) -> Option<Score> {
        match self.result {
            CandidateResult::Score(score) => Some(score),
            CandidateResult::Ineligible(_) => None,
        }
    }
}

/// A candidate's score, or the reason why it must not lead.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CandidateResult {
    Score(Score),
    Ineligible(Ineligible),
}

/// The parts of a candidate's score. Lower is better. 1000 permille is the worst value of a part,
/// except for the incoming bytes.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct Score {
    pub promotion: Promotion,
    pub shares_failed_rack: FailedRack,
    pub lag: Lag,
    /// Whether the broker responds slowly, while most others do not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_slow: bool,
    /// Whether the broker has failed a short time ago, and may well do so again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_failed_recently: bool,
    /// Leaders in the candidate's rack above an even share. The failed broker's rack adds to it.
    pub rack_permille: u32,
    /// Leaders on the broker above an even share.
    pub load_permille: u32,
    /// Incoming bytes of the broker's leaders above an even share. 0 if unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes_in_permille: u32,
    /// Leaders of internal topics on the broker above an even share. 0 if the partition is not
    /// internal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub internal_partitions_permille: u32,
    /// How long the broker has been silent, relative to its timeout.
    pub health_permille: u32,
    /// The weighted average of load (the worst of its three measures), rack and health.
    pub weighted_permille: u32,
    /// The position in the original replica list.
    pub position: u16,
}

impl Score {
    /// Returns all that counts more than lag: whether the candidate is suspected, and whether its
    /// whole rack is failing. Lower is better.
    ///
    /// A person's preference counts only after lag, because it must not cost records.
    pub fn standing(&self) -> (bool, bool) {
        (
            self.promotion == Promotion::LastResort,
            self.shares_failed_rack == FailedRack::Failing,
        )
    }

    /// Returns the sort key: the best candidate comes first, and the broker ID resolves ties.
    ///
    /// Among suspected brokers that do not lag, it is the one that Kafka would elect. Nothing shows
    /// which of them works, so any other choice could be worse than Kafka alone.
    pub fn key(&self, broker: BrokerId) -> impl Ord + use<> {
        let is_suspected = self.promotion == Promotion::LastResort;
        let suitability = if is_suspected {
            (false, 0)
        } else {
            (self.has_failed_recently, self.weighted_permille)
        };
        (
            self.standing(),
            self.lag,
            self.is_slow && !is_suspected,
            self.promotion,
            suitability,
            self.position,
            broker,
        )
    }
}

/// How a candidate's log compares with the longest one among those of the same
/// [standing](Score::standing).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Lag {
    /// It lacks no more records than a healthy follower can.
    WithinNoise,
    Behind,
    /// Its log end offset is from an older leader epoch.
    Unknown,
}

/// How much a broker is wanted as a leader, according to people and to suspicions.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Promotion {
    Prefer,
    Neutral,
    /// A person has set this, or has demoted the broker.
    PreferNot,
    /// The broker has failed as a leader, and nothing has shown since that it is repaired.
    LastResort,
}

/// Whether a candidate is in the same rack as the failed broker.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum FailedRack {
    No,
    Yes,
    /// Several brokers of this rack are failing, so the candidate may be the next.
    Failing,
}

/// Why a replica must not become the leader.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Ineligible {
    FailedBroker,
    /// The replica is neither in the ISR nor, if the ISR is empty, in the ELR.
    NotInIsr,
    LogEndOffsetUnknown,
    /// No majority of the nodes can reach the broker.
    Unreachable,
    /// The broker responds to pings but lags in the metadata log: its disk has stalled, or it is
    /// cut off from the controllers.
    MetadataLagging,
    /// The broker responds, but a majority of the nodes sees that it does not do its work.
    GrayFailure,
    /// The broker is suspected, and Kafka alone would leave the partition with its present leader.
    Suspected,
    NotActive,
    /// The operator has excluded the broker (`never`).
    ExcludedBySetting,
    Maintenance,
    Cordoned,
    Reassigning,
    StaleMetadata,
    /// A follower does not fetch, and an election would restart Kafka's wait for it. The old
    /// leader may only be pausing.
    FollowerStalled,
    /// The leader may still run, and the number of missing records is unknown or a follower is too
    /// far behind.
    MissingRecordsUnknown,
    /// The partition has returned to the failed broker after each of two failovers.
    KeepsReturning,
    /// The leader is only silent and may be pausing, and has too many busier partitions.
    MayOnlyPause,
    /// A replication throttle would keep a follower from fetching from a new leader, and no crash
    /// of the old leader is confirmed.
    FollowerThrottled,
}
