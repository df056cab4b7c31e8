//! Election timeouts that are drawn from the peer's own seed, so that simulations can be repeated.
//!
//! The timer draws a new timeout only when an election starts or when the term, the role or the
//! leader changes. Drawing at every tick would favour short timeouts, and more elections would end
//! without a winner.
//!
//! After an election without a winner, a candidate tries again sooner than raft-rs would. Only the
//! first timeout has to be long, so that the old leader's plans expire before a new leader acts.

use std::ops::Range;

use raft::{Raft, SoftState, StateRole, Storage};

#[derive(Debug)]
pub(super) struct ElectionTimer {
    rng_state: u64,
    ticks_min: usize,
    ticks_max: usize,
    timeout_ticks: usize,
    drawn_in: Option<(u64, SoftState)>,
    /// Ticks for which a candidate waits for votes.
    vote_timeout_ticks: usize,
}

impl ElectionTimer {
    /// Creates a timer that draws from `ticks_min` (included) to `ticks_max` (excluded).
    pub(super) fn new(seed: u64, ticks_min: usize, ticks_max: usize) -> Self {
        Self {
            rng_state: seed,
            ticks_min,
            ticks_max,
            timeout_ticks: ticks_min,
            drawn_in: None,
            vote_timeout_ticks: 0,
        }
    }

    /// Returns whether this node has waited long enough for votes and should ask again. Call this
    /// once per tick. raft-rs counts the ticks since the election started.
    pub(super) fn vote_timed_out<T: Storage>(&mut self, raft: &Raft<T>) -> bool {
        let is_candidate = matches!(raft.state, StateRole::PreCandidate | StateRole::Candidate)
            && raft.promotable();
        if is_candidate && raft.election_elapsed == 1 {
            self.vote_timeout_ticks = self.draw_from(self.ticks_min / 5..self.ticks_min / 5 * 4);
        }
        is_candidate && self.vote_timeout_ticks < raft.election_elapsed
    }

    /// Makes the next [`Self::apply`] draw a new timeout.
    pub(super) fn election_started(&mut self) {
        self.drawn_in = None;
    }

    /// Replaces the timeout that raft-rs has drawn. Call this after every change of the state of
    /// raft-rs.
    pub(super) fn apply<T: Storage>(&mut self, raft: &mut Raft<T>) {
        let current = (raft.term, raft.soft_state());
        if self.drawn_in.as_ref() != Some(&current) {
            self.timeout_ticks = self.draw();
            self.drawn_in = Some(current);
        }
        raft.set_randomized_election_timeout(self.timeout_ticks);
    }

    /// Draws an election timeout. raft-rs panics on a timeout outside its range, so the range must
    /// not be empty. `PeerOptions::check` makes sure of that.
    fn draw(&mut self) -> usize {
        self.draw_from(self.ticks_min..self.ticks_max)
    }

    fn draw_from(&mut self, ticks: Range<usize>) -> usize {
        let width = u64::try_from(ticks.len()).unwrap_or(1).max(1);
        let offset = usize::try_from(self.next() % width).unwrap_or(0);
        ticks.start.saturating_add(offset)
    }

    /// SplitMix64 (Steele, Lea, Flood 2014). It is good enough to give three nodes different
    /// timeouts.
    fn next(&mut self) -> u64 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.rng_state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeouts_cover_the_whole_range() {
        let mut timer = ElectionTimer::new(7, 10, 20);
        let drawn: std::collections::BTreeSet<_> = (0..500).map(|_| timer.draw()).collect();
        assert_eq!(drawn, (10..20).collect());
    }

    #[test]
    fn equal_seeds_give_equal_election_timeouts() {
        let draws = |seed| {
            let mut timer = ElectionTimer::new(seed, 10, 20);
            (0..32).map(|_| timer.draw()).collect::<Vec<_>>()
        };
        assert_eq!(draws(1), draws(1));
        assert_ne!(draws(1), draws(2));
    }
}
