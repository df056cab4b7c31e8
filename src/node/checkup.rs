//! Asks Kafka what this user may do, for `tanist doctor` and for the web page of a node. It changes
//! nothing.

pub(crate) mod conclusions;
#[cfg(test)]
mod text_tests;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::kafka_access::KafkaAccess;
use crate::command_language::exit::{CommandError, ExitStatus};
use tanist_failover::policy::Mode;
use tanist_kafka_client::wire::{
    AccessMode, Allowed, Api, ClusterView, Configured, Connection, ElectionKind, Endpoint,
    MetadataView, Operation, Order, PartitionOutcome, ReplicaSide, ResponseError, TopicFilter,
    TopicPartition, WireError,
};
use tanist_kafka_operations::ReplicationFactorChange;
use tanist_kafka_operations::read_cost::{self, ClusterSize};
use tanist_model::answer::advice::KafkaTimeout;
use tanist_model::answer::checkup::{Ability, Access, Checkup, CheckupSettings};
use tanist_model::answer::risk::NoOffsetsTopic;
use tanist_model::basics::ids::ClusterId;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_text::render::escape;

pub(crate) const DOCTOR_TIMEOUT: Duration = Duration::from_secs(5);

const WEB_SERVER_TIMEOUT: Duration = Duration::from_secs(1);

/// The time limit for a whole checkup by a running node, with all its requests to Kafka.
const NODE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Any valid name of a topic or group that does not exist. ACLs for a prefix hardly ever match it.
pub(crate) const UNUSED_NAME: &str = "--no-such-name--";

/// Returns what a running node can do on its cluster, or `None` if Kafka does not respond soon. The
/// time limit is short, because the checkup is only one part of an answer, and people need the
/// other parts most when Kafka is in trouble.
pub(super) async fn check_for_node(kafka: &KafkaAccess, known: CheckupSettings) -> Option<Checkup> {
    let checkup = async {
        let (connection, cluster) = try_connect(kafka).await.ok()?;
        // In mode `observe`, a node sends nothing that could change Kafka.
        let access_mode = if known.mode == Mode::Observe {
            AccessMode::ReadOnly
        } else {
            AccessMode::ReadWrite
        };
        Some(check(kafka, &connection, cluster, known, access_mode).await)
    };

    tokio::time::timeout(NODE_CHECK_TIMEOUT, checkup)
        .await
        .ok()?
}

