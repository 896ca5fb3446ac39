//! A command that this program runs, as while a lock is held: starts it, signals it, waits for it.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process, kill_process_group, test_kill_process_group, waitid, waitpgid,
};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};

use super::descendants::Descendants;
use super::guardian::Guardian;
use crate::failure::{Failure, status};
use crate::{session, signals};

/// The pause between checks whether a process group still has members.
pub(super) const GROUP_POLL: Duration = Duration::from_millis(20);

/// A running command.
pub(crate) struct Running {
    child: Child,
    pid: Option<Pid>,
    /// Whether the command is in this program's process group, because that is in the foreground of a terminal.
    in_foreground: bool,
    /// Stands in for the process group, if the command has none and can start further processes.
    descendants: Option<Descendants>,
}

impl Running {
    /// Starts a command with these variables added to its environment. `in_foreground` is the result of [`in_foreground`].
    ///
    /// # Errors
    /// [`status::NOT_FOUND`] or [`status::UNUSABLE`], as in shells.
    pub(super) fn start(
        command: &[OsString],
        variables: &[(&str, &str)],
        in_foreground: bool,
        guardian: Option<&Guardian>,
    ) -> Result<Self, Failure> {
        let (program, args) =
            command.split_first().ok_or_else(|| Failure::usage("there is no command to run: give one after --"))?;
        let mut command = Command::new(program);
        command.args(args).envs(variables.iter().copied());
        if let Some(guardian) = guardian {
            guardian.watch(&mut command);
        }
        let running = Self::spawn(command, in_foreground)?;
        Ok(Self {
            descendants: running.pid.filter(|_| in_foreground).map(|pid| Descendants::of(pid, session::group(), variables)),
            ..running
        })
    }

    /// The same for a command that is prepared. In the foreground, signals reach only its own process.
    ///
    /// # Errors
    /// As [`Running::start`].
    pub(crate) fn spawn(mut command: Command, in_foreground: bool) -> Result<Self, Failure> {
        command.kill_on_drop(true);
        if !in_foreground {
            command.process_group(0);
        }
        let child = command.spawn().map_err(|why| {
            let status = if why.kind() == io::ErrorKind::NotFound { status::NOT_FOUND } else { status::UNUSABLE };
            Failure::new(status, format!("cannot run {}: {why}", command.as_std().get_program().display()))
        })?;
        let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        Ok(Self { child, pid, in_foreground, descendants: None })
    }

    /// The command's standard output, if that is a pipe.
    pub(crate) fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Waits until the command has ended. Can be dropped and called again.
    ///
    /// # Errors
    /// If the system cannot report it.
    pub(crate) async fn ended(&mut self) -> Result<ExitStatus, Failure> {
        self.child.wait().await.map_err(|why| Failure::system("cannot wait for the command", &why))
    }

    /// The command's process ID.
    pub(super) fn id(&self) -> Option<Pid> {
        self.pid
    }

    /// The command's process group, if it has one of its own.
    pub(crate) fn group(&self) -> Option<Pid> {
        self.pid.filter(|_| !self.in_foreground)
    }

    /// Whether the command has moved to a process group of its own, as `timeout` does. The terminal's signals then miss it.
    pub(crate) fn has_left_foreground(&self) -> bool {
        self.in_foreground && self.pid.is_some_and(|pid| test_kill_process_group(pid).is_ok())
    }

    /// The signal that has stopped the command, while it is stopped.
    pub(crate) fn stopped_by(&self) -> Option<Signal> {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        Signal::from_named_raw(waitid(WaitId::Pid(self.pid?), options).ok()??.stopping_signal()?)
    }

    /// Ends the command and the processes that it has started: SIGTERM, then SIGKILL if they have not ended within `grace`.
    pub(crate) async fn end(&mut self, grace: Duration) {
        self.send(Signal::TERM);
        // A stopped process reacts to SIGCONT and SIGKILL only.
        self.send(Signal::CONT);
        if timeout(grace, self.all_ended()).await.is_err() {
            self.send(Signal::KILL);
            // Nothing can be done about a process that cannot even be killed.
            let _ = self.child.wait().await;
        }
    }

    /// Waits until the command and the processes that it has started have ended.
    async fn all_ended(&mut self) {
        let _ = self.child.wait().await;
        // The system notifies a parent of the end of its child, but nobody of the end of a group.
        while self.group().is_some_and(has_members) || self.descendants.as_ref().is_some_and(Descendants::are_alive) {
            sleep(GROUP_POLL).await;
        }
    }

    /// Sends a signal to the command, and to the processes that it has started.
    pub(crate) fn send(&self, signal: Signal) {
        // After the wait for the command, the system may reuse its process ID. The ID of a group is not reused while it has members.
        let pid = self.pid.filter(|_| self.child.id().is_some());
        let to_command = || pid.map_or(Ok(()), |pid| kill_process(pid, signal));
        let sent = match (self.group(), &self.descendants) {
            (Some(group), _) => kill_process_group(group, signal),
            (None, Some(descendants)) => descendants.send(signal, to_command),
            (None, None) => to_command(),
        };
        // A process that has ended needs no signal.
        if let Err(why) = sent
            && why != Errno::SRCH
        {
            tracing::warn!("cannot send {signal:?} to the command: {why}");
        }
    }
}

/// Whether this program is in the foreground of a terminal.
///
/// If so, its command stays in the same process group: it can use the terminal, and Ctrl-C and Ctrl-Z reach both. Otherwise the command gets
/// a group of its own, so that one signal reaches all the processes that it starts.
pub(crate) fn in_foreground() -> bool {
    session::terminal().is_some_and(|terminal| session::is_in_foreground(&terminal))
}

/// Whether a process group still has members after the wait for its leader.
fn has_members(group: Pid) -> bool {
    // Orphaned processes become children of a container's first process, which this program may be. They count as members until it has waited
    // for them.
    while matches!(waitpgid(group, WaitOptions::NOHANG), Ok(Some(_))) {}
    test_kill_process_group(group).is_ok()
}

/// The exit status of a command, as a shell reports it.
pub(crate) fn exit_status(ended: ExitStatus) -> u8 {
    match (ended.code(), ended.signal()) {
        (Some(code), _) => u8::try_from(code).unwrap_or(u8::MAX),
        (None, signal) => signals::exit_status(signal.unwrap_or(0)),
    }
}
