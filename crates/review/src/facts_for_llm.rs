//! The statements of a question: what the language model is told, with a file for each subject.

pub(crate) mod candidates;
pub(crate) mod change;
pub(crate) mod effects;
pub(crate) mod evidence;
pub(crate) mod lists;