/// Runs the checks that need only one broker. The caller fills in the fields that need all brokers:
/// `hidden_partitions`, `unusable_brokers` and `broker_timeouts`.
pub(crate) async fn check(
    kafka: &KafkaAccess,
    connection: &Connection,
    cluster: ClusterView,
    settings: CheckupSettings,
    access_mode: AccessMode,
) -> Checkup {
    let metadata = connection.metadata(TopicFilter::All, DOCTOR_TIMEOUT).await;
    let allowed = connection
        .allowed(DOCTOR_TIMEOUT)
        .await
        .map(|response| response.body);
    let visible = metadata
        .as_ref()
        .map(|response| response.body.topics.len())
        .unwrap_or_default();

    let topic_access = match &metadata {
        Ok(response) => check_topics(connection, &cluster, &response.body).await,
        Err(error) => TopicAccess::all(&access_of(error)),
    };
    let changes = |ability| change_access(ability, connection, allowed.as_ref());
    let describe = permission_access(allowed.as_ref(), Operation::Describe);
    let quorum = given_permission(access(&connection.quorum(DOCTOR_TIMEOUT).await), &describe);
    let reassignments = given_permission(
        access(&connection.reassignments(DOCTOR_TIMEOUT).await),
        &describe,
    );
    let log_dirs = given_permission(
        access(&connection.log_dirs(DOCTOR_TIMEOUT).await),
        &describe,
    );

    let move_leadership = match changes(Ability::MoveLeadership) {
        Access::Allowed => check_moves(kafka, &quorum, access_mode).await,
        not_allowed => not_allowed,
    };
    let remove_from_isr = match &move_leadership {
        // To remove a broker from an ISR, Tanist sends a reassignment request that names each
        // partition several times. That use is not documented, so try whether this Kafka release or
        // managed service accepts it.
        Access::Allowed => try_change(kafka, HarmlessChange::Reassignments(2)).await,
        not_allowed => not_allowed.clone(),
    };

    let access = [
        (Ability::ReadMetadata, access(&metadata)),
        (Ability::ReadTopicSettings, topic_access.settings),
        (Ability::ReadLogEndOffsets, topic_access.log_end_offsets),
        (Ability::ReadQuorum, quorum),
        (Ability::ReadReassignments, reassignments),
        (Ability::ReadLogDirs, log_dirs),
        (Ability::MoveLeadership, move_leadership),
        (Ability::RemoveFromIsr, remove_from_isr),
        (Ability::AddPartitions, topic_access.add_partitions),
        (Ability::ChangeTopicSettings, topic_access.change_settings),
        (Ability::CreateTopics, changes(Ability::CreateTopics)),
        (
            Ability::ThrottleReassignments,
            changes(Ability::ThrottleReassignments),
        ),
        (Ability::CompareReplicas, topic_access.compare_replicas),
    ];

    let session_ms = broker_setting(connection, &cluster, KafkaTimeout::BrokerSession.name()).await;
    let session_timeout = session_ms
        .and_then(|ms| ms.parse().ok())
        .map_or(DEFAULT_SESSION_TIMEOUT, Duration::from_millis);
    let topics = || metadata.iter().flat_map(|response| &response.body.topics);
    let no_offsets_topic = broker_setting(connection, &cluster, NoOffsetsTopic::SETTING)
        .await
        .and_then(|replicas| {
            NoOffsetsTopic::find(
                topics().map(|topic| topic.name.as_str()),
                &replicas,
                cluster.nodes.len(),
            )
        });

    let replicas_max = topics()
        .flat_map(|topic| &topic.partitions)
        .map(|partition| partition.replicas.len())
        .max();
    let lacks_other_replicas = replicas_max.unwrap_or(cluster.nodes.len()) == 1;
    Checkup {
        cluster: cluster.cluster_id,
        broker: connection.peer().to_string(),
        release: connection.features().release(),
        brokers: cluster.nodes.len(),
        topics: visible,
        reading_load: metadata
            .as_ref()
            .ok()
            .map(|response| read_cost::estimate(cluster_size(&response.body))),
        partitions_per_broker: metadata
            .map(|response| partitions_per_broker(&response.body))
            .unwrap_or_default(),
        lacks_other_replicas,
        no_offsets_topic,
        hidden_partitions: None,
        unusable_brokers: BTreeMap::new(),
        broker_timeouts: Vec::new(),
        access: access.into(),
        session_timeout,
        unneeded_permissions: allowed.map(Allowed::unneeded).unwrap_or_default(),
        unneeded_topic_permissions: topic_access.unneeded_permissions,
        settings,
    }
}

/// Reads a setting of the broker. Returns `None` if this user may not read it.
pub(crate) async fn broker_setting(
    connection: &Connection,
    cluster: &ClusterView,
    name: &str,
) -> Option<String> {
    let broker = cluster
        .nodes
        .iter()
        .find(|node| node.endpoint == *connection.peer())?
        .id;
    let response = connection
        .settings(&[Configured::Broker(broker)], &[name], DOCTOR_TIMEOUT)
        .await
        .ok()?;

    response
        .body
        .found
        .into_iter()
        .find_map(|setting| setting.value)
}

fn cluster_size(metadata: &MetadataView) -> ClusterSize {
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    ClusterSize {
        brokers: metadata.brokers.len(),
        topics: metadata.topics.len(),
        partitions: partitions.clone().count(),
        replicas: partitions.map(|partition| partition.replicas.len()).sum(),
    }
}

