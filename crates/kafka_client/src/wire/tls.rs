//! TLS connections to Kafka, and what to do when one fails.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tanist_platform::text_file;
use tanist_platform::tls::crypto_provider;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, Error, RootCertStore,
};

use super::certificates::{self, ListenerVerifier};
use super::security::{
    AuthenticationError, FileContents, SecurityOptions, TlsOptions, file_content,
};
use super::{Endpoint, SECTION, Security};
use tanist_model::kafka::authentication::{AuthenticationFailure, CertificateExpiry};

pub(super) use tokio_rustls::TlsConnector;

/// Builds the shared TLS settings. Adds the expiry of this node's certificates to `expiry`.
pub(super) fn connector(
    tls: &TlsOptions,
    files: &FileContents,
    expiry: &mut Vec<CertificateExpiry>,
) -> Result<TlsConnector, AuthenticationError> {
    let unusable =
        |text: String| AuthenticationError::new(AuthenticationFailure::UnusableFile, text);
    let mut certificates = |key: &str, path: &Path| {
        let text = text_file::decode(file_content(files, key, path)?);
        let certificates: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let certificates = certificates
            .ok()
            .filter(|certificates| !certificates.is_empty())
            .ok_or_else(|| {
                unusable(format!(
                    "{} contains no certificate in PEM format: correct {SECTION}.{key}",
                    path.display()
                ))
            })?;

        let name = path.display().to_string();
        let each = certificates
            .iter()
            .filter_map(|certificate| certificate_expiry(certificate, &name));
        expiry.extend(each.min_by_key(|expiry| expiry.wall_ms));
        Ok(certificates)
    };

    let trusted = match &tls.ca {
        Some(path) => certificates("tls.ca", path)?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    if !trusted.iter().any(|der| certificates::parse(der).is_ok()) {
        return Err(unusable(match &tls.ca {
            Some(path) => format!(
                "{} contains no valid certificate: correct {SECTION}.tls.ca",
                path.display()
            ),
            None => format!(
                "this machine trusts no authority: set {SECTION}.tls.ca, or install ca-certificates"
            ),
        }));
    }

    let failed = |error: Error| {
        AuthenticationError::new(
            AuthenticationFailure::TlsFailed,
            format!("TLS cannot be used: {error}"),
        )
    };

    let may_be_root = |der: &&CertificateDer<'_>| {
        certificates::parse(der).is_ok_and(|root| certificates::may_be_root(&root))
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().filter(may_be_root).cloned());

    let provider = Arc::new(crypto_provider());
    let verifier = ListenerVerifier {
        trusted,
        roots,
        algorithms: provider.signature_verification_algorithms,
        host_name_check: tls.host_name_check,
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));

    let config = match &tls.certificate {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = certificates("tls.cert", certificate)?;
            let key_text = text_file::decode(file_content(files, "tls.key", key)?);
            let private_key = PrivateKeyDer::from_pem_slice(key_text.as_bytes())
                .map_err(|_error| unusable(key_problem(key, &key_text)))?;
            let own = certified_key(chain, private_key).map_err(|problem| {
                unusable(format!(
                    "{} and {} {problem}: correct {SECTION}.tls.cert and {SECTION}.tls.key",
                    certificate.display(),
                    key.display()
                ))
            })?;
            config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        }
    };

    Ok(TlsConnector::from(Arc::new(config)))
}

/// Joins this node's certificates and its key. rustls would refuse a certificate of version 1.
fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, &'static str> {
    let key = crypto_provider().key_provider.load_private_key(key).or(Err(
        "cannot be used, because the key is not RSA with at least 2048 bits, P-256, P-384, P-521 \
         or Ed25519",
    ))?;

    let own = chain
        .first()
        .and_then(|first| certificates::parse(first).ok());
    if own.is_none_or(|own| key.public_key() != Some(certificates::public_key(&own))) {
        return Err("do not belong together");
    }
    Ok(CertifiedKey::new(chain, key))
}

