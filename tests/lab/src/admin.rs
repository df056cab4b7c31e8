//! Creates topics for tests, and sends the requests to Kafka that benchmarks measure.
//!
//! The requests go to the nodes' own ports, not through the proxies, so that network faults do not
//! affect them.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::wait::Wait;
use crate::{BrokerId, LabError, LabRequests, Listener, secrets};
use tanist_kafka_client::wire::{
    AccessMode, Configured, Connection, ElectionKind, Endpoint, Options, Order, PartitionOutcome,
    PartitionView, Reassigning, ReplicationFactorChange, ResponseError, TopicFilter,
    TopicPartition, TopicView, WireError,
};
use tanist_model::basics::ids::BrokerEpoch;
use tanist_model::change::plan::TopicToCreate;
use tanist_model::kafka::authentication::SaslMechanism;

/// A controller needs up to 0.6 s for a request that changes 2,000 partitions.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits requests that only read. A stopped broker never responds to them.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Long, because brokers may still be busy with the hundreds of partitions of an earlier topic.
const TOPIC_CREATE_TIMEOUT: Duration = Duration::from_secs(30);
/// Added to the time limit for each partition of a new topic. Slow machines need this long until
/// its replicas are in sync.
const PARTITION_CREATE_TIMEOUT: Duration = Duration::from_millis(10);
/// Limits error messages. All 2,000 partitions of a topic would fill half a megabyte.
const PARTITIONS_SHOWN_MAX: usize = 3;

/// A topic to create, with a fixed place for every replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicPlan {
    pub name: String,
    /// The replicas of each partition, leader first.
    pub replicas: Vec<Vec<BrokerId>>,
    /// Topic settings, such as `("min.insync.replicas", "1")`.
    pub settings: Vec<(String, String)>,
}

impl TopicPlan {
    /// Returns a topic whose partitions are led by these brokers in turn.
    pub fn spread(name: &str, partitions: usize, brokers: &[BrokerId]) -> Self {
        let replicas = |first: usize| {
            brokers
                .iter()
                .copied()
                .cycle()
                .skip(first)
                .take(REPLICATION_FACTOR)
                .collect()
        };

        Self {
            name: name.to_owned(),
            replicas: (0..partitions).map(replicas).collect(),
            settings: Vec::new(),
        }
    }

    /// Returns a topic whose partitions are all led by `leader`. The other replicas follow in the
    /// order of their IDs.
    ///
    /// All partitions have the same replica list, so that one broker takes over all of them. With
    /// two new leaders, each could fetch from the other before the other has learned that it leads.
    /// Kafka's fetch backoff then adds a second to most failovers.
    pub fn led_by(name: &str, leader: BrokerId, partitions: usize, brokers: &[BrokerId]) -> Self {
        let others = brokers.iter().copied().filter(|broker| *broker != leader);
        let replicas: Vec<BrokerId> = [leader]
            .into_iter()
            .chain(others)
            .take(REPLICATION_FACTOR)
            .collect();
        Self {
            name: name.to_owned(),
            replicas: vec![replicas; partitions],
            settings: Vec::new(),
        }
    }
}

const REPLICATION_FACTOR: usize = 3;

/// The size of each topic of [`Cluster::add_idle_topics`].
pub const IDLE_TOPIC_PARTITIONS: u32 = 25;
const IDLE_TOPICS_PER_REQUEST: usize = 40;

/// A connection to the active controller. Open it before a fault, so that each request then takes
/// only one round trip.
#[derive(Debug)]
pub struct AdminClient {
    controller: Connection,
}

impl Cluster {
    /// Connects to the active controller. Asks each controller once, and fails if none is active.
    pub async fn admin_client(&self) -> Result<AdminClient, LabError> {
        let mut responses = Vec::new();
        for address in self.controller_addresses() {
            match connect(address).await {
                Ok(controller) => match controller.quorum(VIEW_TIMEOUT).await {
                    Ok(_) => return Ok(AdminClient { controller }),
                    Err(error) => responses.push(error.to_string()),
                },
                Err(error) => responses.push(error.to_string()),
            }
        }

        Err(LabError::Kafka {
            action: "find the active controller".to_owned(),
            response: responses.join("; "),
        })
    }

