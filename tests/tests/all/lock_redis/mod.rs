//! Locks on a real Redis server: between processes, during outages, and together with the lock of redis-py.

use std::sync::Arc;
use std::time::Duration;

use bellwether::lock::{LockHandle, Locks};
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Server, until};
use tokio::time::Instant;

mod abandoned_places;
mod batches;
mod commands;
mod dead_processes;
mod fair;
mod full_grants;
mod many_clients;
mod many_waiters;
mod outage;
mod redis_py;
mod renewals;
mod runtimes;
mod slow_links;

use crate::stepped_clock::{timed, timed_slowly};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// Opens locks with their own connections, like another process.
async fn locks(server: &Server) -> Locks {
    // The response timeout is long enough for many callers on a busy machine.
    locks_within(server, 20 * SECOND).await
}

/// Opens locks with a short response timeout, for tests that pause the server.
async fn impatient(server: &Server) -> Locks {
    locks_within(server, 500 * MS).await
}

async fn locks_within(server: &Server, response_timeout: Duration) -> Locks {
    let store: Arc<dyn Store> = StoreBuilder::new(server.url()).response_timeout(response_timeout).open().await.unwrap();
    Locks::new(store)
}

/// Opens the lock `lock`. With a long lease it polls as rarely as a lock can, after 1 to 2 s.
fn lock(locks: &Locks, lease: Duration, renew: bool) -> LockHandle {
    let retry = lease.checked_sub(MS).unwrap();
    locks.lock("lock").lease(lease).renew(renew).retry(retry)
}

/// Acquires the lock in a task of its own.
fn spawn_acquire(lock: LockHandle) -> tokio::task::JoinHandle<bellwether::lock::Guard> {
    tokio::spawn(async move { lock.acquire().await.unwrap() })
}

/// Waits until the wait queue of the lock `lock` has this many places.
fn places_are_taken(server: &Server, count: u64) {
    until("the waiters to have places in the queue", || Ok((places(server) == count).then_some(()))).unwrap();
}

fn places(server: &Server) -> u64 {
    server.command(&["ZCARD", "{lock}:bellwether:queue"]).unwrap()
}

/// Waits until the wait queue of the lock `lock` has one place.
fn somebody_waits(server: &Server) {
    places_are_taken(server, 1);
}

/// The same for a waiter on the caller's thread.
async fn somebody_waits_on_this_thread(server: &Server) {
    let begun = std::time::Instant::now();
    while places(server) != 1 {
        assert!(begun.elapsed() < PATIENCE, "the waiter takes no place");
        tokio::time::sleep(MS).await;
    }
}
