//! The nodes of `tanist demo` answer people and monitoring systems with the code of real nodes.
//! Only their controllers and monitors live in the simulation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::groups::simulate_groups;
use super::listen;
use super::model::DemoModel;
use crate::adapters::language_model::LanguageModel;
use crate::command_language::respondent::request_id;
use crate::command_language::terminal::program;
use crate::config::{self, Settings};
use crate::driver::{self, PendingRequest};
use crate::node::answers::history_reader::HistoryReader;
use crate::node::answers::monitoring_pages::MonitoringPages;
use crate::node::answers::request_handler::RequestHandler;
use crate::node::answers::servers::start_servers;
use crate::node::data_dir::TemporaryFolder;
use crate::node::kafka_access::KafkaAccess;
use crate::node::node_clock::NodeClock;
use crate::node::services::event_recorder::record_events;
use crate::node::services::history::new_record;
use crate::node::services::monitor::sample_trends;
use crate::node::{AUDIT_QUERY_TIMEOUT, QUEUED_REQUESTS_MAX};
use crate::ports::Reviewer as _;
use crate::server::access::{Access, Sessions, Visitor};
use crate::server::http::HttpServer;
use crate::server::page::site::SiteOptions;
use crate::server::people::People;
use crate::server::socket::SocketServer;
use tanist_controller::Now;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ClusterId, NodeId, Person};
use tanist_model::failover::review::REVIEW_TIME_MAX;
use tanist_model::failover::review::Review;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::changeable::ChangedSettings;
use tanist_model::settings::people::UserRole;
use tanist_sim::demo::{Demo, NODES};
use tanist_sim::reviewer::OpenReview;
use tanist_store::audit::{AuditOptions, AuditStore, Identity};
use tanist_store::events::EventFiles;

/// How often the simulation goes on while a question waits for its answer.
const ANSWER_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct SimulatedNodes {
    nodes: BTreeMap<NodeId, SimulatedNode>,
    /// All nodes share one audit log, because their copies are equal.
    audit: AuditStore,
    head: ChainHead,
    heads: watch::Sender<BTreeMap<NodeId, ChainHead>>,
    /// The requests that a simulated controller has not answered yet, each with the ticket number
    /// by which its answer is fetched.
    unanswered: Vec<(u64, oneshot::Sender<OperatorResponse>)>,
    model: Option<Arc<LanguageModel>>,
    /// The questions that the model is answering.
    reviews: JoinSet<(OpenReview, Review)>,
    /// Contains the sockets and the audit log.
    _folder: TemporaryFolder,
}

struct SharedByNodes {
    settings: Settings,
    folder: PathBuf,
    audit: AuditStore,
    heads: watch::Sender<BTreeMap<NodeId, ChainHead>>,
    /// The address of each node's web page.
    addresses: BTreeMap<NodeId, SocketAddr>,
    model: Option<Arc<LanguageModel>>,
}

struct SimulatedNode {
    handler: Arc<RequestHandler>,
    clock: watch::Sender<Now>,
    changed_settings: watch::Sender<ChangedSettings>,
    /// Requests for the controller.
    questions: mpsc::Receiver<PendingRequest>,
    socket: PathBuf,
    pages: SocketAddr,
    /// Records what changes in the cluster.
    recording: JoinHandle<()>,
}

impl Drop for SimulatedNode {
    fn drop(&mut self) {
        // Stop recording events. Otherwise, the task could create the temporary folder again after
        // its deletion.
        self.recording.abort();
    }
}

