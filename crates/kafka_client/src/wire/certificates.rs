//! Checks the certificates of Kafka's listeners as Java does, for which they were made.
//!
//! rustls checks ordinary certificates. Java also accepts these, and so does Tanist:
//! - a certificate that is itself in the trust file;
//! - one of version 1, or one that is marked as an authority;
//! - one that names its host only in the common name.

use std::io;
use std::sync::Arc;

use rustls_pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_X509_EXT_NAME_CONSTRAINTS};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::security::HostNameCheck;

/// The most intermediate authorities in a chain, as in rustls.
const INTERMEDIATES_MAX: u32 = 6;

/// Checks the certificates of listeners.
#[derive(Debug)]
pub(super) struct ListenerVerifier {
    /// The certificates in the trust file, as they are and as authorities.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) roots: RootCertStore,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) host_name_check: HostNameCheck,
}

impl ServerCertVerifier for ListenerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = parse(end_entity)?;
        let is_version_1 = certificate.version() == X509Version::V1;
        let uses_common_name = self.host_name_check == HostNameCheck::On
            && (is_version_1
                || matches!(server_name, ServerName::DnsName(_))
                    && dns_names(&certificate).next().is_none());

        if self.trusted.contains(end_entity) {
            // The person has chosen this very certificate, so its issuer does not matter.
        } else if is_version_1 || uses_common_name || certificate.is_ca() {
            self.verify_chain(&certificate, intermediates, now)?;
        } else {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                algorithms,
            )?;
        }

        if uses_common_name {
            verify_common_name(&certificate, server_name)?;
        } else if self.host_name_check == HostNameCheck::On
            && !has_name_for(&certificate, server_name)
        {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mut schemes = self.algorithms.mapping.iter();
        let (_, algorithms) = schemes
            .find(|(scheme, _)| *scheme == signature.scheme)
            .ok_or(CertificateError::BadSignature)?;
        if !has_signed(
            &parse(certificate)?,
            algorithms,
            message,
            signature.signature(),
        ) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(&parse(certificate)?);
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ListenerVerifier {
    /// Follows the issuers of a certificate that rustls cannot check, up to a trusted one.
    fn verify_chain(
        &self,
        certificate: &X509Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let trusted: Vec<_> = self.trusted.iter().flat_map(|der| parse(der)).collect();
        let intermediates: Vec<_> = intermediates.iter().flat_map(|der| parse(der)).collect();

        verify_dates(certificate, now)?;
        let mut current = certificate;
        for below in 0..=INTERMEDIATES_MAX {
            verify_extensions(current)?;
            let has_issued = |issuer: &&X509Certificate<'_>| {
                let signed = current.tbs_certificate.as_ref();
                issuer.subject().as_raw() == current.issuer().as_raw()
                    && has_signed(
                        issuer,
                        self.algorithms.all,
                        signed,
                        &current.signature_value.data,
                    )
            };

            if let Some(root) = trusted
                .iter()
                .filter(|root| may_be_root(root))
                .find(has_issued)
            {
                return verify_unconstrained(root);
            }
            let Some(issuer) = intermediates
                .iter()
                .filter(|issuer| may_issue(issuer, below) && verify_dates(issuer, now).is_ok())
                .find(has_issued)
            else {
                break;
            };

            verify_unconstrained(issuer)?;
            current = issuer;
        }

        if current.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA {
            return Err(unusable("it is signed with SHA-1, which can be forged"));
        }
        Err(CertificateError::UnknownIssuer.into())
    }
}

pub(super) fn parse<'a>(der: &'a [u8]) -> Result<X509Certificate<'a>, Error> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(der).or(Err(CertificateError::BadEncoding))?;
    Ok(certificate)
}

pub(super) fn public_key<'a>(certificate: &X509Certificate<'a>) -> SubjectPublicKeyInfoDer<'a> {
    certificate.tbs_certificate.subject_pki.raw.into()
}

