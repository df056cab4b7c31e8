//! Opens connections to Kafka: TCP, and TLS if the listener uses it.
//!
//! SASL does not belong here, because it consists of requests on an open connection.

use std::fmt;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::{CloseReason, Obstacle, Security, WireError, tls};
use tanist_platform::clock;

/// The address of a listener. The host is a name or an IP address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// Neither checks nor resolves the host.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

pub(super) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Connects to `peer`. No request has been sent yet, whatever the error is.
pub(super) async fn dial(
    peer: &Endpoint,
    security: &Security,
    within: Duration,
) -> Result<Box<dyn ByteStream>, WireError> {
    let authentication_failed = |error| WireError::AuthenticationFailed {
        peer: peer.clone(),
        error,
    };
    let deadline = clock::now() + within;
    let credentials = security.credentials().map_err(authentication_failed)?;
    let stream = dial_tcp(peer, within).await?;
    let Some(connector) = credentials
        .as_ref()
        .and_then(|credentials| credentials.tls.as_ref())
    else {
        return Ok(Box::new(stream));
    };

    let opening = tls::connect(connector, security, peer, stream);
    match tokio::time::timeout_at(deadline.into(), opening).await {
        Ok(Ok(Ok(stream))) => Ok(Box::new(stream)),
        Ok(Ok(Err(error))) => Err(authentication_failed(error)),
        Ok(Err(error)) => Err(WireError::ClosedEarly {
            peer: peer.clone(),
            why: CloseReason::of(&error),
        }),
        Err(_elapsed) => Err(WireError::Unreachable {
            peer: peer.clone(),
            why: Obstacle::ConnectTimedOut,
        }),
    }
}

async fn dial_tcp(peer: &Endpoint, within: Duration) -> Result<TcpStream, WireError> {
    let unreachable = |why| WireError::Unreachable {
        peer: peer.clone(),
        why,
    };
    let connecting =
        tokio::time::timeout(within, TcpStream::connect((peer.host.as_str(), peer.port)));
    let stream = connecting
        .await
        .map_err(|_elapsed| unreachable(Obstacle::ConnectTimedOut))?
        .map_err(|error| unreachable(obstacle(&error)))?;

    // Requests are small, and Nagle's algorithm would delay them. This would look like a slow
    // broker.
    stream
        .set_nodelay(true)
        .map_err(|error| unreachable(obstacle(&error)))?;
    Ok(stream)
}

fn obstacle(error: &std::io::Error) -> Obstacle {
    let kind = error.kind();
    if kind == ErrorKind::ConnectionRefused {
        Obstacle::Refused
    } else if kind == ErrorKind::TimedOut {
        Obstacle::ConnectTimedOut
    } else if error.raw_os_error().is_none() {
        // Errors of the name resolution have no error number of the operating system. Only
        // the text of EAI_NONAME or EAI_NODATA shows that the DNS works and lacks the name.
        let text = error.to_string();
        let name_is_unknown = ["not known", "No address associated", "does not resolve"]
            .iter()
            .any(|words| text.contains(words));
        if name_is_unknown {
            Obstacle::NoAddress
        } else {
            Obstacle::DnsFailed
        }
    } else {
        Obstacle::Network(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_dns_is_no_missing_name() {
        let of = |text: &str| obstacle(&std::io::Error::other(text));
        assert_eq!(of("Name or service not known"), Obstacle::NoAddress);
        assert_eq!(
            of("Temporary failure in name resolution"),
            Obstacle::DnsFailed
        );
    }
}
