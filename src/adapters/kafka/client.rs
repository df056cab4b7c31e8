//! Sends the requests of [`crate::kafka`] over TCP: converts topic names, addresses and API versions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::sync::watch;
use tokio::time::timeout;

use super::lock;
use super::topology::{registrations, to_model};
use super::wire::{
    Altered, Configured, Connection, Endpoint, Endpoints, NewTopic, Options, Order, PartitionOutcome, Rights, Sent,
    TopicFilter, TopicOutcome, TopicPartition, Topology, WireError,
};
use crate::adapters::clock;
use crate::control::event::NodeRole;
use crate::kafka::{CallError, Client, OngoingReassignment, Reply, Request};
use crate::model::change::SettingOwner;
use crate::model::ids::{BrokerId, PartitionId, Term, TopicId};
use crate::model::time::Timestamp;
use crate::model::topology::BrokerState;

#[derive(Debug, Clone)]
pub struct ClientOptions {
    pub bootstrap: Vec<Endpoint>,
    /// How connections to brokers are opened. The rights in these options apply to all connections until they change.
    pub connect: Options,
}

/// Clones share their connections.
#[derive(Debug, Clone)]
pub struct TcpClient(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    options: ClientOptions,
    role: watch::Receiver<NodeRole>,
    /// What new connections may do.
    rights: Mutex<Rights>,
    open: Mutex<BTreeMap<Endpoint, Arc<Connection>>>,
    known: Mutex<KnownCluster>,
}

/// What earlier replies have shown.
#[derive(Debug, Default)]
struct KnownCluster {
    brokers: BTreeMap<BrokerId, Endpoint>,
    topic_names: BTreeMap<TopicId, String>,
    topic_ids: BTreeMap<String, TopicId>,
    all_topics_read_at: Option<Timestamp>,
}

impl TcpClient {
    pub fn new(options: ClientOptions, role: watch::Receiver<NodeRole>) -> Self {
        let rights = Mutex::new(options.connect.rights);
        Self(Arc::new(Shared { options, role, rights, open: Mutex::default(), known: Mutex::default() }))
    }

    /// Changes what this client may do, and closes all connections with other rights.
    pub(super) fn set_rights(&self, rights: Rights) {
        *lock(&self.0.rights) = rights;
        lock(&self.0.open).retain(|_, connection| connection.rights() == rights);
    }

    /// When the names of all topics were last read.
    pub(super) fn all_topics_read_at(&self) -> Option<Timestamp> {
        lock(&self.0.known).all_topics_read_at
    }

    fn open_connection(&self, peer: &Endpoint) -> Result<Arc<Connection>, CallError> {
        let connection = lock(&self.0.open).get(peer).cloned();
        connection
            .filter(|connection| connection.closed_already().is_none())
            .ok_or_else(|| CallError::NotSent(format!("{peer} has closed the connection")))
    }

    fn close_if_unanswered(&self, peer: &Endpoint, error: CallError) -> CallError {
        if !matches!(error, CallError::Refused { .. }) {
            lock(&self.0.open).remove(peer);
        }
        error
    }

