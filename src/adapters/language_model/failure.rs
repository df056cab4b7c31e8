//! Reads the errors of the model's server. They can be in the status, in the body or in a stream.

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
}

impl CallError {
    pub(super) fn new(why: NoReview, message: String) -> Self {
        Self {
            why,
            message,
            retry_after: None,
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

        let message = text_at(error.get("message").unwrap_or(error), "");
        let field = text_at(error, "/param");
        if message.contains(&field) {
            Self::new(why, message)
        } else {
            Self::new(why, format!("{field}: {message}"))
        }
    }

    /// Returns the error inside a response with status 200, if there is one. Gateways send that
    /// status before they ask the model.
    pub(super) fn in_body(body: &Value) -> Option<Self> {
        let error = body
            .get("error")
            .or_else(|| body.pointer("/choices/0/error"))
            .filter(|error| !error.is_null())?;
        let status = text_at(error, "/code").parse().unwrap_or(200);
        Some(Self::from_status(status, error))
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

    /// Returns whether the server may accept the same request a moment later.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(
            self.why,
            NoReview::RateLimited | NoReview::ServerFailed { .. }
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
                let mut cause = root_cause(&error.without_url());
                // This is rustls's name for a certificate from an authority that is not trusted.
                if cause.contains("UnknownIssuer") {
                    cause.push_str(" (set llm.tls.ca to the CA that signed this certificate)");
                }
                Self::new(NoReview::Unreachable, cause)
            }
            OpenAIError::StreamError(_) => NoReview::Interrupted.into(),
            _ => NoReview::InvalidResponse.into(),
        }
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
