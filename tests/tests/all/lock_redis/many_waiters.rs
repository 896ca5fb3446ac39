//! Many waiters of one process for a semaphore or a read-write lock.

use bellwether::names::{LockKeys, LockMode, Prefix};
use bellwether_tests::commands::Counting;
use tokio::task::JoinSet;

use super::*;

const CALLERS: u64 = 1_000;

/// The most places in the wait queue that a process takes.
const PLACES: u64 = 16;

const PERMITS: u32 = 4;

/// Many callers of one process and one of another wait while another process holds everything. Then all get their turn.
async fn take_turns(holders: u32, share: LockMode, open: fn(&Locks) -> LockHandle) {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let (callers, other) = (open(&here), open(&there));
    let keys = LockKeys::with_mode(&Prefix::default(), "lock", share).unwrap();
    let places = || server.command::<u64>(&["ZCARD", keys.queue()]);
    let places_are = |count| until("places to be taken", || Ok((places()? == count).then_some(()))).unwrap();
    let mut held = Vec::new();
    for _ in 0..holders {
        held.push(other.acquire().await.unwrap());
    }
    let mut counting = Counting::on(&server).unwrap();
    let mut turns = JoinSet::new();
    let mut wait = |lock: &LockHandle, is_here: bool| {
        let lock = lock.clone();
        turns.spawn(async move {
            let guard = lock.acquire().await.unwrap();
            let fence = guard.fence();
            guard.release().await.unwrap();
            (fence, is_here)
        });
    };
    for _ in 0..CALLERS {
        wait(&callers, true);
    }
    places_are(PLACES);
    // No more waiters join the queue within a pause between two attempts.
    tokio::time::sleep(300 * MS).await;
    assert_eq!(places().unwrap(), PLACES);
    let coming = counting.so_far().unwrap();
    assert!(coming.sent() < 100, "{coming}");
    wait(&other, false);
    places_are(PLACES + 1);

    counting.restart().unwrap();
    let began = Instant::now();
    for guard in held {
        guard.release().await.unwrap();
    }
    // Fences are in the order of the grants.
    let mut turns = tokio::time::timeout(60 * SECOND, turns.join_all()).await.unwrap();
    turns.sort_unstable();
    let before_other = turns.iter().position(|(_, is_here)| !is_here).unwrap() as u64;
    // Only waiters that had a place before it may be served before it.
    assert!(before_other <= PLACES, "{before_other} waiters were served before that of the other process");
    here.wait_idle().await;
    let (counted, polls) = (counting.so_far().unwrap(), u64::try_from(began.elapsed().as_millis() / 100).unwrap());
    // Each turn costs a place, a confirmation and a release. Another attempt follows when no caller here holds the lock.
    let most = 4 * (CALLERS + 1) + 2 * polls + 20;
    assert!(counted.sent() <= most, "{} commands were sent for {CALLERS} turns: {counted}", counted.sent());
    assert_eq!(places().unwrap(), 0);
    assert_eq!(server.command::<u64>(&["EXISTS", keys.key()]).unwrap(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_waiters_of_one_process_all_have_places() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let [callers, other] = [&here, &there].map(|locks| locks.write_lock("lock").fair(true));
    let holder = other.try_acquire().await.unwrap().unwrap();
    let waiters: Vec<_> = (0..3 * PLACES)
        .map(|_| {
            let callers = callers.clone();
            tokio::spawn(async move { callers.acquire().await.unwrap().release().await.unwrap() })
        })
        .collect();
    let keys = LockKeys::with_mode(&Prefix::default(), "lock", LockMode::Writer).unwrap();
    let places = || server.command::<u64>(&["ZCARD", keys.queue()]);
    until("all waiters to have places", || Ok((places()? == 3 * PLACES).then_some(()))).unwrap();
    holder.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
}

/// Further waiters take places if the first attempts outlast `retry`, so it is long here. The floods have the default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_of_one_process_take_few_places_in_the_queue() {
    take_turns(1, LockMode::Writer, |locks| locks.write_lock("lock").retry(2 * SECOND)).await;
}

mod floods {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn permit_waiters_of_one_process_take_few_places_in_the_queue() {
        let mode = LockMode::Permit { of: std::num::NonZeroU32::new(PERMITS).unwrap() };
        take_turns(PERMITS, mode, |locks| locks.permit("lock", PERMITS)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn writers_of_one_process_take_few_places_in_the_queue() {
        take_turns(1, LockMode::Writer, |locks| locks.write_lock("lock")).await;
    }
}
