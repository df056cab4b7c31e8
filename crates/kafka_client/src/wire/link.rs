//! The task of a connection: sends requests in order, assigns responses to them, and reports at
//! once when the node has closed the connection.
//!
//! Reading never waits for writing. So a closed connection is noticed even while the node accepts
//! no more bytes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Instant;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot, watch};

use super::sasl::{AuthenticationEnd, SaslAuthenticator};
use super::transport::ByteStream;
use super::{CloseReason, Closed, Malformed, Sent};
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_platform::clock;

const LENGTH_BYTES: usize = 4;
const CORRELATION_BYTES: usize = 4;
/// The buffer size for one read. Memory grows with the received bytes, not with the length field.
const READ_BYTES: usize = 64 * 1024;

/// The first bytes of a TLS alert, which a TLS listener sends to a client without TLS. They cannot
/// be confused with the length of a response, which would be 350 MB.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// Tracks whether the connection has begun to send a request. After a timeout, it tells the caller
/// whether the request may have reached Kafka.
#[derive(Debug, Default)]
pub(super) struct Ticket(AtomicU8);

const WAITING: u8 = 0;
const STARTED: u8 = 1;
const WITHDRAWN: u8 = 2;

impl Ticket {
    fn start(&self) -> bool {
        self.0
            .compare_exchange(WAITING, STARTED, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }

    /// Withdraws the request. Returns whether a part of it may have been sent.
    pub(super) fn withdraw(&self) -> Sent {
        match self
            .0
            .compare_exchange(WAITING, WITHDRAWN, Ordering::AcqRel, Ordering::Acquire)
        {
            Ok(_) => Sent::No,
            Err(_) => Sent::Maybe,
        }
    }
}

/// Why there will be no response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lost {
    pub(super) sent: Sent,
    pub(super) reason: CloseReason,
}

/// A request that waits to be sent.
pub(super) struct Outgoing {
    pub(super) correlation: i32,
    pub(super) frame: Bytes,
    pub(super) ticket: Arc<Ticket>,
    pub(super) reply: oneshot::Sender<Result<Bytes, Lost>>,
}

struct SentRequest {
    correlation: i32,
    reply: oneshot::Sender<Result<Bytes, Lost>>,
}

pub(super) struct Link {
    stream_in: ReadHalf<Box<dyn ByteStream>>,
    stream_out: WriteHalf<Box<dyn ByteStream>>,
    queue: mpsc::Receiver<Outgoing>,
    in_flight: VecDeque<SentRequest>,
    writing: Bytes,
    /// Whether the stream may hold back written bytes, as TLS does.
    unflushed: bool,
    read: BytesMut,
    frame_bytes_max: usize,
    closed: watch::Sender<Option<Closed>>,
    authenticator: SaslAuthenticator,
    /// Number of responses so far.
    responses: u64,
    /// When to reauthenticate, if the listener limits the session.
    reauthenticate_at: Option<Instant>,
}

/// Whether the next request may be taken from the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Queue {
    Open,
    /// Authentication is in progress. Kafka accepts no other request until it is complete.
    Closed,
}

impl Link {
    pub(super) fn new(
        stream: Box<dyn ByteStream>,
        queue: mpsc::Receiver<Outgoing>,
        frame_bytes_max: usize,
        closed: watch::Sender<Option<Closed>>,
        authenticator: SaslAuthenticator,
    ) -> Self {
        let (stream_in, stream_out) = tokio::io::split(stream);
        Self {
            stream_in,
            stream_out,
            queue,
            in_flight: VecDeque::new(),
            writing: Bytes::new(),
            unflushed: false,
            read: BytesMut::new(),
            frame_bytes_max,
            closed,
            authenticator,
            responses: 0,
            reauthenticate_at: None,
        }
    }

    /// Authenticates if the listener requires it. Call this before [`Link::run`].
    pub(super) async fn authenticate(&mut self) -> Result<(), AuthenticationEnd> {
        let authenticator = self.authenticator.clone();
        let started_at = clock::now();
        let renewal_delay = authenticator.run(self).await?;
        self.reauthenticate_at = renewal_delay.map(|delay| started_at + delay);
        Ok(())
    }

    /// Sends a SASL request and waits for its response. Takes no other request until then.
    ///
    /// Responses to earlier requests can still arrive, because the node responds in order.
    pub(super) async fn exchange(
        &mut self,
        correlation: i32,
        frame: Bytes,
    ) -> Result<Bytes, CloseReason> {
        while self.writing.has_remaining() {
            self.transfer(Queue::Closed).await?;
        }

        let (reply, mut response) = oneshot::channel();
        self.in_flight.push_back(SentRequest { correlation, reply });
        self.writing = frame;
        loop {
            match response.try_recv() {
                Ok(Ok(bytes)) => return Ok(bytes),
                Ok(Err(lost)) => return Err(lost.reason),
                Err(TryRecvError::Closed) => return Err(CloseReason::Ours),
                Err(TryRecvError::Empty) => self.transfer(Queue::Closed).await?,
            }
        }
    }

    /// Runs until the connection closes, then reports the reason to all waiting callers.
    pub(super) async fn run(mut self) {
        let reason = loop {
            let turn = if self.reauthenticate_at.is_some_and(|at| at <= clock::now()) {
                self.reauthenticate().await
            } else {
                self.transfer(Queue::Open).await
            };
            if let Err(reason) = turn {
                break reason;
            }
        };

        self.closed.send_replace(Some(Closed {
            reason,
            at: clock::now(),
        }));
        self.queue.close();
        for request in self.in_flight.drain(..) {
            // The caller may have stopped waiting.
            let _ = request.reply.send(Err(Lost {
                sent: Sent::Maybe,
                reason,
            }));
        }

        while let Ok(waiting) = self.queue.try_recv() {
            let _ = waiting.reply.send(Err(Lost {
                sent: Sent::No,
                reason,
            }));
        }
    }

