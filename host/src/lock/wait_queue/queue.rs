//! The queue of the waiters for one lock in this process, as rules without clock, store or tasks.
//!
//! Only the first waiter asks the store, so a lock costs one waiting request at a time, however many wait. It asks in case no
//! notification arrives, and that takes and keeps a place in the store's queue. A fair waiter has a place of its own from the
//! beginning. The others share one: a holder in this process hands the lock to the first of them in the request that releases it,
//! but at most [`MAX_HANDOFFS`] times in a row while other processes wait. That request also gives the waiter its full lease.
//! A waiter that may have a full lease is always the first one. Nobody would ask for it otherwise, and it would block the lock.
//!
//! A lock with several holders is granted by the store alone. The first [`PLACES`] waiters have places in the store's queue, and
//! the others have none: when a waiter gets the lock or leaves, the next one takes a place. Attempts that are under way count
//! among the first. If they have all places, the first waiter asks without taking one.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::direct_attempts::DirectAttempts;
use super::poll_timer::PollTimer;
use crate::clock::{Millis, after};
use crate::error::Error;
use crate::lock::WaitReason;
use crate::names::LockKeys;
use crate::store::{AcquireRequest, Attempt, Notification, QueueMode, Release, ReleaseOutcome, Token};

/// A queue of local waiters. `R` is the channel that wakes a waiter.
#[derive(Debug)]
pub(super) struct WaitQueue<R> {
    waiters: VecDeque<Waiter<R>>,
    next_id: u64,
    /// The token with which this process holds the lock, as far as it knows.
    held: Option<Token>,
    /// Attempts under way whose callers have not joined the queue.
    attempts: DirectAttempts,
    /// How often in a row the lock was handed to the next local waiter.
    handoffs: u32,
    /// The woken waiters that may have a full lease, until they are polled.
    unaccepted: Vec<Token>,
    /// The latest answered request: when it was sent, and the last fence that the store had given.
    ///
    /// The notification of a grant does not say when it was made. So a grant counts from when the last request was sent that did not
    /// know of it yet: the store answers each request with the last fence that it gave, and a grant with a larger fence was made
    /// later. No clock of the store is trusted.
    last_fence: Option<(Instant, u64)>,
    timer: PollTimer,
    /// The last error, if the store has not answered since.
    last_error: Option<Error>,
    /// The store has answered that others hold the lock.
    is_busy: bool,
}

/// What a waiter learns when it is woken.
#[derive(Debug, Clone)]
pub(in crate::lock) enum Wakeup {
    /// It has the lock, for `left` from some time after `sent`. The grant has yet to be confirmed, unless it was made in full.
    Granted { fence: u64, sent: Instant, left: Duration },
    /// A holder in this process has given it the lock, for its full lease from some time after `sent`.
    HandedOff { fence: u64, sent: Instant },
    /// Its token may block the lock, because it cannot be first. It has to begin again with a new one.
    TakenBack,
    /// It may have the lock, and has to ask the store.
    AskAgain,
    /// It does not get the lock.
    Failed(Error),
}

/// What to do next for the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum QueueAction {
    /// Ask the store on behalf of a waiter.
    Ask { id: WaiterId, lock: LockKeys, request: AcquireRequest, queueing: QueueMode },
    /// Nothing until then, or until the queue changes.
    Sleep { until: Instant },
    /// Nothing, as there are no waiters.
    Idle,
}

