//! A connection to one listener.
//!
//! It never reconnects or retries, and reports at once when it closes. Dropping it closes the
//! socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, RequestHeader};
use kafka_protocol::protocol::{Encodable, StrBytes, encode_request_header_into_buffer};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::link::{Link, Outgoing, Ticket};
use super::reader::Reader;
use super::sasl::{AuthenticationEnd, SaslAuthenticator};
use super::{
    AccessMode, Api, CloseReason, Closed, Endpoint, Features, Malformed, Obstacle, ResponseError,
    Security, Sent, Touch, Traffic, WireError, is_denial, tls, transport, versions,
};
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_platform::clock;

/// The most requests that may wait in the queue of one connection. Kafka serves one request per
/// connection at a time, so a longer queue means that the broker hangs.
const WAITING_MAX: usize = 64;

/// How a [`Connection`] authenticates, what it may send, and which limits it keeps.
#[derive(Debug, Clone)]
pub struct Options {
    pub security: Security,
    pub access_mode: AccessMode,
    /// Time limit for connecting, and again for authenticating and for negotiating versions.
    pub connect_within: Duration,
    /// The largest response, in bytes. A longer one closes the connection. The metadata of 10,000
    /// partitions has about 1 MB.
    pub frame_bytes_max: usize,
    /// The client ID in the brokers' logs and quotas.
    pub client_id: Arc<str>,
    pub traffic: Traffic,
}

impl Options {
    /// Returns options without TLS and SASL, with 1 s to connect and responses of up to 16 MiB.
    pub fn new(access_mode: AccessMode) -> Self {
        Self {
            security: Security::default(),
            access_mode,
            connect_within: Duration::from_secs(1),
            frame_bytes_max: 16 << 20,
            client_id: Arc::from("tanist"),
            traffic: Traffic::default(),
        }
    }
}

/// A decoded response from Kafka, with the times of its request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response<T> {
    pub body: T,
    /// The throttle time that Kafka has reported, if there was one.
    pub throttled_for: Option<Duration>,
    /// When the request was passed to the connection. The data in `body` is newer than this.
    pub asked_at: Instant,
    /// The time between `asked_at` and the response.
    pub round_trip: Duration,
}

impl<T> Response<T> {
    /// Converts the body and keeps the times.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Response<U> {
        Response {
            body: convert(self.body),
            throttled_for: self.throttled_for,
            asked_at: self.asked_at,
            round_trip: self.round_trip,
        }
    }

    /// Includes the times of `next`, a follow-up response for the same data, in this response: the
    /// round trips are added, and the longer throttle time is kept. Returns the body of `next`.
    pub(super) fn add_times<U>(&mut self, next: Response<U>) -> U {
        self.round_trip = self.round_trip.saturating_add(next.round_trip);
        self.throttled_for = self.throttled_for.max(next.throttled_for);
        next.body
    }
}

/// A decoded response: the fields that most responses have, and the body.
pub struct Decoded<T> {
    pub throttle_ms: i32,
    pub error: Option<ResponseError>,
    pub message: Option<String>,
    pub body: T,
}

impl<T> Decoded<T> {
    /// Returns a response that has no error for the request as a whole.
    pub fn of(throttle_ms: i32, body: T) -> Self {
        Self {
            throttle_ms,
            error: None,
            message: None,
            body,
        }
    }
}

/// Decodes the body of a response in the given version.
pub type Decoder<T> = fn(&mut Reader, i16) -> Result<Decoded<T>, Malformed>;

/// A connection to one listener, after authentication and the negotiation of versions.
#[derive(Debug)]
pub struct Connection {
    peer: Endpoint,
    access_mode: AccessMode,
    client_id: StrBytes,
    greeting: Response<Features>,
    next_correlation: AtomicI32,
    queue: mpsc::Sender<Outgoing>,
    closed: watch::Receiver<Option<Closed>>,
    task: JoinHandle<()>,
    security: Security,
    traffic: Traffic,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The task owns the socket, so this closes it.
        self.task.abort();
    }
}

impl Connection {
    /// Connects to `peer`, authenticates and negotiates versions.
    ///
    /// After a failed authentication, calls within the next seconds return the same error without
    /// connecting.
    pub async fn open(peer: &Endpoint, options: &Options) -> Result<Self, WireError> {
        let security = &options.security;
        security
            .check_retry(peer)
            .map_err(|error| WireError::AuthenticationFailed {
                peer: peer.clone(),
                error,
            })?;
        let opened = Self::connect(peer, options).await;
        match &opened {
            Ok(_) => security.record_authentication(peer),
            Err(WireError::AuthenticationFailed { error, .. }) => {
                security.record_failure(peer, error)
            }
            Err(_) => {}
        }

        opened
    }

