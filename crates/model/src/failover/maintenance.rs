//! Planned work on brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, Person};
use crate::basics::time::LogTime;

/// The longest planned work. A broker that is away for longer should leave the cluster.
pub const MAINTENANCE_MAX: Duration = Duration::from_secs(30 * 86_400);

/// Brokers that are or were in maintenance. Compare `until` with the log time.
pub type Maintenances = BTreeMap<BrokerId, Maintenance>;

/// Planned work on a broker. It ends by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Maintenance {
    pub by: Person,
    pub reason: String,
    /// When the maintenance ends, in log time.
    pub until: LogTime,
    /// `until` in milliseconds since 1970 UTC, for people and for other programs.
    pub until_wall_ms: u64,
}
