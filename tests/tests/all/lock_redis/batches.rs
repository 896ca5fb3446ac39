//! Requests of concurrent callers that the server runs in one script.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bellwether::error::{Error, Invalid, Limit};
use bellwether::lock::Guard;
use bellwether::names::Prefix;
use bellwether_tests::Proxy;
use bellwether_tests::commands::Counting;
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::*;
use crate::shared_servers::CLUSTER;

const CALLERS: usize = 64;

/// Tries the locks `0` to `63` at once.
async fn try_all(locks: &Locks) -> Vec<Result<Option<Guard>, Error>> {
    join_all((0..CALLERS).map(async |name| locks.lock(&name.to_string()).try_acquire().await)).await
}

async fn take_all(locks: &Locks) -> Vec<Guard> {
    try_all(locks).await.into_iter().map(|tried| tried.unwrap().unwrap()).collect()
}

async fn release_all(guards: &[Guard]) {
    join_all(guards.iter().map(Guard::release)).await.into_iter().for_each(Result::unwrap);
}

/// Uses the locks until their requests are in batches.
async fn in_batches(locks: Locks, server: &Server) -> Locks {
    let (mut counting, begun) = (Counting::on(server).unwrap(), Instant::now());
    loop {
        counting.restart().unwrap();
        release_all(&take_all(&locks).await).await;
        if counting.so_far().unwrap().of("evalsha") <= 12 {
            return locks;
        }
        assert!(begun.elapsed() < PATIENCE, "the requests are still sent one by one");
        // The pauses grow, because a store sends no batches for some seconds after one was refused.
        tokio::time::sleep(begun.elapsed() / 10).await;
    }
}

async fn open(url: &str) -> Locks {
    Locks::new(StoreBuilder::new(url).response_timeout(20 * SECOND).open().await.unwrap())
}

/// 128 tasks of two processes try 16 names of each of two tenants.
async fn exclude_each_other(url: &str) {
    let fences: Arc<[_]> = (0..32).map(|_| (AtomicU64::new(0), AtomicU64::new(0))).collect();
    let processes = [open(url).await, open(url).await];
    let tasks = (0..128).map(|task| {
        let (tenant, fences) = (task / 2 % 2, Arc::clone(&fences));
        let locks = processes[task % 2].with_prefix(Prefix::new(&format!("batched-locks:tenant-{tenant}:")).unwrap());
        tokio::spawn(async move {
            for name in (task..task + 100).map(|turn| turn % 16) {
                let Some(guard) = locks.lock(&name.to_string()).try_acquire().await.unwrap() else { continue };
                let (holders, last) = &fences[16 * tenant + name];
                assert_eq!(holders.fetch_add(1, SeqCst), 0, "two holders of one lock");
                assert!(last.swap(guard.fence(), SeqCst) < guard.fence());
                tokio::task::yield_now().await;
                holders.fetch_sub(1, SeqCst);
                guard.release().await.unwrap();
            }
        })
    });
    join_all(tasks).await.into_iter().for_each(Result::unwrap);
    assert!(fences.iter().all(|(_, last)| last.load(SeqCst) > 0));
    assert!(processes[0].with_prefix(Prefix::new("batched-locks:").unwrap()).held_locks().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_locks_of_two_tenants_have_one_holder_and_rising_fences() {
    exclude_each_other(&Server::start().unwrap().url()).await;
    exclude_each_other(&CLUSTER.url()).await;
}

#[tokio::test]
async fn batched_locks_are_listed_and_busy_for_others() {
    let server = Server::start().unwrap();
    let (here, there) = (in_batches(locks(&server).await, &server).await, in_batches(locks(&server).await, &server).await);
    let guards = take_all(&here).await;
    assert_eq!(there.held_locks().await.unwrap().len(), CALLERS);
    assert!(try_all(&there).await.into_iter().all(|tried| tried.unwrap().is_none()));
    release_all(&guards).await;
    assert!(take_all(&there).await.iter().zip(&guards).all(|(later, earlier)| later.fence() > earlier.fence()));
}

#[tokio::test]
async fn batched_release_hands_its_lock_on() {
    let server = Server::start().unwrap();
    let here = in_batches(locks(&server).await, &server).await;
    let mut guards = take_all(&here).await;
    guards.insert(20, lock(&here, 60 * SECOND, true).try_acquire().await.unwrap().unwrap());
    let there = locks(&server).await.lock("lock").lease(60 * SECOND).retry(50 * SECOND);
    let waiter = tokio::spawn(async move { there.acquire().await.unwrap() });
    while server.command::<u64>(&["ZCARD", "{lock}:bellwether:queue"]).unwrap() == 0 {
        tokio::time::sleep(MS).await;
    }
    let mut counting = Counting::on(&server).unwrap();
    release_all(&guards).await;
    assert!(counting.so_far().unwrap().of("publish") > 0);
    assert!(waiter.await.unwrap().fence() > guards[20].fence());
}

#[tokio::test]
async fn batch_gives_each_error_to_its_own_caller_and_keeps_foreign_data() {
    let server = Server::start().unwrap();
    let rule = ["ACL", "SETUSER", "user", "on", ">secret", "~[0-9]*", "~{[0-9]*", "&*", "+@all"];
    server.command::<()>(&rule).unwrap();
    let locks = in_batches(open(&server.url().replace("://", "://user:secret@")).await, &server).await;
    let foreign = "{20}:bellwether:fence";
    server.command::<u64>(&["DEL", foreign]).unwrap();
    server.command::<u64>(&["RPUSH", foreign, "data"]).unwrap();
    let forbidden = locks.lock("forbidden");
    let (mut tried, forbidden) = tokio::join!(try_all(&locks), forbidden.try_acquire());
    assert!(matches!(forbidden, Err(Error::Unavailable(_))), "{forbidden:?}");
    let error = tried.remove(20).unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::ForeignKey { key, .. }) if key == foreign), "{error}");
    release_all(&tried.into_iter().map(|tried| tried.unwrap().unwrap()).collect::<Vec<_>>()).await;
    assert_eq!(
        server
            .command::<(u64, u64)>(&["EVAL", "return {redis.call('EXISTS', '20'), redis.call('DEL', KEYS[1])}", "1", foreign])
            .unwrap(),
        (0, 1)
    );
    in_batches(locks, &server).await;
}

