//! Outgoing connections: connects to a node, introduces this node, sends queued frames, and
//! reconnects when the connection closes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::connection::{PeerConnection, SETUP_TIMEOUT, keepalive_interval};
use super::frame::Frame;
use super::handshake::{Reason, Refusal};
use super::outbox::Outbox;
use super::tls::certificate_refusal;
use super::{LinkEvent, Shared};
use tanist_model::basics::ids::NodeId;

/// The delay before reconnecting doubles from `BACKOFF_MIN` to `BACKOFF_MAX`. The maximum is short
/// enough to reach a restarted node before the next election, and long enough to cost nothing while
/// a node is down.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The delay before reconnecting after a refused handshake. It is longer, because a refusal lasts
/// until an operator changes something.
const REFUSED_BACKOFF: Duration = Duration::from_secs(2);

enum LinkFailure {
    Broken(io::Error),
    Refused(Refusal),
}

/// Keeps the connection to one node open until the task is aborted.
pub(super) async fn maintain_link(
    shared: Arc<Shared>,
    node: NodeId,
    address: String,
    outbox: Arc<Outbox>,
) {
    let mut backoff = BACKOFF_MIN;
    loop {
        let handshake = timeout(SETUP_TIMEOUT, perform_handshake(&shared, node, &address));
        let failure = match handshake
            .await
            .unwrap_or_else(|_elapsed| Err(LinkFailure::Broken(io::ErrorKind::TimedOut.into())))
        {
            Ok(connection) => {
                backoff = BACKOFF_MIN;
                outbox.open();
                shared.emit(LinkEvent::Up(node)).await;
                let failure = send_until_closed(connection, &outbox).await;
                outbox.close();
                shared.set_responder(node, None);
                failure
            }
            Err(LinkFailure::Broken(error)) => {
                match certificate_refusal(&error, shared.identity.node, node) {
                    Some(refusal) => LinkFailure::Refused(refusal),
                    None => LinkFailure::Broken(error),
                }
            }
            Err(failure) => failure,
        };

        let reason = match failure {
            LinkFailure::Broken(error) => format!("{address}: {error}"),
            LinkFailure::Refused(refusal) => {
                backoff = REFUSED_BACKOFF;
                let reason = format!("{address}: {refusal}");
                shared
                    .emit(LinkEvent::Refused {
                        node: Some(node),
                        refusal,
                    })
                    .await;
                reason
            }
        };

        shared.emit(LinkEvent::Down { node, why: reason }).await;
        sleep(backoff).await;
        backoff = backoff.saturating_mul(2).min(BACKOFF_MAX);
    }
}

async fn perform_handshake(
    shared: &Shared,
    node: NodeId,
    address: &str,
) -> Result<PeerConnection, LinkFailure> {
    let mut connection = PeerConnection::dial(&shared.tls.get(), address, node)
        .await
        .map_err(LinkFailure::Broken)?;
    connection
        .send(Frame::Hello(shared.hello(node)))
        .await
        .map_err(LinkFailure::Broken)?;
    let peer = match connection.next().await.map_err(LinkFailure::Broken)? {
        Frame::Hello(hello) => shared.identity.check(&hello).map(|peer| (peer, hello)),
        Frame::Refusal(refusal) => return Err(LinkFailure::Refused(Refusal::from_wire(&refusal))),
        Frame::Keepalive | Frame::Peer(_) => Err(Refusal::new(
            Reason::Malformed,
            "it did not start with a hello",
        )),
    };

    let admitted = match peer {
        Ok((peer, hello)) if peer.node == node => shared.admit(&hello).map(|()| hello.incarnation),
        Ok((peer, _)) => Err(Refusal::new(
            Reason::WrongNode,
            format!("{} responds at the address of {node}", peer.node),
        )),
        Err(refusal) => Err(refusal),
    };
    match admitted.and_then(|id| connection.verify_node(node).map(|()| id)) {
        Ok(incarnation) => {
            shared.set_responder(node, Some(incarnation));
            connection.accept_large_frames();
            Ok(connection)
        }
        Err(refusal) => {
            connection.refuse(&refusal).await;
            Err(LinkFailure::Refused(refusal))
        }
    }
}

/// Sends frames until the connection closes. The other node only sends keepalives on this
/// connection.
async fn send_until_closed(mut connection: PeerConnection, outbox: &Outbox) -> LinkFailure {
    let mut keepalive = keepalive_interval();
    loop {
        let result = tokio::select! {
            frames = outbox.take() => connection.send_all(frames).await,
            _ = keepalive.tick() => connection.send(Frame::Keepalive).await,
            received = connection.next() => match received {
                Ok(Frame::Keepalive) => Ok(()),
                Ok(Frame::Refusal(refusal)) => {
                    return LinkFailure::Refused(Refusal::from_wire(&refusal))
                }
                Ok(Frame::Hello(_) | Frame::Peer(_)) => {
                    return LinkFailure::Refused(Refusal::new(
                        Reason::Malformed,
                        "it sends frames on the wrong connection",
                    ));
                }
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, "the node sent nothing for 3 s"))
                }
                Err(error) => Err(error),
            },
        };

        if let Err(error) = result {
            return LinkFailure::Broken(error);
        }
    }
}
