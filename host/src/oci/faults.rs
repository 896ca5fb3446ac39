//! Names the cause of a failed request. No text has a URL, because that of a storage can contain a signature.

use std::error::Error as StdError;
use std::fmt::Display;
use std::io::ErrorKind;

use http::{StatusCode, Uri};
use serde_json::Value;
use url::Url;

use crate::error::RegistryFault;

/// The most characters of a registry's own text in an error.
const MAX_TEXT: usize = 300;

pub(super) fn failed(cause: impl Display, remedy: &str) -> RegistryFault {
    RegistryFault::Failed(format!("{cause}; {remedy}"))
}

pub(super) fn misbehaves(cause: impl Display) -> RegistryFault {
    failed(cause, "check the registry's address, its settings, and any proxy in front of it")
}

/// Whether the same request can succeed later.
pub(super) fn is_busy(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 506..)
}

/// An error response of the registry itself. `login` says which credentials the request had.
pub(super) fn of_registry(status: StatusCode, body: &[u8], login: &str) -> RegistryFault {
    let envelope: Value = serde_json::from_slice(body).unwrap_or_default();
    let field = |pointer| envelope.pointer(pointer).and_then(Value::as_str);
    let reason = field("/errors/0/message").map_or_default(|message| format!(": {}", shortened(message)));
    let text = format!("it answers with the status {status}{reason}");
    match (status.as_u16(), field("/errors/0/code").unwrap_or_default()) {
        (_, code) if is_busy(status) || code == "TOOMANYREQUESTS" => RegistryFault::Unreachable(text),
        (401 | 403, _) | (_, "UNAUTHORIZED" | "DENIED") => RegistryFault::Refused(format!("{text}; {login}")),
        (404, _) | (_, "MANIFEST_UNKNOWN" | "NAME_UNKNOWN" | "BLOB_UNKNOWN" | "NOT_FOUND") => RegistryFault::NotFound,
        // Both Go's server and nginx say so.
        (400, "") if String::from_utf8_lossy(body).contains("HTTPS") => {
            failed("it expects TLS", "set `plain_http = false` for this registry")
        }
        (405, _) => failed(text, "check whether the registry is read-only, or a mirror"),
        (413, _) => failed(text, "raise the limit for uploads in the registry, or in the proxy in front of it"),
        _ => misbehaves(text),
    }
}

/// An error response of a host to which the registry has referred.
pub(super) fn of_other_host(status: StatusCode, url: &Url) -> RegistryFault {
    let text = format!("it refers to {}, which answers with the status {status}", host(url));
    match status.as_u16() {
        _ if is_busy(status) => RegistryFault::Unreachable(text),
        401 | 403 => failed(text, "that host gets no credentials, so check the addresses that the registry names"),
        _ => misbehaves(text),
    }
}

/// A request without a complete response.
pub(super) fn of_connection(error: &(dyn StdError + 'static), url: &Url) -> RegistryFault {
    let text = format!("{}: {}", host(url), root_cause(error));
    match causes(error).find_map(<dyn StdError>::downcast_ref::<rustls::Error>) {
        Some(rustls::Error::InvalidMessage(_)) => {
            failed(format!("{} does not answer with TLS", host(url)), "check the port, or set `plain_http = true`")
        }
        Some(_) => failed(text, "check that host's certificate, and those of the system or of SSL_CERT_FILE"),
        None => RegistryFault::Unreachable(text),
    }
}

/// The same for a request through a proxy. The client connects only to the proxy, so a failure to connect is the proxy's.
pub(super) fn of_proxied_connection(error: &(dyn StdError + 'static), url: &Url, proxy: &Uri) -> RegistryFault {
    // hyper-util has no public type for these.
    if !causes(error).any(|cause| matches!(cause.to_string().as_str(), "tcp connect error" | "dns error")) {
        return of_connection(error, url);
    }
    let port = proxy.port().map_or_default(|port| format!(":{port}"));
    let name = shortened(proxy.host().unwrap_or_default());
    RegistryFault::Unreachable(format!("{} {name}{port}: {}", RegistryFault::PROXY_IS_DOWN, root_cause(error)))
}

/// Whether a connection has ended before the response, as a kept one does when the server closes it.
pub(super) fn is_cut_off(error: &(dyn StdError + 'static)) -> bool {
    causes(error).any(|cause| match cause.downcast_ref::<std::io::Error>() {
        Some(why) => matches!(why.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof),
        None => cause.downcast_ref::<hyper::Error>().is_some_and(|why| why.is_incomplete_message() || why.is_canceled()),
    })
}

/// With its port.
pub(super) fn host(url: &Url) -> String {
    let name = shortened(url.host_str().unwrap_or_default());
    url.port().map_or_else(|| name.clone(), |port| format!("{name}:{port}"))
}

fn root_cause(error: &(dyn StdError + 'static)) -> String {
    shortened(&causes(error).last().unwrap_or(error).to_string())
}

/// An error and its sources. The `source` of an I/O error would skip the error within it.
fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<std::io::Error>() {
        Some(error) => error.get_ref().map(|within| within as &(dyn StdError + 'static)),
        None => error.source(),
    })
}

fn shortened(text: &str) -> String {
    text.chars().filter(|c| !crate::printable::is_hidden(*c)).take(MAX_TEXT).collect()
}
