//! Clients that send the same request again and again.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// The number of clients, each with a connection of its own.
const CLIENTS: usize = 32;

/// How long they send requests.
const TIME: Duration = Duration::from_secs(1);

/// What the clients have seen.
pub(super) struct Seen {
    /// The duration of each request.
    pub(super) times: Vec<Duration>,
    pub(super) per_second: f64,
}

/// Sends requests for a path. The answers have to contain `expected`.
pub(super) async fn send(address: SocketAddr, path: &str, expected: &'static str) -> anyhow::Result<Seen> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let began = Instant::now();
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let request = request.clone();
        clients.spawn(async move {
            let mut stream = TcpStream::connect(address).await.context("a client cannot connect")?;
            stream.set_nodelay(true)?;
            let (mut times, mut answer) = (Vec::new(), Vec::new());
            while began.elapsed() < TIME {
                let sent = Instant::now();
                stream.write_all(request.as_bytes()).await?;
                answer.clear();
                while !is_whole(&answer)? {
                    ensure!(stream.read_buf(&mut answer).await? > 0, "the server has closed a connection");
                }
                times.push(sent.elapsed());
                ensure!(contains(&answer, expected), "an unexpected answer: {}", String::from_utf8_lossy(&answer));
            }
            Ok(times)
        });
    }
    let mut times = Vec::new();
    while let Some(client) = clients.join_next().await {
        times.extend(client??);
    }
    #[allow(clippy::cast_precision_loss, reason = "there are far fewer requests")]
    let per_second = times.len() as f64 / began.elapsed().as_secs_f64();
    Ok(Seen { times, per_second })
}

fn contains(answer: &[u8], text: &str) -> bool {
    answer.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

/// Whether a response has arrived with its whole body.
fn is_whole(answer: &[u8]) -> anyhow::Result<bool> {
    const END: &[u8] = b"\r\n\r\n";
    let Some(end) = answer.windows(END.len()).position(|bytes| bytes == END) else { return Ok(false) };
    let (head, body) = answer.split_at(end + END.len());
    let head = std::str::from_utf8(head)?.to_ascii_lowercase();
    let mut lines = head.lines();
    if lines.clone().any(|line| line == "transfer-encoding: chunked") {
        return Ok(body.ends_with(b"0\r\n\r\n"));
    }
    match lines.find_map(|line| line.strip_prefix("content-length: ")) {
        Some(length) => Ok(body.len() >= length.parse()?),
        None => bail!("a response has no length: {head}"),
    }
}
