//! `tanist demo`: runs two simulated clusters in real time, serves their page, and executes what
//! people click and type.

mod groups;
mod nodes;
mod page;

use std::collections::BTreeMap;
use std::io::{BufRead, IsTerminal, Write};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::sync::mpsc::{Receiver, UnboundedReceiver, channel, unbounded_channel};
use tokio::sync::watch;

use crate::adapters::clock;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::command_language::simulate::DemoArguments;
use crate::command_language::terminal;
use crate::config::sections::LlmSection;
use crate::node::stop_signal;
use crate::server::http::{HttpServer, PageUnavailable};
use crate::server::people::People;
use nodes::{SimulatedNodes, access};
use page::{DemoPage, router};
use tanist_sim::demo::{Demo, DemoReply, DemoView};
use tanist_sim::reviewer::SimulatedReviewer;

/// How often the simulation catches up with the clock.
const TICK_INTERVAL: Duration = Duration::from_millis(10);

/// One tick catches up with at most this much real time. On a slow machine, the simulation then
/// runs more slowly. Otherwise, each tick would take longer than the one before, and the nodes
/// would stop answering.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// Simulated time before the first command, so that Tanist has a leader and knows the cluster.
const WARM_UP: Duration = Duration::from_secs(12);

/// After somebody has opened the page, the first broker dies, so that they see what Tanist does
/// before they touch anything.
const EXAMPLE_AFTER: Duration = Duration::from_secs(2);

/// How often the page gets the state of the simulation.
const VIEW_INTERVAL: Duration = Duration::from_millis(100);

/// Enough for a visitor's reasoning model.
const ANSWER_TOKENS_MAX: u32 = 4_000;

const QUEUED_COMMANDS_MAX: usize = 16;

/// Runs the demo until `q` or Ctrl+C. Without a terminal, the end of the input does not end it.
/// Returns [`ExitStatus::No`] if an invariant was violated.
pub(super) async fn run_demo(
    show: DemoArguments,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    let start_wall_ms =
        clock::wall_ms().saturating_sub(u64::try_from(WARM_UP.as_millis()).unwrap_or_default());
    let llm = LlmSection {
        url: show.llm_url,
        model: show.llm_model,
        key_file: show.llm_key_file,
        chat: true,
        answer_tokens_max: ANSWER_TOKENS_MAX,
        ..LlmSection::default()
    };

    let reviewer = if llm.url.is_some() {
        SimulatedReviewer::Real
    } else {
        SimulatedReviewer::Off
    };
    let mut demo = Demo::new(show.seed, start_wall_ms, show.partitions, reviewer);
    let mut page = DemoOutput { output, to };
    page.write_line(&format!(
        "A simulated Kafka cluster with 4 brokers, {} partitions, busy clients and 3 Tanist nodes:",
        show.partitions
    ))?;

    demo.advance(WARM_UP);
    let mut nodes = SimulatedNodes::start(&demo, &llm).await?;
    let mut browser = Browser::serve(&demo, &nodes, llm.model).await?;
    page.write_lines(&demo.status())?;
    page.write_line(&format!("Break it in a browser: {}", browser.address))?;
    page.write_lines(&nodes.addresses())?;
    page.write_line(
        "Type `kill b1` to kill a broker, `heal b1` to start it again, `help` for more, or `q` \
         to quit.",
    )?;

    if std::io::stdout().is_terminal() {
        open_browser(&browser.address);
    }

    let mut typed = read_stdin_lines();
    let mut has_input = true;
    let mut stop = std::pin::pin!(stop_signal()?);
    let mut ticks = tokio::time::interval(TICK_INTERVAL);
    let mut seen = clock::now();
    loop {
        let line = tokio::select! {
            line = typed.recv(), if has_input => {
                has_input = line.is_some();
                if has_input || terminal::is_stdin() { Some(line) } else { None }
            }
            () = &mut stop => break,
            _ = ticks.tick() => browser.commands.try_recv().ok().map(Some),
        };
        let now = clock::now();
        let passed = now
            .saturating_duration_since(seen)
            .min(CATCH_UP_MAX)
            .saturating_mul(show.speed);

        seen = now;
        page.write_lines(&demo.advance(passed))?;
        nodes.exchange(&mut demo).await?;
        match line {
            None => {}
            Some(None) => break,
            Some(Some(line)) => match demo.execute(&line) {
                DemoReply::Lines(lines) => page.write_lines(&lines)?,
                DemoReply::Invalid(why) => page.write_line(&why)?,
                DemoReply::Quit => break,
            },
        }

        if browser.is_example_due() {
            page.write_lines(&demo.begin_example())?;
        }

        browser.show(&demo);
        if demo.violation().is_some() {
            break;
        }
    }

    page.write_line(&demo.summary())?;
    match demo.violation() {
        Some(violation) => {
            page.write_line(&format!(
                "You have found a bug: {violation}. Please report it with the seed {} and your \
                 commands.",
                show.seed
            ))?;
            Ok(ExitStatus::No)
        }
        None => Ok(ExitStatus::Yes),
    }
}

