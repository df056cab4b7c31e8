//! Incoming connections: checks who connects, and passes on the received frames.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::connection::{PeerConnection, SETUP_TIMEOUT, keepalive_interval};
use super::frame::Frame;
use super::handshake::{Reason, Refusal};
use super::{LinkEvent, Shared, lock};
use crate::connection_limiter::ConnectionLimiter;
use tanist_model::basics::ids::NodeId;

/// How many connections may be in their handshake at once: in total, and from one machine. At a
/// limit, the machine with the most connections loses its oldest one. A real node's handshake takes
/// only milliseconds, so strangers cannot keep it out by opening many connections.
const HANDSHAKES_MAX: usize = 64;
const HANDSHAKES_PER_MACHINE_MAX: usize = 16;

/// Delay after a failed `accept`, for example because of too many open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted. This also closes the accepted connections.
pub(super) async fn listen(shared: Arc<Shared>, listener: TcpListener) {
    let mut limiter: ConnectionLimiter<AbortHandle> =
        ConnectionLimiter::new(HANDSHAKES_MAX, HANDSHAKES_PER_MACHINE_MAX);
    let mut handshakes = JoinSet::new();
    let mut accepted = JoinSet::new();
    loop {
        while accepted.try_join_next().is_some() {}
        tokio::select! {
            connected = listener.accept() => {
                let Ok((tcp, address)) = connected else {
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                };
                let shared = Arc::clone(&shared);
                let handshake =
                    handshakes.spawn(async move {
                        timeout(SETUP_TIMEOUT, perform_handshake(&shared, tcp)).await
                    });
                limiter.retain(|handshake| !handshake.is_finished());
                if let Some(closed) = limiter.add(address.ip(), handshake) {
                    closed.abort();
                }
            }
            // Do not report connections without a hello, because anyone can open many of them.
            Some(ended) = handshakes.join_next() => {
                if let Ok(Ok(Some((node, connection)))) = ended {
                    let shared = Arc::clone(&shared);
                    accepted.spawn(async move {
                        receive_until_closed(&shared, node, connection).await
                    });
                }
            }
        }
    }
}

async fn perform_handshake(shared: &Shared, tcp: TcpStream) -> Option<(NodeId, PeerConnection)> {
    let mut connection = PeerConnection::accept(&shared.tls.get(), tcp).await.ok()?;
    let Frame::Hello(hello) = connection.next().await.ok()? else {
        connection
            .refuse(&Refusal::new(
                Reason::Malformed,
                "it did not start with a hello",
            ))
            .await;
        return None;
    };

    let verified = shared
        .identity
        .check(&hello)
        .and_then(|peer| connection.verify_node(peer.node).map(|()| peer));
    let admitted = verified.and_then(|peer| {
        shared.admit(&hello)?;
        shared.refuse_duplicate(&hello)?;
        Ok(peer.node)
    });

    match admitted {
        Ok(node) => {
            connection
                .send(Frame::Hello(shared.hello(node)))
                .await
                .ok()?;
            connection.accept_large_frames();
            Some((node, connection))
        }
        Err(refusal) => {
            connection.refuse(&refusal).await;

            // Name the refused node only if it is a duplicate. The alert about a duplicate needs
            // the name, and the node's certificate has proved it.
            let node = (refusal.reason == Reason::DuplicateNode).then_some(NodeId(hello.node_id));
            shared.emit(LinkEvent::Refused { node, refusal }).await;
            None
        }
    }
}

/// Receives frames until the connection closes or the node opens a new one.
async fn receive_until_closed(shared: &Arc<Shared>, node: NodeId, connection: PeerConnection) {
    // Stops forwarding when this function is cancelled.
    let forwarding = AbortOnDropHandle::new(tokio::spawn(forward_frames(
        Arc::clone(shared),
        node,
        connection,
    )));
    let previous = lock(&shared.incoming).insert(node, forwarding.abort_handle());
    if let Some(previous) = previous {
        previous.abort();
    }
    // Ignore the result: the other node notices that the connection has closed and reconnects.
    let _ = forwarding.await;
}

async fn forward_frames(
    shared: Arc<Shared>,
    node: NodeId,
    mut connection: PeerConnection,
) -> io::Result<()> {
    // Send keepalives on a timer, and not in response to the other node's frames. A large frame
    // takes long to arrive, and would delay such a response.
    let mut keepalive = keepalive_interval();
    loop {
        let frame = tokio::select! {
            received = connection.next() => received?,
            _ = keepalive.tick() => {
                connection.send(Frame::Keepalive).await?;
                continue;
            }
        };
        match frame {
            Frame::Keepalive => {}
            Frame::Peer(frame) => shared.emit(LinkEvent::Frame { from: node, frame }).await,
            Frame::Refusal(refusal) => {
                let refusal = Refusal::from_wire(&refusal);
                shared
                    .emit(LinkEvent::Refused {
                        node: Some(node),
                        refusal,
                    })
                    .await;
                return Ok(());
            }
            Frame::Hello(_) => {
                connection
                    .refuse(&Refusal::new(Reason::Malformed, "it sent a second hello"))
                    .await;
                return Ok(());
            }
        }
    }
}
