//! Writes answers as text or as JSON.

use std::io::Write;

use clap::ValueEnum;
use serde_json::json;

use super::exit::ExitStatus;
use super::terminal;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::Person;
use tanist_text::render::{self, Style};

/// How a command prints its answers, and how much room the terminal has.
#[derive(Debug, Clone, Copy)]
pub struct OutputStyle {
    pub format: OutputFormat,
    /// For [`OutputFormat::Table`].
    pub style: Style,
    /// The lines of the terminal, if standard output is one.
    pub terminal_lines: Option<u16>,
}

/// How many lines of the terminal a list leaves free for its summary, its column headings and the
/// next prompt.
const OTHER_LINES: u16 = 6;

impl OutputStyle {
    /// Returns the style that fits standard output now.
    pub fn for_stdout(format: OutputFormat) -> Self {
        Self {
            format,
            style: terminal::stdout_style(),
            terminal_lines: terminal::stdout_lines(),
        }
    }

    /// Writes an answer and returns its exit status.
    pub fn print(
        self,
        answer: &OperatorResponse,
        out: &mut impl Write,
    ) -> anyhow::Result<ExitStatus> {
        out.write_all(self.render(answer)?.as_bytes())?;
        Ok(ExitStatus::of_answer(answer))
    }

    /// Returns how many rows of a list fit the terminal.
    pub(crate) fn rows(self) -> Option<u32> {
        let (Some(lines), OutputFormat::Table) = (self.terminal_lines, self.format) else {
            return None;
        };
        Some(u32::from(lines.saturating_sub(OTHER_LINES)).max(5))
    }

    pub(crate) fn new_token(self, person: &Person, token: &str) -> String {
        match self.format {
            OutputFormat::Table => format!("{token}\n"),
            OutputFormat::Json => {
                render::answer::json::line("token", json!({ "person": person, "token": token }))
            }
        }
    }

    pub(crate) fn alerts(self, view: &StatusView) -> String {
        match self.format {
            OutputFormat::Table => render::open_alerts(view, self.style).plain(),
            OutputFormat::Json => {
                render::answer::json::line("alerts", json!({ "alerts": view.alerts }))
            }
        }
    }

    pub(crate) fn nodes(self, view: &StatusView) -> String {
        match self.format {
            OutputFormat::Table => render::node_list(view, self.style),
            OutputFormat::Json => render::answer::json::line(
                "nodes",
                json!({ "trio_leader": view.trio_leader, "nodes": view.nodes }),
            ),
        }
    }

    pub(crate) fn render(self, answer: &OperatorResponse) -> Result<String, serde_json::Error> {
        match self.format {
            OutputFormat::Table => Ok(render::answer(answer, self.style)),
            OutputFormat::Json => render::answer::json::answer(answer),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    // A doc comment here would become part of `--help` and make every help text three times as
    // long.
    Table,
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_token_is_printed_as_a_token_file() {
        let style = OutputStyle::for_stdout(OutputFormat::Table);
        let printed = style.new_token(&Person("olga".to_owned()), "tanist_a");
        assert_eq!(printed, "tanist_a\n");
    }
}