fn key_problem(path: &Path, text: &str) -> String {
    let path = path.display();
    if text.contains("ENCRYPTED") {
        format!(
            "{path} is encrypted: decrypt it with `openssl pkey -in {path} -out new.key` and set \
             {SECTION}.tls.key, or let `tanist config import` do both"
        )
    } else {
        format!("{path} contains no private key in PEM format: correct {SECTION}.tls.key")
    }
}

/// Returns when the first certificate in a PEM file expires.
pub fn certificate_file_expiry(path: &Path) -> Option<CertificateExpiry> {
    let text = text_file::read(path).ok()?;
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes()).filter_map(Result::ok);
    let name = path.display().to_string();
    certificates
        .filter_map(|certificate| certificate_expiry(&certificate, &name))
        .min_by_key(|expiry| expiry.wall_ms)
}

/// Returns when a certificate expires. `name` is its file, or the address of its listener.
fn certificate_expiry(certificate: &CertificateDer<'_>, name: &str) -> Option<CertificateExpiry> {
    let parsed = certificates::parse(certificate).ok()?;
    let validity = parsed.validity();
    let begin = validity.not_before.timestamp();
    let end = validity.not_after.timestamp();
    Some(CertificateExpiry {
        certificate: name.to_owned(),
        wall_ms: u64::try_from(end).ok()?.checked_mul(1_000)?,
        lifetime: Duration::from_secs(u64::try_from(end.checked_sub(begin)?).ok()?),
    })
}

/// Opens TLS on a new connection.
///
/// Errors: `Ok(Err(_))` is a failed authentication, and `Err(_)` a failed connection.
pub(super) async fn connect(
    connector: &TlsConnector,
    security: &Security,
    peer: &Endpoint,
    stream: TcpStream,
) -> io::Result<Result<TlsStream<TcpStream>, AuthenticationError>> {
    // The zone of an IPv6 address belongs to this machine, so no certificate has it.
    let host = peer.host.split('%').next().unwrap_or_default();
    let Ok(name) = ServerName::try_from(host.to_owned()) else {
        let text = format!(
            "{:?} is not a valid host name: correct advertised.listeners",
            peer.host
        );
        return Ok(Err(AuthenticationError::new(
            AuthenticationFailure::WrongHostName,
            text,
        )));
    };

    match connector.connect(name, stream).await {
        Ok(stream) => {
            let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let name = peer.to_string();
            if let Some(expiry) = certificates
                .first()
                .and_then(|first| certificate_expiry(first, &name))
            {
                security.record_certificate(peer, expiry);
            }
            Ok(Ok(stream))
        }
        Err(error) => match (tls_error(&error), security.options()) {
            (Some(tls), Some(options)) => Ok(Err(explain(tls, peer, options))),
            (Some(_) | None, _) => Err(error),
        },
    }
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns why the other side has ended an open TLS connection, if it said so.
///
/// In TLS 1.3, a listener refuses a client's certificate only after the client considers the
/// connection open.
pub(super) fn authentication_failure(error: &io::Error) -> Option<AuthenticationFailure> {
    tls_error(error).map(|error| match error {
        Error::AlertReceived(alert) if refuses_certificate(*alert) => {
            AuthenticationFailure::ClientCertificateRefused
        }
        _ => AuthenticationFailure::TlsFailed,
    })
}

fn refuses_certificate(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::NoCertificate
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::CertificateRequired
    )
}

/// Returns the error for a listener that refuses this node's certificate. Its text says what to do.
pub(super) fn refused_certificate(options: &SecurityOptions) -> AuthenticationError {
    let own = options
        .tls
        .as_ref()
        .and_then(|tls| tls.certificate.as_ref());
    let text = match own {
        None => format!(
            "the listener requires a client certificate: set {SECTION}.tls.cert and \
             {SECTION}.tls.key"
        ),
        Some((certificate, _)) => format!(
            "the listener refuses the certificate in {}: check that it has not expired, and that \
             the listener's truststore contains the authority that signed it",
            certificate.display()
        ),
    };

    AuthenticationError::new(AuthenticationFailure::ClientCertificateRefused, text)
}