    async fn send(&self, connection: &Connection, request: Request, within: Duration) -> Result<Reply, CallError> {
        match request {
            Request::Metadata(topics) => self.read_metadata(connection, &topics, within).await,
            Request::DescribeCluster => {
                let view = connection.cluster(Endpoints::Brokers, within).await?.body;
                let state = |fenced| if fenced { BrokerState::Fenced } else { BrokerState::Active };
                let registered = view.nodes.iter().map(|node| (BrokerId(node.id), state(node.fenced))).collect();
                let addresses = view.nodes.into_iter().map(|node| (BrokerId(node.id), node.endpoint));
                lock(&self.0.known).brokers.extend(addresses);
                Ok(Reply::Cluster { registered, includes_fenced: view.includes_fenced })
            }
            Request::ListReassignments => {
                let answer = connection.reassignments(within).await?.body;
                let known = lock(&self.0.known);
                let reassignments = answer.into_iter().filter_map(|reassignment| {
                    let [replicas, adding, removing] =
                        [reassignment.replicas, reassignment.adding, reassignment.removing]
                            .map(|ids| ids.into_iter().map(BrokerId).collect());
                    Some((
                        known.partition(&reassignment.partition)?,
                        OngoingReassignment { replicas, adding, removing },
                    ))
                });
                Ok(Reply::Reassignments(reassignments.collect()))
            }
            Request::Reassign { reassignments, factor_change } => {
                let orders = reassignments.into_iter().map(|reassignment| {
                    let replicas = reassignment.replicas.map(|ids| ids.into_iter().map(|id| id.0).collect());
                    Ok(Order { partition: self.partition_name(reassignment.partition)?, replicas })
                });
                let orders = orders.collect::<Result<Vec<_>, CallError>>()?;
                Ok(self.partition_results(connection.reassign(&orders, factor_change, within).await?.body))
            }
            Request::ElectLeaders { kind, partitions } => {
                let names = partitions.into_iter().map(|id| self.partition_name(id));
                let names = names.collect::<Result<Vec<_>, CallError>>()?;
                Ok(self.partition_results(connection.elect(kind, &names, within).await?.body))
            }
            Request::UnregisterBroker(broker) => {
                connection.unregister(broker.0, within).await?;
                Ok(Reply::Done)
            }
            Request::AlterSettings(settings) => {
                let changes = settings.into_iter().map(|(owner, values)| Ok((self.configured(owner)?, values)));
                let changes = changes.collect::<Result<Vec<_>, CallError>>()?;
                self.setting_results(connection.alter_all(&changes, within).await?.body)
            }
            Request::CreatePartitions { topic, existing, replicas } => {
                let name = self.topic_name(topic)?;
                let count = usize::try_from(existing).unwrap_or(usize::MAX).saturating_add(replicas.len());
                let count = i32::try_from(count).unwrap_or(i32::MAX);
                let answer = connection.create_partitions(&name, count, &broker_numbers(replicas), within).await?;
                topic_result(answer.body)?;
                Ok(Reply::Done)
            }
            Request::CreateTopic { name, replicas, settings } => {
                let name = name.text().to_owned();
                let settings = settings.into_iter().collect();
                let topic = NewTopic { name: name.clone(), replicas: broker_numbers(replicas), settings };
                let created = topic_result(connection.create_topics(&[topic], within).await?.body)?;
                let id = TopicId(*created.id.as_bytes());
                lock(&self.0.known).learn_topic(id, name);
                Ok(Reply::TopicCreated(id))
            }
        }
    }

    async fn read_metadata(
        &self,
        connection: &Connection,
        topics: &BTreeSet<TopicId>,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let names = lock(&self.0.known).names(topics);
        let filter = names.as_deref().map_or(TopicFilter::All, TopicFilter::Named);
        let answer = connection.topology(filter, within).await?.body;
        lock(&self.0.known).learn(&answer, names.is_none());
        let mut topology = to_model(answer.cluster_id.unwrap_or_default(), answer.topics.into_iter().map(Into::into));
        if topics.is_empty() {
            // `Metadata` lists only unfenced brokers.
            let cluster = connection.cluster(Endpoints::Brokers, within).await?.body;
            topology.brokers = registrations(&cluster);
            topology.add_unlisted_brokers(cluster.includes_fenced);
            lock(&self.0.known).brokers.retain(|id, _| topology.brokers.contains_key(id));
            lock(&self.0.open).retain(|_, connection| connection.closed_already().is_none());
        }
        Ok(Reply::Metadata(Arc::new(topology)))
    }

    fn topic_name(&self, id: TopicId) -> Result<String, CallError> {
        let name = lock(&self.0.known).topic_names.get(&id).cloned();
        name.ok_or_else(|| CallError::NotSent(format!("the name of topic {id} is not known")))
    }

