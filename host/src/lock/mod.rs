//! Locks that exclude each other across processes, machines and languages.
//!
//! A lock is one key of the store that holds a secret token, so it also excludes other programs that lock the same key. Decisions
//! (how an acquire waits, how long a lease lasts, when it is renewed) are pure functions of what happened and when, and the rest
//! of this module performs them.
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use bellwether::Locks;
//! use bellwether::store::memory::MemoryStore;
//!
//! # async fn write_report(fence: u64) {}
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), bellwether::Error> {
//! let locks = Locks::new(Arc::new(MemoryStore::new()));
//!
//! // Waits until the lock is free. The lease is renewed for as long as the guard lives.
//! let guard = locks.lock("nightly report").acquire().await?;
//! // Stops the work if the lock is lost. The fence goes along with every write, so that the receiver can refuse a late one.
//! guard.while_held(write_report(guard.fence())).await?;
//! guard.release().await?;
//!
//! // None if others still hold the lock after 10 s.
//! let urgent = locks.lock("nightly report").lease(Duration::from_secs(60)).fair(true);
//! if let Some(guard) = urgent.acquire_within(Duration::from_secs(10)).await? {
//!     guard.release().await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Locks::read_lock`], [`Locks::write_lock`], [`Locks::permit`] and [`Locks::multi_lock`] work in the same way.
//! [`LockHandle::options`] and [`LockHandle::acquire_with`] take options and waits as values, for example from a configuration.

use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;

use tokio::runtime::Handle;
use tracing::Instrument;

use self::background::Background;
use self::class::{ClassMember, Classes};
use self::lease::held::HeldState;
use self::lease::watchdog::Watchdog;
use self::long_wait::LockWaiter;
use self::options::{HandoffLease, ValidatedOptions};
use self::owner::Owner;
use self::wait_queue::WaitQueues;
use self::wait_reason::RetryError;
use crate::error::{Error, Invalid};
use crate::names::{KeyPrefixes, LockKeys, LockMode, Prefix};
use crate::spans::{self, ErrorType as _, step_span};
use crate::store::{AcquireRequest, Store, Token};
use crate::telemetry::long_wait::{MentionedNames, watch};
use crate::util::weak_set::WeakSet;

pub use crate::account::Caller;
#[doc(inline)]
pub use crate::clock::Wait;
#[doc(inline)]
pub use crate::names::{Holder, LockType};
pub use crate::store::{BreakOutcome, Fingerprint, HolderAccess, HolderInfo};
#[doc(inline)]
pub use crate::store::{Confirmation, Quorum};

mod acquire;
mod background;
mod class;
#[doc(hidden)]
pub mod contract;
mod guard;
mod handle;
mod inspect;
mod lease;
mod leftovers;
mod long_wait;
pub mod metrics;
mod multi;
mod options;
// Only the calls of guests have deadlines.
#[cfg(any(feature = "component", test))]
pub(crate) mod overload;
#[cfg(feature = "component")]
pub(crate) mod own_holds;
mod owner;
mod quorum;
mod stake;
#[cfg(test)]
mod tests;
mod time_limit;
mod wait_queue;
mod wait_reason;

pub use class::{BoxFuture, Hold, LockClass, MAX_NOTE, Request};
pub use guard::{Guard, LockHolder};
pub use handle::LockHandle;
pub use inspect::HeldLock;
pub use lease::loss::LossReport;
pub use multi::{MultiGuard, MultiLock};
pub use options::{Kind, LockOptions};
pub use wait_reason::WaitReason;

/// The locks of one store. Clones are cheap, and share the work in the background.
#[derive(Debug, Clone)]
#[doc(alias("distributed lock", "mutex"))]
pub struct Locks {
    shared: Arc<Shared>,
    prefix: Arc<Prefix>,
    /// The starts of names that belong to caches.
    cache_keys: KeyPrefixes,
    quorum: Quorum,
    holder: Holder,
    owner: Owner,
    classes: Classes,
    handoff_lease: HandoffLease,
}

/// What all locks of one store share.
#[derive(Debug)]
struct Shared {
    queues: WaitQueues,
    background: Background,
    watchdog: Watchdog,
    long_waits: MentionedNames,
    #[cfg(any(feature = "component", test))]
    loads: overload::Loads,
    /// The holds that [`Locks::break_leftovers`] could take for leftovers.
    long_holds: WeakSet<HeldState>,
}

impl Locks {
    /// The locks of `store`, without a prefix.
    #[must_use]
    pub fn new(store: Arc<dyn Store>) -> Self {
        metrics::describe();
        let queues = WaitQueues::new(store);
        let shared = Shared {
            background: Background::new(queues.clone()),
            queues,
            watchdog: Watchdog::default(),
            long_waits: MentionedNames::default(),
            #[cfg(any(feature = "component", test))]
            loads: overload::Loads::default(),
            long_holds: WeakSet::default(),
        };
        Self {
            shared: Arc::new(shared),
            prefix: Arc::default(),
            cache_keys: KeyPrefixes::default(),
            quorum: Quorum::One,
            holder: Holder::default(),
            owner: Owner::default(),
            classes: Classes::default(),
            handoff_lease: HandoffLease::Full,
        }
    }

    /// The locks of the same store with names under `prefix`, which replaces the previous one.
    #[must_use]
    pub fn with_prefix(&self, prefix: Prefix) -> Self {
        Self { prefix: Arc::new(prefix), ..self.clone() }
    }

    /// The same locks, of which none can have a name with one of these starts. Pass those of each
    /// [`ForeignLayout`](crate::cache::ForeignLayout), so that no lock has the key of an entry. A `Runtime` does that by itself.
    #[must_use]
    pub fn apart_from(&self, key_prefixes: &KeyPrefixes) -> Self {
        Self { cache_keys: self.cache_keys.and(key_prefixes), ..self.clone() }
    }

    /// Sets how many replicas in service have to hold each lock. Default: one, and a majority for a lock of [`Kind::Quorum`].
    #[must_use]
    pub fn with_quorum(&self, quorum: Quorum) -> Self {
        Self { quorum, ..self.clone() }
    }

    /// Sets the label of the holder, which is shown with held locks. Default: `<hostname>:<pid>`.
    #[must_use]
    pub fn with_holder(&self, holder: Holder) -> Self {
        Self { holder, ..self.clone() }
    }

    /// Sets whether an acquire returns only once it has a full lease. It does by default.
    ///
    /// A release grants the lock to the next waiter for a few seconds only, because that waiter may be gone. By default, the
    /// acquire extends this grant to a full lease before it returns, which takes a round trip. While holds are short, it makes
    /// that round trip just before its turn. A holder in the same process gives the full lease with its release.
    ///
    /// With `false`, the acquire always gets a short grant, returns the guard at once, and extends the lease in the background: if
    /// the network fails just then, for longer than the grant, the lock is lost while its holder works. That suits work of a few
    /// milliseconds.
    #[must_use]
    pub fn with_full_lease(&self, full: bool) -> Self {
        let handoff_lease = if full { HandoffLease::Full } else { HandoffLease::Granted };
        Self { handoff_lease, ..self.clone() }
    }

    /// Registers a class of locks, for [`LockHandle::class`].
    ///
    /// # Errors
    /// [`Error::Invalid`] for a name that is taken or not allowed.
    pub fn with_class(&self, name: &str, class: Arc<dyn LockClass>) -> Result<Self, Error> {
        Ok(Self { classes: self.classes.with(name, class)?, ..self.clone() })
    }

    /// How many of the `of` permits of a semaphore are free at the moment. Others may already wait for them.
    ///
    /// # Errors
    /// As of [`LockHandle::check`]; [`Error::Unavailable`] if the store cannot be reached.
    pub async fn available_permits(&self, name: &str, of: u32) -> Result<u32, Error> {
        self.open_permit(name, of, LockOptions::default())?.available().await
    }

    /// Checks the name and the options, and sends nothing.
    pub(crate) fn open_lock(&self, name: &str, mode: LockMode, options: LockOptions) -> Result<Lock, Error> {
        let options = if mode.is_alone() {
            ValidatedOptions::parse(options, self.quorum)?
        } else {
            ValidatedOptions::shared(options, self.quorum)?
        };
        if options.kind() == Kind::Quorum && self.shared.queues.store().replicas().is_none() {
            return Err(Invalid::NoReplicas { store: self.shared.queues.store().address().to_owned() }.into());
        }
        self.open_mode(name, mode, options)
    }

    pub(crate) fn open_permit(&self, name: &str, of: u32, options: LockOptions) -> Result<Lock, Error> {
        self.open_lock(name, LockMode::Permit { of: NonZeroU32::new(of).ok_or(Invalid::NoPermits)? }, options)
    }

    pub(crate) fn put_in_class(&self, lock: Lock, class: &str, note: Option<&str>) -> Result<Lock, Error> {
        if !lock.keys.share().is_alone() {
            let what = "a class for a read-write lock or a semaphore";
            return Err(Invalid::NotYet { what, instead: "use a lock, or leave the class out" }.into());
        }
        Ok(Lock { member: Some(self.classes.member(class, note)?), ..lock })
    }

    fn open_mode(&self, name: &str, mode: LockMode, options: ValidatedOptions) -> Result<Lock, Error> {
        self.check_apart_from_caches(name)?;
        let keys = LockKeys::with_mode(&self.prefix, name, mode)?;
        let (shared, retry_error) = (Arc::clone(&self.shared), Arc::default());
        let demand = options.demand.filter(|_| self.shared.queues.store().replicas().is_some());
        let options = ValidatedOptions { handoff_lease: self.handoff_lease, demand, ..options };
        Ok(Lock { shared, keys, options, holder: self.holder.clone(), owner: self.owner.clone(), member: None, retry_error })
    }

    fn check_apart_from_caches(&self, name: &str) -> Result<(), Invalid> {
        let within = |prefix: &str| Err(Invalid::WithinKeyPrefixes { name: name.to_owned(), prefix: prefix.to_owned() });
        self.cache_keys.start_of(name).map_or(Ok(()), within)
    }

    /// Waits until the background has finished: the releases of guards that were dropped and of acquires that were cancelled, and
    /// the notifications of classes. If an acquire that nobody polls may hold a lock, this also waits until that lock is taken back.
    ///
    /// Await it before the process exits. Otherwise a lock whose release was not finished stays held until its lease ends. Cancel the
    /// acquires that are still polled before that, because a release can hand the lock to one of them.
    pub async fn wait_idle(&self) {
        self.shared.background.wait_idle().await;
    }
}

/// What a [`LockHandle`] stands for: a lock whose name and options are checked. A [`LockClass`] gets one. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Lock {
    shared: Arc<Shared>,
    keys: LockKeys,
    options: ValidatedOptions,
    holder: Holder,
    owner: Owner,
    member: Option<ClassMember>,
    retry_error: Arc<RetryError>,
}

