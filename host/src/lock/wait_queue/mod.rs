//! Queues the waiters of this process, one queue for each lock.
//!
//! A queue exists while a caller holds, requests or waits for its lock. A queue with waiters has a task of its own, so that no
//! waiter depends on another one being polled. The task keeps running for a while when there are no waiters: callers that take
//! turns with others are soon back, and then grants are received already.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard};

use foldhash::HashMap;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use self::queue::{HandoffOffer, NewWaiter, WaitQueue, WaiterId};
use self::queue_task::{QueueTaskEnd, run_queue};
use super::Lock;
use super::options::ValidatedOptions;
use super::stake::Stake;
use super::wait_reason::WaitReason;
use crate::error::Error;
use crate::names::LockKeys;
use crate::store::home::Home;
use crate::store::{AcquireRequest, Attempt, QueueMode, ReleaseOutcome, Store, Token};
use crate::util::supervisor::{Phase, Ticket};
use crate::util::{self, backoff::random};

mod direct_attempts;
mod poll_timer;
pub(super) mod queue;
mod queue_task;
#[cfg(test)]
mod tests;
mod tokens;

pub(super) use self::queue::{FullLease, PLACES, Wakeup};
pub(super) use self::tokens::TokenInUse;

/// The queues of one store, by the lock's key. Readers and writers of one lock share a queue. Clones are cheap.
#[derive(Debug, Clone)]
pub(super) struct WaitQueues {
    store: Arc<dyn Store>,
    queues: Arc<Mutex<HashMap<QueueKey, ServedQueue>>>,
    home: Home,
}

/// A lock in any mode, found by its key.
#[derive(Debug)]
struct QueueKey(LockKeys);

/// A queue, and the task that serves it.
#[derive(Debug)]
struct ServedQueue {
    queue: WaitQueue<WaiterLink>,
    /// Notified when the queue has changed; `None` without a task.
    task: Option<Arc<Notify>>,
}

/// How the queue reaches a waiter.
#[derive(Debug)]
struct WaiterLink {
    wakeup: oneshot::Sender<Wakeup>,
    ticket: Ticket<Stake>,
}

/// An attempt under way whose caller has not joined the queue.
#[derive(Debug)]
pub(super) struct DirectAttempt<'a> {
    queues: &'a WaitQueues,
    lock: &'a LockKeys,
    token: Token,
    /// Whether it may take a place in the store's queue, because a grant would be received.
    pub(super) joins: bool,
}

/// A waiter in a queue. Dropping it leaves the queue.
#[derive(Debug)]
pub(super) struct WaiterHandle {
    queues: WaitQueues,
    lock: LockKeys,
    id: WaiterId,
    token: Token,
    wakeup: oneshot::Receiver<Wakeup>,
    /// As far as it is known at the wake-up.
    pub(super) full_lease: FullLease,
}

/// A handoff of a lock that is being released. If it is dropped before it is complete, its outcome is not known.
#[derive(Debug)]
pub(super) struct Handoff<'a> {
    queues: &'a WaitQueues,
    lock: &'a LockKeys,
    sent: Instant,
    pub(super) offer: Option<HandoffOffer>,
}

impl WaitQueues {
    /// The queues of a store, without waiters yet.
    pub(super) fn new(store: Arc<dyn Store>) -> Self {
        Self { store, queues: Arc::default(), home: Home::default() }
    }

    pub(super) fn store(&self) -> &dyn Store {
        &*self.store
    }

