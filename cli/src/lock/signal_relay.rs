//! Passes signals on to the command, unless it has already received them.
//!
//! A service manager may send a signal to this program alone, to its process group, or to all processes in its control group, as systemd
//! does by default. A command that gets a signal twice may break off its orderly end. The system does not report the other receivers of a
//! signal, so there is a witness beside the command: a process that does nothing, and is ended by a signal that was sent to all.
//!
//! `killall` and `pidof` choose processes by their program, so the witness is `cat`. It is this program only if the command is too, or
//! if the system has no `cat`.
//!
//! On a busy machine the witness takes a while to end. So it is asked before a signal is passed on. A process with a deadly signal
//! runs no further code, so an answer proves that the witness has none.

use std::ffi::OsString;
use std::future::pending;
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use std::{env, io};

use bellwether::system::program;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::child::Running;

/// The only argument of this program as a witness.
const WITNESS: &str = "--witness-of-signals";

/// The longest time between the arrivals of a signal that is sent to several processes one after the other.
const DELIVERY_SPREAD: Duration = Duration::from_millis(300);

/// The same for Ctrl-C, which the terminal sends to all at once. It is longer because a second Ctrl-C does more harm: a program that asks
/// whether to end takes it for a yes. Busy machines may need long to end the witness.
const TERMINAL_DELIVERY_SPREAD: Duration = Duration::from_secs(1);

/// A witness that neither answers nor ends within this time is replaced, and the signal is passed on. A debugger may have
/// stopped it. The time is long, because a second signal does more harm than a late one.
const PATIENCE: Duration = Duration::from_secs(10);

/// Signals on their way to a command.
pub(crate) struct SignalRelay {
    witness: Option<Witness>,
    command: CommandKind,
    pending: PendingSignals,
}

/// What decides which signals reach the command. The witness has to be like it.
#[derive(Clone, Copy)]
struct CommandKind {
    /// Whether the command is in this program's process group.
    shares_group: bool,
    is_this_program: bool,
}

impl SignalRelay {
    /// Starts the witness for this command line. If the system refuses it, every signal is passed on.
    pub(crate) fn new(command: &[OsString], shares_group: bool) -> Self {
        let name = command.first().and_then(|program| Path::new(program).file_name());
        let command = CommandKind { shares_group, is_this_program: program::path().is_ok_and(|own| own.file_name() == name) };
        Self { witness: Witness::start(command), command, pending: PendingSignals::default() }
    }

    /// Takes a signal that this program received.
    pub(crate) fn take(&mut self, signal: Signal, command: &Running) {
        // The witness has stayed behind, so it proves nothing.
        if command.has_left_foreground() {
            return command.send(signal);
        }
        // A Ctrl-Z that the command ignored has stopped the witness alone, and a stopped process does not end.
        if let Some(witness) = self.witness.as_ref().and_then(Witness::id) {
            let _ = kill_process(witness, Signal::CONT);
        }
        let delay = match signal {
            // It ends no process, so the witness cannot show it. A second one is harmless.
            Signal::WINCH if self.command.shares_group => return,
            Signal::WINCH => Duration::ZERO,
            // Most come from the terminal, which sends them to the command too.
            Signal::INT | Signal::QUIT if self.command.shares_group && self.witness.is_none() => return,
            Signal::INT | Signal::QUIT if self.command.shares_group => TERMINAL_DELIVERY_SPREAD,
            _ if self.witness.is_none() => Duration::ZERO,
            _ => DELIVERY_SPREAD,
        };
        self.pending.take(signal, Instant::now(), delay);
    }