    async fn connect(peer: &Endpoint, options: &Options) -> Result<Self, WireError> {
        let stream = transport::dial(peer, &options.security, options.connect_within).await?;
        // Wait for a token or a ticket here, so that a slow issuer does not look like a hung broker.
        let proof = options.security.proof(peer, options.connect_within).await;
        proof.map_err(|error| WireError::AuthenticationFailed {
            peer: peer.clone(),
            error,
        })?;

        let (queue, requests) = mpsc::channel(WAITING_MAX);
        let (close_reason, closed) = watch::channel(None);
        let client_id = StrBytes::from_string(options.client_id.to_string());
        let authenticator = SaslAuthenticator::new(&options.security, peer, &client_id);
        let mut link = Link::new(
            stream,
            requests,
            options.frame_bytes_max,
            close_reason,
            authenticator,
        );

        match tokio::time::timeout(options.connect_within, link.authenticate()).await {
            Ok(Ok(())) => {}
            Ok(Err(AuthenticationEnd::Failed(error))) => {
                return Err(WireError::AuthenticationFailed {
                    peer: peer.clone(),
                    error,
                });
            }
            Ok(Err(AuthenticationEnd::Closed(why))) => {
                return Err(closed_early(peer, &options.security, why));
            }
            Err(_elapsed) => {
                let peer = peer.clone();
                let api = Api::SaslAuthenticate;
                return Err(WireError::NoResponse {
                    peer,
                    api,
                    within: options.connect_within,
                });
            }
        }

        let task = tokio::spawn(link.run());
        let mut connection = Self {
            peer: peer.clone(),
            access_mode: options.access_mode,
            client_id,
            greeting: Response {
                body: Features::default(),
                throttled_for: None,
                asked_at: clock::now(),
                round_trip: Duration::ZERO,
            },
            next_correlation: AtomicI32::new(0),
            queue,
            closed,
            task,
            security: options.security.clone(),
            traffic: options.traffic.clone(),
        };

        connection.greeting = match connection.negotiate(options.connect_within).await {
            Err(WireError::Closed { reason, .. }) => {
                return Err(closed_early(peer, &options.security, reason));
            }
            greeting => greeting?,
        };
        Ok(connection)
    }

    /// Returns the address with which this connection was opened.
    pub fn peer(&self) -> &Endpoint {
        &self.peer
    }

    /// Returns whether this connection may change Kafka. This is Tanist's own limit, not an ACL.
    pub fn access_mode(&self) -> AccessMode {
        self.access_mode
    }

    /// Returns what the node supports, as reported when the connection was opened.
    pub fn features(&self) -> &Features {
        &self.greeting.body
    }

    /// Returns the first response of the connection.
    pub fn greeting(&self) -> &Response<Features> {
        &self.greeting
    }

