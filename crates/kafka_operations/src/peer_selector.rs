//! Selects the broker that gets the next request. Brokers that did not respond come last.
//!
//! Only responses count, and not accepted connections, because a frozen process still accepts
//! connections.

use super::timing::BROKERS_PER_QUERY;

/// Remembers which brokers respond.
#[derive(Debug, Clone)]
pub(super) struct PeerSelector<T> {
    /// The broker that carried out the last change.
    last_served: Option<T>,
    /// The brokers that have not responded to their last request, or have accepted no connection.
    unresponsive: Vec<T>,
}

impl<T> Default for PeerSelector<T> {
    fn default() -> Self {
        Self {
            last_served: None,
            unresponsive: Vec::new(),
        }
    }
}

impl<T: Clone + PartialEq> PeerSelector<T> {
    /// Sorts the peers, the best first. Those whose last request got no response come last. Among
    /// the rest, those in `responding` come first, because they have just responded to a probe. In
    /// a tie, the peer that carried out the last change wins.
    pub(super) fn by_preference(&self, mut peers: Vec<T>, responding: &[T]) -> Vec<T> {
        peers.sort_by_key(|peer| {
            (
                self.unresponsive.contains(peer),
                !responding.contains(peer),
                self.last_served.as_ref() != Some(peer),
            )
        });
        peers
    }

    /// Notes that a peer has carried out a change.
    pub(super) fn succeeded(&mut self, peer: &T) {
        self.last_served = Some(peer.clone());
        self.responded(peer);
    }

    /// Notes that a peer has responded.
    pub(super) fn responded(&mut self, peer: &T) {
        self.unresponsive.retain(|silent| silent != peer);
    }

    /// Notes that a peer has not responded. The next request goes to another one.
    pub(super) fn timed_out(&mut self, peer: &T) {
        self.last_served.take_if(|last| last == peer);
        if !self.unresponsive.contains(peer) {
            self.unresponsive.push(peer.clone());
        }
    }
}

/// Returns the brokers to query, starting at a position in the list. Those that respond come first.
pub(super) fn candidate_brokers<T>(
    mut peers: Vec<T>,
    start: usize,
    responds: impl Fn(&T) -> bool,
) -> Vec<T> {
    let length = peers.len();
    peers.rotate_left(start.checked_rem(length).unwrap_or(0));
    peers.sort_by_key(|peer| !responds(peer));
    peers
}

/// Returns the position at which a query continues after this many attempts without a response.
pub(super) fn rotation_offset(attempt: usize) -> usize {
    attempt.saturating_mul(BROKERS_PER_QUERY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_successful_broker_is_asked_first_and_silent_one_last() {
        let order = |last_served, silent: &[i32]| {
            PeerSelector {
                last_served,
                unresponsive: silent.to_vec(),
            }
            .by_preference(vec![1, 2, 3], &[])
        };
        assert_eq!(order(None, &[]), [1, 2, 3]);
        assert_eq!(order(Some(2), &[]), [2, 1, 3]);
        assert_eq!(order(None, &[1]), [2, 3, 1]);
        assert_eq!(order(None, &[1, 2]), [3, 1, 2]);
        assert_eq!(order(Some(3), &[1]), [3, 2, 1]);
        assert_eq!(
            order(Some(4), &[5]),
            [1, 2, 3],
            "unknown peers are not added"
        );
    }

    #[test]
    fn broker_that_responded_to_a_probe_is_asked_first() {
        let selector = PeerSelector {
            last_served: Some(1),
            unresponsive: vec![2],
        };
        assert_eq!(
            selector.by_preference(vec![1, 2, 3, 4], &[2, 3, 4]),
            [3, 4, 1, 2],
            "a response to a probe does not prove that changes work"
        );

        assert_eq!(
            selector.by_preference(vec![1, 2, 3, 4], &[1, 4]),
            [1, 4, 3, 2]
        );
    }

    #[test]
    fn silent_broker_is_asked_earlier_once_it_responds_again() {
        let mut selector = PeerSelector::default();
        selector.succeeded(&2);
        selector.timed_out(&2);
        selector.timed_out(&1);
        assert_eq!(selector.by_preference(vec![1, 2, 3], &[]), [3, 1, 2]);
        selector.responded(&1);
        assert_eq!(selector.by_preference(vec![1, 2, 3], &[]), [1, 3, 2]);
        selector.succeeded(&2);
        assert_eq!(selector.by_preference(vec![1, 2, 3], &[]), [2, 1, 3]);
    }

    #[test]
    fn query_without_response_goes_to_other_brokers() {
        let queried = |attempt, silent: &[i32]| {
            let mut order =
                candidate_brokers(vec![1, 2, 3, 4, 5], rotation_offset(attempt), |peer| {
                    !silent.contains(peer)
                });
            order.truncate(BROKERS_PER_QUERY);
            order
        };
        assert_eq!(
            [0, 1, 2].map(|attempt| queried(attempt, &[])),
            [[1, 2], [3, 4], [5, 1]]
        );

        assert_eq!(
            [0, 1, 2].map(|attempt| queried(attempt, &[4])),
            [[1, 2], [3, 5], [5, 1]]
        );
        assert_eq!(
            queried(1, &[1, 2, 3, 4, 5]),
            [3, 4],
            "silent brokers are asked if no other is left"
        );

        assert!(candidate_brokers(Vec::<i32>::new(), rotation_offset(1), |_| true).is_empty());
    }
}
