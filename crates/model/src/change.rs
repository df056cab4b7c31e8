//! Changes that people request: their plans, recoveries, demotions and rolling restarts.

pub mod demotion;
pub mod effect;
pub mod plan;
pub mod recovery;
pub mod refusal;
pub mod request;
pub mod restart;
