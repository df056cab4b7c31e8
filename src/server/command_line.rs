//! The address to which the command line sends its requests, on the Unix socket and on the HTTP
//! port.
//!
//! Only `tanist` itself uses it. Other programs use [`super::rest`].

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::access::Visitor;
use super::page::site::Answer;
use super::rest::{problem, refuse_unless_json};
use super::routes::Sender;
use crate::strict_json;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::basics::ids::RequestId;
use tanist_model::operator::request::{OPERATOR_VERSION, OperatorRequest, RequestBody};

pub(crate) const PATH: &str = "/api/command-line";

/// Beyond this many requests in progress, the node refuses new ones as busy, so that they do not
/// queue behind one that hangs.
const CONCURRENT_REQUESTS_MAX: usize = 64;

/// The server adds this margin to each request's own time limit, because a slow disk can delay
/// answers from the audit log.
const ANSWER_MARGIN: Duration = Duration::from_secs(3);

/// What the command line sends. The answer is an [`OperatorResponse`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope<Body> {
    pub(crate) version: u32,
    /// A repeated request keeps its ID, so that it is carried out only once.
    pub(crate) id: RequestId,
    pub(crate) body: Body,
}

/// Returns the route. Each request must carry its [`Visitor`].
pub(super) fn router(answer: Answer) -> Router {
    Router::new()
        .route(PATH, post(receive))
        .with_state((answer, Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX))))
}

async fn receive(
    State((answer, free)): State<(Answer, Arc<Semaphore>)>,
    Extension(visitor): Sender,
    headers: HeaderMap,
    json: Bytes,
) -> Response {
    if let Some(refused) = refuse_unless_json(&headers) {
        return refused;
    }

    let response = match read_request(&json, visitor) {
        Err(error) => {
            return problem(
                StatusCode::BAD_REQUEST,
                &format!("invalid request: {error}"),
                None,
            );
        }
        Ok(Err(refusal)) => OperatorResponse::Refused(refusal),
        Ok(Ok(request)) => match free.try_acquire() {
            Err(_) => OperatorResponse::Refused(RequestRefusal::Busy),
            Ok(_permit) => {
                let timeout = request.body.rule().within.saturating_add(ANSWER_MARGIN);
                let unanswered = OperatorResponse::unanswered(&request.body);
                tokio::time::timeout(timeout, answer(request))
                    .await
                    .unwrap_or(unanswered)
            }
        },
    };

    match serde_json::to_string(&response) {
        Ok(json) => ([(CONTENT_TYPE, "application/json")], json).into_response(),
        Err(error) => problem(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string(), None),
    }
}

fn read_request(
    json: &[u8],
    visitor: Visitor,
) -> serde_json::Result<Result<OperatorRequest, RequestRefusal>> {
    // Check the version before parsing the body. A newer `tanist` may send a body that this node
    // cannot read.
    if serde_json::from_slice::<Envelope<serde::de::IgnoredAny>>(json)?.version > OPERATOR_VERSION {
        return Ok(Err(RequestRefusal::UnsupportedVersion {
            newest_supported: OPERATOR_VERSION,
        }));
    }
    let Envelope { id, body, .. } = serde_json::from_slice(json)?;
    let body: RequestBody = strict_json::from_value(body)?;
    Ok(visitor.request(id, body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::Person;
    use tanist_model::settings::people::UserRole;

    #[test]
    fn malformed_request_and_newer_version_are_refused() {
        let read = |version: u32, body: &str| {
            let visitor = Visitor::new(Person("olga".to_owned()), UserRole::Admin);
            read_request(
                format!(r#"{{"version":{version},"id":1,"body":{body}}}"#).as_bytes(),
                visitor,
            )
        };

        assert!(matches!(read(1, r#""status""#), Ok(Ok(_))));
        for nonsense in [
            "",
            "{}",
            r#""unknown""#,
            r#"{"pause":{"reason":"a\u001bb"}}"#,
        ] {
            assert!(read(1, nonsense).is_err(), "{nonsense}");
        }

        assert_eq!(
            read(2, r#""unknown""#).unwrap(),
            Err(RequestRefusal::UnsupportedVersion {
                newest_supported: 1
            })
        );
    }
}
