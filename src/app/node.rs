//! `tanist run`: builds a node from its settings, runs it and shuts it down.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::future::BoxFuture;
use sha2::{Digest as _, Sha256};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use uuid::Uuid;

use super::alerts::{self, start_notifier};
use super::event_recorder::record_events;
use super::history::{History, open_audit_log};
use super::history_reader::{HistoryReader, NodeContext};
use super::identity_provider::OpenIdConnect;
use super::kafka_access::{KafkaAccess, watch_logins};
use super::language_model::{check_model, language_model};
use super::monitor::{MonitoredProbe, monitor, monitor_records};
use super::monitoring_pages::MonitoringPages;
use super::node_clock::NodeClock;
use super::permissions::spawn_permission_checks;
use super::request_handler::RequestHandler;
use super::servers::{RunningServers, Servers, WebOptions};
use super::{audit_dir, logging, pause_file, raft_dir, read_cluster_id};
use crate::adapters::clock;
use crate::adapters::kafka::wire::Rights;
use crate::adapters::kafka::{KafkaActuator, KafkaOptions, KafkaProbe, TcpNetwork};
use crate::adapters::language_model::LanguageModel;
use crate::adapters::ledger::{self, LedgerHandle, LedgerOptions};
use crate::adapters::notifier::Notifier;
use crate::adapters::peers::{LinkEvent, LinkOptions, PeerIdentity, PeerLinks, Refusal, TlsFiles};
use crate::adapters::planner::Planners;
use crate::adapters::renewed::Renewed;
use crate::adapters::store::audit::{AuditOptions, AuditStore, Identity};
use crate::adapters::store::events::EventFiles;
use crate::adapters::store::redb_log::{RaftStore, StoreOwner};
use crate::adapters::vital::vital;
use crate::api::access::{Access, IdentityProvider, Sessions, Visitor};
use crate::api::cli::OutputFormat;
use crate::api::exit::{CommandError, ExitStatus};
use crate::api::http::HttpServer;
use crate::api::page::site::SiteOptions;
use crate::api::people::People;
use crate::api::socket::SocketServer;
use crate::api::tls::{self, Acceptors, TlsError};
use crate::config::sections::Peer;
use crate::config::{self, Settings};
use crate::driver::{Driver, Inputs, PendingRequest, Ports, StopReason};
use tanist_core::consensus::PeerOptions;
use tanist_core::control::event::{NodeRole, PauseFile};
use tanist_core::control::state::State;
use tanist_core::control::{Controller, ControllerOptions, LlmReview, Now};
use tanist_core::decide::policy::Mode;
use tanist_core::kafka::Client;
use tanist_core::kafka::timing::PollIntervals;
use tanist_core::monitor::SharedMonitor;
use tanist_model::chain::ChainHead;
use tanist_model::ids::{ClusterId, Listener, NodeId, Person, Term};
use tanist_model::maintenance::Maintenances;
use tanist_model::operator::UserRole;
use tanist_model::tanist_setting::ChangedSettings;

/// How many bytes of the Raft log before the newest snapshot are read into memory.
const RECOVER_BYTES_MAX: u64 = 4 << 20;

const QUEUED_REQUESTS_MAX: usize = 64;

/// An operator may have to free disk space before the audit log can be opened.
const AUDIT_OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);

const AUDIT_QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until it receives a signal or cannot continue.
pub(super) async fn run(settings: Settings, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    logging::start(output);
    let cluster = read_cluster_id(&settings)?;
    let listen = settings.http.listen;
    let mut http_server = HttpServer::bind(listen).await.with_context(|| {
        format!("cannot listen at {listen}: stop the program that uses this address, or change http.listen")
    })?;
    if settings.http.tls {
        let acceptors = acceptors(&settings)?;
        http_server =
            http_server.with_tls(acceptors.context("http.tls needs api.tls.cert, api.tls.key and api.tls.ca")?);
    }
    let node = RunningNode::build(&settings, cluster).await?;
    tracing::info!(node = %settings.node.id, mode = ?settings.policy.mode, "node started");
    // Without systemd, this does nothing.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    match node.run(http_server, stop_signal()?).await {
        StopReason::Requested => Ok(ExitStatus::Yes),
        stopped @ (StopReason::Faulted(_) | StopReason::LedgerEnded | StopReason::TaskPanicked(_)) => {
            Err(CommandError { status: ExitStatus::No, message: stopped.to_string() }.into())
        }
    }
}

