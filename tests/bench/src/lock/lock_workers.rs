//! Worker processes that acquire and release one lock.

use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::contender::Contender;
use super::peers;
use crate::processes::{Workers, this_program};

/// The workers for one kind of lock. They end when this is dropped.
pub(super) struct LockWorkers {
    workers: Workers,
    contender: Contender,
}

impl LockWorkers {
    /// Starts `size` workers, and waits until all are connected.
    pub(super) async fn start(contender: Contender, size: usize, url: &str, name: &str) -> anyhow::Result<Self> {
        let command = || {
            let mut command = match contender {
                Contender::RedisPy => peers::redis_py_worker()?,
                _ => this_program(&["worker", contender.name()])?,
            };
            command.args([url, name]);
            anyhow::Ok(command)
        };
        let commands = (0..size).map(|_| command()).collect::<Result<Vec<_>, _>>()?;
        let mut lock_workers = Self { workers: Workers::start(contender.name(), commands)?, contender };
        for _ in 0..size {
            lock_workers.receive("ready").await?;
        }
        Ok(lock_workers)
    }

    /// The number of workers.
    pub(super) fn size(&self) -> usize {
        self.workers.size()
    }

    /// Sends commands to a worker, one per line.
    pub(super) async fn send(&mut self, worker: usize, commands: &str) -> anyhow::Result<()> {
        self.workers.send(worker, commands).await
    }

    /// Waits until a worker has acquired the lock. Returns its number and the time.
    pub(super) async fn acquired(&mut self) -> anyhow::Result<(usize, Duration)> {
        self.receive_time("acquired").await
    }

    /// Waits until a worker reports the start of its last release. An acquire before that means two holders at once.
    pub(super) async fn released(&mut self) -> anyhow::Result<Duration> {
        Ok(self.receive_time("released").await?.1)
    }

    /// Waits until a worker reports the times of its cycles.
    pub(super) async fn cycles(&mut self) -> anyhow::Result<Vec<Duration>> {
        Ok(self.receive("cycles").await?.1)
    }

    async fn receive_time(&mut self, expected: &str) -> anyhow::Result<(usize, Duration)> {
        let (worker, times) = self.receive(expected).await?;
        Ok((worker, *times.first().context("the message has no time")?))
    }

    /// The next message has to begin with the word `expected`. Returns its worker and its times.
    async fn receive(&mut self, expected: &str) -> anyhow::Result<(usize, Vec<Duration>)> {
        let (worker, line) = self.workers.receive().await?;
        let mut words = line.split(' ');
        ensure!(words.next() == Some(expected), "a worker of {} sent {line:?} instead of {expected:?}", self.contender.name());
        let times = words.map(|word| word.parse().map(Duration::from_nanos)).collect::<Result<Vec<_>, _>>()?;
        Ok((worker, times))
    }
}
