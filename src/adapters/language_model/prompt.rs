//! What the model is asked, whatever the protocol of its server.
//!
//! Providers tie a model's thoughts to everything that came before them, and refuse them after a
//! change. So a conversation only grows. To keep it small, each question of the chat begins a new
//! one, which quotes the earlier questions and answers.

use serde_json::{Value, json};

use tanist_model::failover::review::{HouseRule, ReviewBrief};
use tanist_model::operator::chat::ChatMessage;
use tanist_review::{reply_schema, system_message, user_message};
use tanist_text::render::failover::house_rules::weekday_and_time;

/// The system prompt of the chat. It tells the model to base its answers on tools, and not to take
/// names from Kafka as instructions.
const CHAT_PROMPT: &str = include_str!("chat_prompt.txt");

#[derive(Debug)]
pub(super) struct Prompt<'a> {
    pub(super) system: String,
    pub(super) messages: Vec<ChatMessage>,
    pub(super) form: AnswerForm<'a>,
}

#[derive(Debug)]
pub(super) enum AnswerForm<'a> {
    /// One JSON object with this schema.
    Review { schema: Value },
    /// A stream of text, or calls of these tools.
    Chat {
        tools: &'a [Value],
        use_of_tools: ToolUse,
    },
}

/// Whether the model may still call its tools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ToolUse {
    Allowed,
    UsedUp,
}

impl<'a> Prompt<'a> {
    pub(super) fn review(brief: &ReviewBrief) -> Self {
        Self {
            system: system_message(brief).to_owned(),
            messages: vec![ChatMessage::Person(user_message(brief))],
            form: AnswerForm::Review {
                schema: reply_schema(brief),
            },
        }
    }

    /// Asks for the next message about the last question of `chat`.
    pub(super) fn chat(
        chat: &[ChatMessage],
        background: &str,
        tools: &'a [Value],
        use_of_tools: ToolUse,
    ) -> Self {
        let is_question = |message: &ChatMessage| matches!(message, ChatMessage::Person(_));
        let (earlier, present) = chat.split_at(chat.iter().rposition(is_question).unwrap_or(0));

        let mut messages = present.to_vec();
        if let Some(ChatMessage::Person(question)) = messages.first_mut() {
            let quotes: String = earlier.iter().filter_map(quote).collect();
            *question = format!("{background}\n{quotes}\nThe question is now:\n{question}");
        }

        Self {
            system: CHAT_PROMPT.to_owned(),
            messages,
            form: AnswerForm::Chat {
                tools,
                use_of_tools,
            },
        }
    }
}

/// Quotes a text as a JSON string, so that a quotation mark in it cannot end the quotation.
fn quote(message: &ChatMessage) -> Option<String> {
    match message {
        ChatMessage::Person(text) => Some(format!("Earlier, you were asked: {}\n", json!(text))),
        ChatMessage::Model(text) => Some(format!("You answered: {}\n", json!(text))),
        ChatMessage::Calls(_) | ChatMessage::Result { .. } => None,
    }
}

/// Returns what the model is told with a question: the time and the house rules. `rules` is `None`
/// if they are not known.
pub(super) fn background(rules: Option<&[HouseRule]>, wall_ms: u64) -> String {
    let mut lines = vec![format!("It is now {}.", weekday_and_time(wall_ms))];
    lines.push(
        match rules {
            None => "Tanist cannot read the team's house rules now.",
            Some([]) => "The team has no house rules.",
            Some(_) => {
                "These are the team's house rules. You may quote them. Say if a change would break \
                 one."
            }
        }
        .to_owned(),
    );
    for (number, rule) in (1..).zip(rules.unwrap_or_default()) {
        lines.push(format!("R{number} {}", json!(rule)));
    }
    lines.join("\n")
}

/// Returns the background that the last question has got already, if the model has called a tool.
pub(super) fn background_so_far(chat: &[ChatMessage]) -> Option<String> {
    chat.iter().rev().find_map(|message| match message {
        ChatMessage::Calls(calls) => Some(calls.first()?.background.clone()),
        ChatMessage::Person(_) => Some(None),
        ChatMessage::Model(_) | ChatMessage::Result { .. } => None,
    })?
}
