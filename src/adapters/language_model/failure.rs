//! Reads the errors of the model's server. They can be in the status, in the body or in a stream.

use std::error::Error as _;
use std::io::{self, ErrorKind};
use std::time::Duration;

use async_openai::error::OpenAIError;
use serde_json::Value;

use super::answer::text_at;
use tanist_model::failover::review::{ModelFailure, NoReview};
use tanist_platform::http_client::root_cause;

/// The server's error message is cut at this length. It goes into the audit log, and some servers
/// send a whole web page.
const MESSAGE_CHARS_MAX: usize = 300;

/// Why one request has failed.
#[derive(Debug, thiserror::Error)]
#[error("the call ended as {why}")]
pub(super) struct CallError {
    pub(super) why: NoReview,
    /// The words of the server, or the error of the connection. It can be empty.
    pub(super) message: String,
    /// How long the server asks Tanist to wait.
    pub(super) retry_after: Option<Duration>,
    pub(super) outlook: Outlook,
}

/// Whether the same request can succeed later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outlook {
    /// The server is busy, or one connection has failed.
    Passes,
    /// The server fails, or nothing listens at its address.
    Broken,
    Lasts,
}

impl CallError {
    pub(super) fn new(why: NoReview, message: String) -> Self {
        Self {
            why,
            message,
            retry_after: None,
            outlook: match why {
                NoReview::RateLimited | NoReview::Unreachable => Outlook::Passes,
                NoReview::ServerFailed { .. } => Outlook::Broken,
                _ => Outlook::Lasts,
            },
        }
    }

    /// Reads a response whose status is no success.
    pub(super) fn from_status(status: u16, body: &Value) -> Self {
        // Gemini puts its error into a list.
        let body = body.get(0).unwrap_or(body);
        let error = body.get("error").unwrap_or(body);
        let why = match status {
            _ if text_at(error, "/code") == "content_filter" => NoReview::Filtered,
            429 => NoReview::RateLimited,
            300..=399 => NoReview::Redirected { status },
            400..=499 => NoReview::Refused { status },
            _ => NoReview::ServerFailed { status },
        };

        let mut message = text_at(error.get("message").unwrap_or(error), "");
        let field = text_at(error, "/param");
        if !message.contains(&field) {
            message = format!("{field}: {message}");
        }
        if message.to_lowercase().contains("use /v1/responses") {
            message = format!("(set llm.api = \"responses\") {message}");
        }

        let mut failed = Self::new(why, message);
        // Gemini names its delay only here.
        let details = error.get("details").and_then(Value::as_array);
        failed.retry_after = details
            .into_iter()
            .flatten()
            .find_map(|detail| humantime::parse_duration(&text_at(detail, "/retryDelay")).ok());
        // OpenAI also sends status 429 if the account has no credit.
        if text_at(error, "/code") == "insufficient_quota" {
            failed.outlook = Outlook::Lasts;
        }
        failed
    }

    /// Returns the error inside a response with status 200, if there is one. Gateways send that
    /// status before they ask the model.
    pub(super) fn in_body(body: &Value) -> Option<Self> {
        let error = body
            .get("error")
            .or_else(|| body.pointer("/choices/0/error"))
            .filter(|error| !error.is_null())?;
        Some(Self::in_stream(error))
    }

    /// Reads an error that has no status of its own.
    pub(super) fn in_stream(error: &Value) -> Self {
        let status = match text_at(error, "/code").as_str() {
            "rate_limit_exceeded" => 429,
            "context_length_exceeded" | "invalid_prompt" => 400,
            code => code.parse().unwrap_or(200),
        };
        Self::from_status(status, error)
    }

    /// Returns whether the server may accept the request with other fields.
    pub(super) fn may_be_about_a_field(&self) -> bool {
        matches!(
            self.why,
            NoReview::Refused {
                status: 400 | 415 | 422
            } | NoReview::ServerFailed { status: 501 }
        )
    }
}

impl From<NoReview> for CallError {
    fn from(why: NoReview) -> Self {
        Self::new(why, String::new())
    }
}

impl From<OpenAIError> for CallError {
    fn from(error: OpenAIError) -> Self {
        match error {
            OpenAIError::Boxed(boxed) => match boxed.downcast::<Self>() {
                Ok(error) => *error,
                Err(_) => NoReview::InvalidResponse.into(),
            },
            OpenAIError::Reqwest(error) => {
                let outlook = outlook_of(&error);
                let mut cause = root_cause(&error.without_url());
                // This is rustls's name for a certificate from an authority that is not trusted.
                if cause.contains("UnknownIssuer") {
                    cause.push_str(" (set llm.tls.ca to the CA that signed this certificate)");
                }
                Self {
                    outlook,
                    ..Self::new(NoReview::Unreachable, cause)
                }
            }
            OpenAIError::StreamError(_) => Self {
                outlook: Outlook::Passes,
                ..NoReview::Interrupted.into()
            },
            _ => NoReview::InvalidResponse.into(),
        }
    }
}

/// Tells a connection that has closed or was slow from an address, a certificate or a proxy that is
/// wrong.
fn outlook_of(error: &reqwest::Error) -> Outlook {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    let has_closed = causes.any(|cause| {
        let kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
        let inner = cause
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        let inner = inner.and_then(|inner| inner.downcast_ref::<io::Error>());
        matches!(
            inner.map(io::Error::kind).or(kind),
            Some(ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe)
        )
    });

    if has_closed || error.is_timeout() || error.is_request() && !error.is_connect() {
        Outlook::Passes
    } else {
        Outlook::Broken
    }
}

impl From<CallError> for ModelFailure {
    fn from(error: CallError) -> Self {
        let words: Vec<&str> = error.message.split_whitespace().collect();
        let line: String = words.join(" ").chars().take(MESSAGE_CHARS_MAX).collect();
        Self {
            why: error.why,
            server_message: (!line.is_empty()).then_some(line),
        }
    }
}
