//! `tanist demo --browser`: runs the clusters in real time, serves their page, and executes what
//! people click and type.

use std::collections::BTreeMap;
use std::io::{BufRead, IsTerminal};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{Receiver, UnboundedReceiver, channel, unbounded_channel};
use tokio::sync::watch;

use super::nodes::{SimulatedNodes, access};
use super::page::{DemoPage, router};
use super::{DemoOutput, listen, open_browser};
use crate::command_language::simulate::DemoArguments;
use crate::command_language::terminal;
use crate::node::stop_signal;
use crate::server::http::PageUnavailable;
use crate::server::people::People;
use tanist_platform::clock;
use tanist_sim::demo::{Demo, DemoReply, DemoView};

/// How often the simulation catches up with the clock.
const TICK_INTERVAL: Duration = Duration::from_millis(10);

/// One tick catches up with at most this much real time. On a slow machine, the simulation then
/// runs more slowly. Otherwise, each tick would take longer than the one before, and the nodes
/// would stop responding.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// This long after somebody has opened the page, the demo kills the first broker. Visitors then see
/// a failover before they click anything.
const EXAMPLE_AFTER: Duration = Duration::from_secs(2);

/// How often the page gets the state of the simulation.
const VIEW_INTERVAL: Duration = Duration::from_millis(100);

const QUEUED_COMMANDS_MAX: usize = 16;

/// Runs the demo until a person types `q` or Ctrl+C, or an invariant is violated. If standard input
/// is not a terminal, the demo goes on after the end of the input.
pub(super) async fn run(
    show: &DemoArguments,
    demo: &mut Demo,
    nodes: &mut SimulatedNodes,
    out: &mut DemoOutput<'_>,
) -> anyhow::Result<()> {
    let mut browser = Browser::serve(demo, nodes, show).await?;
    out.write_lines(&demo.status())?;
    let url = format!("http://{}", browser.address);
    out.write_line(&format!("Break it in a browser: {url}"))?;
    out.write_line("If your browser is on another machine, run there first:")?;
    out.write_line(&format!("  {}", ssh_command(browser.address, nodes)))?;
    out.write_lines(&nodes.addresses())?;
    out.write_line(
        "Type `kill b1` to kill a broker, `heal b1` to start it again, `help` for more, or `q` \
         to quit.",
    )?;

    if std::io::stdout().is_terminal() {
        open_browser(&url);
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
        out.write_lines(&demo.advance(passed))?;
        nodes.exchange(demo).await?;
        match line {
            None => {}
            Some(None) => break,
            Some(Some(line)) => match demo.execute(&line) {
                DemoReply::Lines(lines) => out.write_lines(&lines)?,
                DemoReply::Invalid(why) => out.write_line(&why)?,
                DemoReply::Quit => break,
            },
        }

        if browser.is_example_due() {
            out.write_lines(&demo.begin_example())?;
        }

        browser.show(demo);
        if demo.violation().is_some() {
            break;
        }
    }

    out.write_line(&demo.summary())
}

/// Returns the `ssh` command that forwards the pages of the demo and of its nodes to another
/// machine. The pages link to each other, so each keeps its port number.
fn ssh_command(page: SocketAddr, nodes: &SimulatedNodes) -> String {
    let of_nodes = nodes.pages().into_iter().map(|(_, address)| address);
    let forwards: Vec<String> = [page]
        .into_iter()
        .chain(of_nodes)
        .map(|address| format!("-L {}:{address}", address.port()))
        .collect();

    format!("ssh -N {} THIS_HOST", forwards.join(" "))
}

/// The page of the demo, and what visitors do there.
struct Browser {
    address: SocketAddr,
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
        show: &DemoArguments,
    ) -> anyhow::Result<Self> {
        let http = listen(show.port).await?;
        let address = http.address()?;
        let (view, seen) = watch::channel(Arc::new(demo.view()));
        let (send, commands) = channel(QUEUED_COMMANDS_MAX);
        let (tell, opened) = watch::channel(false);
        let page = DemoPage {
            view: seen,
            commands: send,
            opened: Arc::new(tell),
            nodes: nodes.pages(),
            model: show.llm_model.clone(),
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
