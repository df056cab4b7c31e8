//! The words of Tanist: [`render`] writes them, and [`chat`] understands those of operators. Both
//! are pure.

pub mod actions;
pub mod chat;
pub mod render;
mod text;

pub use text::{Part, Text, TextWriter, ToText};
