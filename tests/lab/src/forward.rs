//! Forwards one TCP connection through a proxy, with the proxy's delay, bandwidth limit and gate.
//!
//! FIN is forwarded as FIN and RST as RST, because Tanist detects dead processes by them. A frozen
//! connection holds back both, like a network that drops packets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time;

use crate::link::{Gate, LinkMode};
use crate::{BrokerId, Direction};
use tanist_platform::clock;

#[derive(Debug)]
enum StreamEvent {
    /// Data, and the earliest time to forward it.
    Bytes(Instant, Bytes),
    Fin,
    Reset,
}

/// The requests of all connections through one proxy.
#[derive(Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) all: AtomicU64,
    pub(crate) response_bytes: AtomicU64,
    /// The reassignments that wait in the proxy now.
    pub(crate) held: AtomicU64,
}

/// Small enough for a steady flow at a few KiB/s, large enough for fast fetch responses.
const CHUNK_BYTES: usize = 16 * 1024;
/// Up to 1 MiB is in flight in each direction, as on a fast network with high latency.
const CHUNKS_MAX: usize = 64;

/// Forwards data until both sides have sent FIN, one side is gone, or the link is cut. In the last
/// two cases, both sides get RST. Counts the client's requests.
pub(crate) async fn forward_connection(
    mut client: TcpStream,
    mut server: TcpStream,
    mode: watch::Receiver<LinkMode>,
    requests: &RequestCounts,
) {
    let closed_by_both = {
        let (client_read, client_write) = client.split();
        let (server_read, server_write) = server.split();
        let inbound = forward_one_way(
            client_read,
            server_write,
            Direction::Inbound,
            requests,
            mode.clone(),
        );

        let outbound = forward_one_way(
            server_read,
            client_write,
            Direction::Outbound,
            requests,
            mode.clone(),
        );
        tokio::select! {
            both = async { tokio::try_join!(inbound, outbound) } => both.is_ok(),
            () = await_cut(mode) => false,
        }
    };

    if !closed_by_both {
        reset(client);
        reset(server);
    }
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
    direction: Direction,
    counts: &RequestCounts,
    mode: watch::Receiver<LinkMode>,
) -> Result<(), PeerGone> {
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let reading = read(from, sender, mode.clone(), direction, counts);
    let counter = (direction == Direction::Inbound).then_some(counts);
    let writing = write(to, receiver, direction, counter, mode);
    // The reader never fails. It reports FIN and RST through the channel, so that a frozen
    // connection holds them back.
    let ((), written) = tokio::join!(reading, writing);
    written
}

