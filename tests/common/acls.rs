//! Creates ACLs as an administrator would with `kafka-acls.sh`. Include it with
//! `#[path = "common/acls.rs"] mod acls;`.

use std::net::SocketAddr;

use bytes::{Buf as _, Bytes, BytesMut};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{ApiKey, CreateAclsRequest, CreateAclsResponse, RequestHeader};
use kafka_protocol::protocol::{Decodable as _, Encodable, StrBytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Returns an ACL that allows an operation on the resource with exactly this name. The numbers are
/// Kafka's.
pub(crate) fn allow(
    user: &'static str,
    resource_type: i8,
    name: &'static str,
    operation: i8,
) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource_type)
        .with_resource_name(StrBytes::from_static_str(name))
        .with_resource_pattern_type(3)
        .with_principal(StrBytes::from_static_str(user))
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(operation)
        .with_permission_type(3)
}

/// Sends the request to a broker or to the active controller, whose listener must use plain text.
pub(crate) async fn create_acls(node: SocketAddr, acls: Vec<AclCreation>) {
    const VERSION: i16 = 3;
    let mut stream = TcpStream::connect(node).await.unwrap();
    let request = CreateAclsRequest::default().with_creations(acls);
    let mut response = exchange(&mut stream, ApiKey::CreateAcls, VERSION, &request).await;
    let response = CreateAclsResponse::decode(&mut response, VERSION).unwrap();
    assert!(
        response.results.iter().all(|result| result.error_code == 0),
        "{response:?}"
    );
}

/// Sends a request with the flexible encoding. Returns the body of the response.
pub(crate) async fn exchange(
    stream: &mut TcpStream,
    api: ApiKey,
    version: i16,
    body: &impl Encodable,
) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("test")));
    let mut request = BytesMut::new();
    header.encode(&mut request, 2).unwrap();
    body.encode(&mut request, version).unwrap();
    let length = i32::try_from(request.len()).unwrap().to_be_bytes();
    stream
        .write_all(&[&length[..], &request].concat())
        .await
        .unwrap();

    let mut response = vec![0; usize::try_from(stream.read_i32().await.unwrap()).unwrap()];
    stream.read_exact(&mut response).await.unwrap();
    // Skip the response header: the correlation ID and an empty list of tags.
    let mut response = Bytes::from(response);
    response.advance(5);
    response
}