    /// Creates the user of Tanist's nodes, with the password for SCRAM.
    pub(crate) async fn create_user(&self) -> Result<(), LabError> {
        for mechanism in [SaslMechanism::ScramSha256, SaslMechanism::ScramSha512] {
            self.set_password(mechanism, Some(secrets::PASSWORD))
                .await?;
        }
        Ok(())
    }

    /// Changes the password of Tanist's nodes in Kafka, or revokes it.
    pub async fn set_password(
        &self,
        mechanism: SaslMechanism,
        password: Option<&str>,
    ) -> Result<(), LabError> {
        let failed = |response: String| LabError::Kafka {
            action: "set a password".to_owned(),
            response,
        };
        let broker = self.connect_any_broker().await?;
        let response = broker
            .set_password(secrets::USER, mechanism, password, CALL_TIMEOUT)
            .await;
        match response.map_err(|error| failed(error_chain(&error)))?.body {
            Some(error) => Err(failed(error.to_string())),
            None => Ok(()),
        }
    }

    /// Creates a topic and waits until each broker that responds reports all its replicas in sync.
    pub async fn create_topic(&self, plan: &TopicPlan) -> Result<TopicView, LabError> {
        self.request_topics(std::slice::from_ref(plan)).await?;

        let for_partitions = PARTITION_CREATE_TIMEOUT
            .saturating_mul(u32::try_from(plan.replicas.len()).unwrap_or(u32::MAX));
        self.await_in_sync(
            &plan.name,
            TOPIC_CREATE_TIMEOUT.saturating_add(for_partitions),
        )
        .await
    }

