//! The rows and faults of `bench-clients`, and the order of their runs.

use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::BrokerId;
use crate::client::BatchLoad;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;

/// The default of `broker.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Leaders look for slow followers twice in each `replica.lag.time.max.ms`.
const ISR_CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// librdkafka looks for a new leader this often.
const LEADER_QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// Who reacts to the fault, and with which settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Row {
    /// Kafka alone, with default settings
    #[strum(to_string = "Kafka alone")]
    Stock,
    /// Kafka alone, with a session timeout of 3 s and the timeouts that Tanist recommends
    #[strum(to_string = "Kafka alone, tuned")]
    Tuned,
    /// Tanist in mode `auto`, with default settings everywhere
    #[strum(to_string = "Tanist")]
    Tanist,
    /// Tanist in mode `auto`, with the timeouts that it recommends for brokers and clients
    #[strum(to_string = "Tanist, short timeouts")]
    Recommended,
    /// Like `tanist`, with an `isolate.command` that kills the broker
    #[strum(to_string = "Tanist, with `isolate.command`")]
    Isolate,
}

impl Row {
    pub(super) const IN_README: [Self; 4] =
        [Self::Stock, Self::Tuned, Self::Tanist, Self::Recommended];

    pub(super) fn has_trio(self) -> bool {
        !matches!(self, Self::Stock | Self::Tuned)
    }

    /// Tuned Kafka gets them too. Otherwise, their gain would count as that of Tanist.
    pub(super) fn has_recommended_timeouts(self) -> bool {
        matches!(self, Self::Tuned | Self::Recommended)
    }
}

/// Each text completes the words "producers wait when".
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
pub(super) enum BrokerFault {
    #[strum(to_string = "a broker crashes")]
    Kill,
    #[strum(to_string = "a host is lost")]
    HostLost,
    #[strum(to_string = "the active controller's host is lost")]
    ControllerHostLost,
    #[strum(to_string = "a broker hangs")]
    Hang,
    #[strum(to_string = "a disk hangs")]
    DiskFreeze,
    #[strum(to_string = "followers cannot reach a leader")]
    ReplicationFreeze,
    #[strum(to_string = "a follower stops fetching")]
    FetchFreeze,
    #[strum(to_string = "a zone is cut off for 6 s")]
    ZoneCut,
    #[strum(to_string = "a disk hangs under 16 more producers")]
    DiskFreezeCrowded,
    #[strum(to_string = "clients cannot reach a broker")]
    ClientFreeze,
    #[strum(to_string = "a broker responds after 0.6 s")]
    ClientDelay,
    #[strum(to_string = "a broker crashes beside 150 partitions")]
    #[value(name = "kill-among-150")]
    KillAmong150,
    #[strum(to_string = "a broker crashes beside 10,000 partitions")]
    #[value(name = "kill-among-10000")]
    KillAmong10000,
    #[strum(to_string = "a broker crashes beside 30,000 partitions")]
    #[value(name = "kill-among-30000")]
    KillAmong30000,
    #[strum(to_string = "a broker crashes with 3,000 replicated partitions")]
    KillReplicated,
    #[strum(to_string = "a broker crashes with 600 partitions in use")]
    KillInUse,
    #[strum(to_string = "a broker crashes with the active controller")]
    KillWithController,
    #[strum(to_string = "a broker crashes with 2,000 idle partitions")]
    KillLarge,
    #[strum(to_string = "a broker crashes while a follower lags")]
    KillWithLag,
    #[strum(to_string = "a broker crashes with 6 probed partitions")]
    KillProbed,
    #[strum(to_string = "a broker crashes with 500 probed partitions")]
    KillProbedMany,
    #[strum(to_string = "a broker hangs with 6 probed partitions")]
    HangProbed,
    #[strum(to_string = "a broker hangs with 500 probed partitions")]
    HangProbedMany,
}

impl BrokerFault {
    pub(super) const IN_README: [Self; 7] = [
        Self::Kill,
        Self::HostLost,
        Self::Hang,
        Self::DiskFreeze,
        Self::ReplicationFreeze,
        Self::FetchFreeze,
        Self::ZoneCut,
    ];

