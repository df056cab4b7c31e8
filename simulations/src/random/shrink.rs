//! Reduces a failing run: removes as many episodes as possible while the same invariant is
//! violated.

use std::time::Duration;

use super::{Episode, RandomWorld};
use crate::checks::Violation;

/// The most replays that are spent on shrinking one failing run.
const RUNS_MAX: u32 = 200;

/// The episodes that are left after shrinking, and the violation that they still cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShrunkRun {
    pub episodes: Vec<Episode>,
    pub violation: Violation,
    pub runs: u32,
}

/// Plays the world again with fewer and fewer episodes, while it violates the same invariant.
pub fn shrink(plan: &RandomWorld, episodes: Vec<Episode>, violation: Violation) -> ShrunkRun {
    let mut shrunk = ShrunkRun {
        episodes,
        violation,
        runs: 0,
    };

    // Episodes after the failure cannot have caused it. `failed_at` includes the quiet phase at the
    // beginning, so this keeps a few more.
    let failed_at = Duration::from_micros(shrunk.violation.at.0);
    let before: Vec<Episode> = shrunk
        .episodes
        .iter()
        .filter(|episode| episode.at <= failed_at)
        .cloned()
        .collect();

    shrunk.keep_if_failing(plan, before);
    let mut size = shrunk.episodes.len().div_ceil(2).max(1);
    loop {
        let mut start = 0;
        while start < shrunk.episodes.len() && shrunk.runs < RUNS_MAX {
            let end = start.saturating_add(size);
            let mut fewer = shrunk.episodes.clone();
            fewer.drain(start..end.min(fewer.len()));
            if !shrunk.keep_if_failing(plan, fewer) {
                start = end;
            }
        }

        if size == 1 || shrunk.runs >= RUNS_MAX {
            return shrunk;
        }

        size = size.div_ceil(2).max(1);
    }
}

impl ShrunkRun {
    /// Plays these episodes. If the same invariant is violated, keeps them and returns true.
    fn keep_if_failing(&mut self, plan: &RandomWorld, episodes: Vec<Episode>) -> bool {
        self.runs = self.runs.saturating_add(1);
        match plan.play(&episodes).violation {
            Some(violation) if violation.invariant == self.violation.invariant => {
                self.episodes = episodes;
                self.violation = violation;
                true
            }
            Some(_) | None => false,
        }
    }
}