impl SimulatedNodes {
    /// Starts the nodes. Their pages get the ports after `demo_port`, or free ones.
    pub(super) async fn start(
        demo: &Demo,
        llm: Option<&DemoModel>,
        demo_port: Option<u16>,
    ) -> anyhow::Result<Self> {
        let model = llm.map(|llm| Arc::clone(&llm.client));
        let mut settings = Settings {
            llm: llm.map(|llm| llm.settings.clone()).unwrap_or_default(),
            ..Settings::example()
        };
        demo.adapt(&mut settings.policy);
        let folder = TemporaryFolder::create("tanist-demo")?;
        let identity = Identity {
            node: NodeId(1),
            cluster: cluster(),
        };

        let options = AuditOptions {
            dir: folder.0.join("audit"),
            identity,
            respond_within: AUDIT_QUERY_TIMEOUT,
        };
        let (audit, _) = AuditStore::open(options, ChainHead::GENESIS).await?;
        let heads = watch::Sender::default();
        let mut nodes = BTreeMap::new();
        let mut pages = BTreeMap::new();
        for (offset, id) in (1..).zip(NODES) {
            let http = listen(demo_port.map(|port| port.saturating_add(offset))).await?;
            pages.insert(id, (http.address()?, http));
        }

        let addresses: BTreeMap<NodeId, SocketAddr> = pages
            .iter()
            .map(|(id, (address, _))| (*id, *address))
            .collect();
        let shared = SharedByNodes {
            settings,
            folder: folder.0.clone(),
            audit,
            heads,
            addresses,
            model,
        };

        for (id, (_, http)) in pages {
            nodes.insert(id, SimulatedNode::start(id, demo, &shared, http).await?);
        }

        let SharedByNodes {
            audit,
            heads,
            model,
            ..
        } = shared;
        let unanswered = Vec::new();
        let reviews = JoinSet::new();
        Ok(Self {
            nodes,
            audit,
            head: ChainHead::GENESIS,
            heads,
            unanswered,
            model,
            reviews,
            _folder: folder,
        })
    }

    /// Returns the addresses of the nodes' web pages.
    pub(super) fn pages(&self) -> Vec<(NodeId, SocketAddr)> {
        self.nodes
            .iter()
            .map(|(id, node)| (*id, node.pages))
            .collect()
    }

    /// Says how people reach the nodes.
    pub(super) fn addresses(&self) -> Vec<String> {
        let Some(first) = self.nodes.values().next() else {
            return Vec::new();
        };
        let program = program();
        let server = format!("--server unix:{}", first.socket.display());
        vec![
            format!("See what a Tanist node shows: http://{}", first.pages),
            "The three nodes also answer commands. In another terminal, try:".to_owned(),
            format!("  {program} status {server}"),
            format!("  {program} chat {server}"),
            format!("  curl http://{}/metrics", first.pages),
        ]
    }

    /// Passes the requests of people to the controllers, and their answers back. Call this often.
    pub(super) async fn exchange(&mut self, demo: &mut Demo) -> anyhow::Result<()> {
        for (id, node) in &mut self.nodes {
            node.clock.send_replace(demo.time_of(*id));
            if let Some(settings) = demo.changed_settings(*id) {
                driver::publish(&node.changed_settings, settings);
            }
            while let Ok(PendingRequest { request, reply }) = node.questions.try_recv() {
                // If the simulation does not take the request, `reply` is dropped. That tells the
                // sender that no answer will come.
                self.unanswered
                    .extend(demo.request(*id, request).map(|ticket| (ticket, reply)));
            }
        }

        for (ticket, reply) in std::mem::take(&mut self.unanswered) {
            match demo.take_answer(ticket) {
                // Sending fails if the person no longer waits for the answer.
                Some(answer) => drop(reply.send(answer)),
                None if reply.is_closed() => {}
                None => self.unanswered.push((ticket, reply)),
            }
        }

        self.exchange_reviews(demo);
        self.store_records(demo).await
    }

    /// Asks the first node as the command line would. The simulation runs meanwhile, because its
    /// controller may have to answer.
    pub(super) async fn ask(
        &mut self,
        body: RequestBody,
        demo: &mut Demo,
    ) -> anyhow::Result<OperatorResponse> {
        let first = self.nodes.values().next().context("the demo has no node")?;
        let handler = Arc::clone(&first.handler);
        let request = OperatorRequest {
            id: request_id(),
            by: Person("you".to_owned()),
            login: None,
            body,
        };

        let mut answer = std::pin::pin!(handler.handle(request));
        loop {
            if let Ok(answer) = tokio::time::timeout(ANSWER_POLL_INTERVAL, &mut answer).await {
                return Ok(answer);
            }
            demo.advance(ANSWER_POLL_INTERVAL);
            self.exchange(demo).await?;
        }
    }

    pub(super) fn awaits_review(&self) -> bool {
        !self.reviews.is_empty()
    }

