//! The reader processes, and the record of their computations.

use std::io::{BufRead, BufReader};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use anyhow::Result;
use bellwether_tests::process::Process;
use bellwether_tests::wait::PATIENCE;

use super::expiries::{Computation, Expiry, expiries, in_micros, micros};
use super::reader::{LEASE, STORE};

/// How often to retry a fault that happened only after the computation had ended.
const TRIES: usize = 10;

/// The reader processes. They are killed when this is dropped.
pub(crate) struct ReaderProcesses {
    store: String,
    processes: Vec<Reader>,
    sender: Sender<(usize, String)>,
    output: Receiver<(usize, String)>,
    computations: Vec<Computation>,
    /// The periods in which a fault may cost another computation, from and to.
    faults: Vec<(u64, u64)>,
    failures: Vec<String>,
    reads: u64,
}

struct Reader {
    process: Option<Process>,
    /// The process ends when its input is closed.
    input: Option<ChildStdin>,
    /// The process has ended, and its whole output was read.
    is_finished: bool,
}

impl ReaderProcesses {
    pub(crate) fn start(store: &str, count: usize) -> Self {
        let (sender, output) = channel();
        let (processes, computations, faults, failures) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut readers = Self { store: store.to_owned(), processes, sender, output, computations, faults, failures, reads: 0 };
        (0..count).for_each(|_| readers.start_process());
        readers
    }

    /// Waits until each of these entries has expired and been computed this many times.
    pub(crate) fn wait_for_expiries(&mut self, entries: &[&str], expiries: usize) {
        for entry in entries {
            while self.computed_expiries(entry) < expiries {
                self.wait_for_output(entry);
            }
        }
    }

    /// Kills a process in the middle of a computation, and starts another one in its place.
    pub(crate) fn kill_a_computing_process(&mut self, entry: &str) {
        for _ in 0..TRIES {
            let at = self.wait_for_running_computation(entry);
            let process = self.computations[at].process;
            let killed = micros();
            self.processes[process].process = None;
            // The pipe may still contain earlier output.
            while !self.processes[process].is_finished {
                self.wait_for_output("the end of a process");
            }
            self.start_process();
            for computation in self.computations.iter_mut().filter(|it| it.process == process) {
                computation.died = computation.ended.is_none();
                // A value that was computed just before may have been lost with the process.
                if computation.lasts() > killed {
                    self.faults.push((computation.began, killed));
                }
            }
            if self.computations[at].died {
                return;
            }
        }
        panic!("each process had computed {entry} before it was killed");
    }

    /// Causes a fault of the servers in the middle of a computation. It may cost another computation until `after` has passed. If
    /// the computation ended before the fault, `repair` runs and the fault is tried again.
    pub(crate) fn fault_during_a_computation<S>(
        &mut self,
        entry: &str,
        servers: &mut S,
        fault: impl Fn(&mut S) -> Result<()>,
        after: Duration,
        repair: impl Fn(&mut S) -> Result<()>,
    ) {
        for _ in 0..TRIES {
            let at = self.wait_for_running_computation(entry);
            let from = micros();
            fault(servers).unwrap();
            self.faults.push((from, micros() + in_micros(after)));
            while self.computations[at].ended.is_none() {
                self.wait_for_output(entry);
            }
            if self.computations[at].ended > Some(from) {
                return;
            }
            repair(servers).unwrap();
        }
        panic!("each computation of {entry} had ended before the fault");
    }

    /// Ends all processes. Returns their failures, and the number of reads of those that were not killed.
    pub(crate) fn end(&mut self) -> (Vec<String>, u64) {
        let ends = micros();
        self.processes.iter_mut().for_each(|reader| reader.input = None);
        while !self.processes.iter().all(|reader| reader.is_finished) {
            self.wait_for_output("the end");
        }
        // A reader that is stopped in the middle of a computation leaves it to others, which are stopped too.
        self.computations.retain(|it| it.began < ends);
        (std::mem::take(&mut self.failures), self.reads)
    }

