//! The words of Tanist: [`render`] writes them, and [`chat`] understands those of operators. Both
//! are pure.
//!
//! # Example
//!
//! A [`Text`] keeps the actions that it offers. A terminal prints the command, and the web page
//! makes a button that sends the request:
//!
//! ```
//! use tanist_model::operator::request::RequestBody;
//! use tanist_text::{actions, text};
//!
//! let hint = text!("Tanist is paused. To continue: {}", actions::resume());
//! assert_eq!(hint.plain(), "Tanist is paused. To continue: tanist resume");
//!
//! let button = hint.actions().next().unwrap();
//! assert_eq!(button.request, Some(RequestBody::Resume));
//! ```

pub mod actions;
pub mod chat;
pub mod render;
mod text;

pub use text::{Part, Text, TextWriter, ToText};
