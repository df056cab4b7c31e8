//! `tanist doctor`: asks Kafka what this user may do. It changes nothing, and needs no running node.

use std::collections::BTreeSet;
use std::io::Write;

use super::client::{ApiEndpoint, ask_status};
use crate::adapters::kafka::wire::{Connection, ResponseError, Rights, WireError, is_denial};
use crate::commands::address::ApiAddress;
use crate::commands::exit::{CommandError, ExitStatus};
use crate::commands::output::{OutputFormat, OutputStyle};
use crate::config::Settings;
use crate::node::checkup::{DOCTOR_TIMEOUT, UNUSED_NAME, check, connect};
use crate::node::kafka_access::{KafkaAccess, principal};
use tanist_model::acl::{AclResource, ResourceType};
use tanist_model::checkup::{CheckupSettings, ModeSource};
use tanist_model::operator::OperatorResponse;
use tanist_model::operator::view::StatusView;
use tanist_text::render;

/// Prints the commands that grant the rights that these settings need, if they take no rights from anybody else.
pub(super) async fn print_acls(settings: &Settings) -> anyhow::Result<ExitStatus> {
    let (connection, _) = connect(&KafkaAccess::from_settings(settings)).await?;
    let text = match resources_safe_to_extend(&connection).await {
        Ok(safe) => {
            let bootstrap = settings.kafka.bootstrap_servers.first().map(ToString::to_string).unwrap_or_default();
            render::acls(&bootstrap, &principal(&settings.brokers_security), settings.policy.mode, &safe)
        }
        Err(error) if error.code() == Some(ResponseError::SecurityDisabled) => {
            "# This cluster has no authorizer, so every user may do everything. Tanist needs no ACLs.\n".to_owned()
        }
        Err(error) => {
            let message =
                format!("cannot find out whether new ACLs would lock out other users ({error}): run the command again");
            return Err(CommandError { status: ExitStatus::Unreachable, message }.into());
        }
    };
    write!(std::io::stdout(), "{text}")?;
    Ok(ExitStatus::Yes)
}

/// Returns the resources to which an administrator can add ACLs without locking out anybody.
async fn resources_safe_to_extend(connection: &Connection) -> Result<BTreeSet<AclResource>, WireError> {
    // If everybody may do everything, this user also has rights that Tanist does not need.
    let cluster = connection.allowed(DOCTOR_TIMEOUT).await?.body;
    let topic = connection.allowed_on_topic(UNUSED_NAME, DOCTOR_TIMEOUT).await?.body;
    // Every broker checks the right first, even if it is not the group's coordinator.
    let group = connection.commits(&[UNUSED_NAME.to_owned()], DOCTOR_TIMEOUT).await?.body;
    let types = [
        (ResourceType::Cluster, cluster.unneeded().is_empty()),
        (ResourceType::Topic, topic.unneeded().is_empty()),
        (ResourceType::Group, group.iter().any(|(_, commits)| matches!(commits, Err(code) if is_denial(*code)))),
    ];
    let restricted: Vec<ResourceType> =
        types.into_iter().filter_map(|(kind, is_restricted)| is_restricted.then_some(kind)).collect();
    let with_acls = match connection.resources_with_acls(DOCTOR_TIMEOUT).await {
        Ok(answer) => answer.body,
        // The user may not describe the cluster, so an ACL for the cluster comes first.
        Err(WireError::Denied { .. }) => BTreeSet::new(),
        Err(error) => return Err(error),
    };
    Ok(AclResource::safe_to_extend(&restricted, with_acls))
}

/// Exit status 0: Tanist can do what its settings ask for. 1: a right is missing.
pub(super) async fn run(
    settings: &Settings,
    mode_source: ModeSource,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let kafka = KafkaAccess::from_settings(settings);
    let (connection, cluster) = connect(&kafka).await?;
    let (mode, fast_failover, mode_source) = match status_of_running_node(settings, &cluster.cluster_id).await {
        Some(status) => (status.mode, status.fast_failover, ModeSource::RunningNode),
        None => (settings.policy.mode, settings.policy.act.fast_failover, mode_source),
    };
    let known = CheckupSettings {
        mode,
        mode_source,
        fast_failover,
        timeout: settings.policy.detect.timeout,
        isolate_after: settings.isolate.after_if_set(),
    };
    let checkup = check(&kafka, &connection, cluster, known, Rights::ReadWrite).await;
    let answer = OperatorResponse::Checkup(Box::new(checkup.into()));
    OutputStyle::for_stdout(output).print(&answer, &mut std::io::stdout())
}

/// Returns the status with the settings that are in force, if a node for this cluster runs on this machine and answers.
async fn status_of_running_node(settings: &Settings, cluster: &str) -> Option<Box<StatusView>> {
    let node = ApiEndpoint { address: ApiAddress::Unix(settings.api.socket.clone()), tls: None, others: Vec::new() };
    let answer = tokio::time::timeout(DOCTOR_TIMEOUT, ask_status(node)).await.ok()?.ok()?;
    let OperatorResponse::Status(status) = answer else { return None };
    // Without an entry for the socket, the settings name the default one, which can belong to a node for another cluster.
    status.cluster.as_ref().is_some_and(|own| own.0 == cluster).then_some(status)
}
