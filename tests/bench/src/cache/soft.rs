//! `herd-soft-p99`: read latency while a value is refreshed and no reader waits for that, including the reader that refreshes it.
//!
//! [`READERS`] readers read an entry that is stale after [`EXPIRES`] and takes [`COMPUTES`] to compute. There are so few that
//! more than one read in a hundred is a refresh, which affects the p99. Alternately, each reader reads an entry that never
//! expires.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use bellwether::cache::{Cache, Caches, ComputeError, Herd};
use bellwether::store::StoreBuilder;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::measure::{Figure, micros, percentile};
use crate::report::Report;

const CASE: &str = "herd-soft-p99";

const READERS: u32 = 8;
const READS: u32 = 100;
const PACE: Duration = Duration::from_millis(20);
const EXPIRES: Duration = Duration::from_millis(50);
const COMPUTES: Duration = Duration::from_millis(30);

const HERD: Herd = Herd { herd_timeout: Duration::from_mins(1), extend_timeout: Duration::from_secs(10) };

/// Measures the case.
pub(super) async fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    if !report.wants(CASE) {
        return Ok(());
    }
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let open = |name: &str, expire: Option<Duration>| caches.cache(name).herd(HERD).expire(expire).open();
    let (due, fresh) = (open("bench-soft", Some(EXPIRES))?, open("bench-fresh", None)?);
    for cache in [&due, &fresh] {
        cache.set("entry", &value(), None).await?;
    }
    let refreshes = Arc::new(AtomicUsize::new(0));
    let (mut all, mut hits) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let mut readers = JoinSet::new();
        for number in 0..READERS {
            let (due, fresh, refreshes) = (due.clone(), fresh.clone(), Arc::clone(&refreshes));
            readers.spawn(async move {
                sleep(PACE / READERS * number).await;
                let mut times = Vec::new();
                for _ in 0..READS {
                    times.push((read(&due, &refreshes).await?, read(&fresh, &refreshes).await?));
                    sleep(PACE).await;
                }
                anyhow::Ok(times)
            });
        }
        while let Some(times) = readers.join_next().await {
            let (some, others): (Vec<_>, Vec<_>) = times??.into_iter().unzip();
            all.extend(some);
            hits.extend(others);
        }
    }
    let (refreshes, n) = (refreshes.load(Ordering::Relaxed), all.len());
    ensure!(refreshes * 100 > n, "only {refreshes} of {n} reads were refreshes");
    let values = (micros(percentile(&mut all, 99)), micros(percentile(&mut hits, 99)));
    let [due, fresh] = [&mut all, &mut hits].map(|times| micros(percentile(times, 50)));
    let detail = format!("{refreshes} of them refreshed; p50 {due:.0} µs, and {fresh:.0} µs of fresh hits");
    report.print(&Figure::new(CASE, "µs", values, n).against("fresh hits, p99").goal("≤ 3 ×").of(detail))
}

async fn read(cache: &Cache, refreshes: &Arc<AtomicUsize>) -> anyhow::Result<Duration> {
    let refreshes = Arc::clone(refreshes);
    let compute = || async move {
        refreshes.fetch_add(1, Ordering::Relaxed);
        sleep(COMPUTES).await;
        Ok(value())
    };
    let start = Instant::now();
    cache.get_or_refresh_with("entry", compute).await.map_err(|why: ComputeError<Infallible>| why)?;
    Ok(start.elapsed())
}

/// Returns about 100 bytes.
fn value() -> String {
    "value ".repeat(16)
}
