//! Compares two simulated clusters after the same fault. Tanist helps only one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::fault::{Fault, FaultKind};
use crate::world::World;
use tanist_model::basics::ids::{BrokerId, PartitionId};

/// How long a cluster has refused writes with `acks=all` since the last fault. The slowest
/// partition counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePause {
    /// No partition has refused writes.
    None,
    Ongoing(Duration),
    Over(Duration),
    /// It ended only because somebody repaired the broker.
    UntilRepaired(Duration),
}

/// The last fault, and what it has done to both clusters.
#[derive(Debug, Clone)]
pub struct Race {
    pub kind: FaultKind,
    pub broker: BrokerId,
    pub is_repaired: bool,
    /// Whether other faults were there already. The times then say little about this one.
    pub has_other_faults: bool,
    /// With Tanist, and with Kafka alone.
    pub pauses: [WritePause; 2],
    /// The leaders before the fault.
    pub(super) leaders: BTreeMap<PartitionId, Option<BrokerId>>,
}

impl Race {
    /// Begins to measure.
    pub(super) fn begin(
        fault: &Fault,
        broker: BrokerId,
        has_other_faults: bool,
        worlds: [&mut World; 2],
    ) -> Self {
        let [with, _] = &worlds;
        let truth = with.kafka().truth();
        let leaders = truth
            .partitions()
            .map(|id| (id, truth.leader(id)))
            .collect();
        worlds.into_iter().for_each(World::measure_outages);
        Self {
            kind: fault.kind,
            broker,
            is_repaired: false,
            has_other_faults,
            pauses: [WritePause::None; 2],
            leaders,
        }
    }

    /// Returns whether both clusters accept writes again without a repair.
    pub(super) fn is_finished(&self) -> bool {
        matches!(
            self.pauses,
            [WritePause::None | WritePause::Over(_), WritePause::Over(_)]
        )
    }

    /// Stores the times of a single fault. Those that a repair has cut short replace no others.
    pub(super) fn record(&self, results: &mut BTreeMap<&'static str, [WritePause; 2]>) {
        let name: &'static str = self.kind.into();
        if !self.has_other_faults
            && (self.is_finished() || self.is_repaired && !results.contains_key(name))
        {
            results.insert(name, self.pauses);
        }
    }

    pub(super) fn measure(&mut self, worlds: [&World; 2]) {
        if self.is_repaired {
            return;
        }

        for (pause, world) in self.pauses.iter_mut().zip(worlds) {
            let Some(summary) = world.outage_summary() else {
                continue;
            };
            let outage = summary.acks_all_unavailable;
            *pause = match (outage.longest, outage.ongoing) {
                (Duration::ZERO, 0) => WritePause::None,
                (longest, 0) => WritePause::Over(longest),
                (longest, _) => WritePause::Ongoing(longest),
            };
        }
    }

    pub(super) fn end(&mut self) {
        self.is_repaired = true;
        for pause in &mut self.pauses {
            if let WritePause::Ongoing(time) = *pause {
                *pause = WritePause::UntilRepaired(time);
            }
        }
    }
}
