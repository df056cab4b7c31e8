//! Explains why a broker was chosen as the new leader, from the scores that the plan has recorded.

use std::collections::BTreeMap;

use super::choice::{FailedRack, Lag, LeaderChoice, Promotion, Score};
use crate::basics::ids::BrokerId;

/// Why the chosen broker has won.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WinReason {
    OnlyCandidate,
    /// The chosen broker was better than this next best candidate, which had this drawback.
    BetterThan(BrokerId, Drawback),
}

/// Why an eligible candidate has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drawback {
    /// The candidate is less wanted as a leader than the winner, because of a person's preference
    /// or a suspicion.
    Promotion(Promotion),
    FailingRack,
    /// The candidate lacks more records than the winner. The value is `None` if its lag was not
    /// recorded.
    Behind(Option<LargestLag>),
    UnknownLogEndOffset,
    Slow,
    /// Both the candidate and the winner were suspected, and the candidate comes later in the
    /// replica list.
    AlsoSuspected,
    FailedRecently,
    RackOfFailedBroker,
    Load {
        loser: Score,
        winner: Score,
    },
    Tie,
}

/// How far a broker is behind in the partitions of one plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LargestLag {
    pub records: u64,
    /// In how many partitions it is behind.
    pub partitions: usize,
}

/// Explains the choices of leaders in one plan. All explanations use a broker's largest lag in the
/// plan, so that partitions with the same drawback get the same reason.
pub struct Reasons {
    behind: BTreeMap<BrokerId, LargestLag>,
}

impl Reasons {
    pub fn new(choices: &[LeaderChoice]) -> Self {
        let mut behind: BTreeMap<_, LargestLag> = BTreeMap::new();
        for choice in choices {
            for candidate in &choice.candidates {
                if candidate
                    .score()
                    .is_some_and(|score| score.lag == Lag::Behind)
                    && let Some(records) = candidate.lag_records_max
                {
                    let largest = behind.entry(candidate.broker).or_default();
                    largest.records = records.max(largest.records);
                    largest.partitions += choice.partitions.len();
                }
            }
        }
        Self { behind }
    }

    /// Returns why the chosen broker has won. Returns `None` if it has won only by its lower load,
    /// or in a tie.
    pub fn other_than_load(&self, choice: &LeaderChoice) -> Option<WinReason> {
        let Some(loser) = choice.next_best() else {
            return Some(WinReason::OnlyCandidate);
        };
        match self.drawback(choice, loser)? {
            Drawback::Load { .. } | Drawback::Tie => None,
            other => Some(WinReason::BetterThan(loser, other)),
        }
    }

    /// Returns why `broker` has lost to the chosen broker: the first criterion in which their
    /// scores differ, in the order of [`Score::key`]. Returns `None` unless both have a score.
    pub fn drawback(&self, choice: &LeaderChoice, broker: BrokerId) -> Option<Drawback> {
        let winner = choice.candidate(choice.chosen?)?.score()?;
        let loser = choice.candidate(broker)?.score()?;

        let is_suspected = |score: Score| score.promotion == Promotion::LastResort;

        Some(if is_suspected(loser) != is_suspected(winner) {
            Drawback::Promotion(loser.promotion)
        } else if loser.standing() != winner.standing() {
            Drawback::FailingRack
        } else if loser.lag != winner.lag {
            match loser.lag {
                Lag::WithinNoise | Lag::Behind => {
                    Drawback::Behind(self.behind.get(&broker).copied())
                }
                Lag::Unknown => Drawback::UnknownLogEndOffset,
            }
        } else if loser.is_slow != winner.is_slow && !is_suspected(loser) {
            Drawback::Slow
        } else if loser.promotion != winner.promotion {
            Drawback::Promotion(loser.promotion)
        } else if is_suspected(loser) {
            Drawback::AlsoSuspected
        } else if loser.has_failed_recently != winner.has_failed_recently {
            Drawback::FailedRecently
        } else if loser.shares_failed_rack == FailedRack::Yes
            && winner.shares_failed_rack == FailedRack::No
            && loser.rack_permille > winner.rack_permille
        {
            Drawback::RackOfFailedBroker
        } else if loser.weighted_permille != winner.weighted_permille {
            Drawback::Load { loser, winner }
        } else {
            Drawback::Tie
        })
    }
}
