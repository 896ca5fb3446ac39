//! Ends the command if this program cannot, because it was killed or stopped.
//!
//! The guardian is a second process of this program. It reads from a pipe until when the command may run. That pipe closes however this
//! program ends. The signal that Linux can send at a parent's death would reach only the command's first process, and macOS has none.
//!
//! What ends this program must not end the guardian. So it has a process group and a name of its own, and ignores the usual signals.

use std::env;
use std::fs::File;
use std::io::{self, PipeWriter, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bellwether::system::program;
use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group, test_kill_process, test_kill_process_group};
use tokio::process::{Child, Command};

use super::child::GROUP_POLL;
use super::descendants::Descendants;
use crate::session;

/// The first argument of this program as a guardian. The grace in milliseconds follows. If the command is in the foreground of a
/// terminal, so do the process group that it shares and the names of its variables.
const GUARDIAN: &str = "--guardian-of-command";

const IGNORED: [Signal; 10] = [
    Signal::INT,
    Signal::TERM,
    Signal::HUP,
    Signal::QUIT,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
];

/// The guardian of one command. Dropping this ends the guardian, and leaves the command alone.
pub(super) struct Guardian {
    /// It is killed before the pipe closes.
    process: Child,
    /// Keeps the reading end of the pipe open, so that no write raises SIGPIPE.
    launcher: Command,
    orders: Arc<PipeWriter>,
    /// The time of the last order.
    kill_at: Duration,
    was_overdue: bool,
}

impl Guardian {
    /// Starts the guardian of a command that will get these variables, and may run for `time`.
    ///
    /// # Errors
    /// If the system refuses a process.
    pub(super) fn start(variables: &[(&str, &str)], in_foreground: bool, grace: Duration, time: Duration) -> io::Result<Self> {
        let (reader, orders) = io::pipe()?;
        // A guardian that somebody has stopped must not hold this program up.
        rustix::io::ioctl_fionbio(&orders, true)?;
        let mut launcher = Command::new(program::running_version()?);
        launcher.arg0("guardian").arg(GUARDIAN).arg(grace.as_millis().to_string());
        if in_foreground {
            launcher.arg(session::group().to_string()).args(variables.iter().map(|(name, _)| name));
            launcher.envs(variables.iter().copied());
        }
        launcher.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).kill_on_drop(true);
        // SAFETY: the function only makes system calls, and neither allocates nor takes a lock. It sets no handler.
        unsafe {
            launcher.pre_exec(|| {
                for signal in IGNORED {
                    libc::signal(signal.as_raw(), libc::SIG_IGN);
                }
                Ok(())
            });
        }
        let kill_at = now().saturating_add(time);
        Ok(Self { process: launcher.spawn()?, launcher, orders: Arc::new(orders), kill_at, was_overdue: false })
    }

    /// Lets the command's process report itself before it runs. This program could be killed before it learns the process ID.
    pub(super) fn watch(&self, command: &mut Command) {
        let (orders, kill_at) = (Arc::clone(&self.orders), self.kill_at);
        // SAFETY: the function only makes system calls, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(move || Order { command: getpid(), kill_at }.write(&orders)) };
    }

    /// Lets the command run for `time` from now. Replaces a guardian that has ended.
    ///
    /// Returns false if an earlier time has run out, so that the guardian may have killed the command.
    pub(super) fn allow(&mut self, command: Pid, time: Duration) -> bool {
        let earlier = std::mem::replace(&mut self.kill_at, now().saturating_add(time));
        let mut told = Order { command, kill_at: self.kill_at }.write(&self.orders);
        self.was_overdue |= earlier <= now();
        if !self.was_overdue && matches!(self.process.try_wait(), Ok(Some(_))) {
            told = self.launcher.spawn().map(|process| self.process = process);
        }
        if let Err(why) = told {
            tracing::debug!(%why, "the guardian of the command is not reached");
        }
        !self.was_overdue
    }
}

/// Until when a command may run. Each order replaces the one before.
#[derive(Clone, Copy)]
struct Order {
    command: Pid,
    /// By the clock of [`now`].
    kill_at: Duration,
}

