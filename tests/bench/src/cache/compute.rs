//! `cache-compute-*`: `get_or_insert_with` on a text of 1.1 kB, compared with a raw GET, or with a raw GET and SET. The server and
//! the client have a core each, except in the cases `…-threads`, whose client has two threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bellwether::cache::{Cache, CacheSettings, Caches};
use bellwether::stage::Compressor as _;
use bellwether::stage::builtin::ZlibStage;
use bellwether::store::StoreBuilder;
use bytes::Bytes;
use futures_util::future::try_join_all;
use redis::AsyncCommands as _;
use redis::aio::MultiplexedConnection;

use super::TASKS;
use crate::cost::Meter;
use crate::document::document;
use crate::measure::{Figure, each, median};
use crate::pinned;
use crate::report::Report;
use crate::route::Route;

/// How often the two sides take turns in a round. Short turns give both the same conditions on a machine whose speed varies.
pub(super) const TURNS: usize = 10;

/// The number of calls in a turn of one task, and of each of many tasks.
pub(super) const CALLS: (usize, usize) = (100, 40);

/// A handle reads before it claims, as long as no more than so many of its last 32 lookups have missed.
const RARE_MISSES: usize = 11;
const HITS_BETWEEN: usize = 32 - RARE_MISSES;

/// What is measured.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Hit,
    /// One of a long series of misses, each of which sends its claim behind its read.
    Miss,
    /// A miss after a hit, which is not timed.
    EverySecondMiss,
    /// The ordinary miss: the handle mostly hits, and so reads the entry before it claims it.
    FirstMiss,
    /// The raw commands of a miss with zlib between them, and maybe a third one that claims the entry.
    MissFloor {
        claims: bool,
    },
}

struct Case {
    name: &'static str,
    call: Call,
    tasks: usize,
    /// How many entries the hits read, one after the other. With more entries than tasks, concurrent reads have different keys.
    keys: usize,
    has_two_threads: bool,
    settings: fn(CacheSettings) -> CacheSettings,
    goal: &'static str,
}

const HIT: Case =
    Case { name: "", call: Call::Hit, tasks: 1, keys: 1, has_two_threads: false, settings: |defaults| defaults, goal: "report" };
const HITS: Case = Case { tasks: TASKS, ..HIT };
const MANY_KEYS: Case = Case { keys: 1_000, ..HITS };
const FROM_4_KIB: Case = Case { settings: |cache| cache.compress_from(4 << 10), goal: "≤ 1.15 ×", ..MANY_KEYS };
const MISS: Case = Case { call: Call::Miss, ..HIT };
const HALF_MISS: Case = Case { call: Call::EverySecondMiss, ..HIT };
const FIRST_MISS: Case = Case { call: Call::FirstMiss, ..HIT };
const BACKGROUND_FILL: Case = Case { settings: |cache| cache.fill_in_background(true), ..FIRST_MISS };

