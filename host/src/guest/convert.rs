//! Converts between the types of the WIT and those of the library.

use std::time::Duration;

use wasmtime::component::ResourceTableError;

use super::bindings::bellwether::core::types::ErrorKind;
use super::bindings::bellwether::core::{cache, lock, types};
use crate::cache::contract::{Applied, CborChange, CborOperation, Filling, LimitAction, ValueForm};
use crate::cache::{CacheSettings, Decision, Herd, Rate, StageChoice};
use crate::clock::{Wait, millis};
use crate::error::Error;
use crate::lock::LockOptions;
use crate::lock::contract::{self as lock_contract, Target};
use crate::store::Ttl;

/// How a guest's call ends without a value.
#[derive(Debug)]
pub enum Failure {
    /// The guest gets this error.
    Answer(Error),
    /// The guest traps, because it did something that correct bindings never do.
    Trap(wasmtime::Error),
}

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Answer(error.into())
    }
}

impl From<ResourceTableError> for Failure {
    fn from(why: ResourceTableError) -> Self {
        Self::Trap(why.into())
    }
}

impl From<Error> for types::Error {
    fn from(error: Error) -> Self {
        // The message does not repeat what the kind says.
        let (kind, message) = match &error {
            Error::Invalid(why) => (ErrorKind::Invalid, why.to_string()),
            Error::Denied(why) => (ErrorKind::Denied, why.to_string()),
            Error::Limit(why) => (ErrorKind::Limit, why.to_string()),
            Error::Unavailable(why) => (ErrorKind::Unavailable, why.to_string()),
            Error::NotHeld(why) => (ErrorKind::NotHeld, why.to_string()),
            Error::Stage(why) => (ErrorKind::Stage, why.to_string()),
            Error::Corrupt(why) => (ErrorKind::Corrupt, why.to_string()),
        };
        Self { kind, message, transient: error.is_transient(), may_have_happened: error.may_have_happened() }
    }
}

impl From<lock::Wait> for Wait {
    fn from(wait: lock::Wait) -> Self {
        match wait {
            lock::Wait::None => Self::None,
            lock::Wait::UpTo(time) => Self::UpTo(Duration::from_millis(time)),
            lock::Wait::Forever => Self::Forever,
        }
    }
}

impl From<lock::Target> for Target {
    fn from(target: lock::Target) -> Self {
        match target {
            lock::Target::One(name) => Self::One(name),
            lock::Target::All(names) => Self::All(names),
            lock::Target::Read(name) => Self::Read(name),
            lock::Target::Write(name) => Self::Write(name),
            lock::Target::Permit(lock::Semaphore { name, permits }) => Self::Permit { name, permits },
        }
    }
}

impl lock::Options {
    /// Fills in what the guest leaves to the platform.
    pub(super) fn complete(&self, default_lease: Option<Duration>) -> LockOptions {
        let Self { lease, renew, fair, quorum, retry, .. } = *self;
        let lease = Some(expiry(lease).unwrap_or(default_lease));
        lock_contract::Options { lease, renew, fair, quorum, retry: time(retry) }.into()
    }
}

impl cache::Options {
    pub(super) fn is_default(&self) -> bool {
        let Self { version, expire, herd, identity, serializer, compressor, extension } = self;
        matches!((version, expiry(*expire), herd, extension), (None, None, cache::Herd::Default, None))
            && [identity, serializer, compressor].iter().all(|stage| matches!(stage, cache::Stage::Default))
    }

    /// The options that the guest does not leave to the platform.
    pub(super) fn into_settings(self) -> CacheSettings {
        let herd = match self.herd {
            cache::Herd::Default => None,
            cache::Herd::Off => Some(None),
            cache::Herd::On(herd) => Some(Some(Herd {
                herd_timeout: Duration::from_millis(herd.herd_timeout),
                extend_timeout: Duration::from_millis(herd.extend_timeout),
            })),
        };
        let [identity, serializer, compressor] = [self.identity, self.serializer, self.compressor].map(stage);
        let (version, expire) = (self.version, expiry(self.expire));
        CacheSettings { expire, herd, identity, serializer, compressor, version, ..CacheSettings::default() }
    }
}

impl From<Ttl> for cache::TimeToLive {
    fn from(ttl: Ttl) -> Self {
        match ttl {
            Ttl::Absent => Self::Absent,
            Ttl::Persistent => Self::Persistent,
            Ttl::Remaining(time) => Self::Remaining(millis(time)),
        }
    }
}

impl From<ValueForm> for cache::ValueForm {
    fn from(form: ValueForm) -> Self {
        match form {
            ValueForm::Any => Self::Any,
            ValueForm::Json => Self::Json,
            ValueForm::Bytes => Self::Bytes,
        }
    }
}

impl From<Filling> for cache::Filling {
    fn from(filling: Filling) -> Self {
        match filling {
            Filling::Stored => Self::Stored,
            Filling::Outdated => Self::Outdated,
            Filling::WithoutStore => Self::WithoutStore,
        }
    }
}

impl From<cache::Change> for CborChange {
    fn from(change: cache::Change) -> Self {
        match change {
            cache::Change::Keep => Self::Keep,
            cache::Change::Set(value) => Self::Set(value.into()),
            cache::Change::Delete => Self::Delete,
            cache::Change::Touch => Self::Touch,
            cache::Change::Increment(by) => Self::Increment(by),
        }
    }
}

impl From<cache::Rate> for Rate {
    fn from(cache::Rate { count, period, capacity }: cache::Rate) -> Self {
        Self::new(count, Duration::from_millis(period)).capacity(capacity)
    }
}

impl From<cache::Operation> for CborOperation {
    fn from(operation: cache::Operation) -> Self {
        match operation {
            cache::Operation::Touch => Self::Touch,
            cache::Operation::Increment(by) => Self::Increment(by),
            cache::Operation::SetIfAbsent(value) => Self::SetIfAbsent(value.into()),
        }
    }
}

impl From<Applied> for cache::Applied {
    fn from(applied: Applied) -> Self {
        match applied {
            Applied::Done => Self::Done,
            Applied::Sum(sum) => Self::Sum(sum),
            Applied::Skipped => Self::Skipped,
        }
    }
}

impl From<cache::LimitAction> for LimitAction {
    fn from(action: cache::LimitAction) -> Self {
        match action {
            cache::LimitAction::Take(cost) => Self::Take(cost),
            cache::LimitAction::Peek(cost) => Self::Peek(cost),
            cache::LimitAction::Reset => Self::Reset,
        }
    }
}

impl From<Decision> for cache::LimitOutcome {
    fn from(Decision { allowed, remaining, retry_after, full_after }: Decision) -> Self {
        Self {
            decision: cache::Decision { allowed, remaining, retry_after: millis(retry_after) },
            full_after: millis(full_after),
        }
    }
}

pub(super) fn time(time: Option<types::Milliseconds>) -> Option<Duration> {
    time.map(Duration::from_millis)
}

/// `None` if the platform decides.
#[allow(clippy::option_option, reason = "the inner one is how the library says \"never\"")]
fn expiry(expiry: types::Expiry) -> Option<Option<Duration>> {
    match expiry {
        types::Expiry::Default => None,
        types::Expiry::Never => Some(None),
        types::Expiry::After(time) => Some(Some(Duration::from_millis(time))),
    }
}

/// `None` if the platform decides.
fn stage(stage: cache::Stage) -> Option<StageChoice> {
    match stage {
        cache::Stage::Default => None,
        cache::Stage::None => Some(StageChoice::None),
        cache::Stage::Named(name) => Some(StageChoice::Named(name)),
    }
}
