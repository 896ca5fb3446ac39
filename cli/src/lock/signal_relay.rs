//! Passes signals on to the command, unless it has already received them.
//!
//! A service manager may send a signal to this program alone, to its process group, or to all processes in its control group, as systemd
//! does by default. A command that gets a signal twice may break off its orderly end. The system does not report the other receivers of a
//! signal, so there is a witness beside the command: a process that does nothing, and is ended by a signal that was sent to all.

use std::future::pending;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use std::{env, fs, io};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, setrlimit};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep_until};

/// The only argument of a witness process.
const WITNESS: &str = "--witness-of-signals";

/// The longest time between the arrivals of a signal that is sent to several processes one after the other.
const DELIVERY_SPREAD: Duration = Duration::from_millis(300);

/// The same for Ctrl-C, which the terminal sends to all at once. It is longer because a second Ctrl-C does more harm: a program that asks
/// whether to end takes it for a yes. Busy machines may need long to end the witness.
const TERMINAL_DELIVERY_SPREAD: Duration = Duration::from_secs(1);

/// Signals on their way to a command.
pub(crate) struct SignalRelay {
    witness: Option<Witness>,
    /// Whether the command is in this program's process group.
    shares_group: bool,
    pending: PendingSignals,
}

impl SignalRelay {
    /// Starts the witness. If the system refuses it, every signal is passed on.
    pub(crate) fn new(shares_group: bool) -> Self {
        Self { witness: witness(shares_group), shares_group, pending: PendingSignals::default() }
    }

    /// Takes a signal that this program received.
    pub(crate) fn take(&mut self, signal: Signal) {
        // A Ctrl-Z that the command ignored has stopped the witness alone, and a stopped process does not end.
        if let Some(witness) = self.witness.as_ref().and_then(|witness| Pid::from_raw(witness.process.id()?.try_into().ok()?)) {
            let _ = kill_process(witness, Signal::CONT);
        }
        let delay = match signal {
            // It ends no process, so the witness cannot show it. A second one is harmless.
            Signal::WINCH if self.shares_group => return,
            Signal::WINCH => Duration::ZERO,
            // Most come from the terminal, which sends them to the command too.
            Signal::INT | Signal::QUIT if self.shares_group && self.witness.is_none() => return,
            Signal::INT | Signal::QUIT if self.shares_group => TERMINAL_DELIVERY_SPREAD,
            _ if self.witness.is_none() => Duration::ZERO,
            _ => DELIVERY_SPREAD,
        };
        self.pending.take(signal, Instant::now(), delay);
    }

    /// The next signal to send to the command. Can be dropped and called again without missing one.
    pub(crate) async fn next(&mut self) -> Signal {
        loop {
            let until = self.pending.until();
            tokio::select! {
                biased;
                by_relayed_signal = ended(&mut self.witness) => {
                    // Any other end, for example when memory is short, says nothing about the command.
                    self.witness = None;
                    if by_relayed_signal {
                        self.pending.discard(Instant::now());
                        self.witness = witness(self.shares_group);
                    }
                }
                // On a busy machine the witness takes a while to end.
                () = at(until) => if is_ending(self.witness.as_ref()) {
                    self.pending.discard(Instant::now());
                } else if let Some(signal) = self.pending.next(Instant::now()) {
                    return signal;
                },
            }
        }
    }
}

async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}

/// A process that does nothing.
struct Witness {
    process: Child,
    /// The witness reads from this pipe. The pipe closes when this program ends, however it ends, and then the witness ends too. It is taken
    /// out of the child, as waiting for a child closes its standard input.
    _stdin: Option<ChildStdin>,
}

/// Signals that the command may already have received.
#[derive(Debug, Default)]
struct PendingSignals {
    /// Each with the time at which it is passed on.
    open: Vec<(Signal, Instant)>,
    /// Until this time, signals count as sent to all processes.
    sent_to_all_until: Option<Instant>,
}

impl PendingSignals {
    fn take(&mut self, signal: Signal, now: Instant, delay: Duration) {
        // A signal that comes again before it was passed on counts once, as in the system: `timeout` sends each twice.
        if self.open.iter().any(|(open, _)| *open == signal) {
            return;
        }
        if delay.is_zero() || self.sent_to_all_until.is_none_or(|until| until <= now) {
            self.open.push((signal, now + delay));
        }
    }

