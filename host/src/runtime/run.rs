//! The settings and the exit status of one run of a guest.

use bytes::Bytes;

use super::policy::{names_of, set_variable};
use super::wasi::output::{Capture, Output, OutputLine};
use crate::util::setters;

/// The settings of one run of a guest. By default it has no arguments, no environment and an empty standard input, and its output is
/// discarded.
#[derive(Clone, Default, derive_more::Debug)]
#[must_use = "nothing runs until this is passed to `Guest::run`"]
pub struct GuestRun {
    /// The arguments. The guest's name is added as the first one, as programs expect.
    pub args: Vec<String>,
    /// The environment, in addition to that of the guest's policy.
    #[debug("{:?}", names_of(env))] // The values are often secrets.
    pub env: Vec<(String, String)>,
    /// The standard input.
    pub stdin: Input,
    /// Where its standard output goes.
    pub stdout: Output,
    /// Where its standard error goes.
    pub stderr: Output,
}

impl GuestRun {
    /// Adds arguments.
    pub fn args<A: Into<String>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        set_variable(&mut self.env, name.into(), value.into());
        self
    }

    setters! {
        stdin: Input,
        stdout: Output,
        stderr: Output,
    }

    /// Gives standard output and standard error to `receive` as whole lines, each with its tenant.
    ///
    /// Lines of different instances and streams never mix. One of more than 16 KiB arrives in parts. A last line without an end
    /// arrives when its instance ends, also after a trap or at the deadline.
    ///
    /// `receive` runs on the thread of the guest, so it must not block.
    ///
    /// ```
    /// let run = bellwether::GuestRun::default().output_lines(|line| tracing::info!(tenant = line.tenant, text = line.text));
    /// ```
    pub fn output_lines(self, receive: impl Fn(&OutputLine<'_>) + Send + Sync + 'static) -> Self {
        let lines = Output::Capture(Capture::lines(receive));
        self.stdout(lines.clone()).stderr(lines)
    }

    /// Uses the standard input, output and error of this process.
    pub fn inherit_stdio(self) -> Self {
        self.stdin(Input::Inherit).stdout(Output::Inherit).stderr(Output::Inherit)
    }
}

/// Where a guest's standard input comes from.
#[derive(Debug, Clone, Default)]
pub enum Input {
    /// The input is empty.
    #[default]
    Empty,
    /// From the standard input of this process.
    Inherit,
    /// These bytes.
    Bytes(Bytes),
}

/// The exit status of a guest that ended by itself: 0 for success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
#[display("exit status {}", self.0)]
pub struct ExitStatus(u8);

impl ExitStatus {
    pub(super) const SUCCESS: Self = Self(0);
    pub(super) const FAILURE: Self = Self(1);

    /// Converts an exit code. WASI's have 8 bits; any other one counts as a failure.
    pub(super) fn of(code: i32) -> Self {
        u8::try_from(code).map_or(Self::FAILURE, Self)
    }

    /// Whether the status is 0.
    #[must_use]
    pub fn success(self) -> bool {
        self == Self::SUCCESS
    }

    /// The status as a number.
    #[must_use]
    pub fn code(self) -> u8 {
        self.0
    }
}
