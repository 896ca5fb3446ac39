//! `herd-hot`, `herd-cold`, `herd-moka` and `herd-p99*`: how often an expired value is computed when many readers need it, and how
//! long they wait.
//!
//! [`PROCESSES`] processes with [`READERS`] readers each read one entry on one server. Computing its value takes [`COMPUTES`],
//! and it expires after [`EXPIRES`]. The reads of a reader are [`PACE`] apart, and those of all readers are spread evenly. That
//! makes about 5,100 reads per second, far below the limit of the server, so latencies contain no queueing. The computation is a
//! pause, which uses no processor time. All caches are measured in the same way, one after the other.
//!
//! A further computation is one too many if it begins before the first value of the same expiry has itself expired.

use std::time::Duration;

use anyhow::Context as _;
use bellwether_tests::Server;
use tokio::time::timeout;

use self::contender::{Contender, WITHOUT_PEERS};
use self::tally::Tally;
use crate::measure::{Figure, micros, percentile};
use crate::processes::{Workers, this_program};
use crate::report::Report;

mod contender;
#[cfg(feature = "peers")]
mod moka;
pub(crate) mod reader;
mod tally;

const PROCESSES: usize = 4;
const READERS: u32 = 64;

/// The time between two reads of a reader.
const PACE: Duration = Duration::from_millis(50);

/// The duration of a computation.
const COMPUTES: Duration = Duration::from_millis(200);

/// How long a value lives.
const EXPIRES: Duration = Duration::from_secs(1);

/// All computations for one expiry end within this time after the first one, because they began before that ended.
const SETTLE: Duration = Duration::from_millis(500);

/// Each cache with the case and the goal of its computations, and those of its slowest reads.
const CASES: [(Contender, [(&str, &str); 2]); 3] = [
    (Contender::Hot, [("herd-hot", "exactly 1"), ("herd-p99", "≤ 3 ×")]),
    (Contender::Cold, [("herd-cold", "exactly 1"), ("herd-p99-cold", "report")]),
    (Contender::Moka, [("herd-moka", "report"), ("herd-p99-moka", "report")]),
];

/// Measures the selected cases over this many expiries.
pub(crate) async fn run(server: &Server, expiries: usize, report: &mut Report) -> anyhow::Result<()> {
    for (contender, [(count, count_goal), (p99, p99_goal)]) in CASES {
        if contender == Contender::Moka && !cfg!(feature = "peers") {
            report.skip(count, &WITHOUT_PEERS);
            report.skip(p99, &WITHOUT_PEERS);
        } else if report.wants(count) || report.wants(p99) {
            let tally = herd(contender, server, expiries).await?;
            report.print(&computed(count, &tally).goal(count_goal))?;
            report.print(&waited(p99, &tally).goal(p99_goal))?;
        }
    }
    Ok(())
}

/// Lets the processes read until the entry has expired and been computed this many times.
async fn herd(contender: Contender, server: &Server, expiries: usize) -> anyhow::Result<Tally> {
    let command = || {
        let mut command = this_program(&["reader", contender.name()])?;
        command.arg(server.url());
        anyhow::Ok(command)
    };
    let commands = (0..PROCESSES).map(|_| command()).collect::<Result<Vec<_>, _>>()?;
    let mut workers = Workers::start(contender.name(), commands)?;
    for _ in 0..PROCESSES {
        let (_, line) = workers.receive().await?;
        anyhow::ensure!(line == "ready", "a reader of {} sent {line:?} instead of `ready`", contender.name());
    }
    workers.send_to_all("read\n").await?;
    // The first value was computed without an expiry before it.
    let mut tally = Tally::default();
    while tally.expiries() < expiries {
        tally.add(&workers.receive().await?.1)?;
    }
    while let Ok(receive) = timeout(SETTLE, workers.receive()).await {
        tally.add(&receive?.1)?;
    }
    workers.send_to_all("stop\n").await?;
    while tally.finished_processes() < PROCESSES {
        tally.add(&workers.receive().await?.1).context("a reader that was stopped")?;
    }
    Ok(tally)
}

/// Returns a figure of the computations per expiry.
fn computed(case: &str, tally: &Tally) -> Figure {
    let mut reads = tally.reads(|_| true);
    let [p50, p99] = [50, 99].map(|percent| micros(percentile(&mut reads, percent)));
    let detail = format!("at most {}; {} reads, p50 {p50:.0} µs, p99 {p99:.0} µs", tally.worst(), reads.len());
    Figure::new(case, "times", (tally.mean(), 1.0), tally.expiries()).against("the minimum").of(detail)
}

/// Returns a figure of the slowest reads during computations, compared with the rest of the time.
fn waited(case: &str, tally: &Tally) -> Figure {
    let (mut during, mut calm) = (tally.reads(|computed| computed), tally.reads(|computed| !computed));
    let [during_p50, calm_p50] = [&mut during, &mut calm].map(|times| micros(percentile(times, 50)));
    let values = (micros(percentile(&mut during, 99)), micros(percentile(&mut calm, 99)));
    let detail = format!("p50 {during_p50:.0} µs, and {calm_p50:.0} µs without a computation");
    Figure::new(case, "µs", values, during.len()).against("p99 without a computation").of(detail)
}
