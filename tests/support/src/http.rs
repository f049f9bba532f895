//! Builds HTTP clients for tests.

use reqwest::{Client, ClientBuilder};

/// Returns a builder whose clients can be built. The workspace compiles `reqwest` without a default
/// TLS implementation, so `reqwest::Client::new` panics in a process that has not chosen one.
pub fn http_client_builder() -> ClientBuilder {
    #[expect(
        deprecated,
        reason = "the replacement, aws-lc-rs, takes minutes to compile"
    )]
    // The error only means that a provider is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Client::builder()
}

/// Returns a client for plain HTTP on this machine. It uses no proxy, and trusts no certificate.
pub fn http_client() -> Client {
    let builder = http_client_builder().no_proxy().tls_certs_only([]);
    builder.build().expect("the settings are valid")
}
