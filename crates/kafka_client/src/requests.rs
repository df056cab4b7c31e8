//! Sends the requests of [`tanist_kafka_operations`] in Kafka's protocol, and converts names and
//! numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::metadata::{registrations, to_model};
use super::tcp::{lock, on_other_thread, pong};
use super::wire::{
    Altered, Api, ClusterView, Configured, Connection, EndOffset, Endpoint, LogDir, Order,
    PartitionOutcome, Quorum, QuorumReplica, Reassigning, ReplicaSide, Response, ResponseError,
    TopicFilter, TopicOutcome, TopicPartition, TopicView,
};
use tanist_kafka_operations::{
    CallError, Cause, Peer, Reassignment, Reply, Request, TopicSettings,
};
use tanist_model::answer::advice::KafkaTimeout;
use tanist_model::answer::risk::NoOffsetsTopic;
use tanist_model::basics::ids::{
    BrokerId, ClusterId, ControllerEpoch, ControllerId, LeaderEpoch, Offset, PartitionId, TopicId,
};
use tanist_model::change::plan::SettingOwner;
use tanist_model::failover::observation::{
    BrokerSettings, LogDirState, LogDirsReading, LogEndOffset, OffsetsReading, ProbeError,
    QuorumReading,
};
use tanist_model::kafka::lost_records::EpochQuery;
use tanist_model::kafka::metadata::{ClusterMetadata, NamedPartitions, OngoingReassignment};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};
use tanist_model::kafka::timeouts;
use tanist_model::settings::broker::{AUTHORIZER, BROKER_SETTINGS};
use tanist_model::settings::topic::{MIN_ISR, REMOTE_STORAGE, TOPIC_SETTINGS};
use tanist_platform::clock;

/// Number of partitions in one request, which then has about 400 kB.
const PARTITIONS_PER_REQUEST: usize = 10_000;

/// The most partitions in one `DescribeProducers` request. The response lists every recent producer
/// of each partition, and a response that is too long closes the connection.
const PARTITIONS_PER_PRODUCERS_REQUEST: usize = 100;

const TOPICS_PER_REQUEST: usize = 500;

/// The settings of topics that Tanist reads besides those that people can change with it.
const OTHER_SETTINGS: [&str; 3] = [REMOTE_STORAGE, THROTTLED_REPLICAS[0], THROTTLED_REPLICAS[1]];

/// The addresses and names that earlier replies have shown.
#[derive(Debug)]
pub(super) struct Directory {
    /// The ID of the cluster. If the settings name none, it is taken from the first reply.
    cluster: Option<ClusterId>,
    pub(super) brokers: BTreeMap<BrokerId, Endpoint>,
    /// The names of the topics. They are in an `Arc`, so that a long request can use them without
    /// holding the lock.
    topics: Arc<TopicNames>,
    /// The topics in the newest list of all topics.
    listed: BTreeSet<TopicId>,
    /// The topics on each broker that an ACL hid at the last reading of its log directories.
    hidden: BTreeMap<BrokerId, BTreeSet<String>>,
}

#[derive(Debug, Clone, Default)]
struct TopicNames {
    by_id: BTreeMap<TopicId, String>,
    ids: BTreeMap<String, TopicId>,
}

impl Directory {
    pub(super) fn new(cluster: Option<ClusterId>) -> Self {
        Self {
            cluster,
            brokers: BTreeMap::new(),
            topics: Arc::default(),
            listed: BTreeSet::new(),
            hidden: BTreeMap::new(),
        }
    }

    fn learn_topic(&mut self, id: TopicId, name: &str) {
        if self.topics.ids.get(name) != Some(&id) {
            let topics = Arc::make_mut(&mut self.topics);
            topics.by_id.insert(id, name.to_owned());
            topics.ids.insert(name.to_owned(), id);
        }
    }

    fn is_listed(&self, topic: &str) -> bool {
        let id = self.topics.ids.get(topic);
        id.is_some_and(|id| self.listed.contains(id))
    }

    /// Only the log directories show that no topic is hidden.
    fn may_have_hidden_topics(&self) -> bool {
        self.hidden.is_empty() || self.hidden.values().any(|topics| !topics.is_empty())
    }

