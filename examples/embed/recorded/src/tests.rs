//! Tests the class with the guest `example-backup`.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use bellwether::runtime::{Capture, Output};
use bellwether::store::memory::MemoryStore;
use bellwether_tests::wait::PATIENCE;

use super::*;

/// Waits until the guest has printed a text.
async fn printed(stdout: &Capture, what: &str) {
    let found = async {
        while !stdout.text().contains(what) {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(PATIENCE, found).await.is_ok(), "{}", stdout.text());
}

#[tokio::test]
async fn recorded_lock_shows_its_holder_and_purpose() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
    let here = runtime(Arc::clone(&store), "the operator").await.unwrap();
    let there = runtime(Arc::clone(&store), "a guest").await.unwrap();
    let record = record(store).unwrap();
    let lock = here.locks().lock("backup").class("recorded", Some("a drill"));
    let guard = lock.try_acquire().await.unwrap().unwrap();
    let holder = record.holder("backup").await.unwrap().unwrap();
    assert_eq!((holder.who.as_str(), holder.why.as_str()), ("the operator", "a drill"));

    // The guest finds the current holder, and is itself recorded when it has the lock.
    let guest = super::tenant(&there).unwrap().load(bellwether_tests::component("example-backup").unwrap()).await.unwrap();
    let stdout = Capture::default();
    let run = GuestRun::default().args(["photos"]).stdout(Output::Capture(stdout.clone()));
    let (end, ()) = tokio::join!(guest.run(run), async {
        printed(&stdout, "waiting for the operator, which has the lock for a drill\n").await;
        guard.release().await.unwrap();
    });
    assert!(end.unwrap().success());
    assert!(stdout.text().contains("a guest has the lock for the backup of photos\ndone"), "{}", stdout.text());

    // Both records are deleted, and neither holder has deleted the other's.
    here.wait_idle().await;
    there.wait_idle().await;
    assert_eq!(record.holder("backup").await.unwrap(), None);
}
