//! Reads all consumer groups, over connections that nothing else uses.
//!
//! Each broker gets one request at a time, and none while brokers take over the partitions of a
//! failed one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::TcpNetwork;
use super::wire::{
    AccessMode, Connection, GroupProtocol, ListedGroup, LogPoint, Members, Options, Response,
    TopicPartition, WireError, is_denial,
};
use tanist_kafka_operations::Client;
use tanist_model::answer::group::{GroupState, ReadingCost, UnwatchedGroup};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_monitor::groups::{
    Commit, DescribedGroup, GroupsReading, LogRange, TimeQuestions, TimeResponses,
};
use tanist_platform::clock;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The requests are kept small, so that they do not occupy a broker's request threads for long.
const GROUPS_PER_REQUEST: usize = 100;
const PARTITIONS_PER_REQUEST: usize = 2000;

/// How long Tanist skips a group after Kafka has denied a request about it. Brokers log each
/// request that they deny.
const DENIED_RETRY_AFTER: Duration = Duration::from_mins(2);

/// Groups with longer names are ignored. Clients can choose any name, and the names appear in
/// alerts.
const NAME_BYTES_MAX: usize = 1000;

/// Reads the consumer groups from all brokers, and keeps its connections between readings.
pub struct GroupReader {
    /// Knows the addresses of the brokers, and when one has failed.
    client: Arc<Client<TcpNetwork>>,
    options: Options,
    links: BTreeMap<BrokerId, Link>,
    /// When Kafka last denied a request about each of these groups.
    denied: BTreeMap<String, Timestamp>,
}

/// The connection to one broker, and what the present reading has cost it.
struct Link {
    client: Arc<Client<TcpNetwork>>,
    /// `None` if the connection has failed. It is opened again only for the next reading.
    connection: Option<Connection>,
    requests: u32,
    busy: Duration,
}

/// Converts between the names and the IDs of partitions.
struct PartitionNames<'a> {
    metadata: &'a ClusterMetadata,
    ids: BTreeMap<&'a str, TopicId>,
}

#[derive(Default)]
struct GroupsOfBroker {
    groups: BTreeMap<String, DescribedGroup>,
    denied: Vec<String>,
    unwatched: BTreeMap<String, UnwatchedGroup>,
}

impl GroupReader {
    /// Does not connect yet. The connections will be read-only, whatever access mode `options` has.
    pub fn new(client: Arc<Client<TcpNetwork>>, options: &Options) -> Self {
        // Use a separate client ID, so that a quota that these requests use up does not slow down
        // the pings.
        let client_id = Arc::from("tanist-groups");
        let options = Options {
            access_mode: AccessMode::ReadOnly,
            client_id,
            frame_bytes_max: 64 << 20,
            ..options.clone()
        };
        Self {
            client,
            options,
            links: BTreeMap::new(),
            denied: BTreeMap::new(),
        }
    }

    /// Reads all groups, and then the offsets of their partitions and of the partitions in `more`.
    /// If a request fails, its data is missing in the result.
    pub async fn read(
        &mut self,
        metadata: &ClusterMetadata,
        more: impl Iterator<Item = PartitionId>,
    ) -> GroupsReading {
        self.connect(metadata).await;
        let names = PartitionNames::of(metadata);
        let now = clock::timestamp();
        self.denied
            .retain(|_, at| now.since(*at) < DENIED_RETRY_AFTER);
        let names = &names;
        let denied = &self.denied;
        let responses = self
            .links
            .iter_mut()
            .map(async |(broker, link)| (*broker, link.groups(*broker, names, denied).await));

        let responses = join_all(responses).await;
        let mut reading = GroupsReading::default();
        for (broker, response) in responses {
            let Some(GroupsOfBroker {
                groups,
                denied,
                unwatched,
            }) = response
            else {
                reading.silent_brokers.insert(broker);
                continue;
            };
            reading.groups.extend(groups);
            reading.unwatched.extend(unwatched);
            self.denied
                .extend(denied.into_iter().map(|name| (name, now)));
        }

        reading.denied = self.denied.len();
        let read = reading
            .groups
            .values()
            .flat_map(|group| group.partitions(metadata));
        let partitions: BTreeSet<PartitionId> = read.chain(more).collect();
        let mut look_up = async |point| {
            self.look_up(names, partitions.iter().map(|id| (*id, point)).collect())
                .await
        };

        let starts = look_up(LogPoint::Start).await;
        let stable = look_up(LogPoint::LastStable).await;
        let ends = look_up(LogPoint::HighWatermark).await;
        reading.wall_ms = clock::wall_ms();
        let range = |id: &PartitionId| {
            let offset = |responses: &TimeResponses| {
                responses
                    .get(id)
                    .copied()
                    .flatten()
                    .map(|(offset, _)| offset)
            };
            Some((
                *id,
                LogRange {
                    start: offset(&starts)?,
                    last_stable: offset(&stable)?,
                    end: offset(&ends)?,
                },
            ))
        };

        reading.logs = partitions.iter().filter_map(range).collect();
        reading
    }

