//! Forwards one TCP connection through a proxy, with the proxy's delay, bandwidth limit and gate.
//!
//! FIN is forwarded as FIN and RST as RST, because Tanist detects dead processes by them. A frozen connection holds
//! back both, like a network that drops packets.

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time;

use crate::Direction;
use crate::frame_counter::{FrameCounter, FrameParser};
use crate::link::{Gate, LinkMode};
use tanist::adapters::clock;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionEnd {
    /// Both sides have sent FIN.
    Closed,
    /// One side has reset the connection, or the link was cut. Both sides get RST.
    Reset,
}

#[derive(Debug)]
enum StreamEvent {
    /// Data, and the earliest time to forward it.
    Bytes(Instant, Bytes),
    Fin,
    Reset,
}

/// Small enough for a steady flow at a few KiB/s, large enough for fast fetch responses.
const CHUNK_BYTES: usize = 16 * 1024;
/// Up to 1 MiB is in flight in each direction, as on a fast network with high latency.
const CHUNKS_MAX: usize = 64;

/// Forwards data until both sides have sent FIN, one side is gone, or the link is cut. Counts the client's requests in
/// `requests`.
pub(crate) async fn forward_connection(
    (mut client, mut server): (TcpStream, TcpStream),
    mode: watch::Receiver<LinkMode>,
    requests: &FrameCounter,
) -> ConnectionEnd {
    let ending = {
        let (client_read, client_write) = client.split();
        let (server_read, server_write) = server.split();
        let inbound = forward_one_way(client_read, server_write, (Direction::Inbound, Some(requests)), mode.clone());
        let outbound = forward_one_way(server_read, client_write, (Direction::Outbound, None), mode.clone());
        tokio::select! {
            both = async { tokio::try_join!(inbound, outbound) } => both.map_or(ConnectionEnd::Reset, |_| ConnectionEnd::Closed),
            () = await_cut(mode) => ConnectionEnd::Reset,
        }
    };
    if ending == ConnectionEnd::Reset {
        reset(client);
        reset(server);
    }
    ending
}

pub(crate) fn reset(stream: TcpStream) {
    // This fails only if the connection is already closed.
    let _result = stream.set_zero_linger();
    drop(stream);
}

async fn await_cut(mut mode: watch::Receiver<LinkMode>) {
    // An error means that the link was dropped. This ends its connections like a cut.
    let _result = mode.wait_for(|mode| mode.gate == Gate::Cut).await;
}

/// One side is gone, so both connections must be reset.
#[derive(Debug)]
struct PeerGone;

async fn forward_one_way(
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    (direction, counter): (Direction, Option<&FrameCounter>),
    mode: watch::Receiver<LinkMode>,
) -> Result<(), PeerGone> {
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let reading = read(from, sender, mode.clone(), counter);
    let writing = write(to, receiver, direction, mode);
    // The reader never fails. It reports FIN and RST through the channel, so that a frozen connection holds them back.
    let ((), written) = tokio::join!(reading, writing);
    written
}

async fn read(
    mut from: ReadHalf<'_>,
    sender: mpsc::Sender<StreamEvent>,
    mode: watch::Receiver<LinkMode>,
    counter: Option<&FrameCounter>,
) {
    let mut frames = FrameParser::default();
    let mut chunk = BytesMut::new();
    loop {
        chunk.reserve(CHUNK_BYTES);
        let event = match from.read_buf(&mut chunk).await {
            Ok(0) => StreamEvent::Fin,
            Ok(_) => {
                if let Some(counter) = counter {
                    counter.add(frames.count_started(&chunk));
                }
                StreamEvent::Bytes(clock::now() + mode.borrow().delay, chunk.split().freeze())
            }
            Err(_) => StreamEvent::Reset,
        };
        let last = !matches!(event, StreamEvent::Bytes(..));
        if sender.send(event).await.is_err() || last {
            return;
        }
    }
}

async fn write(
    mut to: WriteHalf<'_>,
    mut receiver: mpsc::Receiver<StreamEvent>,
    direction: Direction,
    mut mode: watch::Receiver<LinkMode>,
) -> Result<(), PeerGone> {
    while let Some(event) = receiver.recv().await {
        if let StreamEvent::Bytes(due, _) = &event {
            time::sleep_until((*due).into()).await;
        }
        mode.wait_for(|mode| mode.gate.passes(direction)).await.map_err(|_| PeerGone)?;
        match event {
            StreamEvent::Bytes(_, bytes) => {
                let pause = mode.borrow().busy_time(bytes.len());
                to.write_all(&bytes).await.map_err(|_| PeerGone)?;
                if !pause.is_zero() {
                    time::sleep(pause).await;
                }
            }
            StreamEvent::Fin => return to.shutdown().await.map_err(|_| PeerGone),
            StreamEvent::Reset => return Err(PeerGone),
        }
    }
    Ok(())
}

impl LinkMode {
    /// Returns how long this many bytes take under the bandwidth limit.
    fn busy_time(&self, bytes: usize) -> Duration {
        self.limit_bytes_per_s.map_or(Duration::ZERO, |limit| {
            let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
            Duration::from_micros(bytes.saturating_mul(1_000_000) / limit.get())
        })
    }
}
