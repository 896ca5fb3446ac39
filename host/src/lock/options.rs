//! How a lock behaves: the options of its user, and their checked form.

use std::time::Duration;

use super::wait_queue::PLACES;
use crate::clock::Millis;
use crate::error::Invalid;
use crate::store::{Demand, Quorum};
use crate::util::setters;

/// How a lock is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Kind {
    /// On the primary that serves its key. If that has replicas in service, one of them has to hold the lock too before it counts as
    /// acquired (or as many as [`super::Locks::with_quorum`] sets). Time that is added later also counts only once they know of it.
    #[default]
    Simple,
    /// The same with stricter rules. A majority of the replicas has to show the lock, a replica that is gone counts until it is given
    /// up, and there is no lock without a replica. Needs a lease, and replicas that this process can reach.
    Quorum,
}

/// How a lock behaves. Every holder and waiter of one name should use the same options.
///
/// The default is a simple lock with a lease of 30 s that is renewed, not fair, and with attempts at most 200 ms apart while
/// waiting.
///
/// ```
/// # use {bellwether::lock::LockOptions, std::time::Duration};
/// let nightly = LockOptions::default().lease(Duration::from_secs(5)).retry(Duration::from_millis(50));
/// let until_released = LockOptions::default().no_lease();
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, educe::Educe)]
#[must_use = "options do nothing until a lock is opened with them"]
#[educe(Default)]
pub struct LockOptions {
    /// How the lock is kept.
    #[educe(Default = Kind::Simple)]
    pub kind: Kind,
    /// How long the lock stays held if its holder dies, at least 1 ms; `None` until it is released.
    #[educe(Default = Some(Duration::from_secs(30)))]
    pub lease: Option<Duration>,
    /// Whether the lease is renewed for as long as the guard lives. Needs a lease.
    #[educe(Default = true)]
    pub renew: bool,
    /// Whether waiters are served in the order in which they came, over all processes. If not, a process may hand the lock on
    /// among its own waiters, a few times in a row while others wait, which is faster.
    ///
    /// Read-write locks and semaphores are always served in order. For these, the option decides which waiters have a place in
    /// the queue. If it is set, each waiter has one at once. If not, only the first 16 of a process have one, and the others get
    /// theirs as these are served: however many wait in one process, other processes wait for 16 of them at most.
    pub fair: bool,
    /// The longest pause between two attempts while waiting, in case no notification arrives, as after the release by another
    /// program. At least 1 ms, and less than the lease; more than 2 s counts as 2 s. All waiters of one process share these
    /// attempts. A waiter whose process is stopped or loses its connection keeps its place in the queue for three such pauses and
    /// half a second, and for at least 3 s.
    #[educe(Default = Duration::from_millis(200))]
    pub retry: Duration,
}

impl LockOptions {
    setters! {
        kind: Kind,
        #[doc(alias = "TTL")]
        lease: Duration => Some,
        renew: bool,
        fair: bool,
        retry: Duration,
    }

    /// Keeps the lock until it is released, even if its holder dies. So nothing is renewed.
    pub fn no_lease(mut self) -> Self {
        (self.lease, self.renew) = (None, false);
        self
    }
}

/// Options that were checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ValidatedOptions {
    pub(super) lease: Option<Millis>,
    /// Only with a lease.
    pub(super) renew: bool,
    pub(super) fair: bool,
    /// How many waiters of this process can have places of their own in the store's queue, if it is fair.
    pub(super) places: usize,
    /// The longest pause between two requests while waiting; less than the lease.
    pub(super) poll_interval: Millis,
    /// How long a place in the store's queue lasts without a request, and a grant without a confirmation.
    pub(super) place_ttl: Millis,
    /// `None` if no replica is asked.
    pub(super) demand: Option<Demand>,
    /// Whether it is acquired together with others, by a lock over several names.
    pub(super) among_several: bool,
    pub(super) handoff_lease: HandoffLease,
}

/// The lease with which an acquire returns after a handoff.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HandoffLease {
    /// A full lease, confirmed by the store.
    Full,
    /// The short grant, which is confirmed in the background.
    Granted,
}

/// The limit for the pause between two requests while waiting, whatever the options say. A waiter that is stopped or cut off
/// keeps its place for a few of these pauses.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time for which places and grants last. It is longer than most short network failures, so that these cost no
/// waiter its turn. A waiter that died keeps the others waiting for as long.
const MIN_PLACE_TTL: Duration = Duration::from_secs(3);

/// How late a request may be without losing its place.
pub(super) const LATE_POLL_MARGIN: Duration = Duration::from_millis(500);

/// The remedy for a type of lock that cannot be of kind quorum.
pub(super) const INSTEAD_OF_KIND_QUORUM: &str =
    "ask for more replicas by --quorum=majority or by `quorum` in [lock], and use kind simple";

