//! Upper limits for the number of commands that a lock costs the server.
//!
//! There are two limits for each case: for the commands that clients send, which are round trips, and for all commands including
//! those of scripts, which are the server's work. Both are measured values. Raise them only for a known reason.

use bellwether::lock::Guard;
use bellwether_tests::commands::{Commands, Counting};
use futures_util::future::select_all;

use super::*;

/// Long enough for requests in the background, and shorter than any pause between two polls.
const SETTLE: Duration = Duration::from_millis(100);

/// The lock that is counted. It differs from the one in [`two_processes`], because a recent waiter is still subscribed to that
/// one.
const LOCK: &str = "lock";

/// The default pause between two polls.
const RETRY: Duration = Duration::from_millis(200);

/// A pause that outlasts the test on any machine.
const NO_RETRY: Duration = Duration::from_secs(20);

fn open(locks: &Locks, name: &str, retry: Duration) -> LockHandle {
    locks.lock(name).retry(retry)
}

async fn take(lock: &LockHandle) -> Guard {
    lock.try_acquire().await.unwrap().unwrap()
}

/// Opens locks as two processes, which have sent every script before.
async fn two_processes(server: &Server) -> (Locks, Locks) {
    let (here, there) = (locks(server).await, locks(server).await);
    for (holder, waiter) in [(&here, &there), (&there, &here)] {
        let guard = contend(&open(holder, "before", NO_RETRY), &open(waiter, "before", NO_RETRY), || {}).await;
        // The automatic renewal may come only after the release.
        guard.renew().await.unwrap();
        guard.release().await.unwrap();
    }
    tokio::time::sleep(SETTLE).await;
    (here, there)
}

/// Makes a waiter wait for a held lock and then acquire it. Calls `meanwhile` just before the wait.
async fn contend(held: &LockHandle, wanted: &LockHandle, meanwhile: impl FnOnce()) -> Guard {
    let holder = take(held).await;
    tokio::time::sleep(SETTLE).await;
    meanwhile();
    let waiter = spawn_acquire(wanted.clone());
    tokio::time::sleep(SETTLE).await;
    holder.release().await.unwrap();
    waiter.await.unwrap()
}

#[track_caller]
fn assert_bounds(what: &str, commands: &Commands, sent: u64, all: u64) {
    assert!(commands.sent() <= sent, "{what}: {} commands were sent: {commands}", commands.sent());
    assert!(commands.all() <= all, "{what}: {} commands were called: {commands}", commands.all());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acquire_is_one_command_and_so_is_a_release() {
    let server = Server::start().unwrap();
    let (here, _there) = two_processes(&server).await;
    let mut counting = Counting::on(&server).unwrap();
    let lock = open(&here, LOCK, NO_RETRY);
    for what in ["a first acquire", "an acquire"] {
        counting.restart().unwrap();
        let guard = take(&lock).await;
        tokio::time::sleep(SETTLE).await;
        assert_bounds(what, &counting.so_far().unwrap(), 1, 6);

        counting.restart().unwrap();
        guard.release().await.unwrap();
        tokio::time::sleep(SETTLE).await;
        assert_bounds("a release", &counting.so_far().unwrap(), 1, 5);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_acquire_is_one_command_and_so_is_a_release() {
    let server = Server::start().unwrap();
    let (here, _there) = two_processes(&server).await;
    let mut counting = Counting::on(&server).unwrap();
    let lock = here.lock(LOCK).fair(true);
    for _ in 0..2 {
        counting.restart().unwrap();
        let guard = take(&lock).await;
        tokio::time::sleep(SETTLE).await;
        assert_bounds("a fair acquire", &counting.so_far().unwrap(), 1, 7);

        counting.restart().unwrap();
        guard.release().await.unwrap();
        tokio::time::sleep(SETTLE).await;
        assert_bounds("a fair release", &counting.so_far().unwrap(), 1, 5);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_handoff_is_one_round_trip_and_gives_the_full_lease() {
    let server = Server::start().unwrap();
    let (here, _there) = two_processes(&server).await;
    let (mut counting, lock) = (Counting::on(&server).unwrap(), open(&here, LOCK, NO_RETRY));
    let mut holder = take(&lock).await;
    // A waiter that is polled late confirms its lease, as on a busy machine. So one turn has to show the least cost.
    let mut least: Option<Commands> = None;
    for _ in 0..5 {
        let waiter = spawn_acquire(lock.clone());
        tokio::time::sleep(SETTLE).await;
        counting.restart().unwrap();
        holder.release().await.unwrap();
        holder = waiter.await.unwrap();
        least = least.into_iter().chain([counting.so_far().unwrap()]).min_by_key(Commands::all);
        let left: u64 = redis::cmd("PTTL").arg(LOCK).query(&mut server.connection().unwrap()).unwrap();
        assert!(left > 20_000, "{left} ms");
    }
    assert_bounds("a local hand-off", &least.unwrap(), 1, 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_at_a_held_lock_is_one_command() {
    let server = Server::start().unwrap();
    let (here, there) = two_processes(&server).await;
    let _guard = take(&open(&here, LOCK, NO_RETRY)).await;
    let mut counting = Counting::on(&server).unwrap();
    assert!(open(&there, LOCK, NO_RETRY).try_acquire().await.unwrap().is_none());
    tokio::time::sleep(SETTLE).await;
    assert_bounds("an attempt", &counting.so_far().unwrap(), 1, 8);
}

/// The waiter sends an attempt, a subscription, an attempt that joins the wait queue, and a confirmation of the grant. The
/// release of the holder is counted too, and on a slow machine so is the end of the subscription.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contended_wait_is_four_commands() {
    let server = Server::start().unwrap();
    let (here, there) = two_processes(&server).await;
    let mut counting = Counting::on(&server).unwrap();
    let (held, wanted) = (open(&here, LOCK, NO_RETRY), open(&there, LOCK, NO_RETRY));
    let guard = contend(&held, &wanted, || counting.restart().unwrap()).await;
    tokio::time::sleep(SETTLE).await;
    let counted = counting.so_far().unwrap();
    let ended = counted.of("unsubscribe");
    assert_bounds("a wait and a release", &counted, 4 + 1 + ended, 38 + ended);
    drop(guard);
}

/// On one thread, all waiters give up at once. Otherwise each that becomes the first meanwhile asks the server.
#[tokio::test]
async fn hundred_waiters_cost_as_many_commands_as_one() {
    let server = Server::start().unwrap();
    let (here, there) = two_processes(&server).await;
    let _guard = take(&open(&here, LOCK, RETRY)).await;
    let waiting = 2 * SECOND;
    let mut counting = Counting::on(&server).unwrap();
    let wanted = open(&there, LOCK, RETRY);
    let waiters = (0..100).map(|_| Box::pin(wanted.acquire()));
    assert!(tokio::time::timeout(waiting, select_all(waiters)).await.is_err());
    there.wait_idle().await;
    // Pauses are between half of `retry` and all of it.
    let polls = u64::try_from(2 * waiting.as_millis() / RETRY.as_millis()).unwrap();
    // The rest is the first attempt, the subscription and its end, the ends of earlier subscriptions, and the place in the wait
    // queue. It is withdrawn twice, because a request for it may arrive late.
    let most = polls + 3 + 2 * 5;
    assert_bounds("100 waiters", &counting.so_far().unwrap(), most, 12 * most);
}
