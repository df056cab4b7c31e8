//! Finds the consumer groups that read some topics, because people ask who is affected by an incident.
//!
//! Tanist asks Kafka only when somebody asks, because a large cluster has thousands of groups.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{FutureExt as _, join_all, select_ok};

use super::kafka_access::KafkaAccess;
use crate::adapters::kafka::wire::{BrokerNode, Connection, TopicFilter, WireError};
use tanist_model::ids::BrokerId;
use tanist_model::operator::incident::ConsumerGroupsView;

/// For the list of brokers, and again for their groups. Web pages wait for the answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Limits the size of an answer: each group can have a position in thousands of partitions.
const GROUPS_PER_REQUEST: usize = 50;

/// Returns `None` if no broker answers, or if there are no topics.
pub(super) async fn groups_that_read(kafka: &KafkaAccess, topics: &BTreeSet<String>) -> Option<ConsumerGroupsView> {
    if topics.is_empty() {
        return None;
    }
    let brokers = brokers(kafka).await?;
    let answers = brokers.iter().map(|broker| async move {
        let answer = tokio::time::timeout(TIMEOUT, groups_of(kafka, broker, topics)).await;
        (BrokerId(broker.id), answer.ok().and_then(Result::ok))
    });
    let mut view = ConsumerGroupsView::default();
    for (broker, answer) in join_all(answers).await {
        match answer {
            Some(groups) => view.groups.extend(groups),
            None => drop(view.silent_brokers.insert(broker)),
        }
    }
    Some(view)
}

async fn brokers(kafka: &KafkaAccess) -> Option<Vec<BrokerNode>> {
    let ask = |broker| {
        let answer = async move {
            let connection = Connection::open(broker, &kafka.connect).await?;
            Ok::<_, WireError>(connection.topology(TopicFilter::Brokers, TIMEOUT).await?.body.brokers)
        };
        answer.boxed()
    };
    // `select_ok` panics without futures.
    let all: Vec<_> = kafka.brokers.iter().map(ask).collect();
    if all.is_empty() {
        return None;
    }
    let (brokers, _others) = tokio::time::timeout(TIMEOUT, select_ok(all)).await.ok()?.ok()?;
    Some(brokers)
}

/// Returns the groups that a broker coordinates and that read these topics.
async fn groups_of(
    kafka: &KafkaAccess,
    broker: &BrokerNode,
    topics: &BTreeSet<String>,
) -> Result<BTreeSet<String>, WireError> {
    let connection = Connection::open(&broker.endpoint, &kafka.connect).await?;
    let groups = connection.groups(TIMEOUT).await?.body;
    let mut found = BTreeSet::new();
    for some in groups.chunks(GROUPS_PER_REQUEST) {
        for (group, read) in connection.topics_of_groups(some, TIMEOUT).await?.body {
            if read.iter().any(|topic| topics.contains(topic)) {
                found.insert(group);
            }
        }
    }
    Ok(found)
}
