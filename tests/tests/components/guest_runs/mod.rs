//! Guests: their abilities, their limits, and the cleanup after their end.

mod caches;
mod classes;
mod components;
mod contract;
pub(crate) mod embedding;
mod grants;
mod herds;
mod host_memory;
mod keyvalue;
mod kinds;
mod limits;
mod locks;
mod redis;
mod tags;

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use bellwether::guest::Grant;
use bellwether::runtime::{Capture, ExitStatus, Output};
use bellwether::{CallLimits, Guest, GuestError, GuestPolicy, GuestRun, Locks, Runtime, RuntimeBuilder};
use bellwether_tests::wait::PATIENCE;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{builder, granted, unlisted, until, within};

static PROBE: LazyLock<PathBuf> = LazyLock::new(|| compiled("test-probe"));

/// Loads the guest `probe` into such a runtime, with all rights.
async fn probe() -> (Runtime, Guest) {
    load(builder()).await
}

async fn load(builder: RuntimeBuilder) -> (Runtime, Guest) {
    let runtime = builder.build().await.unwrap();
    let guest = load_under(&runtime, granted()).await;
    (runtime, guest)
}

/// Loads the guest `probe` for a new tenant with this policy.
async fn load_under(runtime: &Runtime, policy: GuestPolicy) -> Guest {
    unlisted(runtime, policy).load(&*PROBE).await.unwrap()
}

/// The end of a run, and its output.
#[derive(Debug)]
struct Ran {
    end: Result<ExitStatus, GuestError>,
    stdout: String,
    stderr: String,
}

impl Ran {
    /// Returns the output of a successful guest as lines.
    #[track_caller]
    fn lines(&self) -> Vec<&str> {
        assert_eq!(self.end.as_ref().map(|status| status.code()), Ok(0), "{self:?}");
        self.stdout.lines().collect()
    }
}

async fn run(guest: &Guest, args: &str) -> Ran {
    run_with(guest, args, GuestRun::default()).await
}

/// Runs the guest `probe` once, for a new tenant with this policy.
async fn run_under(runtime: &Runtime, args: &str, policy: GuestPolicy) -> Ran {
    run(&load_under(runtime, policy).await, args).await
}

async fn run_with(guest: &Guest, args: &str, given: GuestRun) -> Ran {
    let (stdout, stderr) = (Capture::default(), Capture::default());
    let given =
        given.args(args.split_whitespace()).stdout(Output::Capture(stdout.clone())).stderr(Output::Capture(stderr.clone()));
    let end = tokio::time::timeout(PATIENCE, guest.run(given)).await.expect("the guest does not end");
    Ran { end, stdout: stdout.text(), stderr: stderr.text() }
}

async fn is_held(locks: &Locks, name: &str) -> bool {
    locks.lock(name).is_locked().await.unwrap()
}

#[tokio::test]
async fn guest_gets_its_arguments_environment_and_streams() {
    let (_runtime, guest) = probe().await;
    assert_eq!(run(&guest, "say hello there").await.lines(), ["hello there"]);
    assert_eq!(run(&guest, "env COLOUR").await.lines(), ["Err(NotPresent)"]);
    let coloured = GuestRun::default().env("COLOUR", "blue");
    assert_eq!(run_with(&guest, "env COLOUR", coloured).await.lines(), ["Ok(\"blue\")"]);
    let fed = GuestRun::default().stdin(bellwether::runtime::Input::Bytes("fed\nfed".into()));
    assert_eq!(run_with(&guest, "echo", fed).await.lines(), ["fed", "fed"]);
    assert_eq!(run(&guest, "complain loudly").await.stderr, "loudly\n");
}

#[tokio::test]
async fn guest_ends_with_its_own_status() {
    let (_runtime, guest) = probe().await;
    assert_eq!(run(&guest, "exit 0").await.end.unwrap().code(), 0);
    assert_eq!(run(&guest, "exit 7").await.end.unwrap().code(), 7);
    assert_eq!(run(&guest, "exit-with-code 42").await.end.unwrap().code(), 42);
    let failed = run(&guest, "fail").await.end.unwrap();
    assert!(!failed.success());
    assert_eq!(failed.to_string(), "exit status 1");
}

#[tokio::test]
async fn trap_is_reported_with_its_message_and_backtrace() {
    let (_runtime, guest) = probe().await;
    let ran = run(&guest, "misbehave trap").await;
    assert!(ran.stderr.contains("trapped on request"), "{ran:?}");
    match &ran.end {
        Err(GuestError::Trapped { guest, message, backtrace, .. }) => {
            assert!(guest.contains("test_probe"), "{guest}");
            assert!(message.contains("unreachable"), "{message}");
            assert!(backtrace.contains("misbehave"), "{backtrace}");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(run(&guest, "say still here").await.lines(), ["still here"], "a trap should not affect the next run");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_guests_run_at_once() {
    let (_runtime, guest) = probe().await;
    let runs = (0..20).map(|n| {
        let guest = guest.clone();
        tokio::spawn(async move { run(&guest, &format!("cache set shared key-{n} value-{n}")).await.lines() == ["Ok(())"] })
    });
    for run in futures_util::future::join_all(runs).await {
        assert!(run.unwrap());
    }
}
