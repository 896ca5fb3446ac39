//! The options of locks.

use std::time::Duration;

/// Where a lock is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind {
    /// In one key, on the server or primary that owns it.
    #[default]
    Simple,
    /// The same, and a majority of the primary's replicas has confirmed the lock. The lock survives a failover if the promoted
    /// replica is one of those. Needs a lease, and a store with replicas.
    Quorum,
}

/// The options of a lock. All users of a name should use the same.
///
/// The default is a simple lock with a lease of 30 s that the host renews. While waiting, attempts are at most 200 ms apart. The setters
/// can be called in any order.
///
/// ```
/// # use {bellwether_guest::LockOptions, std::time::Duration};
/// let nightly = LockOptions::default().lease(Duration::from_secs(5)).retry(Duration::from_millis(50));
/// let until_released = LockOptions::default().no_lease();
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "options have no effect until a lock is opened with them"]
pub struct LockOptions {
    pub(crate) kind: Kind,
    pub(crate) lease: Option<Duration>,
    pub(crate) renew: bool,
    pub(crate) fair: bool,
    pub(crate) retry: Duration,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self {
            kind: Kind::Simple,
            lease: Some(Duration::from_secs(30)),
            renew: true,
            fair: false,
            retry: Duration::from_millis(200),
        }
    }
}

impl LockOptions {
    /// Sets where the lock is stored.
    pub fn kind(mut self, kind: Kind) -> Self {
        self.kind = kind;
        self
    }

    /// Sets how long the lock stays held without being renewed, at least 1 ms.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Holds the lock until it is released, even if its holder has died. There is nothing to renew then.
    pub fn no_lease(mut self) -> Self {
        self.lease = None;
        self
    }

    /// Sets whether the host renews the lease for as long as the guard lives. Has no effect without a lease.
    pub fn renew(mut self, renew: bool) -> Self {
        self.renew = renew;
        self
    }

    /// Sets whether waiters are served in the order of their arrival.
    pub fn fair(mut self, fair: bool) -> Self {
        self.fair = fair;
        self
    }

    /// Sets the longest pause between two attempts while waiting, in case a notification is lost: at least 1 ms, and less than the lease.
    pub fn retry(mut self, retry: Duration) -> Self {
        self.retry = retry;
        self
    }
}
