//! Job control: this program stops only together with its command, because it does not renew the lock while it is stopped.
//!
//! Outside the foreground of a terminal, the command has a process group of its own that the shell does not know: the shell signals this
//! program, and `fg` gives the terminal to it. So this module does for the command what a shell does for its jobs.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use rustix::process::{Signal, getpid, kill_current_process_group, kill_process};
use rustix::termios::tcsetpgrp;
use tokio::time::{Instant, sleep_until};

use super::child::Running;
use crate::failure::Failure;
use crate::session::{is_in_foreground, terminal};
use crate::signals::Listener;

/// The signals that stop a process unless it handles them.
const STOPS: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];

/// How long the other processes of a stopped command have to restore the terminal and stop by themselves.
const STOP_TIME: Duration = Duration::from_millis(100);

/// A command that stops this much later has ignored the signal, and stops for another reason.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// Stops and continues this program and its command. While it exists, only SIGSTOP stops this program alone.
pub(crate) struct Job {
    terminal: Option<File>,
    children: Listener,
    continued: Listener,
    stops: Vec<Listener>,
    /// When this program was asked to stop.
    asked: Option<Instant>,
    /// When both are to stop.
    due: Option<Instant>,
    /// Gives the signals their usual effect back. A handler cannot be removed, and a write that raises SIGTTOU would be repeated for ever.
    over: Arc<AtomicBool>,
}

impl Job {
    /// Starts listening.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn listen() -> Result<Self, Failure> {
        let over = Arc::default();
        let stops = STOPS.into_iter().map(|signal| Listener::until(signal, &over)).collect::<Result<_, _>>()?;
        let (children, continued) = (Listener::of(Signal::CHILD)?, Listener::of(Signal::CONT)?);
        Ok(Self { terminal: terminal(), children, continued, stops, asked: None, due: None, over })
    }

    /// Waits for something that [`Job::must_stop`] has to look at, and returns a signal to pass on. Can be dropped and called again without
    /// missing one.
    pub(crate) async fn event(&mut self) -> Option<Signal> {
        let stops = select_all(self.stops.iter_mut().map(|stop| Box::pin(stop.next())));
        tokio::select! {
            // If both signals have arrived, their order is unknown, and running on with the lock is safe.
            biased;
            signal = stops.map(|(signal, ..)| signal) => {
                self.asked = Some(Instant::now());
                Some(signal)
            }
            signal = self.continued.next() => self.asked.take().map(|_| signal),
            _ = self.children.next() => None,
            () = sleep_until(self.due.unwrap_or_else(Instant::now)), if self.due.is_some() => None,
        }
    }

    /// Handles an event. True if the command has stopped, and this program has to follow it.
    pub(crate) fn must_stop(&mut self, event: Option<Signal>, command: &Running) -> bool {
        let has_group = command.group().is_some();
        // In a shared group the terminal has signalled all.
        if let Some(signal) = event.filter(|_| has_group) {
            command.send(signal);
        }
        let due = self.due.take();
        let Some(by) = command.stopped_by() else { return false };
        if self.asked.is_none_or(|asked| asked.elapsed() > ANSWER_TIME) {
            // Unless the terminal stopped it, the signal was for the command alone. It can go on at any time, and needs its lock then.
            let Some(terminal) = self.terminal.as_ref().filter(|_| has_group && STOPS.contains(&by)) else { return false };
            if by != Signal::TSTP && is_in_foreground(terminal) {
                self.resume(command);
                return false;
            }
        }
        let now = Instant::now();
        self.due = Some(due.unwrap_or(now + STOP_TIME)).filter(|due| has_group && now < *due);
        self.due.is_none()
    }

    /// Whether the stopped command waits for a terminal that it will never get.
    ///
    /// The system does not let PID 1 stop itself. So no shell learns that the job needs the terminal, and renewals would go on for ever.
    pub(crate) fn is_stuck(&self, command: &Running) -> bool {
        let was_passed_on = self.asked.is_some() && command.group().is_some();
        getpid().is_init()
            && !was_passed_on
            && matches!(command.stopped_by(), Some(Signal::TTIN | Signal::TTOU))
            && self.terminal.as_ref().is_some_and(|terminal| !is_in_foreground(terminal))
    }

    /// Stops this program, and returns when it is continued. As PID 1, it returns at once.
    pub(crate) fn stop(&mut self, command: &Running) {
        if command.group().is_some() {
            // Some of its processes may have ignored the first signal.
            command.send(Signal::STOP);
        }
        let _ = kill_process(getpid(), Signal::STOP);
        self.asked = None;
    }

    /// Continues the command, with the terminal if this program has it.
    pub(crate) fn resume(&self, command: &Running) {
        if let (Some(terminal), Some(group)) =
            (self.terminal.as_ref().filter(|terminal| is_in_foreground(terminal)), command.group())
        {
            let _ = tcsetpgrp(terminal, group);
        }
        command.send(Signal::CONT);
        if getpid().is_init() && command.group().is_none() {
            // The terminal has also stopped the processes that the command started, and no shell continues them.
            let _ = kill_current_process_group(Signal::CONT);
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.over.store(true, Ordering::SeqCst);
    }
}
