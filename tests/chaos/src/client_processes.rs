//! Starts, stops and kills the client processes, and collects their events.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bellwether_tests::clock::{faketime, preload};
use bellwether_tests::process::{self, Process};
use rustix::process::{Pid, Signal, kill_process};

use crate::clock::now;
use crate::history::{HandOff, Record, Span};
use crate::lock_kind::LockKind;

#[cfg(test)]
mod tests;

/// How long clients may take to exit.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(25);

/// For how long at a time a client that is short of processor time is stopped, in milliseconds.
const STARVED_PAUSE_MS: std::ops::Range<u64> = 30..180;

/// For how long it runs in between.
const STARVED_TURN: Duration = Duration::from_millis(15);

/// Names this program as a release has built it. Every second client then runs that.
pub(crate) const RELEASED_CLIENT: &str = "BELLWETHER_CHAOS_BESIDE";

/// What all clients are started with.
#[derive(Debug, Clone)]
pub(crate) struct ClientSettings {
    /// URL of the store.
    pub(crate) store: String,
    /// Port of the register.
    pub(crate) register: u16,
    /// Seed of the random choices of all clients.
    pub(crate) seed: u64,
    /// Kinds of locks to use.
    pub(crate) kinds: Vec<LockKind>,
    /// Whether every other client starts to work on a lock that is handed on, before the store has confirmed it.
    pub(crate) some_trust_grants: bool,
}

/// The running clients, and the events of all clients.
#[derive(Debug)]
pub(crate) struct ClientProcesses {
    settings: ClientSettings,
    records: Arc<Mutex<Vec<Record>>>,
    clients: Vec<Client>,
    started: u32,
    /// When clients were stopped, and which.
    pub(crate) stops: Vec<(u32, Span)>,
    /// When clients were short of processor time, and which.
    pub(crate) starved: Vec<(u32, Span)>,
    /// Clients that the harness killed.
    pub(crate) killed: Vec<u32>,
    /// Clients that exited without being told to.
    pub(crate) crashed: Vec<u32>,
}

#[derive(Debug)]
struct Client {
    number: u32,
    process: Process,
    /// A line begins the calm phase. Closing it tells the client to exit.
    input: Option<ChildStdin>,
    reader: JoinHandle<()>,
    clock: Option<PathBuf>,
}

impl ClientProcesses {
    /// Starts `count` clients. The first one gets a clock that can be set, if libfaketime is installed.
    pub(crate) fn start(settings: ClientSettings, count: usize) -> Result<Self> {
        let (records, starved) = (Arc::default(), Vec::new());
        let (clients, stops, killed, crashed) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut processes = Self { settings, records, clients, started: 0, stops, starved, killed, crashed };
        let faketime = faketime();
        for index in 0..count {
            let client = processes.spawn_client(faketime.filter(|_| index == 0))?;
            processes.clients.push(client);
        }
        Ok(processes)
    }

    /// Stops a client with a signal, and resumes it after `time`.
    pub(crate) fn stop(&mut self, index: usize, time: Duration) -> Result<()> {
        let Some((number, pid)) = self.client_at(index) else { return Ok(()) };
        let from = now();
        pause(pid, time)?;
        self.stops.push((number, Span { from, to: now() }));
        Ok(())
    }

    /// Gives a client about an eighth of the time, in short turns. Unlike busy loops, that takes nothing from the others.
    pub(crate) fn starve(&mut self, index: usize, time: Duration) -> Result<()> {
        let Some((number, pid)) = self.client_at(index) else { return Ok(()) };
        let (from, end) = (now(), Instant::now() + time);
        let mut random = fastrand::Rng::with_seed(self.settings.seed);
        while Instant::now() < end {
            pause(pid, Duration::from_millis(random.u64(STARVED_PAUSE_MS)))?;
            std::thread::sleep(STARVED_TURN);
        }
        self.starved.push((number, Span { from, to: now() }));
        Ok(())
    }

    /// Kills a client, and starts a new one in its place.
    pub(crate) fn replace(&mut self, index: usize) -> Result<()> {
        let Some(with_clock) = self.kill(index)? else { return Ok(()) };
        let client = self.spawn_client(faketime().filter(|_| with_clock))?;
        self.clients.push(client);
        Ok(())
    }

    /// Kills a client. Returns whether its clock could be set, or `None` if there are no clients.
    fn kill(&mut self, index: usize) -> Result<Option<bool>> {
        let Some(index) = index.checked_rem(self.clients.len()) else { return Ok(None) };
        let mut client = self.clients.swap_remove(index);
        // A client that had already exited was not killed by the harness, so its death excuses nothing.
        (if has_ended(&mut client)? { &mut self.crashed } else { &mut self.killed }).push(client.number);
        let with_clock = client.clock.is_some();
        drop(client.process);
        // The pipe still contains what the client wrote before it died.
        _ = client.reader.join();
        Ok(Some(with_clock))
    }