    /// Starts an attempt outside the queue. `None` if that is of no use, because this process holds the lock or has requested it
    /// already, and the queue will be served by that. For a lock with several holders, an attempt is of no use only if the
    /// `places` waiters that may have a place are here already.
    pub(super) fn begin_attempt<'a>(
        &'a self,
        lock: &'a LockKeys,
        token: Token,
        places: usize,
        must_ask: bool,
    ) -> Option<DirectAttempt<'a>> {
        self.with(lock, |served| {
            let alone = lock.share().is_alone();
            if !must_ask && if alone { served.queue.is_occupied() } else { served.queue.is_full(places) } {
                return None;
            }
            let has_room = if alone { served.queue.is_empty() } else { !served.queue.is_full(places) };
            let joins = has_room && served.queue.is_listening() && served.task.is_some();
            served.queue.begin_attempt(token.clone(), Instant::now());
            Some(DirectAttempt { queues: self, lock, token, joins })
        })
    }

    /// Joins a queue behind all who came before, for a caller on `runtime`.
    pub(super) fn join(
        &self,
        wanted: &Lock,
        request: AcquireRequest,
        queueing: QueueMode,
        full_lease: FullLease,
        ticket: Ticket<Stake>,
        runtime: &Handle,
    ) -> WaiterHandle {
        let (lock, owner) = (&wanted.keys, &wanted.owner);
        // A store that keeps renewals on the caller's runtime may depend on that runtime's clock.
        let may_move = self.store.renewal_runtime(runtime).id() != runtime.id();
        let _entered = runtime.enter();
        if may_move {
            self.home.enter();
        }
        let (sender, wakeup) = oneshot::channel();
        let reply = WaiterLink { wakeup: sender, ticket };
        let now = Instant::now();
        let ValidatedOptions { places, poll_interval, .. } = wanted.options;
        let (fair, queued) = (queueing.fair, queueing.joins);
        let token = request.token.clone();
        let arrival = NewWaiter { lock: lock.clone(), request, fair, places, poll_interval, queued, full_lease, reply };
        let (id, woken, needs_task) = self.with(lock, |served| {
            let (id, woken) = served.queue.join(arrival, now);
            let needs_task = served.task.is_none();
            served.task.get_or_insert_default().notify_one();
            (id, woken, needs_task)
        });
        ServedQueue::wake_waiter(woken);
        if needs_task {
            // Not under the mutex: a runtime that has shut down drops the task at once, and that locks the mutex.
            let (ending, owner) = (Arc::new(QueueTaskEnd::new(self.clone(), lock.clone())), owner.clone());
            let serve = move || owner.charged(run_queue(ending, owner.clone()));
            if may_move { self.home.keep(serve) } else { drop(runtime.spawn(serve())) }
        }
        WaiterHandle { queues: self.clone(), lock: lock.clone(), id, token, wakeup, full_lease }
    }

    /// Removes a caller that nobody polls. Returns whether the store may know of its token.
    pub(super) fn withdraw(&self, lock: &LockKeys, token: &Token) -> bool {
        let is_known = self.with(lock, |served| {
            served.wake();
            served.queue.withdraw(token, Instant::now())
        });
        if is_known.is_none() {
            // Its own request may be unsent, until its runtime runs again.
            token.mark_stray_request();
        }
        is_known.unwrap_or(true)
    }

    /// Records that this process holds the lock with this token.
    pub(super) fn mark_held(&self, lock: &LockKeys, token: &Token) {
        self.with(lock, |served| served.queue.mark_held(token.clone()));
    }

    /// Records that this process no longer holds the lock with this token.
    pub(super) fn mark_released(&self, lock: &LockKeys, token: &Token) {
        self.with(lock, |served| {
            if served.queue.mark_released(token, Instant::now()) {
                served.wake();
            }
        });
    }

    /// What the waiters for the lock wait for; `None` if there are none.
    pub(super) fn wait_reason(&self, lock: &LockKeys) -> Option<WaitReason> {
        self.with(lock, |served| served.queue.wait_reason())
    }

    /// Whether callers wait for their turn at the lock, and not only for the replies to their own attempts.
    pub(super) fn has_queued_waiters(&self, lock: &LockKeys) -> bool {
        self.queues().get(lock.key()).is_some_and(|served| !served.queue.is_empty())
    }

    /// Chooses the waiter that the lock is handed to by the release that is about to be sent.
    pub(super) fn begin_handoff<'a>(&'a self, lock: &'a LockKeys) -> Handoff<'a> {
        let offer = self.with(lock, |served| {
            let offer = served.queue.offer();
            // Now, because the releaser may stop before it has the reply.
            if let Some(first) = served.queue.first().filter(|_| offer.is_some()) {
                first.ticket.set_phase(Phase::Due);
            }
            offer
        });
        Handoff { queues: self, lock, sent: Instant::now(), offer }
    }

    /// Changes the queue of a lock, and forgets it if it is idle afterwards.
    fn with<T>(&self, lock: &LockKeys, change: impl FnOnce(&mut ServedQueue) -> T) -> T {
        let mut queues = self.queues();
        if let Some(served) = queues.get_mut(lock.key()) {
            let given = change(served);
            if served.task.is_none() && served.queue.is_idle() {
                queues.remove(lock.key());
            }
            return given;
        }
        let mut served = ServedQueue { queue: WaitQueue::new(Instant::now()), task: None };
        let given = change(&mut served);
        if served.task.is_some() || !served.queue.is_idle() {
            queues.insert(QueueKey(lock.clone()), served);
        }
        given
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<QueueKey, ServedQueue>> {
        util::lock(&self.queues)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.queues().len()
    }
}

