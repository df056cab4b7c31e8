//! The candidates for the leadership of a partition, with their scores or the reason why they are
//! not eligible.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, Rack};
use crate::basics::json::is_default;
use crate::kafka::metadata::PartitionSet;

/// The choice of a new leader for a group of partitions that have the same candidates and the same
/// result.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeaderChoice {
    pub partitions: PartitionSet,
    /// `None` if no replica is eligible.
    pub chosen: Option<BrokerId>,
    /// The broker that Kafka would elect: the first in-sync replica in the list that is not on the
    /// failed broker.
    pub kafka_choice: Option<BrokerId>,
    pub candidates: Vec<Candidate>,
    /// Whether the candidates' lags come from fresh or from older log end offsets. `None` if no
    /// candidate has a score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end_offsets: Option<LogEndOffsetsAge>,
    /// How many records the chosen broker lacks although another follower has them. The sum leaves
    /// out partitions in which it lacks no more than a healthy follower can.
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
    /// The offsets of all followers were read at the same moment, after the leader had failed.
    Fresh,
    /// The offsets come from the regular readings. They can be some seconds old, and were not read
    /// at the same moment.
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
    /// The most records by which this replica is behind the longest surviving log, in any partition
    /// of the choice. `None` if the replica is not eligible, or if one of its lags is unknown.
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
    /// How far the number of leaders in the candidate's rack is above an even share. The value is
    /// higher if the failed broker is in the same rack.
    pub rack_permille: u32,
    /// How far the number of partitions that the broker leads is above an even share.
    pub load_permille: u32,
    /// How far the incoming bytes of the partitions that the broker leads are above an even share.
    /// 0 if unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes_in_permille: u32,
    /// How far the number of internal partitions that the broker leads is above an even share. 0 if
    /// the partition to lead is not internal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub internal_partitions_permille: u32,
    /// How long the broker has been silent, relative to its timeout.
    pub health_permille: u32,
    /// The weighted average of the parts for load, rack and health. The load is the highest of
    /// `load_permille`, `bytes_in_permille` and `internal_partitions_permille`.
    pub weighted_permille: u32,
    /// The position in the original replica list.
    pub position: u16,
}

impl Score {
    /// Returns the two criteria that rank candidates before their lag does: whether the candidate
    /// is suspected, and whether its whole rack is failing. Lower is better.
    ///
    /// A person's preference for a broker is not among them. It ranks after the lag, because it
    /// must not cost records.
    pub fn standing(&self) -> (bool, bool) {
        (
            self.promotion == Promotion::LastResort,
            self.shares_failed_rack == FailedRack::Failing,
        )
    }

    /// Returns the parts of the score apart from rack, load and health. Candidates that agree in them
    /// are equally safe leaders, so a choice among them is not worth changing.
    pub fn without_load(&self) -> impl Eq + use<> {
        (
            self.standing(),
            self.lag,
            self.is_slow,
            self.promotion,
            self.has_failed_recently,
        )
    }

    /// Returns the sort key: the best candidate comes first, and the broker ID resolves ties.
    ///
    /// Among suspected brokers that do not lag, the one that Kafka would elect comes first. Nothing
    /// shows which of them works, so any other choice could be worse than Kafka alone.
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

/// How a candidate's log compares with the longest log among the candidates of the same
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

/// How much a broker is wanted as a leader. It depends on people's preferences, and on whether
/// Tanist suspects the broker.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Promotion {
    Prefer,
    Neutral,
    /// A person has asked that other brokers are preferred, or has demoted the broker.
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
    /// The broker is suspected: it has failed as a leader, and may not be repaired. Tanist does not
    /// elect it while the failed leader is still worth waiting for.
    Suspected,
    NotActive,
    /// The operator has excluded the broker (`never`).
    ExcludedBySetting,
    Maintenance,
    Cordoned,
    Reassigning,
    StaleMetadata,
    /// A follower of the partition does not fetch. An election would restart the time until Kafka
    /// drops that follower from the ISR, and the old leader may only be pausing.
    FollowerStalled,
    /// An election could delete too many records. The old leader may still run, and either the
    /// number of missing records is unknown or a follower is too far behind.
    MissingRecordsUnknown,
    /// Tanist has moved the partition away from the failed broker twice, and its leadership has
    /// returned to that broker each time.
    KeepsReturning,
    /// The leader is only silent and may be pausing. Tanist then moves only its busiest partitions
    /// at first, and this partition is not among them.
    MayOnlyPause,
    /// A replication throttle would keep a follower from fetching from a new leader, and no crash
    /// of the old leader is confirmed.
    FollowerThrottled,
}
