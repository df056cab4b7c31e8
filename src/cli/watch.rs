//! A single node in a temporary folder: for `tanist watch`, a first look at a cluster, and for one question about it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{IsTerminal as _, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tracing::level_filters::LevelFilter;
use uuid::Uuid;

use super::client::ApiEndpoint;
use super::import::{Properties, settings_of};
use super::init;
use super::query::run_query;
use crate::commands::address::ApiAddress;
use crate::commands::arguments::{Query, WatchClusterArguments};
use crate::commands::exit::{CommandError, ExitStatus};
use crate::commands::output::{OutputFormat, OutputStyle};
use crate::commands::people::create_token;
use crate::commands::respondent::Respondent as _;
use crate::config::Settings;
use crate::config::sections::SecurityProtocol;
use crate::demo::open_browser;
use crate::node::data_dir::TemporaryFolder;
use crate::node::kafka_access::KafkaAccess;
use crate::node::{Watching, checkup, exit_status, logging, run_node, stop_signal};
use crate::server::access::StartToken;
use crate::server::http::HttpServer;
use tanist_core::decide::policy::Mode;
use tanist_core::kafka::timing::PollIntervals;
use tanist_model::ids::ClusterId;
use tanist_model::operator::replication::BrokerReplicasView;
use tanist_model::operator::{OperatorResponse, RequestBody};
use tanist_text::render;
use tanist_text::render::formatting::shell_word;

/// The beginning of the variables with which kafka-ui gets its first cluster.
const KAFKA_UI_CLUSTER: &str = "KAFKA_CLUSTERS_0_";

/// A compose file that was written for kafka-ui publishes this port, unless it sets `SERVER_PORT`.
const KAFKA_UI_PORT: u16 = 8080;

const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// A node for one question reads the sizes of the logs this often, so that it soon knows how fast they grow.
const FIRST_READINGS_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_READINGS_TIMEOUT: Duration = Duration::from_secs(15);

/// The cluster that somebody wants to see.
struct NamedCluster {
    servers: String,
    properties: Option<Properties>,
    name: Option<String>,
    port: Option<u16>,
    /// A compose file starts Kafka and Tanist together, so Tanist has to wait.
    starts_with_kafka: bool,
}

/// Runs until Ctrl+C.
pub(super) async fn run(arguments: WatchClusterArguments, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    logging::start(output, LevelFilter::WARN);
    // Ctrl+C or a closed terminal must not leave the folder with the secrets behind.
    let (stopped, mut terminal_closed) = (stop_signal()?, signal(SignalKind::hangup())?);
    let named = named_cluster(&arguments)?;
    let (mut settings, folder) = single_node_settings(&named.servers, named.properties.as_ref())?;
    let first_host = settings.kafka.bootstrap_servers.first().map(|server| server.host.clone());
    settings.alerts.cluster = named.name.or(first_host).unwrap_or_default();

    let listen = SocketAddr::new(arguments.bind, arguments.port.or(named.port).unwrap_or(settings.http.listen.port()));
    let http = HttpServer::bind(listen)
        .await
        .with_context(|| format!("cannot listen at {listen}: choose another port with --port"))?;
    settings.http.listen = http.address()?;
    let kafka = KafkaAccess::from_settings(&settings);
    let cluster = tokio::select! {
        cluster = find_cluster(&kafka, named.starts_with_kafka) => cluster?,
        () = stopped => return Ok(ExitStatus::Yes),
        _ = terminal_closed.recv() => return Ok(ExitStatus::Yes),
    };
    init::prepare_new(&settings, &cluster, *Uuid::new_v4().as_bytes())?;

    let token = create_token().context("the system has no random numbers")?;
    announce(&settings, &token, &folder.0, output)?;
    // `tanist doctor` does not read the variables of kafka-ui.
    let has_login = settings.brokers_security.protocol != SecurityProtocol::Plaintext;
    let file = arguments.command_config.or_else(|| has_login.then(|| "client.properties".into()));
    let login = file.map(|file| format!(" --command-config {}", shell_word(&file.to_string_lossy())));
    let arguments = format!("--bootstrap-server {}{}", shell_word(&named.servers), login.unwrap_or_default());
    let watching = Watching { token: StartToken::of(&token), arguments };
    tokio::select! {
        stopped = run_node(&settings, cluster, http, Some(watching), PollIntervals::default()) => exit_status(stopped?),
        _ = terminal_closed.recv() => Ok(ExitStatus::Yes),
    }
}

