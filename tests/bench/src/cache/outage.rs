//! `outage-*`: the effect on a caller when its server is killed or paused.
//!
//! Each round has its own server and a caller that repeatedly needs one value. Its computation is a pause of [`COMPUTES`].

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bellwether::cache::{Cache, Caches, ComputeError};
use bellwether::store::{StoreBuilder, StoreOptions};
use bellwether_tests::Server;
use redis::AsyncCommands as _;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::KEY;
use crate::measure::{Figure, each, micros, percentile};
use crate::report::Report;

const FIRST: &str = "outage-first";
const CALL: &str = "outage-call";
const BACK: &str = "outage-back";

/// The duration of a computation.
const COMPUTES: Duration = Duration::from_millis(10);

/// The most later calls in a round, and the longest time for them.
const CALLS: usize = 200;
const CALLING: Duration = Duration::from_secs(10);

/// How soon the cache must be used again.
const RECOVERY: Duration = Duration::from_secs(30);

/// How long the plain client waits before it connects again. Ours has pauses of up to the same length.
const PAUSE: Duration = Duration::from_secs(1);

/// The fault of the server.
#[derive(Debug, Clone, Copy)]
enum Outage {
    Killed,
    Stopped,
}

/// The measured times, alternately for a killed and a paused server.
#[derive(Debug, Default)]
struct Times {
    first: [Vec<Duration>; 2],
    calls: Vec<Duration>,
    computations: Vec<Duration>,
    back: [Vec<Duration>; 2],
    /// The times of a plain client that reconnects until it gets a reply.
    plain: Vec<Duration>,
}

/// Measures the selected cases.
pub(super) async fn run(rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    if ![FIRST, CALL, BACK].into_iter().any(|case| report.wants(case)) {
        return Ok(());
    }
    let mut times = Times::default();
    // Each round takes seconds, and the results differ little.
    for _ in 0..rounds.min(3) {
        for outage in [Outage::Killed, Outage::Stopped] {
            times.measure(outage).await?;
        }
    }
    let Times { first, calls, computations, back, plain } = &mut times;
    let worst = |times: &[Vec<Duration>; 2]| {
        let [killed, stopped] = times.each_ref().map(|times| times.iter().max().copied().unwrap_or_default());
        let detail = format!("killed {:.1} ms, stopped {:.1} ms", millis(killed), millis(stopped));
        (millis(killed.max(stopped)), detail)
    };
    let ((slowest, detail), n) = (worst(first), first.iter().map(Vec::len).sum());
    let limit = millis(StoreOptions::default().response_timeout);
    let figure = Figure::new(FIRST, "ms", (slowest, limit), n).against("`response_timeout`; the slowest first call");
    report.print(&figure.goal("≤ 1 ×, and the computation").of(detail))?;

    let n = calls.len();
    let (ours, bare) = (percentile(calls, 99), percentile(computations, 99));
    let more = format!("{:.3} ms more", millis(ours) - millis(bare));
    let figure = Figure::new(CALL, "ms", (millis(ours), millis(bare)), n).against("the computation alone, p99");
    report.print(&figure.goal("≤ 1.09 ×").of(more))?;

    let ((slowest, detail), n) = (worst(back), back.iter().map(Vec::len).sum());
    let plain = millis(percentile(plain, 50));
    let figure = Figure::new(BACK, "ms", (slowest, plain), n)
        .against("a plain client that connects after a second, p50; ours at the worst");
    report.print(&figure.goal("≤ 1.5 ×").of(detail))
}

impl Times {
    async fn measure(&mut self, outage: Outage) -> anyhow::Result<()> {
        let mut server = block_in_place(Server::start)?;
        let url = server.url();
        let cache = Caches::new(StoreBuilder::new(&url).open().await?).cache("bench-outage").open()?;
        call(&cache).await?;
        ensure!(!call(&cache).await?, "the value is not stored");
        match outage {
            Outage::Killed => server.kill(),
            Outage::Stopped => server.pause()?,
        }
        let start = Instant::now();
        ensure!(call(&cache).await?, "there is a value without the store");
        self.first[outage as usize].push(start.elapsed());

        let begun = Instant::now();
        for _ in 0..CALLS {
            if begun.elapsed() > CALLING {
                break;
            }
            self.calls.extend(each(1, async || call(&cache).await.map(drop)).await?);
            self.computations.extend(each(1, async || compute().await.map_err(Into::into).map(drop)).await?);
        }

        match outage {
            Outage::Killed => block_in_place(|| server.restart())?,
            Outage::Stopped => server.resume()?,
        }
        let start = Instant::now();
        let (back, plain) = tokio::join!(used_again(&cache, start), answered(&url, start));
        self.back[outage as usize].push(back?);
        self.plain.push(plain?);
        Ok(())
    }
}

async fn compute() -> Result<u32, Infallible> {
    sleep(COMPUTES).await;
    Ok(7)
}

/// Gets the value. Returns whether this call computed it.
async fn call(cache: &Cache) -> anyhow::Result<bool> {
    let mut computed = false;
    let compute = async || {
        computed = true;
        compute().await
    };
    cache.get_or_try_insert_with(KEY, compute).await.map_err(|why: ComputeError<Infallible>| why)?;
    Ok(computed)
}

/// Returns the time until a value comes from the store again.
async fn used_again(cache: &Cache, start: Instant) -> anyhow::Result<Duration> {
    let used = async {
        while call(cache).await? {}
        Ok(start.elapsed())
    };
    timeout(RECOVERY, used).await?
}

/// Returns the time until a plain client gets a reply again, if its last attempt came just too early.
async fn answered(url: &str, start: Instant) -> anyhow::Result<Duration> {
    let client = redis::Client::open(url)?;
    let get = async || client.get_multiplexed_async_connection().await?.get::<_, Option<Vec<u8>>>(KEY).await;
    let answered = async {
        sleep(PAUSE).await;
        while get().await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        start.elapsed()
    };
    Ok(timeout(RECOVERY, answered).await?)
}

fn millis(time: Duration) -> f64 {
    micros(time) / 1e3
}
