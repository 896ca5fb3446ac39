//! The call that an acquire belongs to: when it has to end, and which locks it has got after a wait.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::SharedLoad;
use super::rule::TimedWait;
use crate::util::lock;

/// The most locks that one call reports on. A program can take any number.
const MAX_GRANTS: usize = 16;

tokio::task_local! {
    static CALL: Option<Arc<dyn TimedCall>>;
}

/// A call that is cut off at a known time.
pub(crate) trait TimedCall: Send + Sync {
    /// That time, as far as it is known now.
    fn deadline(&self) -> Option<Instant>;

    fn waits(&self) -> &CallWaits;

    /// Whether its client has left, and it has no effects yet, so that no work is left half done if it ends. `None` for a call
    /// without a client.
    fn is_dispensable(&self) -> Option<bool>;

    /// Tells the locks that it has waited for how it has ended. `has_returned` is false if it has trapped, or was dropped.
    fn report_end(&self, has_returned: bool) {
        let Some(state) = self.waits().state.get() else { return };
        let (State { grants, was_refused }, now) = (std::mem::take(&mut *lock(state)), Instant::now());
        let is_late = self.deadline().is_some_and(|deadline| deadline <= now);
        for Grant { load, wait, at, runtime } in grants {
            if is_late {
                load.rule.send_if_modified(|rule| rule.record_miss(wait, at));
                load.keep(&runtime);
            } else if has_returned && !was_refused {
                load.rule.send_if_modified(|rule| rule.record_served(at, now));
            }
        }
    }
}

/// What has come of a call's waits. A call that does not wait takes no mutex.
#[derive(Default)]
pub(crate) struct CallWaits {
    state: OnceLock<Mutex<State>>,
    has_effects: AtomicBool,
}

#[derive(Default)]
struct State {
    grants: Vec<Grant>,
    /// A call that was refused has not shown how long its work takes.
    was_refused: bool,
}

/// The first time that a call has got a lock after a wait.
struct Grant {
    load: Arc<SharedLoad>,
    wait: TimedWait,
    at: Instant,
    runtime: Handle,
}

impl CallWaits {
    /// Whether the call has got a lock, written to a cache, or sent a request.
    pub(crate) fn has_effects(&self) -> bool {
        self.has_effects.load(Relaxed)
    }

    #[cfg(feature = "http")]
    pub(crate) fn has_waited(&self) -> bool {
        self.state.get().is_some()
    }

    pub(super) fn has_had(&self, load: &Arc<SharedLoad>) -> bool {
        self.state().grants.iter().any(|grant| Arc::ptr_eq(&grant.load, load))
    }

    pub(super) fn record_grant(&self, load: &Arc<SharedLoad>, wait: TimedWait, runtime: &Handle) {
        let grants = &mut self.state().grants;
        if grants.len() < MAX_GRANTS && grants.iter().all(|grant| !Arc::ptr_eq(&grant.load, load)) {
            grants.push(Grant { load: Arc::clone(load), wait, at: Instant::now(), runtime: runtime.clone() });
        }
    }

    pub(super) fn record_refusal(&self) {
        self.state().was_refused = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(self.state.get_or_init(Mutex::default))
    }
}

/// The call that is being polled on this thread.
pub(super) fn current() -> Option<Arc<dyn TimedCall>> {
    CALL.try_with(Option::clone).ok().flatten()
}

/// Records that the current call has got a lock, or is about to write to a cache or send a request.
pub(crate) fn record_effect() {
    let _ = CALL.try_with(|call| call.iter().for_each(|call| call.waits().has_effects.store(true, Relaxed)));
}

/// Polls a call.
pub(crate) fn poll_within<T>(call: Arc<dyn TimedCall>, poll: impl FnOnce() -> T) -> T {
    CALL.sync_scope(Some(call), poll)
}

/// Lets `work` belong to the current call, also if another task polls it.
pub(crate) fn in_current_call<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CALL.scope(current(), work)
}

/// Runs `work` as a call that its caller drops at `deadline`.
pub(crate) async fn run_until<F: Future>(deadline: Option<Instant>, work: F) -> F::Output {
    struct Fixed(Instant, CallWaits);

    impl TimedCall for Fixed {
        fn deadline(&self) -> Option<Instant> {
            Some(self.0)
        }

        fn waits(&self) -> &CallWaits {
            &self.1
        }

        fn is_dispensable(&self) -> Option<bool> {
            None
        }
    }

    let mut work = pin!(work);
    let Some(deadline) = deadline else { return work.await };
    let call = DropGuard::new(Arc::new(Fixed(deadline, CallWaits::default())), |call| call.report_end(false));
    let output = poll_fn(|context| poll_within(Arc::<Fixed>::clone(&call), || work.as_mut().poll(context))).await;
    call.report_end(true);
    output
}
