//! Hands the result and the claim of a computation on to its waiters, if it leaves no value in the store.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::answer::Payload;
use super::lease::ClaimLease;
use super::record::{ComputeOutcome, Wants};
use crate::cache::Vacancy;
use crate::cache::pipeline::check_cbor;
use crate::error::Error;

/// A vacancy that is dropped sooner has delayed other processes by less than taking turns would.
const SHORT_COMPUTATION: Duration = Duration::from_millis(20);

/// How long a call waits for the release of its claim. That covers three round trips to another continent.
const RELEASE_TIME: Duration = Duration::from_secs(1);

/// The longest time for which a process without waiters remembers that it has stepped back.
const MAX_MEMORY: Duration = Duration::from_mins(1);

impl Vacancy {
    /// For an answer that a write or an invalidation has voided. The claim is released afterwards, so that no waiter asks for it
    /// that has its result or has to step back.
    pub(super) async fn voided(&self, payload: &Payload<'_>) {
        self.step_back().await;
        self.share_with_earlier(payload).await;
    }

    /// Gives the answer to the waiters whose calls began before the computation.
    pub(super) async fn share_with_earlier(&self, payload: &Payload<'_>) {
        let place = &self.place;
        if self.has_older_data.load(Relaxed) || !place.change(|record| record.has_waiters_before(place.id)) {
            return;
        }
        let outcome = match *payload {
            // The value can come from a guest.
            Payload::Cbor(value) => {
                check_cbor(&self.cache.inner.pipeline.stages, value.clone()).await.ok().map(ComputeOutcome::Value)
            }
            Payload::Failure(_, why) => Some(ComputeOutcome::Failed(why.to_owned())),
            Payload::Encoded(_) => None,
        };
        if let Some(outcome) = outcome {
            place.change(|record| record.share_with_earlier(place.id, outcome));
        }
    }

    /// Passes the duty to the next caller, unless it was answered.
    pub(in crate::cache) fn hand_on(&self) {
        self.give_up();
        self.place.finish(None);
    }

    /// Whether the store may still have its claim.
    fn is_open(&self) -> bool {
        self.lease.as_ref().is_some_and(ClaimLease::is_open)
    }

    /// Releases the claim unless it was answered, and waits for that. The process may end as soon as the call returns.
    pub(in crate::cache) async fn release(&self) {
        if self.is_open() {
            self.hand_on();
            let background = &self.cache.inner.ongoing.claims.background;
            background.wait_for_releases(std::slice::from_ref(&self.place.key), RELEASE_TIME).await;
        }
    }

    pub(in crate::cache) async fn release_all(vacancies: &[Self]) {
        let releases: Vec<_> = vacancies.iter().map(Self::release).collect();
        join_all(releases).await;
    }

    /// [`Self::release`] after an answer with this result. Nobody waits for a store that has just failed to answer.
    pub(in crate::cache) async fn end_with<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        match &result {
            Err(Error::Unavailable(_)) => self.hand_on(),
            _ => self.release().await,
        }
        result
    }

    /// The same for many answers.
    pub(in crate::cache) async fn end_all<T>(fills: &[(Self, T)], results: &[Result<bool, Error>]) {
        let open = fills.iter().zip(results).filter(|((vacancy, _), _)| vacancy.is_open());
        let ends: Vec<_> = open.map(|((vacancy, _), result)| vacancy.end_with(result.clone())).collect();
        join_all(ends).await;
    }

    fn give_up(&self) {
        if self.lease.as_ref().is_some_and(ClaimLease::has_ended) {
            return;
        }
        // If its caller has spent most of its time computing, an even newer caller would do no better.
        let had_time = self.took() >= self.waited;
        self.place.change(|record| record.give_up(self.place.id, had_time));
        if let Some(lease) = &self.lease {
            let is_in_vain = self.steps_back.get().copied().unwrap_or(had_time);
            let keeps_others_waiting = self.took() >= SHORT_COMPUTATION && !lease.serves_stale();
            let step_back = (is_in_vain && keeps_others_waiting).then(|| self.step_back());
            self.place.change(|record| record.releases(lease.claim));
            lease.release_after(step_back);
        }
    }

    /// Leaves the next claims to the other processes that wait, if there are any: see [`super::rotation`].
    fn step_back(&self) -> impl Future<Output = ()> + Send + use<> {
        let (store, took) = (self.cache.inner.store.free.clone(), self.took().max(SHORT_COMPUTATION));
        let place = self.cache.inner.ongoing.in_process.place(self.place.key.clone());
        // At once, because the record would end with a vacancy that is being dropped.
        place.change(|record| record.join(place.id, Wants::Nothing));
        async move {
            // Without an answer, the processes race for the claim.
            let watches = store.announce_step_back(&place.key).await.unwrap_or(0);
            let rivals = place.change(|record| record.step_back(watches));
            if let (Some(rivals), Ok(runtime)) = (rivals, Handle::try_current()) {
                // The next caller of this process may not be here yet. So the record stays for twice as long as a rival may wait.
                let computations = if rivals == 0 { 0 } else { u32::try_from(rivals.saturating_add(3)).unwrap_or(u32::MAX) };
                runtime.spawn(async move {
                    sleep(took.saturating_mul(computations).saturating_mul(2).clamp(SHORT_COMPUTATION, MAX_MEMORY)).await;
                    drop(place);
                });
            }
        }
    }

    fn took(&self) -> Duration {
        self.preconditions.began.map_or(Duration::ZERO, |began| began.elapsed())
    }
}

impl Drop for Vacancy {
    fn drop(&mut self) {
        self.give_up();
    }
}
