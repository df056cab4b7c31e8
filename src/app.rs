//! Connects settings, adapters, driver and servers, and turns errors into an exit status.

mod alerts;
mod certificates;
mod consumer_groups;
mod demo;
mod demo_groups;
mod doctor;
mod event_recorder;
mod history;
mod history_reader;
mod identity_provider;
mod import;
mod init;
mod kafka_access;
mod language_model;
mod logging;
mod manual;
mod monitor;
mod monitoring_pages;
mod node;
mod node_clock;
mod outage_summary;
mod page_answers;
mod pause_file;
mod permissions;
mod recent;
mod request_handler;
mod servers;
mod simulate;
mod simulated_nodes;
#[cfg(test)]
mod test_parts;
mod watch;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::FromArgMatches as _;

use crate::adapters::http_client::install_ring;
use crate::api::cli::{Arguments, Command, KafkaSource, OutputFormat, Target};
use crate::api::client::ApiAddress;
use crate::api::exit::{CommandError, ExitStatus};
use crate::api::help;
use crate::api::query::{ApiEndpoint, OutputStyle, run_query};
use crate::config::{self, Settings};
use tanist_model::checkup::ModeSource;
use tanist_model::ids::ClusterId;
use tanist_text::render;

/// The file in the data directory with the ID of the Kafka cluster that this node belongs to.
const CLUSTER_FILE: &str = "cluster-id";

/// Runs the command line and returns the exit status. Errors are printed with all their causes.
pub fn main() -> ExitStatus {
    let arguments = match help::program().try_get_matches().and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // clap also reports `--help` and `--version` as errors, but these go to standard output.
        Err(error) if error.use_stderr() && wants_json(std::env::args_os().skip(1)) => {
            let message = error.to_string().trim_end().to_owned();
            return print_error(&CommandError { status: ExitStatus::Usage, message }.into(), OutputFormat::Json);
        }
        Err(error) => error.exit(),
    };
    let output = arguments.output();
    let command = match arguments.into_command() {
        Ok(command) => command,
        Err(error) => return print_error(&error.into(), output),
    };
    install_ring();
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return print_error(&anyhow::Error::new(error).context("cannot start the async runtime"), output),
    };
    let result = runtime.block_on(async {
        match command {
            Command::CheckConfig(file) => check_config(&file, output),
            Command::CreateCertificates { hosts, folder } => {
                certificates::create(&hosts, &folder, output, &mut std::io::stdout())
            }
            Command::Completions(shell) => Ok(manual::write_completions(shell, &mut std::io::stdout())),
            Command::ManPages(folder) => manual::write_man_pages(&folder),
            Command::Simulate(simulation) => simulate::simulate(simulation, output, &mut std::io::stdout()).await,
            Command::Doctor { kafka, acls } => run_doctor(kafka, acls, output).await,
            Command::PrintConfig(file) => print_config(file.as_deref(), output),
            Command::ImportConfig { file, secrets, existing } => import::run(&file, &secrets, existing, output),
            Command::TestAlerts { config, level } => alerts::run_test(&load(&config)?, level, output).await,
            Command::Watch(arguments) => watch::run(arguments, output).await,
            Command::Run(config) => node::run(load(&config)?, output).await,
            Command::Init { config, if_needed } => {
                let settings = load(&config)?;
                if if_needed && settings.node.data_dir.join(CLUSTER_FILE).exists() {
                    return Ok(ExitStatus::Yes);
                }
                init::init(&settings, output).await
            }
            Command::Rejoin(config) => init::rejoin(&load(&config)?, output).await,
            Command::Ask { query, target } => {
                run_query(query, find_endpoint(target)?, OutputStyle::for_stdout(output), &mut std::io::stdout()).await
            }
        }
    });
    // A task that hangs on a dead disk must not keep the process alive.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    result.unwrap_or_else(|error| print_error(&error, output))
}

async fn run_doctor(kafka: KafkaSource, acls: bool, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    // Ctrl+C must not leave the folder with the secrets behind.
    let stopped = node::stop_signal()?;
    let (settings, source, _secrets) = match kafka {
        KafkaSource::Settings(file) => {
            (config::load_kafka(&file, std::env::vars_os())?, ModeSource::SettingsFile, None)
        }
        KafkaSource::Servers { servers, properties } => {
            let properties = properties.as_deref().map(import::Properties::read).transpose()?;
            let (settings, secrets) = import::settings_of(&servers, properties.as_ref())?;
            (settings, ModeSource::Default, Some(secrets))
        }
    };
    let checked =
        async { if acls { doctor::print_acls(&settings).await } else { doctor::run(&settings, source, output).await } };
    tokio::select! {
        result = checked => result,
        () = stopped => Err(CommandError { status: ExitStatus::No, message: "stopped before the end".to_owned() }.into()),
    }
}

