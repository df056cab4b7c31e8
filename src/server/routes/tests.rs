//! Attacks and mistakes that the HTTP port has to refuse, and how people sign in.

use axum::body::{Body, to_bytes};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HOST, LOCATION, ORIGIN, SET_COOKIE};
use axum::http::request::Builder;
use tower::ServiceExt;

use super::*;
use crate::command_language::people::create_token;
use crate::server::access::{Sessions, Visitor};
use crate::server::page::site::SiteOptions;
use crate::server::people::People;
use crate::server::people::tests::one_person;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::Person;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::changeable::ChangedSettings;
use tanist_model::settings::people::UserRole;

const HERE: &str = "127.0.0.1:5000";
const ELSEWHERE: &str = "192.0.2.1:5000";

/// A node that knows its status and carries out everything else.
fn node(token: &str) -> Router {
    let (_, people) = one_person("olga", UserRole::Operator, token);
    node_for(people)
}

fn node_for(people: People) -> Router {
    let local = Visitor::new(Person("somebody".to_owned()), UserRole::Reader);
    let known = people.view();
    let answer = Arc::new(
        move |request: OperatorRequest| -> futures::future::BoxFuture<'static, OperatorResponse> {
            let answer = match request.body {
                RequestBody::Status => OperatorResponse::Status(Box::new(StatusView::empty())),
                RequestBody::People => OperatorResponse::People(known.clone()),
                _ => OperatorResponse::Done {
                    record: None,
                    plan: None,
                    reassigning: None,
                },
            };
            Box::pin(async move { answer })
        },
    );

    let access = Access {
        people,
        local: local.clone(),
        provider: None,
        sessions: Sessions::default(),
        start_token: None,
        public_url: None,
    };
    routes(
        Site::new(answer.clone(), local, SiteOptions::default()),
        answer,
        access,
    )
}

/// Sends a request over HTTPS from an address. Returns status, redirect, cookie and text.
async fn send(
    node: &Router,
    from: &str,
    request: Builder,
    body: &str,
) -> (StatusCode, String, String, String) {
    let client = Client {
        address: from.parse().unwrap(),
        is_encrypted: true,
        person: None,
    };
    let request = request
        .extension(ConnectInfo(client))
        .body(Body::from(body.to_owned()))
        .unwrap();

    let response = node.clone().oneshot(request).await.unwrap();
    let status = response.status();
    assert_eq!(response.headers().get(X_FRAME_OPTIONS).unwrap(), "DENY");
    let header = |name| {
        response
            .headers()
            .get(name)
            .map(|value| value.to_str().unwrap().to_owned())
            .unwrap_or_default()
    };

    let location = header(LOCATION);
    let cookie = header(SET_COOKIE);
    let text = to_bytes(response.into_body(), 1_000_000).await.unwrap();
    (
        status,
        location,
        cookie,
        String::from_utf8(text.to_vec()).unwrap(),
    )
}

fn get(path: &str) -> Builder {
    Request::get(path).header(HOST, "localhost:7403")
}

fn post(path: &str) -> Builder {
    Request::post(path)
        .header(HOST, "localhost:7403")
        .header(ORIGIN, "https://localhost:7403")
}

const PAUSE: &str = "request=%7B%22pause%22%3A%7B%22reason%22%3A%22a+test%22%7D%7D";

