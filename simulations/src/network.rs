//! The network of a simulated node. It turns everything that the code in
//! [`tanist_kafka_operations`] waits for into a [`Call`], which the
//! [`KafkaRunner`](super::kafka_runner::KafkaRunner) carries out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;

use super::kafka::protocol::{ClusterRequest, Quorum, Response};
use tanist_kafka_operations::{
    CallError, Cause, Network, Peer, Pong, Purpose, Reply, Request, TopicSettings,
};
use tanist_model::basics::ids::{BrokerId, ControllerId, Term, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::KafkaRelease;
use tanist_model::failover::observation::{
    BrokerSettings, Fact, LogDirState, LogDirsReading, OffsetsReading, ProbeError, QuorumReading,
};
use tanist_model::kafka::metadata::ClusterMetadata;

/// A response with its throttle time. A connection that has opened counts as a response to a ping.
pub(crate) type CallResult = Result<(Response, Option<Duration>), CallError>;

/// A request from the production code to the simulator's runner. Connections are named by numbers
/// that are never used again.
pub(crate) enum Call {
    Sleep(Duration, oneshot::Sender<()>),
    Spawn(BoxFuture<'static, ()>),
    Report(Fact),
    /// Opens a connection. The runner drops `usable` when the connection can no longer be used.
    Open {
        connection: u64,
        broker: BrokerId,
        purpose: Purpose,
        usable: oneshot::Receiver<()>,
    },
    /// Sends a request. If `request` is `None`, only waits until the connection is open.
    Send {
        connection: u64,
        request: Option<ClusterRequest>,
        within: Duration,
        done: oneshot::Sender<CallResult>,
    },
    /// Waits until this connection closes. The runner signals that by dropping the sender.
    AwaitClose(u64, oneshot::Sender<()>),
    Close(u64),
}

pub(crate) struct SimulatedNetwork {
    bootstrap: Vec<BrokerId>,
    partitions_per_page: usize,
    calls: mpsc::Sender<Call>,
    last_connection: AtomicU64,
    pub(crate) now: AtomicU64,
    /// The Raft term in which this node is the trio leader, or zero if it is not.
    pub(crate) leading_term: AtomicU64,
}

pub(crate) struct SimulatedConnection {
    number: u64,
    broker: BrokerId,
    usable: oneshot::Sender<()>,
    calls: mpsc::Sender<Call>,
}

impl Drop for SimulatedConnection {
    fn drop(&mut self) {
        // The process may have ended.
        let _ = self.calls.send(Call::Close(self.number));
    }
}

impl SimulatedNetwork {
    pub(crate) fn new(
        bootstrap: Vec<BrokerId>,
        partitions_per_page: usize,
        calls: mpsc::Sender<Call>,
    ) -> Self {
        let [last_connection, now, leading_term] = [0; 3].map(AtomicU64::new);
        Self {
            bootstrap,
            partitions_per_page,
            calls,
            last_connection,
            now,
            leading_term,
        }
    }

    fn start(&self, call: Call) {
        // The receiver lives as long as the process.
        let _ = self.calls.send(call);
    }

    async fn send(
        &self,
        connection: &SimulatedConnection,
        request: Option<ClusterRequest>,
        within: Duration,
    ) -> CallResult {
        let (done, result) = oneshot::channel();
        self.start(Call::Send {
            connection: connection.number,
            request,
            within,
            done,
        });
        result.await.unwrap_or_else(|_| {
            Err(CallError::not_sent(
                Cause::Closed,
                "the connection was closed".to_owned(),
            ))
        })
    }

    async fn read_pages(
        &self,
        connection: &SimulatedConnection,
        topics: Option<BTreeSet<TopicId>>,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let mut all = ClusterMetadata::default();
        loop {
            let after = all.partitions.keys().next_back().copied();
            let request = ClusterRequest::DescribeTopicPartitions {
                topics: topics.clone(),
                after,
                partitions_max: self.partitions_per_page,
            };
            let page = match self.send(connection, Some(request), within).await?.0 {
                Response::Reply(Reply::Metadata(page)) => Arc::unwrap_or_clone(page),
                Response::Error(code) => return Err(refusal(code)),
                _ => return Ok(Reply::Done),
            };

            let is_last = page.partitions.len() < self.partitions_per_page;
            if after.is_none() {
                all = page;
            } else {
                all.topics.extend(page.topics);
                all.partitions.extend(page.partitions);
            }
            if is_last {
                return Ok(Reply::Metadata(Arc::new(all)));
            }
        }
    }

    async fn ping(
        &self,
        connection: &SimulatedConnection,
        within: Duration,
    ) -> Result<Pong, CallError> {
        let sent_at = self.now();
        let (response, throttled_for) = self
            .send(connection, Some(ClusterRequest::ApiVersions), within)
            .await?;
        let release = if let Response::ApiVersions(release) = response {
            release
        } else {
            KafkaRelease(0)
        };

        Ok(Pong {
            sent_at,
            round_trip: self.now().since(sent_at),
            throttled_for,
            release,
        })
    }
}

impl Network for SimulatedNetwork {
    type Connection = SimulatedConnection;

    fn bootstrap_count(&self) -> usize {
        self.bootstrap.len()
    }

    fn has_address(&self, _: BrokerId) -> bool {
        true
    }

    async fn connect(
        &self,
        peer: Peer,
        purpose: Purpose,
        within: Duration,
    ) -> Result<(SimulatedConnection, Pong), CallError> {
        let broker = match peer {
            Peer::Broker(id) => id,
            Peer::Bootstrap(index) => self.bootstrap.get(index).copied().unwrap_or(BrokerId(0)),
        };
        let number = self.last_connection.fetch_add(1, Ordering::Relaxed);
        let (sender, usable) = oneshot::channel();
        let connection = SimulatedConnection {
            number,
            broker,
            usable: sender,
            calls: self.calls.clone(),
        };

        self.start(Call::Open {
            connection: number,
            broker,
            purpose,
            usable,
        });
        self.send(&connection, None, within).await?;
        match self.ping(&connection, within).await {
            Ok(greeting) => Ok((connection, greeting)),
            // The broker has accepted the connection and closed it before the first response.
            Err(CallError {
                cause: Cause::Closed,
                message,
                ..
            }) => Err(CallError::not_sent(
                Cause::Other(ProbeError::ClosedEarly),
                message,
            )),
            Err(error) => Err(CallError {
                may_have_arrived: false,
                ..error
            }),
        }
    }

    async fn call(
        &self,
        connection: &SimulatedConnection,
        request: Request,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let broker = connection.broker;
        let sent_at = self.now();
        let mut wanted_topics = BTreeSet::new();
        let mut led_partitions = Vec::new();
        let request = match request {
            Request::Ping => return self.ping(connection, within).await.map(Reply::Pong),
            Request::ClusterMetadata => return self.read_pages(connection, None, within).await,
            Request::ClusterMetadataOf(topics) => {
                return self.read_pages(connection, Some(topics), within).await;
            }
            Request::Quorum => ClusterRequest::DescribeQuorum,
            // One request returns both offsets. A real broker needs two.
            Request::Offsets { hosted, led } => {
                led_partitions = led;
                ClusterRequest::ListOffsets(hosted)
            }
            Request::LogDirs => ClusterRequest::DescribeLogDirs,
            Request::BrokerSettings => ClusterRequest::DescribeConfigs { topics: 0 },
            Request::TopicSettings(topics) => {
                wanted_topics = topics;
                ClusterRequest::DescribeConfigs {
                    topics: wanted_topics.len(),
                }
            }
            other => other.into(),
        };

        Ok(
            match self.send(connection, Some(request), within).await?.0 {
                Response::Error(code) => return Err(refusal(code)),
                Response::Reply(reply) => reply,
                Response::Quorum(quorum) => Reply::Quorum(quorum_reading(&quorum, sent_at)),
                Response::Offsets {
                    log_end_offsets,
                    mut high_watermarks,
                } => {
                    high_watermarks.retain(|id, _| led_partitions.binary_search(id).is_ok());
                    let log_end_offsets = log_end_offsets
                        .into_iter()
                        .filter_map(|(id, end)| Some((id, end.ok()?)))
                        .collect();
                    Reply::Offsets(OffsetsReading {
                        broker,
                        sent_at,
                        log_end_offsets,
                        high_watermarks,
                        withheld: [].into(),
                    })
                }
                Response::LogDirs(dirs) => {
                    let dir = LogDirState {
                        path: "/var/lib/kafka/data".to_owned(),
                        offline: false,
                        volume_bytes: None,
                        cordoned: dirs.cordoned,
                    };
                    let replica_bytes = dirs.replica_bytes;
                    let replica_dirs = BTreeMap::new();
                    Reply::LogDirs(LogDirsReading {
                        broker,
                        sent_at,
                        dirs: vec![dir],
                        replica_bytes,
                        replica_dirs,
                        hidden: BTreeMap::new(),
                    })
                }
                Response::Configs {
                    topic_throttles: effective,
                    other_topic_settings: own,
                    min_isr,
                    ..
                } if !wanted_topics.is_empty() => {
                    let all = TopicSettings {
                        effective,
                        own,
                        min_isr,
                    };
                    Reply::TopicSettings(settings_of(&wanted_topics, all))
                }
                Response::Configs {
                    broker_throttles: own,
                    ..
                } => Reply::BrokerSettings(BrokerSettings {
                    effective: own.clone(),
                    own,
                    shared: BTreeMap::new(),
                }),
                _ => Reply::Done,
            },
        )
    }

    fn is_open(&self, connection: &SimulatedConnection) -> bool {
        !connection.usable.is_canceled()
    }

    async fn closed(&self, connection: &SimulatedConnection) -> Cause {
        let (sender, closed) = oneshot::channel();
        self.start(Call::AwaitClose(connection.number, sender));
        // Nothing is sent on this channel. The runner drops the sender when the connection closes.
        let _ = closed.await;
        Cause::Closed
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::Relaxed))
    }

    async fn sleep(&self, span: Duration) {
        let (done, woken) = oneshot::channel();
        self.start(Call::Sleep(span, done));
        // The sender lives as long as the process.
        let _ = woken.await;
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.start(Call::Spawn(task));
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        work()
    }

    async fn report(&self, fact: Fact) {
        self.start(Call::Report(fact));
    }

    fn leads(&self, term: Term) -> bool {
        self.leading_term.load(Ordering::Relaxed) == term.0
    }
}

