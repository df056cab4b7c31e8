//! The server of the operator API. It passes every permitted request to one function.

use std::future::Future;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join};
use futures::stream::{self, Stream};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::AbortHandle;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Identity, Server};
use tonic::{Request, Response, Status};

use super::identity::caller;
use super::proto::operator_server::{Operator, OperatorServer};
use super::proto::{Question, Reply};
use super::{ANSWER_BYTES_MAX, ApiError, QUESTION_BYTES_MAX, TlsFiles};
use crate::api::people::People;
use crate::api::tls::Acceptors;
use crate::model::ids::RequestId;
use crate::model::operator::{OPERATOR_VERSION, OperatorRequest, OperatorResponse, RequestRefusal};
use crate::model::places::Places;

/// Further requests are refused as busy, so that they do not queue behind one that hangs.
const CONCURRENT_REQUESTS_MAX: usize = 64;
/// How much longer than the trio the server may take. A slow disk can delay answers from the audit log.
const ANSWER_MARGIN: Duration = Duration::from_secs(3);
/// Longer than any answer takes. It ends requests that do not arrive completely.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(150);
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Until then, anybody can open connections.
const HANDSHAKES_MAX: usize = 64;
const HANDSHAKES_PER_MACHINE_MAX: usize = 16;

pub struct ServeOptions {
    pub socket: PathBuf,
    pub listen: Option<TcpOptions>,
    pub people: People,
}

pub struct TcpOptions {
    /// Port 0 picks a free port.
    pub address: SocketAddr,
    /// Without TLS, connections use plain text and can only read.
    pub tls: Option<Acceptors>,
}

/// A server that has bound its socket and TCP address but does not answer yet. A node binds both first, so that it
/// fails early if another program uses them.
pub struct ApiServer {
    socket: UnixListener,
    path: PathBuf,
    tcp: Option<(TcpListener, Option<Acceptors>)>,
    people: People,
}

impl ApiServer {
    /// Binds the socket and the TCP address.
    ///
    /// Errors: [`ApiError::InUse`] if another program already listens there.
    pub async fn bind(options: ServeOptions) -> Result<Self, ApiError> {
        let socket = bind_socket(&options.socket).await?;
        let tcp = match options.listen {
            None => None,
            Some(TcpOptions { address, tls }) => {
                let listener =
                    TcpListener::bind(address).await.map_err(|source| bind_error(address.to_string(), source))?;
                Some((listener, tls))
            }
        };
        Ok(Self { socket, path: options.socket, tcp, people: options.people })
    }

    /// Returns the TCP address with the port that was actually bound.
    pub fn address(&self) -> Option<SocketAddr> {
        self.tcp.as_ref().and_then(|(listener, _)| listener.local_addr().ok())
    }

    /// Answers requests until `stop` completes, then waits for the answers in progress.
    ///
    /// Errors: [`ApiError::Stopped`] if a server stops by itself.
    pub async fn serve<H, A>(self, answer: H, stop: impl Future<Output = ()> + Send) -> Result<(), ApiError>
    where
        H: Fn(OperatorRequest) -> A + Send + Sync + 'static,
        A: Future<Output = OperatorResponse> + Send + 'static,
    {
        let operator = OperatorService {
            answer: Arc::new(move |request| Box::pin(answer(request))),
            people: self.people,
            request_slots: Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)),
        };
        let (stopping, stopped) = watch::channel(());
        let local = serve_socket(self.socket, operator.clone(), wait_until_dropped(stopped.clone()));
        let remote = async {
            match self.tcp {
                None => Ok(()),
                Some((listener, tls)) => serve_tcp(listener, tls, operator, wait_until_dropped(stopped)).await,
            }
        };
        let mut servers = pin!(try_join(local, remote));
        let served = tokio::select! {
            // If one server stops by itself, stop the other one too. Otherwise the node would seem to work.
            served = &mut servers => served,
            () = stop => {
                drop(stopping);
                servers.await
            }
        };
        // If this fails, the next start replaces the leftover socket.
        let _ = std::fs::remove_file(&self.path);
        served.map(|_| ())
    }
}

async fn wait_until_dropped(mut stopped: watch::Receiver<()>) {
    while stopped.changed().await.is_ok() {}
}

async fn serve_socket(
    listener: UnixListener,
    operator: OperatorService,
    stop: impl Future<Output = ()>,
) -> Result<(), ApiError> {
    let incoming = stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await.map(|(stream, _)| stream);
        Some((accepted, listener))
    });
    let served = server().add_service(service(operator)).serve_with_incoming_shutdown(incoming, stop).await;
    served.map_err(|source| ApiError::Stopped { place: "the unix socket".to_owned(), source })
}

async fn serve_tcp(
    listener: TcpListener,
    tls: Option<Acceptors>,
    operator: OperatorService,
    stop: impl Future<Output = ()>,
) -> Result<(), ApiError> {
    let stopped = |source| ApiError::Stopped { place: "the TCP address".to_owned(), source };
    let router = server().add_service(service(operator));
    let served = match tls {
        None => {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            router.serve_with_incoming_shutdown(incoming, stop).await
        }
        Some(newest) => router.serve_with_incoming_shutdown(encrypted(listener, newest), stop).await,
    };
    served.map_err(stopped)
}

