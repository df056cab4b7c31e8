//! Valid responses for tests, encoded by `kafka-protocol`: every request in every supported
//! version.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsResponse, ApiKey, ApiVersionsResponse, BrokerId,
    ConsumerGroupDescribeResponse, CreatePartitionsResponse, CreateTopicsResponse,
    DescribeAclsResponse, DescribeClusterResponse, DescribeConfigsResponse, DescribeGroupsResponse,
    DescribeLogDirsResponse, DescribeProducersResponse, DescribeQuorumResponse,
    DescribeTopicPartitionsResponse, ElectLeadersResponse, FetchResponse, GroupId,
    IncrementalAlterConfigsResponse, ListGroupsResponse, ListOffsetsResponse,
    ListPartitionReassignmentsResponse, MetadataResponse, OffsetFetchResponse,
    OffsetForLeaderEpochResponse, SaslAuthenticateResponse, SaslHandshakeResponse, TopicName,
    UnregisterBrokerResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use uuid::Uuid;

use super::Api;

pub(super) struct Sample {
    pub(super) api: Api,
    pub(super) version: i16,
    pub(super) bytes: Bytes,
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

fn topic(value: &str) -> TopicName {
    TopicName(text(value))
}

fn ids(values: &[i32]) -> Vec<BrokerId> {
    values.iter().copied().map(BrokerId).collect()
}

fn sample(api: Api, version: i16, response: &impl Encodable) -> Sample {
    let mut bytes = BytesMut::new();
    if ApiKey::try_from(api.key())
        .unwrap()
        .response_header_version(version)
        >= 1
    {
        bytes.extend_from_slice(&[0]);
    }

    response.encode(&mut bytes, version).unwrap();
    Sample {
        api,
        version,
        bytes: bytes.freeze(),
    }
}

fn metadata() -> MetadataResponse {
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };
    let broker = |id: i32, rack: Option<&str>| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(id))
            .with_host(text("h"))
            .with_port(9092)
            .with_rack(rack.map(text))
    };

    let partition = MetadataResponsePartition::default()
        .with_partition_index(0)
        .with_leader_id(BrokerId(1))
        .with_leader_epoch(7)
        .with_replica_nodes(ids(&[1, 2]))
        .with_isr_nodes(ids(&[2]))
        .with_offline_replicas(ids(&[1]));
    let leaderless = partition
        .clone()
        .with_partition_index(1)
        .with_leader_id(BrokerId(-1))
        .with_error_code(5);

    MetadataResponse::default()
        .with_throttle_time_ms(3)
        .with_brokers(vec![broker(1, Some("a")), broker(2, None)])
        .with_cluster_id(Some(text("c")))
        .with_controller_id(BrokerId(2))
        .with_topics(vec![
            MetadataResponseTopic::default()
                .with_name(Some(topic("orders")))
                .with_topic_id(Uuid::from_u128(9))
                .with_partitions(vec![partition, leaderless]),
        ])
}

fn eligible() -> DescribeTopicPartitionsResponse {
    use kafka_protocol::messages::describe_topic_partitions_response::{
        Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
    };
    let partition = DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(3)
        .with_leader_id(BrokerId(-1))
        .with_leader_epoch(4)
        .with_replica_nodes(ids(&[1, 2, 3]))
        .with_eligible_leader_replicas(Some(ids(&[2])))
        .with_last_known_elr(None)
        .with_offline_replicas(ids(&[1]));

    DescribeTopicPartitionsResponse::default()
        .with_topics(vec![
            DescribeTopicPartitionsResponseTopic::default()
                .with_name(Some(topic("t")))
                .with_topic_id(Uuid::from_u128(2))
                .with_partitions(vec![partition]),
        ])
        .with_next_cursor(Some(
            Cursor::default()
                .with_topic_name(topic("t"))
                .with_partition_index(4),
        ))
}