impl Lock {
    /// The lock's name, without the prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.keys.name()
    }

    /// Acquires the lock. `None` if others still hold it when `wait` is over.
    ///
    /// Locks are not re-entrant: a caller that holds the lock waits for itself. A wait of over 10 s is logged as a warning.
    ///
    /// The future can be dropped at any await; a lock that it may have acquired by then is released in the background. If nobody
    /// polls the future for about 3 s, such a lock is released too, and the future begins again at its next poll. While the
    /// store cannot be reached, it retries until `wait` is over. If the first attempt is still under way then, it is awaited, for
    /// at most the store's time-outs.
    ///
    /// The lock is released and tried again while too few replicas hold it. If they still do not when `wait` is over, the result
    /// is an error, or `None` for a lock of [`Kind::Quorum`]. Without a wait, they have about a second.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store or its replicas cannot be reached by the end of `wait`; [`Error::Limit`] if the store is full;
    /// [`Error::Invalid`] outside of a tokio runtime, if the lock's key holds something that is no lock, or if the store has too
    /// few replicas for the quorum.
    pub async fn acquire(&self, wait: Wait) -> Result<Option<Guard>, Error> {
        if let Some(member) = &self.member {
            return self.owner.while_open(Box::pin(member.acquire(self, wait)).as_mut()).await;
        }
        let labels = self.labels();
        let span = step_span!(
            DEBUG,
            "acquire",
            tenant = self.owner.label(),
            lock = self.name(),
            "type" = labels.lock_type(),
            access = labels.access(),
            kind = labels.kind()
        );
        self.owner.charge(1).inspect_err(|why| spans::fail(&span, why.error_type()))?;
        let (waiting, step) = (metrics::AcquireTimer::begin(labels), spans::RunningStep::of(&span));
        let (waiter, acquire) = (LockWaiter { first: self, others: &[] }, pin!(acquire::acquire(self, wait).instrument(span)));
        let outcome = self.owner.while_open(pin!(watch(waiter, waiting.began, acquire))).await;
        waiting.end(&outcome);
        step.end(&outcome);
        outcome
    }

    /// See [`LockHandle::waiting_for`].
    fn waiting_for(&self) -> Option<WaitReason> {
        self.retry_error.get().map(WaitReason::Store).or_else(|| self.shared.queues.wait_reason(&self.keys))
    }

    fn request(&self, token: Token) -> AcquireRequest {
        AcquireRequest { token, lease: self.options.lease, kept: self.options.place_ttl }
    }

    /// The labels for metrics and spans.
    fn labels(&self) -> metrics::Labels {
        metrics::Labels { mode: self.keys.share(), kind: self.options.kind(), among_several: self.options.among_several }
    }

    /// How many permits are free. A lock that is no semaphore has one.
    pub(crate) async fn available(&self) -> Result<u32, Error> {
        let permits = if let LockMode::Permit { of } = self.keys.share() { of.get() } else { 1 };
        self.owner.charge(1)?;
        Ok(permits.saturating_sub(self.shared.queues.store().count_holders(&self.keys, permits).await?))
    }

    /// See [`LockHandle::adopt`].
    async fn adopt(&self, token: &str) -> Result<Guard, Error> {
        self.owner.charge(1)?;
        let guard = acquire::adopt(self, &Token::parse(token)?).await?;
        match &self.member {
            None => Ok(guard),
            Some(member) => member.begin(guard).await,
        }
    }
}

/// The runtime on which a guard is released if it is dropped outside of one.
fn runtime() -> Result<Handle, Error> {
    Handle::try_current().map_err(|_| Invalid::NoRuntime.into())
}
