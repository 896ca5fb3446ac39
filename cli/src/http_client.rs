//! What the program's own HTTP clients have in common: that of `top`, and that for traces.

use std::error::Error;

use reqwest::{Client, ClientBuilder};

/// Without TLS, the client reads no certificates, because a small container has none.
pub(crate) fn builder(needs_tls: bool) -> ClientBuilder {
    // reqwest needs a provider even without TLS. The error only says that there is one already.
    #[allow(deprecated, reason = "the other provider compiles C for minutes")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    if needs_tls { Client::builder() } else { Client::builder().tls_certs_only([]) }
}

/// The innermost error. The outer ones only say that a request has failed.
pub(crate) fn cause(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.last().map(ToString::to_string).unwrap_or_default()
}
