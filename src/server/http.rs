//! The HTTP port: `/livez`, `/readyz` and `/metrics` for monitoring, and the routes of the web page
//! and the API.
//!
//! Anybody may connect. So a request without a login is small and must arrive soon, and connections
//! are shared fairly among the machines.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::connect_info::ConnectInfo;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;

use super::access::Access;
use super::metrics::TextFormat;
use super::tls::{Acceptors, certificate_name};
use crate::connection_limiter::ConnectionLimiter;
use crate::own_thread::OwnThread;
use tanist_model::basics::ids::Person;
use tanist_model::operator::access::{Login, LoginKind};

/// The limit of open HTTP connections. Without it, anybody could use up the node's file
/// descriptors, which it needs for Kafka.
const CONNECTIONS_MAX: usize = 256;

/// The limit of connections from one machine. A browser needs up to six, but many people may share
/// a proxy.
const CONNECTIONS_PER_MACHINE_MAX: usize = 128;

/// A connection is closed if its client accepts nothing of a response for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(90);

/// The next request, with its body, must arrive within this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const HEADER_BYTES_MAX: usize = 16 * 1024;

/// How long to wait after a failed `accept`, for example because of too many open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A page for monitoring systems: `/livez`, `/readyz` or `/metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MonitoringPage {
    /// Whether the process works. If not, it should be restarted.
    Live,
    /// Whether the node can do its task.
    Ready,
    Metrics(TextFormat),
}

/// Why a page is not available, as a full sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageUnavailable(pub String);

/// A server that has bound its address but does not respond yet.
pub struct HttpServer {
    listener: TcpListener,
    tls: Option<Acceptors>,
    /// Who may read the metrics. `None` means everybody.
    metrics_access: Option<Access>,
    /// All connections are served on this thread, so that a flood of requests cannot occupy the
    /// node's other threads.
    thread: OwnThread,
}

impl HttpServer {
    /// Opens the port and starts the server's thread. Requests get no responses yet.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            listener: TcpListener::bind(address).await?,
            tls: None,
            metrics_access: None,
            thread: OwnThread::start("web")?,
        })
    }

    /// Uses HTTPS, with the newest certificate for each connection.
    pub fn with_tls(self, acceptors: Acceptors) -> Self {
        Self {
            tls: Some(acceptors),
            ..self
        }
    }

    /// Shows the metrics only to those who may read the web page.
    pub fn with_private_metrics(self, access: Access) -> Self {
        Self {
            metrics_access: Some(access),
            ..self
        }
    }

    /// Returns the address with the port that was actually bound.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Responds to requests until the future is dropped. `pages` are the routes of the web page.
    pub async fn serve<H, A>(self, answer: H, pages: Router)
    where
        H: Fn(MonitoringPage) -> A + Clone + Send + Sync + 'static,
        A: Future<Output = Result<Bytes, PageUnavailable>> + Send + 'static,
    {
        let page = |page: MonitoringPage| {
            let answer = answer.clone();
            get(move || async move { respond("text/plain; charset=utf-8", answer(page).await) })
        };
        let live = page(MonitoringPage::Live);
        let ready = page(MonitoringPage::Ready);
        let access = self.metrics_access.clone();
        let metrics = get(
            move |ConnectInfo(client): ConnectInfo<Client>, headers: HeaderMap| async move {
                if let Some(access) = access
                    && let Err(denied) = access.visitor(&client, &headers)
                {
                    access.count_denied(&client, &headers, denied);
                    return (StatusCode::UNAUTHORIZED, format!("{}\n", denied.text()))
                        .into_response();
                }

                let accept = headers
                    .get(ACCEPT)
                    .and_then(|value| value.to_str().ok())
                    .unwrap_or_default();
                let format = TextFormat::accepted_by(accept);
                respond(
                    format.content_type(),
                    answer(MonitoringPage::Metrics(format)).await,
                )
            },
        );

        let router = Router::new()
            .route("/livez", live)
            .route("/readyz", ready)
            .route("/metrics", metrics);
        let router = router.merge(pages);
        let mut tasks = JoinSet::new();
        let mut limiter: ConnectionLimiter<AbortHandle> =
            ConnectionLimiter::new(CONNECTIONS_MAX, CONNECTIONS_PER_MACHINE_MAX);
        let thread = &self.thread.handle;

        loop {
            let Ok((stream, address)) = self.listener.accept().await else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            while tasks.try_join_next().is_some() {}
            limiter.retain(|connection| !connection.is_finished());
            let acceptor = self.tls.as_ref().map(|newest| newest());
            let connection = serve_connection(stream, address, acceptor, router.clone());
            let connection = tasks.spawn_on(connection, thread);
            if let Some(closed) = limiter.add(address.ip(), connection) {
                closed.abort();
            }
        }
    }
}

