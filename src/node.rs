//! `tanist run`: builds a node from its settings, runs it and shuts it down.

pub(crate) mod answers;
pub(crate) mod certificates;
pub(crate) mod checkup;
pub(crate) mod data_dir;
mod identity_provider;
pub(crate) mod kafka_access;
pub(crate) mod language_model;
pub(crate) mod logging;
pub(crate) mod node_clock;
mod recent;
pub(crate) mod services;
#[cfg(test)]
pub(crate) mod test_parts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt as _;
use sha2::{Digest as _, Sha256};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tracing::level_filters::LevelFilter;
use uuid::Uuid;

use crate::adapters::clock;
use crate::adapters::isolation::Isolator;
use crate::adapters::kafka::wire::{Reword, Rights};
use crate::adapters::kafka::{KafkaOptions, KafkaProbe, TcpNetwork};
use crate::adapters::ledger::{self, LedgerOptions, StartedLedger};
use crate::adapters::peers::{LinkEvent, LinkOptions, PeerIdentity, PeerLinks, Refusal, TlsFiles};
use crate::adapters::planner::Planners;
use crate::adapters::renewed::Renewed;
use crate::adapters::store::audit::{AuditOptions, AuditStore, Identity};
use crate::adapters::store::events::EventFiles;
use crate::adapters::store::redb_log::{RaftStore, StoreOwner};
use crate::adapters::vital::vital;
use crate::command_language::address::{self, TlsError};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::config::sections::Peer;
use crate::config::{self, Settings};
use crate::driver::{Driver, Inputs, Outputs, PendingRequest, Ports, StopReason};
use crate::server::access::{Access, IdentityProvider, Sessions, StartToken, Visitor};
use crate::server::http::HttpServer;
use crate::server::page::site::SiteOptions;
use crate::server::people::People;
use crate::server::socket::SocketServer;
use crate::server::tls::{self, Acceptors};
use answers::history_reader::HistoryReader;
use answers::monitoring_pages::MonitoringPages;
use answers::request_handler::RequestHandler;
use answers::servers::start_servers;
use data_dir::{raft_dir, read_cluster_id};
use identity_provider::OpenIdConnect;
use kafka_access::{KafkaAccess, watch_logins};
use language_model::{check_model, language_model};
use node_clock::NodeClock;
use services::advertised_address::check_advertised_address;
use services::alerts::{self, start_notifier};
use services::consumer_groups::watch_groups;
use services::event_recorder::record_events;
use services::history::{History, open_audit_log};
use services::monitor::{monitor_records, sample_trends, start_monitor};
use services::pause_file;
use services::permissions::{PermissionProblem, check_permissions};
use tanist_core::consensus::{Members, PeerOptions};
use tanist_core::control::event::{NodeRole, PauseFile};
use tanist_core::control::state::State;
use tanist_core::control::{Controller, ControllerOptions, LlmReview, Now};
use tanist_core::decide::policy::Mode;
use tanist_core::kafka::Client;
use tanist_core::kafka::timing::PollIntervals;
use tanist_model::chain::ChainHead;
use tanist_model::ids::{ClusterId, Listener, NodeId, Person, Term};
use tanist_model::maintenance::Maintenances;
use tanist_model::operator::UserRole;

/// How many bytes of the Raft log before the newest snapshot are read into memory.
const RECOVER_BYTES_MAX: u64 = 4 << 20;

pub(super) const QUEUED_REQUESTS_MAX: usize = 64;

/// An operator may have to free disk space before the audit log can be opened.
const AUDIT_OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) const AUDIT_QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until it receives a signal or cannot continue.
pub(super) async fn run(settings: Settings, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    logging::start(output, LevelFilter::INFO);
    let cluster = read_cluster_id(&settings)?;
    let listen = settings.http.listen;
    let mut http_server = HttpServer::bind(listen).await.with_context(|| {
        format!(
            "cannot listen at {listen}: stop the program that uses this address, or change \
             http.listen"
        )
    })?;

    if settings.http.tls {
        let acceptors = acceptors(&settings)?;
        http_server = http_server.with_tls(
            acceptors.context("http.tls needs api.tls.cert, api.tls.key and api.tls.ca")?,
        );
    }

    exit_status(
        run_node(
            &settings,
            cluster,
            http_server,
            None,
            PollIntervals::default(),
        )
        .await?,
    )
}

