//! The store as the caches of one tenant use it: each request is charged to the tenant's account.
//!
//! A request is one operation of [`EntryStore`](crate::store::EntryStore), such as a batch or a scan. The request that makes a
//! claim also pays for its fill.
//!
//! A request first waits for the [pending deletions](crate::cache::deletions) of its keys.

use std::future::{pending, ready};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use crate::account::turns::{Permit, Rank};
use crate::account::{Account, charged};
use crate::cache::deletions::{Deletion, Matching, Owner, PendingDeletions, Used};
use crate::clock::Millis;
use crate::envelope::Tag;
use crate::error::Error;
use crate::glob::Glob;
use crate::store::browse::{Browse, ScanCallback, ScannedEntry};
use crate::store::sending::in_queue;
use crate::store::{
    ClaimOutcome, ClaimRequest, Counter, DiscardRequest, Entry, FillRequest, IncrementRequest, ReadLimit, ReadOutcome, Reply,
    Store, SwapRequest, TagRequest, TagVersion, TakeRequest, TouchOutcome, TouchRequest, Ttl,
};

/// The longest text of a number.
pub(in crate::cache) const NUMBER: usize = 20;

type Replies<'a, T> = BoxFuture<'a, Vec<Result<T, Error>>>;

/// A store, and who pays for its use. Cheap to clone.
#[derive(Clone)]
pub(in crate::cache) struct MeteredStore {
    /// For what is never refused or delayed: renewals and releases of claims, and subscriptions.
    pub(in crate::cache) free: Arc<dyn Store>,
    pub(in crate::cache) deletions: Arc<PendingDeletions>,
    /// Whose budget a pending deletion takes. A tenant without a meter has one too.
    owner: Option<u64>,
    meter: Option<Arc<Meter>>,
    is_prepaid: bool,
    takes_turns: bool,
}

struct Meter {
    account: Arc<Account>,
    /// Lets all waiting requests go ahead. In turns, each would wait for the time-outs of all before it.
    outage: Notify,
}

/// Operations of the store, with the keys that they use, and the bytes that they write and read.
macro_rules! metered {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $reply:ty, $used:expr, $written:expr, $read:expr;)*) => {$(
        pub(in crate::cache) fn $name<'a>(&'a self, $($argument: $type),*) -> Reply<'a, $reply> {
            let used = if self.deletions.is_empty() { None } else { Some($used) };
            let send = move || -> Reply<'a, $reply> {
                let Some(meter) = &self.meter else { return self.free.$name($($argument),*) };
                let written = $written;
                Box::pin(async move {
                    let _turn = meter.admit(self.takes_turns, self.is_prepaid, written).await?;
                    let reply = self.free.$name($($argument),*).await;
                    meter.record(&reply, $read);
                    reply
                })
            };
            let Some(used) = used else { return send() };
            Box::pin(async move {
                self.deletions.finish(used).await?;
                send().await
            })
        }
    )*};
}

/// Deletions have the same result in any order, so they need not wait for each other.
const NO_KEYS: Used<'static> = Used::Keys(Vec::new());

impl MeteredStore {
    pub(in crate::cache) fn new(store: Arc<dyn Store>) -> Self {
        let deletions = PendingDeletions::new(Arc::clone(&store));
        Self { free: store, deletions, owner: None, meter: None, is_prepaid: false, takes_turns: false }
    }

    /// The same store on a tenant's account.
    pub(in crate::cache) fn with_account(&self, account: &Arc<Account>) -> Self {
        let meter = account.is_metered().then(|| Arc::new(Meter { account: Arc::clone(account), outage: Notify::new() }));
        Self { owner: Some(account.number), meter, is_prepaid: false, takes_turns: false, ..self.clone() }
    }

    /// The same store for requests that an earlier one has paid for. Their bytes still count.
    pub(in crate::cache) fn prepaid(&self) -> Self {
        Self { is_prepaid: true, ..self.clone() }
    }

    /// The same store for the reads of a scan, which do not change what a server evicts.
    pub(in crate::cache) fn untouching(&self) -> Self {
        Self { free: self.free.untouching_store().unwrap_or_else(|| Arc::clone(&self.free)), ..self.clone() }
    }

    /// The same store for a guest, whose requests wait for their turn. Native code could leave futures that have all turns
    /// unpolled, and then wait for ever itself. The calls of guests are always polled.
    pub(in crate::cache) fn taking_turns(self) -> Self {
        Self { takes_turns: true, ..self }
    }

    /// The tenant's account, if it is metered.
    pub(in crate::cache) fn account(&self) -> Option<&Account> {
        self.meter.as_ref().map(|meter| &*meter.account)
    }