/// Returns the connections of people who have shown a valid certificate.
fn encrypted(listener: TcpListener, newest: Acceptors) -> impl Stream<Item = std::io::Result<TlsStream<TcpStream>>> {
    let (ready, accepted) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut listener = listener;
        let mut places: Places<AbortHandle> = Places::new(HANDSHAKES_MAX, HANDSHAKES_PER_MACHINE_MAX);
        loop {
            let (stream, address) = tokio::select! {
                connection = axum::serve::Listener::accept(&mut listener) => connection,
                () = ready.closed() => return,
            };
            let (acceptor, ready) = (newest(), ready.clone());
            // A slow client must not keep the others waiting.
            let handshake = tokio::spawn(async move {
                let _ = stream.set_nodelay(true);
                if let Ok(Ok(stream)) = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
                    // This fails only after the server has stopped.
                    let _ = ready.send(stream).await;
                }
            });
            places.retain(|handshake| !handshake.is_finished());
            if let Some(closed) = places.add(address.ip(), handshake.abort_handle()) {
                closed.abort();
            }
        }
    });
    stream::unfold(accepted, |mut accepted| async { accepted.recv().await.map(|stream| (Ok(stream), accepted)) })
}

fn server() -> Server {
    Server::builder()
        .timeout(REQUEST_TIMEOUT)
        .concurrency_limit_per_connection(CONCURRENT_REQUESTS_MAX)
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
}

fn service(operator: OperatorService) -> OperatorServer<OperatorService> {
    OperatorServer::new(operator)
        .max_decoding_message_size(QUESTION_BYTES_MAX)
        .max_encoding_message_size(ANSWER_BYTES_MAX)
}

/// Binds the socket. If nothing answers on an existing socket, a killed node left it behind, and this function replaces
/// it.
async fn bind_socket(path: &Path) -> Result<UnixListener, ApiError> {
    // `/run` is empty after each boot.
    if let Some(folder) = path.parent() {
        let failed = |source| ApiError::SocketFolder { folder: folder.to_owned(), source };
        std::fs::create_dir_all(folder).map_err(failed)?;
    }
    let place = || format!("the socket {}", path.display());
    match UnixListener::bind(path) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            if UnixStream::connect(path).await.is_ok() {
                return Err(ApiError::InUse { place: place() });
            }
            std::fs::remove_file(path).map_err(|source| ApiError::Listen { place: place(), source })?;
        }
        bound => return restrict(bound.map_err(|source| ApiError::Listen { place: place(), source })?, path),
    }
    restrict(UnixListener::bind(path).map_err(|source| bind_error(place(), source))?, path)
}

/// Lets only the socket's owner and group connect.
fn restrict(listener: UnixListener, path: &Path) -> Result<UnixListener, ApiError> {
    let place = || format!("the socket {}", path.display());
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))
        .map_err(|source| ApiError::Listen { place: place(), source })?;
    Ok(listener)
}

fn bind_error(place: String, source: std::io::Error) -> ApiError {
    if source.kind() == ErrorKind::AddrInUse { ApiError::InUse { place } } else { ApiError::Listen { place, source } }
}

pub(super) fn read_tls(files: &TlsFiles) -> Result<(Identity, Certificate), ApiError> {
    let read = |file: &PathBuf| std::fs::read(file).map_err(|source| ApiError::TlsFile { file: file.clone(), source });
    Ok((Identity::from_pem(read(&files.cert)?, read(&files.key)?), Certificate::from_pem(read(&files.ca)?)))
}

/// Returns an error and its causes as one line.
pub(super) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        // Some libraries repeat the cause in their own message.
        let cause_text = inner.to_string();
        if !text.ends_with(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        cause = inner.source();
    }
    text
}

type AnswerFn = dyn Fn(OperatorRequest) -> BoxFuture<'static, OperatorResponse> + Send + Sync;

#[derive(Clone)]
struct OperatorService {
    answer: Arc<AnswerFn>,
    people: People,
    request_slots: Arc<Semaphore>,
}

#[tonic::async_trait]
impl Operator for OperatorService {
    async fn ask(&self, request: Request<Question>) -> Result<Response<Reply>, Status> {
        let caller = caller(request.extensions())
            .ok_or_else(|| Status::unauthenticated("the connection does not identify its user"))?;
        let question = request.into_inner();
        if OPERATOR_VERSION < question.version {
            return reply(&OperatorResponse::Refused(RequestRefusal::UnsupportedVersion {
                newest_supported: OPERATOR_VERSION,
            }));
        }
        let body = serde_json::from_str(&question.ask_json)
            .map_err(|error| Status::invalid_argument(format!("invalid request: {error}")))?;
        if let Err(refusal) = caller.check(&self.people, &body) {
            return reply(&OperatorResponse::Refused(refusal));
        }
        let Ok(_slot) = self.request_slots.try_acquire() else {
            return reply(&OperatorResponse::Refused(RequestRefusal::Busy));
        };
        let timeout = body.rule().within.saturating_add(ANSWER_MARGIN);
        let request = OperatorRequest { id: RequestId(question.request_id), by: caller.person, body };
        match tokio::time::timeout(timeout, (self.answer)(request)).await {
            Ok(answer) => reply(&answer),
            Err(_) => Err(Status::deadline_exceeded(format!("no answer within {} s", timeout.as_secs()))),
        }
    }
}

fn reply(answer: &OperatorResponse) -> Result<Response<Reply>, Status> {
    let answer_json = serde_json::to_string(answer)
        .map_err(|error| Status::internal(format!("cannot encode the answer: {error}")))?;
    Ok(Response::new(Reply { version: OPERATOR_VERSION, answer_json }))
}
