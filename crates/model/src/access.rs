//! What the audit log says about access to Tanist: how people logged in, and what was refused.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ids::NodeId;

/// How a request has reached Tanist. The node finds this out itself, and no client can set it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    pub kind: LoginKind,
    /// The IP address at the other end of the connection. The Unix socket has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The node that has accepted the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

impl Login {
    /// A login on the Unix socket.
    pub const SOCKET: Self = Self {
        kind: LoginKind::Socket,
        address: None,
        node: None,
    };
}

/// How a person has proved who they are, or has tried to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LoginKind {
    Anonymous,
    /// The kernel has named the user of the Unix socket.
    Socket,
    Token,
    Certificate,
    /// On the web page, with a token.
    PageToken,
    /// On the web page, with OpenID Connect.
    IdentityProvider,
}