    /// The next signal to send to the command. Can be dropped and called again without missing one.
    pub(crate) async fn next(&mut self) -> Signal {
        loop {
            let until = self.pending.until();
            let event = if let Some(witness) = &mut self.witness {
                witness.watch(until).await
            } else {
                at(until).await;
                Event::Spared(Instant::now())
            };
            let spared_at = match event {
                Event::Spared(time) => time,
                Event::Signalled(signal) => {
                    self.pending.discard(signal, Instant::now());
                    self.witness = Witness::start(self.command);
                    continue;
                }
                Event::Silent => {
                    self.witness = Witness::start(self.command);
                    Instant::now()
                }
                Event::Failed => {
                    self.witness = None;
                    continue;
                }
            };
            if let Some(signal) = self.pending.next(spared_at) {
                return signal;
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

/// A process that only repeats its input.
struct Witness {
    process: Child,
    /// This pipe closes when this program ends, however it ends, and then the witness ends too. It is taken out of the child, as
    /// waiting for a child closes its standard input.
    questions: ChildStdin,
    answers: ChildStdout,
    /// The time of the question that is open.
    asked_at: Option<Instant>,
    /// How many of its bytes were sent, and how many have come back.
    sent: u8,
    echoed: u8,
}

/// What has happened to the witness.
#[derive(Debug, PartialEq, Eq)]
enum Event {
    /// No signal had reached it by this time.
    Spared(Instant),
    /// One of the signals that are passed on has ended it.
    Signalled(Signal),
    Silent,
    /// Any other end, for example when memory is short. That says nothing about the command.
    Failed,
}

impl Witness {
    fn start(like: CommandKind) -> Option<Self> {
        let start = |program: &Path, argument| {
            let mut command = Command::new(program);
            if !like.shares_group {
                // Signals to this program's group do not reach the command, so they must not reach the witness either.
                command.process_group(0);
            }
            // SIGQUIT would leave a core dump.
            let forbid_dumps = || Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?);
            // SAFETY: the function makes one system call, and neither allocates nor takes a lock.
            unsafe { command.pre_exec(forbid_dumps) };
            Self::of(command.arg(argument))
        };
        let mut cats = ["/bin/cat", "cat"].into_iter().filter(|_| !like.is_this_program);
        cats.find_map(|cat| start(Path::new(cat), "-u")).or_else(|| start(&program::running_version().ok()?, WITNESS))
    }

    fn of(command: &mut Command) -> Option<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut process = command.spawn().inspect_err(|why| tracing::debug!(%why, "no witness of signals")).ok()?;
        Some(Self {
            questions: process.stdin.take()?,
            answers: process.stdout.take()?,
            process,
            asked_at: None,
            sent: 0,
            echoed: 0,
        })
    }

    fn id(&self) -> Option<Pid> {
        Pid::from_raw(self.process.id()?.try_into().ok()?)
    }

    /// Waits for its end, or for its answer to a question at that time. Can be dropped and called again.
    async fn watch(&mut self, ask_at: Option<Instant>) -> Event {
        const RELAYED: [Signal; 7] =
            [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::ALARM];
        // A pipe fails only if the witness is ending.
        let answer = async {
            at(self.asked_at.or(ask_at)).await;
            let asked_at = *self.asked_at.get_or_insert_with(Instant::now);
            // Some versions of `cat` let the kernel copy, which can echo one byte before it delivers the signal.
            while self.echoed < 2 {
                if self.sent == self.echoed {
                    self.questions.write_u8(b'\n').await.ok()?;
                    self.sent += 1;
                }
                let Ok(echo) = timeout_at(asked_at + PATIENCE, self.answers.read_u8()).await else { return Some(Event::Silent) };
                echo.ok()?;
                self.echoed += 1;
            }
            (self.asked_at, self.sent, self.echoed) = (None, 0, 0);
            Some(Event::Spared(asked_at))
        };
        tokio::select! {
            biased;
            ended = self.process.wait() => {
                let signal = ended.ok().and_then(|ended| ended.signal());
                RELAYED.into_iter().find(|relayed| Some(relayed.as_raw()) == signal).map_or(Event::Failed, Event::Signalled)
            }
            Some(event) = answer => event,
        }
    }
}

/// Signals that the command may already have received.
#[derive(Debug, Default)]
struct PendingSignals {
    /// Each with the time at which it is passed on.
    open: Vec<(Signal, Instant)>,
    /// The signals that count as sent to all processes, each until its time.
    sent_to_all: Vec<(Signal, Instant)>,
}

impl PendingSignals {
    fn take(&mut self, signal: Signal, now: Instant, delay: Duration) {
        // A signal that comes again before it was passed on counts once, as in the system: `timeout` sends each twice.
        if self.open.iter().any(|(open, _)| *open == signal) {
            return;
        }
        if delay.is_zero() || !self.sent_to_all.iter().any(|(sent, until)| *sent == signal && now < *until) {
            self.open.push((signal, now + delay));
        }
    }

    /// Drops a signal that was sent to all processes, also if it arrives here a moment later. The witness can show only one, but systemd
    /// may send SIGHUP right after it.
    fn discard(&mut self, signal: Signal, now: Instant) {
        let sent = [signal, Signal::HUP];
        self.open.retain(|(open, _)| !sent.contains(open));
        // Later signals have a new witness.
        self.sent_to_all.retain(|(former, _)| !sent.contains(former));
        self.sent_to_all.extend(sent.map(|signal| (signal, now + DELIVERY_SPREAD)));
    }

    fn until(&self) -> Option<Instant> {
        self.open.iter().map(|(_, until)| *until).min()
    }

    fn next(&mut self, now: Instant) -> Option<Signal> {
        let due = self.open.iter().position(|(_, until)| *until <= now)?;
        Some(self.open.remove(due).0)
    }
}

/// Runs the witness, if this process is one.
pub(crate) fn run_witness() -> Option<ExitCode> {
    let mut args = env::args_os().skip(1);
    if args.next()? != WITNESS || args.next().is_some() {
        return None;
    }
    let _ = io::stdin().lines().try_for_each(|question| writeln!(io::stdout(), "{}", question?));
    Some(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test]
    async fn witness_with_a_signal_never_counts_as_spared() -> Result<(), Box<dyn std::error::Error>> {
        for (signal, event, rounds) in [
            (Signal::TERM, Event::Signalled(Signal::TERM), 100),
            (Signal::KILL, Event::Failed, 1),
            (Signal::STOP, Event::Silent, 1),
        ] {
            for _ in 0..rounds {
                let mut witness = Witness::start(CommandKind { shares_group: true, is_this_program: false }).ok_or("no cat")?;
                assert!(matches!(witness.watch(Some(Instant::now())).await, Event::Spared(_)));
                kill_process(witness.id().ok_or("no id")?, signal)?;
                assert_eq!(witness.watch(Some(Instant::now())).await, event);
            }
        }
        Ok(())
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
        pending.discard(Signal::TERM, now + MS);
        assert_eq!(pending.until(), None);
        // systemd may send SIGHUP right after SIGTERM.
        pending.take(Signal::HUP, now + 2 * MS, DELIVERY_SPREAD);
        assert_eq!(pending.until(), None);
        let later = now + MS + DELIVERY_SPREAD;
        pending.take(Signal::HUP, later, DELIVERY_SPREAD);
        assert_eq!(pending.until(), Some(later + DELIVERY_SPREAD));
    }
}
