//! The handshake between two nodes: each says who it is, and refuses a node that does not belong to
//! the trio.

use std::fmt;

use bytes::Bytes;

use tanist_consensus::wire;
pub use tanist_consensus::wire::refusal::Reason;
use tanist_model::basics::ids::{ClusterId, NodeId};

/// Released nodes refuse any other number, so a change would rule out a rolling upgrade. Add
/// optional fields to the frames instead.
const PROTOCOL_VERSION: u32 = 2;

/// Limits how much of another node's text is shown.
const DETAIL_CHARS_MAX: usize = 300;

/// What a node says about itself in the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The Kafka cluster that its trio manages.
    pub cluster: ClusterId,
    pub node: NodeId,
    /// SHA-256 of the settings that must be equal on all nodes.
    pub config_fingerprint: [u8; 32],
}

/// Why one node does not accept the other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub refused_by: RefusedBy,
    pub reason: Reason,
    /// Details from the refusing node.
    pub detail: String,
}

/// Which end of a connection has refused the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusedBy {
    ThisNode,
    Peer,
}

impl Refusal {
    pub(super) fn new(reason: Reason, detail: impl Into<String>) -> Self {
        Self {
            refused_by: RefusedBy::ThisNode,
            reason,
            detail: detail.into(),
        }
    }

    pub(super) fn to_wire(&self) -> wire::Refusal {
        wire::Refusal {
            reason: i32::from(self.reason),
            detail: self.detail.clone(),
        }
    }

    pub(super) fn from_wire(refusal: &wire::Refusal) -> Self {
        let shown = refusal
            .detail
            .chars()
            .filter(|c| !c.is_control())
            .take(DETAIL_CHARS_MAX);
        Self {
            refused_by: RefusedBy::Peer,
            reason: refusal.reason(),
            detail: shown.collect(),
        }
    }
}

impl Refusal {
    /// Returns whether the node was refused only because its ID is missing in `peers` of the other
    /// node.
    pub fn is_unknown_node(&self) -> bool {
        self.reason == Reason::UnknownNode
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.reason {
            Reason::Unspecified => "the reason is unknown to this version of Tanist",
            Reason::ProtocolVersion => "it uses another protocol version: upgrade the older node",
            Reason::KafkaCluster => {
                "it belongs to the trio of another Kafka cluster: compare `node.cluster`"
            }
            Reason::UnknownNode => {
                "it is not one of the configured peers: compare `peers` on both nodes"
            }
            Reason::WrongNode => {
                "another node was expected at this address: compare the addresses in `peers`"
            }
            Reason::NotAMember => {
                "a data directory is out of date: stop its node, move the directory away, and run \
                 `tanist node init`"
            }
            Reason::OtherTrio => {
                "only one trio may run: follow \"Two trios\" in docs/guides/backups.md"
            }
            Reason::DuplicateNode => "two nodes have the same `node.id`: stop one of them",
            Reason::ConfigDiffers => {
                "settings differ that must be equal on all nodes: compare `tanist config print` \
                 on both nodes"
            }
            Reason::Certificate => "a certificate is not accepted: check `node.tls`",
            Reason::Malformed => {
                "its messages are invalid: check that a Tanist node runs at this address"
            }
        };

        match self.refused_by {
            RefusedBy::ThisNode => write!(
                f,
                "this node refused another one: {problem} ({})",
                self.detail
            ),
            RefusedBy::Peer => write!(
                f,
                "another node refused this one: {problem} ({})",
                self.detail
            ),
        }
    }
}

impl PeerIdentity {
    /// Creates the hello for the node that is expected at the other end.
    pub(super) fn to_wire(&self, expected: NodeId) -> wire::Hello {
        wire::Hello {
            protocol_version: PROTOCOL_VERSION,
            kafka_cluster_id: self.cluster.0.clone(),
            node_id: self.node.0,
            config_fingerprint: Bytes::copy_from_slice(&self.config_fingerprint),
            expected_node_id: expected.0,
            ..wire::Hello::default()
        }
    }

    /// Checks the hello of another node and returns its identity, or the first reason to refuse it.
    ///
    /// The caller must still check membership and certificate.
    pub(super) fn check(&self, hello: &wire::Hello) -> Result<Self, Refusal> {
        if hello.protocol_version != PROTOCOL_VERSION {
            let detail = format!(
                "it uses protocol {}, this node uses {PROTOCOL_VERSION}",
                hello.protocol_version
            );
            return Err(Refusal::new(Reason::ProtocolVersion, detail));
        }

        if hello.kafka_cluster_id != self.cluster.0 {
            return Err(Refusal::new(
                Reason::KafkaCluster,
                format!("this node belongs to {}", self.cluster),
            ));
        }

        if hello.expected_node_id != self.node.0 || hello.node_id == self.node.0 {
            return Err(Refusal::new(
                Reason::WrongNode,
                format!("this node is {}", self.node),
            ));
        }

        if hello.config_fingerprint.as_ref() != self.config_fingerprint {
            let fingerprint = hex::encode(self.config_fingerprint.get(..6).unwrap_or_default());
            return Err(Refusal::new(
                Reason::ConfigDiffers,
                format!("this node has fingerprint {fingerprint}"),
            ));
        }

        Ok(Self {
            cluster: self.cluster.clone(),
            node: NodeId(hello.node_id),
            config_fingerprint: self.config_fingerprint,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: u64) -> PeerIdentity {
        PeerIdentity {
            cluster: ClusterId("the-cluster".into()),
            node: NodeId(node),
            config_fingerprint: [9; 32],
        }
    }

    #[test]
    fn node_of_the_same_trio_is_accepted() {
        assert_eq!(
            identity(1).check(&identity(2).to_wire(NodeId(1))),
            Ok(identity(2))
        );
    }

    #[test]
    fn foreign_node_is_refused_with_reason() {
        let hello = identity(2).to_wire(NodeId(1));
        for (hello, reason, expected) in [
            (
                wire::Hello {
                    protocol_version: 3,
                    ..hello.clone()
                },
                Reason::ProtocolVersion,
                "uses protocol 3",
            ),
            (
                wire::Hello {
                    kafka_cluster_id: "x".into(),
                    ..hello.clone()
                },
                Reason::KafkaCluster,
                "the-cluster",
            ),
            (
                wire::Hello {
                    expected_node_id: 3,
                    ..hello.clone()
                },
                Reason::WrongNode,
                "this node is n1",
            ),
            (
                wire::Hello {
                    node_id: 1,
                    ..hello.clone()
                },
                Reason::WrongNode,
                "this node is n1",
            ),
            (
                wire::Hello {
                    config_fingerprint: Bytes::new(),
                    ..hello.clone()
                },
                Reason::ConfigDiffers,
                "0909",
            ),
        ] {
            let refusal = identity(1).check(&hello).unwrap_err();
            assert_eq!(refusal.reason, reason);
            assert!(refusal.to_string().contains(expected), "{refusal}");
            let received = Refusal::from_wire(&refusal.to_wire());
            assert_eq!(
                (received.reason, received.refused_by),
                (reason, RefusedBy::Peer)
            );
        }
    }

    #[test]
    fn refusal_text_of_another_node_is_sanitised() {
        let refusal = wire::Refusal {
            reason: 77,
            detail: "\u{1b}[31m".repeat(1_000),
        };
        let refusal = Refusal::from_wire(&refusal);
        assert_eq!(refusal.reason, Reason::Unspecified);
        assert!(refusal.detail.len() <= DETAIL_CHARS_MAX && !refusal.detail.contains('\u{1b}'));
    }
}
