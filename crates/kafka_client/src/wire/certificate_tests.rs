//! Connects to listeners with the certificates in `tests/fixtures/certificates`, which OpenSSL has
//! made, because rcgen makes none of version 1.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tanist_platform::tls::crypto_provider;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ALL_VERSIONS, ServerConfig, SupportedProtocolVersion};

use super::{Endpoint, HostNameCheck, Security, SecurityOptions, TlsOptions, transport};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/fixtures/certificates")
        .join(name)
}

/// Connects to a listener that shows `chain.pem`, and signs with the key in `key.pem`.
async fn connect(
    host: &str,
    chain: &str,
    key: &str,
    version: &'static SupportedProtocolVersion,
) -> Result<(), String> {
    let provider = Arc::new(crypto_provider());
    let key = PrivateKeyDer::from_pem_file(fixture(&format!("{key}.pem"))).unwrap();
    let chain = CertificateDer::pem_file_iter(fixture(&format!("{chain}.pem"))).unwrap();
    let own = CertifiedKey::new(
        chain.map(Result::unwrap).collect(),
        provider.key_provider.load_private_key(key).unwrap(),
    );
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = Endpoint::new(host, listener.local_addr().unwrap().port());
    let security = Security::new(SecurityOptions {
        tls: Some(TlsOptions {
            ca: Some(fixture("ca.crt")),
            certificate: Some((fixture("client.pem"), fixture("client.pem"))),
            host_name_check: HostNameCheck::On,
        }),
        sasl: None,
    });
    assert_eq!(security.problems(), Vec::<String>::new());

    let accept = async {
        let (stream, _) = listener.accept().await.unwrap();
        TlsAcceptor::from(Arc::new(config)).accept(stream).await
    };
    let (_accepted, dialled) = tokio::join!(
        accept,
        transport::dial(&peer, &security, Duration::from_secs(20))
    );
    dialled.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn version_1_and_p521_are_accepted() {
    for version in ALL_VERSIONS {
        for name in ["version-1", "below-intermediate", "p521"] {
            assert_eq!(
                connect("localhost", name, name, version).await,
                Ok(()),
                "{name} {version:?}"
            );
        }
    }
}

#[tokio::test]
async fn version_1_is_checked_like_any_certificate() {
    for version in ALL_VERSIONS {
        for (host, chain, key, words) in [
            ("localhost", "expired", "expired", "expired on"),
            (
                "localhost",
                "client",
                "client",
                "valid for \"tanist\", but not for localhost",
            ),
            (
                "127.0.0.1",
                "version-1",
                "version-1",
                "no subjectAltName for 127.0.0.1",
            ),
            ("localhost", "forged", "forged", "no authority in"),
            (
                "localhost",
                "below-version-1",
                "below-version-1",
                "no authority in",
            ),
            ("localhost", "below-leaf", "below-leaf", "no authority in"),
            (
                "localhost",
                "below-constrained",
                "below-constrained",
                "name constraints",
            ),
            ("localhost", "sha-1", "sha-1", "SHA-1"),
            // Somebody shows the broker's certificate without having its key.
            ("localhost", "version-1", "client", "no authority in"),
        ] {
            let error = connect(host, chain, key, version).await.expect_err(chain);
            assert!(error.contains(words), "{chain} {version:?}: {error}");
        }
    }
}
