//! Sends one request to a receiver of alerts. Errors say what to do, and contain no secrets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::header::{
    AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER,
};
use reqwest::{Certificate, Client, Method, Url};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value as Json;
use tanist_platform::http_client::{authorities, http_client, read_body, root_cause};
use tanist_platform::text_file;

/// How long a receiver may take to respond. After that, it is unknown whether the message arrived,
/// and it is sent again.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

const SECRET_BYTES_MAX: usize = 8 * 1024;

/// The largest response is the list of silences. Alertmanager keeps expired ones for five days, and
/// each has about 500 bytes.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// An error message contains at most this much of a response.
const QUOTED_CHARS_MAX: usize = 200;

/// Why a message did not arrive, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    #[error(
        "cannot read {}: create this file, and let the user who runs Tanist read it",
        path.display()
    )]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot use {} ({problem}): correct the file or its path", path.display())]
    Content {
        path: PathBuf,
        problem: std::io::Error,
    },
    #[error(
        "the address is not an https:// URL (http:// is only allowed on this machine, and for an \
         Alertmanager without alerts.alertmanager.authorization_file)"
    )]
    Url,
    #[error(
        "cannot use certificates: install the package ca-certificates, and check alerts.tls.ca"
    )]
    Certificates(#[source] reqwest::Error),
    #[error(
        "cannot reach {host} ({why}): check the name and the firewall. If this machine needs a \
         proxy, set HTTPS_PROXY for Tanist. If the certificate is from your own authority, set \
         alerts.tls.ca"
    )]
    Unreachable { host: String, why: String },
    #[error(
        "{host} has not responded within {} s, so the message may have arrived",
        REQUEST_TIMEOUT.as_secs()
    )]
    NoResponse { host: String },
    #[error("{host} redirects to another address: use the final address in the settings")]
    Redirected { host: String },
    #[error("{host} limits the number of messages; Tanist tries again later")]
    RateLimited {
        host: String,
        retry_after: Option<Duration>,
    },
    /// Sending the same message again will not help.
    #[error("{host} refuses the message ({response}): {advice}")]
    Refused {
        host: String,
        response: String,
        advice: &'static str,
    },
    #[error("{host} does not work now ({response}); Tanist tries again later")]
    Failed { host: String, response: String },
}

/// A request to a receiver.
pub(super) struct Request<'a> {
    /// The receiver's URL, which may contain a secret.
    pub(super) url: &'a str,
    pub(super) method: Method,
    /// The value of the header `Authorization`.
    pub(super) authorization: Option<&'a SecretString>,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) content_type: &'static str,
    pub(super) body: Vec<u8>,
    /// Whether the request contains a secret, which must not travel over plain HTTP.
    pub(super) is_secret: bool,
    /// What to do if the receiver refuses the message.
    pub(super) advice: &'static str,
}

impl<'a> Request<'a> {
    pub(super) fn json(url: &'a str, body: &Json, advice: &'static str) -> Self {
        let method = Method::POST;
        let body = body.to_string().into_bytes();
        let authorization = None;
        let headers = Vec::new();
        let content_type = "application/json";
        Self {
            url,
            method,
            authorization,
            headers,
            content_type,
            body,
            is_secret: true,
            advice,
        }
    }
}

/// Sends a request once, and returns the response.
///
/// Each request has a client of its own, so that new certificates are used without a restart. There
/// are only a few messages a minute.
pub(super) async fn send(request: Request<'_>, ca: Option<&Path>) -> Result<String, DeliveryError> {
    let (url, client) = connect(request.url, request.is_secret, ca).await?;
    let host = host_of(&url);
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(request.content_type));
    for (name, value) in &request.headers {
        headers.insert(
            name,
            HeaderValue::from_str(value).map_err(|_| DeliveryError::Url)?,
        );
    }

    if let Some(value) = request.authorization {
        let mut value =
            HeaderValue::from_str(value.expose_secret()).map_err(|_| DeliveryError::Url)?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }

    let sent = client
        .request(request.method, url)
        .headers(headers)
        .body(request.body)
        .send()
        .await;
    let response = sent.map_err(|error| transport_error(&host, error))?;
    let status = response.status();
    let retry_after = retry_after(response.headers());
    let body = read_body(response, RESPONSE_BYTES_MAX)
        .await
        .map_err(|error| transport_error(&host, error))?;
    let body = String::from_utf8_lossy(&body).into_owned();
    if status.is_success() {
        return Ok(body);
    }

    let response = quote(&format!("{status} {body}"), request.url);
    Err(match status.as_u16() {
        300..=399 => DeliveryError::Redirected { host },
        429 => DeliveryError::RateLimited { host, retry_after },
        408 | 500.. => DeliveryError::Failed { host, response },
        _ => DeliveryError::Refused {
            host,
            response,
            advice: request.advice,
        },
    })
}