fn nodes(version: i16) -> DescribeClusterResponse {
    use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
    let node = DescribeClusterBroker::default()
        .with_broker_id(BrokerId(5))
        .with_host(text("h"))
        .with_port(1);
    DescribeClusterResponse::default()
        .with_endpoint_type(1)
        .with_cluster_id(text("c"))
        .with_controller_id(BrokerId(-1))
        .with_brokers(vec![node.with_is_fenced(version >= 2)])
}

pub(super) fn nodes_allowing(bits: i32) -> Bytes {
    sample(
        Api::DescribeCluster,
        2,
        &nodes(2).with_cluster_authorized_operations(bits),
    )
    .bytes
}

fn quorum_of(version: i16) -> DescribeQuorumResponse {
    use kafka_protocol::messages::describe_quorum_response::{
        Listener, Node, PartitionData, ReplicaState, TopicData,
    };
    let replica = |id: i32, end: i64| {
        ReplicaState::default()
            .with_replica_id(BrokerId(id))
            .with_log_end_offset(end)
            .with_last_fetch_timestamp(11)
            .with_last_caught_up_timestamp(-1)
    };

    let partition = PartitionData::default()
        .with_leader_id(BrokerId(101))
        .with_leader_epoch(2)
        .with_high_watermark(40)
        .with_current_voters(vec![replica(101, 41)])
        .with_observers(vec![replica(1, -1)])
        .with_error_message((version >= 2).then(StrBytes::new));
    let topics = vec![
        TopicData::default()
            .with_topic_name(topic("m"))
            .with_partitions(vec![partition]),
    ];

    let listener = Listener::default()
        .with_name(text("CONTROLLER"))
        .with_host(text("h"))
        .with_port(9093);
    let node = Node::default()
        .with_node_id(BrokerId(101))
        .with_listeners(vec![listener]);
    let response = DescribeQuorumResponse::default().with_topics(topics);
    if version < 2 {
        response
    } else {
        response.with_nodes(vec![node])
    }
}

fn leader_epoch_ends() -> OffsetForLeaderEpochResponse {
    use kafka_protocol::messages::offset_for_leader_epoch_response::{
        EpochEndOffset, OffsetForLeaderTopicResult,
    };
    let end = EpochEndOffset::default()
        .with_partition(2)
        .with_leader_epoch(5)
        .with_end_offset(77);
    let not_led = end.clone().with_partition(1).with_error_code(6);
    let unknown_epoch = EpochEndOffset::default();

    OffsetForLeaderEpochResponse::default().with_topics(vec![
        OffsetForLeaderTopicResult::default()
            .with_topic(topic("t"))
            .with_partitions(vec![end, not_led, unknown_epoch]),
    ])
}

fn ends() -> ListOffsetsResponse {
    use kafka_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };
    let end = ListOffsetsPartitionResponse::default()
        .with_offset(77)
        .with_leader_epoch(5);
    let lost = ListOffsetsPartitionResponse::default()
        .with_partition_index(1)
        .with_error_code(56)
        .with_offset(-1);

    ListOffsetsResponse::default().with_topics(vec![
        ListOffsetsTopicResponse::default()
            .with_name(topic("t"))
            .with_partitions(vec![end, lost]),
    ])
}

fn epoch_ends() -> FetchResponse {
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
    };
    let found = PartitionData::default()
        .with_high_watermark(70)
        .with_aborted_transactions(None)
        .with_diverging_epoch(EpochEndOffset::default().with_epoch(4).with_end_offset(77));
    let too_new = PartitionData::default()
        .with_partition_index(1)
        .with_error_code(1)
        .with_high_watermark(-1);
    let without_end = PartitionData::default()
        .with_partition_index(2)
        .with_aborted_transactions(Some(vec![AbortedTransaction::default()]))
        .with_records(Some(Bytes::from_static(b"records")));
    let without_watermark = found
        .clone()
        .with_partition_index(3)
        .with_high_watermark(-1);

    FetchResponse::default().with_responses(vec![
        FetchableTopicResponse::default()
            .with_topic_id(Uuid::from_u128(9))
            .with_partitions(vec![found, too_new, without_end, without_watermark]),
    ])
}

