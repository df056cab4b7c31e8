//! What all HTTP clients of Tanist have in common.

use reqwest::{Client, ClientBuilder, Response, redirect, retry};

/// Returns a builder for requests to `url`. Requests carry secrets and may change something, so the
/// client follows no redirect and repeats nothing by itself.
pub fn http_client(url: &str) -> ClientBuilder {
    install_ring();
    let builder = Client::builder()
        .user_agent(concat!("tanist/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .referer(false);
    // Load no root certificates for plain HTTP, so that it also works on machines that have none.
    if url.starts_with("http:") {
        builder.tls_certs_only([])
    } else {
        builder
    }
}

/// Installs ring as the TLS provider of this process, unless there is one already.
pub fn install_ring() {
    // It fails only if there is a provider already.
    let _ = crate::tls::crypto_provider().install_default();
}

/// Reads the body of a response, but stops soon after `bytes_max`.
pub async fn read_body(
    mut response: Response,
    bytes_max: usize,
) -> Result<Vec<u8>, reqwest::Error> {
    let mut body = Vec::new();
    while body.len() <= bytes_max
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Returns the innermost cause, such as "connection refused". reqwest's own message says little and
/// contains the URL.
pub fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
