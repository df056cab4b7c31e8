//! Remembers former partition states for a few seconds. Checks need them to decide whether a
//! request was correct according to the metadata that its sender could have read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::partition_change::PartitionState;
use super::state::PartitionIndex;
use tanist_model::basics::time::Timestamp;

/// How long former states are kept. Tanist sends a step within 1 s of its last look at the cluster,
/// so 10 s cover even a late request.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct RecentStates {
    /// The former states of each partition and the times until which they were valid, oldest first.
    states: BTreeMap<PartitionIndex, VecDeque<(Timestamp, Arc<PartitionState>)>>,
    /// When each former state ended, for all partitions together and oldest first. Expired states
    /// are at the front.
    expiry_order: VecDeque<(Timestamp, PartitionIndex)>,
    /// From when until when a broker used outdated metadata, ordered by the end. An entry is kept
    /// only if it starts before all later entries.
    stale_views: VecDeque<(Timestamp, Timestamp)>,
}

impl RecentStates {
    /// Records that this state was valid until now.
    pub(super) fn add_state(
        &mut self,
        now: Timestamp,
        index: PartitionIndex,
        state: Arc<PartitionState>,
    ) {
        self.states
            .entry(index)
            .or_default()
            .push_back((now, state));
        self.expiry_order.push_back((now, index));
    }

    /// Records that a broker has used metadata from `since` until now.
    pub(super) fn add_stale_view(&mut self, since: Timestamp, now: Timestamp) {
        // The new entry covers all entries that started later.
        while self
            .stale_views
            .back()
            .is_some_and(|(from, _)| since <= *from)
        {
            self.stale_views.pop_back();
        }
        self.stale_views.push_back((since, now));
    }

    pub(super) fn drop_expired(&mut self, now: Timestamp) {
        while self
            .expiry_order
            .front()
            .is_some_and(|(until, _)| until.plus(KEPT_FOR) < now)
        {
            let Some((_, index)) = self.expiry_order.pop_front() else {
                break;
            };
            let Some(states) = self.states.get_mut(&index) else {
                continue;
            };
            states.pop_front();
            if states.is_empty() {
                self.states.remove(&index);
            }
        }

        while self
            .stale_views
            .front()
            .is_some_and(|(_, until)| until.plus(KEPT_FOR) < now)
        {
            self.stale_views.pop_front();
        }
    }

    /// Returns the former states that were valid at some time after `since`, newest first. The
    /// current state is not included.
    pub(super) fn states_since(
        &self,
        index: PartitionIndex,
        since: Timestamp,
    ) -> impl Iterator<Item = &PartitionState> {
        let newest_first = self
            .states
            .get(&index)
            .into_iter()
            .flat_map(|states| states.iter().rev());
        newest_first
            .take_while(move |(until, _)| since <= *until)
            .map(|(_, state)| state.as_ref())
    }

    /// Returns the time from which the oldest metadata dates that any broker still used after
    /// `since`. Returns `since` if none was older.
    pub(super) fn oldest_stale_view(&self, since: Timestamp) -> Timestamp {
        // The first entry that ended after `since` is also the oldest of them.
        let first = self
            .stale_views
            .partition_point(|(_, until)| *until < since);
        self.stale_views
            .get(first)
            .map_or(since, |(from, _)| since.min(*from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: PartitionIndex = PartitionIndex(1);
    const TWO: PartitionIndex = PartitionIndex(2);

    fn at(second: u64) -> Timestamp {
        Timestamp(0).plus(Duration::from_secs(second))
    }

    /// A history of two partitions. Each state has the second at which it ended as partition epoch.
    fn history() -> RecentStates {
        let mut history = RecentStates::default();
        for (second, index) in [(1_u32, ONE), (2, TWO), (3, ONE), (4, ONE)] {
            let state = PartitionState {
                partition_epoch: second,
                ..PartitionState::default()
            };
            history.add_state(at(u64::from(second)), index, Arc::new(state));
        }
        history
    }

    fn of(history: &RecentStates, index: PartitionIndex, since: u64) -> Vec<u32> {
        history
            .states_since(index, at(since))
            .map(|state| state.partition_epoch)
            .collect()
    }

    #[test]
    fn states_of_other_partitions_are_not_returned() {
        let history = history();
        assert_eq!(of(&history, ONE, 0), [4, 3, 1]);
        assert_eq!(of(&history, ONE, 3), [4, 3]);
        assert_eq!(of(&history, TWO, 0), [2]);
        assert!(of(&history, TWO, 3).is_empty());
        assert!(of(&history, PartitionIndex(3), 0).is_empty());
    }

    #[test]
    fn states_are_dropped_after_ten_seconds() {
        let mut history = history();
        history.drop_expired(at(13));
        assert_eq!(of(&history, ONE, 0), [4, 3]);
        assert!(of(&history, TWO, 0).is_empty());
        history.drop_expired(at(15));
        assert!(
            history.states.is_empty() && history.expiry_order.is_empty(),
            "{history:?}"
        );
    }

    #[test]
    fn oldest_stale_view_ignores_views_that_ended_earlier() {
        let views: [(u64, u64); 5] = [(1, 5), (4, 6), (2, 7), (7, 8), (6, 9)];
        let mut history = RecentStates::default();
        views
            .iter()
            .for_each(|(from, until)| history.add_stale_view(at(*from), at(*until)));
        assert_eq!(history.stale_views.len(), 3);
        for since in 0..11_u64 {
            let ended = views
                .iter()
                .filter(|(_, until)| since <= *until)
                .map(|(from, _)| *from);
            assert_eq!(
                history.oldest_stale_view(at(since)),
                at(ended.fold(since, u64::min)),
                "{since}"
            );
        }
    }
}