/// What is different in a node of `tanist watch`.
pub(super) struct Watching {
    pub(super) token: StartToken,
    /// The arguments that name the cluster, as a shell reads them.
    pub(super) arguments: String,
    pub(super) reword: Reword,
}

pub(super) fn exit_status(stopped: StopReason) -> anyhow::Result<ExitStatus> {
    match stopped {
        StopReason::Requested => Ok(ExitStatus::Yes),
        stopped @ (StopReason::Faulted(_)
        | StopReason::LedgerEnded
        | StopReason::TaskPanicked(_)) => Err(CommandError {
            status: ExitStatus::No,
            message: stopped.to_string(),
        }
        .into()),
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

/// Starts all parts of a node, runs the event loop, and stops the parts when it ends.
#[expect(
    clippy::too_many_lines,
    reason = "it shows in one place how all parts are connected"
)]
pub(super) async fn run_node(
    settings: &Settings,
    cluster: ClusterId,
    mut http: HttpServer,
    watching: Option<Watching>,
    intervals: PollIntervals,
) -> anyhow::Result<StopReason> {
    // Bind the socket first, so that a second node with the same settings fails before it opens any
    // files.
    let socket = SocketServer::bind(&settings.api.socket).await?;
    let me = settings.node.id;
    let data_dir = &settings.node.data_dir;
    let peers: Vec<NodeId> = settings.other_peers().map(|peer| peer.id).collect();
    let (started, checkpoint) = start_ledger(settings, &cluster).await?;
    let identity = Identity {
        node: me,
        cluster: cluster.clone(),
    };

    let audit = AuditStore::new(AuditOptions {
        dir: data_dir.join("audit"),
        identity,
        answer_within: AUDIT_QUERY_TIMEOUT,
    });

    let (roles, role) = watch::channel(NodeRole::Leaderless(Term(0)));
    let (mode, modes) = watch::channel(settings.policy.mode);
    let kafka = KafkaAccess::with_reword(
        settings,
        watching
            .as_ref()
            .map(|watching| Arc::clone(&watching.reword)),
    );
    let model = language_model(&settings.llm)?;

    let review = if model.is_some() {
        LlmReview::On {
            timeout: settings.llm.timeout,
        }
    } else {
        LlmReview::Off
    };
    let pause_path = data_dir.join("PAUSE");
    let pause_seen = pause_file::check(&pause_path).await;
    let controller = Controller::new(
        controller_options(settings, review, pause_seen),
        State::default(),
    );

    let probe = KafkaProbe::start(kafka_options(
        settings,
        &kafka,
        cluster.clone(),
        role.clone(),
        intervals,
    ));
    let client = Arc::clone(&probe.client);
    let actuator = Arc::new(Isolator {
        kafka: probe.start_actuator(),
        command: settings.isolate.command.clone(),
    });

    let ports = Ports {
        probe,
        actuator,
        roles,
        ledger: started.ledger,
        reviewer: Arc::new(model.clone()),
    };

    let (observations, monitor, monitoring) = start_monitor();
    let events = EventFiles::new(data_dir.join("events"), settings.events.size_max.0);
    let (model_problem, reviewer_problem) = watch::channel(None);
    let (found_permissions, permission_problem) = watch::channel(PermissionProblem::default());
    let (found_address, wrong_address) = watch::channel(None);
    let (login_changes, login_problems) = mpsc::channel(1);
    let needed_rights = if settings.is_single_node() {
        Rights::ReadOnly
    } else {
        Rights::ReadWrite
    };

    let background = [
        monitoring,
        tokio::spawn(record_events(
            monitor.clone(),
            events.clone(),
            NodeClock::Machine,
        )),
        tokio::spawn(sample_trends(
            monitor.clone(),
            NodeClock::Machine,
            settings.policy.limits.log_end_age_max,
        )),
        tokio::spawn(check_model(model.clone(), model_problem)),
        tokio::spawn(check_permissions(
            kafka.clone(),
            modes.clone(),
            needed_rights,
            found_permissions,
        )),
        tokio::spawn(check_advertised_address(
            kafka.clone(),
            monitor.clone(),
            found_address,
        )),
        tokio::spawn(watch_logins(
            kafka.clone(),
            permission_problem.clone(),
            wrong_address.clone(),
            login_changes,
        )),
        tokio::spawn(follow_mode(Arc::clone(&client), modes.clone())),
    ];

    let (notifications, active_alerts) = watch::channel(None);
    let (maintenance, maintained) = watch::channel(Maintenances::new());
    let (notifier, sent_alerts) =
        start_notifier(settings, active_alerts, maintained, started.handle.clone()).await;
    let planners = Planners::start().context("cannot start the threads that plan changes")?;

    let (groups, group_alerts) = watch_groups(
        settings,
        Arc::clone(&client),
        kafka.connect.clone(),
        monitor.clone(),
        role.clone(),
    )
    .context("cannot start the thread that watches the consumer groups")?;

    let (questions, requests) = mpsc::channel(QUEUED_REQUESTS_MAX);
    let (pause_changes, pause_file) = mpsc::channel(4);
    let (on_rebuilt, history_rebuilt) = mpsc::channel(1);
    let inputs = Inputs {
        requests,
        pause_file,
        history_rebuilt,
        login_problems,
        group_alerts,
        planned: planners.planned,
    };

    let (history, updates) = mpsc::unbounded_channel();
    let (monitor_requests, requests_to_monitor) = mpsc::channel(QUEUED_REQUESTS_MAX);
    let (audit_heads, heads) = watch::channel(BTreeMap::new());
    let outputs = Outputs {
        history,
        observations,
        monitor_requests,
        audit_heads,
        notifications,
        sent_alerts,
        maintenance,
        mode,
        settings: watch::Sender::default(),
        planning_jobs: planners.changes,
        preview_jobs: planners.previews,
    };

    let people = People::new(settings.api.roles.clone(), outputs.settings.subscribe());
    let driver = Driver::new(controller, ports, inputs, outputs, now);

    let history_updates = monitor_records(updates, monitor.clone());
    let history_frames = started.history;
    let handler = Arc::new(RequestHandler {
        history_reader: HistoryReader {
            ledger: Some(started.handle.clone()),
            reviewer_problem,
            permission_problem,
            wrong_address,
            receiver_problems: notifier.problems.clone(),
            ..HistoryReader::new(me, peers.clone(), cluster, audit.clone(), heads)
        },
        questions,
        kafka,
        monitor,
        groups,
        clock: NodeClock::Machine,
        answer_settings: settings.answer_settings(),
        detect_timeout: settings.policy.detect.timeout,
        isolate_after: settings.isolate.after_if_set(),
        alerts: settings.alerts.clone(),
        mode: modes,
        people: people.clone(),
        events,
        // Each client asks one question at a time. Real plans must not queue behind dry runs, which
        // any reader can start.
        reviewer: language_model(&settings.llm)?,
        chat_model: if settings.llm.chat { model } else { None },
    });

    tracing::info!(node = %me, mode = ?settings.policy.mode, "node started");
    // Without systemd, this does nothing.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let stop = stop_signal()?;

    let pause = tokio::spawn(pause_file::watch(pause_path, pause_seen, pause_changes));
    let ledger = started.handle.clone();
    let history = tokio::spawn(vital(async move {
        // This takes minutes for millions of records. No decision needs them, so the node runs
        // meanwhile.
        let opened = open_audit_log(&audit, checkpoint, AUDIT_OPEN_RETRY_INTERVAL).await;
        History::new(
            audit,
            ledger,
            history_updates,
            history_frames,
            peers,
            on_rebuilt,
            opened,
            checkpoint,
        )
        .run()
        .await;
    }));

    let addresses = Box::new(move || {
        let watched = client.brokers();
        let all = client.network.addresses();
        let addresses = all.into_iter().filter(|(id, _)| watched.contains(id));
        addresses
            .map(|(id, address)| (id, (address.host, address.port)))
            .collect()
    });
    let pages = MonitoringPages::new(Arc::clone(&handler), addresses, settings.metrics.topics);
    let answering = tokio::spawn(answer_about_replicas(handler, requests_to_monitor));
    let (stop_api, api_stopped) = oneshot::channel::<()>();
    let mut access = access(settings, people);
    let mut site = site_options(settings);

    if let Some(Watching {
        token, arguments, ..
    }) = watching
    {
        access.start_token = Some(token);
        site.watch_arguments = Some(arguments);
        http = http.with_private_metrics(access.clone());
    }

    let (socket, http) = start_servers(socket, http, access, site, pages, api_stopped.map(drop));

    let stopped = driver.run(async {
        stop.await;
        ledger::transfer_leadership(&started.handle, me, role).await;
    });
    let stopped = stopped.await;
    drop(notifier);
    let _ = stop_api.send(());
    let _ = tokio::time::timeout(Duration::from_secs(2), socket).await;
    [pause, http, answering]
        .iter()
        .chain(&background)
        .for_each(JoinHandle::abort);

    // The driver has closed its channel. The history now writes its remaining records and ends.
    let _ = tokio::time::timeout(Duration::from_secs(3), history).await;
    Ok(stopped)
}

