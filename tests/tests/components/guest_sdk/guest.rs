//! All features of the SDK, tested by a guest that traps if something differs from the documentation.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{CacheOptions, CachePolicy};
use bellwether::lock::LockClass;

use super::*;

/// A lock class that changes nothing.
#[derive(Debug)]
struct Ordinary;

impl LockClass for Ordinary {}

async fn try_out(subject: &str) -> Ran {
    let runtime = builder().lock_class("ordinary", Arc::new(Ordinary)).build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    let ran = run(&guest, [subject], GuestRun::default()).await;
    runtime.wait_idle().await;
    ran
}

async fn works(subject: &str) {
    let ran = try_out(subject).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[tokio::test]
async fn values_keep_their_types() {
    works("values").await;
}

#[tokio::test]
async fn key_content_distinguishes_entries() {
    works("content").await;
}

#[tokio::test]
async fn raw_bytes_and_cbor_are_stored_unchanged() {
    works("raw").await;
}

#[tokio::test]
async fn entry_lifetime_can_be_set() {
    works("lifetimes").await;
}

#[tokio::test]
async fn entries_are_deleted_one_by_one_and_by_pattern() {
    works("deletes").await;
}

#[tokio::test]
async fn mistakes_return_specific_errors() {
    works("mistakes").await;
}

#[tokio::test]
async fn thousand_concurrent_calls_work() {
    works("concurrency").await;
}

#[tokio::test]
async fn value_is_computed_once() {
    works("computing").await;
}

#[tokio::test]
async fn computed_value_can_have_its_own_expiry() {
    works("computing with an expiry").await;
}

#[tokio::test]
async fn computation_that_cannot_fail_needs_no_result() {
    works("computing without errors").await;
}

#[tokio::test]
async fn value_is_computed_whatever_is_wrong_with_its_entry() {
    works("computing despite the cache").await;
}

#[tokio::test]
async fn entries_are_removed_by_tag() {
    works("tags").await;
}

#[tokio::test]
async fn guard_holds_its_lock() {
    works("holding").await;
}

#[tokio::test]
async fn lock_is_waited_for() {
    works("waiting").await;
}

#[tokio::test]
async fn lock_is_handed_over() {
    works("handing over").await;
}

#[tokio::test]
async fn lock_of_an_unknown_class_is_rejected() {
    works("classes").await;
}

#[tokio::test]
async fn fair_lock_is_taken_in_turn() {
    works("fair").await;
}

#[tokio::test]
async fn read_write_lock_has_readers_or_a_writer() {
    works("read-write").await;
}

#[tokio::test]
async fn semaphore_has_permits() {
    works("semaphore").await;
}

#[tokio::test]
async fn multi_lock_is_acquired_as_one() {
    works("many").await;
}

#[tokio::test]
async fn work_stops_when_its_lock_is_lost() {
    works("losing").await;
}

#[tokio::test]
async fn work_is_refused_if_its_lock_cannot_be_watched() {
    let runtime = builder().build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    let limits = GuestLimits { quotas: Quotas { calls: 1, ..Quotas::default() }, ..GuestLimits::default() };
    let ran = run(&guest, ["watching without quota"], GuestRun::default().limits(limits)).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[tokio::test]
async fn options_that_are_not_set_can_be_left_to_the_platform() {
    let defaults = CacheOptions::default().expire(Duration::from_hours(1)).serializer("json");
    let runtime = builder().cache_policy(CachePolicy { defaults, ..CachePolicy::default() }).build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    let ran = run(&guest, ["options of the platform"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[tokio::test]
async fn sdk_works_beside_bindings_of_an_earlier_version() {
    let runtime = builder().build().await.unwrap();
    let guest = runtime.load(component("test-mixed").unwrap()).unwrap();
    let ran = run(&guest, [""; 0], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}

#[tokio::test]
async fn error_is_printed_with_its_cause_and_fails_the_program() {
    let ran = try_out("failing").await;
    assert_eq!((ran.status, ran.stderr.as_str()), (1, "error: nothing was written: the disk is full\n"));
}

#[tokio::test]
async fn output_without_a_newline_is_not_lost() {
    assert_eq!(try_out("printing").await.stdout, "no newline at the end");
}
