//! Decides which calls compute, as functions of (event, now).
//!
//! A free thread goes to the tenant that has had the least time, and within that tenant to such a guest. The guest's [`Queue`]
//! chooses the call. A *turn* is one time slice: it lasts until the call waits, or until its epoch ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::orders::{Order, Place};
use self::queue::Queue;
use self::shares::{Share, Shares, Standing};
pub(super) use self::terms::Terms;
pub(crate) use self::terms::{Client, Limit, TimeLimits};

mod backlog;
mod estimates;
mod orders;
mod queue;
mod shares;
mod streams;
mod terms;
#[cfg(test)]
mod tests;

/// The time since any fixed moment.
pub(super) type Time = Duration;

/// The length of an epoch.
const SLICE: Duration = Duration::from_millis(5);

/// Ten slices. Shorter waits say nothing on a busy machine. A call on an unknown route is assumed to need this long.
const MOMENT: Duration = SLICE.saturating_mul(10);

/// Stands for the deadline of a call without one: about as long as a person waits for a page.
const PATIENCE: Duration = Duration::from_secs(3);

/// A turn that outlasts three slices is blocked in a function of the host, and no longer counts as using a thread.
const BLOCKED: Duration = SLICE.saturating_mul(3);

/// A turn is withdrawn after more than a busy kernel's delay. The call's task may be behind a blocked one.
const UNCLAIMED: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GuestId {
    pub(super) tenant: u64,
    pub(super) number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId {
    guest: GuestId,
    number: Arrival,
}

/// The number of a call. A later call has a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Arrival(u64);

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
    /// Its last turn ended with a wait for the host.
    has_waited: bool,
    queued: Duration,
    idle: Duration,
    /// Its place in the rotation. `None` puts it at the end.
    place: Option<Place>,
    /// The order that gave it its last turn, and that order's weight.
    chosen_by: Option<(Order, f64)>,
    /// The line has begun to serve it, and stays with it until it waits or ends.
    is_begun: bool,
    /// Its response has begun in the present turn.
    is_responding: bool,
    /// Its CPU time when its stream last paused. A stream that pauses has caught up, so its next part is judged like a new call.
    used_at_pause: Option<Duration>,
}

impl Call {
    /// The time limit that still applies. A handler that reads a long upload can outlive the limit for its response, and has none then.
    fn limit(&self, now: Time) -> Option<Duration> {
        self.terms.limit().filter(|limit| now <= self.arrived + *limit)
    }

    /// How long a call in a queue has waited for threads.
    fn queued(&self, now: Time) -> Duration {
        self.queued + now.saturating_sub(self.since)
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

#[derive(Debug, Default)]
struct Tenant {
    /// Its quota, or all threads.
    cores: f64,
    served: Duration,
    /// Its last turn hardly used the CPU, so it needs more threads than cores.
    blocks: bool,
    /// The time that each guest has had, and its calls.
    guests: BTreeMap<GuestId, (Duration, Box<Queue>)>,
    shares: Shares,
    /// The calls that have a turn, or pause before it.
    active: BTreeSet<CallId>,
    /// The calls whose pause is over.
    resumed: BTreeSet<CallId>,
}

impl Tenant {
    fn queues(&self) -> impl Iterator<Item = &Queue> {
        self.guests.values().map(|(_, queue)| &**queue).filter(|queue| !queue.is_empty())
    }

    fn wants_thread(&self) -> bool {
        !self.resumed.is_empty() || ((self.blocks || count(self.active.len()) < self.cores) && self.queues().next().is_some())
    }

    fn standing(&self) -> Standing {
        self.queues().map(Queue::standing).min().unwrap_or(Standing::Safe)
    }

    fn pop(&mut self, now: Time) -> Option<(CallId, Call)> {
        let waiting = self.guests.iter_mut().filter(|(_, (_, queue))| !queue.is_empty());
        let (&guest, (served, queue)) = waiting.min_by_key(|(_, it)| self.shares.rank(it.0, || it.1.standing()))?;
        self.shares.begin(served);
        queue.pop(now).map(|(number, call)| (CallId { guest, number }, call))
    }
}

/// After each event, ask [`Rules::grant`] until it has no call.
#[derive(Debug, Default)]
pub(super) struct Rules {
    threads: usize,
    tenants: BTreeMap<u64, Tenant>,
    /// The tenants that may have a call which waits for a thread.
    waiting: BTreeSet<u64>,
    shares: Shares,
    calls: BTreeMap<CallId, (State, Call)>,
    /// The calls that have a thread, and when they lose it.
    turns: BTreeMap<CallId, Time>,
    arrivals: u64,
}

impl Rules {
    pub(super) fn new(threads: usize) -> Self {
        Self { threads, ..Self::default() }
    }

    /// Whether the whole process is overloaded: the tenants with deadlines at risk are a crowd.
    pub(super) fn is_crowded(&self) -> bool {
        self.shares.is_crowded
    }

    /// The time limit that a new call would miss, if it would start too late.
    pub(super) fn refuses(&mut self, guest: GuestId, limits: TimeLimits, route: u64, now: Time) -> Option<Limit> {
        self.queue(guest)?.refuses(limits, route, now)
    }

    pub(super) fn arrive(&mut self, guest: GuestId, terms: Terms, cores: Option<f64>, now: Time) -> CallId {
        let tenant = self.tenants.entry(guest.tenant).or_default();
        tenant.cores = cores.unwrap_or(f64::MAX).min(count(self.threads));
        tenant.guests.entry(guest).or_default();
        self.arrivals += 1;
        let id = CallId { guest, number: Arrival(self.arrivals) };
        self.enqueue(id, Call { terms, arrived: now, ..Call::default() }, now);
        id
    }

    /// Gives a free thread to a call, whose task has to be woken.
    pub(super) fn grant(&mut self, now: Time) -> Option<CallId> {
        if self.turns.len() >= self.threads {
            return None;
        }
        let waiting = self.waiting.iter().filter_map(|number| self.tenants.get_key_value(number));
        let (&number, _) =
            waiting.filter(|(_, it)| it.wants_thread()).min_by_key(|(_, it)| self.shares.rank(it.served, || it.standing()))?;
        let tenant = self.tenants.get_mut(&number)?;
        self.shares.begin(&mut tenant.served);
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
                let idle = now.saturating_sub(call.since);
                call.idle += idle;
                if call.terms.client.has_response() && idle > MOMENT {
                    (call.used_at_pause, call.queued, call.place) = (Some(call.used), Duration::ZERO, None);
                }
                self.enqueue(id, call, now);
            }
            _ => {}
        }
    }

