//! Decides which calls compute, as functions of (event, now).
//!
//! A free thread goes to the tenant that has had the least time, and within that tenant to such a guest. The guest's [`Queue`]
//! chooses the call. A *turn* lasts until the call waits, or until its epoch ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::estimates::count;
use self::queue::{Order, Queue};

mod estimates;
mod queue;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

/// The time since any fixed moment.
pub(super) type Time = Duration;

/// A turn of this length is blocked in a function of the host, and no longer counts.
const BLOCKED: Duration = Duration::from_millis(15);

/// A turn is withdrawn if its call does not begin within this time. Its task may be behind a blocked one.
const UNCLAIMED: Duration = Duration::from_millis(100);

/// How much time a quiet tenant or guest can save up.
const SAVED: Duration = Duration::from_millis(10);

/// How far a guest can get ahead of its tenant's other guests in order to end a call.
const LEAD: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GuestId {
    pub(super) tenant: u64,
    pub(super) number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId {
    guest: GuestId,
    number: u64,
}

/// What is known of a call when it arrives.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Terms {
    /// The time until its deadline.
    pub(super) limit: Option<Duration>,
    /// Nothing of it has run, and nothing is lost with it.
    pub(super) is_refusable: bool,
    /// Others may wait for it.
    pub(super) is_urgent: bool,
}

/// What a call is to do when its task is polled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    Wait,
    Compute,
    Refused,
}

/// What a call has done in a turn.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub(super) used: Duration,
    pub(super) is_urgent: bool,
    /// The present quota of its tenant.
    pub(super) cores: Option<f64>,
}

#[derive(Debug, Default)]
struct Call {
    terms: Terms,
    arrived: Time,
    /// When its present state began.
    since: Time,
    used: Duration,
    queued: Duration,
    idle: Duration,
    /// The order that gave it its last turn, and that order's weight.
    chosen_by: Option<(Order, u32)>,
    /// Whether it got that turn as the first in line.
    is_first: bool,
    is_begun: bool,
    /// Its wait for the host has just ended, so it may have got a lock.
    was_woken: bool,
}

impl Call {
    fn deadline(&self) -> Option<Time> {
        self.terms.limit.map(|limit| self.arrived + limit)
    }
}

/// The state of a call that is in no queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    Granted,
    Computing { is_woken: bool },
    Paused,
    Refused,
}

/// What a tenant can have at once.
#[derive(Debug, Clone, Copy, Default)]
struct Share {
    cores: f64,
    threads: usize,
}

impl Share {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is at most `threads`")]
    fn of(quota: Option<f64>, threads: usize) -> Self {
        let cores = quota.unwrap_or(f64::MAX).min(count(threads).into());
        Self { cores, threads: cores.ceil() as usize }
    }
}

#[derive(Debug, Default)]
struct Tenant {
    share: Share,
    served: Duration,
    /// Its last turn hardly used the processor, so it needs more threads than cores.
    blocks: bool,
    /// The time that each has had, and its calls.
    guests: BTreeMap<GuestId, (Duration, Box<Queue>)>,
    /// The most time that a guest had when it got a turn.
    level: Duration,
    /// The calls that have a turn, or pause before it.
    active: BTreeSet<CallId>,
    /// Those whose pause is over.
    resumed: BTreeSet<CallId>,
}

impl Tenant {
    fn has_queued(&self) -> bool {
        self.guests.values().any(|(_, queue)| !queue.is_empty())
    }

    fn wants_thread(&self) -> bool {
        !self.resumed.is_empty() || ((self.blocks || self.active.len() < self.share.threads) && self.has_queued())
    }

    fn pop(&mut self, now: Time) -> Option<(CallId, Call)> {
        let rank = |(served, queue): &(Duration, Box<Queue>)| served.saturating_sub(queue.at_stake().min(LEAD));
        let (&guest, next) = self.guests.iter_mut().filter(|(_, it)| !it.1.is_empty()).min_by_key(|(_, it)| rank(it))?;
        self.level = self.level.max(rank(next));
        let (served, queue) = next;
        *served = self.level.saturating_sub(SAVED).max(*served);
        queue.advance(now);
        queue.pop(self.share).map(|(number, call)| (CallId { guest, number }, call))
    }
}