impl<R> WaitQueue<R> {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            waiters: VecDeque::new(),
            next_id: 0,
            held: None,
            attempts: DirectAttempts::default(),
            handoffs: 0,
            unaccepted: Vec::new(),
            last_fence: None,
            timer: PollTimer::new(now),
            last_error: None,
            is_busy: false,
        }
    }

    /// Whether the queue can be forgotten without losing anything.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_occupied() && self.unaccepted.is_empty()
    }

    /// Whether there are no waiters.
    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Whether a new caller that is not fair need not ask the store: this process holds the lock, or asks already.
    pub(super) fn is_occupied(&self) -> bool {
        self.held.is_some() || self.has_waiters()
    }

    /// Whether as many callers as there are `places` want the lock, in the queue or before they join it.
    pub(super) fn is_full(&self, places: usize) -> bool {
        self.waiters.len() + self.attempts.len() >= places
    }

    /// Whether any caller wants the lock, in the queue or before it joins.
    fn has_waiters(&self) -> bool {
        !self.waiters.is_empty() || !self.attempts.is_empty()
    }

    /// Leaves the queue, from any position. Returns whether the store may know of the waiter; `None` for one that was woken
    /// before.
    pub(super) fn leave(&mut self, id: WaiterId, now: Instant) -> Option<bool> {
        let waiter = self.take_out(id, now)?;
        if waiter.full_lease == FullLease::Offered {
            // The store has to remember for long that this token has left, because the offer may arrive late.
            waiter.request.token.mark_stray_request();
        }
        Some(waiter.position != QueuePosition::NotAsked)
    }

    /// Forgets a woken waiter that is polled or dropped. Returns whether it may have a full lease.
    pub(super) fn accept(&mut self, token: &Token) -> bool {
        self.unaccepted.extract_if(.., |woken| woken == token).count() > 0
    }

    /// Forgets a caller that nobody polls. Returns whether the store may know of it; `None` if it is no waiter.
    pub(super) fn withdraw(&mut self, token: &Token, now: Instant) -> Option<bool> {
        self.attempts.end(token);
        self.accept(token);
        let id = self.waiters.iter().find(|waiter| waiter.request.token == *token)?.id;
        self.leave(id, now)
    }

    /// The channel of the first waiter.
    pub(super) fn first(&self) -> Option<&R> {
        self.waiters.front().map(|first| &first.reply)
    }

    /// Records the token with which this process holds the lock, so that others need not ask.
    pub(super) fn mark_held(&mut self, token: Token) {
        self.held = Some(token);
    }

    /// Records that this token no longer holds the lock. Returns whether it did.
    pub(super) fn mark_released(&mut self, token: &Token, now: Instant) -> bool {
        let held = self.held.take_if(|held| held == token).is_some();
        // No release will hand the lock on. The store hands on a lock with several holders: a request beside its notification
        // would have the store count a fence that the waiter never learns of.
        if held && self.waiters.front().is_some_and(|first| first.lock.share().is_alone()) {
            self.timer.poll_now(now);
        }
        held
    }

    /// The last error, if the store has not answered since.
    pub(super) fn last_error(&self) -> Option<&Error> {
        self.last_error.as_ref()
    }

    /// Records an answer to a request of `sent`: others hold the lock.
    pub(super) fn record_busy(&mut self, lease_left: Option<Duration>, fence: u64, sent: Instant, now: Instant) {
        self.last_error = None;
        self.is_busy = true;
        if self.last_fence.is_none_or(|(latest, _)| latest <= sent) {
            self.last_fence = Some((sent, fence));
        }
        self.timer.on_answer(lease_left, now);
    }

    /// Records a failure that may pass.
    pub(super) fn record_failure(&mut self, error: Error, now: Instant, random: u64) {
        self.last_error = Some(error);
        self.timer.on_failure(now, random);
    }

    /// Records that listening for grants begins.
    pub(super) fn begin_listening(&mut self, now: Instant) {
        if let Some(first) = self.waiters.front() {
            self.timer.begin_listening(first.poll_interval, now);
        }
    }

    /// Records whether grants are received from now on.
    pub(super) fn set_listening(&mut self, listening: bool, now: Instant) {
        self.timer.set_listening(listening, now);
    }

    /// Whether grants are received.
    pub(super) fn is_listening(&self) -> bool {
        self.timer.is_listening()
    }

    /// The token of a waiter that had a place before its latest request, so that a notification should announce its turn.
    pub(super) fn expects_notification(&mut self, id: WaiterId) -> Option<Token> {
        let waiter = self.waiter(id).filter(|waiter| waiter.requests > 1 && !waiter.offered)?;
        Some(waiter.request.token.clone())
    }

    /// Handles the answer to the [`QueueAction::Ask`] of `sent`. Returns the waiter to wake.
    pub(super) fn on_answer(&mut self, id: WaiterId, answer: Attempt, sent: Instant, now: Instant) -> Option<(R, Wakeup)> {
        match answer {
            Attempt::Busy { lease_left, fence } => {
                self.record_busy(lease_left, fence, sent, now);
                let place_ttl =
                    self.waiter(id).filter(|waiter| waiter.position != QueuePosition::Polled).map(|waiter| waiter.request.kept);
                if let Some(place_ttl) = place_ttl {
                    self.extend_places(id, sent, place_ttl.duration(), now);
                }
                None
            }
            Attempt::Acquired { fence } => {
                self.last_error = None;
                // A waiter that has left settles this itself.
                let waiter = self.remove(id, now)?;
                self.handoffs = 0;
                Some(self.grant(waiter, fence, sent))
            }
        }
    }

    /// Handles a request that failed. It is repeated if the error may pass.
    pub(super) fn on_failure(
        &mut self,
        id: WaiterId,
        error: Error,
        passing: bool,
        now: Instant,
        random: u64,
    ) -> Option<(R, Wakeup)> {
        if passing {
            self.record_failure(error, now, random);
            if let Some(waiter) = self.waiter(id) {
                // The request may not have reached the store.
                waiter.position = QueuePosition::Uncertain;
            }
            return None;
        }
        self.remove(id, now).map(|waiter| (waiter.reply, Wakeup::Failed(error)))
    }

    /// Handles a notification of the store. Returns the waiter to wake.
    pub(super) fn on_notification(&mut self, notification: Notification, now: Instant) -> Option<(R, Wakeup)> {
        let (token, fence) = match notification {
            Notification::Granted { token, fence, .. } => (token, fence),
            Notification::Called(_) | Notification::SteppedBack => return None,
            Notification::Doubt => {
                self.timer.poll_now(now);
                self.attempts.mark_uncertain(now);
                self.mark_places_uncertain(None);
                return None;
            }
        };
        let Some(id) = self.waiters.iter().find(|waiter| waiter.request.token == token).map(|waiter| waiter.id) else {
            self.attempts.on_grant(&token, fence);
            return None;
        };
        let waiter = self.remove(id, now)?;
        let left = waiter.request.granted().duration();
        self.handoffs = 0;
        Some(match self.last_fence {
            Some((sent, before)) if fence > before && now.saturating_duration_since(sent) < left => {
                self.grant(waiter, fence, sent)
            }
            _ => (waiter.reply, Wakeup::AskAgain),
        })
    }

    /// Removes all waiters, when the queue ends. Each has to ask the store itself.
    pub(super) fn drain_replies(&mut self, now: Instant) -> Vec<R> {
        std::iter::from_fn(|| self.remove(self.waiters.front()?.id, now)).map(|waiter| waiter.reply).collect()
    }

    fn waiter(&mut self, id: WaiterId) -> Option<&mut Waiter<R>> {
        self.index_of(id).and_then(|at| self.waiters.get_mut(at))
    }

    fn index_of(&self, id: WaiterId) -> Option<usize> {
        self.waiters.binary_search_by_key(&id, |waiter| waiter.id).ok()
    }

    /// Removes a waiter that is about to be woken.
    fn remove(&mut self, id: WaiterId, now: Instant) -> Option<Waiter<R>> {
        let waiter = self.take_out(id, now)?;
        if waiter.full_lease == FullLease::Offered {
            self.unaccepted.push(waiter.request.token.clone());
        }
        Some(waiter)
    }

    /// Records that a waiter, and so this process, has the lock.
    fn grant(&mut self, waiter: Waiter<R>, fence: u64, sent: Instant) -> (R, Wakeup) {
        let left = waiter.request.granted().duration();
        self.held = Some(waiter.request.token);
        (waiter.reply, Wakeup::Granted { fence, sent, left })
    }

    /// Takes a waiter out of the queue, and restarts the timer if another one is first then.
    fn take_out(&mut self, id: WaiterId, now: Instant) -> Option<Waiter<R>> {
        let at = self.index_of(id)?;
        let waiter = self.waiters.remove(at)?;
        if let Some(first) = self.waiters.front().filter(|_| at == 0) {
            self.timer.restart(first.poll_interval, now);
        }
        Some(waiter)
    }

    /// What to do now. `random` shortens the poll interval.
    pub(super) fn next_action(&mut self, now: Instant, random: u64) -> QueueAction {
        let Some(first) = self.waiters.front() else { return QueueAction::Idle };
        let may_queue = self.timer.may_queue(now);
        // Fair waiters came before any caller that comes now.
        let has_yet_to_poll = first.position != QueuePosition::Polled && self.is_crowded_out(now);
        let without_place = has_yet_to_poll.then_some(0).or_else(|| self.first_without_place(now)).filter(|_| may_queue);
        let wait_until = without_place.and_then(|at| self.waiters.get(at)).and_then(|waiter| self.may_ask_from(waiter, now));
        let has_asked = matches!(first.position, QueuePosition::Queued | QueuePosition::Polled);
        let first_has_no_place = !has_asked && !first.offered && self.held.is_none() && may_queue;
        let at = match (without_place, wait_until) {
            (Some(at), None) => at,
            (Some(0), Some(until)) => return QueueAction::Sleep { until },
            _ if first_has_no_place || self.timer.is_due(now) => 0,
            (_, until) => {
                let due = self.timer.due(now);
                return QueueAction::Sleep { until: until.map_or(due, |until| until.min(due)) };
            }
        };
        self.ask(at, now, random)
    }

    /// What to do while requests are under way: ask for waiters that should have a place and were never sent to the store. The
    /// store may receive a request for any other waiter twice, and a waiter behind such a one must not overtake it.
    pub(super) fn next_action_while_asking(&mut self, now: Instant, random: u64) -> QueueAction {
        let Some(at) = self.first_without_place(now).filter(|_| self.timer.may_queue(now)) else { return QueueAction::Idle };
        let may_ask = |waiter: &Waiter<R>| waiter.position == QueuePosition::NotAsked && self.may_ask_from(waiter, now).is_none();
        if self.waiters.get(at).is_some_and(may_ask) { self.ask(at, now, random) } else { QueueAction::Idle }
    }

    /// The first waiter that should have a place of its own, and is not known to have one.
    fn first_without_place(&self, now: Instant) -> Option<usize> {
        let without_place = |(before, waiter): (usize, &Waiter<R>)| !waiter.is_queued() && self.has_room_for(waiter, before, now);
        self.waiters.iter().enumerate().position(without_place)
    }

    /// Whether a waiter should have a place of its own, behind this many waiters and the earlier attempts. An attempt counts only
    /// for as long as a place is kept, because nobody may poll it.
    fn has_room_for(&self, waiter: &Waiter<R>, before: usize, now: Instant) -> bool {
        let attempts = || self.attempts.count_before(waiter.id, waiter.request.kept.duration(), now);
        // Most of a crowd is too far back anyway, which saves the count.
        waiter.may_have_place(before) && waiter.may_have_place(before + attempts())
    }

    /// Whether attempts leave no place for the first waiter.
    fn is_crowded_out(&self, now: Instant) -> bool {
        self.waiters.front().is_some_and(|first| first.fair && !first.is_queued() && !self.has_room_for(first, 0, now))
    }

    fn ask(&mut self, at: usize, now: Instant, random: u64) -> QueueAction {
        let joins = at > 0 || !self.is_crowded_out(now);
        let Some(waiter) = self.waiters.get_mut(at) else { return QueueAction::Idle };
        waiter.position = if joins { QueuePosition::Queued } else { QueuePosition::Polled };
        waiter.requests = waiter.requests.saturating_add((joins && self.timer.is_listening()).into());
        let (id, lock, request) = (waiter.id, waiter.lock.clone(), waiter.request.clone());
        let queueing = QueueMode { joins, fair: waiter.fair, brief: true };
        self.timer.ask(waiter.poll_interval, now, random);
        QueueAction::Ask { id, lock, request, queueing }
    }

    /// Records an attempt whose caller has not joined the queue.
    pub(super) fn begin_attempt(&mut self, token: Token, now: Instant) {
        let id = self.new_id();
        self.attempts.begin(token, id, now);
    }

    /// Records that such an attempt has ended.
    pub(super) fn end_attempt(&mut self, token: &Token) {
        self.attempts.end(token);
    }

    /// Adds a waiter behind all who came before. An attempt counts from when it began. Returns the waiter to wake, if its grant
    /// arrived before it joined.
    pub(super) fn join(&mut self, mut arrival: NewWaiter<R>, now: Instant) -> (WaiterId, Option<(R, Wakeup)>) {
        let attempt = self.attempts.take(&arrival.request.token);
        let stays_first = self.waiters.front().filter(|first| first.full_lease == FullLease::Offered).map(|first| first.id);
        let id = attempt.map(|attempt| attempt.id).filter(|id| Some(*id) > stays_first).unwrap_or_else(|| self.new_id());
        if arrival.full_lease == FullLease::Offered && self.waiters.front().is_some_and(|first| first.id < id) {
            return (id, Some((arrival.reply, Wakeup::TakenBack)));
        }
        if self.waiters.is_empty() {
            self.timer.restart(arrival.poll_interval, now);
        }
        let (token, place_ttl) = (arrival.request.token.clone(), arrival.request.kept);
        let since = attempt.and_then(|attempt| attempt.certain_since).filter(|_| arrival.queued);
        arrival.queued = since.is_some();
        let at = self.waiters.partition_point(|waiter| waiter.id < id);
        self.waiters.insert(at, Waiter::new(id, arrival));
        if let Some(since) = since {
            self.extend_places(id, since, place_ttl.duration(), now);
        }
        let early = attempt.and_then(|attempt| attempt.granted);
        (id, early.and_then(|fence| self.on_notification(Notification::Granted { token, fence, in_full: false }, now)))
    }

    /// Records an answer to an attempt outside the queue: others hold the lock.
    pub(super) fn record_busy_attempt(
        &mut self,
        token: &Token,
        lease_left: Option<Duration>,
        fence: u64,
        sent: Instant,
        now: Instant,
    ) {
        self.attempts.on_answer(token);
        self.record_busy(lease_left, fence, sent, now);
    }

    /// Until when a waiter does not ask for its place, because an attempt that began before it is still under way. That is one
    /// interval at most, as the attempt may not be polled.
    fn may_ask_from(&self, waiter: &Waiter<R>, now: Instant) -> Option<Instant> {
        let before = self.attempts.began_before(waiter.id)?;
        Some(after(before, waiter.poll_interval.duration())).filter(|until| *until > now)
    }

    fn new_id(&mut self) -> WaiterId {
        let id = WaiterId(self.next_id);
        self.next_id += 1;
        id
    }

    /// Handles an answer to a request of `sent` that kept this waiter's place in the store's queue. That keeps the other places
    /// too, if they still exist. Places are kept for a while from when the store did the last request of their process. They can
    /// be lost without a notification, for example while the server stood still.
    fn extend_places(&mut self, id: WaiterId, sent: Instant, place_ttl: Duration, now: Instant) {
        if self.timer.extend_places(sent, place_ttl, now) {
            // Places that were asked for later were asked for after the others were lost.
            self.attempts.mark_uncertain(now.checked_sub(place_ttl).unwrap_or(now));
            self.mark_places_uncertain(Some(id));
        }
    }

    /// Marks all places in the store's queue as uncertain, except that of this waiter.
    fn mark_places_uncertain(&mut self, except: Option<WaiterId>) {
        for waiter in self.waiters.iter_mut().filter(|waiter| Some(waiter.id) != except && waiter.is_queued()) {
            waiter.position = QueuePosition::Uncertain;
        }
    }

    /// Chooses the waiter to whom a holder of this process hands the lock when it releases it.
    pub(super) fn offer(&mut self) -> Option<HandoffOffer> {
        let yields = self.handoffs >= MAX_HANDOFFS;
        let first = self.waiters.front_mut().filter(|first| !first.fair && !first.offered)?;
        first.offered = true;
        if first.position == QueuePosition::NotAsked {
            first.position = QueuePosition::Uncertain;
        }
        let in_full = first.full_lease != FullLease::Never;
        if in_full {
            first.full_lease = FullLease::Offered;
        }
        Some(HandoffOffer { id: first.id, request: first.request.clone(), yields, in_full })
    }

    /// Handles the outcome of a release of `sent` with this offer; `None` if it is not known. Returns the waiter to wake.
    pub(super) fn on_handoff(
        &mut self,
        offer: &HandoffOffer,
        outcome: Option<ReleaseOutcome>,
        sent: Instant,
        now: Instant,
    ) -> Option<(R, Wakeup)> {
        let at = self.index_of(offer.id);
        match outcome {
            Some(ReleaseOutcome::Passed { fence, in_full }) => {
                // If no other process waits, none is passed over.
                self.handoffs = if offer.yields { 0 } else { self.handoffs + 1 };
                let waiter = self.remove(offer.id, now)?;
                let (reply, granted) = self.grant(waiter, fence, sent);
                return Some((reply, if in_full { Wakeup::HandedOff { fence, sent } } else { granted }));
            }
            Some(ReleaseOutcome::Now) if offer.yields => self.handoffs = 0,
            _ => self.timer.poll_now(now),
        }
        let waiter = at.and_then(|at| self.waiters.get_mut(at))?;
        waiter.offered = false;
        if offer.in_full && outcome == Some(ReleaseOutcome::Now) {
            waiter.full_lease = FullLease::Wanted;
        }
        if offer.yields {
            waiter.position = QueuePosition::Queued;
        }
        None
    }

    /// What the waiters of this process wait for; `None` if there are none.
    pub(super) fn wait_reason(&self) -> Option<WaitReason> {
        if !self.has_waiters() {
            return None;
        }
        Some(match self.last_error() {
            Some(error) => WaitReason::Store(error.clone()),
            None if self.is_busy || self.held.is_some() => WaitReason::Others,
            None => WaitReason::Silence,
        })
    }
}

