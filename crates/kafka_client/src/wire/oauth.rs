//! Fetches tokens for OAUTHBEARER from an identity provider, with the grant `client_credentials`.

use std::path::PathBuf;
use std::time::Duration;

use form_urlencoded::Serializer;
use reqwest::{Client, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use super::SECTION;
use super::security::SaslOptions;
use super::tokens::{FetchError, Proof, Token};
use tanist_platform::http_client::{authorities, http_client, read_body, root_cause};
use tanist_platform::{clock, text_file};

/// The time limit for one request to the identity provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that is read from the identity provider. Tokens have only a few KB.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// Used if the identity provider does not say how long a token is valid.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(300);

/// If a token lives long enough, the next one is fetched at least this long before it expires.
const REFRESH_BEFORE_EXPIRY: Duration = Duration::from_secs(300);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(60);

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

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    /// In seconds. Entra ID's first version sends the number as text.
    #[serde(default)]
    expires_in: Value,
}

impl TokenResponse {
    fn lifetime(&self) -> Duration {
        let seconds = self.expires_in.to_string().trim_matches('"').parse();
        seconds.map_or(LIFETIME_DEFAULT, |seconds: u32| {
            Duration::from_secs(seconds.into())
        })
    }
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
    let unreachable = |error: reqwest::Error| {
        // Leave the URL out of the error, because the message below names it already.
        let reason = root_cause(&error.without_url());
        let url = &options.url;
        FetchError::Unavailable(format!(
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
        FetchError::Unavailable(format!(
            "{} returned no token: correct {SECTION}.oauth.token_url",
            options.url
        ))
    })?;
    let lifetime = issued.lifetime();

    Ok(Token {
        proof: Proof::Bearer(issued.access_token.into()),
        expires_at: asked_at + lifetime,
        refresh_at: asked_at + refresh_delay(lifetime),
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
    let mut builder = http_client(&options.url).timeout(FETCH_TIMEOUT);
    if let Some(path) = &options.ca {
        let certificates = text_file::read_async(path).await.and_then(authorities);
        builder = builder.tls_certs_only(certificates.map_err(|error| {
            FetchError::Refused(format!(
                "cannot use {} ({error}): correct it, or {SECTION}.oauth.tls.ca",
                path.display()
            ))
        })?);
    }

    builder.build().map_err(|error| {
        let cause = root_cause(&error);
        FetchError::Refused(format!("no HTTP client can be built ({cause})"))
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
        return FetchError::Unavailable(text);
    }

    let text = format!(
        "the identity provider at {url} refuses the client {:?} ({reason}): correct \
         {SECTION}.sasl.user, the secret in {}, {SECTION}.oauth.scope or \
         {SECTION}.oauth.token_url",
        sasl.user,
        sasl.password_file.display()
    );
    FetchError::Refused(text)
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
    fn lifetime_may_be_a_number_or_text_or_missing() {
        for (field, seconds) in [
            (r#""expires_in":3599"#, 3599),
            (r#""expires_in":"3599""#, 3599),
            (r#""expires_in":"soon""#, 300),
            (r#""other":1"#, 300),
        ] {
            let json = format!(r#"{{"access_token":"t",{field}}}"#);
            let response: TokenResponse = serde_json::from_str(&json).unwrap();
            assert_eq!(response.lifetime().as_secs(), seconds, "{field}");
        }
    }

    /// A test cannot change its own environment, so this one runs itself again.
    #[tokio::test]
    async fn secret_for_plain_http_goes_to_no_proxy() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        if std::env::var_os("TANIST_TEST_HAS_PROXY").is_none() {
            let again = std::process::Command::new(std::env::current_exe().unwrap())
                .arg("secret_for_plain_http_goes_to_no_proxy")
                .envs([
                    ("TANIST_TEST_HAS_PROXY", "1"),
                    ("HTTP_PROXY", "http://127.0.0.1:1"),
                    ("NO_PROXY", ""),
                    ("no_proxy", ""),
                ])
                .output()
                .unwrap();
            return assert!(again.status.success(), "{again:?}");
        }

        let options = TokenOptions {
            url: url.clone(),
            scope: None,
            ca: None,
            client_encoding: ClientEncoding::Plain,
        };
        let request = client(&options)
            .await
            .unwrap()
            .post(url)
            .timeout(Duration::from_millis(200));
        // The proxy would refuse the connection. The identity provider accepts it, and says nothing.
        assert!(request.send().await.unwrap_err().is_timeout());
    }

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
