//! The behaviour that every store must have, tested in memory, on one server, behind Sentinel, and on a cluster.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether::Error;
use bellwether::clock::Millis;
use bellwether::error::Invalid;
use bellwether::glob::Glob;
use bellwether::names::{LockKeys, Prefix};
use bellwether::store::{
    self, AcquireRequest, Attempt, Entry, LeaseStatus, Notification, QueueMode, Release, ReleaseOutcome, Renewal, Store,
    StoreBuilder, Token, Ttl, Watch,
};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

static SERVER: LazyLock<Server> = LazyLock::new(|| Server::start().unwrap());

type Shared = Arc<dyn Store>;

async fn opened(url: &str) -> Shared {
    // The timeouts are long, because many tests share two processors. Other modules test faults.
    let limit = Duration::from_secs(20);
    StoreBuilder::new(url).connect_timeout(limit).response_timeout(limit).open().await.unwrap()
}

mod bad_input;
mod claims;
mod entries;
mod foreign_data;
mod lock_info;
mod lock_types;
mod locks;
mod model;
mod multi_locks;
mod other_programs;
mod scans;
mod shared_locks;
mod tags;
mod updates;
mod wait_queues;
mod watches;

use crate::attempts::{Attempts, acquire_request, next_but_calls};
use crate::fixtures::{lock, ms, token};
use crate::shared_servers::{CLUSTER, SENTINEL};

macro_rules! every_store {
    ($($group:ident::$test:ident)*) => {
        every_store! { in memory "memory:".to_owned(), $($group::$test)* }
        every_store! { in server SERVER.url(), $($group::$test)* }
        every_store! { in sentinel SENTINEL.url(), $($group::$test)* }
        every_store! { in cluster CLUSTER.url(), $($group::$test)* }
    };
    (in $kind:ident $url:expr, $($group:ident::$test:ident)*) => {
        mod $kind {
            use super::*;
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $test() {
                    let store = opened(&$url).await;
                    $group::$test(store, concat!(stringify!($kind), "-", stringify!($test))).await;
                }
            )*
        }
    };
}

