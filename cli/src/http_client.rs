//! What the program's own HTTP clients have in common: that of `top`, and that for traces.

use std::error::Error;

use bellwether::tls::{self, Trust};
use reqwest::{Client, ClientBuilder};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A client's own certificates, and their key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Without TLS, the client reads no certificates, because a small container has none.
pub(crate) fn builder(needs_tls: bool) -> Result<ClientBuilder, String> {
    with_tls(if needs_tls { system_trust()? } else { Trust::default() }, None)
}

pub(crate) fn system_trust() -> Result<Trust, String> {
    Trust::of_system().map_err(|why| format!("HTTPS {why}: install ca-certificates, or set SSL_CERT_FILE"))
}

pub(crate) fn with_tls(trust: Trust, identity: Option<Identity>) -> Result<ClientBuilder, String> {
    let config = tls::client(trust).and_then(|config| match identity {
        Some((chain, key)) => config.with_client_auth_cert(chain, key),
        None => Ok(config.with_no_client_auth()),
    });
    Ok(Client::builder().tls_backend_preconfigured(config.map_err(|why| why.to_string())?))
}

/// The innermost error. The outer ones only say that a request has failed.
pub(crate) fn cause(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.last().map_or_default(ToString::to_string)
}
