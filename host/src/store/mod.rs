//! Stores of locks and cache entries: open one with [`StoreBuilder`].
//!
//! [`Store`] is an interface of whole operations rather than of Redis commands: those on locks ([`LockStore`]) and those on entries
//! ([`EntryStore`]). Every store passes the same behaviour suite (`tests/tests/all/store_suite/`), so locks and caches need not know which one
//! they use.
//!
//! All operations promise:
//! - They end within the store's time-outs, with [`Error::Unavailable`] if the store did not answer. The request may or may not have been
//!   carried out then. Operations that are safe to repeat are first repeated once over a new connection.
//!   An operation that waits behind others of this process, while the store answers those, has its time afterwards.
//! - They can be dropped at any await. The request may or may not be carried out then.
//! - Times to live run on the store's clock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::error::Error;

pub mod address;
pub mod browse;
mod entries;
pub(crate) mod home;
mod inspect;
mod locks;
pub mod memory;
mod notifications;
mod open;
#[cfg(feature = "redis")]
mod redis;
pub(crate) mod renewal_thread;
mod replicas;
pub(crate) mod sending;
pub(crate) mod swept;
mod token;
pub mod unreliable;

#[doc(inline)]
pub use crate::clock::Millis;
#[doc(inline)]
pub use crate::envelope::{Claim, Generation, Tag, TagState};
#[doc(inline)]
pub use crate::names::{LockKeys, LockMode};
pub use crate::rate::TakeRequest;
pub use entries::{
    ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Counter, DiscardRequest, Entry, EntryStore, FillRequest,
    INVALIDATION_RETENTION, IncrementRequest, Presence, ReadLimit, ReadOutcome, Replacement, StaleValue, SwapRequest, TagRequest,
    TagVersion, TouchOutcome, TouchRequest, Ttl, WriteCondition,
};
pub use inspect::{BreakOutcome, Fingerprint, HolderAccess, HolderInfo, LockInfo, LockSelection, MAX_HOLDERS};
use locks::already_released;
pub use locks::{
    AcquireRequest, Adopted, Attempt, AttemptAll, LeaseStatus, LockStore, QueueMode, Release, ReleaseOutcome, Renewal,
};
pub(crate) use locks::{check_adoptable, is_forgotten_release};
pub use notifications::{InvalidationListener, Notification, Tracking, Watch};
pub use open::{StoreBuilder, StoreOptions};
pub use replicas::{Confirmation, Demand, Quorum, ReplicaAcks, ReplicaPoll, Replicas, Route};
pub use token::Token;

/// The future of a store's answer.
pub type Reply<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// A store of locks and cache entries.
///
/// No method of the three traits has a default, so a store cannot leave out an operation by mistake. A store that wraps another
/// one passes each request on whole.
pub trait Store: LockStore + EntryStore + fmt::Debug + 'static {
    /// The store's address, without its password, for errors and logs.
    fn address(&self) -> &str;

    /// Checks that the store can be reached and takes writes.
    fn check(&self) -> Reply<'_, ()>;

    /// The store's replicas, which confirm locks. `None` for a store that cannot have any.
    fn replicas(&self) -> Option<&dyn Replicas>;

    /// The runtime that renews the leases and claims of a holder on the runtime `holder`, and releases what that holder leaves behind.
    /// If it is the same one, a holder that blocks or ends its runtime stops its own renewals.
    fn renewal_runtime(&self, holder: &Handle) -> Handle;

    /// The same store with connections that only renew or release leases and claims, for such a request about `key`. It is the
    /// same one for all keys. `None`: use this store, for example because connecting takes longer than `patience`.
    fn renewal_store<'a>(&'a self, key: &'a str, patience: Duration) -> BoxFuture<'a, Option<&'a dyn Store>>;

    /// The same store for the reads of a scan, whose requests do not count as uses of their keys when a server chooses what to evict.
    /// `None`: use this store.
    fn untouching_store(&self) -> Option<Arc<dyn Store>>;

    /// The eviction policy of a server on which those requests count nevertheless. The store logs a warning with it at the first scan
    /// that reads entries, unless this was called before.
    fn eviction_by_scans(&self) -> Reply<'_, Option<String>>;

    /// The `maxmemory-policy` of a server, such as `allkeys-lru`, because of which the store refuses locks. `None` for a store that evicts
    /// no locks, does not tell, or [is allowed to](StoreBuilder::allow_lock_eviction).
    fn eviction_of_locks(&self) -> Reply<'_, Option<String>>;

    /// How long a reply may take. An acquire ends at most this long after its time limit. `None`: it waits for each answer.
    fn response_timeout(&self) -> Option<Duration>;

    /// Where a key is kept, as far as this process knows. Sends nothing.
    fn locate(&self, key: &str) -> KeyLocation;

    /// This process's estimate of the store's clock, in milliseconds since 1970.
    fn now(&self) -> u64;
}

/// Where a key is kept. The default is for a store without servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyLocation {
    /// A number that is equal for keys on one server. Leases on different servers are renewed by separate calls, so that a silent
    /// server delays only its own.
    pub server: usize,
    /// A number that is equal for locks that [`LockStore::attempt_all`] can take in one step.
    pub slot: u16,
    /// Whether one operation can use this key and any other at the moment. Only then are [`SwapRequest::if_held`],
    /// [`FillRequest::if_current`] and [`DiscardRequest::unless_current`] of use.
    pub has_all_keys: bool,
    /// When the server was last started again, at the latest, if this process has noticed that. It explains the loss of a lock.
    pub restarted_at: Option<Instant>,
}