/// The page of the demo, and what visitors do there.
struct Browser {
    address: String,
    view: watch::Sender<Arc<DemoView>>,
    shown_at: Instant,
    commands: Receiver<String>,
    /// Whether somebody has opened the page.
    opened: watch::Receiver<bool>,
    example_at: Option<Instant>,
}

impl Browser {
    async fn serve(
        demo: &Demo,
        nodes: &SimulatedNodes,
        model: Option<String>,
    ) -> anyhow::Result<Self> {
        let http = HttpServer::bind((Ipv4Addr::LOCALHOST, 0).into())
            .await
            .context("cannot listen on 127.0.0.1")?;
        let address = format!("http://{}", http.address()?);
        let (view, seen) = watch::channel(Arc::new(demo.view()));
        let (send, commands) = channel(QUEUED_COMMANDS_MAX);
        let (tell, opened) = watch::channel(false);
        let page = DemoPage {
            view: seen,
            commands: send,
            opened: Arc::new(tell),
            nodes: nodes.pages(),
            model,
        };

        let no_monitoring = |_| async {
            Err(PageUnavailable(
                "The nodes have their own pages.".to_owned(),
            ))
        };

        // The server runs until the process ends.
        tokio::spawn(http.serve(
            no_monitoring,
            router(page, access(People::from(BTreeMap::new()))),
        ));
        Ok(Self {
            address,
            view,
            shown_at: clock::now(),
            commands,
            opened,
            example_at: None,
        })
    }

    /// Returns whether the page has been open for long enough to show the first failure.
    fn is_example_due(&mut self) -> bool {
        let now = clock::now();
        *self.opened.borrow() && *self.example_at.get_or_insert(now + EXAMPLE_AFTER) <= now
    }

    fn show(&mut self, demo: &Demo) {
        let now = clock::now();
        if now.saturating_duration_since(self.shown_at) >= VIEW_INTERVAL {
            self.shown_at = now;
            self.view.send_replace(Arc::new(demo.view()));
        }
    }
}

/// Opens the page if there is a desktop. Otherwise, the address in the terminal must do.
pub(super) fn open_browser(address: &str) {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let program = if cfg!(target_os = "macos") {
        "open"
    } else {
        "xdg-open"
    };
    if has_desktop || cfg!(target_os = "macos") {
        let _ = Command::new(program)
            .arg(address)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
}

/// Writes lines as text or as JSON.
struct DemoOutput<'a> {
    output: OutputFormat,
    to: &'a mut dyn Write,
}

impl DemoOutput<'_> {
    fn write_lines(&mut self, lines: &[String]) -> anyhow::Result<()> {
        lines.iter().try_for_each(|line| self.write_line(line))
    }

    fn write_line(&mut self, line: &str) -> anyhow::Result<()> {
        match self.output {
            OutputFormat::Table => writeln!(self.to, "{line}")?,
            OutputFormat::Json => {
                let value = serde_json::json!({ "version": 1, "kind": "demo", "line": line });
                writeln!(self.to, "{value}")?;
            }
        }
        self.to.flush()?;
        Ok(())
    }
}

/// Reads lines on a separate thread, because reading from a terminal blocks. The thread ends with
/// the process.
fn read_stdin_lines() -> UnboundedReceiver<String> {
    let (send, typed) = unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            let Ok(line) = line else { return };
            if send.send(line).is_err() {
                return;
            }
        }
    });
    typed
}