    fn was_hidden(&self, topic: &str, broker: BrokerId) -> bool {
        let hidden = self.hidden.get(&broker);
        hidden.is_some_and(|hidden| hidden.contains(topic))
    }

    /// Stores which topics exist. A topic that is missing in the list keeps its name at first,
    /// because a single broker may not know the newest topics yet. Such names are forgotten when
    /// they are the majority.
    fn note_all_topics(&mut self, existing: &ClusterMetadata) {
        self.listed = existing.topics.keys().copied().collect();
        if existing.topics.len().saturating_mul(2) < self.topics.by_id.len() {
            let topics = Arc::make_mut(&mut self.topics);
            topics
                .by_id
                .retain(|id, _| existing.topics.contains_key(id));
            topics.ids.retain(|_, id| existing.topics.contains_key(id));
        }
    }
}

impl TopicNames {
    fn name(&self, id: TopicId) -> Result<String, CallError> {
        let unknown = || {
            CallError::not_sent(
                Cause::Other(ProbeError::Stale),
                format!("the name of topic {id} is not known"),
            )
        };
        self.by_id.get(&id).cloned().ok_or_else(unknown)
    }

    fn partition_name(&self, id: PartitionId) -> Result<TopicPartition, CallError> {
        Ok(TopicPartition::new(self.name(id.topic)?, id.number))
    }

    fn partition(&self, name: &TopicPartition) -> Option<PartitionId> {
        self.ids.get(&name.topic).map(|&topic| PartitionId {
            topic,
            number: name.partition,
        })
    }

    fn configured(&self, owner: SettingOwner) -> Result<Configured, CallError> {
        match owner {
            SettingOwner::Topic(id) => self.name(id).map(Configured::Topic),
            SettingOwner::Broker(id) => Ok(Configured::Broker(id.0)),
            SettingOwner::AllBrokers => Ok(Configured::AllBrokers),
        }
    }

    fn orders(&self, reassignments: Vec<Reassignment>) -> Result<Vec<Order>, CallError> {
        let mut orders = Vec::new();
        for Reassignment {
            partition,
            replicas,
        } in reassignments
        {
            orders.push(Order {
                partition: self.partition_name(partition)?,
                replicas: replicas.map(|ids| ids.into_iter().map(|id| id.0).collect()),
            });
        }
        Ok(orders)
    }

    /// Converts the reassignments that Kafka has listed. Leaves out the topics whose IDs are not
    /// known yet.
    fn ongoing_reassignments(&self, listed: Vec<Reassigning>) -> Reply {
        let known = listed.into_iter().filter_map(|listed| {
            let ongoing = OngoingReassignment {
                replicas: listed.replicas.into_iter().map(BrokerId).collect(),
                adding: listed.adding.into_iter().map(BrokerId).collect(),
                removing: listed.removing.into_iter().map(BrokerId).collect(),
            };
            Some((self.partition(&listed.partition)?, ongoing))
        });
        Reply::Reassignments(known.collect())
    }

    /// Converts the results of a change of settings. Returns an error if Kafka has refused the
    /// change for every topic and broker.
    fn setting_results(&self, altered: Vec<Altered>) -> Result<Reply, CallError> {
        if let Some((code, message)) = altered
            .first()
            .and_then(|first| Some((first.error?, first.message.clone())))
            && altered.iter().all(|altered| altered.error.is_some())
        {
            return Err(refused(code, message));
        }

        let result = |altered: Altered| {
            let owner = match altered.of {
                Configured::Topic(name) => SettingOwner::Topic(*self.ids.get(&name)?),
                Configured::Broker(id) => SettingOwner::Broker(BrokerId(id)),
                Configured::AllBrokers => SettingOwner::AllBrokers,
            };
            Some((owner, altered.error))
        };
        Ok(Reply::SettingResults(
            altered.into_iter().filter_map(result).collect(),
        ))
    }

