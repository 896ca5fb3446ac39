//! A waiter is served within a few computations, and a disturbance ends when its cause does.
//!
//! Each workload also runs with a plain get, compute and set, as the reference.

use std::ops::Range;
use std::sync::Mutex;

use self::workload::{Change, Client, Disturbance, History, Source, TAG, Workload};
use super::*;

pub(crate) mod workload;

/// Each number of processes comes three times.
pub(crate) const SEEDS: Range<u64> = 0..12;
/// A seed costs about 5 s of CPU for all ways together. After a change of the rules, try the range up to 100.
pub(crate) const FURTHER_SEEDS: Range<u64> = 12..20;

const DISTURBANCES: [Disturbance; 6] = [
    Disturbance::Slow,
    Disturbance::SlowWithoutStore,
    Disturbance::Failing,
    Disturbance::Import(Change::Invalidate),
    Disturbance::Import(Change::Delete),
    Disturbance::Import(Change::Set),
];

static REFERENCE_FAILURES: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

const KEYS: [&str; 4] = ["home", "news", "shop", "help"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    GetAndSet,
    OneKey,
    Herd,
    Near,
    Batch,
    /// Each call has a part of the keys.
    OverlappingBatches,
    /// A batch by `lookup_many`, as the SDKs make it.
    Lookups,
}

/// Where a way to read has other goals than the lookup of one key. The manual gives the reasons.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Exceptions {
    /// Under these changes, a call can wait for two entries one after the other.
    pub(crate) waits_twice: &'static [Change],
    /// For how long after a failure calls compute without waiting for each other.
    pub(crate) unshared_after_failure: Option<Duration>,
    /// An expiry gives the value a new entry, while the waiters of each process still compute the former one.
    pub(crate) moves_at_expiry: bool,
}

struct Reader {
    way: Way,
    cache: Cache,
    source: Arc<Source>,
}

impl Way {
    fn open(self, caches: &Caches, source: Arc<Source>) -> Reader {
        let Workload { ttl, computation, disturbance, .. } = *source.workload();
        let herd = (self == Self::Herd).then_some(Herd { herd_timeout: computation * 2, extend_timeout: computation * 10 });
        let cache = caches.cache("pages").expire(ttl).herd(herd).near(self == Self::Near).open().unwrap();
        // Entries with tags have no copies.
        let cache = cache.with_tags((disturbance == Disturbance::Import(Change::Invalidate)).then_some(TAG)).unwrap();
        Reader { way: self, cache, source }
    }

    async fn check(self, seeds: Range<u64>) {
        let waits_twice: &[_] = match self {
            Self::OverlappingBatches => &[Change::Invalidate, Change::Delete],
            // A deletion between two claims of one call splits its batch.
            Self::Batch | Self::Lookups => &[Change::Delete],
            _ => &[],
        };
        let exceptions = Exceptions { waits_twice, ..Exceptions::default() };
        check(seeds, &DISTURBANCES, exceptions, |caches, source| self.open(&caches, source)).await;
    }
}

impl Reader {
    async fn get_and_set(&self) -> Option<u64> {
        if let Ok(Some(value)) = self.cache.get(KEYS[0]).await {
            return Some(value);
        }
        let value = self.source.compute(vec![KEYS[0]]).await.ok()?;
        _ = self.cache.set(KEYS[0], &value, None).await;
        Some(value)
    }

    async fn batch(&self, keys: Vec<&'static str>) -> Option<u64> {
        let compute =
            |keys: Vec<&'static str>| async move { self.source.compute(keys.clone()).await.map(|it| vec![it; keys.len()]) };
        self.cache.get_or_try_insert_many_with(keys, compute).await.ok()?.into_iter().min()
    }

    async fn lookups(&self) -> Option<u64> {
        let (mut open, mut oldest) = (KEYS.to_vec(), u64::MAX);
        while !open.is_empty() {
            let (mut missing, mut vacancies) = (Vec::new(), Vec::new());
            let found = self.cache.lookup_many::<u64, _>(open.clone(), Duration::MAX).await.ok()?;
            for (key, found) in std::mem::take(&mut open).into_iter().zip(found) {
                match found {
                    Found::Hit(value) => oldest = oldest.min(value),
                    Found::Busy => open.push(key),
                    Found::Failed(_) => return None,
                    Found::Vacant(vacancy) => {
                        missing.push(key);
                        vacancies.push(vacancy);
                    }
                }
            }
            if !missing.is_empty() {
                let value = self.source.compute(missing).await.ok()?;
                let fills: Vec<_> = vacancies.into_iter().map(|vacancy| (vacancy, value)).collect();
                Vacancy::fill_many(fills, None).await;
                oldest = oldest.min(value);
            }
        }
        Some(oldest)
    }
}

impl Client for Reader {
    async fn read(&self, call: u64) -> Option<u64> {
        match self.way {
            Way::GetAndSet => self.get_and_set().await,
            Way::Batch => self.batch(KEYS.to_vec()).await,
            Way::OverlappingBatches => self.batch(KEYS[usize::try_from(call % 3).unwrap()..][..2].to_vec()).await,
            Way::Lookups => self.lookups().await,
            _ => self.cache.get_or_try_insert_with(KEYS[0], || self.source.compute(vec![KEYS[0]])).await.ok(),
        }
    }

