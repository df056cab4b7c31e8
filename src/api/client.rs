//! Sends a request of the command line to a node, over its Unix socket or its HTTP port.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{Certificate, Client, Identity, redirect, retry};
use serde_json::Value;

use super::commands::{self, Envelope};
use super::tls::{self, TlsError, TlsFiles};
use tanist_model::ids::RequestId;
use tanist_model::operator::{OPERATOR_VERSION, OperatorResponse, RequestBody};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How much longer than the trio the client waits. The server waits 3 s longer, and its answer should arrive first.
const ANSWER_MARGIN: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiAddress {
    Unix(PathBuf),
    /// `host:port`
    Tcp(String),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a node address: use unix:PATH or HOST:PORT")]
pub struct ApiAddressError(String);

/// Why a node gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// No connection, so the request was not sent.
    #[error(
        "cannot reach a node at {address} ({why}): check that `tanist run` is running there, or choose another node \
         with --config FILE or --server ADDRESS"
    )]
    Unreachable { address: ApiAddress, why: String },
    /// The request was sent, but no answer came. The node may have carried it out.
    #[error(
        "the node at {address} did not answer ({why}): {}",
        if *only_reads { "try again, or ask another node" } else { "it may have carried out the request, so check `tanist status` first" }
    )]
    Unanswered { address: ApiAddress, why: String, only_reads: bool },
    /// The node rejected the request without carrying it out.
    #[error("the node at {address} rejected the request: {why}")]
    Refused { address: ApiAddress, why: String },
    #[error("cannot read the answer of the node at {address} ({why}): use the same version of tanist as the node")]
    Unreadable { address: ApiAddress, why: String },
    #[error("cannot set up TLS for the connection to {address}")]
    Tls { address: ApiAddress, source: TlsError },
}

/// Sends a request once. To repeat it, use the same `id`: the node then carries it out only once. Without TLS files, TCP
/// uses plain text, which a node accepts only from its own machine.
///
/// Errors: after [`AskError::Unanswered`], the node may have carried out the request.
pub async fn send(
    address: &ApiAddress,
    tls: Option<&TlsFiles>,
    id: RequestId,
    body: &RequestBody,
) -> Result<OperatorResponse, AskError> {
    let unreadable =
        |error: serde_json::Error| AskError::Unreadable { address: address.clone(), why: error.to_string() };
    let failed = |error: reqwest::Error| {
        let (address, was_sent) = (address.clone(), !error.is_connect());
        let why = anyhow::Error::new(error).root_cause().to_string();
        if was_sent {
            AskError::Unanswered { address, why, only_reads: body.only_reads() }
        } else {
            AskError::Unreachable { address, why }
        }
    };
    let (client, origin) = client(address, tls).map_err(|source| AskError::Tls { address: address.clone(), source })?;
    let request = client
        .post(origin + commands::PATH)
        .header(CONTENT_TYPE, "application/json")
        .body(serde_json::to_vec(&Envelope { version: OPERATOR_VERSION, id, body }).map_err(unreadable)?)
        .timeout(body.rule().within.saturating_add(ANSWER_MARGIN));
    let response = request.send().await.map_err(failed)?;
    let status = response.status();
    let json = response.bytes().await.map_err(failed)?;
    if status.is_success() {
        return serde_json::from_slice(&json).map_err(unreadable);
    }
    let problem: Value = serde_json::from_slice(&json).unwrap_or_default();
    let why =
        problem.get("detail").and_then(Value::as_str).map_or_else(|| status.to_string(), tanist_text::render::escape);
    let address = address.clone();
    Err(if status.is_server_error() {
        AskError::Unanswered { address, why, only_reads: body.only_reads() }
    } else {
        AskError::Refused { address, why }
    })
}

/// Returns a client and the beginning of its URLs.
fn client(address: &ApiAddress, tls: Option<&TlsFiles>) -> Result<(Client, String), TlsError> {
    // It fails only if there is a provider already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let unusable = |error: reqwest::Error| TlsError::Unusable(anyhow::Error::new(error).root_cause().to_string());
    let builder = Client::builder().connect_timeout(CONNECT_TIMEOUT).no_proxy();
    let builder = builder.redirect(redirect::Policy::none()).retry(retry::never()).tls_certs_only([]);
    let (builder, origin) = match (address, tls) {
        (ApiAddress::Unix(path), _) => (builder.unix_socket(path.as_path()), "http://localhost".to_owned()),
        (ApiAddress::Tcp(place), None) => (builder, format!("http://{place}")),
        (ApiAddress::Tcp(place), Some(TlsFiles { cert, key, ca })) => {
            let identity = Identity::from_pem(&[tls::read(cert)?, tls::read(key)?].join(&b'\n')).map_err(unusable)?;
            let authorities = Certificate::from_pem_bundle(&tls::read(ca)?).map_err(unusable)?;
            (builder.identity(identity).tls_certs_only(authorities), format!("https://{place}"))
        }
    };
    Ok((builder.build().map_err(unusable)?, origin))
}

impl FromStr for ApiAddress {
    type Err = ApiAddressError;

    fn from_str(text: &str) -> Result<Self, ApiAddressError> {
        let invalid = || ApiAddressError(text.to_owned());
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.is_empty() { Err(invalid()) } else { Ok(Self::Unix(path.into())) };
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let is_host_char =
            |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-' | '_' | '[' | ']' | ':');
        let port = port.parse::<u16>().map_err(|_| invalid())?;
        if host.is_empty() || port == 0 || !host.chars().all(is_host_char) {
            return Err(invalid());
        }
        Ok(Self::Tcp(text.to_owned()))
    }
}

impl fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Tcp(place) => f.write_str(place),
        }
    }
}
