//! How a call waits for other callers: in the store, in its process, and at most for `max_wait`.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{Call, Entry, Held, claim_event, is_found_by_read};
use crate::cache::Vacancy;
use crate::cache::budget::read_memory::Reservation;
use crate::cache::claim::ask::ClaimReply;
use crate::cache::claim::in_process::Place;
use crate::cache::claim::record::{ComputeOutcome, News};
use crate::cache::read::long_wait::EntryWaiter;
use crate::cache::read::rules::{Action, Event};
use crate::clock::{MAX_TIME, Wait, after};
use crate::error::Error;
use crate::telemetry::long_wait::watch;

/// How far apart the results of one batch can be. Each has a round trip of its own, perhaps to another node.
const SIBLING_TIME: Duration = Duration::from_millis(50);

/// How the wait for one entry has ended.
enum Waited {
    Ended(Result<(ClaimReply, bool), Error>),
    /// `max_wait` is over, and the call is to compute the value.
    Overdue(Place),
}

impl Call<'_, '_> {
    /// Waits until an entry has an event. `deadline`: `None` for never.
    pub(super) async fn wait(&mut self, deadline: Option<Instant>) -> Result<(), Error> {
        self.entries.iter().zip(self.keys).try_for_each(|(entry, key)| self.cache.refuse_recursion(key, entry.name))?;
        self.reserved = Reservation::of(self.memory);
        let began = Instant::now();
        self.waits_since.get_or_insert(began);
        if self.entries.iter().any(|entry| matches!(entry.progress.action, Action::WaitHere)) {
            self.wait_in_process(began).await
        } else {
            self.wait_in_store(began, deadline).await;
            Ok(())
        }
    }

    /// Waits for all computations in this process. Their values are not kept, so a later call would not get them.
    async fn wait_in_process(&mut self, began: Instant) -> Result<(), Error> {
        let (cache, mut chosen_until) = (self.cache, None);
        for position in 0..self.entries.len() {
            let Some((name, key, Action::WaitHere)) = self.at(position) else { continue };
            let mut outcome = None;
            if let Held::Waiter(place) = self.take_held(position) {
                let running = pin!(place.outcome(&mut chosen_until));
                outcome = tokio::select! {
                    biased;
                    closed = cache.inner.store.closed() => return Err(closed),
                    outcome = watch(EntryWaiter { cache, name, flight: None }, began, running) => outcome,
                    stand_in = self.overdue(key) => {
                        self.stand_in(position, stand_in);
                        break;
                    }
                };
            }
            if matches!(outcome, Some(ComputeOutcome::Value(_))) {
                cache.inner.metrics.outage_computes.count(1);
            }
            self.report(position, outcome.map_or(Event::Changed, Event::Shared), Held::Nothing);
        }
        Ok(())
    }

    /// Waits for one entry, and takes what computations in this process share of the others meanwhile.
    async fn wait_in_store(&mut self, began: Instant, deadline: Option<Instant>) {
        let (cache, chosen) = (self.cache, if self.rules.is_alone { 0 } else { awaited_position(self.keys) });
        let mut listeners = Vec::new();
        for (position, key) in self.keys.iter().enumerate().filter(|(position, _)| *position != chosen) {
            listeners.push((position, cache.inner.ongoing.in_process.listen(key, self.began)));
        }
        match self.wait_for(chosen, began, deadline).await {
            Waited::Ended(Ok((outcome, is_retry))) => {
                let [filled, vacant, busy] = &cache.inner.metrics.waits;
                let waits = match outcome {
                    ClaimReply::Hit(_) | ClaimReply::Shared(_) | ClaimReply::TooLarge => filled,
                    ClaimReply::Claimed(_) => vacant,
                    ClaimReply::Busy(_) => busy,
                };
                waits.record(began.elapsed());
                self.rules.is_retry = is_retry;
                let (event, held) = match outcome {
                    // The read of the entry waits until there is memory for it.
                    ClaimReply::Hit(stored)
                        if is_found_by_read(&stored) && !cache.try_reserve_for(&stored, &mut self.reserved) =>
                    {
                        (Event::Changed, Held::Nothing)
                    }
                    ClaimReply::Shared(ComputeOutcome::Value(value)) => {
                        cache.inner.metrics.misses.count(1);
                        wait_for_siblings(&listeners, deadline).await;
                        // Each guest gets a copy of its own.
                        self.reserved.reserve(value.len()).await;
                        (Event::Shared(ComputeOutcome::Value(value)), Held::Nothing)
                    }
                    outcome => claim_event(outcome),
                };
                self.report(chosen, event, held);
            }
            Waited::Ended(Err(error)) => self.report(chosen, Event::Failed(error), Held::Nothing),
            Waited::Overdue(place) => self.stand_in(chosen, place),
        }
        // A value that the store does not keep is passed on once, to those that wait at that moment.
        for (position, listener) in listeners {
            if let Some((.., Action::Wait(_))) = self.at(position)
                && let Some(outcome) = listener.news().now_or_never().and_then(News::into_shared)
            {
                self.report(position, Event::Shared(outcome), Held::Nothing);
            }
        }
    }

