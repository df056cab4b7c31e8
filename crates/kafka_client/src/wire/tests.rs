//! Tests connections with fake brokers that send invalid responses, hang or close the connection.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fake_broker::{FakeBroker, Peer, all_versions, frame};
use super::samples::samples;
use super::{
    AccessMode, Api, CloseReason, Connection, Endpoint, Obstacle, Options, ResponseError, Sent,
    TopicFilter, TopicPartition, WireError,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, ElectLeadersRequest, FetchRequest, RequestHeader,
};
use kafka_protocol::protocol::Decodable;
use strum::IntoEnumIterator as _;
use tanist_kafka_operations::FetchedEpochEnd;
use tanist_model::basics::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use tokio::io::AsyncWriteExt;
use uuid::Uuid;

const SHORT: Duration = Duration::from_millis(200);
const LONG: Duration = Duration::from_secs(10);

/// An empty `DescribeLogDirs` response: header tags, throttle time, no error, no directories, tags.
const NO_DIRS: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 1, 0];

async fn open(broker: &FakeBroker) -> Connection {
    Connection::open(&broker.endpoint, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap()
}

/// Starts a fake broker that negotiates versions and then runs `then`.
async fn negotiated<F>(then: impl Fn(Peer) -> F + Send + Sync + Clone + 'static) -> FakeBroker
where
    F: Future<Output = ()> + Send + 'static,
{
    FakeBroker::start(move |mut peer| {
        let then = then.clone();
        async move {
            peer.negotiate().await;
            then(peer).await;
        }
    })
    .await
}

#[tokio::test]
async fn response_that_arrives_byte_by_byte_is_read() {
    let broker = negotiated(|mut peer| async move {
        let request = peer.request().await.unwrap();
        for byte in frame(request.correlation, &NO_DIRS) {
            peer.stream.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        peer.hang().await;
    })
    .await;
    let response = open(&broker).await.log_dirs(LONG).await.unwrap();
    assert_eq!(response.body, vec![]);
    assert_eq!(response.throttled_for, None);
}

#[tokio::test]
async fn two_responses_in_one_packet_reach_their_callers() {
    let broker = negotiated(|mut peer| async move {
        let first = peer.request().await.unwrap();
        let second = peer.request().await.unwrap();
        let throttled = [0, 0, 0, 0, 7, 0, 0, 1, 0];
        let both = [
            frame(first.correlation, &NO_DIRS),
            frame(second.correlation, &throttled),
        ]
        .concat();
        peer.stream.write_all(&both).await.unwrap();
        peer.hang().await;
    })
    .await;

    let connection = open(&broker).await;
    let (first, second) = tokio::join!(connection.log_dirs(LONG), connection.log_dirs(LONG));
    assert_eq!(first.unwrap().throttled_for, None);
    assert_eq!(
        second.unwrap().throttled_for,
        Some(Duration::from_millis(7))
    );
}

#[tokio::test]
async fn response_to_another_request_closes_the_connection() {
    let broker = negotiated(|mut peer| async move {
        let request = peer.request().await.unwrap();
        peer.respond(request.correlation + 1, &NO_DIRS).await;
        peer.hang().await;
    })
    .await;
    let connection = open(&broker).await;
    let error = connection.log_dirs(LONG).await.unwrap_err();
    assert!(
        matches!(
            error,
            WireError::Malformed {
                api: Api::DescribeLogDirs,
                ..
            }
        ),
        "{error}"
    );

    assert_eq!(error.sent(), Sent::Maybe);
    assert!(matches!(
        connection.closed().await.reason,
        CloseReason::Violation(_)
    ));
}

#[tokio::test]
async fn unexpected_response_closes_the_connection() {
    let broker = negotiated(|mut peer| async move {
        peer.respond(99, &NO_DIRS).await;
        peer.hang().await;
    })
    .await;
    assert!(matches!(
        open(&broker).await.closed().await.reason,
        CloseReason::Violation(_)
    ));
}

#[tokio::test]
async fn too_long_response_closes_the_connection() {
    for length in [i32::MAX, (16 << 20) + 1, -1, 3] {
        let broker = negotiated(move |mut peer| async move {
            peer.request().await.unwrap();
            peer.stream.write_all(&length.to_be_bytes()).await.unwrap();
            peer.hang().await;
        })
        .await;
        let connection = open(&broker).await;
        let error = connection.log_dirs(LONG).await.unwrap_err();
        assert!(
            matches!(error, WireError::Malformed { .. }),
            "{length}: {error}"
        );
    }
}

#[tokio::test]
async fn reset_during_a_response_is_reported_at_once() {
    let broker = negotiated(|mut peer| async move {
        let request = peer.request().await.unwrap();
        let whole = frame(request.correlation, &NO_DIRS);
        peer.stream.write_all(&whole[..9]).await.unwrap();
        peer.reset();
    })
    .await;
    let connection = open(&broker).await;
    let error = connection.log_dirs(LONG).await.unwrap_err();

    assert!(
        matches!(
            error,
            WireError::Closed {
                sent: Sent::Maybe,
                reason: CloseReason::Reset,
                ..
            }
        ),
        "{error}"
    );

    assert_eq!(connection.closed().await.reason, CloseReason::Reset);
    let after = connection.log_dirs(LONG).await.unwrap_err();
    assert!(
        matches!(after, WireError::Closed { sent: Sent::No, .. }),
        "{after}"
    );
}

#[tokio::test]
async fn closed_connection_reports_whether_it_ended_or_was_reset() {
    let fin = negotiated(|peer| async move { drop(peer) }).await;
    assert_eq!(
        open(&fin).await.closed().await.reason,
        CloseReason::Finished
    );
    let rst = negotiated(|peer| async move { peer.reset() }).await;
    assert_eq!(open(&rst).await.closed().await.reason, CloseReason::Reset);
}

#[tokio::test]
async fn late_response_is_not_taken_for_that_of_the_next_request() {
    let broker = negotiated(|mut peer| async move {
        let first = peer.request().await.unwrap();
        let second = peer.request().await.unwrap();
        peer.respond(first.correlation, &[1, 2, 3]).await;
        peer.respond(second.correlation, &NO_DIRS).await;
        peer.hang().await;
    })
    .await;
    let connection = open(&broker).await;
    let error = connection.log_dirs(SHORT).await.unwrap_err();
    assert!(
        matches!(error, WireError::NoResponse { within: SHORT, .. }),
        "{error}"
    );

    assert_eq!(connection.log_dirs(LONG).await.unwrap().body, vec![]);
}

#[tokio::test]
async fn request_behind_a_blocked_one_is_not_sent() {
    let broker = negotiated(|peer| async move {
        // Keep the socket open without reading, so that its buffers fill up.
        std::future::pending::<()>().await;
        drop(peer);
    })
    .await;
    let options = Options::new(AccessMode::ReadWrite);
    let connection = Connection::open(&broker.endpoint, &options).await.unwrap();
    let large = vec!["g".repeat(1 << 10); 12 << 10];
    let first = connection.commits(&large, SHORT).await.unwrap_err();
    assert!(matches!(first, WireError::NoResponse { .. }), "{first}");
    let second = connection.log_dirs(SHORT).await.unwrap_err();

    assert!(
        matches!(
            second,
            WireError::Unreachable {
                why: Obstacle::NeverItsTurn,
                ..
            }
        ),
        "{second}"
    );

    assert_eq!(second.sent(), Sent::No);
}

#[tokio::test]
async fn closed_port_is_reported_as_refused() {
    let broker = FakeBroker::start(|peer| peer.hang()).await;
    let endpoint = broker.endpoint.clone();
    drop(broker);
    let closed = async {
        // The port closes when the task of the fake broker has ended.
        while tokio::net::TcpStream::connect((endpoint.host.as_str(), endpoint.port))
            .await
            .is_ok()
        {
            tokio::task::yield_now().await;
        }
    };

    tokio::time::timeout(LONG, closed).await.unwrap();
    let error = Connection::open(&endpoint, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap_err();
    assert_eq!(
        error,
        WireError::Unreachable {
            peer: endpoint,
            why: Obstacle::Refused
        }
    );

    assert_eq!(error.sent(), Sent::No);
}

#[tokio::test]
async fn unknown_host_name_is_unreachable() {
    let nowhere = Endpoint::new("broker.invalid", 9092);
    let error = Connection::open(&nowhere, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap_err();
    assert!(matches!(error, WireError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn connection_closed_before_first_response_is_reported_as_limit() {
    let broker = FakeBroker::start(|mut peer| async move {
        peer.request().await;
    })
    .await;
    let error = Connection::open(&broker.endpoint, &Options::new(AccessMode::ReadOnly))
        .await
        .unwrap_err();
    assert!(matches!(error, WireError::ClosedEarly { .. }), "{error}");
}

#[tokio::test]
async fn opening_times_out_if_the_broker_hangs() {
    let broker = FakeBroker::start(|peer| peer.hang()).await;
    let options = Options {
        connect_within: SHORT,
        ..Options::new(AccessMode::ReadOnly)
    };
    let error = Connection::open(&broker.endpoint, &options)
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            WireError::NoResponse {
                api: Api::ApiVersions,
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn api_versions_request_falls_back_to_version_0() {
    let broker = FakeBroker::start(|mut peer| async move {
        let newest = peer.request().await.unwrap();
        assert_eq!((newest.key, newest.version), (18, 3));
        peer.respond(newest.correlation, &[0, 35, 0, 0, 0, 0]).await;
        let oldest = peer.request().await.unwrap();
        assert_eq!(oldest.version, 0);
        // One request: Metadata, versions 0 to 12.
        peer.respond(oldest.correlation, &[0, 0, 0, 0, 0, 1, 0, 3, 0, 0, 0, 12])
            .await;
        peer.hang().await;
    })
    .await;

    let connection = open(&broker).await;
    assert_eq!(connection.features().agreed(Api::Metadata), Some(12));
    let error = connection.log_dirs(LONG).await.unwrap_err();
    assert!(
        matches!(error, WireError::Unsupported { theirs: None, .. }),
        "{error}"
    );
    assert_eq!(error.sent(), Sent::No);
}

#[tokio::test]
async fn request_without_common_version_is_unsupported() {
    let broker = FakeBroker::start(|mut peer| async move {
        let request = peer.request().await.unwrap();
        // Metadata in versions 0 to 11, which Tanist does not support.
        peer.respond(
            request.correlation,
            &[0, 0, 2, 0, 3, 0, 0, 0, 11, 0, 0, 0, 0, 0, 0],
        )
        .await;
        peer.hang().await;
    })
    .await;

    let error = open(&broker)
        .await
        .metadata(TopicFilter::All, LONG)
        .await
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "{} does not support Metadata in versions 12-12; it supports 0-11",
            broker.endpoint
        )
    );
}

#[tokio::test]
async fn read_only_connection_refuses_requests_that_change_kafka() {
    let broker = negotiated(|mut peer| async move {
        // Any request that arrives closes the connection, and the test fails.
        peer.request().await;
    })
    .await;
    let connection = open(&broker).await;
    let mut refused = vec![
        connection
            .elect(super::ElectionKind::Preferred, &[], LONG)
            .await
            .unwrap_err(),
        connection
            .reassign(&[], super::ReplicationFactorChange::Forbidden, LONG)
            .await
            .unwrap_err(),
        connection.unregister(1, LONG).await.unwrap_err(),
        connection.create_topics(&[], LONG).await.unwrap_err(),
        connection
            .create_partitions("t", 2, &[], LONG)
            .await
            .unwrap_err(),
        connection
            .alter(&super::Configured::Broker(1), &[], LONG)
            .await
            .unwrap_err(),
    ];

    let body = kafka_protocol::messages::ApiVersionsRequest::default();
    for api in [
        Api::Produce,
        Api::DeleteTopics,
        Api::AlterUserScramCredentials,
        Api::BrokerHeartbeat,
    ] {
        refused.push(
            connection
                .call(api, &body, super::versions::read, LONG)
                .await
                .unwrap_err(),
        );
    }

    let changing = Api::iter()
        .filter(|api| api.touch() == super::Touch::Changes)
        .count();
    assert_eq!(
        refused.len(),
        changing,
        "a request that changes Kafka is missing from this test"
    );
    for error in refused {
        assert!(matches!(error, WireError::ReadOnly { .. }), "{error}");
    }

    assert_eq!(connection.closed_already(), None);
}

#[tokio::test]
async fn missing_permission_is_reported_as_denied() {
    let broker = negotiated(|mut peer| async move {
        for code in [31, 41] {
            let request = peer.request().await.unwrap();
            peer.respond(request.correlation, &[0, 0, 0, 0, 0, 0, code, 1, 0])
                .await;
        }
        peer.hang().await;
    })
    .await;

    let connection = open(&broker).await;
    let denied = connection.log_dirs(LONG).await.unwrap_err();
    assert!(
        matches!(
            denied,
            WireError::Denied {
                code: ResponseError::ClusterAuthorizationFailed,
                ..
            }
        ),
        "{denied}"
    );

    let refused = connection.log_dirs(LONG).await.unwrap_err();
    assert!(
        matches!(
            refused,
            WireError::Refused {
                code: ResponseError::NotController,
                ..
            }
        ),
        "{refused}"
    );
}

#[tokio::test]
async fn response_with_extra_bytes_is_refused() {
    let broker = negotiated(|mut peer| async move {
        let request = peer.request().await.unwrap();
        peer.respond(request.correlation, &[NO_DIRS.as_slice(), &[0]].concat())
            .await;
        peer.hang().await;
    })
    .await;
    let error = open(&broker).await.log_dirs(LONG).await.unwrap_err();
    assert!(matches!(error, WireError::Malformed { .. }), "{error}");
}

#[tokio::test]
async fn dropped_connection_closes_the_socket() {
    let (seen_close, mut closed) = tokio::sync::mpsc::channel(1);
    let broker = negotiated(move |mut peer| {
        let seen_close = seen_close.clone();
        async move {
            assert!(peer.request().await.is_none());
            seen_close.send(()).await.unwrap();
        }
    })
    .await;

    let connection = open(&broker).await;
    let end = connection.closed();
    drop(connection);
    assert_eq!(end.await.reason, CloseReason::Ours);
    tokio::time::timeout(LONG, closed.recv())
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn ping_sends_a_new_request() {
    let broker = negotiated(|mut peer| async move {
        let request = peer.request().await.unwrap();
        assert_eq!(request.key, Api::ApiVersions.key());
        peer.respond(request.correlation, &all_versions()).await;
        peer.hang().await;
    })
    .await;
    open(&broker).await.ping(LONG).await.unwrap();
}

/// Starts a fake broker that responds with the sample of `api`, and passes on the decoded requests.
async fn responding_with_sample<R: Decodable + Send + 'static>(
    api: Api,
) -> (FakeBroker, tokio::sync::mpsc::UnboundedReceiver<R>) {
    let (sender, requests) = tokio::sync::mpsc::unbounded_channel();
    let broker = negotiated(move |mut peer| {
        let sender = sender.clone();
        async move {
            let sample = samples()
                .into_iter()
                .find(|sample| sample.api == api)
                .unwrap();
            while let Some(mut request) = peer.request().await {
                RequestHeader::decode(&mut request.bytes, 2).unwrap();
                let body = R::decode(&mut request.bytes, request.version).unwrap();
                sender.send(body).unwrap();
                peer.respond(request.correlation, &sample.bytes).await;
            }
        }
    })
    .await;

    (broker, requests)
}

#[tokio::test]
async fn epoch_ends_are_fetched_beyond_all_records() {
    let (broker, mut requests) = responding_with_sample::<FetchRequest>(Api::Fetch).await;
    let topic = TopicId(Uuid::from_u128(9).into_bytes());
    let id = |number| PartitionId { topic, number };
    let epochs = [0, 1, 2, 3].map(|number| (id(number), LeaderEpoch(5)));

    let response = open(&broker).await.epoch_ends(&epochs, LONG).await.unwrap();
    let found = FetchedEpochEnd {
        end: Offset(77),
        high_watermark: Offset(70),
    };
    assert_eq!(
        response.body,
        [
            (id(0), Ok(found)),
            (id(1), Err(ResponseError::OffsetOutOfRange))
        ]
    );

    // The request must not carry a broker's ID. A leader would mistake it for a fetch of that
    // follower, and record its progress.
    let request = requests.recv().await.unwrap();
    assert_eq!(request.replica_id.0, -1);
    assert_eq!(request.session_epoch, -1);
    assert_eq!(request.max_wait_ms, 0);
    assert_eq!(request.topics[0].topic_id, Uuid::from_u128(9));

    let partition = &request.topics[0].partitions[1];
    assert_eq!(partition.partition, 1);
    assert_eq!(partition.fetch_offset, i64::MAX);
    assert_eq!(partition.last_fetched_epoch, 5);
    assert_eq!(partition.current_leader_epoch, -1);
}

#[tokio::test]
async fn transactions_of_a_denied_partition_stay_unknown() {
    let (broker, mut requests) =
        responding_with_sample::<DescribeProducersRequest>(Api::DescribeProducers).await;
    let name = |number| TopicPartition::new("t", number);

    let connection = open(&broker).await;
    let response = connection
        .open_transactions(&[0, 1, 2].map(name), LONG)
        .await
        .unwrap();
    assert_eq!(
        response.body,
        [
            (name(0), BTreeSet::from([Offset(60)])),
            (name(1), BTreeSet::new())
        ]
    );

    let request = requests.recv().await.unwrap();
    assert_eq!(request.topics[0].partition_indexes, [0, 1, 2]);
}

#[tokio::test]
async fn unclean_election_covers_only_named_partitions() {
    let (broker, mut requests) =
        responding_with_sample::<ElectLeadersRequest>(Api::ElectLeaders).await;
    let connection = Connection::open(&broker.endpoint, &Options::new(AccessMode::ReadWrite))
        .await
        .unwrap();
    let unclean = super::ElectionKind::Unclean;

    connection
        .elect(unclean, &[TopicPartition::new("t", 4)], LONG)
        .await
        .unwrap();
    let request = requests.recv().await.unwrap();
    assert_eq!(request.election_type, 1);
    assert_eq!(request.topic_partitions.unwrap()[0].partitions, [4]);

    // An empty list must not be sent as null, which Kafka takes to mean all partitions of the
    // cluster.
    connection.elect(unclean, &[], LONG).await.unwrap();
    let request = requests.recv().await.unwrap();
    assert_eq!(request.topic_partitions, Some(Vec::new()));
}
