//! Tests authentication with fake brokers: certificates that must be refused or accepted, limited
//! sessions, and changed files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;
use tanist_platform::tls::crypto_provider;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use super::fake_broker::{FakeBroker, Peer, all_versions};
use super::{
    AccessMode, Api, CloseReason, Connection, Endpoint, HostNameCheck, Options, SaslOptions,
    Security, SecurityOptions, TlsOptions, WireError,
};
use tanist_model::kafka::authentication::{AuthenticationFailure, SaslMechanism};
use tanist_platform::clock;

const PATIENCE: Duration = Duration::from_secs(20);

/// An authority and the folder for its certificates.
struct Authority {
    folder: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        let authority = Self {
            folder: tempfile::tempdir().unwrap(),
            issuer: Issuer::new(params, key),
            certificate,
        };
        authority.write("ca.crt", &authority.certificate.pem());
        authority
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        std::fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    fn issue(
        &self,
        hosts: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> (Certificate, KeyPair) {
        let mut params =
            CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>())
                .unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "localhost");
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &self.issuer).unwrap(), key)
    }

    fn tls(&self) -> TlsOptions {
        TlsOptions {
            ca: Some(self.path("ca.crt")),
            certificate: None,
            host_name_check: HostNameCheck::On,
        }
    }
}

/// Accepts TLS connections and passes their contents to a fake broker.
async fn tls_listener(
    broker: &FakeBroker,
    (certificate, key): &(Certificate, KeyPair),
    clients: Option<&Authority>,
) -> Endpoint {
    let provider = Arc::new(crypto_provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = match clients {
        None => config.with_no_client_auth(),
        Some(authority) => {
            let mut roots = RootCertStore::empty();
            roots.add(authority.certificate.der().clone()).unwrap();
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()
                .unwrap();
            config.with_client_cert_verifier(verifier)
        }
    };

    let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
    let config = config
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let target = broker.endpoint.port;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(mut client) = acceptor.accept(stream).await else {
                    return;
                };
                let mut server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });

    Endpoint::new("localhost", port)
}

async fn plain_broker() -> FakeBroker {
    FakeBroker::start(|mut peer| async move {
        peer.negotiate().await;
        peer.hang().await;
    })
    .await
}

fn security(tls: Option<TlsOptions>, sasl: Option<SaslOptions>) -> Security {
    Security::new(SecurityOptions { tls, sasl })
}

async fn open(peer: &Endpoint, security: &Security) -> Result<Connection, WireError> {
    let options = Options {
        security: security.clone(),
        connect_within: PATIENCE,
        ..Options::new(AccessMode::ReadOnly)
    };
    Connection::open(peer, &options).await
}

/// Returns the error of a failed authentication.
async fn authentication_error(
    peer: &Endpoint,
    security: &Security,
) -> (AuthenticationFailure, String) {
    match open(peer, security).await.map(drop) {
        Err(WireError::AuthenticationFailed { error, .. }) => (error.failure, error.to_string()),
        other => panic!("expected a failed authentication, not {other:?}"),
    }
}

#[tokio::test]
async fn valid_certificate_is_accepted_and_its_expiry_reported() {
    let authority = Authority::new();
    let broker = plain_broker().await;
    let certificate = authority.issue(&["localhost"], |params| {
        params.not_after = date_time_ymd(2100, 1, 1)
    });
    let peer = tls_listener(&broker, &certificate, None).await;
    let security = security(Some(authority.tls()), None);
    open(&peer, &security).await.unwrap();
    let expiry = security.certificate_expiry();
    assert!(expiry.iter().any(
        |expiry| expiry.certificate == peer.to_string() && expiry.wall_ms == 4_102_444_800_000
    ));

    assert!(
        expiry
            .iter()
            .any(|expiry| expiry.certificate.ends_with("ca.crt")),
        "{expiry:?}"
    );
    assert_eq!(security.problems(), Vec::<String>::new());
}