/// Returns the error for a listener that requires TLS while the settings name none. Its text says
/// what to change.
pub(super) fn required(options: &SecurityOptions) -> AuthenticationError {
    let protocol = if options.sasl.is_some() {
        "SASL_SSL"
    } else {
        "SSL\" or \"SASL_SSL"
    };
    let text = format!(
        "the listener uses TLS: set {SECTION}.protocol to \"{protocol}\", or correct the port"
    );
    AuthenticationError::new(AuthenticationFailure::TlsRequired, text)
}

/// Returns the cause of a failed TLS handshake, and what to do about it.
fn explain(error: &Error, peer: &Endpoint, options: &SecurityOptions) -> AuthenticationError {
    let (failure, text) = match error {
        Error::InvalidCertificate(certificate) => {
            return explain_certificate(certificate, peer, options);
        }
        Error::AlertReceived(alert) if refuses_certificate(*alert) => {
            return refused_certificate(options);
        }
        Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion,
        ) => (
            AuthenticationFailure::TlsFailed,
            "the listener and this node have no TLS version or cipher in common: allow TLSv1.2 \
             or TLSv1.3 in the brokers' ssl.enabled.protocols"
                .to_owned(),
        ),
        Error::InvalidMessage(_) => (
            AuthenticationFailure::NoTls,
            format!(
                "the listener does not use TLS: correct the port, or set {SECTION}.protocol to \
                 the listener's"
            ),
        ),
        other => (
            AuthenticationFailure::TlsFailed,
            format!("the TLS connection failed ({other}): read the log of the broker"),
        ),
    };

    AuthenticationError::new(failure, text)
}

fn explain_certificate(
    error: &CertificateError,
    peer: &Endpoint,
    options: &SecurityOptions,
) -> AuthenticationError {
    let host = &peer.host;
    let (failure, text) = match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let trusted = match options.tls.as_ref().and_then(|tls| tls.ca.as_ref()) {
                Some(path) => format!("in {}", path.display()),
                None => "that this machine trusts".to_owned(),
            };
            let text = format!(
                "no authority {trusted} has signed the listener's certificate: write the \
                 certificate of its authority into a file, and set {SECTION}.tls.ca. If the \
                 listener's certificate is self-signed, write this certificate into the file"
            );
            (AuthenticationFailure::UnknownAuthority, text)
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            let text = format!(
                "the listener's certificate expired on {}: renew it, or correct the clock of \
                 this machine",
                date(*not_after)
            );
            (AuthenticationFailure::CertificateExpired, text)
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            let text = format!(
                "the listener's certificate is valid only from {} on: correct the clock of this \
                 machine, or of the one that made the certificate",
                date(*not_before)
            );
            (AuthenticationFailure::CertificateExpired, text)
        }
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            let text = format!(
                "the listener's certificate has no subjectAltName for {host}: connect by the name \
                 in its subject, issue it again with subjectAltName={}:{host}, or set \
                 {SECTION}.tls.verify_hostname = false",
                san_kind(host)
            );
            (AuthenticationFailure::WrongHostName, text)
        }
        CertificateError::NotValidForNameContext { presented, .. } => {
            let text = format!(
                "the listener's certificate is valid for {}, but not for {host}: issue it again \
                 with subjectAltName={}:{host}, correct advertised.listeners, or set \
                 {SECTION}.tls.verify_hostname = false",
                presented.join(", "),
                san_kind(host)
            );
            (AuthenticationFailure::WrongHostName, text)
        }
        CertificateError::Other(why) => (
            AuthenticationFailure::TlsFailed,
            format!("the listener's certificate is not usable ({why}): issue it again"),
        ),
        other => (
            AuthenticationFailure::TlsFailed,
            format!("the listener's certificate is not usable ({other}): issue it again"),
        ),
    };

    AuthenticationError::new(failure, text)
}

fn san_kind(host: &str) -> &'static str {
    if host.parse::<std::net::IpAddr>().is_ok() {
        "IP"
    } else {
        "DNS"
    }
}

fn date(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds)
        .map_or_else(|_| "an unknown date".to_owned(), |time| time.to_string())
}
