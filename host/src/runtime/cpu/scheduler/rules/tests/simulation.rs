//! Threads, quotas, a lock and clients around a scheduler. All times are milliseconds.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use super::super::{Answer, Arrival, CallId, Client, GuestId, Rules, Terms, TimeLimits, Turn};

pub(super) const THREADS: u32 = 2;
const EPOCH: u32 = 5;

/// What a client asks for.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Job {
    /// Tells the jobs of a workload apart. The scheduler does not see it.
    pub(super) kind: &'static str,
    pub(super) at: u32,
    pub(super) tenant: u64,
    pub(super) guest: u64,
    pub(super) route: u64,
    pub(super) cost: u32,
    pub(super) deadline: Option<u32>,
    /// The time in which its response has to begin. Only a request has one.
    pub(super) timeout: Option<u32>,
    /// After how much of its work the response begins. By default that is at its end.
    pub(super) responds_after: Option<u32>,
    /// When the client gives up.
    pub(super) patience: Option<u32>,
    /// How long it can go on after that. A stream then notices at its next write, and needs one more part of work to bill.
    pub(super) grace: Option<u32>,
    pub(super) retries: u32,
    /// Until then, the client asks again as soon as it has an answer.
    pub(super) repeats_until: u32,
    /// After how much of its work it waits for the host, and for how long.
    pub(super) wait: Option<(u32, u32)>,
    /// It waits again after each such part of its work.
    pub(super) is_stream: bool,
    /// It has a lock of its own.
    pub(super) holds_lock: bool,
    /// After its first millisecond it waits for the lock that all such jobs share. As in a real guest, only the end of an epoch
    /// shows that it has the lock.
    pub(super) takes_lock: bool,
}

impl Job {
    /// Such jobs for this percentage of one core, at even distances.
    pub(super) fn load(self, percent: u32, during: Range<u32>) -> impl Iterator<Item = Self> {
        let times = (0..u32::MAX).map(move |number| during.start + number * self.cost * 100 / percent);
        times.take_while(move |at| *at < during.end).map(move |at| Self { at, ..self })
    }

    pub(super) fn times(self, count: usize) -> impl Iterator<Item = Self> {
        std::iter::repeat_n(self, count)
    }

    /// After how much of its work it stops next.
    fn next_stop(self, used: u32) -> u32 {
        let wait = self.wait.map(|(after, _)| if self.is_stream { (used / after + 1) * after } else { after });
        wait.into_iter().chain(self.takes_lock.then_some(1)).filter(|stop| *stop > used).fold(self.cost, u32::min)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Served,
    RefusedAtOnce,
    RefusedLater,
    Lost,
    /// It has ended by itself after its client had left.
    FinishedInGrace,
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) job: Job,
    pub(super) end: End,
    pub(super) at: u32,
    pub(super) has_responded: bool,
}

/// What the jobs run on.
#[derive(Debug, Clone, Default)]
pub(super) struct Machine {
    /// The quota of tenant 0, in percent of a core.
    pub(super) quota: Option<u32>,
    /// The whole process stands still in this time.
    pub(super) stopped: Range<u32>,
    /// The reference: all calls rotate, and none is refused.
    pub(super) is_round_robin: bool,
}

#[derive(Clone, Copy)]
enum Event {
    Arrive(Job),
    EndTurn(CallId, u32),
    Wake(CallId),
    Resume(CallId),
    Drop(CallId),
    Timeout(CallId),
    Disconnect(CallId, u32),
}

#[derive(Default)]
struct Running {
    job: Job,
    used: u32,
    has_paused: bool,
    is_dropped: bool,
    is_known_holder: bool,
    client: Client,
}

#[derive(Default)]
struct World {
    machine: Machine,
    rules: Rules,
    /// The queue of round robin, in place of the rules.
    rotation: VecDeque<CallId>,
    /// The holder of the shared lock, and then its waiters.
    lock: VecDeque<CallId>,
    /// When the quota has paid for the work so far.
    paid_at: u32,
    now: u32,
    computing: BTreeSet<CallId>,
    arrivals: u64,
    events: BTreeMap<u32, Vec<Event>>,
    running: BTreeMap<CallId, Running>,
    outcomes: Vec<Outcome>,
}

pub(super) fn ms(time: u32) -> Duration {
    Duration::from_millis(time.into())
}

