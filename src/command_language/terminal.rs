//! A person's terminal: width, height, colours, and the name of the program there.

use std::io::IsTerminal;

use tanist_text::render::formatting::shell_word;
use tanist_text::render::{Colour, Style};

/// The width if standard output is not a terminal, in columns. A table fits into it, and so does an
/// email.
const DEFAULT_WIDTH_COLUMNS: u16 = 110;

/// Returns plain text for files and pipes. For a terminal, returns its width, and colours unless
/// `NO_COLOR` is set.
pub fn stdout_style() -> Style {
    if !std::io::stdout().is_terminal() {
        return Style::plain(DEFAULT_WIDTH_COLUMNS);
    }

    let width = comfy_table::Table::new()
        .width()
        .filter(|width| *width > 0)
        .unwrap_or(DEFAULT_WIDTH_COLUMNS);

    // `NO_COLOR` turns colours off only if its value is not empty (see no-color.org).
    let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    Style {
        width,
        colour: if no_colour {
            Colour::Plain
        } else {
            Colour::Ansi
        },
    }
}

/// Returns whether a person types the input.
pub fn is_stdin() -> bool {
    std::io::stdin().is_terminal()
}

/// Returns the height of the terminal, or `None` if standard output is not a terminal.
pub fn stdout_lines() -> Option<u16> {
    let stdout = std::io::stdout();
    let size = stdout
        .is_terminal()
        .then(|| rustix::termios::tcgetwinsize(&stdout))?
        .ok()?;
    Some(size.ws_row).filter(|lines| *lines > 0)
}

/// Returns the name or path by which this program was started, for commands that Tanist suggests. A
/// plain `tanist` may not work: after `cargo run`, it is not on the PATH.
pub(crate) fn program() -> String {
    let called = std::env::args_os()
        .next()
        .unwrap_or_else(|| "tanist".into());
    shell_word(&called.to_string_lossy())
}
