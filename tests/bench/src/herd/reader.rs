//! A process that reads an entry repeatedly, and reports its computations and the latency of each read.

use std::fmt::Write as _;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::contender::{CacheClient, Contender};
use super::{PACE, READERS};
use crate::processes::{input, monotonic};

/// The cache to read.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    contender: Contender,
    url: String,
}

/// Reads from the command `read` until the command `stop`. The output has these lines:
///
/// | line | meaning |
/// | --- | --- |
/// | `ready` | the process is connected |
/// | `computed ASKED BEGAN ENDED STORED` | a value was computed, with the times when its reader began to read, when the
/// computation began and ended, and when the value was stored |
/// | `reads BEGAN TOOK …` | the start and the duration of each read, after `stop` |
///
/// Times are nanoseconds of the monotonic clock, which all processes of a machine share.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let client = CacheClient::open(options.contender, &options.url).await?;
    let mut commands = BufReader::new(input()?).lines();
    println!("ready");
    if commands.next_line().await?.is_none() {
        return Ok(());
    }
    let (stop, stopped) = watch::channel(false);
    let mut readers = JoinSet::new();
    for number in 0..READERS {
        // The reads of all readers are spread evenly.
        readers.spawn(read(client.clone(), PACE / READERS * number, stopped.clone()));
    }
    let reads = tokio::select! {
        command = commands.next_line() => {
            stop.send_replace(true);
            if command?.is_none() {
                return Ok(());
            }
            readers.join_all().await
        }
        Some(ended) = readers.join_next() => vec![ended?],
    };
    let mut line = String::from("reads");
    for (began, took) in reads.into_iter().collect::<Result<Vec<_>, _>>()?.concat() {
        write!(line, " {} {}", began.as_nanos(), took.as_nanos())?;
    }
    println!("{line}");
    // The parent process closes the input when it has read the output.
    commands.next_line().await?;
    Ok(())
}

/// Runs one reader.
async fn read(
    client: CacheClient,
    offset: Duration,
    mut stopped: watch::Receiver<bool>,
) -> anyhow::Result<Vec<(Duration, Duration)>> {
    let mut ticks = interval_at(Instant::now() + offset, PACE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut reads = Vec::new();
    loop {
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => return Ok(reads),
            _ = ticks.tick() => {}
        }
        let asked = monotonic();
        let computed = client.read().await?;
        let stored = monotonic();
        reads.push((asked, stored.saturating_sub(asked)));
        if let Some((began, ended)) = computed {
            let [asked, began, ended, stored] = [asked, began, ended, stored].map(|at| at.as_nanos());
            println!("computed {asked} {began} {ended} {stored}");
        }
    }
}
