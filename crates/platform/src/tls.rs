//! The cryptography of all TLS connections.

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// Returns the provider of ring. Pass it to each TLS configuration, because the automatic choice of
/// rustls fails if another part of the program links a second one.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange (docs/limits.md), but it builds quickly, and Tanist also signs with it"
)]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}
