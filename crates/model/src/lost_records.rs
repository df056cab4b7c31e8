//! Records that a partition has lost.

use crate::ids::BrokerId;
use crate::time::Timestamp;

/// Acknowledged records that the present leader of a partition does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRecords {
    /// At least so many: records that came after the last reading of the old leader are not
    /// counted.
    pub records: u64,
    pub old_leader: BrokerId,
    pub new_leader: BrokerId,
    pub noticed_at: Timestamp,
}
