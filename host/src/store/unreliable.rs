//! A store that fails on purpose, to test what programs do then.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use tokio::runtime::Handle;

use super::browse::{Browse, ScanCallback};
use super::memory::MemoryStore;
use super::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Counter,
    DiscardRequest, Entry, EntryStore, FillRequest, Fingerprint, IncrementRequest, InvalidationListener, KeyLocation,
    LeaseStatus, LockInfo, LockSelection, LockStore, QueueMode, ReadLimit, ReadOutcome, Release, ReleaseOutcome, Renewal,
    Replicas, Reply, Store, SwapRequest, TagRequest, TagVersion, TakeRequest, Token, TouchOutcome, TouchRequest, Tracking, Ttl,
    Watch,
};
use crate::clock::Millis;
use crate::envelope::{Tag, has_no_value};
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::glob::Glob;
use crate::names::LockKeys;

#[cfg(test)]
mod faults;
#[cfg(test)]
mod fleet;

#[cfg(test)]
pub(crate) use faults::Fault;

const ADDRESS: &str = "unreliable:";

/// A request to a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum Request {
    /// Takes a lock, or a place in its queue.
    #[display("acquires a lock")]
    Acquire,
    /// Extends, renews or checks a lock that is held.
    #[display("checks a lock that it holds")]
    Hold,
    /// Releases a lock.
    #[display("releases a lock")]
    Release,
    /// Reads entries, or claims one.
    #[display("reads from a cache")]
    Read,
    /// Writes, deletes or invalidates entries.
    #[display("writes to a cache")]
    Write,
}

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// It is carried out.
    Done,
    /// It is not carried out, because the store is away.
    Away,
    /// It is carried out after this time.
    Late(Duration),
    /// The lock was lost: others can have it, and its holder learns that. Other requests are carried out.
    LockLost,
}

/// A store in memory that fails as a function says, to test what programs do then.
///
/// ```
/// use std::sync::Arc;
///
/// use bellwether::runtime::StoreChoice;
/// use bellwether::store::unreliable::{Fate, Request, UnreliableStore};
/// use bellwether::{Error, Runtime};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Error> {
/// let store = UnreliableStore::new(|_number, request| if request == Request::Write { Fate::Away } else { Fate::Done });
/// let runtime = Runtime::builder().store(StoreChoice::Opened(Arc::new(store))).build().await?;
/// let pages = runtime.caches().cache("pages").open()?;
/// assert_eq!(pages.get::<u32>("home").await?, None);
/// assert!(matches!(pages.set("home", &1, None).await, Err(Error::Unavailable(_))));
/// # Ok(()) }
/// ```
#[derive(derive_more::Debug)]
#[debug("UnreliableStore({requests:?})")]
pub struct UnreliableStore {
    pub(crate) inner: Arc<MemoryStore>,
    requests: AtomicU64,
    fate: Box<dyn Fn(u64, Request) -> Fate + Send + Sync>,
    #[cfg(test)]
    pub(crate) faults: faults::Faults,
}

impl UnreliableStore {
    /// An empty store. `fate` decides what happens to a request, by its number from 0 and by what it does.
    ///
    /// It can be called on the thread that renews all leases, so it must not block: return [`Fate::Late`] for a delay.
    pub fn new(fate: impl Fn(u64, Request) -> Fate + Send + Sync + 'static) -> Self {
        Self {
            inner: Arc::new(MemoryStore::new()),
            requests: AtomicU64::new(0),
            fate: Box::new(fate),
            #[cfg(test)]
            faults: faults::Faults::default(),
        }
    }

    /// How many requests there have been.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    /// Frees a lock for others, and answers its holder.
    async fn lose(&self, lock: &LockKeys, token: &Token) -> Result<LeaseStatus, Error> {
        self.inner.release(lock, Release::of(token)).await.map(|_| LeaseStatus::No)
    }

    /// Delays, fails or performs the next request. `if_lost` takes the place of `done` if the lock was lost.
    async fn send<T>(&self, op: Op, done: impl Future<Output = T>, if_lost: Option<BoxFuture<'_, T>>) -> Result<T, Error> {
        match ((self.fate)(self.requests.fetch_add(1, Relaxed), op.request()), if_lost) {
            (Fate::Away, _) => return Err(away_error()),
            (Fate::LockLost, Some(lost)) => return Ok(lost.await),
            (Fate::Late(by), _) => tokio::time::sleep(by).await,
            (Fate::Done | Fate::LockLost, _) => {}
        }
        #[cfg(test)]
        let answer = self.faults.apply(op, done).await?;
        #[cfg(not(test))]
        let answer = done.await;
        Ok(answer)
    }
}

fn away_error() -> Error {
    let why = UnavailableReason::Unreachable("this test has switched it off".to_owned());
    Unavailable { store: ADDRESS.to_owned(), why }.into()
}

