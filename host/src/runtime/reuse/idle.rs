//! Instances that wait for their next call.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::account::Holding;
use crate::runtime::slots::SpareInstances;

/// How long an instance waits.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The most instances of one guest that wait.
const MAX_IDLE: usize = 256;

/// Among how many of the latest instances a thread looks for one that it has run.
const RECENT: usize = 16;

/// Instances that wait. A thread takes the last one that it has run, whose memory is still in the caches of its processor, or else the
/// last one to come. Those that only a peak needed get old and end.
///
/// They end under the lock, so that a call which finds none here finds their slots and their memory free.
pub(super) struct Idle<I>(Mutex<State<I>>);

struct State<I> {
    /// The earliest first.
    instances: VecDeque<Waiting<I>>,
    /// The number of replacements so far.
    build: u64,
    is_closed: bool,
    has_timer: bool,
}

struct Waiting<I> {
    instance: I,
    ends: Instant,
    last_thread: ThreadId,
}

impl<I> Idle<I> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { instances: VecDeque::new(), build: 0, is_closed: false, has_timer: false })))
    }

    /// An instance if one waits, and the number of the present build.
    pub(super) fn take(&self) -> (Option<I>, u64) {
        let (thread, mut state) = (thread::current().id(), self.lock());
        let newer = state.instances.iter().rev().take(RECENT).position(|waiting| waiting.last_thread == thread).unwrap_or(0);
        let waiting = state.instances.len().checked_sub(newer + 1).and_then(|at| state.instances.remove(at));
        (waiting.map(|waiting| waiting.instance), state.build)
    }

    /// Lets an instance wait, or ends it. Has to be called inside a tokio runtime.
    pub(super) fn put(self: &Arc<Self>, instance: I, build: u64)
    where
        I: Send + 'static,
    {
        let mut state = self.lock();
        if state.is_closed || state.build != build || state.instances.len() >= MAX_IDLE {
            return;
        }
        state.instances.push_back(Waiting { instance, ends: Instant::now() + IDLE_TIME, last_thread: thread::current().id() });
        if !std::mem::replace(&mut state.has_timer, true) {
            // A tokio runtime that is ending drops the timer at once, which needs the lock.
            drop(state);
            tokio::spawn(Timer(Arc::downgrade(self)).run());
        }
    }

    /// Ends all instances, and refuses those that are in a call now.
    pub(super) fn replaced(&self) {
        let mut state = self.lock();
        state.build += 1;
        state.instances.clear();
    }

    /// Ends the instances whose time is over, and returns when that of the next one is. Without one, the timer has to end.
    fn expire(&self) -> Option<Instant> {
        loop {
            // One at a time, so that calls need not wait for all of them.
            let mut state = self.lock();
            let next = state.instances.front().map(|waiting| waiting.ends);
            if next.is_none_or(|end| end > Instant::now()) {
                state.has_timer = next.is_some();
                return next;
            }
            state.instances.pop_front();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State<I>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I: Send> SpareInstances for Idle<I> {
    fn give_way(&self) -> bool {
        let mut state = self.lock();
        let had_any = !state.instances.is_empty();
        state.instances.pop_front();
        had_any
    }
}

impl<I: Send> Holding for Idle<I> {
    fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        state.instances.clear();
    }

    fn release_idle(&self) {
        self.lock().instances.clear();
    }
}

/// Ends instances at their time. If its tokio runtime ends first, so do they.
struct Timer<I>(Weak<Idle<I>>);

impl<I> Timer<I> {
    async fn run(mut self) {
        while let Some(next) = self.0.upgrade().and_then(|idle| idle.expire()) {
            sleep_until(next).await;
        }
        // Instances that come from now on have another timer.
        self.0 = Weak::new();
    }
}

impl<I> Drop for Timer<I> {
    fn drop(&mut self) {
        if let Some(idle) = self.0.upgrade() {
            let mut state = idle.lock();
            state.has_timer = false;
            state.instances.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_instances_end_unless_they_are_used() {
        let idle = Idle::new();
        for _ in 0..2 {
            idle.put("of a peak", 0);
            idle.put("busy", 0);
            for _ in 0..3 {
                sleep(IDLE_TIME / 2).await;
                assert_eq!(idle.take(), (Some("busy"), 0));
                idle.put("busy", 0);
            }
            assert_eq!(idle.lock().instances.len(), 1);
            sleep(2 * IDLE_TIME).await;
            assert_eq!((idle.take().0, tokio::runtime::Handle::current().metrics().num_alive_tasks()), (None, 0));
        }
    }

    #[tokio::test]
    async fn idle_instances_are_bounded_and_the_oldest_gives_way() {
        let idle = Idle::new();
        (0..1_000).for_each(|instance| idle.put(instance, 0));
        assert!(idle.give_way());
        assert!(std::iter::from_fn(|| idle.take().0).eq((1..MAX_IDLE).rev()));
        assert!(!idle.give_way());
    }

    #[tokio::test]
    async fn idle_instance_goes_back_to_its_thread_unless_another_needs_it() {
        let idle = Idle::new();
        idle.put("of this thread", 0);
        thread::scope(|scope| drop(scope.spawn(|| idle.put("of another", 0))));
        assert_eq!([idle.take().0, idle.take().0], [Some("of this thread"), Some("of another")]);
    }

    #[tokio::test]
    async fn idle_instances_of_a_former_build_or_a_closed_tenant_are_refused() {
        let idle = Idle::new();
        idle.put("waits", 0);
        idle.replaced();
        idle.put("was in a call", 0);
        assert_eq!(idle.take(), (None, 1));
        idle.put("waits", 1);
        idle.close();
        idle.put("was in a call", 1);
        assert_eq!(idle.take().0, None);
    }

    #[test]
    fn idle_instances_end_with_the_tokio_runtime_of_their_timer() {
        let idle = Idle::new();
        for _ in 0..2 {
            tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async { idle.put((), 0) });
            assert_eq!(idle.take().0, None);
        }
    }
}
