//! `lock-renewal`: the processor time of a process that renews many locks.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bellwether::lock::Guard;
use bellwether_tests::Server;
use futures_util::future::try_join_all;
use tokio::time::sleep;

use crate::cost::process_time;
use crate::measure::Figure;
use crate::report::Report;

const CASE: &str = "lock-renewal";
const GUARDS: usize = 10_000;

/// Long enough for two renewals of each lock. A lease is renewed when a third of it has passed.
const COUNTED: Duration = Duration::from_secs(20);

/// After this time, the background work of the acquires is done, and the next renewal is not due yet.
const SETTLE: Duration = Duration::from_secs(5);

/// Measures the case if it is selected.
pub(super) async fn run(server: &Server, report: &mut Report) -> anyhow::Result<()> {
    if !report.wants(CASE) {
        return Ok(());
    }
    let locks = super::locks(&server.url()).await?;
    let mut guards: Vec<Guard> = Vec::with_capacity(GUARDS);
    for names in (0..GUARDS).collect::<Vec<_>>().chunks(100) {
        let acquired = names.iter().map(|n| {
            let lock = locks.lock(&format!("bench-renewal-{n}")).options(super::options());
            async move { lock.try_acquire().await?.context("the lock is held by another client") }
        });
        guards.extend(try_join_all(acquired).await?);
    }
    sleep(SETTLE).await;
    let (used, began) = (process_time()?, Instant::now());
    sleep(COUNTED).await;
    let (used, took) = (process_time()?.saturating_sub(used), began.elapsed());

    for guard in guards.iter().step_by(GUARDS / 100) {
        let left = guard.remaining().await?.context("a lock has lost its lease")?;
        ensure!(left > super::LEASE / 2, "a lock is not renewed: {left:?} are left");
    }
    drop(guards);
    locks.wait_idle().await;
    let milliseconds = |time: Duration| time.as_secs_f64() * 1e3;
    let figure = Figure::new(CASE, "ms", (milliseconds(used), milliseconds(took)), GUARDS);
    report.print(&figure.against("as long on one core, two renewals of each guard").goal("≤ 0.01 ×"))
}
