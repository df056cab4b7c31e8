//! The connection to the model's server. It sends each request once, follows no redirect and limits
//! the size of responses.
//!
//! async-openai's own transport retries three times, obeys any `Retry-After`, reads without limit
//! and logs what it cannot read. Its own configuration reads environment variables.

use std::time::Duration;

use async_openai::Client;
use async_openai::config::Config;
use async_openai::error::OpenAIError;
use async_openai::middleware::ReqwestService;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Body, Response};
use secrecy::{ExposeSecret, SecretString};
use tower::ServiceExt as _;

use crate::adapters::http_client::http_client;
use tanist_model::review::NoReview;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A streamed answer has about 300 bytes for each token.
const RESPONSE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Where the language model is and how it is asked.
#[derive(Debug, Clone)]
pub struct ModelOptions {
    /// The start of the address, such as `https://api.openai.com/v1`.
    pub base_url: String,
    /// The model's name as the server knows it.
    pub model: String,
    pub key: Option<SecretString>,
    /// The server stops a review after this many tokens.
    pub answer_tokens_max: u32,
}

/// Why the options cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ModelError {
    #[error("the API key in llm.key_file must be one line of ASCII characters")]
    Key,
    #[error("no HTTPS client can be built; are ca-certificates installed?")]
    Client(#[source] reqwest::Error),
}

pub(super) fn connect(options: &ModelOptions) -> Result<Client<ServerConfig>, ModelError> {
    let mut headers = HeaderMap::new();
    if let Some(key) = &options.key {
        let bearer = format!("Bearer {}", key.expose_secret().trim());
        let mut bearer = HeaderValue::try_from(bearer).map_err(|_| ModelError::Key)?;
        bearer.set_sensitive(true);
        headers.insert(AUTHORIZATION, bearer);
    }

    let http = http_client(&options.base_url)
        .connect_timeout(CONNECT_TIMEOUT)
        .no_proxy();
    let http = http.build().map_err(ModelError::Client)?;
    let config = ServerConfig {
        base_url: options.base_url.trim_end_matches('/').to_owned(),
        headers,
        no_key: SecretString::default(),
    };

    let transport = ReqwestService::new(http.clone()).and_then(|response| async {
        checked(response)
            .await
            .map_err(|why| OpenAIError::Boxed(Box::new(CallError(why))))
    });
    Ok(Client::build(http, config).with_http_service(transport))
}

/// Why a request failed. It contains no text from the server.
#[derive(Debug, thiserror::Error)]
#[error("the call ended as {0}")]
struct CallError(NoReview);

/// Returns the reason behind an error of async-openai.
pub(super) fn reason(error: OpenAIError) -> NoReview {
    match error {
        OpenAIError::Boxed(boxed) => boxed
            .downcast::<CallError>()
            .map_or(NoReview::InvalidResponse, |failed| failed.0),
        OpenAIError::Reqwest(_) | OpenAIError::StreamError(_) => NoReview::Unreachable,
        _ => NoReview::InvalidResponse,
    }
}

/// Returns the response if it is a stream or JSON, and not too large.
async fn checked(response: Response) -> Result<Response, NoReview> {
    match response.status().as_u16() {
        200..=299 => {}
        429 => return Err(NoReview::RateLimited),
        status @ 300..=399 => return Err(NoReview::Redirected { status }),
        status @ 400..=499 => return Err(NoReview::Refused { status }),
        status => return Err(NoReview::ServerFailed { status }),
    }

    let is_stream = response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
    let body = Limited::new(Body::from(response), RESPONSE_BYTES_MAX);
    if is_stream {
        return Ok(http::Response::new(Body::wrap(body)).into());
    }

    let why = |error: tower::BoxError| {
        if error.is::<LengthLimitError>() {
            NoReview::TooLarge
        } else {
            NoReview::Unreachable
        }
    };
    let body = body.collect().await.map_err(why)?.to_bytes();

    // async-openai would log a body that it cannot read.
    serde_json::from_slice::<serde::de::IgnoredAny>(&body)
        .map_err(|_| NoReview::InvalidResponse)?;
    Ok(http::Response::new(body).into())
}

pub(super) struct ServerConfig {
    base_url: String,
    headers: HeaderMap,
    /// The headers contain the key.
    no_key: SecretString,
}

impl Config for ServerConfig {
    fn headers(&self) -> HeaderMap {
        self.headers.clone()
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base_url)
    }

    fn query(&self) -> Vec<(&str, &str)> {
        Vec::new()
    }

    fn api_base(&self) -> &str {
        &self.base_url
    }

    fn api_key(&self) -> &SecretString {
        &self.no_key
    }
}