/// Returns the highest number of replicas that any one broker has.
fn partitions_per_broker(metadata: &MetadataView) -> u64 {
    let mut counts: BTreeMap<i32, u64> = BTreeMap::new();
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    for broker in partitions.flat_map(|partition| &partition.replicas) {
        let count = counts.entry(*broker).or_default();
        *count = count.saturating_add(1);
    }
    counts.into_values().max().unwrap_or_default()
}

/// Why Tanist cannot work with a cluster. Each message says what to do.
pub(crate) enum ConnectError {
    Unreachable(String),
    /// A broker responds, but Tanist can reach no broker at the address that Kafka tells clients.
    WrongAddress {
        cluster: ClusterId,
        message: String,
    },
    ZooKeeper(Endpoint),
}

impl From<ConnectError> for CommandError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Unreachable(message) | ConnectError::WrongAddress { message, .. } => {
                Self {
                    status: ExitStatus::Unreachable,
                    message,
                }
            }
            ConnectError::ZooKeeper(endpoint) => Self {
                status: ExitStatus::No,
                message: format!(
                    "{endpoint} runs in ZooKeeper mode, and Tanist needs Kafka 3.9 or later in \
                     KRaft mode: migrate the cluster first \
                     (https://kafka.apache.org/39/documentation.html#kraft_zk_migration)"
                ),
            },
        }
    }
}

/// Like [`try_connect`], but if no broker responds, also checks whether the first address belongs
/// to a web server. A loop in a running node must not use this, because it would keep sending HTTP
/// requests to a broker that hangs.
pub(crate) async fn connect(kafka: &KafkaAccess) -> anyhow::Result<(Connection, ClusterView)> {
    let mut error = match try_connect(kafka).await {
        Ok(connected) => return Ok(connected),
        Err(error) => error,
    };

    if let ConnectError::Unreachable(message) = &mut error
        && let Some(endpoint) = kafka.brokers.first()
        && is_web_server(endpoint).await
    {
        *message = format!(
            "{endpoint} is a web server, and not a Kafka broker: give kafka.bootstrap.servers the \
             port of a broker's listener, usually 9092"
        );
    }
    Err(CommandError::from(error).into())
}

/// Sends an HTTP request to find out whether a web server listens at this address. A Kafka request
/// cannot tell: many web servers do not respond to it, because they wait for the end of a line. A
/// broker reads the HTTP request as a Kafka request that is too large, and closes the connection.
async fn is_web_server(endpoint: &Endpoint) -> bool {
    const HTTP: &[u8; 5] = b"HTTP/";
    let beginning = async {
        let mut stream = TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await?;
        stream.write_all(b"HEAD / HTTP/1.0\r\n\r\n").await?;
        let mut beginning = [0; HTTP.len()];
        stream.read_exact(&mut beginning).await?;
        Ok::<_, std::io::Error>(beginning)
    };

    let response = tokio::time::timeout(WEB_SERVER_TIMEOUT, beginning).await;
    matches!(response, Ok(Ok(beginning)) if beginning == *HTTP)
}

/// Connects to a broker at its advertised address. Clients use only advertised addresses after
/// bootstrapping, so this check must fail if they are wrong.
pub(crate) async fn try_connect(
    kafka: &KafkaAccess,
) -> Result<(Connection, ClusterView), ConnectError> {
    let mut most_telling = None;
    for endpoint in &kafka.brokers {
        let response = async {
            let first = Connection::open(endpoint, &kafka.connect).await?;
            if first.features().uses_zookeeper() {
                return Ok(None);
            }
            let cluster = first.cluster(DOCTOR_TIMEOUT).await?.body;
            Ok::<_, WireError>(Some((first, cluster)))
        };
        match response.await {
            Ok(Some((first, cluster))) => {
                return connect_as_advertised(kafka, first, cluster).await;
            }
            Ok(None) => return Err(ConnectError::ZooKeeper(endpoint.clone())),
            Err(error) => most_telling = Some(more_telling(most_telling, error)),
        }
    }

    Err(ConnectError::Unreachable(match most_telling {
        // The messages of these errors already say what to do.
        Some(error @ (WireError::AuthenticationFailed { .. } | WireError::ClosedEarly { .. })) => {
            error.to_string()
        }
        error => {
            let why = error.map_or_else(
                || "the settings name none".to_owned(),
                |error| error.to_string(),
            );
            format!(
                "no broker of kafka.bootstrap.servers responds ({why}): check the addresses and \
                 the network"
            )
        }
    }))
}