/// After each event, ask [`Rules::grant`] until it has no call.
#[derive(Debug, Default)]
pub(super) struct Rules {
    threads: usize,
    tenants: BTreeMap<u64, Tenant>,
    /// The tenants that may have a call which waits for a thread.
    waiting: BTreeSet<u64>,
    /// The most time that a tenant had when it got a turn.
    level: Duration,
    calls: BTreeMap<CallId, (State, Call)>,
    /// The calls that have a thread, and when they lose it.
    turns: BTreeMap<CallId, Time>,
    arrivals: u64,
}

impl Rules {
    pub(super) fn new(threads: usize) -> Self {
        Self { threads, ..Self::default() }
    }

    /// Whether a new call with this time limit would start too late.
    pub(super) fn refuses(&mut self, guest: GuestId, limit: Duration, now: Time) -> bool {
        self.queue(guest, now).is_some_and(|(queue, share)| queue.refuses(limit, share))
    }

    pub(super) fn arrive(&mut self, guest: GuestId, terms: Terms, cores: Option<f64>, now: Time) -> CallId {
        let tenant = self.tenants.entry(guest.tenant).or_default();
        tenant.share = Share::of(cores, self.threads);
        tenant.guests.entry(guest).or_default();
        self.arrivals += 1;
        let id = CallId { guest, number: self.arrivals };
        self.enqueue(id, Call { terms, arrived: now, ..Call::default() }, now);
        id
    }

    /// Gives a free thread to a call, whose task has to be woken.
    pub(super) fn grant(&mut self, now: Time) -> Option<CallId> {
        if self.turns.len() >= self.threads {
            return None;
        }
        let waiting = self.waiting.iter().filter_map(|number| self.tenants.get_key_value(number));
        let (&number, _) = waiting.filter(|(_, tenant)| tenant.wants_thread()).min_by_key(|(_, tenant)| tenant.served)?;
        let tenant = self.tenants.get_mut(&number)?;
        self.level = self.level.max(tenant.served);
        tenant.served = tenant.served.max(self.level.saturating_sub(SAVED));
        let (id, call) = match tenant.resumed.pop_first() {
            Some(id) => (id, self.calls.remove(&id)?.1),
            None => tenant.pop(now)?,
        };
        tenant.active.insert(id);
        self.calls.insert(id, (State::Granted, Call { since: now, ..call }));
        self.turns.insert(id, now + UNCLAIMED);
        Some(id)
    }

    /// The task of a call asks for its turn. That also ends a pause.
    pub(super) fn claim(&mut self, id: CallId, now: Time) -> Answer {
        match self.calls.get_mut(&id) {
            Some((state @ State::Granted, call)) => {
                (*state, call.since) = (State::Computing { is_woken: false }, now);
                self.turns.insert(id, now + BLOCKED);
                return Answer::Compute;
            }
            Some((State::Refused, _)) => return Answer::Refused,
            Some((State::Paused, _)) => {
                self.tenants.entry(id.guest.tenant).or_default().resumed.insert(id);
                self.waiting.insert(id.guest.tenant);
            }
            // Its turn may have been withdrawn.
            _ => self.wake(id, now),
        }
        Answer::Wait
    }

    /// A call puts its turn off until its tenant is within its cores. Only other tenants get the thread meanwhile.
    pub(super) fn pause(&mut self, id: CallId) {
        // Otherwise all its calls would leave their queues, only to pause.
        self.tenants.entry(id.guest.tenant).or_default().blocks = false;
        self.turns.remove(&id);
        self.calls.entry(id).and_modify(|(state, _)| *state = State::Paused);
    }

