//! Authenticates to a real cluster in every supported way. The brokers limit each session to 5 s,
//! and certificates and passwords change while the nodes run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::Value;
use tanist_kafka_client::wire::{
    AccessMode, Connection, Endpoint, HostNameCheck, Options, SaslOptions, Security,
    SecurityOptions, TlsOptions, TopicFilter, TopicView, WireError,
};
use tanist_lab::trio::{NODE_IDS, Trio, TrioOptions};
use tanist_lab::{
    Authentication, Authorization, BrokerId, Cluster, ClusterOptions, Fault, KraftMode, Listener,
    NodeId, TopicPlan, secrets,
};
use tanist_model::kafka::authentication::{AuthenticationFailure, SaslMechanism};
use tanist_platform::clock;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::task::JoinHandle;

use crate::measure::{NOTHING_LOST, measure};
use crate::{acls, alone};

pub(crate) const PATIENCE: Duration = Duration::from_secs(90);
/// How long nothing may happen while the sessions end again and again.
const CALM: Duration = Duration::from_secs(if cfg!(feature = "soak") { 600 } else { 30 });

/// The releases of Kafka on which the printed ACLs are tried. Each needs a download and a cluster.
const ACL_RELEASES: &[&str] = if cfg!(feature = "soak") {
    &["3.9.1", "4.1.0", "4.3.1", "4.4.0"]
} else {
    &["4.4.0"]
};

const SCRAM: NodeId = NodeId(1);
const CERTIFICATE: NodeId = NodeId(2);
const TOKEN: NodeId = NodeId(3);
const NEW_PASSWORD: &str = "a new one";
/// How long the tokens of the identity provider are valid.
const TOKEN_LIFETIME: Duration = Duration::from_secs(12);