/// How many waiters of a process have places in the store's queue at a time, for a lock with several holders that is not asked to
/// be fair to each. It is enough for those who are let in at once to be followed at once.
pub(in crate::lock) const PLACES: usize = 16;

/// A waiter in the queue. `R` is the channel that wakes it.
#[derive(Debug)]
struct Waiter<R> {
    id: WaiterId,
    /// The lock, in the mode that it wants.
    lock: LockKeys,
    request: AcquireRequest,
    /// It gets a place of its own in the store's queue.
    fair: bool,
    /// But only while it is among this many first waiters.
    places: usize,
    poll_interval: Millis,
    position: QueuePosition,
    /// How often it has asked for its place while grants were received.
    requests: u8,
    /// A release that hands the lock to it is under way.
    offered: bool,
    full_lease: FullLease,
    reply: R,
}

/// Whether a release gives a waiter its full lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum FullLease {
    Never,
    Wanted,
    /// A release was sent that may have done so, or may still do so.
    Offered,
}

/// What the store knows of a waiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueuePosition {
    /// No request was sent for it.
    NotAsked,
    /// A request was sent that may give it the lock or a place in the store's queue. It may have neither.
    Uncertain,
    /// A request was sent that may give it the lock, but no place.
    Polled,
    /// It has a place in the store's queue, as far as is known.
    Queued,
}

