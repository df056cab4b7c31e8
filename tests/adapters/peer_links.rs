//! Tests connections between nodes over real sockets, and whole nodes without Kafka.

mod authority;
mod leave;
mod nodes;
mod rejoin;
mod slow_link;
mod trio;

use std::time::Duration;

use bytes::Bytes;
use tanist::adapters::peers::handshake::Reason;
use tanist::adapters::peers::{LinkEvent, PeerFrame, PeerLinks, SendOutcome};
use tanist_consensus::wire::RaftPeerMessage;
use tanist_consensus::{RecoveredState, raft_id};
use tanist_model::basics::ids::{ClusterId, NodeId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;

use authority::{Authority, certificate};
use slow_link::SlowLink;
use trio::{Node, free_address, options};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn text_frame(text: &'static str) -> PeerFrame {
    PeerFrame::Message(Bytes::from_static(text.as_bytes()))
}

/// Starts two nodes that are connected to each other.
async fn pair() -> (Node, Node) {
    let at_a = free_address();
    let at_b = free_address();
    let a = Node::start(options(A, at_a, &[(B, at_b)], certificate(A))).await;
    let b = Node::start(options(B, at_b, &[(A, at_a)], certificate(B))).await;
    (a, b)
}

#[tokio::test]
async fn connected_nodes_exchange_frames_in_both_directions() {
    let (mut a, mut b) = pair().await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    b.until(|event| *event == LinkEvent::Up(A)).await;
    let message = RaftPeerMessage {
        term: 7,
        from: 1,
        to: 2,
        ..RaftPeerMessage::default()
    };

    assert_eq!(
        a.links.send(B, PeerFrame::Raft(Box::new(message.clone()))),
        SendOutcome::Queued
    );
    assert_eq!(b.links.send(A, text_frame("hello")), SendOutcome::Queued);
    assert_eq!(b.frame().await, (A, PeerFrame::Raft(Box::new(message))));
    assert_eq!(a.frame().await, (B, text_frame("hello")));
    assert!(a.links.status()[&B].up);
    assert_eq!(a.links.status()[&B].sent_frames, 1);
}

#[tokio::test]
async fn second_node_with_a_name_waits_until_the_first_is_gone() {
    let (mut a, mut b) = pair().await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    b.until(|event| *event == LinkEvent::Up(A)).await;

    let other = options(B, free_address(), &[(A, a.links.address())], certificate(B));
    let mut second = Node::start(other).await;
    a.until(|event| match event {
        LinkEvent::Refused { refusal, .. } => refusal.reason == Reason::DuplicateNode,
        _ => false,
    })
    .await;
    b.links.send(A, text_frame("still here"));
    assert_eq!(a.frame().await, (B, text_frame("still here")));

    drop(b);
    second.until(|event| *event == LinkEvent::Up(A)).await;
}

#[tokio::test]
async fn largest_snapshot_is_transferred() {
    let (mut a, mut b) = pair().await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    let large = PeerFrame::Message(Bytes::from(vec![3; 16 << 20]));
    assert_eq!(a.links.send(B, large.clone()), SendOutcome::Queued);
    assert_eq!(b.frame().await, (A, large));
    assert_eq!(
        a.links
            .send(B, PeerFrame::Message(Bytes::from(vec![3; 18 << 20]))),
        SendOutcome::TooLarge
    );
    a.links.send(B, text_frame("and goes on"));
    assert_eq!(b.frame().await, (A, text_frame("and goes on")));
}

/// Starts two nodes. The first one reaches the second one through a slow link.
async fn pair_with_faulty_network() -> (Node, SlowLink, Node) {
    let at_a = free_address();
    let at_b = free_address();
    let network = SlowLink::open(at_b).await;
    let b = Node::start(options(B, at_b, &[(A, at_a)], certificate(B))).await;
    let mut a = Node::start(options(A, at_a, &[(B, network.address)], certificate(A))).await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    (a, network, b)
}

#[tokio::test]
async fn snapshot_that_takes_longer_than_idle_timeout_is_transferred() {
    let (a, _network, mut b) = pair_with_faulty_network().await;
    let large = PeerFrame::Message(Bytes::from(vec![3; 12 << 20]));
    a.links.send(B, large.clone());
    assert_eq!(b.frame().await, (A, large));
    a.links.send(B, text_frame("and goes on"));
    assert_eq!(b.frame().await, (A, text_frame("and goes on")));
}

#[tokio::test]
async fn connection_without_traffic_is_closed() {
    let (mut a, network, _b) = pair_with_faulty_network().await;
    network.freeze();
    let down = a
        .until(|event| matches!(event, LinkEvent::Down { node: B, .. }))
        .await;
    assert!(
        format!("{down:?}").contains("the node sent nothing for 3 s"),
        "{down:?}"
    );
}

#[tokio::test]
async fn frames_without_connection_are_dropped_and_counted() {
    let a = Node::start(options(
        A,
        free_address(),
        &[(B, free_address())],
        certificate(A),
    ))
    .await;
    assert_eq!(
        a.links.send(B, text_frame("dropped")),
        SendOutcome::NotConnected
    );

    assert_eq!(
        a.links.send(NodeId(9), text_frame("dropped")),
        SendOutcome::NotConnected
    );
    assert_eq!(a.links.status()[&B].dropped_frames, 1);
}

#[tokio::test]
async fn restarted_node_is_connected_again() {
    let at_a = free_address();
    let at_b = free_address();
    let mut a = Node::start(options(A, at_a, &[(B, at_b)], certificate(A))).await;
    let b = Node::start(options(B, at_b, &[(A, at_a)], certificate(B))).await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    b.stop().await;
    a.until(|event| matches!(event, LinkEvent::Down { node: B, .. }))
        .await;
    let mut b = Node::start(options(B, at_b, &[(A, at_a)], certificate(B))).await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    a.links.send(B, text_frame("again"));
    assert_eq!(b.frame().await, (A, text_frame("again")));
}

#[tokio::test]
async fn replaced_store_and_other_trio_are_refused() {
    let at_a = free_address();
    let a = Node::start(options(A, at_a, &[(B, free_address())], certificate(A))).await;
    let trio = RecoveredState::new_trio([A, raft_id(B, b"new")].into());
    a.links.set_admission(trio.admission(A));

    let old = raft_id(B, b"old");
    let other = RecoveredState::new_trio([old].into());
    for (stored, reason, expected) in [
        (trio, Reason::NotAMember, "has replaced"),
        (other, Reason::OtherTrio, "different trios"),
    ] {
        let mut returning = options(B, free_address(), &[(A, at_a)], certificate(B));
        returning.admission = stored.admission(old);
        let refusal = Node::start(returning).await.refused(A).await;
        assert_eq!(refusal.reason, reason);
        assert!(refusal.to_string().contains(expected), "{refusal}");
    }
}

#[tokio::test]
async fn foreign_node_is_refused_with_reason() {
    let at_a = free_address();
    let _a = Node::start(options(A, at_a, &[(B, free_address())], certificate(A))).await;
    let like_b = || options(B, free_address(), &[(A, at_a)], certificate(B));
    let mut other_cluster = like_b();
    other_cluster.identity.cluster = ClusterId("another".into());
    let mut other_config = like_b();
    other_config.identity.config_fingerprint = [0; 32];
    let unknown = options(
        NodeId(5),
        free_address(),
        &[(A, at_a)],
        certificate(NodeId(5)),
    );

    for (stranger, reason) in [
        (other_cluster, Reason::KafkaCluster),
        (other_config, Reason::ConfigDiffers),
        (unknown, Reason::UnknownNode),
    ] {
        assert_eq!(Node::start(stranger).await.refused(A).await.reason, reason);
    }
}

#[tokio::test]
async fn certificate_of_another_node_is_refused() {
    let authority = Authority::new();
    let at_a = free_address();
    let at_b = free_address();
    let mut a = Node::start(options(A, at_a, &[(B, at_b)], authority.certificate(A))).await;

    // Node 2 uses the certificate of node 3.
    let mut b = Node::start(options(
        B,
        at_b,
        &[(A, at_a)],
        authority.certificate(NodeId(3)),
    ))
    .await;
    assert_eq!(b.refused(A).await.reason, Reason::Certificate);

    // Node 1 refuses this certificate too when it connects to node 2.
    let down = a
        .until(|event| matches!(event, LinkEvent::Down { node: B, .. }))
        .await;
    assert!(format!("{down:?}").contains("certificate"), "{down:?}");
}

#[tokio::test]
async fn certificate_of_another_authority_is_refused() {
    let authority = Authority::new();
    let other_authority = Authority::new();
    let at_a = free_address();
    let mut a = Node::start(options(
        A,
        at_a,
        &[(B, free_address())],
        authority.certificate(A),
    ))
    .await;

    let mut stranger = Node::start(options(
        B,
        free_address(),
        &[(A, at_a)],
        other_authority.certificate(B),
    ))
    .await;
    stranger
        .until(|event| matches!(event, LinkEvent::Down { node: A, .. }))
        .await;
    assert_eq!(
        stranger.links.send(A, text_frame("let me in")),
        SendOutcome::NotConnected
    );

    a.assert_nothing_received().await;
}

#[tokio::test]
async fn both_nodes_name_the_certificate_that_fails() {
    let authority = Authority::new();
    let other_authority = Authority::new();
    let expired = authority.certificate_until(B, 2020);
    let mut foreign = other_authority.certificate(B);
    foreign.ca.clone_from(&expired.ca);

    for (files, expected) in [
        (expired, "of n2 has expired"),
        (
            foreign,
            "of n2 comes from an authority that n1 does not know",
        ),
    ] {
        let at_a = free_address();
        let at_b = free_address();
        let mut a = Node::start(options(A, at_a, &[(B, at_b)], authority.certificate(A))).await;
        let mut b = Node::start(options(B, at_b, &[(A, at_a)], files)).await;

        for refusal in [a.refused(B).await, b.refused(A).await] {
            assert!(refusal.to_string().contains(expected), "{refusal}");
        }
    }
}

#[tokio::test]
async fn node_keeps_its_files_if_another_authority_replaces_its_own() {
    let authority = Authority::new();
    let other_authority = Authority::new();
    let mut files = authority.certificate(A);
    let own_ca = files.key.with_file_name("ca.pem");
    std::fs::copy(&files.ca, &own_ca).unwrap();
    files.ca.clone_from(&own_ca);
    let at_a = free_address();
    let at_b = free_address();
    let mut a = Node::start(options(A, at_a, &[(B, at_b)], files.clone())).await;

    std::fs::copy(other_authority.certificate(A).ca, &own_ca).unwrap();
    // Two writes in quick succession can get the same time.
    let replaced = std::fs::File::options().write(true).open(&own_ca).unwrap();
    replaced.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(files.check(A).is_err());

    let mut b = Node::start(options(B, at_b, &[(A, at_a)], authority.certificate(B))).await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    b.until(|event| *event == LinkEvent::Up(A)).await;
}

#[tokio::test]
async fn port_in_use_is_reported() {
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (events, _receiver) = mpsc::channel(1);
    let at = taken.local_addr().unwrap();
    let result = PeerLinks::start(options(A, at, &[], certificate(A)), events).await;
    assert!(
        result
            .err()
            .expect("the port is in use")
            .to_string()
            .contains("stop the process that uses it")
    );
}

#[tokio::test]
async fn invalid_tls_file_is_named_in_the_error() {
    let authority = Authority::new();
    let files = authority.certificate(A);
    let key = files.key.clone();
    let missing = files.key.with_extension("missing");
    for (files, expected) in [
        (
            tanist::adapters::peers::TlsFiles {
                certificate: key,
                ..files.clone()
            },
            "does not contain a certificate",
        ),
        (
            tanist::adapters::peers::TlsFiles {
                ca: missing,
                ..files.clone()
            },
            "cannot read",
        ),
        (
            tanist::adapters::peers::TlsFiles {
                key: files.ca.clone(),
                ..files
            },
            "does not contain a private key",
        ),
    ] {
        let (events, _receiver) = mpsc::channel(1);
        let result = PeerLinks::start(options(A, free_address(), &[], files), events).await;
        let error = result.err().expect("the file must be refused").to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn invalid_data_does_not_disturb_other_connections() {
    let (mut a, mut b) = pair().await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    for bytes in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0xff; 64],
        &[0, 0, 0, 2, 0x08, 0x01],
        &[],
    ] {
        let mut stranger = TcpStream::connect(b.links.address()).await.unwrap();
        stranger.write_all(bytes).await.unwrap();
        stranger.shutdown().await.unwrap();
        let mut response = Vec::new();
        let closed =
            tokio::time::timeout(Duration::from_secs(5), stranger.read_to_end(&mut response)).await;
        assert!(closed.is_ok(), "the node must close the connection");
    }

    a.links.send(B, text_frame("undisturbed"));
    assert_eq!(b.frame().await, (A, text_frame("undisturbed")));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
async fn idle_connections_do_not_keep_a_node_out() {
    let at_a = free_address();
    let at_b = free_address();
    let mut a = Node::start(options(A, at_a, &[(B, at_b)], certificate(A))).await;
    let mut idle = Vec::new();
    for _ in 0..200 {
        let stranger = TcpSocket::new_v4().unwrap();
        stranger.bind("127.0.0.9:0".parse().unwrap()).unwrap();
        idle.push(stranger.connect(at_a).await.unwrap());
    }

    let began = tanist_platform::clock::now();
    let mut b = Node::start(options(B, at_b, &[(A, at_a)], certificate(B))).await;
    b.until(|event| *event == LinkEvent::Up(A)).await;
    b.links.send(A, text_frame("here I am"));
    assert_eq!(a.frame().await, (B, text_frame("here I am")));
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test]
async fn connection_to_silent_node_times_out() {
    let at_b = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at_a = free_address();
    let address = at_b.local_addr().unwrap();
    let mut a = Node::start(options(A, at_a, &[(B, address)], certificate(A))).await;
    // The other end accepts the connection and never responds.
    let (_silent, _) = at_b.accept().await.unwrap();
    let down = a
        .until(|event| matches!(event, LinkEvent::Down { node: B, .. }))
        .await;
    assert!(format!("{down:?}").contains("timed out"), "{down:?}");
}

#[tokio::test]
async fn removed_node_is_disconnected() {
    let (mut a, mut b) = pair().await;
    a.until(|event| *event == LinkEvent::Up(B)).await;
    b.until(|event| *event == LinkEvent::Up(A)).await;
    a.links.set_peers(&[].into());
    assert_eq!(
        a.links.send(B, text_frame("gone")),
        SendOutcome::NotConnected
    );
    assert_eq!(b.refused(A).await.reason, Reason::UnknownNode);
}
