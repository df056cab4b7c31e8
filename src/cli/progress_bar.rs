//! Shows on standard error how far a long command is, if that is a terminal.

use std::io::{IsTerminal as _, Write as _};

use tanist_model::basics::ids::RecordIndex;

/// The width of the bar, in columns of the terminal.
const WIDTH: usize = 40;

/// A progress bar on standard error. Dropping this value removes it from the terminal.
pub(super) struct ProgressBar {
    /// What it counts, such as "failures".
    pub(super) of: &'static str,
}

impl ProgressBar {
    pub(super) fn show(&self, done: usize, all: usize) {
        let filled = "#".repeat((WIDTH * done).checked_div(all).unwrap_or(0));
        replace_line(&format!("[{filled:<WIDTH$}] {done} of {all} {}", self.of));
    }

    /// Shows only a number, for work whose end is not known.
    pub(super) fn count(&self, done: u64) {
        replace_line(&format!("{done} {}", self.of));
    }

    /// Shows how far an export has come, which has `last` records and goes on with `next`.
    pub(super) fn show_export(&self, next: RecordIndex, last: RecordIndex) {
        let [done, all] = [next.min(last), last].map(|index| index.0.try_into().unwrap_or(0));
        self.show(done, all);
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
        // Ignore the error: the command must go on even if the bar cannot be written.
        let _ = write!(terminal, "\r\x1b[K{line}");
    }
}