    /// Asks the leaders which records were written at these times.
    pub async fn look_up_times(
        &mut self,
        metadata: &ClusterMetadata,
        questions: TimeQuestions,
    ) -> TimeResponses {
        let points = questions
            .into_iter()
            .map(|(id, wall_ms)| (id, LogPoint::Time { wall_ms }));
        let connected = self
            .links
            .iter()
            .filter(|(_, link)| link.connection.is_some());
        let connected: BTreeSet<BrokerId> = connected.map(|(broker, _)| *broker).collect();
        let responses = self
            .look_up(&PartitionNames::of(metadata), points.collect())
            .await;

        // A broker goes on with a lookup that has timed out, for example in tiered storage. Count
        // that as its work, which delays the next reading.
        for (broker, link) in &mut self.links {
            if link.connection.is_none() && connected.contains(broker) {
                link.busy = link.busy.saturating_add(TIMEOUT);
            }
        }
        responses
    }

    /// Returns the cost since [`Self::read`] last began.
    pub fn cost(&self) -> ReadingCost {
        let busiest_broker = self
            .links
            .values()
            .map(|link| link.busy)
            .max()
            .unwrap_or_default();
        ReadingCost {
            requests: self.links.values().map(|link| link.requests).sum(),
            busiest_broker,
        }
    }

    async fn connect(&mut self, metadata: &ClusterMetadata) {
        self.client.wait_for_takeover().await;
        let mut earlier = std::mem::take(&mut self.links);
        let client = &self.client;
        let options = &self.options;
        let brokers = client
            .network
            .addresses()
            .into_iter()
            .filter(|(broker, _)| metadata.is_active(*broker));

        let links = brokers.map(|(broker, address)| {
            let open = earlier.remove(&broker).and_then(|link| link.connection);
            async move {
                let connection = match open
                    .filter(|open| *open.peer() == address && open.closed_already().is_none())
                {
                    Some(open) => Some(open),
                    // Ignore the error, because the probes already report why a broker cannot be
                    // reached.
                    None => Connection::open(&address, options).await.ok(),
                };
                (
                    broker,
                    Link {
                        client: Arc::clone(client),
                        connection,
                        requests: 0,
                        busy: Duration::ZERO,
                    },
                )
            }
        });

        self.links = join_all(links).await.into_iter().collect();
    }

    async fn look_up(
        &mut self,
        names: &PartitionNames<'_>,
        points: Vec<(PartitionId, LogPoint)>,
    ) -> TimeResponses {
        let mut by_leader: BTreeMap<BrokerId, Vec<(TopicPartition, LogPoint)>> = BTreeMap::new();
        for (id, point) in points {
            let leader = names
                .metadata
                .partitions
                .get(&id)
                .and_then(|partition| partition.leader);
            if let Some((leader, topic)) = leader.zip(names.metadata.topics.get(&id.topic)) {
                by_leader
                    .entry(leader)
                    .or_default()
                    .push((TopicPartition::new(&topic.name, id.number), point));
            }
        }

        let responses = self.links.iter_mut().map(async |(broker, link)| {
            let mut found = Vec::new();
            for some in by_leader
                .get(broker)
                .into_iter()
                .flat_map(|all| all.chunks(PARTITIONS_PER_REQUEST))
            {
                found.extend(
                    link.ask(async |open| open.look_up(some, TIMEOUT).await)
                        .await
                        .unwrap_or_default(),
                );
            }

            found
        });

        let found = join_all(responses).await.into_iter().flatten();
        found
            .filter_map(|(partition, record)| Some((names.id(&partition)?, record)))
            .collect()
    }
}

impl Link {
    /// Sends one request. Returns `None` if it fails.
    async fn ask<T>(
        &mut self,
        request: impl AsyncFnOnce(&Connection) -> Result<Response<T>, WireError>,
    ) -> Option<T> {
        let connection = self.connection.as_ref()?;
        self.client.wait_for_takeover().await;
        self.requests = self.requests.saturating_add(1);
        let result = request(connection).await;
        if !matches!(
            result,
            Ok(_) | Err(WireError::Refused { .. } | WireError::Denied { .. })
        ) {
            self.connection = None;
        }

        let response = result.ok()?;
        self.busy = self.busy.saturating_add(response.round_trip);
        if let Some(pause) = response.throttled_for {
            tokio::time::sleep(pause).await;
        }

        Some(response.body)
    }

