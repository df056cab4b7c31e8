//! Fetches tokens for OAUTHBEARER from an identity provider, with the grant `client_credentials`.
//!
//! The next token is fetched long before the last one expires, so that authentication never waits
//! for the identity provider.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use form_urlencoded::Serializer;
use reqwest::{Certificate, Client, StatusCode};
use secrecy::SecretString;
use serde::Deserialize;

use super::SECTION;
use super::security::{AuthenticationError, SaslOptions};
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_platform::clock;
use tanist_platform::http_client::{http_client, read_body, root_cause};

/// The time limit for one request to the identity provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that is read from the identity provider. Tokens have only a few KB.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// Used if the identity provider does not say how long a token is valid.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(300);

/// If a token lives long enough, the next one is fetched at least this long before it expires.
const REFRESH_BEFORE_EXPIRY: Duration = Duration::from_secs(300);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// The pause after the first failed request. It doubles with each further failure.
pub(super) const FETCH_RETRY_AFTER: Duration = Duration::from_millis(100);
pub(super) const FETCH_RETRY_AFTER_MAX: Duration = Duration::from_secs(10);
/// The pause before the next token request after the identity provider has refused one. A refusal
/// will probably not end by itself.
const REFUSED_RETRY_AFTER: Duration = Duration::from_secs(30);

/// How to ask an identity provider for tokens. The client ID and its secret are the user and the
/// password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenOptions {
    pub url: String,
    pub scope: Option<String>,
    /// The authorities that sign the identity provider's certificate, or `None` for those of the
    /// operating system.
    pub ca: Option<PathBuf>,
    pub client_encoding: ClientEncoding,
}

/// How the client ID and its secret are written into the HTTP header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientEncoding {
    /// Unchanged, like Kafka's clients by default.
    Plain,
    /// URL-encoded, as RFC 6749 demands.
    Url,
}

#[derive(Debug, Clone)]
pub(super) struct Token {
    pub(super) value: SecretString,
    pub(super) expires_at: Instant,
    /// After which time to fetch the next token.
    pub(super) refresh_after: Duration,
}

/// Why there is no token, and when to try again. `None` means soon.
#[derive(Debug)]
pub(super) struct FetchError {
    pub(super) error: AuthenticationError,
    pub(super) retry_after: Option<Duration>,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    /// In seconds.
    expires_in: Option<u64>,
}

#[derive(Deserialize)]
struct ErrorResponse {
    error: String,
}

/// Asks for a token.
pub(super) async fn fetch(
    sasl: &SaslOptions,
    options: &TokenOptions,
    secret: &[u8],
) -> Result<Token, FetchError> {
    let soon = |text: String| FetchError {
        error: AuthenticationError::new(AuthenticationFailure::NoToken, text),
        retry_after: None,
    };
    let unreachable = |error: reqwest::Error| {
        // Leave the URL out of the error, because the message below names it already.
        let reason = root_cause(&error.without_url());
        let url = &options.url;
        soon(format!(
            "the identity provider does not respond at {url} ({reason}): start it, or correct \
             {SECTION}.oauth.token_url"
        ))
    };

    let client = client(options).await?;
    let secret = String::from_utf8_lossy(secret);
    let encode = |text: &str| match options.client_encoding {
        ClientEncoding::Plain => text.to_owned(),
        ClientEncoding::Url => form_urlencoded::byte_serialize(text.as_bytes()).collect(),
    };
    let request = client
        .post(&options.url)
        .basic_auth(encode(&sasl.user), Some(encode(&secret)))
        .header("content-type", "application/x-www-form-urlencoded")
        .header("accept", "application/json")
        .body(form(options));

    let asked_at = clock::now();
    let response = request.send().await.map_err(unreachable)?;
    let status = response.status();
    let body = read_body(response, RESPONSE_BYTES_MAX)
        .await
        .map_err(unreachable)?;
    if !status.is_success() {
        return Err(refusal(sasl, options, status, &body));
    }

    let issued: TokenResponse = serde_json::from_slice(&body).map_err(|_error| {
        soon(format!(
            "{} returned no token: correct {SECTION}.oauth.token_url",
            options.url
        ))
    })?;
    let lifetime = issued
        .expires_in
        .map_or(LIFETIME_DEFAULT, Duration::from_secs);

    // Limit the lifetime to ten years, so that the addition cannot overflow.
    let expires_at = asked_at + lifetime.min(Duration::from_secs(10 * 365 * 86_400));
    Ok(Token {
        value: issued.access_token.into(),
        expires_at,
        refresh_after: refresh_delay(lifetime),
    })
}