pub(super) fn stop_signal() -> anyhow::Result<impl Future<Output = ()>> {
    let mut sigterm = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut sigint = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    Ok(async move {
        tokio::select! {
            _ = sigterm.recv() => {}
            _ = sigint.recv() => {}
        }
    })
}

type NodeDriver = Driver<MonitoredProbe<KafkaProbe>, KafkaActuator, ledger::RaftLedger, Option<Arc<LanguageModel>>>;

struct RunningNode {
    driver: NodeDriver,
    socket: SocketServer,
    web: WebOptions,
    questions: mpsc::Sender<PendingRequest>,
    history_reader: HistoryReader,
    /// Keeps the audit log.
    history: BoxFuture<'static, ()>,
    pause_file: mpsc::Sender<PauseFile>,
    pause_path: std::path::PathBuf,
    pause_seen: PauseFile,
    kafka: KafkaAccess,
    monitor: SharedMonitor,
    requests_to_monitor: mpsc::Receiver<PendingRequest>,
    /// What Tanist may do (`act.mode`).
    mode: watch::Receiver<Mode>,
    settings: Settings,
    client: Arc<Client<TcpNetwork>>,
    events: EventFiles,
    chat_model: Option<Arc<LanguageModel>>,
    ledger: LedgerHandle,
    me: NodeId,
    role: watch::Receiver<NodeRole>,
    notifier: Notifier,
    /// The monitor, the event recorder, the checks of the language model's answer format, of Kafka's permissions and of
    /// the logins, and the rights of the connections.
    background: [JoinHandle<()>; 6],
}

