//! Tests the decoders with responses from `kafka-protocol`, with corrupted responses and with
//! random bytes.
//!
//! If a decoder allocates as much memory as an invalid length claims, the test process aborts.

use bytes::Bytes;
use expect_test::{Expect, expect};
use proptest::prelude::*;
use strum::IntoEnumIterator as _;

use super::connection::{Decoded, Decoder, read_response};
use super::reader::Malformed;
use super::samples::{Sample, nodes_allowing, samples};
use super::{
    Api, Operation, acls, admin, cluster, fetch, groups, leader_epochs, log_dirs, metadata,
    offsets, quorum, reassignments, sasl, topics, versions,
};

const LAB_REQUESTS: [Api; 4] = [
    Api::Produce,
    Api::DeleteTopics,
    Api::AlterUserScramCredentials,
    Api::BrokerHeartbeat,
];

fn read(api: Api, version: i16, bytes: Bytes) -> Result<String, Malformed> {
    fn decode_to_text<T: std::fmt::Debug>(
        api: Api,
        version: i16,
        bytes: Bytes,
        decode: Decoder<T>,
    ) -> Result<String, Malformed> {
        let Decoded {
            throttle_ms,
            error,
            message,
            body,
        } = read_response(api, version, bytes, decode)?;
        Ok(format!(
            "{body:?} throttle={throttle_ms} error={error:?} message={message:?}"
        ))
    }

    match api {
        Api::ApiVersions => decode_to_text(api, version, bytes, versions::read),
        Api::SaslHandshake => decode_to_text(api, version, bytes, sasl::decode_handshake),
        Api::SaslAuthenticate => decode_to_text(api, version, bytes, sasl::decode_authenticate),
        Api::Metadata => decode_to_text(api, version, bytes, metadata::decode),
        Api::DescribeTopicPartitions => decode_to_text(api, version, bytes, topics::decode),
        Api::DescribeCluster => decode_to_text(api, version, bytes, cluster::decode),
        Api::DescribeQuorum => decode_to_text(api, version, bytes, quorum::decode),
        Api::ListOffsets => decode_to_text(api, version, bytes, offsets::decode),
        Api::Fetch => decode_to_text(api, version, bytes, fetch::decode_epoch_ends),
        Api::DescribeProducers => decode_to_text(api, version, bytes, fetch::decode_transactions),
        Api::DescribeLogDirs => decode_to_text(api, version, bytes, log_dirs::decode),
        Api::ListPartitionReassignments => {
            decode_to_text(api, version, bytes, reassignments::decode_reassignments)
        }
        Api::DescribeConfigs => decode_to_text(api, version, bytes, admin::decode_settings),
        Api::OffsetForLeaderEpoch => decode_to_text(api, version, bytes, leader_epochs::decode),
        Api::DescribeAcls => decode_to_text(api, version, bytes, acls::decode),
        Api::ListGroups => decode_to_text(api, version, bytes, groups::decode_groups),
        Api::OffsetFetch => decode_to_text(api, version, bytes, groups::decode_commits),
        Api::DescribeGroups => decode_to_text(api, version, bytes, groups::decode_classic_members),
        Api::ConsumerGroupDescribe => decode_to_text(api, version, bytes, groups::decode_members),
        Api::CreateTopics => decode_to_text(api, version, bytes, admin::decode_create),
        Api::CreatePartitions => {
            decode_to_text(api, version, bytes, admin::decode_create_partitions)
        }
        Api::ElectLeaders => decode_to_text(api, version, bytes, reassignments::decode_elect),
        Api::AlterPartitionReassignments => {
            decode_to_text(api, version, bytes, reassignments::decode_reassign)
        }
        Api::IncrementalAlterConfigs => decode_to_text(api, version, bytes, admin::decode_altered),
        Api::UnregisterBroker => decode_to_text(api, version, bytes, cluster::decode_unregister),
        _ => panic!("only the lab decodes {api}"),
    }
}