    /// Returns the expiries of an entry, each with its number of computations.
    pub(crate) fn expiries(&self, entry: &str) -> Vec<Expiry> {
        expiries(&self.computations(entry))
    }

    /// Fails unless each expiry cost one computation, plus at most one for each fault before the next expiry.
    pub(crate) fn assert_no_extra_computations(&self, entry: &str) {
        let expiries = self.expiries(entry);
        let ends = expiries.iter().skip(1).map(|next| next.from).chain([u64::MAX]);
        for (expiry, end) in expiries.iter().zip(ends) {
            let faults = self.faults.iter().filter(|(from, to)| *from < end && *to >= expiry.from).count();
            let most = 1 + faults;
            assert!(
                expiry.computations <= most,
                "{entry}: {expiry:?} has more than {most} computations; faults: {:?}; {:#?}",
                self.faults,
                self.computations(entry)
            );
        }
    }

    fn computations(&self, entry: &str) -> Vec<Computation> {
        let mut computations: Vec<_> = self.computations.iter().filter(|it| it.entry == entry).cloned().collect();
        computations.sort_by_key(|it| it.began);
        computations
    }

    /// Returns how often an entry has expired and been computed.
    fn computed_expiries(&self, entry: &str) -> usize {
        let running = self.computations.iter().any(|it| it.entry == entry && it.ended.is_none() && !it.died);
        self.expiries(entry).len() - usize::from(running)
    }

    /// Waits for a computation that has begun and not ended, as far as the output so far shows.
    fn wait_for_running_computation(&mut self, entry: &str) -> usize {
        loop {
            while let Ok((process, line)) = self.output.try_recv() {
                self.record(process, &line);
            }
            let begun = |it: &Computation| it.entry == entry && it.ended.is_none() && !it.died;
            if let Some(at) = self.computations.iter().position(begun) {
                return at;
            }
            self.wait_for_output(entry);
        }
    }

    fn wait_for_output(&mut self, what_for: &str) {
        let (process, line) = self.output.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("timed out waiting for {what_for}"));
        self.record(process, &line);
    }

    fn record(&mut self, process: usize, line: &str) {
        let words: Vec<_> = line.split(' ').collect();
        match words.as_slice() {
            ["began", entry, began] => {
                let (entry, began) = ((*entry).to_owned(), began.parse().unwrap());
                self.computations.push(Computation { entry, process, began, ended: None, died: false });
            }
            ["ended", entry, began, ended] => {
                let began: u64 = began.parse().unwrap();
                // Computations of two entries can begin in the same microsecond.
                let this = |it: &&mut Computation| (it.process, it.entry.as_str(), it.began) == (process, *entry, began);
                let computation = self.computations.iter_mut().find(this).unwrap();
                let ended = ended.parse().unwrap();
                computation.ended = Some(ended);
                // On a busy machine, a process may miss the renewal of its claim. Others then compute too.
                if ended - began > in_micros(LEASE) {
                    self.faults.push((began, ended));
                }
            }
            ["failed", ..] => self.failures.push(line.to_owned()),
            ["read", reads] => self.reads += reads.parse::<u64>().unwrap(),
            [END_OF_OUTPUT] => self.processes[process].is_finished = true,
            // The output of the test harness in the process.
            _ => {}
        }
    }

    /// Starts this program again as a reader process.
    pub(crate) fn start_process(&mut self) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "herd::reader::reader_process", "--ignored", "--nocapture"]).env(STORE, &self.store);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(&mut command).unwrap();
        let (input, output) = (process.child().stdin.take(), process.child().stdout.take().unwrap());
        let (number, sender) = (self.processes.len(), self.sender.clone());
        self.processes.push(Reader { process: Some(process), input, is_finished: false });
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // The harness prints the name of the test in front of the first line.
                let line = line.rsplit_once("... ").map_or(line.as_str(), |(_, line)| line).to_owned();
                if sender.send((number, line)).is_err() {
                    return;
                }
            }
            // The receiver may have been dropped already.
            _ = sender.send((number, END_OF_OUTPUT.to_owned()));
        });
    }
}

/// The last message about a process.
const END_OF_OUTPUT: &str = "end-of-output";