fn producers() -> DescribeProducersResponse {
    use kafka_protocol::messages::describe_producers_response::{
        PartitionResponse, ProducerState, TopicResponse,
    };
    let producer = |start: i64| ProducerState::default().with_current_txn_start_offset(start);
    let open = PartitionResponse::default().with_active_producers(vec![producer(-1), producer(60)]);
    let idle = PartitionResponse::default().with_partition_index(1);
    let denied = PartitionResponse::default()
        .with_partition_index(2)
        .with_error_code(29);

    DescribeProducersResponse::default().with_topics(vec![
        TopicResponse::default()
            .with_name(topic("t"))
            .with_partitions(vec![open, idle, denied]),
    ])
}

fn dirs() -> DescribeLogDirsResponse {
    use kafka_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
    };
    let replica = DescribeLogDirsPartition::default()
        .with_partition_size(1024)
        .with_is_future_key(true);
    let topics = vec![
        DescribeLogDirsTopic::default()
            .with_name(topic("t"))
            .with_partitions(vec![replica]),
    ];

    DescribeLogDirsResponse::default().with_results(vec![
        DescribeLogDirsResult::default()
            .with_log_dir(text("/d"))
            .with_topics(topics)
            .with_usable_bytes(10),
    ])
}

fn cordoned_dirs() -> DescribeLogDirsResponse {
    let mut response = dirs();
    for dir in &mut response.results {
        dir.is_cordoned = true;
    }
    response
}

fn settings() -> DescribeConfigsResponse {
    use kafka_protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
    };
    let synonym = DescribeConfigsSynonym::default()
        .with_name(text("s"))
        .with_value(Some(text("1")));
    let entry = DescribeConfigsResourceResult::default()
        .with_name(text("min.insync.replicas"))
        .with_value(Some(text("2")))
        .with_config_source(1)
        .with_synonyms(vec![synonym]);

    let found = DescribeConfigsResult::default()
        .with_resource_type(2)
        .with_resource_name(text("t"));
    let refused = DescribeConfigsResult::default()
        .with_resource_type(4)
        .with_resource_name(text("3"));
    DescribeConfigsResponse::default().with_results(vec![
        found.with_configs(vec![entry]),
        refused.with_error_code(31),
    ])
}

fn created() -> CreateTopicsResponse {
    use kafka_protocol::messages::create_topics_response::{
        CreatableTopicConfigs, CreatableTopicResult,
    };
    let config = CreatableTopicConfigs::default()
        .with_name(text("n"))
        .with_value(Some(text("v")));
    CreateTopicsResponse::default().with_topics(vec![
        CreatableTopicResult::default()
            .with_name(topic("t"))
            .with_topic_id(Uuid::from_u128(3))
            .with_configs(Some(vec![config])),
    ])
}

fn extended() -> CreatePartitionsResponse {
    use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
    let refused = CreatePartitionsTopicResult::default()
        .with_name(topic("t"))
        .with_error_code(37)
        .with_error_message(Some(text("no")));
    CreatePartitionsResponse::default().with_results(vec![refused])
}

fn altered() -> IncrementalAlterConfigsResponse {
    use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
    let done = AlterConfigsResourceResponse::default()
        .with_resource_type(2)
        .with_resource_name(text("t"));
    let refused = AlterConfigsResourceResponse::default()
        .with_resource_type(4)
        .with_resource_name(text("3"))
        .with_error_code(42)
        .with_error_message(Some(text("no")));
    IncrementalAlterConfigsResponse::default().with_responses(vec![done, refused])
}

