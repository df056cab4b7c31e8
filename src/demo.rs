//! `tanist demo`: two simulated clusters get the same faults, and Tanist helps one of them.
//!
//! [`tour`] plays one failover and ends. [`interactive`] lets people break the clusters themselves.

mod groups;
mod interactive;
mod model;
mod nodes;
mod page;
mod tour;

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;

use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::command_language::simulate::DemoArguments;
use crate::node::stop_signal;
use crate::server::http::HttpServer;
use model::DemoModel;
use nodes::SimulatedNodes;
use tanist_platform::clock;
use tanist_sim::demo::Demo;
use tanist_sim::reviewer::SimulatedReviewer;

/// Simulated time before the first command, so that Tanist has a trio leader and knows the cluster.
const WARM_UP: Duration = Duration::from_secs(12);

/// Runs the demo. Returns [`ExitStatus::No`] if an invariant was violated.
pub(super) async fn run_demo(
    show: DemoArguments,
    output: OutputFormat,
    to: &mut dyn Write,
) -> anyhow::Result<ExitStatus> {
    let start_wall_ms =
        clock::wall_ms().saturating_sub(u64::try_from(WARM_UP.as_millis()).unwrap_or_default());
    let model = DemoModel::from_arguments(&show)?;

    let reviewer = if model.is_some() {
        SimulatedReviewer::Real
    } else {
        SimulatedReviewer::Off
    };
    let is_interactive = show.browser || show.port.is_some();
    let acks_one_per_s = if !is_interactive && tour::shows_lag(&show) {
        tour::ACKS_ONE_PER_S
    } else {
        0
    };
    let mut demo = Demo::new(
        show.seed,
        start_wall_ms,
        show.partitions,
        acks_one_per_s,
        reviewer,
    );
    let mut out = DemoOutput { output, to };
    out.write_line(&format!(
        "A simulated Kafka with 4 brokers and {} partitions, and 3 Tanist nodes.",
        show.partitions
    ))?;

    demo.advance(WARM_UP);
    let mut nodes = SimulatedNodes::start(&demo, model.as_ref(), show.port).await?;
    if is_interactive {
        if let Some(model) = &model {
            out.write_lines(&model.introduction)?;
        }
        interactive::run(&show, &mut demo, &mut nodes, &mut out).await?;
    } else {
        // Catch Ctrl+C, so that the temporary folder of the nodes is still deleted.
        let stopped = stop_signal()?;
        tokio::select! {
            played = tour::play(&show, model.as_ref(), &mut demo, &mut nodes, &mut out) => played?,
            () = stopped => return Ok(ExitStatus::No),
        }
    }

    match demo.violation() {
        Some(violation) => {
            out.write_line(&format!(
                "You have found a bug: {violation}. Please report it with the seed {} and your \
                 commands.",
                show.seed
            ))?;
            Ok(ExitStatus::No)
        }
        None => Ok(ExitStatus::Yes),
    }
}

/// Listens on this port of localhost, or on a free one.
async fn listen(port: Option<u16>) -> anyhow::Result<HttpServer> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(0)));
    HttpServer::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address} (try another --port)"))
}

/// Opens the page in a browser if this machine has a desktop. Otherwise, the person must use the
/// address that is printed in the terminal.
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
