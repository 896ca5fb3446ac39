//! Processes that died while many of their callers waited for a lock.

use bellwether::lock::Guard;
use bellwether_tests::commands::Counting;
use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::*;

const WAITERS: u64 = 1_000;

/// A fence far ahead of the clock. Each grant then increases it by exactly 1.
const AHEAD: u64 = 4_000_000_000_000_000;

/// Simulates a process that dies while its callers wait: the runtime ends with all its connections, and withdraws no place.
fn wait_with_many_callers_and_die(server: &Server, queue: &'static str, lock: fn(&Locks) -> LockHandle) {
    let (url, (end, ended)) = (server.url(), oneshot::channel());
    let dead = std::thread::spawn(move || {
        let runtime = crate::fixtures::runtime();
        runtime.block_on(async {
            let locks = Locks::new(StoreBuilder::new(&url).open().await.unwrap());
            let wanted = lock(&locks);
            tokio::select! {
                _ = join_all((0..WAITERS).map(|_| take(&wanted))) => panic!("a caller acquired a lock that is held elsewhere"),
                _ = ended => {}
            }
            std::mem::forget(locks);
        });
        runtime.shutdown_background();
    });
    let places = |count| {
        until("the waiters to have places", || Ok((server.command::<u64>(&["ZCARD", queue])? == count).then_some(()))).unwrap();
    };
    places(WAITERS);
    end.send(()).unwrap();
    dead.join().unwrap();
    until("its connections to end", || Ok(server.command::<Vec<String>>(&["PUBSUB", "CHANNELS"])?.is_empty().then_some(())))
        .unwrap();
}

async fn take(lock: &LockHandle) -> Guard {
    lock.acquire_within(60 * SECOND).await.unwrap().unwrap()
}

/// Places in the wait queue are kept for three times `retry`, which outlasts the test.
fn with_lasting_places(lock: LockHandle) -> LockHandle {
    lock.lease(60 * SECOND).retry(20 * SECOND).fair(true)
}

fn plain(locks: &Locks) -> LockHandle {
    with_lasting_places(locks.lock("lock"))
}

fn semaphore(locks: &Locks) -> LockHandle {
    with_lasting_places(locks.permit("lock", 1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_skips_all_places_of_an_unreachable_process_at_once() {
    let cases = [("{lock}:bellwether:queue", plain as fn(&Locks) -> LockHandle), ("{lock}:bellwether:permits:queue", semaphore)];
    for (queue, lock) in cases {
        let server = Server::start().unwrap();
        let (here, there) = (locks(&server).await, locks(&server).await);
        let holder = take(&lock(&here)).await;
        wait_with_many_callers_and_die(&server, queue, lock);
        let waiter = tokio::spawn({
            let wanted = lock(&there);
            async move { take(&wanted).await }
        });
        until("the living waiter to have a place", || {
            Ok((server.command::<u64>(&["ZCARD", queue])? == WAITERS + 1).then_some(()))
        })
        .unwrap();
        let fence = queue.replace(":queue", ":fence");
        server.command::<()>(&["SET", &fence, &AHEAD.to_string()]).unwrap();
        let mut counting = Counting::on(&server).unwrap();
        holder.release().await.unwrap();
        let guard = waiter.await.unwrap();
        let counted = counting.so_far().unwrap();
        assert!(counted.all() < 100, "{queue}: {} commands were called: {counted}", counted.all());
        assert_eq!(
            server.command::<u64>(&["ZCARD", queue]).unwrap(),
            WAITERS,
            "the places should stay, because the process may have lost only its connections"
        );
        assert!(guard.held().await.unwrap());
        // A cluster node does not count subscribers at other nodes, so a skipped waiter may have received its grant. The next
        // grant needs a larger fence.
        assert!(guard.fence() > AHEAD + 1, "{queue}: fence {} was already published to another waiter", guard.fence());
    }
}
