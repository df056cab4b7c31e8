//! A framed connection to another node, with mutual TLS.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tokio_io_timeout::TimeoutStream;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::frame::{FRAME_BYTES_MAX, Frame, HELLO_BYTES_MAX, codec, decode, encode};
use super::handshake::{Reason, Refusal};
use super::tls::{LoadedTls, certificate_name, names_node, server_name};
use tanist_model::basics::ids::NodeId;

/// The time limit for setting up a connection. That takes only a few round trips, so after this
/// time the other end is stuck or hostile.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(3);
/// How often each end sends a frame if it has nothing else to send.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// The connection is closed if no byte arrives or leaves for this long. This counts bytes instead
/// of frames, because a snapshot may take much longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Ticks when the next keepalive is due.
pub(super) fn keepalive_interval() -> Interval {
    let mut ticks = interval(KEEPALIVE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

trait ByteStream: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> ByteStream for T {}

pub(super) struct PeerConnection {
    framed: Framed<Pin<Box<dyn ByteStream>>, LengthDelimitedCodec>,
    /// The verified certificate of the other end.
    certificate: Option<rustls_pki_types::CertificateDer<'static>>,
}

impl PeerConnection {
    pub(super) async fn dial(tls: &LoadedTls, address: &str, node: NodeId) -> io::Result<Self> {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        let stream = tls
            .connector
            .connect(server_name(node).map_err(io::Error::other)?, tcp)
            .await?;
        let certificate = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(|chain| chain.first())
            .cloned();

        Ok(Self::new(stream, certificate))
    }

    pub(super) async fn accept(tls: &LoadedTls, tcp: TcpStream) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        let stream = tls.acceptor.accept(tcp).await?;
        let certificate = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(|chain| chain.first())
            .cloned();
        Ok(Self::new(stream, certificate))
    }

    fn new(
        stream: impl ByteStream + 'static,
        certificate: Option<rustls_pki_types::CertificateDer<'static>>,
    ) -> Self {
        let mut stream = TimeoutStream::new(stream);
        stream.set_read_timeout(Some(IDLE_TIMEOUT));
        stream.set_write_timeout(Some(IDLE_TIMEOUT));
        let stream: Pin<Box<dyn ByteStream>> = Box::pin(stream);
        Self {
            framed: Framed::new(stream, codec(HELLO_BYTES_MAX)),
            certificate,
        }
    }

    /// Checks that the certificate belongs to this node.
    pub(super) fn verify_node(&self, node: NodeId) -> Result<(), Refusal> {
        if self
            .certificate
            .as_ref()
            .is_some_and(|certificate| names_node(certificate, node))
        {
            return Ok(());
        }
        let detail = format!("the certificate lacks the name {}", certificate_name(node));
        Err(Refusal::new(Reason::Certificate, detail))
    }

    /// Raises the size limit for frames. Call this after the handshake.
    pub(super) fn accept_large_frames(&mut self) {
        self.framed
            .codec_mut()
            .set_max_frame_length(FRAME_BYTES_MAX);
    }

    pub(super) async fn send(&mut self, frame: Frame) -> io::Result<()> {
        self.send_all(vec![encode(frame)]).await
    }

    pub(super) async fn send_all(&mut self, frames: Vec<Bytes>) -> io::Result<()> {
        for frame in frames {
            self.framed.feed(frame).await?;
        }
        SinkExt::<Bytes>::flush(&mut self.framed).await
    }

    /// Returns the next frame. Safe to cancel.
    pub(super) async fn next(&mut self) -> io::Result<Frame> {
        let bytes = self
            .framed
            .next()
            .await
            .ok_or(io::ErrorKind::UnexpectedEof)??;
        decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    pub(super) async fn refuse(&mut self, refusal: &Refusal) {
        // The connection may already be closed.
        let _ = self.send(Frame::Refusal(refusal.to_wire())).await;
    }
}
