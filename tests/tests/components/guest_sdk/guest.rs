//! All features of the SDK, tested by a guest that traps if something differs from the documentation.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether::cache::CacheSettings;
use bellwether::lock::LockClass;

use super::*;

/// A lock class that changes nothing.
#[derive(Debug)]
struct Ordinary;

impl LockClass for Ordinary {}

/// Runs a subject for a tenant of its own. All share one runtime, because the guest's code is slow to read from the code cache.
fn try_out(subject: &str) -> Ran {
    static TOKIO: LazyLock<tokio::runtime::Runtime> = LazyLock::new(|| tokio::runtime::Runtime::new().unwrap());
    static LOADED: LazyLock<(Runtime, Guest)> =
        LazyLock::new(|| TOKIO.block_on(load(builder().lock_class("ordinary", Arc::new(Ordinary)))));
    let (runtime, _keeps_the_code) = &*LOADED;
    TOKIO.block_on(async {
        let guest = runtime.tenant(subject, granted()).unwrap().load(compiled("test-sdk")).await.unwrap();
        let ran = run(&guest, [subject], GuestRun::default()).await;
        runtime.wait_idle().await;
        ran
    })
}

fn works(subject: &str) {
    let ran = try_out(subject);
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[test]
fn values_keep_their_types() {
    works("values");
}

#[test]
fn key_content_distinguishes_entries() {
    works("content");
}

#[test]
fn raw_bytes_and_cbor_are_stored_unchanged() {
    works("raw");
}

#[test]
fn entry_lifetime_can_be_set() {
    works("lifetimes");
}

#[test]
fn entries_are_deleted_one_by_one_and_by_pattern() {
    works("deletes");
}

#[test]
fn mistakes_return_specific_errors() {
    works("mistakes");
}

#[test]
fn thousand_concurrent_calls_work() {
    works("concurrency");
}

#[test]
fn value_is_computed_once() {
    works("computing");
}

#[test]
fn computed_value_can_have_its_own_expiry() {
    works("computing with an expiry");
}

#[test]
fn computation_that_cannot_fail_needs_no_result() {
    works("computing without errors");
}

#[test]
fn value_is_computed_whatever_is_wrong_with_its_entry() {
    works("computing despite the cache");
}

#[test]
fn entries_are_removed_by_tag() {
    works("tags");
}

#[test]
fn guard_holds_its_lock() {
    works("holding");
}

#[test]
fn lock_is_waited_for() {
    works("waiting");
}

#[test]
fn lock_is_handed_over() {
    works("handing over");
}

#[test]
fn lock_of_an_unknown_class_is_rejected() {
    works("classes");
}

#[test]
fn fair_lock_is_taken_in_turn() {
    works("fair");
}

#[test]
fn read_write_lock_has_readers_or_a_writer() {
    works("read-write");
}

#[test]
fn semaphore_has_permits() {
    works("semaphore");
}

#[test]
fn multi_lock_is_acquired_as_one() {
    works("many");
}

#[test]
fn work_stops_when_its_lock_is_lost() {
    works("losing");
}

#[tokio::test]
async fn work_is_refused_if_its_lock_cannot_be_watched() {
    let runtime = builder().build().await.unwrap();
    let guest = load_under(&runtime, within(CallLimits::default().calls(1))).await;
    let ran = run(&guest, ["watching without quota"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[tokio::test]
async fn options_that_are_not_set_can_be_left_to_the_platform() {
    let defaults = CacheSettings::default().expire(Duration::from_hours(1)).serializer("json");
    let (_runtime, guest) = load(builder().cache_defaults(defaults)).await;
    let ran = run(&guest, ["options of the platform"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[test]
fn error_is_printed_with_its_cause_and_fails_the_program() {
    let ran = try_out("failing");
    assert_eq!((ran.status, ran.stderr.as_str()), (1, "error: nothing was written: the disk is full\n"));
}

#[test]
fn output_without_a_newline_is_not_lost() {
    assert_eq!(try_out("printing").stdout, "no newline at the end");
}