    /// Converts the results of a request about partitions. If a partition has several results and
    /// one of them is an error, keeps the error.
    fn partition_results(&self, outcomes: Vec<PartitionOutcome>) -> Reply {
        let mut results = BTreeMap::new();
        for outcome in outcomes {
            if let Some(id) = self.partition(&outcome.partition) {
                let result = results.entry(id).or_insert(outcome.error);
                *result = result.or(outcome.error);
            }
        }
        Reply::PartitionResults(results)
    }
}

/// One request on an open connection.
pub(super) struct Exchange {
    pub(super) open: Arc<Connection>,
    pub(super) peer: Peer,
    pub(super) directory: Arc<Mutex<Directory>>,
    pub(super) within: Duration,
}

impl Exchange {
    pub(super) async fn send(&self, request: Request) -> Result<Reply, CallError> {
        let open = &*self.open;
        let within = self.within;
        let names = Arc::clone(&lock(&self.directory).topics);
        Ok(match request {
            Request::Ping => Reply::Pong(pong(&open.ping(within).await?, open)),
            Request::ClusterMetadata => self.read_cluster_metadata(None).await?,
            Request::ClusterMetadataOf(topics) => {
                let named = topics.iter().filter_map(|id| names.name(*id).ok());
                self.read_cluster_metadata(Some(named.collect())).await?
            }
            Request::Metadata(topics) => self.read_metadata(&topics, &names).await?,
            Request::LeaderEpochEnds(queries) => self.read_leader_epochs(queries, &names).await?,
            Request::DescribeCluster => {
                let view = self.describe_cluster().await?;
                let registered = registrations(&view)
                    .into_iter()
                    .map(|(id, known)| (id, known.state))
                    .collect();
                Reply::Cluster {
                    registered,
                    includes_fenced: view.includes_fenced,
                }
            }
            Request::Quorum => Reply::Quorum(self.read_quorum().await?),
            Request::Offsets { hosted, led } => {
                Reply::Offsets(self.read_offsets(&hosted, &led, &names).await?)
            }
            Request::FetchEpochEnds(epochs) => self.read_epoch_ends(epochs).await?,
            Request::OpenTransactions(ids) => self.read_open_transactions(&ids, &names).await?,
            Request::LogDirs => Reply::LogDirs(self.read_log_dirs(&names).await?),
            Request::BrokerSettings => Reply::BrokerSettings(self.read_broker_settings().await?),
            Request::TopicSettings(topics) => {
                Reply::TopicSettings(self.read_topic_settings(&topics, &names).await?)
            }
            Request::ListReassignments => {
                names.ongoing_reassignments(open.reassignments(within).await?.body)
            }
            Request::Reassign {
                reassignments,
                factor_change,
            } => {
                let orders = names.orders(reassignments)?;
                names.partition_results(open.reassign(&orders, factor_change, within).await?.body)
            }
            Request::CheckReplica { partition, broker } => {
                let partition = names.partition_name(partition)?;
                names.partition_results(open.check_replica(partition, broker.0, within).await?.body)
            }
            Request::ElectLeaders { kind, partitions } => {
                let partitions = partitions
                    .into_iter()
                    .map(|id| names.partition_name(id))
                    .collect::<Result<Vec<_>, _>>()?;
                names.partition_results(open.elect(kind, &partitions, within).await?.body)
            }
            Request::UnregisterBroker(broker) => open
                .unregister(broker.0, within)
                .await
                .map(|_| Reply::Done)?,
            Request::AlterSettings(settings) => {
                let changes = settings
                    .into_iter()
                    .map(|(owner, values)| Ok((names.configured(owner)?, values)));
                let changes = changes.collect::<Result<Vec<_>, CallError>>()?;
                names.setting_results(open.alter_all(&changes, within).await?.body)?
            }
            Request::CreatePartitions {
                topic,
                existing,
                replicas,
            } => {
                self.create_partitions(&names.name(topic)?, existing, replicas)
                    .await?
            }
            Request::CreateTopic(topic) => {
                let response = open
                    .create_topics(std::slice::from_ref(&topic), within)
                    .await?;
                let id = TopicId(*topic_result(response.body)?.id.as_bytes());
                lock(&self.directory).learn_topic(id, topic.name.text());
                Reply::TopicCreated(id)
            }
        })
    }