impl ServedQueue {
    /// Notifies the task that the queue has changed.
    fn wake(&self) {
        if let Some(task) = &self.task {
            task.notify_one();
        }
    }

    /// Wakes a waiter. One that is gone has settled with the store, or is about to.
    fn wake_waiter(woken: Option<(WaiterLink, Wakeup)>) {
        if let Some((link, wakeup)) = woken {
            link.ticket.set_phase(Phase::Due);
            let _ = link.wakeup.send(wakeup);
        }
    }
}

impl DirectAttempt<'_> {
    /// Records the store's answer to a request of `sent`.
    pub(super) fn record_answer(&self, answer: &Attempt, sent: Instant) {
        self.queues.with(self.lock, |served| match answer {
            Attempt::Acquired { .. } => served.queue.mark_held(self.token.clone()),
            Attempt::Busy { lease_left, fence } => {
                served.queue.record_busy_attempt(&self.token, *lease_left, *fence, sent, Instant::now());
            }
        });
    }

    /// Records a failure that may pass.
    pub(super) fn record_failure(&self, error: &Error) {
        self.queues.with(self.lock, |served| served.queue.record_failure(error.clone(), Instant::now(), random()));
    }
}

impl Drop for DirectAttempt<'_> {
    fn drop(&mut self) {
        self.queues.with(self.lock, |served| {
            served.queue.end_attempt(&self.token);
            // Waiters that relied on its answer have to ask the store themselves if it did not get the lock.
            served.wake();
        });
    }
}

impl WaiterHandle {
    /// Waits for the wake-up. Can be dropped and called again.
    pub(super) async fn wakeup(&mut self) -> Wakeup {
        let wakeup = (&mut self.wakeup).await.unwrap_or(Wakeup::AskAgain);
        self.accept(wakeup)
    }

    /// The wake-up, if it has arrived.
    pub(super) fn try_wakeup(&mut self) -> Option<Wakeup> {
        self.wakeup.try_recv().ok().map(|wakeup| self.accept(wakeup))
    }

    fn accept(&mut self, wakeup: Wakeup) -> Wakeup {
        if self.queues.with(&self.lock, |served| served.queue.accept(&self.token)) {
            self.full_lease = FullLease::Offered;
        }
        wakeup
    }

    /// Leaves the queue. Returns whether the store may know of the waiter; `None` if it was woken before.
    pub(super) fn leave(&self) -> Option<bool> {
        self.queues.with(&self.lock, |served| {
            let touched = served.queue.leave(self.id, Instant::now());
            served.queue.accept(&self.token);
            served.wake();
            touched
        })
    }

    /// The last error, if the store has not answered since.
    pub(super) fn last_error(&self) -> Option<Error> {
        self.queues.with(&self.lock, |served| served.queue.last_error().cloned())
    }
}

impl Drop for WaiterHandle {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Handoff<'_> {
    /// Records the outcome of the release, and wakes the next waiter if it has the lock.
    pub(super) fn complete(&mut self, outcome: Option<ReleaseOutcome>) {
        let Some(offer) = self.offer.take() else { return };
        let woken = self.queues.with(self.lock, |served| {
            let woken = served.queue.on_handoff(&offer, outcome, self.sent, Instant::now());
            served.wake();
            woken
        });
        ServedQueue::wake_waiter(woken);
    }
}

impl Drop for Handoff<'_> {
    fn drop(&mut self) {
        self.complete(None);
    }
}

impl Borrow<str> for QueueKey {
    fn borrow(&self) -> &str {
        self.0.key()
    }
}

impl PartialEq for QueueKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for QueueKey {}

impl Hash for QueueKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.key().hash(state);
    }
}
