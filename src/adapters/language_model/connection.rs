//! The connection to the model's server. It sends each request once, follows no redirect and limits
//! the size of responses.
//!
//! async-openai's own transport retries three times, obeys any `Retry-After`, reads without limit
//! and logs what it cannot read. Its own configuration reads environment variables.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use async_openai::Client;
use async_openai::config::Config;
use async_openai::error::OpenAIError;
use async_openai::middleware::ReqwestService;
use futures::StreamExt as _;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use reqwest::header::{
    AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER,
};
use reqwest::{Body, Response};
use secrecy::{ExposeSecret, SecretString};
use serde_json::{Map, Value};
use tokio::sync::watch;
use tower::ServiceExt as _;

use super::answer::Answer;
use super::api::usual_api;
use super::failure::{CallError, Outlook};
use super::{chat_completions, responses};
use tanist_model::failover::review::NoReview;
use tanist_model::operator::chat::ModelTurn;
use tanist_model::settings::model_api::ModelApi;
use tanist_platform::http_client::{authorities, http_client, read_body};
use tanist_platform::text_file;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit of a response. It is large because a streamed response has about 300 bytes for
/// each token.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How much of an error response is read. This is enough for an error in JSON. If the server sends
/// a web page instead, its beginning is enough.
const ERROR_BYTES_MAX: usize = 16 * 1024;

/// Where the language model is and how it is asked.
#[derive(Debug, Clone, Default)]
pub struct ModelOptions {
    /// The start of the address, such as `https://api.openai.com/v1`. It can have a query.
    pub base_url: String,
    /// The model's name as the server knows it.
    pub model: String,
    /// With `None`, the protocol follows from `base_url`.
    pub api: Option<ModelApi>,
    /// The file with the API key. It is read for each request, so that a new key needs no restart.
    pub key_file: Option<PathBuf>,
    /// The key if there is no `key_file`.
    pub key: Option<SecretString>,
    /// The HTTP header that carries the API key. With `None`, it is `api-key` if `base_url`
    /// contains `api-version=`, as those of Azure's deployments do, and otherwise `Authorization`.
    pub key_header: Option<String>,
    /// Authorities to trust in addition to those of this machine (PEM).
    pub tls_ca: Option<PathBuf>,
    /// A JSON merge patch for each request.
    pub request_extra: Map<String, Value>,
    /// The server stops a review after this many tokens.
    pub answer_tokens_max: u32,
}

impl ModelOptions {
    pub(super) fn api(&self) -> ModelApi {
        self.api.unwrap_or_else(|| usual_api(&self.base_url))
    }
}

