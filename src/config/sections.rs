//! The settings that change no decision, and the list of all sections. `tanist_failover::policy`
//! defines the other settings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{BrokerId, ClusterId, NodeId, Person};
use tanist_model::failover::review::{REVIEW_TIME_MAX, REVIEW_WAIT_DEFAULT};
use tanist_model::kafka::authentication::SaslMechanism;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_model::settings::definition::{
    Bytes, ListItem, Presence, Setting, SettingValue, settings,
};
use tanist_model::settings::model_api::ModelApi;
use tanist_model::settings::people::UserRole;
use tanist_monitor::AnswerSettings;

use super::host_port::HostPort;

/// All settings of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub node: NodeSection,
    /// The three nodes of the trio, including this one. Empty for a single node.
    pub peers: Vec<Peer>,
    pub kafka: KafkaSection,
    /// How to authenticate to the brokers.
    pub brokers_security: ListenerSecurity,
    pub policy: Policy,
    pub isolate: IsolateSection,
    pub alerts: AlertsSection,
    pub llm: LlmSection,
    pub api: ApiSection,
    pub http: HttpSection,
    pub metrics: MetricsSection,
    pub risks: RisksSection,
    pub events: EventsSection,
    pub audit: AuditSection,
}

/// An entry of `peers`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    pub id: NodeId,
    pub address: HostPort,
}

/// The names of the metrics for single topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicMetricNames {
    /// There are no such metrics.
    None,
    KafkaExporter,
}

impl SettingValue for TopicMetricNames {}
impl SettingValue for SecurityProtocol {}
impl SettingValue for PersonClaim {}
impl ListItem for Peer {}

/// The protocol of a listener, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    /// Returns whether connections are encrypted: `SSL` and `SASL_SSL`.
    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Returns whether connections begin with SASL authentication: `SASL_PLAINTEXT` and `SASL_SSL`.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// The claim in an identity provider's token that Tanist uses as the name of a person (OpenID
/// Connect Core 1.0, section 5.1).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum PersonClaim {
    PreferredUsername,
    Email,
    Sub,
}

/// The beginning of the names of all settings in [`ListenerSecurity`].
pub(super) const BROKERS_SECURITY: &str = "kafka.brokers_security";

const PEERS_HELP: &str = "\
The three Tanist nodes, each with the address at which the other two reach it. Use the same list \
in all three files.
An empty list, [], means a single node. It needs no certificates, and can only observe.";

impl Settings {
    /// Returns the settings that answers to questions depend on.
    pub fn answer_settings(&self) -> AnswerSettings {
        AnswerSettings {
            log_end_offset_age_max: self.policy.limits.log_end_offset_age_max,
            replicas_min: self.risks.replicas_min,
        }
    }