fn elected() -> ElectLeadersResponse {
    use kafka_protocol::messages::elect_leaders_response::{
        PartitionResult, ReplicaElectionResult,
    };
    let no = PartitionResult::default()
        .with_error_code(84)
        .with_error_message(Some(text("not needed")));
    ElectLeadersResponse::default().with_replica_election_results(vec![
        ReplicaElectionResult::default()
            .with_topic(topic("t"))
            .with_partition_result(vec![no]),
    ])
}

fn reassigned() -> AlterPartitionReassignmentsResponse {
    use kafka_protocol::messages::alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    };
    let yes = ReassignablePartitionResponse::default()
        .with_partition_index(2)
        .with_error_message(None);
    AlterPartitionReassignmentsResponse::default().with_responses(vec![
        ReassignableTopicResponse::default()
            .with_name(topic("t"))
            .with_partitions(vec![yes]),
    ])
}

fn reassigning() -> ListPartitionReassignmentsResponse {
    use kafka_protocol::messages::list_partition_reassignments_response::{
        OngoingPartitionReassignment, OngoingTopicReassignment,
    };
    let one = OngoingPartitionReassignment::default()
        .with_replicas(ids(&[1, 2, 3]))
        .with_adding_replicas(ids(&[3]))
        .with_removing_replicas(ids(&[1]));
    ListPartitionReassignmentsResponse::default().with_topics(vec![
        OngoingTopicReassignment::default()
            .with_name(topic("t"))
            .with_partitions(vec![one]),
    ])
}

fn offered() -> ApiVersionsResponse {
    use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey};
    let range = ApiVersion::default()
        .with_api_key(3)
        .with_min_version(0)
        .with_max_version(13);
    let feature = FinalizedFeatureKey::default()
        .with_name(text("eligible.leader.replicas.version"))
        .with_max_version_level(1)
        .with_min_version_level(1);

    ApiVersionsResponse::default()
        .with_api_keys(vec![range])
        .with_finalized_features_epoch(4)
        .with_finalized_features(vec![feature])
}

fn offered_mechanisms() -> SaslHandshakeResponse {
    SaslHandshakeResponse::default()
        .with_error_code(33)
        .with_mechanisms(vec![text("PLAIN"), text("SCRAM-SHA-512")])
}

fn authenticated() -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_auth_bytes(vec![1, 2].into())
        .with_session_lifetime_ms(5_000)
}

fn acls() -> DescribeAclsResponse {
    use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
    let acl = AclDescription::default()
        .with_principal(text("User:a"))
        .with_host(text("*"));

    // The resource types are topic, group and cluster, and the pattern types literal and prefixed.
    let resources = [
        (2, "*", 3),
        (2, "audit-", 4),
        (3, "readers", 3),
        (4, "kafka-cluster", 3),
    ];
    let resources = resources.map(|(kind, name, pattern)| {
        DescribeAclsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_pattern_type(pattern)
            .with_acls(vec![acl.clone()])
    });

    DescribeAclsResponse::default().with_resources(resources.into())
}

fn groups(version: i16) -> ListGroupsResponse {
    use kafka_protocol::messages::list_groups_response::ListedGroup;
    let group = |name, protocol_type, group_type| {
        let group = ListedGroup::default()
            .with_group_id(GroupId(text(name)))
            .with_protocol_type(text(protocol_type));
        group
            .with_group_state(text("Stable"))
            .with_group_type(text(if version < 5 { "" } else { group_type }))
    };

    let groups = vec![
        group("readers", "consumer", "consumer"),
        group("workers", "connect", "classic"),
    ];
    ListGroupsResponse::default().with_groups(groups)
}

fn classic_members() -> DescribeGroupsResponse {
    use kafka_protocol::messages::describe_groups_response::{
        DescribedGroup, DescribedGroupMember,
    };
    let member = DescribedGroupMember::default()
        .with_client_id(text("app"))
        .with_client_host(text("/10.0.0.7"));

    // Version 0, the topic t with the partition 3, and no user data.
    let assignment =
        Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x03\xff\xff\xff\xff");
    let members = vec![member.clone().with_member_assignment(assignment), member];
    let group = DescribedGroup::default()
        .with_group_id(GroupId(text("readers")))
        .with_members(members);
    DescribeGroupsResponse::default().with_groups(vec![group])
}

