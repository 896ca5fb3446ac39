//! Seeded workloads, and what their callers and their source see.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::Caches;
use crate::store::unreliable::UnreliableStore;

/// The tag of all values.
pub(crate) const TAG: &str = "products";

/// One process's way to its values. A value is the version of the source at which its computation began.
pub(crate) trait Client: Send + Sync + 'static {
    /// The oldest of the values that one call gets; `None` if the call fails.
    fn read(&self, call: u64) -> impl Future<Output = Option<u64>> + Send;

    /// Tells the cache that the source has this version.
    async fn announce(&self, change: Change, version: u64);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Invalidate,
    Delete,
    Set,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disturbance {
    /// Computations take longer than any timeout.
    Slow,
    /// The same, while the store is away for the whole run.
    SlowWithoutStore,
    Failing,
    Import(Change),
}

#[derive(Debug, Clone)]
pub(crate) struct Workload {
    seed: u64,
    /// The round trip of each process to the store.
    pub(super) distances: Vec<Duration>,
    /// How long a computation takes.
    pub(super) computation: Duration,
    pub(crate) ttl: Duration,
    /// The mean time between two calls of a process. `None`: it has one caller, which calls again at once.
    gap: Option<Duration>,
    /// Each call gets a timeout in this range.
    pub(super) timeouts: Option<Range<Duration>>,
    pub(super) disturbance: Disturbance,
    pub(super) disturbed: Range<Duration>,
    /// The time between two changes of an import.
    pub(super) interval: Duration,
    pub(super) length: Duration,
}

/// The origin of the values.
pub(crate) struct Source {
    workload: Workload,
    began: Instant,
    history: Mutex<History>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) calls: Vec<Call>,
    pub(super) attempts: Vec<Attempt>,
    /// The number of changes, and of those that the cache has acknowledged.
    pub(super) version: u64,
    announced: u64,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) began: Duration,
    pub(super) took: Duration,
    pub(super) is_served: bool,
    /// Whether it got a value from before a change that had ended before the call began.
    pub(super) is_outdated: bool,
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) began: Duration,
    pub(super) keys: Vec<&'static str>,
    pub(super) has_value: bool,
}

struct Dice(u64);

impl Workload {
    pub(super) fn new(seed: u64, disturbance: Disturbance, has_timeouts: bool) -> Self {
        let dice = &mut Dice(seed);
        let computation = Duration::from_millis(dice.pick(&[100, 200, 1000, 3000]));
        let times = |tenths: u32| computation * tenths / 10;
        let (ttl, timeout) = (times(150), times(dice.pick(&[30, 30, 50])));
        // It meets either the first miss or the first expiry.
        let from = dice.pick(&[Duration::ZERO, ttl]);
        let disturbed = from..from + times(if has_timeouts { dice.pick(&[25, 60, 120]) } else { 200 });
        Self {
            seed,
            distances: (0..=seed % 4).map(|_| Duration::from_millis(dice.pick(&[0, 1, 2]))).collect(),
            computation,
            ttl,
            gap: dice.pick(&[Some(2), Some(5), Some(10), Some(25), None]).map(times),
            timeouts: has_timeouts.then(|| timeout..timeout + times(dice.pick(&[0, 0, 10]))),
            disturbance,
            length: disturbed.end + times(if has_timeouts { 180 } else { 30 }),
            disturbed,
            interval: times(dice.pick(&[2, 5, 9, 13])),
        }
    }

    pub(super) async fn run<C: Client>(&self, open: impl Fn(Caches, Arc<Source>) -> C) -> History {
        let source = Arc::new(Source { workload: self.clone(), began: Instant::now(), history: Mutex::default() });
        let store = UnreliableStore::default();
        let client = |distance| {
            let store = store.at_distance(distance);
            store.go(self.disturbance == Disturbance::SlowWithoutStore);
            Arc::new(open(Caches::new(Arc::new(store)), source.clone()))
        };
        let processes = (1..).zip(&self.distances).map(|(number, distance)| self.call(number, client(*distance), &source));
        tokio::join!(join_all(processes), self.import(client(Duration::ZERO), &source));
        source.note(std::mem::take)
    }