pub(super) fn simulate(quota: Option<u32>, jobs: impl Iterator<Item = Job>) -> Vec<Outcome> {
    Machine { quota, ..Machine::default() }.run(jobs)
}

impl Machine {
    /// Runs until all jobs have ended.
    pub(super) fn run(self, jobs: impl Iterator<Item = Job>) -> Vec<Outcome> {
        let mut world = World { rules: Rules::new(THREADS as usize), machine: self, ..World::default() };
        jobs.for_each(|job| world.after(job.at, Event::Arrive(job)));
        while !world.events.is_empty() || !world.rotation.is_empty() {
            while let Some(events) = world.events.first_entry().filter(|events| *events.key() <= world.now) {
                for event in events.remove() {
                    world.handle(event);
                    world.grant();
                }
            }
            if world.now.is_multiple_of(10) && world.rules.needs_ticks() {
                world.rules.tick(ms(world.now)).into_iter().for_each(|id| world.leave(id, End::RefusedLater));
            }
            world.grant();
            world.now = if world.machine.stopped.contains(&world.now) { world.machine.stopped.end } else { world.now + 1 };
        }
        assert!(world.running.is_empty() && world.rules.calls.is_empty() && world.rules.turns.is_empty(), "a call is stuck");
        world.outcomes
    }
}

impl World {
    fn after(&mut self, time: u32, event: Event) {
        self.events.entry(self.now + time).or_default().push(event);
    }

    fn cores(&self, job: Job) -> Option<f64> {
        self.machine.quota.filter(|_| job.tenant == 0).map(|percent| f64::from(percent) / 100.0)
    }