    /// Returns whether this node runs alone. Nobody can confirm what it sees, so it only observes.
    pub fn is_single_node(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the IDs of all nodes, including this one.
    pub fn node_ids(&self) -> BTreeSet<NodeId> {
        self.peers
            .iter()
            .map(|peer| peer.id)
            .chain([self.node.id])
            .collect()
    }

    /// Returns the other two entries of `peers`.
    pub fn other_peers(&self) -> impl Iterator<Item = &Peer> + Clone {
        self.peers.iter().filter(|peer| peer.id != self.node.id)
    }

    /// Returns the HTTP addresses of the nodes on other hosts, assuming that all nodes use the same
    /// HTTP port. Returns none unless this node's port uses TLS and is open to other machines.
    pub fn other_nodes(&self) -> impl Iterator<Item = (NodeId, HostPort)> {
        let is_open = self.http.tls && !self.http.listen.ip().is_loopback();
        let own = self
            .peers
            .iter()
            .find(|peer| peer.id == self.node.id)
            .map(|peer| &peer.address.host);
        let others = self
            .peers
            .iter()
            .filter(move |peer| is_open && Some(&peer.address.host) != own);

        others.map(|peer| {
            (
                peer.id,
                HostPort {
                    port: self.http.listen.port(),
                    ..peer.address.clone()
                },
            )
        })
    }

    /// Returns the default settings, with examples for required ones: three nodes on one machine.
    pub fn example() -> Self {
        let peer = |id, port| Peer {
            id: NodeId(id),
            address: HostPort::new("127.0.0.1", port),
        };
        Self {
            node: NodeSection::default(),
            peers: vec![peer(1, 7401), peer(2, 7411), peer(3, 7421)],
            kafka: KafkaSection::default(),
            brokers_security: ListenerSecurity::default(),
            policy: Policy::default(),
            isolate: IsolateSection::default(),
            alerts: AlertsSection::default(),
            llm: LlmSection::default(),
            api: ApiSection::default(),
            http: HttpSection::default(),
            metrics: MetricsSection::default(),
            risks: RisksSection::default(),
            events: EventsSection::default(),
            audit: AuditSection::default(),
        }
    }

    /// Returns the address at which this node accepts connections from the other two.
    pub fn listen_address(&self) -> SocketAddr {
        if let Some(address) = self.node.listen {
            return address;
        }

        let own = self
            .peers
            .iter()
            .find(|peer| peer.id == self.node.id)
            .or(self.peers.first());
        let Some(Peer { address, .. }) = own else {
            return SocketAddr::from(([127, 0, 0, 1], 7401));
        };

        let ip = match address.host.parse::<IpAddr>() {
            Ok(ip) if address.is_loopback() => ip,
            Err(_) if address.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Ok(IpAddr::V4(_)) | Err(_) => Ipv4Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(ip, address.port)
    }

    /// Returns all settings.
    pub(super) fn entries(&mut self) -> Vec<Setting<'_>> {
        let peers = Setting::new(
            "peers".to_owned(),
            PEERS_HELP,
            Presence::Required,
            self.peers.to_file(),
            None,
            &mut self.peers,
        );
        let mut entries = self.node.entries("node");
        entries.push(peers);
        entries.extend(self.kafka.entries("kafka"));
        entries.extend(self.brokers_security.entries(BROKERS_SECURITY));
        entries.extend(self.policy.entries());
        entries.extend(self.isolate.entries("isolate"));
        entries.extend(self.alerts.entries("alerts"));
        entries.extend(self.llm.entries("llm"));
        entries.extend(self.api.entries("api"));
        entries.extend(self.http.entries("http"));
        entries.extend(self.metrics.entries("metrics"));
        entries.extend(self.risks.entries("risks"));
        entries.extend(self.events.entries("events"));
        entries.extend(self.audit.entries("audit"));
        entries
    }
}

settings! {
    /// This node, its data directory and its connections to the other two nodes.
    pub struct NodeSection {
        /// ID of this node in `peers`.
        id: NodeId, required NodeId(1);
        /// Directory on a local disk, only for this node. All nodes pause while it contains a file
        /// named PAUSE.
        data_dir: PathBuf, default PathBuf::from("/var/lib/tanist");
        /// Address at which this node accepts connections from the other two, if it differs from
        /// its address in `peers`, for example behind NAT. Usually, the node uses the port in
        /// `peers` on all its network interfaces.
        listen: Option<SocketAddr>, optional "0.0.0.0:7401";
        /// The nodes authenticate to each other with certificates, which `tanist node certificates`
        /// creates. This one must be valid for the DNS name node-1 if the node has the ID 1 (PEM).
        tls_cert as "tls.cert": PathBuf, default PathBuf::from("/etc/tanist/node.crt");
        /// Private key of this certificate (PEM).
        tls_key as "tls.key": PathBuf, default PathBuf::from("/etc/tanist/node.key");
        /// Certificate of the authority that signed the certificates of all three nodes (PEM).
        tls_ca as "tls.ca": PathBuf, default PathBuf::from("/etc/tanist/ca.crt");
        /// Brokers that run on the same machine as this node. It does not vote on them, because it
        /// would fail together with them.
        shares_host_with: BTreeSet<BrokerId>, default BTreeSet::new();
        /// ID of the Kafka cluster, so that a wrong address in kafka.bootstrap.servers cannot tie
        /// this node to another one. If it is not set, `tanist node init` asks the brokers for it.
        cluster: Option<ClusterId>, optional "MkU3OEVBNTcwNTJENDM2Qg";
    }
}

settings! {
    /// How this node connects to Kafka. Keys with dots are Kafka's own names.
    pub struct KafkaSection {
        /// Brokers to connect to first, as in a Kafka client. Use the listener of your clients:
        /// Tanist judges brokers by it.
        bootstrap_servers as "bootstrap.servers": Vec<HostPort>,
            required vec![HostPort::new("localhost", 9092)];
    }
}

settings! {
    /// How this node authenticates to the brokers.
    pub struct ListenerSecurity {
        /// Protocol of the listener, as in Kafka's security.protocol: "PLAINTEXT", "SSL" (TLS),
        /// "SASL_PLAINTEXT" (authentication without encryption) or "SASL_SSL" (authentication over
        /// TLS).
        protocol: SecurityProtocol, default SecurityProtocol::Plaintext;
        /// Certificates of the authorities that signed the listener's certificate (PEM). If this is
        /// not set, Tanist trusts the authorities that this machine trusts. Tanist reads all files
        /// again when they change.
        tls_ca as "tls.ca": Option<PathBuf>, optional "/etc/tanist/kafka-ca.crt";
        /// Certificate of this node, if the listener requires one (PEM).
        tls_cert as "tls.cert": Option<PathBuf>, optional "/etc/tanist/kafka.crt";
        /// Private key of this certificate (PEM, not encrypted).
        tls_key as "tls.key": Option<PathBuf>, optional "/etc/tanist/kafka.key";
        /// Whether the listener's certificate must be valid for the host name. If this is false,
        /// everybody with a certificate of the same authority can pretend to be a broker.
        tls_verify_hostname as "tls.verify_hostname": bool, default true;
        /// SASL mechanism: "SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER" or "GSSAPI"
        /// (Kerberos).
        sasl_mechanism as "sasl.mechanism": Option<SaslMechanism>, optional "SCRAM-SHA-512";
        /// User name, the client ID for OAUTHBEARER, or the principal for GSSAPI.
        sasl_user as "sasl.user": Option<String>, optional "tanist";
        /// File that contains the password, or the client secret for OAUTHBEARER.
        sasl_password_file as "sasl.password_file": Option<PathBuf>,
            optional "/etc/tanist/kafka.password";
        /// For OAUTHBEARER: address at which the identity provider issues tokens. Or a file that
        /// contains a token, such as "file:/var/run/secrets/kafka/token".
        oauth_token_url as "oauth.token_url": Option<String>,
            optional "https://login.example.com/oauth2/token";
        /// Scope to ask the identity provider for, if it requires one.
        oauth_scope as "oauth.scope": Option<String>, optional "kafka";
        /// Additional fields that the brokers require, such as { logicalCluster = "lkc-1",
        /// identityPoolId = "pool-2" } for Confluent Cloud.
        oauth_extensions as "oauth.extensions": BTreeMap<String, String>, default BTreeMap::new();
        /// Certificates of the authorities that signed the identity provider's certificate, as in
        /// tls.ca (PEM).
        oauth_tls_ca as "oauth.tls.ca": Option<PathBuf>, optional "/etc/tanist/login-ca.crt";
        /// Whether to URL-encode the client ID and its secret, as Kafka's
        /// sasl.oauthbearer.header.urlencode.
        oauth_urlencode as "oauth.urlencode": bool, default false;
        /// For GSSAPI: keytab with the key of the principal in sasl.user.
        kerberos_keytab_file as "kerberos.keytab_file": Option<PathBuf>,
            optional "/etc/tanist/tanist.keytab";
        /// First part of the brokers' principals, as in Kafka's sasl.kerberos.service.name.
        kerberos_service_name as "kerberos.service_name": String, default "kafka".to_owned();
        /// File that names the KDCs of your realms.
        kerberos_config_file as "kerberos.config_file": PathBuf,
            default PathBuf::from("/etc/krb5.conf");
    }
}

settings! {
    /// Who gets alerts.
    pub struct AlertsSection {
        /// Name of the Kafka cluster in alerts. If you use Prometheus, give its Kafka metrics the
        /// label "cluster" with the same value.
        cluster: String, default "kafka".to_owned();
        /// Consumer groups that raise no alerts, such as batch jobs. A final * stands for any text,
        /// so ["*"] means all.
        ignored_groups: BTreeSet<String>, default BTreeSet::from(["console-consumer-*".to_owned()]);
        /// Addresses of all instances of Prometheus Alertmanager, which gets all alerts. Do not use
        /// a load balancer.
        // Each instance needs every alert: Alertmanager's instances share which notifications they
        // have sent, but not the alerts themselves.
        alertmanager_urls as "alertmanager.urls": BTreeSet<String>, default BTreeSet::new();
        /// File that contains the value of the header "Authorization" for Alertmanager, such as
        /// "Bearer abc".
        alertmanager_authorization_file as "alertmanager.authorization_file": Option<PathBuf>,
            optional "/etc/tanist/alertmanager.auth";
        /// File that contains the token of a Slack bot (xoxb-...). Tanist then sends one message
        /// for each alert, and edits it. The bot needs the scope chat:write.
        slack_token_file as "slack.token_file": Option<PathBuf>, optional "/etc/tanist/slack.token";
        /// Channel to which the bot writes. Invite the bot to it.
        slack_channel as "slack.channel": Option<String>, optional "#kafka-alerts";
        /// File that contains the URL of an incoming webhook of Slack, if you cannot have a bot.
        /// Tanist then sends a new message when an alert gets a higher level or ends.
        slack_webhook_file as "slack.webhook_file": Option<PathBuf>,
            optional "/etc/tanist/slack.url";
        /// Lowest level that Slack gets: "page" (somebody must act now), "ticket" (somebody should
        /// look at it during the day) or "information" (no action is needed). A failover that
        /// has worked is information.
        slack_level as "slack.level": AlertLevel, default AlertLevel::Information;
        /// File that contains the key of a PagerDuty integration of the type "Events API V2".
        pagerduty_key_file as "pagerduty.key_file": Option<PathBuf>,
            optional "/etc/tanist/pagerduty.key";
        /// Lowest level that PagerDuty gets.
        pagerduty_level as "pagerduty.level": AlertLevel, default AlertLevel::Page;
        /// Address of PagerDuty. Accounts in the EU need
        /// https://events.eu.pagerduty.com/v2/enqueue.
        pagerduty_url as "pagerduty.url": String,
            default "https://events.pagerduty.com/v2/enqueue".to_owned();
        /// File that contains the URL of a workflow of Microsoft Teams that posts to a channel when
        /// a webhook request is received.
        teams_webhook_file as "teams.webhook_file": Option<PathBuf>,
            optional "/etc/tanist/teams.url";
        /// Lowest level that Teams gets.
        teams_level as "teams.level": AlertLevel, default AlertLevel::Information;
        /// File that contains the URL of your own program, which gets all alerts as CloudEvents in
        /// JSON.
        webhook_url_file as "webhook.url_file": Option<PathBuf>, optional "/etc/tanist/webhook.url";
        /// File that contains a secret of your choice. Tanist signs each event with it
        /// (HMAC-SHA256), so that your program can tell them from forged ones.
        webhook_secret_file as "webhook.secret_file": Option<PathBuf>,
            optional "/etc/tanist/webhook.secret";
        /// Certificate of an authority that signed the certificates of receivers, in addition to
        /// the authorities that this machine trusts (PEM).
        tls_ca as "tls.ca": Option<PathBuf>, optional "/etc/tanist/receivers-ca.crt";
    }
}

settings! {
    /// The language model that reviews plans.
    pub struct LlmSection {
        /// Address of an OpenAI-compatible server, up to and including /v1. Its language model
        /// reviews plans. If it doubts a failback or a change that Tanist would start by itself, a
        /// person decides. By default, no failover waits. Without llm.rules, reviews contain no
        /// names of topics or racks. Without this address, Tanist uses no model.
        url: Option<String>, optional "http://127.0.0.1:8080/v1";
        /// Name of the model.
        model: Option<String>, optional "smollm2";
        /// The server's protocol: "responses" or "chat_completions". If this is not set, OpenAI and
        /// Azure OpenAI get the first, and other servers the second.
        api: Option<ModelApi>, optional "responses";
        /// File that contains the API key, if the server needs one. A new key needs no restart.
        key_file: Option<PathBuf>, optional "/etc/tanist/llm.key";
        /// HTTP header that carries the key. If this is not set, it is "Authorization" (as a bearer
        /// token), or "api-key" if the address contains ?api-version=, as at Azure.
        key_header: Option<String>, optional "api-key";
        /// Certificate of an authority that signed the server's certificate, in addition to the
        /// authorities that this machine trusts (PEM).
        tls_ca as "tls.ca": Option<PathBuf>, optional "/etc/tanist/llm-ca.crt";
        /// Whether the address may use http:// for another machine, such as a service in
        /// Kubernetes. Others on that network can then read the key and forge reviews.
        allow_http: bool, default false;
        /// JSON object that Tanist merges into each request, for options of your server. A field
        /// with the value null is removed from the request.
        request_extra: Option<String>, optional r#"{"reasoning": {"effort": "low"}}"#;
        /// Whether the chat is a conversation with this model, which looks things up and suggests
        /// changes. Questions, answers, and the names and addresses in them then go to the server.
        /// It must support tools.
        chat: bool, default false;
        /// How long a plan that is not urgent waits for the review. See also failover_waits.
        timeout: Duration, default REVIEW_WAIT_DEFAULT,
            within Duration::from_secs(1)..=REVIEW_TIME_MAX;
        /// Largest number of tokens in an answer (in the chat, at least 2000). The thoughts of a
        /// reasoning model count too.
        answer_tokens_max: u32, default 25_000, within 100..=100_000;
    }
}

impl LlmSection {
    /// Returns the fields of `request_extra`, or an error if it is not a JSON object.
    pub fn extra_fields(&self) -> serde_json::Result<serde_json::Map<String, serde_json::Value>> {
        serde_json::from_str(self.request_extra.as_deref().unwrap_or("{}"))
    }
}

settings! {
    /// The API for operators.
    pub struct ApiSection {
        /// Unix socket for commands on this machine. Tanist identifies people by the user who runs
        /// the command.
        socket: PathBuf, default PathBuf::from("/run/tanist/tanist.sock");
        /// What each user may do: { alice = "approver", bob = "operator" }. A "reader" can only
        /// read. An "assistant", for programs with a language model, can also suggest changes,
        /// which always wait for an approval. An "operator" can also request changes, pause, resume
        /// and undo, an "approver" can approve, and an "admin" can change Tanist's settings. Users
        /// who are not listed are readers, and cannot sign in through api.oidc. On the socket, root
        /// and the user who runs this node are admins unless they are listed. `tanist people`
        /// changes roles without a restart.
        roles: BTreeMap<Person, UserRole>, default BTreeMap::new();
        /// Address of the web page for people. Alerts then link to their incident.
        public_url: Option<String>, optional "https://tanist-1.example.com:7403";
        /// Identity provider with which people sign in to the web page (OpenID Connect). Allow it
        /// to send them back to https://NODE:7403/sign-in/callback, for each node.
        oidc_issuer as "oidc.issuer": Option<String>,
            optional "https://login.example.com/realms/company";
        /// What the identity provider calls Tanist.
        oidc_client_id as "oidc.client_id": Option<String>, optional "tanist";
        /// File with the secret that belongs to this ID, if there is one.
        oidc_secret_file as "oidc.secret_file": Option<PathBuf>, optional "/etc/tanist/oidc.secret";
        /// What Tanist uses as the name of a person, for example in api.roles:
        /// "preferred_username", "email" or "sub". Choose one that people cannot change themselves.
        oidc_name as "oidc.name": PersonClaim, default PersonClaim::PreferredUsername;
        /// Certificate of the authority that signed the certificate of the identity provider,
        /// unless this machine trusts it already (PEM).
        oidc_tls_ca as "oidc.tls.ca": Option<PathBuf>, optional "/etc/tanist/login-ca.crt";
        /// Your other Kafka clusters, which the web page lists: { payments =
        /// "https://tanist-4.example.com:7403" }.
        clusters: BTreeMap<String, String>, default BTreeMap::new();
        /// Certificate that this node shows to users, valid for the host name that they use (PEM).
        tls_cert as "tls.cert": Option<PathBuf>, optional "/etc/tanist/api.crt";
        /// Private key of this certificate (PEM).
        tls_key as "tls.key": Option<PathBuf>, optional "/etc/tanist/api.key";
        /// Certificate of the authority that signed the certificates of the users (PEM). The common
        /// name in a user's certificate is the name for api.roles.
        tls_ca as "tls.ca": Option<PathBuf>, optional "/etc/tanist/people-ca.crt";
    }
}

settings! {
    /// The port of the web page, the HTTP API and monitoring.
    pub struct HttpSection {
        /// Address of the web page, the HTTP API and `tanist --server`, and of /metrics, /livez and
        /// /readyz. Without http.tls, other machines can read only the last three, and nothing with
        /// "127.0.0.1:7403".
        listen: SocketAddr, default SocketAddr::from(([0, 0, 0, 0], 7403));
        /// Whether this port uses HTTPS, with the certificate in api.tls.cert. From other machines,
        /// the web page and the API need it. Monitoring does not, because it shows no secrets and
        /// changes nothing.
        tls: bool, default false;
        /// Whether everybody on this machine may read the web page and the API without signing in.
        /// Where a proxy or the sidecar of a service mesh forwards requests, visitors from
        /// everywhere may seem to be on this machine.
        read_without_login: bool, default true;
    }
}

settings! {
    /// The content of `/metrics`.
    pub struct MetricsSection {
        /// Metrics for each topic, partition and consumer group: "none", or "kafka_exporter" to use
        /// its names, so that its dashboards work. They make up most of the metrics page in a large
        /// cluster. Only the trio leader shows them, so that sums over all nodes are right.
        topics: TopicMetricNames, default TopicMetricNames::None;
    }
}

settings! {
    /// What `tanist risks` reports.
    pub struct RisksSection {
        /// Smallest number of replicas that a partition should have. `tanist risks` lists topics
        /// with fewer replicas.
        replicas_min: u32, default 3, within 1..=10;
    }
}

settings! {
    /// How Tanist frees the clients that wait for a hung broker. People cannot change this through
    /// Tanist, because each of them could then run programs on its machines.
    pub struct IsolateSection {
        /// A program with its arguments that resets the connections of a hung broker, or ends its
        /// process. {broker} stands for the broker's number: ["ssh", "kafka-{broker}", "sudo",
        /// "systemctl", "kill", "--signal=KILL", "kafka"]. It runs without a shell, for 20 s at
        /// most, and cannot be undone. Without it, producers wait for up to a minute.
        command: Vec<String>, default Vec::new();
        /// How long a broker must hang before Tanist runs the command. Increase it if your brokers
        /// can pause for that long.
        after: Duration, default Duration::from_secs(10),
            within Duration::from_secs(5)..=Duration::from_secs(3600);
    }
}

impl IsolateSection {
    /// Returns `isolate.after` if there is a command.
    pub fn after_if_set(&self) -> Option<Duration> {
        (!self.command.is_empty()).then_some(self.after)
    }
}

settings! {
    /// The changes of the Kafka cluster that this node records for `tanist events`.
    pub struct EventsSection {
        /// How much disk space the changes for `tanist events` may use. Then, Tanist deletes the
        /// oldest ones.
        size_max: Bytes, default Bytes(200_000_000),
            within Bytes(1_000_000)..=Bytes(100_000_000_000);
    }
}

settings! {
    /// The audit log.
    pub struct AuditSection {
        /// Tanist deletes older records from the audit log once a day, for example with "400d".
        /// The shortest time is a day, and zero keeps all records. If the nodes differ, the longest
        /// time applies.
        retention: Duration, default Duration::ZERO,
            within Duration::ZERO..=Duration::from_hours(24 * 36_500);
    }
}
