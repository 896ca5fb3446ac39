//! Guests and stages that use the SDK.

mod batches;
mod blocking;
mod examples;
mod failures;
mod guest;
mod outages;
mod plain;

use bellwether::runtime::{Capture, Output};
use bellwether::{CallLimits, Guest, GuestPolicy, GuestRun, Runtime, RuntimeBuilder};

use crate::compiled::compiled;
use crate::fixtures::{builder, granted, unlisted, within};

/// Loads the guest `test-sdk` into a new runtime, with all rights.
async fn load(builder: RuntimeBuilder) -> (Runtime, Guest) {
    let runtime = builder.build().await.unwrap();
    let guest = load_under(&runtime, granted()).await;
    (runtime, guest)
}

/// Loads the guest `test-sdk` for a new tenant with this policy.
async fn load_under(runtime: &Runtime, policy: GuestPolicy) -> Guest {
    unlisted(runtime, policy).load(compiled("test-sdk")).await.unwrap()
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