/// Returns whether the key of `signer` has signed the message, with one of these algorithms.
fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(&public_key(signer)).is_ok_and(|key| {
        let mut algorithms = algorithms.iter();
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Returns whether a certificate may be an intermediate authority with this many others below it.
/// One of version 1 never may, because nothing distinguishes it from that of a client.
fn may_issue(issuer: &X509Certificate<'_>, below: u32) -> bool {
    let is_authority = issuer
        .basic_constraints()
        .ok()
        .flatten()
        .is_some_and(|constraints| {
            let constraints = constraints.value;
            constraints.ca
                && constraints
                    .path_len_constraint
                    .is_none_or(|length| below <= length)
        });
    let may_sign = issuer
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));

    issuer.version() == X509Version::V3 && is_authority && may_sign
}

/// Returns whether a trusted certificate also vouches for those that its key has signed. That of a
/// client or a broker does not.
pub(super) fn may_be_root(trusted: &X509Certificate<'_>) -> bool {
    trusted.version() == X509Version::V1 && trusted.subject().as_raw() == trusted.issuer().as_raw()
        || may_issue(trusted, 0)
}

fn verify_dates(certificate: &X509Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let unix = |date: ASN1Time| {
        let seconds = u64::try_from(date.timestamp()).unwrap_or_default();
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
    };
    let not_before = unix(certificate.validity().not_before);
    let not_after = unix(certificate.validity().not_after);

    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

fn verify_extensions(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usage) if !usage.server_auth && !usage.any => {
                return Err(unusable("its extendedKeyUsage lacks serverAuth"));
            }
            ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => {}
            _ if extension.critical => {
                return Err(unusable("it has an unknown critical extension"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Refuses an authority that may sign only for some names, because only rustls checks those.
fn verify_unconstrained(authority: &X509Certificate<'_>) -> Result<(), Error> {
    match authority.get_extension_unique(&OID_X509_EXT_NAME_CONSTRAINTS) {
        Ok(None) => Ok(()),
        _ => Err(unusable(
            "its authority has name constraints, so it needs a subjectAltName and must be no authority",
        )),
    }
}

fn dns_names<'a>(certificate: &'a X509Certificate<'_>) -> impl Iterator<Item = &'a str> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension
        .into_iter()
        .flat_map(|names| &names.value.general_names);
    names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(*name),
        _ => None,
    })
}

/// Returns whether a DNS name covers the host. rustls knows fewer forms of wildcards than Java.
fn has_name_for(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    matches!(host, ServerName::DnsName(host) if dns_names(certificate).any(|name| covers(name, host.as_ref())))
}

/// Compares the host with the last common name. As in Java, an IP address never matches.
fn verify_common_name(
    certificate: &X509Certificate<'_>,
    host: &ServerName<'_>,
) -> Result<(), CertificateError> {
    let name = certificate.subject().iter_common_name().last();
    let name = name.and_then(|name| str::from_utf8(name.as_slice()).ok());
    let presented = match (name, host) {
        (Some(name), ServerName::DnsName(host)) if covers(name, host.as_ref()) => return Ok(()),
        (Some(name), ServerName::DnsName(_)) => vec![format!("{name:?}")],
        _ => Vec::new(),
    };

    Err(CertificateError::NotValidForNameContext {
        expected: host.to_owned(),
        presented,
    })
}

/// Returns whether a name covers a host. A `*` in its first label stands for any text without a dot.
fn covers(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    match name.split_once('*') {
        Some((start, end)) if !start.contains('.') && end.contains('.') => {
            let middle = host
                .strip_prefix(start)
                .and_then(|rest| rest.strip_suffix(end));
            middle.is_some_and(|middle| !middle.contains('.'))
        }
        _ => name == host,
    }
}

fn unusable(why: &str) -> Error {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(why)))).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_covers_a_part_of_the_first_label() {
        for (name, host, expected) in [
            ("Kafka-1.example.com", "kafka-1.example.com.", true),
            ("*.kafka-headless", "kafka-1.kafka-headless", true),
            ("kafka-*.example.com", "kafka-1.example.com", true),
            ("kafka-*.example.com", "web.example.com", false),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("kafka.*.com", "kafka.example.com", false),
            ("*", "kafka", false),
        ] {
            assert_eq!(covers(name, host), expected, "{name} {host}");
        }
    }
}