    /// A call can go on.
    pub(super) fn wake(&mut self, id: CallId, now: Time) {
        match self.calls.get_mut(&id) {
            Some((State::Computing { is_woken }, _)) => *is_woken = true,
            Some((State::Idle, _)) => {
                let Some((_, mut call)) = self.calls.remove(&id) else { return };
                if !call.used.is_zero() {
                    call.idle += now.saturating_sub(call.since);
                    call.was_woken = true;
                }
                self.enqueue(id, call, now);
            }
            _ => {}
        }
    }

    pub(super) fn end_turn(&mut self, id: CallId, turn: Turn, now: Time) {
        self.release(id);
        let Some(((state, mut call), tenant)) = self.calls.remove(&id).zip(self.tenants.get_mut(&id.guest.tenant)) else {
            return;
        };
        tenant.share = Share::of(turn.cores, self.threads);
        // A function that blocks takes the thread from others too. A long stall is more likely that of the machine.
        let taken = now.saturating_sub(call.since).min(BLOCKED).max(turn.used);
        tenant.served += taken;
        tenant.blocks = taken > turn.used * 8;
        if let Some((served, queue)) = tenant.guests.get_mut(&id.guest) {
            *served += taken;
            queue.charge(&mut call, turn.used);
        }
        call.was_woken = false;
        call.terms = Terms { is_refusable: false, is_urgent: turn.is_urgent, ..call.terms };
        if state == (State::Computing { is_woken: true }) {
            call.is_begun |= call.is_first;
            self.enqueue(id, call, now);
        } else {
            self.calls.insert(id, (State::Idle, Call { since: now, ..call }));
        }
    }

    /// A call is gone, in any state.
    pub(super) fn leave(&mut self, id: CallId, has_finished: bool, now: Time) {
        self.release(id);
        let call = self.calls.remove(&id);
        let Some((queue, share)) = self.queue(id.guest, now) else { return };
        match call.or_else(|| Some((State::Idle, queue.remove(id.number)?))) {
            None | Some((State::Refused, _)) => {}
            Some((_, call)) if has_finished => queue.finished(&call),
            Some((_, call)) => queue.lost(&call, share),
        }
    }

    /// A guest is gone, after all its calls.
    pub(super) fn forget(&mut self, guest: GuestId) {
        let guests = &mut self.tenants.entry(guest.tenant).or_default().guests;
        guests.remove(&guest);
        if guests.is_empty() {
            self.tenants.remove(&guest.tenant);
        }
    }

    pub(super) fn needs_ticks(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Time has passed. Returns the calls that are refused now, whose tasks have to be woken.
    pub(super) fn tick(&mut self, now: Time) -> Vec<CallId> {
        while let Some((&id, _)) = self.turns.iter().find(|(_, end)| now > **end) {
            self.release(id);
            if let Some((state @ State::Granted, _)) = self.calls.get_mut(&id) {
                *state = State::Idle;
            }
        }
        let mut refused = Vec::new();
        self.waiting.retain(|tenant| {
            let Some(tenant) = self.tenants.get_mut(tenant) else { return false };
            for (&guest, (_, queue)) in &mut tenant.guests {
                queue.advance(now);
                while let Some((number, call)) = queue.pop_refused(tenant.share) {
                    self.calls.insert(CallId { guest, number }, (State::Refused, call));
                    refused.push(CallId { guest, number });
                }
            }
            tenant.has_queued() || !tenant.resumed.is_empty()
        });
        refused
    }

    fn queue(&mut self, guest: GuestId, now: Time) -> Option<(&mut Queue, Share)> {
        let tenant = self.tenants.get_mut(&guest.tenant)?;
        let (_, queue) = tenant.guests.get_mut(&guest)?;
        queue.advance(now);
        Some((queue, tenant.share))
    }

    fn enqueue(&mut self, id: CallId, call: Call, now: Time) {
        if let Some((queue, share)) = self.queue(id.guest, now) {
            queue.push(id.number, call, share);
            self.waiting.insert(id.guest.tenant);
        }
    }

    fn release(&mut self, id: CallId) {
        self.turns.remove(&id);
        if let Some(tenant) = self.tenants.get_mut(&id.guest.tenant) {
            tenant.active.remove(&id);
            tenant.resumed.remove(&id);
        }
    }
}
