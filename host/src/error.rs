//! All errors, as types.
//!
//! [`Error`] has the same variants as `error` in the WIT contract, so guests and native callers get the same information. Each variant
//! carries a type of its own, whose text names the problem and the remedy. Texts are lowercase fragments.

use std::time::Duration;

use thiserror::Error as ThisError;

mod corrupt;
#[cfg(feature = "component")]
mod digest;
mod invalid;
pub(crate) mod limited;
mod no_room;
#[cfg(feature = "component")]
mod registry;
mod stage;
mod tenant;

pub use corrupt::Corrupt;
#[cfg(feature = "component")]
pub use digest::WrongDigest;
pub use invalid::{CborFault, Invalid};
pub use no_room::{NoRoom, SystemResource};
#[cfg(feature = "component")]
pub use registry::{RegistryError, RegistryFault};
pub use stage::{StageError, StageFault, StageKind};
pub use tenant::{SpentQuota, TenantClosed};

/// Why a call on a lock or a cache failed.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
pub enum Error {
    /// The call is wrong and fails each time it is made.
    #[error("invalid: {0}")]
    Invalid(Invalid),
    /// The platform did not grant this call.
    #[error("denied: {0}")]
    Denied(Denied),
    /// A quota or a size was exceeded.
    #[error("limit: {0}")]
    Limit(Limit),
    /// The store did not answer in time, or could not carry out the request.
    #[error("unavailable: {0}")]
    Unavailable(Unavailable),
    /// The guard no longer holds its lock.
    #[error("not held: {0}")]
    NotHeld(NotHeld),
    /// A stage of a cache failed.
    #[error("stage: {0}")]
    Stage(StageError),
    /// Stored bytes cannot be read.
    #[error("corrupt: {0}")]
    Corrupt(Corrupt),
}

/// `#[from]` would also make the cause the `source`, so that reports which follow the chain would print it twice.
macro_rules! from_causes {
    ($($variant:ident($cause:ty)),*) => {$(
        impl From<$cause> for Error {
            fn from(cause: $cause) -> Self {
                Self::$variant(cause)
            }
        }
    )*};
}

from_causes!(
    Invalid(Invalid),
    Denied(Denied),
    Limit(Limit),
    Unavailable(Unavailable),
    NotHeld(NotHeld),
    Stage(StageError),
    Corrupt(Corrupt)
);

impl Error {
    /// Whether the call is worth retrying after a pause: the store cannot be reached, is slow or fails over, a value could not be computed
    /// a moment ago, a lock is overloaded, or all instances of a stage are busy.
    ///
    /// False for errors that stay until somebody acts. A full store ([`Limit::StoreFull`]) is one of them: it needs more memory.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use bellwether::{Error, Locks};
    ///
    /// /// Whether somebody holds a lock, even if that takes a while to find out.
    /// async fn is_locked(locks: &Locks, name: &str) -> Result<bool, Error> {
    ///     let lock = locks.lock(name);
    ///     loop {
    ///         match lock.is_locked().await {
    ///             Err(error) if error.is_transient() => tokio::time::sleep(Duration::from_secs(1)).await,
    ///             answer => return answer,
    ///         }
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unavailable(unavailable) => unavailable.is_transient(),
            Self::Stage(StageError { why: StageFault::Busy { .. } | StageFault::NoRoom(_), .. })
            | Self::Limit(Limit::Overloaded { .. }) => true,
            _ => false,
        }
    }

    /// Whether the failed request may have been carried out, or may still be. Repeating an increment after such an error can count
    /// it twice.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        let Self::Unavailable(Unavailable { why, .. }) = self else { return false };
        // The request may have been sent twice: the first reply was lost, and the second one is a transient error.
        matches!(
            why,
            UnavailableReason::TimedOut(_)
                | UnavailableReason::Disconnected(_)
                | UnavailableReason::Passing(_)
                | UnavailableReason::Repeated(_)
        )
    }

    /// The same error for a write that has surely not happened, so that its caller can repeat it.
    pub(crate) fn not_written(self) -> Self {
        let Self::Unavailable(Unavailable { store, why }) = self else { return self };
        let why = match why {
            UnavailableReason::TimedOut(time) => UnavailableReason::NotWritten(format!("no answer within {time:?}")),
            UnavailableReason::Disconnected(why) | UnavailableReason::Passing(why) => UnavailableReason::NotWritten(why),
            why => why,
        };
        Unavailable { store, why }.into()
    }
}