    /// Sets the clock of the first client to the true time plus `seconds`. Returns false if no clock can be set.
    pub(crate) fn step_clock(&self, seconds: i32) -> Result<bool> {
        let Some(clock) = self.clients.iter().find_map(|client| client.clock.as_ref()) else { return Ok(false) };
        set_clock(clock, seconds)?;
        Ok(true)
    }

    /// Tells all clients to end their workers, and to take turns at locks of each kind.
    pub(crate) fn begin_calm_phase(&mut self) {
        for input in self.clients.iter_mut().filter_map(|client| client.input.as_mut()) {
            // A write fails only if the client has exited, which `shut_down` reports.
            _ = writeln!(input);
        }
    }

    /// The hand-offs before `end` that clients have recorded so far.
    pub(crate) fn hand_offs_before(&self, end: u64) -> Vec<HandOff> {
        let hand_off = |record: &Record| match record {
            Record::HandOff(hand_off) if hand_off.at < end => Some(*hand_off),
            _ => None,
        };
        self.records.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(hand_off).collect()
    }

    /// Tells all clients to exit, and waits for them. Returns all records, and the numbers of the clients that did not
    /// exit cleanly.
    pub(crate) fn shut_down(&mut self) -> Result<(Vec<Record>, Vec<u32>)> {
        for client in &mut self.clients {
            if has_ended(client)? {
                self.crashed.push(client.number);
            }
            client.input = None;
        }
        let deadline = Instant::now() + SHUTDOWN_LIMIT;
        let mut stuck = Vec::new();
        for mut client in self.clients.drain(..) {
            let ended = loop {
                if let Some(status) = client.process.child().try_wait()? {
                    break status.success();
                }
                if Instant::now() > deadline {
                    break false;
                }
                std::thread::sleep(Duration::from_millis(5));
            };
            if !ended {
                stuck.push(client.number);
            }
            drop(client.process);
            _ = client.reader.join();
        }
        Ok((std::mem::take(&mut *self.records.lock().unwrap_or_else(PoisonError::into_inner)), stuck))
    }

    /// The number and the process of a client.
    fn client_at(&mut self, index: usize) -> Option<(u32, Pid)> {
        let index = index.checked_rem(self.clients.len())?;
        self.clients.get_mut(index).map(|client| (client.number, Pid::from_child(client.process.child())))
    }

    fn spawn_client(&mut self, faketime: Option<&Path>) -> Result<Client> {
        let number = self.started;
        self.started += 1;
        let ClientSettings { store, register, seed, kinds, some_trust_grants } = &self.settings;
        let released = std::env::var_os(RELEASED_CLIENT).filter(|_| number % 2 == 1);
        let mut command = Command::new(released.map_or_else(std::env::current_exe, |program| Ok(program.into()))?);
        command.arg("client").args(["--store", store, "--register", &register.to_string(), "--process", &number.to_string()]);
        command.args(["--seed", &seed.wrapping_add(number.into()).to_string()]);
        command.args(kinds.iter().flat_map(|kind| ["--kind", kind.name()]));
        command.args((*some_trust_grants && number % 2 == 1).then_some("--trust-grants"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let clock = match faketime {
            None => None,
            Some(library) => {
                let clock = process::directory()?.join("clock");
                set_clock(&clock, 0)?;
                // With these settings, the clock steps but keeps its speed.
                preload(&mut command, library);
                command.env("FAKETIME_TIMESTAMP_FILE", &clock).env("FAKETIME_CACHE_DURATION", "1");
                Some(clock)
            }
        };
        let mut process = Process::spawn(&mut command)?;
        let input = process.child().stdin.take();
        let output = process.child().stdout.take().context("a client has no output")?;
        let records = Arc::clone(&self.records);
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // The last line of a killed client may be incomplete.
                if let Ok(record) = serde_json::from_str(&line) {
                    records.lock().unwrap_or_else(PoisonError::into_inner).push(record);
                }
            }
        });
        Ok(Client { number, process, input, reader, clock })
    }
}

/// Stops a process for `time`. No shell sends the signals: that is slow, and its exit can interrupt a request to a server
/// on another thread.
fn pause(pid: Pid, time: Duration) -> Result<()> {
    kill_process(pid, Signal::STOP)?;
    std::thread::sleep(time);
    Ok(kill_process(pid, Signal::CONT)?)
}

/// Whether a client has exited by itself. Prints its status, because a client that something else killed has not
/// failed.
fn has_ended(client: &mut Client) -> Result<bool> {
    let status = client.process.child().try_wait()?;
    if let Some(status) = status {
        println!("process {} exited by itself: {status}", client.number);
    }
    Ok(status.is_some())
}

fn set_clock(clock: &Path, seconds: i32) -> Result<()> {
    // The file is replaced as a whole, so that no client reads half of it.
    let next = clock.with_extension("next");
    std::fs::write(&next, format!("{seconds:+}\n"))?;
    Ok(std::fs::rename(next, clock)?)
}
