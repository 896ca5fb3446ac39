//! Read-write locks, semaphores and multi-locks in guests.

use bellwether::guest::Names;
use bellwether_tests::Server;

use super::*;

const READ_WRITE: [&str; 9] = [
    "readers differ true",
    "write Ok(false)",
    "hand over true",
    "release Ok(()) Ok(())",
    "locked Ok(false)",
    "read Ok(false)",
    "locked Ok(true)",
    "renew Ok(())",
    "read after Ok(true)",
];

const SEMAPHORE: [&str; 6] =
    ["available Ok(0)", "a fourth Ok(false)", "release Ok(())", "release Ok(())", "available Ok(2)", "all true"];

const MULTI: [&str; 8] = [
    "again Ok(false)",
    "held Ok(true)",
    "extend Ok(())",
    "over a lease Ok(true)",
    "renew Ok(())",
    "release Ok(())",
    "release Err(Error::NotHeld)",
    "fence rises true",
];

async fn all_lock_types_work(guest: &Guest) {
    assert_eq!(run(guest, "kinds read-write book").await.lines(), READ_WRITE);
    assert_eq!(run(guest, "kinds semaphore pool").await.lines(), SEMAPHORE);
    assert_eq!(run(guest, "kinds multi b a b").await.lines(), MULTI);
}

#[tokio::test]
async fn guest_uses_locks_of_all_types() {
    let (_runtime, guest) = probe().await;
    all_lock_types_work(&guest).await;
}

#[tokio::test]
async fn guest_uses_locks_of_all_types_on_a_server() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = load(builder().store(server.url())).await;
    all_lock_types_work(&guest).await;
}

#[tokio::test]
async fn guest_and_host_exclude_each_other() {
    let (runtime, guest) = probe().await;
    let guard = runtime.locks().lock("a").try_acquire().await.unwrap().unwrap();
    assert_eq!(run(&guest, "kinds multi a b").await.lines(), ["busy"]);
    assert!(!is_held(&runtime.locks(), "b").await, "a multi-lock should acquire all locks or none");
    guard.release().await.unwrap();
    let _permit = runtime.locks().permit("a", 3).try_acquire().await.unwrap().unwrap();
    assert_eq!(run(&guest, "kinds multi a b").await.lines(), ["busy"], "a permit should exclude the lock of its name");
}

#[tokio::test]
async fn guest_that_traps_releases_locks_of_all_types() {
    let (runtime, guest) = probe().await;
    let ran = run(&guest, "kinds hold-and-trap a").await;
    assert!(ran.stderr.contains("locks of all types") && matches!(ran.end, Err(GuestError::Trapped { .. })), "{ran:?}");
    runtime.wait_idle().await;
    let locks = runtime.locks();
    assert!(!locks.write_lock("a").is_locked().await.unwrap());
    assert_eq!(locks.available_permits("pool", 1).await.unwrap(), 1);
    assert!(!is_held(&locks, "one").await && !is_held(&locks, "other").await);
}

#[tokio::test]
async fn grant_applies_to_locks_of_all_types() {
    let (runtime, _keeps_the_code) = probe().await;
    let granted = || GuestPolicy::default().grant(Grant { locks: Names::matching(["granted"]).unwrap(), ..Grant::none() });
    assert_eq!(run_under(&runtime, "kinds open granted", granted()).await.lines(), ["Ok(())"; 4]);
    let ran = run_under(&runtime, "kinds open other", granted()).await;
    assert_eq!(
        ran.lines(),
        ["Err(Error::Denied(\"the lock \\\"other\\\" is not granted to this guest: ask the platform for it\"))"; 4]
    );
}

#[tokio::test]
async fn invalid_lock_options_are_rejected_with_a_remedy() {
    let (_runtime, guest) = probe().await;
    let ran = run(&guest, "kinds wrong").await;
    let lines = ran.lines();
    for (line, says) in
        lines.iter().zip(["a semaphore with 0 permits", "there are no names", "the lock name is empty", "the retry"])
    {
        assert!(line.starts_with("Err(Error::Invalid(\"") && line.contains(says), "{line}");
    }
    assert_eq!(lines.len(), 4);
}

#[tokio::test]
async fn guest_that_opens_a_hundred_thousand_locks_of_any_type_is_limited() {
    let (runtime, guest) = probe().await;
    let refused = |after: usize, max: usize| {
        format!(
            "Some(({after}, Error::Limit(\"open locks, guards, caches and vacancies: at most {max} are allowed at once (`resources`)\")))"
        )
    };
    let ran = run(&guest, "kinds open-many 100000").await;
    assert_eq!(ran.lines(), [refused(10_000, 10_000), refused(10_000, 10_000), refused(5_000, 10_000)]);
    let few = CallLimits::default().resources(5);
    let ran = run_under(&runtime, "kinds open-many 9", within(few)).await;
    assert_eq!(ran.lines(), [refused(5, 5), refused(5, 5), refused(2, 5)], "each name of a multi-lock should count");
}