/// Finds out whether an invalid command line asks for JSON output.
fn wants_json(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut after_flag = false;
    for argument in arguments {
        if (after_flag && argument == "json")
            || ["-ojson", "-o=json", "--output=json"].iter().any(|spelling| argument == *spelling)
        {
            return true;
        }
        after_flag = argument == "-o" || argument == "--output";
    }
    false
}

/// Prints an error to standard error, or as a line of JSON to standard output.
fn print_error(error: &anyhow::Error, output: OutputFormat) -> ExitStatus {
    let status = ExitStatus::of_error(error);
    // If the stream is closed, there is no other place to report the error.
    let _ = match output {
        OutputFormat::Table => writeln!(std::io::stderr(), "tanist: {error:#}"),
        OutputFormat::Json => write!(std::io::stdout(), "{}", error_json(error, status)),
    };
    status
}

fn error_json(error: &anyhow::Error, status: ExitStatus) -> String {
    let causes: Vec<String> = error.chain().map(ToString::to_string).collect();
    render::json::line("error", serde_json::json!({ "status": u8::from(status), "causes": causes }))
}

fn load(file: &Path) -> anyhow::Result<Settings> {
    Ok(config::load(file, std::env::vars_os())?)
}

fn check_config(file: &Path, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let checked = config::check(file, std::env::vars_os());
    match output {
        OutputFormat::Table => {
            checked?;
            writeln!(std::io::stdout(), "{}: good", file.display())?;
            Ok(ExitStatus::Yes)
        }
        OutputFormat::Json => {
            let problems = checked.err().map(|error| error.problems).unwrap_or_default();
            let result = serde_json::json!({ "good": problems.is_empty(), "problems": problems });
            write!(std::io::stdout(), "{}", render::json::line("config_check", result))?;
            Ok(if problems.is_empty() { ExitStatus::Yes } else { ExitStatus::Usage })
        }
    }
}

fn print_config(file: Option<&Path>, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let settings = file.map_or_else(|| Ok(Settings::example()), load)?;
    let text = match output {
        OutputFormat::Table => config::print(&settings),
        OutputFormat::Json => render::json::line("config", config::to_json(&settings)),
    };
    write!(std::io::stdout(), "{text}")?;
    Ok(ExitStatus::Yes)
}

fn find_endpoint(target: Target) -> anyhow::Result<ApiEndpoint> {
    let tls = target.tls;
    if let Some(address) = target.server {
        return Ok(ApiEndpoint { address, tls, others: Vec::new() });
    }
    let settings = target.config.map_or_else(|| Ok(Settings::example()), |config| load(&config))?;
    // The other nodes answer only people who have a certificate.
    let others = settings.other_nodes().map(|(_, address)| ApiAddress::Tcp(address.to_string()));
    let others = if tls.is_some() { others.collect() } else { Vec::new() };
    Ok(ApiEndpoint { address: ApiAddress::Unix(settings.api.socket.clone()), tls, others })
}

fn raft_dir(settings: &Settings) -> PathBuf {
    settings.node.data_dir.join("raft")
}

/// A folder that is deleted after use.
struct TemporaryFolder(PathBuf);

impl Drop for TemporaryFolder {
    fn drop(&mut self) {
        // The folder may never have been created. After other errors, the system deletes temporary files later.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns the ID of the Kafka cluster that the data directory belongs to.
fn read_cluster_id(settings: &Settings) -> anyhow::Result<ClusterId> {
    let file = settings.node.data_dir.join(CLUSTER_FILE);
    let text = std::fs::read_to_string(&file).with_context(|| {
        format!(
            "cannot read {}: run `tanist node init` to prepare a new node, or `tanist node rejoin` if the data of this \
             node was lost",
            file.display()
        )
    })?;
    let stored = ClusterId(text.trim().to_owned());
    match &settings.node.cluster {
        Some(configured) if *configured != stored => anyhow::bail!(
            "{} belongs to Kafka cluster {stored}, but node.cluster is {configured}: correct node.data_dir or \
             node.cluster",
            settings.node.data_dir.display()
        ),
        Some(_) | None => Ok(stored),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_output_is_recognized_in_every_spelling() {
        let is_json = |line: &str| wants_json(line.split(' ').map(OsString::from));
        let json_lines =
            ["statu -o json", "-o json statu", "--output json statu", "statu --output=json", "-ojson x", "-o=json x"];
        assert_eq!(json_lines.map(is_json), [true; 6]);
        assert_eq!(["statu", "-o table json", "plan show json -o", ""].map(is_json), [false; 4]);
    }

    #[test]
    fn error_json_contains_status_and_all_causes() {
        let cause = CommandError { status: ExitStatus::Unreachable, message: "connection refused".to_owned() };
        let error = anyhow::Error::new(cause).context("cannot ask \"n1\"");
        let line = error_json(&error, ExitStatus::of_error(&error));
        let expected =
            r#"{"error":{"causes":["cannot ask \"n1\"","connection refused"],"status":3},"kind":"error","version":1}"#;
        assert_eq!(line, format!("{expected}\n"));
    }
}
