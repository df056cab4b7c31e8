//! The cryptography of all TLS connections.

use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};

/// Returns the default provider of rustls.
pub fn crypto_provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}