/// The operations of a store, in more detail than [`Request`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Op {
    Attempt,
    AttemptAll,
    Adopt,
    Watch,
    Release,
    Extend,
    Renew,
    Holding,
    Inspect,
    Break,
    Claim,
    Fill,
    GetMany,
    WatchEntry,
    PutPlaceholder,
    Swap,
    OtherRead,
    OtherWrite,
}

impl Op {
    fn request(self) -> Request {
        match self {
            Self::Attempt | Self::AttemptAll | Self::Adopt | Self::Watch => Request::Acquire,
            Self::Extend | Self::Renew | Self::Holding => Request::Hold,
            Self::Release => Request::Release,
            Self::Inspect | Self::Claim | Self::GetMany | Self::WatchEntry | Self::OtherRead => Request::Read,
            Self::Break | Self::Fill | Self::PutPlaceholder | Self::Swap | Self::OtherWrite => Request::Write,
        }
    }
}

/// Passes requests on to the store in memory. In unit tests, listeners learn of the keys after `changes`.
macro_rules! pass_on {
    ($($op:ident $name:ident($($argument:ident: $type:ty),*) -> $answer:ty $(, changes $keys:expr)?;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Reply<'a, $answer> {
            Box::pin(async move {
                let answer = self.send(Op::$op, self.inner.$name($($argument),*), None).await??;
                $(
                    #[cfg(test)]
                    self.faults.changed($keys);
                )?
                Ok(answer)
            })
        }
    )*};
}

impl Store for UnreliableStore {
    fn address(&self) -> &'static str {
        ADDRESS
    }

    fn check(&self) -> Reply<'_, ()> {
        self.inner.check()
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        #[cfg(test)]
        if let Some(fleet) = &self.faults.fleet {
            return Some(fleet);
        }
        None
    }

    fn renewal_runtime(&self, holder: &Handle) -> Handle {
        self.inner.renewal_runtime(holder)
    }

    // Requests through another store would escape the faults.
    fn renewal_store<'a>(&'a self, _: &'a str, _: Duration) -> BoxFuture<'a, Option<&'a dyn Store>> {
        Box::pin(async { None })
    }

    fn untouching_store(&self) -> Option<Arc<dyn Store>> {
        None
    }

    fn eviction_by_scans(&self) -> Reply<'_, Option<String>> {
        self.inner.eviction_by_scans()
    }

    fn eviction_of_locks(&self) -> Reply<'_, Option<String>> {
        self.inner.eviction_of_locks()
    }

    fn response_timeout(&self) -> Option<Duration> {
        None
    }

    fn locate(&self, key: &str) -> KeyLocation {
        #[cfg(test)]
        if self.faults.apart {
            return KeyLocation { slot: key.bytes().map(u16::from).sum(), ..self.inner.locate(key) };
        }
        self.inner.locate(key)
    }

    fn now(&self) -> u64 {
        self.inner.now()
    }
}

