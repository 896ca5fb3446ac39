//! The load on a server. wrk makes it, because a client that needs much of the processor makes all servers look alike.

use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;

/// Prints wrk's summary as the last line. A function that sees each response would slow it down.
const SUMMARY: &str = r#"
function done(summary, latency)
  local errors = 0
  for _, count in pairs(summary.errors) do errors = errors + count end
  print(string.format('{"requests":%d,"errors":%d,"micros":%d,"p99":%d}',
    summary.requests, errors, summary.duration, latency:percentile(99)))
end"#;

/// What the clients have seen.
#[derive(Deserialize)]
pub(super) struct Seen {
    pub(super) requests: u32,
    /// Failed connections, timeouts, and responses with a status from 400 on.
    errors: u32,
    micros: u64,
    /// In microseconds.
    pub(super) p99: u32,
}

impl Seen {
    pub(super) fn per_second(&self) -> f64 {
        f64::from(self.requests) / Duration::from_micros(self.micros).as_secs_f64()
    }
}

/// Sends requests for a path on 32 connections, for a second. None may fail, and one more has to get an answer with `expected`.
pub(super) async fn send(address: SocketAddr, path: &str, expected: &str) -> anyhow::Result<Seen> {
    let mut script = tempfile::NamedTempFile::new()?;
    script.write_all(SUMMARY.as_bytes())?;
    let mut wrk = Command::new("wrk");
    wrk.args(["--threads=1", "--connections=32", "--duration=1s", "--header=Host: localhost", "--script"]).arg(script.path());
    let output = wrk.arg(format!("http://{address}{path}")).output().await.context("cannot start wrk: install it")?;
    ensure!(output.status.success(), "wrk failed: {}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8(output.stdout)?;
    let seen: Seen = serde_json::from_str(printed.lines().last().unwrap_or_default()).context("wrk printed no summary")?;
    ensure!(seen.errors == 0 && seen.requests > 0, "requests have failed: {printed}");
    let answer = ask(address, path).await?;
    ensure!(answer.contains(expected), "an unexpected answer: {answer}");
    Ok(seen)
}

pub(super) async fn ask(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let (mut stream, mut answer) = (TcpStream::connect(address).await?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
