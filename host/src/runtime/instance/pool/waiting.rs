//! The instances of a guest that wait for a call: those that have served one, and those that were started in advance.

use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::changes::{Changes, Follower};
use crate::account::Holding;
use crate::engine::budget::{Purpose, SpareInstances};
use crate::engine::{IdleInstances, Reusable, Revision};
use crate::util::lock;

/// How long an instance waits that has served a call.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The most such instances of one guest.
const MAX_IDLE: usize = 256;

/// Among how many of the latest instances a thread looks for one that it has run.
const RECENT: usize = 16;

/// A thread takes the last instance that it has run, whose memory is still in the caches of its processor.
///
/// Instances end under the lock, so that a call which finds none here finds their slots and their memory free.
pub(super) struct Waiting<I> {
    /// The number of their account.
    tenant: u64,
    sources: [Arc<Changes>; 2],
    state: Mutex<State<I>>,
}

struct State<I> {
    used: IdleInstances<Waiter<I>>,
    /// These have served no call. They wait without a limit.
    warm: IdleInstances<Waiter<I>>,
    /// How many are being started in advance.
    starting: usize,
    /// Cancelled when those starts are no longer wanted.
    unwanted: Option<CancellationToken>,
    has_timer: bool,
}

struct Waiter<I> {
    instance: I,
    revision: Revision,
    since: Instant,
    last_thread: ThreadId,
}

impl<I> Waiter<I> {
    fn new(instance: I, revision: Revision) -> Self {
        Self { instance, revision, since: Instant::now(), last_thread: thread::current().id() }
    }
}

impl<I> Reusable for Waiter<I> {
    fn revision(&self) -> Revision {
        self.revision
    }
}

impl<I> Waiting<I> {
    /// Its instances are out of date after a change of one of `sources`.
    pub(super) fn new(tenant: u64, sources: [Arc<Changes>; 2]) -> Arc<Self> {
        let (used, warm) = Default::default();
        Arc::new(Self { tenant, sources, state: Mutex::new(State { used, warm, starting: 0, unwanted: None, has_timer: false }) })
    }

    /// From now on a change ends its instances at once, and not only when a call comes.
    pub(super) fn follow_changes(self: &Arc<Self>)
    where
        I: Send + 'static,
    {
        self.sources.iter().for_each(|changes| changes.add_follower(self));
    }

    /// The present revision. Read it before anything that a new instance is started from.
    pub(super) fn revision(&self) -> Revision {
        // The counts only grow, so their sum is never the same again.
        Revision(self.sources.iter().map(|changes| changes.count()).sum())
    }

    /// An instance that has served a call, if one waits.
    pub(super) fn take_used(&self, present: Revision) -> Option<I> {
        let (thread, mut state) = (thread::current().id(), lock(&self.state));
        first_current(present, || state.used.take_preferred(RECENT, |waiter| waiter.last_thread == thread))
    }

    /// An instance that has served no call, if one waits.
    pub(super) fn take_warm(&self, present: Revision) -> Option<I> {
        let mut state = lock(&self.state);
        first_current(present, || state.warm.take_latest())
    }

    /// Lets an instance wait after its call, or ends it. Has to be called inside a tokio runtime.
    pub(super) fn put_used(self: &Arc<Self>, instance: I, revision: Revision)
    where
        I: Send + 'static,
    {
        let (waiter, mut state) = (Waiter::new(instance, revision), lock(&self.state));
        if !waiter.is_current(self.revision()) || state.used.len() >= MAX_IDLE || state.used.put(waiter).is_some() {
            return;
        }
        if !std::mem::replace(&mut state.has_timer, true) {
            // A tokio runtime that is ending drops the timer at once, which needs the lock.
            drop(state);
            tokio::spawn(Timer(Arc::downgrade(self)).run());
        }
    }

