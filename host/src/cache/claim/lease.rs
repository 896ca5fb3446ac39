//! One claim, from its request to its answer or release. This performs what the claim's [`Term`] decides.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};

use super::background::{UnansweredRelease, Work};
use super::owner::{ClaimOwner, Place};
use super::term::{Renewal, Reply, Term};
use crate::account::Account;
use crate::cache::Cache;
use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::tags::TAG_LEASE;
use crate::clock::{Millis, after};
use crate::envelope::{Claim, Tag};
use crate::error::Error;
use crate::store::{ClaimRelease, ClaimRenewal, ClaimRequest, StaleValue, Store, Ttl, renewal_thread};
use crate::util::backoff::{back_off, random};
use crate::util::lock;

/// A caller's hold on a claim. Dropping it releases the claim, unless the claim was answered.
#[derive(Debug, derive_more::Deref)]
pub(in crate::cache) struct ClaimLease {
    #[deref]
    owned: Arc<OwnedClaim>,
    /// The value on which the claim was made.
    pub(in crate::cache) stale: Option<Box<StaleValue>>,
    /// The tags of the handle, if they were read with the claim.
    pub(in crate::cache) tags: Option<Box<HeldTags>>,
}

type HeldTags = Result<Arc<[Tag]>, Error>;

/// What the caller and the [`ClaimOwner`] share.
#[derive(derive_more::Debug)]
#[debug("OwnedClaim(key: {key:?}, claim: {claim:?})")]
pub(in crate::cache) struct OwnedClaim {
    owner: Arc<ClaimOwner>,
    pub(super) store: MeteredStore,
    /// The caller's runtime. A get needs none, and its claim then ends with its lease.
    runtime: Option<Handle>,
    pub(super) key: Arc<str>,
    pub(super) claim: Claim,
    lease: Millis,
    pub(in crate::cache) requested_at: Instant,
    may_be_stale: bool,
    /// The handle whose tags are renewed with the claim.
    pub(super) tagged: OnceLock<Cache>,
    /// The claim has paid for one answer, so that a result is not lost to the quota of requests.
    pub(super) is_prepaid: AtomicBool,
    /// The latest end of the renewals, if its value is a pending fill.
    pending_until: OnceLock<Instant>,
    state: Mutex<(Term, Option<Place>)>,
    /// Set until the first request of its release has an answer.
    unanswered: Mutex<Option<UnansweredRelease>>,
}

/// Which connections a release takes. The caller's runtime may drive the shared ones.
#[derive(Debug, Clone, Copy)]
enum Path {
    Shared,
    Renewals,
}

/// How long a request that was given up may still be on its way, on another connection than the one that releases its claim.
const IN_FLIGHT_TIME: Duration = Duration::from_millis(100);

/// For how long a claim is renewed for a task that may stand still, and that could not ask again.
const LONG_PATIENCE: Duration = Duration::from_mins(10);

/// The longest delay of a renewal, to send it together with others. It is a sixtieth of the lease if that is less.
const SLACK: Duration = Duration::from_millis(50);

impl ClaimLease {
    /// For a claim that is about to be requested.
    pub(super) fn new(cache: &Cache, key: &str, request: &ClaimRequest, may_be_stale: bool) -> Self {
        let owned = OwnedClaim {
            owner: Arc::clone(&cache.inner.ongoing.claims),
            store: cache.inner.store.clone(),
            runtime: Handle::try_current().ok(),
            key: key.into(),
            claim: request.claim,
            lease: request.lease,
            requested_at: Instant::now(),
            may_be_stale,
            tagged: OnceLock::new(),
            is_prepaid: AtomicBool::new(true),
            pending_until: OnceLock::new(),
            state: Mutex::new((Term::new(request.lease.duration()), None)),
            unanswered: Mutex::default(),
        };
        Self { owned: Arc::new(owned), stale: None, tags: None }
    }

    /// Renews the claim for `patience` from now on.
    pub(super) fn renew_for(&self, patience: Duration, now: Instant) {
        self.change(|term| {
            term.sent(now);
            term.renew_until(Some(after(now, patience)), now);
        });
    }