const CASES: &[Case] = &[
    Case { name: "cache-compute-hit", goal: "≤ 1.25 ×", ..HIT },
    Case { name: "cache-compute-hit-network", goal: "≤ 1.02 ×", ..HIT },
    Case { name: "cache-compute-hit-64", goal: "≤ 0.9 ×", ..HITS },
    Case { name: "cache-compute-hit-64-network", ..HITS },
    Case { name: "cache-compute-hit-64-lz4", settings: |cache| cache.compressor("lz4"), goal: "≤ 1.5 ×", ..HITS },
    Case { name: "cache-compute-hit-64-none", settings: |cache| cache.compressor("none"), ..HITS },
    Case { name: "cache-compute-hit-64-keys", goal: "≤ 2.4 ×", ..MANY_KEYS },
    Case { name: "cache-compute-hit-64-keys-threads", has_two_threads: true, goal: "≤ 2.4 ×", ..MANY_KEYS },
    Case { name: "cache-compute-hit-64-keys-network", ..MANY_KEYS },
    Case { name: "cache-compute-hit-64-keys-lz4", settings: |cache| cache.compressor("lz4"), ..MANY_KEYS },
    Case { name: "cache-compute-hit-64-keys-none", settings: |cache| cache.compressor("none"), ..MANY_KEYS },
    Case {
        name: "cache-compute-hit-64-keys-none-threads",
        settings: |cache| cache.compressor("none"),
        has_two_threads: true,
        ..MANY_KEYS
    },
    Case { name: "cache-compute-hit-64-keys-4k", ..FROM_4_KIB },
    Case { name: "cache-compute-hit-64-keys-4k-threads", has_two_threads: true, ..FROM_4_KIB },
    Case { name: "cache-compute-miss", goal: "≤ 2 ×", ..MISS },
    Case { name: "cache-compute-miss-half", ..HALF_MISS },
    Case { name: "cache-compute-miss-half-network", goal: "≤ 1.15 ×", ..HALF_MISS },
    Case { name: "cache-compute-miss-first", ..FIRST_MISS },
    Case { name: "cache-compute-miss-first-network", ..FIRST_MISS },
    Case { name: "cache-compute-miss-first-background", ..BACKGROUND_FILL },
    Case { name: "cache-compute-miss-first-background-network", goal: "≤ 1.15 ×", ..BACKGROUND_FILL },
    Case { name: "cache-compute-miss-floor", call: Call::MissFloor { claims: true }, ..MISS },
    Case { name: "cache-compute-miss-64", tasks: TASKS, ..MISS },
    Case { name: "cache-compute-miss-first-64", tasks: TASKS, ..FIRST_MISS },
    Case { name: "cache-compute-miss-64-floor", call: Call::MissFloor { claims: false }, tasks: TASKS, ..MISS },
    Case { name: "cache-compute-miss-64-none", tasks: TASKS, settings: |cache| cache.compressor("none"), ..MISS },
];

/// Measures the selected cases.
pub(super) fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    for case in CASES {
        if report.wants(case.name) {
            let measurement = async || measure(&Route::of(case.name, url).await?, case, rounds).await;
            let figure =
                if case.has_two_threads { pinned::run_on_two_threads(measurement) } else { pinned::run(url, measurement) };
            report.print(&figure?)?;
        }
    }
    Ok(())
}

/// Returns the text of 1.1 kB.
pub(super) fn text() -> anyhow::Result<String> {
    Ok(String::from_utf8(document(1_200))?)
}

/// Describes how much of the store an entry with this text takes.
pub(super) async fn stored_bytes(raw: &mut MultiplexedConnection, key: &str, text: &str) -> anyhow::Result<String> {
    let stored: usize = raw.strlen(key).await?;
    Ok(format!("{stored} bytes stored for {}", text.len()))
}

async fn measure(route: &Route, case: &Case, rounds: usize) -> anyhow::Result<Figure> {
    let url = route.url.as_str();
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let open = || caches.cache(case.name).settings((case.settings)(CacheSettings::default())).open();
    let cache = open()?;
    let mut raw = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
    let text = text()?;
    cache.set("hit", &text, None).await?;
    let stored = stored_bytes(&mut raw, &cache.entry_key("hit").await?, &text).await?;
    // Keys of the same length, which `clear` deletes too.
    let raw_prefix = cache.entry_key("raw").await?;
    let keys: Vec<_> = (0..case.keys).map(|number| (format!("hit-{number}"), format!("{raw_prefix}-{number}"))).collect();
    for (key, raw_key) in &keys {
        cache.set(key, &text, None).await?;
        let () = raw.set(raw_key, &text).await?;
    }
    let is_first = case.call == Call::FirstMiss;
    let handle = || if is_first { open() } else { Ok(cache.clone()) };
    let handles = (0..case.tasks).map(|_| handle()).collect::<Result<_, _>>()?;
    let sides = Arc::new(Sides { call: case.call, handles, raw, raw_prefix, text, keys, numbers: AtomicUsize::new(0) });
    let usual_calls = if case.tasks == 1 { CALLS.0 } else { CALLS.1 };
    let calls = if is_first { RARE_MISSES } else { usual_calls };
    let turns = TURNS * rounds * usual_calls / calls;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    let mut meters = [Meter::connect(url)?, Meter::connect(url)?];
    for _ in 0..turns {
        for _ in 0..if is_first { HITS_BETWEEN } else { 0 } {
            try_join_all(sides.handles.iter().map(|handle| sides.hit(handle))).await?;
        }
        let (one, other) = (sides.clone(), sides.clone());
        let our_turn = async {
            let times = match case.call {
                Call::EverySecondMiss => one.misses_between_hits(calls).await,
                _ => turn(case.tasks, calls, move |task| one.clone().ours(task)).await,
            };
            // What goes on in the background is a part of our cost, and must not slow the reference.
            caches.wait_idle().await;
            times
        };
        ours.extend(meters[0].count(our_turn).await?);
        theirs.extend(meters[1].count(turn(case.tasks, calls, move |_| other.clone().raw())).await?);
    }
    let all = turns * case.tasks * calls;
    let costs = meters.map(|meter| meter.per_call(all));
    let figure = Figure::of_times(case.name, (median(&mut ours), median(&mut theirs)), all).costs(costs, route);
    if matches!(case.call, Call::Miss | Call::EverySecondMiss | Call::FirstMiss) {
        ensure!(cache.exists("0").await?, "a computed value was not stored");
    }
    cache.clear().await?;
    let against = if case.call == Call::Hit { "raw GET of the text, p50" } else { "raw GET and SET of the text, p50" };
    Ok(figure.of(stored).against(against).goal(case.goal))
}

