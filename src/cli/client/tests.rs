//! Tests client and server together: over the Unix socket, over TCP with and without TLS, and with
//! invalid requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::*;
use crate::command_language::address::{ApiAddress, AskError, TlsFiles};
use crate::server::access::{Access, Sessions, Visitor};
use crate::server::http::HttpServer;
use crate::server::page::site::{Answer, Site, SiteOptions};
use crate::server::people::People;
use crate::server::routes::routes;
use crate::server::socket::SocketServer;
use crate::server::tls::acceptor;
use tanist_model::basics::ids::Person;
use tanist_model::operator::access::Login;
use tanist_model::operator::request::OperatorRequest;
use tanist_model::settings::people::UserRole;

const DONE: OperatorResponse = OperatorResponse::Done {
    record: None,
    plan: None,
    reassigning: None,
};

type Asked = Arc<Mutex<Vec<OperatorRequest>>>;

/// Answers every request with `Done`, and keeps the requests.
fn recorder() -> (Answer, Asked) {
    let asked = Asked::default();
    let requests = Arc::clone(&asked);
    let answer: Answer = Arc::new(move |request| {
        requests.lock().unwrap().push(request);
        Box::pin(async { DONE })
    });
    (answer, asked)
}

/// Opens the HTTP port of a node at which olga is an operator. People without a name have the role
/// `local`.
async fn port(tls: Option<TlsFiles>, local: UserRole) -> (ApiAddress, Asked) {
    let mut server = HttpServer::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    if let Some(acceptor) = tls.map(|files| acceptor(&files).unwrap()) {
        server = server.with_tls(Box::new(move || acceptor.clone()));
    }

    let address = ApiAddress::Tcp(format!("localhost:{}", server.address().unwrap().port()));
    let people = People::from(BTreeMap::from([(
        Person("olga".to_owned()),
        UserRole::Operator,
    )]));
    let local = Visitor::new(Person("somebody".to_owned()), local);

    let (answer, asked) = recorder();
    let site = Site::new(Arc::clone(&answer), local.clone(), SiteOptions::default());
    let access = Access {
        people,
        local,
        provider: None,
        sessions: Sessions::default(),
        start_token: None,
        public_url: None,
    };

    tokio::spawn(server.serve(|_| async { Ok(Bytes::new()) }, routes(site, answer, access)));
    (address, asked)
}

fn pause() -> RequestBody {
    RequestBody::Pause {
        reason: "a test".parse().unwrap(),
    }
}

fn needs_operator(name: &str) -> OperatorResponse {
    OperatorResponse::Refused(RequestRefusal::MissingRole {
        by: Person(name.to_owned()),
        needed: UserRole::Operator,
    })
}

/// A certificate authority and the certificates that it signed.
struct Authority {
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
    folder: tempfile::TempDir,
}

impl Authority {
    fn new() -> Self {
        let mut params = rcgen::CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(
            folder.path().join("ca"),
            params.self_signed(&key).unwrap().pem(),
        )
        .unwrap();

        Self {
            issuer: rcgen::Issuer::new(params, key),
            folder,
        }
    }

    /// Signs a certificate for `name` that is valid at localhost.
    fn files(&self, name: &str) -> TlsFiles {
        let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        let key = rcgen::KeyPair::generate().unwrap();
        let at = |kind: &str| self.folder.path().join(format!("{name}.{kind}"));
        std::fs::write(
            at("cert"),
            params.signed_by(&key, &self.issuer).unwrap().pem(),
        )
        .unwrap();

        std::fs::write(at("key"), key.serialize_pem()).unwrap();
        TlsFiles {
            cert: at("cert"),
            key: at("key"),
            ca: self.folder.path().join("ca"),
        }
    }
}