    async fn read_leader_epochs(
        &self,
        queries: BTreeMap<PartitionId, EpochQuery>,
        names: &TopicNames,
    ) -> Result<Reply, CallError> {
        let queries: Vec<(TopicPartition, EpochQuery)> = queries
            .into_iter()
            .filter_map(|(id, query)| Some((names.partition_name(id).ok()?, query)))
            .collect();

        let mut ends = BTreeMap::new();
        for chunk in queries.chunks(PARTITIONS_PER_REQUEST) {
            let response = self.open.leader_epoch_ends(chunk, self.within).await?;
            for (partition, end) in response.body {
                ends.extend(names.partition(&partition).map(|id| (id, end)));
            }
        }

        Ok(Reply::LeaderEpochEnds(ends))
    }

    async fn read_quorum(&self) -> Result<QuorumReading, CallError> {
        let response = self.open.quorum(self.within).await?;
        quorum_reading(&response).ok_or_else(|| {
            CallError::sent(
                Cause::Kafka(ResponseError::NotLeaderOrFollower),
                "no controller is active".to_owned(),
            )
        })
    }

    async fn read_offsets(
        &self,
        hosted: &[PartitionId],
        led: &[PartitionId],
        names: &TopicNames,
    ) -> Result<OffsetsReading, CallError> {
        let broker = self.broker();
        let sent_at = clock::timestamp();
        let log_end_offsets = self
            .list_offsets(hosted, ReplicaSide::OwnLog, names)
            .await?;

        // Fail the whole reading if the high watermarks cannot be read. With only its log end
        // offsets, a leader would look as if its followers had replicated everything.
        let responses = self
            .list_offsets(led, ReplicaSide::HighWatermark, names)
            .await?;
        let withheld = responses
            .iter()
            .filter(|end| end.end_offset == Err(ResponseError::OffsetNotAvailable))
            .filter_map(|end| names.partition(&end.partition))
            .collect();
        let high_watermarks = known_offsets(responses, names)
            .map(|(id, end)| (id, end.offset))
            .collect();

        Ok(OffsetsReading {
            broker,
            sent_at,
            log_end_offsets: known_offsets(log_end_offsets, names).collect(),
            high_watermarks,
            withheld,
        })
    }

    /// Reads the log directories, and finds out whether an ACL hides topics in them.
    async fn read_log_dirs(&self, names: &TopicNames) -> Result<LogDirsReading, CallError> {
        let broker = self.broker();
        let response = self.open.log_dirs(self.within).await?;

        // Ask about each hidden topic only once, because Kafka logs each denial. The topic counts
        // as hidden until it appears in the list of all topics.
        let (mut hidden, unexplained): (NamedPartitions, NamedPartitions) = {
            let partitions = LogDir::partitions_in(&response.body);
            let directory = lock(&self.directory);
            partitions
                .into_iter()
                .filter(|(topic, _)| !directory.is_listed(topic))
                .partition(|(topic, _)| directory.was_hidden(topic, broker))
        };
        hidden.extend(self.open.hidden_among(unexplained, self.within).await?);
        let topics = hidden.keys().cloned().collect();
        lock(&self.directory).hidden.insert(broker, topics);

        Ok(log_dirs_reading(broker, &response, names, hidden))
    }

    async fn read_epoch_ends(
        &self,
        epochs: BTreeMap<PartitionId, LeaderEpoch>,
    ) -> Result<Reply, CallError> {
        let asked: Vec<_> = epochs.iter().map(|(id, epoch)| (*id, *epoch)).collect();

        let mut ends = BTreeMap::new();
        for chunk in asked.chunks(PARTITIONS_PER_REQUEST) {
            ends.extend(self.open.epoch_ends(chunk, self.within).await?.body);
        }

        ends.retain(|id, _| epochs.contains_key(id));
        Ok(Reply::FetchedEpochEnds(ends))
    }

