//! Standard output, whose reader may leave early, as in `tanist audit export | head`.
//!
//! The program handles the broken pipe as an error. If SIGPIPE killed the process instead,
//! temporary copies of audit records and secrets would be left behind.

use std::io::{self, Write};

use crate::command_language::exit::ClosedOutput;

/// Writes to standard output. It marks a broken pipe as `ClosedOutput`, so that callers can tell it
/// from a broken network connection.
pub(super) struct StandardOutput;

impl Write for StandardOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().write(bytes).map_err(mark_if_closed)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush().map_err(mark_if_closed)
    }
}

pub(super) fn mark_if_closed(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        io::Error::new(error.kind(), ClosedOutput)
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_language::exit::ExitStatus;

    #[test]
    fn other_broken_pipes_remain_errors() {
        let broken = || io::Error::from(io::ErrorKind::BrokenPipe);
        let statuses =
            [mark_if_closed(broken()), broken()].map(|error| ExitStatus::of_error(&error.into()));
        assert_eq!(statuses, [ExitStatus::ClosedOutput, ExitStatus::Usage]);
    }
}
