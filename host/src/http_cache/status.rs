//! The header `Cache-Status` (RFC 9211), which says how a response came about.

use std::fmt::{self, Display, Formatter};

use http::HeaderMap;
use http::header::{CACHE_STATUS, HeaderValue};

/// How a response came about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CacheStatus {
    /// It was stored, and is fresh for this many seconds.
    Hit { ttl: i64 },
    /// It comes from the handler.
    Forwarded {
        why: ForwardReason,
        /// The handler's status, if it is not that of the response.
        status: Option<u16>,
        /// Whether it is being stored.
        stored: bool,
        /// One word that says more.
        detail: Option<&'static str>,
    },
    /// Only a stored response was wanted, and there is none.
    Missing,
}

/// Why the handler was asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub(super) enum ForwardReason {
    /// The cache does not handle such requests.
    Bypass,
    /// The method is unsafe.
    Method,
    /// There is nothing for this URI.
    UriMiss,
    /// There is nothing for the headers of this request.
    VaryMiss,
    /// The client wanted it.
    Request,
    /// The stored response is stale.
    Stale,
}

impl CacheStatus {
    pub(super) fn forwarded(why: ForwardReason, detail: Option<&'static str>) -> Self {
        Self::Forwarded { why, status: None, stored: false, detail }
    }

    /// Adds itself after the caches that are nearer to the origin.
    pub(super) fn append_to(self, headers: &mut HeaderMap) {
        if let Ok(value) = HeaderValue::try_from(self.to_string()) {
            // Fails only for a head with 32,768 headers.
            let _ = headers.try_append(CACHE_STATUS, value);
        }
    }
}

impl Display for CacheStatus {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("bellwether; ")?;
        match self {
            Self::Hit { ttl } => write!(f, "hit; ttl={ttl}"),
            Self::Missing => f.write_str("detail=only-if-cached"),
            Self::Forwarded { why, status, stored, detail } => {
                write!(f, "fwd={why}")?;
                if let Some(status) = status {
                    write!(f, "; fwd-status={status}")?;
                }
                if *stored {
                    f.write_str("; stored")?;
                }
                detail.map_or(Ok(()), |detail| write!(f, "; detail={detail}"))
            }
        }
    }
}