async fn connect_as_advertised(
    kafka: &KafkaAccess,
    first: Connection,
    cluster: ClusterView,
) -> Result<(Connection, ClusterView), ConnectError> {
    let advertised: Vec<Endpoint> = cluster
        .nodes
        .iter()
        .filter(|node| !node.fenced)
        .map(|node| node.endpoint.clone())
        .collect();
    let (Some((one, others)), false) =
        (advertised.split_first(), advertised.contains(first.peer()))
    else {
        return Ok((first, cluster));
    };

    let error = match Connection::open(one, &kafka.connect).await {
        Ok(connection) => return Ok((connection, cluster)),
        Err(error) => error,
    };

    // The first broker may have died a moment ago. Try the other advertised addresses before
    // reporting a wrong address.
    let mut opened: FuturesUnordered<_> = others
        .iter()
        .map(|address| Connection::open(address, &kafka.connect))
        .collect();
    while let Some(result) = opened.next().await {
        if let Ok(connection) = result {
            return Ok((connection, cluster));
        }
    }

    let why = match error {
        WireError::AuthenticationFailed { .. } => {
            return Err(ConnectError::Unreachable(error.to_string()));
        }
        WireError::Unreachable { why, .. } => why.to_string(),
        _ => "no Kafka broker responds there".to_owned(),
    };
    let more = if others.is_empty() {
        String::new()
    } else {
        format!(" and {} more", others.len())
    };

    let message = format!(
        "{} responds, but tells clients to use {}{more}, which Tanist cannot reach ({why}): \
         correct advertised.listeners in the settings of the brokers, or use the port of another \
         listener",
        first.peer(),
        escape(&one.to_string())
    );
    Err(ConnectError::WrongAddress {
        cluster: ClusterId(cluster.cluster_id),
        message,
    })
}

/// Returns the more helpful of two brokers' connection errors. An unreachable broker says nothing
/// about authentication, so the other error is preferred.
fn more_telling(previous: Option<WireError>, error: WireError) -> WireError {
    if matches!(error, WireError::Unreachable { .. }) {
        previous.unwrap_or(error)
    } else {
        error
    }
}

struct TopicAccess {
    settings: Access,
    log_end_offsets: Access,
    add_partitions: Access,
    change_settings: Access,
    compare_replicas: Access,
    unneeded_permissions: Vec<String>,
}

impl TopicAccess {
    fn all(access: &Access) -> Self {
        let [
            settings,
            log_end_offsets,
            add_partitions,
            change_settings,
            compare_replicas,
        ] = [(); 5].map(|()| access.clone());
        Self {
            settings,
            log_end_offsets,
            add_partitions,
            change_settings,
            compare_replicas,
            unneeded_permissions: Vec::new(),
        }
    }
}

