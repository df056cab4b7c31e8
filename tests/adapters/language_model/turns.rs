//! Talks to a language model as the chat does.

use std::sync::Arc;

use tanist::adapters::language_model::{LanguageModel, ToolUse};
use tanist::command_language::assistant::chat_tools;
use tanist_model::operator::chat::{ChatMessage, ModelTurn};

/// Asks until the model has written its message. Also returns how often it was still writing.
pub(super) async fn next_turn(
    model: &Arc<LanguageModel>,
    messages: &[ChatMessage],
) -> (ModelTurn, usize) {
    let mut updates = 0;
    loop {
        match model
            .converse(messages, chat_tools(), ToolUse::Allowed, async {
                Some(Vec::new())
            })
            .await
        {
            ModelTurn::Writing(text) => updates += usize::from(!text.is_empty()),
            turn => return (turn, updates),
        }
    }
}
