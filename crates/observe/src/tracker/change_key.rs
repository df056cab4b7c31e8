//! Decides whether a node's observations have changed enough to send the other nodes a report at
//! once. A `ChangeKey` holds the parts that matter for one broker.
//!
//! Counters that only grow are left out. The regular report contains them.

use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::observation::{
    ClientTraffic, Fact, MetadataLag, MetadataLagState, Reachability,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ChangeKey {
    pub(super) broker: BrokerId,
    pub(super) reachability: Reachability,
    metadata_lag: Condition,
    metadata_records: u32,
    progress: Condition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    Unknown,
    Good,
    Bad,
}

/// The brokers whose observations a fact can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AffectedBrokers {
    NoBroker,
    One(BrokerId),
    All,
}

/// The `ChangeKey` of each affected broker before an observation is processed. The first key is
/// stored outside the `Vec`, because most observations are about one broker and then need no
/// allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PreviousState {
    first: Option<ChangeKey>,
    others: Vec<ChangeKey>,
    pub(super) local_health: u8,
}

impl ChangeKey {
    pub(super) fn new(
        broker: BrokerId,
        reachability: Reachability,
        metadata_lag: MetadataLag,
        progress: ClientTraffic,
    ) -> Self {
        Self {
            broker,
            reachability,
            metadata_lag: match metadata_lag.state {
                MetadataLagState::Unknown => Condition::Unknown,
                MetadataLagState::CaughtUp => Condition::Good,
                MetadataLagState::Lagging(_) | MetadataLagState::Missing => Condition::Bad,
            },
            // Each metadata record can change a decision about an unreachable broker.
            metadata_records: if reachability.is_unreachable() {
                metadata_lag.records_since_unreachable
            } else {
                0
            },
            progress: match progress {
                ClientTraffic::Unknown => Condition::Unknown,
                ClientTraffic::None | ClientTraffic::Stopped => Condition::Bad,
                ClientTraffic::Active(_) => Condition::Good,
            },
        }
    }
}

impl AffectedBrokers {
    pub(super) fn from_fact(fact: &Fact) -> Self {
        match fact {
            Fact::LocalHealth(_)
            | Fact::Sample(_)
            | Fact::FreshLogEndOffsets(_)
            | Fact::SurvivingReplicas(_)
            | Fact::Forwarded { .. }
            | Fact::LogDirs(_)
            | Fact::NewConnection { .. }
            | Fact::Reassignments { .. }
            | Fact::TopicSettings { .. }
            | Fact::BrokerSettings { .. }
            | Fact::LeaderEpochEnds(_)
            | Fact::Release { .. }
            | Fact::LateResponse(_) => Self::NoBroker,
            Fact::Ping { .. }
            | Fact::Connection { .. }
            | Fact::ClusterMetadata(_)
            | Fact::Quorum(_)
            | Fact::Offsets(_)
            | Fact::Unavailable { .. } => fact.broker().map_or(Self::All, Self::One),
        }
    }
}

impl PreviousState {
    pub(super) fn new(mut keys: impl Iterator<Item = ChangeKey>, local_health: u8) -> Self {
        Self {
            first: keys.next(),
            others: keys.collect(),
            local_health,
        }
    }

    /// Returns the keys in the order of the broker IDs.
    pub(super) fn change_keys(&self) -> impl Iterator<Item = ChangeKey> {
        self.first.iter().chain(&self.others).copied()
    }

    pub(super) fn reachability_of(&self, broker: BrokerId) -> Option<Reachability> {
        if let Some(first) = self.first
            && first.broker == broker
        {
            return Some(first.reachability);
        }

        let index = self
            .others
            .binary_search_by_key(&broker, |key| key.broker)
            .ok()?;
        self.others.get(index).map(|key| key.reachability)
    }
}
