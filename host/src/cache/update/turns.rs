//! Lets the callers of one process take turns on an entry, so that they do not fight in the store.
//!
//! A turn only saves work: the store decides each write. So a caller that stands still cannot hold up the others. They leave its queue,
//! and form a new one.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use foldhash::HashMap;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::clock::after;

/// How often a waiter checks that its queue moves. It is longer than any pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(1);

/// The queues of the entries that are being updated. Clones share them.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct KeyTurns(Arc<Mutex<HashMap<Arc<str>, Weak<Queue>>>>);

#[derive(Debug)]
struct Queue {
    all: KeyTurns,
    key: Arc<str>,
    /// Closed when the waiters leave.
    turn: Semaphore,
    attempts: AtomicU64,
}

/// A caller's turn on an entry, until it is dropped.
#[derive(Debug)]
pub(super) struct KeyTurn(Arc<Queue>);

impl KeyTurns {
    /// `None` if the deadline comes first.
    pub(super) async fn take(&self, key: &str, deadline: Instant) -> Option<KeyTurn> {
        loop {
            let queue = self.queue_of(key);
            // Boxed, so that calls that need not wait stay small.
            if queue.turn.forget_permits(1) == 1 || Box::pin(queue.wait(deadline)).await? {
                return Some(KeyTurn(queue));
            }
        }
    }

    fn queue_of(&self, key: &str) -> Arc<Queue> {
        let mut queues = self.queues();
        if let Some(queue) = queues.get(key).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Queue { all: self.clone(), key: key.into(), turn: Semaphore::new(1), attempts: AtomicU64::new(0) });
        queues.insert(Arc::clone(&queue.key), Arc::downgrade(&queue));
        queue
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<Arc<str>, Weak<Queue>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.queues().is_empty()
    }
}

impl Queue {
    /// True for the turn, false if the waiters leave, and `None` at the deadline.
    async fn wait(&self, deadline: Instant) -> Option<bool> {
        let (mut place, first) = (pin!(self.turn.acquire()), self.attempts.load(Relaxed));
        loop {
            let (attempts, check) = (self.attempts.load(Relaxed), after(Instant::now(), PATIENCE));
            if let Ok(turn) = timeout_at(check.min(deadline), &mut place).await {
                return Some(turn.map(tokio::sync::SemaphorePermit::forget).is_ok());
            }
            // Callers with a short deadline also have to get past a queue that stands still.
            if self.attempts.load(Relaxed) == attempts && (check <= deadline || attempts == first) {
                self.unlist();
                self.turn.close();
            }
            if deadline <= check {
                return None;
            }
        }
    }

    fn unlist(&self) {
        let mut queues = self.all.queues();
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

impl KeyTurn {
    /// Shows the waiters that their queue moves.
    pub(super) fn count_attempt(&self) {
        self.0.attempts.fetch_add(1, Relaxed);
    }
}

impl Drop for KeyTurn {
    fn drop(&mut self) {
        self.0.turn.add_permits(1);
    }
}
