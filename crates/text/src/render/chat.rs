//! What `tanist ask` and `tanist chat` have understood.

use tanist_model::operator::chat::{Meaning, ModelTurn};
use tanist_model::review::NoReview;

use super::Style;
use super::formatting::{escape, wrap};
use super::no_review;

/// What people can type, for a sentence that was not understood.
const EXAMPLES: [&str; 5] = [
    "what is wrong?",
    "why is orders-3 lagging?",
    "can I restart broker 2?",
    "add 6 partitions to orders",
    "keep orders for 7 days",
];

pub(super) fn meaning(meaning: &Meaning, style: Style) -> String {
    let line = |text: &str| wrap(&escape(text), style);
    match meaning {
        Meaning::Command(command) => line(&format!("> {command}")),
        Meaning::Unclear(clarification) => {
            let choices =
                (1..).zip(&clarification.choices).map(|(number, choice)| line(&format!("  {number}. {choice}")));
            clarification.text.lines().map(line).chain(choices).collect()
        }
        Meaning::NotUnderstood => {
            let examples: String = EXAMPLES.iter().map(|example| line(&format!("  {example}"))).collect();
            format!("{}{examples}", line("I do not understand this. Write one question or one request, for example:"))
        }
    }
}

/// Returns the model's text without characters that control a terminal, or why there is none. The text arrives in parts, so
/// its lines are not wrapped.
pub fn model_turn(turn: &ModelTurn) -> String {
    match turn {
        ModelTurn::Failed(NoReview::Refused { status: 400 } | NoReview::ServerFailed { status: 500 }) => {
            "The language model's server refused the conversation: check that llm.model supports tools.".to_owned()
        }
        ModelTurn::Failed(NoReview::Truncated) => "The language model's answer was too long.".to_owned(),
        ModelTurn::Failed(why) => no_review(*why),
        turn => turn.text().split('\n').map(escape).collect::<Vec<_>>().join("\n"),
    }
}
