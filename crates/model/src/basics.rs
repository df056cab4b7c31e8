//! IDs, times, checked input, JSON and the hash chain: what all other folders use.

pub mod canonical_json;
pub mod chain;
pub mod exact;
pub mod ids;
pub mod input;
pub(crate) mod json;
pub mod moment;
pub mod node_role;
pub mod pairs;
pub mod risk;
pub mod similar;
pub mod time;
pub mod units;