    /// Reauthenticates before the session ends. Otherwise the node would close the connection at
    /// the next request.
    async fn reauthenticate(&mut self) -> Result<(), CloseReason> {
        match self.authenticate().await {
            Ok(()) => Ok(()),
            Err(AuthenticationEnd::Closed(reason)) => Err(reason),
            Err(AuthenticationEnd::Failed(error)) => {
                self.authenticator.record_failure(&error);
                Err(CloseReason::AuthenticationFailed(error.failure))
            }
        }
    }

    /// Reads or writes some bytes, or takes the next request.
    async fn transfer(&mut self, queue: Queue) -> Result<(), CloseReason> {
        self.read.reserve(READ_BYTES.min(self.missing_bytes()));
        let has_output = self.writing.has_remaining() || self.unflushed;
        tokio::select! {
            biased;
            read = self.stream_in.read_buf(&mut self.read) => match read {
                Ok(0) => Err(self.finished()),
                Ok(_) => self.deliver(),
                Err(error) => Err(CloseReason::of(&error)),
            },
            written = write_or_flush(&mut self.stream_out, &mut self.writing),
                if has_output =>
            match written {
                Ok(Written::Bytes(0)) => Err(CloseReason::Finished),
                Ok(written) => {
                    self.unflushed = written != Written::All;
                    Ok(())
                }
                Err(error) => Err(CloseReason::of(&error)),
            },
            () = until(self.reauthenticate_at), if queue == Queue::Open => Ok(()),
            next = self.queue.recv(), if queue == Queue::Open && !has_output => match next {
                Some(outgoing) => {
                    self.accept(outgoing);
                    Ok(())
                }
                None => Err(CloseReason::Ours),
            },
        }
    }

    /// Returns why the node has closed the connection.
    ///
    /// If a client does not authenticate, a SASL listener responds to `ApiVersions` once, and
    /// closes the connection at the next request. That pattern is reported as `SaslRequired`.
    fn finished(&self) -> CloseReason {
        if self.responses == 1 && !self.in_flight.is_empty() && self.authenticator.may_be_missing()
        {
            CloseReason::AuthenticationFailed(AuthenticationFailure::SaslRequired)
        } else {
            CloseReason::Finished
        }
    }

    fn accept(&mut self, outgoing: Outgoing) {
        if outgoing.ticket.start() {
            self.in_flight.push_back(SentRequest {
                correlation: outgoing.correlation,
                reply: outgoing.reply,
            });
            self.writing = outgoing.frame;
        }
    }

    /// Passes all complete responses to their callers.
    fn deliver(&mut self) -> Result<(), CloseReason> {
        while let Some(length) = self.frame_length()? {
            if self.read.len() < LENGTH_BYTES.saturating_add(length) {
                return Ok(());
            }

            self.read.advance(LENGTH_BYTES);
            let mut frame = self.read.split_to(length).freeze();
            let correlation = frame
                .try_get_i32()
                .map_err(|_short| self.violation("a response has no correlation ID"))?;
            let request = self
                .in_flight
                .pop_front()
                .ok_or_else(|| self.violation("there is no request for a response"))?;

            if request.correlation != correlation {
                self.in_flight.push_front(request);
                return Err(self.violation("a response has the correlation ID of another request"));
            }

            self.responses = self.responses.saturating_add(1);
            if self.responses == 2 {
                self.authenticator.record_service();
            }

            // If the caller's time limit has passed, the late response is dropped here.
            let _ = request.reply.send(Ok(frame));
        }

        Ok(())
    }

    /// Returns the length of the next frame, or `None` if it has not arrived yet.
    fn frame_length(&self) -> Result<Option<usize>, CloseReason> {
        let Some(head) = self.read.first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        if head.starts_with(&TLS_ALERT) {
            return Err(CloseReason::AuthenticationFailed(
                AuthenticationFailure::TlsRequired,
            ));
        }

        let length = usize::try_from(i32::from_be_bytes(*head))
            .map_err(|_negative| self.violation("a frame has a negative length"))?;
        if length < CORRELATION_BYTES {
            return Err(self.violation("a response has no correlation ID"));
        }
        if length > self.frame_bytes_max {
            return Err(self.violation("a response is longer than the limit"));
        }

        Ok(Some(length))
    }

    /// Returns how many bytes of the current frame are missing, but at least 1.
    fn missing_bytes(&self) -> usize {
        let frame_bytes = self
            .frame_length()
            .ok()
            .flatten()
            .map_or(READ_BYTES, |length| length.saturating_add(LENGTH_BYTES));
        frame_bytes.saturating_sub(self.read.len()).max(1)
    }

    fn violation(&self, what: &'static str) -> CloseReason {
        CloseReason::Violation(Malformed {
            what,
            left_bytes: self.read.len(),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Written {
    /// The stream has accepted this many bytes, but may still buffer them.
    Bytes(usize),
    /// The stream is flushed, and buffers nothing.
    All,
}

async fn write_or_flush(
    stream: &mut WriteHalf<Box<dyn ByteStream>>,
    bytes: &mut Bytes,
) -> io::Result<Written> {
    if bytes.has_remaining() {
        stream.write_buf(bytes).await.map(Written::Bytes)
    } else {
        stream.flush().await.map(|()| Written::All)
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}
