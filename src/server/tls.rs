//! TLS between a node and the people who use it.

use std::path::Path;
use std::sync::Arc;

use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tanist_platform::tls::crypto_provider;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::command_language::address::{TlsError, TlsFiles, read};
use tanist_model::basics::ids::Person;
use tanist_model::settings::people::is_valid_name;

/// Returns the acceptor for the next connection, with the newest certificate.
pub type Acceptors = Box<dyn Fn() -> TlsAcceptor + Send + Sync>;

/// Returns an acceptor for encrypted connections. Clients without a certificate may connect, but
/// need a token.
pub fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor, TlsError> {
    let unusable = |error: &dyn std::fmt::Display| TlsError::Unusable(error.to_string());
    let certificates = |file: &Path| -> Result<Vec<CertificateDer<'static>>, TlsError> {
        CertificateDer::pem_slice_iter(&read(file)?)
            .collect::<Result<_, _>>()
            .map_err(|error| unusable(&error))
    };
    let mut roots = RootCertStore::empty();
    for authority in certificates(&files.ca)? {
        roots.add(authority).map_err(|error| unusable(&error))?;
    }

    let key =
        PrivateKeyDer::from_pem_slice(&read(&files.key)?).map_err(|error| unusable(&error))?;
    let provider = Arc::new(crypto_provider());
    let people =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let people = people
        .allow_unauthenticated()
        .build()
        .map_err(|error| unusable(&error))?;

    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(&error))?
        .with_client_cert_verifier(people)
        .with_single_cert(certificates(&files.cert)?, key)
        .map_err(|error| unusable(&error))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

/// Returns the common name of a verified certificate, or else its first alternative name.
pub(super) fn certificate_name(der: &[u8]) -> Option<Person> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let common_name = certificate
        .subject()
        .iter_common_name()
        .find_map(|name| name.as_str().ok().map(str::to_owned));
    let alternative_name = || {
        let names = certificate.subject_alternative_name().ok().flatten()?;
        names
            .value
            .general_names
            .iter()
            .find_map(|name| match name {
                GeneralName::RFC822Name(name)
                | GeneralName::DNSName(name)
                | GeneralName::URI(name) => Some((*name).to_owned()),
                _ => None,
            })
    };

    let name = common_name.or_else(alternative_name)?;
    is_valid_name(&name).then_some(Person(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_name_prefers_common_name() {
        let der = |common: Option<&str>, names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let mut params = rcgen::CertificateParams::new(names).unwrap();
            params.distinguished_name = rcgen::DistinguishedName::new();
            if let Some(common) = common {
                params
                    .distinguished_name
                    .push(rcgen::DnType::CommonName, common);
            }

            params
                .self_signed(&rcgen::KeyPair::generate().unwrap())
                .unwrap()
                .der()
                .to_vec()
        };

        let named = |der: Vec<u8>| certificate_name(&der).map(|person| person.0);
        assert_eq!(
            named(der(Some("alice"), &["a.example"])).as_deref(),
            Some("alice")
        );
        assert_eq!(
            named(der(None, &["b.example"])).as_deref(),
            Some("b.example")
        );

        assert_eq!(named(der(None, &[])), None);
        assert_eq!(named(der(Some("al\u{1b}ice"), &[])), None);
        assert_eq!(certificate_name(b"no certificate"), None);
    }
}