    /// Makes the calls of one process.
    async fn call(&self, process: u64, client: Arc<impl Client>, source: &Arc<Source>) {
        let (mut dice, mut calls) = (Dice(self.seed ^ (process << 32)), Vec::new());
        sleep(dice.within(&(Duration::ZERO..self.gap.unwrap_or(self.computation * 3)))).await;
        while source.began.elapsed() < self.length {
            let limit = self.timeouts.as_ref().map_or(self.length * 10, |range| dice.within(range));
            let (client, source, number) = (client.clone(), source.clone(), dice.next());
            let call = tokio::spawn(async move {
                let (began, announced) = (Instant::now(), source.note(|history| history.announced));
                let value = timeout(limit, client.read(number)).await.ok().flatten();
                let (is_served, is_outdated) = (value.is_some(), value.is_some_and(|version| version < announced));
                let call = Call { began: began - source.began, took: began.elapsed(), is_served, is_outdated };
                source.note(|history| history.calls.push(call));
            });
            if let Some(gap) = self.gap {
                calls.push(call);
                sleep(dice.within(&(gap * 3 / 4..gap * 5 / 4))).await;
            } else {
                // Hits take no time on a paused clock.
                tokio::join!(call, sleep(self.computation / 2)).0.unwrap();
            }
        }
        join_all(calls).await.into_iter().for_each(Result::unwrap);
    }

    async fn import(&self, client: Arc<impl Client>, source: &Source) {
        let Disturbance::Import(change) = self.disturbance else { return };
        sleep_until(source.began + self.disturbed.start).await;
        while source.began.elapsed() < self.disturbed.end {
            let version = source.note(|history| history.version) + 1;
            source.note(|history| history.version = version);
            client.announce(change, version).await;
            source.note(|history| history.announced = version);
            sleep(self.interval).await;
        }
    }
}

impl Source {
    pub(crate) fn workload(&self) -> &Workload {
        &self.workload
    }

    /// Computes the values of these keys, which are all the same.
    pub(crate) async fn compute(&self, keys: Vec<&'static str>) -> Result<u64, &'static str> {
        let Workload { computation, disturbance, ref disturbed, ref timeouts, .. } = self.workload;
        let (version, number) = self.note(|history| {
            history.attempts.push(Attempt { began: self.began.elapsed(), keys, has_value: false });
            (history.version, history.attempts.len() - 1)
        });
        let disturbance = disturbed.contains(&self.began.elapsed()).then_some(disturbance);
        let is_slow = matches!(disturbance, Some(Disturbance::Slow | Disturbance::SlowWithoutStore));
        sleep(computation + timeouts.as_ref().filter(|_| is_slow).map_or(Duration::ZERO, |timeouts| timeouts.end)).await;
        if disturbance == Some(Disturbance::Failing) {
            return Err("no luck");
        }
        // A refresh in the background can outlast the run.
        self.note(|history| history.attempts.get_mut(number).map(|attempt| attempt.has_value = true));
        Ok(version)
    }

    fn note<T>(&self, change: impl FnOnce(&mut History) -> T) -> T {
        change(&mut self.history.lock().unwrap())
    }
}

impl Dice {
    fn next(&mut self) -> u64 {
        self.0 = std::hash::BuildHasher::hash_one(&foldhash::quality::FixedState::default(), self.0);
        self.0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.next().to_le_bytes()[0]) % choices.len()]
    }

    fn within(&mut self, range: &Range<Duration>) -> Duration {
        range.start + range.end.saturating_sub(range.start) * u32::from(self.next().to_le_bytes()[0]) / 256
    }
}
