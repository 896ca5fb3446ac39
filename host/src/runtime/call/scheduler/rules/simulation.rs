//! Threads, quotas and clients around the rules. All times are milliseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::{Answer, CallId, GuestId, Rules, Terms, Turn};

pub(super) const THREADS: u32 = 2;
const EPOCH: u32 = 5;

/// What a client asks for.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Job {
    pub(super) at: u32,
    pub(super) tenant: u64,
    pub(super) guest: u64,
    pub(super) cost: u32,
    pub(super) deadline: Option<u32>,
    /// When the client gives up.
    pub(super) patience: Option<u32>,
    pub(super) retries: u32,
    /// After how much of its work it waits for the host, and for how long.
    pub(super) wait: Option<(u32, u32)>,
    pub(super) holds_lock: bool,
}

impl Job {
    /// Such jobs for this percentage of one core.
    pub(super) fn load(self, percent: u32, during: Range<u32>) -> impl Iterator<Item = Self> {
        let times = (0..u32::MAX).map(move |number| during.start + number * self.cost * 100 / percent);
        times.take_while(move |at| *at < during.end).map(move |at| Self { at, ..self })
    }

    pub(super) fn times(self, count: usize) -> impl Iterator<Item = Self> {
        std::iter::repeat_n(self, count)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Served,
    RefusedAtOnce,
    RefusedLater,
    Lost,
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) job: Job,
    pub(super) end: End,
    pub(super) at: u32,
}

#[derive(Clone, Copy)]
enum Event {
    Arrive(Job),
    EndTurn(CallId, u32),
    Wake(CallId),
    Resume(CallId),
    Drop(CallId),
}

struct Running {
    job: Job,
    used: u32,
    has_paused: bool,
    is_dropped: bool,
}

#[derive(Default)]
struct World {
    rules: Rules,
    /// The quota of tenant 0, in percent of a core.
    quota: Option<u32>,
    /// When that quota has paid for the work so far.
    paid_at: u32,
    now: u32,
    events: BTreeMap<u32, Vec<Event>>,
    running: BTreeMap<CallId, Running>,
    outcomes: Vec<Outcome>,
}

pub(super) fn ms(time: u32) -> Duration {
    Duration::from_millis(time.into())
}

/// Runs until all jobs have ended.
pub(super) fn simulate(quota: Option<u32>, jobs: impl Iterator<Item = Job>) -> Vec<Outcome> {
    let mut world = World { rules: Rules::new(THREADS as usize), quota, ..World::default() };
    jobs.for_each(|job| world.after(job.at, Event::Arrive(job)));
    while !world.events.is_empty() {
        for event in world.events.remove(&world.now).unwrap_or_default() {
            world.handle(event);
            world.grant();
        }
        if world.now.is_multiple_of(10) && world.rules.needs_ticks() {
            world.rules.tick(ms(world.now)).into_iter().for_each(|id| world.leave(id, End::RefusedLater));
            world.grant();
        }
        world.now += 1;
    }
    assert!(world.running.is_empty() && world.rules.calls.is_empty() && world.rules.turns.is_empty(), "a call is stuck");
    world.outcomes
}

impl World {
    fn after(&mut self, time: u32, event: Event) {
        self.events.entry(self.now + time).or_default().push(event);
    }

    fn cores(&self, job: Job) -> Option<f64> {
        self.quota.filter(|_| job.tenant == 0).map(|percent| f64::from(percent) / 100.0)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive(job) => self.arrive(job),
            Event::EndTurn(id, used) => self.end_turn(id, used),
            Event::Wake(id) => self.rules.wake(id, ms(self.now)),
            Event::Resume(id) => assert_eq!(self.rules.claim(id, ms(self.now)), Answer::Wait),
            // A guest that computes ends with its turn.
            Event::Drop(id) if self.rules.turns.contains_key(&id) => {
                self.running.entry(id).and_modify(|running| running.is_dropped = true);
            }
            Event::Drop(id) => self.leave(id, End::Lost),
        }
    }

    fn arrive(&mut self, job: Job) {
        let (guest, limit) = (GuestId { tenant: job.tenant, number: job.guest }, job.deadline.map(ms));
        if limit.is_some_and(|limit| self.rules.refuses(guest, limit, ms(self.now))) {
            return self.end(job, End::RefusedAtOnce);
        }
        let id = self.rules.arrive(guest, Terms { limit, is_refusable: true, is_urgent: false }, self.cores(job), ms(self.now));
        self.running.insert(id, Running { job, used: 0, has_paused: false, is_dropped: false });
        if let Some(time) = job.patience.or(job.deadline) {
            self.after(time, Event::Drop(id));
        }
    }

    fn grant(&mut self) {
        while let Some(id) = self.rules.grant(ms(self.now)) {
            assert_eq!(self.rules.claim(id, ms(self.now)), Answer::Compute);
            let Some(Running { job, used, has_paused, .. }) = self.running.get_mut(&id) else { continue };
            let pause = self.paid_at.saturating_sub(self.now + 100);
            *has_paused = job.tenant == 0 && pause > 0 && !*has_paused;
            if *has_paused {
                self.rules.pause(id);
                self.after(pause, Event::Resume(id));
            } else {
                let stop = job.wait.map(|(after, _)| after).filter(|after| after > used).unwrap_or(job.cost);
                let time = (stop - *used).min(EPOCH - self.now % EPOCH);
                self.after(time, Event::EndTurn(id, time));
            }
        }
    }

    fn end_turn(&mut self, id: CallId, time: u32) {
        let Some(running) = self.running.get_mut(&id) else { return };
        running.used += time;
        let Running { job, used, is_dropped, .. } = *running;
        if let Some(percent) = self.quota.filter(|_| job.tenant == 0) {
            self.paid_at = self.paid_at.max(self.now) + time * 100 / percent;
        }
        match job.wait {
            Some((after, wait)) if after == used => self.after(wait, Event::Wake(id)),
            _ => self.rules.wake(id, ms(self.now)),
        }
        self.rules.end_turn(id, Turn { used: ms(time), is_urgent: job.holds_lock, cores: self.cores(job) }, ms(self.now));
        if is_dropped {
            self.leave(id, End::Lost);
        } else if used == job.cost {
            self.leave(id, End::Served);
        }
    }

    fn leave(&mut self, id: CallId, end: End) {
        if let Some(Running { job, .. }) = self.running.remove(&id) {
            self.rules.leave(id, end == End::Served, ms(self.now));
            self.end(job, end);
        }
    }

    fn end(&mut self, job: Job, end: End) {
        if end != End::Served && job.retries > 0 {
            self.after(1, Event::Arrive(Job { retries: job.retries - 1, ..job }));
        } else {
            self.outcomes.push(Outcome { job, end, at: self.now });
        }
    }
}