/// Starts Raft in a task of its own. Also returns the last record that the audit log had synced to
/// disk.
async fn start_ledger(
    settings: &Settings,
    cluster: &ClusterId,
) -> anyhow::Result<(StartedLedger, ChainHead)> {
    let owner = StoreOwner {
        cluster: cluster.clone(),
        node: settings.node.id,
    };
    let store = RaftStore::open(&raft_dir(settings), &owner)?;
    check_members(settings, &store.recover(0)?.snapshot.members)?;
    let checkpoint =
        ledger::read_checkpoint(&store)?.map_or(ChainHead::GENESIS, |checkpoint| checkpoint.head);
    let known = ledger::known_store_ids(&store, settings.other_peers().map(|peer| peer.id))?;
    let (events, inbound) = mpsc::channel(1024);

    let (links, peer) = if settings.is_single_node() {
        (None, PeerOptions::for_single_node(settings.node.id))
    } else {
        let links = PeerLinks::start(
            link_options(settings, cluster, store.store_id(), known),
            events,
        )
        .await?;
        (
            Some(links),
            PeerOptions::for_trio(settings.node.id, Uuid::new_v4().as_u64_pair().0),
        )
    };

    let options = LedgerOptions {
        peer,
        recover_bytes_max: RECOVER_BYTES_MAX,
        configured_members: settings.node_ids(),
    };
    Ok((ledger::start(options, store, links, inbound)?, checkpoint))
}

