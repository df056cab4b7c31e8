//! The words of Tanist: [`render`] writes them, and [`chat`] understands those of operators. Both are pure.

pub mod chat;
pub mod render;
