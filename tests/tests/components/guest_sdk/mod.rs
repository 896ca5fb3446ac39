//! Guests and stages that use the SDK.

mod batches;
mod blocking;
mod examples;
mod failures;
mod guest;
mod outages;
mod plain;

use bellwether::guest::{Grant, Quotas};
use bellwether::runtime::{Capture, Output};
use bellwether::{Guest, GuestLimits, GuestRun, Runtime, RuntimeBuilder};
use bellwether_tests::component;

use crate::compiled::{code_cache, compiled};

/// Returns a builder for a runtime with a separate memory store and guests with all rights.
fn builder() -> RuntimeBuilder {
    Runtime::builder().grant(Grant::all()).code_cache(code_cache())
}

/// The end of a run, and its output.
#[derive(Debug)]
struct Ran {
    status: u8,
    stdout: String,
    stderr: String,
}

async fn run<A: Into<String>>(guest: &Guest, args: impl IntoIterator<Item = A>, given: GuestRun) -> Ran {
    let (stdout, stderr) = (Capture::default(), Capture::default());
    let given = given.args(args).stdout(Output::Capture(stdout.clone())).stderr(Output::Capture(stderr.clone()));
    let status = match guest.run(given).await {
        Ok(status) => status.code(),
        Err(error) => panic!("{error}\n{}", stderr.text()),
    };
    Ran { status, stdout: stdout.text(), stderr: stderr.text() }
}
