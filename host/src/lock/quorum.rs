//! Confirms that enough replicas hold a lock. The rules are a state machine without clock, store or tasks, and [`confirm`]
//! performs them.
//!
//! A lock is set on the primary. Then the replicas are asked until enough of them hold it. A write
//! reaches the replicas within about one round trip, so the first requests follow each other at once, and later ones after
//! growing pauses. It ends when the quorum is reached, or when the wait or the lease is over: the lease counts from before the
//! acquire, and includes the time for this. The holder then trusts the lease only as far as the replicas have shown it.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::clock::{Wait, after};
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::names::LockKeys;
use crate::store::{Demand, LeaseStatus, Quorum, ReplicaAcks, Route, Store, Token};

/// What happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// It is known how many replicas hold the lock.
    Acks(ReplicaAcks),
    /// The time of the last action is up.
    Timer,
}

/// What to do next. The first two expect an event, and the others are the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Ask the replicas that have not shown the token, and listen until then. If doubtful, ask also which replicas there are.
    Ask { doubtful: bool, until: Instant },
    /// Listen for their answers until then.
    Listen { until: Instant },
    /// Enough of them hold the lock, which is this many.
    Reached { needed: usize },
    /// Too few held the lock before the time was up, or there is another primary by now.
    NotReached,
    /// There are too few replicas, so they never can.
    Impossible { replicas: usize },
}

/// The confirmation of a lock, under way.
#[derive(Debug)]
pub(super) struct QuorumConfirmation {
    demand: Demand,
    time: ConfirmTime,
    /// Until when, and how often at most, late replicas are asked again at once.
    eager: (Instant, u32),
    /// When they are asked again in any case.
    next: Instant,
    pause: Duration,
    doubtful: bool,
}

/// For how long and how often at most requests follow each other without a pause. Timers are no finer than a millisecond, which
/// is long compared to the time that a write needs to arrive.
const EAGER: (Duration, u32) = (Duration::from_millis(2), 64);

/// The first and the longest of the pauses, which double.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(20));

/// The pause while there is nobody to ask again, because all replicas have yet to answer or hold the lock.
const FOR_ANSWERS: Duration = Duration::from_secs(1);

impl QuorumConfirmation {
    /// A confirmation that begins at `now` and has this much time. Its first action is to ask.
    pub(super) fn new(demand: Demand, time: ConfirmTime, now: Instant) -> (Self, Action) {
        let eager = (after(now, EAGER.0), EAGER.1);
        let mut confirming = Self { demand, time, eager, next: now, pause: PAUSES.0, doubtful: false };
        let action = confirming.ask(now);
        (confirming, action)
    }

    /// What to do after `event`.
    pub(super) fn step(&mut self, event: Event, now: Instant) -> Action {
        match event {
            Event::Acks(ReplicaAcks::Moved) => Action::NotReached,
            Event::Acks(ReplicaAcks::Counted { replicas, holding, .. })
                if holding >= self.demand.needed(replicas) && now < self.time.limit =>
            {
                Action::Reached { needed: self.demand.needed(replicas) }
            }
            Event::Acks(ReplicaAcks::Counted { most, fresh: true, .. }) if most < self.demand.needed(0) => {
                Action::Impossible { replicas: most }
            }
            _ if now >= self.time.limit => Action::NotReached,
            Event::Acks(ReplicaAcks::Unknown) => Action::Listen { until: self.next },
            Event::Acks(ReplicaAcks::Counted { replicas, .. }) => {
                let doubtful = replicas < self.demand.needed(0);
                let before = std::mem::replace(&mut self.doubtful, doubtful);
                if (doubtful && !before) || self.is_eager(now) {
                    Action::Ask { doubtful, until: self.next }
                } else {
                    Action::Listen { until: self.next }
                }
            }
            Event::Timer => self.ask(now),
        }
    }

    fn is_eager(&mut self, now: Instant) -> bool {
        let (until, left) = &mut self.eager;
        let eager = now < *until && *left > 0;
        *left = left.saturating_sub(1);
        eager
    }

    fn ask(&mut self, now: Instant) -> Action {
        self.next = after(now, self.pause).min(self.time.limit);
        self.pause = PAUSES.1.min(self.pause * 2);
        Action::Ask { doubtful: self.doubtful, until: self.next }
    }
}

/// The time for a confirmation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ConfirmTime {
    /// When it is up.
    limit: Instant,
    /// How far the opening of connections can move that.
    latest: Instant,
}

/// The party that waits for the confirmation of a renewal.
#[derive(Debug, Clone, Copy)]
pub(super) enum RenewalWaiter {
    Caller,
    Watchdog,
}