/// Returns the settings of a node that only reads. Keep the folder as long as it runs.
fn single_node_settings(servers: &str, properties: Option<&Properties>) -> anyhow::Result<(Settings, TemporaryFolder)> {
    let (mut settings, folder) = settings_of(servers, properties)?;
    settings.peers.clear();
    settings.policy.mode = Mode::Observe;
    (settings.node.data_dir, settings.api.socket) = (folder.0.join("data"), folder.0.join("socket"));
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
    let (settings, _folder) = single_node_settings(servers, properties.map(Properties::read).transpose()?.as_ref())?;
    let answered = async {
        let cluster = find_cluster(&KafkaAccess::from_settings(&settings), false).await?;
        init::prepare_new(&settings, &cluster, *Uuid::new_v4().as_bytes())?;
        let http = HttpServer::bind((Ipv4Addr::LOCALHOST, 0).into()).await.context("cannot listen on a local port")?;
        // No person gets this token, so other users of the machine cannot read the cluster through the port.
        let token = StartToken::of(&create_token().context("the system has no random numbers")?);
        let watching = Watching { token, arguments: String::new() };
        let intervals = PollIntervals { background: FIRST_READINGS_INTERVAL, ..PollIntervals::default() };
        let mut node =
            ApiEndpoint { address: ApiAddress::Unix(settings.api.socket.clone()), tls: None, others: Vec::new() };
        let asked = async {
            // A broker that is down never gives readings. The answer says what is missing.
            let _ = tokio::time::timeout(FIRST_READINGS_TIMEOUT, await_first_readings(&mut node)).await;
            run_query(query, node, style, out).await
        };
        tokio::select! {
            biased;
            stopped = run_node(&settings, cluster, http, Some(watching), intervals) => Err(anyhow::Error::new(stopped?)),
            status = asked => status,
        }
    };
    tokio::select! {
        status = answered => status,
        () = stopped => anyhow::bail!("stopped before the end"),
    }
}

/// Waits until the node knows the traffic of each broker. That takes two readings, and it has all other facts by then.
async fn await_first_readings(node: &mut ApiEndpoint) {
    let is_known = |broker: &BrokerReplicasView| broker.bytes_in_per_s.is_some() || broker.unreachable;
    let mut ticks = tokio::time::interval(FIRST_READINGS_INTERVAL / 10);
    while !matches!(node.ask(&RequestBody::Brokers).await, Ok(OperatorResponse::Brokers(view)) if view.brokers.iter().all(is_known))
    {
        ticks.tick().await;
    }
}