    fn partition_name(&self, id: PartitionId) -> Result<TopicPartition, CallError> {
        Ok(TopicPartition::new(self.topic_name(id.topic)?, id.number))
    }

    fn configured(&self, owner: SettingOwner) -> Result<Configured, CallError> {
        match owner {
            SettingOwner::Topic(id) => self.topic_name(id).map(Configured::Topic),
            SettingOwner::Broker(id) => Ok(Configured::Broker(id.0)),
            SettingOwner::AllBrokers => Ok(Configured::AllBrokers),
        }
    }

    /// Returns an error if Kafka refused everything, so that another controller can be asked.
    fn setting_results(&self, altered: Vec<Altered>) -> Result<Reply, CallError> {
        if let Some((code, message)) = altered.first().and_then(|first| Some((first.error?, first.message.clone())))
            && altered.iter().all(|altered| altered.error.is_some())
        {
            return Err(refused(code, message));
        }
        let known = lock(&self.0.known);
        let result = |altered: Altered| {
            let owner = match altered.of {
                Configured::Topic(name) => SettingOwner::Topic(*known.topic_ids.get(&name)?),
                Configured::Broker(id) => SettingOwner::Broker(BrokerId(id)),
                Configured::AllBrokers => SettingOwner::AllBrokers,
            };
            Some((owner, altered.error))
        };
        Ok(Reply::SettingResults(altered.into_iter().filter_map(result).collect()))
    }

    /// If a partition has several results, an error wins.
    fn partition_results(&self, outcomes: Vec<PartitionOutcome>) -> Reply {
        let known = lock(&self.0.known);
        let mut results = BTreeMap::new();
        for outcome in outcomes {
            if let Some(id) = known.partition(&outcome.partition) {
                let result = results.entry(id).or_insert(outcome.error);
                *result = result.or(outcome.error);
            }
        }
        Reply::PartitionResults(results)
    }
}

impl KnownCluster {
    /// Stores names and addresses. If the answer has all topics, forgets those that were deleted.
    fn learn(&mut self, answer: &Topology, has_all_topics: bool) {
        self.brokers.extend(answer.brokers.iter().map(|broker| (BrokerId(broker.id), broker.endpoint.clone())));
        if has_all_topics {
            self.all_topics_read_at = Some(clock::timestamp());
            self.topic_names.clear();
            self.topic_ids.clear();
        }
        for topic in answer.topics.iter().filter(|topic| topic.error.is_none()) {
            self.learn_topic(TopicId(*topic.id.as_bytes()), topic.name.clone());
        }
    }

    fn learn_topic(&mut self, id: TopicId, name: String) {
        self.topic_names.insert(id, name.clone());
        self.topic_ids.insert(name, id);
    }

    fn partition(&self, name: &TopicPartition) -> Option<PartitionId> {
        self.topic_ids.get(&name.topic).map(|&topic| PartitionId { topic, number: name.partition })
    }

    /// Returns the names of these topics. If there are none, or not all are known, all topics must be requested.
    fn names(&self, topics: &BTreeSet<TopicId>) -> Option<Vec<String>> {
        let names: Option<Vec<String>> = topics.iter().map(|topic| self.topic_names.get(topic).cloned()).collect();
        names.filter(|names| !names.is_empty())
    }
}

impl Client for TcpClient {
    type Peer = Endpoint;

    /// Returns the addresses of known brokers and bootstrap servers.
    fn brokers(&self, excluded: &BTreeSet<BrokerId>) -> Vec<Endpoint> {
        let known = lock(&self.0.known);
        let brokers = known.brokers.iter().filter(|(id, _)| !excluded.contains(id)).map(|(_, peer)| peer);
        let is_known = |peer: &&Endpoint| known.brokers.values().any(|broker| broker == *peer);
        brokers.chain(self.0.options.bootstrap.iter().filter(|peer| !is_known(peer))).cloned().collect()
    }

    fn broker(&self, id: BrokerId) -> Option<Endpoint> {
        lock(&self.0.known).brokers.get(&id).cloned()
    }

