//! `cache-compute-many*`: a thousand missing keys in one call, uncompressed, compared with a raw pipeline of GETs and one of SETs
//! to the same servers.

use std::time::Instant;

use anyhow::ensure;
use bellwether::cache::{Caches, StageChoice};
use bellwether::store::StoreBuilder;
use bellwether_tests::Cluster;

use super::compute::{stored_bytes, text};
use super::many::{KEYS, Raw};
use crate::measure::{Figure, median};
use crate::pinned;
use crate::report::Report;

/// Measures the selected cases on one server and on a cluster with three primaries.
pub(super) async fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const ONE: [&str; 2] = ["cache-compute-many", "cache-compute-many-floor"];
    const CLUSTER: [&str; 2] = ["cache-compute-many-cluster", "cache-compute-many-cluster-floor"];
    let mut figures = Vec::new();
    if ONE.iter().any(|case| report.wants(case)) {
        figures.extend(pinned::run(url, async || measure(ONE, url, |_| Ok(url.to_owned()), rounds).await)?);
    }
    if CLUSTER.iter().any(|case| report.wants(case)) {
        let cluster = Cluster::start()?;
        figures.extend(measure(CLUSTER, &cluster.url(), |key| Ok(cluster.primary_of(key)?.url()), rounds).await?);
    }
    figures.iter().try_for_each(|figure| report.print(figure))
}

/// The floor is raw pipelines that claim each entry, and fill it with a script of its own.
async fn measure(
    [case, floor]: [&str; 2],
    url: &str,
    server: impl Fn(&str) -> anyhow::Result<String>,
    rounds: usize,
) -> anyhow::Result<[Figure; 2]> {
    const CALLS: usize = 20;
    const RAW: &str = "raw pipelines of 1,000 GETs and 1,000 SETs, p50";
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let cache = caches.cache("bench-compute-many").compressor(StageChoice::None).open()?;
    let (text, keys) = (text()?, (0..KEYS).map(|number| format!("key-{number}")).collect::<Vec<_>>());
    let raw = Raw::connect(&cache, &keys, &server).await?;
    let compute = |missing: Vec<&String>| std::future::ready(vec![text.clone(); missing.len()]);
    let script = raw.load_fill_script().await?;
    let [mut ours, mut theirs, mut least] = [(); 3].map(|()| Vec::new());
    for _ in 0..rounds * CALLS {
        raw.delete().await?;
        let start = Instant::now();
        raw.fill_missing(&text).await?;
        theirs.push(start.elapsed());
        raw.delete().await?;
        let start = Instant::now();
        raw.claim_and_fill_missing(&script, &text).await?;
        least.push(start.elapsed());
        raw.delete().await?;
        let start = Instant::now();
        cache.get_or_insert_many_with(&keys, compute).await?;
        ours.push(start.elapsed());
    }
    ensure!(cache.get_many::<String, _>(&keys).await?.iter().all(Option::is_some), "a computed value was not stored");
    let first = cache.entry_key("key-0").await?;
    let mut connection = redis::Client::open(server(&first)?)?.get_multiplexed_async_connection().await?;
    let figure = Figure::of_times(case, (median(&mut ours), median(&mut theirs)), rounds * CALLS);
    let stored = stored_bytes(&mut connection, &first, &text).await?;
    let floor = Figure::of_times(floor, (median(&mut least), median(&mut theirs)), rounds * CALLS);
    Ok([figure.of(stored).against(RAW).goal("≤ 3 ×"), floor.against(RAW).goal("report")])
}
