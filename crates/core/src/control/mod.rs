//! The controller without I/O. `Controller::step` takes one event and returns what the driver has to do.
//!
//! Each file uses only the files below it:
//!
//! | file | content |
//! | --- | --- |
//! | `controller` | the order of the phases of a step |
//! | `status` | answers to `status` and `plan list` |
//! | `notifications` | the alerts that this node sends to people |
//! | `leader` | what only the Raft leader does |
//! | `restart` | the progress of a rolling restart |
//! | `operator_requests` | approve, reject, undo, pause |
//! | `open_requests` | fast failovers that can still cost replicas |
//! | `promotions` | ends demotions |
//! | `change_requests`, `changes`, `change_effects`, `lost_replicas` | changes: requests, next steps and effects |
//! | `planning` | plans changes on another thread |
//! | `failback` | returns leadership and closes the incident |
//! | `decision` | from a finding to a verdict |
//! | `execution` | the running plan |
//! | `review` | reviews by the language model |
//! | `probe_requests`, `leadership_transfer` | extra probes, and the change of the Raft leader |
//! | `verification` | what Kafka shows of a plan, and how the plan ended |
//! | `alerts` | which alerts are active |
//! | `records` | writes records in batches |
//! | `incident` | what the leader remembers about an incident |
//! | `context`, `observations` | what every phase can use |
//! | `router` | who gets each request and each message of another node |
//! | `state`, `event`, `timing` | the replicated state, events and effects, the tick |

mod alerts;
mod change_effects;
mod change_requests;
mod changes;
mod context;
mod controller;
mod decision;
pub mod event;
mod execution;
mod failback;
mod incident;
mod leader;
mod leadership_transfer;
mod lost_replicas;
mod notifications;
mod observations;
mod open_requests;
mod operator_requests;
pub mod planning;
mod probe_requests;
mod promotions;
mod records;
mod restart;
mod review;
pub mod router;
pub mod state;
mod status;
#[cfg(test)]
mod tests;
pub mod timing;
mod verification;

pub use context::{ControllerOptions, LlmReview, Now};
pub use controller::Controller;
pub use leader::Backlog;