impl RunningNode {
    async fn build(settings: &Settings, cluster: ClusterId) -> anyhow::Result<Self> {
        // Bind the socket first, so that a second node with the same settings fails before it opens any files.
        let (changed_settings, people) = people(settings);
        let socket = SocketServer::bind(&settings.api.socket).await?;
        let owner = StoreOwner { cluster: cluster.clone(), node: settings.node.id };
        let store = RaftStore::open(&raft_dir(settings), &owner)?;
        let checkpoint = ledger::read_checkpoint(&store)?.map_or(ChainHead::GENESIS, |checkpoint| checkpoint.head);
        let audit = AuditStore::new(audit_options(settings, &cluster));
        let members: BTreeSet<NodeId> = settings.peers.iter().map(|peer| peer.id).collect();
        let others = settings.peers.iter().map(|peer| peer.id).filter(|id| *id != settings.node.id);
        let known = ledger::known_store_ids(&store, others.clone())?;
        let (events, inbound) = mpsc::channel(1024);
        let links = PeerLinks::start(link_options(settings, &cluster, store.store_id(), known), events).await?;
        let started = ledger::start(ledger_options(settings, members.clone()), store, links, inbound)?;
        let (roles, role) = watch::channel(NodeRole::Leaderless(Term(0)));
        let (mode, modes) = watch::channel(settings.policy.mode);
        let kafka = KafkaAccess::from_settings(settings);
        let model = language_model(&settings.llm)?;
        let review = if model.is_some() { LlmReview::On { timeout: settings.llm.timeout } } else { LlmReview::Off };
        let pause_path = settings.node.data_dir.join("PAUSE");
        let pause_seen = pause_file::check(&pause_path).await;
        let options = controller_options(settings, review, pause_seen);
        let controller = Controller::new(options, State::default());
        let (updates, update_receiver) = mpsc::unbounded_channel();
        let (questions, requests) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let (monitor_requests, requests_to_monitor) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let (pause_file, pause_file_changes) = mpsc::channel(4);
        let (heads, heads_receiver) = watch::channel(BTreeMap::new());
        let probe = KafkaProbe::start(kafka_options(settings, &kafka, cluster.clone(), role.clone()));
        let (client, actuator) = (Arc::clone(&probe.client), probe.start_actuator());
        let (probe, monitor, monitoring) = monitor(probe);
        let events = EventFiles::new(settings.node.data_dir.join("events"), settings.events.size_max.0);
        let recording = tokio::spawn(record_events(monitor.clone(), events.clone(), NodeClock::Machine));
        let (model_problem, reviewer_problem) = watch::channel(None);
        let model_check = tokio::spawn(check_model(model.clone(), model_problem));
        let (chat_model, reviewer) = (if settings.llm.chat { model.clone() } else { None }, Arc::new(model));
        let (permission_checks, permission_problem) = spawn_permission_checks(settings, &kafka, modes.clone());
        let ports = Ports { probe, actuator, roles, ledger: started.ledger, reviewer };
        let (on_rebuilt, rebuilt) = mpsc::channel(1);
        let (login_changes, login_problems) = mpsc::channel(1);
        let logins = tokio::spawn(watch_logins(kafka.clone(), permission_problem.clone(), login_changes));
        let inputs = Inputs { requests, pause_file: pause_file_changes, history_rebuilt: rebuilt, login_problems };
        let (notifications, active_alerts) = watch::channel(None);
        let (maintenance, maintained) = watch::channel(Maintenances::new());
        let rights = tokio::spawn(follow_mode(Arc::clone(&client), modes.clone()));
        let (notifier, sent_alerts) = start_notifier(settings, active_alerts, maintained, started.handle.clone()).await;
        let planners = Planners::start().context("cannot start the threads that plan changes")?;
        let driver = Driver::new(controller, ports, inputs, updates, now)
            .with_audit_heads(heads)
            .with_notifications(notifications)
            .with_sent_alerts(sent_alerts)
            .with_monitor(monitor_requests)
            .with_maintenance(maintenance)
            .with_planners(planners.changes, planners.previews, planners.planned)
            .with_mode(mode)
            .with_changed_settings(changed_settings);
        let context = NodeContext {
            me: settings.node.id,
            peers: others.clone().collect(),
            cluster,
            configured_members: members,
            reviewer_problem,
            permission_problem,
            receiver_problems: notifier.problems.clone(),
        };
        let history_reader = HistoryReader::new(context, audit.clone(), heads_receiver, Some(started.handle.clone()));
        let (ledger, me) = (started.handle.clone(), settings.node.id);
        let feeds = (monitor_records(update_receiver, monitor.clone()), started.history);
        let peers = others.collect();
        let history = async move {
            // This takes minutes for millions of records. No decision needs them, so the node runs meanwhile.
            let opened = open_audit_log(&audit, checkpoint, AUDIT_OPEN_RETRY_INTERVAL).await;
            History::new(audit, started.handle, feeds, (peers, on_rebuilt), (opened, checkpoint)).run().await;
        };
        Ok(Self {
            driver,
            socket,
            web: web_options(settings, people),
            questions,
            history_reader,
            history: Box::pin(history),
            pause_file,
            pause_path,
            pause_seen,
            kafka,
            monitor,
            requests_to_monitor,
            mode: modes,
            settings: settings.clone(),
            client,
            events,
            chat_model,
            ledger,
            me,
            role,
            notifier,
            background: [monitoring, recording, model_check, permission_checks, logins, rights],
        })
    }