    /// Charges the processor time of work in the background to the tenant.
    pub(in crate::cache) fn charged<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        charged(self.meter.as_ref().map(|meter| Arc::clone(&meter.account)), work)
    }

    /// Charges a reader that got the reply to another one's requests, so that a quota does not depend on the timing of calls.
    pub(in crate::cache) fn charge_shared_read(&self, requests: u64, bytes: usize) -> Result<(), Error> {
        self.account().map_or(Ok(()), |account| account.charge_requests(requests).map(|()| account.count_read(bytes as u64)))
    }

    /// Charges a [prepaid](MeteredStore::prepaid) request that was sent in advance, once its reply is of use.
    pub(in crate::cache) fn charge_request(&self) -> Result<(), Error> {
        self.account().map_or(Ok(()), |account| account.charge_requests(1))
    }

    /// Returns when the tenant is closed.
    pub(in crate::cache) async fn closed(&self) -> Error {
        let Some(account) = self.account() else { return pending().await };
        account.while_open(pending()).await.unwrap_or_else(Error::from)
    }

    pub(in crate::cache) fn now(&self) -> u64 {
        self.free.now()
    }

    metered! {
        fn get(key: &'a str) -> Option<Bytes>, Used::keys([key]), 0, |found| found.as_ref().map_or(0, Bytes::len);
        fn get_many(keys: &'a [String], limit: ReadLimit<'a>) -> Vec<ReadOutcome>,
            Used::keys(keys.iter().map(String::as_str)), 0, |found| found.iter().map(sent_size).sum();
        fn set(entries: &'a [Entry], expire: Option<Millis>) -> (),
            Used::keys(entries.iter().map(|entry| entry.key.as_str())), entries.iter().map(entry_size).sum(), nothing;
        fn swap(requests: &'a [SwapRequest<'a>]) -> Vec<usize>,
            Used::keys(requests.iter().map(|swap| swap.key)), requests.iter().map(SwapRequest::written_bytes).sum(), nothing;
        fn touch(key: &'a str, request: &'a TouchRequest) -> TouchOutcome, Used::keys([key]), 0, nothing;
        // `Cache::maybe_writing` counts the bytes of these two, and of counters in envelopes.
        fn invalidate(tag: &'a str) -> bool, NO_KEYS, 0, nothing;
        fn take(key: &'a str, request: &'a TakeRequest) -> u128, Used::keys([key]), 0, nothing;
        fn increment(request: &'a IncrementRequest<'a>) -> Option<i64>, Used::keys([request.key]),
            if matches!(request.counter, Counter::Bare) { request.key.len() + NUMBER } else { 0 }, nothing;
        fn ttl_and_tags(key: &'a str) -> (Ttl, Vec<Tag>), Used::keys([key]), 0, nothing;
        fn discard(request: DiscardRequest<'a>) -> (), NO_KEYS, 0, nothing;
        fn tag(tags: &'a [TagRequest]) -> Vec<TagVersion>,
            Used::keys(tags.iter().map(|tag| tag.key.as_str())), tags.iter().map(|tag| tag.key.len()).sum(), nothing;
        fn delete(keys: &'a [String]) -> u64, NO_KEYS, 0, nothing;
        fn delete_matching(prefix: &'a str, hint: &'a Glob, chosen: &'a (dyn Fn(&str) -> bool + Send + Sync)) -> u64,
            NO_KEYS, 0, nothing;
        fn scan(which: Browse<'a>, report: ScanCallback<'a>) -> (), Used::Under(which.prefix), 0, nothing;
    }

    /// See [`PendingDeletions::ensure`].
    pub(in crate::cache) fn ensure<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
        deletions: impl Fn() -> Vec<Deletion>,
    ) -> impl Future<Output = Result<T, Error>> {
        let owner = Owner { account: self.owner, memory: self.account().map_or(u64::MAX, Account::max_memory) };
        self.deletions.ensure(owner, request, deletions)
    }

    /// Deletes keys now, or else after the outage.
    pub(in crate::cache) async fn ensure_deleted(&self, keys: &[String]) -> Result<u64, Error> {
        self.ensure(self.delete(keys), || keys.iter().map(|key| Deletion::Key(key.as_str().into())).collect()).await
    }

    /// The first attempt of a scan that deletes.
    pub(in crate::cache) async fn sweep(&self, Matching { prefix, hint, chosen, swept, .. }: &Matching) -> Result<u64, Error> {
        swept.record(self.delete_matching(prefix, hint, &**chosen)).await
    }

    /// A scan whose caller handles each batch at once.
    pub(in crate::cache) async fn browse(
        &self,
        which: Browse<'_>,
        report: &mut (dyn FnMut(Vec<ScannedEntry>) -> ControlFlow<()> + Send),
    ) -> Result<(), Error> {
        self.scan(which, &mut |batch| Box::pin(ready(report(batch)))).await
    }

    pub(in crate::cache) fn claim<'a>(&'a self, keys: &'a [&'a str], request: &'a ClaimRequest) -> Replies<'a, ClaimOutcome> {
        let (cost, send) = (move || (self.is_prepaid, 0), move || self.free.claim(keys, request));
        self.batch(keys.iter().copied(), cost, send, move |outcome| unseen_size(outcome, request))
    }

    pub(in crate::cache) fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> Replies<'a, bool> {
        let cost = move || {
            let is_prepaid = requests.iter().all(|request| request.replaces.claim().is_some());
            (is_prepaid, requests.iter().map(|request| entry_size(&request.entry)).sum())
        };
        self.batch(requests.iter().map(|request| request.entry.key.as_str()), cost, move || self.free.fill(requests), nothing)
    }

    /// Sends a request that has a reply for each key, once their pending deletions are done and it is admitted. `cost` returns whether
    /// it is prepaid, and the bytes that it writes.
    fn batch<'a, T: Clone + Send + 'a>(
        &'a self,
        keys: impl ExactSizeIterator<Item = &'a str>,
        cost: impl FnOnce() -> (bool, usize) + Send + 'a,
        send: impl FnOnce() -> Replies<'a, T> + Send + 'a,
        read: impl Fn(&T) -> usize + Send + 'a,
    ) -> Replies<'a, T> {
        let count = keys.len();
        let send = move || -> Replies<'a, T> {
            let Some(meter) = &self.meter else { return send() };
            let (is_prepaid, written) = cost();
            Box::pin(async move {
                let _turn = match meter.admit(self.takes_turns, is_prepaid, written).await {
                    Ok(turn) => turn,
                    Err(refusal) => return vec![Err(refusal); count],
                };
                let replies = send().await;
                for reply in &replies {
                    meter.record(reply, &read);
                }
                replies
            })
        };
        if self.deletions.is_empty() {
            return send();
        }
        let used = Used::keys(keys);
        Box::pin(async move {
            match self.deletions.finish(used).await {
                Ok(()) => send().await,
                Err(error) => vec![Err(error); count],
            }
        })
    }
}

impl Meter {
    /// Waits for a turn, and charges a request that writes this many bytes. One that is given up before costs nothing.
    async fn admit(&self, takes_turns: bool, is_prepaid: bool, written: usize) -> Result<Option<Permit>, Error> {
        let turn = match takes_turns.then(|| self.account.request_turns.take(Rank::Outer)).transpose() {
            Ok(turn) => turn,
            Err(place) => {
                let turn = async {
                    tokio::select! {
                        biased;
                        turn = place => turn.ok(),
                        () = self.outage.notified() => None,
                    }
                };
                // Boxed, so that requests that need not wait stay small.
                in_queue(Box::pin(self.account.while_open(turn))).await?
            }
        };
        if is_prepaid {
            self.account.check_open()?;
        } else {
            self.account.charge_requests(1)?;
        }
        if written > 0 {
            self.account.charge_write(written as u64)?;
        }
        Ok(turn)
    }

    fn record<T>(&self, reply: &Result<T, Error>, read: impl FnOnce(&T) -> usize) {
        match reply.as_ref().map(read) {
            Ok(bytes) if bytes > 0 => self.account.count_read(bytes as u64),
            Err(error) if error.is_transient() => self.outage.notify_waiters(),
            _ => {}
        }
    }
}

fn nothing<T>(_: &T) -> usize {
    0
}

fn sent_size(outcome: &ReadOutcome) -> usize {
    if let ReadOutcome::Found(bytes) = outcome { bytes.len() } else { 0 }
}

fn entry_size(entry: &Entry) -> usize {
    entry.key.len() + entry.bytes.len()
}

/// The size of the entry in the answer to a claim, unless the caller had it before.
fn unseen_size(outcome: &ClaimOutcome, request: &ClaimRequest) -> usize {
    let bytes = match outcome {
        ClaimOutcome::Hit(bytes) => bytes,
        ClaimOutcome::Yours { stale: Some(stale) } => &stale.bytes,
        _ => return 0,
    };
    if request.seen.as_ref() == Some(bytes) { 0 } else { bytes.len() }
}
