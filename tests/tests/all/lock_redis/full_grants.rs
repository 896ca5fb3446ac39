//! A lock that is held briefly is handed on with its full lease, but only to a waiter that has just reported that it is ready.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bellwether_tests::Cluster;
use bellwether_tests::commands::Counting;
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::*;

const LEASE: Duration = Duration::from_mins(10);

/// The longest grant that still has to be confirmed, in milliseconds.
const SHORT_GRANT: i64 = 6_500;

const FENCE: &str = "{lock}:bellwether:fence";
const READY: &str = "{lock}:bellwether:grant:";

/// Makes the hold look short however slow the test is, by a fence that is ahead of the clock.
fn pretend_short_hold(server: &Server) {
    server.command::<()>(&["SET", FENCE, "4000000000000000", "KEEPTTL"]).unwrap();
}

/// Only a release with a fence behind the clock can grant the full lease.
fn forget_short_hold(server: &Server) {
    server.command::<()>(&["SET", FENCE, "1000000000000000", "KEEPTTL"]).unwrap();
}

fn time_left(server: &Server, key: &str) -> i64 {
    server.command(&["PTTL", key]).unwrap()
}

/// Three processes hand the lock on `wanted` times, and until a tenth as many needed no confirmation. `server` has the lock.
async fn take_turns(url: &str, server: &Server, wanted: u64) {
    let (last, turns) = (AtomicU64::new(0), AtomicU64::new(0));
    let counting = std::sync::Mutex::new(Counting::on(server).unwrap());
    // A turn has three scripts: an attempt, a question for the time left, and a release. A confirmation is a fourth.
    let full_grants = || (4 * turns.load(SeqCst)).saturating_sub(counting.lock().unwrap().so_far().unwrap().of("evalsha"));
    let processes = (0..3).map(async |_| {
        let lock = lock(&Locks::new(StoreBuilder::new(url).open().await.unwrap()), LEASE, true);
        while turns.load(SeqCst) < wanted || full_grants() < wanted / 10 {
            assert!(turns.load(SeqCst) < 10_000, "only {} of {turns:?} hand-offs had the full lease", full_grants());
            let guard = lock.acquire().await.unwrap();
            assert!(last.swap(guard.fence(), SeqCst) < guard.fence());
            let left = guard.remaining().await.unwrap().unwrap();
            assert!(left > LEASE.checked_sub(10 * SECOND).unwrap(), "work began with {left:?}");
            if turns.fetch_add(1, SeqCst) % 10 == 0 {
                assert!(time_left(server, FENCE) > time_left(server, "lock"), "held locks are found by their fences");
            }
            tokio::time::sleep(MS).await;
            guard.release().await.unwrap();
        }
    });
    join_all(processes).await;
}

#[tokio::test]
async fn hot_lock_is_handed_on_with_its_full_lease() {
    let server = Server::start().unwrap();
    take_turns(&server.url(), &server, 50).await;
}

