//! A queue of events, sorted by time. Events with the same time keep the order in which they were
//! added.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use tanist_model::basics::time::Timestamp;

#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    /// Time, sequence number and slot of each event. The heap moves its entries often, so the
    /// events themselves, which are larger, stay in `slots`.
    order: BinaryHeap<Reverse<(Timestamp, u64, usize)>>,
    slots: Vec<Option<T>>,
    free_slots: Vec<usize>,
    last_sequence: u64,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self {
            order: BinaryHeap::new(),
            slots: Vec::new(),
            free_slots: Vec::new(),
            last_sequence: 0,
        }
    }
}

impl<T> EventQueue<T> {
    pub(crate) fn push(&mut self, at: Timestamp, what: T) {
        self.last_sequence = self.last_sequence.wrapping_add(1);
        let free = self
            .free_slots
            .pop()
            .and_then(|place| Some((place, self.slots.get_mut(place)?)));
        let place = if let Some((place, thing)) = free {
            *thing = Some(what);
            place
        } else {
            self.slots.push(Some(what));
            self.slots.len().saturating_sub(1)
        };

        self.order.push(Reverse((at, self.last_sequence, place)));
    }

    pub(crate) fn next_at(&self) -> Option<Timestamp> {
        self.order.peek().map(|Reverse((at, ..))| *at)
    }

    pub(crate) fn pop(&mut self) -> Option<(Timestamp, T)> {
        let Reverse((at, _, place)) = self.order.pop()?;
        self.free_slots.push(place);
        Some((at, self.slots.get_mut(place)?.take()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_with_equal_time_keep_their_order() {
        let mut queue = EventQueue::default();
        for (at, what) in [(5, "late"), (1, "first"), (1, "second"), (0, "now")] {
            queue.push(Timestamp(at), what);
        }
        let popped: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(_, what)| what)
            .collect();
        assert_eq!(popped, ["now", "first", "second", "late"]);
    }

    #[test]
    fn reused_slot_keeps_the_time_order() {
        let mut queue = EventQueue::default();
        queue.push(Timestamp(1), "first");
        queue.push(Timestamp(3), "third");
        assert_eq!(queue.pop(), Some((Timestamp(1), "first")));
        queue.push(Timestamp(2), "second");
        queue.push(Timestamp(4), "fourth");
        let popped: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(_, what)| what)
            .collect();
        assert_eq!(
            (popped, queue.slots.len()),
            (vec!["second", "third", "fourth"], 3)
        );
    }
}
