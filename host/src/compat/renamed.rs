//! Former names and paths of public items.
//!
//! Each module with such items re-exports its part of this file. Required trait methods keep their names, because implementations of the
//! trait could not use an alias.

use crate::cache::Caches;
use crate::error::Error;
use crate::lock::{HeldLock, Locks};
use crate::names::{LockKeys, LockMode, LockType, Prefix};
use crate::store::{Notification, Watch};

impl Locks {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `wait_idle`")]
    pub async fn settled(&self) {
        self.wait_idle().await;
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `inspect`")]
    pub async fn look(&self, name: &str) -> Result<Vec<HeldLock>, Error> {
        self.inspect(name).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `inspect_type`")]
    pub async fn look_at(&self, name: &str, form: LockType) -> Result<Option<HeldLock>, Error> {
        self.inspect_type(name, form).await
    }
}

impl HeldLock {
    #[doc(hidden)]
    #[must_use]
    #[deprecated(since = "0.1.0", note = "renamed to `lock_type`")]
    pub fn form(&self) -> LockType {
        self.lock_type()
    }
}

impl Caches {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `wait_idle`")]
    pub async fn settled(&self) {
        self.wait_idle().await;
    }
}

#[cfg(feature = "component")]
impl crate::runtime::Runtime {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `wait_idle`")]
    pub async fn shutdown(&self) {
        self.wait_idle().await;
    }
}

impl Watch {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `next`")]
    pub async fn heard(&mut self) -> Notification {
        self.next().await
    }
}

impl LockKeys {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `for_type`")]
    pub fn whole(prefix: &Prefix, name: &str, form: LockType) -> Result<Self, Error> {
        Self::for_type(prefix, name, form)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "renamed to `with_mode`")]
    pub fn shared(prefix: &Prefix, name: &str, share: LockMode) -> Result<Self, Error> {
        Self::with_mode(prefix, name, share)
    }

    #[doc(hidden)]
    #[must_use]
    #[deprecated(since = "0.1.0", note = "renamed to `discovery_key`")]
    pub fn trace(&self) -> &str {
        self.discovery_key()
    }

    #[doc(hidden)]
    #[must_use]
    #[deprecated(since = "0.1.0", note = "renamed to `from_discovery_key`")]
    pub fn of_trace(prefix: &Prefix, key: &str) -> Option<Self> {
        Self::from_discovery_key(prefix, key)
    }
}

pub(crate) mod cache {
    #[deprecated(since = "0.1.0", note = "renamed to `EntryDetails`")]
    pub type EntryAbout = crate::cache::EntryDetails;
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub type CacheOptions = crate::compat::caches::CacheOptions;
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub type CachePolicy = crate::compat::caches::CachePolicy;
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub type Pins = crate::compat::caches::Pins;
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub type Tuning = crate::compat::caches::Tuning;
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub type Resilience = crate::compat::caches::Resilience;
}

pub(crate) mod clock {
    #[deprecated(since = "0.1.0", note = "renamed to `Millis`")]
    pub type Span = crate::clock::Millis;
}

pub(crate) mod envelope {
    #[deprecated(since = "0.1.0", note = "renamed to `EntryHeader`")]
    pub type Head = crate::envelope::EntryHeader;
    #[deprecated(since = "0.1.0", note = "renamed to `PayloadKind`")]
    pub type Holds = crate::envelope::PayloadKind;
    #[deprecated(since = "0.1.0", note = "renamed to `EntryOrigin`")]
    pub type Peek = crate::envelope::EntryOrigin;
}

pub(crate) mod error {
    #[deprecated(since = "0.1.0", note = "renamed to `UnavailableReason`")]
    pub type Outage = crate::error::UnavailableReason;
}

pub(crate) mod lock {
    pub use crate::compat::locks::{RwLock, Semaphore};

    #[deprecated(since = "0.1.0", note = "renamed to `BreakOutcome`")]
    pub type Broken = crate::lock::BreakOutcome;
    #[deprecated(since = "0.1.0", note = "renamed to `LockType`")]
    pub type Form = crate::lock::LockType;
    #[deprecated(since = "0.1.0", note = "renamed to `HolderAccess`")]
    pub type Part = crate::lock::HolderAccess;
    #[deprecated(since = "0.1.0", note = "renamed to `HolderInfo`")]
    pub type SeenHolder = crate::lock::HolderInfo;
}

pub(crate) mod names {
    #[deprecated(since = "0.1.0", note = "renamed to `LockType`")]
    pub type Form = crate::names::LockType;
    #[deprecated(since = "0.1.0", note = "renamed to `LockMode`")]
    pub type Share = crate::names::LockMode;
}

pub(crate) mod stage {
    #[deprecated(since = "0.1.0", note = "renamed to `MaybeReady`")]
    pub type Work<'a, T> = crate::stage::MaybeReady<'a, T>;
}

pub(crate) mod store {
    pub use crate::compat::store::open;
    pub use crate::store::{InvalidationListener as Mirror, ReplicaPoll as Survey};