    /// Waits until the connection closes, and returns when and why. The future can outlive `self`.
    pub fn closed(&self) -> impl Future<Output = Closed> + Send + use<> {
        let mut closed = self.closed.clone();
        async move {
            // The task always publishes the reason, unless it was aborted because this connection
            // was dropped.
            let closed_by_task = closed
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|end| *end);
            closed_by_task.unwrap_or_else(|| Closed {
                reason: CloseReason::Ours,
                at: clock::now(),
            })
        }
    }

    /// Returns when and why the connection has closed, or `None` while it is open.
    pub fn closed_already(&self) -> Option<Closed> {
        *self.closed.borrow()
    }

    /// Pings the node by asking for its supported versions.
    pub async fn ping(&self, within: Duration) -> Result<Response<()>, WireError> {
        let version = self.version(Api::ApiVersions)?;
        Ok(self.ask_versions(version, within).await?.map(drop))
    }

    /// Negotiates versions. Asks in the newest known version, and in version 0 if the node does not
    /// know it.
    async fn negotiate(&self, within: Duration) -> Result<Response<Features>, WireError> {
        let newest = self
            .ask_versions(Api::ApiVersions.versions().max, within)
            .await;
        match newest {
            Err(WireError::Refused {
                code: ResponseError::UnsupportedVersion,
                ..
            }) => self.ask_versions(0, within).await,
            response => response,
        }
    }

    async fn ask_versions(
        &self,
        version: i16,
        within: Duration,
    ) -> Result<Response<Features>, WireError> {
        let mut request = ApiVersionsRequest::default();
        if version >= 3 {
            // Send a software name and version, because the broker refuses empty ones. They appear
            // in its metrics.
            request = request
                .with_client_software_name(StrBytes::from_static_str("tanist"))
                .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        }
        self.exchange(Api::ApiVersions, version, &request, versions::read, within)
            .await
    }

    /// Returns the highest version that both sides support.
    pub(super) fn version(&self, api: Api) -> Result<i16, WireError> {
        self.features()
            .agreed(api)
            .ok_or_else(|| WireError::Unsupported {
                peer: self.peer.clone(),
                api,
                ours: api.versions(),
                theirs: self.features().offered(api),
            })
    }

    /// Sends a request in the negotiated version and decodes its response.
    pub async fn call<T>(
        &self,
        api: Api,
        request: &impl Encodable,
        decode: Decoder<T>,
        within: Duration,
    ) -> Result<Response<T>, WireError> {
        // Tanist reads from Kafka all the time, so only the requests that change Kafka are logged
        // by default.
        let span = match api.touch() {
            Touch::Changes => tracing::info_span!("kafka_request", %api, peer = %self.peer),
            Touch::Looks => tracing::debug_span!("kafka_request", %api, peer = %self.peer),
        };

        let began = clock::now();
        let result = self
            .exchange(api, self.version(api)?, request, decode, within)
            .await;
        span.in_scope(|| log_request(api, began.elapsed(), result.as_ref().err()));
        result
    }

    async fn exchange<T>(
        &self,
        api: Api,
        version: i16,
        request: &impl Encodable,
        decode: Decoder<T>,
        within: Duration,
    ) -> Result<Response<T>, WireError> {
        // Every request passes here, so a read-only connection cannot change Kafka.
        if !self.access_mode.permits(api) {
            return Err(WireError::ReadOnly {
                peer: self.peer.clone(),
                api,
            });
        }

        let asked_at = clock::now();
        let correlation = self.next_correlation.fetch_add(1, Ordering::Relaxed);
        let frame =
            encode_frame(api, version, correlation, &self.client_id, request).map_err(|error| {
                WireError::Unsendable {
                    api,
                    version,
                    what: format!("{error:#}"),
                }
            })?;

        self.traffic.count_request(api);
        let response = self.deliver(api, correlation, frame, within).await?;
        self.traffic.count_response(api, response.len());

        let round_trip = asked_at.elapsed();
        let decoded = read_response(api, version, response, decode)
            .map_err(|what| self.malformed(api, what))?;
        let throttled_for = u64::try_from(decoded.throttle_ms)
            .ok()
            .filter(|ms| *ms > 0)
            .map(Duration::from_millis);

        let message = decoded.message.filter(|text| !text.is_empty());
        match decoded.error {
            None => Ok(Response {
                body: decoded.body,
                throttled_for,
                asked_at,
                round_trip,
            }),
            Some(code) if is_denial(code) => Err(WireError::Denied {
                peer: self.peer.clone(),
                api,
                code,
                message,
            }),
            Some(code) => Err(WireError::Refused {
                peer: self.peer.clone(),
                api,
                code,
                message,
            }),
        }
    }

    async fn deliver(
        &self,
        api: Api,
        correlation: i32,
        frame: Bytes,
        within: Duration,
    ) -> Result<Bytes, WireError> {
        let ticket = Arc::new(Ticket::default());
        let (reply, response) = oneshot::channel();
        let outgoing = Outgoing {
            correlation,
            frame,
            ticket: Arc::clone(&ticket),
            reply,
        };
        match self.queue.try_send(outgoing) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => {
                return Err(self.unreachable(Obstacle::Crowded));
            }
            Err(mpsc::error::TrySendError::Closed(_)) => {
                return Err(self.closed_error(api, Sent::No));
            }
        }

        match tokio::time::timeout(within, response).await {
            Ok(Ok(Ok(bytes))) => Ok(bytes),
            Ok(Ok(Err(lost))) => Err(self.lost_error(api, lost.sent, lost.reason)),
            // The task has ended without responding to this request.
            Ok(Err(_gone)) => Err(self.closed_error(api, ticket.withdraw())),
            Err(_elapsed) => match ticket.withdraw() {
                Sent::No => Err(self.unreachable(Obstacle::NeverItsTurn)),
                Sent::Maybe => Err(WireError::NoResponse {
                    peer: self.peer.clone(),
                    api,
                    within,
                }),
            },
        }
    }

    fn unreachable(&self, why: Obstacle) -> WireError {
        WireError::Unreachable {
            peer: self.peer.clone(),
            why,
        }
    }

    fn malformed(&self, api: Api, what: Malformed) -> WireError {
        WireError::Malformed {
            peer: self.peer.clone(),
            api,
            what,
        }
    }

    fn closed_error(&self, api: Api, sent: Sent) -> WireError {
        let reason = self
            .closed_already()
            .map_or(CloseReason::Ours, |end| end.reason);
        self.lost_error(api, sent, reason)
    }

    fn lost_error(&self, api: Api, sent: Sent, reason: CloseReason) -> WireError {
        match (sent, reason) {
            (Sent::Maybe, CloseReason::Violation(what)) => self.malformed(api, what),
            (Sent::Maybe | Sent::No, reason) => {
                let peer = self.peer.clone();
                match self.security.missing_sasl() {
                    Some(error)
                        if reason
                            == CloseReason::AuthenticationFailed(
                                AuthenticationFailure::SaslRequired,
                            ) =>
                    {
                        self.security.record_failure(&peer, &error);
                        WireError::AuthenticationFailed { peer, error }
                    }
                    Some(_) | None => WireError::Closed {
                        peer,
                        api,
                        sent,
                        reason,
                    },
                }
            }
        }
    }
}

