//! Tests connections that fail, and servers that are busy.

use std::time::Duration;

use serde_json::json;
use tanist::command_language::assistant::chat_tools;
use tanist::ports::Reviewer as _;
use tanist_model::failover::review::NoReview;
use tanist_platform::clock;
use tokio::net::TcpSocket;

use super::mock::{Manner, said, status};
use super::servers::{APPROVAL, failure, server};
use super::{DEADLINE, brief, none, reviewer};

fn too_many_requests(body: &serde_json::Value) -> Manner {
    Manner::Says("429 Too Many Requests", String::new(), body.to_string())
}

#[tokio::test]
async fn closed_connections_and_a_busy_server_get_more_than_three_requests() {
    for bad in [
        Manner::Closes,
        Manner::Breaks,
        status("429 Too Many Requests", ""),
    ] {
        let mock = server(vec![bad.clone(), bad.clone(), bad, said(APPROVAL)]).await;
        assert_eq!(failure(&reviewer(&mock.base_url), "plan").await, None);
    }
}

#[tokio::test]
async fn repetitions_end_at_the_deadline_with_their_cause() {
    let mock = server(vec![Manner::Closes]).await;
    let review = reviewer(&mock.base_url).review(&brief(), DEADLINE).await;
    assert_eq!(none(&review), Some(NoReview::Unreachable));
    assert!(mock.hits() > 1);
}

#[tokio::test]
async fn address_without_a_server_is_not_tried_until_the_deadline() {
    let unused = TcpSocket::new_v4().unwrap();
    unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let model = reviewer(&format!("http://{}/v1", unused.local_addr().unwrap()));

    let review = model.review(&brief(), Duration::MAX).await;
    assert_eq!(none(&review), Some(NoReview::Unreachable));
}

#[tokio::test]
async fn delay_in_the_body_is_obeyed() {
    let details =
        json!([{"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": "1.5s"}]);
    let busy = too_many_requests(&json!([{"error": {"code": 429, "details": details}}]));
    let mock = server(vec![busy, said(APPROVAL)]).await;

    let began = clock::now();
    assert_eq!(failure(&reviewer(&mock.base_url), "plan").await, None);
    assert!(clock::now().duration_since(began) >= Duration::from_millis(1500));
}

#[tokio::test]
async fn account_without_credit_gets_one_request() {
    let error = json!({"error": {"code": "insufficient_quota", "message": "no credit"}});
    let mock = server(vec![too_many_requests(&error)]).await;
    let failed = failure(&reviewer(&mock.base_url), "plan").await.unwrap();
    assert_eq!(
        (failed.server_message.as_deref(), mock.hits()),
        (Some("no credit"), 1)
    );
}

#[tokio::test]
async fn one_missing_answer_does_not_void_the_exam() {
    let cut = super::mock::completion(json!([{"finish_reason": "length", "message": {}}]));
    for missing in [status("404 Not Found", ""), cut] {
        let mock = server(vec![said(APPROVAL), missing, said(APPROVAL)]).await;
        let result = reviewer(&mock.base_url)
            .take_exam(&chat_tools(), |_, _| ())
            .await;
        assert!(result.is_complete(), "{result:?}");
        assert_eq!(result.failed + result.cut, 1);
    }
}
