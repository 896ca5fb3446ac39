//! Worker processes that are controlled over pipes, with one command per line, and the workers' side of the pipes.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use rustix::fd::AsFd as _;
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Worker processes of one kind. They end when this is dropped.
pub(crate) struct Workers {
    each: Vec<Worker>,
    lines: mpsc::UnboundedReceiver<(usize, String)>,
    /// The name of the measured library, for errors.
    library: &'static str,
}

struct Worker {
    _process: Child,
    commands: ChildStdin,
}

/// How long a reply may take, including the polls of 64 other workers.
const PATIENCE: Duration = Duration::from_secs(30);

impl Workers {
    /// Starts a process for each command.
    pub(crate) fn start(library: &'static str, commands: impl IntoIterator<Item = Command>) -> anyhow::Result<Self> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut each = Vec::new();
        for (worker, mut command) in commands.into_iter().enumerate() {
            let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
            let mut process = piped.spawn().with_context(|| format!("cannot start a worker of {library}"))?;
            let commands = process.stdin.take().context("a worker has no input")?;
            let mut lines = BufReader::new(process.stdout.take().context("a worker has no output")?).lines();
            let sender = sender.clone();
            tokio::spawn(async move {
                // An empty line marks the end of the output.
                while let Ok(Some(line)) = lines.next_line().await {
                    if sender.send((worker, line)).is_err() {
                        return;
                    }
                }
                _ = sender.send((worker, String::new()));
            });
            each.push(Worker { _process: process, commands });
        }
        Ok(Self { each, lines: receiver, library })
    }

    /// The number of workers.
    pub(crate) fn size(&self) -> usize {
        self.each.len()
    }

    /// Sends commands to a worker, one per line.
    pub(crate) async fn send(&mut self, worker: usize, commands: &str) -> anyhow::Result<()> {
        let worker = self.each.get_mut(worker).context("the worker does not exist")?;
        Ok(worker.commands.write_all(commands.as_bytes()).await?)
    }

    /// Sends commands to all workers.
    pub(crate) async fn send_to_all(&mut self, commands: &str) -> anyhow::Result<()> {
        for worker in &mut self.each {
            worker.commands.write_all(commands.as_bytes()).await?;
        }
        Ok(())
    }

    /// Waits for a line from any worker. Returns the worker's number and the line. Fails if a worker has ended.
    pub(crate) async fn receive(&mut self) -> anyhow::Result<(usize, String)> {
        let library = self.library;
        let line = timeout(PATIENCE, self.lines.recv()).await.with_context(|| format!("no worker of {library} replies"))?;
        match line.context("all workers have ended")? {
            (_, line) if line.is_empty() => bail!("a worker of {library} ended"),
            line => Ok(line),
        }
    }
}

/// Returns a command that starts this program again.
pub(crate) fn this_program(arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("cannot tell where this program is")?);
    command.args(arguments);
    Ok(command)
}

/// Returns the standard input as a pipe. Reading it does not block the runtime.
pub(crate) fn input() -> anyhow::Result<pipe::Receiver> {
    pipe::Receiver::from_owned_fd(std::io::stdin().as_fd().try_clone_to_owned()?).context("the standard input is not a pipe")
}

/// Returns the time of the monotonic clock, which all processes of a machine share.
pub(crate) fn monotonic() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}
