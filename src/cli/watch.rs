//! A single node in a temporary folder: for `tanist watch`, a first look at a cluster, and for one
//! question about it.

use std::fs::File;
use std::io::{IsTerminal as _, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tracing::level_filters::LevelFilter;
use uuid::Uuid;

use super::client::ApiEndpoint;
use super::init;
use super::kafka_ui::{self, KafkaUi};
use super::named_cluster::NamedCluster;
use super::query::run_query;
use super::standard_output::StandardOutput;
use crate::command_language::address::ApiAddress;
use crate::command_language::arguments::{Query, WatchClusterArguments};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::people::create_token;
use crate::command_language::respondent::Respondent as _;
use crate::config::Settings;
use crate::config::sections::SecurityProtocol;
use crate::demo::open_browser;
use crate::node::checkup::{self, ConnectError};
use crate::node::data_dir::TemporaryFolder;
use crate::node::kafka_access::KafkaAccess;
use crate::node::{Watching, exit_status, logging, run_node, stop_signal};
use crate::server::access::StartToken;
use crate::server::http::HttpServer;
use tanist_failover::policy::Mode;
use tanist_kafka_operations::timing::PollIntervals;
use tanist_model::answer::replication::BrokerReplicasView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::ClusterId;
use tanist_model::operator::request::RequestBody;
use tanist_text::render;
use tanist_text::render::formatting::shell_word;

const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// A node that is started for a single question reads the sizes of Kafka's logs this often, so that
/// it soon knows how fast they grow.
const FIRST_READINGS_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_READINGS_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs until Ctrl+C.
pub(super) async fn run(
    arguments: WatchClusterArguments,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    logging::start(output, LevelFilter::WARN)?;
    // Ctrl+C or a closed terminal must not leave the folder with the secrets behind.
    let stopped = stop_signal()?;
    let mut terminal_closed = signal(SignalKind::hangup())?;
    let named = Arc::new(named_cluster(&arguments)?);
    let (mut settings, folder) = single_node_settings(&named)?;
    let first_host = settings
        .kafka
        .bootstrap_servers
        .first()
        .map(|server| server.host.clone());

    settings.alerts.cluster = named
        .kafka_ui
        .as_ref()
        .and_then(KafkaUi::name)
        .or(first_host)
        .unwrap_or_default();

    let port = arguments
        .port
        .or(named.kafka_ui.as_ref().map(KafkaUi::port));
    let listen = SocketAddr::new(arguments.bind, port.unwrap_or(settings.http.listen.port()));
    let http = HttpServer::bind(listen)
        .await
        .with_context(|| format!("cannot listen at {listen}: choose another port with --port"))?;
    settings.http.listen = http.address()?;
    let kafka = KafkaAccess::with_reword(&settings, Some(named.reword()));
    let cluster = tokio::select! {
        cluster = find_cluster(&kafka, &named) => cluster?,
        () = stopped => return Ok(ExitStatus::Yes),
        _ = terminal_closed.recv() => return Ok(ExitStatus::Yes),
    };

    init::prepare_new(&settings, &cluster, *Uuid::new_v4().as_bytes())?;

    let token = create_token().context("the system has no random numbers")?;
    announce(&settings, &token, &folder.0, output)?;
    // Build the arguments with which the person can run `tanist doctor` on this cluster. That
    // command does not read the variables of kafka-ui, so it needs a properties file for any
    // security settings.
    let has_security_settings = settings.brokers_security.protocol != SecurityProtocol::Plaintext;
    let file = arguments
        .command_config
        .or_else(|| has_security_settings.then(|| "client.properties".into()));
    let command_config =
        file.map(|file| format!(" --command-config {}", shell_word(&file.to_string_lossy())));
    let arguments = format!(
        "--bootstrap-server {}{}",
        shell_word(&named.servers),
        command_config.unwrap_or_default()
    );

    let watching = Watching {
        token: StartToken::of(&token),
        arguments,
        reword: named.reword(),
    };
    tokio::select! {
        stopped = run_node(&settings, cluster, http, Some(watching), PollIntervals::default()) => {
            exit_status(stopped?)
        }
        _ = terminal_closed.recv() => Ok(ExitStatus::Yes),
    }
}

/// Returns the settings of a node that only reads. Keep the folder as long as it runs.
fn single_node_settings(named: &NamedCluster) -> anyhow::Result<(Settings, TemporaryFolder)> {
    let (mut settings, folder) = named.settings()?;
    settings.peers.clear();
    settings.policy.mode = Mode::Observe;
    settings.node.data_dir = folder.0.join("data");
    settings.api.socket = folder.0.join("socket");
    settings.http.read_without_login = false;
    Ok((settings, folder))
}

/// Starts a node, lets it read the cluster, sends it the query, and ends it.
pub(super) async fn ask_own_node(
    query: Query,
    servers: &str,
    properties: Option<&Path>,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    // Ctrl+C must not leave the folder with the secrets behind.
    let stopped = stop_signal()?;
    let named = Arc::new(NamedCluster::from_arguments(
        servers.to_owned(),
        properties,
    )?);
    let (settings, _folder) = single_node_settings(&named)?;
    let queried = async {
        let connected = checkup::connect(&KafkaAccess::from_settings(&settings)).await;
        let cluster = ClusterId(
            connected
                .map_err(|error| named.reworded(&error))?
                .1
                .cluster_id,
        );
        init::prepare_new(&settings, &cluster, *Uuid::new_v4().as_bytes())?;
        let http = HttpServer::bind((Ipv4Addr::LOCALHOST, 0).into())
            .await
            .context("cannot listen on a local port")?;

        // No person gets this token, so other users of the machine cannot read the cluster through
        // the port.
        let token = StartToken::of(&create_token().context("the system has no random numbers")?);
        let watching = Watching {
            token,
            arguments: String::new(),
            reword: named.reword(),
        };
        let intervals = PollIntervals {
            background: FIRST_READINGS_INTERVAL,
            ..PollIntervals::default()
        };

        let mut node = ApiEndpoint {
            token: None,
            address: ApiAddress::Unix(settings.api.socket.clone()),
            tls: None,
            others: Vec::new(),
        };
        let asked = async {
            // A broker that is down never gives readings. The answer says what is missing.
            let _ =
                tokio::time::timeout(FIRST_READINGS_TIMEOUT, await_first_readings(&mut node)).await;
            run_query(query, node, style, out).await
        };

        tokio::select! {
            biased;
            stopped = run_node(&settings, cluster, http, Some(watching), intervals) => {
                Err(anyhow::Error::new(stopped?))
            }
            status = asked => status,
        }
    };

    tokio::select! {
        status = queried => status,
        () = stopped => anyhow::bail!("stopped before the end"),
    }
}

/// Waits until the node knows the traffic of each broker. That takes two readings, and it has all
/// other facts by then.
async fn await_first_readings(node: &mut ApiEndpoint) {
    let is_known =
        |broker: &BrokerReplicasView| broker.bytes_in_per_s.is_some() || broker.unreachable;
    let mut ticks = tokio::time::interval(FIRST_READINGS_INTERVAL / 10);
    while !matches!(
        node.ask(&RequestBody::Brokers).await,
        Ok(OperatorResponse::Brokers(view)) if view.brokers.iter().all(is_known)
    ) {
        ticks.tick().await;
    }
}

/// Returns the ID of the cluster. If the variables of kafka-ui name the cluster, this waits until a
/// broker responds, because a compose file starts Kafka and Tanist together.
async fn find_cluster(
    kafka: &KafkaAccess,
    named: &NamedCluster,
) -> Result<ClusterId, CommandError> {
    let mut told = String::new();
    loop {
        let error = match checkup::try_connect(kafka).await {
            Ok((_, cluster)) => return Ok(ClusterId(cluster.cluster_id)),
            // Start the node although the brokers' advertised addresses cannot be reached. It
            // reports the problem on its web page and in its log, and goes on once somebody has
            // corrected it.
            Err(ConnectError::WrongAddress { cluster, .. }) => return Ok(cluster),
            Err(error) => named.reworded(&CommandError::from(error).into()),
        };
        if named.kafka_ui.is_none() || error.status != ExitStatus::Unreachable {
            return Err(error);
        }
        if told != error.message {
            tracing::warn!("waiting for Kafka: {error}");
            told = error.message;
        }

        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn named_cluster(arguments: &WatchClusterArguments) -> Result<NamedCluster, CommandError> {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let kafka_ui = KafkaUi::new(variables.collect());
    if let Some(servers) = arguments.bootstrap_server.clone() {
        if kafka_ui.is_some() {
            tracing::warn!(
                "Tanist does not use the variables of kafka-ui, because --bootstrap-server names \
                 the cluster"
            );
        }
        return NamedCluster::from_arguments(servers, arguments.command_config.as_deref());
    }

    kafka_ui
        .map(NamedCluster::from_kafka_ui)
        .ok_or_else(|| CommandError {
            status: ExitStatus::Usage,
            message: format!(
                "name the Kafka cluster: add --bootstrap-server HOST:PORT, or set {}",
                kafka_ui::BOOTSTRAP_SERVERS
            ),
        })
}

/// Prints the address of the page, and opens it.
fn announce(
    settings: &Settings,
    token: &str,
    folder: &Path,
    output: OutputFormat,
) -> std::io::Result<()> {
    let listen = settings.http.listen;
    let is_here = listen.ip().is_unspecified() || listen.ip() == Ipv4Addr::LOCALHOST;
    let host = if is_here {
        format!("localhost:{}", listen.port())
    } else {
        listen.to_string()
    };
    let address = format!("http://{host}/sign-in?token={token}");
    let server = format!("unix:{}", settings.api.socket.display());

    let text = match output {
        OutputFormat::Table => format!(
            "Tanist watches {} and changes nothing. Open this address:\n\n    {address}\n\n\
             Everybody with this address can read the page, until you end Tanist with Ctrl+C.\n\
             Commands work, too: tanist status --server {}\n",
            render::escape(&settings.alerts.cluster),
            shell_word(&server)
        ),
        OutputFormat::Json => render::answer::json::line(
            "watching",
            serde_json::json!({ "address": address, "token": token, "server": server }),
        ),
    };

    StandardOutput.write_all(text.as_bytes())?;
    if std::io::stdout().is_terminal() {
        // The address contains the token, and other users can see the browser's arguments with
        // `ps`. So pass the browser a private file that redirects to the address.
        let redirect = folder.join("open.html");
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&redirect)?;
        writeln!(
            file,
            "<!DOCTYPE html><meta http-equiv=\"refresh\" content=\"0;url={address}\">"
        )?;

        open_browser(&redirect.to_string_lossy());
    }

    StandardOutput.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_kafka_client::wire::fake_broker::FakeBroker;

    #[tokio::test]
    async fn cluster_in_zookeeper_mode_is_refused() {
        let broker = FakeBroker::start(
            async |mut peer: tanist_kafka_client::wire::fake_broker::Peer| {
                let request = peer.request().await.unwrap();
                // No error, and only the request LeaderAndIsr in the versions 0 to 7.
                peer.respond(
                    request.correlation,
                    &[0, 0, 2, 0, 4, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0],
                )
                .await;
                peer.hang().await;
            },
        )
        .await;

        let (settings, _folder) = NamedCluster::from_arguments(broker.endpoint.to_string(), None)
            .unwrap()
            .settings()
            .unwrap();
        let refusal = checkup::connect(&KafkaAccess::from_settings(&settings))
            .await
            .map(drop)
            .unwrap_err();
        assert!(
            refusal.to_string().contains("runs in ZooKeeper mode"),
            "{refusal}"
        );
    }
}