#[tokio::test]
async fn refused_certificates_are_explained() {
    let authority = Authority::new();
    let other = Authority::new();
    let broker = plain_broker().await;
    let cases = [
        (
            other.issue(&["localhost"], |_| {}),
            AuthenticationFailure::UnknownAuthority,
            "kafka.brokers_security.tls.ca",
        ),
        (
            authority.issue(&["localhost"], |params| {
                params.not_after = date_time_ymd(2020, 1, 1)
            }),
            AuthenticationFailure::CertificateExpired,
            "expired on 2020-01-01",
        ),
        (
            authority.issue(&["localhost"], |params| {
                params.not_before = date_time_ymd(2100, 1, 1)
            }),
            AuthenticationFailure::CertificateExpired,
            "clock",
        ),
        (
            authority.issue(&["kafka-1"], |_| {}),
            AuthenticationFailure::WrongHostName,
            "subjectAltName=DNS:localhost",
        ),
        (
            authority.issue(&[], |params| {
                params
                    .distinguished_name
                    .push(DnType::CommonName, "kafka-1")
            }),
            AuthenticationFailure::WrongHostName,
            "valid for \"kafka-1\", but not for localhost",
        ),
    ];

    for (certificate, failure, words) in cases {
        let peer = tls_listener(&broker, &certificate, None).await;
        let security = security(Some(authority.tls()), None);
        let (found, text) = authentication_error(&peer, &security).await;
        println!("{text}");
        assert_eq!(found, failure, "{text}");
        assert!(text.contains(words), "{words}: {text}");
        let problems = security.problems();
        assert!(
            problems.len() == 1 && problems[0].contains(&text) && problems[0].contains("brokers"),
            "{problems:?}"
        );
    }
}

#[tokio::test]
async fn certificates_that_java_accepts_are_accepted() {
    let authority = Authority::new();
    let broker = plain_broker().await;
    let wrong_host = authority.issue(&["kafka-1"], |_| {});
    let peer = tls_listener(&broker, &wrong_host, None).await;
    let unchecked = TlsOptions {
        host_name_check: HostNameCheck::Off,
        ..authority.tls()
    };
    open(&peer, &security(Some(unchecked.clone()), None))
        .await
        .unwrap();

    // The common name counts if there is no other name. Some people mark each certificate as an
    // authority.
    for odd in [
        authority.issue(&[], |_| {}),
        authority.issue(&["localhost"], |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)
        }),
    ] {
        let peer = tls_listener(&broker, &odd, None).await;
        open(&peer, &security(Some(authority.tls()), None))
            .await
            .unwrap();
    }

    // Even if the host name is not checked, the certificate must be signed by a trusted authority.
    let other = Authority::new();
    let foreign = security(
        Some(TlsOptions {
            ca: Some(other.path("ca.crt")),
            ..unchecked
        }),
        None,
    );

    assert_eq!(
        authentication_error(&peer, &foreign).await.0,
        AuthenticationFailure::UnknownAuthority
    );

    // A self-signed certificate that is marked as an authority, in the trust file itself.
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = (params.self_signed(&key).unwrap(), key);
    let peer = tls_listener(&broker, &own, None).await;
    let (failure, text) = authentication_error(&peer, &security(Some(authority.tls()), None)).await;
    assert!(
        failure == AuthenticationFailure::UnknownAuthority
            && text.contains("If the listener's certificate is self-signed")
    );

    let trusted = TlsOptions {
        ca: Some(authority.write("own.crt", &own.0.pem())),
        ..authority.tls()
    };
    open(&peer, &security(Some(trusted), None)).await.unwrap();
}

#[tokio::test]
async fn trusted_certificate_of_a_client_vouches_for_no_other() {
    let broker = plain_broker().await;
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::default();
    let client = Authority {
        folder: tempfile::tempdir().unwrap(),
        certificate: params.self_signed(&key).unwrap(),
        issuer: Issuer::new(params, key),
    };
    client.write("ca.crt", &client.certificate.pem());

    for hosts in [&["localhost"][..], &[]] {
        let peer = tls_listener(&broker, &client.issue(hosts, |_| {}), None).await;
        let (failure, text) =
            authentication_error(&peer, &security(Some(client.tls()), None)).await;
        assert_eq!(failure, AuthenticationFailure::UnknownAuthority, "{text}");
    }
}

