//! Locks as `wit/lock.wit` describes them: one type for the locks of all targets, and one for their guards.
//!
//! The host calls them for guests, and the SDK for the native tests of guests.

#![allow(missing_docs, clippy::missing_errors_doc, reason = "the WIT documents each item under the same name")]

use std::slice;
use std::time::Duration;

use super::{Guard, Kind, Lock, LockHolder, LockOptions, Locks, LossReport, MultiGuard, MultiLock};
use crate::clock::Wait;
use crate::error::{Denied, Error, Invalid, LossReason, Right};
use crate::names::LockMode;
use crate::units::show_time;

#[derive(Debug, Clone)]
pub enum Target {
    One(String),
    All(Vec<String>),
    Read(String),
    Write(String),
    Permit { name: String, permits: u32 },
}

#[derive(Debug, Clone, Copy)]
pub struct Class<'a> {
    pub name: &'a str,
    pub note: Option<&'a str>,
}

/// What a guest has chosen. `None` leaves an option to the platform.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    pub lease: Option<Option<Duration>>,
    pub renew: Option<bool>,
    pub fair: Option<bool>,
    pub quorum: Option<bool>,
    pub retry: Option<Duration>,
}

impl From<Options> for LockOptions {
    /// The defaults of `renew` and `retry` follow the lease, so that any lease works without them.
    fn from(Options { lease, renew, fair, quorum, retry }: Options) -> Self {
        let default = Self::default();
        let default = match lease {
            None => default,
            Some(None) => default.no_lease(),
            Some(Some(lease)) => default.lease(lease).retry((lease / 2).clamp(Duration::from_millis(1), default.retry)),
        };
        Self {
            kind: quorum.map_or(default.kind, |quorum| if quorum { Kind::Quorum } else { Kind::Simple }),
            lease: default.lease,
            renew: renew.unwrap_or(default.renew),
            fair: fair.unwrap_or(default.fair),
            retry: retry.unwrap_or(default.retry),
        }
    }
}

/// The longest lease of a guest, unless its platform sets another.
pub const DEFAULT_MAX_LEASE: Duration = Duration::from_hours(30 * 24);

/// Refuses a lease that a guest may not have.
pub fn check_lease(lease: Duration, max_lease: Duration) -> Result<(), Denied> {
    if lease <= max_lease {
        return Ok(());
    }
    let what = format!("a lease of {}, over the `max_lease` of {},", show_time(lease), show_time(max_lease));
    Err(Denied::NotGranted { right: Right::Lease, what })
}

/// A lock of any target.
#[derive(Debug)]
pub enum AnyLock {
    OneName(Lock),
    ManyNames(MultiLock),
}

/// The guard of such a lock.
#[derive(Debug)]
pub enum AnyGuard {
    OneName(Guard),
    ManyNames(MultiGuard),
}

/// Evaluates an expression for the guard of either type.
macro_rules! either {
    ($any:expr, $guard:ident => await $future:expr) => {
        match $any {
            AnyGuard::OneName($guard) => $future.await,
            // Boxed, so that the usual call does not reserve room for this future.
            AnyGuard::ManyNames($guard) => Box::pin($future).await,
        }
    };
    ($any:expr, $guard:ident => $expression:expr) => {
        match $any {
            AnyGuard::OneName($guard) => $expression,
            AnyGuard::ManyNames($guard) => $expression,
        }
    };
}

impl Target {
    #[must_use]
    pub fn names(&self) -> &[String] {
        match self {
            Self::One(name) | Self::Read(name) | Self::Write(name) | Self::Permit { name, .. } => slice::from_ref(name),
            Self::All(names) => names,
        }
    }
}

impl AnyLock {
    pub fn open(locks: &Locks, target: &Target, class: Option<Class<'_>>, options: LockOptions) -> Result<Self, Error> {
        let lock = match target {
            Target::One(name) => locks.open_lock(name, LockMode::Alone, options),
            Target::Read(name) => locks.open_lock(name, LockMode::Reader, options),
            Target::Write(name) => locks.open_lock(name, LockMode::Writer, options),
            Target::Permit { name, permits } => locks.open_permit(name, *permits, options),
            Target::All(_) if class.is_some() => return Err(needs_one_name("a class")),
            Target::All(names) => return MultiLock::open(locks, names, options).map(Self::ManyNames),
        }?;
        match class {
            Some(Class { name, note }) => locks.put_in_class(lock, name, note).map(Self::OneName),
            None => Ok(Self::OneName(lock)),
        }
    }