impl ValidatedOptions {
    /// Checks options.
    pub(super) fn parse(options: LockOptions, quorum: Quorum) -> Result<Self, Invalid> {
        let lease = options.lease.map(|lease| Millis::new("lease", lease)).transpose()?;
        let retry = Millis::new("retry", options.retry)?;
        match lease {
            Some(lease) if retry >= lease => {
                return Err(Invalid::Retry { retry: retry.duration(), lease: lease.duration() });
            }
            None if options.kind == Kind::Quorum => return Err(Invalid::QuorumWithoutLease),
            None if options.renew => return Err(Invalid::RenewWithoutLease),
            _ => {}
        }
        let poll_interval = Millis::new("retry", options.retry.min(MAX_POLL_INTERVAL))?;
        let place_ttl = Millis::new("retry", MIN_PLACE_TTL.max(3 * poll_interval.duration() + LATE_POLL_MARGIN))?;
        let demand = match (options.kind, quorum) {
            (Kind::Simple, Quorum::Off) => None,
            (Kind::Quorum, Quorum::Off | Quorum::One) => Some(Demand { quorum: Quorum::Majority, is_strict: true }),
            (kind, quorum) => Some(Demand { quorum, is_strict: kind == Kind::Quorum }),
        };
        Ok(Self {
            lease,
            renew: options.renew,
            fair: options.fair,
            places: usize::MAX,
            poll_interval,
            place_ttl,
            demand,
            among_several: false,
            handoff_lease: HandoffLease::Full,
        })
    }

    /// Checks the options of a lock with several holders.
    pub(super) fn shared(options: LockOptions, quorum: Quorum) -> Result<Self, Invalid> {
        if options.kind == Kind::Quorum {
            let what = "a read-write lock or semaphore of kind quorum";
            return Err(Invalid::NotYet { what, instead: INSTEAD_OF_KIND_QUORUM });
        }
        let places = if options.fair { usize::MAX } else { PLACES };
        Ok(Self { fair: true, places, ..Self::parse(options, quorum)? })
    }

    /// How the lock is kept.
    pub(super) const fn kind(&self) -> Kind {
        if matches!(self.demand, Some(Demand { is_strict: true, .. })) { Kind::Quorum } else { Kind::Simple }
    }

    /// Whether a waiter can get its full lease at once, from a holder in its process or after it has reported that it is ready. Without a lease, one that is cut off would
    /// block the lock for ever. A lock of kind quorum needs a request of its own. The names of one lock share a token, which would not tell
    /// their grants apart.
    pub(super) fn takes_full_grants(&self) -> bool {
        self.handoff_lease == HandoffLease::Full && self.lease.is_some() && self.kind() == Kind::Simple && !self.among_several
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn parse(change: impl FnOnce(&mut LockOptions)) -> Result<ValidatedOptions, Invalid> {
        let mut options = LockOptions::default();
        change(&mut options);
        ValidatedOptions::parse(options, Quorum::All)
    }

    #[test]
    fn options_that_can_work_are_accepted() {
        assert!(parse(|o| o.fair = true).is_ok_and(|options| options.fair));
        assert!(parse(|o| (o.lease, o.renew) = (None, false)).is_ok());
        assert!(parse(|o| (o.lease, o.retry) = (Some(2 * MS), MS)).is_ok());
    }

    #[test]
    fn quorum_applies_to_every_lock_and_never_weakens_one_of_that_kind() {
        let demand = |kind, quorum| {
            let demand = ValidatedOptions::parse(LockOptions::default().kind(kind), quorum).ok()?.demand?;
            Some((demand.quorum, demand.is_strict))
        };
        let quorums = [Quorum::Off, Quorum::One, Quorum::All];
        assert_eq!(quorums.map(|it| demand(Kind::Simple, it)), [None, Some((Quorum::One, false)), Some((Quorum::All, false))]);
        let strict = [Quorum::Majority, Quorum::Majority, Quorum::All].map(|quorum| Some((quorum, true)));
        assert_eq!(quorums.map(|it| demand(Kind::Quorum, it)), strict);
    }

    #[test]
    fn options_that_cannot_work_are_refused_with_the_reason() {
        assert_eq!(parse(|o| o.lease = Some(Duration::ZERO)), Err(Invalid::TooShort { what: "lease" }));
        assert_eq!(parse(|o| o.lease = Some(MS / 2)), Err(Invalid::TooShort { what: "lease" }));
        assert!(matches!(parse(|o| o.lease = Some(Duration::MAX)), Err(Invalid::TooLong { what: "lease", .. })));
        assert_eq!(parse(|o| o.retry = Duration::ZERO), Err(Invalid::TooShort { what: "retry" }));
        let same = Duration::from_secs(30);
        assert_eq!(parse(|o| o.retry = same), Err(Invalid::Retry { retry: same, lease: same }));
        assert_eq!(parse(|o| o.lease = None), Err(Invalid::RenewWithoutLease));
        assert_eq!(parse(|o| (o.kind, o.lease) = (Kind::Quorum, None)), Err(Invalid::QuorumWithoutLease));
    }
}