/// Returns the ID of the cluster. With `waits`, tries again until a broker answers.
async fn find_cluster(kafka: &KafkaAccess, waits: bool) -> anyhow::Result<ClusterId> {
    loop {
        match checkup::connect(kafka).await {
            Ok((_, cluster)) => return Ok(ClusterId(cluster.cluster_id)),
            Err(error) if waits && ExitStatus::of_error(&error) == ExitStatus::Unreachable => {
                tracing::warn!("waiting for Kafka: {error}");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    }
}

fn named_cluster(arguments: &WatchClusterArguments) -> Result<NamedCluster, CommandError> {
    if let Some(servers) = arguments.bootstrap_server.clone() {
        let properties = arguments.command_config.as_deref().map(Properties::read).transpose()?;
        return Ok(NamedCluster { servers, properties, name: None, port: None, starts_with_kafka: false });
    }
    let variables =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let variables: BTreeMap<String, String> = variables.collect();
    if variables.contains_key("KAFKA_CLUSTERS_1_BOOTSTRAPSERVERS") {
        tracing::warn!("Tanist shows only the cluster in {KAFKA_UI_CLUSTER}*: start it once for each cluster");
    }
    cluster_of_kafka_ui(&variables).ok_or_else(|| CommandError {
        status: ExitStatus::Usage,
        message: format!(
            "name the Kafka cluster: add --bootstrap-server HOST:PORT, or set {KAFKA_UI_CLUSTER}BOOTSTRAPSERVERS"
        ),
    })
}

/// Reads the environment variables of kafka-ui. Returns `None` if they name no cluster.
fn cluster_of_kafka_ui(variables: &BTreeMap<String, String>) -> Option<NamedCluster> {
    let value = |name: &str| variables.get(&format!("{KAFKA_UI_CLUSTER}{name}")).cloned();
    let property = |(name, value): (&String, &String)| {
        let property = match name.strip_prefix(KAFKA_UI_CLUSTER)? {
            "BOOTSTRAPSERVERS" => "bootstrap.servers".to_owned(),
            "SSL_TRUSTSTORELOCATION" => "ssl.truststore.location".to_owned(),
            "SSL_TRUSTSTOREPASSWORD" => "ssl.truststore.password".to_owned(),
            other => other.strip_prefix("PROPERTIES_")?.to_lowercase().replace('_', "."),
        };
        Some(format!("{property}={}\n", property_value(value)))
    };
    let content: String = variables.iter().filter_map(property).collect();
    Some(NamedCluster {
        servers: value("BOOTSTRAPSERVERS")?,
        properties: Some(Properties { source: format!("the variables {KAFKA_UI_CLUSTER}*"), content: content.into() }),
        name: value("NAME"),
        port: Some(variables.get("SERVER_PORT").and_then(|port| port.parse().ok()).unwrap_or(KAFKA_UI_PORT)),
        starts_with_kafka: true,
    })
}

/// Escapes a value for a Java properties file.
fn property_value(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(letter) if letter.is_ascii_graphic() && letter != b'\\' => char::from(letter).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

/// Prints the address of the page, and opens it.
fn announce(settings: &Settings, token: &str, folder: &Path, output: OutputFormat) -> std::io::Result<()> {
    let listen = settings.http.listen;
    let is_here = listen.ip().is_unspecified() || listen.ip() == Ipv4Addr::LOCALHOST;
    let host = if is_here { format!("localhost:{}", listen.port()) } else { listen.to_string() };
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
        OutputFormat::Json => {
            render::json::line("watching", serde_json::json!({ "address": address, "token": token, "server": server }))
        }
    };
    let mut stdout = std::io::stdout();
    stdout.write_all(text.as_bytes())?;
    if stdout.is_terminal() {
        // Other users see the arguments of the browser with `ps`, so it gets a file that leads to the address.
        let redirect = folder.join("open.html");
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&redirect)?;
        writeln!(file, "<!DOCTYPE html><meta http-equiv=\"refresh\" content=\"0;url={address}\">")?;
        open_browser(&redirect.to_string_lossy());
    }
    stdout.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapters::kafka::wire::fake_broker::FakeBroker;

    #[test]
    fn variables_of_kafka_ui_become_settings() {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required\n username=\"ui\" password=\"p\u{e4} s\";";
        let variables = [
            ("BOOTSTRAPSERVERS", "kafka-1:9092,kafka-2:9092"),
            ("NAME", "shop"),
            ("SCHEMAREGISTRY", "http://registry:8081"),
            ("PROPERTIES_SECURITY_PROTOCOL", "SASL_PLAINTEXT"),
            ("PROPERTIES_SASL_MECHANISM", "SCRAM-SHA-512"),
            ("PROPERTIES_SASL_JAAS_CONFIG", module),
        ];
        let variables = variables.map(|(name, value)| (format!("{KAFKA_UI_CLUSTER}{name}"), value.to_owned()));
        let named = cluster_of_kafka_ui(&variables.into()).unwrap();
        assert_eq!((named.name.as_deref(), named.port), (Some("shop"), Some(8080)));
        let (settings, _folder) = settings_of(&named.servers, named.properties.as_ref()).unwrap();
        assert_eq!(settings.kafka.bootstrap_servers.len(), 2);
        assert_eq!(settings.brokers_security.sasl_user.as_deref(), Some("ui"));
        let password = std::fs::read_to_string(settings.brokers_security.sasl_password_file.unwrap()).unwrap();
        assert_eq!(password.trim_end(), "p\u{e4} s");
        assert!(cluster_of_kafka_ui(&BTreeMap::new()).is_none());
    }

    #[tokio::test]
    async fn cluster_in_zookeeper_mode_is_refused() {
        let broker = FakeBroker::start(async |mut peer: crate::adapters::kafka::wire::fake_broker::Peer| {
            let request = peer.request().await.unwrap();
            // No error, and only the request LeaderAndIsr in the versions 0 to 7.
            peer.answer(request.correlation, &[0, 0, 2, 0, 4, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0]).await;
            peer.hang().await;
        })
        .await;
        let (settings, _folder) = settings_of(&broker.endpoint.to_string(), None).unwrap();
        let refusal = checkup::connect(&KafkaAccess::from_settings(&settings)).await.map(drop).unwrap_err();
        assert!(refusal.to_string().contains("runs in ZooKeeper mode"), "{refusal}");
    }
}
