//! Errors of guests.

use std::error::Error as StdError;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use thiserror::Error as ThisError;
use wasmtime::{ThrownException, Trap, WasmBacktrace};
use wasmtime_wasi::I32Exit;

use crate::engine::out_of_hostcall_fuel;
use crate::error::{Denied, NoRoom, SpentQuota, TenantClosed};
use crate::printable;

/// Why a guest did not end by itself. In all cases its locks are released in the background.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum GuestError {
    /// The guest trapped. For example, it panicked, or made an illegal call to the host.
    #[error("the guest {guest:?} trapped: {message}")]
    #[non_exhaustive]
    Trapped {
        /// The guest's name.
        guest: String,
        /// The cause.
        message: String,
        /// The stack at the trap, one line for each frame; empty if unknown.
        backtrace: String,
    },
    /// The guest requested more memory than its limit, and then trapped or could not start. A guest can continue after such a refusal, so
    /// `message` says what ended it.
    #[error(
        "the guest {guest:?} needs more than its {max} bytes of memory (raise `memory`, or have it use less), then: {message}"
    )]
    #[non_exhaustive]
    Memory {
        /// The guest's name.
        guest: String,
        /// Its limit, in bytes.
        max: u64,
        /// What ended it.
        message: String,
        /// The stack at the trap, one line for each frame; empty if unknown.
        backtrace: String,
    },
    /// The guest was still running at its deadline.
    #[error("the guest {guest:?} did not end within {deadline:?} (`deadline`)")]
    #[non_exhaustive]
    Deadline {
        /// The guest's name.
        guest: String,
        /// The time limit of the run.
        deadline: Duration,
    },
    /// The call has computed for longer than its own limit. That of its tenant is [`GuestError::Quota`].
    #[error("the guest {guest:?} needs more than the {max:?} of processor time that its call may use (`processor_time`)")]
    #[doc(alias = "CPU time")]
    #[non_exhaustive]
    ProcessorTime {
        /// The guest's name.
        guest: String,
        /// The limit of the call.
        max: Duration,
    },
    /// Guests have called each other through functions of the platform, and this call would be inside too many others.
    #[error("the guest {guest:?} was called inside more than {max} other calls: end the recursion of the guests")]
    #[doc(alias = "nested call")]
    #[non_exhaustive]
    TooDeep {
        /// The guest's name.
        guest: String,
        /// The most calls around a call.
        max: usize,
    },
    /// The instance had a directory, or a connection to a host, that its tenant's policy no longer grants.
    #[error("the guest {guest:?} was stopped: {why}")]
    #[non_exhaustive]
    Withdrawn {
        /// The guest's name.
        guest: String,
        /// The right that it has lost.
        why: Denied,
    },
    /// The guest could not be started.
    #[error("the guest {guest:?} could not be started: {why}")]
    #[non_exhaustive]
    Start {
        /// The guest's name.
        guest: String,
        /// The cause.
        why: String,
    },
    /// The guest has ended, and some of its output could not be written.
    #[error("the output of the guest {guest:?} could not be written: {why}")]
    #[non_exhaustive]
    Output {
        /// The guest's name.
        guest: String,
        /// The cause.
        why: String,
    },
    /// A directory of the guest's grant cannot be opened.
    #[error("the directory {path:?} that is granted to the guest cannot be opened: {why}")]
    #[non_exhaustive]
    Directory {
        /// The directory on the host.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// A quota of the guest's tenant refused the call, or ended it.
    #[error(
        "the guest {guest:?} {}: {quota}{}{message}",
        if *has_begun { "was stopped" } else { "could not be started" },
        if message.is_empty() { "" } else { "; then: " }
    )]
    #[non_exhaustive]
    Quota {
        /// The guest's name.
        guest: String,
        /// The quota.
        quota: Box<SpentQuota>,
        /// What ended a guest that was refused memory. Empty for other quotas.
        message: String,
        /// Whether the guest's code may have run.
        has_begun: bool,
    },
    /// The guest's tenant was removed, or the runtime was shut down. That has refused the call, or ended it.
    #[error("the guest {guest:?} can no longer run: {why}")]
    #[non_exhaustive]
    Closed {
        /// The guest's name.
        guest: String,
        /// The cause.
        why: TenantClosed,
    },
    /// A function of the platform has ended the guest with a [`PlatformError`]. [`GuestError::platform_error`] gives it its type.
    #[error("the guest {guest:?} was stopped by a function of the platform: {error}")]
    #[non_exhaustive]
    Platform {
        /// The guest's name.
        guest: String,
        /// What the function has returned.
        error: PlatformError,
    },
    /// The process had no room for an instance within the tenant's `wait` and the call's deadline. Nothing of the guest has run.
    #[error("the guest {guest:?} could not be started: {why}")]
    #[doc(alias = "capacity")]
    #[non_exhaustive]
    NoRoom {
        /// The guest's name.
        guest: String,
        /// What is missing.
        why: NoRoom,
    },
    /// The guest threw an exception of WebAssembly, as C++ and Kotlin do, and did not catch it.
    #[error("the guest {guest:?} threw an exception: {message}")]
    #[non_exhaustive]
    Exception {
        /// The guest's name.
        guest: String,
        /// The remedy, and the end of its standard error. Only its language can read the exception itself.
        message: String,
        /// The stack at the throw, one line for each frame; empty if unknown.
        backtrace: String,
    },
    /// So many calls of the guest wait for a processor that this one would miss its time limit. Nothing of the call has run, so it
    /// is safe to repeat.
    #[error(
        "the guest {guest:?} is overloaded, so this call would {} and was not started: try again later, or give its tenant more \
         `cores` or more processes",
        if *clients_give_up { "take longer than its clients wait".to_owned() } else { format!("miss its `{setting}`") }
    )]
    #[doc(alias = "load shedding")]
    #[non_exhaustive]
    Overloaded {
        /// The guest's name.
        guest: String,
        /// The time limit that the call would miss: `deadline`, or `http_response` for a request.
        setting: &'static str,
        /// Whether the cause is not that limit, but clients that have given up such responses before their end.
        clients_give_up: bool,
    },
}