    /// Makes a cluster large at little cost: creates the topics with these numbers, each with one
    /// replica on b4 or b5. These brokers need an open file for each partition.
    pub async fn add_idle_topics(&self, numbers: std::ops::Range<u32>) -> Result<(), LabError> {
        let plans: Vec<TopicPlan> = numbers
            .zip([BrokerId(4), BrokerId(5)].into_iter().cycle())
            .map(|(number, broker)| TopicPlan {
                name: format!("idle-{number:05}"),
                replicas: (0..IDLE_TOPIC_PARTITIONS).map(|_| vec![broker]).collect(),
                settings: vec![("min.insync.replicas".to_owned(), "1".to_owned())],
            })
            .collect();

        // A broker shows a topic only after it has created the logs of all earlier requests.
        for batch in plans.chunks(IDLE_TOPICS_PER_REQUEST) {
            if let [earlier @ .., last] = batch {
                self.request_topics(earlier).await?;
                self.create_topic(last).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn request_topics(&self, plans: &[TopicPlan]) -> Result<(), LabError> {
        let Some(first) = plans.first() else {
            return Ok(());
        };
        let failed = |response: String| LabError::Kafka {
            action: format!("create topic {}", first.name),
            response,
        };

        let mut topics = Vec::new();
        for plan in plans {
            topics.push(TopicToCreate {
                name: plan
                    .name
                    .parse()
                    .map_err(|error| failed(error_chain(&error)))?,
                replicas: plan.replicas.clone(),
                settings: plan.settings.iter().cloned().collect(),
            });
        }

        // Any broker forwards it to the active controller.
        let broker = self.connect_any_broker().await?;
        let outcomes = broker
            .create_topics(&topics, CALL_TIMEOUT)
            .await
            .map_err(|error| failed(error_chain(&error)))?;
        if let Some(refused) = outcomes.body.iter().find(|outcome| outcome.error.is_some()) {
            return Err(failed(format!(
                "{:?} {}",
                refused.error,
                refused.message.as_deref().unwrap_or_default()
            )));
        }

        Ok(())
    }

    /// Asks any broker to delete the topic. Does not wait until all brokers know of it.
    pub async fn delete_topic(&self, name: &str) -> Result<(), LabError> {
        let broker = self.connect_any_broker().await?;
        let deleted = broker.delete_topics(&[name.to_owned()], CALL_TIMEOUT).await;
        deleted.map(|_| ()).map_err(|error| LabError::Kafka {
            action: format!("delete topic {name}"),
            response: error_chain(&error),
        })
    }

    /// Waits until each broker that responds reports a leader and all replicas in sync for every
    /// partition.
    pub async fn await_in_sync(
        &self,
        topic: &str,
        within: Duration,
    ) -> Result<TopicView, LabError> {
        let wait = Wait::begin(format!("all replicas of {topic} to be in sync"), within);
        let in_sync = |view: &TopicView| {
            !view.partitions.is_empty() && view.partitions.iter().all(is_fully_in_sync)
        };
        loop {
            let mut views = self.topic_views(topic).await;
            if !views.is_empty() && views.iter().all(in_sync) {
                return Ok(views.swap_remove(0));
            }
            wait.pause(POLL_INTERVAL, || describe_views(&views)).await?;
        }
    }

    /// Returns a topic as the first broker that responds sees it. On a busy machine, all brokers
    /// can miss a request.
    pub async fn topic(&self, name: &str) -> Result<TopicView, LabError> {
        let wait = Wait::begin(format!("a broker to describe topic {name}"), CALL_TIMEOUT);
        loop {
            if let Some(view) = self.topic_views(name).await.into_iter().next() {
                return Ok(view);
            }
            wait.pause(POLL_INTERVAL, || {
                "no broker has responded with it".to_owned()
            })
            .await?;
        }
    }

    /// Returns all topics, as one broker sees them.
    pub async fn topics(&self) -> Result<Vec<TopicView>, LabError> {
        let response = self
            .connect_any_broker()
            .await?
            .metadata(TopicFilter::All, CALL_TIMEOUT)
            .await;
        let failed = |error| LabError::Kafka {
            action: "list topics".to_owned(),
            response: error_chain(&error),
        };
        Ok(response.map_err(failed)?.body.topics)
    }

    /// Returns the reassignments that have not ended.
    pub async fn reassignments(&self) -> Result<Vec<Reassigning>, LabError> {
        let response = self
            .connect_any_broker()
            .await?
            .reassignments(CALL_TIMEOUT)
            .await;
        let failed = |error| LabError::Kafka {
            action: "list reassignments".to_owned(),
            response: error_chain(&error),
        };
        Ok(response.map_err(failed)?.body)
    }

    /// Waits until every broker lists all brokers. The requests go through the proxies, so this
    /// also shows that those work.
    pub async fn await_all_brokers_listed(&self, within: Duration) -> Result<(), LabError> {
        let wait = Wait::begin("every broker to list all brokers", within);
        let all: Vec<i32> = self.brokers().iter().map(|broker| broker.0).collect();
        loop {
            let requests =
                self.bootstrap(Listener::Clients)
                    .into_iter()
                    .map(|address| async move {
                        let connection = connect(address).await.ok()?;
                        let response = connection
                            .metadata(TopicFilter::Brokers, VIEW_TIMEOUT)
                            .await
                            .ok()?;
                        let mut ids: Vec<i32> = response
                            .body
                            .brokers
                            .iter()
                            .map(|broker| broker.id)
                            .collect();
                        ids.sort_unstable();
                        Some(ids)
                    });

            let listed = futures::future::join_all(requests).await;
            if listed.iter().all(|ids| ids.as_ref() == Some(&all)) {
                return Ok(());
            }

            wait.pause(POLL_INTERVAL, || format!("{listed:?}")).await?;
        }
    }

    /// Returns each broker's view of the topic. Leaves out brokers that do not respond.
    pub async fn topic_views(&self, topic: &str) -> Vec<TopicView> {
        let names = [topic.to_owned()];
        let names = &names;
        let requests = self.direct_addresses().map(|address| async move {
            let connection = connect(address).await.ok()?;
            let response = connection
                .metadata(TopicFilter::Named(names), VIEW_TIMEOUT)
                .await
                .ok()?;
            response
                .body
                .topics
                .into_iter()
                .find(|view| view.name == topic)
        });

        futures::future::join_all(requests)
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    fn direct_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.brokers()
            .into_iter()
            .filter_map(|broker| self.direct_broker_address(broker, Listener::Clients))
    }

    pub(crate) async fn connect_any_broker(&self) -> Result<Connection, LabError> {
        let wait = Wait::begin("a broker to accept a connection", CALL_TIMEOUT);
        loop {
            let mut responses = Vec::new();
            for address in self.direct_addresses() {
                match connect(address).await {
                    Ok(connection) => return Ok(connection),
                    Err(error) => responses.push(error_chain(&error)),
                }
            }
            wait.pause(POLL_INTERVAL, || responses.join("; ")).await?;
        }
    }
}

impl AdminClient {
    /// Fences a broker with a heartbeat in its name. Kafka refuses the request if the broker has
    /// restarted since it had this `epoch`.
    pub async fn fence(&self, broker: BrokerId, epoch: BrokerEpoch) -> Result<(), LabError> {
        let failed = |error: WireError| LabError::Kafka {
            action: format!("fence {broker}"),
            response: error_chain(&error),
        };
        let quorum = self.controller.quorum(CALL_TIMEOUT).await.map_err(failed)?;
        let offset = quorum.body.high_watermark.unwrap_or_default();
        self.controller
            .fence(broker.0, epoch.0, offset, CALL_TIMEOUT)
            .await
            .map(|_| ())
            .map_err(failed)
    }

    /// Removes the broker's registration from the cluster (`UnregisterBroker`).
    pub async fn unregister(&self, broker: BrokerId) -> Result<(), LabError> {
        let response = self.controller.unregister(broker.0, CALL_TIMEOUT).await;
        response.map(|_| ()).map_err(|error| LabError::Kafka {
            action: format!("unregister {broker}"),
            response: error_chain(&error),
        })
    }

    /// Puts a broker last in the topic's replica lists, then elects the first replica of each list.
    pub async fn reorder_and_elect(
        &self,
        broker: BrokerId,
        topic: &TopicView,
    ) -> Result<(), LabError> {
        self.move_replica_last(broker, topic).await?;
        let partitions: Vec<TopicPartition> = topic_partitions(topic).collect();
        let response = self
            .controller
            .elect(ElectionKind::Preferred, &partitions, CALL_TIMEOUT)
            .await;
        check_outcomes("elect", response.map(|response| response.body))
    }

    /// Gives all these settings the same value, or removes them, as another tool would.
    pub async fn set_all(
        &self,
        owner: &Configured,
        names: &[&str],
        value: Option<&str>,
    ) -> Result<(), LabError> {
        let settings: Vec<_> = names.iter().map(|name| (*name, value)).collect();
        let response = match self.controller.alter(owner, &settings, CALL_TIMEOUT).await {
            Ok(response) => match response.body.iter().find_map(|outcome| outcome.error) {
                Some(error) => error.to_string(),
                None => return Ok(()),
            },
            Err(error) => error_chain(&error),
        };

        Err(LabError::Kafka {
            action: format!("change the settings of {owner:?}"),
            response,
        })
    }

    /// Makes the first replica of each partition its leader. It is no error if it leads already.
    pub async fn elect_preferred(&self, topic: &TopicView) -> Result<(), LabError> {
        let partitions: Vec<TopicPartition> = topic_partitions(topic).collect();
        let response = self
            .controller
            .elect(ElectionKind::Preferred, &partitions, CALL_TIMEOUT)
            .await;
        let needed =
            |outcome: &PartitionOutcome| outcome.error != Some(ResponseError::ElectionNotNeeded);
        check_outcomes(
            "elect",
            response.map(|response| response.body.into_iter().filter(needed).collect()),
        )
    }

    /// Puts a broker last in the topic's replica lists. This alone changes no leader.
    async fn move_replica_last(&self, broker: BrokerId, topic: &TopicView) -> Result<(), LabError> {
        let orders = reassignments(topic, |replicas| {
            let (last, mut first): (Vec<i32>, Vec<i32>) =
                replicas.iter().copied().partition(|id| *id == broker.0);
            first.extend(last);
            first
        });
        self.reassign(&orders).await
    }

    /// Sets the topic's replica lists to those in `topic`. A new order alone changes no leader.
    pub async fn assign_replicas(&self, topic: &TopicView) -> Result<(), LabError> {
        self.reassign(&reassignments(topic, <[i32]>::to_vec)).await
    }

    async fn reassign(&self, orders: &[Order]) -> Result<(), LabError> {
        let response = self
            .controller
            .reassign(orders, ReplicationFactorChange::Forbidden, CALL_TIMEOUT)
            .await;
        check_outcomes("reassign", response.map(|response| response.body))
    }
}

pub(crate) fn is_fully_in_sync(partition: &PartitionView) -> bool {
    partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
}

fn describe_views(views: &[TopicView]) -> String {
    let describe = |view: &TopicView| {
        let (in_sync, lagging): (Vec<_>, Vec<_>) = view
            .partitions
            .iter()
            .partition(|partition| is_fully_in_sync(partition));
        let first: Vec<_> = lagging.iter().take(PARTITIONS_SHOWN_MAX).collect();
        match view.error {
            Some(error) => format!("{error:?}"),
            None if lagging.is_empty() => format!("{} in sync", in_sync.len()),
            None => format!(
                "{} in sync, {} not, such as {first:?}",
                in_sync.len(),
                lagging.len()
            ),
        }
    };

    if views.is_empty() {
        "no broker responded".to_owned()
    } else {
        views.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}

fn topic_partitions(topic: &TopicView) -> impl Iterator<Item = TopicPartition> {
    topic
        .partitions
        .iter()
        .map(|partition| TopicPartition::new(topic.name.clone(), partition.index))
}

fn reassignments(topic: &TopicView, change: impl Fn(&[i32]) -> Vec<i32>) -> Vec<Order> {
    let changed = topic
        .partitions
        .iter()
        .map(|partition| Some(change(&partition.replicas)));
    topic_partitions(topic)
        .zip(changed)
        .map(|(partition, replicas)| Order {
            partition,
            replicas,
        })
        .collect()
}

fn check_outcomes(
    action: &str,
    response: Result<Vec<PartitionOutcome>, WireError>,
) -> Result<(), LabError> {
    let failed = |response: String| LabError::Kafka {
        action: action.to_owned(),
        response,
    };
    let outcomes = response.map_err(|error| failed(error_chain(&error)))?;
    match outcomes
        .iter()
        .find_map(|outcome| outcome.error.map(|error| (&outcome.partition, error)))
    {
        Some((partition, error)) => Err(failed(format!(
            "{} of {}: {error:?}",
            partition.partition, partition.topic
        ))),
        None => Ok(()),
    }
}

/// Connects to a node of the lab's own cluster, in the access mode `ReadWrite`.
pub(crate) async fn connect(address: SocketAddr) -> Result<Connection, WireError> {
    let options = Options {
        connect_within: VIEW_TIMEOUT,
        client_id: "tanist-lab".into(),
        ..Options::new(AccessMode::ReadWrite)
    };
    Connection::open(
        &Endpoint::new(address.ip().to_string(), address.port()),
        &options,
    )
    .await
}

/// Returns an error and its causes on one line.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(in_sync: i32, not: i32) -> TopicView {
        let partition = |index: i32| PartitionView {
            elr: Vec::new(),
            index,
            error: None,
            leader: Some(1),
            leader_epoch: Some(0),
            replicas: vec![1, 2, 3],
            isr: if index < in_sync {
                vec![1, 2, 3]
            } else {
                vec![1]
            },
            offline: vec![],
        };

        let partitions = (0..in_sync + not).map(partition).collect();
        TopicView {
            name: "orders".to_owned(),
            id: uuid::Uuid::nil(),
            internal: false,
            error: None,
            partitions,
        }
    }

    #[test]
    fn message_names_only_a_few_of_many_unsynced_partitions() {
        assert_eq!(describe_views(&[]), "no broker responded");
        assert_eq!(
            describe_views(&[view(2, 0), view(2_000, 0)]),
            "2 in sync; 2000 in sync"
        );
        let text = describe_views(&[view(5, 1_995)]);
        assert!(
            text.starts_with("5 in sync, 1995 not, such as [PartitionView { index: 5,"),
            "{text}"
        );

        assert!(text.len() < 1_000, "{}", text.len());
        let unknown = TopicView {
            error: Some(ResponseError::UnknownTopicOrPartition),
            ..view(0, 0)
        };
        assert_eq!(describe_views(&[unknown]), "UnknownTopicOrPartition");
    }
}