/// How long replicas have for their answers, however short the wait is. They nearly always take one round trip.
pub(super) const FOR_REPLICAS: Duration = Duration::from_secs(1);

impl ConfirmTime {
    /// The time for a wait that ends at `deadline`, and a lease that ends at `ends`. What the caller does not wait for takes only a
    /// part of the lease, so that the rest is of use.
    pub(super) fn new(wait: Wait, deadline: Option<Instant>, ends: Option<Instant>, now: Instant) -> Self {
        let left = ends.map_or(Duration::MAX, |end| end.saturating_duration_since(now));
        let least = after(now, FOR_REPLICAS.min(left / 2));
        let end = after(now, left);
        let limit = if wait == Wait::None { least } else { deadline.map_or(end, |deadline| deadline.max(least).min(end)) };
        Self { limit, latest: after(now, left / 4 * 3) }
    }

    /// The time for a renewal of a lease that ends at `ends`, and that the replicas last confirmed after `lag`. Each new request has
    /// to reach them again, so a time below their lag would never be enough.
    pub(super) fn of_renewal(waiter: RenewalWaiter, lag: Duration, ends: Option<Instant>, now: Instant) -> Self {
        let patience = match (waiter, ends) {
            // The other half is for another connection.
            (RenewalWaiter::Watchdog, Some(end)) => end.saturating_duration_since(now) / 2,
            _ => Duration::ZERO,
        };
        let wait = patience.max(lag.saturating_mul(2));
        Self::new(Wait::UpTo(wait), Some(after(now, wait)), ends, now)
    }

    /// The time for an ordinary lock, which must not fail only because its lease is short. The store answers within `timeout`.
    fn however_short_the_lease(self, timeout: Duration, now: Instant) -> Self {
        Self { limit: self.limit.max(after(now, FOR_REPLICAS)), latest: after(now, timeout.max(2 * FOR_REPLICAS)) }
    }

    /// Gives the replicas their time from `prepared`, when they could first be asked.
    fn begin_at(&mut self, prepared: Instant) {
        self.limit = self.limit.max(after(prepared, FOR_REPLICAS).min(self.latest));
    }
}

/// The lease that a quorum was seen to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SeenLease {
    /// Until when they have it for certain; `None` if for ever.
    pub(super) ends: Option<Instant>,
    /// How much longer they may have it, because it is not known when they read their clocks.
    pub(super) margin: Duration,
    /// How long they took to show it.
    pub(super) lag: Duration,
    /// Whether any replica had to confirm it.
    pub(super) is_replicated: bool,
}

impl SeenLease {
    /// The part of a lease until `ends` that replicas have, if theirs ends within `shown`.
    fn new(ends: Option<Instant>, shown: Option<RangeInclusive<Instant>>) -> Self {
        let whole = Self { is_replicated: true, ..Self::of_primary(ends) };
        let Some((earliest, latest)) = shown.map(RangeInclusive::into_inner) else { return whole };
        let within = |end: Instant| ends.map_or(end, |ends| ends.min(end));
        Self { ends: Some(within(earliest)), margin: within(latest).saturating_duration_since(within(earliest)), ..whole }
    }

    /// A lease that needs no replica.
    fn of_primary(ends: Option<Instant>) -> Self {
        Self { ends, margin: Duration::ZERO, lag: Duration::ZERO, is_replicated: false }
    }
}

/// A lock to confirm.
#[derive(Debug, Clone, Copy)]
pub(super) struct ConfirmTarget<'a> {
    pub(super) tenant: Option<&'a str>,
    pub(super) store: &'a dyn Store,
    pub(super) lock: &'a LockKeys,
    pub(super) demand: Option<Demand>,
    /// The route of the request that set or renewed it.
    pub(super) route: Option<Route>,
    /// Whether that was the first request with the token.
    pub(super) token_is_new: bool,
}

impl ConfirmTarget<'_> {
    /// Whether the lock counts without a question to any server.
    pub(super) fn needs_no_replica(self) -> bool {
        let is_alone =
            || self.store.replicas().zip(self.route).is_some_and(|(replicas, route)| replicas.is_alone(self.lock, route));
        self.demand.is_none_or(|demand| demand.needed(0) == 0 && is_alone())
    }
}

/// The route of a request that is sent now, if replicas are to be asked about it.
pub(super) fn route(store: &dyn Store, lock: &LockKeys, demand: Option<Demand>) -> Option<Route> {
    Some(store.replicas()?.route(lock, demand?))
}