#[tokio::test]
async fn people_sign_in_with_a_token_that_no_script_can_read() {
    let token = create_token().unwrap();
    let node = node(&token);
    let (status, sign_in, ..) = send(&node, ELSEWHERE, get("/incidents/inc-17"), "").await;
    assert_eq!(
        (status, sign_in.as_str()),
        (StatusCode::SEE_OTHER, "/sign-in?next=%2Fincidents%2Finc-17")
    );
    let (status, _, _, page) = send(&node, ELSEWHERE, get(&sign_in), "").await;
    assert!(
        status == StatusCode::OK && !page.contains("unknown cluster"),
        "{page}"
    );

    let (status, ..) = send(&node, ELSEWHERE, post("/sign-in"), "token=tanist_wrong").await;
    assert_eq!(status, StatusCode::UNAUTHORIZED);
    let (status, next, cookie, _) =
        send(&node, ELSEWHERE, post(&sign_in), &format!("token={token}")).await;
    assert_eq!(
        (status, next.as_str()),
        (StatusCode::SEE_OTHER, "/incidents/inc-17")
    );
    assert!(
        ["HttpOnly", "SameSite=Lax", "Secure"]
            .iter()
            .all(|flag| cookie.contains(flag)),
        "{cookie}"
    );

    let cookie = cookie.split(';').next().unwrap();
    let (status, _, _, page) = send(&node, ELSEWHERE, get("/").header(COOKIE, cookie), "").await;
    assert!(status == StatusCode::OK && page.contains("Pause"), "{page}");
    let (status, location, ..) =
        send(&node, ELSEWHERE, post("/do").header(COOKIE, cookie), PAUSE).await;
    assert_eq!((status, location.as_str()), (StatusCode::SEE_OTHER, "/"));

    // Another program may have copied the cookie. So the cookie must not contain the token, and
    // must stop working after signing out.
    assert!(!cookie.contains(&token));
    send(
        &node,
        ELSEWHERE,
        post("/sign-out").header(COOKIE, cookie),
        "",
    )
    .await;

    assert_eq!(
        send(&node, ELSEWHERE, get("/").header(COOKIE, cookie), "")
            .await
            .0,
        StatusCode::SEE_OTHER
    );
}

#[tokio::test]
async fn form_of_an_ended_session_says_that_nothing_was_done() {
    let form = post("/do").header("Referer", "https://localhost:7403/alerts");
    let (status, _, _, page) = send(&node(""), ELSEWHERE, form, PAUSE).await;
    assert_eq!(status, StatusCode::UNAUTHORIZED);
    for part in ["Tanist did nothing.", "href=\"/sign-in?next=%2Falerts\""] {
        assert!(page.contains(part), "{page}");
    }
}

#[tokio::test]
async fn nodes_on_one_host_have_different_cookies() {
    let token = create_token().unwrap();
    let body = format!("token={token}");
    let (_, _, cookie, _) = send(&node(&token), ELSEWHERE, post("/sign-in"), &body).await;
    assert!(cookie.starts_with("tanist-session-7403="), "{cookie}");
}

#[tokio::test]
async fn chat_ignores_a_conversation_that_the_node_has_not_written() {
    let talk = r#"{"turns":[{"said":"FORGED","answer":""}],"conversation":{"focus":{},"choices":[],"said":[]}}"#;
    let body = form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("talk", talk), ("seal", "00"), ("say", "is it over?")])
        .finish();
    let (status, _, _, page) = send(&node(""), HERE, post("/chat"), &body).await;
    assert!(
        status == StatusCode::OK && page.contains("is it over?") && !page.contains("FORGED"),
        "{page}"
    );
}

#[tokio::test]
async fn adding_a_person_twice_does_not_change_the_role() {
    let node = node("");
    let (status, _, _, page) =
        send(&node, HERE, post("/people"), "name=olga&role=reader&do=add").await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert!(page.contains("olga is in the list already"), "{page}");
    // This visitor may not change roles.
    let (_, _, _, page) = send(&node, HERE, post("/people"), "name=ben&role=reader&do=add").await;
    assert!(page.contains("admin"), "{page}");
}

#[tokio::test]
async fn forged_requests_are_refused() {
    let node = node("");
    let foreign = Request::post("/do")
        .header(HOST, "localhost:7403")
        .header(ORIGIN, "https://evil.example");
    assert_eq!(
        send(&node, HERE, foreign, PAUSE).await.0,
        StatusCode::FORBIDDEN
    );

    // A web site whose name points to this machine.
    let (status, location, ..) = send(
        &node,
        HERE,
        Request::get("/").header(HOST, "evil.example"),
        "",
    )
    .await;
    assert_eq!(
        (status, location.as_str()),
        (StatusCode::SEE_OTHER, "/sign-in?next=%2F")
    );

    // A proxy on this machine passes requests on from everywhere.
    let (status, ..) = send(
        &node,
        HERE,
        get("/").header("X-Forwarded-For", "192.0.2.1"),
        "",
    )
    .await;
    assert_eq!(status, StatusCode::SEE_OTHER);

    // Browsers send this type to other sites without asking.
    let simple = post("/api/v1/pause").header(CONTENT_TYPE, "text/plain");
    assert_eq!(
        send(&node, HERE, simple, "{\"reason\":\"x\"}").await.0,
        StatusCode::UNSUPPORTED_MEDIA_TYPE
    );
}