    #[deprecated(since = "0.1.0", note = "renamed to `MAX_HOLDERS`")]
    pub const MOST_SEEN: usize = crate::store::MAX_HOLDERS;
    #[deprecated(since = "0.1.0", note = "renamed to `INVALIDATION_RETENTION`")]
    pub const REMEMBERED: std::time::Duration = crate::store::INVALIDATION_RETENTION;
    #[deprecated(since = "0.1.0", note = "renamed to `ClaimRelease`")]
    pub type Abandoning<'a> = crate::store::ClaimRelease<'a>;
    #[deprecated(since = "0.1.0", note = "renamed to `ClaimRequest`")]
    pub type Bid = crate::store::ClaimRequest;
    #[deprecated(since = "0.1.0", note = "renamed to `BreakOutcome`")]
    pub type Broken = crate::store::BreakOutcome;
    #[deprecated(since = "0.1.0", note = "renamed to `ReplicaAcks`")]
    pub type Copies = crate::store::ReplicaAcks;
    #[deprecated(since = "0.1.0", note = "renamed to `FillRequest`")]
    pub type Filling = crate::store::FillRequest;
    #[deprecated(since = "0.1.0", note = "renamed to `LeaseStatus`")]
    pub type Holding = crate::store::LeaseStatus;
    #[deprecated(since = "0.1.0", note = "renamed to `HolderAccess`")]
    pub type Part = crate::store::HolderAccess;
    #[deprecated(since = "0.1.0", note = "renamed to `ClaimRenewal`")]
    pub type Prolonging<'a> = crate::store::ClaimRenewal<'a>;
    #[deprecated(since = "0.1.0", note = "renamed to `QueueMode`")]
    pub type Queueing = crate::store::QueueMode;
    #[deprecated(since = "0.1.0", note = "renamed to `ReleaseOutcome`")]
    pub type Released = crate::store::ReleaseOutcome;
    #[deprecated(since = "0.1.0", note = "renamed to `WriteCondition`")]
    pub type Replaces = crate::store::WriteCondition;
    #[deprecated(since = "0.1.0", note = "renamed to `HolderInfo`")]
    pub type SeenHolder = crate::store::HolderInfo;
    #[deprecated(since = "0.1.0", note = "renamed to `LockInfo`")]
    pub type Sighting = crate::store::LockInfo;
    #[deprecated(since = "0.1.0", note = "renamed to `StaleValue`")]
    pub type Stale = crate::store::StaleValue;
    #[deprecated(since = "0.1.0", note = "renamed to `ClaimOutcome`")]
    pub type Standing = crate::store::ClaimOutcome;
    #[deprecated(since = "0.1.0", note = "renamed to `TagVersion`")]
    pub type Tagged = crate::store::TagVersion;
    #[deprecated(since = "0.1.0", note = "renamed to `TagRequest`")]
    pub type Tagging = crate::store::TagRequest;
    #[deprecated(since = "0.1.0", note = "renamed to `AcquireRequest`")]
    pub type Ticket = crate::store::AcquireRequest;
    #[deprecated(since = "0.1.0", note = "renamed to `Notification`")]
    pub type Word = crate::store::Notification;
}

pub(crate) mod store_browse {
    #[deprecated(since = "0.1.0", note = "renamed to `ScannedDetails`")]
    pub type About = crate::store::browse::ScannedDetails;
    #[deprecated(since = "0.1.0", note = "renamed to `ScannedEntry`")]
    pub type Seen = crate::store::browse::ScannedEntry;
    #[deprecated(since = "0.1.0", note = "renamed to `ScanCallback`")]
    pub type Told<'a> = crate::store::browse::ScanCallback<'a>;
}

#[cfg(feature = "component")]
pub(crate) mod guest {
    pub use crate::runtime::former_rights::Quotas;
}

/// What the root of the crate had besides.
pub(crate) mod root {
    pub use crate::lock::Lock;
    #[cfg(feature = "component")]
    pub use crate::runtime::GuestLimits;
}