    async fn read_open_transactions(
        &self,
        partitions: &[PartitionId],
        names: &TopicNames,
    ) -> Result<Reply, CallError> {
        let asked: Vec<TopicPartition> = partitions
            .iter()
            .filter_map(|id| names.partition_name(*id).ok())
            .collect();

        let mut transactions = BTreeMap::new();
        for chunk in asked.chunks(PARTITIONS_PER_PRODUCERS_REQUEST) {
            let response = self.open.open_transactions(chunk, self.within).await?;
            for (partition, starts) in response.body {
                if chunk.contains(&partition)
                    && let Some(id) = names.partition(&partition)
                {
                    transactions.insert(id, starts);
                }
            }
        }

        Ok(Reply::OpenTransactions(transactions))
    }

    async fn create_partitions(
        &self,
        topic: &str,
        existing: u32,
        replicas: Vec<Vec<BrokerId>>,
    ) -> Result<Reply, CallError> {
        let count = usize::try_from(existing)
            .unwrap_or(usize::MAX)
            .saturating_add(replicas.len());
        let count = i32::try_from(count).unwrap_or(i32::MAX);

        let response = self
            .open
            .create_partitions(topic, count, &broker_numbers(replicas), self.within)
            .await?;
        topic_result(response.body).map(|_| Reply::Done)
    }

    fn broker(&self) -> BrokerId {
        match self.peer {
            Peer::Broker(id) => id,
            // A bootstrap connection is only used to find the brokers, so its broker is not known.
            // -1 is Kafka's value for an unknown broker.
            Peer::Bootstrap(_) => BrokerId(-1),
        }
    }

    /// Lists the registered brokers and stores their addresses, unless they belong to another
    /// cluster.
    async fn describe_cluster(&self) -> Result<ClusterView, CallError> {
        let view = self.open.cluster(self.within).await?.body;
        let mut directory = lock(&self.directory);
        if directory
            .cluster
            .get_or_insert_with(|| ClusterId(view.cluster_id.clone()))
            .0
            != view.cluster_id
        {
            let message = format!(
                "{} belongs to the cluster {}",
                self.open.peer(),
                view.cluster_id
            );
            return Err(CallError::sent(
                Cause::Other(ProbeError::WrongCluster),
                message,
            ));
        }

        directory.brokers.extend(
            view.nodes
                .iter()
                .map(|node| (BrokerId(node.id), node.endpoint.clone())),
        );
        Ok(view)
    }

    /// Reads these topics. If the set is empty, reads all topics and the brokers.
    async fn read_metadata(
        &self,
        topics: &BTreeSet<TopicId>,
        names: &TopicNames,
    ) -> Result<Reply, CallError> {
        let wanted: Vec<String> = topics
            .iter()
            .filter_map(|id| names.name(*id).ok())
            .collect();
        let is_known = !topics.is_empty() && wanted.len() == topics.len();
        let filter = if is_known {
            TopicFilter::Named(&wanted)
        } else {
            TopicFilter::All
        };

        // Read the brokers with `DescribeCluster`, because `Metadata` lists only unfenced brokers.
        let cluster = async {
            if topics.is_empty() {
                self.describe_cluster().await.map(Some)
            } else {
                Ok(None)
            }
        };
        let (cluster, response) = tokio::join!(cluster, self.open.metadata(filter, self.within));
        let metadata = self.metadata(cluster?, response?.body.topics).await;
        Ok(Reply::Metadata(metadata))
    }

    /// Reads the brokers, and the `named` topics or all.
    async fn read_cluster_metadata(&self, named: Option<Vec<String>>) -> Result<Reply, CallError> {
        let (cluster, topics) = tokio::join!(
            self.describe_cluster(),
            self.describe_topics(named.as_deref())
        );
        let metadata = self.metadata(Some(cluster?), topics?).await;

        if named.is_none() {
            lock(&self.directory).note_all_topics(&metadata);
        }
        Ok(Reply::Metadata(metadata))
    }

