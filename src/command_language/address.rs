//! How the command line names a node, and why it may get no response.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use tanist_platform::text_file;

/// Where a command reaches a node: `unix:PATH` or `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiAddress {
    Unix(PathBuf),
    /// `host:port`
    Tcp(String),
}

/// The text is neither `unix:PATH` nor `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a node address: use unix:PATH or HOST:PORT")]
pub struct ApiAddressError(String);

/// Why a node gave no response.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// No connection, so the request was not sent.
    #[error(
        "cannot reach a node at {address} ({why}): check that `tanist run` is running there, or \
         choose another node with --config FILE or --server ADDRESS"
    )]
    Unreachable { address: ApiAddress, why: String },
    /// The request was sent, but no response came. The node may have carried it out.
    #[error(
        "the node at {address} did not respond ({why}): {}",
        if *only_reads {
            "try again, or ask another node"
        } else {
            "it may have carried out the request, so check `tanist status` first"
        }
    )]
    NoResponse {
        address: ApiAddress,
        why: String,
        only_reads: bool,
    },
    /// The node rejected the request without carrying it out.
    #[error("the node at {address} rejected the request: {why}")]
    Refused { address: ApiAddress, why: String },
    #[error(
        "cannot read the response of the node at {address} ({why}): use the same version of tanist \
         as the node"
    )]
    Unreadable { address: ApiAddress, why: String },
    #[error("cannot set up TLS for the connection to {address}")]
    Tls {
        address: ApiAddress,
        source: TlsError,
    },
}

impl FromStr for ApiAddress {
    type Err = ApiAddressError;

    fn from_str(text: &str) -> Result<Self, ApiAddressError> {
        let invalid = || ApiAddressError(text.to_owned());
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.is_empty() {
                Err(invalid())
            } else {
                Ok(Self::Unix(path.into()))
            };
        }

        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let is_host_char = |letter: char| {
            letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-' | '_' | '[' | ']' | ':')
        };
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

/// The PEM files for one side of a TLS connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The authority that signed the other side's certificate.
    pub ca: PathBuf,
}

/// Why a command or a node cannot use its TLS files for the API.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("the token was not sent in plain text: add --tls-cert, --tls-key and --tls-ca")]
    TokenInPlainText,
    #[error("cannot read the TLS file {}", .0.display())]
    Unreadable(PathBuf, #[source] std::io::Error),
    #[error("cannot use the TLS files ({0}): check that certificate, key and CA belong together")]
    Unusable(String),
}

pub(crate) fn read(file: &Path) -> Result<Vec<u8>, TlsError> {
    text_file::read(file)
        .map(String::into_bytes)
        .map_err(|error| TlsError::Unreadable(file.to_owned(), error))
}
