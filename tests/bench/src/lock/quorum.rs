//! `lock-quorum`: a lock that a majority of replicas has confirmed, compared with raw commands that also ask the replicas.
//! `lock-quorum-raw`: those, compared with raw commands to the primary alone. Each is measured on an idle cluster, and on one with
//! writers that load all primaries. `lock-quorum-scripts`: a raw client with our scripts.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bellwether::lock::{Kind, LockHandle, LockOptions};
use bellwether_tests::{Cluster, Server};

use super::TURN;
use super::raw::{self, RawLocks};
use crate::measure::{Figure, each, median, micros};
use crate::processes::{Workers, this_program};
use crate::report::Report;

/// The number of attempts, on the idle and on the loaded cluster.
const ATTEMPTS: usize = 10_000;

/// The number of concurrent writers on the loaded cluster.
const WRITERS: &str = "50";

const ASKING: &str = "raw commands that ask the replicas, p50";

/// A case, the same case with raw commands, and whether writers load the cluster.
const CASES: [(&str, &str, bool); 2] =
    [("lock-quorum", "lock-quorum-raw", false), ("lock-quorum-loaded", "lock-quorum-raw-loaded", true)];

/// Measures the selected cases.
pub(super) async fn run(report: &mut Report) -> anyhow::Result<()> {
    let cases = CASES.map(|(case, bare, loaded)| {
        (case, ["", "-failed", "-scripts"].iter().any(|end| report.wants(&format!("{case}{end}"))), bare, loaded)
    });
    if cases.iter().all(|(_, wanted, bare, _)| !wanted && !report.wants(bare)) {
        return Ok(());
    }
    let cluster = Cluster::start()?;
    let options = LockOptions { kind: Kind::Quorum, ..super::options() };
    let lock = super::locks(&cluster.url()).await?.lock("bench-quorum").options(options);
    // The key is in the slot of the lock, so both have the same primary.
    let key = "{bench-quorum}raw";
    let mut raw = RawLocks::connect(&cluster.primary_of(key)?.url()).await?;
    let replicas = raw::readonly(cluster.replicas_of(key)?.into_iter().map(Server::url)).await?;
    for (case, wanted, bare, loaded) in cases {
        let wants_bare = report.wants(bare);
        if !wanted && !wants_bare {
            continue;
        }
        let writers = if loaded { Some(writers(&cluster).await?) } else { None };
        let mut tried = Tried::default();
        let (mut confirmed, mut theirs, mut scripts) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ATTEMPTS / TURN {
            if wanted {
                tried.attempt(&lock).await?;
                let keys = raw::script_keys("bench-quorum");
                scripts.extend(each(TURN, async || raw.scripts_cycle(&keys, &replicas).await).await?);
            }
            confirmed.extend(each(TURN, async || raw.confirmed_cycle(key, &replicas).await).await?);
            if wants_bare {
                theirs.extend(each(TURN, async || raw.cycle(key).await).await?);
            }
        }
        drop(writers);
        let reference = micros(median(&mut confirmed));
        if wants_bare {
            let figure = Figure::new(bare, "µs", (reference, micros(median(&mut theirs))), confirmed.len());
            report.print(&figure.against(raw::NAME).goal("report"))?;
        }
        if wanted {
            tried.print(case, reference, if loaded { "≤ 1.4 ×" } else { "≤ 1.3 ×" }, report)?;
            let figure = Figure::new(format!("{case}-scripts"), "µs", (micros(median(&mut scripts)), reference), scripts.len());
            report.print(&figure.against(ASKING).goal("report"))?;
        }
    }
    Ok(())
}

/// Attempts to acquire a lock without competition.
#[derive(Default)]
struct Tried {
    times: Vec<Duration>,
    failed: usize,
}

impl Tried {
    async fn attempt(&mut self, lock: &LockHandle) -> anyhow::Result<()> {
        for _ in 0..TURN {
            let began = Instant::now();
            match lock.try_acquire().await {
                Ok(Some(guard)) => {
                    guard.release().await?;
                    self.times.push(began.elapsed());
                }
                Ok(None) | Err(_) => self.failed += 1,
            }
        }
        Ok(())
    }

    fn print(mut self, case: &str, reference: f64, goal: &'static str, report: &mut Report) -> anyhow::Result<()> {
        let attempts = self.times.len() + self.failed;
        let figure = Figure::new(case, "µs", (micros(median(&mut self.times)), reference), self.times.len());
        report.print(&figure.against(ASKING).goal(goal))?;
        #[allow(clippy::cast_precision_loss, reason = "a count of attempts")]
        let counts = (self.failed as f64, attempts as f64);
        report.print(&Figure::new(format!("{case}-failed"), "attempts", counts, attempts).against("all attempts").goal("0"))
    }
}

/// Starts writers for each primary. They end when this is dropped.
async fn writers(cluster: &Cluster) -> anyhow::Result<Workers> {
    let mut command = this_program(&["writers", "--tasks", WRITERS])?;
    for primary in cluster.primaries()? {
        let mut keys = (0..10_000).map(|n| format!("load-{n}"));
        let key = keys.find(|key| cluster.primary_of(key).is_ok_and(|of_key| of_key.port() == primary.port()));
        command.arg(format!("{}={}", primary.url(), key.context("no key is on one of the primaries")?));
    }
    let mut writers = Workers::start("the load", [command])?;
    ensure!(writers.receive().await?.1 == "ready", "the writers are not ready");
    Ok(writers)
}