/// Returns the time of each call of one task, or the mean time of a call of many tasks. A call gets the number of its task.
pub(super) async fn turn<F>(
    tasks: usize,
    calls: usize,
    call: impl Fn(usize) -> F + Clone + Send + 'static,
) -> anyhow::Result<Vec<Duration>>
where
    F: Future<Output = anyhow::Result<()>> + Send,
{
    if tasks == 1 {
        return each(calls, async || call(0).await).await;
    }
    Ok(vec![pinned::by_tasks(tasks, calls, call).await? / u32::try_from(tasks * calls)?])
}

/// The subject and the reference of a case.
struct Sides {
    call: Call,
    /// One for each task.
    handles: Vec<Cache>,
    raw: MultiplexedConnection,
    raw_prefix: String,
    text: String,
    /// The keys of hits: ours, and that of the reference.
    keys: Vec<(String, String)>,
    numbers: AtomicUsize,
}

impl Sides {
    async fn ours(self: Arc<Self>, task: usize) -> anyhow::Result<()> {
        let (cache, compute) = (&self.handles[task], || async { self.text.clone() });
        let value = match self.call {
            Call::Hit => cache.get_or_insert_with(&self.next_keys().0, compute).await?,
            Call::Miss | Call::EverySecondMiss | Call::FirstMiss => {
                cache.get_or_insert_with(self.new_number().to_string(), compute).await?
            }
            Call::MissFloor { .. } => return self.raw_miss(self.call).await,
        };
        ensure!(value.len() == self.text.len(), "the value has changed");
        Ok(())
    }

    async fn hit(&self, cache: &Cache) -> anyhow::Result<()> {
        Ok(cache.get_or_insert_with("hit", || async { self.text.clone() }).await.map(drop)?)
    }

    /// Returns the times of the misses. The costs of the turn include the hits.
    async fn misses_between_hits(self: Arc<Self>, calls: usize) -> anyhow::Result<Vec<Duration>> {
        let mut times = Vec::new();
        for _ in 0..calls {
            self.hit(&self.handles[0]).await?;
            times.extend(each(1, async || self.clone().ours(0).await).await?);
        }
        Ok(times)
    }

    async fn raw(self: Arc<Self>) -> anyhow::Result<()> {
        if self.call != Call::Hit {
            return self.raw_miss(Call::Miss).await;
        }
        self.raw.clone().get::<_, Option<String>>(&self.next_keys().1).await?.context("the entry is missing").map(drop)
    }

    async fn raw_miss(&self, call: Call) -> anyhow::Result<()> {
        let (mut raw, key) = (self.raw.clone(), format!("{}{}", self.raw_prefix, self.new_number()));
        ensure!(raw.get::<_, Option<String>>(&key).await?.is_none(), "the entry exists");
        if call == (Call::MissFloor { claims: true }) {
            redis::cmd("SET").arg(&key).arg("claim").arg("PX").arg(10_000).arg("NX").exec_async(&mut raw).await?;
        }
        let text = Bytes::from(self.text.clone());
        let stored = if call == Call::Miss { text } else { ZlibStage.compress_always(text).await? };
        Ok(raw.set(&key, &stored[..]).await?)
    }

    fn next_keys(&self) -> &(String, String) {
        &self.keys[self.new_number() % self.keys.len()]
    }

    fn new_number(&self) -> usize {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }
}