#[tokio::test]
async fn full_server_refuses_batched_attempts_and_runs_batched_releases() {
    let server = Server::start().unwrap();
    let locks = in_batches(locks(&server).await, &server).await;
    let guards = take_all(&locks).await;
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    release_all(&guards).await;
    assert!(try_all(&locks).await.iter().all(|tried| matches!(tried, Err(Error::Limit(Limit::StoreFull { .. })))));
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
    in_batches(locks, &server).await;
}

#[tokio::test]
async fn batch_whose_reply_is_lost_is_repeated_with_the_same_outcome() {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let locks = in_batches(open(&proxy.url()).await, &server).await;
    let cut_when_held = async |count: u64| {
        let held = "local n = 0 for name = 0, 63 do n = n + redis.call('EXISTS', name) end return n";
        while server.command::<u64>(&["EVAL", held, "0"]).unwrap() != count {
            tokio::time::sleep(MS).await;
        }
        proxy.disconnect();
    };
    proxy.lose_replies();
    let (guards, ()) = tokio::join!(take_all(&locks), cut_when_held(64));
    proxy.lose_replies();
    tokio::join!(release_all(&guards), cut_when_held(0));
}

#[tokio::test]
async fn cancelled_callers_of_a_batch_leave_no_lock_behind() {
    let server = Server::start().unwrap();
    let locks = in_batches(locks(&server).await, &server).await;
    // They are cancelled before their batch is sent, while it is under way, or after its reply.
    for turns in 0..8 {
        let mut trying = Box::pin(try_all(&locks));
        for _ in 0..turns {
            if trying.as_mut().now_or_never().is_some() {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(trying);
        locks.wait_idle().await;
        assert!(locks.held_locks().await.unwrap().is_empty(), "after {turns} turns");
    }
}

#[tokio::test]
async fn locks_are_not_batched_unless_all_keys_are_known_to_be_on_one_server() {
    let server = Server::start().unwrap();
    server.command::<()>(&["ACL", "SETUSER", "user", "on", ">secret", "~*", "&*", "+@all", "-info"]).unwrap();
    let locks = open(&server.url().replace("://", "://user:secret@")).await;
    let mut counting = Counting::on(&server).unwrap();
    for _ in 0..10 {
        release_all(&take_all(&locks).await).await;
    }
    assert!(counting.so_far().unwrap().of("evalsha") >= 2 * 10 * 64);
}