    /// Returns to how many partitions of the broker new connections write after the fault. Most
    /// runs have none, because the probe's requests would disturb the connected clients.
    pub(super) fn probed_partitions(self) -> Option<usize> {
        match self {
            Self::KillProbed | Self::HangProbed => Some(6),
            Self::KillProbedMany | Self::HangProbedMany => Some(500),
            _ => None,
        }
    }

    fn is_kill(self) -> bool {
        self.injected_kind() == Some("kill")
    }

    /// Returns the name of the lab's fault. `None` for a lost host or a cut-off zone.
    pub(super) fn injected_kind(self) -> Option<&'static str> {
        Some(match self {
            Self::HostLost | Self::ControllerHostLost | Self::ZoneCut => return None,
            Self::Kill
            | Self::KillAmong150
            | Self::KillAmong10000
            | Self::KillAmong30000
            | Self::KillReplicated
            | Self::KillInUse
            | Self::KillWithController
            | Self::KillLarge
            | Self::KillWithLag
            | Self::KillProbed
            | Self::KillProbedMany => "kill",
            Self::Hang | Self::HangProbed | Self::HangProbedMany => "hang",
            Self::DiskFreeze | Self::DiskFreezeCrowded => "disk-freeze",
            Self::ReplicationFreeze => "replication-freeze",
            Self::FetchFreeze => "fetch-freeze",
            Self::ClientFreeze => "client-freeze",
            Self::ClientDelay => "client-delay",
        })
    }

    fn other_partitions(self) -> Option<OtherPartitions> {
        match self {
            Self::KillLarge => Some(OtherPartitions::LedByVictim(2_000)),
            Self::KillReplicated => Some(OtherPartitions::Replicated(3_000)),
            Self::KillInUse => Some(OtherPartitions::InUse),
            Self::KillAmong150 => Some(OtherPartitions::OnOtherBrokers(150)),
            Self::KillAmong10000 => Some(OtherPartitions::OnOtherBrokers(10_000)),
            Self::KillAmong30000 => Some(OtherPartitions::OnOtherBrokers(30_000)),
            _ => None,
        }
    }

    pub(super) fn loses_host(self) -> bool {
        matches!(self, Self::HostLost | Self::ControllerHostLost)
    }
}

/// The partitions beside those of the clients, with their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OtherPartitions {
    /// In one topic.
    LedByVictim(usize),
    /// In topics of 25, on all three brokers.
    Replicated(u32),
    /// In topics of 25 with one replica, on two more brokers.
    OnOtherBrokers(u32),
    /// See [`crate::client::Background`].
    InUse,
}

/// Runs can share a cluster if they need the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClusterKind {
    pub(super) has_hosts: bool,
    pub(super) has_combined_nodes: bool,
    pub(super) other_partitions: Option<OtherPartitions>,
    pub(super) probed_partitions: Option<usize>,
    pub(super) has_short_sessions: bool,
    pub(super) has_recommended_timeouts: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PlannedRun {
    pub(super) row: Row,
    pub(super) fault: BrokerFault,
    /// Counts from 1.
    pub(super) round: u32,
}

impl PlannedRun {
    pub(super) fn key(&self) -> String {
        format!("{:?} {:?} #{}", self.row, self.fault, self.round)
    }

    pub(super) fn cluster_kind(self) -> ClusterKind {
        ClusterKind {
            has_hosts: self.fault.loses_host(),
            has_combined_nodes: self.fault.loses_host()
                || self.fault == BrokerFault::KillWithController,
            other_partitions: self.fault.other_partitions(),
            probed_partitions: self.fault.probed_partitions(),
            has_short_sessions: self.row == Row::Tuned,
            has_recommended_timeouts: self.row.has_recommended_timeouts(),
        }
    }

