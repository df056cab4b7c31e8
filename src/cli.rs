//! The program in a person's terminal: runs the command that `command_language` has read, and turns
//! errors into an exit status.
//!
//! Each command, or family of commands, has a file. `query` has those that only ask a node, and
//! `client` reaches the node.

mod audit_copy;
mod audit_export;
mod backup;
mod certificates;
mod chat;
mod client;
mod demotion;
mod doctor;
mod dry_run;
mod export_range;
mod help;
mod import;
mod init;
mod input_file;
mod kafka_ui;
mod manual;
mod mcp;
mod named_cluster;
mod node_pause;
mod progress_bar;
mod query;
mod recover;
mod repeat;
mod restart;
mod setup;
mod simulate;
mod standard_output;
mod test_alerts;
mod token;
mod wait;
mod watch;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use clap::FromArgMatches as _;

use crate::command_language::address::ApiAddress;
use crate::command_language::arguments::{Arguments, Command, KafkaSource, Target};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::config::{self, Settings};
use crate::node;
use crate::node::data_dir::CLUSTER_FILE;
use crate::node::own_certificates::trio_files;
use client::ApiEndpoint;
use query::run_query;
use standard_output::StandardOutput;
use tanist_model::answer::checkup::ModeSource;
use tanist_platform::log_queue;
use tanist_text::render;

/// Runs the command line and returns the exit status. Errors are printed with all their causes.
pub fn main() -> ExitStatus {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let arguments = match help::program_for(&words)
        .try_get_matches()
        .and_then(|matches| Arguments::from_arg_matches(&matches))
    {
        Ok(arguments) => arguments,
        // clap also reports `--help` and `--version` as errors, but these go to standard output.
        Err(error) if error.use_stderr() && wants_json(std::env::args_os().skip(1)) => {
            let message = error.to_string().trim_end().to_owned();
            return print_error(
                &CommandError {
                    status: ExitStatus::Usage,
                    message,
                }
                .into(),
                OutputFormat::Json,
            );
        }
        Err(error) => error.exit(),
    };

    let output = arguments.output();
    let arguments = arguments.with_variables(std::env::vars_os());
    let command = match arguments.and_then(Arguments::into_command) {
        Ok(command) => command,
        Err(error) => return print_error(&error.into(), output),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            return print_error(
                &anyhow::Error::new(error).context("cannot start the async runtime"),
                output,
            );
        }
    };

    let result = runtime.block_on(run_command(command, output));

    // A task that hangs on a dead disk must not keep the process alive.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    log_queue::flush();
    result.unwrap_or_else(|error| print_error(&error, output))
}

async fn run_command(command: Command, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let style = OutputStyle::for_stdout(output);
    let out = &mut StandardOutput;

    match command {
        Command::CheckConfig(file) => check_config(&file, output),
        Command::CreateCertificates { hosts, folder } => {
            certificates::create(&hosts, &folder, output, out)
        }
        Command::SetUpTrio(arguments) => setup::run(&arguments, output, out).await,
        Command::PauseNode(config) => {
            node_pause::run(node_pause::pause, &load(&config)?, output, out)
        }
        Command::ResumeNode(config) => {
            node_pause::run(node_pause::resume, &load(&config)?, output, out)
        }
        Command::Completions(shell) => manual::write_completions(shell, out),
        Command::ManPages(folder) => manual::write_man_pages(&folder),
        Command::Simulate(simulation) => simulate::simulate(simulation, output, out).await,
        Command::Doctor { kafka, acls } => run_doctor(kafka, acls, output).await,
        Command::PrintConfig(file) => print_config(file.as_deref(), output),
        Command::ImportConfig {
            file,
            secrets,
            existing,
        } => import::run(&file, &secrets, existing, output),
        Command::TestAlerts { config, level } => {
            test_alerts::run_test(&load(&config)?, level, output).await
        }
        Command::Watch(arguments) => watch::run(arguments, output).await,
        Command::Run(config) => node::run(load(&config)?, output).await,
        Command::Init { config, if_needed } => {
            let settings = load(&config)?;
            if if_needed && settings.node.data_dir.join(CLUSTER_FILE).exists() {
                return Ok(ExitStatus::Yes);
            }
            init::init(&settings, output).await
        }
        Command::InitNewTrio(config) => init::init_new_trio(&load(&config)?, output).await,
        Command::Backup { file, target } => backup::run(&file, target, style, out).await,
        Command::Recover {
            config,
            from,
            if_needed,
        } => recover::run(&load(&config)?, from, if_needed, output).await,
        Command::Ask { query, target } => {
            run_query(query, find_endpoint(target)?, style, out).await
        }
        Command::AskOwnNode {
            query,
            servers,
            properties,
        } => watch::ask_own_node(query, &servers, properties.as_deref(), style, out).await,
        Command::WhatIfInFile { file, question } => {
            style.print(&dry_run::what_if_in(&file, &question)?, out)
        }
        Command::VerifyAudit { path, head } => audit_copy::verify(&path, head, output, out),
        Command::ExportAudit { path, part } => audit_copy::export(&path, part, out),
        Command::AskExport { query, file } => audit_export::ask(query, &file, style, out).await,
    }
}