/// On one thread, the waiter cannot be called before its last poll has ended.
#[tokio::test]
async fn waiter_that_is_no_longer_polled_gets_only_a_short_grant() {
    let server = Server::start().unwrap();
    let holder = lock(&locks(&server).await, LEASE, true).try_acquire().await.unwrap().unwrap();
    pretend_short_hold(&server);
    let wanted = lock(&locks(&server).await, LEASE, true);
    let mut waiter = Box::pin(wanted.acquire());
    while !matches!(wanted.waiting_for(), Some(bellwether::lock::WaitReason::Others)) {
        assert!(waiter.as_mut().now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    let mut counting = Counting::on(&server).unwrap();
    while counting.so_far().unwrap().of("publish") == 0 {
        tokio::time::sleep(MS).await;
    }
    tokio::time::sleep(2 * MS).await;
    forget_short_hold(&server);
    holder.release().await.unwrap();
    assert!((1..=SHORT_GRANT).contains(&time_left(&server, "lock")));
}

#[tokio::test]
async fn full_grant_is_taken_back_from_a_waiter_that_was_ready_and_is_no_longer_polled() {
    let server = Server::start().unwrap();
    let (other, wanted) = (lock(&locks(&server).await, LEASE, true), lock(&locks(&server).await, LEASE, true));
    let holder = other.try_acquire().await.unwrap().unwrap();
    pretend_short_hold(&server);
    let mut waiter = Box::pin(wanted.acquire());
    while server.info("expired_keys").unwrap() == 0 {
        assert!(tokio::time::timeout(10 * MS, waiter.as_mut()).await.is_err());
    }
    // Its report has expired. This one lasts however slow the test is.
    let place = server.command::<Vec<String>>(&["ZRANGE", "{lock}:bellwether:queue", "0", "0"]).unwrap().remove(0);
    server.command::<()>(&["SET", READY, place.split(' ').next().unwrap()]).unwrap();
    forget_short_hold(&server);
    holder.release().await.unwrap();
    assert!(time_left(&server, "lock") > SHORT_GRANT);
    other.acquire_within(20 * SECOND).await.unwrap().expect("it is still held").release().await.unwrap();
    assert!(waiter.await.unwrap().held().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_that_was_ready_a_while_ago_gets_only_a_short_grant() {
    let server = Server::start().unwrap();
    let holder = lock(&locks(&server).await, LEASE, true).try_acquire().await.unwrap().unwrap();
    pretend_short_hold(&server);
    let wanted = lock(&locks(&server).await, LEASE, true);
    let (mut waiter, begun) = (Box::pin(wanted.acquire()), Instant::now());
    // Its report is the only key that expires so soon.
    while server.info("expired_keys").unwrap() == 0 {
        assert!(tokio::time::timeout(10 * MS, waiter.as_mut()).await.is_err());
        assert!(begun.elapsed() < 20 * SECOND, "the waiter has not reported");
    }
    forget_short_hold(&server);
    holder.release().await.unwrap();
    assert!((1..=SHORT_GRANT).contains(&time_left(&server, "lock")));
    assert!(waiter.await.unwrap().remaining().await.unwrap().unwrap() > LEASE / 2);
}

#[tokio::test]
async fn release_after_a_short_hold_calls_the_second_waiter() {
    let server = Server::start().unwrap();
    let lock = lock(&locks(&server).await, LEASE, true);
    let mut connection = server.connection().unwrap();
    let mut messages = connection.as_pubsub();
    messages.subscribe(&["first", "second"].map(|client| format!("{READY}{client}"))).unwrap();
    // On a busy machine, a hold can be long.
    for _ in 0..1_000 {
        server.command::<()>(&["FLUSHALL"]).unwrap();
        for (rank, client) in [("1", "first"), ("2", "second")] {
            let place = format!("token-of-the-{client} 600000 3000 {client} -");
            server.command::<u64>(&["ZADD", "{lock}:bellwether:queue", rank, &place]).unwrap();
            server.command::<u64>(&["ZADD", "{lock}:bellwether:alive", "8000000000000", client]).unwrap();
        }
        lock.try_acquire().await.unwrap().unwrap().release().await.unwrap();
        if messages.get_message().unwrap().get_payload::<String>().unwrap() == "token-of-the-second next" {
            return;
        }
    }
    panic!("no waiter was called");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_holder_calls_the_next_waiter_after_a_hold_that_leaves_time_for_it() {
    const QUEUE: &str = "{lock}:bellwether:queue";
    let server = Server::start().unwrap();
    let holder = lock(&locks(&server).await, LEASE, true).try_acquire().await.unwrap().unwrap();
    forget_short_hold(&server);
    let wanted = lock(&locks(&server).await, LEASE, true);
    let waiter = tokio::spawn(async move { wanted.acquire().await });
    let places = || server.command::<Vec<String>>(&["ZRANGE", QUEUE, "0", "0"]).unwrap();
    while places().is_empty() || server.command::<Vec<String>>(&["PUBSUB", "CHANNELS"]).unwrap().is_empty() {
        tokio::time::sleep(MS).await;
    }
    server.command::<u64>(&["ZADD", QUEUE, "8000000000000000", "token-of-the-second 600000 3000 second+ -"]).unwrap();
    server.command::<()>(&["SET", "{lock}:bellwether:grant:", places()[0].split(' ').next().unwrap()]).unwrap();
    let mut monitor = server.connection().unwrap();
    monitor.set_read_timeout(Some(PATIENCE)).unwrap();
    redis::cmd("MONITOR").exec(&mut monitor).unwrap();
    holder.release().await.unwrap();
    let _guard = waiter.await.unwrap().unwrap();
    let mut commands = std::iter::repeat_with(|| format!("{:?}", monitor.recv_response().unwrap()));
    let call = commands.find(|command| command.contains("token-of-the-second next")).unwrap();
    assert!(call.contains("{lock}:bellwether:grant:second+") && !call.contains(" lua]"), "{call}");
}

/// After a failover, a waiter can still listen on another node, where the release does not count it.
#[tokio::test]
async fn full_grant_is_not_announced_to_a_waiter_that_does_not_get_the_lock() {
    let server = Server::start().unwrap();
    let holder = lock(&locks(&server).await, LEASE, true).try_acquire().await.unwrap().unwrap();
    server.command::<u64>(&["ZADD", "{lock}:bellwether:queue", "1", "token-of-the-waiter 600000 3000 uncounted+ -"]).unwrap();
    server.command::<u64>(&["ZADD", "{lock}:bellwether:alive", "8000000000000", "uncounted+"]).unwrap();
    server.command::<()>(&["SET", "{lock}:bellwether:grant:", "token-of-the-waiter"]).unwrap();
    let mut monitor = server.connection().unwrap();
    redis::cmd("MONITOR").exec(&mut monitor).unwrap();
    holder.release().await.unwrap();
    assert_eq!(time_left(&server, "lock"), -2);
    server.command::<String>(&["ECHO", "after the release"]).unwrap();
    let commands = std::iter::repeat_with(|| format!("{:?}", monitor.recv_response().unwrap()));
    let published: Vec<_> = commands
        .take_while(|command| !command.contains("after the release"))
        .filter(|command| command.contains("uncounted+") && command.contains("PUBLISH"))
        .collect();
    assert!(!published.is_empty() && !published.iter().any(|message| message.contains(" full")), "{published:?}");
}

mod floods {
    use super::*;

    #[tokio::test]
    async fn hot_lock_is_handed_on_with_its_full_lease() {
        let server = Server::start().unwrap();
        take_turns(&server.url(), &server, 1_000).await;
        // Earlier clusters have no sharded channels, and always confirm.
        if server.version().unwrap() >= (7, 0) {
            let cluster = Cluster::start_without_replicas().unwrap();
            take_turns(&cluster.url(), cluster.primary_of("lock").unwrap(), 1_000).await;
        }
    }
}