/// Returns why a node has closed a connection before the first response.
fn closed_early(peer: &Endpoint, security: &Security, why: CloseReason) -> WireError {
    let peer = peer.clone();
    match (why, security.options()) {
        (
            CloseReason::AuthenticationFailed(AuthenticationFailure::ClientCertificateRefused),
            Some(options),
        ) => WireError::AuthenticationFailed {
            peer,
            error: tls::refused_certificate(options),
        },
        (CloseReason::AuthenticationFailed(AuthenticationFailure::TlsRequired), Some(options)) => {
            WireError::AuthenticationFailed {
                peer,
                error: tls::required(options),
            }
        }
        (why, _) => WireError::ClosedEarly { peer, why },
    }
}

/// Encodes a request with its header and its length. Fails if the request cannot be encoded in this
/// version, or is too long for a frame.
pub(super) fn encode_frame(
    api: Api,
    version: i16,
    correlation: i32,
    client_id: &StrBytes,
    request: &impl Encodable,
) -> anyhow::Result<Bytes> {
    let header = RequestHeader::default()
        .with_request_api_key(api.key())
        .with_request_api_version(version)
        .with_correlation_id(correlation)
        .with_client_id(Some(client_id.clone()));
    let mut frame = BytesMut::with_capacity(256);
    frame.put_i32(0);
    encode_request_header_into_buffer(&mut frame, &header)?;
    request.encode(&mut frame, version)?;
    let length = i32::try_from(frame.len().saturating_sub(4))
        .map_err(|_wide| anyhow::anyhow!("it is longer than a frame"))?;
    if let Some(head) = frame.first_chunk_mut::<4>() {
        *head = length.to_be_bytes();
    }

    Ok(frame.freeze())
}

/// Decodes a response and checks that there are no further bytes.
pub(super) fn read_response<T>(
    api: Api,
    version: i16,
    bytes: Bytes,
    decode: Decoder<T>,
) -> Result<Decoded<T>, Malformed> {
    let mut reader = Reader::new(bytes);
    let flexible =
        ApiKey::try_from(api.key()).is_ok_and(|key| key.response_header_version(version) >= 1);
    if flexible {
        reader.tags()?;
    }
    let decoded = decode(&mut reader, version)?;
    // An `ApiVersions` error in version 0 is followed by a short body, which is ignored.
    if decoded.error.is_none() {
        reader.end()?;
    }
    Ok(decoded)
}

fn log_request(api: Api, took: Duration, error: Option<&WireError>) {
    let outcome = if error.is_some() {
        "the request has failed"
    } else {
        "Kafka has responded"
    };
    let error = error.map(ToString::to_string);

    match api.touch() {
        Touch::Changes => tracing::info!(?took, error, "{outcome}"),
        Touch::Looks => tracing::debug!(?took, error, "{outcome}"),
    }
}