async fn run_doctor(
    kafka: KafkaSource,
    acls: bool,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    // Ctrl+C must not leave the folder with the secrets behind.
    let stopped = node::stop_signal()?;
    let check = async |settings: &Settings, source| {
        if acls {
            doctor::print_acls(settings).await
        } else {
            doctor::run(settings, source, output).await
        }
    };

    let checked = async {
        match kafka {
            KafkaSource::Settings(file) => {
                check(
                    &config::load_kafka(&file, std::env::vars_os())?,
                    ModeSource::SettingsFile,
                )
                .await
            }
            KafkaSource::Servers {
                servers,
                properties,
            } => {
                let named =
                    named_cluster::NamedCluster::from_arguments(servers, properties.as_deref())?;
                let (settings, _secrets) = named.settings()?;
                Ok(check(&settings, ModeSource::Default)
                    .await
                    .map_err(|error| named.reworded(&error))?)
            }
        }
    };

    tokio::select! {
        result = checked => result,
        () = stopped => {
            let message = "stopped before the end".to_owned();
            Err(CommandError { status: ExitStatus::No, message }.into())
        }
    }
}

/// Finds out whether an invalid command line asks for JSON output.
fn wants_json(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut after_flag = false;
    for argument in arguments {
        if (after_flag && argument == "json")
            || ["-ojson", "-o=json", "--output=json"]
                .iter()
                .any(|spelling| argument == *spelling)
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
    if status == ExitStatus::ClosedOutput {
        return status;
    }

    let text = match output {
        OutputFormat::Table => format!("tanist: {error:#}\n"),
        OutputFormat::Json => error_json(error, status),
    };

    log_queue::print_before_exit(move || {
        // If the stream is closed, there is no other place to report the error.
        let _ = match output {
            OutputFormat::Table => std::io::stderr().write_all(text.as_bytes()),
            OutputFormat::Json => StandardOutput.write_all(text.as_bytes()),
        };
    });
    status
}

fn error_json(error: &anyhow::Error, status: ExitStatus) -> String {
    let causes: Vec<String> = error.chain().map(ToString::to_string).collect();
    render::answer::json::line(
        "error",
        serde_json::json!({ "status": u8::from(status), "causes": causes }),
    )
}

fn load(file: &Path) -> anyhow::Result<Settings> {
    Ok(config::load(file, std::env::vars_os())?)
}

fn check_config(file: &Path, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let checked = config::check(file, std::env::vars_os())
        .and_then(|settings| check_certificates(file, &settings));
    match output {
        OutputFormat::Table => {
            checked?;
            writeln!(StandardOutput, "{}: good", file.display())?;
            Ok(ExitStatus::Yes)
        }
        OutputFormat::Json => {
            let problems = checked
                .err()
                .map(|error| error.problems)
                .unwrap_or_default();
            let result = serde_json::json!({ "good": problems.is_empty(), "problems": problems });
            write!(
                StandardOutput,
                "{}",
                render::answer::json::line("config_check", result)
            )?;

            Ok(if problems.is_empty() {
                ExitStatus::Yes
            } else {
                ExitStatus::Usage
            })
        }
    }
}

/// Checks the contents of the files in `node.tls`. A single node does not use them.
fn check_certificates(file: &Path, settings: &Settings) -> Result<(), config::ConfigError> {
    if settings.is_single_node() {
        return Ok(());
    }

    let checked = trio_files(settings).check(settings.node.id);
    checked.map_err(|error| config::ConfigError {
        problems: vec![config::SettingsProblem {
            location: file.display().to_string(),
            setting: Some("node.tls".to_owned()),
            reason: format!("{:#}", anyhow::Error::new(error)),
        }],
    })
}

fn print_config(file: Option<&Path>, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let settings = file.map_or_else(|| Ok(Settings::example()), load)?;
    let text = match output {
        OutputFormat::Table => config::print(&settings),
        OutputFormat::Json => render::answer::json::line("config", config::to_json(&settings)),
    };
    write!(StandardOutput, "{text}")?;
    Ok(ExitStatus::Yes)
}

fn find_endpoint(target: Target) -> anyhow::Result<ApiEndpoint> {
    let tls = target.tls;
    let token = token::read(target.token_file.as_deref())?;
    if let Some(address) = target.server {
        return Ok(ApiEndpoint {
            token,
            address,
            tls,
            others: Vec::new(),
        });
    }

    let settings = target
        .config
        .map_or_else(|| Ok(Settings::example()), |config| load(&config))?;

    // The other nodes are a fallback only if the person has given TLS files. Without them, the
    // command sends plain text, which a node accepts only from its own machine.
    let others = settings
        .other_nodes()
        .map(|(_, address)| ApiAddress::Tcp(address.to_string()));
    let others = if tls.is_some() {
        others.collect()
    } else {
        Vec::new()
    };

    Ok(ApiEndpoint {
        token,
        address: ApiAddress::Unix(settings.api.socket.clone()),
        tls,
        others,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_output_is_recognized_in_every_spelling() {
        let is_json = |line: &str| wants_json(line.split(' ').map(OsString::from));
        let json_lines = [
            "statu -o json",
            "-o json statu",
            "--output json statu",
            "statu --output=json",
            "-ojson x",
            "-o=json x",
        ];

        assert_eq!(json_lines.map(is_json), [true; 6]);
        assert_eq!(
            ["statu", "-o table json", "plan show json -o", ""].map(is_json),
            [false; 4]
        );
    }

    #[test]
    fn error_json_contains_status_and_all_causes() {
        let cause = CommandError {
            status: ExitStatus::Unreachable,
            message: "connection refused".to_owned(),
        };
        let error = anyhow::Error::new(cause).context("cannot ask \"n1\"");
        let line = error_json(&error, ExitStatus::of_error(&error));
        let expected = r#"{"error":{"causes":["cannot ask \"n1\"","connection refused"],"status":3},"kind":"error","version":1}"#;
        assert_eq!(line, format!("{expected}\n"));
    }
}
