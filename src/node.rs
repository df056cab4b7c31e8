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
mod node_settings;
pub(crate) mod own_certificates;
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

use crate::adapters::consensus::{self, ConsensusHandle, ConsensusOptions, StartedConsensus};
use crate::adapters::isolation::Isolator;
use crate::adapters::language_model::LanguageModel;
use crate::adapters::notifier::Notifier;
use crate::adapters::peers::{LinkEvent, LinkOptions, PeerFrame, PeerIdentity, PeerLinks, Refusal};
use crate::adapters::planner::Planners;
use crate::adapters::reloadable::Reloadable;
use crate::command_language::address::{self, TlsError};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::config::sections::Peer;
use crate::config::{self, Settings};
use crate::driver::{Driver, HistoryUpdate, Inputs, Outputs, PendingRequest, Ports, StopReason};
use crate::own_thread::OwnThread;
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
use data_dir::{PAUSE_FILE, raft_dir, read_cluster_id};
use identity_provider::OpenIdConnect;
use kafka_access::{KafkaAccess, watch_authentication};
use language_model::{check_model, language_model};
use node_clock::NodeClock;
use node_settings::node_settings;
use services::advertised_address::check_advertised_address;
use services::alerts::{self, start_notifier};
use services::consumer_groups::{GroupReports, watch_groups};
use services::event_recorder::record_events;
use services::history::unstored::updates_before_snapshot;
use services::history::{History, open_audit_log};
use services::monitor::{monitor_records, sample_trends, start_monitor};
use services::pause_file;
use services::permissions::{PermissionProblem, check_permissions};
use services::record_log::log_records;
use services::refusals::report_refusals;
use tanist_consensus::{Admission, PeerOptions, SnapshotData, TrioId, raft_id};
use tanist_controller::event::{AuditReport, NodeRole, PauseFile};
use tanist_controller::state::State;
use tanist_controller::{Controller, ControllerOptions, LlmReview, Now};
use tanist_failover::policy::Mode;
use tanist_kafka_client::wire::{AccessMode, Reword};
use tanist_kafka_client::{KafkaOptions, KafkaProbe, TcpNetwork};
use tanist_kafka_operations::Client;
use tanist_kafka_operations::timing::PollIntervals;
use tanist_model::audit::record::{NodeVersion, RECORD_VERSION};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ClusterId, Listener, NodeId, Person, Term};
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::failover::observation::Observation;
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::operator::access::Refusals;
use tanist_model::settings::people::UserRole;
use tanist_monitor::SharedMonitor;
use tanist_platform::clock;
use tanist_platform::critical_task::exit_on_panic;
use tanist_store::audit::{AuditOptions, AuditStore, Identity};
use tanist_store::events::EventFiles;
use tanist_store::redb_log::{RaftStore, StoreOwner};

/// How many bytes of the Raft log before the newest snapshot are read into memory.
const RECOVER_BYTES_MAX: u64 = 4 << 20;

pub(super) const QUEUED_REQUESTS_MAX: usize = 64;