/// Asks the replicas whether they have received the request by which `token` holds the lock until `ends`, and returns the lease that
/// they have. If too few have it in time, that is `None` for a lock of kind quorum, and an error for an ordinary one.
pub(super) async fn confirm(
    target: ConfirmTarget<'_>,
    token: &Token,
    ends: Option<Instant>,
    mut time: ConfirmTime,
) -> Result<Option<SeenLease>, Error> {
    let Some(demand) = target.demand.filter(|_| !target.needs_no_replica()) else { return Ok(Some(SeenLease::of_primary(ends))) };
    let (ConfirmTarget { store, lock, .. }, began) = (target, Instant::now());
    if !demand.is_strict {
        time = time.however_short_the_lease(store.response_timeout().unwrap_or_default(), began);
    }
    let mut seen = poll_replicas(target, demand, token, ends, time).await?;
    if seen == Err(ReplicaAcks::Moved) {
        // A node of a cluster may have redirected the request, or it was sent again on another connection. The present primary
        // knows whether it has the lock.
        let target = ConfirmTarget { route: route(store, lock, Some(demand)), ..target };
        // It may have to be connected to first.
        let status = timeout_at(time.limit.max(time.latest), store.holding(lock, token)).await;
        let now = Instant::now();
        let has_request = match status {
            // Servers count in whole milliseconds.
            Ok(Ok(LeaseStatus::Left(left))) => target.token_is_new || Some(after(now, left + Duration::from_millis(1))) >= ends,
            Ok(Ok(LeaseStatus::Unlimited)) => true,
            _ => false,
        };
        if has_request {
            time.begin_at(now);
            seen = poll_replicas(target, demand, token, ends, time).await?;
        }
    }
    let now = Instant::now();
    let why = match seen {
        Ok(seen) if demand.is_strict && seen.ends.is_some_and(|end| end <= now) => return Ok(None),
        Ok(seen) => return Ok(Some(SeenLease { lag: now - began, ..seen })),
        Err(seen) if demand.is_strict => {
            tracing::warn!(tenant = target.tenant, lock = lock.name(), quorum = ?demand.quorum, ?seen, "too few replicas hold it");
            return Ok(None);
        }
        Err(ReplicaAcks::Moved) => UnavailableReason::Disconnected("another server may be the primary by now".to_owned()),
        Err(_) => UnavailableReason::Unconfirmed(store.replicas().map_or_default(|replicas| replicas.awaited(lock))),
    };
    Err(Unavailable { store: store.address().to_owned(), why }.into())
}

/// Asks the replicas of the server that had the request. If too few hold it, returns the last answer.
async fn poll_replicas(
    target: ConfirmTarget<'_>,
    demand: Demand,
    token: &Token,
    ends: Option<Instant>,
    time: ConfirmTime,
) -> Result<Result<SeenLease, ReplicaAcks>, Error> {
    let ConfirmTarget { store, lock, route, .. } = target;
    let Some((replicas, route)) = store.replicas().zip(route) else { return Err(too_few(store, demand, 0)) };
    let mut poll = replicas.start_poll(lock, token, ends, route, demand);
    if target.token_is_new {
        poll.token_is_new();
    }
    let mut seen = ReplicaAcks::Unknown;
    let (mut confirming, mut action) = QuorumConfirmation::new(demand, time, Instant::now());
    loop {
        let until = match action {
            Action::Ask { doubtful, until } => {
                poll.ask(doubtful);
                // The answers decide what comes next. For a short timer, tokio would have to wake its driver.
                let now = Instant::now();
                let pause = if !doubtful && poll.only_waits() { FOR_ANSWERS } else { PAUSES.1 };
                until.max(after(now, pause)).min(confirming.time.limit)
            }
            Action::Listen { until } => until,
            Action::Reached { needed: 0 } => return Ok(Ok(SeenLease::of_primary(ends))),
            Action::Reached { needed } => return Ok(Ok(SeenLease::new(ends, poll.lease_seen(needed)))),
            Action::NotReached => return Ok(Err(seen)),
            Action::Impossible { replicas } => return Err(too_few(store, demand, replicas)),
        };
        let event = match timeout_at(until, poll.news()).await {
            Ok(copies) => {
                seen = copies?;
                Event::Acks(seen)
            }
            Err(_) => Event::Timer,
        };
        if let Some(prepared) = poll.prepared_at() {
            confirming.time.begin_at(prepared);
        }
        action = confirming.step(event, Instant::now());
    }
}

fn too_few(store: &dyn Store, demand: Demand, replicas: usize) -> Error {
    let store = store.address().to_owned();
    match demand.quorum {
        Quorum::AtLeast(wanted) if replicas > 0 || !demand.is_strict => {
            Invalid::TooFewReplicas { store, wanted: wanted.get(), replicas }.into()
        }
        _ => Invalid::NoReplicas { store }.into(),
    }
}

#[cfg(test)]
mod tests;