    fn exchange_reviews(&mut self, demo: &mut Demo) {
        for question in demo.take_open_reviews() {
            let model = self.model.clone();
            self.reviews.spawn(async move {
                let review = model.review(&question.brief, REVIEW_TIME_MAX).await;
                (question, review)
            });
        }
        while let Some(Ok((question, review))) = self.reviews.try_join_next() {
            demo.answer_review(&question, review);
        }
    }

    async fn store_records(&mut self, demo: &Demo) -> anyhow::Result<()> {
        let mut batch = Vec::new();
        for record in demo.records_after(self.head.index) {
            let bytes = to_canonical_bytes(record)?;
            self.head = self.head.extend(&bytes);
            batch.push(new_record(self.head, bytes, record));
        }
        if !batch.is_empty() {
            self.audit.append(batch).await?;
            self.heads
                .send_replace(NODES.into_iter().map(|id| (id, self.head)).collect());
        }
        Ok(())
    }
}

/// Lets everybody on this machine do everything.
pub(super) fn access(people: People) -> Access {
    let local = Visitor::new(Person("you".to_owned()), UserRole::Admin);
    Access {
        people,
        local,
        provider: None,
        sessions: Sessions::default(),
        start_token: None,
        public_url: None,
    }
}

fn cluster() -> ClusterId {
    ClusterId("simulated".to_owned())
}

impl SimulatedNode {
    async fn start(
        id: NodeId,
        demo: &Demo,
        shared: &SharedByNodes,
        http: HttpServer,
    ) -> anyhow::Result<Self> {
        let SharedByNodes {
            settings,
            folder,
            audit,
            heads,
            addresses,
            model,
        } = shared;
        let socket = folder.join(format!("{id}.sock"));
        let monitor = demo.monitor(id);
        let changed_settings = watch::Sender::default();
        let people = People::new(BTreeMap::new(), changed_settings.subscribe());
        let commands = SocketServer::bind(&socket).await?;
        let pages = http.address()?;
        let others = addresses.iter().filter(|(other, _)| **other != id);
        let others = others
            .map(|(other, address)| (*other, format!("http://{address}")))
            .collect();
        let (clock, now) = watch::channel(demo.time_of(id));
        let clock_of_node = NodeClock::Simulated(now);
        let events = EventFiles::new(
            folder.join(format!("{id}-events")),
            settings.events.size_max.0,
        );

        let recording = tokio::spawn(record_events(
            monitor.clone(),
            events.clone(),
            clock_of_node.clone(),
        ));
        tokio::spawn(sample_trends(
            monitor.clone(),
            clock_of_node.clone(),
            settings.policy.limits.log_end_offset_age_max,
        ));

        let (questions_of_people, questions) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let peers = NODES.into_iter().filter(|other| *other != id).collect();
        let mut kafka = KafkaAccess::from_settings(settings);

        // The simulated brokers have no addresses.
        kafka.brokers.clear();
        let handler = Arc::new(RequestHandler {
            long_reads: Default::default(),
            history_reader: HistoryReader::new(
                id,
                peers,
                cluster(),
                audit.clone(),
                heads.subscribe(),
            ),
            questions: questions_of_people,
            kafka,
            groups: simulate_groups(monitor.clone(), clock_of_node.clone()),
            monitor,
            clock: clock_of_node,
            answer_settings: settings.answer_settings(),
            detect_timeout: settings.policy.detect.timeout,
            replace_silent_after: settings.policy.silence_before_election(),
            failover_waits: settings.policy.llm.failover_waits,
            isolate_after: settings.isolate.after_if_set(),
            alerts: settings.alerts.clone(),
            mode: watch::channel(demo.mode()).1,
            people: people.clone(),
            events,
            reviewer: model.clone(),
            chat_model: model.clone(),
            house_rules_in_file: settings.policy.llm.rules.clone(),
        });

        let monitoring = MonitoringPages::new(
            Arc::clone(&handler),
            Box::new(BTreeMap::new),
            settings.metrics.topics,
        );
        // The servers run until the process ends.
        let site = SiteOptions {
            settings: config::values(settings),
            nodes: others,
            ..SiteOptions::default()
        };
        start_servers(
            commands,
            http,
            access(people),
            site,
            monitoring,
            std::future::pending(),
        );

        Ok(Self {
            handler,
            clock,
            changed_settings,
            questions,
            socket,
            pages,
            recording,
        })
    }
}