    /// Waits in the flight of one entry.
    async fn wait_for(&self, position: usize, began: Instant, deadline: Option<Instant>) -> Waited {
        let Some((name, key, &Action::Wait(expected))) = self.at(position) else {
            return Waited::Ended(Ok((ClaimReply::Busy(Duration::ZERO), false)));
        };
        let (caller, until) =
            ((self.began, self.waits_since.unwrap_or(began)), deadline.unwrap_or_else(|| after(began, MAX_TIME)));
        let wait = pin!(self.claimant().wait(key, caller, until, deadline.is_some(), expected));
        tokio::select! {
            biased;
            reply = watch(EntryWaiter { cache: self.cache, name, flight: Some(key) }, began, wait) => Waited::Ended(reply),
            place = self.overdue(key) => Waited::Overdue(place),
        }
    }

    /// Returns when the call has waited for `max_wait`, and no other caller of its process computes the value for it.
    async fn overdue(&self, key: &str) -> Place {
        // Only a caller that waits for ever expects a vacancy without a claim.
        let max_wait =
            self.cache.inner.max_wait.filter(|_| self.rules.wait() == Some(Wait::Forever) && Handle::try_current().is_ok());
        let Some((max_wait, since)) = max_wait.zip(self.waits_since) else { return std::future::pending().await };
        let in_process = &self.cache.inner.ongoing.in_process;
        sleep_until(after(since, max_wait)).await;
        loop {
            // Before the first reply, the claim may be this caller's own.
            if !in_process.awaits_first_reply(key)
                && let Some(place) = in_process.try_stand_in(key, self.began, max_wait)
            {
                return place;
            }
            sleep(max_wait).await;
        }
    }

    fn stand_in(&mut self, position: usize, place: Place) {
        self.at(position).inspect(|(name, ..)| self.cache.count_overdue(name));
        self.cache.inner.metrics.misses.count(1);
        self.is_overdue = true;
        let mut vacancy = Vacancy::without_claim(self.cache.clone(), place, true);
        vacancy.is_stand_in = true;
        self.report(position, Event::Overdue, Held::Vacancy(vacancy));
    }

    /// Has the computation of an overdue call cover its other busy entries, each of which would otherwise take another `max_wait`.
    pub(super) fn stand_in_for_others(&mut self) {
        let inner = &self.cache.inner;
        for position in self.positions(|action| matches!(action, Action::Wait(_) | Action::WaitHere)) {
            if let Some((key, max_wait)) = self.keys.get(position).zip(inner.max_wait)
                && let Some(place) = inner.ongoing.in_process.try_stand_in(key, self.began, max_wait)
            {
                self.stand_in(position, place);
            }
        }
        self.is_overdue = false;
    }

    /// After a wait has given a vacancy, reads the other entries again. The same computation can then cover those that are free.
    pub(super) fn read_others_again(&mut self) {
        let is_retry = |entry: &Entry<'_>| if let Held::Vacancy(vacancy) = &entry.held { Some(vacancy.is_retry) } else { None };
        let Some(is_retry) = self.entries.iter().find_map(is_retry) else { return };
        self.rules.is_retry = is_retry;
        for position in self.positions(|action| matches!(action, Action::Wait(_))) {
            self.report(position, Event::Changed, Held::Nothing);
        }
    }

    /// While callers take turns on an entry, a call has to ask in its flight. It would otherwise overtake them, or claim a part of a
    /// batch, whose callers then need a turn for each part.
    pub(super) fn leave_claims_to_others(&mut self) {
        // A caller with a deadline may not ask again, so it gets each claim that is free.
        if self.rules.wait() != Some(Wait::Forever) {
            return;
        }
        let (in_process, keys) = (&self.cache.inner.ongoing.in_process, self.keys);
        let is_new = !self.entries.iter().any(|entry| matches!(entry.held, Held::Lease(_) | Held::Vacancy(_)));
        let is_taken = |key: &String| in_process.is_claim_taken_in_turns(key, is_new);
        let is_open = |entry: &Entry<'_>| matches!(entry.progress.action, Action::ClaimMissing | Action::Wait(_));
        if self.entries.iter().zip(keys).any(|(entry, key)| is_open(entry) && is_taken(key)) {
            for position in self.positions(|action| matches!(action, Action::ClaimMissing)) {
                if is_new || keys.get(position).is_some_and(is_taken) {
                    self.report(position, Event::Busy, Held::Nothing);
                }
            }
        }
    }
}

/// After one value that the store does not keep, waits briefly for the others that this process is computing. The caller's next
/// lookup would come too late for them.
async fn wait_for_siblings(listeners: &[(usize, Place)], deadline: Option<Instant>) {
    let end = deadline.into_iter().fold(after(Instant::now(), SIBLING_TIME), Instant::min);
    for (_, listener) in listeners {
        if listener.is_computed_for() && timeout_at(end, listener.news()).await.is_err() {
            return;
        }
    }
}

/// Which of its busy entries a call waits for.
///
/// The caller reads the others again after each wait. Half of them end before one that a hash chooses, so that happens a few times
/// only, in whichever order they end. Calls with the same keys choose the same entry, so one of them gets all claims.
fn awaited_position(keys: &[String]) -> usize {
    keys.iter().enumerate().min_by_key(|(_, key)| crc32fast::hash(key.as_bytes())).map_or(0, |(position, _)| position)
}
