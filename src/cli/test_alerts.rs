//! `tanist alerts test`: sends a sample to each receiver.

use super::standard_output::StandardOutput;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::config::Settings;
use crate::node::services::alerts::test;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::settings::alert_level::AlertLevel;

/// Carries out `tanist alerts test`, which needs no running node.
pub(super) async fn run_test(
    settings: &Settings,
    level: AlertLevel,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let results = test(&settings.alerts, level).await;
    if results.is_empty() {
        let message = "no receiver is set up: set alerts.alertmanager.urls, for example".to_owned();
        return Err(CommandError {
            status: ExitStatus::Usage,
            message,
        }
        .into());
    }

    OutputStyle::for_stdout(output).print(
        &OperatorResponse::AlertsTested(results),
        &mut StandardOutput,
    )
}
