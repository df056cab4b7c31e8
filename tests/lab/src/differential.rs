//! The differential tests: they run the same table of states and actions on real Kafka and on the
//! model, and compare the results.
//!
//! This module contains what both sides share: the table, its scripts, and how readings are
//! recorded and compared. `real_kafka` runs real Kafka and writes
//! `tests/fixtures/kafka_behaviour/*.ndjson`. `tests/lab/tests/lab/differential` runs the
//! model.
//!
//! Read `state`, `action` and `table` first, then `script`, `recorder` and `compare`.

pub mod action;
pub mod allowed_difference;
pub mod compare;
pub mod controller_location;
pub mod reading;
pub mod real_kafka;
pub mod recorder;
pub mod recording;
pub mod request;
pub mod script;
pub mod state;
pub mod table;

pub use action::{Action, ActionGroup};
pub use controller_location::ControllerLocation;
pub use recorder::Recorder;
pub use recording::{CellRecord, DurationClass, ReadingStage, Recording, StageRecord};
pub use request::ScriptRequest;
pub use script::{CellBatch, Condition, ScriptCommand};
pub use state::{ClusterKind, InitialState};