    pub async fn acquire(&self, wait: Wait) -> Result<Option<AnyGuard>, Error> {
        Ok(match self {
            Self::OneName(lock) => lock.acquire(wait).await?.map(AnyGuard::OneName),
            // Boxed, so that the usual call does not reserve room for this future.
            Self::ManyNames(lock) => Box::pin(lock.acquire(wait)).await?.map(AnyGuard::ManyNames),
        })
    }

    pub async fn available(&self) -> Result<u32, Error> {
        match self {
            Self::OneName(lock) => lock.available().await,
            Self::ManyNames(_) => Err(needs_one_name("`available`")),
        }
    }

    pub async fn adopt(&self, token: &str) -> Result<AnyGuard, Error> {
        match self {
            Self::OneName(lock) => lock.adopt(token).await.map(AnyGuard::OneName),
            Self::ManyNames(_) => Err(needs_one_name("a hand-over")),
        }
    }
}

impl AnyGuard {
    pub(crate) fn holder(&self) -> &dyn LockHolder {
        either!(self, guard => guard)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.parts().iter().map(Guard::name)
    }

    #[cfg(feature = "component")]
    pub(crate) fn class(&self) -> Option<&str> {
        let Self::OneName(guard) = self else { return None };
        guard.class.as_deref()
    }

    pub(super) fn parts(&self) -> &[Guard] {
        match self {
            Self::OneName(guard) => slice::from_ref(guard),
            Self::ManyNames(guard) => &guard.guards,
        }
    }

    /// The name of one of its locks.
    #[must_use]
    pub fn name(&self) -> &str {
        self.names().next().unwrap_or_default()
    }

    #[must_use]
    pub fn fence(&self) -> u64 {
        either!(self, guard => guard.fence())
    }

    #[must_use]
    pub fn loss(&self) -> Option<LossReport> {
        either!(self, guard => guard.loss())
    }

    pub async fn extend(&self, by: Duration) -> Result<(), Error> {
        either!(self, guard => await guard.extend(by))
    }

    pub async fn renew(&self) -> Result<(), Error> {
        either!(self, guard => await guard.renew())
    }

    pub async fn remaining(&self) -> Result<Option<Duration>, Error> {
        either!(self, guard => await guard.remaining())
    }

    pub async fn lost(&self) -> LossReason {
        either!(self, guard => await guard.lost())
    }

    pub async fn release(&self) -> Result<(), Error> {
        either!(self, guard => await guard.release())
    }

    pub async fn hand_over(&self) -> Result<String, Error> {
        match self {
            Self::OneName(guard) => guard.hand_over().await,
            Self::ManyNames(_) => Err(needs_one_name("a hand-over")),
        }
    }
}

/// What the host needs to apply a guest's grant.
#[cfg(feature = "component")]
impl AnyLock {
    /// Each name once. A lock and its guard each use as much quota as that many locks of one name.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.parts().iter().map(Lock::name)
    }

    pub(super) fn parts(&self) -> &[Lock] {
        match self {
            Self::OneName(lock) => slice::from_ref(lock),
            Self::ManyNames(lock) => &lock.locks,
        }
    }

    pub(crate) fn class(&self) -> Option<&str> {
        let Self::OneName(lock) = self else { return None };
        Some(&lock.member.as_ref()?.name)
    }

    /// The same lock, whose class is told about this caller. `None` if it has no class.
    pub(crate) fn for_caller(&self, caller: &super::Caller) -> Option<Self> {
        let Self::OneName(lock @ Lock { member: Some(_), .. }) = self else { return None };
        let mut lock = lock.clone();
        lock.member.as_mut()?.caller = Some(caller.clone());
        Some(Self::OneName(lock))
    }
}

fn needs_one_name(what: &'static str) -> Error {
    Invalid::NeedsOneName { what }.into()
}
