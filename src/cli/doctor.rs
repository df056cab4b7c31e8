//! `tanist doctor`: asks Kafka what this user may do, and tests the language model. It changes
//! nothing, and needs no running node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use futures::future::join_all;

use super::client::{ApiEndpoint, ask_status};
use super::progress_bar::ProgressBar;
use super::standard_output::StandardOutput;
use crate::command_language::address::ApiAddress;
use crate::command_language::assistant::chat_tools;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::config::Settings;
use crate::config::sections::LlmSection;
use crate::node::checkup::conclusions::conclude;
use crate::node::checkup::{DOCTOR_TIMEOUT, UNUSED_NAME, broker_setting, check, connect};
use crate::node::data_dir::read_cluster_id;
use crate::node::kafka_access::{KafkaAccess, principal};
use crate::node::language_model::language_model;
use tanist_change_planner::tanist_settings::with_changed_settings;
use tanist_kafka_client::wire::{
    AccessMode, AuthenticationError, ClusterView, Configured, Connection, LogDir, RegisteredBroker,
    ResponseError, Setting, WireError, is_denial,
};
use tanist_model::answer::advice::KafkaTimeout;
use tanist_model::answer::checkup::{
    AddressProblem, Checkup, CheckupSettings, ModeSource, UnusableBroker,
};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::acl::{AclResource, ResourceType};
use tanist_model::kafka::hidden::HiddenPartitions;
use tanist_model::kafka::timeouts::{self, BrokerTimeout};
use tanist_text::render;

/// Prints the commands that grant Tanist the permissions that these settings need. It takes care
/// that a new ACL does not lock other users out of a resource.
pub(super) async fn print_acls(settings: &Settings) -> anyhow::Result<ExitStatus> {
    let (connection, _) = connect(&KafkaAccess::from_settings(settings)).await?;
    let text = match resources_safe_to_extend(&connection).await {
        Ok(safe) => {
            let bootstrap = settings
                .kafka
                .bootstrap_servers
                .first()
                .map(ToString::to_string)
                .unwrap_or_default();
            render::acls(
                &bootstrap,
                &principal(&settings.brokers_security),
                settings.policy.mode,
                &safe,
            )
        }
        Err(error) if error.code() == Some(ResponseError::SecurityDisabled) => {
            "# This cluster has no authorizer, so every user may do everything. Tanist needs no \
             ACLs.\n"
                .to_owned()
        }
        Err(error) => {
            let message = format!(
                "cannot find out whether new ACLs would lock out other users ({error}): run \
                 the command again"
            );
            return Err(CommandError {
                status: ExitStatus::Unreachable,
                message,
            }
            .into());
        }
    };

    write!(StandardOutput, "{text}")?;
    Ok(ExitStatus::Yes)
}

/// Returns the resources to which an administrator can add ACLs without locking out anybody.
async fn resources_safe_to_extend(
    connection: &Connection,
) -> Result<BTreeSet<AclResource>, WireError> {
    // Find out for each type of resource whether Kafka restricts it. If it does not, this user has
    // all permissions there, including those that Tanist does not need.
    let cluster = connection.allowed(DOCTOR_TIMEOUT).await?.body;
    let topic = connection
        .allowed_on_topic(UNUSED_NAME, DOCTOR_TIMEOUT)
        .await?
        .body;

    // Any broker can answer this, because a broker checks the permission before it checks whether
    // it is the group's coordinator.
    let group = connection
        .commits(&[UNUSED_NAME.to_owned()], DOCTOR_TIMEOUT)
        .await?
        .body;
    let types = [
        (ResourceType::Cluster, cluster.unneeded().is_empty()),
        (ResourceType::Topic, topic.unneeded().is_empty()),
        (
            ResourceType::Group,
            group
                .iter()
                .any(|(_, commits)| matches!(commits, Err(code) if is_denial(*code))),
        ),
    ];

    let restricted: Vec<ResourceType> = types
        .into_iter()
        .filter_map(|(kind, is_restricted)| is_restricted.then_some(kind))
        .collect();
    let with_acls = match connection.resources_with_acls(DOCTOR_TIMEOUT).await {
        Ok(response) => response.body,
        // This user may not list the ACLs. It first needs an ACL that lets it describe the cluster.
        Err(WireError::Denied { .. }) => BTreeSet::new(),
        Err(error) => return Err(error),
    };

    Ok(AclResource::safe_to_extend(&restricted, with_acls))
}

