//! Output that nobody reads, as behind `| less` or a log collector that hangs.

use bellwether::{CallLimits, GuestError, GuestRun};

use super::child::{self, Stream};
use super::guests::DEADLINE;
use super::platform::Platform;
use crate::compiled::compiled;
use crate::fixtures::within;
use crate::tenants::harness::{self, KINDS};

#[test]
fn guest_whose_output_nobody_reads_ends_at_its_deadline_and_frees_its_lock() {
    child::run("hostile::output::unread_stdout", Some(Stream::Stdout));
    child::run("hostile::output::unread_stderr", Some(Stream::Stderr));
}

#[test]
fn any_guest_whose_output_nobody_reads_ends_at_its_deadline() {
    compiled("test-any-kind");
    child::run("hostile::output::unread_of_any_guest", Some(Stream::Stdout));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn unread_of_any_guest() {
    let runtime = harness::runtime().await;
    let policy = within(CallLimits::default().deadline(DEADLINE));
    let printing = KINDS.map(async |kind| {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let end = guest.call_with("hold job; repeat print", GuestRun::default().inherit_stdio()).await;
        assert!(matches!(end, Err(GuestError::Deadline { .. })), "{kind:?}: {end:?}");
        runtime.wait_idle().await;
        assert!(!harness::is_held(&runtime, &tenant, "job").await, "{kind:?}");
    });
    futures_util::future::join_all(printing).await;
    child::end()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn unread_stdout() {
    print_to("stdout").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn unread_stderr() {
    print_to("stderr").await;
}

/// Runs a guest that holds a lock and prints. The platform checks that the lock is free afterwards.
async fn print_to(stream: &str) -> ! {
    let platform = Platform::start(|builder| builder).await;
    let guest = platform.tenant(DEADLINE).load(&*child::GUEST).await.unwrap();
    let run = GuestRun::default().args(["hold-and-print", stream]).inherit_stdio();
    let printing = async {
        match guest.run(run).await {
            Err(GuestError::Deadline { .. }) => "`Deadline`".to_owned(),
            other => panic!("{other:?}"),
        }
    };
    platform.endure(&format!("{stream} that nobody reads"), printing).await;
    platform.end().await
}