    async fn run(self, http_server: HttpServer, stop: impl Future<Output = ()>) -> StopReason {
        let (stop_api, api_stopped) = oneshot::channel::<()>();
        let pause = tokio::spawn(pause_file::watch(self.pause_path, self.pause_seen, self.pause_file));
        let history = tokio::spawn(vital(self.history));
        let handler = Arc::new(RequestHandler {
            history_reader: self.history_reader,
            questions: self.questions,
            kafka: self.kafka,
            monitor: self.monitor,
            clock: NodeClock::Machine,
            answer_settings: self.settings.answer_settings(),
            detect_timeout: self.settings.policy.detect.timeout,
            alerts: self.settings.alerts,
            mode: self.mode,
            people: self.web.access.people.clone(),
            events: self.events,
            chat_model: self.chat_model,
        });
        let addresses = Box::new(move || {
            let (watched, all) = (self.client.brokers(), self.client.network.addresses());
            all.into_iter()
                .filter(|(id, _)| watched.contains(id))
                .map(|(id, address)| (id, (address.host, address.port)))
                .collect()
        });
        let pages = MonitoringPages::new(Arc::clone(&handler), addresses, self.settings.metrics.topics);
        let answering = tokio::spawn(answer_about_replicas(Arc::clone(&handler), self.requests_to_monitor));
        let servers = Servers { socket: self.socket, http: http_server, web: self.web };
        let RunningServers { socket, http } = servers.start(handler, pages, async {
            let _ = api_stopped.await;
        });
        let (ledger, me, role) = (self.ledger, self.me, self.role);
        let stopped = self.driver.run(async {
            stop.await;
            ledger::transfer_leadership(&ledger, me, role).await;
        });
        let stopped = stopped.await;
        drop(self.notifier);
        let _ = stop_api.send(());
        let _ = tokio::time::timeout(Duration::from_secs(2), socket).await;
        [pause, http, answering].iter().chain(&self.background).for_each(JoinHandle::abort);
        // The driver has closed its channel. The history now writes its remaining records and ends.
        let _ = tokio::time::timeout(Duration::from_secs(3), history).await;
        stopped
    }
}

/// Answers the requests that need recent log ends, also those of the other nodes.
async fn answer_about_replicas(handler: Arc<RequestHandler>, mut requests: mpsc::Receiver<PendingRequest>) {
    while let Some(PendingRequest { request, reply }) = requests.recv().await {
        let handler = Arc::clone(&handler);
        // The operator may have gone.
        tokio::spawn(async move { drop(reply.send(handler.ask_monitor(&request).await)) });
    }
}

fn now() -> Now {
    Now { at: clock::timestamp(), wall_ms: clock::wall_ms() }
}

/// Changes the rights of the connections when people change the mode.
async fn follow_mode(client: Arc<Client<TcpNetwork>>, mut mode: watch::Receiver<Mode>) {
    while mode.changed().await.is_ok() {
        let new = *mode.borrow_and_update();
        tracing::info!(mode = ?new, "the mode has changed");
        client.network.set_rights(rights(new));
    }
}

fn controller_options(settings: &Settings, review: LlmReview, pause_file: PauseFile) -> ControllerOptions {
    ControllerOptions {
        me: settings.node.id,
        voters: settings.peers.iter().map(|peer| peer.id).collect(),
        policy: settings.policy.clone(),
        replicas_min: settings.risks.replicas_min,
        listener: Listener::clients(),
        colocated_brokers: settings.node.shares_host_with.clone(),
        llm_review: review,
        pause_file,
    }
}

/// Returns the people with the roles from the settings, and the channel that changes them.
fn people(settings: &Settings) -> (watch::Sender<ChangedSettings>, People) {
    let (changed_settings, seen) = watch::channel(ChangedSettings::new());
    (changed_settings, People::new(settings.api.roles.clone(), seen))
}

/// On the node's own machine, everybody may read, unless a setting forbids it. For more, people need a token or a
/// certificate.
fn web_options(settings: &Settings, people: People) -> WebOptions {
    let role = if settings.http.read_without_login { UserRole::Reader } else { UserRole::Excluded };
    let local = Visitor { person: Person("somebody on this machine".to_owned()), role };
    let provider =
        OpenIdConnect::from_settings(settings).map(|provider| Arc::new(provider) as Arc<dyn IdentityProvider>);
    let access = Access { people, local, provider, sessions: Sessions::default() };
    let site = SiteOptions {
        name: Some(settings.alerts.cluster.clone()),
        settings: config::values(settings),
        receivers: alerts::levels(&settings.alerts),
        nodes: settings.other_nodes().map(|(node, address)| (node, format!("https://{address}"))).collect(),
        clusters: settings.api.clusters.clone(),
    };
    WebOptions { access, site }
}

