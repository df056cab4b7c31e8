//! Nodes that only have connections, and helpers to wait for their events.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use tanist::adapters::peers::{
    LinkEvent, LinkOptions, PeerFrame, PeerIdentity, PeerLinks, Refusal, TlsFiles,
};
use tanist_consensus::Admission;
use tanist_model::basics::ids::{ClusterId, NodeId};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Longer than any of these tests takes, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) struct Node {
    pub(crate) links: PeerLinks,
    events: mpsc::Receiver<LinkEvent>,
}

impl Node {
    pub(crate) async fn start(options: LinkOptions) -> Self {
        let (sender, events) = mpsc::channel(64);
        let links = PeerLinks::start(options, sender)
            .await
            .expect("the address must be free");
        Self { links, events }
    }

    pub(crate) async fn stop(self) {
        self.links.stop().await;
    }

    /// Waits for a matching event and ignores others.
    pub(crate) async fn until(&mut self, wanted: impl Fn(&LinkEvent) -> bool) -> LinkEvent {
        let waiting = async {
            loop {
                let event = self
                    .events
                    .recv()
                    .await
                    .expect("the connections are running");
                if wanted(&event) {
                    return event;
                }
            }
        };

        timeout(PATIENCE, waiting)
            .await
            .expect("the event must arrive in time")
    }

    pub(crate) async fn frame(&mut self) -> (NodeId, PeerFrame) {
        let event = self
            .until(|event| matches!(event, LinkEvent::Frame { .. }))
            .await;
        let LinkEvent::Frame { from, frame } = event else {
            panic!("unexpected event: {event:?}")
        };
        (from, frame)
    }

    /// Waits until another node refuses this one.
    pub(crate) async fn refused(&mut self, by: NodeId) -> Refusal {
        let event = self
            .until(|event| matches!(event, LinkEvent::Refused { node, .. } if *node == Some(by)))
            .await;
        let LinkEvent::Refused { refusal, .. } = event else {
            panic!("unexpected event: {event:?}")
        };
        refusal
    }

    /// Checks that no other node has connected or sent a frame so far.
    pub(crate) async fn assert_nothing_received(&mut self) {
        while let Ok(event) = self.events.try_recv() {
            let received = matches!(event, LinkEvent::Frame { .. } | LinkEvent::Up(_));
            assert!(!received, "{event:?}");
        }
    }
}

pub(crate) fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a port must be free")
}

pub(crate) fn options(
    node: NodeId,
    listen: SocketAddr,
    peers: &[(NodeId, SocketAddr)],
    tls: TlsFiles,
) -> LinkOptions {
    let identity = PeerIdentity {
        cluster: ClusterId("the-cluster".into()),
        node,
        config_fingerprint: [9; 32],
    };
    let peers = peers
        .iter()
        .map(|(node, address)| (*node, address.to_string()))
        .collect();

    LinkOptions {
        identity,
        listen,
        peers,
        tls,
        admission: Admission::default(),
    }
}
