//! Ends the claim of a request that has asked the handler for all: with its response, the former one, or a mark.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use tokio::time::{Instant, timeout};

use super::body::Collected;
use super::entry::{Entry, StoredResponse, write_pass, write_response, write_varies};
use super::freshness::{Keep, StoredHead, is_failure};
use super::lookup::{Computation, ResponseStore};
use super::storage::{Storable, suits, tags};
use super::vary::{EntryAddress, Parent, Vary};
use crate::cache::{Content, Key, Ttl, Vacancy};
use crate::clock::millis;
use crate::envelope::Claim;
use crate::error::Error;

/// For how long requests do not wait for each other after a response that cannot be shared.
const PASS: Times = Times { due: Duration::from_secs(10), kept: Duration::from_mins(2) };

/// The same after a failure of the handler.
const PASS_AFTER_FAILURE: Times = Times { due: Duration::from_secs(1), kept: Duration::from_secs(1) };

/// The least for a response, so that those who have waited for it can still read it.
const FOR_WAITERS: Times = Times { due: Duration::from_millis(100), kept: Duration::from_secs(1) };

/// How long the handler is not asked again after it failed to replace a response.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// How long requests wait for the body of another one's response.
const SLOW_BODY: Duration = Duration::from_secs(1);

/// When one request asks the handler again, and for how long the others get the entry meanwhile. Both count from now.
#[derive(Debug, Clone, Copy)]
struct Times {
    due: Duration,
    kept: Duration,
}

impl Times {
    fn of_pass(has_failed: bool) -> Self {
        if has_failed { PASS_AFTER_FAILURE } else { PASS }
    }
}

/// A response that can be shared, without its body.
pub(super) struct Shareable {
    pub(super) head: StoredHead,
    pub(super) storable: Storable,
    /// When the handler was asked.
    pub(super) began: Instant,
}

impl Shareable {
    /// `None` if it can serve nobody.
    fn times(&self, now: u64) -> Option<Times> {
        match self.head.keep(now) {
            _ if self.head.needs_confirmation() => Some(PASS),
            Some(Keep { fresh, total, .. }) => Some(Times {
                due: Duration::from_millis(fresh).max(FOR_WAITERS.due),
                kept: Duration::from_millis(total).max(FOR_WAITERS.kept),
            }),
            None => self.head.was_fresh_before(millis(self.began.elapsed())).then_some(FOR_WAITERS),
        }
    }
}

impl Computation {
    /// The former response, if it can answer this request.
    pub(super) fn stale_for(&self, request: &HeaderMap) -> Option<&StoredResponse> {
        self.stale.as_ref().filter(|stale| suits(request, &stale.head.headers))
    }

    /// Whether others are served a page without asking the handler, which a response must not take from them lightly.
    pub(super) fn has_page(&self, now: u64) -> bool {
        let is_page = |head: &StoredHead| !is_failure(head.status) && !head.needs_confirmation();
        self.stale.as_ref().is_some_and(|stale| is_page(&stale.head)) && !self.serves_for(now).is_zero()
    }

    /// For how much longer others get the former response in place of waiting.
    pub(super) fn serves_for(&self, now: u64) -> Duration {
        match &self.stale {
            Some(stale) if stale.head.needs_confirmation() => PASS.kept,
            stale => {
                let keep = stale.as_ref().and_then(|stale| stale.head.keep(now));
                Duration::from_millis(keep.map_or(0, |Keep { fresh, stale, .. }| fresh.saturating_add(stale)))
            }
        }
    }
}

impl ResponseStore {
    /// The claim of the entry in which a response belongs. That is another one if the response depends on further headers of its
    /// request. `None` if it cannot be had.
    pub(super) async fn place_of(&self, claim: Computation, request: &HeaderMap, response: &Shareable) -> Option<Computation> {
        let names = &response.storable.varies_on;
        if claim.place.is_selected_by(names) {
            return Some(claim);
        }
        let times = response.times(self.now());
        // A response that can serve nobody does not displace a page.
        if times.is_none() && self.leave(&claim, false).await {
            return None;
        }
        self.claim_variant(claim, request, names, times.unwrap_or(PASS).kept, response.began).await
    }

    /// Claims the entry for the headers of this request, and tells those that wait for the entry before it on which headers the response
    /// depends.
    async fn claim_variant(
        &self,
        claim: Computation,
        request: &HeaderMap,
        names: &[HeaderName],
        kept: Duration,
        began: Instant,
    ) -> Option<Computation> {
        let random = Claim::random().ok()?.to_bytes();
        let Some(place) = claim.place.next(names, &random, request) else {
            self.leave_or_pass(&claim, false).await;
            return None;
        };
        let claimed = self.claim(&place, began).await.ok().flatten();
        self.fill(&claim.vacancy, write_varies(&random, names), kept, kept, &[]).await;
        Some(Computation { vacancy: claimed?, place, stale: None, why: claim.why })
    }

    /// Stores a response when its body has arrived. Those who wait for it ask the handler themselves if that takes long.
    pub(super) async fn write_when_whole(
        &self,
        mut claim: Computation,
        request: &HeaderMap,
        response: Shareable,
        body: impl Future<Output = Collected>,
    ) {
        let mut body = pin!(body);
        let body = if let Ok(body) = timeout(claim.serves_for(self.now()).max(SLOW_BODY), &mut body).await {
            body
        } else {
            // The client goes on reading meanwhile.
            let (without_waiters, body) = tokio::join!(self.release_waiters(claim, response.began), body);
            let Some(without_waiters) = without_waiters else { return };
            claim = without_waiters;
            body
        };
        match body {
            Collected::Whole(parts) => {
                if let Some(claim) = self.place_of(claim, request, &response).await {
                    self.write(&claim, &response, &parts).await;
                }
            }
            Collected::Unsuitable => self.leave_or_pass(&claim, false).await,
            // Without a former response, the next request tries again.
            Collected::CutOff => drop(self.leave(&claim, true).await),
        }
    }

