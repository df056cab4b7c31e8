//! Tests the TCP client and the actuator with a fake broker.

use kafka_protocol::messages::{
    AlterPartitionReassignmentsResponse, ListPartitionReassignmentsResponse, MetadataResponse,
    TopicName, UnregisterBrokerResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use tokio::sync::mpsc;
use uuid::Uuid;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::probe::describe_cluster;
use crate::wire::fake_broker::{FakeBroker, Peer, ReceivedRequest};
use crate::wire::{AccessMode, Api, Endpoint, Options};
use crate::{KafkaOptions, TcpNetwork};
use tanist_kafka_operations::timing::PollIntervals;
use tanist_kafka_operations::{ApplyError, Client, ReadSizes, StepSender};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Listener, PartitionId, Term, TopicId};
use tanist_model::basics::node_role::NodeRole;
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::{Action, Move, Precondition, Step, StepCondition};

const TERM: Term = Term(3);

/// Returns a response with one partition that is led by the first of its two replicas.
fn metadata() -> MetadataResponse {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };
    let partition = MetadataResponsePartition::default()
        .with_leader_id(BrokerId(1))
        .with_leader_epoch(7)
        .with_replica_nodes(vec![BrokerId(1), BrokerId(2)])
        .with_isr_nodes(vec![BrokerId(1), BrokerId(2)]);

    let topic = MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_static_str("orders"))))
        .with_topic_id(Uuid::from_bytes([1; 16]))
        .with_partitions(vec![partition]);
    MetadataResponse::default()
        .with_cluster_id(Some(StrBytes::from_static_str("c")))
        .with_topics(vec![topic])
}

fn reassigned() -> AlterPartitionReassignmentsResponse {
    use kafka_protocol::messages::alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    };
    let topic = ReassignableTopicResponse::default()
        .with_name(TopicName(StrBytes::from_static_str("orders")))
        .with_partitions(vec![ReassignablePartitionResponse::default()]);
    AlterPartitionReassignmentsResponse::default().with_responses(vec![topic])
}

fn response_to(request: &ReceivedRequest, body: &impl Encodable) -> Vec<u8> {
    let mut bytes = bytes::BytesMut::from(&[0_u8][..]);
    body.encode(&mut bytes, request.version).unwrap();
    bytes.to_vec()
}

/// Applies a `ReorderAndElect` step. The node's role is `first`, and changes to `then` when the
/// fake broker receives the reorder request. Returns the keys of the received requests and the
/// result of the step.
async fn apply_with_role_change(
    first: NodeRole,
    then: NodeRole,
) -> (Vec<i16>, Result<StepStatus, ApplyError>) {
    let (roles, role) = watch::channel(first);
    let (keys, mut received) = mpsc::unbounded_channel();
    let address = Arc::new(OnceLock::<Endpoint>::new());
    let own_address = Arc::clone(&address);
    let broker = FakeBroker::start(move |mut peer| {
        let roles = roles.clone();
        let keys = keys.clone();
        let address = own_address.get().unwrap().clone();
        async move {
            peer.negotiate().await;
            while let Some(request) = peer.request().await {
                if request.key == Api::DescribeCluster.key() {
                    // The header and the throttle time. The fake broker stands for b1 and b2.
                    let mut body = bytes::BytesMut::from(&[0_u8; 5][..]);
                    describe_cluster(&mut body, &[address.clone(), address.clone()]);
                    peer.respond(request.correlation, &body).await;
                    continue;
                }

                // The step reads the settings and the metadata at the same time, so these two
                // requests have no fixed order. Ignore the one for the settings: the step must go
                // on without a response to it.
                if request.key == Api::DescribeConfigs.key() {
                    continue;
                }

                keys.send(request.key).unwrap();
                let body = if request.key == Api::Metadata.key() {
                    response_to(&request, &metadata())
                } else if request.key == Api::ListPartitionReassignments.key() {
                    response_to(&request, &ListPartitionReassignmentsResponse::default())
                } else if request.key == Api::AlterPartitionReassignments.key() {
                    roles.send_replace(then);
                    response_to(&request, &reassigned())
                } else {
                    return;
                };

                peer.respond(request.correlation, &body).await;
            }
        }
    })
    .await;

    address.set(broker.endpoint.clone()).unwrap();
    let options = KafkaOptions {
        role,
        ..KafkaOptions::new(
            vec![broker.endpoint.clone()],
            Options::new(AccessMode::ReadWrite),
        )
    };
    let network = TcpNetwork::new(options, mpsc::channel(1).0, CancellationToken::new());
    let client = Client::new(
        network,
        PollIntervals::default(),
        ReadSizes::default(),
        Listener::clients(),
    );
    client.find_brokers().await.unwrap();
    let actuator = StepSender::new(client);

    let partition_move = Move {
        partitions: [PartitionId {
            topic: TopicId([1; 16]),
            number: 0,
        }]
        .into_iter()
        .collect(),
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(7),
        old_replicas: vec![BrokerId(1), BrokerId(2)],
        new_replicas: vec![BrokerId(2), BrokerId(1)],
        new_leader: BrokerId(2),
    };

    let preconditions = vec![Precondition::StillUnreachable(BrokerId(1))];
    let step = Step {
        number: 1,
        when: StepCondition::Immediately,
        action: Action::ReorderAndElect {
            moves: vec![partition_move],
        },
        preconditions,
    };

    let result = actuator
        .apply(&step, TERM, Duration::from_secs(20))
        .await
        .result;
    received.close();
    (
        std::iter::from_fn(|| received.try_recv().ok()).collect(),
        result,
    )
}

