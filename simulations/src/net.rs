//! The simulated network between the Tanist nodes. Links can be slow, lose, repeat and reorder
//! frames, or be cut in one or both directions.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;

use super::delays::Delays;
use super::sim_rng::SimRng;

const FRAME_DELAY: (Duration, Duration) = (Duration::from_micros(150), Duration::from_micros(700));

/// What goes wrong in one direction between two Tanist nodes. The default is a healthy link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LinkFault {
    pub cut: Cut,
    /// Lost frames in a thousand.
    pub loss_permille: u16,
    /// Frames in a thousand that arrive twice.
    pub duplicate_permille: u16,
    /// Maximum extra delay. Frames can overtake each other.
    pub delay_max: Duration,
}

/// Whether a link drops all frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Cut {
    #[default]
    No,
    /// Frames are lost, and the sender gets no error.
    Yes,
}

#[derive(Debug)]
pub(crate) struct Net {
    seed: u64,
    /// Decides which frames a faulty link loses, repeats or delays, for each kind of frame.
    fault_rngs: BTreeMap<(NodeId, NodeId, &'static str), SimRng>,
    faults: BTreeMap<(NodeId, NodeId), LinkFault>,
    /// When the last frame of each link arrives. A healthy link keeps the order of frames.
    last_arrivals: BTreeMap<(NodeId, NodeId), Timestamp>,
}

impl Net {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            fault_rngs: BTreeMap::new(),
            faults: BTreeMap::new(),
            last_arrivals: BTreeMap::new(),
        }
    }

    /// Returns when a frame of this kind arrives: never, once or twice.
    pub(crate) fn send(
        &mut self,
        now: Timestamp,
        from: NodeId,
        to: NodeId,
        kind: &'static str,
    ) -> [Option<Timestamp>; 2] {
        let subject = (from, to, kind);
        let takes = Delays::new(self.seed).draw(now, subject, FRAME_DELAY);
        let newest = self.last_arrivals.entry((from, to)).or_default();
        let Some(fault) = self.faults.get(&(from, to)) else {
            // At least a microsecond after the last frame, to keep the order.
            let at = now.plus(takes).max(newest.plus(Duration::from_micros(1)));
            *newest = at;
            return [Some(at), None];
        };

        let rng = self
            .fault_rngs
            .entry(subject)
            .or_insert_with(|| SimRng::for_purpose(self.seed, &format!("{from} {to} {kind}")));
        if fault.cut == Cut::Yes || rng.true_with_permille(u64::from(fault.loss_permille)) {
            return [None, None];
        }

        let mut late = || {
            now.plus(takes)
                .plus(rng.duration_in((Duration::ZERO, fault.delay_max)))
        };
        let first = late();
        let second = late();
        *newest = (*newest).max(first);
        let twice = rng.true_with_permille(u64::from(fault.duplicate_permille));
        [Some(first), twice.then_some(second)]
    }

    pub(crate) fn set_fault(&mut self, from: NodeId, to: NodeId, fault: LinkFault) {
        if fault == LinkFault::default() {
            self.faults.remove(&(from, to));
        } else {
            self.faults.insert((from, to), fault);
        }
    }

    pub(crate) fn fault(&self, from: NodeId, to: NodeId) -> LinkFault {
        self.faults.get(&(from, to)).copied().unwrap_or_default()
    }

    pub(crate) fn is_healthy(&self, from: NodeId, to: NodeId) -> bool {
        !self.faults.contains_key(&(from, to))
    }

    pub(crate) fn all_healthy(&self) -> bool {
        self.faults.is_empty()
    }
}
