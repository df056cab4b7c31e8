//! Reassignments and elections: `AlterPartitionReassignments`, `ListPartitionReassignments`,
//! `ElectLeaders`.
//!
//! These requests cannot be made conditional on the present state, so the caller must read the
//! state before and after them. An outcome without an error means that Kafka has written a metadata
//! record, not that the intended replica leads.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{
    Api, Connection, PartitionOutcome, Response, ResponseError, TopicPartition, WireError,
};
use tanist_kafka_operations::{ElectionKind, ReplicationFactorChange};

/// The first version of `AlterPartitionReassignments` with `AllowReplicationFactorChange`
/// (KIP-860).
const FORBIDS_FACTOR_CHANGE_FROM: i16 = 1;

/// The replica list that `AlterPartitionReassignments` requests for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    pub partition: TopicPartition,
    /// The preferred leader comes first. `None` cancels the current reassignment.
    pub replicas: Option<Vec<i32>>,
}

/// A partition whose reassignment has begun and not yet ended (KIP-455).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassigning {
    pub partition: TopicPartition,
    /// All current replicas, including those that are being added or removed.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Connection {
    /// Changes replica lists. A partition can occur several times, see
    /// [`tanist_kafka_operations::Request::Reassign`].
    pub async fn reassign(
        &self,
        orders: &[Order],
        factor_change: ReplicationFactorChange,
        within: Duration,
    ) -> Result<Response<Vec<PartitionOutcome>>, WireError> {
        let mut by_topic: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for order in orders {
            let replicas = order
                .replicas
                .as_ref()
                .map(|ids| ids.iter().copied().map(BrokerId).collect());
            by_topic.entry(&order.partition.topic).or_default().push(
                ReassignablePartition::default()
                    .with_partition_index(order.partition.partition)
                    .with_replicas(replicas),
            );
        }

        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            ReassignableTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions)
        });
        let can_forbid_change =
            self.version(Api::AlterPartitionReassignments)? >= FORBIDS_FACTOR_CHANGE_FROM;
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(millis(within))
            .with_allow_replication_factor_change(
                !(can_forbid_change && factor_change == ReplicationFactorChange::Forbidden),
            )
            .with_topics(topics.collect());

        self.call(
            Api::AlterPartitionReassignments,
            &request,
            decode_reassign,
            within,
        )
        .await
    }

    /// Asks whether Kafka accepts a broker as a replica, see
    /// [`tanist_kafka_operations::Request::CheckReplica`].
    pub async fn check_replica(
        &self,
        partition: TopicPartition,
        broker: i32,
        within: Duration,
    ) -> Result<Response<Vec<PartitionOutcome>>, WireError> {
        let api = Api::AlterPartitionReassignments;
        let version = self.version(Api::AlterPartitionReassignments)?;
        if version < FORBIDS_FACTOR_CHANGE_FROM {
            let what = "Kafka would move the partition to this broker alone".to_owned();
            return Err(WireError::Unsendable { api, version, what });
        }

        self.reassign(
            &[Order {
                partition,
                replicas: Some(vec![broker]),
            }],
            ReplicationFactorChange::Forbidden,
            within,
        )
        .await
    }

    /// Lists the ongoing reassignments of all topics, including those of other tools.
    pub async fn reassignments(
        &self,
        within: Duration,
    ) -> Result<Response<Vec<Reassigning>>, WireError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(millis(within))
            .with_topics(None);
        self.call(
            Api::ListPartitionReassignments,
            &request,
            decode_reassignments,
            within,
        )
        .await
    }

    /// Sends `ElectLeaders` (KIP-460). Each partition succeeds or fails on its own.
    pub async fn elect(
        &self,
        kind: ElectionKind,
        partitions: &[TopicPartition],
        within: Duration,
    ) -> Result<Response<Vec<PartitionOutcome>>, WireError> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for TopicPartition { topic, partition } in partitions {
            by_topic.entry(topic).or_default().push(*partition);
        }

        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic(topic_name(topic))
                .with_partitions(partitions)
        });
        let kind = match kind {
            ElectionKind::Preferred => 0,
            ElectionKind::Unclean => 1,
        };

        let request = ElectLeadersRequest::default()
            .with_election_type(kind)
            .with_topic_partitions(Some(topics.collect()))
            .with_timeout_ms(millis(within));
        self.call(Api::ElectLeaders, &request, decode_elect, within)
            .await
    }
}

/// Converts the caller's time limit to the milliseconds of a request's timeout field, so that
/// Kafka's controller gives up when the caller does.
pub fn millis(within: Duration) -> i32 {
    i32::try_from(within.as_millis()).unwrap_or(i32::MAX)
}

/// Copies a name into the type that the requests of `kafka-protocol` need.
pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

pub(super) fn decode_reassign(
    reader: &mut Reader,
    version: i16,
) -> Result<Decoded<Vec<PartitionOutcome>>, Malformed> {
    let throttle_ms = reader.i32()?;
    if version >= 1 {
        let _allow_replication_factor_change = reader.bool()?;
    }

    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    let body = outcomes(reader)?;
    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body,
    })
}

pub(super) fn decode_elect(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<PartitionOutcome>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let body = outcomes(reader)?;
    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message: None,
        body,
    })
}

/// Decodes the outcome for each partition. The responses to `AlterPartitionReassignments` and
/// `ElectLeaders` have the same format for them.
fn outcomes(reader: &mut Reader) -> Result<Vec<PartitionOutcome>, Malformed> {
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let outcomes = r.array(8, |r| {
            let partition = TopicPartition::new(&topic, r.i32()?);
            let error = ResponseError::try_from_code(r.i16()?);
            let message = r.nullable_string()?;
            r.tags()?;
            Ok(PartitionOutcome {
                partition,
                error,
                message,
            })
        })?;

        r.tags()?;
        Ok(outcomes)
    })?;

    Ok(topics.into_iter().flatten().collect())
}

pub(super) fn decode_reassignments(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<Reassigning>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    let topics = reader.array(3, |r| {
        let topic = r.string()?;
        let partitions = r.array(8, |r| {
            let partition = TopicPartition::new(&topic, r.i32()?);
            let replicas = r.node_ids()?;
            let adding = r.node_ids()?;
            let removing = r.node_ids()?;
            r.tags()?;
            Ok(Reassigning {
                partition,
                replicas,
                adding,
                removing,
            })
        })?;

        r.tags()?;
        Ok(partitions)
    })?;

    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body: topics.into_iter().flatten().collect(),
    })
}