    async fn describe_topics(&self, named: Option<&[String]>) -> Result<Vec<TopicView>, CallError> {
        let open = &*self.open;
        if open
            .features()
            .agreed(Api::DescribeTopicPartitions)
            .is_none()
        {
            let filter = named.map_or(TopicFilter::All, TopicFilter::Named);
            return Ok(open.metadata(filter, self.within).await?.body.topics);
        }

        let visible;
        let named = match named {
            Some(named) => named,
            None if !lock(&self.directory).may_have_hidden_topics() => {
                return Ok(open.eligibility(&[], self.within).await?.body);
            }
            // For a request about all topics, brokers log a denial for each hidden one. They log
            // none for `Metadata`, so spend that request on the names.
            None => {
                let listed = open
                    .metadata(TopicFilter::All, self.within)
                    .await?
                    .body
                    .topics;
                visible = Vec::from_iter(listed.into_iter().map(|topic| topic.name));
                &visible
            }
        };

        // The request for each page repeats all names, so a long list is split.
        let mut topics = Vec::new();
        for chunk in named.chunks(TOPICS_PER_REQUEST) {
            topics.extend(open.eligibility(chunk, self.within).await?.body);
        }
        Ok(topics)
    }

    /// Converts a response and stores the names of its topics.
    async fn metadata(
        &self,
        cluster: Option<ClusterView>,
        topics: Vec<TopicView>,
    ) -> Arc<ClusterMetadata> {
        let metadata = on_other_thread(move || to_model(cluster.as_ref(), topics)).await;
        let mut directory = lock(&self.directory);
        for (id, topic) in &metadata.topics {
            directory.learn_topic(*id, &topic.name);
        }
        Arc::new(metadata)
    }

    async fn list_offsets(
        &self,
        partitions: &[PartitionId],
        side: ReplicaSide,
        names: &TopicNames,
    ) -> Result<Vec<EndOffset>, CallError> {
        let partitions: Vec<TopicPartition> = partitions
            .iter()
            .filter_map(|id| names.partition_name(*id).ok())
            .collect();

        let mut offsets = Vec::new();
        for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
            offsets.extend(self.open.end_offsets(chunk, side, self.within).await?.body);
        }

        Ok(offsets)
    }

    async fn read_topic_settings(
        &self,
        topics: &BTreeSet<TopicId>,
        names: &TopicNames,
    ) -> Result<TopicSettings, CallError> {
        let mut read = TopicSettings::default();
        let changeable: BTreeSet<&str> =
            TOPIC_SETTINGS.iter().map(|setting| setting.name).collect();
        let wanted: Vec<&str> = changeable.union(&OTHER_SETTINGS.into()).copied().collect();
        let topics: Vec<_> = topics
            .iter()
            .filter_map(|id| names.name(*id).ok())
            .map(Configured::Topic)
            .collect();

        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            for setting in self
                .open
                .settings(chunk, &wanted, self.within)
                .await?
                .body
                .found
            {
                let (Configured::Topic(name), Some(value)) = (setting.of, setting.value) else {
                    continue;
                };
                let Some(id) = names.ids.get(&name) else {
                    continue;
                };

                if setting.name == MIN_ISR
                    && let Ok(value) = value.parse()
                {
                    read.min_isr.insert(*id, value);
                }

                // A topic without own settings needs an entry too, because its settings are known.
                let own = read.own.entry(*id).or_default();
                if setting.is_own && changeable.contains(setting.name.as_str()) {
                    own.insert(setting.name.clone(), value.clone());
                }

                let effective = read.effective.entry(*id).or_default();
                effective.insert(setting.name, value);
            }
        }

        Ok(read)
    }

    async fn read_broker_settings(&self) -> Result<BrokerSettings, CallError> {
        let changeable = BROKER_SETTINGS.iter().map(|known| known.setting.name);
        let only_read = [
            KafkaTimeout::BrokerSession.name(),
            KafkaTimeout::ReplicaLag.name(),
            NoOffsetsTopic::SETTING,
            AUTHORIZER,
            timeouts::FETCH_BACKOFF,
        ];
        let names: Vec<&str> = changeable
            .chain(THROTTLE_RATES)
            .chain(only_read)
            .chain(timeouts::FORWARDING)
            .collect();
        let response = self
            .open
            .settings(
                &[Configured::Broker(self.broker().0), Configured::AllBrokers],
                &names,
                self.within,
            )
            .await?;

        if let Some((_, code)) = response.body.refused.first() {
            return Err(refused(*code, None));
        }

        let mut settings = BrokerSettings::default();
        for found in response.body.found {
            let Some(value) = found.value else { continue };
            match (found.of, found.is_own) {
                (Configured::Broker(_), is_own) => {
                    if is_own {
                        settings.own.insert(found.name.clone(), value.clone());
                    }
                    settings.effective.insert(found.name, value);
                }
                (Configured::AllBrokers, true) => drop(settings.shared.insert(found.name, value)),
                (Configured::AllBrokers, false) | (Configured::Topic(_), _) => {}
            }
        }

        Ok(settings)
    }
}