    async fn connect(&self, peer: &Endpoint, within: Duration) -> Result<(), CallError> {
        if self.open_connection(peer).is_ok() {
            return Ok(());
        }
        let connect = Options { rights: *lock(&self.0.rights), ..self.0.options.connect.clone() };
        let connection = timeout(within, Connection::open(peer, &connect))
            .await
            .map_err(|_elapsed| CallError::NotSent(format!("{peer} did not accept a connection within {within:?}")))?
            .map_err(|error| CallError::NotSent(error.to_string()))?;
        let mut open = lock(&self.0.open);
        if *lock(&self.0.rights) != connection.rights() {
            return Err(CallError::NotSent("the mode has changed".to_owned()));
        }
        open.insert(peer.clone(), Arc::new(connection));
        Ok(())
    }

    async fn call(&self, peer: &Endpoint, request: Request, within: Duration) -> Result<Reply, CallError> {
        let connection = self.open_connection(peer)?;
        let (client, peer) = (self.clone(), peer.clone());
        // The task closes a connection that hangs, even if the caller does not need this reply any more.
        let task = tokio::spawn(async move {
            client.send(&connection, request, within).await.map_err(|error| client.close_if_unanswered(&peer, error))
        });
        task.await.unwrap_or_else(|error| Err(CallError::Unanswered(error.to_string())))
    }

    async fn is_alive(&self, broker: BrokerId, within: Duration) -> bool {
        let Some(address) = self.broker(broker) else { return false };
        matches!(timeout(within, Connection::open(&address, &self.0.options.connect)).await, Ok(Ok(_)))
    }

    async fn sleep(&self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    fn now(&self) -> Timestamp {
        clock::timestamp()
    }

    fn leads(&self, term: Term) -> bool {
        *self.0.role.borrow() == NodeRole::Leader(term)
    }
}

fn broker_numbers(replicas: Vec<Vec<BrokerId>>) -> Vec<Vec<i32>> {
    replicas.into_iter().map(|ids| ids.into_iter().map(|id| id.0).collect()).collect()
}

/// Returns the result of a request for one topic.
fn topic_result(outcomes: Vec<TopicOutcome>) -> Result<TopicOutcome, CallError> {
    match outcomes.into_iter().next() {
        Some(TopicOutcome { error: Some(code), message, .. }) => Err(refused(code, message)),
        Some(outcome) => Ok(outcome),
        None => Err(CallError::Unanswered("the answer does not mention the topic".to_owned())),
    }
}

fn refused(code: ResponseError, message: Option<String>) -> CallError {
    let message = message.map_or_else(|| code.to_string(), |message| format!("{code}: {message}"));
    CallError::Refused { code, message }
}

impl From<WireError> for CallError {
    fn from(error: WireError) -> Self {
        let message = error.to_string();
        match (error.code(), error.sent()) {
            (Some(code), _) => Self::Refused { code, message },
            (None, Sent::No) => Self::NotSent(message),
            (None, Sent::Maybe) => Self::Unanswered(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::adapters::kafka::wire::TopicView;

    #[test]
    fn deleted_topics_are_forgotten() {
        let topic = |id: &u8| TopicView {
            name: format!("t{id}"),
            id: Uuid::from_bytes([*id; 16]),
            internal: false,
            error: None,
            partitions: Vec::new(),
        };
        let answer = |topics: &[u8]| Topology {
            cluster_id: None,
            brokers: Vec::new(),
            topics: topics.iter().map(topic).collect(),
        };
        let mut known = KnownCluster::default();
        known.learn(&answer(&[1, 2]), true);
        known.learn(&answer(&[3]), false);
        assert_eq!(known.topic_names.len(), 3);
        known.learn(&answer(&[2, 3]), true);
        assert_eq!(known.topic_ids.into_keys().collect::<Vec<_>>(), ["t2", "t3"]);
        assert_eq!(known.topic_names.into_values().collect::<Vec<_>>(), ["t2", "t3"]);
    }
}
