//! `DescribeAcls`: the resources that have ACLs.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::DescribeAclsRequest;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, ResponseError, WireError};
use tanist_model::kafka::acl::{AclResource, ResourceType};

/// Matches every resource type, pattern type, operation and permission.
const ANY: i8 = 1;
/// Resource types in Kafka's protocol.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
/// The pattern type of names that match all resources beginning with them.
const PREFIXED: i8 = 4;

impl Connection {
    /// Returns the cluster, topics and groups that have ACLs of any user. Needs the permission
    /// `Describe` on the cluster.
    pub async fn resources_with_acls(
        &self,
        within: Duration,
    ) -> Result<Response<BTreeSet<AclResource>>, WireError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_pattern_type_filter(ANY)
            .with_operation(ANY)
            .with_permission_type(ANY);
        self.call(Api::DescribeAcls, &request, decode, within).await
    }
}

pub(super) fn decode(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<BTreeSet<AclResource>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    let resources = reader.array(5, |r| {
        let kind = r.i8()?;
        let name = r.string()?;
        let pattern = r.i8()?;
        r.array(5, |r| {
            let _principal = r.string()?;
            let _host = r.string()?;
            let _operation = r.i8()?;
            let _permission = r.i8()?;
            r.tags()
        })?;

        r.tags()?;
        let is_prefix = pattern == PREFIXED;
        Ok(match kind {
            CLUSTER => Some(AclResource::all(ResourceType::Cluster)),
            TOPIC => Some(AclResource {
                kind: ResourceType::Topic,
                is_prefix,
                name,
            }),
            GROUP => Some(AclResource {
                kind: ResourceType::Group,
                is_prefix,
                name,
            }),
            // Tanist needs no other resources, such as transactional IDs.
            _ => None,
        })
    })?;

    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body: resources.into_iter().flatten().collect(),
    })
}
