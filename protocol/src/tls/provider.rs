//! The cryptography that all connections use.

use std::sync::Arc;

use rustls::CipherSuite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS13_AES_128_GCM_SHA256,
};
use rustls::crypto::{CryptoProvider, ring};

/// The defaults of rustls, with AES-128-GCM first: it is the fastest cipher on server CPUs.
pub(super) fn provider() -> Arc<CryptoProvider> {
    let preferred = [TLS13_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256];
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange, but AWS-LC would add a large C build to the SDK")]
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !preferred.contains(&suite.suite()));
    Arc::new(provider)
}
