//! Whether the replicas of a server have received a lock.
//!
//! [`super::Store::replicas`] returns the replicas of a store that has some. The caller decides how many of them have to hold a lock, and
//! for how long to ask them.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use tokio::time::Instant;

use super::{Reply, Token};
use crate::names::LockKeys;

/// How many replicas have to hold a lock, besides the primary.
///
/// Only replicas in service count. An ordinary lock needs none where there is none, except with [`Quorum::AtLeast`]. A lock of
/// [`Kind::Quorum`](crate::lock::Kind::Quorum) always needs some, and reckons with a replica that is gone until the Sentinels or the
/// nodes of a cluster have given it up, or else for a minute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[doc(alias = "Redlock")]
pub enum Quorum {
    /// None. A failover can then give a held lock to a second holder.
    Off,
    /// One, because a failover promotes the most recent replica. Locks have this unless another is set.
    One,
    /// More than half of the replicas: `N / 2 + 1` of `N`. A lock of kind quorum needs this in place of `Off` and `One`.
    #[default]
    Majority,
    /// All of them.
    All,
    /// As many as this, however many are in service. It keeps its promise even while replicas are out of service that may come
    /// back.
    AtLeast(NonZeroU32),
}

/// What a lock demands of the replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Demand {
    /// How many have to hold it.
    pub quorum: Quorum,
    /// Whether it is of kind quorum. Each replica then has to show the lock and its lease.
    pub is_strict: bool,
}

impl Demand {
    /// How many of `replicas` are enough.
    pub(crate) fn needed(self, replicas: usize) -> usize {
        let needed = match self.quorum {
            Quorum::Off => 0,
            Quorum::One => 1,
            Quorum::Majority => replicas / 2 + 1,
            Quorum::All => replicas.max(1),
            Quorum::AtLeast(count) => return usize::try_from(count.get()).unwrap_or(usize::MAX),
        };
        if self.is_strict { needed } else { needed.min(replicas) }
    }
}

/// How the replicas of a server confirm ordinary locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Confirmation {
    /// The server reports their acknowledgements by `WAIT`.
    Wait,
    /// The server refuses `WAIT`, and the replicas are asked directly.
    Direct,
    /// No replica is in service.
    NoReplica,
    /// The server does not name its replicas, or permits neither way. A failover can lose a lock.
    Impossible,
}

impl Confirmation {
    /// Its name in metrics and in `bellwether locks`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::Direct => "direct",
            Self::NoReplica => "no-replica",
            Self::Impossible => "impossible",
        }
    }
}

/// The replicas of a store's servers.
pub trait Replicas: Send + Sync {
    /// The connection that a request about this lock would use now. Get it before sending the request whose outcome the replicas are to
    /// confirm: when the answer comes, another server may be the primary, and its replicas know nothing about the request.
    fn route(&self, lock: &LockKeys, demand: Demand) -> Route;

    /// Whether the server behind `route` is known to have no replica that could confirm an ordinary lock. Sends nothing.
    fn is_alone(&self, lock: &LockKeys, route: Route) -> bool;

    /// Starts to poll the replicas of the server behind `route`: whether they hold the lock for `token`, and have received
    /// the request that made its lease last until `ends`. Nothing is sent before the poll is told to ask.
    fn start_poll<'a>(
        &'a self,
        lock: &'a LockKeys,
        token: &'a Token,
        ends: Option<Instant>,
        route: Route,
        demand: Demand,
    ) -> Box<dyn ReplicaPoll + 'a>;

    /// Names the replicas that an ordinary lock waits for, for an error message.
    fn awaited(&self, lock: &LockKeys) -> String;

    /// The address of each primary, and how its replicas confirm ordinary locks.
    fn confirmations(&self) -> Reply<'_, Vec<(String, Confirmation)>>;
}

/// The way of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// Its connection, as a unique number. A new connection has a new number, since it may lead to another server.
    pub connection: u64,
    /// How many requests a cluster had redirected before it.
    pub redirections: u64,
}

/// A poll of replicas for one token, repeated until enough of them have it. Each replica is asked separately, so a slow one does not delay
/// the others.
pub trait ReplicaPoll: Send {
    /// Says that the request was the first with this token, so a replica that has the token has received the request.
    fn token_is_new(&mut self);

    /// Asks all replicas that have not confirmed the token and are not being asked already. With `doubtful`, the servers are also asked again
    /// for their list of replicas. Returns at once; [`ReplicaPoll::news`] gives the results.
    fn ask(&mut self, doubtful: bool);

    /// Whether only answers are missing, so that there is nothing to ask unless there is news.
    fn only_waits(&self) -> bool;

    /// When the poll last waited for the list of replicas or for a connection to one: now, if it still does. The time that replicas
    /// have for their answers begins then.
    fn prepared_at(&self) -> Option<Instant>;

    /// Waits until a replica has answered or a new one is known. Cancel-safe: a dropped call loses nothing.
    ///
    /// Errors are permanent. For example, the user may lack the right to list the replicas.
    fn news(&mut self) -> Reply<'_, ReplicaAcks>;

    /// The earliest and the latest time at which fewer than `needed` of the replicas that have confirmed the lock will have it, by their
    /// own clocks. `None` if they keep it as long as the primary.
    fn lease_seen(&self, needed: usize) -> Option<RangeInclusive<Instant>>;
}

/// Which replicas have confirmed a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaAcks {
    /// The replicas are not known yet.
    Unknown,
    /// The server that handled the request may no longer be the primary, so no confirmation counts.
    Moved,
    /// The replicas are known.
    Counted {
        /// How many replicas are in service, according to the servers.
        replicas: usize,
        /// How many of those have confirmed the token.
        holding: usize,
        /// The largest number of replicas that was ever in service there.
        most: usize,
        /// Whether the list of replicas is newer than the start of the poll.
        fresh: bool,
    },
}
