//! The controller without I/O. `Controller::step` takes one event and returns what the driver has
//! to do.
//!
//! Each module uses only those in the rows below it, and no files import each other in a circle.
//! `tests/logic/layers.rs` reads this table and checks both.
//!
//! | module | content |
//! | --- | --- |
//! | `controller` | the order of the phases of a step |
//! | `trio_leader` | the order of what only the trio leader does |
//! | `requests`, `alert_rules` | what people ask and request, and what they are told |
//! | `changes` | changes of topics, replicas and leaders: next steps, effects, lost replicas |
//! | `failover` | from a finding to a verdict, reviews by the language model, failback |
//! | `execution`, `leadership_transfer` | the running plan and its verification; the change of the trio leader |
//! | `isr_wait` | whether the brokers have applied the elections of a change |
//! | `write_outages` | the account of each time in which partitions took no writes |
//! | `records` | writes audit records in batches |
//! | `context` | what every phase can use |
//! | `broker_views` | each broker as the nodes see it |
//! | `observations` | what this node knows without the log |
//! | `node_records` | what a node asks the trio leader to record about it |
//! | `unreviewed` | recorded plans that still lack a review |
//! | `state` | the replicated state |
//! | `event` | events and effects |
//! | `planning`, `timing`, `transfer_target` | plans that another thread makes; the tick; the best next trio leader |

mod alert_rules;
mod broker_views;
mod changes;
mod context;
mod controller;
pub mod event;
mod execution;
mod failover;
mod isr_wait;
mod leadership_transfer;
mod node_records;
mod observations;
pub mod planning;
mod records;
pub mod requests;
pub mod state;
#[cfg(test)]
mod tests;
pub mod timing;
mod transfer_target;
mod trio_leader;
mod unreviewed;
mod write_outages;

pub use context::{ControllerOptions, LlmReview, Now};
pub use controller::Controller;
pub use requests::status::incident_state;
pub use trio_leader::Backlog;
