//! `cache-throughput-64-zlib`, `guest-1000-gets`, `blocking-gets` and `near-hit-guest`: the cost of stages and callers that are components.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bellwether::cache::{Caches, StageChoice};
use bellwether::runtime::{Capture, Guest, GuestRun, Output, Runtime};
use bellwether::stage::Stages;
use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits};
use bellwether::store::StoreBuilder;

use super::{KEY, document_value, get, near, prepare, throughput};
use crate::cache::cbor_calls::CborCalls as _;
use crate::measure::{Figure, median, micros};
use crate::report::Report;
use crate::start::load;

/// The number of concurrent gets of one entry in a guest.
const GETS: u32 = 1_000;

/// Measures `cache-throughput-64-zlib`.
pub(crate) async fn stage(url: &str, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "cache-throughput-64-zlib";
    if !report.wants(CASE) {
        return Ok(());
    }
    let wasm = std::fs::read(component).with_context(|| format!("cannot read {}", component.display()))?;
    let stage = StageEngine::new(&StageEngineOptions::default())?.load("bench", &wasm, StageLimits::default())?;
    let stages = Stages::builtin().with_compressor("bench", stage.compressor().context("the component has no compressor")?)?;
    let caches = Caches::new(StoreBuilder::new(url).open().await?).with_stages(stages);
    let value = document_value();
    let native = prepare(&caches, "bench-zlib", StageChoice::Default, &value).await?;
    let wasm = prepare(&caches, "bench-wasm", StageChoice::Named("bench".into()), &value).await?;
    let figure = throughput(CASE, get(&wasm), get(&native), rounds).await?;
    report.print(&figure.against("the same natively, 64 tasks").goal("≥ 0.35 ×"))
}

/// Measures the calls of guests.
pub(crate) async fn guest(url: &str, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    thousand_gets(url, component, rounds, report).await?;
    blocking_gets(url, component, rounds, report).await?;
    near_hit(url, component, rounds, report).await
}

/// Measures 1,000 concurrent gets in a guest, compared with native ones.
async fn thousand_gets(url: &str, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "guest-1000-gets";
    if !report.wants(CASE) {
        return Ok(());
    }
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let cache = prepare(&caches, "bench-bare", StageChoice::None, &document_value()).await?;
    let runtime = Runtime::builder().store(url).build().await?;
    let guest = load(&runtime, component).await?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.extend(run(&guest, cache.name()).await?);
        for _ in 0..10 {
            let start = Instant::now();
            let gets = (0..GETS).map(|_| cache.get_cbor(KEY, None));
            for got in futures_util::future::join_all(gets).await {
                ensure!(got?.is_some(), "the entry is missing");
            }
            theirs.push(start.elapsed() / GETS);
        }
    }
    let n = ours.len() * GETS as usize;
    runtime.wait_idle().await;
    let figure = Figure::new(CASE, "µs", (micros(median(&mut ours)), micros(median(&mut theirs))), n);
    report.print(&figure.against("the same natively, a get").goal("≤ 1.8 ×"))
}

/// Measures 100 guests that make 10 gets each, by calls that suspend the whole guest, compared with asynchronous calls.
async fn blocking_gets(url: &str, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "blocking-gets";
    const GUESTS: usize = 100;
    if !report.wants(CASE) {
        return Ok(());
    }
    let runtime = Runtime::builder().store(url).build().await?;
    let cache = prepare(&runtime.caches(), "bench-bare", StageChoice::None, &document_value()).await?;
    let (concurrent, blocking) =
        (load(&runtime, component).await?, load(&runtime, &component.with_file_name("bench_blocking.wasm")).await?);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds * 3 {
        for (guest, times) in [(&blocking, &mut ours), (&concurrent, &mut theirs)] {
            let start = Instant::now();
            let runs = (0..GUESTS).map(|_| guest.run(GuestRun::default().args([cache.name(), KEY, "10"])));
            for status in futures_util::future::join_all(runs).await {
                ensure!(status?.success(), "a guest failed");
            }
            times.push(start.elapsed());
        }
    }
    let figure = Figure::of_times(CASE, (median(&mut ours), median(&mut theirs)), rounds * 3);
    report.print(&figure.against("the same by asynchronous calls").goal("≤ 2 ×"))
}

/// Measures hits of the near cache in a guest, compared with native ones.
async fn near_hit(url: &str, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "near-hit-guest";
    if !report.wants(CASE) {
        return Ok(());
    }
    let native = near::open(url, true).await?;
    native.set_cbor(KEY, document_value(), None, None).await?;
    near::copied(&native).await?;
    let runtime = Runtime::builder().store(url).near_limits(near::limits()).cache_defaults(near::settings(true)).build().await?;
    // All guests of a round use the copy that the first one makes.
    near::copied(&runtime.caches().cache(near::CACHE).open()?).await?;
    let guest = load(&runtime, component).await?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.extend(run(&guest, near::CACHE).await?);
        theirs.push(near::batch(&native).await?);
    }
    let n = ours.len() * GETS as usize;
    let figure = Figure::new(CASE, "µs", (micros(median(&mut ours)), micros(median(&mut theirs))), n);
    runtime.wait_idle().await;
    report.print(&figure.against("the same natively").goal("≤ 2 ×"))
}

/// Runs the guest on a cache. Returns the mean time of a get for each time that it made [`GETS`] concurrent ones.
async fn run(guest: &Guest, cache: &str) -> anyhow::Result<Vec<Duration>> {
    let stdout = Capture::default();
    let status = guest.run(GuestRun::default().args([cache, KEY]).stdout(Output::Capture(stdout.clone()))).await?;
    ensure!(status.success(), "the guest ended with {status}");
    let text = stdout.text();
    let times = text.lines().map(|line| {
        let nanos = line.parse().with_context(|| format!("the guest printed {line:?}"))?;
        Ok(Duration::from_nanos(nanos) / GETS)
    });
    times.collect()
}
