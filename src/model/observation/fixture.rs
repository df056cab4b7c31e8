//! Test data.

use super::*;

impl QuorumReading {
    /// Creates a reading in which `brokers` gives each broker's position in the metadata log, and `end` is its end.
    pub(crate) fn sample(
        controller: i32,
        sent_at: Timestamp,
        end: Offset,
        brokers: BTreeMap<BrokerId, Offset>,
    ) -> Self {
        Self {
            sent_at,
            controller: ControllerId(controller),
            controller_epoch: ControllerEpoch(controller),
            high_watermark: end,
            controller_log_end: end,
            log_ends: brokers,
            voters: BTreeMap::new(),
        }
    }
}
