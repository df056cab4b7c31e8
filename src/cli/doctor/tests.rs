//! Runs the checks of `tanist doctor` against three fake brokers.

use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, BytesMut};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::describe_quorum_response::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey,
    DescribeClusterResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    DescribeLogDirsResponse, DescribeQuorumResponse, ElectLeadersResponse,
    ListPartitionReassignmentsResponse, MetadataResponse, RequestHeader, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};

use super::*;
use tanist_failover::policy::Mode;
use tanist_kafka_client::wire::Endpoint;
use tanist_kafka_client::wire::fake_broker::{FakeBroker, ReceivedRequest, all_versions};
use tanist_text::render::Style;

/// The bits of `Alter` and `Describe`.
const PERMISSIONS: i32 = (1 << 7) | (1 << 8);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quirk {
    None,
    /// The addresses of all brokers lead to b1.
    OnlyB1Responds,
    B2RefusesAuthentication,
    HidesBrokerSettings,
    /// Every broker responds to this request with this error.
    Fails(ApiKey, ResponseError),
}

/// Returns the report in one line, and the exit status.
async fn doctor(quirk: Quirk, mode: Mode) -> (String, ExitStatus) {
    let addresses = Arc::new(OnceLock::<Vec<Endpoint>>::new());
    let mut brokers = Vec::new();
    for id in 1..=3 {
        let id = if quirk == Quirk::OnlyB1Responds {
            1
        } else {
            id
        };
        let addresses = Arc::clone(&addresses);
        let broker = FakeBroker::start(move |mut peer| {
            let addresses = addresses.get().unwrap().clone();
            async move {
                while let Some(request) = peer.request().await {
                    let body = response_to(id, quirk, &addresses, &request);
                    peer.respond(request.correlation, &body).await;
                }
            }
        });
        brokers.push(broker.await);
    }
    let endpoints = brokers.iter().map(|broker| broker.endpoint.clone());
    addresses.set(endpoints.collect()).unwrap();

    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "made-up").unwrap();
    let text = format!(
        "kafka.bootstrap.servers = '{}'
         kafka.brokers_security.protocol = 'SASL_PLAINTEXT'
         kafka.brokers_security.sasl.mechanism = 'PLAIN'
         kafka.brokers_security.sasl.user = 'tanist'
         kafka.brokers_security.sasl.password_file = '{}'",
        brokers[0].endpoint,
        password.path().display()
    );
    let settings = crate::config::parse_kafka("the test", &text, []).unwrap();
    let known = CheckupSettings {
        mode,
        mode_source: ModeSource::SettingsFile,
        fast_failover: settings.policy.act.fast_failover,
        timeout: settings.policy.detect.timeout,
        replace_silent_after: settings.policy.silence_before_election(),
        failover_waits: settings.policy.llm.failover_waits,
        isolate_after: None,
    };

    let mut kafka = KafkaAccess::from_settings(&settings);
    // The machine may be busy.
    kafka.connect.connect_within = DOCTOR_TIMEOUT;
    let (connection, cluster) = connect(&kafka).await.unwrap();
    let view = conclude(check_all_brokers(&kafka, &connection, cluster, known).await);

    let report = render::checkup(&view, Style::plain(200)).plain();
    let words: Vec<&str> = report.split_whitespace().collect();
    let status = ExitStatus::of_answer(&OperatorResponse::Checkup(Box::new(view)));
    (words.join(" "), status)
}

/// Returns the response of a broker of a cluster without topics.
fn response_to(
    id: i32,
    quirk: Quirk,
    addresses: &[Endpoint],
    request: &ReceivedRequest,
) -> Vec<u8> {
    let key = ApiKey::try_from(request.key).unwrap();
    let error = match quirk {
        Quirk::Fails(failing, error) if failing == key => error.code(),
        _ => 0,
    };

    match key {
        ApiKey::ApiVersions => all_versions(),
        ApiKey::SaslHandshake => encode(request, &SaslHandshakeResponse::default()),
        ApiKey::SaslAuthenticate if quirk == Quirk::B2RefusesAuthentication && id == 2 => {
            let refusal = SaslAuthenticateResponse::default()
                .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                .with_error_message(Some(StrBytes::from_static_str("Unknown key")));
            encode(request, &refusal)
        }
        ApiKey::SaslAuthenticate => encode(request, &SaslAuthenticateResponse::default()),
        ApiKey::Metadata => encode(request, &MetadataResponse::default()),
        ApiKey::DescribeLogDirs => encode(request, &DescribeLogDirsResponse::default()),
        ApiKey::ListPartitionReassignments => {
            encode(request, &ListPartitionReassignmentsResponse::default())
        }
        ApiKey::DescribeCluster => encode(request, &cluster(addresses)),
        ApiKey::DescribeConfigs => encode(request, &broker_settings(id, quirk, decode(request))),
        ApiKey::DescribeQuorum => {
            let log = TopicData::default().with_partitions(vec![PartitionData::default()]);
            let quorum = DescribeQuorumResponse::default().with_topics(vec![log]);
            encode(request, &quorum.with_error_code(error))
        }
        ApiKey::AlterPartitionReassignments => encode(
            request,
            &unknown_partitions(&decode(request)).with_error_code(error),
        ),
        ApiKey::ElectLeaders => encode(request, &unknown_election().with_error_code(error)),
        other => panic!("doctor has sent {other:?}"),
    }
}