/// How long a node waits before it tries again to open the audit log. An operator may have to free
/// disk space first.
const AUDIT_OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) const AUDIT_QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until it receives a signal or cannot continue.
pub(super) async fn run(settings: Settings, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    logging::start(output, LevelFilter::INFO)?;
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

/// The extra options of a node that `tanist watch` runs.
pub(super) struct Watching {
    pub(super) token: StartToken,
    /// The arguments of `tanist watch` that name the cluster, quoted for a shell.
    pub(super) arguments: String,
    pub(super) reword: Reword,
}

pub(super) fn exit_status(stopped: StopReason) -> anyhow::Result<ExitStatus> {
    match stopped {
        StopReason::Requested => Ok(ExitStatus::Yes),
        stopped @ (StopReason::Faulted(_)
        | StopReason::ConsensusEnded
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

fn own_version() -> NodeVersion {
    NodeVersion {
        program: env!("TANIST_VERSION").to_owned(),
        record_version: RECORD_VERSION,
    }
}

/// Starts all parts of a node, runs the event loop, and stops the parts when it ends.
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
    let (started, checkpoint, unstored) = start_consensus(settings, &cluster).await?;
    let audit = AuditStore::new(audit_options(settings, &cluster));

    let (roles, role) = watch::channel(NodeRole::Leaderless(Term(0)));
    let (mode, modes) = watch::channel(settings.policy.mode);
    let reword = watching.as_ref().map(|watching| &watching.reword);
    let kafka = KafkaAccess::with_reword(settings, reword.cloned());
    let model = language_model(&settings.llm)?;

    let pause_path = data_dir.join(PAUSE_FILE);
    let pause_seen = pause_file::check(&pause_path).await;
    let options = controller_options(settings, model.as_deref(), pause_seen);
    let controller = Controller::new(options, State::default())
        .with_settings(node_settings(settings))
        .with_version(own_version());

    let options = kafka_options(settings, &kafka, cluster.clone(), role.clone(), intervals);
    let probe = KafkaProbe::start(options);
    let client = Arc::clone(&probe.client);
    let actuator = Arc::new(Isolator {
        kafka: probe.start_actuator(),
        command: settings.isolate.command.clone(),
    });
    let ports = Ports {
        probe,
        actuator,
        roles,
        consensus: started.consensus,
        reviewer: Arc::new(model.clone()),
    };

    // Answering a request can iterate over all partitions while it holds the monitor's lock. So all
    // tasks that use the monitor get their own thread, where they cannot delay pings, Raft or
    // timers.
    let answers = OwnThread::start("answers").context("cannot start the thread for answers")?;
    let (observations, monitor, monitoring) = answers.host(start_monitor);
    let parts = SharedParts {
        settings,
        consensus: started.handle.clone(),
        audit,
        audit_report: watch::Sender::default(),
        audit_heads: watch::Sender::default(),
        kafka,
        client,
        model,
        monitor,
        events: EventFiles::new(data_dir.join("events"), settings.events.size_max.0),
        role: role.clone(),
        mode: modes.clone(),
    };
    let mut background = vec![monitoring];
    answers.host(|| parts.start_recorders(&mut background));
    let (problems, authentication) = answers.host(|| parts.start_checks(&mut background));
    background.push(tokio::spawn(follow_mode(Arc::clone(&parts.client), modes)));

    let (inputs, outputs, ends) = parts
        .connect_driver(observations, mode, authentication)
        .await?;
    let people = People::new(settings.api.roles.clone(), outputs.settings.subscribe());
    for update in unstored {
        outputs.history.send(update)?;
    }
    let driver = Driver::new(controller, ports, inputs, outputs, now);

    let updates = answers.host(|| monitor_records(ends.history_updates, parts.monitor.clone()));
    let updates = log_records(updates, checkpoint.index);
    let reader = parts.history_reader(cluster, problems, &ends.notifier);
    let handler = parts.request_handler(reader, ends.questions, ends.groups, people.clone());

    tracing::info!(node = %me, mode = ?settings.policy.mode, "node started");
    // Without systemd, this does nothing.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let stop = stop_signal()?;
    let refusals = people.refusals.clone();
    let stop = tokio::spawn(report_refusals(refusals, ends.refusals, stop));

    let pause = tokio::spawn(pause_file::watch(pause_path, pause_seen, ends.pause_file));
    let history = parts.start_history(updates, started.history, ends.history_rebuilt, checkpoint);
    let pages = parts.into_monitoring_pages(Arc::clone(&handler));
    let answering = answers
        .handle
        .spawn(answer_about_replicas(handler, ends.monitor_requests));

    let (stop_api, api_stopped) = oneshot::channel::<()>();
    let mut access = access(settings, people);
    let mut site = site_options(settings);
    if let Some(watching) = watching {
        access.start_token = Some(watching.token);
        site.watch_arguments = Some(watching.arguments);
        http = http.with_private_metrics(access.clone());
    }
    let (socket, http) =
        answers.host(|| start_servers(socket, http, access, site, pages, api_stopped.map(drop)));

    let handed_over = async {
        // The node also stops if this task has panicked.
        let _ = stop.await;
        consensus::transfer_leadership(&started.handle, me, role).await;
    };
    let stopped = driver.run(handed_over).await;

    drop(ends.notifier);
    let _ = stop_api.send(());
    let _ = tokio::time::timeout(Duration::from_secs(2), socket).await;
    for task in [pause, http, answering].iter().chain(&background) {
        task.abort();
    }

    // The driver has closed its channel. The history now writes its remaining records and ends.
    let _ = tokio::time::timeout(Duration::from_secs(3), history).await;
    Ok(stopped)
}

/// The parts that several services of a node use. Each service gets clones of those that it needs.
struct SharedParts<'a> {
    settings: &'a Settings,
    consensus: ConsensusHandle,
    audit: AuditStore,
    audit_report: watch::Sender<AuditReport>,
    audit_heads: watch::Sender<BTreeMap<NodeId, ChainHead>>,
    kafka: KafkaAccess,
    client: Arc<Client<TcpNetwork>>,
    model: Option<Arc<LanguageModel>>,
    monitor: SharedMonitor,
    events: EventFiles,
    role: watch::Receiver<NodeRole>,
    mode: watch::Receiver<Mode>,
}

/// The newest results of the checks that run in the background.
struct SetupProblems {
    reviewer: watch::Receiver<Option<String>>,
    permissions: watch::Receiver<PermissionProblem>,
    wrong_address: watch::Receiver<Option<String>>,
}

/// The other ends of the driver's [`Inputs`] and [`Outputs`].
struct DriverEnds {
    notifier: Notifier,
    groups: GroupReports,
    questions: mpsc::Sender<PendingRequest>,
    pause_file: mpsc::Sender<PauseFile>,
    refusals: mpsc::Sender<(Refusals, oneshot::Sender<()>)>,
    history_rebuilt: mpsc::Sender<()>,
    history_updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    monitor_requests: mpsc::Receiver<PendingRequest>,
}

impl SharedParts<'_> {
    /// Starts the tasks that record the events and the trends of the cluster.
    fn start_recorders(&self, tasks: &mut Vec<JoinHandle<()>>) {
        tasks.push(tokio::spawn(record_events(
            self.monitor.clone(),
            self.events.clone(),
            NodeClock::Machine,
        )));
        tasks.push(tokio::spawn(sample_trends(
            self.monitor.clone(),
            NodeClock::Machine,
            self.settings.policy.limits.log_end_offset_age_max,
        )));
    }

    /// Starts the tasks that check the language model and the access to Kafka. Returns the problems
    /// that they find, for `tanist status`, and a channel that tells the driver when the
    /// authentication problems change.
    fn start_checks(
        &self,
        tasks: &mut Vec<JoinHandle<()>>,
    ) -> (SetupProblems, mpsc::Receiver<AuthenticationProblems>) {
        let (model_problem, reviewer) = watch::channel(None);
        tasks.push(tokio::spawn(check_model(self.model.clone(), model_problem)));

        let needed_access_mode = if self.settings.is_single_node() {
            AccessMode::ReadOnly
        } else {
            AccessMode::ReadWrite
        };
        let (found_permissions, permissions) = watch::channel(PermissionProblem::default());
        tasks.push(tokio::spawn(check_permissions(
            self.kafka.clone(),
            self.mode.clone(),
            needed_access_mode,
            found_permissions,
        )));

        let (found_address, wrong_address) = watch::channel(None);
        tasks.push(tokio::spawn(check_advertised_address(
            self.kafka.clone(),
            self.monitor.clone(),
            found_address,
        )));

        let (authentication_changes, authentication_problems) = mpsc::channel(1);
        tasks.push(tokio::spawn(watch_authentication(
            self.kafka.clone(),
            permissions.clone(),
            wrong_address.clone(),
            authentication_changes,
        )));

        let problems = SetupProblems {
            reviewer,
            permissions,
            wrong_address,
        };
        (problems, authentication_problems)
    }

    /// Creates the driver's channels. Also starts the services that bring channels of their own:
    /// the notifier, the planners and the thread that watches consumer groups.
    async fn connect_driver(
        &self,
        observations: mpsc::Sender<Observation>,
        mode: watch::Sender<Mode>,
        authentication_problems: mpsc::Receiver<AuthenticationProblems>,
    ) -> anyhow::Result<(Inputs, Outputs, DriverEnds)> {
        let (notifications, alerts) = watch::channel(None);
        let (maintenance, maintained) = watch::channel(Maintenances::new());
        let (notifier, sent_alerts) =
            start_notifier(self.settings, alerts, maintained, self.consensus.clone()).await;
        let planners = Planners::start().context("cannot start the threads that plan changes")?;
        let (groups, group_summaries) = watch_groups(
            self.settings,
            Arc::clone(&self.client),
            self.kafka.connect.clone(),
            self.monitor.clone(),
            self.role.clone(),
        )
        .context("cannot start the thread that watches the consumer groups")?;

        let (questions, requests) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let (pause_changes, pause_file) = mpsc::channel(4);
        let (on_rebuilt, history_rebuilt) = mpsc::channel(1);
        let (refused, refusals) = mpsc::channel(1);
        let inputs = Inputs {
            requests,
            pause_file,
            history_rebuilt,
            audit_report: self.audit_report.subscribe(),
            authentication_problems,
            group_summaries,
            refusals,
            planned: planners.planned,
        };

        let (history, history_updates) = mpsc::unbounded_channel();
        let (monitor_requests, requests_to_monitor) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let outputs = Outputs {
            history,
            observations,
            monitor_requests,
            audit_heads: self.audit_heads.clone(),
            notifications,
            sent_alerts,
            maintenance,
            mode,
            settings: watch::Sender::default(),
            planning_jobs: planners.changes,
            preview_jobs: planners.previews,
        };

        let ends = DriverEnds {
            notifier,
            groups,
            questions,
            pause_file: pause_changes,
            refusals: refused,
            history_rebuilt: on_rebuilt,
            history_updates,
            monitor_requests: requests_to_monitor,
        };
        Ok((inputs, outputs, ends))
    }

    fn history_reader(
        &self,
        cluster: ClusterId,
        problems: SetupProblems,
        notifier: &Notifier,
    ) -> HistoryReader {
        let me = self.settings.node.id;
        let heads = self.audit_heads.subscribe();
        HistoryReader {
            report: self.audit_report.subscribe(),
            consensus: Some(self.consensus.clone()),
            reviewer_problem: problems.reviewer,
            permission_problem: problems.permissions,
            wrong_address: problems.wrong_address,
            receiver_problems: notifier.problems.clone(),
            ..HistoryReader::new(me, self.peers(), cluster, self.audit.clone(), heads)
        }
    }

    fn request_handler(
        &self,
        history_reader: HistoryReader,
        questions: mpsc::Sender<PendingRequest>,
        groups: GroupReports,
        people: People,
    ) -> Arc<RequestHandler> {
        let settings = self.settings;
        let chat_model = if settings.llm.chat {
            self.model.clone()
        } else {
            None
        };

        Arc::new(RequestHandler {
            long_reads: Default::default(),
            history_reader,
            questions,
            kafka: self.kafka.clone(),
            monitor: self.monitor.clone(),
            groups,
            clock: NodeClock::Machine,
            answer_settings: settings.answer_settings(),
            detect_timeout: settings.policy.detect.timeout,
            replace_silent_after: settings.policy.silence_before_election(),
            failover_waits: settings.policy.llm.failover_waits,
            isolate_after: settings.isolate.after_if_set(),
            alerts: settings.alerts.clone(),
            mode: self.mode.clone(),
            people,
            events: self.events.clone(),
            // A client of the language model asks for only a few reviews at once. Dry runs get
            // their own queue, because any reader can start them, and they must not delay the
            // reviews of real plans.
            reviewer: self
                .model
                .as_ref()
                .map(|model| Arc::new(model.with_own_queue())),
            chat_model,
            house_rules_in_file: settings.policy.llm.rules.clone(),
        })
    }

    /// Starts the task that opens and writes the audit log. It ends after `updates` is closed.
    fn start_history(
        &self,
        updates: mpsc::UnboundedReceiver<HistoryUpdate>,
        frames: mpsc::Receiver<(NodeId, PeerFrame)>,
        on_rebuilt: mpsc::Sender<()>,
        checkpoint: ChainHead,
    ) -> JoinHandle<()> {
        let audit = self.audit.clone();
        let consensus = self.consensus.clone();
        let peers = self.peers();
        let report = self.audit_report.clone();
        let heads = self.audit_heads.subscribe();
        let retention = self.settings.audit.retention;

        tokio::spawn(exit_on_panic(async move {
            // Opening the audit log takes minutes if it has millions of records. No decision needs
            // them, so the node runs meanwhile.
            let opened =
                open_audit_log(&audit, checkpoint, AUDIT_OPEN_RETRY_INTERVAL, &report).await;
            let history = History::new(
                audit, consensus, updates, frames, peers, on_rebuilt, opened, checkpoint,
            );
            history.reporting(report, heads, retention).run().await;
        }))
    }

    fn into_monitoring_pages(self, handler: Arc<RequestHandler>) -> MonitoringPages {
        let client = self.client;
        let addresses = Box::new(move || {
            let watched = client.brokers();
            let all = client.network.addresses();
            all.into_iter()
                .filter(|(id, _)| watched.contains(id))
                .map(|(id, address)| (id, (address.host, address.port)))
                .collect()
        });
        MonitoringPages::new(handler, addresses, self.settings.metrics.topics)
    }

    fn peers(&self) -> Vec<NodeId> {
        self.settings.other_peers().map(|peer| peer.id).collect()
    }
}

pub(super) fn audit_options(settings: &Settings, cluster: &ClusterId) -> AuditOptions {
    AuditOptions {
        dir: settings.node.data_dir.join("audit"),
        identity: Identity {
            node: settings.node.id,
            cluster: cluster.clone(),
        },
        respond_within: AUDIT_QUERY_TIMEOUT,
    }
}

/// Starts Raft in a task of its own. Also returns the last record that the audit log had synced to
/// disk, and the later records that Raft will not deliver again.
async fn start_consensus(
    settings: &Settings,
    cluster: &ClusterId,
) -> anyhow::Result<(StartedConsensus, ChainHead, Vec<HistoryUpdate>)> {
    let owner = StoreOwner {
        cluster: cluster.clone(),
        node: settings.node.id,
    };
    let store = RaftStore::open(&raft_dir(settings), &owner)?;
    let stored = store.recover(0)?;
    check_members(settings, &stored.snapshot)?;
    let checkpoint = consensus::read_checkpoint(&store)?
        .map_or(ChainHead::GENESIS, |checkpoint| checkpoint.head);
    let unstored = updates_before_snapshot(&store, &stored.snapshot, checkpoint)?;
    let (events, inbound) = mpsc::channel(1024);

    let (links, peer) = if settings.is_single_node() {
        (None, PeerOptions::for_single_node(settings.node.id))
    } else {
        let id = raft_id(settings.node.id, &store.store_id());
        let links = PeerLinks::start(
            link_options(settings, cluster, stored.admission(id)),
            events,
        )
        .await?;
        (
            Some(links),
            PeerOptions::for_trio(id, Uuid::new_v4().as_u64_pair().0),
        )
    };

    let options = ConsensusOptions {
        peer,
        recover_bytes_max: RECOVER_BYTES_MAX,
        configured_members: settings.node_ids(),
    };
    let started = consensus::start(options, store, links, inbound)?;
    Ok((started, checkpoint, unstored))
}

/// Fails if a node of a trio starts with the data directory of a single node, or the other way
/// round.
fn check_members(settings: &Settings, stored: &SnapshotData) -> Result<(), CommandError> {
    let dir = settings.node.data_dir.display();
    let is_of_single_node = !stored.members.voters.is_empty() && stored.trio == TrioId::default();
    let message = match (is_of_single_node, settings.is_single_node()) {
        (true, false) if stored.members.voters.len() > 1 => format!(
            "{dir} was written by a build from before the first release. Save the output of that \
             build's `tanist audit export`. Then empty {dir} on all nodes, and run `tanist node \
             init`"
        ),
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

/// Answers the requests that need recent log end offsets, including requests that other nodes have
/// forwarded to this one.
async fn answer_about_replicas(
    handler: Arc<RequestHandler>,
    mut requests: mpsc::Receiver<PendingRequest>,
) {
    while let Some(PendingRequest { request, reply }) = requests.recv().await {
        let handler = Arc::clone(&handler);
        // Sending fails if the operator no longer waits for the answer.
        tokio::spawn(async move { drop(reply.send(handler.ask_monitor(&request).await)) });
    }
}

fn now() -> Now {
    Now {
        at: clock::timestamp(),
        wall_ms: clock::wall_ms(),
    }
}

/// Changes the access mode of the connections when people change `act.mode`.
async fn follow_mode(client: Arc<Client<TcpNetwork>>, mut mode: watch::Receiver<Mode>) {
    while mode.changed().await.is_ok() {
        let new = *mode.borrow_and_update();
        tracing::info!(mode = ?new, "the mode has changed");
        client.network.set_access_mode(access_mode(new));
    }
}

fn controller_options(
    settings: &Settings,
    model: Option<&LanguageModel>,
    pause_file: PauseFile,
) -> ControllerOptions {
    let llm_review = if model.is_some() {
        LlmReview::On {
            timeout: settings.llm.timeout,
        }
    } else {
        LlmReview::Off
    };

    ControllerOptions {
        me: settings.node.id,
        voters: settings.node_ids(),
        policy: settings.policy.clone(),
        replicas_min: settings.risks.replicas_min,
        bootstrap_servers: settings
            .kafka
            .bootstrap_servers
            .iter()
            .map(ToString::to_string)
            .collect(),
        listener: Listener::clients(),
        colocated_brokers: settings.node.shares_host_with.clone(),
        llm_review,
        isolate_after: settings.isolate.after_if_set(),
        pause_file,
    }
}

/// Returns the access rules of the HTTP port. On the node's own machine, everybody may read, unless
/// `http.read_without_login` is off. For anything else, people must sign in.
fn access(settings: &Settings, people: People) -> Access {
    let role = if settings.http.read_without_login {
        UserRole::Reader
    } else {
        UserRole::Excluded
    };
    let local = Visitor::new(Person("somebody on this machine".to_owned()), role);

    let provider = OpenIdConnect::from_settings(settings)
        .map(|provider| Arc::new(provider) as Arc<dyn IdentityProvider>);
    Access {
        people,
        local,
        provider,
        sessions: Sessions::default(),
        start_token: None,
        public_url: settings.api.public_url.clone(),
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

/// Returns the TLS acceptors of the HTTP port, or `None` if `api.tls` is not set. A renewed
/// certificate applies to the next connection.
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
    let newest = Reloadable::new(changed, move || tls::acceptor(&files))?;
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
    } = kafka
        .clone()
        .with_access_mode(access_mode(settings.policy.mode));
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

fn access_mode(mode: Mode) -> AccessMode {
    match mode {
        Mode::Observe => AccessMode::ReadOnly,
        Mode::Approve | Mode::Auto => AccessMode::ReadWrite,
    }
}

fn peer_address(peer: &Peer) -> String {
    format!("{}:{}", peer.address.host, peer.address.port)
}

fn link_options(settings: &Settings, cluster: &ClusterId, admission: Admission) -> LinkOptions {
    // All nodes must have the same cluster ID and member list, and other code checks both. The
    // fingerprint covers no settings, because operators change them on one node after the other.
    // Keep this text: released nodes refuse any other fingerprint.
    let config_fingerprint = Sha256::digest(b"tanist-trio-1").into();
    LinkOptions {
        identity: PeerIdentity {
            cluster: cluster.clone(),
            node: settings.node.id,
            config_fingerprint,
        },
        listen: settings.listen_address(),
        peers: settings
            .other_peers()
            .map(|peer| (peer.id, peer_address(peer)))
            .collect(),
        tls: own_certificates::trio_files(settings),
        admission,
    }
}

/// How long this node waits for another node to accept or refuse it. This is longer than a
/// handshake may take, so that a slow node is not mistaken for a stopped one.
const PEER_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// Connects to `peer` and returns why it refuses this node. Returns `None` if the peer accepts this
/// node or is not running.
pub(super) async fn refusal_by_peer(
    settings: &Settings,
    cluster: &ClusterId,
    admission: Admission,
    peer: &Peer,
) -> anyhow::Result<Option<Refusal>> {
    let mut options = link_options(settings, cluster, admission);
    options.listen = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    options.peers = BTreeMap::from([(peer.id, peer_address(peer))]);
    let (events, mut inbound) = mpsc::channel(16);
    let _links = PeerLinks::start(options, events).await?;
    let response = async {
        while let Some(event) = inbound.recv().await {
            match event {
                LinkEvent::Up(_) | LinkEvent::Down { .. } => return None,
                LinkEvent::Refused { refusal, .. } => return Some(refusal),
                LinkEvent::Frame { .. } => {}
            }
        }
        None
    };

    Ok(tokio::time::timeout(PEER_CHECK_TIMEOUT, response)
        .await
        .ok()
        .flatten())
}