/// Tries to read the settings of one topic, the log end offset of a replica of this broker, and the
/// permissions on the topic.
async fn check_topics(
    connection: &Connection,
    cluster: &ClusterView,
    metadata: &MetadataView,
) -> TopicAccess {
    let Some(topic) = metadata.topics.first() else {
        // A user without permissions sees no topics, but so does every user of a new cluster. So
        // the result is unknown.
        let empty = "this user sees no topic; it may lack Describe on all topics".to_owned();
        return TopicAccess::all(&Access::NoResponse(empty));
    };

    let response = connection
        .settings(
            &[Configured::Topic(topic.name.clone())],
            &["min.insync.replicas"],
            DOCTOR_TIMEOUT,
        )
        .await;
    let settings = match &response {
        Ok(response) if response.body.found.is_empty() => Access::MissingPermission,
        response => access(response),
    };

    let own = cluster
        .nodes
        .iter()
        .find(|node| node.endpoint == *connection.peer())
        .map(|node| node.id);
    let hosted = metadata.topics.iter().find_map(|topic| {
        let mut partitions = topic.partitions.iter();
        let hosted = partitions
            .find(|partition| own.is_some_and(|own| partition.replicas.contains(&own)))?;
        Some(TopicPartition::new(topic.name.clone(), hosted.index))
    });

    let log_end_offsets = match hosted {
        Some(partition) => access(
            &connection
                .end_offsets(&[partition], ReplicaSide::OwnLog, DOCTOR_TIMEOUT)
                .await,
        ),
        None => Access::NoResponse("this broker has no replicas".to_owned()),
    };
    let allowed = connection
        .allowed_on_topic(&topic.name, DOCTOR_TIMEOUT)
        .await
        .map(|response| response.body);

    let [add_partitions, change_settings, compare_replicas] =
        [Operation::Alter, Operation::AlterConfigs, Operation::Read]
            .map(|operation| permission_access(allowed.as_ref(), operation));
    let unneeded_permissions = allowed.map(Allowed::unneeded).unwrap_or_default();
    TopicAccess {
        settings,
        log_end_offsets,
        add_partitions,
        change_settings,
        compare_replicas,
        unneeded_permissions,
    }
}

/// Returns whether the brokers support the Kafka requests that `ability` needs, and whether the
/// user has the permission for them. It does not send these requests.
fn change_access(
    ability: Ability,
    connection: &Connection,
    allowed: Result<&Allowed, &WireError>,
) -> Access {
    let (operation, apis): (_, &[Api]) = match ability {
        Ability::CreateTopics => (Operation::Create, &[Api::CreateTopics]),
        Ability::ThrottleReassignments => {
            (Operation::AlterConfigs, &[Api::IncrementalAlterConfigs])
        }
        _ => (
            Operation::Alter,
            &[Api::AlterPartitionReassignments, Api::ElectLeaders],
        ),
    };
    if apis
        .iter()
        .any(|api| connection.features().agreed(*api).is_none())
    {
        return Access::NotOffered;
    }
    permission_access(allowed, operation)
}

/// Finds out whether a user with the permission to move leadership can really do so. Besides
/// elections, this needs `DescribeQuorum`, without which the guard holds every plan back, and
/// reassignments, because Tanist sends one before an election.
async fn check_moves(kafka: &KafkaAccess, quorum: &Access, access_mode: AccessMode) -> Access {
    match quorum {
        Access::Allowed if access_mode == AccessMode::ReadWrite => {
            match try_change(kafka, HarmlessChange::Reassignments(1)).await {
                Access::Allowed => try_change(kafka, HarmlessChange::Election).await,
                not_allowed => not_allowed,
            }
        }
        Access::Allowed => {
            Access::NoResponse("only `tanist doctor` tries this in mode observe".to_owned())
        }
        Access::NoResponse(_) => quorum.clone(),
        Access::MissingPermission | Access::NotOffered | Access::Refused(_) => {
            Access::Refused("it hides its controllers by refusing DescribeQuorum".to_owned())
        }
    }
}

/// A request for a partition that does not exist, so that Kafka changes nothing.
#[derive(Debug, Clone, Copy)]
enum HarmlessChange {
    /// One request that names the partition this many times.
    Reassignments(usize),
    Election,
}

/// Finds out whether Kafka accepts a request from a user who has the permission for it.
async fn try_change(kafka: &KafkaAccess, change: HarmlessChange) -> Access {
    let kafka = kafka.clone().with_access_mode(AccessMode::ReadWrite);
    let mut access = Access::NoResponse("the settings name no address".to_owned());
    for endpoint in &kafka.brokers {
        access = match send_change(endpoint, &kafka, change).await {
            Ok(access) => access,
            Err(error) => given_permission(access_of(&error), &Access::Allowed),
        };
        if !matches!(access, Access::NoResponse(_)) {
            break;
        }
    }

    access
}

