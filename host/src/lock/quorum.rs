//! Confirms that enough replicas hold a lock. The rules are a state machine without clock, store or tasks, and [`confirm`]
//! performs them.
//!
//! A lock of kind quorum is set on the primary like any other. Then every replica is asked until enough of them hold it. A write
//! reaches the replicas within about one round trip, so the first requests follow each other at once, and later ones after
//! growing pauses. It ends when the quorum is reached, or when the wait or the lease is over: the lease counts from before the
//! acquire, and includes the time for this. The holder then trusts the lease only as far as the replicas have shown it.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::clock::{Wait, after};
use crate::error::{Error, Invalid};
use crate::names::LockKeys;
use crate::store::{LeaseStatus, MAX_STATEMENT_AGE, ReplicaAcks, ReplicaPoll, Route, Store, Token};

/// How many replicas have to hold a lock of kind quorum, besides the primary.
///
/// Only replicas in service count: not those that the Sentinels or the nodes of a cluster have given up, nor, without either,
/// those that left the primary more than a minute ago. Until the servers notice that one is gone, it counts
/// as a replica that does not hold the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[doc(alias = "Redlock")]
pub enum Quorum {
    /// More than half of the replicas: `N / 2 + 1` of `N`.
    #[default]
    Majority,
    /// All of them.
    All,
    /// As many as this, however many are in service. It keeps its promise even while replicas are out of service that may come
    /// back.
    AtLeast(NonZeroU32),
}

impl Quorum {
    /// How many of `replicas` are enough.
    fn needed(self, replicas: usize) -> usize {
        match self {
            Self::Majority => replicas / 2 + 1,
            Self::All => replicas.max(1),
            Self::AtLeast(count) => usize::try_from(count.get()).unwrap_or(usize::MAX),
        }
    }
}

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
    quorum: Quorum,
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
    pub(super) fn new(quorum: Quorum, time: ConfirmTime, now: Instant) -> (Self, Action) {
        let eager = (after(now, EAGER.0), EAGER.1);
        let mut confirming = Self { quorum, time, eager, next: now, pause: PAUSES.0, doubtful: false };
        let action = confirming.ask(now);
        (confirming, action)
    }

    /// What to do after `event`.
    pub(super) fn step(&mut self, event: Event, now: Instant) -> Action {
        match event {
            Event::Acks(ReplicaAcks::Moved) => Action::NotReached,
            Event::Acks(ReplicaAcks::Counted { replicas, holding, .. })
                if self.is_enough(replicas, holding) && now < self.time.limit =>
            {
                Action::Reached { needed: self.quorum.needed(replicas) }
            }
            Event::Acks(ReplicaAcks::Counted { most, fresh: true, .. }) if most < self.quorum.needed(0) => {
                Action::Impossible { replicas: most }
            }
            _ if now >= self.time.limit => Action::NotReached,
            Event::Acks(ReplicaAcks::Unknown) => Action::Listen { until: self.next },
            Event::Acks(ReplicaAcks::Counted { replicas, .. }) => {
                let doubtful = replicas < self.quorum.needed(0);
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

    fn is_enough(&self, replicas: usize, holding: usize) -> bool {
        replicas > 0 && holding >= self.quorum.needed(replicas)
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
}

impl SeenLease {
    /// The part of a lease until `ends` that replicas have, if theirs ends within `shown`.
    fn new(ends: Option<Instant>, shown: Option<RangeInclusive<Instant>>) -> Self {
        let Some((earliest, latest)) = shown.map(RangeInclusive::into_inner) else {
            return Self { ends, margin: Duration::ZERO, lag: Duration::ZERO };
        };
        let within = |end: Instant| ends.map_or(end, |ends| ends.min(end));
        Self {
            ends: Some(within(earliest)),
            margin: within(latest).saturating_duration_since(within(earliest)),
            lag: Duration::ZERO,
        }
    }
}

/// A lock to confirm.
#[derive(Debug, Clone, Copy)]
pub(super) struct ConfirmTarget<'a> {
    pub(super) tenant: Option<&'a str>,
    pub(super) store: &'a dyn Store,
    pub(super) lock: &'a LockKeys,
    pub(super) quorum: Option<Quorum>,
    /// The route of the request that set or renewed it.
    pub(super) route: Option<Route>,
    /// Whether that was the first request with the token.
    pub(super) token_is_new: bool,
}

/// The route of a request that is sent now, if replicas are to be asked about it.
pub(super) fn route(store: &dyn Store, lock: &LockKeys, quorum: Option<Quorum>) -> Option<Route> {
    quorum.and_then(|_| Some(store.replicas()?.route(lock)))
}

/// A poll that has begun with the first request of a new token, which saves an exchange with the primary.
pub(super) struct EarlyPoll<'a> {
    poll: Box<dyn ReplicaPoll + 'a>,
    began: Instant,
}

impl<'a> EarlyPoll<'a> {
    pub(super) fn begin(target: ConfirmTarget<'a>, token: &'a Token, ends: Option<Instant>) -> Option<Self> {
        let route = target.route.filter(|_| target.token_is_new)?;
        let mut poll = target.store.replicas()?.start_poll(target.lock, token, ends, route);
        poll.ask_ahead();
        Some(Self { poll, began: Instant::now() })
    }
}

/// Asks the replicas whether they have received the request by which `token` holds the lock until `ends`, and returns the lease that
/// they have. `None` if too few have, or if they do not answer in time. Nobody is asked about a lock that is not of kind quorum.
pub(super) async fn confirm(
    target: ConfirmTarget<'_>,
    token: &Token,
    ends: Option<Instant>,
    mut time: ConfirmTime,
    early: Option<EarlyPoll<'_>>,
) -> Result<Option<SeenLease>, Error> {
    let ConfirmTarget { store, lock, quorum: Some(quorum), .. } = target else {
        return Ok(Some(SeenLease { ends, margin: Duration::ZERO, lag: Duration::ZERO }));
    };
    let began = Instant::now();
    let early = early.filter(|early| began <= early.began + MAX_STATEMENT_AGE);
    let mut seen = poll_replicas(target, quorum, token, ends, time, early).await?;
    if seen == Err(ReplicaAcks::Moved) {
        // A node of a cluster may have redirected the request, or it was sent again on another connection. The present primary
        // knows whether it has the lock.
        let target = ConfirmTarget { route: route(store, lock, Some(quorum)), ..target };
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
            seen = poll_replicas(target, quorum, token, ends, time, None).await?;
        }
    }
    if let Err(seen) = seen {
        tracing::warn!(tenant = target.tenant, lock = lock.name(), ?quorum, ?seen, "too few replicas hold it");
    }
    let now = Instant::now();
    Ok(seen.ok().filter(|seen| seen.ends.is_none_or(|end| end > now)).map(|seen| SeenLease { lag: now - began, ..seen }))
}