    /// Takes the reply that the claim was made. Returns for how long the reply has surely been waiting.
    pub(super) fn read_reply(&mut self, stale: Option<StaleValue>) -> Duration {
        // The store measured `kept` after the request was sent, so this is never too late: the next claimant must not get more
        // time than there was.
        let stale_until = stale.as_ref().and_then(|stale| stale.kept).map(|kept| after(self.requested_at, kept));
        self.stale = stale.map(Box::new);
        let reply = self.change(|term| {
            term.stale_until = stale_until;
            std::mem::replace(&mut term.reply, Reply::Read)
        });
        if let Reply::Unread(since) = reply { since.elapsed() } else { Duration::ZERO }
    }

    /// Renews the cache's tags too, for a call that has its vacancy, and may still wait for other entries.
    pub(super) fn begin(&self, cache: &Cache, now: Instant) {
        let has_tags = !cache.tags.is_empty() && self.tagged.set(cache.clone()).is_ok();
        self.change(|term| {
            term.tags_due = has_tags.then(|| after(self.requested_at, TAG_LEASE.duration() / 3));
            term.renew_until(Some(after(now, LONG_PATIENCE)), now);
        });
    }

    /// Renews the claim until this is dropped.
    pub(super) fn keep(&self) {
        self.change(|term| term.renew_until(None, self.requested_at));
    }

    /// Renews the claim only while [its runtime runs](ClaimOwner::keep_fills), because its value is a pending fill.
    pub(in crate::cache) fn set_pending(&self) {
        _ = self.pending_until.set(after(Instant::now(), LONG_PATIENCE));
    }

    /// Whether the caller is so late that the lease may end before a renewal arrives.
    pub(in crate::cache) fn is_running_out(&self) -> bool {
        let now = Instant::now();
        now - self.requested_at > IN_FLIGHT_TIME && !lock(&self.state).0.lasts_until(after(now, self.lease.duration() / 5))
    }

    /// See [`Term::expiry`].
    pub(in crate::cache) fn expiry(&self) -> Option<String> {
        lock(&self.state).0.expiry(Instant::now())
    }

    pub(super) fn serves_stale(&self) -> bool {
        self.stale.is_some() && lock(&self.state).0.serves_stale(Instant::now())
    }

    /// Has the store serve the stale value for at most `time` longer.
    #[cfg(feature = "http-cache")]
    pub(super) fn limit_stale(&self, time: Duration) {
        let end = self.stale.as_ref().map(|_| after(Instant::now(), time));
        self.change(|term| term.stale_until = term.stale_until.into_iter().chain(end).min());
    }

    /// Whether it was answered or released.
    pub(in crate::cache) fn has_ended(&self) -> bool {
        lock(&self.state).0.has_ended
    }

    /// Ends it without a release: the claim was answered, or never made.
    pub(in crate::cache) fn end(&self) {
        self.change(|term| term.has_ended = true);
    }

    /// Releases the claim in the background, unless it has ended.
    pub(super) fn release(&self) {
        self.release_after(None::<std::future::Ready<()>>);
    }

    /// The same after a `first` step.
    pub(super) fn release_after(&self, first: Option<impl Future<Output = ()> + Send + 'static>) {
        let (had_ended, reply) = self.change(|term| (std::mem::replace(&mut term.has_ended, true), term.reply));
        let Some(runtime) = self.runtime.as_ref().filter(|_| !had_ended) else { return };
        let (deadline, background) = (after(Instant::now(), self.lease.duration()), &self.owner.background);
        *lock(&self.unanswered) = Some(background.begin_release(&self.key));
        let release = |path| self.store.charged(Arc::clone(&self.owned).release_before(deadline, reply, path));
        let cleanup = self.store.account().map(Account::cleanup_token);
        if renewal_thread::is_current() {
            // The caller's runtime has let a time limit pass, so it stands still.
            let release = release(Path::Renewals).map(|()| drop(cleanup));
            return background.spawn(release, &self.store.free.renewal_runtime(runtime));
        }
        let here = release(Path::Shared);
        let first = self.store.charged(OptionFuture::from(first)).then(|_| here);
        background.supervise((Work::Release, &*self.store.free), first, release(Path::Renewals).map(|()| drop(cleanup)), runtime);
    }

    /// Whether the store may still have the claim, as far as this process has been told.
    pub(super) fn is_open(&self) -> bool {
        !self.has_ended() || lock(&self.unanswered).is_some()
    }
}

impl Drop for ClaimLease {
    fn drop(&mut self) {
        self.release();
    }
}

