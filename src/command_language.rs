//! What commands mean: their arguments, their output and their exit status. The terminal, the chat,
//! the web page and the server for AI assistants all read commands with this module. It reaches
//! neither a node nor Kafka.

pub mod address;
pub mod arguments;
pub mod assistant;
pub(crate) mod change;
pub mod conversation;
pub(crate) mod demotion;
pub mod dry_run;
pub mod exit;
pub mod output;
pub mod people;
mod recovery;
pub mod respondent;
pub mod restart;
pub mod simulate;
pub mod terminal;
