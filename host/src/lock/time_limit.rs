//! The time of one acquire: until when it waits for others, and until when for the store.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::lease::Lease;
use super::quorum::FOR_REPLICAS;
use crate::clock::{Wait, after};
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::store::Store;

/// The store's own error for the first request comes within this time after its time-out, and says more.
const MOMENT: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy)]
pub(super) struct TimeLimit {
    pub(super) wait: Wait,
    /// When the wait for others ends.
    pub(super) deadline: Option<Instant>,
    /// When its requests end, and the store's time-out. Requests can wait behind others for much longer than that.
    requests_end: Option<(Instant, Duration)>,
}

impl TimeLimit {
    pub(super) fn new(wait: Wait, store: &dyn Store, now: Instant) -> Self {
        let deadline = wait.deadline(now);
        let end = |timeout| (after(deadline.unwrap_or(now).max(after(now, MOMENT)), timeout), timeout);
        Self { wait, deadline, requests_end: store.response_timeout().filter(|_| wait != Wait::Forever).map(end) }
    }

    pub(super) fn is_over(&self) -> bool {
        self.wait == Wait::None || self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }

    /// The limit of an acquire that begins again after it was not polled. If its time is over, it makes one attempt.
    pub(super) fn resumed(self, store: &dyn Store, now: Instant) -> Self {
        if self.is_over() { Self::new(Wait::None, store, now) } else { self }
    }

    /// The limit for a confirmation, which may have to open connections first.
    pub(super) fn for_replicas(self) -> Self {
        Self { requests_end: self.requests_end.map(|(end, timeout)| (after(end, timeout.max(FOR_REPLICAS)), timeout)), ..self }
    }

    /// Whether slow answers have used up so much of a new lease that it is worth asking again, and there is time for that.
    pub(super) fn asks_again(&self, lease: &Lease, now: Instant) -> bool {
        lease.is_confirmed()
            && lease.has_used(3, now)
            && self.requests_end.is_none_or(|(end, _)| after(now, lease.used(now)) < end)
    }

    /// The same after a confirmation. Replicas that were silent for most of a lease must not leave its holder only the rest.
    pub(super) fn asks_again_after_replicas(&self, lease: &Lease, now: Instant) -> bool {
        self.asks_again(lease, now) || lease.is_over(now) || lease.is_confirmed() && lease.has_used(2, now)
    }

    /// Ends the requests with an error if they take too long.
    pub(super) async fn bound<T>(
        &self,
        store: &dyn Store,
        mut requests: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> Result<T, Error> {
        let Some((end, timeout)) = self.requests_end else { return requests.await };
        let mut end = end.max(after(Instant::now(), MOMENT));
        loop {
            match timeout_at(end, requests.as_mut()).await {
                Ok(outcome) => return outcome,
                // This process was late itself, so the store has not had its time.
                Err(_) if end.elapsed() > MOMENT => end = after(Instant::now(), end.elapsed().min(timeout)),
                Err(_) => {
                    return Err(
                        Unavailable { store: store.address().to_owned(), why: UnavailableReason::TimedOut(timeout) }.into()
                    );
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Millis;

    #[test]
    fn lease_that_replicas_confirm_late_is_taken_again_although_the_wait_is_over() {
        let (sent, second) = (Instant::now(), Duration::from_secs(1));
        let lease = Lease::new(Millis::new("lease", 30 * second).ok(), Some(30 * second), sent, sent);
        let asks_again = |used: u32| {
            let now = sent + used * second;
            let limit = TimeLimit { wait: Wait::UpTo(used * second), deadline: Some(now), requests_end: Some((now, second)) };
            limit.asks_again_after_replicas(&lease, now)
        };
        assert_eq!([14, 15, 31].map(asks_again), [false, true, true]);
    }
}