    /// Has others go to the handler, and claims the mark that says so. An invalidation then still keeps the response from being stored.
    async fn release_waiters(&self, claim: Computation, began: Instant) -> Option<Computation> {
        if !self.pass(&claim.vacancy, false).await {
            return None;
        }
        let vacancy = self.claim(&claim.place, began).await.ok()??;
        let is_marked = Entry::read(&vacancy.stale_cbor().await.ok()??) == Entry::Pass;
        is_marked.then_some(Computation { vacancy, stale: None, ..claim })
    }

    /// Stores a response.
    pub(super) async fn write(&self, claim: &Computation, response: &Shareable, body: &[Bytes]) {
        let Some(times) = response.times(self.now()) else { return self.leave_or_pass(claim, false).await };
        let Storable { varies_on, tags, allows_cookies } = &response.storable;
        if self.fill(&claim.vacancy, write_response(&response.head, body), times.due, times.kept, tags).await {
            for parent in claim.place.parents_for(varies_on, *allows_cookies) {
                if let Err(error) = self.extend(&claim.place, parent, times.kept).await {
                    self.warn(&error, "a response may end early");
                }
            }
        }
    }

    /// Has an entry that leads to a response last as long as that.
    async fn extend(
        &self,
        place: &EntryAddress,
        Parent { content, random, names }: &Parent,
        kept: Duration,
    ) -> Result<(), Error> {
        let key = Key::new(&place.key, content.as_deref().map(Content::from_cbor).transpose()?);
        let kept = self.cache.within_max_expire(kept);
        // It may have been written a moment ago, for this very response.
        if !matches!(self.cache.ttl(key).await?, Ttl::Remaining(left) if left + FOR_WAITERS.due < kept) {
            return Ok(());
        }
        // With another value it was invalidated, and these random bits must not come back. Even a claim would make its successor due.
        let value = write_varies(random, names);
        if self.value_of(&place.key, content.as_deref()).await?.as_ref() != Some(&value) {
            return Ok(());
        }
        let Some(vacancy) = self.cache.claim_early(&place.key, content.as_deref(), Instant::now()).await? else { return Ok(()) };
        if vacancy.stale_cbor().await?.as_ref() == Some(&value) {
            // The surplus spares the next variants this work.
            let kept = kept + kept / 8;
            self.fill(&vacancy, value, kept, kept, &[]).await;
        }
        Ok(())
    }

    /// Ends a claim whose response cannot be shared. That concerns only requests which would have got the same response.
    pub(super) async fn not_shared(&self, claim: Computation, request: &HeaderMap, vary: Vary, has_failed: bool) {
        if self.leave(&claim, has_failed).await {
            return;
        }
        let kept = Times::of_pass(has_failed).kept;
        let claim = match vary {
            Vary::On(names) if !claim.place.is_selected_by(&names) => {
                self.claim_variant(claim, request, &names, kept, Instant::now()).await
            }
            _ => Some(claim),
        };
        if let Some(claim) = claim {
            self.pass(&claim.vacancy, has_failed).await;
        }
    }

    async fn leave_or_pass(&self, claim: &Computation, has_failed: bool) {
        if !self.leave(claim, has_failed).await {
            self.pass(&claim.vacancy, has_failed).await;
        }
    }

    /// Leaves the former response to everybody else, for as long as it can be served. False if it cannot.
    async fn leave(&self, claim: &Computation, has_failed: bool) -> bool {
        let (Some(StoredResponse { head, body }), now) = (&claim.stale, self.now()) else { return false };
        let Keep { fresh, stale, total } = head.keep(now).unwrap_or_default();
        let served = fresh.saturating_add(stale.max(if has_failed { head.error_time_left(now) } else { 0 }));
        if served == 0 {
            return false;
        }
        claim.vacancy.note_older_data();
        let pause = millis(RETRY_TIME);
        let due = if fresh > 0 { fresh } else { pause.min(served) };
        let head = StoredHead { retry_at: now.saturating_add(if has_failed { pause } else { 0 }), ..head.clone() };
        let (value, tags) = (write_response(&head, std::slice::from_ref(body)), tags(&head.headers).unwrap_or_default());
        self.fill(&claim.vacancy, value, Duration::from_millis(due), Duration::from_millis(total.max(served)), &tags).await;
        true
    }

    /// Has requests go to the handler without waiting for each other.
    async fn pass(&self, vacancy: &Vacancy, has_failed: bool) -> bool {
        let Times { due, kept } = Times::of_pass(has_failed);
        self.fill(vacancy, write_pass(), due, kept, &[]).await
    }

    /// Returns whether the value is stored. Each is due at some time, because only such a value can be claimed again.
    async fn fill(&self, vacancy: &Vacancy, value: Bytes, due: Duration, kept: Duration, tags: &[String]) -> bool {
        let filled = vacancy.fill_kept(value, due, kept, tags).await;
        filled.inspect_err(|error| self.warn(error, "a response is not stored")).unwrap_or(false)
    }
}