    /// The response of a call has begun, or its client has left.
    pub(super) fn set_client(&mut self, id: CallId, client: Client, now: Time) {
        let Some((_, queue)) = self.tenants.get_mut(&id.guest.tenant).and_then(|it| it.guests.get_mut(&id.guest)) else { return };
        match self.calls.get_mut(&id) {
            Some((State::Refused, _)) => {}
            Some((_, call)) => queue.set_client(call, client, now),
            None => queue.set_client_of_queued(id.number, client, now),
        }
    }

    pub(super) fn end_turn(&mut self, id: CallId, turn: Turn, now: Time) {
        self.release(id);
        let Some(((state, mut call), tenant)) = self.calls.remove(&id).zip(self.tenants.get_mut(&id.guest.tenant)) else {
            return;
        };
        tenant.cores = turn.cores.unwrap_or(f64::MAX).min(count(self.threads));
        // A function that blocks takes the thread from others too. A long stall is more likely that of the machine.
        let taken = now.saturating_sub(call.since).min(BLOCKED).max(turn.used);
        self.shares.charge(&mut tenant.served, taken);
        // Other processes can leave a thread a quarter of its time, so only an eighth shows blocking.
        tenant.blocks = taken > turn.used * 8;
        let has_yielded = state == State::Computing { is_woken: true };
        if let Some((served, queue)) = tenant.guests.get_mut(&id.guest) {
            tenant.shares.charge(served, taken);
            queue.charge(&mut call, turn.used, has_yielded, now);
        }
        call.terms = Terms { is_refusable: false, is_urgent: turn.is_urgent, ..call.terms };
        if has_yielded {
            self.enqueue(id, call, now);
        } else {
            self.calls.insert(id, (State::Idle, Call { since: now, ..call }));
        }
    }

    /// A call is gone, in any state.
    pub(super) fn leave(&mut self, id: CallId, has_finished: bool, now: Time) {
        self.release(id);
        let call = self.calls.remove(&id);
        if let Some(queue) = self.queue(id.guest)
            && let Some((state, call)) = call.or_else(|| Some((State::Idle, queue.remove(id.number, now)?)))
            && state != State::Refused
        {
            queue.end(&call, has_finished, now);
        }
    }

    /// A guest is gone, after all its calls.
    pub(super) fn forget(&mut self, guest: GuestId) {
        let guests = &mut self.tenants.entry(guest.tenant).or_default().guests;
        guests.remove(&guest);
        guests.is_empty().then(|| self.tenants.remove(&guest.tenant));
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
        // A tenant that pauses for its quota takes nothing from the others.
        let competes = |tenant: &&Tenant| tenant.wants_thread() || tenant.active.iter().any(|id| self.turns.contains_key(id));
        let competing = self.waiting.iter().filter_map(|number| self.tenants.get(number)).filter(competes);
        self.shares.review(competing.map(Tenant::standing), count(self.threads));
        let mut refused = Vec::new();
        self.waiting.retain(|tenant| {
            let Some(tenant) = self.tenants.get_mut(tenant) else { return false };
            let queues = tenant.guests.values().filter(|(_, queue)| !queue.is_empty());
            tenant.shares.review(queues.map(|(_, queue)| queue.standing()), tenant.cores);
            let share = Share::of(tenant.cores, self.threads, &self.shares, &tenant.shares);
            for (&guest, (_, queue)) in &mut tenant.guests {
                refused.extend(queue.review(share, now).into_iter().map(|number| CallId { guest, number }));
            }
            tenant.queues().next().is_some() || !tenant.resumed.is_empty()
        });
        self.calls.extend(refused.iter().map(|id| (*id, (State::Refused, Call::default()))));
        refused
    }

    fn queue(&mut self, guest: GuestId) -> Option<&mut Queue> {
        Some(&mut self.tenants.get_mut(&guest.tenant)?.guests.get_mut(&guest)?.1)
    }

    fn enqueue(&mut self, id: CallId, call: Call, now: Time) {
        let Some(queue) = self.queue(id.guest) else { return };
        queue.push(id.number, call, now);
        self.waiting.insert(id.guest.tenant);
    }

    fn release(&mut self, id: CallId) {
        self.turns.remove(&id);
        let Some(tenant) = self.tenants.get_mut(&id.guest.tenant) else { return };
        tenant.active.remove(&id);
        tenant.resumed.remove(&id);
    }
}

fn count(number: usize) -> f64 {
    u32::try_from(number).unwrap_or(u32::MAX).into()
}