#[tokio::test]
async fn election_is_not_sent_after_a_term_change() {
    let [metadata, list, reorder, elect] = [3, 46, 45, 43];
    let leader = NodeRole::Leader(TERM);
    let (sent, result) = apply_with_role_change(leader, leader).await;
    assert_eq!(sent, [metadata, list, reorder, elect], "{result:?}");
    for then in [
        NodeRole::Leaderless(Term(4)),
        NodeRole::Follower {
            leader: tanist_model::basics::ids::NodeId(2),
            term: Term(4),
        },
        NodeRole::Leader(Term(5)),
    ] {
        let (sent, result) = apply_with_role_change(leader, then).await;
        assert_eq!(sent, [metadata, list, reorder], "{then:?}: {result:?}");
        // The reorder was sent, so the result of the step must be read back.
        assert!(
            matches!(result, Err(ApplyError::NoResponse(_))),
            "{then:?}: {result:?}"
        );
    }
}

#[tokio::test]
async fn nothing_is_sent_for_an_old_term() {
    let other_term = NodeRole::Leaderless(Term(4));
    assert_eq!(
        apply_with_role_change(other_term, other_term).await,
        (Vec::new(), Err(ApplyError::Deposed(TERM)))
    );
}

/// Applies a step that unregisters b2. The fake broker b2 handles each connection with `script`.
/// Returns whether b1 has received the request, and the result of the step.
async fn unregister<F: Future<Output = ()> + Send + 'static>(
    script: fn(Peer) -> F,
) -> (bool, Result<StepStatus, ApplyError>) {
    let failed = FakeBroker::start(script).await;
    let addresses = Arc::new(OnceLock::<[Endpoint; 2]>::new());
    let was_sent = Arc::new(AtomicBool::new(false));
    let shared = (Arc::clone(&addresses), Arc::clone(&was_sent));
    let healthy = FakeBroker::start(move |mut peer| {
        let (addresses, was_sent) = shared.clone();
        async move {
            peer.negotiate().await;
            while let Some(request) = peer.request().await {
                let body = if request.key == Api::DescribeCluster.key() {
                    let mut body = bytes::BytesMut::from(&[0_u8; 5][..]);
                    describe_cluster(&mut body, addresses.get().unwrap());
                    body.to_vec()
                } else {
                    assert_eq!(request.key, Api::UnregisterBroker.key());
                    was_sent.store(true, Ordering::SeqCst);
                    response_to(&request, &UnregisterBrokerResponse::default())
                };
                peer.respond(request.correlation, &body).await;
            }
        }
    })
    .await;
    addresses
        .set([healthy.endpoint.clone(), failed.endpoint.clone()])
        .unwrap();

    let options = KafkaOptions {
        role: watch::channel(NodeRole::Leader(TERM)).1,
        ..KafkaOptions::new(
            vec![healthy.endpoint.clone()],
            Options::new(AccessMode::ReadWrite),
        )
    };
    let network = TcpNetwork::new(options, mpsc::channel(1).0, CancellationToken::new());
    let client = Client::new(
        network,
        PollIntervals::default(),
        ReadSizes::default(),
        Listener::clients(),
    );
    client.find_brokers().await.unwrap();

    let step = Step {
        number: 1,
        when: StepCondition::Immediately,
        action: Action::Unregister {
            broker: BrokerId(2),
        },
        preconditions: Vec::new(),
    };
    let applied = StepSender::new(client)
        .apply(&step, TERM, Duration::from_secs(20))
        .await;
    (was_sent.load(Ordering::SeqCst), applied.result)
}

#[tokio::test]
async fn broker_that_hangs_or_closes_is_unregistered() {
    for (was_sent, result) in [
        unregister(Peer::hang).await,
        unregister(|peer| async { peer.reset() }).await,
    ] {
        assert!(was_sent && result.is_ok(), "{result:?}");
    }
}

#[tokio::test]
async fn broker_that_responds_slowly_stays_registered() {
    let (was_sent, result) = unregister(|mut peer| async move {
        tokio::time::sleep(Duration::from_millis(400)).await;
        peer.negotiate().await;
        peer.hang().await;
    })
    .await;

    assert!(!was_sent, "{result:?}");
    assert!(matches!(result, Err(ApplyError::Stale(_))), "{result:?}");
}

#[tokio::test]
async fn broker_that_responds_with_an_error_stays_registered() {
    let (was_sent, result) = unregister(|mut peer| async move {
        let request = peer.request().await.unwrap();
        // ILLEGAL_SASL_STATE, no versions and no throttle: the listener wants authentication.
        peer.respond(request.correlation, &[0, 34, 1, 0, 0, 0, 0, 0])
            .await;
        peer.hang().await;
    })
    .await;

    assert!(!was_sent, "{result:?}");
    assert!(
        matches!(result, Err(ApplyError::MayBeAlive(_))),
        "{result:?}"
    );
}
