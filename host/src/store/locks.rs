//! The operations of a store on locks, with their requests and answers.

use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{BreakOutcome, Fingerprint, LockInfo, LockSelection, Reply, Token, Watch};
use crate::clock::Millis;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::names::LockKeys;
#[cfg(doc)]
use crate::names::LockMode;

/// How long the fence of a lock is kept after its lease. The clock gives larger ones by then. Programs lock each order or user by a
/// name of its own, so this decides how much the store holds.
pub(super) const FENCE_RETENTION: Millis = Millis::seconds(300);

/// How soon a waiter asks again while another type of lock holds the name. The release of that type notifies only its own waiters.
pub(super) const RIVAL_POLL: Duration = Duration::from_millis(50);

/// How long the fence of a lock with this lease is kept, in milliseconds.
#[cfg(feature = "redis")]
pub(super) fn fence_ttl(lease: Millis) -> u64 {
    lease.millis().saturating_add(FENCE_RETENTION.millis())
}

/// The operations on locks.
///
/// Read-write locks and semaphores can have several holders. [`LockKeys::share`] says how the caller uses such a lock: as a reader, as a
/// writer, or with a permit. A token holds the lock only in the mode in which it was acquired. An attempt succeeds if its mode is compatible
/// with those of all holders ([`LockMode::fits`]) and no other waiter is ahead. A release grants the lock to the first waiters in the queue,
/// as many as are compatible, strictly in their order, each with a fence of its own. So does a release that only gives up a place in the
/// queue, and any attempt that finds an expired lease. A release cannot pass such a lock to a chosen waiter.
///
/// Only one [type](crate::names::LockType) holds a name at a time. While it does, attempts of the other types are busy, and their
/// waiters are granted nothing.
pub trait LockStore: Send + Sync {
    /// Tries once to set the lock's key to the token of the request. If the key has this token already, that is a success too, and the lease
    /// starts again: a reply was lost, or a grant is being confirmed. Each success comes with a fence larger than that of every earlier
    /// holder. A token that was released recently, held or not, is refused with [`Error::Unavailable`]: its attempt comes too late.
    ///
    /// A failed attempt can take a place in the lock's queue, or keep the place it has; see [`QueueMode`]. A waiter with a place and a
    /// [`Watch`] is granted the lock in its turn.
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, mode: QueueMode) -> Reply<'a, Attempt>;

    /// Tries once to take several plain locks with one token: all of them, if each is free or has this token already, and none otherwise.
    /// They get one fence, larger than that of every earlier holder of each, and the lease starts again. With `fair`, the attempt also fails
    /// while others wait for one of the locks, even if it is free. Locks of different [slots](super::KeyLocation::slot) are refused.
    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll>;

    /// Takes over a lock from its holder `old`: `new` holds it from then on, with a larger fence and the same lease, and `old` cannot be
    /// used again. Repeating it is harmless and gives the same fence. `None` if neither token holds the lock, or if `new` was released
    /// before. [`Error::Invalid`] for a lock that can have several holders.
    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>>;

    /// Releases the lock if this token holds it, remembers that the token was released, and grants the lock to the next waiter: all in one
    /// step. Repeating it is harmless and has the same answer. The last eight released tokens are remembered for five minutes.
    /// If a repetition can no longer tell what became of the first request, the error says that it may have happened.
    ///
    /// If the next waiter cannot be notified, the release still succeeds: the lock is free then, the store logs the reason, and the waiters
    /// poll. This happens when the user has lost the right to look for subscribers. The same holds for [`LockStore::break_lock`].
    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome>;

    /// Adds `by` to the remaining lease, if `token` holds the lock. Not repeated on a lost connection.
    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus>;

    /// Renews the leases of several locks, or removes their end, in one round trip per node. One answer for each, in the same order.
    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>>;

    /// Extends a grant to at least the full lease, and returns the holder's fence. That differs from the fence of the grant if the
    /// grant has ended, and the token has taken the lock again. `None` if the token does not hold the lock, or if the fence is not
    /// known. The caller then makes an attempt.
    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>>;

    /// Whether `token` holds the lock, and for how much longer.
    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus>;

    /// How many holders the lock has at the moment, including other programs. The count ends at `limit`, which is at least 1.
    /// It is `limit` while another type holds the name.
    fn count_holders<'a>(&'a self, lock: &'a LockKeys, limit: u32) -> Reply<'a, u32>;

    /// Reads the holders of these locks, of any kind and from any program. A lock without a holder is left out.
    fn inspect<'a>(&'a self, locks: LockSelection<'a>) -> Reply<'a, Vec<LockInfo>>;

    /// Takes the lock away from the given holder, if it still holds it in whatever way: its token cannot be used again, the fence rises above
    /// that holder's, and the lock goes to the next waiter as in a release. Repeating it is harmless and has the same answer, except for the
    /// fence, which may have risen, and for whether the lock was granted to a waiter, which may no longer be known.
    fn break_lock<'a>(&'a self, lock: &'a LockKeys, seen: &'a Fingerprint) -> Reply<'a, BreakOutcome>;

    /// Reports that the waiter with this token is ready for its turn, after the store has [called](super::Notification::Called) it. If
    /// the turn comes within a moment, the waiter is granted its full lease.
    fn report_ready<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, ()>;

    /// Subscribes to grants of the lock to waiters of this process. On return the subscription is active: every later grant is either
    /// reported, or reported as possibly missed. All watches of one lock in a process share one subscription.
    fn watch<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, Watch>;
}

/// A request for a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquireRequest {
    /// The value that the lock's key gets.
    pub token: Token,
    /// The lease of the acquired lock; `None`: until it is released.
    pub lease: Option<Millis>,
    /// How long a place in the queue lasts without a sign of life from its process, and how long a grant lasts until a renewal confirms it.
    /// A waiter that dies can block the others for this long at most.
    pub kept: Millis,
}