fn cluster(addresses: &[Endpoint]) -> DescribeClusterResponse {
    let brokers = (1_i32..).zip(addresses).map(|(id, address)| {
        DescribeClusterBroker::default()
            .with_broker_id(id.into())
            .with_host(StrBytes::from_string(address.host.clone()))
            .with_port(i32::from(address.port))
    });
    DescribeClusterResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_authorized_operations(PERMISSIONS)
}

fn broker_settings(
    id: i32,
    quirk: Quirk,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let results = request.resources.into_iter().map(|resource| {
        let is_own = resource.resource_name.parse::<i32>() == Ok(id);
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        if !is_own || quirk == Quirk::HidesBrokerSettings {
            return result.with_error_code(ResponseError::InvalidRequest.code());
        }

        let names = resource.configuration_keys.into_iter().flatten();
        let settings = names.map(|name| DescribeConfigsResourceResult::default().with_name(name));
        result.with_configs(settings.collect())
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

fn unknown_partitions(
    request: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let unknown = ReassignablePartitionResponse::default()
        .with_error_code(ResponseError::UnknownTopicOrPartition.code());
    let topics = request.topics.iter().map(|topic| {
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![unknown.clone(); topic.partitions.len()])
    });
    AlterPartitionReassignmentsResponse::default().with_responses(topics.collect())
}

fn unknown_election() -> ElectLeadersResponse {
    let unknown =
        PartitionResult::default().with_error_code(ResponseError::UnknownTopicOrPartition.code());
    let topic = ReplicaElectionResult::default().with_partition_result(vec![unknown]);
    ElectLeadersResponse::default().with_replica_election_results(vec![topic])
}

fn decode<T: Decodable + HeaderVersion>(request: &ReceivedRequest) -> T {
    let mut bytes = request.bytes.clone();
    RequestHeader::decode(&mut bytes, T::header_version(request.version)).unwrap();
    let body = T::decode(&mut bytes, request.version).unwrap();
    assert!(!bytes.has_remaining());
    body
}

fn encode<T: Encodable + HeaderVersion>(request: &ReceivedRequest, response: &T) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    if T::header_version(request.version) >= 1 {
        // The header has no tags.
        bytes.extend_from_slice(&[0]);
    }
    response.encode(&mut bytes, request.version).unwrap();
    bytes.to_vec()
}

#[track_caller]
fn check_report(report: &str, present: &[&str], absent: &[&str]) {
    for words in present {
        assert!(report.contains(words), "{words:?} is missing in {report}");
    }
    for words in absent {
        assert!(!report.contains(words), "{words:?} is in {report}");
    }
}

#[tokio::test]
async fn healthy_cluster_passes_also_with_hidden_broker_settings() {
    for quirk in [Quirk::None, Quirk::HidesBrokerSettings] {
        let (report, status) = doctor(quirk, Mode::Auto).await;
        let promises = [
            "Tanist is set up",
            "move leadership yes",
            "out of the ISR yes",
        ];
        check_report(&report, &promises, &["responds there"]);
        assert_eq!(status, ExitStatus::Yes);
    }
}

#[tokio::test]
async fn one_broker_behind_all_addresses_is_named() {
    let (report, status) = doctor(Quirk::OnlyB1Responds, Mode::Auto).await;
    let present = [
        "b2 tells clients",
        "b3 tells clients",
        "but b1 responds there",
    ];
    check_report(&report, &present, &["b1 tells clients", "Tanist is set up"]);
    assert_eq!(status, ExitStatus::No);
}

#[tokio::test]
async fn authentication_that_one_broker_refuses_shows_its_reason() {
    let (report, status) = doctor(Quirk::B2RefusesAuthentication, Mode::Auto).await;
    let present = [
        "b2 at 127.0.0.1:",
        "refuses credentials that another broker accepts (Unknown key)",
    ];
    check_report(
        &report,
        &present,
        &["advertised.listeners", "correct the password"],
    );
    assert_eq!(status, ExitStatus::No);
}

#[tokio::test]
async fn service_that_refuses_a_needed_request_can_only_be_watched() {
    let denial = ResponseError::ClusterAuthorizationFailed;
    for (key, error) in [
        (
            ApiKey::AlterPartitionReassignments,
            ResponseError::PolicyViolation,
        ),
        (ApiKey::AlterPartitionReassignments, denial),
        (ApiKey::DescribeQuorum, denial),
        (ApiKey::ElectLeaders, ResponseError::PolicyViolation),
    ] {
        for (mode, expected) in [
            (Mode::Observe, ExitStatus::Yes),
            (Mode::Auto, ExitStatus::No),
        ] {
            let (report, status) = doctor(Quirk::Fails(key, error), mode).await;
            check_report(
                &report,
                &["move leadership no", "Tanist can only watch it"],
                &[
                    "Tanist is set up",
                    "only elects new leaders",
                    "What would help",
                ],
            );
            assert_eq!(status, expected, "{key:?}, {error:?}, {mode}");
        }
    }
}

#[tokio::test]
async fn timeout_is_neither_a_promise_nor_a_refusal() {
    for key in [ApiKey::AlterPartitionReassignments, ApiKey::DescribeQuorum] {
        let quirk = Quirk::Fails(key, ResponseError::RequestTimedOut);
        let (report, _) = doctor(quirk, Mode::Auto).await;
        check_report(
            &report,
            &[
                "It is not known whether Tanist can move",
                "move leadership unknown",
            ],
            &["can only watch"],
        );
    }
}
