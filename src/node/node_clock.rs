//! The clock with which a node answers questions. The simulated nodes of the demo have their own.

use jiff::civil::DateTime;
use tokio::sync::watch;

use tanist_controller::Now;
use tanist_model::basics::time::Timestamp;
use tanist_platform::clock;

#[derive(Debug, Clone)]
pub(crate) enum NodeClock {
    Machine,
    Simulated(watch::Receiver<Now>),
}

impl NodeClock {
    pub(super) fn now(&self) -> Timestamp {
        match self {
            Self::Machine => clock::timestamp(),
            Self::Simulated(now) => now.borrow().at,
        }
    }

    /// Returns the wall-clock time in milliseconds since 1970-01-01 UTC.
    pub(crate) fn wall_ms(&self) -> u64 {
        match self {
            Self::Machine => clock::wall_ms(),
            Self::Simulated(now) => now.borrow().wall_ms,
        }
    }

    pub(crate) fn utc(&self) -> DateTime {
        clock::utc_of(self.wall_ms())
    }
}
