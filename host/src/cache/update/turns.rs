//! Lets the callers of one process take turns on an entry, so that they do not fight in the store.
//!
//! A turn only saves work: the store decides each write. So a caller that stands still cannot hold up the others. They leave its queue,
//! and form a new one.
//!
//! The oldest waiter is next, but it also has the least time left. In a long queue, each caller would be dropped in the middle of its
//! turn. A caller that leaves unfinished therefore shows how long callers stay, and waiters just below that age are passed over. Those
//! that outlive the age are first again, so a wrong guess costs them only a few turns.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use foldhash::HashMap;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::clock::after;
use crate::util::lock;

/// How often a waiter checks that its queue moves. It is longer than any pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(1);

/// The queues of the entries that are being updated. Clones share them.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct KeyTurns(Arc<Mutex<HashMap<Arc<str>, Weak<Queue>>>>);

#[derive(Debug)]
struct Queue {
    all: KeyTurns,
    key: Arc<str>,
    order: Mutex<Order>,
    attempts: AtomicU64,
}

/// When a caller came, and a number that tells it from others.
type Place = (Instant, u64);

#[derive(Debug, Default)]
struct Order {
    /// The holder of the turn, and when its turn began.
    holder: Option<(Place, Instant)>,
    waiters: BTreeMap<Place, oneshot::Sender<()>>,
    next_number: u64,
    /// Set when the waiters leave.
    is_closed: bool,
    /// The age of the last caller that has left unfinished.
    leaving_age: Option<Duration>,
    /// The length of the last turn that was finished.
    turn_time: Option<Duration>,
}

/// A caller's place in a queue, and then its turn on the entry, until it is dropped.
#[derive(Debug)]
pub(super) struct KeyTurn {
    queue: Arc<Queue>,
    place: Place,
    is_finished: AtomicBool,
}

impl KeyTurns {
    /// `None` if the deadline comes first.
    pub(super) async fn take(&self, key: &str, deadline: Instant) -> Option<KeyTurn> {
        let came = Instant::now();
        loop {
            let queue = self.queue_of(key);
            let Some((place, call)) = lock(&queue.order).join(came) else { continue };
            let turn = KeyTurn { queue, place, is_finished: AtomicBool::new(false) };
            let Some(call) = call else { return Some(turn) };
            // Boxed, so that calls that need not wait stay small.
            if Box::pin(turn.queue.wait(call, deadline)).await? {
                return Some(turn);
            }
        }
    }

    fn queue_of(&self, key: &str) -> Arc<Queue> {
        let mut queues = lock(&self.0);
        if let Some(queue) = queues.get(key).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Queue { all: self.clone(), key: key.into(), order: Mutex::default(), attempts: AtomicU64::new(0) });
        queues.insert(Arc::clone(&queue.key), Arc::downgrade(&queue));
        queue
    }

    #[cfg(test)]
    pub(in crate::cache) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }
}

impl Queue {
    /// True for the turn, false if the waiters leave, and `None` at the deadline.
    async fn wait(&self, mut call: oneshot::Receiver<()>, deadline: Instant) -> Option<bool> {
        let first = self.attempts.load(Relaxed);
        loop {
            let (attempts, check) = (self.attempts.load(Relaxed), after(Instant::now(), PATIENCE));
            if let Ok(turn) = timeout_at(check.min(deadline), &mut call).await {
                return Some(turn.is_ok());
            }
            // Callers with a short deadline also have to get past a queue that stands still.
            if self.attempts.load(Relaxed) == attempts && (check <= deadline || attempts == first) {
                self.unlist();
                let waiters = lock(&self.order).close();
                // This wakes them, so it is not done under the mutex.
                drop(waiters);
            }
            if deadline <= check {
                return None;
            }
        }
    }

    fn unlist(&self) {
        let mut queues = lock(&self.all.0);
        if queues.get(&self.key).is_some_and(|listed| std::ptr::eq(listed.as_ptr(), self)) {
            queues.remove(&self.key);
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.unlist();
    }
}

impl Order {
    /// Returns the caller's place, and its call if it has to wait. `None` if the queue is closed.
    fn join(&mut self, came: Instant) -> Option<(Place, Option<oneshot::Receiver<()>>)> {
        if self.is_closed {
            return None;
        }
        let place = (came, self.next_number);
        self.next_number = self.next_number.wrapping_add(1);
        if self.holder.is_none() {
            self.holder = Some((place, came));
            return Some((place, None));
        }
        let (sender, call) = oneshot::channel();
        self.waiters.insert(place, sender);
        Some((place, Some(call)))
    }

    /// Returns the waiter that gets the turn.
    fn leave(&mut self, place: Place, is_finished: bool, now: Instant) -> Option<oneshot::Sender<()>> {
        self.waiters.remove(&place);
        if !is_finished {
            self.leaving_age = Some(now.saturating_duration_since(place.0));
        }
        let (_, since) = self.holder.take_if(|(holder, _)| *holder == place)?;
        if is_finished {
            self.turn_time = Some(now.saturating_duration_since(since));
        }
        let next = self.next(now)?;
        self.holder = Some((next, now));
        self.waiters.remove(&next)
    }

    /// The oldest waiter that seems to have time for its turn, or else the oldest.
    fn next(&self, now: Instant) -> Option<Place> {
        let oldest = *self.waiters.keys().next()?;
        let with_time = self.leaving_age.filter(|age| now.saturating_duration_since(oldest.0) <= *age).and_then(|age| {
            let needed = self.turn_time.map_or(Duration::MAX, |time| time.saturating_mul(2)).min(age / 2);
            self.waiters.range((now.checked_sub(age.saturating_sub(needed))?, 0)..).next()
        });
        Some(with_time.map_or(oldest, |(place, _)| *place))
    }

    fn close(&mut self) -> BTreeMap<Place, oneshot::Sender<()>> {
        self.is_closed = true;
        std::mem::take(&mut self.waiters)
    }
}

impl KeyTurn {
    /// Shows the waiters that their queue moves.
    pub(super) fn count_attempt(&self) {
        self.queue.attempts.fetch_add(1, Relaxed);
    }

    /// Records that the caller has had enough time.
    pub(super) fn finish(&self) {
        self.is_finished.store(true, Relaxed);
    }
}

impl Drop for KeyTurn {
    fn drop(&mut self) {
        let next = lock(&self.queue.order).leave(self.place, *self.is_finished.get_mut(), Instant::now());
        if let Some(next) = next {
            // A waiter that is leaving passes the turn on itself.
            let _ = next.send(());
        }
    }
}
