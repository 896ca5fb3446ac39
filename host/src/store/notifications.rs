//! How a process learns of events in the store: grants of locks, computed entries, and changes to entries of which it has copies.

use std::fmt;

use super::Token;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::Instant;

/// An event on a watched lock or entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notification {
    /// This token holds the lock now.
    Granted {
        /// The token of an [`AcquireRequest`](super::AcquireRequest) that this process put into the queue.
        token: Token,
        /// Larger than that of every earlier holder.
        fence: u64,
        /// Whether it has its full lease, because its waiter was ready. Otherwise the grant lasts as long as its place in the queue would.
        in_full: bool,
    },
    /// The turn of this token is near. Its waiter can [report that it is ready](super::LockStore::report_ready).
    Called(Token),
    /// A computation of the entry was in vain; see [`EntryStore::announce_step_back`](super::EntryStore::announce_step_back).
    SteppedBack,
    /// Events may have been missed.
    Doubt,
}

/// A subscription to one lock or entry. It ends when dropped.
#[derive(derive_more::Debug)]
#[debug("Watch")]
pub struct Watch {
    notifications: UnboundedReceiver<Notification>,
    over: bool,
    _subscription: Box<dyn Send + Sync>,
}

impl Watch {
    /// A watch that receives `notifications`. `subscription` is dropped with it.
    #[must_use]
    pub fn new(notifications: UnboundedReceiver<Notification>, subscription: Box<dyn Send + Sync>) -> Self {
        Self { notifications, over: false, _subscription: subscription }
    }

    /// Waits for the next notification. Cancel-safe: a dropped call loses none.
    pub async fn next(&mut self) -> Notification {
        match self.notifications.recv().await {
            Some(notification) => notification,
            None if !std::mem::replace(&mut self.over, true) => Notification::Doubt,
            // Waiters have a poll interval and a deadline as well.
            None => std::future::pending().await,
        }
    }

    /// Whether no more notifications will come, because the store is gone or the runtime in which the watch began has ended. The last
    /// notification is [`Notification::Doubt`].
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.over
    }
}

/// A keeper of local copies of entries whose keys have the same prefix. [`EntryStore::track`] calls it when entries change, from any thread
/// and while the store's connection waits, so it must not block.
///
/// It starts in doubt: until the first [`trust`](Self::trust), changes may go unnoticed.
///
/// [`EntryStore::track`]: super::EntryStore::track
pub trait InvalidationListener: fmt::Debug + Send + Sync + 'static {
    /// From now on every change is reported. Earlier copies may be out of date.
    fn trust(&self);

    /// Copies may be served until this time, unless a later call moves it. The store makes this call while it sees its tracking
    /// run. A runtime that stands still reports neither changes nor doubts.
    fn trust_until(&self, time: Instant);

    /// This entry was written or deleted, or has expired.
    fn changed(&self, key: &str);

    /// Any entry may have changed. Whether later changes are reported stays as it was: one server can send this while others send nothing.
    fn all_changed(&self);

    /// Any entry may have changed, and from now on changes may go unnoticed.
    fn doubt(&self);

    /// No more calls will come, because the runtimes that made them have ended. To continue, track again in another runtime.
    fn ended(&self);
}

/// Keeps an [`InvalidationListener`] informed until it is dropped.
#[derive(derive_more::Debug)]
#[debug("Tracking")]
pub struct Tracking {
    _until: Box<dyn Send + Sync>,
}

impl Tracking {
    /// A tracking that ends when `until` is dropped.
    #[must_use]
    pub fn new(until: Box<dyn Send + Sync>) -> Self {
        Self { _until: until }
    }
}