#[tokio::test]
async fn missing_client_certificate_is_reported() {
    let authority = Authority::new();
    let broker = plain_broker().await;
    let peer = tls_listener(
        &broker,
        &authority.issue(&["localhost"], |_| {}),
        Some(&authority),
    )
    .await;
    let (failure, text) = authentication_error(&peer, &security(Some(authority.tls()), None)).await;
    assert_eq!(
        failure,
        AuthenticationFailure::ClientCertificateRefused,
        "{text}"
    );
    assert!(text.contains("tls.cert"), "{text}");
    let (certificate, key) = authority.issue(&[], |_| {});
    let files = (
        authority.write("own.crt", &certificate.pem()),
        authority.write("own.key", &key.serialize_pem()),
    );

    open(
        &peer,
        &security(
            Some(TlsOptions {
                certificate: Some(files),
                ..authority.tls()
            }),
            None,
        ),
    )
    .await
    .unwrap();
}

#[tokio::test]
async fn unusable_files_are_named() {
    let authority = Authority::new();
    let (certificate, key) = authority.issue(&[], |_| {});
    let good = authority.write("good.crt", &certificate.pem());
    let encrypted = authority.write(
        "encrypted.key",
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMA==\n-----END ENCRYPTED PRIVATE KEY-----\n",
    );
    let other_key = authority.write("other.key", &KeyPair::generate().unwrap().serialize_pem());
    authority.write("own.key", &key.serialize_pem());
    let missing = Path::new("/nowhere/kafka.crt").to_owned();

    let cases = [
        (
            (missing.clone(), other_key.clone()),
            "cannot read /nowhere/kafka.crt",
        ),
        ((good.clone(), encrypted), "openssl pkey"),
        ((good.clone(), other_key), "do not belong together"),
        ((good.clone(), good.clone()), "contains no private key"),
        ((authority.path("own.key"), good), "contains no certificate"),
    ];

    let nobody = Endpoint::new("localhost", 1);
    for (files, words) in cases {
        let security = security(
            Some(TlsOptions {
                certificate: Some(files),
                ..authority.tls()
            }),
            None,
        );
        let (failure, text) = authentication_error(&nobody, &security).await;
        assert_eq!(failure, AuthenticationFailure::UnusableFile);
        assert!(
            text.contains(words) && text.contains("kafka.brokers_security.tls."),
            "{words}: {text}"
        );

        assert_eq!(security.problems().len(), 1, "{:?}", security.problems());
    }
}

/// Responds to an authentication with PLAIN. Returns whether the password was right, or `None` if
/// the client has gone.
async fn serve_plain_sasl(peer: &mut Peer, password: &str, session_ms: i64) -> Option<bool> {
    let handshake = peer.request().await?;
    assert_eq!(handshake.key, Api::SaslHandshake.key());
    serve_plain_authentication(peer, handshake.correlation, password, session_ms).await
}

async fn serve_plain_authentication(
    peer: &mut Peer,
    correlation: i32,
    password: &str,
    session_ms: i64,
) -> Option<bool> {
    // No error, and the mechanism PLAIN.
    peer.respond(correlation, b"\0\0\0\0\0\x01\0\x05PLAIN")
        .await;
    let authenticate = peer.request().await?;
    assert_eq!(
        authenticate.key,
        Api::SaslAuthenticate.key(),
        "no other request may follow a handshake"
    );
    let accepted = authenticate
        .bytes
        .ends_with(format!("\0tanist\0{password}\0").as_bytes());
    let mut body = BytesMut::new();
    body.put_u8(0);
    body.put_i16(if accepted { 0 } else { 58 });

    // No message, an empty response.
    body.put_slice(&[0, 1]);
    body.put_i64(session_ms);
    body.put_u8(0);
    peer.respond(authenticate.correlation, &body).await;
    Some(accepted)
}

