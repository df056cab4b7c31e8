//! `DescribeTopicPartitions`: partitions with their eligible leader replicas (ELR).
//!
//! Supported by brokers from Kafka 3.8 on. The ELR is empty unless the feature is enabled.

use std::time::Duration;

use kafka_protocol::messages::DescribeTopicPartitionsRequest;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{
    Api, Connection, PartitionView, Response, ResponseError, TopicPartition, TopicView, WireError,
    topic_name,
};
use tanist_kafka_operations::timing::PARTITIONS_PER_PAGE;

/// The most pages that one reading follows. That is enough for two million partitions, Kafka's own
/// goal for a cluster.
const PAGES_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct TopicsPage {
    pub(super) topics: Vec<TopicView>,
    pub(super) next: Option<TopicPartition>,
}

impl Connection {
    /// Reads the partitions of these topics, or of all topics if `names` is empty. A topic that
    /// spans several pages occurs once per page. The time limit applies to each page.
    pub async fn eligibility(
        &self,
        names: &[String],
        within: Duration,
    ) -> Result<Response<Vec<TopicView>>, WireError> {
        let first = self.eligibility_page(names, None, within).await?;
        let mut cursor = first.body.next.clone();
        let mut result = first.map(|page| page.topics);
        for _ in 0..PAGES_MAX {
            let Some(position) = cursor.take() else {
                return Ok(result);
            };

            let page = result.add_times(
                self.eligibility_page(names, Some(&position), within)
                    .await?,
            );
            result.body.extend(page.topics);
            cursor = page.next;
            if cursor.as_ref().is_some_and(|next| next <= &position) {
                break;
            }
        }

        let what = Malformed {
            what: "DescribeTopicPartitions returns pages without end",
            left_bytes: 0,
        };
        Err(WireError::Malformed {
            peer: self.peer().clone(),
            api: Api::DescribeTopicPartitions,
            what,
        })
    }

    async fn eligibility_page(
        &self,
        names: &[String],
        cursor: Option<&TopicPartition>,
        within: Duration,
    ) -> Result<Response<TopicsPage>, WireError> {
        let to_cursor = |position: &TopicPartition| {
            Cursor::default()
                .with_topic_name(topic_name(&position.topic))
                .with_partition_index(position.partition)
        };
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(
                names
                    .iter()
                    .map(|topic| TopicRequest::default().with_name(topic_name(topic)))
                    .collect(),
            )
            .with_response_partition_limit(i32::try_from(PARTITIONS_PER_PAGE).unwrap_or(i32::MAX))
            .with_cursor(cursor.map(to_cursor));

        self.call(Api::DescribeTopicPartitions, &request, decode, within)
            .await
    }
}

pub(super) fn decode(reader: &mut Reader, _version: i16) -> Result<Decoded<TopicsPage>, Malformed> {
    let throttle_ms = reader.i32()?;
    let topics = reader.array(26, topic)?;
    // A nullable structure begins with -1 for null and 1 otherwise.
    let next = if reader.i8()? < 0 {
        None
    } else {
        let next = TopicPartition {
            topic: reader.string()?,
            partition: reader.i32()?,
        };
        reader.tags()?;
        Some(next)
    };

    reader.tags()?;
    Ok(Decoded::of(throttle_ms, TopicsPage { topics, next }))
}

fn topic(reader: &mut Reader) -> Result<TopicView, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let name = reader.string()?;
    let id = reader.uuid()?;
    let internal = reader.bool()?;
    let partitions = reader.array(20, partition)?;
    let _authorized_operations = reader.i32()?;
    reader.tags()?;
    Ok(TopicView {
        name,
        id,
        internal,
        error,
        partitions,
    })
}

fn partition(reader: &mut Reader) -> Result<PartitionView, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let index = reader.i32()?;
    let leader = reader.node_id_or_none()?;
    let leader_epoch = reader.node_id_or_none()?;
    let replicas = reader.node_ids()?;
    let isr = reader.node_ids()?;
    let elr = reader.nullable_node_ids()?;
    let _last_known_elr = reader.nullable_node_ids()?;
    let offline = reader.node_ids()?;
    reader.tags()?;

    Ok(PartitionView {
        index,
        error,
        leader,
        leader_epoch,
        replicas,
        isr,
        elr,
        offline,
    })
}
