//! `cache-distant-*`: one busy key with a round trip of 2 ms, against the plain commands. `cache-increment-64` is on loopback.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bellwether::cache::{Cache, Caches};
use bellwether::store::StoreBuilder;
use bellwether_tests::{Proxy, Server};
use futures_util::future::try_join_all;
use redis::AsyncCommands as _;
use redis::aio::MultiplexedConnection;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::measure::{Figure, in_turn_async};
use crate::processes::{Workers, input, this_program};
use crate::report::Report;

/// The calls of each task in a round.
const CALLS: u32 = 100;
const CACHE: &str = "bench-distant";

/// A server behind a slow link.
struct Distant {
    url: String,
    _parts: (Proxy, Server),
}

/// The two sides of a comparison.
#[derive(Clone)]
enum Counter {
    Ours(Cache),
    Bare(MultiplexedConnection),
}

pub(super) async fn run(rounds: usize, report: &mut Report) -> Result<()> {
    for (case, processes, tasks) in [("cache-distant-increment", 1, 1), ("cache-distant-increment-128", 16, 8)] {
        if report.wants(case) {
            report.print(&of_processes(case, processes, tasks, rounds).await?.goal("≤ 1.3 ×"))?;
        }
    }
    if report.wants("cache-increment-64") {
        let server = Server::start()?;
        let (caches, raw) = connect(&server.url()).await?;
        let cache = caches.cache(CACHE).open()?;
        let sides = [Counter::Ours(cache.clone()), Counter::Bare(raw)];
        let figure = compare("cache-increment-64", &cache, 64, 10 * rounds, async |side| sides[side].count(64).await).await?;
        report.print(&figure.goal("report"))?;
    }
    let server = Distant::start()?;
    let (caches, mut raw) = connect(&server.url).await?;
    let cache = caches.cache(CACHE).open()?;
    if report.wants("cache-distant-touch") {
        let noise = (0..50_000).scan(1_u64, |state, _| {
            *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            Some(state.to_be_bytes()[0])
        });
        cache.set_bytes("session", &noise.collect::<Vec<_>>(), None).await?;
        let key = cache.entry_key("session").await?;
        let touch = async || cache.touch("session", Some(Duration::from_hours(1))).await?.then_some(()).context("it is missing");
        let times = in_turn_async(rounds, 100, touch, async || Ok(raw.pexpire(&key, 3_600_000).await?)).await?;
        report.print(&Figure::of_times("cache-distant-touch", times, rounds * 100).against("PEXPIRE, p50").goal("≤ 1.3 ×"))?;
    }
    if report.wants("cache-distant-update") {
        let update = async || Ok(cache.update("ours", |count: Option<u32>| count.unwrap_or(0) + 1).await.map(drop)?);
        let times = in_turn_async(rounds, 100, update, async || Ok(raw.incr("bare", 1).await?)).await?;
        report.print(&Figure::of_times("cache-distant-update", times, rounds * 100).against("INCR, p50").goal("report"))?;
    }
    Ok(())
}

/// Measures increments that no script can make.
#[cfg(feature = "components")]
pub(crate) async fn through_serializer(component: &std::path::Path, rounds: usize, report: &mut Report) -> Result<()> {
    use bellwether::stage::Stages;
    use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits};

    const CASE: &str = "cache-distant-increment-stage";
    if !report.wants(CASE) {
        return Ok(());
    }
    let stage =
        StageEngine::new(&StageEngineOptions::default())?.load("bench", &std::fs::read(component)?, StageLimits::default())?;
    let stages = Stages::builtin().with_serializer("bench", stage.serializer().context("the component has no serializer")?)?;
    let server = Distant::start()?;
    let (caches, raw) = connect(&server.url).await?;
    let cache = caches.with_stages(stages).cache(CACHE).serializer("bench").open()?;
    let sides = [Counter::Ours(cache.clone()), Counter::Bare(raw)];
    report.print(&compare(CASE, &cache, 64, rounds, async |side| sides[side].count(64).await).await?.goal("≤ 5 ×"))
}

async fn of_processes(case: &'static str, processes: usize, tasks: usize, rounds: usize) -> Result<Figure> {
    let server = Distant::start()?;
    let commands = (0..processes).map(|_| this_program(&["distant-counter", &server.url])).collect::<Result<Vec<_>>>()?;
    let mut workers = Workers::start("bellwether", commands)?;
    let round = async |side| {
        workers.send_to_all(&format!("[{side},{tasks}]\n")).await?;
        for _ in 0..processes {
            workers.receive().await?;
        }
        Ok(())
    };
    compare(case, &connect(&server.url).await?.0.cache(CACHE).open()?, processes * tasks, rounds, round).await
}

/// Runs a round of each side in turn. The time of a call is that of the slowest task, divided by its calls.
async fn compare(
    case: &'static str,
    cache: &Cache,
    tasks: usize,
    rounds: usize,
    mut round: impl AsyncFnMut(usize) -> Result<()>,
) -> Result<Figure> {
    let mut times = [Vec::new(), Vec::new()];
    for side in [0, 1].repeat(rounds) {
        let began = Instant::now();
        round(side).await?;
        times[side].push(began.elapsed() / CALLS);
    }
    let total = rounds * tasks * CALLS as usize;
    ensure!(cache.get("ours").await? == Some(total), "the counter differs from its {total} increments");
    let medians = times.map(|mut times| times.select_nth_unstable(rounds / 2).1.as_secs_f64() * 1e3);
    Ok(Figure::new(case, "ms", medians.into(), total).against("INCR").of(format!("{tasks} at once; none failed")))
}

/// Runs a round for each line of the input, which has the side and the number of tasks.
pub(crate) async fn count_on_command(url: &str) -> Result<()> {
    let ((caches, raw), mut lines) = (connect(url).await?, BufReader::new(input()?).lines());
    let sides = [Counter::Ours(caches.cache(CACHE).open()?), Counter::Bare(raw)];
    while let Some(line) = lines.next_line().await? {
        let (side, tasks): (usize, usize) = serde_json::from_str(&line)?;
        sides[side].count(tasks).await?;
        println!("done");
    }
    Ok(())
}

async fn connect(url: &str) -> Result<(Caches, MultiplexedConnection)> {
    Ok((Caches::new(StoreBuilder::new(url).open().await?), redis::Client::open(url)?.get_multiplexed_async_connection().await?))
}

impl Distant {
    fn start() -> Result<Self> {
        let server = Server::start()?;
        let proxy = Proxy::start(server.port())?;
        proxy.delay(Duration::from_millis(1));
        Ok(Self { url: format!("redis://127.0.0.1:{}", proxy.port()), _parts: (proxy, server) })
    }
}

impl Counter {
    async fn count(&self, tasks: usize) -> Result<()> {
        let task = |mut counter| async move {
            for _ in 0..CALLS {
                match &mut counter {
                    Self::Ours(cache) => cache.increment("ours", 1, None).await?,
                    Self::Bare(raw) => raw.incr("bare", 1).await?,
                };
            }
            anyhow::Ok(())
        };
        try_join_all((0..tasks).map(|_| tokio::spawn(task(self.clone())))).await?.into_iter().collect()
    }
}
