//! Servers in processes of their own, and their comparison.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::load::{self, Seen};
use crate::measure::Figure;

/// A server, which ends when this is dropped.
pub(crate) struct Server {
    process: Child,
    address: SocketAddr,
}

impl Server {
    pub(crate) async fn start(mut command: Command) -> anyhow::Result<Self> {
        let started = command.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let mut process = started.with_context(|| format!("cannot start {command:?}"))?;
        let mut lines = BufReader::new(process.stderr.take().context("a server has no standard error")?).lines();
        let address = async {
            while let Some(line) = lines.next_line().await? {
                if let Some((_, address)) = line.split_once("http://") {
                    return Ok(address.trim_end_matches('/').parse()?);
                }
                eprintln!("{line}");
            }
            anyhow::bail!("{command:?} ended")
        };
        let address = timeout(Duration::from_mins(5), address).await.context("a server does not listen")??;
        // Nobody needs the rest, but the server must be able to write it.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Ok(Self { process, address })
    }

    /// Returns the whole response to one request.
    pub(crate) async fn ask(&self, path: &str) -> anyhow::Result<String> {
        load::ask(self.address, path).await
    }

    /// The processor time so far, in steps of 10 ms. Only Linux tells it.
    pub(crate) fn processor_time(&self) -> Option<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.process.id()?)).ok()?;
        let ticks = stat.rsplit(')').next()?.split_whitespace().skip(11).take(2);
        ticks.map(|ticks| Some(Duration::from_millis(10) * ticks.parse().ok()?)).sum()
    }
}

/// A server, the path to ask for, and a part of the expected answer.
pub(super) type Subject<'a> = (&'a Server, &'a str, &'static str);

/// How fast a server was.
#[derive(Clone, Copy, Default)]
pub(super) struct Speed {
    /// Of the median round.
    per_second: f64,
    /// Of the same round, in microseconds.
    p99: u32,
    requests: usize,
}

impl Speed {
    fn of(mut rounds: Vec<Seen>) -> Self {
        rounds.sort_unstable_by(|one, other| one.per_second().total_cmp(&other.per_second()));
        let requests = rounds.iter().map(|round| round.requests as usize).sum();
        rounds.get(rounds.len() / 2).map_or_default(|median| Self { per_second: median.per_second(), p99: median.p99, requests })
    }

    pub(super) fn beside(self, reference: Self, case: &str) -> Figure {
        let detail = format!("p99 {} µs, reference {} µs", self.p99, reference.p99);
        Figure::new(case, "1/s", (self.per_second, reference.per_second), self.requests).of(detail)
    }
}

/// Asks servers in turn.
pub(super) async fn compare<const N: usize>(subjects: [Subject<'_>; N], rounds: usize) -> anyhow::Result<[Speed; N]> {
    let mut seen = [(); N].map(|()| Vec::new());
    // The first round warms them up.
    for round in 0..=rounds {
        for (seen, (server, path, expected)) in seen.iter_mut().zip(subjects) {
            let answers = load::send(server.address, path, expected).await?;
            seen.extend((round > 0).then_some(answers));
        }
    }
    Ok(seen.map(Speed::of))
}