/// Refuses the data of a single node for a trio, and the other way round.
fn check_members(settings: &Settings, stored: &Members) -> Result<(), CommandError> {
    let dir = settings.node.data_dir.display();
    let message = match (stored.voters.len() == 1, settings.is_single_node()) {
        (true, false) => format!(
            "{dir} belongs to a single node, but three nodes begin with a new audit log. To keep \
             the old one, run this node once more with `peers = []`, and save the output of \
             `tanist audit export`. Then empty {dir}, and run `tanist node init`"
        ),
        (false, true) => format!(
            "{dir} belongs to one of three nodes: list them in peers, or change node.data_dir"
        ),
        (true, true) | (false, false) => return Ok(()),
    };

    Err(CommandError {
        status: ExitStatus::Usage,
        message,
    })
}

/// Answers the requests that need recent log ends, also those of the other nodes.
async fn answer_about_replicas(
    handler: Arc<RequestHandler>,
    mut requests: mpsc::Receiver<PendingRequest>,
) {
    while let Some(PendingRequest { request, reply }) = requests.recv().await {
        let handler = Arc::clone(&handler);
        // The operator may have gone.
        tokio::spawn(async move { drop(reply.send(handler.ask_monitor(&request).await)) });
    }
}

fn now() -> Now {
    Now {
        at: clock::timestamp(),
        wall_ms: clock::wall_ms(),
    }
}

/// Changes the rights of the connections when people change the mode.
async fn follow_mode(client: Arc<Client<TcpNetwork>>, mut mode: watch::Receiver<Mode>) {
    while mode.changed().await.is_ok() {
        let new = *mode.borrow_and_update();
        tracing::info!(mode = ?new, "the mode has changed");
        client.network.set_rights(rights(new));
    }
}