async fn read(
    mut from: ReadHalf<'_>,
    sender: mpsc::Sender<StreamEvent>,
    mode: watch::Receiver<LinkMode>,
    direction: Direction,
    counts: &RequestCounts,
) {
    let mut frames = FrameParser::default();
    let mut chunk = BytesMut::new();
    loop {
        chunk.reserve(CHUNK_BYTES);
        let event = match from.read_buf(&mut chunk).await {
            Ok(0) => StreamEvent::Fin,
            Ok(bytes) => {
                if direction == Direction::Inbound {
                    counts
                        .all
                        .fetch_add(frames.count_started(&chunk), Ordering::Relaxed);
                } else {
                    counts
                        .response_bytes
                        .fetch_add(bytes as u64, Ordering::Relaxed);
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
    counter: Option<&RequestCounts>,
    mut mode: watch::Receiver<LinkMode>,
) -> Result<(), PeerGone> {
    while let Some(event) = receiver.recv().await {
        if let StreamEvent::Bytes(due, bytes) = &event {
            time::sleep_until((*due).into()).await;
            if let Some(counter) = counter
                && mode.borrow().holds_reassignments
                && begins_reassignment(bytes)
            {
                counter.held.fetch_add(1, Ordering::Relaxed);
                let released = mode
                    .wait_for(|mode| !mode.holds_reassignments)
                    .await
                    .is_ok();
                counter.held.fetch_sub(1, Ordering::Relaxed);
                released.then_some(()).ok_or(PeerGone)?;
            }

            mode.wait_for(|mode| {
                mode.held_follower
                    .is_none_or(|follower| !is_sent_by(follower, bytes))
            })
            .await
            .map_err(|_| PeerGone)?;
        }

        mode.wait_for(|mode| mode.gate.passes(direction))
            .await
            .map_err(|_| PeerGone)?;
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

/// Returns whether these bytes are the beginning of a request of this follower.
fn is_sent_by(follower: BrokerId, bytes: &[u8]) -> bool {
    // After the length come the API key, its version, the correlation ID and the length of the
    // client ID.
    bytes.get(14..).is_some_and(|client_id| {
        client_id.starts_with(format!("broker-{}-fetcher", follower.0).as_bytes())
    })
}

/// Returns whether these bytes are the beginning of an `AlterPartitionReassignments` that can
/// change something.
fn begins_reassignment(bytes: &[u8]) -> bool {
    bytes
        .get(LENGTH_BYTES..)
        .is_some_and(|header| header.starts_with(&45_i16.to_be_bytes()))
        && is_replica_check(bytes) != Some(true)
}

/// Returns whether an `AlterPartitionReassignments` is Tanist's check before a failover: it must
/// not change the number of replicas, and its first list has one broker.
fn is_replica_check(frame: &[u8]) -> Option<bool> {
    let byte = |at: usize| frame.get(at).copied().map(usize::from);
    // After the length come the API key, its version, the correlation ID and the client ID.
    let version = byte(7)?;
    let client_id_bytes = byte(13)?;
    // Then tags and the timeout.
    let flag_at = 14 + client_id_bytes + 5;
    // Then the number of topics, a name, the number of partitions and an index. Lengths are written
    // as one more.
    let replicas_at = flag_at + 2 + byte(flag_at + 2)? + 5;
    Some(version == 1 && byte(flag_at)? == 0 && byte(replicas_at)? == 2)
}

impl LinkMode {
    /// Returns how long this many bytes take under the bandwidth limit.
    fn busy_time(&self, bytes: usize) -> Duration {
        self.limit_bytes_per_s.map_or(Duration::ZERO, |limit| {
            let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
            Duration::from_micros(bytes.saturating_mul(1_000_000) / limit)
        })
    }
}

/// The position of a connection within its current frame: a length of four bytes (big-endian) and
/// that many bytes.
#[derive(Debug, Default)]
struct FrameParser {
    /// The bytes of the length field that have arrived so far.
    length: Vec<u8>,
    /// Bytes of the frame's body that have not arrived yet.
    body_left: usize,
}

const LENGTH_BYTES: usize = 4;

impl FrameParser {
    /// Reads the next bytes of a connection. Returns in how many frames the length field has become
    /// complete.
    fn count_started(&mut self, bytes: &[u8]) -> u64 {
        let mut rest = bytes;
        let mut begun = 0;
        while !rest.is_empty() {
            if self.body_left > 0 {
                let passed = self.body_left.min(rest.len());
                self.body_left -= passed;
                rest = rest.get(passed..).unwrap_or_default();
                continue;
            }

            let (head, tail) = rest.split_at(
                rest.len()
                    .min(LENGTH_BYTES.saturating_sub(self.length.len())),
            );
            self.length.extend_from_slice(head);
            rest = tail;
            if let Ok(length) = <[u8; LENGTH_BYTES]>::try_from(self.length.as_slice()) {
                self.body_left = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
                self.length.clear();
                begun += 1;
            }
        }

        begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_in_chunks_of_any_size_are_counted() {
        let frames: Vec<u8> = [0_u32, 1, 300, 7]
            .iter()
            .flat_map(|length| {
                length
                    .to_be_bytes()
                    .into_iter()
                    .chain(vec![0xAB; usize::try_from(*length).unwrap()])
            })
            .collect();

        for size in 1..frames.len() {
            let mut parser = FrameParser::default();
            let counted: u64 = frames
                .chunks(size)
                .map(|chunk| parser.count_started(chunk))
                .sum();
            assert_eq!(counted, 4, "chunks of {size} bytes");
            assert_eq!(parser.body_left, 0);
        }
    }
}
