//! `neighbour-p99`: the cache hits of a tenant beside a noisy one in the same runtime, compared with the same tenant alone.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bellwether::runtime::{Capture, Guest, GuestError, GuestRun, Output, Runtime, Tenant, TenantQuotas};
use tokio::time::{sleep, timeout};

use super::{PATIENCE, policy, printed};
use crate::cost::process_time;
use crate::measure::{Figure, micros, percentile};
use crate::report::Report;

/// The number of hits in a round, and the pause between two of them in milliseconds.
const HITS: usize = 1_000;
const PAUSE: &str = "1";

/// The command of `test-hostile` that takes all its memory and handles, and then floods the store.
const ALL_LIMITS: &str = "all-limits";

/// Each case with the command and the cores of the noisy tenant, and its goal.
const CASES: [(&str, &str, Option<f64>, &str); 3] = [
    ("neighbour-p99", ALL_LIMITS, Some(0.5), "≤ 1.5 ×"),
    ("neighbour-p99-computing", "loop", Some(0.5), "report"),
    ("neighbour-p99-unlimited", ALL_LIMITS, None, "report"),
];

/// Measures the selected cases. `component` is the guest `test-hostile`.
pub(super) async fn run(url: &str, component: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    for (case, command, cores, goal) in CASES {
        if !report.wants(case) {
            continue;
        }
        let runtime = Runtime::builder().store(url).prefix("bench-neighbour:").build().await?;
        let quiet = runtime.tenant("quiet", policy())?.load(component).await?;
        let quotas = cores.map_or_else(TenantQuotas::default, |cores| TenantQuotas::default().cores(cores));
        let (mut beside, mut alone) = (Beside::default(), Vec::new());
        for _ in 0..rounds {
            alone.extend(hits(&quiet).await?);
            let noisy = runtime.tenant("noisy", policy().tenant_quotas(quotas.clone()))?;
            beside.add_round(&quiet, &noisy, component, command).await?;
            runtime.wait_idle().await;
        }
        runtime.shutdown_within(Duration::ZERO).await;
        report.print(&beside.figure(case, &mut alone).goal(goal))?;
    }
    Ok(())
}

/// The hits beside the noisy tenant, and what was used during them.
#[derive(Default)]
struct Beside {
    hits: Vec<Duration>,
    elapsed: Duration,
    noisy_time: Duration,
    noisy_requests: u64,
    /// It includes work that no tenant is charged for, such as that of connections.
    process_time: Duration,
}

impl Beside {
    /// Starts the noise, measures hits, and removes the noisy tenant.
    async fn add_round(&mut self, quiet: &Guest, noisy: &Tenant, component: &Path, command: &str) -> Result<()> {
        let (guest, stdout) = (noisy.load(component).await?, Capture::default());
        let run = GuestRun::default().args([command]).stdout(Output::Capture(stdout.clone()));
        let running = tokio::spawn(async move { guest.run(run).await });
        if command == ALL_LIMITS {
            // It has all its memory and handles when it prints.
            printed(&stdout).await?;
        }
        // A new tenant first spends the idle time that it may save up.
        sleep(Duration::from_millis(300)).await;

        let (began, before, process_before) = (Instant::now(), noisy.usage(), process_time()?);
        self.hits.extend(hits(quiet).await?);
        let usage = noisy.usage();
        self.elapsed += began.elapsed();
        self.noisy_time += usage.processor_time.saturating_sub(before.processor_time);
        self.noisy_requests += usage.requests - before.requests;
        self.process_time += process_time()?.saturating_sub(process_before);

        noisy.remove().await;
        let end = running.await?;
        ensure!(matches!(end, Err(GuestError::Closed { .. })), "the noisy guest ended before its removal: {end:?}");
        Ok(())
    }

    fn figure(mut self, case: &str, alone: &mut [Duration]) -> Figure {
        let detail = format!(
            "median {:.0} µs, alone {:.0} µs; the noisy tenant used {:.2} cores and {} requests/s, the process {:.2} cores",
            micros(percentile(&mut self.hits, 50)),
            micros(percentile(alone, 50)),
            self.noisy_time.div_duration_f64(self.elapsed),
            u128::from(self.noisy_requests) * 1_000 / self.elapsed.as_millis().max(1),
            self.process_time.div_duration_f64(self.elapsed),
        );
        let times = (percentile(&mut self.hits, 99), percentile(alone, 99));
        Figure::of_times(case, times, self.hits.len()).against("the same tenant alone, p99").of(detail)
    }
}

/// Runs the guest that reads an entry. Returns how long each hit took.
async fn hits(guest: &Guest) -> Result<Vec<Duration>> {
    let (guest, stdout) = (guest.clone(), Capture::default());
    let run = GuestRun::default().args(["hit", &HITS.to_string(), PAUSE]).stdout(Output::Capture(stdout.clone()));
    // On a task, as in a service: both tenants then share the worker threads.
    let running = tokio::spawn(async move { guest.run(run).await });
    let status = timeout(PATIENCE, running).await.context("the neighbour does not end")???;
    ensure!(status.success(), "the neighbour ended with {status}");
    stdout.text().lines().map(|line| Ok(Duration::from_micros(line.parse()?))).collect()
}