/// Converts a response. Returns `None` if it does not contain the leader or the high watermark.
fn quorum_reading(response: &Response<Quorum>) -> Option<QuorumReading> {
    let quorum = &response.body;
    let leader = quorum.leader?;
    let replicas = || quorum.voters.iter().chain(&quorum.observers);
    let end = |replica: &QuorumReplica| replica.log_end_offset.and_then(offset);

    // Use the newest fetch time as the present time on the active controller's clock. That
    // controller reports its own last fetch as the time of its response.
    let now_ms = quorum
        .voters
        .iter()
        .filter_map(|voter| voter.last_fetch_ms)
        .max();
    let fetched_ago = |voter: &QuorumReplica| {
        let ago_ms = now_ms?.saturating_sub(voter.last_fetch_ms?);
        u64::try_from(ago_ms).ok().map(Duration::from_millis)
    };

    Some(QuorumReading {
        sent_at: clock::timestamp_of(response.asked_at),
        controller: ControllerId(leader),
        controller_epoch: ControllerEpoch(quorum.leader_epoch),
        high_watermark: quorum.high_watermark.and_then(offset)?,
        controller_log_end_offset: replicas()
            .find(|replica| replica.id == leader)
            .and_then(end)?,
        log_end_offsets: newest_entries(replicas())
            .filter_map(|replica| Some((BrokerId(replica.id), end(replica)?)))
            .collect(),
        voters: quorum
            .voters
            .iter()
            .map(|voter| (ControllerId(voter.id), fetched_ago(voter)))
            .collect(),
    })
}

/// Keeps one entry for each node of the quorum: the one with the latest fetch. A node that has
/// returned with an empty disk has two, because Kafka also lists its old directory for five
/// minutes, in any order.
fn newest_entries<'a>(
    entries: impl Iterator<Item = &'a QuorumReplica>,
) -> impl Iterator<Item = &'a QuorumReplica> {
    let mut newest: BTreeMap<i32, &QuorumReplica> = BTreeMap::new();
    for entry in entries {
        let known = newest.entry(entry.id).or_insert(entry);
        if entry.last_fetch_ms.unwrap_or(0) > known.last_fetch_ms.unwrap_or(0) {
            *known = entry;
        }
    }
    newest.into_values()
}

fn offset(raw: i64) -> Option<Offset> {
    u64::try_from(raw).ok().map(Offset)
}

fn log_dirs_reading(
    broker: BrokerId,
    response: &Response<Vec<LogDir>>,
    names: &TopicNames,
    hidden: NamedPartitions,
) -> LogDirsReading {
    let mut replica_bytes = BTreeMap::new();
    let mut replica_dirs = BTreeMap::new();
    for (position, dir) in response.body.iter().enumerate() {
        for replica in dir.replicas.iter().filter(|replica| !replica.future) {
            let Some((id, size)) = names
                .partition(&replica.partition)
                .zip(u64::try_from(replica.size_bytes).ok())
            else {
                continue;
            };
            replica_bytes.insert(id, size);
            if response.body.len() > 1 {
                replica_dirs.insert(id, position);
            }
        }
    }

    let sent_at = clock::timestamp_of(response.asked_at);
    let dirs = response.body.iter().map(log_dir_state).collect();
    LogDirsReading {
        broker,
        sent_at,
        dirs,
        replica_bytes,
        replica_dirs,
        hidden,
    }
}

