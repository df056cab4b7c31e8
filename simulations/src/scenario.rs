//! Scenario files: a list of commands, each followed by its output. A file is a test, a demo and
//! documentation at the same time. Replaying it prints the same file again.

mod command;
mod comparison;
mod parse;
mod parse_commands;
mod placement;
mod play;
mod settings;
mod story;
#[cfg(test)]
mod tests;
mod thresholds;
mod timeline;
mod topic;
mod validator;

use std::time::Duration;

use crate::checks::Violation;
use crate::trace_hash::TraceHash;
use crate::world::Statistics;
use play::or_nothing_happens;
use story::Story;
use tanist_model::basics::time::Timestamp;

pub use command::{ChangeAction, Command, Expectation, ExternalChange, NodeAction, OperatorAction};
pub use comparison::{Comparison, RecordedRun, TopicComparison};
pub use parse::{CommandParser, ScenarioError};
pub use play::Player;
pub use settings::WorldSettings;
pub use thresholds::Thresholds;
pub use topic::{PartitionName, TopicChoice, TopicSettings};

pub(crate) use command::{Moment, Span};

/// A played scenario: its text with the new output, and what has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScenarioResult {
    /// The text for the scenario's file, without details such as milliseconds.
    pub text: String,
    /// The text with all details, for the terminal.
    pub exact_text: String,
    /// Failed commands and expectations, each with its line, and an unexpected violation.
    pub failures: Vec<String>,
    pub violation: Option<Violation>,
    pub span: Duration,
    pub trace: TraceHash,
    pub statistics: Statistics,
}

/// Plays a scenario.
///
/// Errors: [`ScenarioError`] if the text is invalid. Nothing has been played then.
pub fn replay(text: &str) -> Result<ScenarioResult, ScenarioError> {
    let script = parse::parse(text)?;
    let mut player = Player::with_measurement();
    Ok(play_script(&script, &mut player))
}

/// Plays a scenario and measures what producers experience. The output is the same as for
/// [`replay`].
///
/// Errors: [`ScenarioError`] if the text is invalid. Nothing has been played then.
pub fn replay_measured(text: &str) -> Result<(ScenarioResult, Option<RecordedRun>), ScenarioError> {
    let mut player = Player::with_measurement();
    let played = play_script(&parse::parse(text)?, &mut player);
    Ok((played, RecordedRun::from_player(player)))
}

fn play_script(script: &parse::Script, player: &mut Player) -> ScenarioResult {
    let mut story = Story::new(&script.blocks);
    let mut text = String::new();
    let mut exact_text = String::new();
    let mut failures = Vec::new();
    let mut expected = false;
    for block in &script.blocks {
        let before = player.failures().len();
        let output = player.output_of(&block.command);
        text.push_str(&block_text(block, story.lines(&output, player.timeline())));
        exact_text.push_str(&block_text(block, player.timeline().lines(&output)));

        let messages = player.failures().get(before..).unwrap_or_default();
        failures.extend(
            messages
                .iter()
                .map(|message| format!("line {}: {:?}: {message}", block.line, block.text)),
        );
        expected |= matches!(block.command, Command::Expect(Expectation::Violation(_)));
    }

    text.push_str(&script.trailing_text);
    exact_text.push_str(&script.trailing_text);
    player.check_gains();
    if let (Some(violation), false) = (player.violation(), expected) {
        failures.push(violation.to_string());
    }

    let (span, trace, statistics) = match player.world() {
        Some(world) => (
            world.now().since(Timestamp(0)),
            world.trace(),
            world.statistics(),
        ),
        None => (Duration::ZERO, TraceHash::default(), Statistics::default()),
    };
    ScenarioResult {
        text,
        exact_text,
        failures,
        violation: player.violation().cloned(),
        span,
        trace,
        statistics,
    }
}

fn block_text(block: &parse::Block, output: Vec<String>) -> String {
    format!(
        "{}{}\n{}\n{}\n",
        block.comments,
        block.text,
        parse::ANSWER_SEPARATOR,
        or_nothing_happens(output).join("\n")
    )
}

/// Parses the commands of a scenario.
///
/// Errors: [`ScenarioError`] if the text is invalid.
pub fn commands_of(text: &str) -> Result<Vec<Command>, ScenarioError> {
    Ok(parse::parse(text)?
        .blocks
        .into_iter()
        .map(|block| block.command)
        .collect())
}

/// Writes commands as a scenario without output. The title becomes a comment in the first line.
pub fn text_of(title: &str, commands: &[Command]) -> String {
    let lines: Vec<String> = commands
        .iter()
        .map(|command| format!("{command}\n"))
        .collect();
    format!("# {title}\n{}", lines.join("\n"))
}