/// Asks the replicas of the server that had the request. If too few hold it, returns the last answer.
async fn poll_replicas(
    target: ConfirmTarget<'_>,
    quorum: Quorum,
    token: &Token,
    ends: Option<Instant>,
    time: ConfirmTime,
    early: Option<EarlyPoll<'_>>,
) -> Result<Result<SeenLease, ReplicaAcks>, Error> {
    let ConfirmTarget { store, lock, route, .. } = target;
    let Some((replicas, route)) = store.replicas().zip(route) else { return Err(too_few(store, quorum, 0)) };
    let mut poll = match early {
        Some(early) => early.poll,
        None => replicas.start_poll(lock, token, ends, route),
    };
    if target.token_is_new {
        poll.token_is_new();
    }
    let mut seen = ReplicaAcks::Unknown;
    let (mut confirming, mut action) = QuorumConfirmation::new(quorum, time, Instant::now());
    loop {
        let until = match action {
            Action::Ask { doubtful, until } => {
                poll.ask(doubtful);
                // The answers decide what comes next. For a short timer, tokio would have to wake its driver.
                let now = Instant::now();
                let pause = if !doubtful && poll.only_waits(after(now, FOR_ANSWERS)) { FOR_ANSWERS } else { PAUSES.1 };
                until.max(after(now, pause)).min(confirming.time.limit)
            }
            Action::Listen { until } => until,
            Action::Reached { needed } => return Ok(Ok(SeenLease::new(ends, poll.lease_seen(needed)))),
            Action::NotReached => return Ok(Err(seen)),
            Action::Impossible { replicas } => return Err(too_few(store, quorum, replicas)),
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

fn too_few(store: &dyn Store, quorum: Quorum, replicas: usize) -> Error {
    let store = store.address().to_owned();
    match quorum {
        Quorum::AtLeast(wanted) if replicas > 0 => Invalid::TooFewReplicas { store, wanted: wanted.get(), replicas }.into(),
        _ => Invalid::NoReplicas { store }.into(),
    }
}

#[cfg(test)]
mod tests;