every_store! {
    locks::lock_excludes_other_tokens
    locks::lock_without_lease_lasts
    locks::lock_is_acquired_by_one_of_many
    locks::fence_rises_with_each_holder
    locks::same_token_acquires_again
    locks::release_reports_whether_the_lock_was_held
    locks::lease_ends
    locks::lease_is_extended
    locks::leases_are_renewed_together
    locks::lock_is_adopted
    locks::token_is_adopted_once
    locks::late_adoption_after_its_release_is_rejected
    locks::late_attempt_after_its_release_is_rejected
    locks::repeated_release_is_recognised_after_other_releases
    lock_info::lock_info_does_not_reveal_the_token
    lock_info::time_held_counts_from_when_each_holder_got_the_lock
    lock_info::held_locks_are_listed_by_prefix
    lock_info::prefix_of_listed_locks_is_literal
    lock_info::lock_is_broken_and_its_holder_fenced_out
    lock_info::broken_lock_goes_to_the_first_waiter
    lock_info::break_affects_only_the_holder_that_was_seen
    lock_info::lock_info_lists_all_holders_of_a_shared_lock
    lock_info::lock_info_counts_more_holders_than_it_lists
    lock_info::break_affects_one_of_many_holders
    lock_info::broken_readers_and_writers_make_way_for_each_other
    watches::watched_lock_name_may_contain_braces
    watches::grant_reaches_all_watches
    watches::watch_receives_only_grants_of_its_lock
    watches::watch_receives_grants_from_before_its_first_poll
    wait_queues::release_grants_the_lock_to_the_first_waiter
    wait_queues::fair_attempt_does_not_overtake_waiters
    wait_queues::repeated_attempt_keeps_its_place
    wait_queues::withdrawn_waiter_is_skipped
    wait_queues::release_can_name_the_next_holder
    wait_queues::hand_off_gives_the_full_lease_only_to_a_waiter_that_may_be_there
    wait_queues::holder_yields_to_an_earlier_waiter
    wait_queues::grant_has_a_short_lease_until_it_is_confirmed
    wait_queues::ended_lease_is_noticed_by_the_next_attempt
    wait_queues::late_attempt_does_not_shorten_a_lease
    shared_locks::rw_lock_has_many_readers_or_one_writer
    shared_locks::permits_are_counted_and_come_back
    shared_locks::leases_of_a_shared_lock_are_independent
    shared_locks::release_of_a_shared_lock_grants_it_to_all_who_fit
    shared_locks::withdrawn_writer_unblocks_the_waiters_behind_it
    shared_locks::ended_shared_lease_grants_the_lock_to_the_first_waiter
    shared_locks::readers_and_writers_take_turns
    lock_types::name_is_held_by_one_type_at_a_time
    lock_types::queue_grants_nothing_while_another_type_holds_the_name
    lock_types::multi_lock_needs_names_that_no_other_type_holds
    lock_types::concurrent_attempts_get_only_names_that_no_other_type_holds
    lock_types::types_of_one_name_take_turns
    multi_locks::multi_lock_acquires_all_or_none
    multi_locks::multi_lock_without_a_lease_lasts
    multi_locks::multi_lock_overtakes_waiters_unless_fair
    multi_locks::multi_locks_take_turns
    bad_input::unknown_token_has_no_rights
    bad_input::expired_lock_is_not_adopted
    bad_input::second_release_reports_that_the_lock_is_not_held
    bad_input::lost_lock_cannot_be_extended
    bad_input::unsupported_lock_options_are_explained
    updates::concurrent_increments_all_count
    updates::update_keeps_expiry_and_tags_unless_it_changes_them
    updates::tag_of_an_update_lasts_as_long_as_a_touch_between_its_requests
    updates::late_update_fails_although_the_value_is_the_same_again
    updates::update_ends_a_computation_and_wakes_its_waiters
    updates::update_under_a_lock_notices_a_conflict_and_a_silent_loss
    updates::updates_keep_no_stale_value_alive
    updates::update_of_a_wrong_entry_changes_nothing
    updates::rate_limiter_keeps_a_slow_key_beyond_the_pinned_expiry
    updates::counter_and_marker_get_no_stale_period
    updates::changed_value_loses_the_default_expiry_and_keeps_a_chosen_one
    updates::rate_limiter_admits_exactly_its_capacity
    updates::rate_limiter_allows_after_its_wait_and_leaves_no_key
    entries::entries_are_kept
    entries::entries_expire
    entries::entry_can_contain_any_bytes
    entries::many_entries_are_kept_in_order
    entries::large_entries_can_be_left_out
    entries::numbers_are_incremented
    entries::entry_is_replaced_if_it_is_unchanged
    entries::swap_of_several_entries_reports_each_conflict
    entries::entries_are_deleted
    entries::prefix_is_literal
    entries::many_entries_are_deleted_by_pattern
    entries::store_is_checked
    scans::scan_returns_all_entries_and_details_of_some
    scans::scan_recognises_placeholders_and_failures
    scans::scan_can_be_stopped
    claims::missing_entry_is_claimed_by_one_caller
    claims::claim_ends_with_its_lease
    claims::claim_is_prolonged
    claims::fresh_entry_is_a_hit
    claims::stale_entry_is_claimed_by_one_caller_and_served_to_the_others
    claims::late_fill_does_not_replace_another_value
    claims::late_fill_restores_a_missing_entry
    claims::fill_can_be_repeated
    claims::abandoned_claim_can_be_taken
    claims::abandoned_claim_does_not_prolong_the_value
    claims::claimed_entry_keeps_its_time_to_live
    claims::placeholder_does_not_count_as_an_entry
    claims::failure_does_not_count_as_an_entry
    claims::entry_waiter_is_notified
    claims::many_entries_are_filled_in_one_call
    claims::entry_that_cannot_be_claimed_is_a_hit
    claims::claim_leaves_out_an_entry_that_is_too_large
    claims::claim_of_only_missing_entries_leaves_others_alone
    tags::fill_with_tags_needs_their_generations_and_prolongs_them
    tags::tag_generation_begins_once_and_ends_with_an_invalidation
    tags::invalidation_is_remembered
    tags::tag_generation_lasts_as_long_as_its_entries
    tags::many_tags_are_read_in_one_call
    tags::remaining_time_is_returned_with_the_tags
    tags::entry_is_discarded_only_if_it_is_unchanged
    tags::tagged_entry_is_claimed_and_filled_like_any_other
    tags::delete_matching_invalidates_tags_and_does_not_count_them
    model::store_matches_the_model_for_any_sequence
}

const LONG: u64 = 60_000;

fn fence(attempt: Attempt) -> u64 {
    match attempt {
        Attempt::Acquired { fence } => fence,
        Attempt::Busy { .. } => panic!("the lock is busy"),
    }
}

fn left(holding: LeaseStatus) -> Duration {
    match holding {
        LeaseStatus::Left(left) => left,
        other => panic!("{other:?} instead of a lease with time left"),
    }
}

fn entry(key: &str, bytes: impl Into<Bytes>) -> Entry {
    Entry { key: key.into(), bytes: bytes.into() }
}

async fn has_no_notification(watch: &mut Watch) -> bool {
    timeout(Duration::from_millis(50), next_but_calls(watch)).await.is_err()
}

/// Waits until a lease or an expiry of this many milliseconds must have ended. A busy machine only makes the wait longer.
async fn outlast(millis: u64) {
    const ROUNDING: u64 = 10;
    sleep(Duration::from_millis(millis + ROUNDING)).await;
}

/// Whether a key of the single server is gone within 10 s.
fn expires_soon(key: &str) -> bool {
    matches!(SERVER.command(&["PTTL", key]).unwrap(), -2_i64 | 0..=10_000)
}

/// Shortens a lease that had to last until others were waiting, and lets it end.
async fn let_lease_end(store: &Shared, lock: &LockKeys, holder: &Token) {
    let renewal = Renewal { lock: lock.clone(), token: holder.clone(), lease: Some(ms(30)), may_shorten: true };
    let [Ok(LeaseStatus::Left(_))] = store.renew(&[renewal]).await[..] else { panic!("the lock is lost") };
    outlast(30).await;
    assert!(!store.is_locked(lock).await.unwrap(), "a lease of 30 ms does not end");
}