    /// The starts that have to begin now, so that `wanted` of them are warm.
    pub(super) fn missing(self: &Arc<Self>, wanted: usize) -> Vec<WarmStart<I>> {
        let mut state = lock(&self.state);
        let missing = wanted.saturating_sub(state.warm.len() + state.starting);
        state.starting += missing;
        let (revision, unwanted) = (self.revision(), state.unwanted.get_or_insert_default());
        (0..missing).map(|_| WarmStart { of: Arc::clone(self), revision, started: None, unwanted: unwanted.clone() }).collect()
    }

    /// Ends the instances whose time is over, and returns when that of the next one is. Without one, the timer has to end.
    fn expire(&self) -> Option<Instant> {
        loop {
            // One at a time, so that calls need not wait for all of them.
            let mut state = lock(&self.state);
            let next = state.used.earliest().map(|waiter| waiter.since + IDLE_TIME);
            if next.is_none_or(|end| end > Instant::now()) {
                state.has_timer = next.is_some();
                return next;
            }
            state.used.take_earliest();
        }
    }
}

/// Ends instances until one is not out of date.
fn first_current<I>(present: Revision, next: impl FnMut() -> Option<Waiter<I>>) -> Option<I> {
    std::iter::from_fn(next).find(|waiter| waiter.is_current(present)).map(|waiter| waiter.instance)
}

impl<I> State<I> {
    /// Ends the warm instances and their starts. False if there were none.
    fn end_warm(&mut self) -> bool {
        self.unwanted.take().inspect(CancellationToken::cancel);
        self.warm.take_all(|_| true).len() + self.starting > 0
    }
}

impl<I: Send> Follower for Waiting<I> {
    fn end_outdated(&self) {
        let mut state = lock(&self.state);
        let present = self.revision();
        state.used.take_all(|waiter| !waiter.is_current(present));
        state.warm.take_all(|waiter| !waiter.is_current(present));
    }
}

impl<I: Send> SpareInstances for Waiting<I> {
    fn give_way(&self) -> bool {
        let mut state = lock(&self.state);
        state.used.take_earliest().is_some() || state.end_warm()
    }

    fn purpose(&self) -> Purpose {
        Purpose::Warm { tenant: self.tenant }
    }
}

impl<I: Send> Holding for Waiting<I> {
    fn close(&self) {
        let mut state = lock(&self.state);
        state.used.close();
        state.warm.close();
        drop(state);
        self.release_idle();
    }

    fn release_idle(&self) {
        let mut state = lock(&self.state);
        state.used.take_all(|_| true);
        state.end_warm();
    }
}

/// An instance that is being started in advance. Dropping it ends the start, whether or not it succeeded.
pub(crate) struct WarmStart<I> {
    of: Arc<Waiting<I>>,
    revision: Revision,
    started: Option<I>,
    pub(crate) unwanted: CancellationToken,
}

impl<I> WarmStart<I> {
    pub(crate) fn fill(&mut self, instance: I) {
        self.started = Some(instance);
    }
}

impl<I> Drop for WarmStart<I> {
    fn drop(&mut self) {
        let mut state = lock(&self.of.state);
        state.starting -= 1;
        if let Some(waiter) = self.started.take().map(|instance| Waiter::new(instance, self.revision))
            && waiter.is_current(self.of.revision())
            && !self.unwanted.is_cancelled()
        {
            state.warm.put(waiter);
        }
    }
}

/// Ends instances at their time. If its tokio runtime ends first, so do they.
struct Timer<I>(Weak<Waiting<I>>);

impl<I> Timer<I> {
    async fn run(mut self) {
        while let Some(next) = self.0.upgrade().and_then(|waiting| waiting.expire()) {
            sleep_until(next).await;
        }
        // Instances that come from now on have another timer.
        self.0 = Weak::new();
    }
}