#[test]
fn sample_of_each_response_is_decoded_completely() {
    check_samples(expect![[r#"
        ApiVersions v0: Features { offered: {3: (0, 13)}, finalized: {}, metadata_version_max: 0, is_confluent: false } throttle=0 error=None message=None
        ApiVersions v3: Features { offered: {3: (0, 13)}, finalized: {"eligible.leader.replicas.version": 1}, metadata_version_max: 0, is_confluent: false } throttle=0 error=None message=None
        SaslHandshake v1: ["PLAIN", "SCRAM-SHA-512"] throttle=0 error=Some(UnsupportedSaslMechanism) message=None
        SaslAuthenticate v2: AuthenticateResponse { message: b"\x01\x02", session: Some(5s) } throttle=0 error=None message=Some("")
        Metadata v12: MetadataView { cluster_id: Some("c"), brokers: [BrokerNode { id: 1, endpoint: Endpoint { host: "h", port: 9092 }, rack: Some("a") }, BrokerNode { id: 2, endpoint: Endpoint { host: "h", port: 9092 }, rack: None }], topics: [TopicView { name: "orders", id: 00000000-0000-0000-0000-000000000009, internal: false, error: None, partitions: [PartitionView { index: 0, error: None, leader: Some(1), leader_epoch: Some(7), replicas: [1, 2], isr: [2], elr: [], offline: [1] }, PartitionView { index: 1, error: Some(LeaderNotAvailable), leader: None, leader_epoch: Some(7), replicas: [1, 2], isr: [2], elr: [], offline: [1] }] }] } throttle=3 error=None message=None
        DescribeTopicPartitions v0: TopicsPage { topics: [TopicView { name: "t", id: 00000000-0000-0000-0000-000000000002, internal: false, error: None, partitions: [PartitionView { index: 3, error: None, leader: None, leader_epoch: Some(4), replicas: [1, 2, 3], isr: [], elr: [2], offline: [1] }] }], next: Some(TopicPartition { topic: "t", partition: 4 }) } throttle=0 error=None message=None
        DescribeCluster v1: ClusterView { cluster_id: "c", controller: None, nodes: [RegisteredBroker { id: 5, endpoint: Endpoint { host: "h", port: 1 }, rack: None, fenced: false }], includes_fenced: false } throttle=0 error=None message=None
        DescribeCluster v2: ClusterView { cluster_id: "c", controller: None, nodes: [RegisteredBroker { id: 5, endpoint: Endpoint { host: "h", port: 1 }, rack: None, fenced: true }], includes_fenced: true } throttle=0 error=None message=None
        DescribeQuorum v1: Quorum { leader: Some(101), leader_epoch: 2, high_watermark: Some(40), voters: [QuorumReplica { id: 101, log_end_offset: Some(41), last_fetch_ms: Some(11), last_caught_up_ms: None }], observers: [QuorumReplica { id: 1, log_end_offset: None, last_fetch_ms: Some(11), last_caught_up_ms: None }], nodes: [] } throttle=0 error=None message=None
        DescribeQuorum v2: Quorum { leader: Some(101), leader_epoch: 2, high_watermark: Some(40), voters: [QuorumReplica { id: 101, log_end_offset: Some(41), last_fetch_ms: Some(11), last_caught_up_ms: None }], observers: [QuorumReplica { id: 1, log_end_offset: None, last_fetch_ms: Some(11), last_caught_up_ms: None }], nodes: [QuorumNode { id: 101, listeners: [("CONTROLLER", Endpoint { host: "h", port: 9093 })] }] } throttle=0 error=None message=Some("")
        OffsetForLeaderEpoch v4: [(TopicPartition { topic: "t", partition: 2 }, LeaderEpochEnd { epoch: LeaderEpoch(5), end: Offset(77) })] throttle=0 error=None message=None
        ListOffsets v7: [EndOffset { partition: TopicPartition { topic: "t", partition: 0 }, end_offset: Ok(77), leader_epoch: Some(5) }, EndOffset { partition: TopicPartition { topic: "t", partition: 1 }, end_offset: Err(KafkaStorageError), leader_epoch: None }] throttle=0 error=None message=None
        Fetch v13: [(PartitionId { topic: TopicId(00000000000000000000000000000009), number: 0 }, Ok(FetchedEpochEnd { end: Offset(77), high_watermark: Offset(70) })), (PartitionId { topic: TopicId(00000000000000000000000000000009), number: 1 }, Err(OffsetOutOfRange))] throttle=0 error=None message=None
        DescribeProducers v0: [(TopicPartition { topic: "t", partition: 0 }, {Offset(60)}), (TopicPartition { topic: "t", partition: 1 }, {})] throttle=0 error=None message=None
        DescribeLogDirs v4: [LogDir { path: "/d", error: None, total_bytes: None, usable_bytes: Some(10), cordoned: None, replicas: [HostedReplica { partition: TopicPartition { topic: "t", partition: 0 }, size_bytes: 1024, future: true }] }] throttle=0 error=None message=None
        DescribeLogDirs v5: [LogDir { path: "/d", error: None, total_bytes: None, usable_bytes: Some(10), cordoned: Some(true), replicas: [HostedReplica { partition: TopicPartition { topic: "t", partition: 0 }, size_bytes: 1024, future: true }] }] throttle=0 error=None message=None
        ListPartitionReassignments v0: [Reassigning { partition: TopicPartition { topic: "t", partition: 0 }, replicas: [1, 2, 3], adding: [3], removing: [1] }] throttle=0 error=None message=Some("")
        DescribeConfigs v4: Settings { found: [Setting { of: Topic("t"), name: "min.insync.replicas", value: Some("2"), is_own: true }], refused: [(Broker(3), ClusterAuthorizationFailed)] } throttle=0 error=None message=None
        DescribeAcls v3: {AclResource { kind: Cluster, is_prefix: false, name: "*" }, AclResource { kind: Topic, is_prefix: false, name: "*" }, AclResource { kind: Topic, is_prefix: true, name: "audit-" }, AclResource { kind: Group, is_prefix: false, name: "readers" }} throttle=0 error=None message=Some("")
        ListGroups v4: [ListedGroup { name: "readers", state: Stable, protocol: Classic }, ListedGroup { name: "workers", state: Stable, protocol: Unwatched(NoConsumers) }] throttle=0 error=None message=None
        ListGroups v5: [ListedGroup { name: "readers", state: Stable, protocol: Consumer }, ListedGroup { name: "workers", state: Stable, protocol: Unwatched(NoConsumers) }] throttle=0 error=None message=None
        DescribeGroups v5: [("readers", Ok([(Member { id: "", name: "app", host: "10.0.0.7" }, [TopicPartition { topic: "t", partition: 3 }]), (Member { id: "", name: "app", host: "10.0.0.7" }, [])]))] throttle=0 error=None message=None
        ConsumerGroupDescribe v0: [("readers", Ok([(Member { id: "", name: "app-1", host: "" }, [TopicPartition { topic: "t", partition: 3 }])])), ("secret", Err(GroupAuthorizationFailed))] throttle=0 error=None message=None
        OffsetFetch v8: [("readers", Ok([(TopicPartition { topic: "orders", partition: 0 }, 7, None)]))] throttle=0 error=None message=None
        CreateTopics v7: [TopicOutcome { name: Some("t"), id: 00000000-0000-0000-0000-000000000003, error: None, message: Some("") }] throttle=0 error=None message=None
        CreatePartitions v3: [TopicOutcome { name: Some("t"), id: 00000000-0000-0000-0000-000000000000, error: Some(InvalidPartitions), message: Some("no") }] throttle=0 error=None message=None
        ElectLeaders v2: [PartitionOutcome { partition: TopicPartition { topic: "t", partition: 0 }, error: Some(ElectionNotNeeded), message: Some("not needed") }] throttle=0 error=None message=None
        AlterPartitionReassignments v0: [PartitionOutcome { partition: TopicPartition { topic: "t", partition: 2 }, error: None, message: None }] throttle=0 error=None message=Some("")
        AlterPartitionReassignments v1: [PartitionOutcome { partition: TopicPartition { topic: "t", partition: 2 }, error: None, message: None }] throttle=0 error=None message=Some("")
        IncrementalAlterConfigs v1: [Altered { of: Topic("t"), error: None, message: Some("") }, Altered { of: Broker(3), error: Some(InvalidRequest), message: Some("no") }] throttle=0 error=None message=None
        UnregisterBroker v0: () throttle=0 error=Some(BrokerIdNotRegistered) message=Some("")
    "#]]);
}

fn check_samples(expected: Expect) {
    let mut text = String::new();
    for Sample {
        api,
        version,
        bytes,
    } in samples()
    {
        let body = read(api, version, bytes).unwrap_or_else(|error| format!("MALFORMED {error}"));
        text.push_str(&format!("{api} v{version}: {body}\n"));
    }
    expected.assert_eq(&text);
}

#[test]
fn permissions_are_decoded_from_kafkas_bits() {
    let allowed = |bits: i32| {
        let bytes = nodes_allowing(bits);
        read_response(Api::DescribeCluster, 2, bytes, cluster::decode_allowed)
            .unwrap()
            .body
    };

    // Kafka 4.3 returns this for a superuser: CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, both CONFIGS
    // operations and IDEMPOTENT_WRITE.
    let all = allowed(0b1_1111_1010_0000);
    let describe_only = allowed(1 << 8);
    for operation in [Operation::Alter, Operation::Describe] {
        assert!(all.may(operation));
        assert_eq!(
            describe_only.may(operation),
            operation == Operation::Describe
        );
        // Kafka returns `i32::MIN` if the request did not ask for the permissions, and 0 if the
        // caller may not describe the cluster.
        assert!(!allowed(i32::MIN).may(operation) && !allowed(0).may(operation));
    }
}

#[test]
fn read_is_not_among_the_unneeded_permissions() {
    let read_and_write = cluster::Allowed(0b1_1000);
    assert!(read_and_write.may(Operation::Read));
    assert_eq!(read_and_write.unneeded(), ["Write"]);
}

#[test]
fn decoding_samples_cover_every_supported_version() {
    let samples = samples();
    for api in Api::iter().filter(|api| !LAB_REQUESTS.contains(api)) {
        let versions = api.versions();
        for version in [versions.min, versions.max] {
            assert!(
                samples.iter().any(|s| s.api == api && s.version == version),
                "{api} v{version}"
            );
        }
    }
}

#[test]
fn truncated_response_is_refused() {
    for Sample {
        api,
        version,
        bytes,
    } in samples()
    {
        for end in 0..bytes.len() {
            assert!(
                read(api, version, bytes.slice(..end)).is_err(),
                "{api} v{version} with {end} bytes was accepted"
            );
        }
    }
}

#[test]
fn invalid_length_does_not_allocate_memory() {
    // The largest compact length, the largest plain one, and one that fits into 32 bits but not
    // into memory.
    let lengths: [&[u8]; 3] = [
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0x7f, 0xff, 0xff, 0xff],
        &[0x80, 0x80, 0x80, 0x80, 0x08],
    ];
    for Sample {
        api,
        version,
        bytes,
    } in samples()
    {
        for at in 0..=bytes.len() {
            for length in lengths {
                let inserted = [&bytes[..at], length, &bytes[at..]].concat();
                let replaced = [
                    &bytes[..at],
                    length,
                    bytes.get(at + 1..).unwrap_or_default(),
                ]
                .concat();
                // Only the memory use matters, not the result.
                let _ = read(api, version, inserted.into());
                let _ = read(api, version, replaced.into());
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn decoding_random_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        for Sample { api, version, .. } in samples() {
            let _ = read(api, version, bytes.clone().into());
        }
    }

    #[test]
    fn decoding_corrupted_responses_never_panics(
        sample in any::<prop::sample::Index>(),
        edits in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let samples = samples();
        let Sample { api, version, bytes } = sample.get(&samples);
        let mut bytes = bytes.to_vec();
        for (at, byte) in edits {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let _ = read(*api, *version, bytes.into());
    }
}
