//! A store for tests of locks and caches: it can lose requests and replies, be full, hang, or be away, and has made-up replicas.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until};

use super::browse::{Browse, ScanCallback};
use super::memory::MemoryStore;
use super::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Entry,
    EntryStore, FillRequest, Fingerprint, InvalidationListener, LeaseStatus, LockInfo, LockStore, QueueMode, Release,
    ReleaseOutcome, Renewal, ReplicaAcks, ReplicaPoll, Replicas, Reply, Route, Store, TagRequest, TagVersion, Token, Tracking,
    Ttl, Watch,
};
use crate::clock::Millis;
use crate::envelope::Tag;
use crate::error::{Error, Limit, Unavailable, UnavailableReason};
use crate::glob::Glob;
use crate::names::{LockKeys, Prefix};

/// Operations that can be made to fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Op {
    Attempt,
    AttemptAll,
    Adopt,
    Release,
    Extend,
    Renew,
    Holding,
    Watch,
    Claim,
    Fill,
    GetMany,
}

/// How an operation fails.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// It is carried out, and the reply is lost.
    ReplyLost,
    /// The request is lost. The caller cannot tell this from a lost reply.
    RequestLost,
    /// It is refused with a permanent error.
    Refused,
    /// It is refused because the store is full.
    Full,
    /// It is not carried out and never answered.
    Hangs,
    /// It is carried out and answered late.
    Late(Duration),
}

/// A [`MemoryStore`] behind a bad connection.
#[derive(Debug, Default)]
pub(crate) struct Faulty {
    pub(crate) inner: MemoryStore,
    /// The fault of each operation, and how many more times it occurs.
    pub(crate) faults: Mutex<HashMap<Op, (Fault, usize)>>,
    pub(crate) calls: Mutex<HashMap<Op, usize>>,
    /// Makes every operation yield to other tasks before and after.
    pub(crate) slow: bool,
    pub(crate) fleet: Option<Fleet>,
    /// Makes [`LockStore::same_step`] return false for different locks.
    pub(crate) apart: bool,
    /// Makes every operation on entries fail as unreachable.
    pub(crate) away: AtomicBool,
    /// They learn of changes to entries while the store is not away.
    pub(crate) mirrors: Mutex<Vec<Arc<dyn InvalidationListener>>>,
}

impl Faulty {
    pub(crate) fn fail(&self, op: Op, fault: Fault, times: usize) {
        self.faults.lock().unwrap().insert(op, (fault, times));
    }

    pub(crate) fn calls(&self, op: Op) -> usize {
        self.calls.lock().unwrap().get(&op).copied().unwrap_or(0)
    }

    /// Makes the store unreachable, or reachable again, and notifies the listeners.
    pub(crate) fn go(&self, away: bool) {
        self.away.store(away, Ordering::SeqCst);
        for listener in &*self.mirrors.lock().unwrap() {
            if away { listener.doubt() } else { listener.trust() }
        }
    }

    fn changed<'k>(&self, keys: impl Iterator<Item = &'k String>) {
        let listeners = self.mirrors.lock().unwrap();
        keys.for_each(|key| listeners.iter().for_each(|listener| listener.changed(key)));
    }

    /// Performs an operation on entries, unless the store is away.
    async fn unless_away<T>(&self, done: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        if self.away.load(Ordering::SeqCst) {
            return Err(Unavailable { store: "faulty:".into(), why: UnavailableReason::Unreachable("it is away".into()) }.into());
        }
        done.await
    }

    async fn with_faults<T>(&self, op: Op, done: impl Future<Output = T>) -> Result<T, Error> {
        *self.calls.lock().unwrap().entry(op).or_default() += 1;
        let fault = self.faults.lock().unwrap().get_mut(&op).and_then(|(fault, times)| {
            *times = times.checked_sub(1)?;
            Some(*fault)
        });
        let lost = || Unavailable { store: "faulty:".into(), why: UnavailableReason::TimedOut(Duration::from_secs(1)) }.into();
        match fault {
            None if self.slow => {
                tokio::task::yield_now().await;
                let answer = done.await;
                tokio::task::yield_now().await;
                Ok(answer)
            }
            None => Ok(done.await),
            Some(Fault::ReplyLost) => {
                done.await;
                Err(lost())
            }
            Some(Fault::RequestLost) => Err(lost()),
            Some(Fault::Refused) => {
                Err(Unavailable { store: "faulty:".into(), why: UnavailableReason::Failed("ERR unknown command".into()) }.into())
            }
            Some(Fault::Full) => Err(Limit::StoreFull { store: "faulty:".into(), why: "OOM".into() }.into()),
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::Late(by)) => {
                let answer = done.await;
                tokio::time::sleep(by).await;
                Ok(answer)
            }
        }
    }
}

