//! Attempts to acquire a lock directly at a store.

use std::time::Duration;

use bellwether::Error;
use bellwether::clock::Millis;
use bellwether::names::LockKeys;
use bellwether::store::{
    AcquireRequest, Attempt, LockInfo, LockSelection, Notification, QueueMode, Release, Store, Token, Watch,
};
use tokio::time::timeout;

/// An acquire request whose place in the wait queue is kept for longer than a test waits.
pub(crate) fn acquire_request(token: &Token, lease: Option<Millis>) -> AcquireRequest {
    AcquireRequest { token: token.clone(), lease, kept: Millis::new("kept", Duration::from_secs(20)).unwrap() }
}

/// Short forms of store operations on locks.
pub(crate) trait Attempts {
    /// Makes one attempt, without joining the wait queue.
    async fn acquire(&self, lock: &LockKeys, token: &Token, lease: Option<Millis>) -> Result<Attempt, Error>;

    /// Adds a waiter to the wait queue of a held lock.
    async fn queue(&self, lock: &LockKeys) -> Token;

    /// Acquires the lock, queues a waiter, and releases. Returns whether `watch` reports the grant to that waiter in time.
    async fn is_granted(&self, lock: &LockKeys, watch: &mut Watch, within: Duration) -> bool;

    /// Whether anybody holds the lock.
    async fn is_locked(&self, lock: &LockKeys) -> Result<bool, Error>;

    /// Reads the holders of the lock.
    async fn lock_info(&self, lock: &LockKeys) -> Result<Option<LockInfo>, Error>;
}

impl Attempts for dyn Store {
    async fn acquire(&self, lock: &LockKeys, token: &Token, lease: Option<Millis>) -> Result<Attempt, Error> {
        self.attempt(lock, &acquire_request(token, lease), QueueMode::NONE).await
    }

    async fn queue(&self, lock: &LockKeys) -> Token {
        let token = Token::random().unwrap();
        let queueing = QueueMode { joins: true, fair: true, brief: true };
        let attempt = self.attempt(lock, &acquire_request(&token, None), queueing).await.unwrap();
        assert!(matches!(attempt, Attempt::Busy { .. }), "{attempt:?}");
        token
    }

    async fn is_granted(&self, lock: &LockKeys, watch: &mut Watch, within: Duration) -> bool {
        let holder = Token::random().unwrap();
        let attempt = self.acquire(lock, &holder, None).await.unwrap();
        assert!(matches!(attempt, Attempt::Acquired { .. }), "{attempt:?}");
        let waiter = self.queue(lock).await;
        self.release(lock, Release::of(&holder)).await.unwrap();
        let received = timeout(within, async {
            while !matches!(watch.next().await, Notification::Granted { token, .. } if token == waiter) {}
        });
        let received = received.await.is_ok();
        self.release(lock, Release { withdraws: Some(&acquire_request(&waiter, None)), ..Release::of(&waiter) }).await.unwrap();
        received
    }

    async fn is_locked(&self, lock: &LockKeys) -> Result<bool, Error> {
        Ok(self.count_holders(lock, 1).await? > 0)
    }

    async fn lock_info(&self, lock: &LockKeys) -> Result<Option<LockInfo>, Error> {
        Ok(self.inspect(LockSelection::One(lock)).await?.pop())
    }
}

/// The next notification, except those that only tell a waiter that its turn is near. Whether these come depends on timing.
pub(crate) async fn next_but_calls(watch: &mut Watch) -> Notification {
    loop {
        match watch.next().await {
            Notification::Called(_) => {}
            notification => return notification,
        }
    }
}
