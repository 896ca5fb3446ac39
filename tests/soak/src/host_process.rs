//! One host process, and the requests that it has not answered yet.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bellwether_soak_host::protocol::{Answer, Request};
use bellwether_tests::process::Process;
use bellwether_tests::wait::{until, with_limit};

/// After this time a request counts as stuck. The first one waits until the components are compiled.
const ANSWER_LIMIT: Duration = Duration::from_mins(4);

/// A run fails if a host needs longer to exit.
const EXIT_LIMIT: Duration = Duration::from_secs(30);

type Pending = Mutex<HashMap<u64, Sender<Answer>>>;

#[derive(Debug)]
pub(crate) struct HostProcess {
    pub(crate) number: u32,
    process: Process,
    input: Mutex<ChildStdin>,
    /// The thread that reads answers owns the senders, so all waits end when the process does.
    pending: Weak<Pending>,
}

impl HostProcess {
    pub(crate) fn start(number: u32, mut command: Command) -> Result<Self> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let child = process.child();
        let (input, output) = child.stdin.take().zip(child.stdout.take()).context("a host has no pipes")?;
        let pending = Arc::new(Pending::default());
        let host = Self { number, process, input: Mutex::new(input), pending: Arc::downgrade(&pending) };
        std::thread::spawn(move || {
            let answers =
                BufReader::new(output).lines().map_while(|line| serde_json::from_str::<(u64, Answer)>(&line.ok()?).ok());
            for (id, answer) in answers {
                if let Some(waiter) = pending.lock().unwrap_or_else(PoisonError::into_inner).remove(&id) {
                    // The waiter may have given up.
                    _ = waiter.send(answer);
                }
            }
        });
        Ok(host)
    }

    /// Sends a request, and waits for its answer.
    pub(crate) fn ask(&self, id: u64, request: &Request) -> Result<Answer> {
        let exited = || anyhow!("process {} exited by itself", self.number);
        let (sender, answer) = mpsc::channel();
        self.pending.upgrade().ok_or_else(exited)?.lock().unwrap_or_else(PoisonError::into_inner).insert(id, sender);
        let line = serde_json::to_string(&(id, request))? + "\n";
        self.input.lock().unwrap_or_else(PoisonError::into_inner).write_all(line.as_bytes()).with_context(exited)?;
        answer.recv_timeout(ANSWER_LIMIT).map_err(|why| match why {
            RecvTimeoutError::Timeout => anyhow!("process {} did not answer within {ANSWER_LIMIT:?}", self.number),
            RecvTimeoutError::Disconnected => exited(),
        })
    }

    /// Tells the process to exit, and waits for that.
    pub(crate) fn shut_down(self) -> Result<()> {
        let Self { number, mut process, input, .. } = self;
        drop(input);
        let status =
            with_limit(EXIT_LIMIT, || until(&format!("process {number} to exit"), || Ok(process.child().try_wait()?)))?;
        ensure!(status.success(), "process {number} did not exit cleanly: {status}");
        Ok(())
    }
}