async fn send_change(
    endpoint: &Endpoint,
    kafka: &KafkaAccess,
    change: HarmlessChange,
) -> Result<Access, WireError> {
    let connection = Connection::open(endpoint, &kafka.connect).await?;
    let partition = TopicPartition::new(UNUSED_NAME, 0);

    match change {
        HarmlessChange::Reassignments(count) => {
            let order = Order {
                partition,
                replicas: Some(vec![0]),
            };
            let response = connection
                .reassign(
                    &vec![order; count],
                    ReplicationFactorChange::Allowed,
                    DOCTOR_TIMEOUT,
                )
                .await?;
            Ok(unknown_partition_access(&response.body, count))
        }
        HarmlessChange::Election => {
            let response = connection
                .elect(ElectionKind::Preferred, &[partition], DOCTOR_TIMEOUT)
                .await?;
            Ok(unknown_partition_access(&response.body, 1))
        }
    }
}

/// Evaluates the response to a test request for a partition that does not exist. Kafka has accepted
/// the request if it reports `count` times that the partition is unknown.
fn unknown_partition_access(outcomes: &[PartitionOutcome], count: usize) -> Access {
    let expected = Some(ResponseError::UnknownTopicOrPartition);
    match outcomes.iter().find(|outcome| outcome.error != expected) {
        Some(PartitionOutcome {
            error: Some(code),
            message,
            ..
        }) => Access::Refused(message.clone().unwrap_or_else(|| code.to_string())),
        None if outcomes.len() == count => Access::Allowed,
        _ => Access::Refused("it ignores a change of a partition".to_owned()),
    }
}

fn permission_access(allowed: Result<&Allowed, &WireError>, operation: Operation) -> Access {
    match allowed {
        Ok(allowed) if allowed.may(operation) => Access::Allowed,
        Ok(_) => Access::MissingPermission,
        Err(error) => access_of(error),
    }
}

/// Turns `MissingPermission` into `Refused` if Kafka also reports that the user has the permission.
/// The service then denies the request for its own reasons, and no ACL would help.
fn given_permission(access: Access, permission: &Access) -> Access {
    if access == Access::MissingPermission && *permission == Access::Allowed {
        Access::Refused("it denies the request although this user has the permission".to_owned())
    } else {
        access
    }
}

fn access<T>(response: &Result<T, WireError>) -> Access {
    response
        .as_ref()
        .map_or_else(access_of, |_| Access::Allowed)
}

fn access_of(error: &WireError) -> Access {
    match error {
        WireError::Denied { .. } => Access::MissingPermission,
        WireError::Unsupported { .. } => Access::NotOffered,
        WireError::Refused { code, message, .. } if !code.is_retriable() => {
            Access::Refused(message.clone().unwrap_or_else(|| code.to_string()))
        }
        other => Access::NoResponse(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isr_removal_needs_a_response_to_both_changes() {
        let access = |errors: &[ResponseError]| {
            let partition = TopicPartition::new(UNUSED_NAME, 0);
            let outcome = |error: &ResponseError| PartitionOutcome {
                partition: partition.clone(),
                error: Some(*error),
                message: None,
            };
            unknown_partition_access(&errors.iter().map(outcome).collect::<Vec<_>>(), 2)
        };

        let unknown = ResponseError::UnknownTopicOrPartition;
        assert_eq!(access(&[unknown, unknown]), Access::Allowed);
        assert!(matches!(access(&[unknown]), Access::Refused(_)));
        let refused = access(&[unknown, ResponseError::InvalidRequest]);
        assert_eq!(
            refused,
            Access::Refused(ResponseError::InvalidRequest.to_string())
        );
    }
}
