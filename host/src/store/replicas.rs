//! Whether the replicas of a server have received a lock.
//!
//! [`super::Store::replicas`] returns the replicas of a store that has some. The caller decides how many of them have to hold a lock, and
//! for how long to ask them.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

use super::{Reply, Token};
use crate::names::LockKeys;

/// How old the primary's list of its followers can be when the confirmation of a new token begins.
pub(crate) const MAX_STATEMENT_AGE: Duration = Duration::from_millis(20);

/// The replicas of a store's servers.
pub trait Replicas: Send + Sync {
    /// The connection that a request about this lock would use now. Get it before sending the request whose outcome the replicas are to
    /// confirm: when the answer comes, another server may be the primary, and its replicas know nothing about the request.
    fn route(&self, lock: &LockKeys) -> Route;

    /// Starts to poll the replicas of the server behind `route`: whether they hold the lock for `token`, and have received
    /// the request that made its lease last until `ends`. Nothing is sent before the poll is told to ask.
    fn start_poll<'a>(
        &'a self,
        lock: &'a LockKeys,
        token: &'a Token,
        ends: Option<Instant>,
        route: Route,
    ) -> Box<dyn ReplicaPoll + 'a>;
}

/// The connection of a request, as a unique number. A new connection has a new number, since it may lead to another server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route(pub u64);

/// A poll of replicas for one token, repeated until enough of them have it. Each replica is asked separately, so a slow one does not delay
/// the others.
pub trait ReplicaPoll: Send {
    /// Says that the request was the first with this token, so a replica that has the token has received the request.
    fn token_is_new(&mut self);

    /// Sends the questions that can travel with the first request of a new token. That request follows at once.
    fn ask_ahead(&mut self);

    /// Asks all replicas that have not confirmed the token and are not being asked already. With `doubtful`, the servers are also asked again
    /// for their list of replicas. Returns at once; [`ReplicaPoll::news`] gives the results.
    fn ask(&mut self, doubtful: bool);

    /// Whether only answers are missing, so that there is nothing to ask before this time unless there is news.
    fn only_waits(&self, until: Instant) -> bool;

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
