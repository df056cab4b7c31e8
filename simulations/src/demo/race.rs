//! Compares two simulated clusters after the same fault. Tanist helps only one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::fault::{Fault, FaultKind};
use crate::world::World;
use tanist_model::audit::cost::Cost;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::outlook::Outage;

/// How long a cluster has refused writes with `acks=all` since the last fault. The slowest
/// partition counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePause {
    /// No partition has refused writes.
    None,
    Ongoing(Duration),
    Over(Duration, TimeSource),
    /// Writes work again, but only because somebody repaired the broker.
    UntilRepaired(Duration, TimeSource),
}

/// Where the demo takes the length of a write pause from. It uses the simulator's measurement until
/// Tanist's incident has a definite figure, and then shows the same figure as `tanist why`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeSource {
    Simulator,
    AuditLog,
    /// Tanist's estimate for Kafka alone.
    Calculation,
}

impl WritePause {
    /// Returns the time so far, and where it comes from.
    pub fn time(self) -> (Duration, TimeSource) {
        match self {
            Self::None => (Duration::ZERO, TimeSource::Simulator),
            Self::Ongoing(time) => (time, TimeSource::Simulator),
            Self::Over(time, source) | Self::UntilRepaired(time, source) => (time, source),
        }
    }

    /// Replaces the length of a pause that has ended. A pause that a repair has ended takes no
    /// calculated length, because the calculation does not know when the repair came.
    fn with_time(self, time: Duration, source: TimeSource) -> Self {
        match self {
            Self::Over(..) => Self::Over(time, source),
            Self::UntilRepaired(..) if source != TimeSource::Calculation => {
                Self::UntilRepaired(time, source)
            }
            Self::None | Self::Ongoing(_) | Self::UntilRepaired(..) => self,
        }
    }
}

/// The last fault, and what it has done to both clusters.
#[derive(Debug, Clone)]
pub struct Race {
    pub kind: FaultKind,
    pub broker: BrokerId,
    pub is_repaired: bool,
    /// Whether other faults were active when this one began. The measured pauses then say little
    /// about this fault.
    pub has_other_faults: bool,
    /// With Tanist, and with Kafka alone.
    pub pauses: [WritePause; 2],
    /// What this fault has cost so far, according to Tanist's incident.
    pub(super) cost: Option<Cost>,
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
            cost: None,
            leaders,
        }
    }

    /// Returns whether both clusters accept writes again without a repair.
    pub(super) fn is_finished(&self) -> bool {
        matches!(
            self.pauses,
            [
                WritePause::None | WritePause::Over(..),
                WritePause::Over(..)
            ]
        )
    }

    /// Stores the write pauses in `results`, unless other faults were active too. Pauses that a
    /// repair has cut short do not replace a stored result that ended without a repair.
    pub(super) fn record(&self, results: &mut BTreeMap<&'static str, [WritePause; 2]>) {
        let name: &'static str = self.kind.into();
        let is_whole = |pauses: &[WritePause; 2]| matches!(pauses, [_, WritePause::Over(..)]);
        let may_replace = self.is_repaired && !results.get(name).is_some_and(is_whole);
        if !self.has_other_faults && (self.is_finished() || may_replace) {
            results.insert(name, self.pauses);
        }
    }

    pub(super) fn measure(&mut self, worlds: [&World; 2]) {
        for (pause, world) in self.pauses.iter_mut().zip(worlds) {
            if !self.is_repaired
                && let Some(summary) = world.outage_summary()
            {
                let outage = summary.acks_all_unavailable;
                *pause = match (outage.longest, outage.ongoing) {
                    (Duration::ZERO, 0) => WritePause::None,
                    (longest, 0) => WritePause::Over(longest, TimeSource::Simulator),
                    (longest, _) => WritePause::Ongoing(longest),
                };
            }
        }

        // Use Tanist's own figures only if it has seen the whole outage. Otherwise the simulator's
        // two measurements make a fairer comparison.
        if let Some(cost) = self.cost
            && let Some(time) = cost.writes.definite()
        {
            let [with, alone] = &mut self.pauses;
            *with = with.with_time(time, TimeSource::AuditLog);
            *alone = match cost.kafka_alone {
                Some(Outage::About(time)) => alone.with_time(time, TimeSource::Calculation),
                Some(Outage::Measured(time)) => alone.with_time(time, TimeSource::AuditLog),
                Some(Outage::UntilRepaired) | None => *alone,
            };
        }
    }

    pub(super) fn end(&mut self) {
        self.is_repaired = true;
        for pause in &mut self.pauses {
            if let WritePause::Ongoing(time) = *pause {
                *pause = WritePause::UntilRepaired(time, TimeSource::Simulator);
            }
        }
    }
}