    async fn announce(&self, change: Change, version: u64) {
        match change {
            Change::Invalidate => _ = self.cache.invalidate_tag(TAG).await.unwrap(),
            Change::Delete => _ = self.cache.delete_many(&KEYS.map(String::from), None).await.unwrap(),
            Change::Set => self.cache.set_many(KEYS.map(|key| (key, version)), None).await.unwrap(),
        }
    }
}

/// Runs the workloads of these seeds, and fails with all goals that they miss.
pub(crate) async fn check<C: Client>(
    seeds: Range<u64>,
    disturbances: &[Disturbance],
    exceptions: Exceptions,
    open: impl Fn(Caches, Arc<Source>) -> C,
) {
    let mut missed = Vec::new();
    for seed in seeds {
        let imports = disturbances.iter().filter(|disturbance| matches!(disturbance, Disturbance::Import(_)));
        for (disturbance, has_timeouts) in disturbances.iter().map(|it| (it, true)).chain(imports.map(|it| (it, false))) {
            let workload = Workload::new(seed, *disturbance, has_timeouts);
            let mut history = workload.run(&open).await;
            if let Some(time) = exceptions.unshared_after_failure.filter(|_| *disturbance == Disturbance::Failing) {
                let last_failure = workload.disturbed.end + workload.computation;
                history.attempts.retain(|attempt| !(workload.disturbed.start..last_failure + time).contains(&attempt.began));
            }
            missed
                .extend(missed_goals(&workload, &history, exceptions).await.iter().map(|goal| format!("{goal} in {workload:?}")));
        }
    }
    assert!(missed.is_empty(), "{} goals are missed:\n{}", missed.len(), missed.join("\n"));
}

async fn missed_goals(workload: &Workload, history: &History, exceptions: Exceptions) -> Vec<String> {
    let mut missed = Vec::new();
    missed.extend(history.calls.iter().find(|call| call.is_outdated).map(|call| format!("outdated: {call:?}")));

    let recovered = workload.timeouts.as_ref().map(|timeouts| workload.disturbed.end + timeouts.end + workload.computation * 2);
    let failures = |history: &History| {
        let later: Vec<_> = history.calls.iter().filter(|call| Some(call.began) > recovered).collect();
        assert!(!later.is_empty(), "no call is judged in {workload:?}");
        later.iter().filter(|call| !call.is_served).count()
    };
    // All ways have the same workloads, so they share the reference's run.
    let known = REFERENCE_FAILURES.lock().unwrap().get(&format!("{workload:?}")).copied();
    let allowed = match known {
        Some(allowed) => allowed,
        None => failures(&workload.run(|caches, source| Way::GetAndSet.open(&caches, source)).await),
    };
    REFERENCE_FAILURES.lock().unwrap().insert(format!("{workload:?}"), allowed);
    if failures(history) > allowed {
        missed.push(format!("failures: {} against {allowed}", failures(history)));
    }

    let longest = history.calls.iter().map(|call| call.took).max().unwrap();
    let others = u32::try_from(workload.distances.len() - 1).unwrap();
    let waits_twice = exceptions.waits_twice.iter().any(|change| workload.disturbance == Disturbance::Import(*change));
    // Between rare changes values are stored, and calls that then miss at the same moment can split a batch too.
    let waits_twice = waits_twice || !exceptions.waits_twice.is_empty() && workload.interval > workload.computation;
    if workload.timeouts.is_none() && longest > workload.computation * (3 + others) * (1 + u32::from(waits_twice)) {
        missed.push(format!("longest read: {:.2} computations", longest.div_duration_f64(workload.computation)));
    }

    // Without a store, no value is kept.
    if workload.disturbance != Disturbance::SlowWithoutStore {
        let values_of = |key| history.attempts.iter().filter(|attempt| attempt.has_value && attempt.keys.contains(key)).count();
        let values = KEYS.iter().map(values_of).max().unwrap() as u128;
        let for_each_expiry = 1 + if exceptions.moves_at_expiry { workload.distances.len() as u128 } else { 0 };
        let needed = 1 + workload.length.as_millis() / workload.ttl.as_millis() * for_each_expiry + u128::from(history.version);
        if values > needed {
            missed.push(format!("computations: {values} in place of {needed}"));
        }
    }
    missed
}

macro_rules! progress_tests {
    ($($name:ident: $way:ident,)*) => {
        $(#[tokio::test(start_paused = true)]
        async fn $name() {
            Way::$way.check(SEEDS).await;
        })*

        mod long_runs {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::Way::$way.check(super::FURTHER_SEEDS).await;
            })*
        }
    };
}

progress_tests! {
    readers_of_one_key_make_progress: OneKey,
    readers_of_stale_values_make_progress: Herd,
    readers_of_copies_make_progress: Near,
    batches_make_progress: Batch,
    overlapping_batches_make_progress: OverlappingBatches,
    lookups_of_many_keys_make_progress: Lookups,
}
