//! The error code of `wasi:http` for a request that has failed.

use std::error::Error as StdError;
use std::io::{self, ErrorKind};

use wasmtime_wasi_http::Error;

use super::client::UnsupportedProxy;
use super::connection::Version;
use super::resolver::NotPublic;
use crate::runtime::http::HeadLimits;

pub(super) const LARGE_HEAD: Error = Error::HttpResponseHeaderSectionSize(Some(HeadLimits::BYTES));

type Cause<'a> = &'a (dyn StdError + 'static);

/// The code of the innermost cause that has one.
pub(super) fn code(why: Cause<'_>) -> Error {
    let causes: Vec<_> = std::iter::successors(Some(why), |why| inner(*why)).collect();
    tracing::debug!("a guest's request failed: {}", causes.iter().map(ToString::to_string).collect::<Vec<_>>().join(": "));
    causes.into_iter().rev().find_map(own_code).unwrap_or(Error::HttpProtocolError)
}

/// Whether a server of HTTP/2 has promised that it has not begun a request. The result says which version to try next.
pub(super) fn unbegun(why: &hyper::Error, asked: Version) -> Option<Version> {
    let why = why.source()?.downcast_ref::<h2::Error>().filter(|why| why.is_remote())?;
    match why.reason()? {
        h2::Reason::HTTP_1_1_REQUIRED => Some(Version::Http1),
        // Only the streams after the last one that a GOAWAY names get it as their error.
        reason => (reason == h2::Reason::REFUSED_STREAM || why.is_go_away()).then_some(asked),
    }
}

/// The code for the body of a response.
pub(super) fn code_of_body(why: &hyper::Error) -> Error {
    match code(why) {
        Error::ConnectionTerminated => Error::HttpResponseIncomplete,
        other => other,
    }
}

/// The source of an I/O error skips the error that it wraps.
fn inner(why: Cause<'_>) -> Option<Cause<'_>> {
    match why.downcast_ref::<io::Error>() {
        Some(why) => why.get_ref().map(|wrapped| wrapped as Cause<'_>),
        None => why.source(),
    }
}

fn own_code(why: Cause<'_>) -> Option<Error> {
    if let Some(why) = why.downcast_ref::<rustls::Error>() {
        return Some(of_tls(why));
    }
    if let Some(why) = why.downcast_ref::<io::Error>() {
        return of_io(why.kind());
    }
    if why.downcast_ref::<hyper::Error>().is_some_and(|why| why.is_incomplete_message() || why.is_canceled() || why.is_closed()) {
        return Some(Error::ConnectionTerminated);
    }
    if let Some(why) = why.downcast_ref::<h2::Error>() {
        // A stream that a server resets is what a closed connection is in HTTP/1.1.
        let is_ended = why.is_remote() && (why.is_go_away() || why.reason() != Some(h2::Reason::PROTOCOL_ERROR));
        return if is_ended { Some(Error::ConnectionTerminated) } else { of_io(why.get_io()?.kind()) };
    }
    if why.is::<NotPublic>() {
        return Some(Error::DestinationIpProhibited);
    }
    if why.is::<UnsupportedProxy>() {
        tracing::warn!("a guest's request failed: {why}");
        return Some(Error::ConfigurationError);
    }
    // hyper and hyper-util have no public types for these.
    match why.to_string().as_str() {
        "message head is too large" => Some(LARGE_HEAD),
        "dns error" => Some(Error::DnsError { rcode: why.source().map(ToString::to_string), info_code: None }),
        "tunnel error: proxy authorization required" => Some(Error::ConfigurationError),
        "tunnel error: unsuccessful" => Some(Error::DestinationUnavailable),
        _ => None,
    }
}

fn of_tls(why: &rustls::Error) -> Error {
    match why {
        rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented => Error::TlsCertificateError,
        rustls::Error::AlertReceived(alert) => {
            Error::TlsAlertReceived { alert_id: Some((*alert).into()), alert_message: Some(format!("{alert:?}")) }
        }
        _ => Error::TlsProtocolError,
    }
}

fn of_io(kind: ErrorKind) -> Option<Error> {
    Some(match kind {
        ErrorKind::ConnectionRefused => Error::ConnectionRefused,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::NetworkDown => Error::DestinationIpUnroutable,
        ErrorKind::PermissionDenied => Error::DestinationIpProhibited,
        ErrorKind::AddrNotAvailable => Error::ConnectionLimitReached,
        ErrorKind::TimedOut => Error::ConnectionTimeout,
        ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => {
            Error::ConnectionTerminated
        }
        _ => return None,
    })
}
