//! `lock-local-*`: many tasks of one process that compete for a lock, compared with one task that has no competition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bellwether::lock::{LockHandle, Locks};
use bellwether_tests::Server;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::measure::Figure;
use crate::report::Report;
use crate::route::Route;

/// The cases, and their tasks.
const CASES: [(&str, usize); 2] = [("lock-local-1000", 1_000), ("lock-local-64-network", 64)];

/// How long cycles are counted in a round, and how soon all tasks are waiting before that.
const COUNTED: Duration = Duration::from_secs(1);
const SETTLE: Duration = Duration::from_millis(500);

/// Measures the selected cases.
pub(super) async fn run(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    for (case, tasks) in CASES {
        if !report.wants(case) {
            continue;
        }
        let route = Route::of(case, &server.url()).await?;
        let locks = super::locks(&route.url).await?;
        let (mut many, mut one) = (Vec::new(), Vec::new());
        let mut counted = 0;
        for _ in 0..rounds {
            let (cycles, rate) = cycles(&locks, tasks).await?;
            counted += cycles;
            many.push(rate);
            one.push(self::cycles(&locks, 1).await?.1);
        }
        let medians = [many, one].map(|mut rates: Vec<f64>| *rates.select_nth_unstable_by(rounds / 2, f64::total_cmp).1);
        let figure = Figure::new(case, "cycles/s", medians.into(), counted);
        report.print(&figure.against("one task, uncontended").goal("≥ 0.5 ×"))?;
    }
    Ok(())
}

/// Returns how often `tasks` tasks acquired and released the lock while they were counted, and the rate per second.
async fn cycles(locks: &Locks, tasks: usize) -> anyhow::Result<(usize, f64)> {
    let lock = locks.lock(&format!("bench-local-{tasks}")).options(super::options());
    let (done, over) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let mut running = JoinSet::new();
    for _ in 0..tasks {
        running.spawn(cycle(lock.clone(), Arc::clone(&done), Arc::clone(&over)));
    }
    sleep(SETTLE).await;
    let (before, began) = (done.load(Ordering::Relaxed), Instant::now());
    sleep(COUNTED).await;
    let (after, took) = (done.load(Ordering::Relaxed), began.elapsed());
    over.store(true, Ordering::Relaxed);
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    let cycles = after - before;
    #[allow(clippy::cast_precision_loss, reason = "a count of cycles")]
    let rate = cycles as f64 / took.as_secs_f64();
    Ok((cycles, rate))
}

async fn cycle(lock: LockHandle, done: Arc<AtomicUsize>, over: Arc<AtomicBool>) -> anyhow::Result<()> {
    while !over.load(Ordering::Relaxed) {
        super::cycle(&lock).await?;
        done.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
