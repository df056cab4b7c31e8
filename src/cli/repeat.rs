//! `--watch`: repeats a question until Ctrl+C. On a terminal, each answer replaces the one before.

use std::io::Write;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::time::MissedTickBehavior;

use super::client::ApiEndpoint;
use super::query::list;
use crate::command_language::arguments::Listing;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::{OutputFormat, OutputStyle};

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Switches to the terminal's second screen and hides the cursor. The first screen stays as it is.
const OPEN_SCREEN: &str = "\u{1b}[?1049h\u{1b}[?25l";
const CLOSE_SCREEN: &str = "\u{1b}[?25h\u{1b}[?1049l";

/// Writes the list every two seconds.
pub(super) async fn watch(
    node: &mut ApiEndpoint,
    listing: &Listing,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut terminate = signal(SignalKind::terminate())?;
    let on_screen = style.terminal_lines.is_some() && style.format == OutputFormat::Table;
    if on_screen {
        out.write_all(OPEN_SCREEN.as_bytes())?;
    }

    let ended = tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(anyhow::Error::from),
        _ = terminate.recv() => Ok(()),
        failed = async {
            if on_screen {
                redraw(node, listing, out).await
            } else {
                append(node, listing, style, out).await
            }
        } => failed,
    };
    if on_screen {
        out.write_all(CLOSE_SCREEN.as_bytes())?;
        out.flush()?;
    }

    ended.map(|()| ExitStatus::Yes)
}

/// Writes one list after the other. Ends with the first error, so that a script notices it.
async fn append(
    node: &mut ApiEndpoint,
    listing: &Listing,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<()> {
    let mut ticks = ticks();
    loop {
        ticks.tick().await;
        out.write_all(style.render(&list(node, listing, style).await?)?.as_bytes())?;
        if style.format == OutputFormat::Table {
            writeln!(out)?;
        }
        out.flush()?;
    }
}

/// Draws each list over the one before. An error is shown until the node responds again.
async fn redraw(
    node: &mut ApiEndpoint,
    listing: &Listing,
    out: &mut (impl Write + Send),
) -> anyhow::Result<()> {
    let mut ticks = ticks();
    loop {
        ticks.tick().await;
        // The size of the terminal can change at any time.
        let style = OutputStyle::for_stdout(OutputFormat::Table);
        let text = match list(node, listing, style).await {
            Ok(answer) => style.render(&answer)?,
            Err(error) => format!("{:#}\n", anyhow::Error::new(error)),
        };
        out.write_all(screen(&text, style.terminal_lines).as_bytes())?;
        out.flush()?;
    }
}

fn ticks() -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(WATCH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns the text from the top left corner on, without clearing the screen first, so that it does
/// not flicker.
fn screen(text: &str, terminal_lines: Option<u16>) -> String {
    let lines = terminal_lines.map_or(usize::MAX, usize::from);
    let shown = text.lines().take(lines.saturating_sub(2));
    let mut screen: String = "\u{1b}[H".to_owned();
    screen.extend(shown.map(|line| format!("{line}\u{1b}[K\r\n")));
    screen.push_str("\u{1b}[J\r\nRefreshed every 2 s. Ctrl+C ends.");
    screen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn screen_has_at_most_the_lines_of_the_terminal() {
        let text = "one\ntwo\nthree\nfour\n";
        let full =
            "\u{1b}[Hone\u{1b}[K\r\ntwo\u{1b}[K\r\n\u{1b}[J\r\nRefreshed every 2 s. Ctrl+C ends.";
        assert_eq!(screen(text, Some(4)), full);
        assert_eq!(screen(text, None).lines().count(), 6);
    }
}