impl Store for Faulty {
    fn address(&self) -> &'static str {
        "faulty:"
    }

    fn check(&self) -> Reply<'_, ()> {
        self.inner.check()
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        self.fleet.as_ref().map(|fleet| fleet as &dyn Replicas)
    }

    fn now(&self) -> u64 {
        self.inner.now()
    }
}

impl LockStore for Faulty {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, mode: QueueMode) -> Reply<'a, Attempt> {
        Box::pin(async move { self.with_faults(Op::Attempt, self.inner.attempt(lock, request, mode)).await? })
    }

    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll> {
        Box::pin(async move { self.with_faults(Op::AttemptAll, self.inner.attempt_all(locks, request, fair)).await? })
    }

    fn same_step(&self, one: &LockKeys, other: &LockKeys) -> bool {
        !(self.apart && one.key() != other.key())
    }

    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>> {
        Box::pin(async move { self.with_faults(Op::Adopt, self.inner.adopt(lock, old, new)).await? })
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        Box::pin(async move { self.with_faults(Op::Release, self.inner.release(lock, release)).await? })
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { self.with_faults(Op::Extend, self.inner.extend(lock, token, by)).await? })
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        Box::pin(async move {
            match self.with_faults(Op::Renew, self.inner.renew(renewals)).await {
                Ok(answers) => answers,
                Err(error) => vec![Err(error); renewals.len()],
            }
        })
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { self.with_faults(Op::Holding, self.inner.holding(lock, token)).await? })
    }

    fn is_locked<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, bool> {
        self.inner.is_locked(lock)
    }

    fn holders<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, u64> {
        self.inner.holders(lock)
    }

    fn sight<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, Option<LockInfo>> {
        self.inner.sight(lock)
    }

    fn sightings<'a>(&'a self, prefix: &'a Prefix) -> Reply<'a, Vec<LockInfo>> {
        self.inner.sightings(prefix)
    }

    fn break_lock<'a>(&'a self, lock: &'a LockKeys, seen: &'a Fingerprint) -> Reply<'a, BreakOutcome> {
        self.inner.break_lock(lock, seen)
    }

    fn watch<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, Watch> {
        Box::pin(async move { self.with_faults(Op::Watch, self.inner.watch(lock)).await? })
    }
}