    /// How long a tenant has to pause. It can be 100 ms ahead of its quota.
    fn pause(&self, tenant: u64) -> u32 {
        if tenant == 0 { self.paid_at.saturating_sub(self.now + 100) } else { 0 }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive(job) => self.arrive(job),
            Event::EndTurn(id, used) => self.end_turn(id, used),
            Event::Wake(id) => self.wake(id),
            Event::Resume(id) => assert_eq!(self.rules.claim(id, ms(self.now)), Answer::Wait),
            Event::Timeout(id) if self.running.get(&id).is_some_and(|it| it.client.has_response()) => {}
            Event::Drop(id) | Event::Timeout(id) => self.cancel(id),
            Event::Disconnect(id, grace) => self.disconnect(id, grace),
        }
    }

    fn cancel(&mut self, id: CallId) {
        match self.running.get_mut(&id) {
            // A guest that computes ends with its turn.
            Some(running) if self.computing.contains(&id) => running.is_dropped = true,
            _ => self.leave(id, End::Lost),
        }
    }

    fn disconnect(&mut self, id: CallId, grace: u32) {
        let has_run = |it: &&mut Running| it.used > 0 || self.computing.contains(&id);
        let Some(Running { job, used, client, .. }) = self.running.get_mut(&id).filter(has_run) else { return self.cancel(id) };
        if let Some((part, _)) = job.wait.filter(|_| job.is_stream) {
            job.cost = job.cost.min(job.next_stop(*used) + part);
        }
        *client = client.after_leaving();
        self.rules.set_client(id, *client, ms(self.now));
        self.after(grace, Event::Drop(id));
    }

    fn arrive(&mut self, job: Job) {
        let guest = GuestId { tenant: job.tenant, number: job.guest };
        let limits = TimeLimits { deadline: job.deadline.map(ms), response: job.timeout.map(ms) };
        let id = if self.machine.is_round_robin {
            self.arrivals += 1;
            *self.rotation.push_back_mut(CallId { guest, number: Arrival(self.arrivals) })
        } else if self.rules.refuses(guest, limits, job.route, ms(self.now)).is_some() {
            return self.end(job, End::RefusedAtOnce, false);
        } else {
            let terms = Terms { limits, route: job.route, is_refusable: true, ..Terms::default() };
            self.rules.arrive(guest, terms, self.cores(job), ms(self.now))
        };
        self.running.insert(id, Running { job, ..Running::default() });
        let leaving = job.grace.map_or(Event::Drop(id), |grace| Event::Disconnect(id, grace));
        // Without a timeout, a job with an impatient client stands for a stream that outlives its limit.
        let deadline = job.deadline.filter(|_| job.patience.is_none() || job.timeout.is_some());
        for (time, event) in [(job.patience, leaving), (deadline, Event::Drop(id)), (job.timeout, Event::Timeout(id))] {
            time.inspect(|time| self.after(*time, event));
        }
    }

    fn wake(&mut self, id: CallId) {
        if self.machine.is_round_robin {
            self.rotation.push_back(id);
        } else {
            self.rules.wake(id, ms(self.now));
        }
    }

    fn next(&mut self) -> Option<CallId> {
        if !self.machine.is_round_robin {
            return self.rules.grant(ms(self.now)).inspect(|id| assert_eq!(self.rules.claim(*id, ms(self.now)), Answer::Compute));
        }
        let is_free = self.computing.len() < THREADS as usize;
        // Every quota here is at most one core, which stands for one thread.
        let is_due = |id: &CallId| {
            let is_limited = id.guest.tenant == 0 && self.machine.quota.is_some();
            !is_limited || (self.pause(0) == 0 && self.computing.iter().all(|other| other.guest.tenant != 0))
        };
        self.rotation.remove(self.rotation.iter().take_while(|_| is_free).position(is_due)?)
    }

    fn grant(&mut self) {
        while let Some(id) = self.next() {
            let pause = self.pause(id.guest.tenant);
            let Some(Running { job, used, has_paused, .. }) = self.running.get_mut(&id) else { continue };
            *has_paused = pause > 0 && !*has_paused;
            if *has_paused {
                self.rules.pause(id);
                self.after(pause, Event::Resume(id));
            } else {
                let time = (job.next_stop(*used) - *used).min(EPOCH - self.now % EPOCH);
                self.computing.insert(id);
                self.after(time, Event::EndTurn(id, time));
            }
        }
    }

    fn end_turn(&mut self, id: CallId, time: u32) {
        self.computing.remove(&id);
        let Some(running) = self.running.get_mut(&id) else { return };
        let has_yielded = running.used + time < running.job.next_stop(running.used);
        running.used += time;
        running.is_known_holder |= has_yielded && self.lock.front() == Some(&id);
        let responds = running.job.timeout.is_some() && running.used >= running.job.responds_after.unwrap_or(running.job.cost);
        if responds && running.client == Client::Waits {
            running.client = Client::Receives;
            self.rules.set_client(id, Client::Receives, ms(self.now));
        }
        let Running { job, used, is_dropped, is_known_holder, client, .. } = *running;
        if let Some(percent) = self.machine.quota.filter(|_| job.tenant == 0) {
            self.paid_at = self.paid_at.max(self.now) + time * 100 / percent;
        }
        if has_yielded {
            self.wake(id);
        } else if job.takes_lock && used == 1 {
            self.lock.push_back(id);
            self.hand_lock_over(1);
        } else if let Some((_, wait)) = job.wait.filter(|_| used < job.cost) {
            self.after(wait, Event::Wake(id));
        }
        let turn = Turn { used: ms(time), is_urgent: job.holds_lock || is_known_holder, cores: self.cores(job) };
        self.rules.end_turn(id, turn, ms(self.now));
        if is_dropped {
            self.leave(id, End::Lost);
        } else if used == job.cost {
            self.leave(id, if client.has_left() { End::FinishedInGrace } else { End::Served });
        }
    }

    fn hand_lock_over(&mut self, among: usize) {
        if let Some(&next) = self.lock.front().filter(|_| self.lock.len() <= among) {
            self.after(1, Event::Wake(next));
        }
    }

    fn leave(&mut self, id: CallId, end: End) {
        let Some(Running { job, client, .. }) = self.running.remove(&id) else { return };
        if let Some(place) = self.lock.iter().position(|other| *other == id) {
            self.lock.remove(place);
            self.hand_lock_over(if place == 0 { usize::MAX } else { 0 });
        }
        self.rules.leave(id, matches!(end, End::Served | End::FinishedInGrace), ms(self.now));
        self.end(job, end, client.has_response());
    }

    fn end(&mut self, job: Job, end: End, has_responded: bool) {
        if end != End::Served && job.retries > 0 {
            return self.after(1, Event::Arrive(Job { retries: job.retries - 1, ..job }));
        }
        self.outcomes.push(Outcome { job, end, at: self.now, has_responded });
        if self.now < job.repeats_until {
            // A refusal takes 100 ms.
            let pause = if end == End::RefusedAtOnce { 100 } else { 1 };
            self.after(pause, Event::Arrive(Job { at: self.now + pause, ..job }));
        }
    }
}
