//! Mutual TLS between nodes, also if they run on one machine. The operator's own CA signs the
//! certificates, and each certificate has the DNS name `node-<id>`.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, InvalidDnsNameError, PrivateKeyDer, ServerName, UnixTime};
use tanist_platform::tls::crypto_provider;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    self, AlertDescription, CertificateError, ClientConfig, RootCertStore, ServerConfig,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use x509_parser::extensions::GeneralName;

use super::handshake::{Reason, Refusal, RefusedBy};
use crate::adapters::reloadable::Reloadable;
use tanist_model::basics::ids::NodeId;
use tanist_platform::clock;
use tanist_platform::text_file;

/// The PEM files that the settings `node.tls` name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CA. It must not sign anything but the certificates of Tanist nodes.
    pub ca: PathBuf,
    /// This node's certificate with the DNS name `node-<id>`, valid for client and server.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Why the files in `node.tls` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(
        "cannot read {}, which the nodes need to recognise each other: create it with `tanist \
         node certificates`, or correct `node.tls`", .path.display()
    )]
    Unreadable {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(
        "{} does not contain a {wanted} in PEM format: put back the right file, or create a new \
         one with `tanist node certificates`", .path.display()
    )]
    NotPem { path: PathBuf, wanted: &'static str },
    #[error(
        "{} is not the key of {}: put back the two files that were created together",
        .0.key.display(), .0.certificate.display()
    )]
    WrongKey(TlsFiles),
    #[error(
        "{} does not come from the authority in {}: put back the file that was replaced, or \
         follow \"Change the authority\" in docs/guides/certificates.md",
        .0.certificate.display(), .0.ca.display()
    )]
    WrongAuthority(TlsFiles),
    #[error(
        "{} lacks the DNS name {name}: use the certificate and the key of this node",
        .path.display()
    )]
    WrongName { path: PathBuf, name: String },
    #[error("{} has expired: renew it as docs/guides/certificates.md describes", .0.display())]
    Expired(PathBuf),
    #[error(
        "{}, {} and {} do not work together: create new files with `tanist node certificates`",
        .0.certificate.display(), .0.key.display(), .0.ca.display()
    )]
    Unusable(TlsFiles, #[source] Box<dyn Error + Send + Sync>),
}

impl TlsFiles {
    /// Reads the files, and checks that a node with the same authority would accept them as those
    /// of `node`.
    pub fn check(&self, node: NodeId) -> Result<(), TlsError> {
        LoadedTls::new(self)?.check(self, node)
    }

    fn unusable(&self, error: impl Error + Send + Sync + 'static) -> TlsError {
        TlsError::Unusable(self.clone(), Box::new(error))
    }

    fn explain(&self, error: rustls::Error) -> TlsError {
        match error {
            rustls::Error::InconsistentKeys(_) => TlsError::WrongKey(self.clone()),
            // Another authority with the same name shows as a wrong signature.
            rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => TlsError::WrongAuthority(self.clone()),
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => {
                TlsError::Expired(self.certificate.clone())
            }
            other => self.unusable(other),
        }
    }
}

#[derive(Clone)]
pub(super) struct LoadedTls {
    pub(super) connector: TlsConnector,
    pub(super) acceptor: TlsAcceptor,
    chain: Vec<CertificateDer<'static>>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl LoadedTls {
    /// Reads the files. Renewed certificates apply to the next connection, if they pass
    /// [`TlsFiles::check`].
    ///
    /// The files that are read at the start need not pass that check, because the node has no older
    /// ones to fall back on. It then still runs and can tell people what is wrong, and needs no
    /// restart when they have corrected the files.
    pub(super) fn reloadable(files: TlsFiles, node: NodeId) -> Result<Reloadable<Self>, TlsError> {
        let paths = vec![
            files.ca.clone(),
            files.certificate.clone(),
            files.key.clone(),
        ];
        let to_load = files.clone();
        let reloadable = Reloadable::new(paths, move || Self::new(&to_load))?;
        Ok(reloadable.only_if(move |loaded| loaded.check(&files, node)))
    }

