//! `cache-compute-*`: `get_or_insert_with` on a text of 1.1 kB, compared with a raw GET, or with a raw GET and SET. The server and
//! the client have a core each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, ensure};
use bellwether::cache::{Cache, Caches, StageChoice};
use bellwether::stage::Compressor as _;
use bellwether::stage::builtin::ZlibStage;
use bellwether::store::StoreBuilder;
use bytes::Bytes;
use redis::AsyncCommands as _;
use redis::aio::MultiplexedConnection;

use super::TASKS;
use crate::document::document;
use crate::measure::{Figure, each, median};
use crate::pinned;
use crate::report::Report;

/// How often the two sides take turns in a round. Short turns give both the same conditions on a machine whose speed varies.
const TURNS: usize = 10;

/// The number of calls in a turn of one task, and of each of many tasks.
const CALLS: (usize, usize) = (100, 40);

/// How many misses in a row a handle reads before it claims.
const READING_MISSES: usize = 16;

/// What is measured.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Hit,
    /// One of a long series of misses, which claim their entries without a read.
    Miss,
    /// The ordinary miss: the handle has had a hit lately, and so reads the entry before it claims it.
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
    /// `None`: the default.
    compressor: Option<&'static str>,
    goal: &'static str,
}

const CASES: [Case; 11] = [
    Case { name: "cache-compute-hit", call: Call::Hit, tasks: 1, compressor: None, goal: "≤ 1.25 ×" },
    Case { name: "cache-compute-hit-64", call: Call::Hit, tasks: TASKS, compressor: None, goal: "≤ 3 ×" },
    Case { name: "cache-compute-hit-64-lz4", call: Call::Hit, tasks: TASKS, compressor: Some("lz4"), goal: "≤ 1.5 ×" },
    Case { name: "cache-compute-hit-64-none", call: Call::Hit, tasks: TASKS, compressor: Some("none"), goal: "report" },
    Case { name: "cache-compute-miss", call: Call::Miss, tasks: 1, compressor: None, goal: "≤ 2 ×" },
    Case { name: "cache-compute-miss-first", call: Call::FirstMiss, tasks: 1, compressor: None, goal: "report" },
    Case { name: "cache-compute-miss-floor", call: Call::MissFloor { claims: true }, tasks: 1, compressor: None, goal: "report" },
    Case { name: "cache-compute-miss-64", call: Call::Miss, tasks: TASKS, compressor: None, goal: "≤ 3.5 ×" },
    Case { name: "cache-compute-miss-first-64", call: Call::FirstMiss, tasks: TASKS, compressor: None, goal: "≤ 3.5 ×" },
    Case {
        name: "cache-compute-miss-64-floor",
        call: Call::MissFloor { claims: false },
        tasks: TASKS,
        compressor: None,
        goal: "report",
    },
    Case { name: "cache-compute-miss-64-none", call: Call::Miss, tasks: TASKS, compressor: Some("none"), goal: "report" },
];

/// Measures the selected cases.
pub(super) fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    for case in &CASES {
        if report.wants(case.name) {
            report.print(&pinned::run(url, async || measure(url, case, rounds).await)?)?;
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

async fn measure(url: &str, case: &Case, rounds: usize) -> anyhow::Result<Figure> {
    let compressor = case.compressor.map_or(StageChoice::Default, StageChoice::from);
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let cache = caches.cache(case.name).compressor(compressor).open()?;
    let mut raw = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
    let text = text()?;
    cache.set("hit", &text, None).await?;
    let stored = stored_bytes(&mut raw, &cache.entry_key("hit").await?, &text).await?;
    // Keys of the same length, which `clear` deletes too.
    let raw_prefix = cache.entry_key("raw").await?;
    let _: () = raw.set(&raw_prefix, &text).await?;
    let is_first = case.call == Call::FirstMiss;
    let handle = || if is_first { caches.cache(case.name).open() } else { Ok(cache.clone()) };
    let handles = (0..case.tasks).map(|_| handle()).collect::<Result<_, _>>()?;
    let sides = Arc::new(Sides { call: case.call, handles, raw, raw_prefix, text, misses: AtomicU64::new(0) });
    let usual_calls = if case.tasks == 1 { CALLS.0 } else { CALLS.1 };
    let calls = if is_first { READING_MISSES } else { usual_calls };
    let turns = TURNS * rounds * usual_calls / calls;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..turns {
        if is_first {
            for handle in &sides.handles {
                handle.get_or_insert_with("hit", || async { sides.text.clone() }).await?;
            }
        }
        if case.tasks == 1 {
            ours.extend(each(calls, async || sides.ours(0).await).await?);
            theirs.extend(each(calls, async || sides.raw().await).await?);
        } else {
            let (one, other, all) = (sides.clone(), sides.clone(), u32::try_from(case.tasks * calls)?);
            ours.push(pinned::by_tasks(case.tasks, calls, move |task, _| one.clone().ours_shared(task)).await? / all);
            theirs.push(pinned::by_tasks(case.tasks, calls, move |_, _| other.clone().raw_shared()).await? / all);
        }
    }
    let figure = Figure::of_times(case.name, (median(&mut ours), median(&mut theirs)), turns * case.tasks * calls);
    if matches!(case.call, Call::Miss | Call::FirstMiss) {
        ensure!(cache.exists("0").await?, "a computed value was not stored");
    }
    cache.clear().await?;
    let against = if case.call == Call::Hit { "raw GET of the text, p50" } else { "raw GET and SET of the text, p50" };
    Ok(figure.of(stored).against(against).goal(case.goal))
}

/// The subject and the reference of a case.
struct Sides {
    call: Call,
    /// One for each task.
    handles: Vec<Cache>,
    raw: MultiplexedConnection,
    raw_prefix: String,
    text: String,
    misses: AtomicU64,
}

impl Sides {
    async fn ours(&self, task: usize) -> anyhow::Result<()> {
        let (cache, compute) = (&self.handles[task], || async { self.text.clone() });
        let value = match self.call {
            Call::Hit => cache.get_or_insert_with("hit", compute).await?,
            Call::Miss | Call::FirstMiss => cache.get_or_insert_with(self.new_number().to_string(), compute).await?,
            Call::MissFloor { .. } => return self.raw_miss(self.call).await,
        };
        ensure!(value.len() == self.text.len(), "the value has changed");
        Ok(())
    }

    async fn raw(&self) -> anyhow::Result<()> {
        if self.call != Call::Hit {
            return self.raw_miss(Call::Miss).await;
        }
        self.raw.clone().get::<_, Option<String>>(&self.raw_prefix).await?.context("the entry is missing").map(drop)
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

    async fn ours_shared(self: Arc<Self>, task: usize) -> anyhow::Result<()> {
        self.ours(task).await
    }

    async fn raw_shared(self: Arc<Self>) -> anyhow::Result<()> {
        self.raw().await
    }

    fn new_number(&self) -> u64 {
        self.misses.fetch_add(1, Ordering::Relaxed)
    }
}