/// Identifies a waiter of a queue. Later ones are larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaiterId(pub(super) u64);

/// A waiter that is about to join.
#[derive(Debug)]
pub(super) struct NewWaiter<R> {
    pub(super) lock: LockKeys,
    pub(super) request: AcquireRequest,
    pub(super) fair: bool,
    pub(super) places: usize,
    /// The longest pause between two requests.
    pub(super) poll_interval: Millis,
    /// It has already asked the store for a place in its queue.
    pub(super) queued: bool,
    pub(super) full_lease: FullLease,
    pub(super) reply: R,
}

impl<R> Waiter<R> {
    fn new(id: WaiterId, arrival: NewWaiter<R>) -> Self {
        let NewWaiter { lock, request, fair, places, poll_interval, queued, full_lease, reply } = arrival;
        let (position, requests) = if queued { (QueuePosition::Queued, 1) } else { (QueuePosition::NotAsked, 0) };
        Self { id, lock, request, fair, places, poll_interval, position, requests, offered: false, full_lease, reply }
    }

    fn is_queued(&self) -> bool {
        self.position == QueuePosition::Queued
    }

    /// Whether it should have a place of its own, with this many waiters before it.
    fn may_have_place(&self, before: usize) -> bool {
        self.fair && before < self.places
    }
}

/// How often in a row a lock is handed on within a process while others wait.
pub(super) const MAX_HANDOFFS: u32 = 16;

/// The waiter to whom a release is to hand the lock.
#[derive(Debug, Clone)]
pub(in crate::lock) struct HandoffOffer {
    id: WaiterId,
    pub(super) request: AcquireRequest,
    pub(super) yields: bool,
    /// Whether the waiter is to get its full lease.
    pub(in crate::lock) in_full: bool,
}

impl HandoffOffer {
    /// A release of `token` that makes this offer, if there is one.
    pub(in crate::lock) fn release<'a>(
        offer: Option<&'a Self>,
        token: &'a Token,
        withdraws: Option<&'a AcquireRequest>,
    ) -> Release<'a> {
        let (next, yields) = (offer.map(|offer| &offer.request), offer.is_some_and(|offer| offer.yields));
        Release { token, withdraws, next, yields, in_full: offer.is_some_and(|offer| offer.in_full) }
    }
}
