//! Locks on servers that die, restart or are paused.

use bellwether::clock::Wait;
use bellwether::error::{Error, LossReason};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_is_notified_of_a_dead_server_by_the_end_of_its_lease() {
    let mut server = Server::start().unwrap();
    let locks = impatient(&server).await;
    let guard = lock(&locks, 2 * SECOND, true).try_acquire().await.unwrap().unwrap();
    tokio::time::sleep(SECOND).await;
    server.kill();
    let killed = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Expired);
    // The extra second is for a busy machine.
    assert!(killed.elapsed() <= 3 * SECOND, "{:?}", killed.elapsed());
    let reason = guard.loss().unwrap().to_string();
    assert!(reason.starts_with("lease expired: store unreachable since ") && reason.contains("refused"), "{reason}");
    assert!(matches!(guard.release().await, Err(Error::NotHeld(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_lost_in_a_restart_is_noticed_and_can_be_taken_again() {
    let mut server = Server::start().unwrap();
    let locks = impatient(&server).await;
    let lock = lock(&locks, 3 * SECOND, true);
    let guard = lock.try_acquire().await.unwrap().unwrap();
    server.kill();
    server.restart().unwrap();
    let restarted = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert!(
        restarted.elapsed() < 3 * SECOND,
        "the reply of the store should end the lock, not the end of the lease: {:?}",
        restarted.elapsed()
    );
    let next = lock.acquire_within(5 * SECOND).await.unwrap().unwrap();
    assert!(next.fence() > guard.fence(), "fences should increase although the server has lost the last one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_survives_a_restart_of_the_server() {
    let mut server = Server::start().unwrap();
    let (here, there) = (impatient(&server).await, impatient(&server).await);
    let _holder = lock(&here, 60 * SECOND, true).try_acquire().await.unwrap().unwrap();
    let waiter = spawn_acquire(lock(&there, 60 * SECOND, true));
    somebody_waits(&server);
    server.kill();
    tokio::time::sleep(300 * MS).await;
    server.restart().unwrap();
    let restarted = Instant::now();
    assert!(waiter.await.unwrap().held().await.unwrap());
    assert!(restarted.elapsed() < 20 * SECOND, "{:?}", restarted.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_survives_a_paused_server() {
    let server = Server::start().unwrap();
    let (here, there) = (impatient(&server).await, impatient(&server).await);
    let holder = lock(&here, 60 * SECOND, true).try_acquire().await.unwrap().unwrap();
    let waiter = spawn_acquire(lock(&there, 60 * SECOND, true));
    somebody_waits(&server);
    server.pause().unwrap();
    assert!(matches!(holder.release().await, Err(Error::Unavailable(_))));
    server.resume().unwrap();
    let resumed = Instant::now();
    assert!(waiter.await.unwrap().held().await.unwrap());
    assert!(resumed.elapsed() < 10 * SECOND, "{:?}", resumed.elapsed());
}

#[tokio::test]
async fn acquire_during_an_outage_fails_when_its_wait_ends() {
    let server = Server::start().unwrap();
    let locks = impatient(&server).await;
    let lock = lock(&locks, 5 * SECOND, true);
    server.pause().unwrap();
    for (wait, least) in [(Wait::None, 400 * MS), (Wait::UpTo(2 * SECOND), 2 * SECOND)] {
        let (outcome, took) = timed(lock.acquire_with(wait)).await;
        let Err(Error::Unavailable(why)) = outcome else { panic!("an acquire without a server should fail as unavailable") };
        assert!(why.to_string().contains(&server.url()), "{why}");
        assert!((least..least + SECOND).contains(&took), "{wait:?} took {took:?}");
    }
    server.resume().unwrap();
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap(), "acquires without a reply should be undone");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acquire_cancelled_while_the_server_is_paused_leaves_the_lock_free() {
    let server = Server::start().unwrap();
    let locks = impatient(&server).await;
    let lock = lock(&locks, 60 * SECOND, true);
    server.pause().unwrap();
    for time in [1, 20, 200, 700, 1_200] {
        assert!(tokio::time::timeout(time * MS, lock.acquire()).await.is_err());
    }
    server.resume().unwrap();
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_survives_a_pause_shorter_than_its_lease() {
    let server = Server::start().unwrap();
    let locks = impatient(&server).await;
    let guard = lock(&locks, 6 * SECOND, true).try_acquire().await.unwrap().unwrap();
    server.pause().unwrap();
    // The pause covers the first renewal, due after 2 s, and its timeout.
    tokio::time::sleep(3 * SECOND).await;
    server.resume().unwrap();
    let resumed = Instant::now();
    while guard.remaining().await.unwrap() <= Some(5 * SECOND) {
        assert!(resumed.elapsed() < 5 * SECOND, "the lock is not renewed");
        tokio::time::sleep(10 * MS).await;
    }
    assert!(guard.held().await.unwrap());
}