    /// Drops the pending signals, as they were sent to all processes, and those that follow within a moment: some managers send two.
    fn discard(&mut self, now: Instant) {
        self.open.clear();
        // Later signals have a new witness.
        self.sent_to_all_until = Some(now + DELIVERY_SPREAD);
    }

    fn until(&self) -> Option<Instant> {
        self.open.iter().map(|(_, until)| *until).min()
    }

    fn next(&mut self, now: Instant) -> Option<Signal> {
        let due = self.open.iter().position(|(_, until)| *until <= now)?;
        Some(self.open.remove(due).0)
    }
}

fn witness(shares_group: bool) -> Option<Witness> {
    // The program may have been replaced on disk since it started, as by an upgrade.
    let this = if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { env::current_exe() };
    let mut command = Command::new(this.ok()?);
    command.arg(WITNESS).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    if !shares_group {
        // Signals to this program's group do not reach the command, so they must not reach the witness either.
        command.process_group(0);
    }
    let mut process = command.spawn().inspect_err(|why| tracing::debug!(%why, "no witness of signals")).ok()?;
    Some(Witness { _stdin: process.stdin.take(), process })
}

/// Waits until the witness has ended. True if a signal ended it that is passed on.
async fn ended(witness: &mut Option<Witness>) -> bool {
    const RELAYED: [Signal; 7] =
        [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::ALARM];
    match witness {
        Some(witness) => {
            let signal = witness.process.wait().await.ok().and_then(|ended| ended.signal());
            signal.is_some_and(|signal| RELAYED.iter().any(|relayed| relayed.as_raw() == signal))
        }
        None => pending().await,
    }
}

/// Whether the witness has received a signal that has not ended it yet. False without a `/proc` of this PID namespace.
fn is_ending(witness: Option<&Witness>) -> bool {
    // In the `/proc` of an outer namespace, the witness's id belongs to another process.
    if !fs::read_link("/proc/self").is_ok_and(|own| own.as_os_str() == std::process::id().to_string().as_str()) {
        return false;
    }
    let status =
        witness.and_then(|witness| witness.process.id()).and_then(|id| fs::read_to_string(format!("/proc/{id}/status")).ok());
    status.is_some_and(|status| has_pending(&status))
}

fn has_pending(status: &str) -> bool {
    let sets = status.lines().filter_map(|line| line.strip_prefix("SigPnd:").or_else(|| line.strip_prefix("ShdPnd:")));
    sets.into_iter().any(|set| set.trim().bytes().any(|digit| digit != b'0')) || status.contains("\nState:\tZ")
}

/// Runs the witness, if this process is one.
pub(crate) fn run_witness() -> Option<ExitCode> {
    let mut args = env::args_os().skip(1);
    if args.next()? != WITNESS || args.next().is_some() {
        return None;
    }
    // SIGQUIT would leave a core dump.
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    Some(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn witness_with_pending_signal_counts_as_ending() {
        let asleep = "Name:\tbellwether\nState:\tS (sleeping)\nSigPnd:\t0000000000000000\nShdPnd:\t0000000000000000\n";
        assert!(!has_pending(asleep));
        assert!(has_pending(&asleep.replace("ShdPnd:\t0000000000000000", "ShdPnd:\t0000000000004000")));
        assert!(has_pending(&asleep.replace("S (sleeping)", "Z (zombie)")));
    }

    #[test]
    fn signal_is_relayed_unless_sent_to_all() {
        let now = Instant::now();
        let mut pending = PendingSignals::default();
        pending.take(Signal::TERM, now, DELIVERY_SPREAD);
        assert_eq!((pending.until(), pending.next(now)), (Some(now + DELIVERY_SPREAD), None));
        // It was sent twice.
        pending.take(Signal::TERM, now + MS, DELIVERY_SPREAD);
        assert_eq!(pending.next(now + DELIVERY_SPREAD), Some(Signal::TERM));
        assert_eq!(pending.next(now + 2 * DELIVERY_SPREAD), None);

        pending.take(Signal::TERM, now, DELIVERY_SPREAD);
        pending.discard(now + MS);
        assert_eq!(pending.until(), None);
        // systemd may send SIGHUP right after SIGTERM.
        pending.take(Signal::HUP, now + 2 * MS, DELIVERY_SPREAD);
        assert_eq!(pending.until(), None);
        let later = now + MS + DELIVERY_SPREAD;
        pending.take(Signal::HUP, later, DELIVERY_SPREAD);
        assert_eq!(pending.until(), Some(later + DELIVERY_SPREAD));
    }
}