/// Each node has another kind of authentication, and sessions last 5 s.
async fn start_secure_cluster(token_url: &str) -> Cluster {
    let authentications = BTreeMap::from([
        (SCRAM, Authentication::Sasl(SaslMechanism::ScramSha512)),
        (CERTIFICATE, Authentication::Certificate),
        (TOKEN, Authentication::Sasl(SaslMechanism::OauthBearer)),
    ]);
    let options = ClusterOptions {
        kraft_mode: KraftMode::Combined,
        authentications,
        token_url: Some(token_url.to_owned()),
        authorization: Authorization::Acls,
        // The brokers, which do not authenticate, keep their permissions.
        settings: [
            "connections.max.reauth.ms=5000",
            "super.users=User:ANONYMOUS",
        ]
        .map(str::to_owned)
        .into(),
        ..ClusterOptions::default()
    };

    Cluster::start(options).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
async fn each_way_to_authenticate_works_and_mistakes_are_explained() {
    let _turn = alone::alone();
    let (token_url, _identity_provider) = start_identity_provider(0).await;
    let cluster = start_secure_cluster(&token_url).await;
    every_mechanism_works(&cluster).await;
    wrong_settings_are_explained(&cluster).await;
    imported_client_properties_authenticate(&cluster);
    measurement_authenticates_and_shows_no_secret(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn authentication_survives_short_sessions_and_changed_secrets() {
    let _turn = alone::alone();
    let (token_url, identity_provider) = start_identity_provider(0).await;
    let cluster = start_secure_cluster(&token_url).await;
    let folder = tempfile::tempdir().unwrap();
    let options = TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"));
    let trio = Trio::start(&cluster, folder.path(), options).await.unwrap();
    trio.await_leader(PATIENCE).await.unwrap();
    for id in NODE_IDS {
        await_status(&trio, id, "reach every broker", |status| {
            reaches_all_brokers(status, id)
        })
        .await;
    }

    doctor_shows_the_mode_in_force(&trio);
    short_sessions_are_not_noticed(&cluster, &trio).await;
    changed_password_is_used(&cluster, &trio).await;
    renewed_certificate_is_used(&cluster, &trio).await;
    stopped_identity_provider_is_not_a_failure(&trio, &token_url, identity_provider).await;
    drop(trio);
    printed_acls_lock_out_nobody(&cluster).await;
}

/// Starts a small identity provider on this port, or on any port. Returns its address.
async fn start_identity_provider(port: u16) -> (String, JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port))
        .await
        .unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let router = axum::Router::new().route("/token", axum::routing::post(issue_token));
    let server = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    (url, server)
}

/// Issues a token without a signature, which the brokers of the lab accept.
async fn issue_token(
    headers: axum::http::HeaderMap,
    form: String,
) -> (axum::http::StatusCode, String) {
    let basic = |secret| {
        format!(
            "Basic {}",
            base64(format!("{}:{secret}", secrets::USER).as_bytes(), b"+/")
        )
    };

    // The nodes share the file with the password, which the test changes.
    let is_client = [secrets::PASSWORD, NEW_PASSWORD]
        .iter()
        .any(|secret| headers["authorization"] == basic(secret));
    if !is_client || form != "grant_type=client_credentials" {
        return (
            axum::http::StatusCode::UNAUTHORIZED,
            r#"{"error":"invalid_client"}"#.to_owned(),
        );
    }

    let now = clock::wall_ms() / 1_000;
    let lifetime = TOKEN_LIFETIME.as_secs();
    let claims = format!(r#"{{"sub":"tanist","iat":{now},"exp":{}}}"#, now + lifetime);
    let part = |json: &str| {
        base64(json.as_bytes(), b"-_")
            .trim_end_matches('=')
            .to_owned()
    };
    let token = format!("{}.{}.", part(r#"{"alg":"none"}"#), part(&claims));
    (
        axum::http::StatusCode::OK,
        format!(r#"{{"access_token":"{token}","expires_in":{lifetime}}}"#),
    )
}

fn base64(bytes: &[u8], last_two: &[u8; 2]) -> String {
    let alphabet: Vec<u8> = (b'A'..=b'Z')
        .chain(b'a'..=b'z')
        .chain(b'0'..=b'9')
        .chain(*last_two)
        .collect();
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let group = (0..3).fold(0, |group, at| {
            group << 8 | usize::from(chunk.get(at).copied().unwrap_or(0))
        });
        for digit in 0..4 {
            let letter = char::from(alphabet[group >> (18 - 6 * digit) & 63]);
            text.push(if digit <= chunk.len() { letter } else { '=' });
        }
    }

    text
}

fn address(cluster: &Cluster, listener: Listener) -> Endpoint {
    let address = cluster.bootstrap(listener)[0];
    Endpoint::new(address.ip().to_string(), address.port())
}

fn tls(cluster: &Cluster) -> TlsOptions {
    TlsOptions {
        ca: Some(cluster.secrets().path("ca.crt")),
        certificate: None,
        host_name_check: HostNameCheck::On,
    }
}

fn sasl(cluster: &Cluster, mechanism: SaslMechanism) -> SaslOptions {
    let password_file = cluster.secrets().path("tanist.password");
    let user = secrets::USER.to_owned();
    SaslOptions {
        mechanism,
        user,
        password_file,
        issuer: None,
        extensions: BTreeMap::new(),
    }
}

async fn connect(
    peer: &Endpoint,
    tls: Option<TlsOptions>,
    sasl: Option<SaslOptions>,
) -> Result<Connection, WireError> {
    let options = SecurityOptions { tls, sasl };
    let security = Security::new(options);
    let connect_within = Duration::from_secs(5);
    let options = Options {
        security,
        connect_within,
        ..Options::new(AccessMode::ReadOnly)
    };
    let connection = Connection::open(peer, &options).await?;

    // A listener with SASL responds to the first request without authentication.
    connection
        .metadata(TopicFilter::Brokers, PATIENCE)
        .await
        .map(|_response| connection)
}

async fn every_mechanism_works(cluster: &Cluster) {
    let peer = address(cluster, Listener::Tanist(SCRAM));
    for mechanism in [
        SaslMechanism::ScramSha512,
        SaslMechanism::ScramSha256,
        SaslMechanism::Plain,
    ] {
        let connection = connect(&peer, Some(tls(cluster)), Some(sasl(cluster, mechanism)))
            .await
            .unwrap();
        let metadata = connection
            .metadata(TopicFilter::Brokers, PATIENCE)
            .await
            .unwrap();
        assert_eq!(
            metadata.body.cluster_id.as_deref(),
            Some(cluster.cluster_id()),
            "{mechanism:?}"
        );
    }
}

async fn wrong_settings_are_explained(cluster: &Cluster) {
    let [plain, with_sasl, with_certificate] = [
        Listener::Clients,
        Listener::Tanist(SCRAM),
        Listener::Tanist(CERTIFICATE),
    ]
    .map(|listener| address(cluster, listener));
    let wrong_password = cluster.secrets().path("wrong.password");
    std::fs::write(&wrong_password, "guess").unwrap();
    let scram = || sasl(cluster, SaslMechanism::ScramSha512);
    let wrong = |mechanism| SaslOptions {
        password_file: wrong_password.clone(),
        ..sasl(cluster, mechanism)
    };

    let public = TlsOptions {
        ca: None,
        ..tls(cluster)
    };
    let own = |name: &str| -> PathBuf { cluster.secrets().path(name) };
    let certified = TlsOptions {
        certificate: Some((own("tanist.crt"), own("tanist.key"))),
        ..tls(cluster)
    };

    let cases = [
        (
            &with_sasl,
            Some(tls(cluster)),
            Some(wrong(SaslMechanism::ScramSha512)),
            Some(AuthenticationFailure::CredentialsRefused),
        ),
        (
            &with_sasl,
            Some(tls(cluster)),
            Some(wrong(SaslMechanism::Plain)),
            Some(AuthenticationFailure::CredentialsRefused),
        ),
        (
            &with_sasl,
            Some(public),
            Some(scram()),
            Some(AuthenticationFailure::UnknownAuthority),
        ),
        (
            &with_certificate,
            Some(tls(cluster)),
            None,
            Some(AuthenticationFailure::ClientCertificateRefused),
        ),
        (
            &with_certificate,
            Some(certified),
            Some(scram()),
            Some(AuthenticationFailure::NoSasl),
        ),
        (
            &plain,
            None,
            Some(scram()),
            Some(AuthenticationFailure::NoSasl),
        ),
        (
            &with_sasl,
            Some(tls(cluster)),
            None,
            Some(AuthenticationFailure::SaslRequired),
        ),
        (
            &with_sasl,
            None,
            None,
            Some(AuthenticationFailure::TlsRequired),
        ),
        (&plain, Some(tls(cluster)), None, None),
    ];

    for (peer, tls, sasl, expected) in cases {
        let case = format!(
            "tls {}, sasl {:?}",
            tls.is_some(),
            sasl.as_ref().map(|sasl| sasl.mechanism)
        );
        let result = connect(peer, tls, sasl).await;
        let error = result.map(drop).expect_err(&case);
        println!("{case}: {error}");
        let failure = if let WireError::AuthenticationFailed { error, .. } = &error {
            Some(error.failure)
        } else {
            None
        };

        assert_eq!(failure, expected, "{case}: {error}");
        assert!(
            error.to_string().contains("kafka.brokers_security") || expected.is_some(),
            "{case}: {error}"
        );
    }
}

/// Runs `tanist` to its end.
fn run_tanist(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_tanist-under-test"))
        .args(arguments)
        .output()
        .unwrap()
}

/// Returns the file of a Java client.
fn client_properties(cluster: &Cluster) -> String {
    let peer = address(cluster, Listener::Tanist(SCRAM));
    // Java needs a backslash before a quotation mark, and another one in a properties file.
    let password = secrets::PASSWORD.replace('"', "\\\\\"");
    format!(
        "bootstrap.servers={peer}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n  \
         username=\"{}\" password=\"{password}\";\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        secrets::USER,
        cluster.secrets().path("ca.crt").display()
    )
}

/// `tanist-measure` must connect with TLS and SCRAM, given the file of a Java client.
async fn measurement_authenticates_and_shows_no_secret(cluster: &Cluster) {
    let topic = TopicPlan::spread("measured", 1, &cluster.brokers());
    cluster.create_topic(&topic).await.unwrap();
    let file = cluster.secrets().path("client.properties");
    std::fs::write(&file, client_properties(cluster)).unwrap();
    let arguments = format!(
        "--topic measured --duration 0s --no-transactions --command-config {}",
        file.display()
    );

    let (_, text) = measure(&arguments, || ());
    assert!(text.contains(NOTHING_LOST), "{text}");
    assert!(
        !text.contains("lab, secret") && !text.contains("Not applied"),
        "{text}"
    );

    // librdkafka tries a refused authentication again until the timeout.
    if cfg!(feature = "soak") {
        let wrong = client_properties(cluster).replace("lab, secret", "hunter2");
        std::fs::write(&file, wrong).unwrap();
        let (is_good, text) = measure(&arguments, || ());
        assert!(!is_good && text.contains("Authentication failed"), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

/// `tanist watch` has no settings file, so its messages must not name one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn watch_names_the_property_of_a_revoked_password() {
    let _turn = alone::alone();
    let (token_url, _identity_provider) = start_identity_provider(0).await;
    let cluster = &start_secure_cluster(&token_url).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("client.properties");
    std::fs::write(&file, client_properties(cluster)).unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_tanist-under-test"));
    command.args([
        "watch",
        "--port",
        "0",
        "--bootstrap-server",
        &address(cluster, Listener::Tanist(SCRAM)).to_string(),
    ]);

    command
        .arg("--command-config")
        .arg(file)
        .env("TMPDIR", folder.path());
    let mut watch = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let mut output = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(
        output
            .next_line()
            .await
            .unwrap()
            .unwrap()
            .starts_with("Tanist watches")
    );

    cluster
        .set_password(SaslMechanism::ScramSha512, None)
        .await
        .unwrap();
    let mut log = BufReader::new(watch.stderr.take().unwrap()).lines();
    let alert = async {
        loop {
            let line = log.next_line().await.unwrap().unwrap();
            println!("{line}");
            assert!(
                !line.contains("brokers_security") && !line.contains("kafka.password"),
                "{line}"
            );
            if line.contains("alert authentication") {
                return line;
            }
        }
    };

    assert!(
        tokio::time::timeout(PATIENCE, alert)
            .await
            .unwrap()
            .contains("sasl.jaas.config")
    );
}

/// What `tanist config import` prints for the file of a Java client must be enough for
/// `tanist doctor`.
fn imported_client_properties_authenticate(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let peer = address(cluster, Listener::Tanist(SCRAM));
    std::fs::write(path("client.properties"), client_properties(cluster)).unwrap();
    let imported = run_tanist(&[
        "config",
        "import",
        &path("client.properties"),
        "--secrets",
        &path("secrets"),
    ]);

    assert!(imported.status.success(), "{imported:?}");
    std::fs::write(path("kafka.toml"), &imported.stdout).unwrap();
    let checkup = run_tanist(&["doctor", "--config", &path("kafka.toml")]);
    let text = String::from_utf8_lossy(&checkup.stdout);
    assert!(
        checkup.status.success() && text.contains(cluster.cluster_id()),
        "{checkup:?}"
    );
    let accepts_isr_removal = |line: &str| {
        line.starts_with("take a failed broker out of the ISR") && line.ends_with("yes")
    };
    assert!(text.lines().any(accepts_isr_removal), "{text}");

    // The second broker is down. The cause is still the password.
    let settings = String::from_utf8(imported.stdout).unwrap();
    let address = peer.to_string();
    std::fs::write(
        path("kafka.toml"),
        settings.replace(&address, &format!("{address},127.0.0.1:1")),
    )
    .unwrap();
    std::fs::write(path("secrets/kafka.password"), "guess").unwrap();
    let refused = run_tanist(&["doctor", "--config", &path("kafka.toml")]);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(
        refused.status.code() == Some(3) && text.contains("kafka.brokers_security.sasl.user"),
        "{refused:?}"
    );
}

/// Waits until the status of a node meets a condition.
pub(crate) async fn await_status(
    trio: &Trio,
    id: u8,
    awaited: &str,
    is_met: impl Fn(&Value) -> bool,
) -> Value {
    let deadline = clock::now() + PATIENCE;
    loop {
        let status = trio
            .status(id)
            .await
            .map(|mut answer| answer["status"].take())
            .unwrap_or_default();
        if is_met(&status) {
            return status;
        }

        assert!(
            clock::now() < deadline,
            "n{id} did not {awaited}: {status:#}\n{}",
            trio.log_tail(id)
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn reachability(status: &Value, id: u8) -> Vec<&Value> {
    let brokers = status["brokers"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    brokers
        .iter()
        .map(|broker| &broker["observations"][id.to_string()]["reachability"])
        .collect()
}

pub(crate) fn reaches_all_brokers(status: &Value, id: u8) -> bool {
    let all = reachability(status, id);
    all.len() == 3
        && all.iter().all(|state| *state == "reachable")
        && status["problems"] == serde_json::json!([])
}

/// Each node has more than 15 connections. If each session of 5 s ended with a closed connection, a
/// node would open at least 90 new ones within 30 s. A busy machine also replaces some connections
/// that respond late.
const NEW_CONNECTIONS_MAX: u64 = 2 * CALM.as_secs();

/// No node may report a finding or lose its connections, although each session ends after 5 s.
async fn short_sessions_are_not_noticed(cluster: &Cluster, trio: &Trio) {
    // Each kind of connection is open once all regular requests were sent.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let connections = || [SCRAM, CERTIFICATE, TOKEN].map(|node| cluster.connection_count(node));
    let before = connections();
    let end = clock::now() + CALM;
    while clock::now() < end {
        for id in NODE_IDS {
            let status = trio.status(id).await.unwrap();
            let status = &status["status"];
            assert!(reaches_all_brokers(status, id), "{status:#}");
            assert_eq!(status["incidents"], serde_json::json!([]), "{status:#}");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    let opened = [0, 1, 2].map(|node| connections()[node] - before[node]);
    println!("new connections within {CALM:?}: {opened:?}");
    assert!(
        opened.iter().all(|count| *count < NEW_CONNECTIONS_MAX),
        "{opened:?}: {}",
        trio.log_tail(1)
    );
}

pub(crate) fn authentication_failed(status: &Value, id: u8, failure: &str) -> bool {
    let expected = serde_json::json!({ "unknown": { "authentication_failed": failure } });
    let all = reachability(status, id);
    all.len() == 3 && all.iter().all(|state| **state == expected)
}

async fn changed_password_is_used(cluster: &Cluster, trio: &Trio) {
    cluster
        .set_password(SaslMechanism::ScramSha512, None)
        .await
        .unwrap();
    let revoked = |status: &Value| authentication_failed(status, 1, "credentials_refused");
    let status = await_status(trio, 1, "notice the revoked password", revoked).await;
    println!("{:#}", status["problems"]);
    assert_eq!(
        status["incidents"],
        serde_json::json!([]),
        "a refused authentication is not a failed broker: {status:#}"
    );

    assert!(
        status["problems"].to_string().contains("sasl.user"),
        "{status:#}"
    );
    let is_alerted = |status: &Value| status["alerts"].to_string().contains("sasl.user");
    await_status(
        trio,
        1,
        "raise an alert that says what to correct",
        is_alerted,
    )
    .await;

    cluster
        .set_password(SaslMechanism::ScramSha512, Some(NEW_PASSWORD))
        .await
        .unwrap();
    cluster.secrets().write_password(NEW_PASSWORD).unwrap();
    await_status(trio, 1, "use the new password", |status| {
        reaches_all_brokers(status, 1)
    })
    .await;
}

async fn renewed_certificate_is_used(cluster: &Cluster, trio: &Trio) {
    cluster
        .secrets()
        .renew_client_certificate(Some(Duration::ZERO))
        .unwrap();
    trio.kill_node(2).unwrap();
    trio.start_node(2).unwrap();
    let expired = |status: &Value| status["problems"].to_string().contains("tanist.crt");
    let status = await_status(trio, 2, "notice the expired certificate", expired).await;
    println!("{:#}", status["problems"]);
    assert_eq!(
        status["incidents"],
        serde_json::json!([]),
        "a refused authentication is not a failed broker: {status:#}"
    );

    cluster.secrets().renew_client_certificate(None).unwrap();
    await_status(trio, 2, "use the renewed certificate", |status| {
        reaches_all_brokers(status, 2)
    })
    .await;
}

async fn stopped_identity_provider_is_not_a_failure(
    trio: &Trio,
    url: &str,
    provider: JoinHandle<()>,
) {
    provider.abort();
    let stopped_at = clock::now();
    let status = await_status(trio, 3, "run out of tokens", |status| {
        authentication_failed(status, 3, "no_token")
    })
    .await;
    println!(
        "without an identity provider for {:?}: {:#}",
        stopped_at.elapsed(),
        status["problems"]
    );

    assert_eq!(
        status["incidents"],
        serde_json::json!([]),
        "a missing token is not a failed broker: {status:#}"
    );
    assert!(
        status["problems"].to_string().contains("identity provider"),
        "{status:#}"
    );

    let port = url
        .rsplit(':')
        .next()
        .and_then(|rest| rest.split('/').next()?.parse().ok())
        .unwrap();
    let _provider = start_identity_provider(port).await;
    await_status(trio, 3, "get a new token", |status| {
        reaches_all_brokers(status, 3)
    })
    .await;
}

/// People can change the mode of a running node, so the settings may name an old one.
fn doctor_shows_the_mode_in_force(trio: &Trio) {
    let mut doctor = Command::new(trio.program());
    doctor
        .arg("doctor")
        .arg("--config")
        .arg(trio.config(1).unwrap())
        .env("TANIST__ACT__MODE", "observe");
    let output = doctor.output().unwrap();
    let words: Vec<_> = std::str::from_utf8(&output.stdout)
        .unwrap()
        .split_whitespace()
        .collect();

    assert!(
        words
            .join(" ")
            .contains("act.mode is \"auto\" on the running node"),
        "{output:?}"
    );
}

/// Creates an ACL for another user than Tanist's.
pub(crate) async fn create_foreign_acl(
    cluster: &Cluster,
    kind: i8,
    name: &'static str,
    pattern: i8,
    operation: i8,
) {
    let acl = acls::allow("User:somebody-else", kind, name, operation)
        .with_resource_pattern_type(pattern);
    acls::create_acls(cluster.bootstrap(Listener::Clients)[0], vec![acl]).await;
}

/// On this cluster, everybody may use a resource until it has its first ACL.
async fn printed_acls_lock_out_nobody(cluster: &Cluster) {
    // Kafka's numbers.
    let topic = 2;
    let group = 3;
    let cluster_kind = 4;
    let literal = 3;
    let prefixed = 4;
    let alter = 7;
    let describe = 8;
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("kafka.toml").display().to_string();

    let settings = format!(
        "act.mode = \"auto\"\n\
         kafka.bootstrap.servers = \"{}\"\n\
         [kafka.brokers_security]\n\
         protocol = \"SASL_SSL\"\n\
         tls.ca = {:?}\n\
         sasl.mechanism = \"SCRAM-SHA-512\"\n\
         sasl.user = \"{}\"\n\
         sasl.password_file = {:?}\n",
        address(cluster, Listener::Tanist(SCRAM)),
        cluster.secrets().path("ca.crt"),
        secrets::USER,
        cluster.secrets().path("tanist.password")
    );

    std::fs::write(&config, settings).unwrap();
    // The brokers need a moment to learn a new ACL.
    let await_resources = async |expected: &[&str]| {
        let deadline = clock::now() + PATIENCE;
        loop {
            let output = run_tanist(&["doctor", "--acls", "--config", &config]);
            let text = String::from_utf8(output.stdout.clone()).unwrap();
            let commands = text.lines().filter_map(|line| {
                line.trim()
                    .strip_prefix("--add --allow-principal User:tanist ")
            });
            let resources: BTreeSet<&str> = commands
                .filter_map(|line| line.split(" --operation").next())
                .collect();
            if output.status.success() && resources == BTreeSet::from_iter(expected.iter().copied())
            {
                return text;
            }

            assert!(clock::now() < deadline, "expected {expected:?}: {output:?}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };

    println!("{}", await_resources(&[]).await);
    create_foreign_acl(cluster, topic, "audit-", prefixed, describe).await;
    println!(
        "{}",
        await_resources(&["--topic audit- --resource-pattern-type prefixed"]).await
    );

    // Now Tanist has no permissions on the cluster.
    create_foreign_acl(cluster, cluster_kind, "kafka-cluster", literal, alter).await;
    println!("{}", await_resources(&["--cluster"]).await);
    create_foreign_acl(cluster, topic, "*", literal, describe).await;
    await_resources(&["--cluster", "--topic '*'"]).await;
    create_foreign_acl(cluster, group, "*", literal, describe).await;
    await_resources(&["--cluster", "--topic '*'", "--group '*'"]).await;
}

/// A user with the permissions that `tanist doctor --acls` prints, and without access to the
/// controllers, must be enough.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
async fn printed_acls_are_enough_for_a_failover() {
    let _turn = alone::alone();
    for &kafka in ACL_RELEASES {
        let authentication = Authentication::Sasl(SaslMechanism::ScramSha512);
        let cluster = Cluster::start(ClusterOptions {
            kafka: kafka.to_owned(),
            authentications: NODE_IDS
                .map(|id| (NodeId(id.into()), authentication))
                .into(),
            authorization: Authorization::Acls,
            settings: [
                "allow.everyone.if.no.acl.found=false",
                "super.users=User:ANONYMOUS",
            ]
            .map(str::to_owned)
            .into(),
            ..ClusterOptions::default()
        });

        let cluster = cluster.await.unwrap();
        let topic = cluster
            .create_topic(&TopicPlan::led_by(
                "orders",
                BrokerId(1),
                6,
                &cluster.brokers(),
            ))
            .await
            .unwrap();

        let folder = tempfile::tempdir().unwrap();
        let options = TrioOptions {
            ..TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"))
        };
        let trio = Trio::prepare(&cluster, folder.path(), options).unwrap();
        let config = trio.config(1).unwrap().display().to_string();
        let printed = run_tanist(&["doctor", "--acls", "--config", &config]);
        let acls = printed_acls(std::str::from_utf8(&printed.stdout).unwrap());
        assert!(!acls.is_empty(), "{printed:?}");
        acls::create_acls(cluster.bootstrap(Listener::Clients)[0], acls).await;
        trio.init().await.unwrap();
        NODE_IDS.iter().for_each(|id| trio.start_node(*id).unwrap());

        for id in NODE_IDS {
            await_status(&trio, id, "reach every broker", |status| {
                reaches_all_brokers(status, id)
            })
            .await;
            await_status(&trio, id, "read the log directories", knows_log_dirs).await;
        }

        let knows_topic =
            |status: &Value| status["brokers"][0]["partitions_led"].as_u64() == Some(6);
        await_status(&trio, 1, "know the topic", knows_topic).await;

        fails_over_before_kafka(&cluster, &trio, &topic, BrokerId(1)).await;
    }
}

/// Kills a broker. Tanist must take it out of all partitions of the topic before Kafka would.
pub(crate) async fn fails_over_before_kafka(
    cluster: &Cluster,
    trio: &Trio,
    topic: &TopicView,
    broker: BrokerId,
) {
    let killed_at = cluster.inject(&Fault::kill(broker)).unwrap();
    let accepts_writes = async || {
        let now = cluster.topic(&topic.name).await.ok()?;
        now.partitions
            .iter()
            .all(|partition| {
                partition.leader != Some(broker.0) && !partition.isr.contains(&broker.0)
            })
            .then(|| killed_at.elapsed())
    };
    let took = loop {
        match accepts_writes().await {
            Some(took) => break took,
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };

    let kafka = &cluster.options().kafka;
    println!("Kafka {kafka}: all partitions accept writes again after {took:?}");
    let records = trio
        .run_command(1, &["audit", "list"])
        .await
        .unwrap()
        .stdout;
    assert!(
        took < Duration::from_secs(5),
        "Kafka itself needs 9 s\n{records}"
    );
}

/// Until then, a node that has just started sends no fast failover.
pub(crate) fn knows_log_dirs(status: &Value) -> bool {
    status["brokers"]
        .as_array()
        .is_some_and(|brokers| brokers.iter().all(|broker| broker["failed_log_dirs"] == 0))
}

/// Reads the commands that `tanist doctor --acls` prints.
fn printed_acls(text: &str) -> Vec<kafka_protocol::messages::create_acls_request::AclCreation> {
    let number = |operation: &str| match operation {
        "Read" => 3,
        "Create" => 5,
        "Alter" => 7,
        "Describe" => 8,
        "DescribeConfigs" => 10,
        "AlterConfigs" => 11,
        other => panic!("unknown operation {other}"),
    };
    let commands = text
        .lines()
        .filter(|line| line.contains("--add --allow-principal User:tanist "));

    let acls = commands.flat_map(|line| {
        let named_kind = if line.contains("--group") { 3 } else { 2 };
        let (kind, name) = if line.contains("--cluster") {
            (4, "kafka-cluster")
        } else {
            (named_kind, "*")
        };
        let operations = line
            .split("--operation ")
            .skip(1)
            .filter_map(|rest| rest.split_whitespace().next());
        operations.map(move |operation| acls::allow("User:tanist", kind, name, number(operation)))
    });

    acls.collect()
}