/// What a connection tells about its client.
#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(crate) address: SocketAddr,
    pub(super) is_encrypted: bool,
    /// The name in a verified certificate.
    pub(crate) person: Option<Person>,
}

impl Client {
    /// Returns the login details for the audit log, with the peer address of this connection.
    /// Headers such as `X-Forwarded-For` are ignored, because any client can send them.
    pub(super) fn login(&self, kind: LoginKind) -> Login {
        let address = Some(self.address.ip().to_canonical().to_string());
        Login {
            kind,
            address,
            node: None,
        }
    }
}

fn respond(content_type: &'static str, page: Result<Bytes, PageUnavailable>) -> Response {
    match page {
        Ok(text) => ([(CONTENT_TYPE, content_type)], text).into_response(),
        Err(PageUnavailable(reason)) => {
            (StatusCode::SERVICE_UNAVAILABLE, reason + "\n").into_response()
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Stream for T {}

/// Responds to the requests of one connection until it is closed.
async fn serve_connection(
    stream: TcpStream,
    address: SocketAddr,
    acceptor: Option<TlsAcceptor>,
    router: Router,
) {
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(WRITE_TIMEOUT));
    let stream = Box::pin(stream);
    let client = Client {
        address,
        is_encrypted: acceptor.is_some(),
        person: None,
    };
    let (stream, client): (Pin<Box<dyn Stream>>, Client) = match acceptor {
        None => (stream, client),
        Some(acceptor) => {
            // Close the connection if the handshake fails. The client may not use TLS, or may show
            // an unknown certificate.
            let accepted = tokio::time::timeout(REQUEST_TIMEOUT, acceptor.accept(stream)).await;
            let Ok(Ok(stream)) = accepted else { return };
            let certificate = stream
                .get_ref()
                .1
                .peer_certificates()
                .and_then(|chain| chain.first());
            let person = certificate.and_then(|certificate| certificate_name(certificate));
            (Box::pin(stream), Client { person, ..client })
        }
    };

    let answer = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(client.clone()));
        router.clone().oneshot(request.map(Body::new))
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_header_size(HEADER_BYTES_MAX);

    // An error means that the client has gone, or did not keep to the rules.
    let _ = http.serve_connection(TokioIo::new(stream), answer).await;
}

/// Reads the whole body of a request before anybody uses it. Returns a response if it is too large
/// or too slow.
pub(super) async fn with_whole_body(
    request: Request<Body>,
    bytes_max: usize,
) -> Result<Request<Body>, Response> {
    let (parts, mut body) = request.into_parts();
    let received = async {
        // Copy each part. A part of one byte can keep a buffer of several kilobytes in memory.
        let mut whole = Vec::new();
        while let Some(part) = body.frame().await {
            whole.extend_from_slice(&part.ok()?.into_data().unwrap_or_default());
            if whole.len() > bytes_max {
                return Some(Err(StatusCode::PAYLOAD_TOO_LARGE));
            }
        }
        Some(Ok(whole))
    };

    let refused = match tokio::time::timeout(REQUEST_TIMEOUT, received).await {
        Ok(Some(Ok(whole))) => return Ok(Request::from_parts(parts, Body::from(whole))),
        Ok(Some(Err(too_large))) => too_large,
        Ok(None) => StatusCode::BAD_REQUEST,
        Err(_) => StatusCode::REQUEST_TIMEOUT,
    };
    Err((refused, refused.canonical_reason().unwrap_or_default()).into_response())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    use super::*;

    async fn start() -> SocketAddr {
        let server = HttpServer::bind(SocketAddr::from(([127, 0, 0, 1], 0)))
            .await
            .unwrap();
        let address = server.address().unwrap();
        let answer = |page| async move {
            match page {
                MonitoringPage::Ready => Err(PageUnavailable("no leader".to_owned())),
                page => Ok(Bytes::from(format!("{page:?}"))),
            }
        };
        tokio::spawn(server.serve(answer, Router::new()));
        address
    }

    /// Returns the whole response.
    async fn fetch(address: SocketAddr, path: &str, header: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n{header}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn pages_have_their_status_and_content_type() {
        let address = start().await;
        for (path, header, status, content_type, body) in [
            ("/livez", "", "200 OK", "text/plain; charset=utf-8", "Live"),
            (
                "/readyz",
                "",
                "503 Service Unavailable",
                "text/plain; charset=utf-8",
                "no leader\n",
            ),
            (
                "/metrics",
                "",
                "200 OK",
                "text/plain; version=0.0.4; charset=utf-8",
                "Metrics(Prometheus)",
            ),
            (
                "/metrics",
                "Accept: application/openmetrics-text\r\n",
                "200 OK",
                "application/openmetrics-text; version=1.0.0; charset=utf-8",
                "Metrics(OpenMetrics)",
            ),
        ] {
            let response = fetch(address, path, header).await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status}\r\n")),
                "{response}"
            );
            assert!(
                response.contains(&format!("content-type: {content_type}\r\n")),
                "{response}"
            );
            assert!(response.ends_with(&format!("\r\n\r\n{body}")), "{response}");
        }

        assert!(fetch(address, "/", "").await.starts_with("HTTP/1.1 404"));
    }

    /// Opens connections from machines of their own, each of which sends only the beginning of a
    /// request.
    async fn begin_requests(address: SocketAddr, count: usize) -> Vec<TcpStream> {
        let mut slow = Vec::new();
        for number in 0..count {
            let machine = u8::try_from(2 + number / CONNECTIONS_PER_MACHINE_MAX).unwrap();
            let socket = TcpSocket::new_v4().unwrap();
            socket
                .bind(SocketAddr::from(([127, 0, 0, machine], 0)))
                .unwrap();
            let mut stream = socket.connect(address).await.unwrap();
            stream.write_all(b"GET /livez HTTP/1.1\r\n").await.unwrap();
            slow.push(stream);
        }
        slow
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
    async fn slow_requests_of_many_machines_do_not_keep_others_out() {
        let address = start().await;
        let _slow =
            begin_requests(address, CONNECTIONS_MAX + 2 * CONNECTIONS_PER_MACHINE_MAX).await;
        let response = tokio::time::timeout(Duration::from_secs(5), fetch(address, "/livez", ""))
            .await
            .unwrap();
        assert!(response.ends_with("Live"), "{response}");
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    #[cfg_attr(not(feature = "soak"), ignore = "is slow")]
    async fn request_that_does_not_arrive_in_time_is_closed() {
        let address = start().await;
        let mut slow = begin_requests(address, 1).await;
        let end =
            tokio::time::timeout(2 * REQUEST_TIMEOUT, slow[0].read_to_end(&mut Vec::new())).await;
        assert!(end.is_ok(), "the connection is still open");
    }

    #[tokio::test]
    async fn body_that_is_too_large_is_refused() {
        let request = |bytes| Request::new(Body::from(vec![b'x'; bytes]));
        assert!(with_whole_body(request(100), 100).await.is_ok());
        let refused = with_whole_body(request(101), 100).await.unwrap_err();
        assert_eq!(refused.status(), StatusCode::PAYLOAD_TOO_LARGE);
    }
}
