//! Reads the counters and the resources of this process.

use std::alloc::System;
use std::fs;

use anyhow::{Context, Result};
use bellwether_soak_host::protocol::{Status, Usage};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

pub(crate) struct Meter(PrometheusHandle);

impl Meter {
    /// Installs the recorder. Earlier events are not counted.
    pub(crate) fn install() -> Result<Self> {
        // Histograms with buckets have a constant size.
        Ok(Self(PrometheusBuilder::new().set_buckets(&[1.0])?.install_recorder()?))
    }

    pub(crate) fn status(&self) -> Result<Status> {
        let counter = |line: &str| {
            let (name, count) = line.rsplit_once(' ').filter(|(name, _)| name.contains("_total"))?;
            Some((name.to_owned(), count.parse().ok()?))
        };
        Ok(Status { counters: self.0.render().lines().filter_map(counter).collect(), usage: usage()? })
    }
}

fn usage() -> Result<Usage> {
    let status = fs::read_to_string("/proc/self/status").context("cannot read /proc: the soak needs Linux")?;
    let number = |name: &str| {
        let number = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<u64>().ok());
        number.with_context(|| format!("/proc/self/status has no {name}"))
    };
    let heap = ALLOCATOR.stats();
    Ok(Usage {
        memory_kib: number("RssAnon:").or_else(|_| number("VmRSS:"))?,
        allocations: heap.allocations.saturating_sub(heap.deallocations).try_into()?,
        threads: number("Threads:")?,
        descriptors: fs::read_dir("/proc/self/fd")?.count().try_into()?,
    })
}