/// An error with which a function of the platform ends its guest, and which keeps its type for the guest's caller. Any other error of
/// such a function is a [trap](GuestError::Trapped), and keeps only its text.
///
/// Clones share the error, and only they are equal.
#[derive(Debug, Clone, ThisError)]
#[error(transparent)]
pub struct PlatformError(Arc<dyn StdError + Send + Sync>);

impl PlatformError {
    /// Wraps an error, as in `database.query().map_err(PlatformError::new)?`.
    pub fn new(error: impl StdError + Send + Sync + 'static) -> Self {
        Self(Arc::new(error))
    }
}

impl PartialEq for PlatformError {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for PlatformError {}

// The error is only read. Without these, `GuestError` would lose both traits.
impl std::panic::UnwindSafe for PlatformError {}
impl std::panic::RefUnwindSafe for PlatformError {}

/// What refused a guest more memory.
#[derive(Debug, Clone)]
pub(crate) enum MemoryRefusal {
    /// Its own limit, in bytes.
    Limit(u64),
    /// The quota of its tenant.
    Quota(Box<SpentQuota>),
}

impl GuestError {
    /// The status with which an HTTP server reports this error, as `bellwether serve` does.
    ///
    /// | status | errors |
    /// | --- | --- |
    /// | 429 | [`Quota`](Self::Quota) |
    /// | 503 | [`Overloaded`](Self::Overloaded), [`NoRoom`](Self::NoRoom), [`Start`](Self::Start), [`Closed`](Self::Closed) |
    /// | 504 | [`Deadline`](Self::Deadline), [`ProcessorTime`](Self::ProcessorTime) |
    /// | 500 | all others |
    ///
    /// The error's text can contain what the guest has printed, so give it to the log and not to the client.
    #[must_use]
    pub fn http_status(&self) -> StatusCode {
        match self {
            Self::Quota { .. } => StatusCode::TOO_MANY_REQUESTS,
            Self::Overloaded { .. } | Self::NoRoom { .. } | Self::Start { .. } | Self::Closed { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::Deadline { .. } | Self::ProcessorTime { .. } => StatusCode::GATEWAY_TIMEOUT,
            Self::Trapped { .. }
            | Self::Memory { .. }
            | Self::TooDeep { .. }
            | Self::Withdrawn { .. }
            | Self::Output { .. }
            | Self::Directory { .. }
            | Self::Platform { .. }
            | Self::Exception { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// The time for the header `Retry-After`, in whole seconds. Only the statuses 429 and 503 have one.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        let seconds = match self {
            Self::Quota { quota, .. } => quota.renews_in.unwrap_or_default().as_secs().saturating_add(1),
            _ if self.http_status() == StatusCode::SERVICE_UNAVAILABLE => 1,
            _ => return None,
        };
        Some(Duration::from_secs(seconds))
    }

    /// Whether the call has certainly not run, so that a retry cannot repeat its effects. A retry may fail in the same way.
    ///
    /// It is false for [`Closed`](Self::Closed) and [`Deadline`](Self::Deadline), which do not say whether the call had begun.
    #[must_use]
    #[doc(alias = "refused")]
    pub fn is_safe_to_retry(&self) -> bool {
        match self {
            Self::Quota { has_begun, .. } => !has_begun,
            Self::Overloaded { .. }
            | Self::NoRoom { .. }
            | Self::Start { .. }
            | Self::Directory { .. }
            | Self::TooDeep { .. } => true,
            _ => false,
        }
    }

    /// The guest's stack at the trap, one line for each frame; empty if unknown.
    #[must_use]
    pub fn backtrace(&self) -> &str {
        match self {
            Self::Trapped { backtrace, .. } | Self::Memory { backtrace, .. } | Self::Exception { backtrace, .. } => backtrace,
            _ => "",
        }
    }

    /// The error in the [`PlatformError`] that has ended the guest, if it has this type.
    #[must_use]
    pub fn platform_error<E: StdError + 'static>(&self) -> Option<&E> {
        if let Self::Platform { error, .. } = self { error.0.downcast_ref() } else { None }
    }

    pub(super) fn quota(guest: &str, quota: Box<SpentQuota>) -> Self {
        Self::Quota { guest: guest.to_owned(), quota, message: String::new(), has_begun: true }
    }

    /// Notes whether the call had begun, if the error can say that.
    pub(super) fn with_call_begun(mut self, has_begun: bool) -> Self {
        if let Self::Quota { has_begun: noted, .. } = &mut self {
            *noted = has_begun;
        }
        self
    }

    pub(super) fn start(guest: &str, why: impl Into<String>) -> Self {
        Self::Start { guest: guest.to_owned(), why: why.into() }
    }

    pub(super) fn closed(guest: &str, why: TenantClosed) -> Self {
        Self::Closed { guest: guest.to_owned(), why }
    }

    /// The error of a trap. `refusal` is from the same call, and so is `printed`, the end of the standard error.
    pub(super) fn of_trap(guest: &str, trap: &wasmtime::Error, refusal: Option<MemoryRefusal>, printed: &str) -> Self {
        if let Some(error) = trap.downcast_ref::<PlatformError>() {
            return Self::Platform { guest: guest.to_owned(), error: error.clone() };
        }
        let guest = guest.to_owned();
        let backtrace = trap.downcast_ref::<WasmBacktrace>().map_or_default(printable::backtrace);
        let message = if printed.is_empty() { message(trap) } else { format!("{}; it printed: {printed}", message(trap)) };
        match refusal.filter(|_| !is_unrelated_panic(printed)) {
            Some(MemoryRefusal::Limit(max)) => Self::Memory { guest, max, message, backtrace },
            Some(MemoryRefusal::Quota(quota)) => Self::Quota { guest, quota, message, has_begun: true },
            None if is_exception(trap) => Self::Exception { guest, message, backtrace },
            None => Self::Trapped { guest, message, backtrace },
        }
    }
}

/// Whether a guest in Rust says that it ended for another reason than memory. Its traps all look the same.
fn is_unrelated_panic(printed: &str) -> bool {
    const OF_MEMORY: [&str; 5] = ["memory allocation", "AllocError", "OutOfMemory", "out of memory", "MemoryError"];
    printed.contains("panicked at") && !OF_MEMORY.iter().any(|words| printed.contains(words))
}

/// One that leaves a part of a composed component becomes a trap on its way.
fn is_exception(error: &wasmtime::Error) -> bool {
    error.is::<ThrownException>() || error.downcast_ref() == Some(&Trap::UncaughtException)
}

fn message(trap: &wasmtime::Error) -> String {
    if is_exception(trap) {
        return "an exception cannot leave a component, so catch it and return an error".to_owned();
    }
    if let Some(exit) = trap.downcast_ref::<I32Exit>() {
        return format!("it exited with status {}, where it had to return", exit.0);
    }
    if out_of_hostcall_fuel(trap) {
        return "it passed more bytes to the host in one call than it may (`call_bytes`)".to_owned();
    }
    match trap.downcast_ref::<Trap>() {
        Some(trap) => trap.to_string(),
        None => printable::short_line(&trap.root_cause().to_string(), printable::MAX_TEXT),
    }
}