fn refusal(code: ResponseError) -> CallError {
    // A real client knows the supported versions from `ApiVersions`, and would not have sent this
    // request. So report it as not sent.
    if code == ResponseError::UnsupportedVersion {
        CallError::not_sent(Cause::Other(ProbeError::Unsupported), code.to_string())
    } else {
        CallError::sent(Cause::Kafka(code), code.to_string())
    }
}

/// Keeps only the topics that a request has named, and merges each topic's own settings into its
/// effective settings.
fn settings_of(topics: &BTreeSet<TopicId>, mut settings: TopicSettings) -> TopicSettings {
    settings.effective.retain(|id, _| topics.contains(id));
    settings.own.retain(|id, _| topics.contains(id));
    settings.min_isr.retain(|id, _| topics.contains(id));

    // As in Kafka, a topic without settings of its own is known to have none.
    for id in settings.effective.keys() {
        settings.own.entry(*id).or_default();
    }
    for (id, own) in &settings.own {
        settings
            .effective
            .entry(*id)
            .or_default()
            .extend(own.clone());
    }
    settings
}

fn quorum_reading(quorum: &Quorum, sent_at: Timestamp) -> QuorumReading {
    let voters = quorum
        .voters
        .iter()
        .map(|(ControllerId(id), position)| (BrokerId(*id), position.log_end_offset));
    let positions = quorum
        .observers
        .iter()
        .map(|(id, position)| (*id, position.log_end_offset))
        .chain(voters);

    let fetched = quorum
        .voters
        .iter()
        .map(|(id, position)| (*id, Some(position.fetched_ago)));
    let silent = quorum.silent_voters.iter().map(|id| (*id, None));
    QuorumReading {
        sent_at,
        controller: quorum.leader,
        controller_epoch: quorum.epoch,
        high_watermark: quorum.high_watermark,
        controller_log_end_offset: quorum.log_end_offset,
        log_end_offsets: positions
            .chain([(BrokerId(quorum.leader.0), quorum.log_end_offset)])
            .collect(),
        voters: fetched
            .chain(silent)
            .chain([(quorum.leader, Some(Duration::ZERO))])
            .collect(),
    }
}
