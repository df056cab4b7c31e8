//! Shows on standard error how far a long command is, if that is a terminal.

use std::io::{IsTerminal as _, Write as _};

/// Units: columns of the terminal.
const WIDTH: usize = 40;

/// It disappears when it is dropped.
pub(super) struct ProgressBar {
    /// What it counts, such as "failures".
    pub(super) of: &'static str,
}

impl ProgressBar {
    pub(super) fn show(&self, done: usize, all: usize) {
        let filled = "#".repeat((WIDTH * done).checked_div(all).unwrap_or(0));
        replace_line(&format!("[{filled:<WIDTH$}] {done} of {all} {}", self.of));
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        replace_line("");
    }
}

fn replace_line(line: &str) {
    let mut terminal = std::io::stderr();
    if terminal.is_terminal() {
        // The answer counts even if the bar cannot be written.
        let _ = write!(terminal, "\r\x1b[K{line}");
    }
}