impl OwnedClaim {
    /// Changes the term, and moves the next renewal to match.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Term) -> T) -> T {
        let (term, place) = &mut *lock(&self.state);
        let (before, result, due) = (term.due(), change(term), term.due());
        if let Some(runtime) = self.runtime.as_ref().filter(|_| due != before) {
            place.take().into_iter().for_each(|place| self.owner.cancel(place, runtime.id()));
            *place = due.map(|due| {
                let slack =
                    if term.serves_stale(after(due, SLACK)) { SLACK.min(self.lease.duration() / 60) } else { Duration::ZERO };
                self.owner.schedule(Arc::clone(self), &self.store.free.renewal_runtime(runtime), due, slack)
            });
        }
        result
    }

    pub(super) fn begin_renewal(self: &Arc<Self>) -> Option<Renewal> {
        let now = Instant::now();
        self.change(|term| {
            if let Some((runtime, latest)) = self.runtime.as_ref().zip(self.pending_until.get()) {
                term.renew_until(Some(self.owner.fills_until(runtime.id()).unwrap_or(now).min(*latest)), now);
            }
            term.begin_renewal(now)
        })
    }

    /// Stops the renewals after `time`, because the task that has the claim may stand still.
    #[cfg(feature = "http-cache")]
    pub(in crate::cache) fn stop_renewals_after(self: &Arc<Self>, time: Duration) {
        let now = Instant::now();
        self.change(|term| term.renew_until(Some(after(now, time)), now));
    }

    async fn store_over(&self, path: Path) -> &dyn Store {
        let store = &*self.store.free;
        match path {
            Path::Shared => store,
            Path::Renewals => store.renewal_store(&self.key, self.lease.duration() / 5).await.unwrap_or(store),
        }
    }

    pub(super) async fn renew(self: &Arc<Self>, renewal: Renewal) {
        let (key, store) = (&*self.key, self.store_over(Path::Renewals).await);
        let found = async {
            // A renewal makes a stale value last longer, and the reply with that value's end is still unread.
            if self.may_be_stale
                && renewal.reply == Reply::Unknown
                && let (asked, Ttl::Remaining(left)) = (Instant::now(), store.ttl_and_tags(key).await?.0)
            {
                self.change(|term| _ = term.stale_until.get_or_insert(after(asked, left)));
            }
            store.renew_claim(self.renewal(renewal.serves_stale)).await
        };
        let found = found.await;
        if found != Ok(true) {
            tracing::debug!(key, ?found, "a claim is not renewed");
        }
        self.change(|term| term.end_renewal(renewal, found, Instant::now(), random()));
    }

    /// The request that renews the claim. Unless it `serves` the stale value, a placeholder takes that value's place.
    pub(super) fn renewal(&self, serves: bool) -> ClaimRenewal<'_> {
        ClaimRenewal { key: &self.key, claim: self.claim, lease: self.lease, serves }
    }

    /// Removes the claim from its entry, which is due again after `pause`. Returns whether the entry had the claim.
    pub(in crate::cache) async fn abandon(&self, pause: Option<Millis>) -> Result<bool, Error> {
        self.abandon_at(&*self.store.free, pause).await
    }

    async fn abandon_at(&self, store: &dyn Store, pause: Option<Millis>) -> Result<bool, Error> {
        let left = lock(&self.state).0.stale_until.map(|end| end.saturating_duration_since(Instant::now()));
        store.release_claim(ClaimRelease { key: &self.key, claim: self.claim, rest: pause, left }).await
    }

    /// Releases the claim. `reply` is what was known of the claim's own request.
    async fn release_before(self: Arc<Self>, deadline: Instant, reply: Reply, path: Path) {
        if !self.abandon_before(deadline, path).await && reply == Reply::Unknown {
            sleep(IN_FLIGHT_TIME).await;
            self.abandon_before(deadline, path).await;
        }
    }

    /// Tries to remove the claim until the store answers, at most until the deadline.
    async fn abandon_before(&self, deadline: Instant, path: Path) -> bool {
        let mut failures = 0;
        loop {
            let answer = self.abandon_at(self.store_over(path).await, None).await;
            drop(lock(&self.unanswered).take());
            let error = match answer {
                Ok(found) => return found,
                Err(error) => error,
            };
            failures += 1;
            let next = after(Instant::now(), back_off(failures, random()));
            if !error.is_transient() || next >= deadline {
                tracing::debug!(key = &*self.key, %error, "the claim is not released: it ends with its lease");
                return false;
            }
            sleep_until(next).await;
        }
    }
}
