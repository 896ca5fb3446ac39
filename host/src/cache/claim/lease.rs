//! The claim that the store holds for a computation: it is renewed while that runs, and released if it ends without an answer.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;

use super::delayed_tasks::{DelayedTask, DelayedTasks};
use crate::account::Account;
use crate::cache::budget::metered_store::MeteredStore;
use crate::clock::{Millis, after, millis};
use crate::envelope::Claim;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::store::{ClaimRelease, ClaimRenewal, ClaimRequest, StaleValue, Store};
use crate::util::backoff::{back_off, random};

/// A claim that is renewed until this is dropped, and released then.
pub(in crate::cache) struct ClaimLease {
    /// First, so that it ends before the release.
    renewal: DelayedTask,
    pub(super) release: ReleaseOnDrop,
    pub(super) stale: Option<StaleValue>,
    pub(super) is_prepaid: AtomicBool,
}

/// Releases a claim when it is dropped, unless the claim was answered.
pub(in crate::cache) struct ReleaseOnDrop {
    pub(super) store: MeteredStore,
    background: Background,
    runtime: Handle,
    pub(super) key: Arc<str>,
    pub(super) claim: Claim,
    pub(super) lease: Millis,
    /// When the claim was requested.
    requested_at: Instant,
    /// Until when the stale value can be served; `None`: no end.
    stale_until: Option<Instant>,
    answered: AtomicBool,
    /// Whether the request that makes the claim may still be on its way to the store.
    in_flight: bool,
}

/// Tasks that renew, fill and release claims.
#[derive(Debug, Clone)]
pub(in crate::cache) struct Background {
    pub(in crate::cache) renewals: DelayedTasks,
    releases: TaskTracker,
}

/// How long a request that was given up may still be on its way, on another connection than the one that releases its claim.
const IN_FLIGHT_TIME: Duration = Duration::from_millis(100);

impl ClaimLease {
    /// Ends the renewals, and releases the claim unless it was answered.
    pub(super) fn give_up(&self) {
        self.renewal.cancel();
        self.release.release();
    }

    /// Replaces the renewals by ones that last until `end`, or until the result is dropped.
    pub(super) fn renew_until(&self, end: Instant) -> DelayedTask {
        self.renewal.cancel();
        self.release.renewal(Some(end))
    }

    /// Has the store serve the stale value for at most `time` longer.
    #[cfg(feature = "http-cache")]
    pub(super) fn limit_stale(&mut self, time: Duration) {
        let end = after(Instant::now(), time);
        if self.has_stale() && self.release.stale_until.is_none_or(|until| until > end) {
            self.release.stale_until = Some(end);
            self.renewal = self.release.renewal(None);
        }
    }

    pub(in crate::cache) fn has_stale(&self) -> bool {
        self.stale.is_some()
    }

    /// The store for an answer. The claim has paid for one attempt, so that a result is not lost to the quota of requests.
    pub(super) fn payer(&self) -> MeteredStore {
        if self.is_prepaid.swap(false, Ordering::Relaxed) { self.release.store.prepaid() } else { self.release.store.clone() }
    }

    /// Whether the store has got the value or the failure.
    pub(super) fn is_answered(&self) -> bool {
        self.release.answered.load(Ordering::Acquire)
    }

    /// Follows an answer that the store has refused. An update of the stale value leaves the claim in the entry.
    pub(super) async fn release_if_voided(&self) {
        if self.has_stale() && self.release.store.free.abandon(self.release.request(None)).await.is_err() {
            self.give_up();
        }
    }

    pub(super) fn set_answered(&self) {
        self.renewal.cancel();
        self.release.answered.store(true, Ordering::Release);
    }
}

impl ReleaseOnDrop {
    /// For a claim that is about to be requested.
    pub(in crate::cache) fn new(
        store: &MeteredStore,
        background: &Background,
        key: &str,
        request: &ClaimRequest,
    ) -> Result<Self, Error> {
        let runtime = Handle::try_current().map_err(|_| Invalid::NoRuntime)?;
        Ok(Self {
            store: store.clone(),
            background: background.clone(),
            runtime,
            key: key.into(),
            claim: request.claim,
            lease: request.lease,
            requested_at: Instant::now(),
            stale_until: None,
            answered: AtomicBool::new(false),
            in_flight: true,
        })
    }

    /// Drops this without a release: the claim was not made, or another guard has taken it over.
    pub(in crate::cache) fn disarm(self) {
        self.answered.store(true, Ordering::Release);
    }