    /// Reads the groups that this broker coordinates, except the `denied` ones. Returns `None` if a
    /// request fails.
    async fn groups(
        &mut self,
        broker: BrokerId,
        names: &PartitionNames<'_>,
        denied: &BTreeMap<String, Timestamp>,
    ) -> Option<GroupsOfBroker> {
        let mut listed = self.ask(async |open| open.groups(TIMEOUT).await).await?;
        listed.retain(|group| {
            group.name.len() <= NAME_BYTES_MAX && !denied.contains_key(&group.name)
        });

        let mut found = GroupsOfBroker::default();
        for group in &listed {
            if let GroupProtocol::Unwatched(kind) = group.protocol {
                found.unwatched.insert(group.name.clone(), kind);
            }
        }
        listed.retain(|group| !found.unwatched.contains_key(&group.name));

        for some in listed.chunks(GROUPS_PER_REQUEST) {
            let all: Vec<String> = some.iter().map(|group| group.name.clone()).collect();
            let commits = self
                .ask(async |open| open.commits(&all, TIMEOUT).await)
                .await?;
            let mut commits: BTreeMap<String, _> = commits.into_iter().collect();
            let mut members = self.members(some).await?;
            for ListedGroup {
                name,
                state,
                protocol,
            } in some
            {
                let commits = match commits.remove(name) {
                    Some(Ok(commits)) => commits,
                    Some(Err(code)) if is_denial(code) => {
                        found.denied.push(name.clone());
                        continue;
                    }
                    // The group has just been deleted, or has moved to another coordinator.
                    Some(Err(_)) | None => continue,
                };

                let commits = commits.iter().filter_map(|(at, offset, epoch)| {
                    Some((
                        names.id(at)?,
                        Commit {
                            offset: Offset(u64::try_from(*offset).ok()?),
                            has_epoch: epoch.is_some(),
                        },
                    ))
                });

                let members = if *state == GroupState::Empty {
                    Some(Vec::new())
                } else {
                    members.remove(name)
                };
                let members = members.map(|all| {
                    all.into_iter()
                        .map(|(member, own)| {
                            (member, own.iter().filter_map(|at| names.id(at)).collect())
                        })
                        .collect()
                });

                let subscribes = *protocol != GroupProtocol::None;
                let commits = commits.collect();
                let group = DescribedGroup {
                    coordinator: broker,
                    state: *state,
                    members,
                    subscribes,
                    commits,
                };

                found.groups.insert(name.clone(), group);
            }
        }

        Some(found)
    }

    /// Reads the members of those groups that have some and whose protocol Tanist knows.
    async fn members(&mut self, groups: &[ListedGroup]) -> Option<BTreeMap<String, Members>> {
        let with = |protocol| {
            let active = groups
                .iter()
                .filter(|group| group.protocol == protocol && group.state != GroupState::Empty);
            active
                .map(|group| group.name.clone())
                .collect::<Vec<String>>()
        };
        let classic = with(GroupProtocol::Classic);
        let new = with(GroupProtocol::Consumer);
        let mut found = Vec::new();

        if !classic.is_empty() {
            found.extend(
                self.ask(async |open| open.classic_members(&classic, TIMEOUT).await)
                    .await?,
            );
        }

        if !new.is_empty() {
            found.extend(
                self.ask(async |open| open.members(&new, TIMEOUT).await)
                    .await?,
            );
        }

        Some(
            found
                .into_iter()
                .filter_map(|(name, members)| Some((name, members.ok()?)))
                .collect(),
        )
    }
}

impl<'a> PartitionNames<'a> {
    fn of(metadata: &'a ClusterMetadata) -> Self {
        Self {
            metadata,
            ids: metadata
                .topics
                .iter()
                .map(|(id, topic)| (topic.name.as_str(), *id))
                .collect(),
        }
    }

    /// Returns `None` if the partition does not exist. Groups can keep offsets of deleted topics.
    fn id(&self, name: &TopicPartition) -> Option<PartitionId> {
        let id = PartitionId {
            topic: *self.ids.get(name.topic.as_str())?,
            number: name.partition,
        };
        self.metadata.partitions.contains_key(&id).then_some(id)
    }
}