fn controller_options(
    settings: &Settings,
    review: LlmReview,
    pause_file: PauseFile,
) -> ControllerOptions {
    ControllerOptions {
        me: settings.node.id,
        voters: settings.node_ids(),
        policy: settings.policy.clone(),
        replicas_min: settings.risks.replicas_min,
        listener: Listener::clients(),
        colocated_brokers: settings.node.shares_host_with.clone(),
        llm_review: review,
        isolate_after: settings.isolate.after_if_set(),
        pause_file,
    }
}

/// On the node's own machine, everybody may read, unless a setting forbids it. For more, people
/// need a token or a certificate.
fn access(settings: &Settings, people: People) -> Access {
    let role = if settings.http.read_without_login {
        UserRole::Reader
    } else {
        UserRole::Excluded
    };
    let local = Visitor {
        person: Person("somebody on this machine".to_owned()),
        role,
    };

    let provider = OpenIdConnect::from_settings(settings)
        .map(|provider| Arc::new(provider) as Arc<dyn IdentityProvider>);
    Access {
        people,
        local,
        provider,
        sessions: Sessions::default(),
        start_token: None,
    }
}

fn site_options(settings: &Settings) -> SiteOptions {
    SiteOptions {
        name: Some(settings.alerts.cluster.clone()),
        settings: config::values(settings),
        receivers: alerts::levels(&settings.alerts),
        nodes: settings
            .other_nodes()
            .map(|(node, address)| (node, format!("https://{address}")))
            .collect(),
        clusters: settings.api.clusters.clone(),
        watch_arguments: None,
    }
}

/// Uses the certificate for people, if the settings have one. A renewed one applies to the next
/// connection.
fn acceptors(settings: &Settings) -> Result<Option<Acceptors>, TlsError> {
    let api = &settings.api;
    let (Some(cert), Some(key), Some(ca)) = (
        api.tls_cert.clone(),
        api.tls_key.clone(),
        api.tls_ca.clone(),
    ) else {
        return Ok(None);
    };
    let changed = vec![cert.clone(), key.clone(), ca.clone()];
    let files = address::TlsFiles { cert, key, ca };
    let newest = Renewed::new(changed, move || tls::acceptor(&files))?;
    Ok(Some(Box::new(move || newest.get())))
}

/// In `observe` mode, the connections refuse every request that changes Kafka.
fn kafka_options(
    settings: &Settings,
    kafka: &KafkaAccess,
    cluster: ClusterId,
    role: watch::Receiver<NodeRole>,
    intervals: PollIntervals,
) -> KafkaOptions {
    let KafkaAccess {
        brokers: bootstrap,
        connect,
        ..
    } = kafka.clone().with_rights(rights(settings.policy.mode));
    let intervals = PollIntervals {
        ping_timeout: settings.policy.detect.timeout_max(),
        ..intervals
    };

    KafkaOptions {
        bootstrap,
        connect,
        cluster: Some(cluster),
        intervals,
        role,
    }
}

fn rights(mode: Mode) -> Rights {
    match mode {
        Mode::Observe => Rights::ReadOnly,
        Mode::Approve | Mode::Auto => Rights::ReadWrite,
    }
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
    // All nodes must have the same cluster ID and member list, and other code checks both. The
    // fingerprint covers no settings, because operators change them on one node after the other.
    let config_fingerprint = Sha256::digest(b"tanist-trio-1").into();
    LinkOptions {
        identity: PeerIdentity {
            cluster: cluster.clone(),
            node: settings.node.id,
            store_id,
            config_fingerprint,
        },
        listen: settings.listen_address(),
        peers: settings
            .other_peers()
            .map(|peer| (peer.id, peer_address(peer)))
            .collect(),
        tls: TlsFiles {
            ca: settings.node.tls_ca.clone(),
            certificate: settings.node.tls_cert.clone(),
            key: settings.node.tls_key.clone(),
        },
        known_store_ids: known_stores,
    }
}

const PEER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a running node whether it refuses this node. Returns `None` if it accepts this node or is
/// not running.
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

    tokio::time::timeout(PEER_CHECK_TIMEOUT, answer)
        .await
        .ok()
        .flatten()
}