    /// Whether to ask again with a new claim after this error. The lost request can still arrive, even after a deletion, so no
    /// value may be computed under its claim. That claim is released first, because it would make the entry look busy.
    pub(in crate::cache) async fn gives_way_after(&self, error: &Error) -> bool {
        matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Disconnected(_), .. }))
            && self.store.free.abandon(self.request(None)).await.is_ok()
    }

    /// Notes the stale value on which the claim was made.
    pub(in crate::cache) fn set_stale(&mut self, stale: &StaleValue) {
        // The store measured `kept` after the request was sent, so this is never too late: the next claimant must not get more
        // time than there was.
        self.stale_until = stale.kept.map(|kept| after(self.requested_at, kept));
    }

    /// Starts to renew the claim, which was made.
    pub(in crate::cache) fn into_lease(mut self, stale: Option<StaleValue>) -> Box<ClaimLease> {
        self.in_flight = false;
        Box::new(ClaimLease { renewal: self.renewal(None), release: self, stale, is_prepaid: AtomicBool::new(true) })
    }

    /// Renews the claim from a third of its lease on, or from the end of the stale value.
    fn renewal(&self, end: Option<Instant>) -> DelayedTask {
        let delay = time_left(self.stale_until).unwrap_or(Duration::MAX).min(self.lease.duration() / 3);
        let renewal = renew(Arc::clone(&self.store.free), Arc::clone(&self.key), self.claim, self.lease, self.stale_until, end);
        self.background.renewals.spawn(delay, &self.store.free.renewal_runtime(&self.runtime), self.store.charged(renewal))
    }

    /// The request that releases the claim.
    pub(super) fn request(&self, retry_after: Option<Millis>) -> ClaimRelease<'_> {
        ClaimRelease { key: &self.key, claim: self.claim, rest: retry_after, left: time_left(self.stale_until) }
    }

    /// For how many milliseconds the value has been computed.
    pub(super) fn took(&self) -> u32 {
        u32::try_from(millis(self.requested_at.elapsed())).unwrap_or(u32::MAX)
    }

    pub(super) fn serves_stale(&self) -> bool {
        self.stale_until.is_none_or(|end| end > Instant::now())
    }

    /// Releases the claim in the background, unless it was answered.
    fn release(&self) {
        if self.answered.swap(true, Ordering::AcqRel) {
            return;
        }
        let (store, key, claim) = (Arc::clone(&self.store.free), Arc::clone(&self.key), self.claim);
        let deadline = after(Instant::now(), self.lease.duration());
        let (in_flight, stale_until) = (self.in_flight, self.stale_until);
        let cleanup = self.store.account().map(Account::cleanup_token);
        let release = async move {
            let _cleanup = cleanup;
            let request = || ClaimRelease { left: time_left(stale_until), ..ClaimRelease::of(&key, claim) };
            let found = release_claim(&*store, request, deadline).await;
            if in_flight && !found {
                sleep(IN_FLIGHT_TIME).await;
                release_claim(&*store, request, deadline).await;
            }
        };
        self.background.spawn(self.store.charged(release), &self.runtime);
    }
}

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        self.release();
    }
}

/// Renews a claim now, and for as long as the entry has it, or until `end`. When the stale value ends, a placeholder takes its place.
async fn renew(
    store: Arc<dyn Store>,
    key: Arc<str>,
    claim: Claim,
    lease: Millis,
    stale_until: Option<Instant>,
    end: Option<Instant>,
) {
    let (key, mut failures) = (&*key, 0);
    while end.is_none_or(|end| Instant::now() < end) {
        let serves = stale_until.is_none_or(|end| end > Instant::now());
        let path = store.renewal_store(key, lease.duration() / 5).await.unwrap_or(&*store);
        let pause = match path.prolong(ClaimRenewal { key, claim, lease, serves }).await {
            Ok(true) => {
                failures = 0;
                lease.duration() / 3
            }
            Ok(false) => {
                tracing::debug!(key, "the value that is being computed will not be stored: its entry was set or deleted");
                return;
            }
            Err(error) => {
                tracing::debug!(key, %error, "the claim could not be renewed: trying again");
                failures += 1;
                back_off(failures, random()).min(lease.duration() / 3)
            }
        };
        // A stale value that ended during the request is replaced at once.
        let stale_left = time_left(stale_until).filter(|_| serves);
        sleep(stale_left.map_or(pause, |left| left.min(pause))).await;
    }
}

/// How much longer a stale value can be served.
fn time_left(stale_until: Option<Instant>) -> Option<Duration> {
    stale_until.map(|end| end.saturating_duration_since(Instant::now()))
}

/// Tries to release a claim until the store answers, at most until the claim ends by itself. Returns whether the entry had the
/// claim.
async fn release_claim<'a>(store: &dyn Store, request: impl Fn() -> ClaimRelease<'a>, deadline: Instant) -> bool {
    let mut failures = 0;
    loop {
        let request = request();
        match store.abandon(request).await {
            Ok(found) => return found,
            Err(error) => {
                failures += 1;
                let next = after(Instant::now(), back_off(failures, random()));
                if !error.is_transient() || next >= deadline {
                    tracing::debug!(key = request.key, %error, "the claim is not released: it ends with its lease");
                    return false;
                }
                sleep_until(next).await;
            }
        }
    }
}

impl Default for Background {
    fn default() -> Self {
        let tasks = TaskTracker::new();
        // A closed tracker accepts new tasks. It only means that `wait` returns when there are none.
        tasks.close();
        Self { renewals: DelayedTasks::default(), releases: tasks }
    }
}

impl Background {
    /// Waits until all claims in the background are filled or released.
    pub(super) async fn wait_idle(&self) {
        self.releases.wait().await;
    }

    /// Runs a task that outlives its caller.
    pub(in crate::cache) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.releases.spawn_on(task, runtime);
    }
}

impl fmt::Debug for ClaimLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClaimLease").field("key", &self.release.key).field("claim", &self.release.claim).finish_non_exhaustive()
    }
}
