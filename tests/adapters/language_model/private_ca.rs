//! Tests `llm.tls.ca` against a server whose certificate comes from a private authority.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls_pki_types::PrivateKeyDer;
use tanist::adapters::language_model::{LanguageModel, ModelOptions};
use tanist::ports::Reviewer as _;
use tanist_model::failover::review::NoReview;
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_platform::tls::crypto_provider;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::mock::{Mock, said};
use super::turns::next_turn;
use super::{GOOD, PATIENCE, brief, none, options};

/// Creates an authority, and writes its certificate into `file`.
fn authority(name: &str, file: &Path) -> Issuer<'static, KeyPair> {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    std::fs::write(file, params.self_signed(&key).unwrap().pem()).unwrap();
    Issuer::new(params, key)
}

/// Starts a TLS proxy in front of the mock. Each handshake takes `delay`. Returns its base URL.
async fn start_proxy(mock: &Mock, issuer: &Issuer<'static, KeyPair>, delay: Duration) -> String {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let certificate = params.signed_by(&key, issuer).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let mock_port = reqwest::Url::parse(&mock.base_url).unwrap().port().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base_url = format!("https://{}/v1", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::time::sleep(delay).await;
            let Ok(mut client) = acceptor.accept(stream).await else {
                continue;
            };
            let mut server = TcpStream::connect(("127.0.0.1", mock_port)).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut server).await },
            );
        }
    });

    base_url
}

fn model(base_url: &str, tls_ca: Option<PathBuf>) -> Arc<LanguageModel> {
    let options = ModelOptions {
        tls_ca,
        ..options(base_url)
    };
    Arc::new(LanguageModel::new(options).unwrap())
}

#[tokio::test]
async fn configured_authority_is_trusted_also_after_a_slow_handshake() {
    let folder = tempfile::tempdir().unwrap();
    let ca = folder.path().join("ca.pem");
    let mock = Mock::start(|_| said(GOOD)).await;
    let base_url = start_proxy(
        &mock,
        &authority("private", &ca),
        Duration::from_millis(2500),
    )
    .await;

    let review = model(&base_url, Some(ca)).review(&brief(), PATIENCE).await;

    assert_eq!(none(&review), None, "{review:?}");
    assert_eq!(mock.hits(), 1);
}

#[tokio::test]
async fn unknown_authority_fails_and_names_the_setting() {
    let folder = tempfile::tempdir().unwrap();
    let issuer = authority("private", &folder.path().join("ca.pem"));
    let other_ca = folder.path().join("other.pem");
    authority("other", &other_ca);
    let mock = Mock::start(|_| said(GOOD)).await;
    let base_url = start_proxy(&mock, &issuer, Duration::ZERO).await;

    for ca in [None, Some(other_ca)] {
        let messages = [ChatMessage::Person("what is wrong?".to_owned())];
        let (turn, _) = next_turn(&model(&base_url, ca), &messages).await;
        let ModelTurn::Failed(failure) = turn else {
            panic!("{turn:?}")
        };

        assert_eq!(failure.why, NoReview::Unreachable);
        let message = failure.server_message.unwrap();
        assert!(message.contains("set llm.tls.ca"), "{message}");
    }

    assert_eq!(mock.hits(), 0);
}
