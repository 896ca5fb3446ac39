//! `lock-handoff-*`: the time from the start of a release until the next acquire returns in another process.
//!
//! The workers take turns: one holds the lock for [`HOLD`] while all others wait. It then releases the lock, and waits again only
//! when another worker has it. So every figure is of a real hand-off, and a lock has no advantage if its last holder can
//! immediately acquire it again. All kinds of locks are measured in the same way, in alternating rounds.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bellwether::lock::LockOptions;
use bellwether_tests::Server;
use tokio::time::sleep;

use super::contender::Contender;
use super::lock_workers::LockWorkers;
use crate::measure::{Figure, micros, percentile};
use crate::report::Report;

/// The numbers of processes that take turns.
const SIZES: [usize; 3] = [2, 8, 64];

/// How long a worker holds the lock. The previous holder is waiting again by then.
const HOLD: Duration = Duration::from_millis(2);

/// How soon all workers are waiting.
const SETTLE: Duration = Duration::from_millis(100);

/// The most hand-offs in a round, and its longest duration. Locks that poll are slow.
const HANDOFFS: usize = 200;
const ROUND: Duration = Duration::from_secs(2);

/// Measures the selected cases.
pub(super) async fn run(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    for size in SIZES {
        let mut contenders =
            vec![Contender::Bellwether, Contender::Fair, Contender::Unconfirmed, Contender::RedisPy, Contender::Rslock];
        contenders.retain(|contender| {
            let case = case(*contender, size);
            (*contender != Contender::Fair || size == 8) && (report.wants(&case) || report.wants(&p99(&case)))
        });
        if !contenders.is_empty() {
            measure(&contenders, size, server, rounds, report).await?;
        }
    }
    Ok(())
}

/// Measures these locks and the raw reference.
async fn measure(
    contenders: &[Contender],
    size: usize,
    server: &Server,
    rounds: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut raw = Entrant::start(Contender::Blpop, size, server).await?;
    server.command::<u64>(&["RPUSH", &name(Contender::Blpop, size), "token"])?;
    let mut entrants = Vec::new();
    for &contender in contenders {
        match Entrant::start(contender, size, server).await {
            Ok(entrant) => entrants.push(entrant),
            Err(why) if contender != Contender::Bellwether => report.skip(&case(contender, size), &why),
            Err(why) => return Err(why),
        }
    }
    for _ in 0..rounds {
        for entrant in entrants.iter_mut().chain([&mut raw]) {
            entrant.round().await?;
        }
    }
    for mut entrant in entrants {
        let (middle, tail) = match entrant.contender {
            Contender::Bellwether | Contender::Fair => ("≤ 1.6 ×", "≤ 5 ×"),
            _ => ("report", "report"),
        };
        let case = case(entrant.contender, size);
        let mut figure = |case: String, percent| {
            let values = (micros(percentile(&mut entrant.times, percent)), micros(percentile(&mut raw.times, percent)));
            Figure::new(case, "µs", values, entrant.times.len())
        };
        report.print(&figure(case.clone(), 50).against("raw BLPOP hand-off, p50").goal(middle))?;
        report.print(&figure(p99(&case), 99).against("raw BLPOP hand-off, p99").goal(tail))?;
    }
    Ok(())
}

fn case(contender: Contender, size: usize) -> String {
    match contender {
        Contender::Bellwether => format!("lock-handoff-{size}"),
        Contender::Fair => format!("lock-fair-handoff-{size}"),
        other => format!("lock-handoff-{size}-{}", other.name()),
    }
}

fn p99(case: &str) -> String {
    format!("{case}-p99")
}

/// Returns the name of the lock for a kind of lock.
fn name(contender: Contender, size: usize) -> String {
    format!("bench-handoff-{size}-{}", contender.name())
}

/// A kind of lock with its workers and results.
struct Entrant {
    contender: Contender,
    workers: LockWorkers,
    times: Vec<Duration>,
}

impl Entrant {
    async fn start(contender: Contender, size: usize, server: &Server) -> anyhow::Result<Self> {
        let (url, name) = (server.url(), name(contender, size));
        if contender == Contender::Fair {
            // If this kind of lock is not available, the error is reported once, and not by every worker.
            super::locks(&url).await?.lock(&name).options(LockOptions { fair: true, ..super::options() }).check()?;
        }
        Ok(Self { contender, workers: LockWorkers::start(contender, size, &url, &name).await?, times: Vec::new() })
    }

    /// Lets the workers take turns. Afterwards, none holds the lock or waits.
    async fn round(&mut self) -> anyhow::Result<()> {
        let workers = &mut self.workers;
        for worker in 0..workers.size() {
            workers.send(worker, "acquire\n").await?;
        }
        let (mut holder, _) = workers.acquired().await?;
        sleep(SETTLE).await;
        let began = Instant::now();
        for _ in 0..HANDOFFS {
            workers.send(holder, "release\n").await?;
            let (next, acquired) = workers.acquired().await?;
            ensure!(next != holder, "a worker acquired the lock without a command to do so");
            workers.send(holder, "report\nacquire\n").await?;
            let released = workers.released().await?;
            self.times.push(acquired.checked_sub(released).context("two workers held the lock at once")?);
            holder = next;
            sleep(HOLD).await;
            if began.elapsed() > ROUND {
                break;
            }
        }
        for _ in 1..workers.size() {
            workers.send(holder, "release\n").await?;
            holder = workers.acquired().await?.0;
        }
        workers.send(holder, "release\nreport\n").await?;
        workers.released().await.map(drop)
    }
}
