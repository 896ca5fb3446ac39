//! What tenants cost the host, and each other.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bellwether::guest::Grant;
use bellwether::runtime::{Capture, GuestPolicy, StageOptions, Wasm};
use bellwether::{Cache, Tenant};
use tokio::time::{sleep, timeout};

use crate::report::Report;

pub(crate) mod memory;
mod neighbour;
mod resources;
mod rules;
mod turns;

/// How long anything may take.
const PATIENCE: Duration = Duration::from_mins(2);

/// The files that tenants load.
#[derive(Debug, clap::Args)]
pub(crate) struct Components {
    /// `test-hostile`.
    pub(crate) hostile: PathBuf,
    /// `example-loyalty`.
    pub(crate) plugin: PathBuf,
    /// `example-msgpack`.
    pub(crate) serializer: PathBuf,
}

/// Measures the selected cases.
pub(crate) async fn run(url: &str, components: &Components, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    memory::run(components, report).await?;
    turns::run(&components.serializer, rounds, report).await?;
    neighbour::run(url, &components.hostile, rounds, report).await
}

fn policy() -> GuestPolicy {
    GuestPolicy::default().grant(Grant::all())
}

/// The name of a tenant's own serializer.
const OWN: &str = "own";

async fn add_serializer(tenant: &Tenant, wasm: Wasm) -> anyhow::Result<()> {
    Ok(tenant.add_stage(OWN, wasm, StageOptions::default().by_default(true)).await?)
}

/// Opens a cache with this serializer, and writes and reads its entry `key`.
async fn used_cache(tenant: &Tenant, serializer: &str) -> anyhow::Result<Cache> {
    let cache = tenant.caches().cache("values").serializer(serializer).open()?;
    cache.set("key", tenant.id(), Some(Duration::from_hours(1))).await?;
    ensure!(cache.get::<String>("key").await?.as_deref() == Some(tenant.id()), "a tenant did not read its own value");
    Ok(cache)
}

/// Waits until a guest has printed a line.
async fn printed(stdout: &Capture) -> anyhow::Result<()> {
    let line = async {
        while !stdout.bytes().contains(&b'\n') {
            sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(PATIENCE, line).await.context("a guest prints nothing")
}