impl<I> Drop for Timer<I> {
    fn drop(&mut self) {
        if let Some(waiting) = self.0.upgrade() {
            let mut state = lock(&waiting.state);
            state.has_timer = false;
            state.used.take_all(|_| true);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use tokio::time::sleep;

    use super::*;

    const FIRST: Revision = Revision(0);

    fn waiting<I: Send + 'static>() -> Arc<Waiting<I>> {
        let waiting = Waiting::new(0, Default::default());
        waiting.follow_changes();
        waiting
    }

    #[tokio::test(start_paused = true)]
    async fn idle_instances_end_unless_they_are_used_or_warm() {
        let idle = waiting();
        idle.missing(1)[0].fill("warm");
        for _ in 0..2 {
            idle.put_used("of a peak", FIRST);
            idle.put_used("busy", FIRST);
            for _ in 0..3 {
                sleep(IDLE_TIME / 2).await;
                assert_eq!(idle.take_used(FIRST), Some("busy"));
                idle.put_used("busy", FIRST);
            }
            assert_eq!(lock(&idle.state).used.len(), 1);
            sleep(2 * IDLE_TIME).await;
            assert_eq!((idle.take_used(FIRST), tokio::runtime::Handle::current().metrics().num_alive_tasks()), (None, 0));
        }
        assert_eq!(idle.take_warm(FIRST), Some("warm"));
    }

    #[tokio::test]
    async fn idle_instances_are_bounded_and_the_oldest_gives_way() {
        let idle = waiting();
        (0..1_000).for_each(|instance| idle.put_used(instance, FIRST));
        assert!(idle.give_way());
        assert!(std::iter::from_fn(|| idle.take_used(FIRST)).eq((1..MAX_IDLE).rev()));
        assert!(!idle.give_way());
    }

    #[tokio::test]
    async fn idle_instance_goes_back_to_its_thread_unless_another_needs_it() {
        let idle = waiting();
        idle.put_used("of this thread", FIRST);
        thread::scope(|scope| drop(scope.spawn(|| idle.put_used("of another", FIRST))));
        assert_eq!([idle.take_used(FIRST), idle.take_used(FIRST)], [Some("of this thread"), Some("of another")]);
    }

    #[tokio::test]
    async fn idle_instances_of_both_kinds_end_with_each_change_and_with_their_tenant() {
        let ends: [fn(&Waiting<Arc<()>>); 3] = [|idle| idle.sources[0].record(), |idle| idle.sources[1].record(), Holding::close];
        for end in ends {
            let (idle, instance) = (waiting(), Arc::new(()));
            let mut places = idle.missing(2);
            places.pop().unwrap().fill(Arc::clone(&instance));
            idle.put_used(Arc::clone(&instance), FIRST);
            assert_eq!(Arc::strong_count(&instance), 3);
            end(&idle);
            assert_eq!(Arc::strong_count(&instance), 1, "those that wait");
            places.pop().unwrap().fill(Arc::clone(&instance));
            idle.put_used(Arc::clone(&instance), FIRST);
            assert_eq!(Arc::strong_count(&instance), 1, "those that were starting, or in a call");
        }
    }

    #[test]
    fn idle_instances_end_with_the_tokio_runtime_of_their_timer() {
        let idle = waiting();
        for _ in 0..2 {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            runtime.block_on(async { idle.put_used((), FIRST) });
            drop(runtime);
            assert_eq!(idle.take_used(FIRST), None);
        }
    }

    #[test]
    fn warm_instances_serve_once_and_only_their_own_revision() {
        let warm = waiting();
        assert_eq!(warm.take_warm(FIRST), None);
        let mut places = warm.missing(2);
        assert_eq!((places.len(), warm.missing(2).len()), (2, 0));
        places[0].fill(1);
        // The other one could not be started.
        drop(places);
        let mut places = warm.missing(2);
        assert_eq!((places.len(), warm.take_warm(FIRST), warm.take_warm(FIRST)), (1, Some(1), None));
        places[0].fill(2);
        drop(places);
        assert_eq!((warm.take_warm(Revision(1)), warm.missing(2).len()), (None, 2));
    }
}