/// A call that the platform did not grant.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum Denied {
    /// A cache option that the platform has pinned to another value.
    #[error("the platform pins {part} to {pinned}, so {wish} cannot be chosen: leave it at the default")]
    Pinned {
        /// Which option.
        part: &'static str,
        /// What it is pinned to.
        pinned: String,
        /// What was asked for.
        wish: String,
    },
    /// A lock that its lock class refused.
    #[error("the lock class refused: {why}")]
    ByClass {
        /// The reason that the class gave.
        why: String,
    },
    /// Something that was not granted.
    #[error("{what} is not granted to this guest: ask the platform for it")]
    #[non_exhaustive]
    NotGranted {
        /// The kind of right that is missing.
        right: Right,
        /// What was asked for.
        what: String,
    },
    /// A call of a tenant that is no longer served.
    #[error(transparent)]
    Closed(TenantClosed),
    /// A registry that the platform does not list.
    #[cfg(feature = "component")]
    #[error(transparent)]
    Registry(Box<RegistryError>),
}

/// A kind of right that a platform grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Right {
    /// A lock of this name.
    Lock,
    /// A lock class of this name.
    LockClass,
    /// A cache of this name.
    Cache,
    /// A lease of this length.
    Lease,
    /// A directory, or writing to it.
    Directory,
    /// A host, or the whole network.
    Network,
}

/// A quota or a size that was exceeded.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum Limit {
    /// Something is larger than allowed.
    #[error("the {what} has {size} bytes, and at most {max} are allowed{}", limited::setting(what))]
    Size {
        /// What is too large.
        what: &'static str,
        /// Its size in bytes.
        size: u64,
        /// The largest size that is allowed.
        max: u64,
    },
    /// There are more of something than allowed.
    #[error("{what}: at most {max} are allowed at once{}", limited::setting(what))]
    Count {
        /// What there are too many of.
        what: &'static str,
        /// How many are allowed.
        max: u64,
    },
    /// The store has no memory left for a write.
    #[error("the store {store} is out of memory ({why}): raise its maxmemory or let entries expire")]
    StoreFull {
        /// The store, without its password.
        store: String,
        /// The server's own text.
        why: String,
    },
    /// More calls want a lock than it can serve, and this one would get it too late for its deadline.
    #[error("the lock {lock:?} is overloaded, and this call would get it too late: try again later, or hold it for less time")]
    Overloaded {
        /// The lock's name.
        lock: String,
    },
    /// A quota of a tenant is spent.
    #[error(transparent)]
    Quota(Box<SpentQuota>),
    /// The process has no room for a load.
    #[error(transparent)]
    NoRoom(NoRoom),
    /// A component in a registry is too large.
    #[cfg(feature = "component")]
    #[error(transparent)]
    Registry(Box<RegistryError>),
}

/// A guard that no longer holds its lock.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[error("the lock {lock:?} is not held by this guard: {why}")]
pub struct NotHeld {
    /// The lock's name.
    pub lock: String,
    /// Why it does not.
    pub why: LossReason,
}

/// Why a guard no longer holds its lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum LossReason {
    /// This guard released it.
    #[error("it was released")]
    Released,
    /// This guard handed it over.
    #[error("it was handed over")]
    HandedOver,
    /// The lease ended before it was extended.
    #[error("its lease ended")]
    Expired,
    /// The store no longer has this guard's token: the lock was broken, evicted, or lost in a failover.
    #[error("the store no longer has it")]
    Gone,
}

/// A store that did not answer in time, or could not carry out a request.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
pub struct Unavailable {
    /// The store, without its password.
    pub store: String,
    /// What happened.
    pub why: UnavailableReason,
}

impl std::fmt::Display for Unavailable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.why {
            #[cfg(feature = "component")]
            UnavailableReason::Registry(error) => write!(f, "{error}"),
            why => write!(f, "the store {} {why}", self.store),
        }
    }
}

impl Unavailable {
    /// Whether the call is worth retrying after a pause.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        self.why.is_transient()
    }
}