    /// Returns how long the nodes must see the traffic before the fault. They need three readings
    /// of the log end offsets for a gray failure, and six to know that the traffic is steady.
    pub(super) fn lead_time(self) -> Duration {
        if !self.row.has_trio() {
            return Duration::ZERO;
        }

        let readings = match self.fault {
            BrokerFault::Kill
            | BrokerFault::KillWithController
            | BrokerFault::KillWithLag
            | BrokerFault::KillProbed
            | BrokerFault::KillProbedMany
            | BrokerFault::Hang
            | BrokerFault::HangProbed
            | BrokerFault::HangProbedMany
            | BrokerFault::HostLost
            | BrokerFault::ControllerHostLost => 1,
            BrokerFault::KillLarge => 6,
            // Each partition must have got a record.
            BrokerFault::KillInUse => 9,
            _ => 3,
        };
        LOG_END_OFFSET_INTERVAL * readings
    }

    /// Returns a further delay, so that each round meets the deciding timer at another moment.
    /// Steps of the golden ratio cover its period evenly after any number of rounds.
    pub(super) fn phase(self) -> Duration {
        let period = match (self.row, self.fault) {
            (Row::Stock, BrokerFault::FetchFreeze) => ISR_CHECK_INTERVAL,
            (Row::Stock | Row::Tuned, _) => HEARTBEAT_INTERVAL,
            (_, fault) if fault.is_kill() => LEADER_QUERY_INTERVAL,
            _ => LOG_END_OFFSET_INTERVAL,
        };
        period * (self.round * 618 % 1_000) / 1_000
    }

    /// Returns the follower that lags in [`BrokerFault::KillWithLag`]. They take turns.
    pub(super) fn slow_follower(self) -> BrokerId {
        let [odd, even] = BatchLoad::FOLLOWERS;
        if self.round.is_multiple_of(2) {
            even
        } else {
            odd
        }
    }

    fn is_useful(self) -> bool {
        // The command cannot reach a lost host.
        if self.row == Row::Isolate && self.fault.loses_host() {
            return false;
        }

        // These runs take over a minute, and are not in the README.
        let runs_once =
            self.fault == BrokerFault::ControllerHostLost && !self.row.has_recommended_timeouts();
        self.round == 1 || !runs_once
    }
}

/// Returns the runs round by round, so that a stopped benchmark leaves a whole table.
pub(super) fn plan(rows: &[Row], faults: &[BrokerFault], rounds: u32) -> Vec<PlannedRun> {
    let mut all = Vec::new();
    for round in 1..=rounds {
        let mut runs: Vec<PlannedRun> = Vec::new();
        for &fault in faults {
            runs.extend(rows.iter().map(|&row| PlannedRun { row, fault, round }));
        }
        runs.retain(|run| run.is_useful());
        runs.sort_by_key(|run| run.cluster_kind());

        // A round begins on the last cluster of the round before. This also changes which runs get
        // the cold JVMs of a new cluster.
        if round.is_multiple_of(2) {
            runs.reverse();
        }
        all.extend(runs);
    }

    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_whole_and_share_clusters() {
        let mut runs = plan(&Row::IN_README, &BrokerFault::IN_README, 2);
        assert_eq!(runs.len(), 56);
        assert!(runs.is_sorted_by_key(|run| run.round));

        runs.dedup_by_key(|run| run.cluster_kind());
        assert_eq!(runs.len(), 11);
    }

    #[test]
    fn ten_kills_cover_the_timer_of_librdkafka() {
        let runs = plan(&[Row::Tanist], &[BrokerFault::Kill], 10);
        let mut tenths: Vec<u128> = runs
            .iter()
            .map(|run| run.phase().as_millis() / 100)
            .collect();
        tenths.sort_unstable();
        assert!(tenths.into_iter().eq(0..10));
    }

    #[test]
    fn five_rounds_meet_each_second_between_two_readings() {
        let runs = plan(&[Row::Tanist], &[BrokerFault::FetchFreeze], 5);
        let seconds: Vec<u64> = runs.iter().map(|run| run.phase().as_secs()).collect();
        assert_eq!(seconds, [3, 1, 4, 2, 0]);
    }
}