async fn connect(
    url: &str,
    is_secret: bool,
    ca: Option<&Path>,
) -> Result<(Url, Client), DeliveryError> {
    let url = Url::parse(url).map_err(|_| DeliveryError::Url)?;
    let builder = http_client(url.as_str()).timeout(REQUEST_TIMEOUT);
    let builder = match url.scheme() {
        "https" => match ca {
            Some(path) => builder.tls_certs_merge(certificates(path).await?),
            None => builder,
        },
        "http" if !is_secret || is_loopback(&url) => builder,
        _ => return Err(DeliveryError::Url),
    };
    Ok((url, builder.build().map_err(DeliveryError::Certificates)?))
}

async fn certificates(path: &Path) -> Result<Vec<Certificate>, DeliveryError> {
    read_file(path, authorities).await
}

/// Reads a secret from its file, without white space around it. It is read for each message, so
/// that a new one needs no restart.
pub(super) async fn read_secret(path: &Path) -> Result<SecretString, DeliveryError> {
    read_file(path, |text| {
        let secret = text_file::secret(&text)?.trim();
        if secret.len() > SECRET_BYTES_MAX || secret.contains(char::is_control) {
            return Err(std::io::Error::other(
                "it is too large to be a secret, or has control characters",
            ));
        }
        Ok(secret.into())
    })
    .await
}

async fn read_file<T>(
    path: &Path,
    parse: impl FnOnce(String) -> std::io::Result<T>,
) -> Result<T, DeliveryError> {
    let path = path.to_owned();
    match text_file::read_async(&path).await {
        Ok(text) => parse(text).map_err(|problem| DeliveryError::Content { path, problem }),
        Err(source) => Err(DeliveryError::File { path, source }),
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

fn host_of(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port()
        .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

fn transport_error(host: &str, error: reqwest::Error) -> DeliveryError {
    let host = host.to_owned();
    if error.is_timeout() && !error.is_connect() {
        return DeliveryError::NoResponse { host };
    }

    let why = if error.is_timeout() {
        "no connection in time".to_owned()
    } else {
        root_cause(&error)
    };
    DeliveryError::Unreachable {
        host,
        why: shorten(&why, QUOTED_CHARS_MAX),
    }
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers
        .get(RETRY_AFTER)?
        .to_str()
        .ok()?
        .trim()
        .parse()
        .ok()?;
    Some(Duration::from_secs(seconds))
}

/// Returns the beginning of a response without the parts of the URL that may be secret, in case the
/// server repeats them.
fn quote(response: &str, url: &str) -> String {
    let secrets = url
        .split(['/', '?', '&', '='])
        .skip(3)
        .filter(|part| part.len() >= 8);
    let response = secrets.fold(response.to_owned(), |text, secret| {
        text.replace(secret, "...")
    });
    let words = response.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    shorten(&words.join(" "), QUOTED_CHARS_MAX)
}

/// Cuts a text at the largest length that a receiver accepts.
pub(super) fn shorten(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars()
        .take(chars_max.saturating_sub(3))
        .chain("...".chars())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_response_contains_no_secret_of_the_url() {
        let url = "https://hooks.example/services/T00000000/B00000000/secretsecret?sig=othersecret";
        let response = "404 Not Found\n/services/T00000000/B00000000/secretsecret sig othersecret";
        assert_eq!(
            quote(response, url),
            "404 Not Found /.../.../.../... sig ..."
        );
        assert_eq!(quote(&"x".repeat(500), url).len(), QUOTED_CHARS_MAX);
    }

    #[tokio::test]
    async fn secrets_need_https_except_on_this_machine() {
        for url in [
            "http://alerts.example/",
            "http://10.0.0.7:9093",
            "ftp://127.0.0.1/",
            "alerts",
        ] {
            assert!(
                matches!(connect(url, true, None).await, Err(DeliveryError::Url)),
                "{url}"
            );
        }

        for url in [
            "http://127.0.0.1:9093/",
            "http://[::1]:9093",
            "http://localhost",
            "https://alerts.example/",
        ] {
            assert!(connect(url, true, None).await.is_ok(), "{url}");
        }

        assert!(
            connect("http://alertmanager:9093", false, None)
                .await
                .is_ok()
        );
    }
}
