//! Errors of requests to Kafka. Each variant tells the caller what to do next.
//!
//! An error of a single partition is not a [`WireError`], but part of the response.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use super::{Api, AuthenticationError, Endpoint, Malformed, ResponseError, Versions, tls};
use tanist_model::kafka::authentication::AuthenticationFailure;

/// Why a whole request has failed. [`Self::sent`] says whether it may still have taken effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Nothing was sent. Retry, with this or another node.
    #[error("cannot reach {peer}: {why}; nothing was sent")]
    Unreachable { peer: Endpoint, why: Obstacle },
    /// The broker accepted the connection, and closed it before the first response. This says
    /// nothing about the broker's health.
    #[error(
        "{peer} accepted the connection and closed it before the first response ({why}): check its \
         connection limits, any proxy in front of it, and whether kafka.brokers_security.protocol \
         is the protocol of the listener"
    )]
    ClosedEarly { peer: Endpoint, why: CloseReason },
    /// Tanist could not authenticate to the broker. This says nothing about the broker's health,
    /// and a retry rarely helps.
    #[error("cannot authenticate to {peer}: {error}")]
    AuthenticationFailed {
        peer: Endpoint,
        error: AuthenticationError,
    },
    /// There was no response in time. Read back the result, and do not send the request again.
    #[error("{peer} did not respond to {api} within {within:?}; the request may have taken effect")]
    NoResponse {
        peer: Endpoint,
        api: Api,
        within: Duration,
    },
    /// The connection has closed. Open a new one. If the request may have been sent, read back the
    /// result first.
    #[error("{peer} closed the connection during {api} ({reason}); the request was {sent}")]
    Closed {
        peer: Endpoint,
        api: Api,
        sent: Sent,
        reason: CloseReason,
    },
    /// Tanist and the broker support no common version of the request. Use another request, or
    /// another listener.
    #[error(
        "{peer} does not support {api} in versions {ours}; it supports {}",
        theirs.map_or_else(|| "none".to_owned(), |versions| versions.to_string())
    )]
    Unsupported {
        peer: Endpoint,
        api: Api,
        ours: Versions,
        theirs: Option<Versions>,
    },
    /// The response is invalid and must be ignored. A change may have taken effect.
    #[error("{peer} sent an invalid response to {api}: {what}")]
    Malformed {
        peer: Endpoint,
        api: Api,
        what: Malformed,
    },
    /// A permission is missing. Grant it; a retry does not help.
    #[error("{peer} denies {api}: {code}{}", detail(message.as_deref()))]
    Denied {
        peer: Endpoint,
        api: Api,
        code: ResponseError,
        message: Option<String>,
    },
    /// The node refused the whole request. `code` tells what to do, for example to ask another
    /// controller.
    #[error("{peer} refused {api}: {code}{}", detail(message.as_deref()))]
    Refused {
        peer: Endpoint,
        api: Api,
        code: ResponseError,
        message: Option<String>,
    },
    /// A bug in the caller: a read-only connection must not change Kafka. Nothing was sent.
    #[error("the connection to {peer} is read-only, but {api} changes Kafka; nothing was sent")]
    ReadOnly { peer: Endpoint, api: Api },
    /// A bug in the caller: the request cannot be encoded in this version. Nothing was sent.
    #[error("cannot encode this request as {api} v{version}: {what}; nothing was sent")]
    Unsendable {
        api: Api,
        version: i16,
        what: String,
    },
}

impl WireError {
    /// Returns whether the request may have reached Kafka.
    pub fn sent(&self) -> Sent {
        match self {
            Self::Unreachable { .. }
            | Self::ClosedEarly { .. }
            | Self::AuthenticationFailed { .. }
            | Self::Unsupported { .. }
            | Self::ReadOnly { .. }
            | Self::Unsendable { .. } => Sent::No,
            Self::Closed { sent, .. } => *sent,
            Self::NoResponse { .. }
            | Self::Malformed { .. }
            | Self::Denied { .. }
            | Self::Refused { .. } => Sent::Maybe,
        }
    }

    /// Returns Kafka's error code, if the node has responded with one.
    pub fn code(&self) -> Option<ResponseError> {
        match self {
            Self::Denied { code, .. } | Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// Whether a failed request may have reached Kafka. After `Maybe`, a change may have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
pub enum Sent {
    #[strum(to_string = "not sent")]
    No,
    #[strum(to_string = "possibly sent")]
    Maybe,
}

/// Why a node could not be reached, so that nothing was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// No process listens on the port.
    #[error("connection refused")]
    Refused,
    /// The host is down, packets are dropped, or the accept queue is full.
    #[error("no connection within the time limit")]
    ConnectTimedOut,
    #[error("the host name cannot be resolved")]
    NoAddress,

    #[error("the host name cannot be resolved, because the DNS has failed")]
    DnsFailed,
    /// For example, there is no route.
    #[error("network error: {0}")]
    Network(std::io::ErrorKind),
    /// The time limit has passed while the request was waiting for earlier ones.
    #[error("the time limit passed while the request was waiting for others")]
    NeverItsTurn,
    #[error("too many requests are already waiting")]
    Crowded,
}

/// Why an open connection has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The node closed the connection normally: shutdown, idle limit, connection limit, or its
    /// process has died.
    #[error("FIN")]
    Finished,
    /// The node reset the connection: its process has died, or a firewall or proxy has intervened.
    #[error("RST")]
    Reset,
    #[error("network error: {0}")]
    Network(std::io::ErrorKind),
    /// The node sent invalid data, so Tanist closed the connection.
    #[error("{0}")]
    Violation(Malformed),
    /// The SASL session ended, and Tanist could not reauthenticate. This says nothing about the
    /// broker's health.
    #[error("{}", .0.name())]
    AuthenticationFailed(AuthenticationFailure),
    /// Tanist closed the connection.
    #[error("closed by Tanist")]
    Ours,
}

impl CloseReason {
    pub(super) fn of(error: &std::io::Error) -> Self {
        if let Some(failure) = tls::authentication_failure(error) {
            return Self::AuthenticationFailed(failure);
        }
        match error.kind() {
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Self::Reset,
            // Treat this like a normal close: a killed process does not end its TLS connections
            // properly.
            ErrorKind::UnexpectedEof => Self::Finished,
            kind => Self::Network(kind),
        }
    }
}

/// How and when a connection has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Closed {
    pub reason: CloseReason,
    pub at: Instant,
}

fn detail(message: Option<&str>) -> String {
    message.map_or_else(String::new, |text| format!(" ({text})"))
}
