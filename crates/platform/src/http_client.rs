//! What all HTTP clients of Tanist have in common.

use std::io;

use reqwest::{Certificate, Client, ClientBuilder, Response, redirect, retry};

/// Returns a builder for requests to `url`. Requests carry secrets and may change something, so the
/// client follows no redirect and repeats nothing by itself.
///
/// Only HTTPS goes through the proxy of the environment, which could read plain HTTP.
pub fn http_client(url: &str) -> ClientBuilder {
    let builder = Client::builder()
        .user_agent(concat!("tanist/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .referer(false);
    if url.to_ascii_lowercase().starts_with("https:") {
        return builder;
    }

    // Load no root certificates for plain HTTP, so that it also works on machines that have none.
    builder.no_proxy().tls_certs_only([])
}

/// Returns the certificates in the text of a PEM file. Fails if it has none.
pub fn authorities(pem: String) -> io::Result<Vec<Certificate>> {
    Certificate::from_pem_bundle(pem.as_bytes())
        .ok()
        .filter(|certificates| !certificates.is_empty())
        .ok_or_else(|| io::Error::other("the file contains no certificate in PEM format"))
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
