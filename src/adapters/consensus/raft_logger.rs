//! Passes the messages of raft-rs on to the node's log.
//!
//! The crate `tracing-slog` would do this too, but it cannot lower the level of a message. A node
//! that is cut off tries to be elected again and again, and raft-rs logs several lines at `info`
//! for each attempt.

use std::fmt;

use slog::{KV as _, Level};

pub(super) fn logger() -> slog::Logger {
    slog::Logger::root(ToTracing, slog::o!())
}

struct ToTracing;

impl slog::Drain for ToTracing {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
        match record.level() {
            Level::Critical | Level::Error => tracing::error!(target: "raft", "{}", text(record)),
            Level::Warning => tracing::warn!(target: "raft", "{}", text(record)),
            Level::Info => tracing::debug!(target: "raft", "{}", text(record)),
            // Drop messages of these levels. They print whole Raft messages, with the bytes of
            // their records.
            Level::Debug | Level::Trace => {}
        }
        Ok(())
    }
}

fn text(record: &slog::Record<'_>) -> String {
    let mut line = Line(record.msg().to_string());
    // `Line` never fails.
    let _ = record.kv().serialize(record, &mut line);
    line.0
}

struct Line(String);

impl slog::Serializer for Line {
    fn emit_arguments(&mut self, key: slog::Key, value: &fmt::Arguments<'_>) -> slog::Result {
        self.0.push_str(&format!(" {key}={value}"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_shown_by_default_but_votes_are_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_writer(file.reopen().unwrap());

        let raft = logger();
        tracing::subscriber::with_default(subscriber.finish(), || {
            slog::info!(raft, "starting a new election");
            slog::warn!(raft, "stepped down"; "term" => 3_u64);
        });

        let log = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(log.trim(), "WARN raft: stepped down term=3");
    }
}
