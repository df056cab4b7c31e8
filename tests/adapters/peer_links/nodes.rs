//! Complete nodes with controller, driver, disk and sockets, but without Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tanist::adapters::consensus::{self, ConsensusHandle, ConsensusOptions};
use tanist::adapters::language_model::LanguageModel;
use tanist::adapters::peers::PeerLinks;
use tanist::driver::{Driver, Inputs, Outputs, PendingRequest, Ports, StopReason};
use tanist::ports::{Actuator, Applied, Probe};
use tanist_consensus::{PeerOptions, PeerStatus, RaftRole, RecoveredState};
use tanist_controller::event::{NodeRole, PauseFile, ReadBackResult};
use tanist_controller::state::State;
use tanist_controller::{Controller, ControllerOptions, LlmReview, Now};
use tanist_failover::policy::Policy;
use tanist_kafka_operations::ApplyError;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::{
    BrokerId, ClusterId, Listener, NodeId, Person, RequestId, Term, TopicId,
};
use tanist_model::failover::observation::{Observation, ProbeRequest};
use tanist_model::failover::plan::Step;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_platform::clock;
use tanist_store::redb_log::{RaftStore, StoreOwner};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::peer_links::authority::certificate;
use crate::peer_links::trio::{PATIENCE, options};

/// A cluster that cannot be reached.
struct NoKafka;

impl Probe for NoKafka {
    fn request(&self, _request: ProbeRequest) {}

    async fn next(&mut self) -> Option<Observation> {
        std::future::pending().await
    }
}

impl Actuator for NoKafka {
    async fn apply(&self, _step: &Step, _term: Term, _within: Duration) -> Applied {
        let result = Err(ApplyError::Unreachable(
            "this test has no Kafka cluster".to_owned(),
        ));
        Applied {
            result,
            open_request: None,
            only_elected: false,
        }
    }

    async fn read_back(
        &self,
        _excluded: &BTreeSet<BrokerId>,
        _topics: &BTreeSet<TopicId>,
    ) -> ReadBackResult {
        ReadBackResult {
            metadata_views: Vec::new(),
            metadata_wanted: 2,
        }
    }
}

/// The configured members and their addresses.
pub(crate) type Settings = BTreeMap<NodeId, SocketAddr>;

pub(crate) struct Node {
    requests: mpsc::Sender<PendingRequest>,
    pub(crate) consensus: ConsensusHandle,
    pub(crate) role: watch::Receiver<NodeRole>,
    stop: oneshot::Sender<()>,
    driver: JoinHandle<StopReason>,
}

impl Node {
    /// Starts a node with the data in its folder. Waits until a previous process has released the
    /// folder.
    pub(crate) async fn start(
        me: NodeId,
        homes: &Homes,
        settings: &Settings,
        election_ticks: usize,
    ) -> Self {
        let store = until("the store opens", async || {
            RaftStore::open(&homes.of(me), &owner(me)).ok()
        })
        .await;
        let (events, inbound) = mpsc::channel(64);
        let others: Vec<_> = settings
            .iter()
            .filter(|(id, _)| **id != me)
            .map(|(id, at)| (*id, *at))
            .collect();

        let links = until("the address is free", async || {
            let options = options(me, settings[&me], &others, certificate(me));
            PeerLinks::start(options, events.clone()).await.ok()
        })
        .await;
        let voters: BTreeSet<NodeId> = settings.keys().copied().collect();
        let peer = PeerOptions {
            election_ticks,
            ..PeerOptions::for_trio(me, me.0)
        };

        let options = ConsensusOptions {
            peer,
            recover_bytes_max: 1 << 20,
            configured_members: voters.clone(),
        };
        let started = consensus::start(options, store, Some(links), inbound).unwrap();
        let controller = Controller::new(
            ControllerOptions {
                me,
                voters,
                policy: Policy::default(),
                replicas_min: 3,
                listener: Listener::clients(),
                colocated_brokers: BTreeSet::new(),
                llm_review: LlmReview::Off,
                isolate_after: None,
                bootstrap_servers: Vec::new(),
                pause_file: PauseFile::Absent,
            },
            State::default(),
        );

        let reviewer = Arc::new(None::<Arc<LanguageModel>>);
        let (roles, role) = watch::channel(NodeRole::Leaderless(Term(0)));
        let ports = Ports {
            probe: NoKafka,
            actuator: Arc::new(NoKafka),
            roles,
            consensus: started.consensus,
            reviewer,
        };

        let (requests, request_receiver) = mpsc::channel(8);
        let inputs = Inputs {
            requests: request_receiver,
            pause_file: mpsc::channel(1).1,
            history_rebuilt: mpsc::channel(1).1,
            audit_report: watch::Sender::default().subscribe(),
            authentication_problems: mpsc::channel(1).1,
            group_summaries: mpsc::channel(1).1,
            refusals: mpsc::channel(1).1,
            planned: mpsc::channel(1).1,
        };

        let driver = Driver::new(controller, ports, inputs, Outputs::default(), now);
        let (stop, stopped) = oneshot::channel();
        let driver = tokio::spawn(driver.run(async { stopped.await.unwrap() }));
        Self {
            requests,
            consensus: started.handle,
            role,
            stop,
            driver,
        }
    }

    /// Stops the node without transferring its leadership.
    pub(crate) async fn stop(self) {
        self.stop.send(()).unwrap();
        assert_eq!(self.driver.await.unwrap(), StopReason::Requested);
    }

    pub(crate) async fn ask(&self, request_body: RequestBody) -> OperatorResponse {
        let (reply, answer) = oneshot::channel();
        let request = OperatorRequest {
            id: RequestId(1),
            by: Person("ada".to_owned()),
            login: None,
            body: request_body,
        };
        self.requests
            .send(PendingRequest { request, reply })
            .await
            .unwrap();

        tokio::time::timeout(PATIENCE, answer)
            .await
            .unwrap()
            .unwrap()
    }

    pub(crate) async fn status(&self) -> StatusView {
        let answer = self.ask(RequestBody::Status).await;
        let OperatorResponse::Status(view) = answer else {
            panic!("{answer:?} is not a status")
        };
        *view
    }

    pub(crate) async fn peer(&self) -> PeerStatus {
        self.consensus.status(PATIENCE).await.unwrap().peer
    }

    async fn leads(&self) -> Option<()> {
        (self.peer().await.leadership.role == RaftRole::Leading).then_some(())
    }
}

pub(crate) struct Homes(tempfile::TempDir);

impl Homes {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn of(&self, node: NodeId) -> PathBuf {
        self.0.path().join(node.to_string())
    }

    pub(crate) fn init(&self, node: NodeId, first: &RecoveredState) {
        let incarnation = [u8::try_from(node.0).unwrap(); 16];
        RaftStore::init(&self.of(node), &owner(node), incarnation, first).unwrap();
    }
}

fn now() -> Now {
    Now {
        at: clock::timestamp(),
        wall_ms: clock::wall_ms(),
    }
}

fn owner(node: NodeId) -> StoreOwner {
    StoreOwner {
        cluster: ClusterId("the-cluster".into()),
        node,
    }
}

pub(crate) async fn until<T>(condition: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            if let Some(result) = check().await {
                return result;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, polling)
        .await
        .unwrap_or_else(|_| panic!("not true in time: {condition}"))
}

/// Waits until one of the nodes leads, and returns its index.
pub(crate) async fn leader(nodes: &[&Node]) -> usize {
    until("a node leads", async || {
        for (index, node) in nodes.iter().enumerate() {
            if node.leads().await.is_some() {
                return Some(index);
            }
        }
        None
    })
    .await
}
