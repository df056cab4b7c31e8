//! Sends the requests of a test script to a real controller.

use super::batch_runner::CALL_TIMEOUT;
use super::metadata_log::MetadataLog;
use crate::LabRequests;
use crate::differential::ScriptRequest;
use crate::differential::request::HeartbeatEpoch;
use tanist_kafka_client::wire::{
    Configured, Connection, Order, PartitionOutcome, ResponseError, TopicPartition, WireError,
};
use tanist_kafka_operations::ReplicationFactorChange;
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::plan::TopicToCreate;

/// No broker has had an epoch this far ahead of its current one.
const UNUSED_EPOCH_DISTANCE: i64 = 1_000_000;

/// Sends one request about a topic. Returns `ok`, the name of Kafka's error, or `no response`.
pub(super) async fn send_and_name_result(
    controller: &Connection,
    metadata_log: &MetadataLog,
    topic: String,
    request: &ScriptRequest,
) -> String {
    let partition = TopicPartition::new(topic.clone(), 0);
    match request {
        ScriptRequest::Elect(kind) => outcome(
            controller
                .elect(*kind, &[partition], CALL_TIMEOUT)
                .await
                .map(|response| response.body),
        ),
        ScriptRequest::Reassign {
            replicas,
            factor_change,
        } => {
            let replicas = replicas
                .as_ref()
                .map(|ids| ids.iter().map(|id| id.0).collect());
            let order = Order {
                partition,
                replicas,
            };
            outcome(
                controller
                    .reassign(&[order], *factor_change, CALL_TIMEOUT)
                    .await
                    .map(|response| response.body),
            )
        }
        ScriptRequest::ReassignTogether(lists) => {
            let order = |ids: &Vec<BrokerId>| Order {
                partition: partition.clone(),
                replicas: Some(ids.iter().map(|id| id.0).collect()),
            };
            let changes = ReplicationFactorChange::Allowed;
            let orders = lists.each_ref().map(order);
            outcome(
                controller
                    .reassign(&orders, changes, CALL_TIMEOUT)
                    .await
                    .map(|response| response.body),
            )
        }
        ScriptRequest::CreateTopic(replicas) => {
            let Ok(name) = topic.parse() else {
                return format!("{topic:?} is not the name of a topic");
            };
            let settings = [("min.insync.replicas".to_owned(), "2".to_owned())].into();
            let topic = TopicToCreate {
                name,
                replicas: vec![replicas.clone()],
                settings,
            };
            let created = controller.create_topics(&[topic], CALL_TIMEOUT).await;
            response_name(
                created.map(|response| response.body.first().and_then(|outcome| outcome.error)),
            )
        }
        ScriptRequest::DeleteTopic => {
            let deleted = controller.delete_topics(&[topic], CALL_TIMEOUT).await;
            response_name(deleted.map(|response| response.body))
        }
        ScriptRequest::Fence(broker, incarnation) => {
            fence(controller, metadata_log, *broker, *incarnation).await
        }
        ScriptRequest::ThrottleAllReplicas => {
            let sides = [
                "leader.replication.throttled.replicas",
                "follower.replication.throttled.replicas",
            ];
            alter(
                controller,
                &Configured::Topic(topic),
                &sides.map(|side| (side, Some("*"))),
            )
            .await
        }
        ScriptRequest::SetLeaderThrottleRate(broker, per_s) => {
            let per_s = per_s.map(|per_s| per_s.to_string());
            let rate = [("leader.replication.throttled.rate", per_s.as_deref())];
            alter(controller, &Configured::Broker(broker.0), &rate).await
        }
        ScriptRequest::Unregister(broker) => response_name(
            controller
                .unregister(broker.0, CALL_TIMEOUT)
                .await
                .map(|_| None),
        ),
    }
}

async fn alter(
    controller: &Connection,
    resource: &Configured,
    settings: &[(&str, Option<&str>)],
) -> String {
    let altered = controller.alter(resource, settings, CALL_TIMEOUT).await;
    response_name(altered.map(|response| response.body.first().and_then(|outcome| outcome.error)))
}

async fn fence(
    controller: &Connection,
    metadata_log: &MetadataLog,
    broker: BrokerId,
    incarnation: HeartbeatEpoch,
) -> String {
    let current = metadata_log.broker_epoch(broker).unwrap_or_default();
    let epoch = match incarnation {
        HeartbeatEpoch::Current => current,
        HeartbeatEpoch::Older => current - 1,
        HeartbeatEpoch::Newer => current + UNUSED_EPOCH_DISTANCE,
    };
    let offset = match controller.quorum(CALL_TIMEOUT).await {
        Ok(quorum) => quorum.body.high_watermark.unwrap_or_default(),
        Err(error) => return response_name(Err(error)),
    };

    response_name(
        controller
            .fence(broker.0, epoch, offset, CALL_TIMEOUT)
            .await
            .map(|_| None),
    )
}

fn outcome(response: Result<Vec<PartitionOutcome>, WireError>) -> String {
    response_name(response.map(|outcomes| outcomes.iter().find_map(|outcome| outcome.error)))
}

fn response_name(response: Result<Option<ResponseError>, WireError>) -> String {
    match response {
        Ok(None) => "ok".to_owned(),
        Ok(Some(code)) => code.to_string(),
        Err(error) => error
            .code()
            .map_or_else(|| "no response".to_owned(), |code| code.to_string()),
    }
}
