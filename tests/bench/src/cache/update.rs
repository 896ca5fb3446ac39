//! `cache-update*`, `cache-increment-contended` and `cache-take`: updates and rate limiters, with default settings.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bellwether::cache::{Cache, Caches, Rate};
use bellwether::store::StoreBuilder;
use futures_util::future::try_join_all;
use redis::AsyncCommands as _;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::measure::{Figure, in_turn_async, in_turn_with_costs};
use crate::processes::{Workers, input, this_program};
use crate::report::Report;
use crate::route::Route;

const CALLS: usize = 500;
const ROUND: Duration = Duration::from_secs(1);

/// GCRA as one would write it for a single rate. ARGV: the microseconds of the cost, and those of the capacity.
const BARE_TAKE: &str = "local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local backlog = math.max(0, (redis.call('GET', KEYS[1]) or 0) - now) + ARGV[1]
if backlog <= tonumber(ARGV[2]) then redis.call('SET', KEYS[1], now + backlog, 'PX', math.ceil(backlog / 1000)) end
return backlog";

pub(super) async fn run(url: &str, rounds: usize, report: &mut Report) -> Result<()> {
    let cases = [
        ("cache-update", String::new(), CALLS, "≤ 1.6 ×"),
        ("cache-update-network", String::new(), CALLS / 5, "report"),
        ("cache-update-1k", super::document_text()?, CALLS, "report"),
    ];
    for (case, text, calls, goal) in cases {
        if !report.wants(case) {
            continue;
        }
        let route = Route::of(case, url).await?;
        let cache = open(&Caches::new(StoreBuilder::new(&route.url).open().await?))?;
        let mut raw = redis::Client::open(&*route.url)?.get_multiplexed_async_connection().await?;
        cache.set(case, &(0, text), None).await?;
        let stored: Vec<u8> = raw.get(cache.entry_key(case).await?).await?;
        let () = raw.set(case, stored).await?;
        let add_one = |value: Option<(u64, String)>| value.map(|(count, text)| (count + 1, text)).context("the entry is missing");
        let bare = async || {
            let stored: Vec<u8> = raw.get(case).await?;
            Ok(raw.set(case, stored).await?)
        };
        let update = async || cache.update(case, add_one).await?.map(drop);
        let figure = in_turn_with_costs(case, &route, 4 * rounds, calls, update, bare).await?;
        report.print(&figure.against("raw GET and SET of the same bytes, p50").goal(goal))?;
    }
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let (cache, mut raw) = (open(&caches)?, redis::Client::open(url)?.get_multiplexed_async_connection().await?);
    if report.wants("cache-take") {
        let (limiter, script) =
            (caches.rate_limiter("bench", Rate::per_second(1_000).capacity(u32::MAX))?, redis::Script::new(BARE_TAKE));
        let take = async || limiter.take("one", 1).await?.allowed.then_some(()).context("a call was refused");
        let bare = async || Ok(script.key("take").arg(1_000).arg(1_000 * u64::from(u32::MAX)).invoke_async(&mut raw).await?);
        let times = in_turn_async(4 * rounds, CALLS, take, bare).await?;
        report.print(&Figure::of_times("cache-take", times, 4 * rounds * CALLS).against("a bare script, p50").goal("≤ 1.2 ×"))?;
    }
    contended(url, &cache, rounds, report).await
}

async fn contended(url: &str, cache: &Cache, rounds: usize, report: &mut Report) -> Result<()> {
    const CASE: &str = "cache-increment-contended";
    if !report.wants(CASE) {
        return Ok(());
    }
    let commands = (0..4).map(|_| this_program(&["incrementer", url])).collect::<Result<Vec<_>>>()?;
    let mut workers = Workers::start("bellwether", commands)?;
    let (mut rates, mut total, mut longest) = ([Vec::new(), Vec::new()], 0, 0);
    for _ in 0..rounds {
        for ((processes, tasks), rates) in [(4, "16\n"), (1, "1\n")].into_iter().zip(&mut rates) {
            let (began, mut count) = (Instant::now(), 0);
            for worker in 0..processes {
                workers.send(worker, tasks).await?;
            }
            for _ in 0..processes {
                let (calls, millis): (u32, u64) = serde_json::from_str(&workers.receive().await?.1)?;
                (count, longest) = (count + calls, longest.max(millis));
            }
            rates.push(f64::from(count) / began.elapsed().as_secs_f64());
            total += count;
        }
    }
    ensure!(cache.get("counter").await? == Some(total), "the counter differs from its {total} increments");
    let medians = rates.map(|mut rates| *rates.select_nth_unstable_by(rounds / 2, f64::total_cmp).1);
    let figure = Figure::new(CASE, "1/s", medians.into(), total as usize).against("one task alone").goal("≥ 0.5 ×");
    report.print(&figure.of(format!("4 processes with 16 tasks; none failed; the longest call took {longest} ms")))
}

/// Increments one counter for a round, with as many tasks as each line of the input says. Prints the calls, and the longest in ms.
pub(crate) async fn increment_on_command(url: &str) -> Result<()> {
    let (cache, mut lines) = (open(&Caches::new(StoreBuilder::new(url).open().await?))?, BufReader::new(input()?).lines());
    while let Some(tasks) = lines.next_line().await? {
        let began = Instant::now();
        let task = |cache: Cache| async move {
            let mut times = Vec::new();
            while began.elapsed() < ROUND {
                let call = Instant::now();
                cache.increment("counter", 1, None).await?;
                times.push(call.elapsed().as_millis());
            }
            anyhow::Ok(times)
        };
        let times = try_join_all((0..tasks.parse::<u32>()?).map(|_| tokio::spawn(task(cache.clone())))).await?;
        let times = times.into_iter().collect::<Result<Vec<_>>>()?.concat();
        println!("[{},{}]", times.len(), times.iter().max().unwrap_or(&0));
    }
    Ok(())
}

fn open(caches: &Caches) -> Result<Cache> {
    Ok(caches.cache("bench-update").open()?)
}