/// Why the options cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ModelError {
    #[error("cannot read the API key from {0}: check llm.key_file")]
    Key(PathBuf, #[source] io::Error),
    #[error("llm.key_header must be the name of an HTTP header, such as api-key")]
    KeyHeader,
    #[error("cannot read certificates from {0}: check llm.tls.ca")]
    Authority(PathBuf, #[source] io::Error),
    #[error("no HTTPS client can be built; are ca-certificates installed?")]
    Client(#[source] reqwest::Error),
}

#[derive(Clone)]
pub(super) struct Connection {
    pub(super) options: ModelOptions,
    http: reqwest::Client,
    key_header: HeaderName,
}

impl Connection {
    /// Checks the options and their files, without sending anything.
    pub(super) fn new(options: ModelOptions) -> Result<Self, ModelError> {
        if let Some(path) = &options.key_file {
            text_file::read(path)
                .and_then(parse_key)
                .map_err(|error| ModelError::Key(path.clone(), error))?;
        }
        let key_header = match &options.key_header {
            Some(name) => {
                HeaderName::from_bytes(name.as_bytes()).map_err(|_| ModelError::KeyHeader)?
            }
            // This is the convention of Azure's deployments.
            None if options.base_url.contains("api-version=") => HeaderName::from_static("api-key"),
            None => AUTHORIZATION,
        };

        let mut http = http_client(&options.base_url).connect_timeout(CONNECT_TIMEOUT);
        if let Some(path) = &options.tls_ca {
            let authorities = text_file::read(path)
                .and_then(authorities)
                .map_err(|error| ModelError::Authority(path.clone(), error))?;
            http = http.tls_certs_merge(authorities);
        }

        let http = http.build().map_err(ModelError::Client)?;
        Ok(Self {
            options,
            http,
            key_header,
        })
    }

    /// Sends one request and reads the whole answer. `progress` gets the text of a stream while it
    /// arrives.
    pub(super) async fn send(
        &self,
        request: Value,
        progress: Option<&watch::Sender<ModelTurn>>,
    ) -> Result<Answer, CallError> {
        let api = self.options.api();
        let key = match (&self.options.key_file, &self.options.key) {
            (Some(path), _) => text_file::read_async(path)
                .await
                .and_then(parse_key)
                .map_err(|error| CallError::new(NoReview::KeyUnusable, error.to_string()))?,
            (None, Some(key)) => key.clone(),
            (None, None) => {
                return exchange(self.client(HeaderMap::new()), api, request, progress).await;
            }
        };
        let client = self.client(self.headers(&key)?);

        // Remove the API key from error messages. Some servers quote a key when they refuse it.
        exchange(client, api, request, progress)
            .await
            .map_err(|mut error| {
                error.message = error.message.replace(key.expose_secret(), "[key]");
                error
            })
    }

    fn headers(&self, key: &SecretString) -> Result<HeaderMap, NoReview> {
        let scheme = if self.key_header == AUTHORIZATION {
            "Bearer "
        } else {
            ""
        };
        let mut value = HeaderValue::try_from(format!("{scheme}{}", key.expose_secret()))
            .map_err(|_| NoReview::KeyUnusable)?;
        value.set_sensitive(true);
        Ok(HeaderMap::from_iter([(self.key_header.clone(), value)]))
    }

    /// All clients share the connections of `self.http`.
    fn client(&self, headers: HeaderMap) -> Client<ServerConfig> {
        let config = ServerConfig {
            base_url: self.options.base_url.clone(),
            headers,
            no_key: SecretString::default(),
        };
        let transport = ReqwestService::new(self.http.clone()).and_then(|response| async {
            checked(response)
                .await
                .map_err(|error| OpenAIError::Boxed(Box::new(error)))
        });
        Client::build(self.http.clone(), config).with_http_service(transport)
    }
}

fn parse_key(text: String) -> io::Result<SecretString> {
    let key = text.trim();
    if key.is_empty() || !key.is_ascii() || key.contains(char::is_control) {
        return Err(io::Error::other(
            "the key must be one line of ASCII characters",
        ));
    }
    Ok(key.into())
}

async fn exchange(
    client: Client<ServerConfig>,
    api: ModelApi,
    request: Value,
    progress: Option<&watch::Sender<ModelTurn>>,
) -> Result<Answer, CallError> {
    let mut answer = Answer::default();
    let read = match api {
        ModelApi::Responses => responses::read,
        ModelApi::ChatCompletions => chat_completions::read,
    };

    if request.get("stream").and_then(Value::as_bool) != Some(true) {
        let response: Value = match api {
            ModelApi::Responses => client.responses().create_byot(request).await?,
            ModelApi::ChatCompletions => client.chat().create_byot(request).await?,
        };
        read(&mut answer, &response)?;
        return Ok(answer);
    }

    let mut parts = match api {
        ModelApi::Responses => {
            client
                .responses()
                .create_stream_byot::<_, Value>(request)
                .await?
        }
        ModelApi::ChatCompletions => {
            client
                .chat()
                .create_stream_byot::<_, Value>(request)
                .await?
        }
    };
    while let Some(part) = parts.next().await {
        match part
            .map_err(CallError::from)
            .and_then(|part| read(&mut answer, &part))
        {
            // People may have read the beginning, so the request must not be repeated.
            Err(error)
                if !answer.text().is_empty()
                    && (error.outlook != Outlook::Lasts || error.may_be_about_a_field()) =>
            {
                return Err(CallError::new(NoReview::Interrupted, error.message));
            }
            result => result?,
        }
        if let Some(progress) = progress {
            progress.send_replace(ModelTurn::Writing(answer.text().to_owned()));
        }
    }
    Ok(answer)
}

/// Returns the response if it is a stream or an answer, and not too large.
async fn checked(response: Response) -> Result<Response, CallError> {
    let status = response.status();
    let retry_after = response
        .headers()
        .get(RETRY_AFTER)
        .and_then(|seconds| seconds.to_str().ok()?.parse::<u64>().ok())
        .map(Duration::from_secs);
    if !status.is_success() {
        // The status says enough if the body cannot be read.
        let bytes = read_body(response, ERROR_BYTES_MAX)
            .await
            .unwrap_or_default();
        let body: Value = serde_json::from_slice(&bytes)
            .unwrap_or_else(|_| Value::String(String::from_utf8_lossy(&bytes).into_owned()));
        let error = CallError::from_status(status.as_u16(), &body);
        return Err(CallError {
            retry_after: retry_after.or(error.retry_after),
            ..error
        });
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

    // Parse the body here first. async-openai would write a body that it cannot parse to the log.
    let json: Value = serde_json::from_slice(&body).map_err(|_| NoReview::InvalidResponse)?;
    if let Some(error) = CallError::in_body(&json) {
        return Err(CallError {
            retry_after: retry_after.or(error.retry_after),
            ..error
        });
    }
    if json.get("choices").or_else(|| json.get("output")).is_none() {
        return Err(NoReview::InvalidResponse.into());
    }
    Ok(http::Response::new(body).into())
}

struct ServerConfig {
    base_url: String,
    headers: HeaderMap,
    /// An empty key for async-openai, which asks for one. The real API key is in `headers`.
    no_key: SecretString,
}

impl Config for ServerConfig {
    fn headers(&self) -> HeaderMap {
        self.headers.clone()
    }

    fn url(&self, path: &str) -> String {
        let query_start = self.base_url.find('?').unwrap_or(self.base_url.len());
        let (base, query) = self.base_url.split_at(query_start);
        format!("{}{path}{query}", base.trim_end_matches('/'))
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
