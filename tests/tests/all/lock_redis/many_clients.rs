//! Many clients of the same lock, in one process and in several.

use bellwether::error::{Error, LossReason};
use bellwether::lock::Guard;
use futures_util::future::join_all;

use super::*;

#[tokio::test]
async fn release_notifies_a_waiter_in_another_process_at_once() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let mut guard = lock(&here, 60 * SECOND, true).try_acquire().await.unwrap().unwrap();
    for (from, to) in [(&here, &there), (&there, &here)] {
        let waiter = spawn_acquire(lock(to, 60 * SECOND, true));
        let (next, took) = timed_slowly(async {
            somebody_waits_on_this_thread(&server).await;
            assert!(!waiter.is_finished());
            guard.release().await.unwrap();
            waiter.await.unwrap()
        })
        .await;
        assert!(next.fence() > guard.fence());
        assert!(took < SECOND, "the waiter should be notified, not poll: {took:?}");
        drop(std::mem::replace(&mut guard, next));
        from.wait_idle().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_guard_frees_the_lock() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    drop(lock(&here, 60 * SECOND, true).try_acquire().await.unwrap().unwrap());
    here.wait_idle().await;
    let lock = lock(&there, 60 * SECOND, true);
    assert!(!lock.is_locked().await.unwrap());
    assert!(lock.try_acquire().await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_handed_over_to_another_process() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let lease = 4 * SECOND;
    let giver = lock(&here, lease, true).try_acquire().await.unwrap().unwrap();
    let token = giver.hand_over().await.unwrap();
    drop(giver);
    here.wait_idle().await;
    let lock = lock(&there, lease, true);
    let taker = lock.adopt(&token).await.unwrap();
    assert!(lock.try_acquire().await.unwrap().is_none());
    tokio::time::sleep(lease * 3 / 2).await;
    assert!(taker.held().await.unwrap(), "the new holder should renew the lock");
    assert!(taker.remaining().await.unwrap().unwrap() <= lease);
    taker.release().await.unwrap();
    assert!(matches!(lock.adopt(&token).await, Err(Error::NotHeld(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stolen_lock_is_noticed() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let guard = lock(&locks, 6 * SECOND, true).try_acquire().await.unwrap().unwrap();
    server.command::<()>(&["SET", "lock", "thief"]).unwrap();
    // The renewal reports the loss. At the end of the lease, the reason would be `Expired`.
    assert_eq!(guard.lost().await, LossReason::Gone);
    drop(guard);
    locks.wait_idle().await;
    assert_eq!(
        server.command::<String>(&["GET", "lock"]).unwrap(),
        "thief",
        "a release should not delete the lock of another client"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundred_locks_are_renewed() {
    locks_are_renewed(100, 4 * SECOND).await;
}

async fn locks_are_renewed(count: usize, lease: Duration) {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let guards = join_all((0..count).map(|n| {
        let lock = locks.lock(&format!("lock-{n}")).lease(lease);
        async move { lock.try_acquire().await.unwrap().unwrap() }
    }))
    .await;
    tokio::time::sleep(lease * 5 / 2).await;
    let held = join_all(guards.iter().map(Guard::held)).await;
    assert!(held.into_iter().all(Result::unwrap));
    drop(guards);
    locks.wait_idle().await;
    assert_eq!(server.command::<Vec<String>>(&["KEYS", "lock-*"]).unwrap(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acquires_cancelled_at_any_moment_leave_the_lock_free() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let lock = lock(&locks, 60 * SECOND, true);
    for n in 0..300 {
        let wait = Duration::from_micros(n * 5);
        let _ = tokio::time::timeout(wait, lock.acquire()).await;
    }
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
}

mod floods {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn thousand_waiters_in_two_processes_all_get_their_turn() {
        let server = Server::start().unwrap();
        let both = [locks(&server).await, locks(&server).await];
        let guard = lock(&both[0], 60 * SECOND, true).try_acquire().await.unwrap().unwrap();
        let waiters: Vec<_> = (0..1_000)
            .map(|n| {
                let lock = lock(&both[n % 2], 60 * SECOND, true);
                tokio::spawn(async move {
                    let guard = lock.acquire().await.unwrap();
                    guard.release().await.unwrap();
                    guard.fence()
                })
            })
            .collect();
        // The waiters of the other process have a place in the queue. Those of the holder's process need none.
        until(
            "both processes to wait",
            || Ok((server.command::<u64>(&["ZCARD", "{lock}:bellwether:queue"])? >= 1).then_some(())),
        )
        .unwrap();
        let began = Instant::now();
        guard.release().await.unwrap();
        let mut fences: Vec<_> = join_all(waiters).await.into_iter().map(Result::unwrap).collect();
        assert!(began.elapsed() < 30 * SECOND, "{:?}", began.elapsed());
        fences.sort_unstable();
        fences.dedup();
        assert_eq!(fences.len(), 1_000, "every holder should have its own fence");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn two_thousand_locks_are_renewed() {
        locks_are_renewed(2_000, 2 * SECOND).await;
    }
}
