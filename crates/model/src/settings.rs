//! The settings of Tanist, and those of topics and brokers that people can change through it.

pub mod alert_level;
pub mod broker;
pub mod changeable;
pub mod definition;
pub mod mode;
pub mod model_api;
pub mod node;
pub mod people;
pub mod topic;