/// Why a store could not carry out a request.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum UnavailableReason {
    /// No connection could be made.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// No answer came in time. The request may or may not have been carried out.
    #[error("did not answer within {0:?}: the request may or may not have been carried out")]
    TimedOut(Duration),
    /// The connection broke. The request may or may not have been carried out.
    #[error("lost the connection ({0}): the request may or may not have been carried out")]
    Disconnected(String),
    /// Too few replicas confirmed the lock, or its extension, in time.
    #[error("has no quorum: too few of its replicas confirmed the lock in time")]
    NoQuorum,
    /// The same for an ordinary lock. The text names the replicas.
    #[error(
        "got no confirmation of the lock from enough replicas, so a failover could lose it ({0}): repair or stop them, or accept that \
         risk with quorum = \"off\" in [lock]"
    )]
    Unconfirmed(String),
    /// The server has a memory limit and this `maxmemory-policy`, so a second caller could get a lock that is held.
    #[error(
        "may delete locks that are held when its memory is full (maxmemory-policy is {0}), so locks are refused: set that to \
         noeviction, give locks a server of their own with `lock_store` (--lock-store), or accept the risk with \
         `allow_lock_eviction` (--allow-lock-eviction)"
    )]
    EvictsLocks(String),
    /// No connection can ever be made like this: the server's certificate is not trusted, its name cannot be a host name, or a cluster
    /// sends its clients to addresses that cannot be reached.
    #[error("cannot be used like this: {0}")]
    Unusable(String),
    /// The user name or password was refused.
    #[error("refused the credentials: {0}")]
    Refused(String),
    /// The user may not run this command, or may not run it on these keys.
    #[error("does not permit this to its user: {0}")]
    Forbidden(String),
    /// The server is a replica and takes no writes. This passes if the replica is promoted, or if the address leads to the new primary after
    /// a failover, as the addresses of managed services do.
    #[error(
        "is a read-only replica: use the address of the primary, or a redis+sentinel:// address that finds it; if a failover is in \
         progress, try again"
    )]
    ReadOnly,
    /// The value of a cache entry could not be computed a moment ago, and it is too soon to compute it again.
    #[error("has no value for this entry: computing it failed recently: {0}")]
    NoValue(String),
    /// The server answered with an error that passes: it is loading its data, or a failover is in progress.
    #[error("answered with an error: {0}")]
    Passing(String),
    /// The server answered with any other error. Retrying gives the same answer.
    #[error("answered with an error: {0}")]
    Failed(String),
    /// The store is a registry, and a component could not be transferred.
    #[cfg(feature = "component")]
    #[error(transparent)]
    Registry(Box<RegistryError>),
    /// An update or a take failed before its write, or the server refused that for the moment.
    #[error("failed before the write ({0}), so nothing was changed: try again")]
    NotWritten(String),
    /// A deletion or an invalidation has failed for this reason. The process repeats it before it uses those entries again.
    #[error("{0}; this process repeats the deletion for as long as it runs")]
    Repeated(Box<UnavailableReason>),
    /// The request was not sent, because the [repetition](Self::Repeated) of a deletion has to come first.
    #[error("has not finished an earlier deletion of these entries, so this request was not sent: try again")]
    DeletionPending,
    /// Other callers kept an entry busy until the time for an update was over. The update has not changed it.
    #[error(
        "has the entry {key:?}, which other callers kept busy for {time:?}, so this update was not written. A caller \
         that is slower or further from the store keeps losing to the others: let all callers take a lock, use `increment` for a \
         counter, or use several keys. After a burst, try again or raise `update_timeout`"
    )]
    Contended {
        /// The entry's key in the store.
        key: String,
        /// The time for an update.
        time: Duration,
    },
}

impl UnavailableReason {
    /// Whether the call is worth retrying after a pause.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_)
            | Self::TimedOut(_)
            | Self::Disconnected(_)
            | Self::NoQuorum
            | Self::Unconfirmed(_)
            | Self::ReadOnly
            | Self::NoValue(_)
            | Self::NotWritten(_)
            | Self::DeletionPending
            | Self::Contended { .. }
            | Self::Passing(_) => true,
            Self::Unusable(_) | Self::Refused(_) | Self::Forbidden(_) | Self::Failed(_) | Self::EvictsLocks(_) => false,
            Self::Repeated(why) => why.is_transient(),
            #[cfg(feature = "component")]
            Self::Registry(error) => error.why.is_transient(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_are_those_worth_retrying() {
        let unavailable = |why| Error::from(Unavailable { store: "redis://host".into(), why });
        assert!(unavailable(UnavailableReason::ReadOnly).is_transient());
        assert!(unavailable(UnavailableReason::NoValue("no luck".into())).is_transient());
        assert!(!unavailable(UnavailableReason::Refused("WRONGPASS".into())).is_transient());
        assert!(!Error::from(Limit::StoreFull { store: "redis://host".into(), why: "OOM".into() }).is_transient());
        let stage =
            |why| Error::from(StageError { kind: StageKind::Serializer, name: "a".into(), doing: "serialize a value", why });
        assert!(stage(StageFault::Busy { max: 8 }).is_transient());
        assert!(!stage(StageFault::Declined).is_transient());
    }

    #[test]
    fn error_that_prints_its_cause_has_no_source() {
        use std::error::Error as _;

        let (error, fault) = (Error::from(Invalid::NoPermits), crate::cbor::JsonFault::from(CborFault::Malformed { at: 0 }));
        assert!(error.to_string().ends_with(&Invalid::NoPermits.to_string()));
        assert!(error.source().is_none() && fault.source().is_none());
    }
}