fn form(options: &TokenOptions) -> String {
    let mut form = Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials");
    if let Some(scope) = &options.scope {
        form.append_pair("scope", scope);
    }
    form.finish()
}

async fn client(options: &TokenOptions) -> Result<Client, FetchError> {
    let unusable = |text: String| FetchError {
        error: AuthenticationError::new(AuthenticationFailure::UnusableFile, text),
        retry_after: Some(REFUSED_RETRY_AFTER),
    };
    let builder = http_client(&options.url).timeout(FETCH_TIMEOUT);
    let builder = match &options.ca {
        None => builder,
        Some(path) => {
            let problem = |why: &str| {
                unusable(format!(
                    "{} {why}: correct it, or {SECTION}.oauth.tls.ca",
                    path.display()
                ))
            };
            let content = tokio::fs::read(path)
                .await
                .map_err(|error| problem(&format!("cannot be read ({error})")))?;
            let certificates = Certificate::from_pem_bundle(&content);
            let certificates = certificates
                .ok()
                .filter(|certificates| !certificates.is_empty());
            builder.tls_certs_only(
                certificates.ok_or_else(|| problem("contains no certificate in PEM format"))?,
            )
        }
    };

    builder.build().map_err(|error| {
        unusable(format!(
            "no HTTP client can be built ({})",
            root_cause(&error)
        ))
    })
}

fn refusal(
    sasl: &SaslOptions,
    options: &TokenOptions,
    status: StatusCode,
    body: &[u8],
) -> FetchError {
    let is_code = |text: &String| {
        text.len() <= 64 && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let code = serde_json::from_slice(body)
        .ok()
        .map(|response: ErrorResponse| response.error)
        .filter(is_code);
    let reason = code.map_or_else(
        || status.as_u16().to_string(),
        |code| format!("{}, {code}", status.as_u16()),
    );

    let url = &options.url;
    if status.is_server_error()
        || status == StatusCode::TOO_MANY_REQUESTS
        || status == StatusCode::REQUEST_TIMEOUT
    {
        let text = format!("the identity provider at {url} has a problem ({reason}): read its log");
        return FetchError {
            error: AuthenticationError::new(AuthenticationFailure::NoToken, text),
            retry_after: None,
        };
    }

    let text = format!(
        "the identity provider at {url} refuses the client {:?} ({reason}): correct \
         {SECTION}.sasl.user, the secret in {}, {SECTION}.oauth.scope or \
         {SECTION}.oauth.token_url",
        sasl.user,
        sasl.password_file.display()
    );
    FetchError {
        error: AuthenticationError::new(AuthenticationFailure::NoToken, text),
        retry_after: Some(REFUSED_RETRY_AFTER),
    }
}

/// Returns how long to use a token before the next one is fetched, like Kafka's Java client.
fn refresh_delay(lifetime: Duration) -> Duration {
    let most = lifetime.saturating_mul(4) / 5;
    match lifetime
        .checked_sub(REFRESH_BEFORE_EXPIRY)
        .filter(|early| *early >= REFRESH_INTERVAL_MIN)
    {
        Some(early) => most.min(early),
        None => most,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_token_is_fetched_early() {
        let minutes = |count: u64| Duration::from_secs(count * 60);
        for (lifetime, expected) in [
            (minutes(60), minutes(48)),
            (minutes(10), minutes(5)),
            (minutes(5), minutes(4)),
        ] {
            assert_eq!(refresh_delay(lifetime), expected);
        }
    }
}
