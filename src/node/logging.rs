//! Writes the log of a running node to standard error, as text or as JSON.

use anyhow::Context as _;
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use crate::command_language::output::OutputFormat;
use tanist_platform::log_queue;

/// Starts logging from this level on. The environment variable `TANIST_LOG` sets another filter.
pub(crate) fn start(output: OutputFormat, level: LevelFilter) -> anyhow::Result<()> {
    let filter = EnvFilter::builder()
        .with_default_directive(level.into())
        .with_env_var("TANIST_LOG")
        .from_env_lossy();
    let queue = log_queue::start().context("cannot start the thread that writes the log")?;

    // Fails if this process has set a logger already, as tests do. The first one stays in use.
    let _ = tracing::subscriber::set_global_default(lines(output, filter, queue));
    Ok(())
}

fn lines<W>(output: OutputFormat, filter: EnvFilter, to: W) -> Box<dyn Subscriber + Send + Sync>
where
    W: for<'writer> MakeWriter<'writer> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(to)
        .with_ansi(false);
    match output {
        OutputFormat::Table => Box::new(lines.finish()),
        OutputFormat::Json => Box::new(lines.json().finish()),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn logged(output: OutputFormat) -> String {
        let buffer = Buffer::default();
        let to = buffer.clone();
        let subscriber = lines(output, EnvFilter::new("info"), move || to.clone());
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(node = %3, "broker \"b2\" is fenced");
            tracing::debug!("hidden by the filter");
        });
        String::from_utf8(buffer.0.lock().unwrap().clone()).unwrap()
    }

    #[test]
    fn log_lines_are_text_or_json() {
        let json = logged(OutputFormat::Json);
        let [line] = json.lines().collect::<Vec<_>>()[..] else {
            panic!("{json}")
        };
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(value["level"], "WARN");
        assert_eq!(
            value["fields"],
            serde_json::json!({ "message": "broker \"b2\" is fenced", "node": "3" })
        );
        let text = logged(OutputFormat::Table);
        assert!(text.ends_with("broker \"b2\" is fenced node=3\n"), "{text}");
    }
}
