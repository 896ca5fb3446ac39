//! Requests to other hosts.
//!
//! The clients for WASI do not fit here. Those of `wstd` and `waki` call their imports on every target, so a native test that sends a
//! request aborts. `wstd` would also add an executor and a macro crate to the build of every plugin.

use std::time::Duration;

use http::{Request, Response, Uri};
use thiserror::Error;

/// Why a request has no response. A status such as 404 or 500 is a response.
///
/// The texts name the host, but no path and no value of a header, because those can be secret.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request can never be sent as it is.
    #[error("the request is invalid: {0}")]
    Invalid(String),
    /// The platform has refused the request.
    #[error("the platform denies the request to {host}: allow that host, for example with `--allow HOST:PORT`")]
    Denied {
        /// The host, with its port if the URL has one.
        host: String,
    },
    /// The response was not complete in time. The server may have carried out the request.
    #[error("{host} has not answered in time: try again later, or wait longer")]
    TimedOut {
        /// The host, with its port if the URL has one.
        host: String,
    },
    /// The network or the server has failed. The server may have carried out the request.
    #[error("the request to {host} has failed: {why}")]
    Failed {
        /// The host, with its port if the URL has one.
        host: String,
        /// What went wrong.
        why: String,
    },
}

/// Sends a request, and returns the whole response. Redirects are returned, not followed. For a request without a body, give `""`.
///
/// Only the platform's limits end the wait. At the deadline of its call, a guest cannot handle an error: use [`send_within`] for that.
///
/// # Errors
/// If there is no complete response, or if its body has more than 16 MiB. Also if the upload breaks off after an early success.
pub fn send(request: Request<impl Into<Vec<u8>>>) -> Result<Response<Vec<u8>>, RequestError> {
    exchange(request.map(Into::into), None)
}

/// As [`send`], with a limit for the time until the end of the response.
///
/// # Errors
/// As [`send`], and [`RequestError::TimedOut`].
pub fn send_within(request: Request<impl Into<Vec<u8>>>, time: Duration) -> Result<Response<Vec<u8>>, RequestError> {
    exchange(request.map(Into::into), Some(time))
}

#[allow(clippy::needless_pass_by_value, reason = "the answer of a test owns the request")]
fn exchange(request: Request<Vec<u8>>, limit: Option<Duration>) -> Result<Response<Vec<u8>>, RequestError> {
    let host = host_of(request.uri())?;
    #[cfg(target_family = "wasm")]
    return super::wasi_http::exchange(&request, host, limit);
    #[cfg(not(target_family = "wasm"))]
    super::answers::exchange(request, host, limit)
}

fn host_of(url: &Uri) -> Result<String, RequestError> {
    let invalid = |why: &str| Err(RequestError::Invalid(why.to_owned()));
    match (url.scheme_str(), url.authority().map(http::uri::Authority::as_str)) {
        (_, Some(host)) if host.contains('@') => invalid("its URL has a user or a password: use the header `authorization`"),
        (Some("http" | "https"), Some(host)) => Ok(host.to_owned()),
        _ => invalid("its URL has to begin with `http://` or `https://`, and a host"),
    }
}