impl Order {
    /// A pipe takes so few bytes in one piece, or not at all.
    fn write(self, mut pipe: &PipeWriter) -> io::Result<()> {
        let time = u64::try_from(self.kill_at.as_micros()).unwrap_or(u64::MAX);
        let both = (u128::from(self.command.as_raw_pid().cast_unsigned()) << 64) | u128::from(time);
        pipe.write_all(&both.to_ne_bytes())
    }

    /// `None` when the pipe has closed.
    fn read(mut pipe: &File) -> Option<Self> {
        let mut bytes = [0; 16];
        pipe.read_exact(&mut bytes).ok()?;
        let both = u128::from_ne_bytes(bytes);
        let time = u64::try_from(both & u128::from(u64::MAX)).ok()?;
        // To the system, the group 1 means all processes.
        let command = Pid::from_raw((both >> 64).try_into().ok()?).filter(|command| !command.is_init())?;
        Some(Self { command, kill_at: Duration::from_micros(time) })
    }
}

/// The monotonic clock, which all processes share. An `Instant` cannot be sent to another one.
fn now() -> Duration {
    // SAFETY: zeros are a valid `timespec`. The call only writes the time there, and keeps no pointer.
    let time = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time);
        time
    };
    Duration::new(time.tv_sec.try_into().unwrap_or_default(), time.tv_nsec.try_into().unwrap_or_default())
}

/// Runs the guardian, if this process is one.
pub(crate) fn run_guardian() -> Option<ExitCode> {
    let mut args = env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned());
    if args.next()? != GUARDIAN {
        return None;
    }
    let grace = Duration::from_millis(args.next()?.parse().ok()?);
    let shared_group = args.next().and_then(|group| group.parse().ok());
    let variables: Vec<_> = args.filter_map(|name| Some((env::var(&name).ok()?, name))).collect();
    let variables: Vec<_> = variables.iter().map(|(value, name)| (name.as_str(), value.as_str())).collect();
    // A buffer would hide orders from `poll`.
    let pipe = File::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    if let Some(Order { command, kill_at }) = last_order(&pipe) {
        let descendants = shared_group.map(|group| Descendants::of(command, group, &variables));
        Ward { command, descendants }.end(kill_at.min(now().saturating_add(grace)));
    }
    Some(ExitCode::SUCCESS)
}

/// Waits until the pipe closes, or until the time of an order has come. `None` if no command was started.
fn last_order(pipe: &File) -> Option<Order> {
    let mut order = Order::read(pipe)?;
    loop {
        let left = order.kill_at.saturating_sub(now());
        let mut readable = libc::pollfd { fd: pipe.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: the pointer is to one valid `pollfd`, and the call does not keep it.
        let ready = unsafe { libc::poll(&raw mut readable, 1, left.as_millis().try_into().unwrap_or(i32::MAX)) };
        if ready > 0 {
            let Some(next) = Order::read(pipe) else { return Some(order) };
            order = next;
        } else if left.is_zero() {
            return Some(order);
        }
    }
}

/// The command and the processes that it has started. They are no children of the guardian, which therefore cannot wait for them.
struct Ward {
    command: Pid,
    /// Stands in for the process group, if the command has none.
    descendants: Option<Descendants>,
}

impl Ward {
    fn end(&self, kill_at: Duration) {
        // Without time left, a stopped command must not run again.
        if now() < kill_at {
            self.send(Signal::TERM);
            self.send(Signal::CONT);
        }
        while let Some(left) = kill_at.checked_sub(now()) {
            if !self.is_alive() {
                return;
            }
            std::thread::sleep(left.min(GROUP_POLL));
        }
        self.send(Signal::KILL);
    }

    fn is_alive(&self) -> bool {
        match &self.descendants {
            Some(descendants) => {
                descendants.are_alive() || (descendants.has_command() && test_kill_process(self.command).is_ok())
            }
            None => test_kill_process_group(self.command).is_ok(),
        }
    }

    fn send(&self, signal: Signal) {
        // Nobody is left to be told of a failure.
        let _ = match &self.descendants {
            // The system may reuse the ID of a command that has ended.
            Some(descendants) => {
                descendants.send(signal, || if descendants.has_command() { kill_process(self.command, signal) } else { Ok(()) })
            }
            None => kill_process_group(self.command, signal),
        };
    }
}
