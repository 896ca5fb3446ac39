//! Mixed work with random arrivals. The same seed gives the same jobs.

use super::clients::{feed, impatient, page};
use super::simulation::{Job, Machine, THREADS};
use super::{ENDLESS, usual};

/// How long the arrivals of a workload last.
pub(super) const DURATION: u32 = 40_000;

/// A machine, and the random numbers for its jobs.
pub(super) struct Scene {
    pub(super) machine: Machine,
    state: u64,
}

pub(super) type Workload = (&'static str, fn(&mut Scene) -> Vec<Job>);

/// Work that round robin can serve. Closed loops of workers fill what the others leave.
pub(super) const BELOW_CAPACITY: [Workload; 18] = [
    ("equal calls", |it| it.arrivals(usual(), 0.9)),
    ("impatient clients", |it| it.arrivals(Job { patience: Some(1_000), ..usual() }, 0.9)),
    ("pages and reports in 3 s", |it| it.pages_and_reports(3_000)),
    ("pages and reports in 10 s", |it| it.pages_and_reports(10_000)),
    ("log-normal lengths", |it| {
        // The median is 15 ms, and the mean 40 ms.
        let jobs = it.arrivals(Job { cost: 40, ..usual() }, 0.8).into_iter();
        let with_cost = |job, cost| Job {
            cost,
            kind: if cost <= 15 {
                "short"
            } else if cost <= 150 {
                "middle"
            } else {
                "long"
            },
            ..job
        };
        jobs.map(|job| with_cost(job, whole(15.0 * (1.42 * it.normal()).exp()).clamp(1, 1_000))).collect()
    }),
    ("a report beside workers", |it| {
        let report = Job { kind: "report", route: 1, at: 2_000, cost: it.capacity() * 15, deadline: Some(30_000), ..usual() };
        it.workers(Some(30_000)).into_iter().chain([report]).collect()
    }),
    ("streams beside workers", |it| {
        let stream = Job { kind: "stream", route: 1, cost: 800, wait: Some((10, 500)), is_stream: true, ..Job::default() };
        it.workers(None).into_iter().chain((0..4).map(|number| Job { at: number * 130, ..stream })).collect()
    }),
    ("calls that wait for an upstream", |it| it.arrivals(Job { cost: 29, wait: Some((1, 2_000)), ..usual() }, 0.7)),
    ("an upstream that answers all at once", |it| {
        let jobs = it.arrivals(Job { cost: 29, ..usual() }, 0.7).into_iter();
        jobs.map(|job| Job { wait: Some((1, 2_000 - job.at % 1_000)), ..job }).collect()
    }),
    ("holders of one lock", |it| {
        let holders =
            it.arrivals(Job { kind: "holder", route: 1, cost: 10, takes_lock: true, deadline: Some(10_000), ..usual() }, 0.05);
        it.workers(Some(10_000)).into_iter().chain(holders).collect()
    }),
    ("a stopped process", |it| {
        it.machine.stopped = 20_000..23_000;
        it.arrivals(Job { deadline: Some(5_000), ..usual() }, 0.6)
    }),
    ("endless loops", |it| {
        let loops = Job { kind: "loop", route: 1, cost: ENDLESS, repeats_until: DURATION, ..usual() }.times(8);
        loops.chain(it.arrivals(Job { cost: 20, ..usual() }, 0.2)).collect()
    }),
    ("many tenants", |it| {
        let (tenants, cost) = ([20, 50, 200][it.below(3) as usize], [50, 200][it.below(2) as usize]);
        it.of_tenants(tenants, Job { cost, ..usual() }, 0.8)
    }),
    ("feeds and pages", |it| {
        [it.arrivals(feed(), 0.5), it.arrivals(Job { cost: 20, timeout: Some(3_000), ..page() }, 0.3)].concat()
    }),
    ("exports and pages", |it| {
        let export =
            Job { kind: "export", route: 1, cost: 800, responds_after: Some(1), wait: Some((10, 1)), is_stream: true, ..page() };
        [it.arrivals(export, 0.4), it.arrivals(Job { cost: 20, timeout: Some(3_000), ..page() }, 0.3)].concat()
    }),
    ("impatient clients with a grace period", |it| it.arrivals(impatient(page()), 0.9)),
    ("a mixture of requests", |it| {
        let kinds = [("first", 0), ("second", 1), ("third", 2)].into_iter();
        kinds
            .flat_map(|(kind, route)| {
                let timeout = [3_000, 10_000, 30_000][it.below(3) as usize];
                let cost = [8, 20, 50, 150, 400][it.below(5) as usize];
                // Round robin misses a shorter timeout.
                let timeout = Some(timeout.max(cost * 20));
                let part = [None, None, Some((cost / 4, 1)), Some((cost / 4, 500))][it.below(4) as usize];
                let job = Job {
                    kind,
                    route,
                    cost,
                    timeout,
                    wait: part,
                    is_stream: part.is_some(),
                    responds_after: part.and(Some(1)),
                    ..page()
                };
                let load = 0.1 + 0.2 * it.uniform();
                let jobs = it.arrivals(job, load).into_iter();
                // A tenth of the clients leave within the time that their call would need alone.
                jobs.map(|job| match it.below(10) {
                    0 => Job { kind: DEPARTED, patience: Some(1 + it.below(cost)), ..impatient(job) },
                    _ => job,
                })
                .collect::<Vec<_>>()
            })
            .collect()
    }),
    ("a mixture", |it| {
        let deadline = [Some(3_000), Some(10_000), Some(30_000), None][it.below(4) as usize];
        let kinds = [("first", 0), ("second", 1), ("third", 2)].into_iter();
        kinds
            .flat_map(|(kind, route)| {
                let cost = [2, 8, 20, 50, 150, 400][it.below(6) as usize];
                let wait = [None, Some((1, 200)), Some((cost / 2, 20))][it.below(3) as usize];
                let load = 0.1 + 0.2 * it.uniform();
                it.arrivals(Job { kind, route, cost, deadline, wait, ..usual() }, load)
            })
            .collect()
    }),
];

/// More work than the machine can serve. Jobs of the kind [`SPARED`] are to be served all the same.
pub(super) const OVERLOADS: [Workload; 13] = [
    ("equal calls", |it| it.arrivals(usual(), 5.0)),
    ("impatient clients", |it| it.arrivals(Job { patience: Some(1_000), ..usual() }, 5.0)),
    ("a cheap route", |it| [it.arrivals(usual(), 10.0), it.arrivals(Job { route: 1, ..spared(1) }, 0.01)].concat()),
    ("cheap calls on the same route", |it| {
        [it.arrivals(Job { cost: 100, ..usual() }, 2.0), it.arrivals(spared(1), 0.002)].concat()
    }),
    ("pages", |it| [it.arrivals(Job { cost: 100, ..usual() }, 3.0), it.arrivals(Job { route: 1, ..spared(20) }, 0.3)].concat()),
    ("a route for each call", |it| {
        let searches = it.arrivals(usual(), 3.0).into_iter().zip(1..).map(|(job, route)| Job { route, ..job });
        searches.chain(it.arrivals(spared(1), 0.002)).collect()
    }),
    ("holders of one lock", |it| {
        [it.arrivals(usual(), 2.0), it.arrivals(Job { route: 1, takes_lock: true, ..spared(10) }, 0.1)].concat()
    }),
    ("a route that becomes expensive", |it| {
        let (cheap, expensive) = (it.arrivals(Job { cost: 1, ..usual() }, 0.05), it.arrivals(usual(), 3.0));
        cheap.into_iter().chain(expensive).filter(|job| (job.cost == 1) == (job.at < 2_000)).collect()
    }),
    ("impatient clients with a grace period", |it| it.arrivals(impatient(page()), 2.0)),
    ("a cheap route beside a grace period", |it| {
        [it.arrivals(impatient(page()), 5.0), it.arrivals(impatient(Job { kind: SPARED, route: 1, cost: 1, ..page() }), 0.01)]
            .concat()
    }),
    ("pages beside feeds", |it| {
        let feeds = it.arrivals(Job { kind: SPARED, cost: 60, ..feed() }, 0.2);
        [it.arrivals(Job { cost: 10, timeout: Some(3_000), ..page() }, 2.0), feeds].concat()
    }),
    ("impatient clients beside feeds", |it| {
        [it.arrivals(impatient(Job { cost: 10, ..page() }), 2.0), it.arrivals(Job { kind: SPARED, cost: 60, ..feed() }, 0.2)]
            .concat()
    }),
    ("an upstream", |it| it.arrivals(Job { cost: 29, wait: Some((1, 1_000)), ..usual() }, 2.0)),
];

/// Jobs whose clients leave whatever the scheduler does.
pub(super) const DEPARTED: &str = "departed";

pub(super) const SPARED: &str = "spared";

pub(super) fn spared(cost: u32) -> Job {
    Job { kind: SPARED, cost, ..usual() }
}

impl Scene {
    pub(super) fn new(seed: u32, quota: Option<u32>) -> Self {
        Self { machine: Machine { quota, ..Machine::default() }, state: seed.into() }
    }

    /// In percent of a core.
    pub(super) fn capacity(&self) -> u32 {
        self.machine.quota.unwrap_or(THREADS * 100)
    }

    /// Such jobs for this share of the capacity, as a Poisson process.
    pub(super) fn arrivals(&mut self, job: Job, load: f64) -> Vec<Job> {
        let (gap, mut at) = (f64::from(job.cost) * 100.0 / f64::from(self.capacity()) / load, 0.0);
        let times = std::iter::repeat_with(|| {
            at -= gap * self.uniform().ln();
            whole(at)
        });
        times.take_while(|at| *at < DURATION).map(|at| Job { at, ..job }).collect()
    }

    /// The same for tenants without quotas.
    pub(super) fn of_tenants(&mut self, tenants: u32, job: Job, load: f64) -> Vec<Job> {
        self.machine.quota = None;
        self.arrivals(job, load).into_iter().map(|job| Job { tenant: self.below(tenants).into(), ..job }).collect()
    }

    fn pages_and_reports(&mut self, deadline: u32) -> Vec<Job> {
        let page = Job { kind: "page", cost: 20, deadline: Some(deadline), ..usual() };
        let (pages, reports) =
            (self.arrivals(page, 0.3), self.arrivals(Job { kind: "report", route: 1, cost: 800, ..page }, 0.4));
        reports.into_iter().map(|job| Job { cost: 600 + self.below(400), ..job }).chain(pages).collect()
    }

    /// Eight clients, each with one call after the other.
    fn workers(&mut self, deadline: Option<u32>) -> Vec<Job> {
        let worker = Job { kind: "worker", deadline, repeats_until: DURATION, ..usual() };
        worker.times(8).map(|job| Job { at: self.below(200), cost: 30 + self.below(40), ..job }).collect()
    }

    fn below(&mut self, end: u32) -> u32 {
        whole(self.uniform() * f64::from(end))
    }

    /// By the method of Box and Muller.
    fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (std::f64::consts::TAU * self.uniform()).cos()
    }

    /// Above 0 and below 1, from the upper bits of Knuth's linear congruential generator. Three steps keep similar seeds apart.
    fn uniform(&mut self) -> f64 {
        self.state = (0..3).fold(self.state, |state, _| state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        (f64::from((self.state >> 32) as u32) + 0.5) / 4_294_967_296.0
    }
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "times are positive and short")]
fn whole(number: f64) -> u32 {
    number as u32
}
