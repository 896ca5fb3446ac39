//! Converts between the types of the bindings and those of the library, as a host does.

use std::time::Duration;

use bellwether::Error as HostError;
use bellwether::cache::{CacheBuilder, Herd, StageChoice};
use bellwether::clock::{Wait, millis};
use bellwether::lock::LockOptions;
use bellwether::lock::contract::{Options, Target};
use bellwether::store::Ttl;

use crate::bindings::guest::bellwether::core::types::{Error, ErrorKind, Expiry};
use crate::bindings::guest::bellwether::core::{cache, lock};

/// The error that a guest gets. The message does not repeat the kind.
pub(crate) fn error(error: &HostError) -> Error {
    let (kind, message) = match error {
        HostError::Invalid(why) => (ErrorKind::Invalid, why.to_string()),
        HostError::Denied(why) => (ErrorKind::Denied, why.to_string()),
        HostError::Limit(why) => (ErrorKind::Limit, why.to_string()),
        HostError::Unavailable(why) => (ErrorKind::Unavailable, why.to_string()),
        HostError::NotHeld(_) => (ErrorKind::NotHeld, error.to_string()),
        HostError::Stage(why) => (ErrorKind::Stage, why.to_string()),
        HostError::Corrupt(why) => (ErrorKind::Corrupt, why.to_string()),
    };
    Error { kind, message, transient: error.is_transient(), may_have_happened: error.may_have_happened() }
}

/// The error of a call that the runtime for tests has not completed.
pub(super) fn unavailable(message: String) -> Error {
    Error { kind: ErrorKind::Unavailable, message, transient: false, may_have_happened: true }
}

/// Converts the results of a list.
pub(super) fn each<N, T>(results: Vec<Result<N, HostError>>, convert: impl Fn(N) -> T) -> Vec<Result<T, Error>> {
    results.into_iter().map(|result| result.map(&convert).map_err(|why| error(&why))).collect()
}

pub(super) fn time(time: Option<u64>) -> Option<Duration> {
    time.map(Duration::from_millis)
}

pub(super) fn wait(wait: lock::Wait) -> Wait {
    match wait {
        lock::Wait::None => Wait::None,
        lock::Wait::UpTo(time) => Wait::UpTo(Duration::from_millis(time)),
        lock::Wait::Forever => Wait::Forever,
    }
}

pub(super) fn target(target: lock::Target) -> Target {
    match target {
        lock::Target::One(name) => Target::One(name),
        lock::Target::All(names) => Target::All(names),
        lock::Target::Read(name) => Target::Read(name),
        lock::Target::Write(name) => Target::Write(name),
        lock::Target::Permit(lock::Semaphore { name, permits }) => Target::Permit { name, permits },
    }
}

pub(super) fn lock_options(&lock::Options { lease, renew, fair, quorum, retry, .. }: &lock::Options<'_>) -> LockOptions {
    let lease = match lease {
        Expiry::Default => None,
        Expiry::Never => Some(None),
        Expiry::After(lease) => Some(Some(Duration::from_millis(lease))),
    };
    Options { lease, renew, fair, quorum, retry: time(retry) }.into()
}

/// Sets those options that the guest does not leave to the platform.
pub(super) fn cache_options(mut builder: CacheBuilder, options: &cache::Options<'_>) -> CacheBuilder {
    if let Some(version) = &options.version {
        builder = builder.version(version);
    }
    builder = match options.expire {
        Expiry::Default => builder,
        Expiry::Never => builder.expire(None),
        Expiry::After(expire) => builder.expire(Duration::from_millis(expire)),
    };
    builder = match options.herd {
        cache::Herd::Default => builder,
        cache::Herd::Off => builder.herd(None),
        cache::Herd::On(herd) => builder.herd(Herd {
            herd_timeout: Duration::from_millis(herd.herd_timeout),
            extend_timeout: Duration::from_millis(herd.extend_timeout),
        }),
    };
    builder.identity(stage(&options.identity)).serializer(stage(&options.serializer)).compressor(stage(&options.compressor))
}

fn stage(stage: &cache::Stage) -> StageChoice {
    match stage {
        cache::Stage::Default => StageChoice::Default,
        cache::Stage::None => StageChoice::None,
        cache::Stage::Named(name) => StageChoice::Named(name.clone()),
    }
}

pub(super) fn time_to_live(ttl: Ttl) -> cache::TimeToLive {
    match ttl {
        Ttl::Absent => cache::TimeToLive::Absent,
        Ttl::Persistent => cache::TimeToLive::Persistent,
        Ttl::Remaining(time) => cache::TimeToLive::Remaining(millis(time)),
    }
}
