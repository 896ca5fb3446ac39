//! `tenants-turns`: the cost of a stage that many tenants use in turn.

use std::path::Path;

use anyhow::{Context as _, Result};
use bellwether::runtime::StageOptions;
use bellwether::{Cache, Runtime};

use super::{policy, used_cache};
use crate::measure::{Figure, in_turn_async};
use crate::report::Report;

const TENANTS: usize = 100;

/// The gets that are timed together. The median of single gets would hide a minority of slow tenants.
const GETS: u32 = 2_000;

pub(super) async fn run(serializer: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    const CASE: &str = "tenants-turns";
    if !report.wants(CASE) {
        return Ok(());
    }
    let runtime = Runtime::builder().store("memory:").stage_with("msgpack", serializer, StageOptions::default()).build().await?;
    let mut caches = Vec::new();
    for number in 0..TENANTS {
        caches.push(used_cache(&runtime.tenant(format!("{number:03}"), policy())?, "msgpack").await?);
    }
    let (many, one) = in_turn_async(rounds * 10, 1, async || gets(&caches).await, async || gets(&caches[..1]).await).await?;
    let figure = Figure::of_times(CASE, (many / GETS, one / GETS), rounds * 10 * GETS as usize);
    report.print(&figure.against("one active tenant").goal("≤ 1.5 ×").of(format!("{TENANTS} active tenants")))
}

async fn gets(caches: &[Cache]) -> Result<()> {
    for cache in caches.iter().cycle().take(GETS as usize) {
        cache.get::<String>("key").await?.context("the entry is gone")?;
    }
    Ok(())
}