/// Exit status 0: Tanist can do what its settings ask for. 1: a permission is missing, a broker
/// cannot be used, the cluster allows no failovers, or the language model is not good enough.
pub(super) async fn run(
    settings: &Settings,
    mode_source: ModeSource,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let kafka = KafkaAccess::from_settings(settings);
    let style = OutputStyle::for_stdout(output);
    let (connection, cluster) = match connect(&kafka).await {
        Ok(connected) => connected,
        Err(error) => {
            // Examine the language model even without Kafka, because people choose a model before
            // they have a cluster. The exit status still reports the error about Kafka.
            examine_model(&settings.llm, false, style).await?;
            return Err(error);
        }
    };

    // Only warn if the data directory belongs to another cluster. A settings file that names only
    // the brokers gets the default data directory, which a node for another cluster may use.
    if matches!(mode_source, ModeSource::SettingsFile)
        && let Ok(stored) = read_cluster_id(settings)
        && stored.0 != cluster.cluster_id
    {
        writeln!(
            std::io::stderr(),
            "tanist: {} belongs to another Kafka cluster ({stored}), so its node cannot protect \
             these brokers. {}",
            settings.node.data_dir.display(),
            render::alerts::OTHER_CLUSTER_REMEDY
        )?;
    }

    let status = status_of_running_node(settings, &cluster.cluster_id).await;
    let changed = status
        .as_ref()
        .map(|status| status.settings.clone())
        .unwrap_or_default();
    let (mode, fast_failover, mode_source) = match status {
        Some(status) => (status.mode, status.fast_failover, ModeSource::RunningNode),
        None => (
            settings.policy.mode,
            settings.policy.act.fast_failover,
            mode_source,
        ),
    };

    let known = CheckupSettings {
        mode,
        mode_source,
        fast_failover,
        timeout: settings.policy.detect.timeout,
        replace_silent_after: settings.policy.silence_before_election(),
        failover_waits: settings.policy.llm.failover_waits,
        isolate_after: settings.isolate.after_if_set(),
    };
    let checkup = check_all_brokers(&kafka, &connection, cluster, known).await;

    let answer = OperatorResponse::Checkup(Box::new(conclude(checkup)));
    let status = style.print(&answer, &mut StandardOutput)?;
    let has_rules = !with_changed_settings(&settings.policy, &changed)
        .llm
        .rules
        .is_empty();
    Ok(if examine_model(&settings.llm, has_rules, style).await? {
        status
    } else {
        ExitStatus::No
    })
}

/// Runs the checkup that a running node also makes, and adds three checks that need a connection to
/// each broker: unusable brokers, partitions that this user cannot see, and the brokers' timeouts.
async fn check_all_brokers(
    kafka: &KafkaAccess,
    connection: &Connection,
    cluster: ClusterView,
    known: CheckupSettings,
) -> Checkup {
    let (connections, unusable_brokers) = connect_to_all(kafka, &cluster).await;
    let hidden_partitions = hidden_partitions(&connections).await;
    let broker_timeouts = read_timeouts(connections, &cluster).await;

    Checkup {
        hidden_partitions,
        unusable_brokers,
        broker_timeouts,
        ..check(kafka, connection, cluster, known, AccessMode::ReadWrite).await
    }
}

/// Tries the advertised address of each broker that runs. Returns the connections, and the brokers
/// without one.
async fn connect_to_all(
    kafka: &KafkaAccess,
    cluster: &ClusterView,
) -> (
    BTreeMap<BrokerId, Connection>,
    BTreeMap<BrokerId, UnusableBroker>,
) {
    let running = cluster.nodes.iter().filter(|node| !node.fenced);
    let tries = running.clone().map(|node| connect_to(kafka, node, cluster));
    let results = join_all(tries).await;

    let mut connections = BTreeMap::new();
    let mut unusable = BTreeMap::new();
    for (node, opened) in running.zip(results) {
        match opened {
            Ok(connection) => {
                connections.insert(BrokerId(node.id), connection);
            }
            Err(problem) => {
                let address = node.endpoint.to_string();
                unusable.insert(BrokerId(node.id), UnusableBroker { address, problem });
            }
        }
    }

    (connections, unusable)
}

async fn connect_to(
    kafka: &KafkaAccess,
    broker: &RegisteredBroker,
    cluster: &ClusterView,
) -> Result<Connection, AddressProblem> {
    let connection = Connection::open(&broker.endpoint, &kafka.connect)
        .await
        .map_err(|error| address_problem(&error))?;

    match other_broker(&connection, broker.id, cluster).await {
        Some(other) => Err(AddressProblem::OtherBroker(other)),
        None => Ok(connection),
    }
}

fn address_problem(error: &WireError) -> AddressProblem {
    match error {
        WireError::Unreachable { why, .. } => AddressProblem::Unreachable(why.to_string()),
        // Keep only the broker's reason. The full error text advises checking the password, but
        // another connection has just authenticated with that password.
        WireError::AuthenticationFailed {
            error: AuthenticationError {
                refusal: Some(why), ..
            },
            ..
        } => AddressProblem::AuthenticationRefused(why.clone()),
        _ => AddressProblem::Failed(error.to_string()),
    }
}