impl AcquireRequest {
    /// The lease of a lock that an attempt acquires.
    #[must_use]
    pub fn taken(&self, mode: QueueMode) -> Option<Millis> {
        if mode.brief { Some(self.granted()) } else { self.lease }
    }

    /// The lease of a lock that is granted to a waiter, until it is confirmed.
    #[must_use]
    pub fn granted(&self) -> Millis {
        self.lease.map_or(self.kept, |lease| lease.min(self.kept))
    }
}

/// How an attempt relates to the queue of waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueMode {
    /// Whether a failed attempt takes a place in the queue, or keeps the one it has.
    pub joins: bool,
    /// Whether the attempt fails while others are ahead in the queue, even if the lock is free.
    pub fair: bool,
    /// Whether the lock is taken only for as long as a place in the queue lasts, until that is confirmed. For callers that cannot be sure
    /// that somebody still waits for the answer.
    pub brief: bool,
}

impl QueueMode {
    /// One attempt that takes the lock if it is free.
    pub const NONE: Self = Self { joins: false, fair: false, brief: false };
}

/// The outcome of an attempt to acquire a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// The token holds the lock now.
    Acquired {
        /// Larger than that of every earlier holder.
        fence: u64,
    },
    /// Somebody else holds the lock, or is ahead in the queue.
    Busy {
        /// The remaining lease of the holder; `None` if it has none. If the holder is of another type, a short time after which to ask again.
        lease_left: Option<Duration>,
        /// The last fence before this attempt. A grant with a larger one was made later.
        fence: u64,
    },
}

/// The outcome of an attempt to acquire several locks at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptAll {
    /// The token holds all of them now.
    Acquired {
        /// The fence that all of them share.
        fence: u64,
    },
    /// Somebody else holds one of the locks, or waits for it. Nothing has changed.
    Busy {
        /// The index of the first such lock.
        first: usize,
        /// As in [`Attempt::Busy`].
        lease_left: Option<Duration>,
    },
}

/// How to release a lock.
#[derive(Debug, Clone, Copy)]
pub struct Release<'a> {
    /// The token that holds the lock, or may hold it.
    pub token: &'a Token,
    /// The place in the queue that is given up as well, whether or not the lock is held.
    pub withdraws: Option<&'a AcquireRequest>,
    /// The request that gets the lock before all other waiters.
    pub next: Option<&'a AcquireRequest>,
    /// Whether `next` takes the last place in the queue instead.
    pub yields: bool,
    /// Whether `next` gets its full lease, so that no confirmation is needed. The grant stays short for a request without a lease, and
    /// for a token that was released before.
    pub in_full: bool,
}

impl<'a> Release<'a> {
    /// Releases the lock to the next waiter in the queue.
    #[must_use]
    pub const fn of(token: &'a Token) -> Self {
        Self { token, withdraws: None, next: None, yields: false, in_full: false }
    }
}

/// A lock that was taken over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Adopted {
    /// Larger than that of every earlier holder.
    pub fence: u64,
    /// The remaining lease; `None` if there is none.
    pub lease_left: Option<Duration>,
}

/// The outcome of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The token held the lock. It is free now, or held by a waiter of any process.
    Now,
    /// The token held the lock, and `next` of the [`Release`] holds it now.
    Passed {
        /// Larger than that of every earlier holder.
        fence: u64,
        /// Whether this very request has given it its full lease. Otherwise it can count only on as long as its place in the queue would
        /// last. A repetition answers false, because the lease may have begun long before it.
        in_full: bool,
    },
    /// The same token released the lock before: a reply was lost.
    Before,
    /// The token does not hold the lock.
    NotHeld,
}

/// Whether a token holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseStatus {
    /// It does not.
    No,
    /// It does, until it is released.
    Unlimited,
    /// It does, for this much longer.
    Left(Duration),
}

impl LeaseStatus {
    /// Whether more is left than this.
    pub(crate) fn exceeds(self, lease: Millis) -> bool {
        self == Self::Unlimited || matches!(self, Self::Left(left) if left > lease.duration())
    }
}

/// A lease to renew.
#[derive(Debug, Clone)]
pub struct Renewal {
    /// The lock.
    pub lock: LockKeys,
    /// Its holder.
    pub token: Token,
    /// The new remaining lease; `None` for no end.
    pub lease: Option<Millis>,
    /// Whether a longer lease is cut to that. This takes a second request, which is not repeated on a lost connection. Otherwise a
    /// longer lease stays, so that the renewal does no harm however late it arrives.
    pub may_shorten: bool,
}

/// The answer to an attempt with a token that was released earlier.
pub(super) fn already_released(store: &str) -> Error {
    let why = "this token has released the lock already: acquire it with a new one";
    Unavailable { store: store.to_owned(), why: UnavailableReason::Failed(why.into()) }.into()
}

/// Why a release can fail although the token no longer holds the lock.
pub(super) const FORGOTTEN_RELEASE: &str =
    "the lock is released, but a reply was lost, so it is not known whether it was held until then";

/// Whether a release has failed for that reason, so that another one would change nothing.
pub(crate) fn is_forgotten_release(error: &Error) -> bool {
    matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Disconnected(why), .. }) if why == FORGOTTEN_RELEASE)
}

/// Refuses the hand-over of a lock that can have several holders.
pub(crate) fn check_adoptable(lock: &LockKeys) -> Result<(), Error> {
    if lock.share().is_alone() {
        return Ok(());
    }
    let what = "handing over a read-write lock or a permit";
    Err(Invalid::NotYet { what, instead: "release it, and acquire it again" }.into())
}