fn plain_sasl_options(folder: &Path) -> SaslOptions {
    SaslOptions {
        mechanism: SaslMechanism::Plain,
        user: "tanist".to_owned(),
        password_file: folder.join("password"),
        issuer: None,
        extensions: BTreeMap::new(),
    }
}

#[tokio::test]
async fn connection_reauthenticates_before_its_session_ends() {
    let authentications = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&authentications);
    let broker = FakeBroker::start(move |mut peer| {
        let count = Arc::clone(&count);
        async move {
            assert_eq!(
                serve_plain_sasl(&mut peer, "right", 1_300).await,
                Some(true)
            );
            while let Some(request) = peer.request().await {
                if request.key == Api::SaslHandshake.key() {
                    count.fetch_add(1, Ordering::Relaxed);
                    serve_plain_authentication(&mut peer, request.correlation, "right", 1_300)
                        .await;
                } else {
                    peer.respond(request.correlation, &all_versions()).await;
                }
            }
        }
    })
    .await;

    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("password"), "right\n").unwrap();
    let connection = open(
        &broker.endpoint,
        &security(None, Some(plain_sasl_options(folder.path()))),
    )
    .await
    .unwrap();
    let deadline = clock::now() + PATIENCE;

    while authentications.load(Ordering::Relaxed) < 3 {
        let (first, second) = tokio::join!(connection.ping(PATIENCE), connection.ping(PATIENCE));
        assert!(first.is_ok() && second.is_ok(), "{first:?} {second:?}");
        assert!(
            clock::now() < deadline,
            "only {} authentications",
            authentications.load(Ordering::Relaxed)
        );
    }

    assert_eq!(connection.closed_already(), None);
}

#[tokio::test]
async fn refused_password_pauses_attempts_until_its_file_changes() {
    let attempts = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&attempts);
    let broker = FakeBroker::start(move |mut peer| {
        let count = Arc::clone(&count);
        async move {
            count.fetch_add(1, Ordering::Relaxed);
            if serve_plain_sasl(&mut peer, "new", 0).await == Some(true) {
                peer.negotiate().await;
                peer.hang().await;
            }
        }
    })
    .await;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, "old secret").unwrap();
    let security = security(None, Some(plain_sasl_options(folder.path())));
    for _ in 0..10 {
        let (failure, text) = authentication_error(&broker.endpoint, &security).await;
        assert_eq!(failure, AuthenticationFailure::CredentialsRefused);
        assert!(
            text.contains("kafka.brokers_security.sasl.user") && !text.contains("old secret"),
            "{text}"
        );
    }

    assert!(
        attempts.load(Ordering::Relaxed) <= 2,
        "{attempts:?} attempts could lock the account"
    );
    std::fs::write(&file, "new").unwrap();
    let deadline = clock::now() + PATIENCE;
    while let Err(error) = open(&broker.endpoint, &security).await {
        assert!(clock::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    assert_eq!(security.problems(), Vec::<String>::new());
}

#[tokio::test]
async fn refused_renewal_is_not_reported_as_closed_connection() {
    let broker = FakeBroker::start(|mut peer| async move {
        serve_plain_sasl(&mut peer, "right", 1_200).await;
        peer.negotiate().await;
        serve_plain_sasl(&mut peer, "revoked", 0).await;
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("password"), "right").unwrap();
    let security = security(None, Some(plain_sasl_options(folder.path())));
    let connection = open(&broker.endpoint, &security).await.unwrap();
    let end = tokio::time::timeout(PATIENCE, connection.closed())
        .await
        .unwrap();
    assert_eq!(
        end.reason,
        CloseReason::AuthenticationFailed(AuthenticationFailure::CredentialsRefused)
    );

    assert_eq!(security.problems().len(), 1);
}