impl LockStore for UnreliableStore {
    pass_on! {
        Attempt attempt(lock: &'a LockKeys, request: &'a AcquireRequest, mode: QueueMode) -> Attempt;
        AttemptAll attempt_all(locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> AttemptAll;
        Adopt adopt(lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Option<Adopted>;
        Watch watch(lock: &'a LockKeys) -> Watch;
        Inspect count_holders(lock: &'a LockKeys, limit: u32) -> u32;
        Inspect inspect(locks: LockSelection<'a>) -> Vec<LockInfo>;
        Break break_lock(lock: &'a LockKeys, seen: &'a Fingerprint) -> BreakOutcome;
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        Box::pin(async move {
            let lost = async move { self.inner.release(lock, release).await.map(|_| ReleaseOutcome::NotHeld) };
            self.send(Op::Release, self.inner.release(lock, release), Some(Box::pin(lost))).await?
        })
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        Box::pin(async move {
            self.send(Op::Extend, self.inner.extend(lock, token, by), Some(Box::pin(self.lose(lock, token)))).await?
        })
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        Box::pin(async move {
            let lost = join_all(renewals.iter().map(|renewal| self.lose(&renewal.lock, &renewal.token)));
            let renewed = self.send(Op::Renew, self.inner.renew(renewals), Some(Box::pin(lost))).await;
            renewed.unwrap_or_else(|why| vec![Err(why); renewals.len()])
        })
    }

    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>> {
        Box::pin(async move {
            let lost = async move { self.lose(lock, token).await.map(|_| None) };
            self.send(Op::Renew, self.inner.confirm(lock, token, lease), Some(Box::pin(lost))).await?
        })
    }

    fn report_ready<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, ()> {
        self.inner.report_ready(lock, token)
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        Box::pin(
            async move { self.send(Op::Holding, self.inner.holding(lock, token), Some(Box::pin(self.lose(lock, token)))).await? },
        )
    }
}

impl EntryStore for UnreliableStore {
    pass_on! {
        OtherRead get(key: &'a str) -> Option<Bytes>;
        GetMany get_many(keys: &'a [String], limit: ReadLimit<'a>) -> Vec<ReadOutcome>;
        WatchEntry watch_entry(key: &'a str) -> Watch;
        OtherRead ttl_and_tags(key: &'a str) -> (Ttl, Vec<Tag>);
        OtherRead scan(which: Browse<'a>, report: ScanCallback<'a>) -> ();
        OtherWrite set(entries: &'a [Entry], expire: Option<Millis>) -> (), changes entries.iter().map(|entry| &entry.key);
        OtherWrite renew_claim(renewal: ClaimRenewal<'a>) -> bool;
        OtherWrite release_claim(release: ClaimRelease<'a>) -> bool;
        OtherWrite discard(request: DiscardRequest<'a>) -> ();
        OtherWrite tag(tags: &'a [TagRequest]) -> Vec<TagVersion>;
        OtherWrite invalidate(tag: &'a str) -> bool;
        OtherWrite touch(key: &'a str, request: &'a TouchRequest) -> TouchOutcome;
        OtherWrite take(key: &'a str, request: &'a TakeRequest) -> u128;
        OtherWrite delete(keys: &'a [String]) -> u64, changes keys.iter();
        OtherWrite delete_matching(prefix: &'a str, hint: &'a Glob, chosen: &'a (dyn Fn(&str) -> bool + Send + Sync)) -> u64;
    }

    // Each entry has a fate of its own, here and in `swap`, as entries on different nodes have.
    fn claim<'a>(&'a self, keys: &'a [&'a str], request: &'a ClaimRequest) -> BoxFuture<'a, Vec<Result<ClaimOutcome, Error>>> {
        let claim = move |key| async move {
            self.send(Op::Claim, self.inner.claim(slice::from_ref(key), request), None).await.unwrap_or_else(|why| vec![Err(why)])
        };
        let claims = join_all(keys.iter().map(claim));
        Box::pin(async move { claims.await.into_iter().flatten().collect() })
    }

    fn swap<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<usize>> {
        let swap = move |(position, request): (usize, &'a SwapRequest<'a>)| async move {
            let op = if request.new.bytes().is_some_and(|bytes| has_no_value(bytes)) { Op::PutPlaceholder } else { Op::Swap };
            let conflicts = self.send(op, self.inner.swap(slice::from_ref(request)), None).await??;
            #[cfg(test)]
            self.faults.changed(std::iter::once(&request.key.to_owned()));
            Ok((!conflicts.is_empty()).then_some(position))
        };
        let swaps = join_all(requests.iter().enumerate().map(swap));
        Box::pin(async move { swaps.await.into_iter().filter_map(Result::transpose).collect() })
    }

    fn increment<'a>(&'a self, request: &'a IncrementRequest<'a>) -> Reply<'a, Option<i64>> {
        // The store in memory refuses the other counters, and their swap has a fate.
        let Counter::Bare = request.counter else { return self.inner.increment(request) };
        Box::pin(async move { self.send(Op::OtherWrite, self.inner.increment(request), None).await? })
    }

    // It has no fate, so that the numbers of a test's requests do not depend on timing.
    fn announce_step_back<'a>(&'a self, key: &'a str) -> Reply<'a, usize> {
        self.inner.announce_step_back(key)
    }

    fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>> {
        Box::pin(async move {
            let filled = self.send(Op::Fill, self.inner.fill(requests), None).await;
            #[cfg(test)]
            self.faults.changed(requests.iter().map(|request| &request.entry.key));
            filled.unwrap_or_else(|why| vec![Err(why); requests.len()])
        })
    }

    #[cfg(not(test))]
    fn track(&self, prefix: &str, listener: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        self.inner.track(prefix, listener)
    }

    #[cfg(test)]
    fn track(&self, _: &str, listener: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        Some(self.faults.track(listener))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::lock::Locks;

    #[tokio::test]
    async fn unreliable_store_loses_locks_and_answers_late() {
        tokio::time::pause();
        let store = Arc::new(UnreliableStore::new(|number, request| match request {
            Request::Release => Fate::LockLost,
            Request::Acquire if number == 0 => Fate::Late(Duration::from_secs(1)),
            _ => Fate::Done,
        }));
        let lock = Locks::new(store.clone()).lock("a");
        let began = tokio::time::Instant::now();
        let guard = lock.try_acquire().await.unwrap().unwrap();
        assert!(began.elapsed() >= Duration::from_secs(1));
        assert!(matches!(guard.release().await, Err(Error::NotHeld(_))));
        assert!(lock.try_acquire().await.unwrap().is_some() && store.requests() > 2);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn unreliable_store_renews_on_the_renewal_thread_through_itself() {
        let (store, holder) = (UnreliableStore::default(), Handle::current());
        assert_ne!(store.renewal_runtime(&holder).id(), holder.id());
        assert!(store.renewal_store("a", Duration::from_secs(1)).await.is_none());
    }
}