/// Detects an address that leads to the wrong broker. Returns the broker that responds on this
/// connection if it is certainly not `expected`.
///
/// Kafka's responses do not name their sender, but a broker describes only its own settings. A
/// refusal to describe those of `expected` proves nothing by itself, because a managed service may
/// refuse to describe any broker's settings.
async fn other_broker(
    connection: &Connection,
    expected: i32,
    cluster: &ClusterView,
) -> Option<BrokerId> {
    let names = [KafkaTimeout::BrokerSession.name()];
    let own = [Configured::Broker(expected)];
    let response = connection
        .settings(&own, &names, DOCTOR_TIMEOUT)
        .await
        .ok()?;
    // Ask about the other broker IDs only if the expected one was refused. A broker writes each
    // request with a wrong ID to its log.
    if !matches!(
        response.body.refused.as_slice(),
        [(_, ResponseError::InvalidRequest)]
    ) {
        return None;
    }

    let all: Vec<_> = cluster
        .nodes
        .iter()
        .map(|node| Configured::Broker(node.id))
        .collect();
    let response = connection
        .settings(&all, &names, DOCTOR_TIMEOUT)
        .await
        .ok()?;
    match response.body.found.as_slice() {
        [
            Setting {
                of: Configured::Broker(id),
                ..
            },
        ] if *id != expected => Some(BrokerId(*id)),
        _ => None,
    }
}

/// Looks in the brokers' log directories for partitions of topics that this user may not describe.
/// A broker that does not list its log directories is skipped. Another check reports a missing
/// permission to list them.
async fn hidden_partitions(
    connections: &BTreeMap<BrokerId, Connection>,
) -> Option<HiddenPartitions> {
    let responses = connections.iter().map(async |(broker, connection)| {
        let dirs = connection.log_dirs(DOCTOR_TIMEOUT).await.ok()?;
        let hosted = LogDir::partitions_in(&dirs.body);
        let hidden = connection.hidden_among(hosted, DOCTOR_TIMEOUT).await.ok()?;
        Some((*broker, hidden))
    });

    let hidden: BTreeMap<_, _> = join_all(responses).await.into_iter().flatten().collect();
    HiddenPartitions::sum(&hidden)
}

/// Asks each broker for its timeouts, because a broker knows only its own settings file.
async fn read_timeouts(
    connections: BTreeMap<BrokerId, Connection>,
    cluster: &ClusterView,
) -> Vec<BrokerTimeout> {
    let mut compared = Vec::new();
    for &(name, ms) in timeouts::BROKER {
        let values = cluster.nodes.iter().map(async |node| {
            let broker = BrokerId(node.id);
            let value = match connections.get(&broker) {
                Some(connection) => broker_setting(connection, cluster, name).await,
                None => None,
            };
            (broker, value.and_then(|text| text.parse::<u64>().ok()))
        });
        compared.push(BrokerTimeout::compare((name, ms), join_all(values).await));
    }
    compared
}

/// Gives the language model its exam, if there is one. Returns whether it is good enough for what
/// the settings ask of it.
async fn examine_model(
    settings: &LlmSection,
    has_rules: bool,
    style: OutputStyle,
) -> anyhow::Result<bool> {
    let (Some(model), Some(name)) = (language_model(settings)?, &settings.model) else {
        return Ok(true);
    };

    let bar = ProgressBar {
        of: "questions to the language model",
    };
    let result = model
        .take_exam(&chat_tools(), move |done, all| bar.show(done, all))
        .await;
    let text = match style.format {
        OutputFormat::Table => format!(
            "\n{}",
            render::exam_text(name, &result, settings.timeout, style.style).plain()
        ),
        OutputFormat::Json => render::answer::json::line("exam", serde_json::to_value(&result)?),
    };

    write!(StandardOutput, "{text}")?;
    Ok(result.can_review()
        && (result.can_check_rules() || !has_rules)
        && (result.calls_tools || !settings.chat))
}

/// Returns the status with the settings that are in force, if a node for this cluster runs on this
/// machine and responds.
async fn status_of_running_node(settings: &Settings, cluster: &str) -> Option<Box<StatusView>> {
    let node = ApiEndpoint {
        token: None,
        address: ApiAddress::Unix(settings.api.socket.clone()),
        tls: None,
        others: Vec::new(),
    };
    let answer = tokio::time::timeout(DOCTOR_TIMEOUT, ask_status(node))
        .await
        .ok()?
        .ok()?;

    let OperatorResponse::Status(status) = answer else {
        return None;
    };

    // Check the node's cluster. If the settings file names no socket, the default socket is used,
    // and a node for another cluster may listen there.
    status
        .cluster
        .as_ref()
        .is_some_and(|own| own.0 == cluster)
        .then_some(status)
}

#[cfg(test)]
mod tests;