#[tokio::test]
async fn user_of_the_socket_is_identified_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("s");
    let (answer, asked) = recorder();
    let (stop, stopped) = tokio::sync::oneshot::channel();
    let server = SocketServer::bind(&path).await.unwrap();
    let served = tokio::spawn(server.serve(answer, People::from(BTreeMap::new()), async {
        stopped.await.unwrap()
    }));
    let address = ApiAddress::Unix(path.clone());
    assert_eq!(
        send(&address, None, None, RequestId(41), &pause())
            .await
            .unwrap(),
        DONE
    );

    let user = nix::unistd::User::from_uid(nix::unistd::Uid::effective())
        .unwrap()
        .unwrap()
        .name;
    assert_eq!(
        *asked.lock().unwrap(),
        [OperatorRequest {
            id: RequestId(41),
            by: Person(user),
            login: Some(Box::new(Login::SOCKET)),
            body: pause()
        }]
    );

    // A wrong token does not fall back to the permissions of the Unix user.
    let refused = send(
        &address,
        None,
        Some(&"wrong".into()),
        RequestId(1),
        &pause(),
    )
    .await;
    assert!(
        matches!(refused, Err(AskError::Refused { .. })),
        "{refused:?}"
    );

    stop.send(()).unwrap();
    served.await.unwrap();
    assert!(!path.exists(), "the socket was not removed");
    let error = send(&address, None, None, RequestId(42), &pause())
        .await
        .unwrap_err();
    assert!(matches!(error, AskError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn owner_of_a_certificate_gets_the_role_from_the_settings() {
    let authority = Authority::new();
    let (address, asked) = port(Some(authority.files("node")), UserRole::Excluded).await;
    let ask = async |name, body| {
        send(
            &address,
            Some(&authority.files(name)),
            None,
            RequestId(1),
            &body,
        )
        .await
        .unwrap()
    };
    assert_eq!(ask("olga", pause()).await, DONE);
    assert_eq!(asked.lock().unwrap()[0].by, Person("olga".to_owned()));
    assert_eq!(ask("eve", pause()).await, needs_operator("eve"));
    assert_eq!(ask("eve", RequestBody::Status).await, DONE);
}

#[tokio::test]
async fn unknown_or_missing_certificate_is_refused() {
    let authority = Authority::new();
    let forger = Authority::new();
    let (address, asked) = port(Some(authority.files("node")), UserRole::Excluded).await;
    let forged = TlsFiles {
        ca: authority.files("node").ca,
        ..forger.files("olga")
    };
    for tls in [Some(&forged), None] {
        assert!(
            send(&address, tls, None, RequestId(1), &RequestBody::Status)
                .await
                .is_err()
        );
    }

    assert_eq!(asked.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn plain_text_can_only_read_and_only_if_the_settings_allow_it() {
    let (address, _) = port(None, UserRole::Reader).await;
    assert_eq!(
        send(&address, None, None, RequestId(1), &RequestBody::Status)
            .await
            .unwrap(),
        DONE
    );
    assert_eq!(
        send(&address, None, None, RequestId(2), &pause())
            .await
            .unwrap(),
        needs_operator("somebody")
    );

    let (address, _) = port(None, UserRole::Excluded).await;
    let error = send(&address, None, None, RequestId(1), &RequestBody::Status)
        .await
        .unwrap_err();
    assert!(matches!(error, AskError::Refused { .. }), "{error}");
}

#[test]
fn printed_address_parses_to_the_same_address() {
    for text in ["unix:/run/tanist.sock", "node-1.example:7403", "[::1]:7403"] {
        assert_eq!(text.parse::<ApiAddress>().unwrap().to_string(), text);
    }

    for text in [
        "",
        "unix:",
        "node-1",
        "node-1:0",
        ":7403",
        "a b:1",
        "http://a:1",
    ] {
        assert!(text.parse::<ApiAddress>().is_err(), "{text}");
    }
}

#[tokio::test]
async fn token_never_leaves_the_machine_in_plain_text() {
    let address = ApiAddress::Tcp("node.invalid:7403".to_owned());
    let refused = send(
        &address,
        None,
        Some(&"secret".into()),
        RequestId(1),
        &pause(),
    )
    .await;
    assert!(matches!(refused, Err(AskError::Tls { .. })), "{refused:?}");
}
