//! `near-*`: the near cache.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bellwether::cache::{Cache, CacheSettings, Caches, NearLimits, StageChoice};
use bellwether::store::StoreBuilder;
use redis::aio::MultiplexedConnection;

use super::{KEY, document_text, document_value, raw_get};
use crate::cache::cbor_calls::CborCalls as _;
use crate::cached::Cached;
use crate::measure::{Figure, each, median, micros, percentile};
use crate::report::Report;

pub(super) const CACHE: &str = "bench-near";

const HIT: &str = "near-hit";
const HIT_CACHED: &str = "near-hit-cached";
const STALE: &str = "near-stale-p99";
const STALE_CUT: &str = "near-stale-cut-p99";

/// The number of calls in a round.
const CALLS: u32 = 20_000;

/// Measures the selected cases.
pub(super) async fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    if ![HIT, HIT_CACHED, STALE, STALE_CUT].into_iter().any(|case| report.wants(case)) {
        return Ok(());
    }
    let (near, far) = (open(url, true).await?, open(url, false).await?);
    far.set_cbor(KEY, document_value(), None, None).await?;
    copied(&near).await?;
    let connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
    let get = raw_get(&connection, far.entry_key(KEY).await?);
    let peer = if report.wants(HIT_CACHED) { peer(url).await.inspect_err(|why| report.skip(HIT_CACHED, why)).ok() } else { None };
    let (mut hits, mut gets, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..rounds {
        hits.push(batch(&near).await?);
        gets.extend(each(1_000, async || get().await).await?);
        if let Some(peer) = &peer {
            peers.extend(each(1_000, async || peer.get(KEY).await?.context("the entry is missing").map(drop)).await?);
        }
    }
    let raw = micros(median(&mut gets));
    let figure = Figure::new(HIT, "µs", (micros(median(&mut hits)), raw), rounds * CALLS as usize);
    report.print(&figure.against("raw GET of the same bytes, p50").goal("≤ 0.01 ×"))?;
    if !peers.is_empty() {
        let figure = Figure::new(HIT_CACHED, "µs", (micros(median(&mut peers)), raw), peers.len());
        report.print(&figure.against("raw GET of the same bytes, p50").goal("report"))?;
    }
    if report.wants(STALE) {
        let mut ages = stale(500, &near, &far, async || Ok(())).await?;
        report.print(&stale_figure(STALE, &mut ages, raw))?;
    }
    if report.wants(STALE_CUT) {
        let mut ages = stale(100, &near, &far, async || cut(&mut connection.clone()).await).await?;
        report.print(&stale_figure(STALE_CUT, &mut ages, raw))?;
    }
    Ok(())
}

/// Opens a cache of the crate `cached` with client-side caching. A value that it has set itself is not copied: its `set` first
/// reads the key, and then keeps the copy of a missing value.
async fn peer(url: &str) -> anyhow::Result<Cached> {
    let open = async |near| Cached::open(url, "bench-near-cached", None, near).await;
    open(false).await?.set(KEY, document_text()?).await?;
    open(true).await
}

/// Measures the time from the reply to a write of another client until reads return the new value. Calls an action just before
/// each write.
async fn stale(
    rounds: u32,
    near: &Cache,
    far: &Cache,
    before: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Duration>> {
    let mut ages = Vec::new();
    for round in 0..rounds {
        near.set(KEY, &round, None).await?;
        copied(near).await?;
        before().await?;
        far.set(KEY, &(round + 1), None).await?;
        let written = Instant::now();
        while near.get::<u32>(KEY).await? != Some(round + 1) {
            ensure!(written.elapsed() < Duration::from_secs(10), "the copy was not invalidated");
            tokio::task::yield_now().await;
        }
        ages.push(written.elapsed());
    }
    Ok(ages)
}

fn stale_figure(case: &'static str, ages: &mut [Duration], raw: f64) -> Figure {
    let most = ages.iter().max().copied().unwrap_or_default();
    let detail = format!("p50 {:.0} µs, at most {:.0} µs", micros(median(ages)), micros(most));
    let figure = Figure::new(case, "µs", (micros(percentile(ages, 99)), raw), ages.len());
    figure.of(detail).against("raw GET, p50").goal("report")
}

/// Closes the connection for invalidation messages, so that the next one is lost.
async fn cut(connection: &mut MultiplexedConnection) -> anyhow::Result<()> {
    let clients: String = redis::cmd("CLIENT").arg("LIST").query_async(connection).await?;
    let field = |client: &'_ str, name: &str| client.split(' ').find_map(|field| field.strip_prefix(name)).map(str::to_owned);
    let tracking = clients.lines().find(|client| field(client, "flags=").is_some_and(|flags| flags.contains('B')));
    let id = tracking.and_then(|client| field(client, "id=")).context("no connection receives invalidation messages")?;
    let closed: u32 = redis::cmd("CLIENT").arg("KILL").arg("ID").arg(id).query_async(connection).await?;
    ensure!(closed == 1, "the connection was closed already");
    Ok(())
}

/// Opens the cache with its own connection.
pub(super) async fn open(url: &str, near: bool) -> anyhow::Result<Cache> {
    let caches = Caches::new(StoreBuilder::new(url).open().await?).with_near_limits(limits());
    Ok(caches.with_defaults(settings(near))?.cache(CACHE).open()?)
}

/// Returns limits under which copies do not become too old during the test.
pub(super) fn limits() -> NearLimits {
    NearLimits { age: Duration::from_hours(1), ..NearLimits::default() }
}

/// Returns the settings with which the guest opens the cache too.
pub(super) fn settings(near: bool) -> CacheSettings {
    CacheSettings::default().near(near).serializer("cbor").compressor(StageChoice::None)
}

/// Returns the mean time of a hit.
pub(super) async fn batch(cache: &Cache) -> anyhow::Result<Duration> {
    let start = Instant::now();
    for _ in 0..CALLS {
        cache.get_cbor(KEY, None).await?.context("the entry is missing")?;
    }
    Ok(start.elapsed() / CALLS)
}

/// Waits until the near cache has a copy, which shows by much faster reads.
pub(super) async fn copied(cache: &Cache) -> anyhow::Result<()> {
    let begun = Instant::now();
    loop {
        cache.get_cbor(KEY, None).await?;
        let start = Instant::now();
        cache.get_cbor(KEY, None).await?;
        if start.elapsed() < Duration::from_micros(15) {
            return Ok(());
        }
        ensure!(begun.elapsed() < Duration::from_secs(10), "the near cache keeps no copies");
    }
}
