//! Confirms that enough replicas hold a lock. The rules are a state machine without clock, store or tasks, and [`confirm`]
//! performs them.
//!
//! A lock of kind quorum is set on the primary like any other. Then every replica is asked until enough of them hold it. A write
//! reaches the replicas within about one round trip, so the first requests follow each other at once, and later ones after
//! growing pauses. It ends when the quorum is reached, or when the wait or the lease is over: the lease counts from before the
//! acquire, and includes the time for this.

use std::num::NonZeroU32;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::clock::{Wait, after};
use crate::error::{Error, Invalid};
use crate::names::LockKeys;
use crate::store::{LeaseStatus, ReplicaAcks, Route, Store, Token};

/// How many replicas have to hold a lock of kind quorum, besides the primary.
///
/// Only replicas in service count, according to the servers: not those that the other nodes of a cluster have given up, nor,
/// without a cluster, those that have lost their connection to the primary. Until the servers notice that one is gone, it counts
/// as a replica that does not hold the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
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
    /// Enough of them hold the lock.
    Reached,
    /// Too few held the lock before the time was up, or there is another primary by now.
    NotReached,
    /// There are too few replicas, so they never can.
    Impossible { replicas: usize },
}

/// The confirmation of a lock, under way.
#[derive(Debug)]
pub(super) struct QuorumConfirmation {
    quorum: Quorum,
    /// When the time is up.
    limit: Instant,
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
    /// A confirmation that begins at `now` and has until `limit`. Its first action is to ask.
    pub(super) fn new(quorum: Quorum, limit: Instant, now: Instant) -> (Self, Action) {
        let eager = (after(now, EAGER.0), EAGER.1);
        let mut confirming = Self { quorum, limit, eager, next: now, pause: PAUSES.0, doubtful: false };
        let action = confirming.ask(now);
        (confirming, action)
    }

    /// What to do after `event`.
    pub(super) fn step(&mut self, event: Event, now: Instant) -> Action {
        match event {
            Event::Acks(ReplicaAcks::Moved) => Action::NotReached,
            Event::Acks(ReplicaAcks::Counted { replicas, holding, .. })
                if self.is_enough(replicas, holding) && now < self.limit =>
            {
                Action::Reached
            }
            Event::Acks(ReplicaAcks::Counted { most, fresh: true, .. }) if most < self.quorum.needed(0) => {
                Action::Impossible { replicas: most }
            }
            _ if now >= self.limit => Action::NotReached,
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
        self.next = after(now, self.pause).min(self.limit);
        self.pause = PAUSES.1.min(self.pause * 2);
        Action::Ask { doubtful: self.doubtful, until: self.next }
    }
}

/// Until when to confirm a lock that was just acquired, and whose lease ends at `ends`. A caller that does not wait, or not much
/// longer, still allows time for it, as it nearly always takes one round trip.
pub(super) fn confirm_deadline(wait: Wait, deadline: Option<Instant>, ends: Option<Instant>, now: Instant) -> Instant {
    let half = |most: Duration| {
        let left = ends.map_or(most, |end| end.saturating_duration_since(now) / 2);
        after(now, left.min(most))
    };
    let until = match (wait, deadline) {
        (Wait::None, _) => Some(half(Duration::from_secs(1))),
        (_, Some(deadline)) => Some(deadline.max(half(Duration::from_millis(100)))),
        (_, None) => None,
    };
    match (until, ends) {
        (Some(until), Some(end)) => until.min(end),
        (Some(until), None) => until,
        (None, Some(end)) => end,
        (None, None) => after(now, Duration::MAX),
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
}

/// The route of a request that is sent now, if replicas are to be asked about it.
pub(super) fn route(store: &dyn Store, lock: &LockKeys, quorum: Option<Quorum>) -> Option<Route> {
    quorum.and_then(|_| Some(store.replicas()?.route(lock)))
}

/// Asks the replicas until `limit` whether they hold the lock for `token`, until about `ends`. False if too few do, or if they do
/// not answer. True without asking for a lock that is not of kind quorum.
pub(super) async fn confirm(
    target: ConfirmTarget<'_>,
    token: &Token,
    ends: Option<Instant>,
    limit: Instant,
) -> Result<bool, Error> {
    let ConfirmTarget { store, lock, quorum: Some(quorum), .. } = target else { return Ok(true) };
    let mut seen = poll_replicas(target, quorum, token, ends, limit).await?;
    if seen == Err(ReplicaAcks::Moved) {
        // A node of a cluster may have redirected the request, or it was sent again on another connection. The present primary
        // knows whether it has the lock.
        let target = ConfirmTarget { route: route(store, lock, Some(quorum)), ..target };
        if let Ok(Ok(LeaseStatus::Left(_) | LeaseStatus::Unlimited)) = timeout_at(limit, store.holding(lock, token)).await {
            seen = poll_replicas(target, quorum, token, ends, limit).await?;
        }
    }
    if let Err(seen) = seen {
        tracing::warn!(tenant = target.tenant, lock = lock.name(), ?quorum, ?seen, "too few replicas hold it");
    }
    Ok(seen.is_ok())
}

/// Asks the replicas of the server that had the request. If too few hold it, returns the last answer.
async fn poll_replicas(
    target: ConfirmTarget<'_>,
    quorum: Quorum,
    token: &Token,
    ends: Option<Instant>,
    limit: Instant,
) -> Result<Result<(), ReplicaAcks>, Error> {
    let ConfirmTarget { store, lock, route, .. } = target;
    let Some((replicas, route)) = store.replicas().zip(route) else { return Err(too_few(store, quorum, 0)) };
    let mut poll = replicas.survey(lock, token, ends, route);
    let mut seen = ReplicaAcks::Unknown;
    let (mut confirming, mut action) = QuorumConfirmation::new(quorum, limit, Instant::now());
    loop {
        let until = match action {
            Action::Ask { doubtful, until } => {
                poll.ask(doubtful);
                // The answers decide what comes next. For a short timer, tokio would have to wake its driver.
                let now = Instant::now();
                let pause = if !doubtful && poll.only_waits(after(now, FOR_ANSWERS)) { FOR_ANSWERS } else { PAUSES.1 };
                until.max(after(now, pause)).min(limit)
            }
            Action::Listen { until } => until,
            Action::Reached => return Ok(Ok(())),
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
