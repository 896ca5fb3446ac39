//! Signals that this program receives: to end it, or to pass on to its command.
//!
//! A signal that was ignored when the program started stays ignored, for the program and for its command. `nohup` relies on that, and so do
//! shells with a job in the background. Listening for a signal would undo it, so there is no listener for these.

use std::future::pending;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether::store::StoreOptions;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::sleep;

use crate::failure::{Failure, status};
use crate::session;

/// Listens for a group of signals. While it exists, they do not end this program by themselves.
pub(crate) struct Signals([Listener; 4]);

impl Signals {
    /// Starts listening for the signals that ask a program to end.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn listen() -> Result<Self, Failure> {
        Self::with_hangup(Listener::of(Signal::HUP)?)
    }

    /// The same for a server, which SIGHUP asks to reload.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn listen_as_server() -> Result<(Self, Reloads), Failure> {
        let ends_with_terminal = !stays_ignored(Signal::HUP) && session::terminal().is_some();
        // Also under `nohup`, which is only meant to keep the program alive.
        let hangup = Listener::even_if_ignored(Signal::HUP)?;
        Ok((Self::with_hangup(Listener { signal: Signal::HUP, handler: None })?, Reloads { hangup, ends_with_terminal }))
    }

    /// Starts listening for signals that do not ask a program to end. From then on they have no effect on this program.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn listen_for_others() -> Result<Self, Failure> {
        let of = Listener::of;
        Ok(Self([of(Signal::USR1)?, of(Signal::USR2)?, of(Signal::ALARM)?, of(Signal::WINCH)?]))
    }

    fn with_hangup(hangup: Listener) -> Result<Self, Failure> {
        Ok(Self([Listener::of(Signal::INT)?, Listener::of(Signal::TERM)?, hangup, Listener::of(Signal::QUIT)?]))
    }

    /// The next signal. Can be dropped and called again without missing one.
    pub(crate) async fn next(&mut self) -> Signal {
        let [first, second, third, fourth] = &mut self.0;
        tokio::select! {
            signal = first.next() => signal,
            signal = second.next() => signal,
            signal = third.next() => signal,
            signal = fourth.next() => signal,
        }
    }

    /// Waits for the last work on the store, but only for a short time and until the next signal that asks to end. Without a limit, a
    /// release would be tried for as long as the lease runs. `None` if the work was given up.
    pub(crate) async fn finish<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = sleep(finish_timeout()) => None,
            _ = self.next() => None,
        }
    }
}

/// Listens for the requests to reload.
pub(crate) struct Reloads {
    hangup: Listener,
    ends_with_terminal: bool,
}

impl Reloads {
    /// Waits for SIGHUP. False if that means that the terminal was closed, so that the program is to end. Can be dropped and called
    /// again without missing one.
    pub(crate) async fn next(&mut self) -> bool {
        self.hangup.next().await;
        !self.ends_with_terminal || session::terminal().is_some()
    }
}

/// Listens for one signal, unless it has to stay ignored.
pub(crate) struct Listener {
    signal: Signal,
    handler: Option<unix::Signal>,
}

impl Listener {
    /// Starts listening.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn of(signal: Signal) -> Result<Self, Failure> {
        if stays_ignored(signal) { Ok(Self { signal, handler: None }) } else { Self::even_if_ignored(signal) }
    }

    fn even_if_ignored(signal: Signal) -> Result<Self, Failure> {
        let handler = unix::signal(SignalKind::from_raw(signal.as_raw()));
        Ok(Self { signal, handler: Some(handler.map_err(|why| Failure::system("cannot listen for signals", &why))?) })
    }

    /// [`Listener::of`], and the signal has its usual effect again when `over` is set.
    ///
    /// # Errors
    /// If the system refuses a signal handler.
    pub(crate) fn until(signal: Signal, over: &Arc<AtomicBool>) -> Result<Self, Failure> {
        let listener = Self::of(signal)?;
        if listener.handler.is_some() {
            signal_hook::flag::register_conditional_default(signal.as_raw(), Arc::clone(over))
                .map_err(|why| Failure::system("cannot listen for signals", &why))?;
        }
        Ok(listener)
    }

    /// Waits for the signal. Can be dropped and called again without missing one.
    pub(crate) async fn next(&mut self) -> Signal {
        match &mut self.handler {
            Some(handler) => _ = handler.recv().await,
            None => pending().await,
        }
        self.signal
    }
}

fn stays_ignored(signal: Signal) -> bool {
    /// The signals that were ignored when the process started. They are read before the first listener changes one.
    static IGNORED: LazyLock<Vec<i32>> = LazyLock::new(|| (1..32).filter(|signal| is_ignored(*signal)).collect());
    // A shell without job control starts background jobs with these two ignored, so that Ctrl-C and Ctrl-\ in the terminal do not reach them.
    // The leader of a session of its own has left that terminal, so for it they are meant.
    let by_terminal = matches!(signal, Signal::INT | Signal::QUIT);
    IGNORED.contains(&signal.as_raw()) && !(by_terminal && session::is_leader())
}

fn is_ignored(signal: i32) -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the present one there, and keeps no pointer.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Long enough for a request and its retry over a new connection.
fn finish_timeout() -> Duration {
    StoreOptions::default().response_timeout * 2
}

/// The exit status of a program that this signal ended, as a shell reports it.
pub(crate) fn exit_status(signal: i32) -> u8 {
    u8::try_from(signal).map_or(u8::MAX, |signal| status::SIGNALLED.saturating_add(signal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signal_differs_from_a_handled_a_default_and_an_unknown_one() {
        // Each Rust program ignores the first, and handles the second.
        assert_eq!([libc::SIGPIPE, libc::SIGSEGV, libc::SIGKILL, -1].map(is_ignored), [true, false, false, false]);
    }
}