    fn new(files: &TlsFiles) -> Result<Self, TlsError> {
        let explain = |error| files.explain(error);
        let mut roots = RootCertStore::empty();
        for certificate in certificates(&files.ca)? {
            roots.add(certificate).map_err(explain)?;
        }

        let roots = Arc::new(roots);
        let chain = certificates(&files.certificate)?;
        let key = PrivateKeyDer::from_pem_slice(&read(&files.key)?).map_err(|_error| {
            TlsError::NotPem {
                path: files.key.clone(),
                wanted: "private key",
            }
        })?;

        let provider = Arc::new(crypto_provider());
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(explain)?
            .with_root_certificates(Arc::clone(&roots))
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(explain)?;

        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .build()
            .map_err(|error| files.unusable(error))?;
        let server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(explain)?
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_single_cert(chain.clone(), key)
            .map_err(explain)?;

        Ok(Self {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
            chain,
            verifier,
        })
    }

    /// Checks this node's certificate as it would check that of a node which connects.
    fn check(&self, files: &TlsFiles, node: NodeId) -> Result<(), TlsError> {
        let Some((own, intermediates)) = self.chain.split_first() else {
            return Err(files.unusable(rustls::Error::NoCertificatesPresented));
        };
        if !names_node(own, node) {
            return Err(TlsError::WrongName {
                path: files.certificate.clone(),
                name: certificate_name(node),
            });
        }

        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::wall_ms()));
        match self.verifier.verify_client_cert(own, intermediates, now) {
            Ok(_) => Ok(()),
            Err(error) => Err(files.explain(error)),
        }
    }
}

/// Returns the DNS name that a node's certificate must contain.
pub fn certificate_name(node: NodeId) -> String {
    format!("node-{}", node.0)
}

pub(super) fn server_name(node: NodeId) -> Result<ServerName<'static>, InvalidDnsNameError> {
    ServerName::try_from(certificate_name(node))
}

/// Returns whether a certificate belongs to this node. The signature must have been checked before.
pub(super) fn names_node(certificate: &CertificateDer<'_>, node: NodeId) -> bool {
    let expected = certificate_name(node);
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else {
        return false;
    };
    let Ok(Some(names)) = parsed.subject_alternative_name() else {
        return false;
    };
    names
        .value
        .general_names
        .iter()
        .any(|name| matches!(name, GeneralName::DNSName(actual) if *actual == expected))
}

/// Turns a TLS error of a connection from `own` to `peer` into a refusal, which says whose
/// certificate was rejected and what to do. Returns `None` if the error is not about a certificate.
pub(super) fn certificate_refusal(error: &io::Error, own: NodeId, peer: NodeId) -> Option<Refusal> {
    let cause = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let (refused_by, alert) = match cause {
        rustls::Error::InvalidCertificate(why) => {
            (RefusedBy::ThisNode, AlertDescription::from(why.clone()))
        }
        rustls::Error::AlertReceived(alert) => (RefusedBy::Peer, *alert),
        _ => return None,
    };
    let (owner, checker) = match refused_by {
        RefusedBy::ThisNode => (peer, own),
        RefusedBy::Peer => (own, peer),
    };

    let detail = match alert {
        AlertDescription::CertificateExpired => format!(
            "the certificate of {owner} has expired or is not valid yet: renew it as \
             docs/guides/certificates.md describes, or correct the clock of {checker}"
        ),
        // Another authority with the same name shows as a wrong signature.
        AlertDescription::UnknownCA | AlertDescription::DecryptError => format!(
            "the certificate of {owner} comes from an authority that {checker} does not know: \
             run `tanist config check` on both nodes, and if it finds nothing, compare their files \
             `node.tls.ca`"
        ),
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown => format!(
            "{cause}; check the addresses in `peers`, and that the certificate of {owner} has the \
             name {} and is valid for clients and servers",
            certificate_name(owner)
        ),
        _ => return None,
    };

    Some(Refusal {
        refused_by,
        reason: Reason::Certificate,
        detail,
    })
}

/// Returns whether both PEM files are readable, and the key is the one of the certificate.
pub(crate) fn belong_together(certificate: &Path, key: &Path) -> bool {
    let (Ok(chain), Ok(pem)) = (certificates(certificate), read(key)) else {
        return false;
    };

    PrivateKeyDer::from_pem_slice(&pem)
        .is_ok_and(|key| CertifiedKey::from_der(chain, key, &crypto_provider()).is_ok())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let not_pem = || TlsError::NotPem {
        path: path.to_owned(),
        wanted: "certificate",
    };
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    certificates
        .ok()
        .filter(|certificates| !certificates.is_empty())
        .ok_or_else(not_pem)
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    text_file::read(path)
        .map(String::into_bytes)
        .map_err(|source| TlsError::Unreadable {
            path: path.to_owned(),
            source,
        })
}
