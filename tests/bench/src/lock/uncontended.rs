//! `lock-acquire-release*`: one task and a lock without competition, ours and those of other libraries, compared with two raw
//! commands.

use std::time::Duration;

use bellwether_tests::Server;

use super::contender::{Contender, LockClient};
use super::lock_workers::LockWorkers;
use super::raw::{self, RawLocks};
use super::{TURN, cycle, new_name};
use crate::measure::{Figure, each, in_turn_with_costs, median, micros};
use crate::pinned;
use crate::report::Report;
use crate::route::Route;

const OURS: [(&str, &str); 2] = [("lock-acquire-release", "none"), ("lock-acquire-release-network", "≤ 1.07 ×")];
const NEW_NAMES: &str = "lock-acquire-release-new";
const FLOOR: &str = "lock-acquire-release-floor";
const SCRIPTS: &str = "lock-acquire-release-scripts";
const RSLOCK: &str = "lock-acquire-release-rslock";
const REDIS_PY: &str = "lock-acquire-release-redis-py";

/// The number of calls in a round.
const CALLS: usize = 1_000;

/// Measures the selected cases.
pub(super) fn run(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let url = server.url();
    for (case, goal) in OURS {
        if report.wants(case) {
            report.print(&pinned::run(&url, async || one_name(case, &url, rounds).await)?.against(raw::NAME).goal(goal))?;
        }
    }
    if ![NEW_NAMES, FLOOR, SCRIPTS, RSLOCK, REDIS_PY].into_iter().any(|case| report.wants(case)) {
        return Ok(());
    }
    pinned::run(&url, async || measure(&url, rounds, report).await)
}

async fn one_name(case: &str, url: &str, rounds: usize) -> anyhow::Result<Figure> {
    let route = Route::of(case, url).await?;
    let (locks, mut raw) = (super::locks(&route.url).await?, RawLocks::connect(&route.url).await?);
    let lock = locks.lock("bench-ours");
    let (ours, theirs) = (async || cycle(&lock).await, async || raw.cycle("bench-raw").await);
    in_turn_with_costs(case, &route, rounds * CALLS / TURN, TURN, ours, theirs).await
}

async fn measure(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let locks = super::locks(url).await?;
    let mut raw = RawLocks::connect(url).await?;
    let keys = raw::script_keys("bench-ours");
    let mut rslock = LockClient::open(Contender::Rslock, url, "bench-rslock").await?;
    let mut redis_py = python(url, report).await;

    let [mut new_names, mut theirs, mut theirs_new, mut floor, mut scripts, mut of_rslock, mut of_redis_py] = Default::default();
    for _ in 0..rounds {
        for _ in 0..CALLS / TURN {
            turn(&mut theirs, async || raw.cycle("bench-raw").await).await?;
            turn(&mut new_names, async || cycle(&locks.lock(&new_name(""))).await).await?;
            turn(&mut theirs_new, async || raw.cycle(&new_name("")).await).await?;
            turn(&mut floor, async || raw.fenced_cycle("bench-raw").await).await?;
            turn(&mut scripts, async || raw.scripts_cycle(&keys, &[]).await).await?;
            if report.wants(RSLOCK) {
                let cycle = async || {
                    rslock.acquire().await?;
                    rslock.release().await
                };
                turn(&mut of_rslock, cycle).await?;
            }
        }
        if let Some(redis_py) = &mut redis_py {
            redis_py.send(0, &format!("cycles {CALLS}\n")).await?;
            Vec::extend(&mut of_redis_py, redis_py.cycles().await?);
        }
    }
    let (same, new) = (median(&mut theirs), median(&mut theirs_new));
    let cases = [
        (NEW_NAMES, new_names, new, "none"),
        (FLOOR, floor, same, "report"),
        (SCRIPTS, scripts, same, "report"),
        (RSLOCK, of_rslock, same, "report"),
        (REDIS_PY, of_redis_py, same, "report"),
    ];
    for (case, mut times, reference, goal) in cases.into_iter().filter(|(_, times, ..)| !times.is_empty()) {
        let figure = Figure::new(case, "µs", (micros(median(&mut times)), micros(reference)), times.len());
        report.print(&figure.against(raw::NAME).goal(goal))?;
    }
    Ok(())
}

async fn turn(times: &mut Vec<Duration>, cycle: impl AsyncFnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    times.extend(each(TURN, cycle).await?);
    Ok(())
}

/// Starts a worker with the lock of redis-py, if that case is selected and the library is available.
async fn python(url: &str, report: &mut Report) -> Option<LockWorkers> {
    if !report.wants(REDIS_PY) {
        return None;
    }
    LockWorkers::start(Contender::RedisPy, 1, url, "bench-redis-py").await.inspect_err(|why| report.skip(REDIS_PY, why)).ok()
}