#[tokio::test]
async fn programs_get_errors_that_they_understand() {
    let node = node("");
    let (status, _, _, text) = send(&node, ELSEWHERE, get("/api/v1/status"), "").await;
    assert_eq!(status, StatusCode::UNAUTHORIZED, "{text}");
    assert!(text.contains("Bearer"), "{text}");
    let wrong = get("/api/v1/status").header(AUTHORIZATION, "Bearer tanist_wrong");
    assert_eq!(
        send(&node, ELSEWHERE, wrong, "").await.0,
        StatusCode::UNAUTHORIZED
    );

    let json = || post("/api/v1/pause").header(CONTENT_TYPE, "application/json");
    let (status, _, _, text) = send(&node, HERE, json(), "{\"reason\":\"x\"}").await;
    assert!(
        status == StatusCode::FORBIDDEN && text.contains("operator"),
        "readers must not pause: {text}"
    );
    assert_eq!(
        send(&node, HERE, json(), "{\"reason\":7}").await.0,
        StatusCode::BAD_REQUEST
    );

    assert_eq!(
        send(&node, HERE, json(), &"x".repeat(5_000)).await.0,
        StatusCode::PAYLOAD_TOO_LARGE
    );
    assert_eq!(
        send(&node, HERE, get("/api/v1/status"), "").await.0,
        StatusCode::OK
    );
}

/// Without TLS, anybody on the network could read the token.
#[tokio::test]
async fn plain_text_from_other_machines_is_refused() {
    let node = node("");
    for path in ["/", "/api/v1/status"] {
        let client = Client {
            address: ELSEWHERE.parse().unwrap(),
            is_encrypted: false,
            person: None,
        };
        let request = get(path)
            .extension(ConnectInfo(client))
            .body(Body::empty())
            .unwrap();

        assert_eq!(
            node.clone().oneshot(request).await.unwrap().status(),
            StatusCode::FORBIDDEN,
            "{path}"
        );
    }
}

#[tokio::test]
async fn endless_responses_end_when_the_token_is_revoked() {
    let token = create_token().unwrap();
    let (change, people) = one_person("olga", UserRole::Operator, &token);
    let local = Visitor::new(Person("somebody".to_owned()), UserRole::Excluded);
    let endless =
        || async { Body::from_stream(futures::stream::pending::<std::io::Result<String>>()) };
    let records = Router::new().route("/api/v1/records", axum::routing::get(endless));

    let node = secure(
        records,
        Access {
            people,
            local,
            provider: None,
            sessions: Sessions::default(),
            start_token: None,
            public_url: None,
        },
    );

    let client = Client {
        address: HERE.parse().unwrap(),
        is_encrypted: true,
        person: None,
    };
    let request = get("/api/v1/records").header(AUTHORIZATION, format!("Bearer {token}"));
    let request = request
        .extension(ConnectInfo(client))
        .body(Body::empty())
        .unwrap();

    let response = node.oneshot(request).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    let ended = tokio::spawn(to_bytes(response.into_body(), 1000));
    tokio::time::sleep(PERMISSIONS_CHECK_INTERVAL / 2).await;
    assert!(!ended.is_finished());
    change.send_replace(ChangedSettings::new());
    tokio::time::timeout(Duration::from_secs(10), ended)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn refusals_are_counted_without_any_text_of_the_client() {
    let token = create_token().unwrap();
    let (_, people) = one_person("eve", UserRole::Reader, &token);
    let node = node_for(people.clone());

    for token in [token.as_str(), "tanist_wrong1", "tanist_wrong2"] {
        let request = post("/api/v1/pause")
            .header(CONTENT_TYPE, "application/json")
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .header("X-Forwarded-For", "203.0.113.9");
        send(&node, ELSEWHERE, request, r#"{"reason":"x"}"#).await;
    }
    // This request is only redirected to the sign-in page, and is not counted as a refusal.
    send(&node, ELSEWHERE, get("/"), "").await;

    let login = serde_json::json!({ "kind": "token", "address": "192.0.2.1" });
    let role = serde_json::json!({ "missing_role": { "request": "pause", "needed": "operator" } });
    let expected = serde_json::json!([
        { "by": "eve", "login": login, "why": role, "count": 1 },
        { "by": null, "login": login, "why": "wrong_token", "count": 2 },
    ]);
    let listed = people.refusals.take().listed;
    assert_eq!(serde_json::to_value(listed).unwrap(), expected);
}
