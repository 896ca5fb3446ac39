//! The types of `wit/previous/0.2.1` that the present version does not have, and their conversions.
//!
//! Wasmtime compares types by their structure. So `wait`, `stage`, `time-to-live` and `outcome` need no second definition.

use std::time::Duration;

use bytes::Bytes;
use wasmtime::component::{ComponentType, Lift, Lower, Resource};

use crate::cache::contract::wait_of;
use crate::clock::Wait;
use crate::error;
use crate::guest::bindings::bellwether::core::types::{ErrorKind, Expiry, Milliseconds};
use crate::guest::bindings::bellwether::core::{cache, lock, types};
use crate::guest::cache::VacancyEntry;

#[derive(ComponentType, Lower)]
#[component(variant)]
pub(super) enum Error {
    #[component(name = "invalid")]
    Invalid(String),
    #[component(name = "denied")]
    Denied(String),
    #[component(name = "limit")]
    Limit(String),
    #[component(name = "unavailable")]
    Unavailable(String),
    #[component(name = "not-held")]
    NotHeld,
    /// Guests of the Rust SDK search this text for "JSON cannot hold".
    #[component(name = "stage")]
    Stage(String),
    #[component(name = "corrupt")]
    Corrupt(String),
}

/// `lock.kind`.
#[derive(Clone, Copy, PartialEq, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[allow(dead_code, reason = "wasmtime creates the variants from their numbers")]
pub(super) enum Kind {
    #[component(name = "simple")]
    Simple,
    #[component(name = "quorum")]
    Quorum,
}

/// `lock.options`.
#[derive(Clone, Copy, ComponentType, Lift)]
#[component(record)]
pub(super) struct LockOptions {
    kind: Kind,
    lease: Option<Milliseconds>,
    renew: bool,
    fair: bool,
    retry: Milliseconds,
}

/// `cache.options`.
#[derive(ComponentType, Lift)]
#[component(record)]
pub(super) struct CacheOptions {
    herd: Option<cache::HerdTimeouts>,
    expire: Option<Milliseconds>,
    identity: cache::Stage,
    serializer: cache::Stage,
    compressor: cache::Stage,
}

/// `cache.found`.
#[derive(ComponentType, Lower)]
#[component(variant)]
pub(super) enum Found {
    #[component(name = "hit")]
    Hit(Bytes),
    #[component(name = "vacant")]
    Vacant(Resource<VacancyEntry>),
    #[component(name = "busy")]
    Busy,
}

impl From<error::Error> for Error {
    fn from(error: error::Error) -> Self {
        let types::Error { kind, message, .. } = error.into();
        match kind {
            ErrorKind::Invalid => Self::Invalid(message),
            ErrorKind::Denied => Self::Denied(message),
            ErrorKind::Limit => Self::Limit(message),
            ErrorKind::Unavailable => Self::Unavailable(message),
            ErrorKind::NotHeld => Self::NotHeld,
            ErrorKind::Stage => Self::Stage(message),
            ErrorKind::Corrupt => Self::Corrupt(message),
        }
    }
}

impl From<LockOptions> for lock::Options {
    fn from(LockOptions { kind, lease, renew, fair, retry }: LockOptions) -> Self {
        Self {
            lease: expiry(lease),
            renew: Some(renew),
            fair: Some(fair),
            quorum: Some(kind == Kind::Quorum),
            retry: Some(retry),
            lock_class: None,
            extension: None,
        }
    }
}

/// The options of a cache. A guest gave all of them, or left all to the platform.
pub(super) fn cache_options(options: Option<CacheOptions>, version: Option<String>) -> cache::Options {
    use cache::{Herd, Stage};
    let (expire, herd, identity, serializer, compressor) = match options {
        None => (Expiry::Default, Herd::Default, Stage::Default, Stage::Default, Stage::Default),
        Some(CacheOptions { herd, expire, identity, serializer, compressor }) => {
            (expiry(expire), herd.map_or(Herd::Off, Herd::On), identity, serializer, compressor)
        }
    };
    cache::Options { version, expire, herd, identity, serializer, compressor, extension: None }
}

/// The wait of a lookup. A guest asked for an endless one by a time of over 100 years.
pub(super) fn wait(time: Milliseconds) -> types::Wait {
    match wait_of(Duration::from_millis(time)) {
        Wait::None => types::Wait::None,
        Wait::UpTo(_) => types::Wait::UpTo(time),
        Wait::Forever => types::Wait::Forever,
    }
}

fn expiry(time: Option<Milliseconds>) -> Expiry {
    time.map_or(Expiry::Never, Expiry::After)
}