fn log_dir_state(dir: &LogDir) -> LogDirState {
    let bytes = |count: Option<i64>| count.and_then(|count| u64::try_from(count).ok());
    LogDirState {
        path: dir.path.clone(),
        offline: dir.error.is_some(),
        volume_bytes: bytes(dir.total_bytes).zip(bytes(dir.usable_bytes)),
        cordoned: dir.cordoned,
    }
}

fn broker_numbers(replicas: Vec<Vec<BrokerId>>) -> Vec<Vec<i32>> {
    replicas
        .into_iter()
        .map(|ids| ids.into_iter().map(|id| id.0).collect())
        .collect()
}

/// Returns the result of a request for one topic.
fn topic_result(outcomes: Vec<TopicOutcome>) -> Result<TopicOutcome, CallError> {
    match outcomes.into_iter().next() {
        Some(TopicOutcome {
            error: Some(code),
            message,
            ..
        }) => Err(refused(code, message)),
        Some(outcome) => Ok(outcome),
        None => Err(CallError::sent(
            Cause::Other(ProbeError::Malformed),
            "the response does not mention the topic".to_owned(),
        )),
    }
}

fn refused(code: ResponseError, message: Option<String>) -> CallError {
    let message = message.map_or_else(|| code.to_string(), |message| format!("{code}: {message}"));
    CallError::sent(Cause::Kafka(code), message)
}

/// Returns the offset of each partition in a `ListOffsets` response. Leaves out the partitions with
/// an error.
fn known_offsets(
    responses: Vec<EndOffset>,
    names: &TopicNames,
) -> impl Iterator<Item = (PartitionId, LogEndOffset)> {
    responses.into_iter().filter_map(|end| {
        let log_end_offset = LogEndOffset {
            offset: offset(end.end_offset.ok()?)?,
            leader_epoch: end.leader_epoch.map(LeaderEpoch),
        };
        Some((names.partition(&end.partition)?, log_end_offset))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::kafka::metadata::Topic;

    #[test]
    fn deleted_topics_are_forgotten_once_they_are_the_majority() {
        let mut directory = Directory::new(None);
        (1..=4).for_each(|id| directory.learn_topic(TopicId([id; 16]), &format!("t{id}")));
        let mut names_after = |existing: &[u8]| {
            let topic = |id: &u8| {
                (
                    TopicId([*id; 16]),
                    Topic {
                        name: format!("t{id}"),
                        internal: false,
                        min_isr: None,
                    },
                )
            };

            directory.note_all_topics(&ClusterMetadata {
                topics: existing.iter().map(topic).collect(),
                ..ClusterMetadata::default()
            });
            directory.topics.ids.keys().cloned().collect::<Vec<_>>()
        };

        assert_eq!(names_after(&[1, 2, 3]).len(), 4);
        assert_eq!(names_after(&[2]), ["t2"]);
    }

    #[test]
    fn broker_with_a_new_disk_counts_with_its_newest_entry() {
        let entry = |id, log_end_offset, fetched_ms| QuorumReplica {
            id,
            log_end_offset: Some(log_end_offset),
            last_fetch_ms: Some(fetched_ms),
            last_caught_up_ms: None,
        };

        // The new disk is behind the old one at first, and later ahead.
        for new_end in [10, 90] {
            let old = entry(2, 50, 1_000);
            let new = entry(2, new_end, 9_000);
            for observers in [vec![old.clone(), new.clone()], vec![new, old]] {
                let response = Response {
                    body: Quorum {
                        leader: Some(101),
                        high_watermark: Some(90),
                        voters: vec![entry(101, 90, 9_100)],
                        observers,
                        ..Quorum::default()
                    },
                    throttled_for: None,
                    asked_at: clock::now(),
                    round_trip: Duration::ZERO,
                };
                let log_end_offsets = quorum_reading(&response).unwrap().log_end_offsets;
                assert_eq!(log_end_offsets.get(&BrokerId(2)).copied(), offset(new_end));
            }
        }
    }
}
