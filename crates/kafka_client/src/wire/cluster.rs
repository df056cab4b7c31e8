//! `DescribeCluster` and `UnregisterBroker`: the registered brokers, and the permissions of the
//! caller.
//!
//! Fenced brokers are listed from Kafka 4.0 on. In older versions, a registered broker that is
//! missing in `Metadata` is fenced.

use std::time::Duration;

use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, UnregisterBrokerRequest};

use super::connection::Decoded;
use super::metadata::port;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Endpoint, Response, ResponseError, WireError};

/// One node's response to `DescribeCluster`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterView {
    pub cluster_id: String,
    /// The field `ControllerId` of the response. Despite its name, it holds a random broker.
    pub controller: Option<i32>,
    pub nodes: Vec<RegisteredBroker>,
    /// Whether `nodes` contains fenced brokers (from Kafka 4.0 on).
    pub includes_fenced: bool,
}

/// A broker that the controllers know. It need not be running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredBroker {
    pub id: i32,
    /// Its address on the listener of this connection.
    pub endpoint: Endpoint,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// Operations on the cluster or on topics that Tanist needs permission for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Elect leaders, reassign partitions, unregister brokers.
    Alter,
    /// Read the state of the cluster.
    Describe,
    /// Create topics.
    Create,
    /// Change settings.
    AlterConfigs,
    /// Read the leader epochs and open transactions of replicas. It also allows reading records.
    Read,
}

/// The operations that the caller may perform on the cluster or on a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowed(pub(super) i32);

impl Allowed {
    pub fn of(operations: &[Operation]) -> Self {
        Self(
            operations
                .iter()
                .fold(0, |bits, operation| bits | operation.bit()),
        )
    }

    /// Returns whether the operation is allowed. If the caller lacks the permission `Describe`,
    /// Kafka reports no operation as allowed.
    pub fn may(self, operation: Operation) -> bool {
        self.0 & operation.bit() != 0
    }

    /// Returns the names of the allowed operations that Tanist never performs, on the cluster or on
    /// a topic.
    pub fn unneeded(self) -> Vec<String> {
        // The numbers of the operations in Kafka's AclOperation.
        let names = [(4, "Write"), (6, "Delete"), (12, "IdempotentWrite")];
        names
            .into_iter()
            .filter(|(number, _)| self.0 & (1 << number) != 0)
            .map(|(_, name)| name.to_owned())
            .collect()
    }
}

impl Operation {
    /// Kafka encodes each operation as the bit with its number in `AclOperation`.
    fn bit(self) -> i32 {
        match self {
            Self::Read => 1 << 3,
            Self::Create => 1 << 5,
            Self::Alter => 1 << 7,
            Self::Describe => 1 << 8,
            Self::AlterConfigs => 1 << 11,
        }
    }
}

impl Connection {
    /// Lists the registered brokers.
    pub async fn cluster(&self, within: Duration) -> Result<Response<ClusterView>, WireError> {
        let include_fenced = self.version(Api::DescribeCluster)? >= 2;
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(include_fenced);
        self.call(Api::DescribeCluster, &request, decode, within)
            .await
    }

    /// Asks Kafka which operations on the cluster this connection's user may perform, without
    /// trying them.
    pub async fn allowed(&self, within: Duration) -> Result<Response<Allowed>, WireError> {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        self.call(Api::DescribeCluster, &request, decode_allowed, within)
            .await
    }

    /// Unregisters a broker: it leaves every ISR and loses its leaderships until its process
    /// restarts.
    ///
    /// Returns [`WireError::Refused`] with `BrokerIdNotRegistered` if the broker is not registered.
    pub async fn unregister(
        &self,
        broker: i32,
        within: Duration,
    ) -> Result<Response<()>, WireError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
        self.call(Api::UnregisterBroker, &request, decode_unregister, within)
            .await
    }
}

pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Decoded<ClusterView>, Malformed> {
    let Decoded {
        throttle_ms,
        error,
        message,
        body: (body, _),
    } = read(reader, version)?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body,
    })
}

pub(super) fn decode_allowed(
    reader: &mut Reader,
    version: i16,
) -> Result<Decoded<Allowed>, Malformed> {
    let Decoded {
        throttle_ms,
        error,
        message,
        body: (_, body),
    } = read(reader, version)?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body,
    })
}

fn read(reader: &mut Reader, version: i16) -> Result<Decoded<(ClusterView, Allowed)>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    let _endpoint_type = reader.i8()?;
    let cluster_id = reader.string()?;
    let controller = reader.node_id_or_none()?;
    let includes_fenced = version >= 2;
    let nodes = reader.array(11, |r| {
        let id = r.i32()?;
        let host = r.string()?;
        let port = port(r)?;
        let rack = r.nullable_string()?;
        let fenced = if includes_fenced { r.bool()? } else { false };
        r.tags()?;
        Ok(RegisteredBroker {
            id,
            endpoint: Endpoint { host, port },
            rack,
            fenced,
        })
    })?;

    let allowed = Allowed(reader.i32()?);
    reader.tags()?;
    let view = ClusterView {
        cluster_id,
        controller,
        nodes,
        includes_fenced,
    };
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body: (view, allowed),
    })
}

pub(super) fn decode_unregister(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<()>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message,
        body: (),
    })
}