fn members() -> ConsumerGroupDescribeResponse {
    use kafka_protocol::messages::consumer_group_describe_response::{
        Assignment, DescribedGroup, Member, TopicPartitions,
    };
    let partitions = TopicPartitions::default()
        .with_topic_name(topic("t"))
        .with_partitions(vec![3]);
    let member = Member::default()
        .with_instance_id(Some(text("app-1")))
        .with_client_id(text("app"));
    let member =
        member.with_assignment(Assignment::default().with_topic_partitions(vec![partitions]));
    let group = |name| DescribedGroup::default().with_group_id(GroupId(text(name)));
    let groups = vec![
        group("readers").with_members(vec![member]),
        group("secret").with_error_code(30),
    ];

    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

fn positions() -> OffsetFetchResponse {
    use kafka_protocol::messages::offset_fetch_response::{
        OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
    };
    let read = |name, position| {
        let partition = OffsetFetchResponsePartitions::default().with_committed_offset(position);
        OffsetFetchResponseTopics::default()
            .with_name(topic(name))
            .with_partitions(vec![partition])
    };

    // A group has no position in a topic that it has not read yet.
    let group = OffsetFetchResponseGroup::default()
        .with_group_id(GroupId(text("readers")))
        .with_topics(vec![read("orders", 7), read("clicks", -1)]);
    OffsetFetchResponse::default().with_groups(vec![group])
}

pub(super) fn samples() -> Vec<Sample> {
    let bare = ApiVersionsResponse::default().with_api_keys(offered().api_keys);
    let kept = reassigned();
    vec![
        sample(Api::ApiVersions, 0, &bare),
        sample(Api::ApiVersions, 3, &offered()),
        sample(Api::SaslHandshake, 1, &offered_mechanisms()),
        sample(Api::SaslAuthenticate, 2, &authenticated()),
        sample(Api::Metadata, 12, &metadata()),
        sample(Api::DescribeTopicPartitions, 0, &eligible()),
        sample(Api::DescribeCluster, 1, &nodes(1)),
        sample(Api::DescribeCluster, 2, &nodes(2)),
        sample(Api::DescribeQuorum, 1, &quorum_of(1)),
        sample(Api::DescribeQuorum, 2, &quorum_of(2)),
        sample(Api::OffsetForLeaderEpoch, 4, &leader_epoch_ends()),
        sample(Api::ListOffsets, 7, &ends()),
        sample(Api::Fetch, 13, &epoch_ends()),
        sample(Api::DescribeProducers, 0, &producers()),
        sample(Api::DescribeLogDirs, 4, &dirs()),
        sample(Api::DescribeLogDirs, 5, &cordoned_dirs()),
        sample(Api::ListPartitionReassignments, 0, &reassigning()),
        sample(Api::DescribeConfigs, 4, &settings()),
        sample(Api::DescribeAcls, 3, &acls()),
        sample(Api::ListGroups, 4, &groups(4)),
        sample(Api::ListGroups, 5, &groups(5)),
        sample(Api::DescribeGroups, 5, &classic_members()),
        sample(Api::ConsumerGroupDescribe, 0, &members()),
        sample(Api::OffsetFetch, 8, &positions()),
        sample(Api::CreateTopics, 7, &created()),
        sample(Api::CreatePartitions, 3, &extended()),
        sample(Api::ElectLeaders, 2, &elected()),
        sample(Api::AlterPartitionReassignments, 0, &kept),
        sample(
            Api::AlterPartitionReassignments,
            1,
            &reassigned().with_allow_replication_factor_change(false),
        ),
        sample(Api::IncrementalAlterConfigs, 1, &altered()),
        sample(
            Api::UnregisterBroker,
            0,
            &UnregisterBrokerResponse::default().with_error_code(102),
        ),
    ]
}
