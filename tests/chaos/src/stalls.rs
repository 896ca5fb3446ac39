//! Notices when a server or a client stands still without a fault, as it does on a busy machine.
//!
//! Nothing here uses the library. So a defect of the library cannot look like a stall, and excuse itself.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::clock::{millis, now};
use crate::history::Span;

/// The pause between two signs of life.
const INTERVAL: Duration = Duration::from_millis(50);

/// A longer time between two signs of life is a stall. It is half the time limit of a request.
const MAX_SILENCE: u64 = millis(250);

/// Sends `PING` to all servers until it is dropped. It runs on the runtime of the proxies, so it notices their stalls too.
#[derive(Debug)]
pub(crate) struct ServerWatch {
    stalls: Arc<Mutex<Vec<Span>>>,
    _tasks: JoinSet<()>,
}

impl ServerWatch {
    pub(crate) fn start(ports: &[u16], runtime: &Handle) -> Self {
        let (stalls, mut tasks) = (Arc::default(), JoinSet::new());
        for port in ports {
            tasks.spawn_on(watch_server(*port, Arc::clone(&stalls)), runtime);
        }
        Self { stalls, _tasks: tasks }
    }

    /// Ends the watch, and returns when any server was silent.
    pub(crate) fn finish(self) -> Vec<Span> {
        std::mem::take(&mut self.stalls.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn watch_server(port: u16, stalls: Arc<Mutex<Vec<Span>>>) {
    let (mut connection, mut last) = (None, now());
    loop {
        // A refusal is no stall: the server was killed, and that is recorded as a fault.
        connection = ping(connection, port).await;
        stalls.lock().unwrap_or_else(PoisonError::into_inner).extend(sign_of_life(&mut last));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the connection if it is still open.
async fn ping(open: Option<BufReader<TcpStream>>, port: u16) -> Option<BufReader<TcpStream>> {
    let mut connection = match open {
        Some(connection) => connection,
        None => BufReader::new(TcpStream::connect(("127.0.0.1", port)).await.ok()?),
    };
    connection.write_all(b"PING\r\n").await.ok()?;
    (connection.read_line(&mut String::new()).await.ok()? > 0).then_some(connection)
}

/// Reports the stalls of this process, from a thread of its own.
pub(crate) fn watch_this_process(report: impl Fn(Span) + Send + 'static) {
    std::thread::spawn(move || {
        let mut last = now();
        loop {
            std::thread::sleep(INTERVAL);
            if let Some(stall) = sign_of_life(&mut last) {
                report(stall);
            }
        }
    });
}

/// Returns the time since the last sign of life, if it was a stall.
fn sign_of_life(last: &mut u64) -> Option<Span> {
    let to = now();
    let from = std::mem::replace(last, to);
    (to - from > MAX_SILENCE).then_some(Span { from, to })
}
