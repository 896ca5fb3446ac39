//! Fair locks, which are granted in the order in which waiters came.

use bellwether::lock::Guard;
use tokio::sync::mpsc;

use super::*;

fn fair(locks: &Locks, lease: Duration) -> LockHandle {
    locks.lock("lock").lease(lease).retry(200 * MS).fair(true)
}

/// Starts a waiter that sends its number and its guard when it has acquired the lock.
fn wait(lock: LockHandle, number: usize, acquired: &mpsc::UnboundedSender<(usize, Guard)>) -> tokio::task::JoinHandle<()> {
    let acquired = acquired.clone();
    tokio::spawn(async move {
        let guard = lock.acquire_within(60 * SECOND).await.unwrap().unwrap();
        let _ = acquired.send((number, guard));
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_waiters_of_many_processes_are_served_in_order() {
    let server = Server::start().unwrap();
    let processes = [locks(&server).await, locks(&server).await, locks(&server).await];
    let mut last = fair(&processes[0], 20 * SECOND).try_acquire().await.unwrap().unwrap();
    let (acquired, mut turns) = mpsc::unbounded_channel();
    for number in 0..30 {
        wait(fair(&processes[number * 7 % 3], 20 * SECOND), number, &acquired);
        places_are_taken(&server, number as u64 + 1);
    }
    for number in 0..30 {
        last.release().await.unwrap();
        let (turn, guard) = turns.recv().await.unwrap();
        assert_eq!(turn, number);
        assert!(guard.fence() > last.fence());
        // A grant first lasts a moment, until the waiter confirms it.
        assert!(guard.remaining().await.unwrap() > Some(10 * SECOND));
        last = guard;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_waiters_of_one_process_are_served_in_order() {
    let server = Server::start().unwrap();
    let here = locks(&server).await;
    for _ in 0..10 {
        let holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
        // A new process has no earlier subscription or wait queue.
        let lock = fair(&locks(&server).await, 20 * SECOND);
        let callers = tokio::spawn(async move {
            let order = std::sync::Mutex::new(Vec::new());
            let call = async |number| {
                let guard = lock.acquire_within(60 * SECOND).await.unwrap().unwrap();
                order.lock().unwrap().push(number);
                guard.release().await.unwrap();
            };
            tokio::join!(call(0), call(1), call(2), call(3));
            order.into_inner().unwrap()
        });
        places_are_taken(&server, 4);
        holder.release().await.unwrap();
        assert_eq!(callers.await.unwrap(), [0, 1, 2, 3]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_waiter_regains_its_place_after_the_server_was_paused() {
    let server = Server::start().unwrap();
    let here = impatient(&server).await;
    // The default response timeout is longer than the pause, so late replies cause no errors here.
    let there = Locks::new(StoreBuilder::new(server.url()).open().await.unwrap());
    let _holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
    let (acquired, _turns) = mpsc::unbounded_channel();
    for number in 0..10 {
        wait(fair(&there, 20 * SECOND), number, &acquired);
    }
    places_are_taken(&server, 10);
    server.pause().unwrap();
    // The pause is longer than places are kept, so all expire. It is shorter than the interval at which waiters repeat requests.
    tokio::time::sleep(1_150 * MS).await;
    server.resume().unwrap();
    places_are_taken(&server, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_try_acquire_does_not_overtake_waiters() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
    let (acquired, mut turns) = mpsc::unbounded_channel();
    wait(fair(&there, 20 * SECOND), 0, &acquired);
    somebody_waits(&server);
    // The lock becomes free without a notification, as after the end of a lease or a release by another program.
    server.command::<()>(&["DEL", "lock"]).unwrap();
    assert!(fair(&here, 20 * SECOND).try_acquire().await.unwrap().is_none(), "an earlier waiter should get the lock");
    let (_, guard) = turns.recv().await.unwrap();
    assert!(guard.held().await.unwrap() && !holder.held().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_waiter_leaves_no_key_in_the_store() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
    let (acquired, mut turns) = mpsc::unbounded_channel();
    let cancelled = wait(fair(&there, 20 * SECOND), 0, &acquired);
    places_are_taken(&server, 1);
    wait(fair(&there, 20 * SECOND), 1, &acquired);
    places_are_taken(&server, 2);
    cancelled.abort();
    let timed_out = fair(&there, 20 * SECOND).acquire_within(50 * MS).await.unwrap();
    assert!(timed_out.is_none());
    there.wait_idle().await;
    places_are_taken(&server, 1);
    holder.release().await.unwrap();
    let (turn, guard) = turns.recv().await.unwrap();
    assert_eq!(turn, 1);
    guard.release().await.unwrap();
    let mut left: Vec<String> = server.command(&["KEYS", "*"]).unwrap();
    // The set of living clients expires by itself.
    left.retain(|key| key != "{lock}:bellwether:alive" || server.command::<i64>(&["PTTL", key]).unwrap() < 0);
    assert_eq!(left, ["{lock}:bellwether:fence"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_of_a_dead_process_are_skipped() {
    let server = Server::start().unwrap();
    let here = locks(&server).await;
    let holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
    // A runtime that ends with all its connections stands for a process that dies without a notice.
    let (url, (end, ended)) = (server.url(), tokio::sync::oneshot::channel());
    let dead = std::thread::spawn(move || {
        let runtime = crate::fixtures::runtime();
        runtime.block_on(async {
            let locks = Locks::new(StoreBuilder::new(&url).open().await.unwrap());
            let lock = fair(&locks, 20 * SECOND);
            let waiters = futures_util::future::join_all((0..3).map(|_| lock.acquire()));
            tokio::select! {
                _ = waiters => panic!("a caller acquired a lock that is held elsewhere"),
                _ = ended => {}
            }
            std::mem::forget(locks);
        });
        runtime.shutdown_background();
    });
    places_are_taken(&server, 3);
    let (acquired, mut turns) = mpsc::unbounded_channel();
    wait(fair(&here, 20 * SECOND), 0, &acquired);
    places_are_taken(&server, 4);
    end.send(()).unwrap();
    dead.join().unwrap();
    let released = Instant::now();
    holder.release().await.unwrap();
    let (_, guard) = turns.recv().await.unwrap();
    assert!(released.elapsed() < 5 * SECOND, "{:?}", released.elapsed());
    assert!(guard.held().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_that_does_not_respond_delays_the_others_only_briefly() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    let holder = fair(&here, 20 * SECOND).try_acquire().await.unwrap().unwrap();
    let still = fair(&there, 20 * SECOND);
    let mut still = Box::pin(still.acquire());
    let begun = Instant::now();
    while places(&server) == 0 {
        assert!(begun.elapsed() < PATIENCE, "the waiter takes no place");
        assert!(tokio::time::timeout(10 * MS, &mut still).await.is_err());
    }
    // It is polled until the reply has arrived too.
    assert!(tokio::time::timeout(300 * MS, &mut still).await.is_err());
    let (acquired, mut turns) = mpsc::unbounded_channel();
    wait(fair(&here, 20 * SECOND), 0, &acquired);
    places_are_taken(&server, 2);
    let released = Instant::now();
    holder.release().await.unwrap();
    // The lock is first granted to the waiter that is not polled, which does not confirm the grant.
    let (_, guard) = turns.recv().await.unwrap();
    assert!(released.elapsed() < 5 * SECOND, "{:?}", released.elapsed());
    guard.release().await.unwrap();
    assert!(still.await.unwrap().held().await.unwrap(), "the late waiter should queue again and get the lock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fair_lock_excludes_other_programs_and_unfair_waiters() {
    let server = Server::start().unwrap();
    let (here, there) = (locks(&server).await, locks(&server).await);
    server.command::<()>(&["SET", "lock", "other-program", "NX", "PX", "60000"]).unwrap();
    let (acquired, mut turns) = mpsc::unbounded_channel();
    wait(fair(&here, 20 * SECOND), 0, &acquired);
    places_are_taken(&server, 1);
    server.command::<()>(&["DEL", "lock"]).unwrap();
    let (_, guard) = turns.recv().await.unwrap();
    assert!(server.command::<Option<String>>(&["SET", "lock", "other-program", "NX"]).unwrap().is_none());
    let unfair = lock(&there, 20 * SECOND, true);
    assert!(unfair.try_acquire().await.unwrap().is_none());
    let waiter = tokio::spawn(async move { unfair.acquire().await.unwrap() });
    places_are_taken(&server, 1);
    guard.release().await.unwrap();
    assert!(waiter.await.unwrap().held().await.unwrap());
}