/// Uses the certificate for people, if the settings have one. A renewed one applies to the next connection.
fn acceptors(settings: &Settings) -> Result<Option<Acceptors>, TlsError> {
    let api = &settings.api;
    let (Some(cert), Some(key), Some(ca)) = (api.tls_cert.clone(), api.tls_key.clone(), api.tls_ca.clone()) else {
        return Ok(None);
    };
    let changed = vec![cert.clone(), key.clone(), ca.clone()];
    let files = tls::TlsFiles { cert, key, ca };
    let newest = Renewed::new(changed, move || tls::acceptor(&files))?;
    Ok(Some(Box::new(move || newest.get())))
}

fn audit_options(settings: &Settings, cluster: &ClusterId) -> AuditOptions {
    AuditOptions {
        dir: audit_dir(settings),
        identity: Identity { node: settings.node.id, cluster: cluster.clone() },
        answer_within: AUDIT_QUERY_TIMEOUT,
    }
}

fn ledger_options(settings: &Settings, configured_members: BTreeSet<NodeId>) -> LedgerOptions {
    LedgerOptions { peer: peer_options(settings), recover_bytes_max: RECOVER_BYTES_MAX, configured_members }
}

/// In `observe` mode, the connections refuse every request that changes Kafka.
fn kafka_options(
    settings: &Settings,
    kafka: &KafkaAccess,
    cluster: ClusterId,
    role: watch::Receiver<NodeRole>,
) -> KafkaOptions {
    let KafkaAccess { brokers: bootstrap, connect, .. } = kafka.clone().with_rights(rights(settings.policy.mode));
    let intervals = PollIntervals { ping_timeout: settings.policy.detect.timeout_max(), ..PollIntervals::default() };
    KafkaOptions { bootstrap, connect, cluster: Some(cluster), intervals, role }
}

fn rights(mode: Mode) -> Rights {
    match mode {
        Mode::Observe => Rights::ReadOnly,
        Mode::Approve | Mode::Auto => Rights::ReadWrite,
    }
}

fn peer_identity(settings: &Settings, cluster: &ClusterId, store_id: [u8; 16]) -> PeerIdentity {
    // All nodes must have the same cluster ID and member list, and other code checks both. The fingerprint covers no
    // settings, because operators change them on one node after the other.
    let config_fingerprint = Sha256::digest(b"tanist-trio-1").into();
    PeerIdentity { cluster: cluster.clone(), node: settings.node.id, store_id, config_fingerprint }
}

fn peer_address(peer: &Peer) -> String {
    format!("{}:{}", peer.address.host, peer.address.port)
}

fn link_options(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
    known_stores: BTreeMap<NodeId, [u8; 16]>,
) -> LinkOptions {
    let others = settings.peers.iter().filter(|peer| peer.id != settings.node.id);
    LinkOptions {
        identity: peer_identity(settings, cluster, store_id),
        listen: settings.listen_address(),
        peers: others.map(|peer| (peer.id, peer_address(peer))).collect(),
        tls: TlsFiles {
            ca: settings.node.tls_ca.clone(),
            certificate: settings.node.tls_cert.clone(),
            key: settings.node.tls_key.clone(),
        },
        known_store_ids: known_stores,
    }
}

fn peer_options(settings: &Settings) -> PeerOptions {
    let seed = u64::from_le_bytes(Uuid::new_v4().as_bytes().first_chunk::<8>().copied().unwrap_or_default());
    PeerOptions::for_trio(settings.node.id, seed)
}

const PEER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a running node whether it refuses this node. Returns `None` if it accepts this node or is not running.
pub(super) async fn refusal_by_peer(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
    peer: &Peer,
) -> Option<Refusal> {
    let mut options = link_options(settings, cluster, store_id, BTreeMap::new());
    options.listen = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    options.peers = BTreeMap::from([(peer.id, peer_address(peer))]);
    let (events, mut inbound) = mpsc::channel(16);
    let _links = PeerLinks::start(options, events).await.ok()?;
    let answer = async {
        while let Some(event) = inbound.recv().await {
            match event {
                LinkEvent::Up(_) | LinkEvent::Down { .. } => return None,
                LinkEvent::Refused { refusal, .. } => return Some(refusal),
                LinkEvent::Frame { .. } | LinkEvent::FirstContact { .. } => {}
            }
        }
        None
    };
    tokio::time::timeout(PEER_CHECK_TIMEOUT, answer).await.ok().flatten()
}