impl EntryStore for Faulty {
    fn claim<'a>(&'a self, key: &'a str, request: &'a ClaimRequest) -> Reply<'a, ClaimOutcome> {
        Box::pin(self.unless_away(async move { self.with_faults(Op::Claim, self.inner.claim(key, request)).await? }))
    }

    fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>> {
        Box::pin(async move {
            let filled = self.unless_away(self.with_faults(Op::Fill, self.inner.fill(requests))).await;
            self.changed(requests.iter().map(|request| &request.entry.key));
            filled.unwrap_or_else(|error| vec![Err(error); requests.len()])
        })
    }

    fn prolong<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool> {
        Box::pin(self.unless_away(self.inner.prolong(renewal)))
    }

    fn abandon<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool> {
        Box::pin(self.unless_away(self.inner.abandon(release)))
    }

    fn watch_entry<'a>(&'a self, key: &'a str) -> Reply<'a, Watch> {
        Box::pin(self.unless_away(async move { self.with_faults(Op::Watch, self.inner.watch_entry(key)).await? }))
    }

    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>> {
        Box::pin(self.unless_away(self.inner.get(key)))
    }

    fn get_many<'a>(&'a self, keys: &'a [String]) -> Reply<'a, Vec<Option<Bytes>>> {
        Box::pin(self.unless_away(async move { self.with_faults(Op::GetMany, self.inner.get_many(keys)).await? }))
    }

    fn set<'a>(&'a self, entry: &'a Entry, expire: Option<Millis>) -> Reply<'a, ()> {
        Box::pin(self.unless_away(async move {
            self.inner.set(entry, expire).await?;
            self.changed(std::iter::once(&entry.key));
            Ok(())
        }))
    }

    fn set_many<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()> {
        Box::pin(self.unless_away(async move {
            self.inner.set_many(entries, expire).await?;
            self.changed(entries.iter().map(|entry| &entry.key));
            Ok(())
        }))
    }

    fn left<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)> {
        Box::pin(self.unless_away(self.inner.left(key)))
    }

    fn discard<'a>(&'a self, key: &'a str, seen: &'a Bytes) -> Reply<'a, ()> {
        Box::pin(self.unless_away(self.inner.discard(key, seen)))
    }

    fn replace<'a>(&'a self, entry: &'a Entry, seen: Option<&'a Bytes>, expire: Option<Millis>) -> Reply<'a, bool> {
        Box::pin(self.unless_away(async move { self.with_faults(Op::Claim, self.inner.replace(entry, seen, expire)).await? }))
    }

    fn tag<'a>(&'a self, tags: &'a [TagRequest]) -> Reply<'a, Vec<TagVersion>> {
        Box::pin(self.unless_away(self.inner.tag(tags)))
    }

    fn invalidate<'a>(&'a self, tag: &'a str) -> Reply<'a, bool> {
        Box::pin(self.unless_away(self.inner.invalidate(tag)))
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Reply<'a, u64> {
        Box::pin(self.unless_away(async move {
            let deleted = self.inner.delete(keys).await?;
            self.changed(keys.iter());
            Ok(deleted)
        }))
    }

    fn delete_matching<'a>(
        &'a self,
        prefix: &'a str,
        hint: &'a Glob,
        chosen: &'a (dyn Fn(&str) -> bool + Send + Sync),
    ) -> Reply<'a, u64> {
        Box::pin(self.unless_away(self.inner.delete_matching(prefix, hint, chosen)))
    }

    fn browse<'a>(&'a self, which: Browse<'a>, report: ScanCallback<'a>) -> Reply<'a, ()> {
        Box::pin(self.unless_away(self.inner.browse(which, report)))
    }

    fn track(&self, _: &str, listener: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        listener.trust();
        self.mirrors.lock().unwrap().push(listener);
        Some(Tracking::new(Box::new(())))
    }
}

/// Replicas that give the answer that a test has set, a millisecond after they are asked.
#[derive(Debug)]
pub(crate) struct Fleet {
    copies: Mutex<ReplicaAcks>,
    surveys: AtomicUsize,
    route: AtomicU64,
}

struct Asked<'a> {
    fleet: &'a Fleet,
    route: Route,
    due: Option<Instant>,
}

impl Fleet {
    pub(crate) fn new(copies: ReplicaAcks) -> Self {
        Self { copies: Mutex::new(copies), surveys: AtomicUsize::new(0), route: AtomicU64::new(0) }
    }

    pub(crate) fn say(&self, copies: ReplicaAcks) {
        *self.copies.lock().unwrap() = copies;
    }

    /// Sends requests to another server from now on.
    pub(crate) fn move_on(&self) {
        self.route.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn surveys(&self) -> usize {
        self.surveys.load(Ordering::Relaxed)
    }
}

impl Replicas for Fleet {
    fn route(&self, _: &LockKeys) -> Route {
        Route(self.route.load(Ordering::Relaxed))
    }

    fn survey<'a>(&'a self, _: &'a LockKeys, _: &'a Token, _: Option<Instant>, route: Route) -> Box<dyn ReplicaPoll + 'a> {
        self.surveys.fetch_add(1, Ordering::Relaxed);
        Box::new(Asked { fleet: self, route, due: None })
    }
}

impl ReplicaPoll for Asked<'_> {
    fn ask(&mut self, _: bool) {
        self.due.get_or_insert(Instant::now() + Duration::from_millis(1));
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        Box::pin(async move {
            let Some(due) = self.due else { return std::future::pending().await };
            sleep_until(due).await;
            self.due = None;
            let moved = self.route.0 != self.fleet.route.load(Ordering::Relaxed);
            Ok(if moved { ReplicaAcks::Moved } else { *self.fleet.copies.lock().unwrap() })
        })
    }
}
